//! The catalogue: everything about an archive but the bytes of its streams and snapshots.
//!
//! A *track* is the replication stream of one shard, without a hole. It goes on through restarts and failovers. When the archiver
//! misses a part of the stream, another track begins. Times are Unix milliseconds, and offsets count the bytes of the stream from 0.
//!
//! A *timeline* is a set of tracks whose data follow from each other, and whose clocks go forward. Only the current one grows.

use crate::timeline::SILENCE_MS;
use eagle_cluster::marks::{Claim, INSTANT_MS};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Catalogue {
    pub is_cluster: bool,
    /// The IDs of the cluster's nodes, or the name of the single server.
    pub members: BTreeSet<String>,
    /// Earlier segments may have been deleted.
    pub first_segment: u64,
    /// The number of tracks that were ever begun.
    pub tracks_begun: u32,
    #[serde(flatten)]
    pub current: Timeline,
    /// The oldest first.
    #[serde(default)]
    pub earlier: Vec<Timeline>,
    /// The source takes no writes of its own.
    #[serde(default)]
    pub is_standby: bool,
    /// The rules of each user, and the value of each directive, whenever they had changed.
    pub users: Vec<Values>,
    pub settings: Vec<Values>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Timeline {
    #[serde(rename = "timeline")]
    pub number: u32,
    /// The source has lost no data since the timeline with this number began.
    pub continues: u32,
    /// `None` for an archive's first timeline.
    pub fork: Option<Fork>,
    /// Retention has ended the instants before this one.
    pub kept_from_ms: u64,
    pub tracks: Vec<Track>,
}

impl Default for Timeline {
    fn default() -> Timeline {
        Timeline {
            number: 1,
            continues: 1,
            fork: None,
            kept_from_ms: 0,
            tracks: Vec::new(),
        }
    }
}

/// The beginning of a timeline.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Fork {
    /// By the archiver's clock.
    pub at_ms: u64,
    /// A clause for people, such as "the clock of NODE was set back".
    pub cause: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Values {
    pub from_ms: u64,
    pub by_name: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Track {
    pub id: u32,
    /// The node that has last continued the track, with its shard's ID and its config epoch.
    pub node: String,
    pub shard: String,
    pub epoch: u64,
    /// When the track began, by the archiver's clock, and its first segment.
    pub began_ms: u64,
    pub first_segment: u64,
    /// The replication IDs of the stream. The first one has the offset at which the track begins.
    pub histories: Vec<History>,
    pub snapshots: Vec<Snapshot>,
    pub claims: Vec<ClaimAt>,
    pub untimed: Vec<Untimed>,
    pub rewinds: Vec<Rewind>,
    #[serde(default)]
    pub branches: Vec<Branch>,
    #[serde(default)]
    pub absences: Vec<Absence>,
    /// A reader's own finding, since objects can be put back.
    #[serde(skip)]
    pub holes: Vec<Hole>,
    /// The stream has reached this offset under a replication ID that the archiver never saw, and so perhaps without marks.
    pub unseen_until: Option<u64>,
    /// The next bytes are gone from the backlog.
    pub is_broken: bool,
    pub end: End,
}

/// How far a track goes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct End {
    pub offset: u64,
    /// The database that is selected there.
    pub db: u8,
    /// The latest instant among the marks.
    pub marked_ms: u64,
}

/// A point of a track at which reading can begin.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Place {
    /// No earlier segment has bytes from `offset` on.
    pub segment: u64,
    pub offset: u64,
    pub db: u8,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct History {
    pub id: String,
    pub offset: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Snapshot {
    pub name: String,
    pub place: Place,
    /// The first instant that can be restored from it. It is later than all marks before `place`.
    pub from_ms: u64,
    /// Of the RDB file inside the object.
    pub bytes: u64,
    pub sha256: String,
    /// A reader has found the object missing or damaged.
    #[serde(skip)]
    pub is_lost: bool,
}

/// A claim in the stream. It holds for the instants after `after_ms`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClaimAt {
    pub place: Place,
    pub after_ms: u64,
    /// As the mark has it: the sets of slots would take far more memory.
    pub text: String,
}

/// The instants after `after_ms`, up to `until_ms`, have writes without a time.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Untimed {
    pub offset: u64,
    pub after_ms: u64,
    /// `None` until the next mark comes.
    pub until_ms: Option<u64>,
}

