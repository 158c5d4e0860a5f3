//! What an atomic move between EagleDB nodes carries, how it is sent, and which clients hear of it.

use super::move_pair::{PATIENCE, Pair, SLOT, run};
use eagledb_tests::{Certificates, Client, Launch, Reply, wait_for, wait_stopped, wait_until};
use rustix::process::Signal;

fn pair() -> Pair {
    Pair::of([Launch::eagledb(), Launch::eagledb()])
}

/// How often the newest move of node 0 has begun again.
fn retries(pair: &Pair) -> i64 {
    pair.at(0, "CLUSTER MIGRATION STATUS ALL").items()[0].items()[15].int()
}

#[test]
fn values_larger_than_the_log_ring_do_not_disturb_a_move() {
    let launch = Launch::eagledb()
        .option("pool-log-size", "1mb")
        .option("repl-backlog-size", "1mb");
    let pair = Pair::of([launch, Launch::eagledb()]);
    pair.begin_and_hold();
    let large = "x".repeat(3 << 20);
    let mut client = pair.client(0);
    for key in ["bar", "{b}large", "bar"] {
        let incr = vec!["INCR", "{b}counter"];
        let replies = client.pipeline(&[incr.clone(), vec!["SET", key, &large], incr]);
        replies[1].assert_ok();
    }
    pair.release();
    assert_eq!((pair.outcome(0), retries(&pair)), (Ok(()), 0));
    assert_eq!(pair.at(1, "GET {b}counter").text(), "6");
    assert_eq!(pair.at(1, "STRLEN {b}large").int(), 3 << 20);
}

/// The target is stopped, so the array is partly sent while it changes. A twin that stays gets the same changes.
#[test]
fn a_large_array_goes_in_pieces_while_it_changes() {
    const CHANGES: [&str; 12] = [
        "ARRING # 4000 r1 r2 r3",
        "ARDEL # 1 3900",
        "ARSEEK # 3998",
        "ARRING # 4000 r4 r5 r6",
        "ARSET # 5 a b",
        "ARINSERT # i1 i2 i3",
        "ARDELRANGE # 20 10 3800 3810",
        "ARMSET # 15 c 3805 d 4100 e",
        "ARSEEK # 4101",
        "ARRING # 5000 r7",
        "ARDEL # 4101",
        "ARINSERT # i4",
    ];
    let launch = Launch::eagledb().option("cluster-allow-cross-slot-keys", "yes");
    let pair = Pair::of([launch, Launch::eagledb()]);
    let (mut client, long) = (pair.client(0), ".".repeat(4000));
    let insert = [vec!["ARINSERT", "bar"], vec![&long; 100]].concat();
    client.run_all(&vec![insert; 40]);
    pair.begin_and_hold();
    pair.0.nodes[1].signal(Signal::STOP);
    wait_stopped(pair.0.nodes[1].pid());
    assert_eq!(run(&mut client, "COPY bar {b}array").int(), 1);
    let unsent = wait_for("the socket to be full", PATIENCE, || {
        let unsent: usize = pair.field(0, "remaining_repl_size").parse().unwrap();
        (unsent >= 64 << 10).then_some(unsent)
    });
    assert!(unsent < 1 << 20, "{unsent} bytes wait at once");
    for line in CHANGES {
        let [moving, twin] =
            ["{b}array", "bar"].map(|key| run(&mut client, &line.replace('#', key)));
        assert_eq!((moving.error(), &moving), (None, &twin), "{line}");
    }
    pair.0.nodes[1].signal(Signal::CONT);
    pair.release();
    assert_eq!(pair.outcome(0), Ok(()));
    for line in ["ARSCAN # 0 9999", "ARNEXT #"] {
        let [moved, twin] =
            [(1, "{b}array"), (0, "bar")].map(|(node, key)| pair.at(node, &line.replace('#', key)));
        assert!(moved.error().is_none() && moved == twin, "{line}");
    }
    // Each start of a value deletes the key at the target.
    let counts = pair.at(1, "INFO commandstats").text();
    assert!(counts.contains("cmdstat_unlink:calls=1,"), "{counts}");
}

#[test]
fn the_target_needs_only_the_databases_that_have_keys() {
    let with = |count| Launch::eagledb().option("cluster-databases", count);
    let pair = Pair::of([with("4"), with("2")]);
    pair.at(0, "MSET {b}a 1 {b}moved 2").assert_ok();
    pair.begin_and_hold();
    for line in ["COPY {b}a {b}b", "COPY {b}a {b}c DB 1", "MOVE {b}moved 1"] {
        assert_eq!(pair.at(0, line).int(), 1);
    }
    pair.release();
    assert_eq!(pair.outcome(0), Ok(()));
    let mut client = pair.client(1);
    for (db, keys) in ["{b}a {b}b", "{b}c {b}moved"].into_iter().enumerate() {
        run(&mut client, &format!("SELECT {db}")).assert_ok();
        assert_eq!(run(&mut client, &format!("EXISTS {keys}")).int(), 2);
        assert_eq!(run(&mut client, "DBSIZE").int(), 2);
    }
}

