//! Returning the storage of free pages to the operating system, and getting it back when needed.

use super::{Lane, Offset, Pool, PoolOptions, check};
use crate::sync::pin;
use std::{
    os::unix::fs::MetadataExt,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

const MIB: u64 = 1 << 20;
const BLOCK_BYTES: usize = 100_000;

fn open(path: Option<&Path>) -> Pool {
    let options = PoolOptions {
        path: path.map(Path::to_path_buf),
        size_max: 128 * MIB,
        lanes: 4,
        boot_id: [1; 16],
        hash_seed: [2; 16],
        pool_id: [3; 16],
    };
    Pool::open(&options).unwrap().0
}

fn fill(pool: &Pool, lane: &mut Lane, count: usize, byte: u8) -> Vec<Offset> {
    let guard = pin();
    let mut tx = pool.begin(lane, &guard);
    let blocks: Vec<Offset> = (0..count).map(|_| tx.alloc(BLOCK_BYTES).unwrap()).collect();
    for &at in &blocks {
        tx.write_fresh(at, &[byte; BLOCK_BYTES]);
    }
    tx.commit();
    blocks
}

fn holds(pool: &Pool, blocks: &[Offset], byte: u8) -> bool {
    let guard = pin();
    blocks.iter().all(|&at| {
        let bytes = pool.bytes(at, BLOCK_BYTES, &guard);
        bytes.iter().all(|&found| found == byte)
    })
}

fn free(pool: &Pool, lane: &mut Lane, blocks: Vec<Offset>) {
    let guard = pin();
    let mut tx = pool.begin(lane, &guard);
    blocks.into_iter().for_each(|at| tx.free(at).unwrap());
    tx.commit();
    drop(guard);
    wait_for_release(pool);
}

fn wait_for_release(pool: &Pool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while pool.usage().retired_blocks > 0 {
        pin().flush();
        assert!(Instant::now() < deadline, "{:?}", pool.usage());
        thread::yield_now();
    }
}

fn trim(pool: &Pool) {
    while pool.trim_step(0, MIB) {}
}

#[test]
fn a_file_shrinks_and_grows_again() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("pool");
    let stored = || std::fs::metadata(&path).unwrap().blocks() * 512;
    let pool = open(Some(&path));
    let mut lane = pool.lane();
    let kept = fill(&pool, &mut lane, 3, 1);
    let blocks = fill(&pool, &mut lane, 500, 2);
    let kept_too = fill(&pool, &mut lane, 3, 3);
    let full = stored();
    free(&pool, &mut lane, blocks);
    // The file system may need more space for its metadata once it has written the data.
    assert!(stored() >= full, "nothing goes before it is asked for");
    trim(&pool);
    assert!(stored() + 45 * MIB < full, "{} of {full}", stored());
    assert!(holds(&pool, &kept, 1) && holds(&pool, &kept_too, 3));
    let again = fill(&pool, &mut lane, 250, 4);
    assert!(stored() + 45 * MIB > full, "stores never meet a hole");
    assert!(holds(&pool, &again, 4) && holds(&pool, &kept, 1));
    free(&pool, &mut lane, again);
    trim(&pool);
    // A crash: the next process does not know the holes, and asks for storage before it stores anything.
    drop((lane, pool));
    let before = stored();
    let pool = open(Some(&path));
    let mut lane = pool.lane();
    assert!(holds(&pool, &kept, 1) && holds(&pool, &kept_too, 3));
    let again = fill(&pool, &mut lane, 250, 5);
    assert!(stored() > before + 20 * MIB);
    assert!(holds(&pool, &again, 5) && holds(&pool, &kept, 1) && holds(&pool, &kept_too, 3));
    let reached = kept.iter().chain(&kept_too).chain(&again).copied();
    assert!(check::check(&pool, reached).is_sound());
}

