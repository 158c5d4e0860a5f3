//! The bytes of a segment while it is written.
//!
//! A large segment is written to an anonymous map, which goes back to the system as soon as the pool has a copy. The heap
//! would keep that memory for the thread that has used it.

use bytes::Bytes;
use memmap2::MmapMut;

const MAPPED_BYTES_MIN: usize = 1 << 20;

pub struct Output {
    /// Without a map, all bytes. With one, the piece that is being appended.
    heap: Vec<u8>,
    /// With the number of bytes in it.
    map: Option<(MmapMut, usize)>,
}

impl Output {
    /// Pages of a map that are never written cost nothing, so `capacity` may be generous.
    pub fn with_capacity(capacity: usize) -> Output {
        if capacity >= MAPPED_BYTES_MIN
            && let Ok(map) = MmapMut::map_anon(2 * capacity)
        {
            return Output {
                heap: Vec::new(),
                map: Some((map, 0)),
            };
        }
        Output {
            heap: Vec::with_capacity(capacity),
            map: None,
        }
    }

    #[inline]
    pub fn extend_from_slice(&mut self, bytes: &[u8]) {
        let Some((map, len)) = &mut self.map else {
            return self.heap.extend_from_slice(bytes);
        };
        if let Some(room) = map[*len..].get_mut(..bytes.len()) {
            room.copy_from_slice(bytes);
            *len += bytes.len();
        } else {
            self.heap = [&map[..*len], bytes].concat();
            self.map = None;
        }
    }

    /// Appends the bytes that `write` appends to a vector.
    #[inline]
    pub fn append(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        write(&mut self.heap);
        if self.map.is_some() {
            let mut piece = std::mem::take(&mut self.heap);
            self.extend_from_slice(&piece);
            if self.map.is_some() {
                piece.clear();
                self.heap = piece;
            }
        }
    }

    pub fn extend(&mut self, bytes: impl Iterator<Item = u8>) {
        self.append(|out| out.extend(bytes));
    }

    pub fn finish(self) -> Bytes {
        match self.map {
            Some((map, len)) => Bytes::from_owner(map).slice(..len),
            None => self.heap.into_boxed_slice().into(),
        }
    }
}

impl std::ops::Deref for Output {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.map
            .as_ref()
            .map_or(&self.heap, |(map, len)| &map[..*len])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_bytes_are_kept_within_and_beyond_the_capacity() {
        for (capacity, count) in [(0, 3), (MAPPED_BYTES_MIN, 3), (MAPPED_BYTES_MIN, 30)] {
            let pieces = Vec::from_iter((0..count).map(|byte| vec![byte; 100_000]));
            let mut out = Output::with_capacity(capacity);
            for piece in &pieces {
                out.append(|out| out.extend_from_slice(piece));
            }
            assert!(out.finish() == pieces.concat());
        }
    }
}
