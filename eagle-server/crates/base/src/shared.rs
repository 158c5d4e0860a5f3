//! Values that all threads read for each command and that rarely change: the configuration, the cluster's topology.
//!
//! The value is always replaced as a whole. Each thread keeps its own copy, so that reading writes to no shared
//! memory. It checks a version number to see whether there is a new value.

use arc_swap::{ArcSwap, Guard};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering, fence};

/// A value shared by all threads.
#[derive(Debug)]
pub struct Shared<T> {
    current: ArcSwap<T>,
    /// How often the value has been replaced.
    version: AtomicU64,
}

impl<T> Shared<T> {
    /// Begins with this value.
    pub fn new(value: impl Into<Arc<T>>) -> Shared<T> {
        Shared {
            current: ArcSwap::new(value.into()),
            version: AtomicU64::new(0),
        }
    }

    /// The present value, for a short time. Cheap, but not as cheap as a thread's own copy.
    pub fn load(&self) -> Guard<Arc<T>> {
        self.current.load()
    }

    /// The present value, to be kept.
    pub fn load_full(&self) -> Arc<T> {
        self.current.load_full()
    }

    /// Replaces the value.
    pub fn store(&self, value: impl Into<Arc<T>>) {
        self.current.store(value.into());
        self.version.fetch_add(1, Ordering::Release);
    }

    /// The version of the value. If it is the same before and after reading something else, the value did not change
    /// meanwhile, and nothing was read that another thread did after replacing it.
    #[inline]
    pub fn version(&self) -> u64 {
        // Earlier reads must not move after this.
        fence(Ordering::Acquire);
        self.version.load(Ordering::Acquire)
    }
}

/// A copy that its thread can clone without writing to shared memory.
pub type Copied<T> = Rc<Arc<T>>;

/// One thread's copy of the value, updated when there is a new one.
#[derive(Debug)]
pub struct Local<T> {
    version: Cell<u64>,
    copy: RefCell<Option<Copied<T>>>,
}

impl<T> Default for Local<T> {
    fn default() -> Self {
        Local {
            version: Cell::new(0),
            copy: RefCell::new(None),
        }
    }
}

impl<T> Local<T> {
    /// The present value.
    #[inline]
    pub fn get(&self, shared: &Shared<T>) -> Copied<T> {
        self.look(shared, Copied::clone)
    }

    /// Calls `read` with the present value.
    #[inline]
    pub fn with<R>(&self, shared: &Shared<T>, read: impl FnOnce(&T) -> R) -> R {
        self.look(shared, |copy| read(copy))
    }

    #[inline(always)]
    fn look<R>(&self, shared: &Shared<T>, read: impl FnOnce(&Copied<T>) -> R) -> R {
        // Read before the value, so that a change in between is noticed next time.
        let version = shared.version.load(Ordering::Acquire);
        if version != self.version.get() || self.copy.borrow().is_none() {
            self.take(shared, version);
        }
        let copy = self.copy.borrow();
        read(copy.as_ref().expect("it was just taken"))
    }

    #[cold]
    fn take(&self, shared: &Shared<T>, version: u64) {
        self.copy.replace(Some(Rc::new(shared.load_full())));
        self.version.set(version);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_taken_once_for_each_value() {
        let shared = Shared::new("one");
        let local = Local::default();
        let first = local.get(&shared);
        assert!(Rc::ptr_eq(&first, &local.get(&shared)));
        let version = shared.version();
        shared.store("two");
        assert_ne!(shared.version(), version);
        assert_eq!((**first, **local.get(&shared)), ("one", "two"));
        assert_eq!(local.with(&shared, |value| value.len()), 3);
        assert_eq!(*shared.load_full(), **shared.load());
    }
}
