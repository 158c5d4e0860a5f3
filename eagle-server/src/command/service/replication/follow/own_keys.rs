//! Expiring keys that clients have written on a writable replica. The primary does not know these keys and so never
//! sends their deletion, as it does for all others. The replica must delete them itself.

use crate::command::notify::deliver::publish_expired;
use crate::command::request::Request;
use crate::command::request::blocking::post_ready;
use crate::node::Node;
use crate::repl::OwnKey;
use eagle_base::clock::unix_ms;
use eagle_core::store::{Access, View, Worker, key_slot};
use std::ops::Bound;

/// Keys checked in one call.
const KEYS_MAX: usize = 100;

/// Records the keys of a command that a client has run here, if they have an expiry.
pub(in crate::command) fn note(node: &Node, view: &View<'_>, db: u8, request: &Request<'_>) {
    for key in request.keys().map(|key| key.name) {
        if view
            .find(db, key)
            .is_some_and(|entry| entry.ttl_at().is_some())
        {
            node.replication
                .following
                .own_keys
                .lock()
                .insert((db, key.into()));
        }
    }
}

/// Deletes those that have expired, starting after the key where the last call ended. Called periodically.
pub fn expire_own(node: &Node, worker: &mut Worker, after: &mut Option<OwnKey>) {
    let own: Vec<OwnKey> = {
        let mut keys = node.replication.following.own_keys.lock();
        if !node.replication.following.is_replica() {
            // On a primary they expire like all others.
            keys.clear();
        }
        let from = after.take().map_or(Bound::Unbounded, Bound::Excluded);
        keys.range((from, Bound::Unbounded))
            .take(KEYS_MAX)
            .cloned()
            .collect()
    };
    for (db, key) in &own {
        expire(node, worker, *db, key);
    }
    *after = own.into_iter().nth(KEYS_MAX - 1);
}

/// Checks one key.
fn expire(node: &Node, worker: &mut Worker, db: u8, key: &[u8]) {
    let (guard, slots) = (node.keyspace.pin(), [key_slot(key)]);
    let access = Access::Slots(&slots);
    let mut view = node.keyspace.view(worker, &guard, access, unix_ms());
    let is_timed = view
        .find(db, key)
        .is_some_and(|entry| entry.ttl_at().is_some());
    if is_timed || !node.replication.following.is_replica() {
        return;
    }
    if view.met_expired() && view.remove(db, key).is_ok() {
        let committed = view.commit_locked(None);
        post_ready(node, &committed);
        publish_expired(node, None, &committed);
    }
    node.replication
        .following
        .own_keys
        .lock()
        .remove(&(db, key.into()));
}
