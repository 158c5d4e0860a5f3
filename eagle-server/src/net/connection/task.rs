//! The task of a connection that is not parked: a loop of turns and waits, on one thread.

use crate::net::connection::encrypted::EncryptedStream;
use crate::net::connection::follow_up::Next;
use crate::net::connection::idle::Detached;
use crate::net::connection::parking::Parking;
use crate::net::connection::state::{Connection, Event, Progress, UnfinishedWork, poll_read};
use crate::net::connection::stream::ClientStream;
use crate::net::workers::reactor::{READ_BYTES, Reactor};
use crate::net::workers::seat::Seat;
use crate::net::workers::team::Arrival;
use crate::session::{Alert, ClientInfo};
use bytes::BytesMut;
use eagle_tls::{Records, Wire};
use socket2::{SockRef, Socket};
use std::future::{pending, poll_fn};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::rc::Rc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

/// After this many waits in a row that were only for requests, the connection is parked.
const CALM_WAITS_MIN: u32 = 8;

/// The credit that a connection pays to get a task. Each turn without a task earns 1.
const TASK_COSTS: u32 = CALM_WAITS_MIN;

/// The credit of a new connection, and the most there can be.
pub(in crate::net) const CREDIT_MAX: u32 = 4 * TASK_COSTS;

/// When a connection leaves its task, and where it goes.
///
/// A slow command delays the tasks of its thread, but no parked connection. So a connection is parked as soon as
/// possible. But parking takes several system calls, so a connection that repeatedly needs a task keeps its task. Such
/// tasks are spread over the workers in use, and spread again when their worker gives clients away.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::net) enum Leave {
    /// The connection is parked as soon as it is idle.
    AtOnce,
    /// The connection is parked when it has only waited for requests for some time.
    WhenCalm,
    /// As soon as the connection is idle, it moves to the next worker in use and gets a task there.
    ToNextWorker,
}

impl Leave {
    /// For a new connection.
    pub(in crate::net) fn at_first(seat: &Seat) -> Leave {
        match seat.is_on_demand() {
            true => Leave::AtOnce,
            false => Leave::WhenCalm,
        }
    }

    /// For a connection that was parked, and now needs a task.
    pub(in crate::net) fn after_parking(connection: &mut Connection, seat: &Seat) -> Leave {
        match connection.credit.checked_sub(TASK_COSTS) {
            _ if !seat.is_on_demand() => Leave::WhenCalm,
            Some(left) => {
                connection.credit = left;
                Leave::AtOnce
            }
            None => Leave::ToNextWorker,
        }
    }

    fn go(self, connection: Detached, seat: &Seat) {
        match seat.team().filter(|_| self == Leave::ToNextWorker) {
            Some(team) => team.assign(Arrival::Moved(Box::new(connection))),
            None => seat.parking_group().park(connection),
        }
    }
}

/// Gives a task on this thread to a connection whose socket is in no runtime and no group.
pub(in crate::net) fn start(
    reactor: Rc<Reactor>,
    mut connection: Connection,
    socket: Socket,
    leave: Leave,
) {
    // Replies that were held for the disk are now sent with the rest.
    connection.held_for = 0;
    if let Some(wait) = connection.session.parked_wait.take() {
        connection.requests.forget_ahead();
        connection.unfinished = Some(UnfinishedWork {
            progress: Progress::Blocked(Box::new(wait.unpark(connection.thread.clone()))),
            has_ended_turn: true,
        });
    }
    // A slow script may begin before the task does.
    let parking = Parking::new(&connection);
    parking.put(Box::new(connection));
    parking.lend(socket);
    tokio::task::spawn_local(async move {
        let (Some(socket), Some(connection)) = (parking.take_back(), parking.take()) else {
            return;
        };
        let socket = OwnedFd::from(socket);
        if !connection.session.info.unix_socket {
            if let Ok(stream) = TcpStream::from_std(socket.into()) {
                run_tcp(stream, parking, &reactor, leave, connection).await;
            }
        } else if let Ok(stream) = UnixStream::from_std(socket.into()) {
            Connection::run(stream, parking, &reactor, leave, connection).await;
        }
    });
}

/// Serves a new client of a TCP port in the task of the caller.
pub(in crate::net) async fn run_new(
    stream: TcpStream,
    reactor: &Reactor,
    connection: Box<Connection>,
) {
    let (parking, leave) = (Parking::new(&connection), Leave::at_first(&reactor.seat));
    run_tcp(stream, parking, reactor, leave, connection).await;
}

