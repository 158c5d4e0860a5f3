//! Tests of the compression of long strings, and of the long members of large hashes and sorted sets.

use std::fs;

use super::compression::{LAYOUT_AT, record, wait_figure, word_at};
use eagledb_tests::damage::flip_text;
use eagledb_tests::filling::call;
use eagledb_tests::replicas::{assert_same, digest, follow, number};
use eagledb_tests::server::check_pool;
use eagledb_tests::{Client, Launch, Reply, admin};

const KINDS: [&str; 4] = ["hash", "timed", "zset", "page"];

fn launch(mode: &str) -> Launch {
    let launch = Launch::eagledb().option("repl-diskless-sync-delay", "0");
    launch.option("compression", mode)
}

/// The requests that write `count` records of about 500 bytes. A page has 400 of them.
fn additions(kind: &str, count: u64) -> Vec<Vec<String>> {
    let line = |number| match kind {
        "hash" => format!("HSET hash job-{number:06} {}", record(0, number)),
        "timed" => format!(
            "HSETEX timed PXAT 9999999999999 FIELDS 1 job-{number:06} {}",
            record(0, number)
        ),
        "zset" => format!("ZADD zset {} {}", number / 3, record(0, number)),
        _ => format!(
            "SET page{} {}",
            number / 400,
            String::from_iter((number..number + 400).map(|at| record(0, at)))
        ),
    };
    let numbers = (0..count).step_by(if kind == "page" { 400 } else { 1 });
    Vec::from_iter(numbers.map(|number| line(number).split(' ').map(str::to_owned).collect()))
}

fn write(client: &mut Client, kind: &str, count: u64) {
    for batch in additions(kind, count).chunks(if kind == "page" { 1 } else { 200 }) {
        client.run_all(batch);
    }
}

#[test]
fn large_values_shrink_unnoticed_and_there_is_a_way_back() {
    let mut server = launch("no").start();
    let mut client = server.client();
    KINDS.iter().for_each(|kind| write(&mut client, kind, 4800));
    let facts = |client: &mut Client| {
        let keys = ["hash", "timed", "zset", "page3"];
        let lines = keys.map(|key| {
            [
                format!("OBJECT ENCODING {key}"),
                format!("DUMP {key}"),
                format!("MEMORY USAGE {key} SAMPLES 0"),
            ]
        });
        let mut replies =
            Vec::from_iter(lines.as_flattened().iter().map(|line| call(client, line)));
        // The estimate for a string in chunks is that of a string in one piece, except for its rounding.
        let page_bytes = replies.pop().unwrap().int();
        assert!((190_000..270_000).contains(&page_bytes), "{page_bytes}");
        replies
    };
    let (before, data, used) = (
        facts(&mut client),
        digest(&server),
        number(&mut client, "pool_used_bytes"),
    );

    call(&mut client, "CONFIG SET compression yes").assert_ok();
    wait_figure(&mut client, "compression_collections", |count| count == 3);
    wait_figure(&mut client, "compression_strings", |count| count == 12);
    wait_figure(&mut client, "pool_used_bytes", |bytes| {
        bytes < used - 5_000_000
    });
    assert!(facts(&mut client) == before);
    assert_eq!(word_at(&server, LAYOUT_AT), 11);

    server.kill9();
    check_pool(&server.dir().join("eagle.pool"));
    server.start();
    let mut client = server.client();
    assert_eq!(digest(&server), data);
    call(&mut client, "CONFIG SET compression undo").assert_ok();
    wait_figure(&mut client, "compression_in_format", |is| is == 0);
    assert!(facts(&mut client) == before);
    assert_eq!((word_at(&server, LAYOUT_AT), digest(&server)), (8, data));
    assert!(server.stop().success());
    check_pool(&server.dir().join("eagle.pool"));
}

