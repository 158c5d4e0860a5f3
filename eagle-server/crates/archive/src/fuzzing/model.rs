//! Two shards, an archiver and a store, with all that may happen to them. The real recorder and readers run in between.
//!
//! - An instant that was once listed restores to the same data. It may fail only after retention has ended it, or an object was lost.
//! - Retention ends no instant that is younger than the time to keep.
//! - Each shard's data in an instant are data that the shard has had.
//! - Once all is calm, the latest instant has the present data.

use super::shard::Shard;
use crate::audit::Audit;
use crate::catalogue::{Catalogue, Place, Snapshot, Timeline};
use crate::cursor::{Command, Cursor, Until, read_together};
use crate::log::{Archive, Log, segment_name, snapshot_name};
use crate::recorder::{Attachment, Primary, Recorder, Scanned};
use crate::retention::Retention;
use crate::segment::State;
use crate::store::memory::Memory;
use eagle_cluster::marks::{Claim, INSTANT_MS};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

const EVENTS_MAX: usize = 300;
const BEGIN_MS: u64 = 100_000_000;

/// The number of slots and the data of each shard, by its name.
type Data = BTreeMap<String, (usize, String)>;

/// A timeline, its beginning, and an instant.
type Point = (u32, u64, u64);

/// The archiver's work on one shard.
#[derive(Default)]
struct Source {
    track: u32,
    is_replaced: bool,
    /// A snapshot on its way, with its track and its replication ID.
    snapshot: Option<(u32, String, Snapshot)>,
}

pub(super) struct Model {
    pub memory: Memory,
    pub archive: Archive,
    shards: [Shard; 2],
    /// An earlier copy of the cluster.
    copy: [Shard; 2],
    sources: [Source; 2],
    recorder: Recorder,
    audit: Audit,
    stored: State,
    now_ms: u64,
    /// It gives names and epochs.
    counter: u64,
    /// Without those that retention has ended.
    listed: BTreeMap<Point, Data>,
    had: BTreeSet<String>,
    has_lost_objects: bool,
}

impl Model {
    pub fn new() -> Model {
        let memory = Memory::default();
        let shards = [("a", "1 owned=0-99"), ("b", "2 owned=100-16383")].map(|(name, claim)| {
            let mut shard = Shard::default();
            (shard.name, shard.node, shard.clock_ms) = (name.to_owned(), name.to_owned(), BEGIN_MS);
            shard.claim =
                Claim::parse(&format!("{claim} arriving= migrating= importing=")).expect("a claim");
            shard.restart(name.to_owned(), 0);
            shard
        });
        let mut model = Model {
            archive: Archive {
                store: memory.store(),
                key: None,
            },
            memory,
            copy: shards.clone(),
            shards,
            sources: Default::default(),
            recorder: Recorder::new(None),
            audit: Audit::default(),
            stored: State::default(),
            now_ms: BEGIN_MS,
            counter: 2,
            listed: BTreeMap::new(),
            had: BTreeSet::from([String::new()]),
            has_lost_objects: false,
        };
        model.round();
        model
    }

    pub fn run(&mut self, input: &[u8]) {
        // In half of the runs no object is lost, so that no failure has an excuse.
        let loses_objects = input.first().is_some_and(|first| *first >= 128);
        for [event, detail] in input.as_chunks().0.iter().take(EVENTS_MAX) {
            self.counter += 1;
            self.now_ms += 1;
            let (index, amount) = (usize::from(detail % 2), usize::from(detail / 2));
            match event % 64 {
                0..=13 => self.round(),
                14..=17 => self.pass(1 + amount as u64 % 9),
                18..=23 => self.poll(index),
                24..=26 => self.store(),
                27..=29 => self.begin_snapshot(index),
                30 => self.recorder.break_off(self.sources[index].track),
                31 | 32 => self.restart_archiver(),
                33 => self.retain(amount as u64 * 50),
                34 if loses_objects => self.lose_object(amount, index == 0),
                35 if loses_objects => self.roll_back(amount as u64 % 4),
                event => self.change_shard(event, index, amount),
            }
        }
    }

    fn change_shard(&mut self, event: u8, index: usize, amount: usize) {
        let (shard, name) = (&mut self.shards[index], format!("{},", self.counter));
        match event {
            36..=39 => {
                // A failover.
                (shard.node, shard.claim.epoch) = (name.clone(), self.counter);
                shard.restart(name, amount % 8);
            }
            40 => shard.restart(name, 0),
            // An old copy, or no data at all.
            41 if amount < 80 => shard.restart(name, amount % 10),
            41 => {
                shard.histories.clear();
                shard.restart(name, usize::MAX);
            }
            42 if amount < 64 => self.copy.clone_from(&self.shards),
            42 => {
                for (shard, copy) in self.shards.iter_mut().zip(&self.copy) {
                    let clock_ms = shard.clock_ms;
                    shard.clone_from(copy);
                    shard.clock_ms = clock_ms;
                    shard.restart(format!("{name}{}", shard.name), 0);
                }
            }
            43 | 44 => shard.clock_ms = shard.clock_ms + amount as u64 % 11 * 100 - 500,
            45 => {
                for shard in &mut self.shards {
                    shard.clock_ms = shard
                        .clock_ms
                        .saturating_add_signed([-20_000, -800, 900, 20_000][amount % 4]);
                }
            }
            46 => {
                // A slot moves here.
                shard.claim.owned.insert(0);
                shard.claim.epoch = self.counter;
                self.shards[1 - index].claim.owned.remove(0);
            }
            _ => {
                shard.write(&name);
                self.had.insert(shard.data.clone());
            }
        }
    }

