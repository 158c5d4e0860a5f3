//! The operations and the model with which dictionaries of suggestions are held to the laws of all types.

use proptest::prelude::*;
use std::collections::BTreeMap;

use crate::store::tests::laws::Subject;
use crate::store::tests::model::{Op, Value};
use crate::store::tests::plain::{PlainOp, PlainValue};
use crate::store::{StoreError, View};

pub(super) const SUBJECT: Subject = Subject {
    op,
    read,
    values: || vec![vec![write(0..1, Some(10))], vec![write(0..70, Some(100))]],
    changes: || {
        vec![
            (vec![], vec![write(0..2, Some(10))]),
            (vec![write(0..3, Some(10))], vec![write(2..5, Some(100))]),
            (vec![write(0..60, Some(10))], vec![write(58..62, None)]),
            (vec![write(0..2, Some(10))], vec![write(0..2, None)]),
        ]
    },
    grow: |view, key, number| view.write_suggestions(0, key, &[(&name(number), Some(&[1; 100]))]),
};

/// Half of the names share the bytes that the tree compares.
fn name(number: u64) -> Vec<u8> {
    let start = if number.is_multiple_of(2) {
        ""
    } else {
        "a long start "
    };
    format!("{start}{number}").into_bytes()
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Records(BTreeMap<Vec<u8>, Vec<u8>>);

impl PlainValue for Records {
    fn len(&self) -> u64 {
        self.0.len() as u64
    }
}

#[derive(Debug)]
struct Write(Vec<(Vec<u8>, Option<Vec<u8>>)>);

impl PlainOp for Write {
    type Value = Records;

    fn replaces(&self) -> bool {
        false
    }

    fn run(&self, view: &mut View<'_>, db: u8, key: &[u8]) -> Result<(), StoreError> {
        let records = self
            .0
            .iter()
            .map(|(name, value)| (&name[..], value.as_deref()));
        view.write_suggestions(db, key, &records.collect::<Vec<_>>())
    }

    fn apply(&self, old: Option<Records>) -> Option<Records> {
        let mut records = old.unwrap_or_default();
        for (name, value) in self.0.iter().cloned() {
            match value {
                Some(value) => records.0.insert(name, value),
                None => records.0.remove(&name),
            };
        }
        Some(records)
    }
}

fn write(numbers: std::ops::Range<u64>, bytes: Option<usize>) -> Op {
    let record = |number| (name(number), bytes.map(|bytes| vec![number as u8; bytes]));
    Write(numbers.map(record).collect()).on(0, 1)
}

fn op(db: u8, key: u8) -> BoxedStrategy<Op> {
    let value = prop::option::weighted(0.7, prop::collection::vec(any::<u8>(), 0..100));
    let records = prop::collection::vec(((0..40u64).prop_map(name), value), 0..8);
    records
        .prop_map(move |records| Write(records).on(db, key))
        .boxed()
}

fn read(view: &View<'_>, db: u8, key: &[u8]) -> Value {
    let stored = view.suggestions(db, key).unwrap().unwrap();
    let all: Vec<_> = stored.starting_at(b"").collect();
    assert_eq!(stored.count(), all.len() as u64);
    for record in &all {
        assert_eq!(stored.starting_at(record.0).next(), Some(*record));
    }
    let owned = all
        .iter()
        .map(|(name, value)| (name.to_vec(), value.to_vec()));
    Records(owned.collect()).into_value()
}
