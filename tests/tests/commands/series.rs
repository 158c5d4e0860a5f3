//! Plain requests of a pipeline run as a series, and the sockets of many clients are read together. Clients must not be able
//! to tell either from requests that come one at a time.

use std::time::Duration;

use eagledb_tests::wait::wait_stopped;
use eagledb_tests::{Client, Launch, Reply, Server, wait_until};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;

const PATIENCE: Duration = Duration::from_secs(120);

/// `K` stands for a key, and `V` for a value. Keys are shared among the types, so many requests fail.
const FORMS: [&str; 20] = [
    "GET K",
    "GET K V",
    "SET K V",
    "SET K V NX",
    "SET K V PXAT 1",
    "SET K V EXAT 9999999999",
    "INCR K",
    "APPEND K V",
    "EXISTS K",
    "DEL K",
    "UNLINK K",
    "PERSIST K",
    "EXPIRETIME K",
    "HSET K V V",
    "HGET K V",
    "RPUSH K V",
    "LPOP K",
    "LRANGE K 0 -1",
    "ZADD K 1 V",
    "ZSCORE K V",
];

/// Bursts of requests of one form or of all: for one key, for a few, or for many.
fn bursts(seed: u64) -> Vec<Vec<String>> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut requests = Vec::new();
    for _ in 0..120 {
        let mut form = FORMS[random.random_range(0..FORMS.len())];
        let is_mixed = random.random_bool(0.5);
        let keys = [1, 3, 60][random.random_range(0..3)];
        for _ in 0..random.random_range(1..40) {
            if is_mixed {
                form = FORMS[random.random_range(0..FORMS.len())];
            }
            let words = form.split(' ').map(|word| match word {
                "K" => format!("key{}", random.random_range(0..keys)),
                "V" if random.random_ratio(1, 50) => "v".repeat(1500),
                "V" => random.random_range(0..5).to_string(),
                word => word.to_owned(),
            });
            requests.push(words.collect());
        }
    }
    requests
}

/// Sends the requests in pipelines of `depth`. Returns their replies.
fn replies(client: &mut Client, requests: &[Vec<String>], depth: usize) -> Vec<Reply> {
    let pipelines = requests.chunks(depth);
    pipelines.flat_map(|part| client.pipeline(part)).collect()
}

#[track_caller]
fn assert_same(requests: &[Vec<String>], single: &[Reply], pipelined: &[Reply]) {
    for (at, request) in requests.iter().enumerate() {
        assert_eq!(pipelined[at], single[at], "request {at}: {request:?}");
    }
}

/// The counts of INFO that depend on which requests have run, and on nothing else.
fn counts(client: &mut Client) -> Vec<String> {
    let names = ["keyspace_hits", "keyspace_misses", "expired_keys"];
    let mut counts: Vec<String> = names.iter().map(|name| client.info(name)).collect();
    for form in FORMS {
        let name = form.split(' ').next().unwrap().to_lowercase();
        let line = client.info(&format!("cmdstat_{name}"));
        let parts = line.split(',').filter(|part| part.contains("calls="));
        counts.extend(parts.map(|part| format!("{name} {part}")));
    }
    counts
}

fn digest(server: &Server) -> Reply {
    server.client().call(&["DEBUG", "DIGEST"])
}

