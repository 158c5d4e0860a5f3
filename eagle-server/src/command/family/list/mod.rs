//! Commands on lists.

mod batch;
mod edit;
mod entry;
mod pieces;
mod pop;
mod push;
mod read;
mod transfer;
mod wait;

pub(super) use entry::TYPE;

use crate::command::request::spec::Family;

const FAMILY: Family = Family {
    name: "list",
    commands: &[
        &transfer::BLMOVE,
        &batch::BLMOVEM,
        &wait::BLMPOP,
        &wait::BLPOP,
        &wait::BRPOP,
        &transfer::BRPOPLPUSH,
        &read::LINDEX,
        &edit::LINSERT,
        &read::LLEN,
        &transfer::LMOVE,
        &batch::LMOVEM,
        &pop::LMPOP,
        &pop::LPOP,
        &read::LPOS,
        &push::LPUSH,
        &push::LPUSHX,
        &read::LRANGE,
        &edit::LREM,
        &edit::LSET,
        &edit::LTRIM,
        &pop::RPOP,
        &transfer::RPOPLPUSH,
        &push::RPUSH,
        &push::RPUSHX,
    ],
};
