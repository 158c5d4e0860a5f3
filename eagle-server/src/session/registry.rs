//! All connected clients, as CLIENT LIST, CLIENT KILL and INFO see them.

use super::caching::Caching;
use super::hangup::{hung_up, without_gone};
use super::memory::{ClientMemory, Share};
use super::outbox::Outbox;
use super::subscriptions::Subscriptions;
use bytes::Bytes;
use eagle_acl::{Identity, Login};
use eagle_base::clock::steady_s;
use eagle_base::config::special::{OutputLimit, OutputLimits};
use eagle_core::resp::Protocol;
use eagle_metrics::Counter;
use parking_lot::{Mutex, RwLock};
use socket2::SockRef;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::{BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use tokio::sync::oneshot;

const RELAXED: Ordering = Ordering::Relaxed;

/// Client classes of `CLIENT LIST TYPE` and of the output buffer limits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientKind {
    Normal,
    Master,
    Replica,
    Pubsub,
}

impl ClientKind {
    /// The class named `word`.
    pub fn parse(word: &[u8]) -> Option<ClientKind> {
        match word.to_ascii_lowercase().as_slice() {
            b"normal" => Some(ClientKind::Normal),
            b"master" => Some(ClientKind::Master),
            b"slave" | b"replica" => Some(ClientKind::Replica),
            b"pubsub" => Some(ClientKind::Pubsub),
            _ => None,
        }
    }
}

/// The part of a client's state that other threads may read. Its worker writes it, so the hot fields are relaxed
/// atomics.
pub struct ClientInfo {
    pub id: u64,
    /// `ip:port`, or the socket's path with `:0`.
    pub addr: String,
    /// The address the client connected to.
    pub laddr: String,
    pub peer: Option<SocketAddr>,
    pub fd: i32,
    pub unix_socket: bool,
    /// Its connection has TLS.
    pub is_tls: bool,
    pub connected_at_ms: u64,
    name: Mutex<String>,
    user: Mutex<Option<Login>>,
    library: Mutex<(String, String)>,
    db: AtomicU8,
    resp3: AtomicBool,
    last_active_ms: AtomicU64,
    /// Used for the directive `timeout`. It holds the total bytes sent and received at the last check, and the time of the last check that
    /// found the client active.
    pub(crate) last_traffic: Mutex<(u64, u64)>,
    last_command: AtomicUsize,
    /// Commands queued in MULTI; -1 without MULTI.
    multi: AtomicI64,
    multi_bytes: AtomicUsize,
    pub(super) fieldset_bytes: AtomicUsize,
    watching: AtomicUsize,
    pub query_bytes: AtomicUsize,
    pub query_room_bytes: AtomicUsize,
    pub output_bytes: AtomicUsize,
    pub no_evict: AtomicBool,
    pub no_touch: AtomicBool,
    pub readonly: AtomicBool,
    /// CLIENT CAPA REDIRECT: a replica outside of a cluster may send the client to its primary.
    pub takes_redirects: AtomicBool,
    /// CLIENT IMPORT-SOURCE ON.
    pub imports: AtomicBool,
    /// The connection carries a slot migration from this node, or to it.
    pub(crate) sends_slots: AtomicBool,
    pub(crate) brings_slots: AtomicBool,
    /// Bytes read from the client and written to it.
    pub bytes_in: Counter,
    pub bytes_out: Counter,
    /// Completed commands; counted only if the emulated version shows this figure.
    pub commands: Counter,
    /// The number of requests that this client has run. The field `commands` also counts the commands inside scripts and transactions, but
    /// only with Valkey's dialect.
    pub(crate) requests: Counter,
    pub blocked: AtomicBool,
    /// The client's shard channels stay subscribed when their slots move to other nodes (`cluster-routing proxy`).
    pub follows_slots: AtomicBool,
    /// Another node forwards commands on this connection, or subscribes for its clients.
    is_node: AtomicBool,
    /// True while the node presents itself to this client as a single server. See [`ClientInfo::sees_single_server`].
    sees_single_server: AtomicBool,
    killed: AtomicBool,
    /// A second handle on a replica's socket: see [`ClientInfo::hang_up_when_killed`].
    line: Mutex<Option<OwnedFd>>,
    /// Messages from other threads.
    pub outbox: Outbox,
    pub subscriptions: Subscriptions,
    /// The client's CLIENT TRACKING options.
    pub caching: Caching,
    /// The client is in MONITOR.
    pub monitors: AtomicBool,
    /// The client is a replica.
    pub is_replica: AtomicBool,
    /// The client is the primary that this node follows.
    pub is_primary: AtomicBool,
    /// For a replica: it may always be this many bytes behind, whatever the output limit.
    pub backlog_bytes: AtomicU64,
    /// Since when (steady clock) the output is above its soft limit; 0 if it is not.
    over_soft_limit_since_s: AtomicU64,
    /// Release the read buffer: the client has been idle.
    trim: AtomicBool,
    /// The present request waits for pages of the pool; the pages have been read, but the client is not alerted yet.
    waits_for_disk: AtomicBool,
    has_pages: AtomicBool,
    /// The disk could not read some of these pages.
    pub(crate) has_read_failed: AtomicBool,
    pub(super) share: Share,
    /// Ends the client's WAIT (or another wait that is not for a key).
    wait: Mutex<Option<oneshot::Sender<WaitEnd>>>,
    /// The connection ends after the present reply.
    ends_after_reply: AtomicBool,
}

