//! Time series in a cluster: queries by label, and rules whose slot moves.

use super::move_pair::{PATIENCE, Pair, SLOT, run};
use eagledb_tests::extremes::begin;
use eagledb_tests::replicas::{follow, number, wait_online};
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Cluster, Launch, wait_until};

#[test]
fn each_node_answers_as_one_server_or_fails() {
    let (mut cluster, single) = (Cluster::forwarding(), Launch::eagledb().start());
    for mut client in [cluster.nodes[0].client(), single.client()] {
        for key in 0..12 {
            must_run(
                &mut client,
                &format!(
                    "TS.ADD k{key} {} 0.{key}1 LABELS all 1 group {}",
                    key % 2,
                    key % 3
                ),
            );
        }
        must_run(&mut client, "TS.MADD k1 7 1 k2 7 2 k3 7 3");
    }
    for (node, setting) in
        cluster
            .nodes
            .iter()
            .zip(["HELLO 2", "HELLO 3", "CLIENT ROUTING REDIRECT"])
    {
        let [found, due] = [node.client(), single.client()].map(|mut client| {
            run(&mut client, setting).assert_no_error();
            [
                "TS.QUERYINDEX all=1 group!=2",
                "TS.QUERYLABELS LABELS",
                "TS.QUERYLABELS VALUES group FILTER all=1 group!=2",
                "TS.MRANGE 7 7 EXCLUDEEMPTY FILTER all=1",
                "TS.MGET WITHLABELS FILTER all=1",
                "TS.MRANGE - + AGGREGATION min,max 5 FILTER group=(0,1)",
                "TS.MREVRANGE - + COUNT 2 WITHLABELS FILTER all=1 GROUPBY group REDUCE std.s",
            ]
            .map(|query| must(&mut client, query))
        });
        assert_eq!(found, due);
    }
    let mut client = cluster.nodes[0].client();
    assert!(
        run(
            &mut client,
            "EVAL return(redis.call('TS.QUERYINDEX','all=1')) 0"
        )
        .error()
        .is_some()
    );
    must_run(
        &mut client,
        &format!("CLUSTER SETSLOT 0 MIGRATING {}", cluster.id(1)),
    );
    assert!(
        run(&mut client, "TS.QUERYINDEX all=1")
            .expect_error()
            .starts_with("TRYAGAIN")
    );
    must_run(&mut client, "CLUSTER SETSLOT 0 STABLE");
    must_run(&mut client, "CONFIG SET cluster-proxy-timeout 200");
    cluster.nodes[2].kill9();
    let reply = run(&mut client, "TS.QUERYINDEX all=1");
    assert!(reply.expect_error().contains("forwarding"), "{reply:?}");
}

#[test]
fn queries_keep_to_key_patterns_and_namespaces() {
    let cluster = Cluster::forwarding();
    for key in ["a", "b", "c", "{shop}x"] {
        must_run(
            &mut cluster.nodes[0].client(),
            &format!("TS.ADD {key} 1 1 LABELS all 1 name {key}"),
        );
    }
    for (number, node) in cluster.nodes.iter().enumerate() {
        let mut client = node.client();
        must_run(
            &mut client,
            &format!(
                "ACL SETUSER reader{number} on nopass ~a +ts.mget +ts.queryindex +ts.querylabels"
            ),
        );
        must_run(&mut client, &format!("AUTH reader{number} any"));
        assert_eq!(
            format!("{:?}", must(&mut client, "TS.QUERYINDEX all=1")),
            r#"["a"]"#
        );
        assert_eq!(
            format!("{:?}", must(&mut client, "TS.QUERYLABELS VALUES name")),
            r#"["a"]"#
        );
        assert_eq!(must(&mut client, "TS.MGET FILTER name=a").items().len(), 1);
        assert!(
            run(&mut client, "TS.MGET FILTER name=(a,b)")
                .expect_error()
                .starts_with("NOPERM")
        );
        let mut client = node.client();
        for line in [
            "CLIENT NAMESPACE shop",
            "DEL s t",
            "TS.CREATE s",
            "TS.CREATE t LABELS all 1",
            "TS.CREATERULE s t AGGREGATION sum 5",
            "TS.MADD s 1 2 s 5 3",
        ] {
            must_run(&mut client, line);
        }
        assert_eq!(
            format!("{:?}", must(&mut client, "TS.MGET FILTER all=1")),
            r#"[["t", [], [:0, +2]]]"#
        );
        assert_eq!(must(&mut client, "TS.INFO t").items()[21].text(), "s");
    }
}

