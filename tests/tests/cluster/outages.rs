//! Tests that a shard with `preset durable` recovers from any outage without help, and continues with its best copy of the data. The
//! simulation in `cluster_sim/outages` checks the same rules.

use crate::kept_copies::{health, kept};
use crate::lossless::{serve, served, state};
use crate::lost_data::{claims_fsynced_files, last_file, served_by_any};
use eagledb_tests::archives::text;
use eagledb_tests::damage::reboot;
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::LONG;
use eagledb_tests::seeds::Seeds;
use eagledb_tests::{Client, Cluster, Launch, Reply, Server, admin, binary, wait_for, wait_until};
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// A running cluster. In `nodes`, the primary of the key `bar` comes first, then its replicas, and then the nodes of other shards.
struct Site {
    nodes: Vec<Server>,
    copies: usize,
}

impl Site {
    fn form(launch: Launch, shards: usize, replicas: usize) -> Site {
        let launch = launch
            .cluster_node(3000)
            .option("repl-diskless-sync-delay", "0");
        let all = (0..shards * (1 + replicas)).map(|_| launch.clone().settle());
        let mut nodes = Vec::from_iter(all);
        let seeds = Vec::from_iter(nodes.iter().map(Server::address)).join(" ");
        for node in &mut nodes {
            node.set_option("cluster-form", &format!("{shards} {replicas} {seeds}"));
            node.spawn();
        }
        nodes.iter_mut().for_each(Server::wait_ready);
        let copies = 1 + replicas;
        let mut site = Site { nodes, copies };
        site.come_to_rest();
        site
    }

    /// With this policy a power cut can take writes from the files, which these tests simulate.
    fn launch() -> Launch {
        Preset::Durable.launch().option("appendfsync", "everysec")
    }

    fn three_nodes() -> Site {
        Site::form(Site::launch(), 1, 2)
    }

    fn three_shards() -> Site {
        Site::form(Site::launch(), 3, 1)
    }

    /// Waits until the shard serves with all its replicas. Each node must be healthy, or report that it has saved a copy of its old data.
    fn come_to_rest(&mut self) {
        let is_sound = |node: &Server| {
            matches!(&*state(node), "serving" | "synchronous")
                && (is_healthy(node) || !kept(node).is_empty())
        };
        let primary = wait_for("the shard to return", LONG, || {
            let mut nodes = self.nodes.iter();
            let primary = nodes.find(|node| call(node.port(), &["EXISTS", "bar"]).is_some())?;
            let copies = primary.client().cluster_info("cluster_lossless_copies");
            (copies == self.copies.to_string() && self.nodes.iter().all(is_sound))
                .then(|| primary.port())
        });
        let follows = |node: &Server| {
            node.client().call(&["ROLE"]).items().get(2) == Some(&Reply::Int(primary.into()))
        };
        (self.nodes).sort_by_cached_key(|node| (node.port() != primary, !follows(node)));
    }

    /// Sets `bar` to `value` at the node that currently serves the key, and waits until the write is in that node's files.
    fn write(&self, value: &str) {
        let takes_write = |node: &Server| {
            let lines = [&["SET", "bar", value][..], &["WAITAOF", "1", "0", "0"]];
            Client::connect(node.port()).is_ok_and(|mut client| {
                (lines.iter())
                    .all(|line| client.try_call(line).is_ok_and(|it| it.error().is_none()))
            })
        };
        wait_until("a node to take the write", LONG, || {
            let mut running = self.nodes.iter().filter(|node| node.is_running());
            running.any(takes_write)
        });
    }

    /// Makes the primary keep its replicas as members until it ends, even if a busy machine stalls them.
    fn keep_members(&self) {
        let line = ["CONFIG", "SET", "cluster-lossless-timeout", "600000"];
        serve(&self.nodes[0], &line);
        wait_copies(&self.nodes[0], &self.copies.to_string());
    }

