//! Client-side caching (CLIENT TRACKING): remembers which clients may cache which keys, and sends them invalidations.
//!
//! ```text
//!   default mode     a client reads a key    -> the key is remembered for that client
//!                    the key changes         -> the client is told once, and the key forgotten
//!   broadcast mode   a key changes           -> every client with a matching prefix is told
//! ```
//!
//! In broadcast mode, all that a connection changes in one turn (the requests it sent at once) goes into one message,
//! as in Redis, which sends one per turn of its event loop: see [`TurnChanges`].
//!
//! Reads take no lock. Two rules ensure that no change is missed:
//!
//! 1. A reader is remembered before it reads.
//! 2. A writer looks up the readers after its change is visible.
//!
//! So any client that read the old value was remembered before the writer looked. A client may be told of a change
//! that it has already seen; that costs one needless read.
//!
//! `tracking-table-max-keys` bounds the number of remembered keys. Above it, some are forgotten, and their clients
//! told as if they had changed.

mod prefixes;
mod table;
mod turn_changes;

pub use prefixes::PrefixList;
pub use turn_changes::{Maker, TurnChanges};

use crate::session::{CachingFlags, ClientInfo, Registry};
use bytes::Bytes;
use eagle_acl::may_read_key;
use eagle_core::resp::{Protocol, Writer};
use parking_lot::Mutex;
use prefixes::Prefixes;
use smallvec::SmallVec;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use table::Table;

/// The channel that sends invalidations to RESP2 clients.
const CHANNEL: &str = "__redis__:invalidate";

/// Keys forgotten in one go when too many are remembered: this many, or one part in [`EXCESS_SHARE`] of the excess if that is more.
/// A fixed number would not keep up with commands that read more keys.
const FORGET_MIN: u64 = 100;
const EXCESS_SHARE: u64 = 16;

/// All clients that track keys, and the keys they may cache.
#[derive(Default)]
pub struct Tracking {
    /// Clients with tracking on.
    clients: AtomicUsize,
    /// Held while `clients` changes. Changes are recorded key by key as long as there is such a client.
    pub switching: Mutex<()>,
    table: Table,
    prefixes: Prefixes,
}

/// The client that changed keys, and its tracking options at that time.
#[derive(Clone, Copy, Debug)]
pub struct Author {
    pub id: u64,
    pub flags: CachingFlags,
}

impl Author {
    /// The client with its present options.
    pub fn now(client: &ClientInfo) -> Author {
        Author {
            id: client.id,
            flags: client.caching.flags(),
        }
    }
}

/// How to send messages to clients.
pub struct Delivery<'a> {
    pub clients: &'a Registry,
    /// Sends one message.
    pub send: &'a dyn Fn(Addressee<'_>, Bytes),
}

/// The client a message is for.
#[derive(Clone, Copy)]
pub struct Addressee<'a> {
    /// The client that tracks the key.
    pub tracker: &'a ClientInfo,
    /// The client that gets the message: the same one, or the one it redirects to.
    pub target: &'a ClientInfo,
}

/// What clients must drop from their caches.
#[derive(Clone, Copy)]
enum Stale<'a> {
    Keys(&'a [&'a [u8]]),
    Everything,
}

impl Tracking {
    /// Whether anything is tracked. Cheap.
    #[inline]
    pub fn any(&self) -> bool {
        // Keys read by clients that have turned tracking off are still remembered, and must be forgotten when they
        // change.
        self.clients.load(Ordering::SeqCst) != 0 || self.table.items() > 0
    }

    /// Clients with tracking on.
    pub fn clients(&self) -> usize {
        self.clients.load(Ordering::Relaxed)
    }

    /// Number of keys remembered.
    pub fn keys(&self) -> usize {
        self.table.keys()
    }

    /// Number of pairs of a remembered key and a client.
    pub fn items(&self) -> usize {
        self.table.items()
    }

    /// Number of prefixes in broadcast mode.
    pub fn prefixes(&self) -> usize {
        self.prefixes.len()
    }

