//! Lets eviction and expiry (the *duties*) get slots that scripts keep locked.
//!
//! The duties lock a slot for each key, or for a few keys. If they had to wait for a script each time, they would never catch up. So once
//! their waits add up to [`PATIENCE`], they claim the slots that they failed to lock. They keep the claims until they have worked for
//! [`WORK_MAX`].

use std::time::{Duration, Instant};

use super::slot::Slots;
use super::turn::Turn;
use super::{Access, Held, Locks};
use crate::process::usage::own_thread_time;
use crate::sync::lock_queue::PATIENCE;

/// Shorter waits, as for a plain write, do not count.
const BRIEF_WAIT: Duration = Duration::from_micros(200);

/// How long the duties may work with claims. This is processor time, because running scripts compete for the processor. Redis's expiry
/// cycle delays clients for as long.
const WORK_MAX: Duration = Duration::from_millis(25);

/// The corresponding limit in elapsed time, for work that waits for the processor or the disk.
const SLOW_WORK_MAX: Duration = Duration::from_millis(500);

/// A duty gives up a slot that stays locked for so long.
pub(in crate::store) const SLOT_WAIT_MAX: Duration = Duration::from_secs(2);

/// The limit for the total time that one turn waits for slots. Clients of the claimed slots wait just as long.
const TURN_WAIT_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(in crate::store) struct DutyTurn {
    turn: Turn,
    /// The slots to claim, ascending.
    missed: Vec<u16>,
    waited: Duration,
    /// The instant at which the work with claims began, moved later by each wait for a slot; and the thread's processor time at that
    /// beginning.
    works_since: Option<(Instant, Duration)>,
}

impl DutyTurn {
    /// Ends the turn if its time is up. Returns whether it still has claims.
    pub(in crate::store) fn goes_on(&mut self) -> bool {
        let Some((at, worked)) = self.works_since else {
            return false;
        };
        let goes_on = at.elapsed() < SLOW_WORK_MAX && own_thread_time() < worked + WORK_MAX;
        if !goes_on {
            *self = DutyTurn::default();
        }
        goes_on
    }

    fn note_wait(&mut self, waited: Duration) {
        if waited < BRIEF_WAIT {
            return;
        }
        self.waited += waited;
        if let Some((at, _)) = &mut self.works_since {
            *at += waited;
        }
    }
}

impl Slots {
    /// Locks a slot for a duty; `None` if that takes too long, which ends the turn.
    pub(in crate::store) fn lock_for_duty(
        &self,
        duty: &mut DutyTurn,
        slot: u16,
    ) -> Option<Locks<'_>> {
        duty.goes_on();
        if let Some(lock) = self.at(slot).try_lock(&self.stripes) {
            return Some(Locks::new(self, Held::One(slot, lock)));
        }
        let (began, mut wait_max) = (Instant::now(), BRIEF_WAIT);
        loop {
            let locks = self.attempt(Access::Slots(&[slot]), wait_max);
            let waited = began.elapsed();
            if waited >= BRIEF_WAIT && duty.waited + waited >= PATIENCE {
                self.claim_for_duty(duty, slot, began);
            }
            if locks.is_some() {
                duty.note_wait(waited);
                return locks;
            }
            if waited >= SLOT_WAIT_MAX || duty.waited + waited >= TURN_WAIT_MAX {
                *duty = DutyTurn::default();
                return None;
            }
            wait_max = PATIENCE;
        }
    }

    /// Claims a slot that the duty has been waiting for from the instant `since`.
    fn claim_for_duty(&self, duty: &mut DutyTurn, slot: u16, since: Instant) {
        if let Err(at) = duty.missed.binary_search(&slot) {
            duty.missed.insert(at, slot);
        }
        self.miss(&mut duty.turn, Access::Slots(&duty.missed), PATIENCE);
        if duty.works_since.is_none() && duty.turn.has_claims() {
            duty.works_since = Some((since, own_thread_time()));
        }
    }
}
