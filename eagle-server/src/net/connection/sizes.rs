//! The memory of a connection, which is its read buffer and its unsent replies, and the limits on it.

use crate::command::Batch;
use crate::net::connection::state::{Connection, Event};
use crate::net::connection::stream::ClientStream;
use crate::net::workers::reactor::READ_BYTES;
use crate::session::{ClientKind, OUTPUT_BYTES_FREE, ReplyMode};
use bytes::BytesMut;
use eagle_base::clock::steady_ms;
use eagle_base::config::{Config, EvictionPolicy};
use std::hint::cold_path;
use std::sync::atomic::Ordering;

/// Client buffers count as large once they take 1/`MUCH_SHARE` of `maxmemory` in total.
const MUCH_SHARE: u64 = 32;

/// How many bytes of replies may wait for a client that has not logged in; as in Redis.
const OUTPUT_BYTES_BEFORE_LOGIN_MAX: usize = OUTPUT_BYTES_FREE;

/// How many bytes of requests are read from a client that has not logged in, while earlier ones cannot run. More than
/// the longest request it may send.
const QUERY_BYTES_BEFORE_LOGIN_MAX: usize = 256 * 1024;

impl Connection {
    /// With this many bytes of waiting requests, no more are read.
    pub(in crate::net) fn query_bytes_max(&self) -> usize {
        let limit = self.thread.with_config(query_buffer_limit);
        match self.session.authenticated {
            true => self.session.input_limit(limit),
            false => limit.min(QUERY_BYTES_BEFORE_LOGIN_MAX),
        }
    }

    /// Waits like [`Connection::wait`]. If `reads_on` is set, it also reads requests up to their limit, and so notices
    /// when the client disconnects.
    pub(in crate::net) async fn wait_on<S: ClientStream, T>(
        &mut self,
        stream: &mut S,
        reads_on: bool,
        other: impl Future<Output = T>,
    ) -> Event<T> {
        if !reads_on || self.input.len() >= self.query_bytes_max() {
            return self.wait(stream, None, other).await;
        }
        self.make_room(READ_BYTES);
        let mut input = std::mem::take(&mut self.input);
        let event = self.wait(stream, Some(&mut input), other).await;
        self.input = input;
        if matches!(event, Event::Read(_)) {
            self.note_sizes();
            self.count_memory();
        }
        event
    }

    /// Makes room for `needed` more bytes, at least for one read. Returns how many bytes fit.
    pub(in crate::net) fn make_room(&mut self, needed: usize) -> usize {
        make_room(&mut self.input, &mut self.input_size, needed)
    }

    pub(in crate::net) fn note_sizes(&self) {
        let info = &self.session.info;
        // The parsed part of a long request does not count as waiting.
        let waiting = self
            .input
            .len()
            .saturating_sub(self.requests.parsed_bytes());
        info.query_bytes.store(waiting, Ordering::Relaxed);
        let room = self.input_size.saturating_sub(waiting);
        info.query_room_bytes.store(room, Ordering::Relaxed);
        info.output_bytes
            .store(self.replies.len(), Ordering::Relaxed);
    }

    /// Releases a large read buffer that has not been needed for a while, or that would make a cache evict keys.
    pub(in crate::net) fn shrink_input(&mut self) {
        /// Smaller buffers are kept.
        const KEPT_BYTES_MAX: usize = 32 * 1024;
        const UNUSED_MS: u64 = 200;
        if self.input_size <= KEPT_BYTES_MAX {
            return;
        }
        let now_ms = steady_ms();
        if self.input.len() > self.input_size / 2 || self.used_at_ms == 0 {
            self.used_at_ms = now_ms;
        } else if self.input.is_empty() && now_ms.saturating_sub(self.used_at_ms) > UNUSED_MS {
            self.give_back_input();
            self.used_at_ms = 0;
        }
        if self.clients_take_much() && self.give_back_input() {
            self.used_at_ms = 0;
            self.count_memory();
        }
    }

    fn clients_take_much(&self) -> bool {
        let maxmemory = self.thread.with_config(|config| config.memory.maxmemory);
        maxmemory != 0
            && self.thread.node.clients.registry.counted_memory() > maxmemory / MUCH_SHARE
    }

