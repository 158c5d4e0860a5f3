//! WAIT and WAITAOF for writes that went to other nodes: each of these is asked how many of its replicas have them.

use super::await_sync::await_sync;
use super::lane::Lane;
use crate::command::request::blocking::wait_refusal;
use crate::command::request::context::Flow;
use crate::command::route::dispatch::Dispatch;
use crate::command::run::batch::Batch;
use crate::command::run::routing::{WAIT, dialect};
use crate::command::service::confirmation::{Reached, Wanted};
use crate::command::service::replication::primary::ask_for_acks;
use crate::node::Thread;
use crate::session::{Routing, Session, WaitEnd};
use bytes::Bytes;
use eagle_cluster::proxy::Peer;
use eagle_cluster::proxy::{Order, encode};
use eagle_core::resp::Protocol;
use std::convert::identity;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The nodes are asked again after this time, and then after twice as long each time.
const REST_MIN: Duration = Duration::from_millis(1);
const REST_MAX: Duration = Duration::from_millis(50);

impl Dispatch<'_, '_> {
    /// Replies how many replicas have the client's writes, wherever these went: the fewest of any node. `None`: no other node has
    /// writes of this client, or the arguments are invalid. Then WAIT itself replies.
    pub fn confirm(&self) -> Option<Flow> {
        let (session, argv) = (&*self.session, self.request.argv);
        if session.order.wrote_at().is_empty() {
            return None;
        }
        let (wanted, timeout) = Wanted::parse(&argv[1..], eagle_base::clock::unix_ms()).ok()?;
        if session.order.under_way() > 0 {
            return Some(WAIT);
        }
        let written = session.order.wrote_here().then_some(session.written);
        // A separate session: these queries must not count in the client's own request order, which waits for the reply.
        let mut own = Session::new(session.info.clone(), &session.user);
        (own.db, own.authenticated, own.routing) = (session.db, true, Some(Routing::Proxy));
        let asker = Asker {
            thread: self.batch.thread.clone(),
            session: own,
            protocol: self.out.protocol(),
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
}

struct Asker {
    thread: Rc<Thread>,
    session: Session,
    protocol: Protocol,
    wanted: Wanted,
    /// The stream position behind what the client has written here, if it has.
    written: Option<u64>,
    places: Vec<(String, u16)>,
    order: Arc<Order>,
}

impl Asker {
    /// Returns the reply once enough replicas have all of the client's writes, or the timeout has passed.
    async fn wait(&self, timeout: Option<Duration>) -> Vec<u8> {
        let (begun, mut rest) = (Instant::now(), REST_MIN);
        let left = || timeout.map(|timeout| timeout.saturating_sub(begun.elapsed()));
        loop {
            if let Some(error) = self
                .written
                .and_then(|_| self.wanted.refusal(&self.thread.node))
            {
                return format!("-{}\r\n", error.text()).into_bytes();
            }
            let reached = match self.count(left).await {
                Ok(reached) => reached,
                Err(error) => return error.to_vec(),
            };
            let left = left();
            if self.wanted.is_met_by(reached) || left == Some(Duration::ZERO) {
                return self.wanted.reply(reached);
            }
            tokio::time::sleep(left.unwrap_or(rest).min(rest)).await;
            rest = (rest * 2).min(REST_MAX);
        }
    }

    /// The lowest counts of all nodes that the client wrote to, or a node's error. `left` gives the time left to wait
    /// for a sync.
    async fn count(&self, left: impl Fn() -> Option<Duration>) -> Result<Reached, Bytes> {
        let (node, wanted) = (&self.thread.node, self.wanted);
        if let Some(written) = self.written.filter(|_| wanted.replicas() > 0) {
            ask_for_acks(node, written);
        }
        let words = wanted.words(Duration::ZERO);
        let words: Vec<&[u8]> = words.iter().map(String::as_bytes).collect();
        let mut least = Reached::ALL;
        for place in &self.places {
            // A node counts from the last command of the connection, whatever that was.
            self.ask(place, &[b"PING"]).await;
            let reply = self.ask(place, &words).await;
            let Some(mut reached) = wanted.read_reply(&reply) else {
                // The node has failed or been replaced. The client gets that error once, not on every later WAIT.
                if !wanted.is_beyond(&reply) {
                    self.order.forget_writes_at(place);
                }
                return Err(reply);
            };
            if matches!(wanted, Wanted::Synced { .. }) && !wanted.is_met_by(reached) {
                let peer = Peer {
                    host: &place.0,
                    port: place.1,
                };
                reached = await_sync(&self.thread, peer, wanted, left())
                    .await
                    .unwrap_or(reached);
            }
            least = least.least(reached);
        }
        Ok(self
            .written
            .map_or(least, |written| least.least(wanted.reached(node, written))))
    }

    async fn ask(&self, (host, port): &(String, u16), words: &[&[u8]]) -> Bytes {
        loop {
            let flow = {
                let guard = self.thread.node.keyspace.pin();
                let lane = Lane {
                    peer: Peer { host, port: *port },
                    dialect: dialect(&self.session, self.protocol),
                    routes: 0,
                };
                let batch = Batch::new(&self.thread, &guard);
                lane.send(&batch, &self.session, encode(words), true, identity)
            };
            match flow {
                Flow::Forwarded(reply) => return reply.await,
                _ => tokio::time::sleep(REST_MIN).await,
            }
        }
    }
}
