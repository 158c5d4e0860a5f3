//! Compares the keys of a primary and its replica while clients write. Equal offsets do not prove equal data: another product may run
//! the same write differently.
//!
//! Keys are read in batches at both servers. Those that seem to differ are read again, at the replica only once that has caught up. A
//! difference counts only if the key has not changed at the primary meanwhile, which WATCH tells.

use super::readers::{BATCH_KEYS, Owner, Readers};
use super::summary::Summary;
use super::terms::{Method, Terms};
use crate::full_copy::wait_for_offset;
use crate::outcome::{Failure, Progress, percent};
use crate::peer::{Info, Peer, request};
use crate::snapshot::{SomeKeys, shown_key};
use eagle_cluster::SlotSet;
use eagle_core::resp::Reply;
use eagle_core::store::key_slot;
use std::collections::BTreeSet;
use std::time::Duration;

/// How often the suspects are read together, before each is watched.
const ROUNDS: usize = 5;
const CATCH_UP_MAX: Duration = Duration::from_secs(300);
/// So many differences are described.
const DIFFERENCES_MAX: usize = 10;

/// How far a comparison goes if it finds differences.
#[derive(Clone, Copy, PartialEq)]
pub enum Extent {
    FirstKeys,
    AllSlots,
}

#[derive(Default)]
pub struct Findings {
    pub equal: u64,
    /// The keys that kept changing, and those that a server did not show.
    pub busy: SomeKeys,
    pub refused: SomeKeys,
    /// Which server has refused the first of those keys, and with which error.
    pub refusal: String,
    /// The keys in which no difference was found, but which could be compared only in part, because the servers are different products,
    /// such as Redis and EagleDB.
    pub partial: SomeKeys,
    /// The first keys that differ, and how.
    pub differences: Vec<String>,
    /// The slots with a key that differs.
    pub slots: SlotSet,
}

impl Findings {
    pub fn is_list_full(&self) -> bool {
        self.differences.len() >= DIFFERENCES_MAX
    }
}

/// Keeps a copy of the data up to date during a comparison. It is needed if the copy was not made by replication.
pub trait Follower {
    /// Brings the copies of `keys` up to date with all writes made so far. It skips the keys for which `is_deferred` returns true.
    fn catch_up(&mut self, keys: &[Vec<u8>]) -> Result<(), Failure>;

    /// Whether the copy of this key is left outdated for now, because the key keeps changing.
    fn is_deferred(&self, key: &[u8]) -> bool;
}

struct Comparison<'r, 'a, 'c> {
    follower: Option<&'c mut dyn Follower>,
    old: Readers<'r, 'a>,
    new: Readers<'r, 'a>,
    /// A second connection to each server of the `old` side. It is used to WATCH a key while the key is compared again.
    watchers: Vec<Peer<'a>>,
    db: u64,
    extent: Extent,
    terms: Terms,
    /// The keys that seemed to differ, perhaps because the replica was behind.
    suspects: Vec<Vec<u8>>,
    /// The keys with large values that seem to differ between the servers. Their second comparison is made under WATCH at once, which saves
    /// reading them one more time.
    large_suspects: Vec<Vec<u8>>,
    found: Findings,
}

/// Compares `new` with `old`. If `new` is not a replica, pass a `follower`. If it is a replica, each side must be a single server.
pub fn compare<'r, 'a>(
    old: Vec<Owner<'r, 'a>>,
    new: Vec<Owner<'r, 'a>>,
    extent: Extent,
    method: Method,
    follower: Option<&mut dyn Follower>,
) -> Result<Findings, Failure> {
    let (mut old, mut new) = (Readers::new(old)?, Readers::new(new)?);
    let terms = Terms::of(&mut old.peers(), &mut new.peers(), method)?;
    let mut comparison = Comparison {
        follower,
        terms,
        watchers: old.all.iter().map(|reader| reader.peer.another()).collect(),
        old,
        new,
        db: 0,
        extent,
        suspects: Vec::new(),
        large_suspects: Vec::new(),
        found: Findings::default(),
    };
    comparison.compare_all()?;
    Ok(comparison.found)
}

