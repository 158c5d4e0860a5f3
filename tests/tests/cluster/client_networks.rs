//! `cluster-announce-networks`: each client is told addresses that it can reach.

use std::net::SocketAddr;
use std::time::Duration;

use eagledb_tests::failures::Network;
use eagledb_tests::libraries::Library;
use eagledb_tests::port::Port;
use eagledb_tests::{Client, Cluster, Kind, Launch, Server, tool, wait_until};

const DIRECTIVE: &str = "cluster-announce-networks";
const PATIENCE: Duration = Duration::from_secs(60);

/// Hosts 0 to 2 are the nodes. The gateway is in their network, and publishes their ports as Docker does.
const GATEWAY: usize = 3;
/// It reaches the nodes at their second addresses, and only there.
const OFFICE: usize = 4;
/// It reaches only the gateway.
const OUTSIDE: usize = 5;

fn wait_logged(node: &Server, text: &str) {
    wait_until(text, PATIENCE, || node.log().contains(text));
}

/// Gives each host its addresses, and has the gateway pass port 7001 + n to port 7001 of node n.
fn lay_out(network: &Network) {
    let add = |host, address: &str| {
        network.configure(host, &format!("ip address add {address}/24 dev eth0"), "");
    };
    let mut published = String::new();
    for node in 0..3 {
        add(node, &format!("10.78.0.{}", node + 1));
        let (port, address) = (7001 + node, network.hosts.address(node));
        published += &format!("tcp dport {port} ip daddr 10.79.0.1 dnat to {address}:7001\n");
    }
    for (host, address) in [(OFFICE, "10.78.0.9"), (OUTSIDE, "10.79.0.9")] {
        network.configure(host, "ip address flush dev eth0", "");
        add(host, address);
    }
    add(GATEWAY, "10.79.0.1");
    network.configure(GATEWAY, "tee /proc/sys/net/ipv4/ip_forward", "1");
    let rules = format!(
        "table ip nat {{\nchain in {{\ntype nat hook prerouting priority -100;\n{published}}}\n\
         chain out {{\ntype nat hook postrouting priority 100;\nmasquerade\n}}\n}}\n"
    );
    network.configure(GATEWAY, "nft -f -", &rules);
}

fn start_node(network: &Network, node: usize) -> Server {
    let under = network.hosts.on(node);
    let networks = format!(
        "outside,listen=7001,host=10.79.0.1,port={} office,local=10.78.0.0/24,host=10.78.0.{}",
        7001 + node,
        node + 1
    );
    Launch::eagledb()
        .cluster_node(60_000)
        .option("bind", "0.0.0.0")
        .option("protected-mode", "no")
        .option(DIRECTIVE, &networks)
        .under(&under.iter().map(String::as_str).collect::<Vec<_>>())
        .start()
}

#[test]
fn clients_of_three_networks_use_one_cluster() {
    let network = Network::named("clients", 6);
    if !network.has_faults() {
        return;
    }
    lay_out(&network);
    let nodes = [0, 1, 2].map(|node| start_node(&network, node));
    let own = |node: usize| SocketAddr::from((network.hosts.address(node), nodes[node].port()));
    let client = |node: usize| network.hosts.connect(node, own(node), PATIENCE).unwrap();
    let cli = |host: usize, line: &str| {
        let mut words = network.hosts.on(host);
        words.extend(format!("redis-cli {line}").split(' ').map(str::to_owned));
        tool::run(&words[0], &words[1..], "", PATIENCE).success()
    };
    let (first, second, third) = (own(0), own(1), own(2));
    let create = format!("--cluster create {first} {second} {third} --cluster-yes");
    cli(GATEWAY, &create);
    wait_until("the cluster to be up", PATIENCE, || {
        (0..3).all(|node| client(node).cluster_info("cluster_state") == "ok")
    });
    cli(GATEWAY, &format!("-c -u redis://{first} set stop 1"));

    for (host, ip, port) in [
        (GATEWAY, "10.77.0.1", first.port()),
        (OFFICE, "10.78.0.1", first.port()),
        (OUTSIDE, "10.79.0.1", 7001),
    ] {
        assert_eq!(
            cli(host, &format!("-c -h {ip} -p {port} set foo 1")),
            "OK\n"
        );
        for library in Library::all() {
            library.run(&network.hosts.on(host), (ip, port), &[]);
        }
    }

    // The tool names the other node to MIGRATE by an address that no node can reach. The key is in slot 0.
    client(0).call(&["SET", "{06S}", "moved"]).assert_ok();
    let [from, to] = [0, 1].map(|node| client(node).call(&["CLUSTER", "MYID"]).text());
    let ends = format!("--cluster-from {from} --cluster-to {to}");
    let reshard =
        format!("--cluster reshard 10.79.0.1:7001 {ends} --cluster-slots 1 --cluster-yes");
    cli(OUTSIDE, &reshard);
    assert_eq!(client(1).call(&["GET", "{06S}"]).text(), "moved");

    wait_logged(&nodes[0], "of the network 'office' leads to this node");
    wait_logged(
        &nodes[0],
        "10.79.0.1:7001 of the network 'outside' does not answer",
    );
}

