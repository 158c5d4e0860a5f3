//! A map whose clones share their memory, and that lists the entries which have changed since an earlier state.

use hashbrown::{DefaultHashBuilder, Equivalent, HashMap};
use std::hash::{BuildHasher, Hash};
use std::sync::{Arc, LazyLock};

/// A change of a clone copies a pointer to each bucket, and the entries of one.
const BUCKETS: usize = 128;

/// Counts the insertions into a map.
pub(super) type Tick = u64;

#[derive(Clone)]
struct Bucket<K, V> {
    /// Each value with the tick of its insertion.
    entries: HashMap<K, (Tick, V)>,
    newest: Tick,
}

type Buckets<K, V> = [Option<Arc<Bucket<K, V>>>; BUCKETS];

#[derive(Clone)]
pub(super) struct SharedMap<K, V> {
    buckets: Arc<Buckets<K, V>>,
    len: usize,
    tick: Tick,
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        SharedMap {
            buckets: Arc::new([const { None }; BUCKETS]),
            len: 0,
            tick: 0,
        }
    }
}

fn place_of(key: &(impl Hash + ?Sized)) -> usize {
    static HASHER: LazyLock<DefaultHashBuilder> = LazyLock::new(Default::default);
    HASHER.hash_one(key) as usize % BUCKETS
}

impl<K: Clone + Eq + Hash, V: Clone> SharedMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn tick(&self) -> Tick {
        self.tick
    }

    pub fn get(&self, key: &(impl Hash + Equivalent<K> + ?Sized)) -> Option<&V> {
        let bucket = self.buckets[place_of(key)].as_ref()?;
        bucket.entries.get(key).map(|(_, value)| value)
    }

    /// Returns the former value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let bucket = Arc::make_mut(&mut self.buckets)[place_of(&key)].get_or_insert_with(|| {
            Arc::new(Bucket {
                entries: HashMap::new(),
                newest: 0,
            })
        });
        let bucket = Arc::make_mut(bucket);
        self.tick += 1;
        bucket.newest = self.tick;
        let former = bucket.entries.insert(key, (self.tick, value));
        self.len += usize::from(former.is_none());
        former.map(|(_, value)| value)
    }

    pub fn remove(&mut self, key: &(impl Hash + Equivalent<K> + ?Sized)) -> Option<V> {
        let bucket = Arc::make_mut(&mut self.buckets)[place_of(key)].as_mut()?;
        let (_, value) = Arc::make_mut(bucket).entries.remove(key)?;
        self.len -= 1;
        Some(value)
    }

    /// The values that were inserted after `tick`, in any order.
    pub fn since(&self, tick: Tick) -> impl Iterator<Item = &V> {
        let changed = self
            .buckets
            .iter()
            .flatten()
            .filter(move |bucket| bucket.newest > tick);
        let entries = changed.flat_map(|bucket| bucket.entries.values());
        entries
            .filter(move |(at, _)| *at > tick)
            .map(|(_, value)| value)
    }
}
