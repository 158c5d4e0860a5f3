//! Checkpoints: all indexes at one position of the journal, as parts of the pool.
//!
//! A checkpoint's last part is its *list*, which names the others by their serial numbers. So a checkpoint counts from the
//! moment its list is stored, and the newest list counts. `eagle-core/FORMAT.md` specifies the words.

use super::live::{Live, Walk};
use super::state::State;
use bytes::Bytes;
use eagle_core::store::{IndexPart, Keyspace, OutOfSpace, SLOTS, Worker};
use eagle_search::index::Index;
use hashbrown::HashMap;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

// The kinds of parts: the lowest bit of a tag. The other bits are those of a checksum.
const DATA: u64 = 0;
const LIST: u64 = 1;

/// Parts up to this size are checked before their first use. The first search does not wait for the check of larger ones.
const CHECKED_AT_ONCE_BYTES: usize = 256 << 10;

pub(super) fn is_intact(part: &IndexPart) -> bool {
    part.tag() & !LIST == xxh3_64(part.as_ref()) & !LIST
}

/// An index in a checkpoint.
#[derive(Clone)]
pub(super) struct SavedIndex {
    /// The [`Live::life`] and [`Live::revision`] that were saved.
    of: (u64, u64),
    build: Option<Walk>,
    manifest: IndexPart,
    parts: Arc<HashMap<u64, IndexPart>>,
}

impl SavedIndex {
    pub fn life(&self) -> u64 {
        self.of.0
    }

    /// The index as it was saved, or the `empty` one if this program cannot read the parts.
    pub fn open(&self, empty: Live) -> Live {
        let schema = empty.index.schema().clone();
        let parts = self
            .parts
            .iter()
            .map(|(number, part)| (*number, Bytes::from_owner(part.clone())));
        let is_small = |part: &&IndexPart| part.as_ref().len() <= CHECKED_AT_ONCE_BYTES;
        let opened = match self.parts.values().filter(is_small).all(is_intact) {
            true => Index::open(schema.clone(), self.manifest.as_ref(), parts.collect()),
            false => Err("A part of the index is damaged".into()),
        };
        match opened {
            Ok(index) => Live {
                life: self.of.0,
                index,
                build: self.build,
                stored: self.parts.clone(),
                ..empty
            },
            Err(error) => {
                let name = eagle_base::log::user_data(schema.name.escape_ascii());
                tracing::warn!("The search index {name} is built anew: {error}");
                empty
            }
        }
    }

    fn write(&self, id: u64, words: &mut Vec<u64>) {
        let built = Walk {
            slot: SLOTS as u16,
            ..Walk::default()
        };
        let walk = self.build.unwrap_or(built);
        words.extend([id, walk.slot.into(), walk.position, walk.passed, walk.total]);
        words.extend([self.manifest.serial(), self.parts.len() as u64]);
        words.extend(
            self.parts
                .iter()
                .flat_map(|(number, part)| [*number, part.serial()]),
        );
    }

    /// Reads the words after the id. `None` if a part is missing.
    fn read(words: &mut &[u64], all: &[IndexPart]) -> Option<SavedIndex> {
        let part =
            |serial| Some(all[all.binary_search_by_key(&serial, IndexPart::serial).ok()?].clone());
        let &[slot, position, passed, total, manifest, count] =
            words.split_off(..6)?.first_chunk()?;
        let (pairs, _) = words
            .split_off(..count.checked_mul(2)? as usize)?
            .as_chunks();
        let parts = pairs
            .iter()
            .map(|&[number, serial]| Some((number, part(serial)?)));
        Some(SavedIndex {
            of: (rand::random(), 0),
            build: (slot < SLOTS as u64).then_some(Walk {
                slot: slot as u16,
                position,
                passed,
                total,
            }),
            manifest: part(manifest)?,
            parts: Arc::new(parts.collect::<Option<_>>()?),
        })
    }
}

/// The newest checkpoint. It keeps its parts from being freed.
#[derive(Default)]
pub(super) struct Checkpoint {
    pub position: u64,
    indexes: HashMap<u64, SavedIndex>,
    list: Option<IndexPart>,
}