async fn run_tcp(
    stream: TcpStream,
    parking: Rc<Parking>,
    reactor: &Reactor,
    leave: Leave,
    connection: Box<Connection>,
) {
    let Some(records) = connection.tls.clone() else {
        Connection::run(stream, parking, reactor, leave, connection).await;
        return;
    };
    let info = connection.session.info.clone();
    let stream = EncryptedStream::new(stream, records.clone());
    // On the heap, so that the tasks of plain clients stay as small as they are.
    let has_ended = Box::pin(Connection::run(stream, parking, reactor, leave, connection)).await;
    if let Some(error) = records.failure().filter(|_| has_ended) {
        let (tally, id, addr) = (&reactor.thread.node.process.tls.tally, info.id, &info.addr);
        tally.log(format_args!(
            "Closing TLS client: {error} (id={id} addr={addr})"
        ));
    }
}

/// What the loop of a connection remembers from one wait to the next.
#[derive(Default)]
struct Waits {
    /// The read buffer was released. It is allocated again when bytes arrive.
    is_trimmed: bool,
    /// Waits in a row that were only for requests.
    calm: u32,
}

impl Connection {
    /// Serves the connection until it ends or leaves its task. Returns whether it has ended. `connection` is declared
    /// last, so it is dropped first: the client leaves all registries before its socket is closed.
    async fn run<S: ClientStream>(
        mut stream: S,
        parking: Rc<Parking>,
        reactor: &Reactor,
        mut leave: Leave,
        mut connection: Box<Connection>,
    ) -> bool {
        let info = connection.session.info.clone();
        let mut waits = Waits::default();
        let sheddings = reactor.seat.member.sheddings();
        loop {
            reactor.seat.begin_turn(info.id, &reactor.thread.stats);
            let Some(progress) = connection.take_turn(&SockRef::from(&stream)) else {
                return true;
            };
            // Usually the socket takes all replies at once.
            let Ok(written) = connection.write_now(&mut stream).await else {
                return true;
            };
            match &progress {
                Progress::Drained { .. } => {}
                Progress::Blocked(blocked) if blocked.can_park() && connection.input.is_empty() => {
                }
                _ => waits.calm = 0,
            }
            let room = match connection.follow_up(&mut stream, progress, written).await {
                Next::Turn => continue,
                Next::Wait(room) => room,
                Next::End => return true,
            };
            connection.shrink_input();
            if leave == Leave::WhenCalm && reactor.seat.member.sheddings() != sheddings {
                leave = Leave::ToNextWorker;
            }
            let is_due = leave != Leave::WhenCalm || waits.calm >= CALM_WAITS_MIN;
            if is_due && connection.is_idle() && connection.can_detach() {
                let (idle, _) = connection.detach();
                let Ok(socket) = stream.into_socket() else {
                    return true;
                };
                leave.go(Detached { idle, socket }, &reactor.seat);
                return false;
            }
            let mut input = connection.lend_input((!waits.is_trimmed).then_some(room));
            let event = if !waits.is_trimmed && input.is_empty() && connection.replies.is_empty() {
                waits.calm += 1;
                // If a slow script blocks this thread, its hook finds the connection in `parking` and serves it.
                parking.put(connection);
                let event = poll_fn(|cx| poll_parked(&info, &parking, &mut stream, &mut input, cx));
                let event = event.await;
                let Some(parked) = parking.take() else {
                    return true;
                };
                connection = parked;
                event
            } else {
                connection
                    .wait_busy(&mut stream, &mut input, &mut waits)
                    .await
            };
            connection.return_input(input);
            if !connection.note_event(&mut stream, event, &mut waits).await {
                return true;
            }
        }
    }

    /// Runs the requests that have arrived, and queues their replies. `None` if the connection must end.
    fn take_turn(&mut self, socket: &Socket) -> Option<Progress> {
        self.collect_mail();
        if !self.input.is_empty() {
            self.thread.node.replication.following.catch_up();
        }
        let unfinished = self.unfinished.take();
        let has_only_messages =
            unfinished.is_none() && self.input.is_empty() && !self.replies.is_empty();
        let has_ended_turn = unfinished.as_ref().is_some_and(|work| work.has_ended_turn);
        let progress = unfinished.map_or_else(|| self.process(Some(socket)), |work| work.progress);
        self.session.lock_wait.end_attempt();
        self.queue_replies();
        if !has_ended_turn {
            self.end_turn(&progress);
        }
        self.collect_mail();
        self.note_sizes();
        if self.is_over_output_limit() {
            return None;
        }
        // Messages count as memory only if the socket refuses them, so `write_now` counts them.
        if !has_only_messages {
            self.count_memory();
        }
        (!self.session.info.is_killed()).then_some(progress)
    }

    fn holds_replies(&self) -> bool {
        self.replies.wait_for_disk() || self.session.ticket.get().is_some()
    }

