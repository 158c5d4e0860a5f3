//! Clients that send many requests one by one, and then do something else. They are served in a special way while
//! they do the former; the server must notice the change in time and lose nothing.

use std::time::Duration;

use eagledb_tests::{Client, Kind, Launch, Server, wait_for};

const PATIENCE: Duration = Duration::from_secs(20);

/// Enough single requests for a client to be served in the special way.
const QUESTIONS: usize = 40;

fn server() -> Server {
    // With one thread, all clients of a test are served by the same one.
    Launch::eagledb().option("worker-threads", "1").start()
}

/// A client that has sent single requests for a while.
fn asker(server: &Server) -> Client {
    let mut client = server.client();
    ask(&mut client);
    client
}

#[track_caller]
fn ask(client: &mut Client) {
    for number in 0..QUESTIONS {
        let number = number.to_string();
        assert_eq!(client.call(&["ECHO", &number]).text(), number);
    }
}

#[track_caller]
fn wait_blocked(client: &mut Client, count: usize) {
    wait_for("clients to block", PATIENCE, || {
        (client.info("blocked_clients") == count.to_string()).then_some(())
    });
}

/// Waits until nobody else is connected.
#[track_caller]
fn wait_alone(client: &mut Client) {
    wait_for("the others to go", PATIENCE, || {
        (client.info("connected_clients") == "1").then_some(())
    });
}

#[test]
fn requests_come_in_pieces_and_in_heaps() {
    let server = server();
    let mut client = asker(&server);
    for piece in [
        &b"*2\r\n$4\r\nEC"[..],
        b"HO\r\n$3\r",
        b"\nabc\r",
        b"\nPING\r\n",
    ] {
        client.send_raw(piece).unwrap();
        client.flush().unwrap();
        std::thread::sleep(Duration::from_millis(5));
    }
    assert_eq!(client.receive().unwrap().text(), "abc");
    assert_eq!(client.receive().unwrap().text(), "PONG");
    // More than is read at once, with requests that end anywhere in it, and replies longer than what is written at
    // once.
    for len in [10, 1000, 16_383, 16_384, 70_000, 3_000_000] {
        ask(&mut client);
        let word = "x".repeat(len);
        let requests: Vec<Vec<&str>> = (0..(400_000 / len).clamp(2, 3000))
            .map(|_| vec!["ECHO", &word])
            .collect();
        for reply in client.pipeline(&requests) {
            assert!(reply.text() == word);
        }
    }
    ask(&mut client);
}

#[test]
fn clients_that_end_are_answered_before() {
    let server = server();
    for _ in 0..20 {
        let mut client = asker(&server);
        client.send(&["ECHO", "last"]).unwrap();
        assert_eq!(client.finish(), b"$4\r\nlast\r\n");
    }
    let mut client = asker(&server);
    client.send(&["QUIT"]).unwrap();
    client.send(&["ECHO", "nobody"]).unwrap();
    assert_eq!(client.finish(), b"+OK\r\n");
    let mut client = asker(&server);
    client.send_raw(b"*1\r\n$x\r\n").unwrap();
    let text = client.finish();
    assert_eq!(text, b"-ERR Protocol error: invalid bulk length\r\n");
    wait_alone(&mut server.client());
}

/// A client that disconnects during WAIT must be removed.
#[test]
fn a_client_that_leaves_amid_wait_is_gone() {
    for kind in [Kind::EagleDb, Kind::Redis] {
        let server = Launch::of(kind).start();
        let (mut client, mut other) = (server.client(), server.client());
        client.send(&["WAIT", "1", "0"]).unwrap();
        client.flush().unwrap();
        wait_blocked(&mut other, 1);
        drop(client);
        wait_alone(&mut other);
    }
}

