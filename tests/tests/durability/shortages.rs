//! Tests of a server that is short of threads or file descriptors. Health must report the shortage, and the background work that protects
//! data must continue. Afterwards everything must work without a restart.

use eagledb_tests::cluster::Cluster;
use eagledb_tests::disk::Disk;
use eagledb_tests::filling::{call, for_each};
use eagledb_tests::port::Port;
use eagledb_tests::replicas::{LONG, assert_same, number, wait_linked};
use eagledb_tests::resources::{allow_threads, limitable};
use eagledb_tests::{Client, Launch, Server, wait_for, wait_until};
use rustix::process::Signal;

fn wait_finding(client: &mut Client, reason: &str) {
    wait_until(reason, LONG, || {
        call(client, "INFO health").text().contains(reason)
    });
}

fn wait_no_finding(client: &mut Client, reason: &str) {
    wait_until("the finding to end", LONG, || {
        !call(client, "INFO health").text().contains(reason)
    });
}

fn snapshot_in_background(client: &mut Client) {
    call(client, "BGSAVE").text();
    wait_until("the snapshot", LONG, || {
        client.info("rdb_bgsave_in_progress") == "0"
    });
    assert_eq!(client.info("rdb_last_bgsave_status"), "ok");
}

#[test]
fn without_new_threads_a_server_syncs_saves_searches_and_shuts_down() {
    let mut server = limitable().option("appendonly", "yes").start();
    let mut client = server.client();
    call(&mut client, "FT.CREATE index SCHEMA tag TAG").assert_ok();
    allow_threads(&server, false);
    call(&mut client, "HSET key tag a").int();
    assert_eq!(call(&mut client, "WAITAOF 1 0 50000").items()[0].int(), 1);
    call(&mut client, "SAVE").assert_ok();
    assert_eq!(
        call(&mut client, "FT.SEARCH index @tag:{a}").items()[0].int(),
        1
    );
    call(&mut client, "BGSAVE").expect_error();
    wait_finding(&mut client, "threads_refused");
    allow_threads(&server, true);
    snapshot_in_background(&mut client);
    allow_threads(&server, false);
    assert!(server.stop().success());
}

#[test]
fn replication_that_begins_without_new_threads_goes_on_later() {
    let primary = limitable().option("repl-backlog-size", "1mb").start();
    let replica = limitable().start();
    allow_threads(&replica, false);
    let line = format!("REPLICAOF 127.0.0.1 {}", primary.port());
    call(&mut replica.client(), &line).assert_ok();
    wait_finding(&mut replica.client(), "threads_refused");
    allow_threads(&replica, true);
    wait_linked(&replica);
    assert_same(&primary, &replica);

    // Disconnect the only replica. That ends the thread that buffers the replication stream for slow replicas, so the server will have to
    // start it again.
    let mut client = primary.client();
    replica.signal(Signal::STOP);
    call(&mut client, "CLIENT KILL TYPE replica").int();
    wait_until("that thread to end", LONG, || {
        !call(&mut client, "INFO jobs").text().contains("replicas")
    });
    allow_threads(&primary, false);
    replica.signal(Signal::CONT);
    wait_until("the replica to return", LONG, || {
        number(&mut client, "sync_partial_ok") == 1
    });
    wait_finding(&mut client, "threads_refused");
    replica.signal(Signal::STOP);
    for_each(
        &mut client,
        0..600,
        &format!("SET key {}", "x".repeat(100_000)),
    );
    allow_threads(&primary, true);
    replica.signal(Signal::CONT);
    assert_same(&primary, &replica);
}

#[test]
fn without_new_threads_a_server_resolves_names() {
    let (source, target) = (limitable().start(), Launch::eagledb().start());
    let mut client = source.client();
    call(&mut client, "SET key value").assert_ok();
    allow_threads(&source, false);
    let line = format!("MIGRATE localhost {} key 0 30000", target.port());
    call(&mut client, &line).assert_ok();
}

/// Connects clients until one is refused.
fn fill(server: &Server) -> Vec<Client> {
    let connect = || {
        let mut client = server.client();
        let reply = client.try_call(&["PING"]).ok()?;
        reply.error().is_none().then_some(client)
    };
    std::iter::from_fn(connect).collect()
}

#[test]
fn a_node_that_is_full_of_clients_saves_and_sees_a_failover() {
    let limited = Launch::eagledb().option("worker-threads", "2");
    let limited = limited.under(&["prlimit", "--nofile=200:200"]);
    let mut cluster =
        Cluster::create(vec![limited, Launch::eagledb(), Launch::eagledb()]).detecting_failures();
    let heir = cluster.add_replica(Launch::eagledb(), 2);
    let heir_id = cluster.id(heir);
    let mut clients = fill(&cluster.nodes[0]);
    assert!(clients.len() > 100, "{}", clients.len());
    let client = &mut clients[0];
    wait_finding(client, "maxclients_near");
    snapshot_in_background(client);
    cluster.nodes[2].kill9();
    // Keep connecting clients, so that they take every file descriptor that is freed when the links to the failed node close.
    let mut later = Vec::new();
    wait_until("the failover", LONG, || {
        later.extend(fill(&cluster.nodes[0]));
        let nodes = call(client, "CLUSTER NODES").text();
        let is_heir = |line: &str| line.starts_with(&heir_id) && line.contains(" master ");
        nodes.lines().any(is_heir)
    });
    call(client, "CLUSTER SAVECONFIG").assert_ok();
    assert!(number(client, "rejected_connections") > 0);
}

