//! Lets a pinned thread wait for the grace period of other threads.
//!
//! A thread's own pin keeps every grace period from ending. A long transaction needs such periods to end, because it reuses its own blocks.
//! So the transaction begins a [`Hold`], which takes over the duty of the pin: an action that was [deferred](defer) does not run before the
//! hold has ended. Under a hold, the thread can unpin for a moment, and its references stay valid.
//!
//! ```text
//!   defer(action)        runs after all present pins have ended, and then after all holds that exist at that time have ended
//!   Hold::begin_grace    ends after all present pins have ended or were interrupted under a hold
//! ```
//!
//! A hold ends when its owner has dropped it and the owner's pin has ended. All holds under one pin are one hold.
//!
//! Why an action that a pin must delay never runs early: while the thread stays pinned, the epochs delay the action. The thread unpins only
//! after it has listed its hold, so an action that the epochs release afterwards finds the hold.
//!
//! All code of this crate must defer its actions by [`defer`], and not by the guard's own method.

use std::cell::RefCell;
use std::mem::{self, ManuallyDrop};
use std::ptr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use crossbeam_epoch::is_pinned;
use parking_lot::Mutex;

use super::{Guard, pin};

/// A grace period needs two advances of the epoch. A third round is for older actions that are ahead in the queue.
const ROUNDS: usize = 3;

/// The holds of all threads. Some may have ended.
static HOLDS: Mutex<Vec<Weak<Delayed>>> = Mutex::new(Vec::new());
/// The number of holds that have not ended.
static HOLD_COUNT: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    /// The hold that this thread has begun under its present pin, if any.
    static OWN: RefCell<Weak<Delayed>> = const { RefCell::new(Weak::new()) };
}

/// Runs `action` when no pin or hold can still use the memory that the action frees.
pub(crate) fn defer(guard: &Guard, action: impl FnOnce() + Send + 'static) {
    guard.defer(move || {
        if HOLD_COUNT.load(Ordering::SeqCst) == 0 {
            action();
        } else {
            delay(Box::new(action));
        }
    });
}

#[cold]
fn delay(action: Box<dyn FnOnce() + Send>) {
    let action = Arc::new(RunOnDrop(Mutex::new(Some(action))));
    let holds = Vec::from_iter(HOLDS.lock().iter().filter_map(Weak::upgrade));
    for hold in holds {
        hold.0.lock().push(action.clone());
    }
}

/// Like [`pin`]. If the thread's earlier pin has ended, that pin's hold is not continued. Otherwise one hold could last through any number
/// of transactions, and no memory would be freed.
#[inline]
pub(crate) fn pin_anew() -> Guard {
    super::scratch::release();
    if HOLD_COUNT.load(Ordering::Relaxed) != 0 && !is_pinned() {
        // If the thread is ending, it has no hold to continue.
        let _ = OWN.try_with(RefCell::take);
    }
    pin()
}

/// An action that runs when the last hold that delays it has ended.
struct RunOnDrop(Mutex<Option<Box<dyn FnOnce() + Send>>>);

impl Drop for RunOnDrop {
    fn drop(&mut self) {
        if let Some(action) = self.0.get_mut().take() {
            action();
        }
    }
}

/// The actions that one hold delays.
#[derive(Default)]
struct Delayed(Mutex<Vec<Arc<RunOnDrop>>>);

