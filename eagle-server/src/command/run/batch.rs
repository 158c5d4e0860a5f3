//! A batch: the requests that run between two waits for the socket, and what they share.

use crate::command::request::context::reply_error;
use crate::command::request::effect::Effects;
use crate::command::request::errors::{self, CommandError};
use crate::command::request::event::Events;
use crate::command::request::permission;
use crate::command::request::spec::Traits;
use crate::command::request::table::Entry;
use crate::node::Thread;
use crate::session::{ReadyKey, Session};
use eagle_base::clock::{Moment, steady_ms, unix_ms};
use eagle_base::config::Snapshot;
use eagle_base::propagation::Stream;
use eagle_core::resp::Writer;
use eagle_core::store::{Guard, HashedKeys, Section};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// How long connections may pass a section on: other threads may be waiting for the slot.
const PASSED_ON_NS_MAX: u64 = 200_000;

/// The requests share one pin of the reclamation epoch, one reading of the clock and one view of the configuration.
pub struct Batch<'a> {
    pub thread: &'a Rc<Thread>,
    pub guard: &'a Guard,
    pub config: Snapshot,
    /// The version of the configuration, read before `config` was.
    pub(super) config_version: u64,
    pub now_ms: u64,
    /// The time for durations, such as a client's idle time.
    pub(in crate::command) steady_ms: u64,
    /// When the previous command ended.
    pub clock: Moment,
    /// The prefetched keys of the requests.
    pub known: HashedKeys,
    /// Keys from which blocked clients may be served once the command has ended.
    pub(in crate::command) ready: Vec<ReadyKey>,
    /// The section of the last request. It is kept as the next request uses the same slot.
    pub(in crate::command) section: Option<Box<Section<'a>>>,
    /// Whether the batch runs the requests of several connections, one connection after the other.
    pub has_several: bool,
    /// The section of the last connection, for the next one if it begins with the same slot.
    passed_on: Option<Box<Section<'a>>>,
    /// When the current section was first passed on to another connection.
    passed_since: Option<Moment>,
    /// Set if the request that has just run counts for a slot. Its connection takes it.
    pub counted: Option<Counted>,
    /// Set if the request that was just put off waits for pages of the pool. Its connection takes it.
    pub awaits_disk: Cell<bool>,
    /// How long the requests have spent freeing pages of the pool.
    pub(in crate::command) made_room_for: Cell<Duration>,
    /// The effects, stream and events of a request. Emptied for each request, and kept here to reuse the memory.
    pub(super) effects: Effects,
    pub(in crate::command) stream: Stream,
    pub(super) events: Events,
}

/// A request that is being counted for CLUSTER SLOT-STATS.
#[derive(Clone, Copy, Debug)]
pub struct Counted {
    pub slot: u16,
    /// When the command before it ended.
    pub since: Moment,
    /// The length of the output at that time.
    pub out_bytes: usize,
}

impl Counted {
    /// In place of a slot: the request is a script without keys, whose slot is known only after it has run.
    pub(crate) const SLOT_OF_SCRIPT: u16 = u16::MAX;
}

