//! Tests recovery from a shortage. For a while, a node lacks file descriptors, threads, disk space or processor time. That happens during a
//! *duty*, which is a background task or a change of roles. During the shortage, health must report it. Afterwards everything must work
//! without a restart.
//!
//! The duties are listed in `tests/cases/duties`. A shortage starts either before a duty or in the middle of it. Set `EAGLEDB_DUTY` to run
//! only the duties whose names contain that text.
//!
//! Without `EAGLEDB_ALL=1`, the test does not try all combinations: for each duty, each node gets only one shortage, at one of the two
//! moments.

use std::sync::Mutex;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use eagledb_tests::admin::{self, Running};
use eagledb_tests::archives::text;
use eagledb_tests::disk::Disk;
use eagledb_tests::filling::{call, for_each};
use eagledb_tests::inputs::input;
use eagledb_tests::replicas::{digest, follow, wait_online};
use eagledb_tests::resources::{ControlGroup, allow_descriptors, allow_threads, limitable};
use eagledb_tests::{Client, Cluster, Launch, Reply, Server, wait_for, wants_all};
use rustix::process::Signal;
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_secs(120);
/// The minimum duration of a shortage. It lasts longer if health has not reported it yet.
const SHORTAGE: Duration = Duration::from_secs(4);
/// How long the test waits before it repeats the commands that `tests/cases/duties` lists under `again`. With a shorter pause, the repeated
/// commands would interrupt the previous attempt.
const REPEAT_PERIOD: Duration = Duration::from_secs(6);
/// How many trials run in parallel. They spend most of their time waiting, because some health findings take 15 s to clear.
const TRIALS_AT_ONCE: usize = 8;
const DOCUMENTS: usize = 200;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Shortage {
    Descriptors,
    Threads,
    Disk,
    Cpu,
}

impl Shortage {
    fn finding(self) -> &'static str {
        match self {
            Shortage::Descriptors => "can open no more files",
            Shortage::Threads => "threads_refused",
            Shortage::Disk => "disk_nearly_full",
            Shortage::Cpu => "cpu_starved",
        }
    }
}

#[derive(Clone, Copy)]
struct Case<'a> {
    name: &'a str,
    lines: &'a str,
    site: &'a str,
    victim: usize,
    shortage: Shortage,
    is_in_middle: bool,
}

impl Case<'_> {
    /// Returns whether a primary may close its client connections when it is replaced in this scenario (*duty*).
    fn closes_connections(&self) -> bool {
        self.site == "sentinel" || self.name.contains("lossless")
    }
}

struct Trial<'a> {
    case: Case<'a>,
    /// The helper programs that run during the trial: the archiver, and the follower of a standby.
    programs: Vec<Running>,
    archive: TempDir,
    nodes: Vec<Server>,
    /// One client for each node. The clients connect before the shortage begins.
    clients: Vec<Client>,
    /// One disk for each node. The disks are in memory, because the fsyncs of so many nodes would stall a real disk.
    disks: Vec<Disk>,
    cpu: Option<ControlGroup>,
}

/// Waits until `check` returns `Ok`. On a timeout, the test fails with the last error of `check`. It polls slowly, because many trials run
/// in parallel.
#[track_caller]
fn wait_ok<T>(mut check: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        let is_last = began.elapsed() >= PATIENCE;
        match check() {
            Ok(value) => return value,
            Err(complaint) => assert!(!is_last, "{complaint}"),
        }
        thread::sleep(Duration::from_millis(100));
    }
}

/// Sends a request repeatedly in the background, and returns a function that stops this. That function returns how many replies were
/// integers.
fn repeat(
    server: &Server,
    pause: Duration,
    request: &'static [&str],
) -> impl FnOnce() -> u64 + use<> {
    let (mut client, (stop, stopped)) = (server.client(), mpsc::channel::<()>());
    let _ = client.try_call(&["PING"]);
    let thread = thread::spawn(move || {
        let mut count = 0;
        while stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout)
            && let Ok(reply) = client.try_call(request)
        {
            count += u64::from(matches!(reply, Reply::Int(_)));
        }
        count
    });
    move || {
        drop(stop);
        thread.join().unwrap()
    }
}

