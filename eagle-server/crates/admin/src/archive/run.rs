//! `eagledb archive run`. The sources add to the recorder, and this thread stores its segments one after the other.
//!
//! If the store is slow, the recorder fills up and the sources stop reading. The servers do not notice. When a backlog has moved on
//! meanwhile, the track breaks off, and a new one begins with a snapshot.

use super::Location;
use super::members::Members;
use super::source::{self, Survey};
use super::times::{self, Trouble, log, shown};
use crate::access::{Access, LongHelp};
use crate::outcome::{EXIT_CODES, Failure, fail, warn};
use crate::peer::Peer;
use crate::seed::Seed;
use crate::waiting::{self, POLL};
use clap::Args;
use eagle_archive::catalogue::Catalogue;
use eagle_archive::log::Archive;
use eagle_archive::recorder::Recorder;
use eagle_archive::segment::{Segment, State};
use eagle_base::clock::unix_ms;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

/// The time between two segments.
const PERIOD: Duration = Duration::from_secs(1);
/// With so many bytes a segment is stored at once,
const SEGMENT_BYTES: usize = 8 << 20;
/// and with so many the sources wait.
pub(super) const PENDING_BYTES_MAX: usize = 64 << 20;
const SEED_PERIOD: Duration = Duration::from_secs(5);
/// The longest time between two searches for old objects.
const SWEEP_MS_MAX: u64 = 600_000;

/// Archive a server or its whole cluster continuously, until the command is stopped.
///
/// The archive gets a snapshot of each shard on a schedule, and each second the writes since. It follows failovers, moves of
/// slots and new shards. `eagledb restore --at` restores any instant of it, and `eagledb standby` follows it. A slow or absent
/// store delays no client. The command turns on archive-mode at all nodes; put that directive into their files too.
#[derive(Args)]
#[command(disable_help_flag = true)]
#[command(after_help = format!("Example: eagledb archive run --port 7000 s3://backups/shop\n{EXIT_CODES}"))]
pub struct Run {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    seed: Seed,
    /// The time between two snapshots of a shard. A restore replays the writes since the last one.
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = times::duration)]
    pub(super) snapshot_every: u64,
    /// How far back the archive must reach. Objects that only earlier instants need are deleted.
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = times::duration)]
    keep: u64,
    /// Archive the users too, with the hashes of their passwords.
    #[arg(long)]
    pub(super) users: bool,
    /// Archive the settings too, except passwords and those of one node.
    #[arg(long)]
    pub(super) settings: bool,
    /// Continue an archive that another server or cluster has written, because this one has replaced it.
    #[arg(long)]
    adopt: bool,
    #[command(flatten)]
    help: LongHelp,
    #[command(flatten)]
    pub(super) access: Access,
}

/// The state that the archiver's threads share.
pub(super) struct Archiver<'r> {
    pub options: &'r Run,
    pub archive: Archive,
    pub is_cluster: bool,
    pub recorder: Mutex<Recorder>,
    pub members: Mutex<Members>,
    pub status: Mutex<Status>,
    /// The tracks whose snapshots are being taken, each with the segment in the snapshot's name. Locked after `recorder`.
    pub snapshots: Mutex<BTreeMap<u32, u64>>,
    /// The last attempt to store a segment has succeeded.
    pub is_storing: AtomicBool,
}

/// The stored part of the archive.
#[derive(Clone, Default)]
pub(super) struct Status {
    /// The latest whole instant; 0 if there is none.
    pub latest_ms: u64,
    /// The first whole instant after each gap.
    pub gap_ends: Vec<u64>,
}

