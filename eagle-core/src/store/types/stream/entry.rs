//! The entry of streams in the table of types.

use super::node::NodeHead;
use super::{StreamId, StreamRef, defrag, discard};
use crate::store::entry::{Kind, TypeCode, ValueType};
use crate::store::types::Type;

impl ValueType {
    /// Streams.
    pub const STREAM: ValueType = ValueType::of_code(TypeCode::Stream);
}

pub(in crate::store) const TYPE: Type = Type {
    id: ValueType::STREAM,
    name: Kind::Stream.name(),
    len: |reader, blob| super::len(reader, blob.value_word(reader)),
    bytes: |reader, blob, samples| {
        let stream = StreamRef::new(*reader, blob.value_word(reader));
        stream_bytes(&stream, samples, NodeHead::stored_bytes)
    },
    copy: |change, blob| change.copied_stream(blob),
    check: |checker, blob| checker.stream(blob),
    discard: |writer, node, freed| discard::step(writer, node.head_at, node.at, freed),
    check_trashed: |checker, at| checker.trashed_stream(at),
    parts: defrag::FIRST_PARTS,
    defragment: defrag::step,
    #[cfg(test)]
    laws: super::laws::SUBJECT,
};

/// About how many bytes a stream takes in addition to its entry: its nodes, by the mean of the first `samples`, its
/// groups and its remembered messages.
pub(in crate::store) fn stream_bytes(
    stream: &StreamRef<'_>,
    samples: usize,
    node_bytes: fn(&NodeHead) -> usize,
) -> u64 {
    /// Bytes of a node's entry in the tree; of the headers of a stream, a group and a consumer; and of a pending
    /// entry, which is in two trees.
    const PLACE_BYTES: u64 = 17;
    const HEADER_BYTES: u64 = 112;
    const GROUP_BYTES: u64 = 104;
    const CONSUMER_BYTES: u64 = 64;
    const PENDING_BYTES: u64 = 80;
    /// Bytes of a remembered message, which is in three trees, without its producer and name.
    const MESSAGE_BYTES: u64 = 88;
    let (mut bytes, mut sampled) = (0u64, 0u64);
    for node in stream.heads_from(StreamId::MIN).take(samples) {
        bytes += node_bytes(&node) as u64 + PLACE_BYTES;
        sampled += 1;
    }
    let total = u128::from(bytes) * u128::from(stream.node_count());
    let nodes = total.checked_div(u128::from(sampled)).unwrap_or(0) as u64;
    let groups = stream.groups().into_iter().map(|group| {
        let consumers = group.consumer_count() * CONSUMER_BYTES;
        group.name().len() as u64 + GROUP_BYTES + consumers + group.pending_len() * PENDING_BYTES
    });
    let messages = stream.producers().map_or(0, |all| {
        let sampled = all.messages_from(0).take(samples);
        let (bytes, count) = sampled.fold((0u64, 0u64), |(bytes, count), one| {
            (
                bytes + (one.producer.len() + one.name.len()) as u64,
                count + 1,
            )
        });
        all.message_count() * (MESSAGE_BYTES + bytes.checked_div(count).unwrap_or(0))
    });
    HEADER_BYTES + nodes + groups.sum::<u64>() + messages
}
