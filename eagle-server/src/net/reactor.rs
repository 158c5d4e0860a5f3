//! Serves idle connections: all of a thread in one task.
//!
//! Each time a task waits, the runtime tracks what the socket is ready for, queues the task, takes it out again, sets
//! up its context and registers its waker. For a client that sends one request and waits for the reply, all that takes
//! longer than the command. So each thread has a second `epoll` instance, for the sockets of connections that only
//! wait for requests:
//!
//! ```text
//!                       several waits for requests, and nothing else
//!   task, its socket ----------------------------------------------> parked, its socket
//!   in the runtime   <---------------------------------------------- in the reactor
//!                       anything but whole requests, short replies and messages
//! ```
//!
//! The task of a parked connection sleeps. It wakes when there is a message for the client, which it leaves to the reactor too, or
//! when the reactor cannot finish something: the client blocks, is paused, disconnects, or does not read its replies.
//!
//! Rules:
//!
//! 1. A socket is registered with the runtime or with the reactor, never with both.
//! 2. The reactor's `epoll` is edge-triggered: it reports arriving bytes once. So the reactor reads until a read
//!    returns less than there was room for, or leaves the connection to its task. Registering a socket again reports
//!    bytes that are still unread.
//! 3. The runtime watches the reactor's `epoll` in the same way. So the reactor does not wait before it has seen all
//!    sockets that are ready.
//! 4. Replies are sent together, once all sockets that were ready have been served: one system call for many costs less.
//! 5. No `RefCell` of the reactor is borrowed while a connection is served: if that runs a slow script, the script's
//!    hook serves the other connections meanwhile.

use super::connection::Event;
use super::parking::Parking;
use crate::command::Batch;
use crate::node::{Parked, Thread};
use crate::session::Alert;
use eagle_core::process::{MESSAGES_MAX, Sender};
use rustix::buffer::spare_capacity;
use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use socket2::Socket;
use std::cell::{Cell, RefCell};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::rc::Rc;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::{Notify, Semaphore};

/// The most sockets that one `epoll_wait` reports.
const EVENTS_MAX: usize = 128;

/// With this many sockets ready at once, it looks again at once: more are likely to be ready when these are served.
const EVENTS_MANY: usize = 3;

/// How often it looks for ready sockets before the other tasks of the thread get their turn.
const LOOKS_MAX: usize = 8;

/// The most bytes of one read.
pub(super) const READ_BYTES: usize = 16 * 1024;

const NO_TIME: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 0,
};

pub(super) struct Reactor {
    thread: Rc<Thread>,
    epoll: AsyncFd<OwnedFd>,
    /// The connections served here, by the descriptors of their sockets.
    places: RefCell<Vec<Option<Rc<Parking>>>>,
    /// The buffer for reading requests.
    room: Room,
    /// Connections whose replies wait for the disk.
    held: RefCell<Vec<Rc<Parking>>>,
    is_holding: Notify,
    /// Connections that were served since replies were last sent.
    answered: RefCell<Vec<Rc<Parking>>>,
    /// Some of those have messages from other clients.
    has_mail: Notify,
    /// Sends several replies at once, where the system allows it.
    sender: RefCell<Option<Sender>>,
    /// The TLS handshakes of the thread take turns by its one permit, so that they do not hold up the reactor.
    pub(super) handshakes: Semaphore,
}

/// The buffer for one read. It is taken out only during the read.
pub(super) type Room = Cell<Vec<u8>>;

