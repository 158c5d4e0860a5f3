//! Power cuts at every system call that changes the files a start may load, while commands run, the files are
//! rewritten, and `appendonly` is turned off and on.
//!
//! Command `n` stores `n` under one key and a value derived from `n` under another. So the dataset shows how many
//! commands it has, and whether it is right. Whatever the disk has kept, the next start must serve the dataset as of
//! some command that was sent, and not before the last one that was confirmed.

use super::bench::{Client, set, start, wait};
use crate::command::{append_log, saving};
use crate::node::Node;
use eagle_base::config::topic::Fsync;
use eagle_base::whole_file::power_cut::{Dice, Image, Keep, Replay};
use eagle_base::whole_file::record::{Record, Site, Step};
use eagle_base::whole_file::testing::folder;
use eagle_core::resp::Reply;
use eagle_persist::aof::Mode;
use eagle_persist::aof::sum::{MARK, SECTOR_BYTES};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

const CLIENTS: usize = 3;
/// Commands of each client between two events.
const COMMANDS: usize = 6;
const KEYS: u64 = 5;
/// Whether a missing sync loses data depends on chance. Usually one round shows a loss for each sync.
const ROUNDS_MAX: usize = 10;
/// Marks in the record: command `n` was sent, or confirmed.
const CONFIRMED: u64 = 1 << 32;

const CUTS: [(Keep, Keep); 6] = [
    (Keep::Nothing, Keep::Nothing),
    (Keep::Everything, Keep::Nothing),
    (Keep::Nothing, Keep::Everything),
    (Keep::Everything, Keep::Everything),
    (Keep::Some, Keep::Some),
    (Keep::Some, Keep::Some),
];

fn key(number: u64) -> Vec<u8> {
    format!("key:{}", number % KEYS).into_bytes()
}

/// Some values are longer than a sector.
fn value(number: u64) -> Vec<u8> {
    let length = number as usize * 37 % if number.is_multiple_of(7) { 5000 } else { 200 };
    [number.to_string().into_bytes(), vec![b'v'; length]].concat()
}

/// Runs command `number`: a single command that changes two keys, or a transaction.
fn change(client: &mut Client, number: u64) {
    let (text, key, value) = (number.to_string().into_bytes(), key(number), value(number));
    if number.is_multiple_of(3) {
        client.call(&[b"MULTI"]);
        client.call(&[b"SET", b"last", &text]);
        client.call(&[b"SET", &key, &value]);
        client.call(&[b"EXEC"]);
    } else {
        client.call(&[b"MSET", b"last", &text, &key, &value]);
    }
}

/// The number of the last command in the dataset. Fails unless exactly the commands up to it are there.
fn last_of(node: &Arc<Node>) -> Result<u64, String> {
    let mut client = Client::new(node);
    let last = match client.call(&[b"GET", b"last"]) {
        Reply::Bulk(text) => String::from_utf8_lossy(&text).parse().unwrap_or(u64::MAX),
        _ => 0,
    };
    let first = last.saturating_sub(KEYS) + 1;
    for number in first..=last {
        let (found, expected) = (client.call(&[b"GET", &key(number)]), value(number));
        if found != Reply::Bulk(expected) {
            return Err(format!("of {last} commands, {number} has left {found:?}"));
        }
    }
    let keys = last.min(KEYS) + u64::from(last > 0);
    match client.call(&[b"DBSIZE"]) {
        Reply::Integer(found) if found as u64 == keys => Ok(last),
        found => Err(format!("{found:?} keys after {last} commands")),
    }
}

/// Several clients that run commands while something else happens.
struct Traffic<'r> {
    node: Arc<Node>,
    record: &'r Record,
    fsync: Fsync,
    sent: Mutex<u64>,
}

impl Traffic<'_> {
    fn beside(&self, happens: impl FnOnce()) {
        std::thread::scope(|scope| {
            for _ in 0..CLIENTS {
                scope.spawn(|| self.send());
            }
            happens();
        });
    }

    fn send(&self) {
        let mut client = Client::new(&self.node);
        let mut open = Vec::new();
        for _ in 0..COMMANDS {
            let mut sent = self.sent.lock();
            *sent += 1;
            self.record.note(*sent);
            change(&mut client, *sent);
            open.push((*sent, self.node.keyspace.ring_head()));
            drop(sent);
            if self.fsync == Fsync::Always {
                self.confirm(&mut open);
            } else {
                std::thread::sleep(Duration::from_millis(2));
            }
        }
        self.confirm(&mut open);
    }

    /// Waits for the disk, as replies do.
    fn confirm(&self, open: &mut Vec<(u64, u64)>) {
        let log = &self.node.files.append_log;
        while let Some((number, position)) = open.first().copied() {
            if log.figures().mode != Mode::On {
                open.clear();
            } else if log.durable.has(position) {
                self.record.note(CONFIRMED | number);
                open.remove(0);
            } else {
                std::thread::sleep(Duration::from_micros(100));
            }
        }
    }
}

