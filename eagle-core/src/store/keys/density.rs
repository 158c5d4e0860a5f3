//! The access data (`clock`) of a key under the density policies. These policies evict the key with the fewest uses per byte and age.
//!
//! ```text
//!   23..8 tick of the last use | 7 created in that tick | 6 overwritten in that tick | 5..0 uses
//! ```
//!
//! This is the layout of LFU, with *ticks* in place of minutes. Ticks measure eviction, not time. A *turnover* is the period in which the
//! cache evicts as many bytes as it holds, and it has 64 ticks. So the ranking is the same at any request rate. When the tick counter
//! wraps, the only effect is that an unused key looks recent again.
//!
//! Reads do not advance the tick, so all keys may have the same tick. In that case, the two flags keep newly written keys from being
//! evicted first.
//!
//! An evicted key leaves a *ghost*: four bytes with its access data. If the key is created again soon, its count of uses continues.
//!
//! The *horizon* is the age up to which LRU would keep a key. Reads, and returns of evicted keys, are counted separately below and above
//! that age. With these counts, the caller can compare this policy with LRU.

use crate::store::dash::hash::Hash;
use crate::store::hashed_key::HashedKey;
use crate::store::keyspace::Keyspace;
use arc_swap::ArcSwap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU32, AtomicU64, Ordering::Relaxed};

const TURNOVER_TICKS: u32 = Density::TURNOVER_TICKS;

/// A key's count of uses is halved each time that it stays unused for this many ticks.
const HALF_LIFE_TICKS: u32 = 4 * TURNOVER_TICKS;

/// Keys younger than this are evicted last, the oldest of them first. They have had little time to be read or compressed.
const GRACE_TICKS: u32 = TURNOVER_TICKS / 4;

/// Above this size, only the square root of a key's size counts, because a large value usually costs more to compute again.
const LINEAR_BYTES_MAX: u64 = 16 << 10;

/// A key's tick may be ahead of the current tick by this much, because the current tick is only estimated after a crash.
const AHEAD_TICKS_MAX: u32 = 16 * TURNOVER_TICKS;

/// More uses do not improve the rank of a key.
const USES_MAX: u32 = 31;

/// Above `USES_MAX`, the counter is logarithmic, and only serves OBJECT FREQ. Its first step takes this many reads, and the number doubles
/// at every second step.
const FIRST_STEP_READS: u32 = 128;
const COUNTER_MAX: u32 = 63;

/// The flags in a key's access data. At most one is set.
const IS_CREATED: u32 = 1 << 7;
const IS_OVERWRITTEN: u32 = 1 << 6;
const FLAGS: u32 = IS_CREATED | IS_OVERWRITTEN;

/// A ghost: `31..16 bits of the key's hash | 15..6 tick of the last use | 5 its return is not counted yet | 4..0 uses`.
const GHOST_TAG_SHIFT: u32 = 16;
const GHOST_TICK_SHIFT: u32 = 6;
const GHOST_TICK_MASK: u32 = 0x3ff;
const GHOST_IS_AWAY: u32 = 1 << 5;

/// A key in constant use is evicted last, whatever its size, because its counter stops at `USES_MAX` and understates its uses.
const HOT_USES_MIN: u32 = 8;
const HOT_AGE_TICKS_MAX: u32 = 1;

/// Only one in this many repeated reads within a tick is counted, because a burst says little about later uses.
const BURST_ONE_IN: u32 = 16;

/// The counters that change often. They have their own cache line, so that they do not slow down reading the tick, which every read does.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Counters {
    /// The part of a tick that has passed.
    fraction: AtomicU32,
    late_reads: AtomicU32,
    early_returns: AtomicU32,
    late_returns: AtomicU32,
}

/// Counts of keys that were used again, for the comparison with LRU.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Reuses {
    /// Reads of keys beyond the horizon: LRU would have missed them.
    pub late_reads: u32,
    /// Evicted keys that came back within the horizon: LRU would have kept them.
    pub early_returns: u32,
    /// Evicted keys that came back beyond the horizon.
    pub late_returns: u32,
}

/// The present tick, and the ghosts.
#[derive(Debug, Default)]
pub struct Density {
    is_on: AtomicBool,
    tick: AtomicU16,
    /// The ticks by which the horizon is shorter than a turnover.
    horizon_lack: AtomicU32,
    counters: Box<Counters>,
    /// A table indexed by the key's hash. On a collision, the new ghost replaces the old one.
    ghosts: ArcSwap<Vec<AtomicU32>>,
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
    /// The ticks of a turnover.
    #[doc(hidden)]
    pub const TURNOVER_TICKS: u32 = 64;

