//! The vectors of a field in a segment: exact values, 8-bit codes and a graph.

use super::coding::{Column, u32_at};
use super::{FieldSection, Segment};
use crate::schema::{Algorithm, Element, FieldId, Hnsw, Metric, VectorField};
use eagle_vector::{Build, Near, Packed, Space, Target, dot_quantised, prefetch, quantise};
use std::ops::Range;
use std::sync::atomic::AtomicBool;

/// No graph is planned for fewer vectors: comparing them all is as fast.
pub const LINKED_MIN: usize = 512;

/// A code begins with its step and its squared norm.
const CODE_HEADER: usize = 8;

/// An upper estimate of the bytes that a graph adds for each vector.
pub fn linked_bytes(field: &VectorField) -> usize {
    match field.algorithm {
        Algorithm::Flat => 0,
        Algorithm::Hnsw(settings) => CODE_HEADER + field.dimension + 8 * settings.m + 32,
    }
}

fn element(field: &VectorField) -> eagle_vector::Element {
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

/// The vector of a query.
pub struct Probe<'a> {
    vector: &'a [u8],
    squared_norm: f64,
}

impl<'a> Probe<'a> {
    pub fn new(field: &VectorField, vector: &'a [u8]) -> Probe<'a> {
        Probe {
            vector,
            squared_norm: squared_norm(field, vector),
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

    fn probe(&self, node: u32) -> Probe<'a> {
        Probe {
            vector: self.bytes(node..node + 1),
            squared_norm: self.squared_norms.float(node),
        }
    }

    pub fn distance(&self, probe: &Probe, node: u32) -> f64 {
        let (own, element) = (self.probe(node), element(&self.field));
        let distance = match self.field.metric {
            Metric::L2 => element.squared_l2(probe.vector, own.vector),
            Metric::InnerProduct => 1.0 - element.dot(probe.vector, own.vector),
            Metric::Cosine => match (probe.squared_norm * own.squared_norm).sqrt() {
                norms if norms.is_normal() => 1.0 - element.dot(probe.vector, own.vector) / norms,
                // A norm is zero, or beyond single precision.
                _ => self.field.distance(probe.vector, own.vector),
            },
        };
        rounded(&self.field, distance)
    }
}

impl Space for Exact<'_> {
    fn between(&self, one: u32, other: u32) -> f32 {
        self.distance(&self.probe(one), other) as f32
    }

    fn prefetch(&self, node: u32) {
        prefetch(self.bytes(node..node + 1));
    }
}

/// Vectors with 8 bits for each element. For the cosine, they are scaled to a norm of one.
#[derive(Clone, Copy)]
struct Codes<'a> {
    bytes: &'a [u8],
    width: usize,
    is_euclidean: bool,
}

impl<'a> Codes<'a> {
    fn new(field: &VectorField, bytes: &'a [u8]) -> Self {
        Codes {
            bytes,
            width: CODE_HEADER + field.dimension,
            is_euclidean: field.metric == Metric::L2,
        }
    }

    /// Appends the code of a vector, and returns whether its numbers are finite.
    fn encode(
        field: &VectorField,
        vector: &[u8],
        floats: &mut Vec<f32>,
        out: &mut Vec<u8>,
    ) -> bool {
        floats.clear();
        element(field).decode(vector, floats);
        let start = out.len();
        out.extend([0; CODE_HEADER]);
        let range = quantise(floats, out);
        let (header, code) = out[start..].split_at_mut(CODE_HEADER);
        let square = dot_quantised(code, code) as f32;
        let step = match field.metric {
            Metric::Cosine => square.max(1.0).sqrt().recip(),
            _ => range / 127.0,
        };
        let squared_norm = step * step * square;
        header.copy_from_slice([step, squared_norm].map(f32::to_le_bytes).as_flattened());
        (range + 4.0 * squared_norm).is_finite()
    }

