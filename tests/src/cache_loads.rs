//! Workloads for a cache, and an exact LRU cache to compare an eviction policy with.

use std::collections::{BTreeMap, HashMap, VecDeque};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const SMALL_BYTES: u64 = 300;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Reads the key, and writes it if it is missing.
    Fetch,
    /// Reads the key, and leaves it missing if it is.
    Read,
    /// Lets the key expire. This is never a miss.
    Expire,
}

#[derive(Clone, Copy, Debug)]
pub struct Access {
    pub action: Action,
    /// The number of the key. No two keys have the same number, even in different databases.
    pub key: u64,
    pub bytes: u64,
    pub db: u8,
    pub is_collection: bool,
    /// Whether a miss is counted. It is not counted during the warm-up, or for a key that is never read again.
    pub counts: bool,
    /// True if the key is new: less than a twentieth of the cache's size has been written since the key was written.
    pub is_fresh: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// Keys of many sizes. A few of them are read often, and most are read rarely.
    Popular,
    /// Like `Popular`, but interrupted by scans that read twice as much data as the cache holds.
    Scans,
    /// New values are written to a small database. Each is read once soon afterwards, and once later. In between, small keys are written
    /// that are never read.
    Sessions,
    /// Like `Sessions`, but the accesses in between go to small popular keys.
    SessionsAmidPopular,
    /// Collections are read one after another. In between, keys are written that are never read.
    Collections,
    /// Large pages are read in repeated passes. At first, the cache is full of small keys that used to be popular.
    Pages,
    /// Small new values are written to a cache that is full of a few large values.
    SmallAfterLarge,
    /// The application moves from one working set to the next. Each working set fits into the cache.
    Shifts,
    /// Sessions are read all along, while pages that nobody reads come and expire, and nothing is evicted. Then many pages come at once.
    SessionsAmidExpiry,
    /// Large results are written, and read once some time later. A result that is missing then never returns. In between, small popular
    /// keys are read.
    ReadOnce,
}

struct Script {
    accesses: Vec<Access>,
    cache_bytes: u64,
    random: StdRng,
    last_key: u64,
}

impl Script {
    fn new(cache_bytes: u64, seed: u64) -> Script {
        Script {
            accesses: Vec::new(),
            cache_bytes,
            random: StdRng::seed_from_u64(seed),
            last_key: 0,
        }
    }

    /// Returns an access to a new key with a value of `bytes` bytes.
    fn new_key(&mut self, bytes: u64) -> Access {
        self.last_key += 1;
        Access {
            action: Action::Fetch,
            key: self.last_key,
            bytes,
            db: 0,
            is_collection: false,
            counts: true,
            is_fresh: false,
        }
    }

    /// Returns enough new keys to fill `percent` percent of the cache. The function `bytes` gives the size of each key.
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

    /// Writes keys of `bytes` bytes that are never read. Their total size is `per_mille` thousandths of the cache's size.
    fn litter(&mut self, per_mille: u64, bytes: u64) {
        for _ in 0..self.cache_bytes * per_mille / 1000 / bytes {
            let access = self.new_key(bytes);
            self.accesses.push(Access {
                counts: false,
                ..access
            });
        }
    }

    /// Adds `count` reads of `keys`. The keys are chosen with a Zipf distribution, so the first keys are read most often.
    fn popular(&mut self, keys: &[Access], count: usize) {
        for _ in 0..count {
            let rank = (keys.len() as f64).powf(self.random.random()) as usize;
            self.accesses.push(keys[rank - 1]);
        }
    }

    /// Adds an access to each of `keys`, whose miss is not counted.
    fn uncounted(&mut self, action: Action, keys: &[Access]) {
        self.accesses.extend(keys.iter().map(|key| Access {
            action,
            counts: false,
            ..*key
        }));
    }

    fn end_warm_up(&mut self) {
        for access in &mut self.accesses {
            access.counts = false;
        }
    }

