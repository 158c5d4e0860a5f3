//! The parked connections of one worker, and the lists of work pending for them. All threads can access them.
//!
//! ```text
//!   socket is readable -- runtime --+
//!                                   +--> ready --> answered --> socket
//!   message, kill, trim --- waker --+                 ^  |
//!                                                     |  v
//!                                                     held (for the disk)
//! ```
//!
//! The worker keeps these lists here, and not on its stack, so that the [watchdog](crate::net::workers::watchdog) can give them to
//! another worker while a slow command runs.
//!
//! Each socket is registered with its worker's async runtime, so one system call finds all ready sockets. But no other thread can poll that
//! runtime. So the group also registers the sockets in its own `epoll` instance, which another thread polls while the worker is stalled in
//! a slow command.
//!
//! Rules:
//!
//! 1. A thread takes a connection out of its [`Place`] to serve it, and puts it back. A thread that finds the place
//!    empty does not wait: the thread that puts the connection back queues it again. So an entry of a list may be stale
//!    or a duplicate, but nothing is lost.
//! 2. A socket belongs to one group or to one task. Only the thread that has taken the connection out of its place may change
//!    the socket's owner.
//! 3. The runtime and `epoll` are edge-triggered: they report arriving bytes once. Registering a socket again reports bytes that are
//!    still unread.
//! 4. While the list `ready` has connections, the worker has been woken or is serving them.
//! 5. A thread holds the lock of a place or a list only briefly, and takes no other lock of the server meanwhile.

use crate::net::connection::idle::Detached;
use parking_lot::{Mutex, MutexGuard};
use rustix::buffer::spare_capacity;
use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use socket2::Socket;
use std::collections::VecDeque;
use std::hint::cold_path;
use std::io;
use std::mem;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};
use tokio::io::{Interest, unix::AsyncFd};
use tokio::runtime::Handle;

/// The most sockets that one `epoll_wait` reports.
pub(in crate::net) const EVENTS_MAX: usize = 128;

const NO_TIME: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 0,
};

pub(in crate::net) struct Group {
    /// An `epoll` instance with all sockets of the group. The event data of each socket is its file descriptor.
    epoll: OwnedFd,
    runtime: OnceLock<Handle>,
    lists: Mutex<Lists>,
}

#[derive(Default)]
struct Lists {
    /// Indexed by the socket's descriptor.
    places: Vec<Option<Arc<Place>>>,
    ready: VecDeque<Visit>,
    /// Connections with replies to send.
    answered: Vec<Arc<Place>>,
    /// Connections whose replies wait until the disk has the replication stream up to a position.
    held: Vec<(u64, Arc<Place>)>,
    /// The waker of the group's worker. It is `None` while the worker is processing the list `ready`.
    waker: Option<Waker>,
}

/// A connection that is to be served.
pub(in crate::net) struct Visit {
    pub(in crate::net) place: Arc<Place>,
    pub(in crate::net) cause: Cause,
    /// The time at which the watchdog thread first saw this connection waiting to be served, or `u64::MAX` if it has not seen it yet. The
    /// value 0 means that a stalled worker has left replies of the connection unsent.
    met_ns: u64,
}

impl Visit {
    /// Returns true if a worker that is stalled in a slow command has left replies of this connection unsent. Send them before serving
    /// another connection, because that connection may have a slow command too.
    #[inline]
    pub(in crate::net) fn has_late_replies(&self) -> bool {
        self.met_ns == 0
    }

