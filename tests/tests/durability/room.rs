//! A write is never refused for the shape of the pool's free room. `tests/bench/shifting.py` does the same for an hour,
//! beside other servers.

use eagledb_tests::disk::Disk;
use eagledb_tests::filling::{
    Words, Write, fill_up, large_hash, string, value_of, words, write_all,
};
use eagledb_tests::monitoring::keyspace_rounds;
use eagledb_tests::replicas::{LONG, assert_same, follow, number};
use eagledb_tests::server::check_pool;
use eagledb_tests::{Client, Launch, Reply, Server, wait_until};

use super::memory_figures::figure;

const MIB: usize = 1 << 20;
const POOL_BYTES: usize = 16 * MIB;

fn small_pool() -> Launch {
    Launch::eagledb()
        .option("pool-size", &POOL_BYTES.to_string())
        .option("pool-log-size", "1mb")
}

fn cache(launch: Launch, percent: usize) -> Launch {
    launch
        .option("maxmemory", &(POOL_BYTES * percent / 100).to_string())
        .option("maxmemory-policy", "allkeys-lru")
}

fn in_transaction(key: &str) -> Vec<Words> {
    let set = words(&["SET", key, &value_of(key, 5000)]);
    vec![
        words(&["MULTI"]),
        set,
        words(&["EXPIRE", key, "1000"]),
        words(&["EXEC"]),
    ]
}

fn by_script(key: &str) -> Vec<Words> {
    let script = "return redis.call('SET', KEYS[1], ARGV[1])";
    vec![words(&["EVAL", script, "1", key, &value_of(key, 2000)])]
}

/// Each kind of value replaces the one before, in a pool that has no room for both.
fn change_values(server: &Server) {
    let kinds: [(&str, Write); 7] = [
        ("small", string::<600>),
        ("larger", string::<1800>),
        ("hashes", large_hash),
        ("runs", string::<100_000>),
        ("transactions", in_transaction),
        ("long", string::<{ 2 * MIB }>),
        ("scripts", by_script),
    ];
    let mut client = server.client();
    for (name, how) in kinds {
        write_all(&mut client, name, how, POOL_BYTES * 3 / 4);
        let used = number(&mut client, "used_memory") as usize;
        assert!(
            used > POOL_BYTES * 2 / 5,
            "{name}: all but {used} bytes are evicted"
        );
    }
}

fn check(mut server: Server) {
    let pool = server.pool_path().expect("a pool");
    server.kill9();
    check_pool(&pool);
}

#[test]
fn a_cache_takes_values_of_changing_sizes_and_so_does_its_replica() {
    let primary = cache(small_pool(), 60).start();
    // A replica cannot evict, and the primary exceeds `maxmemory` by the log ring and its last value.
    let replica = small_pool().option("pool-size", &(POOL_BYTES + 2 * MIB).to_string());
    let replica = replica.start();
    follow(&replica, &primary);
    // It may fall behind, but must not need another snapshot for lack of room.
    primary
        .client()
        .call(&[
            "CONFIG",
            "SET",
            "client-output-buffer-limit",
            "replica 0 0 0",
        ])
        .assert_ok();
    change_values(&primary);
    // Remove the memory limit before comparing. Otherwise the requests of the comparison could evict keys between the two digests.
    let mut client = primary.client();
    client
        .call(&["CONFIG", "SET", "maxmemory", "0"])
        .assert_ok();
    assert_same(&primary, &replica);
    assert!(!replica.log().contains("no room"), "{}", replica.log());
    check(primary);
    check(replica);
}

#[test]
fn a_cache_that_nearly_fills_its_pool_takes_values_of_changing_sizes() {
    let server = cache(small_pool(), 95).start();
    change_values(&server);
    check(server);
}

#[test]
fn a_cache_on_a_disk_smaller_than_maxmemory_takes_values_of_changing_sizes() {
    let Some(disk) = Disk::mount(&POOL_BYTES.to_string()) else {
        return;
    };
    let pool = disk.path("pool").display().to_string();
    change_values(
        &cache(Launch::eagledb(), 200)
            .option("pool-path", &pool)
            .start(),
    );
}

