//! Which requests must wait while clients are paused, by CLIENT PAUSE or by the server itself.

use super::batch::Batch;
use crate::command::request::Request;
use crate::command::request::context::{Flow, Hold};
use crate::command::request::spec::{Flags, Traits};
use crate::node::Node;
use crate::session::{Origin, PauseMode, Session};
use eagle_base::clock::steady_ms;
use eagle_base::config::Config;
use std::sync::atomic::Ordering;

/// How often a request that waits for a dataset to be loaded checks whether clients are refused by now.
const LOADING_LOOK_MS: u64 = 5;

/// Whether a request has to wait for the end of a pause.
#[inline]
pub(in crate::command) fn pause(
    batch: &Batch<'_>,
    session: &Session,
    request: &Request<'_>,
) -> Option<Flow> {
    let (until_ms, mode) = batch.thread.node.clients.pause.present()?;
    held_by(until_ms, mode, session, request)
}

#[cold]
fn held_by(
    until_ms: u64,
    mode: PauseMode,
    session: &Session,
    request: &Request<'_>,
) -> Option<Flow> {
    let writes = request.has(Flags::WRITE) || request.has(Flags::MAY_REPLICATE);
    // A queued command does nothing yet, and CLIENT UNPAUSE must get through.
    let exempt = (session.in_multi() && !request.is(Traits::RUNS_QUEUE))
        || session.info.is_replica.load(Ordering::Relaxed)
        || session.origin == Origin::File
        || request.is(Traits::ENDS_PAUSE);
    let weakest = if writes {
        PauseMode::Write
    } else {
        PauseMode::All
    };
    if exempt || mode < weakest {
        return None;
    }
    // An endless pause of all commands means that a dataset is being loaded. If loading takes long, requests are
    // refused instead of paused.
    let is_loading = (mode, until_ms) == (PauseMode::All, u64::MAX);
    session.held_by.set((!is_loading).then_some(weakest));
    Some(Flow::Paused(Hold {
        wait_ms: if is_loading {
            LOADING_LOOK_MS
        } else {
            until_ms.saturating_sub(steady_ms()).max(1)
        },
        ends_with_client: true,
    }))
}

/// Whether the search indexes are so far behind, in keys or in bytes, that writes to their keys must wait.
#[inline(always)]
pub(in crate::command) fn are_indexes_behind(node: &Node, config: &Config) -> bool {
    node.keyspace.journal_is_behind()
        || config.memory.maxmemory != 0 && node.indexes().memory.holds_writers(&node.keyspace)
}