    #[inline]
    fn new(place: Arc<Place>, cause: Cause) -> Visit {
        Visit {
            place,
            cause,
            met_ns: u64::MAX,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::net) enum Cause {
    /// Bytes have arrived.
    Bytes,
    /// Bytes have arrived, and all of them are in the read buffer.
    Received,
    /// The client has an [`Alert`](crate::session::Alert).
    Alert,
    /// Any of the above, the end of the stream, or unsent replies.
    Unknown,
}

/// Where one connection is parked. It stays empty once the connection has left its group.
pub(in crate::net) struct Place(Mutex<PlaceState>);

struct PlaceState {
    connection: Option<Box<Detached>>,
    /// A thread has found the place empty.
    is_wanted: bool,
    /// True if the connection is already queued to have its socket read. Queuing it a second time would give this client more turns than
    /// others.
    is_queued: bool,
    /// The group of connections that owns the socket.
    group: Arc<Group>,
    /// The socket's registration with the async runtime of `group`.
    watched: Option<AsyncFd<RawFd>>,
    /// The number of the last split that has considered this connection.
    split: u64,
}

impl Place {
    /// Takes the connection out, unless another thread has it.
    #[inline]
    pub(in crate::net) fn take(&self) -> Option<Box<Detached>> {
        let mut state = self.0.lock();
        (state.is_wanted, state.is_queued) = (state.connection.is_none(), false);
        state.connection.take()
    }

    /// Takes the connection out if it is there. Unlike [`Place::take`], a failure causes no visit.
    #[inline]
    pub(in crate::net) fn try_take(&self) -> Option<Box<Detached>> {
        let mut state = self.0.lock();
        state.is_queued = false;
        state.connection.take()
    }

    /// Puts the connection back.
    #[inline]
    pub(in crate::net) fn put(self: &Arc<Self>, connection: Box<Detached>) {
        let mut state = self.0.lock();
        state.connection = Some(connection);
        if mem::take(&mut state.is_wanted) {
            cold_path();
            drop(state);
            self.queue(Cause::Unknown);
        }
    }

    fn queue(self: &Arc<Self>, cause: Cause) {
        let place = self.clone();
        self.group().queue([Visit::new(place, cause)]);
    }

    /// Queues the connection for its worker, because its socket has become readable. `has_ended` is true if the socket was closed or has an
    /// error.
    fn queue_read(self: &Arc<Self>, mut state: MutexGuard<'_, PlaceState>, has_ended: bool) {
        if !mem::replace(&mut state.is_queued, true) || has_ended {
            let group = state.group.clone();
            drop(state);
            let cause = if has_ended {
                Cause::Unknown
            } else {
                Cause::Bytes
            };
            group.queue([Visit::new(self.clone(), cause)]);
        }
    }

    fn group(&self) -> Arc<Group> {
        self.0.lock().group.clone()
    }

    pub(in crate::net) fn is_in(&self, group: &Arc<Group>) -> bool {
        Arc::ptr_eq(&self.0.lock().group, group)
    }

    /// Whether the split with this number considers the connection for the first time.
    pub(in crate::net) fn is_new_to(&self, split: u64) -> bool {
        mem::replace(&mut self.0.lock().split, split) != split
    }

    /// Takes the socket out of its group. The caller has taken the connection.
    pub(in crate::net) fn leave(&self, socket: &Socket) {
        let watched = self.0.lock().watched.take();
        drop(watched);
        let group = self.group();
        // Fails only if it was not registered.
        let _ = epoll::delete(&group.epoll, socket);
        if let Some(entry) = group.lists.lock().places.get_mut(number_of(socket)) {
            *entry = None;
        }
    }

    /// Puts the connection back and registers its socket, which must be in no group, with `group`. If the registration
    /// fails, the connection is closed.
    pub(in crate::net) fn join(self: &Arc<Self>, group: &Arc<Group>, connection: Box<Detached>) {
        self.0.lock().group = group.clone();
        let number = number_of(&connection.socket);
        let mut lists = group.lists.lock();
        if lists.places.len() <= number {
            lists.places.resize(number + 1, None);
        }
        lists.places[number] = Some(self.clone());
        drop(lists);
        match group.watch(&connection.socket) {
            Ok(watched) => {
                self.0.lock().watched = Some(watched);
                self.put(connection);
                Arc::new(SocketWaker(self.clone())).wake();
            }
            Err(error) => {
                // Log only errors of the operating system. Any other error just means that the group's worker has ended.
                if error.raw_os_error().is_some() {
                    tracing::warn!("Closing a client, as its socket cannot be watched: {error}");
                }
                self.leave(&connection.socket);
            }
        }
    }
}

/// The client's outbox has this waker while the connection is parked.
impl Wake for Place {
    fn wake(self: Arc<Self>) {
        self.queue(Cause::Alert);
    }
}

/// The waker that the runtime calls for a socket. It consumes the event, and registers itself again for the next one.
struct SocketWaker(Arc<Place>);

impl Wake for SocketWaker {
    fn wake(self: Arc<Self>) {
        let (waker, state) = (Waker::from(self.clone()), self.0.0.lock());
        let (mut is_ready, mut has_ended) = (false, false);
        while !has_ended
            && let Some(watched) = &state.watched
            && let Poll::Ready(Ok(mut event)) =
                watched.poll_read_ready(&mut Context::from_waker(&waker))
        {
            (is_ready, has_ended) = (true, event.ready().is_read_closed());
            event.clear_ready();
        }
        if is_ready {
            self.0.queue_read(state, has_ended);
        }
    }
}

fn number_of(socket: &Socket) -> usize {
    socket.as_raw_fd() as usize
}

impl Group {
    pub(in crate::net) fn new() -> io::Result<Group> {
        Ok(Group {
            epoll: epoll::create(CreateFlags::CLOEXEC)?,
            runtime: OnceLock::new(),
            lists: Mutex::default(),
        })
    }

    pub(in crate::net) fn set_runtime(&self, runtime: &Handle) {
        self.runtime.get_or_init(|| runtime.clone());
    }

    #[expect(
        deprecated,
        reason = "its successor is unsafe; a socket leaves its group before it is closed"
    )]
    fn watch(&self, socket: &Socket) -> io::Result<AsyncFd<RawFd>> {
        let data = EventData::new_u64(number_of(socket) as u64);
        let flags = EventFlags::IN | EventFlags::RDHUP | EventFlags::ET;
        epoll::add(&self.epoll, socket, data, flags)?;
        let _entered = self.runtime.get().expect("the worker has started").enter();
        AsyncFd::with_interest(socket.as_raw_fd(), Interest::READABLE)
    }

