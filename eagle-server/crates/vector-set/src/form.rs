//! The stored form of vectors: projected, scaled to length 1, and quantised.

use std::ops::RangeInclusive;

use eagle_core::store::types::vector_set::{VectorSetRef, VectorShape};
use eagle_vector::{Element, dot_quantised, hamming, quantise};

/// How components are stored. The numbers are those of RDB files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantisation {
    None = 0,
    Q8 = 1,
    Binary = 2,
}

impl Quantisation {
    const ALL: [Self; 3] = [Self::None, Self::Q8, Self::Binary];

    /// The name in the replies of VINFO and VEMB.
    pub fn name(self) -> &'static str {
        ["f32", "int8", "bin"][self as usize]
    }
}

/// The parts of a stored vector.
#[derive(Clone, Copy)]
pub struct Vector<'a> {
    /// The length before it was scaled.
    pub norm: f32,
    /// With [`Quantisation::Q8`], the component for which the code 127 stands.
    pub range: f32,
    pub codes: &'a [u8],
}

impl<'a> Vector<'a> {
    #[inline]
    pub fn of(stored: &'a [u8]) -> Self {
        let (scales, codes) = stored.split_at(8);
        let scales = scales.as_chunks().0;
        Self {
            norm: f32::from_le_bytes(scales[0]),
            range: f32::from_le_bytes(scales[1]),
            codes,
        }
    }

    pub fn stored(self) -> Vec<u8> {
        [
            &self.norm.to_le_bytes(),
            &self.range.to_le_bytes(),
            self.codes,
        ]
        .concat()
    }
}

/// The settings of a vector set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Form {
    pub quantisation: Quantisation,
    pub m: usize,
    pub dimensions: usize,
    /// The dimensions before the projection, or zero without one.
    pub input_dimensions: usize,
}

impl Form {
    pub const DIMENSIONS: RangeInclusive<usize> = 1..=1 << 16;
    pub const M: RangeInclusive<usize> = 4..=4096;
    /// The most entries of a projection matrix. Each snapshot has them all.
    pub const MATRIX_LEN_MAX: usize = 1 << 24;

    /// Checks untrusted settings, which are in the order of the fields.
    pub fn from_numbers(numbers: [u64; 4]) -> Option<Self> {
        let [quantisation, m, dimensions, input_dimensions] = numbers.map(|number| number as usize);
        let form = Self {
            quantisation: *Quantisation::ALL.get(quantisation)?,
            m,
            dimensions,
            input_dimensions,
        };
        let is_valid = Self::M.contains(&m)
            && Self::DIMENSIONS.contains(&dimensions)
            && input_dimensions <= *Self::DIMENSIONS.end();
        (is_valid && form.matrix_len() <= Self::MATRIX_LEN_MAX).then_some(form)
    }

    pub fn numbers(self) -> [u64; 4] {
        [
            self.quantisation as usize,
            self.m,
            self.dimensions,
            self.input_dimensions,
        ]
        .map(|number| number as u64)
    }

    pub fn of(set: &VectorSetRef<'_>) -> Self {
        let VectorShape { m, settings, .. } = set.shape();
        let numbers = [
            settings & 0xff,
            m.into(),
            settings >> 8 & 0xff_ffff,
            settings >> 32,
        ];
        Self::from_numbers(numbers).expect("the pool is damaged: a vector set has invalid settings")
    }

    pub fn shape(self) -> VectorShape {
        let [quantisation, m, dimensions, input] = self.numbers();
        let codes = match self.quantisation {
            Quantisation::None => 4 * dimensions,
            Quantisation::Q8 => dimensions,
            Quantisation::Binary => 8 * dimensions.div_ceil(64),
        };
        VectorShape {
            vector_bytes: 8 + codes as u32,
            m: m as u32,
            settings: input << 32 | dimensions << 8 | quantisation,
        }
    }

    /// Whether untrusted bytes are a stored vector of this form.
    pub fn admits(self, stored: &[u8]) -> bool {
        stored.len() == self.shape().vector_bytes as usize
            && (self.quantisation != Quantisation::Q8
                || !Vector::of(stored).codes.contains(&i8::MIN.cast_unsigned()))
    }

    pub fn matrix_len(self) -> usize {
        self.dimensions * self.input_dimensions
    }

    fn matrix_scale(self) -> f32 {
        1.0 / (self.input_dimensions as f32).sqrt()
    }

    /// A row of the standard projection, which is the corner of a Hadamard matrix. A set stores its matrix only if it is another one.
    pub fn standard_row(self, row: usize) -> Vec<u8> {
        let entries = [self.matrix_scale(), -self.matrix_scale()].map(f32::to_le_bytes);
        (0..self.input_dimensions)
            .flat_map(|column| entries[(row & column).count_ones() as usize % 2])
            .collect()
    }

