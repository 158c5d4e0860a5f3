//! The expiry cycle of keys.

use std::sync::atomic::Ordering::Relaxed;

use crate::store::blocks::{Blob, Reader, has_ttl};
use crate::store::dash::layout::{NodeRef, Record};
use crate::store::dash::{Words, walk};
use crate::store::keyspace::totals::GROUP_SLOTS;
use crate::store::keyspace::{Guard, Keyspace, Worker, counts};
use crate::store::locks::Access;
use crate::store::root::{self};
use crate::store::view::View;
use crate::store::{DATABASES_MAX, SLOTS};

impl Keyspace {
    /// Removes expired keys. Looks at about `budget` keys with an expiry at most, and only at slots that have such
    /// keys.
    ///
    /// `commit` gets each view that has removed some ([`View::expired`]) before this becomes visible, with the slot
    /// locked, and returns whether it has committed the view. Returns the number of keys removed. The next call
    /// continues where this one stopped.
    pub fn expire_step(
        &self,
        worker: &mut Worker,
        now_ms: u64,
        budget: usize,
        commit: &mut dyn FnMut(View<'_>) -> bool,
    ) -> usize {
        let start = self.expire_cursor.load(Relaxed);
        let mut cursor = start;
        let (mut visited, mut removed) = (0, 0);
        while visited < budget {
            let (db, slot) = (
                (cursor / SLOTS % DATABASES_MAX) as u8,
                (cursor % SLOTS) as u16,
            );
            cursor += 1;
            let totals = self.totals(db);
            if totals.expires() == 0 {
                cursor = cursor.next_multiple_of(SLOTS);
            } else if totals.group_expires(slot) == 0 {
                cursor = cursor.next_multiple_of(GROUP_SLOTS);
            } else if !self.is_hidden(slot) {
                let guard = self.pin();
                let (seen, due) = self.due(&guard, db, slot, now_ms);
                visited += seen;
                if !due.is_empty() {
                    removed += self.expire_keys(worker, &guard, db, slot, &due, now_ms, commit);
                }
            }
            if cursor - start >= DATABASES_MAX * SLOTS {
                break;
            }
        }
        self.expire_cursor
            .store(cursor % (DATABASES_MAX * SLOTS), Relaxed);
        removed
    }

    /// The expired keys of a slot, and the number of keys with an expiry. Reads without a lock, so the keys must be
    /// looked up again.
    fn due<'a>(
        &'a self,
        guard: &'a Guard,
        db: u8,
        slot: u16,
        now_ms: u64,
    ) -> (usize, Vec<&'a [u8]>) {
        let reader = self.reader(guard);
        let Some(array) = self.array(&reader, db) else {
            return (0, Vec::new());
        };
        if counts(&reader, array, slot).expires == 0 {
            return (0, Vec::new());
        }
        let table = NodeRef::from_raw(reader.load(root::slot_at(array, slot)));
        let (mut seen, mut due) = (0, Vec::new());
        walk::for_each_reading(&reader, table, has_ttl, &mut |record| {
            if has_ttl(record) {
                seen += 1;
                if let Some(key) = due_key(&reader, record, now_ms) {
                    due.push(key);
                }
            }
            true
        });
        (seen, due)
    }

    /// Removes those of the keys whose time has still come, in one view.
    #[expect(
        clippy::too_many_arguments,
        reason = "one caller; a struct would only rename them"
    )]
    /// Removes those of the keys that are still expired, in one view.
    fn expire_keys(
        &self,
        worker: &mut Worker,
        guard: &Guard,
        db: u8,
        slot: u16,
        keys: &[&[u8]],
        now_ms: u64,
        commit: &mut dyn FnMut(View<'_>) -> bool,
    ) -> usize {
        let mut view = self.view(worker, guard, Access::Slots(&[slot]), now_ms);
        view.use_reserve(true);
        for key in keys {
            // `remove` returns false for an expired key. A key that has got a later expiry meanwhile is left alone.
            // A large key stays until the snapshots have taken it.
            let may_go = view.find(db, key).is_none() && view.hand_over_piece(db, key);
            if may_go && view.remove(db, key).is_err() {
                break;
            }
        }
        let removed = view.expired().len();
        if removed > 0 && commit(view) {
            removed
        } else {
            0
        }
    }
}

fn due_key<'a>(reader: &Reader<'a>, record: Record, now_ms: u64) -> Option<&'a [u8]> {
    let blob = Blob::read(reader, record.blob());
    blob.ttl_at(reader, record)
        .filter(|&at| now_ms > at)
        .map(|_| blob.key(reader))
}
