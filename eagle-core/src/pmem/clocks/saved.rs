//! Saves and restores the access times that are kept outside the pool, so that they survive a restart. `FORMAT.md` describes the layout.

use super::{CHUNK_PAGES, cell_count};
use crate::pmem::Pool;
use crate::pmem::class::TABLE;
use crate::pmem::layout::{PAGE_BYTES, PageEntry};
use std::io::{self, BufRead, ErrorKind, Write};
use std::sync::atomic::Ordering::Relaxed;

impl Pool {
    /// Writes the access times to `out`, as one record for each page that has any. This function does not read the pool itself.
    pub(crate) fn save_clocks(&self, out: &mut dyn Write) -> io::Result<()> {
        let clocks = &self.heap().clocks;
        let chunks = clocks.chunks.get().into_iter().flatten();
        let mut record = Vec::new();
        for (first, chunk) in (0u32..).step_by(CHUNK_PAGES).zip(chunks) {
            for (page, cells) in (first..).zip(chunk.get().into_iter().flatten()) {
                let changing = clocks.changing.lock();
                let cells = match cells.all(&changing) {
                    [] if cells.shared.load(Relaxed) == 0 => continue,
                    [] => std::slice::from_ref(&cells.shared),
                    all => all,
                };
                let words = [page, cells.len() as u32]
                    .into_iter()
                    .chain(cells.iter().map(|cell| cell.load(Relaxed)));
                record.clear();
                record.extend(words.flat_map(u32::to_le_bytes));
                drop(changing);
                out.write_all(&record)?;
                out.write_all(&crc32c::crc32c(&record).to_le_bytes())?;
            }
        }
        Ok(())
    }

    /// Restores access times from the records that `save_clocks` wrote. A block that already has a recorded access time keeps it. Stops at
    /// the first damaged record.
    pub(crate) fn restore_clocks(&self, from: &mut dyn BufRead) -> io::Result<()> {
        let (clocks, mut saved) = (&self.heap().clocks, Vec::new());
        while !from.fill_buf()?.is_empty() {
            let (mut head, mut sum) = ([[0u8; 4]; 2], [0; 4]);
            from.read_exact(head.as_flattened_mut())?;
            let [page, count] = head.map(u32::from_le_bytes);
            saved.resize(count.min(cell_count(8)) as usize, [0u8; 4]);
            from.read_exact(saved.as_flattened_mut())?;
            from.read_exact(&mut sum)?;
            let of_head = crc32c::crc32c(head.as_flattened());
            if crc32c::crc32c_append(of_head, saved.as_flattened()).to_le_bytes() != sum {
                return Err(ErrorKind::InvalidData.into());
            }
            // Another thread may free the page right after the check below, but that is harmless. If the page is reused as a slab, the new
            // slab frees the page's cells. If the page is reused as part of a run, the page already has enough cells.
            let changing = clocks.changing.lock();
            let needed = self.block_bytes_in(page).map(cell_count);
            if let ([shared], Some(_)) = (&saved[..], needed) {
                let _ = (clocks.listed(page).shared).compare_exchange(
                    0,
                    u32::from_le_bytes(*shared),
                    Relaxed,
                    Relaxed,
                );
            } else if needed == Some(count) {
                for (cell, saved) in clocks.cells_of(page, count, &changing).iter().zip(&saved) {
                    let _ = cell.compare_exchange(0, u32::from_le_bytes(*saved), Relaxed, Relaxed);
                }
            }
        }
        Ok(())
    }

    /// The size of the blocks in a page; `None` if it has no blocks. For a page with runs, the result is the page size.
    fn block_bytes_in(&self, page: u32) -> Option<u64> {
        let heap = self.heap();
        if page >= heap.mapped() {
            return None;
        }
        let head = match heap.entry(page)? {
            PageEntry::SlabTail { back } => heap.entry(page.checked_sub(back)?)?,
            entry => entry,
        };
        match head {
            PageEntry::Slab { class } => Some(u64::from(TABLE[usize::from(class)].block_bytes)),
            PageEntry::Runs(_) => Some(PAGE_BYTES),
            _ => None,
        }
    }
}
