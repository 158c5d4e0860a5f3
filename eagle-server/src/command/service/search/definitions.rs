//! Finding and changing the definitions of indexes: in the pool, in the replication stream, and in the cluster's catalogue.

use crate::command::notify::end::commit;
use crate::command::request::context::SLOTS_WAIT_MAX;
use crate::command::request::errors::CommandError;
use crate::command::request::types::modules;
use crate::indexing;
use crate::node::services::Shared;
use crate::node::{Node, unix_ms};
use eagle_base::log::user_data;
use eagle_cluster::Cluster;
use eagle_core::store::{Access, StoreError, View, key_slot};
use eagle_search::schema::{Schema, dictionary_requests};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The new definition of an index, or `None` to drop the index.
pub(in crate::command) struct Edit {
    pub db: u8,
    pub name: Vec<u8>,
    pub schema: Option<Arc<Schema>>,
}

impl Edit {
    pub fn define(db: u8, schema: impl Into<Arc<Schema>>) -> Edit {
        let schema = schema.into();
        Edit {
            db,
            name: schema.name.clone(),
            schema: Some(schema),
        }
    }

    pub fn drop(db: u8, schema: &Schema) -> Edit {
        Edit {
            db,
            name: schema.name.clone(),
            schema: None,
        }
    }
}

/// The slot of all keys that an index covers, if its prefixes have hash tags of one slot.
pub(in crate::command) fn home(schema: &Schema) -> Option<u16> {
    let slot_of = |prefix: &Vec<u8>| {
        let tag = &prefix[memchr::memchr(b'{', prefix)? + 1..];
        (memchr::memchr(b'}', tag)? > 0).then(|| key_slot(prefix))
    };
    let mut slots = schema.prefixes.iter().map(slot_of);
    let first = slots.next()?;
    first.filter(|_| slots.all(|slot| slot == first))
}

/// The index that clients know by this name or alias.
pub(in crate::command) fn find(
    node: &Node,
    view: &View<'_>,
    db: u8,
    name: &[u8],
) -> Option<Arc<Schema>> {
    let in_pool = || node.indexes().schema(view, db, name);
    if node.cluster.is_none() {
        return in_pool();
    }
    let shared = &node.services().definitions;
    let found = shared.read().find(db, name);
    found.or_else(|| in_pool().filter(|schema| shared.read().entry(db, &schema.name).is_none()))
}

/// All indexes that clients know in a database.
pub(in crate::command) fn all(node: &Node, view: &View<'_>, db: u8) -> Vec<Arc<Schema>> {
    let mut all = indexing::definitions(view, db);
    let shared = node.services().definitions.read();
    all.retain(|schema| shared.entry(db, &schema.name).is_none());
    all.extend(shared.of_db(db).cloned());
    all
}

/// Changes the pool, with all slots locked. `replicate` gets the requests for the stream, which can be applied twice.
pub(in crate::command) fn apply(
    node: &Node,
    view: &mut View<'_>,
    Edit {
        db,
        name,
        schema: new,
    }: &Edit,
    mut replicate: impl FnMut(u8, &[&[u8]]),
) -> Result<(), StoreError> {
    let old = node
        .indexes()
        .schema(view, *db, name)
        .filter(|old| old.name == *name);
    match new {
        Some(new) => indexing::define(view, *db, new)?,
        None => drop(indexing::undefine(view, *db, name)?),
    }
    if let Some(requests) = dictionary_requests(old.as_deref(), new.as_deref()) {
        requests.iter().for_each(|words| replicate(*db, words));
        return Ok(());
    }
    // No command removes fields or synonyms, so the stream has such an index dropped and created again.
    let kept = old.as_ref().filter(|old| {
        new.as_ref()
            .is_some_and(|new| new.indexes_like(old) && added_synonyms(Some(new), old).is_empty())
    });
    if old.is_some() && kept.is_none() {
        replicate(*db, &[b"FT._DROPINDEXIFX", name]);
    }
    let Some(new) = new else {
        return Ok(());
    };
    if kept.is_none() {
        let words = new.words();
        let mut request: Vec<&[u8]> = vec![b"FT._CREATEIFNX"];
        request.extend(words.iter().map(Vec::as_slice));
        replicate(*db, &request);
        warn_of_replicas(node, name);
    }
    for words in added_synonyms(kept.map(Arc::as_ref), new) {
        replicate(*db, &[&[&b"FT.SYNUPDATE"[..], name], &words[..]].concat());
    }
    let before = kept.map_or(&[][..], |old| &old.aliases);
    for alias in before.iter().filter(|alias| !new.aliases.contains(alias)) {
        // The index to which the alias has moved may have been changed first.
        match node.indexes().schema(view, *db, alias) {
            Some(heir) if heir.name != *alias => {
                replicate(*db, &[b"FT.ALIASUPDATE", alias, &heir.name])
            }
            _ => replicate(*db, &[b"FT._ALIASDELIFX", alias]),
        }
    }
    for alias in new.aliases.iter().filter(|alias| !before.contains(alias)) {
        replicate(*db, &[b"FT.ALIASUPDATE", alias, name]);
    }
    Ok(())
}

