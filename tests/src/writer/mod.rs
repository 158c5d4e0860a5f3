//! Writers that remember what the server has acknowledged, and check that it is all there.
//!
//! Each writer has its own keys, of all types, so a simple model of them is exact. Commands on one connection run in
//! order. So after a crash the server must have all acknowledged commands and *some prefix* of the unanswered ones,
//! each of them completely. [`Writer::check`] reads all keys and looks for that prefix. If a write was lost,
//! incomplete, reordered or invented, there is none.

mod model;
mod op;
mod record;

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::{Client, Reply, RoutedClient};
use model::{Kind, Model, describe, difference, is_same_at, read_key};
use op::Op;
pub use record::Record;

/// The kinds of keys: name, number and type.
const KINDS: [(&str, u32, Kind); 8] = [
    ("s", 200, Kind::Str),
    ("n", 20, Kind::Str),
    ("b", 4, Kind::Str),
    ("h", 10, Kind::Hash),
    ("l", 10, Kind::List),
    ("t", 10, Kind::Set),
    ("z", 10, Kind::Zset),
    ("x", 6, Kind::Stream),
];
/// Number of groups of keys that share a slot.
const PAIRS: u32 = 10;
const PAIRED: [(&str, Kind); 7] = [
    ("a", Kind::Str),
    ("b", Kind::Str),
    ("l", Kind::List),
    ("m", Kind::List),
    ("h", Kind::Hash),
    ("z", Kind::Zset),
    ("t", Kind::Set),
];
/// More fields or members than a packed encoding allows, so that collections change their encoding under load.
const FIELDS: u32 = 200;
/// The most elements of a list, or entries of a stream, after trimming.
const KEPT: usize = 300;
/// Approximate length of a string that is written in the middle.
const RANGE: usize = 60_000;
/// Expiry times are after this one, and so never reached during a test. Unix milliseconds.
const FAR_MS: u64 = 4_000_000_000_000;
/// Difference between the expiries set by two commands: more than [`DRIFT_MS`].
const APART_MS: u64 = 100_000;
/// How much later a key may expire after its slot has moved: as in Redis, MIGRATE sends the remaining time.
const DRIFT_MS: u64 = 20_000;

/// How many of the unanswered commands to show when a check fails.
const SHOWN_MAX: usize = 100;

/// The fewest writes that count as a load on a cluster.
const ROUTED_MIN: u64 = 1000;

/// The commands that a writer uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Only single commands with one key, which work with any routing.
    Single,
    /// Also commands with two keys, transactions with several keys of one slot, and consumer groups.
    Transactions,
}

/// A writer with its own keys. A clone of it stands for a copy of the data.
#[derive(Clone, Debug)]
pub struct Writer {
    name: String,
    shape: Shape,
    rng: SmallRng,
    /// The keys after all acknowledged commands.
    model: Model,
    /// Sent, but neither acknowledged nor known to be lost.
    in_flight: VecDeque<Op>,
    /// Number of commands chosen so far, used in values and entries.
    serial: u64,
    /// Commands acknowledged so far.
    pub acknowledged: u64,
    /// The last acknowledged commands, for [`Writer::some_time_since`]; `None` if nobody asks for them.
    latest: Option<Vec<Op>>,
    /// How much later than specified the keys may expire.
    drift_ms: u64,
}

impl Writer {
    /// A writer whose keys start with `name`. `seed` determines its commands.
    pub fn new(name: &str, shape: Shape, seed: u64) -> Writer {
        Writer {
            name: name.to_owned(),
            shape,
            rng: SmallRng::seed_from_u64(seed),
            model: Model::new(),
            in_flight: VecDeque::new(),
            serial: 0,
            acknowledged: 0,
            latest: None,
            drift_ms: 0,
        }
    }

    /// Remembers what it writes from now on, and forgets what it wrote before.
    pub fn remember(&mut self) {
        self.latest = Some(Vec::new());
    }

    /// The data that a copy may have that was made at one instant since `earlier`, a clone of this writer. It must have
    /// remembered all commands since.
    pub fn some_time_since(&self, earlier: &Writer) -> Writer {
        let latest = self.latest.as_deref().unwrap_or_default();
        let count = (self.acknowledged - earlier.acknowledged) as usize;
        assert!(count <= latest.len(), "commands were forgotten");
        let mut some_time = earlier.clone();
        let since = latest[latest.len() - count..].iter();
        some_time.in_flight = since.chain(&self.in_flight).cloned().collect();
        some_time
    }