impl Comparison<'_, '_, '_> {
    fn compare_all(&mut self) -> Result<(), Failure> {
        let old = self.old.keyspaces()?;
        let total: u64 = old.iter().map(Info::keys).sum();
        let mut databases = BTreeSet::new();
        for peer in self.old.peers().into_iter().chain(self.new.peers()) {
            databases.extend(peer.databases_to_scan()?);
        }
        let mut progress = Progress::begin();
        for db in databases {
            self.db = db;
            self.old.select(db);
            self.new.select(db);
            for at in 0..old.len() {
                let mut cursor = Some("0".to_owned());
                while !self.has_enough()
                    && let Some(keys) = self.old.scan(at, &mut cursor)?
                {
                    self.compare(keys)?;
                    let done = self.found.equal;
                    progress.show(|| format!("Comparing the keys: {}", percent(done, total)));
                }
            }
            for at in 0..self.new.all.len() {
                let mut cursor = Some("0".to_owned());
                while !self.has_enough()
                    && let Some(keys) = self.new.scan(at, &mut cursor)?
                {
                    let extra = self.old.missing(keys)?;
                    self.compare(extra)?;
                }
            }
            self.settle_suspects()?;
        }
        Ok(())
    }

    fn has_enough(&self) -> bool {
        self.extent == Extent::FirstKeys && self.found.is_list_full()
    }

    /// Whether a difference in this key would add to the findings.
    fn matters(&self, key: &[u8]) -> bool {
        !self.found.is_list_full()
            || (self.extent == Extent::AllSlots && !self.found.slots.contains(key_slot(key)))
    }

    fn is_deferred(&self, key: &[u8]) -> bool {
        (self.follower.as_ref()).is_some_and(|follower| follower.is_deferred(key))
    }

    fn read(&mut self, keys: &[Vec<u8>]) -> Result<Vec<(Summary, Summary)>, Failure> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        self.terms.renew_horizon();
        let old = self.old.summaries(keys, &self.terms)?;
        match &mut self.follower {
            Some(follower) => follower.catch_up(keys)?,
            None => {
                let info = self.old.all[0].peer.section("replication")?;
                let offset = info.number("master_repl_offset");
                wait_for_offset(self.new.all[0].peer, offset, CATCH_UP_MAX)?;
            }
        }
        let new = self.new.summaries(keys, &self.terms)?;
        Ok(old.into_iter().zip(new).collect())
    }

    fn compare(&mut self, mut keys: Vec<Vec<u8>>) -> Result<(), Failure> {
        // Nothing else keeps such a copy from falling behind.
        if let Some(follower) = &mut self.follower {
            follower.catch_up(&keys)?;
            for key in keys.extract_if(.., |key| follower.is_deferred(key)) {
                self.found.busy.add(&key);
            }
        }
        keys.retain(|key| self.matters(key));
        if keys.is_empty() {
            return Ok(());
        }
        self.terms.renew_horizon();
        let old = self.old.summaries(&keys, &self.terms)?;
        let new = self.new.summaries(&keys, &self.terms)?;
        self.classify(keys, old.into_iter().zip(new));
        if self.suspects.len() + self.large_suspects.len() >= BATCH_KEYS {
            self.settle_suspects()?;
        }
        Ok(())
    }

    fn classify(
        &mut self,
        keys: Vec<Vec<u8>>,
        summaries: impl IntoIterator<Item = (Summary, Summary)>,
    ) {
        for (key, (old, new)) in keys.into_iter().zip(summaries) {
            if !self.is_suspect(&old, &new) {
                self.count(&key, &old, &new);
            } else if old.is_large() {
                self.large_suspects.push(key);
            } else {
                self.suspects.push(key);
            }
        }
    }

    fn is_suspect(&self, old: &Summary, new: &Summary) -> bool {
        old.has_failed() || new.has_failed() || old.difference(new, &self.terms).is_some()
    }

    /// Counts a key in which no difference was found: as equal if both servers could read it, and otherwise as refused.
    fn count(&mut self, key: &[u8], old: &Summary, new: &Summary) {
        for (side, summary) in [(&self.old, old), (&self.new, new)] {
            if let Some(error) = &summary.error {
                if self.found.refused.count == 0 {
                    let server = &side.all[side.owner(key)].peer.address;
                    self.found.refusal = format!("{server} refused a read: {error}");
                }
                return self.found.refused.add(key);
            }
        }
        self.found.equal += 1;
        if old.is_partial() {
            self.found.partial.add(key);
        }
    }

    fn settle_suspects(&mut self) -> Result<(), Failure> {
        for _ in 0..ROUNDS {
            let keys = std::mem::take(&mut self.suspects);
            let summaries = self.read(&keys)?;
            self.classify(keys, summaries);
        }
        self.suspects.append(&mut self.large_suspects);
        for key in std::mem::take(&mut self.suspects) {
            if self.matters(&key) {
                self.compare_watched(key)?;
            }
        }
        Ok(())
    }

    fn compare_watched(&mut self, key: Vec<u8>) -> Result<(), Failure> {
        let (db, owner) = (self.db, self.old.owner(&key));
        let keys = std::slice::from_ref(&key);
        self.watchers[owner].try_call_all(db, &[request(&[&b"WATCH"[..], &key])])?;
        let (old, new) = self.read(keys)?.remove(0);
        // If the key still seems to differ, read it again from the old server, to see whether it has changed. WATCH alone is not enough: it
        // may be forbidden, and it misses some changes, such as changes to consumer groups.
        let is_stable = self.is_suspect(&old, &new) && !self.is_deferred(&key) && {
            let again = self.old.summaries(keys, &self.terms)?.remove(0);
            old.difference(&again, &self.terms).is_none() && old.has_failed() == again.has_failed()
        };
        let outcome = self.watchers[owner].with(|client| {
            client.request(&["MULTI"])?;
            client.request(&["EXEC"])
        })?;
        let is_stable = is_stable && matches!(outcome, Reply::Array(_) | Reply::Error(_));
        match old.difference(&new, &self.terms) {
            _ if !is_stable && self.is_suspect(&old, &new) => self.found.busy.add(&key),
            None => self.count(&key, &old, &new),
            Some(how) => {
                self.found.slots.insert(key_slot(&key));
                if !self.found.is_list_full() {
                    let line = format!("{} of database {db} {how}", shown_key(&key));
                    self.found.differences.push(line);
                }
            }
        }
        Ok(())
    }
}