/// Loads a library with one function, which returns `result`.
pub fn load(client: &mut Client, library: &str, function: &str, result: &str) {
    let code = format!(
        "#!lua name={library}\nredis.register_function{{function_name='{function}', \
         callback=function() return '{result}' end, flags={{'no-writes'}}}}"
    );
    assert_eq!(client.call(&["FUNCTION", "LOAD", &code]).text(), library);
}

#[test]
fn an_import_replaces_no_library_of_the_target() {
    let pair = pair();
    load(&mut pair.client(0), "both", "both", "source");
    load(&mut pair.client(0), "new", "new", "source");
    load(&mut pair.client(1), "both", "both", "target");
    let before = pair.at(1, "FUNCTION DUMP");
    // The source hands out its libraries, but the target would not get the slot.
    pair.at(0, "DEBUG SLOTMIGRATION PREVENT-PAUSE 1")
        .assert_ok();
    pair.at(1, &format!("CLUSTER MIGRATION IMPORT {SLOT} {SLOT}"))
        .assert_no_error();
    wait_until("the import to fail", PATIENCE, || {
        assert_eq!(pair.at(1, "FUNCTION DUMP"), before);
        pair.field(1, "state") == "failed"
    });
    let message = pair.outcome(1).unwrap_err();
    assert!(message.contains("library 'both' differs"), "{message}");
    assert_eq!(pair.at(1, "FUNCTION DUMP"), before);
}

/// Redis 8.8 only logs a clash of names, and takes the slots without any function.
#[test]
fn an_import_brings_the_functions_of_the_source() {
    let mut pair = pair();
    let replica = pair.0.add_replica(Launch::eagledb(), 1);
    load(&mut pair.client(0), "both", "both", "source");
    load(&mut pair.client(0), "new", "new", "source");
    load(&mut pair.client(1), "both", "both", "source");
    load(&mut pair.client(1), "own", "own", "target");
    load(&mut pair.client(1), "clash", "new", "target");
    let results = |pair: &Pair, node| {
        ["both", "new", "own"].map(|name| pair.at(node, &format!("FCALL_RO {name} 0")))
    };
    let texts = |texts: [&str; 3]| texts.map(|text| Reply::Bulk(text.into()));
    // The rights for a move are enough.
    let rights = "on >secret +cluster|syncslots +cluster|getslotmigrations";
    pair.at(0, &format!("ACL SETUSER mover {rights}"))
        .assert_ok();
    pair.at(1, "CONFIG SET masteruser mover masterauth secret")
        .assert_ok();
    let import = format!("CLUSTER MIGRATION IMPORT {SLOT} {SLOT}");

    pair.at(1, &import).assert_no_error();
    let message = pair.outcome(1).unwrap_err();
    assert!(
        message.ends_with("Function new already exists"),
        "{message}"
    );
    assert_eq!(results(&pair, 1), texts(["source", "target", "target"]));

    pair.at(1, "FUNCTION DELETE clash").assert_ok();
    pair.at(1, &import).assert_no_error();
    assert_eq!(pair.outcome(1), Ok(()));
    let expected = texts(["source", "source", "target"]);
    assert_eq!(results(&pair, 1), expected);
    wait_until("the replica to have them", PATIENCE, || {
        results(&pair, replica) == expected
    });
    pair.0.nodes[1].kill9();
    pair.0.nodes[1].start();
    assert_eq!(results(&pair, 1), expected);
}

fn watching(pair: &Pair, key: &str) -> Client {
    let mut client = pair.client(0);
    client.call(&["WATCH", key]).assert_ok();
    client
}

/// Whether a transaction that writes `key` runs.
fn commits(mut client: Client, key: &str) -> bool {
    run(&mut client, "MULTI").assert_ok();
    assert_eq!(client.call(&["SET", key, "1"]).text(), "QUEUED");
    run(&mut client, "EXEC") != Reply::NilArray
}

#[test]
fn watch_notices_that_a_slot_has_left_also_if_it_returns() {
    let pair = pair();
    pair.at(0, "SET {b}k 1").assert_ok();
    let [leaves, returns, absent, stays] =
        ["{b}k", "{b}k", "{b}none", "bar"].map(|key| watching(&pair, key));
    pair.move_from(0);
    assert!(!commits(leaves, "bar"));
    assert_eq!(pair.at(1, "DEL {b}k").int(), 1);
    pair.move_from(1);
    assert!(!commits(returns, "{b}k"));
    assert!(!commits(absent, "{b}none"));
    assert!(commits(stays, "bar"));
    assert!(commits(watching(&pair, "{b}k"), "{b}k"));
}

