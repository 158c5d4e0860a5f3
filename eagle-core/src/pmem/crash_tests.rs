//! Crash tests of the pool on the simulated medium. A script uses every kind of transaction. For a crash at every
//! point of it, and for every image that the crash may leave (for many pending lines: samples), recovery must find the
//! state before or after the transaction in flight, no leaked or dangling block, and a pool that works.
//!
//! The second half tests these tests: with the flushes or fences of any one site left out, or with lost log entries,
//! they must fail.

mod bitmaps;
mod lanes;
mod steps;

use super::{
    Offset, Pool, RingRecord, Savepoint, Sim, Site, Tx, check,
    sim::{FnMutPrefix, Image, Muted, Replay, Survivors},
};
use crate::pmem::tests_alone::alone;
use crate::sync::pin;
use std::{collections::HashSet, sync::atomic::Ordering};

const SIZE_MAX: u64 = 64 * 65536;
const SLOTS: usize = 8;

/// What these tests keep in the root area: a counter, eight slots that refer to blocks (the first word is the length,
/// then comes the content), and a node of plain bytes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct RootModel {
    counter: u64,
    slots: [Option<Vec<u8>>; SLOTS],
    node: [u8; 24],
    /// Everything added to the log ring since it was created.
    stream: Vec<u8>,
}

fn counter_at(pool: &Pool) -> Offset {
    pool.root().plus(8)
}

fn slot_at(pool: &Pool, slot: usize) -> Offset {
    // Each in another cache line.
    pool.root().plus(64 + slot as u64 * 64)
}

fn node_at(pool: &Pool) -> Offset {
    pool.root().plus(1024)
}

fn read(pool: &Pool) -> (RootModel, Vec<Offset>) {
    let guard = pin();
    let mut state = RootModel {
        counter: pool.load_u64(counter_at(pool), Ordering::Acquire),
        ..RootModel::default()
    };
    let mut blocks = Vec::new();
    for (slot, value) in state.slots.iter_mut().enumerate() {
        let at = Offset::from_raw(pool.load_u64(slot_at(pool, slot), Ordering::Acquire));
        if !at.is_null() {
            blocks.push(at);
            let len = pool.load_u64(at, Ordering::Relaxed) as usize;
            // If the length was lost, the test must still be able to report that.
            let len = len.min(pool.usable_size(at) - 8);
            *value = Some(pool.bytes(at.plus(8), len, &guard).to_vec());
        }
    }
    pool.load_bytes(node_at(pool), &mut state.node);
    (state, blocks)
}

/// Whether the log ring holds the end of `stream`.
fn ring_holds(pool: &Pool, stream: &[u8]) -> Result<(), String> {
    let ring = pool.ring_state();
    if ring.kept_bytes == 0 {
        return match ring.head {
            0 if stream.is_empty() => Ok(()),
            _ => Err("the ring is gone".into()),
        };
    }
    if ring.head != stream.len() as u64 {
        return Err(format!("{ring:?} for {} bytes", stream.len()));
    }
    let mut reader = pool
        .ring_reader(ring.floor, false)
        .ok_or("the floor cannot be read")?;
    let mut bytes = vec![0; (ring.head - ring.floor) as usize];
    let read = reader
        .read(&mut bytes)
        .map_err(|lapped| lapped.to_string())?;
    match read == bytes.len() && bytes == stream[ring.floor as usize..] {
        true => Ok(()),
        false => Err(format!("{ring:?} has other bytes")),
    }
}

fn record(body: &[u8]) -> RingRecord<'_> {
    RingRecord {
        enters: 0,
        bring: b"",
        body,
        leaves: 0,
    }
}

/// Executes steps in a transaction and in the model.
struct Step<'a, 'p> {
    tx: &'a mut Tx<'p>,
    state: &'a mut RootModel,
}

impl Step<'_, '_> {
    fn slot(&self, slot: usize) -> Offset {
        slot_at(self.tx.pool(), slot)
    }

    /// Writes a value of `len` bytes to a new block of at least `size` bytes, and publishes that.
    fn set(&mut self, slot: usize, fill: u8, len: usize, size: usize) {
        let pool = self.tx.pool();
        let old = Offset::from_raw(pool.load_u64(self.slot(slot), Ordering::Relaxed));
        let new = self.tx.alloc(size.max(len + 8)).unwrap();
        self.tx.store_fresh_u64(new, len as u64);
        self.tx.write_fresh(new.plus(8), &vec![fill; len]);
        self.tx.publish_u64(self.slot(slot), new.raw()).unwrap();
        if !old.is_null() {
            self.tx.free(old).unwrap();
        }
        self.state.slots[slot] = Some(vec![fill; len]);
    }

