//! The state of a FAILOVER: handing the role of primary over to a replica.

use eagle_base::config::special::PrimaryAddress;
use parking_lot::Mutex;
use std::time::Instant;

/// The arguments of FAILOVER.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Handover {
    /// The replica that must take over; otherwise the first one that has everything.
    pub target: Option<PrimaryAddress>,
    /// When to give up, or to force the failover.
    pub until: Option<Instant>,
    /// At the end of the time, the target takes over even if it lacks some data.
    pub is_forced: bool,
}

/// How far it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum HandoverPhase {
    #[default]
    None,
    /// Writes are paused until the replica has everything.
    Waiting,
    /// This node now follows the replica, which becomes the primary.
    InProgress,
}

impl HandoverPhase {
    /// The name in INFO.
    pub fn name(self) -> &'static str {
        match self {
            HandoverPhase::None => "no-failover",
            HandoverPhase::Waiting => "waiting-for-sync",
            HandoverPhase::InProgress => "failover-in-progress",
        }
    }
}

/// The present failover, if any. It changes only while all slots are locked, except when it succeeds.
#[derive(Default)]
pub struct Failover {
    present: Mutex<Option<(Handover, HandoverPhase)>>,
}

impl Failover {
    pub fn phase(&self) -> HandoverPhase {
        let present = self.present.lock();
        present
            .as_ref()
            .map_or(HandoverPhase::None, |(_, phase)| *phase)
    }

    /// The failover that still waits for a replica to have everything, if any.
    pub fn waiting(&self) -> Option<Handover> {
        let present = self.present.lock();
        let (handover, phase) = present.as_ref()?;
        (*phase == HandoverPhase::Waiting).then(|| handover.clone())
    }

    /// Begins to wait.
    pub fn begin(&self, handover: Handover) {
        *self.present.lock() = Some((handover, HandoverPhase::Waiting));
    }

    /// Continues with this replica as the new primary.
    pub fn proceed(&self, target: PrimaryAddress) {
        if let Some((handover, phase)) = &mut *self.present.lock() {
            (handover.target, *phase) = (Some(target), HandoverPhase::InProgress);
        }
    }

    /// Ends the failover; returns it and its phase.
    pub fn end(&self) -> Option<(Handover, HandoverPhase)> {
        self.present.lock().take()
    }
}
