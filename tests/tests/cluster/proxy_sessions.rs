//! `cluster-routing proxy` for operations that need several requests or much time: transactions, watched keys,
//! blocked clients.

use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use eagledb_tests::routed::key_slot;
use eagledb_tests::{Client, Cluster, KEYS_OF_ALL, Launch, Reply, tool, wait_until};
use rustix::process::Signal;

/// The timeout of waits, long enough for a busy machine.
const WAIT: Duration = Duration::from_secs(15);

#[test]
fn transactions_over_nodes_get_a_clear_error() {
    let cluster = Cluster::forwarding();
    let mut client = cluster.nodes[0].client();
    for keys in [["bar", "foo"], ["foo", "bar"], ["foo", "world"]] {
        client.call(&["MULTI"]).assert_ok();
        assert_eq!(client.call(&["SET", keys[0], "1"]).text(), "QUEUED");
        let refused = client.call(&["SET", keys[1], "1"]).expect_error();
        assert!(
            refused.starts_with("CROSSSLOT cluster-routing proxy: "),
            "{refused}"
        );
        let ended = client.call(&["EXEC"]).expect_error();
        assert_eq!(
            ended,
            "EXECABORT Transaction discarded because of previous errors."
        );
        assert!(
            client.call(&["GET", keys[0]]).is_nil(),
            "no half of it was done"
        );
    }
    // A transaction must work with keys of this node, and with keys of any other one.
    for key in KEYS_OF_ALL {
        client.call(&["MULTI"]).assert_ok();
        client.call(&["SET", key, "2"]).assert_no_error();
        client.call(&["LPUSH", key, "2"]).assert_no_error();
        client.call(&["INCR", key]).assert_no_error();
        let replies = client.call(&["EXEC"]);
        assert_eq!(replies.items().len(), 3);
        assert!(replies.items()[1].expect_error().starts_with("WRONGTYPE "));
        assert_eq!(client.call(&["GET", key]).text(), "3");
    }
    // Commands that a node refuses to queue must be refused here too.
    client.call(&["MULTI"]).assert_ok();
    let refused = client.call(&["GET", "foo", "bar"]).expect_error();
    assert_eq!(refused, "ERR wrong number of arguments for 'get' command");
    assert_eq!(
        client.call(&["NOSUCH"]).expect_error().split(',').next(),
        Some("ERR unknown command 'NOSUCH'")
    );
    client.call(&["DISCARD"]).assert_ok();
}

