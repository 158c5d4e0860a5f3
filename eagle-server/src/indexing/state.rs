//! All indexes at one position of the journal, and the bounded steps that advance them.

use super::building::{Build, Walk, scan};
use super::checkpoint::SavedIndex;
use super::live::{Key, Live};
use super::reading::{Reason, Unread};
use super::registry::Registry;
use super::source::{Interrupt, Source};
use eagle_core::store::{JournalNote, Keyspace};
use eagle_search::Slots;
use hashbrown::{HashMap, HashSet};
use std::collections::BTreeSet;
use std::sync::Arc;

/// About how many keys one step reads, unless it reaches its limit in bytes first.
pub(super) const STEP_KEYS: usize = 2048;

/// After a restart, the note of a longer key names only its slot.
const NOTED_KEY_BYTES_MAX: usize = 4088;

/// The changes that a state must have.
#[derive(Clone, Copy)]
pub(super) struct Goal {
    version: u64,
    position: u64,
}

impl Goal {
    /// All changes so far.
    pub fn present(keyspace: &Keyspace) -> Goal {
        Goal {
            version: keyspace.definitions_version(),
            position: keyspace.journal_head(),
        }
    }
}

/// The index that a query is for.
#[derive(Clone, Copy)]
pub(crate) struct Need<'n> {
    pub db: u8,
    /// A name or an alias.
    pub name: &'n [u8],
    /// The query uses so many of the schema's first fields.
    pub fields: usize,
}

impl Need<'_> {
    /// With all fields.
    pub fn whole(db: u8, name: &[u8]) -> Need<'_> {
        Need {
            db,
            name,
            fields: usize::MAX,
        }
    }
}

/// Notes whose keys are being read.
#[derive(Clone)]
struct Batch {
    unread: Unread,
    /// The position after the notes.
    end: u64,
    /// The documents of whole slots were removed, so the indexes may lack unchanged keys until the batch ends.
    has_gaps: bool,
}

/// The indexes of all databases.
#[derive(Clone, Default)]
pub(super) struct State {
    /// The version of the definitions; `None` before they are read.
    pub version: Option<u64>,
    /// No later version concerns the notes before this position.
    pub defined_until: u64,
    pub changes_since_narrowing: usize,
    /// The indexes have the changes of all notes before this position.
    pub position: u64,
    pub indexes: Registry,
    /// The oldest first.
    pub builds: Vec<Build>,
    /// Rises when definitions change, and when a build begins or ends.
    pub milestone: u64,
    batch: Option<Batch>,
    /// The indexes of the last checkpoint by their ids, until the definitions are read.
    pub saved: Arc<HashMap<u64, SavedIndex>>,
}

impl State {
    pub fn from_checkpoint(position: u64, saved: Arc<HashMap<u64, SavedIndex>>) -> State {
        State {
            position,
            saved,
            ..State::default()
        }
    }

    pub fn find(&self, need: Need<'_>) -> Option<&Arc<Live>> {
        self.indexes.find(need.db, need.name)
    }

    /// The build that a query must wait for.
    pub fn awaited(&self, need: Need<'_>) -> Option<&Build> {
        self.build_of(self.find(need).filter(|live| live.lacks(need.fields))?)
    }

    fn has_gaps(&self) -> bool {
        self.batch.as_ref().is_some_and(|batch| batch.has_gaps)
    }

    pub fn has_reached(&self, goal: Goal) -> bool {
        self.version >= Some(goal.version) && self.position >= goal.position && !self.has_gaps()
    }

    /// The bytes that the documents of `key` take in all indexes.
    pub fn bytes_of(&self, db: u8, key: &[u8]) -> u64 {
        let indexes = self.indexes.covering(key).filter(|live| live.db == db);
        indexes.map(|live| live.index.bytes_of(key)).sum()
    }

    /// The bytes of the parts that are not in the pool yet.
    pub fn unstored_bytes(&self) -> u64 {
        self.indexes.sizes.unstored
    }

    /// Whether the index can answer a query, or is known not to exist.
    pub fn is_ready(&self, goal: Goal, need: Need<'_>, now_ms: u64) -> bool {
        let is_whole =
            |live: &Arc<Live>| !live.lacks(need.fields) && live.index.lapsed(now_ms).is_empty();
        self.has_reached(goal) && self.find(need).is_none_or(is_whole)
    }

    /// One step towards [`State::is_ready`]. After an error the state must be dropped, as after all steps.
    pub fn step_for(
        &mut self,
        source: Source<'_>,
        goal: Goal,
        need: Need<'_>,
    ) -> Result<(), Interrupt> {
        if !self.has_reached(goal) {
            return self.catch_up(source);
        }
        self.read_definitions(source)?;
        if let Some(build) = self.awaited(need) {
            return self.build(source, build.number);
        }
        let Some(live) = self.find(need) else {
            return Ok(());
        };
        let lapsed = live.index.lapsed(source.now_ms).into_iter();
        let mut unread = Unread::of(lapsed.map(|key| (live.id(), key.into())).collect());
        self.read(source, &mut unread, Reason::Noted).map(drop)
    }

