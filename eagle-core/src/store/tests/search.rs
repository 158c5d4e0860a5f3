//! The storage of search indexes: definitions, the journal and parts, also after a crash.

use super::super::{
    Access, IndexDefinition, JournalNote, Keyspace, StringForm, Ttl, View, Worker, key_slot, staged,
};
use super::crash::{NOW_MS, STORES_CUT, points};
use super::model::open;
use crate::pmem::Sim;
use crate::pmem::sim::Survivors;

type Store = (Keyspace, Worker);

fn run<T>((keyspace, worker): &mut Store, work: impl FnOnce(&mut View<'_>) -> T) -> T {
    let guard = keyspace.pin();
    let mut view = keyspace.view(worker, &guard, Access::All, NOW_MS);
    let result = work(&mut view);
    view.commit();
    result
}

fn definition(id: u64) -> IndexDefinition {
    IndexDefinition {
        id,
        prefixes: vec![b"doc:".to_vec(), b"doc:1".to_vec(), b"b".to_vec()],
        schema: b"schema".to_vec(),
    }
}

fn define(store: &mut Store, db: u8, id: u64) {
    run(store, |view| {
        view.set_index_definitions(db, &[definition(id)])
    })
    .unwrap();
}

fn set(store: &mut Store, key: &str) {
    run(store, |view| view.hash_set(0, key.as_bytes(), b"f", b"v")).unwrap();
}

fn note(key: &str) -> JournalNote {
    JournalNote::Key(key.as_bytes().into())
}

fn assert_sound((keyspace, worker): &mut Store) {
    assert_eq!(keyspace.check().faults, Vec::<String>::new());
    while keyspace.reap_step(worker, 100) {}
    assert_eq!(keyspace.check().faults, Vec::<String>::new());
}

/// Opens each image that a crash from `start` on may leave.
fn each_crash(sim: &Sim, start: usize, mut look: impl FnMut(&mut Store)) {
    let points = points(sim, start, STORES_CUT);
    let mut replay = sim.replay();
    loop {
        if points.binary_search(&replay.point()).is_ok() {
            for survivors in [Survivors::Nothing, Survivors::Everything] {
                let mut store = open(&sim.after_crash(replay.image(survivors)));
                look(&mut store);
                assert_sound(&mut store);
            }
        }
        if !replay.step() {
            return;
        }
    }
}

#[test]
fn definitions_go_with_their_database() {
    let store = &mut open(&Sim::new(16 << 20, 3));
    let both = |store: &mut Store| run(store, |view| [0, 1].map(|db| view.index_definitions(db)));
    define(store, 0, 1);
    define(store, staged(0), 2);
    assert_eq!(both(store), [vec![definition(1)], vec![]]);
    type Step = fn(&mut View<'_>);
    let steps: [(Step, _); 3] = [
        (
            |view| view.swap_db(0, 1).unwrap(),
            [vec![], vec![definition(1)]],
        ),
        (
            |view| view.adopt_staged().unwrap(),
            [vec![definition(2)], vec![]],
        ),
        (|view| view.flush_all().unwrap(), [vec![], vec![]]),
    ];
    for (step, expected) in steps {
        let version = store.0.definitions_version();
        run(store, step);
        assert_eq!(both(store), expected);
        assert_ne!(store.0.definitions_version(), version);
        assert_sound(store);
    }
}

#[test]
fn named_definitions_change_one_by_one_and_whole_across_a_crash() {
    let sim = Sim::new(16 << 20, 3);
    let mut store = open(&sim);
    let put = |view: &mut View<'_>, name: u64, id: Option<u64>| {
        view.set_index_definition(0, &name.to_be_bytes(), id.map(definition))
            .unwrap();
    };
    run(&mut store, |view| {
        (0..40).for_each(|name| put(view, name, Some(name)))
    });
    let (start, version) = (sim.points(), store.0.definitions_version());
    run(&mut store, |view| {
        put(view, 0, None);
        put(view, 1, Some(100));
        view.set_index_alias(0, b"alias", b"bytes").unwrap();
    });
    assert_eq!(
        store.0.redefined_since(version).1.map(|names| names.len()),
        Some(3)
    );
    run(&mut store, |view| view.flush_db(0)).unwrap();
    assert_eq!(store.0.redefined_since(version).1, None);
    drop(store);
    let mut states = Vec::new();
    each_crash(&sim, start, |store| {
        let state = run(store, |view| {
            let second = view
                .index_definition(0, &1u64.to_be_bytes())
                .map(|one| one.id);
            (
                view.index_definitions(0).len(),
                second,
                view.index_alias(0, b"alias").len(),
            )
        });
        if !states.contains(&state) {
            states.push(state);
        }
    });
    assert_eq!(states, [(40, Some(1), 0), (39, Some(100), 5), (0, None, 0)]);
}

#[test]
fn the_journal_notes_each_change_of_a_covered_key_and_no_other() {
    let store = &mut open(&Sim::new(16 << 20, 3));
    set(store, "doc:0");
    define(store, 0, 1);
    let mut position = 0;
    let mut expect = |store: &mut Store, expected: &[JournalNote]| {
        let (notes, end) = store.0.journal_since(position, 100).unwrap();
        assert_eq!(notes, expected);
        position = end;
    };
    for key in ["a", "doc", "doc:2", "doc:2", "doc;", "b"] {
        set(store, key);
    }
    expect(store, &[note("doc:2"), note("b")]);
    run(store, |view| view.set_ttl(0, b"b", Some(1 << 50))).unwrap();
    expect(store, &[note("b")]);
    for key in [b"doc:0", b"doc:9"] {
        run(store, |view| {
            view.set_string(0, key, b"", StringForm::Auto, Ttl::Clear)
        })
        .unwrap();
    }
    run(store, |view| view.remove(0, b"doc:2")).unwrap();
    run(store, |view| view.flush_slot(0, key_slot(b"b"))).unwrap();
    expect(
        store,
        &[
            note("doc:0"),
            note("doc:2"),
            JournalNote::Slot(key_slot(b"b")),
        ],
    );
}

#[test]
fn the_ring_has_the_newest_notes_and_says_when_older_ones_are_lost() {
    let keyspace = super::open(64 << 20);
    let worker = keyspace.worker();
    let store = &mut (keyspace, worker);
    define(store, 0, 1);
    let keys: Vec<_> = (0..400)
        .map(|number| format!("doc:{number:03001}"))
        .collect();
    let long = "b".repeat(5000);
    for key in keys.iter().chain([&long]) {
        store
            .0
            .journal_key(&store.0.reader(&store.0.pin()), 0, key.as_bytes());
    }
    let keyspace = &store.0;
    let (_, later) = keyspace.journal_since(0, 100).expect("memory has all");
    keyspace.journal_release(keyspace.journal_head());
    assert_eq!(keyspace.journal_since(0, 1), None);
    let mut expected: Vec<_> = keys[100..].iter().map(|key| note(key)).collect();
    expected.push(JournalNote::Slot(key_slot(long.as_bytes())));
    assert!(keyspace.journal_since(later, 400) == Some((expected, keyspace.journal_head())));
}

#[test]
fn a_crash_leaves_no_change_without_its_note() {
    let sim = Sim::new(16 << 20, 3);
    let mut store = open(&sim);
    set(&mut store, "doc:old");
    let start = sim.points();
    define(&mut store, 0, 1);
    set(&mut store, "doc:new");
    run(&mut store, |view| view.remove(0, b"doc:old")).unwrap();
    drop(store);
    let mut changes = 0;
    each_crash(&sim, start, |store| {
        let (notes, _) = store.0.journal_since(0, 100).unwrap();
        for (key, was_there) in [("doc:old", true), ("doc:new", false)] {
            if run(store, |view| view.find(0, key.as_bytes()).is_some()) != was_there {
                assert!(notes.contains(&note(key)), "{key}: {notes:?}");
                assert_eq!(
                    run(store, |view| view.index_definitions(0)),
                    [definition(1)]
                );
                assert!(store.0.journal_covers(key.as_bytes()));
                changes += 1;
            }
        }
    });
    assert!(changes > 2);
}

#[test]
fn a_crash_leaves_each_part_whole_or_absent() {
    let sim = Sim::new(16 << 20, 3);
    let (keyspace, mut worker) = open(&sim);
    let start = sim.points();
    let bytes = |tag: u64| vec![tag as u8; 100 * tag as usize];
    let mut held = [1, 2, 3].map(|tag| {
        keyspace
            .store_index_part(&mut worker, tag, &bytes(tag))
            .ok()
    });
    for part in [1, 2, 0] {
        held[part] = None;
        keyspace.free_index_parts(&mut worker);
    }
    drop((worker, keyspace));
    let mut states = Vec::new();
    each_crash(&sim, start, |(keyspace, _)| {
        let parts = keyspace.index_parts();
        assert!(parts.iter().all(|part| part.as_ref() == bytes(part.tag())));
        let serials: Vec<_> = parts.iter().map(|part| part.serial()).collect();
        if !states.contains(&serials) {
            states.push(serials);
        }
    });
    assert_eq!(states, [&[][..], &[1], &[1, 2], &[1, 2, 3], &[1, 3]]);
}
