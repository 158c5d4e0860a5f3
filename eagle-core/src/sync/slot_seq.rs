//! The sequence word of a hash slot: readers without locks use it to detect concurrent changes.
//!
//! ```text
//!   63 .. 32  changes   odd while a change of one store is being made
//!   31 ..  0  closed    odd while readers are kept out: a change of several stores, or several changes
//! ```
//!
//! A writer that changes more than one reachable word *closes* the slot: it makes the lower half odd before its first
//! store, and even again after its last one (a seqlock). A reader takes a stamp of the word before it reads, and
//! validates it afterwards. If that fails, it must read again, or take the slot's lock.
//!
//! A change that is a single store needs no closing: a reader of one key sees it or not. But a reader of several keys,
//! in one slot or in many, must see them all at one instant, so it must notice these changes too. They are counted in
//! the upper half, which only such a reader compares ([`SlotSeq::is_unchanged`]).
//!
//! Writers of one slot exclude each other by the slot's lock, which is not part of this type.
//!
//! Rules, in terms of the C++ memory model:
//!
//! 1. The writer's odd store is followed by a release fence. So a thread that sees one of the protected stores also
//!    sees an odd (or later) word.
//! 2. The writer's even store is a release store: a thread that acquires it sees all protected stores.
//! 3. The reader's first load is an acquire load, and its second load comes after an acquire fence.
//! 4. If two clients each change a key and then read the other's, at least one must see the other's change; otherwise
//!    no order of the commands could explain the replies. So a thread's reads must not overtake its own earlier
//!    changes. Those end with a release store (of this word or of the lock), and the reader's first load is
//!    sequentially consistent. On x86 that is a plain load, and the lock's instruction has ordered it. On 64-bit ARM
//!    it is `ldar`, which waits for earlier release stores; `ldapr`, which newer processors use for acquire loads,
//!    does not.
//!
//! Readers of several slots that see the changes of two writers agree on their order, since both kinds of processors
//! make a store visible to all other threads at once.
//!
//! The protected data must be read and written with (relaxed or stronger) atomics. The sequence tells a reader that it
//! has read an inconsistent state; it does not make a data race legal.

use super::primitive::{AtomicU64, Ordering, fence};

/// The lower half, which says whether readers are kept out.
const CLOSED: u64 = 0xffff_ffff;
/// An increment of the upper half.
const ONE_CHANGE: u64 = 1 << 32;

/// The sequence word. Both halves are even when nothing is being changed.
#[derive(Debug, Default)]
pub struct SlotSeq(AtomicU64);

/// The word before a read, when the slot was not closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadStamp(u64);

impl SlotSeq {
    /// A word for a slot that is not being changed.
    #[cfg(test)]
    pub fn new() -> SlotSeq {
        SlotSeq(AtomicU64::new(0))
    }

    /// Starts an optimistic read. Returns `None` while the slot is closed.
    #[inline]
    pub fn read_begin(&self) -> Option<ReadStamp> {
        let value = self.0.load(Ordering::SeqCst);
        (value & 1 == 0).then_some(ReadStamp(value))
    }

    /// Whether everything read of one key since `stamp` was taken is one consistent state.
    #[inline]
    pub fn read_validate(&self, stamp: ReadStamp) -> bool {
        fence(Ordering::Acquire);
        (self.0.load(Ordering::Relaxed) ^ stamp.0) & CLOSED == 0
    }

    /// Whether nothing in the slot has changed since `stamp` was taken. If this is true for all slots that were read,
    /// checked after the last read, then everything read is the state of one instant: the one between the last stamp
    /// and the first of these checks.
    #[inline]
    pub fn is_unchanged(&self, stamp: ReadStamp) -> bool {
        fence(Ordering::Acquire);
        stamp.0 & ONE_CHANGE == 0 && self.0.load(Ordering::Relaxed) == stamp.0
    }

    /// Whether readers are kept out now.
    #[inline]
    #[cfg(test)]
    pub fn is_writing(&self) -> bool {
        self.0.load(Ordering::Relaxed) & 1 == 1
    }

    /// Keeps readers out until the guard is dropped. The caller holds the slot's lock, so nobody else writes the word.
    /// A second call before the first guard is dropped is a bug, and panics.
    #[inline]
    pub fn write(&self) -> WriteGuard<'_> {
        let value = self.0.load(Ordering::Relaxed);
        assert!(value & 1 == 0, "slot sequence is already being written");
        self.0.store(value + 1, Ordering::Relaxed);
        fence(Ordering::Release);
        WriteGuard { seq: self }
    }

    /// Marks that a change by a single store is being made, until [`SlotSeq::end_change`]. The caller holds the slot's
    /// lock.
    #[inline]
    pub fn begin_change(&self) {
        let value = self.0.load(Ordering::Relaxed);
        self.0.store(value | ONE_CHANGE, Ordering::Relaxed);
        fence(Ordering::Release);
    }

    /// Marks that the change is complete.
    #[inline]
    pub fn end_change(&self) {
        let value = self.0.load(Ordering::Relaxed) | ONE_CHANGE;
        self.0
            .store(value.wrapping_add(ONE_CHANGE), Ordering::Release);
    }
}

