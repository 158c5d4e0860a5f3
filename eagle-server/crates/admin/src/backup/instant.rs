//! `eagledb restore --at`: the options for an archive, and the users and settings that it may have. Its keys become a backup first.

use crate::access::Access;
use crate::address::Address;
use crate::archive::choice::{Point, await_time, fork_text, point_at, timelines};
use crate::archive::replay::{Replayed, Writes, replay};
use crate::archive::times::{self, LATEST, shown};
use crate::archive::{Classify, Location};
use crate::cluster::carried;
use crate::layout::Layout;
use crate::outcome::{Failure, counted, fail, say, warn};
use crate::peer::Peer;
use crate::snapshot::Wanted;
use clap::Args;
use eagle_archive::catalogue::{Values, values_at};
use eagle_archive::log::Log;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

#[derive(Args)]
#[command(next_help_heading = "From an archive")]
pub struct InstantOptions {
    /// The time to restore: `latest`, `now`, `1h30m ago`, a Unix time, or a time such as 2026-03-01T14:30:00Z.
    #[arg(long, value_name = "TIME", value_parser = times::time)]
    at: Option<u64>,
    /// The timeline, as `archive list` shows it. Default: the one that has the time, or for `latest` the newest.
    #[arg(long, value_name = "NUMBER", requires = "at")]
    timeline: Option<u32>,
    /// Restore the keys and hash fields that have expired since that time too. Each lives for as long as it had left then.
    #[arg(long, requires = "at")]
    revive: bool,
    /// A file with the key that encrypts the archive.
    #[arg(long, value_name = "FILE", requires = "at")]
    key_file: Option<PathBuf>,
    /// Where to rebuild the data. It needs room for about three times their size. The default is TMPDIR, or /var/tmp.
    #[arg(long, value_name = "DIR", requires = "at")]
    work_dir: Option<PathBuf>,
    /// Set the archived users at all nodes, after the keys. Other users stay.
    #[arg(long, requires = "at")]
    users: bool,
    /// Set the archived settings at all nodes, after the keys.
    #[arg(long, requires = "at")]
    settings: bool,
}

/// The users and settings that are restored.
#[derive(Default)]
pub struct Extras {
    users: BTreeMap<String, String>,
    settings: BTreeMap<String, String>,
}

impl InstantOptions {
    pub fn is_given(&self) -> bool {
        self.at.is_some()
    }

    fn choose(&self, log: &mut Log, time_ms: u64) -> Result<Point, Failure> {
        await_time(log, time_ms)?;
        let catalogue = &log.state.catalogue;
        let point = match (
            point_at(&timelines(catalogue, self.timeline)?, time_ms),
            &log.state.unreadable,
        ) {
            (Ok(point), Some((_, cause)))
                if time_ms == LATEST && point.timeline == catalogue.current.number =>
            {
                return fail(format!(
                    "the latest instant cannot be restored: {cause}\nThe nearest instant before it is {}.",
                    shown(point.instant_ms)
                ));
            }
            (Err(failure), Some((_, cause))) => return Err(failure.and(cause)),
            (point, _) => point?,
        };
        if self.timeline.is_none()
            && catalogue
                .earlier
                .first()
                .is_some_and(|it| it.number < point.timeline)
            && let Some(timeline) = catalogue.timeline(point.timeline)
        {
            say(&format!(
                "{} This instant is of that timeline; `archive list` shows the earlier ones.",
                fork_text(timeline)
            ));
        }
        Ok(point)
    }

    /// `None` without `--at`.
    pub fn replay(
        &self,
        location: &Path,
        wanted: Wanted<'_>,
        classify: Classify,
    ) -> Result<Option<(Replayed, Extras)>, Failure> {
        let Some(time_ms) = self.at else {
            return Ok(None);
        };
        let location = Location {
            location: location.to_string_lossy().into_owned(),
            key_file: self.key_file.clone(),
        };
        let mut log = location.log()?;
        let point = self.choose(&mut log, time_ms)?;
        let state = log.state.clone();
        let archived =
            |is_wanted: bool, all: &[Values], noun: &str| match values_at(all, point.instant_ms) {
                _ if !is_wanted => Ok(BTreeMap::new()),
                Some(values) => Ok(values.clone()),
                None => fail(format!(
                    "the archive has no {noun} of that time: `archive run` needs --{noun}"
                )),
            };
        let extras = Extras {
            users: archived(self.users, &state.catalogue.users, "users")?,
            settings: archived(self.settings, &state.catalogue.settings, "settings")?,
        };
        let mut replayed = replay(
            &mut log,
            point,
            Writes::All,
            wanted,
            classify,
            self.work_dir.as_deref(),
        )?;
        replayed.stored.revived_from_ms = self.revive.then_some(point.instant_ms);
        say(&format!(
            "{} has {} as of {}.",
            log.archive.store,
            replayed.stored.counted_keys(),
            shown(point.instant_ms)
        ));
        if replayed.has_imports {
            warn(
                "slots were moving key by key then. A key in transit may be missing if the nodes' clocks differed.",
            );
        }
        Ok(Some((replayed, extras)))
    }
}

impl Extras {
    /// Sets them at the server, or at all nodes of its cluster.
    pub fn restore(&self, seed: &Address, access: &Access) -> Result<(), Failure> {
        if self.users.is_empty() && self.settings.is_empty() {
            return Ok(());
        }
        let mut peer = Peer::new(seed, access);
        let nodes = match peer.info()?.is_cluster() {
            true => (Layout::of(&mut peer)?.members.into_iter())
                .map(|member| member.address)
                .collect(),
            false => vec![seed.clone()],
        };
        // All connections log in first: a shared user changes at all nodes at once.
        let connect = |node: &Address| {
            let client = access.connect(&node.host, node.port);
            client.map_err(|error| Failure::of_connection(node, &error))
        };
        let clients = nodes.iter().map(connect).collect::<Result<Vec<_>, _>>()?;
        let own = access.user.as_deref().unwrap_or("default");
        for (node, mut client) in nodes.iter().zip(clients) {
            let refused = carried::set_portable(&mut client, &self.settings, &self.users, own);
            let refused = refused.map_err(|error| Failure::of_connection(node, &error))?;
            if !refused.is_empty() {
                return fail(format!("{node} refuses {}", refused.join(", ")));
            }
        }
        say(&format!(
            "Set {} and {} at {}. They last until a restart, unless you save them: CONFIG REWRITE, ACL SAVE.",
            counted(self.users.len() as u64, "user"),
            counted(self.settings.len() as u64, "setting"),
            counted(nodes.len() as u64, "node")
        ));
        Ok(())
    }
}
