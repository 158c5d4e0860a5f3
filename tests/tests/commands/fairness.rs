//! Tests fairness: only a fixed number of later requests may overtake a request or a change of role.
//!
//! Six clients repeat slow requests without a pause. The test counts how many replies they get while the request under test waits. The slow
//! requests use the processor, so a busy machine slows them as much as the request under test.

use std::io::{self, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use eagledb_tests::filling::{call, for_each};
use eagledb_tests::replicas::{follow, wait_linked, wait_online};
use eagledb_tests::steps::Counted;
use eagledb_tests::{Client, Cluster, Launch, Reply, Server, wait_until};

const LONG: Duration = Duration::from_secs(120);
const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// How many replies the busy clients may get while the request under test waits. The server's lock queue lets each client overtake a few
/// times. The limit is higher than that, because more replies arrive while the request and its own reply are on the network.
const OVERTAKEN_MAX: usize = 30 * KEYS.len();

/// Lua code that takes about 20 ms.
const WORK: &str = "for i = 1, 3000000 do end";

fn launch() -> Launch {
    Launch::eagledb()
        .option("worker-threads", "8")
        .option("pool-path", "")
        .option("repl-diskless-sync-delay", "0")
        .option("busy-reply-threshold", "600000")
}

/// Parses `line` as a pipeline. A `;` separates the requests, and text `{in braces}` is one argument, such as a script.
fn requests(line: &str) -> Vec<Vec<&str>> {
    fn words(request: &str) -> Vec<&str> {
        let parts = request.split(['{', '}']).enumerate();
        let split = parts.flat_map(|(index, part)| match index % 2 {
            0 => part.split_whitespace().collect(),
            _ => vec![part],
        });
        split.collect()
    }
    line.split(';').map(words).collect()
}

#[track_caller]
fn run(client: &mut Client, line: &str) -> Reply {
    let mut replies = client.pipeline(&requests(line));
    let has_error = replies.iter().any(|reply| reply.error().is_some());
    assert!(!has_error, "{line}: {replies:?}");
    replies.pop().unwrap()
}

/// The clients that keep the slots busy.
#[derive(Default)]
struct Crowd {
    replies: [AtomicUsize; KEYS.len()],
    is_over: AtomicBool,
}

impl Crowd {
    /// Runs `test` while each busy client repeats the requests in `line`. Each client replaces `$` with its own key.
    fn beside(server: &Server, line: &str, test: impl FnOnce(&Crowd)) {
        struct Ending<'a>(&'a Crowd);
        impl Drop for Ending<'_> {
            fn drop(&mut self) {
                self.0.is_over.store(true, Relaxed);
            }
        }
        let crowd = &Crowd::default();
        println!("beside {line}");
        std::thread::scope(|scope| {
            let _ending = Ending(crowd);
            for (key, replies) in KEYS.iter().zip(&crowd.replies) {
                let (mut client, line) = (server.client(), line.replace('$', key));
                // A server outside a cluster refuses this.
                let _ = client.call(&["READONLY"]);
                scope.spawn(move || {
                    while !crowd.is_over.load(Relaxed) {
                        run(&mut client, &line).assert_no_error();
                        replies.fetch_add(1, Relaxed);
                    }
                });
            }
            wait_until("each client to be served", LONG, || {
                crowd.replies.iter().all(|count| count.load(Relaxed) > 0)
            });
            test(crowd);
        });
    }

    fn count(&self) -> usize {
        self.replies.iter().map(|count| count.load(Relaxed)).sum()
    }

    fn lets_pass(&self, name: &str, mut is_done: impl FnMut() -> bool) {
        let (before, mut overtaken) = (self.count(), 0);
        wait_until(name, LONG, || {
            assert!(overtaken <= OVERTAKEN_MAX, "{name:.80} starves");
            overtaken = self.count() - before;
            is_done()
        });
        println!("{overtaken:4} overtook {name:.80}");
    }

    fn lets_run(&self, client: &mut Client, line: &str) {
        let requests = requests(line);
        for request in &requests {
            client.send(request).unwrap();
        }
        client.flush().unwrap();
        let mut left = requests.len();
        self.lets_pass(line, || {
            while left > 0 && client.has_reply_within(Duration::from_millis(1)).unwrap() {
                assert_eq!(client.receive().unwrap().error(), None, "{line}");
                left -= 1;
            }
            left == 0
        });
    }
}

