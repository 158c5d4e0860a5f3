//! The state that a simulated host keeps for lossless failover, and for comparing its data with the data of other nodes.

use eagle_cluster::lossless::{self, DataSource, Gate, Report};
use std::sync::Arc;

/// The state of one simulated host that lossless failover needs.
pub struct Guard {
    pub settings: lossless::Settings,
    pub gate: Arc<Gate>,
    /// Where the host will get its data from at its next start.
    pub source: DataSource,
    pub pool: u128,
    /// Describes the host's copy of the data. A restart finds the same copy.
    pub copy: Report,
    /// Whether the replication link is up. It is `None` in a run that does not simulate the link.
    pub is_linked: Option<bool>,
    /// True if the node has started from its files, and not from its pool.
    pub has_new_pool: bool,
    /// True if, at its last start from files, the node claimed that those files have all acknowledged writes.
    pub claims_files: bool,
    /// The speed of the clock that this host uses for leases, in percent of the true speed.
    pub clock_percent: u64,
}

impl Guard {
    pub fn new(settings: lossless::Settings, clock_percent: u64) -> Guard {
        Guard {
            settings,
            gate: Arc::default(),
            source: DataSource::Pool,
            pool: 0,
            copy: Report::default(),
            is_linked: None,
            has_new_pool: false,
            claims_files: false,
            clock_percent,
        }
    }
}