    /// Whether no request waits to be run and no reply to be sent.
    fn is_idle(&self) -> bool {
        self.input.is_empty()
            && self.replies.is_empty()
            && !self.tls.as_deref().is_some_and(Records::has_unread)
    }

    /// Takes the read buffer out of the connection for a wait, with room for `needed` more bytes.
    fn lend_input(&mut self, needed: Option<usize>) -> BytesMut {
        let room = self.input.capacity() - self.input.len();
        if let Some(needed) = needed
            && room < needed.min(READ_BYTES / 2)
        {
            self.make_room(needed);
            self.note_sizes();
        }
        std::mem::take(&mut self.input)
    }

    fn return_input(&mut self, input: BytesMut) {
        // Requests served during a script may have left bytes in the buffer.
        if self.input.is_empty() {
            self.input = input;
        } else {
            self.input.extend_from_slice(&input);
        }
    }

    /// Waits for an event on a connection that has unsent replies, a partial request, or no read buffer. Bytes that arrive are read into
    /// `input`. While a slow script runs, the thread serves idle connections from inside the script, but not a connection that waits here.
    async fn wait_busy<S: ClientStream>(
        &mut self,
        stream: &mut S,
        input: &mut BytesMut,
        waits: &mut Waits,
    ) -> Event<()> {
        // Waiting for the disk or for replicas counts like waiting for a request.
        if !self.holds_replies() {
            waits.calm = 0;
        }
        if !waits.is_trimmed {
            return self.wait(stream, Some(input), pending()).await;
        }
        // The read buffer was released, so read into a tiny buffer first. The full buffer is allocated again only when bytes arrive.
        let mut first = BytesMut::new();
        first.reserve(1);
        let event = self.wait(stream, Some(&mut first), pending()).await;
        if matches!(event, Event::Read(_)) {
            waits.is_trimmed = false;
            input.reserve(READ_BYTES);
            self.input_size = input.capacity();
            input.extend_from_slice(&first);
        }
        event
    }

    /// Acts on the event that ended a wait. Returns whether the connection goes on.
    async fn note_event<S: ClientStream>(
        &mut self,
        stream: &mut S,
        event: Event<()>,
        waits: &mut Waits,
    ) -> bool {
        match event {
            // The client may have closed its side after its last request, and still expect replies that are held for
            // the disk or for replicas, or that come from other nodes.
            Event::Ended if self.holds_replies() || self.replies.has_pending() => {
                self.finish(stream).await;
                return false;
            }
            Event::Alert(Alert::Killed) | Event::Ended => return false,
            Event::Alert(Alert::Trim) => {
                waits.is_trimmed = self.give_back_input();
                // The client has been idle for seconds.
                waits.calm = CALM_WAITS_MIN;
            }
            Event::Alert(Alert::Mail | Alert::Pages) => {}
            Event::Other(()) => waits.calm = 0,
            Event::Sent(count) => self.count_sent(count),
            Event::Read(count) => self.count_read(count),
        }
        true
    }

    /// Writes what the socket takes without waiting. Returns the number of bytes.
    async fn write_now<S: AsyncWrite + AsFd + Unpin>(
        &mut self,
        stream: &mut S,
    ) -> io::Result<usize> {
        self.thread.send_stream();
        if self.replies.is_empty() {
            return Ok(0);
        }
        let sent = self.replies.try_send(Wire {
            socket: &SockRef::from(&*stream),
            records: self.tls.as_deref(),
        });
        let count = match sent {
            Some(count) => count,
            None => match poll_fn(|cx| Poll::Ready(self.replies.poll_send(stream, cx))).await {
                Poll::Ready(written) => written?,
                Poll::Pending => {
                    self.count_memory();
                    return Ok(0);
                }
            },
        };
        self.count_sent(count);
        self.note_sizes();
        self.count_memory();
        Ok(count)
    }
}

/// Waits while the connection is in its [`Parking`]: until bytes or an alert arrive, or until a script's hook has served it and
/// left work for the task.
#[inline]
fn poll_parked<S: AsyncRead + Unpin>(
    info: &ClientInfo,
    parking: &Parking,
    stream: &mut S,
    input: &mut BytesMut,
    cx: &mut Context<'_>,
) -> Poll<Event<()>> {
    if let Some(alert) = info.alert() {
        return Poll::Ready(Event::Alert(alert));
    }
    if parking.was_served() {
        return Poll::Ready(Event::Other(()));
    }
    let read = poll_read(stream, input, cx);
    if read.is_ready() {
        return read;
    }
    // A waker is needed only now that the task goes to sleep.
    info.poll_alert(cx).map(Event::Alert)
}
