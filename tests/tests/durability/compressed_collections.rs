//! Tests of the directive `compression`, for the types other than strings.

use std::ops::Range;

use super::compression::{LAYOUT_AT, record, wait_figure, word_at};
use eagledb_tests::filling::call;
use eagledb_tests::replicas::{LONG, assert_same, digest, follow, generate, number};
use eagledb_tests::server::check_pool;
use eagledb_tests::{Client, Launch, Reply, memory, wait_until};

/// The kinds of values, each with a command that reads all of one.
const KINDS: [(&str, &str); 6] = [
    ("hash", "HGETALL"),
    ("table", "HGETALL"),
    ("set", "SMEMBERS"),
    ("zset", "ZRANDMEMBER"),
    ("list", "LLEN"),
    ("json", "JSON.GET"),
];

fn launch(mode: &str) -> Launch {
    Launch::eagledb()
        .option("dialect", "redis-8.8")
        .option("compression", mode)
}

/// The request that creates a value of about 500 bytes.
fn creation(kind: &str, number: u64) -> Vec<String> {
    let text = record(0, number);
    let parts = Vec::from_iter(text.split(',').map(str::to_owned));
    let (command, words) = match kind {
        "hash" => ("HSET", parts),
        "table" => (
            "HSET",
            ["data", &text, "attempts", "3"].map(str::to_owned).to_vec(),
        ),
        "set" => ("SADD", parts),
        "zset" => (
            "ZADD",
            Vec::from_iter(parts.into_iter().flat_map(|part| ["1".to_owned(), part])),
        ),
        "list" => ("RPUSH", vec![text]),
        _ => ("JSON.SET", vec!["$".to_owned(), text]),
    };
    [vec![command.to_owned(), format!("{kind}{number}")], words].concat()
}

fn write(client: &mut Client, kind: &str, numbers: Range<u64>) {
    for batch in Vec::from_iter(numbers.map(|number| creation(kind, number))).chunks(200) {
        client.run_all(batch);
    }
}

fn facts(client: &mut Client) -> Vec<Reply> {
    let of_kind = |(kind, read): (&str, &str)| {
        let count = if read == "ZRANDMEMBER" { " 99" } else { "" };
        let others =
            ["OBJECT ENCODING", "DUMP", "PEXPIRETIME"].map(|command| format!("{command} {kind}7"));
        others.into_iter().chain([format!("{read} {kind}7{count}")])
    };
    Vec::from_iter(
        KINDS
            .into_iter()
            .flat_map(of_kind)
            .map(|line| call(client, &line)),
    )
}

#[test]
fn cold_collections_shrink_unnoticed_and_there_is_a_way_back() {
    let mut server = launch("no").start();
    let (mut client, mut watcher) = (server.client(), server.client());
    for (kind, _) in KINDS {
        write(&mut client, kind, 0..1000);
        call(&mut client, &format!("EXPIRE {kind}7 9000")).assert_no_error();
    }
    call(&mut watcher, "WATCH hash3 table3").assert_ok();
    let (before, data) = (facts(&mut client), digest(&server));
    let (changes, used) = (
        client.info("rdb_changes_since_last_save"),
        number(&mut client, "pool_used_bytes"),
    );

    call(&mut client, "CONFIG SET compression yes").assert_ok();
    wait_figure(&mut client, "compression_collections", |count| {
        count == 6000
    });
    wait_figure(&mut client, "pool_used_bytes", |bytes| {
        bytes < used - 1_800_000
    });
    assert_eq!(facts(&mut client), before);
    assert_eq!(client.info("rdb_changes_since_last_save"), changes);
    call(&mut watcher, "MULTI").assert_ok();
    assert!(!call(&mut watcher, "EXEC").is_nil());
    assert_eq!(word_at(&server, LAYOUT_AT), 10);
    for (kind, read) in [KINDS[0], KINDS[1], KINDS[5]] {
        wait_until("a hot value to be expanded", LONG, || {
            client.run_all(&vec![vec![read.to_owned(), format!("{kind}9")]; 50]);
            call(&mut client, &format!("DEBUG STORED-BYTES {kind}9")).int() > 400
        });
    }

    server.kill9();
    check_pool(&server.dir().join("eagle.pool"));
    server.start();
    let mut client = server.client();
    assert_eq!(digest(&server), data);
    call(&mut client, "CONFIG SET string-compression undo").assert_ok();
    wait_figure(&mut client, "compression_in_format", |is| is == 0);
    assert_eq!(facts(&mut client), before);
    assert_eq!((word_at(&server, LAYOUT_AT), digest(&server)), (8, data));
    assert!(server.stop().success());
    check_pool(&server.dir().join("eagle.pool"));
}

#[test]
fn memory_usage_tells_nothing_about_how_well_a_value_shrinks() {
    let server = launch("all").start();
    let mut client = server.client();
    let (repeated, varied) = ("x".repeat(400), &record(0, 1)[..400]);
    for command in ["SET k", "HSET k field", "RPUSH k"] {
        let [one, other] = [&repeated, varied].map(|value| {
            call(&mut client, "DEL k").assert_no_error();
            client
                .call(&Vec::from_iter(command.split(' ').chain([value])))
                .assert_no_error();
            ["MEMORY USAGE k", "DEBUG STORED-BYTES k"].map(|line| call(&mut client, line).int())
        });
        assert!(
            one[0] == other[0] && one[1] < other[1],
            "{command}: {one:?} {other:?}"
        );
    }
}

