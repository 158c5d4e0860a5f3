//! Full synchronisation: taking over the dataset of the primary.
//!
//! The new dataset is built beside the present one, and replaces it in the same transaction that changes the
//! replication ID and the offset. A crash, a lost link or a damaged snapshot never leaves a partial dataset:
//!
//! | `repl-diskless-load` | the snapshot | what is served meanwhile | what is left if it fails |
//! |---|---|---|---|
//! | `disabled` | is in a file before anything is changed | nothing, if the file is large | the old data, if there is room for both |
//! | `on-empty-db` | is read from the link, if there is no data | nothing | nothing |
//! | `swapdb` | is read from the link | the old data, if the primary has the same history | the old data |
//!
//! A short snapshot is loaded while clients still see the old data, before any of them would be refused.
//!
//! A replica that [starts over](super::shortage) has no room for two datasets: it drops its data first, and reads the
//! snapshot from the link.

use super::shortage::Course;
use crate::command::run::full_pool;
use crate::command::service::libraries::load_libraries;
use crate::command::service::saving;
use crate::node::Node;
use crate::repl::follow::{Length, Payload};
use crate::repl::{Doubt, Identity, Link, nameless};
use eagle_base::clock::unix_ms;
use eagle_base::config::topic::DisklessLoad;
use eagle_core::pmem::MediumKind;
use eagle_core::store::{Access, DATABASES_MAX, StoreError, TrashLeft};
use eagle_metrics::process::available_bytes;
use eagle_persist::load::{LoadError, Loaded, load_from};
use eagle_persist::loading::LoadGuard;
use eagle_persist::trailer::{self, Trailer};
use eagle_rdb::{Compression, function};
use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, Write};
use std::path::Path;
use std::time::{Duration, Instant};

/// Replaces the dataset by the snapshot, which is the state of the history `id` at `offset`. Returns the database that
/// is selected in the stream after it.
pub(super) fn take_over(
    node: &Node,
    link: &Link,
    payload: &mut Payload<'_>,
    id: String,
    offset: u64,
    course: Course,
) -> io::Result<u8> {
    let starts_over = course == Course::StartOver;
    let config = node.config.snapshot();
    let mode = node.config.load().replication.repl_diskless_load;
    let is_empty = node.keyspace.is_empty();
    let is_direct = match mode {
        _ if starts_over => true,
        DisklessLoad::Disabled => false,
        DisklessLoad::OnEmptyDb => is_empty,
        DisklessLoad::SwapDb | DisklessLoad::FlushDb => true,
    };
    let to = if is_direct { "to parser" } else { "to disk" };
    match payload.length() {
        Length::Counted(bytes) => {
            tracing::info!("MASTER <-> REPLICA sync: receiving {bytes} bytes from master {to}")
        }
        Length::Marked(_) => tracing::info!(
            "MASTER <-> REPLICA sync: receiving streamed RDB from master with EOF {to}"
        ),
    }
    let quiet_bytes = u64::from(config.debug.loading_process_events_interval_bytes);
    let now_s = unix_ms() / 1000;
    let loaded = if is_direct {
        let bytes = match payload.length() {
            Length::Counted(bytes) => bytes,
            Length::Marked(_) => u64::MAX,
        };
        let shown_bytes = if bytes == u64::MAX { 0 } else { bytes };
        let is_known = node.replication.history.identity().id == id;
        let load_guard = match mode {
            DisklessLoad::SwapDb if is_known && !starts_over => {
                node.files.loading.begin_aside(shown_bytes, now_s)
            }
            _ => node.files.loading.begin(shown_bytes, quiet_bytes, now_s),
        };
        node.follow_compression();
        if starts_over {
            drop_data(node, link, payload, &load_guard)?;
        }
        tracing::info!("MASTER <-> REPLICA sync: Loading DB in memory");
        let loaded = stage(node, &mut *payload, bytes, &load_guard, || Ok(()))?;
        // Reads past the last record, to the end mark if there is one.
        io::copy(payload, &mut io::sink())?;
        adopt(node, link, &loaded, id, offset)?;
        loaded
    } else {
        let mut file = BufWriter::new(nameless(Path::new(&config.process.dir))?);
        let bytes = io::copy(payload, &mut file)?;
        file.flush()?;
        let file = file.into_inner()?;
        let load_guard = node.files.loading.begin(bytes, quiet_bytes, now_s);
        node.follow_compression();
        let loaded = match is_empty || bytes < quiet_bytes {
            true => stage_file(node, &file, bytes, payload, &load_guard)?,
            false => stage_long_file(node, link, &file, bytes, payload, &load_guard, course)?,
        };
        adopt(node, link, &loaded, id, offset)?;
        loaded
    };
    node.follow_compression();
    Ok(selected(&loaded))
}

