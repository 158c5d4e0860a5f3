//! `eagledb standby promote`.
//!
//! 1. With `--from`, the old site goes into `standby-mode`, and the command waits until the archive has all its writes.
//! 2. The positions are marked, which stops `standby follow`, and the standby is brought to the last instant.
//! 3. The positions are marked as final, and the replicas catch up. From here on the promotion is only ever completed.
//! 4. All nodes leave `standby-mode`, and the positions are deleted.

use super::Options;
use super::follower::{Follower, Step, Target};
use super::old_site::OldSite;
use super::position::{Position, Stage};
use crate::access::Access;
use crate::address::Address;
use crate::archive::applier::Applier;
use crate::archive::choice::{Point, await_time, point_at, timelines};
use crate::archive::replay::Writes;
use crate::archive::times::{self, LATEST, shown};
use crate::archive::{Classify, Survey};
use crate::full_copy::wait_for_offset;
use crate::outcome::{EXIT_CODES, Failure, fail, say, warn};
use crate::parallel::in_parallel;
use crate::peer::Peer;
use crate::site::{Reporter, Site};
use crate::waiting::{self, wait_for};
use clap::Args;
use eagle_archive::log::Log;
use eagle_archive::timeline::BREAK_MS_MAX;
use eagle_core::resp::Reply;
use std::time::Duration;

/// How long a follower may take to let go, and a replica to catch up.
const WAIT_MAX: Duration = Duration::from_secs(60);
const FOLLOWER: &str = "the standby's follower to stop";

/// Make a standby the site that takes writes.
///
/// With --from, the old site stops taking writes first, and no write is lost; its archiver must be running. Without it, the
/// standby gets all that the archive has, and the command prints the instant up to which the data are complete. Make sure then
/// that the old site stays away from clients. If the command is cut short, run it again.
#[derive(Args)]
#[command(disable_help_flag = true)]
#[command(after_help = format!(
    "Example: eagledb standby promote --port 8000 --from old-site:7000 s3://backups/shop\n{EXIT_CODES}"
))]
pub struct Promote {
    /// A node of the site that the archive is of. All its nodes go into standby-mode. The same user and password are used.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "at")]
    from: Option<Address>,
    /// The instant to end at, such as one before a mistake that a delayed standby has not reached.
    #[arg(long, value_name = "TIME", value_parser = times::time)]
    at: Option<u64>,
    /// The timeline to end on. Default: the newest that has the standby's data.
    #[arg(long, value_name = "NUMBER", conflicts_with = "from")]
    timeline: Option<u32>,
    /// Promote the data that the standby has now, without reading the archive. This does not stop the old site.
    #[arg(long, conflicts_with_all = ["from", "at", "timeline"])]
    as_is: bool,
    #[command(flatten)]
    options: Options,
}

impl Promote {
    pub fn run(&self, classify: Classify) -> Result<(), Failure> {
        let access = &self.options.access;
        let site = Site::find(&[self.options.seed.address()], access)?;
        let last = match promoted_at(&site, access)? {
            Some(last) => last,
            None => self.catch_up(&site, classify)?,
        };
        open(&site, access)
            .map_err(|failure| failure.and("THE PROMOTION IS NOT COMPLETE. Run it again."))?;
        let instant = shown(last.instant_ms);
        say(&match self.from.as_ref().filter(|_| last.has_all_writes) {
            Some(old) => format!(
                "Promoted with all writes, as of {instant}. {old} and its other nodes are in standby-mode now."
            ),
            None => {
                format!(
                    "Promoted. The data are complete up to {instant}; later writes are not here."
                )
            }
        });
        Ok(())
    }

