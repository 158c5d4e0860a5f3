//! All indexes at one position of the journal, and the bounded steps that advance them.

use super::checkpoint::SavedIndex;
use super::live::{Key, Live, Unread, Walk};
use super::source::{Interrupt, Source};
use eagle_core::store::{DATABASES_MAX, JournalNote, Keyspace, SLOTS, View};
use eagle_persist::indexes::schema_of;
use eagle_search::Slots;
use eagle_search::document::Document;
use eagle_search::index::Change;
use hashbrown::{HashMap, HashSet};
use smallvec::SmallVec;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};

/// About how many keys one step reads, unless it reaches its limit in bytes first.
const STEP_KEYS: usize = 2048;

/// The fewest keys that are worth a thread.
const THREAD_KEYS_MIN: usize = 256;

pub(super) static CORES: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));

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

/// Finds indexes, as places in [`State::indexes`].
#[derive(Default)]
struct Lookup {
    /// Names come before aliases.
    by_name: HashMap<Vec<u8>, Vec<usize>>,
    by_id: HashMap<u64, usize>,
    by_prefix: HashMap<Vec<u8>, Vec<usize>>,
    prefix_lengths: HashSet<usize>,
}

impl Lookup {
    fn of(indexes: &[Arc<Live>]) -> Lookup {
        let mut lookup = Lookup::default();
        for (at, live) in indexes.iter().enumerate() {
            let schema = live.index.schema();
            lookup.by_id.insert(live.id, at);
            lookup
                .by_name
                .entry(schema.name.clone())
                .or_default()
                .insert(0, at);
            for alias in &schema.aliases {
                lookup.by_name.entry(alias.clone()).or_default().push(at);
            }
            for prefix in &schema.prefixes {
                lookup.by_prefix.entry(prefix.clone()).or_default().push(at);
                lookup.prefix_lengths.insert(prefix.len());
            }
        }
        lookup
    }

    /// An index comes once for each of its prefixes that `key` has.
    fn covering(&self, key: &[u8]) -> impl Iterator<Item = usize> {
        let lengths = self.prefix_lengths.iter();
        lengths
            .filter_map(|len| self.by_prefix.get(key.get(..*len)?))
            .flatten()
            .copied()
    }
}

/// Notes whose keys are being read.
#[derive(Clone)]
struct Batch {
    /// Each with the id of its index. The last is read first.
    unread: Vec<(u64, Unread)>,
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
    /// The indexes have the changes of all notes before this position.
    pub position: u64,
    pub indexes: Vec<Arc<Live>>,
    batch: Option<Batch>,
    lookup: Arc<Lookup>,
    /// The indexes of the last checkpoint by their ids, until the definitions are read.
    saved: Arc<HashMap<u64, SavedIndex>>,
}

impl State {
    pub fn from_checkpoint(position: u64, saved: HashMap<u64, SavedIndex>) -> State {
        State {
            position,
            saved: Arc::new(saved),
            ..State::default()
        }
    }

    fn place_of(&self, db: u8, name: &[u8]) -> Option<usize> {
        let mut named = self.lookup.by_name.get(name)?.iter().copied();
        named.find(|at| self.indexes[*at].db == db)
    }

    /// The index with this name or alias.
    pub fn find(&self, db: u8, name: &[u8]) -> Option<&Arc<Live>> {
        Some(&self.indexes[self.place_of(db, name)?])
    }

    /// The index with this life, unless it was dropped or begun anew.
    pub fn living(&mut self, life: u64) -> Option<&mut Arc<Live>> {
        self.indexes.iter_mut().find(|live| live.life == life)
    }

    /// Has the index with this life built anew.
    pub fn discard(&mut self, life: u64) {
        Arc::make_mut(&mut self.saved).retain(|_, saved| saved.life() != life);
        if let Some(live) = self.living(life) {
            *live = live.anew();
        }
    }

    pub fn has_reached(&self, goal: Goal) -> bool {
        self.version >= Some(goal.version)
            && self.position >= goal.position
            && !self.batch.as_ref().is_some_and(|batch| batch.has_gaps)
    }

