//! Fields whose time is over: those that a command finds expired, and those that it gives a time in the past.

use crate::command::request::context::Context;
use crate::command::request::errors::CommandError;
use eagle_base::config::special::EventClasses;

/// Removes those of these fields that have expired, unless the dialect leaves that to the cycle.
pub(super) fn remove_expired(
    cx: &mut Context<'_>,
    key: &[u8],
    fields: &[&[u8]],
) -> Result<(), CommandError> {
    if !cx.config.dialect().leaves_expired_fields {
        cx.view.hash_lapse(cx.session.db, key, fields)?;
    }
    Ok(())
}

/// Those of these fields that have expired and were left to the cycle, each once. A write treats them as missing.
pub(super) fn left_expired<'f>(
    cx: &Context<'_>,
    key: &[u8],
    fields: impl Iterator<Item = &'f [u8]>,
) -> Result<Vec<&'f [u8]>, CommandError> {
    if !cx.config.dialect().leaves_expired_fields {
        return Ok(Vec::new());
    }
    let hash = cx.view.hash(cx.db(), key)?;
    let Some(hash) = hash.filter(|hash| hash.may_have_expired()) else {
        return Ok(Vec::new());
    };
    let mut expired: Vec<&[u8]> = fields.filter(|field| hash.has_expired(field)).collect();
    expired.sort_unstable();
    expired.dedup();
    Ok(expired)
}

/// Prepares a write to a field that was just found missing. Returns whether it is still there but has expired: then the
/// write must replace it with its expiry, also at replicas.
pub(super) fn make_way(
    cx: &mut Context<'_>,
    key: &[u8],
    field: &[u8],
) -> Result<bool, CommandError> {
    if !cx.view.has_met_fields() {
        return Ok(false);
    }
    remove_expired(cx, key, &[field])?;
    Ok(!left_expired(cx, key, std::iter::once(field))?.is_empty())
}

/// Counts fields as expired that a write has replaced or removed, and raises their event.
pub(super) fn note_expired(cx: &mut Context<'_>, key: &[u8], fields: &[&[u8]]) {
    if !fields.is_empty() {
        cx.node.keyspace.add_expired_fields(fields.len());
        cx.notify_fields("hexpired", key, fields.iter().copied());
    }
}

/// Tells replicas and listeners of fields that were removed because they were given a time in the past.
pub(super) fn note_past(cx: &mut Context<'_>, key: &[u8], fields: &[&[u8]]) {
    if cx.config.dialect().past_time_expires {
        delete_at_once_instead(cx, key, fields);
        note_expired(cx, key, fields);
    } else {
        delete_instead(cx, key, fields);
        cx.node.keyspace.add_expired_fields(fields.len());
        cx.notify_fields("hdel", key, fields.iter().copied());
    }
    notify_if_gone(cx, key);
}

/// Replicates the command as deletions of fields, one by one.
pub(super) fn delete_instead(cx: &mut Context<'_>, key: &[u8], fields: &[&[u8]]) {
    let db = cx.db();
    for field in fields {
        cx.effects.instead(db, &[b"HDEL", key, field]);
    }
}

/// Replicates the command as one deletion of fields.
pub(super) fn delete_at_once_instead(cx: &mut Context<'_>, key: &[u8], fields: &[&[u8]]) {
    if cx.effects.are_wanted() && !fields.is_empty() {
        let words = [&[&b"HDEL"[..], key], fields].concat();
        cx.effects.instead(cx.session.db, &words);
    }
}

/// Raises the `del` event if the hash is gone because its last fields were removed.
pub(super) fn notify_if_gone(cx: &mut Context<'_>, key: &[u8]) {
    if cx.view.peek(cx.db(), key).is_none() {
        cx.notify(EventClasses::GENERIC, "del", key);
    }
}