/// Starts the nodes of the setup named `site`. The last node is a replica of the first node.
fn start_site(site: &str, launch: impl Fn(usize) -> Launch) -> Vec<Server> {
    match site {
        "cluster" => {
            let mut cluster = Cluster::create((0..3).map(&launch).collect());
            cluster.add_replica(launch(3), 0);
            cluster.nodes
        }
        "sentinel" => {
            let start = |(node, role)| {
                let launch = launch(node).option("cluster-sentinel-name", "main");
                launch.option(role, "yes").start()
            };
            let roles = ["cluster-lossless", "cluster-witness", "cluster-lossless"];
            let nodes = Vec::from_iter(roles.into_iter().enumerate().map(start));
            let [a, b, c] = [0, 2, 1].map(|node| nodes[node].address());
            admin::run(&["cluster", "create", &a, &b, &c, "--replicas", "1", "--yes"]).success();
            nodes
        }
        _ => {
            let mut nodes = vec![launch(0).start()];
            if site == "standby" {
                nodes.push(launch(1).option("standby-mode", "yes").start());
            }
            nodes.push(launch(nodes.len()).start());
            follow(nodes.last().unwrap(), &nodes[0]);
            nodes
        }
    }
}

impl<'a> Trial<'a> {
    fn start(case: Case<'a>) -> Option<Trial<'a>> {
        // Start only one trial at a time. If many start together, the nodes can become so slow that their cluster handshakes time out.
        static STARTING: Mutex<()> = Mutex::new(());
        let starting = STARTING.lock();
        let disks = (0..4).map(|_| Disk::mount("64m"));
        let disks: Vec<Disk> = disks.collect::<Option<_>>()?;
        let cpu = match case.shortage {
            Shortage::Cpu => Some(ControlGroup::create()?),
            _ => None,
        };
        let launch = |node: usize| {
            limitable()
                .option("dir", &disks[node].dir().display().to_string())
                .option("appendonly", "yes")
                .option("repl-backlog-size", "1mb")
                .option("worker-threads", "2")
        };
        let nodes = start_site(case.site, launch);
        drop(starting);
        wait_online(&nodes[0]);
        let clients = nodes.iter().map(Server::client).collect();
        let mut trial = Trial {
            case,
            programs: Vec::new(),
            archive: TempDir::new().unwrap(),
            nodes,
            clients,
            disks,
            cpu,
        };
        trial.wait("0 FT.CREATE docs PREFIX 1 {bar}doc SCHEMA tag TAG");
        trial.wait("0 SET {bar}count 0");
        for_each(&mut trial.clients[0], 0..DOCUMENTS, "HSET {bar}doc# tag a");
        trial.wait("0 WAITAOF 1 1 1000 => [:1, :1]");
        trial.wait("* CONFIG RESETSTAT");
        Some(trial)
    }

    fn stage(&self, name: &str) -> Vec<&'a str> {
        let lines = self.case.lines.lines();
        Vec::from_iter(lines.filter_map(|line| line.strip_prefix(name)?.strip_prefix(' ')))
    }

    /// Runs one line of a duty from `tests/cases/duties`, without retrying.
    fn attempt(&mut self, line: &str) -> Result<(), String> {
        let (node, rest) = line.split_once(' ').unwrap();
        let Ok(node) = node.parse::<usize>() else {
            return (0..self.nodes.len())
                .try_for_each(|node| self.attempt(&format!("{node} {rest}")));
        };
        match rest.split_once(" => ").unwrap_or((rest, "")) {
            ("SIGSTOP", _) => self.nodes[node].signal(Signal::STOP),
            ("SIGCONT", _) => self.nodes[node].signal(Signal::CONT),
            (command, _) if command.starts_with("eagledb ") => {
                let port = self.nodes[node].port().to_string();
                let mut words = Vec::from_iter(command.split(' ').skip(1));
                words.extend([text(self.archive.path()), "-p", &port]);
                self.programs.push(Running::start(&words));
            }
            (command, wanted) => {
                let words = Vec::from_iter(command.split(' ').map(|word| match word {
                    "PORT0" => self.nodes[0].port().to_string(),
                    "PORT1" => self.nodes[1].port().to_string(),
                    "ID1" => call(&mut self.clients[1], "CLUSTER MYID").text(),
                    _ => word.replace('~', " "),
                }));
                let reply = match self.clients[node].try_call(&words) {
                    Err(error) if self.case.closes_connections() => {
                        self.clients[node] = self.nodes[node].client();
                        return Err(format!("{line}: {error}"));
                    }
                    reply => reply.expect(line),
                };
                if reply.error().is_some() || !format!("{reply:?}").contains(wanted) {
                    return Err(format!("{line}: {reply:?}"));
                }
            }
        }
        Ok(())
    }

    fn wait(&mut self, line: &str) {
        wait_ok(|| self.attempt(line));
    }

    fn wait_stage(&mut self, name: &str) {
        self.stage(name).iter().for_each(|line| self.wait(line));
    }

    /// Runs each line of the stage `name` once. If the server refuses a command, this function returns an error instead of failing the
    /// test.
    fn attempt_stage(&mut self, name: &str) -> Result<(), String> {
        self.stage(name)
            .iter()
            .try_for_each(|line| self.attempt(line))
    }

