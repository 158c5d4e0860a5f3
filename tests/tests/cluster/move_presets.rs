//! Tests `eagledb move` from a Redis cluster to nodes that are configured with only a preset and a password. Every client must still be
//! able to log in afterwards.

use eagledb_tests::admin::Running;
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::LONG;
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Client, Cluster, KEYS_OF_ALL, Launch, Peer, Server, wait_until};
use rustix::process::Signal;

fn signed_in(node: &Server) -> Client {
    let mut client = node.client();
    must_run(&mut client, "AUTH word");
    client
}

fn at_once(launch: Launch) -> Launch {
    launch.option("repl-diskless-sync-delay", "0")
}

fn start_new(preset: Preset) -> Server {
    let launch = at_once(preset.launch()).option("requirepass", "word");
    launch.cluster_node(15_000).start()
}

fn move_line(from: &Server, to: &[Server], more: &str) -> Vec<String> {
    let to = Vec::from_iter(to.iter().map(Server::address)).join(",");
    let line = format!("move -a word --from {} --to {to} {more}", from.address());
    line.split_whitespace().map(str::to_owned).collect()
}

fn start(line: &[String]) -> Running {
    Running::start(&Vec::from_iter(line.iter().map(String::as_str)))
}

fn has_in_info(node: &Server, text: &str) -> bool {
    must(&mut signed_in(node), "CLUSTER INFO")
        .text()
        .contains(text)
}

#[test]
fn an_interrupted_move_serves_and_the_preset_returns_when_redis_has_left() {
    let old = Cluster::create(vec![at_once(Launch::redis()); 3]);
    let ids = [0, 1, 2].map(|index| old.id(index));
    for node in &old.nodes {
        must_run(&mut node.client(), "CONFIG SET requirepass word");
    }
    let mut new = [(); 3].map(|()| start_new(Preset::Durable));
    let line = move_line(&old.nodes[0], &new, "--yes");
    let mut running = start(&line);
    running.wait_said("has taken over");
    running.signal(Signal::INT);
    running.finish();
    let write_all = |seed: &Server| {
        for key in KEYS_OF_ALL {
            wait_until("a write", LONG, || {
                let said = seed.cli(&["-a", "word", "-c", "SET", key, "value"]);
                said.text.lines().any(|line| line == "OK")
            });
        }
    };
    write_all(&old.nodes[2]);
    new[0].kill9();
    new[0].start();
    write_all(&new[0]);
    let wait_linked = |node: &Server| {
        wait_until("the links", LONG, || {
            let info = must(&mut signed_in(node), "INFO replication").text();
            let nodes = must(&mut signed_in(node), "CLUSTER NODES").text();
            !info.contains("link_status:down")
                && !nodes.contains("fail")
                && has_in_info(node, "state:ok")
        });
    };
    old.nodes.iter().chain(&new).for_each(wait_linked);
    start(&line).finish().success();

    let seed = new[0].address();
    for id in &ids {
        assert!(
            new.iter()
                .all(|node| has_in_info(node, "cluster_admits_foreign:yes"))
        );
        (new[0].cli(&["-a", "word", "--cluster", "del-node", &seed, id])).success();
    }
    for node in &new {
        wait_until("lossless failover", LONG, || {
            has_in_info(node, "cluster_lossless_state:serving")
        });
        assert!(!node.dir().join("nodes.conf.foreign").exists());
    }
    write_all(&new[0]);
    let stranger = Launch::redis().cluster_node(15_000).start();
    let refusals = || signed_in(&new[0]).cluster_info("cluster_bus_links_refused");
    let before = refusals();
    let meet = format!("CLUSTER MEET 127.0.0.1 {}", new[0].port());
    must_run(&mut stranger.client(), &meet);
    wait_until("the bus to refuse Redis", LONG, || refusals() != before);
    assert_eq!(signed_in(&new[0]).cluster_info("cluster_known_nodes"), "3");
}

