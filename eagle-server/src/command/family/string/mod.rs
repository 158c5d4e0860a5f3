//! Commands on strings.

mod bounded;
mod compare;
mod counter;
mod entry;
mod lcs;
mod many;
mod pieces;
mod range;
mod read;
mod set_options;
mod write;

pub(super) use compare::Comparison;
pub(super) use entry::TYPE;

use crate::command::request::spec::Family;

const FAMILY: Family = Family {
    name: "string",
    commands: &[
        &range::APPEND,
        &counter::DECR,
        &counter::DECRBY,
        &compare::DELEX,
        &compare::DELIFEQ,
        &compare::DIGEST,
        &read::GET,
        &write::GETDEL,
        &write::GETEX,
        &range::GETRANGE,
        &write::GETSET,
        &counter::INCR,
        &counter::INCRBY,
        &counter::INCRBYFLOAT,
        &bounded::INCREX,
        &lcs::LCS,
        &read::MGET,
        &many::MSET,
        &many::MSETEX,
        &many::MSETNX,
        &write::PSETEX,
        &write::SET,
        &write::SETEX,
        &write::SETNX,
        &range::SETRANGE,
        &read::STRLEN,
        &range::SUBSTR,
    ],
};
