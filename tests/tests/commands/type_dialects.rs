//! Keys, strings and collections in each dialect, and what replicas get of the commands that came after Redis 7.0.
//!
//! `type_dialects.txt` has the replies that Redis 7.0.15, Redis 8.0.6 and Valkey 9.1.2 gave.

use std::time::Duration;

use eagledb_tests::inputs::input;
use eagledb_tests::{Client, Launch, Reply, wait_until};

const DIALECTS: [&str; 3] = ["redis-7.0", "redis-8.0", "valkey-9.1"];
const LIMIT: Duration = Duration::from_secs(30);

fn call(client: &mut Client, line: &str) -> String {
    shown(&client.call(&line.split(' ').collect::<Vec<_>>()))
}

fn shown(reply: &Reply) -> String {
    format!("{reply:?}").replace("\\'", "'")
}

#[test]
fn each_dialect_replies_as_its_server() {
    let path = input("tests/tests/commands/type_dialects.txt");
    let text = std::fs::read_to_string(path).expect("the cases are readable");
    let mut differences = Vec::new();
    for (column, dialect) in DIALECTS.into_iter().enumerate() {
        let server = Launch::eagledb().option("dialect", dialect).start();
        let mut client = server.client();
        for case in text.lines().filter(|line| !line.starts_with('#')) {
            let (line, replies) = case.split_once(" => ").expect("a command and its replies");
            let replies: Vec<&str> = replies.split(" || ").collect();
            let expected = *replies.get(column).unwrap_or(&replies[0]);
            let reply = call(&mut client, line);
            if reply != expected {
                differences.push(format!("{dialect}: {line}: {reply}, not {expected}"));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn expired_fields_are_counted_and_replaced_as_in_valkey() {
    let server = Launch::eagledb().option("dialect", "valkey-9.1").start();
    let mut client = server.client();
    call(&mut client, "DEBUG SET-ACTIVE-EXPIRE 0");
    call(&mut client, "HSETEX h PX 1 FIELDS 4 a 7 b 7 c 7 d 7");
    wait_until("the fields to expire", LIMIT, || {
        call(&mut client, "HGET h a") == "$-1"
    });
    assert!(client.info("db0").ends_with(",keys_with_volatile_items=1"));
    for (line, reply) in [
        ("HDEL h a", ":0"),
        ("HLEN h", ":4"),
        ("HSET h a 1", ":1"),
        ("HINCRBY h b 2", ":2"),
        ("HSETNX h c 3", ":1"),
        ("HSETEX h KEEPTTL FIELDS 1 d 4", ":1"),
        ("HTTL h FIELDS 4 a b c d", "[:-1, :-1, :-1, :-1]"),
        ("EXPIRE h -1", ":1"),
    ] {
        assert_eq!(call(&mut client, line), reply, "{line}");
    }
    assert_eq!(client.info("expired_keys"), "1");
    call(&mut client, "CONFIG RESETSTAT");
    assert_eq!(client.info("expired_keys"), "0");
}

#[test]
fn a_wait_for_several_elements_ends_when_the_list_has_grown() {
    let server = Launch::eagledb().start();
    let (mut waiter, mut client) = (server.client(), server.client());
    for last in ["RPUSH a 3", "LINSERT a AFTER 2 3", "LMOVE c a LEFT RIGHT"] {
        call(&mut client, "FLUSHALL");
        let line = [
            "BLMOVEM", "a", "b", "LEFT", "LEFT", "0", "EXACTLY", "3", "OBO",
        ];
        waiter.send(&line).unwrap();
        waiter.flush().unwrap();
        wait_until("the client to wait", LIMIT, || {
            client.info("blocked_clients") == "1"
        });
        for line in ["RPUSH a 1", "RPUSH a 2", "RPUSH c 3"] {
            call(&mut client, line);
        }
        assert_eq!(call(&mut client, "LLEN a"), ":2");
        call(&mut client, last);
        assert_eq!(
            shown(&waiter.receive().unwrap()),
            r#"["3", "2", "1"]"#,
            "{last}"
        );
        assert_eq!(call(&mut client, "EXISTS a"), ":0");
    }
}

#[test]
fn a_replica_of_7_0_follows_the_later_commands() {
    let (primary, replica) = (
        Launch::eagledb()
            .option("repl-diskless-sync-delay", "0")
            .start(),
        Launch::redis().start(),
    );
    let (mut client, mut follower) = (primary.client(), replica.client());
    call(
        &mut follower,
        &format!("REPLICAOF 127.0.0.1 {}", primary.port()),
    );
    wait_until("the link", LIMIT, || {
        follower.info("master_link_status") == "up"
    });
    for line in [
        "INCREX n BYINT 5 EX 1000",
        "INCREX n BYFLOAT 0.5 UBOUND 5.25 SATURATE",
        "INCREX gone",
        "INCREX gone PXAT 1",
        "RPUSH a 1 2 3 4 5 6",
        "EXPIRE a 1000",
        "LMOVEM a b LEFT LEFT COUNT 2 OBO",
        "LMOVEM a a RIGHT RIGHT COUNT 9 OBO",
        "BLMOVEM a a LEFT LEFT 0 EXACTLY 2 OBO",
        "LMOVEM a b RIGHT LEFT COUNT 2 BULK",
    ] {
        assert!(call(&mut client, line).starts_with([':', '[']), "{line}");
    }
    assert_eq!(call(&mut client, "LRANGE a 0 -1"), r#"["5", "6"]"#);
    let digest = call(&mut client, "DEBUG DIGEST");
    wait_until("the same data", LIMIT, || {
        call(&mut follower, "DEBUG DIGEST") == digest
    });
}

#[test]
fn patterns_of_one_slot_find_their_keys() {
    let server = Launch::eagledb()
        .option("dialect", "redis-8.0")
        .start_alone();
    let mut client = server.client();
    for line in [
        "RPUSH {a}l 1 2",
        "MSET {a}w1 9 {a}w2 3",
        "SET {b}w1 0",
        "SET {c}w1 0",
    ] {
        call(&mut client, line);
    }
    let sorted = call(&mut client, "SORT {a}l BY {a}w* GET # GET {a}w*");
    assert_eq!(sorted, r#"["2", "3", "1", "9"]"#);
    assert!(call(&mut client, "SORT {a}l BY {b}w*").contains("may be in different slots"));
    assert_eq!(call(&mut client, "KEYS {b}*"), r#"["{b}w1"]"#);
    assert_eq!(
        call(&mut client, "SCAN 0 MATCH {c}w*"),
        r#"["0", ["{c}w1"]]"#
    );
}
