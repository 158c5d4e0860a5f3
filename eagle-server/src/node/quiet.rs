//! Lets the background threads of a node check for work less often while little changes (the node is *quiet*). `background/activity.rs`
//! decides when that is the case.

use super::Node;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::thread::Thread;
use std::time::Duration;

/// The time between two looks at a quiet node.
const QUIET_PERIOD: Duration = Duration::from_secs(2);

/// How active a node is. The node counts as quiet at the levels `Steady` and `Idle`.
#[derive(Clone, Copy)]
pub(crate) enum Level {
    Changing,
    /// Applications send requests at a moderate rate, and the size of the data stays about the same.
    Steady,
    Idle,
}

#[derive(Default)]
pub(crate) struct Quiet {
    level: AtomicU8,
    /// They are unparked when the quiet ends.
    pub threads: Mutex<Vec<Thread>>,
}

impl Node {
    pub(crate) fn is_quiet(&self) -> bool {
        self.process.quiet.level.load(Relaxed) != Level::Changing as u8
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.process.quiet.level.load(Relaxed) == Level::Idle as u8
    }

    /// The pause of a background thread whose usual one is `period`. A thread with work that comes due by the clock alone says
    /// that it `is_needed`.
    pub(crate) fn pause_for(&self, period: Duration, is_needed: bool) -> Duration {
        match self.is_quiet() && !is_needed {
            true => period.max(QUIET_PERIOD),
            false => period,
        }
    }

    /// Parks a background thread for [that pause](Node::pause_for).
    pub(crate) fn rest(&self, period: Duration, is_needed: bool) {
        std::thread::park_timeout(self.pause_for(period, is_needed));
    }

    /// Ends the rest of all background threads.
    pub(crate) fn wake_background(&self) {
        self.process
            .quiet
            .threads
            .lock()
            .iter()
            .for_each(Thread::unpark);
    }

    /// Sets the level. A change to a busier level wakes all background threads.
    pub(crate) fn set_level(&self, level: Level) {
        let quiet = &self.process.quiet;
        if quiet.level.swap(level as u8, Relaxed) > level as u8 {
            self.wake_background();
            self.storage.pressure.call();
            self.cluster.iter().for_each(|cluster| cluster.jobs.wake());
        }
    }
}
