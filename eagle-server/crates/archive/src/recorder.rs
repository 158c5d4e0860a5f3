//! The archiver's state: which node continues which track, and the bytes that are in no segment yet. It does no I/O.
//!
//! A primary tells its replication IDs, each with the offset at which it ended. If a track has one of these IDs, the two streams are
//! the same up to the earlier of their ends, the *fork*:
//!
//! | the primary | the fork is | result |
//! |---|---|---|
//! | is the track's node | at or behind the track's end | It continues the track. |
//! | is the track's node | earlier | It has lost data, and begins a new track. The lost writes can still be restored. |
//! | has replaced that node | anywhere | It continues the track. Bytes behind the fork were discarded by the failover. |
//! | was replaced by that node | anywhere | It gets no track. |

use crate::catalogue::{
    Catalogue, ClaimAt, End, History, Place, Rewind, Snapshot, Track, Untimed, Values,
};
use crate::requests::{Found, Requests};
use crate::segment::{Header, Part, Segment, State};
use eagle_cluster::marks::Mark;
use std::collections::{BTreeMap, VecDeque};
use std::io;

/// For so many marks of a track the offset is remembered: those of an hour.
const MARKS_KEPT: usize = 36_000;

/// A primary, as it has just described itself.
pub struct Primary<'p> {
    pub node: &'p str,
    /// The ID of its shard; empty outside a cluster.
    pub shard: &'p str,
    /// Its config epoch; `None` outside a cluster, where the caller has chosen the server to follow.
    pub epoch: Option<u64>,
    pub has_slots: bool,
    /// Its replication IDs with their ends, the present one first.
    pub histories: &'p [(String, u64)],
}

#[derive(Debug, PartialEq, Eq)]
pub enum Attachment {
    /// The primary continues this track. So many of its bytes were discarded.
    Continues {
        track: u32,
        discarded: u64,
    },
    NeedsTrack,
    IsReplaced,
}

/// The whole transactions at the start of some bytes of a stream.
pub struct Scanned {
    pub len: usize,
    /// The database that is selected behind them.
    pub db: u8,
    /// Each mark with its position among the bytes, and the selected database.
    marks: Vec<(usize, u8, Mark)>,
}