/// Why a wait that is not for a key ends early.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WaitEnd {
    /// CLIENT UNBLOCK: as if its time were up.
    TimedOut,
    /// CLIENT UNBLOCK, with an error.
    Unblocked,
    /// This node has become a replica. The connection ends, too.
    RoleChanged,
}

/// Closes the second handle on a socket.
struct Line<'c>(&'c ClientInfo);

impl Drop for Line<'_> {
    fn drop(&mut self) {
        *self.0.line.lock() = None;
    }
}

/// Why a connection's task was woken, if not by its socket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Alert {
    /// Close the client.
    Killed,
    /// Messages are in the outbox.
    Mail,
    /// Release the read buffer.
    Trim,
    /// The pages that its request has waited for are in memory.
    Pages,
}

/// Output that never counts against the limits: Redis keeps as much in a client's fixed buffer.
pub const OUTPUT_BYTES_FREE: usize = 16 * 1024;

impl ClientInfo {
    pub fn new(
        id: u64,
        addr: String,
        laddr: String,
        peer: Option<SocketAddr>,
        fd: i32,
        now_ms: u64,
    ) -> ClientInfo {
        ClientInfo {
            id,
            addr,
            laddr,
            peer,
            fd,
            unix_socket: peer.is_none(),
            is_tls: false,
            connected_at_ms: now_ms,
            name: Mutex::default(),
            user: Mutex::default(),
            library: Mutex::default(),
            db: AtomicU8::new(0),
            resp3: AtomicBool::new(false),
            last_active_ms: AtomicU64::new(now_ms),
            last_traffic: Mutex::default(),
            last_command: AtomicUsize::new(usize::MAX),
            multi: AtomicI64::new(-1),
            multi_bytes: AtomicUsize::new(0),
            fieldset_bytes: AtomicUsize::new(0),
            watching: AtomicUsize::new(0),
            query_bytes: AtomicUsize::new(0),
            query_room_bytes: AtomicUsize::new(0),
            output_bytes: AtomicUsize::new(0),
            no_evict: AtomicBool::new(false),
            no_touch: AtomicBool::new(false),
            readonly: AtomicBool::new(false),
            takes_redirects: AtomicBool::new(false),
            imports: AtomicBool::new(false),
            sends_slots: AtomicBool::new(false),
            brings_slots: AtomicBool::new(false),
            bytes_in: Counter::default(),
            bytes_out: Counter::default(),
            commands: Counter::default(),
            requests: Counter::default(),
            blocked: AtomicBool::new(false),
            follows_slots: AtomicBool::new(false),
            is_node: AtomicBool::new(false),
            sees_single_server: AtomicBool::new(false),
            killed: AtomicBool::new(false),
            line: Mutex::default(),
            outbox: Outbox::default(),
            subscriptions: Subscriptions::default(),
            caching: Caching::default(),
            monitors: AtomicBool::new(false),
            is_replica: AtomicBool::new(false),
            is_primary: AtomicBool::new(false),
            backlog_bytes: AtomicU64::new(0),
            over_soft_limit_since_s: AtomicU64::new(0),
            trim: AtomicBool::new(false),
            waits_for_disk: AtomicBool::new(false),
            has_pages: AtomicBool::new(false),
            has_read_failed: AtomicBool::new(false),
            share: Share::default(),
            wait: Mutex::default(),
            ends_after_reply: AtomicBool::new(false),
        }
    }

