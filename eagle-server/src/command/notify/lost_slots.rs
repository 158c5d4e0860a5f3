//! Tells clients that watch or cache keys when slots leave this shard. This node sees no further change of keys in
//! those slots, so all such keys count as changed, also those that do not exist.

use crate::node::Node;
use eagle_cluster::{NodeId, SlotSet, Topology};
use parking_lot::Mutex;

/// The slots of this node's shard at the last notification, and the primary that this node followed.
pub(crate) struct ServedSlots(Mutex<(SlotSet, Option<NodeId>)>);

impl ServedSlots {
    pub(crate) fn of(topology: &Topology) -> ServedSlots {
        ServedSlots(Mutex::new((served(topology), primary(topology))))
    }

    /// Notifies clients of the slots that have left since the last call. Call it for each new topology, in order: a
    /// slot may leave and return.
    pub(crate) fn follow(&self, node: &Node, topology: &Topology) {
        let now = served(topology);
        let (mut lost, followed) =
            std::mem::replace(&mut *self.0.lock(), (now.clone(), primary(topology)));
        lost.subtract(&now);
        if !lost.is_empty() {
            node.clients.watch.touch_slots(|slot| lost.contains(slot));
        }
        node.tell_caches(|tracking, to| {
            // Keys that were read through forwarding may have changed their node too.
            tracking.lose_slots(|slot| !now.contains(slot), to);
            if !lost.is_empty() {
                tracking.invalidate_broadcasts(to);
            }
            // Clients may have read changes at that primary which never get here.
            if followed.is_some() && followed != primary(topology) {
                tracking.invalidate_other_nodes(to);
            }
        });
        node.peers.relay.look();
    }
}

fn primary(topology: &Topology) -> Option<NodeId> {
    Some(topology.node(topology.my_primary()?).id)
}

fn served(topology: &Topology) -> SlotSet {
    let all = SlotSet::full();
    all.iter()
        .filter(|slot| topology.is_my_shards(*slot))
        .collect()
}