    /// Sets several values, one after the other.
    fn set_again(&mut self, slot: usize, fill: u8, times: usize) {
        for len in (10..).take(times) {
            self.tx.settle();
            self.set(slot, fill, len, 0);
        }
    }

    fn delete(&mut self, slot: usize) {
        let old = self.tx.pool().load_u64(self.slot(slot), Ordering::Relaxed);
        self.tx.publish_u64(self.slot(slot), 0).unwrap();
        self.tx.free(Offset::from_raw(old)).unwrap();
        self.state.slots[slot] = None;
    }

    fn count(&mut self) {
        self.state.counter += 1;
        let at = counter_at(self.tx.pool());
        self.tx.store_u64(at, self.state.counter).unwrap();
    }

    fn write_node(&mut self, skip: usize, bytes: &[u8]) {
        let at = node_at(self.tx.pool()).plus(skip as u64);
        self.tx.write_bytes(at, bytes).unwrap();
        self.state.node[skip..skip + bytes.len()].copy_from_slice(bytes);
    }

    /// Adds to the stream. The record is written when the transaction commits.
    fn log(&mut self, fill: u8, len: usize) {
        let stream = &mut self.state.stream;
        stream.extend((0..len).map(|i| fill.wrapping_add(i as u8)));
    }

    fn savepoint(&mut self) -> (Savepoint, RootModel) {
        (self.tx.savepoint(), self.state.clone())
    }

    fn rollback_to(&mut self, (savepoint, state): &(Savepoint, RootModel)) {
        self.tx.rollback_to(savepoint);
        *self.state = state.clone();
    }
}

type Script = Vec<(bool, Box<dyn Fn(&mut Step<'_, '_>)>)>;

