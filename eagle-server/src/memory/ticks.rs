//! Advances the clock of the [density eviction policies](eagle_core::store::Density) for writes that need no eviction.
//!
//! Each eviction advances that clock. But a write needs none while the cache grows, while expiry or deletions make the room, or if it
//! replaces a value. If the clock stood still then, the keys in use would look as old as the values that were written long ago and never
//! read. They would even be evicted first, as within one tick written keys outlast read ones.

use eagle_core::store::Density;

/// Without `maxmemory`, the cache counts as being as large as its data, but as at least this many bytes.
const CACHE_BYTES_MIN: u64 = 16 << 20;

/// One measurement of the data's growth advances the clock by at most this many ticks. A larger step would make keys look old that were
/// written just before the measurement.
const GROWTH_TICKS_MAX: u64 = 4;

/// The keys are sampled each time that one part in this many of the cache has been written within one tick. Evictions end a tick after
/// half as many bytes, so nothing is sampled while they make most of the room.
const WRITTEN_SHARE: u64 = Density::TURNOVER_TICKS as u64 / 2;

/// A tick ends when the keys that were written in it take one part in this many of the cache. So a few keys that are written again and
/// again do not make all others old.
const FULL_TICK_SHARE: u64 = Density::TURNOVER_TICKS as u64;

/// The same while keys are being evicted. Those ticks are longer, because the policies are tuned for the pace of evictions.
const FULL_TICK_SHARE_AMID_EVICTIONS: u64 = 6;

/// The figures of a cache at one moment.
#[derive(Clone, Copy)]
pub(super) struct Figures {
    pub maxmemory: u64,
    pub used_bytes: u64,
    /// The total size of everything that was ever written.
    pub written_bytes: u64,
    pub evicted_keys: u64,
}

/// Decides when a tick ends without evictions.
#[derive(Default)]
pub(super) struct Ticker {
    /// The largest recent size of the data. Only growth beyond this size counts. Smaller changes do not, because compression makes the data
    /// of a full cache shrink and grow all the time.
    peak_bytes: Option<u64>,
    /// A tick, and the value of [`Figures::written_bytes`] from which the writes in that tick are counted.
    counted_from: Option<(u16, u64)>,
    evicted_keys: u64,
    /// Keys count as being evicted until [`Figures::written_bytes`] reaches this value, which is half a cache after the last eviction.
    evicts_until_bytes: u64,
}

impl Ticker {
    /// Advances the clock for what was written since the last call. `sample` returns the access data and the sizes of some random
    /// keys. If it returns none, all writes count as being of different keys.
    pub(super) fn follow(
        &mut self,
        density: &Density,
        figures: Figures,
        sample: impl FnOnce() -> Vec<(u32, u64)>,
    ) {
        let (used, written) = (figures.used_bytes, figures.written_bytes);
        let whole = used.max(match figures.maxmemory {
            0 => CACHE_BYTES_MIN,
            maxmemory => maxmemory,
        });
        let grown_max = whole / u64::from(Density::TURNOVER_TICKS) * GROWTH_TICKS_MAX;
        let peak = self.peak_bytes.filter(|peak| used >= peak / 4 * 3);
        let grown = used.saturating_sub(peak.unwrap_or(used));
        self.peak_bytes = peak.max(Some(used));
        density.advance(grown.min(grown_max), whole);

        if std::mem::replace(&mut self.evicted_keys, figures.evicted_keys) < figures.evicted_keys {
            self.evicts_until_bytes = written + whole / 2;
        }
        if let Some((tick, from)) = self.counted_from
            && tick == density.tick()
        {
            if written.saturating_sub(from) < whole / WRITTEN_SHARE {
                return;
            }
            let full_bytes = match written < self.evicts_until_bytes {
                true => whole / FULL_TICK_SHARE_AMID_EVICTIONS,
                false => whole / FULL_TICK_SHARE,
            };
            if just_written_share(density, &sample()) * used as f64 >= full_bytes as f64 {
                density.advance(1, Density::TURNOVER_TICKS.into());
            }
        }
        self.counted_from = Some((density.tick(), written));
    }
}

/// The part of the bytes of `keys` that belongs to keys that were written in the current tick.
fn just_written_share(density: &Density, keys: &[(u32, u64)]) -> f64 {
    let (mut all, mut written) = (0.0, 0.0);
    for (clock, bytes) in keys {
        all += *bytes as f64;
        if density.is_just_written(*clock) {
            written += *bytes as f64;
        }
    }
    if keys.is_empty() { 1.0 } else { written / all }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the ticks that pass while the same `percent` of a full cache's keys are overwritten again and again.
    fn ticks_of_overwrites(percent: usize) -> u16 {
        const BYTES: u64 = 100 << 20;
        let (density, mut ticker, mut keys) = (
            Density::default(),
            Ticker::default(),
            [(0, BYTES / 100); 100],
        );
        for round in 0..=10 {
            for (clock, _) in &mut keys[..percent] {
                *clock = density.after_write(*clock);
            }
            let figures = Figures {
                maxmemory: BYTES,
                used_bytes: BYTES,
                written_bytes: round * BYTES,
                evicted_keys: 0,
            };
            ticker.follow(&density, figures, || keys.to_vec());
        }
        density.tick()
    }

    #[test]
    fn overwrites_advance_the_clock_unless_they_are_of_few_keys() {
        assert_eq!([1, 10].map(ticks_of_overwrites), [0, 10]);
    }
}
