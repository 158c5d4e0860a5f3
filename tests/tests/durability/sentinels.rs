//! Moving in and out under real sentinels, and what a Redis replica gets without any directive.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use eagledb_tests::admin;
use eagledb_tests::port::Port;
use eagledb_tests::replicas::{LONG, follow, wait_linked, wait_online};
use eagledb_tests::{Client, Launch, Peer, Reply, Server, preset, wait_until};

/// Each write with a read of its key. `#` makes the keys of two rounds differ.
const TYPES: [(&str, &str); 12] = [
    ("SET string# v", "GET string#"),
    ("RPUSH list# a b", "LRANGE list# 0 -1"),
    ("SADD set# a", "SMEMBERS set#"),
    ("ZADD zset# 1 a", "ZRANGE zset# 0 -1 WITHSCORES"),
    ("HSET hash# f v", "HGETALL hash#"),
    (
        "HSETEX timed# PXAT 4102444800000 FIELDS 1 f v",
        "HPEXPIRETIME timed# FIELDS 1 f",
    ),
    ("XADD stream# 1-1 f v", "XRANGE stream# - +"),
    ("XADD produced# IDMP p m * f v", "XLEN produced#"),
    ("PFADD log# a b", "PFCOUNT log#"),
    ("VADD vectors# VALUES 2 1 0 a", "VCARD vectors#"),
    ("ARSET array# 3 x", "ARGET array# 3"),
    ("GEOADD places# 1 2 a", "GEOHASH places# a"),
];

/// A sentinel disconnects the clients of a server that it reconfigures.
fn call(server: &Server, line: &str) -> Reply {
    let mut reply = None;
    wait_until(line, LONG, || {
        reply = server
            .client()
            .try_call(&Vec::from_iter(line.split(' ')))
            .ok();
        reply.is_some()
    });
    reply.unwrap()
}

/// Writes a key of each type, and returns the reads with their replies.
fn write_all_types(primary: &Server, round: &str) -> Vec<(String, Reply)> {
    let one = |(write, read): &(&str, &str)| {
        assert_eq!(
            call(primary, &write.replace('#', round)).error(),
            None,
            "{write}"
        );
        let read = read.replace('#', round);
        let reply = call(primary, &read);
        (read, reply)
    };
    TYPES.iter().map(one).collect()
}

#[track_caller]
fn wait_has(server: &Server, reads: &[(String, Reply)]) {
    for (read, reply) in reads {
        wait_until(read, LONG, || call(server, read) == *reply);
    }
}

fn start(launch: Launch) -> Server {
    launch
        .option("repl-diskless-sync-delay", "0")
        .config_file("")
        .start()
}

fn watch(primary: &Server, more: &str) -> Server {
    let port = primary.port();
    let config = format!(
        "sentinel monitor data 127.0.0.1 {port} 1\nsentinel failover-timeout data 10000\n{more}"
    );
    Launch::sentinel(&config).start()
}

fn named_port(sentinel: &Server) -> u16 {
    let address = call(sentinel, "SENTINEL GET-MASTER-ADDR-BY-NAME data");
    address.items()[1].text().parse().unwrap()
}

/// Waits until the sentinel has subscribed at `primary`. A sentinel reconnects at the end of a failover, and `eagledb move` finds sentinels
/// by their subscriptions.
fn wait_watches(sentinel: &Server, primary: &Server) {
    wait_until("the sentinel to subscribe", LONG, || {
        let state = call(sentinel, "INFO sentinel").text();
        let is_known = state.contains(&format!("status=ok,address={},", primary.address()));
        let fields = call(sentinel, "SENTINEL MASTER data");
        let is_settled = (fields.items().chunks(2))
            .any(|pair| pair[0].text() == "flags" && pair[1].text() == "master");
        let channels = call(primary, "PUBSUB CHANNELS __sentinel__:hello");
        is_known && is_settled && !channels.items().is_empty()
    });
}

fn wait_follows(replica: &Server, primary: &Server) {
    wait_until("the replica to follow", LONG, || {
        let info = call(replica, "INFO replication").text();
        info.contains(&format!(
            "master_port:{}\r\nmaster_link_status:up",
            primary.port()
        ))
    });
}

