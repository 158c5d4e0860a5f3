//! Tests of the `*-density` eviction policies. They rank keys by their uses per byte, and old uses count less as other keys are evicted.

use std::io::Write;
use std::net::TcpStream;
use std::ops::Range;

use eagledb_tests::replicas::LONG;
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Client, Launch, Server, wait_until};

use super::{each, figure};

/// Starts a cache and fills it with about 1,500 keys. Returns the server, a client, and the value that each key has.
fn full() -> (Server, Client, String) {
    let launch = Launch::eagledb().option("maxmemory-policy", "allkeys-density");
    let server = launch
        .option("maxmemory", "2mb")
        .option("maxmemory-eviction-tenacity", "100")
        .start();
    let (mut client, value) = (server.client(), "v".repeat(1000));
    each(&mut client, "SET", "first", 0..2000, &[&value]);
    (server, client, value)
}

/// Simulates a scan that competes with 200 popular keys, and returns how many reads of popular keys were hits. Each round writes 100 new
/// keys, reads 10 popular keys, and writes those of them that are missing. So 20 rounds write more keys than the cache holds, and read each
/// popular key once.
fn scan(client: &mut Client, rounds: Range<usize>, value: &str) -> i64 {
    let round = |round: usize| {
        each(
            client,
            "SET",
            "scan",
            100 * round..100 * round + 100,
            &[value],
        );
        let popular = round % 20 * 10..round % 20 * 10 + 10;
        let bytes = each(client, "STRLEN", "popular", popular.clone(), &[]);
        each(client, "SETNX", "popular", popular, &[value]);
        bytes / value.len() as i64
    };
    rounds.map(round).sum()
}

#[test]
fn popular_keys_outlast_scans_and_go_when_they_stay_unused() {
    let (_server, mut client, value) = full();
    scan(&mut client, 0..80, &value);
    let hits = scan(&mut client, 80..100, &value);
    assert!(hits > 120, "{hits}");
    each(&mut client, "SET", "last", 0..4000, &[&value]);
    assert!(each(&mut client, "EXISTS", "popular", 0..200, &[]) < 10);
}

#[test]
fn slow_readers_of_large_replies_evict_few_keys() {
    let launch = Launch::eagledb().option("preset", "cache");
    let server = launch
        .option("maxmemory", "32mb")
        .option("string-compression", "no")
        .start();
    let client = &mut server.client();
    each(client, "SET", "page", 0..350, &[&"v".repeat(100_000)]);
    let before = client.call(&["DBSIZE"]).int();
    let pages = Vec::from_iter((300..350).map(|page| format!("page:{page}")));
    let request = format!("MGET {}\r\n", pages.join(" ")).repeat(4);
    let mut readers = Vec::new();
    while figure(client, "memory", "mem_clients_normal") < 16 << 20 {
        let mut reader = TcpStream::connect(server.address()).unwrap();
        reader.write_all(request.as_bytes()).unwrap();
        // Wait for the first byte of the reply. Do not wait for the server's buffers to grow, because the kernel may take most of a reply.
        reader.set_read_timeout(Some(LONG)).unwrap();
        assert_eq!(reader.peek(&mut [0]).unwrap(), 1);
        readers.push(reader);
    }
    wait_until("eviction to end", LONG, || {
        client.call(&["SET", "k", "v"]).assert_ok();
        let uncounted = figure(client, "memory", "mem_not_counted_for_evict");
        figure(client, "memory", "used_memory") <= (33 << 20) + uncounted
    });
    let after = client.call(&["DBSIZE"]).int();
    assert!(after >= before - before / 10, "{after} of {before}");
}

/// Writes 75 keys, which is a twentieth of what a [`full`] cache holds.
fn write_a_twentieth(client: &mut Client, value: &str) {
    each(client, "SET", "later", 0..75, &[value]);
}

#[test]
fn written_keys_outlast_those_that_were_all_used_just_before() {
    // After this many reads, a key counts as being in constant use.
    const MANY: usize = 300;
    for (command, times) in [("TOUCH", 1), ("TOUCH", MANY), ("SETRANGE", 1)] {
        let (_server, mut client, value) = full();
        let client = &mut client;
        each(client, "SET", "old", 0..2000, &[&value]);
        let keys = client.call(&["KEYS", "*"]);
        let keys = Vec::from_iter(keys.items().iter().map(|key| key.clone().text()));
        let keys = Vec::from_iter(keys.iter().map(String::as_str));
        for key in &keys {
            client
                .call(&match command {
                    "TOUCH" => [vec![command], vec![*key; times]].concat(),
                    _ => vec![command, key, "0", "w"],
                })
                .assert_no_error();
        }
        each(client, "SET", "new", 0..15, &[&value]);
        write_a_twentieth(client, &value);
        let left = each(client, "EXISTS", "new", 0..15, &[]);
        assert_eq!(left, 15, "{command} {times}");
    }
}

#[test]
fn written_keys_outlast_those_from_another_policy() {
    for policy in ["allkeys-lfu", "allkeys-lru"] {
        let (_server, mut client, value) = full();
        let client = &mut client;
        must_run(client, &format!("CONFIG SET maxmemory-policy {policy}"));
        must_run(client, "FLUSHALL");
        each(client, "SET", "old", 0..2000, &[&value]);
        must_run(client, "CONFIG SET maxmemory-policy allkeys-density");
        each(client, "SET", "new", 0..15, &[&value]);
        write_a_twentieth(client, &value);
        let left = each(client, "EXISTS", "new", 0..15, &[]);
        assert_eq!(left, 15, "{policy}");
    }
}

