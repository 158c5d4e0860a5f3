//! A replica's side of lossless failover: it agrees on a term with its primary, and acknowledges each batch at once.

use crate::command::service::replication::fsync_claim;
use crate::node::Node;
use crate::repl::follow::Wire;
use eagle_cluster::lossless::Term;
use eagle_cluster::state::ClusterState;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::thread::Thread;
use std::time::Duration;

/// The pause before the primary is asked again for its term.
const PAUSE: Duration = Duration::from_millis(20);

/// The longest time for which the replica does nothing but wait for its disk.
const DISK_WAIT_MAX: Duration = Duration::from_millis(100);

pub(super) fn is_on(node: &Node) -> bool {
    node.cluster
        .as_deref()
        .is_some_and(|cluster| cluster.gate().is_on())
}

/// Waits until the primary reports a *term* (its period as the primary under lossless failover) that is not older than the last term this
/// replica knows. Returns that term, or `None` if the primary has lossless failover turned off. See rule 6 of `docs/lossless-protocol.md`.
pub(super) fn agree(node: &Node, wire: &mut Wire) -> io::Result<Option<Term>> {
    let Some(cluster) = &node.cluster else {
        return Ok(None);
    };
    if !is_on(node) && cluster.look(ClusterState::has_foreign_primary) {
        return Ok(None);
    }
    let offer = cluster.look(|state| format!("{}/{}", state.my_id(), state.known_term()));
    let line = loop {
        wire.send(&[&[b"REPLCONF", b"lossless", offer.as_bytes()]])?;
        let line = wire.line()?;
        if !line.starts_with(b"-TRYAGAIN") {
            break String::from_utf8_lossy(&line).into_owned();
        }
        std::thread::sleep(PAUSE);
    };
    let term = line.strip_prefix('+').and_then(Term::parse);
    if term.is_none() && is_on(node) && line != "+OFF" && !line.starts_with("-ERR Unrecognized") {
        return Err(io::Error::other(format!(
            "the primary does not tell its term: {}",
            line.escape_debug()
        )));
    }
    if !cluster.act(|state, _| state.accept_stream(term)) {
        return Err(io::Error::other(
            "the primary's term is out of date, so this replica keeps its data",
        ));
    }
    if term.is_none() && is_on(node) {
        tracing::warn!(
            "cluster-lossless is on here, but not at the primary: a failover may lose acknowledged writes"
        );
    }
    Ok(term)
}

/// Tells lossless failover that a full synchronisation changes this node's data. Call this before and after the synchronisation. Call it
/// with `deletes` set just before the old data is deleted, because the node no longer has all acknowledged writes then (rule 7 of
/// `docs/lossless-protocol.md`).
pub(super) fn note_full_sync(node: &Node, deletes: bool) {
    if let Some(cluster) = &node.cluster {
        // Do not report the deletion as a loss if this node is the primary of its shard and replicates from a server outside the cluster.
        // An administrator is then replacing the data on purpose, and the shard's replicas will copy the new data.
        let deletes = deletes
            && !node
                .replication
                .following
                .link()
                .is_some_and(|it| it.leaves_cluster());
        fsync_claim::withdraw(node);
        cluster.act(|state, _| state.note_full_sync(deletes));
    }
}

/// Tells lossless failover that a primary's snapshot has replaced this node's data. The caller must not have any slot locked.
pub(super) fn note_replaced(node: &Node) {
    if let Some(cluster) = &node.cluster {
        cluster.act(|state, _| state.note_replaced());
    }
}

/// The offset that this replica may acknowledge. With `appendfsync always` that is the offset on its disk, and `None` while the
/// disk is slow.
pub(super) fn offset_to_acknowledge(node: &Node) -> Option<u64> {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let (head, durable) = (node.keyspace.ring_head(), &node.files.append_log.durable);
    let is_ready = || !durable.is_awaited() || durable.has(head);
    let began = std::time::Instant::now();
    if !is_ready() {
        let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
        let mut reached = pin!(durable.until(head));
        while reached
            .as_mut()
            .poll(&mut Context::from_waker(&waker))
            .is_pending()
            && !is_ready()
        {
            std::thread::park_timeout(DISK_WAIT_MAX.checked_sub(began.elapsed())?);
        }
    }
    Some(head)
}
