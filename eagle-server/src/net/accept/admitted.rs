//! A client that is in the node's registries, and its removal from them.

use crate::node::Node;
use crate::session::Session;
use crate::tracking::TurnChanges;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// The session of a client that is in the node's registries. Dropping it takes the client out of all of them, also when
/// a command panics. Drop it before the socket is closed: other threads find the socket by its descriptor.
pub(in crate::net) struct Admitted {
    session: Session,
    /// The changes of the client's current turn, while the turn is kept open for a slow reply.
    pub(in crate::net) turn_changes: TurnChanges,
    node: Arc<Node>,
}

impl Admitted {
    pub(in crate::net) fn new(session: Session, node: Arc<Node>) -> Admitted {
        Admitted {
            session,
            turn_changes: TurnChanges::default(),
            node,
        }
    }
}

impl Deref for Admitted {
    type Target = Session;

    #[inline]
    fn deref(&self) -> &Session {
        &self.session
    }
}

impl DerefMut for Admitted {
    #[inline]
    fn deref_mut(&mut self) -> &mut Session {
        &mut self.session
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let node = &self.node;
        if !self.turn_changes.is_empty() {
            node.tell_caches(|tracking, to| tracking.broadcast(&self.turn_changes, to));
        }
        self.session.discard(&node.watch, node.keyspace.watchers());
        node.clients.forget_memory(&self.session.info);
        node.clients.remove(self.session.info.id);
        node.forget_listener(&self.session.info);
        node.end_tracking(&self.session.info);
    }
}