/// The address that `client` is told for `foo`, in each kind of reply.
fn told(client: &mut Client, id: &str) -> [String; 4] {
    let moved = client.call(&["GET", "foo"]);
    let nodes = client.call(&["CLUSTER", "NODES"]).text();
    let line = nodes.lines().find(|line| line.starts_with(id)).unwrap();
    let slots = client.call(&["CLUSTER", "SLOTS"]);
    let server = slots.items().last().unwrap().items()[2].items();
    let shards = client.call(&["CLUSTER", "SHARDS"]);
    let mut shards = shards.items().iter();
    let shard = shards
        .find_map(|shard| {
            Some(shard.items()[3].items()[0].items()).filter(|node| node[1].text() == id)
        })
        .unwrap();
    [
        moved.expect_error().rsplit(' ').next().unwrap().to_owned(),
        line.split([' ', '@']).nth(1).unwrap().to_owned(),
        format!("{}:{}", server[0].text(), server[1].int()),
        format!("{}:{}", shard[7].text(), shard[3].int()),
    ]
}

#[test]
fn networks_are_set_while_the_cluster_runs_and_redis_hears_nothing_of_them() {
    let kinds = [Kind::EagleDb, Kind::Redis, Kind::EagleDb];
    let mut cluster = Cluster::of(&kinds);
    let ports = [Port::claim(), Port::claim()];
    let [near, far] = [0, 1].map(|at| ports[at].number());
    let network = |port| format!("second,listen={port},host=localhost");
    let set = |node: &Server, value: &str| node.client().call(&["CONFIG", "SET", DIRECTIVE, value]);
    set(&cluster.nodes[0], &network(near)).assert_ok();
    set(&cluster.nodes[2], &network(far)).assert_ok();
    let (id, usual) = (cluster.id(2), cluster.nodes[2].address());
    let is_told =
        |port: u16, address: &str| told(&mut Client::connect(port).unwrap(), &id) == [address; 4];
    let second = format!("localhost:{far}");
    wait_until("the address to spread", PATIENCE, || is_told(near, &second));
    assert!(is_told(cluster.nodes[0].port(), &usual));
    let of_redis = Client::connect(near).unwrap().call(&["GET", "world"]);
    assert!(
        of_redis
            .expect_error()
            .ends_with(&cluster.nodes[1].address())
    );

    // A port that is taken is refused, and the old one stays.
    set(&cluster.nodes[0], &network(far)).expect_error();
    assert!(is_told(near, &second));

    // It is remembered while its node is silent.
    cluster.nodes[0].set_option(DIRECTIVE, &network(near));
    cluster.nodes[0].stop();
    cluster.nodes[2].signal(rustix::process::Signal::STOP);
    cluster.nodes[0].start();
    let nodes = Client::connect(near).unwrap().call(&["CLUSTER", "NODES"]);
    assert!(nodes.text().contains(&second));
    cluster.nodes[2].signal(rustix::process::Signal::CONT);
    cluster.wait_agreed();

    set(&cluster.nodes[2], "").assert_ok();
    wait_until("the address to go", PATIENCE, || is_told(near, &usual));
    assert!(Client::connect(far).is_err());
    assert!(!cluster.nodes[1].log().contains("extension"));
}

#[test]
fn a_node_says_which_of_its_addresses_lead_elsewhere() {
    let (other, ports) = (Launch::redis().start(), [Port::claim(), Port::claim()]);
    let [own, unused] = [0, 1].map(|at| ports[at].number());
    let network = |name, told| format!("{name},listen={own},host=127.0.0.1,port={told}");
    let networks = [
        network("right", own),
        network("hidden", own),
        network("dead", unused),
        network("foreign", other.port()),
    ];
    let launch = Launch::eagledb().option(DIRECTIVE, &networks.join(" "));
    let node = launch.start_alone();
    wait_logged(&node, "'right' leads to this node");
    wait_logged(
        &node,
        "'hidden' leads to this node, but into the network of 'right'",
    );
    wait_logged(&node, "'dead' does not answer");
    wait_logged(&node, "'foreign' leads to another server");
}
