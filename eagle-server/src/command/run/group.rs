//! Group commit: short writes of a [series](super::series) share one transaction, and so one turn at the log ring's lock.
//!
//! Their slots stay locked until the commit, and no reply leaves before it. So clients cannot tell a group from writes that
//! ran one after the other, and the stream has the same bytes. A write that fails is undone, and then runs alone.
//!
//! Only the last write of a group may have events, or changes that other clients must be told of.

use crate::command::request::context::Context;
use crate::command::request::spec::{Categories, Flags, KeyFlags, Traits};
use crate::command::request::table::Entry;
use eagle_core::resp::Mark;

/// The most bytes of a group's requests. A group that has allocated as much takes no further write either.
const BYTES_MAX: usize = 16 << 10;

/// Whether a command only removes its keys, as DEL does. That is quick: large values are freed later.
#[inline]
pub(super) fn is_removal(entry: &Entry) -> bool {
    entry.command.family.has(Categories::KEYSPACE)
        && matches!(entry.command.keys, [keys] if keys.flags.has(KeyFlags::RM))
}

/// Whether a command is a write for which the slots of other writes may stay locked.
#[inline]
pub(super) fn is_short_write(entry: &Entry) -> bool {
    let is_string = entry.command.family.has(Categories::STRING);
    entry.has(Flags::WRITE)
        && !entry.is(Traits::BUDGETED)
        && (entry.has(Flags::FAST) || is_string || is_removal(entry))
}

/// Whether a request for `entry` may share the commit of the last request, whose reply starts at `reply_at`. The group's
/// requests would then have `bytes`.
#[inline]
pub(super) fn admits(cx: &Context<'_>, entry: &Entry, bytes: usize, reply_at: Mark) -> bool {
    // Without the ring, a write by itself has the cheaper commit: one store, for which no reader waits.
    let is_logged = match cx.origin().is_client() {
        true => cx.stream.is_wanted(),
        // A replica deals with a failed write before it runs another.
        false => !cx.out.since(reply_at).starts_with(b"-"),
    };
    is_logged
        && is_short_write(cx.entry)
        && is_short_write(entry)
        && bytes.max(cx.view.uncommitted_bytes() as usize) <= BYTES_MAX
        && cx.events.is_empty()
        && cx.ready.is_empty()
        && !cx.node.peers.slots_in_transfer.any()
}
