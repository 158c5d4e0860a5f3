//! The figures that administrators plan with: what MEMORY USAGE and MEMORY STATS say adds up to `used_memory`.

use eagledb_tests::filling::{Words, Write, large_hash, string, words, write_all};
use eagledb_tests::replicas::{LONG, follow, number, wait_online};
use eagledb_tests::{Client, Launch, Reply, wait_until};
use rustix::process::Signal;

/// A figure of MEMORY STATS, or of one of its databases.
pub(super) fn figure<'r>(stats: &'r Reply, name: &str) -> &'r Reply {
    let mut pairs = stats.items().chunks(2);
    &pairs.find(|pair| pair[0].text() == name).expect(name)[1]
}

fn allocated(client: &mut Client) -> i64 {
    figure(&client.call(&["MEMORY", "STATS"]), "allocator.allocated").int()
}

/// A request with 300 members, each of which is `member` of a number.
fn collection(command: &str, key: &str, member: fn(usize) -> Words) -> Vec<Words> {
    let members = (0..300).flat_map(|number| member(number * 7919 % 1000));
    vec![words(&[command, key]).into_iter().chain(members).collect()]
}

#[test]
fn the_keys_cost_together_what_the_pool_has_allocated() {
    let kinds: [(&str, Write); 6] = [
        ("tiny", string::<1>),
        ("{one slot}", string::<1>),
        ("hash", large_hash),
        ("set", |key| {
            collection("SADD", key, |n| vec![format!("member:{n}")])
        }),
        ("zset", |key| {
            collection("ZADD", key, |n| vec![n.to_string(), format!("member:{n}")])
        }),
        ("list", |key| {
            collection("RPUSH", key, |n| vec![format!("element:{n}")])
        }),
    ];
    let server = Launch::eagledb().start();
    let mut client = server.client();
    for (name, how) in kinds {
        client.call(&["FLUSHALL", "SYNC"]).assert_ok();
        let before = allocated(&mut client);
        let keys = write_all(&mut client, name, how, 1);
        let taken = allocated(&mut client) - before;
        let usage = |number| {
            words(&[
                "MEMORY",
                "USAGE",
                &format!("{name}:{number}"),
                "SAMPLES",
                "0",
            ])
        };
        let requests: Vec<_> = (0..keys).map(usage).collect();
        let told: i64 = client.pipeline(&requests).iter().map(Reply::int).sum();
        assert!(
            (told - taken).abs() <= taken / 20,
            "{name}: {told} of {taken}"
        );
    }
}

#[test]
fn the_overheads_are_all_that_is_not_keys_and_values() {
    let server = Launch::eagledb().option("pool-log", "yes").start();
    let mut client = server.client();
    // With its header each takes a block of 32 bytes, and one of 40 with an expiry.
    let set = |number: usize| {
        let expiry = ["EX", "1000"].into_iter().take(number % 2 * 2);
        let key = format!("key:{number:08}");
        words(
            &["SET", &key, "twelve bytes"]
                .into_iter()
                .chain(expiry)
                .collect::<Vec<_>>(),
        )
    };
    client.run_all(&(0..2000).map(set).collect::<Vec<_>>());
    let stats = client.call(&["MEMORY", "STATS"]);
    let int = |name| figure(&stats, name).int();
    assert_eq!(int("dataset.bytes"), 2000 * 32);
    assert_eq!(
        int("overhead.total") + int("dataset.bytes"),
        int("total.allocated")
    );
    assert!(int("replication.backlog") >= 8 << 20);
    let db = figure(&stats, "db.0");
    assert_eq!(figure(db, "overhead.hashtable.expires").int(), 1000 * 8);
    assert!(figure(db, "overhead.hashtable.main").int() >= 2000 * 9);
}

fn cache() -> Launch {
    Launch::eagledb()
        .option("preset", "cache")
        .option("maxmemory", "32mb")
}

#[test]
fn the_bytes_for_a_slow_replica_are_not_counted_for_eviction() {
    let primary = cache().option("repl-diskless-sync-delay", "0").start();
    let (replica, client) = (cache().start(), &mut primary.client());
    follow(&replica, &primary);
    wait_online(&primary);
    replica.signal(Signal::STOP);
    write_all(client, "key", string::<2000>, 30 << 20);
    wait_until("the replica's bytes to be counted", LONG, || {
        number(client, "mem_not_counted_for_evict") > 10 << 20
    });
    assert!(number(client, "mem_clients_normal") < 5 << 20);
    replica.signal(Signal::CONT);
}

#[test]
fn a_cache_keeps_no_copies_of_large_values_on_the_heap() {
    let server = cache().option("appendonly", "yes").start();
    let before = number(&mut server.client(), "used_memory_heap");
    write_all(
        &mut server.client(),
        "key",
        string::<{ 8 << 20 }>,
        160 << 20,
    );
    wait_until("the heap to shrink", LONG, || {
        number(&mut server.client(), "used_memory_heap") < before + (20 << 20)
    });
}

#[test]
fn the_read_buffers_of_idle_clients_take_little_of_a_cache() {
    let server = cache().start();
    let mut clients = Vec::from_iter((0..10).map(|_| server.client()));
    let value = "v".repeat(3 << 20);
    for client in &mut clients {
        client.call(&["SET", "large", &value]).assert_ok();
    }
    let bytes = number(&mut server.client(), "mem_clients_normal");
    assert!(bytes < 16 << 20, "{bytes}");
}

#[test]
fn a_limit_below_what_is_used_is_warned_of() {
    const WARNING: &str = "the new maxmemory value set via CONFIG SET (1000) is smaller than the current memory usage";
    let server = Launch::eagledb().start();
    let mut client = server.client();
    for bytes in ["1gb", "0", "1000"] {
        client
            .call(&["CONFIG", "SET", "maxmemory", bytes])
            .assert_ok();
    }
    assert_eq!(server.log().matches("new maxmemory value").count(), 1);
    assert!(server.log().contains(WARNING), "{}", server.log());
}
