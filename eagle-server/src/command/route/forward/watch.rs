//! WATCH of keys that another node serves, and the EXEC that follows it on the same connection.

use super::lane::{ForwardTarget, SHUTTING_DOWN, prefixed};
use super::owner::TRY_AGAIN_DELAY;
use crate::command::request::context::Flow;
use crate::command::request::errors::CommandError;
use crate::command::request::namespace;
use crate::command::route::dispatch::Dispatch;
use crate::command::run::batch::Batch;
use crate::command::run::routing::{WAIT, watched_elsewhere};
use crate::node::Thread;
use crate::session::{Session, WatchedElsewhere};
use bytes::Bytes;
use eagle_cluster::proxy::{
    Answered, Dialect, EXEC_ABORTED, Fate, Link, Redirection, encode, failure,
};
use eagle_core::resp::Writer;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// The error for keys that are watched at one node and used at another.
pub(super) fn watched_apart(session: &Session) -> CommandError {
    let place = if session.watched.is_empty() {
        "another node"
    } else {
        "this node"
    };
    CommandError::owned(format!(
        "ERR cluster-routing proxy: keys of {place} are watched, and this key is served by a different one; WATCH and \
         the transaction must be at one node"
    ))
}

impl Dispatch<'_, '_> {
    /// WATCH of keys that another node serves.
    pub(super) fn watch(&mut self, target: ForwardTarget) -> Result<Flow, CommandError> {
        let (dialect, session, request) = (self.dialect(), &mut *self.session, self.request);
        let (entry, argv, slots) = (request.entry, request.argv, request.slots());
        if !session.watched.is_empty() {
            return Err(watched_apart(session));
        }
        if let Some(watched) = watched_elsewhere(session)
            && !watched.leads_to(&target.host, target.port)
        {
            if !slots.iter().any(|slot| watched.covers(*slot)) {
                return Err(watched_apart(session));
            }
            watched.set_moved();
        }
        if session.order.under_way() > 0 {
            return Ok(WAIT);
        }
        let watched = session.watched_elsewhere.get_or_insert_default().clone();
        let sent = Watched::new(self.batch, watched, dialect);
        let request = encode(&namespace::said(session.namespace(), entry, argv));
        let keys = argv.len() - 1;
        let info = session.info.clone();
        Ok(Flow::Later(Box::pin(async move {
            let reply = sent.watch(request, target, &slots, keys).await;
            info.set_watching(sent.watched.keys());
            reply.into()
        })))
    }
}

/// A request on the connection that watches.
pub(super) struct Watched {
    thread: Rc<Thread>,
    watched: Arc<WatchedElsewhere>,
    dialect: Dialect,
    until: Instant,
}

impl Watched {
    pub(super) fn new(
        batch: &Batch<'_>,
        watched: Arc<WatchedElsewhere>,
        dialect: Dialect,
    ) -> Watched {
        batch.thread.stats.forwards.add(1);
        Watched {
            thread: batch.thread.clone(),
            watched,
            dialect,
            until: Instant::now()
                + Duration::from_millis(batch.config.cluster.cluster_proxy_timeout),
        }
    }

    /// Sends WATCH, and follows redirections.
    async fn watch(
        &self,
        request: Bytes,
        mut target: ForwardTarget,
        slots: &[u16],
        keys: usize,
    ) -> Bytes {
        if self.watched.has_moved() {
            return Bytes::from_static(b"+OK\r\n");
        }
        loop {
            let failed = |why: &str| failure(&target.name(), Fate::NotRun, false, why);
            let mut link = match self.watched.take() {
                Some(link) => link,
                None => match target.link(&self.thread, self.dialect, self.until).await {
                    Ok(link) => link,
                    Err(why) => return failed(&why),
                },
            };
            let reply = match link.passes_fence(self.until).await {
                Ok(()) => self.ask(&mut link, target.asking, &request, 1).await,
                Err(why) => Err(io::Error::other(why)),
            };
            let reply = match reply {
                Ok(mut replies) => replies.pop().unwrap_or_default(),
                // Earlier watches on the link are lost with it.
                Err(error) => {
                    if self.watched.is_active() {
                        self.watched.set_moved();
                    }
                    return failed(&error.to_string());
                }
            };
            let next = match Redirection::parse(&reply).map(|redirection| target.after(redirection))
            {
                Some(Some(next)) => next,
                Some(None) if Instant::now() + TRY_AGAIN_DELAY < self.until => {
                    self.watched.put(link);
                    sleep(TRY_AGAIN_DELAY).await;
                    continue;
                }
                _ => {
                    if reply.starts_with(b"+") {
                        self.watched.add(slots, keys);
                    }
                    if self.watched.is_active() {
                        self.watched.put(link);
                    } else {
                        self.thread.proxy.give_back(link);
                    }
                    return reply;
                }
            };
            if self.watched.is_active() {
                // This key is no longer at the node that has the keys watched before.
                self.watched.put(link);
                self.watched.set_moved();
                return Bytes::from_static(b"+OK\r\n");
            }
            self.thread.proxy.give_back(link);
            if Instant::now() >= self.until {
                return failed("redirected too often");
            }
            target = next;
        }
    }

    /// Sends the transaction and reads `answers` replies, the last of which is EXEC's.
    pub(super) async fn exec(&self, bytes: Bytes, answers: usize, asking: bool) -> Bytes {
        let Some(mut link) = self.watched.take() else {
            return Bytes::from_static(SHUTTING_DOWN);
        };
        let name = link.name();
        let ready = match link.is_alive() {
            true => link.passes_fence(self.until).await,
            false => Err("the connection that watched keys is lost".to_owned()),
        };
        if let Err(why) = ready {
            let why = failure(&name, Fate::NotRun, false, &why);
            return [EXEC_ABORTED, &why[1..]].concat().into();
        }
        let replies = match self.ask(&mut link, asking, &bytes, answers).await {
            Ok(replies) => replies,
            Err(error) => {
                self.thread.proxy.abandon(link);
                return failure(&name, Fate::Unknown, false, &error.to_string());
            }
        };
        self.thread.proxy.give_back(link);
        let mut answered = Answered::default();
        let mut reply = Bytes::new();
        for answer in replies {
            if let Some(last) = answered.take(answers, answer) {
                reply = last;
            }
        }
        match Redirection::parse(&reply) {
            // The slot has moved or is moving, and the node has forgotten what was watched.
            Some(_) => {
                let mut out = Writer::new(self.dialect.protocol);
                out.null_array();
                out.take()
            }
            _ => reply,
        }
    }

    /// Sends requests, and returns their `count` replies. SELECT goes before them if the client's database has changed.
    async fn ask(
        &self,
        link: &mut Link,
        asking: bool,
        requests: &[u8],
        count: usize,
    ) -> io::Result<Vec<Bytes>> {
        let (mut bytes, mut skipped) = prefixed(asking, requests);
        if let Some(select) = link.select(self.dialect.db) {
            (bytes, skipped) = ([&select[..], &bytes[..]].concat(), skipped + 1);
        }
        let exchange = async {
            link.send(&bytes).await?;
            let mut replies = Vec::with_capacity(skipped + count);
            for _ in 0..skipped + count {
                replies.push(link.receive().await?);
            }
            Ok(replies.split_off(skipped))
        };
        timeout_at(self.until, exchange)
            .await
            .unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, "no answer in time")))
    }
}
