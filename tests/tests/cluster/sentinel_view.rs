//! One shard with a witness, whose nodes answer clients of Sentinel (`cluster-sentinel-name`). `tests/lab/sentinel` has real clients.

use eagledb_tests::admin::{self, Running};
use eagledb_tests::port::Port;
use eagledb_tests::replicas::{LONG, follow};
use eagledb_tests::{Client, Launch, Reply, Server, wait_for, wait_until};
use rustix::process::Signal;

pub fn call(client: &mut Client, line: &str) -> Reply {
    client.call(&Vec::from_iter(line.split(' ')))
}

pub fn named_port(client: &mut Client) -> Option<u16> {
    let address = call(client, "SENTINEL GET-MASTER-ADDR-BY-NAME main");
    (!address.is_nil()).then(|| address.items()[1].text().parse().unwrap())
}

pub fn field(description: &Reply, name: &str) -> String {
    let mut pairs = description.items().chunks(2);
    pairs.find(|pair| pair[0].text() == name).expect(name)[1].text()
}

/// Waits until all of `nodes` name the same primary, which has a synchronous replica. Returns its position.
fn wait_settled(nodes: &[Server; 3]) -> usize {
    let mut found = None;
    wait_until("a primary with a replica", LONG, || {
        let named = nodes.each_ref().map(|node| named_port(&mut node.client()));
        found = nodes
            .iter()
            .position(|node| named == [Some(node.port()); 3]);
        found.is_some_and(|at| {
            let mut primary = nodes[at].client();
            primary.cluster_info("cluster_lossless_state") == "serving"
                && primary.cluster_info("cluster_lossless_copies") == "2"
        })
    });
    found.unwrap()
}

/// The primary, the replica and the witness.
fn shard() -> [Server; 3] {
    let launch = |role| {
        let launch = Launch::eagledb()
            .option("cluster-sentinel-name", "main")
            .option(role, "yes");
        launch
            .option("cluster-node-timeout", "2000")
            .option("repl-diskless-sync-delay", "0")
            .start()
    };
    let mut nodes = ["cluster-lossless", "cluster-lossless", "cluster-witness"].map(launch);
    assert_eq!(named_port(&mut nodes[0].client()), None);
    let [a, b, c] = nodes.each_ref().map(Server::address);
    admin::run(&["cluster", "create", &a, &b, &c, "--replicas", "1", "--yes"]).success();
    let primary = wait_settled(&nodes);
    nodes.swap(0, primary);
    nodes
}

fn subscribe(node: &Server) -> Client {
    let mut client = node.client();
    call(&mut client, "SUBSCRIBE +switch-master").assert_no_error();
    client
}

#[track_caller]
fn assert_switch(subscriber: &mut Client, old: &Server, new: &Server) {
    let message = subscriber.receive_within(LONG).unwrap();
    let expected = format!("main 127.0.0.1 {} 127.0.0.1 {}", old.port(), new.port());
    assert_eq!(message.items()[2].text(), expected);
}

