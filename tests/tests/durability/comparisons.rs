//! Tests that `eagledb compare` finds every kind of difference in every data type, and finds no difference between a primary and its intact
//! replica.

use eagledb_tests::admin;
use eagledb_tests::replicas::{LONG, fill, follow, generate, number};
use eagledb_tests::routed::key_slot;
use eagledb_tests::sketches::{self, must_run, numbers};
use eagledb_tests::tool::Finished;
use eagledb_tests::{Client, Launch, Peer, Server, preset, wait_until};

/// A test case has two parts: the commands that create a value, and a command that changes it. The change keeps the type, and if possible
/// the size. In the commands, `#` stands for the key. A command with `%` is sent 600 times, with a different number in place of `%`, so
/// that the value needs more than two pages.
type Case = (&'static str, &'static str);

const STREAM: &str =
    "XADD # %-1 f v;XGROUP CREATE # g 0;XREADGROUP GROUP g c COUNT 590 STREAMS # >";

const OF_REDIS_7: &[Case] = &[
    ("SETRANGE # 300000 a", "SETRANGE # 200000 b"),
    ("SET # v EX 9000", "EXPIRE # 9001"),
    ("SET # v", "PEXPIRE # 4900"),
    ("PFADD # %", "DEL #;PFADD # a%"),
    ("RPUSH # %", "LSET # 555 x"),
    ("RPUSH # %", "LMOVE # # LEFT RIGHT"),
    ("SADD # m%", "SREM # m555;SADD # x"),
    ("HSET # f% v", "HSET # f555 w"),
    ("ZADD # % m%", "ZADD # 555.0000000000001 m555"),
    (
        "XADD # %-1 f v;XDEL # 555-1",
        "DEL #;XADD # %-1 f v;XDEL # 556-1",
    ),
    (STREAM, "XSETID # 700-1"),
    (STREAM, "XGROUP CREATE # other $"),
    (STREAM, "XGROUP SETID # g 595-1"),
    (STREAM, "XACK # g 555-1"),
    (STREAM, "XCLAIM # g thief 0 555-1"),
];

const OF_REDIS_8_8: &[Case] = &[
    ("HSET # f% v", "HEXPIRE # 9000 FIELDS 1 f555"),
    (
        "HSETEX # EX 9000 FIELDS 1 f% v",
        "HEXPIRE # 9900 FIELDS 1 f555",
    ),
    ("ARSET # %000 v", "ARSET # 555000 w"),
    ("ARINSERT # %", "ARSEEK # 5"),
    ("VADD # VALUES 2 % 7 e%", "VSETATTR # e555 {}"),
];

const OF_EAGLEDB: &[Case] = &[
    (STREAM, "XGROUP CREATECONSUMER # g idle"),
    ("VADD # VALUES 2 % 7 e%", "VADD # VALUES 2 -3 7 e555"),
    (
        r#"JSON.SET # $ {"a":1,"b":2}"#,
        r#"JSON.SET # $ {"a":2,"b":1}"#,
    ),
    (
        "JSON.SET # $ [];JSON.ARRAPPEND # $ [%,0.5]",
        "JSON.SET # $[555][1] 0.25",
    ),
    ("TS.ADD # % 0.1", "TS.ADD # 5 0.2 ON_DUPLICATE LAST"),
    ("TS.ADD # 1 1 LABELS a b", "TS.ALTER # LABELS a c"),
    ("BF.ADD # a", "DEL #;BF.ADD # b"),
    ("CF.ADD # a", "CF.DEL # a;CF.ADD # b"),
    (
        "CMS.INITBYDIM # 99 3;CMS.INCRBY # a 1",
        "DEL #;CMS.INITBYDIM # 99 3;CMS.INCRBY # b 1",
    ),
    ("TOPK.RESERVE # 3;TOPK.ADD # a", "TOPK.ADD # a"),
    ("TDIGEST.CREATE #;TDIGEST.ADD # 1", "TDIGEST.ADD # 1"),
    ("FT.SUGADD # word 1", "FT.SUGADD # word 2"),
];

fn write(client: &mut Client, key: &str, lines: &str) {
    for line in lines.replace('#', key).split(';') {
        let count = if line.contains('%') { 600 } else { 1 };
        let words = |number: u32| {
            let line = line.replace('%', &number.to_string());
            Vec::from_iter(line.split(' ').map(str::to_owned))
        };
        for reply in client.pipeline(&Vec::from_iter((1..=count).map(words))) {
            assert_eq!(reply.error(), None, "{line}");
        }
    }
}

/// Starts a primary and its replica. Both forbid the DEBUG command.
fn pair(primary: Launch, replica: Launch) -> [Server; 2] {
    let [primary, replica] = [primary, replica].map(|launch| {
        let launch = launch.option("repl-diskless-sync-delay", "0");
        launch.option("enable-debug-command", "no").start()
    });
    follow(&replica, &primary);
    [primary, replica]
}

fn compare(primary: &Server) -> Finished {
    admin::run(&["compare", &primary.address()])
}