#[test]
fn a_burst_that_fits_compressed_is_not_refused() {
    for kind in ["hash", "table"] {
        let server = Launch::eagledb()
            .option("preset", "durable")
            .option("maxmemory", "8mb")
            .start();
        let mut client = server.client();
        write(&mut client, kind, 0..22_000);
        let is_refused = |number| {
            client
                .call(&creation(kind, number))
                .error()
                .is_some_and(|it| it.starts_with("OOM"))
        };
        assert!((22_000..200_000).any(is_refused));
    }
}

#[test]
fn a_replica_and_a_load_fit_where_their_source_fits() {
    const LIMIT: u64 = 5_000_000;
    let primary = launch("no").option("repl-diskless-sync-delay", "0").start();
    write(&mut primary.client(), "hash", 0..7000);
    write(&mut primary.client(), "table", 0..7000);
    let replica = launch("yes")
        .option("maxmemory", &LIMIT.to_string())
        .start();
    call(&mut replica.client(), "DEBUG PAUSE-CRON 1").assert_ok();
    follow(&replica, &primary);
    assert!(number(&mut primary.client(), "used_memory") > LIMIT * 3 / 2);
    assert!(number(&mut replica.client(), "used_memory") < LIMIT);
    assert_same(&primary, &replica);
}

#[test]
fn a_request_that_reads_many_compressed_values_keeps_few_of_them() {
    let server = launch("all").start();
    let mut client = server.client();
    let fill = "for i = 1, 10000 do redis.call('HSET', 'k' .. i, 'a', i, 'b', string.rep('x', 10000)) redis.call('RPUSH', 'ids', i) end";
    client.call(&["EVAL", fill, "0"]).assert_no_error();
    let read = "local sum = 0 for i = 1, 10000 do sum = sum + redis.call('HGET', 'k' .. i, 'a') end return sum";
    let grown = memory::growth(&server, || {
        assert_eq!(client.call(&["EVAL", read, "0"]).int(), 50_005_000);
        let sorted = call(&mut client, "SORT ids BY k*->a ALPHA DESC GET k*->a");
        assert_eq!([0, 9999].map(|at| sorted.items()[at].text()), ["9999", "1"]);
        call(&mut client, "DEBUG DIGEST").assert_no_error();
    });
    assert!(grown < 20 << 20, "{grown}");
}

#[test]
fn compression_sets_string_compression_which_alone_leaves_collections_plain() {
    let modes = |client: &mut Client| {
        ["compression", "string-compression"]
            .map(|name| {
                call(client, &format!("CONFIG GET {name}")).items()[1]
                    .text()
                    .to_owned()
            })
            .join(" ")
    };
    let durable = || Launch::eagledb().option("preset", "durable");
    for (launch, expected) in [
        (Launch::eagledb(), "no no"),
        (launch("yes"), "yes yes"),
        (durable(), "yes yes"),
        (durable().option("compression", "no"), "no no"),
        (durable().option("string-compression", "no"), "no no"),
    ] {
        assert_eq!(modes(&mut launch.start().client()), expected);
    }
    let server = Launch::eagledb().start();
    let mut client = server.client();
    for (change, expected, is_compressed) in [
        ("string-compression all", "no all", false),
        ("compression all", "all all", true),
        ("string-compression no", "no no", false),
        ("compression all", "all all", true),
        ("compression no", "no no", false),
    ] {
        call(&mut client, &format!("CONFIG SET {change}")).assert_ok();
        assert_eq!(modes(&mut client), expected);
        call(&mut client, "DEL k").assert_no_error();
        client
            .call(&["HSET", "k", "field", &"x".repeat(1000)])
            .assert_no_error();
        assert_eq!(
            call(&mut client, "DEBUG STORED-BYTES k").int() < 500,
            is_compressed,
            "{change}"
        );
    }
}

#[test]
fn generated_commands_treat_compressed_collections_like_plain_ones() {
    let [compressed, plain, copy] = ["all", "no", "all"]
        .map(|mode| launch(mode).option("repl-diskless-sync-delay", "0").start());
    follow(&plain, &compressed);
    follow(&copy, &compressed);
    generate(&compressed, 120, 3000);
    assert_same(&compressed, &plain);
    assert_same(&compressed, &copy);
}

#[test]
fn values_that_are_read_now_and_then_become_plain() {
    const COUNT: u64 = 1000;
    for preset in ["durable", "cache"] {
        let server = Launch::eagledb()
            .option("preset", preset)
            .option("maxmemory", "64mb")
            .start();
        let mut client = server.client();
        let write = |number| {
            [
                "HSET".to_owned(),
                format!("h{number}"),
                "job".to_owned(),
                record(0, number),
            ]
            .to_vec()
        };
        client.run_all(&Vec::from_iter((0..3 * COUNT).map(write)));
        wait_figure(&mut client, "compression_collections", |count| {
            count == 3 * COUNT
        });
        let reads = Vec::from_iter(
            (0..COUNT).map(|number| ["HLEN".to_owned(), format!("h{number}")].to_vec()),
        );
        let sizes = Vec::from_iter((0..COUNT).map(|number| {
            ["DEBUG", "STORED-BYTES", &format!("h{number}")]
                .map(str::to_owned)
                .to_vec()
        }));
        wait_until("the values to be expanded", LONG, || {
            client.run_all(&reads);
            client
                .pipeline(&sizes)
                .iter()
                .all(|bytes| bytes.int() > 500)
        });
        assert!(call(&mut client, &format!("DEBUG STORED-BYTES h{COUNT}")).int() < 400);
    }
}
