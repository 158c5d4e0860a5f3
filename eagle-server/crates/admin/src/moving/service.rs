//! Handles a move between single servers in which one side is a *service*: a cluster with one shard that serves Sentinel clients
//! (`cluster-sentinel-name`).
//!
//! The primary of that shard takes the place of the single server in the move. It either replicates from the other side, or hands over to
//! it. In its own cluster, it stays the primary of its shard all the time.

use super::follow;
use crate::address::Address;
use crate::layout::Layout;
use crate::outcome::{Failure, fail, say};
use crate::peer::Peer;

pub struct Service<'a> {
    /// The working replicas of the shard that hold data.
    pub replicas: Vec<Peer<'a>>,
    /// The addresses of all its replicas, also of those that are failing.
    pub addresses: Vec<Address>,
}

impl<'a> Service<'a> {
    pub fn is_at(node: &mut Peer<'_>) -> Result<bool, Failure> {
        let name = node.setting("cluster-sentinel-name")?;
        Ok(name.is_some_and(|name| !name.is_empty()))
    }

    /// Finds the shard that `node` belongs to. Returns its replicas as a `Service`, and a connection to its primary. Fails unless the
    /// cluster has exactly one shard.
    pub fn of(mut node: Peer<'a>) -> Result<(Service<'a>, Peer<'a>), Failure> {
        let (layout, access) = (Layout::of(&mut node)?, node.access);
        let [primary] = layout.primaries().collect::<Vec<_>>()[..] else {
            return fail(format!(
                "the cluster of {} must have one shard; `cluster create` forms it, and --by-scan moves several",
                node.address
            ));
        };
        layout.check_slots_rest(access)?;
        let connect = |address: &Address| {
            let mut peer = Peer::node(address, access);
            // Send CLUSTER INFO first. Such a node accepts SLAVEOF and FAILOVER only on a connection that has asked about the cluster.
            peer.cluster_info().map(|_| peer)
        };
        let replicas = layout
            .replicas_of(primary.line.id)
            .filter(|it| !it.is_failing());
        let replicas = replicas.map(|replica| connect(&replica.address));
        let service = Service {
            replicas: replicas.collect::<Result<_, _>>()?,
            addresses: (layout.replicas_of(primary.line.id))
                .map(|it| it.address.clone())
                .collect(),
        };
        // If the given node is the primary, keep using the given address. It may be a tunnel, so that the announced address is unreachable.
        let is_given = primary.line.id == layout.myself().line.id;
        let address = if is_given {
            &node.address
        } else {
            &primary.address
        };
        Ok((service, connect(address)?))
    }

    /// Waits until the replicas have the data that `primary` has received. A failover before that would promote a replica without the data.
    pub fn wait_for_replicas(&mut self, primary: &mut Peer<'_>) -> Result<(), Failure> {
        for replica in &mut self.replicas {
            say(&format!(
                "{} replicates from {}",
                replica.address, primary.address
            ));
            follow::wait_until_whole(primary, replica)?;
        }
        Ok(())
    }
}
