//! The operations and the model with which strings are held to the laws of all types.

use proptest::prelude::*;

use crate::store::Ttl;
use crate::store::tests::crash::set;
use crate::store::tests::laws::Subject;
use crate::store::tests::model::{Op, Value, bytes, ttl};
use crate::store::tests::strings::{Part, part};

/// Chunks have 64 bytes in tests, and strings of 96 are large.
pub(super) const SUBJECT: Subject = Subject {
    op,
    read: |view, db, key| Value::Text(view.string(db, key).unwrap().unwrap().to_vec()),
    values: || vec![vec![set(1)], vec![number(5)], chunked()],
    changes: || {
        let long = Op::Set {
            db: 0,
            key: 1,
            value: vec![b'v'; 600],
            ttl: Ttl::Keep,
        };
        vec![
            (vec![number(5)], vec![long]),
            (vec![set(1)], vec![change(Part::Write(120, vec![9; 40]))]),
            (chunked(), vec![change(Part::Write(600, vec![5; 90]))]),
        ]
    },
    grow: |view, key, number| view.write_string(0, key, 64 * number, &[1; 64]).map(drop),
};

fn op(db: u8, key: u8) -> BoxedStrategy<Op> {
    prop_oneof![
        1 => (bytes(), ttl()).prop_map(move |(value, ttl)| Op::Set { db, key, value, ttl }),
        2 => any::<i64>().prop_map(move |value| Op::SetInt { db, key, value }),
        8 => part().prop_map(move |part| Op::Part { db, key, part }),
    ]
    .boxed()
}

fn number(value: i64) -> Op {
    Op::SetInt {
        db: 0,
        key: 1,
        value,
    }
}

fn change(part: Part) -> Op {
    Op::Part {
        db: 0,
        key: 1,
        part,
    }
}

/// A large string with a hole.
fn chunked() -> Vec<Op> {
    let parts = [
        Part::Write(0, vec![7; 300]),
        Part::Write(900, vec![8; 3]),
        Part::Append(vec![9; 84]),
    ];
    parts.map(change).into()
}
