//! `eagledb archive list`, `find` and `verify`. None of them needs a server.

use super::choice::fork_text;
use super::times::{self, shown};
use super::{Classify, Effect, Location};
use crate::outcome::{EXIT_CODES, Failure, Progress, counted, fail, percent, say, warn};
use crate::snapshot::{self, Tally, shown_key};
use crate::waiting;
use clap::Args;
use eagle_archive::catalogue::{Catalogue, Place, Snapshot, Track};
use eagle_archive::cursor::{Command, Cursor, Until, read_together, skip_until};
use eagle_archive::log::Log;
use eagle_archive::losses::is_loss;
use eagle_cluster::SlotSet;
use eagle_cluster::marks::{Claim, INSTANT_MS, instant_of};
use eagle_core::store::key_slot;
use eagle_core::text::human_bytes::human_bytes;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStrExt;

/// List the timelines of an archive, and the times that the existing objects can restore.
#[derive(Args)]
#[command(after_help = format!("Example: eagledb archive list s3://backups/shop\n{EXIT_CODES}"))]
pub struct List {
    #[command(flatten)]
    location: Location,
}

impl List {
    pub fn run(&self) -> Result<(), Failure> {
        let mut log = self.location.log()?;
        log.find_missing()?;
        for fault in faults(&mut log)? {
            warn(&fault);
        }
        print_periods(&log)
    }
}

/// The losses so far, without the objects that retention has deleted meanwhile. If retention explains all losses, `log` moves on to the
/// present catalogue, because its own may have no restorable instant left.
fn faults(log: &mut Log) -> Result<Vec<String>, Failure> {
    let (state, mut faults) = (log.state.clone(), Vec::new());
    if state.losses.count() > 0 {
        let present = Log::open(log.archive.clone())?;
        faults = state.losses.causes(&present.state.catalogue);
        if faults.is_empty() {
            warn(
                "Retention has deleted old objects meanwhile. The objects that were added since the start are not checked.",
            );
            *log = present;
        }
    }
    faults.extend(state.unreadable.iter().map(|(_, cause)| cause.clone()));
    Ok(faults)
}

fn print_periods(log: &Log) -> Result<(), Failure> {
    let catalogue = &log.state.catalogue;
    if catalogue.timelines().all(|it| it.latest_ms().is_none()) {
        return fail(format!(
            "{} has no instant that can be restored: a shard lacks a snapshot, or the log behind it",
            log.archive.store
        ));
    }
    for timeline in catalogue.timelines() {
        if catalogue.current.fork.is_some() {
            say(&fork_text(timeline));
        }
        let periods = timeline.periods(0);
        for (index, period) in periods.iter().enumerate() {
            if let Some(before) = periods[..index].last() {
                let seconds = (period.start() - before.end()) as f64 / 1000.0;
                say(&format!("  GAP of {seconds:.1} s"));
            }
            let (from, to) = (shown(*period.start()), shown(*period.end()));
            say(&format!("Restorable from {from} to {to}"));
        }
    }
    let snapshots = || catalogue.snapshots().into_values().filter(|it| !it.is_lost);
    say(&format!(
        "{} with {} of data, and {}.",
        counted(snapshots().count() as u64, "snapshot"),
        human_bytes(snapshots().map(|snapshot| snapshot.bytes).sum()),
        counted(log.state.head + 1 - catalogue.first_segment, "segment")
    ));
    Ok(())
}

/// Find when a key was changed, or when FLUSHALL, FLUSHDB or SWAPDB ran, or a timeline ended.
///
/// Each line begins with the last instant before the command, which `eagledb restore --at` takes. The lines are in the order of
/// time. Commands are shown as they were replicated: an expiry or an eviction is DEL or UNLINK.
#[derive(Args)]
#[command(after_help = format!("Example: eagledb archive find --since '1h ago' s3://backups/shop\n{EXIT_CODES}"))]
pub struct Find {
    #[command(flatten)]
    location: Location,
    /// Show the writes that name this key, and not only flushes.
    #[arg(long)]
    key: Option<OsString>,
    /// Begin at this time. The search skips the log before it.
    #[arg(long, value_name = "TIME", value_parser = times::time)]
    since: Option<u64>,
    /// End at this time.
    #[arg(long, value_name = "TIME", default_value = "latest", value_parser = times::time)]
    until: u64,
    /// Show only the last so many commands.
    #[arg(long, default_value_t = 100)]
    count: usize,
}

