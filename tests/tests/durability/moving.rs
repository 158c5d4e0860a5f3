//! Runs the commands of `eagle-server/docs/moving.md` as written there, except that ports and folders are replaced.

use std::fs;

use eagledb_tests::pages::{Page, Reader};
use eagledb_tests::port::Port;
use eagledb_tests::preset::{self, Preset, Rotation};
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Client, Cluster, Kind, Launch, admin, tool, wait_for, wait_until};

const PAGE: Page = Page("moving.md");

fn ready(port: u16) -> Client {
    wait_for("the server to serve", LONG, || {
        let mut client = Client::connect(port).ok()?;
        let pong = client.try_call(&["PING"]).ok()?;
        pong.error().is_none().then_some(client)
    })
}

/// Keys of all types, some of which expire.
fn fill(client: &mut Client) {
    for index in 0..500 {
        let key = format!("key:{index}");
        client.call(&["SET", &key, &"v".repeat(index)]).assert_ok();
        if index % 3 == 0 {
            client.call(&["EXPIRE", &key, "100000"]).assert_no_error();
        }
    }
    let rest = "HSET hash a 1 b 2|RPUSH list 1 2 3|SADD set x y|ZADD zset 1 a 2 b|XADD stream 1-1 f v|PFADD log x y";
    for line in rest.split('|') {
        let words: Vec<&str> = line.split(' ').collect();
        assert!(client.call(&words).error().is_none(), "{line}");
    }
}

fn digest(client: &mut Client) -> String {
    client.call(&["DEBUG", "DIGEST"]).text()
}

fn is_eagledb(client: &mut Client) -> bool {
    client.call(&["CONFIG", "GET", "pool-path"]).items().len() == 2
}

#[test]
fn by_file() {
    for appendonly in ["no", "yes"] {
        let mut reader = Reader::new(&["6379"], &[]);
        let port = reader.ports[0].number();
        let config = reader.path().join("redis.conf");
        let text = format!(
            "port {port}\nbind 127.0.0.1\ndir {}\nenable-debug-command yes\nappendonly {appendonly}\n",
            reader.path().display()
        );
        fs::write(&config, text).unwrap();
        reader.replace("/etc/redis/redis.conf", config.display());
        // The manual asks for a dialect whose files the old server can read. A preset's default dialect is too new for that, so set
        // `redis-7.0`.
        if preset::chosen() != Preset::None {
            let line = format!("eagledb {} --dialect redis-7.0", config.display());
            reader.replace("eagledb /etc/redis/redis.conf", line);
        }
        let (there, back) = (&PAGE.block("by file"), &PAGE.block("by file back"));
        reader.follow(&back[1..]);
        fill(&mut ready(port));
        // In the second round, there is a pool from the first one.
        for round in 0..2 {
            for (block, ours) in [(there, true), (back, false)] {
                let mut client = ready(port);
                client.call(&["INCR", "moves"]).assert_no_error();
                let before = digest(&mut client);
                drop(client);
                reader.follow(block);
                let mut client = ready(port);
                assert_eq!(is_eagledb(&mut client), ours);
                assert_eq!(digest(&mut client), before, "{appendonly} {round} {ours}");
            }
        }
    }
}

#[test]
fn by_replica() {
    let reader = Reader::new(&["6379", "6380"], &["/var/lib/eagledb"]);
    let ports = [&reader.ports[0], &reader.ports[1]].map(Port::number);
    let folder = reader.path().join("old");
    fs::create_dir(&folder).unwrap();
    reader.run(&format!(
        "redis-server --port {} --bind 127.0.0.1 --dir {} --enable-debug-command yes --save '' --daemonize yes",
        ports[0],
        folder.display()
    ));
    let mut old = ready(ports[0]);
    fill(&mut old);
    let before = digest(&mut old);
    let page = Page("replication.md");
    reader.follow(&page.block("add a replica"));
    for (block, at) in [
        (page.block("swap the roles"), 1),
        (page.block("swap back"), 0),
    ] {
        reader.follow(&block);
        let mut client = ready(ports[at]);
        assert_eq!(is_eagledb(&mut client), at == 1);
        assert_eq!(digest(&mut client), before);
        client.call(&["SET", "new", "write"]).assert_ok();
        client.call(&["DEL", "new"]).assert_no_error();
    }
}

#[test]
fn by_slot() {
    let mut cluster = Cluster::create(vec![Launch::of(Kind::Redis); 3]);
    let mut reader = Reader::new(
        &["7003", "7004"],
        &["/var/lib/eagledb", "/var/lib/eagledb-2"],
    );
    // The manual says to turn lossless failover off while the cluster still has Redis nodes.
    if preset::chosen() == Preset::Durable {
        reader.replace("--daemonize", "--cluster-lossless no --daemonize");
    }
    for (there, node) in ["7000", "7001"].into_iter().zip(&cluster.nodes) {
        reader.replace(there, node.port());
    }
    let mut client = cluster.client();
    for index in 0..2000 {
        let key = format!("key:{index}");
        client
            .call(&["SET", &key, &index.to_string()])
            .unwrap()
            .assert_no_error();
    }
    reader.follow(&PAGE.block("by slot"));
    reader.follow(&PAGE.block("by slot empty"));
    // The commands have removed the first node.
    drop(cluster.nodes.remove(0));
    let seed = reader.ports[0].number();
    wait_until("all to agree", LONG, || {
        let address = format!("127.0.0.1:{seed}");
        tool::redis_cli(&["--cluster", "check", &address]).code == 0
    });
    let mut client = eagledb_tests::RoutedClient::new(seed);
    for index in 0..2000 {
        let value = client.call(&["GET", &format!("key:{index}")]).unwrap();
        assert_eq!(value.text(), index.to_string());
    }
    for port in &reader.ports {
        let mut client = ready(port.number());
        assert!(client.call(&["DBSIZE"]).int() > 0);
    }
}

