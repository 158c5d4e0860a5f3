//! Vector sets: replies and payloads beside Redis, and searches amid writes.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use eagledb_tests::inputs::input;
use eagledb_tests::pages::{Page, Reader};
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::vector_sets::{
    addition, assert_searchable, changes, fill, graph, run, texts, vector,
};
use eagledb_tests::{Client, Launch, Peer, Reply, preset};

#[test]
fn the_examples_of_the_manual_say_what_it_says() {
    let server = preset::eagledb().start();
    let mut reader = Reader::new(&[], &[]);
    reader.replace("redis-cli", format!("redis-cli -p {}", server.port()));
    reader.follow(&Page("vector-sets.md").block("use vector sets"));
}

#[test]
fn replies_are_those_of_redis() {
    let Some(redis) = Peer::Redis88.launch() else {
        return;
    };
    let servers = [Launch::eagledb().start(), redis.start()];
    let mut clients = servers.each_ref().map(|server| server.client());
    let cases =
        std::fs::read_to_string(input("tests/cases/vector_sets")).expect("the cases are there");
    for protocol in [2, 3] {
        for client in &mut clients {
            run(client, [format!("HELLO {protocol}"), "FLUSHALL".into()]);
        }
        for line in cases
            .lines()
            .filter(|line| !line.starts_with('#'))
            .flat_map(|line| line.split("; "))
        {
            let [ours, theirs] = clients.each_mut().map(|client| {
                match client.call(&Vec::from_iter(line.split(' '))) {
                    // Redis names these commands in capitals.
                    Reply::Error(text) if text.starts_with(b"ERR wrong number") => {
                        Reply::Error(text.to_ascii_lowercase())
                    }
                    reply => reply,
                }
            });
            assert_eq!(ours, theirs, "{line}");
        }
    }
}

fn copy(from: &mut Client, to: &mut Client) {
    let payload = must(from, "DUMP k");
    to.call(&[
        b"RESTORE",
        &b"k"[..],
        b"0",
        payload.bytes().expect("a payload"),
        b"REPLACE",
    ])
    .assert_ok();
    let reads =
        || (0..200).flat_map(|name| [format!("VEMB k {name} RAW"), format!("VGETATTR k {name}")]);
    assert_eq!(run(to, reads()), run(from, reads()));
}

#[test]
fn a_payload_goes_to_redis_changes_there_and_comes_back() {
    let server = Launch::eagledb().start();
    let mut ours = server.client();
    for redis in [Peer::Redis80, Peer::Redis88]
        .into_iter()
        .filter_map(|peer| peer.launch())
    {
        let redis = redis.start();
        let mut theirs = redis.client();
        for (plain, variant) in [
            ("", ""),
            (" M ", " NOQUANT M "),
            (" M ", " BIN M "),
            ("VALUES", "REDUCE 4 VALUES"),
        ] {
            let vary = |line: String| line.replace(plain, variant);
            must_run(&mut ours, "DEL k");
            run(
                &mut ours,
                (0..150).map(|name| vary(addition("k", name, name))),
            );
            copy(&mut ours, &mut theirs);
            assert_eq!(graph(&mut theirs, "k"), graph(&mut ours, "k"));
            run(&mut theirs, changes("k", 0..60).map(vary));
            copy(&mut theirs, &mut ours);
            run(&mut ours, changes("k", 60..100).map(vary));
            // Six bits have too many ties for a recall.
            if !variant.contains("BIN") {
                assert_searchable(&mut ours, "k");
            }
            copy(&mut ours, &mut theirs);
        }
    }
}

#[test]
fn a_set_stays_searchable_while_it_is_emptied() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    fill(&mut client, "k", 0..1100);
    let filtered = must(&mut client, "VSIM k ELE 5 FILTER .n%200==7");
    assert_eq!(
        texts(&filtered),
        (7..1100)
            .step_by(200)
            .map(|name| name.to_string())
            .collect()
    );
    assert!(
        must(&mut client, "VSIM k ELE 5 FILTER .n%200==7 FILTER-EF 3")
            .items()
            .len()
            < 6
    );
    for names in [0..600, 600..1000, 1000..1100] {
        assert_searchable(&mut client, "k");
        run(&mut client, names.map(|name| format!("VREM k {name}")));
    }
    assert_eq!(must(&mut client, "EXISTS k").int(), 0);
}

/// A filter that every element passes, and whose length makes a search long.
fn long_filter() -> String {
    format!("FILTER '{}'", "x".repeat(50_000))
}

