//! Bloom filters in RDB files, and as chunks.

use super::{Chain, LINKS_MAX, Link, RANDOM_SEED, Valkey};
use crate::Field::{Double, Number, Table};
use crate::call::is_fraction;
use crate::draft::{Draft, words};
use crate::fields::{put, take};
use crate::{Bytes, Chunks, Edit, Field, Input, Kind};

const OPTIONS_MAX: u64 = 15;

/// The lengths of the parts of the first chunk: the header, and the description of each bitmap.
const CHUNK_HEADER_BYTES: usize = 20;
const CHUNK_LINK_BYTES: usize = 53;

/// Valkey's bitmap begins with a version, its length, its hashes and the seed.
const BITMAP_VERSION: u64 = 1;
const BITMAP_HEADER_BYTES: usize = 45;

/// The first byte of the data of BF.LOAD.
pub(super) const LOAD_VERSION: u8 = 1;

impl Chain {
    fn is_valid(&self) -> bool {
        (1..=LINKS_MAX).contains(&self.count)
            && self.options <= OPTIONS_MAX
            && self.expansion <= u64::from(u32::MAX)
    }
}

impl Link {
    fn is_valid_in_redis(&self) -> bool {
        self.is_valid() && is_fraction(self.error) && self.bits_per_item.is_finite()
    }

    fn store<I: Input>(&self, input: &mut I) -> Result<(), I::Fault> {
        input.store(&Edit {
            len: self.end(),
            words: (self.at..).step_by(8).zip(self.words()).collect(),
            ..Edit::default()
        })
    }
}

pub(crate) fn fields(value: &dyn Bytes) -> Vec<Field> {
    let chain = Chain::read(Kind::Bloom, value);
    let mut fields = [chain.items, chain.count, chain.options, chain.expansion]
        .map(Number)
        .to_vec();
    for link in chain.links(value) {
        fields.extend([
            Number(link.capacity),
            Double(link.error),
            Number(link.hashes),
            Double(link.bits_per_item),
        ]);
        fields.extend([
            Number(link.bits),
            Number(link.power),
            Table(Vec::new(), link.bitmap()),
            Number(link.items),
        ]);
    }
    fields
}

pub(crate) fn load<I: Input>(input: &mut I) -> Result<(), I::Fault> {
    let [items, count, options, expansion] = input.numbers()?;
    let chain = Chain {
        items,
        count,
        options,
        expansion,
        valkey: None,
    };
    input.require(chain.is_valid())?;
    input.store(&chain.draft().into_edit())?;
    let mut at = chain.header_bytes();
    for _ in 0..count {
        let (capacity, error, hashes, bits_per_item) = (
            input.number()?,
            input.double()?,
            input.number()?,
            input.double()?,
        );
        let [bits, power] = input.numbers()?;
        let mut link = Link {
            at,
            capacity,
            error,
            bits_per_item,
            items: 0,
            bits,
            bytes: input.begin_table()?,
            hashes,
            power,
        };
        input.require(link.is_valid_in_redis())?;
        input.load_rest(link.end(), link.bitmap().start)?;
        link.items = input.number()?;
        link.store(input)?;
        at = link.end();
    }
    Ok(())
}

pub(crate) fn valkey_fields(value: &dyn Bytes) -> Vec<Field> {
    let chain = Chain::read(Kind::ValkeyBloom, value);
    let valkey = chain.valkey.expect("the chain was read as Valkey's");
    let mut fields = vec![
        Number(chain.count),
        Number(chain.expansion),
        Double(valkey.error),
        Double(valkey.tightening),
    ];
    fields.push(Number(chain.options & RANDOM_SEED));
    for (link, count) in chain.links(value).zip(1..) {
        let mut header = Vec::new();
        put(
            &mut header,
            &[(BITMAP_VERSION, 1), (link.bytes, 8), (link.hashes, 4)],
        );
        put(&mut header, &valkey.seed.map(|word| (word, 8)));
        fields.push(Number(link.capacity));
        fields.extend((count == chain.count).then_some(Number(link.items)));
        fields.push(Table(header, link.bitmap()));
    }
    fields
}

/// A filter of Valkey's family whose bitmaps are being read.
struct ValkeyReading {
    chain: Chain,
    /// The number of bitmaps so far, and their end in the value.
    read: u64,
    end: u64,
}

impl ValkeyReading {
    fn new(
        count: u64,
        expansion: u64,
        [error, tightening]: [f64; 2],
        options: u64,
    ) -> Option<ValkeyReading> {
        let valkey = Some(Valkey {
            error,
            tightening,
            seed: [0; 4],
        });
        let chain = Chain {
            items: 0,
            count,
            options,
            expansion,
            valkey,
        };
        let is_valid = chain.is_valid()
            && options <= RANDOM_SEED
            && is_fraction(error)
            && is_fraction(tightening);
        is_valid.then_some(ValkeyReading {
            chain,
            read: 0,
            end: chain.header_bytes(),
        })
    }

    fn is_at_last(&self) -> bool {
        self.read + 1 == self.chain.count
    }

