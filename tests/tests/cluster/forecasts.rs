//! Tests this promise: while `INFO health` reports ok, any one node may be killed, and the clients still work and find their data.
//!
//! The test gives the nodes different settings. Health must report each harmful difference, and must not report a harmless one. If CONFIG
//! SET repairs a difference and a restart undoes the repair, health must report it again.
//!
//! `EAGLEDB_FORECAST_SECONDS` sets the duration of a long run, and `EAGLEDB_FORECAST_SEED` sets the first seed.

use eagledb_tests::replicas::LONG;
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Client, Launch, Reply, Seeds, Server, admin, wait_for, wait_until};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

const PASSWORD: &str = "the-password";
const KEYS: usize = 100;

const COMMON: &str = "requirepass the-password\nmasterauth the-password\nappendonly yes\ncluster-replicas-vote yes\n\
                      user app on >secret ~* +@all\ncluster-routing proxy\n";

/// Configuration lines in which one node may differ from the others without harm. Health must not report them.
const HARMLESS: [&str; 6] = [
    "",
    "cluster-lossless yes",
    "worker-threads 1",
    "appendfsync no",
    "hash-max-listpack-entries 4",
    "masteruser app\nmasterauth secret",
];

/// Settings in which a node must not differ from the others. Each entry has the differing configuration line, a text that the health
/// finding must contain, and the command that repairs the setting until the next restart.
const HARMFUL: [(&str, &str, &str); 8] = [
    (
        "maxmemory 2mb",
        "at once: its maxmemory",
        "CONFIG SET maxmemory 0",
    ),
    (
        "user app on >other ~* +@all",
        "other users",
        "ACL SETUSER app resetpass >secret",
    ),
    ("appendonly no", "power cut", "CONFIG SET appendonly yes"),
    ("dialect valkey-9.1", "another dialect", ""),
    (
        "cluster-routing redirect",
        "MOVED",
        "CONFIG SET cluster-routing proxy",
    ),
    (
        "user app on >secret ~* +@read",
        "other users",
        "ACL SETUSER app +@all",
    ),
    (
        "masterauth wrong",
        "finding_primary_lost",
        "CONFIG SET masterauth the-password",
    ),
    (
        "min-replicas-to-write 2",
        "min-replicas-to-write is 2",
        "CONFIG SET min-replicas-to-write 0",
    ),
];

fn connect(node: &Server) -> Client {
    let mut client = node.client();
    client.call(&["AUTH", PASSWORD]).assert_ok();
    client
}

fn running(nodes: &[Server]) -> impl Iterator<Item = &Server> {
    nodes.iter().filter(|node| node.is_running())
}

fn health(nodes: &[Server]) -> String {
    running(nodes)
        .map(|node| must(&mut connect(node), "INFO health").text())
        .collect()
}

#[track_caller]
fn wait_health(nodes: &[Server], name: &str, holds: impl Fn(&str) -> bool) {
    let mut last = String::new();
    wait_until(name, LONG, || {
        let now = health(nodes);
        if now != last {
            let findings = now.lines().filter(|line| line.starts_with("finding_"));
            println!("{name}? {:?}", findings.collect::<Vec<_>>());
        }
        last = now;
        holds(&last)
    });
}

#[track_caller]
fn wait_named(nodes: &[Server], words: &str) {
    wait_health(nodes, words, |health| health.contains(words));
}

/// Waits until no node has a health finding. Findings about processor time and the disk are ignored, because a busy test machine causes
/// them.
#[track_caller]
fn wait_ok(nodes: &[Server]) {
    let is_of_machine = |line: &str| line.contains("cpu_starved") || line.contains("finding_disk_");
    wait_health(nodes, "no finding", |health| {
        health
            .lines()
            .all(|line| !line.starts_with("finding_") || is_of_machine(line))
    });
}

