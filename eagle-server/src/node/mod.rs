//! The state of one node: `Node` is shared by all threads, `Thread` belongs to one worker thread.

pub(crate) mod archiving;
pub(crate) mod compression;
pub(crate) mod cursors;
pub(crate) mod debug_sleep;
pub(crate) mod lasting_slots;
mod later_counts;
pub(crate) mod paging;
pub(crate) mod quiet;
pub(crate) mod repair;
mod ring;
pub(crate) mod series_counts;
pub(crate) mod services;
pub(crate) mod shutdown;
pub(crate) mod spare_time;

use crate::memory::eviction::Candidates;
use crate::memory::pressure::{self, Pressure};
use crate::memory::release::MemoryRelease;
use crate::node::debug_sleep::DebugSleep;
use crate::node::paging::Paging;
use crate::pubsub::{Broker, RemoteListeners};
pub use crate::repl::random_hex_id;
use crate::repl::{Failover, Following, History, Link, Replicas, Syncs};
use crate::session::{
    BlockedTable, CachingFlags, ClientInfo, Monitors, Pause, Registry, WatchTable,
};
use crate::tracking::{Addressee, Delivery, Tracking, TurnChanges};
use bytes::Bytes;
use eagle_acl::Acl;
use eagle_base::clock::steady_ms;
pub use eagle_base::clock::{ExpiryClock, unix_ms};
use eagle_base::config::kind::Secret;
use eagle_base::config::{Config, Live, Snapshot};
use eagle_base::propagation::Stream;
use eagle_base::shared::{Copied, Local};
use eagle_cluster::migrate::{SlotsInTransfer, SocketCache};
use eagle_cluster::proxy::{Login, Pool, ProxyShared, Relay};
use eagle_cluster::{Cluster, Topology, lossless};
use eagle_core::store::{Keyspace, Lack, OpenReport, ReadSet, Worker};
use eagle_metrics::DefragStats;
use eagle_metrics::health::Signs;
use eagle_metrics::tap::Tap;
use eagle_metrics::{
    Counter, ErrorStats, KeySizes, LatencyMonitor, Peak, Rates, SlotStats, Slowlog, Stats,
    WorkerStats,
};
use eagle_persist::aof::{AofPlace, AppendLog, Manifest};
use eagle_persist::{Loading, Saving};
use eagle_script as script;
use eagle_tls::LiveTls;
use std::cell::{Cell, OnceCell, RefCell};
use std::path::PathBuf;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// One EagleDB process. The fields are grouped by their owner, but not nested: released versions have them public.
pub struct Node {
    // The process: owned by `server`.
    pub config: Live,
    /// The file that CONFIG REWRITE writes, if the server was started with one.
    pub config_file: Option<PathBuf>,
    /// 40 hex digits, new at every start.
    pub run_id: String,
    pub started_at_ms: u64,
    pub started: Instant,
    /// Clients are served: the listeners are open and the workers run.
    pub is_serving: AtomicBool,
    pub shutdown: crate::node::shutdown::Shutdown,
    pub sources: Sources,
    pub acl: Arc<Acl>,
    /// The certificates and authorities in force.
    pub tls: Arc<LiveTls>,
    pub scripts: script::Shared,

    // The pool and its memory: owned by `background`.
    /// Shared with the cluster, which deletes the keys of slots that move to other nodes.
    pub keyspace: Arc<Keyspace>,
    /// The report from opening the pool, and the time that took.
    pub opened: (OpenReport, Duration),
    /// The search for free pages of the pool.
    pub pressure: Pressure,
    /// Reads from the disk, while the pool is larger than its memory.
    pub paging: Paging,
    /// Asks threads to release the memory they keep.
    pub surrender: MemoryRelease,
    /// More data than `maxmemory` allows: the keyspace thread goes on evicting.
    pub evicting: AtomicBool,
    /// When the last warning was logged that the pool cannot grow.
    pub pool_full_at_ms: AtomicU64,
    /// The time up to which clients were told of expired keys.
    pub expiry_clock: ExpiryClock,
    /// Limits how many extra threads work on large values in place of the workers.
    pub bulk_threads: Semaphore,