#[test]
fn a_pipeline_has_the_replies_events_counts_and_replication_of_single_requests() {
    for (seed, events) in [(1, ""), (2, "KAmn")] {
        let requests = bursts(seed);
        let [single, pipelined] = [1, 100].map(|depth| {
            let server = Launch::eagledb()
                .option("notify-keyspace-events", events)
                .option("repl-diskless-sync-delay", "0")
                .start();
            let (mut client, mut listener) = (server.client(), server.client());
            // Only the requests find that a key has expired.
            client
                .call(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"])
                .assert_ok();
            let replica = Launch::eagledb().start();
            let port = server.port().to_string();
            replica
                .client()
                .call(&["REPLICAOF", "127.0.0.1", &port])
                .assert_no_error();
            wait_until("the replica's link", PATIENCE, || {
                replica.client().info("master_link_status") == "up"
            });
            listener.call(&["PSUBSCRIBE", "*"]).assert_no_error();
            let replies = replies(&mut client, &requests, depth);
            client.call(&["PUBLISH", "end", "end"]).assert_no_error();
            let messages = std::iter::repeat_with(|| listener.message());
            let events: Vec<_> = messages.take_while(|words| words[2] != "end").collect();
            let counts = counts(&mut client);
            assert_eq!(client.call(&["WAIT", "1", "0"]), Reply::Int(1));
            assert_eq!(digest(&replica), digest(&server));
            (replies, events, counts, digest(&server))
        });
        assert_same(&requests, &single.0, &pipelined.0);
        assert_eq!(single.1.is_empty(), events.is_empty());
        assert!(pipelined.1 == single.1, "the events differ");
        assert_eq!((pipelined.2, pipelined.3), (single.2, single.3));
    }
}

#[test]
fn a_pipeline_is_refused_for_the_same_slots_and_keys_as_single_requests() {
    let requests = bursts(3);
    for rule in ["~*", "~key[0-4]*"] {
        let [single, pipelined] = [1, 100].map(|depth| {
            let server = Launch::eagledb()
                .cluster_node(60_000)
                .option("cluster-require-full-coverage", "no")
                .start();
            let mut client = server.client();
            client
                .call(&["CLUSTER", "ADDSLOTSRANGE", "4000", "16383"])
                .assert_no_error();
            wait_until("the cluster to serve", PATIENCE, || {
                client.cluster_info("cluster_state") == "ok"
            });
            let rules = ["ACL", "SETUSER", "default", "resetkeys", rule];
            client.call(&rules).assert_ok();
            replies(&mut client, &requests, depth)
        });
        let is_unserved = |reply: &Reply| reply.error().is_some_and(|text| text.contains("slot"));
        assert!(single.iter().any(is_unserved));
        assert_same(&requests, &single, &pipelined);
    }
}

/// A read that has passed the gates must not let the write behind it through, and a cache must get each invalidation.
#[test]
fn a_pipeline_meets_the_same_gates_as_single_requests() {
    let requests = bursts(4);
    let (loading, requests) = (&requests[..300], &requests[300..1300]);
    for (setting, sign) in [
        ("CONFIG SET min-replicas-to-write 1", "NOREPLICAS"),
        ("CONFIG SET maxmemory 1", "OOM"),
        ("ACL SETUSER default -incr -hget", "NOPERM"),
        (
            "ACL SETUSER default resetkeys %R~key[0-3]* %W~key[2-5]*",
            "NOPERM",
        ),
        ("CLIENT TRACKING on", "invalidate"),
    ] {
        let [single, pipelined] = [1, 100].map(|depth| {
            let server = Launch::eagledb().start();
            let mut client = server.client();
            client.call(&["HELLO", "3"]).assert_no_error();
            client
                .call(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"])
                .assert_ok();
            replies(&mut client, loading, 100);
            client.call(&Vec::from_iter(setting.split(' '))).assert_ok();
            // PING ends a series.
            for part in requests.chunks(depth) {
                part.iter()
                    .for_each(|request| client.send(request).unwrap());
                client.send(&["PING"]).unwrap();
            }
            client.send(&["QUIT"]).unwrap();
            client.flush().unwrap();
            String::from_utf8(client.rest())
                .unwrap()
                .replace("+PONG\r\n", "")
        });
        assert!(single.contains(sign), "{setting}");
        assert!(pipelined == single, "{setting}");
    }
}

#[test]
fn a_blocked_client_is_served_before_the_next_request_of_a_pipeline() {
    let server = Launch::eagledb().start();
    let (mut client, mut waiter) = (server.client(), server.client());
    for keys in [["other", "list", "list"], ["list", "list", "other"]] {
        client.call(&["FLUSHALL"]).assert_ok();
        waiter.send(&["BLPOP", "list", "0"]).unwrap();
        waiter.flush().unwrap();
        wait_until("the client to block", PATIENCE, || {
            client.info_number("clients", "blocked_clients") == Some(1)
        });
        let pushes = keys.map(|key| vec!["RPUSH", key, "element"]);
        assert_eq!(client.pipeline(&pushes), [1, 1, 1].map(Reply::Int));
        assert_eq!(waiter.message(), ["list", "element"]);
    }
}

#[test]
fn a_pipeline_stops_writing_at_maxmemory() {
    const VALUE_BYTES: usize = 900;
    let server = Launch::eagledb().start();
    let mut client = server.client();
    client.call(&["SET", "first", "1"]).assert_ok();
    let used = client.info_number("memory", "used_memory").unwrap();
    let limit = (used + (1 << 20)).to_string();
    client
        .call(&["CONFIG", "SET", "maxmemory", &limit])
        .assert_ok();
    let set = |number| {
        vec![
            "SET".into(),
            format!("key{number}"),
            "v".repeat(VALUE_BYTES),
        ]
    };
    let requests: Vec<Vec<String>> = (0..2000).map(set).collect();
    let replies = replies(&mut client, &requests, 100);
    let written = replies.iter().filter(|reply| reply.error().is_none());
    let written = written.count();
    assert!(
        (1..=(1 << 20) / VALUE_BYTES).contains(&written),
        "{written}"
    );
    assert_eq!(client.call(&["DBSIZE"]), Reply::Int(1 + written as i64));
}

/// The server is stopped while the clients send, so it finds all their sockets ready at once.
#[test]
fn clients_that_are_ready_at_once_each_get_their_replies() {
    let server = Launch::eagledb().on_all_threads().start();
    let mut clients: Vec<Client> = (0..150).map(|_| server.client()).collect();
    for (number, client) in clients.iter_mut().enumerate() {
        let db = (number % 2).to_string();
        // Enough turns for the connection to be parked.
        for _ in 0..10 {
            client.call(&["SELECT", &db]).assert_ok();
        }
        client
            .call(&["SET", &format!("key{number}"), &db])
            .assert_ok();
    }
    // One request, a pipeline, more than a read buffer holds, and half a request.
    let echo = |number: usize| "e".repeat([0, 10, 20_000, 0][number % 4]);
    server.signal(Signal::STOP);
    wait_stopped(server.pid());
    for (number, client) in clients.iter_mut().enumerate() {
        client.send(&["GET", &format!("key{number}")]).unwrap();
        match number % 4 {
            1 | 2 => client.send(&["ECHO", &echo(number)]).unwrap(),
            3 => client.send_raw(b"*2\r\n$4\r\nECHO\r\n$0").unwrap(),
            _ => {}
        }
        client.flush().unwrap();
    }
    // This client's last request counts, although the client has gone when the server reads it.
    let mut gone = clients.pop().unwrap();
    gone.send(&["SET", "last", "words"]).unwrap();
    gone.flush().unwrap();
    drop(gone);
    server.signal(Signal::CONT);
    for (number, client) in clients.iter_mut().enumerate() {
        assert_eq!(client.receive().unwrap().text(), (number % 2).to_string());
        if number % 4 == 3 {
            client.send_raw(b"\r\n\r\n").unwrap();
        }
        if number % 4 != 0 {
            assert_eq!(client.receive().unwrap().text(), echo(number));
        }
    }
    wait_until("the last request to run", PATIENCE, || {
        !clients[1].call(&["GET", "last"]).is_nil()
    });
}