    /// Reads the definitions if they have changed, and the keys of the next notes.
    pub fn catch_up(&mut self, source: Source<'_>) -> Result<(), Interrupt> {
        self.read_definitions(source)?;
        self.read_notes(source)
    }

    /// Has the notes from `position` on read again, if the state is beyond it.
    pub fn go_back_to(&mut self, position: u64) {
        if position >= self.batch.as_ref().map_or(self.position, |batch| batch.end) {
            return;
        }
        self.position = self.position.min(position);
        if let Some(batch) = &mut self.batch {
            batch.end = self.position;
        }
    }

    pub(super) fn read_notes(&mut self, source: Source<'_>) -> Result<(), Interrupt> {
        if self.batch.is_none() {
            self.begin_batch(source)?;
        }
        let Some(mut batch) = self.batch.take() else {
            return Ok(());
        };
        match self.read(source, &mut batch.unread, Reason::Noted)? {
            true => self.position = batch.end,
            false => self.batch = Some(batch),
        }
        Ok(())
    }

    fn begin_batch(&mut self, source: Source<'_>) -> Result<(), Interrupt> {
        let Some((mut entries, mut end)) =
            source.keyspace.journal_entries(self.position, STEP_KEYS)
        else {
            return self.begin_anew(source);
        };
        // A newer index needs the later notes too.
        if self.version != Some(source.keyspace.definitions_version()) {
            end = end.min(self.defined_until).max(self.position);
            entries.retain(|entry| entry.position < end);
        }
        // Only the last note of a key counts, so that documents are in the order of their last change.
        let mut seen = HashSet::with_capacity(entries.len());
        let last = Vec::from_iter(
            entries
                .iter()
                .rev()
                .filter(|entry| seen.insert((entry.scope, &entry.note))),
        );
        let (mut keys, mut slots) = (Vec::new(), Vec::new());
        for entry in last.into_iter().rev() {
            match &entry.note {
                JournalNote::Slot(slot) => slots.push(*slot),
                JournalNote::Key(key) => {
                    let readers = self
                        .indexes
                        .covering(key)
                        .filter(|live| live.follows(entry));
                    keys.extend(readers.map(|live| (live.id(), key.clone())));
                }
            }
        }
        let has_gaps = !slots.is_empty();
        if has_gaps {
            keys.splice(..0, self.remove_slots(source, &slots)?);
        }
        self.batch = Some(Batch {
            unread: Unread::of(keys),
            end,
            has_gaps,
        });
        Ok(())
    }

    /// Empties all indexes, because the journal has lost notes.
    fn begin_anew(&mut self, source: Source<'_>) -> Result<(), Interrupt> {
        self.position = source.keyspace.journal_skip();
        // The walk passes over empty slots, so the keys of the skipped notes must be in place.
        source.await_writers()?;
        if self.indexes.all().any(|live| self.progress(live) > 0.0) {
            tracing::warn!(
                "The search indexes are built again: more keys have changed since they were stored than the journal holds"
            );
        }
        for live in Vec::from_iter(self.indexes.all().map(|live| live.emptied())) {
            self.begin(source.keyspace, live);
        }
        Ok(())
    }

    /// Removes the documents of slots that were flushed in some database. Returns the keys to read for them.
    fn remove_slots(
        &mut self,
        source: Source<'_>,
        slots: &[u16],
    ) -> Result<Vec<(u64, Key)>, Interrupt> {
        let (set, mut keys) = (slots.iter().copied().collect::<Slots>(), Vec::new());
        let (mut databases, mut emptied) = (BTreeSet::new(), Vec::new());
        for live in self.indexes.all() {
            databases.insert(live.db);
            let mut own = live.index.keys_in(&set);
            match live.coverage.since {
                // Only the index knows which keys belong to it.
                Some(_) => keys.extend(own.map(|key| (live.id(), key.into()))),
                None => emptied.extend(own.next().map(|_| live.id())),
            }
        }
        for id in emptied {
            self.indexes
                .revise(id, |live| live.index.remove_slots(&set));
        }
        for (db, &slot) in databases
            .into_iter()
            .flat_map(|db| slots.iter().map(move |slot| (db, slot)))
        {
            let mut walk = Walk {
                slot,
                ..Walk::default()
            };
            while walk.slot == slot {
                scan(source, db, &mut walk, |key| {
                    let is_reader = |live: &&Arc<Live>| {
                        live.db == db
                            && (live.coverage.since.is_none() || key.len() > NOTED_KEY_BYTES_MAX)
                    };
                    let readers = self.indexes.covering(key).filter(is_reader);
                    keys.extend(readers.map(|live| (live.id(), key.into())));
                })?;
            }
        }
        self.check_databases(source).map(|()| keys)
    }

    /// Fails if indexes may belong to other databases by now. A key may be read for a schema that has been replaced since.
    pub(super) fn check_databases(&self, source: Source<'_>) -> Result<(), Interrupt> {
        match self.version >= Some(source.keyspace.databases_version()) {
            true => Ok(()),
            false => Err(Interrupt::Redefined),
        }
    }
}
