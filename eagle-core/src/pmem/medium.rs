//! The only access to the medium: every load, store, flush and fence of the pool goes through [`Medium`].
//!
//! Three modes share the code. On page cache, tmpfs or anonymous memory, a process crash loses no executed store. So
//! flushes do nothing, and fences only keep the compiler from reordering. On DAX a flush writes back a cache line, and
//! a fence waits for that. In the simulator, each store, flush and fence is also recorded, to build crash images.
//!
//! Restricting only the compiler is enough for a killed process on ARM too, where stores can overtake each other on
//! their way to memory: a thread ends between two of its instructions, and all stores before that point arrive. Nobody
//! can have seen a later one. What readers need beyond that, [`Medium::store`] provides: it is a release store.
//!
//! Accesses are checked against the mapped end: an offset outside causes a panic (and the transaction rolls back), not
//! an access to other memory. Shared words are accessed only with atomics. Plain copies are for memory that only one
//! owner can reach, and for blobs, which do not change once published.

use super::{
    MediumKind, Offset, dax,
    map::Mapping,
    paging::{Pager, Paging, PagingCounts},
    sim::{Part, Recorder},
};
use crate::sync::prefetch;
use parking_lot::Mutex;
#[cfg(test)]
use std::panic::Location;
use std::{
    ptr,
    sync::OnceLock,
    sync::atomic::{AtomicBool, AtomicU64, Ordering, compiler_fence},
};

/// The purpose of a flush or fence. The simulator can leave out all those of one site, to prove that the crash tests
/// would notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Site {
    /// Log entries, and the fence between an undo entry and the store it covers.
    Log,
    /// Contents of blocks that a transaction allocated.
    Fresh,
    /// Logged stores to reachable memory.
    InPlace,
    /// The fence before a transaction's first irrevocable store.
    Commit,
    /// Bytes, checksums and floor of the log ring.
    Ring,
    /// The published word, and the log ring's head.
    Publish,
    /// Allocation bits and the page table words of runs.
    Bits,
    /// A lane's generation: truncation of its log.
    Generation,
    /// A rolled-back word.
    Rollback,
    /// Headers of new slabs.
    Slab,
    /// Page table words of slabs and log chunks.
    PageTable,
    /// The number of pages ever used.
    Frontier,
    /// The owner's note about the files beside the pool.
    Note,
    /// Superblocks.
    Superblock,
}

/// From this length on, bytes are written by a system call, where that saves a page fault for each page.
const LONG_BYTES_MIN: usize = 256 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Coherent,
    Dax(dax::WriteBack),
    Recorded,
}

/// A mapped medium.
#[derive(Debug)]
pub struct Medium {
    map: Mapping,
    /// Bytes that may be accessed. Only grows.
    end: AtomicU64,
    /// Bytes that may be accessed without more ado: all of them, or none while the pool is paged.
    plain_end: AtomicU64,
    is_paging: AtomicBool,
    /// Held while any of the three above changes.
    changing: Mutex<()>,
    /// Made when it is first turned on.
    paging: OnceLock<Box<Paging>>,
    mode: Mode,
    recorder: Option<Recorder>,
}

impl Medium {
    /// Wraps a mapping whose first `end` bytes are accessible.
    pub fn new(map: Mapping, end: u64) -> Medium {
        assert!(end.is_multiple_of(8), "a medium has whole words");
        let mode = match map.kind() {
            MediumKind::Dax => Mode::Dax(dax::WriteBack::detect()),
            _ => Mode::Coherent,
        };
        Medium {
            map,
            end: AtomicU64::new(end),
            plain_end: AtomicU64::new(end),
            is_paging: AtomicBool::new(false),
            changing: Mutex::new(()),
            paging: OnceLock::new(),
            mode,
            recorder: None,
        }
    }

    /// The same medium, recorded by the simulator from now on.
    pub fn recorded_by(self, recorder: Recorder) -> Medium {
        Medium {
            mode: Mode::Recorded,
            recorder: Some(recorder),
            ..self
        }
    }

    /// The kind of medium.
    pub fn kind(&self) -> MediumKind {
        match self.mode {
            Mode::Recorded => MediumKind::Simulated,
            _ => self.map.kind(),
        }
    }

