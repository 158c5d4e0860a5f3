//! A biased lock: many threads can each lock a part of something, until one needs the whole.
//!
//! The protected thing has parts, and each part has a lock (several parts may share one). While the bias is on, a
//! thread that needs one part takes only that part's lock, checks that the bias is still on, and continues. It writes
//! to no word that the others write to. A thread that needs the whole takes the lock of the whole, turns the bias off,
//! and goes through all the parts' locks once. After BRAVO (USENIX ATC'19), which does this for readers.
//!
//! ```text
//!   part:   lock part, is_on? -> change the part, unlock part        (else unlock, and take the whole)
//!   whole:  lock whole, end: off, lock and unlock each part -> change anything, unlock whole
//!   begin:  lock whole, on, unlock whole
//! ```
//!
//! Why two threads never conflict: only a thread that has the whole turns the bias on, so no other thread has it then.
//! A thread that takes the whole later sees the bias on and ends it. A thread that took a part's lock before `end`
//! reaches that lock is waited for. One that takes it afterwards sees, by that lock, that the bias is off. What the
//! last owner of the whole has done is visible to every thread that finds the bias on: the store that turned it on is
//! a release store.

use super::primitive::{AtomicBool, Ordering};

/// Whether parts may be changed without holding the lock of the whole.
#[derive(Debug, Default)]
pub struct Bias(AtomicBool);

impl Bias {
    /// Whether the bias is on. If the caller already holds a part's lock, the answer stays true until it releases
    /// that.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Turns the bias on. The caller holds the lock of the whole, and must not change anything after this.
    pub fn begin(&self) {
        self.0.store(true, Ordering::Release);
    }

    /// Turns the bias off. The caller holds the lock of the whole. `pass` must lock and unlock each part.
    pub fn end(&self, pass: impl FnOnce()) {
        self.0.store(false, Ordering::Relaxed);
        pass();
    }
}

#[cfg(all(test, loom))]
mod models {
    use super::*;
    use loom::cell::UnsafeCell;
    use loom::sync::{Arc, Mutex};
    use loom::thread;

    #[derive(Default)]
    struct Whole {
        lock: Mutex<()>,
        bias: Bias,
        locks: [Mutex<()>; 2],
        /// Loom reports if two threads use a part at once, or if one does not see what the other did.
        parts: [UnsafeCell<u32>; 2],
    }

    impl Whole {
        fn touch(&self, part: usize) {
            self.parts[part].with_mut(|_| ());
        }

        fn alone(&self) {
            let _held = self.lock.lock().unwrap();
            if self.bias.is_on() {
                self.bias.end(|| {
                    self.locks
                        .iter()
                        .for_each(|part| drop(part.lock().unwrap()))
                });
            }
            self.touch(0);
            self.touch(1);
        }

        fn begin(&self) {
            let _held = self.lock.lock().unwrap();
            self.bias.begin();
        }

        fn at(&self, part: usize) {
            if self.bias.is_on() {
                let _held = self.locks[part].lock().unwrap();
                if self.bias.is_on() {
                    return self.touch(part);
                }
            }
            self.alone();
        }
    }

    fn model(threads: [fn(&Whole); 3]) {
        loom::model(move || {
            let whole = Arc::new(Whole::default());
            let [first, second, third] = threads;
            let others = [first, second].map(|work| {
                let whole = whole.clone();
                thread::spawn(move || work(&whole))
            });
            third(&whole);
            for other in others {
                other.join().unwrap();
            }
            whole.alone();
        });
    }

    /// Two threads at different parts, one of which has turned the bias on, and one that needs the whole.
    #[test]
    fn who_wants_the_whole_has_it_alone() {
        let beginner = |whole: &Whole| {
            whole.begin();
            whole.at(0);
        };
        model([beginner, |whole| whole.at(1), Whole::alone]);
    }

    /// Two threads at the same part exclude each other, whether they find the bias on or not.
    #[test]
    fn one_part_is_changed_by_one_at_a_time() {
        model([Whole::begin, |whole| whole.at(0), |whole| whole.at(0)]);
    }

    /// The bias ends and begins again while another thread has seen it on.
    #[test]
    fn a_bias_that_begins_again_lets_nobody_in_early() {
        let again = |whole: &Whole| {
            whole.begin();
            whole.alone();
            whole.begin();
        };
        model([again, |whole| whole.at(0), |whole| whole.at(1)]);
    }
}
