//! Tests that a cache keeps the access times of its keys through a restart and a failover, so that it still knows which keys are popular.

use std::fs;
use std::path::PathBuf;

use eagledb_tests::replicas::{LONG, assert_same, digest, follow, wait_linked};
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Client, Launch, Server, wait_until};

use super::{each, shrink};

const HOT: usize = 100;
const POLICIES: [&str; 3] = ["allkeys-lru", "allkeys-lfu", "allkeys-density"];

pub(super) fn file(server: &Server) -> PathBuf {
    server.dir().join("eagle.pool.clocks")
}

fn start(policy: &str) -> Server {
    let launch = Launch::eagledb().option("maxmemory-policy", policy);
    // The density policy measures time in written bytes. With this `maxmemory`, all of `fill` happens within one of its ticks.
    (launch.option("maxmemory", "1gb"))
        .option("repl-diskless-sync-delay", "0")
        .option("lfu-decay-time", "0")
        .start()
}

/// Writes keys with long idle times, and then reads the oldest of them.
fn fill(client: &mut Client) {
    client.call(&["SET", "k", &"v".repeat(1000)]).assert_ok();
    let payload = must(client, "DUMP k");
    for (prefix, count, idle) in [("hot", HOT, b"9000"), ("cold", 15 * HOT, b"5000")] {
        let keys = Vec::from_iter((0..count).map(|number| format!("{prefix}:{number}")));
        let payload = payload.bytes().unwrap();
        let requests = keys
            .iter()
            .map(|key| vec![b"RESTORE", key.as_bytes(), b"0", payload, b"IDLETIME", idle]);
        client.run_all(&Vec::from_iter(requests));
    }
    for _ in 0..150 {
        each(client, "STRLEN", "hot", 0..HOT, &[]);
    }
}

fn assert_keeps_hot_keys(server: &Server, policy: &str) {
    let client = &mut server.client();
    shrink(client, 70);
    let kept = each(client, "EXISTS", "hot", 0..HOT, &[]);
    assert!(kept >= 95, "{policy}: {kept}");
}

#[test]
fn popular_keys_stay_after_a_restart() {
    for policy in POLICIES {
        let mut server = start(policy);
        fill(&mut server.client());
        assert!(server.stop().success());
        server.start();
        assert_keeps_hot_keys(&server, policy);
    }
}

#[test]
fn reads_count_although_the_policy_does_not_need_them() {
    for policy in ["noeviction", "allkeys-random", "volatile-ttl"] {
        let mut server = start(policy);
        fill(&mut server.client());
        assert!(server.stop().success());
        server.start();
        let client = &mut server.client();
        wait_until("the clocks to be read", LONG, || {
            must(client, "OBJECT IDLETIME hot:7").int() < 5000
        });
        assert!(must(client, "OBJECT IDLETIME cold:7").int() >= 5000);
        must_run(client, "CONFIG SET maxmemory-policy allkeys-lru");
        assert_keeps_hot_keys(&server, policy);
    }
}

#[test]
fn the_access_times_of_a_paged_pool_are_bounded_and_miss_no_read() {
    const COUNT: usize = 200_000;
    let mut server = Launch::eagledb().option("pool-memory", "4mb").start();
    let client = &mut server.client();
    must_run(client, "SET k v");
    let payload = must(client, "DUMP k");
    let keys = Vec::from_iter((0..COUNT).map(|number| format!("k:{number}")));
    for batch in keys.chunks(5000) {
        let requests = batch.iter().map(|key| {
            vec![
                b"RESTORE",
                key.as_bytes(),
                b"0",
                payload.bytes().unwrap(),
                b"IDLETIME",
                b"9000",
            ]
        });
        client.run_all(&Vec::from_iter(requests));
    }
    let read = || keys.iter().step_by(100);
    client.run_all(&Vec::from_iter(read().map(|key| vec!["GET", key])));
    let bytes: u64 = client.info("pool_clock_bytes").parse().unwrap();
    assert!((500_000..600_000).contains(&bytes), "{bytes}");
    assert!(server.stop().success());
    server.start();
    let (client, requests) = (
        &mut server.client(),
        Vec::from_iter(read().map(|key| vec!["OBJECT", "IDLETIME", key])),
    );
    wait_until("the clocks to be read", LONG, || {
        client
            .pipeline(&requests)
            .iter()
            .all(|idle| idle.int() < 9000)
    });
}

