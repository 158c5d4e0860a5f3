//! Tracks for how long slots have been in an unusual state, such as migrating or unclaimed. Such a state is normal for a moment, but a
//! fault if it lasts.

use eagle_base::config::Config;
use eagle_cluster::SlotSet;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const LASTING_MIN: Duration = Duration::from_secs(10);

/// Maps each slot that is in the tracked state to the time at which it was first seen in that state.
#[derive(Default)]
pub(crate) struct LastingSlots(BTreeMap<u16, Instant>);

impl LastingSlots {
    /// Records that exactly `slots` are in the tracked state now. All other slots are forgotten.
    pub fn observe(&mut self, slots: &SlotSet) {
        self.0.retain(|slot, _| slots.contains(*slot));
        for slot in slots.iter() {
            self.0.entry(slot).or_insert_with(Instant::now);
        }
    }

    /// Returns the slots that have been in the tracked state, such as migrating, for at least `cluster-node-timeout`. Within that time
    /// every node hears from every other, so late gossip cannot explain the state.
    pub fn lasting(&self, config: &Config) -> SlotSet {
        let timeout = Duration::from_millis(config.cluster.cluster_node_timeout);
        let (now, least) = (Instant::now(), timeout.max(LASTING_MIN));
        let old = self.0.iter().filter(|(_, since)| now - **since >= least);
        old.map(|(slot, _)| *slot).collect()
    }
}
