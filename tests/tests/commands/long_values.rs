//! Very large values are copied, renamed, dumped and restored on a separate thread. Clients must not notice: replies,
//! their order and the resulting data are those of redis-server.

use eagledb_tests::replicas::LONG as LONG_WAIT;
use eagledb_tests::{Client, Kind, Launch, Reply, Server, server, wait_until};

/// Larger than what is copied or moved on the thread of the connection.
const LONG: usize = (1 << 20) + 5;

fn pair(options: &[(&str, &str)]) -> [Server; 2] {
    [Kind::EagleDb, Kind::Redis].map(|kind| {
        let launch = options
            .iter()
            .fold(Launch::of(kind), |launch, (name, value)| {
                launch.option(name, value)
            });
        launch.start()
    })
}

fn words(line: &str) -> Vec<Vec<u8>> {
    line.split(' ')
        .map(|word| word.as_bytes().to_vec())
        .collect()
}

/// A long string, a set of many members, and a short string.
fn fill(client: &mut Client) {
    client
        .call(&["SET", "long", &"0123456789".repeat(LONG / 10 + 1)])
        .assert_ok();
    for first in (0..3000).step_by(1000) {
        let mut add = words("SADD many");
        add.extend((first..first + 1000).map(|number| format!("member:{number}").into_bytes()));
        assert_eq!(client.call(&add).int(), 1000);
    }
    client.call(&["SET", "short", "x"]).assert_ok();
    client
        .call(&["PEXPIREAT", "long", "4102444800000"])
        .assert_no_error();
}

/// The replies to these lines, which are sent at once.
fn replies(client: &mut Client, lines: &[&str]) -> Vec<Reply> {
    let commands: Vec<_> = lines.iter().map(|line| words(line)).collect();
    client.pipeline(&commands)
}

const MOVES: &[&str] = &[
    "COPY long copy",
    "COPY long copy",
    "COPY many copied",
    "SCARD copied",
    "STRLEN copy",
    "COPY many copy REPLACE",
    "TYPE copy",
    "COPY long copy DB 1",
    "COPY long copy REPLACE",
    "RENAMENX copy short",
    "RENAMENX copy fresh",
    "GET short",
    "RENAME fresh many",
    "STRLEN many",
    "EXISTS copy fresh long",
    "MOVE long 1",
    "MOVE many 1",
    "SET long new",
    "MOVE long 1",
    "RENAME missing long",
    "SELECT 1",
    "STRLEN long",
    "PEXPIRETIME copy",
    "PEXPIRETIME long",
    "RENAME long long",
    "MULTI",
    "COPY long again",
    "RENAME long last",
    "EXEC",
    "DEBUG DIGEST",
    "DBSIZE",
];

#[test]
fn long_values_are_copied_and_moved_as_by_redis() {
    let servers = pair(&[("notify-keyspace-events", "AKEn")]);
    let [ours, theirs] = servers.each_ref().map(|server| {
        let mut client = server.client();
        fill(&mut client);
        let mut listener = server.client();
        listener
            .call(&["PSUBSCRIBE", "__keyevent@*"])
            .assert_no_error();
        let mut watcher = server.client();
        watcher.call(&["WATCH", "copied"]).assert_ok();
        let told = replies(&mut client, MOVES);
        watcher.call(&["MULTI"]).assert_ok();
        watcher.call(&["PING"]).assert_no_error();
        assert!(watcher.call(&["EXEC"]).is_nil(), "the watched key was made");
        client.call(&["SET", "end", "x"]).assert_ok();
        let mut events = Vec::new();
        loop {
            let event = listener.message()[2..].join(" ");
            if event.ends_with(":set end") {
                return (told, events);
            }
            events.push(event);
        }
    });
    for ((line, ours), theirs) in MOVES.iter().zip(&ours.0).zip(&theirs.0) {
        assert_eq!(ours, theirs, "{line}");
    }
    assert_eq!(ours.1, theirs.1);
}

#[test]
fn long_requests_and_replies_stand_in_a_pipeline_like_others() {
    let servers = pair(&[]);
    let [ours, theirs] = servers.each_ref().map(|server| {
        let mut client = server.client();
        fill(&mut client);
        let payload = client.call(&["DUMP", "long"]).bytes().unwrap().to_vec();
        let restore = |key: &str, option: &str| {
            let mut command = words(&format!("RESTORE {key} 0"));
            command.push(payload.clone());
            command.extend((!option.is_empty()).then(|| option.into()));
            command
        };
        let commands = [
            words("SET number 1"),
            restore("first", ""),
            words("INCR number"),
            restore("second", "REPLACE"),
            restore("second", ""),
            words("STRLEN second"),
            words("GET number"),
            words("GET first"),
            words("DUMP first"),
            words("GET number"),
            words("GET second"),
            words("DEBUG DIGEST"),
            restore("third", ""),
        ];
        (
            client.pipeline(&commands),
            client.call(&["STRLEN", "third"]),
        )
    });
    assert!(ours == theirs, "replies differ");
    assert!(ours.1.int() >= LONG as i64);
}

