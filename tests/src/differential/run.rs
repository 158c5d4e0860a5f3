//! Runs steps on two servers at once, and shortens a sequence that fails.
//!
//! Each step uses one of six connections:
//!
//! ```text
//!   0, 1        ordinary commands, transactions, client-side caching
//!   SUBSCRIBER  subscribes to channels and keyspace events; its messages are read after every step
//!   BLOCKER,    block on keys; after every step, it is checked whether they were served. A step for
//!   BLOCKER+1   one that is blocked becomes a CLIENT UNBLOCK
//!   AUDITOR     settings before a sequence, final questions after it
//! ```
//!
//! Steps on an ordinary connection may be sent in one write, like those of clients that pipeline.
//!
//! A side can be a cluster. Commands are then sent to one of its nodes, and the auditor may be connected to another
//! one.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::io;
use std::time::{Duration, Instant};

use super::crossing::cross_over;
use super::explain::{
    has_met_damage, is_explained, is_of_unsound_payload, is_order_of_swap, run_by_last,
};
use super::lag::forgiven;
use super::side::Side;
use super::{Compare, Families, Reference, same};
use crate::client::WRITE_BYTES;
use crate::{Reply, Server};

/// Ordinary connections to each server. They use the same keys, so that WATCH has an effect.
pub const CONNECTIONS: usize = 2;
/// The subscribing connection.
pub const SUBSCRIBER: usize = CONNECTIONS;
/// The first of several connections that block on keys, so that the order of serving matters.
pub const BLOCKER: usize = CONNECTIONS + 1;
/// The number of these connections.
pub const BLOCKERS: usize = 2;
/// The connection for settings and final questions.
pub const AUDITOR: usize = BLOCKER + BLOCKERS;

/// Stands for the subscriber's client ID, which differs between the servers.
pub const SUBSCRIBER_ID: &[u8] = b"@subscriber";

/// The time limit for shortening a sequence.
const SHORTEN_TIME_MAX: Duration = Duration::from_secs(20);

/// After this time, a key with a TTL of one millisecond has expired.
const SOON: Duration = Duration::from_millis(3);

/// A command on a connection.
#[derive(Clone)]
pub struct Step {
    pub connection: usize,
    pub args: Vec<Vec<u8>>,
    pub compare: Compare,
    /// Creates a key that will have expired after `SOON`.
    pub expires: bool,
    /// Sent in one write with the next step, if that uses the same connection.
    pub is_joined: bool,
}

impl Step {
    /// A step from plain words.
    pub fn new(connection: usize, words: &[&str], compare: Compare) -> Step {
        let args = words.iter().map(|word| word.as_bytes().to_vec()).collect();
        Step::of(connection, args, compare)
    }

    /// A step from any bytes.
    pub fn of(connection: usize, args: Vec<Vec<u8>>, compare: Compare) -> Step {
        Step {
            connection,
            args,
            compare,
            expires: false,
            is_joined: false,
        }
    }
}

impl fmt::Debug for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let joined = if self.is_joined { "+" } else { "" };
        write!(f, "{}{joined}>", self.connection)?;
        self.args
            .iter()
            .try_for_each(|arg| write!(f, " \"{:.1600}\"", arg.escape_ascii().to_string()))
    }
}

/// Everything received because of one step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heard {
    pub reply: Reply,
    /// Push messages on the step's connection before the reply.
    pub pushes: Vec<Reply>,
    /// What the subscriber got.
    pub messages: Vec<Reply>,
    /// Replies to blocked clients, with the numbers of their connections.
    pub served: Vec<(usize, Reply)>,
}

impl Heard {
    /// Only a reply, or the error in its place.
    pub(super) fn of(reply: io::Result<Reply>) -> Heard {
        Heard {
            reply: reply.unwrap_or_else(lost),
            pushes: Vec::new(),
            messages: Vec::new(),
            served: Vec::new(),
        }
    }
}

/// A lost connection counts as a reply, so that such a sequence can be shortened like any other.
pub(super) fn lost(error: io::Error) -> Reply {
    Reply::Error(format!("no reply: {error}").into_bytes())
}

impl fmt::Display for Heard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.600}", format!("{:?}", self.reply))?;
        for (what, replies) in [("pushed", &self.pushes), ("told", &self.messages)] {
            if !replies.is_empty() {
                write!(f, ", {what} {:.600}", format!("{replies:?}"))?;
            }
        }
        self.served
            .iter()
            .try_for_each(|(at, reply)| write!(f, ", served {at} {:.300}", format!("{reply:?}")))
    }
}

