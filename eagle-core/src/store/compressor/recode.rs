//! Compresses or expands the value of one key.

use std::borrow::Cow;

use super::{Aim, LOCK_WAIT_MAX};
use crate::store::blocks::{Blob, Reader};
use crate::store::change::compressed::compressible;
use crate::store::encoding::compressed::{Content, PLAIN_BYTES_MAX};
use crate::store::encoding::packed::Packed;
use crate::store::entry::{Encoding, TypeCode};
use crate::store::key_slot;
use crate::store::keyspace::{Keyspace, Worker};
use crate::store::locks::Access;
use crate::store::member_table::MemberTable;
use crate::store::types::hash::flat;

/// While a snapshot runs, the compressor does not rewrite tables, nor entries that are longer than this. The reason is that the snapshot
/// uses the form and size of an entry to decide whether to copy it in pieces, and a rewrite changes them.
const BESIDE_SNAPSHOT_BYTES_MAX: usize = 15 << 10;

pub(super) enum Recoded {
    /// The bytes include those of a hash's table.
    To {
        new: Blob,
        freed_bytes: u64,
        written_bytes: u64,
    },
    /// The key holds no value that compression would shrink.
    Refused,
    NotNow,
}

fn content_of(blob: &Blob) -> Content {
    match (blob.code(), blob.plain_encoding()) {
        (TypeCode::String, _) => Content::String,
        (TypeCode::Hash, Encoding::Hashtable) => Content::Table,
        _ => Content::Packed,
    }
}

/// The plain string or packed collection in an entry, if its encoding and its size allow compression.
fn plain_of<'a>(reader: &Reader<'a>, blob: &Blob) -> Option<&'a [u8]> {
    let value = (!blob.is_apart() && blob.len() < 2 * PLAIN_BYTES_MAX as u64)
        .then(|| blob.value(reader))?;
    match (blob.code(), blob.encoding()) {
        (TypeCode::String, Encoding::Raw) => Some(value),
        (code, encoding) => compressible(code, encoding, value),
    }
}

/// A quick test, without a lock, of whether the plain value in an entry is worth compressing.
pub(super) fn may_shrink(keyspace: &Keyspace, reader: &Reader<'_>, blob: &Blob) -> bool {
    match content_of(blob) {
        Content::Packed | Content::Table if !keyspace.compression.has_collections() => false,
        Content::Table => MemberTable::read(reader, blob).len(reader) <= flat::FIELDS_MAX,
        content => plain_of(reader, blob).is_some_and(|plain| content.may_shrink(plain)),
    }
}

/// A value that uses the dictionary `leaving` is always rewritten without it.
pub(super) fn recode(
    keyspace: &Keyspace,
    worker: &mut Worker,
    (db, key): (u8, &[u8]),
    aim: Aim,
    leaving: Option<u8>,
) -> Recoded {
    let (guard, slot) = (keyspace.pin(), key_slot(key));
    let Some(mut view) =
        keyspace.try_view(worker, &guard, Access::Slots(&[slot]), 0, LOCK_WAIT_MAX)
    else {
        return Recoded::NotNow;
    };
    let reader = view.reader();
    let Some(here) = view.lookup(&reader, db, slot, key) else {
        return Recoded::Refused;
    };
    let (blob, content) = (here.blob, content_of(&here.blob));
    let (old, is_table) = (blob.compressed(&reader), content == Content::Table);
    if is_table && keyspace.snapshot_is_on() {
        return Recoded::NotNow;
    }
    let plain = match old {
        Some(old) => reader.try_expand(old).map(Cow::Owned),
        None if content != Content::String && !keyspace.compression.has_collections() => None,
        None if is_table => {
            flat::fields_of(&reader, MemberTable::read(&reader, &blob)).map(Cow::Owned)
        }
        None => plain_of(&reader, &blob).map(Cow::Borrowed),
    };
    let Some(plain) = plain else {
        return Recoded::Refused;
    };
    if keyspace.snapshot_is_on() && key.len() + plain.len() > BESIDE_SNAPSHOT_BYTES_MAX {
        return Recoded::NotNow;
    }
    let fields = || Packed::new(&plain, &guard).iter();
    let table_bytes = if is_table {
        flat::table_bytes(fields())
    } else {
        0
    };
    let must_go = old.is_some_and(|old| aim == Aim::Expand || Some(old.number()) == leaving);
    let stored_bytes =
        (old.filter(|_| !must_go)).map_or(plain.len().max(table_bytes as usize), |old| old.0.len());
    let new = (aim == Aim::Compress)
        .then(|| keyspace.compress(&reader, (&plain, content), stored_bytes))
        .flatten();
    if new.is_none() && !must_go {
        return Recoded::Refused;
    }
    let (encoding, stored) = (blob.plain_encoding(), blob.value(&reader));
    let subtype = &stored[..stored.len() - blob.body(&reader).len()];
    let written = view.change(|change| match &new {
        Some(value) => {
            change.replace_form(&here, encoding.compressed(), &[subtype, value].concat())
        }
        None if is_table => {
            let table = MemberTable::rebuild(&mut change.writer, fields())?;
            change.replace_form(&here, encoding, &table.to_bytes())
        }
        None => change.replace_form(&here, encoding, &[subtype, &plain].concat()),
    });
    view.commit();
    let bytes = |blob: &Blob| blob.len() + if blob.is_apart() { table_bytes } else { 0 };
    written.map_or(Recoded::NotNow, |new| Recoded::To {
        new,
        freed_bytes: bytes(&blob),
        written_bytes: bytes(&new),
    })
}
