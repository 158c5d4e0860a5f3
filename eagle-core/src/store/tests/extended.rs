//! What all extended types share: their bytes, the layout version, and the refusal of a pool with an unknown type.

use super::Fixture;
use super::mutation::quietly;
use crate::store::blocks::Blob;
use crate::store::dash::Words;
use crate::store::{Encoding, Keyspace, Kind, OpenError, PoolOptions, Ttl, ValueType, root};

const SUBTYPE: u8 = 63;

fn word(store: &Fixture, at: u64) -> u64 {
    store.keyspace.reader(&store.guard).load(at)
}

fn version(store: &Fixture) -> u64 {
    word(store, store.keyspace.root())
}

fn push(store: &mut Fixture, key: &[u8], records: &[&[u8]]) {
    store
        .one(key, |view| view.trial_push(0, key, records))
        .unwrap();
}

fn blob(store: &mut Fixture, key: &[u8]) -> Blob {
    store.one(key, |view| {
        view.lookup(&view.reader(), 0, view.slot_of(key), key)
            .unwrap()
            .blob
    })
}

#[test]
fn the_seven_kinds_are_types_with_the_same_names() {
    for (kind, value_type) in Kind::ALL.into_iter().zip(ValueType::all()) {
        assert_eq!(ValueType::from(kind), value_type);
        assert_eq!(
            (value_type.kind(), value_type.name()),
            (Some(kind), kind.name())
        );
    }
}

#[test]
fn an_extended_value_has_no_kind() {
    let mut store = Fixture::new();
    push(&mut store, b"key", &[b"record"]);
    let view = store.free();
    let entry = view.find(0, b"key").unwrap();
    assert_eq!(
        (entry.value_type().kind(), entry.value_type().name()),
        (None, "trialtype")
    );
    assert_eq!(entry.encoding(), Encoding::Raw);
    assert_eq!(quietly(|| entry.kind()), None);
}

#[test]
fn the_layout_version_rises_with_the_first_value_that_needs_it_and_never_falls() {
    let array = |store: &mut Fixture| {
        let made = store.one(b"array", |view| {
            view.set_array(0, b"array", &[(0, b"v")], 0, Ttl::Clear)
        });
        made.unwrap();
    };
    let mut store = Fixture::new();
    assert_eq!(version(&store), 4);
    array(&mut store);
    assert_eq!(version(&store), 5);
    let root = store.keyspace.root();
    assert!(
        (3072..4096)
            .step_by(8)
            .all(|at| word(&store, root + at) == 0)
    );
    push(&mut store, b"key", &[b"record"]);
    assert_eq!(version(&store), 6);
    array(&mut store);
    assert_eq!(version(&store), 6);
}

#[test]
fn the_bytes_of_extended_values_are_pinned() {
    let mut store = Fixture::new();
    push(&mut store, b"packed", &[b"record"]);
    push(&mut store, b"apart", &[b"one", b"two"]);
    let (packed, apart) = (blob(&mut store, b"packed"), blob(&mut store, b"apart"));
    let reader = store.keyspace.reader(&store.guard);
    let kind_and_encoding = |blob: &Blob| {
        (
            reader.load(blob.at()) >> 24 & 7,
            reader.load(blob.at()) >> 27 & 7,
        )
    };
    assert_eq!(kind_and_encoding(&packed), (7, 3));
    assert_eq!(packed.value(&reader), b"\x3frecord");
    assert_eq!(kind_and_encoding(&apart), (7, 6));
    let header = apart.value_word(&reader);
    assert_eq!(
        apart.value(&reader),
        [&[SUBTYPE][..], &header.to_le_bytes()].concat()
    );
    assert_eq!(reader.load(header + 24), 0x3f05);
    let name_at = store.keyspace.root() + 3072 + 16 * u64::from(SUBTYPE);
    let name = [reader.load(name_at), reader.load(name_at + 8)].map(u64::to_le_bytes);
    assert_eq!(name.as_flattened(), b"trialtype\0\0\0\0\0\0\0");
}

#[test]
fn the_checker_reports_a_type_that_the_pool_does_not_name_and_a_wrong_mark() {
    let mut store = Fixture::new();
    push(&mut store, b"key", &[b"one", b"two"]);
    let blob = blob(&mut store, b"key");
    let (reader, root) = (store.keyspace.reader(&store.guard), store.keyspace.root());
    for (at, damaged, fault) in [
        (root, 5, "needs layout version 6"),
        (
            root::subtype_at(root, SUBTYPE),
            0,
            "which the pool does not name",
        ),
        (
            blob.value_word(&reader) + 24,
            0x3e05,
            "the mark of another type",
        ),
    ] {
        let sound = reader.load(at);
        reader.store_hint(at, damaged);
        let faults = store.keyspace.check().faults;
        assert!(
            faults.iter().any(|found| found.contains(fault)),
            "{faults:?}"
        );
        reader.store_hint(at, sound);
    }
    store.check();
}

#[test]
fn a_pool_that_this_program_would_misread_is_refused_by_name_and_stays_closed() {
    let name = u64::from_le_bytes(*b"newtype\0");
    for (offset, word, why) in [
        (
            root::subtype_at(0, 62),
            name,
            "does not know: newtype (subtype 62)",
        ),
        (
            root::subtype_at(0, SUBTYPE),
            name,
            "does not know: newtype (subtype 63)",
        ),
        (0, 12, "layout version 12"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let options = |boot| PoolOptions {
            path: Some(folder.path().join("pool")),
            boot_id: [boot; 16],
            ..PoolOptions::in_memory(16 << 20)
        };
        let mut store = Fixture::on(Keyspace::open(&options(1)).unwrap().0);
        push(&mut store, b"key", &[b"record"]);
        let Fixture {
            keyspace,
            worker,
            guard,
            ..
        } = store;
        keyspace
            .reader(&guard)
            .store_hint(keyspace.root() + offset, word);
        drop((worker, guard));
        keyspace.close().unwrap();
        // A refusal that left the pool open would have it set aside in the next boot, and an empty one opened.
        for boot in [1, 2] {
            match Keyspace::open(&options(boot)) {
                Err(OpenError::Invalid(refusal)) => assert!(refusal.ends_with(why), "{refusal}"),
                other => panic!("{:?}", other.map(|(_, report)| report)),
            }
        }
    }
}
