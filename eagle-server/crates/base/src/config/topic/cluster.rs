//! Cluster nodes.

use crate::config::client_networks::{ClientNetwork, ClientNetworks, is_address_byte};
use crate::config::directive::topic;
use crate::config::kind::{
    INT_MAX, LONG_MAX, OneOf, PORT, SIZE_MAX, TEXT, Text, YesNo, YesNoOr, choices, int, memory,
};
use crate::config::special::{UserNamespace, UserNamespaces};

choices! {
    /// How nodes are named in redirections and CLUSTER SLOTS.
    pub enum EndpointType {
        Ip = "ip",
        Hostname = "hostname",
        Unknown = "unknown-endpoint",
    }
}

choices! {
    /// What to do with a command whose slot another node owns.
    pub enum Routing {
        /// Redirect the client, as Redis does.
        Redirect = "redirect",
        /// Forward the command and pass the reply back.
        Proxy = "proxy",
    }
}

choices! {
    /// Which clients may use `CLIENT ROUTING PROXY` if `cluster-routing` says otherwise. Other nodes see this node's
    /// credentials instead of the client's, so the client has the same permissions on them as on this node.
    pub enum RoutingClient {
        /// Users with all permissions. They could read this node's credentials anyway.
        Unrestricted = "unrestricted",
        /// All users that may run the command.
        All = "all",
        /// Nobody.
        None = "none",
    }
}

choices! {
    /// The keys that DBSIZE, KEYS, SCAN, RANDOMKEY, FLUSHDB and FLUSHALL refer to, for a client whose commands are
    /// forwarded and that has not run any CLUSTER command.
    pub enum ProxyScope {
        /// The keys of all nodes, which look like one server to the client.
        Cluster = "cluster",
        /// The keys of this node.
        Node = "node",
    }
}