    /// Turns tracking on for `client`, or changes its options; returns whether it was off.
    pub fn enable(
        &self,
        client: &Arc<ClientInfo>,
        flags: CachingFlags,
        redirect: u64,
        prefixes: &[&[u8]],
    ) -> bool {
        let caching = &client.caching;
        let was_off = !caching.flags().has(CachingFlags::ON);
        if was_off {
            self.clients.fetch_add(1, Ordering::SeqCst);
        }
        caching.set_redirect(redirect);
        caching.set_flags(flags.with(CachingFlags::ON));
        if flags.has(CachingFlags::BCAST) {
            let all: &[&[u8]] = &[b""];
            let prefixes = if prefixes.is_empty() { all } else { prefixes };
            let joined = self.prefixes.add(prefixes, client);
            let joined = joined.into_iter().map(Box::from);
            caching.prefixes().extend(joined);
        }
        was_off
    }

    /// Turns tracking off for `client`; returns whether it was on. The keys it read stay remembered until they
    /// change.
    pub fn disable(&self, client: &ClientInfo) -> bool {
        let caching = &client.caching;
        let prefixes = std::mem::take(&mut *caching.prefixes());
        if !prefixes.is_empty() {
            self.prefixes.remove(&prefixes, client.id);
        }
        let was_on = caching.flags().has(CachingFlags::ON);
        caching.set_flags(CachingFlags::default());
        caching.cover_all_nodes(false);
        if was_on {
            self.clients.fetch_sub(1, Ordering::SeqCst);
        }
        was_on
    }

    /// Remembers that `client` is about to read `key`.
    pub fn remember(&self, client: &ClientInfo, key: &[u8]) {
        self.table.add(key, client.id);
    }

    /// Whether `client` has not been told of a change of `key` since it was remembered.
    pub fn is_remembered(&self, client: &ClientInfo, key: &[u8]) -> bool {
        self.table.has(key, client.id)
    }

    /// Tells a client of changes that it may have been told of before.
    pub fn tell_again(&self, client: &ClientInfo, keys: &[&[u8]], to: &Delivery<'_>) {
        if client.caching.flags().has(CachingFlags::ON) {
            tell(client, Stale::Keys(keys), to);
        }
    }

    /// The present prefixes of broadcast mode.
    pub fn prefixes_now(&self) -> PrefixList {
        self.prefixes.now()
    }

    /// Sends the changes of one turn to the clients in broadcast mode.
    pub fn broadcast(&self, changes: &TurnChanges, to: &Delivery<'_>) {
        for (prefix, keys) in changes.by_prefix() {
            let all: Vec<&[u8]> = keys.keys().map(|key| &**key).collect();
            let mut messages = Messages::default();
            for client in prefix.listeners().values() {
                if !client.caching.flags().has(CachingFlags::NOLOOP) {
                    tell_with(&mut messages, client, Stale::Keys(&all), to);
                    continue;
                }
                let others = keys.iter().filter(|(_, by)| **by != Some(client.id));
                let others: Vec<&[u8]> = others.map(|(key, _)| &**key).collect();
                if !others.is_empty() {
                    tell(client, Stale::Keys(&others), to);
                }
            }
        }
    }