/// A command or a fork that was found. The order is that of history.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Hit {
    timeline: u32,
    after_ms: u64,
    track: u32,
    offset: u64,
    text: String,
}

impl Find {
    pub fn run(&self, classify: Classify) -> Result<(), Failure> {
        let mut log = self.location.log()?;
        let state = log.state.clone();
        let since_ms = self.since.unwrap_or(0);
        let catalogue = &state.catalogue;
        let tracks = catalogue.tracks();
        let mut readers: Vec<_> = tracks
            .filter(|track| track.end.marked_ms >= since_ms)
            .filter_map(|track| reader(track, since_ms, self.until))
            .collect();
        let tracks: Vec<&Track> = readers.iter().map(|(track, ..)| *track).collect();
        if self.since.is_some() {
            skip_until(&log, &mut readers, instant_of(since_ms));
        }
        let mut hits: BTreeSet<Hit> = self.forks(catalogue).collect();
        let mut total = hits.len();
        let mut positions = Vec::new();
        let visit = |index: usize, command: &Command<'_>| {
            let text = self.describe(tracks[index], command, classify, &mut positions);
            let is_late_enough = command.after_ms + INSTANT_MS > since_ms;
            if let Some(text) = text.filter(|_| is_late_enough) {
                total += 1;
                let track = tracks[index].id;
                let timeline = catalogue
                    .timelines()
                    .find(|it| it.tracks.iter().any(|it| it.id == track));
                let timeline = timeline.map_or(0, |it| it.number);
                let text = match catalogue.earlier.is_empty() {
                    true => format!("{text}  (track {track})"),
                    false => format!("{text}  (timeline {timeline}, track {track})"),
                };
                hits.insert(Hit {
                    timeline,
                    after_ms: command.after_ms,
                    track,
                    offset: command.end,
                    text,
                });
                if hits.len() > self.count {
                    hits.pop_first();
                }
            }
            Ok(())
        };
        read_showing("Searching", &mut log, &mut readers, visit)?;
        if total == 0 {
            return fail("no such command is in that part of the archive");
        }
        if total > hits.len() {
            let earlier = counted((total - hits.len()) as u64, "earlier command");
            say(&format!("Not shown: {earlier}."));
        }
        for hit in hits {
            let time = shown(hit.after_ms);
            say(&format!("{time}  {}", hit.text));
        }
        Ok(())
    }

    /// The last instants of the timelines that have ended in the searched time.
    fn forks(&self, catalogue: &Catalogue) -> impl Iterator<Item = Hit> {
        let pairs = catalogue.timelines().zip(catalogue.timelines().skip(1));
        pairs.filter_map(|(ended, next)| {
            let (after_ms, fork_ms) = (ended.latest_ms()?, next.fork.as_ref()?.at_ms);
            (after_ms <= self.until && self.since <= Some(after_ms.max(fork_ms))).then(|| Hit {
                timeline: ended.number,
                after_ms,
                track: u32::MAX,
                offset: 0,
                text: format!("Timeline {} ends. {}", ended.number, fork_text(next)),
            })
        })
    }

    /// The line for a command, if it is wanted. Values are not shown.
    fn describe(
        &self,
        track: &Track,
        command: &Command<'_>,
        classify: Classify,
        positions: &mut Vec<usize>,
    ) -> Option<String> {
        let key = self.key.as_ref().map(|key| key.as_bytes());
        // Flushes are the only writes with so few words and no key, or else they name slots.
        let may_flush = command.words.len() <= 3 || command.words.arg(1) == Some(b"RANGES");
        if !may_flush && !command.words.iter().any(|word| Some(word) == key) {
            return None;
        }
        let words: Vec<&[u8]> = command.words.iter().collect();
        positions.clear();
        let name = || words[0].to_ascii_uppercase().escape_ascii().to_string();
        let claim = || -> Claim { track.claim_around(command.end - 1).0 };
        match classify(&words, positions) {
            Effect::Flush if !claim().owned.is_empty() => {
                Some(format!("{} in database {}", name(), command.db))
            }
            Effect::Keys => {
                let key = key.filter(|key| positions.iter().any(|at| words[*at] == *key))?;
                // A move of the slot copies and deletes the key without changing it.
                let (claim, slot) = (claim(), key_slot(key));
                let is_served = claim.owned.contains(slot) || claim.importing.contains(slot);
                is_served
                    .then(|| format!("{} {} in database {}", name(), shown_key(key), command.db))
            }
            _ => None,
        }
    }
}