#[test]
fn caches_hear_that_a_slot_has_left_also_in_broadcast_mode() {
    let pair = pair();
    pair.at(0, "MSET {b}k 1 {b}unread 1").assert_ok();
    let tracking = |mode: &str| {
        let mut client = pair.client(0);
        run(&mut client, "HELLO 3").assert_no_error();
        run(&mut client, &format!("CLIENT TRACKING {mode}")).assert_ok();
        assert_eq!(run(&mut client, "GET {b}k").text(), "1");
        client
    };
    let (mut reader, mut listener) = (tracking("ON"), tracking("ON BCAST PREFIX {b}"));
    let invalidate = |keys| Reply::Push(vec![Reply::Bulk("invalidate".into()), keys]);
    let only_k = || Reply::Array(vec![Reply::Bulk("{b}k".into())]);
    pair.move_from(0);
    assert_eq!(reader.receive().unwrap(), invalidate(only_k()));
    assert_eq!(listener.receive().unwrap(), invalidate(Reply::Null));
    assert_eq!(pair.at(1, "DEL {b}unread").int(), 1);
    pair.move_from(1);
    assert_eq!(listener.receive().unwrap(), invalidate(only_k()));
    assert_eq!(run(&mut reader, "PING").text(), "PONG");
}

/// The address at which node 1 has accepted the connection of an import.
pub fn import_address(pair: &Pair) -> String {
    let clients = pair.at(1, "CLIENT LIST").text();
    let line = clients.lines().find(|line| line.contains("syncslots"));
    let mut fields = line.expect("the import's connection").split(' ');
    let address = fields.find_map(|field| field.strip_prefix("laddr="));
    address.expect("its local address").to_owned()
}

#[test]
fn tls_replication_encrypts_a_move() {
    let certificates = Certificates::make();
    let launch = Launch::eagledb()
        .tls_beside_plain(&certificates)
        .option("tls-replication", "yes");
    let pair = Pair::of([launch.clone(), launch]);
    pair.at(0, "SET {b}k 1").assert_ok();
    pair.begin_and_hold();
    let tls_port = pair.0.nodes[1].tls_port();
    assert_eq!(import_address(&pair), format!("127.0.0.1:{tls_port}"));
    pair.release();
    assert_eq!(pair.outcome(0), Ok(()));
    assert_eq!(pair.at(1, "GET {b}k").text(), "1");
}

#[test]
fn moved_keys_keep_their_idle_times_and_frequencies() {
    for (policy, option, number) in [
        ("noeviction", "IDLETIME", 5000),
        ("allkeys-lru", "IDLETIME", 5000),
        ("allkeys-lfu", "FREQ", 200),
    ] {
        let launch = Launch::eagledb().option("maxmemory-policy", policy);
        let launch = launch.option("cluster-databases", "2");
        let pair = Pair::of([launch.clone(), launch]);
        let mut client = pair.client(0);
        let long_list = format!("RPUSH {{b}}k{}", " element".repeat(20_000));
        let keys = [
            ("0", "{b}string", "SET {b}k v EX 9000"),
            ("0", "{b}list", &long_list),
            ("0", "{b}stream", "XADD {b}k * f v"),
            ("1", "{b}hash", "HSET {b}k f v"),
        ];
        for (db, key, write) in keys {
            client.call(&["SELECT", db]).assert_ok();
            run(&mut client, write).assert_no_error();
            let payload = client.call(&["DUMP", "{b}k"]);
            client.call(&["DEL", "{b}k"]).assert_no_error();
            let number = number.to_string();
            let words = ["RESTORE", key, "9000000", "", option, &number];
            let mut words = words.map(str::as_bytes);
            words[3] = payload.bytes().expect("a payload");
            client.call(&words).assert_ok();
        }
        pair.move_from(0);
        let mut client = pair.client(1);
        for (db, key, _) in keys {
            client.call(&["SELECT", db]).assert_ok();
            let found = client.call(&["OBJECT", option, key]).int();
            let near = number - 10..number + 600;
            assert!(near.contains(&found), "{policy}: {key} has {found}");
        }
    }
}

#[test]
fn a_key_that_is_written_during_its_move_is_not_idle() {
    let pair = pair();
    pair.begin_and_hold();
    pair.at(0, "SET {b}k v").assert_ok();
    pair.release();
    assert_eq!(pair.outcome(0), Ok(()));
    pair.0.wait_agreed();
    let idle_s = pair.at(1, "OBJECT IDLETIME {b}k").int();
    assert!(idle_s < 600, "{idle_s}");
}

#[test]
fn a_moved_stream_keeps_its_counters_and_the_times_of_its_consumers() {
    let launch = Launch::eagledb().option("dialect", "redis-8.8");
    let pair = Pair::of([launch.clone(), launch]);
    let mut client = pair.client(0);
    for line in [
        "XGROUP CREATE {b}s g 0 MKSTREAM",
        "XCFGSET {b}s IDMP-DURATION 9000 IDMP-MAXSIZE 1",
        "XADD {b}s IDMP p 1 * f v",
        "XADD {b}s IDMP p 2 * f v",
        "XADD {b}s IDMP p 2 * f v",
        "XGROUP CREATECONSUMER {b}s g silent",
        "XREADGROUP GROUP g busy COUNT 1 STREAMS {b}s >",
        "XREADGROUP GROUP g done NOACK STREAMS {b}s >",
    ] {
        run(&mut client, line).assert_no_error();
    }
    let before = pair.at(0, "XINFO STREAM {b}s FULL");
    pair.move_from(0);
    assert_eq!(pair.at(1, "XINFO STREAM {b}s FULL"), before);
}
