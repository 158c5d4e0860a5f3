//! Manual failover (CLUSTER FAILOVER): a replica replaces its primary although that is up.
//!
//! ```text
//!   replica                                     primary
//!   CLUSTER FAILOVER ------- MFSTART ---------> pauses writes for a while
//!            <------ pings with flag PAUSED ---- with its final offset, once no write is in progress
//!   has everything: starts an election at once; nodes vote although the primary is up
//! ```
//!
//! Bus messages have offsets but no replication IDs. So a replica with different data may happen to be at the primary's offset. To rule
//! that out, the primary adds a PING to its replication stream when it pauses writes. That advances the offset, and the replica can reach
//! the new offset only by really replicating from this primary. This also works for replicas that run Redis or Valkey.
//!
//! With FORCE the primary is not asked. With TAKEOVER no other node is asked.

use super::admin::AdminError;
use super::effect::{Effect, LogLevel};
use super::lossless::LosslessEvent;
use super::node::NodeKey;
use super::open::ClusterState;
use crate::bus::{Body, Header, MessageFlags};
use crate::moves::Stage;

/// The variants of CLUSTER FAILOVER.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Takeover {
    /// The primary pauses writes, and the replica catches up before it starts the election.
    Agreed,
    /// FORCE: without asking the primary.
    Forced,
    /// TAKEOVER: without asking any node.
    Alone,
}

/// The present manual failover, if any.
#[derive(Debug, Default)]
pub(super) enum Manual {
    #[default]
    None,
    /// This primary will be replaced by a replica.
    Yields {
        replica: NodeKey,
        until_ms: u64,
        /// If the replica was ahead of this primary when it requested the failover, this is its offset. A replica cannot be ahead of its
        /// own primary, so its data must come from another replication history.
        foreign_offset: Option<u64>,
    },
    /// This replica will take over. `is_heir`: its primary has asked for that.
    Takes {
        until_ms: u64,
        is_ready: bool,
        is_heir: bool,
    },
}

impl ClusterState {
    /// `CLUSTER FAILOVER [FORCE | TAKEOVER]`.
    pub fn fail_over(&mut self, way: Takeover, now_ms: u64) -> Result<(), AdminError> {
        self.now_ms = now_ms;
        if self.me().is_primary() {
            return Err(AdminError::Refused(
                "You should send CLUSTER FAILOVER to a replica",
            ));
        }
        let Some(primary) = self.me().primary else {
            return Err(AdminError::Refused(
                "I'm a replica but my master is unknown to me",
            ));
        };
        if way == Takeover::Forced && self.is_asynchronous() {
            return Err(AdminError::Refused(
                "This replica is not synchronous, and may lack acknowledged writes. CLUSTER FAILOVER TAKEOVER accepts their loss",
            ));
        }
        // Refuse a TAKEOVER if this node's primary has itself become a replica, because it then has no slots to take. Its successor will
        // soon announce that it owns them.
        let successor = self.node(primary).primary.filter(|key| *key != self.myself);
        if way == Takeover::Alone && successor.is_some_and(|key| !self.node(key).is_unreachable()) {
            return Err(AdminError::Refused(
                "My master has just been replaced, and I do not follow its successor yet. Try again",
            ));
        }
        let link = self.node(primary).outbound;
        self.manual = Manual::Takes {
            until_ms: now_ms + self.config.manual_timeout_ms,
            is_ready: way == Takeover::Forced,
            is_heir: false,
        };
        match (way, link) {
            (Takeover::Alone, _) => {
                self.log(LogLevel::Warning, "Taking over the master (user request).");
                self.bump_epoch();
                let epoch = self.me().config_epoch;
                self.become_primary_in_place_of(primary, epoch, true);
                self.notify_lossless(LosslessEvent::TookOver);
            }
            (Takeover::Forced, _) => {
                self.log(LogLevel::Warning, "Forced failover user request accepted.");
                self.reset_election();
            }
            (Takeover::Agreed, Some(link)) if !self.node(primary).is_failed() => {
                self.log(LogLevel::Warning, "Manual failover user request accepted.");
                self.reset_election();
                // A primary accepts the request only from a node that it knows as its replica.
                self.send_ping(link);
                self.send(link, MessageFlags::default(), &Body::ManualFailoverStart);
            }
            (Takeover::Agreed, _) => {
                self.manual = Manual::None;
                return Err(AdminError::Refused(
                    "Master is down or failed, please use CLUSTER FAILOVER FORCE",
                ));
            }
        }
        Ok(())
    }

