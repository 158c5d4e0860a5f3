//! SCAN, RANDOMKEY and the like.

use std::collections::HashSet;

use super::super::{Among, SLOTS, StringForm, Ttl, key_slot};
use super::Fixture;

fn set(f: &mut Fixture, key: &str) {
    f.one(key.as_bytes(), |view| {
        view.set_string(0, key.as_bytes(), b"v", StringForm::Auto, Ttl::Clear)
    })
    .unwrap();
}

fn rng(mut state: u64) -> impl FnMut() -> u64 {
    move || {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let x = (state ^ state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let x = (x ^ x >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        x ^ x >> 31
    }
}

#[test]
fn a_scan_meets_every_key_that_stays_while_tables_grow_and_shrink() {
    let mut f = Fixture::new();
    // One crowded slot, which gets a directory, and many with few keys.
    for i in 0..300 {
        set(&mut f, &format!("{{t}}stay{i}"));
        set(&mut f, &format!("stay{i}"));
    }
    let mut random = rng(5);
    for count in [1, 10, 1000] {
        let (mut cursor, mut met, mut calls) = (0, HashSet::new(), 0);
        loop {
            cursor = f.free().scan(0, cursor, count, &mut |entry, is_live| {
                assert!(is_live);
                met.insert(entry.key().to_vec());
            });
            calls += 1;
            if cursor == 0 {
                break;
            }
            assert!(i32::try_from(cursor).is_ok());
            let grow = calls / 40 % 2 == 0;
            for _ in 0..40 {
                let key = format!("{{t}}go{}", random() % 4000);
                if grow {
                    set(&mut f, &key);
                } else {
                    f.one(key.as_bytes(), |view| view.remove(0, key.as_bytes()))
                        .unwrap();
                }
            }
        }
        for i in 0..300 {
            assert!(
                met.contains(format!("{{t}}stay{i}").as_bytes()),
                "{{t}}stay{i} at count {count}"
            );
            assert!(
                met.contains(format!("stay{i}").as_bytes()),
                "stay{i} at count {count}"
            );
        }
    }
    assert_eq!(
        f.free().scan(0, u64::MAX, 10, &mut |_, _| panic!(
            "a cursor beyond the end"
        )),
        0
    );
    f.check();
}

#[test]
fn a_hash_scan_meets_every_field_that_stays() {
    let mut f = Fixture::new();
    let field = |i: u64| format!("field{i}").into_bytes();
    for i in 0..200 {
        f.one(b"h", |view| view.hash_set(0, b"h", &field(i), b"v"))
            .unwrap();
    }
    let (mut cursor, mut met, mut next) = (0, HashSet::new(), 1000);
    loop {
        let view = f.free();
        let hash = view.hash(0, b"h").unwrap().unwrap();
        cursor = hash.scan(cursor, 10, &mut |field, _| {
            met.insert(field.to_vec());
        });
        drop(view);
        if cursor == 0 {
            break;
        }
        for _ in 0..100 {
            f.one(b"h", |view| view.hash_set(0, b"h", &field(next), b"v"))
                .unwrap();
            next += 1;
        }
    }
    assert!((0..200).all(|i| met.contains(&field(i))));
}

#[test]
fn slots_list_their_keys() {
    let mut f = Fixture::new();
    for i in 0..100 {
        set(&mut f, &format!("{{a}}{i}"));
        set(&mut f, &format!("{{b}}{i}"));
    }
    let mut keys = Vec::new();
    f.free().slot_keys(0, key_slot(b"a"), 1000, &mut |entry| {
        keys.push(entry.key().to_vec())
    });
    assert_eq!(keys.len(), 100);
    assert!(keys.iter().all(|key| key.starts_with(b"{a}")));
    keys.clear();
    f.free().slot_keys(0, key_slot(b"b"), 7, &mut |entry| {
        keys.push(entry.key().to_vec())
    });
    assert_eq!(keys.len(), 7);
    let mut all = 0;
    f.free().for_each(0, &mut |_| all += 1);
    assert_eq!(all, 200);
    assert_eq!(
        (0..SLOTS as u16)
            .map(|slot| f.keyspace.slot_len(0, slot))
            .sum::<u64>(),
        200
    );
}

#[test]
fn random_keys_are_drawn_from_all() {
    let mut f = Fixture::new();
    let mut random = rng(3);
    assert!(f.free().random_key(0, &mut random).is_none());
    for i in 0..50 {
        set(&mut f, &format!("k{i}"));
        set(&mut f, &format!("{{t}}{i}"));
    }
    let mut drawn = std::collections::HashMap::new();
    for _ in 0..20_000 {
        let key = f.free().random_key(0, &mut random).unwrap().key().to_vec();
        *drawn.entry(key).or_insert(0u32) += 1;
    }
    assert_eq!(drawn.len(), 100);
    let chi2: f64 = drawn
        .values()
        .map(|&n| (f64::from(n) - 200.0).powi(2) / 200.0)
        .sum();
    assert!(chi2 < 160.0, "chi square {chi2} with 99 degrees of freedom");
    // All but one have expired.
    for i in 1..50 {
        f.run(|view| view.set_ttl(0, format!("k{i}").as_bytes(), Some(1500)))
            .unwrap();
        f.run(|view| view.set_ttl(0, format!("{{t}}{i}").as_bytes(), Some(1500)))
            .unwrap();
    }
    f.run(|view| view.remove(0, b"{t}0")).unwrap();
    f.now_ms = 2000;
    let view = f.free();
    assert_eq!(view.random_key(0, &mut random).unwrap().key(), b"k0");
    // It came upon others first, which the view tells of once.
    assert!(view.has_met());
    let met = view.take_met().keys;
    assert!(!met.is_empty());
    assert!(met.iter().all(|met| met.db == 0 && *met.key != *b"k0"));
    assert!(!view.has_met());
    // A scan says of each key whether it lives.
    let mut live = Vec::new();
    let mut ended = 0;
    let next = view.scan(0, 0, 1000, &mut |entry, is_live| match is_live {
        true => live.push(entry.key().to_vec()),
        false => ended += 1,
    });
    assert_eq!((live, ended, next), (vec![b"k0".to_vec()], 98, 0));
    assert!(!view.has_met());
    drop(view);
    // A view that has only its own key.
    f.run(|view| view.flush_all()).unwrap();
    let mut view = f.all();
    view.set_string(0, b"own", b"v", StringForm::Auto, Ttl::Clear)
        .unwrap();
    assert_eq!(view.random_key(0, &mut random).unwrap().key(), b"own");
}

/// Enough keys for two to be drawn from one slot, half of them in the same.
#[test]
fn samples_are_of_all_keys_alike() {
    let mut f = Fixture::new();
    for i in 0..55_000 {
        set(&mut f, &format!("k{i}"));
        set(&mut f, &format!("{{t}}{i}"));
    }
    let (view, mut random) = (f.free(), rng(4));
    let (mut shown, mut tagged, mut distinct) = (0, 0, HashSet::new());
    for _ in 0..2000 {
        view.sample(0, Among::All, 5, &mut random, |entry| {
            shown += 1;
            tagged += usize::from(entry.key().starts_with(b"{t}"));
            distinct.insert(entry.key().to_vec());
        });
    }
    assert_eq!(shown, 10_000);
    assert!((4800..5700).contains(&tagged), "{tagged}");
    assert!(distinct.len() > 9000, "{}", distinct.len());
    view.sample(0, Among::Volatile, 5, &mut random, |_| panic!("none"));
}

#[test]
fn walks_skip_exactly_the_slots_without_keys() {
    /// Checks that only the slots of these keys are marked in a database, and that walks find the keys.
    fn has(f: &mut Fixture, db: u8, keys: &[&str]) {
        let totals = f.keyspace.totals(db);
        let marked =
            std::iter::successors(totals.next_marked(0), |slot| totals.next_marked(slot + 1));
        let slots = keys.iter().map(|key| usize::from(key_slot(key.as_bytes())));
        assert_eq!(marked.collect::<HashSet<_>>(), slots.collect());
        let (view, mut scanned, mut listed) = (f.free(), 0, 0);
        assert_eq!(view.scan(db, 0, 10, &mut |_, _| scanned += 1), 0);
        view.for_each(db, &mut |_| listed += 1);
        assert_eq!([scanned, listed], [keys.len(); 2]);
    }
    let mut f = Fixture::new();
    ["a", "{a}2", "b", "c"]
        .iter()
        .for_each(|key| set(&mut f, key));
    f.one(b"a", |view| view.remove(0, b"a")).unwrap();
    f.one(b"b", |view| view.remove(0, b"b")).unwrap();
    has(&mut f, 0, &["{a}2", "c"]);

    // Removed and created again in one transaction; and a removal that is undone.
    f.one(b"c", |view| {
        view.remove(0, b"c").unwrap();
        view.set_string(0, b"c", b"v", StringForm::Auto, Ttl::Clear)
    })
    .unwrap();
    f.all().remove(0, b"{a}2").unwrap();
    has(&mut f, 0, &["{a}2", "c"]);

    f.run(|view| view.swap_db(0, 1)).unwrap();
    has(&mut f, 0, &[]);
    has(&mut f, 1, &["{a}2", "c"]);
    f.run(|view| view.flush_slot(1, key_slot(b"c"))).unwrap();
    has(&mut f, 1, &["{a}2"]);
    f.run(|view| view.flush_db(1)).unwrap();
    has(&mut f, 1, &[]);
}
