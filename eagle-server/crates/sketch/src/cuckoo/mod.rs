//! Cuckoo filters: tables of buckets with one-byte fingerprints. An item has two buckets in each table, and zero is a free place.

pub mod commands;
pub(crate) mod files;

use crate::draft::{Draft, words};
use crate::{BYTES_MAX, Bytes};
use eagle_core::bits::murmur::murmur_64;

pub(crate) const HEADER_BYTES: u64 = 32;

/// The most tables of a filter that was moved in.
const TABLES_MAX: u64 = u16::MAX as u64;

/// The header of a filter.
#[derive(Clone, Copy, Default)]
struct Cuckoo {
    items: u64,
    deletions: u64,
    /// The buckets of the first table. Each later table has `expansion` times as many as the one before it.
    buckets: u64,
    count: u64,
    bucket_size: u64,
    iterations: u64,
    expansion: u64,
}

#[derive(Clone, Copy)]
struct Table {
    at: u64,
    buckets: u64,
    bucket_size: u64,
}

/// The fingerprint of an item, and a hash that gives its first bucket.
#[derive(Clone, Copy)]
struct Item {
    fingerprint: u8,
    hash: u64,
}

impl Item {
    fn of(bytes: &[u8]) -> Item {
        let hash = murmur_64(bytes, 0);
        let fingerprint = (hash % 255 + 1) as u8;
        Item { fingerprint, hash }
    }

    fn other_hash(self) -> u64 {
        self.hash ^ (u64::from(self.fingerprint) * 0x5bd1_e995)
    }
}

impl Table {
    fn end(self) -> u64 {
        self.at + self.buckets * self.bucket_size
    }

    /// The positions of the bucket of a hash.
    fn bucket(self, hash: u64) -> std::ops::Range<u64> {
        let at = self.at + hash % self.buckets * self.bucket_size;
        at..at + self.bucket_size
    }

    /// The positions in both buckets of an item that hold `byte`.
    fn find(self, value: &dyn Bytes, item: Item, byte: u8) -> impl Iterator<Item = u64> {
        let places = self.bucket(item.hash).chain(self.bucket(item.other_hash()));
        places.filter(move |at| value.u8(*at) == byte)
    }
}

impl Cuckoo {
    fn read(value: &dyn Bytes) -> Cuckoo {
        let [items, deletions, buckets, small] = words(value, 0);
        let [count, bucket_size, iterations, expansion] =
            [0, 16, 32, 48].map(|shift| small >> shift & 0xffff);
        Cuckoo {
            items,
            deletions,
            buckets,
            count,
            bucket_size,
            iterations,
            expansion,
        }
    }

    fn words(&self) -> [u64; 4] {
        let small =
            self.count | self.bucket_size << 16 | self.iterations << 32 | self.expansion << 48;
        [self.items, self.deletions, self.buckets, small]
    }

    /// The tables, as far as they are not empty and end within the greatest length of a value.
    fn tables(&self) -> impl Iterator<Item = Table> + use<> {
        let (bucket_size, expansion) = (self.bucket_size, self.expansion);
        let table = move |at: u64, buckets: u64| {
            let fits = (1..=BYTES_MAX - at).contains(&buckets.checked_mul(bucket_size)?);
            fits.then_some(Table {
                at,
                buckets,
                bucket_size,
            })
        };
        let first = table(HEADER_BYTES, self.buckets);
        std::iter::successors(first, move |last| {
            table(last.end(), last.buckets * expansion)
        })
        .take(self.count as usize)
    }

    /// The end of the last table, if the header is valid.
    fn end(&self) -> Option<u64> {
        let is_valid = (1..=TABLES_MAX).contains(&self.count)
            && self.buckets.is_power_of_two()
            && (1..=255).contains(&self.bucket_size)
            && (1..=0xffff).contains(&self.iterations)
            && self.expansion <= 0xffff;
        is_valid
            .then(|| self.tables().nth(self.count as usize - 1))?
            .map(Table::end)
    }

