//! The entry of lists in the table of data types.

use super::pieces::Elements;
use crate::command::request::context::Context;
#[cfg(test)]
use crate::command::request::types::Samples;
use crate::command::request::types::digest::Digest;
use crate::command::request::types::{DataType, Followers};
use eagle_base::config::{Differences, EventClasses};
use eagle_core::store::{Encoding, KeyInfo, StoreError, ValueType, View};
use eagle_rdb::list::NodeLimits;
use eagle_rdb::module_type::Coding;
use std::sync::atomic::Ordering::Relaxed;

pub(in crate::command) const TYPE: DataType = DataType {
    id: ValueType::LIST,
    family: &super::FAMILY,
    category: "list",
    events: EventClasses::LIST,
    encoding,
    free_effort: |cx, entry| match entry.encoding() {
        Encoding::Quicklist => cx.effort_by_length(entry, NODE_ELEMENTS),
        _ => 1,
    },
    histogram: Some("lists_items"),
    coding: Coding::Redis,
    digest_number: 1,
    digest,
    pieces: || Box::<Elements>::default(),
    followers: Followers::GET_ALL,
    #[cfg(test)]
    samples: Samples {
        small: &[
            &["RPUSH k a"],
            &["RPUSH k a b"],
            &["LPUSH k a b"],
            &["RPUSH k ab"],
            &["RPUSH k 1 2 3", "LMOVE k k LEFT RIGHT"],
            &["RPUSH k 4 5 6", "LMOVEM k k LEFT RIGHT"],
        ],
        grow: |number, filler| format!("RPUSH k {number}{filler}"),
        changes: &[
            "LPUSH k a b",
            "RPUSH k a b",
            "LPOP k 3",
            "LPOP k 900",
            "RPOP k 3",
            "LTRIM k 2 -3",
            "LSET k 0 x",
        ],
        reads: &["LLEN k"],
    },
};

fn digest(
    digest: &mut Digest,
    view: &View<'_>,
    db: u8,
    key: &[u8],
    _: &Differences,
) -> Result<(), StoreError> {
    if let Some(list) = view.list(db, key)? {
        list.iter().show_texts(u64::MAX, |element| {
            digest.mix(element.as_bytes(&mut itoa::Buffer::new()))
        });
    }
    Ok(())
}

/// About how many elements share an allocation in Redis.
const NODE_ELEMENTS: u64 = 128;

/// Later versions call a list `listpack` if it fits into one node.
fn encoding(cx: &Context<'_>, entry: &KeyInfo<'_>) -> &'static str {
    if !cx.config.dialect().names_small_collections_listpack {
        return entry.encoding().name();
    }
    let settings = cx.view.settings();
    let limits = NodeLimits {
        fill: match settings.list_fill.load(Relaxed) {
            0 => 1,
            fill => fill,
        },
        plain_bytes_min: settings.list_plain_bytes_min.load(Relaxed) as usize,
    };
    let list = cx.view.list(cx.db(), entry.key()).ok().flatten();
    match list.is_some_and(|list| limits.fit_one_node(&list)) {
        true => Encoding::Listpack.name(),
        false => entry.encoding().name(),
    }
}
