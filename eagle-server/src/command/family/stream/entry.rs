//! The entry of streams in the table of data types.

use super::pieces::Entries;
#[cfg(test)]
use crate::command::request::types::Samples;
use crate::command::request::types::digest::Digest;
use crate::command::request::types::{DataType, Followers, stored_encoding};
use crate::repl::Rule;
use eagle_base::config::{Differences, EventClasses};
use eagle_core::store::{StoreError, StreamId, ValueType, View};
use eagle_rdb::module_type::Coding;
use eagle_rdb::{Lack, VERSION_MAX};

pub(in crate::command) const TYPE: DataType = DataType {
    id: ValueType::STREAM,
    family: &super::FAMILY,
    category: "stream",
    events: EventClasses::STREAM,
    encoding: stored_encoding,
    free_effort: |cx, entry| {
        cx.effort_by_length(entry, cx.config.encoding.stream_node_max_entries.max(1))
    },
    histogram: None,
    coding: Coding::Redis,
    digest_number: 6,
    digest,
    pieces: || Box::<Entries>::default(),
    followers: Followers {
        lack: |to| (!to.format.keeps_producers()).then_some(Lack::PRODUCERS),
        is_affected: |view, db, key| {
            let stream = view.stream(db, key).ok().flatten();
            let producers = stream.and_then(|stream| stream.producers());
            producers.is_some_and(|all| all.are_needed())
        },
        rule: |command, format| match command {
            "xnack" if format.version != VERSION_MAX => Rule::LeaveOut(Some(Lack::GivenBack)),
            "xcfgset" | "xidmprecord" if !format.keeps_producers() => {
                Rule::LeaveOut(Some(Lack::PRODUCERS))
            }
            _ => Rule::Pass,
        },
    },
    #[cfg(test)]
    samples: Samples {
        small: &[
            &["XADD k 1-1 a 1"],
            &["XADD k 1-2 a 1"],
            &["XADD k 1-1 a 2"],
            &["XADD k MAXLEN 0 5-0 a 1"],
            &[
                "XADD k 1-0 a 1",
                "XADD k 2-0 b 2",
                "XADD k 3-0 c 3",
                "XGROUP CREATE k g 0",
                "XREADGROUP GROUP g c COUNT 2 STREAMS k >",
                "XGROUP CREATECONSUMER k g idle",
                "XDELEX k IDS 1 3-0",
            ],
            &[
                "XADD k 7-0 a 1",
                "XADD k 8-0 a 1",
                "XGROUP CREATE k g 0",
                "XREADGROUP GROUP g c STREAMS k >",
                "XACKDEL k g IDS 1 7-0",
                "XNACK k g FAIL IDS 1 8-0",
            ],
        ],
        grow: |number, filler| format!("XADD k {number}-1 field {filler}"),
        changes: &[
            "XADD k 5000-0 a 1",
            "XDEL k 1-1 900-1",
            "XTRIM k MAXLEN 990",
            "XTRIM k MAXLEN 10",
            "XGROUP CREATE k g 0",
            "XSETID k 6000-0",
        ],
        reads: &["XLEN k", "XINFO GROUPS k", "XPENDING k g"],
    },
};

fn digest(
    digest: &mut Digest,
    view: &View<'_>,
    db: u8,
    key: &[u8],
    _: &Differences,
) -> Result<(), StoreError> {
    let Some(stream) = view.stream(db, key)? else {
        return Ok(());
    };
    stream.show_range(StreamId::MIN, StreamId::MAX, |entry| {
        digest.mix(format!("{}.{}", entry.id.ms, entry.id.seq).as_bytes());
        for (name, value) in entry.fields {
            digest.mix(name);
            digest.mix(value);
        }
        true
    });
    Ok(())
}
