//! Watches a new replica until it has all data of its primary.

use super::checks;
use crate::access::Access;
use crate::address::Address;
use crate::full_copy::{Verdict, wait_for_offset};
use crate::outcome::{Failure, Progress, counted, fail, percent, warn};
use crate::peer::{Info, Peer, part};
use crate::release::Release;
use crate::waiting::{self, wait_for};
use eagle_base::config::Secret;
use eagle_core::text::human_bytes::human_bytes;
use std::time::{Duration, Instant};

/// How long the new server may show no sign of having reached the old one.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(20);
/// A replica that has requested this many full synchronisations is assumed to fail the next one too.
const SNAPSHOTS_MAX: u64 = 3;

/// Directives that were changed, with their values before.
#[derive(Default)]
pub struct Changed(Vec<(&'static str, Vec<u8>)>);

impl Changed {
    /// Sets a directive, unless it already has this value. A directive that the server does not show counts as empty.
    pub fn set(
        &mut self,
        peer: &mut Peer<'_>,
        name: &'static str,
        value: &[u8],
    ) -> Result<(), Failure> {
        let before = peer.setting(name)?.unwrap_or_default();
        if before != value {
            self.0.push((name, before));
            peer.set(name, value)?;
        }
        Ok(())
    }

    /// Sets `masteruser` and `masterauth` on `replica` to the credentials in `login`, which is `None` if the primary
    /// needs no password.
    pub fn give_login(
        &mut self,
        replica: &mut Peer<'_>,
        login: Option<&Access>,
    ) -> Result<(), Failure> {
        let user = login
            .and_then(|login| login.user.as_deref())
            .unwrap_or_default();
        let password = login.and_then(Access::password);
        self.set(replica, "masteruser", user.as_bytes())?;
        self.set(
            replica,
            "masterauth",
            password.as_ref().map_or(&[], Secret::as_bytes),
        )
    }

    /// Whether a password was set.
    pub fn has_password(&self) -> bool {
        self.0.iter().any(|(name, _)| *name == "masterauth")
    }

    pub fn undo(self, peer: &mut Peer<'_>) -> Result<(), Failure> {
        self.0
            .iter()
            .rev()
            .try_for_each(|(name, value)| peer.set(name, value))
    }
}

/// Warns that these servers have got `masterauth` from this command, and lose it when they restart.
pub fn warn_of_unsaved_login(servers: &[Address]) {
    let servers: Vec<String> = servers.iter().map(Address::to_string).collect();
    if !servers.is_empty() {
        warn(&format!(
            "`masterauth` was set at {} only until a restart; after that, a replica cannot authenticate to its \
             primary. Put it into the configuration file, with `masteruser` if there is one, or send CONFIG REWRITE.",
            servers.join(", ")
        ));
    }
}

/// The credentials that a replica needs for this server; `None` if it has no password.
pub fn login_at<'a>(primary: &Peer<'a>) -> Option<&'a Access> {
    primary.has_password().then_some(primary.access)
}

/// Waits until `new` has loaded the snapshot of `old`, for as long as the synchronisation makes progress.
fn wait_until_linked(old: &mut Peer<'_>, new: &mut Peer<'_>) -> Result<(), Failure> {
    let first = old.info()?;
    let (mut contact_at, mut progress) = (Instant::now(), Progress::begin());
    loop {
        let (primary, replica) = (old.info()?, new.info()?);
        if replica.is_linked() && replica.text("master_replid") == primary.text("master_replid") {
            return Ok(());
        }
        check_nothing_refused(new)?;
        if replica.is_primary() {
            return fail(format!(
                "{} has stopped replicating: it was restarted or reconfigured",
                new.address
            ));
        }
        let snapshots = primary
            .number("sync_full")
            .saturating_sub(first.number("sync_full"));
        let is_receiving =
            replica.number("master_sync_in_progress") + replica.number("loading") > 0;
        let is_awaited = primary
            .numbered("slave")
            .any(|(_, line)| part(line, "state") != "online");
        if is_receiving || is_awaited {
            contact_at = Instant::now();
        }
        let is_silent = contact_at.elapsed() > CONTACT_TIMEOUT;
        let of_others = primary.number("connected_slaves").saturating_sub(1);
        if snapshots >= SNAPSHOTS_MAX + of_others || (is_silent && snapshots > 0) {
            drop(progress);
            return Err(why_not_loaded(old, new));
        }
        if is_silent {
            return fail(format!(
                "{} does not reach the old server at {}; its log says why. Look at `bind`, `protected-mode`, \
                 `tls-replication` and firewalls",
                new.address,
                replica.primary()
            ));
        }
        progress.show(|| format!("{}: {}", new.address, state_of(&replica, &first)));
        (0..4).try_for_each(|_| waiting::pause())?;
    }
}

