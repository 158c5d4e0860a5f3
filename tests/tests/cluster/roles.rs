//! ACL roles, as in Valkey 9.2: their commands, their files, their sharing, and their move.

use crate::passwords::{PRESETS, call, edit, login, restart};
use eagledb_tests::admin::Running;
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::LONG;
use eagledb_tests::server::run_to_exit;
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

/// The line of `user` in ACL LIST, or nothing.
fn listed(server: &Server, user: &str) -> String {
    let mut lines = texts(&run(server, "ACL LIST")).into_iter();
    let line = lines.find(|line| line.starts_with(&format!("user {user} ")));
    line.unwrap_or_default()
}

fn sharing_node(text: &str) -> Launch {
    let launch = Preset::Durable.launch().config_file(text);
    launch.option("cluster-bus-secret", "the-secret-of-the-bus")
}

/// The state and the problems of each node in CLUSTER SHARED STATUS.
fn states(server: &Server) -> Vec<String> {
    let of_node = |node: &Reply| {
        let fields = node.items();
        [vec![fields[5].text()], texts(&fields[7])]
            .concat()
            .join(" ")
    };
    let status = run(server, "CLUSTER SHARED STATUS");
    status.items().iter().map(of_node).collect()
}

fn wait_shared(nodes: &[Server]) {
    wait_until("all nodes to have all values", LONG, || {
        nodes.iter().flat_map(states).all(|state| state == "ok")
    });
}

