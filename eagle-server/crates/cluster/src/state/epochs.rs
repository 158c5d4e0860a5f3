//! Epochs: version numbers of the cluster's configuration. Of two claims to a slot, the one with the higher epoch
//! wins.

use super::effect::LogLevel;
use super::moves::MoveEvent;
use super::node::NodeKey;
use super::open::ClusterState;

impl ClusterState {
    /// Takes note of an epoch in use. It is saved, so that this node does not use the same epoch again after a crash.
    pub(super) fn witness_epoch(&mut self, epoch: u64) {
        if epoch > self.current_epoch {
            self.current_epoch = epoch;
            self.save(true);
        }
    }

    /// Begins a new epoch.
    pub(super) fn next_epoch(&mut self) -> u64 {
        self.current_epoch += 1;
        self.save(true);
        self.current_epoch
    }

    /// Two primaries have the same config epoch: the one with the smaller ID takes a new one. In the end all epochs
    /// are different, so of two claims to a slot one always wins.
    pub(super) fn resolve_collision(&mut self, other: NodeKey) {
        let other = self.node(other).id;
        if self.me().id >= other {
            return;
        }
        // Another node may serve some of this node's slots by now. If so, a new epoch must not take them back.
        let may_be_stale =
            !self.me().replicas.is_empty() || !self.moves().is_empty() || self.has_successor();
        if self.me().serves_slots() && may_be_stale {
            return self.notify_moves(MoveEvent::EpochCollision);
        }
        let epoch = self.next_epoch();
        self.me_mut().config_epoch = epoch;
        self.log(
            LogLevel::Verbose,
            format!("Config epoch collision with node {other}: mine is {epoch} now."),
        );
        self.pending.topology = true;
    }

    /// Takes a new config epoch without asking other nodes, for an administrator. Returns whether that was needed:
    /// not if this node already has the highest epoch, and it is not zero.
    pub(super) fn bump_epoch(&mut self) -> bool {
        let greatest = self
            .nodes
            .values()
            .map(|node| node.config_epoch)
            .fold(self.current_epoch, u64::max);
        if self.me().config_epoch != 0 && self.me().config_epoch == greatest {
            return false;
        }
        self.current_epoch = greatest;
        let epoch = self.next_epoch();
        self.me_mut().config_epoch = epoch;
        self.log(
            LogLevel::Notice,
            format!("New config epoch {epoch} without consensus."),
        );
        self.pending.topology = true;
        true
    }
}
