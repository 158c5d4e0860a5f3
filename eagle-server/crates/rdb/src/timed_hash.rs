//! Hashes with expiring fields, as Redis 7.4 and later write them (versions 12 and up), and as Valkey 9 does (version 80).
//!
//! ```text
//! 22  hash: count, (string field, string value, expiry in eight bytes or -1); only in version 80
//! 24  hash: first expiry, count, (offset, string field, string value)
//! 25  hash: first expiry, string with a listpack of (field, value, expiry)
//!
//! first expiry    when the first field expires: eight bytes, little endian, Unix milliseconds
//! offset          0: the field does not expire; else its expiry minus the first expiry, plus 1
//! expiry          Unix milliseconds; 0: the field does not expire. Fields are sorted by it, 0 last
//! ```
//!
//! A hash without expiring fields is never written like this.

use std::borrow::Cow;
use std::collections::HashSet;

use eagle_core::store::HashField;

use super::cursor::Cursor;
use super::string::{self, Compression};
use super::value::{HashForm, listpack_strings, unpack, write_hash};
use super::{DecodeError, Format, Lack, VERSION_VALKEY, integer, length, listpack};

pub(super) const HASH_TIMED_VALKEY: u8 = 22;
pub(super) const HASH_TIMED: u8 = 24;
pub(super) const HASH_LISTPACK_TIMED: u8 = 25;

/// The latest field expiry that Redis accepts. A later expiry, which Valkey allows, is clamped to this in the Redis
/// forms.
pub(super) const AT_MS_MAX: u64 = (1 << 48) - 1;

/// A field, its value and its expiry. Borrowed from the input where possible.
pub type TimedField<'a> = (Cow<'a, [u8]>, Cow<'a, [u8]>, Option<u64>);

/// Reads the value after a type byte: at least one field, none twice, in the order of the input.
pub(super) fn read<'a>(
    kind: u8,
    cursor: &mut Cursor<'a>,
) -> Result<Vec<TimedField<'a>>, DecodeError> {
    let fields = if kind == HASH_TIMED_VALKEY {
        read_valkey(cursor)?
    } else {
        let first = u64::from_le_bytes(cursor.array()?);
        match kind {
            HASH_TIMED => read_counted(cursor, first)?,
            _ => packed(unpack(string::read(cursor)?, listpack_strings)?)?,
        }
    };
    checked(fields)
}

/// Checks that the fields form a hash: at least one, and none twice.
pub(super) fn checked(fields: Vec<TimedField<'_>>) -> Result<Vec<TimedField<'_>>, DecodeError> {
    if fields.is_empty() {
        return Err(DecodeError::EmptyCollection);
    }
    let mut names = HashSet::with_capacity(fields.len());
    if !fields.iter().all(|(name, ..)| names.insert(name.as_ref())) {
        return Err(DecodeError::Corrupt("hash with a field twice"));
    }
    Ok(fields)
}

fn read_counted<'a>(
    cursor: &mut Cursor<'a>,
    first: u64,
) -> Result<Vec<TimedField<'a>>, DecodeError> {
    const FIELD_BYTES_MIN: usize = 3;
    let count = length::read_count(cursor, FIELD_BYTES_MIN)?;
    // Grows as fields are read: one in memory is much larger than the shortest one in the input.
    let mut fields = Vec::new();
    for _ in 0..count {
        fields.push(read_field(cursor, first)?);
    }
    Ok(fields)
}

/// Reads a field of type 24.
pub(super) fn read_field<'a>(
    cursor: &mut Cursor<'a>,
    first: u64,
) -> Result<TimedField<'a>, DecodeError> {
    let at = match length::read_plain(cursor)? {
        0 => None,
        after => Some(instant(first.checked_add(after - 1))?),
    };
    Ok((string::read(cursor)?, string::read(cursor)?, at))
}

fn read_valkey<'a>(cursor: &mut Cursor<'a>) -> Result<Vec<TimedField<'a>>, DecodeError> {
    const FIELD_BYTES_MIN: usize = 10;
    let count = length::read_count(cursor, FIELD_BYTES_MIN)?;
    let mut fields = Vec::new();
    for _ in 0..count {
        fields.push(read_valkey_field(cursor)?);
    }
    Ok(fields)
}

/// Reads a field of type 22.
pub(super) fn read_valkey_field<'a>(
    cursor: &mut Cursor<'a>,
) -> Result<TimedField<'a>, DecodeError> {
    let (name, value) = (string::read(cursor)?, string::read(cursor)?);
    let at = match i64::from_le_bytes(cursor.array()?) {
        -1 => None,
        // Valkey accepts any time. Zero becomes 1, as in `instant`.
        at @ 0.. => Some(at.max(1) as u64),
        _ => return Err(DecodeError::Corrupt("an expiry is negative")),
    };
    Ok((name, value, at))
}

