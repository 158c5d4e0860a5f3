//! The instants that can be restored.
//!
//! A track's state at an instant is its snapshot, and its stream up to the first mark of that instant or a later one. An instant is
//! *whole* if each slot has a track that claims the slot and has the instant.

use crate::catalogue::{Snapshot, Timeline, Track};
use eagle_cluster::SlotSet;
use eagle_cluster::marks::{Claim, INSTANT_MS, instant_of};
use std::borrow::Cow;
use std::cmp::Reverse;
use std::ops::RangeInclusive;

/// While a slot changes its owner, a few instants may not be whole. A longer break between whole instants is a *gap*.
pub const BREAK_MS_MAX: u64 = 1000;

/// A track's claim counts for so long after its last mark. A living node marks sooner.
pub(crate) const SILENCE_MS: u64 = 700;

/// The tracks that make up a whole instant.
#[derive(Debug)]
pub struct Plan<'c> {
    pub instant_ms: u64,
    pub shares: Vec<Share<'c>>,
    /// No slot is between two owners.
    pub is_settled: bool,
}

/// One track's part of an instant.
#[derive(Debug)]
pub struct Share<'c> {
    pub track: &'c Track,
    pub snapshot: &'c Snapshot,
    pub slots: SlotSet,
    /// Slots that arrive key by key. Their keys count unless the owner still has them.
    pub importing: SlotSet,
}

impl Timeline {
    /// The timeline without the writes that failovers have discarded. A standby follows this one.
    pub fn surviving(&self) -> Cow<'_, Timeline> {
        let mut surviving = Cow::Borrowed(self);
        if self.tracks.iter().any(|track| !track.branches.is_empty()) {
            for track in &mut surviving.to_mut().tracks {
                track.branches.clear();
            }
        }
        surviving
    }

    /// The latest whole instant.
    pub fn latest_ms(&self) -> Option<u64> {
        Some(self.last_plan(0..=u64::MAX, |_| true)?.instant_ms)
    }

    /// `None` unless the instant is whole.
    pub fn plan(&self, instant_ms: u64) -> Option<Plan<'_>> {
        if instant_ms < self.kept_from_ms {
            return None;
        }
        let tracks = self
            .tracks
            .iter()
            .map(|track| track.branch_at(instant_ms).unwrap_or(track))
            .filter(|track| instant_ms <= track.end_for(instant_ms).saturating_add(SILENCE_MS));
        let mut claims: Vec<(&Track, Claim)> = tracks
            .filter_map(|track| Some((track, track.claim_at(instant_ms)?)))
            .collect();
        // Among equals the older track comes first: a newer one begins after a gap.
        claims.sort_by_key(|(track, claim)| (Reverse(claim.epoch), track.id));
        let mut unowned = SlotSet::full();
        let mut migrating = SlotSet::new();
        let mut is_settled = true;
        let mut shares = Vec::new();
        for (track, claim) in claims {
            let slots = common(&claim.owned, &unowned);
            is_settled &= slots == claim.owned && !claim.has_open_slots();
            let Some(snapshot) = track.snapshot_for(instant_ms) else {
                // A former owner may not have marked its loss yet, so its claim must not stand in for this track's.
                let may_have_claimed =
                    instant_ms > track.end_for(instant_ms) && !claim.arriving.is_empty();
                if !slots.is_empty() || may_have_claimed {
                    return None;
                }
                continue;
            };
            unowned.subtract(&slots);
            migrating.union_with(&common(&claim.migrating, &slots));
            let mut importing = claim.importing;
            importing.subtract(&slots);
            shares.push(Share {
                track,
                snapshot,
                slots,
                importing,
            });
        }
        // The keys that have left such a slot must be in some track.
        for share in &shares {
            migrating.subtract(&share.importing);
        }
        shares.retain(|share| !share.slots.is_empty() || !share.importing.is_empty());
        (unowned.is_empty() && migrating.is_empty()).then_some(Plan {
            instant_ms,
            shares,
            is_settled,
        })
    }

    /// Divides the instants within `times` into spans whose instants have the same tracks and claims.
    fn spans(&self, times: RangeInclusive<u64>) -> Vec<RangeInclusive<u64>> {
        let marked = self.tracks.iter().map(Track::reach_ms);
        let last = instant_of(marked.max().unwrap_or(0).min(*times.end()));
        let first = instant_of(
            self.kept_from_ms
                .max(*times.start())
                .saturating_add(INSTANT_MS - 1),
        );
        let versions = self.tracks.iter().flat_map(Track::versions);
        let changes = versions
            .flat_map(Track::changes)
            .map(instant_of)
            .chain([first]);
        let mut starts: Vec<u64> = changes.filter(|ms| (first..=last).contains(ms)).collect();
        starts.sort_unstable();
        starts.dedup();
        let ends = starts.iter().skip(1).map(|next| next - INSTANT_MS);
        let spans = starts.iter().zip(ends.chain([last]));
        spans.map(|(start, end)| *start..=end).collect()
    }

    /// The latest whole instant within `times` that `suits`.
    pub fn last_plan(
        &self,
        times: RangeInclusive<u64>,
        suits: impl Fn(&Plan<'_>) -> bool,
    ) -> Option<Plan<'_>> {
        let spans = self.spans(times).into_iter().rev();
        spans.filter_map(|span| self.plan(*span.end())).find(suits)
    }

    /// The earliest one.
    pub fn first_plan(
        &self,
        times: RangeInclusive<u64>,
        suits: impl Fn(&Plan<'_>) -> bool,
    ) -> Option<Plan<'_>> {
        let spans = self.spans(times).into_iter();
        spans
            .filter_map(|span| self.plan(*span.start()))
            .find(suits)
    }

    /// The periods that can be restored, from `since_ms` on. Between two of them is a gap.
    pub fn periods(&self, since_ms: u64) -> Vec<RangeInclusive<u64>> {
        let mut periods: Vec<RangeInclusive<u64>> = Vec::new();
        let spans = self.spans(since_ms..=u64::MAX).into_iter();
        for span in spans.filter(|span| self.plan(*span.start()).is_some()) {
            match periods.last_mut() {
                Some(last) if span.start() - last.end() <= BREAK_MS_MAX => {
                    *last = *last.start()..=*span.end();
                }
                _ => periods.push(span),
            }
        }
        periods
    }
}

/// The slots that are in both sets.
pub fn common(one: &SlotSet, other: &SlotSet) -> SlotSet {
    let mut only_in_one = one.clone();
    only_in_one.subtract(other);
    let mut both = one.clone();
    both.subtract(&only_in_one);
    both
}