    /// The mapping, for growth and syncing.
    pub fn map(&self) -> &Mapping {
        &self.map
    }

    /// Bytes that may be accessed.
    #[inline]
    pub fn end(&self) -> u64 {
        self.end.load(Ordering::Acquire)
    }

    /// Raises the accessible end after the mapping has grown.
    pub fn raise_end(&self, end: u64) {
        assert!(end.is_multiple_of(8), "a medium has whole words");
        let _alone = self.changing.lock();
        self.end.store(end, Ordering::Release);
        if !self.is_paging.load(Ordering::Relaxed) {
            self.plain_end.store(end, Ordering::Release);
        }
    }

    /// Turns [paging](super::paging) on or off. Returns whether it is on.
    pub fn set_paging(&self, is_wanted: bool) -> bool {
        let _alone = self.changing.lock();
        let is_on = is_wanted && self.kind() == MediumKind::File;
        if is_on {
            self.paging.get_or_init(|| Box::new(Paging::new(&self.map)));
        }
        self.is_paging.store(is_on, Ordering::Relaxed);
        let plain_end = if is_on { 0 } else { self.end() };
        self.plain_end.store(plain_end, Ordering::Release);
        is_on
    }

    /// The pager, while the pool is paged.
    #[inline]
    pub fn pager(&self) -> Option<Pager<'_>> {
        let is_paging = self.is_paging.load(Ordering::Relaxed);
        is_paging.then(|| self.last_pager())?
    }

    /// The pager, if the pool was ever paged.
    #[inline]
    pub fn last_pager(&self) -> Option<Pager<'_>> {
        Some(self.paging.get()?.of(&self.map, self.end()))
    }

    pub fn paging_counts(&self) -> PagingCounts {
        let counts = self.paging.get().map(|paging| paging.counts());
        counts.unwrap_or_default()
    }

    /// Panics unless a range is accessible.
    #[inline]
    fn check_bounds(&self, at: Offset, len: usize) {
        let end = self.end();
        assert!(
            at.raw() <= end && len as u64 <= end - at.raw(),
            "pool access out of bounds: {len} bytes at {at:?}, pool ends at {end:#x}"
        );
    }

    /// Comes before an access that is not plain: the pool is paged, or the range is out of bounds.
    #[cold]
    #[inline(never)]
    fn prepare_access(&self, at: Offset, len: usize) {
        self.check_bounds(at, len);
        if let Some(pager) = self.pager() {
            pager.note_access(at.raw(), len as u64);
        }
    }

    #[inline]
    fn range(&self, at: Offset, len: usize) -> *mut u8 {
        let end = self.plain_end.load(Ordering::Relaxed);
        if at.raw() > end || len as u64 > end - at.raw() {
            self.prepare_access(at, len);
        }
        // SAFETY: `at` is within the mapping: neither end ever exceeds the mapped bytes.
        unsafe { self.map.base().add(at.raw() as usize) }
    }

    #[inline]
    fn word(&self, at: Offset) -> &AtomicU64 {
        if at.raw() >= self.plain_end.load(Ordering::Relaxed) {
            self.prepare_access(at, 8);
        }
        // SAFETY: it begins in bounds (above).
        unsafe { self.word_unchecked(at) }
    }

    /// # Safety
    /// `at` is below the end, which is a multiple of eight.
    #[inline]
    unsafe fn word_unchecked(&self, at: Offset) -> &AtomicU64 {
        assert!(
            at.raw().is_multiple_of(8),
            "pool word access is not aligned: {at:?}"
        );
        // SAFETY: aligned (the base is page aligned), hence wholly in bounds (promised by the caller), and the mapping
        // lives as long as `self`. Words that may be shared are accessed as atomics only.
        unsafe { AtomicU64::from_ptr(self.map.base().add(at.raw() as usize).cast()) }
    }

    /// Loads a word, which does not count as a use of its page. Any offset is allowed: where there is no word, it is 0.
    #[inline]
    pub fn peek(&self, at: Offset) -> u64 {
        if at.raw() >= self.end() || !at.raw().is_multiple_of(8) {
            return 0;
        }
        // SAFETY: it begins in bounds (above).
        unsafe { self.word_unchecked(at) }.load(Ordering::Acquire)
    }

    /// Adjacent words. Their bounds are checked once for all.
    #[inline]
    pub fn words(&self, at: Offset, len: usize) -> &[AtomicU64] {
        let start = self.range(at, len * 8).cast::<AtomicU64>();
        assert!(
            at.raw().is_multiple_of(8),
            "pool word access is not aligned: {at:?}"
        );
        // SAFETY: in bounds (above), aligned (the base is page aligned), and the mapping lives as long as `self`. An
        // atomic word has the size and alignment of a plain one, any bits are a value of it, and words that may be
        // shared are accessed as atomics only.
        unsafe { std::slice::from_raw_parts(start, len) }
    }

    /// Loads a word.
    #[inline]
    pub fn load(&self, at: Offset, ordering: Ordering) -> u64 {
        self.word(at).load(ordering)
    }

    /// Stores a word with release ordering.
    #[inline]
    pub fn store(&self, at: Offset, value: u64) {
        self.word(at).store(value, Ordering::Release);
        self.record(at, 8);
    }

    /// Sets bits of a word. Returns its previous value.
    #[inline]
    pub fn set_bits(&self, at: Offset, bits: u64) -> u64 {
        let former = self.word(at).fetch_or(bits, Ordering::AcqRel);
        self.record(at, 8);
        former
    }

    /// Clears bits of a word. Returns its previous value.
    #[inline]
    pub fn clear_bits(&self, at: Offset, bits: u64) -> u64 {
        let former = self.word(at).fetch_and(!bits, Ordering::AcqRel);
        self.record(at, 8);
        former
    }

    /// Bytes that do not change while the caller can see them.
    ///
    /// # Safety
    /// Nobody writes to the range while the result is in use.
    #[inline]
    pub unsafe fn slice(&self, at: Offset, len: usize) -> &[u8] {
        let start = self.range(at, len);
        // SAFETY: in bounds (above); not written (promised by the caller).
        unsafe { std::slice::from_raw_parts(start, len) }
    }

    /// Writes bytes that only the caller can reach.
    ///
    /// # Safety
    /// No other thread accesses the range during the call.
    #[inline]
    pub unsafe fn write_owned(&self, at: Offset, bytes: &[u8]) {
        if bytes.len() < LONG_BYTES_MIN || !self.write_long(at, bytes) {
            let start = self.range(at, bytes.len());
            // SAFETY: in bounds (above), unshared (promised by the caller), and `bytes` is not pool
            // memory of the same range, because it is borrowed.
            unsafe { copy(bytes.as_ptr(), start, bytes.len()) };
        }
        self.record(at, bytes.len());
    }

    /// Writes by a system call, for which no page has to be read first. Returns whether that worked.
    #[cold]
    fn write_long(&self, at: Offset, bytes: &[u8]) -> bool {
        self.check_bounds(at, bytes.len());
        let is_written = self.map.write(at.raw(), bytes);
        if let Some(pager) = self.pager().filter(|_| is_written) {
            pager.note_written(at.raw(), bytes.len() as u64);
        }
        is_written
    }

    /// Writes pieces, one after the other, to memory that only the caller can reach. Returns their total length.
    ///
    /// # Safety
    /// No other thread accesses the range during the call.
    #[inline]
    pub unsafe fn write_pieces_owned<const N: usize>(
        &self,
        at: Offset,
        pieces: [&[u8]; N],
    ) -> usize {
        let len = pieces.iter().map(|piece| piece.len()).sum();
        if len >= LONG_BYTES_MIN {
            self.check_bounds(at, len);
            let mut at = at;
            for piece in pieces {
                // SAFETY: the caller's promise.
                unsafe { self.write_owned(at, piece) };
                at = at.plus(piece.len() as u64);
            }
            return len;
        }
        let mut to = self.range(at, len);
        for piece in pieces {
            // SAFETY: all pieces together are in bounds (above; slices are too short for the sum to
            // wrap), unshared (promised by the caller), and borrowed, hence not this range.
            unsafe {
                copy(piece.as_ptr(), to, piece.len());
                to = to.add(piece.len());
            }
        }
        self.record(at, len);
        len
    }

    /// Writes a log entry and its payload after it, to memory that only the caller can reach, and starts flushing.
    /// Does the same as the separate steps, but checks the medium's mode only once if nothing must be flushed.
    ///
    /// # Safety
    /// No other thread accesses the range during the call.
    #[inline]
    pub unsafe fn write_entry_owned(&self, at: Offset, words: [u64; 4], payload: &[u64]) {
        if self.mode != Mode::Coherent {
            // SAFETY: the caller's promise.
            return unsafe { self.write_entry_slowly(at, words, payload) };
        }
        let start = self.range(at, 32 + 8 * payload.len()).cast::<u64>();
        debug_assert!(at.raw().is_multiple_of(8));
        // SAFETY: in bounds (above), aligned, unshared (promised by the caller); `payload` is borrowed, hence not this range.
        unsafe {
            start.cast::<[u64; 4]>().write(words);
            let rest = start.add(4);
            match *payload {
                [] => {}
                [only] => rest.write(only),
                [first, second] => rest.cast::<[u64; 2]>().write([first, second]),
                ref words => ptr::copy_nonoverlapping(words.as_ptr(), rest, words.len()),
            }
        }
    }

    /// # Safety
    /// No other thread accesses the range during the call.
    #[cold]
    unsafe fn write_entry_slowly(&self, at: Offset, words: [u64; 4], payload: &[u64]) {
        if self.loses_log_entries() {
            return;
        }
        // SAFETY: the caller's promise.
        unsafe {
            self.write_words_owned(at, words);
            self.write_run_owned(at.plus(32), payload);
        }
        self.flush(at, 32 + 8 * payload.len(), Site::Log);
    }

    /// Zeroes bytes that only the caller can reach.
    ///
    /// # Safety
    /// No other thread accesses the range during the call.
    #[inline]
    pub unsafe fn zero_owned(&self, at: Offset, len: usize) {
        let start = self.range(at, len);
        // SAFETY: in bounds (above) and unshared (promised by the caller).
        unsafe { ptr::write_bytes(start, 0, len) };
        self.record(at, len);
    }

    /// Writes words that only the caller can reach; `at` is a multiple of eight.
    ///
    /// # Safety
    /// No other thread accesses the range during the call.
    #[inline]
    pub unsafe fn write_words_owned<const N: usize>(&self, at: Offset, words: [u64; N]) {
        let start = self.range(at, N * 8).cast::<[u64; N]>();
        debug_assert!(at.raw().is_multiple_of(8));
        // SAFETY: in bounds (above), aligned, unshared (promised by the caller).
        unsafe { start.write(words) };
        self.record(at, N * 8);
    }

    /// The same for any number of words.
    ///
    /// # Safety
    /// No other thread accesses the range during the call.
    #[inline]
    pub unsafe fn write_run_owned(&self, at: Offset, words: &[u64]) {
        let start = self.range(at, size_of_val(words)).cast::<u64>();
        debug_assert!(at.raw().is_multiple_of(8));
        // SAFETY: in bounds (above), aligned, unshared (promised by the caller), and `words` is borrowed, hence not this
        // range.
        unsafe { ptr::copy_nonoverlapping(words.as_ptr(), start, words.len()) };
        self.record(at, size_of_val(words));
    }

    /// Stores adjacent words, each like [`Medium::store`].
    #[inline]
    pub fn store_run(&self, at: Offset, words: &[u64]) {
        for (cell, &word) in self.words(at, words.len()).iter().zip(words) {
            cell.store(word, Ordering::Release);
        }
        self.record(at, size_of_val(words));
    }

    /// Writes bytes that others may be reading: word by word, so that a reader sees each word either old or new. The
    /// caller must be the only writer of all words involved.
    pub fn write_shared(&self, at: Offset, bytes: &[u8]) {
        self.range(at, bytes.len());
        let (before, whole) = split_words(at, bytes.len());
        let (first, rest) = bytes.split_at(before);
        let (middle, last) = rest.split_at(8 * whole);
        let start = at.plus(before as u64);
        self.write_within_word(at, first);
        if whole > 0 {
            for (word, bytes) in self.words(start, whole).iter().zip(middle.as_chunks().0) {
                word.store(u64::from_le_bytes(*bytes), Ordering::Release);
            }
        }
        self.write_within_word(start.plus(8 * whole as u64), last);
        self.record(at, bytes.len());
    }

    /// Writes some bytes of one word.
    fn write_within_word(&self, at: Offset, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        let skip = (at.raw() & 7) as usize;
        let cell = self.word(Offset::from_raw(at.raw() & !7));
        // In registers: a word that is loaded right after a store of some of its bytes waits for that store.
        let new = (bytes.iter().rev()).fold(0, |word, byte| word << 8 | u64::from(*byte));
        let mask = u64::MAX >> (64 - 8 * bytes.len());
        let kept = cell.load(Ordering::Relaxed) & !(mask << (8 * skip));
        cell.store(kept | new << (8 * skip), Ordering::Release);
    }

    /// Copies bytes that others may be writing, word by word.
    pub fn read_shared(&self, at: Offset, into: &mut [u8]) {
        self.range(at, into.len());
        let (before, whole) = split_words(at, into.len());
        let (first, rest) = into.split_at_mut(before);
        let (middle, last) = rest.split_at_mut(8 * whole);
        let start = at.plus(before as u64);
        self.read_within_word(at, first);
        if whole > 0 {
            let words = self.words(start, whole).iter();
            for (word, bytes) in words.zip(middle.as_chunks_mut().0) {
                *bytes = word.load(Ordering::Relaxed).to_le_bytes();
            }
        }
        self.read_within_word(start.plus(8 * whole as u64), last);
    }

    /// Copies some bytes of one word.
    fn read_within_word(&self, at: Offset, into: &mut [u8]) {
        if into.is_empty() {
            return;
        }
        let skip = (at.raw() & 7) as usize;
        let word = self.word(Offset::from_raw(at.raw() & !7));
        let value = word.load(Ordering::Relaxed).to_le_bytes();
        into.copy_from_slice(&value[skip..skip + into.len()]);
    }

    /// Hints that a line will be read soon. Any offset is allowed.
    #[inline]
    pub fn prefetch(&self, at: Offset) {
        prefetch(self.map.base().wrapping_add(at.raw() as usize));
    }

    /// Starts writing a range back to the persistence domain.
    #[inline]
    pub fn flush(&self, at: Offset, len: usize, site: Site) {
        if self.mode != Mode::Coherent {
            self.flush_lines(at, len, site);
        }
    }

    #[cold]
    fn flush_lines(&self, at: Offset, len: usize, site: Site) {
        if len == 0 {
            return;
        }
        let start = self.range(at, len);
        match (self.mode, &self.recorder) {
            (Mode::Dax(write_back), _) => write_back.lines(start, len),
            (_, Some(recorder)) => recorder.flush(at.raw(), len as u64, site),
            (_, None) => {}
        }
    }

    /// Everything flushed before is persistent before anything stored after this. On coherent media: everything stored
    /// before is executed before anything stored after this.
    #[inline]
    pub fn fence(&self, site: Site) {
        compiler_fence(Ordering::SeqCst);
        match (self.mode, &self.recorder) {
            (Mode::Coherent, _) => {}
            (Mode::Dax(_), _) => dax::drain(),
            (_, Some(recorder)) => recorder.fence(site),
            (_, None) => {}
        }
        compiler_fence(Ordering::SeqCst);
    }

    #[inline]
    fn record(&self, at: Offset, len: usize) {
        if self.mode == Mode::Recorded {
            self.record_words(at, len);
        }
    }

    #[cold]
    fn record_words(&self, at: Offset, len: usize) {
        let Some(recorder) = &self.recorder else {
            return;
        };
        let first = at.raw() & !7;
        let last = (at.raw() + len as u64).next_multiple_of(8);
        for position in (first..last).step_by(8) {
            let word = self
                .word(Offset::from_raw(position))
                .load(Ordering::Relaxed);
            recorder.store(position, word);
        }
    }

    /// Whether the simulator must leave out this part of a step. The step is identified by the calling place in the
    /// source. Always false outside of this crate's tests.
    #[inline]
    #[cfg_attr(test, track_caller)]
    pub fn leaves_out(&self, part: Part) -> bool {
        #[cfg(test)]
        if let Some(recorder) = &self.recorder {
            let place = Location::caller();
            return recorder.leaves_out(part, (place.file(), place.line(), place.column()));
        }
        let _ = part;
        false
    }

    /// Whether the simulator must lose log entries.
    #[inline]
    pub fn loses_log_entries(&self) -> bool {
        self.mode == Mode::Recorded
            && self
                .recorder
                .as_ref()
                .is_some_and(Recorder::loses_log_entries)
    }
}

