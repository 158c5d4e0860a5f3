//! Detects edits of this node's own configuration and ACL files. Such an edit takes precedence over an older value that the cluster shares.
//!
//! The node stores a digest of each user and setting as last read from its files. If a start or ACL LOAD finds a different value, the file
//! was edited.
//!
//! An edited user is sent to all nodes at once, as after ACL SETUSER or DELUSER. An edited setting or password applies only to this node,
//! as after CONFIG SET. The reason is that other nodes could no longer log in if they got a new password before their own files were
//! edited.

use super::values::is_on;
use crate::node::{Node, unix_ms};
use bytes::Bytes;
use eagle_base::config::directive;
use eagle_base::config::topic::sharing::why_per_node;
use eagle_base::log::user_data;
use eagle_cluster::NodeId;
use eagle_cluster::sharing::{self, Catalogue, Entry, Key, Kind, State, Version, file};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use xxhash_rust::xxh3::xxh3_64;

pub(super) const DEFAULT_USER: &[u8] = b"default";
const PASSWORD: &str = "requirepass";

fn path(node: &Node) -> PathBuf {
    let config = node.config.load();
    Path::new(&config.process.dir).join(format!("{}.edits", config.cluster.cluster_config_file))
}

fn my_id(node: &Node) -> Option<NodeId> {
    let topology = node.cluster.as_ref()?.topology();
    Some(topology.node(topology.myself()).id)
}

pub(super) fn password_key() -> Key {
    (Kind::Setting, Bytes::from_static(PASSWORD.as_bytes()))
}

pub(super) fn is_password(word: &[u8]) -> bool {
    word.starts_with(b"#") || word == b"nopass"
}

/// Returns true if the user or setting `key` was edited in this node's files after the cluster-wide change `version` was made.
pub(super) fn is_later(state: &State, key: &Key, version: Version) -> bool {
    (state.own_files.get(key)).is_some_and(|edit| edit.version.time_ms > version.time_ms)
}

/// Returns a digest of each current user or setting, depending on `kind`. Default values are left out, because they differ between releases
/// and machines.
fn digests(node: &Node, kind: Kind) -> BTreeMap<Key, Bytes> {
    let digest = |name: &[u8], value: &[u8]| {
        let digest = Bytes::copy_from_slice(&xxh3_64(value).to_be_bytes());
        ((kind, Bytes::copy_from_slice(name)), digest)
    };
    let settings = node.config.settings();
    let security = &settings.config.security;
    if kind == Kind::User {
        let has_requirepass = security.aclfile.is_empty()
            && (node
                .acl
                .authenticate(DEFAULT_USER, security.requirepass.as_bytes()))
            .is_some();
        let of_user = |name: &[u8]| {
            let rules = node.acl.rules_of(name).unwrap_or_default();
            let mut words = Vec::from_iter(rules.split(|byte| *byte == b' '));
            // Leave the default user's password out of this digest, because `requirepass` has a digest of its own. Otherwise editing
            // `requirepass` would count as editing the user, and would replace the user's cluster-wide rules.
            words.retain(|word| !(has_requirepass && name == DEFAULT_USER && is_password(word)));
            words.retain(|word| !word.ends_with(b"sanitize-payload"));
            words.sort_unstable();
            digest(name, &words.join(&b' '))
        };
        return node
            .acl
            .all()
            .iter()
            .map(|user| of_user(user.name()))
            .collect();
    }
    let implied = settings.implied();
    let rows = directive::all().filter(|row| match row.name {
        PASSWORD | "masterauth" => true,
        _ => why_per_node(row).is_none() && !settings.is_same(row, &implied),
    });
    rows.map(|row| digest(row.name.as_bytes(), &settings.show(row)))
        .collect()
}

