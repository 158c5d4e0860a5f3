//! Finding and changing the definitions of indexes: in the pool, in the replication stream, and in the cluster's catalogue.

use crate::command::notify::end::commit;
use crate::command::request::context::SLOTS_WAIT_MAX;
use crate::command::request::errors::CommandError;
use crate::command::request::types::modules;
use crate::indexing;
use crate::node::Node;
use eagle_base::clock::unix_ms;
use eagle_base::log::user_data;
use eagle_cluster::Cluster;
use eagle_core::store::{Access, StoreError, View, key_slot};
use eagle_search::schema::{Schema, dictionary_requests};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The new definition of an index, or `None` to drop the index.
pub(in crate::command) struct Edit {
    pub db: u8,
    pub name: Vec<u8>,
    pub schema: Option<Arc<Schema>>,
    /// False if the change comes too late for its SKIPINITIALSCAN.
    pub may_skip: bool,
}

impl Edit {
    pub fn define(db: u8, schema: impl Into<Arc<Schema>>) -> Edit {
        let schema = schema.into();
        Edit {
            db,
            name: schema.name.clone(),
            schema: Some(schema),
            may_skip: true,
        }
    }

    pub fn drop(db: u8, schema: &Schema) -> Edit {
        Edit::drop_named(db, schema.name.clone())
    }

    pub fn drop_named(db: u8, name: Vec<u8>) -> Edit {
        Edit {
            db,
            name,
            schema: None,
            may_skip: true,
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
    let shared = node.search.definitions();
    let found = shared.read().find(db, name);
    found.or_else(|| in_pool().filter(|schema| shared.read().entry(db, &schema.name).is_none()))
}

/// All indexes that clients know in a database.
pub(in crate::command) fn all(node: &Node, view: &View<'_>, db: u8) -> Vec<Arc<Schema>> {
    let mut all = indexing::definitions(view, db);
    let shared = node.search.definitions().read();
    all.retain(|schema| shared.entry(db, &schema.name).is_none());
    all.extend(shared.of_db(db).cloned());
    all
}

/// The names of the indexes that may have this alias, in the pool or in the cluster's catalogue.
pub(in crate::command) fn alias_holders(
    node: &Node,
    view: &View<'_>,
    db: u8,
    alias: &[u8],
) -> BTreeSet<Vec<u8>> {
    let in_pool = indexing::alias_holders(view, db, alias);
    let shared = node.search.definitions().read().alias_holders(db, alias);
    in_pool.into_iter().chain(shared).collect()
}

/// Changes the pool, with all slots locked. `replicate` gets the requests for the stream, which can be applied twice.
pub(in crate::command) fn apply(
    node: &Node,
    view: &mut View<'_>,
    Edit {
        db,
        name,
        schema: new,
        may_skip,
    }: &Edit,
    mut replicate: impl FnMut(u8, &[&[u8]]),
) -> Result<(), StoreError> {
    let old = match new {
        Some(new) => indexing::define(view, *db, new, *may_skip)?,
        None => indexing::undefine(view, *db, name)?,
    };
    if let Some(requests) = dictionary_requests(old.as_ref(), new.as_deref()) {
        requests.iter().for_each(|words| replicate(*db, words));
        return Ok(());
    }
    let extended = old
        .as_ref()
        .filter(|old| new.as_ref().is_some_and(|new| new.extends(old)));
    let kept = extended.filter(|old| {
        new.as_ref()
            .is_some_and(|new| commands_can_change(old, new))
    });
    if let Some(old) = old.as_ref().filter(|_| kept.is_none()) {
        let option: &[&[u8]] = if old.idle_seconds_max.is_some() {
            &[b"_FORCEKEEPDOCS"]
        } else {
            &[]
        };
        replicate(*db, &[&[&b"FT._DROPINDEXIFX"[..], name], option].concat());
    }
    let Some(new) = new else {
        return Ok(());
    };
    let mut request = |command: &[u8], words: Vec<Vec<u8>>| {
        let words = words.iter().map(Vec::as_slice);
        replicate(*db, &Vec::from_iter([command].into_iter().chain(words)));
    };
    // A replica must not leave out keys that the index has here.
    let told = Schema {
        skips_scan: new.skips_scan && *may_skip && extended.is_some() == kept.is_some(),
        ..Schema::clone(new)
    };
    match kept.map(|old| told.altering_words(old)) {
        Some(Some(words)) => request(b"FT._ALTERIFNX", words),
        Some(None) => {}
        None => {
            request(b"FT._CREATEIFNX", told.words());
            warn_of_replicas(node, name);
        }
    }
    let lists = match kept {
        Some(old) if !new.scans_after(old) => new.synonyms.lists_beyond(&old.synonyms),
        _ => new.synonyms.lists(),
    };
    for mut list in lists {
        if new.skips_scan {
            list.insert(1, b"SKIPINITIALSCAN");
        }
        replicate(*db, &[&[&b"FT.SYNUPDATE"[..], name], &list[..]].concat());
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

/// Whether commands can turn a schema into one that extends it. If not, the stream has the index dropped and created again.
fn commands_can_change(old: &Schema, new: &Schema) -> bool {
    // No command removes synonyms, and only those that add fields or synonyms ask for a scan.
    old.synonyms.lists_beyond(&new.synonyms).is_empty()
        && (!new.scans_after(old)
            || new.fields.len() > old.fields.len()
            || !new.synonyms.lists().is_empty())
}

fn warn_of_replicas(node: &Node, name: &[u8]) {
    for replica in node.replication.replicas.all() {
        let account = replica.account.as_deref();
        if account.is_some_and(|account| !modules::replica_has_search(account.recipient)) {
            tracing::warn!(
                "Replica {} does not get the search index '{}': only EagleDB does, and Redis with the module search",
                replica.name(),
                user_data(name.escape_ascii())
            );
        }
    }
}

/// Records changes for the whole cluster. Returns their entries, which the caller spreads.
pub(in crate::command) fn share(node: &Node, cluster: &Cluster, edits: &[Edit]) -> Vec<u8> {
    let mut shared = node.search.definitions().write();
    shared.record(cluster, edits, unix_ms())
}

pub(in crate::command) fn takes_writes(node: &Node) -> bool {
    let is_ready =
        node.process.is_serving.load(Ordering::Acquire) && node.files.loading.current().is_none();
    is_ready && !node.replication.following.is_replica() && !node.holds_own_writes()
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