/// The transactions, in order. `true`: it commits; `false`: it is dropped.
fn script() -> Script {
    let mut script: Script = Vec::new();
    let mut tx = |commits, steps: &'static dyn Fn(&mut Step<'_, '_>)| {
        script.push((commits, Box::new(steps)));
    };
    tx(true, &|step| step.set(0, b'a', 40, 0));
    tx(true, &|step| {
        step.count();
        step.set(0, b'b', 40, 0);
    });
    tx(true, &|step| step.count());
    tx(true, &|step| {
        // Only a publish: it needs no log.
        step.state.counter += 1;
        let at = counter_at(step.tx.pool());
        step.tx.publish_u64(at, step.state.counter).unwrap();
    });
    tx(true, &|step| step.set(1, b'c', 200, 0));
    tx(false, &|step| {
        step.set(2, b'd', 40, 0);
        step.set(1, b'e', 40, 0);
        step.write_node(3, b"not to be seen");
        step.count();
    });
    tx(true, &|step| step.write_node(5, b"eleven bytes"));
    tx(true, &|step| {
        // MULTI: several words, nothing published.
        step.set(2, b'f', 30, 0);
        step.set(3, b'g', 31, 0);
        step.delete(1);
        step.tx.settle();
        step.count();
    });
    tx(true, &|step| {
        // MULTI with a command that fails in the middle.
        step.set(4, b'h', 50, 0);
        let point = step.savepoint();
        step.set(4, b'i', 300, 0);
        step.delete(3);
        step.write_node(0, b"transient");
        step.rollback_to(&point);
        step.set(3, b'j', 51, 0);
        step.count();
    });
    tx(true, &|step| {
        // A savepoint right before the end of the log.
        step.count();
        let point = step.savepoint();
        step.set(0, b'k', 40, 0);
        step.rollback_to(&point);
    });
    // A run of pages is replaced, then freed.
    tx(true, &|step| step.set(5, b'l', 100, 70_000));
    tx(true, &|step| step.set(5, b'm', 100, 140_000));
    tx(false, &|step| step.set(6, b'n', 10, 70_000));
    tx(true, &|step| step.delete(5));
    // Runs that start in the same page. One is replaced and freed while the other stays.
    tx(true, &|step| {
        step.set(5, b'1', 100, 40_000);
        step.set(6, b'2', 100, 33_000);
    });
    tx(true, &|step| step.set(5, b'3', 100, 36_000));
    tx(false, &|step| {
        step.set(6, b'4', 100, 33_000);
        step.delete(5);
    });
    tx(true, &|step| {
        step.delete(6);
        step.delete(5);
    });
    tx(true, &|step| {
        // More than the first chunk of the log can hold. The pages of the second chunk are later used for a slab.
        for _ in 0..260 {
            step.count();
        }
    });
    tx(true, &|step| step.set(5, b'o', 3000, 0));
    tx(false, &|step| {
        for _ in 0..260 {
            step.count();
        }
        step.set(6, b'p', 40, 0);
    });
    tx(true, &|step| {
        // A chunk that is added after a savepoint, and cut off again.
        step.count();
        let point = step.savepoint();
        for _ in 0..260 {
            step.count();
        }
        step.rollback_to(&point);
        step.set(6, b'q', 5000, 0);
    });
    // Records in the log ring: with a publish, without one, alone, and for a dropped transaction.
    tx(true, &|step| {
        step.set(5, b'u', 40, 0);
        step.log(1, 60);
    });
    tx(true, &|step| {
        step.count();
        step.log(2, 300);
    });
    tx(true, &|step| step.log(3, 41));
    tx(false, &|step| {
        step.set(5, b'v', 40, 0);
        step.log(4, 100);
    });
    tx(true, &|step| {
        // Only a publish: with a record it needs a log.
        step.state.counter += 1;
        let at = counter_at(step.tx.pool());
        step.tx.publish_u64(at, step.state.counter).unwrap();
        step.log(5, 29);
    });
    tx(true, &|step| {
        step.delete(5);
        step.log(6, 90);
    });
    for round in 0..4 {
        tx(
            true,
            Box::leak(Box::new(move |step: &mut Step<'_, '_>| {
                // Wraps around the ring.
                step.set(6, b'w' + round, 50 + usize::from(round), 0);
                step.count();
                step.log(10 + round, 170);
            })),
        );
    }
    tx(true, &|step| {
        // Larger than the ring.
        step.set(6, b'z', 20, 0);
        step.log(20, 1300);
    });
    tx(true, &|step| step.set(5, b'x', 30, 0));
    tx(true, &|step| {
        // Allocated and freed by the same transaction.
        step.set(7, b'r', 40, 0);
        step.tx.settle();
        step.set(7, b's', 41, 0);
    });
    tx(true, &|step| {
        // More blocks than one entry can name, and a rollback that cuts off the entry with the first of them.
        step.set_again(7, b'A', 12);
        let point = step.savepoint();
        step.set_again(7, b'B', 12);
        step.rollback_to(&point);
        step.set_again(7, b'C', 6);
        step.count();
    });
    tx(false, &|step| step.set_again(7, b'D', 20));
    tx(true, &|step| step.set_again(7, b'E', 17));
    tx(true, &|step| {
        step.set_again(7, b'F', 17);
        step.tx.settle();
        step.log(30, 50);
    });
    tx(true, &|step| {
        // Blocks of slabs, and a run among them.
        step.set_again(7, b'G', 3);
        step.set(2, b'G', 10, 70_000);
        step.set_again(7, b'H', 3);
    });
    for slot in 0..SLOTS {
        tx(
            true,
            Box::leak(Box::new(move |step: &mut Step<'_, '_>| {
                step.count();
                if step.state.slots[slot].is_some() {
                    step.delete(slot);
                } else {
                    step.set(slot, b't', 17, 0);
                }
            })),
        );
    }
    script
}

/// The part of the record in which a transaction ran, and the states before and after it.
struct Span {
    begin: usize,
    end: usize,
    before: RootModel,
    after: RootModel,
}

/// Runs the script on a medium. Returns when each transaction ran.
fn run(sim: &Sim, script: &Script) -> Vec<Span> {
    run_on(Pool::lane, sim, script)
}