/// One sample request for each way in which the server takes locks.
const WAYS: [&str; 12] = [
    "SET a 1",
    "GET a",
    "GET a; GET a",
    "MSET a 1 b 1 c 1 d 1 e 1 f 1",
    "MGET a b c d e f",
    "MULTI; EVAL {return 1} 1 other; EXEC",
    "MULTI; INFO server; EVAL {return 1} 1 other; EXEC",
    "EVAL {return redis.call('MGET', 'a', 'b', 'c', 'd', 'e', 'f')} 0",
    "FCALL counts 0 a b c d e f",
    "KEYS *",
    "DBSIZE",
    "FLUSHALL",
];

fn each_way_gets_its_turn(launch: Launch, line: &str) {
    let server = launch.start();
    let mut client = server.client();
    let library = format!(
        "#!lua name=library\nlocal calls = 0 redis.register_function('counts', function(_, keys) \
         calls = calls + 1 redis.call('MGET', unpack(keys)) {WORK} end)"
    );
    client.call(&["FUNCTION", "LOAD", &library]).text();
    Crowd::beside(&server, line, |crowd| {
        for way in WAYS {
            crowd.lets_run(&mut client, way);
        }
    });
}

fn writing_script(keys: &str) -> String {
    format!("EVAL {{redis.call('INCR', KEYS[1] or ARGV[1]) {WORK}}} {keys}")
}

#[test]
fn beside_scripts_on_a_key_each() {
    each_way_gets_its_turn(launch(), &writing_script("1 $"));
}

#[test]
fn beside_scripts_on_one_key() {
    each_way_gets_its_turn(launch().on_all_threads(), &writing_script("1 a"));
}

#[test]
fn beside_scripts_on_undeclared_keys() {
    each_way_gets_its_turn(launch().on_all_threads(), &writing_script("0 $"));
}

#[test]
fn beside_scripts_on_the_same_thread() {
    let launch = launch().option("worker-threads", "2").on_all_threads();
    each_way_gets_its_turn(launch, &writing_script("1 $"));
}

/// This test involves no lock. It checks that a client is served although the clients are moved from one stalled worker thread to the next.
#[test]
fn a_client_gets_a_worker_while_all_are_stalled() {
    let server = launch().option("worker-threads", "2").start();
    let mut established = server.client();
    Crowd::beside(&server, &writing_script("1 $"), |crowd| {
        for _ in 0..5 {
            crowd.lets_run(&mut established, "PING");
            crowd.lets_run(&mut server.client(), "ECHO new");
        }
    });
}

#[test]
fn a_pipeline_waits_only_once_for_each_slot() {
    let server = launch().on_all_threads().start();
    let mut client = server.client();
    let line = KEYS.map(|key| format!("INCR {key}")).join(";");
    // Make the scripts twice as slow as usual, so that the pipeline has to join the lock queue even on a fast machine.
    let slow = format!("EVAL {{{WORK} {WORK}}} 1 $");
    Crowd::beside(&server, &slow, |crowd| {
        crowd.lets_run(&mut client, &vec![line; 100].join(";"))
    });
}

#[test]
fn beside_functions_with_variables() {
    each_way_gets_its_turn(launch().on_all_threads(), "FCALL counts 0 $");
}

#[test]
fn beside_readers_that_lock_a_large_string() {
    let server = launch().on_all_threads().start();
    let mut client = server.client();
    let megabyte = "x".repeat(1 << 20);
    for _ in 0..200 {
        client.call(&["APPEND", "a", &megabyte]).int();
    }
    Crowd::beside(&server, "BITCOUNT a", |crowd| {
        for way in ["SETBIT a 1 1", "SWAPDB 1 2"].repeat(3) {
            crowd.lets_run(&mut client, way);
        }
    });
}

fn reading_script() -> String {
    format!("EVAL_RO {{{WORK}}} 1 $")
}

