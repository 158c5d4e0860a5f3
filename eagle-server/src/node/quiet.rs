//! While nothing happens at a node, its background threads look for work less often. `background/activity.rs` decides that.

use super::Node;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::Thread;
use std::time::Duration;

/// The time between two looks at a quiet node.
const QUIET_PERIOD: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct Quiet {
    is_on: AtomicBool,
    /// They are unparked when the quiet ends.
    pub threads: Mutex<Vec<Thread>>,
}

impl Node {
    /// The pause of a background thread whose usual one is `period`. A thread with work that comes due by the clock alone says
    /// that it `is_needed`.
    pub(crate) fn pause_for(&self, period: Duration, is_needed: bool) -> Duration {
        match self.services().quiet.is_on.load(Relaxed) && !is_needed {
            true => period.max(QUIET_PERIOD),
            false => period,
        }
    }

    /// Parks a background thread for [that pause](Node::pause_for).
    pub(crate) fn rest(&self, period: Duration, is_needed: bool) {
        std::thread::park_timeout(self.pause_for(period, is_needed));
    }

    /// Begins or ends the quiet. The end wakes all background threads.
    pub(crate) fn set_quiet(&self, is_on: bool) {
        let quiet = &self.services().quiet;
        if quiet.is_on.swap(is_on, Relaxed) && !is_on {
            quiet.threads.lock().iter().for_each(Thread::unpark);
            self.pressure.call();
            self.cluster.iter().for_each(|cluster| cluster.jobs.wake());
        }
    }
}
