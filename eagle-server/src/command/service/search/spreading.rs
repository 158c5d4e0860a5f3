//! Client connections as the transport of a [`Spread`], for the definitions of indexes.
//!
//! A command sends its change to all nodes before it replies. In the background, a node calls each node that is due, and the two
//! merge their entries.

use super::peers::{self, Failure, Sender};
use super::{reconciling, shared, threads};
use crate::command::request::errors::CommandError;
use crate::node::{Node, Thread};
use eagle_base::process::threads::offload;
use eagle_base::progress;
use eagle_cluster::proxy::Pool;
use eagle_cluster::sharing::{Contact, RETRY_PAUSE, Spread};
use eagle_cluster::{NodeFlags, NodeId, Topology, TopologyNode};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};
use tokio::task::{LocalSet, spawn_local};

const PERIOD: Duration = Duration::from_millis(100);
/// How long an exchange with one node may take.
const EXCHANGE_MAX: Duration = Duration::from_secs(2);

/// Amid changes, digests differ because of entries that are on their way. So nodes that have answered before are compared when the
/// catalogue has not changed for so long.
const QUIET_MIN: Duration = Duration::from_millis(500);
/// They are compared after this time in any case.
const COMPARISON_DELAY_MAX: Duration = Duration::from_secs(30);

/// The message of FT._SYNC, and of its reply.
#[derive(Serialize, Deserialize)]
pub(in crate::command) struct Offer {
    /// The digest of the sender's whole catalogue.
    digest: u64,
    entries: Vec<u8>,
}

/// Forgets all definitions, for a node that leaves its cluster.
pub(in crate::command) fn forget(node: &Node) {
    *node.search.definitions().write() = Default::default();
}

/// Stores the catalogue, and puts it in force on this node.
pub(in crate::command) async fn settle(node: &Arc<Node>) -> Result<(), CommandError> {
    let node = node.clone();
    let work = move || shared::store(&node).and(reconciling::reconcile(&node).map(drop));
    offload(work).await.unwrap_or(Err(threads::FAILED))
}

/// Merges the offer in the arguments of FT._SYNC. An offer without entries asks for all, and its digest is returned.
pub(in crate::command) fn receive(
    node: &Node,
    args: &[&[u8]],
) -> Result<Option<u64>, CommandError> {
    // With this lock, `forget` cannot come between the check of the sender and the merge.
    let mut shared = node.search.definitions().write();
    let offer: Offer = peers::message(node, args)?;
    shared.merge(&offer.entries)?;
    Ok(offer.entries.is_empty().then_some(offer.digest))
}

/// The reply to FT._SYNC. It has all entries if the sender has `asked` with the digest of another catalogue.
pub(in crate::command) async fn answer(
    node: &Arc<Node>,
    asked: Option<u64>,
) -> Result<Offer, CommandError> {
    settle(node).await?;
    let spread = &node.search.definitions().read().spread;
    let digest = spread.digest();
    let entries = match asked {
        Some(theirs) if theirs != digest => spread.entries(),
        _ => Vec::new(),
    };
    Ok(Offer { digest, entries })
}

/// Sends `peer` new `entries`. Without any, or if the peer has not answered before, the two nodes merge their catalogues.
pub(in crate::command) async fn exchange(
    sender: &Sender,
    peer: &TopologyNode,
    entries: &[u8],
) -> Result<(), Failure> {
    let node = &sender.node;
    let until = Instant::now() + EXCHANGE_MAX;
    let offer = async |entries| {
        let own = Offer {
            digest: shared::digest(node),
            entries,
        };
        let theirs: Offer = peers::ask(sender, (peer, 0), "FT._SYNC", &own, until).await?;
        let mut shared = node.search.definitions().write();
        peers::check_known(node, peer.id)
            .and_then(|()| shared.merge(&theirs.entries))
            .map_err(Failure::Refused)?;
        Ok(theirs.digest)
    };
    let differs = |outcome: &Result<u64, Failure>| {
        outcome
            .as_ref()
            .is_ok_and(|digest| *digest != shared::digest(node))
    };
    let former = node.search.definitions().read().spread.contact(&peer.id);
    let mut outcome = offer(entries.to_vec()).await;
    // Amid many changes, digests differ most of the time. The background then finds what is really missing.
    if entries.is_empty() || !matches!(former, Some((Contact::Digest(_), _))) {
        if !entries.is_empty() && differs(&outcome) {
            outcome = offer(Vec::new()).await;
        }
        if differs(&outcome) {
            let all = node.search.definitions().read().spread.entries();
            outcome = offer(all).await;
        }
    }
    let contact = match outcome {
        Ok(digest) => Contact::Digest(digest),
        Err(Failure::Foreign) => Contact::Foreign,
        Err(_) => Contact::Failed,
    };
    // Further changes must not put off the exchange that a difference needs.
    let at = match former {
        Some((Contact::Digest(_), at)) if !entries.is_empty() && differs(&outcome) => at,
        _ => Instant::now(),
    };
    let spread = &mut node.search.definitions().write().spread;
    spread.note(peer.id, contact, at);
    outcome.map(drop)
}

/// The other nodes that are not known to have failed.
pub(in crate::command) fn others(topology: &Topology) -> impl Iterator<Item = &TopologyNode> {
    let gone = NodeFlags::FAIL.with(NodeFlags::NOADDR);
    let nodes = topology
        .nodes()
        .filter(move |(index, node)| *index != topology.myself() && !node.flags.intersects(gone));
    nodes.map(|(_, node)| node)
}

