//! VSIM. It searches without a lock, and then confirms that its hits are committed.
//!
//! A search begins on the client's thread. If a writer has changed one of its hits, it runs again with the slot locked. A search that
//! turns out to be long starts again on a thread of its own, and locks the slot only to look up hits that may have changed.

use super::words::{self, option, reply_empty, write_attributes, write_score};
use crate::command::notify::account::LateAccount;
use crate::command::request::args::Args;
use crate::command::request::budget;
use crate::command::request::context::{
    Again, Context, Flow, Outcome, SLOTS_WAIT_MAX, reply_error,
};
use crate::command::request::errors::CommandError;
use crate::node::Node;
use crate::session::CachingFlags;
use eagle_base::clock::unix_ms;
use eagle_base::process::threads::offload;
use eagle_budget::{Exceeded, Limits};
use eagle_core::resp::{Protocol, Writer};
use eagle_core::store::types::vector_set::{Confirmation, VectorSetRef};
use eagle_core::store::{Access, key_slot};
use eagle_vector_set::{Filter, FilterError, Form, Hit, Query};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::sync::Semaphore;

const DEFAULT_COUNT: usize = 10;
const DEFAULT_EF: usize = 100;
/// The default of FILTER-EF for each wanted hit.
const EFFORT_PER_HIT: usize = 100;

/// The work after which a search is long: a millisecond or two.
const SHORT_WORK_MAX: usize = 12 << 20;
/// How often a long search runs if writers keep taking its hits away.
const TRIES_MAX: usize = 3;
/// The further hits that a long search keeps, in place of removed ones.
const SPARE_HITS: usize = 64;

/// A long search locks no slot. But no freed block of the pool is used again while it runs, so it must end.
const TIME_MS_MAX: u64 = 60_000;
const TOO_LONG: CommandError = CommandError::new("ERR the search took more than 60 seconds");

const REPLACED: CommandError =
    CommandError::new("TRYAGAIN The vector set was replaced or moved during the search");

/// One permit for each long search that may run.
static THREADS: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(std::thread::available_parallelism().map_or(1, usize::from)));

struct Request {
    query: Query,
    with_scores: bool,
    with_attributes: bool,
    may_use_thread: bool,
}

pub(super) fn vsim(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let found = cx.view.vector_set(cx.db(), key);
    let outcome = match found {
        Ok(Some(set)) => search(cx, key, &set, args),
        Ok(None) => reply_empty(cx),
        Err(error) => Err(error.into()),
    };
    if cx.again.is_none() {
        cx.note_lookup(!matches!(found, Ok(None)));
    }
    outcome
}

fn search(cx: &mut Context<'_>, key: &[u8], set: &VectorSetRef<'_>, mut args: Args<'_>) -> Outcome {
    let (form, argv) = (Form::of(set), args.argv());
    let values = if args.accept("ele") {
        match values_of_element(cx, key, set, args.word()?) {
            Some(values) => values?,
            None => return again_with_lock(cx),
        }
    } else {
        match words::vector(&mut args)? {
            values if values.len() == form.input_dimensions => form.project(set.matrix(), values),
            values if values.len() == form.dimensions => values,
            values if form.input_dimensions == 0 => {
                return Err(words::other_dimensions(values.len(), form));
            }
            values => return Err(words::other_input_dimensions(values.len(), form)),
        }
    };
    let request = Request::parse(form, values, args)?;
    // A client with a cache must get the reply before the invalidation for it.
    let is_tracking = cx.session.info.caching.flags().has(CachingFlags::ON);
    let may_leave = request.may_use_thread && cx.may_block && !is_tracking;
    let (query, count) = (
        &request.query,
        request.query.count.min(set.count() as usize),
    );
    let hits = match may_leave {
        false => query.run(set, count, &|_| false),
        // Each step may have to wait for the disk.
        true if cx.node.keyspace.is_paging() => None,
        true => query.run(set, count, &|work| work > SHORT_WORK_MAX),
    };
    let Some(hits) = hits else {
        return Ok(request.later(cx, argv, key.to_vec()));
    };
    match cx
        .view
        .confirm_vectors(cx.db(), key, set, hits.iter().map(|hit| hit.element))
    {
        Confirmation::Unchanged => {}
        Confirmation::Kept if hits.len() == count => {}
        _ => return again_with_lock(cx),
    }
    request.reply(cx.out, &hits);
    Ok(Flow::Done)
}