    /// Steps 1 and 2, and the mark of step 3. Returns the final position.
    fn catch_up(&self, site: &Site, classify: Classify) -> Result<Position, Failure> {
        let access = &self.options.access;
        if let Some(address) = site.without_standby_mode(access).first() {
            return fail(format!("{address} is no standby: standby-mode is off"));
        }
        if self.as_is {
            warn("--as-is does not stop the old site. Keep clients away from it.");
            return wait_for(FOLLOWER, WAIT_MAX, || {
                mark_as_final(&mut Target::all(site, access)?)
            })?;
        }
        let way_out = |failure: Failure| match failure.is_interrupted() {
            true => failure,
            false => failure.and(self.way_without_archive()),
        };
        let mut log = self.options.location.log().map_err(way_out)?;
        Follower::check_shape(site, &log.state)?;
        self.check_data(&Follower::connect(
            &self.options,
            site,
            &mut log,
            &Reporter::default(),
            classify,
        )?)?;
        let Some(old) = &self.from else {
            return self.apply(site, &mut log, None, classify).map_err(way_out);
        };
        let old_site = Site::find(std::slice::from_ref(old), access)?;
        for primary in old_site.primaries() {
            if !Survey::of(&mut Peer::node(primary, access))?.is_in(&log.state.catalogue) {
                return fail(format!("the archive is not of {primary}"));
            }
        }
        let writable = old_site.without_standby_mode(access);
        let applied = OldSite::close(&old_site, access).and_then(|mut closed| {
            closed.await_last_writes(&mut log)?;
            self.apply(site, &mut log, Some(&mut closed), classify)
        });
        if applied.is_ok() {
            old_site
                .nodes()
                .iter()
                .for_each(|it| keep_mode(it, access, "yes"));
            return applied;
        }
        // Both sites must never take writes, so the old one stays closed unless the standby is surely not promoted.
        waiting::uninterrupted(|| match promoted_at(site, access) {
            Ok(None) => {
                in_parallel(&writable, |it| {
                    Peer::node(it, access).set("standby-mode", b"no")
                });
                applied.map_err(|failure| failure.and("The old site takes writes again."))
            }
            _ => applied.map_err(|failure| {
                failure.and("NEITHER SITE TAKES WRITES. Run the promotion again.")
            }),
        })
    }

    /// The advice if the archive cannot be read.
    fn way_without_archive(&self) -> String {
        const AS_IS: &str = "--as-is promotes the data that the standby has, without the archive.";
        let Some(old) = &self.from else {
            return AS_IS.to_owned();
        };
        let access = &self.options.access;
        let writable =
            Site::find(std::slice::from_ref(old), access).map(|it| it.without_standby_mode(access));
        let state = match writable {
            Ok(nodes) if !nodes.is_empty() => "STILL TAKES WRITES",
            _ => "may still take writes",
        };
        format!(
            "THE OLD SITE, {old}, {state}. Promote again when the archive is back, which loses nothing. {AS_IS} It loses all later \
             writes, and does not stop the old site: first set `standby-mode yes` at all its nodes, or both sites take writes."
        )
    }

    /// Fails if the promotion would replace data that nobody has given up.
    fn check_data(&self, follower: &Follower<'_>) -> Result<(), Failure> {
        let why = if let Some(primary) = follower.occupied()? {
            format!("{primary} has keys of its own, and follows no archive.")
        } else if follower.has_other_archive() {
            "the standby's data are of another archive.".to_owned()
        } else if let Some(fork) = follower.fork_ahead().filter(|_| self.from.is_some()) {
            format!("the old site may lack data that the standby has. {fork}")
        } else {
            return Ok(());
        };
        fail(format!(
            "{why} `standby accept` gives the standby's data up, and --as-is promotes them"
        ))
    }

