//! Crash tests in which unchanged frames get checksums between any two writes to the keyspace. After a crash, every checksum must match its
//! frame.

use super::super::End;
use super::crash::{NOW_MS, add, hash, members, points, push, set, zadd};
use super::model::{Op, exec, open};
use crate::pmem::Sim;
use crate::pmem::sim::Survivors;

#[test]
fn no_crash_amid_unchanged_frames_raises_an_alarm() {
    let sim = Sim::new(16 << 20, 2);
    let (keyspace, mut worker) = open(&sim);
    let seals = keyspace.seals();
    seals.keep(true).unwrap();
    keyspace.resize_ring(&keyspace.pin(), Some(70_000)).unwrap();
    let (from, to) = ((0, 1), (0, 60));
    let ops = [
        set(70),
        hash(51, 0..40),
        members(52, 30..70),
        zadd(53, 0..60, 0),
        push(End::Tail, 40, 100),
        push(End::Head, 3, 100),
        Op::Rename { from, to },
        add(20, 30),
        add(2, 30),
        hash(51, 30..50),
        zadd(53, 20..30, 1),
        set(51),
    ];
    let mut cuts = Vec::new();
    for op in ops {
        let start = sim.points();
        exec(&keyspace, &mut worker, &[op], NOW_MS).unwrap();
        while keyspace.reap_step(&mut worker, 100) {}
        for _round in 0..2 {
            std::iter::successors(Some(0), |at| seals.rest_step(*at)).for_each(drop);
        }
        cuts.extend(points(&sim, start, 4).into_iter().step_by(3));
    }
    cuts.sort_unstable();
    let (mut replay, mut images) = (sim.replay(), 0);
    while replay.step() {
        if cuts.binary_search(&replay.point()).is_err() {
            continue;
        }
        let survivors = match images % 2 {
            0 => Survivors::Nothing,
            _ => Survivors::Everything,
        };
        let (crashed, _) = open(&sim.after_crash(replay.image(survivors)));
        while crashed.seals().check_step().unwrap() {}
        let found = (crashed.seals().damage(), crashed.seals().harmless_bytes());
        assert_eq!(found, (None, 0), "at {}", replay.point());
        images += 1;
    }
    assert!(images > 50, "{images}");
}
