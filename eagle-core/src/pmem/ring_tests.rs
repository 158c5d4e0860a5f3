//! Tests of the log ring: comparison with a plain vector, readers in other threads, and restarts.

use super::{ANY_STATE, Lapped, Pool, PoolOptions, RING_LABEL_BYTES, RingRecord, check};
use crate::sync::pin;
use std::{
    path::PathBuf,
    sync::Arc,
    sync::atomic::{AtomicBool, Ordering},
    task::Waker,
    time::Duration,
};

fn options(path: Option<PathBuf>) -> PoolOptions {
    PoolOptions {
        path,
        size_max: 16 << 20,
        lanes: 4,
        boot_id: [1; 16],
        hash_seed: [2; 16],
        pool_id: [3; 16],
    }
}

fn pool() -> Pool {
    Pool::open(&options(None)).unwrap().0
}

fn record(body: &[u8]) -> RingRecord<'_> {
    RingRecord {
        enters: 0,
        bring: b"",
        body,
        leaves: 0,
    }
}

/// Everything that can be read.
fn contents(pool: &Pool) -> Vec<u8> {
    let state = pool.ring_state();
    let mut bytes = vec![0; (state.head - state.floor) as usize];
    let mut reader = pool.ring_reader(state.floor, false).unwrap();
    assert_eq!(reader.read(&mut bytes), Ok(bytes.len()));
    bytes
}

#[test]
fn it_keeps_the_end_of_the_stream_through_resizing_and_restarts() {
    let directory = tempfile::tempdir().unwrap();
    let options = options(Some(directory.path().join("pool")));
    let (mut pool, _) = Pool::open(&options).unwrap();
    pool.ring_resize(&mut pool.lane(), &pin(), Some(2000))
        .unwrap();
    let mut stream = Vec::new();
    let mut random = 1u64;
    for round in 0..2000u32 {
        random = random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        let len = (random >> 40) as usize % if round % 50 == 0 { 5000 } else { 90 } + 1;
        let body: Vec<u8> = (0..len).map(|i| (round as usize * 7 + i) as u8).collect();
        assert_eq!(
            pool.ring_append(&record(&body)),
            Some((stream.len() + len) as u64)
        );
        stream.extend_from_slice(&body);
        match round % 100 {
            31 => pool
                .ring_resize(&mut pool.lane(), &pin(), Some(u64::from(round) * 3))
                .unwrap(),
            // Closed, or left as by kill -9.
            63 => {
                pool.close().unwrap();
                pool = Pool::open(&options).unwrap().0;
            }
            87 => {
                drop(pool);
                pool = Pool::open(&options).unwrap().0;
            }
            _ => {}
        }
        let state = pool.ring_state();
        assert_eq!(state.head, stream.len() as u64);
        assert_eq!(contents(&pool), stream[state.floor as usize..]);
        if round % 100 == 30 {
            assert!(state.head - state.floor >= state.kept_bytes);
            assert_eq!(check::check(&pool, []).faults, Vec::<String>::new());
        }
    }
    pool.ring_resize(&mut pool.lane(), &pin(), None).unwrap();
    assert_eq!(pool.ring_append(&record(b"nobody listens")), None);
    assert!(check::check(&pool, []).is_sound());
    let state = pool.ring_state();
    assert_eq!((state.kept_bytes, state.head), (0, stream.len() as u64));
}

#[test]
fn readers_are_brought_into_the_state_of_a_record() {
    let pool = pool();
    pool.ring_resize(&mut pool.lane(), &pin(), Some(1000))
        .unwrap();
    let append = |enters, body, leaves| {
        let bring = format!("[{enters}]");
        let bring = bring.as_bytes();
        pool.ring_append(&RingRecord {
            enters,
            bring,
            body,
            leaves,
        })
        .unwrap();
    };
    append(0, b"a", 0);
    append(0, b"b", 0);
    append(3, b"c", 4);
    append(4, b"d", 4);
    pool.ring_forget_state();
    append(4, b"e", 4);
    assert_eq!(contents(&pool), b"[0]ab[3]cd[4]e");
}

