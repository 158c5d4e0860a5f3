//! Locking slots, and computing the slot and hash of a key beforehand.

use std::time::{Duration, Instant};

use super::{Keyspace, Worker};
use crate::store::hashed_key::HashedKey;
use crate::store::key_slot;
use crate::store::locks::several::RightOfWay;
use crate::store::locks::turn::Turn;
use crate::store::locks::{Access, Locks};
use crate::sync::Guard;

impl Worker {
    /// Allows eviction and expiry (the *duties*) on this worker to claim the slots that they have to wait for. Later requests for a claimed
    /// slot must then wait. Call this only on a thread that serves no clients.
    pub fn begin_duties(&mut self) {
        self.duty = Some(Box::default());
    }

    /// Returns true if this worker still has claims on slots. Requests may be waiting for those slots, so the caller should continue
    /// eviction and expiry without a pause. If the claims have been held for too long, releases them and returns false.
    pub fn keeps_turn(&mut self) -> bool {
        self.duty.as_mut().is_some_and(|duty| duty.goes_on())
    }

    /// Ends the work of eviction and expiry, and releases their claims on slots.
    pub fn end_duties(&mut self) {
        self.duty = None;
    }
}

impl Keyspace {
    /// Takes the locks that `access` asks for, waiting as long as it takes.
    pub fn lock(&self, access: Access<'_>) -> Locks<'_> {
        self.slots.lock(access)
    }

    /// Takes the locks that `access` asks for; `None` if one cannot be had within `wait_max`.
    #[inline(always)]
    pub fn try_lock(&self, access: Access<'_>, wait_max: Duration) -> Option<Locks<'_>> {
        match access {
            // Inlined: a lock-free reader pays for no call.
            Access::LockFree => Some(self.slots.none()),
            access => self.slots.lock_within(access, wait_max),
        }
    }

    /// Locks the slot of `key` for a command that changes this key and looks at no other. If the slot is shared,
    /// other writers may change other keys of it meanwhile ([`Locks::are_shared`]), and a view with these locks
    /// unwinds with [`SlotShared`](crate::store::SlotShared) if it needs the slot exclusively.
    ///
    /// `None` if a lock cannot be had within `wait_max`. If other writers begin or end sharing meanwhile, up to three
    /// locks are waited for, one after the other.
    #[inline(always)]
    pub fn try_lock_key(&self, key: &HashedKey<'_>, wait_max: Duration) -> Option<Locks<'_>> {
        let locks = self.slots().lock_key_within(key, wait_max)?;
        if locks.are_shared() && self.snapshot_is_on() {
            // A snapshot must be handed what is replaced, and needs the slot exclusively for that. None begins while
            // we have the lock.
            drop(locks);
            return self.try_lock(Access::Slots(&[key.slot()]), wait_max);
        }
        Some(locks)
    }

    /// Takes the right to wait for slots in any order; `None` if another thread keeps it for longer than `wait_max`.
    /// A thread that has slots locked must not wait for it.
    pub fn try_right_of_way(&self, wait_max: Duration) -> Option<RightOfWay<'_>> {
        self.slots.right_of_way_until(|| Instant::now() + wait_max)
    }

    /// Like [`Keyspace::try_lock`], for a background job that retries soon. The job keeps its place in the queue, so later requests cannot
    /// starve it.
    pub fn try_lock_in_turn(
        &self,
        turn: &mut Turn,
        access: Access<'_>,
        wait_max: Duration,
    ) -> Option<Locks<'_>> {
        self.slots.lock_in_turn(turn, access, wait_max)
    }

    /// Locks a slot for eviction or expiry; `None` if that takes too long. `wait_max` applies unless the worker has
    /// [begun duties](Worker::begin_duties).
    pub fn try_lock_for_duty(
        &self,
        worker: &mut Worker,
        slot: u16,
        wait_max: Duration,
    ) -> Option<Locks<'_>> {
        match &mut worker.duty {
            Some(duty) => self.slots.lock_for_duty(duty, slot),
            None => self.try_lock(Access::Slots(&[slot]), wait_max),
        }
    }

    /// Locks slots, and then pins the thread. A thread that waited pinned would keep the long transaction that has the lock from reusing its blocks.
    pub(in crate::store) fn lock_and_pin(
        &self,
        access: Access<'_>,
        wait_max: Option<Duration>,
    ) -> Option<(Locks<'_>, Guard)> {
        let locks = match wait_max {
            None => self.slots().lock(access),
            Some(wait_max) => self.slots().lock_within(access, wait_max)?,
        };
        Some((locks, self.pin()))
    }

    /// Returns true if any request or background job is waiting in the queue for slot locks.
    #[inline]
    pub fn has_lock_queue(&self) -> bool {
        !self.slots.queue.is_empty()
    }

    /// Returns true if any waiting request has claimed slots, so that later requests for those slots [must yield](Keyspace::must_yield).
    #[inline]
    pub fn has_claims(&self) -> bool {
        self.slots.queue.has_claims()
    }

    /// Returns true if this request must wait, because an earlier request has claimed one of the slots in `access`. The request must hold
    /// no locks while it waits.
    #[inline]
    pub fn must_yield(&self, turn: &Turn, access: Access<'_>) -> bool {
        self.has_claims() && self.slots.must_yield(turn, access)
    }

    /// Records that a request has failed to lock its slots. Either it gave way to an earlier request's claim, or it has waited for the
    /// duration `waited` without getting the locks.
    pub fn miss_turn(&self, turn: &mut Turn, access: Access<'_>, waited: Duration) {
        self.slots.miss(turn, access, waited);
    }

    /// Notes that a change in a shared slot needed it exclusively.
    pub fn note_refusal(&self, slot: u16) {
        self.slots().at(slot).sharing.note_refusal();
    }

    /// Computes the slot and the hash of `key`.
    #[inline]
    pub fn know<'k>(&self, key: &'k [u8]) -> HashedKey<'k> {
        HashedKey::new(key, key_slot(key), self.hasher().hash(key))
    }
}
