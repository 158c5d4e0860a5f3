//! The fields of a schema.

use super::Source;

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
    Vector(VectorField),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TextField {
    /// The position among the text fields. It is below 128.
    pub number: u8,
    pub weight: f64,
    pub no_stem: bool,
}

impl TextField {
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

/// The settings of a graph.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Hnsw {
    pub m: usize,
    pub ef_construction: usize,
    pub ef_runtime: usize,
    pub epsilon: f64,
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
