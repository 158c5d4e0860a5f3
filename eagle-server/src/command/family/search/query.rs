//! The commands that read an index.

use super::gather::{self, Parts, gather};
use super::later::{for_node, while_connected};
use super::message::{Answer, Ask, Part, Search, Step, after, identity};
use super::names::{self, NOT_FOUND};
use super::shard::Job;
use super::{cursor, error};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::permission::{self, catalogue, request_of};
use crate::command::request::spec::Flags;
use crate::command::service::search::peers::{self, MALFORMED};
use crate::command::service::search::threads;
use crate::node::cursors::Opener;
use crate::node::{Node, Thread};
use eagle_search::Reply;
use eagle_search::command::Outcome as Finished;
use eagle_search::index::{Frequencies, Stats};
use eagle_search::schema::Schema;
use std::collections::BTreeSet;
use std::sync::Arc;

const LARGE_REPLY_BYTES: usize = 8 << 20;

fn reply_raw(cx: &mut Context<'_>, reply: &[u8]) -> Outcome {
    cx.out.raw(reply);
    Ok(Flow::Done)
}

fn written(search: &Search, reply: Reply) -> Vec<u8> {
    eagle_search::written(reply, search.order.settings.resp3)
}

/// Runs a step in a transaction or a script.
fn in_place(cx: &Context<'_>, search: &Arc<Search>, step: Step) -> Result<Parts, CommandError> {
    let share = gather::own_share(cx, search)?;
    let job = Job {
        search: search.clone(),
        step,
        share,
        is_whole: true,
    };
    Ok(vec![(None, job.run_within(cx.node, &cx.view)?)])
}

fn parse(
    cx: &Context<'_>,
    mut args: Args<'_>,
) -> Result<(Arc<Search>, Option<Opener>), CommandError> {
    let schema = names::find(cx, args.word()?).ok_or(NOT_FOUND)?;
    let search = Search::of_query(cx, args.argv(), schema)?;
    let opener = search.request()?.has_cursor().then(|| {
        let argv = args.argv();
        let request = request_of(cx.session, &cx.config, cx.entry, argv);
        Opener {
            owner: cursor::owner(cx),
            index: search.schema.name.clone(),
            catalogue: catalogue(),
            user: cx.session.user.clone(),
            command: request.command,
            words: [argv[0].to_vec(), argv[1].to_vec()],
            databases: request.databases,
            patterns: search.order.patterns.clone(),
        }
    });
    Ok((search, opener))
}

/// FT.SEARCH, FT.AGGREGATE, FT.HYBRID, FT.PROFILE, FT.TAGVALS and FT.SPELLCHECK.
pub(super) fn query(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let argv = args.argv();
    let (search, opener) = parse(cx, args)?;
    if cx.may_block {
        return while_connected(cx, argv, async move |thread| {
            run(&thread, search, opener).await
        });
    }
    let parts = in_place(cx, &search, Step::Run(None))?;
    reply_raw(cx, &finish(cx.node, &search, opener.as_ref(), parts)?)
}

/// FT.EXPLAIN and FT.EXPLAINCLI, which need only the definition.
pub(super) fn explain(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let (search, opener) = parse(cx, args)?;
    reply_raw(cx, &finish(cx.node, &search, opener.as_ref(), Vec::new())?)
}

async fn run(
    thread: &Thread,
    mut search: Arc<Search>,
    opener: Option<Opener>,
) -> Result<Vec<u8>, CommandError> {
    let (node, mut frequencies) = (thread.node.clone(), None);
    if let Some(cluster) = &node.cluster {
        let is_sharded = gather::only_owner(&cluster.topology(), &search.schema).is_none();
        if is_sharded && search.request()?.needs_frequencies() {
            let sum = frequencies.insert(Frequencies::default());
            for (_, part) in gather(thread, &mut search, Step::Frequencies).await? {
                let Part::Frequencies(part) = part else {
                    return Err(MALFORMED);
                };
                sum.add(&part);
            }
        }
    } else if let Some(reply) = run_alone(&node, search.clone(), opener.clone()).await? {
        return Ok(reply);
    }
    let parts = gather(thread, &mut search, Step::Run(frequencies)).await?;
    threads::run_while_awaited(&node, move |node| {
        finish(node, &search, opener.as_ref(), parts)
    })
    .await
}

/// Outside a cluster, one turn of a search thread makes the reply. `None` if the definition has changed.
async fn run_alone(
    node: &Arc<Node>,
    search: Arc<Search>,
    opener: Option<Opener>,
) -> Result<Option<Vec<u8>>, CommandError> {
    let job = Job {
        search: search.clone(),
        step: Step::Run(None),
        share: None,
        is_whole: true,
    };
    let own = node.clone();
    let then = move |answer| match answer {
        Answer::Done { part, .. } => {
            finish(&own, &search, opener.as_ref(), vec![(None, part)]).map(Some)
        }
        Answer::Differs | Answer::Declined => Ok(None),
    };
    job.run(node, then).await
}

