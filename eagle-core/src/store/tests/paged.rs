//! A keyspace of which only a part is in memory. Where the temporary folder is in memory itself, nothing can be paged, and
//! these tests end at once.

use super::Fixture;
use crate::store::{Keyspace, Lacking, Need, Pager, PoolOptions, StringForm, Ttl};
use std::io::Write;
use tempfile::TempDir;

const KEYS: usize = 8000;
const VALUE: [u8; 1000] = [b'v'; 1000];
const READ: Need<'_> = Need {
    reads: true,
    changes: false,
    member: None,
};

fn key(number: usize) -> Vec<u8> {
    format!("key:{number}").into_bytes()
}

/// A paged keyspace with 8 MB of strings.
pub(super) fn filled() -> Option<(Fixture, TempDir)> {
    let folder = tempfile::tempdir().unwrap();
    let options = PoolOptions {
        path: Some(folder.path().join("pool")),
        ..PoolOptions::in_memory(256 << 20)
    };
    let mut store = Fixture::on(Keyspace::open(&options).unwrap().0);
    (0..KEYS).for_each(|number| set(&mut store, number));
    if !store.keyspace.set_paging(true) {
        // As `skip` of the harness, which the core's unit tests do not link.
        let reason = "the temporary directory is not on a disk, so a pool there cannot be paged";
        assert!(std::env::var("CI").as_deref() != Ok("true"), "{reason}");
        let _ = writeln!(std::io::stderr(), "[skipped] tests of paging: {reason}");
        return None;
    }
    while !pager(&store).check_step() {}
    Some((store, folder))
}

fn set(store: &mut Fixture, number: usize) {
    let key = key(number);
    let written = store.one(&key, |view| {
        view.set_string(0, &key, &VALUE, StringForm::Auto, Ttl::Clear)
    });
    written.unwrap();
}

fn pager(store: &Fixture) -> Pager<'_> {
    store.keyspace.pager().unwrap()
}

pub(super) fn sweep_to(store: &Fixture, bytes_max: u64) {
    store.keyspace.sync().unwrap();
    while pager(store).resident_bytes() > bytes_max {
        pager(store).sweep_step(bytes_max, || ());
    }
}

/// Reads what a command lacks, as a server does. Returns how often it would have stepped aside.
pub(super) fn rounds(store: &Fixture, key: &[u8], need: &Need<'_>) -> usize {
    let keyspace = &store.keyspace;
    let fetches = |_: &usize| {
        let mut lacking = Lacking::default();
        keyspace.find_lacking(&store.guard, 0, &keyspace.know(key), need, &mut lacking);
        pager(store).fetch(&lacking);
        !lacking.is_empty()
    };
    (0..20).take_while(fetches).count()
}

fn get(store: &mut Fixture, number: usize) -> usize {
    let (key, stalled) = (key(number), |store: &Fixture| {
        store.keyspace.paging_counts().stalled
    });
    let rounds = rounds(store, &key, &READ);
    let before = stalled(store);
    assert_eq!(store.free().string_len(0, &key), Ok(Some(1000)));
    assert_eq!(stalled(store), before, "the probe has missed a page");
    rounds
}

#[test]
fn a_cold_key_takes_one_read_once_its_table_is_there() {
    let Some((mut store, _folder)) = filled() else {
        return;
    };
    sweep_to(&store, 0);
    assert_eq!(
        get(&mut store, 1),
        3,
        "the slot's word, its table, the entry"
    );
    assert_eq!(get(&mut store, 1), 0);
    assert_eq!(rounds(&store, b"{key:1}absent", &READ), 0);
    for number in 0..KEYS {
        get(&mut store, number);
    }
    sweep_to(&store, 2 << 20);
    let rounds: Vec<_> = (0..KEYS)
        .step_by(40)
        .map(|number| get(&mut store, number))
        .collect();
    assert!(rounds.iter().all(|rounds| *rounds <= 1), "{rounds:?}");
    assert!(
        rounds.iter().sum::<usize>() > rounds.len() / 2,
        "{rounds:?}"
    );
    store.check();
}

#[test]
fn a_scan_leaves_hot_keys_in_memory() {
    const BYTES_MAX: u64 = 3 << 20;
    let Some((mut store, _folder)) = filled() else {
        return;
    };
    sweep_to(&store, 0);
    let hot = || (0..KEYS).step_by(40);
    for number in hot().chain(hot()) {
        get(&mut store, number);
    }
    for _ in 0..3 {
        let (mut cursor, mut seen) = (0, 0);
        while {
            cursor = store.free().scan(0, cursor, 20, &mut |_, _| seen += 1);
            cursor != 0
        } {
            while pager(&store).resident_bytes() > BYTES_MAX {
                pager(&store).sweep_step(BYTES_MAX, || ());
            }
        }
        assert_eq!(seen, KEYS);
    }
    assert!(store.keyspace.paging_counts().dropped > KEYS as u64);
    assert_eq!(
        hot().map(|number| get(&mut store, number)).sum::<usize>(),
        0
    );
}
