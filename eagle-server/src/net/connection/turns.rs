//! The end of a connection's turn, when clients with CLIENT TRACKING BCAST get invalidations for the keys that the turn
//! changed.
//!
//! In Redis a slow command blocks all clients and does not end the turn. Here other clients go on meanwhile. So the
//! connection keeps the changes of its turn until the reply is complete, but no longer than `TURN_MAX`.

use crate::net::connection::state::{Connection, Event, Progress};
use crate::net::connection::stream::ClientStream;
use crate::session::Alert;
use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How long a turn's changes may be kept while a reply is being worked on.
const TURN_MAX: Duration = Duration::from_millis(100);

impl Connection {
    /// Ends the turn after its requests have run. If the last request has a deferred reply (`progress`), the turn is
    /// kept, and continues when the reply arrives.
    pub(in crate::net) fn end_turn(&mut self, progress: &Progress) {
        if matches!(progress, Progress::Later(_)) && !self.session.info.is_waiting() {
            self.session.turn_changes = self.thread.turn.take();
        } else if self.session.closing {
            // Nothing may be sent to the client after its last reply.
            self.collect_mail();
            self.thread.end_turn();
            self.session.info.outbox.take();
        } else {
            self.thread.end_turn();
        }
    }

    /// Waits for a reply and queues it. Returns `None` if the connection ends first.
    pub(in crate::net) async fn reply_later<S: ClientStream>(
        &mut self,
        stream: &mut S,
        mut reply: Pin<Box<dyn Future<Output = Vec<u8>>>>,
    ) -> Option<()> {
        let info = self.session.info.clone();
        info.blocked.store(true, Ordering::Relaxed);
        // Only WAIT is ended by a disconnect of the client. Redis runs any other command at once, and also the requests
        // sent after it, before it sees that the connection has ended.
        let reads_on = info.is_waiting();
        let mut too_late = pin!(tokio::time::sleep(TURN_MAX));
        let mut can_wait =
            self.session.turn_changes.is_empty() || self.session.turn_changes.can_wait();
        let reply = loop {
            let next = async {
                tokio::select! {
                    biased;
                    reply = reply.as_mut() => Some(reply),
                    () = too_late.as_mut(), if !can_wait => None,
                }
            };
            match self.wait_on(stream, reads_on, next).await {
                Event::Alert(Alert::Killed) | Event::Ended => return None,
                Event::Alert(_) => self.collect_mail(),
                Event::Sent(count) => self.count_sent(count),
                Event::Read(count) => self.count_read(count),
                Event::Other(Some(reply)) => break reply,
                Event::Other(None) => {
                    can_wait = true;
                    self.tell_turn();
                    self.collect_mail();
                }
            }
        };
        info.blocked.store(false, Ordering::Relaxed);
        self.session.closing |= info.ends_after_reply();
        self.queue_late_reply(reply.into());
        // The reply of WAIT reveals no change.
        if !reads_on {
            self.note_written();
        }
        self.resume_turn();
        for message in self.session.behind_reply.drain(..) {
            self.replies.push_message(message);
        }
        Some(())
    }

    /// Records the stream position that a WAIT must wait for: all changes that the client may have seen, including
    /// those of other clients.
    #[inline]
    pub(in crate::net) fn note_written(&mut self) {
        let keyspace = &self.thread.node.keyspace;
        if keyspace.ring_is_on() {
            self.session.written = keyspace.ring_head();
        }
    }

    /// Continues the turn that was kept.
    fn resume_turn(&mut self) {
        // Ends the turn that another connection has left on this thread.
        self.thread.end_turn();
        self.thread
            .turn
            .replace(std::mem::take(&mut self.session.turn_changes));
    }

    /// Ends the turn that was kept.
    pub(in crate::net) fn tell_turn(&mut self) {
        if !self.session.turn_changes.is_empty() {
            self.resume_turn();
            self.thread.end_turn();
        }
    }
}