    /// The instant to end at, without `--from`. `None` if the standby is ahead of all that the archive can give it.
    fn last_point(&self, follower: &Follower<'_>) -> Result<Option<Point>, Failure> {
        let state = &follower.log.state;
        let timelines = match (self.timeline, self.at.filter(|ms| *ms != LATEST)) {
            (None, None) => follower.reachable(state),
            _ => timelines(&state.catalogue, self.timeline)?,
        };
        let mut point = point_at(&timelines, self.at.unwrap_or(LATEST))?;
        // An instant in the midst of a move would need a load of all data.
        let near = point.instant_ms.saturating_sub(BREAK_MS_MAX)..=point.instant_ms;
        let timeline = state.catalogue.timeline(point.timeline);
        if let Some(settled) = timeline.and_then(|it| it.last_plan(near, |plan| plan.is_settled)) {
            point.instant_ms = settled.instant_ms;
        }
        Ok(Some(point).filter(|point| self.is_point_named() || Some(*point) >= follower.point()))
    }

    fn is_point_named(&self) -> bool {
        self.timeline.is_some() || self.at.is_some_and(|ms| ms != LATEST)
    }

    /// Brings the standby as far as the objects that exist allow.
    fn reach_last(&self, follower: &mut Follower<'_>) -> Result<(), Failure> {
        await_time(follower.log, self.at.unwrap_or(LATEST))?;
        if let Some((_, cause)) = &follower.log.state.unreadable {
            warn(cause);
        }
        if let Some(fork) = follower.fork_ahead().filter(|_| !self.is_point_named()) {
            warn(&format!(
                "{fork} The standby does not get the data of that timeline."
            ));
        }
        while let Some(point) = self.last_point(follower)? {
            let losses = follower.log.state.losses.count();
            match self.reach(follower, point) {
                Err(failure)
                    if follower.log.state.losses.count() > losses && !self.is_point_named() =>
                {
                    warn(&failure.to_string())
                }
                reached => return reached,
            }
        }
        Ok(())
    }

    fn reach(&self, follower: &mut Follower<'_>, point: Point) -> Result<(), Failure> {
        let (state, instant_ms) = (follower.log.state.clone(), point.instant_ms);
        let mut tracks = state
            .catalogue
            .timeline(point.timeline)
            .into_iter()
            .flat_map(|it| &it.tracks);
        let has_discarded = tracks.any(|track| track.branch_at(instant_ms).is_some());
        let why = loop {
            if follower
                .point()
                .is_some_and(|own| own.timeline != point.timeline)
            {
                match follower.obstacle(&state) {
                    Some(Step::Stop(why)) if !self.is_point_named() => return fail(why),
                    _ => break "that instant is of another timeline".to_owned(),
                }
            }
            match follower.advance(instant_ms)? {
                Step::Advanced => {}
                Step::Idle if follower.instants() == (instant_ms, instant_ms) && !has_discarded => {
                    return Ok(());
                }
                Step::Idle => break "it cannot reach that instant by single writes".to_owned(),
                Step::Reload(why) => break why,
                Step::Stop(_) if self.is_point_named() => {
                    break "its data are not in the archive".to_owned();
                }
                Step::Stop(why) => return fail(why),
            }
        };
        if !self.is_point_named()
            && let Some(why) = follower.guard_taken_slots(point)?
        {
            return fail(why);
        }
        let mut replayed = follower.rebuild(point, Writes::All, &why)?;
        if has_discarded {
            // If the promotion ends here, no follower may go on from places that the tracks no longer have.
            replayed.places.clear();
        }
        follower.check_fit(&replayed)?;
        follower.load(point, &replayed)
    }

    fn apply(
        &self,
        site: &Site,
        log: &mut Log,
        old: Option<&mut OldSite<'_>>,
        classify: Classify,
    ) -> Result<Position, Failure> {
        let (options, report) = (&self.options, Reporter::default());
        // A follower may change the positions in between.
        wait_for(FOLLOWER, WAIT_MAX, || {
            Follower::connect(options, site, log, &report, classify)?.enter(Stage::Promoting)
        })?;
        let applied = report.during(&options.access, || {
            // That follower may have known later segments.
            log.look_again()?;
            let proven = old.map(|old| old.await_last_writes(log)).transpose()?;
            let mut follower = Follower::connect(options, site, log, &report, classify)?;
            self.check_data(&follower)?;
            match proven {
                Some(point) => self.reach(&mut follower, point)?,
                None => self.reach_last(&mut follower)?,
            }
            for target in &mut follower.targets {
                target.position.has_all_writes = proven.is_some();
            }
            mark_as_final(&mut follower.targets)?
        });
        if applied.is_err() {
            waiting::uninterrupted(|| {
                let follower = Follower::connect(options, site, log, &report, classify);
                if let Some(mut follower) = follower.ok().filter(|it| it.stage != Stage::Promoted) {
                    let _ = follower.enter(Stage::Following);
                }
            });
        }
        applied
    }
}

