//! Tests that a server replaces its data only with a copy that is proven to be complete. Without such a copy, the server must keep its
//! data, and report that.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use eagledb_tests::cluster::Cluster;
use eagledb_tests::damage::{flip, flip_text, reboot};
use eagledb_tests::filling::{call, for_each, string, write_all};
use eagledb_tests::replicas::{LONG, assert_same, digest, follow, wait_linked};
use eagledb_tests::{Client, Launch, Server, admin, wait_until};

const BALANCE: &str = "the-balance-is-100";
const LIBRARY: &str = "#!lua name=one\nredis.register_function('one', function() return 1 end)";

fn pool_of(server: &Server) -> PathBuf {
    server.dir().join("eagle.pool")
}

fn write(server: &Server) {
    let mut client = server.client();
    client.call(&["SET", "{a}balance", BALANCE]).assert_ok();
    for_each(&mut client, 0..100, "SET {a}# #");
}

/// Stops the server, and flips a bit of the key `balance` in its pool.
fn damage(server: &mut Server) {
    assert!(server.stop().success());
    flip_text(&pool_of(server), &format!("balance{BALANCE}"));
}

fn wait_info(server: &Server, text: &str) {
    wait_until(text, LONG, || {
        let reply =
            Client::connect(server.port()).and_then(|mut it| it.try_call(&["INFO", "everything"]));
        reply.is_ok_and(|reply| reply.text().contains(text))
    });
}

fn last_increment(server: &Server) -> PathBuf {
    let files = server.dir().join("appendonlydir").read_dir().unwrap();
    let files = files.flatten().map(|it| it.path());
    files
        .filter(|it| it.to_string_lossy().ends_with(".incr.aof"))
        .max()
        .unwrap()
}

fn flip_in_file(file: &Path, text: &str) {
    let at = memchr::memmem::find(&fs::read(file).unwrap(), text.as_bytes());
    flip(file, at.unwrap() as u64 + 1);
}

#[test]
fn a_snapshot_from_before_a_kill_replaces_no_pool() {
    let mut server = Launch::eagledb()
        .option("save", "3600 1")
        .option("appendonly", "no")
        .start();
    write(&server);
    assert!(server.stop().success());
    server.start();
    for_each(&mut server.client(), 0..3000, "HSET later:# field #");
    server.kill9();
    flip_text(&pool_of(&server), &format!("balance{BALANCE}"));
    admin::run(&["pool", "check", pool_of(&server).to_str().unwrap()]).failure();
    server.start();
    wait_info(&server, "no file has all writes");
    assert_eq!(call(&mut server.client(), "DBSIZE").int(), 3101);
}

#[test]
fn files_without_a_checksum_replace_no_pool() {
    let snapshot = [("save", "3600 1"), ("rdbchecksum", "no")];
    let requests = [("appendonly", "yes"), ("aof-use-rdb-preamble", "no")];
    for options in [snapshot, requests] {
        let with = |launch: Launch, (name, value)| launch.option(name, value);
        let mut server = options.into_iter().fold(Launch::eagledb(), with).start();
        write(&server);
        damage(&mut server);
        server.start();
        wait_info(&server, "no checksum shows that they are intact");
    }
}

#[test]
fn append_only_files_that_lack_a_write_replace_no_pool() {
    const SCRIPT: &str = "redis.set_repl(redis.REPL_NONE) redis.call('SET', 'key:0', 1) return 1";
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = silent.local_addr().unwrap().port().to_string();
    let ways: [&[&[&str]]; 4] = [
        &[
            &["SET", "key:0", "1"],
            &["SAVE"],
            &["DEL", "key:0"],
            &["DEBUG", "RELOAD", "NOSAVE"],
        ],
        &[&["EVAL", SCRIPT, "0"]],
        &[&["DEBUG", "POPULATE", "1"]],
        &[
            &["REPLICAOF", "127.0.0.1", &port],
            &["SET", "key:0", "1"],
            &["REPLICAOF", "NO", "ONE"],
        ],
    ];
    for requests in ways {
        let launch = Launch::eagledb().option("appendonly", "yes");
        let launch = launch.option("replica-serve-before-sync", "yes");
        let mut server = launch.option("replica-read-only", "no").start();
        write(&server);
        for request in requests {
            server.client().call(request).assert_no_error();
        }
        for_each(&mut server.client(), 0..500, "HSET later:# field #");
        damage(&mut server);
        server.start();
        wait_until("the decision", LONG, || {
            let log = server.log();
            log.contains("The damaged pool stays in use") || log.contains("new pool is complete")
        });
        assert_eq!(call(&mut server.client(), "DBSIZE").int(), 602);
    }
}

