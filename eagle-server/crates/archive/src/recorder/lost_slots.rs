//! Finds slots that have got a new owner without their keys, as when a dead shard is forgotten and another node takes its slots.
//!
//! A running shard records in its own stream that it has given slots away. So only a track that has ended is suspect. When other tracks own
//! the slots of its last claim at some instant, one of these explanations must hold:
//!
//! | explanation | proof |
//! |---|---|
//! | The shard goes on in a later track. | That track began with some of the slots, and [`Recorder::attach`] has checked its history. |
//! | The shard has given away its last slots, and has become a replica before it could mark that. | The new owner claimed them at about the track's end, and a migration was under way. |

use super::{Lineage, Recorder};
use crate::catalogue::{ClaimAt, Fork, Timeline, Track, Untimed};
use crate::timeline::{SILENCE_MS, common};
use eagle_cluster::SlotSet;

/// The longest time between a shard's last mark and the end of its last migration. The two are measured by the clocks of different nodes.
const HANDOVER_MS_MAX: u64 = 10_000;

impl Recorder {
    /// Begins a new timeline if slots have lost their keys. Call it before instants are listed, or tracks are forgotten.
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
            // The timeline must not end with an instant that lacks those keys.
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

    /// If the new timeline lacks a shard of the previous timeline, describes that loss. Only checked before the new timeline lists its
    /// first instant.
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

    /// Whether the keys of a track that has ended are lost: no later track and no migration accounts for them.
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

/// The slots that `taker` has got by a migration at about the end of the track `ended`.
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
    // An empty slot can migrate key by key so quickly that no mark records the migration.
    match was_giving_away(ended) {
        true => owned,
        false => common(&owned, &awaited),
    }
}

/// Whether a track's last claim is recent, and has fewer slots than the one before it, or slots that are leaving.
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
