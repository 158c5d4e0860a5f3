//! A whole stream in ordinary memory: the form from which RESTORE and COPY make a stream.

use super::edit::StreamEdit;
use super::group::{make_consumer, make_group, make_pending, name_draft};
use super::id::StreamId;
use super::index::ById;
use super::node::NodeDraft;
use super::producers::{self, ProducersImage};
use super::read::{GroupRef, StreamRef};
use super::{
    ADDED_AT, FIRST_AT, LAST_AT, LEN_AT, MAX_DELETED_AT, PART_AT, Part, TABLE_AT, TABLE_LEN_AT,
    TREE_AT, alloc_part, store_changed, store_id,
};
use crate::store::blocks::{Blob, PoolWriter};
use crate::store::btree::{Build, LeafEntry};
use crate::store::change::{Change, Place};
use crate::store::dash::table;
use crate::store::encoding::compressed::Content;
use crate::store::entry::Ttl;
use crate::store::error::StoreError;

/// A stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamImage {
    /// In id order, each with an entry at least.
    pub nodes: Vec<NodeImage>,
    pub last_id: StreamId,
    pub first_id: StreamId,
    pub max_deleted_id: StreamId,
    pub entries_added: u64,
    /// With distinct names.
    pub groups: Vec<GroupImage>,
}

/// A node of a stream, written entry by entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeImage(NodeDraft);

impl NodeImage {
    /// A node that goes by `id` and whose entries may share these field names.
    pub fn new<'n>(id: StreamId, names: impl ExactSizeIterator<Item = &'n [u8]>) -> NodeImage {
        NodeImage(NodeDraft::new(id, names))
    }

    /// A node of a stream that is there.
    #[cfg(test)]
    pub fn copy_of(node: &super::StreamNode<'_>) -> NodeImage {
        NodeImage(NodeDraft::copy_of(node.node()))
    }

    /// Appends an entry, whose id is higher than those before it and not below the node's. `fields` are names and
    /// values in turn; `same_names`: the names are the node's.
    pub fn push(&mut self, id: StreamId, fields: &[&[u8]], same_names: bool, deleted: bool) {
        self.0.push(id, fields, same_names, deleted);
    }

    /// The id that the node goes by.
    pub fn id(&self) -> StreamId {
        self.0.first()
    }

    /// The bytes that the node takes.
    pub fn bytes(&self) -> usize {
        self.0.bytes()
    }

    /// Entries that live.
    pub fn live(&self) -> u64 {
        self.0.live()
    }
}

/// A consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupImage {
    pub name: Vec<u8>,
    pub last_id: StreamId,
    pub entries_read: Option<u64>,
    /// With distinct names.
    pub consumers: Vec<ConsumerImage>,
    /// In id order, each id once.
    pub pendings: Vec<PendingImage>,
}

/// A consumer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerImage {
    pub name: Vec<u8>,
    pub seen_ms: u64,
    /// When it was last given an entry, if ever.
    pub active_ms: Option<u64>,
}

/// An entry delivered and not acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PendingImage {
    pub id: StreamId,
    pub delivered_ms: u64,
    pub deliveries: u64,
    /// Whose it is: index of the consumer in its group.
    pub consumer: usize,
}

impl StreamImage {
    /// A stream that is there.
    #[cfg(test)]
    pub fn copy_of(stream: &StreamRef<'_>) -> StreamImage {
        StreamImage {
            nodes: stream
                .iter_nodes()
                .map(|node| NodeImage::copy_of(&node))
                .collect(),
            ..StreamImage::without_nodes(stream)
        }
    }

    fn without_nodes(stream: &StreamRef<'_>) -> StreamImage {
        StreamImage {
            nodes: Vec::new(),
            last_id: stream.last_id(),
            first_id: stream.first_id(),
            max_deleted_id: stream.max_deleted_id(),
            entries_added: stream.entries_added(),
            groups: stream.groups().iter().map(GroupImage::copy_of).collect(),
        }
    }

    /// Number of entries.
    pub fn len(&self) -> u64 {
        self.nodes.iter().map(NodeImage::live).sum()
    }

    /// Whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Writes the stream to fresh memory, with these nodes of `len` entries in the place of its own; its header.
    fn write_with(
        &self,
        writer: &mut PoolWriter<'_, '_>,
        nodes: Build<ById>,
        len: u64,
    ) -> Result<u64, StoreError> {
        let root = nodes.finish(writer)?;
        let mut groups = Vec::with_capacity(self.groups.len());
        for group in &self.groups {
            let block = group.write(writer)?;
            let record = name_draft(&group.name, &block.to_le_bytes()).write(writer)?;
            groups.push((writer.hasher.hash(&group.name), record));
        }
        let group_count = groups.len() as u64;
        let table = table::build(writer, groups.into_iter())?;
        let words = [
            (TREE_AT, root),
            (LEN_AT, len),
            (TABLE_AT, table.raw()),
            (TABLE_LEN_AT, group_count),
            (LAST_AT, self.last_id.ms),
            (LAST_AT + 8, self.last_id.seq),
            (ADDED_AT, self.entries_added),
            (MAX_DELETED_AT, self.max_deleted_id.ms),
            (MAX_DELETED_AT + 8, self.max_deleted_id.seq),
            (FIRST_AT, self.first_id.ms),
            (FIRST_AT + 8, self.first_id.seq),
        ];
        alloc_part(writer, Part::Header, &words)
    }
}

