//! What the server says of itself in each dialect: versions, defaults, INFO, the logs of commands, its own log.

use eagledb_tests::{Client, Launch, Reply, Server, wait_until};
use std::time::Duration;

fn start(dialect: &str) -> Server {
    Launch::eagledb().option("dialect", dialect).start()
}

/// Runs a command whose words are separated by spaces.
fn run(client: &mut Client, line: &str) -> Reply {
    client.call(&line.split(' ').collect::<Vec<_>>())
}

#[test]
fn the_server_has_the_name_and_the_defaults_of_its_dialect() {
    let named = |client: &mut Client| {
        let hello = run(client, "HELLO");
        format!("{} {}", hello.items()[1].text(), hello.items()[3].text())
    };
    for (dialect, product, version, lazy, later) in [
        ("redis-7.0", "redis 7.0.15", "7.0.15", "no", 0),
        ("redis-8.0", "redis 8.0.6", "8.0.6", "no", 2),
        ("valkey-9.1", "valkey 9.1.2", "7.2.4", "yes", 2),
    ] {
        let launch = Launch::eagledb().option("lazyfree-lazy-user-del", "no");
        let server = launch.option("dialect", dialect).start();
        let mut client = server.client();
        assert_eq!(named(&mut client), product);
        assert_eq!(client.info("redis_version"), version);
        let stats = run(&mut client, "MEMORY STATS");
        let mut names = stats.items().iter().step_by(2).map(Reply::text);
        assert_eq!(names.any(|it| it == "allocator.muzzy"), later > 0);
        assert_eq!(
            run(&mut client, "CONFIG GET lazyfree-lazy-expire").items()[1].text(),
            lazy
        );
        assert_eq!(
            run(&mut client, "CONFIG GET lazyfree-lazy-user-del").items()[1].text(),
            "no"
        );
        assert_eq!(
            run(&mut client, "CONFIG GET primaryaut?").items().len(),
            later
        );
        run(&mut client, "CONFIG SET extended-redis-compatibility yes").assert_ok();
        assert_eq!(named(&mut client), format!("redis {version}"));
        assert_eq!(client.info("redis_mode"), "standalone");
    }
}

#[test]
fn large_requests_and_replies_are_logged_with_their_bytes() {
    let server = start("redis-7.0");
    let mut client = server.client();
    run(
        &mut client,
        "CONFIG SET commandlog-request-larger-than 1024 commandlog-reply-larger-than 1024",
    )
    .assert_ok();
    client.call(&["SET", "k", &"v".repeat(2048)]).assert_ok();
    run(&mut client, "GET k").assert_no_error();
    for (log, bytes, command) in [("large-request", 2077, "SET"), ("large-reply", 2057, "GET")] {
        let entries = client.call(&["COMMANDLOG", "GET", "-1", log]);
        let [entry] = entries.items() else {
            panic!("{entries:?}")
        };
        assert_eq!(entry.items()[2].int(), bytes);
        assert_eq!(entry.items()[3].items()[0].text(), command);
    }
}

#[test]
fn few_keys_are_counted_by_size_at_once_and_many_in_the_background() {
    let server = start("redis-8.0");
    let mut client = server.client();
    client.call(&["SET", "empty", ""]).assert_ok();
    run(&mut client, "SETRANGE long 2047 x").assert_no_error();
    run(&mut client, "RPUSH list a b c").assert_no_error();
    run(&mut client, "HSET hash a 1").assert_no_error();
    assert_eq!(
        run(&mut client, "INFO keysizes").text(),
        "# Keysizes\r\ndb0_distrib_strings_sizes:0=1,2K=1\r\ndb0_distrib_lists_items:2=1\r\n\
         db0_distrib_hashes_items:1=1\r\n"
    );
    // Half of them share a slot, which is counted in several steps.
    let pairs = (0..2500).flat_map(|n| {
        [
            format!("k{n}"),
            "four".into(),
            format!("{{k}}{n}"),
            "four".into(),
        ]
    });
    client
        .call(
            &["MSET".to_owned()]
                .into_iter()
                .chain(pairs)
                .collect::<Vec<_>>(),
        )
        .assert_ok();
    wait_until("they are counted", Duration::from_secs(120), || {
        let report = run(&mut client, "INFO").text();
        report.contains("strings_sizes:0=1,4=5000,2K=1\r\n")
            && report.contains("keysizes_age_seconds:")
    });
}

#[test]
fn too_many_error_codes_are_reported_as_the_dialect_does() {
    for (dialect, line) in [
        (
            "redis-8.0",
            "# Errorstats\r\nerrorstat_ERRORSTATS_DISABLED:count=1\r\n",
        ),
        ("valkey-9.1", "errorstat_ERRORSTATS_OVERFLOW:count=2\r\n"),
    ] {
        let server = start(dialect);
        let mut client = server.client();
        run(&mut client, "CONFIG RESETSTAT").assert_ok();
        for code in 0..130 {
            let _ = client.call(&[
                "EVAL",
                "return redis.error_reply(ARGV[1])",
                "0",
                &format!("E{code} text"),
            ]);
        }
        assert!(
            run(&mut client, "INFO errorstats").text().ends_with(line),
            "{dialect}"
        );
    }
}

#[test]
fn the_log_has_the_format_that_is_set() {
    let server = Launch::eagledb().config_file("").start();
    let mut client = server.client();
    run(
        &mut client,
        "CONFIG SET log-format json log-timestamp-format milliseconds",
    )
    .assert_ok();
    run(&mut client, "CONFIG REWRITE").assert_ok();
    run(&mut client, "CONFIG SET log-format logfmt").assert_ok();
    run(&mut client, "CONFIG REWRITE").assert_ok();
    run(&mut client, "CONFIG SET loglevel nothing").assert_ok();
    run(&mut client, "CONFIG REWRITE").assert_ok();
    let log = server.log();
    let lines: Vec<&str> = log
        .lines()
        .filter(|line| line.contains("CONFIG REWRITE"))
        .collect();
    let [json, logfmt] = lines[..] else {
        panic!("{log}")
    };
    assert!(
        json.starts_with("{\"pid\":") && json.contains("\"role\":\"primary\",\"timestamp\":\"1"),
        "{json}"
    );
    assert!(
        logfmt.ends_with(" level=warning message=\"CONFIG REWRITE executed with success.\""),
        "{logfmt}"
    );
}
