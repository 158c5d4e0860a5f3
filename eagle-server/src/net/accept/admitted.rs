//! A client that is in the node's registries, and its removal from them.

use crate::command::blocking::ParkedWait;
use crate::node::Node;
use crate::session::Session;
use crate::tracking::TurnChanges;
use eagle_metrics::SlotUsage;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// The session of a client that is in the node's registries. Dropping it takes the client out of all of them, also when
/// a command panics. Drop it before the socket is closed: other threads find the socket by its descriptor.
pub(in crate::net) struct Admitted {
    session: Session,
    /// The changes of the client's current turn, while the turn is kept open for a slow reply.
    pub(in crate::net) turn_changes: TurnChanges,
    /// Set while the client is blocked and its connection is parked.
    pub(in crate::net) parked_wait: Option<ParkedWait>,
    /// The slot of a blocked request and its usage so far. They are counted together with the reply.
    pub(in crate::net) awaited_slot: Option<(u16, SlotUsage)>,
    node: Arc<Node>,
}

impl Admitted {
    pub(in crate::net) fn new(session: Session, node: Arc<Node>) -> Admitted {
        Admitted {
            session,
            turn_changes: TurnChanges::default(),
            parked_wait: None,
            awaited_slot: None,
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
        self.parked_wait = None;
        let node = &self.node;
        if !self.turn_changes.is_empty() {
            node.tell_caches(|tracking, to| tracking.broadcast(&self.turn_changes, to));
        }
        self.session
            .discard(&node.clients.watch, node.keyspace.watchers());
        node.clients.registry.forget_memory(&self.session.info);
        node.clients.registry.remove(self.session.info.id);
        node.forget_listener(&self.session.info);
        node.end_tracking(&self.session.info);
    }
}
