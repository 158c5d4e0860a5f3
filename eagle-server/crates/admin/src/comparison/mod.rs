//! `eagledb compare`, and the comparison of a primary with a replica, which `eagledb move` uses too.

mod content;
mod definitions;
mod digest;
mod keys;
mod readers;
mod summary;
mod terms;

use crate::access::{Access, LongHelp};
use crate::address::Address;
use crate::layout::slot_ranges;
use crate::outcome::{EXIT_CODES, Failure, counted, fail, say, warn};
use crate::peer::Peer;
use crate::seed::Seed;
use crate::site::Site;
use clap::Args;
pub use keys::Follower;
use keys::{Extent, Findings};
pub use readers::{Owner, scan};
use std::fmt::Display;
pub use summary::Reader;
use terms::{Method, Terms};

/// Compare each primary with its replicas while they serve, and name the slots that differ.
///
/// The command reads all of each key at both servers, page by page, and compares its type, its expiry and a digest of its
/// value. A difference counts only if the key has not changed meanwhile. The servers may be EagleDB, Redis, Valkey or KeyDB.
///
/// It also compares the function libraries and the search indexes. Between different products, versions or dialects, it compares only
/// the names of the indexes.
///
/// It fails if a replica differs, if a server refuses a read, or if there is no replica.
#[derive(Args)]
#[command(disable_help_flag = true)]
#[command(mut_arg("address", |address| address.value_parser(str::parse::<Address>)))]
#[command(after_help = format!("Example: eagledb compare --port 7000\n{EXIT_CODES}"))]
pub struct Compare {
    #[command(flatten)]
    seed: Seed,
    #[command(flatten)]
    help: LongHelp,
    #[command(flatten)]
    access: Access,
}

impl Compare {
    pub fn run(&self) -> Result<(), Failure> {
        let site = Site::find(&[self.seed.address()], &self.access)?;
        let (mut replicas, mut failed) = (0, 0);
        for shard in &site.shards {
            if shard.replicas.is_empty() {
                warn(&format!("{} has no replica.", shard.primary));
            }
            for replica in &shard.replicas {
                replicas += 1;
                match self.compare(&shard.primary, replica) {
                    Ok(()) => {}
                    Err(failure) if failure.is_interrupted() => return Err(failure),
                    Err(failure) => {
                        failed += 1;
                        failure.report();
                    }
                }
            }
        }
        match (replicas, failed) {
            (0, _) => fail("nothing was compared"),
            (_, 0) => Ok(()),
            _ => fail(format!(
                "{failed} of {} failed the comparison",
                counted(replicas, "replica")
            )),
        }
    }

    fn compare(&self, primary: &Address, replica: &Address) -> Result<(), Failure> {
        let [mut primary_peer, mut replica_peer] =
            [primary, replica].map(|address| Peer::node(address, &self.access));
        if !replica_peer.section("replication")?.is_linked() {
            return fail(format!("{replica} has no link to its primary"));
        }
        let found = keys::compare(
            Owner::only(&mut primary_peer),
            Owner::only(&mut replica_peer),
            Extent::AllSlots,
            Method::Replication,
            None,
        )?;
        if !found.slots.is_empty() {
            return fail(format!(
                "the data of {replica} differ from those of its primary {primary} in {}: {}\nThe first keys:\n- {}",
                counted(found.slots.len() as u64, "slot"),
                slot_ranges(&found.slots),
                found.differences.join("\n- ")
            ));
        }
        definitions::compare(&mut primary_peer, &mut replica_peer)?;
        report_equal(&found, replica);
        match found.refused.count {
            0 => Ok(()),
            _ => fail(format!("{replica} was compared only in part")),
        }
    }
}

