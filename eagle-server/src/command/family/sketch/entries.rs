//! The entries of filters and sketches in the table of data types.

use super::files::{self, Rewriting, Saving};
use super::moving::Sending;
use super::rows;
use super::run::{KINDS, Stored, id_of};
use crate::command::request::spec::Family;
#[cfg(test)]
use crate::command::request::types::Samples;
use crate::command::request::types::{DataType, Followers, stored_encoding};
use crate::repl::{Replacement, Rule};
use eagle_base::config::EventClasses;
use eagle_rdb::module_type::Recipient;
use eagle_rdb::module_type::{Codec, Coding, Module, OlderVersions};
use eagle_rdb::{Format, Lack, VERSION_VALKEY};
use eagle_sketch::{Kind, count_min};

pub(in crate::command) const BLOOM: DataType = entry::<{ Kind::Bloom as usize }>(&rows::BLOOM);
pub(in crate::command) const VALKEY_BLOOM: DataType =
    entry::<{ Kind::ValkeyBloom as usize }>(&rows::BLOOM);
pub(in crate::command) const CUCKOO: DataType = entry::<{ Kind::Cuckoo as usize }>(&rows::CUCKOO);
pub(in crate::command) const COUNT_MIN: DataType =
    entry::<{ Kind::CountMin as usize }>(&rows::COUNT_MIN);
pub(in crate::command) const TOP_K: DataType = entry::<{ Kind::TopK as usize }>(&rows::TOP_K);
pub(in crate::command) const T_DIGEST: DataType =
    entry::<{ Kind::TDigest as usize }>(&rows::T_DIGEST);

const MODULE: Module = Module {
    in_redis: ("bf", 80800),
    in_valkey: ("bf", 10000),
};

/// In the order of [`KINDS`].
const CODECS: &[Codec; 6] = &[
    codec::<0>("MBbloom--", 4),
    codec::<1>("bloomfltr", 1),
    codec::<2>("MBbloomCF", 4),
    Codec {
        older: Some(OlderVersions {
            of_value: |view, db, key| Ok(files::version_of(&Stored::at(view, db, key)?)),
            first_reader: count_min::files::first_reader,
        }),
        reads: 0..=count_min::files::VERSION,
        ..codec::<3>("CMSk-TYPE", count_min::files::VERSION)
    },
    codec::<4>("TopK-TYPE", 0),
    codec::<5>("TDIS-TYPE", 0),
];

pub(super) const fn codec_of(kind: Kind) -> &'static Codec {
    &CODECS[kind as usize]
}

const fn codec<const KIND: usize>(name: &'static str, version: u16) -> Codec {
    assert!(KINDS[KIND] as usize == KIND);
    Codec {
        name,
        module: MODULE,
        module_copies: false,
        version,
        older: None,
        reads: version..=version,
        save: || {
            let mut saving = Saving::default();
            Box::new(move |fields, view, db, key, budget| {
                Ok(saving.write(fields, &Stored::at(view, db, key)?, budget))
            })
        },
        load: |loader, version| files::load(loader, KINDS[KIND], version),
        rewrite: || {
            let mut rewriting = Rewriting::default();
            Box::new(move |out, view, db, key, budget| {
                Ok(rewriting.write(out, &Stored::at(view, db, key)?, key, budget))
            })
        },
    }
}

const fn entry<const KIND: usize>(family: &'static Family) -> DataType {
    DataType {
        id: id_of(KINDS[KIND]),
        family,
        category: family.name,
        events: EventClasses::MODULE,
        encoding: stored_encoding,
        free_effort: |cx, entry| cx.effort_by_length(entry, 16 << 10),
        histogram: None,
        coding: Coding::Module(codec_of(KINDS[KIND])),
        digest_number: 5,
        digest: |digest, view, db, key, _| files::digest(digest, view, db, key),
        pieces: || Box::new(Sending::default()),
        followers: Followers {
            lack: |to| lack(KINDS[KIND], to),
            is_affected: |_, _, _| true,
            rule: |name, format| rule(KINDS[KIND], name, format),
        },
        #[cfg(test)]
        samples: samples(KINDS[KIND]),
    }
}

