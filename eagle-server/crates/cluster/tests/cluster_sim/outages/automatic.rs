//! The nodes have the default, `cluster-lossless auto`. The laws of all outages hold, and these too:
//!
//! 1. If the primary fails while a replica is synchronous, no acknowledged write is lost.
//! 2. If the only node with all writes stays away, the shard serves again after a few node timeouts. That node later keeps a copy.

use super::store::Blockage;
use super::{Counts, LONG_MS, Mishap, NODE_TIMEOUT_MS, ROUNDS, Run, STEP_MS};
use crate::world::HostIndex;
use rand::RngExt;
use rand::seq::IndexedRandom;

/// Two node timeouts until an election, and three for the missing node. The rest is for elections that must be repeated.
const DOWN_MS_MAX: u64 = 14 * NODE_TIMEOUT_MS;

/// The outages of [`super::run`].
pub fn run(seed: u64, counts: &mut Counts) -> Result<(), String> {
    let mut run = Run::automatic(seed);
    run.run();
    run.outcome(seed, counts)
}

pub fn run_with_missing_nodes(seed: u64, counts: &mut Counts) -> Result<(), String> {
    let mut run = Run::automatic(seed);
    for _ in 0..ROUNDS {
        run.await_writes();
        run.fail_primary();
    }
    run.await_writes();
    run.lose_only_copy();
    run.come_to_rest();
    run.outcome(seed, counts)
}

impl Run {
    /// Returns a run whose shard has turned lossless failover on by itself.
    fn automatic(seed: u64) -> Run {
        let mut runs = (0..).map(|attempt| Run::new(seed ^ (attempt << 48), None));
        let mut run = (runs.find(|run| !run.is_lossless)).expect("some runs are not lossless");
        (run.is_lossless, run.is_automatic) = (true, true);
        for host in 0..run.world.hosts.len() {
            let settings = &mut run.world.guard_mut(host).settings;
            settings.is_automatic = true;
            let settings = *settings;
            let configured = (run.world).with(host, |state, _| state.configure_lossless(settings));
            assert_eq!(configured, Some(Ok(())));
        }
        run.come_to_rest();
        run
    }

    /// The next `await_writes` checks law 1.
    fn fail_primary(&mut self) {
        let rng = &mut self.world.rng;
        let all = [
            Mishap::Kill,
            Mishap::Shutdown,
            Mishap::PowerCut,
            Mishap::Partition,
        ];
        let mishap = *all.choose(rng).expect("there are mishaps");
        let down_ms = rng.random_range(100..LONG_MS / 2);
        if let Some(host) = self.primary() {
            self.count("failed primary");
            self.note(host, &format!("====== {mishap:?} for {down_ms} ms"));
            self.strike(host, mishap, down_ms);
            self.run_for(down_ms);
        }
    }

    /// Checks law 2. The primary drops its replicas, acknowledges more writes, and stops.
    fn lose_only_copy(&mut self) {
        let Some(primary) = self.primary() else {
            return;
        };
        let others: Vec<HostIndex> = (0..self.stores.len()).filter(|it| *it != primary).collect();
        for host in &others {
            self.stores[*host].blockage = Some(Blockage::Busy);
        }
        self.run_for(8 * NODE_TIMEOUT_MS);
        self.count("only copy gone");
        self.note(primary, "====== stops with the only copy");
        self.world.crash(primary, LONG_MS);
        for store in &mut self.stores {
            store.blockage = None;
        }
        let end_ms = self.world.now_ms + DOWN_MS_MAX;
        while self.fault.is_none() && !others.iter().any(|host| self.is_serving(*host)) {
            self.run_for(STEP_MS);
            if self.world.now_ms > end_ms {
                self.fail("the shard waits too long for its primary".to_owned());
            }
        }
    }
}
