//! Queries by label.
//!
//! A node locks the slots of all candidates, so its part is of one instant. In a cluster, the client's node sends `TS.SHARD` to each
//! primary. A part begins with the slots for which it is complete, and the query fails unless the parts cover all slots.

use super::keys::{Database, refusal, with_keys};
use crate::command::request::args::Args;
use crate::command::request::budget;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::permission;
use crate::command::request::spec::Traits;
use crate::command::request::table::{Entry, Lookup, table};
use crate::command::run::linked_keys;
use crate::command::run::lock::PUT_OFF;
use crate::session::Session;
use bytes::Bytes;
use eagle_budget::Limits;
use eagle_cluster::{SlotSet, Topology};
use eagle_core::resp::{Protocol, Writer};
use eagle_core::store::{KeyInfo, PREFETCH_MAX, SLOTS, ValueType, key_slot};
use eagle_series::Error;
use eagle_series::by_label::{Found, Query};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a query builds the index before its thread serves other clients.
const INDEXING_STEP: Duration = Duration::from_millis(5);

/// The slots that are indexed between two looks at the clock.
const INDEXED_SLOTS: u16 = 16;

/// How often a query looks for new candidates, before it locks all slots.
const ROUNDS_MAX: usize = 8;

const MOVING: Error =
    Error::Text("TRYAGAIN TSDB: a slot is changing its node, so the result could lack series");
const MALFORMED: Error = Error::Text("ERR TSDB: a node's part of the result is malformed");

/// Whether this node alone cannot answer the client's queries.
pub(in crate::command) fn needs_others(topology: &Topology, session: &Session) -> bool {
    session.namespace().is_none()
        && topology
            .serving()
            .iter()
            .any(|node| *node != topology.myself())
}

/// All series, for a transaction or script that has written before the index was built.
fn all_series(cx: &Context<'_>, home: Option<u16>) -> Vec<Arc<[u8]>> {
    let mut keys = Vec::new();
    let mut visit = |entry: &KeyInfo<'_>| {
        keys.extend((entry.value_type() == ValueType::SERIES).then(|| entry.key().into()))
    };
    match home {
        Some(slot) => cx.view.slot_keys(cx.db(), slot, usize::MAX, &mut visit),
        None => cx.view.for_each(cx.db(), &mut visit),
    }
    keys
}

/// The keys that may match, with their slots locked. Returns `None` if the index needs another step first.
fn lock_candidates(cx: &mut Context<'_>, query: &Query) -> Result<Option<Vec<Arc<[u8]>>>, Error> {
    let (tags, home) = (
        query.tags(),
        cx.session.namespace().map(|namespace| namespace.slot()),
    );
    for _ in 0..ROUNDS_MAX {
        match cx.view.series_candidates(&tags, home) {
            Ok(keys) if keys.iter().all(|key| cx.view.covers(key_slot(key))) => {
                return Ok(Some(keys));
            }
            // A series may be renamed before its slot is locked, so the next round asks again.
            Ok(keys) if keys.iter().all(|key| linked_keys::lock(cx, key_slot(key))) => {}
            Ok(_) => break,
            Err(_) if cx.view.dirty() > 0 => return Ok(Some(all_series(cx, home))),
            Err(slots) => {
                let until = Instant::now() + INDEXING_STEP;
                for first in slots.clone().step_by(INDEXED_SLOTS.into()) {
                    let some = first..slots.end.min(first + INDEXED_SLOTS);
                    if cx.may_block && Instant::now() > until
                        || !some.clone().all(|slot| linked_keys::lock(cx, slot))
                    {
                        return if cx.may_block {
                            Ok(None)
                        } else {
                            Err(Error::Held)
                        };
                    }
                    cx.view.index_series(some);
                }
            }
        }
    }
    Err(Error::Held)
}

fn topology(cx: &Context<'_>) -> Option<Arc<Topology>> {
    cx.node
        .cluster
        .as_ref()
        .map(|cluster| Arc::clone(&cluster.topology()))
}

/// The matching series of this node that the client may read; `None` if the request must run again.
fn find(
    keys: &mut Database<'_, '_>,
    query: &Query,
    entry: &'static Entry,
) -> Result<Option<Vec<Found>>, Error> {
    let Some(mut candidates) = lock_candidates(keys.cx, query)? else {
        return Ok(None);
    };
    if let Some(namespace) = keys.cx.session.namespace() {
        candidates.retain(|key| namespace.said(key).is_some());
    } else if let Some(topology) = topology(keys.cx) {
        candidates.retain(|key| topology.is_mine(key_slot(key)));
    }
    let mut found = Vec::new();
    let mut outdated: Vec<&[u8]> = Vec::new();
    let guard = keys.cx.node.keyspace.pin();
    for (at, key) in candidates.iter().enumerate() {
        if at % PREFETCH_MAX == 0
            && let Some(next) = candidates[at..].first_chunk::<PREFETCH_MAX>()
        {
            let next = next.each_ref().map(|key| &**key);
            keys.cx.node.keyspace.prefetch(&guard, keys.cx.db(), &next);
        }
        match query.read(keys, key)? {
            Some(series) => {
                if query.reads_samples() {
                    keys.note_use(key);
                }
                found.push(series);
            }
            None if query.has_tags(keys, key) => {}
            None => outdated.push(key),
        }
    }
    if !outdated.is_empty() {
        keys.cx
            .view
            .prune_series_candidates(&query.tags(), &outdated);
    }
    query.restrict(&mut found, permission::key_reader(keys.cx.session, entry))?;
    Ok(Some(found))
}