const BLOOM_FILTERS: Lack = Lack::Type("Bloom filters");

const fn name_of(kind: Kind) -> Lack {
    match kind {
        Kind::Bloom | Kind::ValkeyBloom => BLOOM_FILTERS,
        Kind::Cuckoo => Lack::Type("cuckoo filters"),
        Kind::CountMin => Lack::Type("count-min sketches"),
        Kind::TopK => Lack::Type("top-K sketches"),
        Kind::TDigest => Lack::Type("t-digests"),
    }
}

/// Valkey's module has only its own Bloom filters, and Redis's has all other types.
fn lack(kind: Kind, to: Recipient) -> Option<Lack> {
    let is_of_reader = (kind == Kind::ValkeyBloom) == (to.format.version == VERSION_VALKEY);
    (!is_of_reader || !to.modules.has(MODULE)).then_some(name_of(kind))
}

fn rule(kind: Kind, name: &str, _: Format) -> Rule {
    match (kind, name) {
        (Kind::ValkeyBloom, "bf.loadchunk") | (Kind::Bloom, "bf.load") => {
            Rule::LeaveOut(Some(BLOOM_FILTERS))
        }
        (Kind::Bloom, "bf.insert") => Rule::Replace(without_seed),
        (Kind::Bloom, "bf.piece") => Rule::Replace(|words| without_piece(Kind::ValkeyBloom, words)),
        (Kind::ValkeyBloom, "bf.piece") => Rule::Replace(|words| without_piece(Kind::Bloom, words)),
        // Only Redis 8.12 has cell sizes and negative increments. A replica that may be older gets a snapshot.
        (_, "cms.initbydim" | "cms.initbyprob") => Rule::Replace(|words| {
            part_if(
                words.get(5).is_none_or(|size| *size == b"4"),
                words.get(..4)?,
            )
        }),
        (_, "cms.incrby") => Rule::Replace(|words| {
            let mut increments = words.iter().skip(3).step_by(2);
            part_if(!increments.any(|it| it.starts_with(b"-")), words)
        }),
        // The module has no such request, so the replica gets a snapshot.
        _ if name.ends_with(".piece") => Rule::Replace(|_| None),
        _ => Rule::Pass,
    }
}

fn part_if<'w>(is_known: bool, words: &[&'w [u8]]) -> Option<Replacement<'w>> {
    is_known.then(|| Replacement {
        words: words.to_vec(),
        lack: None,
    })
}

/// Leaves out a piece of the family that the replica lacks. For its own family, the replica gets a snapshot.
fn without_piece<'w>(lacked: Kind, words: &[&'w [u8]]) -> Option<Replacement<'w>> {
    (*words.get(2)? == id_of(lacked).name().as_bytes()).then(|| Replacement {
        words: vec![b"DEL", words[1]],
        lack: Some(BLOOM_FILTERS),
    })
}

/// Redis cannot create a filter of Valkey's family.
fn without_seed<'w>(words: &[&'w [u8]]) -> Option<Replacement<'w>> {
    let mut options = words
        .iter()
        .skip(2)
        .take_while(|word| !word.eq_ignore_ascii_case(b"ITEMS"));
    let has_seed = options
        .any(|word| word.eq_ignore_ascii_case(b"SEED") || word.eq_ignore_ascii_case(b"TIGHTENING"));
    Some(Replacement {
        words: if has_seed {
            vec![b"DEL", words[1]]
        } else {
            words.to_vec()
        },
        lack: has_seed.then_some(BLOOM_FILTERS),
    })
}

