//! One client connection: bytes in, requests run, replies out.
//!
//! ```text
//!            bytes                  requests                    replies
//!   socket ---------> read buffer ----------> command::run ---------------> socket
//!                         ^                        |
//!                         +------ not yet run <----+  paused, waiting for another node, output full
//! ```
//!
//! Requests are read even while replies cannot be written. Otherwise a client that sends a long pipeline before it
//! reads would wait for us while we wait for it. Both buffers are bounded by configuration
//! (`client-query-buffer-limit`, `client-output-buffer-limit`).

use super::parking::Parking;
use super::reactor::{READ_BYTES, Reactor};
use super::replies::Replies;
use super::requests::Requests;
use super::stream::ClientStream;
use crate::clock::unix_ms;
use crate::command::Hold;
use crate::command::blocking::Blocked;
use crate::metrics::SlotUsage;
use crate::node::Thread;
use crate::repl::Feed;
use crate::session::{Alert, ClientInfo, Session};
use crate::tls::{Records, Wire};
use crate::tracking::TurnChanges;
use bytes::BytesMut;
use eagle_core::resp::Writer;
use socket2::SockRef;
use std::future::{Future, pending, poll_fn};
use std::io;
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// After this many waits in a row that were only for requests, the connection is parked in the reactor.
const CALM_WAITS_MIN: u32 = 8;

/// Runs also when a command panics: the connection is lost, but nothing of it stays behind.
impl Drop for Connection {
    fn drop(&mut self) {
        self.tell_turn();
        let node = &self.thread.node;
        self.session.discard(&node.watch, node.keyspace.watchers());
        node.clients.remove(self.session.info.id);
        node.forget_listener(&self.session.info);
        node.end_tracking(&self.session.info);
        node.clients.forget_memory(&self.session.info);
    }
}

pub(super) struct Connection {
    pub(super) thread: Rc<Thread>,
    /// Work left by requests that ran without the task.
    pub(super) unfinished: Option<UnfinishedWork>,
    /// The changes of its present turn, while that is kept open for a slow reply.
    pub(super) turn_changes: TurnChanges,
    pub(super) requests: Requests,
    pub(super) input: BytesMut,
    /// Bytes `input` has room for when it is empty.
    pub(super) input_size: usize,
    /// When `input` was last more than half full (Unix milliseconds).
    pub(super) used_at_ms: u64,
    pub(super) session: Session,
    /// The slot whose statistics will count the reply that a blocked client waits for.
    pub(super) awaited_slot: Option<u16>,
    pub(super) out: Writer,
    pub(super) replies: Replies,
    /// While the connection is parked: `out` is held until the disk has the replication stream up to this position. 0
    /// if it is not held.
    pub(super) held_for: u64,
    /// While the connection is parked: the reactor sends `out`, when it is not held. If this is false, that is left to the task,
    /// which knows what else waits to be sent.
    pub(super) is_sent_by_reactor: bool,
    /// A request with secrets was wiped from `input`. Whoever has another copy of the bytes must wipe that too.
    pub(super) has_wiped: bool,
    /// Set for a TLS client. All that is read from its socket or written to it must go through this.
    pub(super) tls: Option<Arc<Records>>,
}

/// Work for the task, left by requests that ran without it.
pub(super) struct UnfinishedWork {
    pub(super) progress: Progress,
    pub(super) has_ended_turn: bool,
}

/// What ended a wait of the connection.
pub(super) enum Event<T> {
    Alert(Alert),
    /// This many bytes were written.
    Sent(usize),
    /// This many bytes were read, at least one.
    Read(usize),
    /// The client is gone.
    Ended,
    /// The future that was waited for besides is complete.
    Other(T),
}

impl<T> Event<T> {
    /// How many bytes were read, if any.
    pub(super) fn read_bytes(self) -> Option<usize> {
        match self {
            Event::Read(count) => Some(count),
            _ => None,
        }
    }
}

/// Waits while the connection is parked: until bytes or an alert arrive, or until a script's hook has served it and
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

