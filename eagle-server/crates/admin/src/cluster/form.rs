//! Creating a cluster from new nodes, and waiting until it works.

use super::READY_TIMEOUT;
use super::manifest::Manifest;
use super::settings::Settings;
use crate::layout::{Layout, give_epoch};
use crate::outcome::{Failure, fail};
use crate::peer::Peer;
use crate::waiting::wait_for;

pub const SLOTS: u16 = 16384;

/// Checks whether an earlier run has completed `form`. Returns the port of the first node that knows an owner for every slot, or `None` if
/// there is no such node.
pub fn formed_node(settings: &Settings, ports: &[u16]) -> Result<Option<u16>, Failure> {
    for port in ports {
        let info = settings.peer(*port).cluster_info()?;
        if info.number("cluster_slots_assigned") == u64::from(SLOTS) {
            return Ok(Some(*port));
        }
    }
    Ok(None)
}

/// Connects the nodes, assigns a primary to each replica, and distributes the slots evenly. Slots come last: if all
/// have owners, everything else is done too. Steps that an interrupted earlier run has done are kept.
pub fn form(settings: &Settings, manifest: &Manifest) -> Result<(), Failure> {
    for (epoch, port) in (1u32..).zip(manifest.ports()) {
        give_epoch(&mut settings.peer(port), epoch)?;
    }
    let first = manifest.base_port.to_string();
    for port in manifest.ports().skip(1) {
        settings
            .peer(port)
            .call(&["CLUSTER", "MEET", "127.0.0.1", &first])?;
    }
    let primaries: Vec<u16> = manifest.ports().take(manifest.nodes.into()).collect();
    let is_replica = |port: &u16| Some(*port) != manifest.witness_port();
    let replicas = || manifest.ports().skip(primaries.len()).filter(is_replica);
    for (replica, primary) in replicas().zip(primaries.iter().cycle()) {
        let id = settings.peer(*primary).text(&["CLUSTER", "MYID"])?;
        let mut replica = settings.peer(replica);
        wait_for("a replica to know its primary", READY_TIMEOUT, || {
            replica.call(&["CLUSTER", "REPLICATE", &id])
        })?;
    }
    for (index, port) in (0u32..).zip(&primaries) {
        deal_out(&mut settings.peer(*port), index, u32::from(manifest.nodes))?;
    }
    for replica in replicas() {
        let mut replica = settings.peer(replica);
        wait_for("the replicas", READY_TIMEOUT, || check_link(&mut replica))?;
    }
    Ok(())
}

/// Fails if the node is a replica without a link to its primary.
pub(super) fn check_link(node: &mut Peer<'_>) -> Result<(), Failure> {
    let is_replica = Layout::of(node)?.myself().line.primary.is_some();
    match !is_replica || node.section("replication")?.is_linked() {
        true => Ok(()),
        false => fail(format!(
            "{} does not reach its primary; its log says why",
            node.address
        )),
    }
}

fn deal_out(node: &mut Peer<'_>, index: u32, count: u32) -> Result<(), Failure> {
    if Layout::of(node)?.myself().line.slots.is_empty() {
        let bound = |index: u32| u32::from(SLOTS) * index / count;
        let (first, last) = (bound(index).to_string(), (bound(index + 1) - 1).to_string());
        node.call(&["CLUSTER", "ADDSLOTSRANGE", &first, &last])?;
    }
    Ok(())
}

/// Fails unless the node knows all others and reports `cluster_state:ok`.
pub fn check_ok(node: &mut Peer<'_>, manifest: &Manifest) -> Result<(), Failure> {
    let info = node.cluster_info()?;
    let (state, known) = (
        info.text("cluster_state"),
        info.number("cluster_known_nodes"),
    );
    match state == "ok" && known >= u64::from(manifest.node_count()) {
        true => Ok(()),
        false => fail(format!(
            "{} says cluster_state:{state}, and knows {known} of {} nodes",
            node.address,
            manifest.node_count()
        )),
    }
}
