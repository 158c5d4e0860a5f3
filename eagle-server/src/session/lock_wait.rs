//! Tracks a request's wait for locks across all its attempts: the total time, and the request's place in the lock queue.

use eagle_core::store::{Access, Turn};
use std::time::Instant;

/// A request that does not get its locks in time is put off, and tried again after other clients have had their turn.
#[derive(Default)]
pub struct LockWait {
    /// When the request was last put off.
    put_off_at: Option<Instant>,
    /// The time waited until then, in nanoseconds.
    before_ns: u64,
    /// The client's place in the queue for slot locks. The slots that it has reserved stay reserved until the end of its pipeline.
    /// Otherwise each request of the pipeline would have to wait again behind the slow commands of other clients.
    turn: Turn,
    /// The slots that the client's requests have failed to lock since it joined the lock queue.
    missed: Vec<u16>,
    needs_all: bool,
    /// True if the current attempt to run the request has failed to lock its slots.
    has_missed: bool,
}

impl LockWait {
    /// Whether the present request has been put off.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.put_off_at.is_some()
    }

    /// Notes that an attempt has not got its locks.
    pub fn put_off(&mut self) {
        let now = Instant::now();
        if let Some(last) = self.put_off_at.replace(now) {
            self.before_ns += (now - last).as_nanos() as u64;
        }
    }

    #[inline]
    pub(crate) fn turn(&self) -> &Turn {
        &self.turn
    }

    /// Like [`LockWait::put_off`], but the request keeps its place in the queue for slot locks. Returns that place, and the slots that the
    /// request should reserve.
    pub(crate) fn miss(&mut self, access: Access<'_>) -> (&mut Turn, Access<'_>) {
        self.put_off();
        self.has_missed = true;
        let Access::Slots(slots) = access else {
            self.needs_all = true;
            return (&mut self.turn, Access::All);
        };
        self.missed.extend(slots);
        self.missed.sort();
        self.missed.dedup();
        (&mut self.turn, Access::Slots(&self.missed))
    }

    pub(crate) fn end_turn(&mut self) {
        self.turn.end();
        (self.missed, self.needs_all) = (Vec::new(), false);
    }

    /// Ends one attempt to run a request. Call this before the client waits. If it waits for anything other than slot locks, such as the
    /// end of a pause, it leaves the lock queue, so that it does not hold up other clients.
    #[inline]
    pub(crate) fn end_attempt(&mut self) {
        if !std::mem::take(&mut self.has_missed) {
            self.end_turn();
        }
    }

    /// Notes that the thread was blocked for so long in an attempt that was put off.
    pub fn note_blocked(&mut self, blocked_ns: u64) {
        // Later attempts lie between two calls of `put_off`, so they are counted already.
        if self.is_on() && self.before_ns == 0 {
            self.before_ns = blocked_ns;
        }
    }

    /// Ends the request; returns how long it had waited before its last attempt, in nanoseconds.
    pub fn end(&mut self) -> u64 {
        if self.needs_all || !self.turn.has_claims() {
            self.end_turn();
        }
        (self.put_off_at, self.has_missed) = (None, false);
        std::mem::take(&mut self.before_ns)
    }
}
