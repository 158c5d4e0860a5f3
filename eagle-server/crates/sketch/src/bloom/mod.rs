//! Scalable Bloom filters: a chain of bitmaps, of which the last one takes new items.
//!
//! Redis's and Valkey's modules differ in their hashes and sizes, so a filter keeps the family that made it.

pub mod commands;
pub(crate) mod files;
mod options;

use siphasher::sip::SipHasher13;
use std::f64::consts::LN_2;
use std::hash::Hasher;
use std::ops::Range;

use crate::draft::{Draft, words};
use crate::hash::murmur_32;
use crate::{BYTES_MAX, Bytes, Kind, Server};
use eagle_core::bits::murmur::{self, murmur_64};

const ITEMS_AT: u64 = 0;
const COUNT_AT: u64 = 8;
const HEADER_BYTES: u64 = 24;
const VALKEY_HEADER_BYTES: u64 = 72;
/// The bytes before each bitmap, and the position of its count of items in them.
const LINK_BYTES: u64 = 56;
const LINK_ITEMS_AT: u64 = 24;

const LINKS_MAX: u64 = 4096;
/// The smallest positive error rate needs 1,075 hashes.
const HASHES_MAX: u64 = 2048;

/// The most words of a bitmap that are loaded together.
const GATHERED_MAX: usize = 12;
/// A full bitmap has half of its bits set, so this many words rule out three of four absent items.
const GATHERED_FIRST: usize = 2;

/// The options of Redis's filters. Without the first, the number of bits is a power of two.
const EXACT_BITS: u64 = 1;
const WIDE_HASHES: u64 = 4;
const NON_SCALING: u64 = 8;
/// The option of Valkey's filters.
const RANDOM_SEED: u64 = 1;

/// The square of ln 2, with the digits that give Redis's sizes.
const LN_2_SQUARED: f64 = 0.480453013918201;

/// The header of a filter.
#[derive(Clone, Copy, Default)]
pub(crate) struct Chain {
    items: u64,
    count: u64,
    options: u64,
    expansion: u64,
    valkey: Option<Valkey>,
}

/// The rest of the header in Valkey's family.
#[derive(Clone, Copy)]
struct Valkey {
    error: f64,
    tightening: f64,
    seed: [u64; 4],
}

impl Valkey {
    /// The error rate of the bitmap that follows `count` others; 0 if it is too small to be used.
    fn error_of(&self, count: u64) -> f64 {
        let error = self.error * self.tightening.powi(count as i32);
        if error > f64::MIN_POSITIVE {
            error
        } else {
            0.0
        }
    }
}

/// One bitmap of a chain.
#[derive(Clone, Copy, Default)]
struct Link {
    /// The position in the value.
    at: u64,
    capacity: u64,
    error: f64,
    bits_per_item: f64,
    items: u64,
    bits: u64,
    bytes: u64,
    hashes: u64,
    /// If not zero, places are taken modulo 2 to this power.
    power: u64,
}

/// The two hashes of an item, from which its places follow.
#[derive(Clone, Copy)]
struct Hashes {
    first: u64,
    second: u64,
    is_seeded: bool,
}

impl Hashes {
    fn nth(self, number: u64) -> u64 {
        const PRIME: u64 = u64::MAX - 58;
        let sum = self.first.wrapping_add(number.wrapping_mul(self.second));
        match (self.is_seeded, number) {
            (false, _) | (true, 0) => sum,
            (true, 1) => self.second,
            (true, _) => sum % PRIME,
        }
    }
}

impl Link {
    fn read(value: &dyn Bytes, at: u64) -> Link {
        let [capacity, error, bits_per_item, items, bits, bytes, hashes] = words(value, at);
        Link {
            at,
            capacity,
            error: f64::from_bits(error),
            bits_per_item: f64::from_bits(bits_per_item),
            items,
            bits,
            bytes: bytes.min(BYTES_MAX),
            hashes: (hashes & 0xffff_ffff).min(HASHES_MAX),
            power: hashes >> 32,
        }
    }

    fn words(&self) -> [u64; 7] {
        let (error, bits_per_item) = (self.error.to_bits(), self.bits_per_item.to_bits());
        let hashes = self.hashes | self.power << 32;
        [
            self.capacity,
            error,
            bits_per_item,
            self.items,
            self.bits,
            self.bytes,
            hashes,
        ]
    }

    fn bitmap(&self) -> Range<u64> {
        self.at + LINK_BYTES..self.at + LINK_BYTES + self.bytes
    }

    fn end(&self) -> u64 {
        self.bitmap().end.next_multiple_of(8)
    }

    fn modulus(&self) -> u64 {
        match self.power {
            0 => self.bits.max(1),
            power => 1 << (power % 64),
        }
    }

    fn is_valid(&self) -> bool {
        (1..=BYTES_MAX).contains(&self.bytes)
            && self.end() <= BYTES_MAX
            && (1..=8 * self.bytes).contains(&self.bits)
            && self.power < 64
            && self.modulus() <= 8 * self.bytes
            && (1..=HASHES_MAX).contains(&self.hashes)
            && self.capacity > 0
    }

