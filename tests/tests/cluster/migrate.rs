//! MIGRATE to and from redis-server, and under writes.

use std::io::Read;
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use eagledb_tests::port::Port;
use eagledb_tests::{Client, Kind, Launch, Reply, Server, wait_until};

/// Longer than the server may stall on a busy machine, but shorter than a client waits for a reply.
const TIMEOUT_MS: &str = "20000";
const PATIENCE: Duration = Duration::from_secs(20);

/// `MIGRATE 127.0.0.1 port key db timeout options`.
fn migrate(source: &mut Client, target: &Server, key: &str, db: &str, options: &[&str]) -> Reply {
    let port = target.port().to_string();
    let mut command = vec!["MIGRATE", "127.0.0.1", &port, key, db, TIMEOUT_MS];
    command.extend(options);
    source.call(&command)
}

/// The replies when keys are moved between servers of these kinds.
fn story(source: Kind, target: Kind) -> Vec<Reply> {
    let (source, target) = (Launch::of(source).start(), Launch::of(target).start());
    let (mut from, mut to) = (source.client(), target.client());
    let mut seen = Vec::new();
    for key in ["a", "b", "c", "d", "copied"] {
        from.call(&["SET", key, key]).assert_ok();
    }
    from.call(&["HSET", "hash", "field", "value", "n", "17"])
        .assert_no_error();
    from.call(&["PEXPIRE", "b", "100000"]).assert_no_error();

    seen.push(migrate(&mut from, &target, "a", "0", &[]));
    seen.push(migrate(&mut from, &target, "a", "0", &[]));
    seen.push(migrate(
        &mut from,
        &target,
        "",
        "3",
        &["KEYS", "none", "b", "hash"],
    ));
    seen.push(from.call(&["EXISTS", "a", "b", "hash"]));
    seen.push(migrate(&mut from, &target, "copied", "0", &["COPY"]));
    seen.push(migrate(&mut from, &target, "copied", "0", &["copy"]));
    from.call(&["SET", "copied", "changed"]).assert_ok();
    // One key is refused, the other one is moved.
    seen.push(migrate(
        &mut from,
        &target,
        "",
        "0",
        &["KEYS", "copied", "c"],
    ));
    seen.push(from.call(&["EXISTS", "copied", "c"]));
    seen.push(migrate(
        &mut from,
        &target,
        "",
        "0",
        &["REPLACE", "KEYS", "copied"],
    ));
    seen.push(from.call(&["DBSIZE"]));

    seen.push(migrate(&mut from, &target, "d", "99", &[]));
    seen.push(migrate(&mut from, &target, "d", "0", &["AUTH", "wrong"]));
    seen.push(migrate(&mut from, &target, "d", "0", &[]));

    for key in ["a", "copied", "c", "d"] {
        seen.push(to.call(&["GET", key]));
    }
    to.call(&["SELECT", "3"]).assert_ok();
    seen.push(to.call(&["HGETALL", "hash"]));
    let left = to.call(&["PTTL", "b"]).int();
    assert!((90_000..=100_000).contains(&left), "{left}");

    seen.extend(refusals(&mut from, &target));
    seen
}

/// Invalid requests, and targets that cannot be reached.
fn refusals(from: &mut Client, target: &Server) -> Vec<Reply> {
    from.call(&["SET", "e", "e"]).assert_ok();
    // No other process uses the port while it is claimed.
    let port = Port::claim();
    let closed = port.number().to_string();
    let mut seen = vec![
        from.call(&["MIGRATE", "127.0.0.1", &closed, "e", "0", "100"]),
        from.call(&["MIGRATE", "no such host", "6379", "e", "0", "100"]),
        from.call(&["MIGRATE", "127.0.0.1", "port", "e", "0", "100"]),
        from.call(&["MIGRATE", "127.0.0.1", &closed, "none", "0", "100"]),
        from.call(&["MIGRATE", "127.0.0.1", &closed, "e", "x", "100"]),
        from.call(&["MIGRATE", "127.0.0.1", &closed, "e", "0", "x"]),
        from.call(&["MIGRATE", "127.0.0.1", &closed, "e", "0"]),
    ];
    for options in [
        &["KEYS", "e"][..],
        &["AUTH"],
        &["AUTH2", "one"],
        &["NONSENSE"],
        &["COPY", "REPLACE", "MORE"],
    ] {
        seen.push(migrate(from, target, "e", "0", options));
    }
    seen.push(migrate(from, target, "", "0", &["KEYS"]));
    seen.push(from.call(&["GET", "e"]));
    seen
}

