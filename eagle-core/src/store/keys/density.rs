//! The access clocks of the density policies, which evict the key with the fewest uses per byte and age.
//!
//! ```text
//!   23..8 tick of the last use | 7..0 uses
//! ```
//!
//! This is the layout of LFU, with *ticks* in place of minutes. Ticks count work: 64 pass in a *turnover*, in which the cache evicts as
//! many keys as it holds. So the ranking is the same at any request rate. When ticks wrap, an unused key only gets a second life.
//!
//! An evicted key leaves a *ghost*, two bytes with its uses. If the key comes back soon, it goes on counting from there.

use crate::store::dash::hash::Hash;
use crate::store::hashed_key::HashedKey;
use crate::store::keyspace::Keyspace;
use arc_swap::ArcSwap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU32, AtomicU64, Ordering::Relaxed};

const TURNOVER_TICKS: u32 = 64;

/// The uses of a key are halved after each such time without one.
const HALF_LIFE_TICKS: u32 = 4 * TURNOVER_TICKS;

/// Added to each age, so that size and uses rank the newest keys too.
const AGE_TICKS_MIN: u32 = TURNOVER_TICKS / 8;

/// A clock may be ahead by so much: the present tick is estimated after a crash.
const AHEAD_TICKS_MAX: u32 = 16 * TURNOVER_TICKS;

/// It is also the mask of the uses in a ghost. The other bits are from the key's hash.
const USES_MAX: u32 = 31;

/// A key in constant use goes last, whatever its size: `USES_MAX` understates its uses.
const HOT_USES_MIN: u32 = 8;
const HOT_AGE_TICKS_MAX: u32 = 1;

/// Of further reads in one tick, one in this many counts. A burst says little about later uses.
const BURST_ONE_IN: u32 = 16;

/// The part of a tick that has passed, in a cache line of its own: evictions change it, and every read needs the tick.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Fraction(AtomicU32);

/// The present tick, and the ghosts.
#[derive(Debug, Default)]
pub struct Density {
    is_on: AtomicBool,
    tick: AtomicU16,
    fraction: Box<Fraction>,
    /// Indexed by the key's hash. A ghost replaces the one in its place.
    ghosts: ArcSwap<Vec<AtomicU16>>,
    ghost_bytes: AtomicU64,
}

impl Keyspace {
    /// The state of the density policies.
    #[doc(hidden)]
    #[inline]
    pub fn density(&self) -> &Density {
        &self.density
    }
}

impl Density {
    /// Whether the clocks that count uses are of this kind.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Sets that.
    pub fn switch(&self, is_on: bool) {
        self.is_on.store(is_on, Relaxed);
    }

    /// The present tick.
    #[inline]
    pub fn tick(&self) -> u16 {
        self.tick.load(Relaxed)
    }

    /// Sets the present tick.
    pub fn set_tick(&self, tick: u16) {
        self.tick.store(tick, Relaxed);
    }

    /// Lets `part` of a turnover of `whole` pass.
    pub fn advance(&self, part: u64, whole: u64) {
        let ticks = (u128::from(part.min(whole)) << 32) * u128::from(TURNOVER_TICKS)
            / u128::from(whole.max(1));
        let before = self.fraction.0.fetch_add(ticks as u32, Relaxed);
        let passed = ((ticks + u128::from(before)) >> 32) as u16;
        if passed > 0 {
            self.tick.fetch_add(passed, Relaxed);
        }
    }

    #[inline]
    fn age(&self, clock: u32) -> u32 {
        let age = u32::from(self.tick().wrapping_sub((clock >> 8) as u16));
        if age > u32::from(u16::MAX) - AHEAD_TICKS_MAX {
            0
        } else {
            age
        }
    }

    /// The uses of a key that still count.
    #[inline]
    pub fn uses(&self, clock: u32) -> u32 {
        // A higher number is from another policy.
        let uses = if clock & 0xff > USES_MAX {
            1
        } else {
            clock & 0xff
        };
        uses.checked_shr(self.age(clock) / HALF_LIFE_TICKS)
            .unwrap_or(0)
    }

    #[inline]
    fn clock(&self, uses: u32) -> u32 {
        u32::from(self.tick()) << 8 | uses.min(USES_MAX)
    }

    /// The clock of a key that is read now.
    #[inline]
    pub fn after_read(&self, clock: u32, random: impl FnOnce() -> u32) -> u32 {
        let uses = self.uses(clock);
        let counts =
            uses < USES_MAX && (self.age(clock) > 0 || random().is_multiple_of(BURST_ONE_IN));
        self.clock(uses + u32::from(counts))
    }

    /// The clock of a key that is written now. A second call in the same tick changes nothing.
    #[inline]
    pub fn after_write(&self, clock: u32) -> u32 {
        self.clock(self.uses(clock) + u32::from(self.age(clock) > 0))
    }

    /// The clock to store for one from a snapshot or from RESTORE, which know no ticks.
    pub(in crate::store) fn adopt(&self, clock: u32) -> u32 {
        if self.is_on() {
            self.clock(clock & 0xff)
        } else {
            clock
        }
    }

    #[inline(never)]
    pub(in crate::store) fn of_new_key(&self, hash: Hash) -> u32 {
        let ghosts = self.ghosts.load();
        let uses = ghost_of(&ghosts, hash).map(|(ghost, tag)| u32::from(ghost.load(Relaxed) ^ tag));
        self.clock(uses.filter(|uses| *uses <= USES_MAX).unwrap_or(0) + 1)
    }

    /// The key with the highest score is evicted first.
    #[inline]
    pub fn score(&self, clock: u32, bytes: u64) -> u64 {
        if self.age(clock) <= HOT_AGE_TICKS_MAX && self.uses(clock) >= HOT_USES_MIN {
            return 0;
        }
        let per_byte = ((self.age(clock) + AGE_TICKS_MIN) << 8) / self.uses(clock).max(1);
        bytes.saturating_mul(u64::from(per_byte))
    }

    /// Leaves the ghost of a key.
    pub fn note_evicted(&self, key: &HashedKey<'_>, clock: u32) {
        let ghosts = self.ghosts.load();
        if let Some((ghost, tag)) = ghost_of(&ghosts, key.hash()) {
            ghost.store(tag | self.uses(clock) as u16, Relaxed);
        }
    }

    /// Gives the ghosts `bytes` of memory, within a factor of two. A change forgets them all.
    pub fn size_ghosts(&self, bytes: u64) {
        if !(bytes / 2..=2 * bytes).contains(&self.ghost_bytes()) {
            let ghosts = (0..bytes / 2).map(|_| AtomicU16::new(0));
            self.ghosts.store(Arc::new(ghosts.collect()));
            self.ghost_bytes.store(bytes, Relaxed);
        }
    }

    #[inline]
    pub(super) fn ghost_bytes(&self) -> u64 {
        self.ghost_bytes.load(Relaxed)
    }
}

/// The place of a key's ghost, and the bits that tell it from others.
fn ghost_of(ghosts: &[AtomicU16], hash: Hash) -> Option<(&AtomicU16, u16)> {
    let index = (u128::from(hash.position() >> 16) * ghosts.len() as u128) >> 32;
    let tag = hash.position() as u16 & !(USES_MAX as u16);
    Some((ghosts.get(index as usize)?, tag))
}
