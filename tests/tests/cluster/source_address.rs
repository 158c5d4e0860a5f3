//! Every connection that a node opens comes from its `bind-source-addr`. Without that, the bus connects from an address at which it listens.

use eagledb_tests::replicas::LONG;
use eagledb_tests::{Client, Launch, Reply, Server, moves, wait_until};

/// A node with an address of its own, and the test's only connection to it.
struct Node {
    host: &'static str,
    server: Server,
    client: Client,
}

impl Node {
    fn start(host: &'static str) -> Node {
        let server = Launch::eagledb()
            .cluster_node(60_000)
            .option("cluster-ping-interval", "100")
            .option("cluster-routing", "proxy")
            .option("repl-diskless-sync-delay", "0")
            .option("protected-mode", "no")
            .option("bind", host)
            .option("bind-source-addr", host)
            .start();
        let client = Client::connect_to(host, server.port()).unwrap();
        Node {
            host,
            server,
            client,
        }
    }

    fn call(&mut self, line: &str) -> Reply {
        self.client.call(&line.split(' ').collect::<Vec<_>>())
    }

    fn host_and_port(&self) -> String {
        format!("{} {}", self.host, self.server.port())
    }

    /// Waits for a connection from `host` with `mark` in CLIENT LIST. Only the test may have the system's default source.
    fn expect(&mut self, host: &str, mark: &str) {
        let source = format!(" addr={host}:");
        wait_until(&format!("{mark} from {host}"), LONG, || {
            let list = self.call("CLIENT LIST").text();
            assert_eq!(list.matches(" addr=127.0.0.1:").count(), 1, "{list}");
            list.lines()
                .any(|line| line.contains(&source) && line.contains(mark))
        });
    }
}

#[test]
fn nodes_with_their_own_addresses_form_a_cluster_and_connect_from_them() {
    let mut nodes = ["127.0.0.2", "127.0.0.3", "127.0.0.4"].map(Node::start);
    nodes[0].call("CLUSTER ADDSLOTSRANGE 0 8191").assert_ok();
    nodes[1]
        .call("CLUSTER ADDSLOTSRANGE 8192 16383")
        .assert_ok();
    let meet = format!("CLUSTER MEET {}", nodes[0].host_and_port());
    nodes[1].call(&meet).assert_ok();
    nodes[2].call(&meet).assert_ok();
    // A node that is met takes the other's address from the connection.
    wait_until("the cluster to form", LONG, || {
        nodes.iter_mut().all(|node| {
            let view = node.call("CLUSTER NODES").text();
            assert!(!view.contains("127.0.0.1:"), "{view}");
            view.matches("master").count() == 3 && node.client.cluster_info("cluster_state") == "ok"
        })
    });
    let [near, far, replica] = &mut nodes;
    let near_id = near.call("CLUSTER MYID").text();
    let far_id = far.call("CLUSTER MYID").text();

    replica
        .call(&format!("CLUSTER REPLICATE {near_id}"))
        .assert_ok();
    near.expect(replica.host, "flags=S");

    near.call("HSET bar title near").int();
    near.call("HSET foo title far").int();
    far.expect(near.host, "cmd=hset");

    near.call("FT.CREATE titles SCHEMA title TEXT").assert_ok();
    assert_eq!(near.call("FT.SEARCH titles *").items()[0].int(), 2);
    far.expect(near.host, "cmd=ft._shard");

    // The delay keeps the move's connection open.
    near.call("CONFIG SET rdb-key-save-delay 60000000")
        .assert_ok();
    moves::begin(&mut near.client, (5061, 5061), &far_id).assert_ok();
    far.expect(near.host, "flags=i");
    near.call("CLUSTER CANCELSLOTMIGRATIONS").assert_ok();
    near.call("CONFIG SET rdb-key-save-delay 0").assert_ok();
    moves::begin(&mut near.client, (0, 5060), &far_id).assert_ok();
    wait_until("the slots to move", LONG, || {
        moves::all(&mut near.client)[0]["state"] == "success"
    });

    wait_until("the moves to be forgotten", LONG, || {
        near.call(&format!("CLUSTER SETSLOT 12182 IMPORTING {far_id}"))
            .error()
            .is_none()
    });
    far.call(&format!("MIGRATE {} foo 0 60000", near.host_and_port()))
        .assert_ok();
    near.expect(far.host, "cmd=restore-asking");
}

#[test]
fn the_source_can_change_and_one_that_is_not_local_is_ignored() {
    let source = Launch::eagledb().start();
    let mut client = source.client();
    // The second address is reserved for documentation.
    for (configured, seen) in [("127.0.0.5", "127.0.0.5"), ("192.0.2.1", "127.0.0.1")] {
        let target = Launch::eagledb().option("protected-mode", "no").start();
        let port = target.port().to_string();
        client
            .call(&["CONFIG", "SET", "bind-source-addr", configured])
            .assert_ok();
        client.call(&["SET", "key", "value"]).assert_ok();
        client
            .call(&["MIGRATE", "127.0.0.1", &port, "key", "0", "60000"])
            .assert_ok();
        let list = target.client().call(&["CLIENT", "LIST"]).text();
        let line = list.lines().find(|line| line.contains("cmd=restore"));
        assert!(line.unwrap().contains(&format!(" addr={seen}:")), "{list}");
    }
    assert!(source.log().contains("without bind-source-addr 192.0.2.1"));
}

#[test]
fn a_node_is_known_by_the_address_at_which_it_listens() {
    let hosts = ["127.0.1.9", "127.0.1.10"];
    let launch = Launch::eagledb()
        .cluster_node(60_000)
        .option("protected-mode", "no");
    let servers = hosts.map(|host| launch.clone().option("bind", host).start());
    let ports = servers.each_ref().map(Server::port);
    let mut clients = [0, 1].map(|node| Client::connect_to(hosts[node], ports[node]).unwrap());
    clients[0]
        .call(&["CLUSTER", "MEET", hosts[1], &ports[1].to_string()])
        .assert_ok();
    let addresses = [0, 1].map(|node| format!(" {}:{}@", hosts[node], ports[node]));
    wait_until("both nodes to know both addresses", LONG, || {
        clients.iter_mut().all(|client| {
            let view = client.call(&["CLUSTER", "NODES"]).text();
            assert!(!view.contains("127.0.0.1:"), "{view}");
            addresses.iter().all(|it| view.contains(it)) && !view.contains("handshake")
        })
    });
}
