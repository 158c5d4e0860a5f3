//! Checks lists: their runs, and that the weights in the tree are the chunks' lengths.

use super::chunk::Chunk;
use super::packed::Packed;
use super::{Chunks, End, Large};
use crate::store::blocks::Blob;
use crate::store::btree::{self, LeafEntry, Order};
use crate::store::checker::Checker;
use crate::store::dash::Words;
use crate::store::trash::HEADER_BYTES;

impl Checker<'_> {
    /// Checks a large list of an entry (`whole`), or one in the trash, which may be partly freed; whether its header
    /// was reached for the first time.
    pub(in crate::store) fn list(&mut self, header: u64, whole: bool) -> bool {
        if !self.reach(header, HEADER_BYTES as u64) {
            return false;
        }
        let large = Large { header };
        let mut elements = 0;
        for end in [End::Head, End::Tail] {
            if let Some(chunk) = large.end(&self.reader, end) {
                elements += self.chunk(chunk.at, whole);
            }
        }
        let mut tree = TreeWalk::default();
        let root = self.reader.load(header);
        let reader = self.reader;
        btree::verify::tree::<Chunks, _>(&reader, root, whole, &mut tree);
        for (at, bytes) in tree.blocks {
            self.reach(at, bytes);
        }
        for fault in tree.faults {
            self.fault(format!("list {header:#x}: {fault}"));
        }
        for entry in tree.entries {
            let found = self.chunk(entry.b, whole);
            if found != Chunks::weight(entry.a)
                || Chunk::load(&reader, entry.b).entry(&reader) != entry
            {
                self.fault(format!(
                    "list {header:#x}: chunk {:#x} has the entry {:#x} and {found} elements",
                    entry.b, entry.a
                ));
            }
            elements += found;
        }
        if whole && elements == 0 {
            self.fault(format!("list {header:#x} is empty"));
        }
        true
    }

    /// Checks the packed list in an entry's blob.
    pub(super) fn packed_list(&mut self, blob: &Blob) {
        let Packed { len, run } = Packed::read(&self.reader, blob);
        if len == 0 || run.count() != len || run.rev().count() != len {
            self.fault(format!("blob {:#x} is no proper packed list", blob.at()));
        }
    }

    /// Checks a chunk; its number of elements.
    fn chunk(&mut self, at: u64, is_in_use: bool) -> u64 {
        let chunk = Chunk::load(&self.reader, at);
        if !self.reach(at, chunk.block_bytes()) {
            return 0;
        }
        if let Some(run) = chunk.compressed(&self.reader)
            && !self.compressed_chunk(at, run, is_in_use)
        {
            return chunk.len() as u64;
        }
        let found = chunk.with_run(&self.reader, |run| run.count());
        if !chunk.is_sound() || found != chunk.len() {
            self.fault(format!(
                "chunk {at:#x} says {} elements and has {found}",
                chunk.len()
            ));
        }
        found as u64
    }
}

/// Collects what a tree holds.
#[derive(Default)]
struct TreeWalk {
    blocks: Vec<(u64, u64)>,
    entries: Vec<LeafEntry>,
    faults: Vec<String>,
}

impl btree::verify::Visitor for TreeWalk {
    fn block(&mut self, at: u64, bytes: u64) -> bool {
        let fresh = self.blocks.iter().all(|(known, _)| *known != at);
        self.blocks.push((at, bytes));
        fresh
    }

    fn entry(&mut self, entry: LeafEntry) {
        self.entries.push(entry);
    }

    fn fault(&mut self, fault: String) {
        self.faults.push(fault);
    }
}
