//! Determines the cause of each new term, and keeps the node's [ancestry](crate::repl::ancestry) up to date. The ancestry file exists once
//! the node has had a primary or an EagleDB replica.

use crate::command::service::saving;
use crate::node::Node;
use crate::node::services::AncestryFile;
use crate::repl::ancestry::Ancestry;
use crate::repl::{History, Link};
use eagle_base::config::{Config, EvictionPolicy};
use eagle_base::position::{Cause, Position};
use eagle_base::whole_file::{Draft, sync_folder};
use eagle_cluster::lossless::{DataSource, Report, Rules};
use eagle_core::store::DATABASES_MAX;
use eagle_persist::aof::offset;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::atomic::Ordering::{Acquire, Relaxed};
use xxhash_rust::xxh3::xxh3_128;

const EXTENSION: &str = "ancestry";

/// The path that the snapshot file had at startup, with `extension` appended.
pub(in crate::command) fn beside_snapshot(node: &Node, extension: &str) -> PathBuf {
    let first = node.repair().first_snapshot.get().cloned();
    let snapshot = first.unwrap_or_else(|| saving::file(&node.config.load()));
    snapshot.with_added_extension(extension)
}

/// Whether the configuration says that any key may be lost.
pub(in crate::command) fn is_pure_cache(config: &Config) -> bool {
    let policy = config.memory.maxmemory_policy;
    let evicts_any = policy != EvictionPolicy::NoEviction && !policy.is_volatile();
    let has_files = config.persistence.appendonly || !config.persistence.save.is_empty();
    !has_files && (evicts_any || config.pool.pool_path.is_empty())
}

fn own(node: &Node) -> Ancestry {
    node.services().replication.ancestry().own.clone()
}

/// Reads the ancestry file. Call it before the node takes its role.
pub(crate) fn restore(node: &Node) {
    let path = beside_snapshot(node, EXTENSION);
    let text = std::fs::read_to_string(&path);
    let saved = text.ok().and_then(|text| Ancestry::parse(&text));
    let pool = u128::from_be_bytes(node.keyspace.pool_id());
    let mut own = saved.clone().unwrap_or_default();
    if saved.is_some() {
        offset::keep_in(&node.append_log);
    } else {
        (own.family, own.must_keep) = (pool, path.exists());
        if own.must_keep {
            let path = path.display();
            tracing::warn!("{path} cannot be read, so any primary may have lost data");
        }
    }
    own.is_reloaded |= std::mem::replace(&mut own.pool, pool) != pool;
    node.history.learn(&own.position);
    *node.services().replication.ancestry() = AncestryFile {
        own,
        saved,
        has_failed: false,
    };
}

/// The cause of the term that begins when this replica becomes a primary.
pub(super) fn cause_of_promotion(node: &Node) -> Cause {
    let cluster = node.cluster.as_ref();
    let by_rules = cluster.and_then(|cluster| cluster.look(Rules::promotion_cause));
    by_rules.unwrap_or(match own(node).is_reloaded {
        true => Cause::Loss,
        false => Cause::Failover,
    })
}

/// Begins the first term of a new pool. Call it before any file is loaded. `is_restore` says that an administrator has chosen the data.
pub(crate) fn begin_new_pool(node: &Node, source: DataSource, is_restore: bool) {
    let has_all =
        || (node.cluster.as_ref()).is_some_and(|it| it.look(Rules::claims_complete_files));
    let cause = match source {
        // A replica's term begins at its promotion. A repair loses nothing.
        _ if node.following.is_replica() => Cause::Restart,
        _ if is_restore => Cause::Restore,
        _ if node.is_replacing_pool() => Cause::Restart,
        DataSource::AppendOnlyFiles if has_all() => Cause::Lossless,
        _ => Cause::Loss,
    };
    node.services().start.note_cause(cause);
    (node.history).begin_after(&node.keyspace, Position::default(), cause);
}

pub(in crate::command) fn cause_of_start(node: &Node) -> Cause {
    node.services().start.cause().unwrap_or(Cause::Restore)
}

/// Records the position of the files that a start has loaded, and returns it with its earlier terms.
pub(in crate::command) fn note_loaded(node: &Node, position: Position) -> Position {
    let end = position.end();
    let position = position.with_history(&own(node).position).until(end);
    node.services().start.note_loaded_position(&position);
    position
}

