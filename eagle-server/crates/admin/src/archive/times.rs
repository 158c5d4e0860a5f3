//! Times and durations on the command line and in the output. Inside, both are milliseconds.

use crate::outcome::{say, warn};
use chrono::{DateTime, SecondsFormat};
use eagle_base::clock::unix_ms;

/// Stands for `latest`.
pub const LATEST: u64 = u64::MAX;

/// `90s`, `10m`, `24h`, `7d`, `500ms`.
pub fn duration(text: &str) -> Result<u64, &'static str> {
    const FORM: &str = "write a whole number and a unit: 500ms, 90s, 10m, 24h or 7d";
    let digits = text.find(|c: char| !c.is_ascii_digit()).ok_or(FORM)?;
    let unit_ms = match text[digits..].trim().to_ascii_lowercase().as_str() {
        "ms" => 1,
        "s" => 1000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        _ => return Err(FORM),
    };
    let count: u32 = text[..digits].parse().map_err(|_| FORM)?;
    Ok(u64::from(count) * unit_ms)
}

/// `latest`, `10m ago`, or a time of RFC 3339. A time without a zone is refused, since a wrong guess would restore other data.
pub fn time(text: &str) -> Result<u64, &'static str> {
    const FORM: &str = "write `latest`, `10m ago`, or a time with its zone, such as 2026-03-01T14:30:00Z or \
                        2026-03-01T15:30:00.5+01:00";
    let text = text.trim();
    if text.eq_ignore_ascii_case("latest") {
        return Ok(LATEST);
    }
    if let Some(age) = text.strip_suffix("ago") {
        return Ok(unix_ms().saturating_sub(duration(age.trim_end())?));
    }
    let time = DateTime::parse_from_rfc3339(text).map_err(|_| FORM)?;
    u64::try_from(time.timestamp_millis()).map_err(|_| FORM)
}

/// The form that [`time`] reads.
pub fn shown(unix_ms: u64) -> String {
    let time = DateTime::from_timestamp_millis(unix_ms.try_into().unwrap_or(i64::MAX));
    time.map_or("the end of time".to_owned(), |time| {
        time.to_rfc3339_opts(SecondsFormat::Millis, true)
    })
}

/// A line in the output of a command that runs for long.
pub fn log(text: &str) {
    say(&format!("{} {text}", shown(unix_ms())));
}

/// Warns of a trouble that is met again and again, once until it changes or ends.
#[derive(Default)]
pub struct Trouble(Option<String>);

impl Trouble {
    pub fn note(&mut self, trouble: impl ToString) {
        let text = trouble.to_string();
        // Errors of a store tell how long their request took, so digits do not make a trouble new.
        let outline = text.replace(|c: char| c.is_ascii_digit(), "");
        if self.0.as_ref() != Some(&outline) {
            warn(&format!("{} {text}", shown(unix_ms())));
            self.0 = Some(outline);
        }
    }

    /// Logs `relief` if there was a trouble.
    pub fn end(&mut self, relief: impl FnOnce() -> String) {
        if self.0.take().is_some() {
            log(&relief());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_they_are_shown_and_need_a_zone() {
        let ms = 1_772_375_400_500;
        assert_eq!(shown(ms), "2026-03-01T14:30:00.500Z");
        for text in [&shown(ms), "2026-03-01 15:30:00.5+01:00"] {
            assert_eq!(time(text), Ok(ms));
        }
        assert_eq!(time("Latest"), Ok(LATEST));
        assert!(time("10m ago").unwrap().abs_diff(unix_ms() - 600_000) < 60_000);
        for text in [
            "2026-03-01 14:30:00",
            "14:30",
            "1969-01-01T00:00:00Z",
            "ago",
        ] {
            assert!(time(text).is_err(), "{text}");
        }
        assert_eq!(duration("7d"), Ok(604_800_000));
        for text in ["7", "d", "1.5h", "-1s", "99999999999d"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }
}
