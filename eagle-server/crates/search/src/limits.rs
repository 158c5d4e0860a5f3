//! The limits of queries: their time, their callers' interest, and the memory that all of them share.

use crate::Error;
use std::cell::{Cell, RefCell};
use std::sync::Weak;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Instant;

/// A query claims shared memory in steps of this size. A query that needs less claims none.
const CLAIM_BYTES: usize = 1 << 20;

static CLAIMED_BYTES: AtomicUsize = AtomicUsize::new(0);
static SHARED_BYTES_MAX: AtomicUsize = AtomicUsize::new(usize::MAX);

thread_local! {
    static CALLER: RefCell<Option<Weak<()>>> = const { RefCell::new(None) };
}

/// The time by which a query must have ended, if there is one.
#[derive(Clone, Copy, Debug, Default)]
pub struct Deadline(pub Option<Instant>);

impl Deadline {
    /// Fails once the time is up, or the [caller](for_caller) has gone. It reads the clock, so loops call it once in many steps.
    pub fn check(self) -> Result<(), Error> {
        let is_abandoned =
            CALLER.with_borrow(|caller| caller.as_ref().map(Weak::strong_count) == Some(0));
        if is_abandoned || self.0.is_some_and(|end| Instant::now() >= end) {
            return Err("Timeout limit was reached".into());
        }
        Ok(())
    }
}

/// Runs `work`, whose deadlines all pass as soon as `caller` is dropped.
pub fn for_caller<T>(caller: Weak<()>, work: impl FnOnce() -> T) -> T {
    struct Reset;
    impl Drop for Reset {
        fn drop(&mut self) {
            CALLER.set(None);
        }
    }
    CALLER.set(Some(caller));
    let _reset = Reset;
    work()
}

/// The memory that all running queries and cursors of this process may hold together.
pub fn shared_bytes_max() -> usize {
    SHARED_BYTES_MAX.load(Relaxed)
}

pub fn set_shared_bytes_max(bytes: usize) {
    SHARED_BYTES_MAX.store(bytes, Relaxed);
}

/// A query's or a cursor's part of the shared memory. It only grows, until it is dropped.
#[derive(Default)]
pub struct Claim(Cell<usize>);

impl Claim {
    pub fn of(bytes: usize) -> Result<Claim, Error> {
        let claim = Claim::default();
        claim.add(bytes).map(|()| claim)
    }

    #[inline]
    pub(crate) fn raise_to(&self, bytes: usize) -> Result<(), Error> {
        let more = bytes.saturating_sub(self.0.get());
        if more < CLAIM_BYTES {
            return Ok(());
        }
        self.add(more)
    }

    fn add(&self, more: usize) -> Result<(), Error> {
        let most = shared_bytes_max();
        let raised = |all: usize| all.checked_add(more).filter(|all| *all <= most);
        CLAIMED_BYTES.try_update(Relaxed, Relaxed, raised).map_err(|_| {
            format!("SEARCH_OOM Queries and cursors need more than the {most} bytes that maxmemory leaves them")
        })?;
        self.0.set(self.0.get() + more);
        Ok(())
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if self.0.get() > 0 {
            CLAIMED_BYTES.fetch_sub(self.0.get(), Relaxed);
        }
    }
}
