//! Commands on sets.

mod algebra;
mod count;
mod entry;
mod member;
mod pieces;
mod random;
mod whole;

pub(super) use entry::TYPE;

use crate::command::request::spec::Family;

const FAMILY: Family = Family {
    name: "set",
    commands: &[
        &member::SADD,
        &whole::SCARD,
        &algebra::SDIFF,
        &count::SDIFFCARD,
        &algebra::SDIFFSTORE,
        &algebra::SINTER,
        &count::SINTERCARD,
        &algebra::SINTERSTORE,
        &member::SISMEMBER,
        &whole::SMEMBERS,
        &member::SMISMEMBER,
        &member::SMOVE,
        &random::SPOP,
        &random::SRANDMEMBER,
        &member::SREM,
        &whole::SSCAN,
        &algebra::SUNION,
        &count::SUNIONCARD,
        &algebra::SUNIONSTORE,
    ],
};
