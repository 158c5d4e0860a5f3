//! The server's own use of the position that `eagledb standby` keeps in a key.
//!
//! A position says that the data are a copy of an archive. That ends when a primary may take other writes, so the primary deletes it.
//! Only the last position of a promotion stays, until the promotion is complete.

use crate::command::notify::end::commit;
use crate::node::Node;
use eagle_admin::{StandbyPosition, position_key};
use eagle_base::clock::unix_ms;
use eagle_cluster::SLOT_COUNT;
use eagle_core::store::Access;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::time::Duration;

/// The first slot of this node's shard, which has the position.
fn own_slot(node: &Node) -> u16 {
    let first = node.cluster.as_ref().and_then(|cluster| {
        let topology = cluster.topology();
        (0..SLOT_COUNT).find(|slot| topology.is_my_shards(*slot))
    });
    first.unwrap_or(0)
}

/// Empty if there is none.
fn stored_position(node: &Node, key: &str) -> Vec<u8> {
    let (mut worker, guard) = (node.keyspace.worker(), node.keyspace.pin());
    let view = node.keyspace.view(&mut worker, &guard, Access::LockFree, 0);
    let value = view.string(0, key.as_bytes()).ok().flatten();
    value.map(|value| value.into_vec()).unwrap_or_default()
}

/// At the start: keeps clients from the data of a load that was cut short, and deletes an outdated position.
pub(crate) fn start(node: &Node) {
    drop_outdated_position(node);
    if node.is_standby()
        && StandbyPosition::parse(&stored_position(node, &position_key(own_slot(node)))).is_loading
    {
        node.archiving().is_reloading.store(true, Relaxed);
    }
}

/// Whether a key has a position that must be deleted. If the node has none such, it is not checked again until the mode changes.
pub(in crate::command) fn is_position_outdated(node: &Node, key: &[u8], position: &[u8]) -> bool {
    let was_writable = &node.archiving().was_writable;
    if !was_writable.load(Acquire) || key != position_key(own_slot(node)).as_bytes() {
        return false;
    }
    let is_outdated = !position.is_empty() && !StandbyPosition::parse(position).is_promoted();
    if !is_outdated {
        was_writable.store(false, Release);
    }
    is_outdated
}

fn takes_writes(node: &Node) -> bool {
    node.files.loading.current().is_none()
        && !node.replication.following.is_replica()
        && !node.holds_own_writes()
}

/// Called several times a second.
pub(super) fn drop_outdated_position(node: &Node) {
    if !node.archiving().was_writable.load(Acquire) || !takes_writes(node) {
        return;
    }
    let slot = own_slot(node);
    if node.keyspace.slot_len(0, slot) == 0 {
        return node.archiving().was_writable.store(false, Release);
    }
    let key = position_key(slot);
    if !is_position_outdated(node, key.as_bytes(), &stored_position(node, &key))
        || node
            .keyspace
            .try_lock(Access::Slots(&[slot]), Duration::ZERO)
            .is_none()
    {
        return;
    }
    let (mut worker, guard, slots) = (node.keyspace.worker(), node.keyspace.pin(), [slot]);
    let mut view = node
        .keyspace
        .view(&mut worker, &guard, Access::Slots(&slots), unix_ms());
    let mut stream = node.stream();
    view.use_reserve(true);
    if takes_writes(node) && matches!(view.remove(0, key.as_bytes()), Ok(true)) {
        stream.push(0, &[b"DEL", key.as_bytes()]);
    }
    node.note_changes(view.dirty());
    drop(commit(node, &mut view, &mut stream));
}