/// If a client disconnects during a pause, its paused write must not run later, possibly after newer writes of the
/// same client on another connection.
#[test]
fn a_write_that_is_paused_ends_with_its_client() {
    for kind in [Kind::EagleDb, Kind::Redis] {
        let server = Launch::of(kind).start();
        let (mut client, mut other) = (server.client(), server.client());
        other
            .call(&["CLIENT", "PAUSE", "100000", "WRITE"])
            .assert_ok();
        client.send(&["SET", "key", "old"]).unwrap();
        client.flush().unwrap();
        wait_blocked(&mut other, 1);
        drop(client);
        wait_alone(&mut other);
        other.call(&["CLIENT", "UNPAUSE"]).assert_ok();
        assert!(other.call(&["GET", "key"]).is_nil(), "{kind:?}");
    }
}

/// Only blocked requests are dropped when a client disconnects; others still run.
#[test]
fn what_was_sent_before_the_end_is_done_however_long_it_takes() {
    for kind in [Kind::EagleDb, Kind::Redis] {
        let server = Launch::of(kind).start();
        let mut client = server.client();
        for words in [&["SAVE"][..], &["FLUSHALL"], &["ECHO", "behind"]] {
            client.send(words).unwrap();
        }
        assert_eq!(client.finish(), b"+OK\r\n+OK\r\n$6\r\nbehind\r\n");
    }
}

#[test]
fn a_client_that_has_only_asked_blocks_and_asks_again() {
    let server = server();
    let (mut client, mut other) = (asker(&server), asker(&server));
    for round in 0..5 {
        client.send(&["BLPOP", "list", "0"]).unwrap();
        client.send(&["ECHO", "behind"]).unwrap();
        client.flush().unwrap();
        wait_blocked(&mut other, 1);
        other
            .call(&["RPUSH", "list", &round.to_string()])
            .assert_no_error();
        assert_eq!(client.message(), ["list", &round.to_string()]);
        assert_eq!(client.receive().unwrap().text(), "behind");
        ask(&mut client);
        ask(&mut other);
    }
    // A blocked client may disconnect.
    client.send(&["BLPOP", "list", "0"]).unwrap();
    client.flush().unwrap();
    wait_blocked(&mut other, 1);
    drop(client);
    wait_blocked(&mut other, 0);
}

#[test]
fn messages_and_the_end_reach_a_client_that_only_asks() {
    let server = server();
    let (mut client, mut other) = (asker(&server), asker(&server));
    client.call(&["HELLO", "3"]).assert_no_error();
    assert_eq!(client.call(&["SUBSCRIBE", "news"]).items().len(), 3);
    for round in 0..5 {
        ask(&mut client);
        let text = round.to_string();
        assert_eq!(other.call(&["PUBLISH", "news", &text]).int(), 1);
        assert_eq!(client.message(), ["message", "news", &text]);
    }
    ask(&mut client);
    let id = client.call(&["CLIENT", "ID"]).int().to_string();
    ask(&mut client);
    assert_eq!(other.call(&["CLIENT", "KILL", "ID", &id]).int(), 1);
    assert_eq!(client.finish(), b"");
    ask(&mut other);
}

#[test]
fn a_pause_holds_clients_that_only_ask() {
    let server = server();
    let (mut client, mut other) = (asker(&server), asker(&server));
    other
        .call(&["CLIENT", "PAUSE", "100000", "WRITE"])
        .assert_ok();
    client.send(&["SET", "key", "value"]).unwrap();
    client.flush().unwrap();
    wait_blocked(&mut other, 1);
    assert!(other.call(&["GET", "key"]).is_nil());
    other.call(&["CLIENT", "UNPAUSE"]).assert_ok();
    client.receive().unwrap().assert_ok();
    assert_eq!(other.call(&["GET", "key"]).text(), "value");
    ask(&mut client);
}

#[test]
fn replies_wait_for_a_client_that_does_not_read_them() {
    let server = server();
    let (mut client, mut other) = (asker(&server), asker(&server));
    other
        .call(&["SET", "long", &"x".repeat(1_000_000)])
        .assert_ok();
    const REPLIES: usize = 64;
    for _ in 0..REPLIES {
        client.send(&["GET", "long"]).unwrap();
    }
    client.flush().unwrap();
    // Others are served meanwhile.
    ask(&mut other);
    for _ in 0..REPLIES {
        assert_eq!(client.receive().unwrap().text().len(), 1_000_000);
    }
    ask(&mut client);
}

