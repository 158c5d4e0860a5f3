//! A primary that returns with less data does not overwrite a replica that has more.

use crate::lossless::{
    NEVER_MS, PRIMARY, REPLICA, has_record, serve, served, shard_of, shard_with_witness, state,
};
use eagledb_tests::damage::{PoolImage, flip_text};
use eagledb_tests::replicas::{LONG, follow, wait_linked};
use eagledb_tests::{
    Client, Cluster, Kind, Launch, Reply, Server, admin, binary, tool, wait_for, wait_until,
};
use rustix::process::Signal;

/// A cluster in which no node is ever marked as failed. The primaries come first.
pub fn cluster(launch: Launch, shards: usize, replicas: usize) -> Vec<Server> {
    let launch = launch
        .cluster_node(NEVER_MS)
        .option("repl-diskless-sync-delay", "0");
    let mut nodes: Vec<Server> = (0..shards * (1 + replicas))
        .map(|_| launch.clone().start())
        .collect();
    let addresses: Vec<String> = nodes.iter().map(Server::address).collect();
    let line = format!(
        "cluster create {} --replicas {replicas} --yes",
        addresses.join(" ")
    );
    admin::run(&line.split(' ').collect::<Vec<_>>()).success();
    wait_until("the cluster to be up", LONG, || {
        nodes
            .iter()
            .all(|node| node.client().cluster_info("cluster_state") == "ok")
    });
    nodes.sort_by_cached_key(|node| node.client().info("role"));
    nodes
}

/// The first reply of any node that is neither a redirection nor a refusal.
pub fn served_by_any(nodes: &[Server], command: &[&str]) -> Reply {
    wait_for("a node to serve", LONG, || {
        // Skip nodes that refuse the connection: a node that repairs its pool stops listening for a moment.
        let clients = nodes.iter().flat_map(|node| Client::connect(node.port()));
        let mut replies = clients.flat_map(|mut client| client.try_call(command));
        replies.find(|reply| reply.error().is_none())
    })
}

/// Sets `bar` at the primary and its replica.
pub fn write(primary: &Server, value: &str) {
    serve(primary, &["GET", "bar"]);
    let mut client = primary.client();
    client.call(&["SET", "bar", value]).assert_ok();
    assert!(client.call(&["WAIT", "1", "0"]).int() >= 1);
}

pub fn cut_power(node: &mut Server) {
    node.kill9();
    std::fs::remove_file(node.dir().join("eagle.pool")).unwrap();
}

pub fn value(nodes: &[Server]) -> String {
    served_by_any(nodes, &["GET", "bar"]).text()
}

#[test]
fn a_primary_hands_over_and_remembers_its_loss_through_a_restart() {
    let mut nodes = cluster(Launch::eagledb(), 1, 1);
    write(&nodes[PRIMARY], "kept");
    cut_power(&mut nodes[PRIMARY]);
    nodes[REPLICA].kill9();
    nodes[PRIMARY].start();
    nodes[PRIMARY].kill9();
    nodes.iter_mut().for_each(Server::start);
    assert_eq!(value(&nodes), "kept");
    wait_until("the primary to have the key again", LONG, || {
        nodes[PRIMARY].client().call(&["DBSIZE"]) == Reply::Int(1)
    });
}

#[test]
fn a_primary_whose_append_only_file_lacks_the_last_writes_hands_over() {
    let mut nodes = cluster(Launch::eagledb().option("appendonly", "yes"), 1, 1);
    write(&nodes[PRIMARY], "old");
    let file = nodes[PRIMARY]
        .dir()
        .join("appendonlydir/appendonly.aof.1.incr.aof");
    let synced = wait_for("the file to have the write", LONG, || {
        std::fs::read_to_string(&file)
            .ok()
            .filter(|text| text.contains("old"))
    });
    write(&nodes[PRIMARY], "new");
    cut_power(&mut nodes[PRIMARY]);
    std::fs::write(file, synced).unwrap();
    nodes[PRIMARY].start();
    assert_eq!(value(&nodes), "new");
}

pub fn fsyncing(launch: Launch) -> Launch {
    launch
        .option("appendonly", "yes")
        .option("appendfsync", "always")
}

