//! While the pool is [paged](crate::node::paging), a request whose data are on the disk is paused until they are in memory.
//! No part of it has run by then, and it passes the gates again. So this changes when a request runs, never what it
//! does. The request is refused if the disk cannot read its data.

use super::ahead::{changes_keys, named_at};
use crate::command::request::Request;
use crate::command::request::context::{Flow, Hold};
use crate::command::request::errors::CommandError;
use crate::command::request::spec::{Flags, KeyFlags, Traits};
use crate::command::run::batch::Batch;
use crate::command::service::pool_file;
use crate::session::{Origin, Session};
use eagle_core::resp::{Ahead, Limits};
use eagle_core::store::{Lacking, Need};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// How often one request is paused: once for each link of the longest pointer chain. After that its thread blocks on
/// the disk, as its pages may not all fit into memory.
const ROUNDS_MAX: u8 = 8;

/// A thread that reads more pages than this for a request does not follow them to further pages. They may not all fit
/// into memory.
const FOLLOWED_PAGES_MAX: u64 = 256;

/// How many requests of a primary's stream have their pages read together.
pub(in crate::command) const STREAM_AHEAD: usize = 128;

/// The client is woken when its pages have been read, normally long before this timeout.
const WAIT_FOR_PAGES: Flow = Flow::again_after(1000);

const WAIT_FOR_MEMORY: Flow = Flow::again_after(1);

const WAIT_FOR_ROOM: Flow = Flow::Paused(Hold {
    wait_ms: 100,
    ends_with_client: true,
});

const OUT_OF_MEMORY: CommandError = CommandError::new(
    "MISCONF The data are on the disk, and no memory can be freed for them while the disk fails to write",
);

/// Returns a pause if the request has to wait for the disk, and an error if its data cannot be read.
#[inline(never)]
pub(super) fn wait(
    batch: &Batch<'_>,
    session: &Session,
    request: &Request<'_>,
) -> Result<Option<Flow>, CommandError> {
    let (node, rounds) = (&batch.thread.node, &session.disk_rounds);
    if session.in_multi() && !request.is(Traits::RUNS_QUEUE) {
        return Ok(None);
    }
    // No other client may run between the requests of a section.
    let may_wait = batch.section.is_none() && rounds.get() < ROUNDS_MAX;
    if may_wait && session.info.waits_for_disk() {
        // The pending read may be for an earlier request, which did not wait for it. Count a round anyway: after the
        // read, the connection resumes only a request with a round counted.
        rounds.set(rounds.get().max(1));
        batch.awaits_disk.set(true);
        return Ok(Some(WAIT_FOR_PAGES));
    }
    let mut lacking = lacking(batch, session.db, request, true);
    if !lacking.is_empty()
        && node.storage.paging.is_out_of_memory.load(Relaxed)
        && node.keyspace.sync_error().is_some()
    {
        rounds.set(0);
        return match self::lacking(batch, session.db, request, false).is_empty() {
            true => Ok(None),
            false => Err(OUT_OF_MEMORY),
        };
    }
    // The failed read may have been for a later request, so this one reads its own pages itself.
    let has_failed = !lacking.is_empty() && session.info.has_read_failed.swap(false, Relaxed);
    if has_failed {
        lacking = self::lacking(batch, session.db, request, false);
    } else if may_wait && !lacking.is_empty() {
        rounds.set(rounds.get() + 1);
        node.storage.paging.ask(lacking, &session.info);
        batch.awaits_disk.set(true);
        return Ok(Some(WAIT_FOR_PAGES));
    } else if may_wait
        && request.is(Traits::MAY_WRITE)
        && node.storage.paging.is_behind.load(Relaxed)
    {
        return Ok(Some(WAIT_FOR_MEMORY));
    }
    rounds.set(0);
    if !lacking.is_empty() {
        read_now(batch, session.db, request, lacking, has_failed)?;
    }
    Ok(None)
}