/// WATCH must notice every change, whichever client makes it on whichever node.
#[test]
fn watched_keys_may_be_at_another_node() {
    let cluster = Cluster::forwarding();
    let mut client = cluster.nodes[0].client();
    let mut others: Vec<Client> = cluster.nodes.iter().map(|node| node.client()).collect();
    let transaction = |client: &mut Client, value: &str| {
        client.call(&["MULTI"]).assert_ok();
        client.call(&["SET", "foo", value]).assert_no_error();
        client.call(&["PING"]).assert_no_error();
        client.call(&["EXEC"])
    };
    for protocol in ["2", "3"] {
        client.call(&["HELLO", protocol]).assert_no_error();
        client.call(&["WATCH", "foo", "{foo}2"]).assert_ok();
        assert_eq!(transaction(&mut client, "1").items().len(), 2);
        for other in &mut others {
            client.call(&["WATCH", "{foo}2"]).assert_ok();
            client.call(&["WATCH", "foo"]).assert_ok();
            other.call(&["SET", "foo", "theirs"]).assert_ok();
            assert!(transaction(&mut client, "mine").is_nil());
            assert_eq!(client.call(&["GET", "foo"]).text(), "theirs");
            // EXEC, UNWATCH and DISCARD must end the watch.
            assert_eq!(transaction(&mut client, "1").items().len(), 2);
            client.call(&["WATCH", "foo"]).assert_ok();
            client.call(&["UNWATCH"]).assert_ok();
            other.call(&["SET", "foo", "theirs"]).assert_ok();
            assert_eq!(transaction(&mut client, "1").items().len(), 2);
            client.call(&["WATCH", "foo"]).assert_ok();
            client.call(&["MULTI"]).assert_ok();
            client.call(&["DISCARD"]).assert_ok();
            other.call(&["SET", "foo", "theirs"]).assert_ok();
            assert_eq!(transaction(&mut client, "1").items().len(), 2);
        }
    }
    client.call(&["HELLO", "2"]).assert_no_error();
    // An empty transaction must check the watched keys too.
    client.call(&["WATCH", "foo"]).assert_ok();
    others[1].call(&["SET", "foo", "theirs"]).assert_ok();
    client.call(&["MULTI"]).assert_ok();
    assert!(client.call(&["EXEC"]).is_nil());
    // All watched keys and the keys of the transaction must belong to one node.
    let apart = |reply: Reply| {
        let text = reply.expect_error();
        assert!(text.contains("must be at one node"), "{text}");
    };
    client.call(&["WATCH", "foo"]).assert_ok();
    apart(client.call(&["WATCH", "bar"]));
    apart(client.call(&["WATCH", "world"]));
    for key in ["bar", "world"] {
        client.call(&["MULTI"]).assert_ok();
        apart(client.call(&["SET", key, "1"]));
        client.call(&["DISCARD"]).assert_ok();
        client.call(&["WATCH", key]).assert_ok();
    }
    apart(client.call(&["WATCH", "foo"]));
    client.call(&["MULTI"]).assert_ok();
    for key in ["foo", "bar"] {
        assert_eq!(
            client.call(&["WATCH", key]).expect_error(),
            "ERR WATCH inside MULTI is not allowed"
        );
    }
    apart(client.call(&["SET", "foo", "1"]));
    client.call(&["DISCARD"]).assert_ok();
    // WATCH inside MULTI is refused wherever the keys are, and the transaction continues.
    client.call(&["UNWATCH"]).assert_ok();
    client.call(&["MULTI"]).assert_ok();
    client.call(&["SET", "foo", "on"]).assert_no_error();
    for keys in [&["foo"][..], &["bar"], &["foo", "bar"]] {
        assert_eq!(
            client.call(&[&["WATCH"], keys].concat()).expect_error(),
            "ERR WATCH inside MULTI is not allowed"
        );
    }
    assert_eq!(client.call(&["EXEC"]).items().len(), 1);
    // The node that has the watched keys dies.
    client.call(&["WATCH", "foo"]).assert_ok();
    let killed = others[2].call(&["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"]);
    assert!(killed.int() > 0);
    let ended = transaction(&mut client, "lost").expect_error();
    assert!(ended.contains("forwarding to"), "{ended}");
    assert_ne!(client.call(&["GET", "foo"]).text(), "lost");
}

