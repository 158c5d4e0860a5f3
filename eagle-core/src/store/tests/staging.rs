//! A dataset that is built beside the served one takes its place all at once, and with it the position in the stream.

use super::super::{Access, Keyspace, RING_LABEL_BYTES, StringForm, Ttl, Worker, key_slot, staged};
use super::crash::{NOW_MS, STORES_CUT, points};
use super::model::open;
use crate::pmem::Sim;
use crate::pmem::sim::Survivors;

const KEYS: [&str; 3] = ["a", "b", "c"];

fn set(keyspace: &Keyspace, worker: &mut Worker, db: u8, key: &str, value: &str) {
    let (guard, slots) = (keyspace.pin(), [key_slot(key.as_bytes())]);
    let mut view = keyspace.view(worker, &guard, Access::Slots(&slots), NOW_MS);
    let ttl = if value == "new" {
        Ttl::At(1 << 40)
    } else {
        Ttl::Clear
    };
    view.set_string(db, key.as_bytes(), value.as_bytes(), StringForm::Auto, ttl)
        .unwrap();
    view.commit();
}

/// The strings of all databases that are served, and what is known of the stream.
fn look(keyspace: &Keyspace, worker: &mut Worker) -> (Vec<(u8, String)>, u64, u8) {
    let guard = keyspace.pin();
    let view = keyspace.view(worker, &guard, Access::All, NOW_MS);
    let mut found = Vec::new();
    for db in 0..3 {
        for key in KEYS {
            let value = view.with_string(db, key.as_bytes(), |string| {
                string.part(0..string.len()).into_owned()
            });
            if let Some(value) = value.unwrap() {
                found.push((db, format!("{key}={}", String::from_utf8(value).unwrap())));
            }
        }
        assert_eq!(
            keyspace.len(db),
            found.iter().filter(|(in_db, _)| *in_db == db).count() as u64
        );
    }
    (found, keyspace.ring_head(), keyspace.ring_label()[0])
}

fn prepare(keyspace: &Keyspace, worker: &mut Worker) {
    keyspace.resize_ring(&keyspace.pin(), Some(2000)).unwrap();
    set(keyspace, worker, 0, "a", "old");
    set(keyspace, worker, 1, "b", "old");
    keyspace.append_apart(b"what was so far");
    set(keyspace, worker, staged(0), "a", "new");
    set(keyspace, worker, staged(0), "c", "new");
    set(keyspace, worker, staged(2), "b", "new");
}

fn adopt(keyspace: &Keyspace, worker: &mut Worker) {
    let guard = keyspace.pin();
    let mut view = keyspace.view(worker, &guard, Access::All, NOW_MS);
    view.adopt_staged().unwrap();
    view.set_catalogue(b"libraries").unwrap();
    drop(view.commit_rebased(7, &[9; RING_LABEL_BYTES]).unwrap());
}

#[test]
fn a_staged_dataset_takes_the_place_of_another() {
    let sim = Sim::new(16 << 20, 3);
    let (keyspace, mut worker) = open(&sim);
    prepare(&keyspace, &mut worker);
    let (old, head, label) = look(&keyspace, &mut worker);
    assert_eq!(old, [(0, "a=old".to_owned()), (1, "b=old".to_owned())]);
    assert_eq!((head, label), (15, 0));
    assert_eq!(keyspace.check().faults, Vec::<String>::new());
    let mut reader = keyspace.ring_reader(15, true).unwrap();
    adopt(&keyspace, &mut worker);
    let (new, head, label) = look(&keyspace, &mut worker);
    let expected = [(0, "a=new"), (0, "c=new"), (2, "b=new")];
    assert_eq!(new, expected.map(|(db, text)| (db, text.to_owned())));
    assert_eq!((head, label), (7, 9));
    assert_eq!((keyspace.expires(0), keyspace.expires(1)), (2, 0));
    assert!(reader.read(&mut [0; 8]).is_err(), "it is another stream");
    assert_eq!(keyspace.append_apart(b"goes on"), Some(14));
    let mut goes_on = [0; 7];
    let mut reader = keyspace.ring_reader(7, false).unwrap();
    assert_eq!(reader.read(&mut goes_on), Ok(7));
    assert_eq!(&goes_on, b"goes on");
    while keyspace.reap_step(&mut worker, 100) {}
    assert_eq!(keyspace.check().faults, Vec::<String>::new());
}

#[test]
fn what_is_staged_is_dropped_when_asked_and_when_a_pool_is_opened() {
    let sim = Sim::new(16 << 20, 3);
    let (keyspace, mut worker) = open(&sim);
    prepare(&keyspace, &mut worker);
    keyspace.drop_staged().unwrap();
    while keyspace.reap_step(&mut worker, 100) {}
    let report = keyspace.check();
    assert_eq!((report.keys, report.faults), (2, Vec::new()));
    set(&keyspace, &mut worker, staged(0), "a", "new");
    drop((worker, keyspace));
    let mut replay = sim.replay();
    while replay.step() {}
    let (keyspace, mut worker) = open(&sim.after_crash(replay.image(Survivors::Nothing)));
    while keyspace.reap_step(&mut worker, 100) {}
    assert_eq!(keyspace.check().blocks, report.blocks);
}

/// Whatever a crash leaves has the old data and the old position, or the new data and the new one.
#[test]
fn a_crash_leaves_one_dataset_with_its_position() {
    let sim = Sim::new(16 << 20, 3);
    let (keyspace, mut worker) = open(&sim);
    prepare(&keyspace, &mut worker);
    let before = look(&keyspace, &mut worker);
    let start = sim.points();
    adopt(&keyspace, &mut worker);
    let after = look(&keyspace, &mut worker);
    drop((worker, keyspace));
    let points = points(&sim, start, STORES_CUT);
    let mut replay = sim.replay();
    let mut seen = [0, 0];
    loop {
        if points.binary_search(&replay.point()).is_ok() {
            for survivors in [Survivors::Nothing, Survivors::Everything] {
                let (keyspace, mut worker) = open(&sim.after_crash(replay.image(survivors)));
                let found = look(&keyspace, &mut worker);
                assert!(found == before || found == after, "{found:?}");
                assert_eq!(keyspace.check().faults, Vec::<String>::new());
                seen[usize::from(found == after)] += 1;
            }
        }
        if !replay.step() {
            break;
        }
    }
    assert!(seen[0] > 0 && seen[1] > 0, "{seen:?}");
}
