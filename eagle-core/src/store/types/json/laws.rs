//! The operations and the model with which JSON documents are held to the laws of all types.

use proptest::prelude::*;
use std::collections::BTreeMap;
use std::ops::Range;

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
            (vec![], vec![write(0..1, Some(10))]),
            (vec![write(0..1, Some(10))], vec![write(1..3, Some(100))]),
            (vec![write(0..3, Some(100))], vec![write(1..3, None)]),
            (vec![write(0..4, Some(100))], vec![write(2..3, None)]),
            (vec![write(0..60, Some(10))], vec![write(59..61, Some(90))]),
        ]
    },
    grow: |view, key, number| view.write_json(0, key, &[(number, Some(&[1; 100]))], false),
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Pieces(BTreeMap<u64, Vec<u8>>);

impl PlainValue for Pieces {
    fn len(&self) -> u64 {
        self.0.len() as u64
    }
}

#[derive(Debug)]
struct Write {
    pieces: BTreeMap<u64, Option<Vec<u8>>>,
    replaces: bool,
}

impl Write {
    fn new(mut pieces: BTreeMap<u64, Option<Vec<u8>>>, replaces: bool) -> Write {
        let root = vec![pieces.len() as u8; 3];
        pieces.entry(0).or_default().get_or_insert(root);
        Write { pieces, replaces }
    }
}

impl PlainOp for Write {
    type Value = Pieces;

    fn replaces(&self) -> bool {
        self.replaces
    }

    fn run(&self, view: &mut View<'_>, db: u8, key: &[u8]) -> Result<(), StoreError> {
        let pieces: Vec<_> = self
            .pieces
            .iter()
            .map(|(number, piece)| (*number, piece.as_deref()))
            .collect();
        view.write_json(db, key, &pieces, self.replaces)
    }

    fn apply(&self, old: Option<Pieces>) -> Option<Pieces> {
        let mut all = old.unwrap_or_default();
        for (number, piece) in &self.pieces {
            match piece {
                Some(piece) => all.0.insert(*number, piece.clone()),
                None => all.0.remove(number),
            };
        }
        Some(all)
    }
}

fn write(numbers: Range<u8>, bytes: Option<usize>) -> Op {
    let piece = |number: u8| (number.into(), bytes.map(|bytes| vec![number + 1; bytes]));
    Write::new(numbers.map(piece).collect(), false).on(0, 1)
}

fn op(db: u8, key: u8) -> BoxedStrategy<Op> {
    let piece = prop::option::of(prop::collection::vec(any::<u8>(), 1..100));
    (
        prop::collection::btree_map(0..6u64, piece, 0..5),
        prop::bool::weighted(0.1),
    )
        .prop_map(move |(pieces, replaces)| Write::new(pieces, replaces).on(db, key))
        .boxed()
}

fn read(view: &View<'_>, db: u8, key: &[u8]) -> Value {
    let json = view.json(db, key).unwrap().unwrap();
    let piece = |number| Some((number, json.piece(number)?.to_vec()));
    let all: BTreeMap<_, _> = (0..=json.last_number()).filter_map(piece).collect();
    assert_eq!(
        json.bytes(),
        all.values().map(|piece| piece.len() as u64).sum::<u64>()
    );
    assert_eq!(json.is_packed(), all.len() == 1);
    Pieces(all).into_value()
}
