//! What one client asked for with CLIENT TRACKING.

use parking_lot::{Mutex, MutexGuard};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};

const RELAXED: Ordering = Ordering::Relaxed;

/// Options of CLIENT TRACKING, as bits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CachingFlags(pub u8);

impl CachingFlags {
    /// Tracking is on.
    pub const ON: CachingFlags = CachingFlags(1);
    /// Broadcast mode: the client hears of all keys with its prefixes, read or not.
    pub const BCAST: CachingFlags = CachingFlags(2);
    /// Remember keys only after CLIENT CACHING YES.
    pub const OPTIN: CachingFlags = CachingFlags(4);
    /// Remember keys except after CLIENT CACHING NO.
    pub const OPTOUT: CachingFlags = CachingFlags(8);
    /// Send no invalidations for the client's own changes.
    pub const NOLOOP: CachingFlags = CachingFlags(16);
    /// The client that invalidations are redirected to has disconnected.
    pub const BROKEN: CachingFlags = CachingFlags(32);

    /// Whether every bit of `other` is set.
    pub const fn has(self, other: CachingFlags) -> bool {
        self.0 & other.0 == other.0
    }

    /// Both sets of bits.
    #[must_use]
    pub const fn with(self, other: CachingFlags) -> CachingFlags {
        CachingFlags(self.0 | other.0)
    }
}

/// One client's tracking options. Only its own thread writes them, except for [`CachingFlags::BROKEN`].
#[derive(Default)]
pub struct Caching {
    flags: AtomicU8,
    /// The client that invalidations are redirected to, or 0.
    redirect: AtomicU64,
    prefixes: Mutex<Vec<Box<[u8]>>>,
    /// Tracking is off, but changes are still recorded, for the keys that the client read before.
    lingers: AtomicBool,
    /// The cache may have keys of other nodes.
    covers_all_nodes: AtomicBool,
}

impl Caching {
    #[inline]
    pub fn flags(&self) -> CachingFlags {
        CachingFlags(self.flags.load(RELAXED))
    }

    pub fn set_flags(&self, flags: CachingFlags) {
        self.flags.store(flags.0, RELAXED);
    }

    /// Whether the client may cache the keys of its present request. `caching_said`: CLIENT CACHING came before it.
    #[inline]
    pub(crate) fn wants_keys(&self, caching_said: bool) -> bool {
        let flags = self.flags();
        flags.has(CachingFlags::ON)
            && match caching_said {
                true => !flags.has(CachingFlags::OPTOUT),
                false => !flags.has(CachingFlags::OPTIN),
            }
    }

    pub(crate) fn covers_all_nodes(&self) -> bool {
        self.covers_all_nodes.load(Ordering::SeqCst)
    }

    pub(crate) fn cover_all_nodes(&self, covers: bool) {
        self.covers_all_nodes.store(covers, Ordering::SeqCst);
    }

    /// Marks the redirection as broken.
    pub fn set_broken(&self) {
        self.flags.fetch_or(CachingFlags::BROKEN.0, RELAXED);
    }

    pub fn redirect(&self) -> u64 {
        self.redirect.load(RELAXED)
    }

    pub fn set_redirect(&self, id: u64) {
        self.redirect.store(id, RELAXED);
    }

    /// Keeps changes recorded although tracking is off.
    pub fn linger(&self) {
        self.lingers.store(true, RELAXED);
    }

    /// Stops recording them; returns whether they were recorded.
    pub fn stop_lingering(&self) -> bool {
        self.lingers.swap(false, RELAXED)
    }

    /// The prefixes of broadcast mode.
    pub fn prefixes(&self) -> MutexGuard<'_, Vec<Box<[u8]>>> {
        self.prefixes.lock()
    }
}
