//! The commands that change a vector set.

use super::words::{self, Added, option, reply_truth};
use super::{TYPE, surveys};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::CommandError;
use eagle_vector_set::{Addition, Form, Placement, Quantisation};

const DEFAULT_M: usize = 16;
const DEFAULT_EF: usize = 200;

const LARGE_MATRIX: CommandError =
    CommandError::new("ERR the product of the dimensions before and after REDUCE exceeds 16777216");

/// The arguments of VADD after the key.
pub(super) struct Vadd<'a> {
    pub form: Form,
    pub values: Vec<f32>,
    pub name: &'a [u8],
    attributes: Option<&'a [u8]>,
    pub ef: usize,
    pub has_cas: bool,
}

impl<'a> Vadd<'a> {
    pub fn parse(mut args: Args<'a>) -> Result<Self, CommandError> {
        let Added {
            reduce,
            values,
            name,
        } = Added::read(&mut args)?;
        let mut form = Form {
            quantisation: Quantisation::Q8,
            m: DEFAULT_M,
            dimensions: reduce.unwrap_or(values.len()),
            input_dimensions: reduce.map_or(0, |_| values.len()),
        };
        let (mut ef, mut attributes, mut has_cas) = (DEFAULT_EF, None, false);
        while !args.is_empty() {
            if option(&mut args, "ef") {
                ef = words::ef(&mut args)?;
            } else if option(&mut args, "m") {
                form.m = words::number(&mut args, Form::M, CommandError::new("ERR invalid M"))?;
            } else if option(&mut args, "setattr") {
                attributes = Some(words::text(&mut args)?);
            } else if args.accept("noquant") {
                form.quantisation = Quantisation::None;
            } else if args.accept("q8") {
                form.quantisation = Quantisation::Q8;
            } else if args.accept("bin") {
                form.quantisation = Quantisation::Binary;
            } else if args.accept("cas") {
                has_cas = true;
            } else {
                return Err(CommandError::new("ERR invalid option after element"));
            }
        }
        Ok(Self {
            form,
            values,
            name,
            attributes,
            ef,
            has_cas,
        })
    }
}

/// A vector in its stored form, for a set with this projection matrix.
pub(super) fn stored(form: Form, matrix: &[u8], values: Vec<f32>) -> Vec<u8> {
    form.encode(match form.input_dimensions {
        0 => values,
        _ => form.project(matrix, values),
    })
}

pub(super) fn vadd(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (db, argv, key) = (cx.db(), args.argv(), args.word()?);
    let Vadd {
        form,
        values,
        name,
        attributes,
        ef,
        has_cas,
    } = Vadd::parse(args)?;
    let set = cx.view.vector_set(db, key)?;
    match set {
        Some(set) => check_form(form, Form::of(&set), values.len())?,
        None if form.matrix_len() > Form::MATRIX_LEN_MAX => return Err(LARGE_MATRIX),
        None => {}
    }
    let matrix = set.map(|set| set.matrix()).unwrap_or_default();
    let survey = has_cas.then(|| surveys::find(argv)).flatten();
    let addition = Addition {
        form,
        matrix,
        name,
        vector: &stored(form, matrix, values),
        attributes,
        placement: match &survey {
            Some(survey) => Placement::Surveyed(ef, survey),
            None => Placement::Search(ef),
        },
    };
    let is_new = eagle_vector_set::add(&mut cx.view, db, key, &addition)?;
    cx.notify(TYPE.events, "vadd", key);
    reply_truth(cx, is_new)
}

/// Fails, with the error of Redis, unless the forms are equal. The request has `got` components.
fn check_form(asked: Form, stored: Form, got: usize) -> Result<(), CommandError> {
    let has_dimensions = match stored.input_dimensions {
        0 => got == stored.dimensions,
        _ => asked.input_dimensions != 0 && asked.dimensions == stored.dimensions,
    };
    if asked == stored {
        return Ok(());
    }
    Err(if asked.quantisation != stored.quantisation {
        CommandError::new("ERR asked quantization mismatch with existing vector set")
    } else if asked.m != stored.m {
        CommandError::new("ERR asked M value mismatch with existing vector set")
    } else if !has_dimensions {
        words::other_dimensions(got, stored)
    } else if stored.input_dimensions == 0 {
        CommandError::new("ERR cannot add projection to existing set without projection")
    } else {
        words::other_input_dimensions(got, stored)
    })
}

pub(super) fn vrem(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (db, key, name) = (cx.db(), args.word()?, args.word()?);
    let is_removed = eagle_vector_set::remove(&mut cx.view, db, key, name)?;
    if is_removed {
        cx.notify(TYPE.events, "vrem", key);
    }
    reply_truth(cx, is_removed)
}

pub(super) fn vsetattr(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (db, key, name) = (cx.db(), args.word()?, args.word()?);
    let is_set =
        eagle_vector_set::set_attributes(&mut cx.view, db, key, name, words::text(&mut args)?)?;
    if is_set {
        cx.notify(TYPE.events, "vsetattr", key);
    }
    reply_truth(cx, is_set)
}
