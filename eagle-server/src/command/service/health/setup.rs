//! Collects the settings of a node that matter when it becomes the primary. A replica sends them to its primary along with an
//! acknowledgement of the replication offset.
//!
//! These settings are not sent over the cluster bus, because the bus may have no secret. They include a digest of the ACL users, with which
//! a stranger could test passwords.

use crate::command::request::permission;
use crate::command::request::table::{Lookup, table};
use crate::command::service::step_down;
use crate::node::Node;
use crate::repl::setup::{CAN_TAKE_OVER, Setup};
use eagle_acl::User;
use eagle_base::config::directive::find;
use eagle_base::config::topic::lossless::LosslessMode;
use eagle_base::config::{CertificateUser, Config};
use eagle_metrics::successor::COMPARED;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The ACL users as of the last check, each with the digest of its rules.
#[derive(Default)]
pub(super) struct Users(Vec<(Arc<User>, u64)>);

impl Users {
    fn digest(&mut self, node: &Node) -> u64 {
        let mut before = std::mem::take(&mut self.0).into_iter();
        for identity in node.clients.acl.all() {
            let user = Arc::clone(&identity.user());
            let same = before.next().filter(|(known, _)| Arc::ptr_eq(known, &user));
            let digest =
                same.map_or_else(|| digest_of(identity.name(), &user), |(_, digest)| digest);
            self.0.push((user, digest));
        }
        self.0.iter().fold(0, |all, (_, digest)| all ^ digest)
    }
}

/// Returns a digest of a user's name and ACL rules. The digest ignores the order of the rules, and the `sanitize-payload` flags.
fn digest_of(name: &[u8], user: &User) -> u64 {
    let rules = user.rules(permission::catalogue());
    let mut words: Vec<&[u8]> = rules.split(|byte| *byte == b' ').collect();
    words.retain(|word| !word.ends_with(b"sanitize-payload"));
    words.sort_unstable();
    words.push(name);
    xxh3_64(&words.join(&b' '))
}

pub(super) fn of(node: &Node, users: &mut Users) -> Setup {
    let config = &node.config.snapshot();
    let is_turned_off = config.lossless.cluster_lossless == LosslessMode::No;
    let can_take_over = step_down::can_write(node) && !config.cluster.cluster_replica_no_failover;
    let figures = [
        (CAN_TAKE_OVER, u64::from(can_take_over)),
        ("users", users.digest(node)),
        ("login", u64::from(could_replicate_itself(node, config))),
        ("maxmemory", config.memory.maxmemory),
        ("maxclients", config.clients.maxclients.into()),
        (
            "min-replicas",
            config.replication.min_replicas_to_write.into(),
        ),
        ("pool-size", config.pool.pool_size),
        (
            "power-cut",
            super::losses::by_power_cut(node, config) as u64,
        ),
        ("ends-lossless", u64::from(is_turned_off)),
        (
            "all-lossless",
            super::losses::covers_all_clients(node).into(),
        ),
        ("node-timeout", config.cluster.cluster_node_timeout),
    ];
    let digests = COMPARED.map(|(name, ..)| {
        let directive = find(name.as_bytes()).expect("it is a directive");
        (name, xxh3_64(&config.show(directive)))
    });
    Setup::new(figures.into_iter().chain(digests))
}

/// Returns true if this node sends no password to its primary, and its TLS certificate names its user instead.
pub(super) fn logs_in_by_certificate(config: &Config) -> bool {
    config.replication.masterauth.is_empty()
        && config.tls.tls_replication
        && config.tls.tls_auth_clients_user != CertificateUser::Off
}

/// Returns true if this node's `masteruser` and `masterauth` would let it replicate from a primary that has the same ACL users as this
/// node.
fn could_replicate_itself(node: &Node, config: &Config) -> bool {
    let (name, password) = (
        &config.replication.masteruser,
        &config.replication.masterauth,
    );
    let default = node.clients.acl.default_user();
    let identity = match (name.is_empty(), password.is_empty()) {
        _ if logs_in_by_certificate(config) => return true,
        (_, true) => {
            (default.user().is_nopass() && default.user().is_enabled()).then(|| default.clone())
        }
        // AUTH with a password but no user name fails if the default user has `nopass`.
        (true, false) if default.user().is_nopass() => None,
        (true, false) => node
            .clients
            .acl
            .authenticate(default.name(), password.as_bytes()),
        (false, false) => node
            .clients
            .acl
            .authenticate(name.as_bytes(), password.as_bytes()),
    };
    let requests: [&[&[u8]]; 2] = [&[b"psync", b"?", b"-1"], &[b"replconf"]];
    identity.is_some_and(|identity| {
        requests.iter().all(|argv| match table().lookup(argv) {
            Lookup::Found(entry) => {
                let request = permission::request(entry, argv);
                identity
                    .user()
                    .check(permission::catalogue(), &request)
                    .is_ok()
            }
            _ => false,
        })
    })
}
