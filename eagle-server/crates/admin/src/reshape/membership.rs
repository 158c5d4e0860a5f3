//! The steps that change which nodes a cluster has, and their roles.

use super::nodes::{Nodes, TELL_AGAIN_AFTER, greet};
use super::plan::Node;
use crate::layout::{
    AGREE_TIMEOUT, Layout, Member, give_epoch, slots_named, wait_until_all_have_met,
};
use crate::outcome::{Failure, Progress, counted, fail};
use crate::peer::{Peer, part, request};
use crate::waiting::{self, wait_for_running};
use eagle_cluster::{NodeId, SlotSet};
use eagle_core::text::human_bytes::human_bytes;
use std::collections::BTreeSet;
use std::time::Instant;

/// A primary that has sent this many snapshots for each of its replicas is assumed to send the next one in vain too.
const SNAPSHOTS_MAX: u64 = 3;

pub(super) fn assign(nodes: &Nodes<'_>, id: NodeId, slots: &SlotSet) -> Result<(), Failure> {
    let mut peer = nodes.peer(id);
    let position = nodes.cluster.nodes.iter().take_while(|node| node.id != id);
    give_epoch(&mut peer, position.count() as u32 + 1)?;
    for (first, last) in slots.ranges() {
        peer.call(&[
            "CLUSTER",
            "ADDSLOTSRANGE",
            &first.to_string(),
            &last.to_string(),
        ])?;
    }
    Ok(())
}

/// Lets each pair of nodes meet directly, because gossip would take many seconds.
pub(super) fn meet(nodes: &Nodes<'_>) -> Result<(), Failure> {
    let (mut peers, mut greet_at) = (nodes.peers(), Instant::now());
    wait_for_running("all nodes to meet", AGREE_TIMEOUT, || {
        let is_due = Instant::now() >= greet_at;
        let (mut greeted, mut gap) = (BTreeSet::new(), None);
        // New nodes come last, and greet first: they reach the cluster, which learns their addresses from that.
        for (node, peer) in peers.iter_mut().rev() {
            let view = Layout::of(peer)?;
            for other in nodes
                .cluster
                .living()
                .filter(|other| view.find(other.id).is_none())
            {
                gap.get_or_insert((*node, other));
                if is_due && !greeted.contains(&(other.id, node.id)) {
                    greet(peer, other)?;
                    greeted.insert((node.id, other.id));
                }
            }
        }
        if is_due {
            greet_at = Instant::now() + TELL_AGAIN_AFTER;
        }
        gap.map_or(Ok(()), |(node, other)| {
            for (member, peer) in &mut peers {
                let is_in_gap = member.id == node.id || member.id == other.id;
                if is_in_gap && peer.cluster_info()?.number("cluster_bus_links_refused") > 0 {
                    return fail(format!(
                        "{} has not met {}, and {} has refused links; the password or the `cluster-bus-secret` must be the \
                         same on both. For Redis and Valkey, first send CLUSTER ADMIT-FOREIGN to each EagleDB node",
                        node.address, other.address, member.address
                    ));
                }
            }
            fail(format!(
                "{} has not reached the bus of {} (port {}); firewalls must admit it, and `tls-cluster` must be the \
                 same on both",
                node.address, other.address, other.ports.1
            ))
        })
    })?;
    for owner in nodes.cluster.owners() {
        nodes.wait_until_all_know(owner.id, "the slots", |seen| !seen.line.slots.is_empty())?;
    }
    Ok(())
}

pub(super) fn replicate(nodes: &Nodes<'_>, pairs: &[(NodeId, NodeId)]) -> Result<(), Failure> {
    for (replica, primary) in pairs {
        let mut peer = nodes.peer(*replica);
        let what = format!("{} to become a replica", peer.address);
        wait_for_running(&what, AGREE_TIMEOUT, || {
            match Layout::of(&mut peer)?.myself().line.primary {
                Some(present) if present == *primary => return Ok(()),
                // A replica deletes its data, so its present primary must have them.
                Some(_) => check_served_without(nodes, &[*replica])?,
                // A primary refuses by itself if it has slots or keys.
                None => {}
            }
            peer.call(&["CLUSTER", "REPLICATE", &primary.to_string()])
                .map(drop)
        })?;
    }
    for (replica, primary) in pairs {
        nodes.wait_until_all_know(*replica, "the role", |seen| {
            seen.line.primary == Some(*primary)
        })?;
        wait_until_synced(&mut nodes.peer(*replica), &mut nodes.peer(*primary))?;
    }
    Ok(())
}

