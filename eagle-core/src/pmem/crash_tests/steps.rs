//! Crashes of long transactions that reuse their blocks and cut their logs.

use std::collections::HashSet;
use std::sync::atomic::Ordering;

use super::{
    Offset, Rng, SIZE_MAX, Script, Sim, Step, alone, crash_between_lines, crash_everywhere, run,
};
use crate::pmem::Steps;

impl Step<'_, '_> {
    fn begin_steps(&mut self) -> Steps {
        let base = self.tx.savepoint();
        self.tx.steps_from(base, self.tx.allocated_bytes())
    }

    fn block(&self, slot: usize) -> Offset {
        Offset::from_raw(self.tx.pool().load_u64(self.slot(slot), Ordering::Relaxed))
    }

    /// Replaces two values in turn, with blocks of at least `size` bytes. Each step also changes a block in place, and counts.
    fn churn(&mut self, steps: &mut Steps, times: u8, size: usize) {
        let mut blocks = HashSet::new();
        for time in 0..times {
            let slot = usize::from(time % 2);
            self.set(slot, time, 16, size);
            self.count();
            blocks.insert(self.block(slot));
            self.tx
                .write_bytes(self.block(slot).plus(11), b"ab")
                .unwrap();
            self.state.slots[slot].as_mut().unwrap()[3..5].copy_from_slice(b"ab");
            self.tx.end_step(steps);
        }
        assert!(blocks.len() <= 3, "{} blocks", blocks.len());
    }
}

fn script() -> Script {
    let mut script: Script = Vec::new();
    let mut tx = |commits, steps: &'static dyn Fn(&mut Step<'_, '_>)| {
        script.push((commits, Box::new(steps)));
    };
    tx(true, &|step| step.set(0, b'a', 40, 0));
    for commits in [true, false] {
        // More names than one entry holds, and a publish at the end.
        tx(commits, &|step| {
            let mut steps = step.begin_steps();
            step.churn(&mut steps, 20, 0);
            step.set(0, b'b', 16, 0);
        });
        // Runs, and a record for the log ring.
        tx(commits, &|step| {
            let mut steps = step.begin_steps();
            step.churn(&mut steps, 6, 40_000);
            step.log(1, 60);
        });
    }
    tx(true, &|step| {
        // Steps that overwrite some bytes again, and others for the first time. One step fails.
        let mut steps = step.begin_steps();
        for (skip, bytes) in [
            (2, "abc"),
            (3, "de"),
            (4, "fghij"),
            (0, "klm"),
            (1, "nopqrs"),
        ] {
            step.write_node(skip, bytes.as_bytes());
            step.tx.end_step(&mut steps);
        }
        step.churn(&mut steps, 5, 0);
        let point = step.savepoint();
        step.set(1, b'c', 16, 0);
        step.write_node(1, b"failed");
        step.rollback_to(&point);
        step.tx.end_step(&mut steps);
        step.churn(&mut steps, 3, 0);
    });
    tx(true, &|step| {
        // Steps that cross the end of the log's first chunk, which is then cut off and linked again.
        let mut steps = step.begin_steps();
        step.set(2, b'w', 16, 0);
        step.churn(&mut steps, 2, 0);
        for fill in *b"xy" {
            (0..260).for_each(|_| step.count());
            step.set_again(2, fill, 17);
            step.tx.end_step(&mut steps);
            step.set(2, fill, 16, 0);
            step.tx.end_step(&mut steps);
        }
    });
    for is_undone in [false, true] {
        // A step that is a series itself.
        script.push((
            true,
            Box::new(move |step| {
                let mut outer = step.begin_steps();
                step.churn(&mut outer, 4, 0);
                let point = step.savepoint();
                let mut inner = step.begin_steps();
                step.churn(&mut inner, 5, 0);
                step.churn(&mut inner, 5, 40_000);
                step.churn(&mut inner, 2, 0);
                if is_undone {
                    step.rollback_to(&point);
                }
                step.tx.end_step(&mut outer);
                step.churn(&mut outer, 3, 0);
            }),
        ));
    }
    script.push((
        true,
        Box::new(|step| {
            // All is undone, and the transaction goes on.
            let point = step.savepoint();
            let mut steps = step.begin_steps();
            step.churn(&mut steps, 6, 0);
            step.rollback_to(&point);
            assert!(step.tx.is_empty());
            step.set(1, b'd', 16, 0);
        }),
    ));
    script
}

#[test]
fn a_transaction_that_reuses_its_blocks_survives_any_crash() {
    alone(
        "pmem::crash_tests::steps::a_transaction_that_reuses_its_blocks_survives_any_crash",
        || {
            let sim = Sim::new(SIZE_MAX, 2);
            let spans = run(&sim, &script());
            let images = crash_everywhere(&sim, &spans).unwrap()
                + crash_between_lines(&sim, &spans, &mut Rng(6), 6, 100).unwrap();
            assert!(images > 5000, "{images}");
        },
    );
}
