//! The commands that create, change, list and drop indexes and their aliases.

use super::later::{OK, for_node, later, spread_after};
use super::message::{Search, Step};
use super::names::{self, UNKNOWN};
use super::{erase, error, gather, query};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::service::search::definitions::{self, Edit};
use crate::command::service::search::{spreading, threads};
use crate::indexing;
use crate::node::Thread;
use eagle_cluster::route::DOWN;
use eagle_core::resp::Protocol;
use eagle_persist::index_notes::redis_definition;
use eagle_search::schema::{Schema, TermRules};
use std::sync::Arc;
use std::time::Duration;

const INDEXES_MAX: usize = 100_000;
const ALIASES_MAX: usize = 1_000;
const ALIAS_BYTES_MAX: usize = 1_024;

/// Refuses a change that has been made already. The IFNX and IFX forms succeed instead, as does any request of a primary.
fn redundant(cx: &mut Context<'_>, refusal: CommandError) -> Outcome {
    let name = cx.entry.command.name;
    match cx.origin().has_run_before() || name.ends_with("ifnx") || name.ends_with("ifx") {
        true => cx.reply_ok(),
        false => Err(refusal),
    }
}

/// Fails if the cluster's definitions cannot be changed from here now.
pub(super) fn check_cluster(cx: &Context<'_>, edits: &[Edit]) -> Result<(), CommandError> {
    let Some(cluster) = cx.node.cluster.as_ref().filter(|_| cx.origin().is_routed()) else {
        return Ok(());
    };
    let topology = cluster.topology();
    if !topology.is_ok() || topology.serving().is_empty() {
        return Err(CommandError::new(DOWN));
    }
    // A script can be undone, and a change that other nodes have seen cannot.
    if cx.session.in_script {
        return Err(CommandError::new(
            "ERR In a cluster, a script cannot change indexes",
        ));
    }
    let mut schemas = edits.iter().filter_map(|edit| edit.schema.as_deref());
    match schemas.any(|schema| definitions::home(schema).is_none()) {
        true => spreading::require_eagledb(cx.node, &topology),
        false => Ok(()),
    }
}

/// Makes changes on this node. Returns the entries that the other nodes of a cluster need.
pub(super) fn record(cx: &mut Context<'_>, edits: &[Edit]) -> Result<Vec<u8>, CommandError> {
    cx.effects.none();
    for edit in edits {
        definitions::apply(cx.node, &mut cx.view, edit, |db, words| {
            cx.effects.also(db, words)
        })?;
    }
    let cluster = cx.node.cluster.as_ref().filter(|_| cx.origin().is_routed());
    let entries = cluster.map(|cluster| definitions::share(cx.node, cluster, edits));
    Ok(entries.unwrap_or_default())
}

pub(super) fn change(cx: &mut Context<'_>, args: &Args<'_>, edits: &[Edit]) -> Outcome {
    check_cluster(cx, edits)?;
    let entries = record(cx, edits)?;
    spread_after(cx, args.argv(), entries, |cx| cx.reply_ok())
}

pub(super) fn create(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    // EagleDB names all rules that differ from the defaults.
    let rules =
        match cx.origin().has_run_before() && cx.node.replication.following.is_from_eagledb() {
            true => TermRules::DEFAULT,
            false => TermRules::configured(),
        };
    create_from(
        cx,
        args,
        Schema::parse_with(args.rest(), rules).map_err(error)?,
    )
}

/// FT._RESTOREIFNX SCHEMA version definition: a Redis primary has got an index with slots that it imports.
pub(super) fn restore(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    if cx.origin().is_client() {
        return Err(CommandError::new(
            "ERR Only a primary may send FT._RESTOREIFNX",
        ));
    }
    if !args.accept("SCHEMA") {
        return Err(errors::SYNTAX);
    }
    let version = u16::try_from(args.integer()?).or(Err(errors::SYNTAX))?;
    match redis_definition(version, args.word()?).map_err(error)? {
        Some(schema) => create_from(cx, args, schema),
        None => cx.reply_ok(),
    }
}

/// Fails unless the database has room for another index or dictionary.
pub(super) fn check_count(cx: &Context<'_>) -> Result<(), CommandError> {
    if !cx.origin().has_run_before() && indexing::count(&cx.view, cx.db()) >= INDEXES_MAX {
        return Err(CommandError::owned(format!(
            "ERR A database can have at most {INDEXES_MAX} indexes"
        )));
    }
    Ok(())
}

