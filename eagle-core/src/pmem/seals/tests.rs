//! Damage is found wherever it is, and nothing else is taken for damage: no crash, no writer, no reuse of a frame.

use super::states::FrameState;
use crate::pmem::layout::{FRAME_BYTES, FRONTIER, PAGE_BYTES, ROOT};
use crate::pmem::sim::{FnMutPrefix, Survivors};
use crate::pmem::superblock::Superblock;
use crate::pmem::{
    Damaged, Offset, OpenError, Pool, PoolOptions, RingRecord, Sim, check, closing_note,
    try_undamaged,
};
use crate::sync::pin;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The sizes of the blocks that the first words of the root area name: two in slabs, and a run.
const SIZES: [usize; 3] = [100, 3000, 40_000];

struct Place {
    _folder: tempfile::TempDir,
    path: PathBuf,
}

impl Place {
    /// A closed pool with seals, whose blocks are filled with 1.
    fn filled() -> Place {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("pool");
        let place = Place {
            _folder: folder,
            path,
        };
        let pool = place.open();
        pool.seals().keep(true).unwrap();
        (0..SIZES.len()).for_each(|number| replace(&pool, number, 1));
        pool.close().unwrap();
        place
    }

    fn try_open(&self) -> Result<Pool, OpenError> {
        let options = PoolOptions {
            path: Some(self.path.clone()),
            size_max: 256 << 20,
            lanes: 4,
            boot_id: [1; 16],
            hash_seed: [2; 16],
            pool_id: [3; 16],
        };
        Pool::open(&options).map(|(pool, _)| pool)
    }

    fn open(&self) -> Pool {
        self.try_open().unwrap()
    }

    fn file(&self) -> File {
        let mut options = File::options();
        options.read(true).write(true).open(&self.path).unwrap()
    }

    fn byte(&self, at: u64) -> u8 {
        let mut byte = [0];
        self.file().read_exact_at(&mut byte, at).unwrap();
        byte[0]
    }

    fn flip(&self, at: u64) {
        self.file().write_all_at(&[self.byte(at) ^ 1], at).unwrap();
    }

    fn blocks(&self) -> [Offset; 3] {
        let pool = self.open();
        let blocks = [0, 1, 2].map(|number| block(&pool, number));
        pool.close().unwrap();
        blocks
    }
}

fn block(pool: &Pool, number: usize) -> Offset {
    Offset::from_raw(pool.load_u64(ROOT.plus(8 * number as u64), Relaxed))
}

/// Puts a new block in the place of one.
fn replace(pool: &Pool, number: usize, byte: u8) {
    let (guard, mut lane, old) = (pin(), pool.lane(), block(pool, number));
    let mut tx = pool.begin(&mut lane, &guard);
    let at = tx.alloc(SIZES[number]).unwrap();
    tx.write_fresh(at, &vec![byte; SIZES[number]]);
    let word = ROOT.plus(8 * number as u64);
    tx.publish_u64(word, at.raw()).unwrap();
    if !old.is_null() {
        tx.free(old).unwrap();
    }
    tx.commit();
}

/// Changes the first word of a block in place.
fn change(pool: &Pool, number: usize, word: u64) {
    let (guard, mut lane) = (pin(), pool.lane());
    let mut tx = pool.begin(&mut lane, &guard);
    tx.store_u64(block(pool, number), word).unwrap();
    tx.commit();
}

fn read(pool: &Pool, number: usize) -> Result<Vec<u8>, Damaged> {
    let guard = pin();
    try_undamaged(|| {
        pool.bytes(block(pool, number), SIZES[number], &guard)
            .to_vec()
    })
}

/// Runs the pass, and returns the bytes that are damaged.
fn damaged_bytes(pool: &Pool) -> u64 {
    while pool.seals().check_step().unwrap() {}
    pool.seals().damaged_bytes()
}

#[test]
fn a_flipped_bit_fails_its_own_block_and_no_other() {
    for (number, size) in SIZES.into_iter().enumerate() {
        let place = Place::filled();
        let at = place.blocks()[number].raw() + size as u64 - 1;
        place.flip(at);
        let pool = place.open();
        assert_eq!(pool.seals().damage(), None, "opening reads no block");
        for (other, size) in SIZES.into_iter().enumerate() {
            let due = match other == number {
                true => Err(at / FRAME_BYTES * FRAME_BYTES),
                false => Ok(vec![1; size]),
            };
            assert_eq!(read(&pool, other).map_err(Damaged::offset), due);
        }
        assert_eq!(damaged_bytes(&pool), FRAME_BYTES);
        assert!(pool.seals().may_unwind());
        pool.close().unwrap();
        assert!(place.open().seals().damage().is_some(), "it is remembered");
    }
}

