//! The nodes that a plan is carried out on, and waiting until they agree.

use super::plan::{Cluster, Node};
use crate::access::Access;
use crate::layout::{AGREE_TIMEOUT, Layout, Member};
use crate::outcome::{Failure, fail};
use crate::peer::Peer;
use crate::waiting::wait_for_running;
use eagle_cluster::NodeId;
use std::time::{Duration, Instant};

/// How long news may take by itself, before its node is asked to tell it.
const TELL_AFTER: Duration = Duration::from_millis(200);
/// How long it takes until a node is asked to tell it again.
pub(super) const TELL_AGAIN_AFTER: Duration = Duration::from_secs(2);

pub(super) struct Nodes<'a> {
    pub access: &'a Access,
    /// The cluster after the steps that are done.
    pub cluster: Cluster,
}

impl<'a> Nodes<'a> {
    pub fn peer(&self, id: NodeId) -> Peer<'a> {
        Peer::node(&self.cluster.node(id).address, self.access)
    }

    /// Each living node, with a connection to it.
    pub fn peers(&self) -> Vec<(&Node, Peer<'a>)> {
        let living = self.cluster.living();
        living.map(|node| (node, self.peer(node.id))).collect()
    }

    /// Waits until each node's view of `subject` satisfies `is_known`.
    ///
    /// Not every change is broadcast, and the next heartbeat may be half a node timeout away. CLUSTER MEET sends one at once,
    /// also to a node that is known.
    pub fn wait_until_all_know(
        &self,
        subject: NodeId,
        what: &str,
        is_known: impl Fn(&Member) -> bool,
    ) -> Result<(), Failure> {
        let (mut teller, mut ignorant) = (self.peer(subject), self.peers());
        let mut tell_at = Instant::now() + TELL_AFTER;
        let what = format!("all nodes to know {what} of {}", teller.address);
        wait_for_running(&what, AGREE_TIMEOUT, || {
            ignorant.retain_mut(|(_, peer)| {
                !Layout::of(peer).is_ok_and(|view| view.find(subject).is_some_and(&is_known))
            });
            let Some((first, peer)) = ignorant.first_mut() else {
                return Ok(());
            };
            let (first, answer) = (*first, peer.cluster_info());
            if Instant::now() >= tell_at {
                tell_at = Instant::now() + TELL_AGAIN_AFTER;
                for (node, _) in ignorant.iter().filter(|(node, _)| node.id != subject) {
                    greet(&mut teller, node)?;
                }
            }
            answer?;
            fail(format!("{} does not yet", first.address))
        })
    }

    /// Waits until no CLUSTER MEET is under way. A late one would bring back a forgotten node, or news that is outdated.
    pub fn wait_for_handshakes(&self) -> Result<(), Failure> {
        for (node, mut peer) in self.peers() {
            wait_for_running("the nodes to end their handshakes", AGREE_TIMEOUT, || {
                let known = peer.cluster_info()?.number("cluster_known_nodes");
                match Layout::of(&mut peer)?.members.len() as u64 == known {
                    true => Ok(()),
                    false => fail(format!("{} has one under way", node.address)),
                }
            })?;
        }
        Ok(())
    }
}

/// Makes a node send CLUSTER MEET to another.
pub(super) fn greet(peer: &mut Peer<'_>, other: &Node) -> Result<(), Failure> {
    let (port, bus_port) = (other.ports.0.to_string(), other.ports.1.to_string());
    peer.call(&["CLUSTER", "MEET", &other.site.machine, &port, &bus_port])
        .map(drop)
}
