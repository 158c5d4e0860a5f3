//! Waiting for slots in the [lock queue](crate::sync::lock_queue).
//!
//! Work that needs all slots first claims only the slots that are locked. So the other slots stay usable while a slow script runs. Once
//! each of the claimed slots has been seen free, the work claims all slots.

use std::time::{Duration, Instant};

use super::slot::Slots;
use super::{Access, Locks};
use crate::store::SLOTS;
use crate::sync::lock_queue::{ALL, PATIENCE, Place};

/// The timeout of one attempt by a blocking thread that has claimed its slots. The timeout breaks circular waits.
const ATTEMPT_MAX: Duration = Duration::from_secs(1);

/// The place of a request or background job in the queue for slots. Keep it between attempts, but drop it afterwards, because it holds up
/// later requests.
#[doc(hidden)]
#[derive(Default)]
pub struct Turn(Option<Box<Waiter>>);

struct Waiter {
    place: Place,
    /// An earlier attempt needed all slots. This is remembered because a script discovers it only after locking its own slots, in each
    /// attempt.
    needs_all: bool,
    /// For work that needs all slots: the slots that were found locked in every attempt since the first claim.
    slow: Option<Vec<u16>>,
}

impl Turn {
    /// Whether later requests wait for this one.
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

    /// Makes one attempt to lock, on a thread that serves no clients while it waits. It ignores claims, because a claim may belong to one
    /// of this thread's own clients.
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

    /// Makes attempts to lock until one succeeds, or until the deadline.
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
