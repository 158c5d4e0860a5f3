//! The bytes of vectors.

use super::{Element, Metric, VectorField};
use eagle_json::read::{Node, Typed};
use half::{bf16, f16};

impl Element {
    /// Whether no element is infinite or NaN. Such vectors have no distances.
    pub(crate) fn are_finite(self, bytes: &[u8]) -> bool {
        fn all<const N: usize>(bytes: &[u8], test: impl Fn([u8; N]) -> bool) -> bool {
            // A loop without an early exit uses vector instructions.
            bytes
                .as_chunks()
                .0
                .iter()
                .fold(true, |all, one| all & test(*one))
        }
        match self {
            Element::Float32 => all(bytes, |one| f32::from_le_bytes(one).is_finite()),
            Element::Float64 => all(bytes, |one| f64::from_le_bytes(one).is_finite()),
            Element::Bfloat16 => all(bytes, |one| bf16::from_le_bytes(one).is_finite()),
            Element::Float16 => all(bytes, |one| f16::from_le_bytes(one).is_finite()),
            Element::Int8 | Element::Uint8 => true,
        }
    }

    /// Appends a JSON value as an element. `None`: it is no number of this type.
    #[inline]
    pub(crate) fn push(self, node: Node<'_>, out: &mut Vec<u8>) -> Option<()> {
        match self {
            Element::Float32 => out.extend(node.single()?.to_le_bytes()),
            Element::Bfloat16 => out.extend(bf16::from_f32(node.single()?).to_le_bytes()),
            Element::Float16 => out.extend(f16::from_f32(node.single()?).to_le_bytes()),
            _ => match (self, node.typed()) {
                (Element::Float64, Typed::Float(number)) => out.extend(number.to_le_bytes()),
                (Element::Float64, Typed::Integer(number)) => {
                    out.extend((number as f64).to_le_bytes())
                }
                (Element::Int8, Typed::Integer(number)) => {
                    out.push(i8::try_from(number).ok()? as u8)
                }
                (Element::Uint8, Typed::Integer(number)) => out.push(u8::try_from(number).ok()?),
                _ => return None,
            },
        }
        Some(())
    }

    fn values(self, vector: &[u8]) -> impl Iterator<Item = f64> {
        vector
            .chunks_exact(self.bytes())
            .map(move |one| match self {
                Element::Float32 => f32::from_le_bytes(one.as_chunks().0[0]).into(),
                Element::Float64 => f64::from_le_bytes(one.as_chunks().0[0]),
                Element::Bfloat16 => bf16::from_le_bytes([one[0], one[1]]).into(),
                Element::Float16 => f16::from_le_bytes([one[0], one[1]]).into(),
                Element::Int8 => (one[0] as i8).into(),
                Element::Uint8 => one[0].into(),
            })
    }
}

impl VectorField {
    /// The distance by its definition, in double precision. Indexes have faster ways.
    pub fn distance(&self, one: &[u8], other: &[u8]) -> f64 {
        let sum = |term: fn(f64, f64) -> f64| -> f64 {
            let pairs = self.element.values(one).zip(self.element.values(other));
            pairs.map(|(x, y)| term(x, y)).sum()
        };
        match self.metric {
            Metric::L2 => sum(|x, y| (x - y) * (x - y)),
            Metric::InnerProduct => 1.0 - sum(|x, y| x * y),
            Metric::Cosine => match (sum(|x, _| x * x) * sum(|_, y| y * y)).sqrt() {
                0.0 => 1.0,
                norms => 1.0 - sum(|x, y| x * y) / norms,
            },
        }
    }
}
