//! Clients blocked on keys (BLPOP, BZPOPMIN, XREAD BLOCK and so on).
//!
//! A blocked client is a `Waiter`. It is found in two ways:
//!
//! ```text
//!   (db, key) -> queue of waiters, oldest first        sharded by the key's slot
//!   client id -> its waiter                            for CLIENT UNBLOCK and cluster changes
//! ```
//!
//! A waiter is answered at most once, by the thread that holds its [`Claim`]: the command that made a key ready, the
//! timeout, or CLIENT UNBLOCK. How to serve the client is known to the command layer only; it keeps that in the
//! waiter's `task`.
//!
//! Lock order: slots of the keyspace, one waiter, then one shard or the clients by id. A waiter's lock is held
//!
//! - while it is being queued, so that nobody answers it before it is in all queues;
//! - while it is being served, so that two threads that each have one of its keys neither both serve it nor both skip
//!   it.

use super::ClientInfo;
use super::destinations::Destinations;
use super::wait_queue::{Line, WaitQueue, Walk};
use eagle_core::resp::{Protocol, Writer};
use eagle_core::store::{Interest, Kind, key_slot};
use hashbrown::{Equivalent, HashMap, HashSet};
use parking_lot::{Mutex, MutexGuard};
use std::any::Any;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use tokio::sync::{Notify, oneshot};

/// A key that may have become ready: its database and name.
pub type ReadyKey = (u8, Box<[u8]>);

const SHARDS: usize = 64;

/// Which states of a key can serve a blocked client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Awaited {
    /// The key holds this type of value.
    pub kind: Kind,
    /// Also wake the client when the key is deleted or changes its type: it needs something that only an existing key
    /// has (a consumer group of a stream).
    pub loss: bool,
}

impl Awaited {
    /// Waits for values of a type.
    pub const fn kind(kind: Kind) -> Awaited {
        Awaited { kind, loss: false }
    }

    fn concerns(self, found: Option<Kind>) -> bool {
        self.loss || found == Some(self.kind)
    }
}

/// The final reply to a blocked client.
#[derive(Debug)]
pub struct Answer {
    /// The reply, in the client's protocol.
    pub reply: Vec<u8>,
    /// Close the connection after this reply.
    pub closing: bool,
}

/// A blocked client.
pub struct Waiter {
    pub client: Arc<ClientInfo>,
    pub db: u8,
    pub protocol: Protocol,
    pub awaited: Awaited,
    pub(super) line: Option<Line>,
    /// How to serve it; known to the command layer.
    pub task: Box<dyn Any + Send + Sync>,
    /// A time of the steady clock; `None` blocks forever.
    pub deadline_ms: Option<u64>,
    /// Its place in every queue; the lowest is served first.
    turn: u64,
    keys: Vec<Box<[u8]>>,
    /// `None` once answered.
    reply: Mutex<Option<oneshot::Sender<Answer>>>,
}

impl Waiter {
    /// The keys it waits for, each once.
    pub fn keys(&self) -> &[Box<[u8]>] {
        &self.keys
    }

    /// Its place in the order in which clients blocked.
    pub fn turn(&self) -> u64 {
        self.turn
    }

    /// Whether a key in this state can serve it.
    pub fn is_concerned_by(&self, found: Option<Kind>) -> bool {
        self.awaited.concerns(found)
    }

    /// The right to answer this client; `None` if it was answered already. Blocks while another thread holds the
    /// claim.
    pub fn claim(&self) -> Option<Claim<'_>> {
        let reply = self.reply.lock();
        reply.is_some().then_some(Claim {
            waiter: self,
            reply,
        })
    }
}

/// The right to answer one blocked client. If dropped unused, the client stays blocked.
pub struct Claim<'w> {
    waiter: &'w Waiter,
    reply: MutexGuard<'w, Option<oneshot::Sender<Answer>>>,
}

impl Claim<'_> {
    /// Removes the client from all queues and sends its reply.
    pub fn answer(self, table: &BlockedTable, interest: &Interest, answer: Answer) {
        if let Some(reply) = self.leave(table, interest) {
            // The connection may just have ended; then nobody needs the reply.
            let _ = reply.send(answer);
        }
    }

    /// Removes the client from all queues without a reply. Returns the channel by which the caller may still reply.
    pub fn leave(
        mut self,
        table: &BlockedTable,
        interest: &Interest,
    ) -> Option<oneshot::Sender<Answer>> {
        table.remove(self.waiter, interest);
        self.reply.take()
    }
}

