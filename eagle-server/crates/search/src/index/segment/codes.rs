//! Codes: vectors with 8 bits for each element, and what they tell about the exact distances.

use super::coding::u32_at;
use super::vectors::element;
use crate::schema::{Metric, VectorField};
use eagle_vector::{Space, dot_quantised, prefetch, quantise};
use std::ops::Range;

/// A code begins with its step and its squared norm.
const CODE_HEADER: usize = 8;

/// The bytes of one code.
pub fn code_bytes(field: &VectorField) -> usize {
    CODE_HEADER + field.dimension
}

#[inline]
fn float(code: &[u8], at: usize) -> f32 {
    f32::from_bits(u32_at(code, at))
}

/// The codes of some vectors. For the cosine, they are scaled to a norm of one.
#[derive(Clone, Copy)]
pub struct Codes<'a> {
    bytes: &'a [u8],
    width: usize,
    metric: Metric,
}

impl<'a> Codes<'a> {
    pub fn new(field: &VectorField, bytes: &'a [u8]) -> Self {
        Codes {
            bytes,
            width: code_bytes(field),
            metric: field.metric,
        }
    }

    /// Appends the code of a vector, and returns whether its numbers are finite.
    pub fn encode(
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

    pub fn count(&self) -> u32 {
        (self.bytes.len() / self.width) as u32
    }

    pub fn bytes(&self, nodes: Range<u32>) -> &'a [u8] {
        &self.bytes[nodes.start as usize * self.width..nodes.end as usize * self.width]
    }

    #[inline]
    pub fn get(&self, node: u32) -> &'a [u8] {
        &self.bytes[node as usize * self.width..][..self.width]
    }

    /// A number that rises with the distance.
    #[inline]
    pub fn distance(&self, one: &[u8], other: &[u8]) -> f32 {
        let product = float(one, 0)
            * float(other, 0)
            * dot_quantised(&one[CODE_HEADER..], &other[CODE_HEADER..]) as f32;
        match self.metric == Metric::L2 {
            true => float(one, 4) + float(other, 4) - 2.0 * product,
            false => -product,
        }
    }

    /// About the distance between the vectors of two codes.
    pub fn estimate(&self, one: &[u8], other: &[u8]) -> f32 {
        match self.metric {
            Metric::L2 => self.distance(one, other).max(0.0),
            Metric::Cosine | Metric::InnerProduct => 1.0 + self.distance(one, other),
        }
    }

    /// How far a vector can be from its code, with a margin for the rounding of floats.
    fn error(&self, code: &[u8]) -> f32 {
        let error = 0.55 * float(code, 0) * ((self.width - CODE_HEADER) as f32).sqrt();
        match self.metric {
            // The two were scaled by different norms. A vector of zeros has no direction.
            Metric::Cosine if float(code, 4) == 0.0 => f32::INFINITY,
            Metric::Cosine => error / (1.0 - error / 2.0),
            Metric::L2 | Metric::InnerProduct => error,
        }
    }

    /// The least distance that the vectors of two codes can have, if the errors reach this `share` of their bounds.
    pub fn least(&self, one: &[u8], other: &[u8], share: f32) -> f32 {
        let (estimate, errors) = (
            self.estimate(one, other),
            [one, other].map(|code| share * self.error(code)),
        );
        let shortened = |square: f32| {
            (square.max(0.0).sqrt() - errors[0] - errors[1])
                .max(0.0)
                .powi(2)
        };
        let least = match self.metric {
            Metric::L2 => shortened(estimate),
            // Rounding may take an exact distance a little below zero.
            Metric::Cosine => shortened(2.0 * estimate) / 2.0 - 1e-6,
            Metric::InnerProduct => {
                let norms = [one, other].map(|code| float(code, 4).sqrt());
                estimate - norms[0] * errors[1] - (norms[1] + errors[1]) * errors[0] - 1e-6
            }
        };
        match (float(one, 4) + float(other, 4) + least).is_finite() {
            true => least,
            false => f32::NEG_INFINITY,
        }
    }

    /// Whether the error of rounding is small beside the distances between neighbours, judged by a sample. It is not with few
    /// dimensions, with tight clusters, or far from the origin.
    pub fn tell_neighbours_apart(self) -> bool {
        const SAMPLES: usize = 8;
        const NEIGHBOURS: usize = 8;
        let codes = Codes {
            metric: Metric::L2,
            ..self
        };
        let all = self.bytes.chunks(self.width);
        let mut samples = Vec::from_iter(all.clone().step_by(all.len().div_ceil(SAMPLES)).map(
            |code| {
                let squared_error =
                    float(code, 0).powi(2) * (self.width - CODE_HEADER) as f32 / 12.0;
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
