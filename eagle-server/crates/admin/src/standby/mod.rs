//! `eagledb standby`: a second server or cluster that follows an archive.
//!
//! ```text
//!   position     how far each primary has applied the archive; stored with its data
//!   follower     applies the archive from one instant to a later one
//!   router       gives each command to the primaries that need it
//!   round        the archived commands between two instants, and whether they can be applied directly
//!   reload       replaces all data by those of one instant, if the commands cannot be applied
//!   taken_slots  keeps a reload from dropping the keys of slots that got a new owner without a migration
//!   follow       the command that keeps the standby up to date
//!   accept       the command that accepts a loss of data, so that a stopped standby goes on
//!   old_site     stops writes at the former site, and checks that the archive has all of them
//!   promote      the command that stops following, so that the standby can serve clients
//! ```

mod accept;
mod calm;
mod follow;
mod follower;
mod old_site;
mod position;
mod promote;
mod reload;
mod round;
mod router;
mod taken_slots;

pub use position::Position as StandbyPosition;

use crate::access::{Access, LongHelp};
use crate::archive::{Classify, Location};
use crate::outcome::Failure;
use crate::seed::Seed;
use clap::{Arg, Args, Subcommand};
use std::path::PathBuf;

#[derive(Subcommand)]
pub enum Action {
    Follow(follow::Follow),
    Promote(promote::Promote),
    Accept(accept::Accept),
}

impl Action {
    pub fn run(&self, classify: Classify) -> Result<(), Failure> {
        match self {
            Action::Follow(follow) => follow.run(classify),
            Action::Promote(promote) => promote.run(classify),
            Action::Accept(accept) => accept.run(),
        }
    }
}

// The options of `follow` and `promote`. (Not a doc comment: clap would show it.)
#[derive(Args)]
#[command(mut_args(name_the_standby))]
struct Options {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    seed: Seed,
    /// Where to rebuild the data when all of them must be loaded. The default is TMPDIR, or /var/tmp.
    #[arg(long, value_name = "DIR")]
    work_dir: Option<PathBuf>,
    #[command(flatten)]
    help: LongHelp,
    #[command(flatten)]
    access: Access,
}

/// These commands deal with two sites, so the help says which one the host belongs to.
fn name_the_standby(option: Arg) -> Arg {
    match option.get_id() == "host" {
        true => option.help("The host, or HOST:PORT, of the standby or of any of its nodes"),
        false => option,
    }
}
