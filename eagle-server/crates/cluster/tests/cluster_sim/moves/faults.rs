//! Faults that are aimed at the steps of moves: at their two nodes, at the replicas of those, or at any other node.

use super::{NODE_TIMEOUT_MS, Run};
use crate::world::HostIndex;
use eagle_cluster::state::Takeover;
use rand::RngExt;
use rand::seq::IndexedRandom;
use std::collections::BTreeSet;

#[derive(Debug)]
pub(super) enum Fault {
    /// kill -9 or a power cut, and the time until the restart in milliseconds.
    Crash(HostIndex, u64),
    /// SIGSTOP, and the time until SIGCONT.
    Stop(HostIndex, u64),
    /// These hosts are cut off from all others, for this time.
    Partition(Vec<HostIndex>, u64),
    /// Frames from the first host of each pair do not reach the second, for this time.
    Cut(BTreeSet<(HostIndex, HostIndex)>, u64),
    Heal,
    /// As `Crash`, and the host starts without its data.
    LoseData(HostIndex, u64),
    /// CLUSTER FAILOVER at a replica.
    Failover(HostIndex),
    /// CLUSTER RESET at a replica or the witness, which then joins again.
    Reset(HostIndex),
    /// These replicas and witnesses are lost for good, and new nodes start after this time.
    Replace(Vec<HostIndex>, u64),
}

impl Run {
    /// A job of `host` has taken a step. Perhaps a fault follows within milliseconds.
    pub(super) fn aim_fault(&mut self, host: HostIndex, peer: HostIndex) {
        if self.faults_left == 0 || !self.world.rng.random_bool(0.12) {
            return;
        }
        self.faults_left -= 1;
        let (count, rng) = (self.stores.len(), &mut self.world.rng);
        let end = if rng.random_bool(0.6) { host } else { peer };
        let replicas = (0..count).filter(|other| self.stores[*other].primary == Some(end));
        let replica = replicas.collect::<Vec<_>>().choose(rng).copied();
        let victim = match rng.random_range(0..10) {
            0 => rng.random_range(0..count),
            1 => replica.unwrap_or(end),
            _ => end,
        };
        let lasts_ms = match rng.random_bool(0.3) {
            true => rng.random_range(10..NODE_TIMEOUT_MS),
            false => rng.random_range(NODE_TIMEOUT_MS..5 * NODE_TIMEOUT_MS),
        };
        let fault = match (rng.random_range(0..8), replica) {
            (0, Some(replica)) => Fault::Failover(replica),
            (1, _) => Fault::Stop(victim, lasts_ms),
            (2, _) => Fault::Partition(vec![victim], lasts_ms),
            (3, _) => Fault::Partition(vec![host, peer], lasts_ms),
            (4, _) => {
                let cut = (0..count).filter(|other| *other == victim || rng.random_bool(0.3));
                Fault::Partition(cut.collect(), lasts_ms)
            }
            _ => Fault::Crash(victim, lasts_ms),
        };
        let delay_ms_max = if rng.random_bool(0.5) { 4 } else { 30 };
        let at_ms = self.world.now_ms + rng.random_range(0..delay_ms_max);
        self.faults.push((at_ms, fault));
    }

    /// Lets the faults happen that are due.
    pub(super) fn strike(&mut self) {
        let now_ms = self.world.now_ms;
        let due = self.faults.extract_if(.., |(at_ms, _)| *at_ms <= now_ms);
        for (_, fault) in due.collect::<Vec<_>>() {
            let at_ms = self.world.elapsed_ms();
            self.trace.push(format!("{at_ms:6} ======: {fault:?}"));
            match fault {
                Fault::Crash(host, down_ms) => {
                    self.count("crash");
                    self.world.crash(host, down_ms);
                }
                Fault::Stop(host, stopped_ms) => {
                    self.count("stop");
                    self.world.stop(host, stopped_ms);
                }
                Fault::Partition(cut, lasts_ms) => {
                    self.count("partition");
                    self.world.split(|host| u8::from(cut.contains(&host)));
                    self.faults.push((now_ms + lasts_ms, Fault::Heal));
                }
                Fault::Cut(cuts, lasts_ms) => {
                    self.count("partition in one direction");
                    self.world.cuts.extend(cuts);
                    self.faults.push((now_ms + lasts_ms, Fault::Heal));
                }
                Fault::Heal => {
                    self.world.cuts.clear();
                    self.world.split(|_| 0);
                }
                Fault::LoseData(host, down_ms) => self.lose_data(host, down_ms),
                Fault::Failover(replica) if self.running(replica).is_some() => {
                    self.count("manual failover");
                    // Refused if the primary is down.
                    self.world.with(replica, |state, now_ms| {
                        state.fail_over(Takeover::Agreed, now_ms).ok()
                    });
                }
                Fault::Failover(_) => {}
                Fault::Reset(host) => self.reset(host),
                Fault::Replace(hosts, down_ms) => self.replace(hosts, down_ms),
            }
        }
    }
}
