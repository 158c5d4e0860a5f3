//! Compressing and expanding one string, and what threads note about that for the [compressor](crate::store::Compressor).

use parking_lot::Mutex;
use std::cell::Cell;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU8, AtomicU16, Ordering::Relaxed};

use super::Keyspace;
use super::dictionaries::Prepared;
use super::training::Training;
use crate::store::blocks::Reader;
use crate::store::encoding::compressed::{self, Compressed, PLAIN_BYTES_MAX};
use crate::store::root::{DICTIONARIES, VERSION_COMPRESSED};

/// Reads are counted for so many keys, of at most this length.
const READ_KEYS_MAX: usize = 1024;
const READ_KEY_BYTES_MAX: usize = 1024;

/// Which strings are compressed as they are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AtOnce {
    /// None.
    Nothing,
    /// Those that are set whole, and shrink.
    Shrinking,
    /// Also those that are changed in part, and the writer trains dictionaries.
    Loaded,
    /// Also those that grow: for tests.
    All,
}

/// What the last walk has counted.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct CompressionCounts {
    /// Compressed strings.
    pub strings: u64,
    /// The bytes by which they are shorter.
    pub saved_bytes: u64,
    /// The dictionaries that the pool has now.
    pub dictionaries: u64,
}

#[derive(Default)]
pub(in crate::store) struct Compression {
    at_once: AtomicU8,
    pub(super) prepared: Prepared,
    /// A bit for each number of a dictionary, and for 0: a walk may have missed a string with it.
    pub(in crate::store) missed: AtomicU16,
    pub(super) training: Box<Mutex<Training>>,
    /// A sample of the reads of compressed strings, by database and key.
    pub(in crate::store) reads: Box<Mutex<Reads>>,
    pub(in crate::store) counts: Mutex<CompressionCounts>,
}

type Reads = HashMap<(u8, Vec<u8>), u32>;

impl Compression {
    #[inline]
    pub(in crate::store) fn is(&self, at_once: AtOnce) -> bool {
        self.at_once.load(Relaxed) == at_once as u8
    }

    /// Notes that a string gets a place which a walk may have passed.
    pub(in crate::store) fn note_placed(&self, string: Compressed<'_>) {
        let bit = 1 << string.number().min(DICTIONARIES);
        if self.missed.load(Relaxed) & bit == 0 {
            self.missed.fetch_or(bit, Relaxed);
        }
    }

    /// The same for whole databases.
    pub(in crate::store) fn note_swapped(&self) {
        self.missed.store(u16::MAX, Relaxed);
    }

    /// Counts one in 32 reads of a short string, and each of one from 31 KiB on.
    pub(in crate::store) fn note_read(&self, db: u8, key: &[u8], len: usize) {
        thread_local!(static DRAW: Cell<u32> = const { Cell::new(0) });
        DRAW.set(
            DRAW.get()
                .wrapping_mul(1_664_525)
                .wrapping_add(1_013_904_223),
        );
        if (DRAW.get() >> 27) as usize <= len >> 10
            && key.len() <= READ_KEY_BYTES_MAX
            && let Some(mut reads) = self.reads.try_lock()
        {
            let name = (db, key.to_vec());
            if reads.len() < READ_KEYS_MAX || reads.contains_key(&name) {
                let count = reads.entry(name).or_default();
                *count = count.saturating_add(1);
            }
        }
    }
}

impl Keyspace {
    /// Says which strings writers compress from now on.
    #[doc(hidden)]
    pub fn compress_at_once(&self, at_once: AtOnce) {
        self.compression.at_once.store(at_once as u8, Relaxed);
    }

    /// The figures of compression.
    #[doc(hidden)]
    pub fn compression_counts(&self) -> CompressionCounts {
        let dictionaries = self.dictionaries(&self.reader(&self.pin())).len() as u64;
        CompressionCounts {
            dictionaries,
            ..*self.compression.counts.lock()
        }
    }

    /// The compressed value for `plain`, if that is an eighth shorter than `stored_bytes`. The caller has locked the slot for it.
    pub(in crate::store) fn compress(
        &self,
        reader: &Reader<'_>,
        plain: &[u8],
        stored_bytes: usize,
    ) -> Option<Vec<u8>> {
        let is_forced = self.compression.is(AtOnce::All) && plain.len() <= PLAIN_BYTES_MAX;
        if !is_forced && !compressed::may_shrink(plain) {
            return None;
        }
        let number = self.current_dictionary(reader);
        let value = self.with_dictionary(reader, number, |with| {
            compressed::compress(plain, number, with)
        })?;
        if let Some(mut training) = self.compression.training.try_lock() {
            training.note(plain, value.len(), is_forced && number == 0);
        }
        if !is_forced && value.len() > stored_bytes - stored_bytes.div_ceil(8) {
            return None;
        }
        self.raise_layout(reader.guard, VERSION_COMPRESSED).ok()?;
        self.compression.note_placed(Compressed(&value));
        Some(value)
    }

    /// The bytes of a string; `None` if it is damaged. Without the slot's lock, the result counts only if the read is validated.
    pub(in crate::store) fn try_expand(
        &self,
        reader: &Reader<'_>,
        string: Compressed<'_>,
    ) -> Option<Vec<u8>> {
        self.with_dictionary(reader, string.number(), |with| string.expand(with))
    }

    /// The same with the slot locked. Panics at damage that no checksum covers, as a reference out of the pool does.
    pub(in crate::store) fn expand(&self, reader: &Reader<'_>, string: Compressed<'_>) -> Vec<u8> {
        self.try_expand(reader, string)
            .expect("a compressed string is damaged")
    }
}