fn run_on(lane_of: fn(&Pool) -> super::Lane, sim: &Sim, script: &Script) -> Vec<Span> {
    let (pool, report) = Pool::simulated(sim).unwrap();
    assert!(report.created);
    let mut state = RootModel::default();
    let mut spans = vec![Span {
        begin: 0,
        end: sim.points(),
        before: state.clone(),
        after: state.clone(),
    }];
    let mut lane = lane_of(&pool);
    pool.ring_resize(&mut lane, &pin(), Some(1)).unwrap();
    spans.push(Span {
        begin: spans[0].end,
        end: sim.points(),
        before: state.clone(),
        after: state.clone(),
    });
    for (commits, steps) in script {
        let guard = pin();
        let (begin, before) = (sim.points(), state.clone());
        let mut tx = pool.begin(&mut lane, &guard);
        steps(&mut Step {
            tx: &mut tx,
            state: &mut state,
        });
        let logged = &state.stream[before.stream.len()..];
        if *commits && !logged.is_empty() {
            tx.commit_logged(&record(logged)).unwrap();
        } else if *commits {
            tx.commit();
        } else {
            drop(tx);
            state = before.clone();
        }
        spans.push(Span {
            begin,
            end: sim.points(),
            before,
            after: state.clone(),
        });
    }
    ring_holds(&pool, &state.stream).unwrap();
    assert_eq!(without_stream(read(&pool).0), without_stream(state));
    spans
}

/// The state without the stream, of which a pool only has the end.
fn without_stream(state: RootModel) -> RootModel {
    RootModel {
        stream: Vec::new(),
        ..state
    }
}

/// Opens an image, and looks for anything that a crash at `point` cannot explain.
fn verify(sim: &Sim, image: Image, spans: &[Span], point: usize) -> Result<Sim, String> {
    let crashed = sim.after_crash(image);
    let opened = std::panic::catch_unwind(|| verify_open(&crashed, spans, point));
    match opened {
        Ok(Ok(())) => Ok(crashed),
        Ok(Err(fault)) => Err(format!("crash at point {point}: {fault}")),
        Err(_) => Err(format!("crash at point {point}: panic")),
    }
}

fn verify_open(crashed: &Sim, spans: &[Span], point: usize) -> Result<(), String> {
    let (pool, _) = Pool::simulated(crashed).map_err(|error| error.to_string())?;
    let (state, blocks) = read(&pool);
    let span = spans
        .iter()
        .rfind(|span| span.begin <= point)
        .expect("spans begin at 0");
    let in_flight = point < span.end;
    let is = |expected: &RootModel| {
        without_stream(expected.clone()) == state && ring_holds(&pool, &expected.stream).is_ok()
    };
    let is_explained = is(&span.after) || in_flight && is(&span.before);
    if !is_explained {
        ring_holds(&pool, &span.after.stream)?;
        return Err(format!(
            "state {state:?} is neither\n{:?} nor\n{:?}",
            span.before, span.after
        ));
    }
    let report = check::check(&pool, blocks.iter().copied());
    if !report.is_sound() {
        return Err(format!("{report:?}"));
    }
    while !pool.index_step(1) {}
    let usage = pool.usage();
    if usage.allocated != report.bytes || !usage.exact {
        return Err(format!(
            "{usage:?} but {} bytes are allocated",
            report.bytes
        ));
    }
    // The pool must still work, and new blocks must not overlap existing ones.
    let guard = pin();
    let mut lane = pool.lane();
    let mut seen: HashSet<Offset> = blocks.into_iter().collect();
    let mut tx = pool.begin(&mut lane, &guard);
    for size in [40, 48, 200, 3000, 70_000] {
        let at = tx.alloc(size).map_err(|error| error.to_string())?;
        if !seen.insert(at) {
            return Err(format!("{at:?} was handed out twice"));
        }
        tx.zero_fresh(at, 16);
    }
    tx.store_u64(counter_at(&pool), !0)
        .map_err(|error| error.to_string())?;
    drop(tx);
    match read(&pool).0 == state {
        true => Ok(()),
        false => Err("an unrelated rollback has changed the state".into()),
    }
}

/// A small deterministic generator (SplitMix64).
#[derive(Debug)]
struct Rng(u64);

impl Rng {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ z >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ z >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ z >> 31) % bound
    }
}

/// Random prefixes; every third time all or nothing of each word.
impl FnMutPrefix for Rng {
    fn choose(&mut self, _index: usize, stores: usize) -> usize {
        match self.below(3) {
            0 => stores * self.below(2) as usize,
            _ => self.below(stores as u64 + 1) as usize,
        }
    }
}

/// Selects one of all legal images by its number, in mixed radix.
#[derive(Debug)]
struct Numbered(u64);

impl FnMutPrefix for Numbered {
    fn choose(&mut self, _index: usize, stores: usize) -> usize {
        let radix = stores as u64 + 1;
        let digit = self.0 % radix;
        self.0 /= radix;
        digit as usize
    }
}