/// The position of the data at startup. The stream may be longer by now, because expired keys were deleted since.
pub(crate) fn position_at_start(node: &Node, source: DataSource) -> Position {
    let loaded = node.services().start.loaded_position().cloned();
    let position = match source {
        DataSource::Pool => node.history.position(&node.keyspace),
        _ => loaded.unwrap_or_default(),
    };
    plain(node, position)
}

/// Normalizes a position without terms. All nodes that never had data get one common position, and all other such nodes get another.
fn plain(node: &Node, position: Position) -> Position {
    match (position.terms.is_empty(), node.keyspace.is_empty()) {
        (is_unnamed, true) if is_unnamed || position.written == 0 => Position::default(),
        (true, false) => Position::UNKNOWN,
        _ => position,
    }
}

/// Describes this node's copy of the data, in any role. `None` while new data are being loaded, because the load may fail and leave the old
/// data.
pub(crate) fn report(node: &Node) -> Option<Report> {
    if node.loading.is_shown() && node.following.is_replica() {
        return None;
    }
    // Do the lock-free test first: completing a new pool holds the lock of `repair` while it waits for the disk.
    let can_go_back = (node.is_replacing_pool()).then(|| node.repair().with(|new| new.can_go_back));
    match can_go_back.flatten() {
        Some(can_go_back) => (!can_go_back).then_some(Report::UNREADABLE),
        None => Some(Report {
            position: plain(node, node.history.position(&node.keyspace)),
            keys: (0..DATABASES_MAX as u8)
                .map(|db| node.keyspace.len(db))
                .sum(),
            is_intact: !node.is_damaged() && !History::is_incomplete(&node.keyspace),
        }),
    }
}

/// Saves a new term. Call it when the data are loaded, and periodically.
pub(crate) fn note_term(node: &Node) {
    let is_loaded = node.is_serving.load(Acquire);
    if !is_loaded || node.services().replication.ancestry().saved.is_none() || node.is_damaged() {
        return;
    }
    let (position, saved) = (
        node.history.at_last_term(&node.keyspace),
        own(node).position,
    );
    // The loaded files may be older than all saved terms. Keep those terms until this node serves the old data, or has replaced them.
    let serves = || !node.following.is_replica() && !node.may_lack_writes();
    if position == saved || position.has_lost_since(&saved).is_some() || serves() {
        change(node, |own| own.position = position);
    }
}

/// Clears the ancestry. Call it when the node has deleted its data and left its shard.
pub(super) fn forget(node: &Node) {
    (node.history).begin_after(&node.keyspace, Position::default(), Cause::Loss);
    let mut state = node.services().replication.ancestry();
    state.own = Ancestry {
        family: rand::random(),
        pool: state.own.pool,
        ..Ancestry::default()
    };
    drop(state);
    note_term(node);
}

/// Call it before an EagleDB replica gets data from this node.
pub(in crate::command) fn note_replica(node: &Node) {
    let position = node.history.at_last_term(&node.keyspace);
    change(node, |own| {
        (own.position, own.is_reloaded) = (position, false)
    });
}

/// Records that the data were saved in a kept copy, or need none. This goes into the file, because a damaged pool is replaced after a
/// restart, and only the file then tells what was compared.
pub(super) fn note_kept(node: &Node, primary: Option<&Ancestry>) {
    change(node, |own| {
        own.must_keep = false;
        if let Some(primary) = primary.filter(|_| node.is_damaged() || node.is_replacing_pool()) {
            own.position.clone_from(&primary.position);
        }
    });
}

pub(super) fn note_not_kept(node: &Node) {
    change(node, |own| own.must_keep = true);
}

pub(super) fn is_not_kept(node: &Node) -> bool {
    node.following.is_replica() && own(node).must_keep && !is_pure_cache(&node.config.load())
}

/// Call it when the cluster gives this node another primary.
pub(super) fn note_new_primary(node: &Node, was_replica: bool) {
    let is_deposed = !was_replica && node.is_serving.load(Relaxed);
    node.services().replication.set_deposed(is_deposed);
}

/// Whether this node's primary has taken its slots without a move of their keys.
fn has_lost_slots(node: &Node) -> bool {
    let is_deposed = node.services().replication.is_deposed();
    let jobs = node.cluster.as_ref().map(|cluster| cluster.jobs.all());
    is_deposed && jobs.is_some_and(|it| it.iter().all(|job| Some(job.peer) != primary_id(node)))
}

