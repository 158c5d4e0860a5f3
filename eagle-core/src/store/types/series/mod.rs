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
                let entry = tree(header)
                    .seek_key(&self.reader, number, |_| false)
                    .entry(&self.reader)?;
                Some((entry.a, read(&self.reader, entry.b)))
            }
        }
    }

    /// The last piece with this number or a lower one, and its number.
    pub fn piece_up_to(&self, number: u64) -> Option<(u64, &'v [u8])> {
        let Body::Apart(header) = self.body else {
            return self.piece_from(0);
        };
        let mut cursor = match number.checked_add(1) {
            Some(next) => tree(header).seek_key(&self.reader, next, |_| false),
            None => tree(header).end(&self.reader),
        };
        cursor.prev(&self.reader);
        let entry = cursor.entry(&self.reader)?;
        Some((entry.a, read(&self.reader, entry.b)))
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
        if let [(0, Some(root)), ..] = pieces {
            self.keyspace().series_tags.note(key, root);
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
            let (place, reader) = (change.place(db, key), change.writer.reader());
            let body = place
                .live()
                .map(|here| Body::read(&reader, &here.blob, ValueType::SERIES));
            let Some(Body::Apart(header)) = body.transpose()? else {
                return Err(StoreError::WrongType);
            };
            let entry = tree(header)
                .seek_key(&reader, number, |_| false)
                .entry(&reader);
            let block = entry
                .filter(|entry| entry.a == number && number != 0)
                .expect("the piece exists")
                .b;
            for (at, bytes) in parts {
                assert!(
                    at + bytes.len() <= length(&reader, block),
                    "a part lies outside its piece"
                );
                change
                    .writer
                    .overwrite(block + (LENGTH_BYTES + at) as u64, bytes)?;
            }
            change.note_change(db, key);
            Ok(())
        })
    }
}
