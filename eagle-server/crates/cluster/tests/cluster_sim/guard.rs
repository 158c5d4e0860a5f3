//! The state that a host has for lossless failover and for the comparison of copies.

use eagle_cluster::lossless::{self, DataSource, Gate, Report};
use std::sync::Arc;

/// A host's part in lossless failover.
pub struct Guard {
    pub settings: lossless::Settings,
    pub gate: Arc<Gate>,
    /// Where the data come from at the next start.
    pub source: DataSource,
    pub pool: u128,
    /// The data, which a start also finds.
    pub copy: Report,
    /// `None` in a run that does not model the state of the link.
    pub is_linked: Option<bool>,
    /// Of the last start from files: it has happened, and the node has claimed that they have all acknowledged writes.
    pub has_new_pool: bool,
    pub claims_files: bool,
    /// The rate of the clock for leases, in percent of the true one.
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