/// Stores new entries, and sends them to all nodes. A node that does not answer gets them later.
pub(in crate::command) async fn spread(
    thread: &Thread,
    entries: &[u8],
) -> Result<(), CommandError> {
    let Some(cluster) = thread.node.cluster.as_ref().filter(|_| !entries.is_empty()) else {
        return Ok(());
    };
    let topology = Arc::clone(&cluster.topology());
    let sender = Sender::of(thread);
    let sent = join_all(others(&topology).map(|peer| exchange(&sender, peer, entries)));
    tokio::join!(settle(&thread.node), sent).0
}

/// Whether a search command must wait, because this node has yet to ask a primary for its definitions. So a node that is new or
/// has restarted does not answer from an old catalogue. Starts the exchanges.
pub(in crate::command) fn must_wait(thread: &Thread, topology: &Topology) -> bool {
    // `None` if the primary must be asked.
    let is_awaited = |spread: &Spread, peer: &TopologyNode| match spread.contact(&peer.id)? {
        (Contact::Foreign, at) if at.elapsed() >= EXCHANGE_MAX => None,
        (contact, at) => Some(contact == Contact::Awaited && at.elapsed() < EXCHANGE_MAX),
    };
    let shared = thread.node.search.definitions().read();
    if other_primaries(topology).all(|peer| is_awaited(&shared.spread, peer) == Some(false)) {
        return false;
    }
    drop(shared);
    let spread = &mut thread.node.search.definitions().write().spread;
    for peer in other_primaries(topology) {
        if is_awaited(spread, peer).is_none() {
            spread.note(peer.id, Contact::Awaited, Instant::now());
            let (sender, peer) = (Sender::of(thread), peer.clone());
            spawn_local(async move { exchange(&sender, &peer, &[]).await });
        }
    }
    true
}

fn other_primaries(topology: &Topology) -> impl Iterator<Item = &TopologyNode> {
    let serving = topology.serving().into_iter();
    let others = serving.filter(|index| *index != topology.myself());
    others.map(|index| topology.node(index))
}

/// Fails if a primary is known to have no search.
pub(in crate::command) fn require_eagledb(
    node: &Node,
    topology: &Topology,
) -> Result<(), CommandError> {
    let spread = &node.search.definitions().read().spread;
    let foreign = other_primaries(topology)
        .find(|node| matches!(spread.contact(&node.id), Some((Contact::Foreign, _))));
    foreign.map_or(Ok(()), |node| Err(Failure::Foreign.into_error(node)))
}

/// The nodes that may lack entries of this node.
fn due<'t>(node: &Node, topology: &'t Topology, is_quiet: bool) -> Vec<&'t TopologyNode> {
    let now = Instant::now();
    let shared = node.search.definitions();
    let is_due = |peer: &&TopologyNode| {
        let spread = &shared.read().spread;
        let can_wait = matches!(spread.contact(&peer.id), Some((Contact::Digest(_), at)) if now < at + COMPARISON_DELAY_MAX);
        spread.is_due(&peer.id, now) && (is_quiet || !can_wait)
    };
    let peers: Vec<_> = others(topology).filter(is_due).collect();
    if !peers.is_empty() {
        let known: BTreeSet<NodeId> = topology.nodes().map(|(_, node)| node.id).collect();
        shared.write().spread.retain(|id, _| known.contains(id));
    }
    peers
}

/// The background thread's connections to other nodes.
struct Caller {
    sender: Sender,
    tasks: LocalSet,
    runtime: Runtime,
}

impl Caller {
    fn new(node: Arc<Node>) -> Option<Caller> {
        Some(Caller {
            runtime: Builder::new_current_thread().enable_all().build().ok()?,
            tasks: LocalSet::new(),
            sender: Sender {
                node: node.clone(),
                pool: Pool::new(move || node.login(), Arc::default()),
            },
        })
    }

    fn call(&self, peers: &[&TopologyNode]) {
        let all = join_all(peers.iter().map(|peer| exchange(&self.sender, peer, &[])));
        self.tasks.block_on(&self.runtime, all);
    }
}

/// Ends idle cursors, and keeps the definitions of a cluster node up to date, until `stop` is set.
pub(crate) fn watch(node: &Arc<Node>, stop: &AtomicBool) {
    // The inputs of the last comparison of pool and catalogue, and the last error in the log.
    let (mut checked, mut logged) = (None, None);
    // The digest, and when it was first seen.
    let mut seen = (0, Instant::now());
    while progress::goes_on(stop) {
        node.search.cursors().expire();
        let Some(cluster) = &node.cluster else {
            node.rest(RETRY_PAUSE, node.keyspace.journal_is_on());
            continue;
        };
        let digest = shared::digest(node);
        if digest != seen.0 {
            seen = (digest, Instant::now());
        }
        let inputs = Some((digest, node.keyspace.definitions_version()));
        if checked != inputs {
            let outcome = shared::store(node).and(reconciling::reconcile(node));
            checked = inputs.filter(|_| outcome == Ok(true));
            let error = outcome.err();
            if let Some(new) = error.as_ref().filter(|_| error != logged) {
                tracing::warn!(
                    "The cluster's indexes are not up to date here: {}",
                    new.text()
                );
            }
            logged = error;
        }
        let topology = Arc::clone(&cluster.topology());
        let peers = due(node, &topology, seen.1.elapsed() >= QUIET_MIN);
        if !peers.is_empty()
            && let Some(caller) = Caller::new(node.clone())
        {
            caller.call(&peers);
        }
        match logged {
            Some(_) => std::thread::park_timeout(RETRY_PAUSE),
            None => node.rest(PERIOD, node.keyspace.journal_is_on() || !peers.is_empty()),
        }
    }
}