/// In a cluster, the results of rules follow their command in the stream of changes.
#[test]
fn the_stream_of_a_cluster_repeats_results_without_harm() {
    let pair = Pair::of([
        Launch::eagledb().option("appendonly", "yes"),
        Launch::eagledb(),
    ]);
    let mut client = pair.client(0);
    for line in [
        "TS.CREATE {b}s",
        "TS.CREATE {b}t RETENTION 50 DUPLICATE_POLICY sum",
        "TS.CREATERULE {b}s {b}t AGGREGATION sum 10",
        "TS.MADD {b}s 1 1 {b}s 100 1.7e308 {b}s 101 1.7e308 {b}s 110 2 {b}s 120 3",
        "TS.DEL {b}s 110 110",
        "TS.MADD {b}s 130 4 {b}t 120 5",
        "RENAME {b}t {b}u",
        "TS.ADD {b}s 140 6",
        "DEBUG LOADAOF",
    ] {
        must_run(&mut client, line);
    }
    assert_eq!(
        format!("{:?}", must(&mut client, "TS.RANGE {b}u - +")),
        "[[:100, +Infinity], [:120, +8], [:130, +4]]"
    );
}

/// One target is sent before its large source, and one after it.
#[test]
fn rules_and_queries_work_while_their_slot_moves() {
    let launch = Launch::eagledb().option("cluster-routing", "proxy");
    let pair = Pair::of([launch.clone(), launch]);
    let (mut client, targets) = (pair.client(0), ["{b}a", "{b}z"]);
    must_run(&mut client, "TS.CREATE {b}k LABELS all 1");
    for target in targets {
        must_run(&mut client, &format!("TS.CREATE {target} LABELS all 1"));
        must_run(
            &mut client,
            &format!("TS.CREATERULE {{b}}k {target} AGGREGATION sum 2"),
        );
    }
    let mut samples = (0..).map(|time| format!(" {{b}}k {time} {}", f64::from(time).sin()));
    must_run(
        &mut client,
        &format!(
            "TS.MADD{}",
            samples.by_ref().take(20_000).collect::<String>()
        ),
    );
    std::thread::scope(|threads| {
        let mover = threads.spawn(|| [0, 1, 0].map(|from| pair.move_from(from)));
        while !mover.is_finished() {
            for sample in samples.by_ref().take(20) {
                must_run(&mut client, &format!("TS.ADD{sample}"));
            }
            let reply = run(&mut client, "TS.QUERYINDEX all=1");
            assert!(
                reply.error().map_or_else(
                    || reply.items().len() == 3,
                    |error| error.starts_with("TRYAGAIN")
                ),
                "{reply:?}"
            );
        }
    });
    let count = must(&mut client, "TS.INFO {b}k").items()[1].int();
    assert!(
        samples
            .next()
            .is_some_and(|next| next.contains(&format!(" {count} ")))
    );
    let due = must(&mut client, "TS.RANGE {b}k - + AGGREGATION sum 2");
    for target in targets {
        assert!(
            must(&mut client, &format!("TS.RANGE {target} - + LATEST")) == due,
            "{target}"
        );
    }
}

/// A Redis replica of the target drops a rule if a sample arrives while it has only one end of that rule.
#[test]
fn the_ends_of_a_rule_arrive_with_nothing_between_them() {
    let target = Launch::eagledb().option("notify-keyspace-events", "KA");
    let pair = Pair::of([Launch::eagledb(), target]);
    let mut client = pair.client(0);
    let series = ["{b}a", "{b}k", "{b}z"];
    for key in series {
        must_run(&mut client, &format!("TS.CREATE {key}"));
    }
    let elements = " element".repeat(20_000);
    for line in [
        "TS.CREATERULE {b}k {b}a AGGREGATION sum 2",
        "TS.CREATERULE {b}k {b}z AGGREGATION sum 2",
        &format!("RPUSH {{b}}list-after-k{elements}"),
        &format!("RPUSH {{b}}before-k{elements}"),
    ] {
        must_run(&mut client, line);
    }
    let mut listener = pair.client(1);
    must_run(&mut listener, "PSUBSCRIBE __keyspace@0__:*");
    pair.move_from(0);
    let keys = std::iter::repeat_with(|| listener.receive().unwrap().items()[2].text());
    let is_series = |channel: &String| series.iter().any(|key| channel.ends_with(key));
    let from_first = keys.skip_while(|channel| !is_series(channel));
    let arrived: Vec<_> = from_first.take(series.len()).collect();
    assert!(arrived.iter().all(is_series), "{arrived:?}");
}

