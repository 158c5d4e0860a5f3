//! The functions of expressions.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use chrono::{Datelike, Timelike};

use super::time::{self, part, start};
use super::{Value, Work, shown};
use crate::Error;
use crate::document::Point;

#[derive(Debug)]
pub(super) struct Function {
    pub name: &'static str,
    arguments: RangeInclusive<usize>,
    pub body: Body,
}

type Plain = fn(&mut Call) -> Result<Value, Error>;

#[derive(Debug)]
pub(super) enum Body {
    /// Evaluates only one of its branches.
    Case,
    /// Accepts a missing value.
    Exists,
    Plain(Plain),
}

const fn plain(name: &'static str, arguments: RangeInclusive<usize>, body: Plain) -> Function {
    Function {
        name,
        arguments,
        body: Body::Plain(body),
    }
}

#[rustfmt::skip]
static FUNCTIONS: &[Function] = &[
    Function { name: "case", arguments: 3..=3, body: Body::Case },
    Function { name: "exists", arguments: 1..=1, body: Body::Exists },
    plain("abs", 1..=1, |call| call.map_number(f64::abs)),
    plain("ceil", 1..=1, |call| call.map_number(f64::ceil)),
    plain("exp", 1..=1, |call| call.map_number(f64::exp)),
    plain("floor", 1..=1, |call| call.map_number(f64::floor)),
    plain("log", 1..=1, |call| call.map_number(f64::ln)),
    plain("log2", 1..=1, |call| call.map_number(f64::log2)),
    plain("sqrt", 1..=1, |call| call.map_number(f64::sqrt)),
    plain("lower", 1..=1, |call| call.map_text(<[u8]>::to_ascii_lowercase)),
    plain("upper", 1..=1, |call| call.map_text(<[u8]>::to_ascii_uppercase)),
    plain("strlen", 1..=1, |call| Ok(Value::Number(call.text(0)?.len() as f64))),
    plain("startswith", 2..=2, |call| Ok(call.text(0)?.starts_with(call.text(1)?).into())),
    plain("contains", 2..=2, contains),
    plain("substr", 3..=3, substring),
    plain("format", 1..=65535, format),
    plain("split", 1..=3, split),
    plain("to_number", 1..=1, to_number),
    plain("to_str", 1..=1, |call| Ok(Value::text(&call.values[0].to_text()))),
    plain("timefmt", 1..=2, time::format),
    plain("parsetime", 2..=2, time::parse),
    plain("minute", 1..=1, |call| start(call, |time| time.second())),
    plain("hour", 1..=1, |call| start(call, |time| time.minute() * 60 + time.second())),
    plain("day", 1..=1, |call| start(call, |time| time.num_seconds_from_midnight())),
    plain("month", 1..=1, |call| start(call, |time| time.day0() * 86_400 + time.num_seconds_from_midnight())),
    plain("dayofweek", 1..=1, |call| part(call, |time| time.weekday().num_days_from_sunday())),
    plain("dayofmonth", 1..=1, |call| part(call, |time| time.day())),
    plain("dayofyear", 1..=1, |call| part(call, |time| time.ordinal0())),
    plain("monthofyear", 1..=1, |call| part(call, |time| time.month0())),
    plain("year", 1..=1, |call| part(call, |time| time.year())),
    plain("geodistance", 2..=4, |call| Ok(Value::Number(meters(&call.values).unwrap_or(f64::NAN)))),
];

impl Function {
    pub fn find(name: &[u8], count: usize) -> Result<&'static Function, Error> {
        let is = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
        let problem = match FUNCTIONS.iter().find(|function| is(function.name)) {
            Some(function) if function.arguments.contains(&count) => return Ok(function),
            Some(Function {
                name, arguments, ..
            }) => {
                let expected = match (arguments.start(), arguments.end()) {
                    (least, most) if least == most => least.to_string(),
                    (least, most) => format!("between {least} and {most}"),
                };
                format!("Function '{name}' expects {expected} arguments, but got {count}")
            }
            None if is("matched_terms") => "The function matched_terms is not supported".into(),
            None => format!("Unknown function name '{}'", shown(name)),
        };
        Err(format!("SEARCH_EXPR {problem}").into())
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Function) -> bool {
        self.name == other.name
    }
}

/// The arguments of a function. The parser has checked their number.
pub(super) struct Call<'a> {
    pub name: &'static str,
    pub values: Vec<Cow<'a, Value>>,
    pub work: &'a mut Work,
}