#[test]
fn eviction_gets_its_turn_and_writes_wait_for_it() {
    let launch = launch().option("maxmemory-policy", "volatile-lru");
    let server = launch.on_all_threads().start();
    let mut client = server.client();
    let used = |client: &mut Client| client.info_number("memory", "used_memory").unwrap();
    let (small, large) = ("x".repeat(2000), "x".repeat(100_000));
    for key in KEYS {
        for_each(
            &mut client,
            0..500,
            &format!("SET {{{key}}}# {small} EX 9999"),
        );
    }
    let limit: usize = used(&mut client);
    call(&mut client, &format!("CONFIG SET maxmemory {limit}")).assert_ok();
    Crowd::beside(&server, &reading_script(), |crowd| {
        for number in 0..40 {
            crowd.lets_run(&mut client, &format!("SET large{number} {large}"));
            let excess = used(&mut client).saturating_sub(limit);
            assert!(excess < 2 << 20, "{excess} bytes above the limit");
        }
        crowd.lets_pass("eviction", || used(&mut client) < limit + large.len());
    });
}

#[test]
fn expiry_gets_its_turn() {
    let server = launch().on_all_threads().start();
    let mut client = server.client();
    call(&mut client, "DEBUG SET-ACTIVE-EXPIRE 0").assert_ok();
    // Mix the expiring keys with many keys that stay. Then active expiry removes only a few keys each time it locks a slot, and needs the
    // lock many times.
    for key in KEYS {
        for_each(&mut client, 0..500, &format!("SET {{{key}}}# v PX 1"));
        for_each(&mut client, 500..2500, &format!("SET {{{key}}}# v EX 9999"));
    }
    Crowd::beside(&server, &reading_script(), |crowd| {
        call(&mut client, "DEBUG SET-ACTIVE-EXPIRE 1").assert_ok();
        crowd.lets_pass("expiry", || client.info("expired_keys") == "3000");
    });
}

#[test]
fn a_pipeline_runs_to_its_end_after_its_client_has_closed() {
    let server = launch().on_all_threads().start();
    let mut client = server.client();
    let mut wait_count = |count: &str| {
        wait_until("the last request", LONG, || {
            call(&mut client, "GET count").text() == count
        })
    };
    let send = |requests: String| {
        let mut socket = TcpStream::connect(server.address()).unwrap();
        socket.write_all(requests.as_bytes()).unwrap();
        socket
    };
    run(
        &mut server.client(),
        "SET count 0; SETRANGE large 1000000 x",
    )
    .assert_no_error();
    // Case 1: the client closes its connection while its pipeline waits for the locks of slots.
    Crowd::beside(&server, &format!("EVAL {{{WORK} {WORK}}} 1 $"), |_| {
        let writes = KEYS.map(|key| format!("INCR count\r\nINCR {key}\r\n"));
        drop(send(writes.concat()));
        wait_count("6");
    });
    // Case 2: the client closes its sending side while the server waits for it to read large replies.
    let mut socket = send("GET large\r\n".repeat(60) + "INCR count\r\n");
    socket.shutdown(Shutdown::Write).unwrap();
    io::copy(&mut socket, &mut io::sink()).unwrap();
    wait_count("7");
    // Case 3: the client never reads its replies.
    let socket = send("CLIENT SETNAME deaf\r\n".to_owned() + &"GET large\r\n".repeat(60));
    let is_listed = || {
        call(&mut server.client(), "CLIENT LIST")
            .text()
            .contains("deaf")
    };
    wait_until("the client to be there", LONG, is_listed);
    socket.shutdown(Shutdown::Write).unwrap();
    wait_until("the client to be dropped", LONG, || !is_listed());
}

fn is_primary(client: &mut Client) -> bool {
    client.info("role") == "master"
}

#[test]
fn a_replica_applies_writes_and_changes_its_role() {
    let [first, second] = [(); 2].map(|()| launch().on_all_threads().start());
    follow(&second, &first);
    wait_linked(&second);
    wait_online(&first);
    let mut client = second.client();
    Crowd::beside(&second, &reading_script(), |crowd| {
        run(&mut first.client(), "MSET a 1 b 1 c 1 d 1 e 1 f 1").assert_no_error();
        crowd.lets_pass("the primary's write", || {
            run(&mut client, "EXISTS f").int() == 1
        });
        crowd.lets_run(&mut client, "REPLICAOF NO ONE");
        follow(&first, &second);
        wait_online(&second);
        // Use FORCE with a short timeout. Otherwise FAILOVER would wait up to a second for the replica's acknowledgement.
        crowd.lets_run(
            &mut client,
            &format!("FAILOVER TO 127.0.0.1 {} FORCE TIMEOUT 1", first.port()),
        );
        crowd.lets_pass("the handover", || !is_primary(&mut client));
    });
}

