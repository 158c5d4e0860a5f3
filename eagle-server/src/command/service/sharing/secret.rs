//! Changes the secret of the cluster bus without breaking links. A preset derives that secret from the password, and the nodes get a new
//! password one at a time. A node authenticates with (*proves*) one secret, but can accept a second one from its peers. Each node goes
//! through these steps:
//!
//! ```text
//!                                            proves   also accepts
//!   the password changes here                old      new
//!   all running nodes have the new one       new      old
//!   no peer proves the old secret any more   new
//! ```
//!
//! The node saves the secret that it authenticates with in a file. So if it restarts with the new password, it still uses the old secret,
//! as in the first step.

use super::edits::DEFAULT_USER;
use super::peers;
use crate::command::service::foreign_nodes;
use crate::node::Node;
use eagle_base::config::Settings;
use eagle_base::config::kind::Secret;
use eagle_base::config::topic::bus_secret::BusSecret;
use eagle_base::whole_file::{Draft, sync_folder};
use eagle_cluster::bus::secret;
use eagle_cluster::{Cluster, sharing};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

const DIRECTIVES: &[&str] = &[
    "requirepass",
    "cluster-bus-secret",
    "cluster-bus-second-secret",
    "cluster-bus-secret-required",
];

/// After a node has switched to the new bus secret, it still accepts the old one for at least this long. A peer that connects just then may
/// still use the old secret.
const OVERLAP: Duration = Duration::from_secs(5);

/// When peers have rejected this node's old bus secret this many times, the node concludes that they have switched to the new secret
/// without it.
const REJECTIONS_MAX: u64 = 10;

/// Applies the bus secrets now, and again whenever the configuration changes. Call this before the first bus link is opened.
pub(crate) fn start(node: &Arc<Node>) {
    node.config.on_apply_added(&["requirepass"], |change| {
        let is_set = |name: &str| change.directives.iter().any(|it| it.name == name);
        let (old, new) = (change.old, &mut *change.new);
        let (before, after) = (old.implied(), new.implied());
        let masterauth = |settings: &Settings| settings.config.replication.masterauth.clone();
        if !is_set("masterauth") && masterauth(old) == masterauth(&before) {
            new.config.replication.masterauth = masterauth(&after);
        }
        let is_derived = !secret_of(old).is_empty() && secret_of(old) == secret_of(&before);
        if !is_set("cluster-bus-secret") && is_derived && !secret_of(&after).is_empty() {
            new.added.bus_secret.cluster_bus_secret = secret_of(&after).clone();
        }
        Ok(())
    });
    let Some(cluster) = &node.cluster else {
        return;
    };
    let settings = node.config.settings();
    let stored = std::fs::read(file(&settings)).unwrap_or_default();
    node.services().bus_secrets.lock().proved = stored[..].into();
    apply(node, cluster, &settings, false);
    let weak = Arc::downgrade(node);
    node.config.on_apply_added(DIRECTIVES, move |change| {
        if let Some(node) = weak.upgrade()
            && let Some(cluster) = &node.cluster
        {
            let is_set = change
                .directives
                .iter()
                .any(|it| it.name == "cluster-bus-secret");
            apply(
                &node,
                cluster,
                change.new,
                is_set && !is_derived(change.new),
            );
        }
        Ok(())
    });
}

fn secret_of(settings: &Settings) -> &Secret {
    &settings.added.bus_secret.cluster_bus_secret
}

fn is_derived(settings: &Settings) -> bool {
    !secret_of(settings).is_empty() && secret_of(settings) == secret_of(&settings.implied())
}

/// Returns true if the bus secret is derived from a password that the user `default` no longer has. That old password still gives access to
/// the cluster bus.
pub(super) fn is_of_former_password(node: &Node) -> bool {
    let rules = node.acl.rules_of(DEFAULT_USER).unwrap_or_default();
    let is_enabled = rules.split(|byte| *byte == b' ').any(|word| word == b"on");
    let password = node.config.load().security.requirepass.clone();
    let is_refused = || {
        node.acl
            .authenticate(DEFAULT_USER, password.as_bytes())
            .is_none()
    };
    is_enabled && is_refused() && is_derived(&node.config.settings())
}

