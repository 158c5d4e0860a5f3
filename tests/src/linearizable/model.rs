//! The sequential specification: a small Redis that runs one command after another, and says whether the recorded
//! replies are possible.

use std::collections::{BTreeMap, BTreeSet};

use super::history::{Op, Outcome};
use super::value::{Value, count, text, texts};
use super::waiting::Waiting;
use crate::Reply;

/// Nanoseconds since the start of the history.
pub(super) type Nanos = u64;

/// The largest difference between the clocks of client and server. Both count milliseconds, and may have read their
/// clock a moment earlier.
const CLOCK_ERROR: Nanos = 3_000_000;
const MILLI: Nanos = 1_000_000;

/// All keys, and the blocked clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Model {
    pub(super) keys: BTreeMap<String, Entry>,
    pub(super) waiting: Vec<Waiting>,
    /// Keys that may serve blocked clients, because they have got something, in order.
    pub(super) ready: Vec<String>,
    /// Those whose clients are being served. Keys that get something meanwhile (BLMOVE) come in the next round.
    pub(super) round: Vec<String>,
    /// How many messages each subscriber has received.
    heard: Vec<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Entry {
    pub(super) value: Value,
    pub(super) expiry: Option<Expiry>,
}

/// The key expires at some unknown moment between these two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Expiry {
    pub(super) first: Nanos,
    pub(super) last: Nanos,
}

/// What is known about a command, besides its arguments.
#[derive(Clone, Copy, Debug)]
struct Circumstances<'a> {
    /// When it was sent and when it was answered.
    start: Nanos,
    end: Nanos,
    /// What each subscriber received: channel and text.
    heard: &'a [Vec<[String; 2]>],
}

impl Model {
    /// A server without keys, with this many subscribers.
    pub(super) fn new(subscribers: usize) -> Model {
        Model {
            heard: vec![0; subscribers],
            ..Model::default()
        }
    }

    /// Runs all commands of an operation that does not block. Returns whether its replies are possible.
    pub(super) fn run_all(&mut self, op: &Op, heard: &[Vec<[String; 2]>]) -> bool {
        let mut places = 0..op.action.commands().len();
        places.all(|at| self.run_one(op, at, heard))
    }

    /// Runs one of its commands.
    pub(super) fn run_one(&mut self, op: &Op, at: usize, heard: &[Vec<[String; 2]>]) -> bool {
        let Outcome::Told(replies) = &op.outcome else {
            return false;
        };
        let (seen, around) = (
            &replies[at],
            Circumstances {
                start: op.start,
                end: op.end,
                heard,
            },
        );
        let words: Vec<&str> = op.action.commands()[at]
            .iter()
            .map(String::as_str)
            .collect();
        let reply = self.reply(&words, seen, around);
        // If an operation is left out, its reply does not matter. But published messages must still come in the order
        // in which they were received.
        if op.is_left_out && words[0] != "PUBLISH" {
            return true;
        }
        reply.is_some_and(|reply| canonical(words[0], &reply) == canonical(words[0], seen))
    }

    /// Runs a command; `None` if the recorded reply is impossible.
    fn reply(&mut self, words: &[&str], seen: &Reply, around: Circumstances<'_>) -> Option<Reply> {
        let ok = || Reply::Simple(b"OK".to_vec());
        let (&command, args) = words.split_first().expect("a command has a name");
        Some(match (command, args) {
            ("SET", [key, value, rest @ ..]) => {
                let expiry = match rest {
                    ["PX", millis] => Some(Expiry::after(millis, around)),
                    _ => None,
                };
                self.put(key, Value::Str((*value).to_owned()), expiry);
                ok()
            }
            ("SETNX", [key, value]) => {
                let is_new = !self.keys.contains_key(*key);
                if is_new {
                    self.put(key, Value::Str((*value).to_owned()), None);
                }
                Reply::Int(is_new.into())
            }
            ("MSET", pairs) => {
                for pair in pairs.chunks(2) {
                    self.put(pair[0], Value::Str(pair[1].to_owned()), None);
                }
                ok()
            }
            ("MGET", keys) => {
                let value = |key: &&str| match self.keys.get(*key).map(|entry| &entry.value) {
                    Some(Value::Str(value)) => text(value),
                    _ => Reply::NilBulk,
                };
                Reply::Array(keys.iter().map(value).collect())
            }
            ("DEL" | "UNLINK", keys) => count(
                keys.iter()
                    .filter(|&&key| self.keys.remove(key).is_some())
                    .count(),
            ),
            ("EXISTS" | "TOUCH", keys) => count(
                keys.iter()
                    .filter(|&&key| self.keys.contains_key(key))
                    .count(),
            ),
            ("TYPE", [key]) => {
                let name = self
                    .keys
                    .get(*key)
                    .map_or("none", |entry| entry.value.type_name());
                Reply::Simple(name.as_bytes().to_vec())
            }
            ("RENAME", [from, to]) => match self.keys.remove(*from) {
                Some(entry) => {
                    self.put(to, entry.value, entry.expiry);
                    ok()
                }
                None => Reply::Error(b"ERR no such key".to_vec()),
            },
            ("COPY", [from, to, "REPLACE"]) => {
                let copied = self.keys.get(*from).cloned();
                if let Some(entry) = &copied {
                    self.put(to, entry.value.clone(), entry.expiry);
                }
                Reply::Int(copied.is_some().into())
            }
            ("PEXPIRE", [key, millis]) => {
                let entry = self.keys.get_mut(*key);
                let is_there = entry.is_some();
                if let Some(entry) = entry {
                    entry.expiry = Some(Expiry::after(millis, around));
                }
                Reply::Int(is_there.into())
            }
            ("PERSIST", [key]) => {
                let expiry = self
                    .keys
                    .get_mut(*key)
                    .and_then(|entry| entry.expiry.take());
                Reply::Int(expiry.is_some().into())
            }
            // The exact time is tested elsewhere.
            ("PTTL", [key]) => match self.keys.get(*key).map(|entry| entry.expiry) {
                None => Reply::Int(-2),
                Some(None) => Reply::Int(-1),
                Some(Some(_)) => match seen {
                    Reply::Int(0..) => seen.clone(),
                    _ => return None,
                },
            },
            ("DBSIZE", []) => count(self.keys.len()),
            ("KEYS", ["*"]) => texts(self.keys.keys()),
            ("RANDOMKEY", []) if self.keys.is_empty() => Reply::NilBulk,
            ("RANDOMKEY", []) => {
                let key = String::from_utf8(seen.bytes()?.to_vec()).ok()?;
                self.keys.contains_key(&key).then(|| seen.clone())?
            }
            ("SUNION", keys) => {
                let sets = keys.iter().filter_map(|key| self.set(key));
                texts(sets.flatten().collect::<BTreeSet<_>>())
            }
            ("SMOVE", [from, to, member]) => {
                let taken = self.on_key("SREM", from, &[member], None)?;
                if taken == Reply::Int(1) {
                    self.on_key("SADD", to, &[member], None)?.assert_no_error();
                }
                taken
            }
            ("LMOVE", [from, to, "LEFT", "RIGHT"]) => self.rotate(from, to),
            ("PUBLISH", [channel, message]) => {
                for (heard, at) in around.heard.iter().zip(&mut self.heard) {
                    let next = heard.get(*at)?;
                    if next != &[*channel, *message] {
                        return None;
                    }
                    *at += 1;
                }
                count(self.heard.len())
            }
            (_, [key, args @ ..]) => self.on_key(command, key, args, Some(seen))?,
            _ => panic!("the model has no {words:?}"),
        })
    }