/// Stores the current digests of all users or all settings, depending on `kind`. Returns the keys whose digest has changed. `time_of`
/// returns the time to record for each such edit.
fn note(
    node: &Node,
    state: &mut State,
    kind: Kind,
    time_of: impl Fn(&State, &Key) -> u64,
) -> Vec<Key> {
    let (Some(origin), mut now) = (my_id(node), digests(node, kind)) else {
        return Vec::new();
    };
    let known = state.own_files.iter().map(|(key, _)| key.clone());
    let is_first = !state.own_files.iter().any(|(key, _)| key.0 == kind);
    let keys = BTreeSet::from_iter(known.chain(now.keys().cloned()));
    let (mut next, mut edited) = (Catalogue::default(), Vec::new());
    for key in keys {
        let (old, value) = (state.own_files.get(&key), now.remove(&key));
        let entry = match old {
            Some(old) if key.0 != kind || old.value == value => old.clone(),
            _ => {
                let time_ms = if is_first { 0 } else { time_of(state, &key) };
                edited.push(key.clone());
                let version = Version { time_ms, origin };
                Entry { version, value }
            }
        };
        next.merge(&key, &entry);
    }
    state.own_files = next;
    let path = path(node);
    if !edited.is_empty()
        && let Err(error) = file::write(&path, &sharing::entries(&state.own_files))
    {
        tracing::warn!("Can't write {}: {error}", path.display());
    }
    edited
}

fn modified_ms(path: &Path) -> Option<u64> {
    let file = path.metadata().ok()?;
    u64::try_from(file.mtime() * 1000 + file.mtime_nsec() / 1_000_000).ok()
}

/// Loads the stored digests of this node's users and settings from their file.
pub(super) fn open(node: &Node, state: &mut State) {
    state.own_files = file::read(&path(node), "values").unwrap_or_else(|_| {
        tracing::warn!(
            "{} cannot be read, so shared values win over this node's files",
            path(node).display()
        );
        Catalogue::default()
    });
}

/// Detects which users or settings (`kinds`) were edited in this node's files. Call this right after they were read from the files, and
/// before the shared values are applied.
pub(in crate::command) fn note_read(node: &Node, state: &mut State, kinds: &[Kind]) {
    let Some(myself) = my_id(node).filter(|_| is_on(node)) else {
        return;
    };
    let (config, now_ms) = (node.config.snapshot(), unix_ms());
    let noted_ms = modified_ms(&path(node));
    for &kind in kinds {
        let source = match kind == Kind::User && !config.security.aclfile.is_empty() {
            true => Some(Path::new(&config.security.aclfile)),
            false => node.config_file.as_deref(),
        };
        // Take the file's modification time as the time of the edit, unless the file is older than the stored digests. In that case the
        // change came from an included file, the command line or the environment, and counts as made now.
        let time_ms = source
            .and_then(modified_ms)
            .filter(|ms| Some(*ms) > noted_ms);
        let time_ms = time_ms.map_or(now_ms, |ms| ms.min(now_ms));
        // Give an edit a later time than the value that it replaces. The file's modification time may be too early, because the file
        // system's clock is coarse.
        let time_of = |state: &State, key: &Key| {
            let replaced = state.own_files.get(key);
            replaced.map_or(time_ms, |old| time_ms.max(old.version.time_ms + 1))
        };
        let mut changes = Vec::new();
        for key in note(node, state, kind, time_of) {
            let shared = state.catalogue().get(&key);
            if !shared.is_some_and(|shared| is_later(state, &key, shared.version)) {
                continue;
            }
            tracing::warn!(
                "The {} '{}' was changed in this node's configuration after it was shared, so that change wins",
                kind.word(),
                user_data(key.1.escape_ascii())
            );
            if kind == Kind::User && key.1 != DEFAULT_USER {
                let rules = node.acl.rules_of(&key.1).map(Bytes::from);
                changes.push((key, rules));
            }
        }
        if let Err(error) = state.record_at(myself, changes, time_ms) {
            tracing::warn!("The changed users are not shared: {error}");
        }
    }
}

/// Updates the stored digests after the users or settings (`kinds`) were written to this node's files. Otherwise the shared values that
/// were written there would later be mistaken for edits.
pub(in crate::command) fn note_written(node: &Node, kinds: &[Kind]) {
    let Some(cluster) = node.cluster.as_ref().filter(|_| is_on(node)) else {
        return;
    };
    let mut state = sharing::lock(cluster);
    let time_of = |state: &State, key: &Key| {
        let key = match *key == password_key() {
            true => (Kind::User, Bytes::from_static(DEFAULT_USER)),
            false => key.clone(),
        };
        match super::differences::own_value(node, state, &key) {
            Some(_) => unix_ms(),
            None => 0,
        }
    };
    for &kind in kinds {
        note(node, &mut state, kind, time_of);
    }
}
