//! CLUSTER SLOT-STATS: finding the slot that a request counts for, and measuring what it costs.
//!
//! Counted are the bytes of the request, the time of its command, and the bytes of its reply, even if the client was
//! blocked before. Not counted are messages to subscribers of shard channels, and data for other nodes.
//!
//! The page's samples of hot keys are taken here too, so that a request has one check for both: the node's tap.

use crate::clock::Moment;
use crate::command::request::table::{Lookup, queued_entry, table};
use crate::command::request::{keys, namespace};
use crate::command::run::batch::Batch;
use crate::metrics::tap::KeyName;
use crate::node::Node;
use crate::session::Session;
use rand::seq::IndexedRandom;
use smallvec::SmallVec;
use std::sync::Arc;

/// A request that is being counted.
#[derive(Clone, Copy, Debug)]
pub struct Counted {
    pub slot: u16,
    /// When the command before it ended.
    pub since: Moment,
    /// The length of the output at that time.
    pub out_bytes: usize,
}

/// Keeps the node's tap open whenever `cluster-slot-stats-enabled` is set.
pub fn follow_slot_stats(node: &Arc<Node>) {
    let is_enabled = node.config.load().cluster.cluster_slot_stats_enabled;
    node.tap.keep_open(is_enabled);
    let counts = Arc::downgrade(node);
    node.config
        .on_apply(&["cluster-slot-stats-enabled"], move |change| {
            if let Some(node) = counts.upgrade() {
                node.tap
                    .keep_open(change.new.cluster.cluster_slot_stats_enabled);
            }
            Ok(())
        });
}

/// Starts counting a request, if that is enabled and this node serves the request's slot. EXEC counts for the slot of
/// its queue. Call it only while the tap is open.
#[inline(never)]
pub fn counted(
    batch: &Batch<'_>,
    session: &Session,
    argv: &[&[u8]],
    out_bytes: usize,
) -> Option<Counted> {
    /// Of the requests in a window of the tap, one in so many is sampled. Neighbours in a pipeline are often alike.
    const ONE_IN: u32 = 8;
    if batch.thread.node.tap.pass() && rand::random_ratio(1, ONE_IN) {
        sample(batch, session, argv);
    }
    if !batch.config.cluster.cluster_slot_stats_enabled {
        return None;
    }
    counted_for_slot(batch, session, argv, out_bytes)
}

/// Leaves one key of the request at the tap.
#[cold]
fn sample(batch: &Batch<'_>, session: &Session, argv: &[&[u8]]) {
    let node = &batch.thread.node;
    let Lookup::Found(entry) = table().lookup(argv) else {
        return;
    };
    let is_known = session.authenticated || node.acl.default_user().is_open();
    if !is_known || !entry.command.accepts(argv.len()) {
        return;
    }
    if let Some(key) = keys::find(entry, argv).choose(&mut rand::rng()) {
        let kept = session
            .namespace()
            .map(|space| namespace::kept(space, entry, argv));
        let name = kept
            .as_ref()
            .map_or(argv[key.position], |words| &words[key.position]);
        node.tap.add(KeyName::new(session.db, name));
    }
}

fn counted_for_slot(
    batch: &Batch<'_>,
    session: &Session,
    argv: &[&[u8]],
    out_bytes: usize,
) -> Option<Counted> {
    let cluster = batch.thread.node.cluster.as_ref()?;
    let Lookup::Found(entry) = table().lookup(argv) else {
        return None;
    };
    let slot_of = |entry, argv: &[&[u8]]| keys::routed_slot(entry, argv);
    let slot = match &session.multi {
        Some(multi) if entry.command.name == "exec" => multi.queue().iter().find_map(|queued| {
            let words: SmallVec<[&[u8]; 8]> = queued.words().into_iter().collect();
            slot_of(queued_entry(queued), &words)
        }),
        _ => slot_of(entry, argv),
    }?;
    cluster.topology().is_mine(slot).then_some(Counted {
        slot,
        since: batch.clock,
        out_bytes,
    })
}
