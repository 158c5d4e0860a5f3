//! Search over a cluster: results, definitions, users and namespaces.

use super::move_pair::{PATIENCE, Pair, SLOT, run};
use eagledb_tests::pages::{Page, Reader};
use eagledb_tests::replicas::follow;
use eagledb_tests::routed::key_slot;
use eagledb_tests::{Client, Cluster, Launch, Reply, Server, moves, preset, wait_for, wait_until};
use std::time::{Duration, Instant};

const CREATE: &str = "FT.CREATE docs SCHEMA n NUMERIC SORTABLE tag TAG text TEXT";

fn at(node: &Server, line: &str) -> Reply {
    run(&mut node.client(), line)
}

/// Lifts the time limits that a busy machine could reach, also for nodes that restart.
pub(super) fn patient(mut cluster: Cluster) -> Cluster {
    for node in &mut cluster.nodes {
        for name in ["cluster-proxy-timeout", "search-timeout"] {
            at(node, &format!("CONFIG SET {name} 60000")).assert_ok();
            node.set_option(name, "60000");
        }
    }
    cluster.wait_agreed();
    cluster
}

/// Sends a request after which all nodes have the same definitions. If it has taken so long that a slow node may have been
/// left behind, this waits for that node.
pub(super) fn spread(nodes: &[Server], client: &mut Client, line: &str) {
    let begun = Instant::now();
    assert_eq!(run(client, line).error(), None, "{line}");
    if begun.elapsed() >= Duration::from_secs(2) {
        wait_same_definitions(nodes);
    }
}

fn wait_same_definitions(nodes: &[Server]) {
    let file = |node: &Server| std::fs::read(node.dir().join("nodes.conf.indexes")).ok();
    wait_until("the definitions to spread", PATIENCE, || {
        nodes.iter().all(|node| file(node) == file(&nodes[0]))
    });
}

fn count(client: &mut Client, index: &str) -> i64 {
    run(client, &format!("FT.SEARCH {index} * LIMIT 0 0")).items()[0].int()
}

fn listed(client: &mut Client) -> Vec<String> {
    run(client, "FT._LIST")
        .items()
        .iter()
        .map(Reply::text)
        .collect()
}

fn info(client: &mut Client, field: &str) -> String {
    let reply = run(client, "FT.INFO docs");
    let pair = reply.items().chunks(2).find(|pair| pair[0].text() == field);
    format!("{:?}", pair.unwrap()[1])
        .trim_matches([':', '"'])
        .to_owned()
}

/// Sixty documents, and a search in the same pipeline.
fn fill(client: &mut Client) {
    let line = |n: usize| {
        format!(
            "HSET k{n} n {n} tag t{} text {}",
            n % 7,
            "red,".repeat(n % 5) + "fox"
        )
    };
    let lines = (0..60)
        .map(line)
        .chain(["FT.SEARCH docs * LIMIT 0 0".into()]);
    let requests: Vec<Vec<String>> = lines
        .map(|line| line.split(' ').map(str::to_owned).collect())
        .collect();
    assert_eq!(client.pipeline(&requests)[60].items()[0].int(), 60);
}

