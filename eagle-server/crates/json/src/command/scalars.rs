//! The commands that change numbers, strings and booleans, and JSON.CLEAR.

use super::editor::{COPIED_BYTES_MAX, Editor, Legacy, places};
use super::{Alone, Call, Outcome, Reply};
use crate::Error;
use crate::number::write_float;
use crate::parse::parse;
use crate::path::{Path, Selector};
use crate::value::{self, ARRAY, FALSE, Kind, OBJECT, TEXT, TRUE, Value};
use eagle_core::text::double::DoubleText;

const FOUND: &str = "no edit of a scalar removes a place";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Add,
    Multiply,
    Power,
}

pub fn numincrby(call: &Call<'_>) -> Outcome {
    calculate(call, Operation::Add)
}

pub fn nummultby(call: &Call<'_>) -> Outcome {
    calculate(call, Operation::Multiply)
}

pub fn numpowby(call: &Call<'_>) -> Outcome {
    calculate(call, Operation::Power)
}

/// The packed result of an operation.
fn result(
    call: &Call<'_>,
    operation: Operation,
    old: Value<'_>,
    operand: Value<'_>,
) -> Result<Vec<u8>, Error> {
    let mut out = Vec::new();
    let exact = old
        .integer()
        .zip(operand.integer())
        .map(|(old, operand)| match operation {
            Operation::Add => old.checked_add(operand),
            Operation::Multiply => old.checked_mul(operand),
            Operation::Power => old.checked_pow(operand.try_into().ok()?),
        });
    let (float, overflow) = match operation {
        Operation::Add => (
            old.float() + operand.float(),
            "OVERFLOW Addition would overflow",
        ),
        Operation::Multiply => (
            old.float() * operand.float(),
            "OVERFLOW Multiplication would overflow",
        ),
        Operation::Power => (
            old.float().powf(operand.float()),
            "ERR result is not a number",
        ),
    };
    match exact {
        Some(Some(number)) => value::write_integer(&mut out, number),
        Some(None) if call.rules.integer_overflow_fails() => {
            return Err("ERR numeric overflow".into());
        }
        _ if !float.is_finite() => return Err(call.rules.infinite_result(overflow).into()),
        _ if call.rules.results_are_shortest_floats() => write_float(&mut out, float),
        _ if operation == Operation::Multiply
            && float.fract() == 0.0
            && float.abs() < i64::MAX as f64 =>
        {
            value::write_integer(&mut out, float as i64)
        }
        _ => Value {
            tag: TEXT,
            body: DoubleText::new(float).as_bytes(),
        }
        .write(&mut out),
    }
    Ok(out)
}

fn calculate(call: &Call<'_>, operation: Operation) -> Outcome {
    let operand: Result<_, Error> = match parse(call.word(1)?, call.rules, None) {
        Ok(operand) if operand.value().kind() == Kind::Number => Ok(operand),
        Ok(_) => Err(call.rules.not_a_number().into()),
        Err(error) => Err(call.rules.invalid_operand(&error).into()),
    };
    if call.rules.checks_operand_first() {
        operand.as_ref().map_err(Error::clone)?;
    }
    let is_typed = call.is_resp3 && call.rules.results_are_numbers_in_resp3();
    let (document, mut path) = (call.existing()?, call.path()?);
    path.is_legacy &= !is_typed;
    // Replicas get the results, as the families round and overflow differently.
    let matches = call.targets(document, &path, Kind::Number)?;
    let mut editor = Editor::new(call, false);
    let results = call.each(&matches, Kind::Number, |place| {
        let new = result(
            call,
            operation,
            editor.value(place).expect(FOUND),
            operand.as_ref().map_err(Error::clone)?.value(),
        )?;
        editor.set(place, Value::of(&new));
        Ok(new)
    })?;
    let numbers = results
        .iter()
        .map(|number| number.as_deref().map(Value::of));
    let text = |number: Option<Value<'_>>| {
        let mut out = Vec::new();
        number
            .inspect(|number| number.print_number(&mut out))
            .map_or(b"null".to_vec(), |_| out)
    };
    let typed = |number: Value<'_>| {
        number
            .integer()
            .map_or_else(|| Reply::Double(number.float()), Reply::Integer)
    };
    editor.finish(match path.is_legacy {
        true => Reply::Bulk(text(numbers.flatten().next_back())),
        false if is_typed => Reply::Array(
            numbers
                .map(|number| number.map_or(Reply::Null, typed))
                .collect(),
        ),
        false => Reply::Bulk(
            [
                b"[",
                &numbers.map(text).collect::<Vec<_>>().join(&b',')[..],
                b"]",
            ]
            .concat(),
        ),
    })
}

