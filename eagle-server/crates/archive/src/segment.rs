//! A segment of the log: the bytes that each track has gained since the previous segment.
//!
//! Its content is the length of a header, the header as JSON, and the bytes of the parts. A segment has the catalogue if that has
//! changed, and else names the segment that has it. So the last segment and at most one other tell the whole state of the archive.

use crate::catalogue::{Catalogue, End};
use crate::damaged;
use crate::losses::Losses;
use crate::sealed::{Frames, wrong_lengths};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::ops::Range;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Header {
    /// A random name that all segments of an archive share.
    pub archive: String,
    pub number: u64,
    /// A random number of the archiver's process.
    #[serde(default)]
    pub writer: u64,
    /// The next segment is due within so long.
    #[serde(default)]
    pub next_ms: u64,
    /// The number of the last segment that has a catalogue.
    pub catalogue_in: u64,
    pub catalogue: Option<Catalogue>,
    /// The tracks that have grown since that catalogue.
    pub ends: BTreeMap<u32, End>,
    pub parts: Vec<Part>,
}

/// Whole transactions of one track.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Part {
    pub track: u32,
    pub offset: u64,
    pub bytes: usize,
}

#[derive(Debug)]
pub struct Segment {
    pub header: Header,
    /// The bytes of the parts, one after the other.
    pub bytes: Vec<u8>,
}

impl Segment {
    pub(crate) fn write(&self, out: &mut impl Write) -> io::Result<()> {
        let header = serde_json::to_vec(&self.header)?;
        out.write_all(&(header.len() as u64).to_le_bytes())?;
        out.write_all(&header)?;
        out.write_all(&self.bytes)
    }
}

/// A segment that was read and checked. Its parts stay compressed until a cursor reaches them.
pub(crate) struct Fetched {
    pub header: Header,
    pub frames: Frames,
    /// The position of the first part in the content.
    parts_start: usize,
}

impl Fetched {
    pub fn parse(frames: Frames) -> io::Result<Fetched> {
        let mut content = Vec::new();
        let (header, parts_start) = loop {
            content.extend(frames.around(content.len())?.1);
            if let Some((len, rest)) = content.split_first_chunk()
                && let Some(json) = rest.get(..u64::from_le_bytes(*len) as usize)
            {
                let header: Header = serde_json::from_slice(json).map_err(damaged)?;
                break (header, len.len() + json.len());
            }
        };
        let mut lengths = header.parts.iter().map(|part| part.bytes);
        let overflows = |part: &Part| part.offset.checked_add(part.bytes as u64).is_none();
        if lengths.try_fold(parts_start, usize::checked_add) != Some(frames.content_bytes())
            || header.parts.iter().any(overflows)
        {
            return Err(wrong_lengths());
        }
        Ok(Fetched {
            header,
            frames,
            parts_start,
        })
    }

    /// The offset of a track's part, and its range of the content.
    pub fn part(&self, track: u32) -> Option<(u64, Range<usize>)> {
        let mut start = self.parts_start;
        for part in &self.header.parts {
            if part.track == track {
                return Some((part.offset, start..start + part.bytes));
            }
            start += part.bytes;
        }
        None
    }
}

/// An archive as of one segment.
#[derive(Clone, Debug, Default)]
pub struct State {
    pub archive: String,
    /// The number of that segment.
    pub head: u64,
    /// As in its header.
    pub writer: u64,
    pub next_ms: u64,
    pub catalogue_in: u64,
    pub catalogue: Catalogue,
    /// If later segments exist but cannot be used: the number of the last, and the cause.
    pub unreadable: Option<(u64, String)>,
    pub losses: Losses,
}

impl State {
    /// Moves on to a later segment. The catalogue that the segment names must have been seen.
    pub fn advance(&mut self, header: &Header) {
        self.archive.clone_from(&header.archive);
        self.head = header.number;
        self.writer = header.writer;
        self.next_ms = header.next_ms;
        self.catalogue_in = header.catalogue_in;
        if let Some(catalogue) = &header.catalogue {
            self.catalogue.clone_from(catalogue);
            self.losses.lay_over(&mut self.catalogue);
        }
        for track in self.catalogue.tracks_mut() {
            track.end = *header.ends.get(&track.id).unwrap_or(&track.end);
        }
    }
}
