//! Memory for decompressed values, which live as long as the thread's pin, like bytes of the pool.
//!
//! Each thread fills blocks from the front. Only that thread's pin protects them, so a slow thread cannot make others pile up values. A
//! value that is read twice is decompressed once, so a command needs at most the plain size of the data that it reads. A few values outlast
//! the pin, for the commands that go through one chunk of a list or stream. If there are more, the next pin begins at the front again.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::mem::MaybeUninit;
use std::slice;

use crossbeam_epoch::is_pinned;

use super::{Guard, loan};

const BLOCK_BYTES: usize = 64 << 10;

/// Values outlast the pin while they take at most this many bytes.
const LASTING_BYTES_MAX: usize = 48 << 10;

type Block = MaybeUninit<[u8; BLOCK_BYTES]>;

/// A position in the thread's blocks, to [`rewind`] to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mark(usize);

/// Where a stored value and its decompressed form lie, one behind the other.
struct Kept {
    at: usize,
    stored_len: usize,
    plain_len: usize,
}

#[derive(Default)]
struct Scratch {
    /// From [`Box::into_raw`].
    blocks: Vec<*mut Block>,
    /// By the address of the stored value, and the dictionary.
    kept: HashMap<(usize, u64), Kept>,
}

thread_local! {
    /// The position of the next value. All blocks count as one run of bytes.
    static USED: Cell<usize> = const { Cell::new(0) };
    static SCRATCH: RefCell<Scratch> = RefCell::default();
}

/// Returns the result of `expand` for the value `stored`, valid as long as the pin. `dictionary` identifies all else that the result
/// depends on.
pub(crate) fn expanded<'g>(
    guard: &'g Guard,
    stored: &[u8],
    dictionary: u64,
    expand: impl FnOnce() -> Option<Vec<u8>>,
) -> Option<&'g [u8]> {
    let name = (stored.as_ptr().addr(), dictionary);
    if let Ok(Some(plain)) = SCRATCH.try_with(|scratch| scratch.borrow().find(guard, name, stored))
    {
        return Some(plain);
    }
    let plain = expand()?;
    let kept = SCRATCH.try_with(|scratch| scratch.borrow_mut().keep(guard, name, stored, &plain));
    Some(
        kept.ok()
            .flatten()
            .unwrap_or_else(|| loan::bytes(guard, plain)),
    )
}

#[inline]
pub(crate) fn mark() -> Mark {
    Mark(USED.get())
}

/// Lets later values overwrite those since `mark`, if they fill a block. The caller must not use them afterwards. No memory is freed.
#[inline]
pub(crate) fn rewind(mark: Mark) {
    if USED.get() > mark.0 + BLOCK_BYTES {
        forget(mark);
    }
}

/// Like [`rewind`], however few the values are.
pub(crate) fn forget(mark: Mark) {
    USED.set(mark.0);
    let _ = SCRATCH.try_with(|scratch| scratch.borrow_mut().kept.clear());
}

/// Frees the values of the thread's earlier pins, unless they are few or the thread is still pinned.
#[inline]
pub(super) fn release() {
    #[cold]
    fn release_all() {
        const NAMES_KEPT: usize = 64;
        USED.set(0);
        let _ = SCRATCH.try_with(|scratch| {
            let mut scratch = scratch.borrow_mut();
            scratch.kept.clear();
            scratch.kept.shrink_to(NAMES_KEPT);
            scratch.free_from(1);
        });
    }
    if USED.get() > LASTING_BYTES_MAX && !is_pinned() {
        release_all();
    }
}

impl Scratch {
    fn find<'g>(&self, guard: &'g Guard, name: (usize, u64), stored: &[u8]) -> Option<&'g [u8]> {
        let kept = self.kept.get(&name)?;
        let (earlier, plain) = self.bytes(guard, kept);
        // Another value may have got the same address.
        (earlier == stored).then_some(plain)
    }

    /// Returns `None` if the value does not fit into a block.
    fn keep<'g>(
        &mut self,
        guard: &'g Guard,
        name: (usize, u64),
        stored: &[u8],
        plain: &[u8],
    ) -> Option<&'g [u8]> {
        let len = Some(stored.len() + plain.len()).filter(|len| *len <= BLOCK_BYTES)?;
        let at = match USED.get() {
            used if used % BLOCK_BYTES + len > BLOCK_BYTES => used.next_multiple_of(BLOCK_BYTES),
            used => used,
        };
        while self.blocks.len() <= at / BLOCK_BYTES {
            self.blocks.push(Box::into_raw(Box::new_uninit()));
        }
        // SAFETY: The block has room for both parts behind `at`. No reference to that room is in use: see `rewind` and `release`.
        unsafe {
            let to = self.address(at);
            to.copy_from_nonoverlapping(stored.as_ptr(), stored.len());
            to.add(stored.len())
                .copy_from_nonoverlapping(plain.as_ptr(), plain.len());
        }
        USED.set(at + len);
        let kept = Kept {
            at,
            stored_len: stored.len(),
            plain_len: plain.len(),
        };
        let (_, plain) = self.bytes(guard, &kept);
        self.kept.insert(name, kept);
        Some(plain)
    }

    fn address(&self, at: usize) -> *mut u8 {
        self.blocks[at / BLOCK_BYTES]
            .cast::<u8>()
            .wrapping_add(at % BLOCK_BYTES)
    }

    /// The stored and the plain bytes.
    fn bytes<'g>(&self, _: &'g Guard, kept: &Kept) -> (&'g [u8], &'g [u8]) {
        // SAFETY: `keep` has written these bytes. Their block is freed only when the thread has no guard, or has ended.
        let both = unsafe {
            slice::from_raw_parts(self.address(kept.at), kept.stored_len + kept.plain_len)
        };
        both.split_at(kept.stored_len)
    }

    /// The thread must have no reference into these blocks.
    fn free_from(&mut self, first: usize) {
        for block in self.blocks.drain(first.min(self.blocks.len())..) {
            // SAFETY: The block is from `Box::into_raw`, and has left the list.
            drop(unsafe { Box::from_raw(block) });
        }
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        self.free_from(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sync::hold::pin_anew;

    fn read<'g>(guard: &'g Guard, stored: &[u8]) -> &'g [u8] {
        expanded(guard, stored, 0, || Some(stored.repeat(1000))).unwrap()
    }

    fn blocks() -> usize {
        SCRATCH.with_borrow(|scratch| scratch.blocks.len())
    }

    #[test]
    fn values_live_as_long_as_the_pin_and_are_expanded_once() {
        let (guard, all) = (
            pin_anew(),
            Vec::from_iter((0..200).map(|n| vec![n; 1 + usize::from(n % 70)])),
        );
        let plain = Vec::from_iter(all.iter().map(|stored| read(&guard, stored)));
        drop(pin_anew());
        let taken = blocks();
        for (stored, plain) in all.iter().zip(plain) {
            assert!(read(&guard, stored) == plain && plain == stored.repeat(1000));
        }
        assert_eq!(blocks(), taken);
        drop(guard);
        drop(pin_anew());
        assert_eq!(blocks(), 1);
    }

    #[test]
    fn another_value_at_the_same_address_is_expanded_anew_and_rewinding_bounds_the_memory() {
        let (guard, mut stored) = (pin_anew(), [0; 10]);
        let (first, mark) = (read(&guard, b"first"), mark());
        for number in 0..=u8::MAX {
            stored[0] = number;
            assert_eq!(read(&guard, &stored), stored.repeat(1000));
            rewind(mark);
        }
        assert_eq!((first, blocks()), (&b"first".repeat(1000)[..], 2));
    }
}