#[test]
fn commands_treat_compressed_members_and_chunks_like_plain_ones() {
    let (compressed, plain) = (launch("all").start(), launch("no").start());
    let mut clients = [compressed.client(), plain.client()];
    for client in &mut clients {
        KINDS.iter().for_each(|kind| write(client, kind, 1200));
    }
    let lines = "HGET hash job-000007|HSTRLEN hash job-000007|HMGET timed job-000001 none job-000900|HINCRBY hash job-000002 1|\
        HEXPIREAT hash 9999999999 FIELDS 2 job-000003 job-000004|HGETDEL hash FIELDS 2 job-000003 job-000005|\
        HGETEX timed PERSIST FIELDS 1 job-000008|HSETNX hash job-000009 x|HSET hash job-000010 short|COPY timed copy|\
        ZSCORE zset $|ZRANK zset $|ZINCRBY zset 50 $|ZREVRANK zset $|ZMSCORE zset $ none|ZRANGE zset 0 -1 WITHSCORES|\
        ZRANGE zset 30 10 BYSCORE REV|ZRANGESTORE part zset 100 900|ZINTER 2 zset part|ZDIFF 2 zset part WITHSCORES|\
        ZUNIONSTORE all 2 zset part WEIGHTS 0 0|ZRANGEBYLEX all ($ + LIMIT 0 5|ZLEXCOUNT all - [$|ZINTERCARD 2 all part|\
        ZREMRANGEBYLEX all - ($|ZPOPMIN zset 3|ZPOPMAX zset|ZREM zset $|ZREMRANGEBYSCORE zset 100 200|SORT zset ALPHA LIMIT 5 20|\
        SORT zset BY nosort GET # GET hash->job-000020|GEOSEARCH zset FROMLONLAT -179.9999 -85.05 BYRADIUS 50 km|\
        GET page0|STRLEN page0|GETRANGE page0 16000 50000|GETBIT page0 999999|BITCOUNT page0 5 -7|BITPOS page0 1 40000|\
        BITFIELD page0 INCRBY u32 131060 1 GET u16 900000|SETRANGE page1 32760 0123456789abcdef|APPEND page1 more|SETBIT page2 9999999 1|\
        BITOP XOR mixed page0 page1 page2|PFCOUNT page0|INCR page0|DUMP page1|GETSET page0 short|GETDEL page2|OBJECT ENCODING page1";
    for line in lines
        .split('|')
        .map(|line| line.replace('$', &record(0, 600)))
    {
        let [ours, expected] = clients.each_mut().map(|client| call(client, &line));
        assert!(ours == expected, "{line}");
    }
    assert_eq!(word_at(&compressed, LAYOUT_AT), 11);
    assert_eq!(digest(&compressed), digest(&plain));
    follow(&plain, &compressed);
    assert_same(&compressed, &plain);
}

#[test]
fn large_values_that_fit_compressed_are_not_refused() {
    for kind in KINDS {
        let server = Launch::eagledb()
            .option("preset", "durable")
            .option("maxmemory", "8mb")
            .start();
        write(&mut server.client(), kind, 20_000);
    }
}

#[test]
fn strings_that_grow_in_parts_fit_again_at_a_replica_and_after_a_load() {
    let options = [
        ("preset", "durable"),
        ("maxmemory", "16mb"),
        ("pool-size", "48mb"),
        ("auto-aof-rewrite-percentage", "0"),
        ("repl-diskless-sync-delay", "0"),
    ];
    let launch = || {
        options
            .iter()
            .fold(Launch::eagledb(), |launch, (name, value)| {
                launch.option(name, value)
            })
    };
    let (mut primary, replica) = (launch().start(), launch().start());
    follow(&replica, &primary);
    let mut client = primary.client();
    for number in 0..1000 {
        let (text, bit) = (record(0, number).repeat(8), (number * 32_000).to_string());
        let keys = Vec::from_iter((0..8).map(|key| [format!("log{key}"), format!("bits{key}")]));
        let requests = keys
            .iter()
            .flat_map(|[log, bits]| [vec!["APPEND", log, &text], vec!["SETBIT", bits, &bit, "1"]]);
        client.run_all(&Vec::from_iter(requests));
    }
    assert_same(&primary, &replica);
    let peak = number(&mut replica.client(), "used_memory_peak");
    assert!(peak < 32 << 20, "{peak}");
    let data = digest(&primary);
    assert!(primary.stop().success());
    fs::remove_file(primary.dir().join("eagle.pool")).unwrap();
    primary.start();
    assert_eq!(digest(&primary), data);
}

