//! Dictionaries of suggestions, as *records* in the order of their names. The store does not look into a name or a value.
//!
//! A record is stored like a piece of a [JSON document](super::json): the 16-bit length of its name, the name, and the value. Its number
//! is the first bytes of the name, so several records may share one. A dictionary is always apart, and may be empty.

#[cfg(test)]
mod laws;

use super::Type;
use super::extended::{Body, alloc_header};
use super::json::{self, BYTES_AT, ByNumber, exchange, read, tree};
use super::vector_set::prefix;
use crate::store::blocks::Reader;
use crate::store::btree::{Cursor, LeafEntry};
use crate::store::dash::{Words, WordsMut};
use crate::store::entry::{Ttl, ValueType};
use crate::store::error::StoreError;
use crate::store::view::View;

impl ValueType {
    /// Dictionaries of suggestions. Their length is the number of records.
    pub const SUGGESTIONS: ValueType = ValueType::extended(10);
}

pub(super) const TYPE: Type = Type {
    id: ValueType::SUGGESTIONS,
    name: "trietype0",
    copy: |change, blob| json::copy(change, blob, ValueType::SUGGESTIONS),
    check: |checker, blob| {
        json::check(checker, blob.value_word(&checker.reader), true, are_records);
    },
    #[cfg(test)]
    laws: laws::SUBJECT,
    ..json::TYPE
};

/// The name and the value in a block; `None` if the block is damaged.
fn split<'a>(reader: &Reader<'a>, block: u64) -> Option<(&'a [u8], &'a [u8])> {
    let (len, rest) = read(reader, block).split_first_chunk()?;
    rest.split_at_checked(u16::from_le_bytes(*len).into())
}

fn name_in<'a>(reader: &Reader<'a>, block: u64) -> Option<&'a [u8]> {
    split(reader, block).map(|(name, _)| name)
}

fn are_records(reader: &Reader<'_>, entries: &[LeafEntry]) -> bool {
    let name = |entry: &LeafEntry| name_in(reader, entry.b);
    entries
        .iter()
        .all(|entry| name(entry).map(prefix) == Some(entry.a))
        && entries.is_sorted_by(|one, next| name(one) < name(next))
}

/// The place of a name, whether it is there or not.
fn seek(reader: &Reader<'_>, header: u64, name: &[u8]) -> Cursor<ByNumber> {
    tree(header).seek_key(reader, prefix(name), |block| {
        name_in(reader, block) < Some(name)
    })
}

/// The records of a dictionary. It borrows its view, so they cannot change meanwhile.
#[derive(Clone, Copy)]
pub struct SuggestionsRef<'v> {
    reader: Reader<'v>,
    header: u64,
}

impl<'v> SuggestionsRef<'v> {
    /// The number of records.
    pub fn count(&self) -> u64 {
        tree(self.header).weight(&self.reader)
    }

    /// The names and values of the records in order, from `name` on.
    pub fn starting_at(&self, name: &[u8]) -> impl Iterator<Item = (&'v [u8], &'v [u8])> + use<'v> {
        let (reader, mut cursor) = (self.reader, seek(&self.reader, self.header, name));
        std::iter::from_fn(move || split(&reader, cursor.take(&reader)?.b))
    }
}

impl View<'_> {
    /// The dictionary at `key`, whose slot must be locked.
    pub fn suggestions(
        &self,
        db: u8,
        key: &[u8],
    ) -> Result<Option<SuggestionsRef<'_>>, StoreError> {
        let Some(Body::Apart(header)) = self.extended(db, key, ValueType::SUGGESTIONS)? else {
            return Ok(None);
        };
        assert!(
            self.locks.any(),
            "a dictionary is read with its slot locked"
        );
        let reader = self.reader();
        Ok(Some(SuggestionsRef { reader, header }))
    }

    /// Writes records of the dictionary at `key` one after another, and removes those whose value is `None`. A missing key is
    /// created, even without records. A name has less than 64 KiB.
    pub fn write_suggestions(
        &mut self,
        db: u8,
        key: &[u8],
        records: &[(&[u8], Option<&[u8]>)],
    ) -> Result<(), StoreError> {
        const ID: ValueType = ValueType::SUGGESTIONS;
        self.change(|change| {
            let (place, reader) = (change.place(db, key), change.writer.reader());
            let old = place
                .live()
                .map(|here| Body::read(&reader, &here.blob, ID))
                .transpose()?;
            let writer = &mut change.writer;
            let header = match old {
                Some(Body::Apart(header)) => header,
                _ => alloc_header(writer, ID, [0, 0], &[])?,
            };
            let mut bytes = writer.load(header + BYTES_AT);
            for &(name, value) in records {
                let len = u16::try_from(name.len()).expect("a name is short");
                let record = value.map(|value| [&len.to_le_bytes(), name, value].concat());
                let reader = writer.reader();
                let cursor = seek(&reader, header, name);
                let here = cursor
                    .entry(&reader)
                    .filter(|entry| name_in(&reader, entry.b) == Some(name));
                exchange(
                    writer,
                    header,
                    (&cursor, here),
                    (prefix(name), record.as_deref()),
                    &mut bytes,
                )?;
            }
            writer.store_apart(header + BYTES_AT, bytes)?;
            if old.is_none() {
                return change.put_extended(&place, ID, Body::Apart(header), Ttl::Keep);
            }
            change.note_change(db, key);
            Ok(())
        })
    }
}