#[test]
fn a_damaged_byte_is_found() {
    let pool = pool();
    pool.ring_resize(&mut pool.lane(), &pin(), Some(2000))
        .unwrap();
    pool.ring_append(&record(&[7; 1000])).unwrap();
    assert!(check::check(&pool, []).is_sound());
    let (at, _) = pool.ring_block().unwrap();
    pool.store_hint_u64(at.plus(304), 1);
    assert_eq!(check::check(&pool, []).faults.len(), 1);
}

/// What is written between two rings is in neither. So a reader of the first must not continue in the second, as if
/// nothing were missing.
#[test]
fn a_reader_does_not_go_on_in_the_next_ring() {
    let pool = pool();
    let resize = |kept| pool.ring_resize(&mut pool.lane(), &pin(), kept).unwrap();
    resize(Some(2000));
    for holds in [false, true] {
        let mut reader = pool.ring_reader(pool.ring_state().head, holds).unwrap();
        resize(None);
        assert_eq!(pool.ring_append(&record(b"missed")), None);
        resize(Some(2000));
        assert!(reader.poll(Waker::noop()), "there is something to hear");
        assert!(pool.ring_append(&record(b"later")).is_some());
        assert_eq!(reader.read(&mut [0; 9]), Err(Lapped));
    }
}

#[test]
fn an_idle_ring_keeps_one_waker_for_each_living_reader() {
    struct Idle;
    #[expect(clippy::manual_noop_waker, reason = "the test counts the references")]
    impl std::task::Wake for Idle {
        fn wake(self: Arc<Self>) {}
    }
    let (pool, idle) = (pool(), Arc::new(Idle));
    pool.ring_resize(&mut pool.lane(), &pin(), Some(2000))
        .unwrap();
    let reader = || pool.ring_reader(pool.ring_state().head, false).unwrap();
    let (stays, leaves) = (reader(), reader());
    for reader in [&stays, &leaves] {
        assert!(!reader.poll(&idle.clone().into()));
    }
    assert_eq!(Arc::strong_count(&idle), 3);
    drop(leaves);
    assert_eq!(Arc::strong_count(&idle), 2);
    assert!(!stays.poll(Waker::noop()));
    assert_eq!(Arc::strong_count(&idle), 1);
}

#[test]
fn an_alarm_rings_when_its_share_of_the_ring_is_unread_or_a_writer_waits() {
    struct Rings(std::sync::mpsc::Sender<()>);
    impl std::task::Wake for Rings {
        fn wake(self: Arc<Self>) {
            self.0.send(()).unwrap();
        }
    }
    let (pool, (sender, rings)) = (pool(), std::sync::mpsc::channel());
    let alarm = Waker::from(Arc::new(Rings(sender)));
    pool.ring_resize(&mut pool.lane(), &pin(), Some(2000))
        .unwrap();
    let mut reader = pool.ring_reader(0, true).unwrap();
    let size = reader.behind().1 as usize;
    reader.set_alarm(2, &alarm);
    assert!(!reader.poll(Waker::noop()));
    pool.ring_append(&record(&vec![0; size / 2]));
    assert!(rings.try_recv().is_err());
    pool.ring_append(&record(b"x"));
    assert_eq!(rings.try_iter().count(), 1);
    reader.set_alarm(2, &alarm);
    assert_eq!(rings.try_iter().count(), 1, "it is due already");

    reader.read(&mut vec![0; size / 2]).unwrap();
    reader.set_alarm(2, &alarm);
    std::thread::scope(|scope| {
        scope.spawn(|| pool.ring_append(&record(&vec![0; size])));
        rings.recv().unwrap();
        assert_eq!(reader.read(&mut [0; 2]), Ok(1));
    });
}