impl Run {
    pub fn run(&self) -> Result<(), Failure> {
        let archive = self.location.archive()?;
        let state = archive.state()?;
        let seed = self.seed.address();
        let survey = Survey::of(&mut Peer::node(&seed, &self.access))?;
        match &state {
            Some(state) if !self.adopt => self.check_source(&state.catalogue, &survey)?,
            Some(_) => {}
            None => check_empty(&archive)?,
        }
        let mut recorder = Recorder::new(state);
        recorder.edit().is_cluster = survey.is_cluster();
        recorder.edit().members = survey.identity();
        let archiver = Archiver {
            options: self,
            archive,
            is_cluster: survey.is_cluster(),
            recorder: Mutex::new(recorder),
            members: Mutex::new(survey.members()),
            status: Mutex::default(),
            snapshots: Mutex::default(),
            is_storing: AtomicBool::new(true),
        };
        let mut writer = Writer::begin(&archiver)?;
        log(&format!("Archiving {seed} to {}", archiver.archive.store));
        std::thread::scope(|scope| {
            scope.spawn(|| archiver.start_sources(scope));
            scope.spawn(|| {
                while archiver.is_cluster && waiting::sleep(SEED_PERIOD).is_ok() {
                    source::hear_seed(&archiver, &seed);
                }
            });
            let ended = writer.run(scope);
            // The other threads end too, even if they wait for a silent node.
            waiting::interrupt();
            ended
        })
        .or_else(|failure| match failure.is_interrupted() {
            true => Ok(()),
            false => Err(failure),
        })?;
        log(&match archiver.status.lock().latest_ms {
            0 => "Stopped. The archive has no instant that can be restored.".to_owned(),
            latest_ms => format!("Stopped. The archive ends at {}.", shown(latest_ms)),
        });
        Ok(())
    }

    /// Fails unless the archive is of this server or cluster.
    fn check_source(&self, catalogue: &Catalogue, survey: &Survey) -> Result<(), Failure> {
        if survey.is_source_of(catalogue) {
            return Ok(());
        }
        fail(format!(
            "{} is the archive of another server or cluster. Name a new place; or give --adopt, if this one has replaced it",
            self.location.location
        ))
    }
}

fn check_empty(archive: &Archive) -> Result<(), Failure> {
    let names = archive.store.list("")?;
    let is_harmless = |name: &String| ["log", "snapshots", "lost+found"].contains(&name.as_str());
    match names.iter().find(|name| !is_harmless(name)) {
        None => Ok(()),
        Some(name) => fail(format!(
            "{} is no archive, and has {name:?}; name a new place",
            archive.store
        )),
    }
}

impl Archiver<'_> {
    /// Keeps a thread running for each member.
    fn start_sources<'s>(&'s self, scope: &'s Scope<'s, '_>) {
        let mut threads: BTreeMap<String, ScopedJoinHandle<'s, ()>> = BTreeMap::new();
        while !waiting::is_signalled() {
            threads.retain(|_, thread| !thread.is_finished());
            let members = self.members.lock().all();
            let names: BTreeSet<String> = members.keys().cloned().collect();
            let mut recorder = self.recorder.lock();
            if self.is_cluster && !names.is_empty() && recorder.catalogue().members != names {
                recorder.edit().members = names;
            }
            drop(recorder);
            for (name, address) in members {
                threads.entry(name.clone()).or_insert_with(|| {
                    scope.spawn(move || source::follow(self, &name, &address, scope))
                });
            }
            std::thread::sleep(2 * POLL);
        }
    }
}

/// Stores the segments.
struct Writer<'a> {
    archiver: &'a Archiver<'a>,
    stored: State,
    trouble: Trouble,
}