/// Clients of node 0 that are blocked on a key of node 2.
#[test]
fn blocked_clients_wait_at_the_owner() {
    let mut cluster = Cluster::forwarding();
    let mut owner = cluster.nodes[2].client();
    let mut near = cluster.nodes[0].client();
    let blocked = |client: &mut Client, count: &str| {
        wait_until("clients to block", WAIT, || {
            client.info("blocked_clients") == count
        });
    };
    for protocol in ["2", "3"] {
        let mut waiting = cluster.nodes[0].client();
        waiting.call(&["HELLO", protocol]).assert_no_error();
        // The wait ends by its timeout.
        let began = Instant::now();
        assert!(waiting.call(&["BLPOP", "foo", "0.2"]).is_nil());
        assert!(began.elapsed() >= Duration::from_millis(200));
        // The wait ends because an element is pushed, and the rest of the pipeline runs.
        waiting.send(&["BLPOP", "foo", "{foo}2", "0"]).unwrap();
        waiting.send(&["SET", "foo", "after"]).unwrap();
        waiting.send(&["GET", "bar"]).unwrap();
        waiting.flush().unwrap();
        blocked(&mut owner, "1");
        blocked(&mut near, "1");
        near.call(&["RPUSH", "{foo}2", "x"]).int();
        let popped = waiting.receive().unwrap();
        assert_eq!(popped.items()[1].text(), "x");
        waiting.receive().unwrap().assert_ok();
        assert!(waiting.receive().unwrap().is_nil());
        near.call(&["DEL", "foo"]).assert_no_error();
        // Meanwhile, the node must execute other commands of all connections.
        let id = waiting.call(&["CLIENT", "ID"]).int().to_string();
        for (line, wake) in [
            ("BZPOPMIN foo 0", "ZADD foo 1 x"),
            ("BLMPOP 0 1 foo LEFT", "RPUSH foo x"),
            ("BLMOVE foo {foo}2 LEFT LEFT 0", "RPUSH foo x"),
            ("XREAD BLOCK 0 STREAMS foo $", "XADD foo 1-1 f v"),
        ] {
            let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
            waiting.send(&words(line)).unwrap();
            waiting.flush().unwrap();
            blocked(&mut owner, "1");
            assert_eq!(near.call(&["EXISTS", "foo", "bar", "world"]).int(), 0);
            near.call(&words(wake)).assert_no_error();
            assert!(!waiting.receive().unwrap().is_nil(), "{line}");
            near.call(&["DEL", "foo", "{foo}2"]).assert_no_error();
            blocked(&mut near, "0");
            // The wait ends by CLIENT UNBLOCK.
            for how in ["TIMEOUT", "ERROR"] {
                waiting.send(&words(line)).unwrap();
                waiting.flush().unwrap();
                blocked(&mut near, "1");
                blocked(&mut owner, "1");
                assert_eq!(near.call(&["CLIENT", "UNBLOCK", &id, how]).int(), 1);
                let reply = waiting.receive().unwrap();
                if how == "TIMEOUT" {
                    assert!(reply.is_nil(), "{line}: {reply:?}");
                } else {
                    assert_eq!(
                        reply.expect_error(),
                        "UNBLOCKED client unblocked via CLIENT UNBLOCK"
                    );
                }
                blocked(&mut owner, "0");
                assert_eq!(near.call(&["CLIENT", "UNBLOCK", &id]).int(), 0);
            }
        }
        // The wait ends because the client disconnects.
        waiting.send(&["BLPOP", "foo", "0"]).unwrap();
        waiting.flush().unwrap();
        blocked(&mut owner, "1");
        drop(waiting);
        blocked(&mut owner, "0");
        blocked(&mut near, "0");
        near.call(&["RPUSH", "foo", "x"]).int();
        assert_eq!(owner.call(&["LLEN", "foo"]).int(), 1, "nobody took it");
        near.call(&["DEL", "foo"]).assert_no_error();
    }
    // The client that blocked first must be served first.
    let mut waiting: Vec<Client> = (0..20)
        .map(|index| {
            let mut client = cluster.nodes[index % 2].client();
            client.send(&["BLPOP", "foo", "0"]).unwrap();
            client.flush().unwrap();
            blocked(&mut owner, &(index + 1).to_string());
            client
        })
        .collect();
    for (index, client) in waiting.iter_mut().enumerate() {
        near.call(&["RPUSH", "foo", &index.to_string()]).int();
        let popped = client.receive().unwrap();
        assert_eq!(popped.items()[1].text(), index.to_string());
    }
    // The limit for connections to other nodes.
    near.call(&["CONFIG", "SET", "cluster-proxy-dedicated-connections", "1"])
        .assert_ok();
    waiting[0].send(&["BLPOP", "foo", "0"]).unwrap();
    waiting[0].flush().unwrap();
    blocked(&mut owner, "1");
    let refused = waiting[2].call(&["BLPOP", "foo", "0"]).expect_error();
    assert!(
        refused.contains("cluster-proxy-dedicated-connections"),
        "{refused}"
    );
    // The owner is killed.
    cluster.nodes[2].kill9();
    let ended = waiting[0].receive().unwrap().expect_error();
    assert!(ended.contains("forwarding to"), "{ended}");
    waiting[0].call(&["PING"]).assert_no_error();
}

/// The owner is running but does not respond. The wait must end when the other nodes agree that it has failed.
#[test]
fn a_wait_ends_with_an_owner_that_is_silent() {
    let ended = wait_at_silent_owner(|_, _| {});
    assert!(ended.starts_with("CLUSTERDOWN "), "{ended}");
}

#[test]
fn a_pop_does_not_go_on_at_a_new_owner_while_the_former_one_is_silent() {
    wait_at_silent_owner(|near, _| {
        let id = near.call(&["CLUSTER", "MYID"]).text();
        near.call(&["CLUSTER", "SETSLOT", "12182", "NODE", &id])
            .assert_ok();
    });
}

#[test]
fn a_pop_that_is_unblocked_while_its_owner_is_silent_is_not_called_empty() {
    wait_at_silent_owner(|near, id| drop(near.call(&["CLIENT", "UNBLOCK", id])));
}

