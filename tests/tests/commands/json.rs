//! The commands for JSON documents: replies, sizes, and the features that every type has.

use eagledb_tests::inputs::input;
use eagledb_tests::json::{RECORD, records};
use eagledb_tests::pages::{Page, Reader};
use eagledb_tests::{Client, Launch, Reply, preset};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

fn call(client: &mut Client, line: &str) -> Reply {
    client.call(&line.split(' ').collect::<Vec<_>>())
}

#[track_caller]
fn assert_replies(client: &mut Client, cases: &[(&str, &str)]) {
    for (line, wanted) in cases {
        let found = format!("{:?}", call(client, line)).replace('\\', "");
        assert_eq!(found, *wanted, "{line}");
    }
}

/// Replays a file of `tests/cases/json`, which `tests/lab/modules/compare_json.py` has recorded beside a module. A line has the
/// protocol version, a document, a request, its reply, and the replies that show the state afterwards.
fn replay(dialect: &str) {
    let server = Launch::eagledb().option("dialect", dialect).start();
    let mut client = server.client();
    call(&mut client, "SET text plain").assert_ok();
    let path = input("tests/cases/json").join(dialect);
    let cases = std::fs::read_to_string(path).expect("the cases are there");
    assert!(cases.lines().count() > 300);
    for line in cases.lines() {
        let (protocol, document, request, reply, state): (u8, String, Vec<String>, String, String) =
            serde_json::from_str(line).expect("a case");
        let protocol = protocol.to_string();
        let replies = client.pipeline(&[
            vec!["HELLO", &protocol],
            vec!["DEL", "k", "none"],
            vec!["JSON.SET", "k", "$", &document],
            vec!["EXPIRE", "k", "1000"],
            request.iter().map(String::as_str).collect(),
            vec!["JSON.GET", "k"],
            vec!["JSON.GET", "none"],
            vec!["PERSIST", "k"],
        ]);
        let wanted = reply + &state;
        let mut wanted = wanted.as_bytes();
        for found in &replies[4..] {
            assert_eq!(*found, Reply::read(&mut wanted).expect("a reply"), "{line}");
        }
    }
}

#[test]
fn replies_are_those_of_redisjson() {
    replay("redis-8.0");
}

#[test]
fn replies_are_those_of_valkey_json() {
    replay("valkey-9.1");
}

#[test]
fn the_examples_of_the_manual_say_what_it_says() {
    let server = preset::eagledb().start();
    let mut reader = Reader::new(&[], &[]);
    reader.replace("redis-cli", format!("redis-cli -p {}", server.port()));
    reader.follow(&Page("json.md").block("use documents"));
}

#[test]
fn the_module_has_the_name_of_the_dialect() {
    for (dialect, name, version) in [
        ("redis-7.0", "ReJSON", 80800),
        ("valkey-9.1", "json", 10002),
    ] {
        let server = Launch::eagledb().option("dialect", dialect).start();
        let mut client = server.client();
        let listed = format!("{:?}", call(&mut client, "MODULE LIST"));
        let row = format!(r#"["name", "{name}", "ver", :{version}, "path", "", "args", []]"#);
        assert!(listed.contains(&row), "{listed}");
        let info = call(&mut client, "INFO modules").text();
        let line = format!(
            "module:name={name},ver={version},api=1,filters=0,usedby=[],using=[],options=[]\r\n"
        );
        assert!(info.contains(&line), "{info}");
        let commands = call(&mut client, &format!("COMMAND LIST FILTERBY MODULE {name}"));
        assert_eq!(commands, call(&mut client, "ACL CAT json"));
        assert!(commands.items().len() > 25);
    }
}

#[test]
fn a_document_takes_about_as_many_bytes_as_its_text_and_an_embedding_far_fewer() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    // A key's share of its slot's table is small if the slot has many keys.
    client.run_all(&Vec::from_iter(
        (0..100).map(|number| vec!["INCR".to_owned(), format!("{{user}}:{number}")]),
    ));
    let mut usage = |text: &str| {
        client
            .call(&["JSON.SET", "{user}:12345", "$", text])
            .assert_ok();
        assert!(call(&mut client, "JSON.GET {user}:12345").text() == text);
        call(&mut client, "MEMORY USAGE {user}:12345").int() as usize
    };
    assert_eq!(RECORD.len(), 295);
    let record = usage(RECORD);
    // Python prints a 32-bit float with the digits of a double; most other languages print its shortest text.
    let mut rng = SmallRng::seed_from_u64(45);
    let floats: Vec<f32> = (0..768).map(|_| rng.random_range(0.001..0.2)).collect();
    let prints: [fn(&f32) -> String; 2] = [|float| f64::from(*float).to_string(), f32::to_string];
    let embeddings = prints.map(|print| {
        let numbers: Vec<String> = floats.iter().map(print).collect();
        let words = "words ".repeat(40);
        usage(&format!(
            r#"{{"text":"{words}","vector":[{}]}}"#,
            numbers.join(",")
        ))
    });
    let text = records(500);
    let large = usage(&text);
    println!(
        "record {record}, embeddings {embeddings:?}, {large} for a text of {}",
        text.len()
    );
    assert!(record <= 310, "{record}");
    assert!(embeddings.iter().all(|bytes| (3072..=3600).contains(bytes)));
    assert!((text.len() / 2..text.len()).contains(&large), "{large}");
}

