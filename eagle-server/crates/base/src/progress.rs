//! The progress of background jobs. A thread announces its job and each step of it, so that health can name a job that is stuck.

use parking_lot::Mutex;
use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

static JOBS: Mutex<Vec<Arc<Mutex<Progress>>>> = Mutex::new(Vec::new());

thread_local! {
    static OWN: RefCell<Option<Arc<Mutex<Progress>>>> = const { RefCell::new(None) };
}

#[derive(Clone, Copy, Debug)]
pub struct Progress {
    pub name: &'static str,
    /// The kernel's number of the job's thread.
    pub thread: i32,
    pub steps: u64,
    pub stepped_at: Instant,
}

/// Runs `work` as a job of this thread. A job that panics stays listed, and so counts as stuck, until one of its name begins.
pub fn run<T>(name: &'static str, work: impl FnOnce() -> T) -> T {
    struct Outer(Option<Arc<Mutex<Progress>>>);
    impl Drop for Outer {
        fn drop(&mut self) {
            OWN.set(self.0.take());
        }
    }
    let job = Arc::new(Mutex::new(Progress {
        name,
        thread: rustix::thread::gettid().as_raw_pid(),
        steps: 0,
        stepped_at: Instant::now(),
    }));
    let mut jobs = JOBS.lock();
    jobs.retain(|other| Arc::strong_count(other) > 1 || other.lock().name != name);
    jobs.push(job.clone());
    drop(jobs);
    let _outer = Outer(OWN.replace(Some(job.clone())));
    let result = work();
    JOBS.lock().retain(|other| !Arc::ptr_eq(other, &job));
    result
}

/// Notes a step of this thread's job, if it has one. Finding nothing to do is a step too.
pub fn step() {
    OWN.with_borrow(|own| {
        if let Some(mut job) = own.as_ref().map(|job| job.lock()) {
            job.steps += 1;
            job.stepped_at = Instant::now();
        }
    });
}

/// The condition of a job's loop: notes a step, and returns whether `stop` is still clear.
pub fn goes_on(stop: &AtomicBool) -> bool {
    step();
    !stop.load(Ordering::Acquire)
}

/// The jobs by name. Of several with one name, the list has the one whose last step is the oldest.
pub fn all() -> Vec<Progress> {
    let mut all = Vec::from_iter(JOBS.lock().iter().map(|job| *job.lock()));
    all.sort_by_key(|job| (job.name, job.stepped_at));
    all.dedup_by_key(|job| job.name);
    all
}

#[test]
fn a_job_is_listed_while_it_runs_and_after_a_panic() {
    let steps = || {
        all()
            .iter()
            .find(|job| job.name == "test")
            .map(|job| job.steps)
    };
    let work = || {
        step();
        panic!("on purpose")
    };
    assert!(std::panic::catch_unwind(|| run::<()>("test", work)).is_err());
    step();
    assert_eq!(steps(), Some(1));
    assert_eq!(run("test", steps), Some(0));
    assert_eq!(steps(), None);
}
