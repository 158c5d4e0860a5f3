//! The format of DUMP and RESTORE: one value, without key and expiry, with a version and a checksum.
//!
//! ```text
//! type byte . value . u16 format version . u64 CRC-64 of these          little endian
//! ```

use std::fmt;

use super::cursor::Cursor;
use super::format::version_of;
use super::module_type::ModuleType;
use super::module_value::{self, ModuleValue};
use super::value::Value;
use super::{DecodeError, Format, VERSION, VERSION_VALKEY, Versions, crc64, length, module};

/// Version and checksum.
pub(super) const TRAILER_BYTES: usize = 2 + 8;

/// Why a payload is refused; RESTORE has one error text for each variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DumpError {
    /// Too short, of a later version, or with a wrong checksum.
    VersionOrChecksum,
    /// Version and checksum are right, but the value is not.
    Value(DecodeError),
}

impl fmt::Display for DumpError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DumpError::VersionOrChecksum => {
                f.write_str("payload of a later version or with a wrong checksum")
            }
            DumpError::Value(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for DumpError {}

/// Decodes the value in a payload. Version and checksum are checked first, so accidental damage never reaches the
/// decoder. A forged payload does, so the decoder checks everything too.
#[cfg(any(test, feature = "testing"))]
pub fn read(payload: &[u8]) -> Result<Value<'_>, DumpError> {
    open(payload)?;
    read_unchecked(payload)
}

/// Decodes the value in a payload, and ignores the checksum.
///
/// Decodes like Redis: bytes after the value are ignored, and a value that is too short continues into the trailer.
pub fn read_unchecked(payload: &[u8]) -> Result<Value<'_>, DumpError> {
    let value = match module_value_in(payload) {
        Some((_, value)) => ModuleValue::read(&mut Cursor::new(&value[1..])).map(Value::Module),
        None => {
            let (kind, mut cursor) = known_kind(payload)?;
            Value::read_as(kind, &mut cursor)
        }
    };
    value.map_err(DumpError::Value)
}

/// The type byte of a payload, and a cursor after it.
fn known_kind(payload: &[u8]) -> Result<(u8, Cursor<'_>), DumpError> {
    let version = version(payload).ok_or(DumpError::VersionOrChecksum)?;
    let mut cursor = Cursor::new(payload);
    let kind = read_kind(&mut cursor).map_err(DumpError::Value)?;
    // Refuse types that a server of the payload's version would not know. Older versions count as that of Redis 7.0,
    // and Valkey's later versions count as that of Valkey 9.
    if !Format::limited(version.clamp(VERSION, VERSION_VALKEY)).knows(kind) {
        return Err(DumpError::Value(DecodeError::UnsupportedType(kind)));
    }
    Ok((kind, cursor))
}

/// If the value in a payload is of a registered module type: that type, and the payload from the type byte on.
pub fn module_value_in(payload: &[u8]) -> Option<(&'static ModuleType, &[u8])> {
    let mut cursor = Cursor::new(payload);
    if read_type_byte(&mut cursor) != Ok(module::VALUE) {
        return None;
    }
    let value = &payload[payload.len() - cursor.remaining() - 1..];
    let (of, _) = module_value::read_id(&mut cursor).ok()?;
    Some((of, value))
}

/// Reads the type byte of a payload, after any metadata of its key.
fn read_type_byte(cursor: &mut Cursor<'_>) -> Result<u8, DecodeError> {
    match cursor.byte()? {
        module::KEY_META => module::skip_key_meta(cursor).and_then(|()| cursor.byte()),
        kind => Ok(kind),
    }
}

/// Reads a payload up to its type byte. Fails for data of modules.
pub fn read_kind(cursor: &mut Cursor<'_>) -> Result<u8, DecodeError> {
    let kind = read_type_byte(cursor)?;
    if module::TYPES.contains(&kind) {
        return Err(DecodeError::Module(length::read_number(cursor)?));
    }
    Ok(kind)
}

/// The version of a payload; `None` if it is too short to have one.
pub fn version(payload: &[u8]) -> Option<u16> {
    let trailer: &[u8; TRAILER_BYTES] = payload.last_chunk()?;
    Some(u16::from_le_bytes([trailer[0], trailer[1]]))
}

/// The name of the data in a payload, if a later server has them and EagleDB has not.
pub fn unsupported_data(payload: &[u8]) -> Option<&'static str> {
    let kind = read_type_byte(&mut Cursor::new(payload)).ok()?;
    super::format::unsupported_data(kind, version(payload)?)
}

