//! Reading a string, or parts of it.

use std::borrow::Cow;
use std::ops::Range;

use super::StringShape;
use super::large::Piece;
use crate::store::blocks::Reader;
use crate::store::entry::Text;
use crate::store::keyspace::Keyspace;

/// Bytes of a window.
pub(in crate::store) const WINDOW_BYTES: usize = 16;

/// A string in one state; see [`View::with_string`](crate::store::View::with_string).
#[derive(Clone, Copy)]
pub struct StringRead<'r, 'a> {
    pub(in crate::store) reader: &'r Reader<'a>,
    pub(in crate::store) shape: StringShape<'a>,
    pub(super) expansion: Expansion<'r>,
}

/// Tells a reader how to get the decompressed bytes of a compressed string.
#[derive(Clone, Copy)]
pub(super) enum Expansion<'r> {
    Done(&'r [u8]),
    /// The string is not decompressed yet, so each read must decompress it. The string's slot is locked.
    Later(&'r Keyspace),
}

impl<'r, 'a> StringRead<'r, 'a> {
    #[inline]
    pub(super) fn new(
        keyspace: &'r Keyspace,
        reader: &'r Reader<'a>,
        shape: StringShape<'a>,
    ) -> Self {
        StringRead {
            reader,
            shape,
            expansion: Expansion::Later(keyspace),
        }
    }

    /// The whole string, if it lies in one piece and is not compressed.
    pub fn text(&self) -> Option<Text<'a>> {
        match self.shape {
            StringShape::Text(text) => Some(text),
            StringShape::Large(_) | StringShape::Compressed(_) => None,
        }
    }

    /// Length in bytes.
    pub fn len(&self) -> u64 {
        match &self.shape {
            StringShape::Text(text) => text.len() as u64,
            StringShape::Large(large) => large.len(self.reader),
            StringShape::Compressed(string) => string.len(),
        }
    }

    /// Whether the string has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Visits the bytes of a range, as far as the string reaches.
    pub fn pieces(&self, range: Range<u64>, visit: &mut dyn FnMut(Piece<'_>)) {
        let len = self.len();
        let range = range.start.min(len)..range.end.min(len);
        if range.is_empty() {
            return;
        }
        match &self.shape {
            StringShape::Text(text) => {
                let mut digits = itoa::Buffer::new();
                let bytes = text.as_bytes(&mut digits);
                let (start, end) = (range.start as usize, range.end as usize);
                visit(Piece::Bytes(&bytes[start..end]));
            }
            StringShape::Large(large) => large.pieces(self.reader, range, visit),
            StringShape::Compressed(_) => visit(Piece::Bytes(&self.part(range))),
        }
    }

    /// The bytes of a range, as far as the string reaches. They are copied only if they do not lie in one piece.
    pub fn part(&self, range: Range<u64>) -> Cow<'_, [u8]> {
        let len = self.len();
        let range = range.start.min(len)..range.end.min(len);
        let places = range.start as usize..range.end as usize;
        match self.shape {
            _ if range.is_empty() => Cow::Borrowed(&[]),
            StringShape::Text(Text::Bytes(bytes)) => Cow::Borrowed(&bytes[places]),
            StringShape::Text(text) => text.as_bytes(&mut itoa::Buffer::new())[places]
                .to_vec()
                .into(),
            StringShape::Compressed(string) => match self.expansion {
                Expansion::Done(plain) => Cow::Borrowed(&plain[places]),
                Expansion::Later(keyspace) => {
                    keyspace.expand(self.reader, string)[places].to_vec().into()
                }
            },
            StringShape::Large(large) => match large.slice(self.reader, &range) {
                Some(bytes) => Cow::Borrowed(bytes),
                None => large.copy_out(self.reader, range).into(),
            },
        }
    }

    /// The bytes from a position; zeros beyond the end.
    pub fn window(&self, at: u64) -> [u8; WINDOW_BYTES] {
        let mut window = [0; WINDOW_BYTES];
        let mut filled = 0;
        let range = at..at.saturating_add(WINDOW_BYTES as u64);
        self.pieces(range, &mut |piece| {
            piece.for_each(|bytes| {
                window[filled..filled + bytes.len()].copy_from_slice(bytes);
                filled += bytes.len();
            });
        });
        window
    }
}
