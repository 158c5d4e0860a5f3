//! The access data that each key has under the density eviction policies. The code calls these 24 bits a `clock`. The density policies
//! evict the key that has the fewest uses in relation to its size and its age.
//!
//! ```text
//!   23..8 tick of the last use | 7 created in that tick | 6 overwritten in that tick | 5..0 uses
//! ```
//!
//! This is the layout of LFU, except that age is counted in *ticks* instead of minutes. Ticks advance as the cache's content is replaced,
//! not with time. A *turnover* is the period in which the cache evicts as many bytes as it holds, and one turnover has 64 ticks. So keys
//! are ranked in the same way at any request rate. The caller also advances the ticks for writes that need no eviction. When the tick
//! counter wraps around, the only effect is that a long unused key looks recent again.
//!
//! Reads do not advance the tick, so all keys may have the same tick. In that case, the flags "created" and "overwritten" keep newly
//! written keys from being evicted first.
//!
//! For each evicted key, four bytes with its access data are kept in memory. This record is called a *ghost*. If the key is soon created
//! again, it continues with its old count of uses.
//!
//! The *horizon* is the age up to which plain LRU would keep a key. This module counts the reads of keys that are older than the horizon.
//! It also counts the evicted keys that are read or created again, separately for ages below and above the horizon. With these counts, the
//! caller can compare this policy with LRU.

use crate::store::dash::hash::Hash;
use crate::store::hashed_key::HashedKey;
use crate::store::keyspace::Keyspace;
use arc_swap::ArcSwap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU32, AtomicU64, Ordering::Relaxed};

const TURNOVER_TICKS: u32 = Density::TURNOVER_TICKS;

/// A key's count of uses is halved each time that it stays unused for this many ticks.
const HALF_LIFE_TICKS: u32 = 4 * TURNOVER_TICKS;

/// Keys that were used fewer than this many ticks ago are evicted last, and among them the oldest first. They get this protection because
/// they have had little time to be read or compressed.
const GRACE_TICKS: u32 = TURNOVER_TICKS / 4;

/// Up to this size, a key's eviction score grows in proportion to its size. Above it, the score grows only with the square root of the
/// size, because a large value usually costs the application more to compute again.
const LINEAR_BYTES_MAX: u64 = 16 << 10;

/// The tick that is stored in a key may be ahead of the current tick by up to this much. Such a key counts as just used. This can happen
/// because the current tick is only estimated after a crash.
const AHEAD_TICKS_MAX: u32 = 16 * TURNOVER_TICKS;

/// The highest count of uses that affects eviction. Further uses do not protect a key any better.
const USES_MAX: u32 = 31;

/// Above `USES_MAX`, the counter of uses is logarithmic, and only OBJECT FREQ needs it. The first increment above `USES_MAX` takes this
/// many reads on average. The number of reads doubles after every second increment.
const FIRST_STEP_READS: u32 = 128;
const COUNTER_MAX: u32 = 63;

/// These two flags in a key's access data say that the key was created, or overwritten, in the tick of its last use. At most one is set.
const IS_CREATED: u32 = 1 << 7;
const IS_OVERWRITTEN: u32 = 1 << 6;
const FLAGS: u32 = IS_CREATED | IS_OVERWRITTEN;

/// The bit layout of a ghost, which is the record of an evicted key. Bits 31..16 hold a part of the key's hash, and bits 15..6 the tick of
/// its last use. Bit 5 is set until the key's return has been counted. Bits 4..0 hold its count of uses.
const GHOST_TAG_SHIFT: u32 = 16;
const GHOST_TICK_SHIFT: u32 = 6;
const GHOST_TICK_MASK: u32 = 0x3ff;
const GHOST_IS_AWAY: u32 = 1 << 5;

/// A key is in constant use if it has at least `HOT_USES_MIN` uses, and was last used at most `HOT_AGE_TICKS_MAX` ticks ago. Such a key is
/// evicted last, whatever its size. The reason is that the count of uses stops at `USES_MAX`, so it may be far too low for this key.
const HOT_USES_MIN: u32 = 8;
const HOT_AGE_TICKS_MAX: u32 = 1;

/// If a key is read again within the same tick, only one in this many reads increases its count of uses. A burst of reads says little about
/// whether the key will be used later.
const BURST_ONE_IN: u32 = 16;

/// The counters that change often. They have their own cache line, because every read of a key loads the current tick, and writes to a
/// shared cache line would slow that down.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Counters {
    /// The fraction of the current tick that has already passed, in units of 2^-32.
    fraction: AtomicU32,
    late_reads: AtomicU32,
    early_returns: AtomicU32,
    late_returns: AtomicU32,
}

