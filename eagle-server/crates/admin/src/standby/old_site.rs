//! The site that a promotion leaves. Offsets prove that an instant has all its writes; no clock is asked.

use crate::access::Access;
use crate::archive::Piece;
use crate::archive::applier::Applier;
use crate::archive::choice::Point;
use crate::archive::times::LATEST;
use crate::outcome::{Failure, fail, warn};
use crate::peer::Peer;
use crate::site::Site;
use crate::waiting::wait_for;
use eagle_archive::log::Log;
use eagle_archive::timeline::{Plan, Share};
use eagle_cluster::SlotSet;
use eagle_core::resp::Reply;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a script may keep running, and the archive may take to reach the last write.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A site that takes no more writes.
pub(super) struct OldSite<'s> {
    site: &'s Site,
    access: &'s Access,
    ends: Vec<StreamEnd<'s>>,
    /// Its own positions as a standby. Normally it has none.
    positions: Vec<Result<Reply, String>>,
}

/// A primary's stream has no write behind this offset.
struct StreamEnd<'s> {
    slots: &'s SlotSet,
    history: String,
    offset: u64,
    /// The tracks that have passed the offset, each with an instant that is no earlier than any mark before it.
    passed: BTreeMap<u32, u64>,
}

impl<'s> OldSite<'s> {
    /// Puts all nodes into `standby-mode`.
    pub fn close(site: &'s Site, access: &'s Access) -> Result<OldSite<'s>, Failure> {
        let positions = positions(site, access)?;
        for address in site.nodes() {
            let mut peer = Peer::node(&address, access);
            // No write begins after the reply to CLIENT PAUSE, and the paused ones are then refused.
            let stopped = peer
                .call(&["CLIENT", "PAUSE", "10000", "WRITE"])
                .and_then(|_| {
                    let set = peer.set("standby-mode", b"yes");
                    peer.call(&["CLIENT", "UNPAUSE"]).and(set)
                });
            match stopped {
                Ok(()) => {}
                Err(failure) if site.primaries().any(|it| *it == address) => return Err(failure),
                Err(failure) => warn(&format!(
                    "{failure}. Set `standby-mode yes` there before it can be elected."
                )),
            }
        }
        let mut ends = Vec::new();
        for shard in &site.shards {
            let mut peer = Peer::node(&shard.primary, access);
            // A standby tells its head only when no script or transaction is running.
            let mut head = wait_for(
                &format!("the last write of {}", shard.primary),
                WAIT_MAX,
                || {
                    Piece::read(&mut peer, None, 0)?.map_or_else(
                        || fail("a script is running, or it is no primary any more"),
                        Ok,
                    )
                },
            )?;
            ends.push(StreamEnd {
                slots: &shard.slots,
                history: head.histories.swap_remove(0).0,
                offset: head.offset,
                passed: BTreeMap::new(),
            });
        }
        Ok(OldSite {
            site,
            access,
            ends,
            positions,
        })
    }

    /// Waits until the archive's latest instant has all writes.
    pub fn await_last_writes(&mut self, log: &mut Log) -> Result<Point, Failure> {
        let point = wait_for("the archive to get the last writes", WAIT_MAX, || {
            if log.follow().is_err() {
                log.look_again()?;
            }
            let current = &log.state.catalogue.current;
            for end in &mut self.ends {
                for track in current
                    .tracks
                    .iter()
                    .filter(|it| it.has_passed(&end.history, end.offset))
                {
                    end.passed.entry(track.id).or_insert(track.reach_ms());
                }
            }
            match current.last_plan(0..=LATEST, |plan| plan.is_settled) {
                Some(plan) if self.is_all_in(&plan) => Ok(Point {
                    timeline: current.number,
                    instant_ms: plan.instant_ms,
                }),
                _ => fail("is `archive run` running, and do the nodes' clocks agree?"),
            }
        })?;
        if positions(self.site, self.access)? != self.positions {
            return fail("a `standby follow` has changed the old site. Stop it");
        }
        Ok(point)
    }

    fn is_all_in(&self, plan: &Plan<'_>) -> bool {
        let has = |share: &Share<'_>, end: &StreamEnd<'_>| {
            share.slots == *end.slots
                && share.track.has_passed(&end.history, end.offset)
                && end
                    .passed
                    .get(&share.track.id)
                    .is_some_and(|ms| *ms < plan.instant_ms)
        };
        plan.shares
            .iter()
            .all(|share| self.ends.iter().any(|end| has(share, end)))
    }
}

fn positions(site: &Site, access: &Access) -> Result<Vec<Result<Reply, String>>, Failure> {
    let shards = site.shards.iter();
    shards
        .map(|it| Peer::node(&it.primary, access).try_call(&["GET", &Applier::key_for(&it.slots)]))
        .collect()
}