/// Keeps readers out. Dropping it (also in a panic, after the rollback) lets them in again.
#[derive(Debug)]
pub struct WriteGuard<'a> {
    seq: &'a SlotSeq,
}

impl Drop for WriteGuard<'_> {
    #[inline]
    fn drop(&mut self) {
        let value = self.seq.0.load(Ordering::Relaxed);
        // An overflow of the lower half must not change the upper half.
        let next = value & !CLOSED | (value + 1) & CLOSED;
        self.seq.0.store(next, Ordering::Release);
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn a_read_across_a_write_fails() {
        let seq = SlotSeq::new();
        let stamp = seq.read_begin().expect("at rest");
        assert!(seq.read_validate(stamp));
        let guard = seq.write();
        assert!(seq.is_writing());
        assert_eq!(seq.read_begin(), None);
        assert!(!seq.read_validate(stamp));
        drop(guard);
        assert!(!seq.is_writing());
        assert!(!seq.read_validate(stamp));
        let later = seq.read_begin().expect("at rest again");
        assert!(seq.read_validate(later));
    }

    #[test]
    fn a_change_of_one_store_concerns_only_who_reads_several_keys() {
        let seq = SlotSeq::new();
        let stamp = seq.read_begin().expect("at rest");
        assert!(seq.is_unchanged(stamp));
        seq.begin_change();
        let amid = seq.read_begin().expect("open");
        assert!(seq.read_validate(stamp) && seq.read_validate(amid));
        assert!(!seq.is_unchanged(stamp) && !seq.is_unchanged(amid));
        seq.end_change();
        assert!(seq.read_validate(stamp) && !seq.is_unchanged(stamp));
        assert!(!seq.is_unchanged(amid));
        let later = seq.read_begin().expect("open");
        assert!(seq.is_unchanged(later));
        drop(seq.write());
        assert!(!seq.read_validate(later) && !seq.is_unchanged(later));
    }

    #[test]
    fn either_half_begins_again_without_touching_the_other() {
        let seq = SlotSeq(AtomicU64::new(CLOSED - 1));
        drop(seq.write());
        assert_eq!(seq.0.load(Ordering::Relaxed), 0);
        let seq = SlotSeq(AtomicU64::new(u64::MAX - CLOSED - ONE_CHANGE));
        seq.begin_change();
        seq.end_change();
        assert_eq!(seq.0.load(Ordering::Relaxed), 0);
    }

    #[test]
    #[should_panic(expected = "already being written")]
    fn nested_writes_are_a_bug() {
        let seq = SlotSeq::new();
        let _outer = seq.write();
        let _inner = seq.write();
    }
}

#[cfg(all(test, loom))]
mod models {
    use super::*;
    use loom::{sync::Arc, thread};

    struct Pair {
        seq: SlotSeq,
        a: AtomicU64,
        b: AtomicU64,
    }

    fn read(pair: &Pair) -> Option<(u64, u64)> {
        let stamp = pair.seq.read_begin()?;
        let a = pair.a.load(Ordering::Relaxed);
        let b = pair.b.load(Ordering::Relaxed);
        pair.seq.read_validate(stamp).then_some((a, b))
    }

    /// A validated read never sees half of a two-word transaction.
    #[test]
    fn validated_reads_are_consistent() {
        loom::model(|| {
            let pair = Arc::new(Pair {
                seq: SlotSeq::new(),
                a: AtomicU64::new(0),
                b: AtomicU64::new(0),
            });
            let writer = {
                let pair = pair.clone();
                thread::spawn(move || {
                    for value in 1..=2 {
                        let _guard = pair.seq.write();
                        pair.a.store(value, Ordering::Relaxed);
                        pair.b.store(value, Ordering::Relaxed);
                    }
                })
            };
            if let Some((a, b)) = read(&pair) {
                assert_eq!(a, b);
            }
            writer.join().unwrap();
            assert_eq!(read(&pair), Some((2, 2)));
        });
    }

    /// Two slots, each changed by one store, one after the other. A reader of both must not see a state that never
    /// existed.
    #[test]
    fn keys_of_two_slots_are_read_at_one_instant() {
        loom::model(|| {
            let slots = Arc::new([
                (SlotSeq::new(), AtomicU64::new(0)),
                (SlotSeq::new(), AtomicU64::new(0)),
            ]);
            let writer = {
                let slots = slots.clone();
                thread::spawn(move || {
                    for (seq, word) in &*slots {
                        seq.begin_change();
                        word.store(1, Ordering::Release);
                        seq.end_change();
                    }
                })
            };
            let read = || {
                let mut stamps = [None, None];
                let mut words = [0, 0];
                for (at, (seq, word)) in slots.iter().enumerate() {
                    stamps[at] = seq.read_begin();
                    words[at] = word.load(Ordering::Acquire);
                }
                let still = |(at, (seq, _)): (usize, &(SlotSeq, AtomicU64))| {
                    stamps[at].is_some_and(|stamp| seq.is_unchanged(stamp))
                };
                slots.iter().enumerate().all(still).then_some(words)
            };
            if let Some(words) = read() {
                assert_ne!(words, [0, 1]);
            }
            writer.join().unwrap();
            assert_eq!(read(), Some([1, 1]));
        });
    }
}
