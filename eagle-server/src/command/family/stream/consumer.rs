//! Consumers: when they are made and count as seen, and how they and their pending entries are shown.

use super::effect::Group;
use crate::command::request::context::Context;
use eagle_base::config::special::EventClasses;
use eagle_core::store::{ConsumerRef, GroupRef, Pending, RELEASED, StoreError, StreamEdit};

/// One command of a consumer that asks its group for entries.
pub(super) struct Visit<'k, 'a> {
    group: Group<'k>,
    name: &'k [u8],
    now_ms: u64,
    /// The consumer is made, and counts as seen, also if it gets nothing.
    is_always_seen: bool,
    consumer: Option<ConsumerRef<'a>>,
    has_joined: bool,
    has_received: bool,
}

impl<'k, 'a> Visit<'k, 'a> {
    pub(super) fn new(cx: &Context<'_>, group: Group<'k>, name: &'k [u8]) -> Visit<'k, 'a> {
        Visit {
            group,
            name,
            now_ms: cx.now_ms,
            // A primary or a file names only consumers that it has.
            is_always_seen: cx.config.dialect().sees_consumer_without_entries
                || cx.origin().has_run_before(),
            consumer: None,
            has_joined: false,
            has_received: false,
        }
    }

    /// Notes that the consumer asks, if asking counts.
    pub(super) fn begin(
        &mut self,
        stream: &mut StreamEdit<'_, '_, 'a>,
        group: &GroupRef<'a>,
    ) -> Result<(), StoreError> {
        if self.is_always_seen {
            self.consumer(stream, group)?;
        }
        Ok(())
    }

    /// The consumer, marked as seen now. It is made if it is missing.
    pub(super) fn consumer(
        &mut self,
        stream: &mut StreamEdit<'_, '_, 'a>,
        group: &GroupRef<'a>,
    ) -> Result<ConsumerRef<'a>, StoreError> {
        if let Some(consumer) = self.consumer {
            return Ok(consumer);
        }
        let found = group.consumer(self.name);
        self.has_joined = found.is_none();
        let consumer = match found {
            Some(consumer) => stream
                .see_consumer(&consumer, self.now_ms)
                .map(|()| consumer),
            None => stream.create_consumer(group, self.name, self.now_ms),
        };
        Ok(*self.consumer.insert(consumer?))
    }

    /// The consumer, marked as active now: it gets an entry to acknowledge, and the caller replicates that.
    pub(super) fn receiver(
        &mut self,
        stream: &mut StreamEdit<'_, '_, 'a>,
        group: &GroupRef<'a>,
    ) -> Result<ConsumerRef<'a>, StoreError> {
        let consumer = self.consumer(stream, group)?;
        if !std::mem::replace(&mut self.has_received, true) {
            stream.note_active(&consumer, Some(self.now_ms))?;
        }
        Ok(consumer)
    }

    /// Tells of a new consumer. At replicas, a delivery makes it by itself.
    pub(super) fn end(self, cx: &mut Context<'_>) {
        if self.has_joined && !self.has_received {
            self.group.joined(cx.effects, self.name);
        }
        if self.has_joined && self.name != RELEASED {
            cx.notify(
                EventClasses::STREAM,
                "xgroup-createconsumer",
                self.group.key,
            );
        }
    }
}

/// Whether a pending entry may be claimed by one that asks for `min_idle` milliseconds since its last delivery.
pub(super) fn has_waited(pending: &Pending<'_>, min_idle: i64, now_ms: u64) -> bool {
    let idle = (now_ms as i64).wrapping_sub(pending.delivered_ms as i64);
    min_idle <= 0 || idle >= min_idle || pending.is_released()
}

/// A count of deliveries after another one. The highest count, which marks an entry that nobody can process, stays.
pub(super) fn one_more(deliveries: u64) -> u64 {
    deliveries.wrapping_add(u64::from(deliveries != i64::MAX as u64))
}

/// The consumers that clients see, by name.
pub(super) fn shown_consumers<'a>(group: &GroupRef<'a>) -> Vec<ConsumerRef<'a>> {
    let mut consumers = group.consumers();
    consumers.retain(|consumer| consumer.name() != RELEASED);
    consumers
}

/// The consumer and the time of delivery that clients see of a pending entry. One that was given back has neither.
pub(super) fn owner_and_time<'a>(pending: &Pending<'a>) -> (&'a [u8], u64) {
    match pending.is_released() {
        true => (&[], 0),
        false => (pending.consumer, pending.delivered_ms),
    }
}