    /// Starts a wait that is not for a key (WAIT). The receiver is told if the wait must end early.
    pub fn begin_wait(&self) -> oneshot::Receiver<WaitEnd> {
        let (end, ended) = oneshot::channel();
        *self.wait.lock() = Some(end);
        ended
    }

    /// Whether the client is in such a wait.
    pub fn is_waiting(&self) -> bool {
        let wait = self.wait.lock();
        wait.as_ref().is_some_and(|end| !end.is_closed())
    }

    /// Ends such a wait; returns whether there was one.
    pub fn end_wait(&self, why: WaitEnd) -> bool {
        let end = self.wait.lock().take();
        end.is_some_and(|end| end.send(why).is_ok())
    }

    /// Has the connection end when the reply that the client waits for is sent.
    pub fn end_after_reply(&self) {
        self.ends_after_reply.store(true, RELAXED);
    }

    pub fn ends_after_reply(&self) -> bool {
        self.ends_after_reply.load(RELAXED)
    }

    /// Whether the client runs on this machine.
    pub fn is_local(&self) -> bool {
        self.peer
            .is_none_or(|peer| peer.ip().to_canonical().is_loopback())
    }

    pub(crate) fn is_node(&self) -> bool {
        self.is_node.load(RELAXED)
    }

    pub(crate) fn set_node(&self) {
        self.is_node.store(true, RELAXED);
    }

    /// Whether the node hides its cluster from this client. A node with `cluster-sentinel-port` does so until the client shows that it
    /// knows about the cluster.
    pub(crate) fn sees_single_server(&self) -> bool {
        self.sees_single_server.load(RELAXED)
    }

    pub(crate) fn hide_cluster(&self, is_hidden: bool) {
        self.sees_single_server.store(is_hidden, RELAXED);
    }

    pub fn name(&self) -> String {
        self.name.lock().clone()
    }

    pub fn set_name(&self, name: &str) {
        name.clone_into(&mut self.name.lock());
    }

    /// Name of the client's user.
    pub fn user_name(&self) -> Vec<u8> {
        let user = self.user.lock();
        user.as_ref()
            .map_or_else(Vec::new, |login| login.user().name().to_vec())
    }

    /// The client's user, if its rules forbid anything.
    pub(crate) fn restricted_user(&self) -> Option<Arc<Identity>> {
        let user = self.user.lock();
        user.as_ref()
            .map(Login::user)
            .filter(|user| !user.is_unrestricted())
            .cloned()
    }

    pub fn set_user(&self, user: &Arc<Identity>) {
        *self.user.lock() = Some(Login::new(user.clone(), self.id));
    }

    /// Whether the client is logged in as `user`.
    pub fn is_user(&self, user: &Arc<Identity>) -> bool {
        let own = self.user.lock();
        own.as_ref()
            .is_some_and(|own| Arc::ptr_eq(own.user(), user))
    }

    /// `lib-name` and `lib-ver` of CLIENT SETINFO.
    pub fn library(&self) -> (String, String) {
        self.library.lock().clone()
    }

    pub fn set_library_name(&self, name: &str) {
        name.clone_into(&mut self.library.lock().0);
    }

    pub fn set_library_version(&self, version: &str) {
        version.clone_into(&mut self.library.lock().1);
    }

    pub fn kind(&self) -> ClientKind {
        if self.is_replica.load(RELAXED) {
            ClientKind::Replica
        } else if self.is_primary.load(RELAXED) {
            ClientKind::Master
        } else if self.subscriptions.any() {
            ClientKind::Pubsub
        } else {
            ClientKind::Normal
        }
    }

    pub fn db(&self) -> u8 {
        self.db.load(RELAXED)
    }

    pub fn set_db(&self, db: u8) {
        self.db.store(db, RELAXED);
    }

    pub fn set_protocol(&self, protocol: Protocol) {
        self.resp3.store(protocol == Protocol::Resp3, RELAXED);
    }

    /// The protocol the client speaks.
    pub fn protocol(&self) -> Protocol {
        if self.resp3.load(RELAXED) {
            Protocol::Resp3
        } else {
            Protocol::Resp2
        }
    }

    /// 2 or 3.
    pub fn resp(&self) -> u8 {
        if self.resp3.load(RELAXED) { 3 } else { 2 }
    }

    /// Records that a command was requested at `now_ms`. `command` is its index in the command table, or `None` if it
    /// does not exist.
    #[inline]
    pub fn set_active(&self, command: Option<usize>, now_ms: u64) {
        self.last_active_ms.store(now_ms, RELAXED);
        self.last_command
            .store(command.unwrap_or(usize::MAX), RELAXED);
    }

