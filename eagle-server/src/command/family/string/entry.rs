//! The entry of strings in the table of data types.

use super::pieces::Bytes;
use crate::command::request::context::Context;
#[cfg(test)]
use crate::command::request::types::Samples;
use crate::command::request::types::digest::Digest;
use crate::command::request::types::{DataType, Followers};
use eagle_base::config::{Differences, EventClasses};
use eagle_core::store::{Encoding, KeyInfo, StoreError, ValueType, View};
use eagle_rdb::module_type::Coding;
use sha1::{Digest as _, Sha1};

pub(in crate::command) const TYPE: DataType = DataType {
    id: ValueType::STRING,
    family: &super::FAMILY,
    category: "string",
    events: EventClasses::STRING,
    encoding,
    free_effort: |_, _| 1,
    histogram: Some("strings_sizes"),
    coding: Coding::Redis,
    digest_number: 0,
    digest,
    pieces: || Box::<Bytes>::default(),
    followers: Followers::GET_ALL,
    #[cfg(test)]
    samples: Samples {
        small: &[
            &["APPEND k a"],
            &["APPEND k ab"],
            &["INCRBY k 12"],
            &["SETRANGE k 70 x"],
            &["INCRBYFLOAT k 1.5"],
            &["APPEND k a", "MSETEX 1 k c EX 9000"],
            &["APPEND k a", "SET k d IFEQ a"],
            &["APPEND k a", "DELEX k IFEQ a", "INCREX k BYINT 7"],
        ],
        grow: |number, filler| format!("APPEND k {number}{}", filler.repeat(6)),
        changes: &[
            "APPEND k tail",
            "SETRANGE k 5 head",
            "SETRANGE k 2000000 rest",
            "SETBIT k 0 1",
            "SET k short",
        ],
        reads: &["STRLEN k"],
    },
};

fn digest(
    digest: &mut Digest,
    view: &View<'_>,
    db: u8,
    key: &[u8],
    _: &Differences,
) -> Result<(), StoreError> {
    let hashed = view.with_string(db, key, |string| {
        let mut hash = Sha1::new();
        string.pieces(0..string.len(), &mut |piece| {
            piece.for_each(|bytes| hash.update(bytes));
        });
        hash
    })?;
    if let Some(hash) = hashed {
        digest.mix_hash(hash);
    }
    Ok(())
}

fn encoding(cx: &Context<'_>, entry: &KeyInfo<'_>) -> &'static str {
    let bytes_max = cx.config.dialect().embedded_entry_bytes_max;
    let derived = match entry.encoding() {
        Encoding::Embstr | Encoding::Raw => {
            bytes_max.and_then(|bytes_max| embedded_or_raw(cx, entry, bytes_max))
        }
        _ => None,
    };
    derived.unwrap_or(entry.encoding()).name()
}

/// The encoding of a string that is embedded as long as it takes at most `bytes_max` with its key and expiry.
fn embedded_or_raw(cx: &Context<'_>, entry: &KeyInfo<'_>, bytes_max: usize) -> Option<Encoding> {
    /// Up to this length the pool says `raw` only of a string that was changed in place.
    const EMBEDDED_BYTES_MAX: usize = 44;
    /// The object's head, the value's, the key's shortest, and a zero byte behind both.
    const HEADS_BYTES: usize = 15;
    /// A key from this length on has a head that is two bytes longer.
    const LONG_KEY_BYTES: usize = 32;
    let key = entry.key();
    let len = cx.view.string_len(cx.db(), key).ok()?? as usize;
    let is_changed = entry.encoding() == Encoding::Raw && len <= EMBEDDED_BYTES_MAX;
    let extra = 2 * usize::from(key.len() >= LONG_KEY_BYTES)
        + size_of::<u64>() * usize::from(entry.ttl_at().is_some());
    let fits = HEADS_BYTES + key.len() + extra + len <= bytes_max;
    Some(match fits && !is_changed {
        true => Encoding::Embstr,
        false => Encoding::Raw,
    })
}
