//! Lanes: a lane is the right to run one transaction at a time, and has a log on the medium.
//!
//! In memory, a lane keeps its position in the log, the blocks it has claimed in each size class (so that threads do
//! not contend in the allocator), and freed blocks not yet handed to the epochs. This stays with the lane's number
//! while no thread has the lane. The lane returned last is handed out first, so a process uses only as many lanes as
//! it has writing threads.

use super::{
    Offset,
    alloc::{Block, Claims, Heap},
    changes::Changes,
    layout::{LANE_BYTES, LANE_HEADER_BYTES, PageEntry},
    log::Identity,
    pool::Shared,
    reuse::Reuse,
    tx::Undo,
};
use crate::sync::Guard;
use std::sync::{
    Arc,
    atomic::{AtomicI64, Ordering},
};

/// Freed blocks are handed to the epochs when there are this many, or this many bytes.
const RETIRED_BLOCKS_MAX: usize = 64;
const RETIRED_BYTES_MAX: u64 = 256 << 10;

/// A freed block that waits to be reused.
#[derive(Debug, Clone, Copy)]
pub(super) struct Retired {
    /// The [place](Block::place) of its word in its slab's bitmap; for a run, its start.
    pub at: Offset,
    /// Its bit in that word, 0 for a run.
    pub bit: u64,
    /// Frames of a run, 0 for a block of a slab.
    pub frames: u32,
    /// Bytes of the block. No run has 4 GiB or more.
    pub bytes: u32,
}

impl Retired {
    /// The record for a block that is freed.
    #[inline]
    pub fn of(block: &Block) -> Retired {
        let (at, frames) = match block.extent {
            PageEntry::Runs(run) => (block.at, run.frames()),
            _ => (block.place, 0),
        };
        Retired {
            at,
            bit: block.bit,
            frames,
            bytes: block.bytes() as u32,
        }
    }
}

/// Counters of one lane, written by its holder. Readers sum them over all lanes. They have a cache line of their own,
/// so that lanes do not contend.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(super) struct Counters {
    allocated_bytes: AtomicI64,
    retired_blocks: AtomicI64,
    retired_bytes: AtomicI64,
    /// Several lanes write them.
    is_shared: bool,
}

impl Counters {
    pub fn new(is_shared: bool) -> Counters {
        Counters {
            is_shared,
            ..Counters::default()
        }
    }

    #[inline]
    fn add(&self, counter: &AtomicI64, delta: i64) {
        if self.is_shared {
            counter.fetch_add(delta, Ordering::Relaxed);
        } else {
            counter.store(counter.load(Ordering::Relaxed) + delta, Ordering::Relaxed);
        }
    }

    #[inline]
    pub fn add_allocated(&self, bytes: i64) {
        self.add(&self.allocated_bytes, bytes);
    }

    #[inline]
    pub fn add_retired(&self, blocks: i64, bytes: i64) {
        self.add(&self.retired_blocks, blocks);
        self.add(&self.retired_bytes, bytes);
    }

    /// The first figure of [`read`](Counters::read).
    #[inline]
    pub fn allocated_bytes(&self) -> i64 {
        self.allocated_bytes.load(Ordering::Relaxed)
    }

    /// Since the start: bytes allocated minus bytes freed, blocks retired, and their bytes.
    pub fn read(&self) -> [i64; 3] {
        [
            &self.allocated_bytes,
            &self.retired_blocks,
            &self.retired_bytes,
        ]
        .map(|counter| counter.load(Ordering::Relaxed))
    }
}

/// The part of a lane that is kept in memory.
#[derive(Debug)]
pub(super) struct LaneState {
    /// The lane's start on the medium, which is the word of its generation.
    pub header: Offset,
    /// Salt and generation of the transaction in flight.
    pub identity: Identity,
    /// Where the next log entry goes, and the end of the chunk.
    pub position: Offset,
    pub chunk_end: Offset,
    /// Number of the last log entry.
    pub seq: u32,
    /// Additional chunks of the log, with their sizes in pages.
    pub chunks: Vec<(Offset, u32)>,
    /// Chunks that a long transaction has cut off its log, and uses again. The last one comes first.
    pub spare_chunks: Vec<(Offset, u32)>,
    /// The stores of the transaction in flight.
    pub stores: Vec<Undo>,
    /// The blocks it has allocated and freed.
    pub changes: Changes,
    /// The blocks that it may use again. Only a long transaction has this.
    pub reuse: Option<Box<Reuse>>,
    /// The bytes of the blocks that it has taken from the allocator, even before a rollback to a savepoint.
    pub allocated_bytes: u64,
    /// The names of the changed blocks that are in slabs, and how many of them are in the log already.
    pub names: Vec<u64>,
    pub names_logged: usize,
    /// Blocks claimed for the next allocations.
    pub claims: Claims,
    /// Freed blocks not yet handed to the epochs.
    pub retired: Vec<Retired>,
    retired_bytes: u64,
    pub counters: Arc<Counters>,
    /// The generation at which the log was last erased.
    erased_generation: Option<u64>,
}