    pub fn last_active_ms(&self) -> u64 {
        self.last_active_ms.load(RELAXED)
    }

    /// Table index of the last command that was requested, if there was one.
    pub fn last_command(&self) -> Option<usize> {
        Some(self.last_command.load(RELAXED)).filter(|id| *id != usize::MAX)
    }

    /// Queue length and bytes of the open transaction, `None` outside one.
    pub fn set_multi(&self, queue: Option<(usize, usize)>) {
        let (len, bytes) = queue.map_or((-1, 0), |(len, bytes)| (len as i64, bytes));
        self.multi.store(len, RELAXED);
        self.multi_bytes.store(bytes, RELAXED);
    }

    /// Queue length of the open transaction, or -1.
    pub fn multi(&self) -> i64 {
        self.multi.load(RELAXED)
    }

    pub fn multi_bytes(&self) -> usize {
        self.multi_bytes.load(RELAXED)
    }

    pub fn set_watching(&self, keys: usize) {
        self.watching.store(keys, RELAXED);
    }

    pub fn watching(&self) -> usize {
        self.watching.load(RELAXED)
    }

    /// Asks the connection to end. Its worker notices at once, even while it waits for input. Returns whether this
    /// was the first such call: if several threads close a client, only one counts it.
    pub fn kill(&self) -> bool {
        let first = !self.killed.swap(true, Ordering::AcqRel);
        if let Some(line) = &*self.line.lock() {
            let _ = SockRef::from(line).shutdown(Shutdown::Both);
        }
        self.outbox.wake();
        first
    }

    /// Until the result is dropped, `ClientInfo::kill` closes the socket at once. So a replica gets nothing of the
    /// stream after the command that disconnected it.
    pub fn hang_up_when_killed(&self, socket: BorrowedFd<'_>) -> impl Drop + use<'_> {
        *self.line.lock() = socket.try_clone_to_owned().ok();
        Line(self)
    }

    #[inline]
    pub fn is_killed(&self) -> bool {
        self.killed.load(Ordering::Acquire)
    }

    /// Completes when the connection has work besides its socket. Only the thread that serves the connection may call
    /// it.
    pub fn poll_alert(&self, cx: &mut Context<'_>) -> Poll<Alert> {
        self.outbox.register(cx.waker());
        match self.alert() {
            Some(alert) => Poll::Ready(alert),
            None => Poll::Pending,
        }
    }

    /// What the connection has to do now, besides its socket.
    #[inline]
    pub fn alert(&self) -> Option<Alert> {
        if self.is_killed() {
            Some(Alert::Killed)
        } else if self.outbox.bytes() > 0 {
            Some(Alert::Mail)
        } else if self.trim.load(RELAXED) && self.trim.swap(false, RELAXED) {
            Some(Alert::Trim)
        } else if self.has_pages.load(RELAXED) && self.has_pages.swap(false, Ordering::Acquire) {
            Some(Alert::Pages)
        } else {
            None
        }
    }

    /// Asks the connection to release its read buffer if that is empty.
    pub fn trim(&self) {
        self.trim.store(true, RELAXED);
        self.outbox.wake();
    }

    /// Marks the present request as waiting for pages of the pool.
    pub fn begin_disk_wait(&self) {
        self.waits_for_disk.store(true, RELAXED);
    }

    pub fn waits_for_disk(&self) -> bool {
        self.waits_for_disk.load(Ordering::Acquire)
    }

    /// Alerts the connection that the pages are there.
    pub fn end_disk_wait(&self) {
        self.waits_for_disk.store(false, Ordering::Release);
        self.has_pages.store(true, Ordering::Release);
        self.outbox.wake();
    }

    /// Bytes of replies and messages not sent yet.
    #[inline]
    pub fn waiting_bytes(&self) -> usize {
        self.output_bytes.load(RELAXED) + self.outbox.bytes()
    }

    /// Those of the waiting bytes that count against the limits.
    #[inline]
    pub fn counted_bytes(&self) -> usize {
        self.waiting_bytes().saturating_sub(OUTPUT_BYTES_FREE)
    }

    fn limit<'l>(&self, limits: &'l OutputLimits) -> &'l OutputLimit {
        match self.kind() {
            ClientKind::Normal | ClientKind::Master => &limits.normal,
            ClientKind::Replica => &limits.replica,
            ClientKind::Pubsub => &limits.pubsub,
        }
    }

    /// How many bytes may wait before the hard limit closes the client.
    #[inline]
    pub fn output_bytes_max(&self, limits: &OutputLimits) -> usize {
        match self.limit(limits).hard_bytes_max {
            0 => usize::MAX,
            // A replica may always be as far behind as the backlog is long.
            bytes_max => (bytes_max.max(self.backlog_bytes.load(RELAXED)) as usize)
                .saturating_add(OUTPUT_BYTES_FREE),
        }
    }

    /// Whether more output waits than `limits` allow for this kind of client.
    fn exceeds(&self, limits: &OutputLimits) -> bool {
        let counted = self.counted_bytes() as u64;
        let limit = self.limit(limits);
        let soft = limit.soft_bytes_max != 0 && counted >= limit.soft_bytes_max;
        let mut exceeds = counted > 0 && self.waiting_bytes() >= self.output_bytes_max(limits);
        if !soft {
            if self.over_soft_limit_since_s.load(RELAXED) != 0 {
                self.over_soft_limit_since_s.store(0, RELAXED);
            }
            return exceeds;
        }
        let now_s = steady_s();
        match self.over_soft_limit_since_s.load(RELAXED) {
            0 => self.over_soft_limit_since_s.store(now_s, RELAXED),
            since => exceeds |= now_s.saturating_sub(since) > u64::from(limit.soft_seconds_max),
        }
        exceeds
    }
}

