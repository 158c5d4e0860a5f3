//! `maxmemory`: which keys are evicted under each policy, and that no others are.

mod beside_lru;
mod clocks;
mod density;
mod gaps;
mod overhead;
mod unread;

use std::ops::Range;
use std::time::Duration;

use eagledb_tests::{Client, Launch, Reply, Server, wait_until};

const KEYS: usize = 2000;
const VALUE_BYTES: usize = 1000;

/// A server with `KEYS` keys, every second one with an expiry.
fn filled(policy: &str) -> (Server, Client) {
    let server = Launch::eagledb().option("maxmemory-policy", policy).start();
    let mut client = server.client();
    let value = "x".repeat(VALUE_BYTES);
    for i in 0..KEYS {
        let key = name(i);
        if i % 2 == 0 {
            client.call(&["SET", &key, &value]).assert_ok();
        } else {
            let ttl_s = (10_000 + i).to_string();
            client
                .call(&["SET", &key, &value, "EX", &ttl_s])
                .assert_ok();
        }
    }
    (server, client)
}

/// Runs a command for each key `prefix:number`, and returns the sum of the integer replies.
fn each(
    client: &mut Client,
    command: &str,
    prefix: &str,
    numbers: Range<usize>,
    rest: &[&str],
) -> i64 {
    let keys = Vec::from_iter(numbers.map(|number| format!("{prefix}:{number}")));
    let requests = Vec::from_iter(keys.iter().map(|key| [&[command, key], rest].concat()));
    let replies = requests
        .chunks(200)
        .flat_map(|batch| client.pipeline(batch));
    replies
        .inspect(|reply| assert_eq!(reply.error(), None))
        .map(|reply| {
            if let Reply::Int(number) = reply {
                number
            } else {
                0
            }
        })
        .sum()
}

fn name(i: usize) -> String {
    format!("key:{i}")
}

fn figure(client: &mut Client, section: &str, field: &str) -> u64 {
    let info = client.call(&["INFO", section]).text();
    let line = info
        .lines()
        .find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    line.expect("the field is there")
        .trim()
        .parse()
        .expect("a number")
}

/// Sets `maxmemory` to `percent` of the memory used now, and runs commands until it is met.
fn shrink(client: &mut Client, percent: u64) -> u64 {
    let bytes_max = figure(client, "memory", "used_memory") * percent / 100;
    client
        .call(&["CONFIG", "SET", "maxmemory", &bytes_max.to_string()])
        .assert_ok();
    for _ in 0..10_000 {
        if figure(client, "memory", "used_memory") <= bytes_max {
            return bytes_max;
        }
    }
    panic!("memory stays above {bytes_max}");
}

/// How many of the keys chosen by `among` are left.
fn left(client: &mut Client, among: impl Fn(usize) -> bool) -> usize {
    (0..KEYS)
        .filter(|i| among(*i))
        .filter(|i| client.call(&["EXISTS", &name(*i)]).int() == 1)
        .count()
}

#[test]
fn every_policy_keeps_memory_within_its_bound() {
    for policy in [
        "allkeys-lru",
        "allkeys-lfu",
        "allkeys-random",
        "volatile-lru",
        "volatile-lfu",
        "volatile-random",
        "volatile-ttl",
        "allkeys-density",
        "volatile-density",
    ] {
        let (_server, mut client) = filled(policy);
        let bytes_max = shrink(&mut client, 80);
        // Writes must continue to work, and memory must stay below the limit.
        let value = "y".repeat(VALUE_BYTES);
        for i in 0..200 {
            client
                .call(&["SET", &format!("more:{i}"), &value, "EX", "20000"])
                .assert_ok();
        }
        let used = figure(&mut client, "memory", "used_memory");
        assert!(
            used <= bytes_max + 64 * 1024,
            "{policy}: {used} > {bytes_max}"
        );
        // The keyspace thread may still be evicting, and counts a key after deleting it.
        let mut evicted = 0;
        let counted = format!("{policy} to have counted each key that went");
        wait_until(&counted, Duration::from_secs(20), || {
            evicted = figure(&mut client, "stats", "evicted_keys") as usize;
            let gone = KEYS + 200 - client.call(&["DBSIZE"]).int() as usize;
            evicted == gone && figure(&mut client, "memory", "used_memory") <= bytes_max
        });
        assert!(evicted > KEYS / 10, "{policy}: {evicted}");
        if policy.starts_with("volatile") {
            assert_eq!(left(&mut client, |i| i % 2 == 0), KEYS / 2, "{policy}");
        }
        client.call(&["CONFIG", "RESETSTAT"]).assert_ok();
        assert_eq!(figure(&mut client, "stats", "evicted_keys"), 0);
    }
}