    fn allow(&self, is_allowed: bool) {
        let victim = &self.nodes[self.case.victim];
        match self.case.shortage {
            Shortage::Descriptors => allow_descriptors(victim, is_allowed),
            Shortage::Threads => allow_threads(victim, is_allowed),
            Shortage::Disk if is_allowed => self.disks[self.case.victim].empty(),
            Shortage::Disk => self.disks[self.case.victim].fill(),
            Shortage::Cpu => self.cpu.as_ref().unwrap().allow_time(victim, is_allowed),
        }
    }

    fn suffer(&mut self) {
        let Case {
            victim,
            shortage,
            is_in_middle,
            ..
        } = self.case;
        self.allow(false);
        // To test a shortage of processor time, keep the server busy with a script. An idle server would not notice the shortage.
        let start_load = |node: &Server| {
            let script = &["EVAL_RO", "for i = 1, 1e6 do end", "0"];
            (shortage == Shortage::Cpu).then(|| repeat(node, Duration::ZERO, script))
        };
        let mut _load = start_load(&self.nodes[victim]);
        let is_named = format!("{victim} INFO health => {}", shortage.finding());
        // In the sentinel setup, a replaced primary closes its client connections. Without free descriptors it cannot accept new ones, so
        // the test could no longer read its health.
        let gets_unreachable = self.case.site == "sentinel" && shortage == Shortage::Descriptors;
        if gets_unreachable && !is_in_middle {
            self.wait(&is_named);
        }
        let _ = self.attempt_stage(if is_in_middle { "release" } else { "begin" });
        let began = Instant::now();
        wait_ok(|| {
            if shortage == Shortage::Disk {
                self.disks[victim].fill_rest();
            }
            if began.elapsed() < SHORTAGE {
                return Err("the shortage goes on".to_owned());
            }
            if gets_unreachable {
                return Ok(());
            }
            let named = self.attempt(&is_named);
            if named.is_err() && self.case.closes_connections() {
                _load = start_load(&self.nodes[victim]);
            }
            if named.is_err() && shortage == Shortage::Threads {
                // The tested task did not need a new thread, so health has no shortage to report. Send BGSAVE, which needs a thread.
                let _ = call(&mut self.clients[victim], "BGSAVE");
            }
            named
        });
        self.allow(true);
    }

    fn run(mut self) {
        self.wait_stage("prepare");
        // In the scenarios that test synchronisation, write only to the first node. There the replica is a primary for a while, and loses
        // the writes that it accepts during that time.
        let written = if self.case.name.contains("synchronisation") {
            &self.nodes[..1]
        } else {
            &self.nodes[..]
        };
        let write = |node| repeat(node, Duration::from_millis(50), &["INCR", "{bar}count"]);
        let writers = Vec::from_iter(written.iter().map(write));
        if self.case.is_in_middle {
            for stage in ["hold", "begin", "begun"] {
                self.wait_stage(stage);
            }
        }
        self.suffer();
        self.wait_stage("release");
        let mut repeat_at = Instant::now();
        wait_ok(|| {
            let ended = self.attempt_stage("ended");
            if ended.is_err() && Instant::now() >= repeat_at {
                let _ = self.attempt_stage("again");
                repeat_at = Instant::now() + REPEAT_PERIOD;
            }
            ended
        });
        self.wait_stage("finish");
        self.wait_for_stable_roles();
        self.check_data(writers.into_iter().map(|stop| stop()).sum());
        self.check_duties();
    }

    /// Waits until the first node and the last one are a primary and its replica, in either order, and no failover is pending.
    ///
    /// An elected node that lacks processor time can be marked as failed in its turn. Its former primary then replaces it again.
    fn wait_for_stable_roles(&mut self) {
        self.clients = self.nodes.iter().map(Server::client).collect();
        let [first, last] = [0, self.nodes.len() - 1]
            .map(|node| format!("{node} INFO replication => master_link_status:up"));
        wait_ok(|| self.attempt(&first).or_else(|_| self.attempt(&last)));
        if self.case.site == "cluster" {
            self.wait("* CLUSTER INFO => cluster_slots_ok:16384");
        }
    }