/// The conditions of CLIENT KILL and CLIENT LIST. A client must meet all that are set.
#[derive(Default)]
pub struct ClientFilter {
    pub id: Option<u64>,
    pub addr: Option<String>,
    pub laddr: Option<String>,
    pub kind: Option<ClientKind>,
    pub user: Option<Arc<Identity>>,
    /// Skip this client.
    pub except: Option<u64>,
}

impl ClientFilter {
    pub fn matches(&self, client: &ClientInfo) -> bool {
        self.id.is_none_or(|id| client.id == id)
            && self.addr.as_ref().is_none_or(|addr| client.addr == *addr)
            && self
                .laddr
                .as_ref()
                .is_none_or(|laddr| client.laddr == *laddr)
            && self.kind.is_none_or(|kind| client.kind() == kind)
            && self.user.as_ref().is_none_or(|user| client.is_user(user))
            && self.except != Some(client.id)
    }
}

/// The connected clients by id.
#[derive(Default)]
pub struct Registry {
    clients: RwLock<BTreeMap<u64, Arc<ClientInfo>>>,
    /// The ids of the connections that do not count toward `maxclients`, and of some that are gone. Lock it after `clients`.
    uncounted: Mutex<BTreeSet<u64>>,
    last_id: AtomicU64,
    /// Clients closed because they did not read their replies (INFO `client_output_buffer_limit_disconnections`).
    pub output_limit_disconnections: AtomicU64,
    pub memory: ClientMemory,
    pub(crate) lease: super::lease::Lease,
}

impl Registry {
    /// An id never used before.
    pub fn next_id(&self) -> u64 {
        self.last_id.fetch_add(1, RELAXED) + 1
    }

    /// The id that the next client will get.
    pub(crate) fn upcoming_id(&self) -> u64 {
        self.last_id.load(RELAXED) + 1
    }

    /// Adds a client unless `clients_max` are connected already.
    pub fn insert(&self, client: Arc<ClientInfo>, clients_max: usize) -> bool {
        let mut clients = self.clients.write();
        let is_counted = |client: &&Arc<ClientInfo>| !self.uncounted.lock().contains(&client.id);
        // Clients that have disconnected make room, even if their threads have not noticed yet.
        let fits = clients.len() < clients_max || {
            let all: Vec<_> = clients.values().filter(is_counted).cloned().collect();
            all.len() < clients_max || all.len() - hung_up(&all).count() < clients_max
        };
        if fits {
            clients.insert(client.id, client);
        }
        fits
    }

    /// Closes a client and removes it from the registry. Returns true for one caller only, if several threads close
    /// the same client for whatever reason.
    pub fn end(&self, client: &ClientInfo) -> bool {
        // Do both steps under one lock. Otherwise one thread could find the client removed, another find it killed, and
        // neither count it. The client's own thread also removes it, when it notices the kill.
        let mut clients = self.clients.write();
        let was_seen = clients.remove(&client.id).is_some();
        let was_alive = client.kill();
        was_seen && was_alive
    }

    /// Removes a client; whether it was there.
    pub fn remove(&self, id: u64) -> bool {
        self.clients.write().remove(&id).is_some()
    }

    pub fn len(&self) -> usize {
        self.clients.read().len()
    }

