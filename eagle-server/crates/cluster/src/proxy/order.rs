//! Keeping the forwarded requests of one client in order; see the head of the parent module.

use super::{Dialect, Peer};
use crossbeam_utils::atomic::AtomicCell;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The state that keeps one client's forwarded requests in order. One thread uses it at a time; a client may change
/// threads while none of its requests is pending.
#[derive(Debug, Default)]
pub struct Order {
    under_way: AtomicCell<usize>,
    /// The number of the latest command.
    latest: AtomicCell<u64>,
    /// The number of the latest command that may write.
    latest_write: AtomicCell<u64>,
    /// Set while a command is sent in parts: whether one of them has been sent.
    parts: AtomicCell<Option<bool>>,
    /// A pending request was redirected or is being repeated.
    disturbed: AtomicCell<bool>,
    /// How often that has happened.
    detours: AtomicCell<u64>,
    /// The routes of the topology and the connection settings by which the pending requests were routed.
    routed_by: AtomicCell<(u64, Dialect)>,
    /// The deadline for retrying the next command while only some of its keys have migrated.
    retried_until: AtomicCell<Option<Instant>>,
    /// After this time, no command is retried because of a migration.
    moves_awaited_until: AtomicCell<Option<Instant>>,
    /// Nodes that got writes from this client: host and port.
    wrote_at: Mutex<Vec<(String, u16)>>,
    /// This node has also run writes of this client.
    wrote_here: AtomicCell<bool>,
}

impl Order {
    /// How many requests have been sent and not answered.
    pub fn under_way(&self) -> usize {
        self.under_way.load()
    }

    /// Whether the next command, sent by these routes, could overtake an earlier one and so must wait.
    pub fn must_wait(&self, routes: u64, dialect: Dialect) -> bool {
        self.under_way.load() > 0
            && (self.disturbed.load() || self.routed_by.load() != (routes, dialect))
    }

    /// Whether to retry the next command, of whose keys only some have migrated. Retries last at most `time_max`.
    pub fn may_retry(&self, time_max: Duration) -> bool {
        let now = Instant::now();
        let until = self.retried_until.load().unwrap_or(now + time_max);
        let may = now < until && self.awaits_moves();
        self.retried_until.store(may.then_some(until));
        may
    }

    /// Ends the retries of the current command.
    #[inline]
    pub fn stop_retrying(&self) {
        if self.retried_until.load().is_some() {
            self.retried_until.store(None);
        }
    }

    /// Sets a deadline for the retries of all further commands.
    pub fn await_moves_until(&self, until: Instant) {
        self.moves_awaited_until.store(Some(until));
    }

    /// Whether [`Order::await_moves_until`] was called.
    pub fn is_hurried(&self) -> bool {
        self.moves_awaited_until.load().is_some()
    }

    fn awaits_moves(&self) -> bool {
        let until = self.moves_awaited_until.load();
        until.is_none_or(|until| Instant::now() < until)
    }

    /// Starts a command. All parts of a split command share one number.
    pub fn begin_command(&self, is_read: bool) {
        if self.parts.load() != Some(true) {
            self.latest.store(self.latest.load() + 1);
        }
        if !is_read {
            self.latest_write.store(self.latest.load());
        }
        self.parts.store(self.parts.load().map(|_| true));
    }

    /// Records that a write was sent to another node.
    pub fn note_write_at(&self, peer: Peer<'_>) {
        let mut nodes = self.wrote_at.lock();
        let is_known = |(host, port): &(String, u16)| *port == peer.port && host == peer.host;
        if !nodes.iter().any(is_known) {
            nodes.push((peer.host.to_owned(), peer.port));
        }
    }

    /// The nodes that got writes from this client.
    pub fn wrote_at(&self) -> Vec<(String, u16)> {
        self.wrote_at.lock().clone()
    }

    /// Forgets the writes sent to a node, as it can no longer report on them.
    pub fn forget_writes_at(&self, node: &(String, u16)) {
        self.wrote_at.lock().retain(|known| known != node);
    }

    /// Records a write on this node.
    #[inline]
    pub fn note_write_here(&self) {
        self.wrote_here.store(true);
    }

    pub fn wrote_here(&self) -> bool {
        self.wrote_here.load()
    }

    /// Starts or ends a command that is sent in parts.
    pub fn split(&self, is_split: bool) {
        self.parts.store(is_split.then_some(false));
    }

    /// Whether a command is being sent in parts.
    pub fn is_split(&self) -> bool {
        self.parts.load().is_some()
    }

