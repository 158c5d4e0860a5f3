//! The eviction policies, keyspace events and directives of Redis 8.8. The expected values are those of that server.

use eagledb_tests::replicas::follow;
use eagledb_tests::{Client, Launch, Reply};

fn call(client: &mut Client, line: &str) -> Reply {
    client.call(&line.split(' ').collect::<Vec<_>>())
}

/// Runs each request, and compares the messages that it causes.
fn assert_events(classes: &str, cases: &[(&str, &[&str])]) {
    let server = Launch::eagledb()
        .option("notify-keyspace-events", classes)
        .start();
    let (mut client, mut listener) = (server.client(), server.client());
    call(&mut listener, "PSUBSCRIBE *").assert_no_error();
    for (line, expected) in cases {
        assert_eq!(call(&mut client, line).error(), None, "{line}");
        call(&mut client, "PUBLISH end end").assert_no_error();
        let heard = std::iter::repeat_with(|| listener.message()[2..].join(" "));
        let heard = heard.take_while(|message| message != "end end");
        let heard: Vec<_> = heard
            .map(|message| message.replace("__keyevent@0__:", ""))
            .collect();
        assert_eq!(heard, *expected, "{line}");
    }
}

#[test]
fn replaced_values_raise_their_events() {
    assert_events(
        "Eg$oc",
        &[
            ("SET a 1", &["set a"]),
            ("SET a 2", &["overwritten a", "set a"]),
            ("INCR a", &["incrby a"]),
            ("SADD s x", &[]),
            ("SUNIONSTORE a s", &["overwritten a", "type_changed a"]),
            ("MSET b 1 b 2", &["set b", "overwritten b", "set b"]),
            ("COPY s a REPLACE", &["copy_to a", "overwritten a"]),
            (
                "RENAME b a",
                &[
                    "rename_from b",
                    "rename_to a",
                    "overwritten a",
                    "type_changed a",
                ],
            ),
        ],
    );
}

#[test]
fn events_of_hashes_name_their_fields() {
    assert_events(
        "hSTIV",
        &[(
            "HSET h a 1 bb 2",
            &[
                "__subkeyspace@0__:h hset|1:a,2:bb",
                "__subkeyevent@0__:hset 1:h|1:a,2:bb",
                "__subkeyspaceitem@0__:h\na hset",
                "__subkeyspaceitem@0__:h\nbb hset",
                "__subkeyspaceevent@0__:hset|h 1:a,2:bb",
            ],
        )],
    );
    assert_events(
        "hS",
        &[
            (
                "HSETEX h EX 1000 FIELDS 2 a 1 b 2",
                &[
                    "__subkeyspace@0__:h hset|1:a,1:b",
                    "__subkeyspace@0__:h hexpire|1:a,1:b",
                ],
            ),
            (
                "HPERSIST h FIELDS 2 x b",
                &["__subkeyspace@0__:h hpersist|1:b"],
            ),
            ("HDEL h x a a", &["__subkeyspace@0__:h hdel|1:a"]),
        ],
    );
}

#[test]
fn under_lrm_only_a_change_resets_the_idle_time() {
    let server = Launch::eagledb()
        .config_file("maxmemory-policy allkeys-lru\n")
        .start();
    let client = &mut server.client();
    call(client, "CONFIG SET maxmemory-policy allkeys-lrm").assert_ok();
    call(client, "CONFIG REWRITE").assert_ok();
    let file = std::fs::read_to_string(server.config_path()).expect("the file is there");
    assert!(file.contains("maxmemory-policy allkeys-lrm"), "{file}");
    assert_eq!(client.info("maxmemory_policy"), "allkeys-lrm");
    client
        .call(&["XADD", "s", "1-1", "f", "v"])
        .assert_no_error();
    let payload = call(client, "DUMP s");
    call(client, "DEL s").assert_no_error();
    for (key, idle_s) in [("read", "1000"), ("changed", "2000")] {
        let words = [
            b"RESTORE",
            key.as_bytes(),
            b"0",
            payload.bytes().expect("a payload"),
            b"IDLETIME",
            idle_s.as_bytes(),
        ];
        client.call(&words).assert_ok();
    }
    for line in [
        "XRANGE read 5 5",
        "TOUCH read",
        "XDEL read 9-9",
        "XGROUP CREATE changed g 0",
    ] {
        call(client, line).assert_no_error();
    }
    assert!(call(client, "OBJECT IDLETIME read").int() >= 1000);
    assert!(call(client, "OBJECT IDLETIME changed").int() < 1000);
    call(client, "CONFIG SET maxmemory-policy allkeys-lru").assert_ok();
    call(client, "XRANGE read 5 5").assert_no_error();
    assert!(call(client, "OBJECT IDLETIME read").int() < 1000);
}

#[test]
fn directives_of_redis_8_8_work_or_are_logged() {
    let file = "array-slice-size 4096\nlookahead 4\nsanitize-dump-payload yes\nrepl-diskless-load flushdb\n\
                slowlog-entry-max-argc 3\nslowlog-entry-max-string-len 4\nslowlog-log-slower-than 0\n";
    let (server, primary) = (
        Launch::eagledb().config_file(file).start(),
        Launch::eagledb()
            .option("repl-diskless-sync-delay", "0")
            .start(),
    );
    let is_logged = |name| server.log().contains(&format!("'{name}' has no effect"));
    assert_eq!(
        ["array-slice-size", "lookahead", "sanitize-dump-payload"].map(is_logged),
        [false, true, true]
    );
    let client = &mut server.client();
    call(client, "SADD abcdef 1 2").assert_no_error();
    let entries = call(client, "SLOWLOG GET 1");
    let words = Vec::from_iter(
        entries.items()[0].items()[3]
            .items()
            .iter()
            .map(Reply::text),
    );
    assert_eq!(
        words,
        ["SADD", "abcd... (2 more bytes)", "... (2 more arguments)"]
    );
    assert_eq!(
        call(client, "CONFIG GET repl-diskless-load").items()[1].text(),
        "flushdb"
    );
    call(&mut primary.client(), "SET theirs 1").assert_ok();
    follow(&server, &primary);
    assert_eq!(
        [
            call(client, "DBSIZE").int(),
            call(client, "EXISTS theirs").int()
        ],
        [1, 1]
    );
}
