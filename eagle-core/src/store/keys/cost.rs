//! What keys cost besides their own bytes: MEMORY USAGE and MEMORY STATS.
//!
//! A key's record stands in a node of its slot's table, and the keys of a node share its size equally. So the costs of
//! all keys add up to what the pool has allocated for them.

use crate::pmem::Pool;
use crate::store::SLOTS;
use crate::store::blocks::has_ttl;
use crate::store::blocks::{Blob, Draft, Reader, entry_of};
use crate::store::dash::layout::{Form, NodeRef};
use crate::store::dash::size::{node_bytes, table_bytes};
use crate::store::dash::{Words, walk};
use crate::store::entry::Encoding;
use crate::store::field_index::{INDEX_BYTES, index_of};
use crate::store::keyspace::Keyspace;
use crate::store::root::{self, ARRAY_BYTES};
use crate::store::types::hash::flat;
use crate::store::types::members::Members;
use crate::store::types::stream::entry::stream_bytes;
use crate::store::types::string::large::Large;
use crate::store::types::zset::dense;
use crate::store::types::{self, Type};
use crate::store::view::View;
use crate::sync::scratch::ReadScope;

/// What a database takes for finding its keys, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Overhead {
    /// The array of its slots, which it has even without keys.
    pub slots: u64,
    /// The tables of these slots.
    pub tables: u64,
    /// The expiry times of its keys, and the array by which expiring fields are found.
    pub expiries: u64,
}

impl Overhead {
    /// The bytes of an array of slots.
    pub fn slots_bytes() -> u64 {
        Pool::size_class(ARRAY_BYTES) as u64
    }
}

impl Keyspace {
    /// The overhead of a database. Reads without locks, about one word for each slot and each 300 keys.
    pub fn overhead(&self, db: u8) -> Overhead {
        let guard = self.pin();
        let reader = self.reader(&guard);
        let Some(array) = self.array(&reader, db) else {
            return Overhead::default();
        };
        let table = |slot| NodeRef::from_raw(reader.load(root::slot_at(array, slot)));
        let tables = (0..SLOTS as u16).map(|slot| table_bytes(&reader, table(slot)));
        let index = index_of(&reader, array).map_or(0, |_| Pool::size_class(INDEX_BYTES));
        Overhead {
            slots: Overhead::slots_bytes(),
            tables: tables.sum(),
            expiries: 8 * self.expires(db) + index as u64,
        }
    }
}

