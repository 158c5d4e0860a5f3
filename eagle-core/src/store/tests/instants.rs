//! What reads of several keys see beside writers: one instant.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use super::super::{Access, Keyspace, ReadSet, StringForm, Text, Ttl, View, Worker};

const KEYS: [&[u8]; 2] = [b"a", b"b"];
const WAIT_MAX: Duration = Duration::from_secs(60);

fn set(keyspace: &Keyspace, worker: &mut Worker, key: &[u8], value: i64) {
    let guard = keyspace.pin();
    let slot = [keyspace.know(key).slot()];
    let mut view = keyspace.view(worker, &guard, Access::Slots(&slot), 1);
    view.set_int(0, key, value, Ttl::Clear).unwrap();
    view.commit();
}

/// The values of both keys without a lock, if they are of one instant.
fn read(keyspace: &Keyspace, worker: &mut Worker, seen: &ReadSet) -> Option<[i64; 2]> {
    let guard = keyspace.pin();
    let mut view = keyspace.view(worker, &guard, Access::LockFree, 1);
    view.note_seen(seen);
    let values = KEYS.map(|key| match view.number_text(0, key).unwrap() {
        Some(Text::Int(value)) => value,
        other => panic!("{other:?}"),
    });
    view.saw_one_instant().then_some(values)
}

/// One writer raises the keys in turns, each by a change of one store: the first is never behind.
#[test]
fn keys_that_are_written_one_after_the_other_are_seen_so() {
    for is_shared in [false, true] {
        let keyspace = super::open(64 << 20);
        let (mut writer, mut reader) = (keyspace.worker(), keyspace.worker());
        for key in KEYS {
            set(&keyspace, &mut writer, key, 0);
        }
        let ends = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| {
                for value in 1..20_000 {
                    for key in KEYS {
                        if is_shared && value % 64 == 0 {
                            keyspace.slots().share(keyspace.know(key).slot());
                        }
                        let guard = keyspace.pin();
                        let known = keyspace.know(key);
                        let locks = keyspace.try_lock_key(&known, WAIT_MAX).unwrap();
                        let mut view = keyspace.view_with(locks, &mut writer, &guard, 1, WAIT_MAX);
                        view.know(known);
                        view.set_int(0, key, value, Ttl::Clear).unwrap();
                        view.commit();
                    }
                }
                ends.store(true, Relaxed);
            });
            let seen = ReadSet::default();
            while !ends.load(Relaxed) {
                if let Some([a, b]) = read(&keyspace, &mut reader, &seen) {
                    assert!(a == b || a == b + 1, "{a} {b}");
                }
            }
            for key in KEYS {
                // What those change who share a slot is not noticed.
                let slot = [keyspace.know(key).slot()];
                drop(keyspace.try_lock(Access::Slots(&slot), WAIT_MAX));
            }
            assert_eq!(read(&keyspace, &mut reader, &seen), Some([19_999; 2]));
        });
    }
}

/// A reader may find that the slot is not shared any more, after it has read there while it was.
#[test]
fn a_change_in_a_shared_slot_is_noticed_when_the_sharing_has_ended() {
    let keyspace = super::open(64 << 20);
    let (mut writer, mut reader) = (keyspace.worker(), keyspace.worker());
    for key in KEYS {
        set(&keyspace, &mut writer, key, 0);
    }
    let slot = keyspace.know(b"a").slot();
    keyspace.slots().share(slot);
    let (seen, guard) = (ReadSet::default(), keyspace.pin());
    let mut view = keyspace.view(&mut reader, &guard, Access::LockFree, 1);
    view.note_seen(&seen);
    let is = |view: &View<'_>, key: &[u8], wanted: i64| matches!(view.number_text(0, key).unwrap(), Some(Text::Int(value)) if value == wanted);
    assert!(is(&view, b"a", 0));

    let known = keyspace.know(b"a");
    let locks = keyspace.try_lock_key(&known, WAIT_MAX).unwrap();
    assert!(locks.are_shared());
    let mut change = keyspace.view_with(locks, &mut writer, &guard, 1, WAIT_MAX);
    change.know(known);
    change.set_int(0, b"a", 1, Ttl::Clear).unwrap();
    change.commit();
    set(&keyspace, &mut writer, b"b", 1);
    assert!(is(&view, b"b", 1));

    drop(keyspace.try_lock(Access::Slots(&[slot]), WAIT_MAX));
    assert!(!keyspace.slots().is_shared(slot));
    assert!(!view.saw_one_instant(), "a was 0 and b was 1 at no time");
}

