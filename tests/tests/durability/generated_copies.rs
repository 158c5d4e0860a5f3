//! Each reference server runs generated writes. EagleDB replicates it, and loads its append-only files, in every dialect.
//! All must then have the same data.
//!
//! A reference does not propagate everything, such as the time at which a consumer was seen. So a second server of its
//! kind makes a copy in the same way, and where that copy differs from the original, EagleDB may agree with either.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, Instant};

use eagledb_tests::contents::{self, Contents};
use eagledb_tests::differential::Writes;
use eagledb_tests::replicas::{LONG, follow, number, wait_linked};
use eagledb_tests::{Client, Launch, Peer, Server, number_from_env, wait_until};

const DIALECTS: [&str; 3] = ["redis-7.0", "redis-8.0", "valkey-9.1"];

/// Writes in one round, which has its own keys.
const ROUND_WRITES: usize = 60;

/// Commands that are sent at once. Between two pipelines, keys have time to expire.
const PIPELINE: usize = 8;

/// Rounds for one seed: in the short run, and in the long one.
const ROUNDS_SHORT: usize = 18;
const ROUNDS_LONG: usize = 180;

/// How long copies may differ after the last write, while keys and fields are still expiring.
const SETTLING: Duration = Duration::from_secs(20);

/// Deletes hashes without fields, at which Valkey's rewrite crashes. Its COPY makes one of a hash whose fields have expired.
const DELETE_EMPTY: &str = "for db = 0, 15 do redis.call('SELECT', db) \
    for _, key in ipairs(redis.call('KEYS', '*')) do \
    if redis.pcall('HLEN', key) == 0 then redis.call('DEL', key) end end end";

/// What a run has done.
#[derive(Debug, Default)]
struct Tally {
    seeds: u64,
    writes: usize,
    /// Changes of data, as the primaries count them.
    changes: u64,
    facts_compared: usize,
    /// Facts in which the reference's own copy differs from the original, and EagleDB agrees with that copy.
    facts_as_own_copy: usize,
}

/// One seed on one reference.
struct Run<'t> {
    peer: Peer,
    launch: Launch,
    seed: u64,
    rounds: usize,
    tally: &'t mut Tally,
    /// The commands that were sent, to explain a failure.
    sent: Vec<String>,
    /// MULTI was sent, and EXEC not yet.
    is_in_transaction: bool,
}