#[test]
fn a_cache_finds_the_few_long_values_of_a_hash_before_it_evicts() {
    let server = Launch::eagledb()
        .option("preset", "cache")
        .option("maxmemory", "8mb")
        .start();
    let mut client = server.client();
    for number in 0..200 {
        let short = (1..300).flat_map(|field| [format!("{number}-{field}"), "x".to_owned()]);
        let head = [
            "HSET".to_owned(),
            "hash".to_owned(),
            number.to_string(),
            record(0, number).repeat(200),
        ];
        client
            .call(&Vec::from_iter(head.into_iter().chain(short)))
            .assert_no_error();
    }
    assert_eq!(call(&mut client, "HLEN hash"), Reply::Int(60_000));
}

#[test]
fn a_result_that_does_not_fit_plain_is_refused() {
    let server = launch("all").option("maxmemory", "8mb").start();
    let mut client = server.client();
    let fill = "for i = 1, 2000 do redis.call('ZADD', 'zset', 3479099956230698 + i, i .. string.rep('member', 5000)) end";
    client.call(&["EVAL", fill, "0"]).assert_no_error();
    for line in [
        "ZUNIONSTORE to 1 zset",
        "ZINTER 2 zset zset",
        "ZDIFFSTORE to 1 zset",
        "ZRANGESTORE to zset 0 -1",
        "GEOSEARCH zset FROMLONLAT 13.36 38.11 BYRADIUS 100 km COUNT 1",
    ] {
        let refusal = call(&mut client, line).expect_error();
        assert!(refusal.contains("command-max-memory"), "{line}: {refusal}");
    }
    for (line, count) in [
        ("ZINTERCARD 2 zset zset", 2000),
        ("ZDIFFSTORE to 2 zset zset", 0),
        ("ZRANGESTORE to zset 0 99", 100),
    ] {
        assert_eq!(call(&mut client, line), Reply::Int(count), "{line}");
    }
}

#[test]
fn a_string_that_does_not_fit_plain_is_never_expanded_whole() {
    let server = launch("all").option("maxmemory", "8mb").start();
    let mut client = server.client();
    let fill = "redis.call('SET', 'page', string.rep('page', 10 * 2 ^ 20))";
    client.call(&["EVAL", fill, "0"]).assert_no_error();
    for line in [
        "CONFIG SET compression yes",
        "DEBUG PAUSE-CRON 1",
        "BITOP NOT inverse page",
    ] {
        call(&mut client, line).assert_no_error();
    }
    assert!(number(&mut client, "pool_used_bytes") < 8 << 20);
    let refusal = call(&mut client, "LCS page none").expect_error();
    assert!(refusal.contains("command-max-memory"), "{refusal}");
    assert_eq!(
        call(&mut client, "GETRANGE inverse -2 -1").bytes(),
        Some(&[!b'g', !b'e'][..])
    );
}

#[test]
fn a_damaged_frame_costs_only_its_fields() {
    let mut server = launch("all")
        .option("appendonly", "no")
        .option("save", "")
        .start();
    write(&mut server.client(), "hash", 3000);
    assert!(server.stop().success());
    let [pool, snapshot] = ["eagle.pool", "dump.rdb"].map(|name| server.dir().join(name));
    flip_text(&pool, "job-001500");
    admin::run(&[
        "pool",
        "salvage",
        pool.to_str().unwrap(),
        snapshot.to_str().unwrap(),
    ]);
    fs::remove_file(pool).unwrap();
    server.start();
    let fields = call(&mut server.client(), "HGETALL hash");
    let (pairs, _) = fields.items().as_chunks::<2>();
    assert!((2900..3000).contains(&pairs.len()), "{}", pairs.len());
    for [name, value] in pairs {
        assert_eq!(value.text(), record(0, name.text()[4..].parse().unwrap()));
    }
}
