//! The archiver's main thread. It stores the recorder's segments one after the other. Beside it, one thread at a time deletes old
//! objects or looks for lost ones.

use super::choice::fork_text;
use super::run::{Archiver, Run};
use super::source::short_name;
use super::times::{Trouble, log, shown};
use crate::outcome::{Failure, fail, warn};
use crate::waiting::{self, POLL};
use eagle_archive::audit::Audit;
use eagle_archive::retention::Retention;
use eagle_archive::segment::{Segment, State};
use eagle_archive::timeline::BREAK_MS_MAX;
use eagle_base::clock::unix_ms;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

/// With so many bytes a segment is stored at once.
const SEGMENT_BYTES: usize = 8 << 20;
/// Without writes, the time between two segments is one part in so many of the time since the last write.
const IDLE_SHARE: u64 = 8;
/// The longest time between two searches for old objects.
const SWEEP_MS_MAX: u64 = 600_000;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The stored part of the archive.
#[derive(Clone, Default)]
pub(super) struct Status {
    /// The archive's short name, and its last segment.
    pub archive: u64,
    pub head: u64,
    /// The latest whole instant, and its timeline; 0 if there is none.
    pub latest_ms: u64,
    timeline: u32,
    /// Nothing was written from that instant until this one.
    pub idle_until_ms: u64,
    /// The first whole instant after each gap or fork.
    pub gap_ends: Vec<u64>,
    pub is_damaged: bool,
}

pub(super) struct Writer<'a> {
    archiver: &'a Archiver<'a>,
    stored: State,
    trouble: Trouble,
    /// When the last segment was made, and when there was last more to store than marks.
    taken_at: Instant,
    busy_at: Instant,
    swept_at: Instant,
}

fn ms_since(then: Instant) -> u64 {
    then.elapsed().as_millis() as u64
}

/// The time until the next segment, after so long without a write.
fn pause_ms(options: &Run, idle_ms: u64) -> u64 {
    (idle_ms / IDLE_SHARE)
        .min(options.idle_interval)
        .max(options.interval)
}

