//! Segments: immutable indexes of some documents, read in place. `FORMAT.md` of this crate specifies their bytes.

pub mod build;
mod codes;
pub mod coding;
pub mod combine;
mod output;
pub mod postings;
pub mod shapes;
pub mod vectors;
mod write;

use super::{Part, Sorted};
use crate::schema::FieldId;
use coding::{Column, Strings, partition, u32_at, u64_at};
use std::ops::Range;

/// The bits of a document's number in the table of keys. The others hold a part of the key's hash.
const DOCUMENT_BITS: u32 = 22;
pub const DOCUMENTS_MAX: u32 = (1 << DOCUMENT_BITS) - 1;

/// The most bytes that a segment is planned to have. It leaves room for errors of the estimate below the limit of a part.
pub const PLANNED_BYTES_MAX: usize = 768 << 20;

/// The sections of a segment, in their order. Those of the fields follow.
#[derive(Clone, Copy)]
pub enum Section {
    Keys,
    KeyBounds,
    KeyTable,
    Slots,
    Expiries,
    FieldExpiries,
    Digests,
    Scores,
    Lengths,
    TopFrequencies,
    Postings,
    PostingBounds,
    Terms,
    TermBounds,
    Totals,
}

/// The sections of each field, in their order. Those that its type does not need are empty.
#[derive(Clone, Copy)]
pub enum FieldSection {
    SortTexts,
    /// The numbers to sort by, or the bounds of the texts.
    SortColumn,
    /// Sorted numbers, latitudes or lower edges of shapes; or vectors.
    Values,
    /// The document of each value.
    Owners,
    /// Longitudes, the squared norms of vectors, or the greatest height of a shape. For numbers, one byte if the sort column does not have them all.
    Extras,
    /// The bounds of each document's vectors, or of its shape among the codes.
    VectorBounds,
    Codes,
    Graph,
}

/// The numbers in [`Section::Totals`].
#[derive(Clone, Copy)]
pub enum Total {
    Documents,
    Terms,
    Words,
    Postings,
    Positions,
    PositionBytes,
}

/// The position of a section in a segment's directory.
pub trait Address: Copy {
    fn position(self) -> usize;
}

impl Address for Section {
    fn position(self) -> usize {
        self as usize
    }
}

impl Address for (FieldId, FieldSection) {
    fn position(self) -> usize {
        Section::Totals as usize + 1 + self.0 * (FieldSection::Graph as usize + 1) + self.1 as usize
    }
}

fn section_count(fields: FieldId) -> usize {
    (fields, FieldSection::SortTexts).position()
}

/// A range of the dictionary. Each term begins with the two bytes of its group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Group(pub [u8; 2]);

impl Group {
    pub const TEXT: Group = Group([0, 0]);

    pub fn tags(field: FieldId) -> Group {
        Group((0x4000 + field as u16).to_be_bytes())
    }

    /// Its only term is empty.
    pub fn missing(field: FieldId) -> Group {
        Group((0x8000 + field as u16).to_be_bytes())
    }
}

pub fn hash_key(key: &[u8], seed: u64) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(key, seed)
}

/// The cell of the table of keys at which the search for a hash begins, and the upper bits of its entry.
fn home(hash: u64, cells: usize) -> (usize, u32) {
    (
        (((hash >> 32) * cells as u64) >> 32) as usize,
        (hash as u32) << DOCUMENT_BITS,
    )
}

#[derive(Clone)]
pub struct Segment {
    pub part: Part,
    /// The number of documents, with the deleted ones.
    pub count: u32,
    directory: usize,
}

impl Segment {
    /// Reads only the directory and the totals. The segment may have been written for fewer `fields`.
    pub fn open(part: Part, fields: usize) -> Option<Segment> {
        let directory = u32_at(&part.bytes, part.bytes.len().checked_sub(4)?) as usize;
        let length = part.bytes.len().checked_sub(directory)?;
        (0..=fields).rfind(|fields| 4 * (section_count(*fields) + 1) == length)?;
        let bounds = part.bytes[directory..]
            .chunks(4)
            .map(|bound| u32_at(bound, 0) as usize);
        if !bounds.clone().is_sorted()
            || bounds.clone().next() != Some(0)
            || bounds.max() != Some(directory)
        {
            return None;
        }
        let mut segment = Segment {
            part,
            count: 0,
            directory,
        };
        segment.count = segment.total(Total::Documents).try_into().ok()?;
        (segment.count <= DOCUMENTS_MAX).then_some(segment)
    }

