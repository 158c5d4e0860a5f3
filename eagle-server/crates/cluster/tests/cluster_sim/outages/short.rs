//! A primary and two replicas meet mishaps that each last less than a node timeout. These laws must hold:
//!
//! 1. No write is acknowledged with one copy.
//! 2. After the loss of any one node, at any instant, the shard serves again by itself with every acknowledged write.
//! 3. The shard serves behind a firewall that blocks one direction of a node's bus connections for good, also if a node is then lost.

use super::{Counts, Run, STEP_MS};
use crate::world::HostIndex;
use rand::RngExt;
use rand::seq::IndexedRandom;

const NODE_TIMEOUT_MS: u64 = 8000;
const MISHAP_MS_MAX: u64 = NODE_TIMEOUT_MS / 2;
const COPIES: usize = 3;

/// Longer than any run.
const FOR_GOOD_MS: u64 = 1 << 30;

#[derive(Clone, Copy, Debug)]
enum Mishap {
    Partition,
    Pause,
    /// The node's packets to this other node are lost.
    OneWayCut(HostIndex),
    Firewall(usize),
    /// A large value takes its time to reach all replicas, or only this node.
    SlowLink {
        of_all: bool,
    },
    ClockStep(i64),
}

pub fn run(seed: u64, counts: &mut Counts) -> Result<(), String> {
    let mut run = Run::new(seed, Some(NODE_TIMEOUT_MS));
    run.come_to_rest();
    run.needs_two_copies = true;
    for _ in 0..run.world.rng.random_range(0..8) {
        let span_ms = run.begin_mishap();
        run.run_for(span_ms);
        run.heal(None);
        let pause_ms = run.world.rng.random_range(400..2500);
        run.run_for(pause_ms);
    }
    let lost = match run.world.rng.random_bool(0.8) {
        true => Some(run.lose_a_node()),
        false => {
            run.world.firewall = Some((run.any_host(), run.world.rng.random_range(0..2)));
            run.note(
                0,
                &format!("====== firewall for good: {:?}", run.world.firewall),
            );
            run.run_for(3 * NODE_TIMEOUT_MS);
            run.lose_a_node_behind_the_firewall()
        }
    };
    run.await_service(lost);
    run.outcome(seed, counts)
}

impl Run {
    fn any_host(&mut self) -> HostIndex {
        self.world.rng.random_range(0..COPIES)
    }

    /// Returns the time for which the mishap should last.
    fn begin_mishap(&mut self) -> u64 {
        use Mishap::{ClockStep, Firewall, OneWayCut, Partition, Pause, SlowLink};
        let (host, other) = (self.any_host(), self.any_host());
        let rng = &mut self.world.rng;
        let (span_ms, of_all) = (rng.random_range(STEP_MS..MISHAP_MS_MAX), rng.random());
        let (end, step_ms) = (rng.random_range(0..2), rng.random_range(-600_000..600_000));
        let all = [
            Partition,
            Partition,
            Pause,
            OneWayCut(other),
            Firewall(end),
            SlowLink { of_all },
            ClockStep(step_ms),
        ];
        let mishap = *all.choose(rng).expect("there are mishaps");
        self.note(host, &format!("====== {mishap:?} for {span_ms} ms"));
        let end_ms = self.world.now_ms + span_ms;
        match mishap {
            Partition => {
                self.world.split(|other| u8::from(other == host));
                self.healed_ms = u64::MAX;
            }
            Pause => self.world.stop(host, span_ms),
            OneWayCut(other) => drop(self.world.cuts.insert((host, other))),
            Firewall(end) => self.world.firewall = Some((host, end)),
            SlowLink { of_all } => {
                let slow = (0..COPIES).filter(|other| of_all || *other == host);
                slow.for_each(|other| self.stores[other].receives_until_ms = end_ms);
            }
            ClockStep(step_ms) => drop(
                self.world
                    .with(host, |state, _| state.set_wall_offset(step_ms)),
            ),
        }
        span_ms
    }

    fn heal(&mut self, lost: Option<HostIndex>) {
        self.world.cuts.clear();
        self.world.firewall = None;
        self.world.split(|host| 2 * u8::from(Some(host) == lost));
    }

    /// Ends a node for good, during a mishap or soon after it.
    fn lose_a_node(&mut self) -> HostIndex {
        let span_ms = self.begin_mishap();
        let (lost, at_ms) = (
            self.any_host(),
            self.world.rng.random_range(0..span_ms + 1500),
        );
        self.run_for(at_ms.min(span_ms));
        if at_ms > span_ms {
            self.heal(None);
            self.run_for(at_ms - span_ms);
        }
        // A machine without power refuses no connections.
        let is_silent = self.world.rng.random_bool(0.7);
        self.note(lost, &format!("====== lost, silently: {is_silent}"));
        (self.needs_two_copies, self.healed_ms) = (false, u64::MAX);
        self.world.hosts[lost].side = if is_silent {
            2
        } else {
            self.world.hosts[lost].side
        };
        self.world.crash(lost, FOR_GOOD_MS);
        self.run_for(span_ms.saturating_sub(at_ms));
        self.heal(is_silent.then_some(lost));
        lost
    }

    /// Ends a node in half of the runs in which all three have the data.
    fn lose_a_node_behind_the_firewall(&mut self) -> Option<HostIndex> {
        let is_whole = |host| self.has_all_acknowledged(host);
        let lost = ((0..COPIES).all(is_whole) && self.world.rng.random_bool(0.5))
            .then(|| self.any_host())?;
        self.note(lost, "====== lost");
        (self.needs_two_copies, self.healed_ms) = (false, u64::MAX);
        self.world.hosts[lost].side = 2;
        self.world.crash(lost, FOR_GOOD_MS);
        self.count("lost node behind a firewall");
        Some(lost)
    }

    fn await_service(&mut self, lost: Option<HostIndex>) {
        let acknowledged = |run: &Run| {
            run.counts
                .get("acknowledged write")
                .map_or(0, |count| *count)
        };
        let (end_ms, before) = (self.world.now_ms + 4 * NODE_TIMEOUT_MS, acknowledged(self));
        while self.fault.is_none() && acknowledged(self) < before + 100 {
            self.run_for(4 * STEP_MS);
            if self.world.now_ms > end_ms {
                self.fail("the shard does not serve".to_owned());
            }
        }
        let mut serving = (0..COPIES).filter(|host| self.is_serving(*host));
        if !serving.any(|host| self.has_all_acknowledged(host)) {
            self.fail("an acknowledged write is lost".to_owned());
        }
        self.count(lost.map_or("firewall", |_| "lost node"));
    }
}
