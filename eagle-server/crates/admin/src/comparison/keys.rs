//! Compares the keys of a primary and its replica while clients write. Equal offsets do not prove equal data: another product may run
//! the same write differently.
//!
//! Keys are read in batches at both servers. Those that seem to differ are read again, at the replica only once that has caught up. A
//! difference counts only if the key has not changed at the primary meanwhile, which WATCH tells.

use super::summary::{Reader, Summary};
use super::terms::{Method, Terms};
use crate::full_copy::wait_for_offset;
use crate::outcome::{Failure, Progress, fail, percent};
use crate::peer::{Peer, items_of, number_of, request, strings_of, text_of};
use crate::snapshot::{SomeKeys, shown_key};
use crate::waiting;
use eagle_cluster::SlotSet;
use eagle_core::resp::Reply;
use eagle_core::store::key_slot;
use std::collections::BTreeSet;
use std::time::Duration;

const BATCH_KEYS: usize = 250;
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
    /// The equal keys of which two products share only a part.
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

/// Brings a copy that is no replica up to date with all writes so far.
pub type CatchUp<'c> = &'c mut dyn FnMut() -> Result<(), Failure>;

struct Comparison<'r, 'a, 'c> {
    catch_up: Option<CatchUp<'c>>,
    old: Reader<'r, 'a>,
    new: Reader<'r, 'a>,
    /// A second connection to the old server.
    watcher: Peer<'a>,
    extent: Extent,
    terms: Terms,
    /// The keys that seemed to differ, perhaps because the replica was behind.
    suspects: Vec<Vec<u8>>,
    /// Those with large values. They are watched at once.
    large_suspects: Vec<Vec<u8>>,
    found: Findings,
}

/// Compares `new` with `old`. A copy that is no replica needs `catch_up`.
pub fn compare<'a>(
    old: &mut Peer<'a>,
    new: &mut Peer<'a>,
    extent: Extent,
    method: Method,
    catch_up: Option<CatchUp<'_>>,
) -> Result<Findings, Failure> {
    let mut comparison = Comparison {
        catch_up,
        terms: Terms::of(old, new, method)?,
        watcher: Peer::new(&old.address, old.access),
        old: Reader::new(old)?,
        new: Reader::new(new)?,
        extent,
        suspects: Vec::new(),
        large_suspects: Vec::new(),
        found: Findings::default(),
    };
    comparison.compare_all()?;
    Ok(comparison.found)
}

/// The keys at `cursor`, which is advanced; `None` after the last batch.
pub fn scan(
    reader: &mut Reader<'_, '_>,
    cursor: &mut Option<String>,
) -> Result<Option<Vec<Vec<u8>>>, Failure> {
    waiting::go_on()?;
    let Some(from) = cursor.take() else {
        return Ok(None);
    };
    let replies = reader.peer.call_all(
        reader.db,
        [request(&["SCAN", &from, "COUNT", &BATCH_KEYS.to_string()])],
    )?;
    let [next, keys] = items_of(&replies[0]) else {
        return fail(format!(
            "{} gives a wrong reply to SCAN",
            reader.peer.address
        ));
    };
    *cursor = Some(text_of(next)).filter(|next| next != "0");
    Ok(Some(strings_of(keys).map(<[u8]>::to_vec).collect()))
}

impl Comparison<'_, '_, '_> {
    fn compare_all(&mut self) -> Result<(), Failure> {
        let old = self.old.peer.section("keyspace")?;
        let new = self.new.peer.section("keyspace")?;
        let databases = old.numbered("db").chain(new.numbered("db"));
        let mut progress = Progress::begin();
        for db in databases.map(|(db, _)| db).collect::<BTreeSet<_>>() {
            (self.old.db, self.new.db) = (db, db);
            let mut cursor = Some("0".to_owned());
            while !self.has_enough()
                && let Some(keys) = scan(&mut self.old, &mut cursor)?
            {
                self.compare(keys)?;
                progress.show(|| {
                    format!(
                        "Comparing the keys: {}",
                        percent(self.found.equal, old.keys())
                    )
                });
            }
            cursor = Some("0".to_owned());
            while !self.has_enough()
                && let Some(keys) = scan(&mut self.new, &mut cursor)?
            {
                let counts = self
                    .old
                    .ask(keys.iter().map(|key| request(&[&b"EXISTS"[..], key])))?;
                let is_missing = |count: &Reply| number_of(count) == Some(0);
                let extra = keys
                    .into_iter()
                    .zip(counts)
                    .filter(|(_, count)| count.as_ref().is_ok_and(is_missing));
                self.compare(extra.map(|(key, _)| key).collect())?;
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

    fn read(&mut self, keys: &[Vec<u8>]) -> Result<Vec<(Summary, Summary)>, Failure> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        self.terms.renew_horizon();
        let old = self.old.summaries(keys, &self.terms)?;
        match &mut self.catch_up {
            Some(catch_up) => catch_up()?,
            None => {
                let offset = self
                    .old
                    .peer
                    .section("replication")?
                    .number("master_repl_offset");
                wait_for_offset(self.new.peer, offset, CATCH_UP_MAX)?;
            }
        }
        let new = self.new.summaries(keys, &self.terms)?;
        Ok(old.into_iter().zip(new).collect())
    }

    fn compare(&mut self, mut keys: Vec<Vec<u8>>) -> Result<(), Failure> {
        // Nothing else keeps such a copy from falling behind.
        if let Some(catch_up) = &mut self.catch_up {
            catch_up()?;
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
        old.has_failed || new.has_failed || old.difference(new, &self.terms).is_some()
    }

    /// Counts a key in which no difference was seen.
    fn count(&mut self, key: &[u8], old: &Summary, new: &Summary) {
        if [old, new].iter().any(|it| it.is_refused || it.has_failed) {
            return self.found.refused.add(key);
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
        let db = self.old.db;
        let keys = std::slice::from_ref(&key);
        self.watcher
            .try_call_all(db, &[request(&[&b"WATCH"[..], &key])])?;
        let (old, new) = self.read(keys)?.remove(0);
        // WATCH may be forbidden, and misses some changes, such as those of consumer groups.
        let is_stable = self.is_suspect(&old, &new) && {
            let again = self.old.summaries(keys, &self.terms)?.remove(0);
            old.difference(&again, &self.terms).is_none() && old.has_failed == again.has_failed
        };
        let outcome = self.watcher.with(|client| {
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
