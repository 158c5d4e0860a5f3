//! Clients that append to lists and read them, from different hosts.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::history::{Element, Micros, Node, Outcome, Push, Read};
use super::network::Host;
use super::settings::{Setting, Settings, USER};
use super::shapes::{Request, SHAPES, Shape, request};
use super::site::{Addresses, NODES, Work};
use crate::{Client, KEYS_OF_ALL, Reply};

/// Number of lists in a round, distributed evenly over the shards.
pub const LISTS: usize = SHAPES.len() * KEYS_OF_ALL.len();
/// The timeout for a connection or a reply; then the client asks another node.
pub const LIMIT: Duration = Duration::from_millis(400);
/// The timeout for WAIT, shorter than that of the client.
const WAIT_MS: &str = "200";
const BETWEEN_PUSHES: Duration = Duration::from_millis(10);
const BETWEEN_READS: Duration = Duration::from_millis(50);
const AFTER_REFUSAL: Duration = Duration::from_millis(20);
/// The most redirections to follow for one request.
const REDIRECTIONS_MAX: usize = 4;

/// The key of a list in a round.
pub fn key(round: usize, list: usize) -> String {
    let tag = KEYS_OF_ALL[list % KEYS_OF_ALL.len()];
    format!("{{{tag}}}:{round}:{list}")
}

/// The beginnings of the errors by which a cluster may say that it has not run a request.
const REFUSALS: [&str; 10] = [
    "MOVED",
    "ASK",
    "TRYAGAIN",
    "CLUSTERDOWN",
    "LOADING",
    "OOM",
    "READONLY",
    "UNBLOCKED",
    "EXECABORT",
    "MASTERDOWN",
];

/// In the error of a script whose primary is replaced while it runs. No write of that script may last.
const REPLACED: &str = "access a non local key";

/// What all clients of a round share.
#[derive(Clone, Copy, Debug)]
pub struct Task<'a> {
    pub round: usize,
    pub begun: Instant,
    pub stop: &'a AtomicBool,
    /// A bit for each writer, which sets it after each acknowledged push.
    pub served: &'a AtomicU64,
    pub settings: Settings,
    pub work: Work,
    /// The nodes of each shard, the primary first.
    pub shards: &'a [Vec<Node>],
}

impl Task<'_> {
    pub fn now(&self) -> Micros {
        self.begun.elapsed().as_micros() as Micros
    }

    pub fn shape(&self, list: usize) -> Shape {
        match self.work {
            Work::Lists => Shape::List,
            Work::Everything => SHAPES[list / KEYS_OF_ALL.len()],
        }
    }

    pub fn is_over(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

/// One client with its connections.
pub struct Visitor<'a> {
    pub task: Task<'a>,
    limit: Duration,
    reads_replicas: bool,
    /// The user, which has the namespace of its name.
    namespace: Option<&'static str>,
    number: u16,
    host: Host,
    addresses: Addresses,
    connections: [Option<Client>; NODES],
    rng: SmallRng,
}

pub enum Answer {
    Told(Reply),
    /// The request was not sent.
    Unsent,
    /// The request was sent, but the client or a forwarding node had no reply in time.
    Unknown,
}

