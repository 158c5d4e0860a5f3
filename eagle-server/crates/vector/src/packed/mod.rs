//! An immutable graph that is searched in its stored bytes. Its links need not be mutual.
//!
//! The bytes are little-endian 32-bit words:
//!
//! | words | meaning |
//! |---|---|
//! | 5 | the version 1, the number of nodes, `m`, the entry, and the number of upper rows |
//! | `2 * m` for each node | the node's links on level 0 |
//! | 1 for each upper row | the row's node, ascending: a node has a row for each of its levels from 1 on |
//! | `m` for each upper row | the links |
//!
//! Unused links, and the entry of an empty graph, have all bits set.

mod build;

pub use build::Build;

use crate::hnsw::{self, Graph, MAX_LEVEL, Near, Target};

const VERSION: u32 = 1;

type Word = [u8; 4];

/// A graph in the bytes that [`Build::run`] returned.
#[derive(Clone, Copy)]
pub struct Packed<'a> {
    count: u32,
    m: usize,
    entry: u32,
    ground: &'a [Word],
    owners: &'a [Word],
    upper: &'a [Word],
}

impl<'a> Packed<'a> {
    /// Checks the version and the length. Damaged links make results worse, but never lead outside the graph.
    pub fn open(bytes: &'a [u8]) -> Option<Self> {
        let (header, words) = bytes.as_chunks().0.split_first_chunk()?;
        let [version, count, m, entry, rows] = header.map(u32::from_le_bytes);
        let (m, rows) = (m as usize, rows as usize);
        let (ground, words) = words.split_at_checked((count as usize).checked_mul(2 * m)?)?;
        let (owners, upper) = words.split_at_checked(rows)?;
        (version == VERSION && m > 0 && upper.len() == rows * m).then_some(Self {
            count,
            m,
            entry,
            ground,
            owners,
            upper,
        })
    }

    /// Works like [`hnsw::search`], but returns `None` if the search was stopped.
    pub fn search(
        &self,
        target: &impl Target,
        ef: usize,
        accept: impl FnMut(u32) -> bool,
        mut stop: impl FnMut() -> bool,
    ) -> Option<Vec<Near>> {
        let mut is_stopped = false;
        let found = hnsw::search(self, target, ef, accept, || {
            is_stopped = stop();
            is_stopped
        });
        (!is_stopped).then_some(found)
    }

    fn upper_rows(&self, node: u32) -> std::ops::Range<usize> {
        let first = self
            .owners
            .partition_point(|&owner| u32::from_le_bytes(owner) < node);
        let own = self.owners[first..]
            .iter()
            .take(MAX_LEVEL)
            .take_while(|&&owner| owner == node.to_le_bytes());
        first..first + own.count()
    }

    #[inline]
    fn row(&self, node: u32, level: usize) -> &'a [Word] {
        match level {
            0 => &self.ground[node as usize * 2 * self.m..][..2 * self.m],
            _ => self
                .upper_rows(node)
                .nth(level - 1)
                .map_or(&[], |row| &self.upper[row * self.m..][..self.m]),
        }
    }
}

impl Graph for Packed<'_> {
    fn bound(&self) -> u32 {
        self.count
    }

    fn entry(&self) -> Option<(u32, usize)> {
        (self.entry < self.count).then(|| (self.entry, self.upper_rows(self.entry).len()))
    }

    #[inline]
    fn links(&self, node: u32, level: usize, out: &mut Vec<u32>) {
        let links = self
            .row(node, level)
            .iter()
            .copied()
            .map(u32::from_le_bytes);
        out.extend(links.take_while(|&link| link < self.count));
    }

    #[inline]
    fn prefetch_links(&self, node: u32) {
        crate::prefetch(self.row(node, 0).as_flattened());
    }
}
