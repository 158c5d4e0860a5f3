//! A full synchronisation takes several node timeouts. Replicas leave a lossless shard and return empty, and the primary fails meanwhile.
//! The shard has any `min-replicas-to-write` that its replicas can meet. These laws must hold:
//!
//! 1. A replica without a copy never becomes the primary.
//! 2. Once all nodes are back, the shard acknowledges writes again, and has all that it has acknowledged before.

use super::{Counts, LONG_MS, Mishap, NODE_TIMEOUT_MS, ROUNDS, Run, STEP_MS};
use crate::world::HostIndex;
use rand::RngExt;
use rand::seq::IndexedRandom;

const COPY_MS_MAX: u64 = 6 * NODE_TIMEOUT_MS;

pub fn run(seed: u64, counts: &mut Counts) -> Result<(), String> {
    let mut runs = (0..).map(|attempt| Run::new(seed ^ (attempt << 48), None));
    let mut run = (runs.find(|run| run.is_lossless)).expect("most runs are lossless");
    run.copy_ms = run.world.rng.random_range(STEP_MS..COPY_MS_MAX);
    let replicas_min = run.world.rng.random_range(0..run.stores.len());
    for host in 0..run.stores.len() {
        let settings = &mut run.world.guard_mut(host).settings;
        settings.replicas_min = replicas_min;
        let settings = *settings;
        let configured = (run.world).with(host, |state, _| state.configure_lossless(settings));
        assert_eq!(configured, Some(Ok(())));
    }
    for _ in 0..ROUNDS {
        run.await_writes();
        run.empty_some_replicas();
        run.strike_primary();
    }
    run.await_writes();
    run.outcome(seed, counts)
}

impl Run {
    pub(super) fn primary(&self) -> Option<HostIndex> {
        (0..self.stores.len()).find(|host| self.owns_slot(*host))
    }

    fn run_for_up_to(&mut self, span_ms_max: u64) {
        let span_ms = self.world.rng.random_range(STEP_MS..=span_ms_max);
        self.run_for(span_ms);
    }

    /// Sends some replicas `CLUSTER REPLICATE NO ONE`, and attaches them again.
    fn empty_some_replicas(&mut self) {
        let mut hosts = Vec::from_iter((0..self.stores.len()).filter(|it| !self.owns_slot(*it)));
        hosts.retain(|_| self.world.rng.random_bool(0.6));
        for host in &hosts {
            self.note(*host, "====== leaves the shard");
            self.leave_shard(*host);
        }
        self.run_for_up_to(3 * NODE_TIMEOUT_MS);
        while !hosts.is_empty() && self.fault.is_none() {
            if let Some(primary) = self.primary() {
                let id = self.world.hosts[primary].id.to_string();
                hosts.retain(|host| {
                    let reply = (self.world).with(*host, |state, now_ms| {
                        state.replicate(id.as_bytes(), true, now_ms)
                    });
                    reply != Some(Ok(()))
                });
            }
            self.run_for(STEP_MS);
        }
    }

    fn strike_primary(&mut self) {
        self.run_for_up_to(self.copy_ms);
        let rng = &mut self.world.rng;
        let all = [Mishap::Kill, Mishap::Shutdown, Mishap::Partition];
        let mishap = *all.choose(rng).expect("there are mishaps");
        let down_ms = rng.random_range(100..4 * NODE_TIMEOUT_MS);
        if let Some(host) = self.primary() {
            self.note(host, &format!("====== {mishap:?} for {down_ms} ms"));
            self.strike(host, mishap, down_ms);
            self.run_for(down_ms);
        }
    }

    /// Checks law 2.
    pub(super) fn await_writes(&mut self) {
        let acknowledged = |run: &Run| run.counts.get("acknowledged write").map_or(0, |it| *it);
        let (end_ms, before) = (self.world.now_ms + 3 * LONG_MS, acknowledged(self));
        while self.fault.is_none() && (acknowledged(self) < before + 50 || !self.is_at_rest()) {
            self.run_for(4 * STEP_MS);
            if self.world.now_ms > end_ms {
                self.fail("all nodes are back, and the shard acknowledges no writes".to_owned());
            }
        }
        if !(self.primary()).is_some_and(|host| self.has_all_acknowledged(host)) {
            self.fail("an acknowledged write is lost".to_owned());
        }
    }
}