impl<'a> Writer<'a> {
    /// Stores a first segment, without repeating it. That shows whether the store works.
    fn begin(archiver: &'a Archiver<'a>) -> Result<Writer<'a>, Failure> {
        let mut writer = Writer {
            archiver,
            stored: State::default(),
            trouble: Trouble::default(),
        };
        let archive = &archiver.archive;
        if let Some(segment) = archiver.recorder.lock().take_segment() {
            let (number, sealed) = (segment.header.number, archive.seal(&segment)?);
            if !archive.append(number, &sealed)? {
                return writer.taken();
            }
            if !archive.keeps_writers_apart(number, &sealed)? {
                return fail(format!(
                    "{} ignores conditional writes (If-None-Match), so it cannot keep two archivers apart",
                    archive.store
                ));
            }
            writer.note_stored(&segment);
        }
        Ok(writer)
    }

    fn taken<T>(&self) -> Result<T, Failure> {
        let store = &self.archiver.archive.store;
        fail(format!("another archiver is writing to {store}"))
    }

    /// Ends only with a failure, which may be an interruption.
    fn run<'s>(&mut self, scope: &'s Scope<'s, '_>) -> Result<(), Failure>
    where
        'a: 's,
    {
        let archiver = self.archiver;
        let sweep_period = Duration::from_millis((archiver.options.keep / 4).min(SWEEP_MS_MAX));
        let (mut began_at, mut swept_at) = (Instant::now(), Instant::now());
        let mut sweeper: Option<ScopedJoinHandle<'s, ()>> = None;
        loop {
            let is_due = || {
                let is_full = archiver.recorder.lock().pending_bytes() >= SEGMENT_BYTES;
                is_full || began_at.elapsed() >= PERIOD || waiting::is_interrupted()
            };
            while !is_due() {
                std::thread::sleep(POLL / 5);
            }
            began_at = Instant::now();
            let is_last = waiting::is_interrupted();
            let sweeps = swept_at.elapsed() >= sweep_period
                && sweeper.as_ref().is_none_or(|it| it.is_finished());
            let mut recorder = archiver.recorder.lock();
            if sweeps {
                // The latest instant stays, however old it is.
                let kept_ms = unix_ms().saturating_sub(archiver.options.keep);
                recorder.forget_before(kept_ms.min(archiver.status.lock().latest_ms));
            }
            let unfinished = archiver.snapshots.lock().values().min().copied();
            let open_segment = unfinished.unwrap_or(recorder.next_segment());
            let segment = recorder.take_segment();
            drop(recorder);
            if let Some(segment) = segment {
                self.store(&segment)?;
            }
            if is_last {
                return Err(Failure::interrupted());
            }
            if sweeps {
                swept_at = Instant::now();
                let catalogue = self.stored.catalogue.clone();
                sweeper =
                    Some(scope.spawn(
                        move || match archiver.archive.sweep(&catalogue, open_segment) {
                            Err(error) if !waiting::is_signalled() => {
                                warn(&format!("old objects are not deleted yet: {error}"));
                            }
                            _ => {}
                        },
                    ));
            }
        }
    }

    /// Tries until the segment is stored. After an interruption it tries once more.
    fn store(&mut self, segment: &Segment) -> Result<(), Failure> {
        let archive = &self.archiver.archive;
        let sealed = archive.seal(segment)?;
        loop {
            let append = || archive.append(segment.header.number, &sealed);
            let is_last = waiting::is_interrupted();
            let appended = match is_last {
                true => waiting::uninterrupted(append),
                false => append(),
            };
            self.archiver.is_storing.store(appended.is_ok(), Relaxed);
            match appended {
                Ok(true) => break,
                Ok(false) => return self.taken(),
                Err(error) if is_last => {
                    return fail(format!("the last writes are not archived: {error}"));
                }
                Err(_) if waiting::is_interrupted() => {}
                Err(error) => {
                    self.trouble.note(format!("the archive waits: {error}"));
                    std::thread::sleep(PERIOD / 2);
                }
            }
        }
        self.trouble.end(|| "The store works again.".to_owned());
        self.note_stored(segment);
        Ok(())
    }

    /// Finds the instants and the gaps that the segment has added.
    fn note_stored(&mut self, segment: &Segment) {
        let is_first = self.stored.archive.is_empty();
        self.stored.advance(&segment.header);
        let catalogue = &self.stored.catalogue;
        let mut status = self.archiver.status.lock().clone();
        for period in catalogue.periods(status.latest_ms) {
            let (start_ms, latest_ms) = (*period.start(), status.latest_ms);
            if latest_ms == 0 {
                log(&format!("The archive begins at {}.", shown(start_ms)));
            } else if start_ms - latest_ms > eagle_archive::timeline::BREAK_MS_MAX {
                status.gap_ends.push(start_ms);
                if !is_first {
                    let (from, to) = (shown(latest_ms), shown(start_ms));
                    warn(&format!("the archive has a GAP between {from} and {to}."));
                }
            }
            status.latest_ms = *period.end();
        }
        let kept_ms = unix_ms().saturating_sub(self.archiver.options.keep);
        status.gap_ends.retain(|end_ms| *end_ms > kept_ms);
        *self.archiver.status.lock() = status;
    }
}