    // Clients: owned by `session`, `pubsub` and `tracking`.
    pub clients: Registry,
    pub watch: WatchTable,
    /// Clients blocked on keys.
    pub blocked: BlockedTable,
    /// Subscriptions to channels.
    pub broker: Broker,
    /// Which clients cache which keys.
    pub tracking: Tracking,
    pub monitors: Monitors,
    pub pause: Pause,

    // The cluster, forwarding and MIGRATE: owned by `eagle_cluster`.
    /// Set if `cluster-enabled` is.
    pub cluster: Option<Arc<Cluster>>,
    /// The state that threads share to forward requests (`cluster-routing proxy`).
    pub proxy_shared: Arc<ProxyShared>,
    /// Subscriptions at other nodes, for clients of this one.
    pub relay: Arc<Relay>,
    /// Clients that subscribe to the keyspace events of other nodes.
    pub event_listeners: RemoteListeners,
    /// Clients that keep copies of keys of other nodes.
    pub caching_clients: RemoteListeners,
    pub slots_in_transfer: Arc<SlotsInTransfer>,
    /// Limits how many extra threads run MIGRATE.
    pub transfer_threads: Semaphore,
    /// Connections that MIGRATE keeps open for reuse.
    pub migrate_sockets_kept: Arc<AtomicUsize>,

    // Replication: owned by `repl`.
    /// The replication IDs and their offsets (INFO `master_replid`).
    pub history: History,
    /// The primary this node follows, if any.
    pub following: Following,
    /// The state of FAILOVER.
    pub failover: Failover,
    /// The replicas of this node.
    pub replicas: Arc<Replicas>,
    /// Snapshots for full synchronisation of replicas.
    pub syncs: Syncs,

    // Files: owned by `eagle_persist`.
    /// Snapshot files.
    pub saving: Saving,
    /// The append-only file.
    pub append_log: Arc<AppendLog>,
    /// The progress of a file being loaded.
    pub loading: Loading,
    /// The key counts of the last file that was loaded.
    pub loaded: LoadedCounts,
    /// Changes to the keyspace that no worker counts, minus those in the last snapshot; see [`Node::changes`].
    pub dirty: AtomicU64,

    // Statistics: owned by `eagle_metrics`.
    pub stats: Stats,
    pub errors: ErrorStats,
    /// The observations from which the health checks are computed.
    pub health: Signs,
    /// Objects freed in the background on request, as by UNLINK (INFO `lazyfreed_objects`).
    pub lazyfreed: Counter,
    /// Active defragmentation.
    pub defrag: DefragStats,
    pub slowlog: Slowlog,
    /// The other two logs of COMMANDLOG.
    pub large_requests: Slowlog,
    pub large_replies: Slowlog,
    /// How many keys there are of which size (INFO keysizes).
    pub key_sizes: KeySizes,
    /// Counters of each slot, if they are enabled.
    pub slot_stats: SlotStats,
    /// Whether requests are inspected, for the slot counters or to sample their keys.
    pub tap: Tap,
    pub latency: LatencyMonitor,
    pub rates: Rates,
    /// The most pool bytes ever in use.
    pub used_peak: Peak,
    /// Microseconds spent on active expiry.
    pub expire_cycle_us: AtomicU64,

    // Switches of the DEBUG command.
    /// DEBUG SLEEP.
    pub halt: DebugSleep,
    /// Active expiry is on (DEBUG SET-ACTIVE-EXPIRE). Otherwise expired keys are deleted only when accessed.
    pub active_expire: AtomicBool,
    /// RESTORE accepts payloads with a wrong checksum (DEBUG SET-SKIP-CHECKSUM-VALIDATION).
    pub forged_payloads: AtomicBool,
    /// Periodic work is paused (DEBUG PAUSE-CRON).
    pub cron_paused: AtomicBool,
}

