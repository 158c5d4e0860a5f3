//! Commands with keys of several nodes: split by slot, run part by part, and their replies merged.
//!
//! Each part takes the path of any command, here or to another node. As with any client that splits for itself, the whole is
//! not atomic: if a part fails its error is the reply and the other parts have taken effect. If this node has all keys, the
//! command is not split.
//!
//! The keys of one slot stay together, or other clients would see half of the change. While a slot migrates, its keys
//! may be spread over two nodes. The command waits for the migration, but only for a limited time, as the migrating
//! tool may have stopped. Then the command runs key by key, unless a key by itself may have to wait too.

use super::flows::{alone_if, in_turn, reply_of};
use super::merge::merge_all;
use crate::command::gate::run_late_part;
use crate::command::request::Request;
use crate::command::request::confirmation::Confirmation;
use crate::command::request::context::Flow;
use crate::command::request::forwarding::Merge;
use crate::command::request::spec::{Flags, Traits};
use crate::command::request::table::Entry;
use crate::command::route::dispatch::Dispatch;
use crate::command::route::execute::execute;
use crate::command::run::batch::Batch;
use crate::command::run::routing::{WAIT, WAIT_MILLIS};
use crate::node::Thread;
use crate::session::{Routing, Session};
use bytes::Bytes;
use eagle_cluster::proxy::Redirection;
use eagle_core::resp::{Protocol, Writer};
use eagle_core::store::key_slot;
use futures_util::FutureExt;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// How long a command waits for the keys of a slot to be on one node, before it runs key by key.
const MOVE_WAIT_MAX: Duration = Duration::from_secs(1);

/// One slot's share of a command, or one key's.
#[derive(Debug, PartialEq, Eq)]
struct Part {
    argv: Vec<Bytes>,
    /// Which of the command's keys these are.
    keys: Vec<usize>,
}