fn assert_each_difference_is_seen(primary: Launch, cases: &[&[Case]]) {
    let [primary, replica] = pair(primary, Launch::eagledb().option("rdbcompression", "no"));
    let cases = || (0..).map(|at| format!("key{at}")).zip(cases.concat());
    let mut client = primary.client();
    cases().for_each(|(key, (lines, _))| write(&mut client, &key, lines));
    // PFCOUNT caches its result inside the value, but only on the primary. The comparison must not report that as a difference.
    write(&mut client, "counted", "PFADD # %");
    client.call(&["PFCOUNT", "counted"]).int();
    let said = compare(&primary).success();
    let count = cases().count() + 1;
    assert!(said.contains(&format!("Compared {count} keys")), "{said}");

    let mut client = replica.client();
    must_run(&mut client, "CONFIG SET replica-read-only no");
    cases().for_each(|(key, (_, lines))| write(&mut client, &key, lines));
    let said = compare(&primary).failure();
    let (_, list) = said.split_once(" slots: ").expect(&said);
    let slots = Vec::from_iter(list.lines().next().unwrap().split(','));
    let is_named = |key: &str| slots.contains(&&*key_slot(key.as_bytes()).to_string());
    let missed = Vec::from_iter(cases().filter(|(key, _)| !is_named(key)));
    assert!(missed.is_empty(), "{missed:#?}\n{said}");
    assert!(!is_named("counted"), "{said}");
}

#[test]
fn each_difference_between_two_eagledb_is_seen() {
    assert_each_difference_is_seen(Launch::eagledb(), &[OF_REDIS_7, OF_REDIS_8_8, OF_EAGLEDB]);
}

#[test]
fn each_difference_from_redis_is_seen() {
    assert_each_difference_is_seen(Launch::redis(), &[OF_REDIS_7]);
    if let Some(launch) = Peer::Redis88.launch() {
        assert_each_difference_is_seen(launch, &[OF_REDIS_7, OF_REDIS_8_8]);
    }
}

#[test]
fn an_intact_replica_has_no_difference_after_generated_writes() {
    let seed = eagledb_tests::number_from_env("EAGLEDB_SEED").unwrap_or(1);
    let peers = Peer::ALL.map(|peer| Some((peer.launch()?, peer.dialect())));
    let own = (Launch::eagledb(), "redis-7.0");
    for (launch, dialect) in peers.into_iter().flatten().chain([own]) {
        let [primary, replica] = pair(launch, Launch::eagledb().option("dialect", dialect));
        let mut client = primary.client();
        for round in 0..3 {
            generate(&primary, 3 * seed + round, 1000);
            compare(&primary).success();
        }
        must_run(&mut client, "FLUSHALL");
        fill(&primary);
        write(&mut client, "queue", STREAM);
        write(
            &mut client,
            "queue",
            "XREADGROUP GROUP g c STREAMS # 0;XREADGROUP GROUP g idle STREAMS # 0",
        );
        if client
            .call(&["VADD", "vectors", "VALUES", "2", "1", "0", "a"])
            .error()
            .is_none()
        {
            write(&mut client, "vectors", "VADD # VALUES 2 % 7 e%");
        }
        if primary.kind() == replica.kind() {
            sketches::fill(&mut client, "");
            must_run(
                &mut client,
                &format!("TDIGEST.QUANTILE digest {}", numbers(0..2)),
            );
        }
        let offset = number(&mut client, "master_repl_offset");
        wait_until("the replica to catch up", LONG, || {
            number(&mut replica.client(), "slave_repl_offset") >= offset
        });
        let said = compare(&primary).success();
        assert!(!said.contains("could not be compared"), "{said}");
    }
}

#[test]
fn a_move_by_scan_proves_each_type_of_redis() {
    let Some(launch) = Peer::Redis88.launch() else {
        return;
    };
    let (old, new) = (launch.start(), preset::eagledb().start());
    let mut client = old.client();
    for (at, (lines, _)) in [OF_REDIS_7, OF_REDIS_8_8].concat().iter().enumerate() {
        write(&mut client, &format!("key{at}"), lines);
    }
    write(&mut client, "released", STREAM);
    must_run(&mut client, "XNACK released g FAIL IDS 1 5-1");
    let (from, to) = (old.address(), new.address());
    let mut running = admin::Running::start(&["move", "--from", &from, "--to", &to, "--by-scan"]);
    running.answer("yes");
    let said = running.finish().success();
    assert_eq!(said.matches("Compared 21 keys").count(), 2, "{said}");
    assert!(!said.contains("in part,"), "{said}");
}

#[test]
fn differences_in_functions_and_indexes_are_seen() {
    let library = |name: &str, result: u8| {
        format!(
            "#!lua name={name}\nredis.register_function('{name}', function() return {result} end)"
        )
    };
    let [primary, replica] = pair(
        Launch::eagledb(),
        Launch::eagledb().option("replica-read-only", "no"),
    );
    let mut client = primary.client();
    for name in ["same", "changed", "gone"] {
        client
            .call(&["FUNCTION", "LOAD", &library(name, 1)])
            .assert_no_error();
        must_run(&mut client, &format!("FT.CREATE {name} SCHEMA title TEXT"));
    }
    assert_eq!(client.call(&["WAIT", "1", "0"]).int(), 1);
    compare(&primary).success();

    let mut client = replica.client();
    client
        .call(&["FUNCTION", "LOAD", "REPLACE", &library("changed", 2)])
        .assert_no_error();
    for line in [
        "FUNCTION DELETE gone",
        "FT.DROPINDEX gone",
        "FT.ALTER changed SCHEMA ADD price NUMERIC",
    ] {
        must_run(&mut client, line);
    }
    let said = compare(&primary).failure();
    for difference in [
        "library changed differs",
        "library gone is missing",
        "index changed of database 0 differs",
        "index gone of database 0 is missing",
    ] {
        assert!(said.contains(difference), "{said}");
    }
    assert!(!said.contains("same"), "{said}");
}
