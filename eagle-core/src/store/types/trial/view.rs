//! The operations of a view on values of the trial type.

use super::{build, records, tree, write};
use crate::store::change::{Change, Place};
use crate::store::entry::{Ttl, ValueType};
use crate::store::error::StoreError;
use crate::store::types::extended::Body;
use crate::store::view::View;

/// A single record of at most so many bytes is packed.
const PACKED_BYTES_MAX: usize = 64;

impl<'a> View<'a> {
    /// The records of the value at `key`, from position `from` on. The slot is locked, and the value does not change
    /// while the iterator is in use.
    pub fn trial_records(
        &self,
        db: u8,
        key: &[u8],
        from: u64,
    ) -> Result<Option<impl Iterator<Item = &'a [u8]> + use<'a>>, StoreError> {
        assert!(self.may_write(), "records are read with their slot locked");
        let body = self.extended(db, key, ValueType::TRIAL)?;
        Ok(body.map(|body| records(self.reader(), body, from)))
    }

    /// Appends records, one at least, to the value at `key`, which is created if it is missing.
    pub fn trial_push(&mut self, db: u8, key: &[u8], new: &[&[u8]]) -> Result<(), StoreError> {
        self.change(|change| {
            let (place, reader) = (change.place(db, key), change.writer.reader());
            let old = place
                .live()
                .map(|here| Body::read(&reader, &here.blob, ValueType::TRIAL));
            match old.transpose()? {
                None => put(change, &place, new, Ttl::Clear),
                Some(Body::Packed(first)) => {
                    put(change, &place, &[&[first], new].concat(), Ttl::Keep)
                }
                Some(Body::Apart(header)) => {
                    for record in new {
                        let entry = write(&mut change.writer, record)?;
                        let end = tree(header).end(&change.writer);
                        tree(header).insert(&mut change.writer, &end, entry)?;
                    }
                    change.note_change(db, key);
                    Ok(())
                }
            }
        })
    }

    /// Replaces whatever `key` holds by a value with these records, of which there is one at least.
    pub fn set_trial(
        &mut self,
        db: u8,
        key: &[u8],
        all: &[&[u8]],
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        self.change(|change| put(change, &change.place(db, key), all, ttl))
    }
}

fn put(
    change: &mut Change<'_, '_>,
    place: &Place<'_>,
    all: &[&[u8]],
    ttl: Ttl,
) -> Result<(), StoreError> {
    assert!(!all.is_empty(), "a value has a record");
    let body = match all {
        [record] if record.len() <= PACKED_BYTES_MAX => Body::Packed(record),
        _ => Body::Apart(build(&mut change.writer, all.iter().copied())?),
    };
    change.put_extended(place, ValueType::TRIAL, body, ttl)
}
