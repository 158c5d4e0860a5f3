//! The records of modules. Except for the values of [registered](super::module_type) types, they are only recognised,
//! so that they can be refused by name.
//!
//! ```text
//! 6, 7   a value: ID of its type, tagged values
//! 247    data outside the keys: ID of a type, tagged values
//! 243    before a key, since Redis 8.6: count, (u32 class, tagged values)
//!
//! ID              nine letters of six bits, above ten bits for a version
//! class           four letters of six bits, five bits for a version, three for flags
//! tagged values   (1 or 2, number | 3, four bytes | 4, eight bytes | 5, string) ... 0
//! ```

use super::cursor::Cursor;
use super::module_fields::Field;
use super::{DecodeError, length};

/// The type bytes of values.
pub(super) const TYPES: [u8; 2] = [6, VALUE];
/// The type byte of values whose fields have tags. Only previews of Redis 4.0 wrote the other one.
pub(super) const VALUE: u8 = 7;
/// Data outside the keys.
pub(super) const AUX: u8 = 247;
/// The opcode of metadata that modules have attached to the next key. Valkey uses this number for another record.
pub(super) const KEY_META: u8 = 243;

const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// The name in the ID of a type.
pub(super) fn name(id: u64) -> String {
    let letter = |place: u32| char::from(LETTERS[(id >> (10 + 6 * place)) as usize % 64]);
    (0..9).rev().map(letter).collect()
}

/// The version in the ID of a type.
pub(super) fn version(id: u64) -> u16 {
    (id % 1024) as u16
}

/// The ID of a type. Panics if the name has a character that an ID cannot hold.
pub(super) fn id(name: &str, version: u16) -> u64 {
    let code = |letter| memchr::memchr(letter, LETTERS).expect("a letter of type names") as u64;
    name.bytes().fold(0, |id, letter| id << 6 | code(letter)) << 10 | u64::from(version)
}

/// The common name of the module type `name`, as a suffix for messages, such as ` (JSON)`. Empty for an unknown type.
pub(super) fn explained(name: &str) -> &'static str {
    match name {
        "vectorset" => " (vector sets)",
        "ReJSON-RL" => " (JSON)",
        "scdtype00" => " (spelling dictionaries of search)",
        "trietype0" => " (suggestions of search)",
        "ft_index0" | "ft_invidx" | "ft_tagidx" | "Vk-Search" => " (search)",
        "MBbloom--" | "bloomfltr" => " (Bloom filters)",
        "MBbloomCF" => " (cuckoo filters)",
        "CMSk-TYPE" => " (count-min sketches)",
        "TSDB-TYPE" => " (time series)",
        _ => "",
    }
}

/// The end of a sentence that refuses data of the module type `name`.
pub(super) fn why_refused(name: &str) -> &'static str {
    match super::module_type::has_type(name) {
        true => ", in a version that EagleDB cannot read",
        false => ", and EagleDB has no modules",
    }
}

/// Skips the record after [`KEY_META`]. Fails unless its modules allow readers to ignore all of it.
pub(super) fn skip_key_meta(cursor: &mut Cursor<'_>) -> Result<(), DecodeError> {
    const MAY_BE_IGNORED: u32 = 1;
    const CLASS_BYTES_MIN: usize = 5;
    /// The letters `META-`, which come before those of a class in its full name.
    const PREFIX: [u64; 5] = [12, 4, 19, 0, 62];
    for _ in 0..length::read_count(cursor, CLASS_BYTES_MIN)? {
        let class = u32::from_le_bytes(cursor.array()?);
        if class & MAY_BE_IGNORED == 0 {
            let prefix = PREFIX.iter().fold(0, |id, letter| (id << 6) | letter);
            let id = ((prefix << 24) | u64::from(class >> 8)) << 10;
            return Err(DecodeError::Module(id));
        }
        skip_tagged(cursor)?;
    }
    Ok(())
}

/// Skips the record after [`AUX`]. Fails unless the record only says that the search module has no indexes, or no
/// dictionaries: the module writes such records into every file of a server that has loaded it.
pub(super) fn skip_empty_aux(cursor: &mut Cursor<'_>) -> Result<(), DecodeError> {
    /// Types whose record is a count, and then so many items.
    const COUNTED: [&str; 2] = ["scdtype00", "ft_index0"];
    const UNSIGNED: u64 = 2;
    const END: u64 = 0;
    let id = length::read_plain(cursor)?;
    if !COUNTED.contains(&name(id).as_str()) {
        return Err(DecodeError::Module(id));
    }
    let mut next = || length::read_plain(cursor);
    // The first number says whether the record stands before or after the keys.
    let (_, _, tag) = (next()?, next()?, next()?);
    match tag == END || tag == UNSIGNED && next()? == 0 && next()? == END {
        true => Ok(()),
        false => Err(DecodeError::Module(id)),
    }
}

fn skip_tagged(cursor: &mut Cursor<'_>) -> Result<(), DecodeError> {
    while Field::read(cursor)? != Field::End {}
    Ok(())
}
