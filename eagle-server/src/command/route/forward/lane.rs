//! Where a forwarded request goes, and the pooled connection that it takes.

use crate::command::request::context::Flow;
use crate::command::request::errors::CommandError;
use crate::command::run::batch::Batch;
use crate::command::run::routing::WAIT;
use crate::session::Session;
use bytes::Bytes;
use eagle_cluster::proxy::{Dialect, ForwardedRequest, Peer, encode};
use eagle_cluster::route::Route;
use eagle_cluster::{NodeIndex, Topology};
use std::time::Duration;
use tokio::time::Instant;

pub(super) const SHUTTING_DOWN: &[u8] = b"-CLUSTERDOWN the node is shutting down\r\n";

/// Where a command that does not run here goes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ForwardTarget {
    pub(super) host: String,
    pub(super) port: u16,
    /// The slot is on its way there.
    pub(super) asking: bool,
}

impl ForwardTarget {
    /// Where a decision leads; nothing if it leads nowhere, or to a node whose address is not known. Nodes know each
    /// other by IP address whatever clients are told.
    pub(super) fn of(topology: &Topology, decision: Route) -> Option<ForwardTarget> {
        let (Route::Moved(_, index) | Route::Ask(_, index)) = decision else {
            return None;
        };
        let peer = peer_of(topology, index)?;
        Some(ForwardTarget {
            host: peer.host.to_owned(),
            port: peer.port,
            asking: matches!(decision, Route::Ask(..)),
        })
    }

    pub(super) fn peer(&self) -> Peer<'_> {
        Peer {
            host: &self.host,
            port: self.port,
        }
    }

    pub(super) fn name(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// The request as it is to be sent there, and how many answers come before its own.
    pub(super) fn prefixed(&self, request: &[u8]) -> (Bytes, usize) {
        let asking = if self.asking {
            encode(&[b"ASKING"])
        } else {
            Bytes::new()
        };
        ([&asking, request].concat().into(), usize::from(self.asking))
    }
}

/// The address of a node, if it is known.
pub(super) fn peer_of(topology: &Topology, index: NodeIndex) -> Option<Peer<'_>> {
    let node = topology.node(index);
    let (host, port) = (node.ip.as_str(), node.port);
    (!host.is_empty() && port != 0).then_some(Peer { host, port })
}

pub(super) const NO_ADDRESS: CommandError = CommandError::new(
    "CLUSTERDOWN forwarding failed: the address of the slot's owner is not known yet",
);

/// The pooled connection a request takes.
pub(super) struct Lane<'p> {
    pub(super) peer: Peer<'p>,
    /// The slot is on its way there.
    pub(super) asking: bool,
    pub(super) dialect: Dialect,
    /// [`Topology::routes`] of the topology that leads there.
    pub(super) routes: u64,
}

impl Lane<'_> {
    /// The number of the client's connection among those to the node.
    pub(super) fn number(batch: &Batch<'_>, session: &Session) -> u32 {
        let count = batch.config.cluster.cluster_proxy_connections.max(1);
        (session.info.id % u64::from(count)) as u32
    }

    /// Whether it takes another request now.
    pub(super) fn has_room(&self, batch: &Batch<'_>, session: &Session) -> bool {
        let number = Lane::number(batch, session);
        let proxy = &batch.thread.proxy;
        proxy.has_room(self.peer, self.dialect, number)
    }

    /// Sends a request, or lets the client wait for room.
    pub(super) fn send(
        &self,
        batch: &Batch<'_>,
        session: &Session,
        bytes: Bytes,
        is_read: bool,
        shape: impl FnOnce(ForwardedRequest) -> ForwardedRequest,
    ) -> Flow {
        let thread = batch.thread;
        let config = &batch.config.cluster;
        if !self.has_room(batch, session) {
            return WAIT;
        }
        let (number, peer) = (Lane::number(batch, session), self.peer);
        thread.stats.forwards.add(1);
        session.order.begin_command(is_read);
        if !is_read {
            session.order.note_write_at(peer);
        }
        let (request, reply) = ForwardedRequest::new(
            bytes,
            is_read,
            Instant::now() + Duration::from_millis(config.cluster_proxy_timeout),
            self.dialect,
            number,
            session.order.ticket(self.routes, self.dialect),
        );
        let request = shape(request).asking(self.asking);
        thread.proxy.submit(peer, request);
        Flow::Forwarded(Box::pin(async {
            // Lanes answer everything; only a thread that ends drops requests.
            reply
                .await
                .unwrap_or_else(|_| Bytes::from_static(SHUTTING_DOWN))
        }))
    }
}
