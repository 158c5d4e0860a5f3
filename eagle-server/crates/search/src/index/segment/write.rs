//! Lays out a segment, from new documents or from other segments.

use super::codes::Codes;
use super::coding::Column;
use super::output::Output;
use super::postings::{Encoder, Posting};
use super::vectors::{self, Linking};
use super::{Address, FieldSection, Group, Section, Total, hash_key, home, section_count};
use crate::index::Sorted;
use crate::schema::{FieldId, FieldKind, Schema, VectorField};
use crate::shape::Bounds;
use bytes::Bytes;

/// The documents of a new segment. All lists are in the order of the documents.
pub trait Source {
    fn count(&self) -> usize;
    fn keys(&self) -> impl Iterator<Item = &[u8]>;
    /// The values of one of the [`COLUMNS`].
    fn column(&self, section: Section) -> Vec<u64>;
    /// Writes all terms in rising order. `None`: the work was cancelled.
    fn terms(&self, out: &mut TermWriter) -> Option<()>;
    fn sort_values(&self, field: FieldId) -> impl Iterator<Item = Option<Sorted<'_>>>;
    /// In any order.
    fn numbers(&self, field: FieldId) -> Vec<Number>;
    /// The stored form of each document's shape, or nothing.
    fn shapes(&self, field: FieldId) -> impl Iterator<Item = &[u8]>;
    fn vectors(&self, id: FieldId, field: VectorField) -> impl Iterator<Item = &[u8]>;
    /// `None`: the field gets no graph.
    fn linking(&self, id: FieldId, field: VectorField) -> Option<Linking<'_>>;
    /// The codes of all vectors and the number of those of each document, if the segment is to have only codes.
    fn only_codes(&self, _: FieldId, _: VectorField) -> Option<(Vec<u8>, Vec<u32>)> {
        None
    }
}

/// A number, or a point with its latitude as the value.
pub struct Number {
    pub value: f64,
    pub longitude: f64,
    pub document: u32,
}

const COLUMNS: [Section; 7] = [
    Section::Slots,
    Section::Expiries,
    Section::FieldExpiries,
    Section::Digests,
    Section::Scores,
    Section::Lengths,
    Section::TopFrequencies,
];

/// Returns the bytes of the segment, or `None` if the work was cancelled.
pub fn write(schema: &Schema, seed: u64, source: &impl Source, capacity: usize) -> Option<Bytes> {
    let mut out = Writer {
        bytes: Output::with_capacity(capacity),
        starts: Vec::new(),
    };
    out.keys(seed, source);
    for section in COLUMNS {
        out.column(section, &source.column(section));
    }
    out.terms(source)?;
    for (id, field) in schema.fields.iter().enumerate() {
        if field.is_sortable && field.kind != FieldKind::Numeric {
            out.sort_texts(id, source);
        }
        match field.kind {
            FieldKind::Numeric => out.numbers(id, source),
            FieldKind::Geo => {
                let points = out.sorted(id, source.numbers(id));
                out.begin((id, FieldSection::Extras)).extend(
                    points
                        .iter()
                        .flat_map(|point| point.longitude.to_le_bytes()),
                );
            }
            FieldKind::Shape(_) => out.shapes(id, source),
            FieldKind::Vector(field) => out.vectors(id, field, source)?,
            FieldKind::Text(_) | FieldKind::Tag(_) => {}
        }
    }
    let Writer {
        mut bytes,
        mut starts,
    } = out;
    starts.resize(section_count(schema.fields.len()) + 1, bytes.len() as u32);
    bytes.extend(starts.into_iter().flat_map(u32::to_le_bytes));
    Some(bytes.finish())
}

struct Writer {
    bytes: Output,
    starts: Vec<u32>,
}

impl Writer {
    /// Begins a section. Those that were left out are empty.
    fn begin(&mut self, section: impl Address) -> &mut Output {
        debug_assert!(section.position() >= self.starts.len());
        self.starts
            .resize(section.position() + 1, self.bytes.len() as u32);
        &mut self.bytes
    }

