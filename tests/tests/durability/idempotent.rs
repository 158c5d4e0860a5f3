//! Idempotent XADD: a repeated message is recognised wherever its stream goes. The replies are those of Redis 8.8.

use eagledb_tests::replicas::{follow, number, wait_online};
use eagledb_tests::server::check_pool;
use eagledb_tests::{Client, Cluster, Kind, Launch, Peer, Reply, Server, moves, wait_until};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(120);

fn call(client: &mut Client, line: &str) -> Reply {
    client.call(&line.split(' ').collect::<Vec<_>>())
}

/// A server that starts a full synchronisation at once.
fn start(launch: Launch) -> Server {
    launch.option("repl-diskless-sync-delay", "0").start()
}

/// Sends the same messages each time, from the numbers in `range`; returns their entries' IDs.
fn produce(client: &mut Client, key: &str, range: std::ops::Range<u32>) -> Vec<String> {
    let request = |n: u32| match n % 2 {
        0 => format!("XADD {key} IDMP p{} message-{n} MAXLEN 3 * f v", n % 7),
        _ => format!("XADD {key} IDMPAUTO q * f v number {n}"),
    };
    let requests = range.map(|n| Vec::from_iter(request(n).split(' ').map(str::to_owned)));
    let replies = client.pipeline(&Vec::from_iter(requests));
    assert_eq!(replies.iter().find_map(Reply::error), None);
    replies.iter().map(Reply::text).collect()
}

/// Makes a stream whose messages outlast the test.
fn make(client: &mut Client, key: &str) {
    call(client, &format!("XGROUP CREATE {key} g 0 MKSTREAM")).assert_ok();
    call(
        client,
        &format!("XCFGSET {key} IDMP-DURATION 9000 IDMP-MAXSIZE 5000"),
    )
    .assert_ok();
}

/// The figures of XINFO: duration, size, producers, messages, added messages, duplicates.
fn figures(client: &mut Client, key: &str) -> Vec<i64> {
    let reply = call(client, &format!("XINFO STREAM {key}"));
    let pairs = reply.items().chunks(2);
    let own = pairs.filter(|pair| {
        ["idmp-", "pids-", "iids-"]
            .iter()
            .any(|start| pair[0].text().starts_with(start))
    });
    own.map(|pair| pair[1].int()).collect()
}

fn wait_applied(primary: &Server, replica: &Server) {
    let offset = number(&mut primary.client(), "master_repl_offset");
    wait_until("the replica", PATIENCE, || {
        number(&mut replica.client(), "slave_repl_offset") >= offset
    });
}

#[test]
fn messages_are_bounded_and_expire() {
    let mut server = Launch::eagledb()
        .option("stream-idmp-maxsize", "2")
        .option("stream-idmp-duration", "9000")
        .option("dialect", "redis-8.0")
        .start();
    let client = &mut server.client();
    let mut add = |words: &str| call(client, &format!("XADD s {words}")).text();
    let first = add("IDMPAUTO p * a 1 b 2");
    assert_eq!(add("IDMPAUTO p * b 2 a 1"), first);
    assert_ne!(add("IDMPAUTO q * a 1 b 2"), first);
    let second = add("IDMP p 2 * f v");
    add("IDMP p 3 * f v");
    assert_eq!(add("IDMP p 2 * other fields"), second);
    assert_ne!(add("IDMPAUTO p * a 1 b 2"), first);
    assert_eq!(figures(client, "s"), [9000, 2, 2, 3, 5, 2]);
    for (line, error) in [
        (
            "XADD s IDMP p i 5-* f v",
            "syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs",
        ),
        (
            "XADD s IDMPAUTO p IDMP p i * f v",
            "syntax error, IDMP/IDMPAUTO specified multiple times",
        ),
        (
            "XADD s IDMP p  * f v",
            "syntax error, IDMP requires a non-empty idempotent ID",
        ),
        ("XCFGSET s", "At least one parameter must be specified"),
        (
            "XCFGSET s IDMP-MAXSIZE 10001",
            "IDMP-MAXSIZE must be between 1 and 10000 entries",
        ),
        ("XCFGSET none IDMP-MAXSIZE 1", "no such key"),
        ("XIDMPRECORD s p i 1-1", "No such message in stream"),
    ] {
        assert_eq!(call(client, line).expect_error(), format!("ERR {error}"));
    }
    call(client, "XCFGSET s IDMP-DURATION 1").assert_ok();
    assert_eq!(figures(client, "s"), [1, 2, 0, 0, 5, 2]);
    let brief = produce(client, "s", 0..1);
    server.kill9();
    server.start();
    let client = &mut server.client();
    wait_until("the expiry cycle", PATIENCE, || {
        client.info("db0").ends_with("subexpiry=0")
    });
    assert_ne!(produce(client, "s", 0..1), brief);
}

