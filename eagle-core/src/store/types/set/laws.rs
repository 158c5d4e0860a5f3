//! The operations and the model with which sets are held to the laws of all types.

use std::collections::BTreeSet;

use proptest::prelude::*;

use crate::store::View;
use crate::store::tests::crash::{members, without};
use crate::store::tests::laws::Subject;
use crate::store::tests::model::{Op, Value, ttl};

pub(super) const SUBJECT: Subject = Subject {
    op,
    read,
    values: || {
        vec![
            vec![members(1, 0..3)],
            vec![members(1, 47..53)],
            vec![members(1, 30..70), without(1, 30..45)],
        ]
    },
    // An integer that is wider, one too many, a packed set that changes and outgrows its form, and more members of a table.
    changes: || {
        vec![
            (vec![members(1, 0..3)], vec![members(1, 40..41)]),
            (vec![members(1, 0..6)], vec![members(1, 6..7)]),
            (
                vec![members(1, 47..50)],
                vec![members(1, 50..52), without(1, 48..49)],
            ),
            (vec![members(1, 47..53)], vec![members(1, 52..56)]),
            (vec![members(1, 30..60)], vec![members(1, 55..64)]),
        ]
    },
    grow: |view, key, number| view.set_add(0, key, &[&number.to_le_bytes()]).map(drop),
};

fn op(db: u8, key: u8) -> BoxedStrategy<Op> {
    let members = || (20..70u8, 0..12u8).prop_map(|(first, count)| first..first + count);
    prop_oneof![
        8 => members().prop_map(move |members| Op::SetAdd { db, key, members }),
        6 => members().prop_map(move |members| Op::SetRemove { db, key, members }),
        1 => (members(), ttl()).prop_map(move |(members, ttl)| Op::SetSet { db, key, members, ttl }),
    ]
    .boxed()
}

fn read(view: &View<'_>, db: u8, key: &[u8]) -> Value {
    let set = view.set(db, key).unwrap().unwrap();
    let members: BTreeSet<_> = set.iter().map(|member| member.to_vec()).collect();
    assert_eq!(set.len(), members.len() as u64);
    assert!(members.iter().all(|member| set.contains(member)));
    Value::Set(members)
}