#[test]
fn the_label_and_a_head_from_elsewhere_last() {
    let directory = tempfile::tempdir().unwrap();
    let options = options(Some(directory.path().join("pool")));
    let label: [u8; RING_LABEL_BYTES] = std::array::from_fn(|i| i as u8 + 1);
    let (pool, _) = Pool::open(&options).unwrap();
    assert_eq!(pool.ring_label(), [0; RING_LABEL_BYTES]);
    pool.set_ring_label(&mut pool.lane(), &pin(), &label)
        .unwrap();
    pool.set_ring_head(&mut pool.lane(), &pin(), 12_345)
        .unwrap();
    drop(pool);
    let (pool, _) = Pool::open(&options).unwrap();
    assert_eq!(pool.ring_label(), label);
    pool.ring_resize(&mut pool.lane(), &pin(), Some(1)).unwrap();
    assert_eq!(pool.ring_append(&record(b"on")), Some(12_347));
    assert!(pool.ring_reader(12_344, false).is_none());
    assert!(pool.ring_reader(12_348, false).is_none());
    assert!(pool.ring_reader(12_347, false).is_some());
}

/// A byte that depends on its position.
fn byte_at(position: u64) -> u8 {
    (position ^ position >> 8 ^ position >> 16) as u8
}

/// One thread appends, others read. Readers that hold miss nothing; the others see no wrong bytes.
#[test]
fn readers_see_the_stream_or_that_they_were_lapped() {
    let pool = pool();
    pool.ring_resize(&mut pool.lane(), &pin(), Some(1500))
        .unwrap();
    const END: u64 = 300_000;
    let done = AtomicBool::new(false);
    let holding = pool.ring_reader(0, true).unwrap();
    std::thread::scope(|scope| {
        let (pool, done) = (&pool, &done);
        scope.spawn(move || {
            let mut head = 0;
            let mut random = 3u64;
            while head < END {
                random = random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
                let len = ((random >> 40) % 300 + 1).min(END - head);
                let body: Vec<u8> = (head..head + len).map(byte_at).collect();
                head = pool.ring_append(&record(&body)).unwrap();
            }
            done.store(true, Ordering::Release);
        });
        scope.spawn(move || {
            let mut reader = holding;
            let mut bytes = [0; 200];
            while reader.position() < END {
                assert!(reader.wait(Duration::from_secs(20)), "woken");
                let from = reader.position();
                let len = reader
                    .read(&mut bytes)
                    .expect("a holding reader is not lapped");
                for (i, byte) in bytes[..len].iter().enumerate() {
                    assert_eq!(*byte, byte_at(from + i as u64));
                }
            }
        });
        for _ in 0..2 {
            scope.spawn(move || {
                let mut bytes = [0; 700];
                let mut laps = 0;
                while !done.load(Ordering::Acquire) {
                    let Some(mut reader) = pool.ring_reader(pool.ring_state().floor, false) else {
                        continue;
                    };
                    loop {
                        let from = reader.position();
                        match reader.read(&mut bytes) {
                            Ok(0) => break,
                            Ok(len) => {
                                for (i, byte) in bytes[..len].iter().enumerate() {
                                    assert_eq!(*byte, byte_at(from + i as u64));
                                }
                            }
                            Err(Lapped) => {
                                laps += 1;
                                break;
                            }
                        }
                    }
                }
                laps
            });
        }
    });
    assert_eq!(pool.ring_head(), END);
}

#[test]
fn a_record_of_any_state_leaves_the_state_alone() {
    let pool = pool();
    pool.ring_resize(&mut pool.lane(), &pin(), Some(2000))
        .unwrap();
    let append = |state, bring: &[u8], body: &[u8]| {
        let record = RingRecord {
            enters: state,
            bring,
            body,
            leaves: state,
        };
        pool.ring_append(&record).unwrap();
    };
    append(ANY_STATE, b"(?)", b"ping ");
    append(3, b"(3)", b"a ");
    append(ANY_STATE, b"(?)", b"ping ");
    append(3, b"(3)", b"b ");
    pool.ring_forget_state();
    append(ANY_STATE, b"(?)", b"ping ");
    append(3, b"(3)", b"c");
    assert_eq!(contents(&pool), b"ping (3)a ping b ping (3)c");
}