#[test]
fn failovers_between_redis_8_8_and_eagledb_keep_every_type() {
    let Some(redis) = Peer::Redis88.launch() else {
        return;
    };
    // Without that channel, its handshake is that of Redis 7.
    let redis = start(redis.option("repl-rdb-channel", "no"));
    let ours = start(Launch::eagledb());
    let mut reads = write_all_types(&redis, "0");
    follow(&ours, &redis);
    wait_online(&redis);
    let sentinel = watch(&redis, "");
    for (round, old, new) in [
        ("1", &redis, &ours),
        ("2", &ours, &redis),
        ("3", &redis, &ours),
    ] {
        wait_until("the failover", LONG, || {
            // The Sentinel refuses until it knows the replica, and during the failover.
            let _ = call(&sentinel, "SENTINEL FAILOVER data");
            named_port(&sentinel) == new.port()
        });
        // The sentinel would wait some seconds before it does this.
        call(old, &format!("REPLICAOF 127.0.0.1 {}", new.port())).assert_no_error();
        wait_follows(old, new);
        reads.extend(write_all_types(new, round));
        wait_has(new, &reads);
        wait_has(old, &reads);
    }
    assert!(ours.client().info("older_replica0").contains("copy=whole"));
}

#[test]
fn no_sentinel_promotes_a_replica_that_lacks_keys() {
    let (ours, old) = (start(Launch::eagledb()), start(Launch::redis()));
    let priority = || call(&old, "CONFIG GET replica-priority").items()[1].text();
    follow(&old, &ours);
    call(&ours, "SET plain 1").assert_no_error();
    wait_until("the key", LONG, || !call(&old, "GET plain").is_nil());
    assert_eq!(priority(), "100");
    call(&ours, "ARSET array 0 x").assert_no_error();
    wait_until("the priority of a stream", LONG, || priority() == "0");

    call(&old, "REPLICAOF NO ONE").assert_no_error();
    call(&old, "CONFIG SET replica-priority 1").assert_no_error();
    call(&old, "SET own 1").assert_no_error();
    follow(&old, &ours);
    wait_until("the priority after a snapshot", LONG, || priority() == "0");
    let sentinel = watch(&ours, "");
    wait_until("the sentinel to hear from the replica", LONG, || {
        format!("{:?}", call(&sentinel, "SENTINEL REPLICAS data")).contains("\"ok\"")
    });
    let refusal = call(&sentinel, "SENTINEL FAILOVER data").expect_error();
    assert!(refusal.starts_with("NOGOODSLAVE"), "{refusal}");
    // The offsets have stayed equal.
    call(&ours, "CLIENT KILL TYPE replica").assert_no_error();
    call(&ours, "SET last 1").assert_no_error();
    wait_until("the last key", LONG, || !call(&old, "GET last").is_nil());
    assert_eq!(ours.client().info("sync_full"), "2");
}

#[test]
fn each_replica_gets_what_it_has_reported_also_behind_a_password() {
    let Some(redis) = Peer::Redis88.launch() else {
        return;
    };
    let ours = start(Launch::eagledb());
    let (new, old) = (start(redis), start(Launch::redis()));
    let mut clients = [&ours, &new, &old].map(Server::client);
    let reads = write_all_types(&ours, "0");
    for client in &mut clients {
        client
            .call(&[
                "CONFIG",
                "SET",
                "requirepass",
                "secret",
                "masterauth",
                "secret",
            ])
            .assert_ok();
    }
    let [primary, new_client, old_client] = &mut clients;
    for replica in [&mut *old_client, &mut *new_client] {
        replica
            .call(&["REPLICAOF", "127.0.0.1", &ours.port().to_string()])
            .assert_ok();
        wait_until("the link", LONG, || {
            replica.info("master_link_status") == "up"
        });
    }
    primary
        .call(&["COPY", "vectors0", "copy"])
        .assert_no_error();
    assert_eq!(primary.call(&["WAIT", "1", "60000"]).int(), 1);
    assert_eq!(new_client.call(&["DBSIZE"]).int(), reads.len() as i64 + 1);
    assert!(
        primary
            .info("older_replica0")
            .contains("rdb_version=10,copy=incomplete")
    );
    assert!(
        primary
            .info("older_replica1")
            .contains("rdb_version=14,copy=whole")
    );
}

#[test]
fn a_replica_that_was_taken_for_less_gets_a_snapshot_after_a_restart() {
    let Some(redis) = Peer::Redis88.launch() else {
        return;
    };
    let (mut ours, redis) = (
        start(Launch::eagledb().option("repl-ask-replicas", "no")),
        start(redis),
    );
    follow(&redis, &ours);
    let reads = write_all_types(&ours, "0");
    wait_until("the last key", LONG, || {
        call(&redis, "EXISTS places0").int() == 1
    });
    assert_eq!(call(&redis, "EXISTS array0").int(), 0);
    ours.kill9();
    ours.set_option("repl-ask-replicas", "yes");
    ours.start();
    wait_linked(&redis);
    wait_has(&redis, &reads);
}

