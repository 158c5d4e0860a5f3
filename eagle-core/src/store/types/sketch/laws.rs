//! The operations and the model with which filters and sketches are held to the laws of all types.

use proptest::prelude::*;

use super::SketchEdit;
use crate::store::tests::laws::{Subject, Transition};
use crate::store::tests::model::{Op, Value};
use crate::store::tests::plain::{PlainOp, PlainValue};
use crate::store::{StoreError, ValueType, View};

/// In tests a chunk has 64 bytes, and up to 32 are packed. The types share all code, so only the first one has all cases.
pub(super) const fn subject<const SUBTYPE: u8>() -> Subject {
    Subject {
        op: op::<SUBTYPE>,
        read: read::<SUBTYPE>,
        values: || {
            let mut values = vec![vec![write::<SUBTYPE>(200, 0, 70, &[192])]];
            if SUBTYPE == 2 {
                values.push(vec![write::<SUBTYPE>(16, 1, 3, &[8])]);
                values.push(vec![write::<SUBTYPE>(64 * 260, 0, 8, &[64 * 259])]);
            }
            values
        },
        changes: changes::<SUBTYPE>,
        grow: |view, key, number| {
            let edit = SketchEdit {
                replaces: false,
                len: 64 * 2048,
                runs: &[],
                words: &[(64 * number, 1)],
            };
            view.edit_sketch(0, key, ValueType::extended(SUBTYPE), &edit)
        },
    }
}

fn changes<const SUBTYPE: u8>() -> Vec<Transition> {
    let write = |len, at, run, words: &[u64]| vec![write::<SUBTYPE>(len, at, run, words)];
    let chunked = || write(200, 0, 70, &[192]);
    let mut changes = vec![(write(16, 1, 3, &[8]), write(136, 60, 8, &[128]))];
    if SUBTYPE == 2 {
        changes.extend([
            (vec![], write(16, 1, 3, &[8])),
            // No other store flushes the middle lines of this directory.
            (vec![], write(64 * 32, 0, 8, &[])),
            (chunked(), write(200, 0, 0, &[8, 72, 136])),
            (chunked(), write(200, 10, 60, &[])),
            (chunked(), write(400, 0, 0, &[392])),
            (chunked(), write(72, 0, 0, &[])),
        ]);
    }
    changes
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Array<const SUBTYPE: u8>(Vec<u8>);

impl<const SUBTYPE: u8> PlainValue for Array<SUBTYPE> {
    fn len(&self) -> u64 {
        self.0.len() as u64
    }
}

#[derive(Debug)]
struct Write<const SUBTYPE: u8> {
    replaces: bool,
    len: u64,
    run: (u64, Vec<u8>),
    words: Vec<(u64, u64)>,
}

impl<const SUBTYPE: u8> PlainOp for Write<SUBTYPE> {
    type Value = Array<SUBTYPE>;

    fn replaces(&self) -> bool {
        self.replaces
    }

    fn run(&self, view: &mut View<'_>, db: u8, key: &[u8]) -> Result<(), StoreError> {
        let edit = SketchEdit {
            replaces: self.replaces,
            len: self.len,
            runs: &[(self.run.0, &self.run.1)],
            words: &self.words,
        };
        view.edit_sketch(db, key, ValueType::extended(SUBTYPE), &edit)
    }

    fn apply(&self, old: Option<Self::Value>) -> Option<Self::Value> {
        let Array(mut bytes) = old.unwrap_or_default();
        bytes.resize(self.len as usize, 0);
        bytes[self.run.0 as usize..][..self.run.1.len()].copy_from_slice(&self.run.1);
        for (at, word) in &self.words {
            bytes[*at as usize..][..8].copy_from_slice(&word.to_le_bytes());
        }
        Some(Array(bytes))
    }
}

fn write<const SUBTYPE: u8>(len: u64, at: u64, run: usize, words: &[u64]) -> Op {
    let write = Write::<SUBTYPE> {
        replaces: false,
        len,
        run: (at, vec![at as u8 + 1; run]),
        words: words.iter().map(|at| (*at, !at)).collect(),
    };
    write.on(0, 1)
}

fn op<const SUBTYPE: u8>(db: u8, key: u8) -> BoxedStrategy<Op> {
    let words = prop::collection::vec((any::<u64>(), 0..3u64), 0..4);
    let len = prop_oneof![Just(30u64), 1..5u64, 1..40u64];
    (
        prop::bool::weighted(0.1),
        len,
        any::<u64>(),
        0..150u64,
        0..3u8,
        words,
    )
        .prop_map(move |(replaces, len, at, run, byte, words)| {
            let at = at % (8 * len);
            let write = Write::<SUBTYPE> {
                replaces,
                len: 8 * len,
                run: (at, vec![byte; run.min(8 * len - at) as usize]),
                words: words
                    .iter()
                    .map(|(at, word)| (at % len * 8, *word))
                    .collect(),
            };
            write.on(db, key)
        })
        .boxed()
}

fn read<const SUBTYPE: u8>(view: &View<'_>, db: u8, key: &[u8]) -> Value {
    let sketch = view.sketch(db, key).unwrap().unwrap();
    let mut bytes = vec![1; sketch.bytes() as usize + 8];
    sketch.copy_to(0, &mut bytes);
    for (at, word) in (0..).step_by(8).zip(bytes.chunks(8)) {
        assert_eq!(sketch.word(at).to_le_bytes(), word);
    }
    assert_eq!(bytes.split_off(sketch.bytes() as usize), [0; 8]);
    Array::<SUBTYPE>(bytes).into_value()
}
