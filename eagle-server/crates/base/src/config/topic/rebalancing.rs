//! Automatic rebalancing of a cluster's slots.

use crate::config::directive::topic;
use crate::config::kind::{OneOf, choices, int};

choices! {
    /// What the shards get equal shares of.
    pub enum RebalanceBy {
        /// This node moves no slots by itself.
        No = "no",
        Slots = "slots",
        Bytes = "bytes",
        Load = "load",
    }
}

topic! {
    /// Automatic rebalancing of a cluster's slots.
    Rebalancing at rebalancing;

    /// Move slots automatically, until the shards have equal shares of the slots, of the bytes or of the load.
    cluster_rebalance: RebalanceBy = RebalanceBy::No, "cluster-rebalance", OneOf, OWN;
    /// Seconds between two rounds of automatic rebalancing. A round starts one move at most.
    cluster_rebalance_interval: u32 = 60, "cluster-rebalance-interval", int(1, 86_400), OWN;
    /// The most slots in one automatic move.
    cluster_rebalance_max_slots: u16 = 256, "cluster-rebalance-max-slots", int(1, 16_384), OWN;
    /// Percent by which a shard may differ from an even share before slots move automatically.
    cluster_rebalance_tolerance: u8 = 10, "cluster-rebalance-tolerance", int(1, 50), OWN;
}
