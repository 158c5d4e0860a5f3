//! `eagledb move --by-scan`: a move from a server that forbids replication.
//!
//! ```text
//!   1. collect the names of the keys that change   3. copy those keys again and again, and compare both servers
//!   2. copy all keys, by SCAN, DUMP and RESTORE    4. the writers stop; copy the rest, and compare again
//! ```
//! A key is read after its change was reported, so its last copy has its last value. Until the writers have stopped, the copies of
//! two keys may be of different moments. The old server is only read.
//!
//! The reports only make the copy. The proof is the last comparison, during which the old server counts no write, between two servers that
//! have been the same primaries all the time.

use super::changes::{Changes, Source};
use super::checks::{self, Findings};
use super::command::Move;
use super::witness::Witness;
use crate::backup::feed::Target;
use crate::client::append_request;
use crate::comparison::{self, Reader, scan};
use crate::outcome::{Failure, Progress, counted, fail, percent, say, warn};
use crate::peer::{Info, Peer, text_of};
use crate::snapshot::shown_key;
use crate::waiting;
use eagle_base::clock::unix_ms;
use eagle_cluster::{SLOT_COUNT, SlotSet};
use eagle_core::resp::{Protocol, Reply, Writer};
use eagle_rdb::module_value::AnyValue;
use eagle_rdb::{Value, Versions, dump};
use std::collections::BTreeSet;
use std::sync::mpsc::{self, TryRecvError};
use std::time::{Duration, Instant};

/// The keys of one pipeline. The old server keeps their payloads until they are read.
const BATCH_KEYS: usize = 64;
/// While all keys are copied, so many changed ones may wait.
const WAITING_KEYS_MAX: usize = 100_000;
/// Without a write for so long, the writers count as stopped.
const QUIET: Duration = Duration::from_secs(2);
/// The same if nobody has said so, and how long writes may go on after somebody has.
const QUIET_UNASKED: Duration = Duration::from_secs(10);

/// After so many rounds with writes, and none with an event, the events count as off.
const SILENT_ROUNDS_MAX: u64 = 3;

const NO_EVENTS: &str = "The old server has counted writes, but has sent no keyspace event. Set notify-keyspace-events to EA there.";
const AGAIN: &str = "The old server was not changed. The new one has only a part of the data: repeat the command with --replace.";

pub fn run<'a>(options: &'a Move, mut old: Peer<'a>, mut new: Peer<'a>) -> Result<(), Failure> {
    let unchanged = |failure: Failure| failure.and("Nothing was changed.");
    check(options, &mut old, &mut new).map_err(unchanged)?;
    let mut copier = Copier::begin(&old, &new).map_err(unchanged)?;
    if options.check {
        let keys = counted(copier.rehearse().map_err(unchanged)?, "key");
        say(&format!(
            "It can be moved, with its {keys}. Nothing was changed."
        ));
        return Ok(());
    }
    if options.replace {
        // The new server's keys are given up only for data that can be read.
        if new.section("keyspace")?.keys() > 0 {
            copier.rehearse().map_err(unchanged)?;
        }
        new.call(&["FLUSHALL"])?;
    }
    transfer(options, &mut copier, &mut old, &mut new).map_err(|failure| {
        match copier.silent_rounds {
            Some(1..) => failure.and(NO_EVENTS).and(AGAIN),
            _ => failure.and(AGAIN),
        }
    })?;
    let (old, new) = (&old.address, &new.address);
    let result = match options.no_compare {
        true => {
            format!("{new} has the writes that {old} has reported, but the data are NOT COMPARED")
        }
        false => format!("{new} has all writes that {old} has acknowledged so far"),
    };
    say(&format!(
        "Moved: {result}. Give clients this address now.\nThe old server still accepts writes, and those are not copied any \
         more. It does not get the writes of the new one."
    ));
    Ok(())
}

fn check(options: &Move, old: &mut Peer<'_>, new: &mut Peer<'_>) -> Result<(), Failure> {
    let (old_info, new_info) = (old.info()?, new.info()?);
    if old_info.text("run_id") == new_info.text("run_id") {
        return fail("--from and --to are the same server");
    }
    checks::introduce("From", old, &old_info);
    checks::introduce("To  ", new, &new_info);
    let (mut findings, address) = (Findings::default(), new.address.clone());
    if !old_info.is_primary() {
        findings.obstacle(format!("{} is a replica; move its primary", old.address));
    }
    if !new_info.is_primary() {
        findings.obstacle(format!("{address} is a replica of {}", new_info.primary()));
    } else if new_info.is_cluster() && !has_all_slots(new)? {
        findings.obstacle(format!(
            "{address} is a node of a cluster, and does not have all slots"
        ));
    } else if new_info.keys() > 0 && !options.replace {
        findings.obstacle(format!(
            "{address} has {}. Are --from and --to the right way round? --replace deletes them",
            counted(new_info.keys(), "key")
        ));
    }
    findings.check_successor(old, new)?;
    findings.check_indexes(old, &old_info, "by --by-scan")?;
    findings.tell()
}

