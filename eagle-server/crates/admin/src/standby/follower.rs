//! Applies an archive to a standby, round by round. A follower lives as long as all its connections do.
//!
//! Each primary has a position of its own, since a failover may set one of them back. The follower reads from the earliest, and each
//! primary skips the commands that it has.

use super::Options;
use super::position::{Position, Stage};
use super::round::Round;
use super::site::{Reporter, Site};
use crate::archive::applier::{Applier, POSITION_PREFIX, Refusal};
use crate::archive::times::Trouble;
use crate::archive::{Classify, Effect};
use crate::layout::slot_ranges;
use crate::outcome::{Failure, fail};
use crate::waiting;
use eagle_archive::catalogue::Place;
use eagle_archive::cursor::{Command, Reached, Until};
use eagle_archive::log::Log;
use eagle_archive::segment::State;
use eagle_cluster::marks::INSTANT_MS;
use eagle_cluster::{SLOT_COUNT, SlotSet};
use eagle_core::store::key_slot;
use std::collections::BTreeMap;

/// The usual length of a round. Within one, readers may see the shards at different instants.
const ROUND_MS: u64 = 1000;

/// A primary of the standby.
pub(super) struct Target {
    pub applier: Applier,
    pub slots: SlotSet,
    /// With the commands in the applier's batch.
    pub position: Position,
}

impl Target {
    pub fn send(&mut self) -> Result<(), Refusal> {
        self.applier.send(self.position.encode())
    }

    /// Runs the batch alone. It has changes of indexes or functions, which come from each shard of the source, and so may fail
    /// because they were made already.
    pub fn run_repeated(&mut self, trouble: &mut Trouble) -> Result<(), Refusal> {
        match self.applier.run(self.position.encode()) {
            Err(Refusal::Diverged(why)) => {
                trouble.note(format!(
                    "a change is skipped, as if it were a repetition: {why}"
                ));
                self.send()
            }
            other => other,
        }
    }
}

pub(super) struct Follower<'a> {
    pub options: &'a Options,
    pub log: &'a mut Log,
    pub report: &'a Reporter,
    pub classify: Classify,
    pub targets: Vec<Target>,
    /// The index of each slot's target.
    pub owners: Vec<usize>,
    pub stage: Stage,
    pub repetitions: Trouble,
}

/// The result of [`Follower::advance`].
pub(super) enum Step {
    Advanced,
    /// The archive has no later settled instant within the limit.
    Idle,
    /// The standby must be loaded anew, for this reason.
    Reload(String),
}

