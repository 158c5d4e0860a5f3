//! The search indexes of a node, its cursors, and its copy of the cluster's index definitions.

use crate::indexing::Indexes;
use crate::node::cursors::Cursors;
use eagle_cluster::sharing::{Spread, Subject, file::Log};
use eagle_search::schema::Schema;
use parking_lot::{Mutex, MutexGuard, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct Search {
    indexes: Indexes,
    cursors: Cursors,
    definitions: RwLock<Shared>,
    definitions_file: Mutex<Option<(Log, u64)>>,
    compared_version: Mutex<Option<u64>>,
}

impl Search {
    pub fn indexes(&self) -> &Indexes {
        &self.indexes
    }

    pub fn cursors(&self) -> &Cursors {
        &self.cursors
    }

    /// Returns the lock of the index definitions. A thread that also needs slot locks must take those first.
    pub fn definitions(&self) -> &RwLock<Shared> {
        &self.definitions
    }

    /// Locks and returns the file of the index definitions, with the digest of the definitions that it contains. Queries never wait for
    /// this lock.
    pub fn definitions_file(&self) -> MutexGuard<'_, Option<(Log, u64)>> {
        self.definitions_file.lock()
    }

    /// Locks and returns the version that the pool's search index definitions had when they were last compared with those of the cluster.
    /// Take this lock before any slot lock.
    pub fn compared_version(&self) -> MutexGuard<'_, Option<u64>> {
        self.compared_version.lock()
    }
}

/// A set of search indexes, each given by its database and name. `None` stands for all indexes.
pub(crate) type IndexNames = Option<BTreeSet<(u8, Vec<u8>)>>;

/// This node's copy of the cluster's index definitions.
pub(crate) struct Shared {
    pub spread: Spread,
    /// The decoded schema of each index, by database and index name.
    pub schemas: BTreeMap<(u8, Vec<u8>), Arc<Schema>>,
    /// The aliases of indexes. Each entry has the database, the alias and the name of the index.
    pub aliases: BTreeSet<(u8, Vec<u8>, Vec<u8>)>,
    /// The search indexes whose latest definition may not be saved in the file of definitions yet.
    pub unstored: IndexNames,
    /// The search indexes whose latest definition may not be applied to the pool yet.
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
