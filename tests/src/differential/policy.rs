//! Commands that are generated in a special way, each with the reason.

use super::Compare::{self, Exact, Refusal, Shape, Time, Unordered};

/// How a command is generated.
#[derive(Clone, Copy, Debug)]
pub enum Policy {
    /// Not at all.
    Never(&'static str),
    /// Only from the rules of the grammar, because some forms of its syntax would compare nothing or disturb the run.
    Rules(&'static str),
    /// Only on the subscribing connection.
    Listener,
    /// From its syntax as usual, but compared in this way.
    As(Compare),
}

use Policy::{As, Listener, Never, Rules};

const FOR_CONNECTION: &str = "replies nothing, or to others: the run would wait for ever";
const PER_SERVER: &str = "tells of the server itself: its own names, numbers and past";
const RANDOM: &str = "draws at random, after which the two keyspaces differ";
const RACES: &str = "compares with the clock, which moves on between the two servers";
const CURSOR: &str = "a cursor means something to one server only";
const STREAM: &str =
    "turns the connection into a replication stream, which has no replies to compare";
const PRIMARY: &str = "must not name a primary: the server would connect to it, and refuse writes";
const FILES: &str = "the next reply depends on whether the file is written yet, so only the auditor sends it, and waits";
const LEVELS: &str =
    "by text the answer depends on the levels of a skip list, unless all scores are equal";
const WAITS: &str = "can be made to wait for longer than the run lasts";

/// All exceptions, by full name.
pub const POLICIES: &[(&str, Policy)] = &[
    // Newer commands that EagleDB also has belong to categories too.
    ("acl|cat", As(Refusal)),
    ("acl|deluser", Rules("must spare the user of the run")),
    ("acl|dryrun", Rules("the rules name users that exist")),
    ("acl|genpass", As(Shape)),
    ("acl|log", Rules(PER_SERVER)),
    ("acl|setuser", Rules("must spare the user of the run")),
    ("auth", Rules("must not lock the run out")),
    ("bgrewriteaof", Rules(FILES)),
    ("bgsave", Rules(FILES)),
    // EagleDB has more subcommands.
    ("client|help", As(Refusal)),
    // The two servers give different IDs to the client.
    ("client|getredir", As(Time(u64::MAX))),
    ("client|trackinginfo", As(Time(u64::MAX))),
    ("cluster|help", As(Refusal)),
    ("client|id", As(Shape)),
    ("client|info", As(Shape)),
    (
        "client|kill",
        Rules("must spare the connections of the run"),
    ),
    ("client|list", As(Refusal)),
    ("client|pause", Rules(WAITS)),
    ("client|reply", Rules(FOR_CONNECTION)),
    (
        "client|tracking",
        Rules("clients have other numbers at each server"),
    ),
    (
        "client|unblock",
        Rules("clients have other numbers at each server"),
    ),
    ("command", As(Refusal)),
    ("command|count", As(Refusal)),
    (
        "command|docs",
        Rules("compared by a test of its own, command by command"),
    ),
    (
        "command|getkeys",
        Rules("the rules name commands that exist"),
    ),
    (
        "command|getkeysandflags",
        Rules("the rules name commands that exist"),
    ),
    (
        "command|info",
        Rules("compared by a test of its own, command by command"),
    ),
    ("command|list", As(Refusal)),
    ("config|get", Rules(PER_SERVER)),
    ("config|set", Rules("would change what the run relies on")),
    ("debug", Rules("its syntax is not documented")),
    ("dump", As(Shape)),
    ("evalsha", Rules("the rules name scripts that exist")),
    ("evalsha_ro", Rules("the rules name scripts that exist")),
    ("eval", Rules("the rules hold scripts that mean something")),
    (
        "eval_ro",
        Rules("the rules hold scripts that mean something"),
    ),
    ("expire", Rules(RACES)),
    (
        "failover",
        Rules("must not name a host; without replicas it is refused"),
    ),
    ("fcall", Rules("the rules name functions that exist")),
    ("fcall_ro", Rules("the rules name functions that exist")),
    ("function|dump", As(Shape)),
    ("function|list", As(Unordered)),
    (
        "function|load",
        Rules("the rules hold libraries that mean something"),
    ),
    ("hello", Rules("its reply names the server")),
    ("hrandfield", As(Shape)),
    ("hscan", Rules(CURSOR)),
    ("info", As(Shape)),
    ("lastsave", As(Shape)),
    ("latency|doctor", As(Shape)),
    ("latency|graph", As(Refusal)),
    ("latency|histogram", As(Refusal)),
    ("latency|history", As(Refusal)),
    ("latency|latest", As(Refusal)),
    ("latency|reset", As(Shape)),
    ("lolwut", As(Shape)),
    ("memory|doctor", As(Shape)),
    ("memory|malloc-stats", As(Refusal)),
    ("memory|stats", As(Refusal)),
    ("memory|usage", As(Shape)),
    (
        "migrate",
        Rules("the rules name a port of the test, on which nothing listens"),
    ),
    ("module|load", Never("runs foreign code")),
    ("module|loadex", Never("runs foreign code")),
    ("monitor", Never(FOR_CONNECTION)),
    ("object|freq", As(Shape)),
    ("object|idletime", As(Shape)),
    ("object|refcount", As(Shape)),
    ("pexpire", Rules(RACES)),
    ("pexpiretime", As(Time(500))),
    ("expiretime", As(Time(1))),
    (
        "pfselftest",
        Never("takes seconds at each call; a script has it"),
    ),
    ("psubscribe", Listener),
    ("psync", Never(STREAM)),
    ("pttl", As(Time(500))),
    ("pubsub|channels", As(Unordered)),
    ("pubsub|shardchannels", As(Unordered)),
    ("punsubscribe", Listener),
    ("randomkey", As(Shape)),
    ("replconf", Rules("ACK and GETACK get no reply")),
    ("replicaof", Rules(PRIMARY)),
    (
        "restore",
        Rules("the rules hold payloads that mean something"),
    ),
    (
        "restore-asking",
        Rules("the rules hold payloads that mean something"),
    ),
    (
        "save",
        Rules("waits for the disk, so it is sent less often than others"),
    ),
    ("scan", Rules(CURSOR)),
    ("script|debug", Rules("forks")),
    ("shutdown", Never("ends the server")),
    ("slaveof", Rules(PRIMARY)),
    ("slowlog|get", As(Refusal)),
    ("slowlog|len", As(Refusal)),
    (
        "sort",
        Rules("elements whose weights are equal have no order"),
    ),
    (
        "sort_ro",
        Rules("elements whose weights are equal have no order"),
    ),
    ("spop", Rules(RANDOM)),
    ("srandmember", As(Shape)),
    ("sscan", Rules(CURSOR)),
    ("ssubscribe", Listener),
    ("subscribe", Listener),
    ("sunsubscribe", Listener),
    ("sync", Never(STREAM)),
    ("time", As(Shape)),
    ("ttl", As(Time(1))),
    ("unsubscribe", Listener),
    ("wait", Rules(WAITS)),
    ("xadd", Rules("names entries by the clock")),
    ("xautoclaim", Rules(RACES)),
    ("xclaim", Rules(RACES)),
    ("xinfo|consumers", As(Time(2000))),
    ("xinfo|stream", As(Time(2000))),
    ("xpending", As(Time(2000))),
    ("xread", Rules(WAITS)),
    ("xreadgroup", Rules(WAITS)),
    ("zrandmember", As(Shape)),
    ("zlexcount", Rules(LEVELS)),
    ("zrange", Rules(LEVELS)),
    ("zrangebylex", Rules(LEVELS)),
    ("zrangestore", Rules(LEVELS)),
    ("zremrangebylex", Rules(LEVELS)),
    ("zrevrangebylex", Rules(LEVELS)),
    ("zscan", Rules(CURSOR)),
    ("config|resetstat", As(Exact)),
];

const FIELDS: &str = "its number of fields must be right, and its times far from now";

/// The exceptions among the commands that came after Redis 7.0.
const LATER: &[(&str, Policy)] = &[
    ("client|import-source", Never("keeps keys from expiring")),
    ("commandlog|get", As(Refusal)),
    ("commandlog|len", As(Refusal)),
    ("hexpire", Rules(FIELDS)),
    ("hexpireat", Rules(FIELDS)),
    ("hexpiretime", Rules(FIELDS)),
    ("hgetex", Rules(FIELDS)),
    ("hpexpire", Rules(FIELDS)),
    ("hpexpireat", Rules(FIELDS)),
    ("hpexpiretime", Rules(FIELDS)),
    ("hpttl", Rules(FIELDS)),
    ("hsetex", Rules(FIELDS)),
    ("httl", Rules(FIELDS)),
    (
        "msetex",
        Rules("its number of keys must be right, and its times far from now"),
    ),
    ("waitaof", Never(WAITS)),
];

/// The exception for a command, if there is one.
pub fn policy(name: &str) -> Option<Policy> {
    let known = POLICIES
        .iter()
        .chain(LATER)
        .find(|(other, _)| *other == name);
    known.map(|(_, policy)| *policy)
}

/// Removes COUNT from geo searches that store their result. Which members at the same distance are kept depends on an
/// unstable sort, so later commands would use different members.
pub(super) fn keep_all_found(args: &mut [Vec<u8>]) {
    const STORES: [&str; 3] = ["STORE", "STOREDIST", "GEOSEARCHSTORE"];
    let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
    let stores = |word: &Vec<u8>| STORES.iter().any(|name| is(word, name));
    if !args[0].to_ascii_lowercase().starts_with(b"geo") || !args.iter().any(stores) {
        return;
    }
    if let Some(at) = args.iter().position(|word| is(word, "COUNT"))
        && let Some(count) = args.get_mut(at + 1)
        && str::from_utf8(count).is_ok_and(|text| text.parse().is_ok_and(|count: u32| count > 0))
    {
        *count = b"1000".to_vec();
    }
}
