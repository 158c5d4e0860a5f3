//! Periodic work for the [density eviction policies](eagle_core::store::Density):
//!
//! - It advances their clock, whose unit is the *tick*.
//! - It resizes their table of recently evicted keys (*ghosts*).
//! - It decides which client buffers count towards `maxmemory`.

use eagle_core::pmem::try_undamaged;
use eagle_core::store::{Access, Among, DATABASES_MAX, Density, Keyspace};

/// The `*-density` eviction policies sample this many times as many keys as the other policies, because the large keys that they look for
/// are rare.
pub(crate) const SAMPLES_FACTOR: usize = 2;

/// The number of keys that are sampled to estimate the current time of the eviction clock, from the keys' access times.
const TICK_SAMPLES: u64 = 64;

/// When a `*-density` eviction policy is turned on, its clock advances by this many ticks. So keys that were last used under another policy
/// look neither new nor constantly used.
const SWITCH_TICKS: u16 = 2;

/// The records of evicted keys (*ghosts*) take this many bytes for each key in the cache, but at most `maxmemory` divided by `GHOST_SHARE`.
const GHOST_BYTES_PER_KEY: u64 = 4;
const GHOST_SHARE: u64 = 64;

/// The eviction clock measures how often the cache's content has been replaced. Without `maxmemory`, nothing is evicted, so growth counts
/// instead: one replacement is a growth by the size of the data, but at least by this many bytes.
const TURNOVER_BYTES_MIN: u64 = 16 << 20;

/// One measurement of the data's growth advances the eviction clock by at most this many ticks. A larger step would make keys look old that
/// were written just before the measurement.
const GROWTH_TICKS_MAX: u64 = 4;

/// Returns the bytes to allocate for the table in which a full cache remembers its evicted keys (*ghosts*).
pub(super) fn ghost_bytes(keys: u64, maxmemory: u64) -> u64 {
    (GHOST_BYTES_PER_KEY * keys).min(maxmemory / GHOST_SHARE)
}

/// Returns how many bytes of client buffers do not count towards `maxmemory` under a density policy. Without this allowance, slow readers
/// of large replies would make a small cache evict all its keys.
///
/// Two parts of the client buffers do count, and so cause eviction: the bytes up to a sixteenth of `maxmemory`, and, under `preset cache`,
/// the bytes that exceed the container's spare memory.
pub(crate) fn uncounted_client_bytes(
    keyspace: &Keyspace,
    client_bytes: u64,
    maxmemory: u64,
) -> u64 {
    const COUNTED_SHARE: u64 = 16;
    const SPARE_SHARE: u64 = 4;
    const SPARE_BYTES: u64 = 64 << 20;
    if !keyspace.density().is_on() {
        return 0;
    }
    let spare = maxmemory / SPARE_SHARE + SPARE_BYTES;
    spare.min(client_bytes.saturating_sub(maxmemory / COUNTED_SHARE))
}

/// Returns the total number of keys in all databases.
pub(crate) fn key_count(keyspace: &Keyspace) -> u64 {
    (0..DATABASES_MAX as u8).map(|db| keyspace.len(db)).sum()
}

/// Turns the `*-density` eviction policies on or off. When they are turned on, their clock continues from the access time of the newest
/// keys, even if another policy has written that time.
pub(crate) fn switch(keyspace: &Keyspace, is_on: bool) {
    let density = keyspace.density();
    if is_on
        && !density.is_on()
        && let Ok(Some(tick)) = try_undamaged(|| newest_tick(keyspace))
    {
        density.set_tick(tick.wrapping_add(SWITCH_TICKS));
    }
    density.switch(is_on);
}

fn newest_tick(keyspace: &Keyspace) -> Option<u16> {
    let keys = Some(key_count(keyspace)).filter(|keys| *keys > 0)?;
    let (mut worker, guard) = (keyspace.worker(), keyspace.pin());
    let view = keyspace.view(&mut worker, &guard, Access::LockFree, 0);
    let mut ticks = Vec::new();
    for db in 0..DATABASES_MAX as u8 {
        let count = (TICK_SAMPLES * keyspace.len(db)).div_ceil(keys) as usize;
        view.sample(db, Among::All, count, &mut rand::random::<u64>, |entry| {
            ticks.push((entry.clock() >> 8) as u16)
        });
    }
    // The clock wraps around, so the highest value need not be the newest. Choose as the current time the value that gives the sampled keys
    // the lowest total age.
    let ages = |now: &u16| -> u64 {
        ticks
            .iter()
            .map(|tick| u64::from(now.wrapping_sub(*tick)))
            .sum()
    };
    ticks.iter().copied().min_by_key(ages)
}

/// Advances the clock of the `*-density` eviction policies while the data grows. In a full cache, evictions advance that clock instead.
#[derive(Default)]
pub(crate) struct Upkeep {
    /// The largest recent size of the data. Only growth beyond this size advances the eviction clock. Smaller changes do not count, because
    /// compression makes the data of a full cache shrink and grow all the time.
    peak_bytes: Option<u64>,
}

impl Upkeep {
    /// Advances the density clock by the growth of the data, and resizes the table of records of evicted keys. Call this periodically.
    pub(crate) fn follow(&mut self, keyspace: &Keyspace, maxmemory: u64) {
        let density = keyspace.density();
        if !density.is_on() {
            self.peak_bytes = None;
            return density.size_ghosts(0);
        }
        let used = keyspace.counted_bytes();
        let peak = self.peak_bytes.filter(|peak| used >= peak / 4 * 3);
        let grown = used.saturating_sub(peak.unwrap_or(used));
        self.peak_bytes = peak.max(Some(used));
        let whole = if maxmemory == 0 {
            TURNOVER_BYTES_MIN
        } else {
            maxmemory
        };
        let whole = whole.max(used);
        let grown_max = whole / u64::from(Density::TURNOVER_TICKS) * GROWTH_TICKS_MAX;
        density.advance(grown.min(grown_max), whole);
        if maxmemory == 0 || used < maxmemory / 4 {
            density.size_ghosts(0);
        } else if used > maxmemory / 4 * 3 {
            density.size_ghosts(ghost_bytes(key_count(keyspace), maxmemory));
        }
    }
}
