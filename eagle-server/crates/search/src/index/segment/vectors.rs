//! The vectors of a field in a segment: exact values, codes and a graph.
//!
//! A segment with many large vectors has only their codes. A query then reads the exact values of its best candidates from the keys.

use super::codes::{Codes, code_bytes};
use super::coding::Column;
use super::{FieldSection, Segment};
use crate::document::vectors_of;
use crate::schema::{Algorithm, Element, FieldId, Hnsw, Metric, Source, VectorField};
use crate::{Error, Keys};
use eagle_vector::{Build, Near, Packed, Space, Target, prefetch};
use std::ops::Range;

/// No graph is planned for fewer vectors: comparing them all is as fast.
pub const LINKED_MIN: usize = 512;

/// A segment that has dropped its exact vectors cannot get them back. With fewer vectors or dimensions, it is too uncertain
/// whether codes will still tell neighbours apart when more come.
const CODED_ONLY_MIN: usize = 2048;
const CODED_ONLY_DIMENSION_MIN: usize = 64;

/// The steps that reading a key takes.
const KEY_COST: usize = 256;

/// Whether a graph of so many vectors drops their exact values, if their codes are good.
pub fn may_keep_only_codes(field: &VectorField, count: usize) -> bool {
    field.element.bytes() > 1
        && field.dimension >= CODED_ONLY_DIMENSION_MIN
        && count >= CODED_ONLY_MIN
}

/// An upper estimate of the bytes that a graph adds for each vector.
pub fn linked_bytes(field: &VectorField) -> usize {
    match field.algorithm {
        Algorithm::Flat => 0,
        Algorithm::Hnsw(settings) => code_bytes(field) + 8 * settings.m + 32,
    }
}

pub(super) fn element(field: &VectorField) -> eagle_vector::Element {
    match field.element {
        Element::Float32 => eagle_vector::Element::F32,
        Element::Float64 => eagle_vector::Element::F64,
        Element::Bfloat16 => eagle_vector::Element::BF16,
        Element::Float16 => eagle_vector::Element::F16,
        Element::Int8 => eagle_vector::Element::I8,
        Element::Uint8 => eagle_vector::Element::U8,
    }
}

/// Zero unless the metric needs the norm.
pub fn squared_norm(field: &VectorField, vector: &[u8]) -> f64 {
    match field.metric {
        Metric::Cosine => element(field).dot(vector, vector),
        _ => 0.0,
    }
}

/// Rounds a distance to the precision that Redis has for the field.
pub fn rounded(field: &VectorField, distance: f64) -> f64 {
    match field.element {
        _ if distance.is_nan() => f64::INFINITY,
        Element::Float64 => distance,
        _ => f64::from(distance as f32),
    }
}

/// A vector as it was given.
#[derive(Clone, Copy)]
struct Point<'a> {
    vector: &'a [u8],
    squared_norm: f64,
}

impl<'a> Point<'a> {
    fn new(field: &VectorField, vector: &'a [u8]) -> Point<'a> {
        Point {
            vector,
            squared_norm: squared_norm(field, vector),
        }
    }

    fn distance(self, field: &VectorField, other: Point) -> f64 {
        let element = element(field);
        let distance = match field.metric {
            Metric::L2 => element.squared_l2(self.vector, other.vector),
            Metric::InnerProduct => 1.0 - element.dot(self.vector, other.vector),
            Metric::Cosine => match (self.squared_norm * other.squared_norm).sqrt() {
                norms if norms.is_normal() => 1.0 - element.dot(self.vector, other.vector) / norms,
                // A norm is zero, or beyond single precision.
                _ => field.distance(self.vector, other.vector),
            },
        };
        rounded(field, distance)
    }
}

/// The vector of a query.
pub struct Probe<'a> {
    point: Point<'a>,
    code: Vec<u8>,
    /// Whether the numbers of the code are finite.
    is_finite: bool,
}

impl<'a> Probe<'a> {
    pub fn new(field: &VectorField, vector: &'a [u8]) -> Probe<'a> {
        let mut code = Vec::new();
        Probe {
            point: Point::new(field, vector),
            is_finite: Codes::encode(field, vector, &mut Vec::new(), &mut code),
            code,
        }
    }
}

/// Vectors as they were given. A *node* is the position of one.
#[derive(Clone, Copy)]
pub struct Exact<'a> {
    pub field: VectorField,
    width: usize,
    values: &'a [u8],
    squared_norms: Column<'a>,
}

