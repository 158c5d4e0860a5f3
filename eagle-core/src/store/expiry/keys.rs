//! The expiry cycle of keys.
//!
//! Each database has a cursor that goes round its slots, and the databases share the budget of a step. A cursor may stay in a large slot
//! for hours. Meanwhile each step also *glances* at another place, drawn by the slots' counts. So expired keys do not pile up behind
//! a large slot or a large database whose own keys live long.

use smallvec::SmallVec;
use std::time::Duration;

use crate::store::blocks::{Blob, Reader, has_ttl};
use crate::store::dash::hash::POSITION_BITS;
use crate::store::dash::layout::{NodeRef, Record};
use crate::store::dash::{Words, walk};
use crate::store::keyspace::cursors::Cursor;
use crate::store::keyspace::totals::GROUP_SLOTS;
use crate::store::keyspace::{Guard, Keyspace, Worker, counts};
use crate::store::locks::Access;
use crate::store::root::{self};
use crate::store::view::View;
use crate::store::{Among, DATABASES_MAX, SLOTS};

/// The budget counts buckets. A key with an expiry, whose blob is a cache miss, counts as this many.
const KEY_COST: usize = 16;

/// A glance takes one part in this many of a step's budget. The share of a database is no smaller.
const GLANCE_SHARE: usize = 10;

/// If more than one in so many keys has expired, a walk goes on with the whole budget.
const RICH_ONE_IN: usize = 4;

/// Keys whose slot is locked for longer, as by a slow script, are left for the next round.
const LOCK_WAIT_MAX: Duration = Duration::from_millis(500);

impl Keyspace {
    /// Removes expired keys. Looks at about `budget` keys with an expiry, or at a tenth of that in each database if there are many,
    /// and only at slots that have such keys. Where many have expired it looks at more, until it has removed about `budget`.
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
        let first = self.expire_cursors.lock().first;
        let databases = (first..first + DATABASES_MAX).map(|db| (db % DATABASES_MAX) as u8);
        let databases: SmallVec<[u8; 16]> = databases
            .filter(|db| self.totals(*db).expires() > 0)
            .collect();
        let glance = budget.div_ceil(GLANCE_SHARE);
        let share = glance.max(budget / databases.len().max(1));
        let mut step = Step {
            keyspace: self,
            worker,
            now_ms,
            budget,
            commit,
            removed: 0,
            is_locked_out: false,
        };
        for db in databases {
            let from = self.expire_cursors.lock().of_database[usize::from(db)];
            let to = step.walk_on(db, from, share);
            let mut cursors = self.expire_cursors.lock();
            cursors.of_database[usize::from(db)] = to;
            cursors.first = usize::from(db) + 1;
            drop(cursors);
            let stays = to.slot == from.slot && to.position > from.position;
            if stays
                && !step.is_over()
                && let Some(drawn) = self.draw_glance(db)
            {
                step.walk_on(db, drawn, glance);
            }
            if step.is_over() {
                break;
            }
        }
        step.removed
    }

    /// The place of the next glance. Multiples of the golden ratio spread evenly, and need no random numbers.
    fn draw_glance(&self, db: u8) -> Option<Cursor> {
        const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;
        let mut cursors = self.expire_cursors.lock();
        cursors.glance = cursors.glance.wrapping_add(GOLDEN);
        let scaled = u128::from(cursors.glance) * u128::from(self.totals(db).expires());
        drop(cursors);
        let (nth, rest) = ((scaled >> 64) as u64, scaled as u64);
        let guard = self.pin();
        Some(Cursor {
            slot: self.slot_of_nth(&self.reader(&guard), db, Among::Volatile, nth)?,
            position: rest >> (64 - POSITION_BITS),
        })
    }
}

/// One call of [`Keyspace::expire_step`].
struct Step<'s> {
    keyspace: &'s Keyspace,
    worker: &'s mut Worker,
    now_ms: u64,
    budget: usize,
    commit: &'s mut dyn FnMut(View<'_>) -> bool,
    removed: usize,
    /// A slot could not be locked in time.
    is_locked_out: bool,
}

impl Step<'_> {
    fn is_over(&self) -> bool {
        self.removed >= self.budget || self.is_locked_out
    }

    /// Looks at `share` keys, and at the rest of the budget if many of them have expired. Returns where it has stopped.
    fn walk_on(&mut self, db: u8, from: Cursor, share: usize) -> Cursor {
        let before = self.removed;
        let to = self.walk(db, from, share);
        match (self.removed - before) * RICH_ONE_IN > share && !self.is_over() {
            true => self.walk(db, to, self.budget - share),
            false => to,
        }
    }

    /// Looks at about `keys` keys, but at each slot only once. Returns where it has stopped.
    fn walk(&mut self, db: u8, from: Cursor, keys: usize) -> Cursor {
        let (keyspace, totals) = (self.keyspace, self.keyspace.totals(db));
        let (mut cursor, mut position) = (usize::from(from.slot), from.position);
        // A round that begins inside a slot ends with that slot.
        let end = cursor + SLOTS + usize::from(position != 0);
        let mut left = keys.saturating_mul(KEY_COST);
        let guard = keyspace.pin();
        while left > 0 && cursor < end && !self.is_locked_out {
            let at = Cursor {
                slot: (cursor % SLOTS) as u16,
                position: std::mem::take(&mut position),
            };
            cursor += 1;
            if totals.group_expires(at.slot) == 0 {
                cursor = cursor.next_multiple_of(GROUP_SLOTS);
            } else if !keyspace.is_hidden(at.slot) {
                let (due, next) = due(keyspace, &guard, db, at, self.now_ms, &mut left);
                if !due.is_empty() {
                    self.remove(&guard, (db, at.slot), &due);
                }
                if let Some(next) = next {
                    (cursor, position) = (cursor - 1, next);
                }
            }
        }
        Cursor {
            slot: (cursor % SLOTS) as u16,
            position,
        }
    }

    /// Removes those of the keys that are still expired.
    fn remove(&mut self, guard: &Guard, (db, slot): (u8, u16), keys: &[&[u8]]) {
        let (slots, now_ms) = ([slot], self.now_ms);
        let access = Access::Slots(&slots);
        let Some(mut view) =
            self.keyspace
                .try_view(self.worker, guard, access, now_ms, LOCK_WAIT_MAX)
        else {
            self.is_locked_out = true;
            return;
        };
        view.use_reserve(true);
        for key in keys {
            // A large key stays until the snapshots have taken it.
            if view.hand_over_piece(db, key) && view.remove_if_expired(db, key).is_err() {
                break;
            }
        }
        let removed = view.expired().len();
        if removed > 0 && (self.commit)(view) {
            self.removed += removed;
        }
    }
}

/// The expired keys of a slot from `position` on, as far as the budget that is `left` reaches, and the next position. Reads without
/// a lock, so the keys must be looked up again.
fn due<'a>(
    keyspace: &'a Keyspace,
    guard: &'a Guard,
    db: u8,
    Cursor { slot, position }: Cursor,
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

fn due_key<'a>(reader: &Reader<'a>, record: Record, now_ms: u64) -> Option<&'a [u8]> {
    let blob = Blob::read(reader, record.blob());
    blob.ttl_at(reader, record)
        .filter(|&at| now_ms > at)
        .map(|_| blob.key(reader))
}
