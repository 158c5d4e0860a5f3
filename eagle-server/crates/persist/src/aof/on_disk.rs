//! How much of the replication stream a restart would find in the append-only files after a power cut. WAITAOF waits for
//! that, and a replica reports it to its primary.
//!
//! [`Durable`](super::Durable) cannot be used for this: without `appendfsync always`, it also releases replies whose changes
//! are written but not synced, or whose sync has failed.

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The position before which the files are complete and synced.
#[derive(Debug, Default)]
pub struct OnDisk {
    known: Mutex<Known>,
    /// Signals every change of the position, and that the files are turned off.
    pub changed: Notify,
}

#[derive(Debug, Default)]
struct Known {
    position: Option<u64>,
    round: Round,
}

/// Counts how often the position was forgotten.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Round(u64);

impl OnDisk {
    /// `None` if the files are off, have no base yet, or may be damaged.
    pub fn position(&self) -> Option<u64> {
        self.known.lock().position
    }

    pub(super) fn round(&self) -> Round {
        self.known.lock().round
    }

    /// Records the position, unless `forget` was called since `round`: then the position may belong to another stream.
    pub(super) fn note(&self, round: Round, position: Option<u64>) {
        let mut known = self.known.lock();
        if known.round == round && known.position != position {
            known.position = position;
            drop(known);
            self.changed.notify_waiters();
        }
    }

    /// Forgets the position until the writer has read from the stream again.
    pub(super) fn forget(&self) {
        let mut known = self.known.lock();
        known.position = None;
        known.round.0 += 1;
        drop(known);
        self.changed.notify_waiters();
    }
}
