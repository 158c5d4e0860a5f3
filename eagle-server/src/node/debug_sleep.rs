//! DEBUG SLEEP: stops the whole node for a while, as it would stop a server with a single thread.
//!
//! The worker that runs the command sleeps. All other threads that serve clients, cluster nodes or the keyspace block
//! too. In a thread with a runtime, one task blocks the thread ([`DebugSleep::obey`]) and so stops all its other tasks
//! (connections, bus links, heartbeats, timers). The keyspace thread checks between two steps
//! ([`DebugSleep::sit_out`]). The monitoring pages continue.

use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The longest sleep, because the command accepts any number.
const SLEEP_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// The end of the present sleep, if there is one.
pub struct DebugSleep {
    until: watch::Sender<Option<Instant>>,
}

impl Default for DebugSleep {
    fn default() -> DebugSleep {
        DebugSleep {
            until: watch::Sender::new(None),
        }
    }
}

impl DebugSleep {
    /// Stops the node for `duration`; the calling thread sleeps here.
    pub fn run(&self, duration: Duration) {
        let until = Instant::now() + duration.min(SLEEP_MAX);
        self.until.send_replace(Some(until));
        self.sit_out();
    }

    /// Blocks the calling thread until the present sleep is over.
    pub fn sit_out(&self) {
        let until = *self.until.borrow();
        if let Some(left) = until.and_then(|until| until.checked_duration_since(Instant::now())) {
            std::thread::sleep(left);
        }
    }

    /// Blocks the calling task's thread during every sleep. Never returns.
    pub async fn obey(&self) {
        let mut until = self.until.subscribe();
        while until.changed().await.is_ok() {
            self.sit_out();
        }
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    #[test]
    fn a_sleep_stops_other_runtimes() {
        let debug_sleep = Arc::new(DebugSleep::default());
        let is_over = Arc::new(AtomicBool::new(false));
        let (sleeping, stop) = (debug_sleep.clone(), is_over.clone());
        let (ready, is_ready) = std::sync::mpsc::channel();
        let other = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_time()
                .build()
                .unwrap();
            // The longest time between two steps shows the sleep, however late it begins.
            let steps = async {
                let (mut last, mut longest) = (Instant::now(), Duration::ZERO);
                while !stop.load(Ordering::Relaxed) {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                    longest = longest.max(last.elapsed());
                    last = Instant::now();
                    let _ = ready.send(());
                }
                longest
            };
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    () = sleeping.obey() => unreachable!("obeying never ends"),
                    longest = steps => longest,
                }
            })
        });
        is_ready.recv().unwrap();
        debug_sleep.run(Duration::from_millis(300));
        is_over.store(true, Ordering::Relaxed);
        let longest = other.join().unwrap();
        assert!(longest >= Duration::from_millis(250), "{longest:?}");
    }

    #[test]
    fn without_a_sleep_nobody_waits() {
        let debug_sleep = DebugSleep::default();
        let began = Instant::now();
        debug_sleep.sit_out();
        debug_sleep.run(Duration::ZERO);
        assert!(began.elapsed() < Duration::from_secs(5));
    }
}
