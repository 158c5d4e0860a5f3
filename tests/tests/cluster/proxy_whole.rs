//! `cluster-routing proxy`: for a client that knows nothing of the cluster, it looks like one server, even for
//! commands on all keys.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use eagledb_tests::replicas::LONG;
use eagledb_tests::routed::key_slot;
use eagledb_tests::{Client, Cluster, Launch, Reply, moves, wait_until};

/// A cluster with these keys, which were written through its first node.
fn filled(keys: &[String]) -> Cluster {
    let cluster = Cluster::forwarding();
    let mut client = cluster.nodes[0].client();
    for key in keys {
        client.call(&["SET", key, "value"]).assert_ok();
    }
    cluster
}

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("key:{number}")).collect()
}

fn sorted(reply: &Reply) -> Vec<String> {
    let mut keys: Vec<String> = reply.items().iter().map(Reply::text).collect();
    keys.sort();
    keys
}

#[test]
fn every_node_knows_all_keys() {
    let mut keys = names(300);
    let cluster = filled(&keys);
    keys.sort();
    for node in &cluster.nodes {
        let mut client = node.client();
        for protocol in ["2", "3"] {
            client.call(&["HELLO", protocol]).assert_no_error();
            assert_eq!(client.call(&["DBSIZE"]).int(), 300);
            assert_eq!(sorted(&client.call(&["KEYS", "*"])), keys);
            assert_eq!(sorted(&client.call(&["KEYS", "key:10*"])).len(), 11);
        }
        let drawn: BTreeSet<u16> = (0..200)
            .map(|_| key_slot(client.call(&["RANDOMKEY"]).text().as_bytes()) / 5461)
            .collect();
        assert!(drawn.len() >= 3, "keys of all nodes are drawn: {drawn:?}");
    }
}

/// Scans all keys, with each SCAN sent to another node. Returns the keys and the number of steps.
fn scan(clients: &mut [Client], options: &[&str]) -> (Vec<String>, usize) {
    let (mut cursor, mut found, mut steps) = ("0".to_owned(), BTreeSet::new(), 0);
    let count = clients.len();
    loop {
        let words = [&["SCAN", cursor.as_str()], options].concat();
        let reply = clients[steps % count].call(&words);
        steps += 1;
        let [next, keys] = reply.items() else {
            panic!("{reply:?}");
        };
        found.extend(keys.items().iter().map(Reply::text));
        cursor = next.text();
        if cursor == "0" {
            return (found.into_iter().collect(), steps);
        }
        assert!(steps < 10_000, "the cursor goes round");
    }
}

#[test]
fn a_cursor_holds_at_every_node() {
    let mut keys = names(1000);
    let cluster = filled(&keys);
    let mut clients: Vec<Client> = cluster.nodes.iter().map(|node| node.client()).collect();
    clients[0]
        .call(&["HSET", "hash", "f", "v"])
        .assert_no_error();
    keys.sort();
    // Shards are scanned in the order of their names, which the nodes learn from the first heartbeats.
    wait_until(
        "the nodes to know the shards",
        Duration::from_secs(60),
        || scan(&mut clients, &["TYPE", "string"]).0 == keys,
    );
    let (found, steps) = scan(&mut clients, &["TYPE", "string"]);
    assert_eq!(found, keys);
    assert!(steps > 50, "in small steps: {steps}");
    let (found, _) = scan(&mut clients, &["MATCH", "*9", "COUNT", "1000"]);
    assert_eq!(found.len(), 100);
    assert_eq!(scan(&mut clients, &["TYPE", "hash"]).0, ["hash"]);
    // Keys must be found after their slot has moved.
    cluster.move_slot(key_slot(b"hash"), 0, 1);
    assert_eq!(scan(&mut clients, &["TYPE", "hash"]).0, ["hash"]);
    for (words, due) in [
        (&["SCAN", "x"][..], "ERR invalid cursor"),
        (&["SCAN", "0", "COUNT", "0"], "ERR syntax error"),
        (&["SCAN", "0", "LIMIT", "5"], "ERR syntax error"),
    ] {
        assert_eq!(clients[0].call(words).error().as_deref(), Some(due));
    }
    let end = clients[0].call(&["SCAN", "9223372036854775807"]);
    assert_eq!(end.items()[0].text(), "0");
}