    fn assert_returns_with(&mut self, value: &str) {
        self.come_to_rest();
        assert_eq!(served(&self.nodes[0], &["GET", "bar"]).text(), value);
        assert!(self.nodes.iter().all(|node| kept(node).is_empty()));
    }
}

/// Returns whether the node has no health finding. It ignores `cpu_starved` and `disk_slow`, which a busy test machine can cause.
fn is_healthy(node: &Server) -> bool {
    let is_of_machine = |line: &str| line.contains("_cpu_starved:") || line.contains("_disk_slow:");
    (health(node).lines()).all(|line| !line.starts_with("finding_") || is_of_machine(line))
}

/// Sends a command on a new connection. Returns `None` if the command fails or its reply takes too long.
fn call(port: u16, command: &[&str]) -> Option<Reply> {
    let mut client = Client::connect(port).ok()?;
    client.send(command).ok()?;
    let reply = client.receive_within(Duration::from_secs(2)).ok()?;
    reply.error().is_none().then_some(reply)
}

/// Simulates a power cut of the node's machine. If `synced` is given, the append-only file loses everything after that many bytes.
fn cut_power(node: &mut Server, synced: Option<u64>) {
    node.kill9();
    reboot(&node.dir().join("eagle.pool"));
    let file = std::fs::File::options().write(true).open(last_file(node));
    if let (Ok(file), Some(synced)) = (file, synced) {
        (file.set_len(synced.min(file.metadata().unwrap().len()))).unwrap();
    }
}

fn wait_copies(node: &Server, count: &str) {
    wait_until("the record to change", LONG, || {
        node.client().cluster_info("cluster_lossless_copies") == count
    });
}

#[test]
fn a_successor_that_loses_power_after_a_handover_returns_with_its_writes() {
    let mut site = Site::three_shards();
    site.keep_members();
    site.write("before");
    assert!(site.nodes[0].stop().success());
    site.write("after");
    wait_copies(&site.nodes[1], "1");
    cut_power(&mut site.nodes[1], None);
    site.nodes[..2].iter_mut().for_each(Server::start);
    site.assert_returns_with("after");
}

#[test]
fn clocks_that_step_back_do_not_delay_a_failover() {
    let site = Site::three_nodes();
    site.write("kept");
    for node in &site.nodes[1..] {
        node.client()
            .call(&["DEBUG", "STEP-CLOCK", "-6000000"])
            .assert_ok();
    }
    site.nodes[0].signal(Signal::STOP);
    let value = wait_for("a replica to take over", LONG, || {
        site.nodes[1..]
            .iter()
            .find_map(|node| call(node.port(), &["GET", "bar"]))
    });
    assert_eq!(value.text(), "kept");
}

#[test]
fn a_primary_that_wakes_from_a_long_pause_takes_no_write_without_a_majority() {
    let cluster = Cluster::create(vec![Preset::Cache.launch(); 3]).detecting_failures();
    let [paused, others @ ..] = &cluster.nodes[..] else {
        unreachable!()
    };
    serve(paused, &["SET", "bar", "old"]);
    let mut client = paused.client();
    paused.signal(Signal::STOP);
    wait_until("the others to notice", LONG, || {
        others[0].client().cluster_info("cluster_slots_fail") != "0"
    });
    others.iter().for_each(|node| node.signal(Signal::STOP));
    client.send(&["SET", "bar", "new"]).unwrap();
    client.flush().unwrap();
    paused.signal(Signal::CONT);
    let reply = client.receive_within(LONG).unwrap();
    assert!(reply.expect_error().starts_with("CLUSTERDOWN"));
    others.iter().for_each(|node| node.signal(Signal::CONT));
    assert_eq!(served(paused, &["GET", "bar"]).text(), "old");
}

#[test]
fn fewer_copies_than_configured_are_a_warning() {
    let mut site = Site::three_nodes();
    for finding in ["replica_lost", "shard_without_replica"] {
        let id = site
            .nodes
            .pop()
            .unwrap()
            .client()
            .call(&["CLUSTER", "MYID"])
            .text();
        site.nodes
            .iter()
            .for_each(|node| drop(call(node.port(), &["CLUSTER", "FORGET", &id])));
        wait_until(finding, LONG, || health(&site.nodes[0]).contains(finding));
    }
}