impl<'a> Follower<'a> {
    /// Connects to the primaries, and reads their positions.
    pub fn connect(
        options: &'a Options,
        site: &Site,
        log: &'a mut Log,
        report: &'a Reporter,
        classify: Classify,
    ) -> Result<Follower<'a>, Failure> {
        let mut owners = vec![0; SLOT_COUNT.into()];
        let mut targets = Vec::new();
        for (index, shard) in site.shards.iter().enumerate() {
            let key = Applier::key_for(&shard.slots);
            let applier = Applier::connect(&shard.primary, &options.access, key)?;
            for slot in shard.slots.iter() {
                owners[usize::from(slot)] = index;
            }
            targets.push(Target {
                position: Position::parse(applier.position()),
                applier,
                slots: shard.slots.clone(),
            });
        }
        report.lock().nodes = site.nodes();
        let stages = targets.iter().map(|target| target.position.stage);
        Ok(Follower {
            stage: stages.max().unwrap_or_default(),
            options,
            log,
            report,
            classify,
            targets,
            owners,
            repetitions: Trouble::default(),
        })
    }

    /// Fails if the site can never follow the archive.
    pub fn check_shape(site: &Site, state: &State) -> Result<(), Failure> {
        if site.shards.len() > 1 && !state.catalogue.is_cluster {
            return fail(
                "the archive is of a single server, whose transactions may join any keys. Its standby needs one shard",
            );
        }
        Ok(())
    }

    /// Whether no primary has a position.
    pub fn is_new(&self) -> bool {
        let mut targets = self.targets.iter();
        targets.all(|target| target.applier.position().is_empty())
    }

    /// Stores a new stage at all primaries.
    pub fn enter(&mut self, stage: Stage) -> Result<(), Failure> {
        self.stage = stage;
        for target in &mut self.targets {
            target.position.stage = stage;
            let ran = target.applier.run(target.position.encode());
            ran.map_err(Refusal::into_failure)?;
        }
        Ok(())
    }

    /// The instant that all primaries have, and the latest of which any has a write.
    pub fn instants(&self) -> (u64, u64) {
        let positions = || self.targets.iter().map(|target| &target.position);
        let earliest = positions().map(|position| position.instant_ms).min();
        let latest = positions().map(|position| position.reach_ms).max();
        (earliest.unwrap_or(0), latest.unwrap_or(0))
    }

    /// Why the positions cannot be continued.
    fn obstacle(&self, state: &State) -> Option<&'static str> {
        let load = self.targets.first().map(|target| target.position.load);
        self.targets.iter().find_map(|target| {
            let position = &target.position;
            if position.archive != state.archive || Some(position.load) != load {
                Some("it has no whole copy of this archive")
            } else if position.slots != slot_ranges(&target.slots) {
                Some("its slots have moved")
            } else if position.head > state.head {
                Some("the archive has lost its last segments")
            } else if position.has_discarded_writes(state) {
                Some("it has writes that a failover has discarded")
            } else {
                None
            }
        })
    }

    /// Applies one round that ends at `limit_ms` or before.
    pub fn advance(&mut self, limit_ms: u64) -> Result<Step, Failure> {
        let state = self.log.state.clone();
        if let Some(why) = self.obstacle(&state) {
            return Ok(Step::Reload(why.to_owned()));
        }
        let (from_ms, _) = self.instants();
        let mut report = self.report.lock();
        (report.applied_ms, report.is_reloading) = (from_ms, false);
        drop(report);
        // A primary that is ahead joins in at its own instant.
        let instants = self.targets.iter().map(|it| it.position.instant_ms);
        let ahead_ms = instants.filter(|ms| *ms > from_ms).min();
        let last_ms = ahead_ms.unwrap_or(u64::MAX).min(limit_ms);
        let first_ms = from_ms + INSTANT_MS;
        let catalogue = &state.catalogue;
        let near = first_ms..=last_ms.min(from_ms + ROUND_MS);
        let plan = (catalogue.last_plan(near, |plan| plan.is_settled))
            .or_else(|| catalogue.first_plan(first_ms..=last_ms, |plan| plan.is_settled));
        let Some(plan) = plan else {
            return Ok(match ahead_ms {
                Some(ms) if ms <= limit_ms => {
                    Step::Reload("the archive no longer has its instant".to_owned())
                }
                _ => Step::Idle,
            });
        };
        let behind = self.targets.iter().map(|target| &target.position);
        let behind = behind.min_by_key(|position| position.instant_ms);
        let places = behind.map(|it| it.places.clone()).unwrap_or_default();
        let round = match Round::plan(catalogue, &places, from_ms, plan.instant_ms) {
            Ok(round) => round,
            Err(why) => return Ok(Step::Reload(why.to_owned())),
        };
        for position in self.targets.iter_mut().map(|target| &mut target.position) {
            position.head = state.head;
            position.reach_ms = position.reach_ms.max(plan.instant_ms);
        }
        let owners: Vec<u32> = plan.shares.iter().map(|share| share.track.id).collect();
        let applied = self
            .apply(round, from_ms, plan.instant_ms)
            .and_then(|mut places| {
                places.retain(|track, _| owners.contains(track));
                self.end_round(from_ms, plan.instant_ms, &places)
            });
        match applied {
            Ok(()) => {
                self.report.lock().applied_ms = plan.instant_ms;
                Ok(Step::Advanced)
            }
            Err(Refusal::Diverged(why)) => Ok(Step::Reload(why)),
            Err(Refusal::Other(failure)) => Err(failure),
        }
    }

    /// Returns where the tracks are afterwards.
    fn apply(
        &mut self,
        mut round: Round<'_>,
        from_ms: u64,
        to_ms: u64,
    ) -> Result<BTreeMap<u32, Place>, Refusal> {
        let mut places = BTreeMap::new();
        let mut router = Router {
            targets: &mut self.targets,
            owners: &self.owners,
            classify: self.classify,
            repetitions: &mut self.repetitions,
            from_ms,
            key_positions: Vec::new(),
        };
        loop {
            waiting::go_on()?;
            let order = |index: &usize| {
                let (track, cursor) = &round.readers[*index];
                let epoch = || track.claim_around(cursor.place.offset).0.epoch;
                (round.has_moves.then(epoch), cursor.place.segment)
            };
            let Some(index) = (0..round.readers.len()).min_by_key(order) else {
                return Ok(places);
            };
            let (track, cursor) = &mut round.readers[index];
            let (claim, next_claim) = track.claim_around(cursor.place.offset);
            let until = Until {
                instant_ms: to_ms,
                offset: next_claim.unwrap_or(u64::MAX),
            };
            let route = |command: &Command<'_>| router.route(track.id, &claim.owned, command);
            if cursor.advance(self.log, track, until, route)? == Reached::Instant {
                places.insert(track.id, cursor.place);
                round.readers.swap_remove(index);
            }
        }
    }

    fn end_round(
        &mut self,
        from_ms: u64,
        to_ms: u64,
        places: &BTreeMap<u32, Place>,
    ) -> Result<(), Refusal> {
        for target in &mut self.targets {
            let position = &mut target.position;
            if position.instant_ms == from_ms {
                position.instant_ms = to_ms;
                position.places.clone_from(places);
                if position.reach_ms == to_ms {
                    position.applied.clear();
                }
                target.send()?;
            }
        }
        let mut appliers = self.targets.iter_mut().map(|target| &mut target.applier);
        appliers.try_for_each(Applier::drain)
    }
}