    fn pass(&mut self, instants: u64) {
        self.now_ms += instants * INSTANT_MS;
        for shard in &mut self.shards {
            shard.clock_ms += instants * INSTANT_MS;
        }
    }

    fn round(&mut self) {
        self.pass(2);
        self.poll(0);
        self.poll(1);
        self.store();
    }

    fn poll(&mut self, index: usize) {
        let (shard, source) = (&mut self.shards[index], &mut self.sources[index]);
        if let Some((track, history, snapshot)) = source.snapshot.take() {
            self.recorder.add_snapshot(track, &history, snapshot);
        }
        if self
            .recorder
            .track_of(source.track, &shard.node, &shard.histories[0].0)
            .is_none()
        {
            shard.repeat_marks();
            let primary = Primary {
                node: &shard.node,
                shard: &shard.name,
                epoch: Some(shard.claim.epoch),
                slots: &shard.claim.owned,
                histories: &shard.histories[..shard.histories.len().min(3)],
                repaired: &[],
                head: shard.head(),
                has_outlasted_successor: std::mem::take(&mut source.is_replaced),
            };
            source.track = match self.recorder.attach(&primary, self.now_ms) {
                Attachment::Begins { track } | Attachment::Continues { track, .. } => track,
                Attachment::IsReplaced { .. } => {
                    source.is_replaced = true;
                    return;
                }
            };
        }
        shard.mark();
        let track = self
            .recorder
            .catalogue()
            .track(source.track)
            .expect("it is attached");
        let lacks_snapshot = track.snapshots.is_empty() || self.audit.damage.affects(track);
        let bytes = &shard.stream[track.end.offset as usize..];
        let scanned = Scanned::of(bytes, 0).expect("a track ends between two requests");
        self.recorder
            .append(source.track, bytes, scanned, self.now_ms);
        if lacks_snapshot {
            self.begin_snapshot(index);
        }
    }

    fn begin_snapshot(&mut self, index: usize) {
        let (shard, source) = (&self.shards[index], &mut self.sources[index]);
        let segment = self.recorder.next_segment();
        let name = snapshot_name(segment, source.track);
        let write = || {
            let mut object = self.archive.begin_snapshot(&name)?;
            object.write_all(shard.data.as_bytes())?;
            object.finish()?.finish()
        };
        write().expect("memory takes it");
        let snapshot = Snapshot {
            name,
            place: Place {
                segment,
                offset: shard.head(),
                db: 0,
            },
            from_ms: shard.clock_ms + INSTANT_MS,
            bytes: 0,
            sha256: String::new(),
            is_lost: false,
        };
        source.snapshot = Some((source.track, shard.histories[0].0.clone(), snapshot));
    }

    /// Stores a segment, and remembers the data of some instants that it lists.
    fn store(&mut self) {
        let Some(segment) = self.recorder.take_segment() else {
            return;
        };
        let sealed = self.archive.seal(&segment).expect("it can be sealed");
        assert!(
            self.archive
                .append(segment.header.number, &sealed)
                .expect("memory takes it")
        );
        self.stored.advance(&segment.header);
        assert_eq!(&self.stored.catalogue, self.recorder.catalogue());
        if self
            .audit
            .run(&self.archive, &self.stored, || false)
            .expect("memory can be read")
            .is_some()
        {
            assert!(self.has_lost_objects);
            self.recorder.edit();
        }
        let Some(mut log) = self.log() else {
            return;
        };
        let state = log.state.clone();
        let timeline = &state.catalogue.current;
        let last = timeline.latest_ms().map(|ms| [ms - INSTANT_MS, ms]);
        for instant_ms in last
            .into_iter()
            .flatten()
            .filter(|ms| timeline.plan(*ms).is_some())
        {
            self.check(&mut log, (timeline.number, began_ms(timeline), instant_ms));
        }
    }

    fn log(&self) -> Option<Log> {
        let log = Log::open(self.archive.clone());
        assert!(log.is_ok() || self.has_lost_objects);
        log.ok()
    }

    fn check(&mut self, log: &mut Log, point: Point) {
        match restore(log, point.0, point.2) {
            Ok(data) => {
                assert!(
                    data.values().all(|(_, data)| self.had.contains(data)),
                    "{point:?}: {data:?}"
                );
                assert_eq!(
                    self.listed.entry(point).or_insert_with(|| data.clone()),
                    &data,
                    "{point:?}"
                );
            }
            Err(error) => assert!(self.has_lost_objects, "{point:?}: {error}"),
        }
    }

