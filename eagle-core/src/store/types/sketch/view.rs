//! The operations of a view on filters and sketches.

use smallvec::SmallVec;
use std::collections::BTreeSet;

use super::edit::parts;
use super::{Chunks, PACKED_BYTES_MAX, is_sketch};
use crate::store::blocks::Reader;
use crate::store::change::{Change, Place};
use crate::store::dash::Words;
use crate::store::entry::{Ttl, ValueType};
use crate::store::error::StoreError;
use crate::store::types::extended::{Body, alloc_header};
use crate::store::types::string::large::CHUNK_BYTES;
use crate::store::view::View;
use crate::sync::ReadStamp;

/// The bytes of a filter or sketch, until the view changes them. Bytes beyond the end read as zeros.
///
/// Without the slot's lock only [`SketchRef::word`] may be used, and its results count only if [`View::is_sketch_unchanged`] holds
/// afterwards.
#[derive(Clone, Copy)]
pub struct SketchRef<'a> {
    reader: Reader<'a>,
    id: ValueType,
    form: Form<'a>,
    slot: u16,
    stamp: Option<ReadStamp>,
}

#[derive(Clone, Copy)]
enum Form<'a> {
    Packed(&'a [u8]),
    Apart(Chunks),
}

/// A change of a filter or sketch. Its parts take effect in the order of the fields.
#[derive(Clone, Copy, Debug)]
pub struct SketchEdit<'e> {
    /// Whether the change begins with zeros, and not with the key's value.
    pub replaces: bool,
    /// The new length: a positive multiple of 8. New bytes are zero.
    pub len: u64,
    /// Positions, and the bytes to write there.
    pub runs: &'e [(u64, &'e [u8])],
    /// Positions that are multiples of 8, and the little-endian words to write there.
    pub words: &'e [(u64, u64)],
}

impl SketchEdit<'_> {
    /// The most bytes of chunks that this change adds to the `old` value.
    pub fn growth(&self, old: Option<&SketchRef<'_>>) -> u64 {
        let is_missing = |number: &u64| match old.map(|old| (old.form, &old.reader)) {
            Some((Form::Apart(array), reader)) => {
                *number >= array.count() || array.chunk(reader, *number) == 0
            }
            _ => true,
        };
        if self.len <= PACKED_BYTES_MAX {
            return 0;
        }
        let of_runs = self
            .runs
            .iter()
            .flat_map(|(at, run)| parts(*at, run.len()))
            .map(|(number, ..)| number);
        let of_words = self.words.iter().map(|(at, _)| at / CHUNK_BYTES);
        let missing: BTreeSet<u64> = of_runs.chain(of_words).filter(is_missing).collect();
        self.len.min(missing.len() as u64 * CHUNK_BYTES)
    }
}

impl SketchRef<'_> {
    /// Which filter or sketch this is.
    #[inline]
    pub fn value_type(&self) -> ValueType {
        self.id
    }

    /// The length in bytes.
    #[inline]
    pub fn bytes(&self) -> u64 {
        match self.form {
            Form::Packed(bytes) => bytes.len() as u64,
            Form::Apart(array) => array.len,
        }
    }

    /// The little-endian word that contains the byte at a position.
    #[inline(always)]
    pub fn word(&self, at: u64) -> u64 {
        let at = at & !7;
        match self.form {
            _ if at >= self.bytes() => 0,
            Form::Packed(bytes) => {
                let word = bytes[at as usize..].first_chunk();
                word.map_or(0, |word| u64::from_le_bytes(*word))
            }
            Form::Apart(array) => match array.chunk(&self.reader, at / CHUNK_BYTES) {
                0 => 0,
                chunk => self.reader.load(chunk + at % CHUNK_BYTES),
            },
        }
    }

    /// Fills `out` with the bytes from a position on. The slot must be locked.
    pub fn copy_to(&self, at: u64, out: &mut [u8]) {
        out.fill(0);
        let len = self.bytes().saturating_sub(at).min(out.len() as u64) as usize;
        match self.form {
            _ if len == 0 => {}
            Form::Packed(bytes) => out[..len].copy_from_slice(&bytes[at as usize..][..len]),
            Form::Apart(array) => {
                assert!(
                    self.stamp.is_none(),
                    "chunks are copied with their slot locked"
                );
                for (number, skip, part) in parts(at, len) {
                    let (chunk, out) = (array.chunk(&self.reader, number), &mut out[part]);
                    if chunk != 0 {
                        out.copy_from_slice(self.reader.bytes(chunk + skip, out.len()));
                    }
                }
            }
        }
    }
}

