//! Keeping pages of the pool free, so that a write finds room whatever its size.
//!
//! `maxmemory` counts blocks, but the pool runs out of pages. A page holds blocks of one size, and eviction leaves gaps
//! in all pages instead of emptying any. So once fewer pages are free than the pool's margin, this is done, the first
//! that helps:
//!
//! 1. Deleted values are freed.
//! 2. A slab is emptied into the gaps of others. That moves fewer bytes than it frees.
//! 3. If the slabs with gaps hold parts of large collections, the keyspace thread walks through all keys to empty them
//!    (`defrag.rs`). Writes are paced meanwhile, so that the free pages last. If they have to wait for that, later
//!    walks [begin with more free pages](Evictor::get_ahead).
//! 4. Threads return the pages that they keep for their next writes.
//! 5. Keys are evicted, if the policy allows it, even below `maxmemory`: the data itself does not fit.
//!
//! Those who write do this in short steps before their commands, as they evict, and so does the keyspace thread. A
//! write that finds the pool full all the same [waits](Evictor::meet) and is run again.
//!
//! A cache also has a *soft ceiling*: a target for the size of its pool, a little above `maxmemory`. It limits the memory lost to
//! fragmentation. Steps 1 to 3 try to provide free pages without exceeding that size. If they cannot, the pool grows beyond it.

use super::evict::{Attempt, Evictor, can_evict};
use crate::memory::pressure::Demand;
use crate::node::Node;
use eagle_base::clock::unix_ms;
use eagle_base::config::{Config, EvictionPolicy};
use eagle_core::store::{Emptied, TrashLeft};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Blocks of deleted values to free in one step, slabs of a reopened pool to index, and keys to evict.
const REAP_BLOCKS: usize = 256;
const INDEX_SLABS: usize = 64;
const EVICT_KEYS: usize = 8;

/// A walk is worth it for one part in this many of the data.
pub const WALK_SHARE: u64 = 128;

/// So that writes need not wait for walks, up to one part in this many of the pool is kept free.
const AHEAD_SHARE: u64 = 12;

/// So many more bytes are freed for each that a write lacks: a page is free only when all keys in it have gone.
const AHEAD_FACTOR: u64 = 4;

/// How long a request works for its room before other clients of the thread are served.
const TURN: Duration = Duration::from_millis(2);

/// How long a request waits for room that is to come, but for a walk: a script or a snapshot may hold it back.
const PATIENCE: Duration = Duration::from_secs(10);

/// How long it waits for what other threads have freed or keep, when nothing else is to come.
const LAST_PATIENCE: Duration = Duration::from_millis(5);

/// The same on a replica, where a refusal ends the link and may cost a full synchronisation. Those threads may get no processor for a while.
const LAST_PATIENCE_OF_REPLICA: Duration = Duration::from_secs(1);

/// How far the search for free pages has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Headway {
    Enough,
    /// More can be done at once.
    Working,
    /// The rest is up to others: threads that still read what was freed, or the walk.
    Coming,
    /// Nothing more can be done.
    Exhausted,
}

/// The free bytes that all threads aim at.
pub fn target(node: &Node) -> u64 {
    let pressure = &node.storage.pressure;
    let margin = node.keyspace.soft_headroom().margin();
    margin.max(pressure.asked()).max(pressure.walk.lead())
}

/// Fragmentation in a cache may take 1/`GAPS_SHARE` of `maxmemory`.
pub(crate) const GAPS_SHARE: u64 = 20;

/// Returns the *soft ceiling* of a cache: the total size of pages that its pool should not exceed. Returns `None` if the node is not a
/// cache, or if it has search indexes, whose blocks cannot be moved to reduce fragmentation.
pub(crate) fn soft_ceiling(node: &Node) -> Option<u64> {
    /// If the data exceed `maxmemory`, fragmentation may also take 1/`GAPS_SHARE_ABOVE` of the size of the data.
    const GAPS_SHARE_ABOVE: u64 = 24;
    /// The minimum allowance for the unused space in partly filled slabs. The allocator has such slabs for each block size, even in a small
    /// cache.
    const BEGUN_BYTES_MIN: u64 = 8 << 20;
    let (keyspace, memory) = (&node.keyspace, &node.config.load().memory);
    let (limit, policy) = (memory.maxmemory, memory.maxmemory_policy);
    if limit == 0 || policy == EvictionPolicy::NoEviction || keyspace.journal_is_on() {
        return None;
    }
    let used = keyspace.counted_bytes();
    let with_gaps = limit
        .saturating_add(limit / GAPS_SHARE)
        .max(used + used / GAPS_SHARE_ABOVE);
    let begun = BEGUN_BYTES_MIN.max(keyspace.usage().held);
    Some(with_gaps.saturating_add(begun + keyspace.uncounted_bytes()))
}

