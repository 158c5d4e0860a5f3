//! The end of an atomic slot migration beside a second event: a kill, a power cut, a failover, an older snapshot.
//!
//! `eagle-server/crates/cluster/tests/cluster_sim/moves` tries the same at every step, and `moves_amid_kills.rs` at random moments.

use eagledb_tests::disk::Disk;
use eagledb_tests::moves::{self, wait_state};
use eagledb_tests::{Cluster, Launch, Peer, Reply, Server, tool, wait_until};
use rustix::process::Signal;
use std::fs;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

/// The slots that move. The first node has them, and keys with the tag `{b}` are among them.
const RANGE: (u16, u16) = (3000, 3500);
const KEYS: i64 = 1000;

const SOURCE: usize = 0;
const TARGET: usize = 1;
const THIRD: usize = 2;

fn at(server: &Server, line: &str) -> Reply {
    server.client().call(&line.split(' ').collect::<Vec<_>>())
}

/// A cluster whose first node has keys in the slots that move.
fn cluster(source: Launch, target: Launch) -> Cluster {
    let cluster = Cluster::create(vec![source, target, Launch::eagledb()]);
    let set = |number| vec!["SET".to_owned(), format!("{{b}}{number}"), "v".to_owned()];
    let sets: Vec<_> = (0..KEYS).map(set).collect();
    let replies = cluster.nodes[SOURCE].client().pipeline(&sets);
    replies.iter().for_each(Reply::assert_ok);
    cluster
}

fn begin(cluster: &Cluster, from: usize, to: usize) {
    moves::begin(&mut cluster.nodes[from].client(), RANGE, &cluster.id(to)).assert_ok();
}

/// Begins the move, and holds it between the grant and the claim.
fn begin_and_hold(cluster: &Cluster) {
    at(
        &cluster.nodes[TARGET],
        "DEBUG SLOTMIGRATION PREVENT-FAILOVER 1",
    )
    .assert_ok();
    begin(cluster, SOURCE, TARGET);
    wait_state(&cluster.nodes[TARGET], "failover-granted");
}

fn release(cluster: &Cluster) {
    at(
        &cluster.nodes[TARGET],
        "DEBUG SLOTMIGRATION PREVENT-FAILOVER 0",
    )
    .assert_ok();
}

fn keys_at(server: &Server) -> i64 {
    at(server, "CLUSTER COUNTKEYSINSLOT 3300").int()
}

fn wait_keys(server: &Server, keys: i64) {
    wait_until(&format!("{keys} keys"), PATIENCE, || {
        keys_at(server) == keys
    });
}

fn wait_failed(cluster: &Cluster, observer: usize, id: &str) {
    wait_until("a node to be marked as failed", PATIENCE, || {
        cluster
            .flags(observer, id)
            .split(',')
            .any(|flag| flag == "fail")
    });
}

fn wait_primary(server: &Server) {
    wait_until("an election", PATIENCE, || {
        server.client().info("role") == "master"
    });
}

/// Repeats a write at the target until it is acknowledged, or `is_refused` says that it will not be.
fn write_at_target(cluster: &Cluster, mut is_refused: impl FnMut() -> bool) -> bool {
    let (mut writer, mut is_sent, mut is_written) = (cluster.nodes[TARGET].client(), false, false);
    wait_until("the end of the handover", PATIENCE, || {
        if !std::mem::replace(&mut is_sent, true) {
            writer.send(&["SET", "{b}0", "new"]).expect("sent");
        }
        if writer
            .has_reply_within(Duration::from_millis(1))
            .expect("connected")
        {
            is_written = writer.receive().expect("a reply").error().is_none();
            is_sent = false;
        }
        is_written || is_refused()
    });
    is_written
}

/// Waits until the cluster has come to rest, and checks the keys at their owner.
fn check_keys(cluster: &Cluster, is_written: bool) {
    wait_until("the moves to end", PATIENCE, || {
        cluster.nodes.iter().all(moves::are_over)
    });
    cluster.wait_agreed();
    let mut client = cluster.client();
    let value = client.call(&["GET", "{b}0"]).expect("a reply").text();
    assert!(
        value == "new" || !is_written,
        "an acknowledged write is lost"
    );
    wait_until("one node to have all keys", PATIENCE, || {
        let keys = [SOURCE, TARGET].map(|node| keys_at(&cluster.nodes[node]));
        keys == [KEYS, 0] || keys == [0, KEYS]
    });
}

