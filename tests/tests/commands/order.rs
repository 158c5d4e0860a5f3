//! Guarantees that a single-threaded server gives automatically, and a multi-threaded one must ensure: of any two
//! commands one comes first, for all clients. All of them hold for redis-server 7.0.15 too.

use std::thread::sleep;
use std::time::{Duration, Instant};

use eagledb_tests::{Client, Kind, Launch, Reply, Server, wait_until};

const BOTH: [Kind; 2] = [Kind::EagleDb, Kind::Redis];

/// Long enough for a request to have started, unless the machine is very busy. In that case, a test may miss a fault.
const HEAD_START: Duration = Duration::from_millis(30);

/// Keeps a script busy for a large part of a second.
const WORK: &str = "for i = 1, 50000000 do end";

/// A server that never replies BUSY because of a script, which may take many seconds on a slow machine.
fn patient_server(kind: Kind) -> Server {
    Launch::of(kind)
        .on_all_threads()
        .option("busy-reply-threshold", "60000")
        .start()
}

fn start(client: &mut Client, words: &[&str]) {
    client.send(words).expect("the server reads");
    client.flush().expect("the server reads");
    sleep(HEAD_START);
}

/// If two transactions each watch a key that the other one changes, only one may succeed.
#[test]
fn of_two_transactions_that_watch_each_other_one_is_done() {
    for kind in BOTH {
        let server = Launch::of(kind).on_all_threads().start();
        let (mut first, mut second) = (server.client(), server.client());
        let fill = "for i = 1, 200 do local t = {} for j = 1, 1000 do t[j] = redis.sha1hex(i * j) end \
                    redis.call('RPUSH', '{x}list', unpack(t)) end";
        first.call(&["EVAL", fill, "0"]).assert_no_error();
        for client in [&mut first, &mut second] {
            client.call(&["WATCH", "x", "y"]).assert_ok();
            client.call(&["MULTI"]).assert_ok();
        }
        first.call(&["SET", "x", "1"]).assert_no_error();
        first
            .call(&["SORT", "{x}list", "ALPHA", "LIMIT", "0", "1"])
            .assert_no_error();
        second.call(&["SET", "y", "1"]).assert_no_error();
        start(&mut first, &["EXEC"]);
        let done = [second.call(&["EXEC"]), first.receive().expect("a reply")];
        let count = done.iter().filter(|reply| !reply.is_nil()).count();
        assert_eq!(count, 1, "{kind:?}");
        assert_eq!(first.call(&["EXISTS", "x", "y"]), Reply::Int(1), "{kind:?}");
    }
}

/// The value of `key` now, and after `writer` got its reply or was disconnected.
fn now_and_later(client: &mut Client, writer: &mut Client, key: &str) -> [Reply; 2] {
    let now = client.call(&["GET", key]);
    // The reply does not matter, and there is none after a kill.
    let _ = writer.receive_within(Duration::from_secs(5));
    [now, client.call(&["GET", key])]
}

/// After CLIENT PAUSE is confirmed, no write may still be executed. Otherwise it is lost when clients move to a
/// replica.
#[test]
fn nothing_is_written_once_a_pause_is_confirmed() {
    for kind in BOTH {
        let server = patient_server(kind);
        let mut client = server.client();
        let declared = format!("{WORK} redis.call('SET', KEYS[1], 'late')");
        let undeclared = format!("{WORK} redis.call('SET', 'undeclared', 'late')");
        let scripts: [(&str, &[&str]); 2] = [
            ("declared", &["EVAL", &declared, "1", "declared"]),
            ("undeclared", &["EVAL", &undeclared, "0"]),
        ];
        for (key, words) in scripts {
            let mut writer = server.client();
            start(&mut writer, words);
            client
                .call(&["CLIENT", "PAUSE", "100000", "WRITE"])
                .assert_ok();
            let [now, later] = now_and_later(&mut client, &mut writer, key);
            assert_eq!(now, later, "{kind:?}, {key}");
            client.call(&["CLIENT", "UNPAUSE"]).assert_ok();
        }
    }
}

/// A snapshot must contain nothing written after its confirmation, and everything deleted after it.
#[test]
fn a_confirmed_snapshot_has_nothing_that_comes_later() {
    for kind in BOTH {
        let server = patient_server(kind);
        let (mut writer, mut client) = (server.client(), server.client());
        client.call(&["SET", "deleted", "1"]).assert_ok();
        let log = "redis.log(redis.LOG_WARNING, 'has begun')";
        let script = format!("{log} {WORK} redis.call('SET', KEYS[1], '1')");
        start(&mut writer, &["EVAL", &script, "1", "written"]);
        wait_until("the script", Duration::from_secs(60), || {
            server.log().contains("has begun")
        });
        client.call(&["BGSAVE"]).assert_no_error();
        client.call(&["DEL", "deleted"]).assert_no_error();
        client.call(&["SET", "later", "1"]).assert_ok();
        wait_until("the snapshot ends", Duration::from_secs(60), || {
            client.info("rdb_bgsave_in_progress") == "0"
        });
        let bytes = std::fs::read(server.dir().join("dump.rdb")).expect("it was written");
        let has = |key: &str| bytes.windows(key.len()).any(|part| part == key.as_bytes());
        let found = ["written", "deleted", "later"].map(has);
        assert_eq!(found, [true, true, false], "{kind:?}");
    }
}

