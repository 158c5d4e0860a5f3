//! The archiver's state: which node continues which track, and the bytes that are in no segment yet. It does no I/O.
//!
//! Its law: **an instant that a segment has made whole keeps its data**, until retention ends it. Such an instant is *listed*.
//!
//! | event | how listed instants are spared |
//! |---|---|
//! | A failover discards stored marks. | The track as it was stays as a branch. |
//! | The source has lost data or a shard, or a clock was set far back. | A new timeline begins. |
//! | A clock was set back a little. | Only marks later than all before them count, and a snapshot serves no instant marked before it. |
//! | A track is new, or was silent. | Its marks and claims count only for later instants. |

mod attach;
mod lost_slots;
mod rules;

pub use attach::{Attachment, Primary};

use crate::catalogue::{
    Absence, Branch, Catalogue, ClaimAt, End, Fork, History, Place, Rewind, Snapshot, Timeline,
    Track, Untimed, Values,
};
use crate::requests::{Found, Requests};
use crate::retention::Retention;
use crate::segment::{Header, Part, Segment, State};
use eagle_cluster::marks::{INSTANT_MS, Mark};
use std::collections::{BTreeMap, VecDeque};
use std::io;

/// After a clock was set back by up to this, no instant is added until it has caught up. That costs less than new snapshots.
const STEP_BACK_MS_MAX: u64 = 10_000;
/// At least one of so many segments has the catalogue.
const CATALOGUE_SEGMENTS: u64 = 600;
/// For so many marks of a track the offset is remembered: those of an hour.
const MARKS_KEPT: usize = 36_000;

/// How a new timeline relates to the one before it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Lineage {
    SameData,
    /// The source may lack writes that the archive has.
    OtherData,
}

/// The whole transactions at the start of some bytes of a stream.
pub struct Scanned {
    pub len: usize,
    /// The database that is selected behind them.
    pub db: u8,
    /// Each mark with its position among the bytes, and the selected database.
    marks: Vec<(usize, u8, Mark)>,
    has_commands: bool,
}

impl Scanned {
    pub fn of(bytes: &[u8], db: u8) -> io::Result<Scanned> {
        let mut scanned = Scanned {
            len: 0,
            db,
            marks: Vec::new(),
            has_commands: false,
        };
        let mut requests = Requests::new(db);
        while let Some((found, after)) = requests.next(&bytes[requests.consumed()..])? {
            scanned.has_commands |= matches!(found, Found::Command(..));
            if after.is_in_transaction {
                continue;
            }
            if let Found::Mark(mark) = found {
                scanned.marks.push((scanned.len, after.db, mark));
            }
            scanned.len = after.consumed;
            scanned.db = after.db;
        }
        Ok(scanned)
    }

    /// The latest instant among the marks.
    pub fn marked_ms(&self) -> Option<u64> {
        let time = |(.., mark): &(usize, u8, Mark)| match mark {
            Mark::Time(ms) => Some(*ms),
            _ => None,
        };
        self.marks.iter().filter_map(time).max()
    }
}

/// The part of a track that is only in memory.
#[derive(Default)]
struct Tail {
    /// The bytes before the track's end that are in no segment yet.
    pending: Vec<u8>,
    /// The offsets of the last marks, each with the latest instant up to there.
    marks: VecDeque<(u64, u64)>,
    /// The track's end in the segments so far.
    taken: End,
    /// This recorder has seen the track's node as a primary.
    is_witnessed: bool,
}

impl Tail {
    /// The latest instant among the marks before an offset; `None` if they are not remembered.
    fn marked_before(&self, offset: u64) -> Option<u64> {
        let remembered = self.marks.iter().rfind(|(at, _)| *at < offset);
        let taken = (self.taken.offset <= offset).then_some(self.taken.marked_ms);
        remembered.map(|(_, marked_ms)| *marked_ms).max(taken)
    }
}

