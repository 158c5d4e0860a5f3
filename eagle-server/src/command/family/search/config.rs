//! The `search-*` directives as queries see them, and FT.CONFIG.

use super::names;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{CommandError, one_line};
use eagle_base::config::{Caller, directive};
use eagle_core::resp::Protocol;
use eagle_core::text::glob;
use eagle_search::command::Settings;

/// The options of FT.CONFIG, each with its directive.
const OPTIONS: &[(&str, &str)] = &[
    ("TIMEOUT", "search-timeout"),
    ("ON_TIMEOUT", "search-on-timeout"),
    ("DEFAULT_DIALECT", "search-default-dialect"),
    ("MAXSEARCHRESULTS", "search-max-search-results"),
    ("MAXAGGREGATERESULTS", "search-max-aggregate-results"),
    ("CURSOR_MAX_IDLE", "search-cursor-max-idle"),
];

pub(super) fn settings(cx: &Context<'_>) -> Settings {
    cx.thread.with_added(|added| Settings {
        resp3: cx.out.protocol() == Protocol::Resp3,
        dialect: added.search.search_default_dialect,
        search_results_max: added.search.search_max_search_results as usize,
        aggregate_results_max: added.search.search_max_aggregate_results as usize,
        memory_max: added.search.search_query_max_memory as usize,
        key_prefix: names::prefix(cx).to_vec(),
    })
}

pub(super) fn config(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    match args.rest() {
        [action, pattern] if action.eq_ignore_ascii_case(b"get") => get(cx, pattern),
        [action, option, value] if action.eq_ignore_ascii_case(b"set") => set(cx, option, value),
        _ => Err(CommandError::new("No such configuration action")),
    }
}

fn get(cx: &mut Context<'_>, pattern: &[u8]) -> Outcome {
    let matching = OPTIONS
        .iter()
        .filter(|(option, _)| glob::matches(pattern, option.as_bytes(), glob::Case::Insensitive));
    let rows: Vec<_> = matching
        .filter_map(|(option, name)| Some((option, directive::find(name.as_bytes())?)))
        .collect();
    let has_pairs = cx.out.protocol() == Protocol::Resp2;
    match has_pairs {
        true => cx.out.array(rows.len()),
        false => cx.out.map(rows.len()),
    }
    for (option, row) in rows {
        if has_pairs {
            cx.out.array(2);
        }
        cx.out.simple(option);
        cx.out.bulk(cx.node.config.settings().show(row));
    }
    Ok(Flow::Done)
}

fn set(cx: &mut Context<'_>, option: &[u8], value: &[u8]) -> Outcome {
    let found = OPTIONS
        .iter()
        .find(|(known, _)| option.eq_ignore_ascii_case(known.as_bytes()));
    let (_, name) = found.ok_or(CommandError::new("Invalid option"))?;
    let is_unlimited = name.ends_with("results") && value == b"-1";
    let value = if is_unlimited { b"2147483648" } else { value };
    let outcome = cx
        .node
        .config
        .set_many(&[(name.as_bytes(), value)], Caller::default());
    outcome.map_err(|why| {
        CommandError::owned(format!("ERR {}", one_line(why.to_string().as_bytes())))
    })?;
    cx.reply_ok()
}
