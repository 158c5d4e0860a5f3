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

use crate::command::Hold;
use crate::command::blocking::Blocked;
use crate::net::accept::admitted::Admitted;
use crate::net::connection::replies::Replies;
use crate::net::connection::requests::Requests;
use crate::net::connection::stall::Stall;
use crate::net::connection::stream::ClientStream;
use crate::node::Thread;
use crate::repl::Feed;
use crate::session::{Alert, ClientInfo};
use bytes::BytesMut;
use eagle_core::resp::Writer;
use eagle_tls::Records;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

/// A connection on the thread that serves it. A parked connection is an [`Idle`](crate::net::connection::idle::Idle) between its turns.
/// Large parts are boxed, so that the conversion is cheap.
pub(in crate::net) struct Connection {
    pub(in crate::net) thread: Rc<Thread>,
    /// Work left by requests that ran without the task.
    pub(in crate::net) unfinished: Option<UnfinishedWork>,
    pub(in crate::net) requests: Box<Requests>,
    pub(in crate::net) input: BytesMut,
    /// Bytes `input` has room for when it is empty.
    pub(in crate::net) input_size: usize,
    /// When `input` was last more than half full (Unix milliseconds).
    pub(in crate::net) used_at_ms: u64,
    pub(in crate::net) session: Box<Admitted>,
    pub(in crate::net) out: Writer,
    pub(in crate::net) replies: Replies,
    /// Set once the socket has refused replies.
    pub(super) stall: Option<Box<Stall>>,
    /// While the connection is parked: `out` is held until the disk has the replication stream up to this position. 0
    /// if it is not held. With a ticket of lossless failover, it is one more than the position.
    pub(in crate::net) held_for: u64,
    /// Set for a TLS client. All that is read from its socket or written to it must go through this.
    pub(in crate::net) tls: Option<Arc<Records>>,
    /// Grows with each turn served while parked, and falls each time the connection needs a task: see
    /// [`Leave`](crate::net::connection::task::Leave).
    pub(in crate::net) credit: u32,
}

/// Work for the task, left by requests that ran without it.
pub(in crate::net) struct UnfinishedWork {
    pub(in crate::net) progress: Progress,
    pub(in crate::net) has_ended_turn: bool,
}

/// What ended a wait of the connection.
pub(in crate::net) enum Event<T> {
    Alert(Alert),
    /// This many bytes were written.
    Sent(usize),
    /// This many bytes were read, at least one.
    Read(usize),
    /// The client is gone.
    Ended,
    /// The `other` future of the wait has completed.
    Other(T),
}

impl<T> Event<T> {
    /// How many bytes were read, if any.
    pub(in crate::net) fn read_bytes(self) -> Option<usize> {
        match self {
            Event::Read(count) => Some(count),
            _ => None,
        }
    }
}

#[inline]
pub(in crate::net) fn poll_read<S: AsyncRead + Unpin, T>(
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

/// Counts one read of a client's socket.
pub(in crate::net) fn count_read(thread: &Thread, client: &ClientInfo, bytes: usize) {
    thread.stats.net_input_bytes.add(bytes as u64);
    client.bytes_in.add(bytes as u64);
    thread.stats.reads_processed.add(1);
}

/// Why [`Connection::process`] stopped.
pub(in crate::net) enum Progress {
    /// All complete requests have run. The buffer should have room for `room` more bytes.
    Drained {
        room: usize,
    },
    /// Other connections of the thread get their turn first.
    Yield,
    /// Replies must be written first.
    OutputFull,
    Paused(Hold),
    /// The next request waits for pages of the pool. An alert reports that they are loaded, so no task is needed.
    OnDisk(Hold),
    Later(Pin<Box<dyn Future<Output = Vec<u8>>>>),
    Blocked(Box<Blocked>),
    /// The client is a replica from now on.
    Replica(Box<Feed>),
    Closing,
}

impl Connection {
    /// Waits for the next event: `other` completes, the client gets an alert, replies are written or, if there is an
    /// `input` buffer, bytes are read into it.
    pub(in crate::net) async fn wait<S: ClientStream, T>(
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
            if let Poll::Ready(sent) = self.poll_send(stream, cx) {
                return Poll::Ready(sent.map_or(Event::Ended, Event::Sent));
            }
            match &mut input {
                Some(input) => poll_read(stream, input, cx),
                None => Poll::Pending,
            }
        })
        .await
    }

    pub(in crate::net) fn count_sent(&self, bytes: usize) {
        self.thread.stats.net_output_bytes.add(bytes as u64);
        self.session.info.bytes_out.add(bytes as u64);
        self.thread.stats.writes_processed.add(1);
    }

    pub(in crate::net) fn count_read(&self, bytes: usize) {
        count_read(&self.thread, &self.session.info, bytes);
    }

    /// Appends the messages in the client's outbox to the replies so far.
    #[inline]
    pub(in crate::net) fn collect_mail(&mut self) {
        if self.session.info.outbox.bytes() > 0 {
            self.take_mail();
        }
    }

    #[inline(never)]
    fn take_mail(&mut self) {
        self.queue_replies();
        for message in self.session.info.outbox.take() {
            self.replies.push_message(message);
        }
        self.note_sizes();
    }

    /// Sends the remaining replies, then closes.
    pub(in crate::net) async fn finish<S: ClientStream>(&mut self, stream: &mut S) {
        let info = self.session.info.clone();
        let killed = poll_fn(|cx| match info.poll_alert(cx) {
            Poll::Ready(Alert::Killed) => Poll::Ready(()),
            _ => Poll::Pending,
        });
        let flush = async {
            while !self.replies.is_empty() {
                let Ok(count) = poll_fn(|cx| self.poll_send(stream, cx)).await else {
                    return;
                };
                self.count_sent(count);
                self.note_sizes();
            }
            let _ = stream.shutdown().await;
        };
        tokio::select! {
            () = flush => {}
            () = killed => {}
        }
    }
}
