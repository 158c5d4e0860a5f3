//! Checkpoints: all indexes at one position of the journal, as parts of the pool.
//!
//! A checkpoint's last part is its *list*, which names the others by their serial numbers. So a checkpoint counts from the
//! moment its list is stored, and the newest list counts. `eagle-core/FORMAT.md` specifies the words.

use super::building::Walk;
use super::live::{Life, Live};
use super::shared_map::Tick;
use super::state::State;
use bytes::Bytes;
use eagle_core::store::{IndexPart, Keyspace, OutOfSpace, SLOTS, Worker};
use eagle_search::index::Index;
use eagle_search::schema::Schema;
use hashbrown::HashMap;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

// The kinds of parts: the lowest bit of a tag. The other bits are those of a checksum.
const DATA: u64 = 0;
const LIST: u64 = 1;

/// Parts up to this size are checked before their first use. The first search does not wait for the check of larger ones.
const CHECKED_AT_ONCE_BYTES: usize = 256 << 10;

pub(super) fn is_intact(part: &IndexPart) -> bool {
    !part.is_damaged() && part.tag() & !LIST == xxh3_64(part.as_ref()) & !LIST
}

/// An index in a checkpoint.
#[derive(Clone)]
pub(super) struct SavedIndex {
    pub life: Life,
    revision: u64,
    /// The scans that its definition had asked for, and [`Live::built_fields`].
    scans: u32,
    built_fields: usize,
    build: Option<Walk>,
    manifest: IndexPart,
    parts: Arc<HashMap<u64, IndexPart>>,
}

impl SavedIndex {
    /// The index as it was saved, and the walk that builds it; `None` if this program cannot read the parts.
    pub fn open(&self, schema: Arc<Schema>) -> Option<(Live, Option<Walk>)> {
        let parts = self
            .parts
            .iter()
            .map(|(number, part)| (*number, Bytes::from_owner(part.clone())));
        let is_small = |part: &&IndexPart| part.as_ref().len() <= CHECKED_AT_ONCE_BYTES;
        let mut all = self.parts.values().chain([&self.manifest]);
        let is_usable =
            !all.any(IndexPart::is_damaged) && self.parts.values().filter(is_small).all(is_intact);
        let opened = match is_usable {
            true => Index::open(schema.clone(), self.manifest.as_ref(), parts.collect()),
            false => Err("A part of the index is damaged".into()),
        };
        match opened {
            Ok(index) => {
                let mut live = Live {
                    life: self.life,
                    index,
                    built_fields: self.built_fields,
                    stored: self.parts.clone(),
                    ..Live::new(self.life.id, schema)
                };
                live.coverage.scans = self.scans;
                Some((live, self.build))
            }
            Err(error) => {
                let name = eagle_base::log::user_data(schema.name.escape_ascii());
                tracing::warn!("The search index {name} is built again: {error}");
                None
            }
        }
    }

    fn write(&self, words: &mut Vec<u64>) {
        let built = Walk {
            slot: SLOTS as u16,
            ..Walk::default()
        };
        let walk = self.build.unwrap_or(built);
        let packed =
            u64::from(walk.slot) | (self.built_fields as u64) << 16 | u64::from(self.scans) << 32;
        words.extend([self.life.id, packed, walk.position, walk.passed, walk.total]);
        words.extend([self.manifest.serial(), self.parts.len() as u64]);
        words.extend(
            self.parts
                .iter()
                .flat_map(|(number, part)| [*number, part.serial()]),
        );
    }

