//! Builds a node from its configuration, runs it, and shuts it down.
//!
//! ```text
//!   main thread     listeners, signals, client cron, cluster bus            (one runtime)
//!   worker-N        connections and their commands                          (one runtime each)
//!   metrics         the pages for monitoring, if asked for                  (a runtime of its own)
//!   keyspace        active expiry, freeing of large deletes                 (no runtime)
//! ```

use crate::acl::{Acl, Declaration};
use crate::clock::unix_ms;
use crate::cluster::{self, Cluster};
use crate::command;
use crate::command::append_log;
use crate::command::bulk;
use crate::command::family::scripting;
use crate::config::file::Startup;
use crate::config::special::{EventClasses, PrimaryAddress};
use crate::config::topic::PubsubDefault;
use crate::config::{Config, Live};
use crate::cron;
use crate::exposition::{self, Observed};
use crate::log;
use crate::metrics::{SlotStats, Stats};
use crate::net::{self, Listener, Listening, Pool};
use crate::node::{Node, random_hex_id};
use crate::opening::{self, Source};
use crate::persist::aof::AppendLog;
use crate::proc_title::ProcTitle;
use crate::reconfigure::{self, own_descriptors, worker_count};
use crate::repl::{History, LinkPhase, Recast, Replicas};
use crate::service_manager::ServiceManager;
use crate::session::{PauseMode, PausedBy};
use crate::shutdown::SIGNALS;
use crate::signals;
use crate::tls::LiveTls;
use eagle_core::process::Signals;
use eagle_core::store::{Access, Keyspace, OpenReport};
use std::path::PathBuf;
use std::pin::pin;
use std::process::ExitCode;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use zeroize::Zeroize;

