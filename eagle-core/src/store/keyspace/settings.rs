//! Thresholds that may change while the server runs (CONFIG SET).

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU32, AtomicU64, Ordering::Relaxed};

use super::Keyspace;

/// Thresholds that may change while the server runs; relaxed loads and stores suffice.
#[derive(Debug)]
pub struct Settings {
    /// A hash with more fields than this becomes a table (`hash-max-listpack-entries`).
    pub hash_packed_entries_max: AtomicU32,
    /// A hash with a longer field or value, in bytes, becomes a table (`hash-max-listpack-value`).
    pub hash_packed_value_max: AtomicU32,
    /// The size, counted as a listpack, at which a stream's node is full; 0: no limit (`stream-node-max-bytes`).
    pub stream_node_bytes_max: AtomicU64,
    /// The entries at which a stream's node is full; 0: no limit (`stream-node-max-entries`).
    pub stream_node_entries_max: AtomicU64,
    /// A set of integers with more members than this becomes a table (`set-max-intset-entries`).
    pub set_intset_entries_max: AtomicU32,
    /// Most elements in a chunk of a list; if negative, one of five sizes (`list-max-listpack-size`).
    pub list_fill: AtomicI32,
    /// DUMP writes list elements of at least this length as plain nodes.
    pub list_plain_bytes_min: AtomicU32,
    /// A sorted set with more members than this leaves the packed form (`zset-max-listpack-entries`).
    pub zset_packed_entries_max: AtomicU32,
    /// A sorted set with a longer member, in bytes, leaves the packed form (`zset-max-listpack-value`).
    pub zset_packed_value_max: AtomicU32,
    /// Access clocks hold a use counter (LFU) instead of the time of the last use (LRU).
    pub clocks_count_uses: AtomicBool,
    /// Views record the keys they create ([`View::created`](crate::store::View::created)).
    pub note_created: AtomicBool,
    /// The time (Unix milliseconds) for access clocks in views that run at time 0, in which nothing expires.
    pub timeless_clock_ms: AtomicU64,
    /// The memory in bytes that a snapshot may take for the names of keys that writers have changed before its walk came by.
    pub snapshot_names_bytes_max: AtomicU64,
}

/// The limits of packed sets. They are thresholds like the others, but [`Settings`] cannot get further fields.
#[derive(Debug)]
pub(in crate::store) struct PackedSetLimits {
    entries_max: AtomicU32,
    value_max: AtomicU32,
}

impl Default for PackedSetLimits {
    fn default() -> PackedSetLimits {
        PackedSetLimits {
            entries_max: AtomicU32::new(128),
            value_max: AtomicU32::new(64),
        }
    }
}

impl Keyspace {
    /// From now on a set that gets more members than `entries_max`, or one that is longer than `value_max` bytes, leaves the
    /// packed form (`set-max-listpack-entries`, `set-max-listpack-value`).
    pub fn limit_packed_sets(&self, entries_max: u32, value_max: u32) {
        self.packed_sets.entries_max.store(entries_max, Relaxed);
        self.packed_sets.value_max.store(value_max, Relaxed);
    }

    /// The most members of a packed set, and the most bytes of one.
    pub(in crate::store) fn packed_set_limits(&self) -> (usize, usize) {
        let limits = &self.packed_sets;
        let load = |limit: &AtomicU32| limit.load(Relaxed) as usize;
        (load(&limits.entries_max), load(&limits.value_max))
    }
}

/// What the access clock of a key holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store) enum FreshClock {
    /// The time of the last use: seconds, 24 bits.
    Time,
    /// How often the key is used: minutes (16 bits) and a logarithmic counter (8 bits).
    Frequency,
}

impl FreshClock {
    /// The clock of a key that is created at `now_ms`.
    pub(in crate::store) fn of(self, now_ms: u64) -> u32 {
        /// New keys start here, so that they are not evicted at once.
        const INITIAL_COUNTER: u32 = 5;
        match self {
            FreshClock::Time => (now_ms / 1000) as u32 & 0xff_ffff,
            FreshClock::Frequency => ((now_ms / 60_000) as u32 & 0xffff) << 8 | INITIAL_COUNTER,
        }
    }
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            hash_packed_entries_max: AtomicU32::new(128),
            hash_packed_value_max: AtomicU32::new(64),
            stream_node_bytes_max: AtomicU64::new(4096),
            stream_node_entries_max: AtomicU64::new(100),
            set_intset_entries_max: AtomicU32::new(512),
            list_fill: AtomicI32::new(-2),
            list_plain_bytes_min: AtomicU32::new(1 << 30),
            zset_packed_entries_max: AtomicU32::new(128),
            zset_packed_value_max: AtomicU32::new(64),
            clocks_count_uses: AtomicBool::new(false),
            note_created: AtomicBool::new(false),
            timeless_clock_ms: AtomicU64::new(0),
            snapshot_names_bytes_max: AtomicU64::new(32 << 20),
        }
    }
}

impl Settings {
    pub(in crate::store) fn hash_packed_entries_max(&self) -> usize {
        self.hash_packed_entries_max.load(Relaxed) as usize
    }

    /// The number of members up to which a set of integers is an intset.
    pub fn set_intset_entries_max(&self) -> usize {
        /// The number of members is a 32-bit word of the intset.
        const ENTRIES_MAX: u32 = 1 << 30;
        self.set_intset_entries_max.load(Relaxed).min(ENTRIES_MAX) as usize
    }

    pub(in crate::store) fn fresh_clock(&self) -> FreshClock {
        if self.clocks_count_uses.load(Relaxed) {
            FreshClock::Frequency
        } else {
            FreshClock::Time
        }
    }

    /// The time to which a view at `now_ms` sets access clocks.
    #[inline]
    pub(in crate::store) fn clock_ms(&self, now_ms: u64) -> u64 {
        match now_ms {
            0 => self.timeless_clock_ms.load(Relaxed),
            now_ms => now_ms,
        }
    }

    pub(in crate::store) fn hash_packed_value_max(&self) -> usize {
        self.hash_packed_value_max.load(Relaxed) as usize
    }

    pub(in crate::store) fn zset_packed_entries_max(&self) -> usize {
        self.zset_packed_entries_max.load(Relaxed) as usize
    }

    pub(in crate::store) fn zset_packed_value_max(&self) -> usize {
        self.zset_packed_value_max.load(Relaxed) as usize
    }
}
