//! When writers compress strings themselves, instead of leaving that to the background thread.

use super::{Node, unix_ms};
use eagle_base::config::topic::StringCompression;
use eagle_core::store::AtOnce;
use parking_lot::Mutex;
use std::sync::atomic::Ordering::Relaxed;

/// For so long after a RESTORE, more are expected.
const RESTORING_MS: u64 = 2000;

impl Node {
    /// Call it before each RESTORE and each request of an import: these bring keys as fast as a load.
    pub(crate) fn note_restore(&self, now_ms: u64) {
        let before_ms = self.services().restored_at_ms.swap(now_ms, Relaxed);
        if before_ms.abs_diff(now_ms) >= RESTORING_MS / 2 {
            self.follow_compression();
        }
    }

    /// Applies `string-compression`. Call it when a load has begun, and periodically.
    ///
    /// A load or a primary may bring more plain strings than fit, faster than any walk. A paged pool is rarely walked.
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
        let is_paged = self.keyspace.is_paging();
        let is_fed = self.following.is_replica() || self.is_standby();
        let restored_at_ms = self.services().restored_at_ms.load(Relaxed);
        let is_loading =
            self.loading.current().is_some() || restored_at_ms.abs_diff(unix_ms()) < RESTORING_MS;
        self.keyspace.compress_at_once(match mode {
            StringCompression::All => AtOnce::All,
            StringCompression::Yes if is_loading => AtOnce::Loaded,
            StringCompression::Yes if is_paged || is_fed => AtOnce::Shrinking,
            _ => AtOnce::Nothing,
        });
        mode
    }
}
