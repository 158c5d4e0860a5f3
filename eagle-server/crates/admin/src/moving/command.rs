//! The command line of `eagledb move`.

use crate::access::{Access, secret, secret_in};
use crate::address::Address;
use crate::outcome::Failure;
use crate::waiting;
use clap::Args;
use eagle_base::config::Secret;

/// Move a running Redis, Valkey or KeyDB to EagleDB, or back, without losing an acknowledged write.
///
/// The command checks both ends, lets the new server follow the old one, and asks before it hands over. Afterwards the
/// old server follows the new one and refuses writes; the same command with --from and --to exchanged goes back.
/// It may be interrupted at any time, and goes on where it was when it is run again.
///
/// For a cluster, --from is any of its nodes, and --to are new, empty nodes with cluster-enabled: one for each primary,
/// and more to be their replicas. Clients of a cluster follow by themselves; those of a single server need the new
/// address. Users and the configuration are not moved.
#[derive(Args)]
#[command(
    after_help = "Examples: eagledb move --from 6379 --to 6380\n          \
    eagledb move --from old1:6379 --to new1:6379,new2:6379,new3:6379\n\
    Exit code: 0 done, 1 failed, 2 wrong command line, 3 following but not handed over, 130 interrupted."
)]
pub struct Move {
    /// The old server.
    #[arg(long, value_name = "HOST:PORT")]
    pub from: Address,
    /// The new server, or the new nodes.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', required = true)]
    pub to: Vec<Address>,
    /// Change nothing: only check both ends, and read all data of the old one to see that they can be moved.
    #[arg(long, conflicts_with = "yes")]
    pub check: bool,
    /// Hand over without asking.
    #[arg(long)]
    pub yes: bool,
    /// DELETE the keys that the new server has.
    #[arg(long)]
    pub replace: bool,
    /// Where the new server finds the old one, if that is not --from.
    #[arg(long, value_name = "HOST:PORT")]
    pub follow: Option<Address>,
    #[command(flatten)]
    pub access: Access,
    /// The user at the new server, if it is not that at the old one.
    #[arg(long, value_name = "USER", help_heading = "Signing in")]
    to_user: Option<String>,
    /// The password there; otherwise that in the environment variable EAGLEDB_TO_AUTH, or that of the old server.
    #[arg(long, value_name = "PASSWORD", help_heading = "Signing in")]
    #[arg(value_parser = secret, allow_hyphen_values = true)]
    to_pass: Option<Secret>,
}

impl Move {
    /// The credentials for the new server, if they differ from those for the old one.
    pub fn to_access(&self) -> Option<Access> {
        let pass = self
            .to_pass
            .clone()
            .or_else(|| secret_in("EAGLEDB_TO_AUTH"));
        (self.to_user.is_some() || pass.is_some()).then(|| {
            let mut access = self.access.clone();
            access.user.clone_from(&self.to_user);
            access.pass = pass.or(access.pass);
            access
        })
    }

    /// Asks the operator for confirmation, unless --yes was given.
    pub fn agree(&self, question: &str) -> Result<(), Failure> {
        match self.yes || waiting::agrees(question)? {
            true => Ok(()),
            false => Err(Failure::declined("not handed over")),
        }
    }
}
