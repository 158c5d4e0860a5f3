//! The server that a run compares with, and what differs when that is a later one than Redis 7.0.

use std::path::PathBuf;

use super::explain::run_by_last;
use super::grammar::Rule;
use super::known::is_known;
use super::later::{BOTH, VALKEY};
use super::run::{Heard, Step};
use crate::{Launch, Reply};

/// A reference server. EagleDB runs in its dialect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reference {
    #[default]
    Redis70,
    Redis80,
    Valkey91,
}

impl Reference {
    /// The one whose dialect `EAGLEDB_DIFF_REFERENCE` names; Redis 7.0 without it.
    pub fn from_env() -> Reference {
        let Ok(name) = std::env::var("EAGLEDB_DIFF_REFERENCE") else {
            return Reference::default();
        };
        let mut all = [Reference::Redis70, Reference::Redis80, Reference::Valkey91].into_iter();
        all.find(|reference| reference.dialect() == name)
            .unwrap_or_else(|| {
                panic!("EAGLEDB_DIFF_REFERENCE is redis-7.0, redis-8.0 or valkey-9.1, not {name}")
            })
    }

    /// The value of the directive `dialect`.
    pub fn dialect(self) -> &'static str {
        match self {
            Reference::Redis70 => "redis-7.0",
            Reference::Redis80 => "redis-8.0",
            Reference::Valkey91 => "valkey-9.1",
        }
    }

    /// How to start EagleDB, and this server. A later server is the program in `EAGLEDB_DIFF_SERVER`, or is found on the
    /// path as `redis-server-8` or `valkey-server-9`.
    pub fn launches(self) -> (Launch, Launch) {
        let name = match self {
            Reference::Redis70 => return (Launch::eagledb(), Launch::redis()),
            Reference::Redis80 => "redis-server-8",
            Reference::Valkey91 => "valkey-server-9",
        };
        let program =
            std::env::var_os("EAGLEDB_DIFF_SERVER").map_or_else(|| name.into(), PathBuf::from);
        let ours = Launch::eagledb().option("dialect", self.dialect());
        (ours, Launch::redis().program(program))
    }

    /// The rules for what it has and Redis 7.0 has not.
    pub(super) fn rules(self) -> Vec<&'static Rule> {
        match self {
            Reference::Redis70 => Vec::new(),
            Reference::Redis80 => BOTH.iter().collect(),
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
        self == Reference::Redis80
            && step
                .args
                .iter()
                .any(|word| word.eq_ignore_ascii_case(b"auth"))
    }

    /// Whether what was heard after the last of `steps` differs for a known reason that the replies alone do not show.
    ///
    /// - Keys that have expired and are still there count in Valkey's DEBUG DIGEST, and its RANDOMKEY deletes those that it
    ///   draws.
    /// - Valkey runs a blocked command anew, so it fails if another of its keys has got the wrong type meanwhile.
    /// - Redis 8.0 keeps a restored key whose time to live overflows. In 7.0 and here it has expired.
    /// - Valkey tells caches nothing of a key that HSETEX makes and deletes at once.
    /// - Redis 8.0 tells a client of its own FLUSHDB or FLUSHALL before the reply, which it makes wait.
    pub(super) fn explains_heard(self, steps: &[Step], ours: &Heard, theirs: &Heard) -> bool {
        let has = |wanted: &str| {
            let mut words = run_by_last(steps).flat_map(|step| &step.args);
            words.any(|word| word.eq_ignore_ascii_case(wanted.as_bytes()))
        };
        let has_expired = steps.iter().any(|step| step.expires);
        let is_refused = |heard: &Heard| format!("{:?}", heard.served).contains("WRONGTYPE");
        let overflows = |step: &Step| {
            let is_restore = |word: &Vec<u8>| word.to_ascii_lowercase().starts_with(b"restore");
            let mut words = step.args.iter().skip_while(|word| !is_restore(word));
            words
                .nth(2)
                .is_some_and(|ttl| ttl.starts_with(b"922337203685477"))
        };
        match self {
            Reference::Redis70 => false,
            _ if steps.iter().any(overflows) => true,
            Reference::Redis80
                if (has("flushdb") || has("flushall")) && ours.reply == theirs.reply =>
            {
                theirs.pushes.len() == ours.pushes.len() + 1
            }
            Reference::Valkey91 if has("hsetex") && ours.pushes.len() > theirs.pushes.len() => {
                ours.reply == theirs.reply && ours.messages == theirs.messages
            }
            _ if is_refused(theirs) && !is_refused(ours) => true,
            _ if has("randomkey") => has_expired && ours.messages != theirs.messages,
            _ => self == Reference::Valkey91 && has_expired && has("digest"),
        }
    }

    /// Whether two replies to `steps` differ for a known reason.
    ///
    /// - Redis 7.0 takes the lowest integer as a RANK of LPOS and replies a wrong position. Later servers refuse it, and
    ///   so does EagleDB.
    /// - Later servers refuse some spellings of a score or of the end of a range that `strtod` reads: hexadecimal ones,
    ///   those out of range, those after a space. EagleDB reads them in every dialect.
    /// - LSET of later servers cuts a huge index to 32 bits if the list is short, and sets a wrong element.
    /// - Redis 8.0 counts a negative offset of LIMIT from the end in a large sorted set. Everywhere else it leaves nothing.
    /// - Later servers restore a type that the payload's own version does not have. No server writes such a payload.
    /// - What `known.rs` lists.
    pub(super) fn explains<'s>(
        self,
        steps: impl Iterator<Item = &'s Step>,
        ours: &Reply,
        theirs: &Reply,
    ) -> bool {
        let mut words = steps
            .flat_map(|step| &step.args)
            .map(|word| word.to_ascii_lowercase());
        let says = |reply: &Reply, text: &str| format!("{reply:?}").contains(text);
        if self == Reference::Redis70 {
            // CLUSTER REPLICATE also takes NO ONE here, so a script hears of surplus words from the command itself.
            if says(ours, "wrong number of arguments") && says(ours, "cluster|replicate") {
                return says(theirs, "Wrong number of args");
            }
            return says(ours, "must between -9223372036854775807")
                && words.any(|word| word == b"lpos")
                && words.any(|word| word == b"-9223372036854775808");
        }
        let words: Vec<Vec<u8>> = words.collect();
        if is_known(self, &words, ours, theirs) {
            return true;
        }
        let counts_back = |pair: &[Vec<u8>]| pair[0] == b"limit" && pair[1].starts_with(b"-");
        let is_range = |word: &Vec<u8>| word.starts_with(b"zr");
        if self == Reference::Redis80
            && words.iter().any(is_range)
            && words.windows(2).any(counts_back)
        {
            return ours.error().is_none() && theirs.error().is_none();
        }
        if says(ours, "Bad data format") && words.iter().any(|word| is_ahead_of_version(word)) {
            return true;
        }
        let mut words = words.into_iter();
        let is_odd = |word: Vec<u8>| is_odd_number(&String::from_utf8_lossy(&word));
        let sets_outside = says(ours, "index out of range") && !says(theirs, "index out of range");
        if sets_outside {
            return words.any(|word| word == b"lset") && words.any(|word| word.len() >= 10);
        }
        (says(theirs, " float") || says(theirs, "need numeric")) && words.any(is_odd)
    }
}

/// Whether this is a payload of RDB version 10 with a type that came after it.
fn is_ahead_of_version(word: &[u8]) -> bool {
    matches!(word, [20..=25, .., 10, 0, _, _, _, _, _, _, _, _])
}

/// Whether `strtod` reads this number, and a later server may refuse it.
pub(super) fn is_odd_number(text: &str) -> bool {
    let text = text.trim_start_matches(['(', '-', '+']);
    let is_lost = |number: f64| (number == 0.0 || number.is_infinite()) && text.contains('e');
    text.starts_with("0x") || text.starts_with(' ') || text.parse::<f64>().is_ok_and(is_lost)
}