    /// Whether keys have density counters, and not LFU counters.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Turns density counters on or off.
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

    /// Advances the tick by the fraction `part / whole` of a turnover.
    pub fn advance(&self, part: u64, whole: u64) {
        let ticks = (u128::from(part.min(whole)) << 32) * u128::from(TURNOVER_TICKS)
            / u128::from(whole.max(1));
        let before = self.counters.fraction.fetch_add(ticks as u32, Relaxed);
        let passed = ((ticks + u128::from(before)) >> 32) as u16;
        if passed > 0 {
            self.tick.fetch_add(passed, Relaxed);
        }
    }

    /// The age up to which LRU would keep a key, at most a turnover.
    #[doc(hidden)]
    #[inline]
    pub fn horizon(&self) -> u32 {
        TURNOVER_TICKS - self.horizon_lack.load(Relaxed)
    }

    /// Sets the horizon.
    #[doc(hidden)]
    pub fn set_horizon(&self, ticks: u32) {
        let lack = TURNOVER_TICKS.saturating_sub(ticks);
        self.horizon_lack.store(lack, Relaxed);
    }

    /// The counts since the last call.
    #[doc(hidden)]
    pub fn take_reuses(&self) -> Reuses {
        Reuses {
            late_reads: self.counters.late_reads.swap(0, Relaxed),
            early_returns: self.counters.early_returns.swap(0, Relaxed),
            late_returns: self.counters.late_returns.swap(0, Relaxed),
        }
    }

    /// The ticks since the last use of a key.
    #[doc(hidden)]
    #[inline]
    pub fn age(&self, clock: u32) -> u32 {
        let age = u32::from(self.tick().wrapping_sub((clock >> 8) as u16));
        if age > u32::from(u16::MAX) - AHEAD_TICKS_MAX {
            0
        } else {
            age
        }
    }

    /// A key's count of uses, reduced for its age. Above 31 the number is logarithmic.
    #[inline]
    pub fn uses(&self, clock: u32) -> u32 {
        u32::from(Density::counter(clock))
            .checked_shr(self.age(clock) / HALF_LIFE_TICKS)
            .unwrap_or(0)
    }

    /// A key's count of uses as it was stored at its last use.
    #[doc(hidden)]
    #[inline]
    pub fn counter(clock: u32) -> u8 {
        match clock & FLAGS {
            // Both flags are set, so another policy wrote this value.
            FLAGS => 1,
            _ => (clock & COUNTER_MAX) as u8,
        }
    }

    /// The flag in `clock`, if the key was last used in the current tick; otherwise no flag.
    #[inline]
    fn flag(clock: u32, age: u32) -> u32 {
        match clock & FLAGS {
            flag @ ..FLAGS if age == 0 => flag,
            _ => 0,
        }
    }

    #[inline]
    fn clock(&self, uses: u32) -> u32 {
        u32::from(self.tick()) << 8 | uses.min(COUNTER_MAX)
    }

    /// The new access data of a key that is read now.
    #[inline]
    pub fn after_read(&self, clock: u32, random: impl FnOnce() -> u32) -> u32 {
        let (uses, age) = (self.uses(clock), self.age(clock));
        if age > self.horizon() {
            self.counters.late_reads.fetch_add(1, Relaxed);
        }
        let counts = match uses.checked_sub(USES_MAX) {
            None => age > 0 || random().is_multiple_of(BURST_ONE_IN),
            Some(steps) => random().is_multiple_of(FIRST_STEP_READS << (steps / 2)),
        };
        self.clock(uses + u32::from(counts)) | Density::flag(clock, age)
    }

    /// The new access data of a key that is written now. A second call in the same tick changes nothing.
    #[inline]
    pub fn after_write(&self, clock: u32) -> u32 {
        let (uses, age) = (self.uses(clock), self.age(clock));
        let flag = Density::flag(clock, age).max(IS_OVERWRITTEN);
        self.clock(uses + u32::from(uses < USES_MAX && age > 0)) | flag
    }

    /// Converts access data from a snapshot or from RESTORE, which have no ticks, into the value to store.
    pub(in crate::store) fn adopt(&self, clock: u32) -> u32 {
        if self.is_on() {
            self.clock(clock & 0xff)
        } else {
            clock
        }
    }

    /// The access data of a key that is created now.
    #[doc(hidden)]
    pub fn after_creation(&self, key: &HashedKey<'_>) -> u32 {
        self.of_new_key(key.hash())
    }

    /// A command may call this several times for one key.
    #[inline(never)]
    pub(in crate::store) fn of_new_key(&self, hash: Hash) -> u32 {
        self.clock(self.uses_of_new_key(hash)) | IS_CREATED
    }

