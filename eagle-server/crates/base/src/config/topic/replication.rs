//! Replication, as a primary and as a replica.

use crate::config::directive::topic;
use crate::config::kind::{
    INT_MAX, LONG_MAX, OneOf, OneOfFirst, PORT, Password, Secret, TEXT, Text, YesNo, choices, int,
    memory,
};
use crate::config::special::{PrimaryAddress, PrimaryHostPort};

choices! {
    /// Whether a replica reads a full synchronisation straight from the socket.
    pub enum DisklessLoad { Disabled = "disabled", OnEmptyDb = "on-empty-db", SwapDb = "swapdb", FlushDb = "flushdb" | "flush-before-load" }
}

choices! {
    /// Which payloads are checked completely before use.
    pub enum SanitizeDump {
        Never = "no",
        Always = "yes",
        /// Those of RESTORE by clients, but not those from a primary or a cluster node.
        Clients = "clients",
    }
}

choices! {
    /// The Redis version assumed for a replica that does not report its version.
    pub enum OldestRedis {
        Redis70 = "7.0",
        Redis80 = "8.0",
        Redis88 = "8.8",
    }
}

topic! {
    /// Replication from both sides.
    Replication at replication;

    /// The primary to replicate; none makes this node a primary.
    replicaof: Option<PrimaryAddress> = None, "replicaof" | "slaveof", PrimaryHostPort, IMMUTABLE;
    /// Password for authenticating to the primary; empty sends none.
    masterauth: Secret = Secret::default(), "masterauth", Password, SENSITIVE;
    /// ACL user for authenticating to the primary; empty means the default user.
    masteruser: Secret = Secret::default(), "masteruser", Password, SENSITIVE;
    /// Seconds of silence after which a replication link counts as lost.
    repl_timeout: u32 = 60, "repl-timeout", int(1, INT_MAX);
    /// Seconds between the primary's pings to its replicas.
    repl_ping_replica_period: u32 = 10, "repl-ping-replica-period" | "repl-ping-slave-period", int(1, INT_MAX);
    /// Bytes of the replication backlog, at least 16 KiB.
    repl_backlog_size: u64 = 1 << 20, "repl-backlog-size", memory(1, LONG_MAX);
    /// Seconds without replicas after which the backlog is dropped; 0 never.
    repl_backlog_ttl: u64 = 3600, "repl-backlog-ttl", int(0, LONG_MAX);
    /// Send full synchronisations straight to the sockets of replicas.
    repl_diskless_sync: bool = true, "repl-diskless-sync", YesNo;
    /// Seconds to wait for more replicas before a full synchronisation begins.
    repl_diskless_sync_delay: u32 = 5, "repl-diskless-sync-delay", int(0, INT_MAX);
    /// The number of waiting replicas that ends the delay early; 0 always waits for the whole delay.
    repl_diskless_sync_max_replicas: u32 = 0, "repl-diskless-sync-max-replicas", int(0, INT_MAX);
    /// How a replica loads a full synchronisation.
    repl_diskless_load: DisklessLoad = DisklessLoad::Disabled, "repl-diskless-load", OneOfFirst(3), DENY_LOADING;
    /// Let the kernel delay small packets to replicas.
    repl_disable_tcp_nodelay: bool = false, "repl-disable-tcp-nodelay", YesNo;
    /// The oldest Redis version among the replicas. A Redis replica that cannot be asked for its version
    /// gets only what this version supports.
    repl_oldest_redis: OldestRedis = OldestRedis::Redis70, "repl-oldest-redis", OneOf, OWN;
    /// Skip writes from the primary that this server cannot run, as Redis does, instead of closing the link. Also load
    /// append-only files with writes that fail.
    replica_skip_unknown_commands: bool = false, "replica-skip-unknown-commands", YesNo, OWN;
    /// No effect: a snapshot and the stream after it share one connection; the primary keeps the stream meanwhile.
    repl_rdb_channel: bool = true, "repl-rdb-channel", YesNo, INERT, LATER;
    dual_channel_replication_enabled: bool = false, "dual-channel-replication-enabled", YesNo, INERT, LATER;
    replica_full_sync_buffer_limit: u64 = 0, "replica-full-sync-buffer-limit", memory(0, LONG_MAX), INERT, LATER;
    /// No effect: the link to the primary is plain TCP, or TLS.
    repl_mptcp: bool = false, "repl-mptcp", YesNo, IMMUTABLE, INERT, LATER;
    /// Preference as a failover candidate, lower first; 0 is never promoted.
    replica_priority: u32 = 100, "replica-priority" | "slave-priority", int(0, INT_MAX);
    /// Answer reads from old data while the link to the primary is down.
    replica_serve_stale_data: bool = true, "replica-serve-stale-data" | "slave-serve-stale-data", YesNo;
    /// Answer reads before the first synchronisation, as Redis does, although the primary's keys are still missing.
    replica_serve_before_sync: bool = false, "replica-serve-before-sync", YesNo, OWN;
    /// Outside a cluster, follow a primary that has returned without its data, and save no writes that a failover gives up.
    replica_accept_data_loss: bool = false, "replica-accept-data-loss", YesNo, OWN;
    /// With `preset cache`, delete all keys of a replica that is promoted with an outdated copy.
    replica_drop_outdated_cache: bool = true, "replica-drop-outdated-cache", YesNo, OWN;
    /// Refuse writes by clients on a replica.
    replica_read_only: bool = true, "replica-read-only" | "slave-read-only", YesNo;
    /// Leave eviction to the primary.
    replica_ignore_maxmemory: bool = true, "replica-ignore-maxmemory" | "slave-ignore-maxmemory", YesNo;
    /// Free the old dataset in the background before a full synchronisation.
    replica_lazy_flush: bool = false, "replica-lazy-flush" | "slave-lazy-flush", YesNo, INERT;
    /// Show this replica in ROLE and INFO of the primary.
    replica_announced: bool = true, "replica-announced", YesNo;
    /// Address announced to the primary; if empty, the primary takes it from the connection.
    replica_announce_ip: String = String::new(),
        "replica-announce-ip" | "slave-announce-ip", Text { check: check_address };
    /// Port told to the primary; 0 means the client port.
    replica_announce_port: u16 = 0, "replica-announce-port" | "slave-announce-port", PORT;
    /// Go on replicating when the append-only file cannot be written.
    replica_ignore_disk_write_errors: bool = false, "replica-ignore-disk-write-errors", YesNo, INERT;
    /// Replicas that have to be in good standing for writes to be accepted; 0 asks for none.
    min_replicas_to_write: u32 = 0, "min-replicas-to-write" | "min-slaves-to-write", int(0, INT_MAX);
    /// Seconds since its last acknowledgement within which a replica is in good standing.
    min_replicas_max_lag: u32 = 10, "min-replicas-max-lag" | "min-slaves-max-lag", int(0, INT_MAX);
    /// Which serialized payloads are fully validated.
    sanitize_dump_payload: SanitizeDump = SanitizeDump::Never, "sanitize-dump-payload", OneOf, INERT;
    /// The modules that all Redis and Valkey replicas have loaded, by their names in MODULE LIST, separated by spaces. Such
    /// a replica gets the keys of other modules only if it has reported those.
    repl_modules: String = String::new(), "repl-modules", TEXT, OWN;
    /// Connect to each Redis or Valkey replica, and ask for its version and modules.
    repl_ask_replicas: bool = true, "repl-ask-replicas", YesNo, OWN;
    /// Configure a Redis or Valkey replica that lacks data so that no sentinel or election promotes it.
    repl_bar_incomplete: bool = true, "repl-bar-incomplete", YesNo, OWN;
}

/// The primary writes the address into a line of INFO, which sentinels split at commas.
fn check_address(address: &str) -> Result<(), &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_graphic() && byte != b',';
    match address.bytes().all(is_allowed) {
        true => Ok(()),
        false => Err("replica-announce-ip contains invalid character"),
    }
}