/// Gives each command of a round to the primaries that need it.
struct Router<'r> {
    targets: &'r mut [Target],
    owners: &'r [usize],
    classify: Classify,
    repetitions: &'r mut Trouble,
    from_ms: u64,
    key_positions: Vec<usize>,
}

impl Router<'_> {
    /// `owned` are the track's slots at this point.
    fn route(&mut self, track: u32, owned: &SlotSet, command: &Command<'_>) -> Result<(), Refusal> {
        let words: Vec<&[u8]> = command.words.iter().collect();
        self.key_positions.clear();
        let effect = (self.classify)(&words, &mut self.key_positions);
        let receivers = match effect {
            Effect::Unknown => {
                let name = words[0].escape_ascii();
                return Err(
                    format!("the archive has the command '{name}' of a later version").into(),
                );
            }
            Effect::Keys => {
                let key = self.key_positions.first().map_or(&[][..], |at| words[*at]);
                let slot = key_slot(key);
                // The source may be a standby itself.
                if !owned.contains(slot) || key.starts_with(POSITION_PREFIX.as_bytes()) {
                    return Ok(());
                }
                let owner = self.owners[usize::from(slot)];
                owner..owner + 1
            }
            Effect::None => return Ok(()),
            _ if owned.is_empty() => return Ok(()),
            Effect::Flush if owned.len() < SLOT_COUNT.into() => {
                return Err(Refusal::Diverged("a shard has been flushed".to_owned()));
            }
            Effect::Indexes => 0..1,
            Effect::Flush | Effect::Functions => 0..self.targets.len(),
        };
        for target in &mut self.targets[receivers] {
            let position = &target.position;
            let has_it = position
                .applied
                .get(&track)
                .is_some_and(|end| command.end <= *end);
            if has_it || position.instant_ms > self.from_ms {
                continue;
            }
            let is_repeated = matches!(effect, Effect::Indexes | Effect::Functions);
            if is_repeated {
                target.send()?;
                target.applier.drain()?;
            } else if target.applier.is_full() && !command.is_attached {
                target.send()?;
            }
            target.applier.push(command.db, command.encoded);
            target.position.applied.insert(track, command.end);
            if is_repeated {
                target.run_repeated(self.repetitions)?;
            }
        }
        Ok(())
    }
}
