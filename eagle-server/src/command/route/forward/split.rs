//! Commands with keys of several nodes: split by slot, run part by part, and their replies merged.
//!
//! Each part takes the path of any command, here or to another node. As with any client that splits for itself, the whole is
//! not atomic: if a part fails its error is the reply and the other parts have taken effect. If this node has all keys, the
//! command is not split.
//!
//! The keys of one slot stay together, or other clients would see half of the change. While a slot migrates, its keys
//! may be spread over two nodes. The command waits for the migration, but only for a limited time, as the migrating
//! tool may have stopped. Then the command runs key by key, unless a key by itself may have to wait too.

use super::flows::alone;
use super::merge::merge_all;
use crate::command::gate::run_late_part;
use crate::command::request::Request;
use crate::command::request::confirmation::Confirmation;
use crate::command::request::context::Flow;
use crate::command::request::forwarding::Merge;
use crate::command::request::spec::{Flags, Traits};
use crate::command::request::table::Entry;
use crate::command::route::execute::execute;
use crate::command::run::batch::Batch;
use crate::command::run::routing::{WAIT, WAIT_MILLIS, dialect};
use crate::node::Thread;
use crate::session::{Routing, Session};
use bytes::Bytes;
use eagle_cluster::Cluster;
use eagle_cluster::proxy::{Order, Redirection};
use eagle_core::resp::{Protocol, Writer};
use eagle_core::store::key_slot;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a command waits for the keys of a slot to be on one node, before it runs key by key.
const MOVE_WAIT_MAX: Duration = Duration::from_secs(1);