/// Checks that the nodes compare their copies when the primary's disk has lost bytes that were already fsynced. The three cases lose a part
/// of the last write, all of the last write, and the whole file.
fn assert_fsynced_files_are_compared(shard: impl Fn() -> Vec<Server>) {
    for (kept_share, is_replica_cut_too) in [(0.5, false), (0.0, true), (-1e3, false)] {
        let mut nodes = shard();
        write(&nodes[PRIMARY], "old");
        let folder = nodes[PRIMARY].dir().join("appendonlydir");
        let file = folder.join("appendonly.aof.1.incr.aof");
        let before = file.metadata().unwrap().len() as f64;
        write(&nodes[PRIMARY], "new");
        wait_until("the nodes to rely on their files", LONG, || {
            !nodes[PRIMARY].is_started_with("cluster-lossless")
                || nodes[..2].iter().all(claims_fsynced_files)
        });
        cut_power(&mut nodes[PRIMARY]);
        let file = std::fs::File::options().write(true).open(file).unwrap();
        let added = file.metadata().unwrap().len() as f64 - before;
        file.set_len((before + added * kept_share) as u64).unwrap();
        if is_replica_cut_too {
            let folder = nodes[REPLICA].dir().join("appendonlydir");
            wait_until("the replica's files to have the write", LONG, || {
                let log = nodes[REPLICA]
                    .client()
                    .call(&["INFO", "persistence"])
                    .text();
                let files = folder.read_dir().unwrap().flatten();
                let mut contents = files.flat_map(|file| std::fs::read(file.path()));
                log.contains("aof_rewrite_in_progress:0")
                    && contents.any(|bytes| bytes.windows(3).any(|text| text == b"new"))
            });
            cut_power(&mut nodes[REPLICA]);
            nodes[REPLICA].start();
        }
        nodes[PRIMARY].start();
        assert_eq!(value(&nodes), "new", "{kept_share}");
    }
}

#[test]
fn a_primary_whose_fsynced_file_has_lost_its_end_hands_over() {
    assert_fsynced_files_are_compared(|| cluster(fsyncing(Launch::eagledb()), 1, 1));
}

#[test]
fn a_lossless_primary_whose_fsynced_file_has_lost_its_end_hands_over() {
    assert_fsynced_files_are_compared(|| shard_of("yes", |_, launch| fsyncing(launch)));
}

#[test]
fn fsynced_files_win_over_a_replica_that_was_late_also_after_a_second_power_cut() {
    let mut nodes = cluster(fsyncing(Launch::eagledb()), 1, 1);
    write(&nodes[PRIMARY], &"old".repeat(1000));
    nodes[REPLICA].kill9();
    serve(&nodes[PRIMARY], &["SET", "bar", "newer"]);
    cut_power(&mut nodes[PRIMARY]);
    nodes[PRIMARY].set_option("cluster-node-timeout", "300");
    nodes[PRIMARY].start();
    serve(&nodes[PRIMARY], &["SET", "bar", "newest"]);
    serve(&nodes[PRIMARY], &["BGREWRITEAOF"]);
    wait_until("the rewrite to end", LONG, || {
        nodes[PRIMARY].client().info("aof_rewrite_in_progress") == "0"
    });
    cut_power(&mut nodes[PRIMARY]);
    nodes[PRIMARY].set_option("cluster-node-timeout", &NEVER_MS.to_string());
    nodes[REPLICA].start();
    nodes[PRIMARY].start();
    assert_eq!(value(&nodes), "newest");
}

#[test]
fn a_lossless_primary_goes_on_with_intact_fsynced_files() {
    let mut nodes = shard_of("yes", |_, launch| fsyncing(launch));
    write(&nodes[PRIMARY], "kept");
    wait_until("the primary to rely on its files", LONG, || {
        claims_fsynced_files(&nodes[PRIMARY])
    });
    nodes[..2].iter_mut().for_each(cut_power);
    // Delete the replica's append-only files, so that it has no data at all after the power cut.
    std::fs::remove_dir_all(nodes[REPLICA].dir().join("appendonlydir")).unwrap();
    nodes[..2].iter_mut().for_each(Server::start);
    assert_eq!(value(&nodes), "kept");
    assert_eq!(state(&nodes[PRIMARY]), "serving");
    assert!(!nodes[PRIMARY].log().contains("may be lost"));
}

/// Returns a shard whose replica is stopped and has one flipped bit in its pool. The bit is in a value other than `bar`, and not at the end
/// of the replication backlog.
fn with_damaged_replica() -> Vec<Server> {
    let mut nodes = cluster(Launch::eagledb(), 1, 1);
    let padding = "-".repeat(100_000);
    let wide = format!("{padding}the-damaged-value{padding}");
    serve(&nodes[PRIMARY], &["SET", "wide", &wide]);
    write(&nodes[PRIMARY], "kept");
    assert!(nodes[REPLICA].stop().success());
    flip_text(
        &nodes[REPLICA].dir().join("eagle.pool"),
        "the-damaged-value",
    );
    nodes
}