/// Whatever gaps there are, at most a tenth more is stored than is in use.
#[test]
fn every_gap_goes_back() {
    for every in [16, 4, 2] {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("pool");
        let stored = || std::fs::metadata(&path).unwrap().blocks() * 512;
        let pool = open(Some(&path));
        let empty = stored();
        let mut lane = pool.lane();
        let blocks = fill(&pool, &mut lane, 1000, 1);
        let (mut kept, mut gone) = (Vec::new(), Vec::new());
        for (number, at) in blocks.into_iter().enumerate() {
            match number % every {
                0 => kept.push(at),
                _ => gone.push(at),
            }
        }
        free(&pool, &mut lane, gone);
        let held = pool.usage().allocated;
        while pool.trim_step(held / 10, MIB) {}
        let now = stored() - empty;
        assert!(
            now * 10 <= held * 11 + 2 * MIB,
            "one of {every}: {now} for {held}"
        );
        // Other sizes fit in the gaps, which get storage again.
        let mut small = Vec::new();
        for bytes in [33_000, 5_000, 40_000, 200_000] {
            let guard = pin();
            let mut tx = pool.begin(&mut lane, &guard);
            small.extend((0..100).map(|_| tx.alloc(bytes).unwrap()));
            tx.commit();
        }
        assert!(holds(&pool, &kept, 1));
        let reached = kept.into_iter().chain(small);
        assert!(check::check(&pool, reached).is_sound());
    }
}

/// If every other block of a full pool is freed, blocks of other sizes can use that room.
#[test]
fn gaps_between_runs_keep_nobody_from_writing() {
    let pool = open(None);
    let mut lane = pool.lane();
    let guard = pin();
    let mut blocks = Vec::new();
    loop {
        let mut tx = pool.begin(&mut lane, &guard);
        let Ok(at) = tx.alloc(33_000) else { break };
        blocks.push(at);
        tx.commit();
    }
    drop(guard);
    assert!(blocks.len() as u64 * 9 * 4096 > 120 * MIB);
    let (mut kept, mut gone) = (Vec::new(), Vec::new());
    for pair in blocks.chunks(2) {
        kept.push(pair[0]);
        gone.extend(pair.get(1).copied());
    }
    // In small pieces, as there is no room for a longer log.
    for piece in gone.chunks(100) {
        free(&pool, &mut lane, piece.to_vec());
    }
    let guard = pin();
    for _ in 0..50_000 {
        let mut tx = pool.begin(&mut lane, &guard);
        kept.push(tx.alloc(1000).unwrap());
        tx.commit();
    }
    assert!(check::check(&pool, kept).is_sound());
}

/// tmpfs clears what it allocates: 64 MiB in nine milliseconds, for which a write would have to wait.
#[test]
fn a_pool_on_tmpfs_grows_in_small_steps() {
    let directory = tempfile::tempdir_in("/dev/shm").expect("/dev/shm is writable");
    let pool = open(Some(&directory.path().join("pool")));
    let mut lane = pool.lane();
    let (first, mut before) = (pool.usage().mapped, pool.usage().mapped);
    for _ in 0..400 {
        fill(&pool, &mut lane, 1, 1);
        let mapped = pool.usage().mapped;
        assert!(mapped - before <= 4 * MIB, "{before} grew to {mapped}");
        before = mapped;
    }
    assert!(before > first + 20 * MIB);
}

fn free_and_give_back(pool: &Pool, lane: &mut Lane, blocks: Vec<Offset>) {
    let guard = pin();
    let mut tx = pool.begin(lane, &guard);
    blocks.into_iter().for_each(|at| tx.free(at).unwrap());
    tx.commit();
    drop(guard);
    lane.give_back(&pin());
    wait_for_release(pool);
}

