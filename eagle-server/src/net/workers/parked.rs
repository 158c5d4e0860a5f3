//! Serving a connection without its task, while it is parked or a script blocks its thread.

use crate::command::Batch;
use crate::command::blocking::Timeouts;
use crate::net::connection::state::{Connection, Progress, UnfinishedWork};
use crate::net::connection::task::CREDIT_MAX;
use crate::net::workers::group::{Cause, Place, Visit};
use crate::net::workers::reactor::{READ_BYTES, READ_BYTES_MAX};
use crate::session::Alert;
use eagle_core::process::receive;
use eagle_tls::{RECORD_BYTES_MAX, Records, Wire};
use socket2::Socket;
use std::hint::cold_path;
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use zeroize::Zeroize;

/// How often one connection is read before others get their turn.
const READS_MAX: usize = 4;

/// If a request waits for the disk and the read buffer holds more bytes than this, the connection gets a task, which
/// stops reading.
const WAITING_BYTES_MAX: usize = 256 * 1024;

/// Replies up to this length are sent directly from `out`, and never exceed an output limit.
const REPLY_BYTES_MAX: usize = 16 * 1024;

/// How a visit of a parked connection has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::net) enum Served {
    /// The connection waits for requests again. Short replies may be in `out`.
    Idle,
    /// A task must do the rest.
    Unfinished,
    /// Nothing more can be read.
    Ended,
}

impl Connection {
    /// Serves the connection according to the cause of the visit.
    #[inline]
    pub(in crate::net) fn serve_parked(
        &mut self,
        batch: &mut Batch<'_>,
        socket: &Socket,
        visit: &Visit,
        timeouts: &Arc<Timeouts>,
    ) -> Served {
        let served = match visit.cause {
            Cause::Bytes => self.serve_requests(batch, socket, false),
            Cause::Received => {
                self.credit = CREDIT_MAX.min(self.credit + 1);
                self.serve_input(batch, socket)
            }
            Cause::Alert => self.serve_alerts(batch, socket, &visit.place),
            Cause::Unknown => self.serve_all(batch, socket, &visit.place),
        };
        match served {
            Served::Idle if self.session.parked_wait.is_some() => {
                cold_path();
                self.serve_answer(socket, &visit.place)
            }
            Served::Unfinished if self.park_wait(timeouts) => {
                cold_path();
                // The visit has stopped before it could see the end of the stream, or read the last bytes.
                if visit.cause != Cause::Received {
                    let served = self.serve_requests(batch, socket, true);
                    if served != Served::Idle {
                        return served;
                    }
                }
                if !self.reply_now(socket) {
                    cold_path();
                    return Served::Unfinished;
                }
                self.serve_answer(socket, &visit.place)
            }
            served => served,
        }
    }

    /// If the last request in the read buffer has blocked, lets the client wait without a task. Returns whether it does.
    #[inline(never)]
    fn park_wait(&mut self, timeouts: &Arc<Timeouts>) -> bool {
        let Some(mut work) = self.unfinished.take_if(|_| self.input.is_empty()) else {
            return false;
        };
        if let Progress::Blocked(blocked) = work.progress {
            match blocked.park(timeouts) {
                Ok(wait) => {
                    self.session.parked_wait = Some(wait);
                    return true;
                }
                Err(blocked) => work.progress = Progress::Blocked(Box::new(blocked)),
            }
        }
        self.unfinished = Some(work);
        false
    }

    /// Replies the answer of a blocked client if it has come. Otherwise the answer will wake `place`.
    #[inline(never)]
    fn serve_answer(&mut self, socket: &Socket, place: &Arc<Place>) -> Served {
        let waker = Waker::from(place.clone());
        let wait = self.session.parked_wait.as_mut();
        let Some(Poll::Ready((answer, ticket))) = wait.map(|wait| wait.poll(&self.thread, &waker))
        else {
            return Served::Idle;
        };
        self.session.parked_wait = None;
        self.collect_mail();
        // Replies leave together, so the ticket of earlier ones that are still here counts.
        let earlier = self.session.ticket.get().filter(|_| !self.out.is_empty());
        self.session.ticket.set(earlier.or(ticket));
        let shows_data = !answer.reply.starts_with(b"-");
        if self.out.is_empty() {
            self.session.shown.clear();
        }
        self.session
            .shown
            .add(if shows_data { u64::MAX } else { 0 });
        self.note_answer(&answer);
        // The answer was built within the client's output limit.
        self.out.set_bytes_max(usize::MAX);
        self.out.raw(&answer.reply);
        if self.reply_now(socket) && !answer.closing {
            Served::Idle
        } else {
            Served::Unfinished
        }
    }

