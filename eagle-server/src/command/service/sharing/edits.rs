//! Tells [`Edits`] when this node reads or writes its configuration and ACL files, stores it, and puts its decisions in force.

use super::values::{apply_user, is_on};
use super::{differences, secret, texts};
use crate::node::Node;
use crate::session::ClientInfo;
use bytes::Bytes;
use eagle_base::clock::unix_ms;
use eagle_base::config::texts::ROLE;
use eagle_base::config::{Caller, directive};
use eagle_base::log::user_data;
use eagle_cluster::Cluster;
use eagle_cluster::sharing::edits::{DEFAULT_USER, Edits, Occasion, PASSWORD, Reading, Values};
use eagle_cluster::sharing::{Catalogue, Key, Kind, State, file};
use parking_lot::MutexGuard;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

fn path(node: &Node) -> PathBuf {
    let config = node.config.load();
    Path::new(&config.process.dir).join(format!("{}.edits", config.cluster.cluster_config_file))
}

/// Whether the node remembers its files: if it shares, or if its bus secret follows its password.
fn are_tracked(node: &Node) -> bool {
    node.cluster.is_some() && (is_on(node) || secret::follows_password(node))
}

fn tracked(node: &Node) -> Option<MutexGuard<'_, State>> {
    let cluster = node.cluster.as_deref().filter(|_| are_tracked(node));
    cluster.map(Cluster::lock_shared)
}

fn has_acl_file(node: &Node) -> bool {
    !node.config.load().security.aclfile.is_empty()
}

fn store(node: &Node, state: &mut State) {
    let path = path(node);
    let stored = state.edits.store(&path);
    note_stored(&mut state.edits_error, &path, stored);
}

/// Keeps the error of a write for the health report, and logs it once.
pub(super) fn note_stored(kept: &mut Option<String>, path: &Path, stored: io::Result<()>) {
    let error = stored.err().map(|error| {
        let path = path.display();
        format!("Can't write {path}: {error}. A restart may bring back this node's old password, or cut the node off.")
    });
    if let (None, Some(error)) = (&kept, &error) {
        tracing::warn!("{error}");
    }
    *kept = error;
}

/// Remembers the rules of the shared users. Call this when the shared values have changed.
pub(super) fn note_shared(node: &Node, state: &mut State) {
    let (edits, catalogue) = state.edits_and_catalogue();
    if edits.note_shared(catalogue) {
        store(node, state);
    }
}

/// Repeats a write that has failed. Returns the error if it fails again.
pub(super) fn store_again(node: &Node, state: &mut State) -> Option<String> {
    if state.edits_error.is_some() {
        store(node, state);
    }
    state.edits_error.clone()
}

/// Loads the stored memory. Returns the record of release 0.5.0, if that is what the file has.
pub(super) fn open(node: &Node, state: &mut State) -> Option<Catalogue> {
    let path = path(node);
    let bytes = std::fs::read(&path).unwrap_or_default();
    if let Some(edits) = Edits::of_file(&bytes) {
        state.edits = edits;
        return None;
    }
    let warn = |_: &String| {
        let path = path.display();
        tracing::warn!("{path} cannot be read, so shared values win over this node's files");
    };
    file::read(&path, "values").inspect_err(warn).ok()
}

fn values(node: &Node) -> Values {
    let (users, roles) = (node.clients.acl.all(), node.clients.acl.role_names());
    let names = users.iter().map(|user| user.name().to_vec());
    let names = names.chain(roles.iter().map(|name| [ROLE, name].concat()));
    let users = names.filter_map(|name| {
        let rules = node.clients.acl.rules_of(&name)?;
        Some(((Kind::User, name.into()), rules.into()))
    });
    let password = Bytes::copy_from_slice(node.config.load().security.requirepass.as_bytes());
    users.chain([(PASSWORD, password)]).collect()
}

fn with_reading<T>(
    node: &Node,
    kind: Kind,
    values: &Values,
    now_ms: u64,
    work: impl FnOnce(&Reading) -> T,
) -> T {
    let (known, is_acl_file) = (texts::known(), kind == Kind::User && has_acl_file(node));
    work(&Reading {
        kind,
        texts: match is_acl_file {
            true => &known.acl_file,
            false => &known.configuration,
        },
        is_acl_file,
        values,
        now_ms,
    })
}

