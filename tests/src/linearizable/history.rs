//! What clients did and which replies they got, with the times.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::model::Nanos;
use crate::Reply;

/// Something that a client sends at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// One command.
    One(Vec<String>),
    /// A command that may block.
    Blocking(Vec<String>),
    /// Several requests for one slot, in one packet.
    Packet(Vec<Vec<String>>),
    /// A transaction (MULTI, the commands, EXEC).
    Transaction(Vec<Vec<String>>),
    /// A script that calls the commands.
    Script(Vec<Vec<String>>),
}

impl Action {
    /// The commands.
    pub fn commands(&self) -> &[Vec<String>] {
        match self {
            Action::One(command) | Action::Blocking(command) => std::slice::from_ref(command),
            Action::Packet(commands) | Action::Transaction(commands) | Action::Script(commands) => {
                commands
            }
        }
    }
}

/// Commands that change nothing.
const READS: [&str; 24] = [
    "GET",
    "MGET",
    "EXISTS",
    "TOUCH",
    "TYPE",
    "PTTL",
    "DBSIZE",
    "KEYS",
    "RANDOMKEY",
    "SUNION",
    "LLEN",
    "LRANGE",
    "HGET",
    "HLEN",
    "HGETALL",
    "SCARD",
    "SISMEMBER",
    "SMEMBERS",
    "SRANDMEMBER",
    "ZSCORE",
    "ZCARD",
    "ZRANGE",
    "XLEN",
    "XRANGE",
];
impl Action {
    /// Whether it changes nothing.
    pub(super) fn is_read(&self) -> bool {
        self.commands().iter().all(|command| is_read(command))
    }
}

/// Whether a command changes nothing.
pub(super) fn is_read(command: &[String]) -> bool {
    READS.contains(&&*command[0])
}

/// The result for the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The reply to each command.
    Told(Vec<Reply>),
    /// The client disconnected while it was blocked. It is unknown whether it was served before.
    Closed,
}

/// An action with its result. `start` is before the first byte was sent, `end` after the last one was received.
#[derive(Clone, Debug)]
pub struct Op {
    pub start: Nanos,
    pub end: Nanos,
    pub action: Action,
    pub outcome: Outcome,
    /// Left out by shrinking: it may have run or not, whatever its reply was.
    pub is_left_out: bool,
}

impl Op {
    /// Whether it certainly changed nothing, wherever it is in the order.
    pub(super) fn is_idle(&self) -> bool {
        let Outcome::Told(replies) = &self.outcome else {
            return false;
        };
        let mut told = self.action.commands().iter().zip(replies);
        !self.is_left_out
            && told.all(|(command, reply)| is_read(command) || is_refused(command, reply))
    }
}

/// Whether the reply to a command shows that it changed nothing.
fn is_refused(command: &[String], reply: &Reply) -> bool {
    match &*command[0] {
        "DEL" | "SETNX" | "COPY" | "PEXPIRE" | "PERSIST" | "SADD" | "SREM" | "SMOVE" | "HDEL"
        | "ZREM" => *reply == Reply::Int(0),
        "LPOP" | "RPOP" | "LMOVE" | "SPOP" => reply.is_nil(),
        "ZPOPMIN" => *reply == Reply::Array(Vec::new()),
        "RENAME" => reply.error().is_some(),
        _ => false,
    }
}

/// Everything that a group of clients did.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The operations of each client, in order. Each starts after the one before has ended, or is sent with it.
    pub clients: Vec<Vec<Op>>,
    /// What each subscriber received (channel and text). All subscribed to all channels from beginning to end.
    pub heard: Vec<Vec<[String; 2]>>,
}

/// Stands for all keys, and for all channels.
const ALL_KEYS: &str = "*";
const CHANNELS: &str = "(channels)";

/// The keys and channels that a command depends on.
fn objects(words: &[String]) -> Vec<&str> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words[..] {
        ["DBSIZE" | "KEYS" | "RANDOMKEY", ..] => vec![ALL_KEYS],
        ["PUBLISH", ..] => vec![CHANNELS],
        ["MSET", ref pairs @ ..] => pairs.iter().step_by(2).copied().collect(),
        [
            "MGET" | "DEL" | "UNLINK" | "EXISTS" | "TOUCH" | "SUNION",
            ref keys @ ..,
        ] => keys.to_vec(),
        ["BLPOP" | "BZPOPMIN", ref keys @ .., _] => keys.to_vec(),
        [
            "RENAME" | "COPY" | "SMOVE" | "LMOVE" | "BLMOVE",
            from,
            to,
            ..,
        ] => vec![from, to],
        ["XREAD", "BLOCK", _, "STREAMS", key, _] => vec![key],
        [_, key, ..] => vec![key],
        _ => panic!("{words:?} is about nothing"),
    }
}