impl Drop for Delayed {
    fn drop(&mut self) {
        HOLD_COUNT.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Delays all deferred actions, as a pin does.
pub(crate) struct Hold(Arc<Delayed>);

impl Hold {
    /// Begins a hold for the calling thread, which is pinned.
    pub(crate) fn begin(_pinned: &Guard) -> Hold {
        if let Ok(Some(own)) = OWN.try_with(|own| own.borrow().upgrade()) {
            return Hold(own);
        }
        HOLD_COUNT.fetch_add(1, Ordering::SeqCst);
        let delayed = Arc::new(Delayed::default());
        let mut holds = HOLDS.lock();
        holds.retain(|hold| hold.strong_count() > 0);
        holds.push(Arc::downgrade(&delayed));
        let _ = OWN.try_with(|own| own.replace(Arc::downgrade(&delayed)));
        Hold(delayed)
    }

    /// Begins a grace period. When it has ended, no other thread uses memory that is unreachable now.
    ///
    /// Another thread's hold does not delay the period. That thread unpins only between two steps of its transaction, where it has no
    /// reference to the uncommitted blocks of other threads.
    pub(crate) fn begin_grace(&self) -> Grace {
        let has_ended = Arc::new(AtomicBool::new(false));
        let flag = has_ended.clone();
        pin().defer(move || flag.store(true, Ordering::Release));
        Grace(has_ended)
    }

    /// Unpins the thread for a moment, and returns whether the grace period has ended. Does not wait.
    pub(crate) fn has_ended(&self, grace: &Grace) -> bool {
        let _unpinned = Unpinned::begin(self);
        (0..ROUNDS).any(|_| {
            pin().flush();
            grace.0.load(Ordering::Acquire)
        })
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        // The thread may use its references until its pin ends.
        let delayed = self.0.clone();
        let guard = pin();
        guard.defer(move || drop(delayed));
        guard.flush();
    }
}

/// A grace period of the other threads.
pub(crate) struct Grace(Arc<AtomicBool>);

/// While this lives, the thread is not pinned, although it has this many guards.
struct Unpinned {
    guards: usize,
}

impl Unpinned {
    fn begin(_: &Hold) -> Unpinned {
        let guard = ManuallyDrop::new(pin());
        let mut dropped = 0;
        loop {
            // SAFETY: A guard owns no memory. It is a pointer to the thread's record, in which it counts once. The count is above zero here,
            // and `drop` below restores it before the thread uses or drops one of its other guards. Meanwhile the hold protects the memory
            // that those guards protect. If the thread is ending, `is_pinned` is false at once, so only `guard` itself is dropped.
            drop(unsafe { ptr::read(&raw const *guard) });
            dropped += 1;
            if !is_pinned() {
                return Unpinned {
                    guards: dropped - 1,
                };
            }
        }
    }
}

impl Drop for Unpinned {
    fn drop(&mut self) {
        for _ in 0..self.guards {
            mem::forget(pin());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    fn defer_flag(guard: &Guard) -> Arc<AtomicBool> {
        let has_run = Arc::new(AtomicBool::new(false));
        let flag = has_run.clone();
        defer(guard, move || flag.store(true, Ordering::SeqCst));
        has_run
    }

    /// Other tests of this process may be pinned for a while.
    fn pass_grace(hold: &Hold) {
        let grace = hold.begin_grace();
        while !hold.has_ended(&grace) {
            std::thread::yield_now();
        }
    }

    #[test]
    fn an_action_waits_for_the_pin_through_all_its_holds() {
        let (outer, inner) = (pin_anew(), pin_anew());
        let has_run = defer_flag(&outer);
        for _ in 0..3 {
            let hold = Hold::begin(&inner);
            (0..3).for_each(|_| pass_grace(&hold));
        }
        drop(inner);
        assert!(is_pinned() && !has_run.load(Ordering::SeqCst));
        drop(outer);
        assert!(!is_pinned());
        // A hold under each new pin must not delay the action for ever.
        while !has_run.load(Ordering::SeqCst) {
            let guard = pin_anew();
            pass_grace(&Hold::begin(&guard));
        }
    }

    #[test]
    fn a_grace_period_lasts_as_long_as_the_pin_of_another_thread() {
        let (is_reading, wait_reading) = mpsc::channel();
        let (may_end, wait_end) = mpsc::channel();
        let reader = std::thread::spawn(move || {
            let _guard = pin();
            is_reading.send(()).unwrap();
            wait_end.recv().unwrap()
        });
        wait_reading.recv().unwrap();
        let guard = pin_anew();
        let hold = Hold::begin(&guard);
        let grace = hold.begin_grace();
        assert!((0..100).all(|_| !hold.has_ended(&grace)));
        may_end.send(()).unwrap();
        reader.join().unwrap();
        while !hold.has_ended(&grace) {
            std::thread::yield_now();
        }
    }
}
