//! The expiry cycle of keys.

use std::time::Duration;

use crate::store::blocks::{Blob, Reader, has_ttl};
use crate::store::dash::layout::{NodeRef, Record};
use crate::store::dash::{Words, walk};
use crate::store::keyspace::totals::GROUP_SLOTS;
use crate::store::keyspace::{Guard, Keyspace, Worker, counts};
use crate::store::locks::Access;
use crate::store::root::{self};
use crate::store::view::View;
use crate::store::{DATABASES_MAX, SLOTS};

/// The budget counts buckets. A key with an expiry, whose blob is a cache miss, counts as this many.
const KEY_COST: usize = 16;

/// Keys whose slot is locked for longer, as by a slow script, are left for the next round.
const LOCK_WAIT_MAX: Duration = Duration::from_millis(500);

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
        let (mut cursor, mut position) = *self.expire_cursor.lock();
        // A round that begins inside a slot ends with that slot.
        let end = cursor + DATABASES_MAX * SLOTS + usize::from(position != 0);
        let (mut left, mut removed) = (budget.saturating_mul(KEY_COST), 0);
        while left > 0 && cursor < end {
            let (db, slot) = (
                (cursor / SLOTS % DATABASES_MAX) as u8,
                (cursor % SLOTS) as u16,
            );
            let (totals, from) = (self.totals(db), std::mem::take(&mut position));
            cursor += 1;
            if totals.expires() == 0 {
                cursor = cursor.next_multiple_of(SLOTS);
            } else if totals.group_expires(slot) == 0 {
                cursor = cursor.next_multiple_of(GROUP_SLOTS);
            } else if !self.is_hidden(slot) {
                let guard = self.pin();
                let (due, next) = due(self, &guard, (db, slot, from), now_ms, &mut left);
                if !due.is_empty() {
                    let access = Access::Slots(&[slot]);
                    match self.try_view(worker, &guard, access, now_ms, LOCK_WAIT_MAX) {
                        Some(view) => removed += expire_keys(view, db, &due, commit),
                        None => left = 0,
                    }
                }
                if let Some(next) = next {
                    (cursor, position) = (cursor - 1, next);
                }
            }
        }
        *self.expire_cursor.lock() = (cursor % (DATABASES_MAX * SLOTS), position);
        removed
    }
}

/// The expired keys of a slot from `position` on, as far as the budget that is `left` reaches, and the next position. Reads without
/// a lock, so the keys must be looked up again.
fn due<'a>(
    keyspace: &'a Keyspace,
    guard: &'a Guard,
    (db, slot, position): (u8, u16, u64),
    now_ms: u64,
    left: &mut usize,
) -> (Vec<&'a [u8]>, Option<u64>) {
    let reader = keyspace.reader(guard);
    let array = keyspace.array(&reader, db);
    let Some(array) = array.filter(|array| counts(&reader, *array, slot).expires > 0) else {
        return (Vec::new(), None);
    };
    let table = NodeRef::from_raw(reader.load(root::slot_at(array, slot)));
    let (mut due, mut next) = (Vec::new(), Some(position));
    while let Some(position) = next.filter(|_| *left > 0) {
        let mut cost = 0;
        next = walk::scan_reading(&reader, table, position, has_ttl, &mut |record| {
            if has_ttl(record) {
                cost += KEY_COST;
                due.extend(due_key(&reader, record, now_ms));
            }
        });
        *left = left.saturating_sub(cost.max(1));
    }
    (due, next)
}

/// Removes those of the keys that are still expired. Returns their number.
fn expire_keys(
    mut view: View<'_>,
    db: u8,
    keys: &[&[u8]],
    commit: &mut dyn FnMut(View<'_>) -> bool,
) -> usize {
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

fn due_key<'a>(reader: &Reader<'a>, record: Record, now_ms: u64) -> Option<&'a [u8]> {
    let blob = Blob::read(reader, record.blob());
    blob.ttl_at(reader, record)
        .filter(|&at| now_ms > at)
        .map(|_| blob.key(reader))
}
