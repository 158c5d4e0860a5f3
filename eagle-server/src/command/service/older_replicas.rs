//! Replicas of another version: finding out what one lacks that continues with unknown data, and reconnecting those whose
//! version the operator has corrected.

use crate::command::request::types;
use crate::node::Node;
use crate::repl::{Account, Omissions, Replica, limit_of};
use eagle_base::config::Config;
use eagle_core::store::{Access, KeyInfo, SLOTS, View};
use eagle_rdb::module_type::{Coding, Module, modules};
use eagle_rdb::{Format, Lack};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// How many keys are looked at with one lock of their slot.
const KEYS_PER_LOCK: usize = 128;
/// How long to wait for a slot before checking that the search is still wanted.
const SLOT_WAIT_MAX: Duration = Duration::from_millis(100);

/// Whether `repl-oldest-redis` or `repl-modules` now says something else about the replica than when it connected.
pub(crate) fn is_outdated(replica: &Replica, config: &Config) -> bool {
    let offer = &replica.offer;
    let has_other_version = offer.limit != limit_of(offer, config.replication.repl_oldest_redis);
    let has_other_modules = (replica.account.as_deref()).is_some_and(Account::has_other_modules);
    offer.limit.is_some() && (has_other_version || has_other_modules)
}

/// Disconnects such replicas. They come back by themselves, and get a snapshot if they lack something.
pub(super) fn reconnect_outdated(node: &Node) {
    for replica in node.replicas.all() {
        if is_outdated(&replica, &node.config.load()) {
            tracing::info!(
                "Disconnecting replica {}: repl-oldest-redis or repl-modules has changed",
                replica.name()
            );
            replica.client.kill();
        }
    }
}

/// A replica continues by a partial synchronisation. `earlier` is the account of its last connection, if that covers its
/// data. Unless it is known to be whole, a thread searches for keys that it cannot hold.
pub(crate) fn resume(node: &Arc<Node>, replica: &Arc<Replica>, earlier: Option<&Account>) {
    let Some(account) = replica.account.clone() else {
        return;
    };
    let was_primary = node.replicas.accounts.take_origin(&replica.name());
    let gets_modules = modules().into_iter().any(Module::is_at_replicas);
    if !account.resume(earlier, gets_modules && !was_primary) {
        return;
    }
    let (node, searched, was_whole) = (
        node.clone(),
        replica.clone(),
        account.omissions().is_empty(),
    );
    let work = move || {
        if let Some((found, has_module_keys)) =
            search(&node, &searched, Format::limited(account.version))
            && account.end_search(&found, has_module_keys, was_whole)
        {
            tracing::info!(
                "Disconnecting replica {}: a snapshot can now give it everything",
                searched.name()
            );
            searched.client.kill();
        }
    };
    let thread = std::thread::Builder::new().name("older-replica".to_owned());
    if let Err(error) = thread.spawn(work) {
        tracing::warn!("Can't start a thread to check a replica: {error}");
        replica.client.kill();
    }
}

/// The keys that a reader of `format` cannot hold, and whether any key has the type of a module. `None` if the replica has
/// left meanwhile.
fn search(node: &Node, replica: &Replica, format: Format) -> Option<(Omissions, bool)> {
    let (mut found, mut has_module_keys) = (Omissions::default(), false);
    let (keyspace, client) = (&node.keyspace, &replica.client);
    let databases = (0..node.config.load().databases()).map(|db| db as u8);
    for db in databases.filter(|db| keyspace.len(*db) > 0) {
        for slot in (0..SLOTS).map(|slot| slot as u16) {
            let mut position = (keyspace.slot_len(db, slot) > 0).then_some(0);
            while let Some(from) = position {
                if !client.is_replica.load(Relaxed) {
                    return None;
                }
                // There are only so many workers, so none is kept between two steps.
                let mut worker = keyspace.worker();
                let (guard, slots) = (keyspace.pin(), [slot]);
                let access = Access::Slots(&slots);
                let Some(view) = keyspace.try_view(&mut worker, &guard, access, 0, SLOT_WAIT_MAX)
                else {
                    continue;
                };
                let visit = &mut |entry: &KeyInfo<'_>, _| {
                    has_module_keys |= matches!(types::of(entry).coding, Coding::Module(_));
                    if let Some(lack) = lack_of(&view, db, entry, format) {
                        found.add_key(lack);
                    }
                };
                position = view.scan_slot(db, slot, from, KEYS_PER_LOCK, visit);
            }
        }
    }
    Some((found, has_module_keys))
}

fn lack_of(view: &View<'_>, db: u8, entry: &KeyInfo<'_>, format: Format) -> Option<Lack> {
    let followers = &types::of(entry).followers;
    (followers.lack)(format).filter(|_| (followers.is_affected)(view, db, entry.key()))
}
