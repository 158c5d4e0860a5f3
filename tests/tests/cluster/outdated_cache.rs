//! With `preset cache`, a replica that takes over serves no value that was deleted while it was down.

use crate::kept_copies::{launch, pair};
use crate::lossless::{serve, served};
use crate::lost_data::write;
use crate::move_pair::run;
use eagledb_tests::replicas::{LONG, wait_online};
use eagledb_tests::{Cluster, Launch, Reply, Server, wait_until};
use rustix::process::Signal;

fn cache() -> Launch {
    launch().option("preset", "cache")
}

/// Kills the primary. If the replica `was_down`, it has missed the deletion of `bar`.
fn fail(primary: &mut Server, replica: &mut Server, was_down: bool) {
    if was_down {
        replica.kill9();
        serve(primary, &["DEL", "bar"]);
    }
    primary.kill9();
    if was_down {
        replica.start();
    }
}

#[test]
fn an_elected_replica_drops_its_keys_only_if_it_was_down() {
    for was_down in [true, false] {
        let mut cluster = Cluster::create(vec![cache(); 3]);
        cluster.add_replica(cache(), 0);
        wait_online(&cluster.nodes[0]);
        write(&cluster.nodes[0], "first");
        let mut cluster = cluster.detecting_failures();
        let [primary, _, _, replica] = &mut cluster.nodes[..] else {
            unreachable!()
        };
        fail(primary, replica, was_down);
        let mut client = replica.client();
        wait_until("the election", LONG, || {
            let is_stale = |reply: &Reply| reply.error().is_none() && !reply.is_nil();
            let replies = client.pipeline(&vec![vec!["GET", "bar"]; 50]);
            assert!(!was_down || !replies.iter().any(is_stale));
            client.info("role") == "master"
        });
        assert_eq!(served(replica, &["GET", "bar"]).is_nil(), was_down);
    }
}

#[test]
fn a_replica_that_is_promoted_by_hand_drops_its_keys_only_if_it_was_down() {
    for was_down in [true, false] {
        let [mut primary, mut replica] = pair(cache(), cache());
        fail(&mut primary, &mut replica, was_down);
        let before = replica.client().call(&["GET", "bar"]);
        assert_eq!(before.error().is_some(), was_down);
        let replies = replica.client().pipeline(&[
            vec!["REPLICAOF", "NO", "ONE"],
            vec!["SET", "new", "1"],
            vec!["GET", "bar"],
        ]);
        replies[1].assert_ok();
        assert_eq!(replies[2].is_nil(), was_down);
        assert_eq!(served(&replica, &["GET", "new"]).text(), "1");
    }
}

#[test]
fn a_replica_that_was_cut_off_for_long_drops_its_keys() {
    let [primary, replica] = pair(cache(), cache());
    let mut client = primary.client();
    for line in [
        "ACL SETUSER default -psync -sync",
        "CLIENT KILL TYPE replica",
        "DEL bar",
    ] {
        run(&mut client, line).assert_no_error();
    }
    let client = &mut replica.client();
    run(
        client,
        "CONFIG SET repl-timeout 1 repl-ping-replica-period 1",
    )
    .assert_ok();
    wait_until("the copy to be old", LONG, || {
        client.info_number("replication", "master_link_down_since_seconds") > Some(2)
    });
    assert_eq!(run(client, "GET bar").text(), "first");
    run(client, "REPLICAOF NO ONE").assert_ok();
    assert!(run(client, "GET bar").is_nil());
}

#[test]
fn a_replaced_primary_that_returns_alone_serves_no_key() {
    let mut cluster = Cluster::create(vec![cache(); 3]);
    cluster.add_replica(cache(), 0);
    write(&cluster.nodes[0], "first");
    cluster.nodes.iter_mut().for_each(Server::kill9);
    let primary = &mut cluster.nodes[0];
    primary.set_option("cluster-node-timeout", "5000");
    primary.start();
    let mut client = primary.client();
    wait_until("the primary to miss the other nodes", LONG, || {
        let reply = run(&mut client, "GET bar");
        assert!(reply.expect_error().starts_with("CLUSTERDOWN"));
        run(&mut client, "CLUSTER NODES").text().contains("fail")
    });
}

