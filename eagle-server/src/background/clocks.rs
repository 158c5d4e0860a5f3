//! Preserves the access times of keys across restarts and failovers. They are saved to a file beside the pool, and a replica copies them
//! from its primary.
//!
//! The saved and the copied access times are only hints. So the file is not synced, and no failure here stops the server.

use crate::command::evict::clocks;
use crate::memory::density::key_count;
use crate::node::Node;
use crate::repl::follow::Link;
use eagle_base::process::threads::offload;
use eagle_base::progress;
use eagle_base::propagation::request;
use eagle_base::ticks::Ticks;
use eagle_cluster::outbound::{Client, Login};
use eagle_core::pmem::try_undamaged;
use eagle_core::resp::ReplyLimits;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

const PERIOD: Duration = Duration::from_secs(1);

/// The shortest pause between two copies of the keys' access times. It grows by one second for each `KEYS_PER_S` keys.
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// The longest pause between two copies of the keys' access times.
const PAUSE_MAX: Duration = Duration::from_secs(3600);
const KEYS_PER_S: u64 = 250_000;

/// The access times are copied again early once 1/`WRITTEN_SHARE` of the data has been written since the last copy.
const WRITTEN_SHARE: u64 = 4;

/// After a copy from the primary, the pause is at least one second for this many keys, unless writes end it early. So a replica spends
/// about a twentieth of its time on copies that only reads have made necessary. Above 4.5 million keys `PAUSE_MAX` makes that share grow.
const COPIED_KEYS_PER_S: u64 = 1250;

/// The pause between two requests to the primary for the keys' access times.
const REQUEST_PAUSE: Duration = Duration::from_millis(20);
/// The timeout of each request to the primary for access times.
const REQUEST_TIME: Duration = Duration::from_secs(10);

const BUFFER_BYTES: usize = 256 << 10;

/// Decides when to copy the keys' access times again, to a file or from the primary. Each pause is twice as long as the previous one,
/// unless many writes end it early. So a node that only serves reads makes copies less and less often.
struct Schedule {
    copied_at: Instant,
    pause: Duration,
    /// The total number of bytes that had been allocated in the pool when the access times were last copied.
    written: u64,
}

impl Schedule {
    fn new() -> Schedule {
        Schedule {
            copied_at: Instant::now(),
            pause: PAUSE_MIN,
            written: 0,
        }
    }

    /// Returns true if the access times should be copied now. In that case, it also starts the next pause.
    fn begins(&mut self, node: &Node) -> bool {
        let (keyspace, waited) = (&node.keyspace, self.copied_at.elapsed());
        let least = PAUSE_MIN + Duration::from_secs(key_count(keyspace) / KEYS_PER_S);
        let written = keyspace.used_bytes() + keyspace.released_bytes();
        let is_outdated = written > self.written + keyspace.counted_bytes() / WRITTEN_SHARE;
        if waited < least || !is_outdated && waited < self.pause {
            return false;
        }
        *self = Schedule {
            copied_at: Instant::now(),
            pause: PAUSE_MAX.min(2 * waited),
            written,
        };
        true
    }
}

/// Returns the path of the file that stores the access times, or `None` if the pool is not a file.
pub(super) fn file(node: &Node) -> Option<PathBuf> {
    let pool = node.storage.pool_home()?;
    std::path::absolute(pool.with_added_extension("clocks")).ok()
}

/// Restores the access times from their file. Then saves them periodically, and once more when `stop` is set.
pub(super) fn keep_file(node: &Node, stop: &AtomicBool) {
    let Some(path) = file(node) else {
        return;
    };
    let restored = try_undamaged(|| restore(node, &path));
    node.storage
        .pressure
        .awaits_access_times
        .store(false, Relaxed);
    if let Ok(Err(error)) = restored
        && error.kind() != ErrorKind::NotFound
    {
        tracing::info!(
            "Can't read all access times from {}: {error}",
            path.display()
        );
    }
    let (mut schedule, mut has_failed) = (Schedule::new(), false);
    let mut try_save = || {
        let saved = save(node, &path);
        if !std::mem::replace(&mut has_failed, saved.is_err())
            && let Err(error) = saved
        {
            tracing::info!(
                "Can't write the access times to {}: {error}",
                path.display()
            );
        }
    };
    let is_wanted = || node.keyspace.clock_bytes() > 0;
    while progress::goes_on(stop) {
        if is_wanted() && schedule.begins(node) {
            try_save();
        }
        node.rest(PERIOD, false);
    }
    if is_wanted() {
        try_save();
    }
}

