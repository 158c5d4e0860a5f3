//! Reading a large stream of a file piece by piece. See `stream` and `older_stream` for its forms.
//!
//! Deleted entries are left out: they may be out of order, and that would be detected only after they are stored.

use std::io::Read;

use eagle_core::store::{
    ConsumerImage, GroupImage, MessageImage, NodeImage, PendingImage, Retention, StreamId,
    StreamImage,
};

use super::piece_reader::{OVERHEAD_BYTES, Piece, Pieces};
use super::read_error::ReadError;
use super::stream::{self, Entries, Form, SeenNodes, UNORDERED};
use super::value::{STREAM_4, STREAM_5};
use super::{DecodeError, producers};

/// A piece of a stream, in the order in which they come.
pub enum StreamPiece<'p> {
    Nodes(Vec<NodeImage>),
    /// The IDs and counters. The image has no nodes and no groups.
    Ids(&'p StreamImage),
    /// A group, without consumers and pending entries.
    Group(&'p GroupImage),
    /// Pending entries of the last group, in the order of their IDs. Their consumers come later.
    Pendings(Vec<PendingImage>),
    /// A consumer of the last group.
    Consumer(&'p ConsumerImage),
    /// Pending entries that belong to the last consumer.
    Owned(Vec<StreamId>),
    /// Pending entries that were given back by XNACK.
    GivenBack(Vec<StreamId>),
    /// The last group is complete.
    GroupEnd,
    /// The retention of the messages of idempotent producers, unless it is the default.
    Retention(Retention),
    Messages(Vec<MessageImage>),
    /// The numbers of added and of repeated messages, unless both are zero.
    MessageCounters([u64; 2]),
}

/// Reads a stream with the type byte `kind`.
pub(super) fn read<R: Read, E: From<ReadError>>(
    pieces: &mut Pieces<'_, R, E>,
    kind: u8,
) -> Result<(), E> {
    let form = Form::of(kind).unwrap_or(Form::Third);
    let seen = read_nodes(pieces)?;
    let mut ids = StreamImage::default();
    pieces
        .reader
        .part(|cursor| stream::read_ids(cursor, form, &seen, &mut ids))?;
    pieces.give(Piece::Stream(StreamPiece::Ids(&ids)))?;
    for _ in 0..pieces.count()? {
        let group = pieces
            .reader
            .part(|cursor| stream::read_group_head(cursor, form, &ids, seen.len))?;
        pieces.give(Piece::Stream(StreamPiece::Group(&group)))?;
        read_pendings(pieces)?;
        for _ in 0..pieces.count()? {
            let consumer = pieces
                .reader
                .part(|cursor| stream::read_consumer(cursor, form))?;
            pieces.give(Piece::Stream(StreamPiece::Consumer(&consumer)))?;
            read_ids(pieces, StreamPiece::Owned)?;
        }
        if kind >= STREAM_5 {
            read_ids(pieces, StreamPiece::GivenBack)?;
        }
        pieces.give(Piece::Stream(StreamPiece::GroupEnd))?;
    }
    if kind >= STREAM_4 {
        read_producers(pieces)?;
    }
    Ok(())
}

fn read_producers<R: Read, E: From<ReadError>>(pieces: &mut Pieces<'_, R, E>) -> Result<(), E> {
    let retention = pieces.reader.part(producers::read_retention)?;
    if retention != Retention::default() {
        pieces.give(Piece::Stream(StreamPiece::Retention(retention)))?;
    }
    for _ in 0..pieces.count()? {
        let (producer, count) = pieces
            .reader
            .part(|cursor| producers::read_producer(cursor, retention))?;
        pieces.parts(
            count,
            |cursor, messages, bytes| {
                let message = producers::read_message(cursor, &producer)?;
                *bytes += producer.len() + message.name.len() + OVERHEAD_BYTES;
                messages.push(message);
                Ok(())
            },
            |messages| Ok(Piece::Stream(StreamPiece::Messages(messages))),
        )?;
    }
    match pieces.reader.part(producers::read_counters)? {
        [0, 0] => Ok(()),
        counters => pieces.give(Piece::Stream(StreamPiece::MessageCounters(counters))),
    }
}

fn read_nodes<R: Read, E: From<ReadError>>(pieces: &mut Pieces<'_, R, E>) -> Result<SeenNodes, E> {
    let (mut seen, mut before) = (SeenNodes::default(), None);
    let count = pieces.count()?;
    pieces.parts(
        count,
        |cursor, nodes, bytes| {
            if let Some(node) = stream::read_next_node(cursor, Entries::Live, &mut seen)? {
                if before.replace(node.id()) >= Some(node.id()) {
                    return Err(UNORDERED);
                }
                *bytes += node.bytes() + OVERHEAD_BYTES;
                nodes.push(node);
            }
            Ok(())
        },
        |nodes| Ok(Piece::Stream(StreamPiece::Nodes(nodes))),
    )?;
    Ok(seen)
}

fn read_pendings<R: Read, E: From<ReadError>>(pieces: &mut Pieces<'_, R, E>) -> Result<(), E> {
    let mut before = None;
    let count = pieces.count()?;
    pieces.parts(
        count,
        |cursor, pendings, bytes| {
            let pending = stream::read_pending(cursor)?;
            if before.replace(pending.id) >= Some(pending.id) {
                return Err(DecodeError::Corrupt("pendings of a group out of order"));
            }
            *bytes += size_of::<PendingImage>() + OVERHEAD_BYTES;
            pendings.push(pending);
            Ok(())
        },
        |pendings| Ok(Piece::Stream(StreamPiece::Pendings(pendings))),
    )
}

/// Reads a count, and that many IDs.
fn read_ids<R: Read, E: From<ReadError>>(
    pieces: &mut Pieces<'_, R, E>,
    wrap: fn(Vec<StreamId>) -> StreamPiece<'static>,
) -> Result<(), E> {
    let count = pieces.count()?;
    pieces.parts(
        count,
        |cursor, ids, bytes| {
            ids.push(StreamId::from_be_bytes(cursor.array()?));
            *bytes += size_of::<StreamId>() + OVERHEAD_BYTES;
            Ok(())
        },
        |ids| Ok(Piece::Stream(wrap(ids))),
    )
}