/// The record from where the pool was complete. A file gets its name only then.
fn replay_made(sim: &Sim, spans: &[Span]) -> Replay {
    let mut replay = sim.replay();
    while replay.point() < spans[0].end {
        replay.step();
    }
    replay
}

/// T1: a crash at each point, once with all unflushed stores and once with none.
fn crash_everywhere(sim: &Sim, spans: &[Span]) -> Result<usize, String> {
    let mut replay = replay_made(sim, spans);
    let mut images = 0;
    let (mut stores, mut fences) = (true, true);
    loop {
        // Only stores change the first image, and only fences the second.
        if stores {
            verify(
                sim,
                replay.image(Survivors::Everything),
                spans,
                replay.point(),
            )?;
            images += 1;
        }
        if fences {
            verify(sim, replay.image(Survivors::Nothing), spans, replay.point())?;
            images += 1;
        }
        if !replay.step() {
            return Ok(images);
        }
        (stores, fences) = (replay.at_store(), replay.at_fence());
    }
}

/// T2: crashes before each fence, where only the first stores of each word survive: all images if there are few, else
/// samples. One image in `nested` crashes again during its recovery.
fn crash_between_lines(
    sim: &Sim,
    spans: &[Span],
    rng: &mut Rng,
    samples: u64,
    nested: u64,
) -> Result<usize, String> {
    let mut replay = replay_made(sim, spans);
    let mut images = 0;
    loop {
        if replay.before_fence() {
            let legal = replay.images();
            for sample in 0..legal.min(samples) {
                let image = if legal <= samples {
                    replay.image(Survivors::Prefixes(&mut Numbered(sample)))
                } else {
                    replay.image(Survivors::Prefixes(rng))
                };
                let recovered = verify(sim, image, spans, replay.point())?;
                images += 1;
                if rng.below(nested) == 0 {
                    images += crash_again(&recovered, spans, replay.point(), rng)?;
                }
            }
        }
        if !replay.step() {
            return Ok(images);
        }
    }
}

/// Crashes again during recovery, and during the use that `verify` makes of the pool.
fn crash_again(
    crashed: &Sim,
    spans: &[Span],
    point: usize,
    rng: &mut Rng,
) -> Result<usize, String> {
    let mut replay = crashed.replay();
    let mut images = 0;
    loop {
        if replay.before_fence() {
            for survivors in [
                Survivors::Nothing,
                Survivors::Everything,
                Survivors::Prefixes(rng),
            ] {
                verify(crashed, replay.image(survivors), spans, point)?;
                images += 1;
            }
        }
        if !replay.step() {
            return Ok(images);
        }
    }
}

#[test]
fn a_crash_at_any_point_leaves_before_or_after() {
    let sim = Sim::new(SIZE_MAX, 2);
    let spans = run(&sim, &script());
    let images = crash_everywhere(&sim, &spans).unwrap();
    println!("crash images: {images}");
    assert!(images > 5000, "{images}");
}

#[test]
fn lines_may_persist_in_any_order() {
    let sim = Sim::new(SIZE_MAX, 2);
    let spans = run(&sim, &script());
    let images = crash_between_lines(&sim, &spans, &mut Rng(1), 12, 60).unwrap();
    println!("crash images: {images}");
    assert!(images > 5000, "{images}");
}

/// The value of a word that is published last decides whether the transaction had committed. It must not decide if the
/// word had that value before. Then it says nothing while other stores may be missing, and recovery itself may restore
/// the value before it has truncated the log.
#[test]
fn a_word_that_ends_as_it_began_decides_nothing() {
    let mut script: Script = vec![
        (true, Box::new(|step| step.set(0, b'a', 40, 0))),
        (true, Box::new(|step| step.count())),
    ];
    // INCR and DECR after a SET: the counter's old value is in the log.
    script.push((
        true,
        Box::new(|step| {
            step.set(0, b'b', 40, 0);
            step.count();
            step.state.counter -= 1;
            let at = counter_at(step.tx.pool());
            step.tx.publish_u64(at, step.state.counter).unwrap();
        }),
    ));
    // EXPIREAT with the time that the key already has, after a SET.
    script.push((
        true,
        Box::new(|step| {
            step.set(0, b'c', 40, 0);
            let at = counter_at(step.tx.pool());
            step.tx.publish_u64(at, step.state.counter).unwrap();
        }),
    ));
    let sim = Sim::new(SIZE_MAX, 2);
    let spans = run(&sim, &script);
    crash_everywhere(&sim, &spans).unwrap();
    let images = crash_between_lines(&sim, &spans, &mut Rng(4), 64, 1).unwrap();
    println!("crash images: {images}");
    assert!(images > 1000, "{images}");
}

