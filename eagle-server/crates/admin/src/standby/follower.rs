//! Applies an archive to a standby, round by round. A follower lives as long as all its connections do.
//!
//! Each primary has a position of its own, since a failover may set one of them back. The follower reads from the earliest, and each
//! primary skips the commands that it has.

use super::Options;
use super::position::{Position, Stage};
use super::round::Round;
use super::router::Router;
use super::taken_slots;
use crate::access::Access;
use crate::address::Address;
use crate::archive::Classify;
use crate::archive::applier::{Applier, Refusal};
use crate::archive::choice::{Point, fork_text};
use crate::archive::times::Trouble;
use crate::layout::slot_ranges;
use crate::outcome::{Failure, fail};
use crate::peer::Peer;
use crate::site::{Reporter, Site};
use crate::waiting;
use eagle_archive::catalogue::{Place, Timeline};
use eagle_archive::cursor::{Command, Reached, Until};
use eagle_archive::log::Log;
use eagle_archive::segment::State;
use eagle_cluster::marks::INSTANT_MS;
use eagle_cluster::{SLOT_COUNT, SlotSet};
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
    /// Connects to the primaries, and reads their positions.
    pub fn all(site: &Site, access: &Access) -> Result<Vec<Target>, Failure> {
        let targets = site.shards.iter().map(|shard| {
            let applier = Applier::connect(&shard.primary, access, Applier::key_for(&shard.slots))?;
            Ok(Target {
                position: Position::parse(applier.position()),
                applier,
                slots: shard.slots.clone(),
            })
        });
        targets.collect()
    }

    pub fn store_position(&mut self) -> Result<(), Failure> {
        self.applier
            .run(self.position.encode())
            .map_err(Refusal::into_failure)
    }

    pub fn send(&mut self) -> Result<(), Refusal> {
        self.applier.send(self.position.encode())
    }

    /// Runs the batch alone. It has changes of indexes or functions, which come from each shard of the source, and so may fail
    /// because they were made already.
    pub fn run_repeated(&mut self, trouble: &mut Trouble) -> Result<(), Refusal> {
        match self.applier.run(self.position.encode()) {
            // A load would fail at the same change.
            Err(Refusal::Diverged(why)) if !is_repetition(&why) => Err(Refusal::Other(why.into())),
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

/// Whether an error says that an index, an alias or a library is there already, or is gone already.
fn is_repetition(error: &str) -> bool {
    const PHRASES: [&str; 4] = [
        "already exists",
        "library not found",
        "unknown index name",
        "an existing index",
    ];
    let error = error.to_ascii_lowercase();
    PHRASES.iter().any(|phrase| error.contains(phrase))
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
    /// The archive and the timeline that the standby was following when this process last read the positions that its primaries store. They
    /// are used if all primaries of the standby lose their data, and with it those positions.
    pub remembered: Option<(String, u32)>,
    /// It doubles while rounds find nothing: a clock may have jumped by years.
    round_ms: u64,
}

/// The result of [`Follower::advance`].
pub(super) enum Step {
    Advanced,
    /// The archive has no later settled instant within the limit.
    Idle,
    /// All data of the standby must be loaded again from the archive. The string gives the reason.
    Reload(String),
    /// Going on could lose data, for this reason.
    Stop(String),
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
        let targets = Target::all(site, &options.access)?;
        for (index, target) in targets.iter().enumerate() {
            for slot in target.slots.iter() {
                owners[usize::from(slot)] = index;
            }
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
            remembered: None,
            round_ms: ROUND_MS,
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

    pub fn positions(&self) -> impl Iterator<Item = &Position> {
        self.targets.iter().map(|target| &target.position)
    }

    /// A primary whose keys are not from an archive. A server deletes its position when it may take writes.
    pub fn occupied(&self) -> Result<Option<Address>, Failure> {
        for Target { applier, .. } in &self.targets {
            if applier.position().is_empty()
                && Peer::node(&applier.address, &self.options.access).own_keys()? > 0
            {
                return Ok(Some(applier.address.clone()));
            }
        }
        Ok(None)
    }

    /// The timeline of this archive that may replace the data.
    fn accepted(&self) -> Option<u32> {
        let accepted = self.positions().filter_map(|it| it.accepted.as_ref());
        accepted
            .filter(|(archive, _)| *archive == self.log.state.archive)
            .map(|(_, timeline)| *timeline)
            .max()
    }

    pub fn has_other_archive(&self) -> bool {
        let is_other =
            |it: &Position| !it.archive.is_empty() && it.archive != self.log.state.archive;
        self.accepted().is_none() && self.positions().any(is_other)
    }

    /// Where the data are in this archive; `None` unless they are a whole copy of it, and meant to stay.
    pub fn point(&self) -> Option<Point> {
        let first = self.positions().next()?;
        let is_whole = self
            .positions()
            .all(|it| it.archive == self.log.state.archive && it.load == first.load);
        (is_whole && self.accepted().is_none()).then(|| Point {
            timeline: first.timeline.max(1),
            instant_ms: self.instants().0,
        })
    }

    /// The timelines that the standby may go to without asking: its own, and later ones that have its data.
    pub fn reachable<'s>(&self, state: &'s State) -> Vec<&'s Timeline> {
        let own = self.positions().filter(|it| it.archive == state.archive);
        let own = self.accepted().or(own.map(|it| it.timeline.max(1)).max());
        let remembered = self.remembered.as_ref().filter(|it| it.0 == state.archive);
        let own = own.or(remembered.map(|(_, timeline)| *timeline));
        let has_data =
            |it: &&Timeline| own.is_none_or(|own| (it.continues..=it.number).contains(&own));
        state.catalogue.timelines().filter(has_data).collect()
    }

    /// The latest settled instant up to `limit_ms` that the standby can be loaded with. It never goes back by itself.
    pub fn next_load(&self, limit_ms: u64) -> Option<Point> {
        let last = |timeline: &Timeline| {
            let instant_ms = timeline
                .surviving()
                .last_plan(0..=limit_ms, |it| it.is_settled)?
                .instant_ms;
            Some(Point {
                timeline: timeline.number,
                instant_ms,
            })
        };
        let next = self
            .reachable(&self.log.state)
            .into_iter()
            .rev()
            .find_map(last);
        let own = self
            .positions()
            .filter(|it| it.archive == self.log.state.archive);
        // Find the latest point of the archive that any primary of the standby has reached. The standby must not be reloaded from an
        // earlier point, because the primaries that still have their data would then lose writes.
        let kept = own.filter(|_| self.accepted().is_none()).map(|it| Point {
            timeline: it.timeline.max(1),
            instant_ms: it.instant_ms,
        });
        let kept = kept.max();
        next.filter(|next| Some(*next) > self.point() && Some(*next) >= kept)
    }

    /// The fork that keeps the standby from the newest timeline, as a sentence.
    pub fn fork_ahead(&self) -> Option<String> {
        let (state, current) = (&self.log.state, &self.log.state.catalogue.current);
        let is_reachable = self
            .reachable(state)
            .last()
            .is_some_and(|it| it.number == current.number);
        (!is_reachable).then(|| {
            fork_text(
                state
                    .catalogue
                    .timeline(current.continues)
                    .unwrap_or(current),
            )
        })
    }

    /// Stores a new stage at all primaries.
    pub fn enter(&mut self, stage: Stage) -> Result<(), Failure> {
        self.stage = stage;
        for target in &mut self.targets {
            target.position.stage = stage;
            target.store_position()?;
        }
        Ok(())
    }

    /// The instant that all primaries have, and the latest of which any has a write.
    pub fn instants(&self) -> (u64, u64) {
        let earliest = self.positions().map(|position| position.instant_ms).min();
        let latest = self.positions().map(|position| position.reach_ms).max();
        (earliest.unwrap_or(0), latest.unwrap_or(0))
    }

    /// Returns `Stop` or `Reload` if the standby cannot continue from its stored positions, and `None` if it can. `Stop` takes precedence
    /// over `Reload`, because a reload replaces the data of all primaries.
    pub fn obstacle(&self, state: &State) -> Option<Step> {
        let obstacles = self.targets.iter().filter_map(|target| {
            let position = &target.position;
            Some(if position.head > state.head {
                Step::Stop("The archive has lost its last segments.".to_owned())
            } else if !position.taken_slots.is_empty() {
                Step::Stop(taken_slots::reason(&position.taken_slots))
            } else if position.has_discarded_writes(state) {
                Step::Reload("it has writes that a failover has discarded".to_owned())
            } else if position.has_other_history(state) {
                Step::Stop(
                    "The archive was put back, and its source may lack writes that the standby has.".to_owned(),
                )
            } else if position.slots != slot_ranges(&target.slots) {
                Step::Reload("its slots have moved".to_owned())
            } else {
                return None;
            })
        });
        obstacles.min_by_key(|step| !matches!(step, Step::Stop(_)))
    }

    /// Stores which primaries have writes that the archive lacks.
    fn note_lead(&mut self, state: &State) -> Result<(), Failure> {
        for target in &mut self.targets {
            if !target.position.is_ahead && target.position.has_other_history(state) {
                target.position.is_ahead = true;
                target.store_position()?;
            }
        }
        Ok(())
    }

    /// Applies one round of the standby's timeline that ends at `limit_ms` or before.
    pub fn advance(&mut self, limit_ms: u64) -> Result<Step, Failure> {
        let state = self.log.state.clone();
        let (from_ms, _) = self.instants();
        let mut report = self.report.lock();
        (report.applied_ms, report.next_ms) = (from_ms, state.next_ms);
        report.is_reloading = self.positions().any(|it| it.is_loading);
        drop(report);
        if self.has_other_archive() {
            return Ok(Step::Stop("Its data are of another archive.".to_owned()));
        }
        let point = match (self.obstacle(&state), self.point()) {
            // If there is a reason to stop, stop instead of reloading, even if one primary has lost its data. A reload would also discard
            // the data of the other primaries.
            (Some(step @ Step::Stop(_)), _) if self.accepted().is_none() => {
                self.note_lead(&state)?;
                return Ok(step);
            }
            (_, None) => {
                let why = "it has no complete copy of this archive";
                return Ok(Step::Reload(why.to_owned()));
            }
            (Some(step), _) => return Ok(step),
            (None, Some(point)) => point,
        };
        let Some(timeline) = state
            .catalogue
            .timeline(point.timeline)
            .map(Timeline::surviving)
        else {
            return Ok(Step::Reload(
                "the archive no longer has its timeline".to_owned(),
            ));
        };
        // A primary that is ahead joins in at its own instant.
        let instants = self.targets.iter().map(|it| it.position.instant_ms);
        let ahead_ms = instants.filter(|ms| *ms > from_ms).min();
        let last_ms = ahead_ms.unwrap_or(u64::MAX).min(limit_ms);
        let first_ms = from_ms + INSTANT_MS;
        let near = first_ms..=last_ms.min(from_ms + self.round_ms);
        let plan = (timeline.last_plan(near, |plan| plan.is_settled))
            .or_else(|| timeline.first_plan(first_ms..=last_ms, |plan| plan.is_settled));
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
        let round = match Round::plan(
            &timeline,
            state.catalogue.first_segment,
            &places,
            from_ms,
            plan.instant_ms,
        ) {
            Ok(round) => round,
            Err(why) => return Ok(Step::Reload(why.to_owned())),
        };
        for position in self.targets.iter_mut().map(|target| &mut target.position) {
            position.head = state.head;
            position.reach_ms = position.reach_ms.max(plan.instant_ms);
        }
        let owners: Vec<u32> = plan.shares.iter().map(|share| share.track.id).collect();
        let faults = self.log.faults;
        let applied = self
            .apply(round, from_ms, plan.instant_ms)
            .and_then(|mut places| {
                places.retain(|track, _| owners.contains(track));
                self.end_round(from_ms, plan.instant_ms, &places)
            });
        match applied {
            Ok(()) => {
                let was_empty = self.positions().all(|it| it.places == places);
                self.round_ms = match was_empty {
                    true => ROUND_MS.max(2 * (plan.instant_ms - from_ms)),
                    false => ROUND_MS,
                };
                self.report.lock().applied_ms = plan.instant_ms;
                Ok(Step::Advanced)
            }
            Err(Refusal::Other(failure)) if self.log.faults == faults => Err(failure),
            Err(refusal) => {
                self.reconnect()?;
                Ok(Step::Reload(refusal.into_failure().to_string()))
            }
        }
    }

    /// Drops the batches that were not sent or were refused, and reads the positions again.
    pub fn reconnect(&mut self) -> Result<(), Failure> {
        for target in &mut self.targets {
            // Batches in flight must not run behind the reading.
            let _ = target.applier.drain();
            let Applier { address, key, .. } = &target.applier;
            target.applier = Applier::connect(address, &self.options.access, key.clone())?;
            let before = std::mem::replace(
                &mut target.position,
                Position::parse(target.applier.position()),
            );
            if target.position.stage > self.stage {
                return fail("a promotion has begun");
            }
            if target.position.archive != before.archive {
                return fail("the standby's data were changed meanwhile");
            }
        }
        Ok(())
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
                position.arrive(to_ms, places, &self.log.state);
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
