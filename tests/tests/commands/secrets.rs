//! Passwords sent by a client must not stay in the server's memory after use: neither in the read buffer, nor where
//! commands are run.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;

use eagledb_tests::{Certificates, Client, Launch, Server, skip};

/// The memory of the server. Some machines do not permit reading it.
fn memory(server: &Server) -> io::Result<File> {
    File::open(format!("/proc/{}/mem", server.pid().as_raw_pid()))
}

/// A server with one thread whose memory can be read. If that is not permitted, the test is skipped.
fn readable_server() -> Option<Server> {
    readable(Launch::eagledb())
}

fn readable(launch: Launch) -> Option<Server> {
    let server = launch.option("worker-threads", "1").start();
    if let Err(error) = memory(&server) {
        skip(format_args!(
            "the memory of a process cannot be read here: {error}"
        ));
        return None;
    }
    Some(server)
}

/// Whether the server's private, writable memory has these bytes.
fn remembers(server: &Server, bytes: &[u8]) -> bool {
    let memory = memory(server).expect("it was open before");
    let maps = format!("/proc/{}/maps", server.pid().as_raw_pid());
    let maps = fs::read_to_string(maps).expect("it runs");
    maps.lines().any(|line| {
        let (range, rest) = line.split_once(' ').expect("a range of addresses");
        let (start, end) = range.split_once('-').expect("its bounds");
        let [start, end] = [start, end].map(|at| u64::from_str_radix(at, 16).expect("an address"));
        let mut content = vec![0; (end - start) as usize * usize::from(rest.starts_with("rw-p"))];
        // Some areas belong to the system and cannot be read.
        let is_read = memory.read_exact_at(&mut content, start).is_ok();
        is_read && memchr::memmem::find(&content, bytes).is_some()
    })
}

/// A client that has sent single requests for a while, so that the server reads from it in the special way for such
/// clients.
fn calm_client(server: &Server) -> Client {
    const CALLS: usize = 20;
    let mut client = server.client();
    for _ in 0..CALLS {
        let _ = client.call(&["PING"]);
    }
    client
}

#[test]
fn passwords_are_wiped_from_where_they_were_read_into() {
    let Some(server) = readable_server() else {
        return;
    };
    let mut client = calm_client(&server);
    let said = "what-was-said-aloud-stays-until-more-is-said-and-can-be-found";
    let _ = client.call(&["ECHO", said]);
    assert!(remembers(&server, said.as_bytes()));

    let word = |number: usize| format!("word-{number}-that-nobody-but-the-two-of-us-is-to-know");
    for number in 0..2 {
        let (word, wrong) = (word(number), word(number + 1));
        let lines = [
            format!("ACL SETUSER friend on +@all ~* >{word}"),
            format!("AUTH friend {word}"),
            format!("AUTH friend {word}"),
            format!("HELLO 3 AUTH friend {word}"),
            format!("AUTH friend {wrong}"),
            format!("ACL SETUSER friend <{word}"),
        ];
        for line in lines {
            let _ = client.call(&line.split(' ').collect::<Vec<_>>());
            for secret in [&word, &wrong] {
                assert!(!remembers(&server, secret.as_bytes()), "{line}");
            }
        }
    }
}

#[test]
fn passwords_that_came_over_tls_and_the_text_of_the_key_are_wiped() {
    let certificates = Certificates::make();
    let Some(server) = readable(Launch::eagledb().tls(&certificates)) else {
        return;
    };
    let word = "word-that-nobody-but-the-two-of-us-is-to-know";
    for mut client in [server.client(), calm_client(&server)] {
        let _ = client.call(&["AUTH", "friend", word]);
        assert!(!remembers(&server, word.as_bytes()));
    }
    let key = fs::read_to_string(certificates.path("server.key")).unwrap();
    assert!(!remembers(&server, key.lines().nth(2).unwrap().as_bytes()));
}