fn finish(
    node: &Node,
    search: &Search,
    opener: Option<&Opener>,
    parts: Parts,
) -> Result<Vec<u8>, CommandError> {
    let partials = parts.into_iter().map(|(_, part)| match part {
        Part::Rows(partial) => Ok(*partial),
        _ => Err(MALFORMED),
    });
    let partials = partials.collect::<Result<_, _>>()?;
    match search
        .request()?
        .finish_with(
            partials,
            &search.order.dictionaries,
            after(search.timeout()),
        )
        .map_err(error)?
    {
        Finished::Reply(reply) => {
            let bytes = written(search, reply);
            // The next query may run on another thread, which cannot use the free memory of this one.
            if bytes.len() >= LARGE_REPLY_BYTES && node.config.load().memory.maxmemory != 0 {
                eagle_core::process::give_back_heap();
            }
            Ok(bytes)
        }
        Finished::Cursor(cursor) => {
            let opener = opener.expect("the request has a cursor");
            let cursors = node.search.cursors();
            let opened = cursors.open(node, opener.clone(), cursor, search.order.settings.resp3);
            opened.map_err(error)
        }
        Finished::Rankings(cursors, warnings) => {
            let opener = opener.expect("the request has a cursor");
            let ids = node.search.cursors().open_both(node, opener, *cursors);
            let [text, vector] = ids.map_err(error)?.map(Reply::count);
            Ok(written(
                search,
                Reply::map([("SEARCH", text), ("VSIM", vector), ("warnings", warnings)]),
            ))
        }
    }
}

pub(super) fn info(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let schema = names::find(cx, args.word()?).ok_or(NOT_FOUND)?;
    let mut search = Search::of_keys(cx, args.argv(), schema)?;
    if cx.may_block {
        return while_connected(cx, args.argv(), async move |thread| {
            let parts = gather(&thread, &mut search, Step::Info).await?;
            describe(&thread.node, &search, parts)
        });
    }
    reply_raw(
        cx,
        &describe(cx.node, &search, in_place(cx, &search, Step::Info)?)?,
    )
}

fn describe(node: &Node, search: &Search, parts: Parts) -> Result<Vec<u8>, CommandError> {
    let (mut sum, mut nodes, mut built, mut count) = (Stats::default(), BTreeSet::new(), 1f64, 0);
    for (node, part) in parts {
        let Part::Info {
            stats,
            progress,
            documents,
        } = part
        else {
            return Err(MALFORMED);
        };
        // These figures include keys that a restricted user may not read.
        if nodes.insert(node) && search.sees_all() {
            sum.add(&stats);
        }
        (built, count) = (built.min(progress), documents.saturating_add(count));
    }
    sum.documents = count;
    let settings = &search.order.settings;
    let said = |name: &[u8]| {
        name.strip_prefix(&settings.key_prefix[..])
            .unwrap_or(name)
            .to_vec()
    };
    if let Some((key, _)) = &mut sum.last_failure {
        *key = said(key);
    }
    let schema = names::translate(Schema::clone(&search.schema), said);
    let mut reply = eagle_search::info::reply(&schema, &sum, built, settings.resp3);
    let cursors = node
        .search
        .cursors()
        .counts(search.order.db, &search.schema.name);
    let cursors_max = node.config.load().search.search_index_cursor_limit;
    eagle_search::info::add_sections(&mut reply, &schema, &cursors, cursors_max);
    Ok(written(search, reply))
}

/// Nodes act for any user, so their commands need access to all keys.
pub(super) fn require_node(cx: &Context<'_>, argv: &[&[u8]]) -> Result<(), CommandError> {
    match permission::key_patterns(cx, argv) {
        _ if cx.node.cluster.is_none() => Err(CommandError::new(
            "ERR This instance has cluster support disabled",
        )),
        Some(_) => Err(CommandError::new(
            "NOPERM This command needs access to all keys",
        )),
        None => Ok(()),
    }
}

/// FT._SHARD and FT._SHARDDEL: another node asks for a step of its search.
pub(super) fn shard(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    require_node(cx, args.argv())?;
    let mut ask: Ask = peers::message(cx.node, args.rest())?;
    ask.order.settings.tuning = ask.tuning;
    if matches!(ask.step, Step::Delete) != cx.entry.has(Flags::WRITE) || ask.order.db != cx.db() {
        return Err(MALFORMED);
    }
    if let Step::Unused = ask.step {
        let unused = (cx.node.indexes()).unused_for(&cx.node.keyspace, cx.db(), &ask.index);
        return reply_raw(cx, &for_node(&unused));
    }
    let schema = cx.node.indexes().schema(&cx.view, cx.db(), &ask.index);
    let Some(schema) = schema.filter(|schema| identity(schema) == ask.identity) else {
        return reply_raw(cx, &for_node(&Answer::Differs));
    };
    let job = Job {
        search: Search::new(ask.order, schema)?,
        step: ask.step,
        share: Some(ask.share),
        is_whole: false,
    };
    while_connected(cx, &[args.argv()[0], &ask.index], async move |thread| {
        job.run(&thread.node, |answer| Ok(for_node(&answer))).await
    })
}