fn create_from(cx: &mut Context<'_>, args: Args<'_>, schema: Schema) -> Outcome {
    let schema = names::translate(schema, |name| names::stored(cx, name));
    // The stored names must be within the limits too.
    Schema::decode(&schema.encode()).map_err(error)?;
    let is_taken =
        |holder: Arc<Schema>| !cx.origin().has_run_before() || holder.name == schema.name;
    if names::holder(cx, &schema.name).is_some_and(is_taken) {
        return redundant(cx, CommandError::new("Index already exists"));
    }
    check_count(cx)?;
    let schema = Arc::new(schema);
    if schema.idle_seconds_max.is_some()
        && !cx.origin().has_run_before()
        && !Search::of_keys(cx, args.argv(), schema.clone())?.sees_all()
    {
        return Err(CommandError::new(
            "NOPERM A TEMPORARY index deletes its keys, so it needs access to all keys with its prefixes",
        ));
    }
    change(cx, &args, &[Edit::define(cx.db(), schema)])
}

pub(super) fn alter(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let schema = names::find(cx, args.word()?).ok_or(names::NOT_FOUND)?;
    match schema.alter(args.rest()) {
        Ok(altered) => change(cx, &args, &[Edit::define(cx.db(), altered)]),
        Err(text) if text.contains("Duplicate field") => redundant(cx, error(text)),
        Err(text) => Err(error(text)),
    }
}

/// FT.DROPINDEX index \[DD\]
pub(super) fn drop_index(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let name = args.word()?;
    let deletes = args.accept("DD");
    drop_with(cx, args, name, deletes)
}

/// FT.DROP index \[KEEPDOCS\]
pub(super) fn drop_with_keys(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let name = args.word()?;
    let deletes = !args.accept("KEEPDOCS");
    drop_with(cx, args, name, deletes)
}

fn drop_with(cx: &mut Context<'_>, mut args: Args<'_>, name: &[u8], deletes: bool) -> Outcome {
    let keeps = args.accept("_FORCEKEEPDOCS");
    // Older clients send an empty word in place of the option.
    args.accept("");
    if !args.is_empty() {
        return Err(CommandError::new("Unknown argument"));
    }
    let Some(schema) = names::find(cx, name) else {
        return redundant(cx, UNKNOWN);
    };
    let edit = Edit::drop(cx.db(), &schema);
    // A primary sends the deletions itself.
    let is_temporary = schema.idle_seconds_max.is_some() && cx.origin().sees_expiry();
    if !keeps && (deletes || is_temporary) {
        check_cluster(cx, &[])?;
        let search = Search::of_keys(cx, args.argv(), schema)?;
        if cx.may_block {
            return later(cx, args.argv(), async move |thread| {
                drop_with_keys_aside(&thread, search)
                    .await
                    .map(|()| OK.to_vec())
            });
        }
        erase::in_place(cx, &search)?;
    }
    change(cx, &args, &[edit])
}

