//! Large lists, strings and streams, whose *chunks* are compressed one by one. The chunks of a stream are its nodes.
//!
//! A chunk is replaced by the same chunk in another form, under the lock of its slot. Chunks are found by *positions*, which ascend from
//! the first chunk to the last. The positions in a list shift when elements come or go before them. Those in a string or stream never do.

use std::ops::RangeInclusive;

use super::list::Large;
use super::stream::TREE_AT;
use super::stream::index::Index;
use super::stream::node::NodeHead;
use super::string::large as string;
use crate::store::blocks::{Blob, PoolWriter, Reader};
use crate::store::change::Change;
use crate::store::encoding::compressed::{Compressed, Content};
use crate::store::entry::Encoding;
use crate::store::error::StoreError;
use crate::store::keyspace::compression::DictionarySet;

/// A value that consists of chunks.
#[derive(Clone, Copy)]
pub(in crate::store) enum Chunked {
    List(Large),
    Stream(Index),
    String(string::Large),
}

/// A chunk as it is stored.
#[derive(Clone, Copy, Debug)]
pub(in crate::store) struct StoredChunk<'a> {
    pub(in crate::store) at: u64,
    /// The first and the last position that lead to this chunk.
    pub(in crate::store) first: u128,
    pub(in crate::store) last: u128,
    /// The bytes that compression replaces.
    pub(in crate::store) plain_bytes: usize,
    pub(in crate::store) block_bytes: u64,
    pub(in crate::store) compressed: Option<Compressed<'a>>,
}

/// The chunks at each end of a value that are left as they are: at least so many chunks, and so many plain bytes.
#[derive(Clone, Copy, Debug)]
pub(in crate::store) struct Margin {
    pub(in crate::store) chunks: usize,
    pub(in crate::store) bytes: usize,
}

impl Margin {
    /// This bounds the time for finding a margin's end.
    const CHUNKS_MAX: usize = 64;
}

impl Chunked {
    pub(in crate::store) fn of(reader: &Reader<'_>, blob: &Blob) -> Option<Chunked> {
        let header = || blob.value_word(reader);
        match blob.encoding() {
            Encoding::Quicklist => Some(Chunked::List(Large { header: header() })),
            Encoding::Stream => Some(Chunked::Stream(Index::at(header() + TREE_AT))),
            Encoding::Chunked => Some(Chunked::String(string::Large { header: header() })),
            _ => None,
        }
    }

    pub(in crate::store) fn content(self) -> Content {
        match self {
            Chunked::List(_) => Content::ListChunk,
            Chunked::Stream(_) => Content::Packed,
            Chunked::String(_) => Content::StringChunk,
        }
    }

