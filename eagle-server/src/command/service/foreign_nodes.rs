//! Handles the period in which nodes of Redis or Valkey (*foreign* nodes) belong to the cluster, for example during `eagledb move`.
//!
//! Redis and Valkey nodes support neither the secret of the cluster bus nor lossless failover. After CLUSTER ADMIT-FOREIGN, this node
//! suspends both features, regardless of its configuration, until the last foreign node has left. A marker file preserves that state across
//! restarts.

use super::lossless_settings;
use super::sharing::secret;
use crate::node::Node;
use crate::node::peers::Admission;
use eagle_base::whole_file::sync_folder;
use eagle_cluster::Cluster;
use eagle_cluster::state::ClusterState;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// After CLUSTER ADMIT-FOREIGN, a node waits this long for the first Redis or Valkey node to join. If none joins, it stops admitting them.
const PATIENCE: Duration = Duration::from_secs(120);

fn marker(node: &Node) -> PathBuf {
    let config = node.config.load();
    Path::new(&config.process.dir).join(format!("{}.foreign", config.cluster.cluster_config_file))
}

pub(crate) fn are_admitted(node: &Node) -> bool {
    *node.peers.admission.lock() != Admission::Closed
}

/// Admits Redis and Valkey nodes again after a restart, if the marker file exists. Call this before the bus secret and lossless failover
/// are configured.
pub(crate) fn restore(node: &Node) {
    if node.cluster.is_some() && marker(node).exists() {
        *node.peers.admission.lock() = Admission::Open;
        log_admission();
    }
}

fn log_admission() {
    tracing::warn!(
        "This node admits nodes of Redis and Valkey. Until they have left, it requires no bus secret, and lossless failover is off"
    );
}

pub(in crate::command) fn admit(node: &Node, cluster: &Cluster) -> io::Result<()> {
    let mut outcome = Ok(());
    node.config.between_changes(|| {
        let path = marker(node);
        outcome = File::create(&path).and_then(|_| sync_folder(&path));
        if outcome.is_ok() && change(node, cluster, Admission::Awaiting(Instant::now())) {
            log_admission();
        }
    });
    outcome
}

/// Stops admitting Redis and Valkey nodes once all of them have left the cluster. Call this periodically.
pub(in crate::command) fn follow(node: &Node, cluster: &Cluster) {
    if !are_admitted(node) {
        return;
    }
    node.config.between_changes(|| {
        let admission = *node.peers.admission.lock();
        let has_ended = match (cluster.look(ClusterState::has_foreign_node), admission) {
            (Some(true), _) => {
                change(node, cluster, Admission::Open);
                false
            }
            (None, _) => false,
            (Some(false), Admission::Awaiting(since)) => since.elapsed() >= PATIENCE,
            (Some(false), _) => true,
        };
        if has_ended {
            let path = marker(node);
            if let Err(error) = std::fs::remove_file(&path).and_then(|()| sync_folder(&path)) {
                tracing::warn!("Can't remove {}: {error}", path.display());
            }
            change(node, cluster, Admission::Closed);
            tracing::warn!(
                "This node knows no node of Redis or Valkey, so its directives for the bus secret and lossless failover hold again"
            );
        }
    });
}

/// Sets whether Redis and Valkey nodes are admitted, and reconfigures the bus secret and lossless failover accordingly. Returns true if the
/// admission has begun or ended. The caller must make sure that no CONFIG SET runs meanwhile.
fn change(node: &Node, cluster: &Cluster, next: Admission) -> bool {
    let before = std::mem::replace(&mut *node.peers.admission.lock(), next);
    let is_toggled = (before == Admission::Closed) != (next == Admission::Closed);
    if is_toggled {
        let settings = node.config.snapshot();
        secret::apply(node, cluster, &settings, false);
        if let Err(error) = lossless_settings::apply(node, &settings) {
            tracing::warn!("Can't change lossless failover: {error}");
        }
        if lossless_settings::is_on(&settings) {
            lossless_settings::reconnect(node);
        }
    }
    is_toggled
}

/// Returns the `cluster_admits_foreign` line of CLUSTER INFO while Redis and Valkey nodes are admitted, and otherwise an empty string.
pub(in crate::command) fn info_text(node: &Node) -> &'static str {
    match are_admitted(node) {
        true => "cluster_admits_foreign:yes\r\n",
        false => "",
    }
}
