//! The state of a node that the released [`Node`] has no field for. New state belongs here.

use super::Node;
use super::archiving::Archiving;
use super::cursors::Cursors;
use super::lasting_slots::LastingSlots;
use super::series_counts::SeriesCounts;
use crate::indexing::Indexes;
use crate::repl::ancestry::Ancestry;
use bytes::Bytes;
use eagle_base::config::Differences;
use eagle_base::config::kind::Secret;
use eagle_base::position::{Cause, Position};
use eagle_cluster::SlotSet;
use eagle_cluster::sharing::{Spread, Subject, file::Log};
use eagle_cluster::{Entrance, NodeIndex, Topology};
use eagle_core::resp::Protocol;
use eagle_core::store::Turn;
use eagle_metrics::health::{Finding, Refusals};
use eagle_persist::shm_pool::ShmPool;
use eagle_search::schema::Schema;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, OnceLock};
use tokio::sync::broadcast;

#[derive(Default)]
pub(crate) struct Services {
    /// Set if the pool lies in shared memory, and goes to its file at the end.
    pub shm_pool: OnceLock<Arc<ShmPool>>,
    /// The digest of the snapshot file that the node last wrote or loaded, and the node's count of loads then.
    pub saved: Mutex<Option<(u64, u64)>>,
    /// Set if the node has started with a new pool: the cause of its first term, and the position of the files that it has loaded.
    pub cause_of_start: OnceLock<Cause>,
    pub loaded_at: OnceLock<Position>,
    /// Set if the node has loaded append-only files at its start.
    pub files_end: OnceLock<FilesEnd>,
    /// The end of the stream when replies were first seen to wait for the present append-only files.
    pub fsynced_from: Mutex<Option<u64>>,
    /// This primary serves nobody until it has compared its data with those of its replicas, as last measured.
    pub compares_data: AtomicBool,
    /// The ancestry of the data, and the one in the file.
    pub ancestry: Mutex<(Ancestry, Option<Ancestry>)>,
    /// The last attempt to write that file has failed, and the log has said so.
    pub is_ancestry_unsaved: AtomicBool,
    /// The cluster has made this primary a replica, and no link has come up since.
    pub is_deposed: AtomicBool,
    /// This replica has received the data of another shard than that of its snapshot.
    pub has_changed_shard: AtomicBool,
    /// The files with data that a primary has replaced after a loss, as last measured.
    pub kept_copies: Mutex<BTreeSet<PathBuf>>,
    /// The files that were set aside, each with its disk space, as last measured.
    pub leftovers: Mutex<Vec<(PathBuf, u64)>>,
    /// The unclean pool that is deleted when its room is needed.
    pub deletable_pool: Mutex<Option<PathBuf>>,
    pub compression: super::compression::InlineCompression,
    pub density_credit: crate::memory::credit::Credit,
    pub migrated_at_ms: AtomicU64,
    pub foreign_keys: Mutex<ForeignKeys>,
    /// The slots that their recorded owner does not claim.
    pub unclaimed_slots: Mutex<LastingSlots>,
    /// Held while their marker file changes.
    pub foreign_keys_marker: Mutex<()>,
    pub repair: super::repair::Repair,
    pub sentinel_clients: Mutex<SentinelClients>,
    pub archiving: Archiving,
    pub indexes: Indexes,
    pub cursors: Cursors,
    /// The thread that follows the primary could not be started.
    pub lacks_follower: AtomicBool,
    pub later_counts: super::later_counts::LaterCounts,
    pub series_counts: SeriesCounts,
    /// The kernel's numbers of the worker threads, the first worker's first.
    pub worker_ids: Mutex<Vec<i32>>,
    /// In so many of the last samples, a worker waited for the disk.
    pub disk_waits: AtomicU32,
    /// Why the server lacks processor time, if it does.
    pub cpu_shortage: Mutex<Option<&'static str>>,
    /// When a connection or the health check last got no descriptor.
    pub descriptor_shortage: Refusals,
    /// The disk that has few inodes left, in words for a sentence, and their number.
    pub inode_shortage: Mutex<Option<(&'static str, u64)>>,
    /// The connections of `cluster-sentinel-port`.
    pub sentinel_port_clients: AtomicU64,
    /// The last size that was configured for the log ring, and is above its limit.
    pub oversized_ring_bytes: AtomicU64,
    pub slots_replies: Mutex<SlotsReplies>,
    pub turns: Turns,
    /// Sentences about the shared values and passwords that differ between this node and others; empty if none do.
    pub differences: Mutex<String>,
    pub bus_secrets: Mutex<BusSecrets>,
    pub admission: Mutex<Admission>,
    pub setup: crate::repl::setup::OwnSetup,
    pub forecast: Mutex<Forecast>,
    pub quiet: super::quiet::Quiet,
    pub census: crate::session::LastCensus,
    /// Slots are locked before this lock, never after it.
    pub definitions: RwLock<Shared>,
    /// The file, and the digest of the catalogue in it. Queries never wait for this lock.
    pub definitions_file: Mutex<Option<(Log, u64)>>,
    /// The version of the pool's definitions that was last compared with the catalogue. It is locked before any slot.
    pub definitions_compared: Mutex<Option<u64>>,
}

/// The secrets that the bus uses while the configured one changes.
#[derive(Default)]
pub(crate) struct BusSecrets {
    pub proved: Secret,
    /// The secret that it has proved before and still accepts, and the time of the switch.
    pub former: Option<(Secret, std::time::Instant)>,
}

/// Whether this node admits nodes of Redis and Valkey, in spite of its bus secret and lossless failover.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Admission {
    #[default]
    Closed,
    /// It has met none since this time.
    Awaiting(std::time::Instant),
    Open,
}

