//! A replica whose primary sends anything but requests. The test plays the primary.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use eagledb_tests::replicas::LONG;
use eagledb_tests::{Kind, Launch, Reply, Server, wait_until};

/// The replication ID of the primary.
const ID: &str = "0123456789abcdef0123456789abcdef01234567";

/// A snapshot without data.
const SNAPSHOT: &[u8] = b"REDIS0009\xff\0\0\0\0\0\0\0\0";

/// A replica's connection to the test.
struct Replica {
    input: BufReader<TcpStream>,
}

impl Replica {
    /// Takes the next connection, and answers until the replica asks for the stream. Returns what it asks for.
    fn accept(listener: &TcpListener) -> (Replica, Vec<String>) {
        Replica::accept_as(listener, "8.0.0")
    }

    /// Like `accept`, as this version of Redis.
    fn accept_as(listener: &TcpListener, version: &str) -> (Replica, Vec<String>) {
        let hello = request(&["server", "redis", "version", version]);
        let (stream, _) = listener.accept().unwrap();
        stream.set_read_timeout(Some(LONG)).unwrap();
        let mut replica = Replica {
            input: BufReader::new(stream),
        };
        loop {
            let words = replica.request().unwrap();
            match words[0].to_ascii_uppercase().as_str() {
                "PSYNC" => return (replica, words),
                "PING" => replica.send(b"+PONG\r\n"),
                "HELLO" => replica.send(hello.as_bytes()),
                _ => replica.send(b"+OK\r\n"),
            }
        }
    }

    fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        match self.input.read_line(&mut line)? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(line.trim_end().to_owned()),
        }
    }

    /// The next request; signs of life are passed over.
    fn request(&mut self) -> io::Result<Vec<String>> {
        let mut count = self.line()?;
        while count.is_empty() {
            count = self.line()?;
        }
        let count: usize = count[1..].parse().expect("a request");
        let mut words = Vec::new();
        for _ in 0..count {
            let len: usize = self.line()?[1..].parse().expect("a length");
            let mut word = vec![0; len + 2];
            self.input.read_exact(&mut word)?;
            words.push(String::from_utf8_lossy(&word[..len]).into_owned());
        }
        Ok(words)
    }

    fn send(&mut self, bytes: &[u8]) {
        // The replica may have hung up already.
        let _ = self.input.get_mut().write_all(bytes);
    }

    /// Sends a snapshot, with the signs of life that a busy primary sends before it.
    fn synchronize(&mut self) {
        self.send(b"\n\n");
        self.send(format!("+FULLRESYNC {ID} 0\r\n\n\n${}\r\n", SNAPSHOT.len()).as_bytes());
        self.send(SNAPSHOT);
    }

    /// Waits until the replica has hung up.
    fn wait_gone(mut self) {
        while self.request().is_ok() {}
    }
}

fn request(words: &[&str]) -> String {
    let bulk = |word: &&str| format!("${}\r\n{word}\r\n", word.len());
    format!("*{}\r\n", words.len()) + &words.iter().map(bulk).collect::<String>()
}

fn wait_for_key(server: &Server, key: &str) {
    let mut client = server.client();
    wait_until("the replica to apply the stream", LONG, || {
        client.call(&["EXISTS", key]) == Reply::Int(1)
    });
}

/// Has the replica follow the test, and lets it fall out of step in each of these ways.
fn fall_out_of_step(kind: Kind, ways: &[&str]) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let mut server = Launch::of(kind)
        .config_file(&format!(
            "replicaof 127.0.0.1 {port}\nrepl-diskless-load disabled\n"
        ))
        .start();
    let (mut replica, _) = Replica::accept(&listener);
    for (number, garbage) in ways.iter().enumerate() {
        replica.synchronize();
        let key = format!("key:{number}");
        let begin = [request(&["SELECT", "0"]), request(&["SET", &key, "1"])].concat();
        replica.send(begin.as_bytes());
        wait_for_key(&server, &key);
        replica.send(garbage.as_bytes());
        replica.send(request(&["FLUSHALL"]).as_bytes());
        replica.wait_gone();
        let mut client = server.client();
        let what = format!("{kind:?} after {garbage:?}");
        assert_eq!(client.call(&["EXISTS", &key]).int(), 1, "{what}");
        if kind == Kind::EagleDb {
            wait_until("the log to tell why", LONG, || {
                server.log().matches("is out of sync with it").count() == number + 1
            });
        }
        if kind == Kind::EagleDb && number == 0 {
            // It must not continue after a restart either.
            server.kill9();
            server.spawn();
        }
        let (next, asked) = Replica::accept(&listener);
        assert_ne!(asked[1], ID, "{what}");
        replica = next;
    }
    replica.synchronize();
    replica.send(request(&["SET", "last", "1"]).as_bytes());
    wait_for_key(&server, "last");
    server
}

#[test]
fn anything_but_a_request_ends_the_link_and_the_history() {
    // The end of a value whose beginning was taken for something else, and a command behind it.
    let tail = "ue\r\n*1\r\n$8\r\nFLUSHALL\r\n";
    fall_out_of_step(Kind::Redis, &["FLUSHALL\r\n", tail, "*x\r\n"]);
    let ways = [
        "FLUSHALL\r\n",
        tail,
        "*x\r\n",
        "\r\n",
        "*0\r\n",
        "*1\r\n$8\r\nFLUSHALLxx",
        "*1\r\n$9999999999\r\n",
        "\u{feff}",
    ];
    let server = fall_out_of_step(Kind::EagleDb, &ways);
    let log = server.log();
    assert!(log.contains("there is no request at offset"), "{log}");
}