/// Loads a large snapshot next to the current data (*staging*), and refuses clients meanwhile. The current data is deleted first only if
/// the two datasets do not fit together, but the new one may fit alone.
fn stage_long_file(
    node: &Node,
    link: &Link,
    file: &File,
    bytes: u64,
    payload: &mut Payload<'_>,
    load_guard: &LoadGuard<'_>,
    course: Course,
) -> io::Result<Loaded> {
    if node.config.snapshot().persistence.rdbchecksum
        && trailer::check(file, || payload.keep_alive())? == Trailer::Differs
    {
        let text = "the snapshot does not match its checksum, so this replica keeps its data";
        return Err(io::Error::other(text));
    }
    load_guard.show();
    if has_room_for_both(node, bytes) {
        match stage_file(node, file, bytes, payload, load_guard) {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {}
            staged => return staged,
        }
    }
    if course == Course::KeepData || bytes > node.keyspace.headroom().ceiling {
        return Err(full(node));
    }
    tracing::warn!(
        "There is no room for two datasets, so this replica drops its data before it loads the snapshot"
    );
    drop_data(node, link, payload, load_guard)?;
    stage_file(node, file, bytes, payload, load_guard)
}

/// Whether a snapshot of `bytes` is likely to fit beside the present data.
fn has_room_for_both(node: &Node, bytes: u64) -> bool {
    let expected = node.keyspace.used_bytes().max(bytes);
    // Require a larger margin if the pool is in memory, because running out of memory would end the whole process, not only the load.
    let has_memory = matches!(
        node.storage.opened.0.medium,
        MediumKind::File | MediumKind::Dax
    ) || available_bytes().is_none_or(|available| available > 2 * expected);
    has_memory && node.keyspace.headroom().free > expected + expected / 8
}

fn stage_file(
    node: &Node,
    mut file: &File,
    bytes: u64,
    payload: &mut Payload<'_>,
    load_guard: &LoadGuard<'_>,
) -> io::Result<Loaded> {
    tracing::info!("MASTER <-> REPLICA sync: Loading DB in memory");
    file.rewind()?;
    stage(node, file, bytes, load_guard, || payload.keep_alive())
}

/// Drops the present data; from now on clients are refused. Waits until the memory is freed, unless the pool has more
/// than twice as much free.
fn drop_data(
    node: &Node,
    link: &Link,
    payload: &mut Payload<'_>,
    load_guard: &LoadGuard<'_>,
) -> io::Result<()> {
    const REAP_BLOCKS: usize = 4096;
    const RELEASE_WAIT_MAX: Duration = Duration::from_millis(500);
    load_guard.show();
    tracing::info!("MASTER <-> REPLICA sync: Flushing old data");
    super::lossless::note_full_sync(node, true);
    link.drop_copy();
    replace(node, link, &[], Identity::fresh(), 0, None)?;
    let keyspace = &node.keyspace;
    if keyspace.headroom().free > 2 * keyspace.used_bytes() {
        return Ok(());
    }
    let mut worker = keyspace.worker();
    loop {
        match keyspace.reap(&mut worker, REAP_BLOCKS) {
            TrashLeft::More => {}
            TrashLeft::ToOthers => std::thread::sleep(Duration::from_millis(1)),
            TrashLeft::Nothing | TrashLeft::NoRoom => break,
        }
        payload.keep_alive()?;
    }
    keyspace.release_freed(&mut worker);
    // Wait until the freed blocks can be reused. That is only possible once every thread has finished its current batch of requests.
    let began = Instant::now();
    while keyspace.deferred_bytes() > 0 && began.elapsed() < RELEASE_WAIT_MAX {
        std::thread::sleep(Duration::from_millis(1));
        keyspace.release_freed(&mut worker);
    }
    Ok(())
}