/// The fields in a listpack's elements.
fn packed(elements: Vec<Cow<'_, [u8]>>) -> Result<Vec<TimedField<'_>>, DecodeError> {
    let mut fields = Vec::with_capacity(elements.len() / 3);
    let mut elements = elements.into_iter();
    while let Some(name) = elements.next() {
        let (Some(value), Some(at)) = (elements.next(), elements.next()) else {
            return Err(DecodeError::Corrupt(
                "hash with a field without value or expiry",
            ));
        };
        let at = integer::canonical(&at).and_then(|at| u64::try_from(at).ok());
        let at = match at.ok_or(DecodeError::Corrupt("an expiry is no number"))? {
            0 => None,
            at => Some(instant(Some(at))?),
        };
        fields.push((name, value, at));
    }
    Ok(fields)
}

/// Checks an expiry. Zero means no expiry elsewhere, so it becomes 1, which is also long past.
fn instant(at: Option<u64>) -> Result<u64, DecodeError> {
    at.filter(|at| *at <= AT_MS_MAX)
        .map(|at| at.max(1))
        .ok_or(DecodeError::Corrupt("an expiry is too late"))
}

/// Appends a hash with expiring fields in a form that `format` supports. Returns `Lack::FieldExpiry` if the expiries
/// had to be dropped.
pub(super) fn write_for<'f>(
    out: &mut Vec<u8>,
    fields: impl ExactSizeIterator<Item = HashField<'f>> + Clone,
    form: HashForm,
    format: Format,
    compression: Compression,
) -> Option<Lack> {
    if !format.keeps_field_expiry() {
        let pairs = fields.map(|field| (field.name, field.value));
        write_hash(out, pairs, form, compression);
        return Some(Lack::FieldExpiry);
    }
    if format.version < VERSION_VALKEY {
        write(out, fields, form, compression);
        return None;
    }
    out.push(HASH_TIMED_VALKEY);
    length::write(out, fields.len() as u64);
    fields.for_each(|field| write_valkey_field(out, field, compression));
    None
}

/// Appends a field of type 22.
pub(super) fn write_valkey_field(
    out: &mut Vec<u8>,
    field: HashField<'_>,
    compression: Compression,
) {
    string::write(out, field.name, compression);
    string::write(out, field.value, compression);
    out.extend_from_slice(&field.ttl_at.unwrap_or(u64::MAX).to_le_bytes());
}

/// Appends a field of type 24. `first` is the first expiry, at most [`AT_MS_MAX`].
pub(super) fn write_field(
    out: &mut Vec<u8>,
    field: HashField<'_>,
    first: u64,
    compression: Compression,
) {
    length::write(
        out,
        field.ttl_at.map_or(0, |at| at.min(AT_MS_MAX) - first + 1),
    );
    string::write(out, field.name, compression);
    string::write(out, field.value, compression);
}

