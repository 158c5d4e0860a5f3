//! The thread of the [`Compressor`]: when it walks the keys, and for how much of the time (`string-compression`).

use crate::command::evict::{can_evict, idle_s, lfu_decayed};
use crate::memory::density::key_count;
use crate::node::{Node, unix_ms};
use eagle_base::config::topic::StringCompression;
use eagle_base::progress;
use eagle_core::store::{Aim, Compressor, Passing, Walked, Worker};
use eagle_persist::pace::processor_time;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::park_timeout;
use std::time::{Duration, Instant};

/// The thread works for one turn, and then sleeps for a multiple of the time that it has run. So it takes at most a quarter of a core.
const TURN: Duration = Duration::from_millis(10);
const REST_FACTOR: u32 = 3;

/// The thread does not sleep while a replica's data exceed `maxmemory` by 1/N, where N is this number. Otherwise the thread that applies
/// writes would soon have to compress.
const URGENT_EXCESS_SHARE: u64 = 32;

/// `undo` leaves 1/N of `maxmemory` free, within the bounds below, because one step may expand a whole bucket of strings.
const UNDO_MARGIN_SHARE: u64 = 8;
const UNDO_MARGIN_BYTES: (u64, u64) = (512 << 10, 4 << 20);

/// The time between two checks for work, and the time between them while compression is not used.
const PERIOD: Duration = Duration::from_millis(100);
const UNUSED_PERIOD: Duration = Duration::from_secs(10);

/// A walk begins when 1/N of the data has been written or freed, where N is this number. Each walk that saves little doubles that
/// threshold.
const TRAFFIC_SHARE: u64 = 8;
const TRAFFIC_BYTES_MIN: u64 = 256 << 10;
const DOUBLINGS_MAX: u32 = 4;
/// A walk saves little if it saves less than 1/N of the bytes that were written or freed before it.
const GAIN_SHARE: u64 = 16;

/// Below the threshold, a walk begins after a pause. The pause keeps such walks to about a hundredth of a core.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_PER_KEY_US: u64 = 20;

/// Reads are counted over this period. Strings with many reads then stay uncompressed for a while, up to a fixed share of the data.
const READS_PERIOD: Duration = Duration::from_secs(1);
const HOT_TIME: Duration = Duration::from_secs(60);
const HOT_SHARE: u64 = 32;

/// A key with at least this LFU counter is warm. Reaching it takes a few hundred uses.
const WARM_COUNTER_MIN: u8 = 12;

pub(super) fn run(node: &Node, stop: &AtomicBool) {
    let _passing = Passing::begin();
    let (mut job, mut has_warned) = (None, false);
    while progress::goes_on(stop) {
        node.halt.sit_out();
        let mode = node.follow_compression();
        let aim = match mode {
            StringCompression::Yes | StringCompression::All => Aim::Compress,
            _ if !node.keyspace.may_have_compressed() => {
                job = None;
                rest_unused(stop);
                continue;
            }
            StringCompression::Undo => Aim::Expand,
            _ => Aim::Count,
        };
        let lacks_room = aim == Aim::Expand && lacks_room_to_expand(node);
        if lacks_room && !has_warned {
            tracing::warn!(
                "'string-compression undo' waits for room. Raise 'maxmemory' or 'pool-size', or delete keys"
            );
        }
        has_warned = aim == Aim::Expand && (has_warned || lacks_room);
        if lacks_room || must_wait(node) {
            node.rest(PERIOD, node.loading.current().is_some());
            continue;
        }
        let (job, started) = (job.get_or_insert_with(|| Job::new(node)), processor_time());
        if mode == StringCompression::Yes {
            node.train_dictionary();
            job.follow_reads(node);
        }
        let goes_on = job.walk(node, aim);
        let pause_ends_at = Instant::now() + REST_FACTOR * processor_time().saturating_sub(started);
        if !goes_on {
            // A small cache can replace all its keys within the long sleep of a quiet node.
            node.rest(
                PERIOD,
                job.doublings == 0 && job.ended_at.elapsed() < PAUSE_MIN,
            );
        }
        while let Some(left) = pause_ends_at.checked_duration_since(Instant::now())
            && !is_urgent(node)
            && progress::goes_on(stop)
        {
            park_timeout(left.min(PERIOD));
        }
    }
}