/// Counts of keys that were used again. They show whether the density policy does better than LRU. The *horizon* is the age up to which LRU
/// would keep a key.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reuses {
    /// The number of reads of keys that were older than the horizon. Under LRU, these reads would have been misses.
    pub late_reads: u32,
    /// The number of evicted keys that were read or created again at an age within the horizon. LRU would not have evicted these keys.
    pub early_returns: u32,
    /// The number of evicted keys that were read or created again at an age beyond the horizon. LRU would have evicted these keys too.
    pub late_returns: u32,
}

/// The shared state of the density eviction policies: the current tick, and the records of recently evicted keys (the ghosts).
#[derive(Debug, Default)]
pub struct Density {
    is_on: AtomicBool,
    tick: AtomicU16,
    /// The length of a turnover minus the horizon, in ticks, with wrapping. The horizon is the age up to which LRU would keep a key.
    horizon_lack: AtomicU32,
    counters: Box<Counters>,
    /// The records of recently evicted keys, indexed by the key's hash. On a collision, the new record replaces the old one.
    ghosts: ArcSwap<Vec<AtomicU32>>,
    ghost_bytes: AtomicU64,
}

impl Keyspace {
    /// The state of the density policies.
    #[inline]
    pub fn density(&self) -> &Density {
        &self.density
    }
}

impl Density {
    /// The number of ticks in a turnover, which is the period in which the cache evicts as many bytes as it holds.
    pub const TURNOVER_TICKS: u32 = 64;

    /// Returns true if the access data of keys hold density counters, and false if they hold plain LFU counters.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Turns density counters on or off.
    pub fn switch(&self, is_on: bool) {
        self.is_on.store(is_on, Relaxed);
    }

    /// The current tick. Ticks are the unit of a key's age. They advance with writes, not with time.
    #[inline]
    pub fn tick(&self) -> u16 {
        self.tick.load(Relaxed)
    }

    /// Sets the current tick.
    pub fn set_tick(&self, tick: u16) {
        self.tick.store(tick, Relaxed);
    }

    /// Advances the tick by the fraction `part / whole` of a turnover. For example, a `part` that is half of `whole` adds 32 ticks.
    pub fn advance(&self, part: u64, whole: u64) {
        let ticks = (u128::from(part.min(whole)) << 32) * u128::from(TURNOVER_TICKS)
            / u128::from(whole.max(1));
        let before = self.counters.fraction.fetch_add(ticks as u32, Relaxed);
        let passed = ((ticks + u128::from(before)) >> 32) as u16;
        if passed > 0 {
            self.tick.fetch_add(passed, Relaxed);
        }
    }

    /// The age in ticks up to which plain LRU would keep a key. It is `TURNOVER_TICKS` until it is set.
    #[inline]
    pub fn horizon(&self) -> u32 {
        TURNOVER_TICKS.wrapping_sub(self.horizon_lack.load(Relaxed))
    }

    /// Sets the horizon: the age in ticks up to which plain LRU would keep a key.
    pub fn set_horizon(&self, ticks: u32) {
        let lack = TURNOVER_TICKS.wrapping_sub(ticks);
        self.horizon_lack.store(lack, Relaxed);
    }

    /// Returns the counts of reused keys since the last call, and resets them to zero.
    pub fn take_reuses(&self) -> Reuses {
        Reuses {
            late_reads: self.counters.late_reads.swap(0, Relaxed),
            early_returns: self.counters.early_returns.swap(0, Relaxed),
            late_returns: self.counters.late_returns.swap(0, Relaxed),
        }
    }

    /// Returns the number of ticks since the last use of a key. `clock` is the key's access data.
    #[inline]
    pub fn age(&self, clock: u32) -> u32 {
        let age = u32::from(self.tick().wrapping_sub((clock >> 8) as u16));
        if age > u32::from(u16::MAX) - AHEAD_TICKS_MAX {
            0
        } else {
            age
        }
    }

    /// Returns a key's count of uses, halved once for every `HALF_LIFE_TICKS` since its last use. `clock` is the key's access data. Above
    /// 31, the count is logarithmic.
    #[inline]
    pub fn uses(&self, clock: u32) -> u32 {
        u32::from(Density::counter(clock))
            .checked_shr(self.age(clock) / HALF_LIFE_TICKS)
            .unwrap_or(0)
    }

    /// A key's count of uses as it was stored at its last use.
    #[inline]
    pub fn counter(clock: u32) -> u8 {
        match clock & FLAGS {
            // The density policies never set both flags, so another eviction policy wrote this value. Count it as one use.
            FLAGS => 1,
            _ => (clock & COUNTER_MAX) as u8,
        }
    }

    /// Returns the flag `IS_CREATED` or `IS_OVERWRITTEN` from the access data `clock`, if the key was last used in the current tick (`age`
    /// is 0). Otherwise returns 0.
    #[inline]
    fn flag(clock: u32, age: u32) -> u32 {
        match clock & FLAGS {
            flag @ ..FLAGS if age == 0 => flag,
            _ => 0,
        }
    }

