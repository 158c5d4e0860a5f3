//! EagleDB as a replica of redis-server 7.0.15 or of another EagleDB. It must have the same data under load, after a
//! dropped link, after kill -9 of either side, and after it has taken over.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use eagledb_tests::replicas::{LONG, assert_same, fill, follow, generate, number, wait_linked};
use eagledb_tests::{Client, Kind, Launch, Reply, Server, number_from_env, wait_until};

fn primary(kind: Kind) -> Launch {
    Launch::of(kind)
        .option("repl-diskless-sync-delay", "0")
        .option("repl-backlog-size", "4mb")
}

/// A server that is configured as a replica from the start.
fn configured(primary: &Server) -> Launch {
    Launch::eagledb().config_file(&format!("replicaof 127.0.0.1 {}\n", primary.port()))
}

#[test]
fn a_replica_gets_a_snapshot_in_every_way_and_follows() {
    let ways = [
        (Kind::Redis, "yes", "disabled"),
        (Kind::Redis, "no", "disabled"),
        (Kind::Redis, "yes", "on-empty-db"),
        (Kind::Redis, "no", "swapdb"),
        (Kind::EagleDb, "yes", "swapdb"),
        (Kind::EagleDb, "no", "disabled"),
    ];
    for (seed, (kind, diskless, load)) in ways.into_iter().enumerate() {
        let primary = primary(kind).option("repl-diskless-sync", diskless).start();
        fill(&primary);
        generate(&primary, 10 + seed as u64, 300);
        let replica = Launch::eagledb().option("repl-diskless-load", load).start();
        let mut client = replica.client();
        if load != "on-empty-db" {
            client.call(&["SET", "old", "data"]).assert_ok();
        }
        follow(&replica, &primary);
        assert_same(&primary, &replica);
        assert!(client.call(&["GET", "old"]).is_nil());
        generate(&primary, 20 + seed as u64, 1500);
        assert_same(&primary, &replica);
        assert_eq!(primary.client().info("sync_full"), "1", "{}", replica.log());
        assert_eq!(client.call(&["FUNCTION", "LIST"]).items().len(), 1);
        let hello = client.call(&["HELLO"]);
        assert!(hello.items().contains(&Reply::Bulk(b"replica".to_vec())));
    }
}

#[test]
fn config_set_waits_for_a_short_snapshot_to_be_loaded() {
    let primary = primary(Kind::EagleDb).start();
    let mut client = primary.client();
    for key in 0..50 {
        client.call(&["SET", &key.to_string(), "value"]).assert_ok();
    }
    let replica = configured(&primary).option("key-load-delay", "10000");
    let replica = replica.start();
    wait_until("the loading to begin", LONG, || {
        replica.log().contains("sync: Loading DB in memory")
    });
    let request = ["CONFIG", "SET", "repl-diskless-load", "swapdb"];
    replica.client().call(&request).assert_ok();
}

#[test]
fn a_dropped_link_and_killed_servers_cost_no_snapshot() {
    for kind in [Kind::Redis, Kind::EagleDb] {
        let mut primary = primary(kind).start();
        let mut replica = configured(&primary).start();
        wait_linked(&replica);
        fill(&primary);
        let kill = ["CLIENT", "KILL", "TYPE", "master"];
        assert_eq!(replica.client().call(&kill).int(), 1);
        generate(&primary, 1, 200);
        assert_same(&primary, &replica);
        replica.kill9();
        generate(&primary, 2, 200);
        replica.start();
        wait_linked(&replica);
        assert_same(&primary, &replica);
        let mut client = primary.client();
        let counts = ["sync_full", "sync_partial_ok"].map(|field| client.info(field));
        assert_eq!(counts, ["1", "2"], "{}", replica.log());
        if kind == Kind::EagleDb {
            primary.kill9();
            primary.start();
            generate(&primary, 3, 200);
            wait_linked(&replica);
            assert_same(&primary, &replica);
            let mut client = primary.client();
            let counts = ["sync_full", "sync_partial_ok"].map(|field| client.info(field));
            assert_eq!(counts, ["0", "1"], "{}", replica.log());
            primary.kill9();
            replica.kill9();
            replica.start();
            primary.start();
            generate(&primary, 4, 200);
            wait_linked(&replica);
            assert_same(&primary, &replica);
            assert_eq!(primary.client().info("sync_full"), "0");
        }
    }
}