    /// Empty for a field that was added after the segment was written.
    #[inline]
    pub fn bytes(&self, section: impl Address) -> &[u8] {
        let (bytes, at) = (
            &self.part.bytes[..],
            self.directory + 4 * section.position(),
        );
        let range = u32_at(bytes, at) as usize..u32_at(bytes, at + 4) as usize;
        bytes.get(range).unwrap_or_default()
    }

    #[inline]
    pub fn column(&self, section: impl Address) -> Column<'_> {
        Column::open(self.bytes(section))
    }

    #[inline]
    fn strings<A: Address>(&self, bytes: A, bounds: A) -> Strings<'_> {
        Strings {
            bytes: self.bytes(bytes),
            bounds: self.column(bounds),
        }
    }

    pub fn total(&self, total: Total) -> u64 {
        u64_at(self.bytes(Section::Totals), total as usize * 8)
    }

    pub fn key(&self, document: u32) -> &[u8] {
        self.strings(Section::Keys, Section::KeyBounds)
            .get(document)
    }

    /// The document of a key, even if it is deleted.
    pub fn find(&self, key: &[u8], hash: u64) -> Option<u32> {
        let table = self.bytes(Section::KeyTable);
        let (start, mark) = home(hash, table.len() / 4);
        (start..table.len() / 4)
            .chain(0..start)
            .map(|cell| u32_at(table, 4 * cell))
            .take_while(|entry| *entry != u32::MAX)
            .map(|entry| entry ^ mark)
            .find(|document| *document < self.count && self.key(*document) == key)
    }

    pub fn dictionary(&self) -> Dictionary<'_> {
        Dictionary {
            count: self.total(Total::Terms) as u32,
            terms: self.strings(Section::Terms, Section::TermBounds),
            postings: self.strings(Section::Postings, Section::PostingBounds),
        }
    }

    pub fn sort_values(&self, field: FieldId) -> SortValues<'_> {
        let strings = self.strings(
            (field, FieldSection::SortTexts),
            (field, FieldSection::SortColumn),
        );
        match (strings.bytes, self.bytes((field, FieldSection::SortColumn))) {
            ([], [_, ..]) => SortValues::Numbers(strings.bounds),
            _ => SortValues::Texts(strings),
        }
    }

    pub fn numbers(&self, field: FieldId) -> Numbers<'_> {
        Numbers {
            values: self.bytes((field, FieldSection::Values)),
            owners: self.column((field, FieldSection::Owners)),
            extras: self.bytes((field, FieldSection::Extras)),
        }
    }
}

/// The sorted terms of a segment.
#[derive(Clone, Copy)]
pub struct Dictionary<'a> {
    pub count: u32,
    pub terms: Strings<'a>,
    pub postings: Strings<'a>,
}

/// The values by which a field sorts.
#[derive(Clone, Copy)]
pub enum SortValues<'a> {
    Numbers(Column<'a>),
    Texts(Strings<'a>),
}

impl<'a> SortValues<'a> {
    #[inline]
    pub fn get(&self, document: u32) -> Option<Sorted<'a>> {
        match self {
            SortValues::Numbers(column) => Some(column.float(document))
                .filter(|number| !number.is_nan())
                .map(Sorted::Number),
            SortValues::Texts(strings) => strings.get(document).get(1..).map(Sorted::Text),
        }
    }
}

/// The numbers of a field in rising order, or its points by latitude.
#[derive(Clone, Copy)]
pub struct Numbers<'a> {
    values: &'a [u8],
    pub owners: Column<'a>,
    extras: &'a [u8],
}

impl Numbers<'_> {
    pub fn all(&self) -> Range<u32> {
        0..(self.values.len() / 8) as u32
    }

    pub fn value(&self, at: u32) -> f64 {
        f64::from_bits(u64_at(self.values, at as usize * 8))
    }

    pub fn longitude(&self, at: u32) -> f64 {
        f64::from_bits(u64_at(self.extras, at as usize * 8))
    }

    /// Whether the only number of each document is its sort value.
    pub fn are_sort_values(&self) -> bool {
        self.extras.is_empty() && !self.values.is_empty()
    }

    pub fn within(&self, range: &crate::query::NumberRange) -> Range<u32> {
        let start = partition(self.all(), |at| {
            self.value(at) < range.min || range.excludes_min && self.value(at) == range.min
        });
        start..partition(start..self.all().end, |at| range.contains(self.value(at)))
    }
}
