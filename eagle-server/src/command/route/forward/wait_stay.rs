//! One stay of a [waiting](super::wait) client at another node: from sending its command to the end of the wait there.

use super::lane::{ForwardTarget, prefixed};
use super::wait::{MOVE_GRACE, StayOutcome, Waiting};
use crate::command::request::blocking::Abroad;
use crate::command::request::spec::Flags;
use crate::command::service::shards::patience;
use crate::node::Node;
use crate::session::{Answer, Arrival, Awaited, Waiter};
use bytes::Bytes;
use eagle_base::clock::until_after;
use eagle_cluster::proxy::{
    Dialect, Fate, ForwardedRequest, Link, Order, Redirection, encode_unblock, failure,
};
use eagle_cluster::route::UNBOUND;
use eagle_core::store::Kind;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout_at};

impl Waiting {
    /// Waits at one node.
    pub(super) async fn stay(&self, target: &ForwardTarget) -> StayOutcome {
        let time_max = patience(&self.thread);
        let until = Instant::now() + time_max;
        let is_read = self.entry.has(Flags::READONLY);
        let failed =
            |fate, why: &str| StayOutcome::Reply(failure(&target.name(), fate, is_read, why));
        let mut link = match target.link(&self.thread, self.dialect, until).await {
            Ok(link) => link,
            Err(why) => return failed(Fate::NotRun, &why),
        };
        if let Err(why) = link.passes_fence(until).await {
            self.thread.proxy.give_back(link);
            return failed(Fate::NotRun, &why);
        }
        self.thread.stats.forwards.add(1);
        // Register before sending, so that no CLIENT UNBLOCK or topology change is missed.
        let mut blocked = self.timeout.map(|_| self.register());
        let (bytes, mut skipped) = prefixed(target.asking, &self.request());
        match timeout_at(until, link.send(&bytes)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                self.abandon(link);
                return failed(Fate::Unknown, &error.to_string());
            }
            Err(_) => return failed(Fate::NotRun, "the node did not take it in time"),
        }
        // The owner has until the deadline, plus the proxy timeout. A wait without a deadline has no limit yet.
        let mut limit = self
            .deadline_ms
            .map(|deadline_ms| Instant::now() + until_after(deadline_ms) + time_max);
        let mut told: Option<Bytes> = None;
        loop {
            let far = Instant::now() + Duration::from_secs(24 * 3600);
            tokio::select! {
                biased;
                reply = link.receive() => match reply {
                    Ok(_) if skipped > 0 => skipped -= 1,
                    Ok(reply) => return self.arrived(target, link, reply, told).await,
                    Err(_) if told.as_ref().is_some_and(Bytes::is_empty) => return StayOutcome::Reply(Bytes::new()),
                    Err(error) => {
                        self.abandon(link);
                        return match told {
                            Some(told) if told.starts_with(b"-CLUSTERDOWN") => self.unanswered(told),
                            _ => failed(Fate::Unknown, &error.to_string()),
                        };
                    }
                },
                answer = notice(self, &mut blocked), if told.is_none() => {
                    if answer.is_empty() {
                        // The client has closed its sending side. If the link cannot do the same, reading from it fails too.
                        let _ = timeout_at(Instant::now() + MOVE_GRACE, link.close_sending_side()).await;
                        limit = Some(Instant::now() + time_max);
                    } else if answer.starts_with(b"-MOVED") {
                        match self.owner() {
                            Some(at) if at.peer() == target.peer() => {
                                blocked = Some(self.register());
                                continue;
                            }
                            _ if is_read => limit = Some(Instant::now() + MOVE_GRACE),
                            // Only the former owner knows whether it has popped an element.
                            _ => limit = Some(Instant::now() + time_max),
                        }
                    } else {
                        // The owner may have served the client just now. If the cluster is down, the owner may be the
                        // failed node.
                        let patience = match answer.starts_with(b"-CLUSTERDOWN") {
                            true => MOVE_GRACE,
                            false => time_max,
                        };
                        self.unblock(target, &link, Instant::now() + patience);
                        limit = Some(Instant::now() + patience);
                    }
                    told = Some(answer);
                }
                () = sleep_until(limit.unwrap_or(far)), if limit.is_some() => {
                    self.abandon(link);
                    return match told {
                        Some(told) if told.is_empty() => StayOutcome::Reply(told),
                        Some(told) if is_read && told.starts_with(b"-MOVED") => match self.owner() {
                            Some(owner) => StayOutcome::Sent(owner, told),
                            None => StayOutcome::Reply(Bytes::from(format!("-{UNBOUND}\r\n"))),
                        },
                        Some(told) if is_read || told.starts_with(b"-CLUSTERDOWN") => self.unanswered(told),
                        _ => failed(Fate::Unknown, "no answer in time"),
                    };
                }
            }
        }
    }

    /// This node's own reply to a wait that the owner has not ended. Plain CLUSTERDOWN would say that nothing was popped.
    fn unanswered(&self, told: Bytes) -> StayOutcome {
        const DOUBT: &[u8] = b"; whether the command was executed is unknown\r\n";
        StayOutcome::Reply(match self.entry.has(Flags::READONLY) {
            true => told,
            false => [told.trim_ascii_end(), DOUBT].concat().into(),
        })
    }

    /// Drops a link on which the owner has not answered. A write may still run at the owner.
    fn abandon(&self, link: Link) {
        if !self.entry.has(Flags::READONLY) {
            self.thread.proxy.abandon(link);
        }
    }

    /// Handles the owner's reply. `told` is the local reply, if this node has ended the wait.
    async fn arrived(
        &self,
        target: &ForwardTarget,
        link: Link,
        reply: Bytes,
        told: Option<Bytes>,
    ) -> StayOutcome {
        if told.is_none() {
            self.thread.proxy.give_back(link);
        } else {
            // Our CLIENT UNBLOCK may arrive only now, and would unblock the link's next client.
            drop(link);
        }
        let is_nothing = matches!(&reply[..], b"*-1\r\n" | b"$-1\r\n" | b"_\r\n");
        // TS.READ replies an array when it is unblocked. It takes nothing, so an error of this node can replace that.
        let is_replaced = |told: &[u8]| self.entry.has(Flags::READONLY) && told.starts_with(b"-");
        if let Some(told) = told
            && !told.starts_with(b"-MOVED")
            && (is_nothing || reply.starts_with(b"-UNBLOCKED") || is_replaced(&told))
        {
            return StayOutcome::Reply(told);
        }
        match Redirection::parse(&reply).map(|redirection| target.after(redirection)) {
            None => StayOutcome::Reply(reply),
            Some(next) => StayOutcome::Sent(next.unwrap_or_else(|| target.clone()), reply),
        }
    }

    /// Sends CLIENT UNBLOCK for `link` to the owner.
    fn unblock(&self, target: &ForwardTarget, link: &Link, until: Instant) {
        let ticket = Arc::new(Order::default()).ticket(0, Dialect::default());
        let bytes = encode_unblock(link.id());
        let (request, _) = ForwardedRequest::new(bytes, true, until, Dialect::default(), 0, ticket);
        self.thread.proxy.submit(target.peer(), request);
    }

    fn register(&self) -> Registered {
        let node = self.thread.node.clone();
        let owner = node.cluster.as_ref().and_then(|cluster| {
            let topology = cluster.topology();
            Some(topology.node(topology.owner(self.slot)?).id)
        });
        let arrival = Arrival {
            client: self.client.clone(),
            db: self.dialect.db,
            protocol: self.dialect.protocol,
            awaited: Awaited::kind(Kind::String),
            line: None,
            task: Box::new(Abroad {
                slot: self.slot,
                owner,
            }),
            deadline_ms: self.deadline_ms,
            keys: Vec::new(),
        };
        let (waiter, answer) = node.clients.blocked.add(node.keyspace.awaited(), arrival);
        Registered {
            node,
            waiter,
            answer,
        }
    }
}

/// An entry in this node's table of blocked clients.
struct Registered {
    node: Arc<Node>,
    waiter: Arc<Waiter>,
    answer: oneshot::Receiver<Answer>,
}

impl Drop for Registered {
    fn drop(&mut self) {
        if let Some(claim) = self.waiter.claim() {
            claim.leave(&self.node.clients.blocked, self.node.keyspace.awaited());
        }
    }
}

/// Completes when this node ends the wait. May be dropped before it completes and called again.
async fn notice(waiting: &Waiting, registered: &mut Option<Registered>) -> Bytes {
    let Some(registered) = registered else {
        return std::future::pending().await;
    };
    tokio::select! {
        Ok(answer) = &mut registered.answer => Bytes::from(answer.reply),
        refusal = waiting.denial() => refusal.into(),
    }
}