    /// Handles the client's alert, the requests that were received before the visit, and those that arrive.
    #[cold]
    fn serve_all(&mut self, batch: &mut Batch<'_>, socket: &Socket, place: &Arc<Place>) -> Served {
        let mut served = self.serve_alerts(batch, socket, place);
        if served == Served::Idle && !self.input.is_empty() && !self.has_stepped_aside() {
            served = self.serve_input(batch, socket);
        }
        match served {
            Served::Idle => self.serve_requests(batch, socket, true),
            other => other,
        }
    }

    /// Whether something may have to be sent or logged before a connection that has ended is closed.
    pub(in crate::net) fn has_last_words(&self) -> bool {
        !self.out.is_empty()
            || self.session.info.outbox.bytes() > 0
            || self.tls.is_some()
            || self.has_stepped_aside()
            || self.session.parked_wait.is_some()
    }

    /// Whether the first request in the read buffer has waited for the disk, and has not run yet.
    fn has_stepped_aside(&self) -> bool {
        self.session.disk_rounds.get() > 0 && !self.input.is_empty()
    }

    /// Handles the client's alert, and runs its requests if their pages are loaded. Several alerts may cause only one
    /// visit.
    #[inline(never)]
    fn serve_alerts(
        &mut self,
        batch: &mut Batch<'_>,
        socket: &Socket,
        place: &Arc<Place>,
    ) -> Served {
        match self.serve_alert(socket, place) {
            Served::Idle if self.has_stepped_aside() && !self.session.info.waits_for_disk() => {
                self.serve_input(batch, socket)
            }
            served => served,
        }
    }

    /// Handles the client's alert, if there is one. The next alert wakes `place` again.
    fn serve_alert(&mut self, socket: &Socket, place: &Arc<Place>) -> Served {
        let waker = Waker::from(place.clone());
        let cx = &mut Context::from_waker(&waker);
        let is_idle = match self.session.info.poll_alert(cx) {
            Poll::Ready(Alert::Killed) => false,
            Poll::Ready(Alert::Mail) => self.serve_mail(socket),
            Poll::Ready(Alert::Trim) => {
                // The read buffer is allocated again when bytes arrive.
                self.give_back_input();
                true
            }
            Poll::Ready(Alert::Pages) | Poll::Pending => true,
        };
        if is_idle {
            Served::Idle
        } else {
            Served::Unfinished
        }
    }

    /// Reads, runs what has arrived, and replies. `may_have_ended`: the group will not report the end of the stream.
    #[inline]
    fn serve_requests(
        &mut self,
        batch: &mut Batch<'_>,
        socket: &Socket,
        may_have_ended: bool,
    ) -> Served {
        for _ in 0..READS_MAX {
            let is_short = match self.read_now(socket) {
                Ok((count, room)) if count > 0 => count < room,
                // Nothing to read after all.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Served::Idle,
                Ok(_) | Err(_) => return Served::Ended,
            };
            batch.await_stream();
            if self.serve_input(batch, socket) != Served::Idle {
                return Served::Unfinished;
            }
            // If the read returned less than it could, the socket is empty: `epoll` will report what comes next.
            let is_drained = match &self.tls {
                None => is_short,
                Some(records) => records.is_drained(),
            };
            if is_drained && !may_have_ended {
                self.credit = CREDIT_MAX.min(self.credit + 1);
                return Served::Idle;
            }
        }
        Served::Unfinished
    }

    /// Runs the requests in the read buffer, and replies.
    #[inline(always)]
    fn serve_input(&mut self, batch: &mut Batch<'_>, socket: &Socket) -> Served {
        if self.session.parked_wait.is_some() {
            cold_path();
            // The requests must wait, and only a task can stop reading.
            return Served::Unfinished;
        }
        self.collect_mail();
        batch.renew();
        let progress = self.process_in(batch, Some(socket));
        match progress {
            Progress::Drained { room } if room <= READ_BYTES => {}
            Progress::OnDisk(_) if self.input.len() <= WAITING_BYTES_MAX => {}
            Progress::Drained { .. } => return Served::Unfinished,
            progress => {
                cold_path();
                // End the turn now, before other connections of the thread end theirs.
                self.end_turn(&progress);
                self.unfinished = Some(UnfinishedWork {
                    progress,
                    has_ended_turn: true,
                });
                return Served::Unfinished;
            }
        }
        self.thread.end_turn();
        if !self.reply_now(socket) {
            cold_path();
            return Served::Unfinished;
        }
        self.shrink_input();
        if self.input_size == 0 {
            cold_path();
            // The buffer was released for its size, not because the connection is idle.
            self.make_room(READ_BYTES);
            self.note_sizes();
        }
        Served::Idle
    }

