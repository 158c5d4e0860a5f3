//! The nodes of a stream as the [compression](crate::store::types::chunked) sees them. A position is the id of a node.

use super::id::StreamId;
use super::index::Index;
use super::node::{HEADER_BYTES, NodeHead};
use crate::store::blocks::{PoolWriter, Reader};
use crate::store::dash::WordsMut;
use crate::store::encoding::compressed::Compressed;
use crate::store::error::StoreError;
use crate::store::keyspace::compression::DictionarySet;
use crate::store::types::chunked::StoredChunk;

pub(super) fn position_of(id: StreamId) -> u128 {
    u128::from(id.ms) << 64 | u128::from(id.seq)
}

fn id_at(position: u128) -> StreamId {
    StreamId::new((position >> 64) as u64, position as u64)
}

fn stored<'a>(reader: &Reader<'a>, at: u64) -> StoredChunk<'a> {
    let node = NodeHead::read(reader, at);
    StoredChunk {
        at,
        first: position_of(node.first),
        last: position_of(node.first),
        plain_bytes: node.state.used.saturating_sub(HEADER_BYTES),
        block_bytes: node.stored_bytes() as u64,
        compressed: node.compressed(reader),
    }
}

impl Index {
    /// The first node that is not before `position`.
    pub(in crate::store) fn node_from<'a>(
        self,
        reader: &Reader<'a>,
        position: u128,
    ) -> Option<StoredChunk<'a>> {
        Some(stored(
            reader,
            self.from(reader, id_at(position)).next(reader)?,
        ))
    }

    /// The last node that is not behind `position`.
    pub(in crate::store) fn node_until<'a>(
        self,
        reader: &Reader<'a>,
        position: u128,
    ) -> Option<StoredChunk<'a>> {
        Some(stored(reader, self.floor(reader, id_at(position))?))
    }

    /// Writes the node at `at` to a fresh block, with the compressed `body` or else plain.
    pub(in crate::store) fn copy_node(
        writer: &mut PoolWriter<'_, '_>,
        at: u64,
        body: Option<Compressed<'_>>,
    ) -> Result<u64, StoreError> {
        let reader = writer.reader();
        let node = NodeHead::read(&reader, at);
        match body {
            Some(body) => node.write(writer, (&[body.0], true), 0),
            None => node.with_body(&reader, |body| node.write(writer, (&[body], false), 0)),
        }
    }

    /// Puts `copy` in the place of a node, and frees that node.
    pub(in crate::store) fn adopt_copy(
        self,
        writer: &mut PoolWriter<'_, '_>,
        node: &StoredChunk<'_>,
        copy: u64,
    ) -> Result<(), StoreError> {
        self.replace(writer, id_at(node.first), copy)?;
        writer.free(node.at)
    }

    /// The dictionaries that the nodes use; `None` if there are more than `nodes_max` nodes.
    pub(in crate::store) fn dictionaries(
        self,
        reader: &Reader<'_>,
        nodes_max: usize,
    ) -> Option<DictionarySet> {
        let mut walk = self.from(reader, StreamId::MIN);
        let bodies = std::iter::from_fn(|| walk.next(reader))
            .filter_map(|at| NodeHead::read(reader, at).compressed(reader));
        (self.len(reader) <= nodes_max as u64).then(|| bodies.map(Compressed::number).collect())
    }
}
