//! The index from tags to the keys of time series. It is in memory, and is built slot by slot when a query first needs it.
//!
//! The index names *candidates*: for each indexed slot, at least the keys that have the tag in some database. A writer adds its key
//! before it commits, and no single entry is ever removed. So rollbacks, deletions, expiry, flushes and swaps need no work here.
//! Instead the whole index is dropped when its outdated entries may have cost as much as building it again.

use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::sync::Arc;

use hashbrown::{HashMap, HashSet};
use parking_lot::Mutex;

use crate::store::{SLOTS, key_slot};

/// The additions and false candidates that even the smallest index is kept for.
const ALLOWANCE_MIN: usize = 1 << 16;

/// Passing over this many keys costs about as much as one entry.
const KEYS_PER_ENTRY: usize = 4;

type Keys = HashSet<Arc<[u8]>>;

#[derive(Default)]
pub(in crate::store) struct Tags(Mutex<Index>);

#[derive(Default)]
struct Index {
    slots: HashSet<u16>,
    /// All slots below this one are indexed.
    indexed_below: u16,
    hasher: RandomState,
    /// By the hash of a tag. A collision only adds candidates.
    keys: HashMap<u64, Keys>,
    /// The cost of building the index, in entries.
    cost: usize,
    /// The entries added, and the false candidates reported, since then.
    wear: usize,
}

impl Index {
    /// Returns the number of new entries.
    fn add(&mut self, key: &[u8], mut root: &[u8]) -> usize {
        let (key, mut added) = (Arc::<[u8]>::from(key), 0);
        while let Some((len, rest)) = root.split_first_chunk()
            && let Some((tag, rest)) = rest.split_at_checked(u32::from_le_bytes(*len) as usize)
        {
            added += usize::from(
                self.keys
                    .entry(self.hasher.hash_one(tag))
                    .or_default()
                    .insert(key.clone()),
            );
            root = rest;
        }
        added
    }

    fn add_wear(&mut self, wear: usize) {
        self.wear += wear;
        if self.wear > self.cost + ALLOWANCE_MIN {
            *self = Index::default();
        }
    }

    fn candidates(&self, lists: &[Vec<Vec<u8>>], slot: Option<u16>) -> Vec<Arc<[u8]>> {
        /// Longer lists are left to the caller, who reads the labels anyway.
        const PROBES_MAX: usize = 8;
        let sets_of = |tags: &Vec<Vec<u8>>| -> Vec<&Keys> {
            let hashes: HashSet<u64> = tags
                .iter()
                .map(|tag| self.hasher.hash_one(&tag[..]))
                .collect();
            hashes
                .iter()
                .filter_map(|hash| self.keys.get(hash))
                .collect()
        };
        let mut lists: Vec<_> = lists.iter().map(sets_of).collect();
        lists.sort_by_cached_key(|sets| sets.iter().map(|keys| keys.len()).sum::<usize>());
        let is_in_others = |key: &&Arc<[u8]>| {
            lists[1..]
                .iter()
                .all(|sets| sets.len() > PROBES_MAX || sets.iter().any(|keys| keys.contains(*key)))
        };
        let fewest = lists.iter().take(1).flatten().copied().flatten();
        fewest
            .filter(|key| slot.is_none_or(|slot| key_slot(key) == slot))
            .filter(is_in_others)
            .cloned()
            .collect()
    }
}

impl Tags {
    /// Notes that a key, whose slot is locked, gets this root.
    pub(in crate::store) fn note(&self, key: &[u8], root: &[u8]) {
        let mut index = self.0.lock();
        if index.slots.contains(&key_slot(key)) {
            let added = index.add(key, root);
            index.add_wear(added);
        }
    }

    /// Fails with a range that has all slots which are not indexed.
    pub(in crate::store) fn candidates(
        &self,
        lists: &[Vec<Vec<u8>>],
        slot: Option<u16>,
    ) -> Result<Vec<Arc<[u8]>>, Range<u16>> {
        let index = self.0.lock();
        match slot {
            Some(slot) if !index.slots.contains(&slot) => return Err(slot..slot + 1),
            None if usize::from(index.indexed_below) < SLOTS => {
                return Err(index.indexed_below..SLOTS as u16);
            }
            _ => {}
        }
        let mut keys = index.candidates(lists, slot);
        drop(index);
        keys.sort_unstable();
        keys.dedup();
        Ok(keys)
    }

    /// Adds the keys and roots that were found among the `passed` keys of locked slots.
    pub(in crate::store) fn add_slots(
        &self,
        slots: Range<u16>,
        found: &[(&[u8], &[u8])],
        passed: usize,
    ) {
        let mut index = self.0.lock();
        let entries: usize = found.iter().map(|(key, root)| index.add(key, root)).sum();
        index.cost += entries + passed / KEYS_PER_ENTRY;
        index.slots.extend(slots);
        while index.slots.contains(&index.indexed_below) {
            index.indexed_below += 1;
        }
    }

    pub(in crate::store) fn add_wear(&self, wear: usize) {
        self.0.lock().add_wear(wear);
    }

    pub(in crate::store) fn clear(&self) {
        *self.0.lock() = Index::default();
    }
}
