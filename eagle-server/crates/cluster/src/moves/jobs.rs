//! All jobs of a node: those in progress, and the last ones that have ended.

use super::{Job, Role};
use crate::{NodeId, SlotSet};
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// The jobs, and what their threads share.
#[derive(Default)]
pub struct Jobs {
    /// Newest first.
    list: Mutex<VecDeque<Arc<Job>>>,
    /// Slots whose writes are paused for a move.
    pub paused: Mutex<SlotSet>,
    /// The hidden slots as last announced to the replicas. `None` as long as no slot has been hidden.
    pub announced: Mutex<Option<SlotSet>>,
    /// For tests: exports stop before the pause (DEBUG SLOTMIGRATION PREVENT-PAUSE).
    pub prevents_pause: AtomicBool,
    /// For tests: imports stop before they take the slots (DEBUG SLOTMIGRATION PREVENT-FAILOVER).
    pub prevents_failover: AtomicBool,
    has_news: Mutex<bool>,
    news: Condvar,
}

impl Jobs {
    /// Adds a job, replacing any job of the same name.
    pub fn add(&self, job: &Arc<Job>) {
        let mut list = self.list.lock();
        list.retain(|other| other.name != job.name);
        list.push_front(job.clone());
        drop(list);
        self.wake();
    }

    /// All jobs, newest first.
    pub fn all(&self) -> Vec<Arc<Job>> {
        self.list.lock().iter().cloned().collect()
    }

    /// The jobs that are not finished.
    pub fn active(&self) -> Vec<Arc<Job>> {
        let list = self.list.lock();
        let active = list.iter().filter(|job| !job.phase().is_finished());
        active.cloned().collect()
    }

    pub fn find(&self, name: NodeId) -> Option<Arc<Job>> {
        let list = self.list.lock();
        list.iter().find(|job| job.name == name).cloned()
    }

    /// Whether this node is the source of a job in progress.
    pub fn is_exporting(&self) -> bool {
        let list = self.list.lock();
        let is_export = |job: &Arc<Job>| job.role == Role::Source && !job.is_over();
        list.iter().any(is_export)
    }

    /// Fails this node's exports and imports, because the data was flushed. The caller has locked all slots.
    pub fn note_flush(&self) {
        for job in self.active() {
            if job.role != Role::Replica {
                job.fail("Data was flushed");
            }
        }
    }

    /// Forgets the oldest finished jobs while there are more than `jobs_max` in all.
    pub fn trim(&self, jobs_max: usize) {
        let mut list = self.list.lock();
        for place in (0..list.len()).rev() {
            if list.len() <= jobs_max {
                break;
            }
            if list[place].phase().is_finished() {
                list.remove(place);
            }
        }
    }

    /// Ends the present or the next [`Jobs::wait`].
    pub fn wake(&self) {
        *self.has_news.lock() = true;
        self.news.notify_one();
    }

    /// Waits until there is something to do, at most for `time`.
    pub fn wait(&self, time: Duration) {
        let mut has_news = self.has_news.lock();
        if !*has_news {
            self.news.wait_for(&mut has_news, time);
        }
        *has_news = false;
    }
}