impl<'a> Batch<'a> {
    pub fn new(thread: &'a Rc<Thread>, guard: &'a Guard) -> Batch<'a> {
        thread.forget_asked();
        Batch {
            thread,
            guard,
            config_version: thread.node.config.shared().version(),
            config: thread.config(),
            now_ms: unix_ms(),
            steady_ms: steady_ms(),
            clock: Moment::now(),
            known: HashedKeys::default(),
            ready: Vec::new(),
            section: None,
            has_several: false,
            passed_on: None,
            passed_since: None,
            counted: None,
            awaits_disk: Cell::new(false),
            made_room_for: Cell::default(),
            effects: Effects::default(),
            stream: Stream::default(),
            events: Events::default(),
        }
    }

    /// Takes over a changed configuration: once CONFIG SET has replied, the change must also apply to the rest of other
    /// clients' pipelines.
    #[inline]
    pub fn follow_config(&mut self) {
        let version = self.thread.node.config.shared().version();
        if version != self.config_version {
            self.take_config(version);
        }
    }

    #[cold]
    fn take_config(&mut self, version: u64) {
        (self.config_version, self.config) = (version, self.thread.config());
    }

    /// Reloads the batch's settings and time. Call it after a request that may have changed the configuration or taken long.
    #[inline(never)]
    pub(in crate::command) fn catch_up(&mut self) {
        self.follow_config();
        (self.now_ms, self.steady_ms) = (unix_ms(), steady_ms());
    }

    /// Ends the section, so that others can use the slot before the next request.
    #[inline]
    pub fn end_section(&mut self) {
        if self.section.is_some() {
            self.section = None;
        }
    }

    /// Ends the section, or passes it on to the next connection: if many clients write to one key, a thread takes the
    /// lock once for all its clients. Contending for the lock after every packet would cost more than the requests do.
    pub(in crate::command) fn pass_section_on(&mut self) {
        let section = self.section.take();
        let since = *self.passed_since.get_or_insert(self.clock);
        if self.has_several && self.clock.nanos_since(since) < PASSED_ON_NS_MAX {
            self.passed_on = section.filter(|section| !section.is_for_reads());
        } else {
            self.passed_since = None;
        }
    }

    /// Call before the first request of another connection; `word` is its last word. Continues the passed-on section if
    /// the request uses its slot, and ends the section otherwise.
    #[inline]
    pub fn take_over_section(&mut self, word: &[u8]) {
        if self.passed_on.is_some() {
            self.take_over(word);
        }
    }

    #[inline(never)]
    fn take_over(&mut self, word: &[u8]) {
        let slot = self.known.first_slot(word);
        self.section = self
            .passed_on
            .take()
            .filter(|section| slot.is_some_and(|slot| section.covers(&[slot])));
        if self.section.is_none() {
            self.passed_since = None;
        }
    }

    /// Ends the section that was passed on.
    #[inline]
    pub fn end_passed_on(&mut self) {
        if self.passed_on.is_some() {
            self.passed_on = None;
            self.passed_since = None;
        }
    }

    /// On a replica, waits until the stream received so far is applied. Call it after reading a client's socket, and not before: a
    /// request may arrive during the wait.
    #[inline]
    pub(crate) fn await_stream(&mut self) {
        let following = &self.thread.node.replication.following;
        if following.is_replica() {
            // The thread that applies the stream may need the slot that this batch still has locked.
            self.end_passed_on();
            following.catch_up();
        }
    }

    /// Reads the clock again if keys of `db` may expire: the batch may have begun long before a request got its locks.
    /// A read of a single key does not need this: it can be ordered before the key's expiry.
    #[inline]
    pub(in crate::command) fn look_at_clock(&mut self, db: u8) {
        if self.thread.node.keyspace.may_expire(db) {
            self.now_ms = unix_ms();
        }
    }

    /// Continues with the requests of another connection, like a new batch.
    #[inline]
    pub fn renew(&mut self) {
        self.thread.forget_asked();
        self.follow_config();
        (self.now_ms, self.steady_ms) = (unix_ms(), steady_ms());
        self.clock = Moment::now();
    }
}

/// Replies why a request does not run. If it was to be part of a transaction, that is aborted.
pub(in crate::command) fn refuse(
    batch: &Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    entry: Option<&'static Entry>,
    error: &CommandError,
) {
    let node = &batch.thread.node;
    let error = permission::told(node, session, &batch.config, entry, error);
    if let Some(entry) = entry {
        batch.thread.stats.commands[entry.id].rejected.add(1);
        if entry.is(Traits::RUNS_QUEUE) {
            session.discard(&node.clients.watch, node.keyspace.watchers());
            reply_error(batch.thread, out, &errors::exec_aborted(error));
            return;
        }
    }
    if let Some(multi) = &mut session.multi {
        multi.aborted = true;
    }
    reply_error(batch.thread, out, error);
}
