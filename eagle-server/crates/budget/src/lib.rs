//! The budget of a command: limits on its time and its memory.
//!
//! Both are measured, not estimated: the thread's processor time, and memory by the [allocator](CountingAllocator). So a handler declares
//! no costs. It only passes *checkpoints*, [`spend`] and [`need`], and the functions that read and change values have these built in. A
//! checkpoint beyond a limit unwinds to [`run`], whose caller undoes the command. Outside `run`, a checkpoint does nothing.
//!
//! Code that changes shared state must pass no checkpoint meanwhile, or be [`exempt`].

#![forbid(unsafe_code)]

mod ledger;

pub use ledger::{Claim, limit_queries, query_bytes_max};

use eagle_core::process::{CountingAllocator, give_back_heap, keep_heap_small};
use ledger::LEDGER;
use rustix::time::{ClockId, clock_gettime};
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Once;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// The limits are compared after this many steps, or this many more bytes. A command below both reads no clock, and never fails.
const REVIEW_STEPS: i64 = 4096;
const REVIEW_BYTES: i64 = 1 << 20;
const BYTES_PER_STEP: usize = 64;

/// The time limit during a [`Shutdown`], by the clock.
const SHUTDOWN_TIME_MAX: Duration = Duration::from_millis(500);

/// After a command that has taken this much, free memory goes back to the system. Otherwise each thread would keep its own peak.
const GIVEN_BACK_BYTES_MIN: i64 = 32 << 20;

/// Once any command has used this much memory, the allocator is told to return large blocks to the system as soon as they are freed.
/// Otherwise each thread might keep twice the size of such a block.
const SMALL_HEAP_BYTES_MIN: i64 = 16 << 20;

static SHUTDOWNS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static STEPS_LEFT: Cell<i64> = const { Cell::new(i64::MAX) };
    /// The allocator's balance at which the next review is due.
    static BALANCE_MAX: Cell<i64> = const { Cell::new(i64::MAX) };
    static ACCOUNT: Cell<Option<Account>> = const { Cell::new(None) };
}

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Processor time. 0 sets no limit.
    pub time_ms: u64,
    /// For this command together with those on other threads.
    pub bytes: u64,
    /// The free bytes below `maxmemory`, which commands may use besides, as far as queries leave them.
    pub room: u64,
}

/// Why a command was stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exceeded {
    Time,
    Memory,
    Shutdown,
}

/// Runs `work` until it ends, or passes a checkpoint beyond a limit. Calls must not nest.
#[inline]
pub fn run<T>(limits: Limits, work: impl FnOnce() -> T) -> Result<T, Exceeded> {
    debug_assert!(ACCOUNT.get().is_none(), "budgets do not nest");
    let base = CountingAllocator::thread_balance();
    Account {
        limits,
        base,
        started: None,
        reported: 0,
        peak: 0,
    }
    .resume();
    let ended = catch_unwind(AssertUnwindSafe(work));
    if let Some(account) = suspend().filter(|account| account.peak > 0) {
        LEDGER.lock().add_to_commands(-account.reported, 0, 0);
        if account.peak >= GIVEN_BACK_BYTES_MIN {
            give_back_heap();
        }
    }
    ended.map_err(|payload| {
        *payload
            .downcast::<Exceeded>()
            .unwrap_or_else(|other| resume_unwind(other))
    })
}

/// Whether a command could take this many bytes now. It takes none.
pub fn admits(limits: Limits, bytes: u64) -> bool {
    bytes < REVIEW_BYTES as u64
        || LEDGER.lock().total_with(bytes as i64, 0, limits.room) <= limits.bytes
}

/// A checkpoint. A step is some nanoseconds of work; the count only decides how often the clock is read.
#[inline]
pub fn spend(steps: usize) {
    check(steps, 0);
}

/// A checkpoint for work on this many bytes.
#[inline]
pub fn spend_bytes(bytes: usize) {
    check(1 + bytes / BYTES_PER_STEP, 0);
}

/// A checkpoint before this many bytes are allocated at once.
#[inline]
pub fn need(bytes: usize) {
    check(1 + bytes / BYTES_PER_STEP, bytes as i64);
}

/// A checkpoint before this many bytes are written to the pool. They count until the command ends, as no block is freed before that.
#[inline]
pub fn store(bytes: usize) {
    if let Some(mut account) = ACCOUNT.get() {
        account.base -= bytes as i64;
        ACCOUNT.set(Some(account));
        BALANCE_MAX.set(BALANCE_MAX.get() - bytes as i64);
        spend_bytes(bytes);
    }
}