    /// Adds the accesses of the session workloads, and calls `between` to add other accesses between them. Each call of `between` must
    /// write less than 3 % of the cache's size.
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

/// Returns a random size between `SMALL_BYTES` and `max`, with a log-uniform distribution.
fn drawn_bytes(random: &mut StdRng, max: u64) -> u64 {
    (SMALL_BYTES as f64 * (max as f64 / SMALL_BYTES as f64).powf(random.random())) as u64
}

impl Load {
    pub const ALL: [Load; 10] = [
        Load::Popular,
        Load::Scans,
        Load::Sessions,
        Load::SessionsAmidPopular,
        Load::Collections,
        Load::Pages,
        Load::SmallAfterLarge,
        Load::Shifts,
        Load::SessionsAmidExpiry,
        Load::ReadOnce,
    ];

    /// Generates the accesses of this workload for a cache of `cache_bytes` bytes. No value is larger than a hundredth of the cache.
    pub fn accesses(self, cache_bytes: u64, seed: u64) -> Vec<Access> {
        let mut script = Script::new(cache_bytes, seed);
        let (large, small_keys) = (cache_bytes / 100, (cache_bytes / SMALL_BYTES) as usize);
        let drawn = |random: &mut StdRng| drawn_bytes(random, large);
        // First fill the cache with keys that are never read, so that the workload starts with a full cache.
        if self != Load::SessionsAmidExpiry {
            script.litter(1200, SMALL_BYTES);
        }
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
            Load::SessionsAmidExpiry => {
                let (sessions, mut pages) = (script.new_keys(10, |_| SMALL_BYTES), Vec::new());
                for round in 0..16 {
                    pages.push(script.new_keys(10, |_| large / 2));
                    script.uncounted(Action::Fetch, &pages[round]);
                    if let Some(oldest) = round.checked_sub(6) {
                        script.uncounted(Action::Expire, &pages[oldest]);
                    }
                    script.accesses.extend(&sessions);
                }
                script.litter(500, large / 2);
                script.accesses.extend(&sessions);
            }
            Load::ReadOnce => {
                let (keys, mut results) = (script.new_keys(300, |_| SMALL_BYTES), Vec::new());
                let (bytes, waiting) = (cache_bytes / 256, 110);
                for _ in 0..2500 {
                    let result = script.new_key(bytes);
                    script.uncounted(Action::Fetch, &[result]);
                    results.push(Access {
                        action: Action::Read,
                        ..result
                    });
                    script.accesses.extend(results.iter().rev().nth(waiting));
                    script.popular(&keys, 1);
                }
            }
        }
        script.accesses
    }

    /// The same accesses, amid pages that nobody reads and that soon expire. They take 30 % of the cache, and have
    /// `times` as many bytes as the other writes.
    pub fn amid_expiry(self, cache_bytes: u64, seed: u64, times: u64) -> Vec<Access> {
        let mut script = Script::new(cache_bytes, seed);
        script.last_key = u64::MAX / 2;
        let (mut lru, mut due_bytes, mut living) = (Lru::new(cache_bytes), 0, VecDeque::new());
        let page_bytes = cache_bytes / 500;
        for access in self.accesses(cache_bytes, seed) {
            script.accesses.push(access);
            if lru.misses(&access) && access.action == Action::Fetch {
                due_bytes += times * access.bytes;
            }
            while due_bytes >= page_bytes {
                due_bytes -= page_bytes;
                let page = script.new_key(page_bytes);
                script.uncounted(Action::Fetch, &[page]);
                living.push_back(page);
                if living.len() > 150 {
                    script.uncounted(Action::Expire, living.pop_front().as_slice());
                }
            }
        }
        script.accesses
    }
}

/// An exact LRU cache: it always evicts the key that was used least recently.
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

    /// Makes an access. Returns whether it is a miss.
    pub fn misses(&mut self, access: &Access) -> bool {
        if access.action == Action::Expire {
            if let Some(before) = self.used_at.remove(&access.key) {
                self.by_use.remove(&before);
                self.free_bytes += access.bytes as i64;
            }
            return false;
        }
        if access.action == Action::Read && !self.used_at.contains_key(&access.key) {
            return true;
        }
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
