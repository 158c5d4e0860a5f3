//! The fields of a schema.

use super::{Compression, Source, Vamana};
use crate::shape::Coordinates;

/// The position of a field in its schema. It is below 1,024.
pub type FieldId = usize;

/// A set of text fields: bit [`TextField::number`] stands for a field.
pub type TextFields = u128;

/// An attribute of documents.
#[derive(Clone, Debug, PartialEq)]
pub struct Field {
    /// The name in queries.
    pub name: Vec<u8>,
    pub source: Source,
    pub kind: FieldKind,
    pub is_sortable: bool,
    /// UNF: the sort value keeps its case.
    pub is_unnormalized: bool,
    /// False with NOINDEX.
    pub is_indexed: bool,
    pub indexes_missing: bool,
    pub indexes_empty: bool,
    /// WITHSUFFIXTRIE. Only FT.INFO shows it.
    pub has_suffix_trie: bool,
}

/// The type of a field, with its options.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum FieldKind {
    Text(TextField),
    Tag(TagField),
    Numeric,
    Geo,
    Shape(Coordinates),
    Vector(VectorField),
}

impl FieldKind {
    pub fn name(self) -> &'static str {
        match self {
            FieldKind::Text(_) => "TEXT",
            FieldKind::Tag(_) => "TAG",
            FieldKind::Numeric => "NUMERIC",
            FieldKind::Geo => "GEO",
            FieldKind::Shape(_) => "GEOSHAPE",
            FieldKind::Vector(_) => "VECTOR",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TextField {
    /// The position among the text fields. It is below 128.
    pub number: u8,
    pub weight: f64,
    pub no_stem: bool,
    /// PHONETIC: words are also indexed by their sound.
    pub is_phonetic: bool,
}

impl TextField {
    /// The set with only this field.
    pub fn bit(self) -> TextFields {
        1 << self.number
    }

    /// The amount that one occurrence in this field adds to the frequency of a term.
    pub fn frequency(self, is_stem: bool) -> u32 {
        let weight = self.weight as f32 * if is_stem { 0.2 } else { 1.0 };
        (weight as u32).max(1)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TagField {
    pub separator: Option<u8>,
    pub is_case_sensitive: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct VectorField {
    pub algorithm: Algorithm,
    pub element: Element,
    pub dimension: usize,
    pub metric: Metric,
}

impl VectorField {
    /// The length of one vector.
    pub fn bytes(&self) -> usize {
        self.dimension * self.element.bytes()
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Algorithm {
    Flat,
    Hnsw(Hnsw),
}

impl Algorithm {
    pub fn name(self) -> &'static str {
        match self {
            Algorithm::Flat => "FLAT",
            Algorithm::Hnsw(hnsw) if hnsw.vamana.is_some() => "SVS-VAMANA",
            Algorithm::Hnsw(_) => "HNSW",
        }
    }
}

/// The settings of a graph.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Hnsw {
    pub m: usize,
    pub ef_construction: usize,
    pub ef_runtime: usize,
    pub epsilon: f64,
    pub compression: Compression,
    /// Present if the field was defined as SVS-VAMANA.
    pub vamana: Option<Vamana>,
}

/// The type of the elements of a vector. They are little-endian.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Element {
    Float32,
    Float64,
    Bfloat16,
    Float16,
    Int8,
    Uint8,
}

impl Element {
    /// In the order of their numbers in the files of Redis.
    pub(crate) const ALL: [Element; 6] = [
        Element::Float32,
        Element::Float64,
        Element::Bfloat16,
        Element::Float16,
        Element::Int8,
        Element::Uint8,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Element::Float32 => "FLOAT32",
            Element::Float64 => "FLOAT64",
            Element::Bfloat16 => "BFLOAT16",
            Element::Float16 => "FLOAT16",
            Element::Int8 => "INT8",
            Element::Uint8 => "UINT8",
        }
    }

    pub fn bytes(self) -> usize {
        match self {
            Element::Float64 => 8,
            Element::Float32 => 4,
            Element::Bfloat16 | Element::Float16 => 2,
            Element::Int8 | Element::Uint8 => 1,
        }
    }
}

/// The distance between two vectors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// The square of the Euclidean distance.
    L2,
    /// One minus the inner product.
    InnerProduct,
    /// One minus the cosine.
    Cosine,
}

impl Metric {
    /// In the order of their numbers in the files of Redis.
    pub(crate) const ALL: [Metric; 3] = [Metric::L2, Metric::InnerProduct, Metric::Cosine];

    pub fn name(self) -> &'static str {
        match self {
            Metric::L2 => "L2",
            Metric::InnerProduct => "IP",
            Metric::Cosine => "COSINE",
        }
    }
}