/// Sleeps while compression is not used. A change of the directive ends the sleep, shortly before the new value can be read.
fn rest_unused(stop: &AtomicBool) {
    let started = Instant::now();
    park_timeout(UNUSED_PERIOD);
    if started.elapsed() < UNUSED_PERIOD && progress::goes_on(stop) {
        park_timeout(PERIOD);
    }
}

fn is_urgent(node: &Node) -> bool {
    let config = node.config.load();
    let limit = config.memory.maxmemory;
    limit != 0
        && node.ignores_maxmemory(&config)
        && node.data_bytes() > limit.saturating_add(limit / URGENT_EXCESS_SHARE)
}

/// Whether keys might be evicted, or writes refused, if more strings were expanded.
fn lacks_room_to_expand(node: &Node) -> bool {
    let (config, room) = (node.config.load(), node.keyspace.headroom());
    let limit = config.memory.maxmemory;
    let margin = (limit / UNDO_MARGIN_SHARE).clamp(UNDO_MARGIN_BYTES.0, UNDO_MARGIN_BYTES.1);
    let used = node.data_bytes() + node.clients.counted_memory();
    (1..used + margin).contains(&limit) && !node.ignores_maxmemory(&config)
        || room.free < 2 * room.margin()
}

fn must_wait(node: &Node) -> bool {
    // Saved access times are stored by the keys' current places in the pool, so keys must not move until those times are restored.
    node.pressure.awaits_access_times.load(Relaxed)
        || node.loading.current().is_some()
        || node.is_damaged()
        || node.cron_paused.load(Relaxed)
}

/// The bytes that have been allocated, plus those that have been freed.
fn traffic(node: &Node) -> u64 {
    let keyspace = &node.keyspace;
    keyspace.used_bytes() + 2 * (keyspace.released_bytes() + keyspace.usage().retired)
}

struct Job {
    compressor: Compressor,
    worker: Worker,
    /// The aim of the last walk, the value of `traffic` at its start, and the traffic that the walk itself caused.
    aim: Option<Aim>,
    traffic: u64,
    own_traffic: u64,
    /// The size of the data at the start of the last walk, and the traffic that triggered that walk.
    data_bytes: u64,
    cause: u64,
    ended_at: Instant,
    has_work: bool,
    doublings: u32,
    reads_at: Instant,
    hot_at: Instant,
}

impl Job {
    fn new(node: &Node) -> Job {
        let now = Instant::now();
        Job {
            compressor: Compressor::default(),
            worker: node.keyspace.worker(),
            aim: None,
            traffic: 0,
            own_traffic: 0,
            data_bytes: 0,
            cause: 0,
            ended_at: now,
            has_work: false,
            doublings: 0,
            reads_at: now,
            hot_at: now,
        }
    }

    fn follow_reads(&mut self, node: &Node) {
        if self.hot_at.elapsed() >= HOT_TIME {
            self.hot_at = Instant::now();
            self.has_work |= self.compressor.forget_hot() && !node.keyspace.is_paging();
        }
        if self.reads_at.elapsed() >= READS_PERIOD {
            self.reads_at = Instant::now();
            let (config, used) = (node.config.load(), node.data_bytes());
            // Expanding hot strings for readers must not use memory that writes need.
            let room = match config.memory.maxmemory {
                limit @ 1.. if !can_evict(node, &config) => limit.saturating_sub(used),
                _ => u64::MAX,
            };
            let room = room.min(node.keyspace.headroom().free) / 2;
            self.compressor.expand_hot(
                &node.keyspace,
                &mut self.worker,
                room.min(used / HOT_SHARE),
            );
        }
    }