/// The sources of requests other than clients. Commands start them (REPLICAOF, DEBUG LOADAOF) and they run commands, so
/// `server` passes them in to avoid a cycle of imports.
pub struct Sources {
    /// Follows a primary until the link has ended.
    pub follow_primary: fn(&Arc<Node>, &Arc<Link>),
    /// Loads the append-only files of a manifest. The error text is meant as the last line in the log about it.
    pub replay: fn(&Arc<Node>, &AofPlace, &Manifest) -> Result<(), String>,
}

/// The keys in a loaded file.
#[derive(Default)]
pub struct LoadedCounts {
    pub keys: AtomicU64,
    pub expired: AtomicU64,
}

impl Node {
    /// The search indexes in the pool.
    pub(crate) fn indexes(&self) -> &crate::indexing::Indexes {
        self.services().search.indexes()
    }

    /// Whether the node keeps all data of its source, even above `maxmemory`.
    #[inline]
    pub(crate) fn ignores_maxmemory(&self, config: &Config) -> bool {
        self.following.is_replica() && config.replication.replica_ignore_maxmemory
            || self.is_standby()
    }

    /// Returns the share of key look-ups that found their key, or `None` if there has been no look-up yet.
    pub(crate) fn hit_ratio(&self) -> Option<f64> {
        let hits = self.stats.sum(|worker| &worker.keyspace_hits);
        let all = hits + self.stats.sum(|worker| &worker.keyspace_misses);
        (all > 0).then(|| hits as f64 / all as f64)
    }

    /// `maxmemory`, as it applies to search.
    pub(crate) fn search_limit(&self) -> crate::indexing::Limit {
        let config = self.config.load();
        crate::indexing::Limit {
            maxmemory: config.memory.maxmemory,
            bounds_data: !self.ignores_maxmemory(&config),
        }
    }

    /// Returns the bytes that are used in the pool and for the keys' access times. It does not count the replication backlog, the fixed
    /// overhead of each database after the first, or search index data that is no longer needed.
    #[inline]
    pub(crate) fn data_bytes(&self) -> u64 {
        let used = self.keyspace.counted_bytes() + self.keyspace.clock_bytes();
        used.saturating_sub(self.indexes().memory.uncounted_bytes())
    }

    /// The resident memory outside the pool and the program: the heap, stacks, and temporary maps.
    pub(crate) fn heap_bytes(&self, resident: &eagle_metrics::resident::Resident) -> u64 {
        if self.opened.0.medium == eagle_core::pmem::MediumKind::Anonymous {
            return resident
                .anonymous
                .saturating_sub(self.keyspace.stored_bytes());
        }
        resident.anonymous
    }

    /// The bytes that `maxmemory` limits: the used bytes of the pool, and those of clients as far as they are counted.
    pub fn bounded_bytes(&self) -> u64 {
        self.data_bytes() + self.clients.counted_memory()
    }

    /// Sends a message to `client`, within its output limit.
    pub fn send(&self, client: &ClientInfo, message: Bytes) {
        let config = self.config.load();
        self.clients
            .send(client, message, &config.clients.client_output_buffer_limit);
    }

    /// A buffer for the part of the replication stream that a transaction adds. Create it after the slots are locked.
    #[inline]
    pub fn stream(&self) -> Stream {
        Stream::new(self.keeps_stream())
    }

    /// Whether changes made here are added to the replication stream. A replica has its primary's stream instead.
    #[inline]
    pub fn keeps_stream(&self) -> bool {
        self.keyspace.ring_is_on() && !self.following.is_replica()
    }

    /// Whether the cluster has made this primary a replica, and the node has not taken that role yet. Its stream must not grow: the
    /// successor would either take the bytes for its own, or need to send a full copy.
    pub(crate) fn is_demoted(&self) -> bool {
        let cluster = self.cluster.as_deref();
        cluster.is_some_and(|cluster| cluster.topology().my_primary().is_some())
            && !self.following.is_replica()
    }

