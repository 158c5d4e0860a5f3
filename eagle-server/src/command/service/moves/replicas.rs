//! Telling replicas which slots are hidden, so that they hide them too, and drop their keys if they are elected.
//!
//! The news is a request in the replication stream, `PING "eagledb-copies 0-99+200-200"`, since every version of Redis and
//! Valkey runs that without harm, also from an append-only file. It names all hidden slots, so it can be repeated.

use crate::cluster::Cluster;
use crate::cluster::moves::{parse_ranges, ranges_text};
use crate::node::{Node, unix_ms};
use crate::propagation::request;
use crate::repl::Phase;
use crate::session::{PausedBy, Session};

const WORD: &str = "eagledb-copies ";

/// Tells the replicas the hidden slots, if they have changed. Returns false if that must be done later.
pub(in crate::command) fn announce(node: &Node, cluster: &Cluster) -> bool {
    let mut announced = cluster.jobs.announced.lock();
    let topology = cluster.topology();
    let hidden = topology.hidden();
    match &*announced {
        Some(before) if before == hidden => return true,
        None if hidden.is_empty() => return true,
        _ => {}
    }
    if !tell(node, cluster) {
        return false;
    }
    *announced = Some(hidden.clone());
    true
}

/// Tells them again if there is a new replica: a snapshot does not say it. `known` are the replicas of the last call.
pub(super) fn announce_anew(node: &Node, cluster: &Cluster, known: &mut Vec<u64>) {
    let announced = cluster.jobs.announced.lock();
    if announced.is_none() {
        return;
    }
    let replicas = node.replicas.all();
    let online = replicas.iter().filter(|one| one.phase() == Phase::Online);
    let online: Vec<u64> = online.map(|replica| replica.client.id).collect();
    if online.iter().all(|id| known.contains(id)) || tell(node, cluster) {
        *known = online;
    }
}

fn tell(node: &Node, cluster: &Cluster) -> bool {
    // During a failover the stream must not grow, as its length has been announced.
    if node.pause.is_asked_by(PausedBy::Failover, unix_ms()) {
        return false;
    }
    let topology = cluster.topology();
    if node.keeps_stream() && topology.my_primary().is_none() {
        let news = format!("{WORD}{}", ranges_text(topology.hidden(), "+"));
        let mut ping = Vec::new();
        request(&mut ping, &[b"PING", news.as_bytes()]);
        node.keyspace.append_apart(&ping);
    }
    true
}

/// Takes the news from the argument of a PING, if that comes from this node's primary.
pub(in crate::command) fn hear_ping(node: &Node, session: &Session, message: &[u8]) {
    if session.is_primary
        && !session.is_file
        && session.import.is_none()
        && let Some(cluster) = &node.cluster
        && let Some(ranges) = message.strip_prefix(WORD.as_bytes())
        && let Some(slots) = str::from_utf8(ranges).ok().and_then(parse_ranges)
    {
        cluster.act(|state, _| state.set_copies(slots));
        cluster.keep_changes();
    }
}
