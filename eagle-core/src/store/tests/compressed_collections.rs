//! Tests of compressed collections, above all of hashes that change between a table and the flat form.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::super::{Access, Aim, Encoding, Keyspace, Ttl, View};
use super::Fixture;
use super::compression::{add_dictionary, walks};
use super::crash::{NOW_MS, crash_in_background};
use super::model::{Op, exec};

type Fields = Vec<(Vec<u8>, Vec<u8>)>;

const KEY: &[u8] = b"a";
/// Longer than a value of a packed hash.
const LONG: [u8; 70] = [b'v'; 70];

fn name(number: usize) -> Vec<u8> {
    format!("field {number}").into_bytes()
}

/// A table of about `len` fields, from which a third more have been removed.
fn with_table(it: &mut Fixture, len: usize) {
    it.keyspace.compress_collections(true);
    it.one(KEY, |view| {
        view.remove(0, KEY)?;
        view.hash_set(0, KEY, b"long", &LONG)?;
        for number in 0..len + len / 3 {
            view.hash_set(0, KEY, &name(number), number.to_string().as_bytes())?;
        }
        (0..len / 3).try_for_each(|number| view.hash_remove(0, KEY, &[&name(4 * number)]).map(drop))
    })
    .unwrap();
}

fn fields(view: &View<'_>) -> Fields {
    let hash = view.hash(0, KEY).unwrap().unwrap();
    assert_eq!(hash.encoding(), Encoding::Hashtable);
    Vec::from_iter(
        hash.iter()
            .map(|(name, value)| (name.to_vec(), value.to_vec())),
    )
}

fn recode(it: &mut Fixture, aim: Aim) {
    walks(&it.keyspace, &mut it.worker, aim, 1);
    assert_eq!(
        it.free().find(0, KEY).unwrap().is_apart(),
        aim == Aim::Expand
    );
}

#[test]
fn a_table_keeps_its_order_and_its_reported_size_in_both_forms() {
    let mut it = Fixture::new();
    for len in [0, 5, 12, 26, 27, 30, 53, 60, 100, 150, 200, 280] {
        with_table(&mut it, len);
        let before = fields(&it.free());
        recode(&mut it, Aim::Compress);
        let size = it.one(KEY, |view| view.plain_bytes(0, KEY, 5));
        assert_eq!(fields(&it.free()), before);
        recode(&mut it, Aim::Expand);
        assert_eq!(fields(&it.free()), before);
        assert_eq!(it.one(KEY, |view| view.plain_bytes(0, KEY, 5)), size);
        recode(&mut it, Aim::Compress);
        it.one(KEY, |view| view.hash_set(0, KEY, b"long", &LONG))
            .unwrap();
        assert!(it.free().find(0, KEY).unwrap().is_apart());
        assert_eq!(fields(&it.free()), before);
        it.check();
    }
}

#[test]
fn a_scan_meets_each_field_once_although_the_table_becomes_flat() {
    let mut it = Fixture::new();
    with_table(&mut it, 200);
    let (mut all, mut met, mut cursor) = (fields(&it.free()), Fields::new(), 0);
    for step in 0.. {
        if step == 2 {
            recode(&mut it, Aim::Compress);
        }
        let view = it.free();
        let hash = view.hash(0, KEY).unwrap().unwrap();
        cursor = hash.scan(cursor, 10, &mut |name, value| {
            met.push((name.to_vec(), value.to_vec()))
        });
        if cursor == 0 {
            assert!(step > 4, "{step}");
            break;
        }
    }
    all.sort();
    met.sort();
    assert_eq!(met, all);
}

#[test]
fn a_reader_without_a_lock_sees_all_fields_while_forms_and_dictionaries_change() {
    let (mut it, is_over) = (Fixture::new(), AtomicBool::new(false));
    with_table(&mut it, 40);
    let all = fields(&it.free());
    let keyspace = &it.keyspace;
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| {
            let mut worker = keyspace.worker();
            while !is_over.load(Relaxed) {
                let guard = keyspace.pin();
                let view = keyspace.view(&mut worker, &guard, Access::LockFree, 0);
                let hash = view.hash(0, KEY).unwrap().unwrap();
                // The compressor may run between finding the hash and reading it.
                std::thread::yield_now();
                assert!(
                    hash.iter()
                        .eq(all.iter().map(|(name, value)| (&name[..], &value[..])))
                );
                assert_eq!(hash.get(b"long"), Some(&LONG[..]));
            }
        });
        for round in (0..60).take_while(|_| !reader.is_finished()) {
            add_dictionary(keyspace, round);
            walks(keyspace, &mut it.worker, Aim::Compress, 1);
            walks(keyspace, &mut it.worker, Aim::Expand, 3);
        }
        is_over.store(true, Relaxed);
    });
}

#[test]
fn a_crash_at_any_point_of_compressing_and_expanding_changes_no_collection() {
    let hash = |key, fields| Op::HashSet {
        db: 0,
        key,
        fields,
        value: vec![b'v'; 20],
    };
    let set = Op::SetSet {
        db: 0,
        key: 3,
        members: 0..4,
        ttl: Ttl::At(5000),
    };
    let compress = |keyspace: &Keyspace, worker: &mut _| {
        keyspace.compress_collections(true);
        walks(keyspace, worker, Aim::Compress, 1);
        assert!(keyspace.compression_counts().collections >= 2);
    };
    let before = [hash(1, 0..5), hash(2, 0..9), set];
    crash_in_background(&before, |keyspace, worker| {
        compress(keyspace, worker);
        walks(keyspace, worker, Aim::Expand, 2);
        assert!(!keyspace.may_have_compressed());
    });
    // These writes store the values that the fields have.
    crash_in_background(&before, |keyspace, worker| {
        compress(keyspace, worker);
        exec(keyspace, worker, &[hash(1, 0..2), hash(2, 0..2)], NOW_MS).unwrap();
    });
}
