//! Passes the directives of lossless failover on to the bus.

use super::foreign_nodes;
use crate::node::Node;
use eagle_base::config::Config;
use eagle_base::config::topic::lossless::LosslessMode;
use eagle_cluster::lossless;

/// Whether the directive demands lossless failover, whatever the cluster's members are.
pub(crate) fn is_on(config: &Config) -> bool {
    [LosslessMode::Yes, LosslessMode::OnRequest].contains(&config.lossless.cluster_lossless)
}

pub(crate) fn apply(node: &Node, config: &Config) -> Result<(), String> {
    let sentinel = &config.sentinel;
    let sentinel_port = match (
        sentinel.cluster_sentinel_port,
        sentinel.cluster_sentinel_announce_port,
    ) {
        (0, _) => 0,
        (port, 0) | (_, port) => port,
    };
    let is_suspended = foreign_nodes::are_admitted(node);
    let wanted = lossless::Settings {
        sentinel_port: (!sentinel.cluster_sentinel_name.is_empty()).then_some(sentinel_port),
        is_on: is_on(config) && !is_suspended,
        is_automatic: config.lossless.cluster_lossless == LosslessMode::Auto && !is_suspended,
        is_turned_off: is_suspended || config.lossless.cluster_lossless == LosslessMode::No,
        replicas_vote: config.lossless.cluster_replicas_vote,
        is_witness: config.lossless.cluster_witness,
        timeout_ms: config.lossless.cluster_lossless_timeout,
        replicas_min: config.replication.min_replicas_to_write as usize,
    };
    match &node.cluster {
        Some(cluster) => Ok(cluster.act(|state, _| state.configure_lossless(wanted))?),
        None if wanted.is_on || wanted.is_witness => {
            Err("cluster-lossless and cluster-witness need cluster-enabled yes".to_owned())
        }
        None => Ok(()),
    }
}

/// Closes all replication links, so that they are opened again. This is needed after a change of lossless failover, because a primary and
/// its replica agree on it only when they connect.
pub(crate) fn reconnect(node: &Node) {
    node.replication
        .replicas
        .all()
        .iter()
        .for_each(|replica| _ = replica.client.kill());
    node.replication
        .following
        .link()
        .inspect(|link| link.hang_up());
}
