//! `cluster_state`: ok or fail, as this node sees it. In state fail, a node serves no slot.

use super::effect::LogLevel;
use super::open::ClusterState;
use crate::{NodeFlags, SLOT_COUNT};

/// After its start, a primary stays in state fail for this long, in milliseconds, to learn a new configuration before
/// it serves an old one. It need not wait if [nobody can have replaced it](ClusterState::is_in_office).
const WRITABLE_DELAY_MS: u64 = 2000;

/// The shortest and longest time, in milliseconds, that a primary waits for the same reason after being in a minority.
const REJOIN_DELAY_MS: (u64, u64) = (500, 5000);

/// A shorter time between two ticks is no pause, whatever the node timeout is.
const PAUSE_MS_MIN: u64 = 1000;

#[derive(Clone, Debug, Default)]
pub(super) struct HealthClock {
    /// Whether the state is ok.
    pub ok: bool,
    /// Why the state has turned to fail, as last logged.
    reason: &'static str,
    /// When this node first took part in the cluster; its data was loaded by then.
    started_ms: Option<u64>,
    /// When this node last was in a minority.
    minority_ms: u64,
    /// The value of [`ClusterState::heard_ms`] at the end of the last run; 0 if unknown.
    pub(super) heard_ms: u64,
    /// The time of the last tick.
    ticked_ms: Option<u64>,
    /// When this node woke from a long pause, unless a majority has heard from it since.
    woke_ms: Option<u64>,
}

impl HealthClock {
    /// Call this when a majority has elected this node. It then has the newest claim to its slots, and need not wait for another.
    pub(super) fn end_rejoin_delay(&mut self) {
        self.minority_ms = 0;
    }
}

impl ClusterState {
    pub(super) fn evaluate_health(&mut self) {
        let now_ms = self.now_ms;
        let is_primary = self.me().is_primary();
        if is_primary && self.ticks == 0 {
            return;
        }
        let started_ms = *self.health.started_ms.get_or_insert(now_ms);
        let is_new = now_ms.saturating_sub(started_ms) < WRITABLE_DELAY_MS;
        if is_primary && !self.health.ok && is_new && !self.is_in_office(started_ms) {
            return;
        }
        if self.compares_data() {
            self.pending.topology |= std::mem::take(&mut self.health.ok);
            return;
        }
        let voters = self.nodes.values().filter(|node| node.is_voter());
        let (size, reachable) = voters.fold((0, 0), |(size, reachable), node| {
            (size + 1, reachable + usize::from(!node.is_unreachable()))
        });
        let majority = reachable > size / 2;
        if !majority {
            self.health.minority_ms = now_ms;
        }
        let ok = majority && (!self.config.require_full_coverage || self.is_covered());
        if !ok {
            self.log_reason(majority);
        }
        if ok == self.health.ok {
            return;
        }
        let rejoin_delay_ms = self
            .config
            .node_timeout_ms
            .clamp(REJOIN_DELAY_MS.0, REJOIN_DELAY_MS.1);
        if ok && is_primary && now_ms.saturating_sub(self.health.minority_ms) < rejoin_delay_ms {
            return;
        }
        // A replica may have replaced this primary while it was down. Any majority of the voters knows that. With lossless failover, the
        // primary waits for its term instead, and tells clients why.
        let may_be_replaced = !self.me().replicas.is_empty() && !self.is_lossless();
        if ok && may_be_replaced && self.heard_ms() < started_ms {
            return;
        }
        self.health.ok = ok;
        if ok {
            self.health.reason = "";
        }
        self.pending.topology = true;
        self.log(
            LogLevel::Warning,
            format!("Cluster state changed: {}", if ok { "ok" } else { "fail" }),
        );
    }