impl<'a> View<'a> {
    /// The filter or sketch at `key`, of any of their types.
    #[inline]
    pub fn sketch(&self, db: u8, key: &[u8]) -> Result<Option<SketchRef<'a>>, StoreError> {
        let slot = self.slot_of(key);
        let (found, stamp) = self.read(slot, |reader| {
            let blob = self.lookup(reader, db, slot, key)?.blob;
            let id = blob.value_type(reader);
            Some(is_sketch(id).then(|| match Body::of(reader, &blob) {
                Body::Packed(bytes) => (id, Form::Packed(bytes)),
                Body::Apart(header) => (id, Form::Apart(Chunks::of(reader, header))),
            }))
        });
        let Some(found) = found else {
            return Ok(None);
        };
        let (id, form) = found.ok_or(StoreError::WrongType)?;
        Ok(Some(SketchRef {
            reader: self.reader(),
            id,
            form,
            slot,
            stamp,
        }))
    }

    /// Whether all words that were read of `sketch` belong to one state of it. With the slot locked they always do.
    #[inline]
    pub fn is_sketch_unchanged(&self, sketch: &SketchRef<'_>) -> bool {
        match (sketch.form, sketch.stamp) {
            (Form::Apart(_), Some(stamp)) => self.keyspace().slots().validate(sketch.slot, stamp),
            _ => true,
        }
    }

    /// Changes the filter or sketch of the type `id` at `key`. A missing key counts as zeros. The key keeps its expiry.
    pub fn edit_sketch(
        &mut self,
        db: u8,
        key: &[u8],
        id: ValueType,
        edit: &SketchEdit<'_>,
    ) -> Result<(), StoreError> {
        assert!(is_sketch(id) && edit.len > 0 && edit.len.is_multiple_of(8));
        self.change(|change| {
            let (place, reader) = (change.place(db, key), change.writer.reader());
            let old = place.live().filter(|_| !edit.replaces);
            let old = old.map(|here| Body::read(&reader, &here.blob, id));
            let header = match old.transpose()? {
                None => return put(change, &place, id, &[], edit),
                Some(Body::Packed(old)) => return put(change, &place, id, old, edit),
                Some(Body::Apart(header)) => header,
            };
            let mut array = Chunks::of(&reader, header);
            if array.len != edit.len {
                array = array.resize(&mut change.writer, header, edit.len)?;
            }
            array.write(&mut change.writer, edit)?;
            change.note_change(db, key);
            Ok(())
        })
    }
}

/// Stores a fresh value: the `old` bytes after an edit.
fn put(
    change: &mut Change<'_, '_>,
    place: &Place<'_>,
    id: ValueType,
    old: &[u8],
    edit: &SketchEdit<'_>,
) -> Result<(), StoreError> {
    if edit.len > PACKED_BYTES_MAX {
        let writer = &mut change.writer;
        let array = Chunks::zeros(writer, edit.len)?;
        array.write_run(writer, 0, old)?;
        array.write(writer, edit)?;
        let header = alloc_header(writer, id, [array.len, array.directory], &[])?;
        return change.put_extended(place, id, Body::Apart(header), Ttl::Keep);
    }
    let mut bytes = SmallVec::<u8, 512>::from(old);
    bytes.resize(edit.len as usize, 0);
    for (at, run) in edit.runs {
        bytes[*at as usize..][..run.len()].copy_from_slice(run);
    }
    for (at, word) in edit.words {
        bytes[*at as usize..][..8].copy_from_slice(&word.to_le_bytes());
    }
    change.put_extended(place, id, Body::Packed(&bytes), Ttl::Keep)
}
