//! Tests a fault that happens while a standby is being loaded from the archive. Afterwards, reading an acknowledged key from the standby
//! must give its value or an error.
//!
//! If the source has lost keys, the standby must keep them and report that, until the operator accepts the loss. The archive must keep
//! those keys too.
//!
//! Each seed selects one fault and the step at which it happens. Set `EAGLEDB_FAULT_SECONDS` to run more seeds, and `EAGLEDB_FAULT_SEED` to
//! choose the first seed.

use eagledb_tests::admin::{self, Running};
use eagledb_tests::archives::{
    QUICK, assert_same, facts, files, now_ms, restore, shown, standby, start_archiver,
    start_follower, stop, text, wait_applied, wait_archived,
};
use eagledb_tests::replicas::LONG;
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Cluster, Launch, Seeds, Server, damage, moves, wait_until};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::archive::{node, one_shard, two_shards};

const KEYS: usize = 20;
/// How many cases run in parallel. They spend most of their time waiting.
const AT_ONCE: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    FollowerKilled,
    StandbyKilled,
    StandbyRebooted,
    StandbyFailsOver,
    /// The work directory of `eagledb standby follow` disappears, so that command has no place to rebuild the data.
    WorkDirGone,
    ArchiveDamaged,
    SourceRebooted,
    BothRebooted,
    /// A shard of the source dies, and its slots are given to a new node, as the manual describes.
    ShardReplaced,
    /// A shard of the source dies, and its slots are given to the other shard.
    ShardAbsorbed,
}

const FAULTS: [Fault; 10] = [
    Fault::FollowerKilled,
    Fault::StandbyKilled,
    Fault::StandbyRebooted,
    Fault::StandbyFailsOver,
    Fault::WorkDirGone,
    Fault::ArchiveDamaged,
    Fault::SourceRebooted,
    Fault::BothRebooted,
    Fault::ShardReplaced,
    Fault::ShardAbsorbed,
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Waiting,
    Rebuilding,
    /// The standby's old keys have been deleted, and the new keys have not been loaded yet.
    Replacing,
}

/// A source cluster and its standby. The source has two shards without pools, which hold [`KEYS`] keys.
struct Sites {
    follower: Running,
    archiver: Option<Running>,
    source: Cluster,
    second: Cluster,
    /// A time at which all keys had been written to the source.
    written_ms: u64,
    /// A point in time that the standby cannot reach by applying commands, but only by a full load from the archive.
    moved_ms: u64,
    archive: TempDir,
    work: TempDir,
}

fn archived() -> Launch {
    let launch = Launch::eagledb().option("archive-mode", "yes");
    launch.option("pool-path", "")
}

fn restart(server: &mut Server) {
    server.kill9();
    server.start();
}

/// Reads all test keys from `server`. Returns two counts: the keys that have the right value, and the keys that are missing or have a wrong
/// value.
fn count_keys(server: &Server) -> (usize, usize) {
    let reads = Vec::from_iter((0..KEYS).map(|key| vec!["GET".to_owned(), key.to_string()]));
    let replies = server.client().pipeline(&reads);
    let answered = reads
        .iter()
        .zip(replies)
        .filter(|(_, it)| it.error().is_none());
    let (right, wrong): (Vec<_>, Vec<_>) =
        answered.partition(|(read, reply)| reply.bytes() == Some(read[1].as_bytes()));
    (right.len(), wrong.len())
}

impl Sites {
    fn start(second: Cluster) -> Sites {
        let [archive, work] = [(); 2].map(|()| TempDir::new().unwrap());
        let source = two_shards(archived());
        let mut client = source.client();
        for key in (0..KEYS).map(|key| key.to_string()) {
            client.call(&["SET", &key, &key]).unwrap().assert_ok();
        }
        let archiver = start_archiver(&source.nodes[0], text(archive.path()), &QUICK);
        let options = ["--work-dir", text(work.path())];
        let mut follower = start_follower(&second.nodes[0], text(archive.path()), &options);
        follower.wait_said("The standby has");
        Sites {
            written_ms: wait_applied(&mut second.nodes[0].client()),
            moved_ms: 0,
            archiver: Some(archiver),
            follower,
            source,
            second,
            archive,
            work,
        }
    }