pub struct Recorder {
    archive: String,
    catalogue: Catalogue,
    next_segment: u64,
    /// The last segment that has the catalogue; `None` if the catalogue has changed since.
    catalogue_in: Option<u64>,
    /// The tracks that have grown since then.
    ends: BTreeMap<u32, End>,
    tails: BTreeMap<u32, Tail>,
    writer: u64,
    /// The latest listed instant of the current timeline; 0 if there is none.
    listed_ms: u64,
    /// The instants after this one have all commands so far.
    written_ms: u64,
    /// The time, by the archiver's clock, at which bytes were last appended to any track.
    appended_ms: u64,
}

impl Recorder {
    /// Continues an archive, or begins one.
    pub fn new(state: Option<State>) -> Recorder {
        let next_segment = state.as_ref().map_or(0, |state| state.head + 1);
        let state = state.unwrap_or_else(|| State {
            archive: format!("{:032x}", rand::random::<u128>()),
            ..State::default()
        });
        let tail = |track: &Track| {
            (
                track.id,
                Tail {
                    taken: track.end,
                    ..Tail::default()
                },
            )
        };
        let current = &state.catalogue.current;
        Recorder {
            tails: current.tracks.iter().map(tail).collect(),
            writer: rand::random(),
            listed_ms: current.latest_ms().unwrap_or(0),
            written_ms: current
                .tracks
                .iter()
                .map(Track::reach_ms)
                .max()
                .unwrap_or(0),
            appended_ms: 0,
            archive: state.archive,
            catalogue: state.catalogue,
            next_segment,
            catalogue_in: None,
            ends: BTreeMap::new(),
        }
    }

    pub fn catalogue(&self) -> &Catalogue {
        &self.catalogue
    }

    /// The catalogue, for a change that the next segment will store.
    pub fn edit(&mut self) -> &mut Catalogue {
        self.catalogue_in = None;
        &mut self.catalogue
    }

    pub fn next_segment(&self) -> u64 {
        self.next_segment
    }

    pub fn pending_bytes(&self) -> usize {
        self.tails.values().map(|tail| tail.pending.len()).sum()
    }

    /// The track, if this node continues it under this replication ID.
    pub fn track_of(&self, id: u32, node: &str, history: &str) -> Option<&Track> {
        self.catalogue.track(id).filter(|track| {
            let is_current = track.histories.last().is_some_and(|it| it.id == history);
            track.node == node && is_current && !track.is_broken
        })
    }

    /// If the segments so far have all writes: the latest instant for which that is known. The next segment would only add marks.
    pub fn idle_until_ms(&self) -> Option<u64> {
        if self.catalogue_in.is_none() || self.listed_ms <= self.written_ms {
            return None;
        }
        Some(self.whole_ms())
    }

    /// The latest whole instant, with the bytes that are in no segment yet.
    fn whole_ms(&self) -> u64 {
        let later = (self.catalogue.current).last_plan(self.listed_ms..=u64::MAX, |_| true);
        later.map_or(self.listed_ms, |plan| plan.instant_ms)
    }

    /// Ends all tracks, and begins a new timeline.
    pub fn fork(&mut self, lineage: Lineage, cause: String, now_ms: u64) {
        (self.listed_ms, self.written_ms) = (0, 0);
        let catalogue = self.edit();
        let number = catalogue.current.number + 1;
        let next = Timeline {
            number,
            continues: match lineage {
                Lineage::SameData => catalogue.current.continues,
                Lineage::OtherData => number,
            },
            fork: Some(Fork {
                at_ms: now_ms,
                cause,
            }),
            ..Timeline::default()
        };
        let mut ended = std::mem::replace(&mut catalogue.current, next);
        for track in &mut ended.tracks {
            track.is_broken = true;
        }
        catalogue.earlier.push(ended);
    }

    /// The segments up to `last` were written, but are lost. Their instants must not be listed again with other data.
    pub fn skip_lost_segments(&mut self, last: u64, now_ms: u64) {
        self.next_segment = self.next_segment.max(last + 1);
        let cause = "the archive had lost its last segments".to_owned();
        self.fork(Lineage::SameData, cause, now_ms);
    }

