//! Computes the node's `Position` (its replication IDs and offsets) from the replication backlog.

use super::{Position, parse_id};
use crate::propagation::label::{self, ID_BYTES};
use eagle_core::store::Keyspace;

/// The requests in a replication stream that change no data.
const IDLE: [&[u8]; 2] = [
    b"*1\r\n$4\r\nPING\r\n",
    b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n",
];

/// The search for the last write skips at most this many requests that change no data. That equals eleven days of PINGs.
const IDLE_MAX: usize = 100_000;

impl Position {
    /// Returns the position of the replication backlog at the offset `head`. The position lists the previous and the current replication
    /// ID.
    pub fn of_backlog(keyspace: &Keyspace, head: u64) -> Position {
        let label = keyspace.ring_label();
        let mut position = Position {
            written: end_of_writes(keyspace, head),
            terms: Vec::new(),
        };
        if !label::is_incomplete(&label) {
            let (previous, rest) = label[ID_BYTES..].split_at(ID_BYTES);
            if let (Some(id), Some(next)) = (parse_id(previous), rest.first_chunk()) {
                position.add(id, u64::from_le_bytes(*next).saturating_sub(1).min(head));
            }
            position.add(&label::history(&label), head);
        }
        position
    }
}

/// Returns the offset at which the last write before `head` ends. It goes backwards through the backlog, and skips the requests that change
/// no data, such as PING.
///
/// The last bytes of a write may look like such a request, and be skipped too. The result is then too low, but still after the start of
/// that write.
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
