//! Keeps the node's [ancestry](crate::repl::ancestry) up to date. Its file exists once the node has had a primary or an EagleDB replica.

use super::saving;
use crate::node::Node;
use crate::repl::Link;
use crate::repl::ancestry::{Ancestry, Announcement, NOT_KEPT};
use eagle_base::config::{Config, EvictionPolicy};
use eagle_base::whole_file::{Draft, sync_folder};
use eagle_core::pmem::try_undamaged;
use eagle_persist::aof::offset;
use eagle_persist::extent::{Extent, end_of_writes};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use xxhash_rust::xxh3::xxh3_128;

const EXTENSION: &str = "ancestry";

/// The path that the snapshot had at the start, with one more extension.
pub(super) fn beside_snapshot(node: &Node, extension: &str) -> PathBuf {
    let first = node.repair().first_snapshot.get().cloned();
    let snapshot = first.unwrap_or_else(|| saving::file(&node.config.load()));
    snapshot.with_added_extension(extension)
}

fn pool_id(node: &Node) -> u128 {
    u128::from_be_bytes(node.keyspace.pool_id())
}

/// Whether the configuration says that any key may be lost.
pub(super) fn is_pure_cache(config: &Config) -> bool {
    let policy = config.memory.maxmemory_policy;
    let evicts_any = policy != EvictionPolicy::NoEviction && !policy.is_volatile();
    let has_files = config.persistence.appendonly || !config.persistence.save.is_empty();
    !has_files && (evicts_any || config.pool.pool_path.is_empty())
}

/// Reads the file. Call it before any data are loaded.
pub(crate) fn restore(node: &Node) {
    let path = beside_snapshot(node, EXTENSION);
    let text = std::fs::read_to_string(&path);
    let saved = text.ok().and_then(|text| Ancestry::parse(&text));
    let pool = pool_id(node);
    let mut own = saved.clone().unwrap_or_else(|| Ancestry::new(pool, pool));
    own.add_start();
    if saved.is_some() {
        offset::keep_in(&node.append_log);
    } else if path.exists() {
        tracing::warn!(
            "{} cannot be read, so any primary may have lost data",
            path.display()
        );
        own.accepted = NOT_KEPT;
    }
    if own.pool != pool {
        (own.pool, own.loaded) = (pool, Extent::default());
        // A repair loses nothing, and an administrator who replaces the files wants the replicas to follow.
        if !node.is_replacing_pool() {
            // The files may have writes from after an earlier loss, which no other node has seen.
            own.accepted = own.origin;
            own.origin = pool;
        }
    }
    *node.services().ancestry.lock() = (own, saved);
}

/// Records the extent of the files that a start has just loaded.
pub(in crate::command) fn note_loaded(node: &Node, mut extent: Extent) {
    if !extent.ids.is_empty() {
        extent.add(&node.history.identity().id, node.keyspace.ring_head());
        node.services().ancestry.lock().0.loaded = extent;
    }
}

/// Brings the file up to date, if there is one.
fn save(node: &Node) {
    if node.services().ancestry.lock().1.is_some() {
        change(node, |_| ());
    }
}

/// Call it when the data are loaded, and before clients are served.
pub(crate) fn start(node: &Node) {
    node.services()
        .changes_at_start
        .get_or_init(|| changes(node));
    save(node);
}

fn changes(node: &Node) -> u64 {
    node.stats.sum(|worker| &worker.changes)
}

/// Once clients have written to a primary after its loss, the data from before may not simply replace its own.
pub(super) fn note_writes(node: &Node) {
    let services = node.services();
    let is_unsettled = |own: &Ancestry| own.origin == own.pool && own.accepted != own.origin;
    if is_unsettled(&services.ancestry.lock().0)
        && !node.following.is_replica()
        && services
            .changes_at_start
            .get()
            .is_some_and(|first| changes(node) != *first)
    {
        change(node, |own| own.accepted = own.origin);
    }
}

/// The node has deleted its data, and left its shard.
pub(super) fn forget(node: &Node) {
    node.services().ancestry.lock().0 = Ancestry::new(pool_id(node), rand::random());
    save(node);
}

/// Call it before an EagleDB replica gets data from this node.
pub(in crate::command) fn note_replica(node: &Node) {
    change(node, |own| own.accepted = own.origin);
}

/// The data of this primary may replace those of this node.
pub(super) fn accept(node: &Node, primary: Option<&Announcement>) {
    change(node, |own| {
        own.accepted = primary.map_or(own.origin, |it| it.origin)
    });
}

pub(super) fn note_not_kept(node: &Node) {
    change(node, |own| own.accepted = NOT_KEPT);
}

pub(super) fn is_not_kept(node: &Node) -> bool {
    node.following.is_replica()
        && node.services().ancestry.lock().0.accepted == NOT_KEPT
        && !is_pure_cache(&node.config.load())
}

/// The cluster gives this node another primary.
pub(super) fn note_new_primary(node: &Node, was_replica: bool) {
    let is_deposed = !was_replica && node.is_serving.load(Relaxed);
    node.services().is_deposed.store(is_deposed, Relaxed);
}

/// Whether this node's primary has taken its slots without a move of their keys.
fn has_lost_slots(node: &Node) -> bool {
    let cluster = node
        .cluster
        .as_ref()
        .filter(|_| node.services().is_deposed.load(Relaxed));
    cluster.is_some_and(|it| {
        !it.jobs
            .all()
            .iter()
            .any(|job| Some(job.peer) == primary_id(node))
    })
}

