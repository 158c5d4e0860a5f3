//! The two kernels in which searches spend their time, written for AVX2.

use pulp::cast;
use pulp::x86::V3;

use super::portable::{self, LANES};

#[inline(always)]
pub(super) fn singles<const L2: bool>(V3 { avx, .. }: V3, a: &[u8], b: &[u8]) -> f32 {
    let (a, a_rest) = a.as_chunks::<{ 4 * LANES }>();
    let (b, b_rest) = b.as_chunks::<{ 4 * LANES }>();
    let mut sums = [avx._mm256_setzero_ps(); 4];
    for (a, b) in a.iter().zip(b) {
        let (a, b) = (a.as_chunks::<32>().0, b.as_chunks::<32>().0);
        for at in 0..4 {
            let (a, b) = (cast(a[at]), cast(b[at]));
            let [a, b] = if L2 {
                [avx._mm256_sub_ps(a, b); 2]
            } else {
                [a, b]
            };
            sums[at] = avx._mm256_add_ps(sums[at], avx._mm256_mul_ps(a, b));
        }
    }
    let sums = avx._mm256_add_ps(
        avx._mm256_add_ps(sums[0], sums[1]),
        avx._mm256_add_ps(sums[2], sums[3]),
    );
    portable::finish::<L2, 4, f32>(
        cast(sums),
        a_rest.as_chunks().0,
        b_rest.as_chunks().0,
        f32::from_le_bytes,
    )
}

#[inline(always)]
pub(super) fn dot_quantised(V3 { avx, avx2, .. }: V3, a: &[u8], b: &[u8]) -> i32 {
    let ((a, a_rest), (b, b_rest)) = (a.as_chunks::<32>(), b.as_chunks::<32>());
    let ones = avx._mm256_set1_epi16(1);
    let mut sums = avx._mm256_setzero_si256();
    for (&a, &b) in a.iter().zip(b) {
        // The instruction multiplies unsigned by signed bytes, so the sign of `a` moves to `b`.
        let pairs = avx2._mm256_maddubs_epi16(
            avx2._mm256_abs_epi8(cast(a)),
            avx2._mm256_sign_epi8(cast(b), cast(a)),
        );
        sums = avx2._mm256_add_epi32(sums, avx2._mm256_madd_epi16(pairs, ones));
    }
    let rest = portable::integers::<false, true>(a_rest, b_rest) as i32;
    cast::<_, [i32; 8]>(sums)
        .into_iter()
        .fold(rest, i32::wrapping_add)
}
