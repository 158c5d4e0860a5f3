//! Serves parked connections: all of a worker's [`Group`] in one task.
//!
//! Each time a task waits, the runtime tracks what the socket is ready for, queues the task, takes it out again, sets
//! up its context and registers its waker. For a client that sends one request and waits for the reply, all that takes
//! longer than the command. And a task cannot leave its thread. So a connection that only waits for requests has no
//! task:
//!
//! ```text
//!                       it only waits for requests
//!   task, its socket ----------------------------------------------> parked, its socket
//!   in a runtime     <---------------------------------------------- in a group
//!                       anything but whole requests, short replies and messages
//! ```
//!
//! It gets a [task](crate::net::connection::task) when the reactor cannot finish something: the client is paused, sends requests
//! behind a blocked one, or does not read its replies. A client that is only blocked stays parked, and its answer causes a visit.
//!
//! Rules:
//!
//! 1. The group reports arriving bytes once. So the reactor reads until a read does not fill the buffer, or gives the
//!    connection a task.
//! 2. After each round of serving the ready connections, the runtime polls the sockets and runs the other tasks.
//! 3. Requests are [received together](crate::net::workers::receiving) if several sockets are ready. Replies are
//!    [sent together](crate::net::workers::sending), once all sockets that were ready have been served, or
//!    the first reply has waited too long.
//! 4. No `RefCell` of the reactor is borrowed while a connection is served: if that runs a slow script, the script's
//!    hook serves the other connections meanwhile.

use crate::command::Batch;
use crate::command::blocking::Timeouts;
use crate::net::connection::idle::Detached;
use crate::net::connection::replies::Replies;
use crate::net::connection::state::Connection;
use crate::net::connection::task::{self, Leave};
use crate::net::workers::group::{Cause, EVENTS_MAX, Group, Place, Visit};
use crate::net::workers::parked::Served;
use crate::net::workers::receiving::Receiving;
use crate::net::workers::seat::Seat;
use crate::net::workers::sending::Sending;
use crate::node::{Parked, Thread};
use eagle_core::process::MESSAGES_MAX;
use eagle_tls::HandshakeQueue;
use socket2::Socket;
use std::cell::Cell;
use std::future::poll_fn;
use std::hint::cold_path;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// A round serves at most this many connections that became ready after the round began. Without the limit, a round might never end,
/// because other threads may keep queuing connections.
const LATE_VISITS_MAX: usize = EVENTS_MAX;

/// Once a round of serving connections has taken this long, no client is served a second time before the other tasks and new connections
/// have had their turn.
const ROUND_NS_MAX: u64 = 5_000_000;

/// How long a reply waits for those of other connections. If all replies of deep pipelines left at the end, the clients
/// and the thread would work in turns, and the thread would never look busy enough to be given help.
const REPLY_WAIT_NS_MAX: u64 = 200_000;
/// The same with replicas, where each sending of replies also costs a packet to each replica, and wakes its thread.
const REPLY_WAIT_REPLICATED_NS_MAX: u64 = 500_000;

/// The bytes that a read buffer has room for at first.
pub(in crate::net) const READ_BYTES: usize = 16 * 1024;

/// The most bytes of one read of a parked connection, whose buffer has grown.
pub(in crate::net) const READ_BYTES_MAX: usize = 256 * 1024;

pub(in crate::net) struct Reactor {
    this: Weak<Reactor>,
    pub(in crate::net) thread: Rc<Thread>,
    pub(in crate::net) seat: Rc<Seat>,
    group: Arc<Group>,
    pub(in crate::net) receiving: Receiving,
    /// An empty queue of replies, which is lent to each connection for its visit.
    replies: Cell<Option<Replies>>,
    pub(in crate::net) sending: Sending,
    pub(in crate::net) timeouts: Arc<Timeouts>,
    /// The queue in which this thread's new TLS handshakes run one at a time, so that they do not delay the serving of clients.
    pub(in crate::net) new_handshakes: HandshakeQueue,
    /// Makes the later steps of TLS handshakes run one at a time on this thread. It applies once the server has answered the client's first
    /// message. The semaphore has one permit.
    pub(in crate::net) answered_handshakes: Semaphore,
}

impl Reactor {
    /// Creates the reactor of this thread.
    pub(in crate::net) fn new(thread: Rc<Thread>, seat: Rc<Seat>) -> Rc<Reactor> {
        Rc::new_cyclic(|this| Reactor {
            this: this.clone(),
            thread,
            group: seat.member.group.clone(),
            seat,
            receiving: Receiving::new(),
            replies: Cell::new(None),
            sending: Sending::new(),
            timeouts: Arc::default(),
            new_handshakes: HandshakeQueue::default(),
            answered_handshakes: Semaphore::new(1),
        })
    }

    #[inline]
    pub(in crate::net) fn group(&self) -> &Arc<Group> {
        &self.group
    }