    /// An empty filter with this header, if that is valid.
    fn draft(&self) -> Option<Draft<'static>> {
        Some(Draft::fresh(self.end()?, &self.words()))
    }

    fn copies(&self, value: &dyn Bytes, item: Item) -> impl Iterator<Item = u64> {
        self.tables()
            .flat_map(move |table| table.find(value, item, item.fingerprint))
    }

    /// The first position with `byte` in the item's buckets, in the newest table that has one.
    fn newest(&self, value: &dyn Bytes, item: Item, byte: u8) -> Option<u64> {
        self.tables()
            .filter_map(|table| table.find(value, item, byte).next())
            .last()
    }

    /// Adds an item. Returns whether there was room.
    fn add(&mut self, draft: &mut Draft<'_>, item: Item) -> bool {
        if let Some(at) = self.newest(draft, item, 0) {
            draft.set_u8(at, item.fingerprint);
        } else if !self.displace(draft, item) {
            let grown = Cuckoo {
                count: self.count + 1,
                ..*self
            };
            let (Some(end), Some(table)) = (grown.end(), grown.tables().last()) else {
                return false;
            };
            *self = grown;
            draft.resize(end);
            draft.set_u8(table.bucket(item.hash).start, item.fingerprint);
        }
        self.items = self.items.wrapping_add(1);
        draft.set_words(0, &self.words());
        true
    }

    /// Makes room in the last table by moving fingerprints to their other buckets. Changes nothing if that fails.
    fn displace(&self, draft: &mut Draft<'_>, mut item: Item) -> bool {
        let (Some(table), mut undo) = (self.tables().last(), Vec::new()) else {
            return false;
        };
        for turn in 0..self.iterations {
            let at = table.bucket(item.hash).start + turn % self.bucket_size;
            let evicted = draft.u8(at);
            undo.push((at, evicted));
            draft.set_u8(at, item.fingerprint);
            (item.fingerprint, item.hash) = (evicted, item.hash % table.buckets);
            item.hash = item.other_hash();
            if let Some(free) = table.bucket(item.hash).find(|at| draft.u8(*at) == 0) {
                draft.set_u8(free, item.fingerprint);
                return true;
            }
        }
        undo.into_iter()
            .rev()
            .for_each(|(at, byte)| draft.set_u8(at, byte));
        false
    }

    /// Removes one copy of an item. Returns whether there was one.
    fn remove(&mut self, draft: &mut Draft<'_>, item: Item) -> bool {
        let Some(at) = self.newest(draft, item, item.fingerprint) else {
            return false;
        };
        draft.set_u8(at, 0);
        (self.items, self.deletions) = (self.items.wrapping_sub(1), self.deletions.wrapping_add(1));
        if self.count > 1 && self.deletions as f64 > self.items as f64 * 0.1 {
            self.compact(draft, false);
        }
        draft.set_words(0, &self.words());
        true
    }

    /// Moves fingerprints into older tables, and drops the last tables if they become empty. Unless it `is_thorough`, it stops after a
    /// table that stays in use.
    fn compact(&mut self, draft: &mut Draft<'_>, is_thorough: bool) {
        let tables: Vec<Table> = self.tables().collect();
        for (number, table) in tables.iter().enumerate().skip(1).rev() {
            let is_empty = drain(draft, *table, &tables[..number]);
            if is_empty && number as u64 + 1 == self.count {
                self.count -= 1;
                draft.resize(table.at);
            } else if !is_empty && !is_thorough {
                break;
            }
        }
        self.deletions = 0;
        draft.set_words(0, &self.words());
    }
}

/// Moves each fingerprint of a table to the first of the `older` tables that has room. Returns whether all have left.
fn drain(draft: &mut Draft<'_>, table: Table, older: &[Table]) -> bool {
    let (mut is_empty, end) = (true, table.end().min(draft.bytes()));
    for word_at in (table.at & !7..end).step_by(8) {
        let bytes = draft.word(word_at).to_le_bytes().into_iter().zip(word_at..);
        for (fingerprint, at) in
            bytes.filter(|(byte, at)| *byte != 0 && (table.at..end).contains(at))
        {
            let hash = (at - table.at) / table.bucket_size;
            let item = Item { fingerprint, hash };
            match older
                .iter()
                .find_map(|older| older.find(draft, item, 0).next())
            {
                Some(free) => {
                    draft.set_u8(free, fingerprint);
                    draft.set_u8(at, 0);
                }
                None => is_empty = false,
            }
        }
    }
    is_empty
}