/// Restarts a node with an ACL file that has `text`.
fn restart_with_acl_file(node: &mut Server, text: &str) {
    std::fs::write(node.dir().join("users.acl"), text).unwrap();
    node.set_option("aclfile", "users.acl");
    restart(node);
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
            let refusal = run(&server, "ACL LOAD");
            let cause = "users.acl:1: The user 'ann' holds the role 'reader'";
            assert!(refusal.expect_error().contains(cause), "{refusal:?}");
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
        wait_until("health to name the line", LONG, || {
            let health = run(&nodes[1], "INFO health").text();
            health.contains("the line of role reader")
        });
        wait_rights(nodes, "GET b:1", false);
        run(&nodes[2], "ACL SETROLE reader resetkeys ~b:*").assert_ok();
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

#[test]
fn a_command_that_shares_a_user_shares_its_roles() {
    let cluster = Cluster::create(["role own ~* +get\n", "", ""].map(sharing_node).into());
    let nodes = &cluster.nodes;
    run(&nodes[0], "ACL SETUSER ann on nopass role=own").assert_ok();
    wait_until("the user to arrive", LONG, || {
        nodes.iter().all(|it| !listed(it, "ann").is_empty())
    });
    for node in nodes {
        assert!(may(node, "ann", "GET k") && listed(node, "ann").contains(" role=own "));
    }
}

#[test]
fn a_command_that_shares_a_user_gives_no_rights_to_the_users_of_other_nodes() {
    let texts = [
        "role own ~* +get +set\nrole same ~* +del\n",
        "role own ~* +get\nrole same ~* +del\nuser bob on nopass role=own,same\n",
        "",
    ];
    let cluster = Cluster::create(texts.map(sharing_node).into());
    let nodes = &cluster.nodes;
    wait_shared(nodes);
    let refusal = run(&nodes[0], "ACL SETUSER ann on nopass role=same,own");
    let error = refusal.expect_error();
    assert!(
        error.contains("'own'") && error.contains("'bob'") && error.contains(&cluster.id(1)),
        "{error}"
    );
    assert_eq!(listed(&nodes[0], "ann"), "");
    run(&nodes[0], "ACL SETUSER ann on nopass role=same").assert_ok();
    run(&nodes[1], "ACL SETROLE own").assert_ok();
    wait_until("the role to arrive", LONG, || {
        let reply = run(&nodes[0], "ACL SETUSER ann role=own");
        reply.error().is_none()
    });
    assert!(may(&nodes[0], "ann", "GET k") && !may(&nodes[0], "ann", "SET k v"));
    assert!(!may(&nodes[1], "bob", "SET k v"));
}

#[test]
fn a_role_that_is_deleted_while_it_is_given_stays_visible_and_is_reported() {
    let mut cluster = Cluster::create(vec![sharing_node(""); 3]);
    let nodes = &mut cluster.nodes;
    run(&nodes[0], "ACL SETROLE gone ~* +get").assert_ok();
    wait_shared(nodes);
    // Neither change knows of the other.
    for node in &mut nodes[1..] {
        assert!(node.stop().success());
    }
    assert_eq!(run(&nodes[0], "ACL DELROLE gone").int(), 1);
    assert!(nodes[0].stop().success());
    nodes[1..].iter_mut().for_each(Server::start);
    wait_until("the outdated nodes to hear each other", LONG, || {
        let reply = run(&nodes[1], "ACL SETUSER ann on nopass role=gone");
        reply.error().is_none()
    });
    nodes[0].start();
    wait_until("both changes to arrive", LONG, || {
        let has_both = |it| !listed(it, "ann").is_empty() && run(it, "ACL GETROLE gone").is_nil();
        nodes.iter().all(has_both)
    });
    for node in nodes.iter() {
        assert!(listed(node, "ann").contains(" role=gone ") && !may(node, "ann", "GET k"));
    }
    wait_until("the reports", LONG, || {
        let is_told = |it: &String| it.starts_with("incomplete") && it.contains("'gone'");
        let health = run(&nodes[0], "INFO health").text();
        states(&nodes[0]).iter().all(is_told) && health.contains("'gone'")
    });

    // Other changes of the user keep the role.
    run(&nodes[2], "ACL SETUSER ann +ping").assert_ok();
    run(&nodes[2], "CONFIG REWRITE").assert_ok();
    restart(&mut nodes[2]);
    wait_until("the change to arrive", LONG, || {
        nodes.iter().all(|it| may(it, "ann", "PING"))
    });
    assert!(listed(&nodes[0], "ann").contains(" role=gone "));
    run(&nodes[0], "ACL SETUSER ann resetroles").assert_ok();
    wait_shared(nodes);
}

#[test]
fn a_role_is_not_deleted_while_a_user_of_another_nodes_file_holds_it() {
    let text = "role reader ~* +get\nuser ann on nopass role=reader\n";
    let cluster = Cluster::create(["", text, ""].map(sharing_node).into());
    let nodes = &cluster.nodes;
    wait_shared(nodes);
    run(&nodes[1], "ACL SETROLE reader").assert_ok();
    wait_shared(nodes);
    let refusal = run(&nodes[0], "ACL DELROLE reader");
    let error = refusal.expect_error();
    assert!(
        error.contains("'ann'") && error.contains(&cluster.id(1)),
        "{error}"
    );
    assert!(may(&nodes[1], "ann", "GET k"));
    run(&nodes[0], "ACL DELUSER ann").int();
    assert_eq!(run(&nodes[0], "ACL DELROLE reader").int(), 1);
}

#[test]
fn a_user_of_a_file_may_hold_a_shared_role() {
    const ANN: &str = "user ann on nopass role=reader\n";
    let mut cluster = Cluster::create(vec![sharing_node(""); 3]);
    let nodes = &mut cluster.nodes;
    restart_with_acl_file(&mut nodes[2], "");
    run(
        &nodes[0],
        "ACL SETROLE reader ~* &news +get +subscribe +ping",
    )
    .assert_ok();
    wait_shared(nodes);
    std::fs::write(nodes[1].config_path(), ANN).unwrap();
    restart(&mut nodes[1]);
    assert!(may(&nodes[1], "ann", "GET k"));
    assert!(!nodes[1].log_since_start().contains("does not exist"));

    let (node, file) = (&nodes[2], nodes[2].dir().join("users.acl"));
    std::fs::write(&file, ANN).unwrap();
    run(node, "ACL LOAD").assert_ok();
    let mut subscriber = login(node, "ann", "any").unwrap();
    subscriber.call(&["SUBSCRIBE", "news"]).items();
    run(node, "ACL LOAD").assert_ok();
    subscriber.call(&["PING"]).assert_no_error();
    restart(&mut nodes[2]);
    assert!(may(&nodes[2], "ann", "GET k"));
    // Now the file has the role, so the removal of its line would delete it.
    run(&nodes[2], "ACL SAVE").assert_ok();
    std::fs::write(&file, ANN).unwrap();
    run(&nodes[2], "ACL LOAD").expect_error();
}

#[test]
fn a_server_starts_with_a_missing_role_and_names_its_holder() {
    let mut server = Launch::eagledb().config_file("").settle();
    let included = server.dir().join("users.conf");
    std::fs::write(&included, "\nuser ann on nopass role=main\n").unwrap();
    let text = format!("role main ~* +get\ninclude {}\n", included.display());
    std::fs::write(server.config_path(), text).unwrap();
    server.start();
    run(&server, "ACL SETUSER ann resetroles").assert_ok();
    assert_eq!(run(&server, "ACL DELROLE main").int(), 1);
    run(&server, "CONFIG REWRITE").expect_error();
    restart(&mut server);
    assert!(listed(&server, "ann").contains(" role=main ") && !may(&server, "ann", "GET k"));
    let warning = "users.conf:2: The user 'ann' holds the role 'main'";
    assert!(server.log().contains(warning), "{}", server.log());

    std::fs::write(server.config_path(), "").unwrap();
    restart_with_acl_file(&mut server, "user bob on nopass role=main\n");
    assert!(server.log().contains("users.acl:1: The user 'bob'"));
    for line in ["ACL SETUSER bob off", "ACL SAVE", "ACL LOAD"] {
        run(&server, line).assert_ok();
    }
    assert!(listed(&server, "bob").contains(" role=main "));
    run(&server, "ACL SETUSER eve role=main").expect_error();
}

#[test]
fn an_error_in_a_line_of_a_role_names_the_role_and_the_line() {
    let server = Launch::eagledb().settle();
    let mut wrong = Vec::new();
    for (text, is_acl_file, causes) in [
        (
            "\nrole a +gett\n",
            false,
            ["line 2", "role declaration 'a'"],
        ),
        ("role a\nrole a\n", false, ["line 2", "Duplicate role"]),
        ("role a,b\n", false, ["'a,b'", "commas"]),
        ("\nrole a +gett\n", true, ["roles:2", "role 'a'"]),
    ] {
        std::fs::write(server.dir().join("roles"), text).unwrap();
        let line = ["--aclfile", "roles", "--port", "0"];
        let output = run_to_exit(server.dir(), &line[usize::from(!is_acl_file)..]).failure();
        if !causes.iter().all(|cause| output.contains(cause)) {
            wrong.push(output);
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_dry_run_of_exec_checks_its_conditions_as_exec_does() {
    let server = Launch::eagledb().start();
    run(&server, "ACL SETROLE reader ~b* +@read (~c* +exec)").assert_ok();
    run(
        &server,
        "ACL SETUSER ann on nopass +@transaction ~a* role=reader",
    )
    .assert_ok();
    let mut client = login(&server, "ann", "any").unwrap();
    for (line, is_allowed) in [
        ("EXEC IFEQ a 1", true),
        ("EXEC IFEQ b 1", false),
        ("EXEC IFNE a b NX c", true),
        ("EXEC NX a XX b", false),
    ] {
        client.call(&["MULTI"]).assert_ok();
        let reply = client.call(&Vec::from_iter(line.split(' ')));
        assert_eq!(reply.error().is_none(), is_allowed, "{line}");
        let answer = run(&server, &format!("ACL DRYRUN ann {line}")).text();
        let expected = if is_allowed { "OK" } else { "the 'b' key" };
        assert!(answer.ends_with(expected), "{line}: {answer}");
    }
    run(&server, "ACL DRYRUN ann EXEC IFEQ a").expect_error();
}

#[test]
fn users_and_roles_may_name_the_commands_of_later_releases() {
    const NAMES: &str = "sexpire spexpire sexpireat spexpireat sttl spttl sexpiretime spexpiretime spersist saddex bitrangeintarray \
        phset phmset phget phmget phgetall phdel phprefixes phpathcount phpathdel phpathexists phpathscan phscan @pathhash acl|digest config|info";
    let rules = String::from_iter(NAMES.split(' ').map(|name| format!(" +{name} -{name}")));
    let text = format!(
        "user ann on nopass{rules}\nrole reader{rules}\nrename-command SEXPIRE \"\"\ncluster-replica-priority 0\n"
    );
    let server = Launch::eagledb().config_file(&text).start();
    assert!(!may(&server, "ann", "ACL LIST"));
    assert!(!server.log().contains("cluster-replica-priority"));
    for rule in ["+acl|digets", "-config|infos", "+himport|nosuch"] {
        run(&server, &format!("ACL SETUSER ann {rule}")).expect_error();
    }
}
