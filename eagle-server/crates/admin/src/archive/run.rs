//! `eagledb archive run`. The sources add to the recorder, and this thread stores its segments one after the other.
//!
//! If the store is slow, the recorder fills up and the sources stop reading. The servers do not notice. When a backlog has moved on
//! meanwhile, the track breaks off, and a new one begins with a snapshot.

use super::Location;
use super::adopt::recorder_for;
use super::members::Members;
use super::source::{self, Survey};
use super::times::{self, log, shown};
use super::writer::{Status, Writer};
use crate::access::{Access, LongHelp};
use crate::outcome::{EXIT_CODES, Failure};
use crate::seed::Seed;
use crate::waiting::{self, POLL};
use clap::Args;
use eagle_archive::audit::Damage;
use eagle_archive::log::Archive;
use eagle_archive::recorder::Recorder;
use eagle_base::clock::unix_ms;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::thread::{Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

/// With so many bytes in no segment, the sources wait.
pub(super) const PENDING_BYTES_MAX: usize = 64 << 20;
const SEED_PERIOD: Duration = Duration::from_secs(5);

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
    pub(super) keep: u64,
    /// The time between two objects with new writes. The loss of the site may lose the writes of about that time.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = times::period)]
    pub(super) interval: u64,
    /// While nothing is written, the time between two objects grows up to this.
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = times::period)]
    pub(super) idle_interval: u64,
    /// The time between two checks of the objects that the latest instant needs. Default: 30s, or 5m in a bucket.
    #[arg(long, value_name = "DURATION", value_parser = times::period)]
    pub(super) check_every: Option<u64>,
    /// Archive the users too, with the hashes of their passwords.
    #[arg(long)]
    pub(super) users: bool,
    /// Archive the settings too, except passwords and those of one node.
    #[arg(long)]
    pub(super) settings: bool,
    /// Continue an archive that another server or cluster has written, because this one has replaced it. A new timeline begins.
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
    /// No other lock is taken while this one is held.
    pub damage: Mutex<Damage>,
    /// The start, by both clocks.
    began: (u64, Instant),
}

impl Run {
    pub fn run(&self) -> Result<(), Failure> {
        let archive = self.location.archive()?;
        let seed = self.seed.address();
        let survey = Survey::at_start(&seed, &self.access)?;
        let state = archive.state()?;
        let recorder = recorder_for(&archive, state.as_ref(), &survey, self.adopt)?;
        let archiver = Archiver {
            options: self,
            archive,
            is_cluster: survey.is_cluster(),
            recorder: Mutex::new(recorder),
            members: Mutex::new(survey.members()),
            status: Mutex::default(),
            snapshots: Mutex::default(),
            is_storing: AtomicBool::new(true),
            damage: Mutex::default(),
            began: (unix_ms(), Instant::now()),
        };
        let writer = Writer::begin(&archiver, state.unwrap_or_default())?;
        log(&format!("Archiving {seed} to {}", archiver.archive.store));
        std::thread::scope(|scope| {
            scope.spawn(|| archiver.start_sources(scope));
            scope.spawn(|| {
                while archiver.is_cluster && waiting::sleep(SEED_PERIOD).is_ok() {
                    source::hear_seed(&archiver, &seed);
                }
            });
            writer.run(scope)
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
}

impl Archiver<'_> {
    /// Unix milliseconds, without the clock's steps since the start. So a step forward deletes nothing.
    pub fn steady_ms(&self) -> u64 {
        self.began.0 + self.began.1.elapsed().as_millis() as u64
    }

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