/// The mark of step 3. After the outer failure it can be tried again; the inner one says that the data are not whole.
fn mark_as_final(targets: &mut [Target]) -> Result<Result<Position, Failure>, Failure> {
    let positions = || targets.iter().map(|target| &target.position);
    let mut last = positions()
        .min_by_key(|it| it.instant_ms)
        .cloned()
        .unwrap_or_default();
    if positions().any(|it| it.is_loading) {
        return Ok(fail(
            "the standby is in the midst of a load, and has only a part of the keys",
        ));
    }
    if positions().any(|it| it.archive.is_empty()) {
        return Ok(fail(
            "the site has no complete copy of an archive. `standby-mode no` at all nodes lets it take writes",
        ));
    }
    if let Some(reach_ms) = positions()
        .map(|it| it.reach_ms)
        .max()
        .filter(|ms| *ms > last.instant_ms)
    {
        warn(&format!(
            "the data are not of one instant: some shards have writes up to {}.",
            shown(reach_ms)
        ));
    }
    last.stage = Stage::Promoted;
    for target in targets {
        target.position.clone_from(&last);
        target.store_position()?;
    }
    Ok(Ok(last))
}

/// The final position, if a promotion has come as far as step 3.
fn promoted_at(site: &Site, access: &Access) -> Result<Option<Position>, Failure> {
    for shard in &site.shards {
        let key = Applier::key_for(&shard.slots);
        let reply = Peer::node(&shard.primary, access).try_call(&["GET", &key])?;
        let position = match reply {
            Ok(Reply::Bulk(bytes)) => Position::parse(&bytes),
            Err(refusal) if !refusal.starts_with("LOADING") => {
                return fail(format!("{} refuses GET: {refusal}", shard.primary));
            }
            _ => continue,
        };
        if position.is_promoted() {
            return Ok(Some(position));
        }
    }
    Ok(None)
}

/// The rest of step 3, and step 4.
fn open(site: &Site, access: &Access) -> Result<(), Failure> {
    for shard in &site.shards {
        let info = Peer::node(&shard.primary, access).section("replication")?;
        for replica in &shard.replicas {
            let offset = info.number("master_repl_offset");
            if let Err(failure) =
                wait_for_offset(&mut Peer::node(replica, access), offset, WAIT_MAX)
            {
                waiting::go_on()?;
                warn(&format!("a replica lacks the last writes: {failure}"));
            }
        }
    }
    for address in site.nodes() {
        match Peer::node(&address, access).set("standby-mode", b"no") {
            Ok(()) => keep_mode(&address, access, "no"),
            Err(failure) if site.primaries().any(|it| *it == address) => return Err(failure),
            Err(failure) => warn(&format!("{failure}. Set `standby-mode no` there.")),
        }
    }
    for shard in &site.shards {
        Peer::node(&shard.primary, access).call(&["DEL", &Applier::key_for(&shard.slots)])?;
    }
    Ok(())
}

/// Writes the new `standby-mode` to a node's configuration file, or warns.
fn keep_mode(address: &Address, access: &Access, value: &str) {
    if Peer::node(address, access)
        .call(&["CONFIG", "REWRITE"])
        .is_err()
    {
        warn(&format!(
            "{address} cannot write its configuration. Give it `standby-mode {value}` before its next start."
        ));
    }
}
