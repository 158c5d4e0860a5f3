//! The entry of sets in the table of data types.

use super::pieces::Names;
use crate::command::family::members::Members;
use crate::command::request::context::Context;
#[cfg(test)]
use crate::command::request::types::Samples;
use crate::command::request::types::digest::Digest;
use crate::command::request::types::{DataType, Followers};
use eagle_base::config::{Differences, EventClasses};
use eagle_core::store::{Encoding, KeyInfo, SetRef, StoreError, ValueType, View};
use eagle_rdb::module_type::Coding;

pub(in crate::command) const TYPE: DataType = DataType {
    id: ValueType::SET,
    family: &super::FAMILY,
    category: "set",
    events: EventClasses::SET,
    encoding,
    free_effort: |cx, entry| match entry.encoding() {
        Encoding::Hashtable => cx.effort_by_length(entry, 1),
        _ => 1,
    },
    histogram: Some("sets_items"),
    coding: Coding::Redis,
    digest_number: 2,
    digest,
    pieces: Members::<Names>::begin,
    followers: Followers::GET_ALL,
    #[cfg(test)]
    samples: Samples {
        small: &[
            &["SADD k a"],
            &["SADD k a b"],
            &["SADD k ab"],
            &["SADD k 1 2 70000"],
            &["SADD k 1 x y", "SREM k y"],
            &["SADD k x -5 1234567890123456789 007"],
        ],
        grow: |number, filler| format!("SADD k {number}{filler} {number}"),
        changes: &[
            "SADD k a b c",
            "SREM k 1 2 3 4 5 6 7 8 9",
            "SPOP k 20",
            "SUNIONSTORE k k",
        ],
        reads: &["SCARD k"],
    },
};

fn digest(
    digest: &mut Digest,
    view: &View<'_>,
    db: u8,
    key: &[u8],
    _: &Differences,
) -> Result<(), StoreError> {
    let set = view.set(db, key)?;
    let mut buffer = itoa::Buffer::new();
    for member in set.iter().flat_map(|set| set.iter()) {
        digest.add(member.as_bytes(&mut buffer));
    }
    Ok(())
}

fn encoding(cx: &Context<'_>, entry: &KeyInfo<'_>) -> &'static str {
    let is_small =
        || matches!(cx.view.set(cx.db(), entry.key()), Ok(Some(set)) if is_listpack_set(cx, &set));
    match entry.encoding() {
        Encoding::Listpack if !cx.config.dialect().names_small_collections_listpack => {
            Encoding::Hashtable.name()
        }
        Encoding::Hashtable if is_small() => Encoding::Listpack.name(),
        stored => stored.name(),
    }
}

/// Whether a table is called `listpack`: it keeps to limits that were raised beyond what the packed form can hold.
pub(super) fn is_listpack_set(cx: &Context<'_>, set: &SetRef<'_, '_>) -> bool {
    let limits = &cx.config.encoding;
    cx.config.dialect().names_small_collections_listpack
        && set.encoding() == Encoding::Hashtable
        && set.len() <= limits.set_max_listpack_entries
        && set
            .iter()
            .all(|member| member.len() as u64 <= limits.set_max_listpack_value)
        && set.exceeds_packed_form()
}
