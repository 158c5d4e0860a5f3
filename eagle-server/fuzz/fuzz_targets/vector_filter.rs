//! A FILTER expression of VSIM, a zero byte, and an element's attributes. An expression and its negation must never both match.
#![no_main]

use eagle_vector_set::Filter;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let mut parts = input.splitn(2, |&byte| byte == 0);
    let (text, attributes) = (
        parts.next().unwrap_or_default(),
        parts.next().unwrap_or(b"{}"),
    );
    let matches = |text: &[u8]| Filter::parse(text).is_ok_and(|filter| filter.matches(attributes));
    assert!(!matches(text) || !matches(&[b"!(", text, b")"].concat()));
});
