//! Automatic rebalancing, and the lease that lets one program at a time reshape a cluster.

use eagledb_tests::admin::{self, Running};
use eagledb_tests::ledger::Ledger;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Client, Cluster, Launch, Reply, Server, moves, wait_until};
use rustix::process::Signal;

fn call(node: &Server, line: &str) -> Reply {
    node.client().call(&line.split(' ').collect::<Vec<_>>())
}

fn run(line: &str) -> eagledb_tests::tool::Finished {
    admin::run(&line.split(' ').collect::<Vec<_>>())
}

fn logged(cluster: &Cluster, words: &str) -> Vec<usize> {
    let count = |node: &Server| node.log().matches(words).count();
    cluster.nodes.iter().map(count).collect()
}

fn wait_logged(cluster: &Cluster, words: &str) {
    wait_until(words, LONG, || {
        logged(cluster, words).iter().any(|count| *count > 0)
    });
}

#[test]
fn one_node_rebalances_but_not_beside_a_command_or_towards_a_node_that_is_being_removed() {
    let launch = Launch::eagledb()
        .option("cluster-rebalance-interval", "1")
        .option("cluster-rebalance-max-slots", "1500");
    let cluster = Cluster::create(vec![launch; 3]);
    let (seed, leaver) = (cluster.nodes[0].port(), &cluster.nodes[2]);
    let keys = (0..40).map(|number| format!("list:{number}")).collect();
    let mut ledger = Ledger::start(seed, keys, Client::connect);

    // A removal hangs in its first move. No second command starts meanwhile.
    call(leaver, "DEBUG SLOTMIGRATION PREVENT-PAUSE 1").assert_ok();
    let removal = Running::start(&[
        "cluster",
        "remove",
        &leaver.address(),
        "-p",
        &seed.to_string(),
        "--yes",
    ]);
    wait_until("the move to start", LONG, || !moves::are_over(leaver));
    let said = run(&format!("cluster rebalance -p {} --yes", leaver.port())).failure();
    assert!(
        said.contains("another program is working on this cluster: cluster remove (process"),
        "{said}"
    );
    let status = || run(&format!("cluster status -p {seed}")).success();
    let (said, moving) = (status(), format!("from {} to 127.0.0.1:", leaver.address()));
    assert!(
        said.contains("running: cluster remove") && said.contains(&moving),
        "{said}"
    );
    for node in &cluster.nodes {
        call(node, "CONFIG SET cluster-rebalance slots").assert_ok();
    }
    wait_logged(&cluster, "Rebalancing waits: slots are migrating");

    // It is killed, and its move ends. The leaving node now has half of its slots, and gets none back.
    removal.signal(Signal::KILL);
    removal.finish();
    call(leaver, "DEBUG SLOTMIGRATION PREVENT-PAUSE 0").assert_ok();
    wait_logged(
        &cluster,
        &format!(
            "a command that adds or removes {} has not finished",
            leaver.address()
        ),
    );
    assert!(status().contains("unfinished: a command that adds or removes"));
    assert_eq!(logged(&cluster, "Rebalancing moves"), [0; 3]);

    for node in &cluster.nodes {
        call(node, "CLUSTER LEASE UNRESERVE").assert_ok();
    }
    wait_logged(&cluster, "Rebalancing has come to rest");
    let mut slots: Vec<usize> = (0..3).map(|node| cluster.slots_of(node)).collect();
    slots.sort_unstable();
    assert_eq!(slots, [5461, 5461, 5462]);
    let decider = (0..3).min_by_key(|node| cluster.id(*node)).unwrap();
    let mut counts = logged(&cluster, "% of the slots, and an even share is 33.3 %");
    assert!((2..=3).contains(&counts.remove(decider)) && counts == [0, 0]);
    ledger.check();
}

#[test]
fn nothing_moves_while_a_node_has_failed() {
    let launch = Launch::eagledb().option("cluster-rebalance-interval", "1");
    let mut cluster = Cluster::create(vec![launch.clone(); 3]).detecting_failures();
    let spare = cluster.add_master(launch);
    cluster.nodes[spare].kill9();
    call(&cluster.nodes[0], "CONFIG SET cluster-rebalance slots").assert_ok();
    let reason = format!(
        "Rebalancing waits: {} has failed",
        cluster.nodes[spare].address()
    );
    wait_logged(&cluster, &reason);

    // A primary without slots gets some if it has the setting.
    cluster.nodes[spare].set_option("cluster-rebalance", "slots");
    cluster.nodes[spare].start();
    wait_until("the new shard to get slots", LONG, || {
        cluster.slots_of(spare) > 0
    });
}

#[test]
fn a_lease_ends_with_its_connection_or_its_time() {
    let node = Launch::eagledb().start_alone();
    let acquire = |client: &mut Client, ms: &str, holder: &str| {
        client.call(&["CLUSTER", "LEASE", "ACQUIRE", ms, holder])
    };
    let (mut first, mut second) = (node.client(), node.client());
    acquire(&mut first, "600000", "first").assert_ok();
    assert_eq!(acquire(&mut second, "1", "second").text(), "first");
    drop(first);
    wait_until("the end of the connection", LONG, || {
        acquire(&mut second, "1", "second").text() == "OK"
    });
    wait_until("the end of the time", LONG, || {
        acquire(&mut node.client(), "1", "third").text() == "OK"
    });
    assert!(
        acquire(&mut second, "0", "second")
            .expect_error()
            .contains("from 1 to")
    );
    assert!(
        acquire(&mut second, "1", "\x1b[2J")
            .expect_error()
            .contains("printable")
    );
    assert!(
        call(&node, "CLUSTER LEASE RESERVE nobody")
            .expect_error()
            .contains("Invalid node")
    );
}