/// Three primaries and a replica of the first, which has the key `bar`. No node is ever marked as failed.
fn cluster_with_replica() -> Cluster {
    let mut cluster = Cluster::create(vec![cache(); 3]);
    cluster.add_replica(cache(), 0);
    wait_online(&cluster.nodes[0]);
    write(&cluster.nodes[0], "first");
    cluster
}

fn wait_outdated(replica: &Server) {
    let mut client = replica.client();
    run(&mut client, "READONLY").assert_ok();
    wait_until("the replica to doubt its copy", LONG, || {
        (run(&mut client, "GET bar").error()).is_some_and(|it| it.starts_with("LOADING"))
    });
}

#[test]
fn a_replica_that_knows_of_missed_writes_drops_its_keys() {
    let mut cluster = cluster_with_replica();
    let mut client = cluster.nodes[0].client();
    for line in [
        "ACL SETUSER default -psync -sync",
        "CLIENT KILL TYPE replica",
        "DEL bar",
    ] {
        run(&mut client, line).assert_no_error();
    }
    wait_outdated(&cluster.nodes[3]);
    cluster.nodes[0].kill9();
    serve(&cluster.nodes[3], &["CLUSTER", "FAILOVER", "TAKEOVER"]);
    assert!(served(&cluster.nodes[3], &["GET", "bar"]).is_nil());
}

#[test]
fn a_replica_that_was_cut_off_from_all_nodes_drops_its_keys_unless_it_has_heard_its_primary_since()
{
    for is_primary_back in [true, false] {
        let mut cluster = cluster_with_replica();
        let signal = |nodes: &[Server], signal| nodes[..3].iter().for_each(|it| it.signal(signal));
        signal(&cluster.nodes, Signal::STOP);
        wait_outdated(&cluster.nodes[3]);
        if is_primary_back {
            signal(&cluster.nodes, Signal::CONT);
            let mut client = cluster.nodes[3].client();
            run(&mut client, "READONLY").assert_ok();
            // The replica also serves for a second after any news from its primary, so it must serve through a silence too.
            wait_until("the replica to trust its copy", LONG, || {
                let silent_s = client.info_number("replication", "master_last_io_seconds_ago");
                silent_s > Some(1) && run(&mut client, "GET bar").error().is_none()
            });
        }
        cluster.nodes[0].kill9();
        cluster.nodes[1..3]
            .iter()
            .for_each(|it| it.signal(Signal::CONT));
        serve(&cluster.nodes[3], &["CLUSTER", "FAILOVER", "TAKEOVER"]);
        let value = served(&cluster.nodes[3], &["GET", "bar"]);
        assert_eq!(value.is_nil(), !is_primary_back);
    }
}

#[test]
fn a_former_primary_takes_over_again_before_it_has_a_new_copy() {
    let mut cluster = cluster_with_replica();
    serve(
        &cluster.nodes[3],
        &["ACL", "SETUSER", "default", "-psync", "-sync"],
    );
    serve(&cluster.nodes[3], &["CLUSTER", "FAILOVER", "TAKEOVER"]);
    wait_until("the primary to give way", LONG, || {
        cluster.nodes[0].client().info("role") == "slave"
    });
    serve(&cluster.nodes[3], &["DEL", "bar"]);
    cluster.wait_agreed();
    cluster = cluster.detecting_failures();
    cluster.nodes[3].kill9();
    wait_until("the election", LONG, || {
        cluster.nodes[0].client().info("role") == "master"
    });
    assert!(served(&cluster.nodes[0], &["GET", "bar"]).is_nil());
}

#[test]
fn a_replica_that_has_lost_its_copy_takes_over() {
    let mut cluster = cluster_with_replica().detecting_failures();
    cluster.nodes[0].kill9();
    crate::lost_data::cut_power(&mut cluster.nodes[3]);
    cluster.nodes[3].start();
    wait_until("the election", LONG, || {
        cluster.nodes[3].client().info("role") == "master"
    });
    assert!(served(&cluster.nodes[3], &["GET", "bar"]).is_nil());
}
