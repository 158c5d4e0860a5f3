//! The state that a node needs to answer Sentinel clients and to tell them of changes.

use eagle_cluster::{Entrance, NodeIndex, Topology};
use std::sync::Arc;
use tokio::sync::broadcast;

#[derive(Default)]
pub(crate) struct SentinelClients {
    /// The topology and the primary that were last announced to subscribers, or first named in a reply.
    pub view: Option<SentinelView>,
    /// The topology, the primary and the other sentinels at the last check. Unlike `view`, it is also updated while the primary is down.
    pub health: Option<(SentinelView, Vec<NodeIndex>)>,
    /// The channel that sends events to the clients of `cluster-sentinel-port`.
    pub port: Option<broadcast::Sender<SentinelEvent>>,
    /// The next client ID at the time of the last check. All clients with a lower ID had connected before that check.
    pub next_id: u64,
    /// The next client ID at the time of this node's last change of role. Clients with a lower ID may have seen the former role.
    pub role_changed_at_id: u64,
    /// True if the clients were last told that this node is the primary.
    pub is_served_here: bool,
    /// True if some clients were refused since the last check, so that their connections must be closed.
    pub has_refused: bool,
}

type SentinelView = (Arc<Topology>, NodeIndex);

/// An event that a sentinel publishes. Its text is built for each subscriber, because the addresses in it depend on how the subscriber has
/// connected.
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