impl Scanned {
    pub fn of(bytes: &[u8], db: u8) -> io::Result<Scanned> {
        let mut scanned = Scanned {
            len: 0,
            db,
            marks: Vec::new(),
        };
        let mut requests = Requests::new(db);
        while let Some((found, after)) = requests.next(&bytes[requests.consumed()..])? {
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
}

impl Recorder {
    /// Continues an archive, or begins one.
    pub fn new(state: Option<State>) -> Recorder {
        let next_segment = state.as_ref().map_or(0, |state| state.head + 1);
        let state = state.unwrap_or_else(|| State {
            archive: format!("{:032x}", rand::random::<u128>()),
            ..State::default()
        });
        Recorder {
            archive: state.archive,
            catalogue: state.catalogue,
            next_segment,
            catalogue_in: None,
            ends: BTreeMap::new(),
            tails: BTreeMap::new(),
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

    /// Finds the track that a primary continues.
    pub fn attach(&mut self, primary: &Primary<'_>) -> Attachment {
        let related = |track: &Track| Some((track.id, Fork::of(track, primary.histories)?));
        // A replica that has left its shard remembers the replication ID, but has not taken the primary's place.
        let is_near = |track: &&Track| track.node == primary.node || track.shard == primary.shard;
        let tracks = self.catalogue.tracks.iter().filter(is_near);
        let related: Vec<(u32, Fork)> = tracks.filter_map(related).collect();
        let Some(latest) = related.last().and_then(|(id, _)| self.catalogue.track(*id)) else {
            return Attachment::NeedsTrack;
        };
        let is_failover = latest.node != primary.node;
        if is_failover && !primary.has_slots {
            return Attachment::NeedsTrack;
        }
        if is_failover && primary.epoch.is_some_and(|epoch| epoch <= latest.epoch) {
            return Attachment::IsReplaced;
        }
        let mut discarded = 0;
        if is_failover {
            for (id, fork) in &related {
                discarded += self.rewind(*id, fork.offset);
            }
        }
        let goes_on = |(id, fork): &&(u32, Fork)| {
            let track = self.catalogue.track(*id);
            track.is_some_and(|track| !track.is_broken && track.end.offset <= fork.offset)
        };
        let Some((id, fork)) = related.iter().rfind(goes_on) else {
            return Attachment::NeedsTrack;
        };
        if let Some(track) = self.edit().track_mut(*id) {
            fork.lead_on(track, primary);
        }
        Attachment::Continues {
            track: *id,
            discarded,
        }
    }

    /// Begins a track at the head of a primary's stream.
    pub fn begin_track(&mut self, primary: &Primary<'_>, offset: u64, now_ms: u64) -> u32 {
        let first_segment = self.next_segment;
        let catalogue = self.edit();
        catalogue.tracks_begun += 1;
        let present = primary.histories.first().map(|(id, _)| History {
            id: id.clone(),
            offset,
        });
        catalogue.tracks.push(Track {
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
        catalogue.tracks_begun
    }

    /// The track's next bytes cannot be had any more.
    pub fn break_off(&mut self, id: u32) {
        if let Some(track) = self.edit().track_mut(id) {
            track.is_broken = true;
        }
    }

    /// Adds the scanned bytes at a track's end.
    pub fn append(&mut self, id: u32, bytes: &[u8], scanned: Scanned) {
        let Some(track) = self.catalogue.track_mut(id).filter(|_| scanned.len > 0) else {
            return;
        };
        let tail = self.tails.entry(id).or_default();
        let start = track.end.offset;
        for (position, db, mark) in scanned.marks {
            let place = Place {
                segment: self.next_segment,
                offset: start + position as u64,
                db,
            };
            let was_unseen = track.unseen_until.take_if(|end| *end <= place.offset);
            if was_unseen.is_some() {
                note_mark(track, place, Mark::Untimed);
            }
            if note_mark(track, place, mark) || was_unseen.is_some() {
                self.catalogue_in = None;
            }
            if tail.marks.len() == MARKS_KEPT {
                tail.marks.pop_front();
            }
            tail.marks.push_back((place.offset, track.end.marked_ms));
        }
        tail.pending.extend_from_slice(&bytes[..scanned.len]);
        track.end.offset += scanned.len as u64;
        track.end.db = scanned.db;
        self.ends.insert(id, track.end);
    }

    /// Discards a track's bytes from `offset` on, and returns their number.
    fn rewind(&mut self, id: u32, offset: u64) -> u64 {
        let Some(track) = self.catalogue.track_mut(id) else {
            return 0;
        };
        self.catalogue_in = None;
        // A snapshot can be ahead of the track's end.
        track.snapshots.retain(|it| it.place.offset <= offset);
        let start = track.histories.first().map_or(0, |first| first.offset);
        track.is_broken |= offset < start;
        let offset = offset.max(start);
        let discarded = track.end.offset.saturating_sub(offset);
        if discarded == 0 {
            return 0;
        }
        let tail = self.tails.entry(id).or_default();
        let kept = (tail.pending.len() as u64).saturating_sub(discarded);
        tail.pending.truncate(kept as usize);
        tail.marks.retain(|(at, _)| *at < offset);
        track.claims.retain(|claim| claim.place.offset < offset);
        track.untimed.retain(|span| span.offset < offset);
        track.rewinds.push(Rewind {
            segment: self.next_segment,
            offset,
        });
        // Without a remembered mark, the last claim tells of one.
        let remembered = tail.marks.back().map(|(_, marked_ms)| *marked_ms);
        let claimed = track.claims.last().map(|claim| claim.after_ms);
        track.end.marked_ms = remembered.or(claimed).unwrap_or(0);
        track.end.offset = offset;
        for span in &mut track.untimed {
            span.until_ms.take_if(|ms| *ms > track.end.marked_ms);
        }
        discarded
    }

    /// Adds a stored snapshot that was taken under this replication ID. Returns false if the track's stream does not pass it.
    pub fn add_snapshot(&mut self, id: u32, history: &str, snapshot: Snapshot) -> bool {
        let Some(track) = self.edit().track_mut(id) else {
            return false;
        };
        let offset = snapshot.place.offset;
        let position = track.histories.iter().position(|it| it.id == history);
        let is_passed = position.is_some_and(|at| {
            let next = track.histories.get(at + 1);
            track.histories[at].offset <= offset && next.is_none_or(|next| offset <= next.offset)
        });
        if is_passed {
            track.snapshots.push(snapshot);
        }
        is_passed
    }

    /// Records users or settings, unless they are as before. `list` chooses which.
    pub fn note_values(&mut self, list: fn(&mut Catalogue) -> &mut Vec<Values>, values: Values) {
        let last = list(&mut self.catalogue).last();
        if last.is_none_or(|last| last.by_name != values.by_name) {
            list(self.edit()).push(values);
        }
    }

    /// Forgets all that no instant from `horizon_ms` on needs.
    pub fn forget_before(&mut self, horizon_ms: u64) {
        let next_segment = self.next_segment;
        self.edit().forget_before(horizon_ms, next_segment);
        let catalogue = &self.catalogue;
        self.tails.retain(|id, _| catalogue.track(*id).is_some());
    }

    /// The next segment; `None` if nothing is new. It must be stored before the one after it.
    pub fn take_segment(&mut self) -> Option<Segment> {
        if self.catalogue_in.is_some() && self.pending_bytes() == 0 {
            return None;
        }
        let number = self.next_segment;
        self.next_segment += 1;
        let mut header = Header {
            archive: self.archive.clone(),
            number,
            ..Header::default()
        };
        if self.catalogue_in.is_none() {
            header.catalogue = Some(self.catalogue.clone());
            self.ends.clear();
        }
        header.catalogue_in = *self.catalogue_in.get_or_insert(number);
        header.ends = self.ends.clone();
        let mut bytes = Vec::with_capacity(self.pending_bytes());
        for track in &self.catalogue.tracks {
            let tail = self.tails.get_mut(&track.id);
            let pending = tail.map_or(Vec::new(), |tail| std::mem::take(&mut tail.pending));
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

/// Returns whether the mark has changed more than the track's end.
fn note_mark(track: &mut Track, place: Place, mark: Mark) -> bool {
    let after_ms = track.end.marked_ms;
    let open_span = track.untimed.last_mut();
    match (mark, open_span.filter(|span| span.until_ms.is_none())) {
        (Mark::Time(ms), open_span) => {
            track.end.marked_ms = after_ms.max(ms);
            let Some(span) = open_span else {
                return false;
            };
            span.until_ms = Some(track.end.marked_ms);
        }
        (Mark::Claim(claim), _) => {
            track.epoch = claim.epoch;
            track.claims.push(ClaimAt {
                place,
                after_ms,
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

/// The last replication ID that a track and a primary share.
struct Fork {
    /// Its position among the track's IDs, and among the primary's.
    in_track: usize,
    in_primary: usize,
    /// The streams are the same before this offset.
    offset: u64,
}

impl Fork {
    fn of(track: &Track, histories: &[(String, u64)]) -> Option<Fork> {
        histories
            .iter()
            .enumerate()
            .find_map(|(in_primary, (id, end))| {
                let in_track = track.histories.iter().position(|it| it.id == *id)?;
                let next = track.histories.get(in_track + 1);
                Some(Fork {
                    in_track,
                    in_primary,
                    offset: next.map_or(*end, |next| next.offset.min(*end)),
                })
            })
    }

    /// Makes the track follow the primary's later IDs.
    fn lead_on(&self, track: &mut Track, primary: &Primary<'_>) {
        primary.node.clone_into(&mut track.node);
        primary.shard.clone_into(&mut track.shard);
        track.epoch = primary.epoch.unwrap_or(0);
        track.histories.truncate(self.in_track + 1);
        let known = &primary.histories[..=self.in_primary];
        for pair in known.windows(2).rev() {
            track.histories.push(History {
                id: pair[0].0.clone(),
                offset: pair[1].1,
            });
        }
        if self.in_primary > 1 {
            track.unseen_until = Some(known[1].1);
        }
    }
}
