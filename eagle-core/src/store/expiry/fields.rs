//! The expiry cycle of hash fields.
//!
//! For each group of 128 slots, `Totals::fields_due` ([`Totals`](crate::store::keyspace::totals::Totals)) is a time
//! before which no field in it expires, so a group where nothing is due costs one comparison. The time is volatile
//! and begins as zero.
//!
//! The cycle sets a group's time to "never", looks at the group's slots, and stores the earliest time that it has
//! found; a commit only ever lowers the time. So the time is never too late: what was committed before the cycle
//! looked at a slot is in the slot's tree, and a later commit lowers the stored time itself.

use std::sync::atomic::Ordering::Relaxed;

use crate::store::DATABASES_MAX;
use crate::store::blocks::Reader;
use crate::store::btree::Tree;
use crate::store::dash::Words;
use crate::store::error::StoreError;
use crate::store::field_index::{Dues, index_of, tree_at};
use crate::store::keyspace::totals::{GROUP_SLOTS, GROUPS};
use crate::store::keyspace::{Keyspace, Worker};
use crate::store::locks::duty::SLOT_WAIT_MAX;
use crate::store::view::View;

/// About how many fields one transaction removes.
const FIELDS_MAX: usize = 256;

/// A time that never comes.
const NEVER: u64 = u64::MAX;

impl Keyspace {
    /// Removes expired fields of hashes, at most about `budget`; other hashes are not looked at.
    ///
    /// `commit` gets each view that has removed some ([`View::lapsed`], [`View::expired`]) before this becomes
    /// visible, with the slot locked, and returns whether it has committed the view. Returns the number of fields
    /// removed. The next call continues where this one stopped.
    pub fn expire_fields_step(
        &self,
        worker: &mut Worker,
        now_ms: u64,
        budget: usize,
        commit: &mut dyn FnMut(View<'_>) -> bool,
    ) -> usize {
        let start = self.field_cursor.load(Relaxed);
        let (mut removed, mut seen) = (0, 0);
        while seen < DATABASES_MAX * GROUPS {
            let at = (start + seen) % (DATABASES_MAX * GROUPS);
            let (db, group) = ((at / GROUPS) as u8, at % GROUPS);
            if group == 0 && !self.was_written(db) {
                seen += GROUPS;
                continue;
            }
            seen += 1;
            if now_ms <= self.totals(db).fields_due(group) {
                continue;
            }
            removed += self.expire_group(worker, (db, group), now_ms, budget - removed, commit);
            if removed >= budget {
                self.field_cursor.store(at, Relaxed);
                return removed;
            }
        }
        removed
    }

    /// Whether a database has ever had a key.
    fn was_written(&self, db: u8) -> bool {
        let guard = self.pin();
        self.array(&self.reader(&guard), db).is_some()
    }

    fn expire_group(
        &self,
        worker: &mut Worker,
        (db, group): (u8, usize),
        now_ms: u64,
        budget: usize,
        commit: &mut dyn FnMut(View<'_>) -> bool,
    ) -> usize {
        let totals = self.totals(db);
        totals.take_fields_due(group);
        let (mut removed, mut due) = (0, NEVER);
        for slot in group * GROUP_SLOTS..(group + 1) * GROUP_SLOTS {
            if removed >= budget {
                due = 0;
                break;
            }
            let slot = slot as u16;
            if self.is_hidden(slot) {
                // Its fields may be due as soon as it is shown.
                due = 0;
                continue;
            }
            let guard = self.pin();
            let reader = self.reader(&guard);
            // If a writer has the slot, an empty tree proves nothing: the writer may still undo its changes.
            let still = self.slots().at(slot).try_still();
            let tree = self
                .array(&reader, db)
                .and_then(|array| index_of(&reader, array))
                .map(|index| reader.load(tree_at(index, slot)));
            if tree.unwrap_or(0) == 0 && still.is_none() {
                due = 0;
            }
            drop(still);
            match tree {
                None => break,
                Some(0) => continue,
                Some(_) => {}
            }
            let Some(locks) = self.try_lock_for_duty(worker, slot, SLOT_WAIT_MAX) else {
                due = 0;
                continue;
            };
            let mut view = self.view_with(locks, worker, &guard, now_ms, SLOT_WAIT_MAX);
            view.use_reserve(true);
            let lapsed = view.lapse_slot(db, slot, (budget - removed).min(FIELDS_MAX));
            due = due.min(match lapsed {
                Ok(_) => view.next_due(db, slot),
                // The log has no room: try again.
                Err(_) => 0,
            });
            let lapsed = lapsed.unwrap_or(0);
            if lapsed > 0 && !commit(view) {
                due = 0;
                break;
            }
            removed += lapsed;
        }
        totals.lower_fields_due(group, due);
        removed
    }
}

impl View<'_> {
    /// How many hashes of a database have fields that expire. Without locks, each slot is counted at another instant.
    pub fn hashes_that_expire(&self, db: u8) -> u64 {
        let index = |reader: &Reader<'_>| index_of(reader, self.keyspace().array(reader, db)?);
        let reader = self.reader();
        let Some(trees) = index(&reader) else {
            return 0;
        };
        let slots = (0..GROUPS * GROUP_SLOTS).map(|slot| slot as u16);
        let filled = slots.filter(|slot| reader.load(tree_at(trees, *slot)) != 0);
        let count = |slot| {
            let (count, _) = self.read(slot, |reader| {
                index(reader).map_or(0, |trees| {
                    Tree::<Dues>::new(tree_at(trees, slot)).weight(reader)
                })
            });
            count
        };
        filled.map(count).sum()
    }

    /// Removes expired fields of a slot's hashes, at most about `fields_max`; their number.
    fn lapse_slot(&mut self, db: u8, slot: u16, fields_max: usize) -> Result<usize, StoreError> {
        let (mut lapsed, mut hashes) = (0, 0);
        // A hash in the index may turn out not to be due yet, so the hashes are counted too.
        while lapsed < fields_max && hashes < fields_max {
            let left = fields_max - lapsed;
            match self.change(|change| change.lapse_first(db, slot, left))? {
                Some(fields) => lapsed += fields,
                None => break,
            }
            hashes += 1;
        }
        Ok(lapsed)
    }

    /// When the first hash of a slot is due.
    fn next_due(&self, db: u8, slot: u16) -> u64 {
        let reader = self.reader();
        let index = self
            .keyspace()
            .array(&reader, db)
            .and_then(|array| index_of(&reader, array));
        let first = index.and_then(|index| {
            Tree::<Dues>::new(tree_at(index, slot))
                .first(&reader)
                .entry(&reader)
        });
        first.map_or(NEVER, |entry| entry.a)
    }
}
