//! Guesses about requests that wait in a read buffer, by their first word alone. They are for prefetching, and for
//! keeping a slot locked from one request to the next. A wrong guess costs only time.

use crate::command::request::keys::FIRST_OF_SCRIPT;
use crate::command::request::spec::{Flags, Scope};
use crate::command::request::table::table;

/// Where the first key of a request stands, and the first field or member that it names. Right for most
/// commands, and cheaper than a look at the row.
#[inline]
pub fn named_at(name: &[u8]) -> (usize, Option<usize>) {
    let letter = |at: usize| name.get(at).map_or(0, |byte| byte | 0x20);
    match (letter(0), letter(1)) {
        // EVAL and FCALL with their kin, and nothing else.
        (b'e', b'v') | (b'f', b'c') => (FIRST_OF_SCRIPT, None),
        // Hashes.
        (b'h', _) => (1, Some(2)),
        // SADD, SREM, SISMEMBER, SMISMEMBER.
        (b's', b'a' | b'r' | b'i' | b'm') => (1, Some(2)),
        // ZADD and ZINCRBY name the score before the member.
        (b'z', b'a' | b'i') => (1, Some(3)),
        (b'z', _) => (1, Some(2)),
        _ => (1, None),
    }
}

/// Whether the command with this name only reads its keys, and locks none.
pub fn only_reads(name: &[u8]) -> bool {
    table().command(name).is_some_and(|entry| {
        entry.command.scope == Scope::LockFree
            && entry.has(Flags::READONLY)
            && entry.subcommands.is_empty()
    })
}

/// Whether the command with this name changes its keys.
pub fn changes_keys(name: &[u8]) -> bool {
    let entry = table().command(name);
    entry.is_some_and(|entry| entry.has(Flags::WRITE))
}