fn configure(node: &Server, lines: &str) {
    let is_replaced = |common: &&str| lines.starts_with("user ") && common.starts_with("user ");
    let common: Vec<&str> = COMMON.lines().filter(|line| !is_replaced(line)).collect();
    std::fs::write(
        node.config_path(),
        format!("{}\n{lines}\n", common.join("\n")),
    )
    .unwrap();
}

fn restart(node: &mut Server, lines: &str) {
    node.kill9();
    configure(node, lines);
    node.start();
}

fn form(shards: usize, replicas: usize, mut lines: impl FnMut(usize) -> String) -> Vec<Server> {
    let launch = (Launch::eagledb().config_file("").cluster_node(3000))
        .with_default_failover()
        .option("repl-diskless-sync-delay", "0");
    let mut nodes: Vec<Server> = (0..shards * (1 + replicas))
        .map(|_| launch.clone().settle())
        .collect();
    let seeds: Vec<String> = nodes.iter().map(Server::address).collect();
    for (index, node) in nodes.iter_mut().enumerate() {
        configure(node, &lines(index));
        node.set_option(
            "cluster-form",
            &format!("{shards} {replicas} {}", seeds.join(" ")),
        );
        node.start();
    }
    wait_until("all replicas", LONG, || {
        let is_linked = |node: &&Server| {
            must(&mut connect(node), "INFO replication")
                .text()
                .contains("link_status:up")
        };
        nodes.iter().filter(is_linked).count() == shards * replicas
    });
    nodes
}

fn with_role(nodes: &[Server], role: &str) -> Vec<usize> {
    let has_it =
        |index: &usize| nodes[*index].is_running() && connect(&nodes[*index]).info("role") == role;
    (0..nodes.len()).filter(has_it).collect()
}

/// Sends a request like an application that does not know about clusters. It retries while a failover is in progress.
fn ask(node: &Server, request: &[&str]) -> Reply {
    wait_for("the cluster to serve", LONG, || {
        let mut client = node.client();
        client.call(&["AUTH", "app", "secret"]).assert_ok();
        let reply = client.try_call(request).ok()?;
        reply.error().is_none().then_some(reply)
    })
}

fn value(key: usize) -> String {
    format!("{key:09},").repeat(12_000)
}

fn kill_and_check(nodes: &mut [Server], victim: usize) {
    println!("killing node {victim}");
    nodes[victim].kill9();
    for node in running(nodes) {
        for key in 0..KEYS {
            let found = ask(node, &["GET", &key.to_string()]);
            assert!(found.bytes() == Some(value(key).as_bytes()), "key {key}");
        }
        ask(node, &["SET", "0", &value(0)]).assert_ok();
    }
    nodes[victim].start();
    wait_until("the node to return", LONG, || {
        running(nodes).all(|node| {
            !must(&mut connect(node), "CLUSTER NODES")
                .text()
                .contains("fail")
        })
    });
    wait_ok(nodes);
}

fn try_seed(seed: u64) {
    println!("EAGLEDB_FORECAST_SEED={seed}");
    let rng = &mut SmallRng::seed_from_u64(seed);
    let (shards, replicas) = [(1, 2), (3, 1), (2, 1)][seed as usize % 3];
    let harmless = |rng: &mut SmallRng| HARMLESS.choose(rng).unwrap().to_string();
    let nodes = &mut form(shards, replicas, |_| harmless(rng))[..];
    for key in 0..KEYS {
        ask(&nodes[0], &["SET", &key.to_string(), &value(key)]).assert_ok();
    }
    for primary in with_role(nodes, "master") {
        let mut client = connect(&nodes[primary]);
        let written = client.info_number("replication", "master_repl_offset");
        wait_until("the replicas to have the keys", LONG, || {
            let role = must(&mut client, "ROLE");
            let has_all = |replica: &&Reply| replica.items()[2].text().parse().ok() >= written;
            role.items()[0].text() != "master"
                || role.items()[2].items().iter().filter(has_all).count() == replicas
        });
        if rng.random_bool(0.5) {
            must_run(&mut client, "CONFIG SET cluster-lossless yes");
        }
    }
    for (line, words, repair) in HARMFUL.iter().cycle().skip(4 * (seed % 2) as usize).take(4) {
        wait_ok(nodes);
        let replica = *with_role(nodes, "slave").choose(rng).unwrap();
        restart(&mut nodes[replica], line);
        wait_named(nodes, words);
        if !repair.is_empty() && rng.random_bool(0.5) {
            must_run(&mut connect(&nodes[replica]), repair);
            wait_ok(nodes);
            restart(&mut nodes[replica], line);
            wait_named(nodes, words);
        }
        restart(&mut nodes[replica], &harmless(rng));
    }
    wait_ok(nodes);
    let primary = *with_role(nodes, "master").choose(rng).unwrap();
    kill_and_check(nodes, primary);
    kill_and_check(nodes, rng.random_range(0..nodes.len()));
}