/// Records of all sizes, some larger than the ring, while the ring is resized.
#[test]
fn the_archiver_misses_nothing() {
    let pool = pool();
    let resize = |bytes| {
        pool.ring_resize(&mut pool.lane(), &pin(), Some(bytes))
            .unwrap()
    };
    resize(1000);
    let mut archiver = pool.ring_archiver(0).unwrap();
    assert!(pool.ring_archiver(0).is_none(), "there is one");
    let (mut stream, mut random) = (Vec::new(), 1u64);
    let done = AtomicBool::new(false);
    let archived = std::thread::scope(|scope| {
        let reading = scope.spawn(|| {
            let (mut archived, mut buffer) = (Vec::new(), [0; 700]);
            loop {
                let is_last = done.load(Ordering::Acquire);
                let len = archiver.read(&mut buffer).unwrap();
                archived.extend_from_slice(&buffer[..len]);
                archiver.release();
                if len == 0 && is_last {
                    return archived;
                }
            }
        });
        for round in 0..3000u32 {
            random = random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            let len = (random >> 40) as usize % if round % 40 == 0 { 9000 } else { 300 } + 1;
            let body: Vec<u8> = (0..len).map(|i| (round as usize * 7 + i) as u8).collect();
            pool.ring_append(&record(&body)).unwrap();
            stream.extend_from_slice(&body);
            if round % 100 == 31 {
                resize(u64::from(round % 7) * 500 + 300);
            }
        }
        done.store(true, Ordering::Release);
        reading.join().unwrap()
    });
    assert!(archived == stream);
    drop(archiver);
    assert!(pool.ring_archiver(0).is_none(), "that is overwritten");
    assert!(pool.ring_archiver(pool.ring_head()).is_some());
}

#[test]
fn rescued_readers_miss_nothing_within_their_limit() {
    let pool = pool();
    let resize = |bytes| pool.ring_resize(&mut pool.lane(), &pin(), Some(bytes));
    resize(2000).unwrap();
    let mut limited = pool.ring_rescued_reader(5000).unwrap();
    let bodies: Vec<Vec<u8>> = (0..600_usize)
        .map(|turn| {
            let len = [7, 300, 1900, 40, 9000, 2304, 2305][turn % 7];
            (0..len).map(|at| (at * 31 + turn) as u8).collect()
        })
        .collect();
    let stream = bodies.concat();
    let read_all = |mut reader: super::RingReader| {
        let (mut read, mut bytes) = (Vec::new(), [0; 700]);
        while read.len() < stream.len() {
            let len = reader.read(&mut bytes).unwrap();
            read.extend_from_slice(&bytes[..len]);
        }
        assert!(read == stream);
    };
    let [beside, afterwards] = [(); 2].map(|()| pool.ring_rescued_reader(1 << 30).unwrap());
    std::thread::scope(|scope| {
        scope.spawn(|| read_all(beside));
        for (turn, body) in bodies.iter().enumerate() {
            pool.ring_append(&record(body)).unwrap();
            if turn % 50 == 0 {
                resize([500, 2000, 8000][turn % 3]).unwrap();
            }
        }
    });
    read_all(afterwards);
    assert_eq!(limited.read(&mut [0; 16]), Err(Lapped));
}

#[test]
fn a_polling_reader_is_lapped_only_by_its_own_delay() {
    let is_whole = |lens: &[usize]| {
        let pool = pool();
        pool.ring_resize(&mut pool.lane(), &pin(), Some(2000))
            .unwrap();
        let mut reader = pool.ring_polling_reader(0, 20_000).unwrap();
        let bodies = Vec::from_iter((0..).zip(lens).map(|(byte, len)| vec![byte; *len]));
        for body in &bodies {
            pool.ring_append(&record(body)).unwrap();
        }
        let mut bytes = vec![0; pool.ring_head() as usize];
        reader.read(&mut bytes).is_ok() && bytes == bodies.concat()
    };
    assert!(is_whole(&[100, 2300, 100, 9000, 100, 50_000, 100]));
    assert!(!is_whole(&[50_000, 9000]));
    assert!(!is_whole(&[100; 30]));
    assert!(!is_whole(&[&[9000][..], &[100; 60]].concat()));
}