pub fn toggle(call: &Call<'_>) -> Outcome {
    if call.args.len() > 1
        || call.args.is_empty() && call.rules.toggle_needs_path() && !call.rules.is_trusted
    {
        return Err(call.wrong_arity());
    }
    let (document, path) = (call.existing()?, call.path()?);
    let matches = call.targets(document, &path, Kind::Boolean)?;
    let mut editor = Editor::new(call, path.is_plain() && call.args.len() == 1);
    let results = call.each(&matches, Kind::Boolean, |place| {
        let new = editor.value(place).expect(FOUND).tag == FALSE;
        editor.set(
            place,
            Value {
                tag: if new { TRUE } else { FALSE },
                body: &[],
            },
        );
        Ok(if path.is_legacy {
            Reply::Bulk(new.to_string().into())
        } else {
            Reply::Integer(new.into())
        })
    })?;
    editor.finish(call.gathered(results, &path, Legacy::First))
}

pub fn strappend(call: &Call<'_>) -> Outcome {
    const STRING_BYTES_MAX: usize = 512 << 20;
    call.at_most(2)?;
    let (path, text) = if let [path, text, ..] = call.args {
        (*path, *text)
    } else {
        (&b"."[..], call.word(0)?)
    };
    let (document, path) = (call.existing()?, Path::parse(path, call.rules)?);
    let matches = call.targets(document, &path, Kind::String)?;
    let mut editor = Editor::new(call, path.is_plain() && call.args.len() <= 2);
    if !call.rules.checks_operand_first() && places(&matches, Kind::String).next().is_none() {
        return Reply::Array(vec![Reply::Null; matches.len()]).alone();
    }
    let suffix = [parse(text, call.rules, None).map_err(|error| call.rules.invalid_value(&error))?];
    if suffix[0].value().kind() != Kind::String {
        return Err(call.rules.not_a_string().into());
    }
    editor.admit(places(&matches, Kind::String), 0, &suffix)?;
    // A path may select one string many times, and each time copies the string.
    let sizes = document.0.bytes() as usize + text.len();
    let mut bytes_left = 4 * (COPIED_BYTES_MAX + sizes);
    let results = call.each(&matches, Kind::String, |place| {
        let new = [
            editor.value(place).expect(FOUND).body,
            suffix[0].value().body,
        ]
        .concat();
        if new.len() > STRING_BYTES_MAX {
            return Err("ERR string exceeds maximum allowed size (512MB)".into());
        }
        bytes_left = bytes_left.saturating_sub(new.len());
        if bytes_left == 0 && !call.rules.is_trusted {
            return Err(crate::TOO_MUCH_WORK.into());
        }
        editor
            .draft
            .edit(place, &mut |_, _| Some(value::string(&new).to_vec()));
        editor.note("JSON.STRAPPEND", place, |_| vec![text.to_vec()]);
        Ok(Reply::count(new.len()))
    })?;
    editor.finish(call.gathered(results, &path, Legacy::Last))
}

pub fn clear(call: &Call<'_>) -> Outcome {
    if call.args.len() > 1 {
        return Err(call.wrong_arity());
    }
    let (document, path) = (call.existing()?, call.path()?);
    let found = Selector::new(document, call.rules, true).select(&path.steps)?;
    call.check_miss(&found, path.is_legacy)?;
    let mut editor = Editor::new(call, false);
    let mut count = 0;
    let clears_all = call.rules.clears_strings_and_booleans();
    for found in &found.matches {
        let (old, mut new) = (found.value, Vec::new());
        match old.kind() {
            Kind::Array if old.count() > 0 => new = value::container(ARRAY, 0, &[]),
            Kind::Object if old.count() > 0 => new = value::container(OBJECT, 0, &[]),
            Kind::Number if old.float() == 0.0 => continue,
            Kind::Number if !call.rules.clear_keeps_floats() || old.integer().is_some() => {
                value::write_integer(&mut new, 0)
            }
            Kind::Number => write_float(&mut new, 0.0),
            Kind::Boolean if clears_all && old.tag == TRUE => new.push(FALSE),
            Kind::String if clears_all && old.count() > 0 => value::plain(b"").write(&mut new),
            _ => continue,
        }
        count += usize::from(editor.set(&found.place, Value::of(&new)));
    }
    editor.finish(Reply::count(count))
}
