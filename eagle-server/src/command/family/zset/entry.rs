//! The entry of sorted sets in the table of data types.

use super::pieces::Scores;
use crate::command::family::members::Members;
#[cfg(test)]
use crate::command::request::types::Samples;
use crate::command::request::types::digest::Digest;
use crate::command::request::types::{DataType, Followers, stored_encoding};
use eagle_base::config::{Differences, EventClasses};
use eagle_core::store::ReadScope;
use eagle_core::store::{Encoding, StoreError, ValueType, View};
use eagle_core::text::double::{DoubleForm, DoubleText};
use eagle_rdb::module_type::Coding;

pub(in crate::command) const TYPE: DataType = DataType {
    id: ValueType::ZSET,
    family: &super::FAMILY,
    category: "sortedset",
    events: EventClasses::ZSET,
    encoding: stored_encoding,
    free_effort: |cx, entry| match entry.encoding() {
        Encoding::Skiplist => cx.effort_by_length(entry, 1),
        _ => 1,
    },
    histogram: Some("zsets_items"),
    coding: Coding::Redis,
    digest_number: 3,
    digest,
    pieces: Members::<Scores>::begin,
    followers: Followers::GET_ALL,
    #[cfg(test)]
    samples: Samples {
        small: &[
            &["ZADD k 1 a"],
            &["ZADD k 2 a"],
            &["ZADD k 1 b"],
            &["ZADD k 0.1 a -inf b 1e300 c"],
            &["ZADD k 1 a 2 b 3 c", "ZPOPMIN k"],
        ],
        grow: |number, filler| format!("ZADD k {number} m{number} {number}.5 {number}{filler}"),
        changes: &[
            "ZADD k -1 m1 -2 m2 -3 m3 7 new",
            "ZINCRBY k 0.25 m500",
            "ZREM k m1 m2 m3 m4 m5 m6",
            "ZREMRANGEBYSCORE k 100 200",
            "ZPOPMAX k 9",
        ],
        reads: &["ZCARD k"],
    },
};

fn digest(
    digest: &mut Digest,
    view: &View<'_>,
    db: u8,
    key: &[u8],
    dialect: &Differences,
) -> Result<(), StoreError> {
    let zset = view.zset(db, key)?;
    for (member, score) in zset
        .iter()
        .flat_map(|zset| ReadScope::per_item(zset.iter()))
    {
        let text = match dialect.double_form {
            DoubleForm::Long => DoubleText::new(score),
            DoubleForm::Short => DoubleText::short(score),
        };
        let mut pair = Digest::default();
        pair.mix(member);
        pair.mix(text.as_bytes());
        digest.add_part(pair);
    }
    Ok(())
}
