//! The operations and the model with which hashes are held to the laws of all types.

use std::collections::BTreeMap;

use proptest::prelude::*;

use crate::store::View;
use crate::store::tests::crash::hash;
use crate::store::tests::crash_fields::expire;
use crate::store::tests::field_ops;
use crate::store::tests::laws::Subject;
use crate::store::tests::model::{Op, Value, bytes, ttl};

pub(super) const SUBJECT: Subject = Subject {
    op,
    read,
    values: || {
        vec![
            vec![hash(1, 0..3)],
            vec![hash(1, 0..40)],
            vec![hash(1, 0..4), expire(1, 1..3, Some(5000))],
            vec![
                hash(1, 0..30),
                expire(1, 3..20, Some(5000)),
                expire(1, 12..14, Some(7000)),
            ],
        ]
    },
    changes: || {
        vec![
            (vec![hash(1, 0..3)], vec![hash(1, 2..5)]),
            (vec![hash(1, 0..6)], vec![hash(1, 6..7)]),
            (vec![hash(1, 0..20)], vec![hash(1, 18..24)]),
        ]
    },
    grow: |view, key, number| {
        view.hash_set_many(0, key, &[(&number.to_le_bytes(), b"value")])
            .map(drop)
    },
};

fn op(db: u8, key: u8) -> BoxedStrategy<Op> {
    let fields = || (0..40u8, 0..12u8).prop_map(|(first, count)| first..first + count);
    prop_oneof![
        8 => (fields(), bytes()).prop_map(move |(fields, value)| Op::HashSet { db, key, fields, value }),
        6 => fields().prop_map(move |fields| Op::HashRemove { db, key, fields }),
        1 => (fields(), ttl()).prop_map(move |(fields, ttl)| Op::SetHash { db, key, fields, ttl }),
        16 => field_ops::op().prop_map(move |op| Op::Field { db, key, op }),
    ]
    .boxed()
}

fn read(view: &View<'_>, db: u8, key: &[u8]) -> Value {
    let hash = view.hash(db, key).unwrap().unwrap();
    let fields: BTreeMap<_, _> = hash
        .fields()
        .map(|field| (field.name.to_vec(), (field.value.to_vec(), field.ttl_at)))
        .collect();
    assert_eq!(hash.len(), fields.len() as u64);
    assert_eq!(hash.live_len(), hash.iter().count() as u64);
    for (name, value) in hash.iter() {
        assert_eq!(hash.get(name), Some(value));
        assert_eq!(hash.ttl_at(name), Some(fields[name].1));
    }
    Value::Hash(fields)
}