/// The stream of changes must have these commands too.
#[test]
fn long_values_are_moved_in_a_cluster_and_in_the_stream_of_changes() {
    let mut ours = Launch::eagledb().option("pool-log", "yes").start_alone();
    let mut client = ours.client();
    client
        .call(&["SET", "{t}long", &"x".repeat(LONG)])
        .assert_ok();
    let lines = [
        "COPY {t}long {t}copy",
        "COPY {t}long {t}copy",
        "RENAME {t}copy {t}other",
        "RENAMENX {t}other {t}last",
        "STRLEN {t}last",
        "DBSIZE",
    ];
    let number = |number: usize| Reply::Int(number as i64);
    let ok = Reply::Simple(b"OK".to_vec());
    let expected = [number(1), number(0), ok, number(1), number(LONG), number(2)];
    assert_eq!(replies(&mut client, &lines), expected);
    let pool = ours.pool_path().expect("a pool");
    ours.stop();
    server::check_pool(&pool);
    let log = server::run_to_exit(ours.dir(), &["pool", "log", pool.to_str().unwrap()]);
    let log = log.success();
    for line in [lines[0], lines[2], lines[3]] {
        let line = line.replace(' ', "\" \"");
        assert_eq!(log.matches(&line).count(), 1, "{line} in {log}");
    }
}

/// The sockets take only a part of each reply at once. The old values are overwritten, and their memory is used again, before the
/// clients read the rest.
#[test]
fn slow_readers_get_the_value_that_they_asked_for() {
    let server = Launch::eagledb().start();
    let mut writer = server.client();
    let value = |number: usize| {
        let len = [16 << 10, 70_001, 3 << 20, 12 << 20][number % 4];
        Vec::from_iter((0..len).map(|at: usize| (at % 251 + number) as u8))
    };
    let readers = Vec::from_iter((0..8).map(|number| {
        writer
            .call(&[b"SET", &b"key"[..], &value(number)])
            .assert_ok();
        let mut reader = server.client();
        // After some short requests the connection is parked, and has no task.
        for _ in 0..number / 4 * 100 {
            reader.call(&["PING"]).assert_no_error();
        }
        reader.send(&["GET", "key"]).unwrap();
        reader.flush().unwrap();
        wait_until("the GET to run", LONG_WAIT, || {
            writer.info("keyspace_hits") == (number + 1).to_string()
        });
        reader.send(&["ECHO", "behind"]).unwrap();
        reader.flush().unwrap();
        reader
    }));
    for number in 8..24 {
        writer
            .call(&[b"SET", &b"key"[..], &value(number)])
            .assert_ok();
    }
    for (number, mut reader) in readers.into_iter().enumerate() {
        assert!(
            reader.receive().unwrap().bytes() == Some(&value(number)),
            "{number}"
        );
        assert_eq!(reader.receive().unwrap().text(), "behind");
    }
}

#[test]
fn a_lone_get_of_a_long_value_obeys_the_modes_of_its_client() {
    let lines = [
        "GET long",
        "HELLO 3",
        "GET long",
        "MULTI",
        "GET long",
        "EXEC",
        "CLIENT TRACKING ON",
        "GET long",
        "GET none",
        "EVAL return(redis.call('GET','long')) 0",
    ];
    let [ours, theirs] = pair(&[]).map(|server| {
        let mut client = server.client();
        client
            .call(&["SET", "long", &"v".repeat(100_000)])
            .assert_ok();
        // Each of these requests arrives alone, and neither has a reply.
        for line in ["CLIENT REPLY SKIP", "GET long"] {
            let before = server.client().info("keyspace_hits");
            client.send(&words(line)).unwrap();
            client.flush().unwrap();
            wait_until("the request to run", LONG_WAIT, || {
                let mut other = server.client();
                other.info("keyspace_hits") != before
                    || line != "GET long"
                        && other
                            .call(&["CLIENT", "LIST"])
                            .text()
                            .contains("cmd=client|reply")
            });
        }
        assert_eq!(client.call(&["ECHO", "next"]).text(), "next");
        let mut replies = Vec::from(lines.map(|line| client.call(&words(line))));
        replies.remove(1).assert_no_error();
        replies
    });
    assert!(ours == theirs);
}
