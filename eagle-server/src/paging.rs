//! What the threads share while the pool is larger than its memory: the requests that wait for the disk, and the readers
//! that serve them.
//!
//! ```text
//!   worker   a request lacks pages --> ask --> serves others ...        --> runs the request
//!                                       |                                ^
//!   reader                              +--> starts the reads --> waits -+ alert
//! ```
//!
//! A reader has the reads of many requests under way, and waits for the oldest. That takes no more processor time than
//! io_uring does, and works where that is forbidden (`tests/bench/kernel.c`).

use crate::metrics::Counter;
use crate::session::ClientInfo;
use eagle_core::store::{Keyspace, Lacking};
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Instant;

/// The most pages that one reader has under way. A request that lacks more is read apart.
const PAGES_MAX: u64 = 128;

/// Another reader is woken when so many requests wait for each that is awake.
const ASKS_PER_READER: usize = 32;

/// The state of paging.
#[derive(Default)]
pub struct Paging {
    /// Requests are checked for pages that they lack. Readers run while it is set.
    pub is_on: AtomicBool,
    /// Writes come faster than their pages can be written out, and have to wait.
    pub is_behind: AtomicBool,
    /// The disk fails to write, so that no page can be dropped, and the memory is used up.
    pub(crate) is_out_of_memory: AtomicBool,
    /// When a read of the pool has failed last, in Unix milliseconds; 0 if none has.
    pub(crate) read_failed_at_ms: AtomicU64,
    /// Bytes of the pool's file whose blocks a copy shares.
    pub(crate) shared_bytes: AtomicU64,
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

/// How much of the pool is where, and what that has cost.
#[derive(Clone, Copy, Debug)]
pub struct Figures {
    pub is_on: bool,
    pub bytes_max: u64,
    pub resident_bytes: u64,
    pub cold_bytes: u64,
    /// Pages of the system.
    pub pages_read: u64,
    pub pages_stalled: u64,
    pub pages_dropped: u64,
    pub waits: u64,
    pub wait_ns: u64,
}

impl Paging {
    /// Whether requests are checked for pages that they lack.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Has pages read for a client's request. The client is alerted when they are there.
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

    /// The next request. If it `waits` for one, `None` means the end.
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

    /// Lets the readers end.
    pub fn close(&self) {
        self.queue.lock().is_closed = true;
        self.has_asks.notify_all();
    }

    /// A pool that is not paged counts as being in memory.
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
