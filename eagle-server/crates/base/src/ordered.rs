//! A map that keeps the order of insertion. Adding, finding and removing take constant or logarithmic time, because
//! clients may add thousands of entries, and see them again in the same order.

use hashbrown::HashMap;
use std::collections::BTreeMap;
use std::hash::Hash;

/// Keys with values, in the order in which they were added.
#[derive(Clone, Debug)]
pub struct Ordered<K, V = ()> {
    numbers: HashMap<K, u64>,
    entries: BTreeMap<u64, (K, V)>,
    next: u64,
}

impl<K, V> Default for Ordered<K, V> {
    fn default() -> Ordered<K, V> {
        Ordered {
            numbers: HashMap::new(),
            entries: BTreeMap::new(),
            next: 0,
        }
    }
}

impl<K: Clone + Eq + Hash, V> Ordered<K, V> {
    /// Adds a key at the end. Returns `false` and changes nothing if it exists.
    pub fn add(&mut self, key: K, value: V) -> bool {
        if self.numbers.contains_key(&key) {
            return false;
        }
        self.numbers.insert(key.clone(), self.next);
        self.entries.insert(self.next, (key, value));
        self.next += 1;
        true
    }

    /// The value of a key.
    pub fn get_mut<Q>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: std::borrow::Borrow<Q>,
        Q: Eq + Hash + ?Sized,
    {
        let number = self.numbers.get(key)?;
        self.entries.get_mut(number).map(|(_, value)| value)
    }

    /// Removes a key; returns whether it existed.
    pub fn remove<Q>(&mut self, key: &Q) -> bool
    where
        K: std::borrow::Borrow<Q>,
        Q: Eq + Hash + ?Sized,
    {
        let number = self.numbers.remove(key);
        number.is_some_and(|number| self.entries.remove(&number).is_some())
    }

    /// Whether a key exists.
    pub fn contains<Q>(&self, key: &Q) -> bool
    where
        K: std::borrow::Borrow<Q>,
        Q: Eq + Hash + ?Sized,
    {
        self.numbers.contains_key(key)
    }
}

impl<K, V> Ordered<K, V> {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Keys and values, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.entries.values().map(|(key, value)| (key, value))
    }

    /// The keys, in order.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.entries.values().map(|(key, _)| key)
    }

    /// Removes all.
    pub fn clear(&mut self) {
        *self = Ordered::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_added_again_goes_to_the_end() {
        let mut names: Ordered<&str, u32> = Ordered::default();
        assert!(names.add("a", 1) && names.add("b", 2) && names.add("c", 3));
        assert!(!names.add("a", 4));
        assert!(names.remove("a") && !names.remove("a"));
        assert!(names.add("a", 5));
        *names.get_mut("b").unwrap() += 10;
        let all: Vec<_> = names.iter().map(|(name, value)| (*name, *value)).collect();
        assert_eq!(all, [("b", 12), ("c", 3), ("a", 5)]);
        assert!(names.len() == 3 && names.contains("c") && names.get_mut("d").is_none());
        names.clear();
        assert!(names.is_empty() && names.keys().next().is_none());
    }
}
