//! The entry of vector sets in the table of data types.

use super::files;
use super::moving::Sending;
use crate::command::request::types::pieces::GONE;
use crate::command::request::types::{DataType, Followers, stored_encoding};
use crate::repl::Rule;
use eagle_base::config::EventClasses;
use eagle_core::store::ValueType;
use eagle_rdb::module_type::{Codec, Coding, Module};
use eagle_rdb::{Lack, VERSION_MAX};
use eagle_vector_set::Form;

const LACK: Lack = Lack::Type("vector sets");

pub(in crate::command) const TYPE: DataType = DataType {
    id: ValueType::VECTOR_SET,
    family: &super::FAMILY,
    category: "vectorset",
    events: EventClasses::MODULE,
    encoding: stored_encoding,
    free_effort: |cx, entry| cx.effort_by_length(entry, 1),
    histogram: None,
    coding: Coding::Module(&CODEC),
    digest_number: 5,
    // The links are left out: they depend on the order of the writes.
    digest: |digest, view, db, key, _| {
        let set = view.vector_set(db, key)?.ok_or(GONE)?;
        digest.mix(
            Form::of(&set)
                .numbers()
                .map(u64::to_le_bytes)
                .as_flattened(),
        );
        digest.mix(set.matrix());
        let parts = set
            .starting_at(b"")
            .flat_map(|element| [element.name, element.vector, element.attributes]);
        parts.for_each(|part| digest.mix(part));
        Ok(())
    },
    pieces: || Box::new(Sending::default()),
    followers: Followers {
        // Redis 8.0 has the type too, but shares its RDB version with 7.4.
        lack: |to| (to.format.version != VERSION_MAX && !to.modules.has(MODULE)).then_some(LACK),
        is_affected: |_, _, _| true,
        rule: |name, _| match name {
            // Redis has no such request, so the replica gets a snapshot.
            "vset.piece" => Rule::Replace(|_| None),
            _ => Rule::Pass,
        },
    },
    #[cfg(test)]
    samples: crate::command::request::types::Samples {
        small: &[
            &["VADD k VALUES 2 1 2 a"],
            &[
                "VADD k VALUES 2 1 2 a BIN",
                "VADD k VALUES 2 -1 2 b BIN",
                "VADD k VALUES 2 1 -2 c BIN",
                "VSETATTR k b {}",
                "VREM k a",
            ],
            &["VADD k REDUCE 2 VALUES 3 1 2 3 a NOQUANT"],
        ],
        grow: |number, filler| {
            format!(
                "VADD k VALUES 2 {} {} {number} M 4 EF 4 SETATTR {filler}",
                number % 37,
                number % 41
            )
        },
        changes: &[
            "VADD k VALUES 2 -1 5 0 M 4",
            "VADD k VALUES 2 -1 5 00 M 4",
            "VREM k 1",
            "VSETATTR k 1 {}",
        ],
        reads: &["VINFO k", "VSIM k VALUES 2 1 1 WITHSCORES TRUTH"],
    },
};

const MODULE: Module = Module {
    in_redis: ("vectorset", 1),
    in_valkey: ("vectorset", 1),
};

const CODEC: Codec = Codec {
    name: "vectorset",
    module: MODULE,
    module_copies: false,
    version: 0,
    older: None,
    reads: 0..=0,
    save: files::save,
    load: files::load,
    rewrite: || {
        let mut sending = Sending::default();
        Box::new(move |out, view, db, key, budget| {
            Ok(sending.write(out, &view.vector_set(db, key)?.ok_or(GONE)?, key, budget))
        })
    },
};
