//! Arrays, as Redis 8.8 writes them.
//!
//! ```text
//! count . 0, or 1 and the last inserted index . for each element: index, form, value
//!
//! form 0, 3   string; 3 for one of at most 7 bytes
//!      1      i64, little endian: the value is its digits
//!      2      f64, little endian: the value is its shortest digits, with `.0` appended to a whole number
//! ```

use std::borrow::Cow;

use eagle_core::store::{ArrayElement, ArrayRef, StoreError, Ttl, View};

use super::cursor::Cursor;
use super::string::{self, Compression};
use super::{DecodeError, double, integer, length};

/// The type byte.
pub const ARRAY: u8 = 28;

const STRING: u64 = 0;
const INTEGER: u64 = 1;
const DOUBLE: u64 = 2;
const SHORT_STRING: u64 = 3;

const SHORT_BYTES_MAX: usize = 7;
/// Redis keeps integers in 62 bits.
const INTEGERS: std::ops::Range<i64> = -(1 << 61)..1 << 61;

/// A decoded array.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArrayImage<'a> {
    /// At least one; the indexes ascend.
    pub(super) elements: Vec<(u64, Cow<'a, [u8]>)>,
    pub(super) next_index: u64,
}

impl ArrayImage<'_> {
    /// The length of each element.
    pub(crate) fn lengths(&self) -> impl Iterator<Item = usize> {
        self.elements.iter().map(|(_, value)| value.len())
    }

    /// Stores the array at `key`, replacing whatever that holds.
    pub fn store(
        &self,
        view: &mut View<'_>,
        db: u8,
        key: &[u8],
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        view.set_array(db, key, &self.by_ref(), self.next_index, ttl)
    }

    /// Adds the elements to the array at `key`.
    pub(super) fn add_to(&self, view: &mut View<'_>, db: u8, key: &[u8]) -> Result<(), StoreError> {
        view.array_set(db, key, &self.by_ref(), None).map(drop)
    }

    fn by_ref(&self) -> Vec<ArrayElement<'_>> {
        let elements = self.elements.iter();
        elements
            .map(|(index, value)| (*index, &value[..]))
            .collect()
    }
}

/// Appends an array with its type byte. Doubles are written as strings, which is how EagleDB stores them.
pub fn write(out: &mut Vec<u8>, array: &ArrayRef<'_>, compression: Compression) {
    out.push(ARRAY);
    write_head(out, array);
    for (index, value) in array.iter() {
        write_element(out, index, value, compression);
    }
}

/// Appends what comes between the type byte and the elements.
pub(super) fn write_head(out: &mut Vec<u8>, array: &ArrayRef<'_>) {
    length::write(out, array.count());
    let last = array.next_index().checked_sub(1);
    length::write(out, last.is_some().into());
    last.into_iter().for_each(|last| length::write(out, last));
}

pub(super) fn write_element(out: &mut Vec<u8>, index: u64, value: &[u8], compression: Compression) {
    length::write(out, index);
    if let Some(number) = integer::canonical(value).filter(|number| INTEGERS.contains(number)) {
        length::write(out, INTEGER);
        out.extend_from_slice(&number.to_le_bytes());
    } else {
        let is_short = value.len() <= SHORT_BYTES_MAX;
        length::write(out, if is_short { SHORT_STRING } else { STRING });
        string::write(out, value, compression);
    }
}

/// Reads an array whose type byte has been read.
pub fn read<'a>(cursor: &mut Cursor<'a>) -> Result<ArrayImage<'a>, DecodeError> {
    const ELEMENT_BYTES_MIN: usize = 3;
    let count = length::read_count(cursor, ELEMENT_BYTES_MIN)?;
    let next_index = read_next_index(cursor)?;
    // Grows as elements are read: one in memory is much larger than the shortest one in the input.
    let mut elements: Vec<(u64, Cow<'a, [u8]>)> = Vec::new();
    for _ in 0..count {
        let before = elements.last().map(|last| last.0);
        elements.push(read_element(cursor, before)?);
    }
    match elements.is_empty() {
        true => Err(DecodeError::EmptyCollection),
        false => Ok(ArrayImage {
            elements,
            next_index,
        }),
    }
}

/// Reads the index of the next insert, which follows the count.
pub(super) fn read_next_index(cursor: &mut Cursor<'_>) -> Result<u64, DecodeError> {
    match length::read_plain(cursor)? {
        0 => Ok(0),
        // `u64::MAX` means that no index was inserted, and wraps to 0.
        1 => Ok(length::read_plain(cursor)?.wrapping_add(1)),
        _ => Err(DecodeError::Corrupt("array with an unknown flag")),
    }
}

/// Reads an element, whose index must be higher than the one `before`.
pub(super) fn read_element<'a>(
    cursor: &mut Cursor<'a>,
    before: Option<u64>,
) -> Result<(u64, Cow<'a, [u8]>), DecodeError> {
    let index = length::read_plain(cursor)?;
    if index == u64::MAX || before.is_some_and(|before| before >= index) {
        return Err(DecodeError::Corrupt(
            "array with an index out of order or range",
        ));
    }
    let value = match length::read_plain(cursor)? {
        STRING | SHORT_STRING => string::read(cursor)?,
        INTEGER => integer::text(i64::from_le_bytes(cursor.array()?)).into(),
        DOUBLE => double_text(double::read_binary(cursor)?)
            .into_bytes()
            .into(),
        _ => return Err(DecodeError::Corrupt("array element of an unknown form")),
    };
    Ok((index, value))
}

fn double_text(number: f64) -> String {
    match number.fract() == 0.0 {
        true => format!("{number:.1}"),
        false => number.to_string(),
    }
}

/// The double that Redis would store instead of this text: one that fits in 62 bits and prints as exactly this text.
pub fn double_of(value: &[u8]) -> Option<f64> {
    const TEXT_BYTES_MAX: usize = 32;
    let text = str::from_utf8(value)
        .ok()
        .filter(|text| text.len() <= TEXT_BYTES_MAX)?;
    let (_, decimals) = text.split_once('.')?;
    let number: f64 = text.parse().ok()?;
    // Other numbers are printed with an exponent.
    let is_plain = decimals.len() < 7 || (1e-3..1e4).contains(&number.abs());
    (number.to_bits().is_multiple_of(4) && is_plain && double_text(number) == text)
        .then_some(number)
}