pub(super) fn detach(nodes: &Nodes<'_>, id: NodeId) -> Result<(), Failure> {
    // The replica deletes its data, so its primary must have them.
    check_served_without(nodes, &[id])?;
    nodes
        .peer(id)
        .call(&["CLUSTER", "REPLICATE", "NO", "ONE"])?;
    nodes.wait_until_all_know(id, "the role", |seen| seen.line.primary.is_none())
}

/// Waits until the replica has its primary's data, for as long as a synchronisation is under way.
fn wait_until_synced(replica: &mut Peer<'_>, primary: &mut Peer<'_>) -> Result<(), Failure> {
    let snapshots_before = primary.section("stats")?.number("sync_full");
    let (mut active_at, mut progress) = (Instant::now(), Progress::begin());
    loop {
        let (own, theirs) = (replica.info()?, primary.info()?);
        if own.is_linked() && own.text("master_replid") == theirs.text("master_replid") {
            return Ok(());
        }
        let is_receiving = own.number("master_sync_in_progress") + own.number("loading") > 0;
        let mut links = theirs.numbered("slave");
        if is_receiving || links.any(|(_, link)| part(link, "state") != "online") {
            active_at = Instant::now();
        }
        let snapshots = theirs.number("sync_full").saturating_sub(snapshots_before);
        let is_in_vain = snapshots > SNAPSHOTS_MAX * theirs.number("connected_slaves").max(1);
        if own.is_primary() || is_in_vain || active_at.elapsed() > AGREE_TIMEOUT {
            return fail(format!(
                "{} does not get the data of {}; its log says why. Check `masterauth`, `tls-replication`, and its \
                 free memory",
                replica.address, primary.address
            ));
        }
        progress.show(|| {
            let received = human_bytes(own.number("master_sync_read_bytes"));
            let keys = counted(theirs.keys(), "key");
            format!(
                "{} is synchronising {keys}: {received} received",
                replica.address
            )
        });
        waiting::pause()?;
    }
}

pub(super) fn hand_over(nodes: &Nodes<'_>, primary: NodeId, heir: NodeId) -> Result<(), Failure> {
    let mut former = nodes.peer(primary);
    wait_until_synced(&mut nodes.peer(heir), &mut former)?;
    nodes.wait_until_all_know(heir, "the role", |seen| seen.line.primary == Some(primary))?;
    nodes.wait_for_handshakes()?;
    let layout = Layout::of(&mut former)?;
    let (Some(successor), false) = (layout.find(heir), layout.myself().line.slots.is_empty())
    else {
        return fail(format!("{} has stopped being a primary", former.address));
    };
    wait_until_all_have_met(&layout.members.iter().collect::<Vec<_>>(), nodes.access)?;
    layout.hand_over(nodes.access, layout.myself(), successor)
}