/// The synonyms that only `new` has. Each list has a group, followed by terms.
fn added_synonyms<'s>(old: Option<&Schema>, new: &'s Schema) -> Vec<Vec<&'s [u8]>> {
    let known: BTreeMap<_, _> = old.iter().flat_map(|old| old.synonyms.groups()).collect();
    let lists = new.synonyms.groups().map(|(group, terms)| {
        let added = terms
            .iter()
            .filter(|term| known.get(group).is_none_or(|old| !old.contains(*term)));
        [group]
            .into_iter()
            .chain(added)
            .map(Vec::as_slice)
            .collect::<Vec<_>>()
    });
    lists.filter(|words| words.len() > 1).collect()
}

fn warn_of_replicas(node: &Node, name: &[u8]) {
    for replica in node.replicas.all() {
        if replica
            .offer
            .limit
            .is_some_and(|version| !modules::replica_has_search(version))
        {
            tracing::warn!(
                "Replica {} does not get the search index '{}': only EagleDB does, and Redis if repl-modules names search",
                replica.name(),
                user_data(name.escape_ascii())
            );
        }
    }
}

/// Records changes for the whole cluster. Returns their entries, which the caller spreads.
pub(in crate::command) fn share(node: &Node, cluster: &Cluster, edits: &[Edit]) -> Vec<u8> {
    let mut shared = node.services().definitions.write();
    shared.record(cluster, edits, unix_ms())
}

pub(in crate::command) fn takes_writes(node: &Node) -> bool {
    let is_ready = node.is_serving.load(Ordering::Acquire) && node.loading.current().is_none();
    is_ready && !node.following.is_replica() && node.pause.current(unix_ms()).is_none()
}

/// Locks all slots outside a command, and makes the changes that `plan` returns. Returns false if the node takes no writes now,
/// or a slot is busy.
pub(in crate::command) fn apply_aside(
    node: &Node,
    plan: impl FnOnce(&View<'_>) -> Vec<Edit>,
) -> Result<bool, CommandError> {
    let keyspace = &node.keyspace;
    if !takes_writes(node)
        || keyspace
            .try_lock(Access::All, 10 * SLOTS_WAIT_MAX)
            .is_none()
    {
        return Ok(false);
    }
    let (guard, mut worker) = (keyspace.pin(), keyspace.worker());
    let mut view = keyspace.view(&mut worker, &guard, Access::All, unix_ms());
    if !takes_writes(node) {
        return Ok(false);
    }
    let mut stream = node.stream();
    let outcome = plan(&view).iter().try_for_each(|edit| {
        view.use_reserve(edit.schema.is_none());
        apply(node, &mut view, edit, |db, words| stream.push(db, words))
    });
    node.note_changes(view.dirty());
    drop(commit(node, &mut view, &mut stream));
    Ok(outcome.map(|()| true)?)
}

/// How the pool differs from the cluster's catalogue.
#[derive(Default)]
struct Differences {
    /// The changes that the pool lacks.
    missing: Vec<Edit>,
    /// The definitions of which the catalogue has no record: they came with a file, or from a former primary.
    unrecorded: Vec<Edit>,
}

fn differences(node: &Node, view: &View<'_>) -> Differences {
    let mut found = Differences::default();
    for db in (0..node.config.load().databases()).map(|db| db as u8) {
        let in_pool = indexing::definitions(view, db);
        found.add(db, &in_pool, &node.services().definitions.read());
    }
    // Drops come first, as they make room.
    found.missing.sort_by_key(|edit| edit.schema.is_some());
    found
}

impl Differences {
    fn add(&mut self, db: u8, in_pool: &[Arc<Schema>], shared: &Shared) {
        for schema in in_pool {
            match shared.entry(db, &schema.name) {
                None => self.unrecorded.push(Edit::define(db, schema.clone())),
                Some(entry) if entry.value.is_none() => self.missing.push(Edit::drop(db, schema)),
                Some(_) => {}
            }
        }
        let by_name: BTreeMap<_, _> = in_pool
            .iter()
            .map(|schema| (&schema.name, schema))
            .collect();
        let outdated = shared
            .of_db(db)
            .filter(|schema| by_name.get(&schema.name) != Some(schema));
        self.missing
            .extend(outdated.map(|schema| Edit::define(db, schema.clone())));
    }
}

/// Makes the pool of a primary agree with the cluster's catalogue. Returns false if that must be tried again. It may block.
pub(super) fn reconcile(node: &Node) -> Result<bool, CommandError> {
    let Some(cluster) = node.cluster.as_ref().filter(|_| takes_writes(node)) else {
        return Ok(false);
    };
    let found = {
        let (guard, mut worker) = (node.keyspace.pin(), node.keyspace.worker());
        differences(
            node,
            &node.keyspace.view(&mut worker, &guard, Access::LockFree, 0),
        )
    };
    if found.missing.is_empty() && found.unrecorded.is_empty() {
        return Ok(true);
    }
    apply_aside(node, |view| {
        let mut found = differences(node, view);
        let mut shared = node.services().definitions.write();
        found
            .unrecorded
            .retain(|edit| shared.entry(edit.db, &edit.name).is_none());
        // With time 0 they lose against any change that another node knows of.
        shared.record(cluster, &found.unrecorded, 0);
        found.missing
    })
}