#[test]
fn any_node_answers_as_a_single_server_does() {
    let forwarding = preset::eagledb().option("cluster-routing", "proxy");
    let mut cluster = patient(Cluster::create(vec![forwarding; 3]));
    cluster.add_replica(preset::eagledb(), 0);
    let cluster = patient(cluster);
    let (nodes, single) = (&cluster.nodes, preset::eagledb().start());
    for server in [&nodes[0], &single] {
        spread(nodes, &mut server.client(), CREATE);
        spread(nodes, &mut server.client(), "FT.ALIASADD other docs");
        fill(&mut server.client());
    }
    for line in [
        "FT.SEARCH other red|fox WITHSCORES SORTBY n DESC LIMIT 5 20",
        "FT.AGGREGATE docs red GROUPBY 1 @tag REDUCE AVG 1 @n REDUCE COUNT 0 SORTBY 1 @tag",
        "FT.TAGVALS docs tag",
        "FT.EXPLAIN docs red|fox",
    ] {
        let due = at(&single, line);
        assert_eq!(due.error(), None);
        nodes
            .iter()
            .for_each(|node| assert_eq!(at(node, line), due, "{line}"));
    }
    assert_eq!(info(&mut nodes[3].client(), "num_docs"), "60");

    let mut reply = at(
        &nodes[3],
        "FT.AGGREGATE docs * LOAD 1 @n WITHCURSOR COUNT 9",
    );
    let (mut rows, mut next) = (Vec::new(), nodes.iter().cycle());
    loop {
        rows.extend(
            reply.items()[0].items()[1..]
                .iter()
                .map(|row| row.items()[1].text().parse::<u8>().unwrap()),
        );
        match reply.items()[1].int() {
            0 => break,
            id => reply = at(next.next().unwrap(), &format!("FT.CURSOR READ docs {id}")),
        }
    }
    rows.sort_unstable();
    assert_eq!(rows, Vec::from_iter(0..60));

    let replies =
        nodes[0]
            .client()
            .pipeline(&[vec!["MULTI"], vec!["FT.SEARCH", "docs", "*"], vec!["EXEC"]]);
    assert!(
        replies[2].items()[0]
            .expect_error()
            .contains("slots of other nodes")
    );

    // The user exists on one node only.
    let mut user = nodes[1].client();
    run(&mut user, "ACL SETUSER ann on nopass +@search %R~k1* ~k2*").assert_ok();
    run(&mut user, "AUTH ann x").assert_ok();
    assert_eq!(
        (count(&mut user, "docs"), &*info(&mut user, "num_docs")),
        (22, "22")
    );
    assert!(
        run(&mut user, "FT._SHARD 2 x")
            .expect_error()
            .starts_with("NOPERM")
    );
    spread(nodes, &mut user, "FT.DROPINDEX docs DD");
    assert_eq!(at(&nodes[0], "DBSIZE").int(), 49);
    nodes
        .iter()
        .for_each(|node| assert!(listed(&mut node.client()).is_empty()));
    for command in ["FT._SYNC", "FT._SHARD", "FT._SHARDDEL", "FT._CURSOR"] {
        assert!(
            at(&nodes[0], &format!("{command} 2 {}", "~".repeat(40)))
                .expect_error()
                .contains("malformed")
        );
    }

    let mut reader = Reader::new(&[], &[]);
    ["7000", "7001", "7002"]
        .into_iter()
        .zip(nodes)
        .for_each(|(port, node)| reader.replace(port, node.port()));
    reader.follow(&Page("search-cluster.md").block("search a cluster"));
}

#[test]
fn definitions_reach_nodes_that_were_away_or_are_new() {
    let mut cluster = patient(Cluster::forwarding());
    let mut client = cluster.nodes[0].client();
    spread(&cluster.nodes, &mut client, CREATE);
    spread(&cluster.nodes, &mut client, "FT.CREATE old SCHEMA n TAG");
    assert_eq!(
        at(&cluster.nodes[2], CREATE).expect_error(),
        "Index already exists"
    );
    fill(&mut client);
    cluster.nodes[2].kill9();
    run(&mut client, "CONFIG SET cluster-proxy-timeout 100").assert_ok();
    let error = run(&mut client, "FT.SEARCH docs *").expect_error();
    assert!(
        error.starts_with("CLUSTERDOWN") && error.contains(&cluster.nodes[2].address()),
        "{error}"
    );
    run(&mut client, "CONFIG SET cluster-proxy-timeout 60000").assert_ok();
    for line in [
        "FT.DROPINDEX old",
        "FT.CREATE new SCHEMA n TAG",
        "FT.ALTER docs SCHEMA ADD more TAG",
    ] {
        run(&mut client, line).assert_ok();
    }
    cluster.nodes[2].start();
    spread(&cluster.nodes, &mut cluster.nodes[2].client(), "FT._LIST");
    assert_eq!(listed(&mut cluster.nodes[2].client()), ["docs", "new"]);
    cluster.wait_agreed();
    cluster.add_master(Launch::eagledb());
    let cluster = patient(cluster);
    wait_same_definitions(&cluster.nodes);
    // A node without slots holds no part of an index.
    spread(&cluster.nodes, &mut cluster.nodes[3].client(), "FLUSHALL");
    cluster.move_slot(key_slot(b"k2"), 0, 3);
    for mut client in cluster.nodes.iter().map(Server::client) {
        assert_eq!(listed(&mut client), ["docs", "new"]);
        assert_eq!(
            (count(&mut client, "docs"), count(&mut client, "new")),
            (60, 60)
        );
    }
    spread(&cluster.nodes, &mut cluster.nodes[3].client(), "FLUSHALL");
    cluster
        .nodes
        .iter()
        .for_each(|node| assert!(listed(&mut node.client()).is_empty()));
    for node in &cluster.nodes[..3] {
        spread(&cluster.nodes, &mut client, "FLUSHALL");
        spread(&cluster.nodes, &mut node.client(), CREATE);
        fill(&mut client);
    }
}

