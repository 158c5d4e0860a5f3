//! Distances between little-endian vectors of equal length, at any alignment.
//!
//! Every processor adds in the same order and fuses no operations. So all nodes of a cluster get the same bits, and a replica builds
//! the same graph as its primary.

#[cfg(target_arch = "x86_64")]
mod avx2;
pub(crate) mod portable;

/// Makes a closure implement only `FnOnce`. Any other closure is called through a shim, which may be compiled in another codegen
/// unit without AVX2. Each vector instruction then becomes a call.
#[cfg(target_arch = "x86_64")]
#[inline(always)]
fn once<T, F: FnOnce() -> T>(kernel: F) -> F {
    kernel
}

/// Evaluates the first expression with AVX2 if the processor has it, and otherwise the second. A single expression serves as both.
macro_rules! dispatch {
    (|$simd:ident| $wide:expr, $portable:expr) => {
        'chosen: {
            #[cfg(target_arch = "x86_64")]
            if let Some($simd) = pulp::x86::V3::try_new() {
                break 'chosen $simd.vectorize(once(
                    #[inline(always)]
                    move || $wide,
                ));
            }
            break 'chosen $portable;
        }
    };
    ($portable:expr) => {
        dispatch!(|simd| $portable, $portable)
    };
}

/// The type of a vector's components.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Element {
    F32,
    F64,
    F16,
    BF16,
    I8,
    U8,
}

impl Element {
    /// Returns the bytes of one component.
    #[cfg(test)]
    pub const fn size(self) -> usize {
        match self {
            Self::F64 => 8,
            Self::F32 => 4,
            Self::F16 | Self::BF16 => 2,
            Self::I8 | Self::U8 => 1,
        }
    }

    /// Returns the inner product.
    pub fn dot(self, a: &[u8], b: &[u8]) -> f64 {
        self.sum::<false>(a, b)
    }

    /// Returns the square of the Euclidean distance.
    pub fn squared_l2(self, a: &[u8], b: &[u8]) -> f64 {
        self.sum::<true>(a, b)
    }

    #[inline(always)]
    fn sum<const L2: bool>(self, a: &[u8], b: &[u8]) -> f64 {
        use portable::{bf16, f16, floats, integers};
        match self {
            Self::F32 => f64::from(dispatch!(
                |simd| avx2::singles::<L2>(simd, a, b),
                floats::<L2, _, _>(a, b, f32::from_le_bytes)
            )),
            Self::F64 => dispatch!(floats::<L2, _, _>(a, b, f64::from_le_bytes)),
            Self::F16 => f64::from(dispatch!(floats::<L2, _, _>(a, b, f16))),
            Self::BF16 => f64::from(dispatch!(floats::<L2, _, _>(a, b, bf16))),
            Self::I8 => dispatch!(integers::<L2, true>(a, b)) as f64,
            Self::U8 => dispatch!(integers::<L2, false>(a, b)) as f64,
        }
    }

    /// Appends the components of a vector to `out`.
    pub fn decode(self, bytes: &[u8], out: &mut Vec<f32>) {
        fn each<const N: usize>(bytes: &[u8]) -> impl Iterator<Item = [u8; N]> {
            bytes.as_chunks().0.iter().copied()
        }
        match self {
            Self::F32 => out.extend(each(bytes).map(f32::from_le_bytes)),
            Self::F64 => out.extend(each(bytes).map(|value| f64::from_le_bytes(value) as f32)),
            Self::F16 => out.extend(each(bytes).map(portable::f16)),
            Self::BF16 => out.extend(each(bytes).map(portable::bf16)),
            Self::I8 => out.extend(bytes.iter().map(|byte| f32::from(byte.cast_signed()))),
            Self::U8 => out.extend(bytes.iter().copied().map(f32::from)),
        }
    }
}

/// Appends a code from -127 to 127 for each value, and returns the *range*: the largest magnitude, for which 127 stands.
pub fn quantise(values: &[f32], out: &mut Vec<u8>) -> f32 {
    let start = out.len();
    out.resize(start + values.len(), 0);
    let codes = &mut out[start..];
    dispatch!(portable::quantise(values, codes))
}

/// Returns the inner product of at most 131,072 codes from [`quantise`]. It is faster than [`Element::I8`], which allows for -128.
pub fn dot_quantised(a: &[u8], b: &[u8]) -> i32 {
    dispatch!(
        |simd| avx2::dot_quantised(simd, a, b),
        portable::integers::<false, true>(a, b) as i32
    )
}

/// Counts the bits that differ.
pub fn hamming(a: &[u8], b: &[u8]) -> u32 {
    dispatch!(portable::hamming(a, b))
}

/// Starts loading the first cache lines of a vector. The processor follows a longer one by itself.
#[inline]
pub fn prefetch(bytes: &[u8]) {
    let first = &bytes[..bytes.len().min(512)];
    first.iter().step_by(64).for_each(prefetch_line);
    if let Some(last) = first.last() {
        prefetch_line(last);
    }
}

/// Starts loading the cache line in which `value` begins. This has an effect only on x86-64.
#[inline(always)]
pub fn prefetch_line<T>(value: &T) {
    #[cfg(target_arch = "x86_64")]
    if let Some(sse) = pulp::core_arch::x86::Sse::try_new() {
        sse._mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(std::ptr::from_ref(value).cast());
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = value;
}
