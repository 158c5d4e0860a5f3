//! Time series through crashes, files, replicas and a full pool.

use eagledb_tests::replicas::{LONG, assert_same, follow};
use eagledb_tests::server::check_pool;
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Client, Launch, wait_until};
use std::ops::Range;

fn samples(times: Range<i64>) -> String {
    times.fold("TS.MADD".to_owned(), |line, time| {
        line + &format!(" k {time} {}", (time as f64).sin())
    })
}

fn assert_target_fits(client: &mut Client) {
    assert_eq!(
        must(client, "TS.RANGE k_SUM_7 - + LATEST"),
        must(client, "TS.RANGE k - + AGGREGATION sum 7")
    );
}

#[test]
fn samples_rules_and_labels_survive_kill_9() {
    let mut server = Launch::eagledb()
        .option("ts-compaction-policy", "sum:7m:0")
        .start();
    let pool = server.pool_path().expect("a pool");
    must_run(&mut server.client(), "TS.ADD k 0 0 LABELS a b");
    let mut count = 1;
    for _ in 0..3 {
        let mut client = server.client();
        for start in (count..).step_by(100).take(20) {
            client
                .send(&samples(start..start + 100).split(' ').collect::<Vec<_>>())
                .expect("sent");
        }
        assert_eq!(client.receive().expect("a reply").error(), None);
        server.kill9();
        check_pool(&pool);
        server.start();
        let mut client = server.client();
        let found = must(&mut client, "TS.INFO k").items()[1].int();
        assert!(found > count && found % 100 == 1, "{found}");
        assert_target_fits(&mut client);
        assert_eq!(must(&mut client, "TS.QUERYINDEX a=b").items().len(), 2);
        count = found;
    }
}

#[test]
fn replicas_and_files_need_neither_the_clock_nor_the_defaults() {
    let launch = Launch::eagledb()
        .option("appendonly", "yes")
        .option("aof-use-rdb-preamble", "no");
    let (primary, replica) = (
        launch.option("repl-diskless-sync-delay", "0").start(),
        Launch::eagledb().option("dialect", "valkey-9.1").start(),
    );
    let mut client = primary.client();
    must_run(
        &mut client,
        "CONFIG SET ts-compaction-policy sum:7m:0;twa:9m:1s ts-duplicate-policy max ts-chunk-size-bytes 128",
    );
    must_run(&mut client, "TS.ADD k 0 0 LABELS a b");
    must_run(&mut client, &samples(1..8000));
    assert_eq!(
        must(&mut replica.client(), "TS.QUERYINDEX a=b")
            .items()
            .len(),
        0
    );
    follow(&replica, &primary);
    assert_same(&primary, &replica);
    for line in [
        "RENAME k_TWA_9 curve",
        &samples(7990..8050),
        "TS.DEL k 100 5000",
        "TS.ADD now * 1",
        "TS.MADD now * 2 none 1 1 k 3 9",
        "TS.INCRBY counter 1",
        "TS.DECRBY counter 3 TIMESTAMP *",
        "CONFIG SET ts-compaction-policy min:1s:0 ts-duplicate-policy block",
    ] {
        // Some items of a request are refused on purpose.
        let _ = must(&mut client, line);
    }
    assert_same(&primary, &replica);
    assert_target_fits(&mut replica.client());
    assert_eq!(
        must(&mut replica.client(), "TS.QUERYINDEX a=b")
            .items()
            .len(),
        3
    );
    let due = must(&mut client, "DEBUG DIGEST");
    for way in [
        "DEBUG LOADAOF",
        "BGREWRITEAOF",
        "DEBUG LOADAOF",
        "DEBUG RELOAD",
    ] {
        must_run(&mut client, way);
        wait_until("the rewrite", LONG, || {
            client.info("aof_rewrite_in_progress") == "0"
                && client.info("aof_rewrite_scheduled") == "0"
        });
        assert_eq!(must(&mut client, "DEBUG DIGEST"), due, "{way}");
    }
}

#[test]
fn a_full_pool_refuses_samples_together_with_their_buckets() {
    let server = Launch::eagledb()
        .option("pool-size", "64mb")
        .option("ts-compaction-policy", "sum:7m:0")
        .start();
    let mut client = server.client();
    must_run(&mut client, "TS.ADD k 0 0");
    must_run(&mut client, &samples(1..10_000));
    (0..).find(|copy: &u32| {
        client
            .call(&["COPY", "k", &copy.to_string()])
            .error()
            .is_some()
    });
    let refused = (10_000..).step_by(1000).find(|start| {
        client
            .call(&samples(*start..start + 1000).split(' ').collect::<Vec<_>>())
            .error()
            .is_some()
    });
    assert_eq!(
        Some(must(&mut client, "TS.INFO k").items()[1].int()),
        refused
    );
    assert_target_fits(&mut client);
    assert_eq!(must(&mut client, "TS.DEL k 10 9009").int(), 9000);
    assert_target_fits(&mut client);
}

#[test]
fn a_series_is_written_in_the_oldest_version_that_holds_it() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    must_run(&mut client, "TS.CREATE sums");
    must_run(&mut client, "TS.CREATE counts");
    for (line, version) in [
        ("TS.CREATE k", 7),
        ("TS.CREATERULE k sums AGGREGATION sum 10", 7),
        ("TS.ADD k 1 1", 7),
        ("TS.ADD k 11 nan", 9),
        ("TS.ADD k 12 2", 7),
        ("TS.ALTER k IGNORE 1 1", 8),
        ("TS.CREATERULE k counts AGGREGATION countall 10", 9),
    ] {
        must_run(&mut client, line);
        // The version ends the module type ID.
        assert_eq!(
            must(&mut client, "DUMP k").bytes().unwrap()[9],
            version,
            "{line}"
        );
        let before = must(&mut client, "DEBUG DIGEST");
        must_run(&mut client, "DEBUG RELOAD");
        assert_eq!(must(&mut client, "DEBUG DIGEST"), before, "{line}");
    }
}
