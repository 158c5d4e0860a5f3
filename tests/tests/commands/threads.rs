//! Threads join when there is work (`worker-assignment on-demand`): a slow command holds up no other client, clients do not
//! notice that they change threads, and an idle server is idle. Also the processors that threads run on.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use eagledb_tests::{Certificates, Client, Launch, Reply, Server, wait_until};
use rustix::process::Signal;
use rustix::thread::{CpuSet, sched_getaffinity};

const PATIENCE: Duration = Duration::from_secs(120);

const ENDLESS: &str = "redis.log(redis.LOG_WARNING, 'has begun') while true do end";

/// Two threads, and scripts that never count as slow.
fn launch() -> Launch {
    Launch::eagledb()
        .option("worker-threads", "2")
        .option("busy-reply-threshold", "0")
}

/// Clients that the server knows.
fn clients<const COUNT: usize>(server: &Server) -> [Client; COUNT] {
    std::array::from_fn(|_| {
        let mut client = server.client();
        // Unlike PING, this waits until a new server serves its data.
        client.call(&["EXISTS", "none"]).assert_no_error();
        client
    })
}

fn send(client: &mut Client, request: &[&str]) {
    client.send(request).unwrap();
    client.flush().unwrap();
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn begin_endless(server: &Server, client: &mut Client, key: &str) {
    let begun = || server.log().matches("has begun").count();
    let before = begun();
    send(client, &["EVAL", ENDLESS, "1", key]);
    wait_until("the script to begin", PATIENCE, || begun() > before);
}

/// The folders in `/proc` of the server's threads whose names begin with one of `names`.
fn threads(server: &Server, names: &[&str]) -> Vec<PathBuf> {
    let all = std::fs::read_dir(format!("/proc/{}/task", server.pid().as_raw_nonzero()));
    let is_meant = |folder: &PathBuf| {
        let name = std::fs::read_to_string(folder.join("comm")).unwrap_or_default();
        names.iter().any(|start| name.starts_with(start))
    };
    let folders = all.unwrap().map(|entry| entry.unwrap().path());
    folders.filter(is_meant).collect()
}

/// The same line of the `status` of each of those threads.
fn status(server: &Server, names: &[&str], field: &str) -> Vec<String> {
    let read = |folder: PathBuf| {
        let text = std::fs::read_to_string(folder.join("status")).unwrap();
        let line = text.lines().find_map(|line| line.strip_prefix(field));
        line.expect("the kernel shows it").trim().to_owned()
    };
    threads(server, names).into_iter().map(read).collect()
}

/// Stops the server, so that it finds the next requests all at once.
fn stop(server: &Server) {
    server.signal(Signal::STOP);
    wait_until("the workers to stop", PATIENCE, || {
        let states = status(server, &["worker"], "State:");
        states.iter().all(|state| state.starts_with('T'))
    });
}

#[test]
fn a_script_that_never_ends_holds_up_no_other_client() {
    let certificates = Certificates::make();
    for launch in [launch(), launch().tls(&certificates)] {
        let launch = launch.option("client-output-buffer-limit", "pubsub 1kb 0 0");
        let server = launch.start();
        let [mut runs, mut writes, mut listens, mut waits, mut is_killed] = clients(&server);
        listens.call(&["SUBSCRIBE", "news"]).assert_no_error();
        is_killed.call(&["SUBSCRIBE", "flood"]).assert_no_error();
        begin_endless(&server, &mut runs, "a");

        writes.call(&["SET", "b", "1"]).assert_ok();
        assert_eq!(writes.call(&["PUBLISH", "news", "hello"]), Reply::Int(1));
        assert_eq!(listens.message(), ["message", "news", "hello"]);
        send(&mut waits, &["BLPOP", "c", "0"]);
        wait_until("the client to block", PATIENCE, || {
            writes.info("blocked_clients") == "1"
        });
        writes.call(&["RPUSH", "c", "job"]).assert_no_error();
        assert_eq!(waits.message(), ["c", "job"]);
        // Not by CLIENT KILL, which waits for all slots.
        writes
            .call(&["PUBLISH", "flood", &"x".repeat(20_000)])
            .assert_no_error();
        let end = is_killed.receive().expect_err("it is closed").kind();
        assert!(![ErrorKind::WouldBlock, ErrorKind::TimedOut].contains(&end));
        // One of two in a row would have gone to the thread of the script.
        for mut new in clients::<2>(&server) {
            assert_eq!(new.call(&["GET", "b"]).text(), "1");
        }
    }
}

/// Without timer signals, the main thread's periodic check must detect a stalled worker. It detects a worker that waits for the disk in the
/// same way.
#[test]
fn a_stall_is_found_without_the_timers_of_workers() {
    let server = launch().under(&["prlimit", "--sigpending=0"]).start();
    assert!(server.log().contains("Can't start the workers' timers"));
    let [mut runs, mut writes] = clients(&server);
    begin_endless(&server, &mut runs, "a");
    writes.call(&["SET", "b", "1"]).assert_ok();
}

/// The element takes two moves, and a script holds the last destination.
#[test]
fn a_push_waits_for_the_destinations_of_blocked_moves() {
    for push in [
        "RPUSH from job",
        "LLEN from; RPUSH from job",
        "MULTI; CLIENT ID; RPUSH from job; EXEC",
        "RPUSH other job; RENAME other from",
        "EVAL return(redis.call('RPUSH','from','job')) 0",
    ] {
        let server = launch().start();
        let [mut runs, mut writes, mut first, mut second, mut watches] = clients(&server);
        send(&mut first, &words("BLMOVE from via LEFT LEFT 0"));
        send(&mut second, &words("BRPOPLPUSH via to 0"));
        wait_until("the clients to block", PATIENCE, || {
            watches.info("blocked_clients") == "2"
        });
        let until_told = "redis.log(redis.LOG_WARNING, 'has begun') while redis.call('PUBSUB', 'NUMPAT') == 0 do end";
        send(&mut runs, &["EVAL", until_told, "1", "to"]);
        wait_until("the script to begin", PATIENCE, || {
            server.log().contains("has begun")
        });
        push.split("; ")
            .for_each(|line| writes.send(&words(line)).unwrap());
        writes.flush().unwrap();
        for _ in 0..5 {
            assert!(
                !first.has_reply_within(Duration::from_millis(20)).unwrap(),
                "{push}"
            );
            assert_eq!(watches.call(&["EXISTS", "from", "via"]).int(), 0, "{push}");
        }
        watches.call(&["PSUBSCRIBE", "end"]).assert_no_error();
        assert_eq!(first.receive().unwrap().text(), "job");
        assert_eq!(second.receive().unwrap().text(), "job");
        assert_eq!(first.call(&["LPOP", "to"]).text(), "job");
        assert_eq!(first.call(&["DBSIZE"]).int(), 0);
    }
}

/// The first push of a packet has been seen, so a push to another slot comes after the packet's last.
#[test]
fn a_client_that_waits_for_two_slots_is_served_by_the_earlier_packet() {
    for (own, other) in [("{a}", "{b}"), ("{b}", "{a}")] {
        let server = launch().start();
        let [mut packet, mut first, mut both, mut watches] = clients(&server);
        let last = format!("{own}last");
        send(&mut first, &["BLPOP", own, "0"]);
        send(&mut both, &["BLPOP", &last, other, "0"]);
        wait_until("the clients to block", PATIENCE, || {
            watches.info("blocked_clients") == "2"
        });
        let until_told = "while redis.call('PUBSUB', 'NUMPAT') == 0 do end";
        packet.send(&["RPUSH", own, "job"]).unwrap();
        packet.send(&["EVAL", until_told, "1", own]).unwrap();
        send(&mut packet, &["RPUSH", &last, "job"]);
        first.receive().unwrap().assert_no_error();
        send(&mut first, &["RPUSH", other, "job"]);
        assert!(!both.has_reply_within(Duration::from_millis(200)).unwrap());
        watches.call(&["PSUBSCRIBE", "end"]).assert_no_error();
        assert_eq!(both.receive().unwrap().items()[0].text(), last);
    }
}

/// Of the two directions, one has the destination in the lower slot.
#[test]
fn a_transaction_on_both_lists_never_sees_the_job_of_a_blocked_move() {
    let server = Launch::eagledb().on_all_threads().start();
    for (from, to) in [("a", "b"), ("b", "a")] {
        let [mut looks, mut pushes, mut moves] = clients(&server);
        std::thread::scope(|scope| {
            let jobs = scope.spawn(|| {
                for _ in 0..300 {
                    send(&mut moves, &["BLMOVE", from, to, "LEFT", "LEFT", "0"]);
                    wait_until("the client to block", PATIENCE, || {
                        pushes.info_number("clients", "blocked_clients") == Some(1)
                    });
                    pushes.call(&["RPUSH", from, "job"]).assert_no_error();
                    assert_eq!(moves.receive().unwrap().text(), "job");
                }
                pushes.call(&["DEL", to]).assert_no_error();
            });
            let look = vec![
                vec![
                    vec!["MULTI"],
                    vec!["LLEN", from],
                    vec!["DEL", to],
                    vec!["EXEC"]
                ];
                50
            ]
            .concat();
            while !jobs.is_finished() {
                for replies in looks.pipeline(&look).chunks(4) {
                    assert_eq!(replies[3].items()[0].int(), 0, "a job in the source");
                }
            }
        });
    }
}

/// The thread finds three clients ready at once. When the script begins, the reply to the first is not sent yet, and the
/// request of the last is not read yet.
#[test]
fn what_a_thread_had_begun_before_a_script_is_done_by_another() {
    let with_disk = launch()
        .option("appendonly", "yes")
        .option("appendfsync", "always");
    for launch in [launch(), with_disk] {
        let server = launch.start();
        let [mut before, mut runs, mut behind] = clients(&server);
        stop(&server);
        send(&mut before, &["INCR", "b"]);
        send(&mut runs, &["EVAL", ENDLESS, "1", "a"]);
        send(&mut behind, &["INCR", "c"]);
        server.signal(Signal::CONT);
        assert_eq!(before.receive().unwrap(), Reply::Int(1));
        assert_eq!(behind.receive().unwrap(), Reply::Int(1));
    }
}

#[test]
fn the_only_thread_answers_a_request_that_it_has_received_together_with_a_slow_script() {
    let launch = launch().option("worker-threads", "1");
    let server = launch.option("busy-reply-threshold", "10").start();
    let [mut runs, mut kills] = clients(&server);
    // Connections that only wait for requests are parked, and then they are read together.
    for _ in 0..20 {
        kills.call(&["PING"]).assert_no_error();
        runs.call(&["PING"]).assert_no_error();
    }
    stop(&server);
    send(&mut runs, &["EVAL", ENDLESS, "1", "a"]);
    send(&mut kills, &["PING"]);
    server.signal(Signal::CONT);
    let mut reply = kills.receive().unwrap();
    // The system may report the two sockets in either order.
    if reply.error().is_none() {
        wait_until("the script to count as slow", PATIENCE, || {
            reply = kills.call(&["PING"]);
            reply.error().is_some()
        });
    }
    assert!(reply.expect_error().starts_with("BUSY"));
    kills.call(&["SCRIPT", "KILL"]).assert_ok();
    runs.receive().unwrap().expect_error();
}

#[test]
fn scripts_on_all_threads_can_be_killed_by_a_client_from_before() {
    let server = launch().option("busy-reply-threshold", "300").start();
    let [mut first, mut second, mut kills] = clients(&server);
    // If the machine delays the second one for long, it is refused instead.
    send(&mut first, &["EVAL", ENDLESS, "1", "a"]);
    send(&mut second, &["EVAL", ENDLESS, "1", "b"]);
    wait_until("a script to count as slow", PATIENCE, || {
        let error = kills.call(&["PING"]).error();
        error.is_some_and(|error| error.starts_with("BUSY"))
    });
    // Only scripts that count as slow are killed.
    for mut client in [first, second] {
        wait_until("the script to end", PATIENCE, || {
            let _ = kills.call(&["SCRIPT", "KILL"]);
            client.has_reply_within(Duration::from_millis(10)).unwrap()
        });
        client.receive().unwrap().expect_error();
    }
}

/// Scripts of some milliseconds keep stalling the threads. Blocking commands and long replies take connections to their
/// tasks, and to other threads.
#[test]
fn replies_and_messages_keep_their_order_while_clients_change_threads() {
    const WRITERS: usize = 6;
    const ROUNDS: usize = 120;
    const DEPTH: usize = 5;
    let server = launch().option("worker-threads", "3").start();
    let [mut listens] = clients(&server);
    listens.call(&["SUBSCRIBE", "news"]).assert_no_error();
    let long = "x".repeat(100_000);
    let is_over = AtomicBool::new(false);
    let write = |writer: usize| {
        let (mut client, name) = (server.client(), writer.to_string());
        for round in 0..ROUNDS {
            let numbers = round * DEPTH + 1..=(round + 1) * DEPTH;
            for number in numbers.clone() {
                client.send(&["INCR", &name]).unwrap();
                let message = format!("{writer} {number}");
                client.send(&["PUBLISH", "news", &message]).unwrap();
            }
            client.flush().unwrap();
            for number in numbers {
                assert_eq!(client.receive().unwrap(), Reply::Int(number as i64));
                assert_eq!(client.receive().unwrap(), Reply::Int(1));
            }
            match round % (2 + 3 * writer) {
                0 => assert!(client.call(&["BLPOP", "none", "0.001"]).is_nil()),
                1 => assert!(client.call(&["ECHO", &long]).text() == long),
                _ => {}
            }
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = server.client();
            // The bound ends it if the test fails.
            for _ in (0..2000).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                client
                    .call(&["EVAL", "for i = 1, 500000 do end", "1", "slow"])
                    .assert_no_error();
            }
        });
        for writer in 0..WRITERS {
            scope.spawn(move || write(writer));
        }
        let mut last = [0; WRITERS];
        for _ in 0..WRITERS * ROUNDS * DEPTH {
            let message = listens.message();
            let (writer, number) = message[2].split_once(' ').unwrap();
            let last = &mut last[writer.parse::<usize>().unwrap()];
            *last += 1;
            assert_eq!(number, last.to_string());
        }
        is_over.store(true, Ordering::Relaxed);
    });
}

