//! EagleDB as a primary: a redis-server 7.0.15 replica must have the same data under load, after a dropped link and
//! after a restart of either side. Other clients that ask for a snapshot or the stream must get it too.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};

use eagledb_tests::replicas::{LONG, assert_same, digest, fill, follow, generate, wait_linked};
use eagledb_tests::{Client, Cluster, Kind, Launch, RoutedClient, Server, wait_until};

fn primary() -> Launch {
    Launch::eagledb().option("repl-diskless-sync-delay", "0")
}

/// A replica that is in sync with `primary`.
fn new_replica(primary: &Server) -> Server {
    let replica = Launch::redis().start();
    follow(&replica, primary);
    replica
}

#[test]
fn a_replica_gets_a_snapshot_and_follows() {
    for diskless in ["yes", "no"] {
        let primary = primary().option("repl-diskless-sync", diskless).start();
        fill(&primary);
        generate(&primary, 1, 300);
        let replica = new_replica(&primary);
        assert_same(&primary, &replica);
        generate(&primary, 2, 1500);
        assert_same(&primary, &replica);
        assert_eq!(
            primary.client().info("sync_full"),
            "1",
            "the link never broke"
        );
        let functions = replica.client().call(&["FUNCTION", "LIST"]);
        assert_eq!(functions.items().len(), 1);
    }
}

#[test]
fn a_dropped_link_and_a_killed_primary_cost_no_snapshot() {
    let mut primary = primary().start();
    let replica = new_replica(&primary);
    let resumed = |primary: &Server| {
        wait_linked(&replica);
        let mut client = primary.client();
        wait_until("the replica to come back", LONG, || {
            client.info("sync_partial_ok") == "1"
        });
    };
    let mut client = primary.client();
    client.call(&["SET", "a", "1"]).assert_ok();
    assert_eq!(client.call(&["CLIENT", "KILL", "TYPE", "replica"]).int(), 1);
    client.call(&["SET", "b", "2"]).assert_ok();
    resumed(&primary);
    assert_eq!(client.info("sync_full"), "1");
    assert_same(&primary, &replica);

    let id = client.info("master_replid");
    primary.kill9();
    primary.start();
    let mut client = primary.client();
    assert_eq!(client.info("master_replid2"), id);
    client.call(&["SET", "c", "3"]).assert_ok();
    resumed(&primary);
    assert_eq!(client.info("sync_full"), "0");
    assert_same(&primary, &replica);
}