#[test]
fn no_bucket_is_closed_while_the_keys_of_its_rule_are_on_two_nodes() {
    let pair = Pair::of([Launch::eagledb(), Launch::eagledb()]);
    let migrate = |key| format!("MIGRATE 127.0.0.1 {} {key} 0 60000", pair.0.nodes[1].port());
    let [mut source, mut target] = [0, 1].map(|node| pair.client(node));
    must_run(
        &mut target,
        &format!("CLUSTER SETSLOT {SLOT} IMPORTING {}", pair.0.id(0)),
    );
    for line in [
        "TS.CREATE {b}s",
        "TS.CREATE {b}t",
        "TS.CREATE {b}x",
        "TS.CREATE {f}x",
        "TS.CREATERULE {b}s {b}t AGGREGATION sum 10",
        &format!("CLUSTER SETSLOT {SLOT} MIGRATING {}", pair.0.id(1)),
        &migrate("{b}t"),
        "TS.ADD {b}s 1 2",
    ] {
        must_run(&mut source, line);
    }
    for line in [
        "TS.ADD {b}s 10 1",
        "TS.MADD {b}s 2 1 {b}s 10 1",
        "TS.DEL {b}s 0 5",
    ] {
        assert!(
            run(&mut source, line)
                .expect_error()
                .starts_with("TRYAGAIN")
        );
    }
    // An error that invites a retry leaves no write behind.
    let script = "redis.call('TS.ADD',KEYS[1],3,5)redis.pcall('TS.ADD',KEYS[1],10,1)";
    let refusal = run(&mut source, &format!("EVAL {script} 1 {{b}}s"));
    assert!(refusal.expect_error().starts_with("TRYAGAIN"));
    for line in ["MULTI", "TS.ADD {b}s 4 5", "TS.ADD {b}s 10 1"] {
        must_run(&mut source, line);
    }
    assert!(
        run(&mut source, "EXEC")
            .expect_error()
            .starts_with("TRYAGAIN")
    );
    let mut forwarded = pair.client(0);
    for line in [
        "CONFIG SET cluster-proxy-timeout 1500",
        "CLIENT ROUTING PROXY",
    ] {
        must_run(&mut forwarded, line);
    }
    let refusal = run(&mut forwarded, "TS.MADD {b}x 11 1 {b}s 11 1").expect_error();
    assert!(refusal.starts_with("TRYAGAIN"), "{refusal}");
    assert!(must(&mut source, "TS.RANGE {b}x - +").items().is_empty());
    // The keys of two slots are not written atomically.
    let refusal = run(&mut forwarded, "TS.MADD {f}x 11 1 {b}s 11 1").expect_error();
    assert!(refusal.starts_with("ERR only a part"), "{refusal}");
    must_run(&mut source, &migrate("{b}s"));
    for line in ["ASKING", "TS.ADD {b}s 10 1", "ASKING"] {
        must_run(&mut target, line);
    }
    assert_eq!(
        format!("{:?}", must(&mut target, "TS.GET {b}t")),
        "[:0, +2]"
    );
}

/// Moves the large value that `lines` make to a node whose Redis replica is taken to have the module.
pub fn assert_pieces_cause_a_snapshot(module: &str, lines: &[&str]) {
    let launch = Launch::eagledb()
        .option("repl-modules", module)
        .option("repl-diskless-sync-delay", "0");
    let (pair, redis) = (
        Pair::of([Launch::eagledb(), launch]),
        Launch::redis().start(),
    );
    let [mut source, mut target] = [0, 1].map(|node| pair.client(node));
    follow(&redis, &pair.0.nodes[1]);
    wait_online(&pair.0.nodes[1]);
    // This Redis could not load the snapshot.
    must_run(&mut target, "CONFIG SET repl-diskless-sync-delay 300");
    for line in lines {
        must_run(&mut source, line);
    }
    pair.begin(0);
    wait_until("a second snapshot", PATIENCE, || {
        number(&mut target, "sync_full") > 1
    });
}

