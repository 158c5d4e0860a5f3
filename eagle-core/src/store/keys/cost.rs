//! What keys cost besides their own bytes: MEMORY USAGE and MEMORY STATS.
//!
//! A key's record stands in a node of its slot's table, and the keys of a node share its size equally. So the costs of
//! all keys add up to what the pool has allocated for them.

use crate::pmem::{Offset, Pool};
use crate::store::SLOTS;
use crate::store::blocks::{Blob, Reader};
use crate::store::dash::layout::{Form, NodeRef};
use crate::store::dash::{Words, walk};
use crate::store::entry::Encoding;
use crate::store::field_index::{INDEX_BYTES, index_of};
use crate::store::keyspace::Keyspace;
use crate::store::member_table::MemberTable;
use crate::store::root::{self, ARRAY_BYTES};
use crate::store::view::View;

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

    /// The bytes of a large hash, set or sorted set outside its entry and its tree: its header, its table, and its
    /// members by the mean of the first `samples`. Zero for any other value. The slot is locked.
    pub fn member_bytes(&self, db: u8, key: &[u8], samples: usize) -> u64 {
        const WITH_TABLE: [Encoding; 3] = [
            Encoding::Hashtable,
            Encoding::HashtableEx,
            Encoding::Skiplist,
        ];
        let reader = self.reader();
        let here = self.lookup(&reader, db, self.slot_of(key), key);
        let Some(here) = here.filter(|here| WITH_TABLE.contains(&here.blob.encoding())) else {
            return 0;
        };
        // The headers of all three begin alike.
        let table = MemberTable::read(&reader, &here.blob);
        let (mut bytes, mut sampled) = (0, 0);
        walk::for_each(&reader, table.root(&reader), &mut |member| {
            bytes += Pool::size_class(Blob::of(&reader, member).len() as usize) as u128;
            sampled += 1;
            sampled < samples
        });
        let members = bytes * u128::from(table.len(&reader)) / sampled.max(1) as u128;
        let header = reader.pool.usable_size(Offset::from_raw(table.header()));
        header as u64 + table_bytes(&reader, table.root(&reader)) + members as u64
    }
}

/// The bytes of a table's nodes, and of its directory.
fn table_bytes(reader: &Reader<'_>, root: NodeRef) -> u64 {
    let mut bytes = node_bytes(root);
    if root.form() == Form::Directory {
        let mut word = 0;
        while word < 1 << root.depth() {
            let segment = NodeRef::from_raw(reader.load(root.at() + 8 * word));
            bytes += node_bytes(segment);
            word += 1 << root.depth().saturating_sub(segment.depth());
        }
    }
    bytes
}

fn node_bytes(node: NodeRef) -> u64 {
    match node.form() {
        Form::Empty => 0,
        Form::Small => 64,
        Form::Medium => 128,
        Form::Buckets { log2 } => 256 << log2,
        Form::Directory => 8 << node.depth(),
    }
}
