//! Slots that move key by key in a cluster with several databases. The tool empties one database after the other, so no
//! command may create a key at the source.

use super::move_pair::{Pair, SLOT, run};
use eagledb_tests::{Client, Launch, Peer, Reply};

const TRYAGAIN: &str = "TRYAGAIN Multiple keys request during rehashing of slot";
const EXECABORT: &str = "EXECABORT Transaction discarded because of previous errors.";
const NOT_LOCAL: &str = "ERR Attempted to access a non local key in a cluster node";

/// Requests to the source, where `{b}k` and `{b}j` are in database 1, and how the reply to the last one begins.
const AT_SOURCE: [(&str, &str); 17] = [
    ("SELECT 1; MOVE {b}k 0", TRYAGAIN),
    ("SELECT 1; MOVE {b}none 0", TRYAGAIN),
    ("SELECT 1; COPY {b}k {b}k DB 0", TRYAGAIN),
    ("SELECT 1; COPY {b}k {b}j DB 1 REPLACE DB 0", TRYAGAIN),
    ("SELECT 1; COPY {b}k {b}j DB 1 REPLACE", "1"),
    ("SELECT 1; MULTI; MOVE {b}k 0", TRYAGAIN),
    ("SELECT 1; MULTI; MOVE {b}k 0; EXEC", EXECABORT),
    ("SELECT 1; MULTI; SELECT 0; SET {b}k 2; EXEC", "ASK 3300"),
    (
        "SELECT 1; MULTI; SELECT 0; SELECT 9; SET {b}k 2; EXEC",
        "ASK 3300",
    ),
    (
        "SELECT 1; MULTI; GET {b}k; SELECT 0; SET {b}k 2; EXEC",
        TRYAGAIN,
    ),
    (
        "SELECT 1; MULTI; SELECT 0; COPY {b}k {b}j DB 1; EXEC",
        TRYAGAIN,
    ),
    ("MULTI; SET {b}k 2", "QUEUED"),
    ("MULTI; SET {b}k 2; SELECT 1; SET {b}k 2; EXEC", TRYAGAIN),
    ("MULTI; SELECT 1; GET {b}k; EXEC", "OK 1"),
    (
        "SELECT 1; EVAL redis.call('SELECT',0)redis.call('SET',KEYS[1],2) 1 {b}k",
        NOT_LOCAL,
    ),
    (
        "SELECT 1; EVAL redis.call('MOVE',KEYS[1],0) 1 {b}k",
        NOT_LOCAL,
    ),
    ("SET bar 1; MOVE bar 1", "1"),
];

/// The same for the target, where `{b}there` is in database 0.
const AT_TARGET: [(&str, &str); 5] = [
    ("MOVE {b}there 1", TRYAGAIN),
    ("ASKING; MOVE {b}there 1", TRYAGAIN),
    ("ASKING; COPY {b}there {b}there DB 1", TRYAGAIN),
    (
        "ASKING; MULTI; SELECT 2; SET {b}there 2; SET {b}new 2; EXEC",
        TRYAGAIN,
    ),
    ("ASKING; MULTI; SELECT 2; SET {b}new 2; EXEC", "OK OK"),
];

fn shown(reply: &Reply) -> String {
    match reply {
        Reply::Array(items) => items.iter().map(shown).collect::<Vec<_>>().join(" "),
        Reply::Int(number) => number.to_string(),
        _ => reply.error().unwrap_or_else(|| reply.text()),
    }
}

/// Sends the requests of `lines`, and returns the last reply.
fn last_reply(client: &mut Client, lines: &str) -> String {
    let replies: Vec<Reply> = lines.split("; ").map(|line| run(client, line)).collect();
    shown(&replies[replies.len() - 1])
}

/// Two nodes with an open slot, whose database 0 has moved already.
fn half_moved(launch: Launch) -> Pair {
    let launch = launch.option("cluster-databases", "3");
    let pair = Pair::of([launch.clone(), launch]);
    let filled = "SET {b}there 1; SELECT 1; MSET {b}k 1 {b}j 1";
    assert_eq!(last_reply(&mut pair.client(0), filled), "OK");
    for (node, state) in [(1, "IMPORTING"), (0, "MIGRATING")] {
        let other = pair.0.id(1 - node);
        pair.at(node, &format!("CLUSTER SETSLOT {SLOT} {state} {other}"))
            .assert_ok();
    }
    let port = pair.0.nodes[1].port();
    pair.at(0, &format!("MIGRATE 127.0.0.1 {port} {{b}}there 0 60000"))
        .assert_ok();
    pair
}

#[test]
fn commands_across_databases_are_answered_as_by_valkey() {
    let eagledb = Launch::eagledb().option("dialect", Peer::Valkey91.dialect());
    for launch in Peer::Valkey91.launch().into_iter().chain([eagledb]) {
        let pair = half_moved(launch);
        let kind = pair.0.nodes[0].kind();
        for (node, cases) in [&AT_SOURCE[..], &AT_TARGET].into_iter().enumerate() {
            for (lines, expected) in cases {
                let reply = last_reply(&mut pair.client(node), lines);
                assert!(reply.starts_with(expected), "{kind:?}: {lines}: {reply}");
            }
        }
        let left = pair.at(0, &format!("CLUSTER GETKEYSINSLOT {SLOT} 10"));
        assert!(left.items().is_empty(), "{kind:?}: {left:?}");
    }
}

/// Valkey runs this script, and the key of the source then replaces the write or stops the tool.
#[test]
fn a_script_at_the_target_cannot_create_a_key_in_another_database() {
    let pair = half_moved(Launch::eagledb());
    let asked = |script: &str| {
        let lines = format!("ASKING; EVAL {script}return(redis.call('SET',KEYS[1],2)) 1 {{b}}k");
        last_reply(&mut pair.client(1), &lines)
    };
    let reply = asked("redis.call('SELECT',1)");
    assert!(reply.contains("non local key"), "{reply}");
    assert_eq!(asked(""), "OK");

    let port = pair.0.nodes[1].port();
    let migrate = format!("SELECT 1; MIGRATE 127.0.0.1 {port} {{b}}k 1 60000");
    assert_eq!(last_reply(&mut pair.client(0), &migrate), "OK");
    assert_eq!(asked("redis.call('SELECT',1)"), "OK");
}
