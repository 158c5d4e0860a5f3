//! Commands on hashes.

mod arguments;
mod counter;
mod entry;
mod expiry;
mod field;
mod import;
mod past;
mod pieces;
mod random;
mod timed;
mod whole;

pub(super) use entry::TYPE;
pub(super) use field::{notify_set, set_fields};

use crate::command::request::spec::Family;

const FAMILY: Family = Family {
    name: "hash",
    commands: &[
        &field::HDEL,
        &field::HEXISTS,
        &expiry::HEXPIRE,
        &expiry::HEXPIREAT,
        &expiry::HEXPIRETIME,
        &field::HGET,
        &whole::HGETALL,
        &timed::HGETDEL,
        &timed::HGETEX,
        &import::HIMPORT,
        &counter::HINCRBY,
        &counter::HINCRBYFLOAT,
        &whole::HKEYS,
        &whole::HLEN,
        &field::HMGET,
        &field::HMSET,
        &expiry::HPERSIST,
        &expiry::HPEXPIRE,
        &expiry::HPEXPIREAT,
        &expiry::HPEXPIRETIME,
        &expiry::HPTTL,
        &random::HRANDFIELD,
        &whole::HSCAN,
        &field::HSET,
        &timed::HSETEX,
        &field::HSETNX,
        &field::HSTRLEN,
        &expiry::HTTL,
        &whole::HVALS,
    ],
};
