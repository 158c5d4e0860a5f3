//! Prepares EagleDB nodes for a cluster that also has nodes of Redis or Valkey. It sends them CLUSTER ADMIT-FOREIGN, which suspends their
//! bus secret and lossless failover.
//!
//! This command does not undo that. Each node resumes both features by itself, because the Redis or Valkey nodes may leave the cluster long
//! after this command has ended.

use super::checks::{Findings, Known, flags_of};
use crate::access::Access;
use crate::layout::Member;
use crate::outcome::{Failure, say};
use crate::peer::Peer;
use crate::release::Release;
use eagle_cluster::NodeId;
use std::cell::Cell;

/// The EagleDB nodes that must suspend their bus secret or lossless failover while nodes of Redis or Valkey are in the cluster.
pub struct Mixing {
    nodes: Vec<NodeId>,
    has_begun: Cell<bool>,
}

fn has_secret(node: &mut Peer<'_>) -> Result<bool, Failure> {
    let secret = node.setting("cluster-bus-secret")?;
    Ok(secret.is_some_and(|secret| !secret.is_empty()))
}

impl Mixing {
    /// Checks that `members` can form one cluster, and finds the nodes that need CLUSTER ADMIT-FOREIGN for that.
    pub fn plan(
        members: &[&Member],
        access: &Access,
        findings: &mut Findings,
    ) -> Result<Mixing, Failure> {
        let (mut own, mut is_mixed) = (Vec::new(), false);
        for member in members {
            let mut node = Peer::node(&member.address, access);
            match Release::of(&node.info()?) {
                Release::EagleDb => own.push((member.line.id, node)),
                _ => is_mixed = true,
            }
        }
        let (mut nodes, mut locked, mut without_secret) = (Vec::new(), None, None);
        for (id, node) in &mut own {
            let (address, info) = (node.address.clone(), node.cluster_info()?);
            let needs_secret = has_secret(node)? && node.is_on("cluster-bus-secret-required")?;
            let is_lossless = !info.text("cluster_lossless_state").is_empty();
            let is_admitting = info.text("cluster_admits_foreign") == "yes";
            if needs_secret {
                locked = Some(address.clone());
            } else if !has_secret(node)? {
                without_secret = Some(address.clone());
            }
            if !is_mixed || !(needs_secret || is_lossless || is_admitting) {
                continue;
            }
            nodes.push(*id);
            if matches!(flags_of(node, "cluster|admit-foreign")?, Known::No) {
                findings.obstacle(format!(
                    "{address} has a bus secret or lossless failover, which Redis and Valkey lack. Upgrade it, or set \
                     `cluster-bus-secret \"\"` and `cluster-lossless no` there"
                ));
            } else if node.is_on("cluster-bus-port-protected-mode")?
                && !node.is_on("tls-cluster")?
            {
                findings.obstacle(format!(
                    "Redis and Valkey cannot prove the bus secret, on which `cluster-bus-port-protected-mode` insists at {address}"
                ));
            } else if is_lossless
                && node
                    .setting("cluster-lossless")?
                    .is_some_and(|it| it == b"no")
            {
                findings.warning(format!(
                    "{address} has lossless failover only from its shard. It ends now, and returns only under a primary with \
                     `cluster-lossless`."
                ));
            }
        }
        if let (Some(locked), Some(other)) = (locked, without_secret) {
            findings.obstacle(format!(
                "`cluster-bus-secret` is set at {locked}, but not at {other}. A node derives one from its password"
            ));
        }
        if !nodes.is_empty() {
            findings.warning(
                "while nodes of Redis or Valkey are in the cluster, EagleDB's nodes require no bus secret, and a failover can lose \
                 acknowledged writes."
                    .to_owned(),
            );
        }
        let has_begun = Cell::new(false);
        Ok(Mixing { nodes, has_begun })
    }

    /// Sends CLUSTER ADMIT-FOREIGN to `member` if it needs it. Call this shortly before `member` meets a node of Redis or Valkey, because
    /// `member` waits only a short time for such a node.
    pub fn prepare(&self, member: &Member, access: &Access) -> Result<(), Failure> {
        if self.nodes.contains(&member.line.id) {
            Peer::new(&member.address, access).call(&["CLUSTER", "ADMIT-FOREIGN"])?;
            self.has_begun.set(true);
        }
        Ok(())
    }

    pub fn tell(&self) {
        if self.has_begun.get() {
            say(
                "EagleDB's nodes get their bus secret and lossless failover back once their cluster has no node of Redis or Valkey.",
            );
        }
    }
}
