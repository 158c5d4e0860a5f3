//! Joining the fields that a command sets with those of a packed hash. A field may be named more than once.

use hashbrown::HashMap;
use hashbrown::hash_map::Entry as Slot;

use crate::store::encoding::PACKED_LEN_USUAL;
use crate::store::encoding::packed::{Packed, SPLICED_MAX};
use crate::store::entry::{FieldTtl, HashField};
use crate::store::member_table::Pair;

/// The number of fields and the bytes of `packed` with `pairs` set. `None` if the pairs repeat a field, or are too many to gain by
/// copying the other fields in runs.
pub(super) fn spliced(packed: Packed<'_>, pairs: &[Pair<'_>]) -> Option<(usize, Vec<u8>)> {
    if pairs.len() <= SPLICED_MAX {
        let is_new = |at: usize| pairs[..at].iter().all(|pair| pair.0 != pairs[at].0);
        return (1..pairs.len()).all(is_new).then(|| packed.with(pairs));
    }
    if pairs.len() > packed.len() {
        return None;
    }
    let places: HashMap<&[u8], usize> = pairs.iter().map(|pair| pair.0).zip(0..).collect();
    let index_of = |name: &[u8]| places.get(name).copied();
    (places.len() == pairs.len()).then(|| packed.with_indexed(pairs, index_of))
}

/// Up to this many pairs, fields are compared one by one instead of hashed.
const COMPARED_MAX: usize = 8;

/// Merges `more` into `known`, whose fields are distinct. Each field is there once, at the place of its first
/// occurrence, with the value that `replace` returns.
pub(super) fn merged<'p, T: Copy>(
    known: impl Iterator<Item = T>,
    more: impl ExactSizeIterator<Item = T>,
    name: impl Fn(&T) -> &'p [u8],
    replace: impl Fn(&mut T, T),
) -> Vec<T> {
    let mut all = Vec::with_capacity(PACKED_LEN_USUAL);
    all.extend(known);
    if more.len() <= COMPARED_MAX {
        for item in more {
            match all.iter_mut().find(|old| name(old) == name(&item)) {
                Some(old) => replace(old, item),
                None => all.push(item),
            }
        }
        return all;
    }
    let mut places = HashMap::with_capacity(all.len() + more.len());
    places.extend(all.iter().enumerate().map(|(i, item)| (name(item), i)));
    for item in more {
        match places.entry(name(&item)) {
            Slot::Occupied(place) => replace(&mut all[*place.get()], item),
            Slot::Vacant(place) => {
                place.insert(all.len());
                all.push(item);
            }
        }
    }
    all
}

/// [`merged`] for pairs: each field has its last value.
pub(super) fn merged_pairs<'p>(
    known: impl Iterator<Item = Pair<'p>>,
    pairs: &[Pair<'p>],
) -> Vec<Pair<'p>> {
    let more = pairs.iter().copied();
    merged(known, more, |pair| pair.0, |old, new| *old = new)
}

/// [`merged`] for fields that may expire.
pub(super) fn merged_fields<'p>(
    known: Vec<HashField<'p>>,
    pairs: &[Pair<'p>],
    ttl: FieldTtl,
) -> Vec<HashField<'p>> {
    let more = pairs.iter().map(|&(name, value)| HashField {
        name,
        value,
        ttl_at: match ttl {
            FieldTtl::At(at) => Some(at),
            FieldTtl::Clear | FieldTtl::Keep => None,
        },
    });
    let keep = |old: &mut HashField<'p>, new: HashField<'p>| match ttl {
        FieldTtl::Keep => old.value = new.value,
        _ => *old = new,
    };
    merged(known.into_iter(), more, |field| field.name, keep)
}