pub fn wait_logged(node: &Server, line: &str) {
    wait_until(line, LONG, || node.log().contains(line));
}

pub fn claims_fsynced_files(node: &Server) -> bool {
    let file = std::fs::read_to_string(node.dir().join("nodes.conf")).unwrap();
    let standing = file
        .split_once(" standing ")
        .map(|(_, rest)| rest.split(' ').next());
    standing
        .flatten()
        .is_some_and(|it| it.trim_end().ends_with("/1"))
}

#[test]
fn a_node_never_claims_files_that_lack_an_acknowledged_write() {
    let nodes = shard_of("yes", |_, launch| fsyncing(launch));
    let (primary, replica) = (&nodes[PRIMARY], &nodes[REPLICA]);
    let set = |node: &Server, name, value| {
        node.client()
            .call(&["CONFIG", "SET", name, value])
            .assert_ok()
    };
    let wait_claim = |node| wait_until("the claim", LONG, || claims_fsynced_files(node));
    for number in 0..100 {
        serve(primary, &["SET", &number.to_string(), "v"]);
    }
    // Slow down the primary, so that the replica checks its files several times during the synchronisation. Slow down the replica, so that
    // it never finishes a new base for its append-only files afterwards.
    set(primary, "rdb-key-save-delay", "25000");
    set(replica, "rdb-key-save-delay", "100000000");
    wait_claim(replica);
    let syncs = primary.client().info("sync_full");
    primary
        .client()
        .call(&["DEBUG", "CHANGE-REPL-ID"])
        .assert_ok();
    serve(primary, &["CLIENT", "KILL", "TYPE", "replica"]);
    wait_until("a full synchronisation", LONG, || {
        primary.client().info("sync_full") != syncs
    });
    wait_linked(replica);
    assert!(!claims_fsynced_files(replica));

    wait_claim(primary);
    set(primary, "appendfsync", "everysec");
    assert!(!claims_fsynced_files(primary));
}

#[test]
fn a_member_with_more_takes_over_from_shortened_files_even_if_it_has_no_fsynced_ones() {
    let mut nodes = shard_of("yes", |role, launch| match role {
        PRIMARY => fsyncing(launch),
        _ => launch.option("save", "3600 1"),
    });
    write(&nodes[PRIMARY], "old");
    write(&nodes[PRIMARY], "new");
    serve(&nodes[REPLICA], &["SAVE"]);
    wait_until("the claim", LONG, || claims_fsynced_files(&nodes[PRIMARY]));
    nodes[..2].iter_mut().for_each(cut_power);
    let file = nodes[PRIMARY]
        .dir()
        .join("appendonlydir/appendonly.aof.1.incr.aof");
    std::fs::write(file, "").unwrap();
    nodes[..2].iter_mut().for_each(Server::start);
    assert_eq!(value(&nodes), "new");
}

#[test]
fn a_deposed_primary_does_not_win_by_writes_that_its_successor_never_had() {
    let mut nodes = cluster(fsyncing(Launch::eagledb()), 1, 2);
    write(&nodes[PRIMARY], "old");
    nodes[1..].iter().for_each(wait_linked);
    nodes[1..].iter_mut().for_each(Server::kill9);
    serve(&nodes[PRIMARY], &["SET", "bar", &"abandoned".repeat(2000)]);
    cut_power(&mut nodes[PRIMARY]);
    nodes[1..].iter_mut().for_each(Server::start);
    serve(&nodes[REPLICA], &["CLUSTER", "FAILOVER", "TAKEOVER"]);
    write(&nodes[REPLICA], "new");
    let replicas = |node: &Server| {
        let id = node.client().call(&["CLUSTER", "MYID"]).text();
        node.client()
            .call(&["CLUSTER", "REPLICAS", &id])
            .items()
            .len()
    };
    wait_until("the other replica to follow", LONG, || {
        replicas(&nodes[REPLICA]) == 1
    });
    nodes[1..].iter_mut().for_each(cut_power);
    // Start only the old primary and its successor. The successor is then still waiting for its other replica when the old primary answers.
    nodes[..2].iter_mut().for_each(Server::start);
    wait_until("the deposed primary to follow", LONG, || {
        replicas(&nodes[REPLICA]) == 2
    });
    nodes[2].start();
    assert_eq!(value(&nodes), "new");
}

