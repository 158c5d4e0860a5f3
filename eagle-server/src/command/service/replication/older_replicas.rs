//! Replicas of another version: asking one for its version, finding out what one lacks that continues with unknown data, keeping
//! one that lacks data from being promoted, and reconnecting those whose version the operator has corrected.

use crate::command::request::types;
use crate::node::Node;
use crate::repl::{Account, Bar, Omissions, Release, Replica, limit_of};
use crate::session::{ClientInfo, ReplicaOffer};
use eagle_base::process::threads;
use eagle_base::propagation::filler::stand_in;
use eagle_cluster::outbound::Login;
use eagle_core::store::{Access, KeyInfo, SLOTS, View};
use eagle_rdb::module_type::{Modules, Recipient};
use eagle_rdb::{Format, Lack};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// How many keys are looked at with one lock of their slot.
const KEYS_PER_LOCK: usize = 128;
/// How long to wait for a slot before checking that the search is still wanted.
const SLOT_WAIT_MAX: Duration = Duration::from_millis(100);

/// Asks a client that has introduced itself as a Redis or Valkey replica for its version and modules. `None` for any other.
pub(crate) fn ask(
    node: &Arc<Node>,
    client: &ClientInfo,
    offer: &ReplicaOffer,
) -> Option<impl Future<Output = ()> + use<>> {
    let port = u16::try_from(offer.port).ok().filter(|port| *port != 0)?;
    let is_wanted = node.config.load().replication.repl_ask_replicas;
    if !is_wanted || !offer.takes_new_ids || offer.is_eagledb {
        return None;
    }
    // Not the announced address: a client must not make this node connect to another machine.
    let address = SocketAddr::new(client.peer?.ip().to_canonical(), port);
    let (name, node) = (offer.name(client), node.clone());
    let login = login_at(&node, client, address);
    Some(async move {
        match Release::ask(address, &login).await {
            Ok(release) => node.replication.replicas.releases.note(name, release),
            Err(cause) => tracing::info!(
                "Replica {name} cannot be asked for its version and modules at {address}: {}",
                cause.escape_debug()
            ),
        }
    })
}

/// The login has `masterauth` only for a server that knows it already: the former primary, or a client that has logged in with it.
fn login_at(node: &Node, client: &ClientInfo, address: SocketAddr) -> Login {
    let config = node.config.load();
    let (user, password) = (
        &config.replication.masteruser,
        &config.replication.masterauth,
    );
    let (user, password) = (user.as_bytes(), password.as_bytes());
    let name = if user.is_empty() { b"default" } else { user };
    let accepts = |password| node.clients.acl.authenticate(name, password).is_some();
    // A user without a password accepts any.
    let has_logged_in = client.user_name() == name && accepts(password) && !accepts(b"");
    let was_primary = (node.replication.replicas.accounts).is_origin(&format!(
        "{}:{}",
        address.ip(),
        address.port()
    ));
    let mut login = Login {
        connector: node.process.tls.replication_connector(),
        ..Login::default()
    };
    if has_logged_in || was_primary {
        (login.username, login.password) = (user.to_vec().into(), password.to_vec().into());
    }
    login
}

/// What a replica is taken for; `None` if it supports all data.
pub(crate) fn recipient(
    node: &Node,
    client: &ClientInfo,
    offer: &ReplicaOffer,
) -> Option<Recipient> {
    let declared = node.config.load().replication.repl_oldest_redis;
    (node.replication.replicas.releases).recipient(&offer.name(client), offer, declared)
}

/// Whether `repl-oldest-redis` or `repl-modules` now says something else about the replica than when it connected.
pub(crate) fn is_outdated(node: &Node, replica: &Replica) -> bool {
    let now = || recipient(node, &replica.client, &replica.offer);
    let account = replica.account.as_deref();
    account.is_some_and(|account| account.has_other_modules() || now() != Some(account.recipient))
}

/// Sends each replica that lacks data the setting that keeps it from being promoted. Call it only while the stream may grow.
pub(super) fn bar_incomplete(node: &Node) {
    let bar = match node.cluster {
        Some(_) => Bar::ForElections,
        None => Bar::ForSentinels,
    };
    if !node.config.load().replication.repl_bar_incomplete {
        return;
    }
    for replica in node.replication.replicas.all() {
        if (replica.account.as_deref()).is_some_and(|account| account.order_bar(bar)) {
            let (name, value) = bar.setting();
            tracing::warn!(
                "Replica {} gets the setting '{name} {value}', so that it is not promoted. Set that back there when it is a \
                 full copy again",
                replica.name()
            );
            (node.keyspace).append_apart(&stand_in(Bar::PING_BYTES).unwrap_or_default());
        }
    }
}

/// Disconnects such replicas. They come back by themselves, and get a snapshot if they lack something.
pub(super) fn reconnect_outdated(node: &Node) {
    for replica in node.replication.replicas.all() {
        if is_outdated(node, &replica) {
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
    let was_primary = node
        .replication
        .replicas
        .accounts
        .take_origin(&replica.name());
    // The least that it can have been taken for.
    let declared = limit_of(
        &replica.offer,
        node.config.load().replication.repl_oldest_redis,
    );
    let least = Recipient {
        format: declared.map_or(account.recipient.format, Format::limited),
        modules: Modules::default(),
    };
    if !account.resume(earlier, account.recipient != least && !was_primary) {
        return;
    }
    let (node, searched, was_whole) = (
        node.clone(),
        replica.clone(),
        account.omissions().is_empty(),
    );
    let work = move || {
        if let Some((found, has_doubtful_keys)) = search(&node, &searched, account.recipient, least)
            && account.end_search(&found, has_doubtful_keys, was_whole)
        {
            tracing::info!(
                "Disconnecting replica {}: a snapshot can now give it everything",
                searched.name()
            );
            searched.client.kill();
        }
    };
    if let Err(error) = threads::start("older-replica", work) {
        tracing::warn!("Can't start a thread to check a replica: {error}");
        replica.client.kill();
    }
}

/// The keys that `to` cannot hold, and whether there is a key that `least` cannot hold. `None` if the replica has left
/// meanwhile.
fn search(
    node: &Node,
    replica: &Replica,
    to: Recipient,
    least: Recipient,
) -> Option<(Omissions, bool)> {
    let (mut found, mut has_doubtful_keys) = (Omissions::default(), false);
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
                    has_doubtful_keys |= lack_of(&view, db, entry, least).is_some();
                    if let Some(lack) = lack_of(&view, db, entry, to) {
                        found.add_key(lack);
                    }
                };
                position = view.scan_slot(db, slot, from, KEYS_PER_LOCK, visit);
            }
        }
    }
    Some((found, has_doubtful_keys))
}

fn lack_of(view: &View<'_>, db: u8, entry: &KeyInfo<'_>, to: Recipient) -> Option<Lack> {
    let followers = &types::of(entry).followers;
    (followers.lack)(to).filter(|_| (followers.is_affected)(view, db, entry.key()))
}
