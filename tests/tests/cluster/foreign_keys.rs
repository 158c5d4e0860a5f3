//! Tests of keys that a node has in slots of other shards. The node must report such keys, and save them before it deletes them, unless a
//! slot migration explains them.

use crate::kept_copies::{has_kept, health, is_reported, kept, refusal};
use crate::lossless::{serve, served};
use crate::lost_data::cut_power;
use eagledb_tests::filling::call;
use eagledb_tests::replicas::{LONG, wait_linked};
use eagledb_tests::tool::Finished;
use eagledb_tests::{Cluster, Launch, Server, admin, wait_until};
use std::fs;

/// The hash slot of the key `bar`.
const SLOT: u16 = 5061;

fn send(node: &Server, line: &str) {
    serve(node, &Vec::from_iter(line.split(' ')));
}

/// Starts three primaries. The first primary has the key `bar`, and the key `b` in a different slot.
fn filled() -> Cluster {
    let cluster = Cluster::create(vec![Launch::eagledb(); 3]);
    send(&cluster.nodes[0], "MSET bar precious");
    send(&cluster.nodes[0], "MSET b unaffected");
    cluster
}

/// Makes the second node take over the slot of `bar`, without migrating the slot's keys.
fn claim(cluster: &Cluster) {
    for (action, node) in [("IMPORTING", 0), ("NODE", 1)] {
        let id = cluster.id(node);
        send(
            &cluster.nodes[1],
            &format!("CLUSTER SETSLOT {SLOT} {action} {id}"),
        );
    }
}

fn wait_kept(node: &Server) {
    wait_until("the copy", LONG, || has_kept(node, "precious"));
}

#[test]
fn the_keys_of_a_claimed_slot_are_kept_and_can_be_restored() {
    let cluster = filled();
    claim(&cluster);
    let loser = &cluster.nodes[0];
    wait_kept(loser);
    assert!(!has_kept(loser, "unaffected"));
    cluster.wait_agreed();
    let (port, file) = (loser.port().to_string(), &kept(loser)[0]);
    admin::run(&[
        "restore",
        "--port",
        &port,
        "--replace",
        file.to_str().unwrap(),
    ]);
    assert_eq!(served(loser, &["GET", "b"]).text(), "unaffected");
    admin::run(&[
        "restore",
        "--port",
        &port,
        "--merge",
        file.to_str().unwrap(),
    ])
    .success();
    assert_eq!(
        served(&cluster.nodes[1], &["GET", "bar"]).text(),
        "precious"
    );
    fs::remove_file(file).unwrap();
    wait_until("the finding to end", LONG, || !is_reported(loser));
}

#[test]
fn a_file_with_the_name_of_the_draft_is_set_aside() {
    let cluster = filled();
    let draft = cluster.nodes[0].dir().join("dump.rdb.keeping");
    fs::write(&draft, "mine").unwrap();
    claim(&cluster);
    wait_kept(&cluster.nodes[0]);
    let aside = draft.with_added_extension("unused-1");
    assert_eq!(fs::read_to_string(aside).unwrap(), "mine");
}

#[test]
fn keys_that_cannot_be_saved_outlast_commands_and_a_kill() {
    let mut cluster = filled();
    let draft = cluster.nodes[0].dir().join("dump.rdb.keeping");
    fs::create_dir(&draft).unwrap();
    claim(&cluster);
    let loser = &mut cluster.nodes[0];
    refusal(loser);
    send(loser, "CLUSTER SETSLOT 0 STABLE");
    assert!(call(&mut loser.client(), "CLUSTER RESET").error().is_some());
    loser.kill9();
    // Delete the marker file that protects the keys from deletion. This simulates a disk without free inodes, on which the server could not
    // have created that file.
    fs::remove_file(loser.dir().join("dump.rdb.holding")).unwrap();
    fs::remove_dir(draft).unwrap();
    loser.start();
    wait_kept(loser);
}