    fn column(&mut self, section: impl Address, values: &[u64]) {
        self.begin(section).append(|out| Column::write(out, values));
    }

    /// A section that has ended.
    fn written(&self, section: impl Address) -> &[u8] {
        &self.bytes
            [self.starts[section.position()] as usize..self.starts[section.position() + 1] as usize]
    }

    fn keys(&mut self, seed: u64, source: &impl Source) {
        let mut table = vec![u32::MAX; 2 * source.count()];
        let out = self.begin(Section::Keys);
        let mut bounds = vec![0];
        for (key, document) in source.keys().zip(0..) {
            out.extend_from_slice(key);
            bounds.push(out.len() as u64);
            let (mut cell, mark) = home(hash_key(key, seed), table.len());
            while table[cell] != u32::MAX {
                cell = (cell + 1) % table.len();
            }
            table[cell] = mark | document;
        }
        self.column(Section::KeyBounds, &bounds);
        self.begin(Section::KeyTable)
            .extend(table.into_iter().flat_map(u32::to_le_bytes));
    }

    fn terms(&mut self, source: &impl Source) -> Option<()> {
        let mut writer = TermWriter {
            start: self.bytes.len(),
            out: self.begin(Section::Postings),
            encoder: Encoder::default(),
            posting_bounds: vec![0],
            terms: Vec::new(),
            term_bounds: vec![0],
            totals: Default::default(),
        };
        source.terms(&mut writer)?;
        let TermWriter {
            posting_bounds,
            terms,
            term_bounds,
            mut totals,
            ..
        } = writer;
        totals[Total::Documents as usize] = source.count() as u64;
        self.column(Section::PostingBounds, &posting_bounds);
        self.begin(Section::Terms).extend_from_slice(&terms);
        self.column(Section::TermBounds, &term_bounds);
        self.begin(Section::Totals)
            .extend(totals.into_iter().flat_map(u64::to_le_bytes));
        Some(())
    }

    fn sort_texts(&mut self, id: FieldId, source: &impl Source) {
        let out = self.begin((id, FieldSection::SortTexts));
        let (start, mut bounds) = (out.len(), vec![0]);
        for value in source.sort_values(id) {
            if let Some(Sorted::Text(text)) = value {
                out.extend_from_slice(&[1]);
                out.extend_from_slice(text);
            }
            bounds.push((out.len() - start) as u64);
        }
        if out.len() > start {
            self.column((id, FieldSection::SortColumn), &bounds);
        }
    }

    fn sorted(&mut self, id: FieldId, mut numbers: Vec<Number>) -> Vec<Number> {
        numbers.sort_by(|one, other| one.value.total_cmp(&other.value));
        self.begin((id, FieldSection::Values))
            .extend(numbers.iter().flat_map(|number| number.value.to_le_bytes()));
        let owners: Vec<u64> = numbers
            .iter()
            .map(|number| number.document.into())
            .collect();
        self.column((id, FieldSection::Owners), &owners);
        numbers
    }

    fn numbers(&mut self, id: FieldId, source: &impl Source) {
        const ABSENT: u64 = f64::NAN.to_bits();
        let bits = |value| match value {
            Some(Sorted::Number(number)) => number.to_bits(),
            _ => ABSENT,
        };
        let mut column: Vec<u64> = source.sort_values(id).map(bits).collect();
        self.column((id, FieldSection::SortColumn), &column);
        let is_sort_value = |number: &Number| {
            std::mem::replace(&mut column[number.document as usize], ABSENT)
                == number.value.to_bits()
        };
        if !self
            .sorted(id, source.numbers(id))
            .iter()
            .all(is_sort_value)
            || column.iter().any(|bits| *bits != ABSENT)
        {
            self.begin((id, FieldSection::Extras))
                .extend_from_slice(&[1]);
        }
    }