    /// Parks a connection here.
    pub(in crate::net) fn park(self: &Arc<Self>, connection: Detached) {
        let place = Arc::new(Place(Mutex::new(PlaceState {
            connection: None,
            is_wanted: false,
            is_queued: false,
            group: self.clone(),
            watched: None,
            split: 0,
        })));
        let info = connection.idle.info();
        info.outbox.register(&Waker::from(place.clone()));
        // An earlier alert has found no waker, or has woken the task instead.
        let has_alert = info.is_killed() || info.outbox.bytes() > 0;
        place.join(self, Box::new(connection));
        if has_alert {
            place.queue(Cause::Alert);
        }
    }

    /// Queues these visits for the group's worker, and wakes it if necessary.
    pub(in crate::net) fn queue(&self, visits: impl IntoIterator<Item = Visit>) {
        let mut lists = self.lists.lock();
        lists.ready.extend(visits);
        let waker = lists.waker.take();
        drop(lists);
        waker.into_iter().for_each(Waker::wake);
    }

    /// Takes over the queued connections of a worker that is stalled in a slow command. They are sorted into this group's queue by how long
    /// they have waited. If they went to the back of the queue, they might never be served while one worker after another stalls.
    pub(in crate::net) fn take_over(&self, visits: Vec<Visit>, now_ns: u64) {
        if visits.is_empty() {
            return;
        }
        let mut lists = self.lists.lock();
        lists.ready.extend(visits);
        let ready = lists.ready.make_contiguous();
        ready
            .iter_mut()
            .for_each(|visit| visit.met_ns = visit.met_ns.min(now_ns));
        ready.sort_by_key(|visit| visit.met_ns);
        drop(lists);
        self.queue([]);
    }