    #[inline]
    fn get(&self, node: u32) -> &'a [u8] {
        &self.bytes[node as usize * self.width..][..self.width]
    }

    /// A number that rises with the distance.
    #[inline]
    fn distance(&self, one: &[u8], other: &[u8]) -> f32 {
        let float = |code, at| f32::from_bits(u32_at(code, at));
        let product = float(one, 0)
            * float(other, 0)
            * dot_quantised(&one[CODE_HEADER..], &other[CODE_HEADER..]) as f32;
        match self.is_euclidean {
            true => float(one, 4) + float(other, 4) - 2.0 * product,
            false => -product,
        }
    }

    /// Whether the error of rounding is small beside the distances between neighbours, judged by a sample. It is not with few
    /// dimensions, with tight clusters, or far from the origin.
    fn tell_neighbours_apart(self) -> bool {
        const SAMPLES: usize = 8;
        const NEIGHBOURS: usize = 8;
        let codes = Codes {
            is_euclidean: true,
            ..self
        };
        let all = self.bytes.chunks(self.width);
        let mut samples = Vec::from_iter(all.clone().step_by(all.len().div_ceil(SAMPLES)).map(
            |code| {
                let squared_error = f32::from_bits(u32_at(code, 0)).powi(2)
                    * (self.width - CODE_HEADER) as f32
                    / 12.0;
                (code, 400.0 * squared_error, 0)
            },
        ));
        for code in all {
            for (sample, limit, too_near) in &mut samples {
                *too_near += usize::from(codes.distance(sample, code) <= *limit);
            }
        }
        samples
            .iter()
            .filter(|(.., too_near)| *too_near > NEIGHBOURS)
            .count()
            <= SAMPLES / 4
    }
}

impl Space for Codes<'_> {
    #[inline]
    fn between(&self, one: u32, other: u32) -> f32 {
        self.distance(self.get(one), self.get(other))
    }

    #[inline]
    fn prefetch(&self, node: u32) {
        prefetch(self.get(node));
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
    pub cancel: &'a AtomicBool,
}

impl Linking<'_> {
    /// Returns the codes, which are empty if the graph uses the exact vectors, and the graph. `None`: the work was cancelled.
    pub fn run(&self, exact: Exact) -> Option<(Vec<u8>, Vec<u8>)> {
        let build = Build {
            count: exact.count(),
            m: self.settings.m,
            ef: self.settings.ef_construction,
            threads: self.threads,
            base: self
                .base
                .as_ref()
                .map(|(graph, numbers)| (*graph, &numbers[..])),
            cancel: self.cancel,
        };
        let field = &exact.field;
        if field.element.bytes() > 1 {
            let mut bytes =
                Vec::with_capacity(exact.count() as usize * (CODE_HEADER + field.dimension));
            let mut floats = Vec::new();
            let are_finite = exact
                .values
                .chunks(exact.width)
                .all(|vector| Codes::encode(field, vector, &mut floats, &mut bytes));
            let codes = Codes::new(field, &bytes);
            if are_finite && codes.tell_neighbours_apart() {
                return build.run(&codes).map(|graph| (bytes, graph));
            }
        }
        Some((Vec::new(), build.run(&exact)?))
    }
}

#[derive(Clone, Copy)]
pub struct Vectors<'a> {
    pub exact: Exact<'a>,
    pub graph: Option<Packed<'a>>,
    owners: Column<'a>,
    bounds: Column<'a>,
    codes: &'a [u8],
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
            codes: segment.bytes((id, FieldSection::Codes)),
        }
    }

    /// The nodes of a document.
    pub fn of(&self, document: u32) -> Range<u32> {
        self.bounds.get(document) as u32..self.bounds.get(document + 1) as u32
    }

    /// The steps that measuring the distance to a document takes.
    pub fn cost(&self, document: u32) -> usize {
        4 + self.of(document).len() * self.exact.width.div_ceil(32)
    }

    pub fn owner(&self, node: u32) -> u32 {
        self.owners.get(node) as u32
    }

    /// The distance to the nearest vector of a document.
    pub fn distance(&self, probe: &Probe, document: u32) -> Option<f64> {
        self.of(document)
            .map(|node| self.exact.distance(probe, node))
            .reduce(f64::min)
    }

    /// Up to `ef` accepted nodes near the probe, about nearest first. `None`: there is no graph, or `stop` returned true.
    pub fn walk(
        &self,
        probe: &Probe,
        ef: usize,
        accept: impl FnMut(u32) -> bool,
        stop: impl FnMut() -> bool,
    ) -> Option<Vec<Near>> {
        let (graph, field, mut code) = (self.graph?, &self.exact.field, Vec::new());
        if !self.codes.is_empty() && Codes::encode(field, probe.vector, &mut Vec::new(), &mut code)
        {
            let codes = Codes::new(field, self.codes);
            return graph.search(
                &Aim(codes, |node| codes.distance(&code, codes.get(node))),
                ef,
                accept,
                stop,
            );
        }
        graph.search(
            &Aim(self.exact, |node| self.exact.distance(probe, node) as f32),
            ef,
            accept,
            stop,
        )
    }
}