/// A client that is about to block.
pub struct Arrival {
    pub client: Arc<ClientInfo>,
    pub db: u8,
    pub protocol: Protocol,
    pub awaited: Awaited,
    pub line: Option<Line>,
    pub task: Box<dyn Any + Send + Sync>,
    pub deadline_ms: Option<u64>,
    pub keys: Vec<Box<[u8]>>,
}

/// All blocked clients.
pub struct BlockedTable {
    shards: Vec<Mutex<HashMap<ReadyKey, WaitQueue>>>,
    clients: Mutex<HashMap<u64, Arc<Waiter>>>,
    last_turn: AtomicU64,
    /// Wakes the clients that wait at other nodes, after the rules of a user have changed.
    pub(crate) rights_changed: Notify,
    pub(crate) destinations: Arc<Destinations>,
    with_deadline: AtomicUsize,
    /// How many clients are blocked on each type, in the order of [`Kind::ALL`].
    of_kind: [AtomicUsize; Kind::ALL.len()],
    /// Has a clone for each client that waits for a list to become longer.
    growth: Arc<()>,
    /// Ready keys left for a worker, because the thread that changed them cannot serve clients now.
    posted: Mutex<Vec<ReadyKey>>,
    recheck: AtomicBool,
    post: Notify,
}

impl Default for BlockedTable {
    fn default() -> BlockedTable {
        BlockedTable {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            clients: Mutex::default(),
            last_turn: AtomicU64::new(0),
            rights_changed: Notify::new(),
            destinations: Arc::default(),
            with_deadline: AtomicUsize::new(0),
            of_kind: Default::default(),
            growth: Arc::default(),
            posted: Mutex::default(),
            recheck: AtomicBool::new(false),
            post: Notify::new(),
        }
    }
}

impl BlockedTable {
    /// Queues a client under its keys. The caller has locked the slots of these keys and found none of them ready, so
    /// any later change finds the client.
    pub fn add(
        &self,
        interest: &Interest,
        arrival: Arrival,
    ) -> (Arc<Waiter>, oneshot::Receiver<Answer>) {
        let (reply, answer) = oneshot::channel();
        let waiter = Arc::new(Waiter {
            client: arrival.client,
            db: arrival.db,
            protocol: arrival.protocol,
            awaited: arrival.awaited,
            line: arrival.line,
            task: arrival.task,
            deadline_ms: arrival.deadline_ms,
            turn: self.last_turn.fetch_add(1, Ordering::Relaxed) + 1,
            keys: distinct_keys(arrival.keys),
            reply: Mutex::new(Some(reply)),
        });
        // Held until the client is in all queues. If it were answered earlier, it would stay in those that it joins
        // afterwards.
        let unanswerable = waiter.reply.lock();
        self.clients.lock().insert(waiter.client.id, waiter.clone());
        if waiter.deadline_ms.is_some() {
            self.with_deadline.fetch_add(1, Ordering::Relaxed);
        }
        self.of_kind(waiter.awaited.kind)
            .fetch_add(1, Ordering::Relaxed);
        for key in &waiter.keys {
            let slot = key_slot(key);
            let mut shard = self.shard(slot).lock();
            let queue = match shard.get_mut(&KeyName(waiter.db, key)) {
                Some(queue) => queue,
                None => shard.entry((waiter.db, key.clone())).or_default(),
            };
            queue.add(&waiter);
            interest.add(slot);
        }
        // Last, so that a client that INFO counts as blocked can be found by CLIENT UNBLOCK.
        waiter.client.blocked.store(true, Ordering::Relaxed);
        drop(unanswerable);
        (waiter, answer)
    }

