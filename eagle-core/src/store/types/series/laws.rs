//! The operations and the model with which time series are held to the laws of all types.

use proptest::prelude::*;
use std::collections::BTreeMap;
use std::ops::Range;

use crate::store::tests::laws::Subject;
use crate::store::tests::model::Value;
use crate::store::tests::plain::{PlainOp, PlainValue};
use crate::store::{StoreError, View};

pub(super) const SUBJECT: Subject = Subject {
    op: |db, key| {
        (1..5u64, 0..3u64, any::<Option<u8>>())
            .prop_map(move |(first, count, byte)| Fill(first..first + count, byte).on(db, key))
            .boxed()
    },
    read,
    values: || vec![vec![Fill(1..70, Some(1)).on(0, 1)]],
    changes: || {
        vec![(
            vec![Fill(1..3, Some(1)).on(0, 1)],
            vec![Fill(2..3, Some(2)).on(0, 1)],
        )]
    },
    grow: |view, key, number| view.write_series(0, key, &[(number, Some(&[1; PIECE_BYTES]))]),
};

const ROOT: &[u8] = b"\x03\0\0\0tag";
const PIECE_BYTES: usize = 100;
const PATCHED: Range<usize> = 5..75;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Pieces(BTreeMap<u64, Vec<u8>>);

impl PlainValue for Pieces {
    fn len(&self) -> u64 {
        self.0.len() as u64
    }
}

/// Writes a byte over a part of each piece, or over all of a new one. Without a byte it removes the pieces.
#[derive(Debug)]
struct Fill(Range<u64>, Option<u8>);

impl PlainOp for Fill {
    type Value = Pieces;

    fn replaces(&self) -> bool {
        false
    }

    fn run(&self, view: &mut View<'_>, db: u8, key: &[u8]) -> Result<(), StoreError> {
        if view.series(db, key)?.is_none() {
            view.write_series(db, key, &[(0, Some(ROOT))])?;
        }
        let bytes = self.1.map(|byte| vec![byte; PIECE_BYTES]);
        for number in self.0.clone() {
            let (found, _) = view.series(db, key)?.unwrap().piece_up_to(number).unwrap();
            let is_last = view
                .series(db, key)?
                .unwrap()
                .piece_from(number + 1)
                .is_none();
            match &bytes {
                Some(bytes) if found == number && is_last => {
                    view.patch_series_end(db, key, |_, _| Some([(PATCHED.start, &bytes[PATCHED])]))?
                }
                Some(bytes) if found == number => {
                    view.patch_series(db, key, number, &[(PATCHED.start, &bytes[PATCHED])])?
                }
                _ => view.write_series(db, key, &[(number, bytes.as_deref())])?,
            }
        }
        Ok(())
    }

    fn apply(&self, old: Option<Pieces>) -> Option<Pieces> {
        let mut all = old.unwrap_or_else(|| Pieces([(0, ROOT.to_vec())].into()));
        for number in self.0.clone() {
            match self.1 {
                Some(byte) => {
                    all.0.entry(number).or_insert(vec![byte; PIECE_BYTES])[PATCHED].fill(byte)
                }
                None => drop(all.0.remove(&number)),
            }
        }
        Some(all)
    }
}

fn read(view: &View<'_>, db: u8, key: &[u8]) -> Value {
    let series = view.series(db, key).unwrap().unwrap();
    let all = std::iter::successors(series.piece_from(0), |(number, _)| {
        series.piece_from(number + 1)
    });
    assert_eq!(all.clone().last(), series.piece_up_to(u64::MAX));
    Pieces(
        all.map(|(number, piece)| (number, piece.to_vec()))
            .collect(),
    )
    .into_value()
}
