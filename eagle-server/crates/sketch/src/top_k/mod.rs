//! Top-K sketches, by the HeavyKeeper algorithm: rows of cells with a fingerprint and a count, and a heap of the k most frequent items.
//!
//! An item that meets another fingerprint in a cell lowers that count with a probability. The state of the random generator is in the
//! value.

pub mod commands;
pub(crate) mod files;

use crate::count_min::DEPTH_MAX;
use crate::draft::{Draft, words};
use crate::hash::murmur_32;
use crate::{BYTES_MAX, Bytes};

pub(crate) const HEADER_BYTES: u64 = 48;
const RANDOM_AT: u64 = 32;
/// The position of the number of bytes that are in use behind the heap.
const USED_AT: u64 = 40;
const ENTRY_BYTES: u64 = 16;

const K_MAX: u64 = 1 << 20;
/// The most bytes of all names. With the room that they get to grow, a position among them fits in 32 bits.
const NAMES_BYTES_MAX: u64 = 1 << 30;

/// The part of the header that never changes.
#[derive(Clone, Copy)]
pub(crate) struct TopK {
    k: u64,
    width: u64,
    depth: u64,
    decay: f64,
}

/// An entry of the heap, whose least count is first. A free entry is all zeros.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Entry {
    fingerprint: u32,
    count: u32,
    /// The position of the name, counted from the end of the heap.
    name_at: u32,
    len: u32,
}

impl Entry {
    fn is_free(self) -> bool {
        (self.fingerprint, self.count, self.len) == (0, 0, 0)
    }

    fn words(self) -> [u64; 2] {
        [
            pair(self.fingerprint, self.count),
            pair(self.name_at, self.len),
        ]
    }
}

/// The names would need more room than a sketch has.
struct TooLarge;

fn pair(low: u32, high: u32) -> u64 {
    u64::from(low) | u64::from(high) << 32
}

fn halves(word: u64) -> (u32, u32) {
    (word as u32, (word >> 32) as u32)
}

fn fingerprint(item: &[u8]) -> u32 {
    murmur_32(item, 1919)
}