/// A failover has discarded the stream from `offset` on: those bytes do not count in the segments before `segment`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rewind {
    pub segment: u64,
    pub offset: u64,
}

/// A track as it was stored before a rewind. It keeps serving its instants after `after_ms`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Branch {
    pub after_ms: u64,
    pub track: Track,
}

/// Instants up to `until_ms` were listed while the track ended at `after_ms`. For them it ends there for good.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Absence {
    pub after_ms: u64,
    pub until_ms: u64,
}

/// Segments up to `segment` are lost. Instants after `after_ms` need a snapshot that lies behind them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Hole {
    pub segment: u64,
    pub after_ms: u64,
}

impl Catalogue {
    /// The oldest first.
    pub fn timelines(&self) -> impl DoubleEndedIterator<Item = &Timeline> {
        self.earlier.iter().chain([&self.current])
    }

    pub fn timeline(&self, number: u32) -> Option<&Timeline> {
        self.timelines().find(|timeline| timeline.number == number)
    }

    /// The tracks of all timelines, the oldest first.
    pub fn tracks(&self) -> impl DoubleEndedIterator<Item = &Track> {
        self.timelines().flat_map(|timeline| &timeline.tracks)
    }

    pub(crate) fn tracks_mut(&mut self) -> impl Iterator<Item = &mut Track> {
        let timelines = self.earlier.iter_mut().chain([&mut self.current]);
        timelines.flat_map(|timeline| &mut timeline.tracks)
    }

    pub fn track(&self, id: u32) -> Option<&Track> {
        self.tracks().rfind(|track| track.id == id)
    }

    /// All snapshots, by their names.
    pub fn snapshots(&self) -> BTreeMap<&str, &Snapshot> {
        let versions = self.tracks().flat_map(Track::versions);
        let snapshots = versions.flat_map(|track| &track.snapshots);
        snapshots.map(|it| (it.name.as_str(), it)).collect()
    }
}

impl Timeline {
    pub(crate) fn track_mut(&mut self, id: u32) -> Option<&mut Track> {
        self.tracks.iter_mut().find(|track| track.id == id)
    }
}

/// The values that were in force at an instant.
pub fn values_at(all: &[Values], instant_ms: u64) -> Option<&BTreeMap<String, String>> {
    let found = all.iter().rfind(|values| values.from_ms <= instant_ms);
    found.map(|values| &values.by_name)
}

impl Track {
    /// The branches, and the track itself.
    pub fn versions(&self) -> impl Iterator<Item = &Track> {
        self.branches
            .iter()
            .map(|branch| &branch.track)
            .chain([self])
    }

    /// The branch that serves an instant, if any does.
    pub fn branch_at(&self, instant_ms: u64) -> Option<&Track> {
        let has_it =
            |it: &&Branch| it.after_ms < instant_ms && instant_ms <= it.track.end.marked_ms;
        self.branches
            .iter()
            .find(has_it)
            .map(|branch| &branch.track)
    }

    /// The latest instant of the track or of a branch.
    pub fn reach_ms(&self) -> u64 {
        self.versions()
            .map(|it| it.end.marked_ms)
            .max()
            .unwrap_or(0)
    }

    /// The track's last mark, as far as it counts for an instant.
    pub(crate) fn end_for(&self, instant_ms: u64) -> u64 {
        let mut absences = self.absences.iter();
        let absence = absences.find(|it| it.after_ms < instant_ms && instant_ms <= it.until_ms);
        absence.map_or(self.end.marked_ms, |it| it.after_ms)
    }

    pub fn last_claim(&self) -> Claim {
        self.claims.last().map(ClaimAt::claim).unwrap_or_default()
    }

