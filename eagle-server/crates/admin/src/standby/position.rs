//! How far a primary of the standby has come. It is JSON in a key of that primary, and changes in one transaction with the data. So it is
//! replicated and stored with them, and is right after any kill, failover or power cut.

use eagle_archive::catalogue::Place;
use eagle_archive::segment::State;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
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
