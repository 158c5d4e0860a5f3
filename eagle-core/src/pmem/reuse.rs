//! The blocks that a long transaction has both allocated and freed, and that it uses again ([`steps`](super::steps)).
//!
//! ```text
//!   freed  -- a grace period begins -->  waiting  -- it ends -->  spare  -- Tx::alloc -->  in use
//! ```
//!
//! A lock-free reader may have seen such a block, although the transaction has not committed. So the block waits for a grace period of the
//! other threads. The transaction's log names the block, so no other lane may have it before the log is truncated. All blocks that are
//! left then are retired as usual.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{fmt, mem, thread};

use super::alloc::Block;
use super::class;
use super::layout::FRAME_BYTES;
use crate::sync::Guard;
use crate::sync::hold::{Grace, Hold};

/// The transaction looks at the grace period whenever it has freed this many more bytes.
const LOOK_BYTES: u64 = if cfg!(test) { 1 } else { 16 << 10 };

/// At first, the transaction waits for the other threads if this many bytes are not spare yet.
const UNUSABLE_BYTES_MAX: u64 = 512 << 10;
/// A wait has at most this many pauses. Another thread may stay pinned for long, and may even wait for this transaction.
const WAIT_PAUSES_MAX: u32 = 500;
const WAIT_PAUSE: Duration = Duration::from_micros(50);

pub(super) struct Reuse {
    hold: Hold,
    freed: Vec<Block>,
    waiting: Option<(Grace, Vec<Block>)>,
    /// By the size of the blocks.
    spare: BTreeMap<u64, Vec<Block>>,
    /// The bytes of the blocks in `freed` and `waiting`.
    unusable_bytes: u64,
    /// The values of `unusable_bytes` at which the transaction next looks at the grace period, and waits for it.
    look_at_bytes: u64,
    wait_at_bytes: u64,
}

impl Reuse {
    pub fn new(guard: &Guard) -> Reuse {
        Reuse {
            hold: Hold::begin(guard),
            freed: Vec::new(),
            waiting: None,
            spare: BTreeMap::new(),
            unusable_bytes: 0,
            look_at_bytes: LOOK_BYTES,
            wait_at_bytes: UNUSABLE_BYTES_MAX,
        }
    }

    /// Adds a block that is unreachable, and that no rollback makes reachable again.
    pub fn add(&mut self, block: Block) {
        self.unusable_bytes += block.bytes();
        self.freed.push(block);
    }

    /// Takes a spare block of the size that the allocator would choose for `bytes`.
    pub fn take(&mut self, bytes: usize) -> Option<Block> {
        let block_bytes = if bytes > super::Pool::BLOCK_BYTES_MAX {
            return None;
        } else if bytes > class::SLAB_BLOCK_BYTES_MAX {
            u64::from(class::run_frames(bytes)) * FRAME_BYTES
        } else {
            u64::from(class::TABLE[usize::from(class::of(bytes))].block_bytes)
        };
        self.spare.get_mut(&block_bytes)?.pop()
    }

    /// Makes blocks spare if their grace period has ended. The calling thread must have no reference to any block that was added.
    pub fn recycle(&mut self) {
        if self.unusable_bytes < self.look_at_bytes {
            return;
        }
        self.take_up_ended();
        if self.unusable_bytes >= self.wait_at_bytes {
            for _ in 0..WAIT_PAUSES_MAX {
                if self.unusable_bytes == 0 {
                    break;
                }
                thread::sleep(WAIT_PAUSE);
                self.take_up_ended();
            }
            // The other threads are slow. Use more blocks from now on, so that waits stay rare.
            self.wait_at_bytes *= 2;
        }
        self.look_at_bytes = self.unusable_bytes + LOOK_BYTES;
    }

    fn take_up_ended(&mut self) {
        while self.unusable_bytes > 0 {
            let begin = || (self.hold.begin_grace(), mem::take(&mut self.freed));
            let (grace, blocks) = self.waiting.get_or_insert_with(begin);
            if !self.hold.has_ended(grace) {
                return;
            }
            for block in blocks.drain(..) {
                self.unusable_bytes -= block.bytes();
                self.spare.entry(block.bytes()).or_default().push(block);
            }
            self.waiting = None;
        }
    }

    /// Returns all blocks, and ends the hold.
    pub fn into_blocks(self) -> impl Iterator<Item = Block> + use<> {
        let waiting = self.waiting.into_iter().flat_map(|(_, blocks)| blocks);
        let spare = self.spare.into_values().flatten();
        self.freed.into_iter().chain(waiting).chain(spare)
    }
}

impl fmt::Debug for Reuse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Reuse of {} sizes", self.spare.len())
    }
}