/// One block of each of many sizes needs one slab for each. The lane keeps these slabs when the blocks are freed.
#[test]
fn a_lane_gives_back_the_slabs_it_holds() {
    let pool = open(None);
    let mut lane = pool.lane();
    let start = pool.usage();
    for round in 0..3 {
        let guard = pin();
        let mut tx = pool.begin(&mut lane, &guard);
        let sizes = (8..32 << 10).step_by(200);
        let blocks: Vec<Offset> = sizes.map(|bytes| tx.alloc(bytes).unwrap()).collect();
        tx.commit();
        drop(guard);
        let full = pool.usage();
        assert!(full.held > 4 * MIB, "{full:?}");
        if round == 1 {
            // Others can then use slabs that are not empty.
            lane.give_back(&pin());
            assert_eq!(pool.usage().held, 0);
            assert_eq!(pool.usage().free, full.free);
            let mut other = pool.lane();
            let guard = pin();
            let mut tx = pool.begin(&mut other, &guard);
            let more: Vec<Offset> = (8..4096)
                .step_by(200)
                .map(|bytes| tx.alloc(bytes).unwrap())
                .collect();
            tx.commit();
            drop(guard);
            assert_eq!(pool.usage().free, full.free, "no new slab for them");
            drop(other);
            free_and_give_back(&pool, &mut lane, more);
        }
        free_and_give_back(&pool, &mut lane, blocks);
        let after = pool.usage();
        assert_eq!((after.free, after.held), (start.free, 0), "round {round}");
    }
    assert!(check::check(&pool, std::iter::empty()).is_sound());
}

/// One thread frees the blocks of another, while both release their slabs all the time.
#[test]
fn slabs_are_given_back_while_others_free_blocks_in_them() {
    let pool = open(None);
    let start = pool.usage().free;
    let (send, receive) = std::sync::mpsc::channel::<Vec<Offset>>();
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut lane = pool.lane();
            for round in 0..300usize {
                let guard = pin();
                let mut tx = pool.begin(&mut lane, &guard);
                let sizes = (0..40).map(|n| 1 + (round * 37 + n * 211) % 6000);
                let blocks = sizes.map(|bytes| tx.alloc(bytes).unwrap()).collect();
                tx.commit();
                drop(guard);
                send.send(blocks).unwrap();
                if round % 3 == 0 {
                    lane.give_back(&pin());
                }
            }
            drop(send);
        });
        let mut lane = pool.lane();
        for (round, blocks) in receive.into_iter().enumerate() {
            let guard = pin();
            let mut tx = pool.begin(&mut lane, &guard);
            // Also allocates, so that this lane has slabs too.
            let own = tx.alloc(1 + round * 13 % 3000).unwrap();
            blocks.into_iter().for_each(|at| tx.free(at).unwrap());
            tx.commit();
            let mut tx = pool.begin(&mut lane, &guard);
            tx.free(own).unwrap();
            tx.commit();
            drop(guard);
            if round % 4 == 0 {
                lane.give_back(&pin());
            }
        }
        lane.give_back(&pin());
    });
    wait_for_release(&pool);
    let usage = pool.usage();
    assert_eq!((usage.allocated, usage.held, usage.free), (0, 0, start));
    assert!(check::check(&pool, std::iter::empty()).is_sound());
}

#[test]
fn trimming_disturbs_nobody() {
    let pool = open(None);
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                pool.trim_step(0, MIB);
            }
        });
        let writers: Vec<_> = (0..2u8)
            .map(|writer| {
                let pool = &pool;
                scope.spawn(move || {
                    let mut lane = pool.lane();
                    for round in 0..20u8 {
                        let byte = 2 * round + writer + 1;
                        let blocks = fill(pool, &mut lane, 50, byte);
                        assert!(holds(pool, &blocks, byte));
                        free(pool, &mut lane, blocks);
                    }
                })
            })
            .collect();
        let results: Vec<_> = writers.into_iter().map(|writer| writer.join()).collect();
        done.store(true, Ordering::Relaxed);
        assert!(results.iter().all(Result::is_ok));
    });
    assert_eq!(pool.usage().allocated, 0);
    assert!(check::check(&pool, std::iter::empty()).is_sound());
}
