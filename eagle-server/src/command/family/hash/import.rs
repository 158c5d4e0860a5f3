//! HIMPORT: writes many hashes with the same fields, whose names the client sends only once. From Redis 8.10.

use super::field::notify_set;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::fieldset::with_names;
use crate::command::request::spec::{
    Categories, Command, Docs, Flags, KeyFlags, KeySpec, Traits, help_row,
};
use crate::session::Fieldsets;
use std::collections::HashSet;

const fn docs(summary: &'static str, complexity: &'static str) -> Docs {
    Docs::new("hash", "8.10.0", summary).complexity(complexity)
}

const PER_FIELD: &str = "O(N) for N fields";
const ALL_SHARDS: &[&str] = &["request_policy:all_shards"];
const KEY: &[KeySpec] = &[KeySpec::index(2, &[KeyFlags::OW, KeyFlags::UPDATE])];

/// HIMPORT -- container.
pub(super) const HIMPORT: Command = Command::new(
    "himport",
    -2,
    help,
    docs(
        "Write hashes that have the same fields",
        "Each subcommand has its own cost",
    ),
)
.subcommands(&[&DISCARD, &DISCARDALL, &HELP, &PAIRS, &PREPARE, &SET]);

/// HIMPORT PREPARE fieldset field [field ...] -- names a list of fields, for this connection.
const PREPARE: Command = Command::new(
    "prepare",
    -4,
    prepare,
    docs("Name a list of fields for this connection", PER_FIELD)
        .syntax("fieldset field [field ...]"),
)
.flags(&[Flags::DENYOOM])
.family(Categories::HASH)
.tips(ALL_SHARDS);

fn prepare(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let bytes = cx.session.fieldsets.bytes() + Fieldsets::bytes_of(args.rest());
    if bytes as u64 > cx.config.clients.client_query_buffer_limit {
        return Err(CommandError::new(
            "ERR the fieldsets of this connection would exceed client-query-buffer-limit",
        ));
    }
    let (name, fields, mut seen) = (args.word()?, args.rest(), HashSet::new());
    if !fields.iter().all(|field| seen.insert(field)) {
        return Err(CommandError::new("ERR duplicate field name in fieldset"));
    }
    cx.session.change_fieldsets(|all| all.insert(name, fields));
    cx.reply_ok()
}

/// HIMPORT SET key fieldset value [value ...] -- replaces a hash.
const SET: Command = Command::new(
    "set",
    -5,
    set,
    docs(
        "Replace a hash by the values for a prepared list of fields",
        PER_FIELD,
    )
    .syntax("key fieldset value [value ...]"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.family(Categories::HASH)
.keys(KEY)
.is(Traits::USES_FIELDSET);

fn set(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    // The key's type is checked before the fieldset.
    let key = args.word()?;
    cx.view.hash(cx.db(), key)?;
    with_names(cx.session, args.argv())?;
    let fields = cx
        .session
        .fieldsets
        .get(args.word()?)
        .cloned()
        .unwrap_or_default();
    let pairs = fields
        .iter()
        .map(|field| &**field)
        .zip(args.rest().iter().copied());
    replace(cx, key, &Vec::from_iter(pairs))
}

/// HIMPORT PAIRS key field value [field value ...] -- the form in which a node forwards HIMPORT SET.
const PAIRS: Command = Command::new(
    "pairs",
    -5,
    pairs,
    docs("Replace a hash for a client of another node", PER_FIELD)
        .syntax("key data=<field value> [data=<field value> ...]")
        .internal(),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.family(Categories::HASH)
.keys(KEY);

fn pairs(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let (pairs, []) = args.rest().as_chunks::<2>() else {
        return Err(errors::wrong_arity(&cx.entry.full_name));
    };
    let pairs = pairs.iter().map(|[field, value]| (*field, *value));
    replace(cx, key, &Vec::from_iter(pairs))
}

/// Replicas get DEL and HSET, which every version knows.
fn replace(cx: &mut Context<'_>, key: &[u8], pairs: &[(&[u8], &[u8])]) -> Outcome {
    let db = cx.db();
    cx.view.hash(db, key)?;
    if cx.view.remove(db, key)? {
        cx.effects.instead(db, &[b"DEL", key]);
    }
    cx.view.hash_set_many(db, key, pairs)?;
    let mut words = vec![b"HSET", key];
    words.extend(pairs.iter().flat_map(|(field, value)| [field, value]));
    cx.effects.instead(db, &words);
    notify_set(cx, &words[1..]);
    cx.reply_ok()
}

/// HIMPORT DISCARD fieldset -- forgets a fieldset. Returns whether there was one.
const DISCARD: Command = Command::new(
    "discard",
    3,
    discard,
    docs("Forget a prepared list of fields", PER_FIELD).syntax("fieldset"),
)
.family(Categories::HASH)
.tips(ALL_SHARDS);

fn discard(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let name = args.word()?;
    let was_there = cx.session.change_fieldsets(|all| all.remove(name));
    cx.reply_bool(was_there)
}

/// HIMPORT DISCARDALL -- forgets all fieldsets. Returns their number.
const DISCARDALL: Command = Command::new(
    "discardall",
    2,
    discard_all,
    docs("Forget all prepared lists of fields", PER_FIELD),
)
.family(Categories::HASH)
.tips(ALL_SHARDS);

fn discard_all(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    let count = cx.session.change_fieldsets(std::mem::take).len();
    cx.reply_integer(count as i64)
}

const HELP: Command = help_row("hash", "8.10.0", help).family(Categories::HASH);

fn help(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.reply_help(&[
        "PREPARE <fieldset> <field> [<field> ...]",
        "    Name a list of fields. The name lasts until this connection ends or is reset.",
        "SET <key> <fieldset> <value> [<value> ...]",
        "    Replace the hash <key>, with one value for each field of the list.",
        "DISCARD <fieldset>",
        "    Forget a list.",
        "DISCARDALL",
        "    Forget all lists.",
    ])
}
