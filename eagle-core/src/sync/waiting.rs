//! The time that a thread has waited for locks of other threads. The server subtracts it from the time of commands.
//!
//! Only a thread that does wait reads the clock. Nothing in this crate depends on the result.

use parking_lot::{Mutex, MutexGuard};
use std::cell::Cell;
use std::sync::Arc;
use std::task::{Wake, Waker};
use std::thread::Thread;
use std::time::Instant;

thread_local! {
    static WAITED_NS: Cell<u64> = const { Cell::new(0) };
}

/// How long this thread has waited for locks since it began, in nanoseconds.
#[inline]
pub fn waited_ns() -> u64 {
    WAITED_NS.get()
}

/// Runs `wait`, which waits for a lock that was found taken, and counts its time.
#[cold]
#[inline(never)]
pub fn counted<T>(wait: impl FnOnce() -> T) -> T {
    let (before, began) = (waited_ns(), Instant::now());
    let result = wait();
    // Not added to the present value: waits inside `wait` would count twice.
    WAITED_NS.set(before + began.elapsed().as_nanos() as u64);
    result
}

/// Locks `mutex`, and counts the time if it is taken.
#[inline]
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.try_lock().unwrap_or_else(|| counted(|| mutex.lock()))
}

/// A waker that unparks the calling thread.
pub fn unparker() -> Waker {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    Waker::from(Arc::new(Unpark(std::thread::current())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn only_waits_count_and_each_once() {
        let before = waited_ns();
        drop(lock(&Mutex::new(())));
        assert_eq!(waited_ns(), before);
        let (began, pause) = (Instant::now(), Duration::from_millis(5));
        counted(|| counted(|| std::thread::sleep(pause)));
        let waited = Duration::from_nanos(waited_ns() - before);
        assert!(pause <= waited && waited <= began.elapsed(), "{waited:?}");
    }
}
