//! The bytes of a value, and the changes that a command makes to them.

use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::Range;

/// Up to this many changed words are searched one by one.
const SCANNED_MAX: usize = 32;

/// A changed word takes about this much memory until it is committed. So with many of them, a copy of the value is smaller.
const CHANGED_WORD_BYTES: u64 = 64;
/// Up to this many changed words, no value is copied.
const UNCOPIED_MAX: usize = if cfg!(test) { 64 } else { 1 << 16 };

/// The bytes of a value. Their number is a multiple of 8, and those beyond the end read as zeros.
pub trait Bytes {
    /// The length.
    fn bytes(&self) -> u64;

    /// The little-endian word that contains the byte at a position.
    fn word(&self, at: u64) -> u64;

    /// Replaces each position by its word. The loads follow each other so closely that their cache misses overlap.
    fn gather(&self, positions: &mut [u64]) {
        positions.iter_mut().for_each(|at| *at = self.word(*at));
    }

    /// Fills `out` with the bytes from a position on. Reads without a lock must not call this.
    fn copy_to(&self, at: u64, out: &mut [u8]) {
        let mut word = [0; 8];
        for (byte, position) in out.iter_mut().zip(at..) {
            if position == at || position.is_multiple_of(8) {
                word = self.word(position).to_le_bytes();
            }
            *byte = word[(position % 8) as usize];
        }
    }

    fn read(&self, range: Range<u64>) -> Vec<u8> {
        let len = range.end.min(self.bytes()).saturating_sub(range.start) as usize;
        eagle_budget::need(len);
        let mut bytes = vec![0; len];
        self.copy_to(range.start, &mut bytes);
        bytes
    }

    fn u8(&self, at: u64) -> u8 {
        (self.word(at) >> (at % 8 * 8)) as u8
    }

    /// The number at a position that is a multiple of 4.
    fn u32(&self, at: u64) -> u32 {
        (self.word(at) >> (at % 8 * 8)) as u32
    }

    fn f64(&self, at: u64) -> f64 {
        f64::from_bits(self.word(at))
    }
}

impl Bytes for Vec<u8> {
    fn bytes(&self) -> u64 {
        self.len() as u64
    }

    fn word(&self, at: u64) -> u64 {
        let word = self.get((at & !7) as usize..).and_then(<[u8]>::first_chunk);
        word.map_or(0, |word| u64::from_le_bytes(*word))
    }
}

/// A change of a value. Its parts take effect in the order of the fields, and lie within the new length.
#[derive(Debug, Default)]
pub struct Edit<'e> {
    /// Whether the change begins with zeros, and not with the key's value.
    pub replaces: bool,
    pub len: u64,
    pub runs: Vec<(u64, Cow<'e, [u8]>)>,
    pub words: SmallVec<(u64, u64), 12>,
}

impl<'e> Edit<'e> {
    /// An edit that writes one run into a value of `len` bytes.
    pub(crate) fn run(len: u64, at: u64, bytes: impl Into<Cow<'e, [u8]>>) -> Edit<'e> {
        Edit {
            len,
            runs: vec![(at, bytes.into())],
            ..Edit::default()
        }
    }

    /// Applies the change to a value in the heap.
    #[cfg(any(test, feature = "fuzzing"))]
    pub fn apply(&self, value: &mut Vec<u8>) {
        if self.replaces {
            value.clear();
        }
        value.resize(self.len as usize, 0);
        for (at, run) in &self.runs {
            value[*at as usize..][..run.len()].copy_from_slice(run);
        }
        for (at, word) in &self.words {
            value[*at as usize..][..8].copy_from_slice(&word.to_le_bytes());
        }
    }
}

/// A value with the words that a command has changed so far.
pub(crate) struct Draft<'v> {
    old: Option<&'v dyn Bytes>,
    edit: Edit<'static>,
    /// The place of each position in `edit.words`, once there are many.
    index: Option<HashMap<u64, usize>>,
    /// The first bytes of the value with their changes, once many words have changed. `edit.words` has only later positions.
    copy: Vec<u8>,
}

impl<'v> Draft<'v> {
    pub(crate) fn of(old: &'v dyn Bytes) -> Draft<'v> {
        let edit = Edit {
            len: old.bytes(),
            ..Edit::default()
        };
        Draft {
            old: Some(old),
            edit,
            index: None,
            copy: Vec::new(),
        }
    }

    /// A new value that begins with these words, and has zeros behind them.
    pub(crate) fn fresh(len: u64, words: &[u64]) -> Draft<'v> {
        let edit = Edit {
            replaces: true,
            len: len.next_multiple_of(8),
            ..Edit::default()
        };
        let mut draft = Draft {
            old: None,
            edit,
            index: None,
            copy: Vec::new(),
        };
        draft.set_words(0, words);
        draft
    }

    /// Changes the length. One draft must not grow after it has shrunk.
    pub(crate) fn resize(&mut self, len: u64) {
        self.edit.len = len.next_multiple_of(8);
    }

