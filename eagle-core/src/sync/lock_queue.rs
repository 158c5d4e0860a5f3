//! The queue of requests that failed to get their locks. It makes slot locks fair.
//!
//! A thread must not wait long for a lock, as it has other clients. So a request that fails keeps a [`Place`] between its attempts.
//! Places are grouped in *rounds*:
//!
//! ```text
//!   first miss          joins the open round, and holds up nobody
//!   PATIENCE in vain    closes that round: later requests belong to later rounds
//!   each further miss   in a closed round, claims the request's slots
//! ```
//!
//! A request must not lock a slot that an earlier round has claimed. So once a request has claimed its slots, only a bounded number of
//! requests can overtake it: each member of its own or an earlier round once, and on each thread one request that had already passed the
//! check.
//!
//! The order is deliberately not first come, first served. A strict order would pass a hot slot from thread to thread for as long as any
//! request waits, and at a hot slot some request always waits. For the same reason, time spent waiting for an earlier round does not count
//! towards `PATIENCE`.
//!
//! Claims cannot cause a deadlock. They only decide the order; mutual exclusion comes from the locks. The oldest round yields to nobody,
//! and nobody waits for a claim while holding a lock.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use super::primitive::{AtomicU64, Mutex, MutexGuard, Ordering::Relaxed};

/// How long a request competes with later requests before it gets priority over them.
pub(crate) const PATIENCE: Duration = Duration::from_millis(10);

/// The claims of a round are ignored while none of its members has made an attempt for this long, because their threads may be stuck.
const LEASE: Duration = Duration::from_secs(5);

/// Stands for all slots. Any other list of slots is ascending.
pub(crate) const ALL: &[u16] = &[u16::MAX];

const HINTS: usize = if cfg!(loom) { 2 } else { 256 };

/// The queue is aligned to a cache line, because every request reads `places`.
#[repr(align(64))]
pub(crate) struct LockQueue {
    places: AtomicU64,
    /// The number of places that have claims.
    claimants: AtomicU64,
    /// Counts of claims, indexed by the slot number modulo `HINTS`. With these, most requests need not lock `rounds`.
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
    /// The number of members that claim each slot.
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

    /// Whether a round before that of `place` claims one of `slots`. A request without a place comes after all rounds.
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

    /// Joins the open round, for a request that began to wait at `since`.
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

/// The place of one request. Dropping it ends its claims.
pub(crate) struct Place {
    queue: Arc<LockQueue>,
    round: u64,
    /// The instant from which no earlier round has blocked this request.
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

    /// Replaces the claims of this place, and renews the lease of its round.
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
