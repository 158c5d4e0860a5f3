//! Keyspace events as pub/sub messages, and which clients get them.
//!
//! Each node publishes the events of its own keys. A client that sees the cluster as one server gets the events of all nodes: this node
//! subscribes at the others for it, through its [relay](eagle_cluster::proxy::Relay). Such a client hears each event from the node where
//! it first happened, and never from one that replays the change. A client in a [namespace](eagle_cluster::Namespace) gets only the events
//! of that namespace's keys, without the prefix.

use super::message::Topic;
use super::{PublishGuard, Receipt};
use crate::session::ClientInfo;
use eagle_cluster::parted;
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};

/// Together, these patterns match the channels of all events. Each is a prefix and a `*`.
const EVENT_PATTERNS: [&str; 3] = ["__keyspace@*", "__keyevent@*", "__subkey*"];

/// Where an event comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum EventSource {
    /// It first happened at this node.
    Here,
    /// This node has replayed a change of its primary, of a file, or of a slot that moves here. The event may differ from the original:
    /// an expiry or an eviction arrives as DEL, and INCRBYFLOAT as SET.
    Replay,
    /// The relay has brought it from another node.
    Elsewhere,
}

impl EventSource {
    /// Whether a subscriber gets an event from this source that is published for the namespace with `prefix`. An empty prefix stands for
    /// the clients without a namespace.
    pub(super) fn reaches(self, client: &ClientInfo, prefix: &[u8]) -> bool {
        let scope = client.subscriptions.event_scope();
        scope.namespace.map_or(&b""[..], |own| own.prefix()) == prefix
            && match self {
                EventSource::Here => true,
                EventSource::Replay => !scope.of_all_nodes && !client.is_node(),
                EventSource::Elsewhere => scope.of_all_nodes,
            }
    }
}

/// The two kinds of channels that an event is published to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EventChannel {
    /// `__keyspace@0__:key`, with the event as the message.
    Keyspace,
    /// `__keyevent@0__:event`, with the key as the message.
    Keyevent,
}

impl EventChannel {
    pub const ALL: [EventChannel; 2] = [EventChannel::Keyspace, EventChannel::Keyevent];

    fn prefix(self) -> &'static str {
        match self {
            EventChannel::Keyspace => "__keyspace@",
            EventChannel::Keyevent => "__keyevent@",
        }
    }
}

/// Whether a subscription to `name` may bring messages of channels that begin with `prefix`.
fn may_bring(topic: Topic, name: &[u8], prefix: &[u8]) -> bool {
    match topic {
        Topic::Channel => name.starts_with(prefix),
        Topic::Pattern => {
            let is_plain = |byte: &&u8| !b"*?[\\".contains(*byte);
            let plain = &name[..name.iter().take_while(is_plain).count()];
            plain.starts_with(prefix) || prefix.starts_with(plain)
        }
        Topic::ShardChannel => false,
    }
}

/// The patterns that match all events that subscriptions to `names` may bring.
pub(crate) fn event_patterns(topic: Topic, names: &[&[u8]]) -> Vec<&'static str> {
    let is_meant = |pattern: &&str| {
        let prefix = pattern.trim_end_matches('*').as_bytes();
        names.iter().any(|name| may_bring(topic, name, prefix))
    };
    EVENT_PATTERNS.into_iter().filter(is_meant).collect()
}

/// A keyspace event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeyEvent<'e> {
    pub kind: EventChannel,
    /// The number of the database.
    pub db: &'e [u8],
    pub name: &'e [u8],
    pub key: &'e [u8],
}

impl<'e> KeyEvent<'e> {
    /// Parses the channel and payload of an event message.
    pub fn parse(channel: &'e [u8], payload: &'e [u8]) -> Option<KeyEvent<'e>> {
        let (kind, rest) = EventChannel::ALL.into_iter().find_map(|kind| {
            let rest = channel.strip_prefix(kind.prefix().as_bytes())?;
            Some((kind, rest))
        })?;
        const END: &[u8] = b"__:";
        let at = rest.windows(END.len()).position(|bytes| bytes == END)?;
        let (db, after) = (&rest[..at], &rest[at + END.len()..]);
        let (name, key) = match kind {
            EventChannel::Keyspace => (payload, after),
            EventChannel::Keyevent => (after, payload),
        };
        Some(KeyEvent {
            kind,
            db,
            name,
            key,
        })
    }

    /// The channel and the message, for clients that call the key `key`.
    fn message(&self, key: &'e [u8]) -> (Vec<u8>, &'e [u8]) {
        let (after, payload) = match self.kind {
            EventChannel::Keyspace => (key, self.name),
            EventChannel::Keyevent => (self.name, key),
        };
        let channel = [self.kind.prefix().as_bytes(), self.db, b"__:", after].concat();
        (channel, payload)
    }
}

impl PublishGuard<'_> {
    /// Publishes a keyspace event to the clients that its `source` reaches.
    pub(crate) fn publish_key_event(
        &self,
        event: &KeyEvent<'_>,
        source: EventSource,
        to: Receipt<'_>,
    ) {
        let hears = |client: &ClientInfo, prefix: &[u8]| source.reaches(client, prefix);
        let (channel, payload) = event.message(event.key);
        self.publish_among(&channel, payload, |client| hears(client, b""), to);
        if let Some((prefix, key)) = parted(event.key) {
            let (channel, payload) = event.message(key);
            let kept = [prefix, &channel].concat();
            self.publish_among(&kept, payload, |client| hears(client, prefix), to);
        }
    }
}

