//! What a primary has run, a replica runs. If it cannot, it says so and is not counted until it has had a snapshot.
//!
//! DEBUG REPLICATE makes redis-server send a request to its replicas without running it.

use std::fs;

use eagledb_tests::monitoring::{Watched, page};
use eagledb_tests::replicas::{LONG, digest, follow, number, wait_linked};
use eagledb_tests::{Client, Launch, Peer, Server, wait_until};

fn call(client: &mut Client, line: &str) -> eagledb_tests::Reply {
    client.call(&line.split(' ').collect::<Vec<_>>())
}

/// Runs commands that must succeed.
#[track_caller]
fn run(client: &mut Client, lines: &[&str]) {
    for line in lines {
        assert_eq!(call(client, line).error(), None, "{line}");
    }
}

fn primary(launch: Launch) -> Launch {
    launch.option("repl-diskless-sync-delay", "0")
}

/// Writes, and waits until WAIT counts one replica for that.
fn wait_counted(client: &mut Client) {
    run(client, &["INCR {a}counted"]);
    wait_until("the replica to count", LONG, || {
        call(client, "WAIT 1 100").int() == 1
    });
}

fn wait_applied(primary: &Server, replica: &Server) {
    let written = number(&mut primary.client(), "master_repl_offset");
    let mut client = replica.client();
    wait_until("the replica to apply the stream", LONG, || {
        number(&mut client, "slave_repl_offset") >= written
    });
}

/// Starts a cluster node, and makes it a replica of `primary`.
fn join(launch: Launch, primary: &Server) -> Server {
    let replica = launch.cluster_node(15_000).start();
    let id = call(&mut primary.client(), "CLUSTER MYID").text();
    let mut client = replica.client();
    run(
        &mut client,
        &[&format!("CLUSTER MEET 127.0.0.1 {}", primary.port())],
    );
    wait_until("the replica to know its primary", LONG, || {
        client
            .call(&["CLUSTER", "REPLICATE", &id])
            .error()
            .is_none()
    });
    wait_linked(&replica);
    replica
}

#[test]
fn checks_for_clients_do_not_hold_for_a_primary() {
    let primary = primary(Launch::redis()).start();
    let replica = Launch::eagledb().option("dialect", "redis-8.0");
    let replica = replica.option("proto-max-bulk-len", "1mb").start();
    follow(&replica, &primary);
    let mut client = primary.client();
    run(
        &mut client,
        &[
            "SETBIT bits 9000000 1",
            "BITFIELD bits SET u8 9000008 7",
            "RPUSH list a b",
            "LREM list -9223372036854775808 a",
            "HSET h f 1 g 2",
            // As Redis 8 runs it: with the low 32 bits of the index.
            "DEBUG REPLICATE RPUSH cut a b",
            "DEBUG REPLICATE LSET cut 9223372036854775807 c",
            // As Redis 8.8 and Valkey send them.
            "DEBUG REPLICATE HSETEX h FIELDS 1 f 1 PXAT 4102444800000",
            "DEBUG REPLICATE HPEXPIREAT h 4102444801000 FIELDS 1 g NX",
            "DEBUG REPLICATE HPEXPIREAT h 4102444802000 XX GT FIELDS 1 g",
            // As Redis 8.8 sends them. The client's last command was `SET c 3 IFNE get GET`.
            "DEBUG REPLICATE SET a 1 IFNE x IFNE y",
            "DEBUG REPLICATE SET b 2 IFNE x NX PXAT 4102444800000",
            "DEBUG REPLICATE SET c 3 IFNE",
            // From `SET d 4 IFEQ get GET KEEPTTL` and `SET e 5 IFNE get IFNE y GET`.
            "DEBUG REPLICATE SET d get PXAT 4102444800000",
            "DEBUG REPLICATE SET d 4 IFEQ KEEPTTL",
            "DEBUG REPLICATE SET e 5 IFNE IFNE y",
            // Here the word is the operand.
            "DEBUG REPLICATE SET f KEEPTTL PXAT 4102444800000",
            "DEBUG REPLICATE SET f 6 IFEQ KEEPTTL XX",
            "DEBUG REPLICATE SET i KEEPTTL PXAT 4102444800000",
            "DEBUG REPLICATE SET i 7 IFEQ IFEQ KEEPTTL",
        ],
    );
    wait_counted(&mut client);
    let mut ours = replica.client();
    for line in ["BITCOUNT bits", "LRANGE list 0 -1", "HMGET h f g", "HLEN h"] {
        assert_eq!(call(&mut ours, line), call(&mut client, line), "{line}");
    }
    assert_eq!(call(&mut ours, "LINDEX cut 1").text(), "c");
    for (key, value) in [("a", "1"), ("b", "2"), ("c", "3"), ("d", "4"), ("e", "5")] {
        assert_eq!(ours.call(&["GET", key]).text(), value);
    }
    for key in ["f", "i"] {
        assert_eq!(ours.call(&["EXPIRETIME", key]).int(), -1);
    }
    for key in ["b", "d"] {
        assert_eq!(ours.call(&["EXPIRETIME", key]).int(), 4_102_444_800);
    }
    let times = call(&mut ours, "HPEXPIRETIME h FIELDS 2 f g");
    let times: Vec<i64> = times.items().iter().map(|time| time.int()).collect();
    assert_eq!(times, [4_102_444_800_000, 4_102_444_802_000]);
    assert_eq!(client.info("sync_full"), "1");
}

