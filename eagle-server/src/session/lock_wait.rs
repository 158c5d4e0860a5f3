//! How long a request has waited for locks, over all of its attempts.

use std::time::Instant;

/// A request that does not get its locks in time is put off, and tried again after other clients have had their turn.
#[derive(Default)]
pub struct LockWait {
    /// When the request was last put off.
    put_off_at: Option<Instant>,
    /// The time waited until then, in nanoseconds.
    before_ns: u64,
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

    /// Notes that the thread was blocked for so long in an attempt that was put off.
    pub fn note_blocked(&mut self, blocked_ns: u64) {
        // Later attempts lie between two calls of `put_off`, so they are counted already.
        if self.is_on() && self.before_ns == 0 {
            self.before_ns = blocked_ns;
        }
    }

    /// Ends the request; returns how long it had waited before its last attempt, in nanoseconds.
    pub fn end(&mut self) -> u64 {
        std::mem::take(self).before_ns
    }
}
