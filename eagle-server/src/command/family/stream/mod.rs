//! Commands on streams.

mod add;
mod claim;
mod consumer;
mod delete;
mod deliver;
mod effect;
mod entry;
mod group;
mod id;
mod idempotent;
mod info;
mod pending;
mod pieces;
mod range;
mod read;
mod read_request;
mod references;
mod release;
mod reply;
mod trim_options;
mod wait;

pub(super) use entry::TYPE;

use crate::command::request::errors::CommandError;
use crate::command::request::spec::Family;
use eagle_core::text::c_string::c_string;

const FAMILY: Family = Family {
    name: "stream",
    commands: &[
        &claim::XACK,
        &delete::XACKDEL,
        &add::XADD,
        &claim::XAUTOCLAIM,
        &idempotent::XCFGSET,
        &claim::XCLAIM,
        &add::XDEL,
        &delete::XDELEX,
        &group::XGROUP,
        &idempotent::XIDMPRECORD,
        &info::XINFO,
        &range::XLEN,
        &release::XNACK,
        &pending::XPENDING,
        &range::XRANGE,
        &read::XREAD,
        &read::XREADGROUP,
        &range::XREVRANGE,
        &add::XSETID,
        &add::XTRIM,
    ],
};

/// The error for a missing key or group. `tail` is added to the text.
fn no_key_or_group(key: &[u8], group: &[u8], tail: &str) -> CommandError {
    CommandError::quoting(&[
        b"NOGROUP No such key '",
        c_string(key),
        b"' or consumer group '",
        c_string(group),
        b"'",
        tail.as_bytes(),
    ])
}

/// The error for a missing group of an existing key.
fn no_group(key: &[u8], group: &[u8]) -> CommandError {
    CommandError::quoting(&[
        b"NOGROUP No such consumer group '",
        c_string(group),
        b"' for key name '",
        c_string(key),
        b"'",
    ])
}
