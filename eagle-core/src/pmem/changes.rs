//! The blocks that a transaction has allocated and freed, in order.
//!
//! When a block is freed, we must know whether this transaction has allocated it. Few transactions change more than a
//! handful of blocks, so their list is searched. EXEC and scripts may change millions; they have an index, built when
//! it is first needed.

use super::{Offset, alloc::Block};
use hashbrown::HashSet;
use std::ops::Index;

/// Up to this length the list is searched without an index.
const LIST_LEN_MAX: usize = 32;

/// How many entries a lane's list keeps room for between two transactions.
const ROOM_MAX: usize = 4096;

/// Empties a list after a transaction, and releases the memory of an unusually long one.
#[inline]
pub fn clear<T>(list: &mut Vec<T>) {
    list.clear();
    list.shrink_to(ROOM_MAX);
}

/// A block that a transaction has allocated or freed.
#[derive(Debug, Clone, Copy)]
pub struct BlockChange {
    pub block: Block,
    /// Whether it was freed; otherwise it was allocated.
    pub freed: bool,
}

/// All changes of a transaction.
#[derive(Debug, Default)]
pub struct Changes {
    list: Vec<BlockChange>,
    /// The first `indexed` changes of the list, as (start of the block, `freed`).
    index: HashSet<(Offset, bool)>,
    indexed: usize,
    /// How many entries of the list and the index were compared to find blocks.
    #[cfg(test)]
    pub steps: u64,
}

impl Changes {
    #[inline]
    pub fn push(&mut self, change: BlockChange) {
        self.list.push(change);
    }

    /// Removes the last change.
    pub fn pop(&mut self) -> Option<BlockChange> {
        let change = self.list.pop()?;
        if self.indexed > self.list.len() {
            self.indexed = self.list.len();
            self.index.remove(&(change.block.at, change.freed));
        }
        Some(change)
    }

    /// Removes and returns the changes from number `first` on.
    pub fn split_off(&mut self, first: usize) -> Vec<BlockChange> {
        for change in self.list.get(first..self.indexed).unwrap_or_default() {
            self.index.remove(&(change.block.at, change.freed));
        }
        self.indexed = self.indexed.min(first);
        self.list.drain(first..).collect()
    }

    /// Removes a change, and puts the last one in its place.
    pub fn swap_remove(&mut self, at: usize) -> BlockChange {
        let change = self.list.swap_remove(at);
        if at < self.indexed {
            self.index.remove(&(change.block.at, change.freed));
            self.index
                .extend(self.list.get(at).map(|last| (last.block.at, last.freed)));
            self.indexed = self.indexed.min(self.list.len());
        }
        change
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.list.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// The changes from number `since` on.
    pub fn since(&self, since: usize) -> &[BlockChange] {
        &self.list[since..]
    }

    /// Removes all.
    #[inline]
    pub fn clear(&mut self) {
        clear(&mut self.list);
        if self.indexed > 0 {
            self.index.clear();
            self.index.shrink_to(ROOM_MAX / 2);
            self.indexed = 0;
        }
    }

    /// Whether the block at `at` was freed or, if not `freed`, allocated.
    #[inline]
    pub fn has(&mut self, at: Offset, freed: bool) -> bool {
        if self.list.len() > LIST_LEN_MAX {
            return self.has_indexed(at, freed);
        }
        #[cfg(test)]
        {
            self.steps += self.list.len() as u64;
        }
        let mut changes = self.list.iter();
        changes.any(|change| change.block.at == at && change.freed == freed)
    }

    #[cold]
    fn has_indexed(&mut self, at: Offset, freed: bool) -> bool {
        let new = &self.list[self.indexed..];
        #[cfg(test)]
        {
            self.steps += 1 + new.len() as u64;
        }
        let new = new.iter().map(|change| (change.block.at, change.freed));
        self.index.extend(new);
        self.indexed = self.list.len();
        self.index.contains(&(at, freed))
    }
}

impl Index<usize> for Changes {
    type Output = BlockChange;

    #[inline]
    fn index(&self, at: usize) -> &BlockChange {
        &self.list[at]
    }
}

#[cfg(test)]
mod tests {
    use crate::pmem::{Pool, PoolOptions};
    use crate::sync::pin;

    /// How many comparisons it takes to find the blocks of a transaction that allocates one block after the other and
    /// frees each again, like setting the same key many times. Some of the steps are rolled back.
    fn steps(blocks: u64) -> u64 {
        let options = PoolOptions {
            path: None,
            size_max: 64 << 20,
            lanes: 1,
            boot_id: [1; 16],
            hash_seed: [2; 16],
            pool_id: [3; 16],
        };
        let pool = Pool::open(&options).unwrap().0;
        let mut lane = pool.lane();
        let guard = pin();
        let mut tx = pool.begin(&mut lane, &guard);
        let mut last = tx.alloc(64).unwrap();
        for number in 0..blocks {
            let before = tx.savepoint();
            for is_kept in [false, true] {
                let next = tx.alloc(64).unwrap();
                tx.free(last).unwrap();
                match is_kept || number % 16 > 0 {
                    true => last = next,
                    false => tx.rollback_to(&before),
                }
            }
        }
        tx.commit();
        lane.state.as_ref().unwrap().changes.steps
    }

    #[test]
    fn finding_a_block_takes_no_longer_in_a_long_transaction() {
        let (few, many) = (steps(1_000), steps(10_000));
        assert!(
            many < 11 * few,
            "{few} steps for 1,000 blocks, {many} for 10,000"
        );
    }
}
