//! What is sent to one replica: the reply to PSYNC, a snapshot if needed, and the replication stream from there on.
//!
//! ```text
//!   transfer (snapshot) --+
//!   unsent (stream) ------+--> out --> socket
//!            |                           ^
//!            +--- while it is in step ---+
//! ```
//!
//! Once the replica is [in step](super::in_step), the stream goes to the socket directly, from any thread.
//!
//! After a snapshot that ends with a mark, the stream starts only when the replica has confirmed that it found the
//! mark.

use super::in_step::Direct;
use super::replicas::{Membership, Replica};
use super::transfer::{End, Transfer};
use super::unsent::Unsent;
use bytes::{Buf, BytesMut};
use eagle_base::clock::steady_s;
use eagle_core::store::RingReader;
use eagle_tls::Records;
use parking_lot::MutexGuard;
use socket2::Socket;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Context;

/// Bytes to prepare for the socket at once.
const OUT_BYTES: usize = 64 << 10;

/// What a replica gets first.
pub enum Start {
    /// The stream from its own position on (partial synchronisation).
    Partial { answer: String, reader: RingReader },
    /// A snapshot (full synchronisation).
    Full(Arc<Transfer>),
}

/// The data for one replica.
pub struct Feed {
    membership: Membership,
    transfer: Option<Arc<Transfer>>,
    /// The replica's socket, for sending the stream directly.
    socket: Option<Arc<Socket>>,
    /// Set if the replica speaks TLS.
    tls: Option<Arc<Records>>,
    out: BytesMut,
    /// The stream waits until the replica confirms that it has the snapshot.
    awaits_ack: bool,
    /// The stream position when the replica started to fall behind. Unsent bytes up to that position do not count
    /// against its output limit, even one record that is longer than the limit. Otherwise the replica would be
    /// disconnected, reconnect, and be disconnected again.
    spared_to: Option<u64>,
}

impl Feed {
    pub fn new(membership: Membership, start: Start) -> Feed {
        let mut feed = Feed {
            membership,
            transfer: None,
            socket: None,
            tls: None,
            out: BytesMut::new(),
            awaits_ack: false,
            spared_to: None,
        };
        match start {
            Start::Full(transfer) => feed.transfer = Some(transfer),
            Start::Partial { answer, reader } => {
                feed.out.extend_from_slice(answer.as_bytes());
                feed.unsent().open(reader);
                feed.membership.set_online(steady_s());
            }
        }
        feed
    }

    pub fn replica(&self) -> &Arc<Replica> {
        &self.membership.replica
    }

    /// Lets other threads send the stream by this descriptor of the replica's socket, while the replica is in step.
    pub fn lend(&mut self, socket: Socket) {
        self.socket = Some(Arc::new(socket));
    }

    /// Sets the TLS session, if any, that encrypts the bytes for the [lent](Self::lend) socket.
    pub fn encrypt_by(&mut self, tls: Option<Arc<Records>>) {
        self.tls = tls;
    }

    /// The bytes to send next.
    pub fn out(&self) -> &[u8] {
        &self.out
    }

    /// Removes `count` bytes that the socket has taken.
    pub fn advance(&mut self, count: usize) {
        self.out.advance(count);
        let more_wait = !self.out.is_empty();
        self.replica().note_taken(steady_s(), more_wait);
    }

    /// Prepares more bytes, if there are any; otherwise the task will be woken when there are. Returns the number of
    /// bytes sent directly to the socket. After an error, close the connection.
    pub fn fill(&mut self, cx: &mut Context<'_>) -> io::Result<usize> {
        if self.out.len() < OUT_BYTES {
            self.fill_from_transfer()?;
        }
        let sent = match self.is_streaming() {
            true => self.fill_from_stream(cx)?,
            false => 0,
        };
        let mut waiting = self.waiting_bytes() as usize;
        if waiting == 0 {
            self.spared_to = None;
        } else if self.is_streaming() {
            let head = self.unsent().head();
            if *self.spared_to.get_or_insert(head) == head {
                waiting = 0;
            }
        }
        let info = &self.replica().client;
        info.output_bytes.store(waiting, Ordering::Relaxed);
        Ok(sent)
    }

