//! Checks whether a server can take a backup, without changing the server's data.
//!
//! [`Feed`](super::feed::Feed) rehearses the keys themselves.

use super::feed::Target;
use super::stored::Stored;
use crate::outcome::{Failure, counted, fail, warn};
use crate::peer::Peer;
use crate::release::Release;
use eagle_cluster::SlotSet;
use eagle_core::text::human_bytes::human_bytes;

/// Fails if the server lacks a database or a type of the backup, or would reject the backup's longest value.
pub fn check_values(peer: &mut Peer<'_>, stored: &Stored) -> Result<(), Failure> {
    check_databases(peer, stored)?;
    let info = peer.info()?;
    for contents in stored.contents() {
        contents.check_held_by(&peer.address, &info)?;
    }
    check_lengths(peer, stored)
}

fn check_databases(peer: &mut Peer<'_>, stored: &Stored) -> Result<(), Failure> {
    let last_db = stored
        .contents()
        .map(|contents| contents.last_db)
        .max()
        .unwrap_or(0);
    if !peer.has_database(last_db)? {
        let directive = match peer.info()?.is_cluster() {
            true => "cluster-databases",
            false => "databases",
        };
        return fail(format!(
            "the backup has keys in database {last_db}, which {} does not have; start it with `{directive} {}`",
            peer.address,
            last_db.saturating_add(1)
        ));
    }
    Ok(())
}

fn check_lengths(peer: &mut Peer<'_>, stored: &Stored) -> Result<(), Failure> {
    let longest = stored
        .contents()
        .map(|contents| contents.value_bytes_max)
        .max()
        .unwrap_or(0);
    for limit in ["proto-max-bulk-len", "client-query-buffer-limit"] {
        /// The size of a RESTORE request without its payload, for a key of usual length.
        const REQUEST_BYTES: u64 = 1024;
        if peer
            .number_setting(limit)?
            .is_some_and(|bytes| bytes < longest + REQUEST_BYTES)
        {
            return fail(format!(
                "the backup has a value of {}, more than {limit} of {} allows; raise that limit",
                human_bytes(longest),
                peer.address
            ));
        }
    }
    Ok(())
}

/// About how many bytes the backup's keys of these slots take in this server.
fn needed_bytes(peer: &mut Peer<'_>, slots: &SlotSet, stored: &Stored) -> Result<u64, Failure> {
    let (release, compresses) = (Release::of(&peer.info()?), peer.compresses()?);
    Ok(stored
        .contents()
        .map(|contents| contents.memory_of(slots, release, compresses))
        .sum())
}

/// Fails unless a standby's primary can hold its part of the data instead of its own. `maxmemory` does not apply there.
pub fn check_standby(peer: &mut Peer<'_>, slots: &SlotSet, stored: &Stored) -> Result<(), Failure> {
    // A follower's user may lack the right to SELECT.
    if peer.try_call(&["SELECT", "0"])?.is_ok() {
        check_databases(peer, stored)?;
    }
    check_lengths(peer, stored)?;
    let (needed, pool) = (needed_bytes(peer, slots, stored)?, peer.section("pool")?);
    let room = pool.number("pool_free_bytes") + pool.number("pool_used_bytes");
    if room < needed {
        return fail(format!(
            "the keys for {} need about {}, and its pool has {}; raise pool-size",
            peer.address,
            human_bytes(needed),
            human_bytes(room)
        ));
    }
    Ok(())
}

/// Warns of the compaction rules that will not work in a cluster, outside a namespace.
pub fn warn_of_lost_rules(stored: &Stored) {
    let lost = || {
        stored
            .contents()
            .map(|contents| &contents.linked_across_slots)
    };
    if let Some(keys) = lost().find(|keys| keys.count > 0) {
        warn(&format!(
            "compaction rules of {}, such as {}, WILL NOT WORK: in a cluster, both keys of a rule need the same hash tag, or a \
             namespace. The samples are restored.",
            counted(lost().map(|keys| keys.count).sum(), "key"),
            keys.first
        ));
    }
}

