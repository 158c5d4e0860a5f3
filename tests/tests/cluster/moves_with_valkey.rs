//! Atomic moves between EagleDB, which is node 0, and Valkey.

use super::move_contents::{import_address, load};
use super::move_pair::{Pair, SLOT, run};
use eagledb_tests::{Certificates, Launch, Peer, Reply};

/// The rules that `resharding.md` lists for a Valkey target.
const RIGHTS: &str = "+cluster|syncslots +cluster|getslotmigrations +select +@write ~* alldbs";

/// Writes that Valkey does not know, or that EagleDB's later options change.
const WRITES: [&str; 25] = [
    "BITOP DIFF {b}diff {b}x {b}y",
    "BITOP DIFF1 {b}diff1 {b}x {b}y",
    "BITOP ANDOR {b}andor {b}x {b}y",
    "BITOP ONE {b}one {b}x {b}y",
    "APPEND {b}diff more",
    "ZUNIONSTORE {b}union 2 {b}z1 {b}z2 AGGREGATE COUNT",
    "ZINTERSTORE {b}inter 2 {b}z1 {b}z2 AGGREGATE COUNT",
    "SET {b}x other IFNE abc1",
    "DELEX {b}gone IFEQ 1",
    "INCREX {b}counter",
    "MSETEX 2 {b}m1 1 {b}m2 2 PXAT 19999999999999",
    "LMOVEM {b}list {b}list2 LEFT RIGHT",
    "HSETEX {b}hash FNX PXAT 19999999999999 FIELDS 2 c 3 d 4",
    "HGETEX {b}hash PERSIST FIELDS 1 c",
    "HGETDEL {b}hash FIELDS 1 b",
    "HINCRBYFLOAT {b}hash d 0.5",
    "XADD {b}stream KEEPREF MAXLEN 9 5-1 f v",
    "XREADGROUP GROUP g c STREAMS {b}stream >",
    "XDELEX {b}stream DELREF IDS 1 1-1",
    "XACKDEL {b}stream g IDS 1 2-1",
    "XTRIM {b}stream MAXLEN 2 DELREF",
    "XNACK {b}stream g FAIL IDS 1 4-1",
    "XREADGROUP GROUP g c CLAIM 0 STREAMS {b}stream >",
    "COPY {b}hash {b}copy",
    "XNACK {b}stream g FAIL IDS 1 5-1",
];

const KEYS_BEFORE: [&str; 12] = [
    "MSET {b}x abc {b}y aXcd {b}gone 1",
    "ZADD {b}z1 5 a 6 b",
    "ZADD {b}z2 7 b 8 c",
    "RPUSH {b}list a b c",
    "HSET {b}hash a 1 b 2",
    "HPEXPIREAT {b}hash 19999999999999 FIELDS 1 a",
    "SADD {b}set a b",
    "XADD {b}stream 1-1 f v",
    "XADD {b}stream 2-1 f v",
    "XADD {b}stream 3-1 f v",
    "XADD {b}stream 4-1 f v",
    "XGROUP CREATE {b}stream g 0",
];

/// All keys of the slot at a node, each with its value and its expiry.
fn contents(pair: &Pair, node: usize) -> Vec<(String, Vec<Reply>)> {
    let mut client = pair.client(node);
    let keys = run(&mut client, "KEYS {b}*");
    let mut keys: Vec<String> = keys.items().iter().map(Reply::text).collect();
    keys.sort();
    let read = |key: String| {
        let lines: &[&str] = match &*client.call(&["TYPE", &key]).text() {
            "string" => &["GET #"],
            "list" => &["LRANGE # 0 -1"],
            "set" => &["SORT # ALPHA"],
            "zset" => &["ZRANGE # 0 -1 WITHSCORES"],
            "hash" => &["HMGET # a b c d", "HPEXPIRETIME # FIELDS 4 a b c d"],
            _ => &["XRANGE # - +", "XPENDING # g"],
        };
        let lines = lines.iter().chain(&["PEXPIRETIME #"]);
        let replies = lines.map(|line| match run(&mut client, &line.replace('#', &key)) {
            // Without the consumers: only Valkey shows the one that holds the entries of XNACK.
            Reply::Array(items) if line.starts_with("XPENDING") => Reply::Array(items[..3].into()),
            reply => reply,
        });
        let replies = replies.collect();
        (key, replies)
    };
    keys.into_iter().map(read).collect()
}

