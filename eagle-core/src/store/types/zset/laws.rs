//! The operations and the model with which sorted sets are held to the laws of all types.

use proptest::prelude::*;

use crate::store::AddRule;
use crate::store::tests::crash::zadd;
use crate::store::tests::laws::Subject;
use crate::store::tests::model::{Op, Value};
use crate::store::tests::zsets;

pub(super) const SUBJECT: Subject = Subject {
    op: |db, key| {
        zsets::op()
            .prop_map(move |op| Op::Zset { db, key, op })
            .boxed()
    },
    read: |view, db, key| Value::Zset(zsets::contents(view, db, key)),
    values: || {
        vec![
            vec![zadd(1, 0..3, 0)],
            vec![zadd(1, 0..130, 0), zadd(1, 3..9, 9)],
        ]
    },
    changes: || {
        vec![
            (vec![zadd(1, 0..3, 0)], vec![zadd(1, 2..5, 1)]),
            (vec![zadd(1, 0..6, 0)], vec![zadd(1, 6..7, 0)]),
            (vec![zadd(1, 0..70, 0)], vec![zadd(1, 5..8, 3)]),
        ]
    },
    grow: |view, key, number| {
        let (member, score) = (number.to_le_bytes(), (number * 37 % 1000) as f64);
        view.zset_add(0, key, &[(&member, score)], AddRule::default())
            .map(drop)
    },
};