/// Whether the tests above notice what is missing.
fn is_noticed(sim: &Sim) -> bool {
    std::panic::set_hook(Box::new(|_| {}));
    let spans = std::panic::catch_unwind(|| run(sim, &script()));
    let noticed = match spans {
        Err(_) => true,
        Ok(spans) => {
            crash_between_lines(sim, &spans, &mut Rng(2), 6, u64::MAX).is_err()
                || crash_everywhere(sim, &spans).is_err()
        }
    };
    let _ = std::panic::take_hook();
    noticed
}

/// Reopens a pool that was closed cleanly, changes it, and looks for an image that has the change but is still marked
/// as clean.
fn clean_flag_outlives_a_change(muted: Option<Muted>) -> bool {
    let first = Sim::new(SIZE_MAX, 2);
    let (pool, _) = Pool::simulated(&first).unwrap();
    pool.close().unwrap();
    let mut replay = first.replay();
    while replay.step() {}
    let closed = replay.image(Survivors::Nothing);
    let sim = first.after_crash(closed.clone());
    sim.mute(muted);
    let (pool, report) = Pool::simulated(&sim).unwrap();
    assert!(!report.created && !report.recovered);
    let (mut lane, guard) = (pool.lane(), pin());
    let mut tx = pool.begin(&mut lane, &guard);
    tx.store_u64(counter_at(&pool), 1).unwrap();
    tx.commit();
    let contents = |image: &Image| -> std::collections::BTreeMap<_, _> {
        let beyond_superblocks = image.iter().filter(|(at, _)| *at >= 8192);
        let changed = beyond_superblocks.filter(|(_, line)| **line != [0; 8]);
        changed.map(|(at, line)| (at, *line)).collect()
    };
    let mut replay = sim.replay();
    let mut rng = Rng(3);
    while replay.step() {
        for _ in 0..replay.images().min(20) {
            let image = replay.image(Survivors::Prefixes(&mut rng));
            if contents(&image) != contents(&closed) {
                let crashed = sim.after_crash(image);
                if Pool::simulated(&crashed).is_ok_and(|(_, report)| !report.recovered) {
                    return true;
                }
            }
        }
    }
    false
}

#[test]
fn the_clean_flag_is_gone_before_the_first_change() {
    assert!(!clean_flag_outlives_a_change(None));
    assert!(clean_flag_outlives_a_change(Some(Muted::Flushes(
        Site::Superblock
    ))));
    assert!(clean_flag_outlives_a_change(Some(Muted::Fences(
        Site::Superblock
    ))));
}

#[test]
fn every_missing_flush_or_fence_is_noticed() {
    alone(
        "pmem::crash_tests::every_missing_flush_or_fence_is_noticed",
        look_without_each,
    );
}

fn look_without_each() {
    const TRIES_MAX: usize = 6;
    use Muted::{Fences, Flushes};
    // The superblock's two have a test of their own.
    let mutations = [
        Flushes(Site::Log),
        Fences(Site::Log),
        Flushes(Site::Fresh),
        Flushes(Site::InPlace),
        Fences(Site::Commit),
        Flushes(Site::Ring),
        Fences(Site::Ring),
        Flushes(Site::Publish),
        Fences(Site::Publish),
        Flushes(Site::Bits),
        Fences(Site::Bits),
        Flushes(Site::Generation),
        Fences(Site::Generation),
        Flushes(Site::Rollback),
        Fences(Site::Rollback),
        Flushes(Site::Slab),
        Fences(Site::Slab),
        Flushes(Site::PageTable),
        Fences(Site::PageTable),
        Flushes(Site::Frontier),
        Fences(Site::Frontier),
        Muted::LogEntries,
    ];
    let missed: Vec<Muted> = mutations
        .into_iter()
        .filter(|&muted| {
            // Some errors show only if a freed block is soon reused, which depends on earlier pins.
            let mut tries = (0..TRIES_MAX).map(|_| {
                let sim = Sim::new(SIZE_MAX, 2);
                sim.mute(Some(muted));
                is_noticed(&sim)
            });
            !tries.any(|noticed| noticed)
        })
        .collect();
    assert_eq!(missed, []);
}
