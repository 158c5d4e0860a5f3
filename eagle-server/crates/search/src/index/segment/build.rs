//! Makes a segment of new documents.

use super::postings::Posting;
use super::vectors::{self, Linking};
use super::write::{Number, Source, TermWriter, write};
use super::{Group, Section};
use crate::document::{Document, STEM_MARK, SortValue, Values};
use crate::index::Sorted;
use crate::index::marks::NEVER;
use crate::schema::{FieldId, FieldKind, Schema, VectorField};
use bytes::Bytes;
use hashbrown::HashMap;

/// An upper estimate of the bytes that a document takes in a segment.
pub fn bytes_of(schema: &Schema, document: &Document) -> usize {
    let fields = schema
        .fields
        .iter()
        .zip(&document.fields)
        .map(|(field, value)| match (&value.values, field.kind) {
            (Values::Terms(tokens), _) => 24 * tokens.len(),
            (Values::Tags(tags), _) => 16 * tags.len(),
            (Values::Numbers(numbers), _) => 12 * numbers.len(),
            (Values::Points(points), _) => 20 * points.len(),
            (Values::Shape(stored), _) => 16 + stored.len(),
            (Values::Vectors(bytes), FieldKind::Vector(field)) => {
                bytes.len() + bytes.len() / field.bytes() * (12 + vectors::linked_bytes(&field))
            }
            _ => 0,
        });
    64 + document.key.len()
        + 2 * document.bytes.len()
        + 8 * schema.fields.len()
        + fields.sum::<usize>()
}

/// The keys of the documents must differ.
pub fn build(schema: &Schema, seed: u64, documents: &[Document]) -> Bytes {
    write(schema, seed, &Inverted::new(schema, documents), 1024).expect("only merges are cancelled")
}

#[derive(Clone, Copy, Default)]
struct Occurrence {
    term: u32,
    document: u32,
    position: u32,
    frequency: u32,
    field: u8,
}

struct Term<'a> {
    group: Group,
    text: &'a [u8],
    /// The term's range of the occurrences.
    start: usize,
    count: usize,
}

/// Documents with their occurrences grouped by term.
struct Inverted<'a> {
    schema: &'a Schema,
    documents: &'a [Document],
    terms: Vec<Term<'a>>,
    occurrences: Vec<Occurrence>,
}

impl<'a> Inverted<'a> {
    fn new(schema: &'a Schema, documents: &'a [Document]) -> Inverted<'a> {
        let (mut numbers, mut terms, mut found) =
            (HashMap::with_capacity(64), Vec::new(), Vec::new());
        for (document, number) in documents.iter().zip(0..) {
            let mut add = |group, text: &'a [u8], field, position, frequency| {
                let term = *numbers.entry((group, text)).or_insert_with(|| {
                    terms.push(Term {
                        group,
                        text,
                        start: 0,
                        count: 0,
                    });
                    terms.len() as u32 - 1
                });
                terms[term as usize].count += 1;
                found.push(Occurrence {
                    term,
                    document: number,
                    position,
                    frequency,
                    field,
                });
            };
            for (id, (field, value)) in schema.fields.iter().zip(&document.fields).enumerate() {
                match (&value.values, field.kind) {
                    (Values::Terms(tokens), FieldKind::Text(field)) => {
                        for token in tokens {
                            let text = document.text(token.term);
                            let frequency = field.frequency(text.first() == Some(&STEM_MARK));
                            add(Group::TEXT, text, field.number, token.position, frequency);
                        }
                    }
                    (Values::Tags(tags), _) => tags
                        .iter()
                        .for_each(|tag| add(Group::tags(id), document.text(*tag), 0, 0, 0)),
                    (Values::Missing, _) if field.indexes_missing => {
                        add(Group::missing(id), b"", 0, 0, 0)
                    }
                    _ => {}
                }
            }
        }
        // A counting sort keeps the occurrences of each term in their order.
        let mut end = 0;
        for term in &mut terms {
            end += term.count;
            term.start = end;
        }
        let mut occurrences = vec![Occurrence::default(); end];
        for occurrence in found.into_iter().rev() {
            let term = &mut terms[occurrence.term as usize];
            term.start -= 1;
            occurrences[term.start] = occurrence;
        }
        terms.sort_by_cached_key(|term| (leading_bytes(term), term.text));
        Inverted {
            schema,
            documents,
            terms,
            occurrences,
        }
    }

    fn top_frequencies(&self) -> Vec<u64> {
        let mut top = vec![0; self.documents.len()];
        for (run, frequency) in postings(&self.occurrences) {
            let top = &mut top[run[0].document as usize];
            *top = u64::from(frequency).max(*top);
        }
        top
    }
}

