//! The indexes by id, name and prefix. A change or a look-up takes about the same time with any number of them.

use super::live::{Key, Life, Live, Sizes};
use super::shared_map::{SharedMap, Tick};
use eagle_search::schema::Schema;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The ids of the indexes that have each text.
#[derive(Clone, Default)]
struct Holders(SharedMap<Key, Arc<[u64]>>);

impl Holders {
    fn of(&self, text: &[u8]) -> &[u64] {
        self.0.get(text).map_or(&[], |ids| &ids[..])
    }

    fn set(&mut self, text: &[u8], id: u64, holds: bool) {
        let others = self.of(text).iter().copied().filter(|other| *other != id);
        let ids: Arc<[u64]> = others.chain(holds.then_some(id)).collect();
        match ids.is_empty() {
            true => self.0.remove(text),
            false => self.0.insert(text.into(), ids),
        };
    }
}

#[derive(Clone, Default)]
pub(super) struct Registry {
    by_id: SharedMap<u64, (Arc<Live>, Sizes)>,
    by_name: Holders,
    by_alias: Holders,
    by_prefix: Holders,
    /// The number of prefixes of each length.
    prefix_lengths: Arc<BTreeMap<usize, usize>>,
    /// Of all indexes.
    pub sizes: Sizes,
    /// The number of temporary indexes.
    pub temporary: usize,
}

impl Registry {
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn get(&self, id: u64) -> Option<&Arc<Live>> {
        self.by_id.get(&id).map(|(live, _)| live)
    }

    /// Returns the search index that `life` identifies, or `None` if that index has been dropped or its rebuild has begun since.
    pub fn living(&self, life: Life) -> Option<&Arc<Live>> {
        self.get(life.id).filter(|live| live.life == life)
    }

    pub fn all(&self) -> impl Iterator<Item = &Arc<Live>> {
        self.changed_since(0)
    }

    /// Rises when an index is added or changed.
    pub fn tick(&self) -> Tick {
        self.by_id.tick()
    }

    pub fn changed_since(&self, tick: Tick) -> impl Iterator<Item = &Arc<Live>> {
        self.by_id.since(tick).map(|(live, _)| live)
    }

    fn among(&self, ids: &[u64], db: u8) -> Option<&Arc<Live>> {
        ids.iter()
            .filter_map(|id| self.get(*id))
            .find(|live| live.db == db)
    }

    pub fn named(&self, db: u8, name: &[u8]) -> Option<&Arc<Live>> {
        self.among(self.by_name.of(name), db)
    }

    /// The index with this name or alias.
    pub fn find(&self, db: u8, name: &[u8]) -> Option<&Arc<Live>> {
        self.named(db, name)
            .or_else(|| self.among(self.by_alias.of(name), db))
    }

    /// The indexes of all databases that cover `key`.
    pub fn covering(&self, key: &[u8]) -> impl Iterator<Item = &Arc<Live>> + use<'_> {
        let prefixes = self.prefix_lengths.keys().map_while(|len| key.get(..*len));
        let mut ids: SmallVec<u64, 4> = prefixes
            .flat_map(|prefix| self.by_prefix.of(prefix))
            .copied()
            .collect();
        ids.sort_unstable();
        ids.dedup();
        ids.into_iter().filter_map(|id| self.get(id))
    }

    /// Adds an index, or replaces the one with its id.
    pub fn put(&mut self, live: Live) {
        let (id, schema, sizes) = (live.id(), live.index.schema().clone(), live.sizes());
        self.sizes.add(sizes);
        let former = self.by_id.insert(id, (Arc::new(live), sizes));
        if let Some((former, sizes)) = former {
            self.sizes.subtract(sizes);
            let old = former.index.schema();
            if Arc::ptr_eq(old, &schema) {
                return;
            }
            self.enter(id, old, false);
        }
        self.enter(id, &schema, true);
    }

    pub fn remove(&mut self, id: u64) {
        if let Some((live, sizes)) = self.by_id.remove(&id) {
            self.sizes.subtract(sizes);
            self.enter(id, live.index.schema(), false);
        }
    }

    /// Changes an index in a way that a checkpoint need not store.
    pub fn edit(&mut self, id: u64, change: impl FnOnce(&mut Live)) {
        if let Some(mut live) = self.get(id).map(|live| Live::clone(live)) {
            change(&mut live);
            self.put(live);
        }
    }

    /// Changes an index, and raises its revision.
    pub fn revise(&mut self, id: u64, change: impl FnOnce(&mut Live)) {
        self.edit(id, |live| {
            live.revision += 1;
            change(live);
        });
    }

    /// Enters the names and prefixes of an index, or takes them out.
    fn enter(&mut self, id: u64, schema: &Schema, holds: bool) {
        let step = |count: &mut usize| *count = if holds { *count + 1 } else { *count - 1 };
        if schema.idle_seconds_max.is_some() {
            step(&mut self.temporary);
        }
        self.by_name.set(&schema.name, id, holds);
        for alias in &schema.aliases {
            self.by_alias.set(alias, id, holds);
        }
        let lengths = Arc::make_mut(&mut self.prefix_lengths);
        for prefix in &schema.prefixes {
            self.by_prefix.set(prefix, id, holds);
            let count = lengths.entry(prefix.len()).or_default();
            step(count);
            if *count == 0 {
                lengths.remove(&prefix.len());
            }
        }
    }
}