/// Starts the cluster of `filled`, and adds a replica of its first node.
fn with_replica(launch: Launch) -> Cluster {
    let mut cluster = filled();
    for node in &cluster.nodes {
        send(node, "CONFIG SET repl-diskless-sync-delay 0");
    }
    cluster.add_replica(launch, 0);
    wait_linked(&cluster.nodes[3]);
    send(&cluster.nodes[3], "CONFIG SET cluster-node-timeout 60000");
    cluster
}

#[test]
fn a_promoted_replica_keeps_the_keys_of_a_slot_claimed_from_its_dead_primary() {
    let mut cluster = with_replica(Launch::eagledb());
    let id = cluster.id(1);
    send(
        &cluster.nodes[1],
        &format!("CLUSTER SETSLOT {SLOT} IMPORTING {}", cluster.id(0)),
    );
    cluster.nodes[0].kill9();
    send(
        &cluster.nodes[1],
        &format!("CLUSTER SETSLOT {SLOT} NODE {id}"),
    );
    let replica = &mut cluster.nodes[3];
    wait_until("the claim", LONG, || {
        served(replica, &["CLUSTER", "NODES"])
            .text()
            .contains("0-5060")
    });
    replica.kill9();
    replica.start();
    send(replica, "CLUSTER FAILOVER TAKEOVER");
    wait_kept(replica);
}

#[test]
fn a_replica_that_changes_its_shard_replaces_its_snapshot() {
    let cluster = with_replica(Launch::eagledb().option("save", "3600 1"));
    let replica = &cluster.nodes[3];
    send(replica, "SAVE");
    send(replica, &format!("CLUSTER REPLICATE {}", cluster.id(1)));
    wait_until("the new snapshot", LONG, || {
        let snapshot = fs::read(replica.dir().join("dump.rdb")).unwrap();
        !String::from_utf8_lossy(&snapshot).contains("precious")
    });
}

#[test]
fn the_status_names_slots_that_their_nodes_disagree_about() {
    let cluster = filled();
    let port = cluster.nodes[0].port().to_string();
    let status = || admin::run(&["cluster", "status", "--port", &port]).success();
    send(
        &cluster.nodes[1],
        &format!("CLUSTER SETSLOT 0 IMPORTING {}", cluster.id(0)),
    );
    assert!(status().contains("imports a slot that no node migrates"));
    send(&cluster.nodes[1], "CLUSTER SETSLOT 0 STABLE");
    send(
        &cluster.nodes[0],
        &format!("CLUSTER SETSLOT 0 NODE {}", cluster.id(1)),
    );
    assert!(status().contains("does not claim all slots"));
}

/// Returns a cluster in which the slot was migrated key by key, and then the power was cut. The slot's keys survive only in the snapshot of
/// the source node.
fn with_stray_keys() -> Cluster {
    let mut cluster = filled();
    send(&cluster.nodes[0], "SAVE");
    cluster.move_slot(SLOT, 0, 1);
    cluster.wait_agreed();
    assert!(!cluster.nodes.iter().any(is_reported));
    cluster.nodes[..2].iter_mut().for_each(cut_power);
    cluster.nodes[..2].iter_mut().for_each(Server::start);
    wait_until("the report", LONG, || {
        health(&cluster.nodes[0]).contains("keys of slot 5061")
    });
    send(&cluster.nodes[0], &format!("CLUSTER SETSLOT {SLOT} STABLE"));
    cluster.wait_agreed();
    cluster
}

#[test]
fn stray_keys_are_kept_when_their_slot_returns() {
    let cluster = with_stray_keys();
    let id = cluster.id(0);
    send(
        &cluster.nodes[1],
        &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {id}"),
    );
    wait_kept(&cluster.nodes[0]);
    assert_eq!(served(&cluster.nodes[0], &["EXISTS", "bar"]).int(), 0);
}

