//! Reads the sockets of several parked connections before the first of them is served.
//!
//! One system call then reads many sockets, where io_uring is allowed. The commands run one after the other, with no
//! system call in between that would displace them from the processor's caches. And the keys of clients without a
//! pipeline are prefetched together, as the keys of one pipeline are.

use crate::command::{self, Batch};
use crate::net::connection::idle::Detached;
use crate::net::workers::group::{Cause, Visit};
use crate::net::workers::reactor::{READ_BYTES_MAX, Reactor};
use crate::node::Thread;
use eagle_core::process::{MESSAGES_MAX, Receiver, receive};
use eagle_core::store::{Intent, PREFETCH_MAX};
use std::cell::RefCell;
use std::net::Shutdown;
use std::os::fd::{AsFd, AsRawFd};

/// What a reactor needs for receiving.
pub(in crate::net) struct Receiving(RefCell<Buffers>);

/// The lists are empty while connections are served. They are kept to reuse their memory.
#[derive(Default)]
struct Buffers {
    /// Reads several sockets at once, where the system allows it.
    receiver: Option<Receiver>,
    visits: Vec<Visit>,
    taken: Vec<Taken>,
    /// The bytes of one TLS client, while they are decrypted.
    records: Vec<u8>,
}

/// A connection whose socket is being read.
struct Taken {
    /// The index of its visit.
    visit: usize,
    connection: Box<Detached>,
    /// The length of its read buffer before the read, and the most bytes that the read adds.
    len: usize,
    room: usize,
}

impl Receiving {
    pub(in crate::net) fn new() -> Receiving {
        Receiving(RefCell::new(Buffers {
            receiver: Receiver::new().ok(),
            ..Buffers::default()
        }))
    }
}

impl Reactor {
    /// Reads the sockets of the next visits. A replica then waits for its stream. [`Reactor::prefetch_received`] must follow.
    pub(in crate::net) fn receive_ahead(&self) {
        let buffers = &mut *self.receiving.0.borrow_mut();
        let following = &self.thread.node.replication.following;
        self.group().take_next(MESSAGES_MAX, &mut buffers.visits);
        if buffers.visits.len() > 1 || following.is_replica() {
            buffers.take_connections();
            buffers.read();
            buffers.note_received(&self.thread);
            if !buffers.taken.is_empty() {
                following.catch_up();
            }
        }
    }

    /// Prefetches the keys of the requests that were received ahead, and queues their visits again. Returns the number of those visits.
    pub(in crate::net) fn prefetch_received(&self, batch: &mut Batch<'_>) -> usize {
        let buffers = &mut *self.receiving.0.borrow_mut();
        let count = buffers.visits.len();
        if count > 1 {
            for wave in buffers.taken.chunks_mut(PREFETCH_MAX) {
                prefetch(batch, wave);
            }
        }
        for taken in buffers.taken.drain(..) {
            buffers.visits[taken.visit].place.put(taken.connection);
        }
        self.group().put_next(&mut buffers.visits);
        count
    }
}

impl Buffers {
    /// Takes the connections at which bytes have arrived.
    fn take_connections(&mut self) {
        for (index, visit) in self.visits.iter().enumerate() {
            if visit.cause == Cause::Bytes
                && let Some(mut connection) = visit.place.try_take()
            {
                let room = connection.idle.make_room().min(READ_BYTES_MAX);
                self.taken.push(Taken {
                    visit: index,
                    len: connection.idle.input().len(),
                    room,
                    connection,
                });
            }
        }
    }

    /// Decrypts and counts the bytes that were read, and tells the visits whether they must read again.
    fn note_received(&mut self, thread: &Thread) {
        for taken in &mut self.taken {
            let idle = &mut taken.connection.idle;
            let received = idle.input().len().saturating_sub(taken.len);
            let is_open = idle.decrypt_from(taken.len, &mut self.records);
            let count = idle.input().len().saturating_sub(taken.len);
            // After a full read the socket may have more. After an empty one it may have ended.
            self.visits[taken.visit].cause = match is_open && count > 0 && received < taken.room {
                true => Cause::Received,
                false => Cause::Unknown,
            };
            if count > 0 {
                idle.count_read(thread, count);
            }
        }
    }

    /// Reads each socket once. A socket that fails is read again during its visit, and has ended then.
    fn read(&mut self) {
        let Some(receiver) = self.receiver.as_mut().filter(|_| self.taken.len() > 1) else {
            for Taken {
                connection, room, ..
            } in &mut self.taken
            {
                let _ = receive(
                    connection.socket.as_fd(),
                    connection.idle.input_mut(),
                    *room,
                );
            }
            return;
        };
        for Taken {
            connection, room, ..
        } in &mut self.taken
        {
            let input = std::mem::take(connection.idle.input_mut());
            receiver.add(connection.socket.as_raw_fd(), input, *room);
        }
        let received = receiver.receive().map(|inputs| {
            for (taken, input) in self.taken.iter_mut().zip(inputs) {
                *taken.connection.idle.input_mut() = input;
            }
        });
        if let Err(error) = received {
            tracing::warn!("Receiving by io_uring has failed: {error}");
            self.receiver = None;
            // It is not known what was received, so nothing that follows may run.
            for Taken { connection, .. } in &self.taken {
                connection.idle.info().kill();
                let _ = connection.socket.shutdown(Shutdown::Both);
            }
        }
    }
}

/// Prefetches the keys of the connections that have exactly one request. A pipeline prefetches its own keys.
fn prefetch(batch: &mut Batch<'_>, wave: &mut [Taken]) {
    let Some(db) = wave.first().map(|taken| taken.connection.idle.db()) else {
        return;
    };
    let mut requests = [None; PREFETCH_MAX];
    for (request, taken) in requests.iter_mut().zip(wave) {
        *request = taken.connection.idle.find_only_request(batch, db);
    }
    let mut requests = requests.into_iter().flatten().peekable();
    let Some((name, ..)) = requests.peek() else {
        return;
    };
    // Usually all of them are the same command.
    let intent = match command::changes_keys(name) {
        true => Intent::Change,
        false => Intent::Read,
    };
    let keys = requests.map(|(_, key, member)| (key, member));
    let keyspace = &batch.thread.node.keyspace;
    keyspace.prefetch_for(intent, batch.guard, db, keys, &mut batch.known);
    // Another thread may serve a connection, and change its buffer, before this thread visits it.
    batch.known.clear();
}
