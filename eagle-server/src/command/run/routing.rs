//! `cluster-routing`: whether a client's commands for other nodes are forwarded, and which of its commands concern all nodes.
//! The forwarding itself is in `route`.

use crate::command::request::Request;
use crate::command::request::context::{Context, Flow};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::forwarding::Forwarding;
use crate::command::request::spec::Flags;
use crate::command::request::table::Entry;
use crate::node::Node;
use crate::pubsub::{Topic, event_patterns};
use crate::session::{ClientInfo, EventScope, Routing, Session, WatchedElsewhere};
use eagle_base::config::Config;
use eagle_base::config::topic::{ProxyScope, Routing as ConfiguredRouting, RoutingClient};
use eagle_cluster::Topology;
use eagle_cluster::proxy::Dialect;
use eagle_core::resp::Protocol;
use smallvec::SmallVec;
use std::sync::Arc;

/// Lets the client's earlier requests be answered first.
pub(in crate::command) const WAIT: Flow = Flow::again_after(WAIT_MILLIS);

pub(in crate::command) const WAIT_MILLIS: u64 = 1;

/// Whether the client's commands for other nodes are forwarded.
pub(in crate::command) fn is_on(config: &Config, session: &Session) -> bool {
    match session.routing {
        Some(Routing::Redirect) => false,
        // Checked each time: the client's user and the configuration may have changed since.
        Some(Routing::Proxy) => may_choose(config, session),
        // A client in a namespace is never cluster-aware.
        None => {
            session.namespace().is_some()
                || config.cluster.cluster_routing == ConfiguredRouting::Proxy
        }
    }
}

/// Whether one command of the client may name keys of several slots, if one node has them all. Nodes that forward commands ask
/// for that by `CLIENT ROUTING NODE`.
pub(in crate::command) fn joins_slots(config: &Config, session: &Session) -> bool {
    session.routing.is_some()
        || config.cluster.cluster_allow_cross_slot_keys
        || is_on(config, session)
}

/// Whether the client may have its commands forwarded if it asks for it.
pub(in crate::command) fn may_choose(config: &Config, session: &Session) -> bool {
    let cluster = &config.cluster;
    cluster.cluster_routing == ConfiguredRouting::Proxy
        || match cluster.cluster_routing_client {
            RoutingClient::Unrestricted => session.is_unrestricted(),
            RoutingClient::All => true,
            RoutingClient::None => false,
        }
}

/// Whether a write got `error` only because locked slots delay this node's promotion to primary. The cluster routes writes here already.
pub(in crate::command) fn awaits_promotion(node: &Node, error: &CommandError) -> bool {
    *error == errors::READ_ONLY
        && (node.replication.following.is_recast() || !node.replication.following.is_replica())
}

/// How the client's requests are to be answered.
pub(in crate::command) fn dialect(session: &Session, protocol: Protocol) -> Dialect {
    Dialect {
        protocol,
        db: session.db,
        namespace: session.namespace(),
    }
}

/// Whether a command is about the keys of all nodes, for this client.
pub(in crate::command) fn covers_all(
    config: &Config,
    session: &Session,
    topology: &Topology,
    entry: &Entry,
) -> bool {
    matches!(entry.command.forwarding(), Forwarding::Whole(_))
        && session.namespace().is_none()
        && sees_one_server(config, session, topology)
}

/// Whether a command that changes scripts or functions goes to all shards. A namespace may move to any node, and a replica cannot load
/// functions itself. Other clients may load a library on each node in turn.
pub(in crate::command) fn shares_libraries(
    session: &Session,
    topology: &Topology,
    request: &Request<'_>,
) -> bool {
    let is_refused_here = topology.my_primary().is_some() && request.has(Flags::WRITE);
    request.entry.command.forwarding() == Forwarding::Library
        && (session.namespace().is_some() || is_refused_here)
}

/// Whether other nodes serve slots, and this client [wants one server](wants_one_server).
pub(in crate::command) fn sees_one_server(
    config: &Config,
    session: &Session,
    topology: &Topology,
) -> bool {
    wants_one_server(config, session)
        && topology
            .serving()
            .iter()
            .any(|node| *node != topology.myself())
}

/// Whether this client sees the whole cluster as one server. A client that has shown itself cluster-aware does not, unless it has sent
/// `CLIENT ROUTING PROXY`.
pub(in crate::command) fn wants_one_server(config: &Config, session: &Session) -> bool {
    is_on(config, session)
        && (session.routing == Some(Routing::Proxy)
            || config.cluster.cluster_proxy_scope == ProxyScope::Cluster
                && (!session.knows_cluster.get() || session.namespace().is_some()))
}

/// Records the client's namespace and the scope of its keyspace events, before it subscribes to `names`. Returns the
/// patterns of the events that it also wants from other nodes: see [`listen_elsewhere`].
pub(in crate::command) fn scope_events(
    node: &Node,
    config: &Config,
    session: &Session,
    topic: Topic,
    names: &[&[u8]],
) -> Vec<&'static str> {
    let subscriptions = &session.info.subscriptions;
    let mut scope = subscriptions.event_scope();
    scope.namespace = session.namespace();
    let said: SmallVec<&[u8], 4> = names.iter().map(|name| scope.said(name)).collect();
    let meant = event_patterns(topic, &said);
    if meant.is_empty() {
        subscriptions.set_event_scope(scope);
        return meant;
    }
    let of_all_nodes = node.cluster.is_some() && wants_one_server(config, session);
    subscriptions.set_event_scope(EventScope {
        of_all_nodes,
        ..scope
    });
    match of_all_nodes {
        true => meant,
        false => Vec::new(),
    }
}

/// Makes the relay subscribe at other nodes, for a client that wants their keyspace events.
pub(in crate::command) fn listen_elsewhere(node: &Node, client: &Arc<ClientInfo>) {
    node.peers.event_listeners.add(client);
    node.peers.relay.look();
}

/// The error for a command about the keys of all nodes inside a transaction or a script.
pub(in crate::command) fn not_in_part(entry: &Entry) -> CommandError {
    CommandError::owned(format!(
        "ERR cluster-routing proxy: '{}' is about the keys of all nodes, and not allowed in a transaction or a script, which \
         runs at one",
        entry.full_name
    ))
}

/// The keys that the client watches at another node.
pub(in crate::command) fn watched_elsewhere(session: &Session) -> Option<&Arc<WatchedElsewhere>> {
    session
        .watched_elsewhere
        .as_ref()
        .filter(|watched| watched.is_active())
}

impl Context<'_> {
    /// Whether the client's commands for other nodes are forwarded.
    pub fn forwards(&self) -> bool {
        self.is_clustered() && is_on(&self.config, self.session)
    }
}