/// The clients that get events or invalidations from other nodes, by their ids.
#[derive(Default)]
pub struct RemoteListeners(Mutex<HashMap<u64, Weak<ClientInfo>>>);

impl RemoteListeners {
    pub fn add(&self, client: &Arc<ClientInfo>) {
        let mut clients = self.0.lock();
        clients
            .entry(client.id)
            .or_insert_with(|| Arc::downgrade(client));
    }

    /// Forgets the clients that have disconnected, or for which `hears` is false. Returns whether any are left.
    pub fn keep(&self, mut hears: impl FnMut(&ClientInfo) -> bool) -> bool {
        let mut clients = self.0.lock();
        clients.retain(|_, client| client.upgrade().is_some_and(|client| hears(&client)));
        !clients.is_empty()
    }

    /// The patterns that match all events that any of them has subscribed to.
    pub(crate) fn wanted_patterns(&self) -> Vec<&'static str> {
        let mut wanted: Vec<&str> = Vec::new();
        self.keep(|client| {
            let scope = client.subscriptions.event_scope();
            let topics = client.subscriptions.lock();
            let channels = topics.channels.iter().map(|name| scope.said(name));
            let patterns = topics.patterns.keys().map(|name| scope.said(name));
            let (channels, patterns): (Vec<&[u8]>, Vec<&[u8]>) =
                (channels.collect(), patterns.collect());
            let mut meant = event_patterns(Topic::Channel, &channels);
            meant.extend(event_patterns(Topic::Pattern, &patterns));
            wanted.extend(&meant);
            !meant.is_empty()
        });
        let is_wanted = |pattern: &&str| wanted.contains(pattern);
        EVENT_PATTERNS.into_iter().filter(is_wanted).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pubsub::Broker;
    use crate::session::EventScope;
    use eagle_cluster::Namespace;

    #[test]
    fn subscriptions_that_may_bring_events_are_known() {
        let [key, event, subkey] = EVENT_PATTERNS;
        let meant = |topic, name: &str| event_patterns(topic, &[name.as_bytes()]);
        assert_eq!(meant(Topic::Channel, "__keyspace@0__:a"), [key]);
        assert_eq!(meant(Topic::Channel, "*"), [""; 0]);
        for (pattern, due) in [
            ("*", &[key, event, subkey][..]),
            ("__key*__:*", &[key, event]),
            ("__keyevent@*__:expired", &[event]),
            ("__keyspace@0__:user:[ab]*", &[key]),
            ("_?keyspace*", &[key, event, subkey]),
            ("news.*", &[]),
            ("__keyspace", &[key]),
        ] {
            assert_eq!(meant(Topic::Pattern, pattern), due, "{pattern}");
        }
    }

    #[test]
    fn an_event_is_read_from_its_message() {
        for (channel, payload) in [("__keyspace@3__:a__:b", "set"), ("__keyevent@0__:del", "k")] {
            let (channel, payload) = (channel.as_bytes(), payload.as_bytes());
            let event = KeyEvent::parse(channel, payload).expect("it is one");
            assert_eq!(event.message(event.key), (channel.to_vec(), payload));
        }
        assert_eq!(KeyEvent::parse(b"__keyspace@0", b""), None);
        assert_eq!(KeyEvent::parse(b"news", b""), None);
    }

    /// No client may learn of keys outside its namespace, and only clients that asked for them get other nodes' events.
    #[test]
    fn each_client_hears_what_concerns_it() {
        let broker = Broker::default();
        let shop = Namespace::of("shop", b"web").expect("it is a name");
        let hearings = [(None, false), (None, true), (Some(shop), true)];
        let clients = [0, 1, 2].map(|id| {
            let client = ClientInfo::new(id, String::new(), String::new(), None, -1, 0);
            let (namespace, of_all_nodes) = hearings[id as usize];
            client.subscriptions.set_event_scope(EventScope {
                namespace,
                of_all_nodes,
            });
            let client = Arc::new(client);
            // The names that clients of a namespace use are kept with its prefix.
            let prefix = namespace.map_or(&b""[..], |namespace| namespace.prefix());
            broker.subscribe(&client, Topic::Pattern, &[prefix, b"__key*"].concat());
            client
        });
        let heard = |key: &[u8], source| {
            let event = KeyEvent {
                kind: EventChannel::Keyevent,
                db: b"0",
                name: b"set",
                key,
            };
            let mut heard = Vec::new();
            broker
                .lock()
                .publish_key_event(&event, source, &mut |client, message| {
                    let text = String::from_utf8_lossy(&message).into_owned();
                    let key = text.lines().last().unwrap_or_default().to_owned();
                    heard.push((client.id, key));
                });
            heard.sort();
            heard
        };
        let due = |all: &[(u64, &str)]| -> Vec<(u64, String)> {
            all.iter()
                .map(|(id, key)| (*id, (*key).to_owned()))
                .collect()
        };
        assert_eq!(heard(b"a", EventSource::Here), due(&[(0, "a"), (1, "a")]));
        assert_eq!(heard(b"a", EventSource::Elsewhere), due(&[(1, "a")]));
        let full = "{shop}:a";
        assert_eq!(
            heard(full.as_bytes(), EventSource::Elsewhere),
            due(&[(1, full), (2, "a")])
        );
        let hearers = RemoteListeners::default();
        clients.iter().for_each(|client| hearers.add(client));
        assert_eq!(hearers.wanted_patterns(), EVENT_PATTERNS[..2]);
        clients.iter().for_each(|client| broker.leave(client));
        assert_eq!(hearers.wanted_patterns(), [""; 0]);
    }
}
