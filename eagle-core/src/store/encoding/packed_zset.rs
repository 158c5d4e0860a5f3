//! The packed form of a small sorted set: members with their scores in one run of bytes, in order.
//!
//! ```text
//!   varint members, then for each, by score and then by bytes: f64 score, varint length, member
//! ```
//!
//! As with hashes, a packed value is replaced whole, and damaged bytes cost members but never a panic.

use super::packed::{USUAL_VARINT_BYTES, push_varint, string, varint};
use super::score::order_key;
use super::splice::{Span, spans, spliced};
use crate::text::same::is_same;

/// A member and its score.
pub(crate) type Scored<'a> = (&'a [u8], f64);

/// A packed sorted set.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PackedZset<'a> {
    len: usize,
    rest: &'a [u8],
}

impl<'a> PackedZset<'a> {
    /// Reads the header.
    pub(crate) fn new(bytes: &'a [u8]) -> PackedZset<'a> {
        let (len, rest) = varint(bytes).unwrap_or((0, b""));
        PackedZset { len, rest }
    }

    /// Number of members.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Members in order.
    pub(crate) fn iter(&self) -> PackedZsetIter<'a> {
        PackedZsetIter { rest: self.rest }
    }

    /// The score of a member.
    pub(crate) fn find(&self, member: &[u8]) -> Option<f64> {
        self.locate(member).map(|(_, score)| score)
    }

    /// Where a member is, and its score.
    pub(crate) fn locate(&self, member: &[u8]) -> Option<(Span, f64)> {
        let mut members = spans(self.rest, scored);
        members.find_map(|(span, (name, score))| is_same(name, member).then_some((span, score)))
    }

    /// The packed bytes with `member` at its place in the order. `old` is where it [has been](PackedZset::locate).
    pub(crate) fn with(&self, old: Option<Span>, member: Scored<'_>) -> Vec<u8> {
        let rank = (order_key(member.1 + 0.0), member.0);
        let mut members = spans(self.rest, scored);
        let next = members.find(|(_, (name, score))| (order_key(*score), *name) > rank);
        let at = next.map_or(self.rest.len(), |(span, _)| span.start);
        let len = self.len + usize::from(old.is_none());
        let mut edits = [(at..at, Some(member)), (old.unwrap_or(at..at), None)];
        if edits[1].0.start < at {
            edits.swap(0, 1);
        }
        spliced(len, self.rest, usual_bytes(&member), edits, push_scored)
    }

    /// The packed bytes without the member that [is](PackedZset::locate) at `span`.
    pub(crate) fn without(&self, span: Span) -> Vec<u8> {
        let len = self.len.saturating_sub(1);
        spliced(len, self.rest, 0, [(span, None)], push_scored)
    }
}

/// Iterator over the members of a packed sorted set.
#[derive(Clone, Debug)]
pub(crate) struct PackedZsetIter<'a> {
    rest: &'a [u8],
}

impl<'a> Iterator for PackedZsetIter<'a> {
    type Item = Scored<'a>;

    #[inline]
    fn next(&mut self) -> Option<Scored<'a>> {
        let (member, rest) = scored(self.rest)?;
        self.rest = rest;
        Some(member)
    }
}

/// The first member with its score, and the rest.
#[inline]
fn scored(bytes: &[u8]) -> Option<(Scored<'_>, &[u8])> {
    let (score, rest) = bytes.split_first_chunk()?;
    let (member, rest) = string(rest)?;
    Some(((member, f64::from_le_bytes(*score)), rest))
}

/// Packs members, which are distinct and in order.
pub(crate) fn pack(members: &[Scored<'_>], out: &mut Vec<u8>) {
    out.clear();
    out.reserve(USUAL_VARINT_BYTES + members.iter().map(usual_bytes).sum::<usize>());
    push_varint(out, members.len());
    members.iter().for_each(|member| push_scored(out, *member));
}

fn usual_bytes((member, _): &Scored<'_>) -> usize {
    8 + USUAL_VARINT_BYTES + member.len()
}

fn push_scored(out: &mut Vec<u8>, (member, score): Scored<'_>) {
    // The sign of a zero is lost, as it is in the packed form of Redis.
    out.extend_from_slice(&(score + 0.0).to_le_bytes());
    push_varint(out, member.len());
    out.extend_from_slice(member);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn splicing_gives_what_packing_anew_does(
            old in prop::collection::btree_map(0..200u8, -3..4i8, 0..140),
            name in 0..200u8,
            score in prop::sample::select(vec![f64::NEG_INFINITY, -1.0, -0.0, 0.0, 0.5, 3.0, f64::INFINITY]),
        ) {
            let packed = |members: &[Scored<'_>]| {
                let (mut members, mut bytes) = (members.to_vec(), Vec::new());
                members.sort_by(|a, b| (a.1, a.0).partial_cmp(&(b.1, b.0)).unwrap());
                pack(&members, &mut bytes);
                bytes
            };
            let mut all: Vec<Scored<'_>> = old.iter().map(|(m, s)| (std::slice::from_ref(m), f64::from(*s))).collect();
            let (bytes, name) = (packed(&all), &[name][..]);
            let set = PackedZset::new(&bytes);
            let span = set.locate(name).map(|(span, _)| span);
            all.retain(|member| member.0 != name);
            if let Some(span) = span.clone() {
                prop_assert_eq!(set.without(span), packed(&all));
            }
            all.push((name, score));
            prop_assert_eq!(set.with(span, (name, score)), packed(&all));
        }

        #[test]
        fn unpacking_gives_back_what_was_packed(members in prop::collection::vec((any::<Vec<u8>>(), any::<f64>()), 0..40)) {
            let scored: Vec<Scored<'_>> = members.iter().map(|(m, s)| (m.as_slice(), *s)).collect();
            let mut bytes = Vec::new();
            pack(&scored, &mut bytes);
            let packed = PackedZset::new(&bytes);
            prop_assert_eq!(packed.len(), members.len());
            let bits = |scored: Vec<Scored<'_>>| -> Vec<(Vec<u8>, u64)> {
                scored.iter().map(|(m, s)| (m.to_vec(), (s + 0.0).to_bits())).collect()
            };
            prop_assert_eq!(bits(packed.iter().collect()), bits(scored));
        }

        #[test]
        fn damaged_bytes_never_panic(bytes: Vec<u8>) {
            let packed = PackedZset::new(&bytes);
            prop_assert!(packed.iter().count() <= bytes.len());
        }
    }
}