    /// Whether further requests should wait until `unsent` bytes of replies are written, because more replies would make a cache evict
    /// keys.
    ///
    /// There are two exceptions. The requests do not wait if they take more memory than the replies, because the client may read nothing
    /// until it has sent them all. They also do not wait if clients have a memory limit, because that limit closes slow readers.
    #[inline(never)]
    pub(super) fn must_spare_replies(&self, unsent: usize) -> bool {
        let (info, node) = (&self.session.info, &self.thread.node);
        let is_short = self.thread.with_config(|config| {
            let (memory, limit) = (&config.memory, &config.clients.client_output_buffer_limit);
            memory.maxmemory != 0
                && memory.maxmemory_policy != EvictionPolicy::NoEviction
                && config.client_bytes_max() == Some(u64::MAX)
                && (limit.normal.hard_bytes_max, limit.normal.soft_bytes_max) == (0, 0)
                && node.clients.registry.counted_memory() + self.out.len() as u64
                    > memory.maxmemory / MUCH_SHARE
        });
        // With one of Redis's own eviction policies and `maxmemory-clients 0`, do not limit replies until the first key has been evicted.
        // Redis does not limit them either.
        let is_guarded = |config: &Config| node.clients.registry.guards_cache(config);
        is_short
            && (self.thread.with_config(is_guarded)
                || node.keyspace.density().is_on()
                || node.stats.workers.evicted_keys.value() > 0)
            && info.kind() == ClientKind::Normal
            && self.input.len() < unsent.min(self.query_bytes_max())
    }

    /// Releases the read buffer if it is empty. Returns whether it was.
    pub(in crate::net) fn give_back_input(&mut self) -> bool {
        let is_empty = self.input.is_empty();
        if is_empty {
            self.input = BytesMut::new();
            self.input_size = 0;
            self.note_sizes();
        }
        is_empty
    }

    /// Counts the connection's memory if that is limited.
    pub(in crate::net) fn count_memory(&self) {
        let node = &self.thread.node;
        if let Some(bytes_max) = self.thread.with_config(Config::client_bytes_max) {
            node.clients
                .registry
                .count_memory(&self.session.info, bytes_max);
        }
    }

    /// Adds the replies that are not queued for sending yet to the client's counted memory. This cannot wait until the replies are queued,
    /// because other connections must see that memory before they build their own replies.
    #[cold]
    pub(super) fn count_unsent(&self) {
        let bytes = self.out.len() + self.replies.len();
        (self.session.info.output_bytes).store(bytes, Ordering::Relaxed);
        self.count_memory();
    }

    /// Whether the unsent replies exceed `client-output-buffer-limit`, or the limit before login.
    pub(in crate::net) fn is_over_output_limit(&self) -> bool {
        let info = &self.session.info;
        if info.counted_bytes() == 0 {
            return false;
        }
        let node = &self.thread.node;
        if !self.session.authenticated && info.waiting_bytes() > OUTPUT_BYTES_BEFORE_LOGIN_MAX {
            node.clients.registry.end_unbuilt(info, self.replies.len());
            return true;
        }
        let limits = &node.config.load().clients.client_output_buffer_limit;
        node.clients.registry.enforce_output_limit(info, limits)
    }

    /// How many more bytes of replies the client may have unsent before it is closed. A longer reply need not be
    /// built.
    #[inline]
    pub(in crate::net) fn output_bytes_left(&self, batch: &Batch<'_>) -> usize {
        let info = &self.session.info;
        let bytes_max = match self.session.reply {
            _ if !self.session.authenticated => OUTPUT_BYTES_BEFORE_LOGIN_MAX,
            ReplyMode::On => {
                info.output_bytes_max(&batch.config.clients.client_output_buffer_limit)
            }
            // With CLIENT REPLY OFF or SKIP, the reply will not be queued.
            _ => usize::MAX,
        };
        bytes_max.saturating_sub(self.replies.len() + info.outbox.bytes())
    }

    /// Closes the client, whose reply was too long to be built.
    #[cold]
    pub(in crate::net) fn end_over_output_limit(&mut self) {
        let info = &self.session.info;
        let waiting = self.replies.len() + self.out.overflow_bytes().unwrap_or_default();
        self.thread.node.clients.registry.end_unbuilt(info, waiting);
        self.session.closing = true;
    }
}

/// [`Connection::make_room`] for a read buffer, and the record of its size.
#[inline]
pub(super) fn make_room(input: &mut BytesMut, size: &mut usize, needed: usize) -> usize {
    if input.capacity() - input.len() < needed.min(READ_BYTES / 2) {
        cold_path();
        input.reserve(needed.max(READ_BYTES));
        *size = input.capacity();
    }
    input.capacity() - input.len()
}

fn query_buffer_limit(config: &Config) -> usize {
    config.clients.client_query_buffer_limit as usize
}