#[test]
fn a_cluster_is_not_handed_over_to_nodes_that_would_reject_its_clients() {
    let old = at_once(Launch::redis()).start_alone();
    for line in [
        "ACL SETUSER shop on >first ~shop:* +@read +@write -@dangerous (~log:* +rpush)",
        "ACL SETUSER mail on >second ~* +@all",
        "CONFIG SET requirepass word",
    ] {
        must_run(&mut old.client(), line);
    }
    let mut new = [start_new(Preset::Cache)];
    let mut client = signed_in(&new[0]);
    must_run(&mut client, "ACL SETUSER mail on >other ~* +@all");
    must_run(
        &mut client,
        "CONFIG SET min-replicas-to-write 2 proto-max-bulk-len 1mb",
    );
    let run = |more| start(&move_line(&old, &new, more)).finish();
    let said = run("--yes").failure();
    for words in [
        "shop is missing",
        "mail has other passwords",
        "--copy-users",
        "min-replicas-to-write is 2",
        "another proto-max-bulk-len",
        "of these users: mail.",
        "Nothing was changed",
    ] {
        assert!(said.contains(words), "{said}");
    }
    assert!(
        run("--check --allow-rejections")
            .success()
            .contains("shop is missing")
    );
    assert!(!has_in_info(&new[0], "cluster_admits_foreign"));
    must_run(
        &mut client,
        "CONFIG SET min-replicas-to-write 0 proto-max-bulk-len 512mb",
    );

    let mut running = start(&move_line(&old, &new, "--copy-users"));
    running.wait_said("Hand over now?");
    must_run(&mut signed_in(&old), "ACL SETUSER late on >third");
    running.answer("yes");
    assert!(running.finish().failure().contains("late is missing"));
    run("--yes --copy-users").success();
    new[0].kill9();
    new[0].start();
    let mut client = new[0].client();
    for login in ["AUTH mail second", "AUTH late third", "AUTH shop first"] {
        must_run(&mut client, login);
    }
    assert!(
        client
            .call(&["GET", "other"])
            .expect_error()
            .starts_with("NOPERM")
    );

    must_run(&mut signed_in(&new[0]), "ACL DELUSER late");
    wait_until("the old node to follow", LONG, || {
        signed_in(&old).info("master_link_status") == "up"
    });
    let back = move_line(&new[0], std::slice::from_ref(&old), "--check");
    let said = start(&back).finish().text;
    assert!(said.contains("of these users: late."), "{said}");
}

#[test]
fn a_move_names_a_bus_secret_that_only_some_nodes_of_eagledb_have() {
    let old = Launch::eagledb()
        .option("cluster-bus-secret", "")
        .start_alone();
    must_run(&mut old.client(), "CONFIG SET requirepass word");
    let new = [start_new(Preset::Durable)];
    let said = start(&move_line(&old, &new, "--check")).finish().failure();
    assert!(said.contains("`cluster-bus-secret` is set"), "{said}");
}

#[test]
fn foreign_nodes_are_admitted_only_by_a_user_who_may_change_settings() {
    let node = start_new(Preset::Durable);
    let mut client = signed_in(&node);
    must_run(&mut client, "ACL SETUSER operator on >word +@all -config");
    let mut operator = node.client();
    must_run(&mut operator, "AUTH operator word");
    let admit = |client: &mut Client| client.call(&["CLUSTER", "ADMIT-FOREIGN"]).expect_error();
    assert!(admit(&mut operator).starts_with("NOPERM"));
    let launch = Preset::Durable.launch().option("requirepass", "word");
    let launch = launch.option("cluster-bus-port-protected-mode", "yes");
    let protected = launch.cluster_node(15_000).start();
    assert!(admit(&mut signed_in(&protected)).contains("protected-mode"));
    assert!(!has_in_info(&node, "admits_foreign") && !has_in_info(&protected, "admits_foreign"));
}

/// A new node has its data before it knows the whole cluster, and answers CLUSTERDOWN until then.
#[test]
fn all_keys_are_compared_although_the_new_nodes_have_just_joined() {
    let Some(redis) = Peer::Redis88.launch() else {
        return;
    };
    let old = Cluster::create(vec![at_once(redis); 3]);
    let mut client = old.client();
    for number in 0..300 {
        let reply = client.call(&["SET", &format!("k{number}"), "v"]);
        reply.unwrap().assert_ok();
    }
    for node in &old.nodes {
        must_run(&mut node.client(), "CONFIG SET requirepass word");
    }
    let new = [(); 3].map(|()| start_new(Preset::Durable));
    let said = start(&move_line(&old.nodes[0], &new, "--yes"))
        .finish()
        .success();
    let counts = said.lines().filter_map(|line| {
        let (count, _) = line.strip_prefix("Compared ")?.split_once(' ')?;
        count.parse::<u64>().ok()
    });
    assert_eq!(counts.sum::<u64>(), 300, "{said}");
}