/// The error for a pool without room.
fn full(node: &Node) -> io::Error {
    let error = full_pool::refusal(node, None);
    io::Error::new(io::ErrorKind::StorageFull, error.text())
}

/// The database that is selected in the stream after a snapshot. The snapshot says so, in case the stream does not.
fn selected(loaded: &Loaded) -> u8 {
    let mut notes = loaded.notes.iter();
    let note = notes.find(|(name, _)| name == b"repl-stream-db");
    let db = note.and_then(|(_, value)| std::str::from_utf8(value).ok()?.parse().ok());
    db.filter(|db| usize::from(*db) < DATABASES_MAX)
        .unwrap_or(0)
}

/// Builds the new dataset beside the present one.
fn stage(
    node: &Node,
    input: impl Read,
    bytes: u64,
    load_guard: &LoadGuard<'_>,
    beat: impl FnMut() -> io::Result<()>,
) -> io::Result<Loaded> {
    let started = Instant::now();
    let options = eagle_persist::load::Options {
        keeps_expired: true,
        is_staged: true,
        ..saving::load_options(&node.config.load())
    };
    // An earlier attempt may have left a staged dataset.
    node.keyspace.drop_staged().map_err(io::Error::other)?;
    let loaded = load_from(&node.keyspace, input, bytes, &options, load_guard, beat);
    match loaded {
        Ok(loaded) => {
            saving::log_notes(&loaded);
            node.replication.following.note_origin(&loaded.notes);
            saving::note_loaded(node, &loaded, started);
            Ok(loaded)
        }
        Err(error) => {
            let _ = node.keyspace.drop_staged();
            if error.is_unsupported() {
                return Err(io::Error::new(io::ErrorKind::Unsupported, error));
            }
            tracing::warn!("Failed trying to load the MASTER synchronization DB: {error}");
            Err(match error {
                LoadError::Read(eagle_rdb::read_error::ReadError::Io(error)) => error,
                LoadError::Store(StoreError::OutOfSpace) => full(node),
                error => io::Error::other(error.to_string()),
            })
        }
    }
}

fn adopt(node: &Node, link: &Link, loaded: &Loaded, id: String, offset: u64) -> io::Result<()> {
    let identity = Identity::followed(id);
    crate::command::service::moves::hear_snapshot(node, &loaded.notes);
    let selected = selected(loaded);
    replace(
        node,
        link,
        &loaded.functions,
        identity,
        offset,
        Some(selected),
    )
}

/// Replaces the dataset by the staged one, with these function libraries. The stream continues at `offset` of the
/// history `identity`.
fn replace(
    node: &Node,
    link: &Link,
    functions: &[Vec<u8>],
    identity: Identity,
    offset: u64,
    selected: Option<u8>,
) -> io::Result<()> {
    let mut catalogue = Vec::new();
    for code in functions {
        function::write(&mut catalogue, code, Compression::Off);
    }
    let keyspace = &node.keyspace;
    let guard = keyspace.pin();
    let mut worker = keyspace.worker();
    let mut view = keyspace.view(&mut worker, &guard, Access::All, 0);
    if link.has_ended() || node.replication.following.awaits_promotion() || node.is_damaged() {
        return Err(io::ErrorKind::Interrupted.into());
    }
    let full = |_: StoreError| full(node);
    view.use_reserve(true);
    view.adopt_staged().map_err(full)?;
    view.set_catalogue(&catalogue).map_err(full)?;
    for db in 0..DATABASES_MAX as u8 {
        node.clients.watch.touch_if(db, |_| true);
    }
    let commit = |identity: &Identity| view.commit_rebased(offset, &identity.label(selected));
    let committed = node
        .replication
        .history
        .replace(identity, commit)
        .map_err(full)?;
    (node.replication.doubt).set(selected.is_none().then_some(Doubt::NoCopy));
    node.files.append_log.doubt_on_disk();
    node.tell_caches(|tracking, to| tracking.invalidate_all(None, to));
    for db in 0..DATABASES_MAX as u8 {
        let keys = node.clients.blocked.keys_of(db);
        node.clients
            .blocked
            .post(keys.into_iter().map(|key| (db, key)));
    }
    drop(committed);
    super::lossless::note_replaced(node);
    load_libraries(node);
    Ok(())
}
