//! The arguments, errors and replies that several commands share.

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use eagle_core::resp::Writer;
use eagle_core::store::types::vector_set::NewElement;
use eagle_core::text::double::DoubleText;
use eagle_vector_set::Form;
use std::ops::RangeInclusive;

pub(super) const INVALID_VECTOR: CommandError =
    CommandError::new("ERR invalid vector specification");

/// Takes the next word if it is `keyword` and a value follows.
pub(super) fn option(args: &mut Args<'_>, keyword: &str) -> bool {
    args.len() > 1 && args.accept(keyword)
}

pub(super) fn number(
    args: &mut Args<'_>,
    range: RangeInclusive<usize>,
    error: CommandError,
) -> Result<usize, CommandError> {
    let number = args
        .integer()
        .ok()
        .and_then(|number| usize::try_from(number).ok());
    number.filter(|number| range.contains(number)).ok_or(error)
}

pub(super) fn ef(args: &mut Args<'_>) -> Result<usize, CommandError> {
    number(args, 1..=1_000_000, CommandError::new("ERR invalid EF"))
}

/// Reads `FP32 blob` or `VALUES count value...`.
pub(super) fn vector(args: &mut Args<'_>) -> Result<Vec<f32>, CommandError> {
    let values: Option<Vec<f32>> = if option(args, "fp32") {
        let (values, rest) = args.word()?.as_chunks();
        let is_valid = rest.is_empty() && Form::DIMENSIONS.contains(&values.len());
        is_valid.then(|| values.iter().copied().map(f32::from_le_bytes).collect())
    } else if args.accept("values") {
        let count = number(args, Form::DIMENSIONS, INVALID_VECTOR)?;
        (0..count)
            .map(|_| Some(args.double().ok()? as f32))
            .collect()
    } else {
        None
    };
    values
        .filter(|values| values.iter().all(|value| value.is_finite()))
        .ok_or(INVALID_VECTOR)
}

/// Reads a name or attributes that will be stored.
pub(super) fn text<'a>(args: &mut Args<'a>) -> Result<&'a [u8], CommandError> {
    const TOO_LONG: CommandError =
        CommandError::new("ERR an element's name and attributes must each be shorter than 256 MiB");
    Some(args.word()?)
        .filter(|text| text.len() <= NewElement::TEXT_BYTES_MAX)
        .ok_or(TOO_LONG)
}

/// The arguments of VADD from the key to the element.
pub(super) struct Added<'a> {
    pub reduce: Option<usize>,
    pub values: Vec<f32>,
    pub name: &'a [u8],
}

impl<'a> Added<'a> {
    pub fn read(args: &mut Args<'a>) -> Result<Self, CommandError> {
        let reduce = args
            .accept("reduce")
            .then(|| number(args, Form::DIMENSIONS, INVALID_VECTOR))
            .transpose()?;
        let values = vector(args)?;
        if reduce > Some(values.len()) {
            return Err(INVALID_VECTOR);
        }
        if args.is_empty() {
            return Err(errors::wrong_arity("vadd"));
        }
        Ok(Self {
            reduce,
            values,
            name: text(args)?,
        })
    }
}

pub(super) fn other_dimensions(got: usize, form: Form) -> CommandError {
    let expected = form.dimensions;
    CommandError::owned(format!(
        "ERR Vector dimension mismatch - got {got} but set has {expected}"
    ))
}

pub(super) fn other_input_dimensions(got: usize, form: Form) -> CommandError {
    let expected = form.input_dimensions;
    CommandError::owned(format!(
        "ERR Input dimension mismatch for projection - got {got} but projection expects {expected}"
    ))
}

/// Writes a number as Redis 8 does, in every dialect.
pub(super) fn write_double(out: &mut Writer, value: impl Into<f64>) {
    out.double_text(DoubleText::short(value.into()).as_bytes());
}

pub(super) fn write_score(out: &mut Writer, distance: f32) {
    write_double(out, 1.0 - f64::from(distance) / 2.0);
}

pub(super) fn write_name(out: &mut Writer, name: &[u8]) {
    eagle_budget::need(name.len());
    out.bulk(name);
}

pub(super) fn write_attributes(out: &mut Writer, attributes: &[u8]) {
    eagle_budget::need(attributes.len());
    out.bulk_or_null(Some(attributes).filter(|attributes| !attributes.is_empty()));
}

/// Replies a boolean of RESP3, or an integer of RESP2.
pub(super) fn reply_truth(cx: &mut Context<'_>, truth: bool) -> Outcome {
    cx.out.bool(truth);
    Ok(Flow::Done)
}

pub(super) fn reply_empty(cx: &mut Context<'_>) -> Outcome {
    cx.out.array(0);
    Ok(Flow::Done)
}