    /// Reads what has arrived. Returns the number of bytes, and the most that there was room for.
    #[inline]
    fn read_now(&mut self, socket: &Socket) -> io::Result<(usize, usize)> {
        self.requests.forget_ahead();
        if let Some(records) = self.tls.clone() {
            return Ok((self.decrypt_now(socket, &records)?, RECORD_BYTES_MAX));
        }
        let room = self.make_room(READ_BYTES).min(READ_BYTES_MAX);
        let count = receive(socket.as_fd(), &mut self.input, room)?;
        self.count_read(count);
        Ok((count, room))
    }

    /// Like `read_now`, for a TLS client. No decrypted bytes stay in `records`.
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

    /// Leaves short replies in `out`, where they wait for the reactor or the disk, and sends long ones. Returns false
    /// if the task is needed: long replies remain unsent, or the client must be closed.
    #[inline]
    fn reply_now(&mut self, socket: &Socket) -> bool {
        let info = &self.session.info;
        let is_short = self.replies.is_empty()
            && self.out.len() <= REPLY_BYTES_MAX
            && info.outbox.bytes() == 0
            && !info.is_killed();
        if !is_short {
            cold_path();
            return self.reply_long(socket);
        }
        if self.session.ticket.get().is_some() && !self.out.is_empty() {
            // One more than the position, which may be 0: the reply also waits for a lease.
            self.held_for = self.shown_position().saturating_add(1);
        } else if self.replies.wait_for_disk() && !self.out.is_empty() {
            let (position, log) = (self.shown_position(), &self.thread.node.files.append_log);
            self.held_for = if log.durable.has(position) {
                0
            } else {
                position
            };
        }
        self.note_sizes();
        self.count_memory();
        !self.session.info.is_killed()
    }

    /// Leaves short messages for the client in `out`, for the reactor to send them, and sends long ones. Returns false if the task
    /// is needed.
    fn serve_mail(&mut self, socket: &Socket) -> bool {
        if self.held_for != 0 {
            // Messages must not overtake the held replies.
            return false;
        }
        let info = &self.session.info;
        let is_short = self.replies.is_empty()
            && self.out.len() + info.outbox.bytes() <= REPLY_BYTES_MAX
            && !self.replies.wait_for_disk();
        if !is_short {
            cold_path();
            return self.reply_long(socket);
        }
        info.outbox.move_to(&mut self.out);
        self.note_sizes();
        self.count_memory();
        !self.session.info.is_killed()
    }

    /// Does the same as `reply_now` when there are long replies or messages.
    #[inline(never)]
    fn reply_long(&mut self, socket: &Socket) -> bool {
        let has_replies = !self.out.is_empty();
        self.collect_mail();
        self.queue_replies();
        self.note_sizes();
        if self.is_over_output_limit() {
            return false;
        }
        // Messages count as memory only if the socket refuses them.
        if has_replies {
            self.count_memory();
        }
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
    pub(in crate::net) fn serve_beside_script(&mut self, socket: &Socket) -> bool {
        let tls = self.tls.clone();
        let records = tls.as_deref();
        let mut socket = Wire { socket, records };
        let mut bytes = [0; READ_BYTES];
        // Requests may have been received before the script began, together with its own.
        let mut has_unseen = !self.input.is_empty();
        while self.unfinished.is_none() && self.input.len() < self.query_bytes_max() {
            // The task will see that the connection has ended.
            let count = socket.read(&mut bytes).unwrap_or(0);
            if !std::mem::take(&mut has_unseen) && count == 0 {
                break;
            }
            self.input.extend_from_slice(&bytes[..count]);
            // The request may hold a password.
            bytes[..count].zeroize();
            self.thread.stats.net_input_bytes.add(count as u64);
            self.session.info.bytes_in.add(count as u64);
            let progress = self.process(None);
            self.queue_replies();
            self.thread.send_stream();
            self.replies.send_now(&mut socket);
            if !matches!(progress, Progress::Drained { .. }) {
                self.unfinished = Some(UnfinishedWork {
                    progress,
                    has_ended_turn: false,
                });
            }
        }
        // The connection may have had unsent replies when it was parked.
        self.queue_replies();
        self.thread.send_stream();
        self.replies.send_arrived(&mut socket);
        self.unfinished.is_some()
            || !self.input.is_empty()
            || !self.replies.is_empty()
            || records.is_some_and(Records::has_unread)
    }
}