/// This node has the data of its primary now.
pub(in crate::command) fn inherit(node: &Node, link: &Link, primary: Option<&Announcement>) {
    node.services().is_deposed.store(false, Relaxed);
    let stream = node.history.identity().id;
    change(node, |own| {
        // The replicas of another kind of server share an origin too.
        own.origin = primary.map_or(xxh3_128(stream.as_bytes()), |it| it.origin);
        let family = primary.map_or(own.family, |it| it.family);
        if std::mem::replace(&mut own.family, family) != family && node.cluster.is_some() {
            node.services().has_changed_shard.store(true, Relaxed);
        }
        own.accepted = own.origin;
        own.primary_start = primary.and_then(|it| it.starts.last().copied());
        own.primary = primary_hash(node, link);
        own.shard = shard_hash(node).unwrap_or(0);
    });
}

/// A snapshot has replaced the data that were loaded at the start.
pub(in crate::command) fn note_replaced(node: &Node) {
    node.services().ancestry.lock().0.loaded = Extent::default();
    save(node);
}

fn primary_id(node: &Node) -> Option<eagle_cluster::NodeId> {
    let topology = node.cluster.as_ref()?.topology();
    Some(topology.node(topology.my_primary()?).id)
}

fn shard_hash(node: &Node) -> Option<u128> {
    let topology = node.cluster.as_ref()?.topology();
    Some(xxh3_128(
        topology.node(topology.my_primary()?).shard.as_bytes(),
    ))
}

/// A replica may learn the ID of its shard after the link has come up.
pub(super) fn note_shard(node: &Node) {
    let (Some(shard), Some(link)) = (shard_hash(node), node.following.link()) else {
        return;
    };
    let is_outdated =
        |own: &Ancestry| own.shard != shard && own.primary == primary_hash(node, &link);
    if link.is_up() && is_outdated(&node.services().ancestry.lock().0) {
        change(node, |own| own.shard = shard);
    }
}

fn primary_hash(node: &Node, link: &Link) -> u128 {
    match primary_id(node) {
        Some(id) => xxh3_128(id.as_bytes()),
        None => xxh3_128(format!("{}:{}", link.primary.host, link.primary.port).as_bytes()),
    }
}

/// Whether the primary's data may stem from a loss that this node has not accepted yet.
pub(super) fn is_new_loss(node: &Node, link: &Link, primary: &Announcement) -> bool {
    let own = node.services().ancestry.lock().0.clone();
    // A primary that has lost its directory has only its address or its node ID left.
    let is_same = own.primary == primary_hash(node, link);
    let is_sibling = own.primary != 0 && own.primary == primary.last_primary
        || shard_hash(node) == Some(own.shard);
    let is_related = is_same || is_sibling || own.family == primary.family || has_lost_slots(node);
    let has_new_origin = is_related && own.accepted != primary.origin;
    // An older copy of its directory has the same origin. It branches off from this node's stream, or lacks a later start.
    let identity = node.history.identity();
    let is_shared = |id: &str| primary.extent.ids.iter().any(|(theirs, _)| theirs == id);
    let has_restarted = own.primary_start != primary.starts.last().copied();
    let is_branch = has_restarted && identity.names().any(|(id, _)| is_shared(id));
    let lacks_start = own
        .primary_start
        .is_some_and(|start| !primary.starts.contains(&start));
    !is_pure_cache(&node.config.load()) && (has_new_origin || is_same && (is_branch || lacks_start))
}

pub(in crate::command) fn announcement(node: &Node) -> Announcement {
    let mut extent = extent_with(node, node.keyspace.ring_head());
    let own = &node.services().ancestry.lock().0;
    // Data that began with these files still have their writes when the stream has forgotten its first ID.
    for (id, end) in own.loaded.ids.iter().filter(|_| own.origin == own.pool) {
        extent.add(id, *end);
    }
    Announcement {
        family: own.family,
        origin: own.origin,
        extent,
        last_primary: own.primary,
        starts: own.starts.clone(),
    }
}

/// The extent of this node's data.
pub(super) fn extent(node: &Node) -> Extent {
    let head = node.keyspace.ring_head();
    let written = try_undamaged(|| end_of_writes(&node.keyspace, head));
    extent_with(node, written.unwrap_or(head))
}

/// The same, if the log ring has no write from the offset `written` on.
fn extent_with(node: &Node, written: u64) -> Extent {
    let (identity, head) = (node.history.identity(), node.keyspace.ring_head());
    let names = Vec::from_iter(identity.names());
    let mut extent = node.services().ancestry.lock().0.loaded.clone();
    let is_continued = |last: &&(String, u64)| names.iter().any(|(id, _)| *id == last.0);
    match extent.ids.last().filter(is_continued) {
        Some((_, loaded_end)) if written <= *loaded_end => {}
        Some(_) => extent.written = written,
        None => (extent.written, extent.ids) = (written, Vec::new()),
    }
    for (id, next) in names.into_iter().rev() {
        extent.add(id, head.min(next.saturating_sub(1)));
    }
    extent
}

/// Changes the ancestry, and saves it. If that fails, the next link tries again.
fn change(node: &Node, edit: impl FnOnce(&mut Ancestry)) {
    let (own, saved) = &mut *node.services().ancestry.lock();
    edit(own);
    // While a pool is being replaced, the file describes the old one, which may return.
    if saved.as_ref() == Some(own) || node.is_replacing_pool() || is_pure_cache(&node.config.load())
    {
        return;
    }
    offset::keep_in(&node.append_log);
    let path = beside_snapshot(node, EXTENSION);
    let write = || -> io::Result<()> {
        let mut draft = Draft::create(path.with_added_extension("tmp"), &path, 0o666)?;
        draft.write_all(format!("{own}\n").as_bytes())?;
        draft.replace()?;
        sync_folder(&path)
    };
    match write() {
        Ok(()) => *saved = Some(own.clone()),
        Err(error) => tracing::warn!("Can't write {}: {error}", path.display()),
    }
}
