//! The rows of the commands.

use super::keys::run;
use super::{by_label, moving, read};
use crate::command::request::args::Args;
use crate::command::request::context::Context;
use crate::command::request::forwarding::{Forwarding, Gather, Merge, Timeout};
use crate::command::request::spec::{
    Command, Docs, Family, Flags, Handler, KeyFlags, KeySpec, Scope, Traits,
};
use eagle_core::text::integer::parse_i64;
use eagle_series::commands;

const UPDATE: &[KeyFlags] = &[KeyFlags::RW, KeyFlags::UPDATE];
const WRITTEN: &[KeySpec] = &[KeySpec::index(1, UPDATE)];
const ACCESS: &[KeyFlags] = &[KeyFlags::RO, KeyFlags::ACCESS];
const READ: &[KeySpec] = &[KeySpec::index(1, ACCESS)];
const COUNTED: &[KeySpec] = &[KeySpec::key_num(1, ACCESS)];
/// A rule shows the samples of its source to the readers of its target.
const ENDS: &[KeySpec] = &[
    KeySpec::index(1, &[KeyFlags::RW, KeyFlags::ACCESS, KeyFlags::UPDATE]),
    KeySpec::index(2, UPDATE),
];

const GROWS: &[Flags] = &[Flags::WRITE, Flags::DENYOOM];

const fn row(
    name: &'static str,
    arity: i16,
    flags: &[Flags],
    handler: Handler,
    [summary, syntax]: [&'static str; 2],
) -> Command {
    let docs = Docs::new("module", "1.0.0", summary).syntax(syntax);
    let command = Command::new(name, arity, handler, docs)
        .flags(flags)
        .scope(Scope::Keys)
        .is(Traits::FOLLOWS_RULES);
    let keys = if command.flags.has(Flags::WRITE) {
        WRITTEN
    } else {
        READ
    };
    command.keys(keys)
}

const fn query(name: &'static str, arity: i16, texts: [&'static str; 2]) -> Command {
    row(name, arity, &[Flags::READONLY], by_label::answer, texts)
        .keys(&[])
        .is(Traits::LOCKS_LATE)
        .is(Traits::ASKS_ALL_SHARDS)
        .forwarded(Forwarding::Whole(Gather::Keys))
}

const fn internal(mut command: Command) -> Command {
    command.docs = command.docs.internal();
    command
}

const fn since_8_10(mut command: Command) -> Command {
    command.docs.since = "8.10.0";
    command
}

const fn join(name: &'static str, handler: Handler, summary: &'static str) -> Command {
    const SYNTAX: &str = "numkeys key [key ...] from to [LATEST] [FILTER_BY_TS timestamp [timestamp ...]] \
        [FILTER_BY_VALUE values=<min max>] [COUNT count] [ALIGN alignment] \
        [AGGREGATION aggregation=<aggregators [aggregators ...] duration>] [BUCKETTIMESTAMP edge] [EMPTY]";
    let flags = &[Flags::READONLY, Flags::MOVABLE_KEYS];
    since_8_10(row(name, -5, flags, handler, [summary, SYNTAX])).keys(COUNTED)
}

fn count_lookup(cx: &Context<'_>, args: &Args<'_>) {
    if !cx.entry.has(Flags::READONLY) {
        return;
    }
    let (first, rest) = args.rest().split_at(1);
    let keys = match cx.entry.has(Flags::MOVABLE_KEYS) {
        true => parse_i64(first[0]).and_then(|count| rest.get(..usize::try_from(count).ok()?)),
        false => Some(first),
    };
    for key in keys.unwrap_or_default() {
        cx.note_lookup(cx.view.find(cx.db(), key).is_some());
    }
}

macro_rules! handler {
    ($command:ident) => {
        |cx, args| {
            count_lookup(cx, &args);
            run(cx, |keys, out| commands::$command(keys, args.rest(), out))
        }
    };
}

macro_rules! with_settings {
    ($start:literal) => {
        concat!(
            $start,
            " [RETENTION retention] [ENCODING encoding] [CHUNK_SIZE size] [DUPLICATE_POLICY policy] \
             [IGNORE ignore=<time-difference value-difference>] [LABELS label=<name value> [label=<name value> ...]]"
        )
    };
}

macro_rules! with_range {
    ($start:literal, $end:literal) => {
        concat!(
            $start,
            " [LATEST] [FILTER_BY_TS timestamp [timestamp ...]] [FILTER_BY_VALUE values=<min max>] [COUNT count] [ALIGN alignment] \
             [AGGREGATION aggregation=<aggregators duration>] [BUCKETTIMESTAMP edge] [EMPTY]",
            $end
        )
    };
}

const RANGE: &str = with_range!("key from to", "");
const RANGES: &str = with_range!(
    "from to",
    " [WITHLABELS] [SELECTED_LABELS name [name ...]] [EXCLUDEEMPTY]{8.10.0} FILTER matcher [matcher ...] [GROUPBY label] [REDUCE reducer]"
);
const STEP: &str = with_settings!("key amount [TIMESTAMP timestamp]");
const READS_FAST: &[Flags] = &[Flags::READONLY, Flags::FAST];

