//! Lets eviction and expiry get the locks of slots that scripts keep locked most of the time. The code calls eviction and expiry the
//! *duties*.
//!
//! The duties lock a slot for each key, or for a few keys. If they had to wait for a script each time, they would never catch up. So once
//! their waits add up to [`PATIENCE`], they claim the slots that they failed to lock, which makes later requests for those slots wait. They
//! keep the claims until they have worked for [`WORK_MAX`].

use std::time::{Duration, Instant};

use super::slot::Slots;
use super::turn::Turn;
use super::{Access, Held, Locks};
use crate::process::usage::own_thread_time;
use crate::sync::lock_queue::PATIENCE;

/// A wait for a slot that is shorter than this, such as the wait for a plain write, does not count towards claiming the slot.
const BRIEF_WAIT: Duration = Duration::from_micros(200);

/// The longest time that eviction and expiry may work while they have claims on slots. It is measured in processor time, because running
/// scripts compete with them for the processor. The expiry cycle of Redis delays clients for the same time.
const WORK_MAX: Duration = Duration::from_millis(25);

/// The same limit as `WORK_MAX`, but in elapsed time. It ends work that mostly waits for the processor or the disk.
const SLOW_WORK_MAX: Duration = Duration::from_millis(500);

/// Eviction and expiry stop waiting for a slot if it stays locked for this long.
pub(in crate::store) const SLOT_WAIT_MAX: Duration = Duration::from_secs(2);

/// The limit for the total time that eviction and expiry wait for slots before they release their claims. The clients of the claimed slots
/// have to wait during that time too.
const TURN_WAIT_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(in crate::store) struct DutyTurn {
    turn: Turn,
    /// The slots that could not be locked and are to be claimed, in ascending order.
    missed: Vec<u16>,
    waited: Duration,
    /// Used to measure how long the thread has worked with claims. The `Instant` is the start of that work; each wait for a slot moves it
    /// later, so that waiting does not count. The `Duration` is the thread's processor time at the start.
    works_since: Option<(Instant, Duration)>,
}

impl DutyTurn {
    /// Releases the claims on slots if the time for working with them is used up. Returns true if there are still claims.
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
    /// Locks a slot for eviction or expiry. If that takes too long, releases all claims of `duty` and returns `None`.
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

    /// Claims `slot` for eviction or expiry, so that later requests for the slot must wait. `since` is the time at which the wait for the
    /// slot began.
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
