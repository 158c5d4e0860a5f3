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

    /// The index definitions. Take slot locks before this lock, never after it.
    pub fn definitions(&self) -> &RwLock<Shared> {
        &self.definitions
    }

    /// The file of the definitions, and the digest of the catalogue in it. Queries never wait for this lock.
    pub fn definitions_file(&self) -> MutexGuard<'_, Option<(Log, u64)>> {
        self.definitions_file.lock()
    }

    /// The version of the pool's definitions that was last compared with the catalogue. Take this lock before any slot.
    pub fn compared_version(&self) -> MutexGuard<'_, Option<u64>> {
        self.compared_version.lock()
    }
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
