//! Watches the disk of the pool: notices failed writes and reads, makes the server reject writes while data are at
//! risk, and writes the pool again when the disk has recovered. `eagle-core/src/pmem/pool_disk.rs` says what the kernel
//! does with such pages.

use crate::command::saving;
use crate::node::Node;
use crate::opening::failure_note;
use eagle_base::clock::steady_ms;
use eagle_base::progress;
use eagle_core::pmem::{DiskState, MediumKind, Rewrite};
use eagle_core::text::human_bytes::human_bytes;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Time between two checks, and between two thorough ones.
const PERIOD: Duration = Duration::from_millis(100);
const THOROUGH_PERIOD: Duration = Duration::from_secs(1);

/// Time before the first attempt to write the pool again, and between two attempts.
const FIRST_RETRY: Duration = Duration::from_millis(2100);
const RETRY: Duration = Duration::from_secs(1);

/// Failed reads are logged no more often than this.
const READ_ERROR_PERIOD: Duration = Duration::from_secs(10);

/// Searching for shared blocks takes one part in this many of the time.
const SEARCH_DUTY: u32 = 100;

/// Watches until `stop` is set.
pub fn run(node: &Node, stop: &AtomicBool) {
    if node.storage.opened.0.medium != MediumKind::File {
        return;
    }
    let mut watcher = Watcher {
        node,
        thorough_at: Instant::now(),
        retry_at: None,
        lacks_room: false,
        read_errors: 0,
        read_error_logged_at: None,
    };
    while progress::goes_on(stop) {
        watcher.check_writes();
        watcher.check_room();
        let is_refusing = watcher.retry_at.is_some() || watcher.lacks_room;
        node.files.saving.note_pool(is_refusing);
        watcher.check_reads();
        if !watcher.rewrite() {
            let is_needed = is_refusing || node.keyspace.disk().needs_new_blocks();
            std::thread::park_timeout(node.pause_for(PERIOD, is_needed).min(THOROUGH_PERIOD));
        }
    }
}

struct Watcher<'n> {
    node: &'n Node,
    thorough_at: Instant,
    /// While the disk is failing: the time of the next attempt to write the pool again.
    retry_at: Option<Instant>,
    lacks_room: bool,
    read_errors: u64,
    read_error_logged_at: Option<Instant>,
}

impl Watcher<'_> {
    fn check_writes(&mut self) {
        let (node, disk) = (self.node, self.node.keyspace.disk());
        let is_thorough = self.thorough_at.elapsed() >= THOROUGH_PERIOD;
        if is_thorough {
            self.thorough_at = Instant::now();
        }
        let state = disk.check(is_thorough);
        let Some(error) = node
            .keyspace
            .sync_error()
            .filter(|_| state != DiskState::Sound)
        else {
            return;
        };
        if self.retry_at.is_none() {
            self.retry_at = Some(Instant::now() + FIRST_RETRY);
            node.files.saving.note_pool(true);
            failure_note(node).leave();
            let pages = match disk.is_locked() {
                true => "are locked in memory",
                false => {
                    "stay in memory unless the system needs it (the limit of locked memory is too low for the pool)"
                }
            };
            tracing::error!(
                "The disk has failed to write pages of the pool: {error}. They {pages}, and writes are refused until the \
                 disk has taken them. Do not kill the server: the next start would not trust the pool"
            );
        }
        if state == DiskState::Lost {
            tracing::error!(
                "The pool may have lost pages: the system has reclaimed memory that the disk had failed to store. The next \
                 start sets the pool aside, and loads the append-only files or the last snapshot. Exiting."
            );
            saving::remove_temporary(&node.config.load());
            std::process::exit(1);
        }
    }

    /// Writes the pool again for one period, if that is due. Returns whether there is more to write at once.
    fn rewrite(&mut self) -> bool {
        let started = Instant::now();
        if self.retry_at.is_none_or(|at| started < at) {
            return false;
        }
        while started.elapsed() < PERIOD {
            match self.node.keyspace.disk().rewrite_step() {
                Rewrite::Unfinished => continue,
                Rewrite::Done => {
                    self.retry_at = None;
                    failure_note(self.node).remove();
                    self.node.files.saving.note_pool(self.lacks_room);
                    tracing::warn!("The disk has all pages of the pool again, and writes resume");
                }
                _ => self.retry_at = Some(Instant::now() + RETRY),
            }
            return false;
        }
        true
    }

    fn check_room(&mut self) {
        let lacks_room = self.node.keyspace.disk().check_room();
        match (self.lacks_room, lacks_room) {
            (false, true) => tracing::warn!(
                "Writes are refused: the disk of the pool is nearly full, and each change needs new blocks, as the pool \
                 shares its blocks with a copy or the file system copies on write"
            ),
            (true, false) => tracing::warn!("The disk of the pool has room for changes again"),
            _ => {}
        }
        self.lacks_room = lacks_room;
    }

    fn check_reads(&mut self) {
        let (count, at) = self.node.keyspace.disk().read_errors();
        if std::mem::replace(&mut self.read_errors, count) == count {
            return;
        }
        let paging = &self.node.storage.paging;
        paging.read_failed_at_ms.store(steady_ms(), Relaxed);
        if (self.read_error_logged_at).is_none_or(|at| at.elapsed() >= READ_ERROR_PERIOD) {
            self.read_error_logged_at = Some(Instant::now());
            tracing::error!(
                "The disk cannot read the page at offset {at} of the pool; failed reads so far: {count}"
            );
        }
    }
}

/// Gives the pool's file its own disk blocks again when it shares them with a copy.
#[derive(Default)]
pub struct Unsharing {
    due_at: Option<Instant>,
}

impl Unsharing {
    /// Runs one step if one is due. The step may wait for the disk.
    pub fn follow(&mut self, node: &Node) {
        let started = Instant::now();
        if self.due_at.is_some_and(|at| started < at) {
            return;
        }
        let step = node.keyspace.disk().unshare_step();
        let rest = THOROUGH_PERIOD.max(started.elapsed() * SEARCH_DUTY);
        self.due_at = (!matches!(step, Ok((_, true)))).then(|| Instant::now() + rest);
        // After an error the blocks are still shared, and the watcher keeps a margin of free disk space for them.
        let Ok((bytes, is_unsharing)) = step else {
            return;
        };
        if node.storage.paging.shared_bytes.swap(bytes, Relaxed) == 0 && bytes > 0 {
            let remedy = match is_unsharing {
                true => "It gets blocks of its own",
                false => "Changes need new blocks, and are refused if the disk is nearly full",
            };
            let bytes = human_bytes(bytes);
            tracing::warn!("The pool shares {bytes} of its blocks with a copy. {remedy}");
        }
    }
}