    /// Projects a vector of the input dimensions. An empty `matrix` stands for the standard one.
    pub fn project(self, matrix: &[u8], mut values: Vec<f32>) -> Vec<f32> {
        if !matrix.is_empty() {
            let bytes = bytes_of(&values);
            return matrix
                .chunks(bytes.len())
                .map(|row| Element::F32.dot(row, &bytes) as f32)
                .collect();
        }
        // The fast Walsh-Hadamard transform.
        values
            .iter_mut()
            .for_each(|value| *value *= self.matrix_scale());
        values.resize(values.len().max(self.dimensions).next_power_of_two(), 0.0);
        for step in 0..values.len().ilog2() {
            for block in values.chunks_mut(2 << step) {
                let (low, high) = block.split_at_mut(1 << step);
                low.iter_mut()
                    .zip(high)
                    .for_each(|(a, b)| (*a, *b) = (*a + *b, *a - *b));
            }
        }
        values.truncate(self.dimensions);
        values
    }

    /// Returns the stored form of a vector of the set's dimensions.
    pub fn encode(self, mut values: Vec<f32>) -> Vec<u8> {
        let norm = norm(&values);
        values.iter_mut().for_each(|value| *value /= norm);
        let (mut codes, mut range) = (Vec::new(), 0.0);
        match self.quantisation {
            Quantisation::None => codes = bytes_of(&values),
            Quantisation::Q8 => range = quantise(&values, &mut codes),
            Quantisation::Binary => {
                let signs = |values: &[f32]| {
                    values
                        .iter()
                        .rfold(0, |word, &value| word << 1 | u64::from(value > 0.0))
                };
                codes.extend(values.chunks(64).map(signs).flat_map(u64::to_le_bytes));
            }
        }
        Vector {
            norm,
            range,
            codes: &codes,
        }
        .stored()
    }

    /// Returns the components for which a stored vector stands.
    pub fn decode(self, stored: &[u8]) -> Vec<f32> {
        let Vector { norm, range, codes } = Vector::of(stored);
        let component = |at: usize| match self.quantisation {
            Quantisation::None => f32::from_le_bytes(codes.as_chunks().0[at]) * norm,
            Quantisation::Q8 => f32::from(codes[at].cast_signed()) * range / 127.0 * norm,
            Quantisation::Binary => f32::from(codes[at / 8] >> (at % 8) & 1) * 2.0 - 1.0,
        };
        (0..self.dimensions).map(component).collect()
    }

    /// Returns the cosine distance of two stored vectors, from 0 to 2.
    #[inline]
    pub fn distance(&self, a: &[u8], b: &[u8]) -> f32 {
        let (a, b) = (Vector::of(a), Vector::of(b));
        let distance = match self.quantisation {
            Quantisation::None => 1.0 - Element::F32.dot(a.codes, b.codes) as f32,
            Quantisation::Q8 => {
                1.0 - dot_quantised(a.codes, b.codes) as f32
                    * ((a.range / 127.0) * (b.range / 127.0))
            }
            Quantisation::Binary => hamming(a.codes, b.codes) as f32 * 2.0 / self.dimensions as f32,
        };
        // A file may have vectors that are not finite.
        if distance < 2.0 {
            distance.max(0.0)
        } else {
            2.0
        }
    }
}

fn bytes_of(values: &[f32]) -> Vec<u8> {
    values
        .iter()
        .flat_map(|value| value.to_le_bytes())
        .collect()
}

/// The length of a vector, or 1 if it is zero. It has the bits that Redis gets, unless single precision overflows or underflows.
fn norm(values: &[f32]) -> f32 {
    let square = |value: &f32| value * value;
    let (fours, rest) = values.as_chunks::<4>();
    let fours = fours
        .iter()
        .map(|four| four.iter().map(square).sum::<f32>());
    let squares: f32 = fours.chain(rest.iter().map(square)).sum();
    if squares.is_normal() {
        return squares.sqrt();
    }
    let squares: f64 = values
        .iter()
        .map(|&value| f64::from(value) * f64::from(value))
        .sum();
    if squares > 0.0 {
        (squares.sqrt() as f32).min(f32::MAX)
    } else {
        1.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fast_projection_equals_the_standard_matrix() {
        for (dimensions, input) in [(1, 1), (3, 5), (20, 100), (64, 64), (9, 2)] {
            let form = Form::from_numbers([0, 16, dimensions, input]).unwrap();
            let matrix: Vec<_> = (0..form.dimensions)
                .flat_map(|row| form.standard_row(row))
                .collect();
            let values: Vec<_> = (0..input).map(|at| (at as f32).cos()).collect();
            let (fast, plain) = (
                form.project(&[], values.clone()),
                form.project(&matrix, values),
            );
            assert!(
                fast.len() == plain.len()
                    && fast.iter().zip(&plain).all(|(a, b)| (a - b).abs() < 1e-5)
            );
        }
    }

    #[test]
    fn distances_do_not_depend_on_lengths() {
        for quantisation in 0..3 {
            let form = Form::from_numbers([quantisation, 16, 2, 0]).unwrap();
            for scale in [1e-30, 1.0, 1e30] {
                let to = |x: f32, y: f32| {
                    form.distance(
                        &form.encode(vec![1.0, 1.0]),
                        &form.encode(vec![x * scale, y * scale]),
                    )
                };
                assert!(
                    to(1.0, 1.0) < 1e-5
                        && (to(1.0, -1.0) - 1.0).abs() < 1e-5
                        && to(-1.0, -1.0) > 1.9999
                );
            }
        }
    }
}
