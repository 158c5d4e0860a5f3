//! Commands on arrays: values at indexes from 0 to 2^64-2, of which any may be missing.

mod aggregate;
mod entry;
mod info;
mod pattern;
mod pieces;
mod read;
mod ring;
mod search;
mod write;

pub(super) use entry::TYPE;

use crate::command::request::context::Context;
use crate::command::request::errors::CommandError;
use crate::command::request::spec::{Family, KeyFlags, KeySpec};
use eagle_core::store::{ArrayElement, ArrayRef};
use eagle_core::text::c_string::c_string;
use eagle_core::text::integer;

const FAMILY: Family = Family {
    name: "array",
    commands: &[
        &read::ARCOUNT,
        &write::ARDEL,
        &write::ARDELRANGE,
        &read::ARGET,
        &read::ARGETRANGE,
        &search::ARGREP,
        &info::ARINFO,
        &ring::ARINSERT,
        &ring::ARLASTITEMS,
        &read::ARLEN,
        &read::ARMGET,
        &write::ARMSET,
        &ring::ARNEXT,
        &aggregate::AROP,
        &ring::ARRING,
        &read::ARSCAN,
        &ring::ARSEEK,
        &write::ARSET,
    ],
};

/// The version of Redis that brought arrays.
const SINCE: &str = "8.8.0";

const READS: &[KeySpec] = &[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])];
const UPDATES: &[KeySpec] = &[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::UPDATE])];

const INDEX_MAX: u64 = u64::MAX - 1;

const INVALID_INDEX: CommandError = CommandError::new("ERR invalid array index");
const LIMIT_RANGE: CommandError = CommandError::new("ERR LIMIT must be positive");

/// The most places, with or without an element, that a reply may have. Missing elements cost no memory, so without a
/// limit a short request for them could make a reply of any size.
const PLACES_MAX: u64 = 1_000_000;

/// Parses any number of 64 bits.
fn position(word: &[u8]) -> Result<u64, CommandError> {
    integer::parse_u64_lenient(c_string(word)).ok_or(INVALID_INDEX)
}

/// Parses an index.
fn index(word: &[u8]) -> Result<u64, CommandError> {
    match position(word)? {
        index @ ..=INDEX_MAX => Ok(index),
        _ => Err(INVALID_INDEX),
    }
}

/// Looks an array up for a client that reads it.
fn find<'a>(cx: &Context<'a>, key: &[u8]) -> Result<Option<ArrayRef<'a>>, CommandError> {
    cx.noted(cx.view.array(cx.db(), key))
}

/// The elements from `start` to `end`, in that direction.
fn between<'a>(
    array: Option<ArrayRef<'a>>,
    start: u64,
    end: u64,
) -> Box<dyn Iterator<Item = ArrayElement<'a>> + 'a> {
    match array {
        None => Box::new(std::iter::empty()),
        Some(array) if start <= end => Box::new(array.range(start..=end)),
        Some(array) => Box::new(array.range_back(end..=start)),
    }
}

/// Sorts elements by index. Of those with the same index, the one that was last stays.
fn ascending(mut elements: Vec<ArrayElement<'_>>) -> Vec<ArrayElement<'_>> {
    elements.reverse();
    elements.sort_by_key(|element| element.0);
    elements.dedup_by_key(|element| element.0);
    elements
}

/// The values at indexes from `first` on; `None` if the last index would be too high.
fn in_a_row<'v>(first: u64, values: &[&'v [u8]]) -> Option<Vec<ArrayElement<'v>>> {
    let end = first.checked_add(values.len() as u64)?;
    Some((first..end).zip(values.iter().copied()).collect())
}
