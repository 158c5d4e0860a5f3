//! Telling a new replica which slots are being moved key by key, if this node sends CLUSTER SETSLOT to replicas.
//!
//! A replica that was not there at the time lacks these commands, and so does a former primary. If it were elected, it would
//! answer for keys that have left, or send clients away from keys that have arrived. So the commands are sent again.

use crate::command::service::lossless_settings;
use crate::node::Node;
use crate::repl::Phase;
use crate::session::PausedBy;
use eagle_base::clock::steady_ms;
use eagle_base::propagation::request;
use eagle_cluster::Cluster;
use eagle_cluster::config_file::OpenSlot;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Whether replicas get each CLUSTER SETSLOT, also one without a TIMEOUT.
pub(in crate::command) fn shares_open_slots(node: &Node) -> bool {
    node.dialect().sends_set_slot_to_replicas
        || lossless_settings::is_on(&node.config.load())
        || (node.cluster.as_ref()).is_some_and(|cluster| cluster.gate().is_on())
}

/// Closes all slots at a replica that has loaded a snapshot, and so may have missed the end of a move. Its primary sends the open ones again.
pub(super) fn forget(node: &Node, cluster: &Arc<Cluster>) {
    if shares_open_slots(node) {
        cluster.act(|state, now_ms| {
            for slot in state.open_slots().into_keys() {
                state.follow_set_slot(slot.to_string().as_bytes(), &[b"STABLE"], now_ms);
            }
        });
    }
}

/// What the replicas were told.
#[derive(Default)]
pub(super) struct Repeated {
    /// The client IDs of the replicas.
    replicas: Vec<u64>,
    /// A command goes to the replicas before it applies here, so a repeated command may follow one that has outdated it.
    /// These slots are therefore watched until they are closed, and each change is sent again.
    slots: BTreeMap<u16, OpenSlot>,
}

impl Repeated {
    /// Sends the open slots if there is a new replica, and changes of the slots that were sent before.
    pub fn renew(&mut self, node: &Node, cluster: &Cluster) {
        // During a failover the stream must not grow, as its length has been announced.
        if !shares_open_slots(node)
            || node
                .clients
                .pause
                .is_asked_by(PausedBy::Failover, steady_ms())
        {
            return;
        }
        if node.replication.following.is_replica() || cluster.topology().my_primary().is_some() {
            *self = Repeated::default();
            return;
        }
        let replicas = node.replication.replicas.all();
        let online = replicas
            .iter()
            .filter(|one| one.phase() == Phase::Online && one.takes_set_slot());
        let online: Vec<u64> = online.map(|replica| replica.client.id).collect();
        let has_new = online.iter().any(|id| !self.replicas.contains(id));
        self.replicas = online;
        if !has_new && self.slots.is_empty() {
            return;
        }
        let mut open = cluster.look(|state| state.open_slots());
        open.retain(|slot, _| has_new || self.slots.contains_key(slot));
        for slot in self.slots.keys().filter(|slot| !open.contains_key(slot)) {
            send(node, *slot, &[b"STABLE"]);
        }
        for (slot, end) in &open {
            match end {
                _ if !has_new && self.slots.get(slot) == Some(end) => {}
                OpenSlot::MigratingTo(id) => send(node, *slot, &[b"MIGRATING", id.as_bytes()]),
                OpenSlot::ImportingFrom(id) => send(node, *slot, &[b"IMPORTING", id.as_bytes()]),
            }
        }
        self.slots = open;
    }
}

fn send(node: &Node, slot: u16, action: &[&[u8]]) {
    let (slot, mut bytes) = (slot.to_string(), Vec::new());
    let command: [&[u8]; 3] = [b"CLUSTER", b"SETSLOT", slot.as_bytes()];
    request(&mut bytes, &[&command[..], action].concat());
    node.keyspace.append_apart(&bytes);
}
