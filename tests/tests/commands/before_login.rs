//! How much memory a client can use before it logs in, compared with redis-server 7.0.15.

use std::io::{ErrorKind, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use eagledb_tests::{Client, Kind, Launch, Server};

const PING: &[u8] = b"PING\r\n";

fn servers() -> [Server; 2] {
    [Kind::EagleDb, Kind::Redis]
        .map(|kind| Launch::of(kind).option("requirepass", "secret").start())
}

#[test]
fn replies_wait_for_nobody_who_has_not_logged_in() {
    /// More than the socket buffers of both sides can hold.
    const SENT_BYTES_MAX: usize = 256 << 20;
    for server in servers() {
        let mut stream = TcpStream::connect(("127.0.0.1", server.port())).unwrap();
        stream
            .set_write_timeout(Some(Duration::from_secs(60)))
            .unwrap();
        let some = PING.repeat(100_000);
        let mut sent = 0;
        let end = loop {
            match stream.write_all(&some) {
                Ok(()) => sent += some.len(),
                Err(error) => break error.kind(),
            }
            assert!(sent < SENT_BYTES_MAX, "{:?} goes on", server.kind());
        };
        let is_ended = matches!(end, ErrorKind::ConnectionReset | ErrorKind::BrokenPipe);
        assert!(is_ended, "{:?}: {end}", server.kind());
    }
}

/// A client that reads its replies gets them all, up to the same number of requests at once.
#[test]
fn short_pipelines_are_answered_before_login() {
    for server in servers() {
        for (requests, is_answered) in [(1, true), (400, true), (1000, false)] {
            let mut stream = TcpStream::connect(("127.0.0.1", server.port())).unwrap();
            stream.write_all(&PING.repeat(requests)).unwrap();
            stream.shutdown(Shutdown::Write).unwrap();
            let mut replies = Vec::new();
            let _ = std::io::Read::read_to_end(&mut stream, &mut replies);
            let answered = replies.split(|byte| *byte == b'\n').count() - 1;
            let expected = if is_answered { requests } else { 0 };
            assert_eq!(answered, expected, "{:?}", server.kind());
        }
        let mut client: Client = server.client();
        client.call(&["AUTH", "secret"]).assert_ok();
        let many = vec![vec!["PING"]; 10_000];
        assert!(
            client
                .pipeline(&many)
                .iter()
                .all(|reply| reply.text() == "PONG")
        );
    }
}

/// While commands are paused, the server must not read more of them than its buffer holds.
#[test]
fn requests_are_not_collected_before_login() {
    /// More than the socket buffers of both sides can hold.
    const SENT_BYTES: usize = 64 << 20;
    const HELD_BYTES_MAX: usize = 1 << 20;
    let server = Launch::eagledb().option("requirepass", "secret").start();
    let mut admin = server.client();
    admin.call(&["AUTH", "secret"]).assert_ok();
    admin
        .call(&["CLIENT", "PAUSE", "600000", "ALL"])
        .assert_ok();
    let mut stream = TcpStream::connect(("127.0.0.1", server.port())).unwrap();
    stream
        .set_write_timeout(Some(Duration::from_secs(2)))
        .unwrap();
    // These would run if commands were not paused.
    let some = b"AUTH wrong\r\n".repeat(100_000);
    let taken = (0..SENT_BYTES / some.len()).all(|_| stream.write_all(&some).is_ok());
    assert!(!taken, "all was read");
    admin.call(&["CLIENT", "UNPAUSE"]).assert_ok();
    let clients = admin.call(&["CLIENT", "LIST"]).text();
    let held = clients
        .split_whitespace()
        .filter_map(|word| word.strip_prefix("qbuf="));
    let held: usize = held.map(|bytes| bytes.parse::<usize>().unwrap()).sum();
    assert!(held < HELD_BYTES_MAX, "{held} bytes are held");
}
