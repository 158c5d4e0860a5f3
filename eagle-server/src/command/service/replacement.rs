//! Completes or abandons the replacement of a pool by a new one. The [old pool](eagle_persist::old_pool) stays on the disk meanwhile, so
//! that the server can go back to it.

use super::libraries::load_libraries;
use super::{append_log, own_files, saving};
use crate::node::Node;
use crate::node::repair::{Origin, Replacement};
use eagle_base::clock::unix_ms;
use eagle_core::store::Access;
use eagle_persist::lineage;
use eagle_persist::old_pool::Reason;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A replica gives up the repair and reopens its damaged pool after this many connections to its primary have ended without a snapshot.
const CONNECTIONS_MAX: u64 = 3;

/// Completes the replacement of an old pool by a new one, if the new pool was filled from files. A new pool that waits for the primary's
/// data is completed later. Call this at startup after loading the files, even if there were none.
pub(crate) fn after_loading(node: &Node) -> Result<(), String> {
    let Some(origin) = node.repair().with(|it| it.origin.clone()) else {
        return Ok(());
    };
    match &origin {
        None => {}
        Some(Origin::Primary) => return Ok(()),
        Some(Origin::Files(digest)) if own_files::digest(node) == Some(*digest) => {}
        Some(Origin::Files(_)) => return Err("The files have changed since their check".to_owned()),
        Some(Origin::Flushed(catalogue)) => set_catalogue(node, catalogue)?,
    }
    complete(node).map_err(|error| format!("Can't complete the new pool: {error}"))?;
    if matches!(origin, Some(Origin::Flushed(_))) && !node.config.load().persistence.save.is_empty()
    {
        // Write a new snapshot, because the existing one still has the keys that FLUSHALL removed. An error is ignored here: the log and
        // the health report show it.
        let _ = saving::now(node);
    }
    Ok(())
}

/// Completes the replacement of the pool, if one is running. Call this after a full synchronisation, before any of the replication stream
/// is applied.
pub(in crate::command) fn after_synchronising(node: &Arc<Node>) -> io::Result<()> {
    if !node.is_replacing_pool() {
        return Ok(());
    }
    complete(node)?;
    let config = node.config.snapshot();
    if config.persistence.appendonly {
        append_log::begin(node, &config)?;
    }
    Ok(())
}

/// Abandons the replacement of the pool if the primary keeps failing to send its data. Call this when `count` connections in a row have
/// ended without a snapshot.
pub(in crate::command) fn after_failed_connections(node: &Node, count: u64) {
    if count >= CONNECTIONS_MAX && node.repair().with(|it| it.can_go_back) == Some(true) {
        give_up(node);
    }
}

/// Abandons the replacement: restarts the node, which then opens the old pool.
pub(in crate::command) fn give_up(node: &Node) {
    node.process.shutdown.begin_restart();
}

fn set_catalogue(node: &Node, catalogue: &[u8]) -> Result<(), String> {
    let (guard, mut worker) = (node.keyspace.pin(), node.keyspace.worker());
    let mut view = (node.keyspace).view(&mut worker, &guard, Access::All, unix_ms());
    let set = view.set_catalogue(catalogue);
    set.map_err(|error| format!("Can't store the function libraries: {error}"))?;
    view.commit();
    load_libraries(node);
    Ok(())
}

fn complete(node: &Node) -> io::Result<()> {
    let finish = |replacement: &Replacement| {
        let (path, found) = &replacement.snapshot;
        if let Some(Origin::Primary | Origin::Flushed(_)) = replacement.origin {
            // Record the existing snapshot file in the new pool as already seen. Otherwise the next start would assume that an operator has
            // put the file there, and would load it.
            let fingerprint = found.as_ref().map(|(fingerprint, _)| *fingerprint);
            node.keyspace.set_origin(fingerprint.unwrap_or_default())?;
        }
        lineage::follow(&node.keyspace, path, found.as_ref().map(|(_, marks)| marks))?;
        let aside = replacement.old.release()?;
        let is_damaged = replacement.old.reason == Reason::Damaged;
        let kind = if is_damaged { "damaged" } else { "old" };
        tracing::warn!(
            "The new pool is complete; the {kind} pool was set aside as {}",
            aside.display()
        );
        node.repair().is_done.store(is_damaged, Relaxed);
        io::Result::Ok(())
    };
    node.repair().with(finish).transpose()?;
    node.set_replacement(None);
    Ok(())
}
