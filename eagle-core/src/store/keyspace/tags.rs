//! The index from tags to the keys of time series. It is in memory, and is built slot by slot when a query first needs it.
//!
//! The index names *candidates*: for each indexed slot, at least the keys that have the tag in some database. A writer adds its key
//! before it commits, and removes it from the tags that it has replaced afterwards. Rollbacks, deletions, expiry, flushes and swaps need
//! no work here: a query removes the outdated entries that it meets, and the whole index is dropped when the others may be as many as
//! it was built with.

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

/// A tag with this many keys keeps their order from one query to the next.
const SORTED_KEYS_MIN: usize = 256;

/// The tags in the root of a series.
pub(in crate::store) fn tags_of(mut root: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let len = root.split_off(..4)?.first_chunk()?;
        root.split_off(..u32::from_le_bytes(*len) as usize)
    })
}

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
    /// The keys of some tags in order, until these keys change.
    sorted: HashMap<u64, Vec<Arc<[u8]>>>,
    /// The cost of building the index, in entries.
    cost: usize,
    /// The entries added, and the false candidates reported, since then.
    wear: usize,
}

impl Index {
    /// Returns the number of new entries.
    fn add(&mut self, key: &[u8], root: &[u8]) -> usize {
        let key = Arc::<[u8]>::from(key);
        let mut added = 0;
        for hash in tags_of(root).map(|tag| self.hasher.hash_one(tag)) {
            if self.keys.entry(hash).or_default().insert(key.clone()) {
                self.sorted.remove(&hash);
                added += 1;
            }
        }
        added
    }

    /// Removes the doubted keys that lack a tag from its entries. `kept` has each key with the hash of each tag that it has. Returns
    /// the number of removed entries.
    fn remove(
        &mut self,
        hash: u64,
        doubted: &HashSet<&[u8]>,
        kept: &HashSet<(&[u8], u64)>,
    ) -> usize {
        let Some(keys) = self.keys.get_mut(&hash) else {
            return 0;
        };
        let before = keys.len();
        if doubted.len() < before {
            for key in doubted.iter().filter(|key| !kept.contains(&(**key, hash))) {
                keys.remove(*key);
            }
        } else {
            keys.retain(|key| !doubted.contains(&&**key) || kept.contains(&(&**key, hash)));
        }
        let removed = before - keys.len();
        if keys.is_empty() {
            self.keys.remove(&hash);
        } else if keys.len() < keys.capacity() / 4 {
            // A query passes over the whole capacity.
            keys.shrink_to_fit();
        }
        if removed > 0 {
            self.sorted.remove(&hash);
        }
        removed
    }

    /// The keys of a tag in order, if they are many.
    fn sorted(&mut self, tag: &[u8]) -> Option<&[Arc<[u8]>]> {
        let hash = self.hasher.hash_one(tag);
        let keys = self
            .keys
            .get(&hash)
            .filter(|keys| keys.len() >= SORTED_KEYS_MIN)?;
        Some(self.sorted.entry(hash).or_insert_with(|| {
            let mut sorted: Vec<_> = keys.iter().cloned().collect();
            sorted.sort_unstable();
            sorted
        }))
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
        if lists.is_empty() {
            lists.push(self.keys.values().collect());
        }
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
    /// Notes that a key, whose slot is locked, gets this root. Returns whether the slot is indexed.
    pub(in crate::store) fn note(&self, key: &[u8], root: &[u8]) -> bool {
        let mut index = self.0.lock();
        let is_indexed = index.slots.contains(&key_slot(key));
        if is_indexed {
            let added = index.add(key, root);
            index.add_wear(added);
        }
        is_indexed
    }

    /// Removes locked keys from those of `tags` that they lack. `roots` has their committed roots in all databases. Returns the number
    /// of removed entries.
    pub(in crate::store) fn prune<'t>(
        &self,
        tags: impl Iterator<Item = &'t [u8]>,
        keys: &[&[u8]],
        roots: &[(&[u8], &[u8])],
    ) -> usize {
        let doubted = keys.iter().copied().collect();
        let mut index = self.0.lock();
        let hasher = index.hasher.clone();
        let mut kept = HashSet::new();
        for (key, root) in roots {
            kept.extend(tags_of(root).map(|tag| (*key, hasher.hash_one(tag))));
        }
        let hashes: HashSet<u64> = tags.map(|tag| hasher.hash_one(tag)).collect();
        hashes
            .into_iter()
            .map(|hash| index.remove(hash, &doubted, &kept))
            .sum()
    }

    /// Notes that new entries have only taken the place of removed ones.
    pub(in crate::store) fn remove_wear(&self, wear: usize) {
        let mut index = self.0.lock();
        index.wear = index.wear.saturating_sub(wear);
    }

    /// Fails with a range that has all slots which are not indexed.
    pub(in crate::store) fn candidates(
        &self,
        lists: &[Vec<Vec<u8>>],
        slot: Option<u16>,
    ) -> Result<Vec<Arc<[u8]>>, Range<u16>> {
        let mut index = self.0.lock();
        match slot {
            Some(slot) if !index.slots.contains(&slot) => return Err(slot..slot + 1),
            None if usize::from(index.indexed_below) < SLOTS => {
                return Err(index.indexed_below..SLOTS as u16);
            }
            _ => {}
        }
        if let ([tags], None) = (lists, slot)
            && let [tag] = &tags[..]
            && let Some(keys) = index.sorted(tag)
        {
            return Ok(keys.to_vec());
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
