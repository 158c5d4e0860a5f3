//! The `search-*` directives as queries see them, and FT.CONFIG.

use super::names;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{CommandError, one_line};
use eagle_base::config::Caller;
use eagle_base::config::directive::{self, Directive};
use eagle_base::config::kind::Choice;
use eagle_base::config::topic::search::{OnTimeout, Search};
use eagle_core::resp::Protocol;
use eagle_core::text::glob;
use eagle_search::command::{Settings, Tuning};

/// The options of FT.CONFIG whose names do not follow from their directives, as DEFAULT_DIALECT does from `search-default-dialect`.
const IRREGULAR: &[(&str, &str)] = &[
    ("EXTLOAD", "search-ext-load"),
    (
        "FORKGC_SLEEP_BEFORE_EXIT",
        "search-fork-gc-sleep-before-exit",
    ),
    ("FRISOINI", "search-friso-ini"),
    ("GCSCANSIZE", "search-gc-scan-size"),
    ("MAXAGGREGATERESULTS", "search-max-aggregate-results"),
    ("MAXDOCTABLESIZE", "search-max-doctablesize"),
    ("MAXEXPANSIONS", "search-max-prefix-expansions"),
    ("MAXPREFIXEXPANSIONS", "search-max-prefix-expansions"),
    ("MAXSEARCHRESULTS", "search-max-search-results"),
    ("MINPREFIX", "search-min-prefix"),
    ("MINSTEMLEN", "search-min-stem-len"),
    ("NOGC", "search-no-gc"),
    ("SEARCH_IO_THREADS", "search-io-threads"),
    ("SEARCH_THREADS", "search-threads"),
];

/// All options of FT.CONFIG, each with its directive.
fn options() -> Vec<(String, &'static Directive)> {
    let mut options = Vec::new();
    for row in directive::all() {
        let Some(rest) = row.name.strip_prefix("search-") else {
            continue;
        };
        let before = options.len();
        let irregular = IRREGULAR.iter().filter(|(_, name)| *name == row.name);
        options.extend(irregular.map(|(option, _)| (option.to_string(), row)));
        if options.len() == before {
            options.push((rest.to_ascii_uppercase().replace('-', "_"), row));
        }
    }
    options
}

pub(super) fn settings(cx: &Context<'_>) -> Settings {
    cx.thread.with_config(|config| Settings {
        resp3: cx.out.protocol() == Protocol::Resp3,
        dialect: config.search.search_default_dialect,
        search_results_max: config.search.search_max_search_results as usize,
        aggregate_results_max: config.search.search_max_aggregate_results as usize,
        memory_max: config.search.search_query_max_memory as usize,
        key_prefix: names::prefix(cx).to_vec(),
        tuning: tuning(&config.search),
    })
}

fn tuning(search: &Search) -> Tuning {
    Tuning {
        affix_bytes_min: search.search_min_prefix as usize,
        expansions_max: Some(search.search_max_prefix_expansions as usize)
            .filter(|count| *count < i64::MAX as usize),
        scorer: search.search_default_scorer.name().into(),
        tanh_factor: search.search_bm25std_tanh_factor,
        returns_after_ms: (search.search_on_timeout != OnTimeout::Fail)
            .then_some(search.search_timeout),
    }
}

pub(super) fn config(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let action = args.word()?;
    let is = |name: &str| action.eq_ignore_ascii_case(name.as_bytes());
    match args.rest() {
        [pattern] if is("get") || is("help") => get(cx, pattern, is("help")),
        [option, value] if is("set") => set(cx, option, value),
        _ => Err(CommandError::new("No such configuration action")),
    }
}

fn get(cx: &mut Context<'_>, pattern: &[u8], describes: bool) -> Outcome {
    let mut rows = options();
    rows.retain(|(option, _)| glob::matches(pattern, option.as_bytes(), glob::Case::Insensitive));
    let has_pairs = cx.out.protocol() == Protocol::Resp2;
    if has_pairs {
        cx.out.array(rows.len());
    } else {
        cx.out.map(rows.len());
    }
    let settings = cx.node.config.snapshot();
    for (option, row) in rows {
        if has_pairs {
            cx.out.array(if describes { 5 } else { 2 });
        }
        cx.out.simple(&option);
        if describes {
            if !has_pairs {
                cx.out.map(2);
            }
            cx.out.simple("Description");
            cx.out.simple(format!("The directive {}", row.name));
            cx.out.simple("Value");
        }
        match &settings.show(row)[..] {
            b"" => cx.out.null(),
            b"yes" => cx.out.bulk("true"),
            b"no" => cx.out.bulk("false"),
            value => cx.out.bulk(value),
        }
    }
    Ok(Flow::Done)
}

fn set(cx: &mut Context<'_>, option: &[u8], value: &[u8]) -> Outcome {
    let found = options()
        .into_iter()
        .find(|(known, _)| option.eq_ignore_ascii_case(known.as_bytes()));
    let (_, row) = found.ok_or(CommandError::new("Invalid option"))?;
    if row.flags.has(directive::Flags::IMMUTABLE) {
        return Err(CommandError::new("Not modifiable at runtime"));
    }
    let value: &[u8] = match &value.to_ascii_lowercase()[..] {
        b"-1" | b"unlimited" if row.name.ends_with("results") => b"2147483648",
        b"true" => b"yes",
        b"false" => b"no",
        _ => value,
    };
    let outcome = cx
        .node
        .config
        .set_many(&[(row.name.as_bytes(), value)], Caller::default());
    outcome.map_err(|why| {
        CommandError::owned(format!("ERR {}", one_line(why.to_string().as_bytes())))
    })?;
    cx.reply_ok()
}