/// Runs work that a command does for others, such as a snapshot. It is never stopped, and its time and memory do not count.
pub fn exempt<T>(work: impl FnOnce() -> T) -> T {
    let Some(mut account) = suspend() else {
        return work();
    };
    let balance = CountingAllocator::thread_balance();
    let elapsed = account
        .started
        .map(|(clock, processor)| (clock.elapsed(), processor_time() - processor));
    let ended = catch_unwind(AssertUnwindSafe(work));
    account.base += CountingAllocator::thread_balance() - balance;
    account.started =
        elapsed.map(|(clock, processor)| (Instant::now() - clock, processor_time() - processor));
    account.resume();
    ended.unwrap_or_else(|payload| resume_unwind(payload))
}

/// Stops the slow commands of all threads, as long as it lives.
pub struct Shutdown(());

impl Shutdown {
    pub fn begin() -> Shutdown {
        SHUTDOWNS.fetch_add(1, Relaxed);
        Shutdown(())
    }
}

impl Drop for Shutdown {
    fn drop(&mut self) {
        SHUTDOWNS.fetch_sub(1, Relaxed);
    }
}

/// The command that runs on a thread.
#[derive(Clone, Copy)]
struct Account {
    limits: Limits,
    /// The command's memory is the allocator's balance above this.
    base: i64,
    /// The clock and the processor time at the first review.
    started: Option<(Instant, Duration)>,
    /// Its part of the ledger, and the highest part so far.
    reported: i64,
    peak: i64,
}

impl Account {
    #[inline]
    fn resume(self) {
        STEPS_LEFT.set(REVIEW_STEPS);
        BALANCE_MAX.set(self.base + self.reported + REVIEW_BYTES);
        ACCOUNT.set(Some(self));
    }

    fn review(&mut self, needed: i64) -> Result<(), Exceeded> {
        let bytes = (CountingAllocator::thread_balance() + needed - self.base).max(0);
        let change = bytes - self.reported;
        if change.abs() >= REVIEW_BYTES {
            if !LEDGER
                .lock()
                .add_to_commands(change, self.limits.bytes, self.limits.room)
            {
                return Err(Exceeded::Memory);
            }
            if bytes >= SMALL_HEAP_BYTES_MIN {
                static SMALL_HEAP: Once = Once::new();
                SMALL_HEAP.call_once(keep_heap_small);
            }
            // Return freed heap memory to the system whenever the command's memory use reaches a new power of two. Freed blocks otherwise
            // stay resident, so the process could use much more memory than the budget counts.
            if bytes >= GIVEN_BACK_BYTES_MIN && bytes.checked_ilog2() > self.peak.checked_ilog2() {
                give_back_heap();
            }
            self.reported = bytes;
            self.peak = self.peak.max(bytes);
        }
        let now = Instant::now();
        let (clock, processor) = *self.started.get_or_insert_with(|| (now, processor_time()));
        let (elapsed, time_max) = (now - clock, Duration::from_millis(self.limits.time_ms));
        // Reading the processor time is a system call, and it runs no faster than the clock.
        if !time_max.is_zero() && elapsed > time_max && processor_time() - processor > time_max {
            Err(Exceeded::Time)
        } else if elapsed > SHUTDOWN_TIME_MAX && SHUTDOWNS.load(Relaxed) > 0 {
            Err(Exceeded::Shutdown)
        } else {
            Ok(())
        }
    }
}

fn processor_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

#[inline]
fn suspend() -> Option<Account> {
    STEPS_LEFT.set(i64::MAX);
    BALANCE_MAX.set(i64::MAX);
    ACCOUNT.take()
}

#[inline]
fn check(steps: usize, needed: i64) {
    let left = STEPS_LEFT.get() - steps as i64;
    STEPS_LEFT.set(left);
    if left < 0 || CountingAllocator::thread_balance() + needed > BALANCE_MAX.get() {
        review(needed);
    }
}

#[cold]
#[inline(never)]
fn review(needed: i64) {
    if let Some(mut account) = suspend() {
        let reviewed = account.review(needed);
        account.resume();
        if let Err(exceeded) = reviewed {
            resume_unwind(Box::new(exceeded));
        }
    }
}

#[test]
fn only_processor_time_counts() {
    let limits = Limits {
        time_ms: 50,
        bytes: u64::MAX,
        room: 0,
    };
    let review = || spend(REVIEW_STEPS as usize + 1);
    let stall = || {
        review();
        std::thread::sleep(Duration::from_millis(2 * limits.time_ms));
        review();
    };
    assert_eq!(run(limits, stall), Ok(()));
    assert_eq!(
        run(limits, || (0..u64::MAX).for_each(|_| review())),
        Err(Exceeded::Time)
    );
}
