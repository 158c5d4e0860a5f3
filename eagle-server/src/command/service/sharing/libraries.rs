//! Shared function libraries. A primary loads them into its pool, and its replicas get them in the replication stream. Neither
//! records them again, so a change cannot travel in a circle.

use super::values::{Recorder, is_on, note_outcome};
use crate::command::notify::end::commit;
use crate::command::request::context::{Context, SLOTS_WAIT_MAX};
use crate::command::request::errors::CommandError;
use crate::node::Node;
use bytes::Bytes;
use eagle_base::clock::unix_ms;
use eagle_cluster::Cluster;
use eagle_cluster::sharing::{Change, Key, Kind, State};
use eagle_core::store::Access;
use eagle_rdb::{Compression, dump, function};
use eagle_script::{Engines, Libraries, Library, Policy};
use std::sync::Arc;
use std::sync::atomic::Ordering;

fn key_of(name: &[u8]) -> Key {
    (Kind::Library, Bytes::copy_from_slice(name))
}

/// Whether the cluster has this code under this name, or with `None`, has deleted the library. Clients send FUNCTION commands to
/// all shards, and must get no error where the change has arrived before them.
pub(in crate::command) fn is_shared_library(node: &Node, name: &[u8], code: Option<&[u8]>) -> bool {
    let cluster = node.cluster.as_ref().filter(|_| is_on(node));
    cluster.is_some_and(|cluster| {
        let state = cluster.lock_shared();
        let entry = state.catalogue().get(&key_of(name));
        entry.is_some_and(|entry| entry.value.as_deref() == code)
    })
}

/// Records how `new` differs from the libraries in force. All slots are locked.
pub(in crate::command) fn record_libraries(
    cx: &Context<'_>,
    new: &Libraries,
) -> Result<(), CommandError> {
    let Some(mut recorder) = Recorder::of(cx)? else {
        return Ok(());
    };
    let old = cx.node.scripts.functions.snapshot();
    let is_kept = |library: &Arc<Library>| {
        old.library(&library.name)
            .is_some_and(|old| Arc::ptr_eq(old, library))
    };
    if !new.iter().all(is_kept) {
        recorder.check_grant()?;
    }
    let loaded = new.iter().filter(|library| !is_kept(library));
    let loaded = loaded.map(|library| {
        (
            key_of(library.name.as_bytes()),
            Some(Bytes::copy_from_slice(&library.code)),
        )
    });
    let deleted = old
        .iter()
        .filter(|library| new.library(&library.name).is_none());
    let deleted = deleted.map(|library| (key_of(library.name.as_bytes()), None));
    recorder.record(loaded.chain(deleted).collect())
}

/// The shared libraries that differ from those in force. Forgets the problems of the others.
fn outdated(node: &Node, state: &mut State) -> Vec<Change> {
    let present = node.scripts.functions.snapshot();
    let entries = state
        .catalogue()
        .iter()
        .filter(|(key, _)| key.0 == Kind::Library);
    let all = entries.map(|(key, entry)| (key.clone(), entry.value.clone()));
    let (same, outdated): (Vec<Change>, Vec<Change>) = all.partition(|(key, code)| {
        let library = present.library(&String::from_utf8_lossy(&key.1));
        library.map(|library| &*library.code) == code.as_deref()
    });
    for (key, _) in &same {
        state.problems.remove(key);
    }
    outdated
}

/// Makes this node's libraries match the shared ones. Returns false if that must be tried again.
pub(super) fn apply_libraries(node: &Node, cluster: &Cluster) -> bool {
    let mut state = cluster.lock_shared();
    let changes = outdated(node, &mut state);
    if changes.is_empty() || node.replication.following.is_replica() {
        let waiting = |(key, _): Change| {
            (
                key,
                "this replica has not got it from its primary".to_owned(),
            )
        };
        state.problems.extend(changes.into_iter().map(waiting));
        return true;
    }
    drop(state);
    let takes_writes = || {
        let is_ready = node.process.is_serving.load(Ordering::Acquire)
            && node.files.loading.current().is_none();
        is_ready && !node.replication.following.is_replica() && !node.holds_own_writes()
    };
    // A slow script may hold slots for long. Users and settings must not wait for it.
    if !takes_writes()
        || node
            .keyspace
            .try_lock(Access::All, 10 * SLOTS_WAIT_MAX)
            .is_none()
    {
        return false;
    }
    let (guard, mut worker) = (node.keyspace.pin(), node.keyspace.worker());
    let mut view = node
        .keyspace
        .view(&mut worker, &guard, Access::All, unix_ms());
    if !takes_writes() {
        return false;
    }
    let mut state = cluster.lock_shared();
    let changes = outdated(node, &mut state);
    let Some(libraries) = with_changes(node, &mut state, &changes) else {
        return true;
    };
    let mut bytes = Vec::new();
    for library in libraries.iter() {
        function::write(&mut bytes, &library.code, Compression::Off);
    }
    if let Err(error) = view.set_catalogue(&bytes) {
        for (key, _) in &changes {
            note_outcome(&mut state, key, Err(error.to_string()));
        }
        return false;
    }
    node.scripts.replace_libraries(libraries);
    let mut stream = node.stream();
    stream.push(0, &[b"FUNCTION", b"RESTORE", &dump::seal(bytes), b"FLUSH"]);
    node.note_changes(view.dirty());
    drop(commit(node, &mut view, &mut stream));
    true
}

/// The libraries after those changes that are possible; `None` if none is.
fn with_changes(node: &Node, state: &mut State, changes: &[Change]) -> Option<Libraries> {
    let (engines, present) = (Engines::default(), node.scripts.functions.snapshot());
    let compile = |code: &[u8]| {
        engines
            .load_library(&node.scripts, code, true)
            .map_err(|error| error.to_string())
    };
    let mut libraries = Libraries::clone(&present);
    // A function may have moved from one library to another, so all old versions go first.
    for (key, _) in changes {
        libraries.remove(&String::from_utf8_lossy(&key.1));
    }
    let mut refused = Vec::new();
    for (key, code) in changes {
        let Some(code) = code else { continue };
        if let Err(why) =
            compile(code).and_then(|library| libraries.add(vec![library], Policy::Replace))
        {
            note_outcome(state, key, Err(why));
            refused.push(String::from_utf8_lossy(&key.1));
        }
    }
    // The old version of a refused library stays, unless another library now has one of its functions.
    for old in refused.iter().filter_map(|name| present.library(name)) {
        let _ = compile(&old.code).and_then(|library| libraries.add(vec![library], Policy::Append));
    }
    (refused.len() < changes.len()).then_some(libraries)
}
