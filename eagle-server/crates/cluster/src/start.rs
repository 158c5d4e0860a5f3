//! Starting the cluster from the configuration and `nodes.conf`.

use super::address::{HostName, HumanName, IpText};
use super::bus::details::{Details, address};
use super::bus::shell;
use super::config_store::ConfigStore;
use super::state::{ClusterState, Config as StateConfig, PreferredEndpoint};
use super::{Cluster, Ports, SLOT_COUNT, SlotCleaner, SlotSet, TopologySource, self_test};
use eagle_base::clock::steady_ms;
use eagle_base::config::{Config, EndpointType};
use eagle_base::process::socket;
use eagle_core::store::Keyspace;
use eagle_tls::LiveTls;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use tokio::net::TcpListener;
use tokio::runtime::Handle;

/// The default distance between client port and bus port, unless `cluster-port` is set.
const BUS_PORT_OFFSET: u16 = 10_000;

/// A running cluster.
pub struct Running {
    pub cluster: Arc<Cluster>,
    keyspace: Arc<Keyspace>,
    source: TopologySource,
    cleaner: JoinHandle<()>,
    listeners: Vec<TcpListener>,
}

/// Reads `nodes.conf` and opens the bus port. Call it inside the runtime that will run the bus.
pub fn start(config: &Config, keyspace: &Arc<Keyspace>) -> Result<Running, String> {
    let path = Path::new(&config.process.dir).join(&config.cluster.cluster_config_file);
    let (store, saved) =
        ConfigStore::open(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    let port = bus_port(config)?;
    let backlog = i32::try_from(config.network.tcp_backlog).unwrap_or(i32::MAX);
    let listeners = socket::bind_all(&config.network.bind, port, backlog)
        .map_err(|error| format!("Failed listening on port {port} (cluster), aborting. {error}"))?;
    let mut state = ClusterState::new(
        state_config(config, port),
        saved.as_ref(),
        rand::random(),
        steady_ms(),
    );
    state.resume(store.heard_ms());
    if let Some(saved) = &saved {
        state
            .load_lossless(saved)
            .map_err(|what| format!("{}: corrupted cluster config file: {what}", path.display()))?;
        state.load_promise(saved);
    }
    let id = state.my_id();
    match saved {
        Some(_) => tracing::info!("Node configuration loaded, I'm {id}"),
        None => tracing::info!("No cluster configuration found, I'm {id}"),
    }
    let source = TopologySource::default();
    let (cleaner, thread) = SlotCleaner::start(keyspace.clone(), source.clone())
        .map_err(|error| format!("Can't start a thread: {error}"))?;
    let cluster = Cluster::new(state, store.with_spare(), cleaner, Handle::current());
    source.store(Some(cluster.clone()));
    let addresses = listeners.iter().filter_map(|it| it.local_addr().ok());
    let addresses = addresses.map(|address| address.ip()).collect();
    cluster.links().listen_at(addresses, port);
    cluster
        .link_bytes_max
        .store(config.cluster.cluster_link_sendbuf_limit, Ordering::Relaxed);
    Ok(Running {
        cluster,
        keyspace: keyspace.clone(),
        source,
        cleaner: thread,
        listeners,
    })
}

impl Running {
    /// Gives the bus its certificates, for `tls-cluster`. Call it before [`Running::spawn`].
    pub fn use_tls(&self, tls: &Arc<LiveTls>) {
        self.cluster.links().use_tls(tls.clone());
    }

    /// Joins the cluster, in tasks of the present runtime. Call it after the data is loaded, because the slots with
    /// keys are checked.
    pub fn spawn(&mut self) {
        let with_keys = slots_with_keys(&self.keyspace);
        self.cluster
            .act(|state, now_ms| state.adopt_keys(&with_keys, now_ms));
        for listener in self.listeners.drain(..) {
            tokio::spawn(shell::accept_all(self.cluster.clone(), listener));
        }
        tokio::spawn(shell::tick(self.cluster.clone()));
        tokio::spawn(self_test::watch(self.cluster.clone()));
    }

    /// Joins the threads. The runtime must have ended, and nothing else may use the cluster.
    pub fn join(self) {
        let Running {
            cluster,
            source,
            cleaner,
            ..
        } = self;
        cluster.act(|state, _| state.write_config());
        source.store(None);
        drop((cluster, source));
        let _ = cleaner.join();
    }
}

/// Directives that can be changed while the cluster runs.
pub const DIRECTIVES: &[&str] = &[
    "cluster-node-timeout",
    "cluster-require-full-coverage",
    "cluster-replica-no-failover",
    "cluster-replica-validity-factor",
    "cluster-allow-replica-migration",
    "cluster-migration-barrier",
    "cluster-announce-ip",
    "cluster-announce-port",
    "cluster-announce-tls-port",
    "cluster-announce-bus-port",
    "cluster-announce-networks",
    "cluster-announce-hostname",
    "cluster-preferred-endpoint-type",
    "cluster-link-sendbuf-limit",
    "repl-ping-replica-period",
    "port",
    "tls-port",
    "tls-cluster",
    "tls-replication",
    "availability-zone",
    "cluster-announce-client-ipv4",
    "cluster-announce-client-ipv6",
    "cluster-announce-client-port",
    "cluster-announce-client-tls-port",
    "cluster-announce-human-nodename",
    "cluster-blacklist-ttl",
    "cluster-manual-failover-timeout",
    "cluster-message-gossip-perc",
    "cluster-ping-interval",
];

/// Applies changed directives.
pub fn apply_config(cluster: &Arc<Cluster>, config: &Config) {
    let wanted = state_config(config, cluster.links().port());
    cluster
        .link_bytes_max
        .store(config.cluster.cluster_link_sendbuf_limit, Ordering::Relaxed);
    cluster.act(|state, now_ms| state.set_config(wanted, now_ms));
}

fn bus_port(config: &Config) -> Result<u16, String> {
    let (name, client_port) = match config.tls.tls_cluster {
        true => ("tls-port", config.tls.tls_port),
        false => ("port", config.network.port),
    };
    match config.cluster.cluster_port {
        0 if client_port == 0 && (config.tls.tls_cluster || config.tls.tls_port != 0) => Err(format!(
            "Other nodes need this node's {name}, which is 0. A cluster with TLS alone needs tls-port, and both \
             tls-cluster and tls-replication set to yes."
        )),
        0 => client_port.checked_add(BUS_PORT_OFFSET).ok_or_else(|| {
            "Redis port number too high for cluster mode. Please use a port number that is less than 55536 or set \
             cluster-port."
                .to_owned()
        }),
        port => Ok(port),
    }
}

fn announced(port: u16, otherwise: u16) -> u16 {
    if port == 0 { otherwise } else { port }
}

/// The client ports announced to other nodes.
fn announced_ports(config: &Config) -> Ports {
    let cluster = &config.cluster;
    let (plain, tls) = match (
        cluster.cluster_announce_port,
        cluster.cluster_announce_tls_port,
    ) {
        // As in Redis 7.0: with `tls-cluster` and no `cluster-announce-tls-port`, `cluster-announce-port` is the TLS
        // port.
        (port, 0) if config.tls.tls_cluster => (0, port),
        both => both,
    };
    Ports {
        plain: announced(plain, config.network.port),
        tls: announced(tls, config.tls.tls_port),
    }
}

fn state_config(config: &Config, bus_port: u16) -> StateConfig {
    let cluster = &config.cluster;
    let heartbeats = &config.heartbeats;
    let (port, pport) = announced_ports(config).to_bus(config.tls.tls_cluster);
    StateConfig {
        node_timeout_ms: cluster.cluster_node_timeout,
        require_full_coverage: cluster.cluster_require_full_coverage,
        allow_replica_migration: cluster.cluster_allow_replica_migration,
        migration_barrier: cluster.cluster_migration_barrier as usize,
        replica_no_failover: cluster.cluster_replica_no_failover,
        replica_validity_factor: cluster.cluster_replica_validity_factor.into(),
        replica_ping_period_ms: u64::from(config.replication.repl_ping_replica_period) * 1000,
        announce_ip: IpText::parse(cluster.cluster_announce_ip.as_bytes())
            .filter(|ip| !ip.is_empty()),
        port,
        pport,
        cport: announced(cluster.cluster_announce_bus_port, bus_port),
        host_name: HostName::parse(cluster.cluster_announce_hostname.as_bytes())
            .unwrap_or_default(),
        human_name: HumanName::parse(heartbeats.cluster_announce_human_nodename.as_bytes())
            .unwrap_or_default(),
        details: Details {
            ipv4: address::<Ipv4Addr>(&heartbeats.cluster_announce_client_ipv4),
            ipv6: address::<Ipv6Addr>(&heartbeats.cluster_announce_client_ipv6),
            ports: Ports {
                plain: heartbeats.cluster_announce_client_port,
                tls: heartbeats.cluster_announce_client_tls_port,
            },
            zone: config.process.availability_zone.as_str().into(),
            ..Details::default()
        },
        forget_ms: heartbeats.cluster_blacklist_ttl.saturating_mul(1000),
        manual_timeout_ms: heartbeats.cluster_manual_failover_timeout,
        ping_interval_ms: Some(heartbeats.cluster_ping_interval).filter(|ms| *ms != 0),
        gossip_percent: heartbeats.cluster_message_gossip_perc as usize,
        dialect: config.dialect(),
        tls_cluster: config.tls.tls_cluster,
        tls_replication: config.tls.tls_replication,
        networks: cluster.cluster_announce_networks.clone(),
        preferred_endpoint: match cluster.cluster_preferred_endpoint_type {
            EndpointType::Ip => PreferredEndpoint::Ip,
            EndpointType::Hostname => PreferredEndpoint::HostName,
            EndpointType::Unknown => PreferredEndpoint::Unknown,
        },
    }
}

fn slots_with_keys(keyspace: &Keyspace) -> SlotSet {
    let mut slots = SlotSet::new();
    for slot in (0..SLOT_COUNT).filter(|slot| keyspace.slot_keys_in_all(*slot) > 0) {
        slots.insert(slot);
    }
    slots
}
