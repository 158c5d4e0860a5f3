//! The progress of loading a file, and whether clients get `LOADING` errors meanwhile.
//!
//! ```text
//!   idle --begin--> quiet --enough bytes read--> shown --guard dropped--> idle
//!                    |                                                     ^
//!                    +------------------- guard dropped -------------------+
//! ```
//!
//! Redis serves clients once for every `loading-process-events-interval-bytes` read, so with a shorter file no client
//! sees an error. Here other threads run during the loading. To get the same effect, clients wait while the loading
//! is *quiet*. Once it is *shown*, commands that need the dataset are refused.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use tokio::sync::watch;

/// The loading of files by a node.
#[derive(Default)]
pub struct Loading {
    /// Checked before every command.
    is_shown: AtomicBool,
    state: Mutex<Option<Progress>>,
    read_bytes: AtomicU64,
    is_cancelled: AtomicBool,
    /// The dataset is built beside the one being served.
    is_aside: AtomicBool,
    shown: watch::Sender<bool>,
    count: AtomicU64,
}

/// A file being loaded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Progress {
    /// Unix seconds.
    pub started_at_s: u64,
    pub total_bytes: u64,
    pub read_bytes: u64,
    /// Memory that the dataset used on the server that wrote the file, if the file says so.
    pub used_bytes: u64,
    /// Bytes to read before clients are refused.
    quiet_bytes: u64,
}

impl Progress {
    /// How much of the file has been read, in percent.
    pub fn percent(&self) -> f64 {
        percent_of(self.read_bytes, self.total_bytes)
    }

    /// Estimated seconds left, at the speed until `now_s`.
    pub fn seconds_left(&self, now_s: u64) -> u64 {
        let elapsed_s = now_s.saturating_sub(self.started_at_s);
        if elapsed_s == 0 {
            return 1;
        }
        let left_bytes = self.total_bytes.saturating_sub(self.read_bytes);
        (u128::from(elapsed_s) * u128::from(left_bytes) / (u128::from(self.read_bytes) + 1)) as u64
    }
}

/// `done` as a percentage of `total`. Returns 0 while `total` is unknown (0), as in a diskless sync.
pub fn percent_of(done: u64, total: u64) -> f64 {
    match total {
        0 => 0.0,
        _ => done as f64 / total as f64 * 100.0,
    }
}

/// A file being loaded. Dropping it ends the loading.
pub struct LoadGuard<'l>(&'l Loading);

impl Loading {
    /// Starts to load a file of `total_bytes`. Clients are refused once `quiet_bytes` have been read.
    pub fn begin(&self, total_bytes: u64, quiet_bytes: u64, now_s: u64) -> LoadGuard<'_> {
        self.count.fetch_add(1, Relaxed);
        self.read_bytes.store(0, Relaxed);
        *self.state.lock() = Some(Progress {
            started_at_s: now_s,
            total_bytes,
            read_bytes: 0,
            used_bytes: 0,
            quiet_bytes,
        });
        LoadGuard(self)
    }

    /// Like `begin`, for a dataset that is built beside the one being served. Only commands that would replace the
    /// dataset are refused.
    pub fn begin_aside(&self, total_bytes: u64, now_s: u64) -> LoadGuard<'_> {
        self.is_aside.store(true, Relaxed);
        self.begin(total_bytes, u64::MAX, now_s)
    }

    /// How many loads have begun.
    pub fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }

    /// Whether a dataset is being built beside the one being served.
    #[inline]
    pub fn is_aside(&self) -> bool {
        self.is_aside.load(Relaxed)
    }

    /// Whether commands that need the dataset are refused.
    #[inline]
    pub fn is_shown(&self) -> bool {
        self.is_shown.load(Relaxed)
    }

    /// Whether a file is being loaded and commands are not refused yet.
    pub fn is_quiet(&self) -> bool {
        !self.is_shown() && !self.is_aside() && self.state.lock().is_some()
    }

    /// Completes when commands are refused.
    pub async fn shown(&self) {
        let mut shown = self.shown.subscribe();
        // This never fails, as `self` owns the sender.
        let _ = shown.wait_for(|is_shown| *is_shown).await;
    }

    /// The progress of the file being loaded.
    pub fn current(&self) -> Option<Progress> {
        let mut progress = (*self.state.lock())?;
        progress.read_bytes = self.read_bytes.load(Relaxed);
        Some(progress)
    }

    /// Makes the loading stop, as the server is shutting down.
    pub fn cancel(&self) {
        self.is_cancelled.store(true, Relaxed);
    }
}

impl LoadGuard<'_> {
    /// Refuses commands from now on.
    pub fn show(&self) {
        let loading = self.0;
        loading.is_shown.store(true, Relaxed);
        loading.shown.send_replace(true);
    }

    /// Records that `bytes` bytes have been read; returns whether to continue.
    pub fn has_read(&self, bytes: u64) -> bool {
        let loading = self.0;
        loading.read_bytes.store(bytes, Relaxed);
        if !loading.is_shown() {
            let state = loading.state.lock();
            if state.is_some_and(|progress| bytes >= progress.quiet_bytes) {
                self.show();
            }
        }
        !loading.is_cancelled.load(Relaxed)
    }

    /// Records how much memory the dataset used, according to the file.
    pub fn note_used(&self, bytes: u64) {
        if let Some(progress) = &mut *self.0.state.lock() {
            progress.used_bytes = bytes;
        }
    }
}

impl Drop for LoadGuard<'_> {
    fn drop(&mut self) {
        *self.0.state.lock() = None;
        self.0.is_aside.store(false, Relaxed);
        self.0.is_shown.store(false, Relaxed);
        self.0.shown.send_replace(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_told_once_enough_is_read_and_until_the_end() {
        let loading = Loading::default();
        assert!(!loading.is_shown() && loading.current().is_none());
        let guard = loading.begin(1000, 100, 50);
        assert!(guard.has_read(99) && !loading.is_shown());
        assert!(guard.has_read(100) && loading.is_shown());
        let progress = loading.current().unwrap();
        assert_eq!(progress.read_bytes, 100);
        assert!((progress.percent() - 10.0).abs() < 1e-9);
        assert_eq!(progress.seconds_left(50), 1);
        assert_eq!(progress.seconds_left(60), 10 * 900 / 101);
        drop(guard);
        assert!(!loading.is_shown() && loading.current().is_none());
    }

    #[test]
    fn who_loads_learns_that_the_server_ends() {
        let loading = Loading::default();
        let guard = loading.begin(1000, 100, 50);
        loading.cancel();
        assert!(!guard.has_read(10));
    }
}