fn has_all_slots(node: &mut Peer<'_>) -> Result<bool, Failure> {
    let layout = crate::layout::Layout::of(node)?;
    Ok(layout.myself().line.slots.len() == usize::from(SLOT_COUNT))
}

fn transfer<'a>(
    options: &Move,
    copier: &mut Copier<'a>,
    old: &mut Peer<'a>,
    new: &mut Peer<'a>,
) -> Result<(), Failure> {
    let keys = counted(copier.copy_all()?, "key");
    say(&format!("Copied {keys}. Changes are copied as they come."));
    if !options.no_compare {
        comparison::of_scanned(old, new, false, &mut || copier.catch_up())?;
    }
    say(
        "Do not use the new server yet: it shows transactions only in part. STOP ALL WRITERS of the old server now.",
    );
    if options.yes {
        say(&format!(
            "The move ends when nothing was written for {} seconds.",
            QUIET_UNASKED.as_secs()
        ));
        copier.follow_until_quiet(QUIET_UNASKED, None)?;
    } else {
        copier.follow_until_agreed("Have all writers stopped?")?;
        copier.follow_until_quiet(QUIET, Some(Instant::now() + QUIET_UNASKED))?;
    }
    copier.changes.check_complete(&mut copier.old)?;
    copier.copy_unreported()?;
    if !options.no_compare {
        comparison::of_scanned(old, new, true, &mut || copier.demand_quiet())?;
    } else if copier.silent_rounds > Some(0) {
        return fail("some writes may be missing");
    }
    // An address may lead to another server by now, while the connections still reach the former one.
    copier.old.close();
    copier.inspector.close();
    copier.demand_quiet()?;
    copier.witness.warn_of_lost_replicas(&mut copier.old)?;
    copier.changes.check_complete(&mut copier.old)
}

/// Copies keys from the old server to the new one, on connections of its own.
struct Copier<'a> {
    old: Peer<'a>,
    new: Target<'a>,
    /// For questions: `new` may await replies, and selects other databases.
    inspector: Peer<'a>,
    changes: Changes<'a>,
    witness: Witness,
    /// The rounds in which the old server has counted writes; `None` if its reports are known to come.
    silent_rounds: Option<u64>,
    /// How far the new server's clock is ahead of this machine's.
    clock_ahead_ms: i64,
    /// Nothing is sent to the new server.
    is_check: bool,
    /// The streams, with their databases. No server reports all changes of consumer groups.
    streams: BTreeSet<(u64, Vec<u8>)>,
}

/// A client has written to the old server.
struct Write {
    /// A key that has changed meanwhile.
    key: Option<Vec<u8>>,
}

impl Write {
    fn fail<T>(&self, text: &str) -> Result<T, Failure> {
        match &self.key {
            Some(key) => fail(format!(
                "{text}; {} has changed, for example",
                shown_key(key)
            )),
            None => fail(text),
        }
    }
}

