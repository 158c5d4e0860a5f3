//! The parked connections of one worker, and the lists of work pending for them. All threads can access them.
//!
//! ```text
//!   socket is readable --- epoll ---+
//!                                   +--> ready --> answered --> socket
//!   message, kill, trim --- waker --+                 ^  |
//!                                                     |  v
//!                                                     held (for the disk)
//! ```
//!
//! The worker keeps these lists here, and not on its stack, so that the [watchdog](crate::net::workers::watchdog) can give them to
//! another worker while a slow command runs.
//!
//! Rules:
//!
//! 1. A thread takes a connection out of its [`Place`] to serve it, and puts it back. A thread that finds the place
//!    empty does not wait: the thread that puts the connection back queues it again. So an entry of a list may be stale
//!    or a duplicate, but nothing is lost.
//! 2. A socket is registered with one group or with one runtime. Only the thread that has taken the connection changes
//!    that.
//! 3. The `epoll` is edge-triggered: it reports arriving bytes once. Registering a socket again reports bytes that are
//!    still unread.
//! 4. While `ready` has entries, the bell has rung or the worker is working through them (`is_attended`).
//! 5. The locks of places and lists are held only briefly, and no other lock is taken under them.

use crate::net::connection::idle::Detached;
use parking_lot::Mutex;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::event::{EventfdFlags, Timespec, eventfd};
use socket2::Socket;
use std::collections::VecDeque;
use std::io;
use std::mem;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::Arc;
use std::task::{Wake, Waker};

/// The most sockets that one `epoll_wait` reports.
pub(in crate::net) const EVENTS_MAX: usize = 128;

/// The `epoll` event data of the bell. A socket's event data is its descriptor.
const BELL: u64 = u64::MAX;

const NO_TIME: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 0,
};

pub(in crate::net) struct Group {
    epoll: OwnedFd,
    /// An `eventfd` in `epoll`, which wakes the worker. Nobody reads it: each write is an edge.
    bell: OwnedFd,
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
    is_attended: bool,
}

/// A connection that is to be served.
pub(in crate::net) struct Visit {
    pub(in crate::net) place: Arc<Place>,
    pub(in crate::net) cause: Cause,
    /// When the watchdog first met this visit; `u64::MAX` until then. It is 0 for replies that a stalled worker has left unsent.
    met_ns: u64,
}

impl Visit {
    /// Such replies must not wait for the next visit, which may stall too.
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
    connection: Option<Detached>,
    /// A thread has found the place empty.
    is_wanted: bool,
    /// The group that has the socket.
    group: Arc<Group>,
    /// The number of the last split that has considered this connection.
    split: u64,
}

impl Place {
    /// Takes the connection out, unless another thread has it.
    #[inline]
    pub(in crate::net) fn take(&self) -> Option<Detached> {
        let mut state = self.0.lock();
        state.is_wanted = state.connection.is_none();
        state.connection.take()
    }

    /// Takes the connection out if it is there. Unlike [`Place::take`], a failure causes no visit.
    #[inline]
    pub(in crate::net) fn try_take(&self) -> Option<Detached> {
        self.0.lock().connection.take()
    }

    /// Puts the connection back.
    #[inline]
    pub(in crate::net) fn put(self: &Arc<Self>, connection: Detached) {
        let mut state = self.0.lock();
        state.connection = Some(connection);
        if mem::take(&mut state.is_wanted) {
            drop(state);
            self.queue(Cause::Unknown);
        }
    }

    fn queue(self: &Arc<Self>, cause: Cause) {
        let place = self.clone();
        self.group().queue([Visit::new(place, cause)]);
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
        let group = self.group();
        // Fails only if it was not registered.
        let _ = epoll::delete(&group.epoll, socket);
        if let Some(entry) = group.lists.lock().places.get_mut(number_of(socket)) {
            *entry = None;
        }
    }

