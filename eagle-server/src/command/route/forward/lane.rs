//! Where a forwarded request goes, and the pooled connection that it takes.

use crate::command::request::context::Flow;
use crate::command::request::errors::CommandError;
use crate::command::run::batch::Batch;
use crate::command::run::routing::WAIT;
use crate::node::Thread;
use crate::session::Session;
use bytes::Bytes;
use eagle_cluster::proxy::{Dialect, ForwardedRequest, Link, Peer, Redirection, encode};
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
    /// The slot is migrating to that node: send ASKING first.
    pub(super) asking: bool,
}

impl ForwardTarget {
    /// The target of a routing decision; `None` if it is no redirection, or the node's address is not known. Nodes
    /// reach each other by IP address, whatever address clients are told.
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

    /// The target that this one's reply names; `None` for TRYAGAIN.
    pub(super) fn after(&self, redirection: Redirection) -> Option<ForwardTarget> {
        let (mut host, port, asking) = match redirection {
            Redirection::Moved { host, port } => (host, port, false),
            Redirection::Ask { host, port } => (host, port, true),
            Redirection::TryAgain => return None,
        };
        if host.is_empty() {
            host.clone_from(&self.host);
        }
        Some(ForwardTarget { host, port, asking })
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

    /// A connection to the target for one client alone.
    pub(super) async fn link(
        &self,
        thread: &Thread,
        dialect: Dialect,
        until: Instant,
    ) -> Result<Link, String> {
        let pool = &thread.proxy;
        let link = pool.take_link(self.peer(), dialect, links_max(thread), until);
        link.await.map_err(|error| error.to_string())
    }
}

/// `cluster-proxy-dedicated-connections`.
pub(super) fn links_max(thread: &Thread) -> usize {
    thread.with_config(|config| config.cluster.cluster_proxy_dedicated_connections) as usize
}

/// The request, after ASKING if that is needed, and the number of replies that precede the request's own.
pub(super) fn prefixed(asking: bool, request: &[u8]) -> (Vec<u8>, usize) {
    match asking {
        true => ([&encode(&[b"ASKING"]), request].concat(), 1),
        false => (request.to_vec(), 0),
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
    pub(super) dialect: Dialect,
    /// [`Topology::routes`] of the topology by which the peer was chosen.
    pub(super) routes: u64,
}

impl<'p> Lane<'p> {
    pub(super) fn new(topology: &Topology, peer: Peer<'p>, dialect: Dialect) -> Self {
        Lane {
            peer,
            dialect,
            routes: topology.routes(),
        }
    }

    /// The number of the client's connection among those to the node.
    fn number(batch: &Batch<'_>, session: &Session) -> u32 {
        let count = batch.config.cluster.cluster_proxy_connections.max(1);
        (session.info.id % u64::from(count)) as u32
    }

    /// Whether the connection accepts another request now.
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
        thread.proxy.submit(peer, shape(request));
        Flow::Forwarded(Box::pin(async {
            // Lanes answer everything; only a thread that ends drops requests.
            reply
                .await
                .unwrap_or_else(|_| Bytes::from_static(SHUTTING_DOWN))
        }))
    }
}