    /// The standby's first primary.
    fn standby(&self) -> &Server {
        let mut nodes = self.second.nodes.iter();
        nodes.find(|node| node.is_running()).unwrap()
    }

    fn figure(&self, name: &str) -> u64 {
        let figure = self.standby().client().info_number("archive", name);
        figure.unwrap_or(0) as u64
    }

    fn restart_follower(&mut self) {
        self.follower.signal(Signal::KILL);
        let options = ["--work-dir", text(self.work.path())];
        self.follower = start_follower(self.standby(), text(self.archive.path()), &options);
    }

    /// Forces `eagledb standby follow` to do a full load, and suspends that process when the load reaches `step`.
    fn hold_at(&mut self, step: Step) {
        self.follower.signal(Signal::STOP);
        let slot = must(&mut self.source.nodes[0].client(), "CLUSTER KEYSLOT 3").int();
        self.source.move_slot(slot as u16, 0, 1);
        self.source.wait_agreed();
        // An idle node may record the end of the move only after its next instant. A standby loads no instant in which a slot is moving.
        let mut client = self.source.nodes[0].client();
        wait_archived(&mut client);
        self.moved_ms = wait_archived(&mut client);
        if step == Step::Waiting {
            return;
        }
        self.follower.signal(Signal::CONT);
        self.follower.wait_said("The standby is loaded");
        if step == Step::Replacing {
            let mut client = self.standby().client();
            must_run(&mut client, "CLIENT PAUSE 60000 WRITE");
            wait_until("the first batch of the load", LONG, || {
                client.info("blocked_clients") != "0"
                    || self.figure("standby_loading") == 1
                    || self.figure("standby_latest_instant_ms") >= self.moved_ms
            });
            self.follower.signal(Signal::STOP);
            must_run(&mut client, "CLIENT UNPAUSE");
        }
        self.follower.signal(Signal::STOP);
    }

    /// Kills the second shard, and gives its slots to a new node or to the first shard.
    fn replace_shard(&mut self, is_by_new_node: bool) {
        let dead = self.source.id(1);
        self.source.nodes.pop().unwrap().kill9();
        let mut first = self.source.nodes[0].client();
        must_run(&mut first, &format!("CLUSTER FORGET {dead}"));
        let slot = must(&mut first, "CLUSTER KEYSLOT 3").int();
        let add = format!("CLUSTER ADDSLOTSRANGE 8000 16383 {slot} {slot}");
        if is_by_new_node {
            let new = node(archived()).start();
            let port = self.source.nodes[0].port();
            must_run(&mut new.client(), &format!("CLUSTER MEET 127.0.0.1 {port}"));
            self.source.nodes.push(new);
        }
        must_run(&mut self.source.nodes.last().unwrap().client(), &add);
        self.source.wait_agreed();
    }

    /// Waits until the follower prints `words` to report a failed load. It also returns if the load had finished before the fault.
    fn wait_failed_load(&self, words: &str) {
        wait_until(words, LONG, || {
            self.follower.has_said(words)
                || self.figure("standby_latest_instant_ms") >= self.moved_ms
        });
        assert_eq!(count_keys(self.standby()).1, 0);
    }

    /// Causes `fault`, and lets `eagledb standby follow` run into it. If the fault is temporary, this function also ends it.
    fn strike(&mut self, fault: Fault) {
        match fault {
            Fault::FollowerKilled => self.restart_follower(),
            Fault::StandbyKilled | Fault::StandbyRebooted => restart(&mut self.second.nodes[0]),
            Fault::StandbyFailsOver => {
                self.second.nodes[0].kill9();
                must_run(&mut self.standby().client(), "CLUSTER FAILOVER TAKEOVER");
            }
            Fault::WorkDirGone => {
                std::fs::remove_dir_all(self.work.path()).unwrap();
                std::fs::write(self.work.path(), "no folder").unwrap();
                self.restart_follower();
                self.wait_failed_load("the standby waits");
                std::fs::remove_file(self.work.path()).unwrap();
                std::fs::create_dir(self.work.path()).unwrap();
            }
            Fault::ArchiveDamaged => {
                stop(self.archiver.take().unwrap());
                for snapshot in files(&self.archive.path().join("snapshots")) {
                    damage::flip(&snapshot, 60);
                }
                self.restart_follower();
                self.wait_failed_load("cannot be restored");
                self.archiver = Some(start_archiver(
                    &self.source.nodes[0],
                    text(self.archive.path()),
                    &QUICK,
                ));
            }
            Fault::SourceRebooted => restart(&mut self.source.nodes[1]),
            Fault::BothRebooted => {
                restart(&mut self.source.nodes[1]);
                let archiver = self.archiver.as_mut().unwrap();
                archiver.wait_said("Timeline 2 can be restored");
                restart(&mut self.second.nodes[0]);
            }
            Fault::ShardReplaced | Fault::ShardAbsorbed => {
                self.replace_shard(fault == Fault::ShardReplaced);
            }
        }
        self.follower.signal(Signal::CONT);
    }

