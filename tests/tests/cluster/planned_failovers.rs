//! Tests that a planned failover promotes a replica only if it has the primary's data. An equal replication offset is not enough.

use eagledb_tests::damage::{PoolImage, flip_text, wait_sealed};
use eagledb_tests::filling::{call, for_each};
use eagledb_tests::peers::Peer;
use eagledb_tests::replicas::{LONG, digest, number, wait_linked};
use eagledb_tests::{Client, Launch, Server, wait_until};

use crate::lossless::{NEVER_MS, PRIMARY, REPLICA, served, shard_of, wait_synchronous};

/// Starts a primary with all slots and 100 keys. Its replication offset changes only when a client writes.
fn start_primary(launch: Launch) -> Server {
    let primary = launch
        .cluster_node(NEVER_MS)
        .option("repl-diskless-sync-delay", "0")
        .option("repl-ping-replica-period", "3600")
        .start();
    call(&mut primary.client(), "CLUSTER ADDSLOTSRANGE 0 16383").assert_ok();
    served(&primary, &["SET", "first:0", "0"]).assert_ok();
    for_each(&mut primary.client(), 0..100, "SET first:# #");
    primary
}

/// Starts a replica of `primary`. The replica announces a different address for replication than for the cluster bus, as it would behind
/// NAT.
fn start_replica(launch: Launch, primary: &Server) -> Server {
    let launch = launch.option("replica-announce-ip", "127.0.0.9");
    let replica = launch.cluster_node(NEVER_MS).start();
    let meet = format!("CLUSTER MEET 127.0.0.1 {}", primary.port());
    call(&mut replica.client(), &meet).assert_ok();
    let [own, id] = [&replica, primary].map(|node| call(&mut node.client(), "CLUSTER MYID").text());
    served(&replica, &["CLUSTER", "REPLICATE", &id]).assert_ok();
    wait_until("the primary to know its replica", LONG, || {
        let nodes = call(&mut primary.client(), "CLUSTER NODES").text();
        nodes
            .lines()
            .any(|line| line.starts_with(&own) && line.contains("slave"))
    });
    replica
}

/// Writes a key to advance the primary's offset, and waits until the replica has reached that offset.
fn catch_up(primary: &Server, replica: &Server) {
    wait_linked(replica);
    call(&mut primary.client(), "SET last write").assert_ok();
    let written = number(&mut primary.client(), "master_repl_offset");
    wait_until("the replica to have everything", LONG, || {
        number(&mut replica.client(), "slave_repl_offset") >= written
    });
}

/// Closes the replica's link to its primary, and gives the replica a wrong password, so that it cannot reconnect.
fn cut_off(replica: &Server) {
    call(&mut replica.client(), "CONFIG SET masterauth wrong").assert_ok();
    call(&mut replica.client(), "CLIENT KILL TYPE master").assert_no_error();
}

fn is_primary(node: &Server) -> bool {
    node.client().info("role") == "master"
}

/// Sends `request`, and returns whether the replica has taken over.
fn takes_over(replica: &Server, request: &[&str]) -> bool {
    let timeouts = || replica.log().matches("Manual failover timed out").count();
    let before = timeouts();
    served(replica, request).assert_ok();
    wait_until("the end of the failover", LONG, || {
        is_primary(replica) || timeouts() > before
    });
    is_primary(replica)
}

fn assert_needs_link(primary: &Server, replica: &Server, request: &[&str]) {
    let keys = call(&mut primary.client(), "DBSIZE").int();
    assert!(!takes_over(replica, request));
    replica
        .client()
        .call(&["CONFIG", "SET", "masterauth", ""])
        .assert_ok();
    wait_linked(replica);
    wait_until("the replica to take over", LONG, || {
        is_primary(replica) || takes_over(replica, request)
    });
    assert_eq!(call(&mut replica.client(), "DBSIZE").int(), keys);
}

/// Returns a primary and a replica that have the same replication offset, although the replica lacks some of the primary's writes.
fn stale_pair(primary: Launch, replica: Launch) -> (Server, Server) {
    let primary = start_primary(primary);
    let replica = start_replica(replica, &primary);
    catch_up(&primary, &replica);
    cut_off(&replica);
    let mut client = primary.client();
    call(&mut client, "CONFIG SET repl-backlog-ttl 1").assert_ok();
    wait_until("the backlog to expire", LONG, || {
        client.info("repl_backlog_active") == "0"
    });
    for_each(&mut client, 0..100, "SET later:# #");
    (primary, replica)
}

#[test]
fn an_empty_redis_or_valkey_takes_over_only_after_its_synchronisation() {
    for launch in [Peer::Redis70, Peer::Valkey91]
        .into_iter()
        .filter_map(Peer::launch)
    {
        let primary = start_primary(Launch::eagledb());
        let replica = start_replica(launch.option("masterauth", "wrong"), &primary);
        assert_needs_link(&primary, &replica, &["CLUSTER", "FAILOVER"]);
    }
}