#[test]
fn nodes_that_all_return_at_new_addresses_are_introduced_as_the_status_advises() {
    let mut site = Site::three_nodes();
    site.write("kept");
    let pools = Vec::from_iter(site.nodes.iter().filter_map(Server::pool_path));
    site.nodes.iter_mut().for_each(Server::kill9);
    let moved = Vec::from_iter(site.nodes.iter().zip(pools).map(|(old, pool)| {
        let launch = Site::launch().cluster_node(3000);
        (launch.option("dir", text(old.dir())))
            .option("pool-path", text(&pool))
            .start()
    }));
    let port = moved[1].port().to_string();
    let said = wait_for("the advice", LONG, || {
        let said = admin::run(&["cluster", "status", "-p", &port]).text;
        said.contains("loses least").then_some(said)
    });
    let mut commands = said
        .lines()
        .filter(|line| line.starts_with("    redis-cli"));
    let first = commands.next().unwrap();
    assert!(
        first.ends_with(&format!("-p {port} cluster meet NEW_IP NEW_PORT")),
        "{said}"
    );
    for other in [&moved[0], &moved[2]] {
        serve(
            &moved[1],
            &["CLUSTER", "MEET", "127.0.0.1", &other.port().to_string()],
        );
    }
    assert_eq!(served_by_any(&moved, &["GET", "bar"]).text(), "kept");
}

#[test]
fn the_advised_takeover_has_the_login_and_avoids_a_replica_that_may_not_take_over() {
    let mut nodes = crate::lost_data::cluster(Launch::eagledb(), 1, 2);
    serve(&nodes[0], &["SET", "bar", "1"]);
    for replica in &nodes[1..] {
        wait_until("the write", LONG, || {
            replica.client().call(&["DBSIZE"]) == Reply::Int(1)
        });
        serve(
            replica,
            &["ACL", "SETUSER", "ops", "on", ">secret", "+@all"],
        );
    }
    nodes[0].kill9();
    for (barred, other) in [(&nodes[1], &nodes[2]), (&nodes[2], &nodes[1])] {
        serve(
            other,
            &["CONFIG", "SET", "cluster-replica-no-failover", "no"],
        );
        serve(
            barred,
            &["CONFIG", "SET", "cluster-replica-no-failover", "yes"],
        );
        wait_until("the flags to spread", LONG, || {
            let listed = barred.client().call(&["CLUSTER", "NODES"]).text();
            let flagged = listed.lines().filter(|line| line.contains("nofailover"));
            flagged.map(|line| line.contains("myself")).eq([true])
        });
        let line = format!("cluster status -p {} --user ops -a secret", barred.port());
        let said = admin::run(&Vec::from_iter(line.split(' '))).text;
        let advice = format!("-p {} --user ops cluster failover takeover", other.port());
        assert!(said.contains(&advice), "{said}");
        assert!(said.contains("REDISCLI_AUTH"), "{said}");
        assert!(!said.contains("-a secret"), "{said}");
    }
}

#[test]
fn a_forgotten_replica_is_not_reported_as_behind() {
    let site = Site::three_nodes();
    let (primary, replica) = (&site.nodes[0], &site.nodes[2]);
    let id = replica.client().call(&["CLUSTER", "MYID"]).text();
    // As after a power cut, its connections stay open.
    replica.signal(Signal::STOP);
    let is_reported = || health(primary).contains("has been silent");
    wait_until("the replica to be behind", LONG, is_reported);
    for node in &site.nodes[..2] {
        serve(node, &["CLUSTER", "FORGET", &id]);
    }
    wait_until("the finding to end", LONG, || !is_reported());
    assert_eq!(primary.client().info("connected_slaves"), "2");
}