impl<'a> Exact<'a> {
    pub fn new(field: VectorField, values: &'a [u8], squared_norms: Column<'a>) -> Self {
        Exact {
            field,
            width: field.bytes(),
            values,
            squared_norms,
        }
    }

    pub fn count(&self) -> u32 {
        (self.values.len() / self.width) as u32
    }

    pub fn bytes(&self, nodes: Range<u32>) -> &'a [u8] {
        &self.values[nodes.start as usize * self.width..nodes.end as usize * self.width]
    }

    fn point(&self, node: u32) -> Point<'a> {
        Point {
            vector: self.bytes(node..node + 1),
            squared_norm: self.squared_norms.float(node),
        }
    }

    fn distance(&self, probe: &Probe, node: u32) -> f64 {
        probe.point.distance(&self.field, self.point(node))
    }

    /// Appends the codes of some nodes, and returns whether their numbers are finite.
    fn encode(&self, nodes: Range<u32>, out: &mut Vec<u8>) -> bool {
        let (mut floats, mut are_finite) = (Vec::new(), true);
        for vector in self.bytes(nodes).chunks(self.width) {
            are_finite &= Codes::encode(&self.field, vector, &mut floats, out);
        }
        are_finite
    }
}

impl Space for Exact<'_> {
    fn between(&self, one: u32, other: u32) -> f32 {
        self.point(one).distance(&self.field, self.point(other)) as f32
    }

    fn prefetch(&self, node: u32) {
        prefetch(self.bytes(node..node + 1));
    }
}

/// A space, and the distance from a query to its nodes.
struct Aim<S, D>(S, D);

impl<S: Space, D: Fn(u32) -> f32> Target for Aim<S, D> {
    #[inline]
    fn distance(&self, node: u32) -> f32 {
        self.1(node)
    }

    #[inline]
    fn prefetch(&self, node: u32) {
        self.0.prefetch(node);
    }
}

/// The building of a graph.
pub struct Linking<'a> {
    pub settings: Hnsw,
    /// The graph to start from, and the new numbers of its nodes.
    pub base: Option<(Packed<'a>, Vec<u32>)>,
    pub threads: usize,
    pub goes_on: &'a (dyn Fn() -> bool + Sync),
}

impl Linking<'_> {
    /// Returns the graph of `count` nodes. `None`: the work was cancelled.
    pub fn link(&self, space: &(impl Space + Sync), count: u32) -> Option<Vec<u8>> {
        let build = Build {
            count,
            m: self.settings.m,
            ef: self.settings.ef_construction,
            threads: self.threads,
            base: self
                .base
                .as_ref()
                .map(|(graph, numbers)| (*graph, &numbers[..])),
            goes_on: self.goes_on,
        };
        build.run(space)
    }

    /// Returns the codes, which are empty if the graph uses the exact vectors, and the graph. `None`: the work was cancelled.
    pub fn run(&self, exact: Exact) -> Option<(Vec<u8>, Vec<u8>)> {
        let (field, count) = (&exact.field, exact.count());
        if field.element.bytes() > 1 {
            let mut bytes = Vec::with_capacity(count as usize * code_bytes(field));
            let are_finite = exact.encode(0..count, &mut bytes);
            let codes = Codes::new(field, &bytes);
            if are_finite && codes.tell_neighbours_apart() {
                return self.link(&codes, count).map(|graph| (bytes, graph));
            }
        }
        Some((Vec::new(), self.link(&exact, count)?))
    }
}

#[derive(Clone, Copy)]
pub struct Vectors<'a> {
    /// Empty if the segment has only codes.
    pub exact: Exact<'a>,
    pub graph: Option<Packed<'a>>,
    owners: Column<'a>,
    bounds: Column<'a>,
    codes: Codes<'a>,
    segment: &'a Segment,
    /// The keys, and the place of the vectors in them.
    originals: Option<(&'a dyn Keys, &'a Source)>,
}

impl<'a> Vectors<'a> {
    pub fn open(segment: &'a Segment, id: FieldId, field: VectorField) -> Self {
        Vectors {
            exact: Exact::new(
                field,
                segment.bytes((id, FieldSection::Values)),
                segment.column((id, FieldSection::Extras)),
            ),
            graph: Packed::open(segment.bytes((id, FieldSection::Graph))),
            owners: segment.column((id, FieldSection::Owners)),
            bounds: segment.column((id, FieldSection::VectorBounds)),
            codes: Codes::new(&field, segment.bytes((id, FieldSection::Codes))),
            segment,
            originals: None,
        }
    }

