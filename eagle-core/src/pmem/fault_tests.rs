//! Tests in which every system call of the pool fails in turn, with EIO and with ENOSPC: while a pool is created,
//! opened (after a clean end and after a crash), grown, trimmed, closed and renamed. Nothing may panic, the error must
//! say what was being done, and the pool must keep its data.
//!
//! Also tests for superblocks that were written only partly.

use super::{
    Lane, Offset, OpenError, OutOfSpace, Pool, PoolOptions, check,
    faults::{self, Failure},
    is_unstored,
    layout::SUPERBLOCK_BYTES,
    map::may_have_failed_writes,
    set_aside,
    tests::open_again,
};
use crate::sync::pin;
use rustix::io::Errno;
use std::{
    fs,
    os::unix::fs::FileExt,
    path::Path,
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

/// More calls than any operation here makes.
const CALLS_MAX: u32 = 200;

fn options(path: &Path) -> PoolOptions {
    PoolOptions {
        path: Some(path.to_path_buf()),
        size_max: 128 << 20,
        lanes: 2,
        boot_id: [1; 16],
        hash_seed: [2; 16],
        pool_id: [3; 16],
    }
}

/// Adds a block of this many bytes to a linked list: each block refers to the one before.
fn push(pool: &Pool, lane: &mut Lane, bytes: usize) -> Result<(), OutOfSpace> {
    let guard = pin();
    let before = pool.load_u64(pool.root(), Ordering::Acquire);
    let mut tx = pool.begin(lane, &guard);
    let at = tx.alloc(bytes)?;
    tx.store_fresh_u64(at, before);
    tx.store_fresh_u64(at.plus(bytes as u64 - 8), before);
    tx.publish_u64(pool.root(), at.raw())?;
    tx.commit();
    Ok(())
}

/// The blocks of the list.
fn blocks(pool: &Pool) -> Vec<Offset> {
    let next = |at: u64| (at != 0).then(|| Offset::from_raw(at));
    let first = next(pool.load_u64(pool.root(), Ordering::Acquire));
    std::iter::successors(first, |at| next(pool.load_u64(*at, Ordering::Acquire))).collect()
}

/// Opens a pool, which must be sound and have this many blocks.
fn opens_with(path: &Path, expected: usize) -> Pool {
    let (pool, _) = open_again(&options(path));
    let found = blocks(&pool);
    assert_eq!(found.len(), expected);
    let report = check::check(&pool, found);
    assert!(report.is_sound(), "{report:?}");
    pool
}

fn says_what_failed(error: &OpenError) {
    let text = error.to_string();
    assert!(matches!(error, OpenError::Io { .. }), "{text}");
    assert!(!text.contains('\n') && text.len() > 20, "{text}");
}

/// Runs `attempt` with one of its calls failing. Returns its result, and whether that call was reached.
fn with_failure<T>(at: u32, error: Errno, attempt: impl FnOnce() -> T) -> (T, bool) {
    with(
        Failure {
            at,
            is_lasting: false,
            error,
        },
        attempt,
    )
}

fn with<T>(failure: Failure, attempt: impl FnOnce() -> T) -> (T, bool) {
    faults::fail(Some(failure));
    let answer = attempt();
    let came_up = faults::calls() > failure.at;
    faults::fail(None);
    (answer, came_up)
}

/// Runs a test with each call failing in turn, with each error, until it returns that the call was not reached.
fn each_call_fails(mut test: impl FnMut(u32, Errno) -> bool) {
    for error in [Errno::IO, Errno::NOSPC] {
        let calls = (0..CALLS_MAX).find(|&number| !test(number, error));
        assert!(calls.is_some_and(|calls| calls > 0), "{calls:?}");
    }
}

#[test]
fn a_pool_that_cannot_be_made_leaves_nothing_or_a_pool() {
    let mut failures = 0;
    each_call_fails(|number, error| {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("pool");
        let (made, came_up) = with_failure(number, error, || Pool::open(&options(&path)));
        assert_eq!(made.is_err(), came_up, "no failure goes unheard");
        match made {
            Ok(pool) => drop(pool),
            Err(error) => {
                failures += 1;
                says_what_failed(&error);
                let unfinished = folder.path().join("pool.new");
                assert!(!unfinished.exists(), "its space is not kept");
            }
        }
        drop(opens_with(&path, 0));
        came_up
    });
    assert!(failures > 10, "{failures}");
}

/// Creates a pool file with three blocks.
fn make(path: &Path, is_clean: bool) {
    let (pool, _) = Pool::open(&options(path)).unwrap();
    let mut lane = pool.lane();
    for bytes in [104, 5000, 200_000] {
        push(&pool, &mut lane, bytes).unwrap();
    }
    drop(lane);
    if is_clean {
        pool.close().unwrap();
    }
}

#[test]
fn a_pool_that_cannot_be_opened_keeps_what_it_has() {
    for is_clean in [true, false] {
        each_call_fails(|number, error| {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("pool");
            make(&path, is_clean);
            let (opened, came_up) = with_failure(number, error, || Pool::open(&options(&path)));
            assert_eq!(opened.is_err(), came_up, "no failure goes unheard");
            match opened {
                Ok(pool) => drop(pool),
                // On overlayfs a failed sync cannot be told from a page that was not written.
                Err(OpenError::Unclean(file)) if !is_clean && may_have_failed_writes(&file) => {
                    return came_up;
                }
                Err(error) => says_what_failed(&error),
            }
            drop(opens_with(&path, 3));
            came_up
        });
    }
}

#[test]
fn a_pool_that_cannot_grow_is_out_of_space_and_goes_on() {
    let mut refused = 0;
    each_call_fails(|number, error| {
        let mut came_up = false;
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("pool");
        make(&path, true);
        let pool = opens_with(&path, 3);
        let mut lane = pool.lane();
        // A single failure may do no harm, as the pool then asks for less.
        for is_lasting in [false, true] {
            let before = blocks(&pool).len();
            let failure = Failure {
                at: number,
                is_lasting,
                error,
            };
            let (pushed, met) = with(failure, || {
                let blocks = [3 << 20; 4].into_iter();
                let pushed = blocks.map(|bytes| push(&pool, &mut lane, bytes).is_ok());
                pushed.filter(|is_done| *is_done).count()
            });
            assert_eq!(blocks(&pool).len(), before + pushed);
            came_up |= met;
            refused += 4 - pushed;
        }
        // The disk has room again.
        push(&pool, &mut lane, 3 << 20).unwrap();
        let count = blocks(&pool).len();
        drop(lane);
        // As after a crash.
        drop(pool);
        opens_with(&path, count).close().unwrap();
        came_up
    });
    assert!(refused > 10, "{refused}");
}

#[test]
fn a_pool_that_cannot_be_closed_is_trusted_if_its_data_were_written() {
    each_call_fails(|number, error| {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("pool");
        make(&path, true);
        let pool = opens_with(&path, 3);
        let (closed, came_up) = with_failure(number, error, || pool.close());
        assert_eq!(closed.is_err(), came_up, "no failure goes unheard");
        // The first call is the sync of the data.
        match number {
            0 => is_not_trusted(&path),
            _ => drop(opens_with(&path, 3)),
        }
        came_up
    });
}

/// The system tells of a failed write once, by the next sync of any part of the file. Whatever sync that is, no other
/// process may trust the pool: the page may have left the memory.
#[test]
fn a_pool_that_was_not_written_is_not_opened_again() {
    for is_killed in [true, false] {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("pool");
        make(&path, true);
        let pool = opens_with(&path, 3);
        let (noted, came_up) = with_failure(0, Errno::IO, || pool.set_left([1, 2, 3]));
        assert!(came_up);
        noted.expect("a snapshot does not fail for it");
        assert!(pool.sync_error().is_some() && pool.sync().is_err());
        if is_killed {
            drop(pool);
        } else {
            assert!(pool.close().is_err());
        }
        is_not_trusted(&path);
    }
}

/// The pool says that it is not stored, and is refused in the same boot of the machine.
fn is_not_trusted(path: &Path) {
    assert!(is_unstored(path));
    // A child process of another test may have the file open for a moment.
    let until = Instant::now() + Duration::from_secs(60);
    let refusal = loop {
        match Pool::open(&options(path)).err() {
            Some(OpenError::Locked) if Instant::now() < until => std::thread::yield_now(),
            refusal => break refusal,
        }
    };
    assert!(matches!(refusal, Some(OpenError::Unclean(_))));
}

/// Removes the newest block from the list.
fn pop(pool: &Pool, lane: &mut Lane) {
    let guard = pin();
    let newest = Offset::from_raw(pool.load_u64(pool.root(), Ordering::Acquire));
    let before = pool.load_u64(newest, Ordering::Acquire);
    let mut tx = pool.begin(lane, &guard);
    tx.publish_u64(pool.root(), before).unwrap();
    tx.free(newest).unwrap();
    tx.commit();
}

#[test]
fn storage_that_cannot_be_given_back_or_had_again_is_missed_by_nobody() {
    let mut refused = 0;
    each_call_fails(|number, error| {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("pool");
        make(&path, true);
        let pool = opens_with(&path, 3);
        let mut lane = pool.lane();
        for _ in 0..4 {
            push(&pool, &mut lane, 1 << 20).unwrap();
        }
        for _ in 0..4 {
            pop(&pool, &mut lane);
        }
        lane.give_back(&pin());
        let deadline = Instant::now() + Duration::from_secs(60);
        while pool.usage().retired_blocks > 0 {
            pin().flush();
            assert!(Instant::now() < deadline, "{:?}", pool.usage());
        }
        let trim = || while pool.trim_step(0, 512 << 10) {};
        let ((), met_in_trim) = with_failure(number, error, trim);
        trim();
        // Storage that was returned must be allocated again.
        let failure = Failure {
            at: number,
            is_lasting: true,
            error,
        };
        let (pushed, met) = with(failure, || {
            let pushed = (0..4).map(|_| push(&pool, &mut lane, 1 << 20).is_ok());
            pushed.filter(|is_done| *is_done).count()
        });
        refused += 4 - pushed;
        push(&pool, &mut lane, 1 << 20).unwrap();
        let count = blocks(&pool).len();
        assert_eq!(count, 3 + pushed + 1);
        drop((lane, pool));
        opens_with(&path, count).close().unwrap();
        met_in_trim || met
    });
    assert!(refused > 2, "{refused}");
}

/// Free pages that have kept their storage can be used when the disk is full, although others have lost theirs.
#[test]
fn a_full_disk_leaves_what_was_kept_for_it() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("pool");
    make(&path, true);
    let pool = opens_with(&path, 3);
    let mut lane = pool.lane();
    // Up to the end of the mapped part.
    let room = |pool: &Pool| pool.usage().mapped + pool.usage().free - pool.usage().capacity;
    let mut pushed = 0;
    while pushed < 8 || room(&pool) >= 1 << 20 {
        push(&pool, &mut lane, 1 << 20).unwrap();
        pushed += 1;
    }
    for _ in 0..8 {
        pop(&pool, &mut lane);
    }
    let deadline = Instant::now() + Duration::from_secs(60);
    while pool.usage().retired_blocks > 0 {
        pin().flush();
        assert!(Instant::now() < deadline, "{:?}", pool.usage());
    }
    while pool.trim_step(4 << 20, 512 << 10) {}
    let failure = Failure {
        at: 0,
        is_lasting: true,
        error: Errno::NOSPC,
    };
    let (kept, _) = with(failure, || {
        (0..8)
            .take_while(|_| push(&pool, &mut lane, 1 << 20).is_ok())
            .count()
    });
    assert!((3..=5).contains(&kept), "{kept} MiB of 4");
    let count = blocks(&pool).len();
    drop((lane, pool));
    opens_with(&path, count).close().unwrap();
}