#[test]
fn a_takeover_in_place_of_that_successor_makes_it_keep_its_writes() {
    let mut site = Site::three_shards();
    site.keep_members();
    site.write("before");
    assert!(site.nodes[0].stop().success());
    site.write("the-later-value");
    cut_power(&mut site.nodes[1], None);
    site.nodes[0].start();
    let port = site.nodes[0].port().to_string();
    let advice = format!(
        "redis-cli -h 127.0.0.1 -p {port} cluster failover takeover\nIt loses the writes after offset"
    );
    wait_until("the advice", LONG, || {
        let said = admin::run(&["cluster", "status", "-p", &port]).text;
        said.matches("does not serve").count() == 1
            && said.contains("1 keys: the best copy")
            && said.contains(&advice)
    });
    serve(&site.nodes[0], &["CLUSTER", "FAILOVER", "TAKEOVER"]);
    site.nodes[1].start();
    let successor = site.nodes[1].port();
    site.come_to_rest();
    // The nodes are now sorted by role. The successor may have been elected again, if the voters still had the other node marked as failed.
    let successor = site.nodes.iter().find(|node| node.port() == successor);
    let has_kept = crate::kept_copies::has_kept(successor.unwrap(), "the-later-value");
    assert!(has_kept);
}

#[test]
fn a_primary_that_loses_power_does_not_wait_for_a_replica_that_it_had_dropped() {
    let mut site = Site::three_shards();
    site.nodes[1].kill9();
    site.write("alone");
    cut_power(&mut site.nodes[0], None);
    site.nodes[0].start();
    assert_eq!(served(&site.nodes[0], &["GET", "bar"]).text(), "alone");
    site.nodes[1].start();
    site.assert_returns_with("alone");
}

#[test]
fn a_replica_that_is_no_member_takes_over_if_it_has_the_best_copy() {
    let mut site = Site::three_shards();
    site.write("older");
    let synced = last_file(&site.nodes[0]).metadata().unwrap().len();
    site.write("newer");
    site.nodes[1].signal(Signal::STOP);
    wait_copies(&site.nodes[0], "1");
    cut_power(&mut site.nodes[0], Some(synced));
    site.nodes[1].signal(Signal::CONT);
    site.nodes[0].start();
    site.assert_returns_with("newer");
}

#[test]
fn a_primary_that_was_cut_off_after_restarts_keeps_no_copy() {
    let mut site = Site::three_shards();
    for _ in 0..2 {
        assert!(site.nodes[0].stop().success());
        site.nodes[0].start();
        site.come_to_rest();
    }
    site.keep_members();
    site.write("acknowledged");
    let set_timeout = |site: &Site, ms| {
        served(
            &site.nodes[0],
            &["CONFIG", "SET", "cluster-node-timeout", ms],
        )
    };
    // Keep the primary from noticing that it is alone before the write has run.
    set_timeout(&site, "600000").assert_no_error();
    // The primary's next write must reach no replica. Suspend the voters first, or they would let the primary drop the killed replica.
    site.nodes[2..]
        .iter()
        .for_each(|it| it.signal(Signal::STOP));
    site.nodes[1].kill9();
    let keys = || site.nodes[0].client().info("db0");
    let (before, mut client) = (keys(), site.nodes[0].client());
    client
        .send(&["SET", "{bar}2", "never acknowledged"])
        .unwrap();
    client.flush().unwrap();
    wait_until("the write to run", LONG, || keys() != before);
    set_timeout(&site, "3000").assert_no_error();
    site.nodes[0].signal(Signal::STOP);
    site.nodes[2..].iter_mut().for_each(Server::kill9);
    site.nodes[1..].iter_mut().for_each(Server::start);
    serve(&site.nodes[1], &["SET", "bar", "successor"]);
    site.nodes[0].signal(Signal::CONT);
    site.assert_returns_with("successor");
}