#[cfg(test)]
const fn samples(kind: Kind) -> Samples {
    fn first_or(number: usize, first: &str, later: String) -> String {
        if number == 0 { first.to_owned() } else { later }
    }
    match kind {
        Kind::Bloom => Samples {
            small: &[&["BF.ADD k a"], &["BF.RESERVE k 0.1 2", "BF.MADD k a b c"]],
            grow: |number, _| {
                first_or(
                    number,
                    "BF.RESERVE k 0.01 300000",
                    format!("BF.ADD k {number}"),
                )
            },
            changes: &["BF.MADD k a b c d e f"],
            reads: &["BF.INFO k"],
        },
        Kind::ValkeyBloom => Samples {
            small: &[
                &["BF.INSERT k TIGHTENING 0.5 ITEMS a"],
                &["BF.INSERT k CAPACITY 2 TIGHTENING 0.3", "BF.MADD k a b c"],
            ],
            grow: |number, _| {
                first_or(
                    number,
                    "BF.INSERT k CAPACITY 300000 TIGHTENING 0.5",
                    format!("BF.ADD k {number}"),
                )
            },
            changes: &["BF.INSERT k ITEMS a b c d e f"],
            reads: &["BF.INFO k"],
        },
        Kind::Cuckoo => Samples {
            small: &[
                &["CF.INSERT k CAPACITY 8 ITEMS a"],
                &[
                    "CF.RESERVE k 4",
                    "CF.INSERT k ITEMS a b c d e f",
                    "CF.DEL k a",
                ],
            ],
            grow: |number, _| first_or(number, "CF.RESERVE k 500000", format!("CF.ADD k {number}")),
            changes: &["CF.DEL k 1"],
            reads: &["CF.INFO k"],
        },
        Kind::CountMin => Samples {
            small: &[
                &["CMS.INITBYDIM k 3 1"],
                &["CMS.INITBYDIM k 3 1 CELL_SIZE 1", "CMS.INCRBY k a 255"],
                &[
                    "CMS.INITBYDIM k 3 3 CELL_SIZE 8",
                    "CMS.INCRBY k a 5000000000 b 7 b -2",
                ],
                &[
                    "CMS.INITBYDIM k 4 2",
                    "CMS.INCRBY k a 2",
                    "CMS.MERGE k 2 k k",
                ],
            ],
            grow: |number, _| {
                first_or(
                    number,
                    "CMS.INITBYDIM k 20000 5",
                    format!("CMS.INCRBY k {number} 1"),
                )
            },
            changes: &["CMS.INCRBY k a 1 b 2", "CMS.MERGE k 2 k k"],
            reads: &["CMS.INFO k", "CMS.QUERY k a"],
        },
        Kind::TopK => Samples {
            small: &[
                &["TOPK.RESERVE k 1 1 1 0.5"],
                &["TOPK.RESERVE k 2 2 2 0.9", "TOPK.ADD k a b c d a a c"],
            ],
            grow: |number, filler| {
                first_or(
                    number,
                    "TOPK.RESERVE k 10 10000 5 0.9",
                    format!("TOPK.ADD k {number}{filler}"),
                )
            },
            changes: &["TOPK.INCRBY k a 5"],
            reads: &["TOPK.LIST k WITHCOUNT"],
        },
        Kind::TDigest => Samples {
            small: &[
                &["TDIGEST.CREATE k"],
                &[
                    "TDIGEST.CREATE k COMPRESSION 1",
                    "TDIGEST.ADD k 9 8 7 6 5 4 3 2 1 0 1 2 3 4 5 6 7",
                ],
            ],
            grow: |number, _| {
                first_or(
                    number,
                    "TDIGEST.CREATE k COMPRESSION 5000",
                    format!("TDIGEST.ADD k{}", format!(" {number}").repeat(20)),
                )
            },
            changes: &["TDIGEST.ADD k 0.5"],
            reads: &["TDIGEST.QUANTILE k 0 0.3 1"],
        },
    }
}