    fn uses_of_new_key(&self, hash: Hash) -> u32 {
        let ghosts = self.ghosts.load();
        let Some((place, tag)) = ghost_of(&ghosts, hash) else {
            return 1;
        };
        let ghost = place.load(Relaxed);
        if ghost >> GHOST_TAG_SHIFT != tag {
            return 1;
        }
        if ghost & GHOST_IS_AWAY != 0 {
            place.store(ghost & !GHOST_IS_AWAY, Relaxed);
            let age = u32::from(self.tick()).wrapping_sub(ghost >> GHOST_TICK_SHIFT);
            let returns = match age & GHOST_TICK_MASK < self.horizon() {
                true => &self.counters.early_returns,
                false => &self.counters.late_returns,
            };
            returns.fetch_add(1, Relaxed);
        }
        USES_MAX.min((ghost & USES_MAX) + 1)
    }

    /// A key's eviction score. The key with the highest score is evicted first. A key in constant use has the score 0.
    #[inline]
    pub fn score(&self, clock: u32, bytes: u64) -> u64 {
        let age = self.age(clock);
        if age < GRACE_TICKS {
            return self.score_by_age(clock);
        }
        let weight = match bytes {
            ..=LINEAR_BYTES_MAX => bytes,
            _ => bytes.saturating_mul(LINEAR_BYTES_MAX).isqrt(),
        };
        let per_byte = (age << 8) / self.uses(clock).clamp(1, USES_MAX);
        Density::least_score_at(GRACE_TICKS) + weight * u64::from(per_byte)
    }

    /// An eviction score in LRU order, except that keys in constant use go last.
    #[doc(hidden)]
    #[inline]
    pub fn score_by_age(&self, clock: u32) -> u64 {
        match self.age(clock) <= HOT_AGE_TICKS_MAX && self.uses(clock) >= HOT_USES_MIN {
            true => 0,
            false => self.score_by_age_alone(clock),
        }
    }

    /// An eviction score in strict LRU order. Among the keys of one tick, those that were only read are evicted first, and newly created
    /// ones last. Within each group, the count of uses decides. Access data written by LRU or LFU keep their order too.
    #[doc(hidden)]
    #[inline]
    pub fn score_by_age_alone(&self, clock: u32) -> u64 {
        Density::least_score_at(self.age(clock)) + u64::from(!(clock as u8))
    }

    /// The lowest score of a key of this `age`: all younger keys score lower, by either scoring. Valid up to a quarter of a turnover.
    #[doc(hidden)]
    #[inline]
    pub fn least_score_at(age: u32) -> u64 {
        u64::from(age) << 8
    }

    /// Records the ghost of an evicted key.
    pub fn note_evicted(&self, key: &HashedKey<'_>, clock: u32) {
        let ghosts = self.ghosts.load();
        if let Some((place, tag)) = ghost_of(&ghosts, key.hash()) {
            let tick = (clock >> 8 & GHOST_TICK_MASK) << GHOST_TICK_SHIFT;
            let uses = self.uses(clock).min(USES_MAX);
            place.store(
                tag << GHOST_TAG_SHIFT | tick | GHOST_IS_AWAY | uses,
                Relaxed,
            );
        }
    }

    /// How many ghosts there is room for.
    #[doc(hidden)]
    pub fn ghost_count(&self) -> u64 {
        self.ghost_bytes() / size_of::<AtomicU32>() as u64
    }

    /// Resizes the table of ghosts to `bytes`, unless it is already within a factor of two. Resizing forgets all ghosts.
    pub fn size_ghosts(&self, bytes: u64) {
        if !(bytes / 2..=2 * bytes).contains(&self.ghost_bytes()) {
            let ghosts = (0..bytes / size_of::<AtomicU32>() as u64).map(|_| AtomicU32::new(0));
            self.ghosts.store(Arc::new(ghosts.collect()));
            self.ghost_bytes.store(bytes, Relaxed);
        }
    }

    #[inline]
    pub(super) fn ghost_bytes(&self) -> u64 {
        self.ghost_bytes.load(Relaxed)
    }
}

/// The table entry for a key's ghost, and the tag that distinguishes the key from others with the same entry.
fn ghost_of(ghosts: &[AtomicU32], hash: Hash) -> Option<(&AtomicU32, u32)> {
    let index = (u128::from(hash.position() >> 16) * ghosts.len() as u128) >> 32;
    let tag = u32::from(hash.position() as u16);
    Some((ghosts.get(index as usize)?, tag))
}