#[test]
fn reads_take_the_fast_path_once_the_pass_has_ended() {
    let place = Place::filled();
    let pool = place.open();
    assert!(pool.seals().may_unwind() && pool.seals().unchecked_bytes() > 0);
    assert_eq!(damaged_bytes(&pool), 0);
    assert!(!pool.seals().may_unwind() && pool.seals().unchecked_bytes() == 0);
    let blocks = (0..SIZES.len()).map(|number| block(&pool, number));
    assert!(check::check(&pool, blocks).is_sound());
}

#[test]
fn no_write_and_no_close_hides_damage() {
    let place = Place::filled();
    let blocks = place.blocks();
    let pool = place.open();
    assert_eq!(damaged_bytes(&pool), 0);
    // This frame is not changed, so closing must not read it again.
    place.flip(blocks[2].raw() + 20_000);
    change(&pool, 2, 7);
    pool.close().unwrap();
    place.flip(blocks[0].raw() + 50);
    let pool = place.open();
    assert!(try_undamaged(|| change(&pool, 0, 7)).is_err());
    assert!(try_undamaged(|| replace(&pool, 0, 7)).is_err());
    pool.store_hint_u64(blocks[0], 7);
    pool.close().unwrap();
    assert_eq!(damaged_bytes(&place.open()), 2 * FRAME_BYTES);
}

#[test]
fn unchanged_frames_keep_their_seals_through_a_kill() {
    let place = Place::filled();
    let blocks = place.blocks();
    let pool = place.open();
    change(&pool, 0, 7);
    drop(pool);
    assert_eq!(damaged_bytes(&place.open()), 0);
    place.flip(blocks[1].raw());
    assert_eq!(damaged_bytes(&place.open()), FRAME_BYTES);
}

#[test]
fn lost_seals_count_as_damage() {
    let place = Place::filled();
    let blocks = place.blocks();
    let pool = place.open();
    let table = pool.heap().geometry.page(0).raw();
    pool.close().unwrap();
    (place.file().write_all_at(&[0; 4096], table)).unwrap();
    place.flip(blocks[0].raw());
    for _ in 0..2 {
        let pool = place.open();
        assert!(read(&pool, 0).is_err());
        assert!(damaged_bytes(&pool) > PAGE_BYTES);
        pool.close().unwrap();
    }
}

#[test]
fn damaged_roots_are_refused_and_a_damaged_lane_is_renewed() {
    let place = Place::filled();
    let pool = place.open();
    let geometry = pool.heap().geometry;
    change(&pool, 0, 7);
    pool.close().unwrap();
    for at in [ROOT.raw() + 9, geometry.page_table() + 8 * 1000] {
        place.flip(at);
        assert!(matches!(place.try_open(), Err(OpenError::Damaged(_))));
        place.flip(at);
    }
    // With the generation before, the log of the last change would be valid, and undone.
    let lane = geometry.lane(0).raw();
    (place.file().write_all_at(&[place.byte(lane) - 1], lane)).unwrap();
    let pool = place.open();
    assert_eq!(read(&pool, 0).unwrap()[..2], [7, 0]);
    assert_eq!(damaged_bytes(&pool), 0);
}

#[test]
fn a_damaged_ring_laps_its_reader() {
    let place = Place::filled();
    let pool = place.open();
    (pool.ring_resize(&mut pool.lane(), &pin(), Some(1 << 16))).unwrap();
    pool.ring_append(&RingRecord::as_it_is(&[5; 10_000]));
    let (ring, _) = pool.ring_block().unwrap();
    pool.close().unwrap();
    place.flip(ring.raw() + 10);
    let pool = place.open();
    let read = |from| pool.ring_reader(from, false).unwrap().read(&mut [0; 100]);
    assert!(read(0).is_err());
    assert_eq!(read(5000), Ok(100));
}

