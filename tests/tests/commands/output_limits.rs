//! `client-output-buffer-limit` and replies that exceed it: they are not built, the client is disconnected, and its
//! commands have the same effect as on redis-server 7.0.15.

use std::io::ErrorKind;
use std::time::Duration;

use eagledb_tests::memory::growth;
use eagledb_tests::{Client, Kind, Launch, Reply, Server, wait_until};

const MIB: usize = 1 << 20;

/// The hard limit for normal clients.
const LIMIT: usize = 4 * MIB;

/// Each collection has this many elements of this many bytes, together 16 times the limit.
const ELEMENTS: usize = 64;
const ELEMENT_BYTES: usize = MIB;

/// A server with the limit, and with collections larger than it.
fn limited(kind: Kind) -> Server {
    let server = Launch::of(kind)
        .option("client-output-buffer-limit", &format!("normal {LIMIT} 0 0"))
        .start();
    let mut client = server.client();
    let value = "v".repeat(ELEMENT_BYTES);
    for number in 0..ELEMENTS {
        let element = format!("{value}{number}");
        client
            .call(&["HSET", "hash", &number.to_string(), &element])
            .assert_no_error();
        client.call(&["RPUSH", "list", &element]).assert_no_error();
        client.call(&["SADD", "set", &element]).assert_no_error();
    }
    server
}

/// How many clients were disconnected because of the limit.
fn disconnections(server: &Server) -> usize {
    let told = "scheduled to be closed ASAP for overcoming of output buffer limits";
    server.log().matches(told).count()
}

/// Waits until the log has this many disconnections.
#[track_caller]
fn is_told(server: &Server, times: usize) {
    wait_until("it is told", Duration::from_secs(10), || {
        disconnections(server) == times
    });
}

/// Waits until the connection is closed, ignoring replies before that. A timeout is a failure.
#[track_caller]
fn is_ended(client: &mut Client) {
    let error = loop {
        if let Err(error) = client.receive_within(Duration::from_secs(60)) {
            break error.kind();
        }
    };
    assert!(
        !matches!(error, ErrorKind::WouldBlock | ErrorKind::TimedOut),
        "{error}"
    );
}

fn send(client: &mut Client, lines: &[&str]) {
    for line in lines {
        let words: Vec<&str> = line.split(' ').collect();
        client.send(&words).expect("the server reads");
    }
    client.flush().expect("the server reads");
}

#[test]
fn long_replies_are_not_built() {
    let server = limited(Kind::EagleDb);
    for (times, line) in [
        "HGETALL hash",
        "LRANGE list 0 -1",
        "SMEMBERS set",
        "SRANDMEMBER set -64",
        "HRANDFIELD hash -64 WITHVALUES",
        "HVALS hash",
        "EVAL_RO return{redis.call('LRANGE','list',0,20)} 0",
    ]
    .iter()
    .enumerate()
    {
        let mut client = server.client();
        client.call(&["PING"]).assert_no_error();
        // The buffer doubles each time it grows. A script has the elements twice, and the whole reply would be a third copy.
        let bytes_max = if line.starts_with("EVAL") {
            (3 * 21 - 1) * ELEMENT_BYTES
        } else {
            4 * LIMIT
        };
        let growth = growth(&server, || {
            send(&mut client, &[line]);
            is_ended(&mut client);
        });
        assert!(growth <= bytes_max, "{line}: {growth}");
        is_told(&server, times + 1);
    }
}

#[test]
fn replies_that_nobody_wants_are_not_built() {
    let server = limited(Kind::EagleDb);
    let mut client = server.client();
    client.call(&["PING"]).assert_no_error();
    for (off, line, on) in [
        ("CLIENT REPLY SKIP", "HGETALL hash", "ECHO last"),
        ("CLIENT REPLY OFF", "LRANGE list 0 -1", "CLIENT REPLY ON"),
    ] {
        let growth = growth(&server, || {
            send(&mut client, &["ECHO first", off, line, on]);
            assert_eq!(client.receive().unwrap().text(), "first");
            let last = if on == "ECHO last" { "last" } else { "OK" };
            assert_eq!(client.receive().unwrap().text(), last);
        });
        assert!(growth <= LIMIT, "{line}: {growth}");
    }
    send(&mut client, &["CLIENT REPLY OFF"]);
    send(
        &mut client,
        &["MULTI", "LRANGE list 0 -1", "RPUSH other a", "EXEC"],
    );
    send(&mut client, &["CLIENT REPLY ON"]);
    assert_eq!(client.receive().unwrap(), Reply::Simple(b"OK".to_vec()));
    assert_eq!(client.call(&["LLEN", "other"]), Reply::Int(1));
    assert_eq!(disconnections(&server), 0);
}

