//! Filling and asking the index of tags.

use std::ops::Range;
use std::sync::Arc;

use super::SeriesRef;
use crate::store::DATABASES_MAX;
use crate::store::blocks::Draft;
use crate::store::change::Change;
use crate::store::entry::{Encoding, ValueType};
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
    /// The keys of one slot, or of all, that may be series with a tag of each list. They are sorted. Fails with the slots that need
    /// [`View::index_series`] first.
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

    /// Adds the series of some slots to the index. The view must have locked them. It must have changed nothing, since a rollback could
    /// bring back a series that it has not seen.
    pub fn index_series(&mut self, slots: Range<u16>) {
        assert!(slots.clone().all(|slot| self.covers(slot)) && self.dirty() == 0);
        // An expired key of a replica may get a later expiry from its primary.
        let now_ms = self.set_now_ms(0);
        let (mut found, mut passed) = (Vec::new(), 0);
        let databases = (0..DATABASES_MAX as u8)
            .filter(|db| self.keyspace().array(&self.reader(), *db).is_some());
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