/// Replies that differ.
#[derive(Clone, Debug)]
pub struct Mismatch {
    /// The steps up to the one that differs.
    pub steps: Vec<Step>,
    pub ours: Heard,
    pub theirs: Heard,
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.steps
            .iter()
            .try_for_each(|step| writeln!(f, "    {step:?}"))?;
        writeln!(f, "  ours   {}", self.ours)?;
        write!(f, "  theirs {}", self.theirs)
    }
}

/// One side of a run: a server, or a cluster in which one node gets the commands.
#[derive(Debug)]
pub struct Party {
    pub asked: Server,
    /// The rest of its cluster.
    pub others: Vec<Server>,
    /// The asked node has none of the keys. The first of the others has them, and the auditor is connected there.
    pub is_elsewhere: bool,
    /// Words in this side's error replies that the other side does not have (such as addresses), with their
    /// replacements.
    pub words: Vec<(String, &'static str)>,
}

impl Party {
    /// A side with a single server.
    pub fn alone(asked: Server) -> Party {
        Party {
            asked,
            others: Vec::new(),
            is_elsewhere: false,
            words: Vec::new(),
        }
    }

    /// The server that has the keys.
    pub(super) fn owner(&self) -> &Server {
        match self.is_elsewhere {
            true => &self.others[0],
            false => &self.asked,
        }
    }
}

/// The server under test and the reference.
#[derive(Debug)]
pub struct Pair {
    ours: Party,
    theirs: Party,
    version: Reference,
    /// After a sequence, each server restores the dumps of the other one.
    crosses: bool,
}

impl Pair {
    /// Both servers, running.
    pub fn new(ours: Server, theirs: Server) -> Pair {
        Pair::of(Party::alone(ours), Party::alone(theirs))
    }

    /// Both sides, running.
    pub fn of(ours: Party, theirs: Party) -> Pair {
        Pair {
            ours,
            theirs,
            version: Reference::default(),
            crosses: true,
        }
    }

    /// Says which server the reference is, and which families are compared.
    pub fn aimed_at(self, version: Reference, families: &Families) -> Pair {
        Pair {
            version,
            crosses: families.has("dump"),
            ..self
        }
    }

    /// Returns both servers.
    pub fn into_servers(self) -> (Server, Server) {
        (self.ours.asked, self.theirs.asked)
    }

    /// The reference server that gets the commands.
    pub fn reference(&self) -> &Server {
        &self.theirs.asked
    }

    /// Runs the steps on emptied servers with new connections. Stops at the first difference.
    pub fn run(&self, steps: &[Step]) -> Option<Mismatch> {
        let [mut side, mut reference] = [&self.ours, &self.theirs].map(Side::fresh);
        let mut queued: [VecDeque<Compare>; CONNECTIONS] = Default::default();
        let mut has_served = [false; CONNECTIONS];
        let mut early = Vec::new();
        let mut at = 0;
        // How much later the second server was asked than the first one, at most.
        let mut lag = Duration::ZERO;
        while at < steps.len() {
            let most = joined(&steps[at..]);
            let alone = (1..most).find(|behind| self.version.may_swallow(&steps[at + behind]));
            let joined = &steps[at..at + alone.unwrap_or(most)];
            let asked = Instant::now();
            let heard = [&mut side, &mut reference].map(|side| side.take(joined));
            lag = lag.max(asked.elapsed());
            // Whether clients were served is known only after the last of these steps.
            let serves = heard[0].iter().any(|heard| !heard.served.is_empty());
            if serves {
                has_served = [true; CONNECTIONS];
            }
            let [heard_here, heard_there] = heard.map(Vec::into_iter);
            for ((step, mut ours), mut theirs) in joined.iter().zip(heard_here).zip(heard_there) {
                ours.reply = self.version.comparable(ours.reply);
                theirs.reply = self.version.comparable(theirs.reply);
                let [ours, theirs] = [ours, theirs].map(|heard| forgiven(&steps[..=at], heard));
                let served = match has_served.get_mut(step.connection) {
                    Some(served) => std::mem::replace(served, serves),
                    None => serves,
                };
                let queue = queued.get(step.connection);
                let are_told_same = are_told_same(&ours, &theirs, served, &mut early);
                if !(are_told_same && is_same(step, queue, lag, &ours, &theirs)) {
                    let is_explained = is_order_of_swap(joined, &ours, &theirs)
                        || is_explained(&steps[..=at], &ours.reply, &theirs.reply)
                        || self.version.explains(
                            run_by_last(&steps[..=at]),
                            &ours.reply,
                            &theirs.reply,
                        )
                        || self.version.explains_heard(&steps[..=at], &ours, &theirs)
                        || is_of_unsound_payload(&steps[..=at], &ours.reply, &mut reference);
                    return (!is_explained).then(|| Mismatch {
                        steps: steps[..=at].to_vec(),
                        ours,
                        theirs,
                    });
                }
                let is_queued = matches!(&theirs.reply, Reply::Simple(text) if text == b"QUEUED");
                if has_met_damage(&theirs.reply) || is_queued && self.version.may_swallow(step) {
                    return None;
                }
                if let Some(queue) = queued.get_mut(step.connection) {
                    match theirs.reply {
                        _ if is_queued => queue.push_back(step.compare),
                        _ if is_end_of_multi(&step.args[0]) => queue.clear(),
                        _ => {}
                    }
                }
                if step.expires {
                    std::thread::sleep(SOON);
                }
                at += 1;
            }
        }
        if !self.ours.others.is_empty() || !self.crosses {
            return None;
        }
        cross_over(&mut side, &mut reference).map(|(step, ours, theirs)| Mismatch {
            steps: [steps, &[step]].concat(),
            ours,
            theirs,
        })
    }

