//! Tests `eagledb move --by-scan` with clusters as the source and as the target. The source forbids replication and CONFIG, as managed
//! services do.

use std::collections::BTreeMap;

use eagledb_tests::admin::Running;
use eagledb_tests::replicas::{LONG, wait_online};
use eagledb_tests::routed::key_slot;
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Cluster, KEYS_OF_ALL, Launch, Server, preset, wait_until};

const QUESTION: &str = "Have all writers stopped?";
const LOGIN: &str = "--user shop --pass secret --to-user default";

fn redis() -> Launch {
    let user = "user shop on >secret ~* &* +@all -psync -sync -replconf -config\n";
    (Launch::redis().config_file(user)).option("repl-diskless-sync-delay", "0")
}

/// Starts two clusters: three Redis shards with some keys, and four empty EagleDB shards that forward commands.
fn clusters() -> (Cluster, Cluster) {
    let old = Cluster::create(vec![redis(); 3]);
    let mut client = old.client();
    for key in (0..600).map(|number| format!("key:{number}")) {
        client.call(&["SET", &key, &key]).unwrap().assert_ok();
    }
    let launch = preset::eagledb().option("cluster-routing", "proxy");
    (old, Cluster::create(vec![launch; 4]))
}

fn begin(from: &Server, to: &Server, more: &str) -> Running {
    let (from, to) = (from.address(), to.address());
    let line = format!("move --by-scan --from {from} --to {to} {more}");
    Running::start(&Vec::from_iter(line.split(' ')))
}

fn until_asked(from: &Server, to: &Server, more: &str) -> Running {
    let mut running = begin(from, to, more);
    running.wait_said(QUESTION);
    running
}

/// Returns the `DEBUG DIGEST-VALUE` of every key on these primaries, by the key's name.
fn digests(primaries: &[Server]) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    for mut client in primaries.iter().map(Server::client) {
        // After a client has sent CLUSTER INFO, a forwarding node treats it as a cluster client. KEYS then lists only the node's own keys.
        let _ = client.call(&["CLUSTER", "INFO"]);
        for key in must(&mut client, "KEYS *").items() {
            let digest = client.call(&["DEBUG", "DIGEST-VALUE", &key.text()]);
            assert_eq!(all.insert(key.text(), digest.items()[0].text()), None);
        }
    }
    all
}

#[test]
fn a_cluster_moves_amid_writers_to_other_shards_and_to_a_single_server() {
    let ((old, new), single) = (clusters(), [preset::eagledb().start()]);
    let library = "#!lua name=lib\nredis.register_function('f', function() return 7 end)";
    old.nodes[2]
        .client()
        .call(&["FUNCTION", "LOAD", library])
        .assert_no_error();
    let mut moves = Vec::new();
    old.while_writing(|| {
        moves.extend([&new.nodes[1], &single[0]].map(|to| until_asked(&old.nodes[1], to, LOGIN)));
    });
    moves.iter_mut().for_each(|running| running.answer("yes"));
    for running in moves {
        let said = running.finish().success();
        assert!(said.contains("has all writes"), "{said}");
    }
    let wanted = digests(&old.nodes);
    assert!(wanted.len() > 600);
    assert_eq!(digests(&new.nodes), wanted);
    assert_eq!(digests(&single), wanted);
    for node in &new.nodes {
        assert_eq!(node.client().info("number_of_libraries"), "1");
    }

    let said = begin(&new.nodes[0], &new.nodes[1], "--replace").finish();
    assert!(said.failure().contains("the same cluster"));
    for key in KEYS_OF_ALL {
        new.client()
            .call(&["SET", key, "stale"])
            .unwrap()
            .assert_ok();
    }
    let mut running = until_asked(&single[0], &new.nodes[0], "--replace");
    running.answer("yes");
    running.finish().success();
    assert_eq!(digests(&new.nodes), wanted);
}

#[test]
fn a_failover_or_a_moved_slot_ends_the_move_with_that_cause() {
    let (mut old, new) = clusters();
    let heir = old.add_replica(redis(), 2);
    wait_online(&old.nodes[2]);
    let fail_over = || {
        let mut client = old.nodes[heir].client();
        must_run(&mut client, "CLUSTER FAILOVER TAKEOVER");
        wait_until("the failover", LONG, || client.info("role") == "master");
    };
    // Choose a slot that has no keys, so that moving it cannot misplace a key.
    let slot = key_slot(b"bar");
    let named = format!("slot {slot} ");
    let changes: [(&dyn Fn(), &str, &str); 3] = [
        (&|| old.move_slot(slot, 0, 1), "old", &named),
        (&|| new.move_slot(slot, 1, 0), "new", &named),
        (&fail_over, "old", "in a failover"),
    ];
    for (change, side, cause) in changes {
        old.wait_agreed();
        new.wait_agreed();
        let mut running = until_asked(&old.nodes[0], &new.nodes[0], &format!("{LOGIN} --replace"));
        change();
        running.answer_unless_ended("yes");
        let said = running.finish().failure();
        let has_side = said.contains(&format!("the {side} cluster is changing"));
        assert!(has_side && said.contains(cause), "{said}");
    }
}