    /// The first chunk that does not end before `position`.
    pub(in crate::store) fn from<'a>(
        self,
        reader: &Reader<'a>,
        position: u128,
    ) -> Option<StoredChunk<'a>> {
        match self {
            Chunked::List(list) => list.stored_chunk(reader, position.try_into().ok()?),
            Chunked::Stream(nodes) => nodes.node_from(reader, position),
            Chunked::String(large) => large.stored_chunk(
                reader,
                position.try_into().ok()?..string::chunks(large.len(reader)),
            ),
        }
    }

    /// The last chunk that does not begin behind `position`.
    pub(in crate::store) fn until<'a>(
        self,
        reader: &Reader<'a>,
        position: u128,
    ) -> Option<StoredChunk<'a>> {
        match self {
            Chunked::List(list) => {
                let last = list.len(reader).checked_sub(1)?;
                list.stored_chunk(reader, position.min(last.into()) as u64)
            }
            Chunked::Stream(nodes) => nodes.node_until(reader, position),
            Chunked::String(large) => {
                let end = position
                    .saturating_add(1)
                    .min(string::chunks(large.len(reader)).into());
                large.stored_chunk(reader, (0..end as u64).rev())
            }
        }
    }

    /// The chunks of the margin at the front, and of the margin at the back, each from the outside in. The margins may overlap.
    pub(in crate::store) fn margins<'a>(
        self,
        reader: &Reader<'a>,
        margin: Margin,
    ) -> [Vec<StoredChunk<'a>>; 2] {
        [false, true].map(|is_back| {
            let (mut chunks, mut bytes) = (Vec::<StoredChunk<'a>>::new(), 0);
            while (chunks.len() < margin.chunks || bytes < margin.bytes)
                && chunks.len() < Margin::CHUNKS_MAX
            {
                let next = match (is_back, chunks.last()) {
                    (false, None) => self.from(reader, 0),
                    (false, Some(outer)) => outer
                        .last
                        .checked_add(1)
                        .and_then(|at| self.from(reader, at)),
                    (true, None) => self.until(reader, u128::MAX),
                    (true, Some(outer)) => outer
                        .first
                        .checked_sub(1)
                        .and_then(|at| self.until(reader, at)),
                };
                let Some(chunk) = next else { break };
                bytes += chunk.plain_bytes;
                chunks.push(chunk);
            }
            chunks
        })
    }

    /// Returns a test of whether a chunk lies between the margins.
    pub(in crate::store) fn inner(
        self,
        reader: &Reader<'_>,
        margin: Margin,
    ) -> impl Fn(&StoredChunk<'_>) -> bool + use<> {
        let [front, back] = self
            .margins(reader, margin)
            .map(|chunks| chunks.last().map(|chunk| chunk.first));
        move |chunk| {
            front.is_none_or(|front| chunk.first > front)
                && back.is_none_or(|back| chunk.first < back)
        }
    }

    /// Shows the plain bytes of a chunk, unless the chunk cannot be compressed.
    pub(in crate::store) fn with_plain<T>(
        self,
        reader: &Reader<'_>,
        chunk: &StoredChunk<'_>,
        show: impl FnOnce(&[u8]) -> T,
    ) -> Option<T> {
        match self {
            Chunked::List(_) => Large::with_plain_chunk(reader, chunk.at, show),
            Chunked::Stream(_) => Some(NodeHead::read(reader, chunk.at).with_body(reader, show)),
            Chunked::String(_) => Some(string::Large::with_plain_chunk(reader, chunk, show)),
        }
    }

    /// Replaces a chunk by its form `compressed`, or else by its plain form. Returns false if the pool has no room for that, and nothing
    /// was changed.
    pub(in crate::store) fn replace(
        self,
        writer: &mut PoolWriter<'_, '_>,
        chunk: &StoredChunk<'_>,
        compressed: Option<Compressed<'_>>,
    ) -> Result<bool, StoreError> {
        writer.settle();
        let copy = match self {
            Chunked::List(_) => Large::copy_chunk(writer, chunk.at, compressed),
            Chunked::Stream(_) => Index::copy_node(writer, chunk.at, compressed),
            Chunked::String(_) => string::Large::copy_chunk(writer, chunk, compressed),
        };
        match (self, copy) {
            (_, Err(_)) => return Ok(false),
            (Chunked::List(list), Ok(copy)) => list.adopt_copy(writer, chunk.first as u64, copy)?,
            (Chunked::Stream(nodes), Ok(copy)) => nodes.adopt_copy(writer, chunk, copy)?,
            (Chunked::String(large), Ok(copy)) => large.adopt_copy(writer, chunk, copy)?,
        }
        Ok(true)
    }

    /// The dictionaries that the chunks use; `None` if there are more than about `chunks_max` chunks.
    pub(in crate::store) fn dictionaries(
        self,
        reader: &Reader<'_>,
        chunks_max: usize,
    ) -> Option<DictionarySet> {
        match self {
            Chunked::List(list) => list.dictionaries(reader, chunks_max),
            Chunked::Stream(nodes) => nodes.dictionaries(reader, chunks_max),
            Chunked::String(large) => large.dictionaries(reader, chunks_max),
        }
    }
}

impl Change<'_, '_> {
    /// Compresses the chunks at `positions`, which this change has written or closed. Call it only if they should be compressed at once.
    #[inline(never)]
    pub(in crate::store) fn compress_written_chunks(
        &mut self,
        value: Chunked,
        positions: RangeInclusive<u128>,
    ) -> Result<(), StoreError> {
        let content = value.content();
        // An end will probably be changed again.
        let has_ends =
            self.compresses_at_once(false) && self.keyspace.compression.depth_of(content) == 0;
        let margin = Margin {
            chunks: usize::from(!has_ends),
            bytes: 0,
        };
        let (is_inner, mut next) = (
            value.inner(&self.writer.reader(), margin),
            Some(*positions.start()),
        );
        while let Some(position) = next.filter(|position| positions.contains(position))
            && let Some(chunk) = value.from(&self.writer.reader(), position)
        {
            let compress = |plain: &[u8]| self.compress((plain, content), plain.len());
            if chunk.compressed.is_none()
                && is_inner(&chunk)
                && let Some(Some(new)) = value.with_plain(&self.writer.reader(), &chunk, compress)
            {
                value.replace(&mut self.writer, &chunk, Some(Compressed(&new)))?;
            }
            next = chunk.last.checked_add(1);
        }
        Ok(())
    }
}
