//! Comparing short names.

/// Whether two keys are equal. Most keys have 8 to 32 bytes. Comparing their first and last words, which may overlap,
/// is faster than a call of `memcmp`.
#[inline]
pub(crate) fn is_same(a: &[u8], b: &[u8]) -> bool {
    /// The first and the last `N` bytes of both.
    #[inline(always)]
    fn ends<const N: usize>(a: &[u8], b: &[u8]) -> Option<[[u8; N]; 4]> {
        let head = (*a.first_chunk()?, *b.first_chunk()?);
        let tail = (*a.last_chunk()?, *b.last_chunk()?);
        Some([head.0, head.1, tail.0, tail.1])
    }
    match a.len() {
        len if len != b.len() => false,
        8..=16 => ends(a, b).is_some_and(|ends| {
            let [a0, b0, a1, b1] = ends.map(u64::from_le_bytes);
            (a0 ^ b0) | (a1 ^ b1) == 0
        }),
        17..=32 => ends(a, b).is_some_and(|ends| {
            let [a0, b0, a1, b1] = ends.map(u128::from_le_bytes);
            (a0 ^ b0) | (a1 ^ b1) == 0
        }),
        _ => a == b,
    }
}

#[cfg(test)]
mod tests {
    use super::is_same;

    #[test]
    fn keys_of_any_length_are_compared_to_the_last_byte() {
        for len in 0..80 {
            let key: Vec<u8> = (0..len).collect();
            assert!(is_same(&key, &key.clone()));
            assert!(!is_same(&key, &[&key[..], b"x"].concat()));
            for at in 0..key.len() {
                let mut other = key.clone();
                other[at] ^= 0x80;
                assert!(!is_same(&key, &other), "byte {at} of {len}");
            }
        }
    }
}
