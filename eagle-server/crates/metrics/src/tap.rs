//! The tap on clients' requests: for the statistics of slots, and for samples of the keys in use.
//!
//! Each request checks [`Tap::is_open`], which is one load. The tap is open while `cluster-slot-stats-enabled` is set,
//! and for a few requests at a time while the status page is being viewed.

use eagle_core::store::key_slot;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// The bit of the tap's word that keeps the tap open. The other bits count the requests left in the sampling window.
const STAYS_OPEN: u32 = 1 << 31;

/// A key, with a bound on its length.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct KeyName {
    pub db: u8,
    pub slot: u16,
    /// The name, or its first bytes.
    pub head: Box<[u8]>,
    pub is_cut: bool,
}

impl KeyName {
    const BYTES_MAX: usize = 256;

    pub fn new(db: u8, key: &[u8]) -> KeyName {
        KeyName {
            db,
            slot: key_slot(key),
            head: key[..key.len().min(Self::BYTES_MAX)].into(),
            is_cut: key.len() > Self::BYTES_MAX,
        }
    }
}

/// The tap has its own cache lines, because all threads read it constantly.
#[derive(Default, Debug)]
#[repr(align(128))]
pub struct Tap {
    word: AtomicU32,
    /// The sampled keys: at most one for each request of a window.
    samples: Mutex<Vec<KeyName>>,
}

impl Tap {
    #[inline]
    pub fn is_open(&self) -> bool {
        self.word.load(Relaxed) != 0
    }

    pub fn keep_open(&self, stays_open: bool) {
        match stays_open {
            true => self.word.fetch_or(STAYS_OPEN, Relaxed),
            false => self.word.fetch_and(!STAYS_OPEN, Relaxed),
        };
    }

    /// Starts a sampling window of `requests` requests. Returns the samples of the previous window.
    pub fn open_window(&self, requests: u16) -> Vec<KeyName> {
        let samples = std::mem::take(&mut *self.samples.lock());
        let opened = |word| Some(word & STAYS_OPEN | u32::from(requests));
        let _ = self.word.try_update(Relaxed, Relaxed, opened);
        samples
    }

    /// Counts a request. Returns whether it is in a window, and so may add a sample.
    #[inline]
    pub fn pass(&self) -> bool {
        let counted = |word: u32| (word & !STAYS_OPEN != 0).then(|| word - 1);
        self.word.try_update(Relaxed, Relaxed, counted).is_ok()
    }

    pub fn add(&self, key: KeyName) {
        self.samples.lock().push(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_closes_by_itself_unless_the_tap_is_kept_open() {
        let tap = Tap::default();
        for stays_open in [false, true, false] {
            tap.keep_open(stays_open);
            tap.open_window(2);
            assert!(tap.is_open());
            assert_eq!([tap.pass(), tap.pass(), tap.pass()], [true, true, false]);
            assert_eq!(tap.is_open(), stays_open);
        }
    }
}