impl Checkpoint {
    /// Finds the newest checkpoint, and the state that it stands for.
    pub fn read(keyspace: &Keyspace) -> (Checkpoint, State) {
        let all = keyspace.index_parts();
        let mut list = all.iter().rfind(|part| part.tag() & LIST != 0).cloned();
        if list.take_if(|list| !is_intact(list)).is_some() {
            tracing::warn!("The search indexes are built anew: the list of their parts is damaged");
        }
        let (words, _) = list.as_ref().map_or(&[][..], IndexPart::as_ref).as_chunks();
        let words: Vec<_> = words.iter().copied().map(u64::from_le_bytes).collect();
        let (mut words, mut indexes) = (&words[..], HashMap::new());
        let position = words
            .split_off_first()
            .map_or_else(|| keyspace.journal_skip(), |word| *word);
        while let Some(id) = words.split_off_first() {
            indexes.extend(SavedIndex::read(&mut words, &all).map(|saved| (*id, saved)));
        }
        let state = State::from_checkpoint(position, indexes.clone());
        (
            Checkpoint {
                position,
                indexes,
                list,
            },
            state,
        )
    }

    /// Each part with the life of its index.
    pub fn parts(&self) -> Vec<(u64, IndexPart)> {
        let all = self.indexes.values();
        all.flat_map(|saved| {
            saved
                .parts
                .values()
                .map(|part| (saved.life(), part.clone()))
        })
        .collect()
    }

    /// The saved index, if it equals the live one.
    fn unchanged(&self, live: &Live) -> Option<&SavedIndex> {
        self.indexes
            .get(&live.id)
            .filter(|saved| saved.of == (live.life, live.revision))
    }

    pub fn has(&self, live: &Live) -> bool {
        self.unchanged(live).is_some()
    }

    /// Whether `state` has the same indexes, each of them built if and only if it is here. Their documents may differ.
    pub fn has_indexes_of(&self, state: &State) -> bool {
        let is_here = |live: &Arc<Live>| {
            let saved = self.indexes.get(&live.id);
            saved.is_some_and(|saved| {
                saved.of.0 == live.life && saved.build.is_some() == live.build.is_some()
            })
        };
        self.indexes.len() == state.indexes.len() && state.indexes.iter().all(is_here)
    }

    /// Whether storing `state` would change nothing.
    pub fn equals(&self, state: &State) -> bool {
        self.position == state.position
            && self.indexes.len() == state.indexes.len()
            && state.indexes.iter().all(|live| self.has(live))
    }

    /// Stores a state whose indexes are sealed. A failure returns the bytes for which there was no room.
    pub fn store(
        &mut self,
        keyspace: &Keyspace,
        worker: &mut Worker,
        state: &State,
    ) -> Result<(), usize> {
        let (mut words, mut indexes) = (vec![state.position], HashMap::new());
        for live in &state.indexes {
            let saved = match self.unchanged(live) {
                Some(saved) => saved.clone(),
                None => SavedIndex {
                    of: (live.life, live.revision),
                    build: live.build,
                    parts: Arc::new(store_parts(
                        keyspace,
                        worker,
                        live.index.parts(),
                        &live.stored,
                    )?),
                    manifest: store(keyspace, worker, DATA, &live.index.manifest())?,
                },
            };
            saved.write(live.id, &mut words);
            indexes.insert(live.id, saved);
        }
        let bytes: Vec<_> = words.into_iter().flat_map(u64::to_le_bytes).collect();
        self.list = match indexes.is_empty() {
            true => None,
            false => Some(store(keyspace, worker, LIST, &bytes)?),
        };
        (self.position, self.indexes) = (state.position, indexes);
        Ok(())
    }

    /// Lets the indexes read their parts from the pool instead of the heap.
    pub fn hand_to(&self, state: &mut State) {
        for live in &mut state.indexes {
            let saved = self.indexes.get(&live.id);
            let is_news = |saved: &&SavedIndex| {
                saved.of.0 == live.life && !Arc::ptr_eq(&saved.parts, &live.stored)
            };
            if let Some(saved) = saved.filter(is_news) {
                Arc::make_mut(live).adopt(&saved.parts);
            }
        }
    }

    /// Lets the parts be freed that only this checkpoint needs. After a crash, an index that lacks one is built anew.
    pub fn give_up(&mut self) {
        self.indexes.clear();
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
