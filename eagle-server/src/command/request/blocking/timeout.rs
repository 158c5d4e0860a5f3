//! How long a command waits: its timeout as a deadline of the steady clock.

use crate::command::request::errors::CommandError;
use eagle_base::config::{Dialect, Differences};
use eagle_core::text::integer;
use eagle_core::text::long_double::LongDouble;

/// The history of the first blocking pops.
pub(crate) const TIMEOUT_HISTORY: &[(&str, &str)] = &[("6.0.0", "`timeout` may have a fraction.")];

const NOT_FLOAT: CommandError = CommandError::new("ERR timeout is not a float or out of range");
const NOT_INTEGER: CommandError =
    CommandError::new("ERR timeout is not an integer or out of range");
const NEGATIVE: CommandError = CommandError::new("ERR timeout is negative");
const OUT_OF_RANGE: CommandError = CommandError::new("ERR timeout is out of range");

/// The deadline of a timeout in seconds, with decimals; `None` for zero, which waits for ever.
pub fn seconds(word: &[u8], now_ms: u64) -> Result<Option<u64>, CommandError> {
    seconds_in(Dialect::Redis70.differences(), word, now_ms)
}

/// Like [`seconds`], with the errors of a dialect.
pub fn seconds_in(
    dialect: &Differences,
    word: &[u8],
    now_ms: u64,
) -> Result<Option<u64>, CommandError> {
    // Most timeouts are whole seconds, which need no long arithmetic.
    if let Some(seconds @ 0..=0xffff_ffff) = integer::parse_i64(word) {
        return deadline(seconds * 1000, now_ms);
    }
    let seconds = LongDouble::parse(word).ok_or(NOT_FLOAT)?;
    match seconds.ceil_thousandfold() {
        Some(timeout_ms) => deadline(timeout_ms, now_ms),
        None if seconds < LongDouble::ZERO => Err(NEGATIVE),
        None => Err(CommandError::new(dialect.endless_timeout_error)),
    }
}

/// The deadline of a timeout in milliseconds; `None` for zero.
pub fn milliseconds(word: &[u8], now_ms: u64) -> Result<Option<u64>, CommandError> {
    deadline(integer::parse_i64(word).ok_or(NOT_INTEGER)?, now_ms)
}

/// Like [`milliseconds`], for a number.
pub(in crate::command) fn deadline(
    timeout_ms: i64,
    now_ms: u64,
) -> Result<Option<u64>, CommandError> {
    match u64::try_from(timeout_ms) {
        Err(_) => Err(NEGATIVE),
        Ok(0) => Ok(None),
        Ok(timeout_ms) => match now_ms.saturating_add(timeout_ms) {
            at_ms if i64::try_from(at_ms).is_ok() => Ok(Some(at_ms)),
            _ => Err(OUT_OF_RANGE),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fractions_of_a_millisecond_round_up() {
        assert_eq!(seconds(b"0.0001", 5), Ok(Some(6)));
        assert_eq!(seconds(b"1.5", 5), Ok(Some(1505)));
        assert_eq!(seconds(b"0", 5), Ok(None));
        assert_eq!(seconds(b"-0.0001", 5), Ok(None));
        assert_eq!(seconds(b"0x1p0", 5), Ok(Some(1005)));
        assert_eq!(milliseconds(b"7", 5), Ok(Some(12)));
        assert_eq!(milliseconds(b"0", 5), Ok(None));
    }

    #[test]
    fn what_is_no_time_is_refused() {
        for word in [
            &b"-1"[..],
            b"-0.01",
            b"1e30",
            b"inf",
            b"-inf",
            b"9223372036854776",
        ] {
            assert_eq!(seconds(word, 5), Err(NEGATIVE), "{}", word.escape_ascii());
        }
        for word in [&b"a"[..], b"", b" 1", b"nan"] {
            assert_eq!(seconds(word, 5), Err(NOT_FLOAT), "{}", word.escape_ascii());
        }
        assert_eq!(milliseconds(b"-1", 5), Err(NEGATIVE));
        assert_eq!(milliseconds(b"1.5", 5), Err(NOT_INTEGER));
        assert_eq!(milliseconds(b"9223372036854775807", 5), Err(OUT_OF_RANGE));
    }
}