/// Says why the target's part of the backup will probably not fit into its memory or its pool; `None` if it will.
/// `is_emptied`: the target's own keys are deleted first.
pub fn lack_of_room(
    target: &mut Target<'_>,
    stored: &Stored,
    is_emptied: bool,
) -> Result<Option<String>, Failure> {
    /// The buffers of clients, of the cluster bus and the like.
    const BUFFER_BYTES: u64 = 512 << 10;
    let peer = &mut target.peer;
    let (info, pool) = (peer.info()?, peer.section("pool")?);
    let needed = needed_bytes(peer, &target.slots, stored)?;
    let longest = stored
        .contents()
        .map(|contents| contents.value_bytes_max)
        .max()
        .unwrap_or(0);
    let mut rooms = Vec::new();
    if let limit @ 1.. = info.number("maxmemory") {
        // A value is in the query buffer while it is restored, and a backlog for replicas fills up.
        let backlog = info.number("repl_backlog_active") * info.number("repl_backlog_size");
        let own = info.number(if is_emptied {
            "used_memory_startup"
        } else {
            "used_memory"
        });
        let taken = own + backlog + longest + BUFFER_BYTES;
        rooms.push(("maxmemory", limit.saturating_sub(taken)));
    }
    if !pool.text("pool_free_bytes").is_empty() {
        let freed = if is_emptied {
            pool.number("pool_used_bytes")
        } else {
            0
        };
        rooms.push(("the pool", pool.number("pool_free_bytes") + freed));
    }
    let lacking = rooms.into_iter().find(|(_, room)| *room < needed);
    Ok(lacking.map(|(limit, room)| {
        let beside = match limit == "maxmemory" && longest > BUFFER_BYTES {
            true => format!(
                " beside the longest value, which takes {} more while it arrives",
                human_bytes(longest)
            ),
            false => String::new(),
        };
        format!(
            "the keys for {} need about {}, and {limit} there leaves {}{beside}",
            peer.address,
            human_bytes(needed),
            human_bytes(room)
        )
    }))
}

/// Fails unless the server has this command and lets the user run it now. The last word of `words` must be an invalid
/// argument: servers check permissions before arguments, so an error about that argument proves the permission.
pub fn check_allowed(peer: &mut Peer<'_>, name: &str, words: &[&str]) -> Result<(), Failure> {
    match peer.try_call(words)? {
        Err(refusal) if !refusal.starts_with("ERR") || refusal.contains("unknown command") => {
            fail(format!("{} refuses {name}: {refusal}", peer.address))
        }
        _ => Ok(()),
    }
}

/// The name that a rehearsed library calls at its end.
pub const REHEARSAL_END: &str = "eagledb_restore_rehearsal";

/// A library's code, and then a call of a name that does not exist. So loading fails at the very end and changes nothing, and the error
/// shows how far it got.
pub fn rehearsal_of(code: &[u8]) -> Vec<u8> {
    let (head, body) = code.split_at(memchr::memchr(b'\n', code).map_or(code.len(), |at| at + 1));
    [
        head,
        b"(function(...) ",
        body,
        b"\nend)() ",
        REHEARSAL_END.as_bytes(),
        b"()",
    ]
    .concat()
}

/// Fails unless the server can load this function library.
pub fn check_library(peer: &mut Peer<'_>, name: &str, code: &[u8]) -> Result<(), Failure> {
    match peer.try_call(&[&b"FUNCTION"[..], b"LOAD", b"REPLACE", &rehearsal_of(code)])? {
        // A server that is out of memory rejects the command before it reads the code. Memory is checked separately.
        Err(refusal) if !refusal.contains(REHEARSAL_END) && !refusal.starts_with("OOM") => {
            fail(format!(
                "{} refuses the functions of {name}: {refusal}",
                peer.address
            ))
        }
        _ => Ok(()),
    }
}
