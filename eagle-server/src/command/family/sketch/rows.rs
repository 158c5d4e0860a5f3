//! The rows of the commands.

use super::moving::piece;
use super::run::{keys_of_merge, merge, read, write};
use crate::command::request::spec::{
    Command, Docs, Family, Flags, Handler, KeyFlags, KeySpec, Scope,
};
use eagle_sketch::{bloom, count_min, cuckoo, t_digest, top_k};

/// The flags of a command, its keys, and what it locks.
type Access = (&'static [Flags], &'static [KeySpec], Scope);

const SOURCE: &[KeyFlags] = &[KeyFlags::RO, KeyFlags::ACCESS];
const TARGET: KeySpec = KeySpec::index(1, &[KeyFlags::RW, KeyFlags::UPDATE]);

const GROWS: Access = (&[Flags::WRITE, Flags::DENYOOM], &[TARGET], Scope::Keys);
/// The reply has stored counts or items.
const COUNTS: Access = (
    GROWS.0,
    &[KeySpec::index(
        1,
        &[KeyFlags::RW, KeyFlags::ACCESS, KeyFlags::UPDATE],
    )],
    Scope::Keys,
);
const CREATES: Access = (
    &[Flags::WRITE, Flags::DENYOOM, Flags::FAST],
    &[TARGET],
    Scope::Keys,
);
const FREES: Access = (&[Flags::WRITE], &[TARGET], Scope::Keys);
const MERGES: Access = (GROWS.0, &[TARGET, KeySpec::key_num(2, SOURCE)], Scope::Keys);
const READS: Access = (
    &[Flags::READONLY],
    &[KeySpec::index(1, SOURCE)],
    Scope::Keys,
);
const READS_FAST: Access = (&[Flags::READONLY, Flags::FAST], READS.1, Scope::Keys);
/// These read single words, so they need no lock.
const PROBES: Access = (READS.0, READS.1, Scope::LockFree);

