//! The *merger* merges large segments and builds their graphs, which may take minutes. It also checks suspect parts.

use super::after;
use super::checkpoint::store_parts;
use super::jobs::{BUSY_REST, CHECKPOINT_INTERVAL, Jobs};
use super::live::Life;
use super::reading::CORES;
use super::shared_map::Tick;
use super::state::State;
use eagle_base::progress;
use eagle_core::store::IndexPart;
use eagle_search::index::{Merge, Merged};
use hashbrown::HashMap;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// An index is idle if it has not changed for so long.
const IDLE_AFTER: Duration = Duration::from_secs(1);

/// A checkpoint lists all indexes. The merger waits for one after merges of so many bytes for each index.
const MERGED_BYTES_PER_INDEX: usize = 256;

/// The indexes that may need a merge: those that have changed, until they are idle and need none.
#[derive(Default)]
struct Candidates {
    /// In the order of their turns.
    queue: VecDeque<Life>,
    /// The revision of each, and since when the index has had it.
    seen: HashMap<Life, (u64, Instant)>,
    /// The last tick of the indexes, and the limit for merges then.
    tick: Tick,
    bytes_max: usize,
}

impl Candidates {
    fn plan(&mut self, state: &State, bytes_max: usize) -> Option<(Life, Merge)> {
        let since = if bytes_max == self.bytes_max {
            self.tick
        } else {
            0
        };
        (self.tick, self.bytes_max) = (state.indexes.tick(), bytes_max);
        for live in state.indexes.changed_since(since) {
            let known = self.seen.get(&live.life).map(|(revision, _)| *revision);
            if known != Some(live.revision) {
                self.seen.insert(live.life, (live.revision, Instant::now()));
            }
            self.queue.extend(known.is_none().then_some(live.life));
        }
        for _ in 0..self.queue.len() {
            let life = self.queue.pop_front()?;
            let (live, is_idle) = (
                state.indexes.living(life),
                self.seen[&life].1.elapsed() >= IDLE_AFTER,
            );
            let merge = live.and_then(|live| live.index.plan_merge(is_idle, false, bytes_max));
            if merge.is_none() && (is_idle || live.is_none()) {
                self.seen.remove(&life);
            } else {
                self.queue.push_back(life);
            }
            if let Some(merge) = merge {
                return Some((life, merge));
            }
        }
        None
    }
}

impl Jobs<'_> {
    pub(super) fn merge_large(self) {
        let (mut candidates, mut merged_bytes) = (Candidates::default(), 0);
        while progress::goes_on(self.stop) {
            if self.indexes.is_suspect.swap(false, Relaxed) {
                self.check(self.stored_parts());
            }
            let state = self.indexes.state(self.keyspace);
            let planned = self
                .plan_purge(&state)
                .or_else(|| candidates.plan(&state, (self.limit)().merge_bytes()));
            let count = state.indexes.len();
            drop(state);
            let Some((life, merge)) = planned else {
                self.indexes.merger.rest(IDLE_AFTER / 4);
                continue;
            };
            let cancel = Arc::new(AtomicBool::new(false));
            *self.indexes.merging.lock() = Some((life, merge.builds_graphs(), cancel.clone()));
            cancel.fetch_or(self.stop.load(Relaxed), Relaxed);
            let Some(merged) = merge.run(*CORES, &|| progress::goes_on(&cancel)) else {
                // Its inputs are free for other merges again.
                candidates.tick = 0;
                continue;
            };
            merged_bytes += merged.bytes();
            self.install(life, merged);
            if merged_bytes >= count * MERGED_BYTES_PER_INDEX || self.indexes.memory.needs_purge() {
                merged_bytes = 0;
                self.await_checkpoint();
            }
        }
    }

    /// If memory is short, a merge for the index with the most deleted bytes.
    fn plan_purge(self, state: &State) -> Option<(Life, Merge)> {
        if !self.indexes.memory.needs_purge() {
            return None;
        }
        let live = state
            .indexes
            .all()
            .max_by_key(|live| live.index.deleted_bytes())?;
        let keeps_graphs = !self.indexes.is_purge_urgent.load(Relaxed);
        Some((live.life, live.index.plan_purge(keeps_graphs)?))
    }

    fn install(self, life: Life, merged: Merged) {
        self.check_inputs(life, &merged);
        // The copy takes long, so it is not left to the keeper, unless the pool has no room now.
        let stored = self.indexes.memory.storing(merged.bytes() as u64, || {
            store_parts(
                self.keyspace,
                &mut self.keyspace.worker(),
                merged.parts(),
                &HashMap::new(),
            )
        });
        self.change(|state| state.install(life, merged, &Arc::new(stored.unwrap_or_default())));
    }

    /// Only a checkpoint frees the inputs of merges. Without the wait, those of many merges could pile up.
    fn await_checkpoint(self) {
        let is_due = &self.indexes.is_checkpoint_due;
        is_due.store(true, Relaxed);
        self.indexes.hurry();
        let patience = after(CHECKPOINT_INTERVAL);
        while is_due.load(Relaxed) && !self.stop.load(Relaxed) && patience.check().is_ok() {
            self.indexes.merger.rest(BUSY_REST);
        }
    }
}

impl State {
    /// Puts the result of a merge in place of its inputs. The pool has the `stored` parts of it.
    pub(super) fn install(
        &mut self,
        life: Life,
        merged: Merged,
        stored: &Arc<HashMap<u64, IndexPart>>,
    ) {
        if self.indexes.living(life).is_some() {
            self.indexes.revise(life.id, |live| {
                live.index.install(merged);
                live.adopt(stored);
            });
        }
    }
}
