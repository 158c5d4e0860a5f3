//! Loads of a cache, and the exact LRU with which a policy is compared. A key is read, and written if it is missing.

use std::collections::{BTreeMap, HashMap};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const SMALL_BYTES: u64 = 300;

#[derive(Clone, Copy, Debug)]
pub struct Access {
    /// It is unique among all databases.
    pub key: u64,
    pub bytes: u64,
    pub db: u8,
    pub is_collection: bool,
    /// Whether a miss is counted. It is not counted during the warm-up, or for a key that is never read again.
    pub counts: bool,
    /// The key was written less than a twentieth of a turnover ago.
    pub is_fresh: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// Keys of many sizes, of which a few are read often and most rarely.
    Popular,
    /// The same with scans of twice the cache.
    Scans,
    /// New values in a small database, each read once soon and once later, amid small keys that nobody reads.
    Sessions,
    /// The same amid small popular keys.
    SessionsAmidPopular,
    /// Collections that are read in turn, amid litter.
    Collections,
    /// Passes over large pages, in a cache that is full of small keys that were popular.
    Pages,
    /// Small new values, in a cache that is full of a few large ones.
    SmallAfterLarge,
    /// One working set after another, each of which fits.
    Shifts,
}

struct Script {
    accesses: Vec<Access>,
    cache_bytes: u64,
    random: StdRng,
    last_key: u64,
}

impl Script {
    /// An access to a key that was not used before.
    fn new_key(&mut self, bytes: u64) -> Access {
        self.last_key += 1;
        Access {
            key: self.last_key,
            bytes,
            db: 0,
            is_collection: false,
            counts: true,
            is_fresh: false,
        }
    }

    /// New keys that fill `percent` of the cache. `bytes` gives their sizes.
    fn new_keys(&mut self, percent: u64, bytes: impl Fn(&mut StdRng) -> u64) -> Vec<Access> {
        let (mut keys, mut left) = (Vec::new(), self.cache_bytes * percent / 100);
        while let size = bytes(&mut self.random)
            && size <= left
        {
            left -= size;
            keys.push(self.new_key(size));
        }
        keys
    }

    /// Writes keys that nobody reads, `per_mille` of the cache.
    fn litter(&mut self, per_mille: u64, bytes: u64) {
        for _ in 0..self.cache_bytes * per_mille / 1000 / bytes {
            let access = self.new_key(bytes);
            self.accesses.push(Access {
                counts: false,
                ..access
            });
        }
    }

    /// Reads keys by Zipf's law.
    fn popular(&mut self, keys: &[Access], count: usize) {
        for _ in 0..count {
            let rank = (keys.len() as f64).powf(self.random.random()) as usize;
            self.accesses.push(keys[rank - 1]);
        }
    }

    fn end_warm_up(&mut self) {
        for access in &mut self.accesses {
            access.counts = false;
        }
    }

    /// `between` must write less than 3 % of the cache.
    fn sessions(&mut self, between: impl Fn(&mut Script)) {
        let mut sessions = Vec::new();
        for _ in 0..150 {
            let bytes = drawn_bytes(&mut self.random, self.cache_bytes / 100);
            let session = Access {
                db: 1,
                ..self.new_key(bytes)
            };
            self.accesses.push(session);
            between(self);
            self.accesses.push(Access {
                is_fresh: true,
                ..session
            });
            sessions.push(session);
            self.accesses.extend(sessions.iter().rev().nth(12));
        }
    }
}

/// A size up to `max`, log-uniformly.
fn drawn_bytes(random: &mut StdRng, max: u64) -> u64 {
    (SMALL_BYTES as f64 * (max as f64 / SMALL_BYTES as f64).powf(random.random())) as u64
}

impl Load {
    pub const ALL: [Load; 8] = [
        Load::Popular,
        Load::Scans,
        Load::Sessions,
        Load::SessionsAmidPopular,
        Load::Collections,
        Load::Pages,
        Load::SmallAfterLarge,
        Load::Shifts,
    ];

    /// The accesses for a cache of this size. No value is larger than a hundredth of it.
    pub fn accesses(self, cache_bytes: u64, seed: u64) -> Vec<Access> {
        let mut script = Script {
            accesses: Vec::new(),
            cache_bytes,
            random: StdRng::seed_from_u64(seed),
            last_key: 0,
        };
        let (large, small_keys) = (cache_bytes / 100, (cache_bytes / SMALL_BYTES) as usize);
        let drawn = |random: &mut StdRng| drawn_bytes(random, large);
        // The cache is full from the start.
        script.litter(1200, SMALL_BYTES);
        match self {
            Load::Popular | Load::Scans => {
                let keys = script.new_keys(1000, drawn);
                for _ in 0..3 {
                    script.popular(&keys, 2 * keys.len());
                    if self == Load::Scans {
                        let scan = script.new_keys(200, drawn);
                        script.accesses.extend(scan);
                    }
                }
            }
            Load::Sessions => script.sessions(|script| script.litter(28, SMALL_BYTES)),
            Load::SessionsAmidPopular => {
                let keys = script.new_keys(1000, |_| SMALL_BYTES);
                script.popular(&keys, 4 * small_keys);
                script.end_warm_up();
                script.sessions(|script| script.popular(&keys, small_keys / 36));
            }
            Load::Collections => {
                let mut collections = script.new_keys(30, |_| large);
                for collection in &mut collections {
                    (collection.db, collection.is_collection) = (2, true);
                }
                for collection in collections.iter().cycle().take(8 * collections.len()) {
                    script.accesses.push(*collection);
                    script.litter(14, SMALL_BYTES);
                }
            }
            Load::Pages => {
                let keys = script.new_keys(1000, |_| SMALL_BYTES);
                script.popular(&keys, 8 * small_keys);
                script.end_warm_up();
                let pages = script.new_keys(60, |_| large);
                script.accesses.extend(pages.repeat(4));
            }
            Load::SmallAfterLarge => {
                script.litter(2500, large);
                for _ in 0..10 {
                    let keys = script.new_keys(4, |_| SMALL_BYTES);
                    script.accesses.extend(&keys);
                    script.accesses.extend(keys.iter().map(|key| Access {
                        is_fresh: true,
                        ..*key
                    }));
                }
            }
            Load::Shifts => {
                for _ in 0..5 {
                    let keys = script.new_keys(60, drawn);
                    for _ in 0..12 * keys.len() {
                        let place = script.random.random_range(0..keys.len());
                        script.accesses.push(keys[place]);
                    }
                }
            }
        }
        script.accesses
    }
}

/// A cache that always evicts the key with the oldest use.
pub struct Lru {
    free_bytes: i64,
    now: u64,
    used_at: HashMap<u64, u64>,
    by_use: BTreeMap<u64, Access>,
}

impl Lru {
    pub fn new(bytes: u64) -> Lru {
        Lru {
            free_bytes: bytes as i64,
            now: 0,
            used_at: HashMap::new(),
            by_use: BTreeMap::new(),
        }
    }

    /// Returns whether the key was missing. Then it is written.
    pub fn misses(&mut self, access: &Access) -> bool {
        self.now += 1;
        self.by_use.insert(self.now, *access);
        if let Some(before) = self.used_at.insert(access.key, self.now) {
            self.by_use.remove(&before);
            return false;
        }
        self.free_bytes -= access.bytes as i64;
        while self.free_bytes < 0
            && let Some((_, victim)) = self.by_use.pop_first()
        {
            self.used_at.remove(&victim.key);
            self.free_bytes += victim.bytes as i64;
        }
        true
    }
}