/// Counters would show a command that ran twice or not at all.
#[test]
fn kill_9_of_the_replica_amid_writes_loses_and_repeats_nothing() {
    let rounds = number_from_env("EAGLEDB_REPLICA_KILL_ROUNDS").unwrap_or(8);
    let primary = primary(Kind::Redis)
        .option("repl-backlog-size", "64mb")
        .start();
    let mut replica = configured(&primary).start();
    wait_linked(&replica);
    let is_over = AtomicBool::new(false);
    std::thread::scope(|threads| {
        for writer in 0..2u64 {
            let (primary, is_over) = (&primary, &is_over);
            threads.spawn(move || {
                let mut client = primary.client();
                let mut round = writer;
                while !is_over.load(Ordering::Relaxed) {
                    round += 1;
                    let key = (round % 50).to_string();
                    let db = (round / 64 % 3).to_string();
                    client.call(&["SELECT", &db]).assert_ok();
                    client
                        .call(&["INCR", &format!("counter:{key}")])
                        .assert_no_error();
                    client
                        .call(&["RPUSH", &format!("list:{key}"), &round.to_string()])
                        .assert_no_error();
                    client.call(&["MULTI"]).assert_no_error();
                    client
                        .call(&["APPEND", &format!("text:{key}"), "x"])
                        .assert_no_error();
                    client.call(&["SELECT", "1"]).assert_no_error();
                    client.call(&["INCR", "in:one"]).assert_no_error();
                    client.call(&["EXEC"]).assert_no_error();
                }
            });
        }
        for round in 0..rounds {
            std::thread::sleep(Duration::from_millis(50 + round * 37 % 200));
            replica.kill9();
            replica.start();
            wait_linked(&replica);
        }
        is_over.store(true, Ordering::Relaxed);
    });
    assert_same(&primary, &replica);
    let mut client = primary.client();
    assert_eq!(client.info("sync_full"), "1", "{}", replica.log());
    assert_eq!(number(&mut client, "sync_partial_ok"), rounds);
}

/// The primary may be killed after a command whose reply nobody got, but which the replica has already. That must not
/// require a full synchronisation.
#[test]
fn kill_9_of_either_side_or_both_amid_writes_costs_no_snapshot() {
    let rounds = number_from_env("EAGLEDB_REPLICA_KILL_ROUNDS").unwrap_or(9);
    let mut primary = primary(Kind::EagleDb).start();
    let mut replica = configured(&primary).start();
    wait_linked(&replica);
    let (port, is_over) = (primary.port(), AtomicBool::new(false));
    std::thread::scope(|threads| {
        for writer in 0..2u64 {
            let is_over = &is_over;
            threads.spawn(move || {
                let mut round = writer;
                while !is_over.load(Ordering::Relaxed) {
                    let Ok(mut client) = Client::connect(port) else {
                        std::thread::sleep(Duration::from_millis(5));
                        continue;
                    };
                    loop {
                        round += 1;
                        let key = format!("counter:{}", round % 50);
                        let list = format!("list:{}", round % 50);
                        let wrote = client
                            .try_call(&["INCR", &key])
                            .and_then(|_| client.try_call(&["RPUSH", &list, &round.to_string()]))
                            .and_then(|_| client.try_call(&["SELECT", &(round % 2).to_string()]));
                        if wrote.is_err() || is_over.load(Ordering::Relaxed) {
                            break;
                        }
                    }
                }
            });
        }
        for round in 0..rounds {
            std::thread::sleep(Duration::from_millis(50 + round * 37 % 200));
            if round % 3 != 0 {
                primary.kill9();
            }
            if round % 3 != 1 {
                replica.kill9();
                replica.start();
            }
            if round % 3 != 0 {
                primary.start();
            }
            wait_linked(&replica);
        }
        is_over.store(true, Ordering::Relaxed);
    });
    assert_same(&primary, &replica);
    let snapshots = replica.log().matches("Full resync from master").count();
    assert_eq!(snapshots, 1, "{}", replica.log());
}

