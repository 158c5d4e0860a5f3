//! Values in the forms of pools before format 6: they are read as they are, and stay right when they are changed.

use std::collections::VecDeque;

use proptest::prelude::*;

use super::super::btree::{Build, LeafEntry};
use super::super::dash::WordsMut;
use super::super::encoding::number::any_text;
use super::super::encoding::{packed_zset, run, varint};
use super::super::entry::TypeCode;
use super::super::types::list::Chunks;
use super::super::{AddRule, Encoding, StoreError, Ttl};
use super::Fixture;
use super::lists::{elements, list_step};
use crate::store::blocks::PoolWriter;

/// Stores the value that `value` writes at the key `k`.
fn put(
    f: &mut Fixture,
    form: (TypeCode, Encoding),
    value: impl FnOnce(&mut PoolWriter<'_, '_>) -> Result<Vec<u8>, StoreError>,
) {
    let stored = f.run(|view| {
        view.change(|change| {
            let place = change.place(0, b"k");
            let value = value(&mut change.writer)?;
            change.put_value(&place, form, &value, Ttl::Clear)
        })
    });
    stored.unwrap();
    f.check();
}

/// Writes a chunk with an untagged run, and spare space on both sides.
fn chunk(writer: &mut PoolWriter<'_, '_>, elements: &[Vec<u8>]) -> Result<u64, StoreError> {
    const SPARE: u64 = 700;
    let run = run::untagged_bytes(elements);
    let (end, len) = (SPARE + run.len() as u64, elements.len() as u64);
    let at = writer.alloc((16 + end + SPARE) as usize)?;
    writer.fill_word(at, len << 48 | end << 24 | SPARE);
    writer.fill_word(at + 8, end + SPARE);
    writer.fill(at + 16 + SPARE, &run);
    Ok(at)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_list_of_untagged_runs_is_a_deque(
        runs in prop::collection::vec(prop::collection::vec(any_text(), 1..12), 1..5),
        is_packed: bool,
        steps in prop::collection::vec(list_step(), 1..12),
    ) {
        let mut f = Fixture::new();
        let mut model = VecDeque::from(runs.concat());
        if is_packed {
            while run::untagged_bytes(model.make_contiguous()).len() > 512 {
                model.pop_back();
            }
            put(&mut f, (TypeCode::List, Encoding::Listpack), |_| Ok(run::untagged_bytes(model.make_contiguous())));
        } else {
            put(&mut f, (TypeCode::List, Encoding::Quicklist), |writer| {
                let (tail, others) = runs.split_last().unwrap();
                let head = others.first().map_or(Ok(0), |head| chunk(writer, head))?;
                let mut tree = Build::<Chunks>::default();
                for run in others.iter().skip(1) {
                    let entry = LeafEntry { a: run.len() as u64, b: chunk(writer, run)? };
                    tree.push(writer, entry)?;
                }
                let header = [tree.finish(writer)?, head, 0, chunk(writer, tail)?];
                Ok(writer.alloc_words(&header)?.to_le_bytes().to_vec())
            });
        }
        // Setting a TTL and copying the key both rewrite the entry. The list must keep its encoding when that happens.
        f.run(|view| view.set_ttl(0, b"k", Some(5000))).unwrap();
        f.run(|view| view.copy(0, b"k", 1, b"copy")).unwrap();
        prop_assert_eq!(elements(&f.all(), 1, b"copy"), Vec::from(model.clone()));
        for step in &steps {
            f.run(|view| step.run(view, 0, b"k")).unwrap();
            step.apply(&mut model);
            prop_assert_eq!(elements(&f.all(), 0, b"k"), Vec::from(model.clone()));
        }
        f.check();
    }
}

#[test]
fn numbers_that_a_hash_has_as_text_are_found_and_replaced() {
    let mut f = Fixture::new();
    let mut bytes = vec![2];
    for text in ["a", "1234567", "b", "7654321"] {
        varint::push_bytes(&mut bytes, text.as_bytes());
    }
    put(&mut f, (TypeCode::Hash, Encoding::Listpack), |_| Ok(bytes));
    let pairs: [(&[u8], &[u8]); 2] = [(b"a", b"2345678"), (b"c", b"-3456789")];
    assert_eq!(f.run(|view| view.hash_set_many(0, b"k", &pairs)), Ok(1));
    let view = f.all();
    let found: Vec<_> = view.hash(0, b"k").unwrap().unwrap().iter().collect();
    assert_eq!(found, [pairs[0], (b"b", b"7654321"), pairs[1]]);
}

#[test]
fn numbers_that_a_sorted_set_has_as_text_are_not_added_twice() {
    let mut f = Fixture::new();
    let old: [(&[u8], f64); 2] = [(b"1234567", 1.0), (b"7654321", 2.5)];
    put(&mut f, (TypeCode::Zset, Encoding::Listpack), |_| {
        Ok(packed_zset::untagged_bytes(&old))
    });
    let mut add = |members: &[(&[u8], f64)]| {
        let added = f.run(|view| view.zset_add(0, b"k", members, AddRule::default()));
        added.unwrap().added
    };
    // Adding one member edits the old encoding in place. Adding several members at once encodes the whole sorted set again.
    assert_eq!(add(&[(b"1234567", 3.0)]), 0);
    assert_eq!(add(&[(b"999999", 2.5)]), 1);
    assert_eq!(add(&[(b"7654321", 2.5), (b"a", -1.0)]), 1);
    let view = f.all();
    let found: Vec<_> = view.zset(0, b"k").unwrap().unwrap().iter().collect();
    let all: [(&[u8], f64); 4] = [(b"a", -1.0), old[1], (b"999999", 2.5), (b"1234567", 3.0)];
    assert_eq!(found, all);
}
