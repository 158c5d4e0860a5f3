//! The chunks of a large list as the [compression](crate::store::types::chunked) sees them. A position is the index of an element.

use super::chunk::Chunk;
use super::{Chunks, End, Large};
use crate::store::blocks::{PoolWriter, Reader};
use crate::store::dash::WordsMut;
use crate::store::encoding::compressed::Compressed;
use crate::store::error::StoreError;
use crate::store::keyspace::compression::DictionarySet;
use crate::store::types::chunked::StoredChunk;

impl Large {
    /// The chunk with the element at `index`.
    pub(in crate::store) fn stored_chunk<'a>(
        self,
        reader: &Reader<'a>,
        index: u64,
    ) -> Option<StoredChunk<'a>> {
        let spot = self.locate(reader, index)?;
        let first = u128::from(index - spot.offset as u64);
        Some(StoredChunk {
            at: spot.chunk.at,
            first,
            last: first + spot.chunk.len().max(1) as u128 - 1,
            plain_bytes: spot.chunk.run_bytes(),
            block_bytes: spot.chunk.block_bytes(),
            compressed: spot.chunk.compressed(reader),
        })
    }

    /// Shows the plain run of the chunk at `at`, unless the chunk cannot be compressed.
    pub(in crate::store) fn with_plain_chunk<T>(
        reader: &Reader<'_>,
        at: u64,
        show: impl FnOnce(&[u8]) -> T,
    ) -> Option<T> {
        let chunk = Chunk::load(reader, at);
        chunk
            .may_be_compressed()
            .then(|| chunk.with_bytes(reader, show))
    }

    /// Writes the chunk at `at` to a fresh block, in the form `run` or else plain.
    pub(in crate::store) fn copy_chunk(
        writer: &mut PoolWriter<'_, '_>,
        at: u64,
        run: Option<Compressed<'_>>,
    ) -> Result<u64, StoreError> {
        let chunk = Chunk::load(writer, at);
        match run {
            Some(run) => chunk.copy_compressed(writer, run),
            None => chunk.copy_plain(writer),
        }
    }

    /// Puts `copy` in the place of the chunk with the element at `index`, and frees that chunk.
    pub(in crate::store) fn adopt_copy(
        self,
        writer: &mut PoolWriter<'_, '_>,
        index: u64,
        copy: u64,
    ) -> Result<(), StoreError> {
        let reader = writer.reader();
        let spot = self
            .locate(&reader, index)
            .expect("the chunk was found under this lock");
        self.replace_by_chunks(writer, &spot, &[Chunk::load(&reader, copy).entry(&reader)])
    }

    /// Replaces the compressed chunk at one of the ends by `copy`, and returns that.
    pub(super) fn adopt_end(
        self,
        writer: &mut PoolWriter<'_, '_>,
        chunk: &Chunk,
        copy: u64,
    ) -> Result<Chunk, StoreError> {
        let is_head = self
            .end(writer, End::Head)
            .is_some_and(|head| head.at == chunk.at);
        self.set_end(writer, if is_head { End::Head } else { End::Tail }, copy)?;
        writer.free(chunk.at)?;
        Ok(Chunk::load(writer, copy))
    }

    /// The dictionaries that the chunks use; `None` if there are more than about `chunks_max` chunks.
    pub(in crate::store) fn dictionaries(
        self,
        reader: &Reader<'_>,
        chunks_max: usize,
    ) -> Option<DictionarySet> {
        let ends = [End::Head, End::Tail]
            .into_iter()
            .filter_map(|end| self.end(reader, end));
        let mut cursor = self.tree().first(reader);
        let mut entries = (ends.map(|chunk| chunk.entry(reader)))
            .chain(std::iter::from_fn(|| cursor.take(reader)));
        let used = (entries.by_ref().take(chunks_max))
            .filter_map(|entry| Chunks::dictionary(entry.a))
            .collect();
        entries.next().is_none().then_some(used)
    }
}