/// Groups the keys by the result of `place`. `None` if there is only one part. A command whose arguments do not divide
/// evenly is left to its handler, which rejects it. The first `leading` words, which include the name, and the last
/// `shared` ones go to every part.
fn parts_of<'k, P: Ord>(
    argv: &[&'k [u8]],
    (leading, words, shared): (usize, usize, usize),
    place: impl Fn(&'k [u8]) -> P,
) -> Option<Vec<Part>> {
    let (head, rest) = argv.split_at_checked(leading)?;
    let (rest, shared) = rest.split_at(rest.len().checked_sub(shared)?);
    if !rest.len().is_multiple_of(words) {
        return None;
    }
    let mut parts: BTreeMap<P, Part> = BTreeMap::new();
    for (index, group) in rest.chunks(words).enumerate() {
        let part = parts.entry(place(group[0])).or_insert_with(|| Part {
            argv: owned(head),
            keys: Vec::new(),
        });
        part.keys.push(index);
        part.argv.extend(owned(group));
    }
    for part in parts.values_mut() {
        part.argv.extend(owned(shared));
    }
    (parts.len() > 1).then(|| parts.into_values().collect())
}

/// The words before the first key, as the index of FT.MGET is; the `words` of each key; and those after the last key's, as the path of
/// JSON.MGET is.
fn layout(entry: &Entry, words: usize) -> (usize, usize, usize) {
    let (first, last, _) = entry.command.legacy_range();
    let count = |words| usize::try_from(words).unwrap_or(0);
    (count(first), words, count(-last - 1))
}

impl Dispatch<'_, '_> {
    /// Runs a command part by part, in which `words` arguments belong to each key. `None` if it can run as a whole.
    pub fn split(&mut self, words: usize, merge: Merge) -> Option<Flow> {
        let (request, slots) = (self.request, self.request.slots());
        let topology = self.batch.thread.topology(self.cluster());
        if slots.iter().all(|slot| topology.is_settled(*slot)) {
            return None;
        }
        if slots.len() > 1
            && let Some(parts) = parts_of(request.argv, layout(request.entry, words), key_slot)
        {
            return Some(self.run_parts(parts, merge));
        }
        // A hurried session is that of `run_in_motion`, so it must not go there again.
        if !topology.is_open(request.first_slot()?)
            || self.session.order.is_hurried()
            || request.is(Traits::FOLLOWS_RULES)
        {
            return None;
        }
        self.run_in_motion(words, merge)
    }

    /// Runs the parts of a command, one for each slot.
    fn run_parts(&mut self, parts: Vec<Part>, merge: Merge) -> Flow {
        let (batch, session) = (&mut *self.batch, &mut *self.session);
        let (entry, protocol) = (self.request.entry, self.out.protocol());
        let merged = merge_parts(entry, merge, &parts);
        let (mut replies, mut is_ready, mut has_own_part) = (Vec::new(), true, false);
        let mut scratch = Writer::new(protocol);
        let mut hold = None;
        session.order.split(true);
        for part in &parts {
            let words = by_ref(&part.argv);
            let request = Request::read(&batch.thread.node, &mut batch.known, entry, &words);
            let flow = execute(batch, session, &mut scratch, &request);
            has_own_part |= matches!(flow, Flow::Done | Flow::Later(_));
            is_ready &= matches!(flow, Flow::Done);
            match reply_of(flow, &mut scratch) {
                Ok(reply) => replies.push(reply),
                Err(why) => {
                    hold = Some(why);
                    break;
                }
            }
        }
        session.order.split(false);
        // Nothing has happened yet, so the whole may be run again.
        if let Some(hold) = hold.filter(|_| replies.is_empty()) {
            return Flow::Paused(hold);
        }
        if is_ready {
            // Every part was this node's own.
            let done = in_turn(replies).now_or_never().unwrap_or_default();
            self.out.raw(&merged(&done));
            return Flow::Done;
        }
        let own = has_own_part.then(|| Confirmation::of(batch.thread, session));
        // The part that had to wait, and those behind it.
        let late = Vec::from_iter(parts.into_iter().skip(replies.len()));
        let late = hold.map(|_| {
            self.run_aside(async move |thread, session| {
                run_each(thread, session, protocol, entry, &late).await
            })
        });
        let flow = Flow::Forwarded(Box::pin(async move {
            let mut done = in_turn(replies).await;
            if let Some(late) = late {
                done.extend(late.await.unwrap_or_else(|| vec![BROKEN_OFF]));
            }
            if let Some(own) = own {
                own.given().await;
            }
            merged(&done)
        }));
        alone_if(entry.has(Flags::WRITE), flow)
    }

    /// Runs a command with keys of a migrating slot; `None` if it has only one key.
    fn run_in_motion(&self, words: usize, merge: Merge) -> Option<Flow> {
        let (entry, argv, protocol) = (self.request.entry, self.request.argv, self.out.protocol());
        if self.session.order.under_way() > 0 {
            return Some(WAIT);
        }
        let parts = parts_of(argv, layout(entry, words), |key| key)?;
        let whole = owned(argv);
        let time_max = Duration::from_millis(self.batch.config.cluster.cluster_proxy_timeout);
        let until = Instant::now() + time_max.min(MOVE_WAIT_MAX);
        let reply = self.run_aside(async move |thread, session| {
            session.order.await_moves_until(until);
            let reply = run_alone(thread, session, protocol, entry, &whole).await;
            if !matches!(Redirection::parse(&reply), Some(Redirection::TryAgain)) {
                return reply;
            }
            let replies = run_each(thread, session, protocol, entry, &parts).await;
            merge_parts(entry, merge, &parts)(&replies)
        });
        let flow = Flow::Forwarded(Box::pin(async { reply.await.unwrap_or(BROKEN_OFF) }));
        Some(alone_if(entry.has(Flags::WRITE), flow))
    }

    /// Runs `work` after the client's earlier requests, and before its later ones. The result is `None` if the task was ended.
    fn run_aside<T: 'static>(
        &self,
        work: impl AsyncFnOnce(&Rc<Thread>, &mut Session) -> T + 'static,
    ) -> Pin<Box<dyn Future<Output = Option<T>>>> {
        let (thread, client) = (self.batch.thread.clone(), &*self.session);
        let order = client.order.clone();
        let ticket = order.ticket(0, self.dialect());
        ticket.disturb();
        // A separate session: the client's own stays in use, and its requests wait for the ticket.
        let mut session = Session::new(client.info.clone(), &client.user);
        session.db = client.db;
        session.lossless = client.lossless;
        session.authenticated = true;
        session.routing = Some(Routing::Proxy);
        session.is_part = true;
        let task = tokio::task::spawn_local(async move {
            while order.under_way() > 1 {
                tokio::time::sleep(Duration::from_millis(WAIT_MILLIS)).await;
            }
            let done = work(&thread, &mut session).await;
            drop(ticket);
            (done, Confirmation::of(&thread, &session))
        });
        Box::pin(async {
            let (done, confirmation) = task.await.ok()?;
            confirmation.given().await;
            Some(done)
        })
    }
}

