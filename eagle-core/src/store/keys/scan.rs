//! Iteration over keys: SCAN, KEYS, GETKEYSINSLOT.
//!
//! A SCAN cursor is a slot and the upper bits of a position in the hash order of that slot's table:
//!
//! ```text
//!   30..17 slot | 16..0 position
//! ```
//!
//! So the server keeps no state for it, and tables may grow or shrink meanwhile. It fits 31 bits because some clients
//! read it into a C `int`, `redis-cli --cluster import` among them.
//!
//! Nearly every blob that a walk reads is a cache miss. So blobs are prefetched when their records are found, and are
//! visited only after further records have been found.

use std::cell::RefCell;
use std::ops::Range;

use crate::pmem::Passing;
use crate::store::blocks::{Blob, Reader, entry_of, has_ttl};
use crate::store::dash::hash::POSITION_BITS;
use crate::store::dash::layout::{NodeRef, Record};
use crate::store::dash::{Words, walk};
use crate::store::entry::KeyInfo;
use crate::store::view::View;
use crate::store::{SLOTS, root};

/// The bits of a position that a cursor has.
const CURSOR_BITS: u32 = 17;

/// The lower bits, which it has not: a call ends only at a position where they are zero.
const FINE_BITS: u32 = POSITION_BITS - CURSOR_BITS;

/// The newest records of a walk, whose blobs may still be on their way into the cache.
const AWAITED: usize = 24;

/// How many slots ahead a walk prefetches tables.
const SLOTS_AHEAD: u16 = 2;

/// Records that a walk has found and not visited yet. The view's pin keeps their blobs.
struct Found(RefCell<Vec<Record>>);

impl Found {
    fn new() -> Found {
        Found(RefCell::new(Vec::with_capacity(4 * AWAITED)))
    }

    fn len(&self) -> usize {
        self.0.borrow().len()
    }
}

impl<'a> View<'a> {
    /// Whether reading the whole value at `key` takes long: a large collection or a long string.
    pub fn is_bulky(&self, db: u8, key: &[u8]) -> bool {
        const PACKED_BYTES_MAX: u64 = 64 << 10;
        let slot = self.slot_of(key);
        self.read(slot, |reader| {
            self.lookup(reader, db, slot, key)
                .is_some_and(|here| here.blob.is_apart() || here.blob.len() > PACKED_BYTES_MAX)
        })
        .0
    }