    fn set(&self, key: &str) -> Option<&BTreeSet<String>> {
        match &self.keys.get(key)?.value {
            Value::Set(set) => Some(set),
            _ => None,
        }
    }

    /// Moves the first element of one list to the end of the other.
    pub(super) fn rotate(&mut self, from: &str, to: &str) -> Reply {
        let taken = self.on_key("LPOP", from, &[], None);
        let taken = taken.expect("a pop has one reply");
        if let Some(element) = taken.bytes() {
            let element = String::from_utf8_lossy(element).into_owned();
            self.on_key("RPUSH", to, &[&element], None);
        }
        taken
    }

    /// Runs a command that uses a single key.
    pub(super) fn on_key(
        &mut self,
        command: &str,
        key: &str,
        args: &[&str],
        seen: Option<&Reply>,
    ) -> Option<Reply> {
        let Some(entry) = self.keys.get_mut(key) else {
            let mut value = Value::new_for(command);
            if command == "GET" {
                return Some(Reply::NilBulk);
            }
            let is_read = matches!(command, "XLEN" | "XRANGE");
            let reply = value.run(command, args, seen)?;
            if !value.is_nothing() && !is_read {
                self.put(key, value, None);
            }
            return Some(reply);
        };
        let reply = entry.value.run(command, args, seen);
        if entry.value.is_nothing() {
            self.keys.remove(key);
        } else if command == "XADD" {
            self.make_ready(key);
        }
        reply
    }

    /// Stores a key or replaces its value.
    fn put(&mut self, key: &str, value: Value, expiry: Option<Expiry>) {
        self.keys.insert(key.to_owned(), Entry { value, expiry });
        self.make_ready(key);
    }

    fn make_ready(&mut self, key: &str) {
        if !self.waiting.is_empty() && !self.ready.iter().any(|ready| ready == key) {
            self.ready.push(key.to_owned());
        }
    }

    /// The keys that may have expired at `now`.
    pub(super) fn expiring(&self, now: Nanos) -> impl Iterator<Item = &String> {
        let is_due = move |entry: &Entry| entry.expiry.is_some_and(|expiry| expiry.first <= now);
        let due = self.keys.iter().filter(move |(_, entry)| is_due(entry));
        due.map(|(key, _)| key)
    }

    /// Whether there is a key that must have expired before `now`.
    pub(super) fn is_overdue(&self, now: Nanos) -> bool {
        let mut expiries = self.keys.values().filter_map(|entry| entry.expiry);
        expiries.any(|expiry| expiry.last < now)
    }

    /// Removes the keys that must have expired by the time `now`.
    pub(super) fn remove_overdue(&mut self, now: Nanos) {
        self.keys
            .retain(|_, entry| entry.expiry.is_none_or(|expiry| expiry.last >= now));
    }
}

impl Expiry {
    fn after(millis: &str, around: Circumstances<'_>) -> Expiry {
        let time = millis.parse::<Nanos>().expect("a number") * MILLI;
        Expiry {
            first: (around.start + time).saturating_sub(CLOCK_ERROR),
            last: around.end + time + CLOCK_ERROR,
        }
    }
}

/// Converts replies with the same meaning to the same form: all kinds of nil, and unordered members.
fn canonical(command: &str, reply: &Reply) -> Reply {
    match reply {
        Reply::NilArray | Reply::Null => Reply::NilBulk,
        Reply::Array(items) => {
            let mut items: Vec<Reply> = items.iter().map(|item| canonical("", item)).collect();
            match command {
                "SMEMBERS" | "SUNION" | "KEYS" => items.sort(),
                "HGETALL" => {
                    let mut pairs: Vec<&[Reply]> = items.chunks(2).collect();
                    pairs.sort();
                    items = pairs.concat();
                }
                _ => {}
            }
            Reply::Array(items)
        }
        other => other.clone(),
    }
}