    /// Puts the connection back and registers its socket, which must be in no group, with `group`. If the registration
    /// fails, the connection is closed.
    pub(in crate::net) fn join(self: &Arc<Self>, group: &Arc<Group>, connection: Detached) {
        self.0.lock().group = group.clone();
        let number = number_of(&connection.socket);
        let mut lists = group.lists.lock();
        if lists.places.len() <= number {
            lists.places.resize(number + 1, None);
        }
        lists.places[number] = Some(self.clone());
        drop(lists);
        let data = EventData::new_u64(number as u64);
        let flags = EventFlags::IN | EventFlags::RDHUP | EventFlags::ET;
        match epoll::add(&group.epoll, &connection.socket, data, flags) {
            Ok(()) => self.put(connection),
            Err(error) => {
                tracing::warn!("Closing a client, as its socket cannot be watched: {error}");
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

fn number_of(socket: &Socket) -> usize {
    socket.as_raw_fd() as usize
}

impl Group {
    pub(in crate::net) fn new() -> io::Result<Group> {
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        let bell = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        let flags = EventFlags::IN | EventFlags::ET;
        epoll::add(&epoll, &bell, EventData::new_u64(BELL), flags)?;
        Ok(Group {
            epoll,
            bell,
            lists: Mutex::default(),
        })
    }

    /// Parks a connection here.
    pub(in crate::net) fn park(self: &Arc<Self>, connection: Detached) {
        let place = Arc::new(Place(Mutex::new(PlaceState {
            connection: None,
            is_wanted: false,
            group: self.clone(),
            split: 0,
        })));
        let info = connection.idle.info();
        info.outbox.register(&Waker::from(place.clone()));
        // An earlier alert has found no waker, or has woken the task instead.
        let has_alert = info.is_killed() || info.outbox.bytes() > 0;
        place.join(self, connection);
        if has_alert {
            place.queue(Cause::Alert);
        }
    }

    /// Queues these visits for the group's worker, and wakes it if necessary.
    pub(in crate::net) fn queue(&self, visits: impl IntoIterator<Item = Visit>) {
        let mut lists = self.lists.lock();
        lists.ready.extend(visits);
        let must_ring = !lists.ready.is_empty() && !mem::replace(&mut lists.is_attended, true);
        drop(lists);
        if must_ring {
            // It cannot fail: the counter would be full after 2^64 rings.
            let _ = rustix::io::write(&self.bell, &1u64.to_ne_bytes());
        }
    }

    /// Queues the visits of a stalled worker by their age. At the back, they would never get their turn while each worker stalls in turn.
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

    /// Queues the connections whose sockets are ready. `events` is the buffer for `epoll_wait`. Returns the length of
    /// the queue, and whether all ready sockets have been seen. The worker must then call [`Group::next`] until it
    /// returns `None`.
    pub(in crate::net) fn look(&self, events: &mut Vec<epoll::Event>) -> (usize, bool) {
        let has_seen_all = self.ask_system(events);
        let mut lists = self.lists.lock();
        lists.queue_sockets(events);
        lists.is_attended = !lists.ready.is_empty();
        (lists.ready.len(), has_seen_all)
    }

    /// Fills `events` from `epoll_wait`. Returns whether all ready sockets were reported.
    fn ask_system(&self, events: &mut Vec<epoll::Event>) -> bool {
        events.reserve_exact(EVENTS_MAX);
        let found = epoll::wait(&self.epoll, spare_capacity(events), Some(&NO_TIME));
        found.is_ok_and(|count| count < EVENTS_MAX)
    }

    /// The next visit for the worker.
    #[inline]
    pub(in crate::net) fn next(&self) -> Option<Visit> {
        let mut lists = self.lists.lock();
        let visit = lists.ready.pop_front();
        lists.is_attended = visit.is_some();
        visit
    }

    /// Moves the worker's next visits, at most `count_max`, into `visits`. The worker must return them at once, by
    /// [`Group::put_next`].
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
        self.ask_system(events);
        let lists = &mut *self.lists.lock();
        lists.queue_sockets(events);
        lists.is_attended = false;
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
        let places = lists.places.into_iter().flatten();
        places
            .filter_map(|place| place.take())
            .for_each(Detached::close);
    }
}

impl Lists {
    /// Empties `events` into `ready`.
    fn queue_sockets(&mut self, events: &mut Vec<epoll::Event>) {
        const ENDED: EventFlags = EventFlags::RDHUP
            .union(EventFlags::HUP)
            .union(EventFlags::ERR);
        for event in events.drain(..) {
            let (flags, number) = (event.flags, event.data.u64());
            // The bell has no place, nor has a socket that has left the group since the event.
            if let Some(Some(place)) = self.places.get(number as usize) {
                let cause = match flags.intersects(ENDED) {
                    true => Cause::Unknown,
                    false => Cause::Bytes,
                };
                let place = place.clone();
                self.ready.push_back(Visit::new(place, cause));
            }
        }
    }
}

/// The descriptor is readable while sockets are ready or the bell has rung.
impl AsFd for Group {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.epoll.as_fd()
    }
}

impl AsRawFd for Group {
    fn as_raw_fd(&self) -> RawFd {
        self.epoll.as_raw_fd()
    }
}