/// The keys of some commands, to be declared by a script.
pub(super) fn keys_of(commands: &[Vec<String>]) -> Vec<&str> {
    let all = commands.iter().flat_map(|command| objects(command));
    let mut keys: Vec<&str> = all
        .filter(|&key| key != ALL_KEYS && key != CHANNELS)
        .collect();
    keys.sort_unstable();
    keys.dedup();
    keys
}

impl History {
    /// The number of operations.
    pub fn len(&self) -> usize {
        self.clients.iter().map(Vec::len).sum()
    }

    /// Whether nothing was done.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of operations that are not left out.
    pub(super) fn shown(&self) -> usize {
        let ops = self.clients.iter().flatten();
        ops.filter(|op| !op.is_left_out).count()
    }

    /// Splits the history into parts that no command connects.
    pub fn parts(&self) -> Vec<History> {
        // Each object refers to another one of its group, or to itself.
        let mut leads: BTreeMap<&str, &str> = BTreeMap::new();
        fn first<'a>(leads: &BTreeMap<&'a str, &'a str>, mut object: &'a str) -> &'a str {
            while leads[object] != object {
                object = leads[object];
            }
            object
        }
        let of_op = |op: &Op| -> Vec<String> {
            let commands = op.action.commands().iter();
            commands
                .flat_map(|command| objects(command))
                .map(str::to_owned)
                .collect()
        };
        let ops = || self.clients.iter().flatten();
        let objects: Vec<Vec<String>> = ops().map(of_op).collect();
        for object in objects.iter().flatten() {
            leads.insert(object, object);
        }
        let is_whole = leads.contains_key(ALL_KEYS);
        for object in &objects {
            for other in object {
                let (a, b) = (first(&leads, &object[0]), first(&leads, other));
                leads.insert(b, a);
            }
        }
        if is_whole {
            let keys: Vec<&str> = leads
                .keys()
                .copied()
                .filter(|&key| key != CHANNELS)
                .collect();
            for key in keys {
                let (a, b) = (first(&leads, ALL_KEYS), first(&leads, key));
                leads.insert(b, a);
            }
        }
        let mut parts: BTreeMap<&str, History> = BTreeMap::new();
        let channels = leads
            .contains_key(CHANNELS)
            .then(|| first(&leads, CHANNELS));
        let mut objects = objects.iter();
        for (client, ops) in self.clients.iter().enumerate() {
            for op in ops {
                let object = &objects.next().expect("one for each")[0];
                let group = first(&leads, object);
                let part = parts.entry(group).or_insert_with(|| History {
                    clients: vec![Vec::new(); self.clients.len()],
                    heard: match channels == Some(group) {
                        true => self.heard.clone(),
                        false => Vec::new(),
                    },
                });
                part.clients[client].push(op.clone());
            }
        }
        parts.into_values().collect()
    }
}

impl fmt::Display for Op {
    /// The commands and the replies.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let commands: Vec<String> = self.action.commands().iter().map(|c| c.join(" ")).collect();
        let commands = commands.join("; ");
        let what = match self.action {
            Action::One(_) | Action::Blocking(_) => commands,
            Action::Packet(_) => format!("in one packet: {commands}"),
            Action::Transaction(_) => format!("MULTI; {commands}; EXEC"),
            Action::Script(_) => format!("a script: {commands}"),
        };
        let told = match &self.outcome {
            Outcome::Told(replies) if replies.len() == 1 => format!("{:?}", replies[0]),
            Outcome::Told(replies) => format!("{replies:?}"),
            Outcome::Closed => "closed".to_owned(),
        };
        write!(f, "{what} -> {told}")
    }
}

impl fmt::Display for History {
    /// One line per operation, in the order of their starts, with times in microseconds.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let clients = self.clients.iter().enumerate();
        let mut ops: Vec<(usize, &Op)> = clients
            .flat_map(|(client, ops)| ops.iter().map(move |op| (client, op)))
            .filter(|(_, op)| !op.is_left_out)
            .collect();
        ops.sort_by_key(|(_, op)| op.start);
        for (client, op) in ops {
            let (start, end) = (op.start / 1000, op.end / 1000);
            writeln!(f, "{start:>9} to {end:>9}  client {client}: {op}")?;
        }
        let shown = self.clients.iter().flatten().filter(|op| !op.is_left_out);
        let published: BTreeSet<&String> = shown
            .flat_map(|op| op.action.commands())
            .filter(|command| command[0] == "PUBLISH")
            .map(|command| &command[2])
            .collect();
        for heard in self.heard.iter().filter(|_| !published.is_empty()) {
            let texts = heard.iter().map(|[_, text]| text);
            let texts: Vec<&String> = texts.filter(|text| published.contains(text)).collect();
            writeln!(f, "a subscriber heard {texts:?}")?;
        }
        Ok(())
    }
}
