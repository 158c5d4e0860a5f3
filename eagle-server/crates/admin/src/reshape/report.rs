//! What one node reports about itself and its cluster.

use super::migrations::Migration;
use super::plan::{Node, Protocol, Site};
use crate::layout::Layout;
use crate::outcome::{Failure, counted, fail};
use crate::peer::Peer;
use crate::release::Release;
use eagle_cluster::config_file::OpenSlot;
use eagle_cluster::moves::parse_ranges;
use eagle_cluster::{NodeId, SlotSet};
use std::collections::BTreeSet;

pub(super) struct Report {
    pub node: Node,
    pub keys: u64,
    /// The nodes that it knows, and itself.
    pub known: BTreeSet<NodeId>,
    /// `cluster_state` is ok.
    pub is_up: bool,
    /// Only those of a primary.
    pub open_slots: Vec<(u16, OpenSlot)>,
    /// The slots that other nodes own, but in which this node still has keys. These keys may be outdated.
    pub stray_slots: SlotSet,
    /// Only the running migrations of a primary.
    pub migrations: Vec<Migration>,
}

impl Report {
    /// Also returns the node's view of its cluster, which is too large to keep for all nodes.
    pub fn read(peer: &mut Peer<'_>) -> Result<(Report, Layout), Failure> {
        let server = peer.section("server")?;
        let release = Release::of(&server);
        if !peer.section("cluster")?.is_cluster() {
            return fail(format!(
                "{} is not a cluster node; start it with `cluster-enabled yes`",
                peer.address
            ));
        }
        let protocol = Protocol::of(peer, release)?;
        // Before the slots are read: a migration that ends in between is then noticed, because its source lacks them.
        let mut migrations = protocol.map_or(Ok(Vec::new()), |protocol| protocol.list(peer))?;
        let layout = Layout::of(peer)?;
        let (line, announced) = (&layout.myself().line, &layout.myself().address);
        let ip = announced.ip();
        let ip = ip.ok_or_else(|| format!("{announced} has no IP address"))?;
        let is_primary = line.primary.is_none();
        migrations.retain(|migration| is_primary && migration.is_running());
        let has_password = peer
            .setting("requirepass")?
            .is_some_and(|value| !value.is_empty());
        let cluster_info = peer.cluster_info()?;
        let node = Node {
            id: line.id,
            address: peer.address.clone(),
            site: Site {
                zone: server.text("availability_zone").to_owned(),
                machine: ip.to_string(),
            },
            ports: (line.port, line.cport),
            release,
            protocol,
            primary: line.primary,
            slots: line.slots.clone(),
            is_synced: peer.section("replication")?.is_linked(),
            lacks_login: has_password && peer.setting("masterauth")? == Some(Vec::new()),
            is_witness: cluster_info.text("cluster_witness") == "yes",
            replicas_vote: cluster_info.text("cluster_replicas_vote") == "yes",
            is_lossless: !cluster_info.text("cluster_lossless_state").is_empty()
                || (peer.setting("cluster-lossless")?).is_some_and(|mode| mode == b"auto"),
            is_dead: false,
        };
        let report = Report {
            node,
            keys: peer.section("keyspace")?.keys(),
            known: layout.members.iter().map(|member| member.line.id).collect(),
            is_up: cluster_info.text("cluster_state") == "ok",
            open_slots: (line.open_slots.iter().copied().filter(|_| is_primary)).collect(),
            stray_slots: parse_ranges(cluster_info.text("cluster_stray_slots")).unwrap_or_default(),
            migrations,
        };
        Ok((report, layout))
    }

    /// Fails if the node has keys outside of a shard, or knows nodes other than `companions`.
    pub fn check_unused(&self, companions: &BTreeSet<NodeId>) -> Result<(), Failure> {
        let address = &self.node.address;
        if self.has_stray_keys() {
            let keys = counted(self.keys, "key");
            return fail(format!("{address} has {keys}; a new node must be empty"));
        }
        match self.known.difference(companions).count() {
            0 => Ok(()),
            count => fail(format!(
                "{address} belongs to a cluster with {}; a new node must be empty",
                counted(count as u64, "other node")
            )),
        }
    }

    /// Whether the node has keys that belong neither to its slots, nor to a primary, nor to a move.
    pub fn has_stray_keys(&self) -> bool {
        let is_importing = !self.open_slots.is_empty() || !self.migrations.is_empty();
        self.keys > 0 && self.node.primary.is_none() && self.node.slots.is_empty() && !is_importing
    }
}