#[test]
fn nor_does_it_after_a_second_failover() {
    let mut nodes = cluster(Launch::eagledb(), 1, 2);
    write(&nodes[PRIMARY], "old");
    nodes[1..].iter().for_each(wait_linked);
    nodes[1..].iter_mut().for_each(Server::kill9);
    serve(&nodes[PRIMARY], &["SET", "bar", &"abandoned".repeat(2000)]);
    nodes[PRIMARY].kill9();
    nodes[1..].iter_mut().for_each(Server::start);
    for (heir, other) in [(1, 2), (2, 1)] {
        serve(&nodes[heir], &["CLUSTER", "FAILOVER", "TAKEOVER"]);
        wait_until("the other node to follow", LONG, || {
            nodes[other].client().call(&["ROLE"]).items().get(2)
                == Some(&Reply::Int(nodes[heir].port().into()))
        });
        write(&nodes[heir], "new");
        if heir == 1 {
            serve(&nodes[other], &["SAVE"]);
            write(&nodes[heir], "new");
        }
    }
    // Cut the power. The only data that survive are in the snapshot from before the second failover.
    nodes[1..].iter_mut().for_each(cut_power);
    nodes[2].start();
    nodes[PRIMARY].start();
    let id = nodes[2].client().call(&["CLUSTER", "MYID"]).text();
    wait_until("the deposed primary to follow", LONG, || {
        served(&nodes[2], &["CLUSTER", "REPLICAS", &id])
            .items()
            .len()
            == 2
    });
    nodes[1].start();
    assert_eq!(value(&nodes), "new");
}

#[test]
fn a_replica_does_not_win_with_the_data_of_its_former_shard() {
    let mut nodes = cluster(fsyncing(Launch::eagledb()), 2, 1);
    let has_bar = |node: &Server| node.client().call(&["GET", "bar"]).error().is_none();
    nodes[..2].sort_by_cached_key(|node| !has_bar(node));
    write(&nodes[0], "kept");
    let mut client = nodes[1].client();
    client
        .call(&["SET", "foo", &"other".repeat(4000)])
        .assert_ok();
    assert_eq!(client.call(&["WAITAOF", "0", "1", "0"]).items()[1].int(), 1);
    let port = nodes[1].port().to_string();
    nodes[2..].sort_by_cached_key(|node| node.client().info("master_port") != port);
    serve(
        &nodes[0],
        &["CONFIG", "SET", "repl-diskless-sync-delay", "1000"],
    );
    let id = served(&nodes[0], &["CLUSTER", "MYID"]).text();
    serve(&nodes[2], &["CLUSTER", "REPLICATE", &id]);
    wait_until("the primary to know both replicas", LONG, || {
        served(&nodes[0], &["CLUSTER", "REPLICAS", &id])
            .items()
            .len()
            == 2
    });
    for place in [0, 2] {
        cut_power(&mut nodes[place]);
    }
    for place in [2, 0] {
        nodes[place].start();
    }
    assert_eq!(value(&nodes), "kept");
}

#[test]
fn nor_does_a_replica_by_writes_that_its_primary_went_on_without() {
    let mut nodes = cluster(fsyncing(Launch::eagledb()), 1, 1);
    write(&nodes[PRIMARY], "old");
    let file = nodes[PRIMARY]
        .dir()
        .join("appendonlydir/appendonly.aof.1.incr.aof");
    let shorter = std::fs::read(&file).unwrap();
    write(&nodes[PRIMARY], &"abandoned".repeat(2000));
    nodes.iter_mut().for_each(cut_power);
    std::fs::write(&file, shorter).unwrap();
    nodes[PRIMARY].set_option("cluster-node-timeout", "300");
    nodes[PRIMARY].start();
    serve(&nodes[PRIMARY], &["SET", "bar", "new"]);
    cut_power(&mut nodes[PRIMARY]);
    nodes[PRIMARY].set_option("cluster-node-timeout", &NEVER_MS.to_string());
    nodes[REPLICA].start();
    nodes[PRIMARY].start();
    assert_eq!(value(&nodes), "new");
}