/// The name that Redis gives to the damaged part, by the payload's first byte.
pub fn form_name(payload: &[u8]) -> &'static str {
    match payload.first() {
        Some(9) => "Zipmap",
        Some(10) => "List ziplist",
        Some(11) => "Intset",
        Some(12) => "Zset ziplist",
        Some(13) => "Hash ziplist",
        Some(14) => "Quicklist ziplist",
        Some(15 | 19 | 21 | 26 | 27) => "Stream listpack",
        Some(16) => "Hash listpack",
        Some(17) => "Zset listpack",
        Some(18) => "Quicklist listpack",
        _ => "Value",
    }
}

/// Ends a payload with the version that its type needs, and the checksum.
pub fn seal(out: Vec<u8>) -> Vec<u8> {
    seal_for(out, Format::whole(VERSION))
}

/// Like [`seal`], but with the version of `format` if that version has the type.
pub fn seal_for(mut out: Vec<u8>, format: Format) -> Vec<u8> {
    let version = match out.first() {
        Some(&kind) if !format.knows(kind) => version_of(kind),
        _ => format.version,
    };
    out.extend_from_slice(&version.to_le_bytes());
    let checksum = crc64::checksum(&out);
    out.extend_from_slice(&checksum.to_le_bytes());
    out
}

/// Checks version and checksum; returns the payload without them.
pub fn open(payload: &[u8]) -> Result<&[u8], DumpError> {
    open_of(Versions::Known, payload)
}

/// Like [`open`], for a payload of one of `versions`.
pub fn open_of(versions: Versions, payload: &[u8]) -> Result<&[u8], DumpError> {
    let envelope = payload
        .split_last_chunk()
        .and_then(|(checked, checksum)| Some((checked, checked.split_last_chunk()?, checksum)));
    let Some((checked, (value, version), checksum)) = envelope else {
        return Err(DumpError::VersionOrChecksum);
    };
    let known = versions.include(u16::from_le_bytes(*version));
    if known && crc64::checksum(checked) == u64::from_le_bytes(*checksum) {
        Ok(value)
    } else {
        Err(DumpError::VersionOrChecksum)
    }
}

#[cfg(test)]
mod tests {
    use super::super::timed_hash::HASH_TIMED_VALKEY;
    use super::super::value::{self, HashForm, SET_LISTPACK};
    use super::super::{Compression, VERSION_READ_MAX};
    use super::*;
    use proptest::prelude::*;

    fn string(bytes: &[u8], compression: Compression) -> Vec<u8> {
        let mut out = Vec::new();
        value::write_string(&mut out, bytes, compression);
        seal(out)
    }