/// Returns the error of the waiting client, whose ID `then` gets.
fn wait_at_silent_owner(then: impl FnOnce(&mut Client, &str)) -> String {
    let cluster = Cluster::forwarding().detecting_failures();
    let mut near = cluster.nodes[0].client();
    let mut waiting = cluster.nodes[0].client();
    let id = waiting.call(&["CLIENT", "ID"]).int().to_string();
    waiting.send(&["BLPOP", "foo", "0"]).unwrap();
    waiting.flush().unwrap();
    wait_until("the client to block", WAIT, || {
        near.info("blocked_clients") == "1"
    });
    cluster.nodes[2].signal(Signal::STOP);
    then(&mut near, &id);
    let ended = waiting
        .receive_within(Duration::from_secs(60))
        .unwrap()
        .expect_error();
    // The owner may have popped an element before it fell silent.
    assert!(ended.ends_with("was executed is unknown"), "{ended}");
    cluster.nodes[2].signal(Signal::CONT);
    ended
}

/// Slots move while clients are blocked on their keys or use them in transactions, on this node and on others.
#[test]
fn blocked_clients_and_transactions_follow_a_reshard() {
    let cluster = Cluster::forwarding();
    let slot = key_slot(b"foo");
    let mut blocked: Vec<Client> = cluster.nodes.iter().map(|node| node.client()).collect();
    let mut watching: Vec<Client> = cluster.nodes.iter().map(|node| node.client()).collect();
    for (from, to) in [(2, 0), (0, 1), (1, 2)] {
        for client in &mut blocked {
            client.send(&["BLPOP", "{foo}list", "0"]).unwrap();
            client.flush().unwrap();
        }
        wait_until("all to block", WAIT, || {
            cluster.nodes[from].client().info("blocked_clients") == "3"
        });
        for client in &mut watching {
            client.call(&["SET", "{foo}watched", "1"]).assert_ok();
            client.call(&["WATCH", "{foo}watched"]).assert_ok();
        }
        // Only the last client to set the key still has an unchanged watched key.
        let stop = std::sync::atomic::AtomicBool::new(false);
        std::thread::scope(|scope| {
            let counting: Vec<_> = cluster
                .nodes
                .iter()
                .map(|node| scope.spawn(|| count_in_transactions(node.client(), &stop)))
                .collect();
            cluster.move_slot(slot, from, to);
            stop.store(true, std::sync::atomic::Ordering::Relaxed);
            let counted: i64 = counting.into_iter().map(|run| run.join().unwrap()).sum();
            let mut client = cluster.nodes[from].client();
            assert!(counted > 0);
            assert_eq!(client.call(&["GET", "{foo}a"]).text(), counted.to_string());
            assert_eq!(client.call(&["GET", "{foo}b"]).text(), counted.to_string());
            client.call(&["DEL", "{foo}a", "{foo}b"]).assert_no_error();
        });
        // A watched key that has moved counts as changed.
        for client in &mut watching {
            client.call(&["MULTI"]).assert_ok();
            client.call(&["SET", "{foo}watched", "2"]).assert_no_error();
            assert!(client.call(&["EXEC"]).is_nil());
        }
        wait_until("all to wait at the new owner", WAIT, || {
            cluster.nodes[to].client().info("blocked_clients") == "3"
        });
        for node in &cluster.nodes[..3] {
            let mut client = node.client();
            client.call(&["RPUSH", "{foo}list", "x"]).int();
        }
        for client in &mut blocked {
            assert_eq!(client.receive().unwrap().items()[1].text(), "x");
        }
    }
}

/// Increments two keys in transactions until `stop` is set, but at least once. Returns the number of transactions.
fn count_in_transactions(mut client: Client, stop: &std::sync::atomic::AtomicBool) -> i64 {
    let mut count = 0;
    loop {
        client.call(&["MULTI"]).assert_ok();
        client.call(&["INCR", "{foo}a"]).assert_no_error();
        client.call(&["INCR", "{foo}b"]).assert_no_error();
        let replies = client.call(&["EXEC"]);
        count += 1;
        assert_eq!(replies.items().len(), 2, "{replies:?}");
        assert_eq!(replies.items()[0], replies.items()[1], "both or none");
        if stop.load(std::sync::atomic::Ordering::Relaxed) {
            return count;
        }
    }
}

