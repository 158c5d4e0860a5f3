//! The expiry cycle of keys.
//!
//! The expiry cycle scans only the slots in which a key [may have expired](crate::store::keyspace::key_dues). One scan of a slot is called
//! a *pass*. An interrupted pass resumes where it stopped, so each step of the cycle is free to choose any slot. A step chooses as follows:
//!
//! 1. It stays in the same slot as long as many of that slot's keys have expired.
//! 2. It spends half of its budget on visiting the slots in order, so that every slot is visited eventually.
//! 3. It spends the rest on sampled slots. A slot with more expiring keys is sampled more often, so that a large slot does not have to wait
//!    for many small ones.
//!
//! Each removed key adds to the budget. So the cycle keeps running until fewer than one in [`LOOKS_PER_REMOVAL`] of the keys that it
//! examines has expired.

use smallvec::SmallVec;

use crate::store::blocks::{Blob, has_ttl};
use crate::store::dash::layout::NodeRef;
use crate::store::dash::{Words, walk};
use crate::store::keyspace::key_cycle::{KeyCycle, Passes};
use crate::store::keyspace::totals::GROUP_SLOTS;
use crate::store::keyspace::{Guard, Keyspace, Worker, counts};
use crate::store::locks::duty::SLOT_WAIT_MAX;
use crate::store::root::{self};
use crate::store::view::View;
use crate::store::{Among, DATABASES_MAX, SLOTS};

/// The budget counts buckets. A key with an expiry, whose blob is a cache miss, counts as this many.
const KEY_COST: usize = 16;

/// A step's budget is divided into at most this many shares. So each database gets at least a tenth of the budget, however many databases
/// there are.
const SHARES_MAX: usize = 10;

/// The amount that is charged to a step's budget for visiting a slot that was chosen by sampling.
const DRAW_COST: usize = 32 * KEY_COST;

/// The cycle stays in the same slot as long as the fraction of expired keys in that slot is above 1 / `RICH_ONE_IN`.
const RICH_ONE_IN: usize = 4;

/// For each key that the expiry cycle removes, it may examine this many more keys. A paged pool has a lower number, because examining a key
/// there may need a disk read.
const LOOKS_PER_REMOVAL: usize = 128;
const PAGED_LOOKS_PER_REMOVAL: usize = RICH_ONE_IN;

/// The cycle can save up unused budget for later steps, but only for examining this many keys. The limit can be low, because saved budget
/// only has to smooth out random variation.
const CREDIT_MAX: usize = 64 * LOOKS_PER_REMOVAL;

impl Keyspace {
    /// Removes expired keys. One call examines about `budget` keys that have an expiry time. If there are many databases, it examines a
    /// tenth of `budget` in each of them. It skips the slots in which no key can have expired yet.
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
        let mut cycle = self.key_cycle.lock();
        let databases =
            (cycle.first..cycle.first + DATABASES_MAX).map(|db| (db % DATABASES_MAX) as u8);
        let databases: SmallVec<u8, 16> = databases
            .filter(|db| self.totals(*db).expires() > 0)
            .collect();
        cycle
            .of_database
            .resize_with(DATABASES_MAX, Passes::default);
        let share = budget.div_ceil(databases.len().clamp(1, SHARES_MAX));
        let mut step = Step {
            keyspace: self,
            cycle: &mut cycle,
            worker,
            now_ms,
            commit,
            removed: 0,
            cost: 0,
            is_locked_out: false,
        };
        let mut has_more = false;
        for db in databases {
            has_more |= step.work_in(db, share);
            step.cycle.first = usize::from(db) + 1;
            if step.removed >= budget || step.is_locked_out {
                has_more = !step.is_locked_out;
                break;
            }
        }
        let looks = match self.is_paging() {
            true => PAGED_LOOKS_PER_REMOVAL,
            false => LOOKS_PER_REMOVAL,
        };
        let (removed, looked) = (step.removed, step.cost.div_ceil(KEY_COST));
        let credit = (cycle.credit + removed * looks).saturating_sub(looked);
        cycle.credit = if has_more { credit.min(CREDIT_MAX) } else { 0 };
        removed
    }

    /// Returns true if the caller should call [`Keyspace::expire_step`] again at once, because the last calls have found many expired keys.
    pub fn has_expired_keys(&self) -> bool {
        self.key_cycle.lock().credit > 0
    }
}

