//! `eagledb standby follow`.

use super::Options;
use super::follower::{Follower, Step};
use super::position::Stage;
use super::site::{Reporter, Site};
use crate::address::Address;
use crate::archive::Classify;
use crate::archive::times::{self, Trouble, log, shown};
use crate::outcome::{EXIT_CODES, Failure, fail, program};
use crate::peer::Peer;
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
#[derive(Args)]
#[command(disable_help_flag = true)]
#[command(after_help = format!("Example: eagledb standby follow --port 8000 s3://backups/shop\n{EXIT_CODES}"))]
pub struct Follow {
    /// Stay this far behind, so that a mistake can be stopped before it arrives.
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = times::duration)]
    delay: u64,
    /// DELETE the keys of a site that has not been a standby so far.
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
        loop {
            let applied_ms = report.lock().applied_ms;
            match self.follow(archive, report, classify, &mut trouble) {
                Ok(End::Promoted) => return Ok(()),
                Ok(End::Idle) => continue,
                Ok(End::Occupied(address)) => {
                    return fail(format!(
                        "{address} has keys of its own, as after a promotion. --replace deletes them"
                    ));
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
            (report.applied_ms, report.is_reloading) = (0, false);
            return fail(format!(
                "a promotion has begun. If it was cut short, run `{} standby promote` again",
                program()
            ));
        }
        if !self.replace && follower.is_new() {
            for primary in site.primaries() {
                if Peer::node(primary, &options.access).own_keys()? > 0 {
                    return Ok(End::Occupied(primary.clone()));
                }
            }
        }
        let mut advanced_at = Instant::now();
        while advanced_at.elapsed() < IDLE_MAX {
            let limit_ms = match self.delay {
                0 => u64::MAX,
                delay_ms => unix_ms().saturating_sub(delay_ms),
            };
            let is_idle = match follower.advance(limit_ms)? {
                Step::Advanced => false,
                Step::Idle => true,
                Step::Reload(why) => {
                    let state = follower.log.state.clone();
                    let Some(plan) = (state.catalogue).last_plan(0..=limit_ms, |it| it.is_settled)
                    else {
                        return fail("the archive has no instant to begin with yet");
                    };
                    follower.reload(&plan, &why)?;
                    false
                }
            };
            trouble.end(|| "The standby goes on.".to_owned());
            if !is_idle {
                advanced_at = Instant::now();
            }
            if is_idle && !follower.log.follow()? {
                waiting::sleep(POLL)?;
            }
        }
        Ok(End::Idle)
    }
}
