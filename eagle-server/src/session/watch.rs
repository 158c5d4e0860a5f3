//! WATCH: noticing that a watched key has changed.
//!
//! Each session has one flag. WATCH registers it under the key while it holds the key's slot lock; a writer sets the
//! flags of the keys it changed before it releases that lock. So a change either came before WATCH, and the client's
//! next read sees it, or it sets the flag.
//!
//! While nothing is watched, a writer only reads one counter, which the keyspace keeps (`Keyspace::watchers`).

use eagle_base::ordered::Ordered;
use eagle_core::store::key_slot;
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Set once a watched key has changed.
pub type WatchFlag = Arc<AtomicBool>;

type WatchedKey = (u8, Box<[u8]>);

const SHARDS: usize = 64;

/// Watched keys of all sessions, sharded by a hash of the key.
pub struct WatchTable {
    shards: Vec<Mutex<HashMap<WatchedKey, Vec<WatchFlag>>>>,
}

impl Default for WatchTable {
    fn default() -> WatchTable {
        WatchTable {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
        }
    }
}

impl WatchTable {
    /// Sets the flag of every session that watches `key`.
    pub fn touch(&self, db: u8, key: &[u8]) {
        let shard = self.shard(key).lock();
        if let Some(flags) = shard.get(&(db, Box::from(key))) {
            flags
                .iter()
                .for_each(|flag| flag.store(true, Ordering::Release));
        }
    }

    /// Sets the flags of the watched keys in `db` for which `changed` returns true (FLUSHDB, SWAPDB).
    pub fn touch_if(&self, db: u8, mut changed: impl FnMut(&[u8]) -> bool) {
        for shard in &self.shards {
            for ((_, key), flags) in shard.lock().iter().filter(|((at, _), _)| *at == db) {
                if changed(key) {
                    flags
                        .iter()
                        .for_each(|flag| flag.store(true, Ordering::Release));
                }
            }
        }
    }

    /// Sets the flags of the watched keys of all databases in the slots for which `is_lost` returns true.
    pub(crate) fn touch_slots(&self, is_lost: impl Fn(u16) -> bool) {
        for shard in &self.shards {
            let shard = shard.lock();
            let lost = shard.iter().filter(|((_, key), _)| is_lost(key_slot(key)));
            lost.flat_map(|(_, flags)| flags)
                .for_each(|flag| flag.store(true, Ordering::Release));
        }
    }

    /// How many different keys are watched.
    pub fn keys(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().len()).sum()
    }

    fn register(&self, db: u8, key: &[u8], flag: &WatchFlag) {
        self.shard(key)
            .lock()
            .entry((db, Box::from(key)))
            .or_default()
            .push(flag.clone());
    }

    fn unregister(&self, db: u8, key: &[u8], flag: &WatchFlag) {
        let mut shard = self.shard(key).lock();
        let watched: WatchedKey = (db, Box::from(key));
        if let Some(flags) = shard.get_mut(&watched) {
            flags.retain(|other| !Arc::ptr_eq(other, flag));
            if flags.is_empty() {
                shard.remove(&watched);
            }
        }
    }

    fn shard(&self, key: &[u8]) -> &Mutex<HashMap<WatchedKey, Vec<WatchFlag>>> {
        &self.shards[usize::from(key_slot(key)) % SHARDS]
    }
}

/// The keys one session watches.
#[derive(Default)]
pub struct Watched {
    /// Each with its expiry time, if it has one.
    keys: Ordered<WatchedKey, Option<u64>>,
    flag: WatchFlag,
}

impl Watched {
    /// Watches `key`. The caller holds the key's slot lock. If the key has a TTL (`expires_at_ms`), it counts as
    /// changed from that time on, even before it is deleted.
    pub fn add(
        &mut self,
        table: &WatchTable,
        watchers: &AtomicU64,
        db: u8,
        key: &[u8],
        expires_at_ms: Option<u64>,
    ) {
        if self.keys.add((db, Box::from(key)), expires_at_ms) {
            watchers.fetch_add(1, Ordering::AcqRel);
            table.register(db, key, &self.flag);
        }
    }

    /// Whether a watched key has changed or expired.
    pub fn is_dirty(&self, now_ms: u64) -> bool {
        self.is_touched()
            || self
                .keys
                .iter()
                .any(|(_, expires)| expires.is_some_and(|at_ms| at_ms <= now_ms))
    }

    /// Whether a watched key has changed.
    pub fn is_touched(&self) -> bool {
        self.flag.load(Ordering::Acquire)
    }

    /// The slots of the watched keys, in no order.
    pub fn slots(&self) -> impl Iterator<Item = u16> {
        self.keys.keys().map(|(_, key)| key_slot(key))
    }

    pub fn len(&self) -> usize {
        self.keys.len()
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub fn clear(&mut self, table: &WatchTable, watchers: &AtomicU64) {
        if self.keys.is_empty() && !self.is_touched() {
            return;
        }
        for (db, key) in self.keys.keys() {
            table.unregister(*db, key, &self.flag);
            watchers.fetch_sub(1, Ordering::AcqRel);
        }
        self.keys.clear();
        self.flag = WatchFlag::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn touching_raises_only_watchers_of_that_key_and_db() {
        let (table, watchers) = (WatchTable::default(), AtomicU64::new(0));
        let (mut a, mut b) = (Watched::default(), Watched::default());
        a.add(&table, &watchers, 0, b"k", None);
        b.add(&table, &watchers, 1, b"k", None);
        table.touch(0, b"other");
        assert!(!a.is_dirty(0));
        table.touch(0, b"k");
        assert!(a.is_dirty(0) && !b.is_dirty(0));
        a.clear(&table, &watchers);
        assert!(!a.is_dirty(0) && watchers.load(Ordering::Relaxed) == 1);
        b.clear(&table, &watchers);
        assert_eq!(watchers.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn expiry_counts_as_change() {
        let (table, watchers) = (WatchTable::default(), AtomicU64::new(0));
        let mut watched = Watched::default();
        watched.add(&table, &watchers, 0, b"k", Some(100));
        assert!(!watched.is_dirty(99) && watched.is_dirty(100));
        watched.clear(&table, &watchers);
    }
}