#[test]
fn a_promoted_replica_is_followed_by_the_others_from_where_they_are() {
    let mut old = primary(Kind::Redis).start();
    let replicas = [(); 2].map(|()| {
        let replica = primary(Kind::EagleDb).start();
        follow(&replica, &old);
        replica
    });
    generate(&old, 5, 300);
    replicas
        .iter()
        .for_each(|replica| assert_same(&old, replica));
    let mut client = replicas[0].client();
    let (id, offset) = (
        client.info("master_replid"),
        number(&mut client, "master_repl_offset"),
    );
    assert_eq!(id, old.client().info("master_replid"));
    client.call(&["REPLICAOF", "NO", "ONE"]).assert_ok();
    assert_eq!(client.info("role"), "master");
    assert_eq!(client.info("master_replid2"), id);
    assert_eq!(number(&mut client, "second_repl_offset"), offset + 1);
    follow(&replicas[1], &replicas[0]);
    // The old primary has written nothing since, so it can continue from there too.
    follow(&old, &replicas[0]);
    client.call(&["SET", "by", "the new one"]).assert_ok();
    assert_same(&replicas[0], &replicas[1]);
    assert_same(&replicas[0], &old);
    let counts = ["sync_full", "sync_partial_ok"].map(|field| client.info(field));
    assert_eq!(counts, ["0", "2"], "{}", replicas[0].log());
    old.stop();
}

#[test]
fn a_replica_tells_clients_what_redis_tells_them() {
    let mut primary = primary(Kind::Redis).start();
    let mut source = primary.client();
    source.call(&["SET", "key", "value"]).assert_ok();
    source
        .call(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"])
        .assert_ok();
    let replicas = [Launch::eagledb().start(), Launch::redis().start()];
    for replica in &replicas {
        follow(replica, &primary);
    }
    source.call(&["HSET", "hash", "a", "1"]).assert_no_error();
    for replica in &replicas {
        assert_same(&primary, replica);
    }
    source.call(&["SET", "short", "1", "PX", "50"]).assert_ok();
    let mut clients = replicas.each_ref().map(Server::client);
    for client in &mut clients {
        wait_until("the key to come and to expire", LONG, || {
            client.call(&["DBSIZE"]).int() == 4 && client.call(&["EXISTS", "short"]).int() == 0
        });
    }
    for words in [
        &["GET", "short"][..],
        &["EXISTS", "short"],
        &["DBSIZE"],
        &["SET", "a", "1"],
        &["EVAL", "return redis.call('set', 'a', '1')", "0"],
        &["EVAL", "#!lua\nreturn 1", "0"],
        &["EVAL", "return redis.call('get', 'key')", "0"],
        &["WAIT", "0", "0"],
        &["MULTI"],
        &["DEL", "key"],
        &["EXEC"],
        &["ROLE"],
        &["CONFIG", "GET", "replicaof"],
        &["CLIENT", "KILL", "TYPE", "master"],
    ] {
        let replies = clients.each_mut().map(|client| client.call(words));
        assert_eq!(replies[0], replies[1], "{words:?}");
    }
    replicas.iter().for_each(wait_linked);
    drop(source);
    primary.stop();
    for client in &mut clients {
        wait_until("the link to be down", LONG, || {
            client.info("master_link_status") == "down"
        });
        client
            .call(&["CONFIG", "SET", "replica-serve-stale-data", "no"])
            .assert_ok();
        client
            .call(&["CONFIG", "SET", "replica-read-only", "no"])
            .assert_ok();
    }
    for words in [
        &["GET", "key"][..],
        &["SET", "key", "2"],
        &["PING"],
        &["REPLICAOF", "NO", "ONE"],
        &["SET", "key", "2"],
        &["GET", "key"],
    ] {
        let replies = clients.each_mut().map(|client| client.call(words));
        assert_eq!(replies[0], replies[1], "{words:?}");
    }
}

#[test]
fn a_new_timeout_applies_to_the_present_link() {
    let primary = primary(Kind::EagleDb).start();
    let replica = configured(&primary).option("repl-timeout", "3600").start();
    wait_linked(&replica);
    primary.signal(rustix::process::Signal::STOP);
    let mut client = replica.client();
    client
        .call(&["CONFIG", "SET", "repl-timeout", "1"])
        .assert_ok();
    wait_until("the link to time out", LONG, || {
        client.info("master_link_status") == "down"
    });
    primary.signal(rustix::process::Signal::CONT);
}
