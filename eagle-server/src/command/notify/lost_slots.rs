//! Telling clients that watch or cache keys that slots have left this shard. This node sees no further change of their
//! keys, so all of them count as changed, also those that do not exist.

use crate::node::Node;
use eagle_cluster::{SlotSet, Topology};
use parking_lot::Mutex;

/// The slots of this node's shard, as its clients last heard.
pub(crate) struct ServedSlots(Mutex<SlotSet>);

impl ServedSlots {
    pub(crate) fn of(topology: &Topology) -> ServedSlots {
        ServedSlots(Mutex::new(served(topology)))
    }

    /// Tells the clients of the slots that have left since the last call. Call it for each new topology, in order: a
    /// slot may leave and return.
    pub(crate) fn follow(&self, node: &Node, topology: &Topology) {
        let now = served(topology);
        let mut lost = std::mem::replace(&mut *self.0.lock(), now.clone());
        lost.subtract(&now);
        if !lost.is_empty() {
            node.watch.touch_slots(|slot| lost.contains(slot));
        }
        node.tell_caches(|tracking, to| {
            // Keys that were read through forwarding may have changed their node too.
            tracking.lose_slots(|slot| !now.contains(slot), to);
            if !lost.is_empty() {
                tracking.invalidate_broadcasts(to);
            }
        });
    }
}

fn served(topology: &Topology) -> SlotSet {
    let all = SlotSet::full();
    all.iter()
        .filter(|slot| topology.is_my_shards(*slot))
        .collect()
}
