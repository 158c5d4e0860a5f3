//! Keeps a long transaction small, however often it changes the same data.
//!
//! Such a transaction is a series of *steps*, such as the commands of a script. The series begins at a savepoint, its *base*. Once a step
//! has ended, the caller can roll back only to the base or to an earlier savepoint. That makes two things useless:
//!
//! - **A block that was allocated and freed since the base.** The transaction [reuses](super::reuse) it.
//! - **An undo entry** for a block that was allocated since the base, or for bytes that an earlier entry since the base restores. If a step
//!   has only such entries, they are cut off the log. Otherwise the step's entries all stay in the log, where the useless ones do no harm:
//!   recovery applies them before the earlier entries, or to blocks that it frees. A rollback in the running process skips them, because a
//!   reader may be in a reused block.
//!
//! A reused block is allocated and freed in the log like any other, so recovery needs no knowledge of steps. The names of blocks matter only
//! from the commit on, so they may be cut off and written again. A step may itself be a series.

use std::collections::BTreeMap;

use hashbrown::HashMap;

use super::{
    Offset, Savepoint, Tx,
    changes::BlockChange,
    log::{NAMES_MAX, Name},
    medium::Site,
    reuse::Reuse,
    tx::Undo,
};

/// A series is left as it is until it has allocated this many bytes, or added this many chunks to the log.
const SHORT_BYTES_MAX: u64 = if cfg!(test) { 0 } else { 64 << 10 };
const SHORT_CHUNKS_MAX: usize = 1;

/// Entries that were cut off have used up their numbers. Beyond this number, the log grows again, until [`Tx`] refuses another chunk.
const CUT_SEQ_MAX: u32 = u32::MAX / 4;

/// One word of `Steps::restored` describes this many bytes.
const LINE_BYTES: u64 = 64;

/// A series of steps in a transaction.
#[derive(Debug)]
pub(crate) struct Steps {
    /// The transaction's generation.
    generation: u64,
    /// The end of the last step that was examined. At first, it is the base.
    examined: Savepoint,
    /// The end of the last step whose entries have stayed in the log. After it, the log has only names of blocks.
    kept: Savepoint,
    /// With more names than this after `kept`, those that cancel each other are removed.
    names_max: usize,
    /// The value of [`Tx::allocated_bytes`] at the base.
    allocated_bytes: u64,
    is_long: bool,
    /// The blocks that were allocated since the base and are still in use, each with its position in the lane's list of changes.
    fresh: BTreeMap<Offset, usize>,
    /// By line, a bit for each byte that an undo entry since the base restores.
    restored: HashMap<u64, u64>,
}

