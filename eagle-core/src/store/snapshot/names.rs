//! The names of all keys at one instant, while writers go on (KEYS).

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

use super::SnapshotSink;
use crate::store::entry::KeyInfo;
use crate::store::key_slot;
use crate::store::keyspace::Keyspace;
use crate::store::view::View;

/// Buckets that are walked while a slot is locked.
const BUCKETS: usize = 64;

/// Names of keys, stored one after another.
#[derive(Default)]
pub struct Names {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Names {
    /// How many there are.
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Each name.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let mut begin = 0;
        self.ends
            .iter()
            .map(move |end| &self.bytes[std::mem::replace(&mut begin, *end)..*end])
    }
}

/// Collects the wanted names, from the walk and from writers that are about to change a key.
struct Collector<W> {
    db: u8,
    now_ms: u64,
    is_wanted: W,
    bytes_max: usize,
    names: Mutex<Names>,
}

impl<W: Fn(&[u8]) -> bool + Send + Sync> SnapshotSink for Collector<W> {
    fn is_followed(&self) -> bool {
        false
    }

    fn key(&self, view: &View<'_>, db: u8, entry: &KeyInfo<'_>) {
        let is_live = entry.ttl_at().is_none_or(|at| self.now_ms <= at);
        let keyspace = view.keyspace();
        let is_hidden = keyspace.hides_slots() && keyspace.is_hidden(key_slot(entry.key()));
        if db == self.db && is_live && !is_hidden && (self.is_wanted)(entry.key()) {
            let mut names = self.names.lock();
            if names.bytes.len() <= self.bytes_max {
                names.bytes.extend_from_slice(entry.key());
                let end = names.bytes.len();
                names.ends.push(end);
            }
        }
    }
}

impl Keyspace {
    /// The wanted names among the keys of `db`, all of one instant, without keys that have expired by `now_ms`. Stops
    /// early when the names take more than `bytes_max` together. `None` if a slot cannot be locked within `wait_max`,
    /// or if there are too many snapshots.
    pub fn names(
        &self,
        db: u8,
        now_ms: u64,
        is_wanted: impl Fn(&[u8]) -> bool + Send + Sync + 'static,
        bytes_max: usize,
        wait_max: Duration,
    ) -> Option<Names> {
        let collector = Arc::new(Collector {
            db,
            now_ms,
            is_wanted,
            bytes_max,
            names: Mutex::default(),
        });
        let mut look = self.begin_look(collector.clone(), wait_max)?;
        while look.step_within(BUCKETS, Some(wait_max))?
            && collector.names.lock().bytes.len() <= bytes_max
        {}
        drop(look);
        let names = std::mem::take(&mut *collector.names.lock());
        Some(names)
    }
}
