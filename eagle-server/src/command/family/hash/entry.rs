//! The entry of hashes in the table of data types.

use super::pieces::Fields;
use crate::command::family::members::Members;
#[cfg(test)]
use crate::command::request::types::Samples;
use crate::command::request::types::digest::Digest;
use crate::command::request::types::{DataType, Followers};
use crate::repl::{Replacement, Rule};
use eagle_base::config::{Differences, EventClasses};
use eagle_core::store::ReadScope;
use eagle_core::store::{Encoding, StoreError, ValueType, View};
use eagle_core::text::integer::parse_i64;
use eagle_rdb::module_type::Coding;
use eagle_rdb::{Format, Lack};

pub(in crate::command) const TYPE: DataType = DataType {
    id: ValueType::HASH,
    family: &super::FAMILY,
    category: "hash",
    events: EventClasses::HASH,
    encoding: |cx, entry| match entry.encoding() {
        Encoding::ListpackEx => cx.config.dialect().timed_hash_encoding,
        stored => stored.name(),
    },
    free_effort: |cx, entry| match entry.encoding() {
        Encoding::Hashtable | Encoding::HashtableEx => cx.effort_by_length(entry, 1),
        _ => 1,
    },
    histogram: Some("hashes_items"),
    coding: Coding::Redis,
    digest_number: 4,
    digest,
    pieces: Members::<Fields>::begin,
    followers: Followers {
        lack: |to| (!to.format.keeps_field_expiry()).then_some(Lack::FieldExpiry),
        is_affected: |view, db, key| {
            let hash = view.hash(db, key).ok().flatten();
            hash.is_some_and(|hash| hash.first_expiry().is_some())
        },
        rule,
    },
    #[cfg(test)]
    samples: Samples {
        small: &[
            &["HSET k a 1"],
            &["HSET k a 2"],
            &["HSET k b 1"],
            &["HSET k a 1 b 2 c 3", "HGETDEL k FIELDS 1 c"],
            &["HSET k a 3", "HPEXPIREAT k 4102444800000 FIELDS 1 a"],
            &[
                "HSETEX k PXAT 4102444800000 FIELDS 2 a 4 b 5",
                "HPERSIST k FIELDS 1 b",
            ],
            &["HSETEX k FIELDS 1 a 6"],
        ],
        grow: |number, filler| format!("HSET k f{number} {filler}"),
        changes: &[
            "HSET k f1 x f500 y f999 z new 1",
            "HDEL k f1 f2 f3 f4 f5 f6 f7 f8 f9",
            "HPEXPIREAT k 4102444800000 FIELDS 4 f1 f2 f3 f4",
            "HGETDEL k FIELDS 4 f1 f2 f3 f4",
        ],
        reads: &["HLEN k", "HPEXPIRETIME k FIELDS 6 a b f1 f2 f3 f4"],
    },
};

fn digest(
    digest: &mut Digest,
    view: &View<'_>,
    db: u8,
    key: &[u8],
    dialect: &Differences,
) -> Result<(), StoreError> {
    let hash = view.hash(db, key)?;
    for field in hash
        .iter()
        .flat_map(|hash| ReadScope::per_item(hash.fields()))
    {
        // Valkey's replica can keep an expired field that COPY has dropped at the primary.
        if dialect.leaves_expired_fields && hash.is_some_and(|hash| hash.has_expired(field.name)) {
            continue;
        }
        let mut pair = Digest::default();
        pair.mix(field.name);
        pair.mix(field.value);
        if field.ttl_at.is_some() && dialect.digests_field_expiry {
            pair.add(b"!!hexpire!!");
        }
        digest.add_part(pair);
    }
    Ok(())
}

/// A replica without the expiry of fields gets the fields, and an HDEL when a field expires.
fn rule(command: &str, format: Format) -> Rule {
    match command {
        _ if format.keeps_field_expiry() => Rule::Pass,
        "hpexpireat" => Rule::LeaveOut(Some(Lack::FieldExpiry)),
        "hpersist" => Rule::LeaveOut(None),
        "hsetex" => Rule::Replace(|words| without_options(b"HSET", 2, words)),
        "hgetdel" => Rule::Replace(|words| without_options(b"HDEL", 1, words)),
        _ => Rule::Pass,
    }
}

/// The command `name` with the key of a request, and with the fields after `FIELDS count`, of `field_words` words each.
fn without_options<'w>(
    name: &'w [u8],
    field_words: usize,
    words: &[&'w [u8]],
) -> Option<Replacement<'w>> {
    let is = |word: &[u8], other: &str| word.eq_ignore_ascii_case(other.as_bytes());
    let mark = (2..words.len() - 1).find(|at| is(words[*at], "fields"))?;
    let count = usize::try_from(parse_i64(words[mark + 1])?).ok()?;
    // Redis 8.8 may put options after the fields.
    let (fields, after) = words[mark + 2..].split_at_checked(count.checked_mul(field_words)?)?;
    let is_expiry = |word: &&[u8]| {
        ["ex", "px", "exat", "pxat"]
            .iter()
            .any(|option| is(word, option))
    };
    let sets_expiry = words[2..mark].iter().chain(after).any(is_expiry);
    Some(Replacement {
        words: [&[name, words[1]][..], fields].concat(),
        lack: sets_expiry.then_some(Lack::FieldExpiry),
    })
}
