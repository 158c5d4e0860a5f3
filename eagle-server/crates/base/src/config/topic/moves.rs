//! Atomic slot migration.

use crate::config::directive::topic;
use crate::config::kind::{LONG_MAX, Reject, ValueSyntax, int, memory};

topic! {
    /// How the source of a slot migration proceeds.
    Moves at moves;

    /// How often a migration starts again after a lost connection or a restart. With 0 it fails instead, as in Valkey.
    cluster_slot_migration_retries: u32 = 9, "cluster-slot-migration-retries", int(0, 1000), OWN;
    /// The most bytes that may still wait for the target when writes are paused; `None` (-1) for no limit.
    slot_migration_max_failover_repl_bytes: Option<u64> = Some(0),
        "slot-migration-max-failover-repl-bytes", MemoryOrNoLimit, LATER;
}

/// A size, or -1 for no limit.
struct MemoryOrNoLimit;

impl ValueSyntax<Option<u64>> for MemoryOrNoLimit {
    fn read(&self, words: &[&[u8]], _: &Option<u64>) -> Result<Option<u64>, Reject> {
        match words {
            [b"-1"] => Ok(None),
            _ => memory(0, LONG_MAX).read(words, &0).map(Some),
        }
    }

    fn show(&self, value: &Option<u64>) -> Vec<u8> {
        value.map_or(b"-1".to_vec(), |bytes| bytes.to_string().into_bytes())
    }
}