impl Run<'_> {
    /// The reference, and EagleDB in each dialect.
    fn copiers(&self) -> Vec<Launch> {
        let ours = DIALECTS.map(|dialect| Launch::eagledb().option("dialect", dialect));
        std::iter::once(self.launch.clone()).chain(ours).collect()
    }

    fn primary(&self) -> Launch {
        let launch = self.launch.clone().option("repl-diskless-sync-delay", "0");
        // This keeps generated strings short, and lets keys expire soon.
        launch
            .option("proto-max-bulk-len", "1mb")
            .option("hz", "100")
    }

    fn standalone(&mut self) {
        let primary = self.primary().option("appendonly", "yes");
        let primary = primary
            .option("appendfsync", "no")
            .option("auto-aof-rewrite-percentage", "0")
            .start();
        let replicas: Vec<Server> = self.copiers().into_iter().map(Launch::start).collect();
        replicas
            .iter()
            .for_each(|replica| follow(replica, &primary));
        self.write(&primary);
        self.compare_replicas(&primary, &replicas);
        drop(replicas);
        self.compare_files(&primary, "append-only file");
        // A rewrite in commands uses forms that clients do not send.
        let mut client = primary.client();
        client
            .call(&["CONFIG", "SET", "aof-use-rdb-preamble", "no"])
            .assert_ok();
        assert_eq!(client.call(&["EVAL", DELETE_EMPTY, "0"]).error(), None);
        client.call(&["BGREWRITEAOF"]).assert_no_error();
        wait_until("the rewrite to end", LONG, || {
            client.info("aof_rewrite_in_progress") == "0"
                && client.info("aof_rewrite_scheduled") == "0"
        });
        self.compare_files(&primary, "rewritten append-only file");
    }

    fn cluster(&mut self) {
        let primary = self.primary().start_alone();
        let id = primary.client().call(&["CLUSTER", "MYID"]).text();
        let start = |launch: Launch| launch.cluster_node(15_000).start();
        let replicas: Vec<Server> = self.copiers().into_iter().map(start).collect();
        let port = primary.port().to_string();
        for replica in &replicas {
            replica
                .client()
                .call(&["CLUSTER", "MEET", "127.0.0.1", &port])
                .assert_ok();
        }
        for replica in &replicas {
            let mut client = replica.client();
            wait_until("the replica to know its primary", LONG, || {
                client
                    .call(&["CLUSTER", "REPLICATE", &id])
                    .error()
                    .is_none()
            });
        }
        for replica in &replicas {
            wait_linked(replica);
            let mut client = replica.client();
            wait_until("the cluster to be up", LONG, || {
                client.cluster_info("cluster_state") == "ok"
            });
        }
        self.write(&primary);
        self.compare_replicas(&primary, &replicas);
    }

    fn write(&mut self, primary: &Server) {
        let mut writes = Writes::new(self.seed, primary);
        let mut client = primary.client();
        let before = number(&mut client, "rdb_changes_since_last_save");
        for _ in 0..self.rounds {
            for commands in writes.round(ROUND_WRITES).chunks(PIPELINE) {
                self.send(&mut client, commands);
            }
        }
        let changes = number(&mut client, "rdb_changes_since_last_save") - before;
        assert!(
            changes as usize > self.rounds * ROUND_WRITES / 4,
            "only {changes} changes"
        );
        self.tally.writes += self.rounds * ROUND_WRITES;
        self.tally.changes += changes;
    }

    fn send(&mut self, client: &mut Client, commands: &[Vec<Vec<u8>>]) {
        const END: &str = "end of the pipeline";
        for words in commands {
            client.send(words).unwrap();
            let shown = words
                .iter()
                .take(20)
                .map(|word| word[..word.len().min(60)].escape_ascii().to_string());
            self.sent.push(shown.collect::<Vec<_>>().join(" "));
        }
        // Replies cannot be counted: Redis 8.8 gives two to some invalid commands. In a transaction, ECHO is only queued.
        let is_open =
            |open, words: &Vec<Vec<u8>>| (open || words[0] == b"MULTI") && words[0] != b"EXEC";
        self.is_in_transaction = commands.iter().fold(self.is_in_transaction, is_open);
        if !self.is_in_transaction {
            client.send(&["ECHO", END]).unwrap();
            while client.receive().unwrap().bytes() != Some(END.as_bytes()) {}
        }
    }

    fn compare_replicas(&mut self, primary: &Server, replicas: &[Server]) {
        let mut client = primary.client();
        let written = number(&mut client, "master_repl_offset");
        for replica in replicas {
            let mut client = replica.client();
            wait_until("the replica to have everything", LONG, || {
                number(&mut client, "slave_repl_offset") >= written
            });
        }
        self.compare(primary, replicas, "replica");
        // A further full synchronisation would hide a write that failed.
        assert_eq!(number(&mut client, "sync_full"), replicas.len() as u64);
    }

    fn compare_files(&mut self, primary: &Server, what: &str) {
        const FOLDER: &str = "appendonlydir";
        let load = |launch: Launch| {
            let mut server = launch.option("appendonly", "yes").settle();
            let folder = server.dir().join(FOLDER);
            fs::create_dir(&folder).unwrap();
            for entry in fs::read_dir(primary.dir().join(FOLDER)).unwrap() {
                let entry = entry.unwrap();
                // The files from before a rewrite may be deleted meanwhile. The manifest does not need them.
                let _ = fs::copy(entry.path(), folder.join(entry.file_name()));
            }
            server.start();
            server
        };
        let copies: Vec<Server> = self.copiers().into_iter().map(load).collect();
        self.compare(primary, &copies, what);
    }

    /// `copies` are in the order of [`Run::copiers`].
    fn compare(&mut self, primary: &Server, copies: &[Server], what: &str) {
        for (copy, dialect) in copies[1..].iter().zip(DIALECTS) {
            let errors = copy.client().info("unexpected_error_replies");
            assert_eq!(
                errors,
                "0",
                "{:?}, seed {}, {what} in {dialect}:\n{}",
                self.peer,
                self.seed,
                copy.log()
            );
        }
        let (original, own_copy) = (contents::read(primary), contents::read(&copies[0]));
        let mut expected = (original, own_copy);
        for (copy, dialect) in copies[1..].iter().zip(DIALECTS) {
            let began = Instant::now();
            loop {
                let is_last = began.elapsed() > SETTLING;
                let ours = contents::read(copy);
                let has_digests = dialect == self.peer.dialect();
                let wrong = differences(&ours, &expected.0, has_digests);
                let (excused, mut wrong): (Vec<String>, Vec<String>) = wrong
                    .into_iter()
                    .partition(|name| ours.get(name) == expected.1.get(name));
                if !wrong.is_empty() {
                    // Read the primary again, and keep only the keys that still differ. In a long run, some keys expire between any two
                    // readings.
                    expected = (contents::read(primary), contents::read(&copies[0]));
                    wrong.retain(|name| ours.get(name) != expected.0.get(name));
                }
                let Some(name) = wrong.first() else {
                    self.tally.facts_compared += ours.len();
                    self.tally.facts_as_own_copy += excused.len();
                    break;
                };
                assert!(
                    !is_last,
                    "{:?}, seed {}, {what} in {dialect} differs in {wrong:?}\n{}\noriginal: {:.1000}\nown copy: {:.1000}\nEagleDB:  {:.1000}",
                    self.peer,
                    self.seed,
                    self.round_of(name),
                    format!("{:?}", expected.0.get(name)),
                    format!("{:?}", expected.1.get(name)),
                    format!("{:?}", ours.get(name)),
                );
            }
        }
    }

    /// The commands that have named the key of this fact.
    fn round_of(&self, fact: &str) -> String {
        let key = fact.split(' ').nth(1).unwrap_or(fact);
        let lines = self.sent.iter().filter(|line| line.contains(key));
        lines.map(String::as_str).collect::<Vec<_>>().join("\n")
    }
}