#[test]
fn a_pool_that_cannot_be_set_aside_keeps_its_name() {
    each_call_fails(|number, error| {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("pool");
        make(&path, false);
        let (aside, came_up) = with_failure(number, error, || set_aside(&path, "unclean"));
        assert_eq!(aside.is_err(), came_up, "no failure goes unheard");
        assert_eq!(path.exists(), came_up);
        drop(opens_with(aside.as_deref().unwrap_or(&path), 3));
        came_up
    });
}

/// Both superblocks, as they are on disk.
fn superblocks(path: &Path) -> Vec<u8> {
    let mut bytes = vec![0; 2 * SUPERBLOCK_BYTES as usize];
    fs::File::open(path)
        .unwrap()
        .read_exact_at(&mut bytes, 0)
        .unwrap();
    bytes
}

/// Of a write to the superblock, only some first or last part is on disk, or every other word. The other copy counts,
/// or this one if it is complete. The pool is not lost, and does not count as closed if it was not.
#[test]
fn a_torn_superblock_leaves_the_other() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("pool");
    make(&path, true);
    let closed = superblocks(&path);
    drop(opens_with(&path, 3));
    let opened = superblocks(&path);
    // The two copies of the superblock are written one after the other, so a crash can tear only one of them.
    let words = SUPERBLOCK_BYTES as usize / 8;
    let mut taken_for_closed = 0;
    for (from, to) in [(&closed, &opened), (&opened, &closed)] {
        let is_changed = |word: &usize| from[word * 8..][..8] != to[word * 8..][..8];
        let changed: Vec<usize> = (0..words).filter(is_changed).collect();
        assert!(changed.len() > 1, "{changed:?}");
        for torn in 0..=changed.len() {
            let parts = [&changed[..torn], &changed[torn..]];
            let others: Vec<usize> = changed.iter().copied().skip(torn % 2).step_by(2).collect();
            for part in [parts[0], parts[1], &others[..]] {
                let mut bytes = from.clone();
                for word in part {
                    bytes[word * 8..][..8].copy_from_slice(&to[word * 8..][..8]);
                }
                let file = fs::OpenOptions::new().write(true).open(&path).unwrap();
                file.write_all_at(&bytes, 0).unwrap();
                drop(file);
                let (pool, report) = Pool::open(&options(&path)).unwrap();
                assert_eq!(blocks(&pool).len(), 3);
                let is_whole = part.len() == changed.len();
                // If both copies are valid, the copy that was written when the pool was opened has the higher sequence number.
                if part.is_empty() || is_whole {
                    assert_eq!(report.recovered, is_whole || from == &opened);
                }
                taken_for_closed += usize::from(!report.recovered);
            }
        }
    }
    assert!(taken_for_closed > 0);
}
