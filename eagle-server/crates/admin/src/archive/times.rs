//! Times and durations on the command line and in the output. Inside, both are milliseconds.

use crate::outcome::{say, warn};
use chrono::{DateTime, SecondsFormat};
use eagle_base::clock::unix_ms;

/// Stands for `latest`.
pub const LATEST: u64 = u64::MAX;

/// `90s`, `10m`, `24h`, `7d`, `500ms`, or a sum such as `1h30m`.
pub fn duration(text: &str) -> Result<u64, &'static str> {
    const FORM: &str = "write whole numbers with units: 500ms, 90s, 10m, 1h30m or 7d";
    let (mut rest, mut sum_ms) = (text, 0u64);
    loop {
        let (count, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).ok_or(FORM)?);
        let (unit, after) = after.split_at(
            after
                .find(|c: char| c.is_ascii_digit())
                .unwrap_or(after.len()),
        );
        let unit_ms = match unit.trim().to_ascii_lowercase().as_str() {
            _ if unit.trim() == "M" => {
                return Err("M could mean minutes or months: write 1m or 30d");
            }
            "ms" => 1,
            "s" => 1000,
            "m" => 60_000,
            "h" => 3_600_000,
            "d" => 86_400_000,
            _ => return Err(FORM),
        };
        let count: u32 = count.parse().map_err(|_| FORM)?;
        sum_ms = sum_ms.checked_add(u64::from(count) * unit_ms).ok_or(FORM)?;
        if after.is_empty() {
            return Ok(sum_ms);
        }
        rest = after;
    }
}

/// The time between two turns of a repeated task.
pub fn period(text: &str) -> Result<u64, &'static str> {
    match duration(text)? {
        ms @ 100..=86_400_000 => Ok(ms),
        _ => Err("it must be between 100ms and 1d"),
    }
}

/// `latest`, `now`, `10m ago`, a Unix time, or a date and a time. One without a zone is refused, since a wrong guess would restore
/// other data.
pub fn time(text: &str) -> Result<u64, &'static str> {
    const FORM: &str = "write `latest`, `now`, `1h30m ago`, Unix seconds or milliseconds, or a time with its zone, such as \
                        2026-03-01T14:30:00Z or '2026-03-01 15:30:00.5+01'";
    let text = text.trim();
    if let Some(age) = text.strip_suffix("ago") {
        return Ok(unix_ms().saturating_sub(duration(age.trim_end())?));
    }
    match text.to_ascii_uppercase().as_str() {
        "LATEST" => Ok(LATEST),
        "NOW" => Ok(unix_ms()),
        text => unix_time(text).or_else(|| calendar_time(text)).ok_or(FORM),
    }
}

/// Seconds have 10 digits, and milliseconds 13. A number of another length is more likely a date.
fn unix_time(text: &str) -> Option<u64> {
    let text = text.strip_prefix('@').unwrap_or(text);
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    match whole.len() {
        _ if !whole
            .bytes()
            .chain(fraction.bytes())
            .all(|it| it.is_ascii_digit()) =>
        {
            None
        }
        10 => format!("{whole}{fraction:0<3.3}").parse().ok(),
        13 => whole.parse().ok(),
        _ => None,
    }
}

fn calendar_time(text: &str) -> Option<u64> {
    let in_utc = ["UTC", "GMT", "Z"]
        .iter()
        .find_map(|zone| text.strip_suffix(zone));
    let text = in_utc.map_or(text.to_owned(), |time| format!("{time}+00"));
    let time = DateTime::parse_from_str(&text.replacen('T', " ", 1), "%Y-%m-%d %H:%M:%S%.f %#z");
    time.ok()?.timestamp_millis().try_into().ok()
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
        for text in [
            &shown(ms),
            "2026-03-01 15:30:00.5+01:00",
            "2026-03-01 14:30:00.5 UTC",
            "2026-03-01 14:30:00.5+00",
            "2026-03-01T13:00:00.5 -0130",
            "1772375400.5",
            "@1772375400500",
        ] {
            assert_eq!(time(text), Ok(ms), "{text}");
        }
        assert_eq!(time("Latest"), Ok(LATEST));
        assert!(time("10m ago").unwrap().abs_diff(unix_ms() - 600_000) < 60_000);
        for text in [
            "2026-03-01 14:30:00",
            "14:30",
            "20260301",
            "1969-01-01T00:00:00Z",
            "ago",
        ] {
            assert!(time(text).is_err(), "{text}");
        }
        assert_eq!(duration("7d"), Ok(604_800_000));
        assert_eq!(duration("1h30m"), Ok(5_400_000));
        assert!(time("now").unwrap().abs_diff(unix_ms()) < 60_000);
        for text in ["7", "1M", "1h30", "", "d", "1.5h", "-1s", "99999999999d"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }
}