#[test]
fn without_eviction_writes_are_refused_and_nothing_goes() {
    for policy in ["noeviction", "volatile-lru"] {
        let server = Launch::eagledb().option("maxmemory-policy", policy).start();
        let mut client = server.client();
        client.call(&["SET", "k", &"x".repeat(100_000)]).assert_ok();
        client
            .call(&["CONFIG", "SET", "maxmemory", "1000"])
            .assert_ok();
        let refusal = client.call(&["SET", "other", "v"]).error();
        assert_eq!(
            refusal.as_deref(),
            Some("OOM command not allowed when used memory > 'maxmemory'.")
        );
        // Commands that need no memory must still work.
        assert_eq!(client.call(&["STRLEN", "k"]).int(), 100_000);
        assert_eq!(client.call(&["DEL", "k"]).int(), 1);
    }
}

#[test]
fn keys_in_use_stay() {
    for policy in ["allkeys-lru", "volatile-lru", "allkeys-lfu"] {
        let (_server, mut client) = filled(policy);
        let used = |i: usize| i % 8 == 1;
        // The LRU clock has a resolution of one second; LFU counts accesses.
        std::thread::sleep(Duration::from_millis(2100));
        for _ in 0..if policy.ends_with("lfu") { 20 } else { 1 } {
            for i in (0..KEYS).filter(|i| used(*i)) {
                client.call(&["GET", &name(i)]).assert_no_error();
            }
        }
        shrink(&mut client, 70);
        let all = KEYS / 8;
        let kept = left(&mut client, used);
        assert!(kept * 100 >= all * 95, "{policy}: {kept} of {all}");
    }
}

#[test]
fn keys_that_would_expire_first_go_first() {
    let (_server, mut client) = filled("volatile-ttl");
    shrink(&mut client, 80);
    let soon = left(&mut client, |i| i % 2 == 1 && i < KEYS / 4);
    let late = left(&mut client, |i| i % 2 == 1 && i >= KEYS / 4 * 3);
    assert!(soon * 4 < late, "{soon} and {late}");
}

#[test]
fn a_large_value_gives_its_memory_back_at_once() {
    let server = Launch::eagledb()
        .option("maxmemory-policy", "allkeys-random")
        .option("maxmemory-eviction-tenacity", "100")
        .start();
    let mut client = server.client();
    for i in 0..20_000 {
        client
            .send(&["HSET", "large", &i.to_string(), &"v".repeat(100)])
            .expect("it reads");
    }
    for _ in 0..20_000 {
        client.receive().expect("it answers").assert_no_error();
    }
    // Otherwise the keyspace thread may be freeing part of it while the memory is measured.
    client.call(&["DEBUG", "PAUSE-CRON", "1"]).assert_ok();
    client
        .call(&["CONFIG", "SET", "maxmemory", "500000"])
        .assert_ok();
    client.call(&["SET", "k", "v"]).assert_ok();
    assert!(figure(&mut client, "memory", "used_memory") <= 500_000);
    assert_eq!(client.call(&["EXISTS", "large"]).int(), 0);
}

/// Memory of an evicted hash that is not freed yet must not count, or other keys would be evicted too.
#[test]
fn one_large_value_goes_where_that_is_enough() {
    const FIELDS: usize = 20_000;
    let server = Launch::eagledb()
        .option("maxmemory-policy", "allkeys-random")
        .start();
    let mut client = server.client();
    let value = "v".repeat(100);
    for hash in 0..8 {
        let fields: Vec<Vec<String>> = (0..FIELDS)
            .map(|field| ["HSET", &name(hash), &field.to_string(), &value].map(String::from))
            .map(Vec::from)
            .collect();
        for some in fields.chunks(1000) {
            client.run_all(some);
        }
    }
    client.call(&["DEBUG", "PAUSE-CRON", "1"]).assert_ok();
    shrink(&mut client, 95);
    // The keyspace thread may have been in its last round, so one more is allowed.
    let evicted = figure(&mut client, "stats", "evicted_keys");
    assert!(evicted <= 2, "{evicted} hashes went");
}

#[test]
fn a_bound_that_is_not_reached_evicts_nothing_when_it_is_set() {
    let server = Launch::eagledb()
        .option("maxmemory-policy", "allkeys-random")
        .option("hz", "500")
        .start();
    let mut client = server.client();
    client.call(&["DEBUG", "POPULATE", "2000"]).assert_ok();
    // The evicting thread must not take the old limit, 0, for a limit of no memory.
    for _ in 0..200 {
        for bytes_max in ["1gb", "0"] {
            client
                .call(&["CONFIG", "SET", "maxmemory", bytes_max])
                .assert_ok();
        }
    }
    assert_eq!(client.call(&["DBSIZE"]).int(), 2000);
    assert_eq!(figure(&mut client, "stats", "evicted_keys"), 0);
}