#[test]
fn a_key_that_is_on_two_nodes_counts_once() {
    let pair = Pair::of([Launch::eagledb(), Launch::eagledb()]);
    let pair = Pair(patient(pair.0));
    spread(&pair.0.nodes, &mut pair.client(0), CREATE);
    for n in 0..5 {
        pair.at(0, &format!("HSET {{b}}{n} n {n}")).int();
    }
    let check = || {
        for mut client in [pair.client(0), pair.client(1)] {
            assert_eq!(
                (count(&mut client, "docs"), &*info(&mut client, "num_docs")),
                (5, "5")
            );
        }
    };
    pair.begin_and_hold();
    check();
    pair.release();
    assert_eq!((pair.outcome(0), pair.outcome(1)), (Ok(()), Ok(())));
    check();
    pair.0.wait_agreed();
    pair.at(
        0,
        &format!("CLUSTER SETSLOT {SLOT} IMPORTING {}", pair.0.id(1)),
    )
    .assert_ok();
    pair.at(
        1,
        &format!("CLUSTER SETSLOT {SLOT} MIGRATING {}", pair.0.id(0)),
    )
    .assert_ok();
    for rest in ["{b}0 0 60000", "{b}1 0 60000 COPY"] {
        pair.at(
            1,
            &format!("MIGRATE 127.0.0.1 {} {rest}", pair.0.nodes[0].port()),
        )
        .assert_ok();
        check();
    }
    pair.at(0, "FT.DROPINDEX docs DD").assert_ok();
    assert_eq!([0, 1].map(|node| pair.at(node, "DBSIZE").int()), [0, 0]);
}