#[test]
fn a_snapshot_has_the_uses_of_a_new_key() {
    let (_server, mut client, _) = full();
    must_run(&mut client, "SET k v");
    must_run(&mut client, "DEBUG RELOAD");
    assert!(must(&mut client, "OBJECT FREQ k").int() <= 2);
}

#[test]
fn object_freq_tells_a_thousand_reads_from_a_hundred_thousand() {
    let launch = Launch::eagledb().option("preset", "cache");
    let server = launch.start();
    let client = &mut server.client();
    let [rare, frequent] = [("rare", 1), ("frequent", 100)].map(|(key, thousands)| {
        client.call(&["SET", key, "v"]).assert_ok();
        let reads = [vec!["MGET"], vec![key; 1000]].concat();
        client.run_all(&vec![reads; thousands]);
        client.call(&["OBJECT", "FREQ", key]).int()
    });
    assert!(rare < frequent, "{rare}, {frequent}");
}

#[test]
fn a_large_key_in_constant_use_stays() {
    let (_server, mut client, _) = full();
    client
        .call(&["SET", "hot", &"v".repeat(300_000)])
        .assert_ok();
    for round in 0..1500 {
        // In the first rounds, the key has too few uses to be safe from eviction. So write it again in each of them.
        if round < 500 {
            client
                .call(&["SETRANGE", "hot", "299999", "v"])
                .assert_no_error();
        }
        let lengths = client.pipeline(&vec![vec!["STRLEN", "hot"]; 4]);
        assert!(round < 500 || lengths[0].int() > 0, "round {round}");
        each(
            &mut client,
            "SET",
            &format!("cold{round}"),
            0..20,
            &[&"v".repeat(100)],
        );
    }
}

#[test]
fn large_values_go_before_older_small_ones_while_old_keys_are_read() {
    let members = Vec::from_iter((0..40).map(|number| format!("{number:0250}")));
    let (string, members) = (
        members.concat(),
        Vec::from_iter(members.iter().map(String::as_str)),
    );
    let kinds = [
        ("SET", &[&*string][..]),
        ("SADD", &members),
        ("HSET", &members),
        ("RPUSH", &members),
    ];
    let (_server, mut client, value) = full();
    let client = &mut client;
    scan(client, 0..60, &value);
    each(client, "SET", "small", 0..100, &[members[0]]);
    for (command, rest) in kinds {
        each(client, command, command, 0..3, rest);
    }
    // With the default number of samples, the scan may end before each large key has been sampled.
    must_run(client, "CONFIG SET maxmemory-samples 20");
    scan(client, 60..70, &value);
    assert!(each(client, "EXISTS", "small", 0..100, &[]) > 95);
    for (command, _) in kinds {
        assert!(each(client, "EXISTS", command, 0..3, &[]) <= 1, "{command}");
    }
}

#[test]
fn an_evicted_key_comes_back_with_its_uses() {
    let (_server, mut client, value) = full();
    let client = &mut client;
    let payload = client.call(&["DUMP", "first:1999"]);
    let mut round = 0;
    // An evicted key that is written again gets its usage count back, unless the server's record of it was overwritten. So try several
    // keys.
    wait_until("a key to have its uses again", LONG, || {
        round += 1;
        let key = format!("key{round}");
        client
            .call(&[
                b"RESTORE",
                key.as_bytes(),
                b"0",
                payload.bytes().unwrap(),
                b"FREQ",
                b"9",
            ])
            .assert_ok();
        assert_eq!(client.call(&["OBJECT", "FREQ", &key]).int(), 9);
        each(client, "SET", &key, 0..1900, &[&value]);
        client.call(&["SETNX", &key, "v"]).int() == 1
            && client.call(&["OBJECT", "FREQ", &key]).int() > 9
    });
    assert!(figure(client, "stats", "evicted_keys") > 0);
}

#[test]
fn uses_survive_a_snapshot_and_a_crash_without_saved_clocks() {
    let (mut server, mut client, value) = full();
    each(&mut client, "SET", "later", 0..10_000, &[&value]);
    must_run(&mut client, "SET k v");
    client.run_all(&vec![vec!["GET", "k"]; 2000]);
    let uses = must(&mut client, "OBJECT FREQ k").int();
    assert!(uses >= 31);
    must_run(&mut client, "DEBUG RELOAD");
    assert_eq!(must(&mut client, "OBJECT FREQ k").int(), uses);
    server.kill9();
    let _ = std::fs::remove_file(super::clocks::file(&server));
    server.start();
    let client = &mut server.client();
    assert_eq!(must(client, "OBJECT FREQ k").int(), uses);
    // After the restart, the restored keys must count as older than new keys, so most of the new keys must survive.
    each(client, "SET", "new", 0..800, &[&value]);
    assert!(each(client, "EXISTS", "new", 0..800, &[]) > 740);
    must_run(client, "CONFIG SET maxmemory-policy allkeys-lfu");
    must_run(client, "SET lfu v");
    assert!(must(client, "OBJECT FREQ lfu").int() >= 4);
}
