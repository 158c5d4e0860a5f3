//! Tracks cluster-wide settings that were changed on single nodes, by CONFIG SET or in a file. Changes of the user `default` are tracked in
//! the same way.
//!
//! Each node reports its own changes in its status. Once all running nodes report the same change, it becomes the shared value, so that
//! nodes that join later get it too.

use super::edits::{self, DEFAULT_USER, is_password};
use super::peers;
use crate::node::Node;
use bytes::Bytes;
use eagle_base::config::directive;
use eagle_base::log::user_data;
use eagle_cluster::Cluster;
use eagle_cluster::sharing::{Key, Kind, State};
use eagle_metrics::health::listed;
use xxhash_rust::xxh3::xxh3_64;

pub(super) const CHANGED_HERE: &str =
    "CONFIG SET has changed it on this node, or an edit of its files";

/// Returns this node's current value of a shared setting or of the default user, if it was changed locally and so differs from the shared
/// value.
pub(super) fn own_value(node: &Node, state: &State, key: &Key) -> Option<Vec<u8>> {
    let entry = state.catalogue().get(key)?;
    let shared = entry.value.as_deref()?;
    if key.0 == Kind::Setting {
        let own = node.config.settings().show(directive::find(&key.1)?);
        return (own != shared).then_some(own);
    }
    let own = node
        .acl
        .rules_of(&key.1)
        .filter(|_| key.1 == DEFAULT_USER)?;
    // For the default user, compare only the passwords. Different releases and dialects write the other ACL rules differently, so those
    // rules count as changed only if the file was edited.
    let passwords = |rules: &[u8]| {
        let words = rules
            .split(|byte| *byte == b' ')
            .filter(|word| is_password(word));
        std::collections::BTreeSet::from_iter(words.map(<[u8]>::to_vec))
    };
    let is_edited = edits::is_later(state, key, entry.version) && own != shared;
    (is_edited || passwords(&own) != passwords(shared)).then_some(own)
}

/// Returns the text with which this node tells other nodes that it has changed a value locally. The text has a short digest of the value,
/// so that different changes can be told apart.
pub(super) fn describe(value: &[u8]) -> String {
    format!("{CHANGED_HERE} (digest {:06x})", xxh3_64(value) >> 40)
}

/// Makes a local change the shared value if all running nodes report the same change. Records the remaining differences for the health
/// report. Call this periodically.
pub(super) fn settle(node: &Node, cluster: &Cluster, state: &mut State) {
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
        let own = own_value(node, state, key).filter(|own| describe(own) == *why);
        match own.filter(|_| running.as_ref().is_some_and(|ids| ids.iter().all(has_it))) {
            Some(own) => agreed.push((key.clone(), Some(Bytes::from(own)))),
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
    let others = topology
        .nodes()
        .filter(|(_, other)| state.passwords.differ_at(&other.id));
    let others =
        Vec::from_iter(others.map(|(_, other)| format!("{}:{}", other.ip.as_str(), other.port)));
    if !others.is_empty() {
        sentences.push(format!(
            "The password or the bus secret differs at {}.",
            listed(&others)
        ));
    }
    if super::secret::is_of_former_password(node) {
        sentences.push(
            "This node's `requirepass` is no password of the user default any more, but the bus secret is derived from it. Set the \
             present password on each node, by CONFIG SET and in its file."
                .to_owned(),
        );
    }
    node.services()
        .measured
        .set_differences(sentences.join(" "));
}
