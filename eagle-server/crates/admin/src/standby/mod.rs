//! `eagledb standby`: a second server or cluster that follows an archive.
//!
//! ```text
//!   position     how far each primary has come; it is stored with the data
//!   follower     applies the archive from one instant to a later one
//!   router       gives each command to the primaries that need it
//!   round        the tracks between two instants, and whether they can be applied as they are
//!   reload       replaces all data by those of an instant, where they cannot
//!   taken_slots  keeps a load from dropping the keys of slots that have moved without them
//!   follow       the command that keeps doing that
//!   accept       the command that lets it go on where it has stopped to keep the data
//!   old_site     stops the writes of the site that is left, and proves that the archive has them all
//!   promote      the command that ends it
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
