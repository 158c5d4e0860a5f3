//! Reading what is left of a damaged pool: each key by itself, so that damage costs only the keys that need it.

use std::collections::HashSet;
use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use super::blocks::{Blob, Pending, Reader, entry_of};
use super::dash::hash::POSITION_BITS;
use super::dash::layout::{NodeRef, Record};
use super::dash::{Words, walk};
use super::definitions::IndexDefinition;
use super::entry::KeyInfo;
use super::keyspace::snapshots::SlotAtCut;
use super::keyspace::{Keyspace, counts};
use super::open::{OpenError, open_for_tool};
use super::view::View;
use super::{DATABASES_MAX, SLOTS, root};
use crate::pmem;

/// A pool file that is open for salvage.
pub struct Salvage(Keyspace);

/// Keys that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Lost {
    /// The value of this key.
    Key(Vec<u8>),
    /// So many keys of a slot, and their names.
    Unnamed { slot: u16, keys: u32 },
    /// All keys of a slot, if it had any.
    Slot(u16),
}

/// `None` if `read` meets damage. Damage that no checksum covers shows as a panic.
fn attempt<T>(read: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(read)).ok()
}

impl Salvage {
    /// Opens a pool file that no process has open. A cut file gets its length back if checksums will show the missing part.
    pub fn open(path: &Path, boot_id: [u8; 16]) -> Result<Salvage, OpenError> {
        let pool = match open_for_tool(path, boot_id) {
            Err(pmem::OpenError::Truncated { expected, .. }) if pmem::is_sealed(path) => {
                let file = File::options().write(true).open(path);
                (file.and_then(|file| file.set_len(expected))).map_err(OpenError::Io)?;
                open_for_tool(path, boot_id)
            }
            opened => opened,
        };
        Keyspace::unread_in(pool?).map(Salvage)
    }

    /// Whether the pool has checksums. Without them, damaged values may be taken for sound ones.
    pub fn has_checksums(&self) -> bool {
        self.0.seals().are_kept()
    }

    /// The catalogue, unless it is lost.
    pub fn catalogue(&self) -> Option<Vec<u8>> {
        let (keyspace, guard) = (&self.0, self.0.pin());
        let view = View::new(keyspace, None, &guard, keyspace.slots().none(), 0, None);
        attempt(|| view.catalogue().to_vec())
    }

    /// The definitions of a database's search indexes, unless they are lost.
    pub fn definitions(&self, db: u8) -> Option<Vec<IndexDefinition>> {
        let guard = self.0.pin();
        let all = attempt(|| self.0.definitions_of(&self.0.reader(&guard), db..=db))?;
        Some(all.into_iter().map(|(_, one)| one).collect())
    }

    /// Gives each key of a database to `take`, expired or not, and returns what is lost. A call of `take` that needs damaged
    /// bytes is unwound, and its key counts as lost. So does one for which `take` returns false.
    pub fn keys(&self, db: u8, mut take: impl FnMut(&View<'_>, &KeyInfo<'_>) -> bool) -> Vec<Lost> {
        let (keyspace, guard) = (&self.0, self.0.pin());
        let reader = keyspace.reader(&guard);
        let arrays: [u64; DATABASES_MAX] =
            std::array::from_fn(|db| keyspace.array(&reader, db as u8).unwrap_or(0));
        let (array, mut lost) = (arrays[usize::from(db)], Vec::new());
        for slot in (0..SLOTS as u16).filter(|_| array != 0) {
            let table = || NodeRef::from_raw(reader.load(root::slot_at(array, slot)));
            let Some((table, keys)) = attempt(|| (table(), counts(&reader, array, slot).keys))
            else {
                lost.push(Lost::Slot(slot));
                continue;
            };
            let cut = SlotAtCut {
                keyspace,
                guard: &guard,
                slot,
                pending: Pending::NONE,
                arrays: &arrays,
            };
            let mut unnamed = keys;
            for record in records(&reader, table, keys) {
                let Some(blob) = attempt(|| Blob::read(&reader, record.blob())) else {
                    continue;
                };
                let Some(key) = attempt(|| blob.key(&reader)) else {
                    continue;
                };
                unnamed = unnamed.saturating_sub(1);
                let taken =
                    attempt(|| take(&View::at_cut(&cut), &entry_of(&reader, record, &blob)));
                if taken != Some(true) {
                    lost.push(Lost::Key(key.to_vec()));
                }
            }
            if unnamed > 0 {
                lost.push(Lost::Unnamed {
                    slot,
                    keys: unnamed,
                });
            }
        }
        lost
    }

    pub fn close(self) -> std::io::Result<()> {
        self.0.close()
    }
}

/// The readable records of a table that has so many `keys`. A damaged bucket does not tell where the next begins, so the walk goes
/// on in steps that are shorter than any bucket.
fn records(reader: &Reader<'_>, table: NodeRef, keys: u32) -> Vec<Record> {
    const END: u64 = 1 << POSITION_BITS;
    let step = END / (4 * u64::from(keys)).next_power_of_two().max(256);
    let (mut records, mut seen, mut position) = (Vec::new(), HashSet::new(), 0);
    while keys > 0 && position < END {
        let mut add = |record: Record| {
            if seen.insert(record.blob()) {
                records.push(record);
            }
        };
        position = match attempt(|| walk::scan(reader, table, position, &mut add)) {
            Some(next) => next.filter(|next| *next > position).unwrap_or(END),
            None => position + step,
        };
    }
    records
}
