//! The functions for times. A time is in Unix seconds and in UTC; an invalid one gives null.

use chrono::format::{Parsed, StrftimeItems, parse_and_remainder};
use chrono::{DateTime, Utc};

use super::Value;
use super::functions::Call;
use crate::Error;

const PATTERN_BYTES_MAX: usize = 1024;

type Time = DateTime<Utc>;

fn time_of(value: &Value) -> Option<Time> {
    let seconds = value.to_number().filter(|seconds| seconds.is_finite())?;
    Time::from_timestamp(seconds as i64, 0)
}

fn items(pattern: &[u8]) -> Option<StrftimeItems<'_>> {
    let pattern = str::from_utf8(pattern).ok()?;
    (pattern.len() <= PATTERN_BYTES_MAX).then(|| StrftimeItems::new(pattern))
}

pub(super) fn part<N: Into<f64>>(call: &Call, part: impl Fn(Time) -> N) -> Result<Value, Error> {
    let time = time_of(&call.values[0]).filter(|time| time.timestamp() >= 0);
    Ok(time.map_or(Value::Null, |time| Value::Number(part(time).into())))
}

/// The start of a period, given the seconds that have passed in it.
pub(super) fn start(call: &Call, passed: fn(Time) -> u32) -> Result<Value, Error> {
    part(call, |time| {
        time.timestamp() as f64 - f64::from(passed(time))
    })
}

pub(super) fn format(call: &mut Call) -> Result<Value, Error> {
    let mut text = String::new();
    match (time_of(&call.values[0]), items(call.text_or(1, b"%FT%TZ")?)) {
        (Some(time), Some(items))
            if time
                .format_with_items(items.clone())
                .write_to(&mut text)
                .is_ok() =>
        {
            Ok(Value::Text(text.into()))
        }
        _ => Ok(Value::Null),
    }
}

pub(super) fn parse(call: &mut Call) -> Result<Value, Error> {
    let seconds = seconds(call.text(0)?, call.text(1)?);
    Ok(seconds.map_or(Value::Null, |seconds| Value::Number(seconds as f64)))
}

fn seconds(text: &[u8], pattern: &[u8]) -> Option<i64> {
    let mut parsed = Parsed::new();
    parse_and_remainder(&mut parsed, str::from_utf8(text).ok()?, items(pattern)?).ok()?;
    if let Some(seconds) = parsed.timestamp() {
        return Some(seconds);
    }
    let date = parsed.to_naive_date().or_else(|_| {
        // These calls fill in the parts that the text lacks, and fail for the others.
        let _ = (parsed.set_month(1), parsed.set_day(1));
        if parsed.year_mod_100().is_none() {
            let _ = parsed.set_year(1900);
        }
        parsed.to_naive_date()
    });
    let hour = parsed.hour_div_12().unwrap_or(0) * 12 + parsed.hour_mod_12().unwrap_or(0);
    let minute = date
        .ok()?
        .and_hms_opt(hour, parsed.minute().unwrap_or(0), 0)?;
    Some(minute.and_utc().timestamp() + i64::from(parsed.second().unwrap_or(0)))
}
