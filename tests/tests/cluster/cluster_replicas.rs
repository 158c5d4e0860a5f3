//! Replicas in a cluster of EagleDB and redis-server 7.0.15 nodes. Each kind can replicate from the other, and take
//! over from it after a failure or on request; the old primary then becomes its replica.

use eagledb_tests::replicas::{LONG, digest, wait_linked};
use eagledb_tests::{Cluster, Kind, Launch, Server, wait_until};

fn launch(kind: Kind) -> Launch {
    Launch::of(kind).option("repl-diskless-sync-delay", "0")
}

fn wait_role(server: &Server, role: &str) {
    let mut client = server.client();
    wait_until("the other role", LONG, || client.info("role") == role);
}

/// Waits until the replica has what its primary has.
#[track_caller]
fn assert_same(primary: &Server, replica: &Server) {
    wait_linked(replica);
    wait_until("the replica to have everything", LONG, || {
        digest(primary) == digest(replica)
    });
}

fn write(cluster: &Cluster, from: u32) {
    let mut client = cluster.client();
    for number in from..from + 500 {
        let key = format!("key:{number}");
        client
            .call(&["SET", &key, &number.to_string()])
            .expect("a reply")
            .assert_ok();
    }
}

#[test]
fn spares_take_over_and_the_old_primaries_follow_them() {
    let pairs = [
        (Kind::EagleDb, Kind::EagleDb),
        (Kind::EagleDb, Kind::Redis),
        (Kind::Redis, Kind::EagleDb),
    ];
    let masters = pairs.map(|(master, _)| launch(master));
    let mut cluster = Cluster::create(masters.into()).detecting_failures();
    let spares: Vec<usize> = (0..pairs.len())
        .map(|master| cluster.add_replica(launch(pairs[master].1), master))
        .collect();
    write(&cluster, 0);
    for (master, &spare) in spares.iter().enumerate() {
        assert_same(&cluster.nodes[master], &cluster.nodes[spare]);
        cluster.nodes[master].kill9();
        wait_role(&cluster.nodes[spare], "master");
        cluster.nodes[master].start();
        wait_role(&cluster.nodes[master], "slave");
        cluster.wait_agreed();
    }
    write(&cluster, 300);
    for (master, &spare) in spares.iter().enumerate() {
        let (old, new) = (&cluster.nodes[master], &cluster.nodes[spare]);
        assert_same(new, old);
        // Then back again without losing data: the primary waits until its replica has everything.
        old.client().call(&["CLUSTER", "FAILOVER"]).assert_ok();
        wait_role(old, "master");
        wait_role(new, "slave");
        cluster.wait_agreed();
    }
    write(&cluster, 700);
    let mut client = cluster.client();
    for number in 0..1200 {
        let value = client.call(&["GET", &format!("key:{number}")]);
        assert_eq!(value.expect("a reply").text(), number.to_string());
    }
    for (master, &spare) in spares.iter().enumerate() {
        assert_same(&cluster.nodes[master], &cluster.nodes[spare]);
    }
}

#[test]
fn redis_cli_makes_a_cluster_with_spares() {
    let nodes: Vec<Server> = (0..6)
        .map(|_| launch(Kind::EagleDb).cluster_node(5000).start())
        .collect();
    let addresses: Vec<String> = nodes.iter().map(Server::address).collect();
    let mut args = vec!["--cluster", "create"];
    args.extend(addresses.iter().map(String::as_str));
    args.extend(["--cluster-replicas", "1", "--cluster-yes"]);
    let text = eagledb_tests::tool::redis_cli(&args).success();
    assert!(text.contains("All 16384 slots covered"), "{text}");
    let mut roles: Vec<String> = nodes
        .iter()
        .map(|node| node.client().info("role"))
        .collect();
    roles.sort();
    assert_eq!(
        roles,
        ["master", "master", "master", "slave", "slave", "slave"]
    );
    for node in &nodes {
        let mut client = node.client();
        if client.info("role") == "slave" {
            wait_until("the link to be up", LONG, || {
                client.info("master_link_status") == "up"
            });
        }
    }
}

/// What a node has counted while it was a primary says nothing about the data of the one that it is to follow.
#[test]
fn clients_are_not_sent_to_a_new_replica_before_it_has_the_data() {
    let mut cluster = Cluster::of(&[Kind::EagleDb; 3]);
    let new = cluster.add_master(Launch::eagledb().option("appendonly", "yes"));
    let (id, mut primary) = (cluster.id(new), cluster.nodes[0].client());
    let mut replica = cluster.nodes[new].client();
    replica.call(&["FLUSHALL"]).assert_ok();
    replica
        .call(&["CONFIG", "SET", "masterauth", "wrong"])
        .assert_ok();
    replica
        .call(&["CLUSTER", "REPLICATE", &cluster.id(0)])
        .assert_ok();
    wait_until("the replica to be known", LONG, || {
        cluster.flags(0, &id).contains("slave")
    });
    let mut slots = cluster.nodes[0].client();
    let mut is_listed = || format!("{:?}", slots.call(&["CLUSTER", "SLOTS"])).contains(&id);
    assert!(!is_listed());
    replica
        .call(&["CONFIG", "SET", "masterauth", ""])
        .assert_ok();
    wait_until("the replica to be listed", LONG, || {
        primary.call(&["INCR", "bar"]).int();
        is_listed()
    });
}
