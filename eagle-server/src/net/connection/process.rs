//! Runs the requests in a connection's read buffer, until it is empty or something must be waited for.

use crate::command::{self, Batch, Flow};
use crate::net::connection::requests::{ARGUMENTS_FEW, ARGUMENTS_INLINE, filled};
use crate::net::connection::state::{Connection, Progress};
use crate::net::workers::reactor::READ_BYTES;
use crate::session::{Loan, Taker};
use bytes::{Buf, BytesMut};
use eagle_core::resp::Step;
use socket2::Socket;
use std::hint::cold_path;
use zeroize::Zeroize;

/// With more unsent reply bytes than this, no more requests run until some are written.
const OUTPUT_BYTES_HIGH: usize = 16 * 1024 * 1024;
/// A lower limit for the unsent replies of a client. It replaces the usual limit while [the memory for replies is
/// short](Connection::must_spare_replies).
const SPARING_OUTPUT_BYTES_HIGH: usize = 64 * 1024;
/// The most requests that run before other connections of the thread get their turn.
const BATCH_MAX: usize = 4096;

impl Connection {
    /// Runs the requests in the read buffer. If there is a `socket`, a long reply may be sent to it at once.
    pub(in crate::net) fn process(&mut self, socket: Option<&Socket>) -> Progress {
        let thread = self.thread.clone();
        let guard = thread.node.keyspace.pin();
        self.process_in(&mut Batch::new(&thread, &guard), socket)
    }

    /// Like `process`, in a batch that is new or was just renewed.
    pub(in crate::net) fn process_in(
        &mut self,
        batch: &mut Batch<'_>,
        socket: Option<&Socket>,
    ) -> Progress {
        if self.session.closing {
            cold_path();
            return Progress::Closing;
        }
        if self.input.is_empty() {
            cold_path();
            return Progress::Drained { room: READ_BYTES };
        }
        if self.out.is_empty() {
            self.session.ticket.set(None);
            self.session.shown.clear();
        }
        self.note_sizes();
        let mut done = 0;
        let socket = socket.filter(|_| self.tls.is_none());
        let progress = self.process_requests(batch, &mut done, socket.is_some());
        batch.end_section();
        if let (Loan::Made(string, _), Some(socket), Progress::Drained { .. }) =
            (std::mem::take(&mut self.session.loan), socket, &progress)
        {
            self.send_lent(batch, string, socket);
        }
        if !matches!(progress, Progress::Drained { .. }) {
            cold_path();
            batch.end_passed_on();
        }
        // The buffer is about to change.
        self.requests.forget_ahead();
        batch.known.clear();
        if done == self.input.len() {
            // Starts again at the front of the buffer. To advance instead would use up its capacity.
            self.input.clear();
        } else {
            self.input.advance(done);
        }
        progress
    }

    /// Runs the requests in the read buffer. Sets `done` to the number of bytes that need not be kept.
    fn process_requests(
        &mut self,
        batch: &mut Batch<'_>,
        done: &mut usize,
        may_lend: bool,
    ) -> Progress {
        let mut count = 0;
        while count < BATCH_MAX {
            count += 1;
            batch.follow_config();
            // A client that was reported as killed must not run anything more.
            if self.session.info.is_killed() {
                cold_path();
                return Progress::Closing;
            }
            if self.is_output_full() {
                cold_path();
                self.count_unsent();
                return Progress::OutputFull;
            }
            let input = &self.input[*done..];
            let mut consumed = match self.requests.next(batch, &self.session, input) {
                Ok(Step::Command { consumed }) => consumed,
                Ok(Step::Blank { consumed }) => {
                    cold_path();
                    *done += consumed;
                    continue;
                }
                Ok(Step::Incomplete { need_hint }) => {
                    cold_path();
                    let limit = batch.config.clients.client_query_buffer_limit as usize;
                    if input.len() > self.session.input_limit(limit) {
                        return self.refuse_query();
                    }
                    return Progress::Drained { room: need_hint };
                }
                Err(error) => {
                    cold_path();
                    self.out.error(error.line());
                    self.session.closing = true;
                    return Progress::Closing;
                }
            };
            // Only a request that has arrived alone may lend its reply, so that no other reply or message has to be ordered with it.
            if may_lend && consumed == self.input.len() {
                self.session.loan = Loan::Allowed;
            }
            let authenticated = self.session.authenticated;
            let (flow, in_series) = self.run_request(batch, *done, consumed);
            // The rest of this round concerns the last request that has run.
            for _ in 0..in_series {
                *done += std::mem::replace(&mut consumed, self.requests.skip());
            }
            count += in_series;
            if let Flow::Paused(hold) = flow {
                cold_path();
                batch.counted = None;
                self.requests.put_back(consumed);
                return match batch.awaits_disk.take() {
                    true => Progress::OnDisk(hold),
                    false => Progress::Paused(hold),
                };
            }
            self.session.info.requests.add(1 + in_series as u64);
            if batch.counted.is_some() {
                cold_path();
                self.count_for_slot(batch, &flow, consumed);
            }
            *done = self.end_request(*done, consumed);
            if self.session.authenticated != authenticated {
                cold_path();
                // The parser's limits for the next requests depend on whether the client is authenticated.
                self.requests.forget_ahead();
            }
            if let Some(progress) = self.follow(flow) {
                return progress;
            }
            if *done == self.input.len() {
                return Progress::Drained { room: READ_BYTES };
            }
        }
        Progress::Yield
    }

