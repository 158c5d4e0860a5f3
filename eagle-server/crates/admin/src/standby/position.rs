//! How far a primary of the standby has come. It is JSON in a key of that primary, and changes in one transaction with the data. So it is
//! replicated and stored with them, and is right after any kill, failover or power cut.

use eagle_archive::catalogue::Place;
use eagle_archive::segment::State;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Position {
    /// The archive's name; empty while the data are being loaded.
    pub archive: String,
    /// Tells one load from another, and the batches of a load from each other.
    pub load: u64,
    pub stage: Stage,
    /// The primary's slots.
    pub slots: String,
    /// The last segment that was known. The data may have writes that later segments discard.
    pub head: u64,
    /// The data have all writes up to this instant, where the tracks are at `places`.
    pub instant_ms: u64,
    pub places: BTreeMap<u32, Place>,
    /// They also have each track's writes up to its offset in `applied`. None of those is later than `reach_ms`.
    pub applied: BTreeMap<u32, u64>,
    pub reach_ms: u64,
    /// The timeline of those tracks; 0 stands for the first.
    pub timeline: u32,
    /// The replication ID of each track at its place.
    pub histories: BTreeMap<u32, String>,
    /// The data are being replaced, and are not whole.
    pub is_loading: bool,
    /// The archive and the timeline whose data may replace these.
    pub accepted: Option<(String, u32)>,
    /// The archive was found to lack writes that are here. That still counts when retention has ended their track.
    pub is_ahead: bool,
    /// The slots that got a new owner in the source cluster without a migration of their keys, while the standby still has those keys.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub taken_slots: String,
    /// The promotion has proved that the data have all writes of the old site.
    pub has_all_writes: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Stage {
    #[default]
    Following,
    /// `standby promote` is at work, and `standby follow` waits.
    Promoting,
    /// All primaries have reached the last instant.
    Promoted,
}

impl Position {
    /// The position of a server that has none is the default.
    pub fn parse(bytes: &[u8]) -> Position {
        serde_json::from_slice(bytes).unwrap_or_default()
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("the keys of the maps are numbers")
    }

    pub fn is_promoted(&self) -> bool {
        self.stage == Stage::Promoted
    }

    /// Moves on to an instant, at which the tracks are at these places.
    pub(super) fn arrive(&mut self, instant_ms: u64, places: &BTreeMap<u32, Place>, state: &State) {
        let history = |(id, place): (&u32, &Place)| {
            Some((
                *id,
                state
                    .catalogue
                    .track(*id)?
                    .history_before(place.offset)?
                    .to_owned(),
            ))
        };
        self.histories = places.iter().filter_map(history).collect();
        self.places.clone_from(places);
        (self.instant_ms, self.is_ahead) = (instant_ms, false);
    }

    /// Whether no track shows that the source has the part of a stream that was passed here.
    pub(super) fn has_other_history(&self, state: &State) -> bool {
        let catalogue = &state.catalogue;
        self.places.iter().any(|(id, place)| {
            let is_too_old = *id <= catalogue.tracks_begun && catalogue.track(*id).is_none();
            let is_archived = |own: &String| {
                catalogue
                    .tracks()
                    .any(|it| it.has_passed(own, place.offset))
            };
            (self.is_ahead || !is_too_old) && !self.histories.get(id).is_none_or(is_archived)
        })
    }

    /// Whether a failover at the source has discarded a part of the stream that was passed here.
    pub fn has_discarded_writes(&self, state: &State) -> bool {
        let places = self.places.iter().map(|(track, at)| (track, &at.offset));
        places.chain(&self.applied).any(|(track, offset)| {
            let rewinds = state.catalogue.track(*track).map(|track| &track.rewinds);
            let mut rewinds = rewinds.into_iter().flatten();
            rewinds.any(|rewind| rewind.segment > self.head && rewind.offset < *offset)
        })
    }
}