    /// Serves the connections as requests come.
    pub(in crate::net) async fn run(self: Rc<Self>) {
        loop {
            self.visit_all(poll_fn(|cx| self.group.poll_visits(cx)).await);
            if self.group.has_visits() {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Serves the `found` connections that are ready, and some that become ready meanwhile. Then sends their replies.
    fn visit_all(&self, found: usize) {
        let are_several = found > 1;
        let (node, group) = (&self.thread.node, self.group());
        // A replica reads the requests first, and then waits until its stream is applied. That wait comes before the pin of the epoch: in
        // a full pool, the stream needs freed blocks, which a pin would hold back.
        let is_replica = node.replication.following.is_replica();
        let reads_ahead = are_several || is_replica;
        if reads_ahead {
            self.receive_ahead();
        }
        // Costly setup, such as pinning the epoch, is done once for all visits.
        let guard = node.keyspace.pin();
        let mut batch = Batch::new(&self.thread, &guard);
        batch.has_several = are_several;
        let (mut visits, mut looked_at) = (0, 0);
        if reads_ahead {
            looked_at = self.prefetch_received(&mut batch);
        }
        // When the first of the replies that wait was complete.
        let mut answered_at = None;
        let wait_ns_max = match node.replication.replicas.follow() {
            true => REPLY_WAIT_REPLICATED_NS_MAX,
            false => REPLY_WAIT_NS_MAX,
        };
        let began = batch.clock;
        let has_time = |batch: &Batch<'_>, visits| {
            visits < found || batch.clock.nanos_since(began) < ROUND_NS_MAX
        };
        while visits < found + LATE_VISITS_MAX && has_time(&batch, visits) {
            if reads_ahead && visits == looked_at {
                if is_replica {
                    // The next round reads the other sockets, so that its wait holds no pin either.
                    break;
                }
                batch.end_passed_on();
                self.receive_ahead();
                looked_at += self.prefetch_received(&mut batch);
            }
            let Some(visit) = group.next() else {
                break;
            };
            visits += 1;
            if !matches!(visit.cause, Cause::Bytes | Cause::Received) {
                cold_path();
                batch.end_passed_on();
            }
            if !self.visit(&mut batch, &visit) {
                continue;
            }
            let waited_ns = batch
                .clock
                .nanos_since(*answered_at.get_or_insert(batch.clock));
            let is_due = waited_ns >= wait_ns_max || visit.has_late_replies();
            if group.note_answered(visit.place) >= MESSAGES_MAX || is_due {
                batch.end_passed_on();
                self.send_replies();
                answered_at = None;
            }
        }
        batch.end_passed_on();
        self.send_replies();
    }

    /// Serves one connection. Returns whether it is parked again, with replies to send.
    #[inline]
    fn visit(&self, batch: &mut Batch<'_>, visit: &Visit) -> bool {
        let place = &visit.place;
        let Some(mut parked) = place.take() else {
            cold_path();
            return false;
        };
        let Detached { idle, socket } = *parked;
        self.seat.begin_turn(idle.info().id, &self.thread.stats);
        let mut connection = idle.attach(self.thread.clone(), self.empty_replies());
        // A panic in a command must end only its own connection, as in a task, and not all of the thread.
        let served = catch_unwind(AssertUnwindSafe(|| {
            connection.serve_parked(batch, &socket, visit, &self.timeouts)
        }));
        match served {
            Ok(Served::Idle) if connection.can_detach() => {
                let (idle, replies) = connection.detach();
                self.replies.set(Some(replies));
                let has_reply = idle.has_reply();
                *parked = Detached { idle, socket };
                self.put_back(place, parked);
                return has_reply;
            }
            Ok(Served::Idle | Served::Unfinished) => {
                cold_path();
                place.leave(&socket);
                self.give_task(connection, socket);
            }
            // The task must read the socket, to see the end of the stream too.
            Ok(Served::Ended) if connection.has_last_words() => {
                cold_path();
                place.leave(&socket);
                self.start_task(connection, socket, Leave::WhenCalm);
            }
            Ok(Served::Ended) | Err(_) => {
                cold_path();
                batch.end_passed_on();
                if served.is_err() {
                    *batch = Batch::new(batch.thread, batch.guard);
                }
                place.leave(&socket);
                drop(connection);
            }
        }
        false
    }

    #[inline]
    fn empty_replies(&self) -> Replies {
        let spare = self.replies.take();
        spare.unwrap_or_else(|| Replies::of(&self.thread.node))
    }

    /// Parks a connection again after its visit, in another group if load balancing moves it.
    #[inline]
    fn put_back(&self, place: &Arc<Place>, connection: Box<Detached>) {
        match self.seat.other_group_for(place) {
            None => place.put(connection),
            Some(group) => {
                cold_path();
                place.leave(&connection.socket);
                place.join(group, connection);
            }
        }
    }

    /// Takes a connection out of its group, and gives it a task on this thread.
    pub(in crate::net) fn unpark(&self, place: &Place, Detached { idle, socket }: Detached) {
        place.leave(&socket);
        let connection = idle.attach(self.thread.clone(), self.empty_replies());
        self.give_task(connection, socket);
    }

    fn give_task(&self, mut connection: Connection, socket: Socket) {
        let leave = Leave::after_parking(&mut connection, &self.seat);
        self.start_task(connection, socket, leave);
    }

    fn start_task(&self, connection: Connection, socket: Socket, leave: Leave) {
        let this = self.this.upgrade().expect("somebody has called it");
        task::start(this, connection, socket, leave);
    }
}

/// Called while a slow script blocks the thread. If no other worker can serve the parked connections, those with
/// pending work get a task, because the script's hook serves the connections of tasks.
impl Parked for Reactor {
    fn serve(&self) {
        self.send_replies();
        if self.seat.has_relief() {
            return;
        }
        for Visit { place, .. } in self.group().take_work(&mut Vec::new()) {
            if let Some(connection) = place.take() {
                self.unpark(&place, *connection);
            }
        }
    }
}
