//! The state with which a node answers the clients of Sentinel.

use eagle_cluster::{Entrance, NodeIndex, Topology};
use std::sync::Arc;
use tokio::sync::broadcast;

#[derive(Default)]
pub(crate) struct SentinelClients {
    /// The topology and the primary that were last announced to subscribers.
    pub view: Option<SentinelView>,
    /// The topology and the primary at the last check, even if the primary was down, and the other sentinels at that time.
    pub health: Option<(SentinelView, Vec<NodeIndex>)>,
    /// The channel to the clients of `cluster-sentinel-port`.
    pub port: Option<broadcast::Sender<SentinelEvent>>,
    /// Clients with a lower ID had connected before the last check.
    pub next_id: u64,
    /// The clients below this ID may have seen this node's former role.
    pub role_changed_at_id: u64,
    /// The clients believe that this node is the primary.
    pub is_served_here: bool,
    /// Some clients were refused, and their connections must be closed.
    pub has_refused: bool,
}

type SentinelView = (Arc<Topology>, NodeIndex);

/// A message of a sentinel. Its addresses depend on how the subscriber has connected.
#[derive(Clone)]
pub(crate) struct SentinelEvent {
    pub channel: &'static str,
    pub text_for: Arc<dyn Fn(Entrance) -> String + Send + Sync>,
}

impl SentinelEvent {
    pub fn new(
        channel: &'static str,
        text_for: impl Fn(Entrance) -> String + Send + Sync + 'static,
    ) -> SentinelEvent {
        let text_for = Arc::new(text_for);
        SentinelEvent { channel, text_for }
    }
}