#[test]
fn popular_keys_stay_after_a_kill() {
    let mut server = start("allkeys-lru");
    fill(&mut server.client());
    let _ = fs::remove_file(file(&server));
    wait_until("the clocks to be saved", LONG, || file(&server).exists());
    server.kill9();
    server.start();
    assert_keeps_hot_keys(&server, "allkeys-lru");
}

#[test]
fn a_stale_or_damaged_file_is_harmless() {
    let mut server = start("allkeys-lru");
    fill(&mut server.client());
    server.stop();
    let saved = fs::read(file(&server)).unwrap();
    server.start();
    must_run(&mut server.client(), "FLUSHALL");
    each(
        &mut server.client(),
        "SADD",
        "set",
        0..2000,
        &[&"m".repeat(1000)],
    );
    let before = digest(&server);
    let flipped = [0, 9, 15, 40].map(|at| {
        let mut bytes = saved.clone();
        bytes[at] ^= 0xff;
        bytes
    });
    for bytes in flipped
        .iter()
        .map(Vec::as_slice)
        .chain([&[][..], &saved[..30], &saved])
    {
        assert!(server.stop().success());
        fs::write(file(&server), bytes).unwrap();
        server.start();
        assert_eq!(digest(&server), before);
    }
    shrink(&mut server.client(), 70);
}

#[test]
fn a_promoted_replica_keeps_the_popular_keys() {
    let pairs = POLICIES.map(|policy| {
        let (primary, replica) = (start(policy), start(policy));
        must_run(
            &mut primary.client(),
            "ACL SETUSER copier on >word +psync +replconf +ping",
        );
        must_run(
            &mut replica.client(),
            "CONFIG SET masteruser copier masterauth word",
        );
        follow(&replica, &primary);
        wait_linked(&replica);
        fill(&mut primary.client());
        (policy, primary, replica)
    });
    for (policy, primary, replica) in pairs {
        assert_same(&primary, &replica);
        let (field, unit) = if policy.ends_with("lru") {
            ("IDLETIME", 1000)
        } else {
            ("FREQ", 1)
        };
        let clocks =
            |server: &Server| {
                let mut client = server.client();
                Vec::from_iter((0..HOT).map(|key| {
                    must(&mut client, &format!("OBJECT {field} hot:{key}")).int() / unit
                }))
            };
        let wanted = clocks(&primary);
        wait_until("the replica to have the clocks", LONG, || {
            clocks(&replica) == wanted
        });
        must_run(&mut replica.client(), "REPLICAOF NO ONE");
        assert_keeps_hot_keys(&replica, policy);
    }
}

#[test]
fn clocks_are_told_only_to_a_possible_replica() {
    let server = start("allkeys-lru");
    let client = &mut server.client();
    each(client, "SET", "key", 0..2, &["v"]);
    for (cursor, keys) in [("0", 2), ("4294967295", 0), ("545460846592", 0)] {
        let reply = client.call(&["REPLCONF", "clocks", cursor]);
        assert_eq!(
            reply.items()[3].bytes().unwrap().len(),
            keys * (6 + "key:0".len())
        );
    }
    client.call(&["REPLCONF", "clocks", "-1"]).expect_error();
    for line in ["MULTI", "SET k v", "REPLCONF clocks 0"] {
        must_run(client, line);
    }
    client.call(&["EXEC"]).items()[1].expect_error();
    must_run(client, "ACL SETUSER default -psync");
    assert!(
        client
            .call(&["REPLCONF", "clocks", "0"])
            .expect_error()
            .starts_with("NOPERM")
    );
}
