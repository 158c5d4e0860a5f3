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
        let node = connection.thread.node.clone();
        let mut is_trimmed = false;
        let mut calm_waits = 0;
        loop {
            connection.collect_mail();
            if !connection.input.is_empty() {
                node.following.catch_up();
            }
            let unfinished = connection.unfinished.take();
            let has_ended_turn = unfinished.as_ref().is_some_and(|work| work.has_ended_turn);
            let progress = unfinished.map_or_else(|| connection.process(), |work| work.progress);
            connection.replies.push(&mut connection.out);
            if !has_ended_turn {
                connection.end_turn(&progress);
            }
            connection.collect_mail();
            connection.note_sizes();
            if connection.is_over_output_limit() {
                return;
            }
            connection.count_memory();
            if info.is_killed() {
                return;
            }
            // Usually the socket takes all replies at once.
            let Ok(written) = connection.write_now(&mut stream).await else {
                return;
            };
            // Whether to read before the next step, and how much room the buffer should have for that.
            let (mut read, mut needed) = (true, READ_BYTES);
            if !matches!(progress, Progress::Drained { .. }) {
                calm_waits = 0;
            }
            match progress {
                Progress::Drained { room } => needed = room,
                Progress::Yield => {
                    tokio::task::yield_now().await;
                    continue;
                }
                Progress::OutputFull if written > 0 => continue,
                Progress::OutputFull => {
                    read = connection.input.len() < connection.query_bytes_max()
                }
                Progress::Closing => {
                    connection.finish(&mut stream).await;
                    return;
                }
                Progress::Replica(feed) => {
                    connection.feed(&mut stream, feed).await;
                    return;
                }
                Progress::Paused(hold) => {
                    let pause = &node.pause;
                    info.blocked
                        .store(pause.current(unix_ms()).is_some(), Ordering::Relaxed);
                    // Earlier replies are sent meanwhile. The request may be waiting for just that, so it is tried
                    // again then.
                    let mut ended = pin!(pause.wait(hold.wait_ms));
                    loop {
                        let reads_on = hold.ends_with_client;
                        match connection
                            .wait_on(&mut stream, reads_on, ended.as_mut())
                            .await
                        {
                            Event::Alert(Alert::Killed) | Event::Ended => return,
                            Event::Read(count) => connection.count_read(count),
                            Event::Sent(count) => break connection.count_sent(count),
                            Event::Alert(_) | Event::Other(()) => break,
                        }
                    }
                    info.blocked.store(false, Ordering::Relaxed);
                    continue;
                }
                Progress::Later(reply) => {
                    if std::mem::take(&mut connection.session.awaits_end)
                        && let Ok(second) = SockRef::from(&stream).try_clone()
                    {
                        node.shutdown.keep_open(second);
                        // The client waits for the end of the process, and would take TLS's goodbye for it.
                        connection.tls.iter().for_each(|tls| tls.omit_goodbye());
                    }
                    if connection.reply_later(&mut stream, reply).await.is_none() {
                        // Closes the connection even if another descriptor of the socket is open.
                        let _ = SockRef::from(&stream).shutdown(Shutdown::Both);
                        return;
                    }
                    continue;
                }
                Progress::Blocked(blocked) => {
                    let mut answer = pin!(blocked.answer());
                    let answer = loop {
                        match connection.wait_on(&mut stream, true, answer.as_mut()).await {
                            Event::Alert(Alert::Killed) | Event::Ended => return,
                            Event::Alert(_) => connection.collect_mail(),
                            Event::Sent(count) => connection.count_sent(count),
                            Event::Read(count) => connection.count_read(count),
                            Event::Other(answer) => break answer,
                        }
                    };
                    if let Some(slot) = connection.awaited_slot.take() {
                        let usage = SlotUsage {
                            bytes_out: answer.reply.len() as u64,
                            ..SlotUsage::default()
                        };
                        node.slot_stats.add(slot, usage);
                    }
                    connection.replies.push(&mut connection.out);
                    connection.replies.push_message(answer.reply.into());
                    connection.note_written();
                    connection.session.closing |= answer.closing;
                    continue;
                }
            }
            connection.shrink_input();
            if calm_waits >= CALM_WAITS_MIN
                && connection.input.is_empty()
                && connection.replies.is_empty()
                && !connection.tls.as_deref().is_some_and(Records::has_unread)
            {
                calm_waits = 0;
                parking.put(connection);
                let Ok((back, event)) = stream.serve_in(&reactor, &parking).await else {
                    return;
                };
                let Some(parked) = parking.take() else { return };
                (connection, stream) = (parked, back);
                // Replies that were held for the disk are now sent with the rest.
                connection.held_for = 0;
                is_trimmed = connection.input_size == 0;
                if let Event::Alert(Alert::Killed) = event {
                    return;
                }
                continue;
            }
            let room = connection.input.capacity() - connection.input.len();
            if read && !is_trimmed && room < needed.min(READ_BYTES / 2) {
                connection.make_room(needed);
                connection.note_sizes();
            }
            let mut input = std::mem::take(&mut connection.input);
            let event = if !is_trimmed && input.is_empty() && connection.replies.is_empty() {
                calm_waits += 1;
                // If a slow script blocks this thread, its hook finds the connection there and serves it.
                parking.put(connection);
                let event = poll_fn(|cx| poll_parked(&info, &parking, &mut stream, &mut input, cx));
                let event = event.await;
                let Some(parked) = parking.take() else { return };
                connection = parked;
                event
            } else {
                // Waiting for the disk counts like waiting for a request.
                if !connection.replies.wait_for_disk() {
                    calm_waits = 0;
                }
                // A read buffer that was released is allocated again only when bytes arrive.
                let mut first = BytesMut::new();
                if is_trimmed && read {
                    first.reserve(1);
                }
                let buffer = if is_trimmed { &mut first } else { &mut input };
                let event = connection
                    .wait(&mut stream, read.then_some(buffer), pending::<()>())
                    .await;
                if is_trimmed && matches!(event, Event::Read(_)) {
                    is_trimmed = false;
                    input.reserve(READ_BYTES);
                    connection.input_size = input.capacity();
                    input.extend_from_slice(&first);
                }
                event
            };
            // Requests served during a script may have left bytes in the buffer.
            if connection.input.is_empty() {
                connection.input = input;
            } else {
                connection.input.extend_from_slice(&input);
            }
            match event {
                // The client may have closed its side after its last request, and still expect replies that are held
                // for the disk.
                Event::Ended if connection.replies.wait_for_disk() => {
                    connection.finish(&mut stream).await;
                    return;
                }
                Event::Alert(Alert::Killed) | Event::Ended => return,
                Event::Alert(Alert::Trim) => is_trimmed = connection.give_back_input(),
                Event::Alert(Alert::Mail) => {}
                Event::Other(()) => calm_waits = 0,
                Event::Sent(count) => connection.count_sent(count),
                Event::Read(count) => connection.count_read(count),
            }
        }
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
        self.session.info.bytes_out.add(bytes as u64);
        self.thread.stats.writes_processed.add(1);
    }

    pub(super) fn count_read(&self, bytes: usize) {
        self.thread.stats.net_input_bytes.add(bytes as u64);
        self.session.info.bytes_in.add(bytes as u64);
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