    /// Whether the writes that no client asks for must wait, such as expiry and eviction.
    pub(crate) fn holds_own_writes(&self) -> bool {
        // In this order, since the pause of a failover ends after the demotion.
        self.pause.present().is_some()
            || self.may_lack_writes()
            || self.is_demoted()
            || self.is_damaged()
    }

    /// Returns true if this cluster primary may lack writes: it has not yet compared its data with that of its replicas, or has no term.
    pub(crate) fn may_lack_writes(&self) -> bool {
        let gate = self.cluster.as_deref().map(eagle_cluster::lossless::gate);
        gate.is_some_and(|gate| gate.may_lack_writes()) && !self.following.is_replica()
    }

    /// Whether damage was found in the pool.
    #[inline]
    pub(crate) fn is_damaged(&self) -> bool {
        self.keyspace.seals().damage().is_some()
    }

    /// Whether the last snapshot has failed, or the append-only file or the pool cannot be written.
    #[inline]
    pub(crate) fn has_disk_trouble(&self) -> bool {
        self.saving.is_troubled() || self.append_log.is_failing()
    }

    /// Whether expired keys stay in the keyspace for now, though no client sees them: while clients are paused, on
    /// a replica, whose primary sends the deletions, and in `import-mode` and `standby-mode`, where a client does; and
    /// while the disk has no room for changes.
    pub fn keeps_expired(&self, _now_ms: u64) -> bool {
        self.following.is_replica()
            || self.holds_own_writes()
            || self.config.load().memory.import_mode
            || self.is_standby()
            || self.keyspace.disk().lacks_room()
    }

    /// Whether `view` has locked a slot that a move has paused. Its expired keys must stay: the target has them already, and would raise
    /// their events again.
    pub(crate) fn hands_over(&self, view: &eagle_core::store::View<'_>) -> bool {
        let cluster = self
            .cluster
            .as_ref()
            .filter(|_| self.slots_in_transfer.any());
        cluster.is_some_and(|cluster| {
            cluster
                .jobs
                .paused
                .lock()
                .iter()
                .any(|slot| view.covers(slot))
        })
    }

    /// Notes that a write has failed because the pool cannot grow. Logs it at most every 30 s, as clients keep trying.
    pub fn tell_of_full_pool(&self, lack: Lack, _now_ms: u64) {
        const PERIOD_MS: u64 = 30_000;
        let now_ms = steady_ms();
        let before_ms = self.pool_full_at_ms.load(Ordering::Relaxed);
        if now_ms.saturating_sub(before_ms) >= PERIOD_MS
            && self.pool_full_at_ms.swap(now_ms, Ordering::Relaxed) == before_ms
        {
            let usage = self.keyspace.usage();
            tracing::warn!(
                "Writes are refused: the pool has {} bytes and cannot grow, as {}. Commands that delete data still work",
                usage.pages,
                pressure::reason(lack)
            );
        }
        self.health.pool_refusals.note(now_ms);
    }

    /// Turns tracking on for `client`, or changes its options. Returns false if the slots are not locked
    /// (`is_locked`) but must be.
    ///
    /// Changes are recorded only while a client tracks. So the first one needs all slots locked: otherwise it might
    /// read a value that a running command is about to replace, and never hear of that.
    pub fn start_tracking(
        &self,
        client: &Arc<ClientInfo>,
        flags: CachingFlags,
        redirect: u64,
        prefixes: &[&[u8]],
        is_locked: bool,
    ) -> bool {
        let _switching = self.tracking.switching.lock();
        if !is_locked && self.tracking.clients() == 0 {
            return false;
        }
        let was_off = self.tracking.enable(client, flags, redirect, prefixes);
        if was_off && !client.caching.stop_lingering() {
            // Changes are recorded from now on.
            self.keyspace.watchers().fetch_add(1, Ordering::AcqRel);
        }
        true
    }

