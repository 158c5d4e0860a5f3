//! The threads that run queries. They start on demand, and end when they have been idle for some seconds.

use crate::command::request::errors::CommandError;
use std::sync::{Arc, LazyLock};
use tokio::runtime::{Builder, Runtime};

/// Only the runtime's pool for blocking work is used. Its queue has at most one job for each connection.
static POOL: LazyLock<Runtime> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let mut builder = Builder::new_current_thread();
    // Each thread takes one of the pool's writers, whose number is limited.
    builder.max_blocking_threads(cores.clamp(2, 64));
    let built = builder.thread_name("search").build();
    built.expect("a runtime without drivers needs no resources")
});

pub(in crate::command) const FAILED: CommandError =
    CommandError::new("ERR The search has failed. The server's log has the reason");

/// Runs `work` on a search thread. The work begins when the future is first polled.
pub(in crate::command) async fn run<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, CommandError> + Send + 'static,
) -> Result<T, CommandError> {
    POOL.spawn_blocking(work).await.unwrap_or(Err(FAILED))
}

/// Like [`run`] for work that changes nothing. Its deadlines pass when the future is dropped.
pub(in crate::command) async fn run_while_awaited<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, CommandError> + Send + 'static,
) -> Result<T, CommandError> {
    let awaited = Arc::new(());
    let caller = Arc::downgrade(&awaited);
    run(move || eagle_search::limits::for_caller(caller, work)).await
}
