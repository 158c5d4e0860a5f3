//! The thread that computes the pool's checksums, verifies the pool against them, and starts a [repair](super::repair) if it finds damage.

use super::repair::Repair;
use crate::node::Node;
use eagle_base::progress;
use eagle_core::pmem::try_undamaged;
use eagle_persist::pace::{Pace, processor_time};
use std::sync::atomic::AtomicBool;
use std::thread::park_timeout;
use std::time::{Duration, Instant};

/// The time between two looks while requests can find damage, and while they cannot.
const PERIOD: Duration = Duration::from_millis(100);
const IDLE_PERIOD: Duration = Duration::from_secs(1);

/// The pause after the disk has failed to read a step.
const RETRY: Duration = Duration::from_secs(10);

/// While the pool is paged, the check takes one part in this many of the time: clients need the disk.
const PAGED_DUTY: u32 = 20;

/// The processor time that the thread may spend on computing checksums in each `pool-checksum-period`. By default, that is 0.5 % of a core.
const CHECKSUM_TIME: Duration = Duration::from_millis(150);
/// The processor time that the thread may spend on verifying checksums in each `pool-checksum-period`. By default, that is 0.2 % of a core.
const RECHECK_TIME: Duration = Duration::from_millis(60);

/// A checksum step counts as using at least 1/`WAITING_SHARE` of its elapsed time. This also limits steps that only wait for the disk, and
/// so use no processor time.
const WAITING_SHARE: u32 = 4;

/// Works until `stop` is set.
pub fn run(node: &Node, stop: &AtomicBool) {
    let seals = node.keyspace.seals();
    let (mut repair, mut pace, mut check_at) = (None, Pace::new(), Instant::now());
    let mut rounds = [CHECKSUM_TIME, RECHECK_TIME].map(Rounds::new);
    let mut harmless_bytes = 0;
    // First find out which blocks of the pool store search indexes. Damage in those blocks is harmless, but the check can tell that only if
    // it knows the blocks.
    let _ = try_undamaged(|| seals.are_kept().then(|| node.keyspace.index_parts()));
    while seals.are_kept() && progress::goes_on(stop) {
        node.process.debug.sleep.sit_out();
        match seals.damage() {
            None => seals.add_tables(),
            Some(damaged) => repair
                .get_or_insert_with(|| Repair::begin(node, damaged))
                .step(node),
        }
        log_harmless_damage(&mut harmless_bytes, seals.harmless_bytes());
        let seconds = node.config.load().pool.pool_checksum_period;
        let period = Duration::from_secs(seconds.into());
        let [sealing, rechecking] = &mut rounds;
        if seals.damage().is_none() {
            sealing.advance(period, &mut pace, |at| seals.rest_step(at));
        }
        // While the disk fails to write, a paged pool drops no pages. The checks read cold pages, and would use up the memory.
        let may_check = !node.keyspace.is_paging() || node.keyspace.sync_error().is_none();
        // Keep checking a damaged pool: it still serves reads, and its disk may damage more blocks.
        if may_check && seals.unchecked_bytes() == 0 {
            rechecking.advance(period, &mut pace, |at| seals.recheck_step(at));
        }
        let started = Instant::now();
        match (may_check && started >= check_at).then(|| seals.check_step()) {
            _ if repair.is_none() && seals.damage().is_some() => {}
            Some(Ok(true)) if node.keyspace.is_paging() => {
                park_timeout(IDLE_PERIOD.min(started.elapsed() * (PAGED_DUTY - 1)));
            }
            Some(Ok(true)) => pace.give_way(),
            // The watcher of the disk reports it.
            Some(Err(_)) => check_at = started + RETRY,
            _ if seals.may_unwind() => park_timeout(PERIOD),
            _ => node.rest(IDLE_PERIOD, false),
        }
    }
}

fn log_harmless_damage(logged: &mut u64, bytes: u64) {
    let new = bytes - std::mem::replace(logged, bytes);
    if new > 0 {
        tracing::warn!(
            "{new} bytes of the pool have changed on the disk, in free space or in a search index. No key is lost. Check the disk"
        );
    }
}

/// Walks over the whole pool in small steps, again and again, with a pause of one period after each round. The steps run only when the
/// thread is awake anyway.
struct Rounds {
    /// The time that the steps may take in one `pool-checksum-period`.
    allowance: Duration,
    /// The seconds of `allowance` that the steps have not used yet. The value is negative after a step that took longer than was left.
    credit: f64,
    credited_at: Instant,
    /// The position in the pool at which the next step begins, or `None` between two rounds.
    next: Option<u64>,
    ended_at: Instant,
}

impl Rounds {
    fn new(allowance: Duration) -> Rounds {
        Rounds {
            allowance,
            credit: 0.0,
            credited_at: Instant::now(),
            next: None,
            ended_at: Instant::now(),
        }
    }

    /// Runs the steps that are due, until the round ends or the allowed time is used up.
    fn advance(&mut self, period: Duration, pace: &mut Pace, step: impl Fn(u64) -> Option<u64>) {
        let now = Instant::now();
        let passed = now - std::mem::replace(&mut self.credited_at, now);
        let allowance = self.allowance.as_secs_f64();
        self.credit = allowance.min(self.credit + allowance * passed.div_duration_f64(period));
        if self.next.is_none() && now - self.ended_at >= period {
            self.next = Some(0);
        }
        while let Some(at) = self.next.filter(|_| self.credit > 0.0) {
            let (started, used) = (Instant::now(), processor_time());
            self.next = step(at);
            let waited = started.elapsed() / WAITING_SHARE;
            pace.give_way();
            self.credit -= (processor_time() - used).max(waited).as_secs_f64();
            self.ended_at = Instant::now();
        }
    }
}
