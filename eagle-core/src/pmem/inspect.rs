//! Opens a pool for an offline tool, such as the check or the salvage. The file is opened read-only, and crash recovery runs in a private
//! copy in memory.
//!
//! The server refuses to start on a pool that is truncated, untrusted, or damaged in the areas before its heap. This module only records
//! each such problem as a *fault*. It then patches the private copy until the rest of the pool can be read.

use super::{
    OpenError, Pool,
    alloc::Heap,
    layout::{
        FRONTIER, Geometry, PAGE_BYTES, PAGE_FRAMES, PageEntry, RING_BYTES, SUPERBLOCK_BYTES,
    },
    map::Mapping,
    medium::Medium,
    open::{distrust_of, is_outdated, lock_as, mapping},
    page_walk::PageWalk,
    recovery,
    ring::Ring,
    seals::{HeadSums, correct_roots, renew_lanes, try_undamaged},
    superblock::{Copies, Superblock},
};
use rustix::fs::FlockOperation;
use std::{fs::File, io, os::unix::fs::FileExt, path::Path};

/// The problems that were found when a tool opened the pool.
#[derive(Debug, Default)]
pub(crate) struct Inspection {
    pub faults: Vec<String>,
    /// True if the root area of the pool may be damaged. In that case, a whole database may be missing.
    pub has_damaged_roots: bool,
}

fn reading(error: io::Error) -> OpenError {
    OpenError::Io {
        doing: "reading the pool",
        error,
    }
}

impl Pool {
    /// Opens a private in-memory copy of a pool file. No server may have the file open. When you are done, drop the returned pool instead
    /// of closing it.
    pub(crate) fn inspect(path: &Path, boot_id: [u8; 16]) -> Result<(Pool, Inspection), OpenError> {
        let file = File::open(path).map_err(reading)?;
        lock_as(&file, path, FlockOperation::NonBlockingLockShared)?;
        let len = file.metadata().map_err(reading)?.len();
        let mut head = vec![0; len.min(2 * SUPERBLOCK_BYTES + 8) as usize];
        file.read_exact_at(&mut head, 0).map_err(reading)?;
        let (superblock, copies) = Superblock::examine(&head)?;
        let (geometry, mut found) = (superblock.geometry, Inspection::default());
        if len < geometry.heap() {
            return Err(OpenError::Truncated {
                expected: geometry.heap(),
                found: len,
            });
        }
        if copies != Copies::Intact {
            found.fault("a copy of the superblock is damaged");
        }
        if let Some(refusal) = distrust_of(&superblock, &file, boot_id) {
            found.fault(refusal(file.try_clone().map_err(reading)?));
        }
        let stored = (len - geometry.heap()).div_ceil(PAGE_BYTES);
        let frontier = u64::from_le_bytes(*head.last_chunk().expect("the file has its head"));
        let frontier = Some(frontier).filter(|pages| *pages <= geometry.pages());
        let pages = stored.max(frontier.unwrap_or(0)).min(geometry.pages()) as u32;
        let end = geometry.page(pages).raw();
        let map = Mapping::private_copy(file, end).map_err(mapping)?;
        let medium = Medium::new(map, end).map_err(mapping)?;

        found.check_head(&medium, &superblock, copies)?;
        if found.has_damaged_roots || medium.peek(FRONTIER) > u64::from(pages) {
            // The stored frontier (the end of the pages in use) cannot be trusted, so assume that all pages are in use. A frontier that is
            // too high is harmless, because the pages beyond the true frontier are marked as free.
            medium.store(FRONTIER, u64::from(pages));
            found.has_damaged_roots = true;
            found.fault("its roots or its page table are damaged");
        }
        let frontier = medium.peek(FRONTIER) as u32;
        found.clear_invalid_pages(&medium, geometry, frontier);
        if superblock.has_seals {
            let adopted = medium.sealer().adopt(geometry, frontier, 0);
            adopted.map_err(OpenError::Damaged)?;
        }
        let expected = geometry.page(frontier).raw();
        if len < expected {
            found.fault(OpenError::Truncated {
                expected,
                found: len,
            });
            medium.sealer().note_missing(len..expected);
        }
        found.recover(&medium, &superblock);
        let heap = Heap::new(medium, geometry, pages, pages).map_err(OpenError::Damaged)?;
        let pool = Pool::assemble(heap, superblock).map_err(OpenError::Damaged)?;
        Ok((pool, found))
    }
}

impl Inspection {
    fn fault(&mut self, fault: impl ToString) {
        self.faults.push(fault.to_string());
    }

    /// Verifies the areas before the heap against the checksums that were stored when the pool was closed.
    fn check_head(
        &mut self,
        medium: &Medium,
        superblock: &Superblock,
        copies: Copies,
    ) -> Result<(), OpenError> {
        let (geometry, due) = (superblock.geometry, superblock.head_sums);
        if !superblock.clean || !superblock.has_seals {
            return Ok(());
        }
        if copies == Copies::OneLost && is_outdated(medium, superblock) {
            self.fault(
                "the pool was not closed, and it is not known whether its contents can be trusted",
            );
            return Ok(());
        }
        let found = HeadSums::of(medium, geometry).map_err(reading)?;
        if found.lanes != due.lanes {
            renew_lanes(medium, geometry, superblock.fresh_generation());
        }
        if found.roots != due.roots {
            match correct_roots(medium, geometry, due.roots).map_err(reading)? {
                true => self.fault(
                    "a bit of its roots or its page table is flipped, which their checksum corrects without loss",
                ),
                false => self.has_damaged_roots = true,
            }
        }
        Ok(())
    }

    /// Finds the invalid entries in the page table, and marks their pages as free. The values in those pages stay readable, because reading
    /// a value does not need the page table.
    fn clear_invalid_pages(&mut self, medium: &Medium, geometry: Geometry, frontier: u32) {
        let mut cleared = 0;
        loop {
            let walk = PageWalk::new(medium, geometry, frontier).map_while(Result::ok);
            let valid_end = walk.last().map_or(0, |(first, frames, _)| first + frames);
            if valid_end >= frontier * PAGE_FRAMES {
                break;
            }
            let word = geometry.page_entry(valid_end / PAGE_FRAMES);
            medium.store(word, PageEntry::Free.encode());
            cleared += 1;
        }
        if cleared > 0 {
            self.fault("its page table has invalid words");
        }
    }

    /// Completes or undoes the interrupted transactions, as far as possible. Discards the replication backlog if it cannot be opened.
    fn recover(&mut self, medium: &Medium, superblock: &Superblock) {
        let geometry = superblock.geometry;
        let recovered = try_undamaged(|| {
            let logs = recovery::read_logs(medium, geometry, &superblock.hash_seed);
            logs.map(|logs| recovery::recover(medium, geometry, &logs))
        });
        if !matches!(recovered, Ok(Ok(()))) {
            self.fault("its logs cannot be read, so the last writes may be incomplete");
            recovery::recover(medium, geometry, &[]);
        }
        if let Err(what) = Ring::open(medium) {
            self.fault(OpenError::Damaged(what));
            medium.store(RING_BYTES, 0);
        }
    }
}
