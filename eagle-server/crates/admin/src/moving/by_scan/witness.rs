//! Watches the INFO of the primaries during a move by scan, to detect changes that the reports of changed keys do not show.

use crate::moving::checks::{Known, flags_of};
use crate::outcome::{Failure, counted, fail, warn};
use crate::peer::{Info, Peer, part};
use std::collections::BTreeMap;

/// The counter of changes. A snapshot lowers it.
const CHANGES: &str = "rdb_changes_since_last_save";
/// The counters of keys and fields that a server has deleted by itself.
const DELETIONS: [&str; 4] = [
    "expired_keys",
    "evicted_keys",
    "expired_subkeys",
    "expired_fields",
];

/// The old server's counters at one moment.
#[derive(Clone, Copy, Default)]
pub(super) struct Counters {
    changes: u64,
    deletions: u64,
    /// The calls of all commands that may write; `None` if the server counts no calls.
    write_calls: Option<u64>,
}

/// Watches one old primary.
pub(super) struct Witness {
    /// The server's INFO at the start.
    old: Info,
    /// The counters from just before the change reports were last read.
    last: Counters,
    /// The count of write calls one round earlier. Calls and changes are not read at the same instant, so a call may appear one round
    /// before its change.
    earlier_calls: Option<u64>,
    /// Whether each command that the old server has counted may write.
    may_write: BTreeMap<String, bool>,
}

impl Witness {
    pub fn begin(old: &mut Peer<'_>) -> Result<Witness, Failure> {
        let info = old.info()?;
        if info.text(CHANGES).is_empty() {
            warn(&format!(
                "the INFO of {} has no {CHANGES}, so only its reports show whether clients still write.",
                old.address
            ));
        }
        let mut witness = Witness {
            old: info,
            last: Counters::default(),
            earlier_calls: None,
            may_write: BTreeMap::new(),
        };
        witness.last = witness.count(old)?;
        witness.earlier_calls = witness.last.write_calls;
        Ok(witness)
    }

    /// Reads the old server's counters. Fails unless it has been the same primary since the start.
    pub fn count(&mut self, old: &mut Peer<'_>) -> Result<Counters, Failure> {
        let info = same_primary(old, &self.old)?;
        let mut write_calls = None;
        for (field, figures) in old.section("commandstats")?.fields() {
            let Some(name) = field.strip_prefix("cmdstat_") else {
                continue;
            };
            if !self.may_write.contains_key(name) {
                let may_write = match flags_of(old, name)? {
                    Known::Yes(flags) => flags.iter().any(|flag| flag == "write"),
                    Known::No | Known::NotTold => true,
                };
                self.may_write.insert(name.to_owned(), may_write);
            }
            let calls: u64 = part(figures, "calls").parse().unwrap_or(0);
            *write_calls.get_or_insert(0) += if self.may_write[name] { calls } else { 0 };
        }
        Ok(Counters {
            changes: info.number(CHANGES),
            deletions: DELETIONS.iter().map(|name| info.number(name)).sum(),
            write_calls,
        })
    }

    /// Whether a client has written since the last call. `before` was read before the change reports, and `after` after them, if there were
    /// any. A report that no expiry or eviction explains counts as a write, even if the counter of changes has not moved.
    pub fn has_writes(&mut self, before: Counters, after: Option<Counters>) -> bool {
        let last = std::mem::replace(&mut self.last, before);
        let has_changed = before.changes > last.changes
            || after.is_some_and(|after| after.deletions == last.deletions);
        // Some servers count expiry as a change.
        let calls = after.unwrap_or(before).write_calls;
        let earlier_calls = std::mem::replace(&mut self.earlier_calls, last.write_calls);
        has_changed && (calls.is_none() || calls != earlier_calls)
    }

    /// Warns if the old server has lost a replica. If that replica was promoted, it may take writes that no change report shows.
    pub fn warn_of_lost_replicas(&self, old: &mut Peer<'_>) -> Result<(), Failure> {
        const REPLICAS: &str = "connected_slaves";
        if old.info()?.number(REPLICAS) < self.old.number(REPLICAS) {
            warn(&format!(
                "a replica has left {} during the move. If it was promoted, its writes are NOT COPIED.",
                old.address
            ));
        }
        Ok(())
    }
}

/// The INFO of a new primary. `first` is its INFO from the start. Fails if it has restarted, changed its role or evicted keys since then.
pub(super) fn check_new(new: &mut Peer<'_>, first: &Info) -> Result<Info, Failure> {
    let info = same_primary(new, first)?;
    match (info.number("evicted_keys")).saturating_sub(first.number("evicted_keys")) {
        0 => Ok(info),
        keys => fail(format!(
            "{} has evicted {} to make room; raise its maxmemory",
            new.address,
            counted(keys, "key")
        )),
    }
}

/// The server's INFO. `first` is its INFO from the start. Fails unless it is still the same process, and has been a primary all the time.
pub(super) fn same_primary(peer: &mut Peer<'_>, first: &Info) -> Result<Info, Failure> {
    let (info, address) = (peer.info()?, &peer.address);
    // A promotion stores the former replication ID in this field. A new backlog only clears the field.
    let former = info.text("master_replid2");
    let was_promoted = former != first.text("master_replid2") && former.contains(|it| it != '0');
    if info.text("run_id") != first.text("run_id") {
        fail(format!(
            "another server answers at {address} now, after a restart or a failover"
        ))
    } else if !info.is_primary() || was_promoted {
        fail(format!("{address} has become a replica during the move"))
    } else {
        Ok(info)
    }
}
