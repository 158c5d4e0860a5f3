//! Tests of the compressed members of large hashes and sorted sets, and of the compressed chunks of strings.

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use super::super::{Aim, AtOnce, Compressor, Keyspace, Ttl, Worker};
use super::Fixture;
use super::compressed_chunks::compress_all;
use super::compression::{add_dictionary, walks};
use super::crash::{NOW_MS, crash_from, crash_in_background, zadd};
use super::crash_fields::expire;
use super::field_ops;
use super::model::{Model, Op, exec, key_name, lower_thresholds};
use super::strings::{self, Part};
use super::zsets::ZsetOp;

/// Twelve such values are too many bytes for a flat hash.
fn hset(key: u8, fields: Range<u8>, salt: u8) -> Op {
    let value = format!("job {salt:03} has the same words as all the others. ")
        .repeat(32)
        .into_bytes();
    Op::HashSet {
        db: 0,
        key,
        fields,
        value,
    }
}

fn hdel(key: u8, fields: Range<u8>) -> Op {
    Op::HashRemove { db: 0, key, fields }
}

fn zset(key: u8, op: ZsetOp) -> Op {
    Op::Zset { db: 0, key, op }
}

fn part(key: u8, part: Part) -> Op {
    Op::Part { db: 0, key, part }
}

/// A hash, a hash whose fields expire, a sorted set and a string, each at key 1. Chunks of strings have 64 bytes here.
fn values() -> [Vec<Op>; 4] {
    [
        vec![hset(1, 0..12, 0)],
        vec![hset(1, 0..8, 0), expire(1, 2..5, Some(5000))],
        vec![zadd(1, 195..214, 0)],
        vec![
            part(1, Part::Append(vec![b'v'; 200])),
            part(1, Part::Write(400, vec![b'w'; 100])),
        ],
    ]
}

fn fixture(ops: &[Op]) -> Fixture {
    let mut it = Fixture::new();
    lower_thresholds(&it.keyspace);
    it.keyspace.compress_at_once(AtOnce::Nothing);
    exec(&it.keyspace, &mut it.worker, ops, NOW_MS).unwrap();
    it
}

fn compress_members(keyspace: &Keyspace, worker: &mut Worker) {
    compress_all(keyspace, worker);
    let counts = keyspace.compression_counts();
    assert!(keyspace.may_have_compressed_members() && counts.strings + counts.collections == 1);
}

#[test]
fn values_shrink_but_their_content_and_their_reported_size_stay_the_same() {
    for ops in values() {
        let (mut it, key) = (fixture(&ops), key_name(1));
        let facts = |it: &mut Fixture| {
            (
                it.one(&key, |view| view.plain_bytes(0, &key, usize::MAX)),
                Model::of(&it.keyspace, &mut it.worker),
            )
        };
        let stored = |it: &mut Fixture| {
            it.one(&key, |view| view.value_bytes(0, &key, usize::MAX))
                .unwrap()
        };
        let (before, plain_bytes) = (facts(&mut it), stored(&mut it));
        // From now on, the reported size is an estimate that does not depend on the form.
        add_dictionary(&it.keyspace, 0);
        let estimated = facts(&mut it);
        compress_members(&it.keyspace, &mut it.worker);
        assert!(stored(&mut it) < plain_bytes * 3 / 4, "{ops:?}");
        assert_eq!(facts(&mut it), estimated);
        it.check();
        walks(&it.keyspace, &mut it.worker, Aim::Expand, 3);
        assert!(!it.keyspace.may_have_compressed() && facts(&mut it) == before);
        it.check();
    }
}

#[test]
fn a_value_that_moves_behind_a_proof_keeps_its_dictionary() {
    for (ops, is_copied) in values()
        .into_iter()
        .take(3)
        .flat_map(|ops| [(ops.clone(), false), (ops, true)])
    {
        // A step of the walk ends at each visit, so the move is tried after each step.
        for steps in 0..80 {
            let mut it = fixture(&ops);
            let run = |it: &mut Fixture, ops: &[Op]| {
                exec(&it.keyspace, &mut it.worker, ops, NOW_MS).unwrap()
            };
            let shift = |from, to| match is_copied {
                true => vec![
                    Op::Copy {
                        from: (from, 1),
                        to: (to, 1),
                    },
                    Op::Remove { db: from, key: 1 },
                ],
                false => vec![Op::Rename {
                    from: (from, 1),
                    to: (to, 1),
                }],
            };
            add_dictionary(&it.keyspace, 0);
            compress_members(&it.keyspace, &mut it.worker);
            run(&mut it, &shift(0, 1));
            // This dictionary is unused, and is the reason for a proof.
            add_dictionary(&it.keyspace, 1);
            let mut compressor = Compressor::default();
            let mut step = |it: &mut Fixture| {
                compressor
                    .step(&it.keyspace, &mut it.worker, Aim::Count, &|_| false)
                    .is_none()
            };
            while step(&mut it) {}
            assert!(step(&mut it) && it.keyspace.compression.is_proving.load(Relaxed));
            let goes_on = (0..steps).all(|_| step(&mut it));
            run(&mut it, &shift(1, 0));
            while goes_on && step(&mut it) {}
            it.check();
        }
    }
}

