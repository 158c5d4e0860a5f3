//! Converts a DUMP payload to a format that another server can read: for RESTORE in the stream to a replica, and for
//! MIGRATE.

use eagle_core::store::{HashField, ProducersImage, StreamImage};

use super::cursor::Cursor;
use super::dump::{self, TRAILER_BYTES};
use super::format::{Format, Lack, version_of};
use super::timed_hash::{self, HASH_LISTPACK_TIMED, HASH_TIMED};
use super::value::{self, HashForm, STREAM_2, STREAM_3, STREAM_4, STREAM_5, Value};
use super::{Compression, VERSION, VERSION_ACTIVE, VERSION_VALKEY, older_stream};

/// The most bytes that a count or a time takes.
const NUMBER_BYTES: usize = 9;

/// A value with its type byte, converted to the target format.
#[derive(Debug)]
pub struct Converted {
    pub value: Vec<u8>,
    /// The part of the value that the target format cannot represent, if any.
    pub lack: Option<Lack>,
}

/// Whether a server that reads `format` takes the payload as it is.
pub fn is_readable(payload: &[u8], format: Format) -> bool {
    let lacks_module =
        dump::module_value_in(payload).is_some_and(|(of, _)| of.lack_of(format).is_some());
    !lacks_module
        && dump::version(payload)
            .is_none_or(|version| format.reads(version) && format.knows(payload[0]))
}

/// Converts the value of a payload for a server that reads `format`. The checksum is not verified.
pub fn convert(payload: &[u8], format: Format) -> Result<Converted, Lack> {
    let body = &payload[..payload.len().saturating_sub(TRAILER_BYTES)];
    if let Some((of, value)) = dump::module_value_in(body) {
        let (value, lack) = (value.to_vec(), None);
        return of
            .lack_of(format)
            .map_or(Ok(Converted { value, lack }), Err);
    }
    let mut cursor = Cursor::new(body);
    let kind = dump::read_kind(&mut cursor).map_err(|_| Lack::of(0))?;
    let (mut out, mut lack) = (Vec::new(), None);
    if format.knows(kind) {
        out.extend_from_slice(&body[body.len() - cursor.remaining() - 1..]);
    } else if matches!(kind, STREAM_3 | STREAM_4 | STREAM_5) {
        let to = if format.knows(STREAM_3) {
            STREAM_3
        } else {
            STREAM_2
        };
        out.push(to);
        let producers =
            older_stream::rewrite(&mut cursor, kind, to, &mut out).map_err(|_| Lack::of(kind))?;
        lack = producers
            .filter(ProducersImage::are_needed)
            .map(|_| Lack::PRODUCERS);
    } else {
        match Value::read_as(kind, &mut cursor) {
            Ok(Value::Set(members)) => {
                value::write_set(
                    &mut out,
                    members.iter().map(AsRef::as_ref),
                    Compression::Lzf,
                );
            }
            Ok(Value::Hash(pairs)) => {
                let pairs = pairs.iter().map(|(name, value)| (&name[..], &value[..]));
                value::write_hash(&mut out, pairs, HashForm::Table, Compression::Lzf);
            }
            Ok(Value::TimedHash(fields)) => {
                let fields = fields.iter().map(|(name, value, ttl_at)| HashField {
                    name,
                    value,
                    ttl_at: *ttl_at,
                });
                lack = timed_hash::write_for(
                    &mut out,
                    fields,
                    HashForm::Table,
                    format,
                    Compression::Lzf,
                );
            }
            _ => return Err(Lack::of(kind)),
        }
    }
    Ok(Converted { value: out, lack })
}

/// A payload of `len` bytes for a reader of `format`; `None` if the value is longer. All servers ignore what follows
/// the value in a payload.
pub fn padded(mut value: Vec<u8>, len: usize, format: Format) -> Option<Vec<u8>> {
    let value_len = len
        .checked_sub(TRAILER_BYTES)
        .filter(|room| *room >= value.len())?;
    value.resize(value_len, 0);
    Some(dump::seal_for(value, format))
}

/// Pads the payload so that every [conversion](convert) of it fits into its place in the replication stream. `None` if
/// it is long enough. `value` is the decoded payload.
pub fn with_room(payload: &[u8], value: &Value<'_>) -> Option<Vec<u8>> {
    let string_bytes = |bytes: &[u8]| bytes.len() + if bytes.len() < 64 { 1 } else { 5 };
    let kind = dump::read_kind(&mut Cursor::new(payload)).ok()?;
    let elements: usize = match value {
        _ if version_of(kind) == VERSION => return None,
        Value::Set(members) => members.iter().map(|member| string_bytes(member)).sum(),
        Value::Hash(pairs) => pairs
            .iter()
            .map(|(name, value)| string_bytes(name) + string_bytes(value))
            .sum(),
        Value::TimedHash(fields) => fields
            .iter()
            .map(|(name, value, _)| string_bytes(name) + string_bytes(value) + NUMBER_BYTES)
            .sum(),
        Value::Stream(image, _) => return stream_with_room(payload, image),
        _ => return None,
    };
    with_room_for(payload, elements)
}

/// Like [`with_room`], for a stream.
pub fn stream_with_room(payload: &[u8], image: &StreamImage) -> Option<Vec<u8>> {
    /// Each group may get one more consumer.
    const CONSUMER_BYTES: usize = 64;
    match dump::read_kind(&mut Cursor::new(payload)) {
        Ok(STREAM_5) => with_room_for(payload, payload.len() + image.groups.len() * CONSUMER_BYTES),
        _ => None,
    }
}

/// Pads the payload for a value whose `elements` take so many bytes.
fn with_room_for(payload: &[u8], elements: usize) -> Option<Vec<u8>> {
    let len = 1 + 2 * NUMBER_BYTES + elements + TRAILER_BYTES;
    if len <= payload.len() {
        return None;
    }
    let body = payload[..payload.len() - TRAILER_BYTES].to_vec();
    padded(body, len, Format::whole(dump::version(payload)?))
}

/// The payload to try if a server has rejected the RDB version of this one; `Err` if any other version would lose the
/// key, an expiry or a stream's producers.
pub fn alternative(payload: &[u8]) -> Result<Vec<u8>, Lack> {
    let kind = payload.first().copied().unwrap_or_default();
    let version = match kind {
        HASH_TIMED | HASH_LISTPACK_TIMED => VERSION_VALKEY,
        STREAM_4 | STREAM_5 => VERSION_ACTIVE,
        STREAM_3 => VERSION,
        _ => return Err(Lack::of(kind)),
    };
    let converted = convert(payload, Format::limited(version))?;
    converted
        .lack
        .map_or_else(|| Ok(dump::seal(converted.value)), Err)
}
