//! The shell of [`forming`]: it starts the state machine, and resolves the seeds again and again.

use crate::Cluster;
use crate::state::forming::{self, Line, Lookup};
use eagle_base::config::Settings;
use eagle_base::config::topic::forming::Seed;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// The time between two lookups while the node looks for other nodes.
const INTERVAL: Duration = Duration::from_secs(1);
/// The same while it reaches all nodes of its cluster.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);

/// Applies `cluster-form`, if it is set. Call it inside the runtime of the bus, before the bus runs.
pub fn start(cluster: Option<&Arc<Cluster>>, settings: &Settings) -> Result<(), String> {
    let Some(formation) = &settings.added.forming.cluster_form else {
        return Ok(());
    };
    let cluster = cluster.ok_or("cluster-form needs cluster-enabled yes")?;
    if settings.added.lossless.cluster_witness {
        return Err(
            "cluster-form gives a node data, so it cannot be used with cluster-witness".to_owned(),
        );
    }
    let line = Line {
        shards: formation.shards,
        replicas: formation.replicas,
        zone: settings.config.process.availability_zone.clone(),
    };
    cluster.act(|state, _| forming::begin(state, &line));
    tokio::spawn(watch(cluster.clone(), formation.seeds.clone().into()));
    Ok(())
}

async fn watch(cluster: Arc<Cluster>, seeds: Arc<[Seed]>) {
    let own_port = cluster.links().port();
    loop {
        // A thread of its own: a lookup cannot be cancelled, and the runtime would wait for it at shutdown.
        let (seeds, (sender, lookups)) = (seeds.clone(), oneshot::channel());
        let resolve_all =
            move || sender.send(seeds.iter().map(|seed| resolve(seed, own_port)).collect());
        let thread = std::thread::Builder::new().name("seeds".to_owned());
        if let Err(error) = thread.spawn(resolve_all) {
            tracing::warn!("cluster-form: can't start a thread to resolve the seeds: {error}");
        }
        if let Ok(lookups) = lookups.await {
            cluster.act(|state, _| forming::set_seeds(state, lookups));
        }
        let resolved = Instant::now();
        tokio::time::sleep(INTERVAL).await;
        while !cluster.look(forming::needs_seeds) && resolved.elapsed() < IDLE_INTERVAL {
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

/// A name with both kinds of address stands for its IPv4 addresses, because nodes often listen only on those.
fn resolve(seed: &Seed, own_port: u16) -> Lookup {
    let found = (seed.host.as_str(), seed.bus_port.unwrap_or(own_port)).to_socket_addrs();
    let addresses = found.map(|found| {
        let mut addresses: Vec<SocketAddr> = found.collect();
        if addresses.iter().any(SocketAddr::is_ipv4) {
            addresses.retain(SocketAddr::is_ipv4);
        }
        addresses.sort_unstable();
        addresses
    });
    Lookup {
        seed: seed.to_string(),
        addresses: addresses.map_err(|error| error.to_string()),
    }
}
