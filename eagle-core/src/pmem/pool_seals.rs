//! What the owner of a pool does about its [seals](super::seals): it turns them on, runs the pass, and learns of damage.

use super::layout::FRONTIER;
use super::reserve::Draw;
use super::seals::{Damaged, HeadSums};
use super::superblock::Superblock;
use super::{MediumKind, Pool};
use std::io;

/// Access to the checksums of a pool. The pool's owner must periodically call [`PoolSeals::add_tables`] and the three step methods.
#[derive(Debug, Clone, Copy)]
pub struct PoolSeals<'p> {
    pool: &'p Pool,
}

impl Pool {
    #[inline]
    pub(crate) fn seals(&self) -> PoolSeals<'_> {
        PoolSeals { pool: self }
    }

    fn frontier(&self) -> u32 {
        self.medium().peek(FRONTIER) as u32
    }

    fn add_seal_tables(&self, draw: Draw) {
        let (heap, sealer) = (self.heap(), self.medium().sealer());
        if sealer.may_seal() {
            sealer.add_tables(|| self.frontier(), || heap.take_unsealable(1, draw).ok());
        }
    }

    /// Seals what has changed, and notes the remaining checksums in the superblock that closes the pool. Nobody writes any more.
    pub(super) fn seal_for_closing(&self, superblock: &mut Superblock) -> io::Result<()> {
        if !superblock.has_seals {
            return Ok(());
        }
        self.add_seal_tables(Draw::All);
        let sealer = self.medium().sealer();
        if sealer.may_seal() {
            sealer.seal_all(self.frontier());
        }
        superblock.damaged_at = self.seals().damage().map_or(0, Damaged::offset);
        superblock.head_sums = HeadSums::of(self.medium(), self.heap().geometry)?;
        Ok(())
    }
}

impl PoolSeals<'_> {
    /// Gives the pool checksums from now on, or takes them away, which also lets release 0.2.0 open it. A pool without a file
    /// gets none, and a damaged one keeps them. No other thread may use the pool.
    pub fn keep(&self, is_wanted: bool) -> io::Result<()> {
        let (pool, medium) = (self.pool, self.pool.medium());
        let is_wanted = is_wanted && medium.kind() != MediumKind::Anonymous;
        if is_wanted == self.are_kept() || self.damage().is_some() {
            return Ok(());
        }
        let (heap, sealer) = (pool.heap(), medium.sealer());
        if is_wanted {
            pool.note_down(|superblock| superblock.has_seals = true)?;
            (sealer.adopt(heap.geometry, 0, 0)).map_err(io::Error::other)?;
            pool.add_seal_tables(Draw::Nothing);
            return Ok(());
        }
        for page in sealer.remove_tables() {
            heap.free_log_chunk(heap.geometry.page(page), 1);
        }
        pool.note_down(|superblock| superblock.has_seals = false)
    }

    /// Whether the pool has checksums.
    pub fn are_kept(&self) -> bool {
        self.pool.medium().sealer().seals.are_kept()
    }

    /// Makes room for the checksums of the pages that the pool has grown by.
    pub fn add_tables(&self) {
        self.pool.add_seal_tables(Draw::Nothing);
    }

    /// Checks the next megabyte. Returns whether more is left. After an error, the next call tries the same step again. The
    /// caller must not be pinned.
    pub fn check_step(&self) -> io::Result<bool> {
        self.pool.medium().sealer().check_step()
    }

    /// Verifies the checksums of the megabyte at `at` again, and skips blocks that the disk cannot read. Start with `at` = 0. Returns the
    /// offset for the next step, or `None` at the end. The caller must not hold an epoch pin.
    pub fn recheck_step(&self, at: u64) -> Option<u64> {
        self.pool.medium().sealer().recheck_step(at)
    }

    /// Adds checksums to the blocks in one range of the pool, which begins at `at`. Only blocks that have not changed since the previous
    /// round through the pool get a checksum. Start with `at` = 0. Returns the offset for the next step, or `None` at the end. The caller
    /// must not hold an epoch pin.
    pub fn rest_step(&self, at: u64) -> Option<u64> {
        self.pool.medium().sealer().rest_step(at)
    }

    /// Makes the pool verify each block's checksum again before the block's next use. If the pool is not paged, does nothing and returns
    /// false.
    pub fn recheck_on_use(&self) -> bool {
        let is_paged = self.pool.is_paging();
        if is_paged {
            self.pool.medium().sealer().forget_checks();
        }
        is_paged
    }

    /// Runs `read`, and verifies the checksum of each block that it reads, even if the block was verified before. Other threads' accesses
    /// are slower meanwhile. A paged pool needs none of that, because it verifies each block that comes back from the disk.
    pub fn verified<T>(&self, read: impl FnOnce() -> T) -> Result<T, Damaged> {
        let is_needed = self.are_kept() && !self.pool.is_paging();
        let _read = is_needed.then(|| super::seals::VerifiedRead::begin(self.pool.medium()));
        super::try_undamaged(read)
    }

    /// The number of damaged bytes found in free space and in stored search indexes. Such damage loses no data, so it does not count as
    /// [`PoolSeals::damage`].
    pub fn harmless_bytes(&self) -> u64 {
        self.pool.medium().sealer().seals.harmless.bytes()
    }

    /// Bytes that [`PoolSeals::check_step`] has yet to go through.
    pub fn unchecked_bytes(&self) -> u64 {
        self.pool.medium().sealer().unchecked_bytes()
    }

    /// Whether an access may find damage, and so [unwind](super::try_undamaged). Always true while the pool is paged.
    #[inline]
    pub fn may_unwind(&self) -> bool {
        !self.pool.medium().is_plain()
    }

    /// The first damage that was found. It is never forgotten while the pool is open.
    #[inline]
    pub fn damage(&self) -> Option<Damaged> {
        self.pool.medium().sealer().seals.damage()
    }

    /// Bytes of all damage that was found.
    pub fn damaged_bytes(&self) -> u64 {
        self.pool.medium().sealer().seals.damaged_bytes()
    }

    /// Notes the damage in the pool, so that the next start knows it at once, even after kill -9.
    pub fn record_damage(&self) -> io::Result<()> {
        let at = self.damage().map_or(0, Damaged::offset);
        self.pool.note_down(|superblock| superblock.damaged_at = at)
    }

    /// Sets the word that [`closing_note`](super::closing_note) returns once the pool is closed.
    pub fn set_closing_note(&self, note: u64) {
        self.pool.superblock().closing_note = note;
    }

    /// Checks the last bytes of the log ring, which a start compares with the owner's files, and the next record follows.
    pub(crate) fn check_ring_end(&self) -> Result<(), Damaged> {
        self.pool.ring().check_end(self.pool.medium())
    }
}
