//! Decides when a write compresses its string at once, instead of leaving that to the background thread.

use super::Node;
use eagle_base::config::topic::StringCompression;
use eagle_core::store::{AtOnce, Compressor};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A replica compresses strings as it writes them if its data exceeds `maxmemory` by 1/`REPLICATED_EXCESS_SHARE`. A smaller excess is
/// normal, because the compressor threads of the primary and the replica run at different times.
const REPLICATED_EXCESS_SHARE: u64 = 8;

/// RESTORE and slot imports compress their strings at once when the data takes 1/`RESTORED_SHARE` of the available room. The reason is that
/// they can add keys faster than the background thread compresses them.
const RESTORED_SHARE: u64 = 8;

/// While there is no compression dictionary, the server tries to train one after each time that RESTORE has added this many bytes. That
/// RESTORE waits for the attempt.
const TRAINING_STEP_BYTES: u64 = 256 << 10;

/// A node's state for compressing strings as they are written.
#[derive(Default)]
pub(crate) struct InlineCompression {
    /// Strings from a primary are compressed as they are written if the data is larger than this many bytes. The value 0 means never.
    replicated_above: AtomicU64,
    /// Strings from RESTORE and slot imports are compressed as they are written if the data is larger than this. The value 0 means never.
    restored_above: AtomicU64,
    restored_bytes: AtomicU64,
    /// A thread holds this lock while it may train a compression dictionary.
    pub training: Mutex<()>,
}

impl Node {
    /// Whether memory is so short that the strings from a primary are compressed as they are written.
    #[inline]
    pub(crate) fn compresses_replicated(&self) -> bool {
        self.has_more_data_than(&self.services().compression.replicated_above)
    }

    /// Whether the strings of RESTORE and of a slot import are compressed as they are written.
    pub(crate) fn compresses_restored(&self) -> bool {
        self.has_more_data_than(&self.services().compression.restored_above)
    }

    #[inline]
    fn has_more_data_than(&self, bytes: &AtomicU64) -> bool {
        let bytes = bytes.load(Relaxed);
        bytes != 0 && self.data_bytes() > bytes
    }

    /// Whether a RESTORE of `bytes` should wait for [`Node::train_dictionary`]. Without a dictionary, its strings may not fit.
    pub(crate) fn restore_needs_training(&self, bytes: u64) -> bool {
        if !self.compresses_restored() || self.keyspace.compression_counts().dictionaries > 0 {
            return false;
        }
        let restored_bytes = &self.services().compression.restored_bytes;
        restored_bytes.fetch_add(bytes, Relaxed) % TRAINING_STEP_BYTES + bytes
            >= TRAINING_STEP_BYTES
    }

    /// Trains a compression dictionary if one is due, or waits for the thread that is training one. This blocks, so never call it on a
    /// thread that serves clients.
    pub(crate) fn train_dictionary(&self) {
        let _training = self.services().compression.training.lock();
        Compressor::train(&self.keyspace);
    }

    /// Applies the directive `string-compression`. Call this when a load of data has begun or ended, and periodically.
    ///
    /// With `string-compression yes`, a write normally leaves compression to the background thread. It compresses its string at once in two
    /// cases:
    ///
    /// - During a load. The background thread does not run then, and the uncompressed strings may not fit.
    /// - If the pool is larger than memory. The background thread rarely scans such a pool.
    pub(crate) fn follow_compression(&self) -> StringCompression {
        self.apply_compression(|| self.config.added().load().memory.string_compression)
    }

    /// Applies a value of `string-compression` that may not be in the configuration yet.
    pub(crate) fn apply_compression(
        &self,
        mode: impl FnOnce() -> StringCompression,
    ) -> StringCompression {
        /// This lock keeps a thread from overwriting a newer compression setting with an older one.
        static CHOICE: Mutex<()> = Mutex::new(());
        let (_choice, mode) = (CHOICE.lock(), mode());
        self.keyspace.compress_at_once(match mode {
            StringCompression::All => AtOnce::All,
            StringCompression::Yes if self.loading.current().is_some() => AtOnce::Loaded,
            StringCompression::Yes if self.keyspace.is_paging() => AtOnce::Shrinking,
            _ => AtOnce::Nothing,
        });
        let pool_bytes = self.keyspace.headroom().ceiling / 4 * 3;
        let maxmemory = match self.config.load().memory.maxmemory {
            0 => pool_bytes,
            bytes => bytes.min(pool_bytes),
        };
        let state = &self.services().compression;
        for (above, bytes) in [
            (
                &state.replicated_above,
                pool_bytes.min(maxmemory + maxmemory / REPLICATED_EXCESS_SHARE),
            ),
            (&state.restored_above, maxmemory / RESTORED_SHARE),
        ] {
            above.store(
                if mode == StringCompression::Yes {
                    bytes
                } else {
                    0
                },
                Relaxed,
            );
        }
        mode
    }
}