/// The source has taken a new epoch, as for an import of its own, and dies before it hears the target's claim.
#[test]
fn a_source_that_returns_with_a_higher_epoch_takes_no_write_with_it() {
    let mut cluster = cluster(Launch::eagledb(), Launch::eagledb()).detecting_failures();
    let source = cluster.id(SOURCE);
    begin_and_hold(&cluster);
    at(&cluster.nodes[SOURCE], "CLUSTER SAVECONFIG").assert_ok();
    cluster.nodes[SOURCE].signal(Signal::STOP);
    release(&cluster);
    let is_written = write_at_target(&cluster, || {
        moves::state(&cluster.nodes[TARGET]) == "failed"
    });
    cluster.nodes[SOURCE].kill9();
    let path = cluster.nodes[SOURCE].dir().join("nodes.conf");
    let raise = |line: &str| {
        let mut words: Vec<&str> = line.split(' ').collect();
        if line.contains("myself") {
            words[6] = "20";
        }
        words.join(" ") + "\n"
    };
    let text = fs::read_to_string(&path).expect("readable");
    fs::write(&path, text.lines().map(raise).collect::<String>()).expect("writable");
    wait_failed(&cluster, TARGET, &source);
    cluster.nodes[SOURCE].start();
    check_keys(&cluster, is_written);
}

/// The target's broadcast is lost, and it dies right after its first write.
#[test]
fn a_target_serves_nothing_before_its_claim_is_heard() {
    let mut cluster = cluster(Launch::eagledb(), Launch::eagledb()).detecting_failures();
    let drop_pongs = |cluster: &Cluster, kind: &str| {
        for node in [SOURCE, THIRD] {
            at(
                &cluster.nodes[node],
                &format!("DEBUG DROP-CLUSTER-PACKET-FILTER {kind}"),
            )
            .assert_ok();
        }
    };
    begin_and_hold(&cluster);
    drop_pongs(&cluster, "1");
    release(&cluster);
    let is_written = write_at_target(&cluster, || {
        moves::state(&cluster.nodes[TARGET]) == "failed"
    });
    cluster.nodes[TARGET].kill9();
    drop_pongs(&cluster, "-1");
    wait_until(
        "the source to lose the slots or take them back",
        PATIENCE,
        || {
            let nodes = at(&cluster.nodes[SOURCE], "CLUSTER NODES").text();
            let own = nodes.lines().find(|line| line.contains("myself"));
            !own.expect("it knows itself").ends_with(" 0-5460")
                || moves::state(&cluster.nodes[SOURCE]) != "failover-granted"
        },
    );
    cluster.nodes[TARGET].start();
    check_keys(&cluster, is_written);
}

/// The disk of the target is a file system in a file. A copy of that file has what a power cut would leave.
#[test]
fn moved_keys_survive_a_power_cut_of_the_target() {
    for persistence in [
        [("appendonly", "yes"), ("appendfsync", "no")],
        [("save", "3600 1"); 2],
    ] {
        let (Some(below), Some(after)) = (Disk::mount("64m"), Disk::mount("64m")) else {
            return;
        };
        let Some(disk) = Disk::mount_ext4(&below, 48 << 20) else {
            return;
        };
        let option = |launch: Launch, (name, value): &(&str, &str)| launch.option(name, value);
        let target = persistence.iter().fold(Launch::eagledb(), option);
        let target =
            (target.option("pool-path", "")).option("dir", &disk.dir().display().to_string());
        let mut cluster = cluster(Launch::eagledb(), target);
        at(&cluster.nodes[SOURCE], "SAVE").assert_ok();
        begin(&cluster, SOURCE, TARGET);
        wait_state(&cluster.nodes[SOURCE], "success");
        cluster.nodes[TARGET].kill9();
        let images = [below.path("image"), after.path("image")];
        tool::run("cp", &images, "", PATIENCE).success();
        let left = Disk::mount_again(&after).expect("it was mounted before");
        cluster.nodes[TARGET].set_option("dir", &left.dir().display().to_string());
        cluster.nodes[TARGET].start();
        assert_eq!(keys_at(&cluster.nodes[TARGET]), KEYS, "{persistence:?}");
        wait_until("the target to serve the keys", PATIENCE, || {
            at(&cluster.nodes[TARGET], "EXISTS {b}0") == Reply::Int(1)
        });
        drop(cluster);
    }
}