    /// Turns tracking off for `client`. The keys it has read stay remembered until they change, since the client may
    /// turn tracking on again and would then be told of them. So changes are still recorded if any key is remembered.
    pub fn stop_tracking(&self, client: &ClientInfo) {
        let _switching = self.tracking.switching.lock();
        if self.tracking.disable(client) {
            if self.tracking.items() > 0 {
                client.caching.linger();
            } else {
                self.keyspace.watchers().fetch_sub(1, Ordering::AcqRel);
            }
        }
    }

    /// Ends all tracking of `client`, which is disconnecting.
    pub fn end_tracking(&self, client: &ClientInfo) {
        self.stop_tracking(client);
        if client.caching.stop_lingering() {
            self.keyspace.watchers().fetch_sub(1, Ordering::AcqRel);
        }
    }

    /// Removes `client` from everything that sends it messages.
    pub fn forget_listener(&self, client: &ClientInfo) {
        self.broker.leave(client);
        self.stop_tracking(client);
        self.monitors.remove(client);
    }

    /// Sends invalidations to the clients that cache keys. `tell` says what has changed.
    pub fn tell_caches(&self, tell: impl FnOnce(&Tracking, &Delivery<'_>)) {
        let own = self.tell_caches_but(None, tell);
        debug_assert!(
            own.is_empty(),
            "it is for a client only if that has changed them"
        );
    }

    /// The same if client `own` made the change: its own messages are returned, for the caller to place around its
    /// reply. If `own` redirects its invalidations to another client, that one gets them after all others.
    pub fn tell_caches_but(
        &self,
        own: Option<u64>,
        tell: impl FnOnce(&Tracking, &Delivery<'_>),
    ) -> OwnInvalidations {
        let returned = RefCell::new(OwnInvalidations::default());
        let late: RefCell<Vec<(u64, Bytes)>> = RefCell::default();
        // Held for all messages, so that all clients see the changes of two threads in the same order.
        let publish_guard = OnceCell::new();
        // Pairs with a reader, which is remembered before it reads: this makes sure that we see it.
        std::sync::atomic::fence(Ordering::SeqCst);
        let delivery = Delivery {
            clients: &self.clients,
            send: &|Addressee { tracker, target }, message| {
                publish_guard.get_or_init(|| self.broker.lock());
                let is_own = |client: &ClientInfo| own == Some(client.id);
                match (is_own(tracker), is_own(target)) {
                    (true, true) => returned.borrow_mut().behind.push(message),
                    (false, true) => returned.borrow_mut().amid.push(message),
                    (true, false) => late.borrow_mut().push((target.id, message)),
                    (false, false) => self.send(target, message),
                }
            },
        };
        tell(&self.tracking, &delivery);
        for (id, message) in late.into_inner() {
            if let Some(target) = self.clients.find(id) {
                self.send(&target, message);
            }
        }
        returned.into_inner()
    }

    /// Adds to the count of changes since the last snapshot.
    pub fn note_changes(&self, changes: u64) {
        if changes != 0 {
            self.dirty.fetch_add(changes, Ordering::Relaxed);
        }
    }

    /// Changes to the keyspace since the last snapshot (INFO `rdb_changes_since_last_save`).
    pub fn changes(&self) -> u64 {
        let counted = self.stats.sum(|worker| &worker.changes);
        // Changes that are in a snapshot are subtracted from the shared count only, so it may wrap.
        self.dirty.load(Ordering::Relaxed).wrapping_add(counted)
    }

    /// Subtracts the changes that a snapshot contains.
    pub fn forgive_changes(&self, changes: u64) {
        self.dirty.fetch_sub(changes, Ordering::Relaxed);
    }
}

/// The invalidations that are for the client that made the change.
#[derive(Default)]
pub struct OwnInvalidations {
    /// Redirected to it by other clients: sent as soon as the key has changed.
    pub amid: Vec<Bytes>,
    /// For keys it tracks itself: sent after the reply.
    pub behind: Vec<Bytes>,
}

impl OwnInvalidations {
    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.amid.is_empty() && self.behind.is_empty()
    }

    /// All of them, in order.
    pub fn into_list(mut self) -> Vec<Bytes> {
        self.amid.append(&mut self.behind);
        self.amid
    }
}

/// The state of one worker thread. The thread's connections share it by `Rc`.
pub struct Thread {
    pub node: Arc<Node>,
    pub worker: RefCell<Worker>,
    pub stats: Arc<WorkerStats>,
    pub migrate_sockets: Rc<RefCell<SocketCache>>,
    /// Used while a script holds `worker`.
    spare: OnceCell<RefCell<Worker>>,
    /// Idle connections. They are served while a slow script keeps this thread busy.
    pub parked: RefCell<Vec<Weak<dyn Parked>>>,
    /// The slots that the present request has read, if it reads several keys.
    pub seen: ReadSet,
    /// The channel whose subscribers were last checked for disconnects, in the present batch of requests.
    asked_for: RefCell<Option<Box<[u8]>>>,
    /// When a request last had to wait for slots that another thread held for too long.
    pub slots_held_at: Cell<Option<Instant>>,
    /// How much of this thread's wait for locks is in the statistics already, in nanoseconds.
    pub waited_ns_counted: Cell<u64>,
    /// A slow script keeps this thread busy.
    pub stuck: Arc<AtomicBool>,
    /// The Lua interpreters of scripts and functions.
    pub engines: script::Engines,
    /// Connections to other nodes for forwarded commands.
    pub proxy: Rc<Pool>,
    /// The keys that the present turn of a connection has changed, for clients in broadcast mode.
    pub turn: RefCell<TurnChanges>,
    /// The keys that this thread will evict next.
    pub candidates: RefCell<Candidates>,
    /// Replies wait here for lossless failover. Outside a cluster it is always off.
    pub(crate) lossless: Arc<lossless::Gate>,
    config: Local<Config>,
    topology: Local<Topology>,
}

/// An idle connection. Any code that runs on its thread can serve it.
pub trait Parked {
    /// Runs the requests that have arrived, if the connection is idle.
    fn serve(&self);
}

impl Thread {
    /// The configuration in force. Cheaper than asking the node, whose copy all threads share.
    #[inline]
    pub fn config(&self) -> Snapshot {
        self.config.get(self.node.config.shared())
    }

