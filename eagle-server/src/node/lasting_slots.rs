//! Tracks slots in a state that is normal for a moment, but a fault if it lasts.

use eagle_base::config::Config;
use eagle_cluster::SlotSet;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const LASTING_MIN: Duration = Duration::from_secs(10);

/// The time at which each slot was first seen in the state.
#[derive(Default)]
pub(crate) struct LastingSlots(BTreeMap<u16, Instant>);

impl LastingSlots {
    /// Records that exactly these slots are in the state now.
    pub fn observe(&mut self, slots: &SlotSet) {
        self.0.retain(|slot, _| slots.contains(*slot));
        for slot in slots.iter() {
            self.0.entry(slot).or_insert_with(Instant::now);
        }
    }

    /// The slots that have been in the state for a whole node timeout. In that time, every node hears from every other.
    pub fn lasting(&self, config: &Config) -> SlotSet {
        let timeout = Duration::from_millis(config.cluster.cluster_node_timeout);
        let (now, least) = (Instant::now(), timeout.max(LASTING_MIN));
        let old = self.0.iter().filter(|(_, since)| now - **since >= least);
        old.map(|(slot, _)| *slot).collect()
    }
}