/// Appends a hash with expiring fields as Redis does, with its type byte. For [`HashForm::Listpack`], the fields must be within the
/// limits of packed hashes.
pub(super) fn write<'f>(
    out: &mut Vec<u8>,
    fields: impl ExactSizeIterator<Item = HashField<'f>> + Clone,
    form: HashForm,
    compression: Compression,
) {
    let fields = fields.map(|field| HashField {
        ttl_at: field.ttl_at.map(|at| at.min(AT_MS_MAX)),
        ..field
    });
    let first = fields.clone().filter_map(|field| field.ttl_at).min();
    let first = first.unwrap_or(0);
    match form {
        HashForm::Listpack => {
            let mut ordered: Vec<HashField<'_>> = fields.collect();
            ordered.sort_by_key(|field| field.ttl_at.unwrap_or(u64::MAX));
            let mut packed = listpack::ListpackWriter::default();
            for field in ordered {
                packed.push(field.name);
                packed.push(field.value);
                let at = itoa::Buffer::new()
                    .format(field.ttl_at.unwrap_or(0))
                    .to_owned();
                packed.push(at.as_bytes());
            }
            out.push(HASH_LISTPACK_TIMED);
            out.extend_from_slice(&first.to_le_bytes());
            string::write(out, &packed.finish(), compression);
        }
        HashForm::Table => {
            out.push(HASH_TIMED);
            out.extend_from_slice(&first.to_le_bytes());
            length::write(out, fields.len() as u64);
            fields.for_each(|field| write_field(out, field, first, compression));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Value;
    use super::*;
    use proptest::prelude::*;

    fn read_back(bytes: &[u8]) -> Result<Vec<TimedField<'_>>, DecodeError> {
        let mut cursor = Cursor::new(bytes);
        match Value::read(&mut cursor)? {
            Value::TimedHash(fields) if cursor.is_empty() => Ok(fields),
            other => panic!("{other:?} and {} bytes", cursor.remaining()),
        }
    }

    const FIELDS: [HashField<'static>; 3] = [
        HashField {
            name: b"a",
            value: b"1",
            ttl_at: None,
        },
        HashField {
            name: b"b",
            value: b"x",
            ttl_at: Some(2_524_600_801_000),
        },
        HashField {
            name: b"c",
            value: b"y",
            ttl_at: Some(2_524_600_800_000),
        },
    ];

    #[test]
    fn the_forms_are_those_of_redis_7_4() {
        let mut out = Vec::new();
        write(
            &mut out,
            FIELDS.into_iter(),
            HashForm::Table,
            Compression::Off,
        );
        let mut expected = vec![24];
        expected.extend(2_524_600_800_000u64.to_le_bytes());
        expected.extend(b"\x03\x00\x01a\xc0\x01\x43\xe9\x01b\x01x\x01\x01c\x01y");
        assert_eq!(out, expected);
        out.clear();
        write(
            &mut out,
            FIELDS.into_iter(),
            HashForm::Listpack,
            Compression::Off,
        );
        let mut packed = listpack::ListpackWriter::default();
        for text in [
            "c",
            "y",
            "2524600800000",
            "b",
            "x",
            "2524600801000",
            "a",
            "1",
            "0",
        ] {
            packed.push(text.as_bytes());
        }
        let mut expected = vec![25];
        expected.extend(2_524_600_800_000u64.to_le_bytes());
        string::write(&mut expected, &packed.finish(), Compression::Off);
        assert_eq!(out, expected);
    }

    #[test]
    fn what_no_writer_writes_is_refused() {
        let with = |kind: u8, rest: &[u8]| [&[kind][..], &1000u64.to_le_bytes(), rest].concat();
        assert!(read_back(&with(24, b"\x01\x00\x01a\x01x")).is_ok());
        assert_eq!(
            read_back(&with(24, b"\x00")),
            Err(DecodeError::EmptyCollection)
        );
        for bad in [
            with(24, b"\x02\x00\x01a\x01x\x00\x01a\x01y"),
            with(24, b"\x01\x81\xff\xff\xff\xff\xff\xff\xff\xff\x01a\x01x"),
            with(24, b"\x01\x81\x00\x01\x00\x00\x00\x00\x00\x00\x01a\x01x"),
            with(24, b"\x02\x00\x01a\x01x"),
            vec![24, 0, 0],
        ] {
            assert!(
                matches!(read_back(&bad), Err(DecodeError::Corrupt(_))),
                "{bad:?}"
            );
        }
        for elements in [
            &["a", "x"][..],
            &["a", "x", "y"],
            &["a", "x", "-1"],
            &["a", "x", "1", "a", "y", "0"],
        ] {
            let mut packed = listpack::ListpackWriter::default();
            elements
                .iter()
                .for_each(|element| packed.push(element.as_bytes()));
            let mut bad = with(25, b"");
            string::write(&mut bad, &packed.finish(), Compression::Off);
            assert!(
                matches!(read_back(&bad), Err(DecodeError::Corrupt(_))),
                "{elements:?}"
            );
        }
    }

    proptest! {
        #[test]
        fn what_is_written_reads_back(
            fields in prop::collection::btree_map("[a-e0-9]{0,5}", ("[0-9x]{0,30}", prop::option::of(1..1u64 << 48)), 1..20),
            packed: bool,
        ) {
            let fields: Vec<HashField<'_>> = fields
                .iter()
                .map(|(name, (value, ttl_at))| HashField { name: name.as_bytes(), value: value.as_bytes(), ttl_at: *ttl_at })
                .collect();
            let form = if packed { HashForm::Listpack } else { HashForm::Table };
            let mut out = Vec::new();
            write(&mut out, fields.iter().copied(), form, Compression::Lzf);
            let mut read: Vec<_> = read_back(&out).unwrap();
            read.sort();
            let read: Vec<HashField<'_>> = read
                .iter()
                .map(|(name, value, ttl_at)| HashField { name, value, ttl_at: *ttl_at })
                .collect();
            prop_assert_eq!(read, fields);
        }

        #[test]
        fn any_forged_value_is_survived(kind in 24u8..26, rest in prop::collection::vec(any::<u8>(), 0..80)) {
            let bytes = [&[kind][..], &rest].concat();
            let _ = Value::read(&mut Cursor::new(&bytes));
        }
    }
}