    /// Checks the beginning of the next bitmap of `len` bytes, and returns it without its header. Only the last bitmap has a count of
    /// items; the others are full.
    fn next<'s>(
        &mut self,
        capacity: u64,
        items: Option<u64>,
        string: &'s [u8],
        len: u64,
    ) -> Option<(Link, &'s [u8])> {
        let (mut header, bitmap) = string.split_at_checked(BITMAP_HEADER_BYTES)?;
        let [version, bytes, hashes] = [1, 8, 4].map(|len| take(&mut header, len));
        let (seed, valkey) = (words(&header.to_vec(), 0), self.chain.valkey.as_mut()?);
        if version != BITMAP_VERSION
            || bytes != len - BITMAP_HEADER_BYTES as u64
            || self.read > 0 && seed != valkey.seed
        {
            return None;
        }
        let link = Link {
            at: self.end,
            capacity,
            error: valkey.error_of(self.read),
            items: items.unwrap_or(capacity),
            bits: 8 * bytes,
            bytes,
            hashes,
            ..Link::default()
        };
        (valkey.seed, self.read, self.end) = (seed, self.read + 1, link.end());
        self.chain.items = self.chain.items.wrapping_add(link.items);
        link.is_valid().then_some((link, bitmap))
    }
}

pub(crate) fn load_valkey<I: Input>(input: &mut I) -> Result<(), I::Fault> {
    let [count, expansion] = input.numbers()?;
    let reading = ValkeyReading::new(
        count,
        expansion,
        [input.double()?, input.double()?],
        input.number()?,
    );
    let mut reading = reading.ok_or_else(|| input.corrupt())?;
    for _ in 0..count {
        let capacity = input.number()?;
        let items = reading.is_at_last().then(|| input.number()).transpose()?;
        let len = input.begin_table()?;
        let first = input.table_piece()?;
        let (link, bitmap) = reading
            .next(capacity, items, &first, len)
            .ok_or_else(|| input.corrupt())?;
        link.store(input)?;
        input.store_table(link.end(), link.bitmap().start, bitmap)?;
        input.load_rest(link.end(), link.bitmap().start + bitmap.len() as u64)?;
    }
    input.store(&Edit {
        replaces: false,
        len: reading.end,
        ..reading.chain.draft().into_edit()
    })
}

/// The filter in the data of BF.LOAD, after the version. Its edit has one run for each bitmap.
pub(super) fn from_load_data(mut data: &[u8]) -> Option<(Chain, Edit<'_>)> {
    let [expansion, error, tightening, options, count] =
        [4, 8, 8, 1, 8].map(|len| take(&mut data, len));
    let mut reading = ValkeyReading::new(
        count,
        expansion,
        [error, tightening].map(f64::from_bits),
        options,
    )?;
    let mut edit = Edit {
        replaces: true,
        ..Edit::default()
    };
    for _ in 0..count {
        let len = usize::try_from(take(&mut data, 8)).ok()?;
        let (string, mut counts) = (data.split_off(..len)?, data.split_off(..16)?);
        let [items, capacity] = [8, 8].map(|len| take(&mut counts, len));
        let (link, bitmap) = reading.next(
            capacity,
            reading.is_at_last().then_some(items),
            string,
            len as u64,
        )?;
        edit.runs.push((link.bitmap().start, bitmap.into()));
        edit.words.extend((link.at..).step_by(8).zip(link.words()));
    }
    edit.len = reading.end;
    edit.words.extend(reading.chain.draft().into_edit().words);
    Some((reading.chain, edit))
}

pub(crate) fn chunks(value: &dyn Bytes) -> Chunks {
    let (chain, mut header) = (Chain::read(Kind::Bloom, value), Vec::new());
    put(
        &mut header,
        &[
            (chain.items, 8),
            (chain.count, 4),
            (chain.options, 4),
            (chain.expansion, 4),
        ],
    );
    for link in chain.links(value) {
        let words = [
            link.bytes,
            link.bits,
            link.items,
            link.error.to_bits(),
            link.bits_per_item.to_bits(),
        ];
        put(&mut header, &words.map(|word| (word, 8)));
        put(
            &mut header,
            &[(link.hashes, 4), (link.capacity, 8), (link.power, 1)],
        );
    }
    let tables = chain.links(value).map(|link| link.bitmap()).collect();
    Chunks { header, tables }
}

/// The empty filter that a first chunk describes.
pub(super) fn from_header(mut header: &[u8]) -> Option<Draft<'static>> {
    let len = header.len();
    let [items, count, options, expansion] = [8, 4, 4, 4].map(|len| take(&mut header, len));
    let chain = Chain {
        items,
        count,
        options,
        expansion,
        valkey: None,
    };
    if !chain.is_valid() || len != CHUNK_HEADER_BYTES + count as usize * CHUNK_LINK_BYTES {
        return None;
    }
    let mut draft = chain.draft();
    for _ in 0..count {
        let [
            bytes,
            bits,
            items,
            error,
            bits_per_item,
            hashes,
            capacity,
            power,
        ] = [8, 8, 8, 8, 8, 4, 8, 1].map(|len| take(&mut header, len));
        let link = Link {
            at: draft.bytes(),
            capacity,
            error: f64::from_bits(error),
            bits_per_item: f64::from_bits(bits_per_item),
            items,
            bits,
            bytes,
            hashes,
            power,
        };
        if !link.is_valid_in_redis() {
            return None;
        }
        draft.resize(link.end());
        draft.set_words(link.at, &link.words());
    }
    Some(draft)
}