const fn row(
    name: &'static str,
    arity: i16,
    access: Access,
    handler: Handler,
    [summary, syntax]: [&'static str; 2],
) -> Command {
    let docs = Docs::new("module", "1.0.0", summary).syntax(syntax);
    Command::new(name, arity, handler, docs)
        .flags(access.0)
        .keys(access.1)
        .scope(access.2)
}

/// Each family has this command under a name of its own, so that a replica without the module learns which type it lacks.
const fn piece_row(name: &'static str) -> Command {
    let texts = [
        "Store parts of a value that a slot migration brings",
        "key type length part=<offset bytes> [part=<offset bytes> ...]",
    ];
    let mut command = row(name, -6, GROWS, piece, texts);
    command.docs = command.docs.internal();
    command
}

pub(super) const BLOOM: Family = Family {
    name: "bloom",
    commands: &[
        &row(
            "bf.add",
            3,
            GROWS,
            |cx, args| write(cx, args, bloom::commands::add),
            ["Add an item to a Bloom filter", "key item"],
        ),
        &row(
            "bf.madd",
            -3,
            GROWS,
            |cx, args| write(cx, args, bloom::commands::madd),
            ["Add items to a Bloom filter", "key item [item ...]"],
        ),
        &row(
            "bf.insert",
            -2,
            GROWS,
            |cx, args| write(cx, args, bloom::commands::insert),
            [
                "Add items to a Bloom filter, which is created with these options if it is missing",
                "key [CAPACITY capacity] [ERROR error] [EXPANSION expansion] [NOCREATE] [NONSCALING] [TIGHTENING ratio] [SEED seed] \
                 [VALIDATESCALETO total] [ITEMS item [item ...]]",
            ],
        ),
        &row(
            "bf.reserve",
            -4,
            CREATES,
            |cx, args| write(cx, args, bloom::commands::reserve),
            [
                "Create a Bloom filter",
                "key error_rate capacity [EXPANSION expansion] [NONSCALING]",
            ],
        ),
        &row(
            "bf.exists",
            3,
            PROBES,
            |cx, args| read(cx, args, bloom::commands::exists),
            ["Check whether a Bloom filter may have an item", "key item"],
        ),
        &row(
            "bf.mexists",
            -3,
            PROBES,
            |cx, args| read(cx, args, bloom::commands::mexists),
            [
                "Check whether a Bloom filter may have each of some items",
                "key item [item ...]",
            ],
        ),
        &row(
            "bf.card",
            2,
            READS_FAST,
            |cx, args| read(cx, args, bloom::commands::card),
            ["Get the number of items in a Bloom filter", "key"],
        ),
        &row(
            "bf.info",
            -2,
            READS_FAST,
            |cx, args| read(cx, args, bloom::commands::info),
            ["Get the properties of a Bloom filter", "key [property]"],
        ),
        &row(
            "bf.debug",
            2,
            READS,
            |cx, args| read(cx, args, bloom::commands::debug),
            ["Describe the bitmaps of a Bloom filter", "key"],
        ),
        &row(
            "bf.scandump",
            3,
            READS,
            |cx, args| read(cx, args, bloom::commands::scandump),
            ["Get the next chunk of a Bloom filter", "key iterator"],
        ),
        &row(
            "bf.loadchunk",
            4,
            GROWS,
            |cx, args| write(cx, args, bloom::commands::loadchunk),
            ["Store a chunk of a Bloom filter", "key iterator data"],
        ),
        &row(
            "bf.load",
            3,
            GROWS,
            |cx, args| write(cx, args, bloom::commands::load),
            [
                "Create a Bloom filter from the form in Valkey's append-only files",
                "key data",
            ],
        ),
        &piece_row("bf.piece"),
    ],
};

pub(super) const CUCKOO: Family = Family {
    name: "cuckoo",
    commands: &[
        &row(
            "cf.add",
            3,
            GROWS,
            |cx, args| write(cx, args, cuckoo::commands::add),
            ["Add an item to a cuckoo filter", "key item"],
        ),
        &row(
            "cf.addnx",
            3,
            GROWS,
            |cx, args| write(cx, args, cuckoo::commands::addnx),
            [
                "Add an item to a cuckoo filter that does not have it",
                "key item",
            ],
        ),
        &row(
            "cf.insert",
            -4,
            GROWS,
            |cx, args| write(cx, args, cuckoo::commands::insert),
            [
                "Add items to a cuckoo filter",
                "key [CAPACITY capacity] [NOCREATE] ITEMS item [item ...]",
            ],
        ),
        &row(
            "cf.insertnx",
            -4,
            GROWS,
            |cx, args| write(cx, args, cuckoo::commands::insertnx),
            [
                "Add the items that a cuckoo filter does not have",
                "key [CAPACITY capacity] [NOCREATE] ITEMS item [item ...]",
            ],
        ),
        &row(
            "cf.reserve",
            -3,
            CREATES,
            |cx, args| write(cx, args, cuckoo::commands::reserve),
            [
                "Create a cuckoo filter",
                "key capacity [BUCKETSIZE size] [MAXITERATIONS iterations] [EXPANSION expansion]",
            ],
        ),
        &row(
            "cf.exists",
            3,
            PROBES,
            |cx, args| read(cx, args, cuckoo::commands::exists),
            ["Check whether a cuckoo filter may have an item", "key item"],
        ),
        &row(
            "cf.mexists",
            -3,
            PROBES,
            |cx, args| read(cx, args, cuckoo::commands::mexists),
            [
                "Check whether a cuckoo filter may have each of some items",
                "key item [item ...]",
            ],
        ),
        &row(
            "cf.count",
            3,
            PROBES,
            |cx, args| read(cx, args, cuckoo::commands::count),
            [
                "Estimate the copies of an item in a cuckoo filter",
                "key item",
            ],
        ),
        &row(
            "cf.del",
            3,
            FREES,
            |cx, args| write(cx, args, cuckoo::commands::del),
            [
                "Remove one copy of an item from a cuckoo filter",
                "key item",
            ],
        ),
        &row(
            "cf.compact",
            2,
            FREES,
            |cx, args| write(cx, args, cuckoo::commands::compact),
            ["Move the items of a cuckoo filter into fewer tables", "key"],
        ),
        &row(
            "cf.info",
            2,
            READS_FAST,
            |cx, args| read(cx, args, cuckoo::commands::info),
            ["Get the properties of a cuckoo filter", "key"],
        ),
        &row(
            "cf.debug",
            2,
            READS,
            |cx, args| read(cx, args, cuckoo::commands::debug),
            ["Describe a cuckoo filter in one line", "key"],
        ),
        &row(
            "cf.scandump",
            3,
            READS,
            |cx, args| read(cx, args, cuckoo::commands::scandump),
            ["Get the next chunk of a cuckoo filter", "key iterator"],
        ),
        &row(
            "cf.loadchunk",
            4,
            GROWS,
            |cx, args| write(cx, args, cuckoo::commands::loadchunk),
            ["Store a chunk of a cuckoo filter", "key iterator data"],
        ),
        &piece_row("cf.piece"),
    ],
};

pub(super) const COUNT_MIN: Family = Family {
    name: "cms",
    commands: &[
        &row(
            "cms.initbydim",
            -4,
            CREATES,
            |cx, args| write(cx, args, count_min::commands::initbydim),
            [
                "Create a count-min sketch of a size",
                "key width depth [CELL_SIZE bytes]",
            ],
        ),
        &row(
            "cms.initbyprob",
            -4,
            CREATES,
            |cx, args| write(cx, args, count_min::commands::initbyprob),
            [
                "Create a count-min sketch of an accuracy",
                "key error probability [CELL_SIZE bytes]",
            ],
        ),
        &row(
            "cms.incrby",
            -4,
            COUNTS,
            |cx, args| write(cx, args, count_min::commands::incrby),
            [
                "Add to the counts of items",
                "key items=<item increment> [items=<item increment> ...]",
            ],
        ),
        &row(
            "cms.query",
            -3,
            PROBES,
            |cx, args| read(cx, args, count_min::commands::query),
            ["Estimate the counts of items", "key item [item ...]"],
        ),
        &row(
            "cms.merge",
            -4,
            MERGES,
            |cx, args| merge(cx, args, count_min::commands::merge),
            [
                "Store the weighted sum of count-min sketches",
                "destination numkeys source [source ...] [WEIGHTS weight [weight ...]]",
            ],
        )
        .find_keys(keys_of_merge),
        &row(
            "cms.info",
            2,
            READS_FAST,
            |cx, args| read(cx, args, count_min::commands::info),
            ["Get the properties of a count-min sketch", "key"],
        ),
        &piece_row("cms.piece"),
    ],
};

pub(super) const TOP_K: Family = Family {
    name: "topk",
    commands: &[
        &row(
            "topk.reserve",
            -3,
            CREATES,
            |cx, args| write(cx, args, top_k::commands::reserve),
            [
                "Create a top-K sketch",
                "key topk [size=<width depth decay>]",
            ],
        ),
        &row(
            "topk.add",
            -3,
            COUNTS,
            |cx, args| write(cx, args, top_k::commands::add),
            ["Count items in a top-K sketch", "key item [item ...]"],
        ),
        &row(
            "topk.incrby",
            -4,
            COUNTS,
            |cx, args| write(cx, args, top_k::commands::incrby),
            [
                "Count items several times in a top-K sketch",
                "key items=<item increment> [items=<item increment> ...]",
            ],
        ),
        &row(
            "topk.query",
            -3,
            READS,
            |cx, args| read(cx, args, top_k::commands::query),
            [
                "Check whether items are among the most frequent",
                "key item [item ...]",
            ],
        ),
        &row(
            "topk.count",
            -3,
            READS,
            |cx, args| read(cx, args, top_k::commands::count),
            [
                "Estimate the counts of items in a top-K sketch",
                "key item [item ...]",
            ],
        ),
        &row(
            "topk.list",
            -2,
            READS,
            |cx, args| read(cx, args, top_k::commands::list),
            ["Get the most frequent items", "key [WITHCOUNT]"],
        ),
        &row(
            "topk.info",
            2,
            READS_FAST,
            |cx, args| read(cx, args, top_k::commands::info),
            ["Get the properties of a top-K sketch", "key"],
        ),
        &piece_row("topk.piece"),
    ],
};

pub(super) const T_DIGEST: Family = Family {
    name: "tdigest",
    commands: &[
        &row(
            "tdigest.create",
            -2,
            CREATES,
            |cx, args| write(cx, args, t_digest::commands::create),
            ["Create a t-digest", "key [COMPRESSION compression]"],
        ),
        &row(
            "tdigest.reset",
            2,
            CREATES,
            |cx, args| write(cx, args, t_digest::commands::reset),
            ["Remove all observations of a t-digest", "key"],
        ),
        &row(
            "tdigest.add",
            -3,
            GROWS,
            |cx, args| write(cx, args, t_digest::commands::add),
            ["Add observations to a t-digest", "key value [value ...]"],
        ),
        &row(
            "tdigest.merge",
            -4,
            MERGES,
            |cx, args| merge(cx, args, t_digest::commands::merge),
            [
                "Add t-digests to another one",
                "destination numkeys source [source ...] [COMPRESSION compression] [OVERRIDE]",
            ],
        )
        .find_keys(keys_of_merge),
        &row(
            "tdigest.min",
            2,
            READS_FAST,
            |cx, args| read(cx, args, t_digest::commands::min),
            ["Get the least observation", "key"],
        ),
        &row(
            "tdigest.max",
            2,
            READS_FAST,
            |cx, args| read(cx, args, t_digest::commands::max),
            ["Get the greatest observation", "key"],
        ),
        &row(
            "tdigest.quantile",
            -3,
            READS_FAST,
            |cx, args| read(cx, args, t_digest::commands::quantile),
            [
                "Estimate the values at quantiles",
                "key quantile [quantile ...]",
            ],
        ),
        &row(
            "tdigest.cdf",
            -3,
            READS_FAST,
            |cx, args| read(cx, args, t_digest::commands::cdf),
            [
                "Estimate the fractions of observations below values",
                "key value [value ...]",
            ],
        ),
        &row(
            "tdigest.rank",
            -3,
            READS_FAST,
            |cx, args| read(cx, args, t_digest::commands::rank),
            ["Estimate the ranks of values", "key value [value ...]"],
        ),
        &row(
            "tdigest.revrank",
            -3,
            READS_FAST,
            |cx, args| read(cx, args, t_digest::commands::revrank),
            [
                "Estimate the ranks of values, from the greatest",
                "key value [value ...]",
            ],
        ),
        &row(
            "tdigest.byrank",
            -3,
            READS_FAST,
            |cx, args| read(cx, args, t_digest::commands::byrank),
            ["Estimate the values at ranks", "key rank [rank ...]"],
        ),
        &row(
            "tdigest.byrevrank",
            -3,
            READS_FAST,
            |cx, args| read(cx, args, t_digest::commands::byrevrank),
            [
                "Estimate the values at ranks, from the greatest",
                "key rank [rank ...]",
            ],
        ),
        &row(
            "tdigest.trimmed_mean",
            4,
            READS,
            |cx, args| read(cx, args, t_digest::commands::trimmed_mean),
            ["Estimate the mean between two quantiles", "key low high"],
        ),
        &row(
            "tdigest.info",
            2,
            READS_FAST,
            |cx, args| read(cx, args, t_digest::commands::info),
            ["Get the properties of a t-digest", "key"],
        ),
        &piece_row("tdigest.piece"),
    ],
};
