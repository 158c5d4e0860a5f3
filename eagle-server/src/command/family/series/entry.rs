//! The entry of time series in the table of data types.

use super::files::CODEC;
use super::moving::Sending;
use crate::command::request::types::pieces::GONE;
use crate::command::request::types::{DataType, Followers, stored_encoding};
use crate::repl::Rule;
use eagle_base::config::EventClasses;
use eagle_core::store::ValueType;
use eagle_rdb::Lack;
use eagle_rdb::module_type::Coding;
use eagle_series::Series;
use sha1::{Digest, Sha1};

const LACK: Lack = Lack::Type("time series");

pub(in crate::command) const TYPE: DataType = DataType {
    id: ValueType::SERIES,
    family: &super::rows::FAMILY,
    category: "timeseries",
    events: EventClasses::MODULE,
    encoding: stored_encoding,
    free_effort: |cx, entry| cx.effort_by_length(entry, 1),
    histogram: None,
    coding: Coding::Module(&CODEC),
    digest_number: 5,
    digest: |digest, view, db, key, _| {
        let mut hash = Sha1::new();
        Series::new(&view.series(db, key)?.ok_or(GONE)?).digest(|bytes| hash.update(bytes));
        digest.mix_hash(hash);
        Ok(())
    },
    pieces: || Box::new(Sending::default()),
    followers: Followers {
        lack: |to| (!to.modules.has(CODEC.module)).then_some(LACK),
        is_affected: |_, _, _| true,
        rule: |name, _| match name {
            // The module has no such request, so the replica gets a snapshot.
            "ts.piece" => Rule::Replace(|_| None),
            _ => Rule::Pass,
        },
    },
    #[cfg(test)]
    samples: crate::command::request::types::Samples {
        small: &[
            &["TS.ADD k 1 1.5"],
            &["TS.CREATE k UNCOMPRESSED LABELS a b"],
            &[
                "TS.ADD k 5 nan RETENTION 20",
                "TS.MADD k 30 2 k 20 -0.25",
                "TS.DEL k 30 30",
            ],
        ],
        grow: |number, filler| match number {
            0 => "TS.CREATE k CHUNK_SIZE 48".to_owned(),
            _ => (0..filler.len().div_ceil(32)).fold("TS.MADD".to_owned(), |line, index| {
                let time = number * filler.len() + index;
                format!("{line} k {time} {}", (time as f64).sin())
            }),
        },
        changes: &["TS.ADD k 99999999999 1", "TS.ADD k 0 1", "TS.DEL k 0 5000"],
        reads: &["TS.GET k", "TS.RANGE k - + COUNT 3"],
    },
};