    /// Reads the words after the id. `None` if a part is missing.
    fn read(id: u64, words: &mut &[u64], all: &[IndexPart]) -> Option<SavedIndex> {
        let part =
            |serial| Some(all[all.binary_search_by_key(&serial, IndexPart::serial).ok()?].clone());
        let &[packed, position, passed, total, manifest, count] =
            words.split_off(..6)?.first_chunk()?;
        let (pairs, _) = words
            .split_off(..count.checked_mul(2)? as usize)?
            .as_chunks();
        let parts = pairs
            .iter()
            .map(|&[number, serial]| Some((number, part(serial)?)));
        let walk = Walk {
            slot: packed as u16,
            position,
            passed,
            total,
        };
        Some(SavedIndex {
            life: Life::new(id),
            revision: 0,
            scans: (packed >> 32) as u32,
            built_fields: usize::from((packed >> 16) as u16),
            build: Some(walk).filter(Walk::has_slots_left),
            manifest: part(manifest)?,
            parts: Arc::new(parts.collect::<Option<_>>()?),
        })
    }
}

/// The newest checkpoint. It keeps its parts from being freed.
#[derive(Default)]
pub(super) struct Checkpoint {
    pub position: u64,
    indexes: Arc<HashMap<u64, SavedIndex>>,
    list: Option<IndexPart>,
    /// The indexes that have not changed since this tick are sealed and stored.
    pub tick: Tick,
}

impl Checkpoint {
    /// Finds the newest checkpoint, and the state that it stands for.
    pub fn read(keyspace: &Keyspace) -> (Checkpoint, State) {
        let all = keyspace.index_parts();
        let mut list = all.iter().rfind(|part| part.tag() & LIST != 0).cloned();
        if list.take_if(|list| !is_intact(list)).is_some() {
            tracing::warn!(
                "The search indexes are built again: the list of their parts is damaged"
            );
        }
        let (words, _) = list.as_ref().map_or(&[][..], IndexPart::as_ref).as_chunks();
        let words: Vec<_> = words.iter().copied().map(u64::from_le_bytes).collect();
        // Most indexes have a manifest, a segment and its marks.
        let (mut words, mut indexes) = (&words[..], HashMap::with_capacity(all.len() / 3));
        let position = words
            .split_off_first()
            .map_or_else(|| keyspace.journal_skip(), |word| *word);
        while let Some(id) = words.split_off_first() {
            indexes.extend(SavedIndex::read(*id, &mut words, &all).map(|saved| (*id, saved)));
        }
        let indexes = Arc::new(indexes);
        let state = State::from_checkpoint(position, indexes.clone());
        (
            Checkpoint {
                position,
                indexes,
                list,
                tick: 0,
            },
            state,
        )
    }

    /// Each part with the life of its index.
    pub fn parts(&self) -> Vec<(Life, IndexPart)> {
        let all = self.indexes.values();
        all.flat_map(|saved| saved.parts.values().map(|part| (saved.life, part.clone())))
            .collect()
    }

    /// The saved index, if it has the documents of the live one.
    fn unchanged(&self, live: &Live) -> Option<&SavedIndex> {
        let saved = self.indexes.get(&live.id());
        saved.filter(|saved| (saved.life, saved.revision) == (live.life, live.revision))
    }

    pub fn has(&self, live: &Live) -> bool {
        self.unchanged(live).is_some()
    }

    /// Whether storing `state` would change nothing.
    pub fn equals(&self, state: &State) -> bool {
        let is_here = |live: &Arc<Live>| {
            let walk = state.build_of(live).map(|build| build.walk);
            self.unchanged(live)
                .is_some_and(|saved| saved.build == walk)
        };
        self.position == state.position
            && self.indexes.len() == state.indexes.len()
            && state.indexes.all().all(is_here)
    }