    /// Counts a request of the present command as pending until the ticket is dropped.
    pub fn ticket(self: &Arc<Order>, routes: u64, dialect: Dialect) -> Ticket {
        self.routed_by.store((routes, dialect));
        self.under_way.store(self.under_way.load() + 1);
        Ticket {
            order: self.clone(),
            number: self.latest.load(),
        }
    }

    /// How often requests of a client were redirected or repeated, and so perhaps answered by another node than the one that was asked.
    pub fn detours(&self) -> u64 {
        self.detours.load()
    }
}

/// The place of a request in its client's order.
#[derive(Debug)]
pub struct Ticket {
    order: Arc<Order>,
    number: u64,
}

impl Ticket {
    /// Makes the client's later commands wait until everything under way is answered.
    pub fn disturb(&self) {
        self.order.disturbed.store(true);
        self.order.detours.fetch_add(1);
    }

    /// Identifies the client for as long as one of its tickets exists.
    pub(super) fn client(&self) -> *const Order {
        Arc::as_ptr(&self.order)
    }

    /// Whether no later command of this client has been sent.
    pub fn is_latest(&self) -> bool {
        self.number == self.order.latest.load()
    }

    /// Whether the request may still be repeated because only some of its keys have moved.
    pub fn awaits_moves(&self) -> bool {
        self.order.awaits_moves()
    }

    /// Whether a read may still be run: the client has sent no later write, whose effect it would see.
    pub fn may_read_on(&self) -> bool {
        self.number > self.order.latest_write.load()
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let left = self.order.under_way.load() - 1;
        self.order.under_way.store(left);
        if left == 0 {
            self.order.disturbed.store(false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use eagle_core::resp::Protocol;

    #[test]
    fn a_client_waits_after_a_change_until_all_is_answered() {
        let order = Arc::new(Order::default());
        let dialect = |protocol| Dialect {
            protocol,
            ..Dialect::default()
        };
        let wait = |version, protocol| order.must_wait(version, dialect(protocol));
        assert!(!wait(1, Protocol::Resp2));
        order.begin_command(true);
        let first = order.ticket(1, dialect(Protocol::Resp2));
        assert!(!wait(1, Protocol::Resp2));
        assert!(wait(2, Protocol::Resp2), "another topology");
        assert!(wait(1, Protocol::Resp3), "another lane");
        let other_db = Dialect {
            db: 1,
            ..Dialect::default()
        };
        assert!(order.must_wait(1, other_db), "another lane");
        assert!(first.is_latest());
        order.begin_command(true);
        let second = order.ticket(1, dialect(Protocol::Resp2));
        assert!(!first.is_latest());
        first.disturb();
        drop(first);
        assert!(wait(1, Protocol::Resp2), "the second is still under way");
        drop(second);
        assert!(!wait(1, Protocol::Resp2) && !wait(2, Protocol::Resp3));
    }

    /// If only some keys have moved, every part of a split command may be repeated, not only the last one.
    #[test]
    fn all_parts_of_a_command_are_the_latest() {
        let order = Arc::new(Order::default());
        let dialect = Dialect::default();
        let send = || {
            order.begin_command(true);
            order.ticket(1, dialect)
        };
        let before = send();
        order.split(true);
        assert!(before.is_latest(), "nothing has been sent since");
        let parts = [send(), send()];
        order.split(false);
        assert!(!before.is_latest() && parts.iter().all(Ticket::is_latest));
        let _after = send();
        assert!(!parts.iter().any(Ticket::is_latest));
    }

    #[test]
    fn moves_are_awaited_for_as_long_as_was_said() {
        let order = Arc::new(Order::default());
        let long = Duration::from_secs(600);
        assert!(order.may_retry(long) && !order.is_hurried());
        order.await_moves_until(Instant::now() + long);
        let dialect = Dialect::default();
        let ticket = order.ticket(1, dialect);
        assert!(order.may_retry(long) && ticket.awaits_moves());
        order.await_moves_until(Instant::now());
        assert!(!order.may_retry(long) && !ticket.awaits_moves() && order.is_hurried());
    }

    #[test]
    fn reads_are_run_again_until_something_was_written() {
        let order = Arc::new(Order::default());
        let dialect = Dialect::default();
        let send = |is_read| {
            order.begin_command(is_read);
            order.ticket(1, dialect)
        };
        let (first, second) = (send(true), send(true));
        assert!(!first.is_latest() && first.may_read_on() && second.may_read_on());
        let write = send(false);
        let after = send(true);
        assert!(!first.may_read_on() && !write.may_read_on() && after.may_read_on());
    }
}