    /// Call it in each tick. After a pause in which this node may have been replaced, it asks the voters.
    pub(super) fn notice_pause(&mut self) {
        if self
            .pause_end_ms()
            .is_some_and(|end_ms| self.now_ms >= end_ms)
        {
            self.health.woke_ms = Some(self.now_ms);
        }
        self.health.ticked_ms = Some(self.now_ms);
        if !self.is_unheard_since_pause() || !self.me().serves_slots() {
            self.health.woke_ms = None;
            return;
        }
        let voters = self.nodes.values().filter(|node| node.is_voter());
        for link in Vec::from_iter(voters.filter_map(|node| node.outbound)) {
            self.ping_again(link);
        }
    }

    /// If no tick comes before this time, the other nodes may replace this one.
    fn pause_end_ms(&self) -> Option<u64> {
        Some(
            self.health
                .ticked_ms?
                .saturating_add(self.config.node_timeout_ms.max(PAUSE_MS_MIN)),
        )
    }

    fn is_unheard_since_pause(&self) -> bool {
        self.health
            .woke_ms
            .is_some_and(|woke_ms| self.heard_ms() < woke_ms)
    }

    /// From this time on, requests must wait, because this primary may have been replaced without knowing. A tick puts it off. Lossless
    /// failover has leases instead.
    pub(crate) fn doubts_from_ms(&self) -> u64 {
        match self.pause_end_ms() {
            Some(_) if !self.health.ok || !self.me().serves_slots() || self.is_lossless() => {
                u64::MAX
            }
            Some(_) if self.is_unheard_since_pause() => 0,
            end_ms => end_ms.unwrap_or(u64::MAX),
        }
    }

    /// Logs why the cluster is down, if it was up before and the reason is new.
    fn log_reason(&mut self, has_majority: bool) {
        let reason = match has_majority {
            true => {
                "At least one hash slot is not served by any available node (see cluster-require-full-coverage)."
            }
            false => "This node is in a minority partition.",
        };
        let was_up = self.health.ok || !self.health.reason.is_empty();
        if was_up && std::mem::replace(&mut self.health.reason, reason) != reason {
            self.log(
                LogLevel::Warning,
                format!("Cluster is currently down: {reason}"),
            );
        }
    }

    /// The latest time at which a majority of the voters is known to have heard from this node. Within a node timeout
    /// after that, no majority can mark it as failed, so no other node can be elected in its place.
    pub fn heard_ms(&self) -> u64 {
        let voters = self.nodes.iter().filter(|(_, node)| node.is_voter());
        let heard = voters.map(|(key, node)| match *key == self.myself {
            true => self.now_ms,
            false => node.answered_ms,
        });
        let mut heard: Vec<u64> = heard.collect();
        heard.sort_unstable_by_key(|ms| std::cmp::Reverse(*ms));
        heard.get(heard.len() / 2).copied().unwrap_or(0)
    }

    /// That time, rounded down by a small part of the node timeout, so that it need not be saved at each tick.
    pub(crate) fn coarse_heard_ms(&self) -> u64 {
        const STEPS: u64 = 15;
        let heard_ms = self.heard_ms();
        heard_ms - heard_ms % (self.config.node_timeout_ms / STEPS).max(1)
    }

    /// Whether this primary, just started, certainly has not been replaced. It was away for less than a node timeout,
    /// so there was no election. A majority of the voters has answered since the start, and so have all its replicas,
    /// because one might have taken over by CLUSTER FAILOVER TAKEOVER.
    fn is_in_office(&self, started_ms: u64) -> bool {
        let left_ms = self.health.heard_ms;
        let was_short =
            (left_ms..left_ms.saturating_add(self.config.node_timeout_ms)).contains(&self.now_ms);
        let has_answered = |key| self.node(key).answered_ms >= started_ms;
        let mut replicas = self.me().replicas.iter().copied();
        was_short
            && self.heard_ms() >= started_ms
            && replicas.all(|key| {
                self.node(key).is_failed() || self.node(key).had_failed || has_answered(key)
            })
    }

    /// Whether every slot has an owner that has not failed.
    fn is_covered(&self) -> bool {
        let served = self
            .nodes
            .values()
            .filter(|node| !node.flags.contains(NodeFlags::FAIL));
        served
            .map(|node| usize::from(node.slot_count))
            .sum::<usize>()
            == usize::from(SLOT_COUNT)
    }
}
