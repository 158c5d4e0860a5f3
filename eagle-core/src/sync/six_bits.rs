//! Numbers of six bits, packed with the first one in the low bits of the first byte: 32 at a time by AVX2.
//!
//! The compiler does not find these shuffles by itself. Each function returns false, and does nothing, if the processor lacks them.

/// The numbers of one step, and their bytes when they are packed.
type Numbers = [u8; 32];
type Packed = [u8; 24];

/// Raises each of `numbers` to the packed number in its place.
pub(crate) fn raise(numbers: &mut [Numbers], packed: &[Packed]) -> bool {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        // SAFETY: the processor has the feature that the function is compiled for.
        unsafe { avx2::raise(numbers, packed) };
        return true;
    }
    let _ = (numbers, packed);
    false
}

/// Packs the low six bits of each of `numbers`.
pub(crate) fn pack(packed: &mut [Packed], numbers: &[Numbers]) -> bool {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        // SAFETY: the processor has the feature that the function is compiled for.
        unsafe { avx2::pack(packed, numbers) };
        return true;
    }
    let _ = (numbers, packed);
    false
}

#[cfg(target_arch = "x86_64")]
mod avx2 {
    use super::{Numbers, Packed};
    use std::arch::x86_64::*;

    #[target_feature(enable = "avx2")]
    pub fn raise(numbers: &mut [Numbers], packed: &[Packed]) {
        // Each three bytes get a word of their own. The upper half is loaded from byte 8, so its twelve begin at its fifth.
        let lower = _mm_setr_epi8(0, 1, 2, -1, 3, 4, 5, -1, 6, 7, 8, -1, 9, 10, 11, -1);
        let upper = _mm_setr_epi8(4, 5, 6, -1, 7, 8, 9, -1, 10, 11, 12, -1, 13, 14, 15, -1);
        let spread = _mm256_setr_m128i(lower, upper);
        let only = |words, mask| _mm256_and_si256(words, _mm256_set1_epi32(mask));
        for (numbers, packed) in numbers.iter_mut().zip(packed) {
            let (numbers, lower, upper) = (numbers.as_mut_ptr(), packed, &packed[8..]);
            // SAFETY: both halves have at least 16 bytes. No alignment is needed.
            let bytes =
                unsafe { _mm256_loadu2_m128i(upper.as_ptr().cast(), lower.as_ptr().cast()) };
            let words = _mm256_shuffle_epi8(bytes, spread);
            let first = only(words, 0x3f);
            let second = only(_mm256_slli_epi32::<2>(words), 0x3f << 8);
            let third = only(_mm256_slli_epi32::<4>(words), 0x3f << 16);
            let fourth = only(_mm256_slli_epi32::<6>(words), 0x3f << 24);
            let halves = (
                _mm256_or_si256(first, second),
                _mm256_or_si256(third, fourth),
            );
            let new = _mm256_or_si256(halves.0, halves.1);
            // SAFETY: the pointer is that of 32 bytes which this loop has borrowed for writing. No alignment is needed.
            unsafe {
                let old = _mm256_loadu_si256(numbers.cast());
                _mm256_storeu_si256(numbers.cast(), _mm256_max_epu8(old, new));
            }
        }
    }

    #[target_feature(enable = "avx2")]
    pub fn pack(packed: &mut [Packed], numbers: &[Numbers]) {
        let close_up = _mm_setr_epi8(0, 1, 2, 4, 5, 6, 8, 9, 10, 12, 13, 14, -1, -1, -1, -1);
        let close_up = _mm256_setr_m128i(close_up, close_up);
        let join_halves = _mm256_setr_epi32(0, 1, 2, 4, 5, 6, 3, 7);
        for (packed, numbers) in packed.iter_mut().zip(numbers) {
            // SAFETY: there are 32 bytes. No alignment is needed.
            let numbers = unsafe { _mm256_loadu_si256(numbers.as_ptr().cast()) };
            let numbers = _mm256_and_si256(numbers, _mm256_set1_epi8(0x3f));
            // Multiplications shift the second of each pair above the first: by 6 bits, and then by 12.
            let pairs = _mm256_maddubs_epi16(numbers, _mm256_set1_epi16(1 | 64 << 8));
            let words = _mm256_madd_epi16(pairs, _mm256_set1_epi32(1 | 4096 << 16));
            let halves = _mm256_shuffle_epi8(words, close_up);
            let bytes = _mm256_permutevar8x32_epi32(halves, join_halves);
            // SAFETY: any bits are valid bytes, and the sizes are equal.
            let bytes = unsafe { std::mem::transmute::<__m256i, Numbers>(bytes) };
            packed.copy_from_slice(&bytes[..size_of::<Packed>()]);
        }
    }
}
