//! The laws that hold for every type. Each test here runs for every entry of the table of types, with the [`Subject`]
//! that the entry must supply. [`mutation`](super::mutation) leaves out each flush of the same values and changes, and
//! the random tests of the whole keyspace draw on the same operations.

use std::sync::Arc;

use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};

use super::crash::{NOW_MS, crash, crash_in_background, hash, set};
use super::defrag_inside::move_all;
use super::model::{Model, Op, Value, exec, key_name, lower_thresholds};
use super::model_steps::{agrees, step};
use super::snapshot::Collector;
use super::{Fixture, paged};
use crate::pmem::Offset;
use crate::store::types::{TABLE, Type};
use crate::store::{DefragCursor, Need, StoreError, View, key_slot};

/// What a type supplies for the laws. The commands of `values` and `changes` work on key 1 of database 0.
pub(in crate::store) struct Subject {
    /// Any operation of the type on a database and key.
    pub(in crate::store) op: fn(u8, u8) -> BoxedStrategy<Op>,
    /// Reads a value in all the ways that the type has, which must agree.
    pub(in crate::store) read: fn(&View<'_>, u8, &[u8]) -> Value,
    /// The commands that make a value, for each form that the type has.
    pub(in crate::store) values: fn() -> Vec<Vec<Op>>,
    /// Changes in each form and between forms.
    pub(in crate::store) changes: fn() -> Vec<Transition>,
    /// Adds about one block to the value at a key of database 0. The number counts the calls from zero.
    pub(in crate::store) grow: fn(&mut View<'_>, &[u8], u64) -> Result<(), StoreError>,
}

/// Commands that prepare a value, and one transaction that changes it.
pub(in crate::store) type Transition = (Vec<Op>, Vec<Op>);

/// The calls of [`Subject::grow`] that make a large value.
const GROWTH: u64 = 2000;

/// The most blocks that one step in the background may free or look at: a full segment of a table, and some more.
const STEP_BLOCKS_MAX: u64 = 600;

const REMOVE: Op = Op::Remove { db: 0, key: 1 };

/// The entries of the table. The output of a test that fails ends with the name of the type.
fn types() -> impl Iterator<Item = &'static Type> {
    TABLE
        .iter()
        .inspect(|entry| println!("type {}", entry.name))
}

fn rename(from: (u8, u8), to: (u8, u8)) -> Op {
    Op::Rename { from, to }
}

fn copy(from: (u8, u8), to: (u8, u8)) -> Op {
    Op::Copy { from, to }
}

/// A keyspace together with its model.
struct Modelled {
    store: Fixture,
    model: Model,
}

impl Modelled {
    fn after(ops: &[Op]) -> Modelled {
        let mut both = Modelled::on(Fixture::new());
        both.run(ops);
        both
    }

    fn on(store: Fixture) -> Modelled {
        lower_thresholds(&store.keyspace);
        Modelled {
            store,
            model: Model::default(),
        }
    }

    /// Runs each command on both; it must succeed or fail alike.
    fn run(&mut self, ops: &[Op]) {
        let Fixture {
            keyspace, worker, ..
        } = &mut self.store;
        for op in ops {
            let result = exec(keyspace, worker, std::slice::from_ref(op), NOW_MS);
            assert_eq!(result, self.model.apply(op, NOW_MS), "{op:?}");
        }
    }

    fn move_all(&mut self) {
        move_all(&self.store.keyspace, &mut self.store.worker);
    }