    /// Sends invalidations for `keys` to the clients that read them. `by` is the client that changed them.
    pub fn tell_readers<'k>(
        &self,
        keys: impl Iterator<Item = &'k [u8]>,
        by: Option<Author>,
        to: &Delivery<'_>,
    ) {
        if self.table.keys() > 0 {
            for key in keys {
                self.forget(key, self.table.take(key), by, to);
            }
        }
    }

    /// Sends invalidations for the keys of slots that have moved away.
    pub fn lose_slots(&self, is_lost: impl Fn(u16) -> bool, to: &Delivery<'_>) {
        for (key, ids) in self.table.take_slots(is_lost) {
            self.forget(&key, ids, None, to);
        }
    }

    /// Tells the clients in broadcast mode to drop everything. The server does not know which keys they cache.
    pub(crate) fn invalidate_broadcasts(&self, to: &Delivery<'_>) {
        if self.prefixes() == 0 {
            return;
        }
        for client in to.clients.all() {
            if client.caching.flags().has(CachingFlags::BCAST) {
                tell(&client, Stale::Everything, to);
            }
        }
    }

    /// Tells the clients that may cache keys of other nodes to drop everything.
    pub(crate) fn invalidate_other_nodes(&self, to: &Delivery<'_>) {
        let clients = to
            .clients
            .all_if(|client| client.caching.covers_all_nodes());
        if !clients.is_empty() {
            let ids: Vec<u64> = clients.iter().map(|client| client.id).collect();
            self.table.forget_readers(&ids);
            clients.iter().for_each(|client| tell_to_flush(client, to));
        }
    }

    /// Tells all tracking clients to drop everything (FLUSHALL). `by` is the client that caused it.
    pub fn invalidate_all(&self, by: Option<Author>, to: &Delivery<'_>) {
        self.table.clear();
        for client in to.clients.all() {
            if flags_of(&client, by).has(CachingFlags::ON) {
                tell(&client, Stale::Everything, to);
            }
        }
    }

    /// Forgets some keys if more than `keys_max` are remembered; 0 means no bound.
    pub fn limit(&self, keys_max: u64, to: &Delivery<'_>) {
        if keys_max == 0 {
            return;
        }
        let excess = (self.table.keys() as u64).saturating_sub(keys_max);
        for _ in 0..FORGET_MIN.max(excess / EXCESS_SHARE) {
            if self.table.keys() as u64 <= keys_max {
                return;
            }
            let Some((key, ids)) = self.table.take_any() else {
                return;
            };
            self.forget(&key, ids, None, to);
        }
    }

    fn forget(&self, key: &[u8], ids: Vec<u64>, by: Option<Author>, to: &Delivery<'_>) {
        for id in ids {
            let Some(client) = to.clients.find(id) else {
                continue;
            };
            let flags = flags_of(&client, by);
            let is_author = by.is_some_and(|by| by.id == id);
            let spared = flags.has(CachingFlags::NOLOOP) && is_author;
            if flags.has(CachingFlags::ON) && !flags.has(CachingFlags::BCAST) && !spared {
                tell(&client, Stale::Keys(&[key]), to);
            }
        }
    }
}

/// The tracking options of `client`; those it had at the time of the change, if it made the change itself.
fn flags_of(client: &ClientInfo, author: Option<Author>) -> CachingFlags {
    match author {
        Some(author) if author.id == client.id => author.flags,
        _ => client.caching.flags(),
    }
}

/// Tells a client to drop everything, unless it has turned tracking off.
pub(crate) fn tell_to_flush(client: &ClientInfo, to: &Delivery<'_>) {
    if client.caching.flags().has(CachingFlags::ON) {
        tell(client, Stale::Everything, to);
    }
}

/// Those of `keys` that a client may hear of, by the names that it knows. `None` if that changes nothing.
fn as_seen_by<'k>(client: &ClientInfo, keys: &[&'k [u8]]) -> Option<SmallVec<&'k [u8], 4>> {
    let namespace = client.subscriptions.event_scope().namespace;
    // In the default mode, the client has named the keys itself.
    let is_broadcast = client.caching.flags().has(CachingFlags::BCAST);
    let user = is_broadcast.then(|| client.restricted_user()).flatten();
    if namespace.is_none() && user.is_none() {
        return None;
    }
    let rules = user.map(|user| user.user());
    let may_read = |key: &&[u8]| rules.as_ref().is_none_or(|rules| may_read_key(rules, key));
    let said = |key| namespace.map_or(Some(key), |own| own.said(key));
    let seen: SmallVec<_, _> = keys
        .iter()
        .copied()
        .filter(may_read)
        .filter_map(said)
        .collect();
    (namespace.is_some() || seen.len() < keys.len()).then_some(seen)
}

/// Sends an invalidation to `client`, or to the client it redirects to.
fn tell(client: &ClientInfo, stale: Stale<'_>, to: &Delivery<'_>) {
    tell_with(&mut Messages::default(), client, stale, to);
}