/// Splits `len` bytes from `at` on: how many are before the first whole word, and how many whole words follow.
#[inline]
fn split_words(at: Offset, len: usize) -> (usize, usize) {
    let before = (at.raw().wrapping_neg() & 7) as usize;
    let before = before.min(len);
    (before, (len - before) / 8)
}

/// Copies bytes. Up to 32 bytes, as in most keys and values, are copied by two loads that may overlap. For so few,
/// `memcpy` takes longer to choose its method than to copy.
///
/// # Safety
/// As for [`ptr::copy_nonoverlapping`].
#[inline]
unsafe fn copy(from: *const u8, to: *mut u8, len: usize) {
    /// Copies the first and the last `size_of::<T>()` bytes.
    ///
    /// # Safety
    /// As for the caller, and `len` is that much at least, and twice that much at most.
    #[inline(always)]
    unsafe fn ends<T>(from: *const u8, to: *mut u8, len: usize) {
        let last = len - size_of::<T>();
        // SAFETY: both ends are within the ranges; neither side need be aligned.
        unsafe {
            let head = from.cast::<T>().read_unaligned();
            let tail = from.add(last).cast::<T>().read_unaligned();
            to.cast::<T>().write_unaligned(head);
            to.add(last).cast::<T>().write_unaligned(tail);
        }
    }
    // SAFETY: the caller's promise, and the lengths.
    unsafe {
        match len {
            8..=16 => ends::<u64>(from, to, len),
            17..=32 => ends::<[u64; 2]>(from, to, len),
            4..=7 => ends::<u32>(from, to, len),
            2..=3 => ends::<u16>(from, to, len),
            1 => to.write(from.read()),
            _ => ptr::copy_nonoverlapping(from, to, len),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_bytes_begin_and_end_anywhere() {
        let map = Mapping::anonymous(65536).unwrap();
        map.map(0, 65536).unwrap();
        let medium = Medium::new(map, 65536);
        for at in 4096..4104 {
            for len in 0..40 {
                medium.write_shared(Offset::from_raw(4096), &[0xee; 64]);
                let bytes: Vec<u8> = (1..=len).collect();
                medium.write_shared(Offset::from_raw(at), &bytes);
                let mut read = vec![0; usize::from(len)];
                medium.read_shared(Offset::from_raw(at), &mut read);
                assert_eq!(read, bytes);
                let mut around = [0; 64];
                medium.read_shared(Offset::from_raw(4096), &mut around);
                let skip = (at - 4096) as usize;
                let untouched = around[..skip].iter().chain(&around[skip + bytes.len()..]);
                assert!(untouched.copied().all(|byte| byte == 0xee));
            }
        }
    }

    #[test]
    fn bytes_of_any_length_are_copied_and_none_beside_them() {
        let map = Mapping::anonymous(65536).unwrap();
        map.map(0, 65536).unwrap();
        let medium = Medium::new(map, 65536);
        let bytes: Vec<u8> = (1..=100).collect();
        for len in 0..=100 {
            let at = Offset::from_raw(4096 + 3);
            // SAFETY: the medium is this test's own.
            unsafe {
                medium.zero_owned(Offset::from_raw(4096), 256);
                medium.write_owned(at, &bytes[..len]);
            }
            let mut found = [0; 256];
            medium.read_shared(Offset::from_raw(4096), &mut found);
            let mut wanted = [0; 256];
            wanted[3..3 + len].copy_from_slice(&bytes[..len]);
            assert_eq!(found, wanted, "{len}");
            let split = len / 3;
            // SAFETY: the medium is this test's own.
            unsafe {
                medium.zero_owned(Offset::from_raw(4096), 256);
                let pieces = [&bytes[..split], &[], &bytes[split..len]];
                assert_eq!(medium.write_pieces_owned(at, pieces), len);
            }
            medium.read_shared(Offset::from_raw(4096), &mut found);
            assert_eq!(found, wanted, "{len} in pieces");
        }
    }
}