#[test]
fn a_pool_is_replaced_only_in_its_place() {
    let launch = Launch::eagledb().option("enable-protected-configs", "yes");
    let mut server = launch.option("save", "").start();
    let other = server.dir().join("other");
    fs::create_dir(&other).unwrap();
    write(&server);
    damage(&mut server);
    server.start();
    wait_info(&server, "no file has all writes");
    let go_to = |dir: &Path| {
        let request = ["CONFIG", "SET", "dir", dir.to_str().unwrap()];
        server.client().call(&request).assert_ok();
    };
    go_to(&other);
    call(&mut server.client(), "FLUSHALL").assert_ok();
    wait_info(&server, "has changed since the start");
    let renamed = server.dir().join("renamed");
    fs::rename(pool_of(&server), &renamed).unwrap();
    go_to(server.dir());
    wait_until("the other obstacle", LONG, || {
        server.log().contains("stays in use: the pool ")
    });
    fs::rename(renamed, pool_of(&server)).unwrap();
    wait_info(&server, "pool_replaced:1");
    assert!(other.read_dir().unwrap().next().is_none());
}

#[test]
fn the_checksum_of_the_append_only_files_outlasts_rewrites_kills_and_loads() {
    let mut server = Launch::eagledb().option("appendonly", "no").start();
    let rewrite = |server: &Server, line: &str| {
        call(&mut server.client(), line).text();
        for_each(&mut server.client(), 0..50, "INCR counter:#");
        wait_info(
            server,
            "aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0",
        );
    };
    write(&server);
    server.set_option("appendonly", "yes");
    for (round, line) in (1..).zip(["CONFIG SET appendonly yes", "BGREWRITEAOF", "PING"]) {
        rewrite(&server, line);
        server.kill9();
        server.start();
        for_each(&mut server.client(), 0..50, "INCR counter:#");
        let before = digest(&server);
        damage(&mut server);
        server.start();
        wait_info(&server, "pool_replaced:1");
        assert_eq!(digest(&server), before);
        assert!(
            server
                .dir()
                .join(format!("eagle.pool.damaged-{round}"))
                .exists()
        );
    }
}

#[test]
fn an_append_only_file_with_a_changed_bit_is_neither_loaded_nor_changed() {
    let launch = Launch::eagledb().option("appendonly", "yes");
    let mut server = launch.option("pool-path", "").start();
    let value = "x".repeat(1000) + BALANCE;
    server
        .client()
        .call(&["SET", "balance", &value])
        .assert_ok();
    assert!(server.stop().success());
    let file = last_increment(&server);
    flip_in_file(&file, BALANCE);
    let before = fs::read(&file).unwrap();
    server.spawn();
    assert!(server.wait_ready_or_end().is_err());
    assert!(server.log().contains("do not match their checksum"));
    assert!(fs::read(&file).unwrap() == before);
}

#[test]
fn damaged_files_replace_no_intact_pool() {
    let mut server = Launch::eagledb().option("appendonly", "yes").start();
    server
        .client()
        .call(&["SET", "balance", BALANCE])
        .assert_ok();
    assert!(server.stop().success());
    flip_in_file(&last_increment(&server), BALANCE);
    server.start();
    assert_eq!(call(&mut server.client(), "GET balance").text(), BALANCE);
    assert!(server.stop().success());
    fs::remove_file(pool_of(&server)).unwrap();
    server.start();
    assert_eq!(call(&mut server.client(), "GET balance").text(), BALANCE);
}

#[test]
fn a_damaged_pool_is_served_although_no_append_only_file_can_be_made_of_it() {
    let mut server = Launch::eagledb().option("save", "").start();
    write(&server);
    damage(&mut server);
    server.set_option("appendonly", "yes");
    server.start();
    assert_eq!(call(&mut server.client(), "GET {a}7").text(), "7");
    assert!(server.stop().success());
}