    /// Whether replies must be written before more requests run.
    #[inline(always)]
    pub(super) fn is_output_full(&self) -> bool {
        let bytes = self.out.len() + self.replies.len();
        self.replies.is_full()
            || bytes > SPARING_OUTPUT_BYTES_HIGH
                && (bytes > OUTPUT_BYTES_HIGH || self.must_spare_replies(bytes))
    }

    /// Runs the present request, which has `bytes` from `start` on in the read buffer. Returns the flow of the last
    /// request that has run, and how many requests have run after the present one, as its series.
    #[inline(always)]
    fn run_request(&mut self, batch: &mut Batch<'_>, start: usize, bytes: usize) -> (Flow, usize) {
        let words = self.requests.argv(&self.input[start..]);
        // Initialising unused elements costs time too, so there are arrays of two sizes.
        let (mut few, mut some, many);
        let argv = if words.len() <= ARGUMENTS_FEW {
            few = [&[][..]; ARGUMENTS_FEW];
            filled(&mut few, words)
        } else if words.len() <= ARGUMENTS_INLINE {
            some = [&[][..]; ARGUMENTS_INLINE];
            filled(&mut some, words)
        } else {
            many = words.iter().collect::<Vec<&[u8]>>();
            &many
        };
        self.out.set_bytes_max(self.output_bytes_left(batch));
        self.session.handover.offer();
        batch.take_over_section(argv.last().copied().unwrap_or_default());
        let series = self.requests.series(&self.input[start..], bytes);
        let (session, out) = (&mut self.session, &mut self.out);
        let flow = command::run(batch, session, out, argv, series.as_ref());
        (flow, series.map_or(0, |series| series.ran()))
    }

    /// After a request has run, wipes its bytes or hands them over, if the command has asked for that. Returns where
    /// the next request begins.
    #[inline(always)]
    fn end_request(&mut self, start: usize, consumed: usize) -> usize {
        let end = start + consumed;
        if self.session.forget_redacted() {
            cold_path();
            self.input[start..end].zeroize();
        }
        let Some(taker) = self.session.handover.end() else {
            return end;
        };
        self.hand_over(end, consumed, taker);
        0
    }

    /// Acts on the `Flow` that a request has returned. `None` if the next request may run.
    #[inline(always)]
    fn follow(&mut self, flow: Flow) -> Option<Progress> {
        // For a deferred reply, the stream position is noted when the reply arrives, except for WAIT, which need not
        // wait for its own REPLCONF GETACK.
        if !matches!(flow, Flow::Later(_)) {
            self.note_written();
        }
        match flow {
            Flow::Done | Flow::Paused(_) => {}
            Flow::Later(reply) => return Some(Progress::Later(reply)),
            Flow::Blocked(blocked) => return Some(Progress::Blocked(blocked)),
            Flow::Replica(feed) => return Some(Progress::Replica(feed)),
            Flow::Forwarded(reply) => {
                cold_path();
                self.queue_replies();
                self.replies.push_pending(reply);
            }
        }
        if self.out.has_overflowed() {
            cold_path();
            self.end_over_output_limit();
        }
        if self.session.closing {
            cold_path();
            return Some(Progress::Closing);
        }
        None
    }

    /// Moves a request out of the read buffer and gives it to `taker`: the last `consumed` of the first `end` bytes.
    /// The bytes before it are dropped.
    #[cold]
    fn hand_over(&mut self, end: usize, consumed: usize, taker: Taker) {
        self.input.advance(end - consumed);
        let request = self.input.split_to(consumed).freeze();
        if self.input.is_empty() {
            cold_path();
            self.input = BytesMut::new();
            self.input_size = 0;
        }
        taker.give(self.requests.argv(&request).iter(), &request);
        self.requests.forget_ahead();
    }

    /// Adds a request that has run to the statistics of its slot.
    #[inline(never)]
    fn count_for_slot(&mut self, batch: &mut Batch<'_>, flow: &Flow, consumed: usize) {
        let usage = command::take_usage(batch, &self.session, consumed, self.out.len());
        let Some((slot, usage)) = usage else { return };
        match flow {
            Flow::Blocked(_) => self.session.awaited_slot = Some((slot, usage)),
            _ => self.thread.node.stats.slot_stats.add(slot, usage),
        }
    }

    #[cold]
    pub(super) fn refuse_query(&mut self) -> Progress {
        self.thread.stats.query_limit_disconnections.add(1);
        tracing::warn!(
            "Closing client that reached max query buffer length: id={} addr={}",
            self.session.info.id,
            self.session.info.addr
        );
        self.session.closing = true;
        Progress::Closing
    }
}