pub(super) const FAMILY: Family = Family {
    name: "timeseries",
    commands: &[
        &row(
            "ts.create",
            -2,
            GROWS,
            handler!(create),
            ["Create a time series", with_settings!("key")],
        )
        .flags(&[Flags::FAST]),
        &row(
            "ts.alter",
            -2,
            GROWS,
            handler!(alter),
            [
                "Change the settings or labels of a time series",
                with_settings!("key"),
            ],
        ),
        &row(
            "ts.add",
            -4,
            GROWS,
            handler!(add),
            [
                "Add a sample to a time series",
                with_settings!("key timestamp value [ON_DUPLICATE override]"),
            ],
        ),
        &row(
            "ts.madd",
            -4,
            GROWS,
            handler!(add_many),
            [
                "Add samples to several time series",
                "sample=<key timestamp value> [sample=<key timestamp value> ...]",
            ],
        )
        .keys(&[KeySpec::range(1, -1, 3, UPDATE)])
        .forwarded(Forwarding::Split {
            words: 3,
            merge: Merge::Elements,
        }),
        &row(
            "ts.incrby",
            -3,
            GROWS,
            handler!(increment),
            [
                "Add a sample that is higher than the last one by an amount",
                STEP,
            ],
        ),
        &row(
            "ts.decrby",
            -3,
            GROWS,
            handler!(decrement),
            [
                "Add a sample that is lower than the last one by an amount",
                STEP,
            ],
        ),
        &row(
            "ts.del",
            4,
            &[Flags::WRITE],
            handler!(delete),
            ["Delete the samples of a range", "key from to"],
        ),
        &row(
            "ts.createrule",
            -5,
            GROWS,
            handler!(create_rule),
            [
                "Create a compaction rule",
                "source destination AGGREGATION aggregator duration [alignment]",
            ],
        )
        .keys(ENDS),
        &row(
            "ts.deleterule",
            3,
            &[Flags::WRITE, Flags::FAST],
            handler!(delete_rule),
            ["Delete a compaction rule", "source destination"],
        )
        .keys(ENDS),
        &row(
            "ts.get",
            -2,
            READS_FAST,
            handler!(get),
            ["Get the last sample of a time series", "key [LATEST]"],
        ),
        &row(
            "ts.info",
            -2,
            READS_FAST,
            handler!(info),
            ["Get the properties of a time series", "key [DEBUG]"],
        ),
        &row(
            "ts.range",
            -4,
            &[Flags::READONLY],
            handler!(range),
            ["Get or aggregate the samples of a range", RANGE],
        ),
        &row(
            "ts.revrange",
            -4,
            &[Flags::READONLY],
            handler!(reverse_range),
            [
                "Get or aggregate the samples of a range, newest first",
                RANGE,
            ],
        ),
        &join(
            "ts.nrange",
            handler!(joined_range),
            "Get a range of several time series, with one row for each timestamp",
        ),
        &join(
            "ts.nrevrange",
            handler!(reverse_joined_range),
            "Get a range of several time series, with one row for each timestamp, newest first",
        ),
        &since_8_10(row(
            "ts.read",
            -3,
            &[Flags::READONLY, Flags::BLOCKING],
            read::read,
            [
                "Get the samples from a timestamp on, and optionally wait for them",
                "key timestamp [BLOCK block=<milliseconds min-count:integer>] [MAX_COUNT max-count:integer]",
            ],
        ))
        .tips(&["dont_cache"])
        .forwarded(Forwarding::Wait(Timeout::Block)),
        &since_8_10(query(
            "ts.querylabels",
            -2,
            [
                "List the names of labels, or the values of one label",
                "what=<LABELS | VALUES label> [FILTER matcher [matcher ...]]",
            ],
        ))
        .tips(&["dont_cache"]),
        &query(
            "ts.queryindex",
            -2,
            [
                "List the time series whose labels match",
                "matcher [matcher ...]",
            ],
        ),
        &query(
            "ts.mget",
            -3,
            [
                "Get the last sample of each time series whose labels match",
                "[LATEST] [WITHLABELS] [SELECTED_LABELS name [name ...]] FILTER matcher [matcher ...]",
            ],
        ),
        &query(
            "ts.mrange",
            -4,
            ["Get a range of each time series whose labels match", RANGES],
        ),
        &query(
            "ts.mrevrange",
            -4,
            [
                "Get a range of each time series whose labels match, newest first",
                RANGES,
            ],
        ),
        &internal(row(
            "ts.shard",
            -3,
            &[Flags::READONLY],
            by_label::answer_part,
            [
                "Run this node's part of a query by label",
                "command arg [arg ...]",
            ],
        ))
        .keys(&[])
        .is(Traits::LOCKS_LATE)
        .is(Traits::LEAVES_NAMESPACE),
        &internal(row(
            "ts.piece",
            -4,
            GROWS,
            moving::piece,
            [
                "Store parts of a time series that a slot migration brings",
                "key part=<number bytes> [part=<number bytes> ...]",
            ],
        )),
    ],
};