#[test]
fn a_pool_knows_its_own_snapshot_without_a_checksum() {
    let mut server = Launch::eagledb().option("rdbchecksum", "no").start();
    call(&mut server.client(), "SAVE").assert_ok();
    call(&mut server.client(), "SET later 1").assert_ok();
    server.kill9();
    server.start();
    assert_eq!(call(&mut server.client(), "GET later").text(), "1");
}

#[test]
fn a_pool_returns_if_the_snapshot_that_was_put_beside_it_does_not_load() {
    let [mut server, other] = [(); 2].map(|()| Launch::eagledb().option("save", "").start());
    write(&server);
    write(&other);
    call(&mut server.client(), "SET own 1").assert_ok();
    call(&mut other.client(), "SAVE").assert_ok();
    assert!(server.stop().success());
    let snapshot = server.dir().join("dump.rdb");
    fs::copy(other.dir().join("dump.rdb"), &snapshot).unwrap();
    flip_in_file(&snapshot, BALANCE);
    server.spawn();
    assert!(server.wait_ready_or_end().is_err());
    fs::remove_file(snapshot).unwrap();
    server.start();
    assert_eq!(call(&mut server.client(), "DBSIZE").int(), 102);
}

#[test]
fn a_start_settles_a_replacement_that_was_interrupted_between_its_renames() {
    let mut server = Launch::eagledb().option("save", "").start();
    let pending = server.dir().join("eagle.pool.damaged-pending-1");
    write(&server);
    assert!(server.stop().success());
    // Case 1: the server crashed after it had renamed the old pool, but before it created the new pool.
    fs::rename(pool_of(&server), &pending).unwrap();
    server.start();
    assert_eq!(call(&mut server.client(), "DBSIZE").int(), 101);
    // Case 2: the server crashed after the new pool was complete, while the renamed old pool still existed.
    server.kill9();
    fs::write(&pending, "the old pool").unwrap();
    server.start();
    assert_eq!(call(&mut server.client(), "DBSIZE").int(), 101);
    assert!(!pending.exists() && server.dir().join("eagle.pool.damaged-1").exists());
}

#[test]
fn a_refused_reload_keeps_the_data() {
    let server = Launch::eagledb()
        .option("enable-debug-command", "yes")
        .start();
    let (mut client, snapshot) = (server.client(), server.dir().join("dump.rdb"));
    write(&server);
    call(&mut client, "SAVE").assert_ok();
    call(&mut client, "SET later 1").assert_ok();
    let (saved, before) = (fs::read(&snapshot).unwrap(), digest(&server));
    let newer = [b"REDIS0099", &saved[9..]].concat();
    for text in [&newer[..], &saved[..saved.len() / 2], b""] {
        fs::write(&snapshot, text).unwrap();
        call(&mut client, "DEBUG RELOAD NOSAVE").expect_error();
        assert_eq!(digest(&server), before);
    }
    fs::write(&snapshot, saved).unwrap();
    call(&mut client, "DEBUG RELOAD NOSAVE").assert_ok();
    assert_eq!(call(&mut client, "DBSIZE").int(), 101);
}

#[test]
fn flushall_gives_a_damaged_cache_a_new_pool() {
    for save in ["", "3600 1"] {
        let mut server = Launch::eagledb().option("save", "").start();
        server.client().call(&["FUNCTION", "LOAD", LIBRARY]).text();
        for_each(&mut server.client(), 0..10, "HSET saved:# field 1");
        call(&mut server.client(), "SAVE").assert_ok();
        write(&server);
        damage(&mut server);
        server.set_option("save", save);
        server.start();
        wait_info(&server, "no file has all writes");
        call(&mut server.client(), "DEL {a}1").expect_error();
        let reply = call(&mut server.client(), "FLUSHALL");
        assert_eq!(reply.error().is_none(), save.is_empty(), "{reply:?}");
        wait_info(&server, "pool_replaced:1");
        call(&mut server.client(), "SET new 1").assert_ok();
        server.kill9();
        server.start();
        assert_eq!(call(&mut server.client(), "DBSIZE").int(), 1);
        assert_eq!(call(&mut server.client(), "FCALL one 0").int(), 1);
    }
}