impl Call<'_> {
    fn wrong_type(&self, at: usize, expected: &str) -> Error {
        let name = self.name;
        format!("SEARCH_PARSE_ARGS Invalid type for argument {at} in function '{name}'. Expected {expected}").into()
    }

    pub fn text(&self, at: usize) -> Result<&[u8], Error> {
        self.values[at]
            .as_text()
            .ok_or_else(|| self.wrong_type(at, "string"))
    }

    pub fn text_or(&self, at: usize, default: &'static [u8]) -> Result<&[u8], Error> {
        if at < self.values.len() {
            self.text(at)
        } else {
            Ok(default)
        }
    }

    fn integer(&self, at: usize) -> Result<isize, Error> {
        match self.values[at].plain() {
            Value::Number(number) => Ok(*number as isize),
            _ => Err(self.wrong_type(at, "number")),
        }
    }

    fn map_number(&self, map: fn(f64) -> f64) -> Result<Value, Error> {
        Ok(Value::Number(
            self.values[0].to_number().map_or(f64::NAN, map),
        ))
    }

    fn map_text(&self, map: fn(&[u8]) -> Vec<u8>) -> Result<Value, Error> {
        Ok(self.values[0]
            .as_text()
            .map(map)
            .map_or(Value::Null, Value::Text))
    }
}

/// Counts occurrences, also those that overlap.
fn contains(call: &mut Call) -> Result<Value, Error> {
    let (text, part) = (call.text(0)?, call.text(1)?);
    let finder = memchr::memmem::Finder::new(part);
    let (mut count, mut from, mut work) = (0.0, 0, Work(0));
    while let Some(at) = text.get(from..).and_then(|rest| finder.find(rest)) {
        work.add(part.len())?;
        count += 1.0;
        from += at + 1;
    }
    call.work.add(work.0)?;
    Ok(Value::Number(count))
}

/// A negative offset or length counts from the end.
fn substring(call: &mut Call) -> Result<Value, Error> {
    let within = |text: &[u8], at: isize| match usize::try_from(at) {
        Ok(at) => at.min(text.len()),
        Err(_) => text.len().saturating_add_signed(at),
    };
    let text = call.text(0)?;
    // As in Redis, an offset before the start gives nothing.
    let offset = call.integer(1)?;
    let is_before = text.len().checked_add_signed(offset).is_none();
    let rest = &text[if is_before {
        text.len()
    } else {
        within(text, offset)
    }..];
    Ok(Value::text(&rest[..within(rest, call.integer(2)?)]))
}

fn format(call: &mut Call) -> Result<Value, Error> {
    let (mut pattern, mut values) = (call.text(0)?.iter(), call.values[1..].iter());
    let mut text = Vec::new();
    while let Some(&byte) = pattern.next() {
        if byte != b'%' {
            text.push(byte);
            continue;
        }
        match pattern
            .next()
            .ok_or("SEARCH_PARSE_ARGS Bad format string!")?
        {
            b'%' => text.push(b'%'),
            b's' => match values
                .next()
                .ok_or("SEARCH_PARSE_ARGS Not enough arguments for format")?
            {
                value if value.is_null() => text.extend_from_slice(b"(null)"),
                value => text.extend_from_slice(&value.to_text()),
            },
            _ => return Err("SEARCH_PARSE_ARGS Unknown format specifier passed".into()),
        }
    }
    Ok(Value::Text(text))
}

fn split(call: &mut Call) -> Result<Value, Error> {
    let one_of = |bytes: &[u8]| {
        let mut set = [false; 256];
        bytes.iter().for_each(|byte| set[usize::from(*byte)] = true);
        move |byte: &u8| set[usize::from(*byte)]
    };
    let (is_separator, is_blank) = (
        one_of(call.text_or(1, b",")?),
        one_of(call.text_or(2, b" ")?),
    );
    let (mut items, mut work) = (Vec::new(), Work(0));
    for item in call.text(0)?.split(is_separator) {
        if let Some(first) = item.iter().position(|byte| !is_blank(byte))
            && let Some(last) = item.iter().rposition(|byte| !is_blank(byte))
        {
            work.add(2 * size_of::<Value>())?;
            items.push(Value::text(&item[first..=last]));
        }
    }
    Ok(Value::List(items))
}

fn to_number(call: &mut Call) -> Result<Value, Error> {
    let value = &call.values[0];
    value.to_number().map(Value::Number).ok_or_else(|| {
        let text = shown(&value.to_text());
        format!("SEARCH_PARSE_ARGS to_number: cannot convert string '{text}'").into()
    })
}

/// The distance of two places, to the centimeter. Each is one text or two numbers.
fn meters(values: &[Cow<Value>]) -> Option<f64> {
    let mut values = values.iter();
    let mut place = || {
        let value = values.next()?;
        let (longitude, latitude) = match value.to_number() {
            Some(longitude) => (longitude, values.next()?.to_number()?),
            None => {
                let (longitude, latitude) = str::from_utf8(value.as_text()?)
                    .ok()?
                    .split_once([',', ' '])?;
                (longitude.parse().ok()?, latitude.trim().parse().ok()?)
            }
        };
        Some(Point {
            longitude,
            latitude,
        })
    };
    let meters = place()?.meters_to(place()?);
    values
        .next()
        .is_none()
        .then(|| (meters * 100.0).round() / 100.0)
}
