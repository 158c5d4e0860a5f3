//! Checks arrays: their chunks, the order of the indexes, and the number of elements.

use super::chunk::Chunk;
use super::{ByIndex, COUNT_AT, HEADER_BYTES};
use crate::store::btree;
use crate::store::checker::{Checker, TreeWalk};
use crate::store::dash::Words;
use crate::store::root::VERSION_ARRAYS;
use crate::store::trash::{MARK_AT, SPARSE_MARK};

impl Checker<'_> {
    /// Checks the array of an entry (`whole`), or one in the trash, which may be partly freed; whether its header was
    /// reached for the first time.
    pub(in crate::store) fn sparse(&mut self, header: u64, whole: bool) -> bool {
        if !self.reach(header, HEADER_BYTES) {
            return false;
        }
        self.needs_layout(VERSION_ARRAYS, header);
        let reader = self.reader;
        if reader.load(header + MARK_AT) != SPARSE_MARK {
            self.fault(format!("block {header:#x} is no array"));
            return true;
        }
        let mut found = TreeWalk {
            checker: self,
            entries: Vec::new(),
        };
        btree::verify::tree::<ByIndex, _>(&reader, reader.load(header), whole, &mut found);
        let (entries, mut count, mut last) = (found.entries, 0, None);
        for entry in entries {
            let chunk = Chunk::read(&reader, entry);
            self.reach(chunk.at, chunk.bytes());
            let indexes: Vec<u64> = chunk.elements().map(|element| element.0).collect();
            let is_sound = indexes.len() == chunk.count
                && indexes.first() == Some(&entry.a)
                && indexes.is_sorted_by(|a, b| a < b)
                && last < Some(entry.a);
            if !is_sound {
                self.fault(format!(
                    "array {header:#x}: chunk {:#x} is damaged or out of order",
                    chunk.at
                ));
            }
            count += indexes.len() as u64;
            last = indexes.last().copied();
        }
        let noted = reader.load(header + COUNT_AT);
        if whole && (noted != count || count == 0) {
            self.fault(format!(
                "array {header:#x}: {noted} elements noted, {count} found"
            ));
        }
        true
    }
}