/// Waits until eviction has ended: the keyspace thread has run several rounds without evicting a key.
fn wait_settled(client: &mut Client) {
    wait_until("eviction to end", LONG, || {
        let (evicted, first) = (number(client, "evicted_keys"), keyspace_rounds(client));
        wait_until("some rounds", LONG, || keyspace_rounds(client) > first + 8);
        number(client, "evicted_keys") == evicted
    });
}

/// Fills a cache, and then enlarges its replication backlog. Returns how many bytes of data the cache has evicted to make room.
fn evicted_for_backlog(launch: Launch, pool_bytes: usize, backlog_bytes: usize) -> usize {
    let launch = launch.option("pool-log-size", "1mb");
    let server = launch.option("pool-log", "yes").start();
    let client = &mut server.client();
    write_all(client, "old", string::<1000>, pool_bytes);
    let before = number(client, "used_memory");
    let size = backlog_bytes.to_string();
    client
        .call(&["CONFIG", "SET", "pool-log-size", &size])
        .assert_ok();
    wait_until("the backlog to grow", LONG, || {
        let stats = client.call(&["MEMORY", "STATS"]);
        figure(&stats, "replication.backlog").int() as usize >= backlog_bytes
    });
    wait_settled(client);
    before.saturating_sub(number(client, "used_memory")) as usize
}

#[test]
fn a_full_cache_makes_room_for_a_larger_backlog_only_once() {
    let evicted = evicted_for_backlog(cache(small_pool(), 95), POOL_BYTES, 5 * MIB);
    assert!(evicted < 8 * MIB, "{evicted}");
    let Some(disk) = Disk::mount(&(4 * POOL_BYTES).to_string()) else {
        return;
    };
    let pool = disk.path("pool").display().to_string();
    let launch = cache(Launch::eagledb(), 800).option("pool-path", &pool);
    let evicted = evicted_for_backlog(launch, 4 * POOL_BYTES, 16 * MIB);
    assert!(evicted < 26 * MIB, "{evicted}");
}

#[test]
fn a_full_cache_evicts_nothing_for_a_small_change_of_its_backlog() {
    let launch = cache(small_pool(), 95).option("pool-log-size", "4mb");
    let server = launch.option("pool-log", "yes").start();
    let client = &mut server.client();
    write_all(client, "old", string::<1000>, POOL_BYTES);
    let before = number(client, "used_memory");
    for size in ["5mb", "3mb"] {
        client
            .call(&["CONFIG", "SET", "pool-log-size", size])
            .assert_ok();
        wait_settled(client);
        let after = number(client, "used_memory");
        assert!(after + 2 * MIB as u64 > before, "{after} of {before}");
    }
}

#[test]
fn no_volatile_key_is_evicted_for_a_backlog_that_may_never_fit() {
    let launch = cache(small_pool(), 200).option("maxmemory-policy", "volatile-lru");
    let server = launch.option("pool-log", "yes").start();
    let client = &mut server.client();
    write_all(client, "lasting", string::<1000>, 9 * MIB);
    client
        .call(&["SET", "volatile", "value", "EX", "9000"])
        .assert_ok();
    client
        .call(&["CONFIG", "SET", "pool-log-size", "6mb"])
        .assert_ok();
    wait_settled(client);
    assert_eq!(number(client, "evicted_keys"), 0);
}

/// Fills the pool, and deletes two keys in three, so that no page is free. Returns how many keys there were.
fn perforate(client: &mut Client, how: Write) -> usize {
    let (keys, _) = fill_up(client, "old", how);
    let gone = (0..keys).filter(|number| number % 3 != 0);
    let gone: Vec<_> = gone.map(|number| format!("old:{number}")).collect();
    for keys in gone.chunks(100) {
        let deleted = client.call(&[&["DEL".to_owned()], keys].concat());
        assert_eq!(deleted.int(), keys.len() as i64);
    }
    keys
}

