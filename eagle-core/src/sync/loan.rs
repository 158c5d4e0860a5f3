//! Short texts that live as long as a pin, like bytes of the pool: the digits of numbers that are stored in binary.
//!
//! Each thread fills a block of memory from the front. A full block is freed through the epochs, so not before the
//! pins have ended under which its texts were lent.

use std::cell::Cell;
use std::mem::MaybeUninit;
use std::ptr;

use super::{Guard, hold, pin};

const BLOCK_BYTES: usize = 4096;

type Block = MaybeUninit<[u8; BLOCK_BYTES]>;

/// The block that a thread is filling.
struct Lender {
    /// From [`Box::into_raw`], or null before the first text.
    block: Cell<*mut Block>,
    /// Bytes of the block that are lent. They are never written again.
    used: Cell<usize>,
}

thread_local! {
    static LENDER: Lender = const { Lender::new() };
}

/// The decimal text of a number, valid as long as the pin.
#[inline]
pub(crate) fn digits(guard: &Guard, number: i64) -> &[u8] {
    let mut buffer = itoa::Buffer::new();
    let text = buffer.format(number).as_bytes();
    let lent = LENDER.try_with(|lender| lender.lend(guard, text));
    // The thread is ending, and its lender is gone.
    lent.unwrap_or_else(|_| Lender::new().lend(guard, text))
}

/// Keeps `bytes` alive until the epoch pin `guard` ends.
pub(crate) fn bytes(guard: &Guard, bytes: Vec<u8>) -> &[u8] {
    let bytes = Box::into_raw(bytes.into_boxed_slice());
    // SAFETY: The pointer is from `Box::into_raw`, and nothing writes through it. The bytes are freed only after the caller's pin has
    // ended, and the returned slice does not outlive that pin.
    unsafe {
        free_later(guard, bytes);
        &*bytes
    }
}

/// Frees a box after the present pins.
///
/// # Safety
/// `raw` is from [`Box::into_raw`], nothing else frees it, and only the present pins use it.
unsafe fn free_later<T: Send + ?Sized + 'static>(guard: &Guard, raw: *mut T) {
    struct Owner<T: ?Sized>(*mut T);
    // SAFETY: It owns the box, whose content may be sent.
    unsafe impl<T: Send + ?Sized> Send for Owner<T> {}
    impl<T: ?Sized> Drop for Owner<T> {
        fn drop(&mut self) {
            // SAFETY: the duty of the caller of `free_later`.
            drop(unsafe { Box::from_raw(self.0) });
        }
    }
    let owner = Owner(raw);
    hold::defer(guard, move || drop(owner));
}

impl Lender {
    const fn new() -> Lender {
        Lender {
            block: Cell::new(ptr::null_mut()),
            used: Cell::new(0),
        }
    }

    #[inline]
    fn lend<'g>(&self, _: &'g Guard, text: &[u8]) -> &'g [u8] {
        assert!(text.len() <= BLOCK_BYTES);
        if self.block.get().is_null() || text.len() > BLOCK_BYTES - self.used.get() {
            self.retire();
            self.block.set(Box::into_raw(Box::new_uninit()));
        }
        let used = self.used.replace(self.used.get() + text.len());
        // SAFETY: The block is allocated, and has room for the text behind the bytes that are lent already. No reference
        // to that room exists, and it is not written again. Only `retire` frees the block, after the end of every pin that
        // exists when it is called; the caller's guard is such a pin, or it has ended before, and the text with it.
        unsafe {
            let at = self.block.get().cast::<u8>().add(used);
            at.copy_from_nonoverlapping(text.as_ptr(), text.len());
            std::slice::from_raw_parts(at, text.len())
        }
    }

    #[cold]
    fn retire(&self) {
        let block = self.block.replace(ptr::null_mut());
        self.used.set(0);
        if !block.is_null() {
            // SAFETY: The block came from `Box::into_raw`, and no lender has it any longer. Its texts belong to pins that
            // exist now.
            unsafe { free_later(&pin(), block) };
        }
    }
}

impl Drop for Lender {
    fn drop(&mut self) {
        self.retire();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_outlive_the_block_that_is_being_filled() {
        let guard = pin();
        let numbers = || (0..2000).map(|n| i64::MIN / 2000 * n).chain([i64::MIN]);
        let texts: Vec<&[u8]> = numbers().map(|n| digits(&guard, n)).collect();
        guard.flush();
        // Another thread lends, and frees whatever the epochs allow.
        let churn = || {
            (0..2000).for_each(|n| {
                let guard = pin();
                assert_eq!(digits(&guard, n), n.to_string().as_bytes());
                guard.flush();
            })
        };
        std::thread::spawn(churn).join().unwrap();
        for (number, text) in numbers().zip(texts) {
            assert_eq!(text, number.to_string().as_bytes());
        }
    }
}
