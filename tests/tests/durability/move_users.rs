//! `eagledb move --copy-users`: every server that may become the new primary gets the users, and no user gains a right through a role.

use eagledb_tests::port::Port;
use eagledb_tests::replicas::{follow, wait_online};
use eagledb_tests::sketches::must_run;
use eagledb_tests::tool::Finished;
use eagledb_tests::{Launch, Server, admin};

fn at_once(launch: Launch) -> Launch {
    launch.option("repl-diskless-sync-delay", "0")
}

/// Runs commands that are separated by semicolons.
fn prepare(server: &Server, lines: &str) {
    let mut client = server.client();
    for line in lines.split(';') {
        must_run(&mut client, line);
    }
}

fn run(from: &Server, to: &Server, options: &str) -> Finished {
    let (from, to) = (from.address(), to.address());
    let line = format!("move --from {from} --to {to} {options}");
    admin::run(&Vec::from_iter(line.split(' ')))
}

/// Asserts that both the check and the move say `words`, and leave the users and the role of `new` as they are.
#[track_caller]
fn assert_refused(old: &Server, new: &Server, words: &[&str]) {
    let users = || new.client().call(&["ACL", "LIST"]);
    let before = users();
    for options in ["--check", "--yes --allow-rejections"] {
        let said = run(old, new, &format!("--copy-users {options}")).failure();
        for words in words.iter().chain(&["Nothing was changed"]) {
            assert!(said.contains(words), "{words}: {said}");
        }
    }
    assert_eq!(users(), before);
    assert_eq!(new.client().info("role"), "master");
}

fn accepts_app(server: &Server) -> bool {
    server
        .client()
        .call(&["AUTH", "app", "word"])
        .error()
        .is_none()
}

#[test]
fn a_role_with_other_rules_at_the_new_server_stops_the_move() {
    for (before, after) in [
        ("~shop:* +@read", "~* +@all"),
        ("~* +@all", "~m:* +get"),
        ("~* +get", "~* +get +flushall"),
        ("~* +get (~a +set)", "~* +get (~* +set)"),
        ("&a +publish", "&* +publish"),
        ("+select|1", "+select|2"),
    ] {
        let [old, new] = [(); 2].map(|()| at_once(Launch::eagledb()).start());
        prepare(
            &old,
            &format!("ACL SETROLE ops {before};ACL SETUSER rep on >p role=ops"),
        );
        prepare(
            &new,
            &format!("ACL SETROLE ops {after};ACL SETUSER mon on >m role=ops"),
        );
        assert_refused(&old, &new, &["the role ops", "held by rep", "held by mon"]);
    }
}

#[test]
fn a_role_may_have_the_same_rights_in_other_words() {
    let old = at_once(Launch::eagledb().option("dialect", "valkey-9.1")).start();
    let new = Launch::eagledb().start();
    prepare(
        &old,
        "ACL SETROLE ops ~a ~b +set +get +@hash (~c +del);ACL SETROLE more ~* +@all -@dangerous +info;\
         ACL SETUSER app on >word role=ops,more",
    );
    prepare(
        &new,
        "ACL SETROLE ops ~b ~a +@hash +hget +get +set (+del ~c)",
    );
    // The second run meets the role that the first has copied.
    assert_eq!(run(&old, &new, "--copy-users").code, 3);
    run(&old, &new, "--copy-users --yes").success();
    assert!(accepts_app(&new));
}

#[test]
fn roles_are_not_moved_to_a_server_without_roles() {
    let [old, new] = [Launch::eagledb(), Launch::redis()].map(at_once);
    let single = [old.clone().start(), new.clone().start()];
    let cluster = [old.start_alone(), new.cluster_node(15_000).start()];
    for [old, new] in [&single, &cluster] {
        prepare(old, "ACL SETROLE rd ~* +get;ACL SETUSER rep on >p role=rd");
        assert_refused(old, new, &["has no ACL roles", "role rd", "held by rep"]);
    }
    let said = run(&cluster[0], &cluster[1], "--check").failure();
    assert!(
        said.contains("has no ACL roles") && !said.contains("--copy-users copies"),
        "{said}"
    );
}

#[test]
fn the_replicas_of_a_shard_for_sentinel_clients_get_the_users() {
    let old = at_once(Launch::redis()).start();
    prepare(&old, "ACL SETUSER app on >word ~* +@all");
    let ports = [(); 2].map(|()| Port::claim());
    let nodes = ports.each_ref().map(|port| {
        (at_once(Launch::eagledb()).option("cluster-sentinel-name", "data"))
            .option("cluster-sentinel-port", &port.number().to_string())
            .start()
    });
    let [a, b] = nodes.each_ref().map(Server::address);
    admin::run(&["cluster", "create", &a, &b, "--replicas", "1", "--yes"]).success();
    run(&old, &nodes[0], "--copy-users --yes").success();
    assert_eq!(nodes.each_ref().map(accepts_app), [true; 2]);
}

#[test]
fn the_replicas_of_a_single_server_get_the_users_or_are_named() {
    let [old, new, stranger] = [(); 3].map(|()| at_once(Launch::eagledb()).start());
    prepare(&old, "ACL SETROLE rd +get;ACL SETUSER app on >word role=rd");
    let replica = Launch::eagledb().start();
    // The address that this replica announces leads to a server that has no part in the move.
    let hidden = Launch::eagledb()
        .option("replica-announce-port", &stranger.port().to_string())
        .start();
    follow(&replica, &new);
    follow(&hidden, &new);
    wait_online(&new);
    prepare(&replica, "ACL SETROLE rd +@all");
    assert_refused(&old, &new, &["the role rd", &replica.address()]);
    prepare(&replica, "ACL DELROLE rd");
    let said = run(&old, &new, "--copy-users --yes").success();
    assert_eq!(
        [&new, &replica, &stranger].map(accepts_app),
        [true, true, false]
    );
    let warning = format!("users are not copied to the replica {}", stranger.address());
    assert!(said.contains(&warning), "{said}");
}

/// A file may give a user a role that does not exist. That role grants nothing, until a role of its name appears.
#[test]
fn the_holder_of_a_missing_role_does_not_get_the_role_of_the_other_server() {
    let files = ["role ops ~* +@all\n", "user mon on >m role=ops\n"];
    let [with_role, with_holder] =
        files.map(|text| at_once(Launch::eagledb()).config_file(text).start());
    for (old, new) in [(&with_role, &with_holder), (&with_holder, &with_role)] {
        assert_refused(old, new, &["the role ops", "held by mon", "does not exist"]);
    }
}
