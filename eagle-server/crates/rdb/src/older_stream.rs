//! Turning an encoded stream into an earlier form. The nodes with its entries are the same in all forms, so they are
//! copied as they are.
//!
//! ```text
//! 19   see `stream`
//! 21   each consumer has its active time
//! 26   after the groups: see `producers`
//! 27   after the consumers of each group: the pendings that XNACK gave back: count, 16 bytes id each
//! ```
//!
//! The earlier forms have no idempotent producers, so the caller gets those apart. Pending entries that XNACK gave back
//! have no consumer. In the earlier forms they are assigned to the consumer `RELEASED`, which also holds them in the
//! store.

use super::cursor::Cursor;
use super::value::{STREAM_3, STREAM_4, STREAM_5};
use super::{Compression, DecodeError, length, producers, string};
use eagle_core::store::{ProducersImage, RELEASED};

const ID_BYTES: usize = 16;
const TIME_BYTES: usize = 8;

/// Reads a stream with the type byte `from`, which is 21 or later, and appends it in the form `to`, which is 19 or 21.
/// Neither has its type byte. Returns the stream's producers.
pub(super) fn rewrite(
    cursor: &mut Cursor<'_>,
    from: u8,
    to: u8,
    out: &mut Vec<u8>,
) -> Result<Option<ProducersImage>, DecodeError> {
    out.extend_from_slice(spanned(cursor, |cursor| {
        for _ in 0..length::read_count(cursor, 2)? {
            string::read(cursor)?;
            string::read(cursor)?;
        }
        skip_numbers(cursor, 8)
    })?);
    let groups = length::read_count(cursor, 1)?;
    length::write(out, groups as u64);
    for _ in 0..groups {
        rewrite_group(cursor, from, to, out)?;
    }
    match from >= STREAM_4 {
        true => producers::read(cursor),
        false => Ok(None),
    }
}

/// A consumer, as slices of the input.
struct Consumer<'a> {
    name: &'a [u8],
    /// The consumer's seen time and active time.
    times: &'a [u8],
    pendings: [&'a [u8]; 2],
}

fn rewrite_group(
    cursor: &mut Cursor<'_>,
    from: u8,
    to: u8,
    out: &mut Vec<u8>,
) -> Result<(), DecodeError> {
    const NEVER: &[u8; 2 * TIME_BYTES] = b"\0\0\0\0\0\0\0\0\xff\xff\xff\xff\xff\xff\xff\xff";
    out.extend_from_slice(spanned(cursor, |cursor| {
        string::read(cursor)?;
        skip_numbers(cursor, 3)?;
        for _ in 0..length::read_count(cursor, ID_BYTES + TIME_BYTES)? {
            cursor.take((ID_BYTES + TIME_BYTES) as u64)?;
            skip_numbers(cursor, 1)?;
        }
        Ok(())
    })?);
    let mut holder = Vec::new();
    string::write(&mut holder, RELEASED, Compression::Off);
    let mut consumers = Vec::new();
    for _ in 0..length::read_count(cursor, 2 * TIME_BYTES)? {
        consumers.push(Consumer {
            name: spanned(cursor, |cursor| string::read(cursor).map(drop))?,
            times: cursor.take(2 * TIME_BYTES as u64)?,
            pendings: [read_ids(cursor)?, &[]],
        });
    }
    let given_back = if from >= STREAM_5 {
        read_ids(cursor)?
    } else {
        &[]
    };
    if !given_back.is_empty() {
        match consumers.iter_mut().find(|one| one.name == holder) {
            Some(found) => found.pendings[1] = given_back,
            None => consumers.push(Consumer {
                name: &holder,
                times: NEVER,
                pendings: [given_back, &[]],
            }),
        }
    }
    let times_bytes = TIME_BYTES * if to == STREAM_3 { 2 } else { 1 };
    length::write(out, consumers.len() as u64);
    for consumer in consumers {
        out.extend_from_slice(consumer.name);
        out.extend_from_slice(&consumer.times[..times_bytes]);
        let [own, more] = consumer.pendings;
        length::write(out, ((own.len() + more.len()) / ID_BYTES) as u64);
        out.extend_from_slice(own);
        out.extend_from_slice(more);
    }
    Ok(())
}

/// Reads a count, and returns that many IDs.
fn read_ids<'a>(cursor: &mut Cursor<'a>) -> Result<&'a [u8], DecodeError> {
    let count = length::read_count(cursor, ID_BYTES)?;
    cursor.take((count as u64).saturating_mul(ID_BYTES as u64))
}

fn skip_numbers(cursor: &mut Cursor<'_>, count: usize) -> Result<(), DecodeError> {
    (0..count).try_for_each(|_| length::read_number(cursor).map(drop))
}

/// Runs `read`, and returns the bytes that it has consumed.
fn spanned<'a>(
    cursor: &mut Cursor<'a>,
    read: impl FnOnce(&mut Cursor<'a>) -> Result<(), DecodeError>,
) -> Result<&'a [u8], DecodeError> {
    let mut start = cursor.clone();
    read(cursor)?;
    start.take((start.remaining() - cursor.remaining()) as u64)
}
