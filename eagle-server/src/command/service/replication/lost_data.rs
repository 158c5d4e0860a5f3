//! Stops a primary outside a cluster that has returned without its data, so that it does not empty its replicas.
//!
//! ```text
//!   replica   sees that its primary lacks its writes, and sends REPLCONF lost-data in place of PSYNC
//!   primary   is *held*: it refuses PING, PSYNC and all commands that use data, even after a restart
//!   then      Sentinel or a person promotes the replica, or REPLICAOF NO ONE releases the primary
//! ```
//!
//! The primary decides, because only it knows what it has loaded. If it goes on, the replica saves a [kept copy](super::kept_copy), and
//! follows it.

use super::ancestry::{self, guards_data};
use super::follow::lacks_data;
use crate::node::Node;
use crate::node::start::StartData;
use crate::repl::ancestry::Ancestry;
use crate::repl::{Doubt, Link};
use eagle_base::clock::{steady_ms, unix_ms};
use eagle_base::position::Cause;
use eagle_core::store::Access;
use std::sync::atomic::Ordering::Relaxed;

/// The longest time that clients wait for a replica to connect, if the primary knows of its loss. A replica tries once a second.
const REPLICAS_WAIT_MS: u64 = 5000;

/// A primary that has keys, and has served for this long since its loss, is not held. Its clients have gone on, so a replica that returns
/// only now must not take its place.
const GONE_ON_MS: u64 = 10 * 60 * 1000;

/// Whether this node is a primary that began after a loss of data, and not by an administrator's choice.
fn began_after_loss(node: &Node) -> bool {
    let position = node.replication.history.position(&node.keyspace);
    guards_data(node)
        && !node.replication.following.is_replica()
        && matches!(position.latest_beginning().0, Some(Cause::Loss) | None)
}

/// Keeps clients from the data if this primary was held when it ended, or if it has had replicas and starts with old data.
pub(crate) fn before_loading(node: &Node, data: StartData) {
    if data == StartData::Brought || !began_after_loss(node) {
        return;
    }
    let file = node.replication.ancestry();
    if file.own.is_held {
        node.replication.doubt.set(Some(Doubt::Lost));
    } else if file.saved.is_some() && data == StartData::Old {
        node.replication.doubt.set(Some(Doubt::AwaitsReplicas));
    }
}

pub(crate) fn after_loading(node: &Node, data: StartData) {
    node.files.start.note_data(data);
    match node.replication.doubt.is(Doubt::Lost) {
        true => log_held(),
        false => ancestry::end_hold(node, false),
    }
}

/// Ends the wait for replicas when its time is over. Call this periodically.
pub(super) fn end_late_wait(node: &Node) {
    let start = node.files.start.data();
    if start.is_some_and(|(_, at_ms)| steady_ms() >= at_ms + REPLICAS_WAIT_MS) {
        node.replication.doubt.end(Doubt::AwaitsReplicas);
    }
}

/// On a replica: returns `Some` if `primary` has lost writes that this node can serve in its place. The value tells whether the two have
/// any history in common.
pub(in crate::command) fn find(node: &Node, link: &Link, primary: &Ancestry) -> Option<bool> {
    let is_wanted = guards_data(node)
        && !link.is_newly_chosen.load(Relaxed)
        && ancestry::has_followed(node, link)
        && !lacks_data(node)
        && !node.keyspace.is_empty();
    let own = is_wanted.then(|| ancestry::position(node))?;
    (!primary.position.contains(&own) && ancestry::must_keep(node, link, &own, primary))
        .then(|| primary.position.may_replace(&own).is_some())
}

/// On a replica whose primary is held: makes sure that its data are saved first if the primary is released.
pub(in crate::command) fn note_held_primary(node: &Node) {
    ancestry::note_not_kept(node);
}

/// On a primary: a replica has writes that this node has lost. Returns true if this node is held.
pub(in crate::command) fn hear(node: &Node, share_history: bool) -> bool {
    // The role cannot change while a slot is locked.
    let _locks = node.keyspace.lock(Access::Slots(&[0]));
    if node.replication.doubt.is(Doubt::Lost) {
        return true;
    }
    let is_lost = match node.files.start.data() {
        Some((StartData::Old, _)) => true,
        // The node may have been restarted once more since it returned empty.
        Some((StartData::Recent, _)) => !share_history,
        Some((StartData::Brought, _)) | None => false,
    };
    let position = node.replication.history.position(&node.keyspace);
    let has_gone_on =
        unix_ms() > position.latest_beginning().1 + GONE_ON_MS && !node.keyspace.is_empty();
    if !is_lost || has_gone_on || !began_after_loss(node) {
        return false;
    }
    node.replication.doubt.set(Some(Doubt::Lost));
    ancestry::begin_hold(node);
    log_held();
    true
}

fn log_held() {
    tracing::warn!(
        "This primary has lost data that a replica still has, so it serves no clients. Promote that replica, and make this server its \
         replica. To go on without those data, send this server REPLICAOF NO ONE"
    );
}

/// Lets a held primary go on with the data that it has. Its replicas then follow it. The caller has locked all slots.
pub(in crate::command) fn release(node: &Node) {
    if node.replication.doubt.end(Doubt::Lost) {
        let guard = node.keyspace.pin();
        (node.replication.history).begin_term(&node.keyspace, &guard, Cause::Restore);
        ancestry::note_term(node);
        ancestry::end_hold(node, false);
        tracing::warn!("This primary goes on without the data that it has lost");
    }
}
