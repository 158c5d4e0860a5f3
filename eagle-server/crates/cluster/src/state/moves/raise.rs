//! Raising this node's config epoch without an election, and without taking slots from a node that serves them.
//!
//! A node has one epoch for all its slots. A new epoch therefore also renews claims that may be out of date: the node may have
//! been replaced by its replica, or may have granted slots to another node. So the epoch is raised in two steps, as a ballot is in
//! Paxos:
//!
//! 1. The node *reserves* the next epoch, and pings the voters and its own replicas with its current claim. Each of
//!    them stores the epoch, so every later election or reservation gets at least that epoch. A node that knows a
//!    better claim sends an UPDATE before it answers, and the reservation is dropped.
//! 2. When a majority and all replicas have answered, the reserved epoch becomes the config epoch.
//!
//! An administrator's commands (BUMPEPOCH, SETSLOT NODE, FAILOVER TAKEOVER) raise the epoch at once, as in Redis.

use crate::state::effect::LogLevel;
use crate::state::open::ClusterState;
use crate::state::rounds::Round;

#[derive(Debug, Default)]
pub(super) struct Raise {
    /// The config epoch must get above this one, for a collision or to defend slots.
    floor: Option<u64>,
    reserved: Option<Reserved>,
}

#[derive(Clone, Copy, Debug)]
struct Reserved {
    epoch: u64,
    round: Round,
    /// Answers count until this time. After it, an election may have begun.
    until_ms: u64,
}

impl Raise {
    /// Asks for a config epoch above `epoch`.
    pub fn above(&mut self, epoch: u64) {
        self.floor = self.floor.max(Some(epoch));
    }

    /// Drops the reservation, as its answers are of no use any more.
    pub fn start_over(&mut self) {
        self.reserved = None;
    }

    pub fn is_wanted(&self) -> bool {
        self.floor.is_some()
    }
}

impl ClusterState {
    /// Advances the raising of the epoch, if a higher epoch is needed.
    pub(super) fn advance_raise(&mut self) {
        let mine = self.me().config_epoch;
        if self.me().is_replica() || self.moves.raise.floor < Some(mine) {
            self.moves.raise.floor = None;
        }
        let floor = self.moves.raise.floor.max(self.epoch_to_beat());
        let Some(floor) = floor.filter(|floor| *floor >= mine) else {
            return self.moves.raise.start_over();
        };
        if !self.grants_allow_raise() || !self.successor_allows_raise() {
            return self.moves.raise.start_over();
        }
        let Reserved { epoch, round, .. } = self.reserve_above(floor);
        let replicas = self.me().replicas.clone();
        // Not `&&`: all nodes are asked at the same time.
        let is_agreed = self.poll_majority(round)
            & self.poll_all(&replicas, round, |_| true)
            & self.claims_allow_raise(round);
        if !is_agreed {
            return;
        }
        debug_assert!(
            mine < epoch && epoch <= self.current_epoch,
            "rule 6 of moves: the epoch only rises, to one that was reserved"
        );
        self.me_mut().config_epoch = epoch;
        self.moves.raise = Raise::default();
        self.log(
            LogLevel::Verbose,
            format!("My config epoch is {epoch} now."),
        );
        self.pending.topology = true;
        self.save(true);
        self.renew_claims();
    }

    fn reserve_above(&mut self, floor: u64) -> Reserved {
        let reserved = self.moves.raise.reserved.filter(|one| one.epoch > floor);
        if let Some(reserved) = reserved.filter(|one| self.now_ms <= one.until_ms) {
            return reserved;
        }
        let reserved = Reserved {
            epoch: reserved.map_or_else(|| self.next_epoch(), |one| one.epoch),
            round: self.rounds.begin(),
            until_ms: self.now_ms + self.config.node_timeout_ms / 2,
        };
        *self.moves.raise.reserved.insert(reserved)
    }
}
