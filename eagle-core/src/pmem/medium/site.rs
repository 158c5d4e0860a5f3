//! Names the places that flush or fence.

/// The purpose of a flush or fence. The simulator can leave out all those of one site, to prove that the crash tests
/// would notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Site {
    /// Log entries, and the fence between an undo entry and the store it covers.
    Log,
    /// Contents of blocks that a transaction allocated.
    Fresh,
    /// Logged stores to reachable memory.
    InPlace,
    /// The fence before a transaction's first irrevocable store.
    Commit,
    /// Bytes, checksums and floor of the log ring.
    Ring,
    /// The published word, and the log ring's head.
    Publish,
    /// Allocation bits and the page table words of runs.
    Bits,
    /// A lane's generation: truncation of its log.
    Generation,
    /// A rolled-back word.
    Rollback,
    /// Headers of new slabs.
    Slab,
    /// Page table words of slabs and log chunks.
    PageTable,
    /// The number of pages ever used.
    Frontier,
    /// The owner's note about the files beside the pool.
    Note,
    /// Superblocks.
    Superblock,
}