#[test]
fn no_key_returns_after_a_damaged_server_has_acknowledged_flushall() {
    for (appendonly, is_power_cut) in [("no", true), ("yes", true), ("yes", false)] {
        let launch = Launch::eagledb().option("save", "3600 1");
        let mut server = launch.option("appendonly", appendonly).start();
        write(&server);
        call(&mut server.client(), "SAVE").assert_ok();
        // No file gets this key, so the server cannot repair itself.
        call(&mut server.client(), "DEBUG POPULATE 1").assert_ok();
        call(&mut server.client(), "SET later 1").assert_ok();
        server
            .client()
            .call(&["CONFIG", "SET", "save", ""])
            .assert_ok();
        damage(&mut server);
        server.start();
        wait_until("the decision", LONG, || {
            server.log().contains("The damaged pool stays in use")
        });
        wait_until("FLUSHALL to succeed", LONG, || {
            let reply =
                Client::connect(server.port()).and_then(|mut it| it.try_call(&["FLUSHALL"]));
            reply.is_ok_and(|reply| reply.error().is_none())
        });
        server.kill9();
        if is_power_cut {
            reboot(&pool_of(&server));
        }
        server.start();
        assert_eq!(call(&mut server.client(), "DBSIZE").int(), 0);
        call(&mut server.client(), "SET new 1").assert_ok();
    }
}

#[test]
fn a_sentinel_replaces_a_damaged_primary() {
    let launch = Launch::eagledb().option("repl-diskless-sync-delay", "0");
    let [mut primary, replica] =
        [(); 2].map(|()| launch.clone().option("save", "").config_file("").start());
    follow(&replica, &primary);
    write(&primary);
    assert_same(&primary, &replica);
    damage(&mut primary);
    primary.start();
    wait_info(&primary, "pool_damaged");
    // Wait until the replica is online, so that it is listed in the first INFO reply that the sentinel reads.
    wait_info(&primary, "state=online");
    let config = format!(
        "sentinel monitor data 127.0.0.1 {} 1\nsentinel down-after-milliseconds data 2000\nsentinel failover-timeout data 5000",
        primary.port()
    );
    let _sentinel = Launch::sentinel(&config).start();
    wait_info(&replica, "role:master");
    wait_info(&primary, "pool_replaced:1");
    assert_eq!(
        call(&mut primary.client(), "GET {a}balance").text(),
        BALANCE
    );
}

#[test]
fn no_sentinel_promotes_a_replica_that_has_nothing() {
    let primary = Launch::eagledb()
        .option("repl-diskless-sync-delay", "1000")
        .start();
    let replica = Launch::eagledb().start();
    call(
        &mut replica.client(),
        &format!("REPLICAOF 127.0.0.1 {}", primary.port()),
    )
    .assert_ok();
    assert_eq!(replica.client().info("slave_priority"), "0");
    call(
        &mut primary.client(),
        "CONFIG SET repl-diskless-sync-delay 0",
    )
    .assert_ok();
    wait_info(&replica, "slave_priority:100");
}

#[test]
fn a_replica_that_has_nothing_completes_no_manual_failover() {
    let launch = Launch::eagledb().option("repl-diskless-sync-delay", "1000");
    let mut cluster = Cluster::create(vec![launch.clone(); 3]);
    write(&cluster.nodes[2]);
    let empty = cluster.add_master(launch);
    let nodes = &cluster.nodes;
    let (mut primary, mut replica) = (nodes[2].client(), nodes[empty].client());
    let id = call(&mut primary, "CLUSTER MYID").text();
    call(&mut replica, &format!("CLUSTER REPLICATE {id}")).assert_ok();
    call(&mut replica, "CLUSTER FAILOVER").assert_ok();
    wait_until("the end of the failover", LONG, || {
        let log = nodes[empty].log();
        log.contains("Manual failover timed out") || log.contains("manual failover can start")
    });
    assert!(!nodes[empty].log().contains("manual failover can start"));
    assert_eq!(call(&mut primary, "DBSIZE").int(), 101);
}

#[test]
fn a_flushall_in_the_files_starts_no_snapshot_during_a_repair() {
    let launch = Launch::eagledb().option("appendonly", "yes");
    let mut server = launch.option("save", "3600 1").start();
    call(&mut server.client(), "FLUSHALL").assert_ok();
    write(&server);
    for_each(&mut server.client(), 0..500, "HSET later:# field #");
    damage(&mut server);
    server.start();
    wait_info(&server, "pool_replaced:1");
    call(&mut server.client(), "SET new 1").assert_ok();
}