#[test]
fn messages_survive_a_kill_copies_and_files() {
    for preamble in ["yes", "no"] {
        let mut server = Launch::eagledb()
            .option("appendonly", "yes")
            .option("aof-use-rdb-preamble", preamble)
            .start();
        let client = &mut server.client();
        make(client, "s");
        let mut ids = produce(client, "s", 0..2500);
        call(client, "BGREWRITEAOF").assert_no_error();
        wait_until("the rewrite", PATIENCE, || {
            client.info("aof_rewrite_in_progress") == "0"
                && client.info("aof_rewrite_scheduled") == "0"
        });
        ids.extend(produce(client, "s", 2500..2510));
        call(client, "DEBUG LOADAOF").assert_ok();
        server.kill9();
        server.start();
        let client = &mut server.client();
        call(client, "DEBUG RELOAD").assert_ok();
        let payload = call(client, "DUMP s");
        client
            .call(&[
                b"RESTORE",
                &b"restored"[..],
                b"0",
                payload.bytes().expect("a payload"),
            ])
            .assert_ok();
        call(client, "COPY restored copied").assert_no_error();
        call(client, "RENAME copied renamed").assert_ok();
        assert_eq!(figures(client, "renamed"), [9000, 5000, 8, 2510, 2510, 0]);
        assert_eq!(produce(client, "renamed", 0..2510), ids);
        call(client, "DEL s").assert_no_error();
        let pool = server.pool_path().expect("it has a pool");
        server.stop();
        check_pool(&pool);
    }
}

/// Each server takes over from the other one, and recognises the messages of its snapshot and of its stream.
fn assert_handed_over(primary: &Server, replica: &Server) {
    let client = &mut primary.client();
    call(client, "FLUSHALL").assert_ok();
    make(client, "s");
    let mut ids = produce(client, "s", 0..10);
    follow(replica, primary);
    ids.extend(produce(client, "s", 10..20));
    assert_eq!(produce(client, "s", 0..20), ids);
    wait_applied(primary, replica);
    let other = &mut replica.client();
    assert_eq!(number(other, "unexpected_error_replies"), 0);
    call(other, "REPLICAOF NO ONE").assert_ok();
    assert_eq!(call(other, "XRANGE s - +"), call(client, "XRANGE s - +"));
    assert_eq!(figures(other, "s")[..5], [9000, 5000, 8, 20, 20]);
    assert_eq!(produce(other, "s", 0..20), ids);
}

#[test]
fn a_promoted_replica_recognises_messages() {
    let ours = start(Launch::eagledb().option("repl-oldest-redis", "8.8"));
    assert_handed_over(&ours, &Launch::eagledb().start());
    let Some(launch) = Peer::Redis88.launch() else {
        return;
    };
    let theirs = start(launch);
    assert_handed_over(&ours, &theirs);
    assert_handed_over(&theirs, &ours);
}

#[test]
fn redis_7_0_gets_the_entries_and_is_no_full_copy() {
    let (primary, old) = (start(Launch::eagledb()), Launch::redis().start());
    let client = &mut primary.client();
    make(client, "s");
    produce(client, "s", 0..2);
    let refusal = call(
        client,
        &format!("MIGRATE 127.0.0.1 {} s 0 60000", old.port()),
    )
    .expect_error();
    assert!(refusal.contains("idempotent producers"), "{refusal}");
    follow(&old, &primary);
    wait_online(&primary);
    produce(client, "s", 0..6);
    wait_applied(&primary, &old);
    assert_eq!(
        call(&mut old.client(), "XRANGE s - +"),
        call(client, "XRANGE s - +")
    );
    assert_eq!(number(&mut old.client(), "unexpected_error_replies"), 0);
    let line = client.info("older_replica0");
    assert!(
        line.contains("copy=incomplete,keys_left_out=1")
            && line.ends_with("lacks=idempotent producers"),
        "{line}"
    );
}

#[test]
fn messages_move_with_their_slot() {
    let cluster = Cluster::of(&[Kind::EagleDb; 3]);
    let [mut first, mut second] = [0, 1].map(|node| cluster.nodes[node].client());
    make(&mut first, "{b}s");
    let ids = produce(&mut first, "{b}s", 0..20);
    moves::begin(&mut first, (3300, 3300), &cluster.id(1)).assert_ok();
    wait_until("the move", PATIENCE, || {
        call(&mut second, "XLEN {b}s").error().is_none()
    });
    cluster.wait_agreed();
    assert_eq!(produce(&mut second, "{b}s", 0..20), ids);
    moves::wait_state(&cluster.nodes[0], "success");
    cluster.move_slot(3300, 1, 0);
    assert_eq!(produce(&mut first, "{b}s", 0..20), ids);
}