    /// Whether this snapshot, taken by this thread, is still the configuration in force.
    #[inline]
    pub fn is_in_force(&self, config: &Snapshot) -> bool {
        self.config.is_present(self.node.config.shared(), config)
    }

    /// Reads one thing from the configuration in force. Cheaper than taking a snapshot.
    #[inline]
    pub fn with_config<T>(&self, read: impl FnOnce(&Config) -> T) -> T {
        self.config.with(self.node.config.shared(), read)
    }

    /// The present topology of the cluster. Cheaper than asking the cluster.
    #[inline]
    pub fn topology(&self, cluster: &Cluster) -> Copied<Topology> {
        self.topology.get(cluster.shared_topology())
    }

    /// Whether to check which subscribers of `channel` have disconnected: once per batch, as long as the batch
    /// publishes to no other channel in between.
    pub fn asks_for(&self, channel: &[u8]) -> bool {
        let mut asked_for = self.asked_for.borrow_mut();
        let is_new = asked_for.as_deref() != Some(channel);
        if is_new {
            *asked_for = Some(channel.into());
        }
        is_new
    }

    /// Starts a new batch.
    #[inline]
    pub fn forget_asked(&self) {
        let mut asked_for = self.asked_for.borrow_mut();
        if asked_for.is_some() {
            *asked_for = None;
        }
    }

    /// Sends what is new in the replication stream to the replicas that are in step. To be called before replies leave, so
    /// that a client is told of no change that these replicas would lack if this process ended now.
    #[inline]
    pub fn send_stream(&self) {
        let (replicas, keyspace) = (&self.node.replicas, &self.node.keyspace);
        if replicas.follow() && replicas.may_lack(keyspace.ring_head()) {
            let sent = replicas.send(keyspace.ring_head());
            self.stats.net_repl_output_bytes.add(sent as u64);
        }
    }