#[test]
fn a_damaged_primary_asks_again_for_a_failover() {
    let launch = Launch::eagledb().option("save", "");
    let mut cluster = Cluster::create(vec![launch.clone(); 3]);
    let heir = cluster.add_replica(launch, 2);
    let nodes = &mut cluster.nodes;
    write(&nodes[2]);
    wait_info(&nodes[2], "state=online");
    // Kill the other primaries, so that the first failover request gets no votes and fails.
    nodes[..2].iter_mut().for_each(Server::kill9);
    damage(&mut nodes[2]);
    nodes[2].start();
    wait_until("the first request to fail", LONG, || {
        nodes[2].log().contains("No replica has been elected yet")
    });
    nodes[heir].kill9();
    for node in [0, 1, heir] {
        nodes[node].start();
    }
    wait_info(&nodes[2], "pool_replaced:1");
    assert_eq!(digest(&nodes[heir]), digest(&nodes[2]));
}

#[test]
fn a_repaired_primary_does_not_yield_to_a_stale_replica() {
    for lossless in ["no", "yes"] {
        let launch = Launch::eagledb()
            .option("appendonly", "yes")
            .option("repl-diskless-sync-delay", "0")
            .option("cluster-lossless", lossless);
        let mut cluster = Cluster::create(vec![launch.clone(); 3]);
        let stale = cluster.add_replica(launch, 2);
        let nodes = &mut cluster.nodes;
        let wait_served = |node: &Server| {
            wait_until("the primary to serve", LONG, || {
                call(&mut node.client(), "SET {a}0 0").error().is_none()
            });
        };
        wait_served(&nodes[2]);
        wait_linked(&nodes[stale]);
        nodes[stale].kill9();
        write(&nodes[2]);
        nodes[2].set_option("cluster-node-timeout", "60000");
        damage(&mut nodes[2]);
        nodes[2].start();
        wait_info(&nodes[2], "pool_replaced:1");
        nodes[stale].start();
        wait_served(&nodes[2]);
        wait_linked(&nodes[stale]);
        assert_eq!(call(&mut nodes[stale].client(), "DBSIZE").int(), 101);
    }
}

#[test]
fn a_replica_that_ends_amid_a_load_keeps_its_data_and_its_files() {
    for is_killed in [true, false] {
        let launch = Launch::eagledb().option("repl-diskless-sync-delay", "0");
        let mut primary = launch.start();
        let mut replica = Launch::eagledb()
            .option("appendonly", "yes")
            .option("replicaof", &format!("127.0.0.1 {}", primary.port()))
            .start();
        wait_linked(&replica);
        write(&primary);
        assert_same(&primary, &replica);
        let (before, mut client) = (digest(&replica), primary.client());
        let slow_load =
            "CONFIG SET key-load-delay 10000 loading-process-events-interval-bytes 1024";
        call(&mut replica.client(), slow_load).assert_ok();
        call(&mut client, "DEBUG POPULATE 20000").assert_ok();
        call(&mut client, "DEBUG CHANGE-REPL-ID").assert_ok();
        call(&mut client, "CLIENT KILL TYPE replica").assert_no_error();
        wait_until("the second load", LONG, || {
            replica.log().matches("Loading DB in memory").count() > 1
        });
        match is_killed {
            true => replica.kill9(),
            false => assert!(replica.stop().success()),
        }
        primary.kill9();
        replica.start();
        assert_eq!(digest(&replica), before);
        assert!(replica.stop().success());
        fs::remove_file(pool_of(&replica)).unwrap();
        replica.start();
        assert_eq!(digest(&replica), before);
    }
}

#[test]
fn a_snapshot_that_outgrows_the_room_beside_the_old_data_is_loaded_again_without_them() {
    let primary = Launch::eagledb()
        .option("repl-diskless-sync-delay", "0")
        .start();
    let replica = Launch::eagledb()
        .option("pool-size", "48mb")
        .option("pool-log-size", "1mb")
        .option("loading-process-events-interval-bytes", "1024")
        .start();
    write_all(
        &mut replica.client(),
        "old",
        string::<1_000_000>,
        15_000_000,
    );
    write_all(
        &mut primary.client(),
        "new",
        string::<1_000_000>,
        32_000_000,
    );
    follow(&replica, &primary);
    assert_eq!(call(&mut replica.client(), "DBSIZE").int(), 32);
    let log = replica.log();
    let first_sync = log.split("Full resync from master").nth(1).unwrap();
    assert_eq!(first_sync.matches("Loading DB in memory").count(), 2);
}

