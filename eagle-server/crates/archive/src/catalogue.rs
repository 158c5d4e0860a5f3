//! The catalogue: everything about an archive but the bytes of its streams and snapshots.
//!
//! A *track* is the replication stream of one shard, without a hole. It goes on through restarts and failovers. When the archiver
//! misses a part of the stream, another track begins. Times are Unix milliseconds, and offsets count the bytes of the stream from 0.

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
    pub tracks: Vec<Track>,
    /// The rules of each user, and the value of each directive, whenever they had changed.
    pub users: Vec<Values>,
    pub settings: Vec<Values>,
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
    /// The first instant that can be restored from it.
    pub from_ms: u64,
    /// Of the RDB file inside the object.
    pub bytes: u64,
    pub sha256: String,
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

impl Catalogue {
    pub fn track(&self, id: u32) -> Option<&Track> {
        self.tracks.iter().find(|track| track.id == id)
    }

    pub(crate) fn track_mut(&mut self, id: u32) -> Option<&mut Track> {
        self.tracks.iter_mut().find(|track| track.id == id)
    }

    /// Forgets all that no instant from `horizon_ms` on needs. `next_segment` is the segment that will have this catalogue.
    pub(crate) fn forget_before(&mut self, horizon_ms: u64, next_segment: u64) {
        self.tracks
            .retain(|track| track.end.marked_ms.max(track.began_ms) >= horizon_ms);
        for track in &mut self.tracks {
            track.forget_before(horizon_ms);
        }
        for values in [&mut self.users, &mut self.settings] {
            keep_from_last(values, |values| values.from_ms <= horizon_ms);
        }
        let needed = self.tracks.iter().map(|track| track.first_segment);
        self.first_segment = needed.min().unwrap_or(next_segment);
    }
}

/// The values that were in force at an instant.
pub fn values_at(all: &[Values], instant_ms: u64) -> Option<&BTreeMap<String, String>> {
    let found = all.iter().rfind(|values| values.from_ms <= instant_ms);
    found.map(|values| &values.by_name)
}

impl Track {
    /// The latest snapshot from which this track reaches the instant; `None` if the track does not have that instant.
    pub fn snapshot_for(&self, instant_ms: u64) -> Option<&Snapshot> {
        let lacks_time = |span: &Untimed| {
            span.after_ms < instant_ms && span.until_ms.is_none_or(|until| instant_ms <= until)
        };
        if instant_ms > self.end.marked_ms || self.untimed.iter().any(lacks_time) {
            return None;
        }
        let mut snapshots = self.snapshots.iter();
        snapshots.rfind(|snapshot| snapshot.from_ms <= instant_ms)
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
        let first = self.snapshots.first().map(|snapshot| snapshot.from_ms);
        let claims = self.claims.iter().map(|claim| claim.after_ms);
        let untimed = self.untimed.iter();
        let untimed = untimed.flat_map(|span| [Some(span.after_ms), span.until_ms]);
        let ends = [0, SILENCE_MS].map(|after_ms| self.end.marked_ms.saturating_add(after_ms));
        let last_instants = claims.chain(untimed.flatten()).chain(ends);
        last_instants
            .map(|instant_ms| instant_ms.saturating_add(INSTANT_MS))
            .chain(first)
    }

    fn forget_before(&mut self, horizon_ms: u64) {
        keep_from_last(&mut self.snapshots, |old| old.from_ms <= horizon_ms);
        let Some(first) = self.snapshots.first() else {
            return;
        };
        let (place, from_ms) = (first.place, first.from_ms);
        self.first_segment = place.segment;
        keep_from_last(&mut self.claims, |old| old.place.offset <= place.offset);
        self.untimed
            .retain(|span| span.until_ms.is_none_or(|until_ms| until_ms >= from_ms));
        self.rewinds.retain(|rewind| rewind.segment > place.segment);
    }
}

impl ClaimAt {
    pub fn claim(&self) -> Claim {
        Claim::parse(&self.text).unwrap_or_default()
    }
}

/// Removes the items before the last old one.
fn keep_from_last<T>(items: &mut Vec<T>, is_old: impl Fn(&T) -> bool) {
    items.drain(..items.iter().rposition(is_old).unwrap_or(0));
}
