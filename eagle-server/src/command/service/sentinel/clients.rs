//! Makes Sentinel clients follow the primary, by publishing events and by closing their connections.

use super::events::{self, CHANNELS_OF_ROLES};
use super::{Service, has_port};
use crate::node::Node;
use crate::node::sentinel::{SentinelClients, SentinelEvent};
use crate::session::{ClientInfo, ClientKind};
use eagle_base::clock::steady_ms;
use eagle_cluster::{Entrance, NodeIndex, Topology};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A Sentinel client whose request was refused is disconnected, but not before it has been connected for this long. Otherwise it would
/// reconnect in a tight loop until the election is over.
const STAY_MIN_MS: u64 = 1000;

/// Tells Sentinel clients of changes in the shard, by publishing events and closing outdated connections. It is called several times a
/// second.
pub(crate) fn follow(node: &Node) {
    // Read the next client ID before reading the topology. Only clients with a lower ID may be closed below. A newer client may have
    // connected because another sentinel has already named this node as the primary.
    let next_id = node.clients.registry.upcoming_id();
    let Ok(now) = Service::of(node) else {
        return;
    };
    let (mut told, has_port) = (node.clients.sentinel.lock(), has_port(node));
    // Delay the event until this node has completed its change of role, so that a client that reconnects at once finds the node in its new
    // role.
    if has_port && now.is_served_here() && node.replication.following.is_recast() {
        return;
    }
    let has_switched = announce(node, &mut told, &now);
    let earlier_id = std::mem::replace(&mut told.next_id, next_id);
    let outdated_ids = ..std::mem::take(&mut told.role_changed_at_id).max(if has_switched {
        earlier_id
    } else {
        0
    });
    // Close the connections only after the event has been published. A closed client asks for the primary again, and the library ioredis
    // stops for good if the event arrives during that question.
    let has_ended =
        std::mem::replace(&mut told.is_served_here, now.is_served_here()) && !now.is_served_here();
    if has_ended {
        tracing::info!(
            "This node no longer serves '{}', so it closes its clients' connections",
            now.name
        );
    }
    if std::mem::take(&mut told.has_refused) || has_ended || outdated_ids.end > 0 && has_port {
        // Also close the clients that connected before a change of role. Sentinel does the same on the replicas that it promotes or
        // redirects.
        let is_outdated =
            |client: &ClientInfo| client.sees_single_server() && outdated_ids.contains(&client.id);
        let must_go = |client: &ClientInfo| {
            uses_data(client, has_port)
                && !client.is_node()
                && (has_ended || client.ends_after_reply() || is_outdated(client))
        };
        for client in node.clients.registry.all_if(must_go) {
            client.kill();
        }
    }
}

/// Call this before a reply names the primary of `service`, so that a later change of that primary is announced. [`follow`] alone would
/// miss a change before it has first seen the primary up, which can take seconds after a start.
pub(crate) fn note_named(node: &Node, service: &Service) {
    let mut told = node.clients.sentinel.lock();
    if told.view.is_none() && !service.is_in_doubt() {
        told.view = Some((service.topology.clone(), service.primary));
    }
}

/// Marks all current client connections as outdated, so that they are closed. Call this after this node has become a primary or a replica.
/// It is needed because some clients check the role only when they connect.
pub(crate) fn note_new_role(node: &Node) {
    if has_port(node) {
        node.clients.sentinel.lock().role_changed_at_id = node.clients.registry.upcoming_id();
    }
}

/// Returns true if a client must be disconnected so that it moves to the new primary. That includes subscribers, because only the primary
/// publishes all keyspace events. The exception is a client that subscribes to Sentinel's channels on a data port: it stays connected to
/// receive the next `+switch-master`.
fn uses_data(client: &ClientInfo, has_port: bool) -> bool {
    match client.kind() {
        ClientKind::Normal => true,
        ClientKind::Pubsub => {
            let topics = client.subscriptions.lock();
            let mut names = topics.channels.iter().chain(topics.patterns.keys());
            let is_event = |name: &[u8]| CHANNELS_OF_ROLES.iter().any(|it| it.as_bytes() == name);
            has_port || !names.any(|name| is_event(name))
        }
        _ => false,
    }
}

/// Publishes the Sentinel events for all changes since the last call. Returns true if the shard has a new primary.
fn announce(node: &Node, told: &mut SentinelClients, now: &Service) -> bool {
    let view = || (now.topology.clone(), now.primary);
    let service = |(topology, primary): (Arc<Topology>, NodeIndex)| Service {
        name: now.name.clone(),
        topology,
        primary,
    };
    let mut events = Vec::new();
    if has_port(node)
        && let Some((before, listed)) = told.health.replace((view(), now.sentinels(node)))
    {
        events = events::of_health(node, (&service(before), &listed), now);
    }
    // Announce a new primary only while it is up. A client that gets the event asks for the primary at once, and must not be told then that
    // the primary is down.
    let before = (!now.is_down(now.primary)).then(|| told.view.replace(view()));
    let before = before.flatten().map(service);
    events.extend(before.iter().flat_map(|it| events::of_roles(it, now)));
    for event in events {
        match &told.port {
            // Sending fails if there are no subscribers, which is harmless.
            Some(port) => _ = port.send(event),
            None => publish(node, &event),
        }
    }
    before.is_some_and(|before| events::has_switched(&before, now))
}

/// Publishes a Sentinel event to the subscribers on the data ports, for a node without `cluster-sentinel-port`. The addresses in the event
/// depend on how each subscriber has connected.
fn publish(node: &Node, event: &SentinelEvent) {
    let text_for = |client: &ClientInfo| {
        (event.text_for)(Entrance {
            has_tls: client.is_tls,
            local: client.laddr.parse().ok(),
        })
    };
    let subscribers = node
        .clients
        .registry
        .all_if(|client| client.kind() == ClientKind::Pubsub);
    let texts: BTreeSet<String> = subscribers.iter().map(|client| text_for(client)).collect();
    for text in texts {
        let guard = node.clients.broker.lock();
        guard.publish(
            event.channel.as_bytes(),
            text.as_bytes(),
            &mut |client, message| {
                if text_for(client) == text {
                    node.send(client, message);
                }
            },
        );
    }
}

/// Closes a client's connection after its reply, so that the client asks a sentinel for the primary again. Call this after this node has
/// refused the client's request because of the cluster's state.
pub(crate) fn send_away(node: &Node, client: &ClientInfo) {
    let is_on = !node.config.load().sentinel.cluster_sentinel_name.is_empty();
    if is_on && !client.is_node() && steady_ms().abs_diff(client.connected_at_ms) >= STAY_MIN_MS {
        client.end_after_reply();
        node.clients.sentinel.lock().has_refused = true;
    }
}

/// Handles a write that this node has refused because it has become a replica. If Sentinel clients have not been told of the new role yet,
/// this closes their connections now. The writing client then reconnects instead of getting the error.
pub(crate) fn refuse_write(node: &Node) {
    if node.clients.sentinel.lock().is_served_here {
        follow(node);
    }
}