#[test]
fn keys_move_as_they_do_between_two_redis_servers() {
    let reference = story(Kind::Redis, Kind::Redis);
    assert_eq!(story(Kind::EagleDb, Kind::Redis), reference);
}

#[test]
fn redis_moves_keys_here_as_to_redis() {
    let reference = story(Kind::Redis, Kind::Redis);
    assert_eq!(story(Kind::Redis, Kind::EagleDb), reference);
}

#[test]
fn credentials_are_sent_and_their_refusal_is_told() {
    let seen = [Kind::EagleDb, Kind::Redis].map(|kind| {
        let (source, target) = (Launch::of(kind).start(), Launch::redis().start());
        let (mut from, mut to) = (source.client(), target.client());
        to.call(&["ACL", "SETUSER", "mover", "on", ">secret", "~*", "+@all"])
            .assert_ok();
        to.call(&["ACL", "SETUSER", "default", "off"]).assert_ok();
        from.call(&["MSET", "a", "1", "b", "2"]).assert_ok();
        [
            migrate(&mut from, &target, "a", "0", &[]),
            migrate(&mut from, &target, "a", "0", &["AUTH", "wrong"]),
            migrate(&mut from, &target, "a", "0", &["AUTH2", "mover", "wrong"]),
            migrate(&mut from, &target, "a", "0", &["AUTH2", "mover", "secret"]),
            migrate(
                &mut from,
                &target,
                "b",
                "0",
                &["COPY", "AUTH2", "mover", "secret", "REPLACE"],
            ),
            from.call(&["MGET", "a", "b"]),
            to.call(&["MGET", "a", "b"]),
        ]
    });
    assert_eq!(seen[0], seen[1]);
}

#[test]
fn no_acknowledged_write_is_lost_while_keys_move() {
    const KEYS: usize = 40;
    const WRITERS: usize = 3;
    let (source, target) = (Launch::eagledb().start(), Launch::redis().start());
    let stop = AtomicBool::new(false);
    let acknowledged: i64 = thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITERS)
            .map(|_| {
                scope.spawn(|| {
                    let (mut client, mut count) = (source.client(), 0);
                    while !stop.load(Ordering::Relaxed) {
                        for key in 0..KEYS {
                            client.call(&["INCR", &format!("key:{key}")]).int();
                            count += 1;
                        }
                    }
                    count
                })
            })
            .collect();
        let mut mover = source.client();
        for key in 0..KEYS {
            let key = format!("key:{key}");
            wait_until("the key to exist", PATIENCE, || {
                mover.call(&["EXISTS", &key]).int() == 1
            });
            migrate(&mut mover, &target, &key, "0", &[]).assert_ok();
        }
        stop.store(true, Ordering::Relaxed);
        writers
            .into_iter()
            .map(|writer| writer.join().unwrap())
            .sum()
    });
    // After a key has moved, INCR creates a new one here that starts at one. The sum of both must be the number of
    // acknowledged commands.
    let mut sum = 0;
    for server in [&source, &target] {
        let mut client = server.client();
        for key in 0..KEYS {
            if let Reply::Bulk(text) = client.call(&["GET", &format!("key:{key}")]) {
                sum += String::from_utf8(text).unwrap().parse::<i64>().unwrap();
            }
        }
    }
    assert_eq!(sum, acknowledged);
}