#[test]
fn documents_work_in_transactions_and_scripts_and_under_rights() {
    let server = Launch::eagledb().start();
    let (mut client, mut other) = (server.client(), server.client());
    // This document has several pieces, so its readers lock.
    client
        .call(&["JSON.SET", "k", "$", &records(50)])
        .assert_ok();
    assert_replies(
        &mut client,
        &[
            ("TYPE k", "+ReJSON-RL"),
            (
                "EVAL return(redis.call('JSON.NUMINCRBY',KEYS[1],'$.map.m7.age',1)) 1 k",
                r#""[35]""#,
            ),
            (
                "EVAL_RO return(redis.call('JSON.GET',KEYS[1],'$.map.m7.age')) 1 k",
                r#""[35]""#,
            ),
            (
                "EVAL return(redis.call('JSON.ARRLEN','k','.list')) 0",
                ":50",
            ),
            (
                "JSON.MSET new $ 1 k $.map.m7.age 1 k $.list [",
                "-EOF while parsing a list at line 1 column 1",
            ),
            ("JSON.MGET k new $.map.m7.age", r#"["[35]", $-1]"#),
            ("WATCH k", "+OK"),
        ],
    );
    call(&mut other, "JSON.SET k $.list[49].age 1").assert_ok();
    assert_replies(
        &mut client,
        &[
            ("MULTI", "+OK"),
            ("JSON.DEL k", "+QUEUED"),
            ("EXEC", "*-1"),
            ("MULTI", "+OK"),
            ("JSON.ARRTRIM k $.list 49 49", "+QUEUED"),
            ("JSON.GET k $.list[*].age", "+QUEUED"),
            ("EXEC", r#"[[:1], "[1]"]"#),
            ("ACL SETUSER app on nopass ~k +@json -@write", "+OK"),
            ("AUTH app any", "+OK"),
            ("JSON.OBJLEN k", ":2"),
        ],
    );
    for line in [
        "JSON.DEL k",
        "JSON.MGET k other $",
        "JSON.DEBUG MEMORY other",
        "GET k",
    ] {
        assert!(
            call(&mut client, line).expect_error().starts_with("NOPERM"),
            "{line}"
        );
    }
}

#[test]
fn a_change_raises_an_event_and_invalidates_caches() {
    for (dialect, classes) in [("redis-8.0", "Ed"), ("valkey-9.1", "Eg")] {
        let launch = Launch::eagledb().option("dialect", dialect);
        let server = launch.option("notify-keyspace-events", classes).start();
        let [mut writer, mut listener, mut cache] = [(); 3].map(|()| server.client());
        call(&mut listener, "PSUBSCRIBE __keyevent*").assert_no_error();
        call(&mut cache, "HELLO 3").assert_no_error();
        call(&mut cache, "CLIENT TRACKING ON").assert_ok();
        for (request, event) in [
            (&["JSON.SET", "k", "$", &records(50)][..], "json.set"),
            (
                &["JSON.NUMINCRBY", "k", "$.list[30].age", "1"],
                "json.numincrby",
            ),
            (&["JSON.FORGET", "k", "$.map"], "json.del"),
        ] {
            call(&mut cache, "JSON.GET k $.list[30].age").assert_no_error();
            assert_eq!(writer.call(request).error(), None);
            assert_eq!(
                listener.message()[2..],
                [format!("__keyevent@0__:{event}"), "k".to_owned()]
            );
            let told = cache.receive().expect("an invalidation");
            assert_eq!(format!("{told:?}"), r#">["invalidate", ["k"]]"#);
        }
    }
}

/// Each write keeps the sum of two numbers, and the document changes between one piece and many.
#[test]
fn readers_on_other_threads_see_whole_changes() {
    let server = Launch::eagledb().on_all_threads().start();
    let mut writer = server.client();
    call(&mut writer, r#"JSON.SET k $ {"a":0,"b":0}"#).assert_ok();
    let large = records(10);
    std::thread::scope(|threads| {
        let mut reader = server.client();
        threads.spawn(move || {
            for _ in 0..100 {
                for reply in reader.pipeline(&vec![vec!["JSON.GET", "k", r#"$["a","b"]"#]; 20]) {
                    let [a, b]: [i64; 2] =
                        serde_json::from_str(&reply.text()).expect("two numbers");
                    assert_eq!(a + b, 0);
                }
            }
        });
        for round in 1..300 {
            let filler = if round % 3 == 0 { "null" } else { &large };
            let patch = format!(r#"{{"a":{round},"c":{filler},"b":-{round}}}"#);
            writer.call(&["JSON.MERGE", "k", "$", &patch]).assert_ok();
        }
    });
}

#[test]
fn the_deepest_document_is_served_and_deeper_work_is_refused() {
    let server = Launch::eagledb().option("dialect", "valkey-9.1").start();
    let mut client = server.client();
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    let refusal = client.call(&["JSON.SET", "k", "$", &nested(129)]);
    assert!(refusal.expect_error().starts_with("LIMIT"));
    client
        .call(&["JSON.SET", "k", "$", &nested(128)])
        .assert_ok();
    call(&mut client, "DEBUG RELOAD").assert_ok();
    assert_eq!(call(&mut client, "JSON.GET k").text(), nested(128));
    assert_eq!(call(&mut client, "JSON.ARRLEN k $..*").items().len(), 127);
    let innermost = format!("${}", "[0]".repeat(127));
    assert_eq!(
        client
            .call(&["JSON.ARRAPPEND", "k", &innermost, "1"])
            .items()[0]
            .int(),
        1
    );
    let filters = format!(
        "{innermost}[?(${}{})]",
        "..*[?($".repeat(12),
        ")]".repeat(12)
    );
    for path in ["$..*..*..*..*..*", &filters] {
        let error = client.call(&["JSON.GET", "k", path]).expect_error();
        assert!(error.contains("too much work"), "{error}");
    }
}
