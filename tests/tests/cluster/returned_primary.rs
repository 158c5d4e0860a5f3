//! Outside a cluster, a primary that returns without its data does not empty its replica.

use crate::kept_copies::{has_kept, health, kept, launch, pair, release, wait_held};
use crate::lossless::{serve, served};
use crate::lost_data::{cut_power, write};
use eagledb_tests::clock::Clock;
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::{LONG, follow, wait_linked};
use eagledb_tests::{Client, Cluster, Kind, Launch, Server, wait_for, wait_until};
use std::fs;
use std::time::{Duration, Instant};

/// Kills the server, and deletes all its files.
fn lose_disk(server: &mut Server) {
    server.kill9();
    for entry in server.dir().read_dir().unwrap().map(Result::unwrap) {
        if entry.path().is_dir() {
            fs::remove_dir_all(entry.path()).unwrap();
        } else if entry
            .path()
            .extension()
            .is_none_or(|it| it != "log" && it != "conf")
        {
            fs::remove_file(entry.path()).unwrap();
        }
    }
}

fn without_options() -> Launch {
    launch().with_default_snapshots()
}

#[track_caller]
fn assert_held(primary: &Server) {
    for command in [&["PING"][..], &["GET", "bar"], &["SET", "bar", "other"]] {
        let refusal = primary.client().call(command).expect_error();
        assert!(refusal.starts_with("MISCONF") && refusal.ends_with("REPLICAOF NO ONE"));
    }
    assert!(health(primary).contains("data_lost"));
}

#[test]
fn a_primary_without_its_disk_stops_until_it_is_released() {
    for preset in [Preset::None, Preset::Durable] {
        let launch = without_options().option("preset", preset.name());
        let [mut primary, mut replica] = pair(launch.clone(), launch);
        lose_disk(&mut primary);
        primary.start();
        wait_held(&primary);
        assert_held(&primary);
        // Neither restarts nor a repeated order change anything.
        replica.kill9();
        primary.kill9();
        primary.start();
        assert_held(&primary);
        replica.start();
        let port = primary.port().to_string();
        serve(&replica, &["REPLICAOF", "127.0.0.1", &port]);
        wait_until("the replica's report", LONG, || {
            health(&replica).contains("the primary has lost its data")
        });
        assert_eq!(replica.client().call(&["GET", "bar"]).text(), "first");

        release(&primary);
        primary.kill9();
        primary.start();
        write(&primary, "second");
        assert!(has_kept(&replica, "first"));
        assert!(!health(&primary).contains("data_lost"));
    }
}

#[test]
fn a_primary_with_an_old_snapshot_never_says_that_a_key_is_missing() {
    let [mut primary, replica] = pair(launch(), launch());
    serve(&primary, &["SAVE"]);
    serve(&primary, &["SET", "late", "1"]);
    write(&primary, "second");
    cut_power(&mut primary);
    primary.start();
    assert!(primary.client().call(&["GET", "late"]).error().is_some());
    wait_held(&primary);
    serve(&replica, &["REPLICAOF", "NO", "ONE"]);
    follow(&primary, &replica);
    assert_eq!(primary.client().call(&["GET", "late"]).text(), "1");
    assert_eq!(primary.client().call(&["PING"]).text(), "PONG");
    assert!(kept(&primary).is_empty() && kept(&replica).is_empty());
}

#[test]
fn a_primary_whose_replica_stays_away_goes_on() {
    let [mut primary, mut replica] = pair(launch(), launch());
    replica.kill9();
    cut_power(&mut primary);
    primary.start();
    assert!(primary.client().call(&["GET", "bar"]).is_nil());
}

#[test]
fn a_replica_that_returns_much_later_does_not_stop_its_primary() {
    let clock = Clock::ahead(0);
    let [mut primary, mut replica] = pair(clock.give_to(launch()), launch());
    replica.kill9();
    lose_disk(&mut primary);
    primary.start();
    serve(&primary, &["SET", "bar", "second"]);
    clock.set_ahead(3600);
    replica.start();
    wait_linked(&replica);
    assert!(has_kept(&replica, "first"));
}