impl LaneState {
    pub fn new(header: Offset, identity: Identity, counters: Arc<Counters>) -> LaneState {
        let mut lane = LaneState {
            header,
            identity,
            position: Offset::NULL,
            chunk_end: Offset::NULL,
            seq: 0,
            chunks: Vec::new(),
            spare_chunks: Vec::new(),
            stores: Vec::new(),
            changes: Changes::default(),
            reuse: None,
            allocated_bytes: 0,
            names: Vec::new(),
            names_logged: 0,
            claims: Claims::new(),
            retired: Vec::new(),
            retired_bytes: 0,
            counters,
            erased_generation: None,
        };
        lane.rewind();
        lane
    }

    /// The position of the first entry.
    #[inline]
    pub fn log_start(&self) -> Offset {
        self.header.plus(LANE_HEADER_BYTES)
    }

    /// Returns to the start of the first chunk.
    #[inline]
    pub fn rewind(&mut self) {
        self.position = self.log_start();
        self.chunk_end = self.header.plus(LANE_BYTES);
        self.seq = 0;
        self.allocated_bytes = 0;
    }

    /// Erases the first chunk of the log, which has old values. No transaction is running.
    pub fn erase_log(&self, heap: &Heap) {
        heap.erase(self.log_start().raw()..self.header.raw() + LANE_BYTES);
    }

    /// Like [`LaneState::erase_log`], if a transaction has run since the last call.
    fn erase_used_log(&mut self, heap: &Heap) {
        if self.erased_generation.replace(self.identity.generation)
            != Some(self.identity.generation)
        {
            self.erase_log(heap);
        }
    }

    /// Adds a freed block, which the caller counts. Returns `true` when it is time to hand the batch to the epochs.
    #[inline]
    pub fn retire(&mut self, block: Retired) -> bool {
        self.retired.push(block);
        self.retired_bytes += u64::from(block.bytes);
        self.retired.len() >= RETIRED_BLOCKS_MAX || self.retired_bytes >= RETIRED_BYTES_MAX
    }

    /// Takes the batch of freed blocks. Also returns their bytes.
    pub fn take_retired(&mut self) -> (Vec<Retired>, u64) {
        let fresh = Vec::with_capacity(RETIRED_BLOCKS_MAX);
        let retired = std::mem::replace(&mut self.retired, fresh);
        (retired, std::mem::take(&mut self.retired_bytes))
    }
}

/// A lane that a thread has checked out. It returns to the pool on drop.
#[derive(Debug)]
pub struct Lane {
    pub(super) shared: Arc<Shared>,
    /// Always `Some` until the drop.
    pub(super) state: Option<LaneState>,
}

impl Lane {
    /// Hands the blocks that the lane has freed to the epochs, without waiting for a full batch. Erases its log.
    pub fn release_freed(&mut self, guard: &Guard) {
        if let Some(state) = &mut self.state {
            self.shared.defer_release(state, guard);
            state.erase_used_log(&self.shared.heap);
        }
    }

    /// Releases what the lane keeps for its next transactions: the slabs from which it allocates (empty ones become
    /// free pages), and freed blocks not yet handed to the epochs. The lane gets other slabs when it is used again.
    ///
    /// A transaction borrows its lane, so none is running now. Dropping the lane does the same.
    pub fn give_back(&mut self, guard: &Guard) {
        if let Some(state) = &mut self.state {
            self.shared.defer_release(state, guard);
            state.erase_used_log(&self.shared.heap);
            self.shared.heap.surrender(&mut state.claims);
        }
    }
}

impl Drop for Lane {
    fn drop(&mut self) {
        if let Some(mut state) = self.state.take() {
            self.shared.defer_release(&mut state, &crate::sync::pin());
            state.erase_used_log(&self.shared.heap);
            self.shared.return_lane(state);
        }
    }
}