/// Each transaction adds an element at the sought vector and removes it again, and renumbers others.
#[test]
fn searches_amid_transactions_find_only_committed_elements() {
    let server = Launch::eagledb().start();
    let (mut writer, is_done) = (server.client(), AtomicBool::new(false));
    fill(&mut writer, "k", 0..150);
    let search = format!("VSIM k {}", vector(999));
    let due = texts(&must(&mut writer, &format!("{search} TRUTH")));
    let readers = [
        "EF 20".into(),
        "TRUTH".into(),
        format!("TRUTH {}", long_filter()),
    ]
    .map(|way| (server.client(), way));
    std::thread::scope(|scope| {
        let (search, due, is_done) = (&search, &due, &is_done);
        scope.spawn(move || {
            let others = (0..150)
                .cycle()
                .filter(|name| !due.contains(&name.to_string()));
            for name in others.take_while(|_| !is_done.load(Relaxed)) {
                let steps = [
                    format!("VREM k {name}"),
                    addition("k", 999, 999),
                    addition("k", name, name),
                    "VREM k 999".into(),
                ];
                run(
                    &mut writer,
                    ["MULTI".into()]
                        .into_iter()
                        .chain(steps)
                        .chain(["EXEC".into()]),
                );
            }
        });
        let readers = readers.map(|(mut client, way)| {
            scope.spawn(move || {
                for _ in 0..150 {
                    let found = texts(&must(&mut client, &format!("{search} {way}")));
                    assert!(found.len() == 10 && !found.contains("999"), "{found:?}");
                    assert!(way == "EF 20" || found == *due, "{found:?}");
                }
            })
        });
        let outcomes = readers.map(|reader| reader.join().is_ok());
        is_done.store(true, Relaxed);
        assert_eq!(outcomes, [true; 3]);
    });
}

#[test]
fn a_long_search_holds_up_no_writer() {
    let server = Launch::eagledb().option("worker-threads", "1").start();
    let (mut writer, mut reader) = (server.client(), server.client());
    fill(&mut writer, "k", 0..200);
    // Each element takes four million comparisons, and fails.
    let attributes = format!("{{\"l\":[{}0]}}", "0,".repeat(4000));
    run(
        &mut writer,
        (0..200).map(|name| format!("VSETATTR k {name} {attributes}")),
    );
    reader
        .send(&[
            "VSIM",
            "k",
            "ELE",
            "1",
            "TRUTH",
            "FILTER",
            &["1 in .l"; 1000].join(" or "),
        ])
        .expect("sent");
    reader.flush().expect("sent");
    eagledb_tests::wait_until("the search", eagledb_tests::replicas::LONG, || {
        writer.info("keyspace_hits") == "1"
    });
    run(&mut writer, changes("k", 0..4));
    assert!(
        !reader
            .has_reply_within(std::time::Duration::from_millis(1))
            .expect("connected")
    );
}

#[test]
fn a_search_on_another_thread_is_in_the_slow_log() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    fill(&mut client, "k", 0..150);
    must_run(&mut client, "CONFIG SET slowlog-log-slower-than 1");
    must_run(&mut client, "SLOWLOG RESET");
    let filter = format!("'{}'", "x".repeat(500_000));
    client
        .call(&["VSIM", "k", "ELE", "1", "TRUTH", "FILTER", &filter])
        .assert_no_error();
    let log = must(&mut client, "SLOWLOG GET 2");
    // One entry is for the attempt on the client's thread.
    for entry in log.items() {
        assert_eq!(entry.items()[3].items()[0].text(), "VSIM");
    }
}

#[test]
fn a_transaction_searches_its_own_changes() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    fill(&mut client, "k", 0..30);
    let lines = [
        "MULTI".into(),
        addition("k", 99, 99),
        format!("VSIM k ELE 99 COUNT 30 {}", long_filter()),
        "EXEC".into(),
    ];
    assert_eq!(
        run(&mut client, lines)[3].items()[1].items()[0].text(),
        "99"
    );
}

#[test]
fn limits_are_named() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    fill(&mut client, "k", 0..1);
    for (line, part) in [
        ("VADD n VALUES 1 inf a", "invalid vector"),
        (
            &format!("VADD n REDUCE 5000 FP32 {} a", "aaaa".repeat(5000)),
            "exceeds 16777216",
        ),
        (
            &format!("VSIM k ELE 0 FILTER {}", "(".repeat(999)),
            "128 levels",
        ),
        ("VRANDMEMBER k -9000000000", "maximum size"),
        ("VSET.PIECE k 1,16,1,0  a 123456789  0", "other settings"),
        ("VSET.PIECE n 1,16,2,0  a 123456789  0", "invalid vector"),
        ("VSET.PIECE n 1,16,1,0  a 123456789  2 b", "syntax"),
    ] {
        let error = client.call(&Vec::from_iter(line.split(' '))).expect_error();
        assert!(error.contains(part), "{error}");
    }
}
