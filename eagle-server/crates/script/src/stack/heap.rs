//! The allocator of an interpreter: it counts the bytes in use, keeps them below a limit, and reuses small blocks.
//!
//! Lua's collector frees thousands of small blocks at once, far more than the system's allocator caches, and the next
//! scripts ask for the same sizes again. So freed blocks wait here, in one list for each size class. Lua passes the size
//! of a block when it frees it, so blocks need no header. When the lists hold too much, all of it goes back to the
//! system's allocator.

use eagle_core::sync::prefetch;
use std::alloc::{self, Layout};
use std::cell::Cell;
use std::ptr;

/// The alignment that Lua's values need.
const ALIGN: usize = 8;

const CLASSES: usize = 65;

/// The largest block that is reused.
const SMALL_BYTES_MAX: usize = bytes_of(CLASSES - 1);

/// The most bytes that wait in the lists. It is more than the garbage between two collections of a small interpreter.
const WAITING_BYTES_MAX: usize = 1 << 20;

/// The size of a class's blocks: 8, 24, 40 and so on, which glibc serves without waste.
const fn bytes_of(class: usize) -> usize {
    16 * class + 8
}

const fn class_of(bytes: usize) -> usize {
    (bytes + 7) / 16
}

/// The layout of the block for a size that is within the limit.
fn layout_of(bytes: usize) -> Layout {
    let bytes = match bytes {
        0..=SMALL_BYTES_MAX => bytes_of(class_of(bytes)),
        _ => bytes,
    };
    // SAFETY: the alignment is a power of two, and no size above the limit comes here, which is far below `isize::MAX`.
    unsafe { Layout::from_size_align_unchecked(bytes, ALIGN) }
}

pub(super) struct Heap {
    /// The bytes that Lua has asked for and not freed. Never above `limit`.
    used: Cell<usize>,
    limit: usize,
    /// The bytes in the lists.
    waiting: Cell<usize>,
    /// The first free block of each class. A free block begins with the address of the next one.
    free: [Cell<*mut u8>; CLASSES],
}

impl Heap {
    /// Up to this limit, no table can have more elements than Lua allows (2^26), which would raise an error.
    const LIMIT_MAX: usize = 1 << 30;

    pub(super) fn new(limit: usize) -> Heap {
        assert!(limit <= Heap::LIMIT_MAX);
        Heap {
            used: Cell::new(0),
            limit,
            waiting: Cell::new(0),
            free: [const { Cell::new(ptr::null_mut()) }; CLASSES],
        }
    }

    pub(super) fn limit(&self) -> usize {
        self.limit
    }

    pub(super) fn used(&self) -> usize {
        self.used.get()
    }

    /// Whether one operation of Lua that creates an object of `bytes` bytes, or adds an element to a table, is sure to
    /// stay within the limit.
    ///
    /// A new string may double the table of all strings. A table of n elements occupies at least 16 n bytes, and when it
    /// grows, its new parts take at most 80 (n + 1). A step of the collector may allocate half a table of strings. So
    /// an operation adds less than seven times the memory in use, besides its object.
    #[inline]
    pub(super) fn is_roomy(&self, bytes: usize) -> bool {
        self.used.get().saturating_add(bytes) <= self.limit / 8
    }

    /// Lua's `lua_Alloc`. Returns null for a size of 0, or if the block would grow beyond the limit. Shrinking never
    /// fails, as Lua demands.
    ///
    /// # Safety
    /// `block` is null and `old` is 0, or `block` came from this heap with the size `old` and is not used again.
    #[inline]
    pub(super) unsafe fn resize(&self, block: *mut u8, old: usize, new: usize) -> *mut u8 {
        let others = self.used.get() - old;
        if new == 0 {
            if !block.is_null() {
                self.used.set(others);
                // SAFETY: by the caller's promise.
                unsafe { self.free(block, old) };
            }
            return ptr::null_mut();
        }
        if new > self.limit - others {
            return ptr::null_mut();
        }
        self.used.set(others + new);
        if block.is_null() {
            return self.allocate(new);
        }
        // SAFETY: by the caller's promise.
        unsafe { self.reallocate(block, old, new) }
    }