impl<'a> Writer<'a> {
    /// Stores a first segment, without waiting for the store. That shows whether it works.
    pub fn begin(archiver: &'a Archiver<'a>, stored: State) -> Result<Writer<'a>, Failure> {
        let now = Instant::now();
        let mut writer = Writer {
            archiver,
            stored,
            trouble: Trouble::default(),
            taken_at: now,
            busy_at: now,
            swept_at: now,
        };
        let archive = &archiver.archive;
        let segment = archiver.recorder.lock().take_segment();
        if let Some(mut segment) = segment {
            segment.header.next_ms = archiver.options.interval;
            let (number, sealed) = (segment.header.number, archive.seal(&segment)?);
            let append = || archive.append(number, &sealed);
            if !append().or_else(|error| {
                if writer.make_room() {
                    append()
                } else {
                    Err(error)
                }
            })? {
                return writer.taken();
            }
            if !archive.keeps_writers_apart(number, &sealed)? {
                return fail(format!(
                    "{} ignores conditional writes (If-None-Match), so it cannot keep two archivers apart. \
                     Google Cloud Storage is such a store",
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
    pub fn run<'s>(mut self, scope: &'s Scope<'s, '_>) -> Result<(), Failure>
    where
        'a: 's,
    {
        let archiver = self.archiver;
        let usual_ms = if archiver.archive.store.is_bucket() {
            300_000
        } else {
            30_000
        };
        let audit_ms = archiver.options.check_every.unwrap_or(usual_ms);
        let (audit, mut audited_at) = (Arc::new(Mutex::default()), None);
        let mut helper: Option<ScopedJoinHandle<'s, ()>> = None;
        let mut is_after_audit = false;
        loop {
            let is_last = waiting::is_interrupted();
            let is_free = helper.as_ref().is_none_or(|it| it.is_finished());
            let sweeps = is_free && self.is_sweep_due() && is_after_audit;
            if sweeps {
                self.with_retention(|retention| archiver.recorder.lock().trim(retention));
            }
            if is_last || sweeps || self.is_segment_due() {
                let open_segment = self.store_next(is_last)?;
                if sweeps {
                    (self.swept_at, is_after_audit) = (Instant::now(), false);
                    let catalogue = self.stored.catalogue.clone();
                    helper = Some(scope.spawn(move || {
                        if let Err(error) = archiver.archive.sweep(&catalogue, open_segment)
                            && !waiting::is_signalled()
                        {
                            warn(&format!("old objects are not deleted yet: {error}"));
                        }
                    }));
                }
            }
            if is_last {
                return Err(Failure::interrupted());
            }
            // Each sweep follows an audit, so that a lost snapshot does not replace an older one.
            let is_due = audited_at.is_none_or(|at| ms_since(at) >= audit_ms);
            if is_free && !sweeps && (is_due || self.is_sweep_due()) {
                (audited_at, is_after_audit) = (Some(Instant::now()), true);
                let (audit, stored) = (audit.clone(), self.stored.clone());
                helper = Some(
                    scope.spawn(move || look_for_losses(archiver, &mut audit.lock(), &stored)),
                );
            }
            std::thread::sleep(if self.is_pausing() { POLL } else { POLL / 5 });
        }
    }

    fn is_sweep_due(&self) -> bool {
        ms_since(self.swept_at) >= (self.archiver.options.keep / 4).clamp(1000, SWEEP_MS_MAX)
    }

    /// Whether a segment would be due if there were writes.
    fn is_pausing(&self) -> bool {
        ms_since(self.taken_at) >= self.archiver.options.interval
    }

    fn is_segment_due(&mut self) -> bool {
        let recorder = self.archiver.recorder.lock();
        // While sites are swapped, neither takes writes until the last ones are stored.
        let is_awaited = recorder.catalogue().is_standby && ms_since(self.taken_at) >= 1000;
        if !self.is_pausing() && !is_awaited {
            return recorder.pending_bytes() >= SEGMENT_BYTES;
        }
        let Some(idle_until_ms) = recorder.idle_until_ms() else {
            return true;
        };
        drop(recorder);
        self.archiver.status.lock().idle_until_ms = idle_until_ms;
        ms_since(self.taken_at) >= self.stored.next_ms
    }

    /// Stores all that is new. Returns the segment from which on snapshots may be missing from the stored catalogue.
    fn store_next(&mut self, is_last: bool) -> Result<u64, Failure> {
        let (archiver, options) = (self.archiver, self.archiver.options);
        let mut recorder = archiver.recorder.lock();
        self.taken_at = Instant::now();
        if recorder.idle_until_ms().is_none() {
            self.busy_at = self.taken_at;
        }
        let unfinished = archiver.snapshots.lock().values().min().copied();
        let open_segment = unfinished.unwrap_or(recorder.next_segment());
        let segment = recorder.take_segment();
        drop(recorder);
        if let Some(mut segment) = segment {
            if !is_last {
                segment.header.next_ms = pause_ms(options, ms_since(self.busy_at));
            }
            self.store(&segment)?;
        }
        Ok(open_segment)
    }

    fn with_retention<T>(&self, work: impl FnOnce(&Retention<'_>) -> T) -> T {
        let lost_snapshots = &self.archiver.damage.lock().snapshots.clone();
        work(&Retention {
            now_ms: self.archiver.steady_ms(),
            keep_ms: self.archiver.options.keep,
            lost_snapshots,
        })
    }

    /// A full store takes no catalogue, so this deletes old objects that the stored one still names. Returns whether there were any.
    fn make_room(&mut self) -> bool {
        self.swept_at = Instant::now();
        let (archive, stored) = (&self.archiver.archive, &self.stored);
        let kept = self.with_retention(|it| it.trimmed(&stored.catalogue, stored.catalogue_in));
        if kept == stored.catalogue {
            return false;
        }
        self.with_retention(|retention| self.archiver.recorder.lock().trim(retention));
        let (named, needed) = (stored.catalogue.snapshots(), kept.snapshots());
        let old = named.into_keys().filter(|name| !needed.contains_key(name));
        let deleted = archive
            .store
            .delete(&old.map(str::to_owned).collect::<Vec<_>>());
        deleted.and_then(|()| archive.sweep(&kept, 0)).is_ok()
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
                    if self.is_sweep_due() {
                        self.make_room();
                    }
                    std::thread::sleep(RETRY_PAUSE);
                }
            }
        }
        self.trouble.end(|| "The store works again.".to_owned());
        self.note_stored(segment);
        Ok(())
    }

    /// Finds the instants, the gaps and the forks that the segment has added.
    fn note_stored(&mut self, segment: &Segment) {
        let is_first = self.stored.writer != segment.header.writer;
        let known = self.stored.catalogue.current.number;
        self.stored.advance(&segment.header);
        let catalogue = &self.stored.catalogue;
        let mut status = self.archiver.status.lock().clone();
        let listed = status.timeline;
        for timeline in catalogue.timelines().filter(|it| it.number >= listed) {
            if timeline.number > known {
                warn(&format!(
                    "{} The earlier one can still be restored.",
                    fork_text(timeline)
                ));
            }
            let since_ms = if timeline.number == listed {
                status.latest_ms
            } else {
                0
            };
            for period in timeline.periods(since_ms) {
                let (start_ms, latest_ms) = (*period.start(), status.latest_ms);
                if latest_ms == 0 {
                    log(&format!("The archive begins at {}.", shown(start_ms)));
                } else if timeline.number != status.timeline {
                    log(&format!(
                        "Timeline {} can be restored from {}.",
                        timeline.number,
                        shown(start_ms)
                    ));
                    status.gap_ends.push(start_ms);
                } else if start_ms - latest_ms > BREAK_MS_MAX {
                    status.gap_ends.push(start_ms);
                    if !is_first {
                        let (from, to) = (shown(latest_ms), shown(start_ms));
                        warn(&format!("the archive has a GAP between {from} and {to}."));
                    }
                }
                (status.latest_ms, status.timeline) = (*period.end(), timeline.number);
            }
        }
        let kept_ms = unix_ms().saturating_sub(self.archiver.options.keep);
        status.gap_ends.retain(|end_ms| *end_ms > kept_ms);
        (status.archive, status.head) = (short_name(&self.stored), self.stored.head);
        status.idle_until_ms = status.latest_ms;
        let latest = catalogue
            .timeline(status.timeline)
            .and_then(|it| it.plan(status.latest_ms));
        let damage = self.archiver.damage.lock().clone();
        status.is_damaged =
            latest.is_some_and(|plan| plan.shares.iter().any(|it| damage.spoils(it.snapshot)));
        *self.archiver.status.lock() = status;
    }
}

impl Drop for Writer<'_> {
    /// The other threads end too, after a panic as well, and even if they wait for a silent node.
    fn drop(&mut self) {
        waiting::interrupt();
    }
}

