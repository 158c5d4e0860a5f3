//! Recovery from logs and page tables of older versions.

use super::{
    Pool, Sim,
    alloc::Claims,
    check,
    layout::{FRONTIER, LANE_HEADER_BYTES, PageEntry},
    log::{self, Identity, LogEntryKind},
    sim::Survivors,
};
use crate::sync::pin;
use std::sync::atomic::Ordering;

/// In format 2, each block of a slab has an entry of its own. Recovery must still complete or undo such a log.
#[test]
fn logs_of_format_2_are_ended() {
    for is_committed in [false, true] {
        let sim = Sim::new(8 << 20, 1);
        let (pool, _) = Pool::simulated(&sim).unwrap();
        let guard = pin();
        let mut lane = pool.lane();
        let mut tx = pool.begin(&mut lane, &guard);
        let old = tx.alloc(40).unwrap();
        tx.publish_u64(pool.root(), old.raw()).unwrap();
        tx.commit();
        drop(lane);

        let (heap, medium) = (pool.heap(), pool.medium());
        let new = heap
            .alloc(&mut Claims::new(), (40, 0), super::reserve::Draw::Nothing)
            .unwrap();
        let header = heap.geometry.lane(0);
        let generation = medium.load(header, Ordering::Relaxed);
        let identity = Identity::new(&pool.hash_seed(), 0, generation);
        let entries = [
            (LogEntryKind::Alloc, new.at, new.extent.encode()),
            (LogEntryKind::Free, old, new.extent.encode()),
            (LogEntryKind::Publish, pool.root(), new.at.raw()),
        ];
        for (i, (kind, at, value)) in (0..).zip(entries) {
            let position = header.plus(LANE_HEADER_BYTES + i * log::ENTRY_BYTES);
            log::write_words(
                medium,
                identity,
                position,
                i as u32 + 1,
                kind,
                (at, value),
                &[],
            );
        }
        // The bit may become persistent before the published word.
        heap.set_allocated(&new, true);
        if is_committed {
            medium.store(pool.root(), new.at.raw());
        }

        let mut replay = sim.replay();
        while replay.step() {}
        let crashed = sim.after_crash(replay.image(Survivors::Everything));
        let (pool, report) = Pool::simulated(&crashed).unwrap();
        assert!(report.recovered);
        let kept = if is_committed { new.at } else { old };
        assert_eq!(pool.load_u64(pool.root(), Ordering::Relaxed), kept.raw());
        let report = check::check(&pool, [kept]);
        assert!(report.is_sound(), "{report:?}");
    }
}

/// Up to format 3, a run has whole pages, and a word of the page table for itself. Such runs are found and freed like
/// all others, after their log was completed or undone.
#[test]
fn runs_of_format_3_are_taken_over() {
    for is_committed in [None, Some(false), Some(true)] {
        let sim = Sim::new(8 << 20, 1);
        let (pool, _) = Pool::simulated(&sim).unwrap();
        let (guard, mut lane) = (pin(), pool.lane());
        let mut tx = pool.begin(&mut lane, &guard);
        let old = tx.alloc(2 << 16).unwrap();
        tx.publish_u64(pool.root(), old.raw()).unwrap();
        tx.commit();
        drop(lane);

        let (geometry, medium) = (pool.heap().geometry, pool.medium());
        let page = geometry.page_of(old).unwrap();
        let new = geometry.page(page + 3);
        let (old_word, new_word) = (
            PageEntry::Run { pages: 2 }.encode(),
            PageEntry::Run { pages: 1 }.encode(),
        );
        medium.store(FRONTIER, u64::from(page) + 4);
        medium.store(geometry.page_entry(page), old_word);
        // A crash has interrupted the creation of a slab.
        let tail = PageEntry::SlabTail { back: 1 }.encode();
        medium.store(geometry.page_entry(page + 1), tail);
        medium.store(geometry.page_entry(page + 2), tail);
        if let Some(is_committed) = is_committed {
            medium.store(geometry.page_entry(page + 3), new_word);
            let header = geometry.lane(0);
            let generation = medium.load(header, Ordering::Relaxed);
            let identity = Identity::new(&pool.hash_seed(), 0, generation);
            let entries = [
                (LogEntryKind::Alloc, new, new_word),
                (LogEntryKind::Free, old, old_word),
                (LogEntryKind::Publish, pool.root(), new.raw()),
            ];
            for (i, (kind, at, value)) in (0..).zip(entries) {
                let position = header.plus(LANE_HEADER_BYTES + i * log::ENTRY_BYTES);
                let (seq, about) = (i as u32 + 1, (at, value));
                log::write_words(medium, identity, position, seq, kind, about, &[]);
            }
            if is_committed {
                medium.store(pool.root(), new.raw());
            }
        }

        let mut replay = sim.replay();
        while replay.step() {}
        let crashed = sim.after_crash(replay.image(Survivors::Everything));
        let (pool, _) = Pool::simulated(&crashed).unwrap();
        let (kept, bytes) = match is_committed {
            Some(true) => (new, 1 << 16),
            _ => (old, 2 << 16),
        };
        assert_eq!(pool.load_u64(pool.root(), Ordering::Relaxed), kept.raw());
        assert_eq!(pool.usable_size(kept), bytes);
        let report = check::check(&pool, [kept]);
        assert!(report.is_sound(), "{report:?}");
        let mut lane = pool.lane();
        let mut tx = pool.begin(&mut lane, &guard);
        tx.free(kept).unwrap();
        // Runs start in pages for which the old version left words behind.
        let blocks: Vec<_> = (0..20).map(|_| tx.alloc(33_000).unwrap()).collect();
        tx.commit();
        let report = check::check(&pool, blocks);
        assert!(report.is_sound(), "{report:?}");
        assert_eq!(pool.usage().allocated, 20 * 9 * 4096);
    }
}

/// A name that fits no block means damage: the pool is refused and stays unchanged.
#[test]
fn names_of_no_block_are_refused() {
    let sim = Sim::new(8 << 20, 1);
    let (pool, _) = Pool::simulated(&sim).unwrap();
    let (guard, mut lane) = (pin(), pool.lane());
    let mut tx = pool.begin(&mut lane, &guard);
    let block = tx.alloc(40).unwrap();
    tx.publish_u64(pool.root(), block.raw()).unwrap();
    tx.commit();
    let header = pool.heap().geometry.lane(0);
    let generation = pool.medium().load(header, Ordering::Relaxed);
    let identity = Identity::new(&pool.hash_seed(), 0, generation);
    let class = 4;
    let name = |at, class| {
        log::Name {
            at,
            class,
            freed: false,
        }
        .encode()
    };
    let cases = [
        (name(block, class), true),
        (name(block, class + 1), false),
        (name(block.plus(8), class), false),
        (name(pool.root(), class), false),
        (name(block, class) | 2, false),
    ];
    for (word, is_sound) in cases {
        let (medium, position) = (pool.medium(), header.plus(LANE_HEADER_BYTES));
        let nothing = (super::Offset::NULL, 0);
        log::write_words(
            medium,
            identity,
            position,
            1,
            LogEntryKind::Blocks,
            nothing,
            &[word],
        );
        let mut replay = sim.replay();
        while replay.step() {}
        let crashed = sim.after_crash(replay.image(Survivors::Everything));
        assert_eq!(Pool::simulated(&crashed).is_ok(), is_sound, "{word:#x}");
    }
}