/// Clients repeat a command after TRYAGAIN, so that is never the reply to a write of which a part has taken effect.
fn merge_parts(
    entry: &'static Entry,
    merge: Merge,
    parts: &[Part],
) -> impl FnOnce(&[Bytes]) -> Bytes + use<> {
    let keys = parts.iter().map(|part| part.keys.clone()).collect();
    move |replies| {
        let reply = merge_all(merge, keys)(replies);
        let has_written =
            || entry.has(Flags::WRITE) && replies.iter().any(|part| !part.starts_with(b"-"));
        match reply.strip_prefix(b"-TRYAGAIN").filter(|_| has_written()) {
            Some(cause) => [b"-ERR only a part of the keys was written:", cause]
                .concat()
                .into(),
            None => reply,
        }
    }
}

pub(super) fn by_ref(words: &[Bytes]) -> Vec<&[u8]> {
    words.iter().map(|word| &word[..]).collect()
}

pub(super) fn owned(words: &[&[u8]]) -> Vec<Bytes> {
    Vec::from_iter(words.iter().map(|word| Bytes::copy_from_slice(word)))
}

const BROKEN_OFF: Bytes = Bytes::from_static(b"-ERR a part of the command was broken off\r\n");

async fn run_each(
    thread: &Rc<Thread>,
    session: &mut Session,
    protocol: Protocol,
    entry: &'static Entry,
    parts: &[Part],
) -> Vec<Bytes> {
    let mut replies = Vec::with_capacity(parts.len());
    for part in parts {
        replies.push(run_alone(thread, session, protocol, entry, &part.argv).await);
    }
    replies
}

/// Runs a command in a separate session, and retries it while it is paused. The caller must await the session's [`Confirmation`].
pub(super) async fn run_alone(
    thread: &Rc<Thread>,
    session: &mut Session,
    protocol: Protocol,
    entry: &'static Entry,
    argv: &[Bytes],
) -> Bytes {
    loop {
        let mut out = Writer::new(protocol);
        let earlier_ticket = session.ticket.get();
        // The pin of the epoch must not outlast a wait.
        let flow = {
            let guard = thread.node.keyspace.pin();
            let mut batch = Batch::new(thread, &guard);
            let words = by_ref(argv);
            let request = Request::read(&thread.node, &mut batch.known, entry, &words);
            run_late_part(&mut batch, session, &mut out, &request)
        };
        if !matches!(flow, Flow::Done | Flow::Later(_)) {
            // The command has read nothing here, or its answer is confirmed when it is served.
            session.ticket.set(earlier_ticket);
        }
        match reply_of(flow, &mut out) {
            Ok(reply) => return reply.await,
            Err(hold) => tokio::time::sleep(Duration::from_millis(hold.wait_ms)).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_split_by_slot() {
        assert_eq!(
            parts_of(&[b"DEL", b"{a}1", b"{a}2"], (1, 1, 0), key_slot),
            None
        );
        assert_eq!(
            parts_of(&[b"MSET", b"foo", b"1", b"bar"], (1, 2, 0), key_slot),
            None
        );
        let argv: [&[u8]; 7] = [b"MSET", b"foo", b"1", b"bar", b"2", b"foo", b"3"];
        let parts = parts_of(&argv, (1, 2, 0), key_slot).expect("two slots");
        let words = |list: &[&'static [u8]]| list.iter().map(|w| Bytes::from_static(w)).collect();
        let expected = [
            Part {
                argv: words(&[b"MSET", b"bar", b"2"]),
                keys: vec![1],
            },
            Part {
                argv: words(&[b"MSET", b"foo", b"1", b"foo", b"3"]),
                keys: vec![0, 2],
            },
        ];
        assert_eq!(parts, expected);
        let together: [&[u8]; 4] = [b"DEL", b"{a}1", b"{a}2", b"{a}1"];
        let parts = parts_of(&together, (1, 1, 0), |key| key).expect("two keys");
        let keys: Vec<_> = parts.iter().map(|part| &part.keys[..]).collect();
        assert_eq!(keys, [&[0, 2][..], &[1]]);
    }
}