/// The next number of SplitMix64, as a fraction from 0 to below 1.
fn draw(state: &mut u64) -> f64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (*state ^ (*state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    ((mixed ^ (mixed >> 31)) >> 11) as f64 / (1u64 << 53) as f64
}

/// A power by multiplications only, which give the same result on all machines.
fn power(mut base: f64, mut exponent: u32) -> f64 {
    let mut result = 1.0;
    while exponent > 0 {
        if exponent & 1 == 1 {
            result *= base;
        }
        (base, exponent) = (base * base, exponent >> 1);
    }
    result
}

impl TopK {
    pub(crate) fn read(value: &dyn Bytes) -> TopK {
        let [k, width, depth, decay] = words(value, 0);
        TopK {
            k: k.min(K_MAX),
            width: width.clamp(1, BYTES_MAX),
            depth: depth.min(DEPTH_MAX),
            decay: f64::from_bits(decay),
        }
    }

    /// An empty sketch with this header, if that is valid.
    fn draft(&self) -> Option<Draft<'static>> {
        let is_valid = (1..=K_MAX).contains(&self.k)
            && (1..=BYTES_MAX).contains(&self.width)
            && (1..=DEPTH_MAX).contains(&self.depth)
            && (self.decay > 0.0 && self.decay <= 1.0)
            && self.names_at() + 2 * NAMES_BYTES_MAX <= BYTES_MAX;
        is_valid.then(|| {
            Draft::fresh(
                self.names_at(),
                &[self.k, self.width, self.depth, self.decay.to_bits()],
            )
        })
    }

    pub(crate) fn heap_at(&self) -> u64 {
        HEADER_BYTES + 8 * self.width * self.depth
    }

    fn names_at(&self) -> u64 {
        self.heap_at() + ENTRY_BYTES * self.k
    }

    fn cells(self, item: &[u8]) -> impl Iterator<Item = u64> {
        let column = move |row: u64| u64::from(murmur_32(item, row as u32)) % self.width;
        (0..self.depth).map(move |row| HEADER_BYTES + 8 * (row * self.width + column(row)))
    }

    fn entry(&self, value: &dyn Bytes, index: u64) -> Entry {
        let [(fingerprint, count), (name_at, len)] =
            words(value, self.heap_at() + ENTRY_BYTES * index).map(halves);
        Entry {
            fingerprint,
            count,
            name_at,
            len,
        }
    }

    fn entries(self, value: &dyn Bytes) -> impl Iterator<Item = Entry> {
        (0..self.k).map(move |index| self.entry(value, index))
    }

    fn set_entry(&self, draft: &mut Draft<'_>, index: u64, entry: Entry) {
        draft.set_words(self.heap_at() + ENTRY_BYTES * index, &entry.words());
    }

    fn name(&self, value: &dyn Bytes, entry: Entry) -> Vec<u8> {
        let at = self.names_at() + u64::from(entry.name_at);
        value.read(at..at + u64::from(entry.len))
    }

    /// The index of an item in the heap.
    fn find(&self, value: &dyn Bytes, item: &[u8]) -> Option<u64> {
        let (fingerprint, heap_at) = (fingerprint(item), self.heap_at());
        let mut alike = (0..self.k)
            .rev()
            .filter(|index| value.u32(heap_at + ENTRY_BYTES * index) == fingerprint);
        alike.find(|index| self.name(value, self.entry(value, *index)) == item)
    }

    /// The highest count in the cells that have the item's fingerprint.
    fn count(&self, value: &dyn Bytes, item: &[u8]) -> u32 {
        let (own, cells) = (
            fingerprint(item),
            self.cells(item).map(|at| halves(value.word(at))),
        );
        cells
            .filter(|(held, _)| *held == own)
            .map(|(_, count)| count)
            .max()
            .unwrap_or(0)
    }

    /// Counts an item in its cells. Returns its highest count there.
    fn add_to_cells(&self, draft: &mut Draft<'_>, item: &[u8], increment: u32) -> u32 {
        let (own, mut random, mut highest) = (fingerprint(item), draft.word(RANDOM_AT), 0u32);
        for at in self.cells(item) {
            let (mut held, mut count) = halves(draft.word(at));
            if count == 0 || held == own {
                (held, count) = (own, count.saturating_add(increment));
            } else {
                eagle_budget::spend(increment as usize);
                let mut chance = power(self.decay, count);
                for left in (1..=increment).rev() {
                    if draw(&mut random) < chance {
                        count -= 1;
                        chance = power(self.decay, count);
                    }
                    if count == 0 {
                        (held, count) = (own, left);
                        break;
                    }
                }
            }
            draft.set(at, pair(held, count));
            highest = if held == own {
                highest.max(count)
            } else {
                highest
            };
        }
        draft.set(RANDOM_AT, random);
        highest
    }

    /// Counts an item. Returns the item that has left the heap for it.
    fn add(
        &self,
        draft: &mut Draft<'_>,
        item: &[u8],
        increment: u32,
    ) -> Result<Option<Vec<u8>>, TooLarge> {
        let (count, least) = (
            self.add_to_cells(draft, item, increment),
            self.entry(draft, 0),
        );
        if count < least.count {
            return Ok(None);
        }
        if let Some(index) = self.find(draft, item) {
            let entry = self.entry(draft, index);
            self.sink(draft, index, Entry { count, ..entry });
            return Ok(None);
        }
        let expelled = (!least.is_free()).then(|| self.name(draft, least));
        let entry = Entry {
            fingerprint: fingerprint(item),
            count,
            name_at: self.store_name(draft, item)?,
            len: item.len() as u32,
        };
        self.sink(draft, 0, entry);
        Ok(expelled)
    }

    /// Puts an entry at an index of the heap or below it. As in Redis, it passes an equal count only in the first step.
    fn sink(&self, draft: &mut Draft<'_>, start: u64, entry: Entry) {
        let mut index = start;
        loop {
            let children = (2 * index + 1..self.k.min(2 * index + 3))
                .map(|child| (child, self.entry(draft, child)));
            match children.min_by_key(|(_, child)| child.count) {
                Some((below, child))
                    if child.count < entry.count
                        || child.count == entry.count && index == start =>
                {
                    self.set_entry(draft, index, child);
                    index = below;
                }
                _ => return self.set_entry(draft, index, entry),
            }
        }
    }

    /// Stores the name that replaces the one of the heap's first entry. Returns its position.
    ///
    /// Names are appended. When the room is used up, those in use move to its front, and it grows to twice their size if it is smaller.
    fn store_name(&self, draft: &mut Draft<'_>, name: &[u8]) -> Result<u32, TooLarge> {
        let padded = |len: u64| len.next_multiple_of(8);
        let (names_at, needed) = (self.names_at(), padded(name.len() as u64));
        let mut used = draft.word(USED_AT).min(2 * NAMES_BYTES_MAX);
        if names_at + used + needed > draft.bytes() {
            let kept: Vec<_> = self
                .entries(draft)
                .zip(0..)
                .skip(1)
                .filter(|(entry, _)| entry.len > 0)
                .collect();
            let total = needed
                + kept
                    .iter()
                    .map(|(entry, _)| padded(entry.len.into()))
                    .sum::<u64>();
            if total > NAMES_BYTES_MAX {
                return Err(TooLarge);
            }
            let names: Vec<_> = kept
                .iter()
                .map(|(entry, _)| self.name(draft, *entry))
                .collect();
            draft.resize(draft.bytes().max(names_at + 2 * total));
            used = 0;
            for ((entry, index), name) in kept.into_iter().zip(names) {
                let name_at = used as u32;
                self.set_entry(draft, index, Entry { name_at, ..entry });
                draft.set_padded(names_at + used, &name);
                used += padded(entry.len.into());
            }
        }
        draft.set_padded(names_at + used, name);
        draft.set(USED_AT, used + needed);
        Ok(used as u32)
    }
}
