//! A connection between two turns. It holds no thread-local state, so any thread can serve it next.

use crate::command::Batch;
use crate::net::accept::admitted::Admitted;
use crate::net::connection::replies::Replies;
use crate::net::connection::requests::{Named, Requests};
use crate::net::connection::sizes::make_room;
use crate::net::connection::state::{Connection, count_read};
use crate::net::workers::reactor::READ_BYTES;
use crate::node::Thread;
use crate::session::ClientInfo;
use bytes::BytesMut;
use eagle_base::clock::steady_ms;
use eagle_cluster::lossless::Confirmation;
use eagle_core::resp::{Protocol, Writer};
use eagle_tls::Records;
use socket2::Socket;
use std::rc::Rc;
use std::sync::Arc;

/// A [`Connection`] without its thread and its queue of replies. The fields mean the same as in `Connection`.
pub(in crate::net) struct Idle {
    session: Box<Admitted>,
    requests: Box<Requests>,
    input: BytesMut,
    input_size: usize,
    used_at_ms: u64,
    out: Writer,
    held_for: u64,
    tls: Option<Arc<Records>>,
    credit: u32,
}

/// An idle connection with its socket.
pub(in crate::net) struct Detached {
    /// Declared first, so that the client leaves the registries before its socket is closed.
    pub(in crate::net) idle: Idle,
    pub(in crate::net) socket: Socket,
}

impl Idle {
    /// A new connection.
    pub(in crate::net) fn new(session: Admitted, credit: u32) -> Idle {
        Idle {
            session: Box::new(session),
            requests: Box::new(Requests::new()),
            input: BytesMut::new(),
            input_size: 0,
            used_at_ms: 0,
            out: Writer::new(Protocol::Resp2),
            held_for: 0,
            tls: None,
            credit,
        }
    }

    /// Gives the connection to `thread`. `replies` is empty.
    #[inline]
    pub(in crate::net) fn attach(self, thread: Rc<Thread>, replies: Replies) -> Connection {
        Connection {
            thread,
            unfinished: None,
            requests: self.requests,
            input: self.input,
            input_size: self.input_size,
            used_at_ms: self.used_at_ms,
            session: self.session,
            out: self.out,
            replies,
            stall: None,
            held_for: self.held_for,
            tls: self.tls,
            credit: self.credit,
        }
    }

    pub(in crate::net) fn info(&self) -> &ClientInfo {
        &self.session.info
    }

    pub(in crate::net) fn db(&self) -> u8 {
        self.session.db
    }

    /// For a TLS client, replaces the bytes that a read has added to the first `len` of the read buffer by their plain text.
    /// `spare` is room for a copy. Returns false if the stream has ended, which the next read reports.
    #[inline]
    pub(in crate::net) fn decrypt_from(&mut self, len: usize, spare: &mut Vec<u8>) -> bool {
        let Some(records) = &self.tls else {
            return true;
        };
        spare.clear();
        spare.extend_from_slice(self.input.get(len..).unwrap_or_default());
        self.input.truncate(len);
        let is_open = records.decrypt(spare, |plain| self.input.extend_from_slice(plain));
        self.input_size = self.input_size.max(self.input.capacity());
        is_open
    }

    /// The read buffer.
    pub(in crate::net) fn input(&self) -> &[u8] {
        &self.input
    }

    /// The read buffer, to append to it.
    pub(in crate::net) fn input_mut(&mut self) -> &mut BytesMut {
        &mut self.input
    }

    /// Makes room in the read buffer for one read. Returns how many bytes fit.
    pub(in crate::net) fn make_room(&mut self) -> usize {
        // The requests found so far must be found again together with those that arrive.
        self.requests.forget_ahead();
        make_room(&mut self.input, &mut self.input_size, READ_BYTES)
    }

    pub(in crate::net) fn count_read(&self, thread: &Thread, bytes: usize) {
        count_read(thread, self.info(), bytes);
    }

    /// See [`Requests::find_only`]. `None` unless the key is stored under that name in `db`.
    pub(in crate::net) fn find_only_request(
        &mut self,
        batch: &Batch<'_>,
        db: u8,
    ) -> Option<Named<'_>> {
        if self.session.db != db || self.session.namespace().is_some() {
            return None;
        }
        self.requests.find_only(batch, &self.session, &self.input)
    }

    /// Whether replies wait to be sent.
    #[inline]
    pub(in crate::net) fn has_reply(&self) -> bool {
        !self.out.is_empty()
    }

    /// The position that the disk and the synchronous replicas must reach before the replies may be sent. `None` if they may be
    /// sent now.
    #[inline]
    pub(in crate::net) fn still_held_for(&mut self, thread: &Thread) -> Option<u64> {
        if self.held_for == 0 {
            return None;
        }
        let (ticket, durable) = (
            self.session.ticket.get(),
            &thread.node.files.append_log.durable,
        );
        let position = self.held_for - u64::from(ticket.is_some());
        let confirmation =
            ticket.map(|ticket| thread.lossless.confirm(ticket, position, steady_ms));
        let awaits_disk = durable.holds(position);
        if confirmation == Some(Confirmation::Void) || awaits_disk && durable.is_stuck() {
            self.out.clear();
            self.session.info.kill();
        } else if confirmation == Some(Confirmation::Pending) || awaits_disk {
            return Some(position);
        }
        self.held_for = 0;
        None
    }

    /// Calls `send` with the replies in their wire form: encrypted for a TLS client.
    #[inline]
    pub(in crate::net) fn with_reply<T>(&self, send: impl FnOnce(&[u8]) -> T) -> T {
        match &self.tls {
            None => send(self.out.as_bytes()),
            Some(records) => records.with_sealed(self.out.as_bytes(), send),
        }
    }

    /// Drops the sent replies after the socket has taken `count` of the [wire bytes](Self::with_reply). Returns the
    /// number of unencrypted reply bytes that were dropped.
    #[inline]
    pub(in crate::net) fn drop_sent(&mut self, count: usize) -> usize {
        let count = self.tls.as_ref().map_or(count, |tls| tls.note_sent(count));
        self.out.consume(count);
        count
    }
}

impl Detached {
    /// Closes the connection at shutdown. A TLS client gets the closing alert, if its socket takes it without blocking.
    pub(in crate::net) fn close(self) {
        if let Some(record) = self.idle.tls.as_deref().and_then(Records::close) {
            let _ = self.socket.send(&record);
        }
    }
}

impl Connection {
    /// Whether the connection has nothing that belongs to its thread.
    #[inline]
    pub(in crate::net) fn can_detach(&self) -> bool {
        self.unfinished.is_none() && self.replies.is_empty() && !self.session.is_tied_to_thread()
    }

    /// Detaches the connection from its thread; it must be [detachable](Self::can_detach). Also returns its empty queue
    /// of replies, which another connection can use.
    #[inline]
    pub(in crate::net) fn detach(self) -> (Idle, Replies) {
        debug_assert!(self.can_detach());
        let idle = Idle {
            session: self.session,
            requests: self.requests,
            input: self.input,
            input_size: self.input_size,
            used_at_ms: self.used_at_ms,
            out: self.out,
            held_for: self.held_for,
            tls: self.tls,
            credit: self.credit,
        };
        (idle, self.replies)
    }
}
