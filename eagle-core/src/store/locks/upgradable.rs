//! A lock for readers and writers, whose readers can get it exclusively without a writer in between.
//!
//! Any number of readers may [upgrade](UpgradableLock::upgrade) at the same time. They get the lock one after the other, so each may
//! only make changes that the others cannot notice, such as deleting an expired key. A writer that gets the lock while an upgrade is
//! pending releases it unused.

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Instant;

type Exclusive<'a> = RwLockWriteGuard<'a, ()>;
type Reading<'a> = RwLockReadGuard<'a, ()>;

#[derive(Default)]
pub(super) struct UpgradableLock {
    lock: RwLock<()>,
    /// The pending upgrades. It rises only under the read lock, so the next writer sees that.
    upgrades: AtomicU32,
}

impl UpgradableLock {
    #[inline]
    pub(super) fn has_upgrades(&self) -> bool {
        self.upgrades.load(Relaxed) != 0
    }

    pub(super) fn is_locked(&self) -> bool {
        self.lock.is_locked()
    }

    #[inline]
    pub(super) fn try_write(&self) -> Option<Exclusive<'_>> {
        self.lock.try_write().filter(|_| !self.has_upgrades())
    }

    pub(super) fn write(&self) -> Exclusive<'_> {
        loop {
            if let Some(held) = self.keep_or_yield(self.lock.write()) {
                return held;
            }
        }
    }

    pub(super) fn try_write_until(&self, until: Instant) -> Option<Exclusive<'_>> {
        loop {
            let held = self.keep_or_yield(self.lock.try_write_until(until)?);
            if held.is_some() || Instant::now() >= until {
                return held;
            }
        }
    }

    fn keep_or_yield<'a>(&self, held: Exclusive<'a>) -> Option<Exclusive<'a>> {
        if !self.has_upgrades() {
            return Some(held);
        }
        Exclusive::unlock_fair(held);
        std::thread::yield_now();
        None
    }

    pub(super) fn read(&self) -> Reading<'_> {
        self.lock.read()
    }

    /// Joins the present readers even if a writer waits.
    #[inline]
    pub(super) fn try_read_recursive(&self) -> Option<Reading<'_>> {
        self.lock.try_read_recursive()
    }

    pub(super) fn try_read_until(&self, until: Instant) -> Option<Reading<'_>> {
        self.lock.try_read_until(until)
    }

    /// Exchanges `reading`, the thread's only guard of this lock. `None` if other readers stay for too long.
    pub(super) fn upgrade(&self, reading: Reading<'_>, until: Instant) -> Option<Exclusive<'_>> {
        self.upgrades.fetch_add(1, Relaxed);
        drop(reading);
        let held = self.lock.try_write_until(until);
        self.upgrades.fetch_sub(1, Relaxed);
        held
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_waiting_writer_comes_after_all_upgrades() {
        let until = Instant::now() + Duration::from_secs(600);
        for has_limit in [false, true].repeat(20) {
            let (lock, writes) = (UpgradableLock::default(), AtomicU32::new(0));
            let upgrade = |reading: Reading<'_>| {
                let _held = lock.upgrade(reading, until).unwrap();
                assert_eq!(writes.load(Relaxed), 0);
            };
            std::thread::scope(|scope| {
                let reading = lock.read();
                scope.spawn(|| {
                    let _held = match has_limit {
                        true => lock.try_write_until(until).unwrap(),
                        false => lock.write(),
                    };
                    writes.fetch_add(1, Relaxed);
                });
                // A waiting writer keeps new readers out.
                while lock.lock.try_read().is_some() {
                    std::thread::yield_now();
                }
                scope.spawn(|| upgrade(lock.try_read_recursive().unwrap()));
                while !lock.has_upgrades() {
                    std::thread::yield_now();
                }
                upgrade(reading);
            });
            assert_eq!(writes.load(Relaxed), 1);
        }
    }

    #[test]
    fn an_upgrade_that_gives_up_holds_no_writer_back() {
        let lock = UpgradableLock::default();
        let other = lock.read();
        assert!(lock.upgrade(lock.read(), Instant::now()).is_none());
        drop(other);
        assert!(lock.try_write().is_some());
    }
}
