//! Tracks shared settings and users that were changed on single nodes: by CONFIG SET, or in a file.
//!
//! Each node reports its own changes in its status. Once all running nodes report the same change, it becomes the shared value, so that
//! nodes that join later get it too.

use super::{peers, secret};
use crate::command::service::foreign_nodes;
use crate::node::Node;
use bytes::Bytes;
use eagle_base::config::directive;
use eagle_base::log::user_data;
use eagle_cluster::sharing::edits::{DEFAULT_USER, logins};
use eagle_cluster::sharing::{Key, Keyring, Kind, State};
use eagle_cluster::{Cluster, NodeId};
use eagle_metrics::health::listed;
use xxhash_rust::xxh3::xxh3_64;

pub(super) const CHANGED_HERE: &str =
    "CONFIG SET has changed it on this node, or an edit of its files";

/// Returns this node's current value of a shared setting or user, if it was changed locally and so differs from the shared value. A user
/// that this node has removed has the value `None`.
pub(super) fn own_value(node: &Node, state: &State, key: &Key) -> Option<Option<Vec<u8>>> {
    let entry = state.catalogue().get(key)?;
    let shared = entry.value.as_deref();
    if key.0 == Kind::Setting {
        let own = node.config.snapshot().show(directive::find(&key.1)?);
        return (own != shared?).then_some(Some(own));
    }
    let is_later = state.edits.is_later(key, entry.version);
    if !is_later && *key != DEFAULT_USER {
        return None;
    }
    // Different releases and dialects write the rules differently. So unless a file was changed, only the logins are compared.
    let own = node.clients.acl.rules_of(&key.1);
    let is_edited = is_later && own.as_deref() != shared;
    (is_edited || logins(own.as_deref()) != logins(shared)).then_some(own)
}

/// A digest of the names and passwords with which clients can log in, without those of the default user.
pub(super) fn digest_of_logins(node: &Node) -> u64 {
    let mut digest = 0;
    for identity in node.clients.acl.all() {
        let user = identity.user();
        if user.is_enabled() && identity.name() != DEFAULT_USER.1 {
            let mut hashes = user.password_hashes();
            hashes.sort_unstable();
            let flag = [u8::from(user.is_nopass())];
            digest ^= xxh3_64(&[identity.name(), &flag, hashes.concat().as_bytes()].concat());
        }
    }
    digest
}

/// Returns the text with which this node tells other nodes that it has changed a value locally. The text has a short digest of the value,
/// so that different changes can be told apart.
pub(super) fn describe(value: Option<&[u8]>) -> String {
    let digest = value.map_or(0, xxh3_64) >> 40;
    format!("{CHANGED_HERE} (digest {digest:06x})")
}

/// Makes a local change the shared value if all running nodes report the same change. Returns sentences on the remaining differences, for
/// the health report. Call this periodically.
pub(super) fn settle(node: &Node, cluster: &Cluster, state: &mut State) -> Vec<String> {
    let running = peers::running(cluster);
    let changed = state
        .problems
        .iter()
        .filter(|(_, why)| why.starts_with(CHANGED_HERE));
    let (mut agreed, mut names) = (Vec::new(), Vec::new());
    for (key, why) in changed {
        let name = format!("{} {}", key.0.word(), String::from_utf8_lossy(&key.1));
        let line = format!("{name}: {why}");
        let has_it = |id| {
            state
                .report_of(id)
                .is_some_and(|it| it.is_current && it.problems.contains(&line))
        };
        let own = own_value(node, state, key).filter(|own| describe(own.as_deref()) == *why);
        match own.filter(|_| running.as_ref().is_some_and(|ids| ids.iter().all(has_it))) {
            Some(own) => agreed.push((key.clone(), own.map(Bytes::from))),
            None => names.push(name),
        }
    }
    let keys = Vec::from_iter(agreed.iter().map(|(key, _)| key.clone()));
    let topology = cluster.topology();
    // Share the changes that all nodes have made. If that fails, they still apply locally, and the next call tries again.
    if state
        .record(topology.node(topology.myself()).id, agreed)
        .is_ok()
    {
        for (kind, name) in keys {
            let name = user_data(name.escape_ascii());
            tracing::warn!(
                "All running nodes have changed the {} '{name}' alike, so that is its shared value now",
                kind.word()
            );
        }
    }
    let mut sentences = Vec::new();
    if !names.is_empty() {
        sentences.push(format!(
            "This node has its own value for the shared {}.",
            listed(&names)
        ));
    }
    if let Some(others) = nodes_with(cluster, |id| state.passwords.differ_at(id)) {
        sentences.push(format!(
            "The password or the bus secret differs at {others}."
        ));
    }
    if let Some(others) = nodes_with(cluster, |id| state.passwords.logins_differ_at(id)) {
        sentences.push(format!(
            "Other users or passwords can log in at {others}. Compare ACL LIST."
        ));
    }
    let held = state.edits.held().filter(|(key, _, since_ms)| {
        let shared = state.catalogue().get(key);
        **key != DEFAULT_USER && shared.is_none_or(|it| it.version.time_ms < *since_ms)
    });
    let held = Vec::from_iter(held.map(|(key, ..)| key.1.escape_ascii().to_string()));
    if !held.is_empty() {
        sentences.push(format!(
            "An earlier version of this node's files has a revoked login of {}, which stays revoked. Correct the files, or grant it by \
             ACL SETUSER.",
            listed(&held)
        ));
    }
    if let Some(first) = state.missing_roles.first() {
        sentences.push(format!(
            "{first}. Create the role by ACL SETROLE, or take it from its holders."
        ));
    }
    if secret::is_of_former_password(node) {
        sentences.push(
            "This node's `requirepass` is no password of the user default any more, but the bus secret is derived from it. Set the \
             present password on each node, by CONFIG SET and in its file."
                .to_owned(),
        );
    }
    sentences
}

/// Sentences for the health report on a change of the password that waits for other nodes.
pub(super) fn of_password(
    node: &Node,
    cluster: &Cluster,
    state: &State,
    keyring: &Keyring,
) -> Vec<String> {
    let mut sentences = Vec::new();
    if state.edits.wished_password().is_some() {
        sentences.push(
            "An earlier version of this node's files has a former `requirepass`. It stays revoked until the files of all nodes have it."
                .to_owned(),
        );
    }
    let waits = keyring.is_changing() && !foreign_nodes::are_admitted(node);
    let wants_other = |id: &NodeId| !state.passwords.wants_same_secret(id);
    if waits && let Some(others) = nodes_with(cluster, wants_other) {
        let admitted = match keyring.is_open() {
            true => "everybody",
            false => "the old one",
        };
        sentences.push(match keyring.wanted().is_empty() {
            true => format!("This node has no password any more, unlike {others}."),
            false => format!(
                "The new bus secret has not reached {others}, so the cluster bus still admits {admitted}."
            ),
        });
    }
    sentences
}

/// The addresses of the other nodes for which `holds` is true, if there are any.
fn nodes_with(cluster: &Cluster, holds: impl Fn(&NodeId) -> bool) -> Option<String> {
    let topology = cluster.topology();
    let others = topology.nodes();
    let others = others.filter(|(index, other)| *index != topology.myself() && holds(&other.id));
    let others = others.map(|(_, other)| format!("{}:{}", other.ip.as_str(), other.port));
    let others = Vec::from_iter(others);
    (!others.is_empty()).then(|| listed(&others))
}