#[test]
fn a_replica_with_fsynced_files_does_not_wait_long_for_the_primary_that_it_replaces() {
    let mut site = Site::form(launch_for(1).0, 3, 1);
    site.keep_members();
    site.write("fsynced");
    wait_until("the claim", LONG, || claims_fsynced_files(&site.nodes[1]));
    site.nodes[..2]
        .iter()
        .for_each(|it| it.signal(Signal::STOP));
    site.nodes[..2]
        .iter_mut()
        .for_each(|it| cut_power(it, None));
    // Give this replica a long node timeout, so that the test fails if the replica waits four node timeouts for its old primary. The other
    // nodes keep their short timeout, and so report the primary's failure quickly.
    site.nodes[1].set_option("cluster-node-timeout", "20000");
    site.nodes[1].start();
    assert_eq!(served(&site.nodes[1], &["GET", "bar"]).text(), "fsynced");
}

#[derive(Clone, Copy, Debug)]
enum Mishap {
    Shutdown,
    Kill,
    PowerCut,
}

/// Stops and starts all nodes of the shard in random order, while a client adds elements to a set. Afterwards the set must have each
/// acknowledged element, unless every file that had the element was shortened.
fn outage(site: &mut Site, rng: &mut SmallRng, is_always: bool) {
    let ports = Vec::from_iter(site.nodes[..site.copies].iter().map(Server::port));
    let (is_over, prefix) = (AtomicBool::new(false), rng.random::<u32>());
    let mut order = Vec::from_iter(0..site.copies);
    let (mut surviving, count) = (Vec::new(), AtomicUsize::new(0));
    let acknowledged = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let members = (0..).map(|number| (number, format!("<{prefix}-{number}>")));
            let add = |(number, member): &(usize, String)| {
                std::thread::sleep(Duration::from_millis(2));
                call(ports[number % ports.len()], &["SADD", "{bar}set", member]).is_some()
            };
            let members = members.take_while(|_| !is_over.load(Relaxed));
            let added = members.filter(add).map(|(_, member)| member);
            Vec::from_iter(added.inspect(|_| _ = count.fetch_add(1, Relaxed)))
        });
        let _ends = Ending(&is_over);
        wait_until("some writes", LONG, || count.load(Relaxed) >= 20);
        order.shuffle(rng);
        for place in &order {
            let node = &mut site.nodes[*place];
            let synced = last_file(node).metadata().map_or(0, |file| file.len());
            // This sleep does not wait for a condition. The random time between two failures is part of the test case.
            std::thread::sleep(Duration::from_millis(
                [5, 100, 700, 2500][rng.random_range(0..4)],
            ));
            let mishap = [
                Mishap::Shutdown,
                Mishap::Kill,
                Mishap::PowerCut,
                Mishap::PowerCut,
            ][rng.random_range(0..4)];
            println!("{}: {mishap:?}", node.port());
            match mishap {
                Mishap::Shutdown => assert!(node.stop().success()),
                Mishap::Kill => node.kill9(),
                Mishap::PowerCut => cut_power(node, (!is_always).then_some(synced)),
            }
            surviving.extend(std::fs::read(last_file(node)).unwrap_or_default());
        }
        is_over.store(true, Relaxed);
        writer.join().unwrap()
    });
    order.shuffle(rng);
    for place in order {
        println!("{}: start", site.nodes[place].port());
        site.nodes[place].start();
        std::thread::sleep(Duration::from_millis(
            [0, 300, 3000][rng.random_range(0..3)],
        ));
    }
    site.come_to_rest();
    let members = served(&site.nodes[0], &["SMEMBERS", "{bar}set"]);
    let members = BTreeSet::from_iter(members.items().iter().map(Reply::text));
    let lost = Vec::from_iter(acknowledged.iter().filter(|it| !members.contains(*it)));
    let copies = Vec::from_iter(site.nodes.iter().flat_map(kept));
    println!(
        "{} writes, {} lost, {} copies kept",
        acknowledged.len(),
        lost.len(),
        copies.len()
    );
    let surviving = String::from_utf8_lossy(&surviving);
    for member in &lost {
        assert!(!is_always, "{member} is lost");
        assert!(
            !surviving.contains(*member) || !copies.is_empty(),
            "{member} is lost in silence"
        );
    }
    let is_mixed = site
        .nodes
        .iter()
        .any(|it| it.client().info("eagledb_version") != env!("CARGO_PKG_VERSION"));
    assert!(
        copies.is_empty() || !lost.is_empty() || is_mixed,
        "{copies:?} are needless"
    );
    copies
        .iter()
        .for_each(|file| std::fs::remove_file(file).unwrap());
    site.come_to_rest();
}