fn restore(node: &Node, path: &Path) -> io::Result<()> {
    let file = File::open(path)?;
    node.keyspace
        .restore_clocks(&mut BufReader::with_capacity(BUFFER_BYTES, file))
}

fn save(node: &Node, path: &Path) -> io::Result<()> {
    let draft = path.with_extension("clocks-new");
    let _ = fs::remove_file(&draft);
    // Do not save the access times if disk space is short, because the pool needs the space more.
    let needed = 2 * node.keyspace.clock_bytes();
    if crate::opening::free_bytes(&node.config.load()).is_some_and(|free| free < needed) {
        return Err(ErrorKind::StorageFull.into());
    }
    let file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&draft)?;
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, file);
    let saved = node.keyspace.save_clocks(&mut out).and_then(|()| {
        out.flush()?;
        // Remove the old file before the rename, because ext4 writes a file to disk at once if it is renamed over an existing file. Without
        // that forced write, a file that is soon replaced again never has to reach the disk.
        let _ = fs::remove_file(path);
        fs::rename(&draft, path)
    });
    saved.inspect_err(|_| _ = fs::remove_file(&draft))
}

/// While the node is a replica, periodically copies the access times from its primary. Ends at shutdown.
pub(super) async fn follow_primary(node: Arc<Node>) {
    let follow = async {
        let (ticks, mut schedule) = (Ticks::every(PERIOD), Schedule::new());
        let (mut last, mut refused_at) = (Weak::<Link>::new(), None::<Instant>);
        loop {
            ticks.next().await;
            let Some(link) = node
                .replication
                .following
                .link()
                .filter(|link| is_followed(&node, link))
            else {
                continue;
            };
            if last.as_ptr() != Arc::as_ptr(&link) {
                (last, schedule, refused_at) = (Arc::downgrade(&link), Schedule::new(), None);
            }
            if refused_at.is_none_or(|at| at.elapsed() >= PAUSE_MAX) && schedule.begins(&node) {
                refused_at = copy(&node, &link).await.map(|Refused| Instant::now());
                let least = Duration::from_secs(key_count(&node.keyspace) / COPIED_KEYS_PER_S);
                schedule.pause = schedule.pause.max(least).min(PAUSE_MAX);
            }
        }
    };
    tokio::select! {
        () = node.process.shutdown.requested() => {}
        () = follow => {}
    }
}

fn is_followed(node: &Node, link: &Link) -> bool {
    link.is_up() && !link.has_ended() && clocks::are_shared(node)
}

/// This error means that the primary does not send access times, because it is Redis, Valkey or an older release of EagleDB.
struct Refused;

/// Copies the access times of all keys, over a separate connection. Any failure ends the copy.
async fn copy(node: &Arc<Node>, link: &Link) -> Option<Refused> {
    let config = node.config.snapshot();
    let login = Login {
        username: config.replication.masteruser.as_bytes().to_vec().into(),
        password: config.replication.masterauth.as_bytes().to_vec().into(),
        connector: node.process.tls.replication_connector(),
    };
    let connecting = Client::connect(&link.primary.host, link.primary.port, &login);
    let mut client = timeout(REQUEST_TIME, connecting).await.ok()?.ok()?;
    let mut cursor = 0u64;
    loop {
        let (mut bytes, text) = (Vec::new(), cursor.to_string());
        request(&mut bytes, &[&b"REPLCONF"[..], b"clocks", text.as_bytes()]);
        let call = async {
            client.send(&bytes).await?;
            client.receive(&ReplyLimits::default()).await
        };
        let reply = timeout(REQUEST_TIME, call).await.ok()?.ok()?;
        if reply.starts_with(b"-ERR") || reply.starts_with(b"-NOPERM") {
            return Some(Refused);
        }
        let node = is_followed(node, link).then(|| node.clone())?;
        // Apply the access times on another thread, because this thread also serves the cluster bus and must not block.
        let take = move || try_undamaged(|| clocks::take(&node, cursor, &reply)).ok()?;
        cursor = offload(take).await.ok()??;
        sleep(REQUEST_PAUSE).await;
    }
}
