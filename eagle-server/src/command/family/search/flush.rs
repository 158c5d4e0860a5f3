//! The indexes that FLUSHDB, FLUSHALL and CLUSTER RESET drop.

use super::{define, names};
use crate::command::request::context::{Again, Context};
use crate::command::request::errors::CommandError;
use crate::command::service::search::definitions::{self, Edit};
use crate::command::service::search::{shared, spreading};
use crate::indexing;
use eagle_core::store::DATABASES_MAX;
use std::ops::Range;

/// After a flush, which has emptied the pool: drops from the whole cluster each index that covers a slot of this node. The node
/// gets the other indexes back. Returns the entries to spread.
pub(in crate::command::family) fn drop_flushed(cx: &Context<'_>, databases: Range<u8>) -> Vec<u8> {
    let Some(cluster) = cx.node.cluster.as_ref().filter(|_| cx.origin().is_routed()) else {
        return Vec::new();
    };
    let topology = cluster.topology();
    let has_slots = topology.serving().contains(&topology.myself());
    let mut edits = Vec::new();
    for db in databases {
        let mut all = names::all(cx, db);
        all.retain(|schema| {
            definitions::home(schema).map_or(has_slots, |slot| topology.is_mine(slot))
        });
        edits.extend(all.iter().map(|schema| Edit::drop(db, schema)));
    }
    definitions::share(cx.node, cluster, &edits)
}

/// Drops the indexes of the client's namespace. Returns the entries to spread.
pub(in crate::command::family) fn drop_in_namespace(
    cx: &mut Context<'_>,
    databases: Range<u8>,
) -> Result<Vec<u8>, CommandError> {
    let of = |db| {
        names::all(cx, db)
            .into_iter()
            .map(move |schema| Edit::drop(db, &schema))
    };
    let edits: Vec<Edit> = databases.flat_map(of).collect();
    if !edits.is_empty() && !cx.view.try_extend(None) {
        return Err(cx.repeat_or_abort(
            Again::WithAll,
            "ERR Dropping indexes needs a slot that another client holds",
        ));
    }
    define::record(cx, &edits)
}

/// Drops all indexes on this node alone, so that they do not reach its next cluster.
pub(in crate::command::family) fn leave_cluster(cx: &mut Context<'_>) -> Result<(), CommandError> {
    spreading::forget(cx.node);
    for db in 0..DATABASES_MAX as u8 {
        for schema in indexing::definitions(&cx.view, db) {
            let replicate = |db, words: &[&[u8]]| cx.effects.also(db, words);
            definitions::apply(cx.node, &mut cx.view, &Edit::drop(db, &schema), replicate)?;
        }
    }
    shared::store(cx.node)
}
