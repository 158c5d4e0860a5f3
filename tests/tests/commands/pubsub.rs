//! Pub/sub, keyspace events, client-side caching and MONITOR: what several connections see of each other, compared
//! with redis-server line by line where possible.

use std::thread;
use std::time::Duration;

use eagledb_tests::prose::without_prose;
use eagledb_tests::{Client, Cluster, Kind, Launch, Server, wait_until};

/// The index of a connection, and the commands to send on it, with `;` between them. If they begin with `!`, there is
/// no reply.
type Step = (usize, &'static str);

/// The timeout of waits, long enough for a busy machine.
const PATIENCE: Duration = Duration::from_secs(30);

/// Runs the steps one after the other, and returns everything that each connection received. The reply to a PING
/// after each step shows that the step is complete, and one on every connection at the end shows that no message is
/// missing.
fn transcript(server: &Server, connections: usize, steps: &[Step]) -> Vec<Vec<String>> {
    let mut clients: Vec<Client> = (0..connections).map(|_| server.client()).collect();
    let mut told = vec![Vec::new(); connections];
    let everybody: Vec<Step> = (0..connections).map(|at| (at, "ECHO")).collect();
    for (number, (at, line)) in steps.iter().chain(&everybody).enumerate() {
        let barrier = format!("barrier-{number}");
        let client = &mut clients[*at];
        if *line != "ECHO" {
            for command in line.trim_start_matches('!').split("; ") {
                let words: Vec<&str> = command.split(' ').collect();
                client.send(&words).unwrap();
            }
        }
        if line.starts_with('!') {
            // There is no reply, so wait until other clients see the name that the client sets afterwards.
            client.send(&["CLIENT", "SETNAME", &barrier]).unwrap();
            client.flush().unwrap();
            let name = format!(" name={barrier} ");
            wait_until("it to have run", PATIENCE, || {
                let clients = server.client().call(&["CLIENT", "LIST"]);
                clients.text().contains(&name)
            });
            continue;
        }
        client.send(&["PING", &barrier]).unwrap();
        client.flush().unwrap();
        loop {
            let reply = format!("{:?}", without_prose(&client.receive().unwrap()));
            if reply.contains(&barrier) {
                break;
            }
            // HELLO returns the client's ID, which may differ.
            if !reply.contains("proto") {
                told[*at].push(reply);
            }
        }
    }
    told
}

/// Both servers must send the same on every connection.
fn agree(options: &[(&str, &str)], connections: usize, steps: &[Step]) {
    let of = |launch: Launch| {
        let launch = options
            .iter()
            .fold(launch, |launch, (name, value)| launch.option(name, value));
        transcript(&launch.start(), connections, steps)
    };
    let (ours, theirs) = (of(Launch::eagledb()), of(Launch::redis()));
    for (at, (ours, theirs)) in ours.iter().zip(&theirs).enumerate() {
        assert_eq!(ours, theirs, "connection {at}");
    }
}

#[test]
fn subscriptions_are_confirmed_and_restrict_as_in_redis() {
    agree(
        &[],
        2,
        &[
            (0, "SUBSCRIBE a b a"),
            (0, "PSUBSCRIBE a* [bx]"),
            (0, "SSUBSCRIBE s"),
            (0, "GET x"),
            (0, "CLIENT LIST"),
            (1, "PUBLISH a one"),
            (1, "PUBLISH nobody two"),
            (1, "SPUBLISH s three"),
            (1, "PUBSUB NUMSUB a b c"),
            (1, "PUBSUB SHARDNUMSUB s t"),
            (1, "PUBSUB NUMPAT"),
            (1, "PUBSUB CHANNELS [b-z]"),
            (1, "PUBSUB SHARDCHANNELS *"),
            (1, "PUBSUB CHANNELS a b"),
            (1, "PUBSUB NONSENSE"),
            (1, "PUBSUB HELP"),
            (0, "UNSUBSCRIBE a nothing"),
            (1, "PUBLISH a four"),
            (0, "PUNSUBSCRIBE a*"),
            (0, "SUNSUBSCRIBE"),
            (0, "UNSUBSCRIBE"),
            (0, "PUNSUBSCRIBE"),
            (0, "PUNSUBSCRIBE"),
            (0, "GET x"),
            (
                0,
                "MULTI; SUBSCRIBE c d; SSUBSCRIBE e; PUBLISH c five; EXEC",
            ),
            (0, "RESET"),
            (1, "PUBSUB CHANNELS"),
        ],
    );
}

#[test]
fn a_client_of_resp3_sees_its_own_messages_where_redis_writes_them() {
    agree(
        &[("notify-keyspace-events", "KEA")],
        2,
        &[
            (0, "HELLO 3"),
            (0, "SUBSCRIBE c"),
            (0, "PSUBSCRIBE __key*__:*"),
            (0, "PUBLISH c own"),
            (0, "SET k v EX 100"),
            (0, "GETEX k PERSIST"),
            (0, "HSET h f v"),
            (0, "HDEL h f"),
            (0, "MULTI; INCR n; PUBLISH c inside; HSET h f v; EXEC"),
            (0, "RENAME n m"),
            (0, "!CLIENT REPLY OFF"),
            (1, "DEL m"),
            (0, "!SUBSCRIBE d"),
            (1, "PUBLISH c silent"),
            (0, "CLIENT REPLY ON"),
        ],
    );
}

#[test]
fn keyspace_events_are_those_of_redis() {
    agree(
        &[("notify-keyspace-events", "KEAmn")],
        2,
        &[
            // Otherwise it would depend on chance which server deletes an expired key first.
            (1, "DEBUG SET-ACTIVE-EXPIRE 0"),
            (0, "PSUBSCRIBE __keyevent@*__:*"),
            (1, "MSET a 1 b 2"),
            (1, "GET missing"),
            (1, "MGET a missing b gone"),
            (1, "GETSET fresh 1"),
            (1, "SETRANGE a 3 xyz"),
            (1, "APPEND a b"),
            (1, "APPEND new b"),
            (1, "INCRBYFLOAT b 1.5"),
            (1, "SET b 5 EXAT 1"),
            (1, "EXPIRE a 100"),
            (1, "PERSIST a"),
            (1, "EXPIREAT a 1"),
            (1, "GET b"),
            (1, "HINCRBY h f 5"),
            (1, "HINCRBYFLOAT h f 0.5"),
            (1, "HSETNX h g 1"),
            (1, "HDEL h f g none"),
            (1, "COPY new copied"),
            (1, "COPY new copied REPLACE"),
            (1, "RENAME new copied"),
            (1, "MOVE copied 3"),
            (1, "SETEX brief 100 v"),
            (1, "GETEX brief PX 20000"),
            (1, "GETDEL brief"),
            (1, "DEL fresh nothing fresh"),
            (1, "SET wrong v"),
            (1, "HGET wrong f"),
            (1, "INCR wrong"),
            (1, "FLUSHALL"),
        ],
    );
}

#[test]
fn events_of_collections_are_those_of_redis() {
    agree(
        &[("notify-keyspace-events", "EAn")],
        2,
        &[
            (0, "PSUBSCRIBE __keyevent@*__:*"),
            (1, "RPUSH l a b c d e"),
            (1, "LINSERT l BEFORE b x"),
            (1, "LSET l 0 y"),
            (1, "LREM l 1 x"),
            (1, "LTRIM l 0 3"),
            (1, "LMOVE l m LEFT RIGHT"),
            (1, "LPOP l 2"),
            (1, "RPOP l"),
            (1, "SORT m ALPHA STORE sorted"),
            (1, "SADD s a b c d e f"),
            (1, "SREM s a"),
            (1, "SMOVE s t b"),
            (1, "SUNIONSTORE u t s"),
            (1, "SINTERSTORE u t s"),
            (1, "ZADD z 1 a 2 b 3 c 4 d"),
            (1, "ZINCRBY z 1 a"),
            (1, "ZRANGESTORE y z 0 1"),
            (1, "ZUNIONSTORE y 2 y z"),
            (1, "ZREM z a"),
            (1, "ZPOPMIN z"),
            (1, "ZREMRANGEBYRANK z 0 -1"),
            (1, "XADD x 1-1 f v"),
            (1, "XADD x MAXLEN 1 2-1 f v"),
            (1, "XGROUP CREATE x g 0"),
            (1, "XREADGROUP GROUP g c STREAMS x >"),
            (1, "XDEL x 2-1"),
            (1, "XGROUP DESTROY x g"),
            (1, "SETBIT bits 7 1"),
            (1, "PFADD count a"),
            // With one member, chance has no part in the reply.
            (1, "SADD one a"),
            (1, "SPOP one"),
            (1, "SADD one a"),
            (1, "SPOP one 2"),
        ],
    );
}

#[test]
fn caches_are_told_of_changes_as_in_redis() {
    agree(
        &[],
        3,
        &[
            (0, "HELLO 3"),
            (0, "CLIENT TRACKING ON"),
            (0, "CLIENT TRACKINGINFO"),
            (0, "MGET a b"),
            (1, "SET a 1"),
            (1, "SET a 2"),
            (0, "SET b 1"),
            (0, "GET b"),
            (0, "MULTI; GET c; SET b 2; SET c 1; GET d; EXEC"),
            (1, "SET d 1"),
            (0, "GET e"),
            (1, "FLUSHALL"),
            // The invalidation for a client's own FLUSHALL comes after the reply, unlike that for other clients'
            // commands.
            (0, "FLUSHALL; PING"),
            (0, "FLUSHDB ASYNC; GET e"),
            (0, "MULTI; GET c; FLUSHDB; EXEC; PING"),
            (0, "CLIENT TRACKING OFF"),
            (0, "CLIENT TRACKING ON OPTIN NOLOOP"),
            (0, "CLIENT CACHING NO"),
            (0, "GET f"),
            (0, "CLIENT CACHING YES; CLIENT TRACKINGINFO; GET g"),
            (1, "MSET f 1 g 1"),
            (0, "CLIENT TRACKING ON OPTOUT"),
            (0, "CLIENT TRACKING OFF"),
            (0, "CLIENT TRACKING ON PREFIX x"),
            (0, "CLIENT TRACKING ON BCAST PREFIX x: PREFIX y: NOLOOP"),
            (0, "CLIENT TRACKING ON BCAST PREFIX x:z"),
            (0, "CLIENT TRACKINGINFO"),
            (1, "MSET x:1 a y:1 b z:1 c x:2 d"),
            (1, "SET x:3 1; SET x:4 2; DEL x:3; SET y:5 3"),
            (0, "SET x:1 own"),
            (2, "SUBSCRIBE __redis__:invalidate"),
            (0, "CLIENT TRACKING OFF"),
            (0, "CLIENT GETREDIR"),
            (0, "CLIENT TRACKING ON REDIRECT 12345678"),
        ],
    );
}

/// A key that is read before a transaction and again in it must cause only one invalidation.
#[test]
fn a_key_read_again_before_it_is_changed_is_told_of_once() {
    agree(
        &[],
        1,
        &[
            (0, "HELLO 3"),
            (0, "CLIENT TRACKING ON"),
            (0, "GET a"),
            (0, "MULTI; GET a; SET a 1; EXEC; PING"),
            (0, "GET a"),
            (0, "MULTI; GET a; SET a 2; GET a; SET a 3; EXEC; PING"),
            (0, "MULTI; SET a 4; GET a; EXEC; PING"),
            (0, "SET a 5; PING"),
        ],
    );
}

#[test]
fn messages_of_one_publisher_keep_their_order_over_all_threads() {
    const PUBLISHERS: usize = 4;
    const MESSAGES: usize = 2000;
    let server = Launch::eagledb()
        .option("worker-threads", "4")
        .on_all_threads()
        .start();
    let mut subscribers: Vec<Client> = (0..6).map(|_| server.client()).collect();
    for subscriber in &mut subscribers {
        subscriber.call(&["SUBSCRIBE", "c"]).assert_no_error();
    }
    let publishers: Vec<_> = (0..PUBLISHERS)
        .map(|publisher| {
            let mut client = server.client();
            thread::spawn(move || {
                let commands: Vec<Vec<String>> = (0..MESSAGES)
                    .map(|number| {
                        vec![
                            "PUBLISH".into(),
                            "c".into(),
                            format!("{publisher} {number}"),
                        ]
                    })
                    .collect();
                for replies in commands.chunks(100) {
                    for reply in client.pipeline(replies) {
                        assert_eq!(reply.int(), 6);
                    }
                }
            })
        })
        .collect();
    for subscriber in &mut subscribers {
        let mut next = [0; PUBLISHERS];
        for _ in 0..PUBLISHERS * MESSAGES {
            let message = subscriber.receive().unwrap().items()[2].text();
            let (publisher, number) = message.split_once(' ').unwrap();
            let expected = &mut next[publisher.parse::<usize>().unwrap()];
            assert_eq!(number, expected.to_string(), "publisher {publisher}");
            *expected += 1;
        }
    }
    publishers
        .into_iter()
        .for_each(|publisher| publisher.join().unwrap());
}

#[test]
fn monitor_shows_what_runs_without_its_secrets() {
    let server = Launch::eagledb().start();
    let (mut monitor, mut client) = (server.client(), server.client());
    monitor.call(&["MONITOR"]).assert_ok();
    client.call(&["SET", "k\n", "\"v\""]).assert_ok();
    let _ = client.call(&["AUTH", "nobody", "secret"]);
    client.call(&["CONFIG", "GET", "port"]).assert_no_error();
    client.call(&["MULTI"]).assert_ok();
    client.call(&["GET", "k"]).assert_no_error();
    client.call(&["EXEC"]).assert_no_error();
    let lines: Vec<String> = (0..5)
        .map(|_| monitor.receive().unwrap().text())
        .map(|line| line.split_once("] ").unwrap().1.to_owned())
        .collect();
    let expected = [
        r#""SET" "k\n" "\"v\"""#,
        r#""AUTH" "(redacted)" "(redacted)""#,
        r#""MULTI""#,
        r#""GET" "k""#,
        r#""EXEC""#,
    ];
    assert_eq!(lines, expected);
}

#[test]
fn a_subscriber_that_does_not_read_is_closed_alone() {
    let server = Launch::eagledb()
        .option("client-output-buffer-limit", "pubsub 1mb 0 0")
        .start();
    let (mut idle, mut reader, mut client) = (server.client(), server.client(), server.client());
    for subscriber in [&mut idle, &mut reader] {
        subscriber.call(&["SUBSCRIBE", "c"]).assert_no_error();
    }
    let payload = "x".repeat(100_000);
    wait_until("the limit to be enforced", PATIENCE, || {
        let receivers = client.call(&["PUBLISH", "c", &payload]).int();
        assert_eq!(reader.receive().unwrap().items()[2].text().len(), 100_000);
        receivers == 1
    });
}

#[test]
fn messages_cross_the_bus_of_a_mixed_cluster() {
    let cluster = Cluster::of(&[Kind::Redis, Kind::EagleDb, Kind::EagleDb]);
    let mut subscribers: Vec<Client> = cluster.nodes.iter().map(Server::client).collect();
    for subscriber in &mut subscribers {
        subscriber.call(&["SUBSCRIBE", "news"]).assert_no_error();
    }
    for (from, node) in cluster.nodes.iter().enumerate() {
        let text = format!("from {from}");
        assert_eq!(node.client().call(&["PUBLISH", "news", &text]).int(), 1);
        for subscriber in &mut subscribers {
            assert_eq!(subscriber.message(), ["message", "news", &text]);
        }
    }
}

#[test]
fn shard_channels_live_and_leave_with_their_slots() {
    let cluster = Cluster::of(&[Kind::EagleDb, Kind::Redis, Kind::EagleDb]);
    // A channel of slot 0, which belongs to the first node.
    let channel = "{06S}c";
    let mut subscriber = cluster.nodes[0].client();
    let confirmed = subscriber.call(&["SSUBSCRIBE", channel]);
    assert_eq!(confirmed.items()[0].text(), "ssubscribe");
    let mut elsewhere = cluster.nodes[2].client();
    let moved = elsewhere.call(&["SSUBSCRIBE", channel]).error().unwrap();
    assert!(moved.starts_with("MOVED 0 "), "{moved}");
    let crossed = cluster.nodes[0].client().call(&["SSUBSCRIBE", "a", "b"]);
    assert!(crossed.error().unwrap().starts_with("CROSSSLOT"));
    let mut publisher = cluster.nodes[0].client();
    assert_eq!(publisher.call(&["SPUBLISH", channel, "hello"]).int(), 1);
    assert_eq!(subscriber.message(), ["smessage", channel, "hello"]);
    cluster.reshard(0, 1, 1);
    assert_eq!(subscriber.message()[..2], ["sunsubscribe", channel]);
    wait_until("the channel to be gone", PATIENCE, || {
        publisher
            .call(&["PUBSUB", "SHARDCHANNELS"])
            .items()
            .is_empty()
    });
}

/// Publishing needs the cluster bus, which also delivers messages of other nodes. Nodes that publish to each other
/// must not deadlock.
#[test]
fn nodes_that_publish_to_each_other_wait_for_nobody() {
    const MESSAGES: usize = 5000;
    // Turn failure detection off. Otherwise a bus link that is silent for half the node timeout would reconnect, and lose its messages.
    let cluster = Cluster::of(&[Kind::EagleDb; 3]);
    let listen = |node: &Server| {
        let mut client = node.client();
        client.call(&["SUBSCRIBE", "channel"]).assert_no_error();
        client
    };
    let mut listeners: Vec<Client> = cluster.nodes.iter().map(listen).collect();
    std::thread::scope(|scope| {
        for node in &cluster.nodes {
            for _ in 0..2 {
                scope.spawn(|| {
                    let lines = vec![vec!["PUBLISH", "channel", "message"]; MESSAGES];
                    assert_eq!(node.client().pipeline(&lines).len(), MESSAGES);
                });
            }
        }
        for listener in &mut listeners {
            scope.spawn(|| {
                for _ in 0..6 * MESSAGES {
                    assert_eq!(listener.message()[2], "message");
                }
            });
        }
    });
    // A transaction may also publish and change the cluster's state.
    let mut client = cluster.nodes[0].client();
    let lines = [
        "MULTI",
        "PUBLISH channel message",
        "CLUSTER DELSLOTS 0",
        "CLUSTER ADDSLOTS 0",
        "EXEC",
    ];
    let lines: Vec<Vec<&str>> = lines.iter().map(|line| line.split(' ').collect()).collect();
    let replies = client.pipeline(&lines);
    assert_eq!(replies[4].items().len(), 3);
}
