//! Holds the state of a node that cannot be a field of [`Node`]. That struct is part of the released API, so it cannot get new fields. The
//! state is grouped by the part of the server that owns it.
//!
//! Add new state to the group of the part that owns it. Make it a private member, with methods that hide its lock.

mod files;
mod foreign_keys;
mod measurements;
mod replication;
mod script_times;
mod search;
mod sentinel;
mod start;

pub(crate) use measurements::Forecast;
pub(crate) use replication::AncestryFile;
pub(crate) use script_times::UsedSlots;
pub(crate) use search::{IndexNames, Shared};
pub(crate) use sentinel::{SentinelClients, SentinelEvent};
pub(crate) use start::FilesEnd;

use super::Node;
use arc_swap::ArcSwapOption;
use bytes::Bytes;
use eagle_base::config::Differences;
use eagle_cluster::Entrance;
use eagle_core::process::Collation;
use eagle_core::resp::Protocol;
use eagle_core::store::Turn;
use eagle_persist::shm_pool::ShmPool;
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};

#[derive(Default)]
pub(crate) struct Services {
    // The following fields belong to the pool, its memory and the files.
    /// Set if the pool is in shared memory while the server runs. It is then written to its file at shutdown.
    pub shm_pool: OnceLock<Arc<ShmPool>>,
    pub start: start::Start,
    pub files: files::Files,
    pub repair: super::repair::Repair,
    pub compression: super::compression::InlineCompression,
    pub density_credit: crate::memory::credit::Credit,
    pub search: search::Search,

    // The following fields belong to replication, the archive, the cluster and Sentinel clients.
    pub replication: replication::Replication,
    pub archiving: super::archiving::Archiving,
    pub foreign_keys: foreign_keys::ForeignKeys,
    pub bus_secrets: Mutex<BusSecrets>,
    pub admission: Mutex<Admission>,
    pub slots_replies: Mutex<SlotsReplies>,
    pub sentinel_clients: Mutex<SentinelClients>,

    /// The order of `locale-collate`, if that is set.
    pub collation: ArcSwapOption<Collation>,

    // The following fields coordinate the server's threads.
    pub turns: Turns,
    pub script_times: script_times::ScriptTimes,
    pub quiet: super::quiet::Quiet,

    // The following fields belong to the health report and the statistics.
    pub measured: measurements::Measurements,
    pub later_counts: super::later_counts::LaterCounts,
    pub series_counts: super::series_counts::SeriesCounts,
    pub census: crate::session::LastCensus,
}

/// The secrets that the cluster bus uses.
#[derive(Default)]
pub(crate) struct BusSecrets {
    pub keyring: eagle_cluster::sharing::Keyring,
    /// The configuration or CONFIG SET has named `cluster-bus-secret`.
    pub is_named: bool,
    /// Why the file of the secrets is outdated.
    pub store_error: Option<String>,
}

/// Whether this node admits nodes of Redis and Valkey, in spite of its bus secret and lossless failover.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Admission {
    #[default]
    Closed,
    /// The node has admitted Redis and Valkey nodes since this time, but none has joined yet.
    Awaiting(std::time::Instant),
    Open,
}

/// Each of these jobs needs slot locks, and has its own place in the queue for those locks. The places are stored here because the next
/// attempt at a job may run on another thread.
#[derive(Default)]
pub(crate) struct Turns {
    /// The place in the lock queue for changing this node's role to the one that the cluster has assigned.
    pub role: Mutex<Turn>,
    /// The place in the lock queue that CLUSTER FAILOVER uses to wait until running writes have finished.
    pub failover: Mutex<Turn>,
    /// The place in the lock queue that FAILOVER uses to wait until running writes have finished.
    pub handover: Mutex<Turn>,
    /// The place in the lock queue for serving blocked clients whose keys have become ready.
    pub posted_keys: Mutex<Turn>,
}

/// A cache of the replies to CLUSTER SLOTS. It is valid until the cluster's state changes.
#[derive(Default)]
pub(crate) struct SlotsReplies {
    /// The value of the cluster's change counter for which the cached replies are valid.
    pub changes: u64,
    pub replies: Vec<(SlotsAudience, Bytes)>,
}

/// The properties of a client on which its reply to CLUSTER SLOTS depends. They are the key of the reply cache.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct SlotsAudience {
    pub entrance: Entrance,
    pub protocol: Protocol,
    pub shows_zones: bool,
}

impl Node {
    /// Returns the behaviours of the server that `dialect` imitates. Unlike `Config::dialect`, the result distinguishes Redis 8.8 from
    /// Redis 8.0.
    #[inline]
    pub(crate) fn dialect(&self) -> &'static Differences {
        self.config.dialect()
    }

    /// Returns the node's additional state.
    ///
    /// This state cannot be a field of `Node`: all fields of `Node` are public, so a new one would break programs that build or destructure
    /// a `Node`. It is stored in `Paging` only because that struct has private fields, and so can get new ones.
    pub(crate) fn services(&self) -> &Services {
        &self.paging.services
    }
}
