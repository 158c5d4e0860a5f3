//! The operations of a view on JSON documents.

use super::{BYTES_AT, build, exchange, read, tree};
use crate::store::blocks::{PoolWriter, Reader};
use crate::store::change::{Change, Place};
use crate::store::dash::{Words, WordsMut};
use crate::store::entry::{Ttl, ValueType};
use crate::store::error::StoreError;
use crate::store::types::extended::Body;
use crate::store::view::View;

/// About the length of a piece of a large document.
const PREFETCHED_BYTES: u64 = 2048;

/// The pieces of a JSON document. Unless it [is packed](JsonRef::is_packed), its slot must be locked while it is read, and it
/// must not change.
#[derive(Clone, Copy)]
pub struct JsonRef<'a> {
    reader: Reader<'a>,
    body: Body<'a>,
}

impl<'a> JsonRef<'a> {
    /// Whether the root is the only piece.
    #[inline]
    pub fn is_packed(&self) -> bool {
        matches!(self.body, Body::Packed(_))
    }

    /// The piece with this number.
    #[inline]
    pub fn piece(&self, number: u64) -> Option<&'a [u8]> {
        match self.body {
            Body::Packed(root) => (number == 0).then_some(root),
            Body::Apart(header) => {
                let cursor = tree(header).seek_key(&self.reader, number, |_| false);
                let entry = cursor.entry(&self.reader).filter(|entry| entry.a == number);
                let at = entry?.b;
                // A search in the piece would miss the cache at each step.
                (0..PREFETCHED_BYTES)
                    .step_by(64)
                    .for_each(|skip| self.reader.prefetch(at + skip));
                Some(read(&self.reader, at))
            }
        }
    }

    /// The highest number of a piece.
    pub fn last_number(&self) -> u64 {
        let Body::Apart(header) = self.body else {
            return 0;
        };
        let mut cursor = tree(header).end(&self.reader);
        cursor.prev(&self.reader);
        cursor.entry(&self.reader).map_or(0, |entry| entry.a)
    }

    /// The bytes of all pieces.
    #[inline]
    pub fn bytes(&self) -> u64 {
        match self.body {
            Body::Packed(root) => root.len() as u64,
            Body::Apart(header) => self.reader.load(header + BYTES_AT),
        }
    }
}

impl<'a> View<'a> {
    /// The JSON document at `key`.
    pub fn json(&self, db: u8, key: &[u8]) -> Result<Option<JsonRef<'a>>, StoreError> {
        let (body, reader) = (self.extended(db, key, ValueType::JSON)?, self.reader());
        Ok(body.map(|body| JsonRef { reader, body }))
    }

    /// Writes pieces of the document at `key`, and removes those that are `None`. The numbers ascend, and the root is never
    /// removed. If it `replaces` the value, or the key is missing, the root must be among them. The key keeps its expiry.
    pub fn write_json(
        &mut self,
        db: u8,
        key: &[u8],
        pieces: &[(u64, Option<&[u8]>)],
        replaces: bool,
    ) -> Result<(), StoreError> {
        self.write_pieces(db, key, ValueType::JSON, pieces, replaces)
    }

    /// Like [`View::write_json`], for any type that is stored as pieces.
    pub(in crate::store::types) fn write_pieces(
        &mut self,
        db: u8,
        key: &[u8],
        id: ValueType,
        pieces: &[(u64, Option<&[u8]>)],
        replaces: bool,
    ) -> Result<(), StoreError> {
        self.change(|change| {
            let (place, reader) = (change.place(db, key), change.writer.reader());
            let old = place.live().filter(|_| !replaces);
            let old = old.map(|here| Body::read(&reader, &here.blob, id));
            let header = match old.transpose()? {
                None => return put(change, &place, id, None, pieces),
                Some(Body::Packed(root)) => return put(change, &place, id, Some(root), pieces),
                Some(Body::Apart(header)) => header,
            };
            edit(&mut change.writer, header, pieces)?;
            if tree(header).weight(&change.writer) > 1 {
                change.note_change(db, key);
                return Ok(());
            }
            let (reader, body) = (change.writer.reader(), Body::Apart(header));
            put(change, &place, id, JsonRef { reader, body }.piece(0), &[])
        })
    }
}

/// Stores a fresh value. It gets `old_root` unless the pieces have a root.
fn put(
    change: &mut Change<'_, '_>,
    place: &Place<'_>,
    id: ValueType,
    old_root: Option<&[u8]>,
    pieces: &[(u64, Option<&[u8]>)],
) -> Result<(), StoreError> {
    let (root, rest) = match pieces {
        [(0, root), rest @ ..] => (*root, rest),
        _ => (old_root, pieces),
    };
    let root = root.expect("a document has a root");
    let mut rest = rest
        .iter()
        .filter_map(|(number, piece)| Some((*number, (*piece)?)))
        .peekable();
    let body = match rest.peek() {
        None => Body::Packed(root),
        Some(_) => Body::Apart(build(
            &mut change.writer,
            id,
            [(0, root)].into_iter().chain(rest),
        )?),
    };
    change.put_extended(place, id, body, Ttl::Keep)
}

fn edit(
    writer: &mut PoolWriter<'_, '_>,
    header: u64,
    pieces: &[(u64, Option<&[u8]>)],
) -> Result<(), StoreError> {
    let (tree, mut bytes) = (tree(header), writer.load(header + BYTES_AT));
    for &(number, piece) in pieces {
        let cursor = tree.seek_key(writer, number, |_| false);
        let old = cursor.entry(writer).filter(|entry| entry.a == number);
        exchange(writer, header, (&cursor, old), (number, piece), &mut bytes)?;
    }
    writer.store_apart(header + BYTES_AT, bytes)
}
