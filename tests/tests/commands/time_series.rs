//! The commands for time series: replies, the index of labels, and rules across slots.

use eagledb_tests::inputs::input;
use eagledb_tests::pages::{Page, Reader};
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Client, Launch, Reply, preset};

/// Runs requests that are separated by semicolons, and returns the last reply.
fn run(client: &mut Client, lines: &str) -> String {
    let replies: Vec<_> = lines
        .split("; ")
        .map(|line| client.call(&line.split(' ').collect::<Vec<_>>()))
        .collect();
    format!("{:?}", replies[replies.len() - 1])
}

/// `tests/lab/modules/compare_series.py` has recorded the cases beside the module.
#[test]
fn replies_are_those_of_redistimeseries() {
    let server = Launch::eagledb().option("dialect", "redis-8.0").start();
    let mut client = server.client();
    let cases =
        std::fs::read_to_string(input("tests/cases/time_series")).expect("the cases are there");
    assert!(cases.lines().count() > 1000);
    for line in cases.lines() {
        let (protocol, request, reply): (u8, Vec<String>, String) =
            serde_json::from_str(line).expect("a case");
        if request == ["FLUSHALL"] {
            must_run(&mut client, &format!("HELLO {protocol}"));
        }
        assert_eq!(
            client.call(&request),
            Reply::read(&mut reply.as_bytes()).expect("a reply"),
            "{line}"
        );
    }
}

#[test]
fn the_examples_of_the_manual_say_what_it_says() {
    let server = preset::eagledb().start();
    let mut reader = Reader::new(&[], &[]);
    reader.replace("redis-cli", format!("redis-cli -p {}", server.port()));
    reader.follow(&Page("time-series.md").block("use time series"));
}

