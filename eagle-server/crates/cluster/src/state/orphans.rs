//! Replica migration: spare replicas move to primaries that have lost all theirs.
//!
//! A primary with slots is an orphan if it had replicas and none of them works now. After five seconds one replica
//! moves to the orphan: the one with the smallest ID, from the primaries with the most working replicas. Its old
//! primary must keep at least `cluster-migration-barrier` working replicas.

use super::effect::LogLevel;
use super::node::{Node, NodeKey};
use super::open::ClusterState;
use crate::NodeFlags;

const DELAY_MS: u64 = 5000;

impl ClusterState {
    /// Moves this node to an orphan, if it is the chosen replica.
    pub(super) fn tick_orphans(&mut self) {
        let primary = self.me().primary;
        let Some(primary) = primary.filter(|_| self.config.allow_replica_migration) else {
            self.orphans.clear();
            return;
        };
        let primaries = self.nodes.iter().filter(|(_, node)| node.is_primary());
        let counted: Vec<(NodeKey, usize)> = primaries
            .map(|(key, node)| (*key, self.working_replicas(node).count()))
            .collect();
        let now_ms = self.now_ms;
        let mut before = std::mem::take(&mut self.orphans);
        for (key, _) in counted.iter().filter(|(_, replicas)| *replicas == 0) {
            let node = self.node(*key);
            let had_replicas = node.flags.contains(NodeFlags::MIGRATE_TO);
            if had_replicas && node.slot_count > 0 && !node.is_failed() {
                self.orphans
                    .insert(*key, before.remove(key).unwrap_or(now_ms));
            }
        }
        let due = |since_ms: &u64| now_ms.saturating_sub(*since_ms) > DELAY_MS;
        let orphan = self.orphans.iter().find(|(_, since_ms)| due(since_ms));
        let Some((orphan, _)) = orphan.filter(|_| self.health.ok) else {
            return;
        };
        let orphan = *orphan;
        let most = counted.iter().map(|(_, replicas)| *replicas).max();
        let most = most.unwrap_or(0).max(2);
        let richest = counted.iter().filter(|(_, replicas)| *replicas == most);
        let spare = richest.flat_map(|(key, _)| self.working_replicas(self.node(*key)));
        let goes = spare.min_by_key(|replica| replica.id);
        let is_me = goes.is_some_and(|replica| replica.id == self.me().id);
        let kept = self.working_replicas(self.node(primary));
        let kept = kept.filter(|replica| !replica.is_unreachable()).count();
        if is_me && kept > self.config.migration_barrier {
            let id = self.named(orphan);
            let role = self.config.dialect.primary_in_log;
            self.log(
                LogLevel::Warning,
                format!("Migrating to orphaned {role} {id}"),
            );
            self.become_replica_of(orphan, false);
        }
    }

    fn working_replicas(&self, primary: &Node) -> impl Iterator<Item = &Node> {
        let replicas = primary.replicas.iter().map(|key| self.node(*key));
        replicas.filter(|replica| !replica.is_failed())
    }
}
