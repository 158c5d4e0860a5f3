//! Tests of the compressed chunks of lists and streams.

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use std::sync::atomic::Ordering::Relaxed;

use super::super::End::{Head, Tail};
use super::super::types::chunked::Chunked;
use super::super::{Aim, AtOnce, Compressor, Keyspace, StreamId, View, Worker, key_slot};
use super::Fixture;
use super::compression::{add_dictionary, walks};
use super::crash::{NOW_MS, add, crash_from, crash_in_background, list, push, stream, zadd};
use super::lists::{ListStep, list_step};
use super::model::{Model, Op, exec, lower_thresholds};
use super::streams::{StreamOp, stream_op};
use super::zsets;

/// Its slot is among the last ones.
const KEY: &[u8] = b"a";

fn element(number: usize) -> Vec<u8> {
    format!("job {number:06} has the same words as all the others. ")
        .repeat(20)
        .into_bytes()
}

fn fixture() -> Fixture {
    let it = Fixture::new();
    it.keyspace.compress_at_once(AtOnce::Nothing);
    it.keyspace.compress_collections(true);
    it
}

/// Appends elements of 1,000 bytes: up to eight fill the chunk of a list, and four the node of a stream.
fn append(it: &mut Fixture, is_stream: bool, db: u8, numbers: std::ops::Range<usize>) {
    for number in numbers {
        let (id, element) = (StreamId::new(number as u64 + 1, 0), element(number));
        it.one(KEY, |view| match is_stream {
            true => view
                .edit_stream(db, KEY, true, |it| it.add(id, &[b"job", &element]))
                .map(drop),
            false => view.list_push(db, KEY, &[&element], Tail).map(drop),
        })
        .unwrap();
    }
}

/// A `c` for each compressed chunk, and a dot for each plain one.
fn forms(it: &mut Fixture) -> String {
    it.one(KEY, |view| {
        let reader = view.reader();
        let value = Chunked::of(
            &reader,
            &view.lookup(&reader, 0, key_slot(KEY), KEY).unwrap().blob,
        )
        .unwrap();
        let chunks = std::iter::successors(value.from(&reader, 0), |chunk| {
            value.from(&reader, chunk.last + 1)
        });
        chunks
            .map(|chunk| chunk.compressed.map_or('.', |_| 'c'))
            .collect()
    })
}

fn warm_walk(it: &mut Fixture, compressor: &mut Compressor) {
    while compressor
        .step(&it.keyspace, &mut it.worker, Aim::Compress, &|_| true)
        .is_none()
    {}
}

#[test]
fn the_ends_stay_plain_while_the_key_is_warm_and_the_reported_size_stays_the_same() {
    for (is_stream, warm) in [(false, "....ccc..."), (true, ".....cccccc.....")] {
        let mut it = fixture();
        append(&mut it, is_stream, 0, 0..64);
        add_dictionary(&it.keyspace, 0);
        let facts = |it: &mut Fixture| {
            (
                it.one(KEY, |view| view.plain_bytes(0, KEY, 5)),
                Model::of(&it.keyspace, &mut it.worker),
            )
        };
        let before = facts(&mut it);
        warm_walk(&mut it, &mut Compressor::default());
        assert_eq!(forms(&mut it), warm);
        for (aim, form) in [(Aim::Compress, "c"), (Aim::Expand, ".")] {
            walks(&it.keyspace, &mut it.worker, aim, 1);
            assert_eq!(forms(&mut it), form.repeat(warm.len()));
            assert!(facts(&mut it) == before);
            it.check();
        }
    }
}

#[test]
fn a_depth_compresses_only_the_inner_chunks_of_lists() {
    for (is_stream, expected) in [(false, "..cccccc.."), (true, "................")] {
        let mut it = fixture();
        it.keyspace.compress_collections(false);
        it.keyspace.compress_lists(2, true);
        append(&mut it, is_stream, 0, 0..64);
        walks(&it.keyspace, &mut it.worker, Aim::Compress, 1);
        assert_eq!(forms(&mut it), expected);
    }
}

