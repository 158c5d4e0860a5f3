//! Lets a request or a background job wait for its slots in the [lock queue](crate::sync::lock_queue).
//!
//! A request or job that needs all slots claims them in two stages. At first, it claims only the slots that are locked, so that the other
//! slots stay usable while a slow script runs. Once it has seen each of those slots unlocked, it claims all slots.

use std::time::{Duration, Instant};

use super::slot::Slots;
use super::{Access, Locks};
use crate::store::SLOTS;
use crate::sync::lock_queue::{ALL, PATIENCE, Place};

/// A thread that has claimed its slots, and blocks until it gets them, gives up each attempt after this time and starts again. The timeout
/// breaks circular waits.
const ATTEMPT_MAX: Duration = Duration::from_secs(1);

/// The place of a request or background job in the queue for slot locks. Keep it between the attempts to lock. Drop it after the last
/// attempt, because it can make later requests wait.
#[derive(Default)]
pub struct Turn(Option<Box<Waiter>>);

struct Waiter {
    place: Place,
    /// True if an earlier attempt needed all slots. This must be remembered for scripts: in each attempt, a script first locks its own
    /// slots, and only then finds out that it needs all of them.
    needs_all: bool,
    /// The slots that were found locked in every attempt since the first claim. Only a request or job that needs all slots uses this list.
    slow: Option<Vec<u16>>,
}

impl Turn {
    /// Returns true if this request has claimed slots, so that later requests for those slots must wait.
    pub fn has_claims(&self) -> bool {
        (self.0.as_ref()).is_some_and(|waiter| !waiter.place.claimed().is_empty())
    }

    /// Leaves the queue.
    #[inline]
    pub fn end(&mut self) {
        self.0 = None;
    }

    fn slow(&self) -> &[u16] {
        let slow = self.0.as_ref().and_then(|waiter| waiter.slow.as_deref());
        slow.unwrap_or_default()
    }
}

fn listed(access: Access<'_>) -> &[u16] {
    match access {
        Access::LockFree => &[],
        Access::Slots(slots) => slots,
        Access::All => ALL,
    }
}

impl Slots {
    pub(in crate::store) fn must_yield(&self, turn: &Turn, access: Access<'_>) -> bool {
        let place = turn.0.as_ref().map(|waiter| &waiter.place);
        self.queue.must_yield(place, listed(access), Instant::now)
    }

    #[cold]
    pub(in crate::store) fn miss(&self, turn: &mut Turn, access: Access<'_>, waited: Duration) {
        let now = Instant::now();
        let waiter = turn.0.get_or_insert_with(|| {
            Box::new(Waiter {
                place: self.queue.join(now - waited),
                needs_all: false,
                slow: None,
            })
        });
        waiter.needs_all |= matches!(access, Access::All);
        if !waiter.place.miss(listed(access), now) {
            return;
        }
        if !waiter.needs_all {
            return waiter.place.claim(listed(access), now);
        }
        let is_locked = |slot: &u16| self.at(*slot).is_locked();
        let slow =
            (waiter.slow).get_or_insert_with(|| (0..SLOTS as u16).filter(is_locked).collect());
        slow.retain(is_locked);
        if slow.len() == SLOTS {
            *slow = Vec::new();
        }
        waiter
            .place
            .claim(if slow.is_empty() { ALL } else { slow }, now);
    }

    /// Makes one attempt to lock the slots of `access`. The calling thread serves no clients while it waits. The attempt ignores the claims
    /// of other requests, because such a request may come from one of this thread's own clients.
    pub(in crate::store) fn lock_in_turn(
        &self,
        turn: &mut Turn,
        access: Access<'_>,
        wait_max: Duration,
    ) -> Option<Locks<'_>> {
        let locks = match turn.slow().first() {
            Some(slow) if self.attempt(Access::Slots(&[*slow]), wait_max).is_none() => None,
            _ => self.attempt(access, wait_max),
        };
        match locks {
            Some(_) => turn.end(),
            None => self.miss(turn, access, wait_max),
        }
        locks
    }

    /// Tries again and again to lock the slots of `access`, and keeps a place in the lock queue meanwhile. Returns `None` if the deadline
    /// `until` passes first.
    pub(super) fn lock_queued(
        &self,
        access: Access<'_>,
        until: Option<Instant>,
    ) -> Option<Locks<'_>> {
        let mut turn = Turn::default();
        loop {
            let left = match until {
                Some(until) => until.checked_duration_since(Instant::now()),
                None => Some(Duration::MAX),
            };
            let wait_max = match turn.has_claims() && turn.slow().is_empty() {
                true => ATTEMPT_MAX,
                false => PATIENCE,
            };
            let locks =
                self.lock_in_turn(&mut turn, access, wait_max.min(left.unwrap_or_default()));
            if locks.is_some() || left.is_none() {
                return locks;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_on_all_slots_claims_the_others_only_after_a_slow_one_is_free() {
        let (slots, mut turn) = (Slots::new(), Turn::default());
        let is_claimed = |slot| slots.must_yield(&Turn::default(), Access::Slots(&[slot]));
        let slow = slots.lock(Access::Slots(&[5]));
        slots.miss(&mut turn, Access::All, PATIENCE);
        assert!(is_claimed(5) && !is_claimed(6));
        let later = slots.lock(Access::Slots(&[6]));
        drop(slow);
        assert!(
            slots
                .lock_in_turn(&mut turn, Access::All, Duration::ZERO)
                .is_none()
        );
        assert!(is_claimed(5) && is_claimed(7));
        drop(later);
        assert!(
            slots
                .lock_in_turn(&mut turn, Access::All, Duration::ZERO)
                .is_some()
        );
        assert!(slots.queue.is_empty());
    }
}