#[test]
fn a_move_waits_for_an_absent_replica_of_the_target() {
    let mut cluster = cluster(Launch::eagledb(), Launch::eagledb()).detecting_failures();
    let replica = cluster.add_replica(Launch::eagledb(), TARGET);
    let id = cluster.id(replica);
    cluster.nodes[replica].kill9();
    at(&cluster.nodes[TARGET], "CONFIG SET repl-timeout 3").assert_ok();
    begin(&cluster, SOURCE, TARGET);
    wait_until("the move to end", PATIENCE, || {
        moves::are_over(&cluster.nodes[SOURCE])
    });
    let message = moves::field(&cluster.nodes[SOURCE], "message");
    assert!(
        message.contains(&format!("the target's replicas ({id})")),
        "{message}"
    );
    assert_eq!(at(&cluster.nodes[SOURCE], "DBSIZE").int(), KEYS);

    at(&cluster.nodes[TARGET], "CONFIG SET repl-timeout 60").assert_ok();
    begin(&cluster, SOURCE, TARGET);
    wait_state(&cluster.nodes[SOURCE], "replicating");
    cluster.nodes[replica].start();
    wait_state(&cluster.nodes[SOURCE], "success");
    cluster.nodes[TARGET].kill9();
    wait_primary(&cluster.nodes[replica]);
    assert_eq!(at(&cluster.nodes[replica], "DBSIZE").int(), KEYS);
}

#[test]
fn a_source_replays_its_append_only_file_though_its_slots_are_granted() {
    let source = Launch::eagledb()
        .option("appendonly", "yes")
        .option("appendfsync", "always");
    let mut cluster = cluster(source, Launch::eagledb());
    begin_and_hold(&cluster);
    let pool = cluster.nodes[SOURCE].pool_path().expect("it has a pool");
    cluster.nodes[SOURCE].kill9();
    // After a power cut the pool is not trusted.
    fs::remove_file(pool).expect("removable");
    release(&cluster);
    cluster.nodes[SOURCE].start();
    check_keys(&cluster, false);
}

/// The source hears the claim, but no answer to its own pings. So it does not learn that the claim stands.
#[test]
fn a_source_keeps_the_keys_for_a_target_that_never_returns() {
    let mut cluster = cluster(Launch::eagledb(), Launch::eagledb());
    let target = cluster.id(TARGET);
    at(&cluster.nodes[SOURCE], "DEBUG DROP-CLUSTER-PACKET-FILTER 1").assert_ok();
    begin(&cluster, SOURCE, TARGET);
    wait_state(&cluster.nodes[TARGET], "success");
    cluster.nodes[TARGET].kill9();
    let source = &cluster.nodes[SOURCE];
    at(source, "DEBUG DROP-CLUSTER-PACKET-FILTER -1").assert_ok();
    assert!(at(source, "GET {b}0").expect_error().starts_with("MOVED"));
    for node in [THIRD, SOURCE] {
        at(&cluster.nodes[node], &format!("CLUSTER FORGET {target}")).assert_ok();
    }
    wait_state(source, "failed");
    assert!(
        source.log().contains("CLUSTER ADDSLOTSRANGE"),
        "{}",
        source.log()
    );
    at(source, "CLUSTER ADDSLOTSRANGE 3000 3500 5461 10922").assert_ok();
    wait_until("the keys to be served", PATIENCE, || {
        at(source, "EXISTS {b}0") == Reply::Int(1)
    });
    assert_eq!(at(source, "DBSIZE").int(), KEYS);
}