#[test]
fn a_gap_between_two_files_is_refused() {
    let mut nodes = cluster(fsyncing(Launch::eagledb()), 1, 1);
    let node = &mut nodes[PRIMARY];
    write(node, "old");
    let folder = node.dir().join("appendonlydir");
    let file = folder.join("appendonly.aof.1.incr.aof");
    let shorter = std::fs::read(&file).unwrap();
    write(node, "new");
    serve(node, &["CONFIG", "SET", "rdb-key-save-delay", "100000000"]);
    serve(node, &["BGREWRITEAOF"]);
    wait_until("a write in the second file", LONG, || {
        write(node, "newest");
        let second = std::fs::read_to_string(folder.join("appendonly.aof.2.incr.aof"));
        second.is_ok_and(|text| text.contains("newest"))
    });
    cut_power(node);
    let whole = std::fs::read(&file).unwrap();
    std::fs::write(&file, shorter).unwrap();
    let (dir, port) = (node.dir().display().to_string(), node.port().to_string());
    let line = [
        "--dir",
        &dir,
        "--port",
        &port,
        "--appendonly",
        "yes",
        "--cluster-enabled",
        "yes",
    ];
    let refusal = tool::run(binary::eagledb(), &line, "", LONG).failure();
    assert!(
        refusal.contains("are missing before the append only file"),
        "{refusal}"
    );
    std::fs::write(&file, whole).unwrap();
    node.start();
    assert_eq!(value(&nodes), "newest");
}

pub fn last_file(node: &Server) -> std::path::PathBuf {
    let folder = node.dir().join("appendonlydir");
    let manifest = std::fs::read_to_string(folder.join("appendonly.aof.manifest")).unwrap();
    folder.join(manifest.lines().last().unwrap().split(' ').nth(1).unwrap())
}

#[test]
fn of_two_members_that_have_loaded_their_files_the_one_with_more_takes_over() {
    for shorter in [1, 2] {
        let launch = fsyncing(Launch::eagledb()).option("cluster-lossless", "yes");
        let mut nodes = cluster(
            launch.option("cluster-lossless-timeout", &NEVER_MS.to_string()),
            1,
            2,
        );
        wait_until("three copies", LONG, || {
            let copies = nodes[PRIMARY]
                .client()
                .cluster_info("cluster_lossless_copies");
            copies == "3" && nodes.iter().all(claims_fsynced_files)
        });
        let mut ends = Vec::new();
        for (place, text) in [(PRIMARY, "old"), (shorter, "newer")] {
            serve(&nodes[PRIMARY], &["SET", "bar", text]);
            let file = last_file(&nodes[place]);
            ends.push((std::fs::read(&file).unwrap(), file));
        }
        serve(&nodes[PRIMARY], &["SET", "bar", "newest"]);
        nodes.iter().for_each(|node| node.signal(Signal::STOP));
        nodes.iter_mut().for_each(cut_power);
        for (bytes, file) in ends {
            std::fs::write(file, bytes).unwrap();
        }
        for place in [PRIMARY, shorter, 3 - shorter] {
            nodes[place].start();
        }
        assert_eq!(value(&nodes), "newest");
    }
}

#[test]
fn a_damaged_replica_keeps_its_keys_from_a_primary_that_returns_empty() {
    let mut nodes = with_damaged_replica();
    cut_power(&mut nodes[PRIMARY]);
    nodes[REPLICA].start();
    wait_logged(&nodes[REPLICA], "Bytes on the disk have changed");
    nodes[PRIMARY].start();
    assert_eq!(value(&nodes), "kept");
}

#[test]
fn so_does_a_replica_that_has_begun_its_repair() {
    let mut nodes = with_damaged_replica();
    let delay = ["CONFIG", "SET", "rdb-key-save-delay", "100000000"];
    nodes[PRIMARY].client().call(&delay).assert_ok();
    nodes[REPLICA].start();
    wait_until("the new pool to wait for its data", LONG, || {
        let log = nodes[REPLICA].log();
        let restart = log.split_once("restarts with a new pool");
        restart.is_some_and(|(_, later)| later.contains("Ready to accept"))
    });
    cut_power(&mut nodes[PRIMARY]);
    nodes[PRIMARY].start();
    assert_eq!(value(&nodes), "kept");
}