#[test]
fn namespaces_have_their_own_indexes() {
    let cluster = patient(Cluster::forwarding());
    let inside = |node: usize, name: &str| {
        let mut client = cluster.nodes[node].client();
        client.call(&["CLIENT", "NAMESPACE", name]).assert_ok();
        client
    };
    for name in ["bar", "foo"] {
        spread(&cluster.nodes, &mut inside(1, name), CREATE);
        fill(&mut inside(1, name));
    }
    spread(
        &cluster.nodes,
        &mut cluster.nodes[0].client(),
        "FT.CREATE {bar}:wide SCHEMA n TAG",
    );
    for moves in [false, true] {
        if moves {
            cluster.move_slot(key_slot(b"bar"), 0, 1);
        }
        for mut client in [0, 1, 2].map(|node| inside(node, "bar")) {
            assert_eq!(
                (listed(&mut client), info(&mut client, "index_name")),
                (vec!["docs".into()], "docs".into())
            );
            let lines = [
                "MULTI",
                "HSET new tag rare",
                "FT.SEARCH docs @tag:{rare} NOCONTENT",
                "DEL new",
                "EXEC",
            ];
            let replies = lines.map(|line| run(&mut client, line));
            assert_eq!(format!("{:?}", replies[4]), r#"[:1, [:1, "new"], :1]"#);
            let script = "EVAL return(redis.call('FT.SEARCH','docs','*')[1]) 0";
            assert_eq!(run(&mut client, script).int(), 60);
        }
    }
    spread(&cluster.nodes, &mut inside(0, "bar"), "FLUSHDB");
    assert_eq!(
        listed(&mut cluster.nodes[2].client()),
        ["{bar}:wide", "{foo}:docs"]
    );
    assert_eq!(count(&mut inside(0, "foo"), "docs"), 60);
}

#[test]
fn a_redis_primary_is_refused_by_name() {
    let cluster = Cluster::create(vec![Launch::eagledb(), Launch::eagledb(), Launch::redis()]);
    // A node that is slow to answer is not known to be Redis.
    let error = wait_for("the refusal", PATIENCE, || {
        at(&cluster.nodes[0], "FT._DROPINDEXIFX docs").assert_ok();
        at(&cluster.nodes[0], CREATE).error()
    });
    assert!(
        error.contains(&format!("{} is Redis", cluster.nodes[2].address())),
        "{error}"
    );
    at(
        &cluster.nodes[0],
        "FT.CREATE ours PREFIX 1 {bar} SCHEMA n TAG",
    )
    .assert_ok();
    at(
        &cluster.nodes[0],
        "FT.CREATE theirs PREFIX 1 {foo} SCHEMA n TAG",
    )
    .assert_ok();
    wait_same_definitions(&cluster.nodes[..2]);
    assert_eq!(count(&mut cluster.nodes[1].client(), "ours"), 0);
    assert_eq!(
        at(&cluster.nodes[1], "FT.SEARCH theirs *").expect_error(),
        error
    );
}

#[test]
fn a_node_that_was_reset_shares_no_indexes_with_its_former_cluster() {
    let cluster = patient(Pair::of([Launch::eagledb(), Launch::eagledb()]).0);
    let (stays, leaves) = (&cluster.nodes[0], &cluster.nodes[1]);
    at(stays, CREATE).assert_ok();
    wait_same_definitions(&cluster.nodes);
    at(leaves, "CLUSTER RESET SOFT").assert_ok();
    at(stays, "FT.CREATE later SCHEMA n TAG").assert_ok();
    assert_eq!(listed(&mut leaves.client()), [""; 0]);
}

#[test]
fn an_alias_that_moves_at_another_node_moves_at_a_replica_too() {
    let launch = || Launch::eagledb().option("repl-diskless-sync-delay", "0");
    let nodes = patient(Pair::of([launch(), launch()]).0).nodes;
    // A replica outside the cluster has only the definitions that its primary replicates.
    let replica = launch().start();
    follow(&replica, &nodes[1]);
    let change = |line: &str| spread(&nodes, &mut nodes[0].client(), line);
    change("FT.CREATE a SCHEMA n TAG");
    change("FT.CREATE b SCHEMA n TAG");
    // A node changes its indexes in the order of their names, so the alias moves in both directions.
    for (round, index) in ["a", "b", "a"].into_iter().enumerate() {
        change(&format!("FT.ALIASUPDATE alias {index}"));
        change(&format!("FT.CREATE marker{round} SCHEMA n TAG"));
        wait_until("the replica to have the changes", PATIENCE, || {
            listed(&mut replica.client()).len() == 3 + round
        });
        assert_eq!(at(&replica, "FT.INFO alias").items()[1].text(), index);
    }
}

#[test]
fn skipinitialscan_and_temporary_hold_on_all_nodes() {
    let cluster = patient(Cluster::forwarding());
    let (nodes, client) = (&cluster.nodes, &mut cluster.nodes[0].client());
    for n in 0..20 {
        run(client, &format!("HSET k{n} n {n}")).int();
    }
    spread(
        nodes,
        client,
        "FT.CREATE docs SKIPINITIALSCAN SCHEMA n NUMERIC",
    );
    for n in 15..30 {
        run(client, &format!("HSET k{n} n {n}")).int();
    }
    assert_eq!(count(client, "docs"), 15);
    spread(nodes, client, "FT.DROPINDEX docs DD");
    assert_eq!(run(client, "DBSIZE").int(), 15);

    // Only the last node is asked, and another one decides when the time is up.
    let asking = &mut nodes[2].client();
    spread(
        nodes,
        client,
        "FT.CREATE used TEMPORARY 3 PREFIX 1 k1 SCHEMA n NUMERIC",
    );
    run(
        client,
        "FT.CREATE idle TEMPORARY 4 PREFIX 2 k2 k3 SCHEMA n NUMERIC",
    )
    .assert_ok();
    wait_until("the idle index to be dropped", PATIENCE, || {
        assert_eq!(count(asking, "used"), 6);
        nodes
            .iter()
            .all(|node| listed(&mut node.client()) == ["used"])
    });
    assert_eq!(run(client, "DBSIZE").int(), 13);
}

#[test]
fn a_temporary_index_stays_while_any_node_uses_its_documents() {
    let mut cluster = patient(Cluster::forwarding());
    let replica = cluster.add_replica(Launch::eagledb(), 2);
    let (nodes, client) = (&cluster.nodes, &mut cluster.nodes[0].client());
    // The first node decides when the time is up, and the third has the keys.
    let uses = [
        (2, "FT.ADD add add{foo} 1 REPLACE FIELDS n 1"),
        (2, "FT.DEL del none{foo}"),
        (2, "FT.GET get get{foo}"),
        (replica, "FT.GET read read{foo}"),
    ];
    let mut users = uses.map(|(node, line)| (nodes[node].client(), line));
    run(&mut users[3].0, "READONLY").assert_ok();
    let used = ["add", "del", "get", "read"];
    for (name, seconds) in used.map(|name| (name, 4)).into_iter().chain([("idle", 6)]) {
        assert_eq!(run(client, &format!("HSET {name}{{foo}} n 1")).int(), 1);
        let create =
            format!("FT.CREATE {name} TEMPORARY {seconds} PREFIX 1 {name} SCHEMA n NUMERIC");
        spread(nodes, client, &create);
    }
    wait_until("the replica to have the indexes", PATIENCE, || {
        listed(&mut nodes[replica].client()).contains(&"read".to_owned())
    });
    wait_until("the idle index to be dropped", PATIENCE, || {
        for (user, line) in &mut users {
            assert_eq!(run(user, line).error(), None, "{line}");
        }
        listed(client) == used
    });
    assert_eq!(run(client, "DBSIZE").int(), 4);
    wait_until("the others to be dropped without use", PATIENCE, || {
        listed(client).is_empty()
    });
}

#[test]
fn a_change_among_many_indexes_is_appended_to_their_file() {
    let mut cluster = patient(Cluster::forwarding());
    let client = &mut cluster.nodes[0].client();
    let lines = (0..300).map(|n| format!("FT.CREATE i{n} PREFIX 1 {n}: SCHEMA t TAG"));
    run(client, "MULTI").assert_ok();
    lines.for_each(|line| assert_eq!(run(client, &line).error(), None));
    run(client, "EXEC").assert_no_error();
    wait_until("the definitions to spread", PATIENCE, || {
        cluster
            .nodes
            .iter()
            .all(|node| listed(&mut node.client()).len() == 300)
    });
    // This also waits until the earlier changes are stored.
    run(client, "FT.DROPINDEX i0").assert_ok();
    let path = cluster.nodes[1].dir().join("nodes.conf.indexes");
    let before = std::fs::read(&path).unwrap();
    run(client, "FT.ALIASADD alias i7").assert_ok();
    wait_until("the file to change", PATIENCE, || {
        std::fs::read(&path).unwrap() != before
    });
    assert!(std::fs::read(&path).unwrap().starts_with(&before));
    cluster.nodes[1].kill9();
    cluster.nodes[1].start();
    cluster.wait_agreed();
    run(client, "HSET 7:key t x").int();
    assert_eq!(count(&mut cluster.nodes[1].client(), "alias"), 1);
}

#[test]
fn documents_and_suggestions_are_reached_from_any_node_and_move_with_their_slots() {
    let cluster = patient(Cluster::forwarding());
    let client = &mut cluster.nodes[0].client();
    spread(&cluster.nodes, client, CREATE);
    // The keys are on the second, the third and the first node.
    for (key, n) in [("c", 1), ("a", 2), ("b", 3)] {
        spread(
            &cluster.nodes,
            client,
            &format!("FT.ADD docs {key} 0.5 FIELDS n {n}"),
        );
    }
    assert_eq!(run(client, "FT.SUGADD {a}s hello 1").int(), 1);
    let slot = key_slot(b"a");
    moves::begin(&mut cluster.nodes[2].client(), (slot, slot), &cluster.id(1)).assert_ok();
    moves::wait_state(&cluster.nodes[2], "success");
    for node in &cluster.nodes {
        let shown = |line| format!("{:?}", at(node, line)).replace('"', "");
        assert_eq!(
            shown("FT.MGET docs c a x b"),
            "[[n, 1], [n, 2], $-1, [n, 3]]"
        );
        assert_eq!(
            shown("FT.SEARCH docs @n==2 WITHSCORES SCORER DOCSCORE NOCONTENT DIALECT 2"),
            "[:1, a, 0.5]"
        );
        assert_eq!(shown("FT.SUGGET {a}s he"), "[hello]");
    }
    assert_eq!(run(client, "FT.DEL docs a").int(), 1);
    assert_eq!(count(client, "docs"), 2);
}

#[test]
fn shards_follow_the_directives_of_the_clients_node() {
    let cluster = patient(Cluster::forwarding());
    let client = &mut cluster.nodes[0].client();
    spread(&cluster.nodes, client, CREATE);
    for (key, word) in [("{a}1", "xa"), ("{a}2", "xb")] {
        run(client, &format!("HSET {key} text {word}")).int();
    }
    run(
        client,
        "CONFIG SET search-min-prefix 1 search-max-prefix-expansions 1",
    )
    .assert_ok();
    assert_eq!(run(client, "FT.SEARCH docs x*").items()[0].int(), 1);
    run(client, "HELLO 3").assert_no_error();
    let reply = format!("{:?}", run(client, "FT.SEARCH docs x*"));
    assert!(reply.contains("Max prefix expansions"), "{reply}");
}