#[test]
fn each_node_describes_the_shard_and_takes_a_planned_failover() {
    let nodes = shard();
    // After a failover the former primary must stay synchronous, even if a busy machine delays its return.
    for node in &nodes[..2] {
        call(
            &mut node.client(),
            "CONFIG SET cluster-lossless-timeout 600000",
        )
        .assert_ok();
    }
    wait_settled(&nodes);
    for node in &nodes {
        let mut client = node.client();
        let primary = call(&mut client, "SENTINEL MASTER main");
        let fields = [
            "name",
            "flags",
            "num-slaves",
            "num-other-sentinels",
            "quorum",
        ]
        .map(|name| field(&primary, name));
        assert_eq!(fields, ["main", "master", "1", "2", "2"]);
        let listed = call(&mut client, "SENTINEL MASTERS");
        assert_eq!(listed.items().len(), 1);
        assert_eq!(listed.items()[0].items()[..10], primary.items()[..10]);
        let replicas = call(&mut client, "SENTINEL SLAVES main");
        assert_eq!(field(&replicas.items()[0], "name"), nodes[1].address());
        assert_eq!(
            call(&mut client, "SENTINEL SENTINELS main").items().len(),
            2
        );
        assert!(
            call(&mut client, "SENTINEL CKQUORUM main")
                .text()
                .starts_with("OK 3 usable")
        );
        assert!(call(&mut client, "SENTINEL GET-MASTER-ADDR-BY-NAME other").is_nil());
        assert!(
            call(&mut client, "SENTINEL REPLICAS other")
                .expect_error()
                .contains("No such master")
        );
    }
    let mut subscribers = nodes.each_ref().map(subscribe);
    // Asked at the primary, at the witness, and at the replica.
    for (round, asked) in [0, 2, 1].into_iter().enumerate() {
        let (old, new) = (&nodes[round % 2], &nodes[1 - round % 2]);
        let (mut writer, mut reader) = (old.client(), new.client());
        call(&mut writer, "SELECT 3").assert_ok();
        call(&mut writer, &format!("MSET a {round} b {round}")).assert_ok();
        call(&mut reader, "SELECT 3").assert_ok();
        assert_eq!(
            call(&mut reader, "MGET a b").items()[1].text(),
            round.to_string()
        );
        assert!(
            call(&mut reader, "SET a 9")
                .expect_error()
                .starts_with("READONLY")
        );
        call(&mut writer, "SADD names a b").assert_no_error();
        for (client, command) in [(&mut writer, "SORT"), (&mut reader, "SORT_RO")] {
            let sorted = call(client, &format!("{command} names BY * GET *"));
            assert_eq!(sorted.items()[1].text(), round.to_string());
        }
        let mut listener = old.client();
        call(&mut listener, "SUBSCRIBE news").assert_no_error();
        call(&mut nodes[asked].client(), "SENTINEL FAILOVER main").assert_ok();
        for subscriber in &mut subscribers {
            assert_switch(subscriber, old, new);
        }
        wait_until("the old primary to close its client", LONG, || {
            writer.try_call(&["PING"]).is_err() && listener.try_call(&["PING"]).is_err()
        });
        wait_settled(&nodes);
    }
    let mut aware = nodes[0].client();
    call(&mut aware, "CLUSTER SLOTS").assert_no_error();
    assert!(
        call(&mut aware, "GET a")
            .expect_error()
            .starts_with("MOVED")
    );
}

#[test]
fn a_node_without_a_majority_names_no_primary_and_sends_its_clients_away() {
    let mut nodes = shard();
    let mut client = nodes[0].client();
    call(&mut client, "SET kept 1").assert_ok();
    nodes[1..].iter().for_each(|node| node.signal(Signal::STOP));
    wait_until("the connection to end", LONG, || {
        client.try_call(&["PING"]).is_err()
    });
    let mut client = nodes[0].client();
    assert_eq!(named_port(&mut client), None);
    assert!(
        call(&mut client, "SENTINEL MASTER main")
            .expect_error()
            .starts_with("IDONTKNOW")
    );
    assert!(
        call(&mut client, "SENTINEL CKQUORUM main")
            .expect_error()
            .starts_with("NOQUORUM")
    );
    assert!(
        call(&mut client, "SET a 1")
            .expect_error()
            .starts_with("CLUSTERDOWN")
    );
    wait_until("the refused client to be closed", LONG, || {
        client.try_call(&["SET", "a", "1"]).is_err()
    });
    nodes[1..].iter().for_each(|node| node.signal(Signal::CONT));

    let primary = wait_settled(&nodes);
    nodes.swap(0, primary);
    let mut subscriber = subscribe(&nodes[2]);
    // The replica cannot be elected yet. ioredis needs an address meanwhile.
    call(
        &mut nodes[1].client(),
        "CONFIG SET cluster-replica-no-failover yes",
    )
    .assert_ok();
    nodes[0].kill9();
    let mut witness = nodes[2].client();
    wait_until("the witness to miss the primary", LONG, || {
        call(&mut witness, "SENTINEL MASTER main").error().is_some()
    });
    assert_eq!(named_port(&mut witness), Some(nodes[0].port()));
    call(
        &mut nodes[1].client(),
        "CONFIG SET cluster-replica-no-failover no",
    )
    .assert_ok();
    assert_switch(&mut subscriber, &nodes[0], &nodes[1]);
    wait_until("the new primary to serve", LONG, || {
        call(&mut nodes[1].client(), "GET kept").bytes() == Some(b"1")
    });
}