    /// From here on the data have a history of their own: other commands follow, with other values. `branch` is a number
    /// that no other history has.
    pub fn part_ways(&mut self, branch: u64) {
        const COMMANDS_MAX: u64 = 10_000_000;
        self.rng = SmallRng::seed_from_u64(branch ^ self.rng.random::<u64>());
        self.serial = branch * COMMANDS_MAX;
    }

    /// The same writer where nothing was written.
    pub fn emptied(&self) -> Writer {
        Writer {
            model: Model::new(),
            in_flight: VecDeque::new(),
            ..self.clone()
        }
    }

    /// How many keys there must be.
    pub fn keys(&self) -> usize {
        self.model.len()
    }

    /// Writes with up to `window` unanswered commands until the connection breaks.
    ///
    /// Panics if a reply differs from that of the model.
    pub fn run_until_broken(&mut self, client: &mut Client, window: usize) -> io::Error {
        loop {
            if let Err(error) = self.fill(client, window) {
                return error;
            }
            // Read several replies at once, so that the server gets real pipelines.
            while self.in_flight.len() > window / 2 {
                if let Err(error) = self.take_reply(client) {
                    return error;
                }
            }
        }
    }

    /// Writes like [`Writer::run_until_broken`], until `is_enough` says so of the number of acknowledged commands. Then
    /// all commands have been answered.
    pub fn run_until(
        &mut self,
        client: &mut Client,
        window: usize,
        mut is_enough: impl FnMut(u64) -> bool,
    ) -> io::Result<()> {
        while !is_enough(self.acknowledged) {
            self.fill(client, window)?;
            while self.in_flight.len() > window / 2 {
                self.take_reply(client)?;
            }
        }
        while !self.in_flight.is_empty() {
            self.take_reply(client)?;
        }
        Ok(())
    }

    /// Writes one command at a time through `client` until `stop` is set and enough was written, or until the
    /// connection breaks. Slots may move meanwhile.
    pub fn run_routed(&mut self, client: &mut RoutedClient, stop: &AtomicBool) -> io::Result<()> {
        assert_eq!(
            self.shape,
            Shape::Single,
            "a routed client carries no transactions"
        );
        self.drift_ms = DRIFT_MS;
        // Moving the slots may have taken only a moment.
        while !stop.load(Ordering::Relaxed) || self.acknowledged < ROUTED_MIN {
            let op = self.choose();
            self.in_flight.push_back(op.clone());
            let [command] = &op.commands()[..] else {
                unreachable!("single commands only")
            };
            let reply = client.call(command)?;
            self.acknowledge(reply);
        }
        Ok(())
    }

    /// Reads all keys with `call`, and finds out which of the unanswered commands were executed.
    #[track_caller]
    pub fn check(&mut self, call: impl FnMut(&[&str]) -> Reply) {
        if let Err(text) = self.find(call) {
            panic!("{text}");
        }
    }

    /// The same, but returns what differs.
    pub fn find(&mut self, mut call: impl FnMut(&[&str]) -> Reply) -> Result<(), String> {
        let found = self.read_all(&mut call);
        let mut expected = self.model.clone();
        let mut first = None;
        let mut wrong: Option<String> = None;
        for op in std::iter::once(None).chain(self.in_flight.iter().map(Some)) {
            if let Some(op) = op {
                let _ = op.apply(&mut expected);
            }
            let is_still_wrong = |key: &String| !is_same_at(key, &expected, &found, self.drift_ms);
            if wrong.as_ref().is_some_and(is_still_wrong) {
                continue;
            }
            let Some(key) = difference(&expected, &found, self.drift_ms) else {
                self.in_flight.clear();
                self.model = found;
                return Ok(());
            };
            first.get_or_insert_with(|| describe(key, &expected, &found));
            wrong = Some(key.clone());
        }
        let (first, last) = (first.unwrap_or_default(), wrong.unwrap_or_default());
        let (name, told) = (&self.name, self.acknowledged);
        Err(match self.in_flight.len() {
            0 => format!("{name} after {told} acknowledged: {first}"),
            count => format!(
                "{name} after {told} acknowledged, {count} in flight, the first {:?}: {first}; with all in flight: {}",
                self.in_flight.iter().take(SHOWN_MAX).collect::<Vec<_>>(),
                describe(&last, &expected, &found)
            ),
        })
    }

    fn fill(&mut self, client: &mut Client, window: usize) -> io::Result<()> {
        while self.in_flight.len() < window {
            let op = self.choose();
            for command in op.commands() {
                client.send(&command)?;
            }
            self.in_flight.push_back(op);
        }
        client.flush()
    }