#[test]
fn an_empty_primary_waits_for_a_decision_if_the_pool_of_its_replica_cannot_be_opened() {
    let mut nodes = with_damaged_replica();
    cut_power(&mut nodes[PRIMARY]);
    let pool = nodes[REPLICA].dir().join("eagle.pool");
    let at = PoolImage::read(&pool).places_of("kept")[0];
    let pool = std::fs::File::options().write(true).open(pool);
    pool.unwrap().set_len(at).unwrap();
    nodes.iter_mut().rev().for_each(Server::start);
    wait_logged(&nodes[PRIMARY], "has more data than this primary");
    let mut primary = nodes[PRIMARY].client();
    assert!(primary.call(&["GET", "bar"]).error().is_some());
    wait_until("health to be critical", LONG, || {
        primary.info("health_status") == "critical"
    });
    let id = nodes[REPLICA].client().call(&["CLUSTER", "MYID"]).text();
    primary.call(&["CLUSTER", "FORGET", &id]).assert_ok();
    assert!(served(&nodes[PRIMARY], &["GET", "bar"]).is_nil());
}

#[test]
fn a_redis_replica_takes_over_too() {
    let mut cluster = Cluster::of(&[Kind::EagleDb; 3]);
    let replica = cluster.add_replica(Launch::redis(), PRIMARY);
    wait_linked(&cluster.nodes[replica]);
    write(&cluster.nodes[PRIMARY], "kept");
    cut_power(&mut cluster.nodes[PRIMARY]);
    cluster.nodes[PRIMARY].start();
    assert_eq!(value(&cluster.nodes), "kept");
}

fn assert_later_snapshot_wins(mut nodes: Vec<Server>) {
    for (earlier, later) in [(REPLICA, PRIMARY), (PRIMARY, REPLICA)] {
        let new = format!("of node {later}");
        write(&nodes[PRIMARY], "old");
        serve(&nodes[earlier], &["SAVE"]);
        write(&nodes[PRIMARY], &new);
        serve(&nodes[later], &["SAVE"]);
        let is_known = |node: &Server| {
            !node
                .client()
                .call(&["CLUSTER", "INFO"])
                .text()
                .contains("copies:1")
        };
        wait_until("the replica to count", LONG, || nodes.iter().all(is_known));
        nodes[..2].iter_mut().for_each(cut_power);
        nodes[..2].iter_mut().for_each(Server::start);
        assert_eq!(value(&nodes), new);
    }
}

#[test]
fn after_a_power_cut_of_the_shard_the_later_snapshot_wins() {
    assert_later_snapshot_wins(cluster(Launch::eagledb(), 1, 1));
}

#[test]
fn after_a_power_cut_of_a_lossless_shard_the_later_snapshot_wins() {
    assert_later_snapshot_wins(shard_with_witness("yes"));
}

#[test]
fn a_primary_goes_on_if_its_replica_stays_away() {
    let mut nodes = cluster(Launch::eagledb(), 1, 1);
    nodes.iter_mut().for_each(cut_power);
    nodes[PRIMARY].set_option("cluster-node-timeout", "300");
    nodes[PRIMARY].start();
    assert!(served(&nodes[PRIMARY], &["GET", "bar"]).is_nil());
}

#[test]
fn a_snapshot_that_an_administrator_has_put_beside_the_pool_wins() {
    let mut nodes = cluster(Launch::eagledb(), 1, 1);
    write(&nodes[PRIMARY], "old");
    serve(&nodes[REPLICA], &["SAVE"]);
    write(&nodes[PRIMARY], "mistake");
    nodes[PRIMARY].kill9();
    let [from, to] = [REPLICA, PRIMARY].map(|node| nodes[node].dir().join("dump.rdb"));
    std::fs::copy(from, to).unwrap();
    nodes[PRIMARY].start();
    assert_eq!(value(&nodes), "old");
}

fn value_after_power_cut(nodes: &mut [Server]) -> String {
    nodes.iter_mut().for_each(cut_power);
    nodes.iter_mut().for_each(Server::start);
    value(nodes)
}

#[test]
fn keys_that_expire_in_a_snapshot_do_not_make_it_later() {
    let mut nodes = cluster(Launch::eagledb(), 1, 1);
    write(&nodes[PRIMARY], "old");
    serve(&nodes[PRIMARY], &["DEBUG", "SET-ACTIVE-EXPIRE", "0"]);
    serve(&nodes[PRIMARY], &["SET", &"k".repeat(9000), "v", "PX", "1"]);
    serve(&nodes[PRIMARY], &["SAVE"]);
    write(&nodes[PRIMARY], "new");
    serve(&nodes[REPLICA], &["SAVE"]);
    assert_eq!(value_after_power_cut(&mut nodes), "new");
}

