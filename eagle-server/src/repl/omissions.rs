//! The keys and writes that a replica of another version lacks, because its version cannot represent them.
//!
//! The primary leaves such keys out of the snapshot, and such writes out of the [stream](super::recode). The replica
//! notices nothing and acknowledges the same offsets as any other. So the primary records the omissions in an account,
//! and does not count that replica as a copy of its data until a later snapshot has brought it everything.
//!
//! The account outlives the connection, as a partial synchronisation continues the old data. If the primary has no
//! account of a replica that continues, as after a restart or a failover, it searches its keyspace for such keys.
//!
//! Before that restart, or at the former primary, the replica may have been taken for a server without modules, or for an older
//! one. If so, it is *in doubt*: it does not count, and gets a snapshot if the search finds a key that such a server would lack.
//!
//! Sentinels and clusters ask the replica itself whether it may be promoted. So the primary sends it a [`Bar`].

use eagle_rdb::module_type::{Recipient, changes_at_replicas};
use eagle_rdb::{Lack, LeftOut};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// How many replicas are remembered.
const ACCOUNTS_MAX: usize = 256;

/// What one replica lacks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Omissions {
    /// Keys that it lacks, or has only in part.
    pub keys: u64,
    /// Writes that it did not get, or got only in part.
    pub writes: u64,
    lacks: Vec<Lack>,
    /// The search of the keyspace has not ended.
    pub is_searching: bool,
    /// The replica may lack keys that it is now assumed to hold.
    is_in_doubt: bool,
    /// The replica lacks data, but a new snapshot would make it complete.
    pub needs_snapshot: bool,
}

impl Omissions {
    pub fn is_empty(&self) -> bool {
        self.lacks.is_empty()
    }

    /// Adds a key with something that the replica cannot hold.
    pub fn add_key(&mut self, lack: Lack) {
        self.keys += 1;
        self.add_lacks(&[lack]);
    }

    fn add_lacks(&mut self, lacks: &[Lack]) {
        for lack in lacks {
            if !self.lacks.contains(lack) {
                self.lacks.push(*lack);
            }
        }
    }

    /// The names of the features that the replica lacks, without commas, so that they fit into a field of INFO.
    pub fn names(&self) -> String {
        let names: Vec<&str> = self.lacks.iter().map(|lack| lack.name()).collect();
        names.join(" and ")
    }
}

/// The setting that keeps a replica from being promoted automatically.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Bar {
    ForSentinels,
    ForElections,
}

impl Bar {
    /// The length of a PING in whose place the request fits, with its padding.
    pub const PING_BYTES: usize = 96;

    pub fn setting(self) -> (&'static str, &'static str) {
        // The old names, which all versions know.
        match self {
            Bar::ForSentinels => ("slave-priority", "0"),
            Bar::ForElections => ("cluster-slave-no-failover", "yes"),
        }
    }

    pub(super) fn request(self) -> [&'static [u8]; 4] {
        let (name, value) = self.setting();
        ["CONFIG", "SET", name, value].map(str::as_bytes)
    }
}

/// The account of one connection of a replica.
#[derive(Debug)]
pub(crate) struct Account {
    /// The replica's address.
    name: String,
    /// The RDB version that the replica is assumed to read, and its modules.
    pub recipient: Recipient,
    /// How often `repl-modules` had changed when the replica connected.
    module_changes: u64,
    omissions: Mutex<Omissions>,
    is_barred: AtomicBool,
    /// The bar that is still to be sent.
    bar: Mutex<Option<Bar>>,
}

impl Account {
    pub(super) fn new(name: String, recipient: Recipient) -> Arc<Account> {
        Arc::new(Account {
            name,
            recipient,
            module_changes: changes_at_replicas(),
            omissions: Mutex::default(),
            is_barred: AtomicBool::new(false),
            bar: Mutex::default(),
        })
    }

    /// Orders the bar if the replica lacks data, once. Returns whether it has. Then a PING must be added to the stream.
    pub fn order_bar(&self, bar: Bar) -> bool {
        let is_due = !self.omissions.lock().is_empty() && !self.is_barred.swap(true, Relaxed);
        if is_due {
            *self.bar.lock() = Some(bar);
        }
        is_due
    }

    pub(super) fn take_bar(&self) -> Option<Bar> {
        self.bar.lock().take()
    }

    /// Whether `repl-modules` has changed since the replica connected.
    pub fn has_other_modules(&self) -> bool {
        self.module_changes != changes_at_replicas()
    }

    pub fn omissions(&self) -> Omissions {
        self.omissions.lock().clone()
    }

    /// Whether nothing is known or suspected to be left out.
    pub fn is_whole(&self) -> bool {
        let own = self.omissions.lock();
        own.is_empty() && !own.is_in_doubt
    }

