//! Handling signals that request a shutdown.

use crate::command::{ending, saving};
use crate::node::Node;
use crate::node::shutdown::{EndSignal, Scheduled, Shutdown, ShutdownRequest};
use eagle_base::process::threads::offload;
use eagle_core::process::Signals;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::unix::AsyncFd;

/// SIGTERM and SIGINT shut the server down cleanly; a second SIGINT ends the process at once.
pub async fn obey(node: Arc<Node>) {
    let Some(Ok(watched)) = node.process.shutdown.signals().map(watch) else {
        tracing::warn!("Can't watch for signals");
        return;
    };
    // The shutdown requested by the first SIGINT. It does not count if it was cancelled.
    let mut interrupted = None;
    loop {
        let (signal, scheduled) = tokio::select! {
            () = node.process.shutdown.requested(), if interrupted.is_none() => return,
            next = next_signal(&watched, &node.process.shutdown) => next,
        };
        let process = &node.config.load().process;
        let request = match signal {
            EndSignal::Terminate => process.shutdown_on_sigterm,
            EndSignal::Interrupt => {
                let is_ending =
                    |at| node.process.shutdown.is_requested() || node.process.shutdown.stands(at);
                if interrupted.is_some_and(is_ending) {
                    tracing::warn!("You insist... exiting now.");
                    saving::remove_temporary(&node.config.load());
                    std::process::exit(1);
                }
                interrupted = Some(scheduled);
                process.shutdown_on_sigint
            }
        };
        let request = ShutdownRequest {
            by_signal: true,
            force: request.force,
            now: request.now,
            safe: request.safe,
            failover: request.failover,
            save: match (request.save, request.no_save) {
                (true, _) => Some(true),
                (_, true) => Some(false),
                _ => None,
            },
        };
        // In a separate task, because this loop must see a second SIGINT while a snapshot is written.
        let owner = node.clone();
        tokio::spawn(async move {
            // Scheduled shutdowns belong to the periodic work, which may be paused.
            while owner.process.debug.cron_paused.load(Ordering::Relaxed) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            if !owner.process.shutdown.stands(scheduled) {
                return;
            }
            let _ = offload(move || ending::shut_down(&owner, scheduled, request)).await;
        });
    }
}

async fn next_signal(watched: &AsyncFd<OwnedFd>, shutdown: &Shutdown) -> (EndSignal, Scheduled) {
    loop {
        let Ok(mut ready) = watched.readable().await else {
            return std::future::pending().await;
        };
        match shutdown.next_signal() {
            Some(next) => return next,
            None => ready.clear_ready(),
        }
    }
}

#[expect(
    deprecated,
    reason = "what replaces it asks for a descriptor that stays what it is, and an owned one does"
)]
fn watch(signals: &Signals) -> io::Result<AsyncFd<OwnedFd>> {
    AsyncFd::new(signals.as_fd().try_clone_to_owned()?)
}
