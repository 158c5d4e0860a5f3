//! Serving a connection without its task, while it is [parked](super::parking).

use super::connection::{Connection, Progress, UnfinishedWork};
use super::reactor::{READ_BYTES, Room};
use crate::command::Batch;
use crate::config::Config;
use crate::tls::{RECORD_BYTES_MAX, Records, Wire};
use socket2::Socket;
use std::io::{self, Read};
use zeroize::Zeroize;

/// How often one connection is read before others get their turn.
const READS_MAX: usize = 4;

/// Replies up to this length are sent directly from `out`, and never exceed an output limit.
const REPLY_BYTES_MAX: usize = 16 * 1024;

impl Connection {
    /// Reads, runs what has arrived, and replies. Returns whether the connection is idle again; if not, its task goes
    /// on. `is_ended`: nothing more will come.
    #[inline]
    pub(super) fn serve_ready(
        &mut self,
        batch: &mut Batch<'_>,
        socket: &Socket,
        is_ended: bool,
        room: &Room,
    ) -> bool {
        for _ in 0..READS_MAX {
            let count = match self.read_now(socket, room) {
                Ok(count) if count > 0 => count,
                // Nothing to read after all.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return true,
                // The connection has ended, which the task will see too.
                Ok(_) | Err(_) => return false,
            };
            self.is_sent_by_reactor = false;
            self.collect_mail();
            batch.renew();
            let progress = self.process_in(batch);
            if std::mem::take(&mut self.has_wiped) {
                let mut bytes = room.take();
                bytes.as_mut_slice().zeroize();
                room.set(bytes);
            }
            match progress {
                Progress::Drained { room } if room <= READ_BYTES => {}
                Progress::Drained { .. } => return false,
                progress => {
                    // End the turn now, before other connections of the thread end theirs.
                    self.end_turn(&progress);
                    self.unfinished = Some(UnfinishedWork {
                        progress,
                        has_ended_turn: true,
                    });
                    return false;
                }
            }
            self.thread.end_turn();
            if !self.reply_now(socket) {
                return false;
            }
            self.shrink_input();
            if self.input_size == 0 {
                // The buffer was released for its size, not because the connection is idle.
                self.make_room(READ_BYTES);
                self.note_sizes();
            }
            // If the read returned less than it could, the socket is empty: `epoll` will report what comes next.
            let is_drained = match &self.tls {
                None => count < READ_BYTES,
                Some(records) => records.is_drained(),
            };
            if is_drained && !is_ended {
                return true;
            }
        }
        false
    }

    /// Reads what has arrived. Returns the number of bytes.
    #[inline]
    fn read_now(&mut self, mut socket: &Socket, room: &Room) -> io::Result<usize> {
        if let Some(records) = self.tls.clone() {
            return self.decrypt_now(socket, &records);
        }
        let mut bytes = room.take();
        let read = socket.read(&mut bytes);
        if let Ok(count) = read {
            self.make_room(READ_BYTES);
            self.input.extend_from_slice(&bytes[..count]);
            self.count_read(count);
        }
        room.set(bytes);
        read
    }

    /// The same for a TLS client. No decrypted bytes stay in `records`.
    #[inline(never)]
    fn decrypt_now(&mut self, mut socket: &Socket, records: &Records) -> io::Result<usize> {
        let append = |plain: &[u8]| {
            self.make_room(READ_BYTES);
            self.input.extend_from_slice(plain);
        };
        let count = records.read(|bytes| socket.read(bytes), RECORD_BYTES_MAX, append)?;
        self.count_read(count);
        Ok(count)
    }

    /// Leaves short replies in `out`, for the reactor to send them or for the disk, and sends long ones. Returns false if some of
    /// those are left or the client must be closed: then the task is needed.
    #[inline]
    fn reply_now(&mut self, socket: &Socket) -> bool {
        let info = &self.session.info;
        let is_short = self.replies.is_empty()
            && self.out.len() <= REPLY_BYTES_MAX
            && info.outbox.bytes() == 0
            && !info.is_killed();
        if !is_short || self.thread.with_config(Config::client_bytes_max).is_some() {
            return self.reply_long(socket);
        }
        if self.replies.wait_for_disk() && !self.out.is_empty() {
            self.held_for = self.replies.awaited_position();
        }
        self.is_sent_by_reactor = true;
        self.note_sizes();
        true
    }

