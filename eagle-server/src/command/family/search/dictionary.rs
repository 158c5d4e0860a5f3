//! FT.DICTADD, FT.DICTDEL and FT.DICTDUMP: the dictionaries of FT.SPELLCHECK, which are kept like definitions of indexes.

use super::later::{later, spread_after};
use super::{define, error, names};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::service::search::definitions::Edit;
use crate::command::service::search::spreading;
use eagle_search::Reply;
use eagle_search::schema::{Dictionary, Schema};
use std::sync::Arc;

/// The definition that has the name of the client's dictionary `name`.
fn holder(cx: &Context<'_>, name: &[u8]) -> Option<Arc<Schema>> {
    names::holder(cx, &Dictionary::definition_name(&names::stored(cx, name)))
}

pub(super) fn find(cx: &Context<'_>, name: &[u8]) -> Option<Dictionary> {
    holder(cx, name)?.dictionary.clone()
}

/// Replaces a dictionary, and replies with the number of terms that have come or gone. A dictionary without terms does not exist.
fn change(
    cx: &mut Context<'_>,
    mut args: Args<'_>,
    make: fn(&Dictionary, &[&[u8]]) -> Result<Dictionary, eagle_search::Error>,
) -> Outcome {
    let name = args.word()?;
    let holder = holder(cx, name);
    let old = match &holder {
        Some(schema) => schema.dictionary.clone(),
        None => Some(Dictionary::default()),
    };
    let old = old.ok_or(CommandError::new(
        "ERR An index has the name that this dictionary needs",
    ))?;
    let new = make(&old, args.rest()).map_err(error)?;
    let (before, after) = (old.terms().count(), new.terms().count());
    let edits = match holder {
        _ if before == after => Vec::new(),
        Some(schema) if after == 0 => vec![Edit::drop(cx.db(), &schema)],
        _ => {
            if before == 0 {
                define::check_count(cx)?;
            }
            let schema = new.into_definition(&names::stored(cx, name));
            vec![Edit::define(cx.db(), schema.map_err(error)?)]
        }
    };
    define::check_cluster(cx, &edits)?;
    let entries = define::record(cx, &edits)?;
    let count = before.abs_diff(after);
    if cx.may_block && !entries.is_empty() {
        return later(cx, args.argv(), async move |thread| {
            let spread = spreading::spread(&thread, &entries).await;
            spread.map(|()| eagle_search::written(Reply::count(count), false))
        });
    }
    spread_after(cx, args.argv(), entries, move |cx| {
        cx.out.integer(count as i64);
        Ok(Flow::Done)
    })
}

pub(super) fn add(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    change(cx, args, Dictionary::with)
}

pub(super) fn delete(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    change(cx, args, |old, terms| Ok(old.without(terms)))
}

pub(super) fn dump(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let dictionary = find(cx, args.word()?).unwrap_or_default();
    cx.out.set(dictionary.terms().count());
    for term in dictionary.terms() {
        cx.out.bulk(term);
    }
    Ok(Flow::Done)
}