/// Answers from this node's keys alone.
pub(super) fn answer(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    with_keys(cx, |keys| {
        let (entry, before) = (keys.cx.entry, topology(keys.cx));
        let query = Query::parse(entry.command.name, args.rest())?;
        if !keys.cx.may_block
            && before
                .as_ref()
                .is_some_and(|topology| needs_others(topology, keys.cx.session))
        {
            return Err(Error::Text(
                "ERR TSDB: a transaction or script cannot query the series of other nodes",
            ));
        }
        let Some(found) = find(keys, &query, entry)? else {
            return Ok(PUT_OFF);
        };
        if let Some((before, after)) = before.zip(topology(keys.cx)) {
            match keys.cx.session.namespace() {
                Some(namespace) if after.is_open(namespace.slot()) => return Err(MOVING),
                Some(_) => {}
                None => require_all(&complete_slots(&before, &after), &before)?,
            }
        }
        query.reply(keys.cx.out, found);
        Ok(Flow::Done)
    })
}

/// The slots whose keys were all on this node at two moments.
fn complete_slots(before: &Topology, after: &Topology) -> SlotSet {
    let is_complete = |slot: &u16| before.is_settled(*slot) && after.is_settled(*slot);
    (0..SLOTS as u16).filter(is_complete).collect()
}

fn require_all(covered: &SlotSet, topology: &Topology) -> Result<(), Error> {
    if !topology.is_ok() {
        return Err(Error::Text("CLUSTERDOWN The cluster is down"));
    }
    let mut open = SlotSet::full();
    open.subtract(covered);
    let is_whole = topology.divide(&mut open).is_empty();
    is_whole.then_some(()).ok_or(MOVING)
}

/// TS.SHARD command arg [arg ...] -- replies this node's part of a query, as one string.
pub(super) fn answer_part(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let (entry, before) = match (table().lookup(args.rest()), topology(cx)) {
        (Lookup::Found(entry), Some(topology)) if entry.is(Traits::ASKS_ALL_SHARDS) => {
            (entry, topology)
        }
        _ => return Err(errors::SYNTAX),
    };
    let find = |keys: &mut Database<'_, '_>| {
        find(
            keys,
            &Query::parse(entry.command.name, &args.rest()[1..])?,
            entry,
        )
    };
    let (Some(found), Some(after)) = (with_keys(cx, find)?, topology(cx)) else {
        return Ok(PUT_OFF);
    };
    let mut slots = [0; SlotSet::WIRE_BYTES];
    complete_slots(&before, &after).to_wire(&mut slots);
    let mut part = slots.to_vec();
    found.into_iter().for_each(|series| series.put(&mut part));
    cx.out.bulk_owned(part);
    Ok(Flow::Done)
}

fn read_part(
    query: &Query,
    reply: &[u8],
    covered: &mut SlotSet,
    found: &mut Vec<Found>,
) -> Option<()> {
    let part = reply[memchr::memchr(b'\n', reply)? + 1..].strip_suffix(b"\r\n")?;
    let (slots, mut rest) = part.split_first_chunk()?;
    covered.union_with(&SlotSet::from_wire(slots));
    while !rest.is_empty() {
        found.push(query.take(&mut rest)?);
    }
    Some(())
}

/// Checks a client's query, and returns the function that makes its reply from the replies to `TS.SHARD`.
pub(in crate::command) fn merger(
    session: &Session,
    entry: &'static Entry,
    argv: &[&[u8]],
    protocol: Protocol,
    topology: Arc<Topology>,
    limits: Limits,
) -> Result<impl FnOnce(&[Bytes]) -> Bytes + use<>, CommandError> {
    let (name, may_read) = (entry.command.name, permission::key_reader(session, entry));
    let query = Query::parse(name, &argv[1..]).map_err(|error| refusal(error, name))?;
    let merge = move |replies: &[Bytes]| -> Result<Bytes, Error> {
        let mut covered = SlotSet::new();
        let mut found = Vec::new();
        for reply in replies {
            read_part(&query, reply, &mut covered, &mut found).ok_or(MALFORMED)?;
        }
        require_all(&covered, &topology)?;
        query.restrict(&mut found, may_read)?;
        let mut out = Writer::new(protocol);
        query.reply(&mut out, found);
        Ok(out.take())
    };
    Ok(move |replies: &[Bytes]| {
        let error = match eagle_budget::run(limits, || merge(replies)) {
            Ok(Ok(reply)) => return reply,
            Ok(Err(error)) => refusal(error, name),
            Err(exceeded) => budget::refusal(exceeded),
        };
        let mut out = Writer::new(protocol);
        out.error(error.as_bytes());
        out.take()
    })
}
