//! System calls that fail when a test wants it. Without the feature `testing` none fails, and this compiles to nothing.

use std::io;

/// The kinds of system calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    Create,
    Write,
    Sync,
    Rename,
    SyncFolder,
}

#[cfg(any(test, feature = "testing"))]
pub use plan::{Failure, calls, fail};
pub use plan::{is_killed, pass, pass_bytes};

#[cfg(not(any(test, feature = "testing")))]
mod plan {
    use super::{Call, io};

    /// Succeeds.
    #[inline(always)]
    pub fn pass(_: Call) -> io::Result<()> {
        Ok(())
    }

    /// How many of `len` bytes to write.
    #[inline(always)]
    pub fn pass_bytes(len: usize) -> io::Result<usize> {
        pass(Call::Write)?;
        Ok(len)
    }

    /// Whether the process counts as killed.
    #[inline(always)]
    pub fn is_killed() -> bool {
        false
    }
}

#[cfg(any(test, feature = "testing"))]
mod plan {
    use super::{Call, io};
    use std::cell::{Cell, RefCell};

    /// How a call fails.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Failure {
        /// With this error. All later calls that need disk space fail too.
        Error(rustix::io::Errno),
        /// A write writes only some of its bytes, without an error.
        Short,
        /// The process is killed: half of a write is done, and nothing after it.
        Killed,
    }

    thread_local! {
            /// The file system calls that were recorded on this thread. It is `None` until a test calls [`fail`], so a real server records
            /// nothing.
    static CALLS: RefCell<Option<Vec<Call>>> = const { RefCell::new(None) };
            static FAILURE: Cell<Option<(usize, Failure)>> = const { Cell::new(None) };
        }

    /// Counts a call; returns how it must fail.
    fn next(call: Call) -> Option<Failure> {
        let number = CALLS.with_borrow_mut(|calls| {
            let calls = calls.as_mut()?;
            calls.push(call);
            Some(calls.len() - 1)
        })?;
        let (at, failure) = FAILURE.get()?;
        let fails = match failure {
            Failure::Error(error) => {
                number == at
                    || number > at && error == rustix::io::Errno::NOSPC && takes_space(call)
            }
            Failure::Short => number == at,
            Failure::Killed => number >= at,
        };
        fails.then_some(failure)
    }

    fn takes_space(call: Call) -> bool {
        matches!(call, Call::Create | Call::Write | Call::Sync)
    }

    /// Succeeds, or fails as set for this thread.
    pub fn pass(call: Call) -> io::Result<()> {
        match next(call) {
            None | Some(Failure::Short) => Ok(()),
            Some(Failure::Error(error)) => Err(error.into()),
            Some(Failure::Killed) => Err(io::Error::other("killed")),
        }
    }

    /// How many of `len` bytes to write.
    pub fn pass_bytes(len: usize) -> io::Result<usize> {
        let is_first = || FAILURE.get().is_some_and(|(at, _)| calls().len() == at + 1);
        match next(Call::Write) {
            None => Ok(len),
            Some(Failure::Short) => Ok(len.div_ceil(2)),
            Some(Failure::Killed) if is_first() && len > 1 => Ok(len / 2),
            Some(Failure::Killed) => Err(io::Error::other("killed")),
            Some(Failure::Error(error)) => Err(error.into()),
        }
    }

    /// Whether the process counts as killed.
    pub fn is_killed() -> bool {
        FAILURE
            .get()
            .is_some_and(|(at, failure)| failure == Failure::Killed && calls().len() > at)
    }

    /// Makes the call with this number fail, counted from zero; `None` for none.
    pub fn fail(failure: Option<(usize, Failure)>) {
        CALLS.set(Some(Vec::new()));
        FAILURE.set(failure);
    }

    /// The calls since [`fail`].
    pub fn calls() -> Vec<Call> {
        CALLS.with_borrow(Option::clone).unwrap_or_default()
    }
}
