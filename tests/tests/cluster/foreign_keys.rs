//! Keys in slots of other shards are reported, and saved before they are deleted, unless a move accounts for them.

use crate::kept_copies::{has_kept, health, is_reported, kept, refusal};
use crate::lossless::served;
use crate::lost_data::cut_power;
use eagledb_tests::filling::call;
use eagledb_tests::replicas::{LONG, wait_linked};
use eagledb_tests::{Cluster, Launch, Server, admin, wait_until};
use std::fs;

/// The slot of `bar`.
const SLOT: u16 = 5061;

fn send(node: &Server, line: &str) {
    served(node, &Vec::from_iter(line.split(' ')));
}

/// Three primaries. The first one has `bar`, and `b` in another slot.
fn filled() -> Cluster {
    let cluster = Cluster::create(vec![Launch::eagledb(); 3]).without_failures();
    send(&cluster.nodes[0], "MSET bar precious");
    send(&cluster.nodes[0], "MSET b unaffected");
    cluster
}

/// The second node takes the slot without its keys.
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
    fs::remove_dir(draft).unwrap();
    loser.start();
    wait_kept(loser);
}

/// The slot has moved key by key, and a power cut has left its keys only in the source's snapshot.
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