#[test]
fn the_threads_of_an_idle_server_sleep() {
    let server = launch().start();
    let [mut client, _idle] = clients(&server);
    client
        .call(&["EVAL", "for i = 1, 3000000 do end", "0"])
        .assert_no_error();
    let names = ["worker", "watchdog"];
    assert_eq!(threads(&server, &names).len(), 3);
    wait_until("all of them to sleep through a while", PATIENCE, || {
        let wakes = || status(&server, &names, "voluntary_ctxt_switches:");
        let before = wakes();
        assert!(!client.has_reply_within(Duration::from_millis(250)).unwrap());
        let states = status(&server, &names, "State:");
        wakes() == before && states.iter().all(|state| state.starts_with('S'))
    });
}

#[test]
fn threads_run_on_the_processors_that_are_named() {
    let allowed = sched_getaffinity(None).unwrap();
    let mut numbers = (0..CpuSet::MAX_CPU).filter(|number| allowed.is_set(*number));
    let first = numbers.next().expect("this runs somewhere").to_string();
    let last = numbers.next_back().map_or(first.clone(), |n| n.to_string());
    let server = Launch::eagledb()
        .option("server-cpulist", &first)
        .option("bio_cpulist", &last)
        .option("bgsave_cpulist", "one,two")
        .option("aof_rewrite_cpulist", "1023")
        .start();
    clients::<1>(&server);
    let processors = |name| status(&server, &[name], "Cpus_allowed_list:");
    // One worker for each processor, unless `EAGLEDB_ARGS` names a number.
    let mut workers = processors("worker");
    if server.is_started_with("worker-threads") {
        workers.dedup();
    }
    assert_eq!(workers, [first]);
    wait_until("the keyspace thread to move", PATIENCE, || {
        processors("keyspace") == [last.as_str()]
    });
    let log = server.log();
    assert!(log.contains("'bgsave_cpulist one,two' has no effect: it is not a list"));
    assert!(log.contains("'aof_rewrite_cpulist 1023' has no effect: the system allows none"));
}
