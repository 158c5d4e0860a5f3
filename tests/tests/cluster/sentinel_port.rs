//! Tests of `cluster-sentinel-port`, with which a node acts as a sentinel on one port and as a standalone server on the other. The tests
//! compare it with real sentinels.

use crate::sentinel_view::{call, field, named_port};
use eagledb_tests::admin::{self, Running};
use eagledb_tests::port::Port;
use eagledb_tests::replicas::{LONG, follow};
use eagledb_tests::tls::Certificates;
use eagledb_tests::{Client, Launch, Reply, Server, wait_for, wait_until};
use rustix::process::Signal;

/// A primary, a replica and three sentinels, of EagleDB or of Redis.
struct Shape {
    /// The primary, the replica, and then the other processes: the witness for EagleDB, or the sentinels for Redis.
    servers: Vec<Server>,
    /// The ports of the three sentinels. The last port belongs to the last entry of `servers`.
    sentinels: Vec<u16>,
    _ports: Vec<Port>,
}

fn node(port: &Port) -> Launch {
    Launch::eagledb()
        .option("cluster-sentinel-name", "main")
        .option("cluster-sentinel-port", &port.number().to_string())
        .option("cluster-node-timeout", "3000")
        .option("repl-diskless-sync-delay", "0")
}

impl Shape {
    fn own(adapt: impl Fn(Launch) -> Launch) -> Shape {
        let ports = Vec::from([(); 3].map(|()| Port::claim()));
        let roles = ["cluster-lossless", "cluster-lossless", "cluster-witness"];
        let start = |(port, role)| adapt(node(port)).option(role, "yes").start();
        let mut servers: Vec<Server> = ports.iter().zip(roles).map(start).collect();
        let [a, b, c] = [0, 1, 2].map(|at| servers[at].address());
        admin::run(&["cluster", "create", &a, &b, &c, "--replicas", "1", "--yes"]).success();
        servers[..2].sort_by_cached_key(|server| server.client().info("role"));
        let sentinels = ports.iter().map(Port::number).collect();
        Shape {
            servers,
            sentinels,
            _ports: ports,
        }
        .settled(0)
    }

    fn real() -> Shape {
        let launch = Launch::redis().option("repl-diskless-sync-delay", "0");
        let mut servers = vec![launch.clone().start(), launch.start()];
        follow(&servers[1], &servers[0]);
        let config = format!(
            "sentinel monitor main 127.0.0.1 {} 2\nsentinel down-after-milliseconds main 3000\nsentinel failover-timeout main 3000\n",
            servers[0].port()
        );
        servers.extend([(); 3].map(|()| Launch::sentinel(&config).start()));
        let sentinels = servers[2..].iter().map(Server::port).collect();
        Shape {
            servers,
            sentinels,
            _ports: Vec::new(),
        }
        .settled(0)
    }

    /// Waits until all sentinels know each other, report the server with the index `primary` as the primary, and see the other data server
    /// as its replica.
    fn settled(self, primary: usize) -> Shape {
        let is_settled = |port: &u16| {
            let mut sentinel = Client::connect(*port).unwrap();
            let mut list = |name| call(&mut sentinel, &format!("SENTINEL {name} main"));
            let (replicas, sentinels) = (list("REPLICAS"), list("SENTINELS"));
            let is_linked = |replica| field(replica, "master-link-status") == "ok";
            named_port(&mut sentinel) == Some(self.servers[primary].port())
                && replicas.items().iter().any(is_linked)
                && sentinels.items().len() == 2
        };
        wait_until("the sentinels to agree", LONG, || {
            let mut tool = self.servers[primary].client();
            let is_redis = call(&mut tool, "CLUSTER MYID").error().is_some();
            self.sentinels.iter().all(is_settled)
                && (is_redis || tool.cluster_info("cluster_lossless_copies") == "2")
        });
        self
    }

    /// Connects to the last sentinel, which the tests never stop.
    fn sentinel(&self) -> Client {
        Client::connect(self.sentinels[2]).unwrap()
    }

    /// Sends `SENTINEL question` until the first node in the reply has `flags`. Returns the names of that node's fields.
    fn fields(&self, question: &str, flags: &str) -> String {
        wait_for(flags, LONG, || {
            let list = call(&mut self.sentinel(), &format!("SENTINEL {question}"));
            let found = list.items().iter().find(|it| field(it, "flags") == flags)?;
            let names = Vec::from_iter(found.items().iter().step_by(2).map(Reply::text));
            Some(format!("{question}: {}", names.join(" ")))
        })
    }

