//! Under `maxmemory`, a write first does its share of keeping [pages of the pool free](crate::command::service::headroom).

use crate::command::request::Request;
use crate::command::request::context::Flow;
use crate::command::request::spec::{Flags, Traits};
use crate::command::request::table::Entry;
use crate::command::run::batch::Batch;
use crate::command::run::full_pool::{WAIT_FOR_ROOM, request_bytes};
use crate::command::service::evict::Evictor;
use crate::command::service::headroom::{self, Headway};
use crate::node::Node;
use crate::session::Session;
use eagle_base::config::Config;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// The time limit for freeing pages in one request, and in all requests of a batch.
const REQUEST_TIME: Duration = Duration::from_micros(250);
const BATCH_TIME: Duration = Duration::from_millis(2);

/// Whether the data is within `maxmemory` and the pool has free pages, so that no room must be made before the next
/// command.
#[inline]
pub(super) fn has_room(node: &Node, config: &Config) -> bool {
    let bytes_max = config.memory.maxmemory;
    bytes_max == 0 || node.bounded_bytes() <= bytes_max && !node.keyspace.soft_headroom().is_short()
}

/// Frees pages if few are free. Returns a pause if very few are free and more can be freed.
#[inline(never)]
pub(super) fn before(batch: &Batch<'_>, session: &Session, request: &Request<'_>) -> Option<Flow> {
    let (thread, node) = (batch.thread, &batch.thread.node);
    let target = headroom::target(node);
    if node.keyspace.soft_headroom().free >= target || !may_allocate(session, request.entry) {
        return None;
    }
    // A section holds its slot's lock. A request that has already found the pool full makes room itself.
    if batch.section.is_some() || session.demand.is_some() || node.files.loading.is_shown() {
        return None;
    }
    if node.storage.pressure.is_idle() {
        return None;
    }
    let spent = batch.made_room_for.get();
    if spent < BATCH_TIME {
        let started = Instant::now();
        let headway = Evictor::of_thread(thread, |evictor| {
            evictor.make_headroom(&batch.config, target, REQUEST_TIME)
        })?;
        if headway == Headway::Exhausted {
            node.storage.pressure.note_idle();
            return None;
        }
        batch.made_room_for.set(spent + started.elapsed());
    }
    // Waiting now is cheaper than failing later, and some transactions cannot be run again.
    let room = node.keyspace.soft_headroom();
    let kept = (room.margin() / 4).max(node.storage.pressure.walk.kept_bytes.load(Relaxed));
    let needed = kept + request_bytes(session, request.argv).min(room.margin() / 2);
    let lacking = needed.min(target).saturating_sub(room.free);
    if lacking == 0 {
        return None;
    }
    Evictor::of_thread(thread, |evictor| evictor.get_ahead(&batch.config, lacking))?;
    Some(WAIT_FOR_ROOM)
}

pub(super) fn may_allocate(session: &Session, entry: &Entry) -> bool {
    match session.in_multi() {
        true => entry.is(Traits::RUNS_QUEUE),
        false => entry.has(Flags::DENYOOM) || entry.runs_script() && !entry.has(Flags::READONLY),
    }
}
