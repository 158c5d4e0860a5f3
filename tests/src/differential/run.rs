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
//! After a known difference that may leave the servers in different states, both are emptied, and the sequence runs
//! again without the step that caused it. That also restores what no dump has: transactions, blocked clients, tracking.
//!
//! A side can be a cluster. Commands are then sent to one of its nodes, and the auditor may be connected to another
//! one.

use std::fmt;
use std::io;
use std::time::{Duration, Instant};

use super::known::KNOWN;
use super::pass::{End, Pass};
use super::rule::Known;
use super::{Compare, Families, Reference};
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

/// How often one sequence runs again without a step. After that, the rest of the sequence is dropped.
const REPLAYS_MAX: usize = 16;

/// A command on a connection.
#[derive(Clone)]
pub struct Step {
    pub connection: usize,
    pub args: Vec<Vec<u8>>,
    pub compare: Compare,
    /// Creates a key that expires after a millisecond. The next step waits for that.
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

    /// Whether the step runs a script or a function.
    pub(super) fn is_script(&self) -> bool {
        let names = [
            "eval",
            "eval_ro",
            "evalsha",
            "evalsha_ro",
            "fcall",
            "fcall_ro",
        ];
        names.iter().any(|name| self.is(name))
    }

    /// Whether any of the step's words is this one.
    pub(super) fn has(&self, word: &str) -> bool {
        let mut words = self.args.iter();
        words.any(|own| own.eq_ignore_ascii_case(word.as_bytes()))
    }

    /// Whether the step's command has this name.
    pub(super) fn is(&self, name: &str) -> bool {
        self.args[0].eq_ignore_ascii_case(name.as_bytes())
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

/// What became of the steps of one sequence.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The first difference that no rule of `known.rs` explains.
    pub mismatch: Option<Mismatch>,
    /// The steps that both servers ran, with the same replies.
    pub(super) compared: Vec<Step>,
    /// The number of steps that both servers queued for a transaction that never ran.
    pub(super) only_queued: usize,
    /// The steps whose replies differed in a known way, without other effects.
    pub(super) excused: Vec<Step>,
    /// The number of steps that the sequence went on without.
    pub(super) left_out: usize,
    /// The number of steps that were never reached.
    pub(super) dropped: usize,
    /// The name of the rule for each known difference.
    pub(super) fired: Vec<&'static str>,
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

    /// Runs the steps on emptied servers with new connections. Stops at the first difference that is not known.
    pub fn run(&self, steps: &[Step]) -> Option<Mismatch> {
        self.compare(steps).mismatch
    }

    /// The same, and tells what became of the steps.
    pub fn compare(&self, steps: &[Step]) -> Outcome {
        self.compare_by(&self.rules().collect::<Vec<_>>(), steps)
    }

    /// The rules of `known.rs` for this reference.
    fn rules(&self) -> impl Iterator<Item = &'static Known> {
        KNOWN.iter().filter(|rule| rule.is_for(self.version))
    }

    fn compare_by(&self, rules: &[&'static Known], steps: &[Step]) -> Outcome {
        let crosses = self.crosses && self.ours.others.is_empty();
        let mut steps = steps.to_vec();
        let mut causes = Vec::new();
        loop {
            let pass = Pass::new([&self.ours, &self.theirs], self.version, rules, &steps);
            let (mut outcome, end) = pass.run(crosses);
            if let End::Diverged { rule, step } = end {
                causes.push(rule);
                if causes.len() <= REPLAYS_MAX {
                    steps.remove(step);
                    continue;
                }
            }
            outcome.left_out += causes.len().min(REPLAYS_MAX);
            outcome.fired.extend(causes);
            return outcome;
        }
    }

    /// Runs the example of each rule for this reference. The rule must fire, and the example must fail without the
    /// rule. Returns a complaint for each rule that is stale, or wrong.
    pub fn check_rules(&self) -> Vec<String> {
        let check = |rule: &'static Known| {
            let (name, steps) = (rule.name, rule.example_steps());
            let outcome = self.compare(&steps);
            if let Some(mismatch) = outcome.mismatch {
                return Some(format!("{name}: the example is not explained\n{mismatch}"));
            }
            if !outcome.fired.contains(&name) {
                return Some(format!("{name}: the rule does not fire"));
            }
            let others: Vec<_> = self.rules().filter(|other| other.name != name).collect();
            let without = self.compare_by(&others, &steps).mismatch;
            without
                .is_none()
                .then(|| format!("{name}: the example passes without the rule"))
        };
        self.rules().filter_map(check).collect()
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
