//! The node's state that cannot be a field of the released struct [`Node`]. It is grouped by the part of the server that owns it.
//!
//! New state goes into the group of its owner, as a private member with methods that hide its lock.

mod files;
mod foreign_keys;
mod measurements;
mod replication;
mod search;
mod sentinel;
mod start;

pub(crate) use measurements::Forecast;
pub(crate) use replication::AncestryFile;
pub(crate) use search::{IndexNames, Shared};
pub(crate) use sentinel::{SentinelClients, SentinelEvent};
pub(crate) use start::FilesEnd;

use super::Node;
use bytes::Bytes;
use eagle_base::config::Differences;
use eagle_base::config::kind::Secret;
use eagle_cluster::Entrance;
use eagle_core::resp::Protocol;
use eagle_core::store::Turn;
use eagle_persist::shm_pool::ShmPool;
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};

#[derive(Default)]
pub(crate) struct Services {
    // The pool, its memory and the files.
    /// Set if the pool lies in shared memory, and goes to its file at the end.
    pub shm_pool: OnceLock<Arc<ShmPool>>,
    pub start: start::Start,
    pub files: files::Files,
    pub repair: super::repair::Repair,
    pub compression: super::compression::InlineCompression,
    pub density_credit: crate::memory::credit::Credit,
    pub search: search::Search,

    // Other servers.
    pub replication: replication::Replication,
    pub archiving: super::archiving::Archiving,
    pub foreign_keys: foreign_keys::ForeignKeys,
    pub bus_secrets: Mutex<BusSecrets>,
    pub admission: Mutex<Admission>,
    pub slots_replies: Mutex<SlotsReplies>,
    pub sentinel_clients: Mutex<SentinelClients>,

    // Threads.
    pub turns: Turns,
    pub quiet: super::quiet::Quiet,

    // Health and statistics.
    pub measured: measurements::Measurements,
    pub later_counts: super::later_counts::LaterCounts,
    pub series_counts: super::series_counts::SeriesCounts,
    pub census: crate::session::LastCensus,
}

/// The secrets that the bus uses while the configured one changes.
#[derive(Default)]
pub(crate) struct BusSecrets {
    pub proved: Secret,
    /// The secret that the node proved before and still accepts, and the time of the switch.
    pub former: Option<(Secret, std::time::Instant)>,
}

/// Whether this node admits nodes of Redis and Valkey, in spite of its bus secret and lossless failover.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Admission {
    #[default]
    Closed,
    /// The node admits them since this time, and has met none yet.
    Awaiting(std::time::Instant),
    Open,
}

/// The places in the lock queue of jobs that several threads attempt.
#[derive(Default)]
pub(crate) struct Turns {
    /// Taking the role that the cluster has given to this node.
    pub role: Mutex<Turn>,
    /// Waiting for the last writes before CLUSTER FAILOVER.
    pub failover: Mutex<Turn>,
    /// Waiting for the last writes before FAILOVER.
    pub handover: Mutex<Turn>,
    /// Serving blocked clients.
    pub posted_keys: Mutex<Turn>,
}

/// The replies to CLUSTER SLOTS since the last change of the cluster's state.
#[derive(Default)]
pub(crate) struct SlotsReplies {
    /// The cluster's count of changes at which these replies are valid.
    pub changes: u64,
    pub replies: Vec<(SlotsAudience, Bytes)>,
}

/// All that the reply to CLUSTER SLOTS depends on, besides the state.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct SlotsAudience {
    pub entrance: Entrance,
    pub protocol: Protocol,
    pub shows_zones: bool,
}

impl Node {
    /// The behaviours of the dialect. Unlike the configuration's `manners`, this distinguishes Redis 8.8 from 8.0.
    #[inline]
    pub(crate) fn dialect(&self) -> &'static Differences {
        Differences::served_by(&self.config)
    }

    /// All fields of `Node` are public and released, so a new one would break programs that build or destructure a `Node`.
    /// `Paging` carries the services only because it has private fields, and so may grow.
    pub(crate) fn services(&self) -> &Services {
        &self.paging.services
    }
}