    /// Lets distances be measured on the keys, where the segment has only codes.
    pub fn reading(self, keys: Option<&'a dyn Keys>, source: &'a Source) -> Self {
        Vectors {
            originals: keys.map(|keys| (keys, source)),
            ..self
        }
    }

    pub fn count(&self) -> u32 {
        self.exact.count().max(self.codes.count())
    }

    pub fn has_only_codes(&self) -> bool {
        self.exact.values.is_empty() && self.codes.count() > 0
    }

    /// The nodes of a document.
    pub fn of(&self, document: u32) -> Range<u32> {
        self.bounds.get(document) as u32..self.bounds.get(document + 1) as u32
    }

    /// Appends the codes of a document. Returns false if it had to make one whose numbers are not finite.
    pub fn append_codes(&self, document: u32, out: &mut Vec<u8>) -> bool {
        if self.codes.count() == 0 {
            return self.exact.encode(self.of(document), out);
        }
        out.extend_from_slice(self.codes.bytes(self.of(document)));
        true
    }

    /// The steps that [`Vectors::distance`] takes.
    pub fn cost(&self, document: u32) -> usize {
        let start = if self.has_only_codes() { KEY_COST } else { 4 };
        start + self.of(document).len() * self.exact.width.div_ceil(32)
    }

    pub fn owner(&self, node: u32) -> u32 {
        self.owners.get(node) as u32
    }

    /// The distance to a node, as exactly as the segment knows it.
    pub fn estimate(&self, probe: &Probe, node: u32) -> f64 {
        match self.has_only_codes() {
            true => rounded(
                &self.exact.field,
                self.codes
                    .estimate(&probe.code, self.codes.get(node))
                    .into(),
            ),
            false => self.exact.distance(probe, node),
        }
    }

    /// A lower bound for [`Vectors::distance`] from the codes, as [`Codes::least`] gives it, and the steps that it has taken.
    pub fn least(&self, probe: &Probe, document: u32, share: f32) -> (f64, usize) {
        let nodes = self.of(document);
        let cost = 4 + nodes.len() * self.exact.field.dimension.div_ceil(32);
        let of = |node| self.codes.least(&probe.code, self.codes.get(node), share);
        (nodes.map(of).fold(f32::INFINITY, f32::min).into(), cost)
    }

    /// The distance to the nearest vector of a document. If its key has other vectors by now, that is only an estimate.
    pub fn distance(&self, probe: &Probe, document: u32) -> Result<Option<f64>, Error> {
        let (field, nodes, mut exact) = (&self.exact.field, self.of(document), None);
        if let Some((keys, source)) = self
            .originals
            .filter(|_| self.has_only_codes() && !nodes.is_empty())
        {
            keys.read(self.segment.key(document), &mut |record, may_differ| {
                let bytes = vectors_of(source, field, &record).unwrap_or_default();
                let own = Exact::new(*field, &bytes, Column::open(&[]));
                if may_differ {
                    let mut codes = Vec::new();
                    own.encode(0..own.count(), &mut codes);
                    if codes != self.codes.bytes(nodes.clone()) {
                        return;
                    }
                }
                let points = bytes
                    .chunks(own.width)
                    .map(|vector| Point::new(field, vector));
                exact = points
                    .map(|point| probe.point.distance(field, point))
                    .reduce(f64::min);
            })?;
        }
        Ok(exact.or_else(|| {
            nodes
                .map(|node| self.estimate(probe, node))
                .reduce(f64::min)
        }))
    }

    /// Up to `ef` accepted nodes near the probe, about nearest first. `None`: there is no graph for the probe, or `stop` returned true.
    pub fn walk(
        &self,
        probe: &Probe,
        ef: usize,
        accept: impl FnMut(u32) -> bool,
        stop: impl FnMut() -> bool,
    ) -> Option<Vec<Near>> {
        let (graph, codes) = (self.graph?, self.codes);
        if codes.count() > 0 && probe.is_finite {
            let aim = Aim(codes, |node| codes.distance(&probe.code, codes.get(node)));
            return graph.search(&aim, ef, accept, stop);
        }
        if self.has_only_codes() {
            return None;
        }
        let aim = Aim(self.exact, |node| self.exact.distance(probe, node) as f32);
        graph.search(&aim, ef, accept, stop)
    }
}