#[test]
fn a_set_sorted_by_equal_weights_is_stored_in_one_order_on_all_copies() {
    let primary = primary(Launch::eagledb()).start();
    let replica = Launch::eagledb().start();
    follow(&replica, &primary);
    let members: Vec<String> = (0..1500).map(|number| format!("m{number}")).collect();
    let mut client = primary.client();
    run(
        &mut client,
        &[
            &format!("SADD set {}", members.join(" ")),
            "SET list old EX 1000",
            "SORT set BY none:* ALPHA STORE list",
        ],
    );
    wait_counted(&mut client);
    assert_eq!(digest(&replica), digest(&primary));
}

#[test]
fn a_writable_replica_keeps_its_own_keys_and_is_not_counted() {
    let primary = primary(Launch::redis()).start();
    let replica = Launch::eagledb().option("replica-read-only", "no").start();
    follow(&replica, &primary);
    let (mut client, mut ours) = (primary.client(), replica.client());
    wait_counted(&mut client);
    run(&mut ours, &["SET number text"]);
    run(&mut client, &["INCR number", "SET after 1"]);
    wait_applied(&primary, &replica);
    assert_eq!(call(&mut ours, "GET number").text(), "text");
    assert_eq!(call(&mut ours, "GET after").text(), "1");
    assert_eq!(call(&mut client, "WAIT 1 100").int(), 0);
    run(&mut ours, &["CONFIG SET replica-read-only yes"]);
    wait_counted(&mut client);
    assert_eq!(digest(&replica), digest(&primary));
}

#[test]
fn a_write_that_fails_is_reported_and_healed_by_a_snapshot_even_after_a_kill() {
    let primary = primary(Launch::redis()).start();
    let launch = Launch::eagledb();
    let mut watched =
        Watched::start(launch.config_file(&format!("replicaof 127.0.0.1 {}\n", primary.port())));
    let mut client = primary.client();
    wait_counted(&mut client);
    run(
        &mut watched.server.client(),
        &[
            "CONFIG SET replica-read-only no",
            "SET secret-key text",
            "CONFIG SET replica-read-only yes",
        ],
    );
    run(
        &mut client,
        &[
            "CONFIG SET repl-diskless-sync-delay 1000",
            "MULTI",
            "SET half 1",
            "LPUSH secret-key 1",
            "EXEC",
            "SET after 1",
        ],
    );
    for is_restarted in [false, true] {
        if is_restarted {
            watched.server.kill9();
            watched.server.start();
        }
        let mut ours = watched.server.client();
        wait_until("the health report to say so", LONG, || {
            ours.call(&["INFO", "health"])
                .text()
                .contains("finding_replica_behind:level=critical")
        });
        assert_eq!(call(&mut ours, "EXISTS half after").int(), 0);
        assert_eq!(ours.info("slave_priority"), "0");
        assert_eq!(call(&mut client, "WAIT 1 100").int(), 0);
        for path in ["/readyz", "/status.json", "/metrics"] {
            assert!(!page(watched.port(), path).contains("secret-key"), "{path}");
        }
    }
    assert!(watched.server.log().contains("WRONGTYPE"));
    run(&mut client, &["CONFIG SET repl-diskless-sync-delay 0"]);
    wait_counted(&mut client);
    watched.wait_well();
    assert_eq!(digest(&watched.server), digest(&primary));
}