/// In this test no client is refused. The file descriptors are used up by the node's own connections to the slot's owner.
#[test]
fn health_names_the_descriptors_that_forwarded_commands_lack() {
    let limited = Launch::eagledb()
        .option("worker-threads", "2")
        .option("cluster-routing", "proxy");
    let limited = limited.under(&["prlimit", "--nofile=200:200"]);
    let cluster = Cluster::create(vec![limited, Launch::eagledb(), Launch::eagledb()]);
    let mut client = cluster.nodes[0].client();
    let mut waiting = Vec::from_iter((0..90).map(|_| cluster.nodes[0].client()));
    for waiter in &mut waiting {
        call(waiter, "PING").text();
    }
    for waiter in &mut waiting {
        waiter.send(&["BLPOP", "foo", "0"]).unwrap();
        waiter.flush().unwrap();
    }
    wait_finding(&mut client, "can open no more files");
    assert_eq!(number(&mut client, "rejected_connections"), 0);
    drop(waiting);
    wait_until("forwarding to work", LONG, || {
        call(&mut client, "BLPOP foo 0.01").is_nil()
    });
}

#[test]
fn health_names_a_full_sentinel_port() {
    let port = Port::claim();
    let server = Launch::eagledb()
        .option("cluster-sentinel-name", "main")
        .option("cluster-sentinel-port", &port.number().to_string())
        .option("maxclients", "10")
        .start();
    let mut client = server.client();
    let connect = || Client::connect(port.number()).unwrap();
    let crowd = Vec::from_iter((0..10).map(|_| connect()));
    connect().receive().unwrap().expect_error();
    wait_finding(&mut client, "to the sentinel's port are refused");
    drop(crowd);
    wait_no_finding(&mut client, "maxclients_near");
    assert_eq!(call(&mut connect(), "PING").text(), "PONG");
}

#[test]
fn health_names_a_disk_without_inodes() {
    let Some(disk) = Disk::mount("256m,nr_inodes=100") else {
        return;
    };
    let launch = Launch::eagledb().option("dir", &disk.dir().display().to_string());
    let server = launch.option("save", "3600 1").start();
    let mut client = server.client();
    let paths = (0..100).map(|number| disk.path(&number.to_string()));
    let files = Vec::from_iter(paths.filter(|path| std::fs::write(path, "").is_ok()));
    call(&mut client, "SAVE").expect_error();
    wait_finding(&mut client, "has 0 free inodes");
    for path in files {
        std::fs::remove_file(path).unwrap();
    }
    wait_no_finding(&mut client, "disk_nearly_full");
    snapshot_in_background(&mut client);
}

#[test]
fn maxclients_holds_while_a_script_keeps_the_worker() {
    let launch = Launch::eagledb().option("worker-threads", "1");
    let launch = launch.option("busy-reply-threshold", "600000");
    let mut server = launch.option("maxclients", "10").start();
    let mut client = server.client();
    let script = "redis.log(redis.LOG_WARNING, 'begun') while true do end";
    client.send(&["EVAL", script, "0"]).unwrap();
    client.flush().unwrap();
    wait_until("the script", LONG, || server.log().contains("begun"));
    let mut waiting = Vec::from_iter((0..100).map(|_| server.client()));
    let refusal = waiting[99].receive().unwrap().expect_error();
    assert!(refusal.contains("max number of clients"), "{refusal}");
    server.kill9();
}

#[test]
fn gaps_in_the_pages_do_not_count_as_data_after_a_restart() {
    for policy in ["allkeys-lru", "noeviction"] {
        let mut server = Launch::eagledb().option("save", "").start();
        let mut client = server.client();
        call(&mut client, "CONFIG SET activedefrag no").assert_ok();
        for_each(
            &mut client,
            0..20_000,
            &format!("SET key:# {}", "x".repeat(4000)),
        );
        for_each(&mut client, 0..2000, "DEL key:#1 key:#3 key:#5 key:#7");
        let used = number(&mut client, "used_memory");
        assert!(server.stop().success());
        server.set_option("maxmemory", &(used + used / 8).to_string());
        server.set_option("maxmemory-policy", policy);
        server.spawn();
        // Send the first write as soon as the port is open. It waits in the socket until the server is ready.
        let mut client = wait_for("the port", LONG, || Client::connect(server.port()).ok());
        call(&mut client, "SET first 1").assert_ok();
        wait_until("the memory to be counted", LONG, || {
            number(&mut client, "used_memory") < used + used / 16
        });
        assert_eq!(number(&mut client, "evicted_keys"), 0);
    }
}