#[test]
fn ends_that_are_read_often_are_expanded_and_stay_so() {
    for is_stream in [false, true] {
        let (mut it, mut compressor) = (fixture(), Compressor::default());
        append(&mut it, is_stream, 0, 0..400);
        walks(&it.keyspace, &mut it.worker, Aim::Compress, 1);
        let mut read_often = |read: fn(&View<'_>, bool) -> bool| {
            (0..1000).for_each(|_| assert!(it.one(KEY, |view| read(view, is_stream))));
            compressor.expand_hot(&it.keyspace, &mut it.worker, u64::MAX, 0);
            warm_walk(&mut it, &mut compressor);
            forms(&mut it)
        };
        // The length needs no chunk.
        let after_lengths = read_often(|view, is_stream| match is_stream {
            true => view.stream(0, KEY).unwrap().unwrap().len() == 400,
            false => view.list(0, KEY).unwrap().unwrap().len() == 400,
        });
        assert!(!after_lengths.contains('.'), "{after_lengths}");
        let found = read_often(|view, is_stream| match is_stream {
            true => view
                .stream(0, KEY)
                .unwrap()
                .unwrap()
                .last_entry_id()
                .is_some(),
            false => view.list(0, KEY).unwrap().unwrap().get(20).is_some(),
        });
        let inner = found.trim_matches('.');
        assert!(
            !inner.is_empty() && !inner.contains('.') && inner.len() < found.len() / 2,
            "{found}"
        );
    }
}

/// Runs a first walk, and begins the second, which is a proof. Returns a function that runs a step, and says whether the walk goes on.
fn begin_proof(it: &mut Fixture) -> impl FnMut(&mut Fixture) -> bool + use<> {
    let mut compressor = Compressor::default();
    let mut step = move |it: &mut Fixture| {
        compressor
            .step(&it.keyspace, &mut it.worker, Aim::Count, &|_| false)
            .is_none()
    };
    while step(it) {}
    assert!(step(it) && it.keyspace.compression.is_proving.load(Relaxed));
    step
}

#[test]
fn a_value_that_moves_behind_a_proof_keeps_its_dictionary() {
    for (is_stream, is_copied) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut it = fixture();
        it.one(b"b", |view| view.list_push(0, b"b", &[b"b"], Tail))
            .unwrap();
        append(&mut it, is_stream, 1, 0..40);
        add_dictionary(&it.keyspace, 0);
        walks(&it.keyspace, &mut it.worker, Aim::Compress, 1);
        let shift = |it: &mut Fixture, from, to| {
            it.run(|view| match is_copied {
                true => view
                    .copy(from, KEY, to, KEY)
                    .and(view.remove(from, KEY))
                    .map(drop),
                false => view.rename(from, KEY, to, KEY).map(drop),
            })
            .unwrap();
        };
        // This dictionary is unused, and is the reason for a proof.
        add_dictionary(&it.keyspace, 1);
        let mut step = begin_proof(&mut it);
        // After these steps, the proof has passed the first database.
        (0..33).for_each(|_| assert!(step(&mut it)));
        shift(&mut it, 1, 0);
        while step(&mut it) {}
        let counts = it.keyspace.compression_counts();
        assert_eq!(
            (counts.collections, counts.dictionaries),
            (0, 1),
            "missed, and kept"
        );
        it.check();
    }
}

#[test]
fn a_list_that_shifts_during_a_proof_keeps_its_dictionaries() {
    let mut has_skipped = false;
    for steps in 25..36 {
        let mut it = fixture();
        it.keyspace.settings().list_fill.store(1, Relaxed);
        append(&mut it, false, 0, 0..1500);
        // Only the last chunks use the dictionary.
        add_dictionary(&it.keyspace, 0);
        it.keyspace.compress_at_once(AtOnce::Shrinking);
        append(&mut it, false, 0, 1500..1503);
        add_dictionary(&it.keyspace, 1);
        let mut step = begin_proof(&mut it);
        let mut goes_on = (0..steps).all(|_| step(&mut it));
        it.one(KEY, |view| view.list_pop(0, KEY, 1499, Head))
            .unwrap();
        while goes_on {
            goes_on = step(&mut it);
        }
        let counts = it.keyspace.compression_counts();
        assert_eq!(counts.dictionaries, 1);
        has_skipped |= counts.collections == 0;
        it.check();
    }
    assert!(has_skipped);
}

