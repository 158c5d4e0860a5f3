//! Sets of the documents of one window.

/// Queries and marks divide the documents of a segment into windows of this size.
pub(super) const WINDOW: u32 = 4096;
pub(super) const WORDS: usize = WINDOW as usize / 64;

/// The position of a document in its window.
#[inline(always)]
pub(super) fn place(document: u32) -> usize {
    (document % WINDOW) as usize
}

/// One bit for each document of a window. Methods take a document's number in the segment or in the window.
#[derive(Clone)]
pub(super) struct Bits(pub [u64; WORDS]);

impl Bits {
    pub const EMPTY: Bits = Bits([0; WORDS]);

    /// The first `count` documents.
    pub fn first(count: u32) -> Bits {
        let (mut bits, whole) = (Bits::EMPTY, count.min(WINDOW) as usize / 64);
        bits.0[..whole].fill(u64::MAX);
        if let Some(word) = bits.0.get_mut(whole) {
            *word = (1 << (count % 64)) - 1;
        }
        bits
    }

    #[inline(always)]
    pub fn contains(&self, document: u32) -> bool {
        self.0[place(document) / 64] >> (document % 64) & 1 != 0
    }

    #[inline(always)]
    pub fn insert(&mut self, document: u32) {
        self.0[place(document) / 64] |= 1 << (document % 64);
    }

    pub fn is_empty(&self) -> bool {
        self.0 == Bits::EMPTY.0
    }

    pub fn count(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    pub fn intersect(&mut self, other: &Bits) {
        self.0
            .iter_mut()
            .zip(&other.0)
            .for_each(|(own, other)| *own &= other);
    }

    pub fn unite(&mut self, other: &Bits) {
        self.0
            .iter_mut()
            .zip(&other.0)
            .for_each(|(own, other)| *own |= other);
    }

    pub fn subtract(&mut self, other: &Bits) {
        self.0
            .iter_mut()
            .zip(&other.0)
            .for_each(|(own, other)| *own &= !other);
    }

    /// The first position that is set and not below `from`.
    #[inline]
    pub fn next(&self, from: u32) -> Option<u32> {
        let mut at = from as usize / 64;
        let mut word = self.0.get(at)? & u64::MAX << (from % 64);
        while word == 0 {
            at += 1;
            word = *self.0.get(at)?;
        }
        Some(at as u32 * 64 + word.trailing_zeros())
    }

    /// The documents in rising order, if the window begins at `base`.
    #[inline]
    pub fn documents(&self, base: u32) -> impl Iterator<Item = u32> {
        let (mut at, mut word) = (0, self.0[0]);
        std::iter::from_fn(move || {
            while word == 0 {
                at += 1;
                word = *self.0.get(at)?;
            }
            let bit = word.trailing_zeros();
            word &= word - 1;
            Some(base + at as u32 * 64 + bit)
        })
    }

    #[inline]
    pub fn retain(&mut self, base: u32, mut keep: impl FnMut(u32) -> bool) {
        for document in self.clone().documents(base) {
            self.0[place(document) / 64] ^= u64::from(!keep(document)) << (document % 64);
        }
    }
}
