//! Vector sets: VADD to VRANGE. The crate `eagle_vector_set` changes and searches their graphs.

mod entry;
mod files;
mod moving;
mod read;
mod similar;
pub(in crate::command) mod surveys;
mod words;
mod write;

pub(super) use entry::TYPE;

use crate::command::request::spec::{
    Command, Docs, Family, Flags, Handler, KeyFlags, KeySpec, Scope, Traits,
};

const READ: &[KeySpec] = &[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])];
const WRITTEN: &[KeySpec] = &[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::UPDATE])];

/// The flags of a command, its key, and what it locks.
type Access = (&'static [Flags], &'static [KeySpec], Scope);

const GROWS: Access = (&[Flags::WRITE, Flags::DENYOOM], WRITTEN, Scope::Keys);
const GROWS_FAST: Access = (
    &[Flags::WRITE, Flags::DENYOOM, Flags::FAST],
    WRITTEN,
    Scope::Keys,
);
const FREES: Access = (&[Flags::WRITE], WRITTEN, Scope::Keys);
const READS: Access = (&[Flags::READONLY], READ, Scope::Keys);
const READS_FAST: Access = (&[Flags::READONLY, Flags::FAST], READ, Scope::Keys);
const READS_HEADER: Access = (READS_FAST.0, READ, Scope::LockFree);
const SEARCHES: Access = (READS.0, READ, Scope::LockFree);

const fn docs(summary: &'static str, syntax: &'static str) -> Docs {
    Docs::new("module", "8.0.0", summary).syntax(syntax)
}

const fn row(
    name: &'static str,
    arity: i16,
    (flags, keys, scope): Access,
    handler: Handler,
    docs: Docs,
) -> Command {
    Command::new(name, arity, handler, docs)
        .flags(flags)
        .keys(keys)
        .scope(scope)
}

const VADD: Docs = docs(
    "Add an element to a vector set, or replace its vector",
    "key [REDUCE dim:integer] vector=<FP32 blob | values=<VALUES num:integer value:double...>> element [CAS] quantisation=[NOQUANT | Q8 | BIN] \
     [EF candidates:integer] [SETATTR attributes] [M links:integer]",
);
const VCARD: Docs = docs("Count the elements of a vector set", "key");
const VDIM: Docs = docs("Get the dimensions of a vector set", "key");
const VEMB: Docs = docs("Get the vector of an element", "key element [RAW]");
const VGETATTR: Docs = docs("Get the attributes of an element", "key element");
const VINFO: Docs = docs("Describe a vector set", "key");
const VISMEMBER: Docs = docs("Test whether a vector set has an element", "key element");
const VLINKS: Docs = docs(
    "List an element's neighbours in the graph",
    "key element [WITHSCORES]",
);
const VRANDMEMBER: Docs = docs("Draw random elements of a vector set", "key [count]");
const VRANGE: Docs = Docs::new("module", "8.4.0", "List the elements between two names")
    .syntax("key start:string end:string [count]");
const VREM: Docs = docs("Delete an element of a vector set", "key element");
const VSETATTR: Docs = docs(
    "Set or delete the attributes of an element",
    "key element attributes",
);
const VSIM: Docs = docs(
    "Find the elements that are nearest to a vector",
    "key vector=<ELE element | FP32 blob | values=<VALUES num:integer value:double...>> [WITHSCORES] [WITHATTRIBS] [COUNT count] \
     [EPSILON distance:double] [EF candidates:integer] [FILTER expression] [FILTER-EF effort:integer] [TRUTH] [NOTHREAD]",
);
const PIECE: Docs = docs(
    "Store an element that a slot migration or an append-only file brings",
    "key form matrix element vector attributes level=<count [neighbour ...] ...>",
)
.internal();

const FAMILY: Family = Family {
    name: "vectorset",
    commands: &[
        &row("vadd", -5, GROWS, write::vadd, VADD).is(Traits::SURVEYS),
        &row("vcard", 2, READS_HEADER, read::vcard, VCARD),
        &row("vdim", 2, READS_HEADER, read::vdim, VDIM),
        &row("vemb", -3, READS_FAST, read::vemb, VEMB),
        &row("vgetattr", 3, READS_FAST, read::vgetattr, VGETATTR),
        &row("vinfo", 2, READS_FAST, read::vinfo, VINFO),
        &row("vismember", 3, READS, read::vismember, VISMEMBER),
        &row("vlinks", -3, READS_FAST, read::vlinks, VLINKS),
        &row("vrandmember", -2, READS, read::vrandmember, VRANDMEMBER),
        &row("vrange", -4, READS, read::vrange, VRANGE),
        &row("vrem", 3, FREES, write::vrem, VREM),
        &row("vset.piece", -7, GROWS, moving::piece, PIECE),
        &row("vsetattr", 4, GROWS_FAST, write::vsetattr, VSETATTR),
        &row("vsim", -4, SEARCHES, similar::vsim, VSIM),
    ],
};