#[test]
fn queries_follow_every_change_of_keys() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    let first = "TS.CREATE a LABELS x 1; MULTI; TS.CREATE b LABELS x 1; TS.QUERYINDEX x=1; EXEC";
    assert_eq!(run(&mut client, first), r#"[+OK, ["a", "b"]]"#);
    for (change, due) in [
        ("MOVE b 1", "a"),
        ("SWAPDB 0 1", "b"),
        ("COPY b c; RENAME b d", "cd"),
        ("SET c text", "d"),
        (
            "TS.CREATE e; TS.ALTER e LABELS x 1; TS.ALTER d LABELS x 2",
            "e",
        ),
        ("DEBUG RELOAD", "e"),
        ("PEXPIREAT e 1", ""),
        ("SELECT 1", "a"),
        ("FLUSHALL", ""),
    ] {
        run(&mut client, change);
        for query in [
            "TS.QUERYINDEX x=1",
            "EVAL return(redis.call('TS.QUERYINDEX','x=1')) 0",
        ] {
            let found: String = must(&mut client, query)
                .items()
                .iter()
                .map(Reply::text)
                .collect();
            assert_eq!(found, due, "{change}");
        }
    }
    // So many new labels make the index start again.
    let labels: String = (0..35_000).map(|number| format!(" n {number}")).collect();
    let churn = format!("TS.CREATE a LABELS x 1{labels}; RENAME a b; TS.QUERYINDEX x=1");
    assert_eq!(run(&mut client, &churn), r#"["b"]"#);
}

#[test]
fn directives_give_defaults_and_rules_raise_events() {
    let server = Launch::eagledb()
        .option("notify-keyspace-events", "Ed")
        .start();
    let (mut client, mut listener) = (server.client(), server.client());
    for setting in [
        "ts-chunk-size-bytes 49",
        "ts-compaction-policy avg:0:1s",
        "ts-compaction-policy mean:1s:1s",
        "ts-ignore-max-val-diff -1",
    ] {
        assert!(
            run(&mut client, &format!("CONFIG SET {setting}")).starts_with("-ERR"),
            "{setting}"
        );
    }
    must_run(
        &mut client,
        "CONFIG SET ts-compaction-policy max:1s:0;sum:1M:1d:5m ts-duplicate-policy sum",
    );
    must_run(&mut listener, "SUBSCRIBE __keyevent@0__:ts.add:dest");
    let found = run(
        &mut client,
        "TS.ADD k 7 1 LABELS a b; TS.ADD k 7 2; TS.ADD k 1000 9; TS.MGET FILTER a=b aggregation!=",
    );
    assert_eq!(
        found,
        r#"[["k_MAX_1000", [], [:0, +3]], ["k_SUM_60000_5", [], []]]"#
    );
    assert_eq!(
        listener.receive().expect("an event").items()[2].text(),
        "k_MAX_1000"
    );
    assert!(run(&mut client, "TS.PIECE k 1 x").starts_with("-ERR only a slot migration"));
}

/// Each client's target is in the slot of the other's source, so each needs the lock that the other holds.
#[test]
fn rules_that_cross_lose_no_bucket() {
    let server = Launch::eagledb().start();
    std::thread::scope(|threads| {
        for (source, target) in [("{a}s", "{b}t"), ("{b}s", "{a}t")] {
            let mut client = server.client();
            threads.spawn(move || {
                run(&mut client, &format!("TS.CREATE {source}; TS.CREATE {target} LABELS of {source}; TS.CREATERULE {source} {target} AGGREGATION sum 1"));
                for round in 0..60 {
                    let samples: String = (0..20).map(|step| format!(" {source} {} 1", 20 * round + step)).collect();
                    let ways = [
                        format!("TS.MADD{samples}"),
                        format!("MULTI; TS.MADD{samples}; EXEC"),
                        format!("EVAL return(redis.call('TS.MADD',unpack(ARGV))) 1 {source}{samples}"),
                    ];
                    run(&mut client, &ways[round % 3]);
                    let found = run(&mut client, &format!("TS.MRANGE - + LATEST AGGREGATION sum 9999 FILTER of={source}"));
                    assert_eq!(found, format!(r#"[["{target}", [], [[:0, +{}]]]]"#, 20 * round + 20));
                }
            });
        }
    });
}

#[test]
fn rules_and_queries_by_label_keep_series_from_eviction() {
    let server = Launch::eagledb()
        .option("maxmemory-policy", "allkeys-lfu")
        .start();
    let mut client = server.client();
    must_run(&mut client, "CONFIG SET lfu-log-factor 0 lfu-decay-time 0");
    run(
        &mut client,
        "TS.CREATE s; TS.CREATE t LABELS a b; TS.CREATERULE s t AGGREGATION sum 5; TS.MADD s 0 1 s 5 1",
    );
    for (line, is_use) in [
        ("TS.ADD s 10 1", true),
        ("TS.MGET FILTER a=b", true),
        ("TS.MRANGE - + FILTER a=b", true),
        ("TS.QUERYINDEX a=b", false),
    ] {
        let before = must(&mut client, "OBJECT FREQ t").int();
        must_run(&mut client, line);
        assert_eq!(
            must(&mut client, "OBJECT FREQ t").int() > before,
            is_use,
            "{line}"
        );
    }
}

#[test]
fn a_transaction_runs_whole_although_another_client_holds_the_destination_of_a_rule() {
    let launch = Launch::eagledb()
        .option("worker-threads", "4")
        .on_all_threads();
    let server = launch.option("busy-reply-threshold", "0").start();
    let [mut client, mut holder] = [server.client(), server.client()];
    run(
        &mut client,
        "SELECT 1; TS.ADD raw 1 1; TS.CREATE sums; TS.CREATERULE raw sums AGGREGATION sum 10; TS.ADD raw 2 1; SELECT 0",
    );
    // It holds the slot for longer than a transaction waits.
    let script = "redis.log(redis.LOG_WARNING, 'holding') local began = redis.call('TIME')[1]
        repeat until redis.call('TIME')[1] - began > 2";
    holder.send(&["EVAL", script, "1", "sums"]).unwrap();
    holder.flush().unwrap();
    eagledb_tests::wait_until("the script", eagledb_tests::replicas::LONG, || {
        server.log().contains("holding")
    });
    assert_eq!(
        run(
            &mut client,
            "MULTI; SELECT 1; INCR n; TS.ADD raw 11 1; EXEC"
        ),
        "[+OK, :1, :11]"
    );
}

#[test]
fn the_destination_of_a_rule_ignores_no_bucket() {
    let server = Launch::eagledb().start();
    let lines = "TS.CREATE raw; TS.CREATE sums DUPLICATE_POLICY last IGNORE 100 5; TS.CREATERULE raw sums AGGREGATION sum 10; \
                 TS.MADD raw 1 1 raw 11 2 raw 21 3; TS.RANGE sums - +";
    assert_eq!(run(&mut server.client(), lines), "[[:0, +1], [:10, +2]]");
}

/// A query locks the slots of its candidates. So it would wait for the slow command if the index still named a key of that slot.
#[test]
fn the_index_forgets_labels_that_a_series_has_lost() {
    let server = Launch::eagledb().option("worker-threads", "2").start();
    let mut client = server.client();
    let names = |client: &mut Client, filter| client.call(&["TS.QUERYINDEX", filter]).items().len();
    for number in 0..300 {
        must_run(
            &mut client,
            &format!("TS.CREATE {{t}}{number} LABELS a old"),
        );
    }
    assert_eq!(names(&mut client, "a=old"), 300);
    run(
        &mut client,
        "TS.CREATE kept LABELS a old; TS.CREATE {t}replaced LABELS b old; DEL {t}replaced; TS.CREATE {t}replaced",
    );
    assert_eq!(
        (names(&mut client, "a=old"), names(&mut client, "b=old")),
        (301, 0)
    );
    // Neither a label that comes back nor a series of another database takes the entry away.
    run(
        &mut client,
        "MULTI; TS.ALTER kept LABELS a new; TS.QUERYINDEX a=old; TS.ALTER kept LABELS a old; EXEC",
    );
    run(
        &mut client,
        "COPY kept kept DB 1; SELECT 1; TS.ALTER kept LABELS a new; TS.QUERYINDEX a=old; SELECT 0",
    );
    for number in 0..300 {
        must_run(&mut client, &format!("TS.ALTER {{t}}{number} LABELS a new"));
    }
    assert_eq!(names(&mut client, "a=new"), 300);
    let _slow = eagledb_tests::extremes::hold_slot(&server);
    assert_eq!(
        (names(&mut client, "a=old"), names(&mut client, "b=old")),
        (1, 0)
    );
}
