//! Counts the system calls of the server. With any ordinary setting, the server must read pipelined requests and send their replies in
//! batches, not with one call each. A request that arrives alone must not need more calls than in Valkey.

use eagledb_tests::replicas::{LONG, follow, wait_linked, wait_online};
use eagledb_tests::{Certificates, Client, Launch, Server, skip, wait_until};
use rustix::process::Signal;
use std::time::Duration;
use tempfile::NamedTempFile;

const CLIENTS: usize = 60;
/// A connection is parked after the first rounds.
const FIRST_ROUNDS: usize = 10;
const ROUNDS: usize = 5;
/// The most calls for a request, if sockets are read and written in batches. A lost batch costs at least 1.
const CALLS_MAX: f64 = 0.6;

const CALLS: &str = "sendto,sendmsg,writev,io_uring_enter,epoll_ctl,recvfrom,recvmsg";

const CACHE: [&str; 2] = ["GET app:key", "SET app:key value EX 100"];
const QUEUE: [&str; 2] = ["BRPOP app:jobs 1000", "LPUSH app:jobs job"];

/// A server whose system calls are recorded in a file.
struct Traced {
    server: Server,
    trace: NamedTempFile,
}

impl Traced {
    /// Starts a server with one worker thread, and records its system calls on sockets.
    fn start(launch: Launch) -> Traced {
        Traced::recording(CALLS, launch.option("worker-threads", "1"))
    }

    fn recording(calls: &str, launch: Launch) -> Traced {
        let trace = NamedTempFile::new().unwrap();
        let output = format!("--output={}", trace.path().display());
        let calls = format!("--trace={calls}");
        // Other calls must not stop the server: a reply waits for its batch only for a moment.
        let strace = [
            "strace",
            "--daemonize",
            "--follow-forks",
            "--signal=none",
            "--seccomp-bpf",
            &calls,
            &output,
        ];
        let server = launch.under(&strace).start();
        Traced { server, trace }
    }

    fn calls(&self) -> Vec<String> {
        let trace = std::fs::read_to_string(self.trace.path()).unwrap();
        let calls = trace.lines().filter(|line| line.contains(" = "));
        calls.map(str::to_owned).collect()
    }

    /// The calls for a request, while each half of the clients sends one of the `requests` without a pipeline.
    fn calls_per_request(&self, requests: [&str; 2]) -> f64 {
        let mut clients: Vec<Client> = (0..CLIENTS).map(|_| self.server.client()).collect();
        let [before, after] = [FIRST_ROUNDS, ROUNDS].map(|rounds| {
            (0..rounds).for_each(|_| self.round(&mut clients, requests));
            self.calls().len()
        });
        (after - before) as f64 / (ROUNDS * CLIENTS) as f64
    }

    /// The server is stopped while the clients send, so that the size of a batch does not depend on the machine's load.
    fn round(&self, clients: &mut [Client], requests: [&str; 2]) {
        self.server.signal(Signal::STOP);
        for (number, client) in clients.iter_mut().enumerate() {
            client
                .send(&Vec::from_iter(requests[2 * number / CLIENTS].split(' ')))
                .unwrap();
            client.flush().unwrap();
        }
        self.server.signal(Signal::CONT);
        for client in clients {
            assert_eq!(client.receive().unwrap().error(), None);
        }
    }

    /// Sends `request` several times without pipelining. Waits until most of these requests need at most `calls_max` system calls, all made
    /// by one thread. Some requests need more, because the server's periodic work happens at the same time.
    #[track_caller]
    fn wait_for_lone(&self, request: &[&str], calls_max: usize) {
        const REQUESTS: usize = 20;
        let mut client = self.server.client();
        wait_until("few calls for a lone request", LONG, || {
            let before = self.calls().len();
            for _ in 0..REQUESTS {
                assert_eq!(client.call(request).error(), None);
                assert!(!client.has_reply_within(Duration::from_millis(4)).unwrap());
            }
            // Ignore calls that only read the clock. Most machines read it without a system call, but some cannot.
            let mut calls = self.calls().split_off(before);
            calls.retain(|call| !call.contains("clock_gettime") || call.contains("CPUTIME"));
            let is_read = |call: &String| call.contains("recvfrom") && call.contains(request[1]);
            let cycles = Vec::from_iter(calls.chunk_by(|_, next| !is_read(next)));
            println!("{:#?}", cycles.get(REQUESTS / 2));
            let thread = |call: &String| call.split(' ').next().map(str::to_owned);
            let cheap = cycles.iter().filter(|cycle| {
                cycle.len() <= calls_max
                    && cycle.iter().all(|call| thread(call) == thread(&cycle[0]))
            });
            cheap.count() >= REQUESTS * 3 / 4
        });
    }

