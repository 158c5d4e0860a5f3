//! Keeps the `maxmemory` of `preset cache` within a memory limit that changes while the server runs.

use crate::node::Node;
use eagle_base::config::Config;
use eagle_base::config::cache_size::CacheSize;
use eagle_base::config::topic::preset::Preset;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

const PERIOD: Duration = Duration::from_secs(2);

/// Tracks the `maxmemory` that `preset cache` has chosen, so that it can be adjusted when the memory limit changes.
pub(super) struct Follower {
    size: CacheSize,
    /// The configuration at startup. It is kept because it gives the path of the pool, whose disk may limit the size of the cache.
    config: Arc<Config>,
    checked_at: Instant,
}

impl Follower {
    /// Logs the cache size that `preset cache` has chosen, and starts to track it. Returns `None` if `maxmemory` does not come from that
    /// preset.
    pub(super) fn new(node: &Node) -> Option<Follower> {
        let (config, preset) = (node.config.snapshot(), node.config.load().preset.preset);
        let size = (preset == Preset::Cache).then(|| CacheSize::of(&config))?;
        (size.maxmemory == config.memory.maxmemory).then(|| {
            log(size);
            Follower {
                size,
                config,
                checked_at: Instant::now(),
            }
        })
    }

    /// Adjusts `maxmemory` to the current memory limit, unless CONFIG SET has changed it. Call it periodically.
    pub(super) fn follow(&mut self, node: &Node) {
        if self.checked_at.elapsed() < PERIOD {
            return;
        }
        self.checked_at = Instant::now();
        let size = CacheSize::of(&self.config);
        if node.config.load().memory.maxmemory != self.size.maxmemory
            || size.maxmemory == self.size.maxmemory
        {
            return;
        }
        node.config.update(|config| {
            if config.memory.maxmemory == self.size.maxmemory {
                (config.memory.maxmemory, self.size) = (size.maxmemory, size);
                log(size);
            }
        });
        node.storage.evicting.store(true, Relaxed);
        node.storage.pressure.call();
    }
}

fn log(size: CacheSize) {
    tracing::info!(
        "The preset sets 'maxmemory' to {} MiB, to fit {} MiB of {}",
        size.maxmemory >> 20,
        size.resource_bytes >> 20,
        size.resource
    );
}
