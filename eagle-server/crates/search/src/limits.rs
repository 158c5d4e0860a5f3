//! The limits of queries: their time, and their callers' interest. [`eagle_budget`] counts the memory that all of them share.

use crate::Error;
use std::cell::RefCell;
use std::sync::Weak;
use std::time::Instant;

/// The error of [`Deadline::check`].
pub(crate) const TIMED_OUT: &str = "Timeout limit was reached";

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
            return Err(TIMED_OUT.into());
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
