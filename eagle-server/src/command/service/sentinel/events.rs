//! Computes the events that a sentinel publishes, by comparing the previous and the current state of the shard.

use super::{Service, sighting};
use crate::node::Node;
use crate::node::sentinel::SentinelEvent;
use eagle_cluster::{Entrance, NodeIndex};

/// The channels on which [`of_roles`] produces events. A node without `cluster-sentinel-port` publishes only on these.
pub(super) const CHANNELS_OF_ROLES: [&str; 4] = ["+switch-master", "+slave", "+sdown", "-sdown"];

/// Returns the events for a new primary, and for replicas that are new, went down or came back. The primary must be up in `now`.
pub(super) fn of_roles(before: &Service, now: &Service) -> Vec<SentinelEvent> {
    let mut events = Vec::new();
    if has_switched(before, now) {
        let (before, now) = (before.clone(), now.clone());
        events.push(SentinelEvent::new("+switch-master", move |client| {
            let [old, new] = [&before, &now].map(|service| primary_fields(service, client));
            format!("{} {old} {new}", now.name)
        }));
    }
    for replica in now.replicas() {
        let old = now.index_in(before, replica);
        let old = old.filter(|old| before.replicas().any(|index| index == *old));
        let was_down = old.map(|old| before.is_down(old));
        for channel in channels("+slave", was_down, now.is_down(replica)) {
            let now = now.clone();
            events.push(SentinelEvent::new(channel, move |client| {
                let ((host, port), of) =
                    (now.address(replica, client), primary_fields(&now, client));
                format!("slave {host}:{port} {host} {port} @ {} {of}", now.name)
            }));
        }
    }
    events
}

/// Returns the events for changes in the health of the primary and of the other sentinels. `listed` are the sentinels that were known in
/// the state `before`.
pub(super) fn of_health(
    node: &Node,
    (before, listed): (&Service, &[NodeIndex]),
    now: &Service,
) -> Vec<SentinelEvent> {
    let mut events = Vec::new();
    let states = |service: &Service| [service.is_down(service.primary), service.has_failed()];
    let changes = [["-sdown", "+sdown"], ["-odown", "+odown"]].into_iter();
    for (channels, (was_down, is_down)) in changes.zip(states(before).into_iter().zip(states(now)))
    {
        if was_down != is_down && !has_switched(before, now) {
            let (now, channel) = (now.clone(), channels[usize::from(is_down)]);
            events.push(SentinelEvent::new(channel, move |client| {
                let text = format!("master {} {}", now.name, primary_fields(&now, client));
                let majority = now.votes().1;
                match channel {
                    "+odown" => format!("{text} #quorum {majority}/{majority}"),
                    _ => text,
                }
            }));
        }
    }
    for other in now.sentinels(node) {
        let old = now
            .index_in(before, other)
            .filter(|old| listed.contains(old));
        let was_down = old.map(|old| before.is_silent(old));
        for channel in channels("+sentinel", was_down, now.is_silent(other)) {
            let (port, now) = (sighting(node, now, other).sentinel_port, now.clone());
            events.push(SentinelEvent::new(channel, move |client| {
                let (id, (host, _)) = (now.topology.node(other).id, now.address(other, client));
                let of = primary_fields(&now, client);
                format!("sentinel {id} {host} {port} @ {} {of}", now.name)
            }));
        }
    }
    events
}

/// Returns the channels on which a change of one node is announced. `was_down` is `None` if the node is new in its role. The parameter
/// `new` is the channel for that case.
fn channels(new: &'static str, was_down: Option<bool>, is_down: bool) -> Vec<&'static str> {
    match (was_down, is_down) {
        (None, false) => vec![new],
        (None, true) => vec![new, "+sdown"],
        (Some(false), true) => vec!["+sdown"],
        (Some(true), false) => vec!["-sdown"],
        _ => Vec::new(),
    }
}

pub(super) fn has_switched(before: &Service, now: &Service) -> bool {
    let [old, new] = [before, now].map(|service| service.topology.node(service.primary));
    (old.id, old.ip.as_str(), old.port) != (new.id, new.ip.as_str(), new.port)
}

fn primary_fields(service: &Service, client: Entrance) -> String {
    let (host, port) = service.address(service.primary, client);
    format!("{host} {port}")
}
