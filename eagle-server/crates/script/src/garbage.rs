//! When an interpreter collects its garbage between scripts.
//!
//! A cycle of the collector visits everything in use. Left alone, Lua begins one whenever the memory has doubled: too
//! often for a small interpreter whose scripts leave much garbage, and late for a large one. So a small interpreter may
//! gather the garbage of some hundred scripts, and a large one begins its cycles earlier. Inside a script, Lua's own
//! collector still runs when it is due.

use super::stack::Stack;
use std::cell::Cell;

/// The least and the most garbage that a small interpreter gathers. The test suites of Redis allow 100 KB in all after
/// many tiny scripts.
const GARBAGE_BYTES_MIN: usize = 40 << 10;
const GARBAGE_BYTES_MAX: usize = 256 << 10;

/// Within these bounds, a cycle runs once in so many scripts.
const SCRIPTS_PER_CYCLE: usize = 256;

/// A large interpreter collects once its garbage is this fraction (one in so many) of the memory in use.
const GARBAGE_PART: usize = 2;

/// Up to this size, with its garbage, an interpreter is small.
const SMALL_BYTES_MAX: usize = 1 << 20;

/// The most steps after one script. Each step handles about a kilobyte of garbage.
const STEPS_AT_ONCE: i32 = 32;

/// Lua's own pause: a cycle begins when the memory has grown to so many percent.
const USUAL_PAUSE: usize = 200;

#[derive(Default)]
pub(super) struct Pace {
    /// Collect once more bytes than this are in use.
    collect_at: Cell<usize>,
    /// The bytes in use after the last cycle.
    live: Cell<usize>,
    /// The garbage that was allowed since then.
    garbage: Cell<usize>,
    /// The scripts that have run since then.
    scripts: Cell<usize>,
    /// The bytes in use after the last script.
    last: Cell<usize>,
}

impl Pace {
    /// Collects some garbage after a script, if there is much.
    #[inline]
    pub(super) fn after_script(&self, stack: &mut Stack<'_>) {
        self.scripts.set(self.scripts.get() + 1);
        let used = stack.used_memory();
        if used < self.last.get() && used <= SMALL_BYTES_MAX {
            // Lua's own collector is at work. It keeps its short pause unless a cycle ends here.
            self.collect_at.set(0);
        }
        if used > self.collect_at.get() {
            self.collect_some(stack, used);
        }
        self.last.set(stack.used_memory());
    }

    fn collect_some(&self, stack: &mut Stack<'_>, used: usize) {
        let garbage = self.garbage.get() * SCRIPTS_PER_CYCLE / self.scripts.get();
        let garbage = garbage.clamp(GARBAGE_BYTES_MIN, GARBAGE_BYTES_MAX);
        // Lua's own next cycle must begin later than ours.
        let pause = match self.live.get() {
            live @ 1.. if used <= SMALL_BYTES_MAX => USUAL_PAUSE + 200 * garbage / live,
            _ => USUAL_PAUSE,
        };
        self.collect_at.set(0);
        if stack.collect_some(STEPS_AT_ONCE, pause as i32) {
            let live = stack.used_memory();
            self.collect_at.set(live + garbage.max(live / GARBAGE_PART));
            self.live.set(live);
            self.garbage.set(garbage);
            self.scripts.set(0);
        }
    }

    /// Frees all garbage at once.
    pub(super) fn collect_all(&self, stack: &mut Stack<'_>) {
        stack.collect();
        self.live.set(stack.used_memory());
        self.collect_at.set(0);
    }
}