/// Sends `question` to the sentinel until the first node in the reply has `flags`. Returns the names of that node's fields.
fn field_names(sentinel: &Server, question: &str, flags: &str) -> Vec<String> {
    wait_for(flags, LONG, || {
        let list = call(&mut sentinel.client(), question);
        let first = list
            .items()
            .first()
            .filter(|first| field(first, "flags") == flags)?;
        Some(first.items().iter().step_by(2).map(Reply::text).collect())
    })
}

#[test]
fn descriptions_have_the_fields_of_a_real_sentinel_in_its_order() {
    let [primary, mut replica] = [(); 2].map(|()| {
        Launch::redis()
            .option("repl-diskless-sync-delay", "0")
            .start()
    });
    follow(&replica, &primary);
    // Set a quorum of 3, which this single sentinel cannot reach, so that no failover begins.
    let config = format!(
        "sentinel monitor main 127.0.0.1 {} 3\nsentinel down-after-milliseconds main 2000\n",
        primary.port()
    );
    let sentinels = [(); 2].map(|()| Launch::sentinel(&config).start());
    let [_primary, mut own_replica, witness] = shard();
    let compare = |question, flags| {
        let [real, own] =
            [&sentinels[0], &witness].map(|sentinel| field_names(sentinel, question, flags));
        assert_eq!(own, real, "{question}");
    };
    compare("SENTINEL MASTERS", "master");
    compare("SENTINEL SENTINELS main", "sentinel");
    compare("SENTINEL REPLICAS main", "slave");
    replica.kill9();
    own_replica.kill9();
    compare("SENTINEL REPLICAS main", "s_down,slave,disconnected");
}

#[test]
fn each_node_knows_that_a_replica_has_no_link() {
    let mut nodes = shard();
    let wait_link = |nodes: &[Server], status: &str| {
        wait_until(status, LONG, || {
            nodes.iter().all(|node| {
                let replicas = call(&mut node.client(), "SENTINEL REPLICAS main");
                let has = |replica| {
                    field(replica, "flags") == "slave"
                        && field(replica, "master-link-status") == status
                };
                replicas.items().iter().any(has)
            })
        });
    };
    wait_link(&nodes, "ok");
    let pool = nodes[1].pool_path().unwrap();
    nodes[1].kill9();
    std::fs::remove_file(pool).unwrap();
    nodes[1].set_option("masterauth", "wrong");
    nodes[1].start();
    wait_link(&nodes, "err");
    nodes[1]
        .client()
        .call(&["CONFIG", "SET", "masterauth", ""])
        .assert_ok();
    wait_link(&nodes, "ok");
}

#[test]
fn a_server_without_the_directive_says_so() {
    let server = Launch::eagledb().start();
    assert!(
        call(&mut server.client(), "SENTINEL MASTERS")
            .expect_error()
            .contains("cluster-sentinel-name")
    );
}

#[test]
fn cluster_start_has_this_shape_and_remembers_it() {
    let (folder, ports) = (tempfile::tempdir().unwrap(), Port::claim_row(3));
    let (dir, base) = (
        folder.path().to_str().unwrap(),
        ports[0].number().to_string(),
    );
    for options in [&["--sentinel", "main", "--base-port", &base][..], &[]] {
        let mut running = Running::start(&[&["cluster", "start", "--dir", dir], options].concat());
        running.wait_said("sentinel get-master-addr-by-name main");
        let mut witness = Client::connect(ports[2].number()).unwrap();
        assert_eq!(witness.cluster_info("cluster_witness"), "yes");
        wait_until("a write", LONG, || {
            let primary = named_port(&mut witness).map(|port| Client::connect(port).unwrap());
            primary.is_some_and(|mut primary| {
                primary
                    .try_call(&["SET", "a", "1"])
                    .is_ok_and(|reply| reply.error().is_none())
            })
        });
        running.signal(Signal::INT);
        running.finish().success();
    }
}