    /// The position of the word, and the mask in it, of each bit of an item.
    fn places(&self, hashes: Hashes) -> impl Iterator<Item = (u64, u64)> {
        let (bitmap, modulus) = (self.bitmap().start, self.modulus());
        let bits = (0..self.hashes).map(move |number| hashes.nth(number) % modulus);
        bits.map(move |bit| (bitmap + bit / 64 * 8, 1 << (bit % 64)))
    }

    /// Whether all bits of an item are set. The first `gathered` words are loaded together, and then the others.
    fn has(&self, value: &dyn Bytes, hashes: Hashes, mut gathered: usize) -> bool {
        let mut places = self.places(hashes);
        let (mut words, mut masks) = ([0; GATHERED_MAX], [0; GATHERED_MAX]);
        loop {
            let mut count = 0;
            for place in places.by_ref().take(gathered) {
                (words[count], masks[count]) = place;
                count += 1;
            }
            value.gather(&mut words[..count]);
            let missing = (0..count).fold(0, |missing, at| missing | masks[at] & !words[at]);
            if missing != 0 || count < gathered {
                return missing == 0;
            }
            gathered = GATHERED_MAX;
        }
    }
}

/// Why an item was not added.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Refusal {
    Full,
    TooLarge,
    NoErrorLeft,
}

impl Refusal {
    fn text(self, chain: &Chain) -> &'static str {
        match (self, chain.valkey) {
            (Refusal::Full, _) => "ERR non scaling filter is full",
            (_, None) => "ERR problem inserting into filter",
            (Refusal::TooLarge, _) => "ERR operation exceeds bloom object memory limit",
            (Refusal::NoErrorLeft, _) => "ERR false positive degrades to 0 on scale out",
        }
    }
}

impl Chain {
    pub(crate) fn read(kind: Kind, value: &dyn Bytes) -> Chain {
        let [items, count, expansion] = words(value, 0);
        let valkey = (kind == Kind::ValkeyBloom).then(|| Valkey {
            error: value.f64(HEADER_BYTES),
            tightening: value.f64(HEADER_BYTES + 8),
            seed: words(value, HEADER_BYTES + 16),
        });
        Chain {
            items,
            count: (count & 0xffff_ffff).min(LINKS_MAX),
            options: count >> 32,
            expansion,
            valkey,
        }
    }

