//! Being a replica: changing the role (`role.rs`), and what clients may do on a replica. The thread that [`begin`]
//! starts applies the primary's stream (`source/primary`).

mod own_keys;
mod role;

pub use own_keys::expire_own;
pub use role::{become_primary, become_replica, begin, follow_cluster, start};

use crate::command::request::Request;
use crate::command::request::context::Context;
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::Flags;
use crate::node::Node;
use eagle_base::config::Config;
use std::sync::Arc;

/// Records what a client has written here, if this node is a replica.
#[inline]
pub(in crate::command) fn note_written(cx: &Context<'_>, request: &Request<'_>) {
    if cx.node.following.is_replica() && request.entry.has(Flags::WRITE) && !cx.session.is_primary {
        own_keys::note(cx.node, &cx.view, cx.db(), request);
    }
}

/// Whether clients may not write here.
pub(in crate::command) fn is_read_only(node: &Node, config: &Config) -> bool {
    node.following.is_replica() && config.replication.replica_read_only || node.is_standby()
}

/// Whether a client's command may run here, as far as this node is a replica. `needs_data`: the command is no use with
/// stale data. `writes`: it may write.
pub(in crate::command) fn allowed(
    node: &Arc<Node>,
    config: &Config,
    needs_data: bool,
    writes: bool,
) -> Result<(), CommandError> {
    if writes && node.following.is_recast() {
        // The cluster sends writes here already, so take the new role now.
        follow_cluster(node);
    }
    if writes && is_read_only(node, config) {
        return Err(errors::READ_ONLY);
    }
    let is_stale = || node.following.link().is_some_and(|link| !link.is_up());
    if needs_data && !config.replication.replica_serve_stale_data && is_stale() {
        return Err(errors::PRIMARY_DOWN);
    }
    Ok(())
}
