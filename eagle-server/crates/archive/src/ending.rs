//! Reads the *ending* of a track, which is the last bytes of a shard's archived replication stream. If a node has forgotten the track's
//! replication ID, the same bytes in its backlog prove that it continues this stream.
//!
//! A node remembers only three replication IDs, and takes a new one at each start, but its backlog survives restarts. Equal bytes are a
//! safe proof because the stream contains time marks (timestamps that the primary inserts). No other stream has the same time marks and
//! writes at the same offsets.

use crate::catalogue::Track;
use crate::log::Log;
use eagle_cluster::marks::Mark;
use std::io;

/// The minimum number of bytes that are read from the end of a shard's archived stream, if it is that long. More bytes are read until they
/// contain a time mark (a timestamp that the primary has inserted).
const BYTES_MIN: usize = 4 << 10;
const BYTES_MAX: usize = 2 << 20;
const SEGMENTS_MAX: u64 = 64;

/// Returns true if these bytes of a replication stream contain a time mark, which is a timestamp that the primary has inserted.
fn has_mark(bytes: &[u8]) -> bool {
    let mut lines = bytes.split(|byte| matches!(byte, b'\r' | b'\n'));
    lines.any(|line| matches!(Mark::parse(line), Some(Mark::Time(_))))
}

impl Log {
    /// Returns the last archived bytes of a shard's replication stream. Returns `None` if they contain no timestamp of the primary (*time
    /// mark*), because such bytes cannot identify the stream.
    pub fn ending(&mut self, track: &Track) -> io::Result<Option<Vec<u8>>> {
        let rewound = track.rewinds.last().map_or(0, |rewind| rewind.segment);
        let first = track.first_segment.max(rewound);
        // Use a binary search to find the last segment of the archive that has bytes of this shard's stream (*track*). That segment may be
        // far from the end of the archive, because the streams of other shards may have kept growing.
        let (mut last, mut too_early) = (self.state.head, first);
        while too_early < last {
            let middle = too_early.midpoint(last);
            match self.ends_after(middle)?.get(&track.id) {
                Some(end) if end.offset >= track.end.offset => last = middle,
                _ => too_early = middle + 1,
            }
        }
        let mut ending = Vec::new();
        for number in (first.max(last.saturating_sub(SEGMENTS_MAX))..=last).rev() {
            if ending.len() >= BYTES_MAX || ending.len() >= BYTES_MIN && has_mark(&ending) {
                break;
            }
            let segment = self.segment(number)?;
            let Some((offset, mut part)) = segment.part(track.id) else {
                continue;
            };
            if offset + (part.len() + ending.len()) as u64 != track.end.offset {
                break;
            }
            part.start = part.end - part.len().min(BYTES_MAX - ending.len());
            let mut bytes = Vec::new();
            while !part.is_empty() {
                let piece = self.piece(&segment, &part)?;
                part.start += piece.len();
                bytes.extend_from_slice(piece);
            }
            ending.splice(..0, bytes);
        }
        Ok(has_mark(&ending).then_some(ending))
    }
}
