//! Addresses for clients and zones, between EagleDB and Valkey.

use eagledb_tests::replicas::LONG;
use eagledb_tests::{Launch, Peer, wait_until};

#[test]
fn eagledb_and_valkey_show_each_others_client_address_and_zone() {
    let Some(valkey) = Peer::Valkey91.launch() else {
        return;
    };
    let start = |launch: Launch, ip: &str, port: &str, zone: &str| {
        let launch = launch.option("cluster-announce-client-ipv4", ip);
        let launch = launch.option("cluster-announce-client-port", port);
        let launch = launch.option("availability-zone", zone);
        launch
            .option("cluster-ping-interval", "100")
            .cluster_node(60_000)
            .start()
    };
    let eagledb = Launch::eagledb().option("dialect", "valkey-9.1");
    let mut ours = start(eagledb, "127.0.0.11", "6401", "north");
    let theirs = start(valkey, "127.0.0.12", "6402", "south");
    let port = theirs.port().to_string();
    ours.client()
        .call(&["CLUSTER", "MEET", "127.0.0.1", &port])
        .assert_ok();
    for is_restarted in [false, true] {
        if is_restarted {
            ours.client().call(&["CLUSTER", "SAVECONFIG"]).assert_ok();
            ours.kill9();
            ours.start();
        }
        for server in [&ours, &theirs] {
            let mut client = server.client();
            wait_until("both nodes to be shown with their details", LONG, || {
                let nodes = client.call(&["CLUSTER", "NODES"]).text();
                let shards = client.call(&["CLUSTER", "SHARDS"]);
                let zone_of = |shard: &eagledb_tests::Reply| {
                    let last = shard.items()[3].items()[0].items().last()?.text();
                    Some(last)
                };
                let mut zones: Vec<String> = shards.items().iter().filter_map(zone_of).collect();
                zones.sort();
                nodes.contains(" 127.0.0.11:6401@")
                    && nodes.contains(" 127.0.0.12:6402@")
                    && zones == ["north", "south"]
            });
        }
    }
}
