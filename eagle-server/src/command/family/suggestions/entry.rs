//! The entry of suggestions in the table of data types.

use super::files::{self, Position};
use super::read;
use crate::command::request::types::modules::{SEARCH, SEARCH_MODULE, replica_has_search};
use crate::command::request::types::{DataType, Followers, stored_encoding};
use crate::repl::Rule;
use eagle_base::config::EventClasses;
use eagle_core::store::ValueType;
use eagle_rdb::Lack;
use eagle_rdb::module_type::{Codec, Coding};

pub(in crate::command) const TYPE: DataType = DataType {
    id: ValueType::SUGGESTIONS,
    family: &super::FAMILY,
    category: SEARCH.0,
    events: EventClasses::MODULE,
    encoding: stored_encoding,
    free_effort: |cx, entry| cx.effort_by_length(entry, 2),
    histogram: None,
    coding: Coding::Module(&CODEC),
    digest_number: 5,
    digest: |digest, view, db, key, _| {
        read(view, db, key, |dictionary| {
            for (_, suggestion) in dictionary.starting_at(b"") {
                digest.mix(suggestion.text);
                digest.mix(&suggestion.score.to_le_bytes());
                digest.mix(suggestion.payload);
            }
        })
    },
    pieces: || Box::new(Position::default()),
    followers: Followers {
        lack: |to| (!replica_has_search(to)).then_some(Lack::Type("suggestions")),
        is_affected: |_, _, _| true,
        rule: |_, _| Rule::Pass,
    },
    #[cfg(test)]
    samples: crate::command::request::types::Samples {
        small: &[
            &["FT.SUGADD k a 1"],
            &["FT.SUGADD k a 0.1 PAYLOAD p", "FT.SUGADD k A inf"],
            &["FT.SUGADD k a 1 PAYLOAD p", "FT.SUGADD k a -1 INCR"],
            &["FT.SUGADD k été -2", "FT.SUGADD k b 2", "FT.SUGDEL k b"],
            &["FT.SUGADD k ignored 0"],
        ],
        grow: |number, filler| format!("FT.SUGADD k {number} 1{} PAYLOAD {filler}", number % 7),
        changes: &[
            "FT.SUGADD k 0 2 INCR",
            "FT.SUGADD k 999 2 INCR",
            "FT.SUGADD k 00 1",
            "FT.SUGDEL k 1",
            "FT.SUGDEL k 999",
        ],
        reads: &["FT.SUGLEN k", "FT.SUGGET k a FUZZY WITHSCORES WITHPAYLOADS"],
    },
};

/// Version 1 is written, since Redis Stack reads no later one.
const CODEC: Codec = Codec {
    name: "trietype0",
    module: SEARCH_MODULE,
    module_copies: false,
    version: 1,
    older: None,
    reads: 0..=2,
    save: files::save,
    load: files::load,
    rewrite: || {
        let mut position = Position::default();
        Box::new(move |out, view, db, key, budget| position.rewrite(out, view, db, key, budget))
    },
};
