//! This node's copy of the cluster's index definitions, and its file. In a cluster this copy decides which indexes exist: the pool
//! of a primary follows it, and the pool of a replica follows the primary.

use super::definitions::Edit;
use super::peers::MALFORMED;
use crate::command::request::errors::CommandError;
use crate::node::Node;
use crate::node::search::Shared;
use eagle_cluster::Cluster;
use eagle_cluster::sharing::{self, Catalogue, Entry, Key, Kind, file};
use eagle_search::schema::Schema;
use std::path::Path;
use std::sync::Arc;

/// The most changes that are listed. After more, all definitions count as changed.
const CHANGES_MAX: usize = 4096;

fn key_of(db: u8, name: &[u8]) -> Key {
    (Kind::Index, [&[db], name].concat().into())
}

impl Shared {
    /// The last change of an index. After a drop it has no value.
    pub(super) fn entry(&self, db: u8, name: &[u8]) -> Option<&Entry> {
        self.spread.catalogue().get(&key_of(db, name))
    }

    pub fn of_db(&self, db: u8) -> impl Iterator<Item = &Arc<Schema>> {
        let from = self.schemas.range((db, Vec::new())..);
        from.map_while(move |((of, _), schema)| (*of == db).then_some(schema))
    }

    /// The names of the indexes with this alias.
    pub fn alias_holders(&self, db: u8, alias: &[u8]) -> Vec<Vec<u8>> {
        let from = self.aliases.range((db, alias.to_vec(), Vec::new())..);
        let own = from.take_while(|(of, other, _)| *of == db && other == alias);
        own.map(|(_, _, name)| name.clone()).collect()
    }

    /// The index with this name or alias.
    pub fn find(&self, db: u8, name: &[u8]) -> Option<Arc<Schema>> {
        let named = |name| self.schemas.get(&(db, name)).cloned();
        named(name.to_vec()).or_else(|| named(self.alias_holders(db, name).into_iter().next()?))
    }

    /// Records changes made at this node. Returns their entries for the other nodes.
    pub(super) fn record(&mut self, cluster: &Cluster, edits: &[Edit], now_ms: u64) -> Vec<u8> {
        if edits.is_empty() {
            return Vec::new();
        }
        for edit in edits {
            self.note_change(edit.db, &edit.name);
            self.set((edit.db, edit.name.clone()), edit.schema.clone());
        }
        let value = |edit: &Edit| edit.schema.as_ref().map(|schema| schema.encode().into());
        let change = |edit: &Edit| (key_of(edit.db, &edit.name), value(edit));
        let changes = edits.iter().map(change).collect();
        let topology = cluster.topology();
        let origin = topology.node(topology.myself()).id;
        sharing::entries(&self.spread.change(changes, origin, now_ms))
    }

    /// Takes the entries of another node that are newer.
    pub(super) fn merge(&mut self, entries: &[u8]) -> Result<(), CommandError> {
        let are_indexes = |theirs: &Catalogue| theirs.iter().all(|(key, _)| key.0 == Kind::Index);
        let theirs = sharing::read_entries(entries).filter(are_indexes);
        self.take(&theirs.ok_or(MALFORMED)?);
        Ok(())
    }

    fn take(&mut self, theirs: &Catalogue) {
        for key in self.spread.merge(theirs) {
            let (Kind::Index, [db, name @ ..]) = (key.0, &key.1[..]) else {
                continue;
            };
            self.note_change(*db, name);
            let value = theirs.get(&key).and_then(|entry| entry.value.as_deref());
            match value.map(Schema::decode).transpose() {
                Ok(schema) if schema.as_ref().is_none_or(|schema| schema.name == name) => {
                    self.set((*db, name.to_vec()), schema.map(Arc::new));
                }
                _ => tracing::warn!(
                    "This version cannot read the cluster's definition of the index '{}'",
                    eagle_base::log::user_data(name.escape_ascii())
                ),
            }
        }
    }

    fn set(&mut self, key: (u8, Vec<u8>), schema: Option<Arc<Schema>>) {
        let entry = |alias: &Vec<u8>| (key.0, alias.clone(), key.1.clone());
        for alias in self
            .schemas
            .remove(&key)
            .iter()
            .flat_map(|old| &old.aliases)
        {
            self.aliases.remove(&entry(alias));
        }
        if let Some(schema) = schema {
            self.aliases.extend(schema.aliases.iter().map(entry));
            self.schemas.insert(key, schema);
        }
    }

    fn note_change(&mut self, db: u8, name: &[u8]) {
        for names in [&mut self.unstored, &mut self.unapplied] {
            names.take_if(|names| names.len() >= CHANGES_MAX);
            if let Some(names) = names {
                names.insert((db, name.to_vec()));
            }
        }
    }

    /// The encoded entries that the file lacks, if they are known. They count as stored from now on.
    fn take_unstored(&mut self) -> Option<Vec<u8>> {
        let mut changed = Catalogue::default();
        for (db, name) in self.unstored.replace(Default::default())? {
            if let Some(entry) = self.entry(db, &name) {
                changed.merge(&key_of(db, &name), entry);
            }
        }
        Some(sharing::entries(&changed))
    }
}

pub(super) fn digest(node: &Node) -> u64 {
    node.search.definitions().read().spread.digest()
}

/// Reads the file of a cluster node. Call it before any client is served.
pub(crate) fn restore(node: &Node) -> Result<(), String> {
    if node.cluster.is_none() {
        return Ok(());
    }
    let config = node.config.snapshot();
    let name = format!("{}.indexes", config.cluster.cluster_config_file);
    let path = Path::new(&config.process.dir).join(name);
    let stored = file::read(&path, "definitions of indexes")?;
    node.search.definitions().write().take(&stored);
    *node.search.definitions_file() = Some((file::Log::new(path), digest(node)));
    Ok(())
}

/// Writes the file durably, unless it is up to date.
pub(in crate::command) fn store(node: &Node) -> Result<(), CommandError> {
    let mut file = node.search.definitions_file();
    let Some((log, stored)) = file.as_mut().filter(|(_, stored)| *stored != digest(node)) else {
        return Ok(());
    };
    let shared = node.search.definitions();
    let (changed, mut digest) = {
        let mut shared = shared.write();
        (shared.take_unstored(), shared.spread.digest())
    };
    let all = || {
        let spread = &shared.read().spread;
        digest = spread.digest();
        spread.entries()
    };
    log.store(changed.as_deref(), all).map_err(|error| {
        CommandError::owned(format!(
            "ERR The definitions of indexes have changed, but their file cannot be written: {error}"
        ))
    })?;
    *stored = digest;
    Ok(())
}
