//! Time series. They are stored as the numbered pieces of a [JSON document](super::json) are, with two differences:
//!
//! - The bytes of a piece other than the root may be overwritten in place. So a series is always read with its slot locked.
//! - The root is a list of *tags*, each after its 32-bit length. The store finds the keys that have a tag.

#[cfg(test)]
mod laws;
mod tags;

use super::Type;
use super::extended::Body;
use super::json::{self, LENGTH_BYTES, length, read, tree};
use crate::store::blocks::Reader;
use crate::store::btree::LeafEntry;
use crate::store::change::Change;
use crate::store::entry::ValueType;
use crate::store::error::StoreError;
use crate::store::view::View;

impl ValueType {
    /// Time series.
    pub const SERIES: ValueType = ValueType::extended(8);
}

pub(super) const TYPE: Type = Type {
    id: ValueType::SERIES,
    name: "TSDB-TYPE",
    copy: |change, blob| json::copy(change, blob, ValueType::SERIES),
    #[cfg(test)]
    laws: laws::SUBJECT,
    ..json::TYPE
};

/// The pieces of a time series. It borrows its view, so they cannot change meanwhile.
pub struct SeriesRef<'v> {
    reader: Reader<'v>,
    body: Body<'v>,
}

impl<'v> SeriesRef<'v> {
    /// The first piece with this number or a higher one, and its number.
    pub fn piece_from(&self, number: u64) -> Option<(u64, &'v [u8])> {
        match self.body {
            Body::Packed(root) => (number == 0).then_some((0, root)),
            Body::Apart(header) => {
                let entry = entry_from(&self.reader, header, number)?;
                Some((entry.a, read(&self.reader, entry.b)))
            }
        }
    }

    /// The last piece with this number or a lower one, and its number.
    pub fn piece_up_to(&self, number: u64) -> Option<(u64, &'v [u8])> {
        let Body::Apart(header) = self.body else {
            return self.piece_from(0);
        };
        let entry = entry_up_to(&self.reader, header, number)?;
        Some((entry.a, read(&self.reader, entry.b)))
    }
}

#[inline]
fn entry_from(reader: &Reader<'_>, header: u64, number: u64) -> Option<LeafEntry> {
    match number {
        // The root always exists, so these need no search.
        0 | 1 => tree(header).seek_weight(reader, number).0.entry(reader),
        _ => tree(header)
            .seek_key(reader, number, |_| false)
            .entry(reader),
    }
}

#[inline]
fn entry_up_to(reader: &Reader<'_>, header: u64, number: u64) -> Option<LeafEntry> {
    let mut cursor = match number.checked_add(1) {
        Some(next) => tree(header).seek_key(reader, next, |_| false),
        None => tree(header).end(reader),
    };
    cursor.prev(reader);
    cursor.entry(reader)
}

impl Change<'_, '_> {
    /// The header of the series at `key`; `None` if the key is missing or has only a root.
    fn series_header(&self, db: u8, key: &[u8]) -> Result<Option<u64>, StoreError> {
        let (place, reader) = (self.place(db, key), self.writer.reader());
        let body = place
            .live()
            .map(|here| Body::read(&reader, &here.blob, ValueType::SERIES));
        Ok(match body.transpose()? {
            Some(Body::Apart(header)) => Some(header),
            _ => None,
        })
    }

    #[inline]
    fn patch_piece(
        &mut self,
        block: u64,
        len: usize,
        parts: &[(usize, impl AsRef<[u8]>)],
    ) -> Result<(), StoreError> {
        for (at, bytes) in parts {
            let bytes = bytes.as_ref();
            assert!(at + bytes.len() <= len, "a part lies outside its piece");
            self.writer
                .overwrite(block + (LENGTH_BYTES + at) as u64, bytes)?;
        }
        Ok(())
    }
}

impl View<'_> {
    /// The time series at `key`, whose slot must be locked.
    pub fn series(&self, db: u8, key: &[u8]) -> Result<Option<SeriesRef<'_>>, StoreError> {
        let (body, reader) = (self.extended(db, key, ValueType::SERIES)?, self.reader());
        assert!(
            body.is_none() || self.locks.any(),
            "a series is read with its slot locked"
        );
        Ok(body.map(|body| SeriesRef { reader, body }))
    }

    /// Writes pieces of the series at `key`, and removes those that are `None`. The numbers ascend, and the root is never removed. If
    /// the key is missing, the root must be among them.
    pub fn write_series(
        &mut self,
        db: u8,
        key: &[u8],
        pieces: &[(u64, Option<&[u8]>)],
    ) -> Result<(), StoreError> {
        if let [(0, Some(root)), ..] = pieces
            && self.keyspace().series_tags.note(key, root)
            && let Some(old) = self.series_root(db, key)
        {
            let replaced = (key.to_vec(), old.to_vec());
            self.notes.rare_mut().replaced_roots.push(replaced);
        }
        self.write_pieces(db, key, ValueType::SERIES, pieces, false)
    }

    /// Overwrites bytes of a piece at some positions. The piece must exist, contain the parts, and not be the root.
    pub fn patch_series(
        &mut self,
        db: u8,
        key: &[u8],
        number: u64,
        parts: &[(usize, &[u8])],
    ) -> Result<(), StoreError> {
        self.change(|change| {
            let header = change
                .series_header(db, key)?
                .ok_or(StoreError::WrongType)?;
            let reader = change.writer.reader();
            let block = entry_from(&reader, header, number)
                .filter(|entry| entry.a == number && number != 0)
                .expect("the piece exists")
                .b;
            change.patch_piece(block, length(&reader, block), parts)?;
            change.note_change(db, key);
            Ok(())
        })
    }

    /// Reads and patches the last piece with one lookup of the key. `decide` gets the first piece after the root, and the last piece with
    /// its number; it returns the parts to overwrite. It is not called if the key is missing or has only a root.
    #[inline]
    pub fn patch_series_end<Part: AsRef<[u8]>, const N: usize>(
        &mut self,
        db: u8,
        key: &[u8],
        decide: impl FnOnce(&[u8], (u64, &[u8])) -> Option<[(usize, Part); N]>,
    ) -> Result<(), StoreError> {
        self.change(|change| {
            let reader = change.writer.reader();
            if let Some(header) = change.series_header(db, key)?
                && let Some(first) = entry_from(&reader, header, 1)
                && let Some(last) = entry_up_to(&reader, header, u64::MAX)
            {
                let piece = read(&reader, last.b);
                if let Some(parts) = decide(read(&reader, first.b), (last.a, piece)) {
                    change.patch_piece(last.b, piece.len(), &parts)?;
                    change.note_change(db, key);
                }
            }
            Ok(())
        })
    }
}
