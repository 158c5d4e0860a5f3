//! What a simulated medium holds. Tests make a hundred thousand of these, so they are quick to copy and to change.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

pub(super) const LINE_BYTES: u64 = 64;
const LINE_WORDS: usize = 8;

type Line = [u64; LINE_WORDS];

/// Something for each of some lines, by their numbers.
pub(super) type ByLine<T> = HashMap<u64, T, BuildHasherDefault<LineHasher>>;

/// Hashes the number of a line. Nobody chooses them, so one multiplication is enough.
#[derive(Default)]
pub(super) struct LineHasher(u64);

impl Hasher for LineHasher {
    fn write(&mut self, _: &[u8]) {
        unreachable!("only numbers are hashed")
    }

    fn write_u64(&mut self, line: u64) {
        self.0 = line.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(26);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// Contents of a simulated medium: the lines that were ever written.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Image {
    lines: ByLine<Line>,
}

impl Image {
    /// Number of lines that were ever written.
    pub fn lines(&self) -> usize {
        self.lines.len()
    }

    /// Each line's first byte position and its words, in no order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, &Line)> {
        self.lines
            .iter()
            .map(|(number, line)| (number * LINE_BYTES, line))
    }

    /// Overwrites a word, for tests of damaged pools.
    #[cfg(test)]
    pub(crate) fn damage(&mut self, at: u64, value: u64) {
        self.store(at, value);
    }

    /// The words that were ever written, and where; ascending.
    #[cfg(test)]
    pub(crate) fn words(&self) -> impl Iterator<Item = (u64, u64)> + '_ {
        let mut lines: Vec<_> = self.iter().collect();
        lines.sort_unstable_by_key(|line| line.0);
        let words = |(at, line): (u64, &Line)| (at..).step_by(8).zip(*line);
        lines.into_iter().flat_map(words)
    }

    pub(super) fn store(&mut self, at: u64, value: u64) {
        let line = self.lines.entry(at / LINE_BYTES).or_default();
        line[(at % LINE_BYTES / 8) as usize] = value;
    }
}