impl<'a> Copier<'a> {
    fn begin(old: &Peer<'a>, new: &Peer<'a>) -> Result<Copier<'a>, Failure> {
        let second = |peer: &Peer<'a>| Peer::new(&peer.address, peer.access);
        let (mut old, mut inspector) = (second(old), second(new));
        let witness = Witness::begin(&mut old, &mut inspector)?;
        let changes = Changes::begin(&mut old)?;
        Ok(Copier {
            silent_rounds: (changes.source == Source::Events).then_some(0),
            clock_ahead_ms: inspector.clock_ahead_ms()?,
            new: Target::new(second(new), SlotSet::full())?,
            old,
            inspector,
            changes,
            witness,
            is_check: false,
            streams: BTreeSet::new(),
        })
    }

    /// Reads and checks all keys without copying them. Returns their number.
    fn rehearse(&mut self) -> Result<u64, Failure> {
        self.is_check = true;
        let keys = self.copy_all();
        self.is_check = false;
        keys
    }

    /// Returns the number of keys.
    fn copy_all(&mut self) -> Result<u64, Failure> {
        let keyspace = self.old.section("keyspace")?;
        let mut scanned = Peer::new(&self.old.address, self.old.access);
        let mut reader = Reader::new(&mut scanned)?;
        let (mut copied, mut progress) = (0, Progress::begin());
        for db in databases(&keyspace) {
            reader.db = db;
            let mut cursor = Some("0".to_owned());
            while let Some(keys) = scan(&mut reader, &mut cursor)? {
                self.copy(db, &keys)?;
                copied += keys.len() as u64;
                progress.show(|| format!("Reading the keys: {}", percent(copied, keyspace.keys())));
                if self.changes.collect()? > WAITING_KEYS_MAX {
                    self.catch_up()?;
                }
            }
        }
        self.catch_up()?;
        Ok(copied)
    }

    /// Copies all writes that were acknowledged before this call.
    fn catch_up(&mut self) -> Result<(), Failure> {
        self.copy_changed().map(drop)
    }

    /// The same, but it fails if a client has written since the last call.
    fn demand_quiet(&mut self) -> Result<(), Failure> {
        match self.copy_changed()? {
            Some(write) => write.fail("a client has written again"),
            None => Ok(()),
        }
    }

    /// Catches up, and tells whether a client has written since the last call. Expiry and eviction are no writes.
    fn copy_changed(&mut self) -> Result<Option<Write>, Failure> {
        // If all connections were lost, that of the reports is the one to name.
        self.copy_reported()
            .or_else(|failure| self.changes.collect().and(Err(failure)))
    }

    fn copy_reported(&mut self) -> Result<Option<Write>, Failure> {
        waiting::go_on()?;
        self.new.finish()?;
        // Each write that the server has counted by now is among the reports, unless it has none.
        let before = self.witness.count(&mut self.old)?;
        self.witness.check_new(&mut self.inspector)?;
        self.changes.collect()?;
        let keys = self.changes.take();
        if keys.is_empty() {
            let has_writes = self.witness.has_writes(before, None);
            self.note_silence(has_writes)?;
            return Ok(has_writes.then_some(Write { key: None }));
        }
        self.silent_rounds = None;
        let after = self.witness.count(&mut self.old)?;
        let has_writes = self.witness.has_writes(before, Some(after));
        // A report does not name the database.
        let mut all = databases(&self.old.section("keyspace")?);
        all.extend(databases(&self.inspector.section("keyspace")?));
        for db in all {
            self.copy(db, &keys)?;
        }
        self.new.finish()?;
        let key = keys.into_iter().next();
        Ok(has_writes.then_some(Write { key }))
    }

    /// Fails early if events seem to be off. Consumer groups change without events, so with streams only the comparison can tell.
    fn note_silence(&mut self, has_writes: bool) -> Result<(), Failure> {
        if let Some(rounds) = &mut self.silent_rounds {
            *rounds += u64::from(has_writes);
            if *rounds >= SILENT_ROUNDS_MAX && self.streams.is_empty() && !self.is_check {
                return fail("the changes cannot be followed");
            }
        }
        Ok(())
    }

    fn copy(&mut self, db: u64, keys: &[Vec<u8>]) -> Result<(), Failure> {
        for keys in keys.chunks(BATCH_KEYS) {
            let mut requests = Writer::new(Protocol::Resp2);
            if db != 0 {
                append_request(&mut requests, &["SELECT", &db.to_string()]);
            }
            for key in keys {
                append_request(&mut requests, &[&b"PTTL"[..], key]);
                append_request(&mut requests, &[&b"DUMP"[..], key]);
            }
            self.old.send(requests.as_bytes())?;
            let now_ms = unix_ms().saturating_add_signed(self.clock_ahead_ms);
            if db != 0 {
                self.reply("SELECT")?;
            }
            for key in keys {
                self.copy_next(db, key, now_ms).map_err(|failure| {
                    failure.and(format!("The key is {} of database {db}.", shown_key(key)))
                })?;
            }
            if db != 0 {
                self.old.call(&["SELECT", "0"])?;
            }
        }
        Ok(())
    }

    fn reply(&mut self, command: &str) -> Result<Reply, Failure> {
        match self.old.with(|client| client.receive())? {
            Reply::Error(text) => fail(format!(
                "{} refuses {command}: {}",
                self.old.address,
                text.escape_ascii()
            )),
            reply => Ok(reply),
        }
    }

    /// Reads the replies to PTTL and DUMP of `key`. If the key has changed between the two, that is reported. They were asked for at
    /// `now_ms` of the new server's clock.
    fn copy_next(&mut self, db: u64, key: &[u8], now_ms: u64) -> Result<(), Failure> {
        let (Reply::Integer(ttl_ms @ -1..), Reply::Bulk(payload)) =
            (self.reply("PTTL")?, self.reply("DUMP")?)
        else {
            self.streams.remove(&(db, key.to_vec()));
            if !self.is_check {
                self.new.remove(db, key)?;
            }
            return Ok(());
        };
        if let Some(data) = dump::unsupported_data(&payload) {
            return fail(format!("EagleDB does not have {data}"));
        }
        let unreadable = |error: dump::DumpError| format!("its value cannot be read: {error}");
        let value = dump::open_of(Versions::Any, &payload).map_err(unreadable)?;
        if let AnyValue::Redis(Value::Stream(_)) | AnyValue::Produced(..) =
            dump::read_any_unchecked(&payload).map_err(unreadable)?
        {
            self.streams.insert((db, key.to_vec()));
        }
        let payload = self.new.whole_payload(value)?;
        if !self.is_check {
            // For RESTORE, 0 means that the key does not expire.
            let at_ms = u64::try_from(ttl_ms).map_or(0, |ttl_ms| {
                now_ms.saturating_add(ttl_ms).min(i64::MAX as u64)
            });
            self.new.put(db, key, at_ms, &payload)?;
        }
        Ok(())
    }

    /// Copies what may have changed without a report: the streams, and the functions.
    fn copy_unreported(&mut self) -> Result<(), Failure> {
        let streams = Vec::from_iter(std::mem::take(&mut self.streams));
        for of_db in streams.chunk_by(|one, other| one.0 == other.0) {
            let keys: Vec<Vec<u8>> = of_db.iter().map(|(_, key)| key.clone()).collect();
            self.copy(of_db[0].0, &keys)?;
        }
        self.new.finish()?;
        match self.old.try_call(&["FUNCTION", "DUMP"])? {
            Ok(Reply::Bulk(payload)) => {
                let libraries = dump::open_of(Versions::Any, &payload)
                    .map_err(|error| format!("FUNCTION DUMP: {error}"))?;
                if libraries.is_empty() {
                    return Ok(());
                }
                let words: [&[u8]; 4] = [
                    b"FUNCTION",
                    b"RESTORE",
                    &dump::seal(libraries.to_vec()),
                    b"REPLACE",
                ];
                let restored = self.inspector.try_call(&words)?;
                restored.map(drop).or_else(|refusal| {
                    fail(format!("the new server refuses the functions: {refusal}"))
                })
            }
            other => {
                let cause = other.map_or_else(|refusal| refusal, |reply| text_of(&reply));
                warn(&format!(
                    "functions are not copied, if there are any: {cause}"
                ));
                Ok(())
            }
        }
    }

    fn follow_until_agreed(&mut self, question: &'static str) -> Result<(), Failure> {
        let (sender, answer) = mpsc::channel();
        // Not joined: after a failure, the command ends while this thread waits for the operator.
        std::thread::spawn(move || sender.send(waiting::agrees(question)));
        loop {
            self.catch_up()?;
            match answer.try_recv() {
                Ok(agrees) if agrees.as_ref().is_ok_and(|agrees| *agrees) => return Ok(()),
                Err(TryRecvError::Empty) => waiting::pause()?,
                Ok(Err(failure)) => return Err(failure),
                _ => return Err(Failure::declined("not moved")),
            }
        }
    }

    /// Follows until no client has written for `quiet`. Fails at a write after `deadline`.
    fn follow_until_quiet(
        &mut self,
        quiet: Duration,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let mut written_at = Instant::now();
        while written_at.elapsed() < quiet {
            match self.copy_changed()? {
                Some(write) if deadline.is_some_and(|deadline| Instant::now() > deadline) => {
                    return write.fail("clients still write");
                }
                Some(write) => {
                    written_at = Instant::now();
                    if write.key.is_none() {
                        waiting::pause()?;
                    }
                }
                None => waiting::pause()?,
            }
        }
        Ok(())
    }
}

fn databases(keyspace: &Info) -> BTreeSet<u64> {
    keyspace.numbered("db").map(|(db, _)| db).collect()
}
