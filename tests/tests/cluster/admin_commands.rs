//! `eagledb move`, `cluster upgrade`, `cluster status` and `cluster start` lose nothing without a word.

use eagledb_tests::admin::{self, Running};
use eagledb_tests::port::Port;
use eagledb_tests::replicas::{LONG, wait_linked};
use eagledb_tests::tls::Certificates;
use eagledb_tests::{
    Client, Cluster, KEYS_OF_ALL, Launch, Peer, Reply, Server, preset, wait_until,
};
use rustix::process::Signal;
use tempfile::TempDir;

fn call(client: &mut Client, line: &str) -> Reply {
    let reply = client.call(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(reply.error(), None, "{line}");
    reply
}

fn at_once(launch: Launch) -> Launch {
    launch.option("repl-diskless-sync-delay", "0")
}

/// Whether the primary knows that another node is its replica.
fn knows_replica(primary: &Server) -> bool {
    let mut client = primary.client();
    let id = call(&mut client, "CLUSTER MYID").text();
    !client
        .call(&["CLUSTER", "REPLICAS", &id])
        .items()
        .is_empty()
}

/// Runs `eagledb move --yes` from the cluster of `from` to the nodes `to`.
fn move_to(from: &Server, to: &[Server]) -> eagledb_tests::tool::Finished {
    let to: Vec<String> = to.iter().map(Server::address).collect();
    admin::run(&[
        "move",
        "--yes",
        "--from",
        &from.address(),
        "--to",
        &to.join(","),
    ])
}

#[test]
fn a_cluster_goes_back_to_redis_8_8_with_its_arrays_and_is_never_down() {
    let Some(redis) = Peer::Redis88.launch() else {
        return;
    };
    let cluster = Cluster::create(vec![at_once(preset::eagledb()); 3]);
    let mut client = cluster.client();
    for key in KEYS_OF_ALL {
        assert_eq!(
            client.call(&["ARSET", key, "0", key]).unwrap().error(),
            None
        );
    }
    let new = [(); 3].map(|()| at_once(redis.clone()).cluster_node(15_000).start());
    move_to(&cluster.nodes[0], &new).success();
    let mut client = eagledb_tests::RoutedClient::new(new[0].port());
    for key in KEYS_OF_ALL {
        assert_eq!(
            client.call(&["ARGET", key, "0"]).unwrap().bytes(),
            Some(key.as_bytes())
        );
    }
    // A node that is down for a millisecond logs that, whether or not a client has asked it then.
    for node in cluster.nodes.iter().chain(&new) {
        let log = node.log();
        let (_, since_up) = log.split_once("Cluster state changed: ok").unwrap();
        assert!(!since_up.contains("Cluster state changed: fail"), "{log}");
    }
}

#[test]
fn neither_a_move_nor_an_upgrade_hands_slots_to_a_replica_that_lacks_data() {
    let node = at_once(preset::eagledb()).start_alone();
    call(&mut node.client(), "ARSET array 0 x").assert_no_error();
    call(&mut node.client(), "CONFIG RESETSTAT").assert_no_error();
    let old = [at_once(Launch::redis()).cluster_node(15_000).start()];
    let said = move_to(&node, &old).failure();
    assert!(
        said.contains("it lacks arrays") && said.contains("0 of 1 shards"),
        "{said}"
    );
    wait_until("the replica to be known", LONG, || knows_replica(&node));
    let port = node.port().to_string();
    let said = admin::run(&["cluster", "upgrade", "-p", &port, "--restart", "false"]).failure();
    assert!(
        said.contains("it lacks arrays") && said.contains("Nothing was changed"),
        "{said}"
    );
    assert_eq!(node.client().info("role"), "master");
}

#[test]
fn an_upgrade_keeps_settings_and_users_that_were_made_at_run_time() {
    let launch = at_once(preset::eagledb()).config_file("user retired on nopass\n");
    let mut nodes = [
        launch.clone().start_alone(),
        launch.cluster_node(15_000).start(),
    ];
    let (primary, replica) = (nodes[0].port().to_string(), &nodes[1]);
    let id = call(&mut nodes[0].client(), "CLUSTER MYID").text();
    call(
        &mut replica.client(),
        &format!("CLUSTER MEET 127.0.0.1 {primary}"),
    )
    .assert_no_error();
    wait_until("the nodes to meet", LONG, || {
        replica
            .client()
            .call(&["CLUSTER", "REPLICATE", &id])
            .error()
            .is_none()
            && knows_replica(&nodes[0])
            && replica.client().cluster_info("cluster_state") == "ok"
    });
    wait_linked(replica);
    for node in &nodes {
        let mut client = node.client();
        call(
            &mut client,
            "ACL SETUSER shop on >sesame ~cart:* +get (~log:* +set)",
        )
        .assert_no_error();
        call(&mut client, "ACL DELUSER retired").assert_no_error();
        call(
            &mut client,
            "CONFIG SET maxmemory 1gb masterauth sesame requirepass sesame availability-zone a",
        )
        .assert_no_error();
    }
    let state = |node: &Server| {
        let mut client = node.client();
        call(&mut client, "AUTH sesame").assert_no_error();
        [
            "ACL USERS",
            "CONFIG GET maxmemory",
            "CONFIG GET availability-zone",
            "CONFIG GET requirepass",
        ]
        .map(|line| call(&mut client, line))
    };
    let before = state(&nodes[0]);
    let mut upgrade = Running::start(&["cluster", "upgrade", "-p", &primary, "--pass", "sesame"]);
    for node in nodes.iter_mut().rev() {
        upgrade.wait_said(&format!("restart {} now", node.address()));
        node.kill9();
        node.spawn();
    }
    let said = upgrade.finish().success();
    for node in &nodes {
        assert!(node.client().call(&["PING"]).error().is_some(), "{said}");
        assert_eq!(state(node), before);
        let mut shop = node.client();
        call(&mut shop, "AUTH shop sesame").assert_no_error();
        let is_denied = |shop: &mut Client, words: &[&str]| {
            shop.call(words)
                .error()
                .is_some_and(|error| error.starts_with("NOPERM"))
        };
        assert!(is_denied(&mut shop, &["SET", "cart:1", "x"]));
        assert!(!is_denied(&mut shop, &["SET", "log:1", "x"]));
    }
    // With a preset, a node soon stores its new password by itself. So `masterauth` is named only after an early kill.
    for words in ["maxmemory", "shop, retired", "CONFIG REWRITE"] {
        assert!(
            said.contains(words) && !said.contains("sesame"),
            "{words}\n{said}"
        );
    }
}

#[test]
fn an_upgrade_warns_of_a_bus_secret_that_the_next_restart_changes() {
    let mut node = preset::eagledb().start_alone();
    let port = node.port().to_string();
    let mut upgrade = Running::start(&["cluster", "upgrade", "-p", &port, "--allow-gaps"]);
    upgrade.wait_said(&format!("restart {} now", node.address()));
    node.kill9();
    node.set_option("cluster-bus-secret", "a-secret-of-16-bytes-or-more");
    node.spawn();
    let said = upgrade.finish().success();
    assert!(said.contains("would shut it out"), "{said}");
}

#[test]
fn an_upgrade_from_files_takes_what_the_node_starts_with() {
    let mut node = preset::eagledb().start_alone();
    call(
        &mut node.client(),
        "ACL SETUSER blind on nopass +@all -config",
    )
    .assert_no_error();
    let port = node.port().to_string();
    let upgrade = ["cluster", "upgrade", "-p", &port, "--allow-gaps"];
    let said =
        admin::run(&[&upgrade[..], &["--user", "blind", "--restart", "false"]].concat()).failure();
    assert!(said.contains("Nothing was changed"), "{said}");
    let mut running = Running::start(&[&upgrade[..], &["--from-files"]].concat());
    running.wait_said("now");
    node.kill9();
    node.set_option("maxclients", "77");
    node.start();
    running.finish().success();
    assert_eq!(node.client().info("maxclients"), "77");
}

#[test]
fn the_status_of_a_cluster_that_is_down_is_a_failure() {
    for launch in [Launch::eagledb(), Launch::redis()] {
        let node = launch.start_alone();
        let status = || admin::run(&["cluster", "status", "-p", &node.port().to_string()]);
        status().success();
        call(&mut node.client(), "CLUSTER DELSLOTS 7").assert_no_error();
        wait_until("the cluster to be down", LONG, || {
            node.client().cluster_info("cluster_state") == "fail"
        });
        let said = status().failure();
        assert!(
            said.starts_with("cluster_state:fail, 16383 of") && !said.contains("all well"),
            "{said}"
        );
    }
}

#[test]
fn a_local_cluster_refuses_to_lose_its_password_and_warns_of_a_lost_preset() {
    let (ports, dir) = (Port::claim_row(1), TempDir::new().unwrap());
    let port = ports[0].number().to_string();
    let folder = dir.path().to_str().unwrap();
    let line = [
        "cluster",
        "start",
        "--nodes",
        "1",
        "--base-port",
        &port,
        "--dir",
        folder,
    ];
    let start = |options: &[&str]| {
        let mut local = Running::start(&[&line[..], options].concat());
        local.wait_said("Ctrl-C stops the cluster");
        local.signal(Signal::INT);
        local.finish().success()
    };
    let said = start(&["--", "--requirepass", "sesame", "--preset", "durable"]);
    assert!(!said.contains("gives it NO"), "{said}");
    let mut refused = Running::start(&line);
    refused.wait_said("gives it NO PASSWORD");
    refused.finish().failure();
    std::fs::remove_file(dir.path().join("had-password")).unwrap();
    let said = start(&[]);
    assert!(said.contains("gives it NO PRESET"), "{said}");
}

#[test]
fn a_mistyped_command_names_the_right_one() {
    assert!(admin::run(&["help"]).success().contains("Usage:"));
    let said = admin::run(&["help", "cluster", "start"]).success();
    assert!(said.contains("--replicas"), "{said}");
    for (word, meant) in [
        ("status", "cluster status"),
        ("stats", "cluster status"),
        ("clsuter", "cluster"),
        ("Backups", "backup"),
        ("pool-check", "pool check"),
        ("version", "--version"),
    ] {
        let said = admin::run(&[word]).failure();
        assert!(said.ends_with(&format!(" {meant}`?\n")), "{said}");
        assert!(!said.contains("can't open"), "{said}");
    }
    let said = admin::run(&["nonsense"]).failure();
    assert!(said.contains("--help` lists the commands"), "{said}");
    let said = admin::run(&["missing.conf"]).failure();
    assert!(
        said.contains("can't open config file") && !said.contains("neither"),
        "{said}"
    );
    let said = admin::run(&["-p", "0"]).failure();
    assert!(said.contains("two dashes"), "{said}");
}

#[test]
fn dash_h_is_the_help_alone_and_the_host_with_a_value() {
    for command in [
        "cluster status",
        "cluster upgrade",
        "cluster stop",
        "backup",
        "restore",
        "move",
    ] {
        let line: Vec<&str> = command.split(' ').chain(["-h"]).collect();
        let said = admin::run(&line).success();
        assert!(said.contains(&format!(" {command} [OPTIONS]")), "{said}");
    }
    let node = Launch::eagledb().start_alone();
    let port = node.port().to_string();
    let said = admin::run(&["cluster", "status", "-h", "127.0.0.1", "-p", &port]).success();
    assert!(said.starts_with("cluster_state:ok"), "{said}");
    for line in [
        ["cluster", "stop", "-h", "127.0.0.1"],
        ["cluster", "-h", "127.0.0.1", "status"],
    ] {
        let said = admin::run(&line).failure();
        assert!(said.contains("-h takes no host here"), "{said}");
    }
    // As in a script whose variable for the host is empty.
    admin::run(&["backup", "-p", &port, "directory", "-h"]).failure();
}

#[test]
fn tls_at_a_plain_port_is_named_as_the_cause() {
    let certificates = Certificates::make();
    let plain = Launch::eagledb().option("requirepass", "sesame").start();
    let (port, ca) = (plain.port().to_string(), certificates.path("ca.crt"));
    let said = admin::run(&["cluster", "status", "-p", &port, "--tls", "--cacert", &ca]).failure();
    assert!(said.contains("does not use TLS; leave out --tls"), "{said}");
}

#[test]
fn a_local_cluster_takes_options_with_an_equals_sign_and_nodes_with_their_host() {
    let (ports, folder) = (Port::claim_row(1), TempDir::new().unwrap());
    let (port, dir) = (
        ports[0].number(),
        format!("--dir={}", folder.path().display()),
    );
    let own = [
        "cluster",
        "start",
        "--nodes=1",
        &format!("--base-port={port}"),
        &dir,
        "--",
    ];
    let of_nodes = [
        "--maxclients=77",
        "--save=",
        "--masterauth=a \"=b",
        "--masteruser c=d",
        "--syslog-ident",
        "--e=f",
    ];
    let mut local = Running::start(&[&own[..], &of_nodes].concat());
    local.wait_said("Ctrl-C stops the cluster");
    let mut client = Client::connect(port).unwrap();
    for (name, value) in [
        ("maxclients", "77"),
        ("save", ""),
        ("masterauth", "a \"=b"),
        ("masteruser", "c=d"),
        ("syslog-ident", "--e=f"),
    ] {
        assert_eq!(
            client.call(&["CONFIG", "GET", name]).items()[1].text(),
            value
        );
    }
    for order in ["restart", "stop"] {
        admin::run(&["cluster", order, &format!("127.0.0.1:{port}"), &dir]).success();
    }
    admin::run(&["--test-memory=1"]).success();
}

#[test]
fn every_command_that_asks_a_server_takes_host_and_port_as_one_word() {
    let node = Launch::eagledb().start_alone();
    let (address, dir) = (node.address(), TempDir::new().unwrap());
    let host = format!("--host={address}");
    for (name, seed) in [("argument", &address), ("option", &host)] {
        let [backup, archive] =
            ["backup", "archive"].map(|kind| format!("{}/{kind}-{name}", dir.path().display()));
        admin::run(&["cluster", "status", seed]).success();
        admin::run(&["cluster", "rebalance", "--dry-run", seed]).success();
        let version = concat!("--to-version=", env!("CARGO_PKG_VERSION"));
        admin::run(&["cluster", "upgrade", seed, version, "--allow-gaps"]).success();
        admin::run(&["backup", &backup, seed]).success();
        admin::run(&["restore", &backup, seed]).success();
        let mut archiver = Running::start(&["archive", "run", &archive, seed]);
        archiver.wait_said("The archive begins at");
        // The node is no standby, so these only reach it.
        for action in ["follow", "promote"] {
            Running::start(&["standby", action, &archive, seed]).wait_said(&address);
        }
        let twice = admin::run(&["restore", &backup, seed, "--port", &node.port().to_string()]);
        assert_eq!(twice.code, 2, "{}", twice.text);
    }
    admin::run(&[
        "cluster",
        "scale",
        &address,
        "--replicas=0",
        "--dry-run",
        &host,
    ])
    .success();
    let said = admin::run(&["backup", &address, dir.path().to_str().unwrap()]).failure();
    assert!(said.contains("the path comes first"), "{said}");
}

#[test]
fn the_help_says_what_defaults_and_flags_mean() {
    let said = admin::run(&["help", "cluster", "start"]).success();
    assert!(
        said.contains("Default: as at the last start, or 0"),
        "{said}"
    );
    let said = admin::run(&["help", "backup"]).success();
    assert!(said.contains("Do not pause writes"), "{said}");
}

#[test]
fn a_restore_by_pattern_says_that_it_counts_the_matches() {
    let (server, dir) = (Launch::eagledb().start(), TempDir::new().unwrap());
    let (backup, address) = (dir.path().to_str().unwrap(), server.address());
    call(&mut server.client(), "MSET a 1 b 2").assert_no_error();
    admin::run(&["backup", backup, &address]).success();
    for (pattern, found) in [
        ("a*", "1 key matching 'a*'"),
        ("c*", "no key matching 'c*'"),
    ] {
        let said =
            admin::run(&["restore", backup, &address, "--merge", "--match", pattern]).success();
        assert!(said.contains(found), "{said}");
    }
}
