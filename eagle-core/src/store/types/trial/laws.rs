//! The operations and the model with which the trial type is held to the laws of all types.

use proptest::prelude::*;

use crate::store::tests::laws::Subject;
use crate::store::tests::model::{Op, Value};
use crate::store::tests::plain::{PlainOp, PlainValue};
use crate::store::{StoreError, Ttl, View};

pub(super) const SUBJECT: Subject = Subject {
    op,
    read,
    values: || vec![vec![push(1, 10)], vec![push(70, 100)]],
    changes: || {
        vec![
            (vec![], vec![push(1, 10)]),
            (vec![push(1, 10)], vec![push(2, 0)]),
            (vec![push(3, 100)], vec![push(2, 100)]),
            (vec![push(60, 10)], vec![push(1, 10)]),
        ]
    },
    grow: |view, key, _| view.trial_push(0, key, &[&[1; 100]]),
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Records(Vec<Vec<u8>>);

impl PlainValue for Records {
    fn len(&self) -> u64 {
        self.0.len() as u64
    }
}

/// Appends records to a value, or replaces the value with them.
#[derive(Debug)]
struct Write {
    records: Vec<Vec<u8>>,
    replaces: bool,
}

impl PlainOp for Write {
    type Value = Records;

    fn replaces(&self) -> bool {
        self.replaces
    }

    fn run(&self, view: &mut View<'_>, db: u8, key: &[u8]) -> Result<(), StoreError> {
        let records: Vec<&[u8]> = self.records.iter().map(Vec::as_slice).collect();
        match self.replaces {
            true => view.set_trial(db, key, &records, Ttl::Keep),
            false => view.trial_push(db, key, &records),
        }
    }

    fn apply(&self, old: Option<Records>) -> Option<Records> {
        Some(Records(
            [old.unwrap_or_default().0, self.records.clone()].concat(),
        ))
    }
}

fn push(count: u8, bytes: usize) -> Op {
    let records = (1..=count).map(|number| vec![number; bytes]).collect();
    Write {
        records,
        replaces: false,
    }
    .on(0, 1)
}

fn op(db: u8, key: u8) -> BoxedStrategy<Op> {
    let records = prop::collection::vec(prop::collection::vec(any::<u8>(), 0..100), 1..5);
    let write = (records, prop::bool::weighted(0.1));
    write
        .prop_map(move |(records, replaces)| Write { records, replaces }.on(db, key))
        .boxed()
}

fn read(view: &View<'_>, db: u8, key: &[u8]) -> Value {
    let from = |position| view.trial_records(db, key, position).unwrap().unwrap();
    let all: Vec<Vec<u8>> = from(0).map(<[u8]>::to_vec).collect();
    for position in 0..=all.len() {
        assert_eq!(
            from(position as u64).next(),
            all.get(position).map(Vec::as_slice)
        );
    }
    Records(all).into_value()
}