/// Records the system calls on a node's files during writes, rewrites, a snapshot and changes of `appendonly`.
fn record(fsync: Fsync) -> Vec<Step> {
    let (dir, pool) = (folder(), folder());
    let record = Record::begin(dir.path());
    let pool = pool.path().join("pool");
    let node = start(dir.path(), Some(&pool), fsync).unwrap();
    let traffic = Traffic {
        node: node.clone(),
        record: &record,
        fsync,
        sent: Mutex::new(0),
    };
    let rewrite = || {
        let config = node.config.snapshot();
        assert!(append_log::in_background(&node, &config).unwrap());
        wait(&node, "the rewrite", || {
            !node.files.append_log.is_rewriting()
        });
        assert!(!node.files.append_log.figures().past.has_failed);
    };
    let wait_until_on = || {
        wait(&node, "the first base", || {
            node.files.append_log.figures().mode == Mode::On
        });
    };
    traffic.beside(|| ());
    traffic.beside(rewrite);
    traffic.beside(|| ());
    traffic.beside(|| {
        std::thread::sleep(Duration::from_millis(5));
        let before = *traffic.sent.lock();
        set(&node, "appendonly", "no");
        record.note(CONFIRMED | before);
    });
    traffic.beside(|| ());
    // The snapshot now has more than the files.
    let before = *traffic.sent.lock();
    traffic.beside(|| {
        saving::now(&node).unwrap();
        record.note(CONFIRMED | before);
    });
    traffic.beside(|| {
        set(&node, "appendonly", "yes");
        wait_until_on();
    });
    set(&node, "aof-use-rdb-preamble", "no");
    traffic.beside(rewrite);
    traffic.beside(|| ());
    let steps = record.end();
    node.files.append_log.stop();
    steps
}

/// Starts nodes from the disk images that the cuts leave. Each distinct image is tried once.
struct Starts {
    fsync: Fsync,
    outcomes: HashMap<Image, Result<u64, String>>,
}

impl Starts {
    fn new(fsync: Fsync) -> Starts {
        Starts {
            fsync,
            outcomes: HashMap::new(),
        }
    }

    fn last_of(&mut self, image: Image) -> Result<u64, String> {
        if let Some(outcome) = self.outcomes.get(&image) {
            return outcome.clone();
        }
        let dir = folder();
        image.write(dir.path());
        let outcome = start(dir.path(), None, self.fsync).and_then(|node| {
            let last = last_of(&node);
            node.files.append_log.stop();
            last
        });
        self.outcomes.insert(image, outcome.clone());
        outcome
    }

    /// Cuts the power at every step. Returns the first start that went wrong.
    fn check(&mut self, steps: &[Step], muted: Option<Site>, seed: u64) -> Result<(), String> {
        let mut replay = Replay::new(steps, muted);
        let (mut sent, mut confirmed, mut number) = (0, 0, 0);
        let mut dice = Dice(seed);
        while let Some(step) = replay.step() {
            number += 1;
            match step {
                Step::Note(note) if note & CONFIRMED == 0 => sent = sent.max(*note),
                Step::Note(note) => confirmed = confirmed.max(note & !CONFIRMED),
                _ => {}
            }
            for (names, data) in CUTS {
                let image = replay.image(names, data, &mut dice);
                let context = || {
                    let place = format!(
                        "cut after step {number}, {step:?}, {names:?} {data:?}, seed {seed}"
                    );
                    let files = image.files.iter().map(|(name, bytes)| (name, bytes.len()));
                    format!("{place}: {:?}", files.collect::<Vec<_>>())
                };
                match self.last_of(image.clone()) {
                    Err(error) => return Err(format!("{error}\n{}", context())),
                    Ok(last) if last < confirmed || last > sent => {
                        let expected = format!("{confirmed} confirmed, {sent} sent, {last} found");
                        return Err(format!("{expected}\n{}", context()));
                    }
                    Ok(_) => {}
                }
            }
        }
        Ok(())
    }
}

fn sites(steps: &[Step]) -> BTreeMap<String, Site> {
    let site = |step: &Step| match step {
        // The first syncs, from `record.rs`, concern the initial directory and are dropped below.
        Step::SyncFile(_, _, site) | Step::SyncFolder(_, _, site) => {
            Some((site.to_string(), *site))
        }
        _ => None,
    };
    let mut sites: BTreeMap<_, _> = steps.iter().filter_map(site).collect();
    sites.retain(|name, _| !name.contains("record.rs"));
    sites
}

/// Every write longer than a sector must have a checksum, in all incremental files. Otherwise zeros inside a value
/// would be taken for data.
fn assert_summed(steps: &[Step]) {
    let increments = steps.iter().filter_map(|step| match step {
        Step::Create(path, file) if path.to_string_lossy().contains("incr") => Some(*file),
        _ => None,
    });
    let increments: Vec<_> = increments.collect();
    assert!(increments.len() > 3);
    for step in steps {
        if let Step::Write { file, bytes, .. } = step
            && bytes.len() as u64 >= SECTOR_BYTES
            && increments.contains(file)
        {
            assert!(bytes.starts_with(MARK), "{}", bytes.escape_ascii());
        }
    }
}

#[test]
fn what_was_confirmed_outlives_every_power_cut() {
    let mut needed = BTreeMap::new();
    let first_seed = eagledb_tests::number_from_env("EAGLEDB_SEED").unwrap_or(1);
    for seed in (first_seed..).take(ROUNDS_MAX) {
        cut_everywhere(seed, &mut needed);
        if needed.values().all(|is_needed| *is_needed) {
            return;
        }
    }
    panic!("without some syncs nothing is lost: {needed:?}");
}

/// Also leaves out each sync in turn, and records for which ones that loses data.
fn cut_everywhere(seed: u64, needed: &mut BTreeMap<String, bool>) {
    for fsync in [Fsync::Always, Fsync::EverySecond] {
        let steps = record(fsync);
        assert_summed(&steps);
        let mut starts = Starts::new(fsync);
        if let Err(error) = starts.check(&steps, None, seed) {
            panic!("{fsync:?}: {error}");
        }
        let confirmed = |step: &&Step| matches!(step, Step::Note(note) if note & CONFIRMED != 0);
        assert!(steps.iter().filter(confirmed).count() > CLIENTS * COMMANDS);
        for (name, site) in sites(&steps) {
            let is_missed = starts.check(&steps, Some(site), seed).is_err();
            *needed.entry(name).or_insert(false) |= is_missed;
        }
    }
}