#[test]
fn the_trash_needs_no_dictionary_but_keeps_the_layout() {
    for is_stream in [false, true] {
        let mut it = fixture();
        append(&mut it, is_stream, 0, 0..40);
        add_dictionary(&it.keyspace, 0);
        walks(&it.keyspace, &mut it.worker, Aim::Compress, 1);
        it.one(KEY, |view| view.remove(0, KEY)).unwrap();
        {
            let _reaper_is_held = Vec::from_iter(
                (0..super::super::root::TRASH_LISTS).map(|list| it.keyspace.lock_trash(list)),
            );
            walks(&it.keyspace, &mut it.worker, Aim::Expand, 3);
        }
        assert!(it.keyspace.has_trash() && it.keyspace.may_have_compressed());
        assert_eq!(it.keyspace.compression_counts().dictionaries, 0);
        assert_eq!(it.keyspace.check().faults, Vec::<String>::new());
        walks(&it.keyspace, &mut it.worker, Aim::Expand, 2);
        assert!(!it.keyspace.may_have_compressed());
    }
}

/// Compresses all values, however little they shrink. Later writes leave their values plain.
pub(super) fn compress_all(keyspace: &Keyspace, worker: &mut Worker) {
    keyspace.compress_collections(true);
    keyspace.compress_at_once(AtOnce::All);
    walks(keyspace, worker, Aim::Compress, 1);
    keyspace.compress_at_once(AtOnce::Nothing);
}

#[test]
fn commands_agree_with_the_model_while_forms_and_dictionaries_change() {
    let (mut it, mut model, mut runner) =
        (fixture(), Model::default(), TestRunner::deterministic());
    lower_thresholds(&it.keyspace);
    it.keyspace.settings().list_fill.store(6, Relaxed);
    let ops = proptest::prop_oneof![
        list_step().prop_map(list),
        stream_op().prop_map(|op| Op::Stream { db: 0, key: 2, op }),
        zsets::op().prop_map(|op| Op::Zset { db: 0, key: 3, op }),
    ];
    for number in 0..3000 {
        let op = ops.new_tree(&mut runner).unwrap().current();
        let done = exec(
            &it.keyspace,
            &mut it.worker,
            std::slice::from_ref(&op),
            NOW_MS,
        );
        assert_eq!(done, model.apply(&op, NOW_MS), "{op:?}");
        match number % 300 {
            0 => add_dictionary(&it.keyspace, (number / 300) as u8),
            150 => walks(&it.keyspace, &mut it.worker, Aim::Expand, 2),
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
fn a_crash_at_any_point_of_compressing_and_expanding_changes_no_chunk() {
    for before in [
        &[push(Tail, 200, 100), push(Head, 3, 100)][..],
        &[add(12, 30)],
        &[zadd(1, 0..20, 0)],
    ] {
        crash_in_background(before, |keyspace, worker| {
            compress_all(keyspace, worker);
            assert_eq!(keyspace.compression_counts().collections, 1);
            walks(keyspace, worker, Aim::Expand, 2);
            assert!(!keyspace.may_have_compressed());
        });
    }
}

#[test]
fn a_crash_in_a_change_of_a_compressed_chunk_leaves_the_value_before_or_after() {
    let long = [
        push(Tail, 200, 100),
        push(Head, 3, 100),
        list(ListStep::Pop(Head, 1)),
    ];
    for change in [
        push(Head, 1, 20),
        push(Tail, 1, 100),
        list(ListStep::Pop(Tail, 1)),
        list(ListStep::Pop(Head, 5)),
        list(ListStep::Trim(90, 50)),
        list(ListStep::Set(20, vec![b'x'; 70])),
    ] {
        crash_from(&long, compress_all, &[change]);
    }
    for change in [
        add(1, 30),
        stream(StreamOp::Delete { from: 2, count: 1 }),
        stream(StreamOp::TrimTo { len: 4 }),
    ] {
        crash_from(&[add(12, 30)], compress_all, &[change]);
    }
    crash_from(&[zadd(1, 0..20, 0)], compress_all, &[zadd(1, 18..23, 1)]);
}
