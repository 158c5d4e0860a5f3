//! Counting and finding bits: BITCOUNT, BITPOS.

use crate::command::request::args::{Args, parse_integer};
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec};
use eagle_core::bits::bitmap;
use eagle_core::store::{Piece, StringRead};
use std::cell::Cell;
use std::ops::RangeInclusive;

const UNIT_HISTORY: &[(&str, &str)] =
    &[("7.0.0", "Takes `BYTE` or `BIT` as the unit of the range.")];

/// BITCOUNT key [start end [BYTE | BIT]] -- how many bits are set in the string, or in a part of it.
pub(super) const BITCOUNT: Command = Command::new(
    "bitcount",
    -2,
    bitcount,
    Docs::new(
        "bitmap",
        "2.6.0",
        "Count the ones in a string, or in a range of it",
    )
    .complexity("O(N) for N bytes in the range")
    .syntax("key index=[start end index_unit=[BYTE | BIT]{7.0.0}]")
    .history(UNIT_HISTORY),
)
.flags(&[Flags::READONLY])
.family(Categories::BITMAP)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn bitcount(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, words) = (args.word()?, args.rest());
    let dialect = cx.config.dialect();
    let span = match *words {
        [_] if !dialect.bitcount_end_is_optional => Err(errors::SYNTAX),
        // Where the range is checked last, the end is read before the unit, and not even the unit if it is backwards.
        [start, end, _] if !dialect.checks_bit_range_first => {
            Span::parse(&[start, end]).and_then(|span| match span.is_backwards() {
                true => Ok(span),
                false => Span::parse(words),
            })
        }
        [start, end, _] if !dialect.bitcount_end_is_optional => {
            Span::parse(&[start, end]).and_then(|_| Span::parse(words))
        }
        _ => Span::parse(words),
    };
    let count = in_span(cx, key, span, |string, span| {
        let bits = span.bits(string.len()).filter(|_| !span.is_backwards());
        bits.map_or(0, |bits| count(string, &bits) as i64)
    })?;
    cx.reply_integer(count.unwrap_or(0))
}

/// Calls `read` with the string at `key`, if there is one. An invalid span is an error then, or in any case.
fn in_span(
    cx: &Context<'_>,
    key: &[u8],
    span: Result<Span, CommandError>,
    read: impl Fn(&StringRead<'_, '_>, Span) -> i64,
) -> Result<Option<i64>, CommandError> {
    if let Err(error) = &span
        && cx.config.dialect().checks_bit_range_first
    {
        return Err(error.clone());
    }
    let found = cx.view.with_string(cx.db(), key, |string| {
        span.clone().map(|span| read(string, span))
    });
    cx.noted(found)?.transpose()
}

/// How many bits of a range are set. The string must be long enough.
fn count(string: &StringRead<'_, '_>, bits: &RangeInclusive<u64>) -> u64 {
    let mut total = 0;
    each_part(string, bits, |bytes, _, part| {
        total += bytes.map_or(0, |bytes| bitmap::count_in(bytes, &part));
        true
    });
    total
}

/// The first bit of a range that is `on`. The string must be long enough.
fn find(string: &StringRead<'_, '_>, bits: &RangeInclusive<u64>, on: bool) -> Option<u64> {
    let mut position = None;
    each_part(string, bits, |bytes, first, part| {
        let found = match bytes {
            Some(bytes) => bitmap::find_in(bytes, &part, on),
            None => (!on).then_some(*part.start()),
        };
        position = found.map(|bit| first + bit);
        position.is_none()
    });
    position
}

/// Visits the pieces of the string that have a range of bits, until `visit` returns false. It gets the bytes (`None`
/// for zeros), the number of their first bit, and which of their bits are in the range.
fn each_part(
    string: &StringRead<'_, '_>,
    bits: &RangeInclusive<u64>,
    mut visit: impl FnMut(Option<&[u8]>, u64, RangeInclusive<u64>) -> bool,
) {
    let (mut first, last) = (bits.start() >> 3, bits.end() >> 3);
    let mut at = 8 * first;
    let goes_on = Cell::new(true);
    let mut visit_piece = |piece: Piece<'_>| {
        if !goes_on.get() {
            return;
        }
        let (bytes, len) = match piece {
            Piece::Bytes(bytes) => (Some(bytes), bytes.len()),
            Piece::Zeros(len) => (None, len),
        };
        let end = at + 8 * len as u64;
        let part = *bits.start().max(&at) - at..=(*bits.end()).min(end - 1) - at;
        goes_on.set(visit(bytes, at, part));
        at = end;
    };
    // A walk over pieces cannot be ended. So the string is read in stretches, each twice as long as the one before.
    let mut stretch = 16 << 10;
    while first <= last && goes_on.get() {
        let end = (first + stretch).min(last + 1);
        string.pieces(first..end, &mut visit_piece);
        (first, stretch) = (end, 2 * stretch);
    }
}

