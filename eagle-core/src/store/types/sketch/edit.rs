//! Changing an array that is in chunks.

use std::ops::Range;

use super::{Chunks, SketchEdit};
use crate::store::blocks::PoolWriter;
use crate::store::dash::{Words, WordsMut};
use crate::store::error::StoreError;
use crate::store::types::string::large::{CHUNK_BYTES, Large, chunks};

pub(super) fn fresh_chunk(
    writer: &mut PoolWriter<'_, '_>,
    content: &[u8],
) -> Result<u64, StoreError> {
    let chunk = writer.alloc(content.len())?;
    writer.fill(chunk, content);
    Ok(chunk)
}

/// Cuts `len` bytes at a position at the ends of chunks. Yields each chunk's number, the position in it, and the part of the bytes.
pub(super) fn parts(at: u64, len: usize) -> impl Iterator<Item = (u64, u64, Range<usize>)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        let (from, position) = (done, at + done as u64);
        let skip = position % CHUNK_BYTES;
        done = len.min(done + (CHUNK_BYTES - skip) as usize);
        (from < len).then_some((position / CHUNK_BYTES, skip, from..done))
    })
}

impl Chunks {
    /// A fresh array of zeros.
    pub(super) fn zeros(writer: &mut PoolWriter<'_, '_>, len: u64) -> Result<Chunks, StoreError> {
        let bytes = usize::try_from(8 * chunks(len)).map_err(|_| StoreError::OutOfSpace)?;
        let directory = writer.alloc(bytes)?;
        writer.fill_zero(directory, bytes);
        Ok(Chunks { len, directory })
    }

    /// Gives the array of this header another length.
    pub(super) fn resize(
        self,
        writer: &mut PoolWriter<'_, '_>,
        header: u64,
        len: u64,
    ) -> Result<Chunks, StoreError> {
        let reader = writer.reader();
        let mut words: Vec<u64> = (0..self.count())
            .map(|number| self.chunk(&reader, number))
            .collect();
        let last = self.count() - 1;
        let old = words[last as usize];
        if len > self.len && old != 0 && self.chunk_len(last) < CHUNK_BYTES {
            let mut content = reader.bytes(old, self.chunk_len(last) as usize).to_vec();
            content.resize(Chunks { len, ..self }.chunk_len(last) as usize, 0);
            words[last as usize] = fresh_chunk(writer, &content)?;
            writer.free(old)?;
        }
        for chunk in words
            .iter()
            .skip(chunks(len) as usize)
            .filter(|chunk| **chunk != 0)
        {
            writer.free(*chunk)?;
        }
        words.resize(chunks(len) as usize, 0);
        let directory = writer.alloc_words(&words)?;
        debug_assert!(header.is_multiple_of(16), "both words share a cache line");
        writer.store(header, len)?;
        writer.store(Large { header }.directory_at(), directory)?;
        writer.free(self.directory)?;
        Ok(Chunks { len, directory })
    }

    /// Writes the runs and the words of an edit.
    pub(super) fn write(
        self,
        writer: &mut PoolWriter<'_, '_>,
        edit: &SketchEdit<'_>,
    ) -> Result<(), StoreError> {
        for (at, bytes) in edit.runs {
            self.write_run(writer, *at, bytes)?;
        }
        for &(at, word) in edit.words {
            assert!(
                at < self.len && at.is_multiple_of(8),
                "a word lies outside the sketch"
            );
            match self.chunk(writer, at / CHUNK_BYTES) {
                0 => self.write_run(writer, at, &word.to_le_bytes())?,
                chunk => writer.store(chunk + at % CHUNK_BYTES, word)?,
            }
        }
        Ok(())
    }

    /// Overwrites up to half a chunk in place, under the undo log. More goes into a fresh chunk.
    pub(super) fn write_run(
        self,
        writer: &mut PoolWriter<'_, '_>,
        at: u64,
        bytes: &[u8],
    ) -> Result<(), StoreError> {
        assert!(
            at + bytes.len() as u64 <= self.len,
            "a run lies outside the sketch"
        );
        for (number, skip, part) in parts(at, bytes.len()) {
            let (part, word_at) = (&bytes[part], self.directory + 8 * number);
            let (old, len) = (writer.load(word_at), self.chunk_len(number) as usize);
            let mut content = match old {
                0 if part.iter().all(|byte| *byte == 0) => continue,
                0 => vec![0; len],
                _ if part.len() as u64 <= CHUNK_BYTES / 2 => {
                    writer.overwrite(old + skip, part)?;
                    continue;
                }
                _ => writer.reader().bytes(old, len).to_vec(),
            };
            content[skip as usize..][..part.len()].copy_from_slice(part);
            let fresh = fresh_chunk(writer, &content)?;
            writer.store(word_at, fresh)?;
            if old != 0 {
                writer.free(old)?;
            }
        }
        Ok(())
    }
}
