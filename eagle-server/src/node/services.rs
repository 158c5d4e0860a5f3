//! The state of a node that the released [`Node`] has no field for. New state belongs here.

use super::Node;
use super::cursors::Cursors;
use super::search_threads::SearchThreads;
use crate::indexing::Indexes;
use eagle_cluster::sharing::{Spread, Subject};
use eagle_persist::shm_pool::ShmPool;
use eagle_search::schema::Schema;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

#[derive(Default)]
pub(crate) struct Services {
    /// Set if the pool lies in shared memory, and goes to its file at the end.
    pub shm_pool: OnceLock<Arc<ShmPool>>,
    pub indexes: Indexes,
    pub cursors: Cursors,
    pub search_threads: SearchThreads,
    /// Slots are locked before this lock, never after it.
    pub definitions: RwLock<Shared>,
    /// The path of the file, and the digest of the catalogue in it. Queries never wait for this lock.
    pub definitions_file: Mutex<Option<(PathBuf, u64)>>,
}

/// This node's copy of the cluster's index definitions.
pub(crate) struct Shared {
    pub spread: Spread,
    /// The decoded values of the catalogue, by database and name.
    pub schemas: BTreeMap<(u8, Vec<u8>), Arc<Schema>>,
}

impl Default for Shared {
    fn default() -> Shared {
        Shared {
            spread: Spread::new(Subject::Indexes),
            schemas: BTreeMap::new(),
        }
    }
}

impl Node {
    /// `Paging` carries them only because it is a part of `Node` that can have private fields.
    pub(crate) fn services(&self) -> &Services {
        &self.paging.services
    }
}
