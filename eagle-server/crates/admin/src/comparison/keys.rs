//! Compares the keys of a primary and its replica while clients write. Equal offsets do not prove equal data: another product may run
//! the same write differently.
//!
//! Keys are read in batches at both servers. Those that seem to differ are read again, at the replica only once that has caught up. A
//! difference counts only if the key has not changed at the primary meanwhile, which WATCH tells.

use super::summary::{Reader, Summary};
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
    /// The keys that seemed to differ, perhaps because the replica was behind.
    suspects: Vec<Vec<u8>>,
    found: Findings,
}

/// Compares the replica `new` with its primary `old`. With `catch_up`, it is another kind of copy.
pub fn compare<'a>(
    old: &mut Peer<'a>,
    new: &mut Peer<'a>,
    extent: Extent,
    catch_up: Option<CatchUp<'_>>,
) -> Result<Findings, Failure> {
    let mut comparison = Comparison {
        catch_up,
        watcher: Peer::new(&old.address, old.access),
        old: Reader::new(old)?,
        new: Reader::new(new)?,
        extent,
        suspects: Vec::new(),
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
        let old = self.old.summaries(keys)?;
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
        Ok(old.into_iter().zip(self.new.summaries(keys)?).collect())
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
        let old = self.old.summaries(&keys)?;
        let new = self.new.summaries(&keys)?;
        self.classify(keys, old.into_iter().zip(new));
        if self.suspects.len() >= BATCH_KEYS {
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
            if old.difference(&new).is_some() {
                self.suspects.push(key);
            } else if old.is_refused || new.is_refused {
                self.found.refused.add(&key);
            } else {
                self.found.equal += 1;
            }
        }
    }

    fn settle_suspects(&mut self) -> Result<(), Failure> {
        for _ in 0..ROUNDS {
            let keys = std::mem::take(&mut self.suspects);
            let summaries = self.read(&keys)?;
            self.classify(keys, summaries);
        }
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
        // WATCH may be forbidden, and misses some changes, such as the expiry of fields.
        let is_stable = self.old.summaries(keys)?[0] == old;
        let outcome = self.watcher.with(|client| {
            client.request(&["MULTI"])?;
            client.request(&["EXEC"])
        })?;
        match old.difference(&new) {
            None => self.found.equal += 1,
            Some(how) if is_stable && matches!(outcome, Reply::Array(_) | Reply::Error(_)) => {
                self.found.slots.insert(key_slot(&key));
                if !self.found.is_list_full() {
                    let line = format!("{} of database {db} {how}", shown_key(&key));
                    self.found.differences.push(line);
                }
            }
            Some(_) => self.found.busy.add(&key),
        }
        Ok(())
    }
}