    /// Checks that the nodes accept, fsync, index, expire and replicate writes again, and that no acknowledged write is lost.
    fn check_data(&mut self, acknowledged: u64) {
        self.clients = self.nodes.iter().map(Server::client).collect();
        let last = self.nodes.len() - 1;
        let owner = wait_for("a node to accept writes", PATIENCE, || {
            (0..=last).find(|node| {
                self.attempt(&format!("{node} HSET {{bar}}doc tag a"))
                    .is_ok()
            })
        });
        let has_replica = u8::from([0, last].contains(&owner));
        for line in [
            "CONFIG RESETSTAT",
            "SET {bar}brief v PX 1",
            "INFO stats => expired_keys:1",
            &format!("WAITAOF 1 {has_replica} 1000 => [:1, :{has_replica}]"),
            &format!(
                "FT.SEARCH docs @tag:{{a}} LIMIT 0 0 => [:{}]",
                DOCUMENTS + 1
            ),
        ] {
            self.wait(&format!("{owner} {line}"));
        }
        // Replication is asynchronous, so a change of roles may lose the last writes.
        if !self.case.name.starts_with("change of roles") {
            let count = call(&mut self.clients[owner], "GET {bar}count").text();
            assert!(
                count.parse::<u64>().unwrap() >= acknowledged,
                "{count} of {acknowledged}"
            );
        }
        if self.case.site == "standby" {
            let count = call(&mut self.clients[0], "GET {bar}count");
            self.wait(&format!("1 GET {{bar}}count => {count:?}"));
        }
        wait_ok(
            || match digest(&self.nodes[0]) == digest(&self.nodes[last]) {
                true => Ok(()),
                false => Err("the replica differs".to_owned()),
            },
        );
    }

    /// Checks that the node which had the shortage can write its files, becomes healthy, and shuts down cleanly.
    fn check_duties(&mut self) {
        let victim = self.case.victim;
        for line in [
            "BGSAVE",
            "INFO persistence => rdb_bgsave_in_progress:0",
            "BGREWRITEAOF",
            "INFO persistence => aof_rewrite_in_progress:0",
            // CONFIG RESETSTAT clears the health finding `replica_lost`.
            "CONFIG RESETSTAT",
        ] {
            self.wait(&format!("{victim} {line}"));
        }
        wait_ok(|| {
            let health = call(&mut self.clients[victim], "INFO health").text();
            let is_left = |line: &&str| {
                line.starts_with("finding_") && !line.contains("shard_without_replica")
            };
            health
                .lines()
                .find(is_left)
                .map_or(Ok(()), |line| Err(line.to_owned()))
        });
        assert!(self.nodes[victim].stop().success());
    }
}

fn cases(duties: &str, shortage: Shortage) -> Vec<Case<'_>> {
    let wanted = std::env::var("EAGLEDB_DUTY").unwrap_or_default();
    let (mut cases, mut number) = (Vec::new(), 0);
    for duty in duties.split("\n\n").skip(1) {
        let (head, lines) = duty.split_once('\n').unwrap();
        let [site, victims, name] = Vec::from_iter(head.split(" | "))[..] else {
            panic!("{head} lacks a part");
        };
        for victim in victims.split(' ') {
            for is_in_middle in [false, true] {
                let is_usual = number % 4 == shortage as usize && is_in_middle == (number % 3 == 0);
                if (is_usual || wants_all()) && name.contains(&wanted) {
                    cases.push(Case {
                        name,
                        lines,
                        site,
                        victim: victim.parse().unwrap(),
                        shortage,
                        is_in_middle,
                    });
                }
            }
            number += 1;
        }
    }
    cases
}

fn recovers_from(shortage: Shortage) {
    // Check now that a disk and a cgroup can be created, and skip the test if not. The check cannot wait for the trials: they run on other
    // threads, and a skip must be reported from the test's own thread.
    if Disk::mount("64k").is_none() || shortage == Shortage::Cpu && ControlGroup::create().is_none()
    {
        return;
    }
    let duties = std::fs::read_to_string(input("tests/cases/duties")).unwrap();
    let (cases, failed) = (Mutex::new(cases(&duties, shortage)), Mutex::new(Vec::new()));
    let next = || cases.lock().unwrap().pop();
    let work = || {
        while let Some(case) = next() {
            let moment = if case.is_in_middle { "amid" } else { "before" };
            let name = format!(
                "node {} lacks {shortage:?} {moment} {}",
                case.victim, case.name
            );
            thread::scope(|scope| {
                let trial = move || Trial::start(case).unwrap().run();
                let named = thread::Builder::new().name(name.clone());
                if named.spawn_scoped(scope, trial).unwrap().join().is_err() {
                    failed.lock().unwrap().push(name);
                }
            });
        }
    };
    thread::scope(|scope| (0..TRIALS_AT_ONCE).for_each(|_| drop(scope.spawn(work))));
    let failed = failed.into_inner().unwrap();
    assert!(failed.is_empty(), "{failed:#?}");
}

#[test]
fn a_node_recovers_from_a_lack_of_descriptors() {
    recovers_from(Shortage::Descriptors);
}

#[test]
fn a_node_recovers_from_a_lack_of_threads() {
    recovers_from(Shortage::Threads);
}

#[test]
fn a_node_recovers_from_a_lack_of_disk_space() {
    recovers_from(Shortage::Disk);
}

#[test]
fn a_node_recovers_from_a_lack_of_processor_time() {
    recovers_from(Shortage::Cpu);
}