    /// The connections that do not count toward `maxclients`.
    pub(crate) fn uncounted(&self) -> usize {
        let (clients, mut uncounted) = (self.clients.read(), self.uncounted.lock());
        uncounted.retain(|id| clients.contains_key(id));
        uncounted.len()
    }

    pub(crate) fn stop_counting(&self, id: u64) {
        self.uncounted.lock().insert(id);
    }

    #[cfg(test)]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn find(&self, id: u64) -> Option<Arc<ClientInfo>> {
        self.clients.read().get(&id).cloned()
    }

    /// Like `Registry::all`, without clients that have disconnected unnoticed by their threads. `own`, whose
    /// request is being answered, is always included.
    pub fn present(&self, own: u64) -> Vec<Arc<ClientInfo>> {
        without_gone(self.all(), own)
    }

    /// The clients for which `is_wanted` holds, in order of their ids. `is_wanted` must not use the registry.
    pub(crate) fn all_if(&self, is_wanted: impl Fn(&ClientInfo) -> bool) -> Vec<Arc<ClientInfo>> {
        let clients = self.clients.read();
        let wanted = clients.values().filter(|client| is_wanted(client));
        wanted.cloned().collect()
    }

    /// The clients that are logged in as `user`.
    pub(crate) fn of_user(&self, user: &Arc<Identity>) -> Vec<Arc<ClientInfo>> {
        match Login::clients_of(user) {
            Some(ids) => self.find_all(&ids),
            None => self.all_if(|client| client.is_user(user)),
        }
    }

    /// The clients with these ids, in this order.
    pub(crate) fn find_all(&self, ids: &[u64]) -> Vec<Arc<ClientInfo>> {
        let clients = self.clients.read();
        let named = ids.iter().filter_map(|id| clients.get(id));
        named.cloned().collect()
    }

    /// Up to `count` clients whose ids follow `id`, in their order.
    pub(super) fn after(&self, id: u64, count: usize) -> Vec<Arc<ClientInfo>> {
        let clients = self.clients.read();
        let later = clients.range(id + 1..).map(|(_, client)| client);
        later.take(count).cloned().collect()
    }

    /// The sum of a figure of all clients.
    pub(crate) fn sum(&self, figure: impl Fn(&ClientInfo) -> usize) -> usize {
        self.clients
            .read()
            .values()
            .map(|client| figure(client))
            .sum()
    }

    /// All clients in order of their ids, which is the order of their arrival.
    pub fn all(&self) -> Vec<Arc<ClientInfo>> {
        self.clients.read().values().cloned().collect()
    }

    /// Sends a message to `client`. Closes the client if more output waits than `limits` allow.
    pub fn send(&self, client: &ClientInfo, message: Bytes, limits: &OutputLimits) {
        self.send_lent(client, &message, limits);
    }

    /// Like `send`, for a message that is shared with other clients.
    pub fn send_lent(&self, client: &ClientInfo, message: &Bytes, limits: &OutputLimits) {
        if client.is_killed() {
            return;
        }
        let waker = client.outbox.push_for_waker(message);
        self.enforce_output_limit(client, limits);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Closes `client` if more output waits than `limits` allow; returns whether it is being closed.
    pub fn enforce_output_limit(&self, client: &ClientInfo, limits: &OutputLimits) -> bool {
        if client.counted_bytes() == 0 || client.is_killed() || !client.exceeds(limits) {
            return client.is_killed();
        }
        self.end_over_output_limit(client, client.counted_bytes());
        true
    }

    /// Closes a client whose reply of `bytes` bytes was too long to be built. A client that is being closed already
    /// is not counted again.
    pub fn end_unbuilt(&self, client: &ClientInfo, bytes: usize) {
        let waiting = bytes + client.outbox.bytes();
        self.end_over_output_limit(client, waiting.saturating_sub(OUTPUT_BYTES_FREE));
    }

    /// Closes `client` for exceeding its output limit. Both its own thread and the periodic check may call this.
    fn end_over_output_limit(&self, client: &ClientInfo, waiting: usize) {
        if !client.kill() {
            return;
        }
        self.output_limit_disconnections.fetch_add(1, RELAXED);
        tracing::warn!(
            "Client id={} addr={} laddr={} name={} omem={waiting} scheduled to be closed ASAP for overcoming of \
             output buffer limits.",
            client.id,
            client.addr,
            client.laddr,
            eagle_base::log::user_data(client.name())
        );
    }
}

#[cfg(test)]
mod tests;