/// A guard that stops the writer thread when it is dropped, so that the test also ends when an assertion fails.
struct Ending<'a>(&'a AtomicBool);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

fn launch_for(seed: u64) -> (Launch, bool) {
    let is_always = seed % 2 == 1;
    let fsync = if is_always { "always" } else { "everysec" };
    println!("seed {seed}, appendfsync {fsync}");
    (
        Preset::Durable.launch().option("appendfsync", fsync),
        is_always,
    )
}

/// Runs random outages on a cluster of this shape. Set `EAGLEDB_OUTAGES_SECONDS` for a longer run, and `EAGLEDB_OUTAGES_SEED` to choose the
/// first seed.
fn random_outages(shards: usize, replicas: usize) {
    for seed in Seeds::new("EAGLEDB_OUTAGES_SECONDS", "EAGLEDB_OUTAGES_SEED", 0, 2) {
        let (launch, is_always) = launch_for(seed);
        let (mut site, mut rng) = (
            Site::form(launch, shards, replicas),
            SmallRng::seed_from_u64(seed),
        );
        for _ in 0..2 {
            outage(&mut site, &mut rng, is_always);
        }
    }
}

#[test]
fn three_nodes_return_from_random_outages() {
    random_outages(1, 2);
}

#[test]
fn three_shards_return_from_random_outages() {
    random_outages(3, 1);
}

#[test]
fn the_status_names_the_member_that_a_primary_with_the_best_copy_must_forget() {
    let mut site = Site::three_nodes();
    site.keep_members();
    site.write("kept");
    let id = served(&site.nodes[2], &["CLUSTER", "MYID"]).text();
    site.nodes.iter().for_each(|node| node.signal(Signal::STOP));
    site.nodes.iter_mut().for_each(|node| cut_power(node, None));
    site.nodes[..2].iter_mut().for_each(Server::start);
    let port = site.nodes[0].port().to_string();
    let advice = format!("redis-cli -h 127.0.0.1 -p {port} cluster forget {id}\n");
    wait_until("the advice", LONG, || {
        admin::run(&["cluster", "status", "-p", &port])
            .text
            .contains(&advice)
    });
    serve(&site.nodes[0], &["CLUSTER", "FORGET", &id]);
    assert_eq!(served(&site.nodes[0], &["GET", "bar"]).text(), "kept");
}

/// Upgrades the nodes of the shard one by one. After each node's upgrade, the whole shard has an outage.
#[test]
#[ignore = "needs the binary of a release: tests/lab/upgrade/run.sh"]
fn a_cluster_of_a_release_loses_no_write_to_outages_during_its_upgrade() {
    let old = std::env::var_os("EAGLEDB_OLD_BIN").expect("EAGLEDB_OLD_BIN names a binary");
    for seed in Seeds::new("EAGLEDB_OUTAGES_SECONDS", "EAGLEDB_OUTAGES_SEED", 0, 4) {
        let (launch, is_always) = launch_for(seed);
        let mut site = Site::form(launch.program(old.clone().into()), 1, 2);
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut ports = Vec::from_iter(site.nodes.iter().map(Server::port));
        ports.shuffle(&mut rng);
        for port in ports {
            let node = site.nodes.iter_mut().find(|it| it.port() == port).unwrap();
            assert!(node.stop().success());
            node.set_program(binary::eagledb());
            node.start();
            site.come_to_rest();
            outage(&mut site, &mut rng, is_always);
        }
    }
}