    /// Begins a track at the head of a primary's stream.
    fn begin_track(&mut self, primary: &Primary<'_>, now_ms: u64) -> u32 {
        let offset = primary.head;
        let first_segment = self.next_segment;
        let catalogue = self.edit();
        catalogue.tracks_begun += 1;
        let present = primary.histories.first().map(|(id, _)| History {
            id: id.clone(),
            offset,
        });
        catalogue.current.tracks.push(Track {
            id: catalogue.tracks_begun,
            node: primary.node.to_owned(),
            shard: primary.shard.to_owned(),
            epoch: primary.epoch.unwrap_or(0),
            began_ms: now_ms,
            first_segment,
            histories: present.into_iter().collect(),
            end: End {
                offset,
                ..End::default()
            },
            ..Track::default()
        });
        let id = catalogue.tracks_begun;
        let tail = self.tails.entry(id).or_default();
        (tail.taken.offset, tail.is_witnessed) = (offset, true);
        id
    }

    /// The track's next bytes cannot be had any more.
    pub fn break_off(&mut self, id: u32) {
        if let Some(track) = self.edit().current.track_mut(id) {
            track.is_broken = true;
        }
    }

    /// Adds the scanned bytes at a track's end. If they show that a clock was set far back, a new timeline begins behind them.
    pub fn append(&mut self, id: u32, bytes: &[u8], scanned: Scanned, now_ms: u64) {
        self.appended_ms = now_ms;
        let former_ms = self.former_ms(id);
        let Some(track) = self
            .catalogue
            .current
            .track_mut(id)
            .filter(|_| scanned.len > 0)
        else {
            return;
        };
        let tail = self.tails.entry(id).or_default();
        let (start, listed_ms) = (track.end.offset, self.listed_ms);
        let mut is_changed = note_absence(track, listed_ms);
        let mut step_back_ms = 0;
        for (position, db, mark) in scanned.marks {
            let place = Place {
                segment: self.next_segment,
                offset: start + position as u64,
                db,
            };
            step_back_ms = step_back_ms.max(match &mark {
                Mark::Time(ms) => track.reach_ms().saturating_sub(*ms),
                // The clock may have been set back during a gap.
                Mark::Claim(claim)
                    if track.claims.is_empty()
                        && !claim.owned.is_empty()
                        && track.end.marked_ms > 0 =>
                {
                    former_ms.saturating_sub(track.end.marked_ms)
                }
                _ => 0,
            });
            if (track.unseen_until.take_if(|end| *end <= place.offset)).is_some() {
                note_mark(track, place, Mark::Untimed, listed_ms);
                is_changed = true;
            }
            is_changed |= note_mark(track, place, mark, listed_ms);
            if tail.marks.len() == MARKS_KEPT {
                tail.marks.pop_front();
            }
            tail.marks.push_back((place.offset, track.end.marked_ms));
        }
        tail.pending.extend_from_slice(&bytes[..scanned.len]);
        track.end.offset += scanned.len as u64;
        track.end.db = scanned.db;
        self.ends.insert(id, track.end);
        if scanned.has_commands {
            self.written_ms = self.written_ms.max(track.reach_ms()).max(listed_ms);
        }
        if is_changed {
            self.catalogue_in = None;
        }
        if step_back_ms > STEP_BACK_MS_MAX {
            let cause = format!(
                "the clock of {} went back by {} s",
                track.node,
                step_back_ms / 1000
            );
            self.fork(Lineage::SameData, cause, now_ms);
        }
    }

    /// For a track without a claim yet: the latest instant that is listed, or that its shard has marked in this timeline.
    fn former_ms(&self, id: u32) -> u64 {
        let Some(new) = self.catalogue.track(id).filter(|it| it.claims.is_empty()) else {
            return 0;
        };
        let tracks = self.catalogue.current.tracks.iter();
        tracks
            .filter(|it| it.shard == new.shard)
            .map(Track::reach_ms)
            .fold(self.listed_ms, u64::max)
    }