    /// The bytes that the documents of `key` take in all indexes.
    pub fn bytes_of(&self, db: u8, key: &[u8]) -> u64 {
        let mut places: SmallVec<[usize; 4]> = self.lookup.covering(key).collect();
        places.sort_unstable();
        places.dedup();
        let indexes = places.into_iter().map(|at| &self.indexes[at]);
        indexes
            .filter(|live| live.db == db)
            .map(|live| live.index.bytes_of(key))
            .sum()
    }

    /// The bytes of the parts that are not in the pool yet.
    pub fn unstored_bytes(&self) -> u64 {
        let parts = self.indexes.iter().flat_map(|live| {
            live.index
                .parts()
                .into_iter()
                .filter(|(number, _)| !live.stored.contains_key(number))
        });
        parts.map(|(_, part)| part.len() as u64).sum()
    }

    /// Whether this index can answer a query, or is known not to exist.
    pub fn is_ready(&self, goal: Goal, db: u8, name: &[u8], now_ms: u64) -> bool {
        let is_whole =
            |live: &Arc<Live>| live.build.is_none() && live.index.lapsed(now_ms).is_empty();
        self.has_reached(goal) && self.find(db, name).is_none_or(is_whole)
    }

    /// One step towards [`State::is_ready`]. After an error the state must be dropped, as after all steps.
    pub fn step_for(
        &mut self,
        source: Source<'_>,
        goal: Goal,
        db: u8,
        name: &[u8],
    ) -> Result<(), Interrupt> {
        if !self.has_reached(goal) {
            return self.catch_up(source);
        }
        self.read_definitions(source)?;
        let Some(at) = self.place_of(db, name) else {
            return Ok(());
        };
        if self.indexes[at].build.is_some() {
            return self.build(source, at);
        }
        let lapsed = self.indexes[at].index.lapsed(source.now_ms).into_iter();
        let keys: Vec<_> = lapsed.map(Key::from).collect();
        self.read_again(source, at, &mut keys.into(), &AtomicUsize::new(0))
            .map(drop)
    }

    /// Reads the definitions if they have changed, and the keys of the next notes.
    pub fn catch_up(&mut self, source: Source<'_>) -> Result<(), Interrupt> {
        self.read_definitions(source)?;
        self.read_notes(source)
    }

    fn read_definitions(&mut self, source: Source<'_>) -> Result<(), Interrupt> {
        let keyspace = source.keyspace;
        if self.version == Some(keyspace.definitions_version()) {
            return Ok(());
        }
        // The lock of any slot keeps definitions from changing.
        let (version, databases) = source.look(rand::random_range(0..SLOTS as u16), |view| {
            view.narrow_journal();
            let databases = (0..DATABASES_MAX as u8).map(|db| (db, view.index_definitions(db)));
            (
                keyspace.definitions_version(),
                databases.collect::<Vec<_>>(),
            )
        })?;
        let saved = std::mem::take(&mut self.saved);
        let mut former: HashMap<_, _> =
            self.indexes.drain(..).map(|live| (live.id, live)).collect();
        for (db, definitions) in databases {
            for definition in definitions {
                let (id, schema) = (definition.id, Arc::new(schema_of(&definition)));
                let live = match (former.remove(&id), saved.get(&id)) {
                    (Some(live), _) => {
                        let mut live = Live {
                            db,
                            ..Arc::unwrap_or_clone(live)
                        };
                        live.index.set_schema(schema);
                        live
                    }
                    (None, Some(saved)) => saved.open(Live::new(id, db, schema)),
                    (None, None) => Live::new(id, db, schema),
                };
                self.indexes.push(Arc::new(live));
            }
        }
        // Without a checkpoint, the state begins at the journal's head, as in `begin_anew`.
        if self.version.is_none() && saved.is_empty() && !self.indexes.is_empty() {
            source.await_writers()?;
        }
        self.lookup = Arc::new(Lookup::of(&self.indexes));
        self.version = Some(version);
        Ok(())
    }

    pub(super) fn read_notes(&mut self, source: Source<'_>) -> Result<(), Interrupt> {
        if self.batch.is_none() {
            self.begin_batch(source)?;
        }
        let Some(mut batch) = self.batch.take() else {
            return Ok(());
        };
        let bytes = AtomicUsize::new(0);
        while let Some((id, unread)) = batch.unread.last_mut() {
            if let Some(&at) = self.lookup.by_id.get(id)
                && !self.read_again(source, at, unread, &bytes)?
            {
                self.batch = Some(batch);
                return Ok(());
            }
            batch.unread.pop();
        }
        self.position = batch.end;
        Ok(())
    }

