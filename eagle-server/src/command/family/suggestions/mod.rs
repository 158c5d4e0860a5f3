//! The commands of suggestions. Their dictionaries are keys, and have nothing to do with indexes.

mod entry;
mod files;

pub(super) use entry::TYPE;

use super::search::error;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors;
use crate::command::request::spec::{Command, Docs, Family, Flags, KeyFlags, KeySpec, Scope};
use eagle_base::config::EventClasses;
use eagle_core::resp::Protocol;
use eagle_core::store::types::suggestions::SuggestionsRef;
use eagle_core::store::{StoreError, View};
use eagle_search::suggest::{Addition, Dictionary, Edits, Lookup, Records};

const FAMILY: Family = Family {
    name: "suggestion",
    commands: &[&SUGADD, &SUGDEL, &SUGGET, &SUGLEN],
};

const fn docs(summary: &'static str, syntax: &'static str) -> Docs {
    Docs::new("module", "8.0.0", summary).syntax(syntax)
}

/// The records of a dictionary in the pool.
struct Stored<'v>(SuggestionsRef<'v>);

impl Records for Stored<'_> {
    fn count(&self) -> u64 {
        self.0.count()
    }

    fn starting_at<'s>(
        &'s self,
        name: &[u8],
    ) -> Box<dyn Iterator<Item = (&'s [u8], &'s [u8])> + 's> {
        Box::new(SuggestionsRef::<'s>::starting_at(&self.0, name))
    }
}

/// Calls `look` with the dictionary at `key`, which may be missing.
fn read<T>(
    view: &View<'_>,
    db: u8,
    key: &[u8],
    look: impl FnOnce(Dictionary<'_>) -> T,
) -> Result<T, StoreError> {
    let stored = view.suggestions(db, key)?.map(Stored);
    Ok(look(Dictionary(
        stored.as_ref().map(|stored| stored as &dyn Records),
    )))
}

/// Creates the key if it is missing.
fn write(view: &mut View<'_>, db: u8, key: &[u8], edits: &Edits) -> Result<(), StoreError> {
    let records = edits
        .iter()
        .map(|(name, value)| (&name[..], value.as_deref()));
    view.write_suggestions(db, key, &records.collect::<Vec<_>>())
}

/// FT.SUGADD key string score \[INCR\] \[PAYLOAD payload\] -- replies the number of suggestions.
const SUGADD: Command = Command::new(
    "ft.sugadd",
    -4,
    add,
    docs(
        "Add a suggestion to a dictionary",
        "key string score:double [INCR] [PAYLOAD payload]",
    ),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::UPDATE])]);

fn add(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    if args.len() > 6 {
        return Err(errors::wrong_arity(&cx.entry.full_name));
    }
    let (key, db) = (args.word()?, cx.db());
    let addition = Addition::parse(args.rest()).map_err(error)?;
    let (edits, is_new) = read(&cx.view, db, key, |old| {
        (addition.edits(old), old.0.is_none())
    })?;
    // As in Redis, an ignored suggestion still creates the key.
    if is_new || !edits.is_empty() {
        let values = edits.iter().filter_map(|(_, value)| value.as_ref());
        eagle_budget::store(values.map(Vec::len).sum());
        write(&mut cx.view, db, key, &edits)?;
        cx.notify(TYPE.events, "ft.sugadd", key);
    }
    let count = read(&cx.view, db, key, |dictionary| dictionary.count())?;
    cx.reply_integer(count as i64)
}

/// FT.SUGDEL key string -- replies whether the dictionary had the text. The key goes with its last suggestion.
const SUGDEL: Command = Command::new(
    "ft.sugdel",
    3,
    delete,
    docs("Delete a suggestion from a dictionary", "key string"),
)
.flags(&[Flags::WRITE])
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::DELETE])]);

fn delete(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, text, db) = (args.word()?, args.word()?, cx.db());
    let (edits, count) = read(&cx.view, db, key, |old| (old.remove(text), old.count()))?;
    let is_found = !edits.is_empty();
    if is_found {
        write(&mut cx.view, db, key, &edits)?;
        cx.notify(TYPE.events, "ft.sugdel", key);
    }
    if count == u64::from(is_found) && cx.view.remove(db, key)? {
        cx.notify(EventClasses::GENERIC, "del", key);
    }
    cx.reply_bool(is_found)
}

/// FT.SUGGET key prefix \[options\] -- replies the best suggestions for a prefix.
const SUGGET: Command = Command::new(
    "ft.sugget",
    -3,
    get,
    docs(
        "Get the best suggestions for a prefix",
        "key prefix [FUZZY] [WITHSCORES] [WITHPAYLOADS] [TRIM] [MAX max:integer]",
    ),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn get(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    if args.len() > 9 {
        return Err(errors::wrong_arity(&cx.entry.full_name));
    }
    let key = args.word()?;
    let lookup = Lookup::parse(args.rest()).map_err(error)?;
    let reply = read(&cx.view, cx.db(), key, |dictionary| {
        cx.note_lookup(dictionary.0.is_some());
        lookup.reply(dictionary)
    })?;
    let resp3 = cx.out.protocol() == Protocol::Resp3;
    cx.out.raw(&eagle_search::written(reply, resp3));
    Ok(Flow::Done)
}

/// FT.SUGLEN key -- replies the number of suggestions.
const SUGLEN: Command = Command::new(
    "ft.suglen",
    2,
    length,
    docs("Count the suggestions of a dictionary", "key"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.keys(&[KeySpec::index(1, &[KeyFlags::RO])]);

fn length(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let count = read(&cx.view, cx.db(), args.word()?, |dictionary| {
        cx.note_lookup(dictionary.0.is_some());
        dictionary.count()
    })?;
    cx.reply_integer(count as i64)
}
