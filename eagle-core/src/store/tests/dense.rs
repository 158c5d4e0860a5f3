//! Tests of dense sorted sets.

use super::super::{AddRule, Aim, AtOnce, Encoding};
use super::Fixture;
use super::compression::walks;

const KEY: &[u8] = b"a";

fn add(it: &mut Fixture, members: &[(u64, f64)]) {
    let names = Vec::from_iter(members.iter().map(|(number, _)| number.to_string()));
    let scored = Vec::from_iter(
        names
            .iter()
            .zip(members)
            .map(|(name, (_, score))| (name.as_bytes(), *score)),
    );
    it.one(KEY, |view| {
        view.zset_add(0, KEY, &scored, AddRule::default())
    })
    .unwrap();
}

fn with_members(len: u64) -> Fixture {
    let mut it = Fixture::new();
    it.keyspace.compress_at_once(AtOnce::Nothing);
    it.keyspace.compress_collections(true);
    add(
        &mut it,
        &Vec::from_iter((0..len).map(|number| (number, number as f64))),
    );
    it
}

fn is_dense(it: &mut Fixture) -> bool {
    let view = it.free();
    let entry = view.find(0, KEY).unwrap();
    assert_eq!(entry.encoding(), Encoding::Skiplist);
    !entry.is_apart()
}

fn compress(it: &mut Fixture) -> bool {
    walks(&it.keyspace, &mut it.worker, Aim::Compress, 1);
    is_dense(it)
}

#[test]
fn a_set_is_dense_only_while_that_form_can_hold_it() {
    let mut it = with_members(1023);
    assert!(compress(&mut it));
    add(&mut it, &[(1023, 0.0)]);
    assert!(is_dense(&mut it));
    add(&mut it, &[(1024, 0.0)]);
    assert!(!is_dense(&mut it) && !compress(&mut it));
    it.one(KEY, |view| view.zset_remove_ranks(0, KEY, 0..1022))
        .unwrap();
    assert!(compress(&mut it));
    for members in [&[(7, -0.0)][..], &[(8, 1.0), (7, -0.0)]] {
        add(&mut it, members);
        assert!(!is_dense(&mut it) && !compress(&mut it));
        assert!(
            it.free()
                .zset(0, KEY)
                .unwrap()
                .unwrap()
                .score(b"7")
                .unwrap()
                .is_sign_negative()
        );
        add(&mut it, &[(7, 1.0)]);
        assert!(compress(&mut it));
    }
    it.check();
}

#[test]
fn a_set_that_is_written_often_becomes_large_again() {
    let mut it = with_members(400);
    assert!(compress(&mut it));
    for (pause_ms, stays_dense) in [(1000, true), (10, false)] {
        for number in 0..100 {
            it.now_ms += pause_ms;
            add(&mut it, &[(number, -(pause_ms as f64))]);
        }
        assert_eq!(is_dense(&mut it), stays_dense);
    }
    it.check();
}

#[test]
fn a_scan_meets_each_member_although_the_form_changes() {
    for first_aim in [Aim::Compress, Aim::Expand] {
        let (mut it, mut met, mut cursor) = (with_members(400), Vec::new(), 0);
        for step in 0.. {
            match step {
                0 => walks(&it.keyspace, &mut it.worker, first_aim, 1),
                3 if first_aim == Aim::Compress => {
                    walks(&it.keyspace, &mut it.worker, Aim::Expand, 1)
                }
                3 => assert!(compress(&mut it)),
                _ => {}
            }
            cursor = it.one(KEY, |view| {
                view.zset(0, KEY)
                    .unwrap()
                    .unwrap()
                    .scan(cursor, 10, &mut |_, score| met.push(score as u64))
            });
            if cursor == 0 {
                assert!(step > 8, "{step}");
                break;
            }
        }
        met.sort_unstable();
        met.dedup();
        assert_eq!(met, Vec::from_iter(0..400));
    }
}