fn again_with_lock(cx: &mut Context<'_>) -> Outcome {
    cx.again = Some(Again::WithKeys);
    Ok(Flow::Done)
}

/// Looks up an element's vector, with the slot locked for that moment. Returns `None` if the slot is held or the set was replaced.
fn values_of_element(
    cx: &Context<'_>,
    key: &[u8],
    set: &VectorSetRef<'_>,
    name: &[u8],
) -> Option<Result<Vec<f32>, CommandError>> {
    let values = |set: &VectorSetRef<'_>| {
        let element = set
            .find(name)
            .ok_or(CommandError::new("ERR element not found in set"))?;
        Ok(Form::of(set).decode(element.vector))
    };
    let (keyspace, slot) = (&cx.node.keyspace, key_slot(key));
    if cx.view.covers(slot) {
        return Some(values(set));
    }
    let guard = keyspace.pin();
    let locks = keyspace.try_lock(Access::Slots(&[slot]), SLOTS_WAIT_MAX / 10)?;
    let view = keyspace.look_with(locks, &guard, cx.now_ms, SLOTS_WAIT_MAX);
    let locked = view.vector_set(cx.db(), key).ok()??;
    locked.is_same(set).then(|| values(&locked))
}

fn parse_filter(text: &[u8]) -> Result<Filter, CommandError> {
    const QUOTED_BYTES_MAX: usize = 128;
    Filter::parse(text).map_err(|error| match error {
        FilterError::Syntax(at) => CommandError::quoting(&[
            b"ERR syntax error in FILTER expression near: ",
            &text[at..text.len().min(at + QUOTED_BYTES_MAX)],
        ]),
        FilterError::Limit(limit) => {
            CommandError::owned(format!("ERR the FILTER expression exceeds {limit}"))
        }
    })
}

