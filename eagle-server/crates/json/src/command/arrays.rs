//! The commands that change arrays.

use super::editor::{Editor, Legacy, places};
use super::get::{NO_FORMAT, Shape, Shaper};
use super::{Call, Outcome, Reply, is};
use crate::Error;
use crate::document::Document;
use crate::draft::Key;
use crate::parse::{Parsed, parse};
use crate::value::{ARRAY, Kind, Value};
use std::ops::Range;

impl Editor<'_> {
    fn len(&self, array: &[Key<'_>]) -> usize {
        self.value(array).map_or(0, Value::count)
    }

    fn splice(&mut self, place: &[Key<'_>], range: Range<usize>, new: &[Parsed]) {
        self.draft.edit(place, &mut |draft, array| {
            let items: Vec<u8> = new
                .iter()
                .flat_map(|new| draft.import(new.value()))
                .collect();
            Some(draft.splice(array, range.clone(), new.len(), &items))
        });
    }
}

pub fn arrappend(call: &Call<'_>) -> Outcome {
    insert(call, None, &call.args[1..])
}

pub fn arrinsert(call: &Call<'_>) -> Outcome {
    insert(call, Some(call.integer(1)?), &call.args[2..])
}

fn insert(call: &Call<'_>, index: Option<i64>, texts: &[&[u8]]) -> Outcome {
    let new: Vec<Parsed> = texts
        .iter()
        .map(|text| parse(text, call.rules, None))
        .collect::<Result<_, _>>()?;
    let (document, path) = (call.existing()?, call.path()?);
    let matches = call.targets(document, &path, Kind::Array)?;
    let mut editor = Editor::new(
        call,
        path.is_plain() && index.is_none_or(|index| index >= 0),
    );
    editor.admit(places(&matches, Kind::Array), 1, &new)?;
    let results = call.each(&matches, Kind::Array, |place| {
        let len = editor.len(place);
        let at = match index.unwrap_or(len as i64) {
            ..0 if len == 0 && call.rules.empty_array_takes_negative_index() => 0,
            index @ ..0 => index + len as i64,
            index => index,
        };
        let at = usize::try_from(at).ok().filter(|at| *at <= len);
        let at = at.ok_or(call.rules.out_of_bounds())?;
        editor.splice(place, at..at, &new);
        editor.note("JSON.ARRINSERT", place, |_| {
            [at.to_string().into_bytes()]
                .into_iter()
                .chain(texts.iter().map(|text| text.to_vec()))
                .collect()
        });
        Ok(Reply::count(len + new.len()))
    })?;
    editor.finish(call.gathered(results, &path, Legacy::First))
}

pub fn arrpop(call: &Call<'_>) -> Outcome {
    let (shape, args) = match call.args {
        [format, name, rest @ ..] if is(format, "FORMAT") && call.rules.has_format_option() => {
            (Some(Shape::parse(name, "STRINGS")?), rest)
        }
        args => (None, args),
    };
    let call = &Call { args, ..*call };
    call.at_most(2)?;
    if shape.is_some() && !call.is_resp3 {
        return Err(NO_FORMAT.into());
    } else if shape.is_some_and(|shape| shape != Shape::Text) && call.is_legacy() {
        return Err("Legacy paths are supported only with FORMAT STRINGS".into());
    }
    let index = call.integer(1).or_else(|error| {
        if args.len() < 2 || call.rules.arrpop_ignores_invalid_index() {
            Ok(-1)
        } else {
            Err(error)
        }
    })?;
    let (document, path) = (call.existing()?, call.path()?);
    let matches = call.targets(document, &path, Kind::Array)?;
    let mut editor = Editor::new(call, false);
    let results = call.each(&matches, Kind::Array, |place| -> Result<Reply, Error> {
        let len = editor.len(place) as i64;
        let at = if index < 0 { index + len } else { index }
            .min(len - 1)
            .max(0) as usize;
        let Some(element) = editor.value(&[place, &[Key::Index(at)]].concat()) else {
            return Ok(Reply::Null);
        };
        let reply = Shaper::new(call, Document(&editor.draft), shape.unwrap_or(Shape::Text))
            .reply(element)?;
        editor.splice(place, at..at + 1, &[]);
        editor.note("JSON.ARRPOP", place, |_| vec![at.to_string().into()]);
        Ok(reply)
    })?;
    editor.finish(call.gathered(results, &path, Legacy::First))
}

pub fn arrtrim(call: &Call<'_>) -> Outcome {
    let (start, stop) = (call.integer(1)?, call.integer(2)?);
    let (document, path) = (call.existing()?, call.path()?);
    let matches = call.targets(document, &path, Kind::Array)?;
    let mut editor = Editor::new(call, false);
    let results = call.each(&matches, Kind::Array, |place| {
        let len = editor.len(place);
        let [start, stop] = [start, stop].map(|at| {
            if at < 0 && call.rules.ranges_count_from_end() {
                (at + len as i64).max(0)
            } else {
                at
            }
        });
        let kept = start.max(0) as usize..stop.saturating_add(1).clamp(0, len as i64) as usize;
        if kept.is_empty() {
            editor.set(
                place,
                Value {
                    tag: ARRAY,
                    body: &[0],
                },
            );
        } else {
            editor.splice(place, kept.end..len, &[]);
            editor.splice(place, 0..kept.start, &[]);
            editor.note("JSON.ARRTRIM", place, |_| {
                [kept.start, kept.end - 1]
                    .map(|at| at.to_string().into())
                    .into()
            });
        }
        Ok(Reply::count(kept.len()))
    })?;
    editor.finish(call.gathered(results, &path, Legacy::First))
}
