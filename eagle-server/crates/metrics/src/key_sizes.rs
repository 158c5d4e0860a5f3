//! Histograms of the sizes of values, by database and type (INFO keysizes).
//!
//! Writes do not update the histograms: that would slow down every write, and need a recount at every start. They are
//! counted on demand (`command/service/key_sizes.rs`).

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The INFO name of the histogram of each type that has one, in INFO's order.
pub const TYPE_NAMES: [&str; 5] = [
    "strings_sizes",
    "lists_items",
    "sets_items",
    "zsets_items",
    "hashes_items",
];

/// Bin 0 is for size 0; bin `i` for the sizes from `2^(i - 1)` to `2^i - 1`.
pub type Bins = [u64; u64::BITS as usize + 1];

/// The histograms by database and index into [`TYPE_NAMES`].
pub type Counts = BTreeMap<(u8, usize), Bins>;

/// Counts one value of this size.
pub fn add(counts: &mut Counts, db: u8, kind: usize, size: u64) {
    let bins = counts.entry((db, kind)).or_insert([0; _]);
    bins[(u64::BITS - size.leading_zeros()) as usize] += 1;
}

/// The least size in a bin, as INFO writes it: `512`, `1K`, `2M`.
pub fn bin_name(bin: usize) -> String {
    const UNITS: [&str; 7] = ["", "K", "M", "G", "T", "P", "E"];
    match bin.checked_sub(1) {
        None => "0".to_owned(),
        Some(power) => format!("{}{}", 1 << (power % 10), UNITS[power / 10]),
    }
}

/// The latest complete count.
#[derive(Default)]
pub struct KeySizes {
    latest: Mutex<Option<(Arc<Counts>, u64)>>,
    is_asked_for: AtomicBool,
}

impl KeySizes {
    /// The count, and the Unix time in milliseconds at which it began.
    pub fn latest(&self) -> Option<(Arc<Counts>, u64)> {
        self.latest.lock().clone()
    }

    /// Replaces the count by an exact one of the present instant.
    pub fn replace(&self, counts: Counts, now_ms: u64) {
        *self.latest.lock() = Some((Arc::new(counts), now_ms));
    }

    /// Replaces the count by one that began at `at_ms`, unless the stored count began at that time or later.
    pub fn publish(&self, counts: Counts, at_ms: u64) {
        let mut latest = self.latest.lock();
        if latest
            .as_ref()
            .is_none_or(|(_, known_ms)| *known_ms < at_ms)
        {
            *latest = Some((Arc::new(counts), at_ms));
        }
    }

    /// Asks for a new count.
    pub fn ask(&self) {
        self.is_asked_for.store(true, Relaxed);
    }

    /// Whether a new count was requested since the last call.
    pub fn take_asked(&self) -> bool {
        self.is_asked_for.swap(false, Relaxed)
    }
}