/// One call of [`Keyspace::expire_step`].
struct Step<'s> {
    keyspace: &'s Keyspace,
    cycle: &'s mut KeyCycle,
    worker: &'s mut Worker,
    now_ms: u64,
    commit: &'s mut dyn FnMut(View<'_>) -> bool,
    removed: usize,
    /// The work that this step has done so far. The unit is the cost of reading one hash table bucket.
    cost: usize,
    /// True if the step could not lock a slot in time. The expired keys of that slot are left for the next pass.
    is_locked_out: bool,
}

impl<'s> Step<'s> {
    fn passes(&mut self, db: u8) -> &mut Passes {
        &mut self.cycle.of_database[usize::from(db)]
    }

    /// Examines about `keys` keys of the database `db`, and removes the expired ones. Returns true if some slots may still have expired
    /// keys.
    fn work_in(&mut self, db: u8, keys: usize) -> bool {
        let (guard, cost) = (self.keyspace.pin(), keys.saturating_mul(KEY_COST));
        let end = self.cost.saturating_add(cost);
        if let Some(slot) = self.passes(db).rich.take() {
            self.visit(&guard, db, slot, end);
        }
        let is_small = self.keyspace.totals(db).expires() <= keys as u64;
        let turns_end = if is_small { end } else { end - cost / 2 };
        if self.take_turns(&guard, db, turns_end) && self.passes(db).positions.is_empty() {
            return false;
        }
        while self.cost < end && !self.is_locked_out {
            self.cost += KEY_COST;
            if let Some(slot) = self.draw(&guard, db) {
                self.visit(&guard, db, slot, end.min(self.cost + DRAW_COST));
            }
        }
        true
    }

    /// Visits the slots in order, until `self.cost` reaches `end`. Returns true if it has gone through all slots.
    fn take_turns(&mut self, guard: &Guard, db: u8, end: usize) -> bool {
        let (totals, from) = (self.keyspace.totals(db), self.passes(db).turn);
        let mut turn = from;
        while turn < from + SLOTS && self.cost < end && !self.is_locked_out {
            let slot = (turn % SLOTS) as u16;
            let rest_of_group = slot..=slot | (GROUP_SLOTS as u16 - 1);
            let begun = self
                .passes(db)
                .positions
                .range(rest_of_group.clone())
                .next();
            let begun = begun.map(|(slot, _)| *slot);
            let due = match totals.group_expires(slot) {
                0 => None,
                _ => totals.key_dues().first_due(rest_of_group, self.now_ms),
            };
            match begun.into_iter().chain(due).min() {
                Some(next) => {
                    turn += usize::from(next - slot) + 1;
                    self.visit(guard, db, next, end);
                }
                None => turn = (turn + 1).next_multiple_of(GROUP_SLOTS),
            }
        }
        self.passes(db).turn = turn % SLOTS;
        turn >= from + SLOTS
    }

    /// Picks a slot by sampling: the more keys with an expiry time a slot has, the more often it is picked. No random numbers are needed,
    /// because the multiples of the golden ratio are spread evenly.
    fn draw(&mut self, guard: &Guard, db: u8) -> Option<u16> {
        const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;
        let keyspace = self.keyspace;
        self.cycle.draw = self.cycle.draw.wrapping_add(GOLDEN);
        let nth = (u128::from(self.cycle.draw) * u128::from(keyspace.totals(db).expires())) >> 64;
        keyspace.slot_of_nth(&keyspace.reader(guard), db, Among::Volatile, nth as u64)
    }

