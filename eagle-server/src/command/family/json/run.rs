//! Runs a command of `eagle_json` on the document of a key: stores its change, and writes its reply.

use crate::command::request::args::Args;
use crate::command::request::context::{Again, Context, Flow, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::types::modules::family;
use crate::indexing::StoredJson;
use crate::session::Origin;
use eagle_base::config::{Config, EventClasses};
use eagle_core::resp::{Protocol, Writer};
use eagle_core::store::types::json::JsonRef;
use eagle_core::store::{StoreError, View};
use eagle_json::command::{self, Call, Change, Done, Reply};
use eagle_json::{Changes, Parsed, Pieces, Rules};
use smallvec::SmallVec;

type Command = fn(&Call<'_>) -> command::Outcome;

pub(super) fn store(
    view: &mut View<'_>,
    db: u8,
    key: &[u8],
    changes: &Changes,
    replaces: bool,
) -> Result<(), StoreError> {
    let pieces: SmallVec<_, 4> = changes
        .iter()
        .map(|(number, piece)| (*number, piece.as_deref()))
        .collect();
    eagle_budget::store(
        pieces
            .iter()
            .filter_map(|(_, piece)| piece.map(<[u8]>::len))
            .sum(),
    );
    view.write_json(db, key, &pieces, replaces)
}

fn rules(cx: &Context<'_>) -> Rules {
    Rules {
        family: family(&cx.config),
        is_trusted: cx.origin().has_run_before(),
    }
}

fn call(
    cx: &Context<'_>,
    found: Result<Option<JsonRef<'_>>, StoreError>,
    args: &[&[u8]],
    command: Command,
) -> Result<Done, CommandError> {
    let rules = rules(cx);
    let stored = found
        .map_err(|_| CommandError::new(rules.not_a_document()))?
        .map(StoredJson);
    let call = Call {
        rules,
        is_resp3: cx.out.protocol() == Protocol::Resp3,
        name: &cx.entry.full_name,
        args,
        document: stored.as_ref().map(|stored| stored as &dyn Pieces),
        is_replicated: cx.effects.are_wanted(),
    };
    command(&call).map_err(|error| CommandError::owned(error.into_owned()))
}

pub(super) fn read(cx: &mut Context<'_>, mut args: Args<'_>, command: Command) -> Outcome {
    let found = cx.view.json(cx.db(), args.word()?);
    if matches!(found, Ok(Some(json)) if !json.is_packed()) && !cx.view.may_write() {
        cx.again = Some(Again::WithKeys);
        return Ok(Flow::Done);
    }
    cx.note_lookup(!matches!(found, Ok(None)));
    let done = call(cx, found, args.rest(), command)?;
    reply(cx.out, &cx.config, done.reply);
    Ok(Flow::Done)
}

pub(super) fn write(cx: &mut Context<'_>, mut args: Args<'_>, command: Command) -> Outcome {
    let result = change(cx, args.word()?, args.rest(), command)?;
    reply(cx.out, &cx.config, result);
    Ok(Flow::Done)
}

pub(super) fn del(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let keeps_empty = is_replayed(cx) && cx.node.replication.following.is_from_before_redis_8();
    write(
        cx,
        args,
        if keeps_empty {
            command::del_keeping_empty
        } else {
            command::del
        },
    )
}

/// Whether the request comes from a primary or an append-only file.
fn is_replayed(cx: &Context<'_>) -> bool {
    matches!(cx.origin(), Origin::Primary | Origin::File)
}

/// Runs a replayed write that needs a document, which is missing. The write has succeeded at its origin, so that is a Redis
/// before 8 which has kept an emptied document, though no snapshot has told its version.
#[cold]
fn call_on_emptied(
    cx: &mut Context<'_>,
    key: &[u8],
    args: &[&[u8]],
    command: Command,
) -> Result<Option<Done>, StoreError> {
    let db = cx.db();
    for text in [b"{}", b"[]"] {
        let Ok(empty) = Parsed::stored(text) else {
            unreachable!("the text is JSON")
        };
        store(&mut cx.view, db, key, &empty.into_pieces(), true)?;
        if let Ok(done) = call(cx, cx.view.json(db, key), args, command)
            && !matches!(done.change, Change::None)
        {
            return Ok(Some(done));
        }
    }
    cx.view.remove(db, key).map(|_| None)
}

fn change(
    cx: &mut Context<'_>,
    key: &[u8],
    args: &[&[u8]],
    command: Command,
) -> Result<Reply, CommandError> {
    let db = cx.db();
    let mut done = call(cx, cx.view.json(db, key), args, command);
    if is_replayed(cx)
        && matches!(
            done,
            Err(_)
                | Ok(Done {
                    reply: Reply::Null,
                    change: Change::None,
                    ..
                })
        )
        && cx.view.find(db, key).is_none()
        && let Some(repeated) = call_on_emptied(cx, key, args, command)?
    {
        done = Ok(repeated);
    }
    let done = done?;
    match &done.change {
        Change::None => return Ok(done.reply),
        Change::Edit(changes) => store(&mut cx.view, db, key, changes, false)?,
        Change::Replace(changes) => store(&mut cx.view, db, key, changes, true)?,
        Change::RemoveKey => _ = cx.view.remove(db, key)?,
    }
    for (name, rest) in done.instead.iter().flatten() {
        let words: Vec<&[u8]> = [name.as_bytes(), key]
            .into_iter()
            .chain(rest.iter().map(Vec::as_slice))
            .collect();
        eagle_budget::need(words.iter().map(|word| word.len()).sum());
        cx.effects.instead(db, &words);
    }
    if done.sets_root() {
        settle_expiry(cx, key, matches!(done.change, Change::Replace(_)))?;
    }
    let class = if family(&cx.config).json_events_are_generic() {
        EventClasses::GENERIC
    } else {
        EventClasses::MODULE
    };
    let name = cx.entry.command.name;
    cx.notify(
        class,
        if name == "json.forget" {
            "json.del"
        } else {
            name
        },
        key,
    );
    Ok(done.reply)
}

/// JSON.SET of the root removes the key's expiry in Valkey, and keeps it in Redis. So replicas are told the outcome.
fn settle_expiry(cx: &mut Context<'_>, key: &[u8], is_replaced: bool) -> Result<(), StoreError> {
    let db = cx.db();
    let removes = is_replaced && family(&cx.config).set_of_root_removes_expiry();
    if !removes && !cx.effects.are_wanted() {
        return Ok(());
    }
    match cx.view.find(db, key).and_then(|entry| entry.ttl_at()) {
        None => {}
        Some(_) if removes => {
            cx.view.set_ttl(db, key, None)?;
            cx.effects.also(db, &[b"PERSIST", key]);
        }
        Some(at_ms) => {
            let mut buffer = itoa::Buffer::new();
            let words: [&[u8]; 3] = [b"PEXPIREAT", key, buffer.format(at_ms).as_bytes()];
            cx.effects.also(db, &words);
        }
    }
    Ok(())
}

pub(super) fn mget(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let (keys, path) = args.rest().split_at(args.len() - 1);
    cx.out.array(keys.len());
    for key in keys {
        let _scope = eagle_core::store::ReadScope::begin();
        let found = cx.view.json(cx.db(), key);
        cx.note_lookup(!matches!(found, Ok(None)));
        let found = match found {
            Err(_) if family(&cx.config).mget_hides_errors() => Ok(None),
            found => found,
        };
        let done = call(cx, found, path, command::get_of_many)?;
        reply(cx.out, &cx.config, done.reply);
    }
    Ok(Flow::Done)
}

/// An error undoes the changes of the keys before it.
pub(super) fn mset(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    if !args.len().is_multiple_of(3) {
        return Err(CommandError::new(
            "ERR wrong number of arguments for 'json.mset' command",
        ));
    }
    for words in args.rest().chunks(3) {
        let _scope = eagle_core::store::ReadScope::begin();
        change(cx, words[0], &words[1..], command::set_of_many)?;
    }
    cx.reply_ok()
}

fn reply(out: &mut Writer, config: &Config, value: Reply) {
    let form = config.dialect().double_form;
    let double = |out: &mut Writer, number| out.double_text(form.text(number).as_bytes());
    value.write(out, &double);
}
