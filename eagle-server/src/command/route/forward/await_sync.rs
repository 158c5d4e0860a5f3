//! WAITAOF at another node, on a connection of its own.
//!
//! WAITAOF covers all that a node had written when the connection last sent a command. On a connection that many
//! clients share, that offset advances with every command, and under steady writes no sync ever catches up with it.

use super::lane::links_max;
use crate::command::service::confirmation::{Reached, Wanted};
use crate::command::service::shards::{Call, patience};
use crate::node::Thread;
use eagle_cluster::proxy::{Dialect, Peer, encode};
use std::time::Duration;
use tokio::time::Instant;

/// The longest single wait, so that a node that has silently gone is noticed.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Waits at most for `left` until `peer` has synced its writes so far. `None` if the peer gives no usable answer.
pub(super) async fn await_sync(
    thread: &Thread,
    peer: Peer<'_>,
    wanted: Wanted,
    left: Option<Duration>,
) -> Option<Reached> {
    let wait = left.map_or(WAIT_MAX, |left| left.min(WAIT_MAX));
    let (begun, patience) = (Instant::now(), patience(thread));
    let call = Call {
        in_use_max: links_max(thread),
        ends_by: begun + wait + patience,
        ..Call::new(peer, Dialect::default(), begun + wait.min(patience))
    };
    let words = wanted.words(wait);
    let words: Vec<&[u8]> = words.iter().map(String::as_bytes).collect();
    let requests = [encode(&[b"INFO", b"server"]), encode(&words)];
    let [info, reply] = call.run(&thread.proxy, requests).await.ok()?;
    // Redis and Valkey answer only for the connection's own writes, and this one has made none.
    memchr::memmem::find(&info, b"eagledb_version:")?;
    wanted.read_reply(&reply)
}
