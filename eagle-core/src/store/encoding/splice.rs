//! Changing a few elements of a packed hash or sorted set: all others are copied as they are, in whole runs.
//!
//! To take a hundred elements apart and pack them again would take several times as long.

use std::ops::Range;

use super::packed::{USUAL_VARINT_BYTES, push_varint};

/// Where an element is among the bytes of all. An empty span is a place between two.
pub(crate) type Span = Range<usize>;

/// The elements that `next` takes off the front of `bytes`, each with its span.
#[inline]
pub(super) fn spans<'a, T>(
    bytes: &'a [u8],
    next: impl Fn(&'a [u8]) -> Option<(T, &'a [u8])>,
) -> impl Iterator<Item = (Span, T)> {
    let mut rest = bytes;
    std::iter::from_fn(move || {
        let (element, after) = next(rest)?;
        let span = bytes.len() - rest.len()..bytes.len() - after.len();
        rest = after;
        Some((span, element))
    })
}

/// A packed value of `len` elements: `prefix`, their number, and `bytes`, in which each span of `edits` is replaced by what
/// `push` writes of its element, or by nothing. The spans are ascending. `room` is about what the new elements take.
pub(super) fn spliced<T>(
    prefix: &[u8],
    len: usize,
    bytes: &[u8],
    room: usize,
    edits: impl IntoIterator<Item = (Span, Option<T>)>,
    push: impl Fn(&mut Vec<u8>, T),
) -> Vec<u8> {
    let mut out = Vec::with_capacity(prefix.len() + USUAL_VARINT_BYTES + bytes.len() + room);
    out.extend_from_slice(prefix);
    push_varint(&mut out, len);
    let mut done = 0;
    for (span, element) in edits {
        out.extend_from_slice(&bytes[done..span.start]);
        if let Some(element) = element {
            push(&mut out, element);
        }
        done = span.end;
    }
    out.extend_from_slice(&bytes[done..]);
    out
}