#[test]
fn an_elected_replica_compares_its_files_with_those_of_the_other() {
    for is_shortened in [true, false] {
        let launch = fsyncing(Launch::eagledb())
            .option("cluster-lossless", "yes")
            .option("cluster-lossless-timeout", &NEVER_MS.to_string())
            .option("cluster-replicas-vote", "yes");
        let mut nodes = cluster(launch, 1, 2);
        wait_until("three copies", LONG, || {
            nodes
                .iter()
                .all(|node| claims_fsynced_files(node) && has_record(node, 3))
        });
        serve(&nodes[PRIMARY], &["SET", "bar", "old"]);
        let file = last_file(&nodes[REPLICA]);
        let shorter = std::fs::read(&file).unwrap();
        serve(&nodes[PRIMARY], &["SET", "bar", "new"]);
        nodes.iter().for_each(|node| node.signal(Signal::STOP));
        nodes.iter_mut().for_each(cut_power);
        if is_shortened {
            std::fs::write(file, shorter).unwrap();
        }
        nodes[2].set_option("cluster-replica-no-failover", "yes");
        for node in &mut nodes[1..] {
            node.set_option("cluster-node-timeout", "3000");
            node.start();
        }
        assert_eq!(value(&nodes[1..]), "new");
    }
}

#[test]
fn an_elected_replica_waits_for_the_other_through_a_second_power_cut() {
    let mut nodes = cluster(
        Launch::eagledb().option("cluster-replicas-vote", "yes"),
        1,
        4,
    );
    nodes[1..].iter().for_each(wait_linked);
    for (place, text) in [(1, "old"), (2, "new")] {
        serve(&nodes[PRIMARY], &["GET", "bar"]);
        let mut client = nodes[PRIMARY].client();
        client.call(&["SET", "bar", text]).assert_ok();
        assert_eq!(client.call(&["WAIT", "4", "0"]).int(), 4);
        serve(&nodes[place], &["SAVE"]);
    }
    nodes.iter_mut().for_each(cut_power);
    // Start and kill the replica once, so that it has a pool at its next start. Without lossless failover, a replica that has loaded files
    // instead of its pool takes no part in an election.
    nodes[1].set_option("cluster-replica-validity-factor", "0");
    nodes[1].start();
    nodes[1].kill9();
    let set_timeout = |node: &Server, ms: u32| {
        let ms = ms.to_string();
        serve(node, &["CONFIG", "SET", "cluster-node-timeout", &ms]);
    };
    for place in [3, 4, 1] {
        nodes[place].start();
        set_timeout(&nodes[place], 5000);
    }
    wait_logged(&nodes[1], "Failover election won");
    for place in [1, 3, 4] {
        set_timeout(&nodes[place], NEVER_MS);
    }
    cut_power(&mut nodes[1]);
    // The better replica starts first. It is marked as failed, so the primary waits only two seconds for it.
    nodes[2].start();
    nodes[1].start();
    assert_eq!(value(&nodes[1..]), "new");
}

#[test]
fn no_stale_copy_replaces_a_pool_that_cannot_be_opened() {
    let mut nodes = cluster(Launch::eagledb(), 1, 2);
    nodes[1..].iter().for_each(wait_linked);
    write(&nodes[PRIMARY], "old");
    serve(&nodes[PRIMARY], &["SAVE"]);
    nodes[2].kill9();
    write(&nodes[PRIMARY], "newest");
    serve(&nodes[REPLICA], &["SAVE"]);
    nodes[REPLICA].kill9();
    cut_power(&mut nodes[PRIMARY]);
    let pool = nodes[REPLICA].dir().join("eagle.pool");
    let at = PoolImage::read(&pool).places_of("newest")[0];
    let file = std::fs::File::options().write(true).open(&pool);
    file.unwrap().set_len(at).unwrap();
    nodes.iter_mut().rev().for_each(Server::start);
    wait_until("the primary to stop", LONG, || {
        for node in &nodes {
            assert!(node.client().call(&["GET", "bar"]).error().is_some());
        }
        nodes[PRIMARY].log().contains("cannot open its pool")
    });
    // Follow the advice in the primary's log, and stop the replica. Then restart the primary.
    assert!(nodes[REPLICA].stop().success());
    nodes[PRIMARY].kill9();
    nodes[PRIMARY].start();
    wait_until("the primary to stop again", LONG, || {
        assert!(nodes[2].client().call(&["GET", "bar"]).error().is_some());
        nodes[PRIMARY]
            .log_since_start()
            .contains("cannot open its pool")
    });
    std::fs::remove_file(pool).unwrap();
    nodes[REPLICA].start();
    assert_eq!(value(&nodes), "newest");
}

