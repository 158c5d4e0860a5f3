//! What requests make the kernel write to the disk. `tests/bench/disk.py` has the figures.

use std::fs;
use std::io::{Read, Seek, SeekFrom};

use eagledb_tests::Launch;

/// Each value is written, and then read. The sizes make the small and the large form of each type.
const TYPES: [(&str, &str, &str); 8] = [
    ("APPEND", "text#", "GET"),
    ("HSET", "field# v", "HGETALL"),
    ("RPUSH", "element#", "LLEN"),
    ("SADD", "member#", "SMEMBERS"),
    ("SADD", "#", "SCARD"),
    ("ZADD", "# member#", "ZCARD"),
    ("XADD", "* field #", "XLEN"),
    ("INCRBY", "#", "GET"),
];

#[test]
fn a_read_changes_no_byte_of_the_pool() {
    let server = Launch::eagledb().option("save", "").start();
    let mut client = server.client();
    let mut reads = vec![vec!["MULTI".to_owned()]];
    for (number, (write, words, read)) in TYPES.into_iter().enumerate() {
        for size in [1, 600] {
            let key = format!("{number}:{size}");
            let line = |at: usize| format!("{write} {key} {}", words.replace('#', &at.to_string()));
            let request = |at| line(at).split(' ').map(String::from).collect();
            let replies = client.pipeline(&Vec::<Vec<_>>::from_iter((0..size).map(request)));
            assert!(replies.iter().all(|reply| reply.error().is_none()));
            for command in [read, "TOUCH", "DUMP", "MGET", "EXISTS"] {
                reads.push(vec![command.to_owned(), key.clone()]);
            }
        }
    }
    reads.push(vec!["EXEC".to_owned()]);
    // A time that any read replaces.
    let payload = client.call(&["DUMP", "0:1"]).bytes().unwrap().to_vec();
    let restore: [&[u8]; 7] = [
        b"RESTORE",
        b"0:1",
        b"0",
        &payload,
        b"REPLACE",
        b"IDLETIME",
        b"9000",
    ];
    client.call(&restore).assert_ok();
    assert!(client.call(&["OBJECT", "IDLETIME", "0:1"]).int() >= 9000);
    let path = server.pool_path().expect("a pool");
    // Only the heap: the page table before it is mostly a hole, and freed slabs may still leave it.
    let heap = |bytes: u64| {
        let mut file = fs::File::open(&path).unwrap();
        let end = file.metadata().unwrap().len();
        file.seek(SeekFrom::Start(end - bytes)).unwrap();
        let mut heap = Vec::new();
        file.read_to_end(&mut heap).unwrap();
        heap
    };
    let mapped = client.info("pool_mapped_bytes").parse().unwrap();
    let before = heap(mapped);
    for policy in ["noeviction", "allkeys-lru", "volatile-lfu"] {
        client
            .call(&["CONFIG", "SET", "maxmemory-policy", policy])
            .assert_ok();
        for requests in [&reads[..], &reads[1..reads.len() - 1]] {
            let replies = client.pipeline(requests);
            assert!(replies.iter().all(|reply| reply.error().is_none()));
        }
        match policy {
            "volatile-lfu" => assert!(client.call(&["OBJECT", "FREQ", "0:1"]).int() > 0),
            _ => assert!(client.call(&["OBJECT", "IDLETIME", "0:1"]).int() < 9000),
        }
        assert!(heap(mapped) == before, "{policy}");
    }
    assert_ne!(client.info("pool_clock_bytes"), "0");
}

/// Writes 62 MB, and overwrites 30 % of the keys, spread evenly. That leaves gaps all over the pool, but replaces less than a third of it.
/// Returns the MiB of the pool's pages that have data.
fn pages_after_overwrites(launch: Launch) -> u64 {
    const KEYS: usize = 55_000;
    let server = launch.start();
    let mut client = server.client();
    let value = "v".repeat(1100);
    let overwritten = (0..KEYS * 3 / 10).map(|number| number * 7919 % KEYS);
    let keys = Vec::from_iter((0..KEYS).chain(overwritten).map(|key| key.to_string()));
    for keys in keys.chunks(10) {
        client.run_all(&Vec::from_iter(
            keys.iter().map(|key| vec!["SET", key, &value]),
        ));
    }
    client.info("allocator_active").parse::<u64>().unwrap() >> 20
}

#[test]
fn spare_space_is_at_most_a_tenth_by_default() {
    let pages = pages_after_overwrites(Launch::eagledb());
    assert!(pages < 72, "{pages}");
}

#[test]
fn a_cache_spends_at_most_a_twentieth_on_spare_space() {
    let launch = Launch::eagledb()
        .option("pool-spare-percent", "50")
        .option("maxmemory", "64mb");
    let pages = pages_after_overwrites(launch.option("maxmemory-policy", "allkeys-lru"));
    assert!(pages < 70, "{pages}");
}
