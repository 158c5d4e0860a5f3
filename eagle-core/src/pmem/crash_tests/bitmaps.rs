//! Crashes in a pool whose slabs have their bitmaps apart.

use super::{Rng, SIZE_MAX, Script, Sim, crash_between_lines, crash_everywhere, run};

/// Slabs of both kinds are made, and released with their pages of bitmaps when `verify` finds them empty.
#[test]
fn bitmaps_apart_survive_any_crash() {
    let script: Script = vec![
        (true, Box::new(|step| step.set(0, b'a', 40, 0))),
        (true, Box::new(|step| step.tx.pool().keep_bitmaps_apart())),
        (true, Box::new(|step| step.set(0, b'b', 200, 0))),
        (false, Box::new(|step| step.set(1, b'c', 1, 0))),
        (true, Box::new(|step| step.set(1, b'd', 10, 20_000))),
        (true, Box::new(|step| step.set_again(0, b'e', 2))),
        (true, Box::new(|step| step.delete(1))),
    ];
    let sim = Sim::new(SIZE_MAX, 2);
    let spans = run(&sim, &script);
    crash_everywhere(&sim, &spans).unwrap();
    crash_between_lines(&sim, &spans, &mut Rng(5), 4, 12).unwrap();
}
