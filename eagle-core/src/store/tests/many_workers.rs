//! More workers than the pool has fixed lanes and trash lists.

use super::{Fixture, open};
use crate::store::root::TRASH_LISTS;
use crate::store::{Access, StringForm, Ttl, key_slot};

#[test]
fn the_slabs_of_many_workers_do_not_outweigh_the_data() {
    let mut f = Fixture::on(open(4 << 30));
    let mut workers = Vec::from_iter((0..200).map(|_| f.keyspace.worker()));
    for (number, worker) in workers.iter_mut().enumerate() {
        for len in (1..3000).step_by(50) {
            let key = format!("{number}:{len}").into_bytes();
            let mut view = f
                .keyspace
                .view(worker, &f.guard, Access::Slots(&[key_slot(&key)]), 0);
            view.set_string(0, &key, &vec![b'v'; len], StringForm::Auto, Ttl::Clear)
                .unwrap();
            view.commit();
        }
    }
    let usage = f.keyspace.usage();
    assert!(usage.pages < usage.used + (40 << 20), "{usage:?}");
    assert_eq!(usage.used, f.keyspace.used_bytes());
    f.check();
}

#[test]
fn workers_with_the_same_trash_list_do_not_wait_for_each_other() {
    let mut f = Fixture::new();
    let mut workers = Vec::from_iter((0..=TRASH_LISTS).map(|_| f.keyspace.worker()));
    let mut views = Vec::new();
    for (worker, key) in workers.iter_mut().step_by(TRASH_LISTS).zip([b"a", b"b"]) {
        let mut view = f
            .keyspace
            .view(worker, &f.guard, Access::Slots(&[key_slot(key)]), 0);
        view.set_string(0, key, b"v", StringForm::Auto, Ttl::Clear)
            .unwrap();
        assert_eq!(view.flush_slot(0, key_slot(key)).unwrap(), 1);
        views.push(view);
    }
    views.into_iter().for_each(|view| view.commit());
    f.check();
}