#[inline]
pub(super) fn poll_read<S: AsyncRead + Unpin, T>(
    stream: &mut S,
    input: &mut BytesMut,
    cx: &mut Context<'_>,
) -> Poll<Event<T>> {
    let read = pin!(stream.read_buf(input));
    read.poll(cx).map(|count| match count {
        Ok(count @ 1..) => Event::Read(count),
        Ok(0) | Err(_) => Event::Ended,
    })
}

/// Why [`Connection::process`] stopped.
pub(super) enum Progress {
    /// All complete requests have run. The buffer should have room for `room` more bytes.
    Drained {
        room: usize,
    },
    /// Other connections of the thread get their turn first.
    Yield,
    /// Replies must be written first.
    OutputFull,
    Paused(Hold),
    Later(Pin<Box<dyn Future<Output = Vec<u8>>>>),
    Blocked(Box<Blocked>),
    /// The client is a replica from now on.
    Replica(Box<Feed>),
    Closing,
}

/// What the loop of a connection does after a turn.
enum Next {
    /// Another turn, without waiting.
    Turn,
    /// Waits for the socket. With `Some(bytes)` it also reads, and the buffer should have room for that many.
    Wait(Option<usize>),
    End,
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
    /// Serves the connection until it ends. `connection` is declared last, so it is dropped first: the client leaves
    /// all registries before its socket is closed.
    pub(super) async fn run<S: ClientStream>(
        mut stream: S,
        parking: Rc<Parking>,
        reactor: Rc<Reactor>,
        mut connection: Box<Connection>,
    ) {
        let info = connection.session.info.clone();
        let mut waits = Waits::default();
        loop {
            let Some(progress) = connection.take_turn() else {
                return;
            };
            // Usually the socket takes all replies at once.
            let Ok(written) = connection.write_now(&mut stream).await else {
                return;
            };
            if !matches!(progress, Progress::Drained { .. }) {
                waits.calm = 0;
            }
            let room = match connection.follow_up(&mut stream, progress, written).await {
                Next::Turn => continue,
                Next::Wait(room) => room,
                Next::End => return,
            };
            connection.shrink_input();
            if waits.calm >= CALM_WAITS_MIN && connection.is_idle() {
                waits.calm = 0;
                parking.put(connection);
                let Ok((back, event)) = stream.serve_in(&reactor, &parking).await else {
                    return;
                };
                let Some(parked) = parking.take() else { return };
                (connection, stream) = (parked, back);
                // Replies that were held for the disk are now sent with the rest.
                connection.held_for = 0;
                waits.is_trimmed = connection.input_size == 0;
                if let Event::Alert(Alert::Killed) = event {
                    return;
                }
                continue;
            }
            let mut input = connection.lend_input(room.filter(|_| !waits.is_trimmed));
            let event = if !waits.is_trimmed && input.is_empty() && connection.replies.is_empty() {
                waits.calm += 1;
                // If a slow script blocks this thread, its hook finds the connection there and serves it.
                parking.put(connection);
                let event = poll_fn(|cx| poll_parked(&info, &parking, &mut stream, &mut input, cx));
                let event = event.await;
                let Some(parked) = parking.take() else { return };
                connection = parked;
                event
            } else {
                let input = room.map(|_| &mut input);
                connection.wait_busy(&mut stream, input, &mut waits).await
            };
            connection.return_input(input);
            if !connection.note_event(&mut stream, event, &mut waits).await {
                return;
            }
        }
    }

    /// Runs the requests that have arrived, and queues their replies. `None` if the connection must end.
    fn take_turn(&mut self) -> Option<Progress> {
        self.collect_mail();
        if !self.input.is_empty() {
            self.thread.node.following.catch_up();
        }
        let unfinished = self.unfinished.take();
        let has_ended_turn = unfinished.as_ref().is_some_and(|work| work.has_ended_turn);
        let progress = unfinished.map_or_else(|| self.process(), |work| work.progress);
        self.replies.push(&mut self.out);
        if !has_ended_turn {
            self.end_turn(&progress);
        }
        self.collect_mail();
        self.note_sizes();
        if self.is_over_output_limit() {
            return None;
        }
        self.count_memory();
        (!self.session.info.is_killed()).then_some(progress)
    }

