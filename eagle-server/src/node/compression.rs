//! When writers compress strings themselves, instead of leaving that to the background thread.

use super::Node;
use eagle_base::config::topic::StringCompression;
use eagle_core::store::{AtOnce, Compressor};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A replica compresses strings as it writes them if its data exceed `maxmemory` by 1/N, where N is this number. A smaller excess only
/// means that the compressor threads of primary and replica run at different times.
const REPLICATED_EXCESS_SHARE: u64 = 8;

/// RESTORE and slot imports can add keys faster than the compressor walks. So they compress strings themselves once the data take 1/N of
/// the available room, where N is this number.
const RESTORED_SHARE: u64 = 8;

/// Until there is a dictionary, RESTORE waits for a training each time that this many bytes have arrived.
const TRAINING_STEP_BYTES: u64 = 256 << 10;

/// A node's state for compressing strings as they are written.
#[derive(Default)]
pub(crate) struct InlineCompression {
    /// The data sizes above which strings are compressed as they are written: one for strings from a primary, and one for RESTORE and
    /// imports. 0 means never.
    replicated_above: AtomicU64,
    restored_above: AtomicU64,
    restored_bytes: AtomicU64,
    /// Held by a thread that may train a dictionary.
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

    /// Trains a dictionary if that is due, or waits for the thread that does. Never call it on a thread that serves clients.
    pub(crate) fn train_dictionary(&self) {
        let _training = self.services().compression.training.lock();
        Compressor::train(&self.keyspace);
    }

    /// Applies `string-compression`. Call it when a load has begun or ended, and periodically.
    ///
    /// Writers compress by themselves in two cases. A load may bring more uncompressed strings than fit, and no walk runs during it. And a
    /// paged pool is rarely walked.
    pub(crate) fn follow_compression(&self) -> StringCompression {
        self.apply_compression(|| self.config.added().load().memory.string_compression)
    }

    /// Applies a value of `string-compression` that may not be in the configuration yet.
    pub(crate) fn apply_compression(
        &self,
        mode: impl FnOnce() -> StringCompression,
    ) -> StringCompression {
        /// This lock keeps a thread from overwriting a newer choice with an older one.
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
