//! Holds a connection's replies until lossless failover has confirmed them.

use crate::net::connection::state::Connection;
use bytes::Bytes;
use eagle_base::clock::steady_ms;
use eagle_cluster::lossless::Confirmation;

impl Connection {
    /// Moves the replies that were built to the queue.
    #[inline]
    pub(in crate::net) fn queue_replies(&mut self) {
        if self.session.ticket.get().is_some() && !self.out.is_empty() {
            self.await_confirmation();
        }
        self.replies.push(&mut self.out);
    }

    /// Queues the reply of a request that has waited.
    pub(in crate::net) fn queue_late_reply(&mut self, reply: Bytes) {
        self.queue_replies();
        // An error shows no data. It may be the redirection after a failover.
        if !reply.starts_with(b"-") {
            self.await_confirmation();
        }
        self.replies.push_message(reply);
    }

    /// Makes the replies that are queued next wait. If they are never confirmed, the connection is closed: the client must not
    /// learn that a write has succeeded, and nobody knows that it has failed.
    #[inline(never)]
    fn await_confirmation(&mut self) {
        let Some(ticket) = self.session.ticket.get() else {
            return;
        };
        let (gate, position) = (&self.thread.lossless, self.thread.node.keyspace.ring_head());
        if gate.confirm(ticket, position, steady_ms) == Confirmation::Given {
            return;
        }
        let (gate, client) = (gate.clone(), self.session.info.clone());
        self.replies.push_pending(Box::pin(async move {
            if !gate.confirmed(ticket, position).await {
                client.kill();
                std::future::pending::<()>().await;
            }
            Bytes::new()
        }));
    }
}