    /// Does what a turn has left to do. The socket has taken `written` bytes since the turn.
    async fn follow_up<S: ClientStream>(
        &mut self,
        stream: &mut S,
        progress: Progress,
        written: usize,
    ) -> Next {
        match progress {
            Progress::Drained { room } => Next::Wait(Some(room)),
            Progress::Yield => {
                tokio::task::yield_now().await;
                Next::Turn
            }
            Progress::OutputFull if written > 0 => Next::Turn,
            Progress::OutputFull => {
                Next::Wait((self.input.len() < self.query_bytes_max()).then_some(READ_BYTES))
            }
            Progress::Closing => {
                self.finish(stream).await;
                Next::End
            }
            Progress::Replica(feed) => {
                self.feed(stream, feed).await;
                Next::End
            }
            Progress::Paused(hold) => self.wait_paused(stream, hold).await,
            Progress::Later(reply) => self.wait_for_reply(stream, reply).await,
            Progress::Blocked(blocked) => self.wait_blocked(stream, blocked).await,
        }
    }

    /// Waits until a request that was held may be tried again.
    async fn wait_paused<S: ClientStream>(&mut self, stream: &mut S, hold: Hold) -> Next {
        let (node, info) = (self.thread.node.clone(), self.session.info.clone());
        let is_paused = node.pause.current(unix_ms()).is_some();
        info.blocked.store(is_paused, Ordering::Relaxed);
        // Earlier replies are sent meanwhile. The request may be waiting for just that, so it is tried again then.
        let mut ended = pin!(node.pause.wait(hold.wait_ms));
        loop {
            let reads_on = hold.ends_with_client;
            match self.wait_on(stream, reads_on, ended.as_mut()).await {
                Event::Alert(Alert::Killed) | Event::Ended => return Next::End,
                Event::Read(count) => self.count_read(count),
                Event::Sent(count) => break self.count_sent(count),
                Event::Alert(_) | Event::Other(()) => break,
            }
        }
        info.blocked.store(false, Ordering::Relaxed);
        Next::Turn
    }

    /// Waits for a reply that comes from another node or from a job in the background.
    async fn wait_for_reply<S: ClientStream>(
        &mut self,
        stream: &mut S,
        reply: Pin<Box<dyn Future<Output = Vec<u8>>>>,
    ) -> Next {
        if std::mem::take(&mut self.session.awaits_end)
            && let Ok(second) = SockRef::from(&*stream).try_clone()
        {
            self.thread.node.shutdown.keep_open(second);
            // The client waits for the end of the process, and would take TLS's goodbye for it.
            self.tls.iter().for_each(|tls| tls.omit_goodbye());
        }
        if self.reply_later(stream, reply).await.is_none() {
            // Closes the connection even if another descriptor of the socket is open.
            let _ = SockRef::from(&*stream).shutdown(Shutdown::Both);
            return Next::End;
        }
        Next::Turn
    }