fn state_of(replica: &Info, primary: &Info) -> String {
    let (read, total) = (
        replica.number("master_sync_read_bytes"),
        replica.number("master_sync_total_bytes"),
    );
    let (keys, memory) = (primary.keys(), replica.text("used_memory_human"));
    match (read, total) {
        _ if replica.number("loading_total_bytes") > 0 && replica.number("loading") > 0 => {
            format!(
                "loading {keys} keys, {} %",
                replica.text("loading_loaded_perc")
            )
        }
        (0, _) => "waiting for the snapshot of the old server".to_owned(),
        (_, 0) => format!(
            "receiving {keys} keys, {} so far, {memory} in memory",
            human_bytes(read)
        ),
        _ => format!(
            "receiving {keys} keys, {} of {}",
            percent(read, total),
            human_bytes(total)
        ),
    }
}

/// Explains a failed synchronisation. The replica gives the reason only in its log, so this command reads the snapshot
/// itself.
fn why_not_loaded(old: &mut Peer<'_>, new: &mut Peer<'_>) -> Failure {
    let address = new.address.clone();
    match checks::read_all_data(old, new) {
        Err(failure) => failure.and(format!("So {address} cannot replicate from it.")),
        Ok(_) => Failure::from(format!(
            "{address} keeps restarting its synchronization; its log says why. It may lack room, or \
             `client-output-buffer-limit replica` of {} may be too small for the writes that come meanwhile",
            old.address
        )),
    }
}

/// Waits until `new` is only a moment behind `old`. Fails if `new` has rejected writes.
fn wait_until_in_step(old: &mut Peer<'_>, new: &mut Peer<'_>) -> Result<(), Failure> {
    const MOMENT: Duration = Duration::from_secs(1);
    const LIMIT: Duration = Duration::from_secs(300);
    wait_for(&format!("{} to catch up", new.address), LIMIT, || {
        // A replica that has met an unknown command has stopped there.
        if refused_count(new)? > 0 {
            return Ok(());
        }
        let offset = old.section("replication")?.number("master_repl_offset");
        wait_for_offset(new, offset, MOMENT)?;
        match new.section("replication")?.is_linked() {
            true => Ok(()),
            false => fail("it has lost its connection to the old server"),
        }
    })?;
    check_nothing_refused(new)
}

/// Waits until `new` has built its search indexes and their graphs, as searches fail or are slow before that. Returns whether it had
/// to wait.
fn wait_for_indexes(new: &mut Peer<'_>) -> Result<bool, Failure> {
    // In Redis, the figure also counts indexes that are being written to.
    if Release::of(&new.section("server")?) != Release::EagleDb {
        return Ok(false);
    }
    let (mut has_waited, mut progress) = (false, Progress::begin());
    loop {
        let search = new.section("search")?;
        if search.number("search_number_of_active_indexes_indexing") == 0
            && search.number("search_number_of_indexes_building_graphs") == 0
        {
            return Ok(has_waited);
        }
        let keys = counted(search.number("search_total_num_docs_in_indexes"), "key");
        progress.show(|| format!("{} builds its search indexes: {keys} so far", new.address));
        waiting::pause()?;
        has_waited = true;
    }
}

/// Waits until `new` has all data of `old` and its search indexes, and is only a moment behind. Fails if something was left
/// out at either end.
pub fn wait_until_whole(old: &mut Peer<'_>, new: &mut Peer<'_>) -> Result<(), Failure> {
    let (mut is_checked_again, mut progress) = (false, Progress::begin());
    let mut shown_at = Instant::now();
    loop {
        wait_until_linked(old, new)?;
        match Verdict::ask(old, new) {
            Ok(Verdict::Whole) => {
                wait_until_in_step(old, new)?;
                if !wait_for_indexes(new)? {
                    return Ok(());
                }
                shown_at = Instant::now();
            }
            Ok(Verdict::Checking) => shown_at = Instant::now(),
            Ok(Verdict::Incomplete { reason, .. }) if is_checked_again => return fail(reason),
            Ok(Verdict::Incomplete { client_id, reason }) => {
                // The operator may have removed the omitted data since. Force a reconnect: the primary then checks
                // again, and sends a new snapshot if the data is gone.
                if old
                    .try_call(&["CLIENT", "KILL", "ID", &client_id])?
                    .is_err()
                {
                    return fail(reason);
                }
                (is_checked_again, shown_at) = (true, Instant::now());
            }
            Err(failure) if failure.is_interrupted() => return Err(failure),
            // The primary does not list the replica while it reconnects, which may take long if it loads a snapshot.
            Err(_) if !new.section("replication")?.is_linked() => shown_at = Instant::now(),
            Err(failure) if shown_at.elapsed() > CONTACT_TIMEOUT => return Err(failure),
            Err(_) => {}
        }
        progress.show(|| {
            format!(
                "{} checks whether {} has all its data",
                old.address, new.address
            )
        });
        waiting::pause()?;
    }
}

fn refused_count(new: &mut Peer<'_>) -> Result<u64, Failure> {
    Ok(new.section("stats")?.number("unexpected_error_replies"))
}

pub fn check_nothing_refused(new: &mut Peer<'_>) -> Result<(), Failure> {
    match refused_count(new)? {
        0 => Ok(()),
        count => fail(format!(
            "{} has refused {count} of the old server's writes, so its data differ; its log names them. When clients \
             send no more of those, start the new server afresh with an empty directory",
            new.address
        )),
    }
}
