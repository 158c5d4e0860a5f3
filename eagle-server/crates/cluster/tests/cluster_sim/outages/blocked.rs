//! The replicas of a lossless shard answer on the bus, but stop making progress, one after another. These laws must hold:
//!
//! 1. Each such replica delays a reply for little more than `cluster-lossless-timeout`.
//! 2. If the primary then fails for a while, no acknowledged write is lost.

use super::store::Blockage;
use super::{Counts, Run, STEP_MS};
use crate::world::HostIndex;
use rand::RngExt;
use rand::seq::IndexedRandom;

const NODE_TIMEOUT_MS: u64 = 8000;

/// The timeout of one second, and the time to notice it and to store a record.
const WAIT_MS_MAX: u64 = 1800;

pub fn run(seed: u64, counts: &mut Counts) -> Result<(), String> {
    let mut run = Run::new(seed, Some(NODE_TIMEOUT_MS));
    run.await_writes();
    let Some(primary) = run.primary() else {
        return run.outcome(seed, counts);
    };
    for host in (0..run.stores.len()).filter(|host| *host != primary) {
        let all = [Blockage::Busy, Blockage::WrongPassword];
        let blockage = all.choose(&mut run.world.rng).copied();
        run.note(host, &format!("====== {blockage:?}"));
        run.count("blocked replica");
        run.stores[host].blockage = blockage;
        let span_ms = run.world.rng.random_range(0..NODE_TIMEOUT_MS);
        run.watch_replies(primary, span_ms);
    }
    run.world.crash(primary, NODE_TIMEOUT_MS / 2);
    for store in &mut run.stores {
        store.blockage = None;
    }
    run.await_writes();
    run.outcome(seed, counts)
}

impl Run {
    /// Checks law 1.
    fn watch_replies(&mut self, primary: HostIndex, span_ms: u64) {
        let (mut held, mut since_ms) = (None, self.world.now_ms);
        for _ in 0..span_ms / STEP_MS {
            self.run_for(STEP_MS);
            let oldest = self.oldest_held(primary);
            if oldest.is_none() || oldest != held {
                (held, since_ms) = (oldest, self.world.now_ms);
            } else if self.world.now_ms > since_ms + WAIT_MS_MAX {
                self.fail("a reply waits for a replica that makes no progress".to_owned());
            }
        }
    }
}