#[test]
fn a_sentinel_promotes_the_replica_and_the_old_primary_saves_its_new_writes() {
    let [mut primary, replica] = pair(without_options(), without_options());
    let port = primary.port();
    let config = format!(
        "sentinel monitor data 127.0.0.1 {port} 1\nsentinel down-after-milliseconds data 5000\n"
    );
    let sentinel = Launch::sentinel(&config).start();
    wait_until("the sentinel to hear from the replica", LONG, || {
        let replicas = served(&sentinel, &["SENTINEL", "REPLICAS", "data"]);
        format!("{replicas:?}").contains("\"ok\"")
    });
    // The replica is away for a moment, so the empty primary accepts a write.
    replica.signal(rustix::process::Signal::STOP);
    lose_disk(&mut primary);
    primary.start();
    serve(&primary, &["SET", "new", "meanwhile"]);
    replica.signal(rustix::process::Signal::CONT);
    wait_until("the old primary to follow", LONG, || {
        let info = served(&primary, &["INFO", "replication"]).text();
        info.contains("master_link_status:up")
    });
    assert_eq!(served(&primary, &["GET", "bar"]).text(), "first");
    assert!(has_kept(&primary, "meanwhile"));
}

#[test]
fn a_replica_follows_a_primary_that_has_lost_only_its_last_writes() {
    let [mut primary, replica] = pair(without_options(), launch());
    assert!(primary.stop().success());
    let files = primary.dir().join("appendonlydir").read_dir().unwrap();
    let files = Vec::from_iter(
        files
            .map(|it| it.unwrap().path())
            .map(|path| (fs::read(&path).unwrap(), path)),
    );
    primary.start();
    write(&primary, "second");
    cut_power(&mut primary);
    for (bytes, path) in files {
        fs::write(path, bytes).unwrap();
    }
    primary.start();
    write(&primary, "third");
    assert!(has_kept(&replica, "second"));
}

#[test]
fn a_replica_follows_a_primary_that_was_restored_on_a_new_disk() {
    let [mut primary, replica] = pair(without_options(), launch());
    serve(&primary, &["SAVE"]);
    let backup = tempfile::NamedTempFile::new().unwrap();
    let snapshot = primary.dir().join("dump.rdb");
    // While the file is open, its copy cannot get the same inode.
    let _original = fs::File::open(&snapshot).unwrap();
    fs::copy(&snapshot, &backup).unwrap();
    write(&primary, "second");
    lose_disk(&mut primary);
    fs::copy(&backup, &snapshot).unwrap();
    primary.start();
    wait_until("the replica to follow", LONG, || {
        served(&replica, &["GET", "bar"]).text() == "first"
    });
}

#[test]
fn a_replica_follows_an_empty_server_when_it_is_told_to() {
    let [mut primary, replica] = pair(launch(), launch());
    serve(&replica, &["REPLICAOF", "NO", "ONE"]);
    cut_power(&mut primary);
    primary.start();
    follow(&replica, &primary);
    assert!(replica.client().call(&["GET", "bar"]).is_nil());
}

#[test]
fn a_primary_keeps_its_data_from_a_replica_that_was_promoted_without_a_copy() {
    let [mut primary, mut replica] = pair(without_options(), without_options());
    primary.kill9();
    lose_disk(&mut replica);
    replica.start();
    serve(&replica, &["REPLICAOF", "NO", "ONE"]);
    serve(&replica, &["SET", "bar", "meanwhile"]);
    primary.start();
    follow(&primary, &replica);
    assert!(has_kept(&primary, "first"));
}

#[test]
fn a_replica_may_be_set_to_accept_the_loss() {
    let accepting = launch().option("replica-accept-data-loss", "yes");
    let [mut primary, replica] = pair(launch(), accepting);
    cut_power(&mut primary);
    primary.start();
    write(&primary, "second");
    wait_linked(&replica);
    assert!(has_kept(&replica, "first"));
}

