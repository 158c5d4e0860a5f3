//! The command line of `eagledb move`.

use crate::access::{Access, secret, secret_in};
use crate::address::Address;
use crate::outcome::Failure;
use crate::peer::Peer;
use crate::waiting;
use clap::Args;
use eagle_base::config::Secret;

/// Move a running Redis, Valkey or KeyDB to EagleDB, or back, without losing an acknowledged write.
///
/// The command checks both servers, makes the new server a replica of the old one, and asks before it hands over.
/// Afterwards the old server replicates from the new one and refuses writes. To go back, swap --from and --to. You can
/// interrupt the command at any time; it resumes when you run it again.
///
/// For a cluster, --from is any of its nodes, and --to lists new, empty nodes with cluster-enabled: one for each
/// primary, and more to be their replicas. Clients of a cluster are redirected; clients of a single server need the new
/// address. Users and the configuration are not moved.
///
/// If sentinels watch the old server, the command finds them, and has them announce the new one.
#[derive(Args)]
#[command(
    after_help = "Examples: eagledb move --from 6379 --to 6380\n          \
    eagledb move --from old1:6379 --to new1:6379,new2:6379,new3:6379\n\
    Exit code: 0 done, 1 failed, 2 wrong command line, 3 replicating but not handed over, 130 interrupted."
)]
pub struct Move {
    /// The old server.
    #[arg(long, value_name = "HOST:PORT")]
    pub from: Address,
    /// The new server, or the new nodes.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', required = true)]
    pub to: Vec<Address>,
    /// Change nothing: check both servers, and read all data of the old one to verify that it can be moved.
    #[arg(long, conflicts_with = "yes")]
    pub check: bool,
    /// Hand over without asking.
    #[arg(long)]
    pub yes: bool,
    /// Do not compare the keys of the two servers before the handover.
    #[arg(long)]
    pub(super) no_compare: bool,
    /// DELETE the existing keys of the new server.
    #[arg(long)]
    pub replace: bool,
    /// The address at which the new server reaches the old one. The default is --from.
    #[arg(long, value_name = "HOST:PORT")]
    pub follow: Option<Address>,
    /// Copy the keys by SCAN and DUMP, and follow their changes, if the old server forbids replication. You must stop the
    /// writers when the command says so, and there is no way back.
    #[arg(long, conflicts_with = "follow")]
    pub by_scan: bool,
    #[command(flatten)]
    pub access: Access,
    /// The ACL user at the new server, if it differs from the user at the old one.
    #[arg(long, value_name = "USER", help_heading = "Authentication")]
    to_user: Option<String>,
    /// The password of the new server. The default is the environment variable EAGLEDB_TO_AUTH, or else the password of
    /// the old server.
    #[arg(long, value_name = "PASSWORD", help_heading = "Authentication")]
    #[arg(value_parser = secret, allow_hyphen_values = true)]
    to_pass: Option<Secret>,
    /// The password of the sentinels' default user. The default is the environment variable EAGLEDB_SENTINEL_AUTH, or
    /// else the login of the old server.
    #[arg(long, value_name = "PASSWORD", help_heading = "Authentication")]
    #[arg(value_parser = secret, allow_hyphen_values = true)]
    sentinel_pass: Option<Secret>,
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

    /// The credentials for the sentinels.
    pub(super) fn sentinel_access(&self) -> Access {
        let mut access = self.access.clone();
        let own = self.sentinel_pass.clone();
        if let Some(pass) = own.or_else(|| secret_in("EAGLEDB_SENTINEL_AUTH")) {
            (access.user, access.pass) = (None, Some(pass));
        }
        access
    }

    /// Fails if the data of `new` differ from those of its primary, unless --no-compare was given.
    pub(super) fn compare<'a>(
        &self,
        old: &mut Peer<'a>,
        new: &mut Peer<'a>,
    ) -> Result<(), Failure> {
        if self.no_compare {
            Ok(())
        } else {
            crate::comparison::before_handover(old, new)
        }
    }

    /// Asks the operator for confirmation, unless --yes was given.
    pub fn agree(&self, question: &str) -> Result<(), Failure> {
        match self.yes || waiting::agrees(question)? {
            true => Ok(()),
            false => Err(Failure::declined("not handed over")),
        }
    }
}
