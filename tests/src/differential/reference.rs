//! The server that a run compares with, and what differs when that is a later one than Redis 7.0.

use super::grammar::Rule;
use super::later::{BOTH, VALKEY};
use super::run::Step;
use crate::{Launch, Peer, Reply};

/// A reference server. EagleDB runs in its dialect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reference {
    #[default]
    Redis70,
    Redis80,
    Redis88,
    Valkey91,
}

impl Reference {
    /// The one whose dialect `EAGLEDB_DIFF_REFERENCE` names; Redis 7.0 without it.
    pub fn from_env() -> Reference {
        let Ok(name) = std::env::var("EAGLEDB_DIFF_REFERENCE") else {
            return Reference::default();
        };
        let mut all = [
            Reference::Redis70,
            Reference::Redis80,
            Reference::Redis88,
            Reference::Valkey91,
        ]
        .into_iter();
        all.find(|reference| reference.dialect() == name)
            .unwrap_or_else(|| {
                panic!("EAGLEDB_DIFF_REFERENCE is redis-7.0, redis-8.0, redis-8.8 or valkey-9.1, not {name}")
            })
    }

    /// The value of the directive `dialect`.
    pub fn dialect(self) -> &'static str {
        match self {
            Reference::Redis70 => "redis-7.0",
            Reference::Redis80 => "redis-8.0",
            Reference::Redis88 => "redis-8.8",
            Reference::Valkey91 => "valkey-9.1",
        }
    }

    /// How to start EagleDB in this server's dialect.
    pub fn ours(self) -> Launch {
        match self {
            Reference::Redis70 => Launch::eagledb(),
            _ => Launch::eagledb().option("dialect", self.dialect()),
        }
    }

    /// How to start this server; `None` as in [`Peer::launch`]. `EAGLEDB_DIFF_SERVER` names another program for the
    /// later server that `EAGLEDB_DIFF_REFERENCE` chooses.
    pub fn theirs(self) -> Option<Launch> {
        let peer = match self {
            Reference::Redis70 => return Some(Launch::redis()),
            Reference::Redis80 => Peer::Redis80,
            Reference::Redis88 => Peer::Redis88,
            Reference::Valkey91 => Peer::Valkey91,
        };
        match std::env::var_os("EAGLEDB_DIFF_SERVER") {
            Some(program) if self == Reference::from_env() => {
                Some(Launch::redis().program(program.into()))
            }
            _ => peer.launch(),
        }
    }

    /// The rules for what it has and Redis 7.0 has not.
    pub(super) fn rules(self) -> Vec<&'static Rule> {
        match self {
            Reference::Redis70 => Vec::new(),
            Reference::Redis80 | Reference::Redis88 => BOTH.iter().collect(),
            Reference::Valkey91 => BOTH.iter().chain(VALKEY).collect(),
        }
    }

    /// A reply without what cannot be compared. The encoding that a later server names depends on what a value once
    /// held, and EagleDB derives the name from what it holds now. So all such names become one. HELLO
    /// lists the modules that come with a later server, so that list becomes empty.
    pub(super) fn comparable(self, reply: Reply) -> Reply {
        const ENCODINGS: [&str; 8] = [
            "listpack",
            "listpackex",
            "quicklist",
            "hashtable",
            "skiplist",
            "intset",
            "embstr",
            "raw",
        ];
        let is_modules = |name: &Reply| matches!(name, Reply::Bulk(name) if name == b"modules");
        match reply {
            reply if self == Reference::Redis70 => reply,
            Reply::Bulk(name) if ENCODINGS.iter().any(|known| name == known.as_bytes()) => {
                Reply::Bulk(b"an encoding".to_vec())
            }
            Reply::Array(mut items) => {
                if let Some(at) = items.iter().position(is_modules)
                    && let Some(modules) = items.get_mut(at + 1)
                {
                    *modules = Reply::Array(Vec::new());
                }
                let items = items.into_iter();
                Reply::Array(items.map(|item| self.comparable(item)).collect())
            }
            Reply::Map(mut pairs) => {
                for (_, modules) in pairs.iter_mut().filter(|(name, _)| is_modules(name)) {
                    *modules = Reply::Array(Vec::new());
                }
                Reply::Map(pairs)
            }
            other => other,
        }
    }

    /// Whether the step gets no reply if it fails while other replies are unsent, as in a pipeline or a transaction.
    /// Redis 8.0 then takes those for the reply of a module that has refused the login.
    pub(super) fn may_swallow(self, step: &Step) -> bool {
        matches!(self, Reference::Redis80 | Reference::Redis88)
            && (step.is("auth") || step.is("hello") && step.has("auth"))
    }
}

/// Whether `strtod` reads this number, and a later server may refuse it.
pub(super) fn is_odd_number(text: &str) -> bool {
    let text = text.trim_start_matches(['(', '-', '+']);
    let is_lost = |number: f64| (number == 0.0 || number.is_infinite()) && text.contains('e');
    text.starts_with("0x") || text.starts_with(' ') || text.parse::<f64>().is_ok_and(is_lost)
}