    /// Waits until connections are queued to be served, and returns their number.
    pub(in crate::net) fn poll_visits(&self, cx: &mut Context<'_>) -> Poll<usize> {
        let mut lists = self.lists.lock();
        if lists.ready.is_empty() {
            lists.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(lists.ready.len())
    }

    pub(in crate::net) fn has_visits(&self) -> bool {
        !self.lists.lock().ready.is_empty()
    }

    /// Polls the group's sockets and queues the connections that are ready. This does the job of the group's runtime while its worker is
    /// stalled. `events` is the buffer for `epoll_wait`.
    fn poll_sockets(&self, events: &mut Vec<epoll::Event>) {
        let ended = EventFlags::RDHUP | EventFlags::HUP | EventFlags::ERR;
        events.reserve_exact(EVENTS_MAX);
        let _ = epoll::wait(&self.epoll, spare_capacity(events), Some(&NO_TIME));
        for event in events.drain(..) {
            let (flags, number) = (event.flags, event.data.u64() as usize);
            // Look the connection up again, because its socket may have left the group since the event.
            let place = self.lists.lock().places[number].clone();
            if let Some(place) = place {
                place.queue_read(place.0.lock(), flags.intersects(ended));
            }
        }
    }

    /// The next visit for the worker.
    #[inline]
    pub(in crate::net) fn next(&self) -> Option<Visit> {
        self.lists.lock().ready.pop_front()
    }

    /// Moves the worker's next visits, at most `count_max`, into `visits`. The worker must return them before it serves a
    /// connection, by [`Group::put_next`].
    pub(in crate::net) fn take_next(&self, count_max: usize, visits: &mut Vec<Visit>) {
        let ready = &mut self.lists.lock().ready;
        visits.extend(ready.drain(..ready.len().min(count_max)));
    }

    /// Makes `visits` the next ones, and empties the list.
    pub(in crate::net) fn put_next(&self, visits: &mut Vec<Visit>) {
        let ready = &mut self.lists.lock().ready;
        for visit in visits.drain(..).rev() {
            ready.push_front(visit);
        }
    }

    /// Notes that a connection has replies to send. Returns the number of such connections.
    #[inline]
    pub(in crate::net) fn note_answered(&self, place: Arc<Place>) -> usize {
        let mut lists = self.lists.lock();
        lists.answered.push(place);
        lists.answered.len()
    }

    /// Moves the connections that have replies to send into `places`, which is empty.
    pub(in crate::net) fn take_answered(&self, places: &mut Vec<Arc<Place>>) {
        mem::swap(&mut self.lists.lock().answered, places);
    }

    /// Notes that a connection's replies wait until the disk has reached `position`.
    pub(in crate::net) fn hold(&self, position: u64, place: Arc<Place>) {
        self.lists.lock().held.push((position, place));
    }

    /// The lowest stream position that held replies wait for.
    pub(in crate::net) fn first_held(&self) -> Option<u64> {
        let lists = self.lists.lock();
        lists.held.iter().map(|(position, _)| *position).min()
    }

    /// Moves the held connections whose position `is_reached` to `answered`.
    pub(in crate::net) fn release(&self, is_reached: impl Fn(u64) -> bool) {
        let Lists { held, answered, .. } = &mut *self.lists.lock();
        let released = held.extract_if(.., |(position, _)| is_reached(*position));
        answered.extend(released.map(|(_, place)| place));
    }

    /// Takes all pending work from the group, whose worker is stalled. The caller must ensure that the visits are made.
    pub(in crate::net) fn take_work(&self, events: &mut Vec<epoll::Event>) -> Vec<Visit> {
        self.poll_sockets(events);
        let lists = &mut *self.lists.lock();
        let held = lists.held.drain(..).map(|(_, place)| place);
        let cause = Cause::Unknown;
        let unsent = lists.answered.drain(..).chain(held).map(|place| Visit {
            place,
            cause,
            met_ns: 0,
        });
        let ready = lists.ready.drain(..).map(|visit| Visit { cause, ..visit });
        unsent.chain(ready).collect()
    }

    /// Closes all connections of the group. Call it only after all workers have ended.
    pub(in crate::net) fn close(&self) {
        let lists = mem::take(&mut *self.lists.lock());
        for place in lists.places.into_iter().flatten() {
            if let Some(connection) = place.take() {
                place.leave(&connection.socket);
                connection.close();
            }
        }
    }
}

/// Gives the descriptor of the group's `epoll`, which is readable while any socket of the group is ready.
impl AsFd for Group {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.epoll.as_fd()
    }
}
