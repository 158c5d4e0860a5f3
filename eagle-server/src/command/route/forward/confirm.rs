//! WAIT for writes that went to other nodes: each of these is asked how many of its replicas have them.

use super::lane::Lane;
use crate::cluster::proxy::Peer;
use crate::cluster::proxy::{Order, encode};
use crate::command::request::args::parse_integer;
use crate::command::request::blocking::wait_refusal;
use crate::command::request::context::Flow;
use crate::command::request::errors;
use crate::command::run::batch::Batch;
use crate::command::run::routing::{WAIT, dialect};
use crate::command::service::replication::ask_for_acks;
use crate::node::Thread;
use crate::session::{Routing, Session, WaitEnd};
use bytes::Bytes;
use eagle_core::resp::Protocol;
use eagle_core::text::integer;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The nodes are asked again after this time, and then after twice as long each time.
const REST_MIN: Duration = Duration::from_millis(1);
const REST_MAX: Duration = Duration::from_millis(50);

/// Replies how many replicas have the client's writes, wherever these went: the fewest of any node. `None`: no other node has
/// writes of this client, or the arguments are invalid. Then WAIT itself replies.
pub(in crate::command) fn confirm(
    batch: &Batch<'_>,
    session: &Session,
    protocol: Protocol,
    argv: &[&[u8]],
) -> Option<Flow> {
    if session.order.wrote_at().is_empty() {
        return None;
    }
    let &[_, wanted, timeout] = argv else {
        return None;
    };
    let wanted = parse_integer(wanted).ok()?;
    let timeout = u64::try_from(parse_integer(timeout).ok()?).ok()?;
    let timeout = (timeout > 0).then(|| Duration::from_millis(timeout));
    if session.order.under_way() > 0 {
        return Some(WAIT);
    }
    let written = session.order.wrote_here().then_some(session.written);
    // Nothing of it counts for the client's own order, which waits for the reply.
    let mut own = Session::new(session.info.clone(), &session.user);
    (own.db, own.authenticated, own.routing) = (session.db, true, Some(Routing::Proxy));
    let asker = Asker {
        thread: batch.thread.clone(),
        session: own,
        protocol,
        wanted,
        written,
        places: session.order.wrote_at(),
        order: session.order.clone(),
    };
    let mut unblocked = session.info.begin_wait();
    Some(Flow::Later(Box::pin(async move {
        let client = &asker.session.info;
        let mut enough = std::pin::pin!(asker.wait(timeout));
        loop {
            tokio::select! {
                reply = enough.as_mut() => return reply,
                Ok(why) = &mut unblocked => match why {
                    // Other nodes still have replicas that acknowledge.
                    WaitEnd::RoleChanged if written.is_none() => unblocked = client.begin_wait(),
                    why => match wait_refusal(&asker.thread, client, why) {
                        Some(error) => return error,
                        None => return asker.wait(Some(Duration::ZERO)).await,
                    },
                },
            }
        }
    })))
}

struct Asker {
    thread: Rc<Thread>,
    session: Session,
    protocol: Protocol,
    wanted: i64,
    /// The stream position behind what the client has written here, if it has.
    written: Option<u64>,
    places: Vec<(String, u16)>,
    order: Arc<Order>,
}

impl Asker {
    /// The reply once enough replicas have it all, or the time is up.
    async fn wait(&self, timeout: Option<Duration>) -> Vec<u8> {
        if self.written.is_some() && self.thread.node.following.is_replica() {
            return format!("-{}\r\n", errors::WAIT_ON_REPLICA.text()).into_bytes();
        }
        let (begun, mut rest) = (Instant::now(), REST_MIN);
        loop {
            let count = match self.count().await {
                Ok(count) => count,
                Err(error) => return error.to_vec(),
            };
            let left = timeout.map(|timeout| timeout.saturating_sub(begun.elapsed()));
            if count >= self.wanted || left == Some(Duration::ZERO) {
                return format!(":{count}\r\n").into_bytes();
            }
            tokio::time::sleep(left.unwrap_or(rest).min(rest)).await;
            rest = (rest * 2).min(REST_MAX);
        }
    }

    /// How many replicas have it all; or the error of a node that cannot say.
    async fn count(&self) -> Result<i64, Bytes> {
        let node = &self.thread.node;
        let mut fewest = i64::MAX;
        if let Some(written) = self.written {
            ask_for_acks(node, written);
            fewest = node.replicas.count_acked(written) as i64;
        }
        for place in &self.places {
            // A node counts from the last command of the connection, whatever that was.
            self.ask(place, &[b"PING"]).await;
            let wanted = self.wanted.to_string();
            let reply = self.ask(place, &[b"WAIT", wanted.as_bytes(), b"1"]).await;
            let count = reply
                .strip_prefix(b":")
                .and_then(|count| integer::parse_i64(count.trim_ascii_end()));
            let Some(count) = count else {
                // It has failed, or been replaced. The client hears of that once, and not for as long as it is connected.
                self.order.forget_writes_at(place);
                return Err(reply);
            };
            fewest = fewest.min(count);
        }
        Ok(fewest)
    }

    async fn ask(&self, (host, port): &(String, u16), words: &[&[u8]]) -> Bytes {
        loop {
            let flow = {
                let guard = self.thread.node.keyspace.pin();
                let lane = Lane {
                    peer: Peer { host, port: *port },
                    asking: false,
                    dialect: dialect(&self.session, self.protocol),
                    version: 0,
                };
                let batch = Batch::new(&self.thread, &guard);
                lane.send(&batch, &self.session, encode(words), true, |request| {
                    request
                })
            };
            match flow {
                Flow::Forwarded(reply) => return reply.await,
                _ => tokio::time::sleep(REST_MIN).await,
            }
        }
    }
}