/// Takes over the primary's ancestry. Call it once this node has the primary's data.
pub(in crate::command) fn inherit(node: &Node, link: &Link, primary: Option<&Ancestry>) {
    node.services().replication.set_deposed(false);
    if let Some(primary) = primary {
        node.history.follow_terms(&node.keyspace, &primary.position);
    }
    let position = node.history.at_last_term(&node.keyspace);
    change(node, |own| {
        let family = primary.map_or(own.family, |it| it.family);
        if std::mem::replace(&mut own.family, family) != family && node.cluster.is_some() {
            node.services().replication.note_change_of_shard();
        }
        (own.position, own.is_reloaded, own.must_keep) = (position, false, false);
        (own.primary, own.shard) = (primary_hash(node, link), shard_hash(node).unwrap_or(0));
    });
}

fn primary_id(node: &Node) -> Option<eagle_cluster::NodeId> {
    let topology = node.cluster.as_ref()?.topology();
    Some(topology.node(topology.my_primary()?).id)
}

fn shard_hash(node: &Node) -> Option<u128> {
    let topology = node.cluster.as_ref()?.topology();
    let primary = topology.node(topology.my_primary()?);
    Some(xxh3_128(primary.shard.as_bytes()))
}

/// A replica may learn the ID of its shard after the link has come up.
pub(in crate::command) fn note_shard(node: &Node) {
    if let (Some(shard), Some(link)) = (shard_hash(node), node.following.link())
        && link.is_up()
        && node.services().replication.ancestry().own.primary == primary_hash(node, &link)
    {
        change(node, |own| own.shard = shard);
    }
}

fn primary_hash(node: &Node, link: &Link) -> u128 {
    match primary_id(node) {
        Some(id) => xxh3_128(id.as_bytes()),
        None => xxh3_128(format!("{}:{}", link.primary.host, link.primary.port).as_bytes()),
    }
}

/// The position that is used to compare this node's copy. It is unknown if the pool cannot be opened.
pub(super) fn position(node: &Node) -> Position {
    let report = report(node).unwrap_or(Report::UNREADABLE);
    let cluster = node.cluster.as_ref();
    let lost_at = cluster.and_then(|cluster| cluster.look(Rules::lost_at));
    lost_at
        .filter(|_| !report.is_unreadable())
        .unwrap_or(report.position)
}

/// Whether the data at `position` must be saved before they are replaced: they have writes that the primary lacks, and that no failover or
/// administrator has given up.
pub(super) fn must_keep(node: &Node, link: &Link, position: &Position, primary: &Ancestry) -> bool {
    let own = own(node);
    let may_replace = primary.position.may_replace(position).or_else(|| {
        // Data from before the saved terms are outdated, unless the primary has lost later ones.
        let has_lost = primary.position.has_lost_since(&own.position)?;
        // A snapshot that was written without a backlog names no term. It may have writes of the last saved term. If the primary knows
        // that term, `has_lost` covers those writes.
        let is_known =
            |(id, _): &(String, u64)| primary.position.terms.iter().any(|it| it.0 == *id);
        let mut latest = own.position.clone();
        latest.written = latest.end() + 1;
        let may_be_later = position.terms.is_empty()
            && !latest.terms.last().is_some_and(is_known)
            && primary.position.may_replace(&latest) == Some(false);
        (position.number() <= own.position.number()).then_some(!has_lost && !may_be_later)
    });
    // Without a shared term, the primary has either lost its directory, or an administrator has named another server.
    let is_related = own.family == primary.family
        || own.primary == primary_hash(node, link)
        || own.primary != 0 && own.primary == primary.primary
        || shard_hash(node) == Some(own.shard)
        || has_lost_slots(node);
    !is_pure_cache(&node.config.load()) && may_replace.map_or(is_related, |may| !may)
}

pub(in crate::command) fn announcement(node: &Node) -> String {
    let position = node.history.position(&node.keyspace);
    Ancestry {
        position,
        ..own(node)
    }
    .reply()
}

/// Changes the ancestry, and saves it. If that fails, the next change tries again.
fn change(node: &Node, edit: impl FnOnce(&mut Ancestry)) {
    let AncestryFile {
        own,
        saved,
        has_failed,
    } = &mut *node.services().replication.ancestry();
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
    let written = write();
    let had_failed = std::mem::replace(has_failed, written.is_err());
    match written {
        Ok(()) => *saved = Some(own.clone()),
        Err(_) if had_failed => {}
        Err(error) => tracing::warn!("Can't write {}: {error}", path.display()),
    }
}
