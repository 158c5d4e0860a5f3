//! Slots and keys of all types move between EagleDB and redis-server 7.0.15 in both directions. The values must stay
//! the same. `tests/bench/delays.py` measures how long other clients wait meanwhile.
//!
//! `EAGLEDB_MOVE_ELEMENTS` sets the size of the large keys.

use std::time::{Duration, Instant};

use eagledb_tests::differential::{Compare, same};
use eagledb_tests::routed::key_slot;
use eagledb_tests::{Client, Cluster, Kind, Launch, Reply, Server};

/// Elements that one command adds.
const CHUNK: usize = 1000;
const TIMEOUT_MS: &str = "600000";
/// How long debug builds may need for a million elements.
const PATIENCE: Duration = Duration::from_secs(600);

/// The number of elements in a large key.
fn elements() -> usize {
    std::env::var("EAGLEDB_MOVE_ELEMENTS").map_or(40_000, |text| text.parse().expect("a number"))
}

/// The types of large keys; `add` adds elements to each.
const TYPES: [&str; 5] = ["list", "set", "hash", "zset", "stream"];

/// A large string has this many bytes for each element of the other types.
const STRING_BYTES: usize = 100;

fn add(client: &mut Client, kind: &str, key: &str, first: usize, count: usize) {
    let numbers = first..first + count;
    let mut commands: Vec<Vec<String>> = Vec::new();
    let head = |words: &[&str]| {
        words
            .iter()
            .map(|word| (*word).to_owned())
            .collect::<Vec<_>>()
    };
    match kind {
        "list" => {
            let mut words = head(&["RPUSH", key]);
            words.extend(numbers.map(|number| format!("element:{number}")));
            commands.push(words);
        }
        "set" => {
            let mut words = head(&["SADD", key]);
            words.extend(numbers.map(|number| format!("member:{number}")));
            commands.push(words);
        }
        "hash" => {
            let mut words = head(&["HSET", key]);
            words
                .extend(numbers.flat_map(|number| [format!("field:{number}"), number.to_string()]));
            commands.push(words);
        }
        "zset" => {
            let mut words = head(&["ZADD", key]);
            words.extend(
                numbers
                    .flat_map(|number| [(number % 1000).to_string(), format!("member:{number}")]),
            );
            commands.push(words);
        }
        "stream" => commands.extend(numbers.map(|number| {
            let id = format!("{}-1", number + 1);
            head(&["XADD", key, &id, "field", &number.to_string()])
        })),
        // Random text that cannot be compressed.
        "string" => {
            let mut state = first as u64 + 1;
            let random = (0..count * STRING_BYTES).map(|_| {
                state = state
                    .wrapping_mul(6_364_136_223_846_793_005)
                    .wrapping_add(1);
                char::from(b'!' + (state >> 33) as u8 % 90)
            });
            commands.push([head(&["APPEND", key]), vec![random.collect()]].concat());
        }
        other => panic!("no type {other}"),
    }
    for reply in client.pipeline(&commands) {
        assert_eq!(reply.error(), None);
    }
}

fn fill(client: &mut Client, kind: &str, key: &str, count: usize) {
    for first in (0..count).step_by(CHUNK) {
        add(client, kind, key, first, CHUNK.min(count - first));
    }
}

fn digest(client: &mut Client, key: &str) -> Reply {
    client
        .send(&["DEBUG", "DIGEST-VALUE", key])
        .expect("the server listens");
    client.receive_within(PATIENCE).expect("an answer")
}

fn migrate(from: &mut Client, to: &Server, key: &str) {
    let port = to.port().to_string();
    // With debug builds, this may take longer than a client normally waits.
    from.send(&["MIGRATE", "127.0.0.1", &port, key, "0", TIMEOUT_MS])
        .expect("the source listens");
    from.flush().expect("the source listens");
    let reply = from.receive_within(PATIENCE).expect("an answer");
    reply.assert_ok();
}