#[test]
fn a_redis_replica_gets_a_snapshot_for_a_series_in_pieces() {
    let samples = (0..10_000).fold("TS.MADD".to_owned(), |line, time| {
        line + &format!(" {{b}}k {time} {}", f64::from(time).sin())
    });
    assert_pieces_cause_a_snapshot("timeseries", &["TS.CREATE {b}k", &samples]);
}

#[test]
fn a_read_waits_through_any_node() {
    let cluster = Cluster::forwarding();
    for (time, node) in cluster.nodes.iter().enumerate() {
        let mut client = node.client();
        let is_blocked = |count: usize| {
            let nodes = cluster.nodes.iter();
            let blocked = nodes.map(|node| node.client().info("blocked_clients") != "0");
            blocked.filter(|is| *is).count() >= count
        };
        // Both the client's node and the owner count the client.
        let mut direct = node.client();
        must_run(&mut direct, "CLIENT ROUTING REDIRECT");
        let nodes = 1 + usize::from(run(&mut direct, "EXISTS streams").error().is_some());
        // This key has the name of an option of XREAD.
        let mut reader = begin(node, "TS.READ streams $ BLOCK 0 1");
        wait_until("the read blocks", PATIENCE, || is_blocked(nodes));
        must_run(&mut client, &format!("TS.ADD streams {time} 5"));
        let due = format!("[[:{time}, +5]]");
        assert_eq!(format!("{:?}", reader.receive().unwrap()), due);
        let partial = must(&mut reader, "TS.READ streams + BLOCK 1 2");
        assert_eq!(format!("{partial:?}"), due);
        let id = must(&mut reader, "CLIENT ID").int();
        for (how, due) in [
            ("TIMEOUT", &due[..]),
            ("ERROR", "-UNBLOCKED client unblocked via CLIENT UNBLOCK"),
        ] {
            let words = ["TS.READ", "streams", "+", "BLOCK", "0", "2"];
            reader.send(&words).unwrap();
            reader.flush().unwrap();
            wait_until("the read blocks", PATIENCE, || is_blocked(nodes));
            must_run(&mut client, &format!("CLIENT UNBLOCK {id} {how}"));
            assert_eq!(format!("{:?}", reader.receive().unwrap()), due);
        }
    }
}

/// The second round has a transaction, so that the reader is woken only after the slot has left.
#[test]
fn a_read_follows_a_series_that_leaves_by_migrate() {
    for is_transaction in [false, true] {
        let pair = Pair::of([Launch::eagledb(), Launch::eagledb()]);
        let (mut source, nodes) = (pair.client(0), &pair.0.nodes);
        must_run(&mut source, "TS.ADD {b}t 1 1");
        let mut reader = begin(&nodes[0], "TS.READ {b}t 0 BLOCK 0 2");
        wait_until("the read blocks", PATIENCE, || {
            source.info("blocked_clients") == "1"
        });
        let ids = [0, 1].map(|node| pair.at(node, "CLUSTER MYID").text());
        let set_slot =
            |how: &str, node: usize| format!("CLUSTER SETSLOT {SLOT} {how} {}", ids[node]);
        pair.at(1, &set_slot("IMPORTING", 0)).assert_ok();
        pair.at(0, &set_slot("MIGRATING", 1)).assert_ok();
        let migrate = format!("MIGRATE 127.0.0.1 {} {{b}}t 0 60000", nodes[1].port());
        if is_transaction {
            for line in ["MULTI", &migrate, &set_slot("NODE", 1)] {
                must_run(&mut source, line);
            }
            assert_eq!(format!("{:?}", must(&mut source, "EXEC")), "[+OK, +OK]");
        } else {
            pair.at(0, &migrate).assert_ok();
        }
        pair.at(1, &set_slot("NODE", 1)).assert_ok();
        let reply = reader.receive().unwrap().expect_error();
        assert!(reply.starts_with("MOVED"), "{reply}");
    }
}
