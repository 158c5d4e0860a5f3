//! When writers compress strings themselves, instead of leaving that to the background thread.

use super::Node;
use eagle_base::config::topic::StringCompression;
use eagle_core::store::AtOnce;
use parking_lot::Mutex;

impl Node {
    /// Applies `string-compression`. Call it when a load has begun, and periodically.
    ///
    /// A load or a primary may bring several times `maxmemory` of plain strings, faster than any walk. A paged pool is rarely walked.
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
        let is_bounded = is_paged || self.config.load().memory.maxmemory != 0;
        let is_fed =
            self.following.is_replica() || self.is_standby() || self.keyspace.hides_slots();
        self.keyspace.compress_at_once(match mode {
            StringCompression::All => AtOnce::All,
            StringCompression::Yes if is_bounded && self.loading.current().is_some() => {
                AtOnce::Loaded
            }
            StringCompression::Yes if is_bounded && (is_paged || is_fed) => AtOnce::Shrinking,
            _ => AtOnce::Nothing,
        });
        mode
    }
}