/// A large key moves from EagleDB to Redis and back, and from one EagleDB to another.
#[test]
fn a_large_key_moves_unchanged() {
    let start = || Launch::eagledb().option("worker-threads", "1").start();
    let (ours, other, theirs) = (start(), start(), Launch::redis().start());
    for kind in TYPES.into_iter().chain(["string"]) {
        let mut holder = ours.client();
        fill(&mut holder, kind, "large", elements());
        let before = digest(&mut holder, "large");
        for (target, place) in [
            (&theirs, "at redis-server"),
            (&ours, "back again"),
            (&other, "at another"),
        ] {
            migrate(&mut holder, target, "large");
            assert_eq!(holder.call(&["EXISTS", "large"]).int(), 0);
            holder = target.client();
            assert_eq!(digest(&mut holder, "large"), before, "{kind} {place}");
        }
        holder.call(&["DEL", "large"]).assert_no_error();
    }
}

/// `redis-cli --cluster reshard` moves slots with keys of all types, small and large, from Redis to EagleDB and back,
/// while others are written to.
#[test]
fn slots_of_all_types_are_resharded_both_ways_under_load() {
    const REDIS: usize = 0;
    const EAGLEDB: usize = 1;
    const SLOTS: u16 = 60;
    let cluster = Cluster::of(&[Kind::Redis, Kind::EagleDb, Kind::EagleDb]);
    let mut nodes: Vec<Client> = cluster.nodes.iter().map(Server::client).collect();
    let large = elements() / 20;
    let mut keys = Vec::new();
    // Resharding begins with the first slots of a node.
    let tags = (0..)
        .map(|number| format!("tag{number}"))
        .filter(|tag| key_slot(tag.as_bytes()) < SLOTS);
    for (index, tag) in tags.take(30).enumerate() {
        for kind in TYPES {
            // Packed values, and both encodings of larger ones.
            for count in [3, 700, if index == 0 { large } else { 0 }] {
                if count > 0 {
                    let key = format!("{{{tag}}}:{kind}:{count}");
                    fill(&mut nodes[REDIS], kind, &key, count);
                    keys.push(key);
                }
            }
        }
        let key = format!("{{{tag}}}:string");
        nodes[REDIS]
            .call(&["SET", &key, &"x".repeat(1 + index * 3000)])
            .assert_ok();
        nodes[REDIS]
            .call(&["PEXPIREAT", &key, "4102444800000"])
            .assert_no_error();
        nodes[REDIS]
            .call(&[
                "XGROUP",
                "CREATE",
                &format!("{{{tag}}}:stream:3"),
                "group",
                "0",
            ])
            .assert_ok();
        keys.push(key);
        let key = format!("{{{tag}}}:hll");
        // Longer than strings that RESTORE stores as `embstr`.
        let members: Vec<String> = (0..40).map(|number| format!("member:{number}")).collect();
        let mut words = vec!["PFADD", &*key];
        words.extend(members.iter().map(String::as_str));
        nodes[REDIS].call(&words).assert_no_error();
        keys.push(key);
    }
    let told = |client: &mut Client| -> Vec<[Reply; 4]> {
        let ask = |key: &String| {
            [
                client.call(&["TYPE", key]),
                client.call(&["OBJECT", "ENCODING", key]),
                client.call(&["DEBUG", "DIGEST-VALUE", key]),
                client.call(&["PEXPIRETIME", key]),
            ]
        };
        keys.iter().map(ask).collect()
    };
    let before = told(&mut nodes[REDIS]);
    cluster.while_writing(|| {
        let began = Instant::now();
        cluster.reshard(REDIS, EAGLEDB, SLOTS.into());
        let took = began.elapsed();
        compare(&keys, &before, &told(&mut nodes[EAGLEDB]), took);
        cluster.reshard(EAGLEDB, REDIS, SLOTS.into());
        let took = began.elapsed();
        compare(&keys, &before, &told(&mut nodes[REDIS]), took);
        cluster.check();
    });
}

fn compare(keys: &[String], before: &[[Reply; 4]], after: &[[Reply; 4]], took: Duration) {
    let late_ms_max = took.as_millis() as u64 + 1;
    for ((key, before), after) in keys.iter().zip(before).zip(after) {
        assert_eq!(before[..3], after[..3], "{key}");
        // MIGRATE sends the remaining time to live, so the time of the transfer is added.
        assert!(
            same(Compare::Time(late_ms_max), &before[3], &after[3]),
            "{key}: {before:?}, {after:?}"
        );
    }
}