/// Reads pages on this thread, and then the pages that they point to. Fails if a page of the request itself cannot be
/// read. Unless `is_own`, `lacking` may also have pages of later requests.
#[cold]
fn read_now(
    batch: &Batch<'_>,
    db: u8,
    request: &Request<'_>,
    mut lacking: Lacking,
    mut is_own: bool,
) -> Result<(), CommandError> {
    let Some(pager) = batch.thread.node.keyspace.pager() else {
        return Ok(());
    };
    for _ in 0..ROUNDS_MAX {
        match pager.try_fetch(&lacking) {
            Err(error) if is_own => return Err(pool_file::unreadable(&error)),
            Ok(()) if lacking.is_empty() || lacking.pages() > FOLLOWED_PAGES_MAX => break,
            _ => (lacking, is_own) = (self::lacking(batch, db, request, false), true),
        }
    }
    Ok(())
}

/// Returns a pause for a write of this server's primary while the disk is full. Such a write cannot be refused.
#[cold]
pub(super) fn wait_for_room(
    batch: &Batch<'_>,
    session: &Session,
    request: &Request<'_>,
) -> Option<Flow> {
    let is_queued = session.in_multi() && !request.is(Traits::RUNS_QUEUE);
    let writes = request.has(Flags::WRITE) || request.has(Flags::MAY_REPLICATE);
    let lacks_room = batch.thread.node.keyspace.disk().lacks_room();
    (writes && lacks_room && !is_queued && session.origin != Origin::File).then_some(WAIT_FOR_ROOM)
}

/// The pages that this request must read from disk. With `looks_ahead`, after a miss or at the start of a pipeline run,
/// also those of the client's next requests.
fn lacking(batch: &Batch<'_>, db: u8, request: &Request<'_>, looks_ahead: bool) -> Lacking {
    let (keyspace, guard) = (&batch.thread.node.keyspace, batch.guard);
    let (mut lacking, mut need) = (Lacking::default(), Need::default());
    for command in request.commands() {
        let mut specs = command.entry.command.keys.iter();
        let member = named_at(command.argv[0]).1;
        need = Need {
            reads: specs.any(|spec| spec.flags.has(KeyFlags::ACCESS)),
            changes: command.is(Traits::MAY_WRITE),
            member: member.and_then(|position| command.argv.get(position).copied()),
        };
        match command.only_key() {
            Some(key) => keyspace.find_lacking(guard, db, key, &need, &mut lacking),
            None => command.keys().for_each(|key| {
                keyspace.find_lacking(guard, db, &keyspace.know(key.name), &need, &mut lacking);
            }),
        }
    }
    if !looks_ahead {
        return lacking;
    }
    let begins_run = batch.section.is_none()
        && (request.only_slot().zip(request.argv.last()))
            .is_some_and(|(slot, end)| batch.known.goes_on(slot, end));
    if begins_run || !lacking.is_empty() {
        // Assume that the next requests are of the same kind.
        need.member = None;
        keyspace.find_lacking_ahead(guard, db, &batch.known, &need, &mut lacking);
    }
    lacking
}

/// Reads the missing pages of the requests at the start of `input`, all at once. For a primary's stream, which has its
/// own thread and may block.
pub(in crate::command) fn read_for_stream(batch: &Batch<'_>, db: u8, input: &[u8]) {
    let (keyspace, paging) = (
        &batch.thread.node.keyspace,
        &batch.thread.node.storage.paging,
    );
    if paging.is_behind.load(Relaxed) {
        std::thread::sleep(Duration::from_millis(1));
    }
    let mut ahead = Ahead::default();
    ahead.find(input, STREAM_AHEAD, &Limits::REPLICATION);
    for _ in 0..ROUNDS_MAX {
        let mut lacking = Lacking::default();
        let named = ahead.named(input, named_at);
        for (_, key, member) in named.filter(|(name, ..)| changes_keys(name)) {
            let need = Need {
                reads: false,
                changes: true,
                member,
            };
            keyspace.find_lacking(batch.guard, db, &keyspace.know(key), &need, &mut lacking);
        }
        match keyspace.pager().filter(|_| !lacking.is_empty()) {
            Some(pager) => pager.fetch(&lacking),
            None => return,
        }
    }
}
