//! Which clients have read which keys.

use eagle_core::store::key_slot;
use hashbrown::DefaultHashBuilder;
use indexmap::IndexMap;
use parking_lot::Mutex;
use smallvec::SmallVec;
use std::sync::atomic::{AtomicUsize, Ordering};

const SHARDS: usize = 64;

/// Ids of clients, ascending.
type Ids = SmallVec<u64, 2>;

/// The keys of one shard. They are numbered, so that a random key can be removed without a search.
type Shard = IndexMap<Box<[u8]>, Ids, DefaultHashBuilder>;

/// The readers of each key, sharded by hash slot. As in Redis, a key is the same in all databases.
pub(super) struct Table {
    shards: Vec<Mutex<Shard>>,
    keys: AtomicUsize,
    items: AtomicUsize,
    /// The shard in which `Table::take_any` looks next.
    next: AtomicUsize,
}

impl Default for Table {
    fn default() -> Table {
        Table {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            keys: AtomicUsize::new(0),
            items: AtomicUsize::new(0),
            next: AtomicUsize::new(0),
        }
    }
}

impl Table {
    pub fn keys(&self) -> usize {
        self.keys.load(Ordering::SeqCst)
    }

    pub fn items(&self) -> usize {
        self.items.load(Ordering::Relaxed)
    }

    fn shard(&self, key: &[u8]) -> &Mutex<Shard> {
        &self.shards[usize::from(key_slot(key)) % SHARDS]
    }

    /// Adds client `id` to the readers of `key`.
    pub fn add(&self, key: &[u8], id: u64) {
        let mut shard = self.shard(key).lock();
        if let Some(ids) = shard.get_mut(key) {
            if let Err(at) = ids.binary_search(&id) {
                ids.insert(at, id);
                self.items.fetch_add(1, Ordering::Relaxed);
            }
            return;
        }
        shard.insert(key.into(), SmallVec::from([id]));
        self.items.fetch_add(1, Ordering::Relaxed);
        self.keys.fetch_add(1, Ordering::SeqCst);
    }

    /// Whether client `id` is a reader of `key`.
    pub fn has(&self, key: &[u8], id: u64) -> bool {
        let shard = self.shard(key).lock();
        shard
            .get(key)
            .is_some_and(|ids| ids.binary_search(&id).is_ok())
    }

    /// Removes a key; returns its readers.
    pub fn take(&self, key: &[u8]) -> Vec<u64> {
        let taken = self.shard(key).lock().swap_remove(key);
        taken.map_or(Vec::new(), |ids| self.taken(ids))
    }

    /// Removes a random key, and returns that key with its readers.
    pub fn take_any(&self) -> Option<(Box<[u8]>, Vec<u64>)> {
        for _ in 0..SHARDS {
            let at = self.next.fetch_add(1, Ordering::Relaxed) % SHARDS;
            let mut shard = self.shards[at].lock();
            let index = rand::random_range(0..shard.len().max(1));
            let taken = shard.swap_remove_index(index);
            drop(shard);
            if let Some((key, ids)) = taken {
                return Some((key, self.taken(ids)));
            }
        }
        None
    }

    /// Removes the keys of some slots; returns them and their readers.
    pub fn take_slots(&self, wanted: impl Fn(u16) -> bool) -> Vec<(Box<[u8]>, Vec<u64>)> {
        let mut all = Vec::new();
        if self.keys() == 0 {
            return all;
        }
        for shard in &self.shards {
            let mut shard = shard.lock();
            let taken = shard.extract_if(.., |key, _| wanted(key_slot(key)));
            all.extend(taken.map(|(key, ids)| (key, self.taken(ids))));
        }
        all
    }

    /// Removes the clients `gone` from the readers of all keys. Their ids must be in ascending order.
    pub fn forget_readers(&self, gone: &[u64]) {
        for shard in &self.shards {
            shard.lock().retain(|_, ids| {
                let before = ids.len();
                ids.retain(|id| gone.binary_search(id).is_err());
                self.items.fetch_sub(before - ids.len(), Ordering::Relaxed);
                self.keys.fetch_sub(ids.is_empty().into(), Ordering::SeqCst);
                !ids.is_empty()
            });
        }
    }

    /// Forgets all keys.
    pub fn clear(&self) {
        drop(self.take_slots(|_| true));
    }

    fn taken(&self, ids: Ids) -> Vec<u64> {
        self.keys.fetch_sub(1, Ordering::SeqCst);
        self.items.fetch_sub(ids.len(), Ordering::Relaxed);
        ids.into_vec()
    }
}
