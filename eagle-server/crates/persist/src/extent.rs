//! Which part of the replication stream a dataset has. Two extents can show that one dataset has all writes of another.

use eagle_base::propagation::label::{self, ID_BYTES};
use eagle_core::store::Keyspace;
use std::fmt;

/// The name of the note in a snapshot.
pub const NOTE: &str = "eagledb-extent";

/// Earlier IDs are forgotten.
const IDS_MAX: usize = 16;

/// The requests of a stream that change no data.
const IDLE: [&[u8]; 2] = [
    b"*1\r\n$4\r\nPING\r\n",
    b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n",
];

/// The search for the last write passes so many of them: the PINGs of eleven days.
const IDLE_MAX: usize = 100_000;

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Extent {
    /// No write begins at this offset or later.
    pub written: u64,
    /// The replication IDs of the stream, the oldest first, each with the offset up to which the dataset has it.
    pub ids: Vec<(String, u64)>,
}

impl Extent {
    /// The extent of the stream in the log ring up to `head`, with its present and its previous ID.
    pub(crate) fn of_ring(keyspace: &Keyspace, head: u64) -> Extent {
        let label = keyspace.ring_label();
        let mut extent = Extent {
            written: end_of_writes(keyspace, head),
            ids: Vec::new(),
        };
        if !label::is_incomplete(&label) {
            let (previous, rest) = label[ID_BYTES..].split_at(ID_BYTES);
            if let (Some(id), Some(next)) = (parse_id(previous), rest.first_chunk()) {
                extent.add(id, u64::from_le_bytes(*next).saturating_sub(1).min(head));
            }
            extent.add(&label::history(&label), head);
        }
        extent
    }

    /// Records that the dataset has the stream `id` up to `offset`.
    pub fn add(&mut self, id: &str, offset: u64) {
        match self.ids.iter_mut().rfind(|(known, _)| known == id) {
            Some((_, end)) => *end = offset.max(*end),
            None => self.ids.push((id.to_owned(), offset)),
        }
        if self.ids.len() > IDS_MAX {
            self.ids.remove(0);
        }
    }

    /// The IDs under which the stream has all writes of the dataset.
    pub fn complete_ids(&self) -> impl Iterator<Item = &str> {
        let complete = self.ids.iter().filter(|(_, end)| *end >= self.written);
        complete.map(|(id, _)| id.as_str())
    }

    /// Whether this dataset is shown to have all writes of `other`.
    pub fn contains(&self, other: &Extent) -> bool {
        let mut long_enough = self.ids.iter().filter(|(_, end)| *end >= other.written);
        long_enough.any(|(id, _)| other.complete_ids().any(|theirs| theirs == id))
    }

    pub fn parse(text: &str) -> Option<Extent> {
        let mut parts = text.split(',');
        let mut extent = Extent {
            written: parts.next()?.parse().ok()?,
            ids: Vec::new(),
        };
        for part in parts {
            let (id, end) = part.split_once(':')?;
            extent.add(parse_id(id.as_bytes())?, end.parse().ok()?);
        }
        Some(extent)
    }
}

impl fmt::Display for Extent {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.written)?;
        (self.ids.iter()).try_for_each(|(id, end)| write!(out, ",{id}:{end}"))
    }
}

pub(crate) fn parse_id(text: &[u8]) -> Option<&str> {
    let is_id = text.len() == ID_BYTES && text.iter().all(u8::is_ascii_hexdigit);
    str::from_utf8(text).ok().filter(|_| is_id)
}

/// `head` without the idle requests before it. If a write ends like one, the result still lies after the start of that write.
pub fn end_of_writes(keyspace: &Keyspace, head: u64) -> u64 {
    let start_of = |request: &[u8], end: u64| {
        let start = end.checked_sub(request.len() as u64)?;
        let found = &mut [0; IDLE[1].len()][..request.len()];
        keyspace.ring_reader(start, false)?.read(found).ok()?;
        found.eq_ignore_ascii_case(request).then_some(start)
    };
    let earlier = |end: &u64| IDLE.iter().find_map(|request| start_of(request, *end));
    let ends = std::iter::successors(Some(head), earlier);
    ends.take(IDLE_MAX).last().unwrap_or(head)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dataset_contains_another_only_under_a_shared_id() {
        let extent = |text: &str| {
            let text = text.replace('a', &"a".repeat(ID_BYTES));
            Extent::parse(&text.replace('b', &"b".repeat(ID_BYTES))).unwrap()
        };
        for (whole, part, is_contained) in [
            ("50,a:50", "50,a:64", true),
            ("50,a:50", "51,a:51", false),
            ("90,a:50,b:90", "40,a:40", true),
            ("90,a:50,b:90", "60,a:60", false),
            ("90,a:90", "50,a:50,b:64", true),
            ("90,a:90", "60,a:50,b:60", false),
            ("90,a:90", "0", false),
        ] {
            let found = extent(whole).contains(&extent(part));
            assert_eq!(found, is_contained, "{whole} and {part}");
        }
    }
}