#[test]
fn a_silent_target_holds_up_only_writers_of_the_slot() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    client.call(&["SET", "key", "old"]).assert_ok();
    // A target that reads everything and never replies.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = silent.local_addr().unwrap().port().to_string();
    let began = Instant::now();
    let mut mover = server.client();
    mover
        .send(&["MIGRATE", "127.0.0.1", &port, "key", "0", "6000"])
        .unwrap();
    mover.flush().unwrap();
    // Data that arrives there shows that the key is being sent.
    let (mut target, _) = silent.accept().unwrap();
    target.read_exact(&mut [0]).unwrap();

    assert_eq!(client.call(&["GET", "key"]).text(), "old");
    client.call(&["SET", "elsewhere", "1"]).assert_ok();
    assert!(began.elapsed() < Duration::from_millis(5700), "others wait");

    client.call(&["SET", "key", "new"]).assert_ok();
    assert!(
        began.elapsed() >= Duration::from_millis(5900),
        "the writer does not wait"
    );
    let reply = mover.receive().unwrap();
    let text = "IOERR error or timeout reading from target instance";
    assert_eq!(reply.error().as_deref(), Some(text));
    assert_eq!(client.call(&["GET", "key"]).text(), "new");
}

/// Starts moving `key` to a node that never replies. Returns the client that asked for it, and the connection at the
/// target.
fn move_to_silence(server: &Server) -> (Client, TcpStream) {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = silent.local_addr().unwrap().port().to_string();
    let mut mover = server.client();
    mover
        .send(&["MIGRATE", "127.0.0.1", &port, "key", "0", TIMEOUT_MS])
        .unwrap();
    mover.flush().unwrap();
    let (mut target, _) = silent.accept().unwrap();
    target.read_exact(&mut [0]).unwrap();
    (mover, target)
}

/// EXEC must wait for a key that MIGRATE is sending, even if the transaction also publishes a message. Otherwise a
/// deleted key would live on at the target.
#[test]
fn a_transaction_with_a_message_waits_for_keys_on_their_way() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    client.call(&["SET", "key", "value"]).assert_ok();
    let (mut mover, target) = move_to_silence(&server);
    client.call(&["MULTI"]).assert_ok();
    client.call(&["DEL", "key"]).assert_no_error();
    client
        .call(&["PUBLISH", "channel", "message"])
        .assert_no_error();
    client.call(&["DBSIZE"]).assert_no_error();
    client.send(&["EXEC"]).unwrap();
    client.flush().unwrap();
    assert!(!client.has_reply_within(Duration::from_millis(500)).unwrap());

    drop(target);
    assert!(mover.receive().unwrap().error().is_some());
    let done = client.receive().unwrap();
    assert_eq!(done.items()[0].int(), 1, "the key is still here");
}

/// PFCOUNT stores its result in the key, so it must wait for MIGRATE. Otherwise the key would count as changed, and
/// stay on both nodes.
#[test]
fn counting_a_key_on_its_way_waits() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    client.call(&["PFADD", "key", "member"]).assert_no_error();
    let (mut mover, target) = move_to_silence(&server);
    client.send(&["PFCOUNT", "key"]).unwrap();
    client.flush().unwrap();
    assert!(!client.has_reply_within(Duration::from_millis(500)).unwrap());
    drop(target);
    assert!(mover.receive().unwrap().error().is_some());
    assert_eq!(client.receive().unwrap().int(), 1);
}

#[test]
fn a_transfer_ends_though_its_client_goes() {
    let (source, target) = (Launch::eagledb().start(), Launch::redis().start());
    let (mut client, mut there) = (source.client(), target.client());
    client.call(&["SET", "key", "value"]).assert_ok();
    // The target sleeps while it receives the key.
    there.send(&["DEBUG", "SLEEP", "0.5"]).unwrap();
    there.flush().unwrap();
    thread::sleep(Duration::from_millis(100));
    let mut mover = source.client();
    let port = target.port().to_string();
    mover
        .send(&["MIGRATE", "127.0.0.1", &port, "key", "0", TIMEOUT_MS])
        .unwrap();
    mover.flush().unwrap();
    thread::sleep(Duration::from_millis(100));
    drop(mover);
    there.receive().unwrap().assert_ok();
    wait_until("the key to leave", PATIENCE, || {
        client.call(&["EXISTS", "key"]).int() == 0
    });
    assert_eq!(there.call(&["GET", "key"]).text(), "value");
}
