//! Commands on sets.

mod algebra;
mod count;
mod member;
mod random;
mod whole;

use crate::command::request::spec::Family;

pub const FAMILY: Family = Family {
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