fn read(
    node: &Node,
    state: &mut State,
    kind: Kind,
    values: &Values,
    occasion: Occasion,
    now_ms: u64,
) {
    let serves = |cluster: &Arc<Cluster>| !cluster.topology().serving().is_empty();
    let occasion = match node.cluster.as_ref().is_some_and(serves) {
        true => occasion,
        false => Occasion::Newcomer,
    };
    let (edits, catalogue) = state.edits_and_catalogue();
    edits.note_shared(catalogue);
    let changed = with_reading(node, kind, values, now_ms, |it| {
        edits.read(it, occasion, catalogue)
    });
    for key in changed {
        let Some(shared) = catalogue.get(&key) else {
            continue;
        };
        let (kind, name) = (kind.word(), user_data(key.1.escape_ascii()));
        match edits.is_later(&key, shared.version) {
            true => tracing::warn!(
                "The {kind} '{name}' was changed in this node's configuration after it was shared, so that change wins"
            ),
            false => tracing::warn!(
                "This node's configuration has an older state of the {kind} '{name}', so the shared value stays in force"
            ),
        }
    }
}

/// Gives users their last rules, where an old line would bring back a password.
fn hold_users(
    node: &Node,
    state: &mut State,
    values: &Values,
    end: &mut impl FnMut(&Arc<ClientInfo>),
) {
    if !is_on(node) {
        state.edits.release(values);
    }
    for ((_, name), rules, _) in state.edits.held() {
        if let Err(why) = apply_user(node, name, rules.map(|rules| &rules[..]), end) {
            let text = format!("'{}': {why}", name.escape_ascii());
            tracing::warn!(
                "Can't restore the last rules of the user {}",
                user_data(text)
            );
        }
    }
}

/// Decides on the files that the node has started with. Call this before the shared values are applied.
pub(super) fn start(node: &Node, state: &mut State, recorded: Option<Catalogue>) {
    if !are_tracked(node) {
        return;
    }
    let (values, now_ms) = (values(node), unix_ms());
    for kind in [Kind::User, Kind::Setting] {
        read(node, state, kind, &values, Occasion::Start, now_ms);
    }
    if let Some(recorded) = recorded {
        // The digest of a user depended on the dialect, so only a missing user is certain.
        let settings = node.config.snapshot();
        let is_changed = |key: &Key, digest: &[u8]| match directive::find(&key.1) {
            _ if key.0 == Kind::User => !values.contains_key(key),
            row => row.is_some_and(|row| xxh3_64(&settings.show(row)).to_be_bytes() != digest),
        };
        state.edits.take_over(&recorded, is_changed, now_ms);
    }
    let password = state.edits.password().cloned().unwrap_or_default();
    if password != values[&PASSWORD] {
        tracing::warn!(
            "This node's configuration has an outdated `requirepass`, so the node keeps the later one. Write that into the configuration"
        );
        set_password(node, &password);
        // The files have the say on the default user, unless its password wins below.
        let _ = apply_user(
            node,
            &DEFAULT_USER.1,
            Some(&values[&DEFAULT_USER]),
            &mut |_| (),
        );
    }
    hold_users(node, state, &values, &mut |_| ());
    let has_it = || {
        let user = node.clients.acl.authenticate(&DEFAULT_USER.1, &password);
        user.is_some_and(|user| user.is_open() == password.is_empty())
    };
    if state.edits.password_wins(None, has_acl_file(node))
        && (password != values[&PASSWORD] || !has_it())
    {
        node.clients.acl.set_default_password(&password);
    }
    store(node, state);
}

fn set_password(node: &Node, password: &[u8]) {
    let pair = (&PASSWORD.1[..], password);
    if let Err(error) = node.config.set_many(&[pair], Caller::default()) {
        tracing::warn!("Can't set requirepass: {error}");
    }
}