    /// A value that has only this header.
    fn draft(&self) -> Draft<'static> {
        let header = [self.items, self.count | self.options << 32, self.expansion];
        let mut draft = Draft::fresh(self.header_bytes(), &header);
        if let Some(valkey) = self.valkey {
            draft.set_words(
                HEADER_BYTES,
                &[valkey.error.to_bits(), valkey.tightening.to_bits()],
            );
            draft.set_words(HEADER_BYTES + 16, &valkey.seed);
        }
        draft
    }

    fn kind(&self) -> Kind {
        self.valkey.map_or(Kind::Bloom, |_| Kind::ValkeyBloom)
    }

    fn header_bytes(&self) -> u64 {
        self.valkey.map_or(HEADER_BYTES, |_| VALKEY_HEADER_BYTES)
    }

    fn scales(&self) -> bool {
        self.expansion > 0 && self.options & NON_SCALING == 0
    }

    fn links<'v>(&self, value: &'v dyn Bytes) -> impl Iterator<Item = Link> + use<'v> {
        let mut at = self.header_bytes();
        (0..self.count).map(move |_| {
            let link = Link::read(value, at);
            at = link.end();
            link
        })
    }

    pub(crate) fn frame(&self, value: &dyn Bytes) -> Vec<Range<u64>> {
        let links = self.links(value).map(|link| link.at..link.bitmap().start);
        std::iter::once(0..self.header_bytes())
            .chain(links)
            .collect()
    }

    pub(crate) fn words_of(&self, value: &dyn Bytes, item: &[u8], visit: &mut dyn FnMut(u64)) {
        let hashes = self.hashes(item);
        for link in self.links(value) {
            link.places(hashes).for_each(|(at, _)| visit(at));
        }
    }

    fn hashes(&self, item: &[u8]) -> Hashes {
        let sip = |key0, key1| {
            let mut hasher = SipHasher13::new_with_keys(key0, key1);
            hasher.write(&(item.len() as u64).to_le_bytes());
            hasher.write(item);
            hasher.finish()
        };
        let (first, second) = match self.valkey {
            Some(Valkey { seed, .. }) => (sip(seed[0], seed[1]), sip(seed[2], seed[3])),
            None if self.options & WIDE_HASHES != 0 => {
                let first = murmur_64(item, murmur::FACTOR);
                (first, murmur_64(item, first))
            }
            None => {
                let first = murmur_32(item, 0x9747_b28c);
                (first.into(), murmur_32(item, first).into())
            }
        };
        Hashes {
            first,
            second,
            is_seeded: self.valkey.is_some(),
        }
    }

    fn has(&self, value: &dyn Bytes, item: &[u8]) -> bool {
        let hashes = self.hashes(item);
        self.links(value)
            .any(|link| link.has(value, hashes, GATHERED_FIRST))
    }

    /// An empty bitmap at a position.
    fn link(&self, at: u64, capacity: u64, error: f64) -> Result<Link, Refusal> {
        if !crate::call::is_fraction(error) {
            return Err(Refusal::NoErrorLeft);
        }
        let mut link = Link {
            at,
            capacity,
            error,
            ..Link::default()
        };
        if self.valkey.is_some() {
            let bytes = capacity as f64 * error.ln() / (-8.0 * LN_2 * LN_2);
            link.bytes = (bytes.ceil() as u64).min(BYTES_MAX);
            link.hashes = ((8 * link.bytes) as f64 / capacity as f64 * LN_2)
                .round()
                .max(1.0) as u64;
        } else {
            link.bits_per_item = -error.ln() / LN_2_SQUARED;
            let wanted = capacity as f64 * link.bits_per_item;
            let mut bits = (wanted as u64).clamp(1, 8 * BYTES_MAX);
            if self.options & EXACT_BITS == 0 {
                link.power = u64::from(bits.ilog2()) + 1;
                bits = 1 << link.power;
                let spare = (bits as f64 - wanted) as u64;
                link.capacity = capacity.saturating_add((spare as f64 / link.bits_per_item) as u64);
            }
            link.bytes = bits.next_multiple_of(64) / 8;
            link.hashes = (LN_2 * link.bits_per_item).ceil() as u64;
        }
        link.bits = 8 * link.bytes;
        link.is_valid().then_some(link).ok_or(Refusal::TooLarge)
    }

    /// The size in the family's module, with `count` bitmaps of `bytes` in all.
    fn module_bytes(&self, count: u64, bytes: u64) -> u64 {
        match (self.valkey, count) {
            (None, _) => 32 + 64 * count + bytes,
            (Some(_), 1) => 264 + bytes,
            (Some(_), _) => 48 + 8 * count.next_power_of_two().max(4) + 208 * count + bytes,
        }
    }

    /// Whether a command may give the filter `count` bitmaps of `bytes` in all.
    fn may_have(&self, count: u64, bytes: u64, server: &dyn Server) -> bool {
        self.valkey.is_none()
            || server.is_following()
            || self.module_bytes(count, bytes) <= server.defaults().valkey_bytes_max
    }

    fn bitmap_bytes(&self, value: &dyn Bytes) -> u64 {
        self.links(value).map(|link| link.bytes).sum()
    }

    /// The bitmap that follows `last`, which is the last of `count` bitmaps of `bytes` in all.
    fn next_link(
        &self,
        last: &Link,
        count: u64,
        bytes: u64,
        server: &dyn Server,
    ) -> Result<Link, Refusal> {
        if !self.scales() {
            return Err(Refusal::Full);
        }
        let error = match self.valkey {
            Some(valkey) => valkey.error_of(count),
            None => last.error * 0.5,
        };
        let capacity = last
            .capacity
            .checked_mul(self.expansion)
            .filter(|_| count < LINKS_MAX);
        let next = self.link(last.end(), capacity.ok_or(Refusal::TooLarge)?, error)?;
        let is_allowed = self.may_have(count + 1, bytes + next.bytes, server);
        is_allowed.then_some(next).ok_or(Refusal::TooLarge)
    }

    /// The capacity that more bitmaps can add, and why no others can follow those.
    fn capacity_left(&self, value: &dyn Bytes, server: &dyn Server) -> (u64, Refusal) {
        let (mut capacity, mut count, mut bytes) = (0u64, self.count, self.bitmap_bytes(value));
        let mut last = self.links(value).last().unwrap_or_default();
        loop {
            last = match self.next_link(&last, count, bytes, server) {
                Ok(next) => next,
                Err(refusal) => return (capacity, refusal),
            };
            capacity = capacity.saturating_add(last.capacity);
            (count, bytes) = (count + 1, bytes + last.bytes);
        }
    }

    fn append(&mut self, draft: &mut Draft<'_>, link: &Link) {
        self.count += 1;
        draft.resize(link.end());
        draft.set_u32(COUNT_AT, self.count as u32);
        draft.set_words(link.at, &link.words());
    }

    /// Adds an item. Returns whether it is new.
    fn add(
        &mut self,
        draft: &mut Draft<'_>,
        item: &[u8],
        server: &dyn Server,
    ) -> Result<bool, Refusal> {
        let (hashes, mut last) = (self.hashes(item), Link::default());
        for link in self.links(draft) {
            // A bitmap with room will take the item, so all its words are needed.
            let gathered = if link.items < link.capacity {
                GATHERED_MAX
            } else {
                GATHERED_FIRST
            };
            if link.has(draft, hashes, gathered) {
                return Ok(false);
            }
            last = link;
        }
        if last.items >= last.capacity {
            last = self.next_link(&last, self.count, self.bitmap_bytes(draft), server)?;
            self.append(draft, &last);
        }
        for (at, mask) in last.places(hashes) {
            draft.update(at, |word| word | mask);
        }
        draft.set(last.at + LINK_ITEMS_AT, last.items + 1);
        draft.update(ITEMS_AT, |items| items.wrapping_add(1));
        Ok(true)
    }
}