    fn begin_batch(&mut self, source: Source<'_>) -> Result<(), Interrupt> {
        let Some((notes, end)) = source.keyspace.journal_since(self.position, STEP_KEYS) else {
            return self.begin_anew(source);
        };
        // A newer index needs these notes too.
        self.check_version(source)?;
        // Only the last note of a key counts, so that documents are in the order of their last change.
        let mut seen = HashSet::with_capacity(notes.len());
        let last: Vec<_> = notes
            .iter()
            .rev()
            .filter(|note| seen.insert(*note))
            .collect();
        let (mut keys, mut slots) = (HashMap::<usize, Vec<Key>>::new(), Vec::new());
        for note in last.into_iter().rev() {
            match note {
                JournalNote::Slot(slot) => slots.push(*slot),
                JournalNote::Key(key) => {
                    for at in self.lookup.covering(key) {
                        keys.entry(at).or_default().push(key.clone());
                    }
                }
            }
        }
        let mut unread = Vec::new();
        for (at, mut keys) in keys {
            keys.dedup();
            unread.push((self.indexes[at].id, keys.into()));
        }
        let has_gaps = !slots.is_empty();
        if has_gaps {
            unread.extend(self.remove_slots(source, &slots)?);
        }
        self.batch = Some(Batch {
            unread,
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
        if self.indexes.iter().any(|live| live.progress() > 0.0) {
            tracing::warn!(
                "The search indexes are built anew: more keys have changed since they were stored than the journal holds"
            );
        }
        for live in &mut self.indexes {
            *live = live.anew();
        }
        Ok(())
    }

    /// Removes the documents of flushed slots. Returns for each index the keys that these slots have now.
    fn remove_slots(
        &mut self,
        source: Source<'_>,
        slots: &[u16],
    ) -> Result<Vec<(u64, Unread)>, Interrupt> {
        let (set, mut filled) = (slots.iter().copied().collect::<Slots>(), Vec::new());
        for &slot in slots {
            if source.view.is_some()
                || source.look(slot, |_| source.keyspace.slot_keys_in_all(slot))? > 0
            {
                filled.push(slot);
            }
        }
        let mut unread = Vec::new();
        for at in 0..self.indexes.len() {
            Live::revise(&mut self.indexes[at]).index.remove_slots(&set);
            let mut keys = Vec::new();
            for &slot in &filled {
                let mut walk = Walk {
                    slot,
                    ..Walk::default()
                };
                while walk.slot == slot {
                    self.scan(source, at, &mut walk, &mut keys)?;
                }
            }
            unread.push((self.indexes[at].id, keys.into()));
        }
        self.check_version(source).map(|()| unread)
    }

    /// Adds the next keys of the walk to an index that is being built.
    pub fn build(&mut self, source: Source<'_>, at: usize) -> Result<(), Interrupt> {
        let Live {
            db,
            build: Some(walk),
            life,
            ..
        } = *self.indexes[at]
        else {
            return Ok(());
        };
        let (mut unread, mut walk) = match self.indexes[at].walked.clone() {
            Some(walked) => walked,
            None => self.walk_on(source, at, walk)?,
        };
        // Keys that were just written take their order from the journal, not from the walk.
        self.read_notes(source)?;
        if self.indexes[at].life == life {
            let is_read = self.read_again(source, at, &mut unread, &AtomicUsize::new(0))?;
            walk.total = source.keyspace.len(db);
            let live = Live::revise(&mut self.indexes[at]);
            live.walked = (!is_read).then_some((unread, walk));
            if is_read {
                live.build = Some(walk).filter(Walk::has_slots_left);
            }
        }
        Ok(())
    }

    /// The next keys of a walk, and its place after them.
    fn walk_on(
        &self,
        source: Source<'_>,
        at: usize,
        mut walk: Walk,
    ) -> Result<(Unread, Walk), Interrupt> {
        let db = self.indexes[at].db;
        let (mut keys, passed_max) = (Vec::new(), walk.passed + 16 * STEP_KEYS as u64);
        while walk.has_slots_left() && keys.len() < STEP_KEYS && walk.passed < passed_max {
            // The count may be that of an unfinished transaction. That transaction has noted its keys.
            match source.keyspace.slot_len(db, walk.slot) {
                0 => (walk.slot, walk.position) = (walk.slot + 1, 0),
                _ => self.scan(source, at, &mut walk, &mut keys)?,
            }
        }
        self.check_version(source).map(|()| (keys.into(), walk))
    }

    fn check_version(&self, source: Source<'_>) -> Result<(), Interrupt> {
        match self.version == Some(source.keyspace.definitions_version()) {
            true => Ok(()),
            false => Err(Interrupt::Redefined),
        }
    }

    /// Collects some keys of the walk's slot that an index covers, and advances the walk.
    fn scan(
        &self,
        source: Source<'_>,
        at: usize,
        walk: &mut Walk,
        keys: &mut Vec<Key>,
    ) -> Result<(), Interrupt> {
        const LOCKED_KEYS: usize = 128;
        let live = &self.indexes[at];
        let next = source.look(walk.slot, |view| {
            view.scan_slot(
                live.db,
                walk.slot,
                walk.position,
                LOCKED_KEYS,
                &mut |entry, _| {
                    walk.passed += 1;
                    if live.index.schema().covers(entry.key()) {
                        keys.push(entry.key().into());
                    }
                },
            )
        })?;
        (walk.slot, walk.position) =
            next.map_or((walk.slot + 1, 0), |position| (walk.slot, position));
        Ok(())
    }

    /// Makes an index agree with the next keys, until the step's `bytes` reach their limit. Returns whether all keys are read.
    /// Many keys are read on all cores.
    fn read_again(
        &mut self,
        source: Source<'_>,
        at: usize,
        unread: &mut Unread,
        bytes: &AtomicUsize,
    ) -> Result<bool, Interrupt> {
        let keys = &unread.keys[unread.next..];
        let next = AtomicUsize::new(0);
        // Each key that a thread takes is read, so the keys that were read have no gaps.
        let read = |source: Source<'_>| {
            let mut changes = Vec::new();
            while bytes.load(Relaxed) < source.limit.step_bytes() {
                let place = next.fetch_add(1, Relaxed);
                let Some(key) = keys.get(place) else {
                    break;
                };
                let change = self.change(source, at, key)?;
                bytes.fetch_add(
                    size_of::<Change>() + change.bytes(self.indexes[at].index.schema()),
                    Relaxed,
                );
                changes.push((place, change));
            }
            Ok(changes)
        };
        let threads = CORES.min(keys.len().min(STEP_KEYS) / THREAD_KEYS_MIN);
        let mut changes = if threads < 2 || source.view.is_some() {
            read(source)?
        } else {
            let Source {
                keyspace,
                now_ms,
                deadline,
                stop,
                limit,
                ..
            } = source;
            let read = || {
                read(Source {
                    stop,
                    limit,
                    ..Source::new(keyspace, now_ms, deadline)
                })
            };
            std::thread::scope(|scope| {
                let spawn = |_| std::thread::Builder::new().spawn_scoped(scope, read).ok();
                let others: Vec<_> = (1..threads).filter_map(spawn).collect();
                let mut changes = read()?;
                for thread in others {
                    changes.extend(thread.join().unwrap_or_else(|panic| resume_unwind(panic))?);
                }
                Ok::<_, Interrupt>(changes)
            })?
        };
        unread.next += changes.len();
        if !changes.is_empty() {
            changes.sort_by_key(|(place, _)| *place);
            let changes = changes.into_iter().map(|(_, change)| change).collect();
            Live::revise(&mut self.indexes[at]).index.apply(changes);
        }
        Ok(unread.next == unread.keys.len())
    }

    fn change(&self, source: Source<'_>, at: usize, key: &[u8]) -> Result<Change, Interrupt> {
        let live = &self.indexes[at];
        let is_defined = |_: &View<'_>| self.check_version(source).is_ok();
        let mut document = Ok(None);
        source.read((live.db, key), is_defined, &mut |record| {
            document =
                Document::extract(live.index.schema(), &record, source.limit.document_bytes());
        })?;
        Ok(match document {
            Ok(Some(document)) => Change::Put(document),
            Ok(None) => Change::Remove(key.to_vec()),
            Err(error) => Change::Failed {
                key: key.to_vec(),
                error,
            },
        })
    }
}
