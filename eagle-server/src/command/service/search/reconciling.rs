//! Makes the pool of a primary agree with the cluster's catalogue. Only the indexes that have changed in either are compared.

use super::definitions::{Edit, apply_aside, takes_writes};
use crate::command::request::context::SLOTS_WAIT_MAX;
use crate::command::request::errors::CommandError;
use crate::indexing;
use crate::node::Node;
use crate::node::search::{IndexNames, Shared};
use eagle_base::clock::unix_ms;
use eagle_core::store::{Access, View};
use eagle_search::schema::Schema;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A definition that arrives later than this gets all keys despite SKIPINITIALSCAN: any of them may have been written since.
const SKIPPING_DELAY_MAX_MS: u64 = 60_000;

/// How the pool differs from the catalogue.
#[derive(Default)]
struct Differences {
    /// The changes that the pool lacks.
    missing: Vec<Edit>,
    /// The definitions of which the catalogue has no record: they came with a file, or from a former primary.
    unrecorded: Vec<Edit>,
}

/// The schemas that the pool has for these names.
fn in_pool(
    node: &Node,
    view: &View<'_>,
    names: &IndexNames,
) -> BTreeMap<(u8, Vec<u8>), Option<Arc<Schema>>> {
    let databases = 0..node.config.load().databases();
    let Some(names) = names else {
        let mut all = BTreeMap::from_iter(
            node.search
                .definitions()
                .read()
                .schemas
                .keys()
                .map(|key| (key.clone(), None)),
        );
        all.retain(|(db, _), _| databases.contains(&usize::from(*db)));
        for db in databases.map(|db| db as u8) {
            let schemas = indexing::definitions(view, db).into_iter();
            all.extend(schemas.map(|schema| ((db, schema.name.clone()), Some(schema))));
        }
        return all;
    };
    let with_schema = |(db, name): &(u8, Vec<u8>)| {
        let schema = node.indexes().schema(view, *db, name);
        (
            (*db, name.clone()),
            schema.filter(|schema| schema.name == *name),
        )
    };
    let known = names
        .iter()
        .filter(|(db, _)| databases.contains(&usize::from(*db)));
    known.map(with_schema).collect()
}

fn differences(node: &Node, view: &View<'_>, names: &IndexNames) -> Differences {
    let (in_pool, mut found) = (in_pool(node, view, names), Differences::default());
    let shared = node.search.definitions().read();
    for (key, schema) in in_pool {
        found.add(&key, schema, &shared);
    }
    // Drops come first, as they make room.
    found.missing.sort_by_key(|edit| edit.schema.is_some());
    found
}

impl Differences {
    fn add(&mut self, key: &(u8, Vec<u8>), in_pool: Option<Arc<Schema>>, shared: &Shared) {
        let db = key.0;
        match (shared.entry(db, &key.1), shared.schemas.get(key), in_pool) {
            (None, _, Some(own)) => self.unrecorded.push(Edit::define(db, own)),
            (Some(entry), _, Some(own)) if entry.value.is_none() => {
                self.missing.push(Edit::drop(db, &own))
            }
            (Some(entry), Some(wanted), own) if own.as_ref() != Some(wanted) => {
                self.missing.push(Edit {
                    may_skip: unix_ms().saturating_sub(entry.version.time_ms)
                        < SKIPPING_DELAY_MAX_MS,
                    ..Edit::define(db, wanted.clone())
                })
            }
            _ => {}
        }
    }
}

/// Returns false if it must be tried again. It may block.
pub(super) fn reconcile(node: &Node) -> Result<bool, CommandError> {
    let Some(cluster) = node.cluster.as_ref().filter(|_| takes_writes(node)) else {
        return Ok(false);
    };
    let shared = node.search.definitions();
    let mut compared = node.search.compared_version();
    // With any slot locked, no change is under way that the version already counts.
    let Some(lock) = node
        .keyspace
        .try_lock(Access::Slots(&[0]), 10 * SLOTS_WAIT_MAX)
    else {
        return Ok(false);
    };
    // Until this comparison has succeeded, the next one takes all names.
    let (version, redefined) = match compared.take() {
        Some(version) => node.keyspace.redefined_since(version),
        None => (node.keyspace.definitions_version(), None),
    };
    drop(lock);
    let unapplied = shared.write().unapplied.replace(Default::default());
    let names = unapplied.zip(redefined).map(|(mut names, redefined)| {
        names.extend(redefined);
        names
    });
    let found = {
        let (guard, mut worker) = (node.keyspace.pin(), node.keyspace.worker());
        let view = node.keyspace.view(&mut worker, &guard, Access::LockFree, 0);
        differences(node, &view, &names)
    };
    let edits = found.missing.into_iter().chain(found.unrecorded);
    let differing = Some(
        edits
            .map(|edit| (edit.db, edit.name))
            .collect::<BTreeSet<_>>(),
    );
    let agrees = differing.iter().flatten().next().is_none()
        || apply_aside(node, |view| {
            let mut found = differences(node, view, &differing);
            let mut shared = shared.write();
            found
                .unrecorded
                .retain(|edit| shared.entry(edit.db, &edit.name).is_none());
            // With time 0 they lose against any change that another node knows of.
            shared.record(cluster, &found.unrecorded, 0);
            found.missing
        })?;
    *compared = agrees.then_some(version);
    Ok(agrees)
}