/// A reader of a track's commands between two times, or of a few more. `None` if the track has no snapshot yet.
fn reader(track: &Track, since_ms: u64, until_ms: u64) -> Option<(&Track, Cursor, Until)> {
    let mut snapshots = track.snapshots.iter();
    let snapshot = snapshots.rfind(|snapshot| snapshot.from_ms <= since_ms);
    let snapshot = snapshot.or(track.snapshots.first())?;
    let cursor = Cursor {
        place: snapshot.place,
        marked_ms: snapshot.from_ms.saturating_sub(INSTANT_MS),
    };
    let until = Until {
        instant_ms: until_ms,
        offset: track.end.offset,
    };
    Some((track, cursor, until))
}

/// Reads tracks, shows the progress, and ends at Ctrl-C.
pub(super) fn read_showing(
    doing: &str,
    log: &mut Log,
    readers: &mut [(&Track, Cursor, Until)],
    visit: impl FnMut(usize, &Command<'_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let places = readers.iter().map(|(_, cursor, _)| cursor.place);
    let first = places.map(|Place { segment, .. }| segment).min();
    let (first, head) = (first.unwrap_or(0), log.state.head);
    let mut progress = Progress::begin();
    read_together(log, readers, visit, |segment| {
        let done = || percent(segment - first, (head + 1).saturating_sub(first));
        progress.show(|| format!("{doing}: {} of the log", done()));
        waiting::go_on()
    })
}

/// Read all objects of an archive, and check them and the way they fit together.
#[derive(Args)]
#[command(after_help = format!("Example: eagledb archive verify s3://backups/shop\n{EXIT_CODES}"))]
pub struct Verify {
    #[command(flatten)]
    location: Location,
}

impl Verify {
    pub fn run(&self) -> Result<(), Failure> {
        let mut log = self.location.log()?;
        let state = log.state.clone();
        log.find_missing()?;
        for (name, snapshot) in state.catalogue.snapshots() {
            if let Err(fault) = check_snapshot(&log, snapshot) {
                waiting::go_on()?;
                log.lose_snapshot(name, fault.to_string());
            }
        }
        let mut misfit = None;
        // One pass ends at its first fault, so only then each segment is read by itself.
        if let Err(fault) = check_tracks(&mut log, &state.catalogue) {
            misfit = Some(fault.to_string());
            for number in state.catalogue.first_segment..=state.head {
                waiting::go_on()?;
                match (!log.state.losses.has_segment(number)).then(|| log.check(number)) {
                    Some(Ok(())) => {}
                    Some(Err(error)) if !is_loss(&error) => return Err(error.into()),
                    _ => misfit = None,
                }
            }
        }
        let faults: Vec<String> = faults(&mut log)?.into_iter().chain(misfit).collect();
        if !faults.is_empty() {
            faults.iter().for_each(|fault| say(fault));
            if let Err(nothing) = print_periods(&log) {
                say(&nothing.to_string());
            }
            let count = counted(faults.len() as u64, "fault");
            return fail(format!(
                "{} is DAMAGED or cannot be read: {count}",
                log.archive.store
            ));
        }
        say(&format!("{} is intact.", log.archive.store));
        print_periods(&log)
    }
}

fn check_snapshot(log: &Log, snapshot: &Snapshot) -> Result<(), Failure> {
    let (rdb, tally) = (log.archive.open_snapshot(snapshot)?, Tally::default());
    let place = log.archive.store.locate(&snapshot.name);
    let survey = || snapshot::survey(rdb, snapshot.bytes, &SlotSet::full(), io::sink(), &tally);
    let contents = waiting::showing(|| tally.checking(&place, snapshot.bytes), survey);
    match contents {
        Ok(contents) if contents.sha256 == snapshot.sha256 => Ok(()),
        Ok(_) => fail(format!("{place}: its SHA-256 differs from the catalogue")),
        Err(error) => fail(format!("{place}: {error}")),
    }
}

/// Reads each track from its first snapshot to its end.
fn check_tracks(log: &mut Log, catalogue: &Catalogue) -> Result<(), Failure> {
    let tracks = catalogue.tracks().flat_map(Track::versions);
    let mut readers: Vec<_> = tracks
        .filter_map(|track| reader(track, 0, u64::MAX))
        .collect();
    read_showing("Checking", log, &mut readers, |_, _| Ok(()))
}
