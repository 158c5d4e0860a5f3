//! What a node of a shard knows about its own data, as a primary and as a replica: its term, and whether it is complete (rules 6 and 7).

use crate::lossless::record::{Record, Standing};
use crate::lossless::{Rules, Term};
use crate::state::open::ClusterState;

/// The state of a node that has data. All of it is saved in `nodes.conf`.
#[derive(Debug, Default)]
pub(super) struct MemberState {
    /// True if this node's shard uses lossless failover, as far as this node knows. It is set when the node serves or replicates under the
    /// lossless rules. The node then follows those rules even if its own `cluster-lossless` is unset.
    pub is_on_in_shard: bool,
    pub standing: Option<Standing>,
    /// The pool of the last run, whose data the standing describes. The files of release 0.1.0 lack it.
    pub pool: Option<u128>,
}

impl ClusterState {
    pub(super) fn set_on_in_shard(&mut self, is_on: bool) {
        if std::mem::replace(&mut self.lossless.member.is_on_in_shard, is_on) != is_on {
            self.save(true);
        }
    }

    pub(super) fn standing(&self) -> Option<Standing> {
        self.lossless
            .member
            .standing
            .filter(|standing| standing.shard == self.my_shard())
    }

    pub(super) fn is_complete(&self) -> bool {
        self.standing().is_some_and(|standing| standing.is_complete)
    }

    pub(super) fn is_complete_member(&self) -> bool {
        let is_member = |record: &Record| record.members.contains(&self.my_id());
        self.is_complete() && self.own_record().is_some_and(is_member)
    }

    pub(super) fn set_standing(&mut self, term: Term, is_complete: bool) {
        debug_assert!(term >= self.known_term(), "rule 6: terms never go back");
        let standing = Some(Standing {
            shard: self.my_shard(),
            term,
            is_complete,
            is_fsynced: self.lossless.progress.is_fsynced,
        });
        if std::mem::replace(&mut self.lossless.member.standing, standing) != standing {
            self.save(true);
        }
    }

    pub(super) fn change_standing(&mut self, change: impl FnOnce(&mut Standing)) {
        let before = self.lossless.member.standing;
        if let Some(standing) = &mut self.lossless.member.standing {
            change(standing);
        }
        if self.lossless.member.standing != before {
            self.save(true);
        }
    }

    /// Rule 7.
    pub(super) fn lose_completeness(&mut self) {
        self.lossless.replica.goal = None;
        self.change_standing(|standing| standing.is_complete = false);
    }
}