/// Runs a server until it is told to end. `title` is `None` if the process title cannot be changed. The process must
/// already be in its working directory.
pub fn run(startup: Startup, title: Option<ProcTitle>) -> ExitCode {
    let Startup {
        config,
        file,
        inert,
        mut users,
        ..
    } = startup;
    // Must be done before there are other threads.
    let signals = Signals::take(&SIGNALS).ok();
    let config = Live::new(config);
    let settings = config.snapshot();
    if let Err(error) = log::start(&settings.process.logfile, settings.process.loglevel as u8) {
        eprintln!("Can't open the log file: {error}");
        return ExitCode::FAILURE;
    }
    for name in inert {
        tracing::warn!("The directive '{name}' has no effect in EagleDB");
    }
    reconfigure::follow(&config);
    if let Some(title) = title {
        reconfigure::show_title(&config, title);
    }
    let acl = load_users(&settings, &users);
    users.zeroize();
    match acl.and_then(|acl| serve(config, file, acl, signals)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // If the log is a file, the user may not look there, so also print the error.
            if !settings.process.logfile.is_empty() {
                eprintln!("{error}");
            }
            tracing::error!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Reads the users from the configuration file or the ACL file.
fn load_users(settings: &Config, lines: &[Vec<Vec<u8>>]) -> Result<Acl, String> {
    let security = &settings.security;
    if !security.aclfile.is_empty() && !lines.is_empty() {
        return Err(
            "Configuring Redis with users defined in redis.conf and at the same setting an ACL file path is invalid. \
             This setup is very likely to lead to configuration errors and security holes, please define either an \
             ACL file or declare users directly in your redis.conf, but not both."
                .to_owned(),
        );
    }
    let acl = Acl::new(command::acl_catalogue());
    if !security.requirepass.is_empty() {
        acl.set_default_password(security.requirepass.as_bytes());
    }
    let all_channels = security.acl_pubsub_default == PubsubDefault::AllChannels;
    // Each line was checked when the file was read.
    let declarations: Vec<Declaration> = lines
        .iter()
        .filter_map(|words| Declaration::read(words).ok())
        .collect();
    acl.declare(&declarations, all_channels).map_err(|error| {
        tracing::warn!("{}", String::from_utf8_lossy(&error));
        "Critical error while loading ACLs. Exiting.".to_owned()
    })?;
    if !security.aclfile.is_empty() {
        acl.load(&security.aclfile, all_channels)
            .map_err(|faults| {
                format!(
                    "Aborting Redis startup because of ACL errors: {}",
                    String::from_utf8_lossy(&faults)
                )
            })?;
    }
    Ok(acl)
}

fn serve(
    config: Live,
    config_file: Option<PathBuf>,
    acl: Acl,
    signals: Option<Signals>,
) -> Result<(), String> {
    let started = Instant::now();
    let settings = config.snapshot();
    tracing::warn!("EagleDB is starting");
    tracing::warn!(
        "EagleDB version={}, Redis compatibility={}, bits=64, pid={}",
        env!("CARGO_PKG_VERSION"),
        crate::config::command_line::REDIS_VERSION,
        std::process::id()
    );
    raise_descriptor_limit(&config)?;
    let tls = LiveTls::start(&config)?;
    write_pidfile(&settings);
    let service_manager = ServiceManager::find(&settings);

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| format!("Can't start the runtime: {error}"))?;
    // Bind before touching the data: another server may be using the port.
    let listeners = {
        let _inside = runtime.enter();
        net::bind_configured(&settings)?
    };
    // Log the port, so that whoever started the server can see it.
    tracing::warn!(
        "Listening on port {}, PID: {}",
        settings.main_port(),
        std::process::id()
    );
    if settings.tls.tls_port != 0 {
        tracing::info!("TLS is spoken on port {}", settings.tls.tls_port);
    }
    let observed = Observed::default();
    let monitoring = exposition::start(&settings, &observed, &tls)?;
    opening::settle_place(&config)?;
    let opened = opening::open(&config.snapshot())?;
    let keyspace = Arc::new(opened.keyspace);

    let mut running = None;
    if settings.cluster.cluster_enabled {
        let _inside = runtime.enter();
        let started = cluster::start::start(&settings, &keyspace)?;
        started.use_tls(&tls);
        running = Some(started);
    }
    let of_cluster = running.as_ref().map(|running| running.cluster.clone());
    let node = Node::new(
        config,
        config_file,
        acl,
        keyspace,
        of_cluster,
        (opened.report, opened.took),
        started,
    );
    let node = Arc::new(Node { tls, ..node });
    if let Some(signals) = signals {
        node.shutdown.obey(signals);
    }
    node.saving.begin_at(unix_ms() / 1000);
    scripting::load_libraries(&node);
    // This is the only place that sets it.
    let _ = observed.set(Arc::downgrade(&node));
    if let Some(cluster) = &node.cluster {
        cluster.listen(Box::new(ClientsOf(Arc::downgrade(&node))));
    }
    follow_config(&node);
    append_log::watch(&node);
    command::follow::start(&node);
    node.follow_ring();
    let serving = serve_until_shutdown(
        &node,
        listeners,
        opened.source,
        running.as_mut(),
        &service_manager,
    );
    let outcome = runtime.block_on(serving);
    drop(runtime);
    if let Some(monitoring) = monitoring {
        monitoring.join();
    }
    // These connections must stay open until the process ends.
    std::mem::forget(node.shutdown.take_open());
    let ended = take_down(node, running);
    remove_pidfile(&settings);
    outcome.and(ended)
}

/// Connects the cluster with this node and its clients.
struct ClientsOf(Weak<Node>);

impl cluster::Listener for ClientsOf {
    fn published(&self, channel: &[u8], message: &[u8], sharded: bool) {
        if let Some(node) = self.0.upgrade() {
            command::deliver_published(&node, channel, message, sharded);
        }
    }

    fn replication(&self) -> cluster::ReplicationView {
        let Some(node) = self.0.upgrade() else {
            return Default::default();
        };
        let link = node.following.link();
        let is_paused = node.pause.is_asked_by(PausedBy::Failover, unix_ms());
        // A command that had a slot locked before the pause may still be writing. If all slots can be locked, there
        // is none, and the offset below is final.
        let is_still = is_paused
            && node
                .keyspace
                .try_lock(Access::All, Duration::ZERO)
                .is_some();
        let is_incomplete = link
            .as_ref()
            .is_some_and(|link| link.phase() == LinkPhase::Sync);
        cluster::ReplicationView {
            // For other nodes, a replica with offset 0 is one that is still loading.
            offset: match is_incomplete {
                true => 0,
                false => node.keyspace.ring_head(),
            },
            data_age_ms: link.and_then(|link| link.data_age_ms(unix_ms())),
            is_still,
        }
    }

    fn pause_writes(&self, until_ms: Option<u64>) {
        if let Some(node) = self.0.upgrade() {
            match until_ms {
                Some(until_ms) => {
                    let (by, mode) = (PausedBy::Failover, PauseMode::Write);
                    node.pause.start(by, until_ms, mode, unix_ms());
                }
                None => node.pause.end(PausedBy::Failover),
            }
        }
    }

    fn follow(&self, (host, port): (String, u16), has_my_data: bool) {
        if let Some(node) = self.0.upgrade() {
            node.following.recast(Recast {
                primary: Some(PrimaryAddress { host, port }),
                keeps_copy: has_my_data,
                flush: false,
            });
        }
    }

    fn lead(&self, flush: bool) {
        if let Some(node) = self.0.upgrade() {
            node.following.recast(Recast {
                primary: None,
                keeps_copy: false,
                flush,
            });
        }
    }

    fn reshaped(&self, topology: &cluster::Topology) {
        if let Some(node) = self.0.upgrade() {
            node.slot_stats.reset(|slot| !topology.is_my_shards(slot));
            node.tell_caches(|tracking, to| {
                tracking.lose_slots(|slot| !topology.is_my_shards(slot), to);
            });
            command::follow_slots(&node, |slot| !topology.is_my_shards(slot));
        }
    }
}

/// Directives that the storage engine uses.
const THRESHOLDS: &[&str] = &[
    "hash-max-listpack-entries",
    "hash-max-listpack-value",
    "list-max-listpack-size",
    "zset-max-listpack-entries",
    "zset-max-listpack-value",
    "maxmemory-policy",
    "notify-keyspace-events",
    "set-max-intset-entries",
    "stream-node-max-bytes",
    "stream-node-max-entries",
];

fn set_thresholds(keyspace: &Keyspace, config: &Config) {
    let bound = |value: u64| u32::try_from(value).unwrap_or(u32::MAX);
    let (settings, encoding) = (keyspace.settings(), &config.encoding);
    settings
        .clocks_count_uses
        .store(config.memory.maxmemory_policy.is_lfu(), Ordering::Relaxed);
    let events = config.monitoring.notify_keyspace_events;
    settings
        .note_created
        .store(events.publish(EventClasses::NEW_KEY), Ordering::Relaxed);
    settings
        .hash_packed_entries_max
        .store(bound(encoding.hash_max_listpack_entries), Ordering::Relaxed);
    settings
        .list_fill
        .store(encoding.list_max_listpack_size, Ordering::Relaxed);
    settings
        .hash_packed_value_max
        .store(bound(encoding.hash_max_listpack_value), Ordering::Relaxed);
    settings
        .set_intset_entries_max
        .store(bound(encoding.set_max_intset_entries), Ordering::Relaxed);
    settings
        .stream_node_bytes_max
        .store(encoding.stream_node_max_bytes, Ordering::Relaxed);
    settings
        .stream_node_entries_max
        .store(encoding.stream_node_max_entries, Ordering::Relaxed);
    settings
        .zset_packed_entries_max
        .store(bound(encoding.zset_max_listpack_entries), Ordering::Relaxed);
    settings
        .zset_packed_value_max
        .store(bound(encoding.zset_max_listpack_value), Ordering::Relaxed);
}

/// Connects the parts of the server that must act when directives change.
fn follow_config(node: &Arc<Node>) {
    node.config.on_apply(&["loglevel"], |change| {
        log::set_level(change.new.process.loglevel as u8);
        Ok(())
    });
    set_thresholds(&node.keyspace, &node.config.load());
    let keyspace = Arc::downgrade(&node.keyspace);
    node.config.on_apply(THRESHOLDS, move |change| {
        if let Some(keyspace) = keyspace.upgrade() {
            set_thresholds(&keyspace, change.new);
        }
        Ok(())
    });
    let clients = Arc::downgrade(node);
    node.config
        .on_apply(&["maxmemory", "maxmemory-clients"], move |change| {
            let bytes_max = change.new.client_bytes_max();
            if let (Some(node), Some(bytes_max)) = (clients.upgrade(), bytes_max) {
                let limits = &change.new.clients.client_output_buffer_limit;
                node.clients.recount_memory(bytes_max, limits);
            }
            Ok(())
        });
    let acl = node.acl.clone();
    node.config.on_apply(&["requirepass"], move |change| {
        acl.set_default_password(change.new.security.requirepass.as_bytes());
        Ok(())
    });
    let evicts = Arc::downgrade(node);
    node.config.on_apply(&["maxmemory"], move |_| {
        // The keyspace thread checks whether there is more data than allowed now.
        if let Some(node) = evicts.upgrade() {
            node.evicting.store(true, Ordering::Relaxed);
        }
        Ok(())
    });
    let Some(cluster) = node.cluster.as_ref().map(Arc::downgrade) else {
        return;
    };
    node.config
        .on_apply(cluster::start::DIRECTIVES, move |change| {
            match cluster.upgrade() {
                Some(cluster) => Ok(cluster::start::apply_config(&cluster, change.new)?),
                None => Ok(()),
            }
        });
}

async fn serve_until_shutdown(
    node: &Arc<Node>,
    listeners: Vec<Listener>,
    source: Option<Source>,
    bus: Option<&mut cluster::start::Running>,
    service_manager: &ServiceManager,
) -> Result<(), String> {
    let settings = node.config.snapshot();
    let pool = Pool::start(node, worker_count(&settings))
        .map_err(|error| format!("Can't start the workers: {error}"))?;
    tracing::warn!("Server initialized");
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(cron::clients(node.clone()));
    tasks.spawn(cron::certificates(node.clone()));
    tasks.spawn(obey_halts(node.clone()));
    let signals = tasks.spawn(signals::obey(node.clone()));
    let mut loading = pin!(make_ready(node, source));
    // If the file is loaded quickly, clients get no LOADING errors: they wait to be accepted.
    let mut loaded = tokio::select! {
        biased;
        loaded = &mut loading => Some(loaded),
        () = node.loading.shown() => None,
    };
    let listening = Listening::start(node, &pool, listeners)
        .map_err(|error| format!("Can't accept connections: {error}"))?;
    if loaded.is_none() {
        loaded = Some(loading.await);
    }
    let mut background = None;
    let outcome = match loaded {
        // The shutdown has also stopped the loading.
        _ if node.shutdown.is_requested() => Ok(()),
        Some(Err(error)) => {
            node.shutdown.begin();
            Err(error)
        }
        _ => {
            background = Some(
                cron::Background::start(node)
                    .map_err(|error| format!("Can't start the keyspace thread: {error}"))?,
            );
            if let Some(bus) = bus {
                bus.spawn();
            }
            if let Some(link) = node.following.link() {
                command::follow::begin(node, link);
            }
            node.is_serving.store(true, Ordering::Release);
            tracing::info!("Ready to accept connections");
            service_manager.tell_ready(node);
            Ok(())
        }
    };

    node.shutdown.requested().await;
    // Before the waits below, because a snapshot may need slots that a script has locked.
    node.scripts.running.end_all();
    node.saving.close();
    node.append_log.give_up_rewrite();
    node.syncs.cancel();
    service_manager.tell_ending();
    listening.ended().await;
    // It was kept until here to handle a second SIGINT.
    signals.abort();
    while tasks.join_next().await.is_some() {}
    // A script that is ending, or a change of the listeners, may still hold it for a moment.
    while Arc::strong_count(&pool) > 1 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    if let Ok(pool) = Arc::try_unwrap(pool) {
        pool.join();
    }
    if let Some(background) = background {
        background.join();
    }
    node.following.join();
    // No thread is left that could start another snapshot or change anything.
    node.saving.join();
    node.append_log.close();
    outcome
}

/// Loads a file if there is one, and starts the append-only file if it is enabled.
async fn make_ready(node: &Arc<Node>, source: Option<Source>) -> Result<(), String> {
    if !node.config.load().persistence.appendonly {
        return load(node, source).await;
    }
    // Clients that are connected already must not write between the end of the loading and the start of the
    // append-only file.
    node.pause
        .start(PausedBy::Server, u64::MAX, PauseMode::Write, unix_ms());
    let mut outcome = load(node, source).await;
    if outcome.is_ok() && !node.shutdown.is_requested() {
        let owner = node.clone();
        let mut starting = tokio::task::spawn_blocking(move || append_log::start(&owner));
        let started = tokio::select! {
            started = &mut starting => started,
            () = node.shutdown.requested() => {
                node.append_log.give_up_rewrite();
                starting.await
            }
        };
        outcome = started.unwrap_or_else(|error| Err(error.to_string()));
    }
    node.pause.end(PausedBy::Server);
    outcome
}

/// Loads a file, if there is one, while this thread continues with other work. Stops if the server is shut down.
async fn load(node: &Arc<Node>, source: Option<Source>) -> Result<(), String> {
    let Some(source) = source else {
        return Ok(());
    };
    let owner = node.clone();
    let mut loading = tokio::task::spawn_blocking(move || source.load_into(&owner));
    let loaded = tokio::select! {
        loaded = &mut loading => loaded,
        () = node.shutdown.requested() => {
            node.loading.cancel();
            loading.await
        }
    };
    loaded.map_err(|error| format!("Loading failed: {error}"))?
}

/// Blocks this thread's runtime, and so the cluster bus, during DEBUG SLEEP.
async fn obey_halts(node: Arc<Node>) {
    tokio::select! {
        () = node.shutdown.requested() => {}
        () = node.halt.obey() => {}
    }
}

/// Completes the shutdown: closes the pool cleanly once nothing uses it.
fn take_down(node: Arc<Node>, running: Option<cluster::start::Running>) -> Result<(), String> {
    const IN_USE: &str =
        "The pool is still in use at shutdown; it will be recovered at the next start";
    let Node {
        keyspace, cluster, ..
    } = Arc::into_inner(node).ok_or(IN_USE)?;
    drop(cluster);
    if let Some(running) = running {
        running.join();
    }
    let closed = Arc::into_inner(keyspace).ok_or(IN_USE)?.close();
    closed.map_err(|error| format!("Can't close the pool: {error}"))?;
    tracing::warn!("EagleDB is now ready to exit, bye bye...");
    Ok(())
}

/// Raises the limit of open files for `maxclients` and the server's own needs. If the system does not allow enough,
/// lowers `maxclients`: a client without a file descriptor would wait forever.
fn raise_descriptor_limit(config: &Live) -> Result<(), String> {
    let settings = config.snapshot();
    let own = own_descriptors(&settings);
    let wanted = u64::from(settings.clients.maxclients) + own;
    let mut limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    let allowed = limit.current.unwrap_or(u64::MAX);
    if allowed >= wanted {
        return Ok(());
    }
    let possible = limit.maximum.map_or(wanted, |maximum| maximum.min(wanted));
    limit.current = Some(possible);
    let raised = rustix::process::setrlimit(rustix::process::Resource::Nofile, limit);
    let allowed = if raised.is_ok() { possible } else { allowed };
    if allowed >= wanted {
        return Ok(());
    }
    let clients = allowed.saturating_sub(own) as u32;
    if clients == 0 {
        return Err(format!(
            "Your current 'ulimit -n' of {allowed} is not enough for the server to start. Please increase your open \
             file limit to at least {wanted}. Exiting."
        ));
    }
    config.update(|config| config.clients.maxclients = clients);
    tracing::warn!(
        "Current maximum open files is {allowed}. maxclients has been reduced to {clients} to compensate for low \
         ulimit. If you need higher maxclients increase 'ulimit -n'."
    );
    Ok(())
}

fn write_pidfile(settings: &Config) {
    let path = pidfile(settings);
    if !path.is_empty() && std::fs::write(path, format!("{}\n", std::process::id())).is_err() {
        tracing::warn!("Failed to write PID file: {path}");
    }
}

fn remove_pidfile(settings: &Config) {
    let path = pidfile(settings);
    if !path.is_empty() {
        let _ = std::fs::remove_file(path);
    }
}

fn pidfile(settings: &Config) -> &str {
    let process = &settings.process;
    if process.pidfile.is_empty() && process.daemonize {
        "/var/run/redis.pid"
    } else {
        &process.pidfile
    }
}

impl Node {
    /// A node that serves `keyspace`.
    pub(crate) fn new(
        config: Live,
        config_file: Option<PathBuf>,
        acl: Acl,
        keyspace: Arc<Keyspace>,
        cluster: Option<Arc<Cluster>>,
        opened: (OpenReport, Duration),
        started: Instant,
    ) -> Node {
        let history = History::open(&keyspace);
        let append_log = AppendLog::new(keyspace.clone());
        Node {
            config,
            config_file,
            acl: Arc::new(acl),
            tls: Default::default(),
            keyspace,
            cluster,
            clients: Default::default(),
            watch: Default::default(),
            blocked: Default::default(),
            broker: Default::default(),
            tracking: Default::default(),
            proxy_shared: Default::default(),
            relay: Default::default(),
            event_listeners: Default::default(),
            caching_clients: Default::default(),
            monitors: Default::default(),
            pause: Default::default(),
            slots_in_transfer: Default::default(),
            bulk_threads: tokio::sync::Semaphore::new(bulk::THREADS_MAX),
            transfer_threads: tokio::sync::Semaphore::new(bulk::THREADS_MAX),
            stats: Stats::new(command::table().entries().len()),
            errors: Default::default(),
            lazyfreed: Default::default(),
            defrag: Default::default(),
            migrate_sockets_kept: Default::default(),
            slowlog: Default::default(),
            slot_stats: SlotStats::new(eagle_core::store::SLOTS),
            latency: Default::default(),
            scripts: Default::default(),
            rates: Default::default(),
            used_peak: Default::default(),
            shutdown: Default::default(),
            halt: Default::default(),
            surrender: Default::default(),
            run_id: random_hex_id(),
            history,
            following: Default::default(),
            failover: Default::default(),
            replicas: Arc::new(Replicas::new(unix_ms() / 1000)),
            syncs: Default::default(),
            started_at_ms: unix_ms(),
            started,
            active_expire: true.into(),
            forged_payloads: false.into(),
            cron_paused: false.into(),
            saving: Default::default(),
            append_log,
            loading: Default::default(),
            loaded: Default::default(),
            dirty: Default::default(),
            pool_full_at_ms: Default::default(),
            evicting: false.into(),
            expiry_clock: Default::default(),
            expire_cycle_us: Default::default(),
            opened,
            is_serving: false.into(),
        }
    }
}