#[test]
fn with_one_command() {
    let old = Launch::redis()
        .option("repl-diskless-sync-delay", "0")
        .start();
    let mut reader = Reader::new(&["6380"], &["/var/lib/eagledb"]);
    reader.replace("6379", old.port());
    fill(&mut old.client());
    let before = digest(&mut old.client());
    let moves = [
        (PAGE.block("move a server"), reader.ports[0].number()),
        (PAGE.block("move a server back"), old.port()),
    ];
    for (block, port) in moves {
        reader.follow(&block);
        let mut client = ready(port);
        assert_eq!(client.info("role"), "master");
        assert_eq!(digest(&mut client), before);
    }
}

#[test]
fn a_cluster_with_one_command_while_clients_write() {
    Rotation::of_test().first(Preset::Durable).choose();
    let at_once = |launch: Launch| {
        // Turn replica migration off, so that a spare replica stays in its shard.
        let launch = launch.option("cluster-allow-replica-migration", "no");
        launch.option("repl-diskless-sync-delay", "0")
    };
    let mut cluster = Cluster::create(vec![at_once(Launch::redis()); 3]);
    let own_replica = cluster.add_replica(at_once(Launch::redis()), 0);
    eagledb_tests::replicas::wait_linked(&cluster.nodes[own_replica]);
    cluster.wait_agreed();
    let old = &cluster.nodes[..own_replica];
    let launch = preset::eagledb();
    let new = [(); 3].map(|()| at_once(launch.clone()).cluster_node(15_000).start());
    let mut reader = Reader::new(&[], &[]);
    let names = ["7000", "7001", "7002", "7003", "7004", "7005"];
    for (there, node) in names.into_iter().zip(old.iter().chain(&new)) {
        reader.replace(there, node.port());
    }
    let too_few = admin::run(&[
        "move",
        "--from",
        &cluster.nodes[0].address(),
        "--to",
        &new[0].address(),
    ]);
    assert!(
        too_few
            .failure()
            .contains("a new node for each of the 3 primaries")
    );
    cluster.while_writing(|| {
        let moves = [
            (PAGE.block("move a cluster"), &new[..], old),
            (PAGE.block("move a cluster back"), old, &new[..]),
        ];
        for (block, primaries, replicas) in moves {
            let said = reader.follow(&block);
            // The extra replica runs Redis. The move to EagleDB must remove it together with the other Redis nodes, and the move back to
            // Redis must keep it.
            let is_leaving = replicas[0].port() == old[0].port();
            let id = cluster.id(own_replica);
            let is_removed = said
                .lines()
                .any(|line| line.contains("del-node") && line.ends_with(&id));
            assert_eq!(is_removed, is_leaving, "{said}");
            assert!(
                primaries
                    .iter()
                    .all(|node| node.client().info("role") == "master")
            );
            for node in replicas {
                assert_eq!(node.client().info("role"), "slave");
                let id = node.client().call(&["CLUSTER", "MYID"]).text();
                assert!(
                    said.contains(&format!("del-node {} {id}", primaries[0].address())),
                    "{said}"
                );
            }
        }
    });
    // A node that is down for a millisecond logs that, whether or not a client has got CLUSTERDOWN from it.
    for node in &new {
        let log = node.log();
        let (_, since_up) = log.split_once("Cluster state changed: ok").unwrap();
        assert!(!since_up.contains("Cluster state changed: fail"), "{log}");
    }
}

#[test]
fn from_the_folders_of_debian() {
    let mut reader = Reader::new(&["6379"], &[]);
    let root = reader.path().display().to_string();
    for folder in ["/etc", "/run", "/var/lib", "/var/log"] {
        for owner in ["redis", "eagledb"] {
            fs::create_dir_all(format!("{root}{folder}/{owner}")).unwrap();
        }
    }
    for there in [" /var/lib/", " /etc/"] {
        reader.replace(there, format!(" {root}{}", there.trim_start()));
    }
    let port = reader.ports[0].number();
    let config = format!(
        "port {port}\nbind 127.0.0.1\ndaemonize yes\nenable-debug-command yes\ndir {root}/var/lib/redis\n\
         pidfile {root}/run/redis/redis-server.pid\nlogfile {root}/var/log/redis/redis-server.log\n\
         aclfile {root}/etc/redis/users.acl\n"
    );
    fs::write(format!("{root}/etc/redis/redis.conf"), config).unwrap();
    fs::write(
        format!("{root}/etc/redis/users.acl"),
        "user shop on nopass\n",
    )
    .unwrap();
    reader.run(&format!("redis-server {root}/etc/redis/redis.conf"));
    fill(&mut ready(port));
    let before = digest(&mut ready(port));
    reader.run(&format!("redis-cli -p {port} shutdown save"));
    reader.follow(&PAGE.block("copy from Debian's folders"));
    // The new service may use none of the old folders.
    reader.run(&format!("rm -r {root}/{{etc,run,var/lib,var/log}}/redis"));
    reader.run(&format!("eagledb {root}/etc/eagledb/eagledb.conf"));
    let mut client = ready(port);
    assert_eq!(digest(&mut client), before);
    assert_eq!(client.call(&["ACL", "USERS"]).items().len(), 2);
    assert!(fs::exists(format!("{root}/var/log/eagledb/eagledb.log")).unwrap());
}
