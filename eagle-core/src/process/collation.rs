//! The order of texts in a locale of the C library. The locale of the process stays "C".

use std::cmp::Ordering;
use std::ffi::CString;
use std::ptr::null_mut;

/// A locale that differs from "C" only in its order of texts.
pub struct Collation(libc::locale_t);

// SAFETY: a locale belongs to no thread.
unsafe impl Send for Collation {}
// SAFETY: nothing changes a locale after it was created, and any number of threads may use it at once.
unsafe impl Sync for Collation {}

impl Collation {
    /// Loads the order of a locale such as `en_US.UTF-8`. `None` if this machine lacks it.
    pub fn load(name: &str) -> Option<Collation> {
        let name = CString::new(name).ok()?;
        // SAFETY: the name ends with a zero, and null asks for a new locale.
        let locale = unsafe { libc::newlocale(libc::LC_COLLATE_MASK, name.as_ptr(), null_mut()) };
        (!locale.is_null()).then(|| Collation(locale))
    }

    /// Runs `work`, in which C's `strcoll` follows this order.
    pub fn apply<T>(&self, work: impl FnOnce() -> T) -> T {
        struct Restore(libc::locale_t);
        impl Drop for Restore {
            fn drop(&mut self) {
                // SAFETY: this was the thread's locale: the global one, or that of an outer `apply`, which still borrows it.
                unsafe { libc::uselocale(self.0) };
            }
        }
        // SAFETY: the locale is valid, and the thread stops using it before the borrow ends, also after a panic.
        let _restore = Restore(unsafe { libc::uselocale(self.0) });
        work()
    }

    /// Compares two texts up to their first zero bytes.
    pub fn compare(&self, left: &[u8], right: &[u8]) -> Ordering {
        let both = [left, b"\0", right, b"\0"].concat();
        let (left, right) = both.split_at(left.len() + 1);
        // SAFETY: both texts end with a zero.
        let order =
            self.apply(|| unsafe { libc::strcoll(left.as_ptr().cast(), right.as_ptr().cast()) });
        order.cmp(&0)
    }
}

impl Drop for Collation {
    fn drop(&mut self) {
        // SAFETY: a thread uses the locale only while it borrows `self`.
        unsafe { libc::freelocale(self.0) };
    }
}