    #[inline]
    fn allocate(&self, bytes: usize) -> *mut u8 {
        let class = class_of(bytes);
        match self.free.get(class) {
            Some(first) if !first.get().is_null() => {
                let block = first.get();
                // SAFETY: a block in a list belongs to this heap, and begins with an address.
                first.set(unsafe { block.cast::<*mut u8>().read() });
                // The block was freed a whole cycle of the collector ago.
                prefetch(first.get());
                self.waiting.set(self.waiting.get() - bytes_of(class));
                block
            }
            _ => allocate_new(bytes),
        }
    }

    /// # Safety
    /// `block` came from this heap with the size `bytes`, and is not used again.
    #[inline]
    unsafe fn free(&self, block: *mut u8, bytes: usize) {
        let class = class_of(bytes);
        let Some(first) = self.free.get(class) else {
            // SAFETY: the block was allocated with this layout.
            return unsafe { alloc::dealloc(block, layout_of(bytes)) };
        };
        // SAFETY: the smallest block has the size and the alignment of an address.
        unsafe { block.cast::<*mut u8>().write(first.replace(block)) };
        self.waiting.set(self.waiting.get() + bytes_of(class));
        if self.waiting.get() > WAITING_BYTES_MAX {
            self.give_back();
        }
    }

    /// # Safety
    /// As for [`Heap::free`]. `new` is not 0, and is within the limit.
    #[inline(never)]
    unsafe fn reallocate(&self, block: *mut u8, old: usize, new: usize) -> *mut u8 {
        if old.min(new) > SMALL_BYTES_MAX {
            // SAFETY: the block was allocated with this layout.
            let moved = unsafe { alloc::realloc(block, layout_of(old), new) };
            if moved.is_null() {
                alloc::handle_alloc_error(layout_of(new));
            }
            return moved;
        }
        if class_of(old) == class_of(new) {
            return block;
        }
        let moved = self.allocate(new);
        // SAFETY: the two blocks are different ones, and each has at least the bytes that are copied.
        unsafe {
            ptr::copy_nonoverlapping(block, moved, old.min(new));
            self.free(block, old);
        }
        moved
    }

    /// Returns all free blocks to the system's allocator.
    #[cold]
    pub(super) fn give_back(&self) {
        for (class, first) in self.free.iter().enumerate() {
            let mut block = first.replace(ptr::null_mut());
            while !block.is_null() {
                // SAFETY: a block in a list begins with an address, and was allocated with the layout of its class.
                unsafe {
                    let next = block.cast::<*mut u8>().read();
                    alloc::dealloc(block, layout_of(bytes_of(class)));
                    block = next;
                }
            }
        }
        self.waiting.set(0);
    }
}

impl Drop for Heap {
    fn drop(&mut self) {
        self.give_back();
    }
}

/// A block from the system's allocator. If that has none, the process ends, as for any allocation in Rust.
#[inline(never)]
fn allocate_new(bytes: usize) -> *mut u8 {
    let layout = layout_of(bytes);
    // SAFETY: no layout has a size of 0.
    let block = unsafe { alloc::alloc(layout) };
    if block.is_null() {
        alloc::handle_alloc_error(layout);
    }
    block
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_keep_their_bytes_through_all_sizes_and_stay_within_the_limit() {
        let heap = Heap::new(3000);
        let (mut block, mut old) = (ptr::null_mut(), 0);
        for new in (1..=3000).chain((1..3000).rev()) {
            // SAFETY: the block is the one that the heap has last returned, with its size.
            unsafe {
                block = heap.resize(block, old, new);
                let kept = std::slice::from_raw_parts(block, old.min(new));
                assert!(kept == vec![old as u8; kept.len()]);
                block.write_bytes(new as u8, new);
                assert!(heap.resize(block, new, 3001).is_null());
                assert!(heap.resize(ptr::null_mut(), 0, usize::MAX).is_null());
            }
            old = new;
            assert_eq!(heap.used(), new);
        }
        // SAFETY: as above.
        unsafe { heap.resize(block, old, 0) };
        assert_eq!(heap.used(), 0);
    }

    #[test]
    fn free_blocks_are_reused_and_few_are_kept() {
        let heap = Heap::new(1 << 30);
        // SAFETY: each block is freed once, with its size.
        unsafe {
            let blocks = [(); 5000].map(|()| heap.resize(ptr::null_mut(), 0, 500));
            for block in blocks {
                heap.resize(block, 500, 0);
                assert!(heap.waiting.get() <= WAITING_BYTES_MAX);
            }
            let again = heap.resize(ptr::null_mut(), 0, 490);
            assert_eq!(again, blocks[4999]);
            heap.resize(again, 490, 0);
        }
    }
}