#[test]
fn the_cold_part_of_a_ring_is_verified_by_its_reader_alone() {
    const BYTES: u64 = 1 << 18;
    let place = Place::filled();
    let pool = place.open();
    assert_eq!(damaged_bytes(&pool), 0);
    (pool.ring_resize(&mut pool.lane(), &pin(), Some(BYTES))).unwrap();
    pool.ring_append(&RingRecord::as_it_is(&vec![5; BYTES as usize]));
    let (medium, ring) = (pool.medium(), pool.ring_block().unwrap().0.raw());
    if !medium.map().drops_cheaply() {
        return;
    }
    let middle = ring + BYTES / 2..ring + BYTES / 2 + PAGE_BYTES;
    // The threads of other tests may hold up the sealing.
    while medium.sealer().state(middle.start / FRAME_BYTES) != FrameState::Unknown {
        medium.map().load_around(middle.clone()).unwrap();
        round(|from| pool.ring_cool_step(from));
    }
    round(|at| pool.seals().recheck_step(at));
    assert!(medium.map().present(middle.clone()).is_empty());
    place.flip(middle.start);
    let read = |from| pool.ring_reader(from, false).unwrap().read(&mut [0; 100]);
    assert_eq!(read(BYTES / 4), Ok(100));
    assert!(read(BYTES / 2).is_err());
}

#[test]
fn frames_that_were_freed_and_returned_raise_no_alarm() {
    let place = Place::filled();
    let pool = place.open();
    replace(&pool, 2, 2);
    pool.close().unwrap();
    let pool = place.open();
    assert!(pool.trim_step(0, 1 << 30));
    while pool.trim_step(0, 1 << 30) {}
    drop(pool);
    let pool = place.open();
    replace(&pool, 2, 3);
    assert_eq!(damaged_bytes(&pool) + pool.seals().harmless_bytes(), 0);
    pool.close().unwrap();
    let pool = place.open();
    assert_eq!(damaged_bytes(&pool) + pool.seals().harmless_bytes(), 0);
}

#[test]
fn a_pool_that_has_grown_gets_tables_for_all_regions() {
    let place = Place::filled();
    let pool = place.open();
    let (guard, mut lane) = (pin(), pool.lane());
    let mut tx = pool.begin(&mut lane, &guard);
    let end = tx.alloc(70 << 20).unwrap().plus(69 << 20);
    tx.write_fresh(end, b"far");
    tx.commit();
    drop((lane, guard));
    pool.close().unwrap();
    place.flip(end.raw());
    assert_eq!(damaged_bytes(&place.open()), FRAME_BYTES);
}

#[test]
fn without_seals_a_pool_has_the_earlier_version() {
    let place = Place::filled();
    let versions = || [8, 4096 + 8].map(|at| place.byte(at));
    assert_eq!(versions(), [7, 7]);
    let pool = place.open();
    pool.seals().keep(false).unwrap();
    change(&pool, 0, 7);
    pool.close().unwrap();
    assert_eq!(versions(), [6, 6]);
    let pool = place.open();
    assert!(!pool.seals().may_unwind());
    pool.seals().keep(true).unwrap();
    pool.close().unwrap();
    place.flip(place.blocks()[1].raw());
    assert_eq!(damaged_bytes(&place.open()), FRAME_BYTES);
}

#[test]
fn sealing_beside_writers_raises_no_alarm() {
    let place = Place::filled();
    let (pool, is_done) = (place.open(), AtomicBool::new(false));
    assert_eq!(damaged_bytes(&pool), 0);
    let (sealer, start) = (pool.medium().sealer(), pool.heap().geometry.heap());
    let heap = start..start + 8 * PAGE_BYTES;
    let frame = block(&pool, 2).raw() / FRAME_BYTES;
    std::thread::scope(|scope| {
        for number in [0, 2] {
            let (pool, is_done) = (&pool, &is_done);
            scope.spawn(move || {
                for word in (0..).take_while(|_| !is_done.load(Relaxed)) {
                    change(pool, number, word);
                    // Some rounds of sealing must find the frame at rest.
                    let pause = std::time::Duration::from_micros(word * 37 % 1000);
                    std::thread::sleep(pause);
                }
            });
        }
        // Counts the times that the frame was changed and then sealed again.
        let (mut reseals, mut was_open) = (0, false);
        while reseals < 100 && pool.seals().damage().is_none() {
            was_open |= sealer.state(frame).is_open();
            sealer.seal_beside_writers([heap.clone()].into_iter());
            if was_open && sealer.state(frame) == FrameState::Checked {
                (reseals, was_open) = (reseals + 1, false);
            }
            sealer.note_absent(heap.clone());
            let _ = sealer.check(heap.clone());
        }
        is_done.store(true, Relaxed);
    });
    assert_eq!(pool.seals().damage(), None);
}

/// Lets the stores to every other line survive.
#[derive(Debug)]
struct Alternate(usize);

impl FnMutPrefix for Alternate {
    fn choose(&mut self, line: usize, stores: usize) -> usize {
        (line + self.0) % 2 * stores
    }
}