#[test]
fn while_health_is_ok_any_node_may_die() {
    Seeds::new("EAGLEDB_FORECAST_SECONDS", "EAGLEDB_FORECAST_SEED", 0, 2).for_each(try_seed);
}

fn status(node: &Server, options: &str) -> (bool, String) {
    let line = format!(
        "cluster status --port {} -a {PASSWORD} {options}",
        node.port()
    );
    let finished = admin::run(&line.split_whitespace().collect::<Vec<_>>());
    (finished.code == 0, finished.text)
}

#[test]
fn health_names_a_lack_of_votes_and_a_primary_that_could_not_return() {
    let lines = "cluster-replicas-vote no\ncluster-lossless no";
    let nodes = form(1, 2, |_| lines.to_owned());
    wait_named(&nodes, "with 0 of the 1 votes");
    let primary = &nodes[with_role(&nodes, "master")[0]];
    connect(primary)
        .call(&["CONFIG", "SET", "masterauth", ""])
        .assert_ok();
    wait_named(&nodes, "This node could not follow the next primary");
    let (has_passed, said) = status(primary, "--fail-on warning");
    let losses = "A crash would lose the last writes.\nA power cut of all machines would lose the last writes.\n\
                  A lost machine would lose all data.\n";
    assert!(!has_passed && said.contains(losses), "{said}");
    wait_until("no critical finding", LONG, || {
        status(primary, "--fail-on critical").0
    });
    must_run(
        &mut connect(&nodes[with_role(&nodes, "slave")[0]]),
        "CONFIG SET maxmemory 1",
    );
    ask(primary, &["SET", "key", "value"]).assert_no_error();
    wait_named(&nodes, "at once");
    assert!(!status(primary, "--fail-on critical").0 && status(primary, "").0);
}

#[test]
fn health_names_a_zone_with_most_votes_and_replicas_that_may_not_stand() {
    let nodes = form(1, 2, |_| "availability-zone a".to_owned());
    let replicas = with_role(&nodes, "slave");
    must_run(
        &mut connect(&nodes[replicas[0]]),
        "CONFIG SET availability-zone b",
    );
    wait_named(&nodes, "Without the zone a");
    must_run(
        &mut connect(&nodes[replicas[1]]),
        "CONFIG SET availability-zone b",
    );
    wait_named(&nodes, "Without the zone b");
    must_run(
        &mut connect(&nodes[replicas[1]]),
        "CONFIG SET availability-zone c",
    );
    wait_ok(&nodes);
    for node in &nodes {
        must_run(
            &mut connect(node),
            "CONFIG SET cluster-replica-no-failover yes",
        );
    }
    wait_named(&nodes, "cluster-replica-no-failover");
}