    /// Waits for the answer to a blocking command.
    async fn wait_blocked<S: ClientStream>(
        &mut self,
        stream: &mut S,
        blocked: Box<Blocked>,
    ) -> Next {
        let mut answer = pin!(blocked.answer());
        let answer = loop {
            match self.wait_on(stream, true, answer.as_mut()).await {
                Event::Alert(Alert::Killed) | Event::Ended => return Next::End,
                Event::Alert(_) => self.collect_mail(),
                Event::Sent(count) => self.count_sent(count),
                Event::Read(count) => self.count_read(count),
                Event::Other(answer) => break answer,
            }
        };
        if let Some(slot) = self.awaited_slot.take() {
            let usage = SlotUsage {
                bytes_out: answer.reply.len() as u64,
                ..SlotUsage::default()
            };
            self.thread.node.slot_stats.add(slot, usage);
        }
        self.replies.push(&mut self.out);
        self.replies.push_message(answer.reply.into());
        self.note_written();
        self.session.closing |= answer.closing;
        Next::Turn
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

    /// Waits while the connection cannot be parked: it has unsent replies, a part of a request, or no read buffer.
    /// Reads into `input`, if there is one.
    async fn wait_busy<S: ClientStream>(
        &mut self,
        stream: &mut S,
        input: Option<&mut BytesMut>,
        waits: &mut Waits,
    ) -> Event<()> {
        // Waiting for the disk counts like waiting for a request.
        if !self.replies.wait_for_disk() {
            waits.calm = 0;
        }
        match input {
            // A read buffer that was released is allocated again only when bytes arrive.
            Some(input) if waits.is_trimmed => {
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
            input => self.wait(stream, input, pending()).await,
        }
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
            // the disk.
            Event::Ended if self.replies.wait_for_disk() => {
                self.finish(stream).await;
                return false;
            }
            Event::Alert(Alert::Killed) | Event::Ended => return false,
            Event::Alert(Alert::Trim) => waits.is_trimmed = self.give_back_input(),
            Event::Alert(Alert::Mail) => {}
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
                Poll::Pending => return Ok(0),
            },
        };
        self.count_sent(count);
        self.note_sizes();
        self.count_memory();
        Ok(count)
    }

    /// Waits for the next event: `other` completes, the client gets an alert, replies are written or, if there is an
    /// `input` buffer, bytes are read into it.
    pub(super) async fn wait<S: AsyncRead + AsyncWrite + Unpin, T>(
        &mut self,
        stream: &mut S,
        mut input: Option<&mut BytesMut>,
        other: impl Future<Output = T>,
    ) -> Event<T> {
        let mut other = pin!(other);
        poll_fn(|cx| {
            if let Poll::Ready(alert) = self.session.info.poll_alert(cx) {
                return Poll::Ready(Event::Alert(alert));
            }
            if let Poll::Ready(output) = other.as_mut().poll(cx) {
                return Poll::Ready(Event::Other(output));
            }
            if let Poll::Ready(sent) = self.replies.poll_send(stream, cx) {
                return Poll::Ready(sent.map_or(Event::Ended, Event::Sent));
            }
            match &mut input {
                Some(input) => poll_read(stream, input, cx),
                None => Poll::Pending,
            }
        })
        .await
    }

    pub(super) fn count_sent(&self, bytes: usize) {
        self.thread.stats.net_output_bytes.add(bytes as u64);
        self.thread.stats.writes_processed.add(1);
    }

    pub(super) fn count_read(&self, bytes: usize) {
        self.thread.stats.net_input_bytes.add(bytes as u64);
        self.thread.stats.reads_processed.add(1);
    }

    /// Appends the messages that others have sent to the client to the replies so far.
    #[inline]
    pub(super) fn collect_mail(&mut self) {
        if self.session.info.outbox.bytes() > 0 {
            self.take_mail();
        }
    }

    #[inline(never)]
    fn take_mail(&mut self) {
        self.replies.push(&mut self.out);
        for message in self.session.info.outbox.take() {
            self.replies.push_message(message);
        }
        self.note_sizes();
    }

    /// Sends the remaining replies, then closes.
    async fn finish<W: AsyncWrite + Unpin>(&mut self, writer: &mut W) {
        let info = self.session.info.clone();
        let killed = poll_fn(|cx| match info.poll_alert(cx) {
            Poll::Ready(Alert::Killed) => Poll::Ready(()),
            _ => Poll::Pending,
        });
        let replies = &mut self.replies;
        let flush = async {
            while !replies.is_empty() {
                if poll_fn(|cx| replies.poll_send(writer, cx)).await.is_err() {
                    return;
                }
            }
            let _ = writer.shutdown().await;
        };
        tokio::select! {
            () = flush => {}
            () = killed => {}
        }
    }
}
