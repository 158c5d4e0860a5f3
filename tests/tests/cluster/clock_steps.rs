//! Tests that durations do not follow steps of the wall clock.

use eagledb_tests::preset;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Client, Cluster, Reply, wait_until};
use rustix::process::Signal;

const DAY_MS: i64 = 86_400_000;

fn step(client: &mut Client, step_ms: i64) {
    (client.call(&["DEBUG", "STEP-CLOCK", &step_ms.to_string()])).assert_ok();
}

fn paused_actions(client: &mut Client) -> String {
    client.info("paused_actions")
}

/// A write after the pause would be missing at the replica, which already knows the primary's final offset.
#[test]
fn a_step_forward_does_not_end_the_pause_of_a_manual_failover() {
    let launch = preset::Preset::None
        .launch()
        .option("dialect", "valkey-9.1");
    let launch = launch.option("cluster-manual-failover-timeout", "600000");
    let mut cluster = Cluster::create(vec![launch.clone(); 3]);
    let replica = cluster.add_replica(launch, 0);
    let (primary, replica) = (&cluster.nodes[0], &cluster.nodes[replica]);
    // The replica asks, and is held up before the answer.
    primary.signal(Signal::STOP);
    replica.client().call(&["CLUSTER", "FAILOVER"]).assert_ok();
    wait_until("the request to leave", LONG, || {
        let info = replica.client().call(&["CLUSTER", "INFO"]).text();
        info.contains("mfstart_sent")
    });
    replica.signal(Signal::STOP);
    primary.signal(Signal::CONT);
    let mut admin = primary.client();
    wait_until("the pause", LONG, || paused_actions(&mut admin) == "write");
    step(&mut admin, DAY_MS);
    assert_eq!(paused_actions(&mut admin), "write");
}

#[test]
fn a_step_forward_ends_no_pause_and_no_wait_and_closes_no_client() {
    let launch = preset::eagledb().option("dialect", "valkey-9.1");
    let server = launch.option("timeout", "3600").start();
    let [mut admin, mut idle, mut waiter] = [(); 3].map(|()| server.client());
    idle.call(&["PING"]).assert_no_error();
    waiter.send(&["BLPOP", "queue", "3600"]).unwrap();
    waiter.flush().unwrap();
    wait_until("the client to block", LONG, || {
        admin.info("blocked_clients") == "1"
    });
    admin
        .call(&["CLIENT", "PAUSE", "3600000", "WRITE"])
        .assert_ok();
    step(&mut admin, DAY_MS);
    assert_eq!(paused_actions(&mut admin), "write");
    admin.call(&["CLIENT", "UNPAUSE"]).assert_ok();
    // The timer of blocked clients runs for this one.
    assert!(admin.call(&["BLPOP", "other", "0.01"]).is_nil());
    let filter = ["CLIENT", "KILL", "MAXAGE", "3600"];
    assert_eq!(admin.call(&filter), Reply::Int(0));
    assert_eq!(admin.call(&["RPUSH", "queue", "job"]), Reply::Int(1));
    assert_eq!(
        waiter.receive_within(LONG).unwrap().items()[1].text(),
        "job"
    );
    assert_eq!(idle.call(&["PING"]).text(), "PONG");
}

#[test]
fn a_step_back_delays_no_timeout_and_no_snapshot() {
    let launch = preset::eagledb().option("dialect", "valkey-9.1");
    let server = launch.option("save", "").start();
    let [mut admin, mut idle] = [(); 2].map(|()| server.client());
    idle.call(&["PING"]).assert_no_error();
    admin.call(&["CLIENT", "PAUSE", "500", "WRITE"]).assert_ok();
    step(&mut admin, -DAY_MS);
    wait_until("the pause to end", LONG, || {
        paused_actions(&mut admin) == "none"
    });
    admin.call(&["SET", "key", "value"]).assert_ok();
    (admin.call(&["CONFIG", "SET", "save", "1 1", "timeout", "5"])).assert_ok();
    wait_until("a snapshot, and the end of the idle client", LONG, || {
        admin.info("rdb_saves") != "0" && admin.info("connected_clients") == "1"
    });
}
