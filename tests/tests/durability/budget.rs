//! The budget of a command, filters within `maxmemory`, and the server around a slow command or replica.

use eagledb_tests::extremes::{SLOW, begin, hold_slot, run, split_last, words};
use eagledb_tests::replicas::{LONG, assert_same, digest, follow};
use eagledb_tests::server::check_pool;
use eagledb_tests::{Client, Launch, memory, wait_until};
use rustix::process::Signal;

/// Asserts that the last command of each line is refused for a directive's limit, and changes nothing.
fn assert_refused(directive: &str, limit: &str, lines: &[&str]) {
    let mut server = Launch::eagledb().start();
    let pool = server.pool_path().expect("a pool");
    let mut client = server.client();
    for line in lines {
        let (setup, command) = split_last(line);
        run(
            &mut client,
            &format!("FLUSHALL; CONFIG SET {directive} 0; {setup}; CONFIG SET {directive} {limit}"),
        )
        .assert_ok();
        let before = digest(&server);
        let growth = memory::growth(&server, || {
            let transaction = format!("MULTI; INCR n; {command}; INCR m; EXEC");
            for request in [&transaction, command, command] {
                let reply = run(&mut client, request);
                assert!(
                    reply.error().is_some_and(|error| error.contains(directive)),
                    "{line}"
                );
            }
        });
        assert!(growth < 32 << 20, "{line}: {growth} bytes");
        assert_eq!(digest(&server), before, "{line}");
    }
    server.stop();
    check_pool(&pool);
}

#[test]
fn a_command_that_takes_too_long_is_refused_and_changes_nothing() {
    assert_refused(
        "command-timeout",
        "10",
        &[
            SLOW,
            "CF.RESERVE c 512 BUCKETSIZE 255 MAXITERATIONS 65535 EXPANSION 0; CF.INSERT c ITEMS<2000| #>",
            "CMS.INITBYDIM c 100000 5; CMS.MERGE c 5000<5000| c>",
            "CMS.INITBYDIM c 1 65536; CMS.QUERY c <100000|x>",
            "TDIGEST.CREATE d COMPRESSION 100000; TDIGEST.ADD d<20000| #>; TDIGEST.CDF d<20000| 19998>",
            r#"JSON.SET j $ ["<200000|%>"]; JSON.GET j $[?(@=~"a[ab]{1200}c")]"#,
        ],
    );
}

#[test]
fn a_command_that_takes_too_much_memory_is_refused_and_changes_nothing() {
    assert_refused(
        "command-max-memory",
        "4mb",
        &[
            r#"JSON.SET j $ "<500000|x>"; JSON.MGET<2000| j> $"#,
            r#"JSON.SET j $ {"n":1,"s":"<3000|x>"}; JSON.MSET<2000| j $.n #>"#,
            "JSON.SET j $ [<200000|1,>1]; JSON.NUMINCRBY j $[*] 1",
            "TS.ADD s 1 1 LABELS a 1; TS.ADD s 9000000 1; TS.MRANGE - + AGGREGATION sum 1 EMPTY FILTER a=1",
            "VADD v VALUES 1 1 <100000|x>; VRANDMEMBER v -9000",
            r#"VADD v VALUES 1 1 x SETATTR {"n":[<400000|1,>1]}; VSIM v ELE x FILTER .n"#,
            "CMS.INITBYDIM c 2000000 1; CONFIG SET rdbcompression no; DUMP c",
        ],
    );
}