    /// Checks the pool with its trash, compares it with the model, frees the trash and checks again.
    fn verify(&mut self) {
        assert_eq!(self.store.keyspace.check().faults, Vec::<String>::new());
        assert_eq!(
            Model::of(&self.store.keyspace, &mut self.store.worker),
            self.model
        );
        self.store.check();
    }
}

/// A keyspace with a large value of a type at key 1, and the bytes that were in use without the value.
fn grown(entry: &Type) -> (Fixture, u64) {
    let (mut store, key) = (Fixture::new(), key_name(1));
    store.keyspace.prepare(0).unwrap();
    let empty = store.keyspace.check().bytes;
    for number in 0..GROWTH {
        store
            .one(&key, |view| (entry.laws.grow)(view, &key, number))
            .unwrap();
    }
    store.check();
    let blocks = store.keyspace.check().blocks;
    assert!(
        blocks > 3 * STEP_BLOCKS_MAX,
        "a large value has only {blocks} blocks"
    );
    (store, empty)
}

#[test]
fn a_type_agrees_with_its_model() {
    for entry in types() {
        let place = || (0..2u8, prop_oneof![4 => Just(1u8), 1 => Just(101u8)]);
        let own = entry.laws.op;
        let op = prop_oneof![
            40 => place().prop_flat_map(move |(db, key)| own(db, key)),
            1 => place().prop_map(|(db, key)| Op::Remove { db, key }),
            2 => (place(), prop::option::of(1000..1500u64)).prop_map(|((db, key), at_ms)| Op::SetTtl { db, key, at_ms }),
            1 => (place(), place()).prop_map(|(from, to)| rename(from, to)),
            1 => (place(), place()).prop_map(|(from, to)| copy(from, to)),
        ];
        let config = ProptestConfig {
            cases: 12,
            max_shrink_iters: 200,
            failure_persistence: None,
            ..ProptestConfig::default()
        };
        let mut runner =
            TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
        let steps = prop::collection::vec(step(op.boxed()), 20..100);
        runner.run(&steps, agrees).unwrap();
    }
}

#[test]
fn a_value_has_its_type_and_length_and_is_taken_for_no_other() {
    for entry in types() {
        for value in (entry.laws.values)() {
            let (mut both, key) = (Modelled::after(&value), key_name(1));
            let len = both.model.databases[&(0, key.clone())].0.len();
            both.store.one(&key, |view| {
                assert_eq!(view.find(0, &key).unwrap().value_type(), entry.id);
                assert_eq!(view.value_len(0, &key), Some(len));
            });
            both.run(&[copy((0, 1), (0, 2))]);
            for other in TABLE.iter().filter(|other| other.id != entry.id) {
                for (_, ops) in (other.laws.changes)() {
                    both.run(&ops);
                    both.run(&[copy((0, 2), (0, 1))]);
                }
            }
            both.verify();
        }
    }
}

#[test]
fn a_crash_leaves_a_change_whole_or_undone() {
    for entry in types() {
        for (prepare, ops) in (entry.laws.changes)() {
            crash(&prepare, &ops);
        }
    }
}

#[test]
fn a_crash_leaves_a_copy_and_a_renaming_whole_or_undone() {
    for entry in types() {
        for value in (entry.laws.values)() {
            // The renaming replaces a large value, and goes to another slot.
            let prepare = [value, vec![hash(101, 0..10)]].concat();
            crash(&prepare, &[copy((0, 1), (1, 1)), rename((0, 1), (0, 101))]);
        }
    }
}

#[test]
fn a_crash_amid_discarding_or_defragmentation_does_no_harm() {
    for entry in types() {
        for value in (entry.laws.values)() {
            crash_in_background(&value, |keyspace, worker| {
                move_all(keyspace, worker);
            });
            let is_apart = Modelled::after(&value)
                .store
                .free()
                .is_bulky(0, &key_name(1));
            if is_apart {
                crash(&value, &[REMOVE]);
                crash_in_background(&[value, vec![REMOVE]].concat(), |keyspace, worker| {
                    while keyspace.reap_step(worker, 1) {}
                });
            }
        }
    }
}

#[test]
fn a_snapshot_has_a_value_as_it_was_at_the_cut() {
    for entry in types() {
        let replaced = (entry.laws.values)()
            .into_iter()
            .map(|value| (value, vec![set(1)]));
        for (prepare, ops) in (entry.laws.changes)().into_iter().chain(replaced) {
            // The change comes before the walk has met the key, and after it has taken a piece of a large one.
            for steps_before in [0, 1] {
                let Modelled { mut store, model } = Modelled::after(&prepare);
                let Fixture {
                    keyspace, worker, ..
                } = &mut store;
                let (sink, slots) = (Arc::new(Collector::default()), [key_slot(&key_name(1))]);
                let mut snapshot = keyspace.begin_snapshot_of(&slots, sink.clone()).unwrap();
                for _ in 0..steps_before {
                    snapshot.step(1);
                }
                move_all(keyspace, worker);
                exec(keyspace, worker, &ops, NOW_MS).unwrap();
                while keyspace.reap_step(worker, 1000) {}
                while snapshot.step(1) {}
                assert_eq!(*sink.0.lock(), model.databases, "{ops:?}");
            }
        }
    }
}

#[test]
fn copies_and_renamed_values_are_equal_and_independent() {
    for entry in types() {
        let removed = (entry.laws.values)()
            .into_iter()
            .map(|value| (value, vec![REMOVE]));
        for (prepare, ops) in (entry.laws.changes)().into_iter().chain(removed) {
            let mut both = Modelled::after(&prepare);
            both.run(&[
                Op::SetTtl {
                    db: 0,
                    key: 1,
                    at_ms: Some(9000),
                },
                copy((0, 1), (0, 2)),
                // Through another slot and another database, and back.
                rename((0, 1), (0, 101)),
                rename((0, 101), (1, 101)),
                copy((1, 101), (0, 1)),
            ]);
            both.run(&ops);
            both.run(&[copy((0, 1), (0, 3)), rename((1, 101), (0, 1))]);
            both.run(&ops);
            both.verify();
        }
    }
}

/// Asserts that a defragmentation moves every block that lies in a slab, in bounded steps.
fn assert_all_moved(store: &mut Fixture) {
    const SLAB_BLOCK_BYTES_MAX: usize = 32 << 10;
    let (_, before) = store.keyspace.check_blocks();
    let mut next = Some(DefragCursor::of_everything());
    while let Some(cursor) = next {
        let moved;
        (moved, next) = store.keyspace.defrag_step(&mut store.worker, cursor, 1);
        assert!(moved.hits + moved.misses <= STEP_BLOCKS_MAX, "{moved:?}");
    }
    let (report, after) = store.keyspace.check_blocks();
    assert_eq!(report.faults, Vec::<String>::new());
    // The fixture's pin keeps the freed blocks from being used again.
    let sizes = before
        .intersection(&after)
        .map(|at| store.keyspace.pool().usable_size(Offset::from_raw(*at)));
    let left: Vec<usize> = sizes
        .filter(|bytes| *bytes <= SLAB_BLOCK_BYTES_MAX)
        .collect();
    assert!(
        left.is_empty(),
        "blocks of these sizes were not moved: {left:?}"
    );
}

#[test]
fn defragmentation_moves_every_block_and_changes_no_value() {
    for entry in types() {
        for value in (entry.laws.values)() {
            let mut both = Modelled::after(&value);
            both.verify();
            assert_all_moved(&mut both.store);
            both.verify();
        }
        let (mut store, _) = grown(entry);
        let before = Model::of(&store.keyspace, &mut store.worker);
        assert_all_moved(&mut store);
        assert!(Model::of(&store.keyspace, &mut store.worker) == before);
    }
}

#[test]
fn discarding_gives_back_every_byte_in_bounded_steps() {
    for entry in types() {
        for value in (entry.laws.values)() {
            for removal in [
                REMOVE,
                Op::FlushSlot { db: 0, key: 1 },
                Op::FlushDb { db: 0 },
            ] {
                let mut both = Modelled::after(&value);
                both.run(&[removal]);
                both.verify();
                // Only the root array is left, and perhaps its index of expiring fields.
                let blocks = both.store.keyspace.check().blocks;
                assert!(blocks <= 2, "{blocks} blocks are left of {value:?}");
            }
        }
        let ((mut store, empty), key) = (grown(entry), key_name(1));
        let mut before = store.keyspace.check();
        assert_eq!(store.one(&key, |view| view.remove(0, &key)), Ok(true));
        while store.keyspace.has_trash() {
            store.keyspace.reap_step(&mut store.worker, 100);
            let after = store.keyspace.check();
            assert_eq!(after.faults, Vec::<String>::new());
            assert!(
                before.blocks - after.blocks <= STEP_BLOCKS_MAX,
                "{before:?} to {after:?}"
            );
            before = after;
        }
        assert_eq!(store.keyspace.usage().used, empty);
    }
}

#[test]
fn the_size_of_a_large_value_is_about_what_it_takes() {
    for entry in types() {
        let ((mut store, empty), key) = (grown(entry), key_name(1));
        let taken = store.keyspace.check().bytes - empty;
        let told = store
            .one(&key, |view| view.value_bytes(0, &key, usize::MAX))
            .unwrap();
        assert!(
            told.abs_diff(taken) <= taken / 4,
            "{told} bytes told, {taken} taken"
        );
    }
}

#[test]
fn values_on_the_disk_are_read_changed_moved_and_freed() {
    let Some((store, _folder)) = paged::filled() else {
        return;
    };
    let mut both = Modelled::on(store);
    both.model = Model::of(&both.store.keyspace, &mut both.store.worker);
    // Each value waits at a key of its own in database 0, so that one sweep sends all of them to the disk.
    let unchanged = |value| (value, Vec::new());
    let cases = TABLE.iter().flat_map(|entry| {
        let values = (entry.laws.values)().into_iter().map(unchanged);
        values.chain((entry.laws.changes)().pop())
    });
    let cases: Vec<(u8, Transition)> = (2..=u8::MAX).zip(cases).collect();
    for (key, (prepare, _)) in &cases {
        both.run(prepare);
        both.run(&[rename((0, 1), (0, *key))]);
    }
    paged::sweep_to(&both.store, 0);
    let need = Need {
        reads: true,
        changes: true,
        member: None,
    };
    for (key, (_, ops)) in &cases {
        let rounds = paged::rounds(&both.store, &key_name(*key), &need);
        assert!(rounds < 10, "the search for missing pages does not end");
        both.run(&[rename((0, *key), (0, 1))]);
        both.run(ops);
        both.run(&[copy((0, 1), (0, *key)), rename((0, 1), (1, *key))]);
    }
    paged::sweep_to(&both.store, 0);
    both.move_all();
    both.run(&[Op::FlushDb { db: 1 }]);
    paged::sweep_to(&both.store, 0);
    both.store.check();
    both.verify();
    assert!(both.store.keyspace.paging_counts().dropped > 0);
}
