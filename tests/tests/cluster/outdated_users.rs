//! Tests of nodes whose users may be outdated: they grant nothing to the cluster, and health names them.

use crate::passwords::{call, login, restart, wait_logins, wait_well};
use crate::revoked::{TEMPLATE, join, settle, shard, wait_health, write};
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Server, wait_until};
use std::fs;

const GRANT: &str = "ACL SETUSER intruder on >word ~* +@all";

#[track_caller]
fn assert_refused(node: &Server, password: &str, line: &str) {
    let refusal = call(node, password, line).expect_error();
    assert!(refusal.starts_with("TRYAGAIN"), "{line}: {refusal}");
}

fn change_password(nodes: &[Server]) {
    for node in nodes {
        call(node, "old", "CONFIG SET requirepass new").assert_ok();
    }
}

#[test]
fn a_node_that_has_not_heard_from_the_cluster_only_revokes() {
    let mut nodes = shard(Preset::Cache.launch(), TEMPLATE, "old");
    for user in ["shop", "paused"] {
        let line = format!("ACL SETUSER {user} on >word ~* +@all");
        call(&nodes[0], "old", &line).assert_ok();
        wait_logins(&nodes, user, "word", true);
    }
    nodes.iter_mut().for_each(Server::kill9);
    nodes[2].start();
    for line in [
        GRANT,
        "ACL SETUSER shop &news",
        "ACL SETUSER shop -get",
        "ACL SETUSER shop",
        "ACL SETUSER shop off >planted",
        "ACL SETROLE reader +@all",
        "CLUSTER SHARED SET timeout 1000",
    ] {
        assert_refused(&nodes[2], "old", line);
    }
    for line in [
        "ACL DELUSER leaver",
        "ACL SETUSER paused off",
        "CONFIG SET cluster-sharing no",
        "ACL SETUSER shop resetpass >planted",
        "CONFIG SET cluster-sharing yes",
    ] {
        call(&nodes[2], "old", line).assert_no_error();
    }
    nodes[..2].iter_mut().for_each(Server::start);
    for user in ["leaver", "paused", "shop"] {
        wait_logins(&nodes, user, "word", false);
    }
    wait_logins(&nodes, "shop", "planted", false);
    wait_until("the node to grant again", LONG, || {
        call(&nodes[2], "old", GRANT).error().is_none()
    });
}

#[test]
fn a_node_whose_peers_are_gone_grants_once_it_has_forgotten_them() {
    let mut nodes = shard(Preset::Cache.launch(), TEMPLATE, "old");
    let id_of = |node| call(node, "old", "CLUSTER MYID").text();
    let ids = Vec::from_iter(nodes[1..].iter().map(id_of));
    nodes.iter_mut().for_each(Server::kill9);
    nodes[0].start();
    assert_refused(&nodes[0], "old", GRANT);
    let mut client = login(&nodes[0], "default", "old").unwrap();
    let code = "#!lua name=planted\nredis.register_function('planted', function() return 1 end)";
    let refusal = client.call(&["FUNCTION", "LOAD", code]).expect_error();
    assert!(refusal.contains("CLUSTER FORGET"), "{refusal}");
    for id in ids {
        client.call(&["CLUSTER", "FORGET", &id]).assert_ok();
    }
    wait_until("the node to grant again", LONG, || {
        call(&nodes[0], "old", GRANT).error().is_none()
    });
}

#[test]
fn a_node_that_has_lost_the_memory_of_its_passwords_grants_nothing_for_an_old_one() {
    let mut nodes = shard(Preset::Durable.launch(), TEMPLATE, "old");
    change_password(&nodes);
    wait_well(&nodes, "new");
    nodes[2].kill9();
    fs::remove_file(nodes[2].dir().join("nodes.conf.edits")).unwrap();
    for _ in 0..2 {
        nodes[2].start();
        wait_health(&nodes[2], "old", "nodes_differ");
        assert_refused(&nodes[2], "old", GRANT);
        nodes[2].kill9();
    }
    nodes[2].start();
    change_password(&nodes[2..]);
    wait_until("the node to grant again", LONG, || {
        call(&nodes[2], "new", GRANT).error().is_none()
    });
}

#[test]
fn health_names_a_node_that_does_not_share_and_admits_other_logins() {
    let mut nodes = shard(Preset::Cache.launch(), TEMPLATE, "old");
    write(&nodes[2], &format!("{TEMPLATE}cluster-sharing no\n"));
    restart(&mut nodes[2]);
    call(&nodes[0], "old", "ACL DELUSER leaver").int();
    wait_health(&nodes[0], "old", "sharing is off there");
    wait_health(&nodes[2], "old", "sharing is off at this node");
    call(&nodes[2], "old", "ACL DELUSER leaver").int();
    wait_well(&nodes, "old");
}

#[test]
fn a_node_that_has_lost_its_password_is_named_by_the_others_and_grants_them_nothing() {
    let mut nodes = shard(Preset::Cache.launch(), "requirepass old\n", "old");
    call(&nodes[0], "old", "ACL SETUSER shop on >word").assert_ok();
    wait_logins(&nodes, "shop", "word", true);
    write(&nodes[2], "");
    restart(&mut nodes[2]);
    wait_health(&nodes[1], "old", "sharing is off there");
    wait_health(&nodes[2], "any", "sharing is off at this node");
    call(&nodes[2], "any", "ACL SETUSER shop on >planted").assert_ok();
    write(&nodes[2], "requirepass old\n");
    restart(&mut nodes[2]);
    wait_well(&nodes, "old");
    wait_logins(&nodes, "shop", "planted", false);
}

#[test]
fn changes_before_a_node_joins_are_reported_and_their_revocations_last() {
    let mut node = settle(Preset::Cache.launch(), TEMPLATE);
    node.start();
    call(&node, "old", "ACL SETUSER shop on >word").assert_ok();
    call(&node, "old", "ACL DELUSER leaver unknown").int();
    call(&node, "old", "CLUSTER ADDSLOTSRANGE 0 16383").assert_ok();
    wait_health(&node, "old", "changed leaver and shop before");
    call(&node, "old", "ACL SETUSER shop").assert_ok();
    wait_health(&node, "old", "changed leaver before");
    restart(&mut node);
    assert!(login(&node, "shop", "word").is_some());
    assert!(login(&node, "leaver", "word").is_none());
    wait_health(&node, "old", "revoked login of leaver");
}

#[test]
fn a_forgotten_node_reports_that_it_misses_changes() {
    let mut nodes = shard(Preset::Cache.launch(), TEMPLATE, "old");
    let mut node = settle(Preset::Cache.launch(), TEMPLATE);
    node.start();
    join(&node, &nodes[0], "old");
    let id = call(&node, "old", "CLUSTER MYID").text();
    nodes.push(node);
    wait_well(&nodes, "old");
    for node in &nodes[..3] {
        // The node may already have heard of this from another one.
        let _ = call(node, "old", &format!("CLUSTER FORGET {id}"));
    }
    wait_health(&nodes[3], "old", "may have forgotten it");
}