type Pending = Pin<Box<dyn Future<Output = Bytes>>>;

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
            argv: head
                .iter()
                .map(|word| Bytes::copy_from_slice(word))
                .collect(),
            keys: Vec::new(),
        });
        part.keys.push(index);
        part.argv
            .extend(group.iter().map(|word| Bytes::copy_from_slice(word)));
    }
    for part in parts.values_mut() {
        part.argv
            .extend(shared.iter().map(|word| Bytes::copy_from_slice(word)));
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

/// Runs a command part by part, in which `words` arguments belong to each key. `None` if it can run as a whole.
pub(in crate::command) fn split(
    cluster: &Cluster,
    batch: &mut Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    request: &Request<'_>,
    words: usize,
    merge: Merge,
) -> Option<Flow> {
    let (topology, slots) = (batch.thread.topology(cluster), request.slots());
    if slots.iter().all(|slot| topology.is_settled(*slot)) {
        return None;
    }
    if slots.len() > 1
        && let Some(parts) = parts_of(request.argv, layout(request.entry, words), key_slot)
    {
        return Some(run_parts(batch, session, out, request.entry, parts, merge));
    }
    // A hurried session is that of `run_in_motion`, so it must not go there again.
    if !topology.is_open(request.first_slot()?)
        || session.order.is_hurried()
        || request.is(Traits::FOLLOWS_RULES)
    {
        return None;
    }
    run_in_motion(batch, session, out.protocol(), request, words, merge)
}

/// Runs the parts of a command, one for each slot.
fn run_parts(
    batch: &mut Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    entry: &'static Entry,
    parts: Vec<Part>,
    merge: Merge,
) -> Flow {
    let protocol = out.protocol();
    let keys: Vec<Vec<usize>> = parts.iter().map(|part| part.keys.clone()).collect();
    let mut replies: Vec<Pending> = Vec::new();
    let mut is_ready = true;
    let mut has_own_part = false;
    let mut scratch = Writer::new(protocol);
    let mut parts = parts.into_iter();
    let mut late = Vec::new();
    session.order.split(true);
    for part in parts.by_ref() {
        let words = by_ref(&part.argv);
        let request = Request::read(&batch.thread.node, &mut batch.known, entry, &words);
        let flow = execute(batch, session, &mut scratch, &request);
        has_own_part |= matches!(flow, Flow::Done | Flow::Later(_));
        match flow {
            Flow::Done => replies.push(Box::pin(std::future::ready(scratch.take()))),
            Flow::Forwarded(reply) => {
                is_ready = false;
                replies.push(reply);
            }
            Flow::Later(reply) => {
                is_ready = false;
                replies.push(Box::pin(async { Bytes::from(reply.await) }));
            }
            Flow::Blocked(blocked) => {
                is_ready = false;
                replies.push(Box::pin(async {
                    Bytes::from(blocked.answer().await.reply)
                }));
            }
            Flow::Replica(_) => unreachable!("only SYNC and PSYNC make replicas"),
            // Nothing has happened yet, so the whole may be run again.
            paused @ Flow::Paused { .. } if replies.is_empty() => {
                session.order.split(false);
                return paused;
            }
            Flow::Paused { .. } => {
                late.push(part);
                break;
            }
        }
    }
    session.order.split(false);
    late.extend(parts);
    let merged = merge_parts(entry, merge, keys);
    if is_ready && late.is_empty() {
        // Every part was this node's own.
        let done: Vec<Bytes> = replies.into_iter().filter_map(ready).collect();
        out.raw(&merged(&done));
        return Flow::Done;
    }
    let late = (!late.is_empty()).then(|| run_late(batch, session, protocol, entry, late));
    let own = has_own_part.then(|| Confirmation::of(batch.thread, session));
    let flow = Flow::Forwarded(Box::pin(async move {
        let mut done = Vec::with_capacity(replies.len());
        for reply in replies {
            done.push(reply.await);
        }
        if let Some(late) = late {
            done.extend(late.await);
        }
        if let Some(own) = own {
            own.given().await;
        }
        merged(&done)
    }));
    match entry.has(Flags::WRITE) {
        true => alone(flow),
        false => flow,
    }
}

/// Clients repeat a command after TRYAGAIN, so that is never the reply to a write of which a part has taken effect.
fn merge_parts(
    entry: &'static Entry,
    merge: Merge,
    keys: Vec<Vec<usize>>,
) -> impl FnOnce(&[Bytes]) -> Bytes {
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

pub(super) fn ready(reply: Pending) -> Option<Bytes> {
    let mut reply = reply;
    let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
    match reply.as_mut().poll(&mut cx) {
        std::task::Poll::Ready(bytes) => Some(bytes),
        std::task::Poll::Pending => None,
    }
}

/// Runs a command with keys of a migrating slot; `None` if it has only one key.
fn run_in_motion(
    batch: &Batch<'_>,
    session: &Session,
    protocol: Protocol,
    request: &Request<'_>,
    words: usize,
    merge: Merge,
) -> Option<Flow> {
    let (entry, argv) = (request.entry, request.argv);
    if session.order.under_way() > 0 {
        return Some(WAIT);
    }
    let parts = parts_of(argv, layout(entry, words), |key| key)?;
    let whole: Vec<Bytes> = argv
        .iter()
        .map(|word| Bytes::copy_from_slice(word))
        .collect();
    let time_max = Duration::from_millis(batch.config.cluster.cluster_proxy_timeout);
    let until = Instant::now() + time_max.min(MOVE_WAIT_MAX);
    let reply = run_aside(batch, session, protocol, async move |thread, session| {
        session.order.await_moves_until(until);
        let reply = run_alone(thread, session, protocol, entry, &whole).await;
        if !matches!(Redirection::parse(&reply), Some(Redirection::TryAgain)) {
            return reply;
        }
        let keys = parts.iter().map(|part| part.keys.clone()).collect();
        let mut replies = Vec::with_capacity(parts.len());
        for part in &parts {
            replies.push(run_alone(thread, session, protocol, entry, &part.argv).await);
        }
        merge_parts(entry, merge, keys)(&replies)
    });
    let flow = Flow::Forwarded(Box::pin(async { reply.await.unwrap_or(BROKEN_OFF) }));
    Some(match entry.has(Flags::WRITE) {
        true => alone(flow),
        false => flow,
    })
}

const BROKEN_OFF: Bytes = Bytes::from_static(b"-ERR a part of the command was broken off\r\n");

/// Runs the parts that had to wait when their turn came.
fn run_late(
    batch: &Batch<'_>,
    session: &Session,
    protocol: Protocol,
    entry: &'static Entry,
    parts: Vec<Part>,
) -> Pin<Box<dyn Future<Output = Vec<Bytes>>>> {
    let replies = run_aside(batch, session, protocol, async move |thread, session| {
        let mut replies = Vec::with_capacity(parts.len());
        for part in parts {
            replies.push(run_alone(thread, session, protocol, entry, &part.argv).await);
        }
        replies
    });
    Box::pin(async { replies.await.unwrap_or_else(|| vec![BROKEN_OFF]) })
}

/// Runs `work` after the client's earlier requests, and before its later ones. The result is `None` if the task was ended.
fn run_aside<T: 'static>(
    batch: &Batch<'_>,
    session: &Session,
    protocol: Protocol,
    work: impl AsyncFnOnce(&Rc<Thread>, &mut Session) -> T + 'static,
) -> Pin<Box<dyn Future<Output = Option<T>>>> {
    let thread: Rc<Thread> = batch.thread.clone();
    let order: Arc<Order> = session.order.clone();
    let ticket = order.ticket(0, dialect(session, protocol));
    ticket.disturb();
    // A separate session: the client's own stays in use, and its requests wait for the ticket.
    let client = session;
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
        match flow {
            Flow::Done => return out.take(),
            Flow::Forwarded(reply) => return reply.await,
            Flow::Later(reply) => return Bytes::from(reply.await),
            Flow::Blocked(blocked) => return Bytes::from(blocked.answer().await.reply),
            Flow::Replica(_) => unreachable!("only SYNC and PSYNC make replicas"),
            Flow::Paused(hold) => {
                tokio::time::sleep(Duration::from_millis(hold.wait_ms)).await;
            }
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