    fn check_all(&mut self) {
        let Some(mut log) = self.log() else {
            return;
        };
        for point in Vec::from_iter(self.listed.keys().copied()) {
            // The number of a lost timeline may have been given to another.
            if !self.has_lost_objects || is_kept(&log.state.catalogue, point) {
                self.check(&mut log, point);
            }
        }
    }

    fn restart_archiver(&mut self) {
        // An archiver does not start on an archive of which nothing can be read.
        let Ok(Some(state)) = self.archive.state() else {
            return;
        };
        let is_cut = state.head < self.stored.head;
        (self.recorder, self.audit) = (Recorder::new(Some(state)), Audit::default());
        self.sources = Default::default();
        if is_cut {
            self.recorder
                .skip_lost_segments(self.stored.head, self.now_ms);
        }
        self.store();
    }

    fn retain(&mut self, keep_ms: u64) {
        self.check_all();
        let (now_ms, lost_snapshots) = (self.now_ms, &self.audit.damage.snapshots);
        let before = self.recorder.catalogue().clone();
        self.recorder.trim(&Retention {
            now_ms,
            keep_ms,
            lost_snapshots,
        });
        let after = self.recorder.catalogue();
        self.listed.retain(|&point, _| {
            let is_ended = is_kept(&before, point) && !is_kept(after, point);
            assert!(
                !is_ended || age_ms(&before, point, now_ms) > keep_ms,
                "{point:?}"
            );
            !is_ended
        });
        let unfinished = self
            .sources
            .iter()
            .filter_map(|it| Some(it.snapshot.as_ref()?.2.place.segment));
        let open_segment = unfinished.fold(self.recorder.next_segment(), u64::min);
        self.store();
        self.archive
            .sweep(&self.stored.catalogue, open_segment)
            .expect("memory can be swept");
    }

    fn lose_object(&mut self, index: usize, is_cut: bool) {
        self.has_lost_objects = true;
        let mut objects = self.memory.objects();
        if let Some(name) = objects.keys().cycle().nth(index).cloned()
            && let Some(bytes) = objects.remove(&name).filter(|_| is_cut)
        {
            objects.insert(name, bytes[..bytes.len() / 2].to_vec());
        }
    }

    fn roll_back(&mut self, segments: u64) {
        self.has_lost_objects = true;
        for number in self.stored.head.saturating_sub(segments)..=self.stored.head {
            self.memory.objects().remove(&segment_name(number));
        }
        if segments.is_multiple_of(2) {
            self.restart_archiver();
        }
    }

    pub fn end(&mut self) {
        for _ in 0..8 {
            self.pass(2000);
            self.round();
        }
        self.check_all();
        let mut log = self.log().expect("the archive has healed");
        let current = &self.stored.catalogue.current;
        let latest = restore(
            &mut log,
            current.number,
            current.latest_ms().expect("an instant"),
        );
        let present = self
            .shards
            .iter()
            .map(|it| (it.name.clone(), (it.claim.owned.len(), it.data.clone())));
        assert_eq!(latest.expect("the latest instant"), present.collect());
    }
}

fn began_ms(timeline: &Timeline) -> u64 {
    timeline.fork.as_ref().map_or(0, |fork| fork.at_ms)
}

fn is_kept(catalogue: &Catalogue, (number, fork_ms, instant_ms): Point) -> bool {
    let timeline = catalogue.timeline(number);
    timeline.is_some_and(|it| it.kept_from_ms <= instant_ms && began_ms(it) == fork_ms)
}

/// The time from an instant to the last one of its timeline, plus the time since that timeline ended.
fn age_ms(catalogue: &Catalogue, (number, _, instant_ms): Point, now_ms: u64) -> u64 {
    let last_ms = catalogue.timeline(number).and_then(Timeline::latest_ms);
    let next = catalogue.timelines().find(|it| it.number > number);
    last_ms.unwrap_or(0).saturating_sub(instant_ms) + next.map_or(0, |it| now_ms - began_ms(it))
}

/// As `eagledb restore` does, it plans again after each lost object.
pub(super) fn restore(log: &mut Log, timeline: u32, instant_ms: u64) -> io::Result<Data> {
    let state = log.state.clone();
    let plan = state
        .catalogue
        .timeline(timeline)
        .and_then(|it| it.plan(instant_ms));
    let mut all = Data::new();
    for share in plan
        .ok_or_else(|| io::Error::other("it is not whole"))?
        .shares
    {
        let mut data = match log
            .archive
            .open_snapshot(share.snapshot)
            .and_then(io::read_to_string)
        {
            Ok(data) => data,
            Err(error) => {
                log.lose_snapshot(&share.snapshot.name, error.to_string());
                return restore(log, timeline, instant_ms);
            }
        };
        let mut readers = [(
            share.track,
            Cursor::at(share.snapshot.place),
            Until::instant(instant_ms),
        )];
        let visit = |_, command: &Command<'_>| {
            data += &String::from_utf8_lossy(command.words.arg(0).unwrap_or_default());
            Ok::<(), io::Error>(())
        };
        read_together(log, &mut readers, visit, |_| Ok(()))?;
        all.insert(share.track.shard.clone(), (share.slots.len(), data));
    }
    Ok(all)
}