#[test]
fn clients_that_only_ask_are_answered_beside_a_slow_script() {
    let server = server();
    let (mut client, mut other) = (asker(&server), asker(&server));
    other
        .call(&["CONFIG", "SET", "busy-reply-threshold", "10"])
        .assert_ok();
    client.send(&["EVAL", "while true do end", "0"]).unwrap();
    client.flush().unwrap();
    wait_for("the script to be slow", PATIENCE, || {
        let reply = other.call(&["PING"]);
        reply.error().filter(|text| text.starts_with("BUSY"))
    });
    for _ in 0..QUESTIONS {
        assert!(other.call(&["PING"]).expect_error().starts_with("BUSY"));
    }
    // Further requests of the client that sent the script run when the script has ended.
    client.send(&["ECHO", "behind"]).unwrap();
    client.flush().unwrap();
    other.call(&["SCRIPT", "KILL"]).assert_ok();
    let killed = client.receive().unwrap().expect_error();
    assert!(killed.contains("killed by user"), "{killed}");
    assert_eq!(client.receive().unwrap().text(), "behind");
    ask(&mut client);
    ask(&mut other);
}

/// While the server sleeps their requests arrive; then it serves them in one go, and replies to all at once.
#[test]
fn each_of_many_clients_that_are_served_together_gets_its_reply() {
    let server = server();
    let mut clients: Vec<Client> = (0..150).map(|_| asker(&server)).collect();
    let mut sleeper = asker(&server);
    for round in 0..5 {
        sleeper.send(&["DEBUG", "SLEEP", "0.1"]).unwrap();
        sleeper.flush().unwrap();
        for (number, client) in clients.iter_mut().enumerate() {
            client
                .send(&["ECHO", &format!("{round} {number}")])
                .unwrap();
            client.flush().unwrap();
        }
        for (number, client) in clients.iter_mut().enumerate() {
            let reply = client.receive().unwrap().text();
            assert_eq!(reply, format!("{round} {number}"));
        }
        sleeper.receive().unwrap().assert_ok();
    }
}

#[test]
fn a_reply_does_not_wait_for_a_slow_script_that_runs_next() {
    let server = server();
    let (mut client, mut other, mut sleeper) = (asker(&server), asker(&server), asker(&server));
    client
        .call(&["CONFIG", "SET", "busy-reply-threshold", "10"])
        .assert_ok();
    sleeper.send(&["DEBUG", "SLEEP", "0.3"]).unwrap();
    sleeper.flush().unwrap();
    client.send(&["ECHO", "before"]).unwrap();
    client.flush().unwrap();
    other.send(&["EVAL", "while true do end", "0"]).unwrap();
    other.flush().unwrap();
    assert_eq!(client.receive().unwrap().text(), "before");
    wait_for("the script to be killed", PATIENCE, || {
        (client.call(&["SCRIPT", "KILL"]).error().is_none()).then_some(())
    });
    other.receive().unwrap().expect_error();
}

/// The read buffer of an idle client must be released, even while the client is served in the special way.
#[test]
fn the_buffer_of_a_silent_client_is_given_back() {
    let server = server();
    let (mut client, mut other) = (asker(&server), asker(&server));
    let id = client.call(&["CLIENT", "ID"]).int().to_string();
    ask(&mut client);
    let room = |other: &mut Client| {
        let line = other.call(&["CLIENT", "LIST", "ID", &id]).text();
        let (_, rest) = line.split_once("qbuf-free=").expect("a field");
        let (number, _) = rest.split_once(' ').expect("another field");
        number.parse::<usize>().expect("a number")
    };
    wait_for("the buffer to go", PATIENCE, || {
        (room(&mut other) == 0).then_some(())
    });
    ask(&mut client);
}
