//! Drops TEMPORARY indexes with their keys, when they have not been used for their time.
//!
//! In a cluster, one node decides when a temporary index expires: the owner of the index's first slot, because every query reaches that
//! node. The other nodes treat the index as in use. So its idle time starts again after a failover or a slot migration. A standby never
//! expires an index itself; it follows its source.

use super::define::drop_with_keys_aside;
use super::message::Search;
use crate::command::request::errors::CommandError;
use crate::command::service::search::definitions;
use crate::node::{Node, Thread};
use eagle_base::log::user_data;
use eagle_base::progress;
use eagle_search::schema::Schema;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::runtime::Builder;
use tokio::task::LocalSet;

const PERIOD: Duration = Duration::from_millis(250);

fn decides(node: &Node, schema: &Schema) -> bool {
    definitions::takes_writes(node)
        && !node.is_standby()
        && node.cluster.as_ref().is_none_or(|cluster| {
            let topology = cluster.topology();
            topology.is_ok() && topology.is_mine(definitions::home(schema).unwrap_or(0))
        })
}

/// Runs until `stop` is set.
pub(crate) fn drop_idle(node: &Arc<Node>, stop: &AtomicBool) {
    while progress::goes_on(stop) {
        let idle = node
            .indexes()
            .idle(&node.keyspace, |schema| decides(node, schema));
        if !idle.is_empty()
            && let Ok(runtime) = Builder::new_current_thread().enable_all().build()
        {
            let thread = Thread::new(node.clone());
            let stopped = async {
                while progress::goes_on(stop) {
                    tokio::time::sleep(PERIOD).await;
                }
            };
            let work = async {
                for (db, schema) in idle {
                    if let Err(error) = drop_if_idle(&thread, db, &schema).await {
                        tracing::warn!(
                            "The temporary search index '{}' is kept for now: {}",
                            user_data(schema.name.escape_ascii()),
                            error.text()
                        );
                    }
                }
            };
            LocalSet::new().block_on(&runtime, async {
                tokio::select! {
                    () = work => {}
                    () = stopped => {}
                }
            });
        }
        node.rest(PERIOD, node.keyspace.journal_is_on());
    }
}

/// The drops before this one may have taken long.
async fn drop_if_idle(thread: &Thread, db: u8, schema: &Arc<Schema>) -> Result<(), CommandError> {
    let node = &thread.node;
    if !decides(node, schema) || !node.indexes().is_idle(&node.keyspace, db, schema) {
        return Ok(());
    }
    drop_with_keys_aside(thread, Search::of_node(db, schema.clone())?).await
}