    /// Scans a slot for expired keys and removes them, until `self.cost` reaches `end`. Continues an earlier scan of the slot if there is
    /// one. Does nothing if no key of the slot can have expired.
    #[inline]
    fn visit(&mut self, guard: &Guard, db: u8, slot: u16, end: usize) {
        let (keyspace, dues) = (self.keyspace, self.keyspace.totals(db).key_dues());
        let needs_visit =
            dues.is_due(slot, self.now_ms) || self.passes(db).positions.contains_key(&slot);
        if !needs_visit || keyspace.is_hidden(slot) {
            return;
        }
        let position = self.passes(db).positions.remove(&slot).unwrap_or_else(|| {
            // A new pass begins, so reset the slot's earliest expiry time. This needs the slot's lock. If a writer holds the lock, the slot
            // stays marked as due, and so gets another pass later.
            let slots = keyspace.slots();
            if let Some(_locked) = slots.at(slot).try_lock(&slots.stripes) {
                dues.clear(slot);
            }
            0
        });
        let before = self.cost;
        let (expired, next) = self.read(guard, (db, slot), position, end);
        if !expired.is_empty() && !self.remove(guard, (db, slot), &expired) {
            dues.lower(slot, 0);
        }
        if let Some(next) = next {
            let is_rich = expired.len() * RICH_ONE_IN * KEY_COST > self.cost - before;
            let passes = self.passes(db);
            passes.positions.insert(slot, next);
            passes.rich = passes.rich.or(is_rich.then_some(slot));
        }
    }

    /// Scans a slot from `position` on. Returns the expired keys that it finds, and the position at which to continue. Also records the
    /// earliest expiry time of the other keys. The scan takes no lock, so the caller must look the keys up again before it removes them.
    fn read<'a>(
        &mut self,
        guard: &'a Guard,
        (db, slot): (u8, u16),
        position: u64,
        end: usize,
    ) -> (Vec<&'a [u8]>, Option<u64>)
    where
        's: 'a,
    {
        let keyspace: &'a Keyspace = self.keyspace;
        let (reader, stamp) = (
            keyspace.reader(guard),
            keyspace.slots().at(slot).seq.read_begin(),
        );
        let array = keyspace.array(&reader, db);
        let array = array.filter(|array| counts(&reader, *array, slot).expires > 0);
        let table = array.map(|array| NodeRef::from_raw(reader.load(root::slot_at(array, slot))));
        let (mut expired, mut due_ms, mut next) = (Vec::new(), u64::MAX, table.map(|_| position));
        while let Some((table, position)) = table.zip(next) {
            let mut cost = 0;
            next = walk::scan_reading(&reader, table, position, has_ttl, &mut |record| {
                if has_ttl(record) {
                    cost += KEY_COST;
                    let blob = Blob::read(&reader, record.blob());
                    match blob.ttl_at(&reader, record) {
                        Some(at_ms) if self.now_ms > at_ms => expired.push(blob.key(&reader)),
                        at_ms => due_ms = due_ms.min(at_ms.unwrap_or(0)),
                    }
                }
            });
            self.cost += cost.max(1);
            if self.cost >= end {
                break;
            }
        }
        // If a writer changed the slot during the scan, the scan may be wrong: the writer may have moved keys, or may roll back. In that
        // case, mark the slot as due at once, so that it is scanned again.
        let is_exact = stamp.is_some_and(|stamp| keyspace.slots().validate(slot, stamp));
        let dues = keyspace.totals(db).key_dues();
        dues.lower(slot, if is_exact { due_ms } else { 0 });
        (expired, next)
    }

    /// Removes each of `keys` that is still expired. Returns whether all of them were removed.
    fn remove(&mut self, guard: &Guard, (db, slot): (u8, u16), keys: &[&[u8]]) -> bool {
        let keyspace = self.keyspace;
        let Some(locks) = keyspace.try_lock_for_duty(self.worker, slot, SLOT_WAIT_MAX) else {
            self.is_locked_out = true;
            return false;
        };
        let mut view = keyspace.view_with(locks, self.worker, guard, self.now_ms, SLOT_WAIT_MAX);
        view.use_reserve(true);
        for key in keys {
            // A large key stays until the snapshots have taken it.
            if view.hand_over_piece(db, key) && view.remove_if_expired(db, key).is_err() {
                break;
            }
        }
        let removed = view.expired().len();
        let is_committed = removed > 0 && (self.commit)(view);
        if is_committed {
            self.removed += removed;
        }
        is_committed && removed == keys.len()
    }
}