impl<'a> Visitor<'a> {
    pub fn new(
        task: Task<'a>,
        number: u16,
        host: Host,
        addresses: Addresses,
        limit: Duration,
    ) -> Visitor<'a> {
        Visitor {
            task,
            limit,
            reads_replicas: false,
            namespace: None,
            number,
            host,
            addresses,
            connections: Default::default(),
            rng: SmallRng::seed_from_u64((task.round as u64) << 16 | u64::from(number)),
        }
    }

    fn connect(&self, node: Node) -> std::io::Result<Client> {
        let settings = self.task.settings;
        let user = self
            .namespace
            .or(settings.has(Setting::Users).then_some(USER));
        let mut client = self.addresses.connect(self.host, node, self.limit, user)?;
        if self.reads_replicas {
            client.try_call(&["READONLY"])?.assert_no_error();
        }
        Ok(client)
    }

    /// Sends a command or a transaction. The answer is the last reply, or the error for which the transaction was discarded.
    pub fn ask(&mut self, node: Node, requests: &[Request]) -> Answer {
        let Some(mut client) = self.connections[node]
            .take()
            .or_else(|| self.connect(node).ok())
        else {
            return Answer::Unsent;
        };
        let sent = requests.iter().try_for_each(|words| client.send(words));
        let replies: std::io::Result<Vec<Reply>> =
            sent.and_then(|()| requests.iter().map(|_| client.receive()).collect());
        let Ok(mut replies) = replies else {
            // Otherwise a push that a partition has held up may arrive while the lists are compared.
            client.abort();
            return Answer::Unknown;
        };
        self.connections[node] = Some(client);
        let last = replies.pop().expect("there are requests");
        match last.error() {
            Some(error) if error.contains("was executed is unknown") => Answer::Unknown,
            Some(_) => Answer::Told(
                replies
                    .into_iter()
                    .find(|reply| reply.error().is_some())
                    .unwrap_or(last),
            ),
            None => Answer::Told(last),
        }
    }

    /// Asks `node`, and follows redirections. After a failure, `node` is another one.
    pub fn route(&mut self, node: &mut Node, requests: &[Request]) -> Answer {
        for _ in 0..REDIRECTIONS_MAX {
            let answer = self.ask(*node, requests);
            if let Answer::Told(reply) = &answer {
                let Some(error) = reply
                    .error()
                    .filter(|_| Shape::Retried.length(reply).is_none())
                else {
                    return answer;
                };
                assert!(
                    REFUSALS.iter().any(|code| error.starts_with(code)) || error.contains(REPLACED),
                    "{requests:?} at node {node}: {error}"
                );
                let named = error
                    .strip_prefix("MOVED ")
                    .and_then(|rest| rest.split_once(' '));
                if let Some(owner) = named.and_then(|(_, to)| self.addresses.find(to)) {
                    *node = owner;
                    continue;
                }
            }
            *node = self.rng.random_range(0..self.addresses.count());
            return answer;
        }
        Answer::Unsent
    }

    /// Appends to the lists of one shard until the round is over. With `waits`, some pushes are followed by WAIT.
    pub fn write(mut self, shard: usize, waits: bool) -> Vec<Push> {
        let mut pushes = Vec::new();
        let mut primary = self.task.shards[shard][0];
        if self.task.settings.forwards() && self.rng.random_bool(0.5) {
            primary = self.rng.random_range(0..self.addresses.count());
        }
        if self.task.settings.has(Setting::Namespaces) && self.rng.random_bool(0.7) {
            self.namespace = Some(KEYS_OF_ALL[shard]);
        }
        let lists = LISTS / KEYS_OF_ALL.len();
        while !self.task.is_over() {
            let element = Element {
                client: self.number,
                number: pushes.len() as u32,
            };
            let list = shard + KEYS_OF_ALL.len() * self.rng.random_range(0..lists);
            let start = self.task.now();
            let mut outcome = self.push(&mut primary, list, element);
            let end = self.task.now();
            if let Outcome::Accepted { node, copies, .. } = &mut outcome
                && waits
                && self.rng.random_range(0..4) == 0
                && let Answer::Told(Reply::Int(count)) =
                    self.ask(*node, &[request(&format!("WAIT 1 {WAIT_MS}"))])
            {
                *copies = count as usize;
            }
            pushes.push(Push {
                element,
                list,
                start,
                end,
                outcome,
            });
            sleep(match outcome {
                Outcome::Accepted { .. } => BETWEEN_PUSHES,
                Outcome::Refused | Outcome::Unknown => AFTER_REFUSAL,
            });
        }
        pushes
    }

    fn push(&mut self, node: &mut Node, list: usize, element: Element) -> Outcome {
        let key = key(self.task.round, list);
        let prefix = self.namespace.map_or(0, |name| name.len() + "{}:".len());
        let shape = self.task.shape(list);
        let reply = match self.route(node, &shape.push(&key[prefix..], element)) {
            Answer::Told(reply) => reply,
            Answer::Unsent => return Outcome::Refused,
            Answer::Unknown => return Outcome::Unknown,
        };
        let Some(length) = shape.length(&reply) else {
            assert!(
                reply.error().is_some(),
                "a push to {key} at node {node} has run in part: {reply:?}"
            );
            return Outcome::Refused;
        };
        self.task
            .served
            .fetch_or(1 << self.number, Ordering::Relaxed);
        Outcome::Accepted {
            node: *node,
            length,
            copies: 0,
        }
    }

    /// Reads lists from primaries and replicas until the round is over.
    pub fn read(mut self) -> Vec<Read> {
        let mut reads = Vec::new();
        self.reads_replicas = !self.task.settings.has(Setting::Lossless);
        while !self.task.is_over() {
            let list = self.rng.random_range(0..LISTS);
            let shard = &self.task.shards[list % KEYS_OF_ALL.len()];
            let node = shard[self.rng.random_range(0..shard.len())];
            let start = self.task.now();
            let key = key(self.task.round, list);
            let shape = self.task.shape(list);
            let beside = &KEYS_OF_ALL[self.rng.random_range(0..KEYS_OF_ALL.len())..];
            let beside = &beside[..usize::from(self.task.settings.has(Setting::Forwarding))];
            if let Answer::Told(reply) = self.ask(node, &[shape.read(&key, beside)])
                && let Some(elements) = shape.elements(&reply)
            {
                reads.push(Read {
                    list,
                    node,
                    start,
                    end: self.task.now(),
                    elements,
                });
            }
            sleep(BETWEEN_READS);
        }
        reads
    }
}
