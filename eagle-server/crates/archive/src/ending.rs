//! The last bytes of a track. They prove that a node continues the track, if the node has forgotten the track's replication ID.
//!
//! A node remembers only three replication IDs, and takes a new one at each start. Its backlog survives restarts. Each mark in the stream
//! contains the time at which it was written, so no other stream has the same marks and writes at the same offsets.

use crate::catalogue::Track;
use crate::log::Log;
use eagle_cluster::marks::Mark;
use std::io;

/// An ending has at least this many bytes, if the track is that long. It is extended until it contains a mark.
const BYTES_MIN: usize = 4 << 10;
const BYTES_MAX: usize = 2 << 20;
const SEGMENTS_MAX: u64 = 64;

/// Whether bytes of a stream have the mark of an instant.
fn has_mark(bytes: &[u8]) -> bool {
    let mut lines = bytes.split(|byte| matches!(byte, b'\r' | b'\n'));
    lines.any(|line| matches!(Mark::parse(line), Some(Mark::Time(_))))
}

impl Log {
    /// The last stored bytes of a track; `None` if they have no mark, and so prove nothing.
    pub fn ending(&mut self, track: &Track) -> io::Result<Option<Vec<u8>>> {
        let rewound = track.rewinds.last().map_or(0, |rewind| rewind.segment);
        let first = track.first_segment.max(rewound);
        // The last segment of this track may be far back, because other tracks may have kept growing.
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
