//! `eagledb compare`, and the comparison of a primary with a replica, which `eagledb move` uses too.

mod keys;
mod summary;

use crate::access::{Access, LongHelp};
use crate::address::Address;
use crate::layout::slot_ranges;
use crate::outcome::{EXIT_CODES, Failure, counted, fail, say, warn};
use crate::peer::Peer;
use crate::seed::Seed;
use crate::site::Site;
use clap::Args;
pub use keys::scan;
use keys::{CatchUp, Extent, Findings};
pub use summary::Reader;

/// Compare each primary with its replicas while they serve, and name the slots that differ.
///
/// The command reads each key at both servers, and compares its type, its length and whether it expires. It also
/// compares the content of strings up to 64 KiB and of collections up to 256 elements. A difference counts only if the
/// key has not changed meanwhile. The servers may be EagleDB, Redis, Valkey or KeyDB.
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
        let found = keys::compare(&mut primary_peer, &mut replica_peer, Extent::AllSlots, None)?;
        if !found.slots.is_empty() {
            return fail(format!(
                "the data of {replica} differ from those of its primary {primary} in {}: {}\nThe first keys:\n- {}",
                counted(found.slots.len() as u64, "slot"),
                slot_ranges(&found.slots),
                found.differences.join("\n- ")
            ));
        }
        report_equal(&found, replica);
        match found.refused.count {
            0 => Ok(()),
            _ => fail(format!("{replica} was compared only in part")),
        }
    }
}

/// Fails if the data of `new` differ from those of `old`. Warns of keys that cannot be compared. Without `catch_up`, `new` is a
/// replica of `old`.
pub fn before_handover<'a>(
    old: &mut Peer<'a>,
    new: &mut Peer<'a>,
    catch_up: Option<CatchUp<'_>>,
) -> Result<(), Failure> {
    for peer in [&mut *old, &mut *new] {
        if let Err(refusal) = peer.try_call(&["SCAN", "0", "COUNT", "1"])? {
            warn(&format!(
                "the data are NOT COMPARED, as {} refuses SCAN: {refusal}",
                peer.address
            ));
            return Ok(());
        }
    }
    let found = keys::compare(old, new, Extent::FirstKeys, catch_up)?;
    if found.differences.is_empty() {
        report_equal(&found, &new.address);
        return Ok(());
    }
    fail(format!(
        "the data of {} differ from those of {}{}:\n- {}\nWrite these keys again at the old server, or start the new one \
         afresh with an empty directory. --no-compare accepts the differences",
        new.address,
        old.address,
        match found.is_list_full() {
            true => ", at least in these keys",
            false => "",
        },
        found.differences.join("\n- ")
    ))
}

fn report_equal(found: &Findings, replica: &Address) {
    for (keys, reason) in [
        (&found.busy, "clients kept writing"),
        (&found.refused, "a server refused a read"),
    ] {
        if keys.count > 0 {
            warn(&format!(
                "{} could not be compared, such as {}: {reason}.",
                counted(keys.count, "key"),
                keys.first
            ));
        }
    }
    say(&format!(
        "Compared {} of {replica}, and found no difference.",
        counted(found.equal, "key")
    ));
}