/// A server started only from a snapshot can continue with the replicas of the server that wrote it, even if that was
/// a redis-server.
#[test]
fn replicas_go_on_with_a_server_that_was_started_from_a_snapshot() {
    let heir = || {
        Launch::eagledb()
            .option("pool-path", "")
            .option("save", "3600 1")
    };
    for kind in [Kind::EagleDb, Kind::Redis] {
        let mut former = match kind {
            Kind::EagleDb => heir(),
            _ => Launch::redis().option("save", "3600 1"),
        }
        .start();
        let replica = new_replica(&former);
        generate(&former, 3, 300);
        assert_same(&former, &replica);
        let mut client = former.client();
        client
            .call(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"])
            .assert_ok();
        for number in 0..20 {
            let key = format!("short:{number}");
            client.call(&["SET", &key, "v", "PX", "1"]).assert_ok();
        }
        let id = client.info("master_replid");
        assert!(former.stop().success());

        let mut next = heir().start();
        assert!(next.stop().success());
        std::fs::copy(former.dir().join("dump.rdb"), next.dir().join("dump.rdb")).unwrap();
        next.start();
        let mut client = next.client();
        assert_eq!(client.info("master_replid2"), id);
        assert_eq!(client.info("rdb_last_load_keys_expired"), "20");
        follow(&replica, &next);
        assert_eq!(client.info("sync_partial_ok"), "1");
        assert_eq!(client.info("sync_full"), "0");
        generate(&next, 4, 300);
        assert_same(&next, &replica);
        assert_eq!(
            replica.client().call(&["DBSIZE"]).int(),
            client.call(&["DBSIZE"]).int(),
            "the replica was told what had expired"
        );
    }
}

#[test]
fn as_much_of_the_stream_is_offered_as_the_configuration_says_now() {
    let primary = primary()
        .option("pool-log", "yes")
        .option("pool-log-size", "64kb")
        .start();
    let mut client = primary.client();
    let id = client.info("master_replid");
    let head: u64 = client.info("master_repl_offset").parse().unwrap();
    client
        .call(&["SET", "a", &"x".repeat(100 << 10)])
        .assert_ok();
    let ask = || {
        let next = (head + 1).to_string();
        let answer = primary.client().call(&["PSYNC", &id, &next]).text();
        answer.split(' ').next().unwrap().to_owned()
    };
    assert_eq!(ask(), "CONTINUE");
    client
        .call(&["CONFIG", "SET", "repl-backlog-size", "16kb"])
        .assert_ok();
    assert_eq!(ask(), "FULLRESYNC");
}

#[test]
fn a_replica_that_takes_its_time_loses_nothing_of_the_stream() {
    // The ring is overwritten several times in the 1.5 s that the snapshot takes.
    let primary = primary()
        .option("repl-backlog-size", "16kb")
        .option("pool-log-size", "64kb")
        .start();
    let mut client = primary.client();
    client
        .call(&["DEBUG", "POPULATE", "3000", "key", "100"])
        .assert_ok();
    client
        .call(&["CONFIG", "SET", "rdb-key-save-delay", "500"])
        .assert_ok();
    let is_over = AtomicBool::new(false);
    let replica = Launch::redis().start();
    std::thread::scope(|threads| {
        for writer in 0..2 {
            let (primary, is_over) = (&primary, &is_over);
            threads.spawn(move || {
                let (mut client, value) = (primary.client(), "x".repeat(1000));
                let mut round = 0u64;
                while !is_over.load(Ordering::Relaxed) {
                    let key = format!("key:{}", round * 7 % 4000);
                    client
                        .call(&["APPEND", &key, &value[..(round % 900) as usize]])
                        .assert_no_error();
                    client
                        .call(&["LPUSH", &format!("list:{writer}"), &value])
                        .assert_no_error();
                    round += 1;
                }
            });
        }
        follow(&replica, &primary);
        is_over.store(true, Ordering::Relaxed);
    });
    assert_same(&primary, &replica);
    let written: u64 = client.info("master_repl_offset").parse().unwrap();
    assert!(written > 192 << 10, "only {written} bytes were written");
    assert_eq!(client.info("sync_full"), "1");
}

#[test]
fn writes_wait_for_and_depend_on_acknowledgements() {
    let primary = primary().start();
    let mut client = primary.client();
    client.call(&["SET", "a", "1"]).assert_ok();
    assert_eq!(client.call(&["WAIT", "1", "10"]).int(), 0);
    client
        .call(&["CONFIG", "SET", "min-replicas-to-write", "1"])
        .assert_ok();
    let refused = client.call(&["SET", "a", "2"]).expect_error();
    assert_eq!(refused, "NOREPLICAS Not enough good replicas to write.");
    let script = ["EVAL", "return redis.call('set', 'a', '3')", "0"];
    assert!(
        client
            .call(&script)
            .expect_error()
            .starts_with("NOREPLICAS")
    );
    assert_eq!(client.call(&["GET", "a"]).text(), "1");
    let replica = new_replica(&primary);
    wait_until("the replica to be good", LONG, || {
        client.info("min_slaves_good_slaves") == "1"
    });
    client.call(&["SET", "a", "4"]).assert_ok();
    assert_eq!(client.call(&["WAIT", "1", "0"]).int(), 1);
    assert_eq!(replica.client().call(&["GET", "a"]).text(), "4");

    let line = client.info("slave0");
    let start = format!("ip=127.0.0.1,port={},state=online,offset=", replica.port());
    assert!(line.starts_with(&start), "{line}");
    assert_eq!(client.info("connected_slaves"), "1");
    let role = client.call(&["ROLE"]);
    let shown = role.items()[2].items()[0].items();
    assert_eq!(shown[1].text(), replica.port().to_string());
    let listed = client.call(&["CLIENT", "LIST", "TYPE", "replica"]).text();
    assert!(listed.contains(" flags=S "), "{listed}");
    drop(replica);
    wait_until("the replica to be gone", LONG, || {
        client.info("connected_slaves") == "0"
    });
    assert!(client.call(&["SET", "a", "5"]).error().is_some());
}

/// WAIT must count only replicas that have everything the client wrote or read, including changes made on another
/// thread.
#[test]
fn wait_is_for_all_that_a_client_was_told() {
    let primary = primary().option("pool-log", "yes").start();
    let mut client = primary.client();
    client
        .call(&["SET", "long", &"x".repeat(2 << 20)])
        .assert_ok();
    let (id, offset) = (
        client.info("master_replid"),
        client.info("master_repl_offset"),
    );
    let next = offset.parse::<u64>().unwrap() + 1;
    // A replica that follows from here on, but never acknowledges anything.
    let mut silent = TcpStream::connect(("127.0.0.1", primary.port())).unwrap();
    write!(silent, "PSYNC {id} {next}\r\n").unwrap();
    wait_until("the replica to be online", LONG, || {
        client.info("connected_slaves") == "1" && client.info("slave0").contains("state=online")
    });
    let mut copier = primary.client();
    assert_eq!(copier.call(&["COPY", "long", "copy"]).int(), 1);
    assert_eq!(copier.call(&["WAIT", "1", "1"]).int(), 0);
    let mut reader = primary.client();
    assert_eq!(reader.call(&["STRLEN", "copy"]).int(), 2 << 20);
    assert_eq!(reader.call(&["WAIT", "1", "1"]).int(), 0);
    // Also within one pipeline, and after it.
    let mut reader = primary.client();
    for words in [&["STRLEN", "copy"][..], &["WAIT", "1", "1"]] {
        reader.send(words).unwrap();
    }
    reader.flush().unwrap();
    assert_eq!(reader.receive().unwrap().int(), 2 << 20);
    assert_eq!(reader.receive().unwrap().int(), 0);
    assert_eq!(reader.call(&["WAIT", "1", "1"]).int(), 0);
}

#[test]
fn messages_scripts_and_ends_of_keys_go_to_replicas() {
    let primary = primary().start();
    let replica = new_replica(&primary);
    let (mut client, mut listener) = (primary.client(), replica.client());
    listener.call(&["SUBSCRIBE", "channel"]).assert_no_error();
    client
        .call(&["PUBLISH", "channel", "hello"])
        .assert_no_error();
    assert_eq!(listener.message(), ["message", "channel", "hello"]);
    let script = "redis.call('set', KEYS[1], ARGV[1]); return redis.call('incr', KEYS[1])";
    assert_eq!(client.call(&["EVAL", script, "1", "n", "41"]).int(), 42);
    client.call(&["SET", "short", "1", "PX", "1"]).assert_ok();
    let mut follower = replica.client();
    // A replica only hides expired keys, and deletes them when the primary says so.
    wait_until("the key to be removed there", LONG, || {
        client.call(&["GET", "short"]).assert_no_error();
        client.call(&["WAIT", "1", "0"]).assert_no_error();
        follower.info("db0").starts_with("keys=1,")
    });
    assert_same(&primary, &replica);
    assert_eq!(follower.call(&["GET", "n"]).text(), "42");
}

/// A connection that has asked for the replication stream, read up to the first byte of the payload.
fn raw_replica(primary: &Server, request: &str) -> (TcpStream, String) {
    let mut stream = TcpStream::connect(("127.0.0.1", primary.port())).unwrap();
    stream.set_read_timeout(Some(LONG)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n") || !head.contains(&b'$') {
        let mut byte = [0];
        stream.read_exact(&mut byte).unwrap();
        head.push(byte[0]);
    }
    (stream, String::from_utf8(head).unwrap())
}

#[test]
fn a_replica_that_does_not_read_is_ended() {
    let primary = primary()
        .option("client-output-buffer-limit", "replica 2mb 0 0")
        .start();
    let mut client = primary.client();
    let (_stream, head) = raw_replica(&primary, "SYNC\r\n");
    assert!(head.trim_start_matches('\n').starts_with('$'), "{head:?}");
    let value = "x".repeat(1 << 20);
    wait_until("the replica to be ended", LONG, || {
        client.call(&["SET", "big", &value]).assert_ok();
        client.info("connected_slaves") == "0"
    });
    wait_until("it to be told", LONG, || {
        primary.log().contains("overcoming of output buffer limits")
    });
}

/// An empty line must count as a sign of life. A replica sends nothing else while it loads its snapshot, and would be
/// disconnected after `repl-timeout`.
#[test]
fn an_empty_line_is_a_sign_of_life() {
    let primary = primary().start();
    let mut client = primary.client();
    let (mut stream, _) = raw_replica(&primary, "PSYNC ? -1\r\n");
    wait_until("the replica to have been silent", LONG, || {
        let line = client.info("slave0");
        line.contains(",state=online,") && !line.ends_with(",lag=0")
    });
    wait_until("the replica to be heard", LONG, || {
        stream.write_all(b"\n").unwrap();
        client.info("slave0").ends_with(",lag=0")
    });
}

/// A shutdown must wait until the replicas have everything that is on its way to them.
#[test]
fn a_server_does_not_end_before_its_replicas_have_everything() {
    let mut primary = primary().option("shutdown-timeout", "300").start();
    let (mut stream, _) = raw_replica(&primary, "PSYNC ? -1\r\n");
    let mut client = primary.client();
    client.call(&["SET", "a", "1"]).assert_ok();
    // If the shutdown is aborted, a running BGSAVE must be completed.
    let slowly = ["CONFIG", "SET", "rdb-key-save-delay", "1000000"];
    client.call(&slowly).assert_ok();
    client.call(&["BGSAVE"]).assert_no_error();
    let mut ending = primary.client();
    for is_called_off in [true, false] {
        ending.send(&["SHUTDOWN", "NOSAVE"]).unwrap();
        ending.flush().unwrap();
        let count = if is_called_off { 1 } else { 2 };
        wait_until("the replica to be waited for", LONG, || {
            let waits = "Waiting for replicas before shutting down.";
            primary.log().matches(waits).count() == count
        });
        let left_ms = client.info_number("server", "shutdown_in_milliseconds");
        assert!(left_ms.is_some_and(|left_ms| left_ms <= 300_000));
        if is_called_off {
            client.call(&["SHUTDOWN", "ABORT"]).assert_ok();
            let refused = ending.receive().unwrap().expect_error();
            assert_eq!(refused, "ERR Errors trying to SHUTDOWN. Check logs.");
            client.call(&["SET", "a", "2"]).assert_ok();
            wait_until("the backup", LONG, || {
                client.info("rdb_bgsave_in_progress") == "0"
            });
            assert!(primary.dir().join("dump.rdb").exists());
        }
    }
    stream.write_all(b"REPLCONF ACK 1000000000\r\n").unwrap();
    assert!(primary.wait_exit().success());
    assert!(primary.log().contains("1 of 1 replicas are in sync"));
}

/// Without a pool, the next start would find neither the data nor a whole append-only file.
#[test]
fn a_shutdown_fails_if_the_first_rewrite_begins_while_it_waits_for_a_replica() {
    let launch = primary().option("pool-path", "");
    let primary = launch.option("shutdown-timeout", "300").start();
    let (mut stream, _) = raw_replica(&primary, "PSYNC ? -1\r\n");
    let (mut client, mut ending) = (primary.client(), primary.client());
    client.call(&["SET", "a", "1"]).assert_ok();
    ending.send(&["SHUTDOWN"]).unwrap();
    ending.flush().unwrap();
    wait_until("the replica to be waited for", LONG, || {
        primary.log().contains("Waiting for replicas")
    });
    for (name, value) in [("rdb-key-save-delay", "300000000"), ("appendonly", "yes")] {
        client.call(&["CONFIG", "SET", name, value]).assert_ok();
    }
    stream.write_all(b"REPLCONF ACK 1000000000\r\n").unwrap();
    let refused = ending.receive().unwrap().expect_error();
    assert_eq!(refused, "ERR Errors trying to SHUTDOWN. Check logs.");
    assert!(primary.log().contains("Writing initial AOF, can't exit"));
    client.call(&["SET", "b", "2"]).assert_ok();
}

#[test]
fn a_replica_is_kept_from_the_data() {
    let primary = primary().start();
    let (mut stream, head) = raw_replica(&primary, "PSYNC ? -1\r\n");
    assert!(
        head.trim_start_matches('\n').starts_with("+FULLRESYNC "),
        "{head:?}"
    );
    stream.write_all(b"SET a 1\r\n").unwrap();
    let mut rest = Vec::new();
    // The connection must end, perhaps with a reset.
    let _ = stream.read_to_end(&mut rest);
    assert!(!rest.windows(4).any(|word| word == b"-ERR"));
    let mut client = primary.client();
    assert!(client.call(&["GET", "a"]).is_nil());
    wait_until("it to be forgotten", LONG, || {
        client.info("connected_slaves") == "0"
    });
}

#[test]
fn handshakes_are_answered_as_redis_answers_them() {
    let servers = [primary().start(), Launch::redis().start()];
    let mut clients: Vec<Client> = servers.iter().map(Server::client).collect();
    let long = "x".repeat(300);
    for words in [
        &["REPLCONF"][..],
        &["REPLCONF", "listening-port"],
        &["REPLCONF", "listening-port", "x"],
        &[
            "REPLCONF",
            "listening-port",
            "7000",
            "capa",
            "eof",
            "capa",
            "other",
        ],
        &["REPLCONF", "ip-address", &long],
        &["REPLCONF", "ip-address", "10.0.0.1"],
        &["REPLCONF", "what", "ever"],
        &["REPLCONF", "rdb-only", "2"],
        &["REPLCONF", "rdb-only", "1"],
        &["REPLCONF", "rdb-filter-only", "functions keys"],
        &["REPLCONF", "rdb-filter-only", "\"open"],
        &["PSYNC", "?", "x"],
        &["PSYNC", "?", "1", "FAILOVER"],
        &["REPLICAOF", "NO", "ONE"],
        &["REPLICAOF", "host", "x"],
        &["REPLICAOF", "host", "65536"],
        &["WAIT", "x", "0"],
        &["WAIT", "1", "-1"],
        &["ROLE"],
    ] {
        let replies: Vec<_> = clients
            .iter_mut()
            .map(|client| client.call(words))
            .collect();
        assert_eq!(replies[0], replies[1], "{words:?}");
    }
    // The end of a filtered snapshot is shown by a mark, which the replica must support.
    for server in &servers {
        let mut client = server.client();
        client
            .call(&["REPLCONF", "rdb-filter-only", ""])
            .assert_ok();
        let refused = client.call(&["PSYNC", "?", "-1"]).expect_error();
        assert_eq!(refused, "ERR Filtered replica requires EOF capability");
    }
}

#[test]
fn redis_cli_takes_snapshots() {
    let primary = primary().start();
    fill(&primary);
    let mut client = primary.client();
    let file = primary.dir().join("taken.rdb");
    primary.cli(&["--rdb", file.to_str().unwrap()]).success();
    let functions = primary.dir().join("functions.rdb");
    primary
        .cli(&["--functions-rdb", functions.to_str().unwrap()])
        .success();
    // redis-cli disconnects as soon as it has everything.
    wait_until("it to be forgotten", LONG, || {
        client.info("connected_slaves") == "0"
    });
    let digests = [&file, &functions].map(|file| {
        let mut server = Launch::redis().start();
        server.stop();
        std::fs::copy(file, server.dir().join("dump.rdb")).unwrap();
        server.start();
        let functions = server.client().call(&["FUNCTION", "LIST"]);
        assert_eq!(functions.items().len(), 1);
        digest(&server)
    });
    assert_eq!(digests, [digest(&primary), "0".repeat(40)]);
}

#[test]
fn a_redis_replica_takes_over_from_a_killed_eagledb_primary() {
    let mut cluster =
        Cluster::of(&[Kind::EagleDb, Kind::EagleDb, Kind::Redis]).detecting_failures();
    let mut client = cluster.client();
    for index in 0..200 {
        let key = format!("key:{index}");
        client.call(&["SET", &key, "before"]).unwrap().assert_ok();
    }
    let replica = cluster.add_replica(Launch::redis(), 0);
    wait_linked(&cluster.nodes[replica]);
    for index in 100..300 {
        let key = format!("key:{index}");
        client.call(&["SET", &key, "after"]).unwrap().assert_ok();
    }
    // The replica may see the link as up before the primary does.
    assert_eq!(cluster.nodes[0].client().call(&["WAIT", "1", "0"]).int(), 1);
    let written = cluster.nodes[0].client().info("master_repl_offset");
    let written: u64 = written.parse().unwrap();
    let mut follower = cluster.nodes[replica].client();
    wait_until("the replica to have everything", LONG, || {
        let has: u64 = follower.info("slave_repl_offset").parse().unwrap();
        has >= written
    });
    let [old_id, id] = [cluster.id(0), cluster.id(replica)];
    cluster.nodes[0].kill9();
    wait_until("the replica to be elected", LONG, || {
        [1, 2, replica]
            .into_iter()
            .all(|observer| cluster.flags(observer, &id) == "master")
    });
    let mut client = RoutedClient::new(cluster.nodes[replica].port());
    for index in 0..300 {
        let wanted = if index < 100 { "before" } else { "after" };
        let value = client.call(&["GET", &format!("key:{index}")]).unwrap();
        assert_eq!(value.text(), wanted);
    }
    cluster.nodes[0].start();
    let mut former = cluster.nodes[0].client();
    wait_until("the former master to follow", LONG, || {
        [1, 2, replica]
            .into_iter()
            .all(|observer| cluster.flags(observer, &old_id) == "slave")
            && former.info("master_link_status") == "up"
            && digest(&cluster.nodes[replica]) == digest(&cluster.nodes[0])
    });
}