/// Also for requests that fail before it is known which arguments are secret.
#[test]
fn passwords_of_refused_requests_are_wiped() {
    let Some(server) = readable_server() else {
        return;
    };
    let mut client = calm_client(&server);
    for line in [
        "ACL SETUSER friend on >its-own",
        "ACL SETUSER default >another",
    ] {
        client
            .call(&line.split(' ').collect::<Vec<_>>())
            .assert_ok();
    }
    let word = "word-that-is-said-in-vain-and-is-not-to-be-remembered-for-it";
    let is_refused = |client: &mut Client, line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        client.call(&words).expect_error();
        assert!(!remembers(&server, word.as_bytes()), "{line}");
    };
    let inside = [
        format!("AUTH friend {word} more"),
        format!("HELLO 9 AUTH friend {word}"),
        format!("CONFIG SET requirepass {word} maxmemory"),
        format!("MIGRATE host port key 0 x AUTH {word}"),
    ];
    for line in &inside {
        is_refused(&mut client, line);
    }
    // A client that has not logged in, and then one without permission.
    let mut nobody = calm_client(&server);
    let outside = [
        format!("CONFIG SET requirepass {word}"),
        format!("ACL SETUSER friend >{word}"),
        format!("MIGRATE host port key 0 10 AUTH {word}"),
        format!("HELLO 3 SETNAME n AUTH friend {word}"),
    ];
    for line in &outside {
        is_refused(&mut nobody, line);
    }
    nobody.call(&["AUTH", "friend", "its-own"]).assert_ok();
    for line in &outside {
        is_refused(&mut nobody, line);
    }
}

/// They must also be wiped from the queue of a transaction.
#[test]
fn passwords_are_wiped_when_their_transaction_has_ended() {
    let Some(server) = readable_server() else {
        return;
    };
    let mut client = calm_client(&server);
    let word = |number: usize| {
        format!("word-{number}-that-is-not-to-outlive-the-transaction-it-is-said-in")
    };
    let run = |word: &str| {
        vec![
            format!("ACL SETUSER friend on +@all ~* >{word}"),
            format!("AUTH friend {word}"),
            format!("HELLO 2 AUTH friend {word}"),
        ]
    };
    // The server keeps what CONFIG SET has set, so these transactions are discarded.
    let dropped = |word: &str| {
        vec![
            format!("ACL SETUSER stranger on >{word}"),
            format!("CONFIG SET requirepass {word}"),
            format!("CONFIG SET masterauth {word}"),
        ]
    };
    let rounds = [
        ("EXEC", run(&word(1)), word(1)),
        ("DISCARD", dropped(&word(2)), word(2)),
    ];
    for (end, lines, word) in rounds {
        for line in lines {
            client.call(&["MULTI"]).assert_ok();
            let queued = client.call(&line.split(' ').collect::<Vec<_>>());
            assert_eq!(queued.text(), "QUEUED", "{line}");
            assert!(remembers(&server, word.as_bytes()), "it is queued: {line}");
            assert!(client.call(&[end]).error().is_none(), "{line}");
            assert!(!remembers(&server, word.as_bytes()), "{line}");
        }
    }
    // A transaction that has failed must not keep its commands.
    client.call(&["MULTI"]).assert_ok();
    assert!(client.call(&["GET"]).error().is_some());
    client
        .call(&["ACL", "SETUSER", "friend", &format!(">{}", word(3))])
        .assert_no_error();
    assert!(!remembers(&server, word(3).as_bytes()));
}

/// A request refused for its syntax does not show which arguments are secret. Logs must hide them all the same.
#[test]
fn logs_show_no_password_of_a_refused_request() {
    let server = Launch::eagledb()
        .option("slowlog-log-slower-than", "0")
        .option("slowlog-max-len", "1000")
        .start();
    let (mut client, mut monitor) = (server.client(), server.client());
    monitor.call(&["MONITOR"]).assert_ok();
    let word = "word-that-is-nobodys-business";
    let lines = [
        format!("MIGRATE host 1 key 0 10 AUTH {word} NOSUCH"),
        format!("MIGRATE host 1 key 0 10 NOSUCH AUTH {word}"),
        format!("MIGRATE host 1 key 0 10 AUHT {word}"),
        format!("MIGRATE host 1 key 0 10 AUTH2 {word}"),
        format!("MIGRATE host 1 key 0 10 AUTH {word} KEYS a b"),
        format!("HELLO 3 AUTH {word}"),
        format!("HELLO 9 AUTH default {word}"),
        format!("HELLO 3 SETNAME a\nb AUTH default {word}"),
        format!("HELLO 3 AUHT default {word}"),
        format!("CONFIG SET requirepas {word}"),
        format!("CONFIG SET requirepass {word} maxmemory"),
        format!("CONFIG SET maxmemory requirepass {word}"),
        format!("AUTH default {word} more"),
    ];
    for line in &lines {
        client
            .call(&line.split(' ').collect::<Vec<_>>())
            .expect_error();
    }
    client.call(&["ECHO", "the-end"]).assert_no_error();
    let log = format!("{:?}", client.call(&["SLOWLOG", "GET", "-1"]));
    assert!(!log.contains(word), "{log}");
    assert!(log.contains("MIGRATE") && log.contains("the-end"), "{log}");
    loop {
        let shown = monitor.receive().expect("a line").text();
        assert!(!shown.contains(word), "{shown}");
        if shown.contains("the-end") {
            break;
        }
    }
}
