//! Writes to large keys while a snapshot is in progress.
//!
//! A snapshot must have the old value before a key changes. Encoding a large value at once would block the slot and the
//! thread for all other clients. So the request hands over one piece and is put off, until the snapshot has the whole
//! value. The snapshot's own thread works on such keys first.

use super::batch::Batch;
use super::lock::Locked;
use crate::command::request::Request;
use crate::command::request::spec::Traits;
use crate::session::Session;

/// Hands pieces of the request's keys to the snapshots that lack them. Returns the locks if the request can run now.
#[cold]
#[inline(never)]
pub(in crate::command) fn hand_over<'b>(
    batch: &Batch<'b>,
    session: &mut Session,
    request: &Request<'_>,
    locked: Locked<'b>,
) -> Option<Locked<'b>> {
    if !request.is(Traits::MAY_WRITE) {
        return Some(locked);
    }
    let (locked, is_ready) = locked.look(batch, |view| {
        let commands = request.commands().iter();
        let writes = commands.filter(|command| command.is(Traits::MAY_WRITE));
        writes
            .flat_map(Request::keys)
            .all(|key| view.hand_over_piece(session.db, key.name))
    });
    if !is_ready {
        session.lock_wait.put_off();
    }
    is_ready.then_some(locked)
}