    /// Stores a state whose indexes are sealed. A failure returns the bytes for which there was no room.
    pub fn store(
        &mut self,
        keyspace: &Keyspace,
        worker: &mut Worker,
        state: &State,
    ) -> Result<(), usize> {
        let (mut words, mut indexes) = (
            vec![state.position],
            HashMap::with_capacity(state.indexes.len()),
        );
        for live in state.indexes.all() {
            let build = state.build_of(live).map(|build| build.walk);
            let saved = match self.unchanged(live) {
                Some(saved) => SavedIndex {
                    build,
                    ..saved.clone()
                },
                None => SavedIndex {
                    life: live.life,
                    revision: live.revision,
                    scans: live.coverage.scans,
                    built_fields: live.built_fields,
                    build,
                    parts: Arc::new(store_parts(
                        keyspace,
                        worker,
                        live.index.parts(),
                        &live.stored,
                    )?),
                    manifest: store(keyspace, worker, DATA, &live.index.manifest())?,
                },
            };
            saved.write(&mut words);
            indexes.insert(live.id(), saved);
        }
        let bytes: Vec<_> = words.into_iter().flat_map(u64::to_le_bytes).collect();
        self.list = match indexes.is_empty() {
            true => None,
            false => Some(store(keyspace, worker, LIST, &bytes)?),
        };
        (self.position, self.indexes) = (state.position, Arc::new(indexes));
        self.tick = state.indexes.tick();
        Ok(())
    }

    /// Lets the indexes that have changed since `tick` read their parts from the pool instead of the heap.
    pub fn hand_to(&self, state: &mut State, tick: Tick) {
        let news = state.indexes.changed_since(tick).filter_map(|live| {
            let saved = self.indexes.get(&live.id());
            saved
                .filter(|saved| saved.life == live.life && !Arc::ptr_eq(&saved.parts, &live.stored))
        });
        for saved in Vec::from_iter(news) {
            state
                .indexes
                .edit(saved.life.id, |live| live.adopt(&saved.parts));
        }
    }

    /// Drops this checkpoint's references to the stored parts of search indexes, so that the parts which nothing else needs can be freed.
    /// If the server crashes afterwards, it rebuilds each index that lacks a part.
    pub fn give_up(&mut self) {
        self.indexes = Arc::default();
    }
}

impl Live {
    /// Takes these parts in place of their copies in the heap, and lets go of all parts that the index does not use.
    pub fn adopt(&mut self, parts: &Arc<HashMap<u64, IndexPart>>) {
        let mut used = HashMap::new();
        for (number, _) in self.index.parts() {
            if let Some(part) = self.stored.get(&number) {
                used.insert(number, part.clone());
            } else if let Some(part) = parts.get(&number) {
                self.index.adopt(number, Bytes::from_owner(part.clone()));
                used.insert(number, part.clone());
            }
        }
        let is_same =
            used.len() == parts.len() && used.keys().all(|number| parts.contains_key(number));
        self.stored = if is_same {
            parts.clone()
        } else {
            Arc::new(used)
        };
    }
}

fn store(
    keyspace: &Keyspace,
    worker: &mut Worker,
    kind: u64,
    bytes: &[u8],
) -> Result<IndexPart, usize> {
    if keyspace.disk().lacks_room() {
        return Err(bytes.len());
    }
    keyspace
        .store_index_part(worker, (xxh3_64(bytes) & !LIST) | kind, bytes)
        .map_err(|OutOfSpace| bytes.len())
}

/// Stores those of `parts` that are not `stored` yet, and returns all. A failure returns the bytes that they need.
pub(super) fn store_parts(
    keyspace: &Keyspace,
    worker: &mut Worker,
    parts: Vec<(u64, Bytes)>,
    stored: &HashMap<u64, IndexPart>,
) -> Result<HashMap<u64, IndexPart>, usize> {
    let new = parts
        .iter()
        .filter(|(number, _)| !stored.contains_key(number));
    let needed = new.map(|(_, bytes)| bytes.len()).sum::<usize>();
    let in_pool = |(number, bytes): (u64, Bytes)| match stored.get(&number) {
        Some(part) => Ok((number, part.clone())),
        None => Ok((
            number,
            store(keyspace, worker, DATA, &bytes).or(Err(needed))?,
        )),
    };
    parts.into_iter().map(in_pool).collect()
}