    /// Removes every step that is not needed for the same difference.
    pub fn shorten(&self, mut mismatch: Mismatch) -> Mismatch {
        let command = mismatch.steps[mismatch.steps.len() - 1].args[0].to_ascii_lowercase();
        let deadline = Instant::now() + SHORTEN_TIME_MAX;
        let mut chunk = mismatch.steps.len() / 2;
        while chunk > 0 && Instant::now() < deadline {
            let mut start = 0;
            while start + chunk < mismatch.steps.len() {
                let mut steps = mismatch.steps.clone();
                steps.drain(start..start + chunk);
                match self.run(&steps) {
                    // If a dump cannot be restored on the other server, a step is added at the end.
                    Some(shorter)
                        if shorter.steps.len() < mismatch.steps.len()
                            && shorter.steps[shorter.steps.len() - 1].args[0]
                                .to_ascii_lowercase()
                                == command =>
                    {
                        mismatch = shorter;
                    }
                    _ => start += chunk,
                }
            }
            chunk /= 2;
        }
        mismatch
    }
}

/// How many of the first steps to send in one write: only as much as a server receives with one read.
fn joined(steps: &[Step]) -> usize {
    let connection = steps[0].connection;
    let mut count = 1;
    let mut bytes = request_bytes(&steps[0]);
    while connection < CONNECTIONS
        && steps[count - 1].is_joined
        && steps
            .get(count)
            .is_some_and(|next| next.connection == connection)
    {
        bytes += request_bytes(&steps[count]);
        if bytes > WRITE_BYTES {
            break;
        }
        count += 1;
    }
    count
}

/// The longest form of a step in the protocol.
fn request_bytes(step: &Step) -> usize {
    const HEAD_BYTES_MAX: usize = 24;
    let args = step.args.iter().map(|arg| arg.len() + HEAD_BYTES_MAX);
    HEAD_BYTES_MAX + args.sum::<usize>()
}

/// Whether both servers have sent the same invalidations and other messages. Steps sent together form one turn, after
/// which both servers send their broadcasts.
///
/// A special case is a push that serves a blocked client at once (`has_served`). In Redis nobody can read the list
/// between push and pop, so it sends only one invalidation. In EagleDB another thread can, so readers get one for
/// each change. An invalidation that was sent `early` in this way is not sent again when Redis sends it.
fn are_told_same(ours: &Heard, theirs: &Heard, has_served: bool, early: &mut Vec<Reply>) -> bool {
    if ours.messages == theirs.messages && ours.pushes == theirs.pushes {
        return true;
    }
    let (mut a, mut b) = (streams(&ours.messages), streams(&theirs.messages));
    let [told_here, told_there] =
        [&mut a, &mut b].map(|streams| streams.remove(&b"invalidate"[..]).unwrap_or_default());
    a == b
        && is_told(&told_there, &told_here, has_served, early)
        && is_told(&theirs.pushes, &ours.pushes, has_served, early)
}

/// Whether all of `theirs` is among `ours` in the same order, or was sent `early`. With `more`, ours may have more.
fn is_told(theirs: &[Reply], ours: &[Reply], more: bool, early: &mut Vec<Reply>) -> bool {
    let mut rest = ours;
    for told in theirs {
        if let Some(at) = rest.iter().position(|reply| reply == told)
            && (more || at == 0)
        {
            early.extend_from_slice(&rest[..at]);
            rest = &rest[at + 1..];
        } else if let Some(at) = early.iter().position(|reply| reply == told) {
            early.swap_remove(at);
        } else {
            return false;
        }
    }
    early.extend_from_slice(rest);
    more || rest.is_empty()
}

/// Whether both servers have given the same replies to a step and to blocked clients.
fn is_same(
    step: &Step,
    queue: Option<&VecDeque<Compare>>,
    lag: Duration,
    ours: &Heard,
    theirs: &Heard,
) -> bool {
    if ours.served != theirs.served {
        return false;
    }
    match (&ours.reply, &theirs.reply, queue) {
        (ours, theirs, _) if ours == theirs => true,
        // EagleDB returns compiler errors as UTF-8, and replaces invalid bytes.
        (Reply::Error(a), Reply::Error(b), _) if b.starts_with(b"ERR Error compiling") => {
            String::from_utf8_lossy(a) == String::from_utf8_lossy(b)
        }
        // Each element of EXEC's reply is compared according to its command.
        (Reply::Array(a), Reply::Array(b), Some(queue))
            if step.args[0].eq_ignore_ascii_case(b"exec") =>
        {
            a.len() == b.len()
                && a.len() == queue.len()
                && a.iter()
                    .zip(b)
                    .zip(queue)
                    .all(|((a, b), compare)| same(compare.apart(lag), a, b))
        }
        (ours, theirs, _) => same(step.compare.apart(lag), ours, theirs),
    }
}

/// The subscriber's messages, grouped by type and pattern. If a client subscribes to several patterns, it gets the
/// matching messages in the order of a hash table, and unsubscribes in such an order too. Messages for one pattern
/// are in order.
fn streams(messages: &[Reply]) -> BTreeMap<Vec<u8>, Vec<Reply>> {
    let mut streams: BTreeMap<Vec<u8>, Vec<Reply>> = BTreeMap::new();
    for message in messages {
        let (kind, rest) = match message {
            Reply::Array(items) | Reply::Push(items)
                if items.len() > 2 || is_invalidation(items) =>
            {
                items.split_at(1)
            }
            // HELLO contains the server's name and the connection's ID.
            Reply::Map(_) => continue,
            other => {
                streams.entry(Vec::new()).or_default().push(other.clone());
                continue;
            }
        };
        let kind = kind[0].bytes().unwrap_or_default().to_vec();
        // Invalidations and events are sent separately, and each server has its own order between them.
        let is_message = kind == b"message" && rest[0].bytes() == Some(b"__redis__:invalidate");
        if is_message || kind == b"invalidate" {
            let told = streams.entry(b"invalidate".to_vec()).or_default();
            told.push(message.clone());
        } else if kind.ends_with(b"unsubscribe") {
            let counts = [&kind[..], b" counts"].concat();
            streams.entry(counts).or_default().push(rest[1].clone());
            let left = streams.entry(kind).or_default();
            left.push(rest[0].clone());
            left.sort();
        } else if kind == b"pmessage" {
            let pattern = rest[0].bytes().unwrap_or_default();
            let stream = [&kind[..], b" ", pattern].concat();
            streams.entry(stream).or_default().push(message.clone());
        } else if kind != b"server" {
            streams.entry(kind).or_default().push(message.clone());
        }
    }
    streams
}

/// Whether it is an invalidation in RESP3.
fn is_invalidation(items: &[Reply]) -> bool {
    items.first().and_then(Reply::bytes) == Some(b"invalidate")
}

fn is_end_of_multi(name: &[u8]) -> bool {
    ["exec", "discard", "reset", "quit"]
        .iter()
        .any(|end| name.eq_ignore_ascii_case(end.as_bytes()))
}