/// Fails if the data of the replica `new` differ from those of `old`. Warns of keys that cannot be compared.
pub fn before_handover<'a>(old: &mut Peer<'a>, new: &mut Peer<'a>) -> Result<(), Failure> {
    for peer in [&mut *old, &mut *new] {
        if let Err(refusal) = peer.try_call(&["SCAN", "0", "COUNT", "1"])? {
            warn(&format!(
                "the data are NOT COMPARED, as {} refuses SCAN: {refusal}",
                peer.address
            ));
            return Ok(());
        }
    }
    let (primary, replica) = (Owner::only(old), Owner::only(new));
    let found = keys::compare(
        primary,
        replica,
        Extent::FirstKeys,
        Method::Replication,
        None,
    )?;
    demand_no_difference(&found, &old.address, &new.address).map_err(|failure| {
        failure.and(
            "Write these keys again at the old server, or start the new one again with an empty directory. --no-compare \
             accepts the differences",
        )
    })?;
    report_equal(&found, &new.address);
    Ok(())
}

/// Compares a copy that was made by DUMP and RESTORE, and fails if it differs. If the writers have stopped, it also fails if any key could
/// not be compared. Each side is given as its name and its primaries.
pub fn of_scanned<'r, 'a>(
    (old_name, old): (&str, Vec<Owner<'r, 'a>>),
    (new_name, new): (&str, Vec<Owner<'r, 'a>>),
    have_writers_stopped: bool,
    follower: &mut dyn Follower,
) -> Result<(), Failure> {
    let method = match have_writers_stopped {
        true => Method::FinishedScan,
        false => Method::Scan,
    };
    let found = keys::compare(old, new, Extent::FirstKeys, method, Some(follower))?;
    demand_no_difference(&found, old_name, new_name)?;
    // Fail if a server has refused to read a key, even in a comparison before the final one. The server would refuse again in the final
    // comparison, and a failure then would cost more, because the clients have stopped writing.
    if found.refused.count > 0 || have_writers_stopped && found.busy.count > 0 {
        warn_of_unread(&found);
        return fail("not all keys could be compared. --no-compare moves without that proof");
    }
    report_equal(&found, new_name);
    Ok(())
}

/// Returns true if a comparison shows that a key that is being migrated has the same content on `source` and on `target`.
pub(crate) fn is_migrated<'a>(
    source: &mut Peer<'a>,
    target: &mut Peer<'a>,
    db: u64,
    key: &[u8],
) -> Result<bool, Failure> {
    let mut terms = Terms::of(
        &mut [&mut *source],
        &mut [&mut *target],
        Method::FinishedScan,
    )?;
    terms.renew_horizon();
    let read = |peer: &mut Peer<'a>, is_importing: bool| {
        let mut reader = Reader::new(peer)?;
        (reader.db, reader.is_importing) = (db, is_importing);
        Ok::<_, Failure>(reader.summaries(&[key.to_vec()], &terms)?.remove(0))
    };
    let (old, new) = (read(source, false)?, read(target, true)?);
    Ok(old.is_read()
        && new.is_read()
        && !old.is_partial()
        && old.difference(&new, &terms).is_none())
}

fn demand_no_difference(
    found: &Findings,
    old: impl Display,
    new: impl Display,
) -> Result<(), Failure> {
    if found.differences.is_empty() {
        return Ok(());
    }
    fail(format!(
        "the data of {new} differ from those of {old}{}:\n- {}",
        match found.is_list_full() {
            true => ", at least in these keys",
            false => "",
        },
        found.differences.join("\n- ")
    ))
}

fn warn_of_unread(found: &Findings) {
    for (keys, reason) in [
        (&found.busy, "clients kept writing"),
        (&found.refused, found.refusal.trim_end_matches('.')),
    ] {
        if keys.count > 0 {
            warn(&format!(
                "{} could not be compared, such as {}: {reason}.",
                counted(keys.count, "key"),
                keys.first
            ));
        }
    }
}

fn report_equal(found: &Findings, replica: impl Display) {
    warn_of_unread(found);
    if found.partial.count > 0 {
        warn(&format!(
            "{} could be compared only in part, such as {}: Redis and Valkey do not keep that type byte for byte.",
            counted(found.partial.count, "key"),
            found.partial.first
        ));
    }
    say(&format!(
        "Compared {} of {replica}, and found no difference.",
        counted(found.equal, "key")
    ));
}
