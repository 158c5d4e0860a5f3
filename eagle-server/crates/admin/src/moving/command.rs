//! The command line of `eagledb move`.

use crate::access::{Access, TlsOptions, secret, secret_in};
use crate::address::Address;
use crate::outcome::Failure;
use crate::peer::Peer;
use crate::waiting;
use clap::{ArgGroup, Args};
use eagle_base::config::Secret;
use std::path::PathBuf;

/// Move a running Redis, Valkey or KeyDB to EagleDB, or back, without losing an acknowledged write.
///
/// The command checks both servers, makes the new server a replica of the old one, and asks before it hands over.
/// Afterwards the old server replicates from the new one and refuses writes. To go back, swap --from and --to. You can
/// interrupt the command at any time; it resumes when you run it again. With --by-scan it starts over, and needs --replace.
///
/// For a cluster, --from is any of its nodes, and --to lists new, empty nodes with cluster-enabled: one for each
/// primary, and more to be their replicas. Clients of a cluster are redirected; clients of a single server need the new
/// address. The configuration is not moved, and users only with --copy-users.
///
/// While nodes of Redis or Valkey are in the cluster, EagleDB's nodes do without their bus secret and lossless failover.
/// Both return by themselves when you have removed those nodes.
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
    /// Copy the ACL users that the new server lacks or that may do less there, except `default`.
    #[arg(long, conflicts_with_all = ["by_scan", "to_user"])]
    pub(super) copy_users: bool,
    /// Hand over a cluster, or a server under Sentinel, although the users or settings of the new side would reject clients.
    #[arg(long)]
    pub(super) allow_rejections: bool,
    /// Move the keys even if EagleDB cannot read the definitions of the old server's search indexes. All of them are then left out. With
    /// --by-scan, move the keys even if the new server lacks those indexes.
    #[arg(long)]
    pub(super) without_indexes: bool,
    /// DELETE the existing keys of the new server.
    #[arg(long)]
    pub replace: bool,
    /// The address at which the new server reaches the old one. The default is --from.
    #[arg(long, value_name = "HOST:PORT")]
    pub follow: Option<Address>,
    /// Copy the keys by SCAN and DUMP, and follow their changes, if the old server forbids replication. You must stop the
    /// writers when the command says so, and there is no way back. --from and --to are each a server, or any node of a cluster.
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
    #[command(flatten)]
    to_tls_options: ToTlsOptions,
}

#[derive(Args)]
#[command(next_help_heading = "TLS")]
#[command(group = ArgGroup::new("to_authority").multiple(true).requires("to_tls"))]
struct ToTlsOptions {
    /// Connect to the new server with TLS, and only with the following options. Without this or --to-no-tls, --tls and its options
    /// apply to both servers.
    #[arg(long, requires = "to_authority")]
    to_tls: bool,
    /// Like --cacert, for the new server.
    #[arg(long, value_name = "FILE", group = "to_authority")]
    to_cacert: Option<PathBuf>,
    /// Like --cacertdir, for the new server.
    #[arg(long, value_name = "DIR", group = "to_authority")]
    to_cacertdir: Option<PathBuf>,
    /// Like --cert, for the new server.
    #[arg(long, value_name = "FILE", requires_all = ["to_tls", "to_key"])]
    to_cert: Option<PathBuf>,
    /// Like --key, for the new server.
    #[arg(long, value_name = "FILE", requires = "to_cert")]
    to_key: Option<PathBuf>,
    /// Like --sni, for the new server.
    #[arg(long, value_name = "NAME", requires = "to_tls")]
    to_sni: Option<String>,
    /// Connect to the new server without TLS, although --tls is given for the old one.
    #[arg(long, conflicts_with_all = ["to_tls", "to_authority", "to_cert", "to_key", "to_sni"])]
    to_no_tls: bool,
}

impl ToTlsOptions {
    /// Returns the TLS options that were given for the new server, or `None` if the options of the old server apply to both.
    fn own(&self) -> Option<TlsOptions> {
        let mut own = TlsOptions::default();
        own.tls = self.to_tls;
        own.cacert.clone_from(&self.to_cacert);
        own.cacertdir.clone_from(&self.to_cacertdir);
        own.cert.clone_from(&self.to_cert);
        own.key.clone_from(&self.to_key);
        own.sni.clone_from(&self.to_sni);
        (self.to_tls || self.to_no_tls).then_some(own)
    }
}

impl Move {
    /// The credentials and TLS options for the new server, if they differ from those for the old one.
    pub fn to_access(&self) -> Option<Access> {
        let pass = self
            .to_pass
            .clone()
            .or_else(|| secret_in("EAGLEDB_TO_AUTH"));
        let has_login = self.to_user.is_some() || pass.is_some();
        let tls = self.to_tls_options.own();
        (has_login || tls.is_some()).then(|| {
            let mut access = self.access.clone();
            if has_login {
                access.user.clone_from(&self.to_user);
                access.pass = pass.or(access.pass);
            }
            access.tls = tls.unwrap_or(access.tls);
            access
        })
    }

    /// Returns the credentials to try at a sentinel, in order. They include the default user, because a sentinel seldom has the same ACL
    /// users as the servers that it monitors.
    pub(super) fn sentinel_logins(&self) -> Vec<Access> {
        let mut as_default = self.access.clone();
        as_default.user = None;
        let own = self.sentinel_pass.clone();
        match own.or_else(|| secret_in("EAGLEDB_SENTINEL_AUTH")) {
            Some(pass) => as_default.pass = Some(pass),
            None if self.access.user.is_some() => return vec![self.access.clone(), as_default],
            None => {}
        }
        vec![as_default]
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