#[test]
fn a_command_may_use_the_room_below_maxmemory() {
    let server = Launch::eagledb().option("maxmemory", "256mb").start();
    let line = format!(r#"JSON.SET j $ [<60000|"{}",>1]"#, "x".repeat(1000));
    run(&mut server.client(), &line).assert_ok();
}

#[test]
fn a_long_string_is_not_compiled_as_a_pattern() {
    let server = Launch::eagledb().option("maxmemory", "100mb").start();
    let mut client = server.client();
    run(&mut client, r#"JSON.SET j $ ["<20000000|x>","y"]"#).assert_ok();
    let query = || assert_eq!(run(&mut client, "JSON.GET j $[?(@=~@)]").text(), r#"["y"]"#);
    assert!(memory::growth(&server, query) < 32 << 20);
}

#[test]
fn replicas_and_append_only_files_have_no_budget() {
    let launch = || {
        Launch::eagledb()
            .option("repl-diskless-sync-delay", "0")
            .option("pool-path", "")
    };
    let limits = [
        ("command-timeout", "1"),
        ("command-max-memory", "1"),
        ("maxmemory", "8mb"),
    ];
    let mut primary = launch().option("appendonly", "yes").start();
    let replica = limits
        .iter()
        .fold(launch(), |launch, (name, value)| launch.option(name, value))
        .start();
    follow(&replica, &primary);
    let writes =
        r#"JSON.SET j $ "<3000000|x>"; BF.RESERVE b 0.001 5000000; BF.MADD b<20000| #>; BF.CARD b"#;
    assert_eq!(run(&mut primary.client(), writes).int(), 20_000);
    assert_same(&primary, &replica);
    let before = digest(&primary);
    primary.stop();
    limits
        .iter()
        .for_each(|(name, value)| primary.set_option(name, value));
    primary.start();
    wait_until("the file to be loaded", LONG, || {
        primary.client().info("loading") == "0"
    });
    assert_eq!(digest(&primary), before);
}

#[test]
fn a_large_batch_gives_the_same_value_as_small_ones() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    // The batch changes most words of the filter, and then makes it grow.
    run(
        &mut client,
        "CONFIG SET command-timeout 0; BF.RESERVE one 1e-100 12000; BF.MADD one<11000| x#>; COPY one many; BF.MADD one<1100| #>",
    ).assert_no_error();
    let adds: Vec<_> = (0..1100)
        .map(|item| words(&format!("BF.ADD many {item}")))
        .collect();
    client.run_all(&adds);
    assert!(run(&mut client, "DUMP one") == run(&mut client, "DUMP many"));
}

#[test]
fn filters_and_sketches_stay_near_maxmemory() {
    let server = Launch::eagledb().option("maxmemory", "50mb").start();
    let mut client = server.client();
    for line in [
        "BF.RESERVE x 0.001 300000000",
        "CF.RESERVE x 300000000",
        "CMS.INITBYDIM x 800000000 5",
        "TOPK.RESERVE x 1 100000000 5 0.9",
    ] {
        assert!(
            run(&mut client, line)
                .expect_error()
                .contains("Insufficient memory"),
            "{line}"
        );
    }
    let scaled = run(
        &mut client,
        "BF.INSERT x CAPACITY 2000 EXPANSION 32768 ITEMS<3000| #>",
    );
    assert!(scaled.expect_error().starts_with("OOM"));
    // Each of these fits, but not both.
    run(&mut client, "BF.RESERVE a 0.001 24000000; COPY a b").assert_no_error();
    let replies = run(
        &mut client,
        "MULTI; BF.MADD a<1000| #>; BF.MADD b<1000| #>; EXEC",
    );
    assert!(replies.expect_error().contains("OOM"));
    assert_eq!(run(&mut client, "BF.CARD a").int(), 0);
    assert_eq!(run(&mut client, "BF.MADD a<1000| #>").items().len(), 1000);
    assert!(
        run(&mut client, "BF.MADD b<1000| #>")
            .expect_error()
            .starts_with("OOM")
    );
    assert_eq!(run(&mut client, "BF.CARD b").int(), 0);
    assert!(client.info_number("memory", "used_memory").unwrap() < 60 << 20);
}

#[test]
fn a_nearly_empty_filter_is_saved_in_few_bytes() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    run(
        &mut client,
        "BF.RESERVE b 0.001 3000000; BF.MADD b x y; SAVE",
    )
    .assert_ok();
    assert!(server.dir().join("dump.rdb").metadata().unwrap().len() < 70_000);
    let before = digest(&server);
    let payload = run(&mut client, "DEBUG RELOAD; DUMP b");
    let payload = payload.bytes().unwrap();
    assert!(payload.len() < 70_000);
    client
        .call(&[b"RESTORE", &b"b"[..], b"0", payload, b"REPLACE"])
        .assert_ok();
    assert_eq!(digest(&server), before);
}

#[test]
fn a_table_is_loaded_in_pieces() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    run(
        &mut client,
        "CMS.INITBYDIM c 4000000 2; CMS.INCRBY c x 7; SAVE",
    )
    .assert_ok();
    assert!(
        memory::growth(&server, || run(&mut client, "DEBUG RELOAD NOSAVE")
            .assert_ok())
            < 16 << 20
    );
    assert_eq!(run(&mut client, "CMS.QUERY c x").items()[0].int(), 7);
}

#[test]
fn the_budget_does_not_stop_a_writer_that_hands_its_key_to_a_snapshot() {
    let server = Launch::eagledb()
        .option("rdb-key-save-delay", "100000")
        .start();
    let mut client = server.client();
    // The slot of `b` comes first, and keeps the snapshot busy.
    run(
        &mut client,
        "MSET<5| {b}# x>; TOPK.RESERVE t 100000; CONFIG SET command-max-memory 1",
    )
    .assert_ok();
    let before = digest(&server);
    let expelled = run(
        &mut client,
        "BGSAVE; EVAL return(redis.call('TOPK.ADD','t','x')) 0",
    );
    assert!(expelled.items()[0].is_nil());
    wait_saved(&mut client);
    run(&mut client, "DEBUG RELOAD NOSAVE").assert_ok();
    assert_eq!(digest(&server), before);
}

fn wait_saved(client: &mut Client) {
    wait_until("the snapshot", LONG, || {
        client.info("rdb_bgsave_in_progress") == "0"
    });
}

#[test]
fn a_slow_command_stops_neither_other_slots_during_bgsave_nor_sigterm() {
    let mut server = Launch::eagledb()
        .option("worker-threads", "2")
        .option("save", "3600 1")
        .start();
    let mut client = server.client();
    let _slow = hold_slot(&server);
    let _saver = begin(&server, "BGSAVE");
    wait_until("the snapshot to begin", LONG, || {
        client.info("rdb_bgsave_in_progress") == "1"
    });
    for count in 1..=500 {
        assert_eq!(run(&mut client, "MSET c 1 d 1; INCR b").int(), count);
    }
    assert!(server.stop().success());
    server.start();
    assert_eq!(run(&mut server.client(), "GET b").text(), "500");
    assert!(run(&mut server.client(), "TOPK.LIST t").items().is_empty());
}

#[test]
fn the_writes_that_wait_for_a_slow_replica_stay_out_of_memory() {
    let launch = || Launch::eagledb().option("repl-diskless-sync-delay", "0");
    let (primary, replica) = (launch().start(), launch().start());
    follow(&replica, &primary);
    let mut client = primary.client();
    run(&mut client, "CONFIG SET maxmemory 64mb").assert_ok();
    replica.signal(Signal::STOP);
    let growth = memory::growth(&primary, || {
        for number in 0..300 {
            run(&mut client, &format!("RPUSH l {number}; SET s <500000|x>")).assert_ok();
        }
    });
    replica.signal(Signal::CONT);
    assert!(growth < 80 << 20, "{growth} bytes");
    assert_same(&primary, &replica);
    assert_eq!(client.info("sync_full"), "1");
}
