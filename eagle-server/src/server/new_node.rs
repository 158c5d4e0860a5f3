//! Puts a node together from its parts.

use crate::command;
use crate::command::bulk;
use crate::node::{Node, random_hex_id};
use crate::repl::{History, Replicas};
use eagle_acl::Acl;
use eagle_base::clock::steady_s;
use eagle_base::clock::unix_ms;
use eagle_base::config::Live;
use eagle_cluster::Cluster;
use eagle_core::store::{Keyspace, OpenReport};
use eagle_metrics::{SlotStats, Stats};
use eagle_persist::aof::AppendLog;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

impl Node {
    /// A node that serves `keyspace`.
    pub(crate) fn new(
        config: Live,
        config_file: Option<PathBuf>,
        acl: impl Into<Arc<Acl>>,
        keyspace: Arc<Keyspace>,
        cluster: Option<Arc<Cluster>>,
        opened: (OpenReport, Duration),
        started: Instant,
    ) -> Node {
        let history = History::open(&keyspace);
        let append_log = AppendLog::new(keyspace.clone());
        let dialect = config.dialect();
        Node {
            config,
            config_file,
            acl: acl.into(),
            tls: Default::default(),
            keyspace,
            cluster,
            clients: Default::default(),
            watch: Default::default(),
            blocked: Default::default(),
            broker: Default::default(),
            tracking: Default::default(),
            proxy_shared: Default::default(),
            relay: Default::default(),
            event_listeners: Default::default(),
            caching_clients: Default::default(),
            monitors: Default::default(),
            pause: Default::default(),
            slots_in_transfer: Default::default(),
            bulk_threads: tokio::sync::Semaphore::new(bulk::THREADS_MAX),
            transfer_threads: tokio::sync::Semaphore::new(bulk::THREADS_MAX),
            stats: Stats::new(command::table().entries().len()),
            errors: Default::default(),
            health: Default::default(),
            lazyfreed: Default::default(),
            defrag: Default::default(),
            migrate_sockets_kept: Default::default(),
            slowlog: Default::default(),
            large_requests: Default::default(),
            large_replies: Default::default(),
            key_sizes: Default::default(),
            slot_stats: SlotStats::new(eagle_core::store::SLOTS),
            tap: Default::default(),
            sources: command::SOURCES,
            latency: Default::default(),
            scripts: eagle_script::Shared::new(dialect),
            rates: Default::default(),
            used_peak: Default::default(),
            shutdown: Default::default(),
            halt: Default::default(),
            surrender: Default::default(),
            run_id: random_hex_id(),
            history,
            following: Default::default(),
            failover: Default::default(),
            replicas: Arc::new(Replicas::new(steady_s())),
            syncs: Default::default(),
            started_at_ms: unix_ms(),
            started,
            active_expire: true.into(),
            forged_payloads: false.into(),
            cron_paused: false.into(),
            saving: Default::default(),
            append_log,
            loading: Default::default(),
            loaded: Default::default(),
            dirty: Default::default(),
            pool_full_at_ms: Default::default(),
            pressure: Default::default(),
            paging: Default::default(),
            evicting: false.into(),
            expiry_clock: Default::default(),
            expire_cycle_us: Default::default(),
            opened,
            is_serving: false.into(),
        }
    }
}