#[test]
fn without_eviction_blocks_are_moved_and_nothing_is_lost() {
    let kinds: [(Write, &str); 2] = [(string::<1000>, "STRLEN"), (large_hash, "HLEN")];
    for (how, length) in kinds {
        let server = small_pool().start();
        let mut client = server.client();
        let keys = perforate(&mut client, how);
        let before = client.call(&["DEBUG", "DIGEST"]).text();
        let written = write_all(&mut client, "new", string::<7000>, POOL_BYTES / 3);
        for number in 0..written {
            assert_eq!(client.call(&["DEL", &format!("new:{number}")]).int(), 1);
        }
        assert_eq!(
            client.call(&["DEBUG", "DIGEST"]).text(),
            before,
            "{length} of {keys}"
        );
        check(server);
    }
}

/// Neither says by its size how much room it needs.
#[test]
fn transactions_and_scripts_that_wait_for_room_run_once() {
    const SCRIPT: &str = "redis.call('INCR', 'runs')
        for i = 1, 30 do redis.call('SET', 'made:' .. i, string.rep('x', 50000)) end
        return redis.call('GET', 'runs')";
    let server = cache(small_pool(), 100).start();
    let mut client = server.client();
    write_all(&mut client, "old", string::<1000>, POOL_BYTES);
    assert_eq!(client.call(&["EVAL", SCRIPT, "0"]).text(), "1");
    write_all(&mut client, "more", string::<1000>, POOL_BYTES / 4);
    client.call(&["WATCH", "untouched"]).assert_ok();
    let filling =
        (0..30).map(|i| words(&["SETRANGE", &format!("padded:{i}"), "50000", &"x".repeat(10)]));
    let copies = (0..30).map(|i| words(&["SET", &format!("copy:{i}"), &"y".repeat(50_000)]));
    let first = [
        words(&["MULTI"]),
        words(&["INCR", "executions"]),
        words(&["SELECT", "1"]),
    ];
    client.run_all(
        &first
            .into_iter()
            .chain(filling)
            .chain(copies)
            .collect::<Vec<_>>(),
    );
    let replies = client.call(&["EXEC"]);
    assert_eq!(replies.items()[0], Reply::Int(1));
    assert_eq!(replies.items().len(), 62);
    assert_eq!(replies.items().iter().find_map(Reply::error), None);
    check(server);
}

#[test]
fn a_script_may_write_while_eviction_catches_up() {
    let server = cache(Launch::eagledb(), 60)
        .option("maxmemory-eviction-tenacity", "0")
        .start();
    let mut client = server.client();
    write_all(&mut client, "old", string::<1000>, POOL_BYTES / 2);
    client.call(&["DEBUG", "PAUSE-CRON", "1"]).assert_ok();
    client
        .call(&["CONFIG", "SET", "maxmemory", "2mb"])
        .assert_ok();
    write_all(&mut client, "new", by_script, 1);
}

#[test]
fn a_value_larger_than_the_pool_is_refused_and_evicts_nothing() {
    // The request itself counts for `maxmemory`.
    let launch = cache(small_pool(), 1000).option("pool-log-size", "6mb");
    let server = launch.option("pool-log", "yes").start();
    let mut client = server.client();
    let keys = write_all(&mut client, "key", string::<1000>, MIB);
    // The first value is as large as the pool. The second would fit if the replication backlog did not take a part of the pool.
    for bytes in [POOL_BYTES, POOL_BYTES - 6 * MIB] {
        let refusal = client
            .call(&["SET", "huge", &"x".repeat(bytes)])
            .expect_error();
        assert_eq!(refusal, "OOM the pool cannot grow: 'pool-size' is reached");
        assert_eq!(client.call(&["DBSIZE"]).int(), keys as i64);
    }
    client.call(&["SET", "small", "value"]).assert_ok();
}