#[test]
fn commands_agree_with_the_model_while_forms_and_dictionaries_change() {
    let (mut it, mut model, mut runner) =
        (fixture(&[]), Model::default(), TestRunner::deterministic());
    let fields = || (0..40u8, 1..25u8).prop_map(|(first, count)| first..first + count);
    let members = || fields().prop_map(|range| 190 + range.start..190 + range.end);
    let ops = prop_oneof![
        4 => (1..3u8, fields(), any::<u8>()).prop_map(|(key, fields, salt)| hset(key, fields, salt)),
        2 => (1..3u8, fields()).prop_map(|(key, fields)| hdel(key, fields)),
        2 => field_ops::op().prop_map(|op| Op::Field { db: 0, key: 2, op }),
        4 => (members(), any::<u8>()).prop_map(|(members, salt)| zset(3, ZsetOp::Add { members, salt })),
        1 => members().prop_map(|members| zset(3, ZsetOp::Remove { members })),
        1 => fields().prop_map(|ranks| zset(3, ZsetOp::RemoveRanks { ranks })),
        1 => members().prop_map(|members| zset(3, ZsetOp::Put { members, ttl: Ttl::Clear })),
        3 => strings::part().prop_map(|change| part(4, change)),
        1 => (0..1200u16, 1..400usize).prop_map(|(at, len)| part(4, Part::Write(at, vec![b'v'; len]))),
        1 => (1..5u8).prop_map(|key| Op::Copy { from: (0, key), to: (1, key) }),
        1 => (0..2u8, 1..5u8).prop_map(|(db, key)| Op::Remove { db, key }),
    ];
    for number in 0..1500 {
        let op = ops.new_tree(&mut runner).unwrap().current();
        let done = exec(
            &it.keyspace,
            &mut it.worker,
            std::slice::from_ref(&op),
            NOW_MS,
        );
        assert_eq!(done, model.apply(&op, NOW_MS), "{op:?}");
        match number % 150 {
            0 => add_dictionary(&it.keyspace, (number / 150) as u8),
            75 => walks(&it.keyspace, &mut it.worker, Aim::Expand, 2),
            turn if turn % 5 == 1 => compress_all(&it.keyspace, &mut it.worker),
            turn if turn % 20 == 3 => it.keyspace.compress_at_once(AtOnce::All),
            _ => {}
        }
        if number % 10 == 0 {
            assert!(
                Model::of(&it.keyspace, &mut it.worker) == model,
                "{number}: {op:?}"
            );
            it.check();
        }
    }
}

#[test]
fn a_crash_at_any_point_of_compressing_and_expanding_changes_no_value() {
    for before in values() {
        crash_in_background(&before, |keyspace, worker| {
            compress_members(keyspace, worker);
            walks(keyspace, worker, Aim::Expand, 3);
            assert!(!keyspace.may_have_compressed());
        });
    }
}

#[test]
fn a_crash_in_a_change_of_a_compressed_value_leaves_it_as_before_or_after() {
    let copy = || Op::Copy {
        from: (0, 1),
        to: (0, 2),
    };
    let changes = [
        vec![
            hset(1, 11..13, 1),
            hdel(1, 3..5),
            expire(1, 3..4, Some(5000)),
            copy(),
        ],
        vec![expire(1, 1..3, Some(6000)), expire(1, 2..3, None), copy()],
        vec![
            zadd(1, 212..216, 1),
            zset(1, ZsetOp::RemoveRanks { ranks: 2..5 }),
            copy(),
        ],
        vec![
            part(1, Part::Write(60, vec![b'x'; 10])),
            part(1, Part::Append(vec![b'a'; 90])),
            copy(),
        ],
    ];
    for (before, changes) in values().into_iter().zip(changes) {
        for change in changes {
            crash_from(&before, compress_members, &[change]);
        }
    }
}
