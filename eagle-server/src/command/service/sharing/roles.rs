//! Keeps roles and their holders together, although each is a shared value of its own, or is only in one node's files.

use super::texts;
use super::values::is_on;
use crate::node::Node;
use bytes::Bytes;
use eagle_acl::{missing_roles, roles_of};
use eagle_base::config::texts::ROLE;
use eagle_base::log::user_data;
use eagle_cluster::sharing::{Change, Holder, Key, Kind, State};
use std::collections::{BTreeMap, BTreeSet};

fn key_of(role: &[u8]) -> Key {
    (Kind::User, [ROLE, role].concat().into())
}

/// The changes that share the roles of a user with these `rules`, as far as they were never shared. Fails if such a role would replace
/// other rules at another node, because a user of that node could gain rights. The error is the reply's text after `ERR `.
pub(in crate::command) fn unshared_roles(
    node: &Node,
    state: &State,
    rules: &[u8],
) -> Result<Vec<Change>, Vec<u8>> {
    let mut words = rules.split(|byte| *byte == b' ');
    let list = words.find_map(|word| word.strip_prefix(b"role="));
    let names = list
        .into_iter()
        .flat_map(|it| it.split(|byte| *byte == b','));
    let unshared = names.filter(|name| state.catalogue().get(&key_of(name)).is_none());
    let with_rules = |name| Some((name, node.clients.acl.rules_of(&key_of(name).1)?));
    let roles = BTreeMap::from_iter(unshared.filter_map(with_rules));
    if !roles.is_empty() {
        refuse_other_rules(state, &roles)?;
    }
    let change = |(name, rules): (_, Vec<u8>)| (key_of(name), Some(rules.into()));
    Ok(roles.into_iter().map(change).collect())
}

fn refuse_other_rules(state: &State, roles: &BTreeMap<&[u8], Vec<u8>>) -> Result<(), Vec<u8>> {
    let digests = roles
        .iter()
        .map(|(name, it)| (*name, Holder::digest_of(it)));
    let digests = BTreeMap::from_iter(digests);
    let has_other_rules = |holder: &Holder| {
        let own = digests.get(&holder.role[..]);
        !holder.digest.is_empty() && own.is_some_and(|own| *own != holder.digest)
    };
    let Some((id, holder)) = (state.holders_elsewhere()).find(|(_, it)| has_other_rules(it)) else {
        return Ok(());
    };
    let tail = format!("' of the node {id}. First share the rules that you want, by ACL SETROLE.");
    let parts: [&[u8]; 5] = [
        b"Role '",
        &holder.role,
        b"' has other rules for the user '",
        &holder.user,
        tail.as_bytes(),
    ];
    Err(parts.concat())
}

/// The roles that ACL LOAD must keep: the shared ones that the ACL file did not have when it was last read or written.
pub(in crate::command) fn roles_beside_file(
    node: &Node,
    state: Option<&State>,
) -> BTreeSet<Box<[u8]>> {
    let Some(state) = state.filter(|_| is_on(node)) else {
        return BTreeSet::new();
    };
    let (names, known) = (node.clients.acl.role_names(), texts::known());
    let is_kept = |key: Key| {
        let entry = state.catalogue().get(&key);
        entry.is_some_and(|it| it.value.is_some())
            && !known.acl_file.main.users.contains_key(&key.1[..])
    };
    names.into_iter().filter(|it| is_kept(key_of(it))).collect()
}

/// Updates what this node tells the others about roles, and logs those that have gone missing. Call this when users have changed.
pub(super) fn note_users(node: &Node, state: &mut State) {
    let with_digest = |name: Box<[u8]>| {
        let rules = node.clients.acl.rules_of(&key_of(&name).1)?;
        Some((name, Holder::digest_of(&rules)))
    };
    let digests = BTreeMap::from_iter(
        node.clients
            .acl
            .role_names()
            .into_iter()
            .filter_map(with_digest),
    );
    state.set_holders(node.clients.acl.all().iter().flat_map(|identity| {
        let holder = |role: &[u8]| Holder {
            user: Bytes::copy_from_slice(identity.name()),
            role: Bytes::copy_from_slice(role),
            digest: digests.get(role).cloned().unwrap_or_default(),
        };
        Vec::from_iter(roles_of(&identity.user()).iter().map(|role| holder(role)))
    }));
    let missing = Vec::from_iter(
        missing_roles(&node.clients.acl)
            .iter()
            .map(ToString::to_string),
    );
    if let Some(first) = missing.first().filter(|_| missing != state.missing_roles) {
        tracing::warn!("{}, and so grants nothing", user_data(first));
    }
    state.missing_roles = missing;
}

/// Logs the lines that name a role which neither the files nor the shared values have. Call this at the start.
pub(super) fn warn_of_missing(node: &Node) {
    let known = texts::known();
    for missing in missing_roles(&node.clients.acl) {
        if let Some(place) = known.place_of_user(&missing.user) {
            tracing::warn!("{place}: {}, and so grants nothing", user_data(missing));
        }
    }
}
