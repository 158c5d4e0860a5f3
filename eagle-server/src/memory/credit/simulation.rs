//! Tests the density eviction policies on a simulated cache of keys without values. The simulation uses the server's own code for access
//! data, for the records of evicted keys, for the comparison with LRU and for choosing candidates.

use super::{Credit, Evictable};
use crate::memory::density::{SAMPLES_FACTOR, ghost_bytes};
use crate::memory::eviction::Candidates;
use eagle_core::store::{Keyspace, PoolOptions};
use eagledb_tests::cache_loads::{Access, Load, Lru};
use rand::rngs::StdRng;
use rand::{Rng, RngExt, SeedableRng};
use std::collections::HashMap;

const CACHE_BYTES: u64 = 1 << 20;
const SAMPLES: usize = 5 * SAMPLES_FACTOR;

struct Key {
    name: Box<[u8]>,
    bytes: u64,
    clock: u32,
}

struct Cache {
    keyspace: Keyspace,
    credit: Credit,
    candidates: Candidates,
    keys: Vec<Key>,
    places: HashMap<Box<[u8]>, usize>,
    bytes: u64,
    is_full: bool,
    random: StdRng,
}

impl Cache {
    fn new(seed: u64) -> Cache {
        Cache {
            keyspace: Keyspace::open(&PoolOptions::in_memory(64 << 20)).unwrap().0,
            credit: Credit::default(),
            candidates: Candidates::default(),
            keys: Vec::new(),
            places: HashMap::new(),
            bytes: 0,
            is_full: false,
            random: StdRng::seed_from_u64(seed),
        }
    }

    /// Simulates one access, and returns true if the key was missing. A missing key is then written to the cache.
    fn misses(&mut self, access: &Access) -> bool {
        let (name, density) = (access.key.to_le_bytes(), self.keyspace.density());
        if let Some(place) = self.places.get(&name[..]) {
            let clock = &mut self.keys[*place].clock;
            *clock = density.after_read(*clock, || self.random.next_u32());
            return false;
        }
        self.places.insert(name.into(), self.keys.len());
        self.keys.push(Key {
            name: name.into(),
            bytes: access.bytes,
            clock: density.after_creation(&self.keyspace.know(&name)),
        });
        self.bytes += access.bytes;
        self.is_full |= self.bytes > CACHE_BYTES;
        match self.is_full {
            true => density.size_ghosts(ghost_bytes(self.keys.len() as u64, CACHE_BYTES)),
            false => density.advance(access.bytes, CACHE_BYTES),
        }
        while self.bytes > CACHE_BYTES {
            self.evict();
        }
        true
    }

    fn evict(&mut self) {
        let (density, keys, mut sampled) = (self.keyspace.density(), self.keys.len() as u64, 0);
        while self.candidates.coming().is_empty()
            || self.candidates.looks_for_older(density, keys, sampled)
        {
            let evictable = Evictable {
                keys,
                are_all: true,
                data_bytes: self.bytes,
            };
            let mut round = self.credit.begin_round(density, evictable);
            for _ in 0..self.candidates.begin_round(keys, SAMPLES) {
                let key = &self.keys[self.random.random_range(0..self.keys.len())];
                let score = round.sample(key.clock, key.bytes);
                self.candidates.offer(score, 0, &key.name);
                sampled += 1;
            }
            round.end();
        }
        let victim = self.candidates.take().unwrap();
        let is_unused = |place: &usize| {
            let key = &self.keys[*place];
            self.credit.score(density, key.clock, key.bytes) >= victim.score
        };
        let Some(place) = self.places.get(&victim.key).copied().filter(is_unused) else {
            return;
        };
        let key = self.keys.swap_remove(place);
        self.places.remove(&key.name);
        if let Some(moved) = self.keys.get(place) {
            self.places.insert(moved.name.clone(), place);
        }
        self.bytes -= key.bytes;
        density.note_evicted(&self.keyspace.know(&key.name), key.clock);
        self.credit.note_victim(density, key.clock, key.bytes);
    }
}

/// Runs `load` on a density cache and on an exact LRU cache, and returns the number of misses of each.
fn misses(load: Load, seed: u64) -> (u64, u64) {
    let (mut cache, mut lru, mut misses) = (Cache::new(seed), Lru::new(CACHE_BYTES), (0, 0));
    for access in load.accesses(CACHE_BYTES, seed) {
        let is_missed = cache.misses(&access);
        assert!(!(is_missed && access.is_fresh), "{load:?} loses {access:?}");
        misses.0 += u64::from(is_missed & access.counts);
        misses.1 += u64::from(lru.misses(&access) & access.counts);
    }
    println!("{load:?}: {misses:?}");
    misses
}

#[test]
fn density_misses_at_most_a_tenth_more_than_lru_and_keeps_fresh_values() {
    for (seed, load) in (0..).zip(Load::ALL) {
        let (density, lru) = misses(load, seed);
        assert!(density <= lru + lru / 10, "{load:?}: {density}, {lru}");
    }
}

#[test]
fn density_misses_a_tenth_less_than_lru_among_popular_keys_of_many_sizes() {
    let (density, lru) = misses(Load::Popular, 1);
    assert!(density <= lru - lru / 10, "{density}, {lru}");
}
