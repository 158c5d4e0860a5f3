//! Requests of a primary or an append-only file that reply an error here.
//!
//! A server propagates only writes that have succeeded. So if a write fails here, the data have diverged from that
//! server's.

use crate::command::request::table::{Lookup, table};
use crate::repl::tells_of_slots;
use eagle_core::resp::{Reply, ReplyLimits};

/// Commands that a primary sends and that change no data.
const WITHOUT_DATA: [&str; 5] = ["multi", "ping", "replconf", "publish", "spublish"];

/// The first error in the reply to a request, as a line of the protocol. The reply to EXEC is searched too.
pub(super) fn error_in(argv: &[&[u8]], reply: &[u8]) -> Option<Vec<u8>> {
    if reply.starts_with(b"-") {
        return Some(reply.to_vec());
    }
    if !argv[0].eq_ignore_ascii_case(b"exec") || memchr::memmem::find(reply, b"\n-").is_none() {
        return None;
    }
    let Ok(Some((Reply::Array(replies), _))) = Reply::parse(reply, &ReplyLimits::default()) else {
        return None;
    };
    replies.iter().find_map(|reply| match reply {
        Reply::Error(text) => Some([b"-", &text[..]].concat()),
        _ => None,
    })
}

/// Whether skipping this request loses data.
pub(super) fn loses_data(argv: &[&[u8]]) -> bool {
    let is = |name: &&str| argv[0].eq_ignore_ascii_case(name.as_bytes());
    // An unknown command without arguments names no data. Redis's own tests send one, and expect the link to last.
    let is_bare = argv.len() == 1 && matches!(table().lookup_written(argv), Lookup::Unknown);
    !(is_bare || WITHOUT_DATA.iter().any(is) || tells_of_slots(argv))
}

/// Names a request for reports, without any of its keys or values.
pub(super) fn name_of(argv: &[&[u8]]) -> String {
    match table().lookup_written(argv) {
        Lookup::Found(entry) if entry.full_name == "exec" => "a transaction".to_owned(),
        Lookup::Found(entry) => format!("the command '{}'", entry.full_name),
        _ => "an unknown command".to_owned(),
    }
}