#[test]
fn a_replica_that_leaves_out_writes_is_not_counted_until_it_has_had_a_snapshot() {
    // One fails when it runs, and one is unknown.
    for (write, has_pool) in [("LPUSH text 1", true), ("NOSUCH.SET doc 1", false)] {
        let primary = primary(Launch::redis()).start();
        let mut launch = Launch::eagledb()
            .option("replica-skip-unknown-commands", "yes")
            .config_file(&format!("replicaof 127.0.0.1 {}\n", primary.port()));
        if !has_pool {
            launch = launch.option("pool-path", "");
        }
        let mut watched = Watched::start(launch);
        let mut client = primary.client();
        wait_counted(&mut client);
        run(
            &mut client,
            &[
                "SET text 1",
                &format!("DEBUG REPLICATE {write}"),
                "SET after 1",
            ],
        );
        wait_applied(&primary, &watched.server);
        watched.wait_finding("replica_behind", "critical", true);
        assert_eq!(call(&mut client, "WAIT 1 100").int(), 0);
        run(&mut watched.server.client(), &["SAVE"]);
        watched.server.kill9();
        watched.server.start();
        wait_linked(&watched.server);
        // Without a pool it starts from its snapshot, from which it must not continue.
        if has_pool {
            run(&mut client, &["SET later 1"]);
            wait_applied(&primary, &watched.server);
            watched.wait_finding("replica_behind", "critical", true);
            assert_eq!(call(&mut client, "WAIT 1 100").int(), 0);
            let mut ours = watched.server.client();
            assert_ne!(ours.info("unexpected_error_replies"), "0");
            assert_eq!(client.info("sync_full"), "1");
            run(&mut ours, &["CONFIG SET replica-skip-unknown-commands no"]);
        }
        wait_counted(&mut client);
        watched.wait_well();
        assert_eq!(client.info("sync_full"), "2");
    }
}

#[test]
fn an_incomplete_replica_shows_no_offset_to_its_cluster_and_starts_a_new_history_if_forced() {
    let primary = primary(Launch::redis()).start_alone();
    let replica = join(
        Launch::eagledb().option("replica-skip-unknown-commands", "yes"),
        &primary,
    );
    let (mut client, mut ours) = (primary.client(), replica.client());
    // The primary's view of the replica, which elections and manual failovers go by.
    let shows_offset = |client: &mut Client| {
        let shards = call(client, "CLUSTER SHARDS");
        let mut nodes = shards
            .items()
            .iter()
            .flat_map(|shard| shard.items()[3].items());
        nodes.any(|node| {
            let value = |name: &str| {
                let mut pairs = node.items().chunks(2);
                pairs.find(|pair| pair[0].text() == name).unwrap()[1].clone()
            };
            value("role").text() == "replica" && value("replication-offset").int() > 0
        })
    };
    wait_counted(&mut client);
    wait_until("the replica to show its offset", LONG, || {
        shows_offset(&mut client)
    });
    run(&mut client, &["DEBUG REPLICATE NOSUCH.SET doc 1"]);
    wait_until("the replica to show no offset", LONG, || {
        !shows_offset(&mut client)
    });
    run(&mut ours, &["CLUSTER FAILOVER TAKEOVER"]);
    wait_demoted(&primary);
    assert_eq!(
        (ours.info("sync_full"), ours.info("sync_partial_ok")),
        ("1".into(), "0".into())
    );
}

/// Waits until a former primary has become a replica, and its link is up.
fn wait_demoted(server: &Server) {
    let mut client = server.client();
    wait_until("the link to be up", LONG, || {
        client
            .call(&["INFO", "replication"])
            .text()
            .contains("master_link_status:up")
    });
}