    fn place(&self, at: u64) -> Option<usize> {
        match &self.index {
            Some(index) => index.get(&at).copied(),
            None => self
                .edit
                .words
                .iter()
                .position(|(changed, _)| *changed == at),
        }
    }

    /// Changes the word that contains the byte at a position.
    pub(crate) fn update(&mut self, at: u64, change: impl FnOnce(u64) -> u64) {
        let at = at & !7;
        eagle_budget::spend(1);
        if let Some(word) = self
            .copy
            .get_mut(at as usize..)
            .and_then(<[u8]>::first_chunk_mut)
        {
            *word = change(u64::from_le_bytes(*word)).to_le_bytes();
            return;
        }
        let (place, words) = (self.place(at), &mut self.edit.words);
        if let Some(place) = place {
            words[place].1 = change(words[place].1);
            return;
        }
        let old = self.old.map_or(0, |old| old.word(at));
        let new = change(old);
        if new == old {
            return;
        }
        words.push((at, new));
        if words.len() > UNCOPIED_MAX && words.len() as u64 * CHANGED_WORD_BYTES > self.edit.len {
            return self.copy_value();
        }
        match &mut self.index {
            Some(index) => {
                if index.len() == index.capacity() {
                    eagle_budget::need(2 * index.len() * size_of::<(u64, usize)>());
                }
                index.insert(at, words.len() - 1);
            }
            None if words.len() > SCANNED_MAX => {
                self.index = Some(words.iter().map(|(at, _)| *at).zip(0..).collect())
            }
            None => {}
        }
    }

    /// Extends the copy to the whole value, and moves the changed words into it.
    #[cold]
    fn copy_value(&mut self) {
        self.index = None;
        let copied = self.copy.len();
        let added = (self.edit.len as usize).saturating_sub(copied);
        eagle_budget::need(added);
        self.copy.reserve_exact(added);
        self.copy.resize(copied + added, 0);
        if let Some(old) = self.old {
            old.copy_to(copied as u64, &mut self.copy[copied..]);
        }
        for (at, word) in std::mem::take(&mut self.edit.words) {
            if at < self.edit.len {
                self.set(at, word);
            }
        }
    }

    pub(crate) fn set(&mut self, at: u64, word: u64) {
        self.update(at, |_| word);
    }

    pub(crate) fn set_words(&mut self, at: u64, words: &[u64]) {
        for (word, at) in words.iter().zip((at..).step_by(8)) {
            self.set(at, *word);
        }
    }

    /// Writes bytes from a position that is a multiple of 8, and zeros up to the next such position.
    pub(crate) fn set_padded(&mut self, at: u64, bytes: &[u8]) {
        for (word, at) in bytes.chunks(8).zip((at..).step_by(8)) {
            self.set(at, crate::hash::little_endian(word));
        }
    }

    pub(crate) fn set_u8(&mut self, at: u64, number: u8) {
        let shift = at % 8 * 8;
        self.update(at, |word| {
            word & !(0xff << shift) | u64::from(number) << shift
        });
    }

    pub(crate) fn set_u32(&mut self, at: u64, number: u32) {
        let shift = at % 8 * 8;
        self.update(at, |word| {
            word & !(0xffff_ffff << shift) | u64::from(number) << shift
        });
    }

    pub(crate) fn is_changed(&self) -> bool {
        !self.edit.words.is_empty()
            || !self.copy.is_empty()
            || self.old.is_none_or(|old| old.bytes() != self.edit.len)
    }

    pub(crate) fn into_edit(mut self) -> Edit<'static> {
        let mut edit = self.edit;
        let len = edit.len;
        edit.words.retain(|(at, _)| *at < len);
        if !self.copy.is_empty() {
            self.copy.truncate(len as usize);
            edit.runs.push((0, self.copy.into()));
        }
        edit
    }
}

impl Bytes for Draft<'_> {
    fn bytes(&self) -> u64 {
        self.edit.len
    }

    fn word(&self, at: u64) -> u64 {
        eagle_budget::spend(1);
        if at < self.copy.bytes() {
            return self.copy.word(at);
        }
        match self.place(at & !7) {
            Some(place) => self.edit.words[place].1,
            None => self.old.map_or(0, |old| old.word(at)),
        }
    }

    fn gather(&self, positions: &mut [u64]) {
        let is_unchanged = |at: &u64| self.place(at & !7).is_none();
        match self.old.filter(|_| self.copy.is_empty()) {
            Some(old) if self.edit.words.is_empty() || positions.iter().all(is_unchanged) => {
                old.gather(positions)
            }
            _ => positions.iter_mut().for_each(|at| *at = self.word(*at)),
        }
    }
}

/// The `N` words from a position on.
pub(crate) fn words<const N: usize>(value: &dyn Bytes, at: u64) -> [u64; N] {
    let mut words = std::array::from_fn(|number| at.wrapping_add(8 * number as u64));
    value.gather(&mut words);
    words
}
