//! The tree of a query, resolved against a schema.

use crate::document::{Point, is_marked};
use crate::schema::{FieldId, TextFields};
use crate::shape::{Coordinates, Relation};

/// A parsed query.
#[derive(Clone, Debug, PartialEq)]
pub struct Query {
    /// With `knn`, the filter.
    pub root: Node,
    pub knn: Option<Knn>,
    /// The names of the distances that the query yields.
    pub distances: Vec<Vec<u8>>,
}

impl Query {
    /// Keeps only the documents that also match `node`.
    pub fn restrict(&mut self, node: Node) {
        match &mut self.root {
            Node::And(nodes) => nodes.push(node),
            root => *root = Node::And(vec![std::mem::replace(root, Node::All), node]),
        }
    }
}

/// A set of documents.
#[derive(Clone, Debug, PartialEq)]
pub enum Node {
    All,
    Nothing,
    /// A term in one of the fields.
    Text {
        fields: TextFields,
        pattern: Pattern,
    },
    /// A tag that matches one of the patterns.
    Tag {
        field: FieldId,
        patterns: Vec<Pattern>,
    },
    Numeric {
        field: FieldId,
        range: NumberRange,
    },
    Geo {
        field: FieldId,
        center: Point,
        meters: f64,
    },
    Shape(Box<ShapeTest>),
    Missing(FieldId),
    VectorRange(VectorRange),
    /// INKEYS. The keys are sorted.
    Keys(Vec<Vec<u8>>),
    And(Vec<Node>),
    /// An intersection whose terms are near each other.
    ///
    /// The positions of a child are those of all `Text` nodes that match in it, except below `Not` and below nodes that do not match.
    Near(Vec<Node>, Proximity),
    Or(Vec<Node>),
    Not(Box<Node>),
    /// All documents. The child adds to the score of those that it matches.
    Optional(Box<Node>),
    /// Multiplies the score of the child.
    Weight(f64, Box<Node>),
}

impl Node {
    pub fn children(&self) -> &[Node] {
        match self {
            Node::And(nodes) | Node::Near(nodes, _) | Node::Or(nodes) => nodes,
            Node::Not(node) | Node::Optional(node) | Node::Weight(_, node) => {
                std::slice::from_ref(node)
            }
            _ => &[],
        }
    }

    /// Whether the children of a union are one word of the query, followed by its sound or its stems.
    pub(crate) fn are_forms_of_a_word(nodes: &[Node]) -> bool {
        match nodes.get(1) {
            Some(Node::Text {
                pattern: Pattern::Exact(term),
                ..
            }) => is_marked(term),
            _ => false,
        }
    }
}

/// A set of terms or tags. In text fields, only `Exact` matches stems, sounds and the empty term.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pattern {
    Exact(Vec<u8>),
    Prefix(Vec<u8>),
    Suffix(Vec<u8>),
    Infix(Vec<u8>),
    /// `*` stands for any characters, and `?` for one. A backslash escapes.
    Wildcard(Vec<u8>),
    /// The terms within a Levenshtein distance of 1 to 3.
    Fuzzy(Vec<u8>, u8),
    /// The terms of a pattern up to this one, in the order of their bytes.
    UpTo(Box<Pattern>, Vec<u8>),
}

/// The condition on the positions of a phrase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proximity {
    /// The most positions between the first and the last term that other words may take.
    pub slop: u32,
    pub in_order: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct NumberRange {
    pub min: f64,
    pub max: f64,
    pub excludes_min: bool,
    pub excludes_max: bool,
}

impl NumberRange {
    #[inline]
    pub fn contains(&self, number: f64) -> bool {
        (number > self.min || number == self.min && !self.excludes_min)
            && (number < self.max || number == self.max && !self.excludes_max)
    }
}

/// The documents whose shape has a relation to the query's.
#[derive(Clone, Debug, PartialEq)]
pub struct ShapeTest {
    pub field: FieldId,
    pub coordinates: Coordinates,
    pub relation: Relation,
    /// The [stored form](crate::shape) of the query's shape.
    pub stored: Vec<u8>,
    /// The beginning of its text, for FT.EXPLAIN.
    pub shown: String,
}

/// The documents with a vector at a distance of at most `radius`.
#[derive(Clone, Debug, PartialEq)]
pub struct VectorRange {
    pub field: FieldId,
    /// It has the field's element type and dimension.
    pub vector: Vec<u8>,
    pub radius: f64,
    pub epsilon: Option<f64>,
    /// A position in [`Query::distances`].
    pub distance: Option<usize>,
}

/// The `k` nearest documents.
#[derive(Clone, Debug, PartialEq)]
pub struct Knn {
    pub field: FieldId,
    /// It has the field's element type and dimension.
    pub vector: Vec<u8>,
    /// It may be far above the number of documents.
    pub k: usize,
    pub ef_runtime: Option<usize>,
    pub policy: Option<Policy>,
    /// A position in [`Query::distances`].
    pub distance: usize,
}

/// HYBRID_POLICY
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// Compares all vectors that pass the filter.
    BruteForce,
    /// Walks the graph.
    Batches,
}