impl Tx<'_> {
    /// Begins a series of steps at `base`, where the transaction had allocated `allocated_bytes`.
    pub(crate) fn steps_from(&self, base: Savepoint, allocated_bytes: u64) -> Steps {
        Steps {
            generation: self.lane.identity.generation,
            examined: base,
            kept: base,
            names_max: NAMES_MAX,
            allocated_bytes,
            is_long: false,
            fresh: BTreeMap::new(),
            restored: HashMap::new(),
        }
    }

    /// Whether the series is long enough for [`Tx::end_step`] to pay.
    #[inline]
    pub(crate) fn is_long(&self, steps: &Steps) -> bool {
        steps.is_long
            || self.lane.allocated_bytes > steps.allocated_bytes + SHORT_BYTES_MAX
            || self.lane.chunks.len() > steps.examined.chunks + SHORT_CHUNKS_MAX
    }

    /// Ends the steps since the last call. Executes a waiting publish.
    ///
    /// Savepoints after the base become invalid, and so do the caller's references to blocks that were allocated and freed since the base.
    /// After a rollback to the base, the series must not go on.
    pub(crate) fn end_step(&mut self, steps: &mut Steps) {
        self.settle();
        let start = steps.examined;
        assert!(
            steps.generation == self.lane.identity.generation
                && start.stores <= self.lane.stores.len(),
            "the series of steps was committed or rolled back"
        );
        steps.is_long = true;
        let mut reuse =
            (self.lane.reuse.take()).unwrap_or_else(|| Box::new(Reuse::new(self.guard)));

        let mut changes = self.lane.changes.split_off(start.changes);
        // The entry of a run is needed as long as the run is in the page table.
        let has_runs = changes.iter().any(|change| change.block.bit == 0);
        for allocated in changes.extract_if(.., |change| !change.freed) {
            steps
                .fresh
                .insert(allocated.block.at, self.lane.changes.len());
            self.lane.changes.push(allocated);
        }
        self.drop_useless_undos(steps);
        if !has_runs && self.lane.stores.len() == start.stores {
            self.cut_useless_entries(steps);
        } else {
            (steps.kept, steps.names_max) = (self.savepoint(), NAMES_MAX);
        }
        for freed in changes {
            self.sort_out_freed(freed, steps, &mut reuse);
        }
        self.lane.reuse.insert(reuse).recycle();
        steps.examined = self.savepoint();
    }

    /// Removes the step's stores from the lane's list, except for those that a rollback to the base must undo.
    fn drop_useless_undos(&mut self, steps: &mut Steps) {
        let (lane, first) = (&mut *self.lane, steps.examined.stores);
        let is_useless = |undo: &mut Undo| {
            let (at, len) = undo.range();
            let before = steps.fresh.range(..=at).next_back();
            before.is_some_and(|(start, &index)| at < start.plus(lane.changes[index].block.bytes()))
                || !mark_restored(&mut steps.restored, at.raw(), at.raw() + len)
        };
        lane.stores.extract_if(first.., is_useless).for_each(drop);
    }

    /// Cuts the step's entries off the log, and writes its names of blocks again. From time to time, it also cuts off the names since the last
    /// step that had to stay, and leaves out those that cancel each other.
    fn cut_useless_entries(&mut self, steps: &mut Steps) {
        let cancels = self.lane.names.len() - steps.kept.names > steps.names_max;
        let start = if cancels { steps.kept } else { steps.examined };
        if self.lane.position == start.position || self.lane.seq > CUT_SEQ_MAX {
            return;
        }
        let chunks = self.lane.chunks.split_off(start.chunks);
        self.lane.spare_chunks.extend(chunks.iter().rev());
        self.cut_log(&start);
        if cancels {
            cancel_pairs(&mut self.lane.names, start.names);
            steps.names_max = NAMES_MAX + 2 * (self.lane.names.len() - start.names);
        }
        while self.lane.names.len() - self.lane.names_logged > NAMES_MAX {
            self.log_names()
                .expect("the same chunks have held as many names before");
        }
    }

    /// Hands a freed block to `reuse` if it was allocated since the base. Otherwise the commit frees it.
    fn sort_out_freed(&mut self, freed: BlockChange, steps: &mut Steps, reuse: &mut Reuse) {
        let changes = &mut self.lane.changes;
        let Some(index) = steps.fresh.remove(&freed.block.at) else {
            return changes.push(freed);
        };
        let BlockChange { block, .. } = changes.swap_remove(index);
        if index < changes.len() && !changes[index].freed {
            steps.fresh.insert(changes[index].block.at, index);
        }
        if block.bit == 0 {
            // The run is free after a commit and after a rollback alike.
            self.medium().fence(Site::Log);
            self.pool.heap().set_allocated(&block, false);
            self.medium().fence(Site::Bits);
        }
        reuse.add(block);
    }

    /// Gives up the blocks and the chunks that were left for reuse. The log refers to none of them.
    #[cold]
    pub(super) fn end_reuse(&mut self) {
        while let Some(chunk) = self.lane.spare_chunks.pop() {
            self.free_chunk(chunk);
        }
        for block in self
            .lane
            .reuse
            .take()
            .into_iter()
            .flat_map(|reuse| reuse.into_blocks())
        {
            self.lane.counters.add_retired(1, block.bytes() as i64);
            self.retire(&block);
        }
    }
}

/// Of the names from number `first` on, keeps only the last name of each block that has an odd number of them. A block is allocated and freed
/// in turn, so an even number leaves the block as it was.
fn cancel_pairs(names: &mut Vec<u64>, first: usize) {
    let block_of = |name: &u64| Name::decode(*name).map(|name| name.at);
    let mut later = names.split_off(first);
    // The sort is stable, so the names of one block keep their order.
    later.sort_by_key(block_of);
    let of_blocks = later.chunk_by(|one, next| block_of(one) == block_of(next));
    names.extend(
        of_blocks
            .filter(|of_block| of_block.len() % 2 == 1)
            .filter_map(|of_block| of_block.last()),
    );
}

/// Marks the bytes from `start` to `end`. Returns whether any of them was not marked before.
fn mark_restored(restored: &mut HashMap<u64, u64>, start: u64, end: u64) -> bool {
    let mut is_new = false;
    for line in start / LINE_BYTES..end.div_ceil(LINE_BYTES) {
        let line_at = line * LINE_BYTES;
        let (first, last) = (
            start.max(line_at) - line_at,
            (end - 1).min(line_at + LINE_BYTES - 1) - line_at,
        );
        let bits = u64::MAX << first & u64::MAX >> (LINE_BYTES - 1 - last);
        let marked = restored.entry(line).or_default();
        is_new |= bits & !*marked != 0;
        *marked |= bits;
    }
    is_new
}
