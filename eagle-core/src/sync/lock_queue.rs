//! The queue of requests that failed to get their locks. It makes slot locks fair.
//!
//! A thread must not wait long for a lock, because it has other clients to serve. So a request that fails to get its locks is tried again
//! later, and keeps a [`Place`] in the queue between its attempts. Places are grouped in *rounds*:
//!
//! ```text
//!   first miss          joins the open round, and holds up nobody
//!   PATIENCE in vain    closes that round: later requests belong to later rounds
//!   each further miss   in a closed round, claims the request's slots
//! ```
//!
//! A request must not lock a slot that an earlier round has claimed. So once a request has claimed its slots, only a bounded number of
//! requests can overtake it. Each member of its own round or of an earlier round can overtake it once. On each thread, one more request can
//! overtake it, if that request had already checked for claims.
//!
//! The order is deliberately not first come, first served. With a strict order, a hot slot would be handed from thread to thread for as
//! long as any request waits for it. That would never end, because some request is always waiting for a hot slot. For the same reason, time
//! spent waiting for an earlier round does not count towards `PATIENCE`.
//!
//! Claims cannot cause a deadlock. They only decide the order; mutual exclusion comes from the locks. The oldest round yields to nobody,
//! and nobody waits for a claim while holding a lock.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use super::primitive::{AtomicU64, Mutex, MutexGuard, Ordering::Relaxed};

/// A waiting request competes for its slots on equal terms with later requests for this long. After that, it gets priority over them.
pub(crate) const PATIENCE: Duration = Duration::from_millis(10);

/// If no request of a round has tried to lock its slots for this long, the round's claims are ignored, because the threads of those
/// requests may be stuck.
const LEASE: Duration = Duration::from_secs(5);

/// A special list that means "all slots". Every other list of slots is in ascending order.
pub(crate) const ALL: &[u16] = &[u16::MAX];

const HINTS: usize = if cfg!(loom) { 2 } else { 256 };

/// The queue of requests that wait for slot locks. It is aligned to a cache line, because every request reads `places`.
#[repr(align(64))]
pub(crate) struct LockQueue {
    places: AtomicU64,
    /// The number of waiting requests that have claimed slots.
    claimants: AtomicU64,
    /// The number of claims on each group of slots. The index is the slot number modulo `HINTS`. If the counts for its slots are zero, a
    /// request does not need to lock `rounds`, and that is the usual case.
    hints: [AtomicU64; HINTS],
    claims_of_all: AtomicU64,
    rounds: Mutex<Rounds>,
}

#[derive(Default)]
struct Rounds {
    open: u64,
    /// The rounds that have claims.
    closed: BTreeMap<u64, Round>,
}

struct Round {
    /// For each claimed slot, the number of requests in this round that claim it.
    claims: BTreeMap<u16, usize>,
    tried_at: Instant,
}

impl Rounds {
    fn claim_before(&self, round: u64, slots: &[u16], now: Instant) -> bool {
        self.closed.range(..round).any(|(_, earlier)| {
            let claims = |slot| earlier.claims.contains_key(slot);
            now < earlier.tried_at + LEASE && (slots == ALL || slots.iter().chain(ALL).any(claims))
        })
    }
}

impl LockQueue {
    pub(crate) fn new() -> Arc<LockQueue> {
        Arc::new(LockQueue {
            places: AtomicU64::new(0),
            claimants: AtomicU64::new(0),
            hints: std::array::from_fn(|_| AtomicU64::new(0)),
            claims_of_all: AtomicU64::new(0),
            rounds: Mutex::default(),
        })
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.places.load(Relaxed) == 0
    }

    #[inline]
    pub(crate) fn has_claims(&self) -> bool {
        self.claimants.load(Relaxed) != 0
    }

    /// Returns true if the request must wait, because a request of an earlier round has claimed one of `slots`. `place` is the request's
    /// place in the queue. If it has no place yet, all rounds count as earlier.
    pub(crate) fn must_yield(
        &self,
        place: Option<&Place>,
        slots: &[u16],
        now: impl FnOnce() -> Instant,
    ) -> bool {
        let may_be_claimed = |slot: &u16| self.hint(*slot).load(Relaxed) != 0;
        let round = place.map_or(u64::MAX, |place| place.round);
        self.has_claims()
            && (slots == ALL || slots.iter().chain(ALL).any(may_be_claimed))
            && self.rounds().claim_before(round, slots, now())
    }

    /// Gives a request a place in the queue, in the round that is still open. `since` is the time at which the request began to wait.
    pub(crate) fn join(self: &Arc<Self>, since: Instant) -> Place {
        self.places.fetch_add(1, Relaxed);
        Place {
            queue: self.clone(),
            round: self.rounds().open,
            first_since: Some(since),
            claimed: Vec::new(),
        }
    }

    fn hint(&self, slot: u16) -> &AtomicU64 {
        match [slot] == ALL {
            true => &self.claims_of_all,
            false => &self.hints[usize::from(slot) % HINTS],
        }
    }

    fn rounds(&self) -> MutexGuard<'_, Rounds> {
        self.rounds.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The place of one waiting request in the lock queue. Dropping the place releases the request's claims on slots.
pub(crate) struct Place {
    queue: Arc<LockQueue>,
    round: u64,
    /// The time since which this request has waited without being blocked by an earlier round. `PATIENCE` is measured from this time.
    first_since: Option<Instant>,
    claimed: Vec<u16>,
}

impl Place {
    /// Records that an attempt failed to lock `slots`. Returns whether the round is closed; the request must then [claim](Place::claim) its
    /// slots.
    pub(crate) fn miss(&mut self, slots: &[u16], now: Instant) -> bool {
        let mut rounds = self.queue.rounds();
        if rounds.open == self.round {
            if rounds.claim_before(self.round, slots, now) {
                self.first_since = None;
            } else if now >= *self.first_since.get_or_insert(now) + PATIENCE {
                rounds.open += 1;
            }
        }
        self.round < rounds.open
    }

    pub(crate) fn claimed(&self) -> &[u16] {
        &self.claimed
    }

    /// Claims `slots` for this request, in place of the slots that it claimed before. Also records the time of the attempt, so that the
    /// claims of its round stay valid for another `LEASE`.
    pub(crate) fn claim(&mut self, slots: &[u16], now: Instant) {
        if slots.is_empty() {
            return;
        }
        let mut rounds = self.queue.rounds();
        let round = rounds.closed.entry(self.round).or_insert(Round {
            claims: BTreeMap::new(),
            tried_at: now,
        });
        round.tried_at = now;
        if slots == self.claimed {
            return;
        }
        // Add the new claims before removing the old ones, so that no counter is zero in between.
        self.queue.claimants.fetch_add(1, Relaxed);
        for slot in slots {
            *round.claims.entry(*slot).or_default() += 1;
            self.queue.hint(*slot).fetch_add(1, Relaxed);
        }
        if !self.claimed.is_empty() {
            self.withdraw(&mut rounds);
        }
        self.claimed = slots.to_vec();
    }

    fn withdraw(&self, rounds: &mut Rounds) {
        let round = (rounds.closed.get_mut(&self.round)).expect("this place has claims");
        for slot in &self.claimed {
            match round.claims.get_mut(slot) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(round.claims.remove(slot)),
            }
            self.queue.hint(*slot).fetch_sub(1, Relaxed);
        }
        self.queue.claimants.fetch_sub(1, Relaxed);
        if round.claims.is_empty() {
            rounds.closed.remove(&self.round);
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if !self.claimed.is_empty() {
            self.withdraw(&mut self.queue.rounds());
        }
        self.queue.places.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests;
