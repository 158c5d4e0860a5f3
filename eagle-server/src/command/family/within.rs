//! Commands about all keys, for a client that lives in a [namespace](eagle_cluster::Namespace): KEYS, SCAN, DBSIZE, RANDOMKEY,
//! FLUSHDB, FLUSHALL and `INFO keyspace`.
//!
//! The keys of a namespace are in one slot, which is locked here. Others may have keys in that slot as well, so all of them are
//! looked at.

use super::keyspace::{flush_mode, matches};
use super::search;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::scan::{ScanOptions, Scanned, read_cursor};
use eagle_cluster::Namespace;
use eagle_core::store::DATABASES_MAX;
use eagle_metrics::info::Report;
use rand::RngExt;
use std::ops::Range;

/// KEYS pattern
pub(super) fn keys(cx: &mut Context<'_>, namespace: Namespace, mut args: Args<'_>) -> Outcome {
    let pattern = args.word()?;
    let header = cx.out.deferred();
    let (out, db, mut count) = (&mut *cx.out, cx.session.db, 0);
    cx.view
        .slot_keys(db, namespace.slot(), usize::MAX, &mut |entry| {
            let name = namespace.said(entry.key());
            if let Some(name) = name.filter(|name| matches(pattern, name)) {
                out.bulk(name);
                count += 1;
            }
        });
    cx.out.finish_array(header, count);
    Ok(Flow::Done)
}

/// SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]
pub(super) fn scan(cx: &mut Context<'_>, namespace: Namespace, mut args: Args<'_>) -> Outcome {
    let cursor = read_cursor(args.word()?, cx.config.manners())?;
    let options = ScanOptions::parse(args, Scanned::Keys, cx.config.manners())?;
    let everything = ScanOptions {
        pattern: None,
        ..options
    };
    let (view, db, slot) = (&cx.view, cx.session.db, namespace.slot());
    let mut found = Vec::new();
    let next = cx.scan_table(cursor, |position| {
        view.scan_slot(db, slot, position, options.count, &mut |entry, is_live| {
            let name = namespace.said(entry.key());
            if name.is_some_and(|name| options.matches(name)) {
                everything.take((view, db), entry, is_live, &mut found);
            }
        })
        .unwrap_or(0)
    });
    cx.out.array(2);
    cx.out.bulk_display(next);
    cx.out.array(found.len());
    for key in found {
        cx.out.bulk(namespace.said(key).unwrap_or(key));
    }
    Ok(Flow::Done)
}

/// DBSIZE
pub(super) fn size(cx: &mut Context<'_>, namespace: Namespace) -> Outcome {
    let mut count = 0;
    let (db, slot) = (cx.session.db, namespace.slot());
    // Expired keys count until they are removed, as everywhere.
    cx.view.scan_slot(db, slot, 0, usize::MAX, &mut |entry, _| {
        count += i64::from(namespace.said(entry.key()).is_some());
    });
    cx.reply_integer(count)
}

/// The section of INFO about the keyspace.
pub(super) fn keyspace(report: &mut Report, cx: &Context<'_>, namespace: Namespace) {
    for db in 0..DATABASES_MAX as u8 {
        let (mut keys, mut expires, mut ttl_sum) = (0u64, 0u64, 0u64);
        let slot = namespace.slot();
        cx.view.slot_keys(db, slot, usize::MAX, &mut |entry| {
            if namespace.said(entry.key()).is_some() {
                keys += 1;
                if let Some(at_ms) = entry.ttl_at() {
                    expires += 1;
                    ttl_sum = ttl_sum.saturating_add(at_ms.saturating_sub(cx.now_ms));
                }
            }
        });
        if keys > 0 {
            let mean = ttl_sum.checked_div(expires).unwrap_or(0);
            let line = format!("keys={keys},expires={expires},avg_ttl={mean}");
            report.field(&format!("db{db}"), line);
        }
    }
}

/// RANDOMKEY
pub(super) fn random_key(cx: &mut Context<'_>, namespace: Namespace) -> Outcome {
    let (mut drawn, mut count) = (None, 0u64);
    let slot = namespace.slot();
    cx.view
        .slot_keys(cx.session.db, slot, usize::MAX, &mut |entry| {
            if let Some(name) = namespace.said(entry.key()) {
                count += 1;
                // Each takes the place of those before with a chance that leaves all of them equal.
                if rand::rng().random_range(0..count) == 0 {
                    drawn = Some(name.to_vec());
                }
            }
        });
    match drawn {
        Some(name) => cx.reply_bulk(&name),
        None => cx.reply_null(),
    }
}

/// FLUSHDB [ASYNC | SYNC]
pub(super) fn flush_db(cx: &mut Context<'_>, namespace: Namespace, args: Args<'_>) -> Outcome {
    flush_databases(cx, namespace, args, cx.db()..cx.db() + 1)
}

/// FLUSHALL [ASYNC | SYNC]
pub(super) fn flush_all(cx: &mut Context<'_>, namespace: Namespace, args: Args<'_>) -> Outcome {
    flush_databases(cx, namespace, args, 0..DATABASES_MAX as u8)
}

fn flush_databases(
    cx: &mut Context<'_>,
    namespace: Namespace,
    args: Args<'_>,
    databases: Range<u8>,
) -> Outcome {
    flush_mode(cx, args)?;
    databases
        .clone()
        .try_for_each(|db| flush(cx, namespace, db).map(drop))?;
    let entries = search::drop_in_namespace(cx, databases)?;
    search::spread_after(cx, args.argv(), entries, |cx| cx.reply_ok())
}

/// Removes the keys of the namespace from `db`.
fn flush(cx: &mut Context<'_>, namespace: Namespace, db: u8) -> Outcome {
    /// Keys that one request of the stream removes.
    const REMOVED_MAX: usize = 256;
    let mut own: Vec<Box<[u8]>> = Vec::new();
    cx.view
        .slot_keys(db, namespace.slot(), usize::MAX, &mut |entry| {
            if namespace.said(entry.key()).is_some() {
                own.push(entry.key().into());
            }
        });
    for key in &own {
        cx.view.remove(db, key)?;
    }
    // Replicas know of no namespace.
    cx.effects.none();
    for keys in own.chunks(REMOVED_MAX) {
        let mut words: Vec<&[u8]> = vec![b"UNLINK"];
        words.extend(keys.iter().map(|key| &**key));
        cx.effects.also(db, &words);
    }
    Ok(Flow::Done)
}