fn look_for_losses(archiver: &Archiver<'_>, audit: &mut Audit, stored: &State) {
    match audit.run(&archiver.archive, stored, waiting::is_signalled) {
        Ok(Some(loss)) => {
            warn(&format!(
                "the archive is DAMAGED, and gets new snapshots: {loss}"
            ));
            archiver.damage.lock().clone_from(&audit.damage);
            archiver.status.lock().is_damaged = true;
            // The lost object may have had the catalogue.
            archiver.recorder.lock().edit();
        }
        Err(error) if !waiting::is_signalled() => {
            warn(&format!("the archive cannot be checked: {error}"))
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args, Command, FromArgMatches};

    /// Each snapshot counts as a write, and each sweep stores a segment.
    #[test]
    fn an_idle_week_takes_a_hundredth_of_the_objects_of_a_busy_one() {
        const WEEK_MS: u64 = 7 * 86_400_000;
        let matches = Run::augment_args(Command::new("run")).get_matches_from(["run", "place"]);
        let options = Run::from_arg_matches(&matches).unwrap();
        let next = |now_ms: &u64| {
            let due_ms = now_ms + pause_ms(&options, now_ms % options.snapshot_every);
            Some(due_ms.min((now_ms + 1).next_multiple_of(SWEEP_MS_MAX))).filter(|ms| *ms < WEEK_MS)
        };
        let segments = std::iter::successors(Some(0), next).count() as u64;
        assert!(segments <= WEEK_MS / options.interval / 100, "{segments}");
    }
}