    /// Waits until the standby has caught up with the time of this call, or has stopped following. Returns whether it has stopped.
    fn settle(&self, may_lack_keys: bool) -> bool {
        let (asked_ms, mut is_stopped) = (now_ms(), false);
        wait_until("the standby to catch up or stop", 2 * LONG, || {
            assert!(
                may_lack_keys || count_keys(self.standby()).1 == 0,
                "keys are lost"
            );
            let health = must(&mut self.standby().client(), "INFO health").text();
            is_stopped = health.contains("finding_standby_stopped");
            is_stopped || self.figure("standby_latest_instant_ms") > asked_ms
        });
        is_stopped
    }

    /// Checks that the standby stays stopped and keeps all keys, until the operator accepts their loss. Even after that, the archive must
    /// still have the keys.
    fn check_stop(&mut self) {
        self.restart_follower();
        self.follower.wait_said("has STOPPED");
        assert_eq!(count_keys(self.standby()), (KEYS, 0));
        let (archive, port) = (text(self.archive.path()), self.standby().port().to_string());
        admin::run(&["standby", "accept", archive, "-p", &port]).success();
        wait_applied(&mut self.standby().client());
        let primaries = self.source.nodes.iter().map(Server::client);
        assert_same(&facts(primaries), &facts([self.standby().client()]));
        let single = Launch::eagledb().start();
        restore(&single, archive, &shown(self.written_ms), &[]).success();
        assert_eq!(count_keys(&single), (KEYS, 0));
    }
}

fn alone(launch: Launch) -> Cluster {
    Cluster {
        nodes: vec![one_shard(launch)],
    }
}

fn run(fault: Fault, step: Step) {
    let loses_pool = matches!(fault, Fault::StandbyRebooted | Fault::BothRebooted);
    let mut second = alone(match loses_pool {
        true => standby().option("pool-path", ""),
        false => standby(),
    });
    if fault == Fault::StandbyFailsOver {
        second.add_replica(node(standby()), 0);
    }
    let mut sites = Sites::start(second);
    if fault == Fault::StandbyFailsOver {
        let mut replica = sites.second.nodes[1].client();
        wait_until("the replica to have the keys", LONG, || {
            replica.call(&["DBSIZE"]).int() > KEYS as i64
        });
    }
    sites.hold_at(step);
    sites.strike(fault);
    let has_source_lost = matches!(
        fault,
        Fault::SourceRebooted | Fault::BothRebooted | Fault::ShardReplaced | Fault::ShardAbsorbed
    );
    assert_eq!(
        sites.settle(loses_pool),
        has_source_lost,
        "{fault:?}, {step:?}"
    );
    assert_eq!(
        count_keys(sites.standby()),
        (KEYS, 0),
        "{fault:?}, {step:?}"
    );
    if has_source_lost {
        sites.check_stop();
    }
}

#[test]
fn a_load_with_a_second_fault_loses_no_key_unless_the_operator_accepts_that() {
    const STEPS: [Step; 3] = [Step::Replacing, Step::Waiting, Step::Rebuilding];
    let count = FAULTS.len() as u64;
    let mut seeds = Seeds::new("EAGLEDB_FAULT_SECONDS", "EAGLEDB_FAULT_SEED", 0, count);
    while let batch @ [_, ..] = &Vec::from_iter(seeds.by_ref().take(AT_ONCE))[..] {
        std::thread::scope(|scope| {
            for &seed in batch {
                let (fault, step) = (FAULTS[(seed % count) as usize], STEPS[(seed % 3) as usize]);
                let thread = std::thread::Builder::new().name(format!("seed {seed}"));
                thread
                    .spawn_scoped(scope, move || run(fault, step))
                    .unwrap();
            }
        });
    }
}