#[test]
fn stray_keys_are_kept_when_their_node_joins_another_shard() {
    let cluster = with_stray_keys();
    let (source, id) = (&cluster.nodes[0], cluster.id(2));
    send(&cluster.nodes[2], "CONFIG SET repl-diskless-sync-delay 0");
    send(
        source,
        &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 5060 5062 5460 NODE {id}"),
    );
    wait_kept(source);
    wait_linked(source);
}

fn rebalance(cluster: &Cluster) -> Finished {
    let port = cluster.nodes[2].port().to_string();
    admin::run(&["cluster", "rebalance", "--port", &port, "--yes"])
}

/// Sends `CLUSTER SETSLOT` with `action` to the node `node`. The last argument is the ID of the node `other`.
fn set_slot(cluster: &Cluster, node: usize, action: &str, other: usize) {
    send(
        &cluster.nodes[node],
        &format!("CLUSTER SETSLOT {SLOT} {action} {}", cluster.id(other)),
    );
}

fn assert_served(cluster: &Cluster) {
    let has_key = |node: &Server| {
        let reply = call(&mut node.client(), "EXISTS bar");
        reply.error().is_none() && reply.int() == 1
    };
    assert!(cluster.nodes.iter().any(has_key));
    wait_until("the finding to end", LONG, || {
        !cluster.nodes.iter().any(is_reported)
    });
}

#[test]
fn stray_keys_are_merged_only_when_their_owner_migrates_the_slot() {
    let cluster = with_stray_keys();
    assert!(rebalance(&cluster).failure().contains("stray keys"));
    set_slot(&cluster, 0, "IMPORTING", 1);
    assert!(rebalance(&cluster).failure().contains("stray keys"));
    set_slot(&cluster, 1, "MIGRATING", 0);
    rebalance(&cluster).success();
    assert_served(&cluster);
}

#[test]
fn moved_keys_in_the_snapshot_of_a_present_or_future_replica_are_kept() {
    for (older, newer) in [(3, 0), (0, 3)] {
        let mut cluster = with_replica(Launch::eagledb());
        // Write a key, so that the replication offset is above 0. When the nodes compare their data, they treat the offset 0 as unknown.
        send(&cluster.nodes[0], "SET b replicated");
        send(&cluster.nodes[older], "SAVE");
        cluster.move_slot(SLOT, 0, 1);
        cluster.wait_agreed();
        wait_until("the deletion", LONG, || {
            served(&cluster.nodes[3], &["DBSIZE"]).int() == 1
        });
        wait_until("the end of the replica's mark", LONG, || {
            !fs::read_to_string(cluster.nodes[3].dir().join("nodes.conf"))
                .unwrap()
                .contains("unmoved")
        });
        send(&cluster.nodes[newer], "SAVE");
        cluster.nodes.iter_mut().for_each(cut_power);
        cluster.nodes.iter_mut().for_each(Server::start);
        wait_kept(&cluster.nodes[older]);
    }
}

fn wait_finding(node: &Server, text: &str) {
    send(node, "CONFIG SET cluster-node-timeout 10000");
    wait_until(text, LONG, || health(node).contains(text));
}

/// Returns a cluster in the middle of a migration. The first node has saved a snapshot, and has then migrated `bar` to the second node. The
/// slot's migration is not finished.
fn amid_migration() -> Cluster {
    let cluster = filled();
    send(&cluster.nodes[0], "SAVE");
    set_slot(&cluster, 1, "IMPORTING", 0);
    set_slot(&cluster, 0, "MIGRATING", 1);
    let port = cluster.nodes[1].port();
    send(
        &cluster.nodes[0],
        &format!("MIGRATE 127.0.0.1 {port} bar 0 60000"),
    );
    cluster
}

#[test]
fn a_source_that_has_lost_writes_does_not_overwrite_moved_keys() {
    let mut cluster = amid_migration();
    let mut target = cluster.nodes[1].client();
    let mut set = |value| {
        call(&mut target, "ASKING").assert_ok();
        target.call(&["SET", "bar", value, "GET"]).text()
    };
    set("newer");
    cut_power(&mut cluster.nodes[0]);
    cluster.nodes[0].start();
    send(&cluster.nodes[0], "GET bar");
    assert!(
        rebalance(&cluster)
            .failure()
            .contains("\"bar\" of database 0 differs")
    );
    assert_eq!(set("precious"), "newer");
    rebalance(&cluster).success();
    assert_served(&cluster);
}

