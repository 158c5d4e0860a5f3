//! When writers compress strings themselves, instead of leaving that to the background thread.

use super::Node;
use eagle_base::config::topic::StringCompression;
use eagle_core::store::{AtOnce, Compressor};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A replica compresses as it writes if its data exceed `maxmemory` by one part in this many. Below that, its data differ from its
/// primary's only because each thread walks at its own times.
const REPLICATED_EXCESS_SHARE: u64 = 8;

/// RESTORE and imports bring keys faster than any walk. They compress once the data take one part in this many of their room.
const RESTORED_SHARE: u64 = 8;

/// Until there is a dictionary, a RESTORE waits for the training after each so many bytes.
const TRAINING_STEP_BYTES: u64 = 256 << 10;

/// The state of a node.
#[derive(Default)]
pub(crate) struct InlineCompression {
    /// The bytes of data above which writers compress the strings from a primary, and those of RESTORE and imports. 0 means never.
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

    /// The same for those of RESTORE and of an import.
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
    /// A load may bring more plain strings than fit, and no walk runs meanwhile. A paged pool is rarely walked.
    pub(crate) fn follow_compression(&self) -> StringCompression {
        self.apply_compression(|| self.config.added().load().memory.string_compression)
    }

    /// The same with a value that may not be in the configuration yet.
    pub(crate) fn apply_compression(
        &self,
        mode: impl FnOnce() -> StringCompression,
    ) -> StringCompression {
        /// Keeps a thread from storing a choice that is older than another's.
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
