//! `eagledb backup` captures all shards at one instant, also beside a move, a failover and its own death.

use eagledb_tests::cluster::KEYS_OF_ALL;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Client, Cluster, Launch, Peer, Reply, Server, admin, moves, wait_until};
use rustix::process::Signal;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::JoinHandle;
use tempfile::TempDir;

/// No hold lapses, however busy the machine is.
const INSTANT: [&str; 3] = ["--one-instant", "--hold-max", "30000"];

/// Writes n to a key of each shard in turn, each after the acknowledgement of the one before, and then n + 1.
struct Writer {
    rounds: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Writer {
    fn start(cluster: &Cluster) -> Writer {
        let (rounds, stop) = (Arc::<AtomicU64>::default(), Arc::<AtomicBool>::default());
        let (mut client, done, is_stopped) = (cluster.client(), rounds.clone(), stop.clone());
        let thread = std::thread::spawn(move || {
            while !is_stopped.load(SeqCst) {
                let number = (done.load(SeqCst) + 1).to_string();
                for key in KEYS_OF_ALL {
                    client.call(&["SET", key, &number]).unwrap().assert_ok();
                }
                done.fetch_add(1, SeqCst);
            }
        });
        let thread = Some(thread);
        Writer {
            rounds,
            stop,
            thread,
        }
    }

    /// Returns the number that all keys have reached.
    fn wait_for_progress(&self) -> u64 {
        let before = self.rounds.load(SeqCst);
        wait_until("the writer to go on", LONG, || {
            self.rounds.load(SeqCst) > before + 1
        });
        self.rounds.load(SeqCst)
    }

    /// Takes a backup, and checks that it restores to a state that the keys have had.
    fn check_backup(&self, seed: &Server, restored: &Server) {
        let (acknowledged, dir) = (self.wait_for_progress(), TempDir::new().unwrap());
        let said = run("backup", seed, &dir, &INSTANT).success();
        assert!(
            said.contains("All shards are of one instant. Writers were held for"),
            "{said}"
        );
        let said = run("restore", restored, &dir, &["--replace"]).success();
        let number = |key| {
            restored
                .client()
                .call(&["GET", key])
                .text()
                .parse::<u64>()
                .unwrap()
        };
        let [first, second, third] = KEYS_OF_ALL.map(number);
        let is_cut = first >= second && second >= third && third + 1 >= first;
        assert!(
            is_cut && third >= acknowledged,
            "{first} {second} {third} after {acknowledged}: {said}"
        );
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.stop.store(true, SeqCst);
        if !std::thread::panicking() {
            self.thread.take().unwrap().join().unwrap();
        }
    }
}

fn run(
    command: &str,
    server: &Server,
    dir: &TempDir,
    options: &[&str],
) -> eagledb_tests::tool::Finished {
    let (port, folder) = (server.port().to_string(), dir.path().to_str().unwrap());
    admin::run(&[&[command, "-p", &port, folder], options].concat())
}

fn call(node: &Server, line: &str) -> Reply {
    node.client().call(&line.split(' ').collect::<Vec<_>>())
}

fn at_once(launch: Launch) -> Launch {
    launch.option("repl-diskless-sync-delay", "0")
}

/// Whether a backup holds the node's writers.
fn is_held(node: &Server) -> bool {
    let probe = ["REPLCONF", "hold-writes", "1", "hold-writes", "0"];
    node.client().call(&probe).error().is_some()
}

#[test]
fn a_backup_is_a_consistent_cut_also_amid_a_move_and_a_failover() {
    let mut cluster = Cluster::create(vec![at_once(Launch::eagledb()); 3]);
    let replica = cluster.add_replica(Launch::eagledb(), 2);
    let (seed, restored) = (&cluster.nodes[0], Launch::eagledb().start());
    // A backup does not wait for this.
    call(seed, "CONFIG SET repl-diskless-sync-delay 1000").assert_ok();
    let writer = Writer::start(&cluster);
    (0..3).for_each(|_| writer.check_backup(seed, &restored));

    // Both ends have the first key, and then its slot changes the owner at about the time of a backup.
    call(seed, "DEBUG SLOTMIGRATION PREVENT-PAUSE 1").assert_ok();
    moves::begin(&mut seed.client(), (5000, 5100), &cluster.id(1)).assert_ok();
    wait_until("the target to have the key", LONG, || {
        cluster.nodes[1].client().info("db0").starts_with("keys=2")
    });
    writer.check_backup(seed, &restored);
    call(seed, "DEBUG SLOTMIGRATION PREVENT-PAUSE 0").assert_ok();
    writer.check_backup(seed, &restored);
    moves::wait_state(seed, "success");
    writer.check_backup(seed, &restored);

    call(&cluster.nodes[replica], "CLUSTER FAILOVER").assert_ok();
    writer.check_backup(seed, &restored);
    wait_until("the failover", LONG, || {
        cluster.nodes[replica].client().info("role") == "master"
    });
    writer.check_backup(seed, &restored);
}

#[test]
fn writers_go_on_if_the_backup_dies_or_hangs_during_the_hold() {
    let cluster = Cluster::create(vec![at_once(Launch::eagledb()); 3]);
    let [first, second] = [0, 1].map(|node| &cluster.nodes[node]);
    let hold = |node: &Server, ms: &str| {
        let mut client = node.client();
        client
            .call(&[
                "REPLCONF",
                "capa",
                "eof",
                "rdb-only",
                "1",
                "hold-writes",
                ms,
            ])
            .assert_ok();
        client
    };
    let write = |client: &mut Client| client.call(&["SET", KEYS_OF_ALL[0], "1"]).assert_ok();

    // The hold of a client that hangs lapses, and that client gets no snapshot.
    let mut hung = hold(first, "100");
    write(&mut first.client());
    hung.send(&["SYNC"]).unwrap();
    hung.flush().unwrap();
    assert_eq!(String::from_utf8_lossy(&hung.rest()).trim(), "");
    assert!(
        call(first, "REPLCONF hold-writes 60001")
            .expect_error()
            .contains("0 to 60000")
    );

    // The script keeps the second node from making its cut, so its hold lasts until the command is killed.
    call(second, "CONFIG SET busy-reply-threshold 600000").assert_ok();
    let mut script = second.client();
    let spin = "redis.call('GET', KEYS[1]) while true do end";
    script.send(&["EVAL", spin, "1", KEYS_OF_ALL[1]]).unwrap();
    script.flush().unwrap();
    let mut reader = second.client();
    wait_until("the script to run", LONG, || {
        reader
            .call(&["INFO", "commandstats"])
            .text()
            .contains("cmdstat_get:")
    });
    let (dir, port) = (TempDir::new().unwrap(), first.port().to_string());
    let backup = admin::Running::start(&[
        "backup",
        "-p",
        &port,
        dir.path().to_str().unwrap(),
        "--hold-max",
        "60000",
    ]);
    wait_until("the snapshot to be asked for", LONG, || {
        reader.info("sync_full") != "0"
    });
    assert!(is_held(second));
    backup.signal(Signal::KILL);
    backup.finish();
    wait_until("the hold to end", LONG / 2, || !is_held(second));
    write(&mut first.client());
}

#[test]
fn redis_and_valkey_take_part_if_they_fork_at_once() {
    let Some(valkey) = Peer::Valkey91.launch() else {
        return;
    };
    let launches = [Launch::redis(), Launch::eagledb(), valkey].map(at_once);
    let cluster = Cluster::create(launches.into());
    let (redis, restored) = (&cluster.nodes[0], Launch::eagledb().start());
    let writer = Writer::start(&cluster);
    (0..2).for_each(|_| writer.check_backup(redis, &restored));

    call(redis, "CONFIG SET repl-diskless-sync-delay 1").assert_ok();
    let (dir, cause) = (
        TempDir::new().unwrap(),
        "set `repl-diskless-sync-delay 0` there",
    );
    let said = run("backup", redis, &dir, &INSTANT).failure();
    assert!(
        said.contains(cause) && said.contains("No backup was made"),
        "{said}"
    );
    let said = run("backup", redis, &dir, &[]).success();
    assert!(
        said.contains(cause) && said.contains("NOT of one instant"),
        "{said}"
    );
    let said = run("backup", redis, &dir, &["--check", "--one-instant"]).failure();
    assert!(
        said.contains("is complete") && said.contains("NOT of one instant"),
        "{said}"
    );
}
