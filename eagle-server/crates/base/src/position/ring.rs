//! Computes the node's `Position` (its replication IDs and offsets) from the replication backlog.

use super::{Position, parse_id};
use crate::propagation::label::{self, ID_BYTES};
use eagle_core::store::Keyspace;

/// The commands in a replication stream that change no data. Each is given by the beginning of its request.
const IDLE: [&[u8]; 4] = [
    b"*1\r\n$4\r\nPING\r\n",
    b"*2\r\n$6\r\nSELECT\r\n",
    b"*3\r\n$7\r\nPUBLISH\r\n",
    b"*3\r\n$8\r\nSPUBLISH\r\n",
];

/// This request changes no data either. Its last argument looks like the beginning of another request.
const GETACK: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";

/// The search for the last write reads so many of the last bytes, until it has found one. The most equal two weeks of PINGs, or six hours
/// of the messages of three Sentinels.
const SEARCHED_BYTES: [u64; 3] = [4 << 10, 64 << 10, 2 << 20];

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
    let (floor, mut written) = (keyspace.ring_state().floor, head);
    for searched in SEARCHED_BYTES {
        let start = head.saturating_sub(searched).max(floor).min(head);
        let mut bytes = vec![0; (head - start) as usize];
        let read = keyspace
            .ring_reader(start, false)
            .map(|mut reader| reader.read(&mut bytes));
        if read != Some(Ok(bytes.len())) {
            break;
        }
        let rest = std::iter::successors(Some(&bytes[..]), |rest| without_idle_end(rest))
            .last()
            .unwrap_or_default();
        written = start + rest.len() as u64;
        if start == floor || last_start(rest) > 0 {
            break;
        }
    }
    written
}

/// Where the last request seems to begin. A request that really begins later would show there, so no whole write follows this place.
fn last_start(stream: &[u8]) -> usize {
    memchr::memmem::rfind(stream, b"\r\n*").map_or(0, |at| at + 2)
}

/// The stream without its last request, if that changes no data.
fn without_idle_end(stream: &[u8]) -> Option<&[u8]> {
    let is_getack = |start: &usize| stream[*start..].eq_ignore_ascii_case(GETACK);
    if let Some(start) = stream.len().checked_sub(GETACK.len()).filter(is_getack) {
        return Some(&stream[..start]);
    }
    let (rest, last) = stream.split_at(last_start(stream));
    let begins_with = |head: &&[u8]| {
        last.get(..head.len())
            .is_some_and(|it| it.eq_ignore_ascii_case(head))
    };
    IDLE.iter().any(begins_with).then_some(rest)
}

#[test]
fn only_a_change_of_the_data_is_a_write() {
    let request = |words: &[&[u8]]| {
        let mut bytes = Vec::new();
        crate::propagation::request(&mut bytes, words);
        bytes
    };
    let hello = request(&[
        b"publish",
        b"__sentinel__:hello",
        b"10.0.0.1,26379,mymaster",
    ]);
    let idle = [
        request(&[b"SELECT", b"0"]),
        hello.clone(),
        GETACK.to_vec(),
        request(&[b"PING"]),
        hello.clone(),
    ]
    .concat();
    let written = |stream: &[u8]| {
        std::iter::successors(Some(stream), |rest| without_idle_end(rest))
            .last()
            .unwrap()
            .len()
    };
    assert_eq!(written(&idle), 0);
    let set = request(&[b"SET", b"k", b"v"]);
    assert_eq!(
        written(&[&idle[..], &set, &idle].concat()),
        idle.len() + set.len()
    );
    // A value or a message that looks like a request hides no write.
    for bait in [
        request(&[b"PUBLISH", b"c", b"*3\r\n$7\r\nPUBLISH\r\n$1\r\nc\r\n$27"]),
        Vec::new(),
    ] {
        for write in [
            set.clone(),
            request(&[b"SET", b"k", &hello[..hello.len() - 2]]),
        ] {
            assert!(written(&[&bait[..], &write, &idle].concat()) > bait.len());
        }
    }
}
