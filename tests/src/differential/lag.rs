//! The lag of consumer groups and their count of read entries, which 7.0.15 gets wrong once entries were removed or the
//! counters were set by hand. EagleDB counts as later versions do.

use super::run::{Heard, Step};
use crate::Reply;

/// Words of requests after which the two may differ.
const CAUSES: [&str; 8] = [
    "xdel",
    "xtrim",
    "maxlen",
    "minid",
    "xsetid",
    "entriesread",
    "setid",
    "restore",
];

/// What was heard of the last of `steps`, without the two figures if it is an XINFO after one of the causes. Either may
/// be part of a script or a transaction.
pub(super) fn forgiven(steps: &[Step], heard: Heard) -> Heard {
    let has = |name: &str| {
        let mut words = steps.iter().flat_map(|step| &step.args);
        words.any(|word| word.eq_ignore_ascii_case(name.as_bytes()))
    };
    let reply = without(&heard.reply, &["lag", "entries-read"]);
    match reply != heard.reply && has("xinfo") && CAUSES.into_iter().any(has) {
        true => Heard { reply, ..heard },
        false => heard,
    }
}

/// A reply with null as the value of the fields of these names.
pub(super) fn without(reply: &Reply, names: &[&str]) -> Reply {
    let value = |name: Option<&Reply>, value: &Reply| match name {
        Some(Reply::Bulk(name)) if names.iter().any(|own| own.as_bytes() == name) => Reply::Null,
        _ => without(value, names),
    };
    match reply {
        Reply::Array(items) => {
            let before = std::iter::once(None).chain(items.iter().map(Some));
            Reply::Array(
                before
                    .zip(items)
                    .map(|(name, item)| value(name, item))
                    .collect(),
            )
        }
        Reply::Map(pairs) => {
            let pairs = pairs
                .iter()
                .map(|(name, item)| (name.clone(), value(Some(name), item)));
            Reply::Map(pairs.collect())
        }
        other => other.clone(),
    }
}
