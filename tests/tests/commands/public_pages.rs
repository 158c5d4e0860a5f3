//! The monitoring pages need no login. So they show no key, value or other word of a client, whatever goes wrong.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};

use eagledb_tests::monitoring::{Watched, metric, page, wait_mark};
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Launch, Server, wait_until};

const SECRET: &str = "s3cret";

#[track_caller]
fn assert_no_secret(watched: &Watched) {
    let pages = [
        "/readyz",
        "/metrics",
        "/nodes",
        "/status.json",
        "/timeline.json?span=3600",
    ];
    for path in pages {
        let text = page(watched.port(), path);
        assert!(text.starts_with("HTTP/1.1"), "{path}: {text}");
        let line = text.lines().find(|l| l.to_lowercase().contains(SECRET));
        assert_eq!(line, None, "{path}");
    }
}

/// A server whose page would show no keys to a reader on this machine either.
fn watched() -> Watched {
    let launch = Launch::eagledb().option("metrics-show-keys", "no");
    Watched::start(launch.option("slowlog-log-slower-than", "0"))
}

#[test]
fn words_of_clients_become_no_labels() {
    let watched = watched();
    // Changes of settings are noticed only from then on.
    wait_mark(watched.port(), "Started");
    let mut client = watched.server.client();
    let scripts = [
        "return redis.error_reply(KEYS[1] .. ' is locked')",
        "return {err = KEYS[1] .. ' is locked'}",
        "return {1, {err = KEYS[1] .. ' is locked'}}",
        "error({err = KEYS[1] .. ' is locked'})",
    ];
    for script in scripts {
        // The second looks like a code.
        for key in [SECRET, &SECRET.to_uppercase()] {
            let _ = client.call(&["EVAL", script, "1", key]);
        }
    }
    client.call(&["SET", SECRET, SECRET]).assert_ok();
    client.call(&["CLIENT", "SETNAME", SECRET]).assert_ok();
    let refused: [&[&str]; 4] = [
        &["LPUSH", SECRET, SECRET],
        &[SECRET, SECRET],
        &["CLIENT", SECRET],
        &["AUTH", SECRET, SECRET],
    ];
    for line in refused {
        client.call(line).expect_error();
    }
    client
        .call(&["CONFIG", "SET", "masteruser", SECRET])
        .assert_ok();
    wait_mark(watched.port(), "masteruser");
    assert_no_secret(&watched);
    let count = |code: &str| {
        let name = format!("eagledb_errors_total{{error=\"{code}\"}}");
        metric(watched.port(), &name)
    };
    let counts = ["other", "ERR", "WRONGTYPE", "WRONGPASS"].map(count);
    assert_eq!(counts, [8.0, 2.0, 1.0, 1.0]);
    let info = client.call(&["INFO", "errorstats"]).text();
    assert!(info.contains("errorstat_s3cret:count=4"), "{info}");
}

/// Becomes the primary of `replica`, and sends it a snapshot with these records, and then `stream`.
fn feed(replica: &Server, records: &[u8], stream: &[u8]) -> (TcpListener, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    let line = ["REPLICAOF", "127.0.0.1", &port];
    replica.client().call(&line).assert_ok();
    let (mut link, _) = listener.accept().unwrap();
    for line in BufReader::new(link.try_clone().unwrap()).lines() {
        match line.unwrap().as_str() {
            "PING" => link.write_all(b"+PONG\r\n").unwrap(),
            "REPLCONF" | "HELLO" | "INFO" => link.write_all(b"+OK\r\n").unwrap(),
            "PSYNC" => break,
            _ => {}
        }
    }
    let file = [b"REDIS0009\xfe\0", records, b"\xff", &[0; 8]].concat();
    let head = format!("+FULLRESYNC {} 0\r\n${}\r\n", "a".repeat(40), file.len());
    let bytes = [head.as_bytes(), &file, stream].concat();
    link.write_all(&bytes).unwrap();
    (listener, link)
}

/// The pages say `cause`, and only the log has the secret.
#[track_caller]
fn assert_refused_without_secret(records: &[u8], stream: &[u8], cause: &str) {
    let watched = watched();
    let _primary = feed(&watched.server, records, stream);
    wait_until("the cause to be reported", LONG, || {
        page(watched.port(), "/readyz").contains(cause)
    });
    wait_mark(watched.port(), "the primary is not connected");
    assert_no_secret(&watched);
    assert!(watched.server.log().contains(SECRET));
}

#[test]
fn a_replica_does_not_name_a_key_with_data_of_a_module() {
    let record = b"\x07\x06s3cret\x81\xbd\xe7-\xa2\xbb\x1e\xb4\x09\0";
    assert_refused_without_secret(record, b"", "'vectorset'");
}

#[test]
fn a_replica_does_not_name_a_member_that_expires() {
    let records = b"\x02\x06s3cret\x01\x06s3cret\
        \xfa\x13keydb-subexpire-key\x06s3cret\xfa\x14keydb-subexpire-when\x0d4000000000000";
    assert_refused_without_secret(records, b"", "EXPIREMEMBER");
}

#[test]
fn a_replica_does_not_name_a_command_that_its_primary_has_renamed() {
    let request = b"*2\r\n$6\r\ns3cret\r\n$5\r\nASYNC\r\n";
    assert_refused_without_secret(b"", request, "its stream has");
}