/// Sets the size that a cache's pool should not exceed (its *soft ceiling*). There is no such limit while the pool is larger than memory,
/// or while a request is waiting for free space.
pub(crate) fn follow_soft_ceiling(node: &Node) {
    let applies = !node.keyspace.is_paging() && node.storage.pressure.asked() == 0;
    let ceiling = soft_ceiling(node).filter(|_| applies);
    node.keyspace.set_soft_ceiling(ceiling.unwrap_or(0));
}

/// What a request of `bytes` asks for when it has failed for room, having asked for `before`.
pub fn demand(node: &Node, bytes: u64, before: Option<Demand>) -> Demand {
    /// Beyond its own size, a request may claim one part in this many of the pool.
    const SHARE_MAX: u64 = 4;
    /// Even without keys, about 1/`FIXED_SHARE` of the pool stays in use. The replication backlog is not part of this calculation.
    const FIXED_SHARE: u64 = 32;
    let room = node.keyspace.headroom();
    let beside_backlog = room.ceiling.saturating_sub(node.keyspace.ring_bytes());
    // Blocks are rounded up, and tables grow.
    let own = bytes + bytes / 8 + room.margin() / 2;
    let Some(before) = before else {
        return Demand {
            bytes: own.min(room.ceiling),
            since: Instant::now(),
            // Do not evict the whole cache for a request that could never fit.
            is_last: bytes >= beside_backlog - beside_backlog / FIXED_SHARE,
        };
    };
    // Only the command knows what it needs: it may copy a value, or be a script.
    let bytes_max = own.max(room.ceiling / SHARE_MAX).min(room.ceiling);
    Demand {
        bytes: (2 * before.bytes).min(bytes_max),
        is_last: before.bytes >= bytes_max,
        ..before
    }
}

