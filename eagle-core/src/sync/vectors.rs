//! Choosing the processor's vector instructions at run time.
//!
//! A build for x86-64 may assume SSE2 only, which has no instruction that counts bits or shuffles bytes. So a loop over
//! many bytes is written once, in safe code that the compiler vectorises, and is compiled twice. On aarch64 every
//! build has NEON, and one form is enough.

/// Runs `work`, with AVX2 and POPCNT if the processor has them.
///
/// Only code that is inlined here gets these instructions. So `work` and the functions with its loops must be marked
/// `#[inline(always)]`.
#[inline]
pub(crate) fn vectorised<T>(work: impl FnOnce() -> T) -> T {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") && is_x86_feature_detected!("popcnt") {
        #[target_feature(enable = "avx2,popcnt")]
        fn with_avx2<T>(work: impl FnOnce() -> T) -> T {
            work()
        }
        // SAFETY: the processor has both features that the function is compiled for.
        return unsafe { with_avx2(work) };
    }
    work()
}
