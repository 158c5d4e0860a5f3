//! `eagledb standby follow`.

use super::Options;
use super::calm::Calm;
use super::follower::{Follower, Step};
use super::position::Stage;
use crate::address::Address;
use crate::archive::Classify;
use crate::archive::choice::Point;
use crate::archive::replay::Writes;
use crate::archive::times::{self, Trouble, log, shown};
use crate::outcome::{EXIT_CODES, Failure, fail, program, warn};
use crate::peer::Peer;
use crate::site::{Reporter, Site};
use crate::waiting;
use clap::Args;
use eagle_archive::log::Log;
use eagle_base::clock::unix_ms;
use std::time::{Duration, Instant};

/// The time between two looks for a new segment.
const POLL: Duration = Duration::from_millis(200);
/// After so long without one, the follower checks that the nodes and the archive are still the same.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// After a failure, the pause doubles from `POLL` up to this.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Keep a second server or cluster, of any shape, up to date from an archive, until it is promoted.
///
/// All its nodes must have standby-mode yes. They then serve reads and refuse writes. Their data are those of the
/// archive. The command can be killed and started again at any time, and goes on through failovers on both sides.
/// If the source has lost data, the standby keeps its own until `standby accept` or `standby promote`.
#[derive(Args)]
#[command(disable_help_flag = true)]
#[command(after_help = format!("Example: eagledb standby follow --port 8000 s3://backups/shop\n{EXIT_CODES}"))]
pub struct Follow {
    /// Stay this far behind, so that a mistake can be stopped before it arrives.
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = times::duration)]
    delay: u64,
    /// DELETE the keys of a site that has not been a standby so far, once the archive is newer than they are.
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    options: Options,
}

/// Why a follower has ended without a failure.
enum End {
    Idle,
    Promoted,
    /// The site has keys that are not from an archive.
    Occupied(Address),
    /// Going on could lose data, for this reason.
    Stopped(String),
    /// The new data do not fit. It has taken so long to find that out.
    Unfit(Failure, Duration),
}

impl Follow {
    pub fn run(&self, classify: Classify) -> Result<(), Failure> {
        let access = &self.options.access;
        let mut archive = self.options.location.log()?;
        let site = Site::find(&[self.options.seed.address()], access)?;
        Follower::check_shape(&site, &archive.state)?;
        if let Some(address) = site.without_standby_mode(access).first() {
            return fail(format!(
                "{address} is no standby: set `standby-mode yes` at all nodes"
            ));
        }
        log(&format!("Following {}", archive.archive.store));
        let report = Reporter::default();
        report.lock().delay_ms = self.delay;
        report.lock().nodes = site.nodes();
        let followed = report.during(access, || {
            self.keep_following(&mut archive, &report, classify)
        });
        match followed {
            Ok(()) => log("standby-mode is off, so the standby has been promoted."),
            Err(failure) if failure.is_interrupted() => log(&match report.lock().applied_ms {
                0 => "Stopped.".to_owned(),
                applied_ms => format!("Stopped at {}.", shown(applied_ms)),
            }),
            Err(failure) => return Err(failure),
        }
        Ok(())
    }

    fn keep_following(
        &self,
        archive: &mut Log,
        report: &Reporter,
        classify: Classify,
    ) -> Result<(), Failure> {
        let (mut trouble, mut pause) = (Trouble::default(), POLL);
        let (mut remembered, mut calm) = (None, Calm::default());
        loop {
            let applied_ms = report.lock().applied_ms;
            match self.follow(
                archive,
                report,
                classify,
                &mut trouble,
                &mut remembered,
                &mut calm,
            ) {
                Ok(End::Promoted) => return Ok(()),
                Ok(End::Idle) => continue,
                Ok(End::Occupied(address)) => {
                    return fail(format!(
                        "{address} has keys of its own, as after a promotion. --replace deletes them"
                    ));
                }
                Ok(End::Stopped(why)) => {
                    report.lock().is_stopped = true;
                    trouble.note(format!(
                        "the standby has STOPPED, and keeps its data. {why} `{0} standby accept` replaces them by the archive's, and \
                         `{0} standby promote --as-is` lets them take writes.",
                        program()
                    ));
                }
                Ok(End::Unfit(failure, took)) => {
                    report.lock().is_stopped = true;
                    trouble.note(format!(
                        "the standby has STOPPED, and keeps its data: {failure}"
                    ));
                    waiting::sleep(4 * took)?;
                }
                Err(failure) if failure.is_interrupted() => return Err(failure),
                Err(failure) => trouble.note(format!("the standby waits: {failure}")),
            }
            pause = match report.lock().applied_ms == applied_ms {
                true => (2 * pause).min(PAUSE_MAX),
                false => POLL,
            };
            waiting::sleep(pause)?;
        }
    }