/// The same for operations that need several requests or much time, by clients that know nothing of clusters.
#[test]
fn a_reshard_is_invisible_to_redis_py_and_redis_cli() {
    let cluster = Cluster::forwarding();
    let port = cluster.nodes[0].port().to_string();
    let time = Duration::from_secs(120);
    let python = eagledb_tests::libraries::python();
    let script = eagledb_tests::libraries::script("plain_in_motion.py")
        .display()
        .to_string();
    std::thread::scope(|scope| {
        let line = [script.as_str(), &port, "{foo}", "{world}", "{bar}"];
        let python = scope.spawn(move || tool::run(python, &line, "", time).success());
        let cli = scope.spawn(|| {
            let push =
                |index: usize| cluster.nodes[1].cli(&["RPUSH", "{foo}cli", &index.to_string()]);
            (0..20).for_each(|index| {
                push(index).success();
                let popped = cluster.nodes[0].cli(&["BLPOP", "{foo}cli", "10"]).success();
                let due = format!("{{foo}}cli\n{index}");
                assert_eq!(popped.trim(), due);
                let lines = "MULTI\nINCR {foo}count\nGET {foo}count\nEXEC\n";
                let line = ["-p", &port];
                let text = tool::run("redis-cli", &line, lines, time).success();
                let count = (index + 1).to_string();
                assert_eq!(text.trim(), format!("OK\nQUEUED\nQUEUED\n{count}\n{count}"));
            });
        });
        for word in ["foo", "world", "bar", "foo"] {
            let slot = key_slot(word.as_bytes());
            let from = owner_of(&cluster, slot);
            cluster.move_slot(slot, from, (from + 1) % 3);
        }
        cli.join().expect("redis-cli saw nothing of it");
        let text = python.join().expect("redis-py saw nothing of it");
        assert_eq!(text.trim(), "ok");
    });
}

/// The index of the node that owns a slot.
fn owner_of(cluster: &Cluster, slot: u16) -> usize {
    let slots = cluster.nodes[0].client().call(&["CLUSTER", "SLOTS"]);
    let range = slots.items().iter().find(|range| {
        let items = range.items();
        (items[0].int()..=items[1].int()).contains(&i64::from(slot))
    });
    let port = range.expect("all slots are served").items()[2].items()[1].int();
    let mut nodes = cluster.nodes.iter();
    nodes
        .position(|node| i64::from(node.port()) == port)
        .expect("one of the nodes")
}

/// A Redis node as the owner: blocked clients, transactions, scripts and shard channels must work.
#[test]
fn a_redis_node_serves_what_takes_more_than_one_request() {
    let proxy = || Launch::eagledb().option("cluster-routing", "proxy");
    let cluster = Cluster::create(vec![proxy(), Launch::redis(), proxy()]);
    let mut owner = cluster.nodes[1].client();
    for protocol in ["2", "3"] {
        let mut client = cluster.nodes[0].client();
        let mut other = cluster.nodes[2].client();
        client.call(&["HELLO", protocol]).assert_no_error();
        client.send(&["BLPOP", "world", "0"]).unwrap();
        client.flush().unwrap();
        wait_until("the client to block", WAIT, || {
            owner.info("blocked_clients") == "1"
        });
        other.call(&["RPUSH", "world", "x"]).int();
        assert_eq!(client.receive().unwrap().items()[1].text(), "x");
        let id = client.call(&["CLIENT", "ID"]).int().to_string();
        client.send(&["BLPOP", "world", "0"]).unwrap();
        client.flush().unwrap();
        wait_until("the client to block", WAIT, || {
            owner.info("blocked_clients") == "1"
        });
        let mut near = cluster.nodes[0].client();
        assert_eq!(near.call(&["CLIENT", "UNBLOCK", &id]).int(), 1);
        assert!(client.receive().unwrap().is_nil());
        wait_until("the wait to end", WAIT, || {
            owner.info("blocked_clients") == "0"
        });
        for is_changed in [false, true] {
            client.call(&["SET", "world", "1"]).assert_ok();
            client.call(&["WATCH", "world"]).assert_ok();
            if is_changed {
                other.call(&["SET", "world", "2"]).assert_ok();
            }
            client.call(&["MULTI"]).assert_ok();
            client.call(&["INCR", "world"]).assert_no_error();
            let ended = client.call(&["EXEC"]);
            assert_eq!(ended.is_nil(), is_changed, "{ended:?}");
        }
        client.call(&["MULTI"]).assert_ok();
        client.call(&["INCR", "world"]).assert_no_error();
        assert_eq!(client.call(&["EXEC"]).items()[0].int(), 3);
        owner.call(&["SCRIPT", "FLUSH"]).assert_ok();
        let script = "return redis.call('incr', KEYS[1])";
        let sha = client.call(&["SCRIPT", "LOAD", script]).text();
        assert_eq!(client.call(&["EVALSHA", &sha, "1", "world"]).int(), 4);
        client.send(&["SSUBSCRIBE", "world"]).unwrap();
        assert_eq!(client.message(), ["ssubscribe", "world", "1"]);
        other.call(&["SPUBLISH", "world", "hello"]).int();
        assert_eq!(client.message(), ["smessage", "world", "hello"]);
        other.call(&["DEL", "world"]).assert_no_error();
    }
    // The slot moves to the Redis node and away again, with blocked clients and subscribers.
    let mut client = cluster.nodes[0].client();
    let mut subscriber = cluster.nodes[0].client();
    subscriber.send(&["SSUBSCRIBE", "foo"]).unwrap();
    subscriber.message();
    client.send(&["BLPOP", "{foo}list", "0"]).unwrap();
    client.flush().unwrap();
    for (from, to) in [(2, 1), (1, 0), (0, 1), (1, 2)] {
        cluster.move_slot(key_slot(b"foo"), from, to);
        wait_until("the client to wait at the new owner", WAIT, || {
            let mut owner = cluster.nodes[to].client();
            // So the owner counts its own subscribers. Redis refuses the command, and does that anyway.
            let _ = owner.call(&["CLIENT", "ROUTING", "REDIRECT"]);
            owner.info("blocked_clients") == "1"
                && owner.call(&["PUBSUB", "SHARDNUMSUB", "foo"]).items()[1].int() == 1
        });
        let mut other = cluster.nodes[2].client();
        other.call(&["SPUBLISH", "foo", "moved"]).int();
        assert_eq!(subscriber.message(), ["smessage", "foo", "moved"]);
    }
    cluster.nodes[2]
        .client()
        .call(&["RPUSH", "{foo}list", "x"])
        .int();
    assert_eq!(client.receive().unwrap().items()[1].text(), "x");
}

