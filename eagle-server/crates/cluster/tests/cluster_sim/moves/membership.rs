//! An administrator resets voters, or replaces them by new nodes, amid the other faults of a lossless run.

use super::Run;
use super::store::Keys;
use crate::world::{HostIndex, ip_of};
use eagle_cluster::NodeId;
use eagle_cluster::lossless::DataSource;

/// How often the administrator repeats the commands that have had no effect yet.
const REPEAT_MS: u64 = 200;

#[derive(Default)]
pub(super) struct Administrator {
    returning: Vec<Returning>,
    /// The IDs that replaced hosts have had. Each node that knows one gets CLUSTER FORGET.
    pub former_ids: Vec<(NodeId, HostIndex)>,
    acted_ms: u64,
}

/// An empty host that is to join the cluster.
#[derive(Clone, Copy)]
struct Returning {
    host: HostIndex,
    /// A host of its former shard; `None` for the witness.
    beside: Option<HostIndex>,
}

impl Administrator {
    pub fn is_done(&self) -> bool {
        self.returning.is_empty()
    }
}

impl Run {
    /// Whether a host is the witness, or a replica whose primary has all writes.
    fn is_dispensable(&self, host: HostIndex) -> bool {
        let Some(state) = self.running(host) else {
            return false;
        };
        let is_returning = |other: &Returning| other.host == host || other.beside == Some(host);
        let serves = |primary| {
            self.running(primary)
                .is_some_and(|state| state.info_text().contains("state:serving"))
                && self.is_confirmed(primary, 0)
        };
        !self.administrator.returning.iter().any(is_returning)
            && (state.info_text().contains("cluster_witness:yes")
                || !state.my_claim().0 && self.stores[host].primary.is_some_and(serves))
    }

    fn empty(&mut self, host: HostIndex) {
        let beside = self.stores[host].primary.take();
        self.stores[host].keys = Keys::default();
        self.stores[host].copied_ms = None;
        self.administrator
            .returning
            .push(Returning { host, beside });
    }

    /// CLUSTER RESET SOFT: the host keeps its ID, and the others still count on it.
    pub(super) fn reset(&mut self, host: HostIndex) {
        if !self.is_dispensable(host) {
            return;
        }
        // A crash in the middle would leave the host in its shard, with its keys.
        let weather = std::mem::take(&mut self.world.weather);
        let done = (self.world).order(host, |state, now_ms| state.reset(false, true, now_ms));
        self.world.weather = weather;
        done.expect("a replica or a witness can be reset");
        self.count("reset");
        self.empty(host);
    }

    /// The machines of these hosts are lost at once. New nodes start at their addresses.
    pub(super) fn replace(&mut self, mut hosts: Vec<HostIndex>, down_ms: u64) {
        hosts.retain(|host| self.is_dispensable(*host));
        if 2 * hosts.len() >= self.stores.len() {
            self.count("half of the nodes replaced");
        }
        for host in hosts {
            self.count("node replaced");
            self.world.crash(host, down_ms);
            let id = NodeId::random(&mut self.world.rng);
            let machine = &mut self.world.hosts[host];
            self.administrator.former_ids.push((machine.id, host));
            machine.wipe(id);
            machine.guard.as_mut().expect("the run is lossless").source = DataSource::Other;
            self.empty(host);
        }
    }

    pub(super) fn administer(&mut self) {
        if self.world.now_ms < self.administrator.acted_ms + REPEAT_MS {
            return;
        }
        self.administrator.acted_ms = self.world.now_ms;
        for (id, _) in self.administrator.former_ids.clone() {
            for host in 0..self.stores.len() {
                if self.running(host).is_some() {
                    let id = id.as_bytes();
                    self.world
                        .order(host, |state, now_ms| state.forget(id, now_ms).ok());
                }
            }
        }
        let mut returning = std::mem::take(&mut self.administrator.returning);
        returning.retain(|one| !self.bring_back(*one));
        self.administrator.returning = returning;
    }

    fn knows(&self, host: HostIndex, other: HostIndex) -> bool {
        let id = self.world.hosts[other].id.to_string();
        let mut lines = self.world.hosts[host].disk_synced.lines();
        lines.any(|line| line.starts_with(&id) && !line.contains("noaddr"))
    }

    /// CLUSTER MEET, and then CLUSTER REPLICATE. Returns whether the host has its place.
    fn bring_back(&mut self, Returning { host, beside }: Returning) -> bool {
        let mut has_met = true;
        for other in (0..self.stores.len()).filter(|other| *other != host) {
            for (one, other) in [(host, other), (other, host)] {
                if self.knows(one, other) {
                    continue;
                }
                has_met = false;
                if self.running(one).is_some() {
                    let ip = ip_of(other).to_string();
                    self.world.order(one, |state, now_ms| {
                        state.save_config();
                        state
                            .meet(ip.as_bytes(), b"7000", Some(b"17000"), now_ms)
                            .ok()
                    });
                }
            }
        }
        let Some(state) = self.running(host).filter(|_| has_met) else {
            return false;
        };
        let is_unused = state.my_claim().0 && state.my_claim().2.is_empty();
        let Some(beside) = beside.filter(|_| is_unused) else {
            return true;
        };
        let id = self.world.hosts[self.stores[beside].primary.unwrap_or(beside)].id;
        if self.filled_slots(host).is_empty() {
            self.world.order(host, |state, now_ms| {
                state.replicate(id.as_bytes(), true, now_ms).ok()
            });
        }
        false
    }
}