/// How far append-only files have the replication stream.
#[derive(Clone, Copy, Default)]
pub(crate) struct FilesEnd {
    pub offset: Option<u64>,
    /// They have changes from a server that writes no offsets.
    pub has_changes_without_offset: bool,
}

/// The effects that a failure of this primary would have, as last measured.
#[derive(Default)]
pub(crate) struct Forecast {
    pub blocked: Option<Finding>,
    pub harmful: Option<Finding>,
    pub has_synchronous_replica: bool,
    /// A forecast does not hold after a change of the role.
    pub is_of_replica: bool,
}

/// The places in the lock queue of jobs that several threads attempt.
#[derive(Default)]
pub(crate) struct Turns {
    /// Taking the role that the cluster has given to this node.
    pub role: Mutex<Turn>,
    /// Waiting for the last writes before CLUSTER FAILOVER.
    pub failover: Mutex<Turn>,
    /// The same for FAILOVER.
    pub handover: Mutex<Turn>,
    /// Serving blocked clients.
    pub posted_keys: Mutex<Turn>,
}

/// The databases and names of some indexes; `None` stands for all.
pub(crate) type IndexNames = Option<BTreeSet<(u8, Vec<u8>)>>;

/// This node's copy of the cluster's index definitions.
pub(crate) struct Shared {
    pub spread: Spread,
    /// The decoded values of the catalogue, by database and name.
    pub schemas: BTreeMap<(u8, Vec<u8>), Arc<Schema>>,
    /// The database, an alias, and the name of an index that has it.
    pub aliases: BTreeSet<(u8, Vec<u8>, Vec<u8>)>,
    /// The changes that the file may lack, and those that the pool may lack.
    pub unstored: IndexNames,
    pub unapplied: IndexNames,
}

impl Default for Shared {
    fn default() -> Shared {
        Shared {
            spread: Spread::new(Subject::Indexes),
            schemas: BTreeMap::new(),
            aliases: BTreeSet::new(),
            unstored: None,
            unapplied: None,
        }
    }
}

/// The replies to CLUSTER SLOTS since the last change of the cluster's state.
#[derive(Default)]
pub(crate) struct SlotsReplies {
    /// The cluster's count of changes, for which they hold.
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

/// The state of the clients of Sentinel.
#[derive(Default)]
pub(crate) struct SentinelClients {
    /// The topology and the primary, as subscribers were last told.
    pub view: Option<SentinelView>,
    /// The same at the last look, even if the primary was down, with the other sentinels.
    pub health: Option<(SentinelView, Vec<NodeIndex>)>,
    /// The way to the clients of `cluster-sentinel-port`.
    pub port: Option<broadcast::Sender<SentinelEvent>>,
    /// The clients below this ID had connected before the last look.
    pub next_id: u64,
    /// The clients below this ID may have seen this node's former role.
    pub role_changed_at_id: u64,
    /// They take this node for the primary.
    pub is_served_here: bool,
    /// Some were refused, and must be closed.
    pub has_refused: bool,
}

type SentinelView = (Arc<Topology>, NodeIndex);

/// A message of a sentinel. Its addresses depend on how the subscriber has connected.
#[derive(Clone)]
pub(crate) struct SentinelEvent {
    pub channel: &'static str,
    pub text_for: Arc<dyn Fn(Entrance) -> String + Send + Sync>,
}

impl SentinelEvent {
    pub fn new(
        channel: &'static str,
        text_for: impl Fn(Entrance) -> String + Send + Sync + 'static,
    ) -> SentinelEvent {
        let text_for = Arc::new(text_for);
        SentinelEvent { channel, text_for }
    }
}

impl Node {
    /// The rows of the dialect. Unlike the configuration's `manners`, this tells Redis 8.8 from 8.0.
    #[inline]
    pub(crate) fn dialect(&self) -> &'static Differences {
        Differences::served_by(&self.config)
    }

    /// `Paging` carries them only because it is a part of `Node` that can have private fields.
    pub(crate) fn services(&self) -> &Services {
        &self.paging.services
    }
}

/// The slots of other shards in which this node has keys that no move accounts for.
#[derive(Default)]
pub(crate) struct ForeignKeys {
    /// Their keys are to be saved before they are deleted.
    pub held: SlotSet,
    /// The time, the file and the error of the last attempt, if it has failed.
    pub failure: Option<(std::time::Instant, PathBuf, String)>,
    /// The last measurement has found keys in them that are not being deleted.
    pub suspected: SlotSet,
    /// So has the one before.
    pub stray: SlotSet,
    /// The slots that are imported key by key, and have keys.
    pub imported: SlotSet,
    /// The slots that are imported or migrated key by key, since the last key has moved.
    pub open: LastingSlots,
    /// The topology's version at the last measurement, and whether the node was a replica.
    pub measured_in: Option<(u64, bool)>,
}