#[test]
fn sentinel_failover_promotes_no_stale_replica() {
    let launch = Launch::eagledb()
        .option("cluster-sentinel-name", "main")
        .option("cluster-manual-failover-timeout", "2000");
    let (primary, replica) = stale_pair(launch.clone(), launch);
    assert_needs_link(&primary, &replica, &["SENTINEL", "FAILOVER", "main"]);
}

#[test]
fn a_stale_redis_does_not_take_over_beside_a_connected_replica() {
    let (primary, replica) = stale_pair(Launch::eagledb(), Launch::redis());
    let other = start_replica(Launch::eagledb(), &primary);
    wait_linked(&other);
    assert_needs_link(&primary, &replica, &["CLUSTER", "FAILOVER"]);
}

#[test]
fn a_stale_replica_does_not_take_over_from_redis() {
    let (primary, replica) = stale_pair(Launch::redis(), Launch::eagledb());
    assert_needs_link(&primary, &replica, &["CLUSTER", "FAILOVER"]);
}

#[test]
fn a_primary_that_ends_chooses_no_replica_that_is_ahead_in_another_history() {
    let mut primary = start_primary(Launch::eagledb());
    let pool = primary.pool_path().unwrap();
    assert!(primary.stop().success());
    let old_pool = PoolImage::read(&pool);
    primary.start();
    served(&primary, &["SET", "first:0", "0"]).assert_ok();
    let ahead = start_replica(Launch::eagledb(), &primary);
    wait_linked(&ahead);
    for_each(&mut primary.client(), 0..100, "SET undone:# #");
    catch_up(&primary, &ahead);
    cut_off(&ahead);
    call(&mut primary.client(), "CLUSTER SAVECONFIG").assert_ok();
    primary.kill9();
    old_pool.write(&pool);
    primary.start();
    served(&primary, &["SET", "later", "1"]).assert_ok();
    // Add an up-to-date replica with `cluster-replica-no-failover yes`. Because of that setting, the primary would normally choose the
    // other replica, which lacks writes.
    let launch = Launch::eagledb().option("cluster-replica-no-failover", "yes");
    let heir = start_replica(launch, &primary);
    catch_up(&primary, &heir);
    let _ = primary.client().try_call(&["SHUTDOWN", "FAILOVER"]);
    assert!(primary.wait_exit().success());
    assert!(!ahead.log().contains("primary request accepted"));
}

#[test]
fn a_damaged_primary_is_repaired_with_all_features_on() {
    const BALANCE: &str = "the-balance-is-100";
    let mut nodes = shard_of("yes", |_, launch| {
        launch
            .config_file("user alice on >secret ~* &* +@all\n")
            .option("user-namespaces", "alice=shop")
            .option("cluster-routing", "proxy")
            .option("maxmemory", "64mb")
            .option("maxmemory-policy", "allkeys-lru")
    });
    let as_alice = |node: &Server, request: &[&str]| {
        let mut reply = None;
        wait_until("the node to serve", LONG, || {
            let tried = Client::connect(node.port()).and_then(|mut client| {
                let _ = client.try_call(&["AUTH", "alice", "secret"])?;
                client.try_call(request)
            });
            reply = tried.ok().filter(|reply| reply.error().is_none());
            reply.is_some()
        });
        reply.unwrap()
    };
    as_alice(&nodes[REPLICA], &["SET", "balance", BALANCE]).assert_ok();
    let pool = nodes[PRIMARY].pool_path().unwrap();
    call(
        &mut nodes[PRIMARY].client(),
        "CONFIG SET pool-checksum-period 1",
    )
    .assert_ok();
    let entry = format!("balance{BALANCE}");
    wait_sealed(&nodes[PRIMARY], &entry);
    flip_text(&pool, &entry);
    wait_until("the repair", LONG, || {
        nodes[PRIMARY].log().contains("The new pool is complete")
    });
    wait_synchronous(&nodes, PRIMARY);
    as_alice(&nodes[PRIMARY], &["SET", "later", "1"]).assert_ok();
    assert_eq!(digest(&nodes[PRIMARY]), digest(&nodes[REPLICA]));
    nodes[REPLICA].kill9();
    assert_eq!(
        as_alice(&nodes[PRIMARY], &["GET", "balance"]).text(),
        BALANCE
    );
    assert_eq!(as_alice(&nodes[PRIMARY], &["GET", "later"]).text(), "1");
    assert!(served(&nodes[PRIMARY], &["GET", "balance"]).is_nil());
    assert_eq!(
        nodes[PRIMARY].client().info("maxmemory"),
        (64 << 20).to_string()
    );
}