/// BITPOS key bit [start [end [BYTE | BIT]]] -- the position of the first bit that is 0 or 1, or -1.
pub(super) const BITPOS: Command = Command::new(
    "bitpos",
    -3,
    bitpos,
    Docs::new(
        "bitmap",
        "2.8.7",
        "Locate the first one or zero in a string, or in a range of it",
    )
    .complexity("O(N) for N bytes in the range")
    .syntax("key bit index=[start end_index=[end index_unit=[BYTE | BIT]{7.0.0}]]")
    .history(UNIT_HISTORY),
)
.flags(&[Flags::READONLY])
.family(Categories::BITMAP)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn bitpos(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    const BAD_BIT: CommandError = CommandError::new("ERR The bit argument must be 1 or 0.");
    let (key, bit) = (args.word()?, args.integer_in(0..=1, BAD_BIT)?);
    let position = in_span(cx, key, Span::parse(args.rest()), |string, span| {
        let Some(bits) = span.bits(string.len()) else {
            return -1;
        };
        match find(string, &bits, bit == 1) {
            Some(position) => position as i64,
            // Without an end argument, the string is treated as if zeros followed it.
            None if bit == 0 && span.end.is_none() => *bits.end() as i64 + 1,
            None => -1,
        }
    })?;
    // A missing key counts as an endless string of zeros.
    cx.reply_integer(position.unwrap_or(-bit))
}

/// The part of a string that the arguments name.
#[derive(Clone, Copy, Debug)]
struct Span {
    start: i64,
    end: Option<i64>,
    unit: Unit,
}

impl Span {
    /// Reads `[start [end [BYTE | BIT]]]`.
    fn parse(words: &[&[u8]]) -> Result<Span, CommandError> {
        if words.len() > 3 {
            return Err(errors::SYNTAX);
        }
        let start = words.first().map_or(Ok(0), |word| parse_integer(word))?;
        let unit = words
            .get(2)
            .map_or(Ok(Unit::Byte), |word| Unit::parse(word))?;
        let end = words.get(1).map(|word| parse_integer(word)).transpose()?;
        Ok(Span { start, end, unit })
    }

    /// Whether both positions count from the end of the string, and the start is behind the end.
    fn is_backwards(self) -> bool {
        self.end
            .is_some_and(|end| end < self.start && self.start < 0)
    }

    /// Its bits in a string of `len` bytes, if there are any.
    fn bits(self, len: u64) -> Option<RangeInclusive<u64>> {
        range(self.start, self.end.unwrap_or(-1), len, self.unit)
    }
}

/// The unit of the positions of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unit {
    Byte,
    Bit,
}

impl Unit {
    fn parse(word: &[u8]) -> Result<Unit, CommandError> {
        if word.eq_ignore_ascii_case(b"bit") {
            Ok(Unit::Bit)
        } else if word.eq_ignore_ascii_case(b"byte") {
            Ok(Unit::Byte)
        } else {
            Err(errors::SYNTAX)
        }
    }
}

/// The bits from `start` to `end` in a string of `len` bytes, if there are any. Negative positions count from the end.
fn range(start: i64, end: i64, len: u64, unit: Unit) -> Option<RangeInclusive<u64>> {
    let total = match unit {
        Unit::Byte => len as i64,
        Unit::Bit => 8 * len as i64,
    };
    let absolute = |position: i64| {
        let position = if position < 0 {
            position.saturating_add(total)
        } else {
            position
        };
        position.max(0)
    };
    let (start, end) = (absolute(start), absolute(end).min(total - 1));
    if start > end {
        return None;
    }
    let (start, end) = (start as u64, end as u64);
    Some(match unit {
        Unit::Byte => 8 * start..=8 * end + 7,
        Unit::Bit => start..=end,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_cut_to_the_string() {
        for (start, end, unit, expected) in [
            (0, -1, Unit::Byte, Some(0..=23)),
            (1, 1, Unit::Byte, Some(8..=15)),
            (-2, 100, Unit::Byte, Some(8..=23)),
            (2, 1, Unit::Byte, None),
            (3, 5, Unit::Byte, None),
            (-100, -100, Unit::Byte, Some(0..=7)),
            (5, 9, Unit::Bit, Some(5..=9)),
            (-1, i64::MAX, Unit::Bit, Some(23..=23)),
            (i64::MIN, i64::MIN, Unit::Bit, Some(0..=0)),
        ] {
            assert_eq!(
                range(start, end, 3, unit),
                expected,
                "{start} {end} {unit:?}"
            );
        }
        assert_eq!(range(0, -1, 0, Unit::Byte), None);
    }
}