    /// Leaves short messages for the client in `out`, for the reactor to send them, and sends long ones. Returns false if the task
    /// is needed.
    pub(super) fn serve_mail(&mut self, socket: &Socket) -> bool {
        if self.held_for != 0 {
            // They must not overtake the replies.
            return false;
        }
        let info = &self.session.info;
        let is_short = self.replies.is_empty()
            && self.out.len() + info.outbox.bytes() <= REPLY_BYTES_MAX
            && !self.replies.wait_for_disk();
        if !is_short || self.thread.with_config(Config::client_bytes_max).is_some() {
            return self.reply_long(socket);
        }
        for message in info.outbox.take() {
            self.out.raw(&message);
        }
        self.is_sent_by_reactor = true;
        self.note_sizes();
        true
    }

    /// What the reactor has to send now, if anything.
    #[inline]
    pub(super) fn reply(&self) -> Option<&[u8]> {
        let is_due = self.is_sent_by_reactor && self.held_for == 0 && !self.out.is_empty();
        is_due.then(|| self.out.as_bytes())
    }

    /// Drops as much of the [reply](Self::reply) as is sent, now that the socket has taken `count` bytes. Returns whether
    /// that was all.
    #[inline]
    pub(super) fn drop_sent(&mut self, count: usize) -> bool {
        let count = self.tls.as_ref().map_or(count, |tls| tls.note_sent(count));
        self.count_sent(count);
        self.out.consume(count);
        self.note_sizes();
        self.out.is_empty()
    }

    /// Whether replies that were held for the disk may be sent now.
    pub(super) fn release_held(&mut self) -> bool {
        let durable = &self.thread.node.append_log.durable;
        let is_released = !durable.is_awaited() || durable.has(self.held_for);
        if is_released {
            self.held_for = 0;
        }
        is_released
    }

    /// Does the same as `reply_now` when there are long replies, messages, or a limit on client memory.
    #[inline(never)]
    fn reply_long(&mut self, socket: &Socket) -> bool {
        self.collect_mail();
        self.replies.push(&mut self.out);
        self.note_sizes();
        if self.is_over_output_limit() {
            return false;
        }
        self.count_memory();
        if self.session.info.is_killed() {
            return false;
        }
        let waiting = self.replies.len();
        self.thread.send_stream();
        let records = self.tls.as_deref();
        self.replies.send_now(&mut Wire { socket, records });
        let count = waiting - self.replies.len();
        if count > 0 {
            self.count_sent(count);
        }
        self.note_sizes();
        self.count_memory();
        self.replies.is_empty()
    }

    /// Reads, runs and replies while a script blocks the thread. Returns whether there is more to do for the task.
    pub(super) fn serve_beside_script(&mut self, socket: &Socket) -> bool {
        let tls = self.tls.clone();
        let records = tls.as_deref();
        let mut socket = Wire { socket, records };
        let mut bytes = [0; READ_BYTES];
        while self.unfinished.is_none() && self.input.len() < self.query_bytes_max() {
            // The task will see that the connection has ended.
            let Ok(count @ 1..) = socket.read(&mut bytes) else {
                break;
            };
            self.input.extend_from_slice(&bytes[..count]);
            self.thread.stats.net_input_bytes.add(count as u64);
            self.session.info.bytes_in.add(count as u64);
            let progress = self.process();
            if std::mem::take(&mut self.has_wiped) {
                bytes.zeroize();
            }
            self.replies.push(&mut self.out);
            self.thread.send_stream();
            self.replies.send_now(&mut socket);
            if !matches!(progress, Progress::Drained { .. }) {
                self.unfinished = Some(UnfinishedWork {
                    progress,
                    has_ended_turn: false,
                });
            }
        }
        self.replies.send_arrived(&mut socket);
        self.unfinished.is_some()
            || !self.input.is_empty()
            || !self.replies.is_empty()
            || records.is_some_and(Records::has_unread)
    }
}
