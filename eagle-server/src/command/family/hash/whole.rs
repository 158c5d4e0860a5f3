//! Hashes as a whole: HLEN, HGETALL, HKEYS, HVALS, HSCAN.

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::scan::{O_SCAN, ScanOptions, Scanned, read_cursor};
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec, Scope};
use eagle_core::store::ReadScope;

/// HLEN key -- the number of fields; 0 if there is no hash. Expired fields count until they are deleted.
pub(super) const HLEN: Command = Command::new(
    "hlen",
    2,
    hlen,
    Docs::new("hash", "2.0.0", "Count the fields of a hash")
        .complexity("O(1)")
        .syntax("key"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.family(Categories::HASH)
.keys(&[KeySpec::index(1, &[KeyFlags::RO])]);

fn hlen(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let len = cx
        .noted(cx.view.hash(cx.db(), key))?
        .map_or(0, |hash| hash.len());
    cx.reply_integer(len as i64)
}

/// HGETALL key -- all fields and values.
pub(super) const HGETALL: Command = Command::new(
    "hgetall",
    2,
    hgetall,
    Docs::new("hash", "2.0.0", "Read a whole hash")
        .complexity("O(N) for a hash of N fields")
        .syntax("key"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::HASH)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])])
.tips(&["nondeterministic_output_order"]);

fn hgetall(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let hash = cx.noted(cx.view.hash(cx.db(), key))?;
    cx.out.map(hash.map_or(0, |hash| hash.live_len() as usize));
    for (field, value) in hash
        .iter()
        .flat_map(|hash| ReadScope::per_item(hash.iter()))
    {
        cx.out.bulk(field);
        cx.out.bulk(value);
    }
    Ok(Flow::Done)
}

/// HKEYS key -- all fields.
pub(super) const HKEYS: Command = Command::new(
    "hkeys",
    2,
    hkeys,
    Docs::new("hash", "2.0.0", "List the names of a hash's fields")
        .complexity("O(N) for a hash of N fields")
        .syntax("key"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::HASH)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])])
.tips(&["nondeterministic_output_order"]);

fn hkeys(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let hash = cx.noted(cx.view.hash(cx.db(), args.word()?))?;
    cx.out
        .array(hash.map_or(0, |hash| hash.live_len() as usize));
    if let Some(hash) = hash {
        hash.show_names(|name| cx.out.bulk(name));
    }
    Ok(Flow::Done)
}

/// HVALS key -- all values.
pub(super) const HVALS: Command = Command::new(
    "hvals",
    2,
    hvals,
    Docs::new(
        "hash",
        "2.0.0",
        "List the values of a hash, without their names",
    )
    .complexity("O(N) for a hash of N fields")
    .syntax("key"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::HASH)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])])
.tips(&["nondeterministic_output_order"]);

fn hvals(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let hash = cx.noted(cx.view.hash(cx.db(), key))?;
    cx.out
        .array(hash.map_or(0, |hash| hash.live_len() as usize));
    for (_, value) in hash
        .iter()
        .flat_map(|hash| ReadScope::per_item(hash.iter()))
    {
        cx.out.bulk(value);
    }
    Ok(Flow::Done)
}

/// HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES] -- some fields with their values, and the next cursor.
pub(super) const HSCAN: Command = Command::new(
    "hscan",
    -3,
    hscan,
    Docs::new(
        "hash",
        "2.8.0",
        "Walk through a hash, a few fields per call",
    )
    .complexity(O_SCAN)
    .syntax("key cursor [MATCH pattern] [COUNT count] [NOVALUES]{7.4.0}"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::HASH)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])])
.tips(&["nondeterministic_output"]);

fn hscan(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, cursor) = (
        args.word()?,
        read_cursor(args.word()?, cx.config.dialect())?,
    );
    let (mut next, mut names_only) = (0, false);
    let mut pairs = Vec::new();
    // Without a hash the options are not checked, as in Redis.
    if let Some(hash) = cx.noted(cx.view.hash(cx.db(), key))? {
        let options = ScanOptions::parse(args, Scanned::Hash, cx.config.dialect())?;
        names_only = options.names_only;
        next = cx.scan_table(cursor, |position| {
            hash.scan(position, options.count, &mut |field, value| {
                if options.matches(field) {
                    pairs.push((field, value));
                }
            })
        })?;
    }
    cx.out.array(2);
    cx.out.bulk_display(next);
    cx.out.array(if names_only { 1 } else { 2 } * pairs.len());
    for (field, value) in pairs {
        cx.out.bulk(field);
        if !names_only {
            cx.out.bulk(value);
        }
    }
    Ok(Flow::Done)
}
