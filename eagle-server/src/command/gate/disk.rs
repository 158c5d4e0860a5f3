//! While the pool is [paged](crate::paging), a request whose data are on the disk steps aside until they are in memory.
//! Nothing of it has run by then, and it is looked at anew. So this changes when a request runs, never what it does.

use super::ahead::{changes_keys, named_at};
use crate::command::request::Request;
use crate::command::request::context::{Flow, Hold};
use crate::command::request::spec::{KeyFlags, Traits};
use crate::command::run::batch::Batch;
use crate::session::Session;
use eagle_core::resp::{Ahead, Limits};
use eagle_core::store::{Lacking, Need};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// How often one request steps aside: once for each link of the longest chain. After that its thread waits for the disk.
/// There may be too little memory for all that it needs.
const ROUNDS_MAX: u8 = 8;

/// How many requests of a primary's stream are read for together.
pub(in crate::command) const STREAM_AHEAD: usize = 128;

/// The client is alerted before this is over.
const WAIT_FOR_PAGES: Flow = Flow::Paused(Hold {
    wait_ms: 1000,
    ends_with_client: false,
});

const WAIT_FOR_MEMORY: Flow = Flow::Paused(Hold {
    wait_ms: 1,
    ends_with_client: false,
});

/// Returns a pause if the request has to wait for the disk.
#[inline(never)]
pub(super) fn wait(batch: &Batch<'_>, session: &Session, request: &Request<'_>) -> Option<Flow> {
    let (node, rounds) = (&batch.thread.node, &session.disk_rounds);
    if session.in_multi() && !request.is(Traits::RUNS_QUEUE) {
        return None;
    }
    // Nobody may come between the requests of a section.
    let may_wait = batch.section.is_none() && rounds.get() < ROUNDS_MAX;
    if may_wait && session.info.waits_for_disk() {
        // The read may be for an earlier request, which has not waited for it. A connection goes on only with one that
        // has stepped aside.
        rounds.set(rounds.get().max(1));
        batch.awaits_disk.set(true);
        return Some(WAIT_FOR_PAGES);
    }
    let lacking = lacking(batch, session.db, request);
    if may_wait && !lacking.is_empty() {
        rounds.set(rounds.get() + 1);
        node.paging.ask(lacking, &session.info);
        batch.awaits_disk.set(true);
        return Some(WAIT_FOR_PAGES);
    }
    if may_wait && request.is(Traits::MAY_WRITE) && node.paging.is_behind.load(Relaxed) {
        return Some(WAIT_FOR_MEMORY);
    }
    if !lacking.is_empty() {
        node.keyspace.pager()?.fetch(&lacking);
    }
    rounds.set(0);
    None
}

/// What the request lacks. If there is any, or it begins a run, also what the next requests of its client lack.
fn lacking(batch: &Batch<'_>, db: u8, request: &Request<'_>) -> Lacking {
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
    let begins_run = batch.section.is_none()
        && (request.only_slot().zip(request.argv.last()))
            .is_some_and(|(slot, end)| batch.known.goes_on(slot, end));
    if begins_run || !lacking.is_empty() {
        // They are taken for requests of the same kind.
        need.member = None;
        keyspace.find_lacking_ahead(guard, db, &batch.known, &need, &mut lacking);
    }
    lacking
}

/// Reads what the requests at the start of `input` lack, all at once. It is for a primary's stream, which has a thread
/// of its own that may wait.
pub(in crate::command) fn read_for_stream(batch: &Batch<'_>, db: u8, input: &[u8]) {
    let (keyspace, paging) = (&batch.thread.node.keyspace, &batch.thread.node.paging);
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
