//! A round: the commands of all tracks between two settled instants.
//!
//! The standby applies a command only if the shard that logged the command owned the command's slot at that moment. So it skips the
//! commands with which an atomic slot migration copies and deletes keys: the standby already has those keys.
//!
//! This is correct only if the new owner has received exactly what the old owner had written. If the archive's records of slot owners do
//! not prove that, the standby is reloaded instead.

use eagle_archive::catalogue::{Place, Timeline, Track};
use eagle_archive::cursor::Cursor;
use eagle_cluster::marks::Claim;
use std::collections::BTreeMap;

pub struct Round<'c> {
    pub readers: Vec<(&'c Track, Cursor)>,
    /// A slot has changed its owner. The old owner's commands must then come first: those with the lower epoch.
    pub has_moves: bool,
}

impl<'c> Round<'c> {
    /// `places` are those of the tracks at `from_ms`. The error says why the round cannot be applied.
    pub fn plan(
        timeline: &'c Timeline,
        first_segment: u64,
        places: &BTreeMap<u32, Place>,
        from_ms: u64,
        to_ms: u64,
    ) -> Result<Round<'c>, &'static str> {
        let start = timeline.plan(from_ms).filter(|plan| plan.is_settled);
        let is_same = start.is_some_and(|plan| {
            let mut tracks = plan.shares.iter().map(|share| share.track.id);
            plan.shares.len() == places.len() && tracks.all(|id| places.contains_key(&id))
        });
        if !is_same || places.values().any(|it| it.segment < first_segment) {
            return Err("the archive no longer has its instant");
        }
        let mut round = Round {
            readers: Vec::new(),
            has_moves: false,
        };
        for track in &timeline.tracks {
            let joins_at = round.check_claims(track, from_ms, to_ms)?;
            let Some(place) = places.get(&track.id).copied().or(joins_at) else {
                continue;
            };
            // The selected database is known only from a snapshot on.
            let first = track.snapshots.first();
            if track.snapshot_for(to_ms).is_none()
                || first.is_none_or(|first| first.place.offset > place.offset)
            {
                return Err("the archive lacks a part of a shard's stream");
            }
            round.readers.push((track, Cursor::at(place)));
        }
        let is_unbroken = || {
            timeline
                .periods(from_ms)
                .first()
                .is_some_and(|it| it.contains(&to_ms))
        };
        // In a gap, slots may have been written to at a shard that the archive never saw.
        if round.has_moves && !is_unbroken() {
            return Err("slots have moved during a gap");
        }
        Ok(round)
    }

    /// Checks a track's changes of slots. Returns the place of its first claim in the round that owns any.
    fn check_claims(
        &mut self,
        track: &Track,
        from_ms: u64,
        to_ms: u64,
    ) -> Result<Option<Place>, &'static str> {
        let mut joins_at = None;
        for index in track.claims_before(from_ms)..track.claims_before(to_ms) {
            let (record, earlier) = (&track.claims[index], track.claims[..index].last());
            let before = earlier.map_or_else(Claim::default, |earlier| earlier.claim());
            let claim = record.claim();
            if claim.has_open_slots() {
                return Err("slots have moved key by key");
            }
            let mut unexplained = claim.owned.clone();
            unexplained.subtract(&before.owned);
            unexplained.subtract(&before.arriving);
            let history = |place: Place| track.histories_until(place.offset);
            let is_other_life =
                earlier.is_some_and(|it| history(it.place) != history(record.place));
            if !unexplained.is_empty() || is_other_life && !claim.owned.contains_all(&before.owned)
            {
                return Err("slots have changed their owner without an unbroken migration");
            }
            self.has_moves |= claim.owned != before.owned;
            if !claim.owned.is_empty() {
                joins_at.get_or_insert(record.place);
            }
        }
        Ok(joins_at)
    }
}
