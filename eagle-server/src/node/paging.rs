//! Shared state for a pool that is larger than its memory limit: the requests that wait for the disk, and the reader
//! threads that serve them.
//!
//! ```text
//!   worker   a request lacks pages --> ask --> serves others ...        --> runs the request
//!                                       |                                ^
//!   reader                              +--> starts the reads --> waits -+ alert
//! ```
//!
//! A reader has the reads of many requests under way, and waits for the oldest. That takes no more processor time than
//! io_uring does, and works where io_uring is forbidden (`tests/bench/kernel.c`).

use crate::session::ClientInfo;
use eagle_core::store::{Keyspace, Lacking};
use eagle_metrics::Counter;
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Instant;

/// The most pages that one reader has in flight. A request that needs more pages is read separately.
const PAGES_MAX: u64 = 128;

/// Another reader is woken when more than this many requests are queued per awake reader.
const ASKS_PER_READER: usize = 32;

/// The state of paging.
#[derive(Default)]
pub struct Paging {
    /// Requests are checked for pages that are not in memory. The readers run while this flag is set.
    pub is_on: AtomicBool,
    /// Writes come faster than their pages can be written out, and have to wait.
    pub is_behind: AtomicBool,
    /// Disk writes fail, so no page can be dropped, and memory is exhausted.
    pub(crate) is_out_of_memory: AtomicBool,
    /// The pool fits, and its pages are locked in memory.
    pub(crate) is_locked: AtomicBool,
    /// Bytes that the kernel has taken out of memory although the pool fits.
    pub(crate) reclaimed_bytes: AtomicU64,
    /// When a read of the pool has failed last, by the steady clock; 0 if none has.
    pub(crate) read_failed_at_ms: AtomicU64,
    /// Bytes of the pool's file whose disk blocks are shared with a copy of the file.
    pub(crate) shared_bytes: AtomicU64,
    /// Bytes that the process has made the kernel write to disks, as of the last second.
    pub(crate) written_bytes: AtomicU64,
    /// How much of the pool may be in memory; 0 if there is no bound.
    pub bytes_max: AtomicU64,
    /// How often requests have waited for the disk, and for how long.
    pub waits: Counter,
    pub wait_ns: Counter,
    queue: Mutex<Queue>,
    has_asks: Condvar,
}

#[derive(Default)]
struct Queue {
    asks: VecDeque<Ask>,
    /// Readers that will soon look at the queue without being woken.
    awake: usize,
    is_closed: bool,
}

struct Ask {
    lacking: Lacking,
    client: Arc<ClientInfo>,
    since: Instant,
}

impl Ask {
    fn is_large(&self) -> bool {
        self.lacking.pages() > PAGES_MAX
    }
}

/// Paging statistics: how much of the pool is in memory and on disk, and the reads and waits so far.
#[derive(Clone, Copy, Debug)]
pub struct Figures {
    pub is_on: bool,
    pub bytes_max: u64,
    pub resident_bytes: u64,
    pub cold_bytes: u64,
    /// Counted in pages of the operating system.
    pub pages_read: u64,
    pub pages_stalled: u64,
    pub pages_dropped: u64,
    pub waits: u64,
    pub wait_ns: u64,
}

impl Paging {
    /// Whether requests are checked for pages that are not in memory.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Queues the read of the pages that a client's request needs. The client is alerted when they are in memory.
    pub fn ask(&self, lacking: Lacking, client: &Arc<ClientInfo>) {
        client.begin_disk_wait();
        let (client, since) = (client.clone(), Instant::now());
        let mut queue = self.queue.lock();
        queue.asks.push_back(Ask {
            lacking,
            client,
            since,
        });
        if queue.asks.len() > queue.awake * ASKS_PER_READER {
            self.has_asks.notify_one();
        }
    }

    /// Serves as a reader until [`Paging::close`].
    pub fn read(&self, keyspace: &Keyspace) {
        self.queue.lock().awake += 1;
        let (mut under_way, mut pages) = (VecDeque::<Ask>::new(), 0);
        loop {
            while pages < PAGES_MAX
                && let Some(ask) = self.take(under_way.is_empty())
            {
                if let Some(pager) = keyspace.pager().filter(|_| !ask.is_large()) {
                    pager.start(&ask.lacking);
                }
                pages += ask.lacking.pages();
                under_way.push_back(ask);
            }
            let Some(ask) = under_way.pop_front() else {
                return;
            };
            pages -= ask.lacking.pages();
            self.finish(keyspace, &ask);
        }
    }

    /// The next queued request. With `waits`, blocks until there is one, and `None` means that the queue is closed.
    fn take(&self, waits: bool) -> Option<Ask> {
        let mut queue = self.queue.lock();
        while waits && queue.asks.is_empty() && !queue.is_closed {
            queue.awake -= 1;
            self.has_asks.wait(&mut queue);
            queue.awake += 1;
        }
        queue.asks.pop_front()
    }

    fn finish(&self, keyspace: &Keyspace, ask: &Ask) {
        if ask.is_large() {
            self.queue.lock().awake -= 1;
            self.has_asks.notify_one();
        }
        if (keyspace.pager()).is_some_and(|pager| pager.try_fetch(&ask.lacking).is_err()) {
            ask.client.has_read_failed.store(true, Relaxed);
        }
        if ask.is_large() {
            self.queue.lock().awake += 1;
        }
        self.waits.add_shared(1);
        self.wait_ns
            .add_shared(ask.since.elapsed().as_nanos() as u64);
        ask.client.end_disk_wait();
    }

    /// Closes the queue, so that the readers exit.
    pub fn close(&self) {
        self.queue.lock().is_closed = true;
        self.has_asks.notify_all();
    }

    /// The paging statistics. A pool that is not paged counts as fully in memory.
    pub fn figures(&self, keyspace: &Keyspace) -> Figures {
        let (pages, counts) = (keyspace.usage().pages, keyspace.paging_counts());
        let pager = keyspace.pager().filter(|_| self.is_on());
        let resident_bytes = pager.map_or(pages, |pager| pager.resident_bytes());
        Figures {
            is_on: pager.is_some(),
            bytes_max: self.bytes_max.load(Relaxed),
            resident_bytes,
            cold_bytes: pages.saturating_sub(resident_bytes),
            pages_read: counts.read,
            pages_stalled: counts.stalled,
            pages_dropped: counts.dropped,
            waits: self.waits.value(),
            wait_ns: self.wait_ns.value(),
        }
    }
}
