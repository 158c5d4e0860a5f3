//! The reducer COLLECT: some properties of each row of a group, as a list of maps.

use std::cmp::Ordering;
use std::collections::HashSet;

use serde::{Deserialize, Serialize};

use super::plan::{Page, Property};
use super::row::Row;
use crate::expression::Value;

pub(super) struct Collection {
    pub properties: Vec<Property>,
    /// Whether the other fields of a hash follow, after `LOAD *`.
    pub has_fields: bool,
    /// Of equal maps, only the first is kept.
    pub is_distinct: bool,
    pub page: Page,
}

/// One row of a group.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    map: Vec<(Vec<u8>, Value)>,
    /// A value for each key of SORTBY.
    by: Vec<Value>,
    order: u64,
}

impl Entry {
    pub fn bytes(&self) -> usize {
        size_of::<Entry>()
            + Value::map_bytes(&self.map)
            + self.by.iter().map(Value::bytes).sum::<usize>()
    }
}

impl Collection {
    pub fn inputs(&self) -> impl Iterator<Item = usize> {
        let shown = self.properties.iter().map(|property| property.column);
        shown.chain(self.page.order.keys.iter().map(|key| key.column))
    }

    pub fn entry(&self, row: &Row) -> Entry {
        let shown = self
            .properties
            .iter()
            .map(|Property { name, column }| (name, &row.values[*column]));
        let shown = shown.filter(|(_, value)| !value.is_missing());
        let mut map = Vec::from_iter(
            shown
                .clone()
                .map(|(name, value)| (name.clone(), value.clone())),
        );
        if self.has_fields {
            let names: HashSet<_> = shown.map(|(name, _)| name).collect();
            let others = row.fields.iter().filter(|(name, _)| !names.contains(name));
            let first = map.len();
            map.extend(others.map(|(name, text)| (name.clone(), Value::text(text))));
            // Equal hashes may have their fields in different orders.
            map[first..].sort_unstable();
        }
        let by = self
            .page
            .order
            .keys
            .iter()
            .map(|key| row.values[key.column].clone());
        Entry {
            map,
            by: by.collect(),
            order: row.order,
        }
    }

    /// Adds entries. Returns the bytes of those that were dropped, as they cannot be in the result.
    pub fn merge(&self, entries: &mut Vec<Entry>, more: Vec<Entry>) -> usize {
        entries.extend(more);
        // Duplicates go before the list would grow.
        let is_full = self.is_distinct && entries.len() == entries.capacity();
        if !is_full && entries.len() / 2 <= self.page.end() {
            return 0;
        }
        let bytes = |entries: &[Entry]| entries.iter().map(Entry::bytes).sum::<usize>();
        let before = bytes(entries);
        self.keep_first(entries);
        entries.reserve(entries.len());
        before - bytes(entries)
    }

    pub fn value(&self, mut entries: Vec<Entry>) -> Value {
        self.keep_first(&mut entries);
        let shown = entries.into_iter().skip(self.page.offset);
        Value::List(shown.map(|entry| Value::Map(entry.map)).collect())
    }

    fn keep_first(&self, entries: &mut Vec<Entry>) {
        entries.sort_by(|a, b| self.compare(a, b));
        if self.is_distinct {
            let mut seen = HashSet::new();
            let mut is_first =
                Vec::from_iter(entries.iter().map(|entry| seen.insert(&entry.map))).into_iter();
            entries.retain(|_| is_first.next() == Some(true));
        }
        entries.truncate(self.page.end());
    }

    fn compare(&self, a: &Entry, b: &Entry) -> Ordering {
        let mut orders = self.page.order.keys.iter().enumerate().map(|(at, key)| {
            let [a, b] = [a, b].map(|entry| entry.by.get(at).unwrap_or(&Value::Missing));
            key.compare(a, b)
        });
        orders
            .find(|order| order.is_ne())
            .unwrap_or(a.order.cmp(&b.order))
    }
}
