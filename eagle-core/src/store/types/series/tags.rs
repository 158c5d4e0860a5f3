//! Filling and asking the index of tags.

use std::ops::Range;
use std::sync::Arc;

use super::SeriesRef;
use crate::store::DATABASES_MAX;
use crate::store::blocks::Draft;
use crate::store::change::Change;
use crate::store::entry::{Encoding, ValueType};
use crate::store::keyspace::tags::tags_of;
use crate::store::types::extended::Body;
use crate::store::view::View;

impl Change<'_, '_> {
    /// Notes the tags of an extended value that is put under a key, if it is a series.
    #[inline(never)]
    pub(in crate::store) fn note_tags(&self, draft: &Draft<'_>) {
        let Some((_, rest)) = draft
            .value
            .split_first()
            .filter(|(subtype, _)| Some(**subtype) == ValueType::SERIES.subtype())
        else {
            return;
        };
        let body = match rest.first_chunk() {
            Some(header) if draft.encoding == Encoding::EXTENDED_APART => {
                Body::Apart(u64::from_le_bytes(*header))
            }
            _ => Body::Packed(rest),
        };
        if let Some((_, root)) = (SeriesRef {
            reader: self.writer.reader(),
            body,
        })
        .piece_from(0)
        {
            self.keyspace.series_tags.note(draft.key, root);
        }
    }
}

impl View<'_> {
    /// The keys of one slot, or of all, that may be series with a tag of each list, or with any tag if there are no lists. They are
    /// sorted. Fails with the slots that need [`View::index_series`] first.
    pub fn series_candidates(
        &self,
        lists: &[Vec<Vec<u8>>],
        slot: Option<u16>,
    ) -> Result<Vec<Arc<[u8]>>, Range<u16>> {
        self.keyspace().series_tags.candidates(lists, slot)
    }

    /// Reports candidates that did not have the tags.
    pub fn note_false_candidates(&self, count: usize) {
        self.keyspace().series_tags.add_wear(count);
    }

    /// Removes candidates, whose slots are locked, from the tags that they have in no database. A view with changes does nothing, since
    /// a rollback could bring the tags back.
    pub fn prune_series_candidates(&mut self, lists: &[Vec<Vec<u8>>], keys: &[&[u8]]) {
        if self.dirty() == 0 {
            let removed = self.prune_tags(lists.iter().flatten().map(Vec::as_slice), keys);
            self.note_false_candidates(removed);
        }
    }

    /// After the commit, removes keys from the tags of their replaced roots.
    pub(in crate::store) fn prune_replaced_tags(&mut self) {
        for (key, root) in std::mem::take(&mut self.notes.rare_mut().replaced_roots) {
            let removed = self.prune_tags(tags_of(&root), &[&key]);
            self.keyspace().series_tags.remove_wear(removed);
        }
    }

    fn prune_tags<'t>(&mut self, tags: impl Iterator<Item = &'t [u8]>, keys: &[&[u8]]) -> usize {
        // An expired key of a replica may get a later expiry from its primary.
        let now_ms = self.set_now_ms(0);
        let mut roots = Vec::new();
        for db in self.databases_in_use() {
            roots.extend(
                keys.iter()
                    .filter_map(|key| Some((*key, self.series_root(db, key)?))),
            );
        }
        let removed = self.keyspace().series_tags.prune(tags, keys, &roots);
        self.set_now_ms(now_ms);
        removed
    }

    pub(super) fn series_root(&self, db: u8, key: &[u8]) -> Option<&[u8]> {
        Some(self.series(db, key).ok()??.piece_from(0)?.1)
    }

    fn databases_in_use(&self) -> impl Iterator<Item = u8> {
        (0..DATABASES_MAX as u8).filter(|db| self.keyspace().array(&self.reader(), *db).is_some())
    }

    /// Adds the series of some slots to the index. The view must have locked them. It must have changed nothing, since a rollback could
    /// bring back a series that it has not seen.
    pub fn index_series(&mut self, slots: Range<u16>) {
        assert!(slots.clone().all(|slot| self.covers(slot)) && self.dirty() == 0);
        // An expired key of a replica may get a later expiry from its primary.
        let now_ms = self.set_now_ms(0);
        let (mut found, mut passed) = (Vec::new(), 0);
        let databases = self.databases_in_use();
        for (db, slot) in databases.flat_map(|db| slots.clone().map(move |slot| (db, slot))) {
            self.slot_keys(db, slot, usize::MAX, &mut |entry| {
                passed += 1;
                if entry.value_type() == ValueType::SERIES
                    && let Ok(Some(series)) = self.series(db, entry.key())
                {
                    found.extend(series.piece_from(0).map(|(_, root)| (entry.key(), root)));
                }
            });
        }
        self.keyspace().series_tags.add_slots(slots, &found, passed);
        self.set_now_ms(now_ms);
    }
}