/// Call this when ACL LOAD has replaced the users, and before the shared values are applied again.
pub(super) fn note_loaded(node: &Node, state: &mut State, end: &mut impl FnMut(&Arc<ClientInfo>)) {
    if are_tracked(node) {
        let values = values(node);
        read(
            node,
            state,
            Kind::User,
            &values,
            Occasion::Command,
            unix_ms(),
        );
        hold_users(node, state, &values, end);
        if state.edits.password_wins(None, true) {
            node.clients.acl.set_default_password(&values[&PASSWORD]);
        }
        store(node, state);
    }
}

/// Forgets the shared values and this node's own changes, when it leaves its cluster.
pub(in crate::command) fn leave(node: &Node, cluster: &Cluster) {
    let mut state = cluster.lock_shared();
    state.clear();
    if are_tracked(node) {
        store(node, &mut state);
    }
}

/// Call this after CONFIG SET `requirepass`.
pub(in crate::command) fn note_password(node: &Node) {
    if let Some(mut state) = tracked(node) {
        note_present_password(node, &mut state);
    }
}

fn note_present_password(node: &Node, state: &mut State) {
    let (edits, catalogue) = state.edits_and_catalogue();
    let password = &node.config.load().security.requirepass;
    edits.set_password(password.as_bytes(), unix_ms(), catalogue);
    store(node, state);
}

/// Call this while all running nodes want the `requirepass` that this node wants.
pub(super) fn agree_on_password(node: &Node, state: &mut State) {
    if let Some(password) = state.edits.wished_password() {
        tracing::warn!(
            "All running nodes ask for an earlier `requirepass`, so it is in force again"
        );
        set_password(node, password);
        note_present_password(node, state);
    } else if state.edits.forget_former_passwords() {
        store(node, state);
    }
}

/// The passwords that this node had before the present one, if other nodes may still have them.
pub(in crate::command) fn former_passwords(node: &Node) -> Vec<Bytes> {
    tracked(node).map_or_else(Vec::new, |state| state.edits.former_passwords().to_vec())
}

fn note_written(node: &Node, state: &mut State, kinds: &[Kind]) {
    let settings = state.catalogue().of_kind(Kind::Setting).map(|(key, _)| key);
    let own = settings.filter(|key| differences::own_value(node, state, key).is_some());
    let (own, values) = (Vec::from_iter(own.cloned()), values(node));
    for &kind in kinds {
        with_reading(node, kind, &values, unix_ms(), |reading| {
            state.edits.written(reading, |key| own.contains(key));
        });
    }
    store(node, state);
}

/// ACL SAVE.
pub(in crate::command) fn save_users(node: &Node, file: &str) -> io::Result<()> {
    let mut state = tracked(node);
    node.clients.acl.save(file)?;
    texts::note_acl_file(file);
    if let Some(state) = &mut state {
        note_written(node, state, &[Kind::User]);
    }
    Ok(())
}

/// CONFIG REWRITE. `keeps_options` is false if the next start will lack the command line. Fails after the file is written if a change of a
/// user would not survive a restart.
pub(in crate::command) fn rewrite(
    node: &Node,
    file: &Path,
    forces_all: bool,
    keeps_options: bool,
) -> io::Result<()> {
    let mut state = tracked(node);
    let mut unsaved = texts::rewrite(node, file, forces_all, keeps_options)?;
    if let Some(state) = &mut state {
        let kinds: &[Kind] = match has_acl_file(node) {
            true => &[Kind::Setting],
            false => &[Kind::User, Kind::Setting],
        };
        note_written(node, state, kinds);
        unsaved.retain(|(name, _)| {
            let key = (Kind::User, Bytes::copy_from_slice(name));
            let is_shared = is_on(node) && state.catalogue().get(&key).is_some();
            let is_kept = key == DEFAULT_USER && state.edits.password_wins(None, false);
            !(is_shared || is_kept || state.edits.held().any(|(held, ..)| *held == key))
        });
    }
    match unsaved.first() {
        Some((name, text)) => Err(io::Error::other(format!(
            "all is saved but the change of the user '{}', because {text} defines that user. Change it there",
            name.escape_ascii()
        ))),
        None => Ok(()),
    }
}