#[test]
fn a_crash_at_any_point_raises_no_alarm() {
    let first = Sim::new(1 << 20, 2);
    let (pool, _) = Pool::simulated(&first).unwrap();
    let created = first.points();
    pool.seals().keep(true).unwrap();
    (0..2).for_each(|number| replace(&pool, number, 1));
    pool.close().unwrap();
    let mut replay = first.replay();
    while replay.step() {}
    let second = first.after_crash(replay.image(Survivors::Nothing));
    let (pool, _) = Pool::simulated(&second).unwrap();
    change(&pool, 1, 7);
    replace(&pool, 0, 2);
    pool.close().unwrap();
    // The first run stores a whole table, word by word.
    let images = crash_everywhere(&first, created, false) + crash_everywhere(&second, 0, true);
    assert!(images > 200, "{images}");
}

/// Simulates crashes after the point `start`, and checks that none of them leaves damage. Returns the number of crashes.
fn crash_everywhere(sim: &Sim, start: usize, at_each_store: bool) -> usize {
    let (mut replay, mut images) = (sim.replay(), 0);
    while replay.point() < start && replay.step() {}
    while replay.step() {
        let mut crashed = Vec::new();
        if replay.before_fence() {
            crashed.push(replay.image(Survivors::Nothing));
            let halves = [0, 1].map(|it| replay.image(Survivors::Prefixes(&mut Alternate(it))));
            crashed.extend(halves);
        }
        if replay.before_fence() || at_each_store && replay.at_store() {
            crashed.push(replay.image(Survivors::Everything));
        }
        for image in crashed {
            let (pool, _) = Pool::simulated(&sim.after_crash(image)).unwrap();
            assert_eq!(damaged_bytes(&pool), 0, "at {}", replay.point());
            assert_eq!(pool.seals().harmless_bytes(), 0, "at {}", replay.point());
            images += 1;
        }
    }
    images
}

/// Runs one round: calls `step` with the offset that the previous call returned, from 0 on, until it returns `None`.
fn round(step: impl Fn(u64) -> Option<u64>) {
    let mut next = Some(0);
    while let Some(at) = next {
        next = step(at);
    }
}

fn state_of(pool: &Pool, number: usize) -> FrameState {
    let frame = block(pool, number).raw() / FRAME_BYTES;
    pool.medium().sealer().state(frame)
}

/// Runs rounds of checksumming until block `number` has a checksum. One round may not be enough, because other tests can hold epoch pins.
fn rest(pool: &Pool, number: usize) {
    while state_of(pool, number) != FrameState::Checked {
        round(|at| pool.seals().rest_step(at));
    }
}

#[test]
fn a_crash_while_unchanged_frames_get_checksums_raises_no_alarm() {
    let sim = Sim::new(1 << 20, 2);
    let (pool, _) = Pool::simulated(&sim).unwrap();
    pool.seals().keep(true).unwrap();
    (0..2).for_each(|number| replace(&pool, number, 1));
    let start = sim.points();
    for word in 2..5 {
        // Make two changes that are never flushed: store a hint, and write to a block whose transaction is never committed.
        pool.store_hint_u64(block(&pool, 1).plus(512), word);
        let (guard, mut lane) = (pin(), pool.lane());
        let mut tx = pool.begin(&mut lane, &guard);
        let at = tx.alloc(SIZES[0]).unwrap();
        tx.write_fresh(at, &[word as u8; SIZES[0]]);
        drop(tx);
        drop((lane, guard));
        (0..2).for_each(|number| rest(&pool, number));
        change(&pool, 1, word);
        replace(&pool, 0, word as u8);
    }
    let images = crash_everywhere(&sim, start, false);
    assert!(images > 50, "{images}");
}

#[test]
fn only_a_frame_that_was_unchanged_for_a_round_gets_a_checksum() {
    let place = Place::filled();
    let pool = place.open();
    change(&pool, 1, 7);
    for word in 0..5 {
        change(&pool, 0, word);
        round(|at| pool.seals().rest_step(at));
        assert_eq!(state_of(&pool, 0), FrameState::Sealing);
    }
    rest(&pool, 1);
    let at = block(&pool, 1).raw();
    drop(pool);
    assert_eq!(damaged_bytes(&place.open()), 0);
    place.flip(at);
    assert_eq!(damaged_bytes(&place.open()), FRAME_BYTES);
}