    /// Makes a track go on from `offset`, if it has come further. Returns the number of discarded bytes.
    fn rewind(&mut self, id: u32, offset: u64) -> u64 {
        let Some(track) = self.catalogue.current.track_mut(id) else {
            return 0;
        };
        self.catalogue_in = None;
        let tail = self.tails.entry(id).or_default();
        let marked_ms = tail.marked_before(offset).unwrap_or(0);
        if marked_ms < tail.taken.marked_ms {
            let stored = Track {
                end: tail.taken,
                branches: Vec::new(),
                ..track.clone()
            };
            track.branches.push(Branch {
                after_ms: marked_ms,
                track: stored,
            });
        }
        // A snapshot can be ahead of the track's end.
        track.snapshots.retain(|it| it.place.offset <= offset);
        let discarded = track.end.offset.saturating_sub(offset);
        if discarded == 0 {
            return 0;
        }
        let kept = (tail.pending.len() as u64).saturating_sub(discarded);
        tail.pending.truncate(kept as usize);
        tail.marks.retain(|(at, _)| *at < offset);
        track.claims.retain(|claim| claim.place.offset < offset);
        track.untimed.retain(|span| span.offset < offset);
        track.rewinds.push(Rewind {
            segment: self.next_segment,
            offset,
        });
        (track.end.offset, track.end.marked_ms) = (offset, marked_ms);
        if offset < tail.taken.offset {
            tail.taken = track.end;
        }
        // The mark that ended the last span may be among the discarded.
        if let Some(span) = track.untimed.last_mut() {
            span.until_ms.take_if(|ms| *ms > marked_ms);
        }
        self.written_ms = self.written_ms.max(track.reach_ms());
        discarded
    }

    /// Adds a stored snapshot that was taken under this replication ID. Returns false if the track's stream does not pass it.
    pub fn add_snapshot(&mut self, id: u32, history: &str, mut snapshot: Snapshot) -> bool {
        let Some(track) = self.catalogue.current.track_mut(id) else {
            return false;
        };
        let offset = snapshot.place.offset;
        let position = track.histories.iter().position(|it| it.id == history);
        let is_passed = position.is_some_and(|at| {
            let next = track.histories.get(at + 1);
            track.histories[at].offset <= offset && next.is_none_or(|next| offset <= next.offset)
        });
        if !is_passed {
            return false;
        }
        // A failover may have cut back (*rewound*) the recorded stream while the snapshot request was waiting. The commands that follow the
        // snapshot then begin in the segment of that rewind, and not in an earlier one.
        let passed = track.rewinds.iter().filter(|it| it.offset < offset);
        snapshot.place.segment =
            (passed.map(|it| it.segment)).fold(snapshot.place.segment, u64::max);
        let marked_ms = self.tails.entry(id).or_default().marked_before(offset);
        let after_ms = match track.snapshots.is_empty() {
            true => self.listed_ms,
            // After a rewind, the marks before the fork may not be known.
            false => track
                .branches
                .iter()
                .map(|it| it.track.end.marked_ms)
                .max()
                .unwrap_or(0),
        };
        let after_ms = after_ms.max(marked_ms.unwrap_or(track.end.marked_ms));
        snapshot.from_ms = snapshot.from_ms.max(after_ms.saturating_add(INSTANT_MS));
        track.snapshots.push(snapshot);
        self.catalogue_in = None;
        true
    }

    /// Records users or settings, unless they are as before. `list` chooses which.
    pub fn note_values(&mut self, list: fn(&mut Catalogue) -> &mut Vec<Values>, values: Values) {
        let last = list(&mut self.catalogue).last();
        if last.is_none_or(|last| last.by_name != values.by_name) {
            list(self.edit()).push(values);
        }
    }