    /// Returns the next message on `channel` that begins with `word`. In the message, each server's port is replaced by its index, so that
    /// runs can be compared.
    fn event(&self, subscriber: &mut Client, channel: &str, word: &str) -> String {
        loop {
            let message = subscriber.receive_within(LONG).expect(channel);
            let [name, text] = [2, 3].map(|at| message.items()[at].text());
            if name == channel && text.starts_with(word) {
                // Cut off the number of votes, because it differs from run to run.
                let text = text.split(" #").next().unwrap().to_owned();
                let replace = |text: String, at: usize| {
                    text.replace(&self.servers[at].port().to_string(), &format!("port{at}"))
                };
                return format!("{channel} {}", (0..2).fold(text, replace));
            }
        }
    }

    fn allow_promotion(&self, replica: usize, is_allowed: bool) {
        let mut client = self.servers[replica].client();
        let priority = if is_allowed { "100" } else { "0" };
        let forbids = if is_allowed { "no" } else { "yes" };
        let line =
            format!("CONFIG SET replica-priority {priority} cluster-replica-no-failover {forbids}");
        call(&mut client, &line).assert_ok();
        wait_until("the sentinels to know the priority", LONG, || {
            self.sentinels
                .iter()
                .flat_map(|port| Client::connect(*port))
                .all(|mut sentinel| {
                    let replicas = call(&mut sentinel, "SENTINEL REPLICAS main");
                    field(&replicas.items()[0], "slave-priority") == priority
                })
        });
    }
}

/// Records everything that a client can see in three situations: a planned failover, a dead primary that no replica is allowed to replace,
/// and the later replacement of that primary.
fn observe(mut shape: Shape) -> Vec<String> {
    let mut seen = vec![
        shape.fields("MASTERS", "master"),
        shape.fields("REPLICAS main", "slave"),
        shape.fields("SENTINELS main", "sentinel"),
    ];
    let mut subscriber = shape.sentinel();
    call(&mut subscriber, "PSUBSCRIBE *").assert_no_error();
    let mut clients = Vec::new();
    for server in &shape.servers[..2] {
        for line in ["PING", "SUBSCRIBE news", "SUBSCRIBE +switch-master"] {
            let mut client = server.client();
            call(&mut client, line).assert_no_error();
            clients.push(client);
        }
    }
    let mut operator = Client::connect(shape.sentinels[0]).unwrap();
    if call(&mut operator, "SENTINEL FAILOVER main")
        .error()
        .is_some()
    {
        call(&mut shape.servers[0].client(), "SENTINEL FAILOVER main").assert_ok();
    }
    seen.push(shape.event(&mut subscriber, "+switch-master", "main"));
    seen.push(shape.event(&mut subscriber, "+slave", "slave"));
    for client in &mut clients {
        // The clients of the data nodes must see only that the failover closes their connections. They must not receive any sentinel event.
        let end = client.receive_within(LONG).map_err(|error| error.kind());
        seen.push(format!("{end:?}"));
    }
    shape = shape.settled(1);

    shape.allow_promotion(0, false);
    shape.servers[1].kill9();
    seen.push(shape.event(&mut subscriber, "+sdown", "master"));
    seen.push(shape.event(&mut subscriber, "+odown", "master"));
    seen.push(shape.fields("MASTERS", "s_down,o_down,master,disconnected"));
    let mut sentinel = shape.sentinel();
    assert_eq!(named_port(&mut sentinel), Some(shape.servers[1].port()));
    assert_eq!(
        field(&call(&mut sentinel, "SENTINEL MASTER main"), "name"),
        "main"
    );
    assert!(
        sentinel
            .info("master0")
            .starts_with("name=main,status=odown,address=127.0.0.1:")
    );

    shape.allow_promotion(0, true);
    seen.push(shape.event(&mut subscriber, "+switch-master", "main"));
    seen.push(shape.event(&mut subscriber, "+slave", "slave"));
    seen.push(shape.event(&mut subscriber, "+sdown", "slave"));
    seen.push(shape.fields("REPLICAS main", "s_down,slave,disconnected"));
    shape.servers[1].start();
    seen.push(shape.event(&mut subscriber, "-sdown", "slave"));
    seen
}

#[test]
fn each_state_of_a_failover_looks_as_with_real_sentinels() {
    let real = std::thread::spawn(|| observe(Shape::real()));
    let own = observe(Shape::own(|launch| launch));
    assert_eq!(own.join("\n"), real.join().unwrap().join("\n"));
}

