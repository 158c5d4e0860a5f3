//! Runs search work on separate threads, one for each core.

use crate::command::request::errors::CommandError;
use crate::node::Node;
use eagle_base::process::threads::offload;
use std::sync::{Arc, LazyLock};
use tokio::sync::Semaphore;

/// Limits the number of search threads. Each thread needs its own writer handle for the pool, and the pool has only a fixed number of
/// those.
static THREADS: LazyLock<Semaphore> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    Semaphore::new(cores.clamp(2, 64))
});

pub(in crate::command) const FAILED: CommandError =
    CommandError::new("ERR The search has failed. The server's log has the reason");

/// Runs `work` on a search thread. The work begins only when the future is polled and a thread is free.
pub(in crate::command) async fn run<T: Send + 'static>(
    node: &Arc<Node>,
    work: impl FnOnce(&Node) -> Result<T, CommandError> + Send + 'static,
) -> Result<T, CommandError> {
    let (own, permit) = (node.clone(), THREADS.acquire().await);
    let spawned = offload(move || {
        let _permit = permit;
        work(&own)
    });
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