    /// Forgets all that no kept instant needs.
    pub fn trim(&mut self, retention: &Retention<'_>) {
        self.fork_at_lost_slots();
        let trimmed = retention.trimmed(&self.catalogue, self.next_segment);
        if trimmed != self.catalogue {
            *self.edit() = trimmed;
        }
        let catalogue = &self.catalogue;
        self.tails.retain(|id, _| catalogue.track(*id).is_some());
    }

    /// The next segment; `None` if nothing is new. It must be stored before the one after it.
    pub fn take_segment(&mut self) -> Option<Segment> {
        if self.catalogue_in.is_some() && self.pending_bytes() == 0 {
            return None;
        }
        self.fork_at_lost_slots();
        let number = self.next_segment;
        self.next_segment += 1;
        self.catalogue_in
            .take_if(|last| number - *last >= CATALOGUE_SEGMENTS);
        self.listed_ms = self.whole_ms();
        let mut header = Header {
            archive: self.archive.clone(),
            number,
            writer: self.writer,
            ..Header::default()
        };
        if self.catalogue_in.is_none() {
            header.catalogue = Some(self.catalogue.clone());
            self.ends.clear();
        }
        header.catalogue_in = *self.catalogue_in.get_or_insert(number);
        header.ends = self.ends.clone();
        let mut bytes = Vec::with_capacity(self.pending_bytes());
        for track in self.catalogue.tracks() {
            let Some(tail) = self.tails.get_mut(&track.id) else {
                continue;
            };
            rules::check(track, tail);
            tail.taken = track.end;
            let pending = std::mem::take(&mut tail.pending);
            if !pending.is_empty() {
                header.parts.push(Part {
                    track: track.id,
                    offset: track.end.offset - pending.len() as u64,
                    bytes: pending.len(),
                });
                bytes.extend_from_slice(&pending);
            }
        }
        Some(Segment { header, bytes })
    }
}

/// Keeps a track that has slots out of the instants that were listed without it. Returns whether there are new ones.
fn note_absence(track: &mut Track, listed_ms: u64) -> bool {
    let after_ms = track.reach_ms();
    let noted_ms = track.absences.last().map_or(0, |it| it.until_ms);
    if after_ms.max(noted_ms) >= listed_ms {
        return false;
    }
    let claim = track.last_claim();
    let has_slots = !claim.owned.is_empty() || claim.has_open_slots();
    if has_slots {
        track.absences.push(Absence {
            after_ms,
            until_ms: listed_ms,
        });
    }
    has_slots
}

/// Returns whether the mark has changed more than the track's end.
fn note_mark(track: &mut Track, place: Place, mark: Mark, listed_ms: u64) -> bool {
    let after_ms = track.end.marked_ms;
    let open_span = track.untimed.last_mut();
    match (mark, open_span.filter(|span| span.until_ms.is_none())) {
        (Mark::Time(ms), open_span) => {
            track.end.marked_ms = after_ms.max(ms);
            let mut is_changed = false;
            for snapshot in &mut track.snapshots {
                if place.offset < snapshot.place.offset && snapshot.from_ms <= ms {
                    snapshot.from_ms = ms.saturating_add(INSTANT_MS);
                    is_changed = true;
                }
            }
            let Some(span) = open_span else {
                return is_changed;
            };
            span.until_ms = Some(track.end.marked_ms);
        }
        (Mark::Claim(claim), _) => {
            track.epoch = claim.epoch;
            let last_ms = track.claims.last().map_or(0, |last| last.after_ms);
            track.claims.push(ClaimAt {
                place,
                after_ms: after_ms.max(listed_ms).max(last_ms),
                text: claim.to_string(),
            });
        }
        (Mark::Untimed, Some(_)) => return false,
        (Mark::Untimed, None) => track.untimed.push(Untimed {
            offset: place.offset,
            after_ms,
            until_ms: None,
        }),
    }
    true
}