#[test]
fn a_sentinel_that_has_just_started_announces_a_failover() {
    let mut shape = Shape::own(|launch| launch);
    shape.servers[2].kill9();
    // After a shorter absence, the witness would count the primary as up at once.
    let mut other = Client::connect(shape.sentinels[0]).unwrap();
    wait_until("the witness to be missed", LONG, || {
        let sentinels = call(&mut other, "SENTINEL SENTINELS main");
        (sentinels.items().iter()).any(|it| field(it, "flags").contains("s_down"))
    });
    shape.servers[2].start();
    // `settled` would wait until the witness counts the primary as up.
    wait_until("the witness to name the primary", LONG, || {
        named_port(&mut shape.sentinel()) == Some(shape.servers[0].port())
    });
    let mut subscriber = shape.sentinel();
    call(&mut subscriber, "PSUBSCRIBE *").assert_no_error();
    call(&mut shape.servers[0].client(), "SENTINEL FAILOVER main").assert_ok();
    assert_eq!(
        shape.event(&mut subscriber, "+switch-master", "main"),
        "+switch-master main 127.0.0.1 port0 127.0.0.1 port1"
    );
}

#[test]
fn the_port_replies_as_a_real_sentinel_with_and_without_a_password() {
    const LINES: &str = "ping|ping a|ping a b|echo a|get a|set a 1|select 0|config get dir|keys *|eval x 0|sync|monitor|auth wrong|\
        auth user secret|auth a b c|hello 4|hello x|hello 2 nothing|hello 2 auth user wrong|auth secret|auth default secret|client|\
        client getname|client setname a|client getname|client setname ä|client tracking on|sentinel|sentinel nothing|sentinel master|\
        sentinel master other|sentinel replicas other|sentinel get-master-addr-by-name other|role|info replication|info keyspace|\
        unsubscribe|punsubscribe a|subscribe a|ping|ping a|role|psubscribe *|unsubscribe|punsubscribe|ping";
    for password in ["", "secret"] {
        let real = Launch::sentinel(&format!(
            "requirepass \"{password}\"\nsentinel monitor main 127.0.0.1 {} 1\n",
            Port::claim().number()
        ));
        let (real, port) = (real.start(), Port::claim());
        let own = node(&port)
            .option("cluster-sentinel-password", password)
            .option("requirepass", "of-the-data")
            .start();
        let mut operator = own.client();
        call(&mut operator, "AUTH of-the-data").assert_ok();
        call(&mut operator, "CLUSTER ADDSLOTSRANGE 0 16383").assert_ok();
        let mut clients = [real.port(), port.number()].map(|port| Client::connect(port).unwrap());
        for line in LINES.split('|') {
            let [real, own] = clients.each_mut().map(|client| call(client, line));
            assert_eq!(own, real, "{line}, with the password '{password}'");
        }
        let mut sentinel = Client::connect(port.number()).unwrap();
        let hello = call(&mut sentinel, "HELLO 2 AUTH default secret");
        assert_eq!(field(&hello, "mode"), "sentinel");
        assert_eq!(sentinel.info("redis_mode"), "sentinel");
        let refusal = call(&mut sentinel, "SENTINEL FAILOVER main").expect_error();
        let code = if password.is_empty() {
            "NOPERM"
        } else {
            "NOGOODSLAVE"
        };
        assert!(refusal.starts_with(code), "{refusal}");
        // The sentinel's password must not work on the data port, and the data port's password must not work on the sentinel port.
        assert!(call(&mut own.client(), "AUTH secret").error().is_some());
        assert!(call(&mut sentinel, "AUTH of-the-data").error().is_some());
        sentinel.send(&["PING", &"x".repeat(2000)]).unwrap();
        assert!(
            sentinel
                .receive()
                .unwrap()
                .expect_error()
                .contains("Protocol error")
        );
    }
}

