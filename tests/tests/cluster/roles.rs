//! ACL roles, as in Valkey 9.2: their commands, their files, their sharing, and their move.

use crate::passwords::{PRESETS, call, edit, login, restart};
use eagledb_tests::admin::Running;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Cluster, Launch, Reply, Server, wait_until};

fn run(server: &Server, line: &str) -> Reply {
    call(server, "any", line)
}

fn may(server: &Server, user: &str, line: &str) -> bool {
    let reply = run(server, &format!("ACL DRYRUN {user} {line}"));
    reply.error().is_none() && reply.text() == "OK"
}

fn texts(reply: &Reply) -> Vec<String> {
    reply.items().iter().map(Reply::text).collect()
}

#[test]
fn a_user_has_the_present_rights_of_its_roles() {
    let server = Launch::eagledb().start();
    for line in [
        "ACL SETROLE reader +get ~a:* (+subscribe &news)",
        "ACL SETROLE writer +set ~b:*",
        "ACL SETUSER ann on nopass role=reader,writer +del ~c:*",
    ] {
        run(&server, line).assert_ok();
    }
    let lines = ["GET a:1", "SET b:1 v", "DEL c:1", "GET b:1", "GET c:1"];
    assert_eq!(
        lines.map(|line| may(&server, "ann", line)),
        [true, true, true, false, false]
    );
    assert_eq!(texts(&run(&server, "ACL ROLES")), ["reader", "writer"]);
    let last = |line| texts(run(&server, line).items().last().unwrap());
    assert_eq!(last("ACL GETROLE reader"), ["ann"]);
    assert_eq!(last("ACL GETUSER ann"), ["reader", "writer"]);
    assert!(run(&server, "ACL GETROLE nosuch").is_nil());
    for (line, error) in [
        ("ACL SETROLE reader +del on", "modifier 'on'"),
        ("ACL SETROLE reader role=writer", "Syntax error"),
        ("ACL SETROLE a,b", "commas"),
        ("ACL SETUSER ann role=nosuch", "does not exist"),
        ("ACL DELROLE nosuch writer", "'writer' is assigned"),
    ] {
        assert!(run(&server, line).expect_error().contains(error), "{line}");
    }
    assert!(!may(&server, "ann", "DEL a:1") && may(&server, "ann", "GET a:1"));

    let [mut reader, mut subscriber] = [(); 2].map(|()| login(&server, "ann", "any").unwrap());
    subscriber.call(&["SUBSCRIBE", "news"]).items();
    assert!(reader.call(&["GET", "a:1"]).is_nil());
    run(&server, "ACL SETROLE reader clearselectors -get").assert_ok();
    assert!(subscriber.rest().is_empty());
    assert!(
        reader
            .call(&["GET", "a:1"])
            .expect_error()
            .starts_with("NOPERM")
    );
    run(&server, "ACL SETUSER ann resetroles").assert_ok();
    assert!(!may(&server, "ann", "SET b:1 v"));
    assert_eq!(run(&server, "ACL DELROLE nosuch writer").int(), 1);
}

#[test]
fn roles_are_read_from_both_kinds_of_file_and_written_to_them() {
    const TEXT: &str = "user ann on nopass role=reader\nrole reader +get ~a:*\n";
    let configured = Launch::eagledb().config_file(TEXT).settle();
    let with_file = Launch::eagledb().option("aclfile", "users.acl").settle();
    let file = with_file.dir().join("users.acl");
    std::fs::write(&file, TEXT).unwrap();
    for (mut server, save) in [(configured, "CONFIG REWRITE"), (with_file, "ACL SAVE")] {
        server.start();
        assert!(may(&server, "ann", "GET a:1"));
        run(&server, "ACL SETROLE reader (+set ~b:*)").assert_ok();
        run(&server, save).assert_ok();
        restart(&mut server);
        assert!(may(&server, "ann", "GET a:1") && may(&server, "ann", "SET b:1 v"));
        if save == "ACL SAVE" {
            std::fs::write(&file, "user ann on nopass role=reader\n").unwrap();
            assert!(run(&server, "ACL LOAD").expect_error().contains("'reader'"));
            assert!(may(&server, "ann", "GET a:1"));
        }
    }
}

#[test]
fn roles_are_shared_like_users() {
    for preset in PRESETS {
        let launch = preset.launch().config_file("");
        let launch = launch.option("cluster-bus-secret", "the-secret-of-the-bus");
        let mut cluster = Cluster::create(vec![launch; 3]);
        let nodes = &mut cluster.nodes;
        let wait_rights = |nodes: &[Server], line: &str, is_allowed: bool| {
            wait_until(line, LONG, || {
                nodes.iter().all(|it| may(it, "ann", line) == is_allowed)
            });
        };
        run(&nodes[0], "ACL SETROLE reader +get ~a:*").assert_ok();
        run(&nodes[0], "ACL SETUSER ann on nopass role=reader").assert_ok();
        wait_rights(nodes, "GET a:1", true);
        assert!(run(&nodes[1], "ACL DELROLE reader").error().is_some());
        run(&nodes[1], "CONFIG REWRITE").assert_ok();
        edit(&nodes[1], |line| Some(line.replace("~a:*", "~b:*")));
        nodes[1..].iter_mut().for_each(restart);
        wait_rights(nodes, "GET b:1", true);
        wait_rights(nodes, "GET a:1", false);
        run(&nodes[2], "ACL SETUSER ann resetroles").assert_ok();
        assert_eq!(run(&nodes[2], "ACL DELROLE reader").int(), 1);
        wait_until("the role to go", LONG, || {
            nodes
                .iter()
                .all(|it| run(it, "ACL ROLES").items().is_empty())
        });
    }
}

#[test]
fn a_move_copies_roles_with_their_users() {
    let old = Launch::eagledb()
        .option("repl-diskless-sync-delay", "0")
        .start();
    let new = Launch::eagledb().start();
    run(&old, "ACL SETROLE reader +get ~a:*").assert_ok();
    run(&old, "ACL SETUSER ann on nopass role=reader").assert_ok();
    let (from, to) = (old.address(), new.address());
    Running::start(&[
        "move",
        "--from",
        &from,
        "--to",
        &to,
        "--yes",
        "--copy-users",
    ])
    .finish()
    .success();
    assert!(may(&new, "ann", "GET a:1") && !may(&new, "ann", "GET b:1"));
}
