//! The idempotent producers of a stream. They follow its groups in the forms 26 and 27.
//!
//! ```text
//! seconds to keep a message . most messages of a producer
//! producers: count, (name; messages: count, (name; ms, seq of the entry))
//! messages ever added . duplicates
//! ```

use std::sync::Arc;

use eagle_core::store::{MessageImage, ProducersImage, ProducersRef, Retention, StreamId};

use super::cursor::Cursor;
use super::{Compression, DecodeError, length, string};
use crate::pieces::ProducersPart;

/// The limits of a [`Retention`], as in Redis.
pub const DURATION_S_MAX: u32 = 86_400;
pub const SIZE_MAX: u32 = 10_000;

pub(super) fn write_part(
    out: &mut Vec<u8>,
    all: &ProducersRef<'_>,
    part: ProducersPart<'_>,
    compression: Compression,
) {
    match part {
        ProducersPart::Begin => {
            length::write(out, all.retention().duration_s.into());
            length::write(out, all.retention().size_max.into());
            length::write(out, all.producer_count());
        }
        ProducersPart::Producer(name, messages) => {
            string::write(out, name, compression);
            length::write(out, messages);
        }
        ProducersPart::Message(message) => {
            string::write(out, message.name, compression);
            length::write(out, message.id.ms);
            length::write(out, message.id.seq);
        }
        ProducersPart::End => {
            length::write(out, all.added());
            length::write(out, all.duplicates());
        }
    }
}

/// Reads the producers. `None` if the stream has never had any, and has the default retention.
pub(super) fn read(cursor: &mut Cursor<'_>) -> Result<Option<ProducersImage>, DecodeError> {
    let mut image = ProducersImage {
        retention: read_retention(cursor)?,
        ..ProducersImage::default()
    };
    for _ in 0..length::read_count(cursor, 2)? {
        let (producer, count) = read_producer(cursor, image.retention)?;
        for _ in 0..count {
            image.messages.push(read_message(cursor, &producer)?);
        }
    }
    [image.added, image.duplicates] = read_counters(cursor)?;
    Ok((image != ProducersImage::default()).then_some(image))
}

pub(super) fn read_retention(cursor: &mut Cursor<'_>) -> Result<Retention, DecodeError> {
    const OUT_OF_RANGE: DecodeError =
        DecodeError::Corrupt("stream with a retention of messages out of range");
    let mut read = |max: u32| {
        let number = u32::try_from(length::read_number(cursor)?).ok();
        number
            .filter(|number| (1..=max).contains(number))
            .ok_or(OUT_OF_RANGE)
    };
    Ok(Retention {
        duration_s: read(DURATION_S_MAX)?,
        size_max: read(SIZE_MAX)?,
    })
}

/// Reads the name of a producer, and the number of its messages.
pub(super) fn read_producer(
    cursor: &mut Cursor<'_>,
    retention: Retention,
) -> Result<(Arc<[u8]>, u64), DecodeError> {
    let name = Arc::from(&*string::read(cursor)?);
    match length::read_number(cursor)? {
        count if count <= u64::from(retention.size_max) => Ok((name, count)),
        _ => Err(DecodeError::Corrupt(
            "producer with more messages than its stream allows",
        )),
    }
}

pub(super) fn read_message(
    cursor: &mut Cursor<'_>,
    producer: &Arc<[u8]>,
) -> Result<MessageImage, DecodeError> {
    Ok(MessageImage {
        producer: producer.clone(),
        name: string::read(cursor)?.into_owned(),
        id: StreamId::new(length::read_number(cursor)?, length::read_number(cursor)?),
    })
}

/// Reads the numbers of added and of repeated messages.
pub(super) fn read_counters(cursor: &mut Cursor<'_>) -> Result<[u64; 2], DecodeError> {
    Ok([length::read_number(cursor)?, length::read_number(cursor)?])
}