    fn take_reply(&mut self, client: &mut Client) -> io::Result<()> {
        let op = self.in_flight.front().expect("a reply is due");
        // All replies of a transaction but the last only confirm that a command was queued.
        for _ in 1..op.commands().len() {
            client.receive()?.assert_no_error();
        }
        let reply = client.receive()?;
        self.acknowledge(reply);
        Ok(())
    }

    fn acknowledge(&mut self, reply: Reply) {
        let op = self.in_flight.pop_front().expect("a command was sent");
        let expected = op.apply(&mut self.model);
        assert_eq!(
            reply, expected,
            "{}: reply to {op:?} after {} commands",
            self.name, self.acknowledged
        );
        self.acknowledged += 1;
        if let Some(latest) = &mut self.latest {
            latest.push(op);
        }
    }

    fn choose(&mut self) -> Op {
        self.serial += 1;
        let shapes = match self.shape {
            Shape::Single => 24,
            Shape::Transactions => 32,
        };
        match self.rng.random_range(0..shapes) {
            0..=2 => Op::Set(self.key("s"), self.value()),
            3 => Op::Append(self.key("s"), self.value()),
            4 => Op::Del(self.key("s")),
            5 => Op::Incr(self.key("n")),
            6 => Op::SetRange(self.key("b"), self.rng.random_range(0..RANGE), self.value()),
            7 => Op::ExpireAt(self.any_key(), FAR_MS + self.serial * APART_MS),
            // Rare, so that collections grow large before they are deleted.
            8 if self.rng.random_range(0..50) == 0 => Op::Del(self.any_key()),
            8..=10 => Op::HSet(self.key("h"), self.field(), self.value()),
            11 => Op::HDel(self.key("h"), self.field()),
            12 | 13 => Op::Push(self.rng.random(), self.key("l"), self.values()),
            14 => Op::Pop(self.rng.random(), self.key("l")),
            15 if self.rng.random_range(0..20) == 0 => Op::Trim(self.key("l"), self.kept()),
            15 | 16 => Op::SAdd(self.key("t"), self.members()),
            17 => Op::SRem(self.key("t"), self.members()),
            18 => Op::ZAdd(self.key("z"), self.scored()),
            19 => Op::ZIncr(
                self.key("z"),
                self.rng.random_range(-500..500),
                self.field(),
            ),
            20 => Op::ZRem(self.key("z"), self.field()),
            21 if self.rng.random_range(0..30) == 0 => Op::ZRemLowest(self.key("z"), self.kept()),
            21 => Op::ZPopMin(self.key("z")),
            22 if self.rng.random_range(0..20) == 0 => Op::XTrim(self.key("x"), self.kept()),
            22 => Op::XAdd(self.key("x"), self.serial, self.value()),
            23 => Op::XDel(self.key("x"), self.recent()),
            24 if self.rng.random_range(0..5) == 0 => Op::XGroup(self.key("x")),
            24 | 25 => Op::XRead(self.key("x"), self.rng.random_range(1..20)),
            26 => Op::XAck(self.key("x"), self.recent()),
            _ => self.choose_of_several_keys(),
        }
    }

    /// A command or transaction with several keys of one slot.
    fn choose_of_several_keys(&mut self) -> Op {
        let pair = self.rng.random_range(0..PAIRS);
        let key = |end: &str| format!("{{{}:pair:{pair}}}:{end}", self.name);
        let [a, b, l, m, h, z, t] = PAIRED.map(|(end, _)| key(end));
        let value = self.value();
        match self.rng.random_range(0..6) {
            0 => Op::Rename(a, b),
            1 => Op::Move(l, m),
            2 => Op::Multi(vec![Op::Move(m, l.clone()), Op::Trim(l, KEPT)]),
            3 => {
                let score = self.rng.random_range(0..1000);
                Op::Multi(vec![
                    Op::Push(false, l, vec![value.clone()]),
                    Op::ZAdd(z, vec![(score, self.field())]),
                    Op::HSet(h, self.field(), value),
                    Op::SAdd(t, self.members()),
                ])
            }
            4 => Op::Multi(vec![
                Op::ZPopMin(z),
                Op::SRem(t, self.members()),
                Op::HDel(h, self.field()),
                Op::Pop(true, m),
            ]),
            _ => Op::Multi(vec![Op::Set(a, value.clone()), Op::Set(b, value)]),
        }
    }

    fn key(&mut self, kind: &str) -> String {
        let (_, count, _) = KINDS
            .iter()
            .find(|(name, ..)| *name == kind)
            .expect("a kind");
        format!("{}:{kind}:{}", self.name, self.rng.random_range(0..*count))
    }

