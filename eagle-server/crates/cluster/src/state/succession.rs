//! Failovers that need not wait: after `SHUTDOWN FAILOVER`, and after an election was lost to another shard.

use super::effect::LogLevel;
use super::node::NodeKey;
use super::open::ClusterState;
use crate::NodeId;
use crate::bus::Header;

/// This node's primary has said that it shuts down, and wants to be replaced.
#[derive(Clone, Copy, Debug)]
pub(super) struct Farewell {
    primary: NodeKey,
    /// The primary's replication offset. Its writes are paused.
    offset: u64,
    until_ms: u64,
}

impl ClusterState {
    /// Call it for each FAIL message. A node sends one about itself only for `SHUTDOWN FAILOVER`.
    pub(super) fn note_farewell(&mut self, sender: NodeKey, header: &Header, failed: &NodeId) {
        if self.me().primary != Some(sender) || *failed != header.sender {
            return;
        }
        self.farewell = Some(Farewell {
            primary: sender,
            offset: header.offset,
            until_ms: self.now_ms + self.profile.manual_timeout_ms,
        });
        if self.config.replica_no_failover {
            let text = "Forced failover primary request accepted: this replica takes over unless another one can.";
            self.log(LogLevel::Notice, text);
        }
    }

    /// Whether this replica stands for election despite `cluster-replica-no-failover`: its primary has asked to be replaced, this
    /// replica has all its writes, and no replica without that setting has them.
    pub(super) fn is_last_resort(&self) -> bool {
        self.farewell.is_some_and(|farewell| {
            self.me().primary == Some(farewell.primary)
                && self.now_ms < farewell.until_ms
                && self.replication.offset >= farewell.offset
                && self
                    .rivals(farewell.primary)
                    .all(|rival| rival.offset < farewell.offset)
        })
    }

    /// Whether a node gets no routine pings for now. A replica takes its primary's ping as the sign that the primary is back, and
    /// gives up its election. Pings for a new epoch are still sent, so that rule keeps its purpose.
    pub(super) fn spares(&self, key: NodeKey) -> bool {
        self.now_ms < self.leaving_until_ms && self.node(key).primary == Some(self.myself)
    }

    /// Call it when a primary shows a new config epoch. If that primary has won the epoch of this node's election, this node
    /// cannot win it too. So the next attempt begins at once, and not after four node timeouts.
    pub(super) fn note_lost_epoch(&mut self, winner: NodeKey, config_epoch: u64) {
        let is_lost = self
            .election
            .epoch()
            .is_some_and(|epoch| epoch <= config_epoch);
        if is_lost && self.me().primary != Some(winner) {
            let winner = self.named(winner);
            let text =
                format!("Node {winner} has taken epoch {config_epoch}. Resetting the election.");
            self.log(LogLevel::Notice, text);
            self.election.abandon();
        }
    }
}