    fn shapes(&mut self, id: FieldId, source: &impl Source) {
        let (mut bottoms, mut height, mut ends) = (Vec::new(), 0f64, vec![0]);
        for (stored, document) in source.shapes(id).zip(0..) {
            ends.push(ends[document as usize] + stored.len() as u64);
            if let Some(Bounds { low, high }) = Bounds::read(stored) {
                height = height.max(high[1] - low[1]);
                bottoms.push(Number {
                    value: low[1],
                    longitude: 0.0,
                    document,
                });
            }
        }
        self.sorted(id, bottoms);
        self.begin((id, FieldSection::Extras))
            .extend_from_slice(&height.to_le_bytes());
        self.column((id, FieldSection::VectorBounds), &ends);
        let out = self.begin((id, FieldSection::Codes));
        source
            .shapes(id)
            .for_each(|stored| out.extend_from_slice(stored));
    }

    fn vectors(&mut self, id: FieldId, field: VectorField, source: &impl Source) -> Option<()> {
        let (mut owners, mut norms, mut bounds) = (Vec::new(), Vec::new(), vec![0]);
        if let Some((codes, counts)) = source.only_codes(id, field) {
            for (count, document) in counts.into_iter().zip(0..) {
                owners.extend(std::iter::repeat_n(document, count as usize));
                bounds.push(owners.len() as u64);
            }
            self.column((id, FieldSection::Owners), &owners);
            self.column((id, FieldSection::VectorBounds), &bounds);
            self.begin((id, FieldSection::Codes))
                .extend_from_slice(&codes);
            drop(codes);
            self.begin((id, FieldSection::Graph));
            if let Some(linking) = source.linking(id, field) {
                let codes = Codes::new(&field, self.written((id, FieldSection::Codes)));
                let graph = linking.link(&codes, codes.count())?;
                self.bytes.extend_from_slice(&graph);
            }
            return Some(());
        }
        let out = self.begin((id, FieldSection::Values));
        for (all, document) in source.vectors(id, field).zip(0..) {
            out.extend_from_slice(all);
            for vector in all.chunks(field.bytes()) {
                owners.push(document);
                norms.push(vectors::squared_norm(&field, vector).to_bits());
            }
            bounds.push(owners.len() as u64);
        }
        self.column((id, FieldSection::Owners), &owners);
        self.column((id, FieldSection::Extras), &norms);
        self.column((id, FieldSection::VectorBounds), &bounds);
        if let Some(linking) = source.linking(id, field) {
            let exact = vectors::Exact::new(
                field,
                self.written((id, FieldSection::Values)),
                Column::open(self.written((id, FieldSection::Extras))),
            );
            let (codes, graph) = linking.run(exact)?;
            self.begin((id, FieldSection::Codes))
                .extend_from_slice(&codes);
            self.begin((id, FieldSection::Graph))
                .extend_from_slice(&graph);
        }
        Some(())
    }
}

/// Takes the postings of a term, and then the term.
pub struct TermWriter<'w> {
    out: &'w mut Output,
    start: usize,
    encoder: Encoder,
    posting_bounds: Vec<u64>,
    terms: Vec<u8>,
    term_bounds: Vec<u64>,
    totals: [u64; Total::PositionBytes as usize + 1],
}

impl TermWriter<'_> {
    #[inline]
    pub fn push(&mut self, posting: Posting) {
        match posting.positions {
            [_] => self.totals[Total::Positions as usize] += 1,
            _ => posting.read_positions(!0, |_| self.totals[Total::Positions as usize] += 1),
        }
        self.totals[Total::PositionBytes as usize] += posting.positions.len() as u64;
        self.encoder.push(posting);
    }

    /// A term without postings is left out.
    pub fn finish(&mut self, group: Group, text: &[u8]) {
        if self.encoder.count == 0 {
            return;
        }
        self.totals[Total::Terms as usize] += 1;
        self.totals[Total::Words as usize] += u64::from(group == Group::TEXT);
        self.totals[Total::Postings as usize] += u64::from(self.encoder.count);
        self.out.append(|out| self.encoder.finish(out));
        self.posting_bounds
            .push((self.out.len() - self.start) as u64);
        self.terms.extend(group.0);
        self.terms.extend_from_slice(text);
        self.term_bounds.push(self.terms.len() as u64);
    }
}