    fn follow(
        &self,
        archive: &mut Log,
        report: &Reporter,
        classify: Classify,
        trouble: &mut Trouble,
        remembered: &mut Option<(String, u32)>,
        calm: &mut Calm,
    ) -> Result<End, Failure> {
        let options = &self.options;
        let known = [&[options.seed.address()][..], &report.lock().nodes].concat();
        let site = Site::find(&known, &options.access)?;
        let lacking = site.without_standby_mode(&options.access);
        if site.primaries().all(|primary| lacking.contains(primary)) {
            return Ok(End::Promoted);
        }
        archive.look_again()?;
        Follower::check_shape(&site, &archive.state)?;
        let mut follower = Follower::connect(options, &site, archive, report, classify)?;
        if follower.stage != Stage::Following {
            // The promotion sends its own reports.
            let mut report = report.lock();
            (report.applied_ms, report.is_reloading, report.is_stopped) = (0, false, false);
            return fail(format!(
                "a promotion has begun. If it was cut short, run `{} standby promote` again",
                program()
            ));
        }
        let mut advanced_at = Instant::now();
        while advanced_at.elapsed() < IDLE_MAX {
            if let Some(point) = follower.point() {
                *remembered = Some((follower.log.state.archive.clone(), point.timeline));
            }
            follower.remembered.clone_from(remembered);
            if let Some(end) = self.guard_own_keys(&follower)? {
                return Ok(end);
            }
            let limit_ms = match self.delay {
                0 => u64::MAX,
                delay_ms => unix_ms().saturating_sub(delay_ms),
            };
            let step = match follower.advance(limit_ms)? {
                Step::Idle => after_timeline(&follower, limit_ms),
                step => step,
            };
            let is_idle = match step {
                Step::Advanced => false,
                Step::Idle => true,
                Step::Stop(why) => return Ok(End::Stopped(why)),
                Step::Reload(why) => match follower.next_load(limit_ms) {
                    Some(next) if calm.is_awaited(&follower, next) => true,
                    Some(next) => match self.reload(&mut follower, next, &why)? {
                        Some(end) => return Ok(end),
                        None => false,
                    },
                    None => {
                        let waits = || {
                            fail(format!(
                                "it must be loaded, because {why}, and the archive has no instant for that yet"
                            ))
                        };
                        return follower
                            .fork_ahead()
                            .map(End::Stopped)
                            .map_or_else(waits, Ok);
                    }
                },
            };
            report.lock().is_stopped = false;
            trouble.end(|| "The standby goes on.".to_owned());
            if !is_idle {
                advanced_at = Instant::now();
            }
            if is_idle && !follower.log.follow()? {
                // A bucket bills each look, also at an idle archive.
                waiting::sleep(
                    Duration::from_millis(follower.log.state.next_ms / 10).clamp(POLL, 5 * POLL),
                )?;
            }
        }
        Ok(End::Idle)
    }

    /// `None` if the standby can go on.
    fn reload(
        &self,
        follower: &mut Follower<'_>,
        next: Point,
        why: &str,
    ) -> Result<Option<End>, Failure> {
        if let Some(why) = follower.guard_taken_slots(next)? {
            return Ok(Some(End::Stopped(why)));
        }
        let (began_at, losses) = (Instant::now(), follower.log.state.losses.count());
        let replayed = match follower.rebuild(next, Writes::Surviving, why) {
            // The next plan avoids the lost objects.
            Err(failure) if follower.log.state.losses.count() > losses => {
                warn(&failure.to_string());
                return Ok(None);
            }
            replayed => replayed?,
        };
        if let Err(failure) = follower.check_fit(&replayed) {
            waiting::go_on()?;
            // If a primary of the standby is only unreachable, return an ordinary error. That is no reason to stop following the archive
            // for good.
            if failure.is_down() {
                return Err(failure);
            }
            return Ok(Some(End::Unfit(failure, began_at.elapsed())));
        }
        // The site may have taken writes meanwhile.
        match self.guard_own_keys(follower)? {
            None => follower.load(next, &replayed).map(|()| None),
            end => Ok(end),
        }
    }

    /// `--replace` may stand in a service's command line from an earlier swap of the sites. So it counts only for the archive of a site
    /// that takes writes, and has done so since this one stopped.
    fn guard_own_keys(&self, follower: &Follower<'_>) -> Result<Option<End>, Failure> {
        let primary = match follower.occupied()? {
            Some(primary) if self.replace => primary,
            primary => return Ok(primary.map(End::Occupied)),
        };
        let info = Peer::node(&primary, &self.options.access).section("archive")?;
        let (since_ms, catalogue) = (
            info.number("standby_since_ms"),
            &follower.log.state.catalogue,
        );
        let why = if catalogue.is_standby {
            "The archive is of a site that is a standby itself.".to_owned()
        } else if catalogue.current.latest_ms() <= Some(since_ms) {
            format!(
                "{primary} may have taken writes until {}, and the archive has no later instant yet.",
                shown(since_ms)
            )
        } else {
            return Ok(None);
        };
        Ok(Some(End::Stopped(why)))
    }
}

/// The next step of a standby whose own timeline has nothing to apply.
fn after_timeline(follower: &Follower<'_>, limit_ms: u64) -> Step {
    let own = follower.point().map(|point| point.timeline);
    if own == Some(follower.log.state.catalogue.current.number) {
        Step::Idle
    } else if follower.next_load(limit_ms).is_some() {
        Step::Reload("a new timeline has begun".to_owned())
    } else if follower.next_load(u64::MAX).is_some() {
        Step::Idle
    } else {
        follower.fork_ahead().map_or(Step::Idle, Step::Stop)
    }
}
