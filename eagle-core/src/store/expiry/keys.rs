//! The expiry cycle of keys.
//!
//! The expiry cycle makes *passes* only over the slots in which a key [may have expired](crate::store::keyspace::key_dues). A pass resumes
//! where it stopped, so a step is free to choose any slot:
//!
//! 1. It stays in a slot while many keys there have expired.
//! 2. Half of its budget goes round the slots, so that each has its turn.
//! 3. The rest goes to slots that are drawn by their counts, so that no large slot waits for many small ones.
//!
//! Each removed key adds to the budget. So the cycle goes on until fewer than one key in [`LOOKS_PER_REMOVAL`] has expired.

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

/// Each database gets at least 1/N of a step's budget, where N is this number.
const SHARES_MAX: usize = 10;

/// The cost of visiting a slot that was chosen by sampling.
const DRAW_COST: usize = 32 * KEY_COST;

/// The cycle stays in a slot while more than one in this many of its keys has expired.
const RICH_ONE_IN: usize = 4;

/// How many keys the cycle may examine for each key that it removes. In a paged pool, examining a key may read the disk.
const LOOKS_PER_REMOVAL: usize = 128;
const PAGED_LOOKS_PER_REMOVAL: usize = RICH_ONE_IN;

/// The limit for unused budget, in keys to examine. Saved budget only needs to smooth out random variation.
const CREDIT_MAX: usize = 64 * LOOKS_PER_REMOVAL;

impl Keyspace {
    /// Removes expired keys. Examines about `budget` keys that have an expiry; with many databases, a tenth of `budget` in each. Skips the
    /// slots in which no key can have expired yet.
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
        let databases: SmallVec<[u8; 16]> = databases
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

    /// Whether the last steps of [`Keyspace::expire_step`] have found so many expired keys that the next one should follow at once.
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
    /// The work so far, in buckets.
    cost: usize,
    /// A slot could not be locked in time. Its keys are left for the next pass.
    is_locked_out: bool,
}

impl<'s> Step<'s> {
    fn passes(&mut self, db: u8) -> &mut Passes {
        &mut self.cycle.of_database[usize::from(db)]
    }

    /// Examines about `keys` keys of a database. Returns whether slots that may have expired keys remain.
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

    /// Visits the slots in order, until the cost reaches `end`. Returns whether it has completed a round of all slots.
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

    /// Samples a slot. Multiples of the golden ratio spread evenly, so no random numbers are needed.
    fn draw(&mut self, guard: &Guard, db: u8) -> Option<u16> {
        const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;
        let keyspace = self.keyspace;
        self.cycle.draw = self.cycle.draw.wrapping_add(GOLDEN);
        let nth = (u128::from(self.cycle.draw) * u128::from(keyspace.totals(db).expires())) >> 64;
        keyspace.slot_of_nth(&keyspace.reader(guard), db, Among::Volatile, nth as u64)
    }

    /// Begins or continues the pass over a slot, if it needs one, until the cost reaches `end`.
    #[inline]
    fn visit(&mut self, guard: &Guard, db: u8, slot: u16, end: usize) {
        let (keyspace, dues) = (self.keyspace, self.keyspace.totals(db).key_dues());
        let needs_visit =
            dues.is_due(slot, self.now_ms) || self.passes(db).positions.contains_key(&slot);
        if !needs_visit || keyspace.is_hidden(slot) {
            return;
        }
        let position = self.passes(db).positions.remove(&slot).unwrap_or_else(|| {
            // If a writer holds the slot's lock, the slot stays marked as due, and gets another pass.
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

    /// Returns the expired keys of a slot from `position` on, and the next position. Also records when the other keys will expire. It reads
    /// without a lock, so the caller must look the keys up again.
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
        // The read is not exact if a writer ran meanwhile: the writer may have moved keys, or may roll back.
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
