//! Queues the new TLS handshakes of one thread. The queue alternates between running the oldest and the newest waiting handshake.
//!
//! Under overload, the oldest client is about to time out, so serving only the oldest would complete no handshake. The newest client has
//! its whole timeout left. Alternating also serves every client in the end: with N others before it, a client waits for at most 2N + 1
//! turns.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::sync::oneshot;

#[derive(Default)]
pub struct HandshakeQueue(Mutex<Tickets>);

#[derive(Default)]
struct Tickets {
    last: u64,
    is_turn_taken: bool,
    is_newest_next: bool,
    /// The waiting handshakes by their order of arrival. Dropping a sender wakes its handshake and lets it run.
    waiting: BTreeMap<u64, oneshot::Sender<()>>,
}

/// A handshake's place in the queue. Once the handshake has its turn, it keeps the turn until it drops this ticket.
pub(super) struct Ticket<'q> {
    queue: &'q HandshakeQueue,
    number: u64,
}

impl HandshakeQueue {
    /// Waits until the calling handshake may run. It keeps its turn until it drops the returned ticket.
    pub(super) async fn turn(&self) -> Ticket<'_> {
        let (call, called) = oneshot::channel();
        let ticket = self.enter(call);
        let _ = called.await;
        ticket
    }

    fn enter(&self, call: oneshot::Sender<()>) -> Ticket<'_> {
        let mut tickets = self.0.lock();
        tickets.last += 1;
        let number = tickets.last;
        if std::mem::replace(&mut tickets.is_turn_taken, true) {
            tickets.waiting.insert(number, call);
        }
        Ticket {
            queue: self,
            number,
        }
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let mut tickets = self.queue.0.lock();
        if tickets.waiting.remove(&self.number).is_none() {
            let next = match tickets.is_newest_next {
                true => tickets.waiting.pop_last(),
                false => tickets.waiting.pop_first(),
            };
            tickets.is_newest_next = !tickets.is_newest_next;
            tickets.is_turn_taken = next.is_some();
        }
    }
}