#[test]
fn a_sign_of_life_between_requests_is_no_part_of_the_stream() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let server = Launch::eagledb()
        .option("appendonly", "yes")
        .config_file(&format!("replicaof 127.0.0.1 {port}\n"))
        .start();
    let (mut replica, _) = Replica::accept(&listener);
    replica.synchronize();
    let stream = [
        request(&["SELECT", "0"]),
        request(&["SET", "a", "1"]),
        request(&["SET", "b", "2"]),
    ];
    replica.send(stream.join("\n").as_bytes());
    wait_for_key(&server, "b");
    let expected = stream.concat().len().to_string();
    wait_until(
        "the offset to be acknowledged",
        Duration::from_secs(60),
        || replica.request().unwrap().last() == Some(&expected),
    );
}

/// A replica that has a snapshot from the test.
fn followed() -> (TcpListener, Server, Replica) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let server = Launch::eagledb()
        .config_file(&format!("replicaof 127.0.0.1 {port}\n"))
        .start();
    let (replica, _) = Replica::accept(&listener);
    (listener, server, replica)
}

#[test]
fn what_is_unknown_here_ends_the_link_by_name_and_nothing_after_it_is_applied() {
    for (unknown, name) in [
        (&["NOSUCH.SET", "doc", "1"][..], "the command 'NOSUCH.SET'"),
        (&["SELECT", "16"], "the database 16"),
    ] {
        let (listener, server, mut replica) = followed();
        replica.synchronize();
        let known = [
            request(&["SELECT", "0"]),
            // Valkey tells its replicas of slots that move.
            request(&["CLUSTER", "SYNCSLOTS", "FINISH", "STATE", "failed"]),
            request(&["XADD", "s", "1-0", "idmp", "is a field"]),
            request(&["SET", "before", "1"]),
        ]
        .concat();
        let rest = [
            &["MULTI"][..],
            &["SET", "half", "1"],
            unknown,
            &["EXEC"],
            &["SET", "after", "1"],
        ];
        replica.send((known.clone() + &rest.map(request).concat()).as_bytes());
        replica.wait_gone();
        wait_until("the cause to be logged", LONG, || {
            server.log().contains(name)
        });
        let mut client = server.client();
        assert_eq!(client.call(&["EXISTS", "s", "before"]).int(), 2);
        assert_eq!(client.call(&["EXISTS", "half", "after"]).int(), 0);
        assert_eq!(client.info("master_link_status"), "down");
        assert_eq!(client.info("unexpected_error_replies"), "1");
        // Only now it comes again, and asks for the transaction.
        client
            .call(&["CONFIG", "SET", "replica-skip-unknown-commands", "yes"])
            .assert_ok();
        let (mut replica, asked) = Replica::accept(&listener);
        assert_eq!(asked[1..], [ID, &(known.len() + 1).to_string()]);
        assert_eq!(server.log().matches(name).count(), 1);
        replica.send(format!("+CONTINUE\r\n{}", rest.map(request).concat()).as_bytes());
        wait_for_key(&server, "after");
    }
}

#[test]
fn a_snapshot_with_data_of_a_module_is_named_once() {
    // A key of the type "vectorset", in an unknown version.
    const FILE: &[u8] =
        b"REDIS0012\x07\x01v\x81\xbd\xe7-\xa2\xbb\x1e\xb4\x09\0\xff\0\0\0\0\0\0\0\0";
    let (listener, server, mut replica) = followed();
    for _ in 0..2 {
        replica.send(format!("+FULLRESYNC {ID} 0\r\n${}\r\n", FILE.len()).as_bytes());
        replica.send(FILE);
        replica.wait_gone();
        (replica, _) = Replica::accept(&listener);
    }
    let log = server.log();
    let name = "'vectorset' (vector sets) at the key 'v'";
    assert_eq!(log.matches(name).count(), 1, "{log}");
}

/// A Redis hands on the padding that it has got from an EagleDB.
#[test]
fn padding_counts_together_with_the_next_request() {
    let (_listener, server, mut replica) = followed();
    replica.synchronize();
    let stream = "*-999999999999999999\r\n*-9\r\n".to_owned() + &request(&["SET", "a", "1"]);
    stream.bytes().for_each(|byte| replica.send(&[byte]));
    wait_for_key(&server, "a");
    let offset = server.client().info("slave_repl_offset");
    assert_eq!(offset, stream.len().to_string());
}

/// Before Redis 8, a document stays when JSON.DEL deletes its last child.
#[test]
fn a_restarted_replica_empties_documents_as_its_primary_does() {
    let (listener, mut server, mut replica) = followed();
    replica.synchronize();
    replica.send(request(&["SET", "a", "1"]).as_bytes());
    wait_for_key(&server, "a");
    for (version, documents) in [("7.4.1", 1), ("8.0.0", 0)] {
        server.stop();
        server.start();
        let (mut replica, asked) = Replica::accept_as(&listener, version);
        assert_eq!(asked[1], ID);
        let stream = [
            &["JSON.SET", "document", "$", r#"{"child":1}"#][..],
            &["JSON.DEL", "document", "$.child"],
            &["SET", version, "1"],
        ];
        replica.send(format!("+CONTINUE\r\n{}", stream.map(request).concat()).as_bytes());
        wait_for_key(&server, version);
        let found = server.client().call(&["EXISTS", "document"]).int();
        assert_eq!(found, documents, "{version}");
    }
}
