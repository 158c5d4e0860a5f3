//! Checks large strings: their directory and chunks.

use super::large::{CHUNK_BYTES, LARGE_STRING_BYTES_MIN, Large, block_of, chunks, compressed_at};
use crate::pmem::Offset;
use crate::store::checker::Checker;
use crate::store::dash::Words;
use crate::store::root::VERSION_MEMBERS;
use crate::store::trash::HEADER_BYTES;

impl Checker<'_> {
    /// Checks a large string of an entry (`whole`), or one in the trash, whose chunks before the cursor are freed;
    /// whether its header was reached for the first time.
    pub(in crate::store) fn large_string(&mut self, header: u64, whole: bool) -> bool {
        if !self.reach(header, HEADER_BYTES as u64) {
            return false;
        }
        let large = Large { header };
        let (len, cursor) = (large.len(&self.reader), large.cursor(&self.reader));
        let directory = large.directory(&self.reader);
        let count = chunks(len);
        if !self.reach(directory, 8 * count) {
            return true;
        }
        if whole && (len < LARGE_STRING_BYTES_MIN || cursor != 0) {
            self.fault(format!(
                "string {header:#x} has {len} bytes and the cursor {cursor}"
            ));
        }
        // If the block is too small for the directory, that has been reported above.
        let count = count.min(self.pool.usable_size(Offset::from_raw(directory)) as u64 / 8);
        for number in cursor..count {
            let chunk = self.reader.load(directory + 8 * number);
            let used = CHUNK_BYTES.min(len - number * CHUNK_BYTES);
            match compressed_at(&self.reader, chunk) {
                None if chunk == 0 => {}
                None => _ = self.reach(chunk, used),
                Some(stored) => {
                    let at = block_of(chunk);
                    self.reach(at, stored.0.len() as u64);
                    self.needs_layout(VERSION_MEMBERS, at);
                    if self.compressed_chunk(at, stored, whole) && stored.len() != used {
                        self.fault(format!(
                            "chunk {at:#x} has {} bytes, not {used}",
                            stored.len()
                        ));
                    }
                }
            }
        }
        true
    }
}
