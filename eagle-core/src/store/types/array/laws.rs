//! The operations and the model with which arrays are held to the laws of all types.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use proptest::prelude::*;

use crate::store::tests::laws::{Subject, Transition};
use crate::store::tests::model::{Op, Value};
use crate::store::tests::plain::{PlainOp, PlainValue};
use crate::store::{StoreError, Ttl, View};

pub(super) const SUBJECT: Subject = Subject {
    op,
    read,
    values: || {
        vec![
            vec![set(5, 3, 3, 10)],
            vec![set(0, 2, 70, 300), set(1 << 40, 1000, 90, 10)],
        ]
    },
    changes,
    grow: |view, key, number| {
        view.array_set(0, key, &[(number, &[1; 300])], None)
            .map(drop)
    },
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ArrayModel {
    elements: BTreeMap<u64, Vec<u8>>,
    next_index: u64,
}

impl PlainValue for ArrayModel {
    fn len(&self) -> u64 {
        self.elements.len() as u64
    }
}

/// Elements of `bytes` bytes each, at `count` indexes that are `step` apart.
#[derive(Clone, Copy, Debug)]
struct Elements {
    first: u64,
    step: u64,
    count: u64,
    bytes: usize,
}

impl Elements {
    fn owned(self) -> Vec<(u64, Vec<u8>)> {
        let element = |number| {
            (
                self.first + number * self.step,
                vec![number as u8 | 0x80; self.bytes],
            )
        };
        (0..self.count).map(element).collect()
    }
}

#[derive(Clone, Debug)]
enum ArrayOp {
    /// Stores elements, and perhaps the index of the next insert.
    Set(Elements, Option<u64>),
    Replace(Elements, u64),
    Delete(Vec<RangeInclusive<u64>>),
}

impl PlainOp for ArrayOp {
    type Value = ArrayModel;

    fn replaces(&self) -> bool {
        matches!(self, ArrayOp::Replace(..))
    }

    fn run(&self, view: &mut View<'_>, db: u8, key: &[u8]) -> Result<(), StoreError> {
        let count = |view: &View<'_>| view.value_len(db, key).unwrap_or(0);
        let before = count(view);
        match self {
            ArrayOp::Set(elements, next_index) => {
                let added = view.array_set(db, key, &borrowed(&elements.owned()), *next_index)?;
                assert_eq!(before + added, count(view));
            }
            ArrayOp::Replace(elements, next_index) => {
                view.set_array(
                    db,
                    key,
                    &borrowed(&elements.owned()),
                    *next_index,
                    Ttl::Keep,
                )?;
            }
            ArrayOp::Delete(ranges) => {
                let deleted = view.array_delete(db, key, ranges)?;
                assert_eq!(before - deleted.count, count(view));
                assert_eq!(deleted.key_gone, before > 0 && deleted.count == before);
            }
        }
        Ok(())
    }

    fn apply(&self, old: Option<ArrayModel>) -> Option<ArrayModel> {
        let mut array = old.unwrap_or_default();
        match self {
            ArrayOp::Set(elements, next_index) => {
                array.elements.extend(elements.owned());
                array.next_index = next_index.unwrap_or(array.next_index);
            }
            ArrayOp::Replace(elements, next_index) => {
                array.elements.extend(elements.owned());
                array.next_index = *next_index;
            }
            ArrayOp::Delete(ranges) => {
                array
                    .elements
                    .retain(|index, _| !ranges.iter().any(|range| range.contains(index)));
            }
        }
        (!array.elements.is_empty()).then_some(array)
    }
}

fn borrowed(elements: &[(u64, Vec<u8>)]) -> Vec<(u64, &[u8])> {
    elements
        .iter()
        .map(|(index, value)| (*index, &value[..]))
        .collect()
}

fn op(db: u8, key: u8) -> BoxedStrategy<Op> {
    // Near both ends of the indexes.
    let index = || prop_oneof![6 => 0..300u64, 1 => u64::MAX - 1000..u64::MAX - 700];
    let elements = || {
        let bytes = prop_oneof![4 => 0..20usize, 2 => 100..300usize, 1 => 500..900usize];
        (index(), 1..6u64, 1..50u64, bytes).prop_map(|(first, step, count, bytes)| Elements {
            first,
            step,
            count,
            bytes,
        })
    };
    let range = (index(), 0..150u64).prop_map(|(first, more)| first..=first + more);
    prop_oneof![
        8 => (elements(), prop::option::of(index())).prop_map(|(elements, next)| ArrayOp::Set(elements, next)),
        1 => (elements(), index()).prop_map(|(elements, next)| ArrayOp::Replace(elements, next)),
        5 => prop::collection::vec(range, 1..4).prop_map(ArrayOp::Delete),
    ]
    .prop_map(move |op| op.on(db, key))
    .boxed()
}

fn read(view: &View<'_>, db: u8, key: &[u8]) -> Value {
    let array = view.array(db, key).unwrap().unwrap();
    let elements: Vec<_> = array.iter().collect();
    assert_eq!(array.count(), elements.len() as u64);
    assert_eq!(
        Some(array.span() - 1),
        elements.last().map(|element| element.0)
    );
    assert!(
        array
            .range_back(0..=u64::MAX)
            .eq(elements.iter().rev().copied())
    );
    assert!(
        elements
            .iter()
            .all(|(index, value)| array.get(*index) == Some(*value))
    );
    let elements = elements
        .iter()
        .map(|(index, value)| (*index, value.to_vec()))
        .collect();
    ArrayModel {
        elements,
        next_index: array.next_index(),
    }
    .into_value()
}

fn set(first: u64, step: u64, count: u64, bytes: usize) -> Op {
    ArrayOp::Set(
        Elements {
            first,
            step,
            count,
            bytes,
        },
        None,
    )
    .on(0, 1)
}

fn changes() -> Vec<Transition> {
    let delete = |ranges: &[RangeInclusive<u64>]| ArrayOp::Delete(ranges.to_vec()).on(0, 1);
    let one = Elements {
        first: 7,
        step: 1,
        count: 1,
        bytes: 10,
    };
    // Three chunks of 38 elements or fewer; and a chunk for each element, in one full leaf of the tree or in two.
    let (few, full, many) = (
        || vec![set(0, 2, 90, 10)],
        || vec![set(0, 2, 60, 300)],
        || vec![set(0, 2, 70, 300)],
    );
    vec![
        (vec![], few()),
        (few(), vec![set(4, 1, 1, 12)]),
        (few(), vec![set(200, 1, 40, 10)]),
        (few(), vec![ArrayOp::Set(one, Some(8)).on(0, 1)]),
        (few(), vec![ArrayOp::Replace(one, 8).on(0, 1)]),
        (few(), vec![delete(&[0..=3, 70..=160])]),
        (few(), vec![delete(&[0..=90, 91..=200])]),
        (
            few(),
            vec![delete(&[10..=100]), set(11, 2, 30, 20), delete(&[21..=21])],
        ),
        (full(), vec![set(61, 1, 1, 300)]),
        (many(), vec![delete(&[10..=110])]),
    ]
}