    /// Visits at least `count` keys unless the end comes first, and returns the next cursor; zero begins and ends.
    ///
    /// A key that exists during the whole iteration is visited at least once, even if tables grow or shrink. `visit`
    /// also gets whether the key is alive; `false` means that it has expired but is still there.
    pub fn scan(
        &self,
        db: u8,
        cursor: u64,
        count: usize,
        visit: &mut dyn FnMut(&KeyInfo<'a>, bool),
    ) -> u64 {
        self.scan_slots(db, 0..SLOTS as u64, cursor, count, visit)
    }

    /// Like [`View::scan`], with the same cursors, but leaves out the keys of all slots but one.
    pub fn scan_only(
        &self,
        db: u8,
        slot: u16,
        cursor: u64,
        count: usize,
        visit: &mut dyn FnMut(&KeyInfo<'a>, bool),
    ) -> u64 {
        let slot = u64::from(slot);
        self.scan_slots(db, slot..slot + 1, cursor, count, visit)
    }

    fn scan_slots(
        &self,
        db: u8,
        slots: Range<u64>,
        cursor: u64,
        count: usize,
        visit: &mut dyn FnMut(&KeyInfo<'a>, bool),
    ) -> u64 {
        let cursor = cursor.max(slots.start << CURSOR_BITS);
        let (mut slot, mut position) = (
            cursor >> CURSOR_BITS,
            (cursor & ((1 << CURSOR_BITS) - 1)) << FINE_BITS,
        );
        let (_passing, found, mut visited) = (Passing::begin(), Found::new(), 0);
        while slot < slots.end {
            let filled = self.next_filled(db, slot as u16);
            let Some(filled) = filled.filter(|filled| u64::from(*filled) < slots.end) else {
                slot = slots.end;
                break;
            };
            if u64::from(filled) != slot {
                (slot, position) = (u64::from(filled), 0);
            }
            let (records, next) = self.scan_step(db, filled, position, &found);
            visited += records;
            self.visit(&found, AWAITED, visit);
            (slot, position) = match next {
                Some(next) => (slot, next),
                None => (slot + 1, 0),
            };
            if visited >= count.max(1) && position.trailing_zeros() >= FINE_BITS {
                break;
            }
        }
        self.visit(&found, 0, visit);
        if slot < slots.end {
            slot << CURSOR_BITS | position >> FINE_BITS
        } else {
            0
        }
    }

    /// Visits at least `count` keys of one slot from `position` on, unless its end comes first, and returns the next
    /// position; `None` at the end. Zero begins. Guarantees the same as [`View::scan`].
    pub fn scan_slot(
        &self,
        db: u8,
        slot: u16,
        position: u64,
        count: usize,
        visit: &mut dyn FnMut(&KeyInfo<'a>, bool),
    ) -> Option<u64> {
        let mut position = position & ((1 << POSITION_BITS) - 1);
        let (_passing, found, mut visited) = (Passing::begin(), Found::new(), 0);
        loop {
            let (records, next) = self.scan_step(db, slot, position, &found);
            visited += records;
            match next {
                Some(next) if visited < count.max(1) => position = next,
                _ => {
                    self.visit(&found, 0, visit);
                    return next;
                }
            }
            self.visit(&found, AWAITED, visit);
        }
    }

    /// Adds the records of one bucket to `found`. Returns their number, and the position after the bucket.
    fn scan_step(&self, db: u8, slot: u16, position: u64, found: &Found) -> (usize, Option<u64>) {
        let before = found.len();
        let (next, _) = self.read(slot, |reader| {
            let mut records = found.0.borrow_mut();
            records.truncate(before);
            if position == 0 {
                self.prefetch_later_table(reader, db, slot);
            }
            let table = self.table(reader, db, slot);
            walk::scan(reader, table, position, &mut |record| records.push(record))
        });
        (found.len() - before, next)
    }

    /// Prefetches the table that a walk reaches soon after that of `slot`.
    fn prefetch_later_table(&self, reader: &Reader<'a>, db: u8, slot: u16) {
        let later = slot + SLOTS_AHEAD;
        if usize::from(later) < SLOTS && !self.keyspace().is_paging() {
            walk::prefetch_start(reader, self.table(reader, db, later));
        }
    }

    /// Visits at most `keys_max` keys of one slot.
    pub fn slot_keys(
        &self,
        db: u8,
        slot: u16,
        keys_max: usize,
        visit: &mut dyn FnMut(&KeyInfo<'a>),
    ) {
        let (_passing, found) = (Passing::begin(), Found::new());
        self.read(slot, |reader| {
            let mut records = found.0.borrow_mut();
            records.clear();
            walk::for_each(reader, self.table(reader, db, slot), &mut |record| {
                if !has_ttl(record) || !self.is_expired(&self.entry(reader, record)) {
                    records.push(record);
                }
                records.len() < keys_max
            });
            records.truncate(keys_max);
        });
        self.visit(&found, 0, &mut only_live(visit));
    }

    /// Visits every key of `db` (`KEYS`, snapshots), slot by slot.
    pub fn for_each(&self, db: u8, visit: &mut dyn FnMut(&KeyInfo<'a>)) {
        let (_passing, found) = (Passing::begin(), Found::new());
        let (mut slot, visit) = (0, &mut only_live(visit));
        while let Some(filled) = self.next_filled(db, slot) {
            let before = found.len();
            self.read(filled, |reader| {
                let mut records = found.0.borrow_mut();
                records.truncate(before);
                self.prefetch_later_table(reader, db, filled);
                walk::for_each(reader, self.table(reader, db, filled), &mut |record| {
                    records.push(record);
                    true
                });
            });
            self.visit(&found, AWAITED, visit);
            slot = filled + 1;
        }
        self.visit(&found, 0, visit);
    }

    /// The first slot from `slot` on that holds keys of `db`, and is not hidden.
    pub fn next_filled(&self, db: u8, slot: u16) -> Option<u16> {
        let reader = self.reader();
        let array = self.keyspace().array(&reader, db)?;
        let mut slot = usize::from(slot);
        // The marks do not include all of this view's own changes.
        let totals = (self.dirty() == 0).then(|| self.keyspace().totals(db));
        while slot < SLOTS {
            if let Some(totals) = totals {
                slot = totals.next_marked(slot)?;
            }
            let at = slot as u16;
            if self.keyspace().is_hidden(at) {
                slot += 1;
                continue;
            }
            let is_filled = |reader: &Reader<'a>| reader.load(root::slot_at(array, at)) != 0;
            // A transaction in progress may have emptied the slot; that is not visible before it commits.
            if is_filled(&reader) || !self.locks.any() && self.read(at, is_filled).0 {
                return Some(at);
            }
            slot += 1;
        }
        None
    }

    /// The table of a slot.
    pub(in crate::store) fn table(&self, reader: &Reader<'a>, db: u8, slot: u16) -> NodeRef {
        self.keyspace()
            .array(reader, db)
            .map_or(NodeRef::EMPTY, |array| {
                NodeRef::from_raw(reader.load(root::slot_at(array, slot)))
            })
    }

    /// The entry of a record.
    pub(in crate::store) fn entry(&self, reader: &Reader<'a>, record: Record) -> KeyInfo<'a> {
        entry_of(reader, record, &Blob::read(reader, record.blob()))
    }

    /// Whether an entry has expired.
    #[inline]
    pub(in crate::store) fn is_expired(&self, entry: &KeyInfo<'a>) -> bool {
        let is_expired = entry.ttl_at().is_some_and(|at| self.now_ms() > at);
        if is_expired {
            self.note_saw_expired();
        }
        is_expired
    }

    /// Visits the entries that were found, with whether each is alive. The last `kept` ones are left for later.
    #[inline]
    fn visit(
        &self,
        found: &Found,
        kept: usize,
        visit: &mut (impl FnMut(&KeyInfo<'a>, bool) + ?Sized),
    ) {
        let (reader, mut records) = (self.reader(), found.0.borrow_mut());
        let due = records.len().saturating_sub(kept);
        for (i, &record) in records[..due].iter().enumerate() {
            // In a large table, the lines that were prefetched first have left the cache again.
            if let Some(later) = records.get(i + AWAITED) {
                reader.prefetch(later.blob());
            }
            let entry = entry_of(&reader, record, &Blob::read(&reader, record.blob()));
            visit(&entry, !self.is_expired(&entry));
        }
        records.drain(..due);
    }
}

/// Passes on the entries that are alive.
fn only_live<'a>(visit: &mut dyn FnMut(&KeyInfo<'a>)) -> impl FnMut(&KeyInfo<'a>, bool) {
    |entry, is_live| {
        if is_live {
            visit(entry);
        }
    }
}