impl GroupImage {
    fn copy_of(group: &GroupRef<'_>) -> GroupImage {
        let consumers = group.consumers();
        let index_of = |name: &[u8]| {
            let found = consumers.binary_search_by_key(&name, |consumer| consumer.name());
            found.unwrap_or(0)
        };
        GroupImage {
            name: group.name().to_vec(),
            last_id: group.last_id(),
            entries_read: group.entries_read(),
            pendings: group
                .pending_from(StreamId::MIN)
                .map(|pending| PendingImage {
                    id: pending.id,
                    delivered_ms: pending.delivered_ms,
                    deliveries: pending.deliveries,
                    consumer: index_of(pending.consumer),
                })
                .collect(),
            consumers: consumers
                .iter()
                .map(|consumer| ConsumerImage {
                    name: consumer.name().to_vec(),
                    seen_ms: consumer.seen_ms(),
                    active_ms: consumer.active_ms(),
                })
                .collect(),
        }
    }

    fn write(&self, writer: &mut PoolWriter<'_, '_>) -> Result<u64, StoreError> {
        let mut consumers = Vec::with_capacity(self.consumers.len());
        let mut records = Vec::with_capacity(self.consumers.len());
        for consumer in &self.consumers {
            let block = make_consumer(writer, consumer.seen_ms, consumer.active_ms)?;
            let record = name_draft(&consumer.name, &block.to_le_bytes()).write(writer)?;
            consumers.push((block, record.blob(), Build::<ById>::default(), 0));
            records.push((writer.hasher.hash(&consumer.name), record));
        }
        let mut all = Build::<ById>::default();
        for pending in &self.pendings {
            let (_, blob, own, count) = &mut consumers[pending.consumer];
            let b = make_pending(
                writer,
                pending.id,
                pending.delivered_ms,
                pending.deliveries,
                *blob,
            )?;
            let entry = LeafEntry {
                a: pending.id.ms,
                b,
            };
            all.push(writer, entry)?;
            own.push(writer, entry)?;
            *count += 1;
        }
        let root = all.finish(writer)?;
        let consumer_count = consumers.len() as u64;
        for (block, _, own, count) in consumers {
            let root = own.finish(writer)?;
            writer.fill_word(block + TREE_AT, root);
            writer.fill_word(block + LEN_AT, count);
        }
        let table = table::build(writer, records.into_iter())?;
        make_group(
            writer,
            self.last_id,
            self.entries_read,
            (root, self.pendings.len() as u64),
            (table.raw(), consumer_count),
        )
    }
}

impl StreamEdit<'_, '_, '_> {
    /// Appends a node, to load a stream piece by piece. Its id and entries are higher than all that the stream has.
    /// The stream is sound again after [`StreamEdit::set_ids`] and [`StreamEdit::set_first_id`].
    pub fn push_node(&mut self, node: NodeImage) -> Result<(), StoreError> {
        let len = self.stream().len() + node.live();
        let compressing = self.change.compressing(Content::Packed, true);
        let (id, nodes, writer) = (node.id(), self.nodes(), &mut self.change.writer);
        let block = node.0.write(writer, 0, compressing)?;
        nodes.insert(writer, id, block)?;
        self.settle();
        store_changed(&mut self.change.writer, self.at + LEN_AT, len)
    }

    /// Sets the id that the stream reports as its first one.
    pub fn set_first_id(&mut self, id: StreamId) -> Result<(), StoreError> {
        self.settle();
        store_id(&mut self.change.writer, self.at + FIRST_AT, id)
    }
}

impl Change<'_, '_> {
    /// Replaces whatever is at a place by a stream.
    pub(in crate::store) fn put_stream(
        &mut self,
        place: &Place<'_>,
        image: &StreamImage,
        with_producers: Option<&ProducersImage>,
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        let (mut nodes, compressing) = (
            Build::<ById>::default(),
            self.compressing(Content::Packed, true),
        );
        for NodeImage(node) in &image.nodes {
            let (a, b) = (
                node.first().ms,
                node.write(&mut self.writer, 0, compressing)?,
            );
            nodes.push(&mut self.writer, LeafEntry { a, b })?;
        }
        let header = image.write_with(&mut self.writer, nodes, image.len())?;
        if let Some(all) = with_producers {
            let word = producers::header_word(all.write(&mut self.writer)?);
            self.writer.fill_word(header + PART_AT, word);
        }
        self.put_header(place, header, ttl)
    }

    /// Copies the stream of a blob for another key; returns the copy's header.
    pub(super) fn copied_stream(&mut self, blob: &Blob) -> Result<u64, StoreError> {
        let reader = self.writer.reader();
        let stream = StreamRef::new(reader, blob.value_word(&reader));
        let mut nodes = Build::<ById>::default();
        for node in stream.heads_from(StreamId::MIN) {
            let (a, b) = (node.first.ms, node.copy(&mut self.writer)?);
            nodes.push(&mut self.writer, LeafEntry { a, b })?;
        }
        let header = StreamImage::without_nodes(&stream).write_with(
            &mut self.writer,
            nodes,
            stream.len(),
        )?;
        if let Some(all) = stream.producers() {
            let (counters, messages) = ([all.added(), all.duplicates()], all.messages_from(0));
            let block = producers::write(
                &mut self.writer,
                all.retention(),
                counters,
                messages.collect(),
            )?;
            self.writer
                .fill_word(header + PART_AT, producers::header_word(block));
        }
        Ok(header)
    }
}