    fn remove(&self, waiter: &Waiter, interest: &Interest) {
        for key in &waiter.keys {
            let slot = key_slot(key);
            let mut shard = self.shard(slot).lock();
            let key = KeyName(waiter.db, key);
            if let Some(queue) = shard.get_mut(&key)
                && queue.remove(waiter)
            {
                if queue.is_empty() {
                    shard.remove(&key);
                }
                interest.remove(slot);
            }
        }
        if waiter.deadline_ms.is_some() {
            self.with_deadline.fetch_sub(1, Ordering::Relaxed);
        }
        self.of_kind(waiter.awaited.kind)
            .fetch_sub(1, Ordering::Relaxed);
        self.clients.lock().remove(&waiter.client.id);
        waiter.client.blocked.store(false, Ordering::Relaxed);
    }

    /// Whether a client is blocked on `key`.
    pub fn is_awaited(&self, db: u8, key: &[u8]) -> bool {
        self.shard(key_slot(key))
            .lock()
            .contains_key(&KeyName(db, key))
    }

    /// Whether a client is blocked on this type, whatever the key.
    pub fn awaits_kind(&self, kind: Kind) -> bool {
        self.of_kind(kind).load(Ordering::Relaxed) > 0
    }

    /// While the result is kept, a list that grows counts as a ready key.
    pub fn await_growth(&self) -> Arc<()> {
        self.growth.clone()
    }

    /// Whether a client waits for a list to become longer, whatever the key.
    #[inline]
    pub fn is_growth_awaited(&self) -> bool {
        Arc::strong_count(&self.growth) > 1
    }

    /// Whether a client blocked on `key` must be woken when the key is deleted.
    pub fn is_loss_awaited(&self, db: u8, key: &[u8]) -> bool {
        let shard = self.shard(key_slot(key)).lock();
        shard
            .get(&KeyName(db, key))
            .is_some_and(WaitQueue::awaits_loss)
    }

    /// The next client of a walk over those that are blocked on `key`.
    pub fn next(&self, db: u8, key: &[u8], walk: &mut Walk) -> Option<Arc<Waiter>> {
        let mut shard = self.shard(key_slot(key)).lock();
        shard.get_mut(&KeyName(db, key))?.next(walk).cloned()
    }

    /// The keys of `db` that clients are blocked on.
    pub fn keys_of(&self, db: u8) -> Vec<Box<[u8]>> {
        let mut keys = Vec::new();
        for shard in &self.shards {
            let shard = shard.lock();
            keys.extend(
                shard
                    .keys()
                    .filter(|(at, _)| *at == db)
                    .map(|(_, key)| key.clone()),
            );
        }
        keys
    }

    /// The waiter of a blocked client.
    pub fn of_client(&self, id: u64) -> Option<Arc<Waiter>> {
        self.clients.lock().get(&id).cloned()
    }

    /// All blocked clients, in the order in which they blocked.
    pub fn all(&self) -> Vec<Arc<Waiter>> {
        let mut all: Vec<_> = self.clients.lock().values().cloned().collect();
        all.sort_unstable_by_key(|waiter| waiter.turn);
        all
    }

    /// Whether no client is blocked.
    pub fn is_empty(&self) -> bool {
        self.clients.lock().is_empty()
    }

    /// How many blocked clients have a timeout.
    pub fn with_deadline(&self) -> usize {
        self.with_deadline.load(Ordering::Relaxed)
    }

    /// Leaves keys for a worker to serve.
    pub fn post(&self, ready: impl IntoIterator<Item = ReadyKey>) {
        let mut posted = self.posted.lock();
        posted.extend(ready);
        if !posted.is_empty() {
            drop(posted);
            self.post.notify_one();
        }
    }

    /// Makes a worker check again whether this node still serves the keys that clients are blocked on.
    pub fn post_recheck(&self) {
        self.recheck.store(true, Ordering::Release);
        self.post.notify_one();
    }

    /// Completes when there is work for [`BlockedTable::take_posted`].
    pub async fn posted(&self) {
        self.post.notified().await;
    }

    /// The keys left for a worker, and whether to check the cluster's slots again.
    pub fn take_posted(&self) -> (Vec<ReadyKey>, bool) {
        let keys = std::mem::take(&mut *self.posted.lock());
        (keys, self.recheck.swap(false, Ordering::AcqRel))
    }

    fn of_kind(&self, kind: Kind) -> &AtomicUsize {
        &self.of_kind[kind as usize]
    }

    fn shard(&self, slot: u16) -> &Mutex<HashMap<ReadyKey, WaitQueue>> {
        &self.shards[usize::from(slot) % SHARDS]
    }
}