/// After a client's end is confirmed, the rest of its pipeline must not run.
#[test]
fn nothing_is_written_for_a_client_once_its_end_is_confirmed() {
    for kind in BOTH {
        let server = patient_server(kind);
        let (mut writer, mut client) = (server.client(), server.client());
        let id = writer.call(&["CLIENT", "ID"]).int().to_string();
        writer
            .send(&["EVAL", WORK, "1", "other"])
            .expect("it reads");
        start(&mut writer, &["SET", "key", "late"]);
        assert_eq!(client.call(&["CLIENT", "KILL", "ID", &id]), Reply::Int(1));
        let [now, later] = now_and_later(&mut client, &mut writer, "key");
        assert_eq!(now, later, "{kind:?}");
    }
}

/// Messages may only come between the confirmations of SUBSCRIBE and RESET. Elsewhere, clients would take them for
/// other replies.
#[test]
fn messages_come_only_between_confirmations() {
    for kind in BOTH {
        let server = Launch::of(kind).on_all_threads().start();
        let (mut publisher, mut client) = (server.client(), server.client());
        std::thread::scope(|scope| {
            let publishing = scope.spawn(|| {
                for _ in 0..10_000 {
                    publisher
                        .call(&["PUBLISH", "news", "text"])
                        .assert_no_error();
                }
            });
            while !publishing.is_finished() {
                let first = client.call(&["SUBSCRIBE", "news"]);
                assert_eq!(first.items()[0].text(), "subscribe", "{kind:?}");
                client.send(&["RESET"]).expect("the server reads");
                let reset = Reply::Simple(b"RESET".to_vec());
                while client.receive().expect("the server answers") != reset {}
                assert_eq!(client.call(&["PING"]).text(), "PONG", "{kind:?}");
            }
        });
    }
}

/// PUBLISH must not count a subscriber whose end has been confirmed.
#[test]
fn who_has_been_killed_gets_no_message() {
    for kind in BOTH {
        let server = Launch::of(kind).on_all_threads().start();
        let mut client = server.client();
        for _ in 0..50 {
            let mut listener = server.client();
            let id = listener.call(&["CLIENT", "ID"]).int().to_string();
            listener.call(&["SUBSCRIBE", "news"]).assert_no_error();
            assert_eq!(client.call(&["CLIENT", "KILL", "ID", &id]), Reply::Int(1));
            let count = client.call(&["PUBLISH", "news", "late"]);
            assert_eq!(count, Reply::Int(0), "{kind:?}");

            let user = ["ACL", "SETUSER", "listener", "on", "nopass", "+@all", "&*"];
            client.call(&user).assert_ok();
            let mut listener = server.client();
            listener.call(&["AUTH", "listener", "any"]).assert_ok();
            listener.call(&["SUBSCRIBE", "news"]).assert_no_error();
            client
                .call(&["ACL", "SETUSER", "listener", "resetchannels"])
                .assert_ok();
            let count = client.call(&["PUBLISH", "news", "late"]);
            assert_eq!(count, Reply::Int(0), "{kind:?}");
        }
    }
}

/// A client may start tracking while a key is being changed. If it reads the old value, it must get an invalidation:
/// also if another client had tracked keys before, and in a transaction.
#[test]
fn who_reads_an_old_value_is_told_of_the_new_one() {
    for (kind, in_transaction) in BOTH
        .into_iter()
        .flat_map(|kind| [(kind, false), (kind, true)])
    {
        let server = patient_server(kind);
        let (mut writer, mut client) = (server.client(), server.client());
        client.call(&["HELLO", "3"]).assert_no_error();
        client.call(&["SET", "key", "old"]).assert_ok();
        let mut earlier = server.client();
        earlier.call(&["CLIENT", "TRACKING", "ON"]).assert_ok();
        earlier.call(&["GET", "other"]).assert_no_error();
        drop(earlier);
        wait_until("nobody tracks", Duration::from_secs(60), || {
            writer.info("tracking_clients") == "0"
        });
        let script = format!("redis.call('SET', KEYS[1], 'new') {WORK}");
        start(&mut writer, &["EVAL", &script, "1", "key"]);
        if in_transaction {
            client.call(&["MULTI"]).assert_ok();
            client.call(&["CLIENT", "TRACKING", "ON"]).assert_no_error();
            client.call(&["EXEC"]).assert_no_error();
        } else {
            client.call(&["CLIENT", "TRACKING", "ON"]).assert_ok();
        }
        if client.call(&["GET", "key"]).text() == "old" {
            let told = client.receive().expect("a message");
            let case = (kind, in_transaction);
            assert_eq!(told.items()[0].text(), "invalidate", "{case:?}");
        }
    }
}

