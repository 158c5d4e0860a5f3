//! The thread of automatic rebalancing (`cluster-rebalance`). It keeps the time and the log; [`Rebalancer`] does each round.

use crate::node::Node;
use eagle_admin::{Rebalancer, Round};
use eagle_base::config::topic::rebalancing::RebalanceBy;
use eagle_base::process::threads;
use eagle_base::progress;
use eagle_cluster::Cluster;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

/// The time between two looks at the settings.
const LOOK: Duration = Duration::from_millis(250);

/// Runs a round in each interval until `stop` is set. Returns at once if this node is not in a cluster.
pub(super) fn run(node: &Arc<Node>, stop: &AtomicBool) {
    let Some(cluster) = &node.cluster else {
        return;
    };
    let (mut rebalancer, mut ended_at) = (None::<Rebalancer>, Instant::now());
    let mut logged = None;
    while progress::goes_on(stop) {
        let by = node.config.load().rebalancing.cluster_rebalance;
        node.rest(LOOK, by != RebalanceBy::No);
        let settings = node.config.load().rebalancing.clone();
        if settings.cluster_rebalance == RebalanceBy::No {
            (rebalancer, logged) = (None, None);
            continue;
        }
        if ended_at.elapsed() < Duration::from_secs(settings.cluster_rebalance_interval.into()) {
            continue;
        }
        let login = node.login();
        let Some(address) = address_if_owner(cluster, login.connector.is_some()) else {
            rebalancer = None;
            continue;
        };
        let mut working = rebalancer.take().unwrap_or_default();
        let work = move || {
            let round = working.round((&address.0, address.1), &login, &settings);
            (working, round)
        };
        if let Some((kept, round)) = unless_stopped(stop, work) {
            rebalancer = Some(kept);
            log(round, &mut logged);
        }
        ended_at = Instant::now();
    }
}

/// The address at which other nodes reach this one, if it owns slots.
fn address_if_owner(cluster: &Cluster, has_tls: bool) -> Option<(String, u16)> {
    let topology = cluster.topology();
    let myself = topology.myself();
    let ip = topology.node(myself).ip.as_str();
    (!ip.is_empty() && topology.serving().contains(&myself))
        .then(|| (ip.to_owned(), topology.ports(myself).of_kind(has_tls)))
}

/// Runs `work` on a thread that the shutdown does not wait for, because a node that hangs may hold it up for a minute.
fn unless_stopped<T: Send + 'static>(
    stop: &AtomicBool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let failed = |error| tracing::warn!("Can't start a thread for rebalancing: {error}");
    let thread = threads::start("rebalance-round", work)
        .map_err(failed)
        .ok()?;
    while !thread.is_finished() {
        if !progress::goes_on(stop) {
            return None;
        }
        std::thread::park_timeout(LOOK / 10);
    }
    thread.join().ok()
}

/// `logged` is the last reason to wait, which is not repeated.
fn log(round: Round, logged: &mut Option<String>) {
    match round {
        Round::Quiet => *logged = None,
        Round::Waits(reason) if logged.as_ref() == Some(&reason) => {}
        Round::Waits(reason) => {
            tracing::info!("Rebalancing waits: {reason}");
            *logged = Some(reason);
        }
        Round::Moves(text) => {
            tracing::info!("Rebalancing moves {text}");
            *logged = None;
        }
        Round::Ends(text) => tracing::info!("Rebalancing has come to rest: {text}"),
        Round::HasFailed(text) => tracing::warn!("Rebalancing has failed to move {text}"),
    }
}
