//! `eagledb standby promote`.
//!
//! 1. With `--from`, the old site goes into `standby-mode`, and the command waits until the archive has a later instant.
//! 2. The positions are marked, which stops `standby follow`, and the standby is brought to the last instant.
//! 3. The positions are marked as final, and the replicas catch up. From here on the promotion is only ever completed.
//! 4. All nodes leave `standby-mode`, and the positions are deleted.

use super::Options;
use super::follower::{Follower, Step};
use super::position::{Position, Stage};
use super::site::{Reporter, Site};
use crate::access::Access;
use crate::address::Address;
use crate::archive::applier::Applier;
use crate::archive::replay::plan_for;
use crate::archive::times::{self, LATEST, shown};
use crate::archive::{Classify, Survey};
use crate::full_copy::wait_for_offset;
use crate::outcome::{EXIT_CODES, Failure, fail, say, warn};
use crate::parallel::in_parallel;
use crate::peer::Peer;
use crate::waiting::{self, wait_for};
use clap::Args;
use eagle_archive::log::Log;
use eagle_archive::timeline::BREAK_MS_MAX;
use eagle_core::resp::Reply;
use std::time::Duration;

/// How long the archive may take to reach the old site's last write, a follower to let go, and a replica to catch up.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Make a standby the site that takes writes.
///
/// With --from, the old site stops taking writes first, and no write is lost; its archiver must be running. Without it, the
/// standby gets all that the archive has, and the command prints the instant up to which the data are whole. Make sure then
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
    #[command(flatten)]
    options: Options,
}

impl Promote {
    pub fn run(&self, classify: Classify) -> Result<(), Failure> {
        let access = &self.options.access;
        let site = Site::find(&[self.options.seed.address()], access)?;
        let instant_ms = match promoted_at(&site, access)? {
            Some(instant_ms) => instant_ms,
            None => self.catch_up(&site, classify)?,
        };
        open(&site, access)
            .map_err(|failure| failure.and("THE PROMOTION IS NOT COMPLETE. Run it again."))?;
        let instant = shown(instant_ms);
        say(&match &self.from {
            Some(old) => format!(
                "Promoted with all writes, as of {instant}. {old} and its other nodes are in standby-mode now."
            ),
            None => {
                format!("Promoted. The data are whole up to {instant}; later writes are not here.")
            }
        });
        Ok(())
    }

    /// Steps 1 and 2, and the mark of step 3. Returns the last instant.
    fn catch_up(&self, site: &Site, classify: Classify) -> Result<u64, Failure> {
        let access = &self.options.access;
        if let Some(address) = site.without_standby_mode(access).first() {
            return fail(format!("{address} is no standby: standby-mode is off"));
        }
        let mut log = self.options.location.log()?;
        Follower::check_shape(site, &log.state)?;
        let Some(old) = &self.from else {
            let instant_ms = self.last_instant(&log)?;
            return self.apply_until(site, &mut log, instant_ms, classify);
        };
        let old_site = Site::find(std::slice::from_ref(old), access)?;
        for primary in old_site.primaries() {
            if !Survey::of(&mut Peer::node(primary, access))?.is_in(&log.state.catalogue) {
                return fail(format!("the archive is not of {primary}"));
            }
        }
        let writable = old_site.without_standby_mode(access);
        let applied = stop_writes(&old_site, access)
            .and_then(|stopped_ms| await_instant_after(&mut log, stopped_ms))
            .and_then(|instant_ms| self.apply_until(site, &mut log, instant_ms, classify));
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

    fn last_instant(&self, log: &Log) -> Result<u64, Failure> {
        let catalogue = &log.state.catalogue;
        let whole_ms = plan_for(catalogue, self.at.unwrap_or(LATEST))?.instant_ms;
        // An instant in the midst of a move would need a load of all data.
        let near = whole_ms.saturating_sub(BREAK_MS_MAX)..=whole_ms;
        let settled = catalogue.last_plan(near, |plan| plan.is_settled);
        Ok(settled.map_or(whole_ms, |plan| plan.instant_ms))
    }

    fn apply_until(
        &self,
        site: &Site,
        log: &mut Log,
        instant_ms: u64,
        classify: Classify,
    ) -> Result<u64, Failure> {
        let (options, report) = (&self.options, Reporter::default());
        // A follower may change the positions in between.
        wait_for("the standby's follower to stop", WAIT_MAX, || {
            let mut follower = Follower::connect(options, site, log, &report, classify)?;
            for primary in site.primaries().filter(|_| follower.is_new()) {
                if Peer::node(primary, &options.access).own_keys()? > 0 {
                    return Ok(fail(format!(
                        "{primary} has keys of its own, and follows no archive"
                    )));
                }
            }
            follower.enter(Stage::Promoting).map(Ok)
        })??;
        // That follower may have known later segments.
        log.look_again()?;
        let applied = report.during(&options.access, || {
            let mut follower = Follower::connect(options, site, log, &report, classify)?;
            let instant_ms = match self.at {
                Some(_) => instant_ms,
                None => instant_ms.max(self.last_instant(follower.log)?),
            };
            let why = loop {
                match follower.advance(instant_ms)? {
                    Step::Advanced => {}
                    Step::Idle if follower.instants() == (instant_ms, instant_ms) => break None,
                    Step::Idle => {
                        break Some("it cannot reach that instant by single writes".to_owned());
                    }
                    Step::Reload(why) => break Some(why),
                }
            };
            if let Some(why) = why {
                let state = follower.log.state.clone();
                follower.reload(&plan_for(&state.catalogue, instant_ms)?, &why)?;
            }
            follower.enter(Stage::Promoted)?;
            Ok(follower.instants().0)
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

/// The last instant, if a promotion has come as far as step 3.
fn promoted_at(site: &Site, access: &Access) -> Result<Option<u64>, Failure> {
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
        if position.stage == Stage::Promoted {
            return Ok(Some(position.instant_ms));
        }
    }
    Ok(None)
}

/// Puts a site into `standby-mode`. Returns a time, by its clocks, that is later than all its writes.
fn stop_writes(site: &Site, access: &Access) -> Result<u64, Failure> {
    let mut stopped_ms = 0;
    for address in site.nodes() {
        let mut peer = Peer::node(&address, access);
        // No write follows the reply to CLIENT PAUSE, and the paused ones are then refused.
        let stopped = peer
            .call(&["CLIENT", "PAUSE", "10000", "WRITE"])
            .and_then(|_| {
                let set = peer.set("standby-mode", b"yes");
                peer.call(&["CLIENT", "UNPAUSE"]).and(set)?;
                peer.now_ms()
            });
        match stopped {
            Ok(now_ms) => stopped_ms = stopped_ms.max(now_ms),
            Err(failure) if site.primaries().any(|it| *it == address) => return Err(failure),
            Err(failure) => warn(&format!(
                "{failure}. Set `standby-mode yes` there before it can be elected."
            )),
        }
    }
    Ok(stopped_ms)
}

fn await_instant_after(log: &mut Log, time_ms: u64) -> Result<u64, Failure> {
    wait_for("the archive to get the last writes", WAIT_MAX, || {
        log.follow()?;
        let later = (log.state.catalogue).last_plan(time_ms + 1..=LATEST, |plan| plan.is_settled);
        let instant_ms = later.map(|plan| plan.instant_ms);
        instant_ms.map_or_else(|| fail("is `archive run` running?"), Ok)
    })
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
