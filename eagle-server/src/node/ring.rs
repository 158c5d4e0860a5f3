//! Decides whether the node has a replication backlog and how large it is, and makes room for it in a full pool. Identifiers call the
//! backlog the *ring*.

use super::Node;
use eagle_base::clock::steady_s;
use eagle_base::config::topic::PoolLog;
use eagle_base::config::{Config, EvictionPolicy};
use eagle_core::pmem::ring::KEPT_BYTES_MAX;

impl Node {
    /// Turns the replication backlog on or off, as the configuration and the backlog's readers need it. Call it without any slot locked.
    pub fn follow_ring(&self) {
        let (lacked_room, mut kept_bytes) = (self.replication.history.lacks_room(), None);
        let wanted = || {
            let config = self.config.load();
            self.replication
                .replicas
                .set_maxmemory(config.memory.maxmemory);
            kept_bytes = self
                .needs_backlog(&config)
                .then_some(self.ring_bytes(&config));
            kept_bytes
        };
        // Keys may be evicted to make room for the replication backlog, except in three cases:
        // - The backlog takes more than half of the pool, so that eviction would empty the cache.
        // - The backlog grows only a little. The new backlog needs room next to the old one, so many keys would go for a small gain.
        // - The eviction policy is a `volatile-*` one. It may never free enough memory, and would then evict for ever.
        let keyspace = &self.keyspace;
        let may_ask = |bytes: &u64| {
            (2 * keyspace.ring_state().kept_bytes..=keyspace.headroom().ceiling / 2).contains(bytes)
                && !self.config.load().memory.maxmemory_policy.is_volatile()
        };
        let is_room_coming = |bytes| may_ask(&bytes) && self.is_cache(&self.config.load());
        self.replication
            .history
            .keep_or_wait(keyspace, wanted, is_room_coming);
        if !self.replication.history.lacks_room() {
            if lacked_room {
                self.storage.pressure.withdraw();
            }
        } else if let Some(bytes) = kept_bytes.filter(may_ask) {
            let margin = keyspace.headroom().margin();
            self.storage.pressure.ask(bytes + bytes / 8 + margin);
        }
    }

    fn is_cache(&self, config: &Config) -> bool {
        config.memory.maxmemory != 0
            && config.memory.maxmemory_policy != EvictionPolicy::NoEviction
            && !self.ignores_maxmemory(config)
    }

    fn needs_backlog(&self, config: &Config) -> bool {
        let is_logged = config.persistence.appendonly || self.files.append_log.is_on();
        match config.pool.pool_log {
            // A replica needs the backlog, because its replication offset is stored there.
            _ if self.replication.following.is_replica() => true,
            // The backlog is needed, because the append-only files are written from it.
            _ if is_logged => true,
            // The backlog is needed, because the archive is written from it.
            _ if self.config.load().archive.archive_mode => true,
            // The backlog is needed, because a slot migration reads the changes of its slots from it.
            _ if self
                .cluster
                .as_ref()
                .is_some_and(|cluster| cluster.jobs.is_exporting()) =>
            {
                true
            }
            PoolLog::Yes => true,
            PoolLog::No => false,
            PoolLog::Auto => {
                // Keep the backlog for `repl-backlog-ttl` after the last replica has disconnected, even across a restart. That replica may
                // come back and continue from the backlog.
                let ttl_s = config.replication.repl_backlog_ttl;
                let is_kept = self.keyspace.ring_is_on()
                    && self.replication.replicas.want_backlog(ttl_s, steady_s());
                self.replication.replicas.follow() || is_kept
            }
        }
    }

    /// The configured size of the backlog, reduced to the largest possible size. A reduction is logged once.
    fn ring_bytes(&self, config: &Config) -> u64 {
        let (wanted, replication) = (config.kept_log_bytes(), &self.replication);
        if wanted > KEPT_BYTES_MAX && replication.note_oversized_backlog(wanted) {
            tracing::warn!(
                "The backlog holds at most {KEPT_BYTES_MAX} bytes, not the {wanted} of 'repl-backlog-size' or 'pool-log-size'"
            );
        }
        wanted.min(KEPT_BYTES_MAX)
    }
}
