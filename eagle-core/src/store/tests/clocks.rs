//! Access clocks beside the pool: each belongs to one key, and follows it.

use std::sync::atomic::Ordering::Relaxed;

use super::super::{StringForm, Ttl};
use super::Fixture;
use super::defrag::{defrag, settle};

/// The clock that a write of the fixture sets.
const WRITTEN: u32 = 1;

fn name(number: u32) -> Vec<u8> {
    format!("{number}").into_bytes()
}

fn set(f: &mut Fixture, key: &[u8], value: &[u8]) {
    f.one(key, |view| {
        view.set_string(0, key, value, StringForm::Auto, Ttl::Clear)
    })
    .unwrap();
}

fn note(f: &mut Fixture, key: &[u8], clock: u32) {
    f.free().note_uses(0, [key], |_| clock);
}

fn clock(f: &mut Fixture, key: &[u8]) -> u32 {
    f.free().find(0, key).unwrap().clock()
}

#[test]
fn neighbours_of_any_size_have_clocks_of_their_own_and_leave_none_behind() {
    let mut f = Fixture::new();
    // Runs come first and last, so that pages go from them to slabs and back.
    for (len, count) in [(33_000, 9), (1, 6000), (200, 700), (5000, 40), (70_000, 9)] {
        for _ in 0..2 {
            for number in 0..count {
                set(&mut f, &name(number), &vec![b'x'; len]);
                assert_eq!(clock(&mut f, &name(number)), WRITTEN, "{len} {number}");
                note(&mut f, &name(number), 2 * number);
            }
            for number in 0..count {
                assert_eq!(clock(&mut f, &name(number)), 2 * number, "{len}");
                // Some stay, and keep their slabs for the second round.
                if number % 8 != 0 {
                    f.run(|view| view.remove(0, &name(number))).unwrap();
                }
            }
            settle(&mut f);
        }
        assert!(f.keyspace.clock_bytes() > 0);
        f.run(|view| view.flush_all()).unwrap();
        f.check();
        settle(&mut f);
    }
    // Only pages of runs keep their two cells.
    assert!(f.keyspace.clock_bytes() < 512);
}

#[test]
fn a_clock_follows_its_key() {
    let mut f = Fixture::new();
    let counts = |f: &Fixture, is_on| {
        f.keyspace
            .settings()
            .clocks_count_uses
            .store(is_on, Relaxed)
    };
    set(&mut f, b"k", b"v");
    note(&mut f, b"k", 100);
    f.run(|view| view.rename(0, b"k", 0, b"l")).unwrap();
    assert_eq!(clock(&mut f, b"l"), 100);
    note(&mut f, b"l", 101);
    f.run(|view| view.set_ttl(0, b"l", Some(9000))).unwrap();
    assert_eq!(clock(&mut f, b"l"), 101);
    // A counter of uses outlasts a write, and a time does not. A number is replaced where it stands.
    for (are_counted, value, after) in [
        (true, b"w", 102),
        (true, b"1", 102),
        (true, b"2", 102),
        (false, b"3", WRITTEN),
        (false, b"x", WRITTEN),
    ] {
        counts(&f, are_counted);
        note(&mut f, b"l", 77);
        f.free().note_uses(0, [&b"l"[..], b"none"], |was| was + 25);
        set(&mut f, b"l", value);
        assert_eq!(clock(&mut f, b"l"), after);
    }
    note(&mut f, b"l", 103);
    f.free().touch(0, b"l", 104);
    assert_eq!(clock(&mut f, b"l"), 104);
}

#[test]
fn defragmentation_takes_the_clocks_along() {
    const KEYS: u32 = 4000;
    let mut f = Fixture::new();
    (0..KEYS).for_each(|number| set(&mut f, &name(number), &[b'x'; 200]));
    for number in 0..KEYS {
        match number % 4 {
            0 => note(&mut f, &name(number), number + 10),
            _ => assert!(f.run(|view| view.remove(0, &name(number))).unwrap()),
        }
    }
    settle(&mut f);
    assert!(defrag(&mut f) > 100);
    for number in (0..KEYS).step_by(4) {
        assert_eq!(clock(&mut f, &name(number)), number + 10);
    }
}

#[test]
fn a_saved_clock_goes_only_to_the_key_that_had_it() {
    let mut f = Fixture::new();
    for key in [b"a", b"b", b"c"] {
        set(&mut f, key, b"v");
        note(&mut f, key, 100);
    }
    let mut saved = Vec::new();
    f.keyspace.save_clocks(&mut saved).unwrap();
    f.free().touch(0, b"a", WRITTEN);
    f.free().touch(0, b"b", 200);
    note(&mut f, b"c", 300);
    f.keyspace.restore_clocks(&mut &saved[..]).unwrap();
    assert_eq!(
        [b"a", b"b", b"c"].map(|key| clock(&mut f, key)),
        [100, 200, 300]
    );
}

#[test]
fn a_key_with_many_uses_outlasts_the_keys_that_were_written_in_its_tick() {
    let density = super::super::Density::default();
    let (session, page) = (density.after_read(20, || 1), density.after_write(1));
    density.set_tick(4);
    assert!(density.score_by_age(session) < density.score_by_age(page));
    assert!(density.score_by_age(density.after_write(1)) < density.score_by_age(session));
}

#[test]
fn beyond_the_limit_no_key_seems_older_than_it_is() {
    const COUNT: u32 = 6000;
    let mut f = Fixture::new();
    (0..COUNT).for_each(|number| set(&mut f, &name(number), &[b'x'; 100]));
    f.keyspace.limit_clocks(Some(1));
    let read = || (0..COUNT).step_by(7);
    read().for_each(|number| note(&mut f, &name(number), 10 + number));
    assert!(f.keyspace.clock_bytes() < 4096);
    assert_eq!(clock(&mut f, &name(1)), WRITTEN);
    assert!(read().all(|number| clock(&mut f, &name(number)) >= 10 + number));
    f.keyspace.limit_clocks(None);
    assert_eq!(clock(&mut f, &name(read().next_back().unwrap())), WRITTEN);
}