#[test]
fn a_resumed_move_stops_at_a_large_hash_only_if_it_differs() {
    let cluster = filled();
    let fields = String::from_iter((0..1000).map(|field| format!(" f{field} v")));
    send(&cluster.nodes[0], &format!("HSET {{bar}}hash{fields}"));
    set_slot(&cluster, 1, "IMPORTING", 0);
    set_slot(&cluster, 0, "MIGRATING", 1);
    let port = cluster.nodes[1].port();
    send(
        &cluster.nodes[0],
        &format!("MIGRATE 127.0.0.1 {port} {{bar}}hash 0 60000 COPY"),
    );
    send(&cluster.nodes[0], "HSET {bar}hash f500 other");
    assert!(
        rebalance(&cluster)
            .failure()
            .contains("hash\" of database 0 differs")
    );
    send(&cluster.nodes[0], "HSET {bar}hash f500 v");
    rebalance(&cluster).success();
    assert_eq!(
        cluster.client().call(&["HLEN", "{bar}hash"]).unwrap().int(),
        1000
    );
}

#[test]
fn the_keys_of_an_import_that_was_just_abandoned_outlast_a_drain() {
    let cluster = amid_migration();
    let (target, id) = (&cluster.nodes[1], cluster.id(2));
    send(target, &format!("CLUSTER SETSLOT {SLOT} STABLE"));
    send(
        target,
        &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 5461 10922 NODE {id}"),
    );
    wait_kept(target);
}

#[test]
fn health_reports_a_stalled_migration_at_both_ends() {
    let cluster = amid_migration();
    for node in &cluster.nodes[..2] {
        wait_finding(node, "slot 5061 has stalled");
    }
    send(&cluster.nodes[0], &format!("CLUSTER SETSLOT {SLOT} STABLE"));
    rebalance(&cluster).success();
    assert_served(&cluster);
}

#[test]
fn restores_in_other_slots_do_not_hide_a_stalled_migration() {
    let cluster = amid_migration();
    let (source, mut client) = (&cluster.nodes[0], cluster.nodes[0].client());
    let dump = call(&mut client, "DUMP b");
    let restore: [&[u8]; 5] = [b"RESTORE", b"b", b"0", dump.bytes().unwrap(), b"REPLACE"];
    send(source, "CONFIG SET cluster-node-timeout 10000");
    wait_until("the finding", LONG, || {
        client.call(&restore).assert_ok();
        health(source).contains("slot 5061 has stalled")
    });
}

#[test]
fn health_reports_a_slot_that_no_node_claims() {
    let cluster = filled();
    send(&cluster.nodes[0], "DEL bar");
    set_slot(&cluster, 0, "NODE", 1);
    wait_finding(&cluster.nodes[1], "for slot 5061");
    (0..3).for_each(|node| set_slot(&cluster, node, "NODE", 1));
    wait_until("the finding to end", LONG, || {
        !health(&cluster.nodes[1]).contains("slot 5061")
    });
}

#[test]
fn moved_keys_in_a_snapshot_that_a_primary_loads_are_kept() {
    let mut cluster = filled();
    send(&cluster.nodes[0], "SAVE");
    let (slot, target) = (SLOT, cluster.id(1));
    let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {target}");
    send(&cluster.nodes[0], &line);
    wait_until("the deletion", LONG, || {
        served(&cluster.nodes[0], &["DBSIZE"]).int() == 1
    });
    send(&cluster.nodes[1], "DEL bar");
    cut_power(&mut cluster.nodes[0]);
    cluster.nodes[0].start();
    wait_kept(&cluster.nodes[0]);
}