/// This test uses a long pipeline, because a node forwards at most 4,096 requests without a reply. The rest must wait, and must still run.
#[test]
fn a_long_pipeline_without_replies_runs_after_its_client_has_closed() {
    let cluster = Cluster::forwarding();
    let mut socket = TcpStream::connect(cluster.nodes[0].address()).unwrap();
    let requests = "CLIENT REPLY OFF\r\n".to_owned() + &"INCR foo\r\n".repeat(5000);
    cluster.nodes[2].signal(Signal::STOP);
    socket.write_all(requests.as_bytes()).unwrap();
    let mut admin = cluster.nodes[0].client();
    let rest = format!(" qbuf={} ", (5000 - 4096) * "INCR foo\r\n".len());
    wait_until("the rest to wait", WAIT, || {
        admin.call(&["CLIENT", "LIST"]).text().contains(&rest)
    });
    drop(socket);
    cluster.nodes[2].signal(Signal::CONT);
    let mut owner = cluster.nodes[2].client();
    wait_until("the last request", WAIT, || {
        owner.call(&["INCRBY", "foo", "0"]).int() == 5000
    });
}

#[test]
fn conditions_and_fieldsets_go_with_their_requests() {
    let cluster = Cluster::forwarding();
    let mut client = cluster.nodes[0].client();
    let mut call = |line: &str| client.call(&Vec::from_iter(line.split(' ')));
    call("HIMPORT PREPARE user name").assert_ok();
    for key in KEYS_OF_ALL {
        call(&format!("SET {{{key}}}version 1")).assert_ok();
        call(&format!("HIMPORT SET {key} user Ada")).assert_ok();
        for (version, name) in [(2, "Ada"), (1, "Grace")] {
            call("MULTI").assert_ok();
            call(&format!("HIMPORT SET {key} user Grace")).assert_no_error();
            let replies = call(&format!("EXEC IFEQ {{{key}}}version {version}"));
            assert_eq!(replies.is_nil(), version == 2, "{replies:?}");
            assert_eq!(call(&format!("HGET {key} name")).text(), name);
        }
        // Only the condition has a key.
        call("MULTI").assert_ok();
        call("PING").assert_no_error();
        assert_eq!(call(&format!("EXEC XX {key}")).items().len(), 1);
    }
    call("MULTI").assert_ok();
    call("DEL bar").assert_no_error();
    assert!(call("EXEC XX foo").expect_error().contains("CROSSSLOT"));
    assert_eq!(call("EXISTS bar").int(), 1);
}