    /// Sends the stream directly if the replica is in step, or close enough to get in step. Otherwise buffers the next
    /// part. Returns the number of bytes sent.
    fn fill_from_stream(&mut self, cx: &mut Context<'_>) -> io::Result<usize> {
        let mut unsent = self.membership.replica.unsent.lock();
        let mut sent = 0;
        if unsent.is_in_step() {
            sent = unsent.send();
        } else if let Some(socket) = &self.socket
            && self.out.is_empty()
            && unsent.is_near()
        {
            sent = unsent.fall_in(Direct {
                socket: socket.clone(),
                tls: self.tls.clone(),
                task: cx.waker().clone(),
            });
        }
        if !unsent.is_in_step() {
            let taken = unsent.take(&mut self.out, OUT_BYTES);
            taken.map_err(io::Error::other)?;
            // All of the stream was sent. The next change wakes the task.
            if self.out.is_empty() && unsent.poll(cx.waker()) {
                // Something was added meanwhile.
                cx.waker().wake_by_ref();
            }
        }
        Ok(sent)
    }

    fn unsent(&self) -> MutexGuard<'_, Unsent> {
        self.replica().unsent.lock()
    }

    fn is_streaming(&self) -> bool {
        self.transfer.is_none() && (!self.awaits_ack || self.replica().has_acked())
    }

    fn fill_from_transfer(&mut self) -> io::Result<()> {
        let Some(transfer) = &self.transfer else {
            return Ok(());
        };
        transfer.take(&mut self.out, OUT_BYTES);
        if !self.out.is_empty() {
            self.replica().note_waiting(steady_s());
        }
        // The snapshot is complete once the socket has taken all of it.
        let Some(end) = transfer.ended().filter(|_| self.out.is_empty()) else {
            return Ok(());
        };
        let replica = self.membership.replica.clone();
        if end == End::Failed {
            return Err(io::Error::other("the snapshot could not be written"));
        }
        if replica.offer.snapshot_only {
            tracing::info!(
                "RDB transfer completed, rdb only replica ({}) is disconnected",
                replica.name()
            );
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        self.awaits_ack = end == End::Marked;
        self.transfer = None;
        self.membership.set_online(steady_s());
        tracing::info!("Synchronization with replica {} succeeded", replica.name());
        Ok(())
    }

    /// Bytes of the stream that the replica has not taken yet. Those of the snapshot do not count against its output
    /// limit: one value alone may be longer, and the snapshot thread waits for the replica anyway.
    fn waiting_bytes(&self) -> u64 {
        let prepared = match self.is_streaming() {
            true => self.out.len() as u64,
            false => 0,
        };
        self.unsent().bytes() + prepared
    }

    /// The offset up to which the socket has taken the stream.
    pub(crate) fn sent_offset(&self) -> u64 {
        let waiting = self.waiting_bytes();
        self.unsent().head().saturating_sub(waiting)
    }

    /// Whether data waits, so that the output limit must be checked often.
    pub fn is_pressed(&self) -> bool {
        !self.out.is_empty() || (self.unsent().is_open() && !self.is_streaming())
    }

    /// Call it once a second. Sends an empty line to a replica that waits for its snapshot, so that it does not time
    /// out.
    pub fn tick(&mut self) {
        let waits = self
            .transfer
            .as_ref()
            .is_some_and(|transfer| !transfer.has_begun() && transfer.bytes() == 0);
        if waits && self.out.is_empty() {
            self.out.extend_from_slice(b"\n");
        }
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        if let Some(transfer) = &self.transfer {
            transfer.abandon();
        }
    }
}
