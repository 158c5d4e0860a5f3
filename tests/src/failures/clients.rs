//! Clients that append to lists and read them, from different hosts.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::history::{Element, Micros, Node, Outcome, Push, Read};
use super::network::Host;
use super::site::{Addresses, NODES};
use crate::{Client, KEYS_OF_ALL, Reply};

/// Number of lists in a round, distributed evenly over the shards.
pub const LISTS: usize = 4 * KEYS_OF_ALL.len();
/// The timeout for a connection or a reply; then the client asks another node.
const LIMIT: Duration = Duration::from_millis(400);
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

/// The elements in a reply; `None` if it is not a list.
pub fn elements(reply: &Reply) -> Option<Vec<Element>> {
    match reply {
        Reply::Array(items) => Some(
            items
                .iter()
                .map(|item| Element::read(&item.text()))
                .collect(),
        ),
        _ => None,
    }
}

/// What all clients of a round share.
#[derive(Clone, Copy, Debug)]
pub struct Task<'a> {
    pub round: usize,
    pub begun: Instant,
    pub stop: &'a AtomicBool,
    /// Whether clients read from replicas too.
    pub reads_replicas: bool,
    /// The nodes of each shard, the primary first.
    pub shards: &'a [Vec<Node>],
}

impl Task<'_> {
    pub fn now(&self) -> Micros {
        self.begun.elapsed().as_micros() as Micros
    }

    pub fn is_over(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

/// One client with its connections.
pub struct Visitor<'a> {
    task: Task<'a>,
    number: u16,
    host: Host,
    addresses: Addresses,
    connections: [Option<Client>; NODES],
    rng: SmallRng,
}

enum Answer {
    Told(Reply),
    /// The request was not sent.
    Unsent,
    /// The request was sent, but there was no reply in time.
    Silent,
}

impl<'a> Visitor<'a> {
    pub fn new(task: Task<'a>, number: u16, host: Host, addresses: Addresses) -> Visitor<'a> {
        Visitor {
            task,
            number,
            host,
            addresses,
            connections: Default::default(),
            rng: SmallRng::seed_from_u64(u64::from(number)),
        }
    }

    fn ask(&mut self, node: Node, command: &[&str]) -> Answer {
        if self.connections[node].is_none() {
            let connect = || {
                let mut client = self.addresses.connect(self.host, node, LIMIT)?;
                client.try_call(&[if self.task.reads_replicas {
                    "READONLY"
                } else {
                    "READWRITE"
                }])?;
                std::io::Result::Ok(client)
            };
            self.connections[node] = connect().ok();
        }
        let Some(client) = &mut self.connections[node] else {
            return Answer::Unsent;
        };
        client.try_call(command).map_or_else(
            |_| {
                // Otherwise a push that a partition has held up may arrive while the lists are compared.
                if let Some(client) = self.connections[node].take() {
                    client.abort();
                }
                Answer::Silent
            },
            Answer::Told,
        )
    }

    /// Appends to the lists of one shard until the round is over. With `waits`, some pushes are followed by WAIT.
    pub fn write(mut self, shard: usize, waits: bool) -> Vec<Push> {
        let mut pushes = Vec::new();
        let mut primary = self.task.shards[shard][0];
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
                && let Answer::Told(Reply::Int(count)) = self.ask(*node, &["WAIT", "1", WAIT_MS])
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

    /// Sends an element to `primary`, and follows redirections. After a failure, the next push goes to another node.
    fn push(&mut self, primary: &mut Node, list: usize, element: Element) -> Outcome {
        let (key, element) = (key(self.task.round, list), element.to_string());
        for _ in 0..REDIRECTIONS_MAX {
            let outcome = match self.ask(*primary, &["RPUSH", &key, &element]) {
                Answer::Told(Reply::Int(length)) => {
                    return Outcome::Accepted {
                        node: *primary,
                        length: length as usize,
                        copies: 0,
                    };
                }
                Answer::Told(reply) => {
                    let error = reply.expect_error();
                    let moved = error.strip_prefix("MOVED ");
                    let named = moved.and_then(|rest| rest.split_once(' '));
                    if let Some(node) = named.and_then(|(_, to)| self.addresses.find(to)) {
                        *primary = node;
                        continue;
                    }
                    Outcome::Refused
                }
                Answer::Unsent => Outcome::Refused,
                Answer::Silent => Outcome::Unknown,
            };
            *primary = self.rng.random_range(0..NODES);
            return outcome;
        }
        Outcome::Refused
    }

    /// Reads lists from primaries and replicas until the round is over.
    pub fn read(mut self) -> Vec<Read> {
        let mut reads = Vec::new();
        while !self.task.is_over() {
            let list = self.rng.random_range(0..LISTS);
            let shard = &self.task.shards[list % KEYS_OF_ALL.len()];
            let node = shard[self.rng.random_range(0..shard.len())];
            let start = self.task.now();
            let key = key(self.task.round, list);
            if let Answer::Told(reply) = self.ask(node, &["LRANGE", &key, "0", "-1"])
                && let Some(elements) = elements(&reply)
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