#[test]
fn all_nodes_are_emptied() {
    for words in [
        &["FLUSHALL"][..],
        &["FLUSHDB", "SYNC"],
        &["FLUSHALL", "ASYNC"],
    ] {
        let cluster = filled(&names(100));
        let mut client = cluster.nodes[1].client();
        client.call(words).assert_ok();
        assert_eq!(client.call(&["DBSIZE"]).int(), 0, "{words:?}");
        assert!(client.call(&["RANDOMKEY"]).is_nil());
        for node in &cluster.nodes {
            let mut client = node.client();
            client.call(&["CLIENT", "ROUTING", "REDIRECT"]).assert_ok();
            assert_eq!(client.call(&["DBSIZE"]).int(), 0, "{words:?}");
        }
    }
}

/// In a transaction or a script, these commands would only see the keys of one node, so they are refused.
#[test]
fn what_runs_at_one_node_is_refused() {
    let cluster = filled(&names(30));
    let mut client = cluster.nodes[0].client();
    for command in ["DBSIZE", "RANDOMKEY", "FLUSHALL", "FLUSHDB"] {
        client.call(&["MULTI"]).assert_ok();
        let error = client.call(&[command]).error().unwrap_or_default();
        assert!(error.contains("about the keys of all nodes"), "{error}");
        assert!(client.call(&["EXEC"]).error().is_some());
        let script = format!("return redis.call('{command}')");
        let error = client.call(&["EVAL", &script, "0"]).error();
        let error = error.unwrap_or_default();
        assert!(error.contains("the keys of all nodes"), "{error}");
    }
    assert_eq!(client.call(&["DBSIZE"]).int(), 30);
    let error = client
        .call(&["SUNION", "a", "b"])
        .error()
        .unwrap_or_default();
    assert!(
        error.starts_with("CROSSSLOT ") && error.contains("braces"),
        "{error}"
    );
}

/// A client that runs CLUSTER commands gets the keys of single nodes, because it asks each node itself: `redis-cli
/// --cluster`, and cluster-aware clients.
#[test]
fn who_knows_the_cluster_is_told_of_one_node() {
    let cluster = filled(&names(300));
    let own = |client: &mut Client| client.call(&["DBSIZE"]).int();
    let mut sum = 0;
    for node in &cluster.nodes {
        let mut client = node.client();
        client.call(&["CLUSTER", "INFO"]).assert_no_error();
        sum += own(&mut client);
        client.call(&["CLIENT", "ROUTING", "PROXY"]).assert_ok();
        assert_eq!(own(&mut client), 300, "it has asked for it");
        client.call(&["RESET"]).assert_no_error();
        assert_eq!(own(&mut client), 300, "it is a new client");
        client.call(&["CLIENT", "ROUTING", "REDIRECT"]).assert_ok();
        assert!(own(&mut client) < 300);
    }
    assert_eq!(sum, 300);
    let mut client = cluster.nodes[0].client();
    client
        .call(&["CONFIG", "SET", "cluster-proxy-scope", "node"])
        .assert_ok();
    assert!(own(&mut client) < 300);
}

/// When a message arrives, everything written before it must be visible, on any node.
#[test]
fn a_message_does_not_overtake_a_write() {
    let cluster = Cluster::forwarding();
    // A key of the last node.
    let key = "foo";
    let mut listener = cluster.nodes[0].client();
    listener.call(&["SUBSCRIBE", "news"]).assert_no_error();
    let mut reader = cluster.nodes[2].client();
    let mut writer = cluster.nodes[0].client();
    for number in 0..300 {
        let number = number.to_string();
        writer.send(&["SET", key, &number]).expect("it reads");
        writer
            .send(&["PUBLISH", "news", &number])
            .expect("it reads");
        writer.flush().expect("it reads");
        let message = listener.receive_within(Duration::from_secs(10));
        assert_eq!(message.expect("a message").items()[2].text(), number);
        assert_eq!(reader.call(&["GET", key]).text(), number);
        for _ in 0..2 {
            writer.receive().expect("a reply").assert_no_error();
        }
    }
}

/// WAIT must count the replicas of the nodes that executed the writes, not those of the node to which the client is
/// connected.
#[test]
fn wait_tells_of_the_replicas_of_who_took_the_write() {
    let mut cluster = Cluster::forwarding();
    cluster.add_replica(Launch::eagledb(), 0);
    // A key of the first node, and one of the last.
    let (own, far) = ("bar", "foo");
    assert!(key_slot(own.as_bytes()) < 5461 && key_slot(far.as_bytes()) > 10922);
    let wait = |client: &mut Client, timeout| client.call(&["WAIT", "1", timeout]).int();
    let mut first = cluster.nodes[0].client();
    first.call(&["SET", far, "1"]).assert_ok();
    assert_eq!(wait(&mut first, "50"), 0);
    let mut last = cluster.nodes[2].client();
    last.call(&["SET", own, "1"]).assert_ok();
    assert_eq!(wait(&mut last, "60000"), 1);
    last.call(&["SET", far, "1"]).assert_ok();
    assert_eq!(wait(&mut last, "50"), 0, "one of both is nowhere else");
    let error = last.call(&["WAIT", "1", "x"]).error();
    assert!(error.is_some_and(|error| error.contains("timeout is not an integer")));
}