impl Evictor<'_> {
    /// Works until `bytes` are free, for about `time` at most. Call it without any slot locked.
    pub fn make_headroom(&mut self, config: &Config, bytes: u64, time: Duration) -> Headway {
        let keyspace = &self.node.keyspace;
        follow_soft_ceiling(self.node);
        let started = Instant::now();
        loop {
            keyspace.release_freed(self.worker);
            let free = keyspace.soft_headroom().free;
            if free >= bytes {
                return Headway::Enough;
            }
            // Not all of that becomes free pages. But to go on regardless would evict all keys while a slow script runs.
            if free + keyspace.deferred_bytes() >= bytes {
                return Headway::Coming;
            }
            match self.step(config, bytes) {
                Headway::Working if started.elapsed() < time => {}
                headway => return headway,
            }
        }
    }

    /// Works for a request that has found the pool full. Returns whether it should be tried again now. If not, the caller
    /// leaves the epoch, and calls again in a moment.
    pub fn meet(&mut self, config: &Config, demand: &mut Demand) -> bool {
        if demand.is_last {
            return true;
        }
        let (keyspace, pressure) = (&self.node.keyspace, &self.node.storage.pressure);
        // Others must not use up what is being freed.
        pressure.ask(demand.bytes);
        pressure.call();
        let headway = self.make_headroom(config, demand.bytes, TURN);
        if headway == Headway::Coming {
            self.get_ahead(config, demand.bytes);
        }
        let waited = demand.since.elapsed();
        let waits = match headway {
            Headway::Enough => return true,
            Headway::Working => true,
            Headway::Coming => waited < PATIENCE || pressure.walk.is_urgent.load(Relaxed),
            Headway::Exhausted if keyspace.has_trash() => waited < PATIENCE,
            Headway::Exhausted if self.node.replication.following.is_replica() => {
                waited < LAST_PATIENCE_OF_REPLICA
            }
            Headway::Exhausted => waited < LAST_PATIENCE,
        };
        demand.is_last = !waits || self.node.process.shutdown.is_requested();
        demand.is_last
    }

    /// For a write that lacks `bytes` until a walk has come further. A walk takes time in proportion to all data, and
    /// frees most of its pages last. So the next ones begin earlier, and a cache evicts some keys now: those that were
    /// written together share pages, and mostly grow old together.
    pub fn get_ahead(&mut self, config: &Config, bytes: u64) {
        let (keyspace, walk) = (&self.node.keyspace, &self.node.storage.pressure.walk);
        if !walk.is_urgent.load(Relaxed) {
            return;
        }
        let (room, more) = (keyspace.soft_headroom(), AHEAD_FACTOR * bytes);
        let lead_max = room.ceiling / AHEAD_SHARE;
        walk.raise_lead((walk.lead().max(room.margin()) + more).min(lead_max));
        let used = keyspace.used_bytes();
        let enough = used
            .saturating_sub(more)
            .max(keyspace.headroom().ceiling.saturating_sub(lead_max));
        let started = Instant::now();
        while keyspace.used_bytes() > enough && started.elapsed() < TURN {
            // A deleted value counts until it is freed.
            let goes_on = match keyspace.has_trash() {
                true => keyspace.reap_step(self.worker, REAP_BLOCKS) || !keyspace.has_trash(),
                false => self.evict_some(config),
            };
            if !goes_on {
                break;
            }
        }
    }

    fn step(&mut self, config: &Config, bytes: u64) -> Headway {
        let node = self.node;
        if node.keyspace.has_trash() {
            match node.keyspace.reap(self.worker, REAP_BLOCKS) {
                TrashLeft::ToOthers => return Headway::Coming,
                // A snapshot holds it, or a writer has its list.
                TrashLeft::Nothing | TrashLeft::NoRoom if node.keyspace.has_trash() => {}
                _ => return Headway::Working,
            }
        }
        if !node.keyspace.index_step(INDEX_SLABS) {
            return Headway::Working;
        }
        let needs_walk = match node.keyspace.empty_slab(self.worker) {
            Emptied::One | Emptied::NotThis => return Headway::Working,
            Emptied::LeftToWalk => true,
            Emptied::Nothing => false,
        };
        if needs_walk
            && is_walk_worth_it(node)
            && !node.storage.pressure.walk.is_urgent.swap(true, Relaxed)
        {
            node.storage.pressure.call();
        }
        if node.storage.pressure.walk.is_urgent.load(Relaxed) {
            return Headway::Coming;
        }
        if node.keyspace.headroom().free >= bytes {
            return Headway::Exhausted;
        }
        if node.storage.pressure.may_recall() {
            self.worker.give_back(&node.keyspace.pin());
            node.storage.surrender.ask();
            return Headway::Working;
        }
        match self.evict_some(config) {
            true => Headway::Working,
            false => Headway::Exhausted,
        }
    }

    /// Evicts a few keys, if that is allowed. Returns whether there were any.
    fn evict_some(&mut self, config: &Config) -> bool {
        /// Large values free pages by themselves: one may be enough.
        const BYTES_MAX: u64 = 64 << 10;
        let (node, now_ms) = (self.node, unix_ms());
        let is_busy = node.files.loading.is_shown()
            || node.files.loading.is_quiet()
            || node.holds_own_writes();
        if is_busy || !can_evict(node, config) {
            return false;
        }
        let keyspace = &node.keyspace;
        let enough = keyspace.used_bytes().saturating_sub(BYTES_MAX);
        for _ in 0..EVICT_KEYS {
            let has_tried = matches!(
                self.evict_one(config, now_ms),
                Attempt::Evicted | Attempt::Spared
            );
            if !has_tried || keyspace.used_bytes() <= enough || keyspace.has_trash() {
                break;
            }
        }
        true
    }
}

/// Whether there are enough gaps besides those that the last walk has left.
fn is_walk_worth_it(node: &Node) -> bool {
    // While files are loaded at the start, there is no keyspace thread yet.
    if !node.process.is_serving.load(Relaxed) {
        return false;
    }
    let usage = node.keyspace.usage();
    let waste = usage.pages.saturating_sub(usage.used);
    let lasting = node
        .storage
        .pressure
        .walk
        .lasting_waste
        .fetch_min(waste, Relaxed);
    waste > lasting + usage.used / WALK_SHARE
}
