//! FT.ADD, FT.DEL, FT.GET and FT.MGET: the deprecated commands for single documents.
//!
//! They are routed by their keys, like the commands of hashes, and replicas get HSET and DEL in their place.

use super::names::{self, UNKNOWN};
use super::{define, error};
use crate::command::family::hash;
use crate::command::request::args::Args;
use crate::command::request::context::{Again, Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::run::routing::WAIT;
use crate::command::service::search::definitions::Edit;
use crate::command::service::search::spreading;
use crate::indexing::StoredJson;
use eagle_base::config::EventClasses;
use eagle_core::resp::Protocol;
use eagle_core::store::key_slot;
use eagle_search::command::document::{self, Addition};
use eagle_search::schema::Schema;
use eagle_search::{Record, Reply, Value};

/// Runs `work` with the index that the first argument names, once this node has the cluster's definitions.
fn with_index(
    cx: &mut Context<'_>,
    mut args: Args<'_>,
    work: impl FnOnce(&mut Context<'_>, Args<'_>, &Schema) -> Outcome,
) -> Outcome {
    let cluster = cx
        .node
        .cluster
        .as_ref()
        .filter(|_| cx.may_block && cx.origin().may_wait());
    if cluster.is_some_and(|cluster| spreading::must_wait(cx.thread, &cluster.topology())) {
        return Ok(WAIT);
    }
    let schema = names::find(cx, args.word()?).ok_or(UNKNOWN)?;
    let indexes = cx.node.indexes();
    indexes.note_use(&cx.node.keyspace, cx.db(), &schema.name);
    work(cx, args, &schema)
}

/// Returns whether the key existed.
fn remove(cx: &mut Context<'_>, key: &[u8]) -> Result<bool, CommandError> {
    let db = cx.db();
    let is_removed = cx.view.remove(db, key)?;
    if is_removed {
        cx.effects.instead(db, &[b"DEL", key]);
        cx.notify(EventClasses::GENERIC, "del", key);
    }
    Ok(is_removed)
}

/// FT.ADD index key score \[options\] FIELDS field value ...
pub(super) fn add(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    with_index(cx, args, |cx, mut args, schema| {
        let (key, db) = (args.word()?, cx.db());
        let addition = Addition::parse(args.rest()).map_err(error)?;
        let old = cx
            .view
            .hash(db, key)
            .or(Err(CommandError::new("Invalid Redis key")))?;
        match old {
            None if addition.needs_key => return Err(CommandError::new("Document does not exist")),
            Some(_) if !addition.replaces => {
                return Err(CommandError::new("Document already exists"));
            }
            Some(old)
                if !addition
                    .admits(schema, |name| old.get(name))
                    .map_err(error)? =>
            {
                cx.out.simple("NOADD");
                return Ok(Flow::Done);
            }
            _ => {}
        }
        let adapted = addition.adapted(schema);
        // Refuse to change the schema of an index with SKIPINITIALSCAN. The change would rebuild the index from all keys, and dropping it
        // with DD would then also delete the keys that it had skipped.
        if adapted.is_some() && schema.skips_scan {
            return Err(CommandError::new(
                "ERR With SKIPINITIALSCAN, FT.CREATE must name the fields for the options of FT.ADD: SCORE_FIELD __score, \
                 LANGUAGE_FIELD __language, PAYLOAD_FIELD __payload",
            ));
        }
        if adapted.is_some() && !cx.view.try_extend(None) {
            return Err(cx.repeat_or_abort(
                Again::WithAll,
                "ERR Changing the index needs a slot that another client holds",
            ));
        }
        if !addition.is_partial {
            remove(cx, key)?;
        }
        let words: Vec<&[u8]> = [&b"HSET"[..], key]
            .into_iter()
            .chain(addition.pairs())
            .collect();
        if words.len() > 2 {
            hash::set_fields(cx, Args::new(&words, 1))?;
            hash::notify_set(cx, &words[1..]);
            cx.effects.instead(db, &words);
        }
        match adapted {
            Some(adapted) => define::change(cx, &args, &[Edit::define(db, adapted)]),
            None => cx.reply_ok(),
        }
    })
}

/// FT.DEL index key \[DD\] -- deletes the key, whether the index covers it or not.
pub(super) fn delete(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    if args.len() > 3 {
        return Err(errors::wrong_arity(&cx.entry.full_name));
    }
    with_index(cx, args, |cx, mut args, _| {
        let is_removed = remove(cx, args.word()?)?;
        cx.reply_bool(is_removed)
    })
}

/// FT.GET index key
pub(super) fn get(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    with_index(cx, args, |cx, mut args, schema| {
        reply_document(cx, schema, args.word()?);
        Ok(Flow::Done)
    })
}

/// FT.MGET index key \[key ...\]
pub(super) fn get_many(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    with_index(cx, args, |cx, args, schema| {
        cx.out.array(args.len());
        args.rest()
            .iter()
            .for_each(|key| reply_document(cx, schema, key));
        Ok(Flow::Done)
    })
}

fn reply_document(cx: &mut Context<'_>, schema: &Schema, key: &[u8]) {
    let of_value = |value| {
        let record = Record {
            key,
            slot: key_slot(key),
            expiry: None,
            field_expiry: None,
            value,
        };
        document::reply(schema, &record)
    };
    let fields: Option<Vec<_>> = cx
        .view
        .hash(cx.db(), key)
        .ok()
        .flatten()
        .map(|hash| hash.iter().collect());
    let json = cx.view.json(cx.db(), key).ok().flatten().map(StoredJson);
    let value = fields
        .as_deref()
        .map(Value::Hash)
        .or(json.as_ref().map(|json| Value::Json(json)));
    cx.note_lookup(value.is_some());
    let reply = value.map_or(Reply::Null, of_value);
    let resp3 = cx.out.protocol() == Protocol::Resp3;
    let written = eagle_search::written(reply, resp3);
    let read = fields.iter().flatten();
    eagle_budget::spend_bytes(read.map(|(name, value)| name.len() + value.len()).sum());
    eagle_budget::need(written.len());
    cx.out.raw(&written);
}
