//! WAITAOF at another node, on a connection of its own.
//!
//! A node answers for all that it had written when the connection last sent a command. On a connection that many clients
//! share, that point moves on with every question, and under steady writes no sync ever catches up with it.

use crate::command::service::confirmation::{Reached, Wanted};
use crate::node::Thread;
use eagle_cluster::proxy::{Dialect, Peer, encode};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The longest single wait, so that a node that has silently gone is noticed.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Waits at `peer` for what it has written until now, at most for `left`. `None` if it cannot say.
pub(super) async fn await_sync(
    thread: &Thread,
    peer: Peer<'_>,
    wanted: Wanted,
    left: Option<Duration>,
) -> Option<Reached> {
    let config = thread.node.config.snapshot();
    let patience = Duration::from_millis(config.cluster.cluster_proxy_timeout);
    let in_use_max = config.cluster.cluster_proxy_dedicated_connections as usize;
    drop(config);
    let (wait, begun) = (
        left.map_or(WAIT_MAX, |left| left.min(WAIT_MAX)),
        Instant::now(),
    );
    let link = thread.proxy.take_link(
        peer,
        Dialect::default(),
        in_use_max,
        begun + wait.min(patience),
    );
    let mut link = link.await.ok()?;
    let words = wanted.words(wait);
    let words: Vec<&[u8]> = words.iter().map(String::as_bytes).collect();
    let asking = async {
        link.send(&[encode(&[b"INFO", b"server"]), encode(&words)].concat())
            .await?;
        std::io::Result::Ok((link.receive().await?, link.receive().await?))
    };
    let (info, reply) = timeout_at(begun + wait + patience, asking)
        .await
        .ok()?
        .ok()?;
    thread.proxy.give_back(link);
    // Redis and Valkey answer only for the connection's own writes, and this one has made none.
    memchr::memmem::find(&info, b"eagledb_version:")?;
    wanted.read_reply(&reply)
}
