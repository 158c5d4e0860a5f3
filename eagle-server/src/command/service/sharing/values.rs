//! Shared users and settings.

use super::differences::{self, CHANGED_HERE};
use super::edits::{self, DEFAULT_USER};
use crate::command::request::context::Context;
use crate::command::request::errors::{CommandError, one_line};
use crate::node::Node;
use crate::session::ClientInfo;
use eagle_acl::{Identity, User};
use eagle_base::config::topic::sharing::why_per_node;
use eagle_base::config::{Caller, directive};
use eagle_base::log::user_data;
use eagle_cluster::NodeId;
use eagle_cluster::sharing::{self, Change, Key, Kind, State};
use parking_lot::MutexGuard;
use std::sync::Arc;

pub(super) fn is_on(node: &Node) -> bool {
    node.config.added().load().sharing.cluster_sharing
}

/// Records the changes of one command. No other change of a shared value happens while it exists.
pub(in crate::command) struct Recorder<'a> {
    pub state: MutexGuard<'a, State>,
    myself: NodeId,
}

impl<'a> Recorder<'a> {
    /// `None` if the command's changes stay on this node. So they do on a node that belongs to no cluster yet: they must not
    /// replace the values of the cluster that it joins.
    pub fn of(cx: &Context<'a>) -> Result<Option<Recorder<'a>>, CommandError> {
        let node = cx.node;
        let is_replayed = cx.origin().has_run_before();
        let Some(cluster) = node
            .cluster
            .as_ref()
            .filter(|_| is_on(node) && !is_replayed)
        else {
            return Ok(None);
        };
        let topology = cluster.topology();
        if topology.serving().is_empty() && topology.nodes().count() == 1 {
            return Ok(None);
        }
        if node
            .config
            .added()
            .load()
            .bus_secret
            .cluster_bus_secret
            .is_empty()
        {
            return Err(CommandError::new(
                "ERR cluster-sharing needs a cluster-bus-secret, or this change could not reach other nodes",
            ));
        }
        let myself = topology.node(topology.myself()).id;
        let state = sharing::lock(cluster);
        Ok(Some(Recorder { state, myself }))
    }

    /// Stores the changes, and has them sent to the other nodes.
    pub fn record(&mut self, changes: Vec<Change>) -> Result<(), CommandError> {
        let recorded = self.state.record(self.myself, changes);
        recorded.map_err(|why| CommandError::owned(format!("ERR {}", one_line(why.as_bytes()))))
    }
}

/// Puts the users and settings in force whose versions are new here. Returns whether the client `own` must be disconnected;
/// other clients are disconnected at once.
pub(in crate::command) fn apply_values(node: &Node, state: &mut State, own: Option<u64>) -> bool {
    if !is_on(node) {
        return false;
    }
    let mut ends_own = false;
    let mut end = |client: &Arc<ClientInfo>| {
        if Some(client.id) == own {
            ends_own = true;
        } else {
            node.clients.end(client);
            node.broker.leave(client);
        }
    };
    let catalogue = state.catalogue().clone();
    for (key @ (kind, name), entry) in catalogue.iter().filter(|(key, _)| key.0 != Kind::Library) {
        let is_new = state.applied.insert(key.clone(), entry.version) != Some(entry.version);
        let was_refused = state
            .problems
            .get(key)
            .is_some_and(|why| !why.starts_with(CHANGED_HERE));
        if was_refused && !is_new {
            continue;
        }
        let is_default_user = *kind == Kind::User && name == DEFAULT_USER;
        let is_due = is_new && !edits::is_later(state, key, entry.version);
        let outcome = match (kind, entry.value.as_deref()) {
            (Kind::User, rules) if is_due => apply_user(node, name, rules, &mut end),
            (Kind::Setting, Some(value)) if is_due => apply_setting(node, name, value),
            _ => Ok(()),
        };
        let security = &node.config.load().security;
        if is_new
            && is_default_user
            && security.aclfile.is_empty()
            && edits::is_later(state, &edits::password_key(), entry.version)
        {
            node.acl
                .set_default_password(security.requirepass.as_bytes());
        }
        let outcome = outcome.and_then(|()| match differences::own_value(node, state, key) {
            Some(own) if !is_due || is_default_user => Err(differences::describe(&own)),
            _ => Ok(()),
        });
        note_outcome(state, key, outcome);
    }
    ends_own
}

/// Keeps and logs the reason why a value is not in force.
pub(super) fn note_outcome(state: &mut State, key: &Key, outcome: Result<(), String>) {
    let Err(why) = outcome else {
        state.problems.remove(key);
        return;
    };
    if state.problems.get(key) != Some(&why) {
        let text = format!(
            "'{}' is not in force here: {}",
            key.1.escape_ascii(),
            one_line(why.as_bytes())
        );
        tracing::warn!("The shared {} {}", key.0.word(), user_data(text));
        state.problems.insert(key.clone(), why);
    }
}

fn apply_setting(node: &Node, name: &[u8], value: &[u8]) -> Result<(), String> {
    if let Some(why) = directive::find(name).and_then(why_per_node) {
        return Err(why.to_owned());
    }
    let outcome = node.config.set_many(&[(name, value)], Caller::default());
    outcome.map_err(|error| error.to_string())
}

/// Replaces or deletes a user, and calls `end` for each client that must be disconnected.
fn apply_user(
    node: &Node,
    name: &[u8],
    rules: Option<&[u8]>,
    end: &mut impl FnMut(&Arc<ClientInfo>),
) -> Result<(), String> {
    let Some(rules) = rules else {
        for identity in node.acl.delete(&[name]) {
            node.clients.of_user(&identity).iter().for_each(&mut *end);
        }
        return Ok(());
    };
    if node.acl.rules_of(name).as_deref() == Some(rules) {
        return Ok(());
    }
    let words = rules.split(|byte| *byte == b' ');
    let words: Vec<&[u8]> = std::iter::once(&b"reset"[..]).chain(words).collect();
    let changed = |identity: &Arc<Identity>, old: &User, new: &User| {
        if !new.keeps_channels_of(old) {
            node.clients
                .of_user(identity)
                .iter()
                .filter(|client| is_hearing_too_much(client, new))
                .for_each(&mut *end);
        }
    };
    let outcome = node.acl.set(name, &words, false, changed);
    node.blocked.rights_changed.notify_waiters();
    outcome.map_err(|error| one_line(&error))
}

/// Whether a client subscribes to something that these rules do not allow. A client that subscribes after this check locks its
/// topics later, and then sees the new rules (SUBSCRIBE checks again).
pub(in crate::command) fn is_hearing_too_much(client: &ClientInfo, rules: &User) -> bool {
    let topics = client.subscriptions.lock();
    let mut plain = topics.channels.iter().chain(&topics.shard_channels);
    let mut patterns = topics.patterns.keys();
    plain.any(|name| !rules.may_use_channel(name, false))
        || patterns.any(|name| !rules.may_use_channel(name, true))
}