impl Request {
    fn parse(form: Form, values: Vec<f32>, mut args: Args<'_>) -> Result<Self, CommandError> {
        let query = Query {
            form,
            vector: form.encode(values),
            count: DEFAULT_COUNT,
            ef: DEFAULT_EF,
            distance_max: f32::INFINITY,
            filter: None,
            effort: usize::MAX,
            is_exact: false,
        };
        let mut request = Self {
            query,
            with_scores: false,
            with_attributes: false,
            may_use_thread: true,
        };
        let (query, args, mut effort) = (&mut request.query, &mut args, None);
        let positive = |args: &mut Args<'_>, error| {
            words::number(args, 1..=usize::MAX, CommandError::new(error))
        };
        while !args.is_empty() {
            if option(args, "count") {
                query.count = positive(args, "ERR invalid COUNT")?;
            } else if option(args, "ef") {
                query.ef = words::ef(args)?;
            } else if option(args, "epsilon") {
                let epsilon = args.double().ok().filter(|&epsilon| epsilon > 0.0);
                query.distance_max =
                    2.0 * epsilon.ok_or(CommandError::new("ERR invalid EPSILON"))? as f32;
            } else if option(args, "filter") {
                query.filter = Some(parse_filter(args.word()?)?);
            } else if option(args, "filter-ef") {
                effort = Some(positive(args, "ERR invalid FILTER-EF")?);
            } else if args.accept("withscores") {
                request.with_scores = true;
            } else if args.accept("withattribs") {
                request.with_attributes = true;
            } else if args.accept("truth") {
                query.is_exact = true;
            } else if args.accept("nothread") {
                request.may_use_thread = false;
            } else {
                return Err(CommandError::new("ERR syntax error in VSIM command"));
            }
        }
        query.ef = query.ef.max(query.count);
        if query.filter.is_some() {
            query.effort =
                effort.unwrap_or(query.count.saturating_mul(EFFORT_PER_HIT).max(query.ef));
        }
        Ok(request)
    }

    fn reply(&self, out: &mut Writer, hits: &[Hit<'_>]) {
        let details = usize::from(self.with_scores) + usize::from(self.with_attributes);
        let is_map = details > 0 && out.protocol() == Protocol::Resp3;
        match is_map {
            true => out.map(hits.len()),
            false => out.array(hits.len() * (1 + details)),
        }
        for hit in hits {
            words::write_name(out, hit.element.name);
            if is_map && details > 1 {
                out.array(details);
            }
            if self.with_scores {
                write_score(out, hit.distance);
            }
            if self.with_attributes {
                write_attributes(out, hit.element.attributes);
            }
        }
    }

    /// Searches on another thread, until the reply is there or the client is killed.
    fn later(self, cx: &Context<'_>, argv: &[&[u8]], key: Vec<u8>) -> Flow {
        let account = LateAccount::begin(cx, argv);
        let limits = Limits {
            time_ms: TIME_MS_MAX,
            ..budget::limits(cx.thread, &cx.config)
        };
        let (thread, db, protocol) = (cx.thread.clone(), cx.db(), cx.out.protocol());
        Flow::Later(Box::pin(async move {
            let (permit, node, waiter) =
                (THREADS.acquire().await, thread.node.clone(), Arc::new(()));
            let waiting = Arc::downgrade(&waiter);
            let task = offload(move || {
                let (_permit, mut out) = (permit, Writer::new(protocol));
                let search =
                    || self.run_long(&node, db, &key, &mut out, &|| waiting.strong_count() == 0);
                match eagle_budget::run(limits, search) {
                    Ok(outcome) => (out, outcome),
                    Err(Exceeded::Time) => (Writer::new(protocol), Err(TOO_LONG)),
                    Err(exceeded) => (Writer::new(protocol), Err(budget::refusal(exceeded))),
                }
            });
            let (mut out, outcome) = match task.await {
                Ok(done) => done,
                Err(panic) => std::panic::resume_unwind(panic),
            };
            account.end(&thread, outcome.is_err());
            if let Err(error) = outcome {
                reply_error(&thread, &mut out, &error);
            }
            out.take().into()
        }))
    }

    fn run_long(
        &self,
        node: &Node,
        db: u8,
        key: &[u8],
        out: &mut Writer,
        is_abandoned: &dyn Fn() -> bool,
    ) -> Result<(), CommandError> {
        /// This thread serves nobody else, so it outwaits any script.
        const WAIT_MAX: Duration = Duration::from_secs(u32::MAX as u64);
        let (keyspace, query) = (&node.keyspace, &self.query);
        for tries in 1..=TRIES_MAX {
            let (guard, now_ms) = (keyspace.pin(), unix_ms());
            let look = |access: Access<'_>| {
                let locks = keyspace.try_lock(access, WAIT_MAX).ok_or(REPLACED);
                locks.map(|locks| keyspace.look_with(locks, &guard, now_ms, WAIT_MAX))
            };
            let set = match look(Access::LockFree)?.vector_set(db, key)? {
                Some(set) if Form::of(&set) == query.form => set,
                None if node.cluster.is_none() => {
                    out.array(0);
                    return Ok(());
                }
                _ => break,
            };
            let found = query
                .run(&set, query.count + SPARE_HITS, &|_| is_abandoned())
                .ok_or(TOO_LONG)?;
            let best = &found[..found.len().min(query.count)];
            let elements = best.iter().map(|hit| hit.element);
            let hits = if look(Access::LockFree)?.confirm_vectors(db, key, &set, elements)
                == Confirmation::Lost
            {
                let locked = look(Access::Slots(&[key_slot(key)]))?;
                match locked.vector_set(db, key)? {
                    Some(now) if now.is_same(&set) => query.revise(&now, &found),
                    _ => continue,
                }
            } else {
                best.to_vec()
            };
            let is_restricted = query.filter.is_some() || query.distance_max.is_finite();
            let candidates = if is_restricted {
                found.len()
            } else {
                set.count() as usize
            };
            if hits.len() == query.count || candidates <= query.count || tries == TRIES_MAX {
                self.reply(out, &hits);
                return Ok(());
            }
        }
        Err(REPLACED)
    }
}