    /// Records what the replica's snapshot lacks.
    pub(super) fn note_snapshot(&self, left_out: &LeftOut) {
        self.change(|own| {
            own.keys += left_out.count();
            own.add_lacks(left_out.lacks());
        });
    }

    /// Records that `count` more writes were left out of its stream.
    pub(super) fn note_writes(&self, count: u64, lacks: &[Lack]) {
        self.change(|own| {
            own.writes += count;
            own.add_lacks(lacks);
        });
    }

    /// The replica continues with the data that it had. `earlier` is the account of its last connection, if that covers
    /// these data. Without one, `is_doubtful` says whether the replica is in doubt. Returns whether the keyspace must be
    /// searched, which [`Account::end_search`] ends.
    pub fn resume(&self, earlier: Option<&Account>, is_doubtful: bool) -> bool {
        let earlier = earlier.map(Account::omissions);
        let is_in_doubt = earlier
            .as_ref()
            .map_or(is_doubtful, |earlier| earlier.is_in_doubt);
        let is_known_whole = earlier
            .as_ref()
            .is_some_and(|earlier| earlier.is_empty() && !earlier.is_searching);
        let earlier = earlier.unwrap_or_default();
        self.change(|own| {
            own.keys += earlier.keys;
            own.writes += earlier.writes;
            own.add_lacks(&earlier.lacks);
            own.is_searching = !is_known_whole;
            own.is_in_doubt = is_in_doubt;
        });
        !is_known_whole
    }

    /// Records the keys of the primary that the replica cannot hold. `was_whole`: nothing was known to be left out when
    /// the search began. Returns whether the replica must be disconnected, to get a snapshot.
    pub fn end_search(&self, found: &Omissions, has_doubtful_keys: bool, was_whole: bool) -> bool {
        let may_lack = !was_whole || has_doubtful_keys && self.omissions.lock().is_in_doubt;
        let needs_snapshot = may_lack && found.is_empty();
        self.change(|own| {
            own.is_in_doubt &= needs_snapshot;
            own.keys = own.keys.max(found.keys);
            own.add_lacks(&found.lacks);
            own.needs_snapshot = needs_snapshot;
            // The outcome stays open until the replica is disconnected.
            own.is_searching = needs_snapshot;
        });
        needs_snapshot
    }

    /// Whether the replica may continue by a partial synchronisation, now that it is assumed to be `recipient`. It may
    /// not if a snapshot could give it the missing data.
    pub fn may_continue(&self, recipient: Option<Recipient>) -> bool {
        let own = self.omissions.lock();
        let may_lack = !own.is_empty() || own.is_searching;
        let is_unchanged = recipient == Some(self.recipient) && !self.has_other_modules();
        !own.needs_snapshot && (!may_lack || is_unchanged)
    }

    fn change(&self, change: impl FnOnce(&mut Omissions)) {
        let mut own = self.omissions.lock();
        let was_whole = own.is_empty();
        change(&mut own);
        if was_whole && !own.is_empty() {
            let names = own.names();
            drop(own);
            tracing::warn!(
                "Replica {} is not a full copy: it lacks {names}. It does not count for WAIT, WAITAOF, \
                 min-replicas-to-write or FAILOVER",
                self.name
            );
        }
    }
}

#[derive(Default)]
pub(crate) struct Accounts {
    /// The last account of each replica, the oldest first.
    last: Mutex<VecDeque<Arc<Account>>>,
    /// The name that this node's last primary has as a replica, until it is one. The data came from there, so it is not in doubt.
    origin: Mutex<Option<String>>,
}

impl Accounts {
    pub fn note_primary(&self, address: SocketAddr) {
        *self.origin.lock() = Some(format!("{}:{}", address.ip(), address.port()));
    }

    pub fn is_origin(&self, name: &str) -> bool {
        self.origin.lock().as_deref() == Some(name)
    }

    /// Whether the replica `name` was this node's primary until now.
    pub fn take_origin(&self, name: &str) -> bool {
        self.origin
            .lock()
            .take_if(|origin| origin == name)
            .is_some()
    }

    pub fn find(&self, name: &str) -> Option<Arc<Account>> {
        let accounts = self.last.lock();
        accounts.iter().find(|known| known.name == name).cloned()
    }

    /// Replaces the account of the replica `name`. A replica that supports all data has none.
    pub(super) fn replace(&self, name: &str, account: Option<&Arc<Account>>) {
        let mut accounts = self.last.lock();
        accounts.retain(|known| known.name != name);
        accounts.extend(account.cloned());
        if accounts.len() > ACCOUNTS_MAX {
            accounts.pop_front();
        }
    }
}
