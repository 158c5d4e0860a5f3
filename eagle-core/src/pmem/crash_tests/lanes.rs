//! Crashes of transactions whose lane lies in the heap.

use super::{
    Pool, Rng, SIZE_MAX, Script, Sim, Survivors, crash_between_lines, crash_everywhere, run_on,
    script,
};

#[test]
fn a_lane_in_the_heap_survives_any_crash() {
    let mut script: Script = script().into_iter().take(11).collect();
    // The log goes on in a further chunk.
    script.push((false, Box::new(|step| (0..260).for_each(|_| step.count()))));
    let added = |pool: &Pool| {
        let _fixed = [pool.lane(), pool.lane()];
        pool.lane_or_new()
    };
    let sim = Sim::new(SIZE_MAX, 2);
    let spans = run_on(added, &sim, &script);
    crash_everywhere(&sim, &spans).unwrap();
    crash_between_lines(&sim, &spans, &mut Rng(5), 4, 12).unwrap();
}

#[test]
fn lanes_end_with_the_room_and_leave_no_trace() {
    for is_closed in [true, false] {
        let sim = Sim::new(SIZE_MAX, 2);
        let (pool, _) = Pool::simulated(&sim).unwrap();
        assert_eq!(pool.reserve_lanes(1000), 2 + 64 * 8);
        let shared = pool.shared().clone();
        if is_closed {
            pool.close().unwrap();
            assert_eq!(shared.heap.usage().used, 0);
        }
        let mut replay = sim.replay();
        while replay.step() {}
        let (pool, _) =
            Pool::simulated(&sim.after_crash(replay.image(Survivors::Nothing))).unwrap();
        assert_eq!(pool.usage().free, SIZE_MAX);
    }
}
