//! Running work on the node's search threads.

use crate::command::request::errors::CommandError;
use crate::node::Node;
use std::sync::Arc;

pub(in crate::command) const FAILED: CommandError =
    CommandError::new("ERR The search has failed. The server's log has the reason");

/// Runs `work` on a search thread. The work begins when the future is first polled.
pub(in crate::command) async fn run<T: Send + 'static>(
    node: &Arc<Node>,
    work: impl FnOnce(&Node) -> Result<T, CommandError> + Send + 'static,
) -> Result<T, CommandError> {
    let own = node.clone();
    let spawned = node.services().search_threads.spawn(move || work(&own));
    spawned.await.unwrap_or(Err(FAILED))
}

/// Like [`run`] for work that changes nothing. Its deadlines pass when the future is dropped.
pub(in crate::command) async fn run_while_awaited<T: Send + 'static>(
    node: &Arc<Node>,
    work: impl FnOnce(&Node) -> Result<T, CommandError> + Send + 'static,
) -> Result<T, CommandError> {
    let awaited = Arc::new(());
    let caller = Arc::downgrade(&awaited);
    run(node, move |node| {
        eagle_search::limits::for_caller(caller, || work(node))
    })
    .await
}
