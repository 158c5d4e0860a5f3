//! Starts threads, and copes with a system that refuses to create more of them (`pids.max`, `RLIMIT_NPROC`).
//!
//! A background task with its own thread uses [`start`], and tries again later if that fails. Work that must not be lost uses [`offload`].
//! If no thread can be started, that work waits for one of the threads that [`start_reserve`] has started.

use crate::clock::steady_ms;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tokio::sync::oneshot;

/// The number of threads that are started in advance, in case the system later refuses new threads. There are two, so that a shutdown need
/// not wait for a running SAVE.
const RESERVE: usize = 2;

/// A thread that was started on demand for offloaded work ends when it has been idle for this long.
const IDLE_MAX: Duration = Duration::from_secs(10);

static REFUSED_AT_MS: AtomicU64 = AtomicU64::new(0);

/// The queue of offloaded work and the state of its threads. The queue needs no length limit, because the callers are limited: each holds a
/// connection or a permit.
static POOL: Mutex<Pool> = Mutex::new(Pool {
    queue: VecDeque::new(),
    idle: 0,
    running: 0,
});
static HAS_WORK: Condvar = Condvar::new();
static LACKS_THREAD: Condvar = Condvar::new();
static IS_DONE: Condvar = Condvar::new();

struct Pool {
    queue: VecDeque<Box<dyn FnOnce() + Send>>,
    /// The number of threads that are waiting for work or are starting. The reserve threads are not counted.
    idle: usize,
    running: usize,
}

/// Starts a thread. If the system refuses to create it, records the time of the refusal and returns the error.
pub fn start<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    let started = thread::Builder::new().name(name.to_owned()).spawn(work);
    started.inspect_err(|_| REFUSED_AT_MS.store(steady_ms(), Relaxed))
}

/// When the system last refused a thread, by [`steady_ms`]; 0 if it never did.
pub fn refused_at_ms() -> u64 {
    REFUSED_AT_MS.load(Relaxed)
}

/// Starts the threads that [`offload`] falls back on. They never end.
pub fn start_reserve() -> io::Result<()> {
    (0..RESERVE).try_for_each(|_| start("reserve", serve_in_need).map(drop))
}

/// Runs `work` on another thread, even if the result is not awaited. The result is an error if `work` panics.
pub fn offload<T, W>(work: W) -> impl Future<Output = thread::Result<T>> + use<T, W>
where
    T: Send + 'static,
    W: FnOnce() -> T + Send + 'static,
{
    let (done, result) = oneshot::channel();
    let job = move || drop(done.send(catch_unwind(AssertUnwindSafe(work))));
    let mut pool = POOL.lock();
    pool.queue.push_back(Box::new(job));
    if pool.queue.len() <= pool.idle {
        HAS_WORK.notify_one();
    } else if start("offload", serve).is_ok() {
        pool.idle += 1;
    } else {
        LACKS_THREAD.notify_one();
    }
    async { result.await.expect("each job is run") }
}

/// Waits until all work that was passed to [`offload`] has finished.
pub fn finish_offloaded() {
    IS_DONE.wait_while(&mut POOL.lock(), |pool| pool.running + pool.queue.len() > 0);
}

fn run_all(pool: &mut MutexGuard<'_, Pool>) {
    while let Some(job) = pool.queue.pop_front() {
        pool.running += 1;
        MutexGuard::unlocked(pool, job);
        pool.running -= 1;
    }
    IS_DONE.notify_all();
}

fn serve() {
    let mut pool = POOL.lock();
    loop {
        pool.idle -= 1;
        run_all(&mut pool);
        pool.idle += 1;
        if HAS_WORK.wait_for(&mut pool, IDLE_MAX).timed_out() && pool.queue.is_empty() {
            pool.idle -= 1;
            return;
        }
    }
}

fn serve_in_need() {
    let mut pool = POOL.lock();
    loop {
        run_all(&mut pool);
        LACKS_THREAD.wait(&mut pool);
    }
}
