//! Metrics of replication: the primary of this node, and its replicas.

use crate::node::Node;
use crate::repl::{Phase, Replica};
use eagle_base::clock::steady_s;
use eagle_metrics::export::{Exposition, MetricKind};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) fn replication(page: &mut Exposition, node: &Node) {
    let link = node.replication.following.link();
    page.value(
        MetricKind::Gauge,
        "eagledb_replica",
        "Whether this node is a replica.",
        f64::from(u8::from(link.is_some())),
    );
    let written = node.keyspace.ring_head();
    page.value(
        MetricKind::Counter,
        "eagledb_replication_offset_bytes_total",
        "Bytes of the replication stream that this node has written, or applied.",
        written as f64,
    );
    // As a counter it would be the same family as the one above, for parsers that drop or add `_total`.
    page.value(
        MetricKind::Gauge,
        "eagledb_replication_offset_bytes",
        "The replication offset, under its older name.",
        written as f64,
    );
    if let Some(link) = link {
        page.value(
            MetricKind::Gauge,
            "eagledb_primary_link_up",
            "Whether the primary is connected and nothing but its stream is missing.",
            f64::from(u8::from(link.is_up())),
        );
        page.value(
            MetricKind::Gauge,
            "eagledb_primary_silent_seconds",
            "Time since the primary was heard last.",
            link.silent_s(steady_s()) as f64,
        );
    }
    let replicas = node.replication.replicas.all();
    page.value(
        MetricKind::Gauge,
        "eagledb_connected_replicas",
        "Replicas of this node.",
        replicas.len() as f64,
    );
    let named = || names(&replicas).into_iter().zip(&replicas);
    page.labelled(
        MetricKind::Gauge,
        "eagledb_replica_online",
        "Whether a replica has the whole dataset.",
        "replica",
        named().map(|(name, replica)| {
            let online = replica.phase() == Phase::Online;
            (name, f64::from(u8::from(online)))
        }),
    );
    page.labelled(
        MetricKind::Gauge,
        "eagledb_replica_lag_bytes",
        "Bytes of the stream that a replica has not confirmed yet.",
        "replica",
        named().map(|(name, replica)| (name, written.saturating_sub(replica.acked()) as f64)),
    );
}

/// A name for each replica. Behind NAT several have the same address and port, and a label must not occur twice: later
/// ones get `#2`, `#3` and so on.
pub(super) fn names(replicas: &[Arc<Replica>]) -> Vec<String> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    let named = replicas.iter().map(|replica| {
        let name = format!("{}:{}", replica.address(), replica.offer.port);
        let count = counts.entry(name.clone()).or_default();
        *count += 1;
        match *count {
            1 => name,
            count => format!("{name}#{count}"),
        }
    });
    named.collect()
}
