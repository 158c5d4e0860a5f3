//! The threads that run queries. They start on demand, and end when they have been idle for some seconds.

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

/// Only the runtime's pool for blocking work is used. Its queue has at most one job for each connection, and one
/// for each core that helps with VADD.
pub(crate) struct SearchThreads(Option<Runtime>);

impl Default for SearchThreads {
    fn default() -> SearchThreads {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let mut builder = Builder::new_current_thread();
        // Each thread takes one of the pool's writers, whose number is limited.
        builder.max_blocking_threads(cores.clamp(2, 64));
        let built = builder.thread_name("search").build();
        SearchThreads(Some(
            built.expect("a runtime without drivers needs no resources"),
        ))
    }
}

impl SearchThreads {
    pub fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        let runtime = self.0.as_ref().expect("it is there until the drop");
        runtime.spawn_blocking(work)
    }
}

/// Does not wait for the threads: the node may be dropped by one of them, or by a task.
impl Drop for SearchThreads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
