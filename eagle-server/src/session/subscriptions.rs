//! What one client is subscribed to.

use eagle_base::ordered::Ordered;
use eagle_cluster::Namespace;
use hashbrown::HashSet;
use parking_lot::{Mutex, MutexGuard};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

const RELAXED: Ordering = Ordering::Relaxed;

/// The channels and patterns of one client. Other threads may change them too: a shard channel's subscriptions end
/// when its slot moves away.
#[derive(Default)]
pub struct Topics {
    pub channels: HashSet<Box<[u8]>>,
    /// In the order in which they were subscribed to.
    pub patterns: Ordered<Box<[u8]>>,
    pub shard_channels: HashSet<Box<[u8]>>,
}

/// Which keyspace events a client hears, among those it has subscribed to.
#[derive(Clone, Copy, Default, Debug)]
pub struct EventScope {
    /// Only those about keys in there. The client calls these and its channels by the names that it knows.
    pub namespace: Option<Namespace>,
    /// Those of other nodes, too.
    pub of_all_nodes: bool,
}

impl EventScope {
    /// What the client calls the channel or pattern that is kept as `kept`.
    pub fn said<'k>(&self, kept: &'k [u8]) -> &'k [u8] {
        let said = self.namespace.and_then(|own| own.said(kept));
        said.unwrap_or(kept)
    }
}

/// [`Topics`] behind a lock, with counts that can be read without it.
#[derive(Default)]
pub struct Subscriptions {
    topics: Mutex<Topics>,
    channels: AtomicU32,
    patterns: AtomicU32,
    shard_channels: AtomicU32,
    event_scope: Mutex<EventScope>,
    /// The client counts as a pub/sub client; in RESP2 it may then run few commands.
    subscribed: AtomicBool,
}

impl Subscriptions {
    /// Locks the topics for a change. Call [`Subscriptions::count`] afterwards.
    pub fn lock(&self) -> MutexGuard<'_, Topics> {
        self.topics.lock()
    }

    /// Updates the counts from `topics`, which are this client's.
    pub fn count(&self, topics: &Topics) {
        self.channels.store(topics.channels.len() as u32, RELAXED);
        self.patterns.store(topics.patterns.len() as u32, RELAXED);
        let shard_channels = topics.shard_channels.len() as u32;
        self.shard_channels.store(shard_channels, RELAXED);
    }

    /// Which keyspace events the client hears.
    pub fn event_scope(&self) -> EventScope {
        *self.event_scope.lock()
    }

    pub fn set_event_scope(&self, scope: EventScope) {
        *self.event_scope.lock() = scope;
    }

    pub fn channels(&self) -> u32 {
        self.channels.load(RELAXED)
    }

    pub fn patterns(&self) -> u32 {
        self.patterns.load(RELAXED)
    }

    pub fn shard_channels(&self) -> u32 {
        self.shard_channels.load(RELAXED)
    }

    /// Whether the client is subscribed to anything.
    #[inline]
    pub fn any(&self) -> bool {
        self.subscribed.load(RELAXED)
    }

    /// Updates whether the client counts as a pub/sub client; it does not once its last topic is gone. Several
    /// threads may call this at once. The topics are locked, so the last caller has seen all changes.
    pub fn set_subscribed(&self) {
        let topics = self.topics.lock();
        let has_any = !topics.channels.is_empty()
            || !topics.patterns.is_empty()
            || !topics.shard_channels.is_empty();
        self.subscribed.store(has_any, RELAXED);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, Instant};

    /// A thread that looked before the last subscription ended must not mark the client as subscribed afterwards: a
    /// RESP2 client would be refused its commands.
    #[test]
    fn nobody_says_that_a_client_is_subscribed_while_its_topics_change() {
        let subscriptions = Subscriptions::default();
        std::thread::scope(|scope| {
            let mut topics = subscriptions.lock();
            topics.channels.insert(Box::from(&b"c"[..]));
            subscriptions.count(&topics);
            let saying = scope.spawn(|| subscriptions.set_subscribed());
            let until = Instant::now() + Duration::from_millis(20);
            while Instant::now() < until && !saying.is_finished() {
                std::thread::yield_now();
            }
            topics.channels.clear();
            subscriptions.count(&topics);
        });
        assert!(!subscriptions.any());
    }
}