    fn reset_election(&mut self) {
        if let Some(epoch) = self.election.epoch() {
            let text = format!(
                "Failover election in progress for epoch {epoch}. Resetting the election for the new request."
            );
            self.log(LogLevel::Notice, text);
        }
        self.election.abandon();
    }

    /// A replica of this node asks to replace it.
    pub(super) fn on_manual_start(&mut self, replica: NodeKey) {
        if self.node(replica).primary != Some(self.myself) {
            return;
        }
        if !self.moves.slots_in(Stage::Granted).is_empty() {
            // The replica would serve slots that another node may take at any moment.
            let text = "Manual failover refused: slots of a migration are being handed over.";
            return self.log(LogLevel::Warning, text);
        }
        let id = self.named(replica);
        self.log(
            LogLevel::Warning,
            format!("Manual failover requested by replica {id}."),
        );
        let offset = self.node(replica).offset;
        let foreign_offset = match self.manual {
            _ if offset > self.replication.offset => Some(offset),
            Manual::Yields { foreign_offset, .. } => foreign_offset,
            _ => None,
        };
        self.manual = Manual::Yields {
            replica,
            foreign_offset,
            until_ms: self.now_ms + self.config.manual_timeout_ms,
        };
        // The pause lasts longer than the replica tries.
        let until_ms = self.now_ms + 2 * self.config.manual_timeout_ms;
        self.effect(Effect::PauseWrites(Some(until_ms)));
    }

    /// Whether this node has paused writes for a replica, and its offset is final.
    pub(super) fn has_paused(&self) -> bool {
        let Manual::Yields { foreign_offset, .. } = self.manual else {
            return false;
        };
        self.replication.is_still && foreign_offset != Some(self.replication.offset)
    }

    /// Updates whether this replica receives its primary's stream. Call this before [`Self::set_progress`].
    pub fn set_linked(&mut self, is_linked: bool) {
        self.is_linked = is_linked;
    }

    /// Checks whether the primary has sent its final offset, and whether this replica has reached it.
    pub(super) fn note_paused(&mut self, sender: NodeKey, header: &Header) {
        let is_final = header.message_flags.contains(MessageFlags::PAUSED);
        let is_my_primary = self.me().primary == Some(sender);
        // Equal offsets do not prove that this replica has the data of a Redis or Valkey primary. Such a primary adds no PING when it
        // pauses, and its offset does not advance while it has no backlog. So also require a working replication link, and at offset 0 a
        // completed synchronisation.
        let has_copy =
            self.is_linked && (header.offset != 0 || self.replication.data_age_ms.is_some());
        if let Manual::Takes { is_ready, .. } = &mut self.manual
            && !*is_ready
            && has_copy
            && is_final
            && is_my_primary
            && self.replication.offset == header.offset
        {
            *is_ready = true;
            self.log(
                LogLevel::Notice,
                "All master replication stream processed, manual failover can start.",
            );
        }
    }

    /// Whether this replica was asked to take over, and its time is not up.
    pub(super) fn takes_over(&self) -> bool {
        matches!(self.manual, Manual::Takes { .. })
    }

    /// Whether this replica must start an election although its primary is up.
    pub(super) fn is_called(&self) -> bool {
        matches!(self.manual, Manual::Takes { is_ready: true, .. })
    }

    pub(super) fn tick_manual(&mut self) {
        // Pings, and the answers to them, contain the primary's offset.
        let (until_ms, other) = match self.manual {
            Manual::None => return,
            Manual::Yields {
                replica, until_ms, ..
            } => (until_ms, self.replication.is_still.then_some(replica)),
            Manual::Takes {
                until_ms, is_ready, ..
            } => (until_ms, self.me().primary.filter(|_| !is_ready)),
        };
        if self.now_ms >= until_ms {
            self.log(LogLevel::Warning, "Manual failover timed out.");
            return self.end_manual();
        }
        if let Some(link) = other.and_then(|other| self.nodes.get(&other)?.outbound) {
            self.send_ping(link);
        }
    }

    /// Ends the manual failover, successful or not.
    pub(super) fn end_manual(&mut self) {
        if let Manual::Yields { .. } = std::mem::take(&mut self.manual) {
            self.effect(Effect::PauseWrites(None));
        }
    }
}