#[test]
fn health_names_a_replica_that_would_be_slow_or_cover_fewer_clients() {
    let nodes = form(1, 2, |_| "cluster-lossless yes".to_owned());
    let mut replica = connect(&nodes[with_role(&nodes, "slave")[0]]);
    must_run(&mut replica, "CONFIG SET cluster-lossless on-request");
    wait_named(&nodes, "has cluster-lossless on-request");
    must_run(&mut replica, "CONFIG SET cluster-node-timeout 600000");
    wait_named(&nodes, "could delay the failover");
}

#[test]
fn a_replica_says_that_it_has_no_vote_under_redis() {
    let start = |launch: Launch| launch.cluster_node(15_000).start();
    let primary = start(Launch::redis().option("repl-diskless-sync-delay", "0"));
    let replica = start(Launch::eagledb().option("cluster-replicas-vote", "yes"));
    let (mut theirs, mut ours) = (primary.client(), replica.client());
    must_run(&mut theirs, "CLUSTER ADDSLOTSRANGE 0 16383");
    must_run(
        &mut ours,
        &format!("CLUSTER MEET 127.0.0.1 {}", primary.port()),
    );
    let id = must(&mut theirs, "CLUSTER MYID").text();
    wait_until("the nodes to meet", LONG, || {
        ours.call(&["CLUSTER", "REPLICATE", &id]).error().is_none()
    });
    wait_until("the finding", LONG, || {
        must(&mut ours, "INFO health")
            .text()
            .contains("replicas do not vote")
    });
}

#[test]
fn lossless_failover_stays_with_its_shard_until_a_primary_turns_it_off() {
    let mut nodes = form(1, 2, |_| String::new());
    let wait_all = |nodes: &[Server], words: &str, is_wanted: bool| {
        wait_until(words, LONG, || {
            running(nodes).all(|node| {
                must(&mut connect(node), "CLUSTER INFO")
                    .text()
                    .contains(words)
                    == is_wanted
            })
        });
    };
    let set_at_primary = |nodes: &[Server], mode| {
        let mut client = connect(&nodes[with_role(nodes, "master")[0]]);
        client
            .call(&["CONFIG", "SET", "cluster-lossless", mode])
            .assert_ok();
    };
    set_at_primary(&nodes, "yes");
    wait_all(&nodes, "cluster_lossless_copies:3", true);
    nodes.iter_mut().for_each(Server::kill9);
    nodes.iter_mut().for_each(Server::start);
    ask(&nodes[0], &["SET", "key", "kept"]).assert_ok();
    wait_named(&nodes, "by_crash:nothing");
    wait_ok(&nodes);
    let first = with_role(&nodes, "master")[0];
    nodes[first].kill9();
    assert_eq!(ask(&nodes[(first + 1) % 3], &["GET", "key"]).text(), "kept");
    wait_all(&nodes, "cluster_lossless_copies:2", true);
    set_at_primary(&nodes, "no");
    nodes[first].start();
    wait_all(&nodes, "cluster_lossless_state", false);
}

#[test]
fn a_node_that_has_replaced_the_primarys_machine_votes_for_its_successor() {
    let mut nodes = form(1, 2, |_| "cluster-lossless yes".to_owned());
    ask(&nodes[0], &["SET", "key", "kept"]).assert_ok();
    wait_until("two synchronous replicas", LONG, || {
        nodes
            .iter()
            .all(|node| connect(node).cluster_info("cluster_lossless_copies") == "3")
    });
    let primary = with_role(&nodes, "master")[0];
    nodes.swap(0, primary);
    nodes.iter_mut().for_each(Server::kill9);
    let empty = nodes[0].dir().join("empty");
    std::fs::create_dir(&empty).unwrap();
    nodes[0].set_option("dir", &empty.display().to_string());
    nodes[..2].iter_mut().for_each(Server::start);
    wait_until("the new node to join", LONG, || {
        connect(&nodes[1]).cluster_info("cluster_known_nodes") == "4"
    });
    nodes[2].start();
    assert_eq!(ask(&nodes[1], &["GET", "key"]).text(), "kept");
}