    /// The replication ID under which the byte before an offset was written.
    pub fn history_before(&self, offset: u64) -> Option<&str> {
        let history = self.histories.iter().rfind(|it| it.offset < offset);
        history.or(self.histories.first()).map(|it| it.id.as_str())
    }

    /// Whether the track's end has all that was written under a replication ID up to an offset.
    pub fn has_passed(&self, history: &str, offset: u64) -> bool {
        let position = self.histories.iter().position(|it| it.id == history);
        let lasts = |at: usize| {
            self.histories
                .get(at + 1)
                .is_none_or(|next| offset <= next.offset)
        };
        offset <= self.end.offset && position.is_some_and(lasts)
    }

    /// The latest snapshot from which this track reaches the instant; `None` if the track does not have that instant.
    pub fn snapshot_for(&self, instant_ms: u64) -> Option<&Snapshot> {
        let lacks_time = |span: &Untimed| {
            span.after_ms < instant_ms && span.until_ms.is_none_or(|until| instant_ms <= until)
        };
        if instant_ms > self.end_for(instant_ms) || self.untimed.iter().any(lacks_time) {
            return None;
        }
        let mut snapshots = self.snapshots.iter();
        let snapshot = snapshots.rfind(|it| it.from_ms <= instant_ms && !it.is_lost)?;
        let is_in_the_way =
            |hole: &Hole| snapshot.place.segment <= hole.segment && hole.after_ms < instant_ms;
        (!self.holes.iter().any(is_in_the_way)).then_some(snapshot)
    }

    /// The number of claims that precede an instant. The last of them holds then.
    pub fn claims_before(&self, instant_ms: u64) -> usize {
        self.claims
            .partition_point(|claim| claim.after_ms < instant_ms)
    }

    pub fn claim_at(&self, instant_ms: u64) -> Option<Claim> {
        let index = self.claims_before(instant_ms).checked_sub(1)?;
        Some(self.claims[index].claim())
    }

    /// The claim that holds at an offset, and the offset of the next claim.
    pub fn claim_around(&self, offset: u64) -> (Claim, Option<u64>) {
        let count = self
            .claims
            .partition_point(|claim| claim.place.offset <= offset);
        let claim = self.claims[..count].last().map(ClaimAt::claim);
        let next = self.claims.get(count).map(|next| next.place.offset);
        (claim.unwrap_or_default(), next)
    }

    /// The number of replication IDs that the stream has had up to an offset.
    pub fn histories_until(&self, offset: u64) -> usize {
        self.histories
            .partition_point(|history| history.offset <= offset)
    }

    /// The offset from which this segment's bytes were discarded later.
    pub(crate) fn discarded_from(&self, segment: u64) -> u64 {
        let later = self.rewinds.iter().filter(|it| it.segment > segment);
        later.map(|rewind| rewind.offset).min().unwrap_or(u64::MAX)
    }

    /// The instants at which this track may begin to play another part in a plan.
    pub(crate) fn changes(&self) -> impl Iterator<Item = u64> {
        let claims = self.claims.iter().map(|claim| claim.after_ms);
        let untimed = self.untimed.iter();
        let untimed = untimed.flat_map(|span| [Some(span.after_ms), span.until_ms]);
        let ends = self
            .absences
            .iter()
            .map(|it| it.after_ms)
            .chain([self.end.marked_ms]);
        let last_instants = claims
            .chain(untimed.flatten())
            .chain(ends.flat_map(|end_ms| [end_ms, end_ms.saturating_add(SILENCE_MS)]))
            .chain(self.absences.iter().map(|it| it.until_ms))
            .chain(self.branches.iter().map(|it| it.after_ms))
            .chain(self.holes.iter().map(|it| it.after_ms));
        last_instants
            .map(|instant_ms| instant_ms.saturating_add(INSTANT_MS))
            .chain(self.snapshots.iter().map(|snapshot| snapshot.from_ms))
    }
}

impl ClaimAt {
    pub fn claim(&self) -> Claim {
        Claim::parse(&self.text).unwrap_or_default()
    }
}