fn file(settings: &Settings) -> PathBuf {
    let config = &settings.config;
    Path::new(&config.process.dir).join(format!("{}.secret", config.cluster.cluster_config_file))
}

/// Passes the current secrets to the cluster bus. If `switches` is true, the node authenticates with the configured secret from now on,
/// instead of its old one.
pub(in crate::command) fn apply(
    node: &Node,
    cluster: &Cluster,
    settings: &Settings,
    switches: bool,
) {
    let configured = &settings.added.bus_secret;
    let wanted = &configured.cluster_bus_secret;
    let mut secrets = node.services().bus_secrets.lock();
    let is_rotated_by_hand = !configured.cluster_bus_second_secret.is_empty();
    if switches || is_rotated_by_hand || wanted.is_empty() || secrets.proved.is_empty() {
        secrets.proved = wanted.clone();
    }
    let is_waiting = secrets.proved != *wanted;
    let second = match &secrets.former {
        _ if is_waiting => wanted,
        Some((former, _)) if !is_rotated_by_hand => former,
        _ => &configured.cluster_bus_second_secret,
    };
    let mut in_force: BusSecret = configured.clone();
    in_force.cluster_bus_secret = secrets.proved.clone();
    in_force.cluster_bus_second_secret = second.clone();
    in_force.cluster_bus_secret_required &= !foreign_nodes::are_admitted(node);
    secret::apply(cluster, &in_force);
    let path = file(settings);
    let stored = (is_waiting || is_derived(settings)).then_some(&secrets.proved);
    if let Err(error) = store(&path, stored) {
        tracing::warn!(
            "Can't write {}: {error}. After a restart with another password, this node may not be able to join",
            path.display()
        );
    }
}

fn store(path: &Path, secret: Option<&Secret>) -> io::Result<()> {
    let present = std::fs::read(path).ok();
    match secret.map(Secret::as_bytes) {
        secret if secret == present.as_deref() => Ok(()),
        None => std::fs::remove_file(path),
        Some(secret) => {
            let mut draft = Draft::create(path.with_added_extension("tmp"), path, 0o600)?;
            draft.write_all(secret)?;
            draft.replace()?;
            sync_folder(path)
        }
    }
}

/// Advances a change of the bus secret to its next step when that is safe (see the table at the top of this file). Call this periodically,
/// without holding the lock of the shared values.
pub(super) fn follow(node: &Node, cluster: &Cluster) {
    let secrets = &node.services().bus_secrets;
    let wanted = node
        .config
        .added()
        .load()
        .bus_secret
        .cluster_bus_secret
        .clone();
    let (is_waiting, switched_at) = {
        let secrets = secrets.lock();
        (
            secrets.proved != wanted,
            secrets.former.as_ref().map(|(_, at)| *at),
        )
    };
    let is_due = match switched_at {
        _ if is_waiting => is_accepted_by_all(cluster),
        Some(at) => at.elapsed() >= OVERLAP && secret::count_proofs(cluster)[1] == 0,
        None => false,
    };
    if !is_due {
        return;
    }
    node.config.between_changes(|| {
        let settings = node.config.settings();
        if *secret_of(&settings) != wanted {
            return;
        }
        let mut held = secrets.lock();
        held.former = is_waiting.then(|| (held.proved.clone(), Instant::now()));
        drop(held);
        if is_waiting {
            tracing::warn!(
                "All running nodes accept the new bus secret, so this node proves it now"
            );
        }
        apply(node, cluster, &settings, true);
    });
}

/// Returns true if the other nodes accept the configured bus secret. Either of two signs is enough:
///
/// - All running nodes report that they have this secret.
/// - No peer authenticates with the old secret any more, and some peer uses the new secret or rejects the old one.
fn is_accepted_by_all(cluster: &Cluster) -> bool {
    let [old_proofs, new_proofs] = secret::count_proofs(cluster);
    let running = peers::running(cluster);
    let state = sharing::lock(cluster);
    let all_agree = running.is_some_and(|ids| ids.iter().all(|id| state.passwords.agree_at(id)));
    let has_missed_switch = new_proofs > 0 || secret::count_rejections(cluster) >= REJECTIONS_MAX;
    all_agree || old_proofs == 0 && has_missed_switch
}