/// A key that is renamed to and fro is one key at each instant.
#[test]
fn keys_that_move_are_counted_and_listed_once() {
    let keyspace = super::open(64 << 20);
    let (mut writer, mut reader) = (keyspace.worker(), keyspace.worker());
    set(&keyspace, &mut writer, b"a", 1);
    let mut slots = KEYS.map(|key| keyspace.know(key).slot());
    slots.sort_unstable();
    let ends = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            for round in 0..10_000 {
                let guard = keyspace.pin();
                let mut view = keyspace.view(&mut writer, &guard, Access::Slots(&slots), 1);
                let (from, to) = (KEYS[round % 2], KEYS[(round + 1) % 2]);
                assert!(view.rename(0, from, 0, to).unwrap());
                view.commit();
            }
            ends.store(true, Relaxed);
        });
        while !ends.load(Relaxed) {
            let guard = keyspace.pin();
            let view = keyspace.view(&mut reader, &guard, Access::LockFree, 1);
            assert!(matches!(view.exact_len(0), None | Some(1)));
            drop(view);
            let names = keyspace.names(0, 1, |_| true, usize::MAX, WAIT_MAX);
            let names = names.expect("no other snapshot is under way");
            assert_eq!(names.len(), 1);
            assert!(KEYS.contains(&names.iter().next().unwrap()));
        }
    });
}

/// Nobody sees what lies between the views of a section, and each of them is a transaction of its own.
#[test]
fn a_section_is_one_step_for_others() {
    let keyspace = super::open(64 << 20);
    let (mut writer, mut reader) = (keyspace.worker(), keyspace.worker());
    let slot = [keyspace.know(b"a").slot()];
    let ends = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            for _ in 0..5_000 {
                let guard = keyspace.pin();
                let locks = keyspace.try_lock(Access::Slots(&slot), WAIT_MAX).unwrap();
                let section = keyspace.section(locks, &writer);
                assert!(section.covers(&slot) && section.may_write());
                let mut view = keyspace.view_with(section.lend(), &mut writer, &guard, 1, WAIT_MAX);
                view.set_string(0, b"a", b"amid", StringForm::Auto, Ttl::Clear)
                    .unwrap();
                view.commit();
                let mut view = keyspace.view_with(section.lend(), &mut writer, &guard, 1, WAIT_MAX);
                // A reader that has waited for the slot has its lock for a moment.
                while !view.try_extend(Some(slot[0] ^ 1)) {
                    thread::yield_now();
                }
                assert!(section.covers(&[slot[0] ^ 1]));
                assert!(view.remove(0, b"a").unwrap());
                view.commit();
            }
            ends.store(true, Relaxed);
        });
        while !ends.load(Relaxed) {
            let guard = keyspace.pin();
            let view = keyspace.view(&mut reader, &guard, Access::LockFree, 1);
            assert!(view.find(0, b"a").is_none());
            assert!(matches!(view.exact_len(0), None | Some(0)));
            assert!(view.random_key(0, &mut || 0).is_none());
            drop(view);
            let section = keyspace
                .reading_section(slot[0], &reader, WAIT_MAX)
                .unwrap();
            let view = keyspace.view_with(section.lend(), &mut reader, &guard, 1, WAIT_MAX);
            assert!(!view.may_write() && view.find(0, b"a").is_none());
        }
    });
    assert_eq!(keyspace.check().faults, Vec::<String>::new());
}