/// SCRIPT KILL must work for a client that connected just before, even if it belongs to the thread that the script
/// keeps busy.
#[test]
fn an_endless_script_is_ended_by_a_client_that_came_before_it_was_slow() {
    let server: Server = Launch::eagledb()
        .option("worker-threads", "1")
        .option("busy-reply-threshold", "1000")
        .start();
    let mut runs = server.client();
    start(&mut runs, &["EVAL", "while true do end", "0"]);
    assert_eq!(server.client().call(&["SCRIPT", "KILL"]).text(), "OK");
    let ended = runs.receive().expect("a reply").error();
    assert!(ended.is_some_and(|error| error.contains("Script killed by user")));
}

/// Locks its slot for some milliseconds, which is less than a thread waits for a slot.
const BRIEF_WORK: &str = "for i = 1, 600000 do end redis.call('SET', KEYS[1], 'done')";

/// A server with so many threads that most clients have their own.
fn server_of_many_threads(kind: Kind) -> Server {
    let launch = Launch::of(kind);
    match kind {
        Kind::EagleDb => launch
            .option("worker-threads", "8")
            .on_all_threads()
            .start(),
        Kind::Redis => launch.start(),
    }
}

/// A request uses the time at which it runs, not that at which it arrived, because other clients may have seen the
/// key expire since.
#[test]
fn who_waits_for_a_key_finds_it_as_it_is_then() {
    for kind in BOTH {
        let server = server_of_many_threads(kind);
        let (mut busy, mut client) = (server.client(), server.client());
        for _ in 0..30 {
            client.call(&["FLUSHALL"]).assert_ok();
            client
                .call(&["SET", "{a}brief", "1", "PX", "1"])
                .assert_ok();
            // The script must outlast the key, which may live for two milliseconds.
            let work = format!("for i = 1, 5000000 do end {BRIEF_WORK}");
            busy.send(&["EVAL", &work, "1", "{a}end"])
                .expect("the server reads");
            busy.flush().expect("the server reads");
            sleep(Duration::from_micros(500));
            let looks = ["MULTI", "GET {a}end", "EXISTS {a}brief", "EXEC"];
            let looks = looks.map(|line| line.split(' ').collect::<Vec<&str>>());
            let found = client.pipeline(&looks).pop().expect("four replies");
            busy.receive().expect("the script ends").assert_no_error();
            if found.items()[0].bytes() == Some(b"done") {
                assert_eq!(found.items()[1], Reply::Int(0), "{kind:?}");
            }
        }
    }
}

/// A push serves a client that moves the element on (BLMOVE) to a list on which another client is blocked. The first
/// client must get its reply only when both are served.
#[test]
fn who_is_served_finds_the_next_one_served() {
    /// How long a thread waits for a slot. If it does not get it in this time, the second client is served later.
    const PATIENCE: Duration = Duration::from_millis(10);
    for kind in BOTH {
        let server = server_of_many_threads(kind);
        let [mut busy, mut first, mut second, mut client] = [(); 4].map(|()| server.client());
        for _ in 0..30 {
            client.call(&["FLUSHALL"]).assert_ok();
            for (waiter, from, to) in [(&mut first, "{a}1", "{a}2"), (&mut second, "{a}2", "{b}3")]
            {
                waiter
                    .send(&["BLMOVE", from, to, "LEFT", "RIGHT", "0"])
                    .expect("the server reads");
                waiter.flush().expect("the server reads");
            }
            wait_until("both wait", Duration::from_secs(10), || {
                client.info("blocked_clients") == "2"
            });
            busy.send(&["EVAL", BRIEF_WORK, "1", "{b}end"])
                .expect("the server reads");
            busy.flush().expect("the server reads");
            sleep(Duration::from_micros(500));
            let pushed = Instant::now();
            client.send(&["RPUSH", "{a}1", "x"]).expect("it reads");
            client.flush().expect("it reads");
            first.receive().expect("it is served").assert_no_error();
            let took = pushed.elapsed();
            let found = first.call(&["LLEN", "{b}3"]);
            assert!(
                found == Reply::Int(1) || took >= PATIENCE,
                "{kind:?}: {found:?} after {took:?}"
            );
            for waiting in [&mut client, &mut second, &mut busy] {
                waiting.receive().expect("a reply").assert_no_error();
            }
        }
    }
}