/// Counts up at the primary that the sentinel names. Returns the last value that was acknowledged.
fn count_up(sentinel: &Server, stop: &AtomicBool) -> i64 {
    let mut last = 0;
    while !stop.load(Relaxed) {
        let Ok(mut client) = Client::connect(named_port(sentinel)) else {
            continue;
        };
        while let (false, Ok(Reply::Int(value))) =
            (stop.load(Relaxed), client.try_call(&["INCR", "counter"]))
        {
            assert!(value > last, "{value} after {last}");
            last = value;
            std::thread::sleep(std::time::Duration::from_millis(2));
        }
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    last
}

#[test]
fn move_goes_in_and_back_under_a_sentinel_without_losing_a_write() {
    let Some(launch) = Peer::Redis88.launch() else {
        return;
    };
    let (redis, other, ours) = (
        start(launch.clone()),
        start(launch),
        start(preset::eagledb()),
    );
    let mut reads = write_all_types(&redis, "0");
    follow(&other, &redis);
    let sentinel = watch(&redis, "");
    let stop = AtomicBool::new(false);
    let last = std::thread::scope(|scope| {
        let writer = scope.spawn(|| count_up(&sentinel, &stop));
        let moves = scope.spawn(|| {
            for (round, old, new) in [("1", &redis, &ours), ("2", &ours, &redis)] {
                wait_watches(&sentinel, old);
                let said = admin::run(&[
                    "move",
                    "--from",
                    &old.address(),
                    "--to",
                    &new.address(),
                    "--yes",
                ])
                .success();
                assert!(said.contains("The sentinels announce it"), "{said}");
                assert_eq!(named_port(&sentinel), new.port());
                assert_eq!(
                    call(new, "CONFIG GET replica-priority").items()[1].text(),
                    "100"
                );
                wait_follows(&other, new);
                reads.extend(write_all_types(new, round));
            }
        });
        let moved = moves.join();
        stop.store(true, Relaxed);
        moved.and(writer.join()).unwrap()
    });
    assert!(last > 0 && call(&redis, "GET counter").text().parse::<i64>().unwrap() >= last);
    for server in [&redis, &other, &ours] {
        wait_has(server, &reads);
    }
}

#[test]
fn move_goes_into_a_shard_without_sentinels_and_back_without_losing_a_write() {
    let Some(launch) = Peer::Redis88.launch() else {
        return;
    };
    let (redis, other) = (start(launch.clone()), start(launch));
    let ports = [(); 3].map(|()| Port::claim());
    let roles = ["cluster-lossless", "cluster-lossless", "cluster-witness"];
    let node = |(port, role): (&Port, &str)| {
        let launch = (preset::eagledb().option("cluster-sentinel-name", "data"))
            .option("cluster-sentinel-port", &port.number().to_string())
            .option("appendonly", "yes");
        start(launch.option("dialect", "redis-8.8").option(role, "yes"))
    };
    let mut nodes: Vec<Server> = ports.iter().zip(roles).map(node).collect();
    let [a, b, c] = [0, 1, 2].map(|at| nodes[at].address());
    admin::run(&["cluster", "create", &a, &b, &c, "--replicas", "1", "--yes"]).success();
    nodes[..2].sort_by_cached_key(|node| node.client().info("role"));
    let mut reads = write_all_types(&redis, "0");
    follow(&other, &redis);
    let (sentinel, stop) = (watch(&redis, ""), AtomicBool::new(false));
    sentinel
        .client()
        .call(&["SENTINEL", "SET", "data", "down-after-milliseconds", "3000"])
        .assert_ok();
    let priority = |server: &Server| call(server, "CONFIG GET replica-priority").items()[1].text();
    let go = |from: &Server, to: &Server| {
        admin::run(&[
            "move",
            "--from",
            &from.address(),
            "--to",
            &to.address(),
            "--yes",
        ])
        .success()
    };
    wait_watches(&sentinel, &redis);
    let other_port = Port::claim();
    let misnamed = (preset::eagledb().option("cluster-sentinel-name", "other"))
        .option("cluster-sentinel-port", &other_port.number().to_string())
        .start();
    call(&misnamed, "CLUSTER ADDSLOTSRANGE 0 16383").assert_ok();
    let (from, to) = (redis.address(), misnamed.address());
    let said = admin::run(&["move", "--from", &from, "--to", &to, "--check"]).failure();
    assert!(
        said.contains("Clients ask for the service 'data'"),
        "{said}"
    );
    let last = std::thread::scope(|scope| {
        let writer = scope.spawn(|| count_up(&sentinel, &stop));
        let moves = scope.spawn(|| {
            let said = go(&redis, &nodes[2]);
            assert!(said.contains("The sentinels announce it"), "{said}");
            assert_eq!(named_port(&sentinel), nodes[0].port());
            assert_eq!([&redis, &other, &nodes[1]].map(priority), ["0", "0", "100"]);
            wait_follows(&other, &nodes[0]);
            reads.extend(write_all_types(&nodes[0], "1"));
            // The primary must refuse REPLICAOF. So a real sentinel cannot turn it into a replica of another server.
            let order = format!("REPLICAOF 127.0.0.1 {}", other.port());
            assert!(
                call(&nodes[0], &order)
                    .expect_error()
                    .contains("not allowed")
            );

            // Check that the old Redis sentinel notices a failover inside the new shard. First it must know the shard's replica.
            wait_until("the sentinel to know the replica", LONG, || {
                let known = call(&sentinel, "SENTINEL REPLICAS data");
                let is_ready = |fields: &Reply| {
                    let fields = Vec::from_iter(fields.items().iter().map(Reply::text));
                    fields.contains(&nodes[1].address()) && fields.contains(&"ok".to_owned())
                };
                known.items().iter().any(is_ready)
            });
            nodes[0].kill9();
            wait_watches(&sentinel, &nodes[1]);
            nodes[0].start();
            for server in [&redis, &other, &nodes[0]] {
                wait_follows(server, &nodes[1]);
            }
            reads.extend(write_all_types(&nodes[1], "2"));

            go(&nodes[2], &redis);
            assert_eq!(named_port(&sentinel), redis.port());
            let servers = [&redis, &other, &nodes[0], &nodes[1]];
            assert_eq!(servers.map(priority), ["100", "100", "0", "0"]);
            assert!(
                call(&nodes[1], "SET a 1")
                    .expect_error()
                    .starts_with("READONLY")
            );
            reads.extend(write_all_types(&redis, "3"));
            servers.iter().for_each(|server| wait_has(server, &reads));
            // Kill the restarted node now. Otherwise it would be killed unexpectedly when the thread that started it ends.
            nodes[0].kill9();
        });
        let moved = moves.join();
        stop.store(true, Relaxed);
        moved.and(writer.join()).unwrap()
    });
    assert!(last > 0 && call(&redis, "GET counter").text().parse::<i64>().unwrap() >= last);
}

#[test]
fn move_changes_no_role_unless_it_may_ask_for_a_failover() {
    let (old, new) = (start(Launch::redis()), start(preset::eagledb()));
    let sentinel = watch(
        &old,
        "user default on nopass ~* &* +@all -sentinel|failover\n",
    );
    wait_watches(&sentinel, &old);
    let (from, to) = (old.address(), new.address());
    let said = admin::run(&["move", "--from", &from, "--to", &to, "--yes"]).failure();
    assert!(
        said.contains("refuses SENTINEL FAILOVER") && said.contains("Nothing was changed"),
        "{said}"
    );
    for server in [&old, &new] {
        assert_eq!(server.client().info("role"), "master");
    }
}

#[test]
fn move_needs_the_users_at_the_new_server_and_not_at_the_sentinel() {
    let (old, new) = (start(Launch::redis()), start(preset::eagledb()));
    for server in [&old, &new] {
        call(server, "ACL SETUSER mover on >word ~* &* +@all").assert_ok();
    }
    call(&old, "ACL SETUSER shop on >other ~* +@read").assert_ok();
    let sentinel = watch(&old, "");
    wait_watches(&sentinel, &old);
    let (from, to) = (old.address(), new.address());
    let check = |more: &str| {
        let line = format!("move --check --from {from} --to {to} --user mover --pass word {more}");
        admin::run(&Vec::from_iter(line.split_whitespace()))
    };
    let said = check("").failure();
    assert!(said.contains("the user shop is missing"), "{said}");
    check("--copy-users").success();
}

#[test]
fn move_needs_the_users_at_the_replicas_of_a_new_shard_too() {
    let old = start(Launch::redis());
    let ports = [(); 2].map(|()| Port::claim());
    let mut nodes = ports.each_ref().map(|port| {
        let launch = Launch::eagledb().option("cluster-sentinel-name", "data");
        start(launch.option("cluster-sentinel-port", &port.number().to_string()))
    });
    let [a, b] = nodes.each_ref().map(Server::address);
    admin::run(&["cluster", "create", &a, &b, "--replicas", "1", "--yes"]).success();
    nodes.sort_by_cached_key(|node| node.client().info("role"));
    for server in [&old, &nodes[0]] {
        call(server, "ACL SETUSER shop on >word ~* +@read").assert_ok();
    }
    let sentinel = watch(&old, "");
    wait_watches(&sentinel, &old);
    let run = |more: &str| {
        let line = format!("move --yes --from {} --to {a} {more}", old.address());
        admin::run(&Vec::from_iter(line.split_whitespace()))
    };
    let said = run("").failure();
    let words = format!("the user shop is missing at {}", nodes[1].address());
    assert!(said.contains(&words), "{said}");
    run("--copy-users").success();
    call(&nodes[1], "AUTH shop word").assert_ok();
}