/// The messages about one list of keys. Each is built when the first client needs it.
#[derive(Default)]
struct Messages {
    resp2: Option<Bytes>,
    resp3: Option<Bytes>,
}

/// Like [`tell`], for one of several clients that are told of the same keys.
fn tell_with(messages: &mut Messages, client: &ClientInfo, stale: Stale<'_>, to: &Delivery<'_>) {
    let own = match stale {
        Stale::Keys(keys) => as_seen_by(client, keys),
        Stale::Everything => None,
    };
    let mut own_messages = Messages::default();
    let (stale, messages) = match &own {
        Some(own) if own.is_empty() => return,
        Some(own) => (Stale::Keys(own), &mut own_messages),
        None => (stale, messages),
    };
    let redirect = client.caching.redirect();
    let redirected;
    let mut target = client;
    if redirect != 0 {
        // A client that has seen the target's reply to QUIT may get here before the target has left the registry.
        let found = to.clients.find(redirect);
        match found.filter(|found| !found.ends_after_reply()) {
            Some(found) => {
                redirected = found;
                target = &redirected;
            }
            None => {
                client.caching.set_broken();
                if client.protocol() == Protocol::Resp3 {
                    let mut out = Writer::new(Protocol::Resp3);
                    out.push(2);
                    out.bulk("tracking-redir-broken");
                    out.integer(redirect as i64);
                    let addressee = Addressee {
                        tracker: client,
                        target: client,
                    };
                    (to.send)(addressee, out.take());
                }
                return;
            }
        }
    }
    let protocol = target.protocol();
    let message = match protocol {
        Protocol::Resp3 => &mut messages.resp3,
        Protocol::Resp2 if redirect != 0 && target.subscriptions.any() => &mut messages.resp2,
        // RESP2 has no push messages except those of channels.
        Protocol::Resp2 => return,
    };
    let message = message.get_or_insert_with(|| invalidation(client, protocol, stale));
    let addressee = Addressee {
        tracker: client,
        target,
    };
    (to.send)(addressee, message.clone());
}

