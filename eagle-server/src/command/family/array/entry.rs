//! The entry of arrays in the table of data types.

use super::pieces::Elements;
#[cfg(test)]
use crate::command::request::types::Samples;
use crate::command::request::types::digest::Digest;
use crate::command::request::types::{DataType, Followers, stored_encoding};
use crate::repl::Rule;
use eagle_base::config::{Differences, EventClasses};
use eagle_core::store::{StoreError, ValueType, View};
use eagle_rdb::array::ARRAY;
use eagle_rdb::module_type::Coding;

pub(in crate::command) const TYPE: DataType = DataType {
    id: ValueType::ARRAY,
    family: &super::FAMILY,
    category: "array",
    events: EventClasses::ARRAY,
    encoding: stored_encoding,
    free_effort: |cx, entry| cx.effort_by_length(entry, 1),
    histogram: None,
    coding: Coding::Redis,
    digest_number: 7,
    digest,
    pieces: || Box::<Elements>::default(),
    followers: Followers {
        lack: |to| to.format.lack_of(ARRAY),
        is_affected: |_, _, _| true,
        rule: |_, _| Rule::Pass,
    },
    #[cfg(test)]
    samples: Samples {
        small: &[
            &["ARSET k 0 a"],
            &["ARSET k 1 a"],
            &["ARSET k 0 a b"],
            &["ARMSET k 5 12 99999999999 1.5"],
            &["ARINSERT k x y z", "ARDEL k 1"],
            &["ARRING k 2 p q r"],
        ],
        grow: |number, filler| format!("ARSET k {} {filler}", 3 * number),
        changes: &[
            "ARSET k 1 a b",
            "ARMSET k 3 a 2700 b",
            "ARDEL k 3 2700",
            "ARDELRANGE k 30 2000",
            "ARINSERT k a b",
            "ARSEEK k 77",
            "ARRING k 2000 a",
        ],
        reads: &["ARCOUNT k", "ARNEXT k"],
    },
};

fn digest(
    digest: &mut Digest,
    view: &View<'_>,
    db: u8,
    key: &[u8],
    _: &Differences,
) -> Result<(), StoreError> {
    let (array, mut next) = (view.array(db, key)?, 0);
    for (index, value) in array.iter().flat_map(|array| array.iter()) {
        mix_gap(digest, index - next);
        digest.mix(value);
        next = index + 1;
    }
    Ok(())
}

/// Mixes a run of missing elements. Redis 8.8 mixes a word for each, which never ends for a high index; here a long run
/// is one word with its length.
fn mix_gap(digest: &mut Digest, missing: u64) {
    const SINGLE_MAX: u64 = 1024;
    match missing {
        ..=SINGLE_MAX => (0..missing).for_each(|_| digest.mix(b"(null)")),
        _ => digest.mix(format!("(null) {missing}").as_bytes()),
    }
}