    fn hash<'p>(
        pairs: impl ExactSizeIterator<Item = (&'p [u8], &'p [u8])>,
        form: HashForm,
        compression: Compression,
    ) -> Vec<u8> {
        let mut out = Vec::new();
        value::write_hash(&mut out, pairs, form, compression);
        seal(out)
    }

    #[test]
    fn a_payload_is_that_of_the_reference_server() {
        // DUMP of the strings 10 and hello and of a hash, from redis-server 7.0.15.
        let int = b"\x00\xc0\x0a\x0a\x00n\x9fWE\x0e\xaec\xbb";
        let text = b"\x00\x05hello\x0a\x00cr\xdfve4 \x0a";
        let small_hash = b"\x10\x19\x19\x00\x00\x00\x04\x00\x81f\x02\x01\x01\x84name\x05\x85eagle\x06\xff\x0a\x00+\x87;\x87\xebZ0\x10";
        assert_eq!(string(b"10", Compression::Lzf), int);
        assert_eq!(string(b"hello", Compression::Lzf), text);
        let pairs: [(&[u8], &[u8]); 2] = [(b"f", b"1"), (b"name", b"eagle")];
        assert_eq!(
            hash(pairs.into_iter(), HashForm::Listpack, Compression::Lzf),
            small_hash
        );
        assert_eq!(read(text), Ok(Value::String(b"hello"[..].into())));
    }

    #[test]
    fn version_and_checksum_are_checked_before_the_value() {
        let good = string(b"value", Compression::Lzf);
        for cut in 0..good.len() {
            assert_eq!(
                read(&good[..cut]),
                Err(DumpError::VersionOrChecksum),
                "cut at {cut}"
            );
        }
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 0x10;
            assert_eq!(read(&bad), Err(DumpError::VersionOrChecksum), "byte {at}");
        }
        let (body, _) = good.split_last_chunk::<10>().unwrap();
        assert_eq!(
            read(&sealed_as(VERSION_READ_MAX + 1, body)),
            Err(DumpError::VersionOrChecksum)
        );
        assert!(read(&sealed_as(6, body)).is_ok());
    }

    #[test]
    fn a_type_of_a_later_version_is_unknown_to_an_earlier_one() {
        let body = b"\x14\x09\x09\x00\x00\x00\x01\x00\x05\x01\xff";
        let unknown = Err(DumpError::Value(DecodeError::UnsupportedType(SET_LISTPACK)));
        assert_eq!(read(&sealed_as(10, body)), unknown);
        assert_eq!(
            read(&sealed_as(11, body)),
            Ok(Value::Set(vec![b"5"[..].into()]))
        );
    }

    #[test]
    fn payloads_of_valkey_9_are_read() {
        // DUMP of a string, and of a hash whose field g expires, from Valkey 9.1.2.
        let text = b"\x00\x01vP\x00^\"\x07#\x87j\xed:";
        let hash = b"\x16\x02\x01f\x01a\xff\xff\xff\xff\xff\xff\xff\xff\x01g\x01b\x00@\x94R\xa3\x03\x00\x00P\x00\xe9\x86\x8d\x92\xea\x17\xdb\x8f";
        assert_eq!(read(text), Ok(Value::String(b"v"[..].into())));
        let fields = vec![
            (b"f"[..].into(), b"a"[..].into(), None),
            (b"g"[..].into(), b"b"[..].into(), Some(4_000_000_000_000)),
        ];
        assert_eq!(read(hash), Ok(Value::TimedHash(fields)));
        let (body, _) = hash.split_last_chunk::<10>().unwrap();
        assert_eq!(seal(body.to_vec()), hash);
        // Trial versions of Redis 7.4 have used that number for another form.
        let unknown = DecodeError::UnsupportedType(HASH_TIMED_VALKEY);
        assert_eq!(read(&sealed_as(12, body)), Err(DumpError::Value(unknown)));
    }

    #[test]
    fn a_sealed_value_may_have_bytes_behind_it_and_needs_some() {
        let corrupt = |body: &[u8]| {
            assert!(
                matches!(read(&sealed_as(VERSION, body)), Err(DumpError::Value(_))),
                "{body:?}"
            )
        };
        corrupt(b"");
        // The missing bytes are taken from the trailer.
        corrupt(b"\x00\x0dab");
        assert!(read(&sealed_as(VERSION, b"\x00\x03ab")).is_ok());
        corrupt(b"\x04\x00");
        corrupt(b"\x12\x00");
        assert!(read(&sealed_as(VERSION, b"\x00\x01a-")).is_ok());
    }

    fn sealed_as(version: u16, body: &[u8]) -> Vec<u8> {
        let mut out = [body, &version.to_le_bytes()].concat();
        out.extend_from_slice(&crc64::checksum(&out).to_le_bytes());
        out
    }

    proptest! {
        #[test]
        fn any_forged_value_is_survived(body in prop_oneof![
            proptest::collection::vec(any::<u8>(), 0..100),
            (proptest::sample::select(vec![0u8, 2, 4, 9, 11, 13, 16, 20]), proptest::collection::vec(any::<u8>(), 0..100))
                .prop_map(|(kind, rest)| [&[kind][..], &rest].concat()),
        ]) {
            if let Ok(value) = read(&sealed_as(VERSION, &body)) {
                let printed = format!("{value:?}");
                prop_assert!(!printed.is_empty());
            }
        }

        #[test]
        fn any_flipped_byte_inside_a_resealed_hash_is_survived(
            pairs in proptest::collection::btree_map("[a-c]{0,40}", "[0-9]{0,30}", 1..12),
            packed: bool,
            compress: bool,
            at: proptest::sample::Index,
            flip in 1..=255u8,
        ) {
            let form = if packed { HashForm::Listpack } else { HashForm::Table };
            let compression = if compress { Compression::Lzf } else { Compression::Off };
            let pairs: Vec<_> = pairs.iter().map(|(field, value)| (field.as_bytes(), value.as_bytes())).collect();
            let payload = hash(pairs.iter().copied(), form, compression);
            let (body, _) = payload.split_last_chunk::<10>().unwrap();
            let mut body = body.to_vec();
            let at = at.index(body.len());
            body[at] ^= flip;
            if let Ok(Value::Hash(read)) = read(&sealed_as(VERSION, &body)).map(Value::unpacked) {
                // A damaged payload that is accepted must still be a valid hash.
                let fields: std::collections::HashSet<_> = read.iter().map(|(field, _)| field).collect();
                prop_assert_eq!(fields.len(), read.len());
                prop_assert!(!read.is_empty());
            }
        }
    }
}
