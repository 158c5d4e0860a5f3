//! Being a replica: changing the role (`role.rs`), and the keys that clients write here. The thread that [`begin`]
//! starts applies the primary's stream (`source/primary`).

mod own_keys;
mod role;

pub use own_keys::expire_own;
pub use role::{become_primary, become_replica, begin, follow_cluster, start};

use crate::command::request::Request;
use crate::command::request::context::Context;
use crate::command::request::spec::Flags;

/// Records what a client has written here, if this node is a replica.
#[inline]
pub(in crate::command) fn note_written(cx: &Context<'_>, request: &Request<'_>) {
    if cx.node.following.is_replica() && request.entry.has(Flags::WRITE) && cx.origin().is_client()
    {
        own_keys::note(cx.node, &cx.view, cx.db(), request);
    }
}