/// Nothing tells that a node has had the slots: no key, no open slot, and they can come back.
fn check_no_leftovers(cluster: &Cluster, node: usize) {
    wait_keys(&cluster.nodes[node], 0);
    let nodes = at(&cluster.nodes[node], "CLUSTER NODES").text();
    assert!(!nodes.contains('['), "{nodes}");
    at(&cluster.nodes[TARGET], "DEL {b}0").int();
    wait_until("the slots to come back", PATIENCE, || {
        moves::begin(
            &mut cluster.nodes[TARGET].client(),
            RANGE,
            &cluster.id(node),
        )
        .error()
        .is_none()
    });
    wait_state(&cluster.nodes[TARGET], "success");
    assert_eq!(at(&cluster.nodes[node], "DBSIZE").int(), KEYS - 1);
}

#[test]
fn an_elected_replica_of_the_source_drops_the_moved_keys() {
    let mut cluster = cluster(Launch::eagledb(), Launch::eagledb()).detecting_failures();
    let replica = cluster.add_replica(Launch::eagledb(), SOURCE);
    wait_keys(&cluster.nodes[replica], KEYS);
    // The replica hears of the move on the bus, but does not get the deletions.
    at(
        &cluster.nodes[replica],
        "CONFIG SET masteruser nobody masterauth wrong",
    )
    .assert_ok();
    at(&cluster.nodes[SOURCE], "CLIENT KILL TYPE replica").int();
    begin(&cluster, SOURCE, TARGET);
    wait_state(&cluster.nodes[SOURCE], "success");
    cluster.nodes[SOURCE].kill9();
    assert_eq!(keys_at(&cluster.nodes[replica]), KEYS);
    wait_primary(&cluster.nodes[replica]);
    assert_eq!(at(&cluster.nodes[replica], "DBSIZE").int(), 0);
    check_no_leftovers(&cluster, replica);
}

#[test]
fn a_source_that_loads_an_older_snapshot_drops_the_moved_keys() {
    let source = Launch::eagledb().option("pool-path", "");
    let mut cluster = cluster(source, Launch::eagledb());
    at(&cluster.nodes[SOURCE], "SAVE").assert_ok();
    begin(&cluster, SOURCE, TARGET);
    wait_state(&cluster.nodes[SOURCE], "success");
    wait_keys(&cluster.nodes[SOURCE], 0);
    at(&cluster.nodes[SOURCE], "DEBUG RELOAD NOSAVE").assert_ok();
    wait_keys(&cluster.nodes[SOURCE], 0);
    cluster.nodes[SOURCE].kill9();
    cluster.nodes[SOURCE].start();
    assert_eq!(at(&cluster.nodes[SOURCE], "DBSIZE").int(), 0);
    let log = cluster.nodes[SOURCE].log_since_start();
    assert!(log.contains("left from slot migrations"), "{log}");
    cluster.wait_agreed();
    check_no_leftovers(&cluster, SOURCE);
}

/// Slots go to Valkey and back. During a third move its new replica gets the keys in a snapshot, and is elected.
#[test]
fn a_replica_that_synchronises_from_valkey_during_an_import_drops_its_keys() {
    let Some(valkey) = Peer::Valkey91.launch() else {
        return;
    };
    let valkey = valkey.option("repl-diskless-sync-delay", "0");
    let mut cluster = cluster(Launch::eagledb(), valkey);
    for (from, to) in [(SOURCE, TARGET), (TARGET, SOURCE)] {
        begin(&cluster, from, to);
        wait_until("the move", PATIENCE, || {
            at(&cluster.nodes[to], "DBSIZE").int() == KEYS
        });
        check_keys(&cluster, false);
    }
    at(
        &cluster.nodes[SOURCE],
        "DEBUG SLOTMIGRATION PREVENT-PAUSE 1",
    )
    .assert_ok();
    begin(&cluster, SOURCE, TARGET);
    wait_state(&cluster.nodes[SOURCE], "waiting-to-pause");
    let replica = cluster.add_replica(Launch::eagledb(), TARGET);
    assert_eq!(keys_at(&cluster.nodes[replica]), KEYS);
    assert_eq!(at(&cluster.nodes[replica], "DBSIZE").int(), 0);
    cluster.nodes[TARGET].kill9();
    at(&cluster.nodes[replica], "CLUSTER FAILOVER TAKEOVER").assert_ok();
    wait_keys(&cluster.nodes[replica], 0);
    assert_eq!(at(&cluster.nodes[SOURCE], "DBSIZE").int(), KEYS);
}