impl View<'_> {
    /// The share of `key` in its slot's table, in bytes. The slot is locked.
    pub fn record_bytes(&self, db: u8, key: &[u8]) -> u64 {
        let reader = self.reader();
        let mut node = self.table(&reader, db, self.slot_of(key));
        if node.form() == Form::Directory {
            node = NodeRef::from_raw(reader.load(node.word_at(reader.hasher.hash(key))));
        }
        let mut records = 0;
        walk::for_each_reading(&reader, node, |_| false, &mut |_| {
            records += 1;
            true
        });
        (node_bytes(node) + records / 2) / records.max(1)
    }

    /// The length of the value at `key`: the bytes of a string, and else the number of its elements, fields, members
    /// or entries. Fields that have expired count until they are removed. The slot is locked, unless the value is in
    /// its entry.
    pub fn value_len(&self, db: u8, key: &[u8]) -> Option<u64> {
        self.measure(db, key, |of_type, reader, blob| (of_type.len)(reader, blob))
    }

    /// About how many bytes the value at `key` takes besides its entry. A type may go by the mean of the first
    /// `samples` members or chunks. The slot is locked, unless the value is in its entry.
    pub fn value_bytes(&self, db: u8, key: &[u8], samples: usize) -> Option<u64> {
        self.measure(db, key, |of_type, reader, blob| match blob.is_apart() {
            true => (of_type.bytes)(reader, blob, samples),
            false => 0,
        })
    }

    /// About how many bytes the entry at `key` and its value take when they are not compressed. The result tells nothing about whether
    /// they are, or how well they shrink: that would let a user confirm a guess at another user's value. The slot is locked.
    pub fn plain_bytes(&self, db: u8, key: &[u8], samples: usize) -> Option<u64> {
        let reader = self.reader();
        let here = self.lookup(&reader, db, self.slot_of(key), key)?;
        let (blob, entry) = (here.blob, entry_of(&reader, here.found.record, &here.blob));
        if !self.keyspace().may_have_compressed() || entry.encoding() == Encoding::Int {
            return Some(entry.bytes() + self.value_bytes(db, key, samples)?);
        }
        let entry_bytes = |value_len| {
            Pool::size_class(Draft::bytes_for(
                key.len(),
                value_len,
                here.ttl_at.is_some(),
            )) as u64
        };
        if let Some(members) = Members::of(&reader, &blob) {
            let (table, header) = (members.table(), entry_bytes(size_of::<u64>()));
            if matches!(members, Members::Hash(_)) && table.len(&reader) <= flat::FIELDS_MAX {
                let records = table.records(&reader).into_iter();
                return Some(
                    header
                        + flat::table_bytes_of(
                            records.map(|it| Blob::of(&reader, it).plain_lens(&reader)),
                        ),
                );
            }
            let stored = table.sum(&reader, samples, |blob, _| {
                Pool::size_class(blob.len() as usize)
            });
            let plain = table.sum(&reader, samples, |blob, it| {
                blob.plain_block_bytes(&reader, has_ttl(it))
            });
            return Some(header + self.value_bytes(db, key, samples)? + plain - stored);
        }
        if blob.encoding() == Encoding::Chunked {
            return Some(entry_bytes(
                Large::read(&reader, &blob).plain_bytes(&reader) as usize,
            ));
        }
        if blob.plain_encoding() == Encoding::Hashtable
            && let Ok(Some(hash)) = self.hash(db, key)
            && hash.len() <= flat::FIELDS_MAX
        {
            return Some(entry_bytes(size_of::<u64>()) + flat::table_bytes(hash.iter()));
        }
        let apart = match blob.plain_encoding() {
            Encoding::Quicklist => self.list(db, key).ok()?.map(|list| list.plain_bytes()),
            Encoding::Stream => (self.stream(db, key).ok()?)
                .map(|stream| stream_bytes(&stream, samples, |node| node.state.used)),
            _ => blob.is_dense().then(|| dense::large_bytes(&reader, &blob)),
        };
        if let Some(bytes) = apart {
            return Some(entry_bytes(size_of::<u64>()) + bytes);
        }
        let stored_len = blob.value(&reader).len();
        let plain_len = (blob.compressed(&reader)).map_or(stored_len, |value| {
            stored_len - value.0.len() + value.len() as usize
        });
        Some(entry_bytes(plain_len) + self.value_bytes(db, key, samples)?)
    }

    /// Like [`View::value_bytes`], but in bounded time: the size of a long value is estimated from its length alone.
    pub fn rough_value_bytes(&self, db: u8, key: &[u8]) -> Option<u64> {
        const MEASURED_LEN_MAX: u64 = 1024;
        const SAMPLES: usize = 3;
        const ELEMENT_BYTES: u64 = 64;
        self.measure(db, key, |of_type, reader, blob| {
            if !blob.is_apart() {
                return 0;
            }
            match (of_type.len)(reader, blob) {
                ..=MEASURED_LEN_MAX => (of_type.bytes)(reader, blob, SAMPLES),
                len if types::has_len_in_bytes(of_type.id) => len,
                len => len.saturating_mul(ELEMENT_BYTES),
            }
        })
    }

    fn measure(
        &self,
        db: u8,
        key: &[u8],
        measure: impl Fn(&Type, &Reader<'_>, &Blob) -> u64,
    ) -> Option<u64> {
        let (slot, _scope) = (self.slot_of(key), ReadScope::begin());
        let read = self.read(slot, |reader| {
            let blob = self.lookup(reader, db, slot, key)?.blob;
            assert!(
                self.may_write() || !blob.is_apart(),
                "a large value is measured with its slot locked"
            );
            Some(measure(types::of(blob.value_type(reader)), reader, &blob))
        });
        read.0
    }
}