#[test]
fn a_repair_waits_for_the_folder_of_the_unix_socket() {
    let mut server = Launch::eagledb().start();
    write(&server);
    damage(&mut server);
    let folder = server.dir().join("run");
    fs::create_dir(&folder).unwrap();
    server.set_option("unixsocket", "run/socket");
    server.start();
    wait_info(&server, "no file has all writes");
    fs::remove_dir_all(&folder).unwrap();
    call(&mut server.client(), "FLUSHALL").assert_ok();
    wait_info(&server, "the folder of 'unixsocket'");
    fs::create_dir(&folder).unwrap();
    wait_info(&server, "pool_replaced:1");
}

#[test]
fn a_damaged_replica_serves_its_keys_while_its_primary_refuses_it() {
    let primary = Launch::eagledb()
        .option("repl-diskless-sync-delay", "0")
        .start();
    let address = format!("127.0.0.1 {}", primary.port());
    let mut replica = Launch::eagledb().option("replicaof", &address).start();
    wait_linked(&replica);
    write(&primary);
    assert_same(&primary, &replica);
    damage(&mut replica);
    call(&mut primary.client(), "ACL SETUSER default -psync -sync").assert_ok();
    replica.start();
    wait_until("the refusal", LONG, || {
        let log = replica.log();
        assert!(!log.contains("restarts with a new pool"));
        log.contains("refuses to send its data: -NOPERM")
    });
    assert_eq!(call(&mut replica.client(), "GET {a}7").text(), "7");
    call(&mut primary.client(), "ACL SETUSER default +psync").assert_ok();
    wait_info(&replica, "pool_replaced:1");
    assert_eq!(digest(&replica), digest(&primary));
}

#[test]
fn a_primary_without_a_backlog_names_the_setting() {
    let launch = Launch::eagledb().option("repl-diskless-sync-delay", "0");
    let primary = launch.option("pool-log", "no").start();
    let error = call(&mut primary.client(), "PSYNC ? -1").expect_error();
    assert!(error.contains("pool-log"), "{error}");
    call(&mut primary.client(), "CONFIG SET appendonly yes").assert_ok();
    follow(&Launch::eagledb().start(), &primary);
}

#[test]
fn the_proof_for_a_pool_that_cannot_be_opened_outlasts_a_failed_start() {
    let mut server = Launch::eagledb()
        .option("save", "3600 1")
        .option("appendonly", "no")
        .start();
    server.client().call(&["FUNCTION", "LOAD", LIBRARY]).text();
    write(&server);
    assert!(server.stop().success());
    flip_text(&pool_of(&server), "register_function");
    let [snapshot, away] = ["dump.rdb", "away"].map(|name| server.dir().join(name));
    fs::rename(&snapshot, &away).unwrap();
    server.spawn();
    assert!(server.wait_ready_or_end().is_err());
    fs::rename(away, snapshot).unwrap();
    server.start();
    assert_eq!(call(&mut server.client(), "DBSIZE").int(), 101);
    assert_eq!(call(&mut server.client(), "FCALL one 0").int(), 1);
}

#[test]
fn a_damaged_pool_that_seems_empty_after_a_kill_stays_until_flushall() {
    let mut server = Launch::eagledb()
        .option("enable-protected-configs", "yes")
        .start();
    write(&server);
    damage(&mut server);
    server.start();
    wait_info(&server, "no file has all writes");
    // While `dbfilename` differs from its value at startup, the server cannot replace its pool. The change is not saved, so it lasts only
    // until the server is killed.
    call(&mut server.client(), "CONFIG SET dbfilename other.rdb").assert_ok();
    call(&mut server.client(), "FLUSHALL").assert_ok();
    server.kill9();
    server.start();
    wait_info(&server, "no file has all writes");
    call(&mut server.client(), "FLUSHALL").assert_ok();
    wait_info(&server, "pool_replaced:1");
    call(&mut server.client(), "SET new 1").assert_ok();
}