#[test]
fn valkey_gets_the_results_of_writes_that_it_does_not_know() {
    let Some(valkey) = Peer::Valkey91.launch() else {
        return;
    };
    let eagledb = Launch::eagledb().option("dialect", Peer::Redis80.dialect());
    let pair = Pair::of([eagledb, valkey]);
    let mut client = pair.client(0);
    for line in KEYS_BEFORE {
        assert_eq!(run(&mut client, line).error(), None, "{line}");
    }
    pair.begin_and_hold();
    for line in WRITES {
        assert_eq!(run(&mut client, line).error(), None, "{line}");
    }
    // These payloads have version 12.
    for key in ["{b}x", "{b}hash", "{b}set", "{b}stream"] {
        let (payload, copy) = (client.call(&["DUMP", key]), format!("{key}-restored"));
        let payload = payload.bytes().expect("the key exists");
        client
            .call(&[b"RESTORE", copy.as_bytes(), b"0", payload])
            .assert_ok();
    }
    let expected = contents(&pair, 0);
    pair.release();
    assert_eq!(pair.outcome(0), Ok(()));
    assert_eq!(contents(&pair, 1), expected);

    pair.0.wait_agreed();
    load(&mut pair.client(1), "library", "f", "valkey");
    let rights = "+cluster|migrateslots +function|dump alldbs";
    pair.at(1, &format!("ACL SETUSER mover on >secret {rights}"))
        .assert_ok();
    pair.at(0, "CONFIG SET masteruser mover masterauth secret")
        .assert_ok();
    pair.at(0, &format!("CLUSTER MIGRATION IMPORT {SLOT} {SLOT}"))
        .assert_no_error();
    assert_eq!(pair.outcome(0), Ok(()));
    assert_eq!(pair.at(0, "FCALL f 0").text(), "valkey");
    assert_eq!(contents(&pair, 0), expected);
}

#[test]
fn a_move_that_valkey_refuses_names_the_reason_and_keeps_the_keys() {
    let Some(valkey) = Peer::Valkey91.launch() else {
        return;
    };
    let pair = Pair::of([
        Launch::eagledb().option("cluster-databases", "3"),
        valkey.option("cluster-databases", "2"),
    ]);
    let fails_with = |reason: &str| {
        let message = pair.outcome(0).unwrap_err();
        assert!(message.contains(reason), "{message}");
    };
    let mut client = pair.client(0);
    pair.begin_and_hold();
    assert_eq!(run(&mut client, "ARSET {b}k 0 a").int(), 1);
    fails_with("arrays, which Valkey cannot hold");
    pair.release();
    pair.begin(0);
    fails_with("arrays, which Valkey cannot hold");
    assert_eq!(run(&mut client, "DEL {b}k").int(), 1);

    run(&mut client, "SELECT 2").assert_ok();
    run(&mut client, "SET {b}k 1").assert_ok();
    pair.begin(0);
    fails_with("keys in database 2, which the target lacks");
    assert_eq!(run(&mut client, "MOVE {b}k 1").int(), 1);

    for line in KEYS_BEFORE {
        assert_eq!(pair.at(0, line).error(), None, "{line}");
    }
    pair.at(0, "CONFIG SET masteruser mover masterauth secret")
        .assert_ok();
    for rights in [
        "+cluster|syncslots",
        "+cluster|getslotmigrations",
        "+select",
    ] {
        pair.at(1, &format!("ACL SETUSER mover on >secret {rights}"))
            .assert_ok();
        pair.begin(0);
        fails_with(&format!("user 'mover' needs these rights: {RIGHTS}"));
    }
    let expected = contents(&pair, 0);
    pair.at(1, &format!("ACL SETUSER mover reset on >secret {RIGHTS}"))
        .assert_ok();
    pair.move_from(0);
    assert_eq!(contents(&pair, 1), expected);
    let mut client = pair.client(1);
    run(&mut client, "SELECT 1").assert_ok();
    assert_eq!(run(&mut client, "GET {b}k").text(), "1");
}

#[test]
fn tls_replication_encrypts_a_move_to_valkey_and_back() {
    let Some(valkey) = Peer::Valkey91.launch() else {
        return;
    };
    let certificates = Certificates::make();
    let pair = Pair::of([Launch::eagledb(), valkey].map(|launch| {
        launch
            .tls_beside_plain(&certificates)
            .option("tls-replication", "yes")
    }));
    pair.at(0, "SET {b}k 1").assert_ok();
    pair.begin_and_hold();
    let tls_port = pair.0.nodes[1].tls_port();
    assert_eq!(import_address(&pair), format!("127.0.0.1:{tls_port}"));
    pair.release();
    assert_eq!(pair.outcome(0), Ok(()));
    pair.0.wait_agreed();
    pair.move_from(1);
    assert_eq!(pair.at(0, "GET {b}k").text(), "1");
}
