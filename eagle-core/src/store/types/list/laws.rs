//! The operations and the model with which lists are held to the laws of all types.

use proptest::prelude::*;

use crate::store::End::{Head, Tail};
use crate::store::tests::crash::{list, push};
use crate::store::tests::laws::Subject;
use crate::store::tests::lists::{ListStep, list_step};
use crate::store::tests::model::{Op, Value};

pub(super) const SUBJECT: Subject = Subject {
    op: |db, key| {
        list_step()
            .prop_map(move |step| Op::List { db, key, step })
            .boxed()
    },
    read: |view, db, key| {
        let list = view.list(db, key).unwrap().unwrap();
        Value::List(list.iter().map(<[u8]>::to_vec).collect())
    },
    values: || vec![vec![push(Tail, 10, 20)], large()],
    changes: || {
        vec![
            (vec![push(Tail, 10, 20)], vec![push(Head, 1, 20)]),
            (vec![push(Tail, 10, 20)], vec![push(Tail, 30, 100)]),
            (
                large(),
                vec![list(ListStep::Pop(Head, 5)), push(Tail, 2, 100)],
            ),
            // Chunks that are copied: to grow, to give back room after pops and after a trim, and to go into the tree.
            (vec![push(Tail, 8, 100)], vec![push(Tail, 1, 100)]),
            (
                vec![push(Tail, 40, 100)],
                vec![list(ListStep::Pop(Tail, 35))],
            ),
            (vec![push(Head, 40, 100)], vec![list(ListStep::Trim(0, 20))]),
            (
                vec![push(Tail, 20, 100), list(ListStep::Pop(Head, 8))],
                vec![push(Tail, 1, 8000)],
            ),
        ]
    },
    // Two such elements do not fit one chunk.
    grow: |view, key, _| view.list_push(0, key, &[&[1; 4200]], Tail).map(drop),
};

/// A list with chunks in its tree and at both ends.
fn large() -> Vec<Op> {
    vec![
        push(Tail, 200, 100),
        push(Tail, 200, 100),
        push(Head, 3, 100),
        list(ListStep::Set(20, vec![b'x'; 700])),
    ]
}