/// Removes the repetitions of keys, and keeps their order.
pub(crate) fn distinct_keys<K: Hash + Eq + Clone>(mut keys: Vec<K>) -> Vec<K> {
    /// Up to this many keys are compared in pairs, which needs no allocation.
    const FEW: usize = 16;
    if keys.len() > FEW || (1..keys.len()).any(|at| keys[..at].contains(&keys[at])) {
        let mut seen = HashSet::new();
        keys.retain(|key| seen.insert(key.clone()));
    }
    keys
}

/// A borrowed [`ReadyKey`], for lookups.
struct KeyName<'k>(u8, &'k [u8]);

impl Hash for KeyName<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.0, self.1).hash(state);
    }
}

impl Equivalent<ReadyKey> for KeyName<'_> {
    fn equivalent(&self, key: &ReadyKey) -> bool {
        self.0 == key.0 && *self.1 == *key.1
    }
}

/// The reply after a timeout.
pub fn timed_out(protocol: Protocol) -> Answer {
    let mut out = Writer::new(protocol);
    out.null_array();
    Answer {
        reply: out.take().into(),
        closing: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use eagle_core::store::{Keyspace, PoolOptions};

    fn keyspace() -> Keyspace {
        Keyspace::open(&PoolOptions::in_memory(64 << 20))
            .expect("anonymous memory")
            .0
    }

    fn arrival(id: u64, keys: &[&[u8]], awaited: Awaited) -> Arrival {
        let info = ClientInfo::new(id, String::new(), String::new(), None, -1, 0);
        Arrival {
            client: Arc::new(info),
            db: 0,
            protocol: Protocol::Resp2,
            awaited,
            line: None,
            task: Box::new(()),
            deadline_ms: (id == 2).then_some(1),
            keys: keys.iter().map(|key| Box::from(*key)).collect(),
        }
    }

    fn next_id(
        table: &BlockedTable,
        key: &[u8],
        after: u64,
        found: Option<Option<Kind>>,
    ) -> Option<u64> {
        let mut walk = Walk::new(0);
        (walk.after, walk.found) = (after, found);
        table.next(0, key, &mut walk).map(|waiter| waiter.client.id)
    }

    #[test]
    fn a_walk_skips_those_behind_a_client_that_goes_on_waiting() {
        let (table, keyspace) = (BlockedTable::default(), keyspace());
        let interest = keyspace.awaited();
        for (id, line) in (1..).zip("aab-bab-".bytes()) {
            let arrival = Arrival {
                line: (line != b'-').then(|| Line::from([line])),
                ..arrival(id, &[b"k"], Awaited::kind(Kind::Stream))
            };
            drop(table.add(interest, arrival));
        }
        let leave =
            |waiter: &Waiter| drop(waiter.claim().expect("blocked").leave(&table, interest));
        let met = |now_ms, served: &[u64], killed: u64| {
            let (mut walk, mut met) = (Walk::new(now_ms), Vec::new());
            while let Some(waiter) = table.next(0, b"k", &mut walk) {
                walk.after = waiter.turn();
                met.push(waiter.client.id);
                if waiter.client.id == killed {
                    walk.pass_over(&waiter);
                } else if served.contains(&waiter.client.id) {
                    leave(&waiter);
                }
            }
            met
        };
        assert_eq!(met(1000, &[], 0), [1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(met(1099, &[], 0), [1, 3, 4, 8]);
        assert_eq!(met(1100, &[], 0), [1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(met(1100, &[], 3), [1, 3, 4, 5, 6, 7, 8]);
        assert_eq!(met(1100, &[1], 0), [1, 2, 3, 4, 8]);
        leave(&table.of_client(5).expect("blocked"));
        assert_eq!(met(1100, &[2, 3, 4, 6, 7, 8], 0), [2, 3, 4, 6, 7, 8]);
        assert!(!table.is_awaited(0, b"k") && interest.is_none());
    }

    #[test]
    fn clients_are_found_in_the_order_they_came_and_leave_all_queues() {
        let (table, keyspace) = (BlockedTable::default(), keyspace());
        let interest = keyspace.awaited();
        let list = Awaited::kind(Kind::List);
        let (first, _first_reply) = table.add(interest, arrival(1, &[b"a", b"b", b"a"], list));
        let (second, mut reply) = table.add(interest, arrival(2, &[b"a"], list));
        assert_eq!((first.keys().len(), table.with_deadline()), (2, 1));
        assert!(table.is_awaited(0, b"b") && !table.is_awaited(1, b"b"));
        assert!(table.awaits_kind(Kind::List) && !table.awaits_kind(Kind::Zset));
        let next = |after| next_id(&table, b"a", after, None);
        assert_eq!(next(0), Some(1));
        assert_eq!(next(first.turn()), Some(2));
        assert_eq!(next(second.turn()), None);
        let claim = first.claim().expect("not answered");
        claim.answer(&table, interest, timed_out(Protocol::Resp2));
        assert!(first.claim().is_none());
        assert!(!table.is_awaited(0, b"b") && next(0) == Some(2));
        assert!(!first.client.blocked.load(Ordering::Relaxed));
        let claim = table.of_client(2).expect("blocked");
        let claim = claim.claim().expect("not answered");
        claim.answer(&table, interest, timed_out(Protocol::Resp3));
        assert_eq!(reply.try_recv().expect("answered").reply, b"_\r\n");
        assert!(table.is_empty() && interest.is_none() && table.with_deadline() == 0);
        assert!(!table.awaits_kind(Kind::List));
    }

    /// A client counts as blocked, and can be answered, only once it is in all queues. Otherwise CLIENT UNBLOCK
    /// misses a client that INFO counts, and an answered client stays in the queues that it joins later.
    #[test]
    fn a_client_is_blocked_and_can_be_answered_once_it_stands_in_all_queues() {
        let (table, keyspace) = (BlockedTable::default(), keyspace());
        let interest = keyspace.awaited();
        let list = Awaited::kind(Kind::List);
        std::thread::scope(|scope| {
            let shard = table.shard(key_slot(b"a")).lock();
            scope.spawn(|| table.add(interest, arrival(1, &[b"a"], list)));
            let waiter = loop {
                if let Some(waiter) = table.of_client(1) {
                    break waiter;
                }
                std::thread::yield_now();
            };
            assert!(waiter.reply.try_lock().is_none());
            assert!(!waiter.client.blocked.load(Ordering::Relaxed));
            drop(shard);
        });
        let waiter = table.of_client(1).expect("queued");
        assert!(waiter.client.blocked.load(Ordering::Relaxed));
        let claim = waiter.claim().expect("not answered");
        claim.answer(&table, interest, timed_out(Protocol::Resp2));
        assert!(!table.is_awaited(0, b"a") && interest.is_none());
    }

    #[test]
    fn each_key_is_kept_once_and_in_its_order() {
        for count in [0, 1, 8, 9, 1000] {
            let keys = || (0..count).map(|key: u32| Box::<[u8]>::from(key.to_le_bytes()));
            let wanted: Vec<Box<[u8]>> = keys().collect();
            assert_eq!(distinct_keys(keys().collect()), wanted);
            assert_eq!(distinct_keys(keys().chain(keys().rev()).collect()), wanted);
        }
    }

    #[test]
    fn only_those_concerned_are_found() {
        let (table, keyspace) = (BlockedTable::default(), keyspace());
        let interest = keyspace.awaited();
        let group = Awaited {
            kind: Kind::Stream,
            loss: true,
        };
        let next = |found| next_id(&table, b"k", 0, Some(found));
        let _list = table.add(interest, arrival(1, &[b"k"], Awaited::kind(Kind::List)));
        assert_eq!(next(None), None);
        let _group = table.add(interest, arrival(3, &[b"k"], group));
        assert_eq!(next(Some(Kind::List)), Some(1));
        assert_eq!(next(Some(Kind::Stream)), Some(3));
        assert_eq!(next(Some(Kind::String)), Some(3));
        assert_eq!(next(None), Some(3));
    }

    #[test]
    fn posted_keys_are_taken_once() {
        let table = BlockedTable::default();
        table.post([(0, Box::from(&b"a"[..]))]);
        table.post_recheck();
        let (keys, recheck) = table.take_posted();
        assert!(keys.len() == 1 && recheck);
        assert_eq!(table.take_posted(), (Vec::new(), false));
    }
}