/// The lower bound is the time that a replica has for its report.
#[test]
fn a_server_without_files_lets_a_replica_connect_before_it_says_that_a_key_is_missing() {
    let mut server = without_options().start();
    lose_disk(&mut server);
    let mut closed_at = Instant::now();
    server.spawn();
    let mut client = wait_for("the port to open", LONG, || {
        let now = Instant::now();
        let connected = Client::connect(server.port());
        connected.inspect_err(|_| closed_at = now).ok()
    });
    assert!(client.call(&["GET", "bar"]).is_nil());
    assert!(closed_at.elapsed() >= Duration::from_millis(99));
}

fn replica_of(primary: &Server) -> Server {
    let address = format!("replicaof 127.0.0.1 {}\n", primary.port());
    let replica = launch().config_file(&address).start();
    wait_linked(&replica);
    replica
}

/// Empties a primary and one replica while `other` is away, and lets that replica copy the empty primary.
fn lose_two_disks(primary: &mut Server, replica: &mut Server, other: &mut Server) {
    other.kill9();
    lose_disk(replica);
    lose_disk(primary);
    primary.start();
    serve(primary, &["SET", "new", "meanwhile"]);
    replica.start();
    wait_until("the empty copy", LONG, || {
        !served(replica, &["GET", "new"]).is_nil()
    });
    other.start();
}

#[test]
fn a_replica_that_has_copied_the_loss_stops_too() {
    for is_chain in [false, true] {
        let [mut primary, mut replica] = pair(launch(), launch());
        let mut other = replica_of(if is_chain { &replica } else { &primary });
        lose_two_disks(&mut primary, &mut replica, &mut other);
        wait_held(&primary);
        wait_until("the replica to stop", LONG, || {
            replica.client().call(&["GET", "bar"]).error().is_some()
        });
        assert_eq!(replica.client().info("slave_priority"), "0");
        assert_eq!(other.client().call(&["GET", "bar"]).text(), "first");

        release(&primary);
        wait_until("both replicas to follow", LONG, || {
            [&replica, &other].map(|it| served(it, &["GET", "bar"]).is_nil()) == [true; 2]
        });
        assert!(has_kept(&other, "first"));
    }
}

#[test]
fn an_emptied_link_of_a_chain_does_not_stop_an_intact_primary() {
    let [primary, mut middle] = pair(launch(), launch());
    let last = replica_of(&middle);
    lose_disk(&mut middle);
    serve(
        &primary,
        &["CONFIG", "SET", "repl-diskless-sync-delay", "2"],
    );
    middle.start();
    serve(&primary, &["SET", "bar", "second"]);
    wait_until("the write to pass through the chain", LONG, || {
        served(&last, &["GET", "bar"]).text() == "second"
    });
    assert_eq!(primary.client().call(&["PING"]).text(), "PONG");
    assert!(kept(&last).is_empty());
}

#[test]
fn in_a_cluster_a_replica_keeps_its_copy_from_a_redis_that_has_returned_empty() {
    let mut cluster = Cluster::of(&[Kind::Redis; 3]);
    let replica = cluster.add_replica(launch(), 0);
    wait_linked(&cluster.nodes[replica]);
    write(&cluster.nodes[0], "first");
    lose_disk(&mut cluster.nodes[0]);
    cluster.nodes[0].start();
    let replica = &cluster.nodes[replica];
    wait_until("the replica to follow", LONG, || {
        served(replica, &["DBSIZE"]).int() == 0
    });
    assert!(has_kept(replica, "first"));
}

#[test]
fn a_script_waits_for_replicas_as_a_command_does() {
    let [mut primary, mut replica] = pair(launch(), launch());
    replica.kill9();
    cut_power(&mut primary);
    primary.start();
    let script = ["EVAL", "return redis.call('incr', 'count')", "0"];
    assert_eq!(primary.client().call(&script).int(), 1);
}