#[test]
fn nobody_is_refused_memory_that_was_deleted() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    let fields = |from: usize| {
        let mut words = vec!["HSET".to_owned(), "big".to_owned()];
        words.extend((from..from + 1000).flat_map(|i| [format!("field:{i}"), i.to_string()]));
        words
    };
    client.run_all(&(0..300).map(|i| fields(i * 1000)).collect::<Vec<_>>());
    let bytes_max = figure(&mut client, "memory", "used_memory") + (1 << 20);
    let limit = bytes_max.to_string();
    client
        .call(&["CONFIG", "SET", "maxmemory", &limit])
        .assert_ok();
    let value = "x".repeat(4000);
    let sets = |count: usize| -> Vec<Vec<String>> {
        let set = |i| vec!["SET".to_owned(), name(i), value.clone()];
        (0..count).map(set).collect()
    };
    let mut requests = vec![vec!["DEL".to_owned(), "big".to_owned()]];
    requests.extend(sets(2000));
    let refused = client.pipeline(&requests);
    let refused = refused.iter().filter(|reply| reply.error().is_some());
    assert_eq!(refused.count(), 0);
    // The limit must still hold.
    let replies = client.pipeline(&sets(20_000));
    assert!(replies.last().unwrap().error().is_some());
    assert!(figure(&mut client, "memory", "used_memory") < bytes_max + (1 << 20));
}

/// A command with one key sets the LRU clock after it has run, in whichever block the key is then.
#[test]
fn each_use_of_a_value_sets_its_lru_clock() {
    let server = Launch::eagledb()
        .option("maxmemory-policy", "allkeys-lru")
        .start();
    let mut client = server.client();
    let long = format!("HSET key field {}", "v".repeat(100));
    for fill in ["SET key 1", "HSET key field 1", &long, "RPUSH key a b"] {
        client.call(&["DEL", "key"]).assert_no_error();
        client
            .call(&Vec::from_iter(fill.split(' ')))
            .assert_no_error();
        let payload = client.call(&["DUMP", "key"]).bytes().unwrap().to_vec();
        // Reads, changes in place, new blocks, writes without a change, and errors.
        for line in [
            "GET key",
            "INCR key",
            "SET key 2",
            "SET key 2 NX",
            "GETEX key EX 100",
            "HGET key field",
            "HSET key field 2",
            "HINCRBY key field x",
            "LPOP key",
            "EXPIRE key 100",
            "TTL key",
            "TYPE key",
        ] {
            let restore: [&[u8]; 7] = [
                b"RESTORE",
                b"key",
                b"0",
                &payload,
                b"REPLACE",
                b"IDLETIME",
                b"9000",
            ];
            client.call(&restore).assert_ok();
            let _ = client.pipeline(&[vec!["GET", "other"], line.split(' ').collect()]);
            let is_idle = client.call(&["OBJECT", "IDLETIME", "key"]).int() >= 9000;
            assert_eq!(
                is_idle,
                ["TTL key", "TYPE key"].contains(&line),
                "{fill}: {line}"
            );
        }
    }
}

#[test]
fn invalidations_that_wait_for_a_busy_thread_evict_nothing() {
    let launch = Launch::eagledb().option("maxmemory-policy", "allkeys-lru");
    let launch = launch.option("maxmemory-eviction-tenacity", "100");
    let launch = launch.option("worker-threads", "1");
    let server = launch.option("hz", "500").start();
    let mut client = server.client();
    let keys = Vec::from_iter((0..300).map(|i| format!("{i:01000}")));
    for key in &keys {
        client.call(&["SET", key, "x"]).assert_ok();
    }
    let mut caches = Vec::from_iter((0..10).map(|_| server.client()));
    for cache in &mut caches {
        cache.call(&["HELLO", "3"]).assert_no_error();
        cache.call(&["CLIENT", "TRACKING", "ON"]).assert_ok();
        for key in &keys {
            cache.call(&["GET", key]).assert_no_error();
        }
    }
    let limit = (figure(&mut client, "memory", "used_memory") - 60_000).to_string();
    // The only worker sleeps with the invalidations unsent, while the periodic work counts the memory of clients.
    client.run_all(&[
        vec!["CONFIG", "SET", "maxmemory", &limit],
        vec!["SET", "new", "x"],
        vec!["DEBUG", "SLEEP", "0.3"],
        vec!["SET", "new", "y"],
    ]);
    let evicted = figure(&mut client, "stats", "evicted_keys");
    assert!(evicted < 100, "{evicted} keys are evicted");
}