#[test]
fn an_append_only_file_with_a_write_that_fails_is_loaded_only_on_request() {
    let request = |line: &str| {
        let bulks = line
            .split(' ')
            .map(|word| format!("${}\r\n{word}\r\n", word.len()));
        format!(
            "*{}\r\n{}",
            line.split(' ').count(),
            bulks.collect::<String>()
        )
    };
    for lines in [
        &["SET a 1", "SET b 1 NOSUCH", "SET c 1"][..],
        &["SET a 1", "MULTI", "LPUSH a 1", "SET c 1", "EXEC"],
    ] {
        let mut server = Launch::eagledb().option("appendonly", "yes").settle();
        let text: String = lines.iter().copied().map(request).collect();
        fs::write(server.dir().join("appendonly.aof"), text).unwrap();
        server.spawn();
        assert!(server.wait_ready_or_end().is_err(), "{lines:?}");
        assert!(
            server.log().contains("which failed here"),
            "{}",
            server.log()
        );
        server.set_option("replica-skip-unknown-commands", "yes");
        server.start();
        assert_eq!(call(&mut server.client(), "EXISTS a b c").int(), 2);
    }
}

#[test]
fn replicas_follow_redis_8_8_through_a_move_of_slots() {
    let Some(launch) = Peer::Redis88.launch() else {
        return;
    };
    let source = primary(launch.clone()).start_alone();
    let target = primary(launch).cluster_node(15_000).start();
    let (mut from, mut to) = (source.client(), target.client());
    run(
        &mut to,
        &[&format!("CLUSTER MEET 127.0.0.1 {}", source.port())],
    );
    wait_until("the cluster to be up", LONG, || {
        to.cluster_info("cluster_state") == "ok"
    });
    let replicas = [
        join(Launch::eagledb(), &source),
        join(Launch::eagledb(), &target),
    ];
    // `b` has the slot 3300, and `a` 15495.
    run(&mut from, &["SET {b}1 1", "RPUSH {b}2 1 2", "SET {a}1 1"]);
    run(&mut to, &["CLUSTER MIGRATION IMPORT 3000 4000"]);
    wait_until("the keys to move", LONG, || {
        call(&mut from, "DBSIZE").int() == 1 && call(&mut to, "DBSIZE").int() == 2
    });
    wait_counted(&mut from);
    for (primary, replica) in [&source, &target].into_iter().zip(&replicas) {
        wait_applied(primary, replica);
        assert_eq!(digest(replica), digest(primary), "{}", replica.log());
        assert_eq!(replica.client().info("unexpected_error_replies"), "0");
    }
}

#[test]
fn trimslots_answers_clients_as_redis_8_8_does() {
    let Some(launch) = Peer::Redis88.launch() else {
        return;
    };
    let [theirs, ours] = [launch, Launch::eagledb()].map(|launch| {
        let server = launch
            .option("cluster-require-full-coverage", "no")
            .start_alone();
        let mut client = server.client();
        run(&mut client, &["SET {b}1 1", "SET {a}1 1"]);
        [
            "CLUSTER DELSLOTS 3300 3301",
            "TRIMSLOTS RANGES 1 3300 3302",
            "TRIMSLOTS SLOTS 1 3300 3300",
            "TRIMSLOTS RANGES 2 3300 3300",
            "TRIMSLOTS RANGES 1 3301 3300",
            "TRIMSLOTS RANGES 1 3300 16384",
            "TRIMSLOTS RANGES 1 3300 3301",
            "CLUSTER ADDSLOTS 3300",
            "DBSIZE",
        ]
        .map(|line| call(&mut client, line))
    });
    assert_eq!(ours, theirs);
}

#[test]
fn a_snapshot_with_the_dictionaries_of_the_search_module_is_loaded() {
    // The ID of the type `scdtype00` in version 1, and the mark "before the keys".
    const RECORD: &[u8] = b"\xf7\x81\xb1\xc7\x6d\xca\x97\xb4\xd0\x01\x02\x01";
    for (content, terms) in [
        (&b"\x02\x00\x00"[..], 0),
        (
            b"\x02\x01\x05\x02d\0\x02\x01\x05\x02t\0\x04\0\0\0\0\0\0\xf0\x3f\x00",
            1,
        ),
    ] {
        let mut server = Launch::eagledb().settle();
        let file = [
            b"REDIS0009",
            RECORD,
            content,
            b"\x00\x01k\x01v\xff\0\0\0\0\0\0\0\0",
        ]
        .concat();
        fs::write(server.dir().join("dump.rdb"), file).unwrap();
        server.spawn();
        assert!(server.wait_ready_or_end().is_ok(), "{}", server.log());
        let client = &mut server.client();
        assert_eq!(call(client, "GET k").text(), "v");
        assert_eq!(call(client, "FT.DICTDUMP d").items().len(), terms);
    }
}