/// Removes nodes from the cluster, and resets those that are alive. They are reset last, so that they can still be recognised
/// by the nodes that they know if this is interrupted.
pub(super) fn forget(nodes: &Nodes<'_>, ids: &[NodeId]) -> Result<(), Failure> {
    let (mut leaving, mut staying): (Vec<_>, Vec<_>) =
        (nodes.peers().into_iter()).partition(|(node, _)| ids.contains(&node.id));
    nodes.wait_for_handshakes()?;
    wait_for_running("the nodes to be unused", AGREE_TIMEOUT, || {
        leaving
            .iter_mut()
            .try_for_each(|(_, peer)| check_unused(peer))?;
        check_served_without(nodes, ids)
    })?;
    if nodes.cluster.living().any(|node| node.is_lossless) {
        // The voters that stay must have each shard's record before the next voter leaves. A witness helps to drop the replicas.
        let is_dead = |id: &NodeId| nodes.cluster.node(*id).is_dead;
        let dead: Vec<NodeId> = ids.iter().copied().filter(is_dead).collect();
        forget_at(&mut staying, &dead)?;
        leaving.sort_by_key(|(node, _)| node.is_witness);
        for (node, _) in &leaving {
            wait_for_voters(&mut staying)?;
            forget_at(&mut staying, &[node.id])?;
        }
        wait_for_voters(&mut staying)?;
    }
    forget_at(&mut staying, ids)?;
    for (node, peer) in &mut leaving {
        wait_for_running(
            &format!("{} to be reset", node.address),
            AGREE_TIMEOUT,
            || {
                check_unused(peer)?;
                check_served_without(nodes, ids)?;
                peer.call(&["CLUSTER", "RESET", "HARD"])
            },
        )?;
    }
    Ok(())
}

fn forget_at(staying: &mut [(&Node, Peer<'_>)], ids: &[NodeId]) -> Result<(), Failure> {
    // Gossip may bring a node to one that did not know it, until a whole round finds it nowhere.
    wait_for_running("all nodes to forget them", AGREE_TIMEOUT, || {
        let mut outcome = Ok(());
        for (node, peer) in staying.iter_mut() {
            let view = Layout::of(peer)?;
            let known: Vec<&Member> = ids.iter().filter_map(|id| view.find(*id)).collect();
            // Without its owner, the slots would be unserved at this node.
            if let Some(owner) = known.iter().find(|known| !known.line.slots.is_empty()) {
                return fail(format!(
                    "{} takes {} for an owner of slots",
                    node.address, owner.address
                ));
            }
            if !known.is_empty() {
                let forget =
                    |known: &&Member| request(&["CLUSTER", "FORGET", &known.line.id.to_string()]);
                peer.call_all(0, known.iter().map(forget))?;
                outcome = fail(format!("{} has heard of them again", node.address));
            }
        }
        outcome
    })
}

/// Waits until the present voters keep the record of each lossless shard.
fn wait_for_voters(staying: &mut [(&Node, Peer<'_>)]) -> Result<(), Failure> {
    wait_for_running(
        "lossless failover to follow the voters",
        AGREE_TIMEOUT,
        || {
            for (node, peer) in staying.iter_mut() {
                if peer.cluster_info()?.text("cluster_lossless_voters") == "changing" {
                    return fail(format!(
                        "{} waits for its voters; `cluster status` names the cause",
                        node.address
                    ));
                }
            }
            Ok(())
        },
    )
}

/// Fails if the node is a primary with slots or keys.
fn check_unused(peer: &mut Peer<'_>) -> Result<(), Failure> {
    let view = Layout::of(peer)?;
    let own = &view.myself().line;
    if !own.slots.is_empty() {
        return fail(format!("{} has {}", peer.address, slots_named(&own.slots)));
    }
    match peer.section("keyspace")?.keys() {
        keys @ 1.. if own.primary.is_none() => {
            fail(format!("{} has {}", peer.address, counted(keys, "key")))
        }
        _ => Ok(()),
    }
}

/// Fails unless primaries other than `spared` answer for all slots, and have none of them open.
fn check_served_without(nodes: &Nodes<'_>, spared: &[NodeId]) -> Result<(), Failure> {
    let mut unserved = SlotSet::full();
    for (node, mut peer) in nodes.peers() {
        if spared.contains(&node.id) {
            continue;
        }
        let view = Layout::of(&mut peer)?;
        let own = &view.myself().line;
        if let (None, Some((slot, _))) = (own.primary, own.open_slots.first()) {
            return fail(format!(
                "slot {slot} is migrating from or to {}",
                node.address
            ));
        }
        unserved.subtract(&own.slots);
    }
    match unserved.is_empty() {
        true => Ok(()),
        false => fail(format!("no other node serves {}", slots_named(&unserved))),
    }
}