impl Reactor {
    /// Creates the `epoll` instance for a reactor, in the runtime of the caller.
    #[expect(
        deprecated,
        reason = "what replaces it asks for a descriptor that stays what it is, and an owned one does"
    )]
    pub(super) fn epoll() -> io::Result<AsyncFd<OwnedFd>> {
        AsyncFd::with_interest(epoll::create(CreateFlags::CLOEXEC)?, Interest::READABLE)
    }

    /// Creates the reactor of this thread, without connections.
    pub(super) fn new(thread: Rc<Thread>, epoll: AsyncFd<OwnedFd>) -> Reactor {
        Reactor {
            thread,
            epoll,
            places: RefCell::default(),
            room: Cell::new(vec![0; READ_BYTES]),
            held: RefCell::default(),
            is_holding: Notify::new(),
            answered: RefCell::default(),
            has_mail: Notify::new(),
            sender: RefCell::new(Sender::new().ok()),
            handshakes: Semaphore::new(1),
        }
    }

    /// Sends held replies once the disk has the changes they could reveal (`appendfsync always`). One sync releases
    /// those of all connections of the thread.
    pub(super) async fn send_held(self: Rc<Self>) {
        let durable = &self.thread.node.append_log.durable;
        loop {
            let first = self.held.borrow().first().map(|place| place.held_for());
            match first {
                None => self.is_holding.notified().await,
                Some(position) => {
                    durable.until(position).await;
                    let mut held = self.held.borrow_mut();
                    let released = held.extract_if(.., |place| place.release_held());
                    self.answered.borrow_mut().extend(released);
                    drop(held);
                    self.send_replies();
                }
            }
        }
    }

    /// Sends messages from other clients. Those of one message that are on this thread have all been woken before this runs, so
    /// that they are sent together.
    pub(super) async fn send_mail(self: Rc<Self>) {
        loop {
            self.has_mail.notified().await;
            self.send_replies();
        }
    }

    /// Serves the connections as requests come.
    pub(super) async fn run(self: Rc<Self>) {
        let mut events = Vec::with_capacity(EVENTS_MAX);
        // Fails only when the runtime ends.
        while let Ok(mut ready) = self.epoll.readable().await {
            if self.serve_ready(&mut events) {
                ready.clear_ready();
            } else {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Serves the connections whose sockets are ready. Returns whether all ready sockets have been seen.
    fn serve_ready(&self, events: &mut Vec<epoll::Event>) -> bool {
        let mut found = 0;
        for _ in 0..LOOKS_MAX {
            let room = spare_capacity(events);
            if epoll::wait(self.epoll.get_ref(), room, Some(&NO_TIME)).is_err() {
                return false;
            }
            found = events.len();
            if found == 0 {
                break;
            }
            self.thread.node.following.catch_up();
            // What is costly to set up, such as a pin of the epoch, is set up once for all of them.
            let guard = self.thread.node.keyspace.pin();
            let mut batch = Batch::new(&self.thread, &guard);
            batch.has_several = found > 1;
            for event in events.drain(..) {
                let (flags, fd) = (event.flags, event.data.u64());
                let place = self.places.borrow().get(fd as usize).cloned().flatten();
                if let Some(place) = place {
                    let is_ended =
                        flags.intersects(EventFlags::RDHUP | EventFlags::HUP | EventFlags::ERR);
                    let was_held = place.held_for() != 0;
                    place.serve_ready(&mut batch, is_ended, &self.room);
                    if place.held_for() == 0 {
                        self.answered.borrow_mut().push(place);
                    } else if !was_held {
                        self.held.borrow_mut().push(place);
                        self.is_holding.notify_one();
                    }
                }
                if self.answered.borrow().len() >= MESSAGES_MAX {
                    batch.end_passed_on();
                    self.send_replies();
                }
            }
            batch.end_passed_on();
            self.send_replies();
            if found < EVENTS_MANY {
                break;
            }
        }
        found < EVENTS_MAX
    }

    /// Sends the replies of the connections in `answered`.
    fn send_replies(&self) {
        self.thread.send_stream();
        let (mut answered, mut sender) = (self.answered.borrow_mut(), self.sender.borrow_mut());
        for places in answered.chunks(MESSAGES_MAX) {
            match &mut *sender {
                Some(together) if places.len() > 1 => {
                    if let Err(error) = send_together(together, places) {
                        tracing::warn!("Sending by io_uring has failed: {error}");
                        *sender = None;
                    }
                }
                _ => places.iter().for_each(|place| place.send_reply()),
            }
        }
        answered.clear();
    }

    /// Serves the connection parked at `place` until its task is needed. Returns its socket, and why the task is
    /// needed.
    pub(super) async fn serve(
        &self,
        place: &Rc<Parking>,
        socket: Socket,
    ) -> io::Result<(Socket, Event<()>)> {
        place.lend(socket);
        let registered = Registered::new(self, place)?;
        let event = loop {
            match place.until_needed().await {
                Event::Alert(Alert::Mail) if place.serve_mail() => {
                    self.answered.borrow_mut().push(place.clone());
                    self.has_mail.notify_one();
                }
                event => break event,
            }
        };
        drop(registered);
        let socket = place.take_back().ok_or(io::ErrorKind::NotConnected)?;
        Ok((socket, event))
    }
}

/// A slow script keeps the thread busy: the others' replies do not wait for its end.
impl Parked for Reactor {
    fn serve(&self) {
        self.send_replies();
    }
}

/// Sends the replies of several connections by one system call. If it fails, the connections are closed.
fn send_together(sender: &mut Sender, places: &[Rc<Parking>]) -> io::Result<()> {
    for place in places {
        // A connection may be here twice, if its replies were held for the disk more than once.
        if !place.is_being_sent.get() {
            let added = place.with_reply(|socket, reply| sender.add(socket.as_raw_fd(), reply));
            place.is_being_sent.set(added.is_some());
        }
    }
    let replying = places
        .iter()
        .filter(|place| place.is_being_sent.replace(false));
    match sender.send() {
        Ok(taken) => {
            for (place, count) in replying.zip(taken) {
                place.drop_sent(*count);
            }
            Ok(())
        }
        Err(error) => {
            replying.for_each(|place| place.hang_up());
            Err(error)
        }
    }
}

/// A socket registered with the reactor. It is removed on drop.
struct Registered<'r> {
    reactor: &'r Reactor,
    place: &'r Parking,
    fd: usize,
}

impl<'r> Registered<'r> {
    fn new(reactor: &'r Reactor, place: &'r Rc<Parking>) -> io::Result<Registered<'r>> {
        let fd = place.with_lent(|socket| {
            let fd = socket.as_raw_fd() as u64;
            let flags = EventFlags::IN | EventFlags::RDHUP | EventFlags::ET;
            epoll::add(
                reactor.epoll.get_ref(),
                socket,
                EventData::new_u64(fd),
                flags,
            )?;
            Ok(fd as usize)
        })?;
        let mut places = reactor.places.borrow_mut();
        if places.len() <= fd {
            places.resize(fd + 1, None);
        }
        places[fd] = Some(place.clone());
        Ok(Registered { reactor, place, fd })
    }
}

/// Runs also when the task is dropped while it sleeps.
impl Drop for Registered<'_> {
    fn drop(&mut self) {
        self.reactor.places.borrow_mut()[self.fd] = None;
        // Fails only if the socket is gone already.
        let _ = self
            .place
            .with_lent(|socket| Ok(epoll::delete(self.reactor.epoll.get_ref(), socket)?));
    }
}