    fn any_key(&mut self) -> String {
        let (kind, ..) = KINDS[self.rng.random_range(0..KINDS.len())];
        self.key(kind)
    }

    fn field(&mut self) -> String {
        format!("field:{}", self.rng.random_range(0..FIELDS))
    }

    /// Up to three members of a set, mostly numbers, so that some sets are intsets for a while.
    fn members(&mut self) -> Vec<String> {
        let member = |rng: &mut SmallRng| match rng.random_range(0..100) {
            0 => format!("member:{}", rng.random_range(0..FIELDS)),
            1..=9 => (i64::from(rng.random_range(0..FIELDS)) << 33).to_string(),
            _ => rng.random_range(0..FIELDS).to_string(),
        };
        let count = self.rng.random_range(1..=3);
        (0..count).map(|_| member(&mut self.rng)).collect()
    }

    /// One or several different members with scores.
    fn scored(&mut self) -> Vec<(i64, String)> {
        let first = self.rng.random_range(0..FIELDS);
        let count = self.rng.random_range(1..=3);
        let scored = |member| {
            let score = self.rng.random_range(-1000..1000);
            (score, format!("field:{}", member % FIELDS))
        };
        (first..first + count).map(scored).collect()
    }

    fn values(&mut self) -> Vec<String> {
        let count = self.rng.random_range(1..=3);
        (0..count).map(|_| self.value()).collect()
    }

    fn kept(&mut self) -> usize {
        self.rng.random_range(1..=KEPT)
    }

    /// The number of an entry that may still be in its stream.
    fn recent(&mut self) -> u64 {
        self.serial
            .saturating_sub(self.rng.random_range(0..5000))
            .max(1)
    }

    /// A value: mostly short, some several cache lines long, a few several pages.
    fn value(&mut self) -> String {
        let len_max = match self.rng.random_range(0..100) {
            0 => 20_000,
            1..=9 => 1_000,
            _ => 40,
        };
        let len = self.rng.random_range(1..len_max);
        let unit = format!("{}.", self.serial);
        unit.repeat(len / unit.len() + 1)
    }

    fn read_all(&self, call: &mut impl FnMut(&[&str]) -> Reply) -> Model {
        let name = &self.name;
        let numbered = KINDS.iter().flat_map(|&(kind, count, of)| {
            (0..count).map(move |index| (format!("{name}:{kind}:{index}"), of))
        });
        let paired = (0..PAIRS)
            .flat_map(|pair| PAIRED.map(|(end, of)| (format!("{{{name}:pair:{pair}}}:{end}"), of)));
        let is_single = self.shape == Shape::Single;
        let keys = numbered.chain(paired.filter(|_| !is_single));
        keys.filter_map(|(key, of)| {
            let found = read_key(call, of, &key, !is_single)?;
            Some((key, found))
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Launch, wait_served};

    fn written() -> (crate::Server, Writer) {
        let server = Launch::redis().start();
        let mut writer = Writer::new("w", Shape::Transactions, 7);
        let mut client = server.client();
        let run = std::thread::scope(|scope| {
            let run = scope.spawn(|| writer.run_until_broken(&mut client, 32));
            let mut other = server.client();
            wait_served(&mut other, 5000);
            other
                .call(&["CLIENT", "KILL", "TYPE", "NORMAL", "SKIPME", "YES"])
                .assert_no_error();
            run.join()
        });
        run.expect("the replies were as foretold");
        assert!(writer.acknowledged > 100);
        (server, writer)
    }

    #[test]
    fn an_untouched_server_passes() {
        let (server, mut writer) = written();
        let mut client = server.client();
        writer.check(|args| client.call(args));
    }

    #[test]
    #[should_panic(expected = "should be")]
    fn a_lost_write_is_found() {
        let (server, mut writer) = written();
        let mut client = server.client();
        // An unanswered command may have deleted the key.
        writer.check(|args| client.call(args));
        let key = writer
            .model
            .keys()
            .next()
            .expect("something was written")
            .clone();
        client.call(&["DEL", &key]).assert_no_error();
        writer.check(|args| client.call(args));
    }

    #[test]
    #[should_panic(expected = "should be")]
    fn half_a_transaction_is_found() {
        let (server, mut writer) = written();
        let mut client = server.client();
        let key = writer
            .model
            .keys()
            .find(|key| key.ends_with("}:a"))
            .expect("a pair was written")
            .clone();
        client.call(&["SET", &key, "half"]).assert_no_error();
        writer.check(|args| client.call(args));
    }
}