/// The first eight bytes of a term as a number, which decides most comparisons.
fn leading_bytes(term: &Term) -> u64 {
    let (mut bytes, length) = ([0; 8], term.text.len().min(6));
    bytes[..2].copy_from_slice(&term.group.0);
    bytes[2..2 + length].copy_from_slice(&term.text[..length]);
    u64::from_be_bytes(bytes)
}

/// The runs of one term in one document, each with its frequency.
fn postings(occurrences: &[Occurrence]) -> impl Iterator<Item = (&[Occurrence], u32)> {
    occurrences
        .chunk_by(|one, other| (one.term, one.document) == (other.term, other.document))
        .map(|run| {
            (
                run,
                run.iter()
                    .map(|one| one.frequency)
                    .fold(0, u32::saturating_add),
            )
        })
}

impl Source for Inverted<'_> {
    fn count(&self) -> usize {
        self.documents.len()
    }

    fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.documents.iter().map(|document| &document.key[..])
    }

    fn column(&self, section: Section) -> Vec<u64> {
        let value: fn(&Document) -> u64 = match section {
            Section::Slots => |document| document.slot.into(),
            Section::Expiries => |document| document.expiry.unwrap_or(NEVER),
            Section::FieldExpiries => |document| document.field_expiry.unwrap_or(NEVER),
            Section::Digests => |document| document.digest,
            Section::Scores => |document| document.score.to_bits().into(),
            Section::Lengths => |document| document.length.into(),
            Section::TopFrequencies => return self.top_frequencies(),
            _ => unreachable!("the section is no column of documents"),
        };
        self.documents.iter().map(value).collect()
    }

    fn terms(&self, out: &mut TermWriter) -> Option<()> {
        let mut positions = Vec::new();
        for term in &self.terms {
            for (run, frequency) in postings(&self.occurrences[term.start..][..term.count]) {
                positions.clear();
                let fields = match term.group {
                    Group::TEXT => Posting::write_positions(
                        &mut positions,
                        run.iter().map(|one| (one.field, one.position)),
                    ),
                    _ => 1,
                };
                if self.schema.no_offsets && fields >> super::postings::SHARED_FIELD == 0 {
                    positions.clear();
                }
                let frequency = if self.schema.no_frequencies {
                    1
                } else {
                    frequency.max(1)
                };
                out.push(Posting {
                    document: run[0].document,
                    frequency,
                    fields,
                    positions: &positions,
                });
            }
            out.finish(term.group, term.text);
        }
        Some(())
    }

    fn sort_values(&self, field: FieldId) -> impl Iterator<Item = Option<Sorted<'_>>> {
        self.documents.iter().map(move |document| {
            document.fields[field].sort.map(|value| match value {
                SortValue::Number(number) => Sorted::Number(number),
                SortValue::Text(span) => Sorted::Text(document.text(span)),
            })
        })
    }

    fn numbers(&self, field: FieldId) -> Vec<Number> {
        let mut all = Vec::new();
        for (source, document) in self.documents.iter().zip(0..) {
            let number = |value, longitude| Number {
                value,
                longitude,
                document,
            };
            match &source.fields[field].values {
                Values::Numbers(values) => {
                    all.extend(values.iter().map(|value| number(*value, 0.0)))
                }
                Values::Points(points) => all.extend(
                    points
                        .iter()
                        .map(|point| number(point.latitude, point.longitude)),
                ),
                _ => {}
            }
        }
        all
    }

    fn shapes(&self, field: FieldId) -> impl Iterator<Item = &[u8]> {
        self.documents
            .iter()
            .map(move |document| match &document.fields[field].values {
                Values::Shape(stored) => &stored[..],
                _ => &[],
            })
    }

    fn vectors(&self, id: FieldId, _: VectorField) -> impl Iterator<Item = &[u8]> {
        self.documents
            .iter()
            .map(move |document| match &document.fields[id].values {
                Values::Vectors(bytes) => &bytes[..],
                _ => &[],
            })
    }

    fn linking(&self, _: FieldId, _: VectorField) -> Option<Linking<'_>> {
        None
    }
}
