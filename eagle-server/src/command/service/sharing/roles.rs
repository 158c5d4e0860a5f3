//! Keeps roles and their holders together, although each is a shared value of its own, or is only in one node's files.

use super::texts;
use super::values::is_on;
use crate::node::Node;
use bytes::Bytes;
use eagle_acl::{missing_roles, roles_of};
use eagle_base::config::texts::ROLE;
use eagle_base::log::user_data;
use eagle_cluster::sharing::{Change, Key, Kind, State};
use std::collections::BTreeSet;

fn key_of(role: &[u8]) -> Key {
    (Kind::User, [ROLE, role].concat().into())
}

/// The changes that share the roles of a user with these `rules`, as far as they were never shared.
pub(in crate::command) fn unshared_roles(node: &Node, state: &State, rules: &[u8]) -> Vec<Change> {
    let mut words = rules.split(|byte| *byte == b' ');
    let list = words.find_map(|word| word.strip_prefix(b"role="));
    let names = list
        .into_iter()
        .flat_map(|it| it.split(|byte| *byte == b','));
    let keys = names.map(key_of);
    let unshared = keys.filter(|key| state.catalogue().get(key).is_none());
    let change = |key: Key| node.acl.rules_of(&key.1).map(|it| (key, Some(it.into())));
    unshared.filter_map(change).collect()
}

/// The roles that ACL LOAD must keep: the shared ones that the ACL file did not have when it was last read or written.
pub(in crate::command) fn roles_beside_file(
    node: &Node,
    state: Option<&State>,
) -> BTreeSet<Box<[u8]>> {
    let Some(state) = state.filter(|_| is_on(node)) else {
        return BTreeSet::new();
    };
    let (names, known) = (node.acl.role_names(), texts::known());
    let is_kept = |key: Key| {
        let entry = state.catalogue().get(&key);
        entry.is_some_and(|it| it.value.is_some())
            && !known.acl_file.main.users.contains_key(&key.1[..])
    };
    names.into_iter().filter(|it| is_kept(key_of(it))).collect()
}

/// Updates what this node tells the others about roles, and logs those that have gone missing. Call this when users have changed.
pub(super) fn note_users(node: &Node, state: &mut State) {
    state.set_holders(node.acl.all().iter().flat_map(|identity| {
        let pair = |role: &[u8]| [identity.name(), role].map(Bytes::copy_from_slice);
        Vec::from_iter(roles_of(&identity.user()).iter().map(|role| pair(role)))
    }));
    let missing = Vec::from_iter(missing_roles(&node.acl).iter().map(ToString::to_string));
    if let Some(first) = missing.first().filter(|_| missing != state.missing_roles) {
        tracing::warn!("{}, and so grants nothing", user_data(first));
    }
    state.missing_roles = missing;
}

/// Logs the lines that name a role which neither the files nor the shared values have. Call this at the start.
pub(super) fn warn_of_missing(node: &Node) {
    let known = texts::known();
    for missing in missing_roles(&node.acl) {
        let mut all = [&known.configuration, &known.acl_file].into_iter();
        if let Some(place) = all.find_map(|texts| texts.place_of_user(&missing.user)) {
            tracing::warn!("{place}: {}, and so grants nothing", user_data(missing));
        }
    }
}