/// The message for the cache of `client`, to a connection with this protocol.
fn invalidation(client: &ClientInfo, protocol: Protocol, stale: Stale<'_>) -> Bytes {
    let mut out = Writer::new(protocol);
    if protocol == Protocol::Resp3 {
        out.push(2);
        out.bulk("invalidate");
    } else {
        out.push(3);
        out.bulk("message");
        out.bulk(CHANNEL);
    }
    match stale {
        Stale::Keys(keys) => {
            out.array(keys.len());
            keys.iter().for_each(|key| out.bulk(key));
        }
        Stale::Everything => {
            // As in Redis, the null has the form of the tracking client's protocol, even if another client gets the
            // message.
            out.set_protocol(client.protocol());
            out.null();
        }
    }
    out.take()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;

    fn client(clients: &Registry, protocol: Protocol) -> Arc<ClientInfo> {
        let addr = String::from("127.0.0.1:1");
        let client = Arc::new(ClientInfo::new(
            clients.next_id(),
            addr.clone(),
            addr,
            None,
            0,
            0,
        ));
        client.set_protocol(protocol);
        assert!(clients.insert(client.clone(), 10));
        client
    }

    struct Log<'a> {
        clients: &'a Registry,
        sent: RefCell<Vec<(u64, String)>>,
    }

    impl Log<'_> {
        fn run(&self, act: impl FnOnce(&Delivery<'_>)) -> Vec<(u64, String)> {
            act(&Delivery {
                clients: self.clients,
                send: &|whom, message| {
                    let text = String::from_utf8_lossy(&message).replace("\r\n", " ");
                    self.sent.borrow_mut().push((whom.target.id, text));
                },
            });
            self.sent.take()
        }
    }

    fn keys<'k>(keys: &'k [&'k [u8]]) -> impl Iterator<Item = &'k [u8]> + Clone {
        keys.iter().copied()
    }

    fn author(id: u64) -> Option<Author> {
        let flags = CachingFlags::ON.with(CachingFlags::NOLOOP);
        Some(Author { id, flags })
    }

    #[test]
    fn a_reader_is_told_once() {
        let (clients, tracking) = (Registry::default(), Tracking::default());
        let log = Log {
            clients: &clients,
            sent: RefCell::default(),
        };
        let reader = client(&clients, Protocol::Resp3);
        assert!(tracking.enable(&reader, CachingFlags::default(), 0, &[]));
        tracking.remember(&reader, b"k");
        tracking.remember(&reader, b"k");
        assert_eq!((tracking.keys(), tracking.items()), (1, 1));
        let sent = log.run(|to| tracking.tell_readers(keys(&[b"k", b"other"]), author(99), to));
        assert_eq!(sent, [(reader.id, ">2 $10 invalidate *1 $1 k ".to_owned())]);
        assert!(
            log.run(|to| tracking.tell_readers(keys(&[b"k"]), None, to))
                .is_empty()
        );
        tracking.enable(&reader, CachingFlags::NOLOOP, 0, &[]);
        tracking.remember(&reader, b"k");
        let sent = log.run(|to| tracking.tell_readers(keys(&[b"k"]), author(reader.id), to));
        assert!(sent.is_empty() && tracking.keys() == 0);
        // Options that it changed afterwards do not count.
        tracking.remember(&reader, b"k");
        let flags = CachingFlags::ON;
        let then = Some(Author {
            id: reader.id,
            flags,
        });
        let sent = log.run(|to| tracking.tell_readers(keys(&[b"k"]), then, to));
        assert_eq!(sent.len(), 1);
        assert!(tracking.disable(&reader) && !tracking.any());
    }

    #[test]
    fn broadcasts_name_the_keys_of_each_prefix() {
        let (clients, tracking) = (Registry::default(), Tracking::default());
        let log = Log {
            clients: &clients,
            sent: RefCell::default(),
        };
        let listener = client(&clients, Protocol::Resp3);
        let flags = CachingFlags::BCAST;
        tracking.enable(&listener, flags, 0, &[b"a:", b"b:"]);
        assert_eq!(tracking.prefixes(), 2);
        let tell = |changes: &[(&[u8], Maker)]| {
            let mut recorded = TurnChanges::default();
            for (key, by) in changes {
                recorded.note(&tracking.prefixes_now(), key, *by);
            }
            let sent = log.run(|to| tracking.broadcast(&recorded, to));
            let texts = sent.into_iter().map(|(_, text)| text);
            texts.collect::<Vec<String>>()
        };
        let sent = tell(&[
            (b"a:2", Maker::None),
            (b"c:1", Maker::None),
            (b"a:1", Maker::None),
            (b"b:1", Maker::None),
            (b"a:2", Maker::None),
        ]);
        let expected = [
            ">2 $10 invalidate *2 $3 a:1 $3 a:2 ",
            ">2 $10 invalidate *1 $3 b:1 ",
        ];
        assert_eq!(sent, expected);
        // NOLOOP spares a client its own changes, unless another client changed the key after it.
        tracking.enable(&listener, flags.with(CachingFlags::NOLOOP), 0, &[b"d:"]);
        let own = Maker::Client(listener.id);
        let sent = tell(&[
            (b"a:1", own),
            (b"a:2", own),
            (b"b:1", own),
            (b"b:1", Maker::Served),
            (b"a:2", Maker::Client(99)),
            (b"d:1", Maker::Served),
            (b"d:2", Maker::None),
            (b"d:2", own),
        ]);
        let expected = [
            ">2 $10 invalidate *1 $3 a:2 ",
            ">2 $10 invalidate *1 $3 d:1 ",
        ];
        assert_eq!(sent, expected);
        tracking.disable(&listener);
        assert_eq!(tracking.prefixes(), 0);
    }

    #[test]
    fn a_turn_tells_who_asked_for_a_prefix_that_was_asked_for_all_along() {
        let (clients, tracking) = (Registry::default(), Tracking::default());
        let log = Log {
            clients: &clients,
            sent: RefCell::default(),
        };
        let (first, second) = (
            client(&clients, Protocol::Resp3),
            client(&clients, Protocol::Resp3),
        );
        let ask = |client: &Arc<ClientInfo>, prefix: &[u8]| {
            tracking.enable(client, CachingFlags::BCAST, 0, &[prefix]);
        };
        let mut changes = TurnChanges::default();
        let note = |changes: &mut TurnChanges, key: &[u8]| {
            changes.note(&tracking.prefixes_now(), key, Maker::None);
        };
        ask(&first, b"a");
        note(&mut changes, b"a1");
        // No client had this prefix yet.
        note(&mut changes, b"b1");
        ask(&first, b"b");
        note(&mut changes, b"b2");
        // A client that joins an existing prefix also gets the changes recorded before.
        ask(&second, b"a");
        tracking.disable(&first);
        ask(&first, b"b");
        note(&mut changes, b"b3");
        let sent = log.run(|to| tracking.broadcast(&changes, to));
        let expected = [
            (second.id, ">2 $10 invalidate *1 $2 a1 ".to_owned()),
            (first.id, ">2 $10 invalidate *1 $2 b3 ".to_owned()),
        ];
        assert_eq!(sent, expected);
    }

    #[test]
    fn only_what_was_changed_before_a_flush_can_wait() {
        let (clients, tracking) = (Registry::default(), Tracking::default());
        let listener = client(&clients, Protocol::Resp3);
        tracking.enable(&listener, CachingFlags::BCAST, 0, &[]);
        let mut changes = TurnChanges::default();
        changes.note_flush();
        assert!(!changes.can_wait(), "there is nothing");
        changes.note(&tracking.prefixes_now(), b"k", Maker::None);
        assert!(!changes.can_wait());
        changes.note_flush();
        assert!(changes.can_wait());
    }

    #[test]
    fn redirections_go_to_a_channel_or_break() {
        let (clients, tracking) = (Registry::default(), Tracking::default());
        let log = Log {
            clients: &clients,
            sent: RefCell::default(),
        };
        let (reader, target) = (
            client(&clients, Protocol::Resp2),
            client(&clients, Protocol::Resp2),
        );
        tracking.enable(&reader, CachingFlags::default(), target.id, &[]);
        assert!(
            log.run(|to| tracking.invalidate_all(None, to)).is_empty(),
            "it is not subscribed"
        );
        let mut topics = target.subscriptions.lock();
        topics.channels.insert((*b"__redis__:invalidate").into());
        target.subscriptions.count(&topics);
        drop(topics);
        target.subscriptions.set_subscribed();
        let sent = log.run(|to| tracking.invalidate_all(None, to));
        assert_eq!(
            sent,
            [(
                target.id,
                "*3 $7 message $20 __redis__:invalidate $-1 ".to_owned()
            )]
        );
        clients.remove(target.id);
        reader.set_protocol(Protocol::Resp3);
        let sent = log.run(|to| tracking.invalidate_all(None, to));
        let expected = format!(">2 $21 tracking-redir-broken :{} ", target.id);
        assert_eq!(sent, [(reader.id, expected)]);
        assert!(reader.caching.flags().has(CachingFlags::BROKEN));
    }

    #[test]
    fn the_table_is_bounded() {
        let (clients, tracking) = (Registry::default(), Tracking::default());
        let log = Log {
            clients: &clients,
            sent: RefCell::default(),
        };
        let reader = client(&clients, Protocol::Resp3);
        tracking.enable(&reader, CachingFlags::default(), 0, &[]);
        for number in 0..20 {
            tracking.remember(&reader, format!("k{number}").as_bytes());
        }
        assert_eq!(log.run(|to| tracking.limit(15, to)).len(), 5);
        assert_eq!(tracking.keys(), 15);
        assert!(log.run(|to| tracking.limit(0, to)).is_empty());
        assert_eq!(log.run(|to| tracking.lose_slots(|_| true, to)).len(), 15);
        assert_eq!((tracking.keys(), tracking.items()), (0, 0));
    }
}