#[test]
fn a_lossless_primary_does_not_wait_for_an_asynchronous_replica_that_has_less() {
    let mut nodes = shard_of("yes", |_, launch| launch.option("appendonly", "yes"));
    write(&nodes[PRIMARY], "old");
    nodes[REPLICA].kill9();
    let mut client = nodes[PRIMARY].client();
    client.call(&["SET", "bar", "new"]).assert_ok();
    assert_eq!(client.call(&["WAITAOF", "1", "0", "0"]).items()[0].int(), 1);
    cut_power(&mut nodes[PRIMARY]);
    nodes[..2].iter_mut().for_each(Server::start);
    assert_eq!(value(&nodes), "new");
}

#[test]
fn a_promoted_node_hands_back_to_its_intact_former_primary() {
    let mut nodes = cluster(Launch::eagledb(), 1, 1);
    wait_linked(&nodes[REPLICA]);
    write(&nodes[PRIMARY], "kept");
    nodes[PRIMARY].kill9();
    serve(&nodes[REPLICA], &["CLUSTER", "FAILOVER", "TAKEOVER"]);
    serve(&nodes[REPLICA], &["GET", "bar"]);
    cut_power(&mut nodes[REPLICA]);
    nodes.iter_mut().rev().for_each(Server::start);
    wait_until("either node to follow", LONG, || {
        let mut reports = nodes
            .iter()
            .map(|node| served(node, &["INFO", "replication"]));
        reports.any(|report| report.text().contains("master_link_status:up"))
    });
    assert_eq!(value(&nodes), "kept");
}

#[test]
fn a_sibling_counts_before_its_first_acknowledgement() {
    let mut nodes = cluster(Launch::eagledb(), 1, 2);
    nodes[1..].iter().for_each(wait_linked);
    write(&nodes[PRIMARY], "old");
    let wait_keys = |node: &Server, count| {
        wait_until("the keys", LONG, || {
            served(node, &["DBSIZE"]).int() == count
        });
    };
    nodes[1..].iter().for_each(|node| wait_keys(node, 1));
    nodes[PRIMARY].kill9();
    serve(&nodes[REPLICA], &["CLUSTER", "FAILOVER", "TAKEOVER"]);
    serve(&nodes[REPLICA], &["SET", "bar", "saved"]);
    serve(&nodes[REPLICA], &["SAVE"]);
    serve(&nodes[REPLICA], &["MSET", "bar", "new", "{bar}2", "new"]);
    wait_keys(&nodes[2], 2);
    cut_power(&mut nodes[REPLICA]);
    nodes[REPLICA].start();
    assert_eq!(value(&nodes[1..]), "new");
}

#[test]
fn a_promoted_node_acknowledges_no_write_before_its_first_base_is_complete() {
    let launch = fsyncing(Launch::eagledb()).option("repl-diskless-sync-delay", "0");
    let [primary, mut node] = [launch.clone().start(), launch.start()];
    serve(&primary, &["SET", "bar", "old"]);
    serve(&node, &["CONFIG", "SET", "rdb-key-save-delay", "2000000"]);
    follow(&node, &primary);
    serve(&node, &["REPLICAOF", "NO", "ONE"]);
    node.client().call(&["SET", "bar", "new"]).assert_ok();
    cut_power(&mut node);
    node.start();
    assert_eq!(value(&[node]), "new");
}

#[test]
fn health_is_critical_while_writes_wait_for_a_base_that_has_failed() {
    let launch = fsyncing(Launch::eagledb()).option("repl-diskless-sync-delay", "0");
    let [primary, node] = [launch.clone().start(), launch.start()];
    serve(&primary, &["SET", "bar", "old"]);
    let blocked = (2..50).map(|number| {
        node.dir()
            .join(format!("appendonlydir/appendonly.aof.{number}.base.rdb"))
    });
    blocked
        .clone()
        .for_each(|path| std::fs::create_dir(path).unwrap());
    follow(&node, &primary);
    serve(&node, &["REPLICAOF", "NO", "ONE"]);
    wait_until("the finding", LONG, || {
        crate::kept_copies::health(&node).contains("Writes wait for one that succeeds")
    });
    blocked.for_each(|path| std::fs::remove_dir(path).unwrap());
    let _ = node.client().call(&["BGREWRITEAOF"]);
    node.client().call(&["SET", "bar", "new"]).assert_ok();
}