#[test]
fn a_cluster_node_takes_over_and_hands_over() {
    let node = || {
        launch()
            .on_all_threads()
            .cluster_node(60_000)
            .option("cluster-manual-failover-timeout", "120000")
    };
    let mut cluster = Cluster {
        nodes: vec![node().start_alone()],
    };
    cluster.add_replica(node(), 0);
    let (first, second) = (&cluster.nodes[0], &cluster.nodes[1]);
    let mut client = second.client();
    wait_linked(second);
    Crowd::beside(second, &reading_script(), |crowd| {
        run(&mut client, "CLUSTER FAILOVER TAKEOVER").assert_no_error();
        crowd.lets_pass("the promotion", || is_primary(&mut client));
        crowd.lets_run(&mut client, "SET a 1");
        wait_until("the old primary to follow", LONG, || {
            !is_primary(&mut first.client())
        });
        wait_linked(first);
        run(&mut first.client(), "CLUSTER FAILOVER").assert_no_error();
        // Do not count the overtaking requests here, because the election also waits for the disk.
        wait_until("the handover", LONG, || is_primary(&mut first.client()));
    });
}

#[test]
fn a_claim_holds_up_only_its_slots_and_ends_when_its_request_is_refused() {
    let server = launch().on_all_threads().start();
    let [mut slow, mut writer, mut reader, mut admin] = [(); 4].map(|()| server.client());
    let send = |client: &mut Client, line| {
        client.send(&requests(line)[0]).unwrap();
        client.flush().unwrap();
    };
    send(
        &mut slow,
        "EVAL_RO {redis.log(redis.LOG_WARNING, 'has begun') while true do end} 1 a",
    );
    wait_until("the script", LONG, || server.log().contains("has begun"));
    send(&mut writer, "MSET a 1 b 1");
    wait_until("the claim of the other key", LONG, || {
        send(&mut reader, "EVAL_RO {return 1} 1 b");
        !reader.has_reply_within(Duration::from_millis(200)).unwrap() || reader.receive().is_err()
    });
    run(
        &mut admin,
        "SET c 1; GET b; CONFIG SET min-replicas-to-write 1",
    )
    .assert_no_error();
    assert!(
        writer
            .receive()
            .unwrap()
            .expect_error()
            .starts_with("NOREPLICAS")
    );
    assert_eq!(reader.receive().unwrap(), Reply::Int(1));
}

#[test]
fn a_script_in_a_transaction_takes_about_the_steps_that_it_takes_alone() {
    let counted = Counted::start();
    let mut client = counted.server.client();
    let mut steps = |line: &str| {
        let before = counted.steps();
        run(&mut client, &vec![line; 200].join(";")).assert_no_error();
        counted.steps() - before
    };
    let script = "EVAL {return redis.call('INCR', KEYS[1])} 1 a";
    // Run the script once before measuring, because the first script creates the Lua interpreter.
    steps(script);
    let (alone, inside) = (steps(script), steps(&format!("MULTI; {script}; EXEC")));
    assert!(inside < 4 * alone, "{alone} and {inside} steps");
}

/// The scripts of these transactions access the same keys without declaring them. So the transactions conflict, and the server must restart
/// them.
#[test]
fn transactions_with_scripts_run_exactly_once() {
    let server = launch().on_all_threads().start();
    let line = "MULTI; INCR $; EVAL {redis.call('INCR', 'sum') for i = 1, 20000 do end redis.call('INCR', 'sum')} 0; EXEC";
    let mut client = server.client();
    Crowd::beside(&server, line, |crowd| {
        wait_until("many transactions", LONG, || {
            let counts = run(&mut client, "MGET sum a b c d e f");
            let counts: Vec<u64> = counts
                .items()
                .iter()
                .map(|count| count.text().parse().unwrap())
                .collect();
            assert_eq!(counts[0], 2 * counts[1..].iter().sum::<u64>());
            crowd.count() > 1000
        });
    });
}