    fn is_due(&self, node: &Node, aim: Aim) -> bool {
        let (keyspace, traffic) = (&node.keyspace, traffic(node));
        // A walk of a paged pool reads it from the disk.
        let is_paged = keyspace.is_paging();
        let doublings = if is_paged {
            DOUBLINGS_MAX
        } else {
            self.doublings
        };
        let data_bytes = self.data_bytes.min(keyspace.counted_bytes());
        let much = TRAFFIC_BYTES_MIN.max(data_bytes / TRAFFIC_SHARE) << doublings;
        let per_key_us = match aim {
            Aim::Expand => 0,
            _ => PAUSE_PER_KEY_US,
        };
        let pause = PAUSE_MIN + Duration::from_micros(per_key_us * key_count(keyspace));
        self.aim != Some(aim)
            || traffic >= self.traffic + self.own_traffic + much
            || self.ended_at.elapsed() >= pause
                && (self.has_work || traffic != self.traffic && !is_paged)
    }

    /// Walks for a turn, if that is due. Returns whether the next turn should follow soon.
    fn walk(&mut self, node: &Node, aim: Aim) -> bool {
        let keyspace = &node.keyspace;
        if !self.compressor.is_walking() {
            if !self.is_due(node, aim) {
                return false;
            }
            self.cause = traffic(node).saturating_sub(self.traffic + self.own_traffic);
            self.data_bytes = keyspace.counted_bytes();
            self.traffic = traffic(node);
        }
        self.aim = Some(aim);
        let (started, now_ms, density) = (Instant::now(), unix_ms(), keyspace.density());
        let memory = &node.config.load().memory;
        let is_lfu = memory.maxmemory_policy.is_lfu();
        let is_warm = |clock| match is_lfu {
            true if density.is_on() => density.score_by_age(clock) == 0,
            true => lfu_decayed(clock, now_ms, memory.lfu_decay_time) >= WARM_COUNTER_MIN,
            false => idle_s(clock, now_ms) == 0,
        };
        // A step may train a dictionary.
        let _training = node.services().compression.training.lock();
        let goes_on = loop {
            if let Some(walked) = self
                .compressor
                .step(keyspace, &mut self.worker, aim, &is_warm)
            {
                self.end(node, &walked);
                break false;
            }
            // The compressed blobs need new pages before defragmentation has reclaimed the space of the old blobs.
            let room = keyspace.soft_headroom();
            if room.free < room.margin() / 2 {
                node.pressure.call();
                break false;
            }
            if aim == Aim::Expand && lacks_room_to_expand(node) {
                break false;
            }
            if started.elapsed() >= TURN {
                break true;
            }
        };
        keyspace.release_freed(&mut self.worker);
        goes_on
    }

    fn end(&mut self, node: &Node, walked: &Walked) {
        let keyspace = &node.keyspace;
        let gain = walked.freed_bytes.saturating_sub(walked.written_bytes);
        if gain > self.cause / GAIN_SHARE {
            self.doublings = 0;
        } else if self.cause >= TRAFFIC_BYTES_MIN.max(self.data_bytes / TRAFFIC_SHARE) {
            self.doublings = DOUBLINGS_MAX.min(self.doublings + 1);
        }
        self.own_traffic = walked.freed_bytes + walked.written_bytes;
        // Under a density policy, keys age only through writes, so waiting does not make a warm key cold.
        let will_cool = walked.has_met_warm && !keyspace.density().is_on() && !keyspace.is_paging();
        self.has_work = walked.has_left_work || will_cool;
        self.ended_at = Instant::now();
        self.worker.give_back(&keyspace.pin());
        if self.aim == Some(Aim::Expand) && !keyspace.may_have_compressed() {
            tracing::info!(
                "All strings are expanded: the pool no longer has the format for compression"
            );
        }
    }
}
