//! `user-namespaces`: an application that knows one Redis finds one at every node of a cluster.

use std::time::Duration;

use eagledb_tests::routed::key_slot;
use eagledb_tests::{Client, Cluster, Launch, Reply, Server, admin, wait_until};

/// A cluster that redirects its clients, but for those who live in a namespace.
fn cluster() -> Cluster {
    let launch = || Launch::eagledb().option("user-namespaces", "alice=shop bob");
    let cluster = Cluster::create(vec![launch(), launch(), launch()]);
    for node in &cluster.nodes {
        let mut client = node.client();
        for (user, rules) in [
            ("alice", &["+@all"][..]),
            (
                "bob",
                &["+@all", "-@dangerous", "+flushdb", "+keys", "+sort"],
            ),
        ] {
            let rule = ["ACL", "SETUSER", user, "on", ">secret", "~*", "&*"];
            client.call(&[&rule[..], rules].concat()).assert_ok();
        }
    }
    cluster
}

fn login(node: &Server, user: &str) -> Client {
    let mut client = node.client();
    client.call(&["AUTH", user, "secret"]).assert_ok();
    client
}

/// What an application may send: keys that have different slots by themselves, names that a script makes up, patterns.
const REQUESTS: &str = r#"
FLUSHALL
MSET a 1 b 2 c 3 {x}y 4
MGET a b nobody {x}y
RENAME a z
MSETNX z 5 new 6
EXISTS z b new
DEL b c
DBSIZE
SADD s1 x y
SADD s2 y z
SUNIONSTORE s3 s1 s2
SCARD s3
SMOVE s1 s2 x
SINTER s2 s3 nobody
RPUSH l1 3 1 2
LMOVE l1 l2 LEFT RIGHT
RPOPLPUSH l1 l2
LRANGE l2 0 -1
BLPOP nobody l1 1
BRPOP l1 l2 1
LMPOP 2 l1 l2 LEFT COUNT 5
ZADD z1 1 a 2 b
ZUNIONSTORE z2 2 z1 z1 WEIGHTS 2 3
BZPOPMIN nobody z2 1
ZMPOP 2 nobody z1 MAX
XADD stream 1-1 f v
XADD other 1-1 f v
XREAD COUNT 5 STREAMS stream other 0 0
XGROUP CREATE stream group 0
XREADGROUP GROUP group me STREAMS stream >
XREADGROUP GROUP nobody me STREAMS stream >
RPUSH ids 2 1 3
MSET w_1 30 w_2 20 w_3 10 d_1 one d_2 two d_3 three
SORT ids BY w_* GET # GET d_* GET w_*
SORT ids BY w_* GET d_* STORE sorted
LRANGE sorted 0 -1
EVAL return{KEYS[1],redis.call('get','w_'..ARGV[1]),redis.call('exists','w_1','w_2','nobody')} 1 ids 3
EVAL return{redis.call('mget','w_1','d_2'),redis.call('blpop','nobody',0)} 0
EVAL redis.call('set',KEYS[1],KEYS[2])redis.call('rename',KEYS[1],'made')return{redis.call('get','made'),#redis.call('keys','w_*'),redis.call('dbsize')} 2 k1 k2
EVALSHA 0000000000000000000000000000000000000000 0
SETEX timed 100 v
GETDEL timed
COPY d_1 copy
OBJECT ENCODING copy
TYPE ids
MULTI
SET m1 1
INCR m2
LPUSH m3 x
KEYS m*
EVAL return{redis.call('get','m1'),KEYS[1]} 1 m2
RPOP m3
EXEC
WATCH m1 m2
MULTI
SET m1 2
EXEC
GET m1
KEYS m?
SCAN 0 MATCH w_* COUNT 1000
SCAN 0 COUNT 1000 TYPE stream
PFADD h1 a
PFADD h2 b
PFMERGE h3 h1 h2
PFCOUNT h1 h2
BITOP OR bits d_1 d_2
GEOADD places 1 1 here
GEORADIUS places 1 1 10 km STORE near
ZCARD near
TOUCH d_1 d_2 nobody
UNLINK d_1 d_2 nobody
WAIT 0 0
PUBLISH news hello
DBSIZE
FLUSHDB
DBSIZE
RANDOMKEY
"#;

/// Replies whose elements come in no order.
fn comparable(line: &str, reply: &Reply) -> String {
    let is_unordered = ["KEYS", "SCAN", "SINTER", "EXEC"]
        .iter()
        .any(|name| line.starts_with(name));
    let mut text = format!("{reply:?}");
    if is_unordered {
        let mut bytes = text.into_bytes();
        bytes.sort_unstable();
        text = String::from_utf8(bytes).unwrap();
    }
    text
}

#[test]
fn every_node_is_one_redis_to_an_application() {
    let cluster = cluster();
    let redis = Launch::redis().start();
    let mut differences = Vec::new();
    // The slots of `shop` and of `bob` are at different nodes, and some node has neither.
    for user in ["alice", "bob"] {
        for (number, node) in cluster.nodes.iter().enumerate() {
            for protocol in ["2", "3"] {
                let (mut client, mut due) = (login(node, user), redis.client());
                for client in [&mut client, &mut due] {
                    client.call(&["HELLO", protocol]).assert_no_error();
                }
                for line in REQUESTS.lines().filter(|line| !line.is_empty()) {
                    if user == "bob" && line == "FLUSHALL" {
                        // A dangerous one.
                        assert!(
                            client
                                .call(&["FLUSHALL"])
                                .expect_error()
                                .starts_with("NOPERM")
                        );
                        due.call(&["FLUSHALL"]).assert_ok();
                        continue;
                    }
                    let words: Vec<&str> = line.split(' ').collect();
                    let (found, due) = (client.call(&words), due.call(&words));
                    if comparable(line, &found) != comparable(line, &due) {
                        differences.push(format!(
                            "{user} at node {number}, RESP{protocol}: {line}\n  {found:?}\n  {due:?}"
                        ));
                    }
                }
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn nobody_sees_the_keys_of_another_namespace() {
    let cluster = cluster();
    let mut alice = login(&cluster.nodes[0], "alice");
    let mut bob = login(&cluster.nodes[1], "bob");
    alice.call(&["MSET", "k", "1", "{bob}:k", "2"]).assert_ok();
    bob.call(&["SET", "k", "3"]).assert_ok();
    assert_eq!(alice.call(&["GET", "k"]).text(), "1");
    assert!(bob.call(&["GET", "{shop}:k"]).is_nil());
    assert_eq!(bob.call(&["KEYS", "*"]).items().len(), 1);
    bob.call(&["FLUSHDB"]).assert_ok();
    assert_eq!(alice.call(&["DBSIZE"]).int(), 2);
    for words in [
        &["CLIENT", "NAMESPACE", "shop"][..],
        &["CLUSTER", "GETKEYSINSLOT", "0", "10"],
    ] {
        bob.call(words).expect_error();
    }
    // Who knows the cluster sees the full names, in one slot.
    let mut client = cluster.client();
    let found = client.call(&["GET", "{shop}:k"]).unwrap();
    assert_eq!(found.text(), "1");
    let slot = key_slot(b"shop").to_string();
    let count = client.call(&["CLUSTER", "COUNTKEYSINSLOT", &slot]);
    assert!(count.is_ok());
}

#[test]
fn an_application_goes_on_where_its_slot_moves() {
    let cluster = cluster();
    let slot = key_slot(b"shop");
    let owner = usize::from(slot / 5462);
    let target = (owner + 1) % 3;
    let mut clients: Vec<Client> = cluster
        .nodes
        .iter()
        .map(|node| login(node, "alice"))
        .collect();
    clients[0].call(&["MSET", "a", "1", "b", "2"]).assert_ok();
    // Loaded once, it is there wherever the keys are.
    let library = "#!lua name=one\nredis.register_function('twice', function(keys) return 2 * redis.call('get', keys[1]) end)";
    clients[1].call(&["FUNCTION", "LOAD", library]).text();
    clients[2]
        .call(&["FUNCTION", "LOAD", library])
        .expect_error();
    // It waits at the owner, by way of a node that is neither.
    let mut waiting = login(&cluster.nodes[(owner + 2) % 3], "alice");
    waiting.send(&["BLPOP", "queue", "30"]).unwrap();
    waiting.flush().unwrap();
    assert!(
        !waiting
            .has_reply_within(Duration::from_millis(300))
            .unwrap()
    );
    cluster.move_slot(slot, owner, target);
    for (number, client) in clients.iter_mut().enumerate() {
        let script = "return redis.call('incrby', 'a', redis.call('get', KEYS[1]))";
        let sum = client.call(&["EVAL", script, "1", "b"]);
        assert_eq!(sum.int(), 3 + 2 * number as i64);
        assert_eq!(client.call(&["FCALL", "twice", "1", "b"]).int(), 4);
    }
    clients[owner]
        .call(&["RPUSH", "queue", "job"])
        .assert_no_error();
    assert_eq!(waiting.message(), ["queue", "job"]);
}

/// Two applications may use the same names of channels, as two of their kind do, and hear only their own.
#[test]
fn channels_of_a_namespace_are_its_own() {
    let cluster = cluster();
    for protocol in ["2", "3"] {
        let listen = |user: &str, node: usize| {
            let mut client = login(&cluster.nodes[node], user);
            client.call(&["HELLO", protocol]).assert_no_error();
            for (words, due) in [
                (["SUBSCRIBE", "news"], ["subscribe", "news", "1"]),
                (["PSUBSCRIBE", "n*"], ["psubscribe", "n*", "2"]),
                (["SSUBSCRIBE", "shard"], ["ssubscribe", "shard", "1"]),
            ] {
                client.send(&words).unwrap();
                assert_eq!(client.message(), due);
            }
            client
        };
        let mut listeners: Vec<Client> = (0..3).map(|node| listen("alice", node)).collect();
        let mut other = listen("bob", 0);
        let mut outside = cluster.nodes[1].client();
        outside.send(&["PSUBSCRIBE", "*"]).unwrap();
        assert_eq!(outside.message(), ["psubscribe", "*", "1"]);

        let mut alice = login(&cluster.nodes[1], "alice");
        alice.call(&["PUBLISH", "news", "one"]).assert_no_error();
        let script = "return redis.call('publish', 'news', 'two')";
        alice.call(&["EVAL", script, "0"]).assert_no_error();
        alice.call(&["MULTI"]).assert_ok();
        alice.call(&["PUBLISH", "news", "three"]).assert_no_error();
        alice.call(&["EXEC"]).assert_no_error();
        alice.call(&["SPUBLISH", "shard", "four"]).assert_no_error();
        for listener in &mut listeners {
            let mut heard: Vec<Vec<String>> = (0..7).map(|_| listener.message()).collect();
            heard.sort();
            let due = [
                &["message", "news", "one"][..],
                &["message", "news", "three"],
                &["message", "news", "two"],
                &["pmessage", "n*", "news", "one"],
                &["pmessage", "n*", "news", "three"],
                &["pmessage", "n*", "news", "two"],
                &["smessage", "shard", "four"],
            ];
            assert_eq!(heard, due);
        }
        // The script ran at another node, so its message may come after the next one.
        let mut heard = [(); 3].map(|()| outside.message());
        heard.sort();
        for (heard, text) in heard.iter().zip(["one", "three", "two"]) {
            assert_eq!(*heard, ["pmessage", "*", "{shop}:news", text]);
        }
        // Who knows the cluster reaches those inside by the full name.
        let mut knowing = cluster.nodes[2].client();
        knowing
            .call(&["PUBLISH", "news", "nobody inside"])
            .assert_no_error();
        knowing
            .call(&["PUBLISH", "{shop}:news", "from outside"])
            .assert_no_error();
        for listener in &mut listeners {
            let mut heard = [listener.message(), listener.message()];
            heard.sort();
            assert_eq!(heard[0], ["message", "news", "from outside"]);
        }
        let channels = alice.call(&["PUBSUB", "CHANNELS"]);
        assert_eq!(channels, Reply::Array(vec![Reply::Bulk(b"news".to_vec())]));
        let counts = alice.call(&["PUBSUB", "NUMSUB", "news", "none"]);
        assert_eq!(counts.items()[0].text(), "news");
        assert_eq!(counts.items()[1].int(), 3);
        assert_eq!(alice.call(&["PUBSUB", "NUMPAT"]).int(), 3);
        assert!(!other.has_reply_within(Duration::from_millis(200)).unwrap());
        listeners[0].send(&["UNSUBSCRIBE"]).unwrap();
        assert_eq!(listeners[0].message(), ["unsubscribe", "news", "1"]);
        listeners[0].send(&["PUNSUBSCRIBE", "n*"]).unwrap();
        assert_eq!(listeners[0].message(), ["punsubscribe", "n*", "0"]);
    }
}

#[test]
fn scripts_are_checked_as_on_a_single_server() {
    for node in &cluster().nodes {
        let mut client = login(node, "alice");
        let flagged = ["EVAL", "#!lua flags=no-cluster\nreturn 1", "1", "k"];
        assert_eq!(client.call(&flagged).int(), 1);
        let refused = client.call(&["EVAL", "return 1", "-1", "k"]);
        assert!(refused.expect_error().contains("negative"));
        let sha = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
        let missing = client.call(&["EVALSHA", sha, "1", "k"]);
        assert!(missing.expect_error().starts_with("NOSCRIPT"));
    }
}

/// The script runs where the keys are; who ends it need not know where that is.
#[test]
fn a_slow_script_is_ended_through_any_node() {
    let cluster = cluster();
    for node in &cluster.nodes {
        let threshold = ["CONFIG", "SET", "busy-reply-threshold", "50"];
        node.client().call(&threshold).assert_ok();
    }
    for number in 0..3 {
        let mut killer = login(&cluster.nodes[number], "alice");
        let mut running = login(&cluster.nodes[(number + 1) % 3], "alice");
        running.send(&["EVAL", "while true do end", "0"]).unwrap();
        running.flush().unwrap();
        wait_until("the script to be slow", Duration::from_secs(15), || {
            let is_busy = |node: &Server| node.client().call(&["ECHO", "a"]).error().is_some();
            cluster.nodes.iter().any(is_busy)
        });
        let refused = login(&cluster.nodes[number], "alice").call(&["GET", "k"]);
        assert!(refused.expect_error().starts_with("BUSY Redis is busy"));
        killer.call(&["SCRIPT", "KILL"]).assert_ok();
        let ended = running.receive().unwrap().expect_error();
        assert!(ended.contains("Script killed by user"), "{ended}");
        let refused = killer.call(&["SCRIPT", "KILL"]).expect_error();
        assert!(refused.starts_with("NOTBUSY"), "{refused}");
        assert_eq!(killer.call(&["DBSIZE"]).int(), 0);
    }
}

#[test]
fn questions_of_client_libraries_do_not_end_a_namespace() {
    let cluster = cluster();
    let mut bob = login(&cluster.nodes[0], "bob");
    bob.call(&["SET", "k", "of bob"]).assert_ok();
    for node in &cluster.nodes {
        let mut alice = login(node, "alice");
        for question in ["INFO", "SLOTS", "SHARDS", "MYID", "NODES"] {
            alice.call(&["SET", "k", question]).assert_ok();
            assert_eq!(alice.call(&["CLUSTER", question]).error(), None);
            assert_eq!(alice.call(&["GET", "k"]).text(), question);
            assert_eq!(alice.call(&["KEYS", "*"]).items()[0].text(), "k");
            alice.call(&["FLUSHALL"]).assert_ok();
        }
    }
    assert_eq!(bob.call(&["GET", "k"]).text(), "of bob");
}

#[test]
fn hot_keys_are_those_of_the_namespace() {
    let server = Launch::eagledb().option("user-namespaces", "alice").start();
    let mut other = server.client();
    other
        .call(&[
            "ACL", "SETUSER", "alice", "on", ">secret", "~*", "&*", "+@all",
        ])
        .assert_ok();
    let mut alice = login(&server, "alice");
    alice.call(&["CLUSTER", "NODES"]).expect_error();
    alice
        .call(&["HOTKEYS", "START", "METRICS", "1", "NET"])
        .assert_ok();
    other.call(&["SET", "foreign", "1"]).assert_ok();
    alice.call(&["SET", "own", "1"]).assert_ok();
    let report = alice.call(&["HOTKEYS", "GET"]);
    let keys = report.items()[0].items().last().unwrap().items();
    assert_eq!((keys.len(), keys[0].text()), (2, "own".to_owned()));
    assert_eq!(alice.call(&["DBSIZE"]).int(), 1);
}

#[test]
fn tools_manage_a_cluster_whose_default_user_has_a_namespace() {
    let launch = Launch::eagledb().option("user-namespaces", "default=shop");
    let cluster = Cluster::create(vec![launch; 3]);
    let addresses: Vec<_> = cluster.nodes.iter().map(Server::address).collect();
    let mut client = cluster.nodes[2].client();
    client.call(&["SET", "k", "1"]).assert_ok();
    assert!(cluster.check().contains("1 keys in 3"));
    cluster.reshard(0, 1, 2);
    cluster
        .manage(&["call", &addresses[0], "CONFIG", "SET", "hz", "11"])
        .success();
    for node in &cluster.nodes {
        let mut outside = node.client();
        outside.call(&["CLIENT", "NAMESPACE", ""]).assert_ok();
        assert_eq!(
            outside.call(&["CONFIG", "GET", "hz"]).items()[1].text(),
            "11"
        );
    }
    assert!(key_slot(b"shop") < 5000, "the first node has the key");
    let port = cluster.nodes[1].port().to_string();
    admin::run(&["cluster", "remove", "-p", &port, &addresses[0], "--yes"]).success();
    assert_eq!(client.call(&["GET", "k"]).text(), "1");
}

#[test]
fn tools_refuse_a_user_that_cannot_leave_its_namespace() {
    let cluster = cluster();
    let port = cluster.nodes[1].port().to_string();
    for rules in ["+@all -flushall", "-@all +cluster +info"] {
        for node in &cluster.nodes {
            let line = format!("ACL SETUSER alice {rules}");
            let words = Vec::from_iter(line.split(' '));
            node.client().call(&words).assert_ok();
        }
        for command in ["status", "rebalance --yes"] {
            let line = format!("cluster {command} -p {port} --user alice --pass secret");
            let said = admin::run(&Vec::from_iter(line.split(' '))).failure();
            assert!(said.contains("cannot leave its namespace shop"), "{said}");
        }
    }
}

#[test]
fn a_cluster_with_replicas_is_created_although_its_default_user_has_a_namespace() {
    let launch = Launch::eagledb().option("user-namespaces", "default=shop");
    let nodes = crate::lost_data::cluster(launch, 1, 1);
    for node in &nodes {
        node.client().call(&["INCR", "k"]).int();
    }
    assert_eq!(nodes[0].client().call(&["GET", "k"]).text(), "2");
}

#[test]
fn health_says_if_the_user_of_the_nodes_may_not_forward_for_namespaces() {
    let cluster = cluster();
    let call_all = |line: &str| {
        for node in &cluster.nodes {
            node.client()
                .call(&Vec::from_iter(line.split(' ')))
                .assert_ok();
        }
    };
    let is_reported = || {
        let health = cluster.nodes[2].client().call(&["INFO", "health"]).text();
        health.contains("forwarding_denied")
    };
    assert!(!is_reported());
    call_all("ACL SETUSER default -flushall");
    assert!(is_reported());
    let write = || login(&cluster.nodes[2], "alice").try_call(&["SET", "k", "v"]);
    assert!(!write().is_ok_and(|reply| reply.error().is_none()));
    call_all("ACL SETUSER node on >word ~* &* +@all");
    call_all("CONFIG SET masteruser node masterauth word");
    assert!(!is_reported());
    wait_until("the write to be forwarded", Duration::from_secs(60), || {
        write().is_ok_and(|reply| reply.error().is_none())
    });
}