topic! {
    /// Cluster membership, failover and routing.
    Cluster at cluster;

    /// Run as a node of a cluster.
    cluster_enabled: bool = false, "cluster-enabled", YesNo, IMMUTABLE;
    /// File of this node's view of the cluster, in `dir`.
    cluster_config_file: String = "nodes.conf".to_owned(), "cluster-config-file", TEXT, IMMUTABLE;
    /// Milliseconds of silence after which a node is suspected to have failed.
    cluster_node_timeout: u64 = 15_000, "cluster-node-timeout", int(0, LONG_MAX);
    /// Bus port; 0 means the client port plus 10000.
    cluster_port: u16 = 0, "cluster-port", PORT, IMMUTABLE;
    /// Address announced to other nodes; if empty, they take it from the connection.
    cluster_announce_ip: String = String::new(), "cluster-announce-ip", Text { check: check_ip };
    /// Host name told to other nodes; empty means none.
    cluster_announce_hostname: String = String::new(),
        "cluster-announce-hostname", Text { check: check_hostname };
    /// Client port told to other nodes; 0 means the one in use.
    cluster_announce_port: u16 = 0, "cluster-announce-port", PORT;
    /// TLS client port told to other nodes; 0 means the one in use.
    cluster_announce_tls_port: u16 = 0, "cluster-announce-tls-port", PORT;
    /// Bus port told to other nodes; 0 means the one in use.
    cluster_announce_bus_port: u16 = 0, "cluster-announce-bus-port", PORT;
    /// Networks that clients come from, each with the address that this node has there.
    cluster_announce_networks: Vec<ClientNetwork> = Vec::new(),
        "cluster-announce-networks", ClientNetworks, OWN;
    /// How nodes are named to clients.
    cluster_preferred_endpoint_type: EndpointType = EndpointType::Ip,
        "cluster-preferred-endpoint-type", OneOf;
    /// Refuse all commands while any slot is not served.
    cluster_require_full_coverage: bool = true, "cluster-require-full-coverage", YesNo;
    /// A replica does not attempt a failover if it has been disconnected from its primary for longer than this many
    /// node timeouts plus one ping period; 0 disables the check.
    cluster_replica_validity_factor: u32 = 10,
        "cluster-replica-validity-factor" | "cluster-slave-validity-factor", int(0, INT_MAX);
    /// Replicas a primary has to keep before one may migrate to an orphaned primary.
    cluster_migration_barrier: u32 = 1, "cluster-migration-barrier", int(0, INT_MAX);
    /// Let replicas migrate to orphaned primaries.
    cluster_allow_replica_migration: bool = true, "cluster-allow-replica-migration", YesNo;
    /// As a replica, never start a failover automatically.
    cluster_replica_no_failover: bool = false,
        "cluster-replica-no-failover" | "cluster-slave-no-failover", YesNoOr(&[("if-empty", false)]);
    /// Answer reads while the cluster is down.
    cluster_allow_reads_when_down: bool = false, "cluster-allow-reads-when-down", YesNo;
    /// Deliver sharded messages while the cluster is down.
    cluster_allow_pubsubshard_when_down: bool = true, "cluster-allow-pubsubshard-when-down", YesNo;
    /// Bytes queued on one bus link above which the link is closed; 0 sets no limit.
    cluster_link_sendbuf_limit: u64 = 0, "cluster-link-sendbuf-limit", memory(0, SIZE_MAX);
    /// How many slot migrations are listed, including finished ones.
    cluster_slot_migration_log_max_len: u64 = 1000, "cluster-slot-migration-log-max-len", int(0, LONG_MAX), LATER;
    /// Milliseconds that writes to migrating slots stay paused while the source waits for the target to request the
    /// slots.
    cluster_slot_migration_write_pause_timeout: u64 = 10_000, "cluster-slot-migration-write-pause-timeout", int(0, LONG_MAX), LATER;
    /// The number of databases of a cluster node, as in Valkey 9; 1 means database 0 only, as in Redis.
    cluster_databases: u32 = 1, "cluster-databases", int(1, 128), IMMUTABLE, OWN;
    /// Count the resources used by each slot, for CLUSTER SLOT-STATS; otherwise it knows only the number of keys.
    cluster_slot_stats_enabled: bool = false, "cluster-slot-stats-enabled", YesNo, OWN;
    /// Let one command, transaction or script use keys of several slots, if this node has them all.
    cluster_allow_cross_slot_keys: bool = false, "cluster-allow-cross-slot-keys", YesNo, OWN;
    /// What to do with a command whose slot another node owns.
    cluster_routing: Routing = Routing::Redirect, "cluster-routing", OneOf, OWN;
    /// Which clients may have commands forwarded if `cluster-routing` is `redirect`.
    cluster_routing_client: RoutingClient = RoutingClient::Unrestricted,
        "cluster-routing-client", OneOf, OWN;
    /// The scope of commands on the whole keyspace, for clients whose commands are forwarded.
    cluster_proxy_scope: ProxyScope = ProxyScope::Cluster, "cluster-proxy-scope", OneOf, OWN;
    /// Milliseconds a forwarded command may take.
    cluster_proxy_timeout: u64 = 5000, "cluster-proxy-timeout", int(1, INT_MAX), OWN;
    /// Connections kept open to each other node for forwarded commands, per worker thread.
    cluster_proxy_connections: u32 = 1, "cluster-proxy-connections", int(1, 64), OWN;
    /// Users whose keys are kept in a separate namespace, each for an application written for a single Redis server.
    user_namespaces: Vec<UserNamespace> = Vec::new(), "user-namespaces", UserNamespaces, OWN;
    /// The most connections to other nodes that serve one client alone, while it is blocked or watches keys.
    cluster_proxy_dedicated_connections: u32 = 1000,
        "cluster-proxy-dedicated-connections", int(0, INT_MAX), OWN;
}

/// Accepts an address that fits into a bus message and into `nodes.conf`. The errors are those of Valkey.
fn check_ip(address: &str) -> Result<(), &'static str> {
    const BYTES_MAX: usize = 45;
    if address.len() > BYTES_MAX {
        return Err("cluster-announce-ip is too long");
    }
    match address.as_bytes().iter().all(is_address_byte) {
        true => Ok(()),
        false => Err("cluster-announce-ip contains invalid character"),
    }
}

fn check_hostname(name: &str) -> Result<(), &'static str> {
    const LENGTH_MAX: usize = 255;
    if name.len() > LENGTH_MAX {
        return Err("Hostnames must be less than 256 characters");
    }
    let is_valid = name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.'));
    if is_valid {
        Ok(())
    } else {
        Err("Hostnames may only contain alphanumeric characters, hyphens or dots")
    }
}