#[test]
fn a_failover_before_a_load_does_not_stop_the_standby() {
    run(Fault::StandbyFailsOver, Step::Waiting);
}

#[test]
fn a_standby_reaches_the_end_of_an_archive_that_stops_just_after_a_move() {
    let mut sites = Sites::start(alone(standby()));
    sites.hold_at(Step::Waiting);
    stop(sites.archiver.take().unwrap());
    sites.follower.signal(Signal::CONT);
    wait_until("the standby to have the move", LONG, || {
        sites.figure("standby_latest_instant_ms") >= sites.moved_ms
    });
    assert_eq!(count_keys(sites.standby()), (KEYS, 0));
}

/// Gives the slots 0 to 3999 of the first shard to another node, without their keys.
fn take_slots(source: &Cluster, taker: usize) {
    let [mut first, mut second] = [0, taker].map(|index| source.nodes[index].client());
    let lines = [
        "CLUSTER BUMPEPOCH",
        "CLUSTER DELSLOTSRANGE 0 3999",
        "CLUSTER ADDSLOTSRANGE 0 3999",
    ];
    // Repeat the commands until they succeed, because gossip may give the slots back to the first shard between two of them.
    wait_until("the second shard to take the slots", LONG, || {
        let replies = second.pipeline(&lines.map(|line| Vec::from_iter(line.split(' '))));
        replies[2].error().is_none()
    });
    wait_until("the first shard to lose the slots", LONG, || {
        first
            .call(&["GET", "3"])
            .error()
            .is_some_and(|it| it.starts_with("MOVED"))
    });
}

#[test]
fn a_standby_keeps_the_keys_of_slots_that_a_living_shard_has_lost() {
    let mut sites = Sites::start(alone(standby()));
    take_slots(&sites.source, 1);
    assert!(sites.settle(false));
    sites.check_stop();
}

#[test]
fn a_migration_does_not_excuse_the_loss_of_other_slots() {
    let mut sites = Sites::start(alone(standby()));
    let source = &sites.source;
    moves::begin(&mut source.nodes[0].client(), (7000, 7999), &source.id(1)).assert_ok();
    moves::wait_state(&source.nodes[0], "success");
    source.wait_agreed();
    take_slots(source, 1);
    assert!(sites.settle(false));
    sites.check_stop();
}

#[test]
fn a_standby_keeps_the_keys_of_slots_that_a_new_node_takes_while_the_archiver_is_away() {
    let mut sites = Sites::start(alone(standby()));
    stop(sites.archiver.take().unwrap());
    let new = sites.source.add_master(archived());
    take_slots(&sites.source, new);
    sites.source.wait_agreed();
    let archive = text(sites.archive.path());
    sites.archiver = Some(start_archiver(&sites.source.nodes[0], archive, &QUICK));
    assert!(sites.settle(false));
    sites.check_stop();
}

#[test]
fn a_stopped_standby_that_loses_one_shard_keeps_the_other() {
    let mut sites = Sites::start(two_shards(standby().option("pool-path", "")));
    let older = files(sites.archive.path());
    sites
        .source
        .client()
        .call(&["SET", "3", "later"])
        .unwrap()
        .assert_ok();
    wait_applied(&mut sites.standby().client());
    stop(sites.archiver.take().unwrap());
    sites.follower.signal(Signal::STOP);
    for path in files(sites.archive.path())
        .iter()
        .filter(|it| !older.contains(it))
    {
        std::fs::remove_file(path).unwrap();
    }
    restart(&mut sites.second.nodes[1]);
    sites.second.wait_agreed();
    sites.restart_follower();
    sites.follower.wait_said("he standby has");
    assert_eq!(must(&mut sites.standby().client(), "GET 3").text(), "later");
    assert!(sites.settle(true));
}
