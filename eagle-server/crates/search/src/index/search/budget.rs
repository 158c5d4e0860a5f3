//! The limits of one query's time and memory.

use crate::{Deadline, Error};
use eagle_budget::Claim;
use std::cell::Cell;

/// The most memory for the expanded terms and the sets of documents of a query. It suffices for about a million rare terms.
const BYTES_MAX: usize = 256 << 20;

/// The steps between two looks at the clock. A step takes some nanoseconds.
const STEPS: usize = 1 << 15;

pub struct Budget {
    deadline: Deadline,
    steps: Cell<usize>,
    bytes: Cell<usize>,
    claim: Claim,
}

impl Budget {
    pub fn new(deadline: Deadline) -> Result<Budget, Error> {
        deadline.check()?;
        Ok(Budget {
            deadline,
            steps: Cell::new(0),
            bytes: Cell::new(0),
            claim: Claim::default(),
        })
    }

    /// Counts work. Once this has failed, it always fails.
    #[inline]
    pub fn spend(&self, steps: usize) -> Result<(), Error> {
        self.steps.set(self.steps.get() + steps);
        if self.steps.get() >= STEPS {
            self.deadline.check()?;
            self.steps.set(0);
        }
        Ok(())
    }

    pub fn allocate(&self, bytes: usize) -> Result<(), Error> {
        self.bytes.set(self.bytes.get() + bytes);
        if self.bytes.get() > BYTES_MAX {
            return Err(format!(
                "The terms and ranges of the query need more than {} MB",
                BYTES_MAX >> 20
            )
            .into());
        }
        self.claim.raise_to(self.bytes.get())?;
        self.spend(bytes / 16)
    }

    /// Runs work that frees all the memory that it allocates.
    pub fn lend<T>(&self, work: impl FnOnce() -> T) -> T {
        let before = self.bytes.get();
        let result = work();
        self.bytes.set(before);
        result
    }
}
