//! Finds slots that have got a new owner without their keys, as when a dead shard is forgotten and another node takes its slots.
//!
//! A running shard records in its own replication stream that it has given slots away. So this check is needed only for a shard whose
//! recorded stream (*track*) has ended. If other shards now own the slots that it had last, one of these explanations must hold:
//!
//! - The shard continues in a later track. The proof is that this track began with some of the slots, and that [`Recorder::attach`] has
//!   checked its history.
//! - The shard gave away its last slots, and became a replica before it could record that. The proof is that a migration was running, and
//!   that the new owner took the slots at about the time when the track ended.

use super::{Lineage, Recorder};
use crate::catalogue::{ClaimAt, Fork, Timeline, Track, Untimed};
use crate::timeline::{SILENCE_MS, common};
use eagle_cluster::SlotSet;

/// A shard's last slots count as migrated only if the migration ended within this time of the last timestamp in the shard's stream. The
/// tolerance is needed because the two times come from the clocks of different nodes.
const HANDOVER_MS_MAX: u64 = 10_000;

impl Recorder {
    /// Begins a new timeline (a separate history of restore points) if slots have got a new owner without their keys. Call this before new
    /// restore points are listed and before old tracks are removed.
    pub(super) fn fork_at_lost_slots(&mut self) {
        let (current, whole_ms) = (&self.catalogue.current, self.whole_ms());
        if whole_ms == self.listed_ms {
            return;
        }
        let unlisted = self.listed_ms..whole_ms;
        let mut ended = current.tracks.iter();
        let lost = ended.find(|track| {
            unlisted.contains(&track.reach_ms().saturating_add(SILENCE_MS)) && self.is_lost(track)
        });
        if let Some(track) = lost {
            let (cause, after_ms) = (cause(track), track.reach_ms().max(self.listed_ms));
            // Forbid restoring the current timeline to any time after `after_ms`. Otherwise its last restore point could be one at which
            // the lost keys are already missing.
            for track in &mut self.edit().current.tracks {
                track.untimed.push(Untimed {
                    offset: track.end.offset,
                    after_ms,
                    until_ms: None,
                });
            }
            self.fork(Lineage::OtherData, cause, self.appended_ms);
        } else if let Some(cause) = self.lost_between_timelines() {
            let at_ms = self.appended_ms;
            let current = &mut self.edit().current;
            current.continues = current.number;
            current.fork = Some(Fork { at_ms, cause });
        }
    }

    /// Returns a description of the loss if a shard of the archive's previous timeline does not continue in the new timeline. This is
    /// checked only until the new timeline has its first restore point.
    fn lost_between_timelines(&self) -> Option<String> {
        if self.listed_ms > 0 {
            return None;
        }
        let is_continued = |it: &&Timeline| it.number >= self.catalogue.current.continues;
        let earlier = self.catalogue.earlier.iter().rev();
        let last = (earlier.take_while(is_continued))
            .find_map(|timeline| timeline.last_plan(0..=u64::MAX, |_| true))?;
        let shares = last.shares.iter();
        let mut tracks = shares.filter_map(|share| self.catalogue.track(share.track.id));
        tracks.find(|track| self.is_lost(track)).map(cause)
    }

    /// Returns true if the keys of the shard whose recorded stream is `ended` are lost. They are lost if no later stream continues the
    /// shard, and some of its slots were not migrated to another shard.
    fn is_lost(&self, ended: &Track) -> bool {
        let mut slots = ended.last_claim().owned;
        let goes_on_in = |track: &Track| {
            let first = track.claims.first().map(ClaimAt::claim);
            track.id > ended.id
                && (track.node == ended.node || track.shard == ended.shard)
                && first.is_some_and(|first| first.owned.intersects(&slots))
        };
        if self.catalogue.tracks().any(goes_on_in) {
            return false;
        }
        for track in self.catalogue.tracks().filter(|it| it.id != ended.id) {
            slots.subtract(&handed_over(ended, track));
        }
        !slots.is_empty()
    }
}

/// Returns the slots that the shard of `taker` has received by a migration at about the time when the recorded stream `ended` stopped.
fn handed_over(ended: &Track, taker: &Track) -> SlotSet {
    let end_ms = ended.reach_ms();
    let (mut owned, mut awaited) = (SlotSet::new(), SlotSet::new());
    let claims = &taker.claims[..taker.claims_before(end_ms.saturating_add(HANDOVER_MS_MAX))];
    let first = taker.claims_before(end_ms.saturating_sub(HANDOVER_MS_MAX));
    for claim in claims[first.saturating_sub(1)..].iter().map(ClaimAt::claim) {
        owned.union_with(&claim.owned);
        awaited.union_with(&claim.arriving);
        awaited.union_with(&claim.importing);
    }
    // If the shard that ended was giving slots away, count all slots of `taker` as migrated. An empty slot can migrate so quickly that the
    // archive never sees it being imported.
    match was_giving_away(ended) {
        true => owned,
        false => common(&owned, &awaited),
    }
}

/// Returns true if the shard was giving slots away shortly before its recorded stream ended. The evidence is its last record of owned
/// slots. That record must be recent, and must either show a migration or have fewer slots than the record before.
fn was_giving_away(track: &Track) -> bool {
    let [.., before, last] = &track.claims[..] else {
        return false;
    };
    let claim = last.claim();
    track.reach_ms().saturating_sub(last.after_ms) <= HANDOVER_MS_MAX
        && (!claim.migrating.is_empty() || !claim.owned.contains_all(&before.claim().owned))
}

fn cause(track: &Track) -> String {
    format!(
        "the slots of {} got a new owner without their keys",
        track.node
    )
}