#[test]
fn the_data_port_presents_a_single_server_except_to_tools() {
    let mut shape =
        Shape::own(|launch| launch.option("databases", "32").option("appendonly", "yes"));
    let [primary, replica, witness] = [0, 1, 2].map(|at| &shape.servers[at]);
    for (server, role) in [
        (primary, "master"),
        (replica, "slave"),
        (witness, "witness"),
    ] {
        let mut client = server.client();
        for line in [
            "CLUSTER NODES",
            "CLUSTER SLOTS",
            "CLUSTER SHARDS",
            "CLUSTER INFO",
            "READONLY",
        ] {
            let refusal = call(&mut client, line).expect_error();
            assert_eq!(refusal, "ERR This instance has cluster support disabled");
        }
        let fields = ["redis_mode", "cluster_enabled", "role"].map(|name| client.info(name));
        assert_eq!(fields, ["standalone", "0", role]);
        assert_eq!(field(&call(&mut client, "HELLO"), "mode"), "standalone");
        assert_eq!(call(&mut client, "ROLE").items()[0].text(), role);
        let refusal = call(&mut client, "SET a 1").error().unwrap_or_default();
        assert!(!refusal.starts_with("MOVED") && refusal.is_empty() == (role == "master"));
        call(&mut client, "CLUSTER MYID").assert_no_error();
        assert_eq!(client.cluster_info("cluster_known_nodes"), "3");
    }
    let others = call(&mut shape.sentinel(), "SENTINEL SENTINELS main");
    let mut ports = Vec::from_iter(
        others
            .items()
            .iter()
            .map(|it| field(it, "port").parse::<u16>().unwrap()),
    );
    ports.sort_by_key(|port| *port != shape.sentinels[0]);
    assert_eq!(ports, shape.sentinels[..2]);

    let (mut client, mut subscriber) = (primary.client(), shape.sentinel());
    // Subscribe to a pattern that does not match the sentinel's own events, because those can arrive at any time.
    call(&mut subscriber, "PSUBSCRIBE n*").assert_no_error();
    call(&mut client, "PUBLISH news private").assert_no_error();
    for line in ["SELECT 31", "SET b 2", "SWAPDB 0 31"] {
        call(&mut client, line).assert_ok();
    }
    assert_eq!(call(&mut client, "GET a").text(), "1");
    assert_eq!(call(&mut replica.client(), "GET b").text(), "2");
    assert!(call(&mut replica.client(), "SWAPDB 0 1").error().is_some());
    assert_eq!(call(&mut subscriber, "PING").items()[0].text(), "pong");
    let port = witness.port().to_string();
    let status = admin::run(&["cluster", "status", "--port", &port]).success();
    assert!(status.contains(&primary.address()), "{status}");
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup");
    admin::run(&["backup", "--port", &port, backup.to_str().unwrap()]).success();

    // Check that SWAPDB has also reached the append-only files: delete the pools, so that the servers must load those files.
    call(&mut client, "WAITAOF 1 1 0").assert_no_error();
    for server in &mut shape.servers[..2] {
        server.kill9();
        std::fs::remove_file(server.dir().join("eagle.pool")).unwrap();
    }
    shape.servers[..2].iter_mut().for_each(Server::start);
    let value = crate::lost_data::served_by_any(&shape.servers, &["GET", "b"]);
    assert_eq!(value.text(), "2");
}

#[test]
fn the_port_speaks_tls_if_the_node_has_no_plain_one() {
    let (certificates, port) = (Certificates::make(), Port::claim());
    let server = node(&port)
        .tls(&certificates)
        .option("tls-cluster", "yes")
        .start();
    call(&mut server.client(), "CLUSTER ADDSLOTSRANGE 0 16383").assert_ok();
    let mut sentinel = Client::connect_tls(port.number(), &certificates).unwrap();
    wait_until("the sentinel to name the node", LONG, || {
        named_port(&mut sentinel) == Some(server.tls_port())
    });
    assert!(
        Client::connect(port.number())
            .unwrap()
            .try_call(&["PING"])
            .is_err()
    );
}

#[test]
fn cluster_start_has_these_ports_and_remembers_them() {
    let folder = tempfile::tempdir().unwrap();
    let [data, sentinels] = [(); 2].map(|()| Port::claim_row(3));
    let [base, first] = [&data, &sentinels].map(|ports| ports[0].number().to_string());
    let new = [
        "--sentinel",
        "main",
        "--base-port",
        &base,
        "--sentinel-port",
        &first,
    ];
    for options in [&new[..], &[]] {
        let line = ["cluster", "start", "--dir", folder.path().to_str().unwrap()];
        let mut running = Running::start(&[&line, options].concat());
        running.wait_said(&format!("-p {first} sentinel get-master-addr-by-name main"));
        let mut sentinel = Client::connect(sentinels[2].number()).unwrap();
        wait_until("a write", LONG, || {
            let primary = named_port(&mut sentinel).map(|port| Client::connect(port).unwrap());
            let reply = primary.and_then(|mut primary| primary.try_call(&["SET", "a", "1"]).ok());
            reply.is_some_and(|reply| reply.error().is_none())
        });
        running.signal(Signal::INT);
        running.finish().success();
    }
}

#[test]
fn a_former_primary_closes_the_clients_that_came_before_it_learnt_of_its_successor() {
    let mut shape = Shape::own(|launch| launch);
    shape.servers[0].kill9();
    wait_until("the replica to take over", LONG, || {
        named_port(&mut shape.sentinel()) == Some(shape.servers[1].port())
    });
    shape.servers[1..]
        .iter()
        .for_each(|server| server.signal(Signal::STOP));
    shape.servers[0].start();
    let mut early = shape.servers[0].client();
    assert_eq!(early.info("role"), "master");
    shape.servers[1..]
        .iter()
        .for_each(|server| server.signal(Signal::CONT));
    wait_until("the client to be closed", LONG, || {
        early.try_call(&["PING"]).is_err()
    });
}