/// The names of the facts that differ. Digests can be compared only within one dialect.
fn differences(ours: &Contents, theirs: &Contents, has_digests: bool) -> Vec<String> {
    let names: BTreeSet<&String> = ours.keys().chain(theirs.keys()).collect();
    let names = names
        .into_iter()
        .filter(|name| has_digests || !name.ends_with(" digest"));
    names
        .filter(|name| ours.get(*name) != theirs.get(*name))
        .cloned()
        .collect()
}

/// Runs one seed standalone and one in a cluster. With `EAGLEDB_COPIES_SECONDS`, runs longer ones for that time.
fn copy(peer: Peer) {
    let Some(launch) = peer.launch() else {
        return;
    };
    let seconds = number_from_env("EAGLEDB_COPIES_SECONDS");
    let first = number_from_env("EAGLEDB_COPIES_SEED").unwrap_or(0);
    let (began, mut tally) = (Instant::now(), Tally::default());
    while tally.seeds < 2 || seconds.is_some_and(|seconds| began.elapsed().as_secs() < seconds) {
        let mut run = Run {
            peer,
            launch: launch.clone(),
            seed: first + tally.seeds,
            rounds: if seconds.is_some() {
                ROUNDS_LONG
            } else {
                ROUNDS_SHORT
            },
            tally: &mut tally,
            sent: Vec::new(),
            is_in_transaction: false,
        };
        match run.seed % 2 {
            0 => run.standalone(),
            _ => run.cluster(),
        }
        tally.seeds += 1;
    }
    println!("{peer:?}: {tally:?}");
    assert!(
        tally.facts_compared >= tally.writes / 4,
        "too few facts were compared"
    );
}

#[test]
fn every_dialect_copies_redis_7_0() {
    copy(Peer::Redis70);
}

#[test]
fn every_dialect_copies_redis_8_0() {
    copy(Peer::Redis80);
}

#[test]
fn every_dialect_copies_redis_8_8() {
    copy(Peer::Redis88);
}

#[test]
fn every_dialect_copies_valkey_9_1() {
    copy(Peer::Valkey91);
}