#[test]
fn a_write_that_no_shard_reports_is_found() {
    let (old, new) = clusters();
    for node in &old.nodes {
        must_run(&mut node.client(), "ACL SETUSER shop -client");
    }
    let mut running = until_asked(&old.nodes[0], &new.nodes[0], LOGIN);
    old.client().call(&["SET", "foo", "1"]).unwrap().assert_ok();
    new.client()
        .call(&["SET", "{foo}extra", "1"])
        .unwrap()
        .assert_ok();
    running.answer("yes");
    let said = running.finish().failure();
    let causes = ["\"foo\" of database 0 is missing", "\"{foo}extra\" of"];
    assert!(causes.iter().all(|cause| said.contains(cause)), "{said}");
}

#[test]
fn a_user_with_a_namespace_deletes_no_key_of_others() {
    let old = Launch::redis().start();
    let new = (preset::eagledb().config_file("user shop on >secret ~* &* +@all\n"))
        .option("user-namespaces", "shop")
        .start_alone();
    must_run(&mut new.client(), "SET precious 1");
    let mut running = begin(&old, &new, "--to-user shop --to-pass secret --replace");
    running.answer_unless_ended("yes");
    let said = running.finish().text;
    assert_eq!(must(&mut new.client(), "DBSIZE").int(), 1, "{said}");
    assert!(said.contains("has a namespace"), "{said}");
}

#[test]
fn the_checks_do_not_warn_of_their_own_commands() {
    let (old, new) = (preset::eagledb().start_alone(), Launch::redis().start());
    let said = begin(&old, &new, "--check").finish().success();
    assert!(!said.contains("clients have used"), "{said}");
}

#[test]
fn libraries_that_differ_between_shards_stop_the_move() {
    let old = Cluster::create(vec![redis(); 3]);
    let new = preset::eagledb().start();
    let load = |shard: usize, name: &str, value: u8| {
        let code = format!(
            "#!lua name={name}\nredis.register_function('f', function() return {value} end)"
        );
        let words = ["FUNCTION", "LOAD", "REPLACE", &code];
        assert_eq!(old.nodes[shard].client().call(&words).text(), "lib");
    };
    (0..3).for_each(|shard| load(shard, "lib", 1));
    let mut running = until_asked(&old.nodes[0], &new, LOGIN);
    load(2, "'lib'", 2);
    running.answer("yes");
    let said = running.finish().failure();
    assert!(said.contains("library lib differs"), "{said}");
    let said = begin(&old.nodes[0], &new, LOGIN).finish().failure();
    assert!(
        said.contains("library lib differs") && said.contains("Nothing was changed"),
        "{said}"
    );
}

#[test]
fn the_libraries_of_the_target_are_checked_before_any_change() {
    let [old, new] = [(); 2].map(|()| preset::eagledb().start());
    let load = |server: &Server, library: &str, function: &str| {
        let code =
            format!("#!lua name={library}\nredis.register_function('{function}', function() end)");
        assert_eq!(
            server.client().call(&["FUNCTION", "LOAD", &code]).text(),
            library
        );
    };
    load(&old, "lib", "f");
    load(&new, "lib", "g");
    let said = begin(&old, &new, "--check").finish().failure();
    assert!(said.contains("--replace replaces it"), "{said}");
    begin(&old, &new, "--check --replace").finish().success();
    load(&new, "other", "F");
    let said = begin(&old, &new, "--yes --replace").finish().failure();
    assert!(
        said.contains("function f is in") && said.contains("Nothing was changed"),
        "{said}"
    );
}

#[test]
fn a_name_may_stand_for_all_nodes_of_a_shard() {
    let (primary, replica) = (redis().start_alone(), redis().cluster_node(15_000).start());
    let (port, id) = (
        primary.port(),
        must(&mut primary.client(), "CLUSTER MYID").text(),
    );
    must_run(
        &mut replica.client(),
        &format!("CLUSTER MEET 127.0.0.1 {port}"),
    );
    wait_until("the primary to know its replica", LONG, || {
        let _ = replica.client().call(&["CLUSTER", "REPLICATE", &id]);
        must(&mut primary.client(), "CLUSTER NODES")
            .text()
            .contains("slave")
    });
    wait_online(&primary);
    must_run(&mut primary.client(), "SET key value");
    let ports = [port, replica.port()];
    let name = crate::move_by_scan::proxy(move |number| ports[number.min(1)], |_| ());
    let new = preset::eagledb().start();
    let line = format!(
        "move --by-scan --from 127.0.0.1:{name} --to {}",
        new.address()
    );
    let mut running = Running::start(&Vec::from_iter(line.split(' ')));
    running.wait_said(QUESTION);
    running.answer("yes");
    running.finish().success();
    assert_eq!(must(&mut new.client(), "GET key").text(), "value");
}