    #[track_caller]
    fn assert_batched(&self, name: &str) {
        for requests in [CACHE, QUEUE] {
            let calls = self.calls_per_request(requests);
            assert!(
                calls < CALLS_MAX,
                "{name}, {requests:?}: {calls:.2} calls for a request"
            );
        }
    }
}

#[test]
fn sockets_are_served_in_batches_under_each_ordinary_setting() {
    let plain = Traced::start(Launch::eagledb().option("repl-diskless-sync-delay", "0"));
    plain.calls_per_request(CACHE);
    if !plain.calls().iter().any(|call| call.contains("io_uring")) {
        return skip("io_uring is not allowed here");
    }
    // Each setting stays on, so a failure names the first one that costs calls.
    let mut admin = plain.server.client();
    for setting in [
        "PING",
        "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru maxmemory-clients 100mb",
        "CONFIG SET appendonly yes notify-keyspace-events KEA latency-monitor-threshold 100",
        "FT.CREATE index PREFIX 1 other: SCHEMA text TEXT",
        "CLIENT TRACKING on BCAST PREFIX other:",
        "ACL SETUSER default resetkeys ~app:* -keys",
    ] {
        assert_eq!(
            admin.call(&Vec::from_iter(setting.split(' '))).error(),
            None
        );
        plain.assert_batched(setting);
    }
    let replica = Launch::eagledb().start();
    follow(&replica, &plain.server);
    wait_linked(&replica);
    wait_online(&plain.server);
    plain.assert_batched("a replica");

    let launch = Launch::eagledb()
        .cluster_node(60_000)
        .option("cluster-lossless", "yes");
    let node = Traced::start(launch.option("cluster-slot-stats-enabled", "yes"));
    let mut admin = node.server.client();
    admin
        .call(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])
        .assert_ok();
    wait_until("the node to serve", LONG, || {
        admin.call(&["GET", "key"]).error().is_none()
    });
    node.assert_batched("a lossless cluster node with statistics of slots");

    let encrypted = Traced::start(Launch::eagledb().tls(&Certificates::make()));
    encrypted.assert_batched("TLS");
}

/// The three system calls wait for the request, read it, and send the reply. For a write, the server also sends the command to the replica.
#[test]
fn a_lone_request_wakes_one_thread_for_three_calls() {
    let launch = Launch::eagledb()
        .option("worker-threads", "4")
        .option("maxmemory", "1gb")
        .option("maxmemory-policy", "allkeys-lru")
        .option("repl-diskless-sync-delay", "0");
    let primary = Traced::recording("all", launch);
    let replica = Launch::eagledb().start();
    follow(&replica, &primary.server);
    wait_linked(&replica);
    wait_online(&primary.server);
    primary.wait_for_lone(&["SET", "lone", "value"], 4);
    primary.wait_for_lone(&["GET", "lone"], 3);
}

/// A copied reply is one piece. A value that is sent from the pool is a piece of its own, between the header and the line end.
#[test]
fn a_long_value_is_sent_without_a_copy() {
    let cluster = Launch::eagledb().cluster_node(60_000);
    let launches = ["durable", "cache"].map(|preset| cluster.clone().option("preset", preset));
    for (number, launch) in [Launch::eagledb()].into_iter().chain(launches).enumerate() {
        let traced = Traced::start(launch);
        let mut client = traced.server.client();
        if number > 0 {
            client
                .call(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])
                .assert_ok();
        }
        // Too long to be compressed.
        let value = "x".repeat(200_000);
        wait_until("the value to be written", LONG, || {
            client.call(&["SET", "long", &value]).error().is_none()
        });
        wait_until("a value to be sent from the pool", LONG, || {
            assert!(client.call(&["GET", "long"]).text() == value);
            let calls = traced.calls();
            calls.iter().any(|call| call.contains("iov_len=200000}"))
        });
    }
}