    /// Ends a turn: tells the clients in broadcast mode of all its changes at once, and frees values that it has removed.
    #[inline]
    pub fn end_turn(&self) {
        if !self.turn.borrow().is_empty() {
            self.send_broadcasts();
        }
        // A slow script has the worker while its hook serves other connections.
        if !self.node.cron_paused.load(Ordering::Relaxed)
            && let Ok(mut worker) = self.worker.try_borrow_mut()
        {
            self.node.keyspace.reap_own(&mut worker);
        }
    }

    #[inline(never)]
    fn send_broadcasts(&self) {
        let changes = self.turn.take();
        self.node
            .tell_caches(|tracking, to| tracking.broadcast(&changes, to));
    }

    /// The worker to use while a script holds the other one.
    pub fn spare_worker(&self) -> &RefCell<Worker> {
        self.spare
            .get_or_init(|| RefCell::new(self.node.keyspace.worker()))
    }

    /// Releases the memory that this thread keeps for its next writes, except for what a running script uses.
    pub fn give_back(&self) {
        let guard = self.node.keyspace.pin();
        for worker in std::iter::once(&self.worker).chain(self.spare.get()) {
            if let Ok(mut worker) = worker.try_borrow_mut() {
                worker.give_back(&guard);
            }
        }
    }

    /// Serves the idle connections.
    pub fn serve_parked(&self) {
        let parked: Vec<_> = self.parked.borrow().clone();
        for connection in parked.iter().filter_map(Weak::upgrade) {
            connection.serve();
        }
    }

    /// Adds a connection to those served while a script keeps the thread busy.
    pub fn park(&self, connection: Weak<dyn Parked>) {
        let mut parked = self.parked.borrow_mut();
        if parked.len() == parked.capacity() {
            parked.retain(|other| other.strong_count() > 0);
            // Doubling the capacity puts off the next search for closed connections.
            let kept = parked.len();
            parked.reserve(kept);
        }
        parked.push(connection);
    }

    pub fn new(node: Arc<Node>) -> Thread {
        let worker = RefCell::new(node.keyspace.worker());
        let stats = node.stats.worker();
        let proxy = Pool::new(
            {
                let node = node.clone();
                move || node.login()
            },
            node.proxy_shared.clone(),
        );
        let migrate_sockets = SocketCache::new(node.migrate_sockets_kept.clone());
        let gate = node.cluster.as_deref().map(lossless::gate);
        Thread {
            lossless: gate.cloned().unwrap_or_default(),
            node,
            worker,
            stats,
            migrate_sockets: Rc::new(RefCell::new(migrate_sockets)),
            engines: Default::default(),
            spare: OnceCell::new(),
            parked: RefCell::default(),
            seen: ReadSet::default(),
            asked_for: RefCell::default(),
            slots_held_at: Cell::new(None),
            waited_ns_counted: Cell::new(eagle_core::sync::waiting::waited_ns()),
            stuck: Arc::default(),
            proxy,
            turn: RefCell::default(),
            candidates: RefCell::default(),
            config: Local::default(),
            topology: Local::default(),
        }
    }
}

impl Node {
    /// How this node logs in at other nodes, with TLS if `tls-cluster` is set.
    pub fn login(&self) -> Login {
        Login {
            connector: self.tls.cluster_connector(),
            ..login(&self.config.load())
        }
    }
}

/// How this node logs in at other nodes: with its credentials for the primary, or else with the password that it
/// requires itself.
pub fn login(config: &Config) -> Login {
    let copy = |secret: &Secret| secret.as_bytes().to_vec().into();
    let replication = &config.replication;
    if replication.masterauth.is_empty() {
        return Login {
            username: Default::default(),
            password: copy(&config.security.requirepass),
            connector: None,
        };
    }
    Login {
        username: copy(&replication.masteruser),
        password: copy(&replication.masterauth),
        connector: None,
    }
}