/// What is counted must be there wherever it is.
#[test]
fn all_nodes_are_counted() {
    let cluster = filled(&names(30));
    let mut client = cluster.nodes[0].client();
    client
        .call(&["PEXPIRE", "key:1", "100000"])
        .assert_no_error();
    let mut listeners: Vec<Client> = cluster.nodes.iter().map(|node| node.client()).collect();
    for (number, listener) in listeners.iter_mut().enumerate() {
        let own = format!("own:{number}");
        listener.call(&["SUBSCRIBE", "news"]).assert_no_error();
        listener.call(&["SUBSCRIBE", &own]).assert_no_error();
    }
    listeners[2].call(&["PSUBSCRIBE", "n*"]).assert_no_error();
    for node in &cluster.nodes {
        let mut client = node.client();
        for protocol in ["2", "3"] {
            client.call(&["HELLO", protocol]).assert_no_error();
            let info = client.call(&["INFO", "keyspace"]).text();
            assert!(info.contains("db0:keys=30,expires=1,avg_ttl="), "{info}");
            let channels = sorted(&client.call(&["PUBSUB", "CHANNELS"]));
            assert_eq!(channels, ["news", "own:0", "own:1", "own:2"]);
            let counts = client.call(&["PUBSUB", "NUMSUB", "news", "own:1", "nobody"]);
            let counts = [1, 3, 5].map(|at| counts.items()[at].int());
            assert_eq!(counts, [3, 1, 0]);
            assert_eq!(client.call(&["PUBSUB", "NUMPAT"]).int(), 1);
        }
        // Who knows the cluster asks node by node.
        client.call(&["CLUSTER", "INFO"]).assert_no_error();
        let info = client.call(&["INFO", "keyspace"]).text();
        assert!(!info.contains("keys=30,"), "{info}");
    }
}

#[test]
fn dbsize_and_keys_count_each_slot_once_while_slots_move() {
    let keys = names(300);
    let cluster = filled(&keys);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let counting = cluster.nodes.iter().map(|node| {
            let (mut client, is_done) = (node.client(), &is_done);
            scope.spawn(move || {
                while !is_done.load(Relaxed) {
                    assert_eq!(client.call(&["DBSIZE"]).int(), 300);
                    assert_eq!(client.call(&["KEYS", "*"]).items().len(), 300);
                }
            })
        });
        let counting: Vec<_> = counting.collect();
        let moving = scope.spawn(|| {
            for (from, to) in [(0, 1), (1, 0)].repeat(4) {
                let (source, target) = (&cluster.nodes[from], cluster.id(to));
                wait_until("a move to begin", LONG, || {
                    moves::begin(&mut source.client(), (0, 2000), &target)
                        .error()
                        .is_none()
                });
                moves::wait_state(source, "success");
            }
        });
        let moved = moving.join();
        is_done.store(true, Relaxed);
        moved.unwrap();
        counting
            .into_iter()
            .for_each(|thread| thread.join().unwrap());
    });
}

#[test]
fn dbsize_waits_for_a_slot_that_no_node_answers_for() {
    let cluster = filled(&names(30));
    let (mut client, mut owner) = (cluster.nodes[0].client(), cluster.nodes[1].client());
    client
        .call(&["CONFIG", "SET", "cluster-proxy-timeout", "500"])
        .assert_ok();
    owner.call(&["CLUSTER", "DELSLOTS", "6000"]).assert_ok();
    assert_eq!(
        owner.call(&["CLUSTER", "MYSLOTS"]).text(),
        "5461-5999 6001-10922"
    );
    let reply = client.call(&["DBSIZE"]);
    assert!(
        reply
            .error()
            .is_some_and(|text| text.starts_with("TRYAGAIN")),
        "{reply:?}"
    );
    client
        .call(&["CONFIG", "SET", "cluster-proxy-timeout", "60000"])
        .assert_ok();
    let probes = |owner: &mut Client| owner.info("cmdstat_cluster|myslots");
    let before = probes(&mut owner);
    client.send(&["DBSIZE"]).unwrap();
    client.flush().unwrap();
    wait_until("the first round", LONG, || probes(&mut owner) != before);
    owner.call(&["CLUSTER", "ADDSLOTS", "6000"]).assert_ok();
    assert_eq!(client.receive().unwrap().int(), 30);
}