    /// Returns true if a key was created or overwritten in the current tick. `clock` is the key's access data.
    pub fn is_just_written(&self, clock: u32) -> bool {
        Density::flag(clock, self.age(clock)) != 0
    }

    #[inline]
    fn clock(&self, uses: u32) -> u32 {
        u32::from(self.tick()) << 8 | uses.min(COUNTER_MAX)
    }

    /// Returns the access data to store for a key that is being read. `clock` is the key's old access data.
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

    /// Returns the access data to store for a key that is being written. `clock` is the key's old access data. A second call in the same
    /// tick changes nothing.
    #[inline]
    pub fn after_write(&self, clock: u32) -> u32 {
        let (uses, age) = (self.uses(clock), self.age(clock));
        let flag = Density::flag(clock, age).max(IS_OVERWRITTEN);
        self.clock(uses + u32::from(uses < USES_MAX && age > 0)) | flag
    }

    /// Converts access data from a snapshot or from RESTORE into the value to store. Such data contain no tick, so the key gets the current
    /// tick.
    pub(in crate::store) fn adopt(&self, clock: u32) -> u32 {
        if self.is_on() {
            self.clock(clock & 0xff)
        } else {
            clock
        }
    }

    /// The access data of a key that is created now.
    #[cfg(any(test, feature = "testing"))]
    pub fn after_creation(&self, key: &HashedKey<'_>) -> u32 {
        self.of_new_key(key.hash())
    }

    /// Returns the access data for a new key with this hash. It is safe for a command to call this several times for the same key.
    #[inline(never)]
    pub(in crate::store) fn of_new_key(&self, hash: Hash) -> u32 {
        let uses = self.count_return(hash).map_or(1, |uses| uses + 1);
        self.clock(uses.min(USES_MAX)) | IS_CREATED
    }

    /// Notes that a client has read a key that is missing. If the key was evicted, that counts as its return, even if nobody writes it.
    pub fn note_missed(&self, key: &HashedKey<'_>) {
        self.count_return(key.hash());
    }

    /// Counts the return of an evicted key, once for each eviction. Returns the uses that the key had, or `None` if it has no ghost.
    fn count_return(&self, hash: Hash) -> Option<u32> {
        let ghosts = self.ghosts.load();
        let (place, tag) = ghost_of(&ghosts, hash)?;
        let ghost = place.load(Relaxed);
        if ghost >> GHOST_TAG_SHIFT != tag {
            return None;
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
        Some(ghost & USES_MAX)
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

    /// Returns an eviction score that ranks keys as LRU does, except that keys in constant use are evicted last. A key with many uses also
    /// outlasts the keys that were written in its tick: a burst can fill a small cache within one tick.
    #[inline]
    pub fn score_by_age(&self, clock: u32) -> u64 {
        match self.age(clock) {
            _ if self.uses(clock) < HOT_USES_MIN => self.score_by_age_alone(clock),
            ..=HOT_AGE_TICKS_MAX => 0,
            age => Density::least_score_at(age) + u64::from(COUNTER_MAX - self.uses(clock)),
        }
    }

    /// Returns an eviction score that ranks keys strictly as LRU does. Keys that were last used in the same tick are evicted in this order:
    /// first the keys that were only read, then the overwritten keys, and last the newly created keys. Within each group, keys with fewer
    /// uses go first. Access data that were written under LRU or LFU keep their order too.
    #[inline]
    pub fn score_by_age_alone(&self, clock: u32) -> u64 {
        Density::least_score_at(self.age(clock)) + u64::from(!(clock as u8))
    }

    /// Returns the lowest eviction score that a key of this `age` can have. Every younger key has a lower score, both from `score` and from
    /// `score_by_age`. This holds only for an `age` of up to a quarter of a turnover.
    #[inline]
    pub fn least_score_at(age: u32) -> u64 {
        u64::from(age) << 8
    }

    /// Remembers the access data `clock` of a key that was evicted, in case the key is soon created again. This record is the key's ghost.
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

    /// The number of evicted keys that the table of ghosts can remember.
    pub fn ghost_count(&self) -> u64 {
        self.ghost_bytes() / size_of::<AtomicU32>() as u64
    }

    /// Resizes the table that remembers evicted keys (the ghosts) to `bytes`, unless its size is already within a factor of two of that.
    /// Resizing empties the table.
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

/// Returns the table entry for the ghost of the key with this hash. Also returns the key's tag, which distinguishes it from other keys that
/// map to the same entry.
fn ghost_of(ghosts: &[AtomicU32], hash: Hash) -> Option<(&AtomicU32, u32)> {
    let index = (u128::from(hash.position() >> 16) * ghosts.len() as u128) >> 32;
    let tag = u32::from(hash.position() as u16);
    Some((ghosts.get(index as usize)?, tag))
}