/// Which commands around the long reply are still executed, and which are not.
#[test]
fn what_surrounds_a_long_reply_is_done_as_by_redis() {
    for kind in [Kind::EagleDb, Kind::Redis] {
        let server = limited(kind);
        let mut asks = server.client();
        let mut client = server.client();
        // The rest of a pipeline is not executed.
        send(
            &mut client,
            &["SET before 1", "HGETALL hash", "SET behind 1"],
        );
        is_ended(&mut client);
        is_told(&server, 1);
        assert_eq!(asks.call(&["EXISTS", "before"]).int(), 1, "{kind:?}");
        assert_eq!(asks.call(&["EXISTS", "behind"]).int(), 0, "{kind:?}");
        // A transaction is executed completely.
        let mut client = server.client();
        send(
            &mut client,
            &[
                "MULTI",
                "SET first 1",
                "HGETALL hash",
                "SET last 1",
                "EXEC",
                "SET behind 1",
            ],
        );
        is_ended(&mut client);
        is_told(&server, 2);
        assert_eq!(asks.call(&["EXISTS", "first", "last"]).int(), 2, "{kind:?}");
        assert_eq!(asks.call(&["EXISTS", "behind"]).int(), 0, "{kind:?}");
        // With CLIENT REPLY OFF, replies may have any length. Replies below the limit are sent.
        let mut client = server.client();
        send(
            &mut client,
            &[
                "CLIENT REPLY OFF",
                "HGETALL hash",
                "CLIENT REPLY ON",
                "LRANGE list 0 2",
            ],
        );
        client
            .receive_within(Duration::from_secs(60))
            .expect("it is on again")
            .assert_ok();
        let three = client
            .receive_within(Duration::from_secs(60))
            .expect("they are not too long");
        assert_eq!(three.items().len(), 3, "{kind:?}");
        // A change of the limit takes effect at once.
        let mut client = server.client();
        asks.call(&[
            "CONFIG",
            "SET",
            "client-output-buffer-limit",
            "normal 0 0 0",
        ])
        .assert_ok();
        let all = client.call(&["HGETALL", "hash"]);
        assert_eq!(all.items().len(), 2 * ELEMENTS, "{kind:?}");
        assert_eq!(disconnections(&server), 2, "{kind:?}");
    }
}

/// The client is disconnected, but the element is still removed, as on redis-server.
#[test]
fn a_waiting_client_that_gets_too_much_is_ended() {
    for kind in [Kind::EagleDb, Kind::Redis] {
        let server = limited(kind);
        let mut client = server.client();
        send(&mut client, &["BLPOP none 0"]);
        let mut other = server.client();
        wait_until("it waits", Duration::from_secs(10), || {
            other.info("blocked_clients") == "1"
        });
        other
            .call(&["LPUSH", "none", &"v".repeat(2 * LIMIT)])
            .assert_no_error();
        is_ended(&mut client);
        is_told(&server, 1);
        assert_eq!(other.call(&["EXISTS", "none"]).int(), 0, "{kind:?}");
    }
}

/// As in Redis 7.2 and later. Nothing else bounds the queue of a transaction.
#[test]
fn a_transaction_counts_against_the_limit_of_requests() {
    let server = Launch::eagledb()
        .option("client-query-buffer-limit", "1mb")
        .start();
    let (mut client, value) = (server.client(), "v".repeat(MIB / 10));
    client.call(&["MULTI"]).assert_ok();
    let queued = (0..20).take_while(|_| client.try_call(&["SET", "key", &value]).is_ok());
    assert_eq!(queued.count(), 9);
    let mut other = server.client();
    assert_eq!(other.call(&["EXISTS", "key"]).int(), 0);
    assert!(server.log().contains("max query buffer length"));
}