/// Deletes the keys of an index, and then drops it.
pub(super) async fn drop_with_keys_aside(
    thread: &Thread,
    search: Arc<Search>,
) -> Result<(), CommandError> {
    gather::gather(thread, &mut search.clone(), Step::Delete).await?;
    let edits = move || vec![Edit::drop(search.order.db, &search.schema)];
    if let Some(cluster) = &thread.node.cluster {
        let entries = definitions::share(&thread.node, cluster, &edits());
        return spreading::spread(thread, &entries).await;
    }
    while !thread.node.replication.following.is_replica() {
        let edits = edits();
        if threads::run(&thread.node, move |node| {
            definitions::apply_aside(node, |_| edits)
        })
        .await?
        {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Err(errors::READ_ONLY)
}

/// The changes that take an alias from its index. After changes at two nodes at once, several indexes may have it.
fn without_alias(cx: &Context<'_>, alias: &[u8]) -> Vec<Edit> {
    let without = |name: &Vec<u8>| {
        let schema = names::holder(cx, name).filter(|schema| {
            schema.name == *name && names::is_visible(names::prefix(cx), schema)
        })?;
        let at = schema.aliases.iter().position(|other| other == alias)?;
        let mut schema = Arc::unwrap_or_clone(schema);
        schema.aliases.remove(at);
        Some(Edit::define(cx.db(), schema))
    };
    let holders = definitions::alias_holders(cx.node, &cx.view, cx.db(), alias);
    holders.iter().filter_map(without).collect()
}

pub(super) fn add_alias(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    match names::holder(cx, &names::stored(cx, args.rest()[0])) {
        Some(_) => redundant(cx, CommandError::new("Alias already exists")),
        None => update_alias(cx, args),
    }
}

pub(super) fn update_alias(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (alias, name) = (names::stored(cx, args.word()?), args.word()?);
    let Some(schema) = names::find(cx, name).filter(|schema| cx.said(&schema.name) == name) else {
        return Err(CommandError::new(
            "Unknown index name (or name is an alias itself)",
        ));
    };
    if names::holder(cx, &alias).is_some_and(|holder| holder.name == alias) {
        return redundant(
            cx,
            CommandError::new("Alias conflicts with an existing index name"),
        );
    }
    let mut edits = without_alias(cx, &alias);
    edits.retain(|edit| edit.name != schema.name);
    if !schema.aliases.contains(&alias) {
        if schema.aliases.len() >= ALIASES_MAX || alias.len() > ALIAS_BYTES_MAX {
            return Err(CommandError::owned(format!(
                "ERR An index can have at most {ALIASES_MAX} aliases of at most {ALIAS_BYTES_MAX} bytes"
            )));
        }
        let mut schema = Schema::clone(&schema);
        schema.aliases.push(alias);
        edits.push(Edit::define(cx.db(), schema));
    }
    change(cx, &args, &edits)
}

pub(super) fn delete_alias(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    match &without_alias(cx, &names::stored(cx, args.word()?))[..] {
        [] => redundant(cx, CommandError::new("Alias does not exist")),
        edits => change(cx, &args, edits),
    }
}

pub(super) fn aliases(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let name = args.word()?;
    let named = names::find(cx, name).filter(|schema| cx.said(&schema.name) == name);
    let schema = named.ok_or(names::NOT_FOUND)?;
    // A client outside the namespace may have added others.
    let aliases = Vec::from_iter(
        schema
            .aliases
            .iter()
            .filter_map(|alias| alias.strip_prefix(names::prefix(cx))),
    );
    cx.out.set(aliases.len());
    aliases.into_iter().for_each(|alias| cx.out.bulk(alias));
    Ok(Flow::Done)
}

pub(super) fn add_synonyms(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let mut schema = Arc::unwrap_or_clone(names::find(cx, args.word()?).ok_or(names::NOT_FOUND)?);
    let group = args.word()?;
    // Terms in the stream are in lower case, so this word is never mistaken for one.
    let terms = match args.rest() {
        [b"SKIPINITIALSCAN", terms @ ..] => terms,
        // Synonyms need no scan here. But in Redis that scan also adds the keys that SKIPINITIALSCAN has left out.
        terms => {
            schema.skips_scan = false;
            terms
        }
    };
    schema.synonyms.add(group, terms).map_err(error)?;
    change(cx, &args, &[Edit::define(cx.db(), schema)])
}

pub(super) fn synonyms(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let schema = names::find(cx, args.word()?).ok_or(names::NOT_FOUND)?;
    let resp3 = cx.out.protocol() == Protocol::Resp3;
    let bytes = eagle_search::written(schema.synonyms.reply(), resp3);
    cx.out.raw(&bytes);
    Ok(Flow::Done)
}

/// FT.INTERNAL_UPDATE: a primary of a Valkey cluster defines or drops an index, in any database.
pub(super) fn update_from_valkey(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    if cx.origin().is_client() {
        return Err(CommandError::new(
            "ERR Only a primary may send FT.INTERNAL_UPDATE",
        ));
    }
    let update =
        eagle_search::foreign::internal_update(args.word()?, args.word()?).map_err(error)?;
    let db = cx.parse_db(i32::try_from(update.db).unwrap_or(-1))?;
    let edit = match update.schema {
        Some(schema) => Edit::define(db, schema),
        None => Edit::drop_named(db, update.name),
    };
    change(cx, &args, &[edit])
}

pub(super) fn list(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    let mut all = names::all(cx, cx.db());
    all.retain(|schema| schema.dictionary.is_none());
    all.sort_by(|one, other| one.name.cmp(&other.name));
    cx.out.set(all.len());
    for schema in all {
        cx.out.bulk(cx.said(&schema.name));
    }
    Ok(Flow::Done)
}

/// FT._SYNC: another node offers its definitions.
pub(super) fn sync(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    query::require_node(cx, args.argv())?;
    let asked = spreading::receive(cx.node, args.rest())?;
    later(cx, &args.argv()[..1], async move |thread| {
        Ok(for_node(&spreading::answer(&thread.node, asked).await?))
    })
}