#[test]
fn a_repeated_pass_and_a_change_find_damage_of_a_checked_frame() {
    let finders: [fn(&Pool); 2] = [
        |pool| round(|at| pool.seals().recheck_step(at)),
        |pool| _ = try_undamaged(|| change(pool, 1, 7)),
    ];
    for find in finders {
        let place = Place::filled();
        let pool = place.open();
        assert_eq!(damaged_bytes(&pool), 0);
        place.flip(block(&pool, 1).raw() + 20);
        find(&pool);
        assert_eq!(pool.seals().damaged_bytes(), FRAME_BYTES);
        assert!(read(&pool, 1).is_err());
    }
}

#[test]
fn damage_in_free_space_is_counted_and_forgotten() {
    let place = Place::filled();
    let blocks = place.blocks();
    let pool = place.open();
    replace(&pool, 2, 2);
    pool.close().unwrap();
    // Damage two kinds of free space: a run of pages that was freed, and the free blocks of a slab.
    place.flip(blocks[2].raw() + 5000);
    place.flip(blocks[1].raw() + 3 * FRAME_BYTES);
    for harmless in [2 * FRAME_BYTES, 0] {
        let pool = place.open();
        assert_eq!(damaged_bytes(&pool), 0);
        assert_eq!(pool.seals().harmless_bytes(), harmless);
        pool.close().unwrap();
    }
}

#[test]
fn a_damaged_bitmap_does_not_excuse_the_damage_of_a_block() {
    let place = Place::filled();
    let pool = place.open();
    // Replace block 1 until it is the first block of a slab. Only that block shares a frame with the slab's bitmap.
    while block(&pool, 1).raw() % PAGE_BYTES < SIZES[1] as u64 {
        replace(&pool, 1, 2);
    }
    let at = block(&pool, 1);
    let bitmap = pool.heap().block(at).word.raw();
    pool.close().unwrap();
    let end = at.raw() + SIZES[1] as u64 - 1;
    assert_ne!(end / FRAME_BYTES, bitmap / FRAME_BYTES);
    place.file().write_all_at(&[0; 8], bitmap).unwrap();
    place.flip(end);
    assert_eq!(damaged_bytes(&place.open()), 2 * FRAME_BYTES);
}

#[test]
fn a_tool_corrects_a_flipped_bit_of_the_roots_in_its_own_copy() {
    let place = Place::filled();
    let blocks = place.blocks();
    let table = place.open().heap().geometry.page_table();
    place.open().close().unwrap();
    for at in [
        FRONTIER.raw(),
        FRONTIER.raw() + 6,
        ROOT.raw() + 9,
        table + 8,
    ] {
        place.flip(at);
        let (pool, found) = Pool::inspect(&place.path, [1; 16]).unwrap();
        assert!(
            found.faults.len() == 1 && !found.has_damaged_roots,
            "{found:?}"
        );
        assert_eq!([0, 1, 2].map(|number| block(&pool, number)), blocks);
        assert!(check::check(&pool, blocks).is_sound());
        assert!(matches!(place.try_open(), Err(OpenError::Locked)));
        drop(pool);
        assert!(matches!(
            place.try_open(),
            Err(OpenError::Damaged(_) | OpenError::Truncated { .. })
        ));
        place.flip(at);
    }
}

#[test]
fn opening_takes_the_closing_note_back() {
    let place = Place::filled();
    let pool = place.open();
    pool.seals().set_closing_note(7);
    pool.close().unwrap();
    assert_eq!(closing_note(&place.path), 7);
    drop(place.open());
    place.open().close().unwrap();
    assert_eq!(closing_note(&place.path), 0);
}

/// Release 0.3.0 writes only one copy of the superblock when it opens a pool, and the other copy when it closes the pool. So one copy can
/// be outdated.
#[test]
fn a_superblock_that_may_be_outdated_is_not_believed() {
    let place = Place::filled();
    let keep_only = |copy: &[u8]| {
        place.file().write_all_at(copy, 0).unwrap();
        place.file().write_all_at(&[0; 256], 4096).unwrap();
    };
    let copy = || Vec::from_iter((0..256).map(|at| place.byte(at)));
    let (closed, pool) = (copy(), place.open());
    let mut opened = Superblock::choose(&copy()).unwrap();
    change(&pool, 0, 7);
    pool.close().unwrap();
    opened.boot_id = [9; 16];
    for outdated in [&closed[..], &opened.encode()] {
        keep_only(outdated);
        let refusal = place.try_open().unwrap_err().to_string();
        assert!(refusal.contains("copy of its superblock"), "{refusal}");
    }
}
