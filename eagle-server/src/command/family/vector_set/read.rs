//! The commands that read a vector set without searching it.

use super::words::{
    reply_empty, reply_truth, write_attributes, write_double, write_name, write_score,
};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::sample::{COUNT_OUT_OF_RANGE, REPLY_BYTES_MAX, REPLY_TOO_LONG};
use eagle_core::store::types::vector_set::{ElementRef, VectorSetRef};
use eagle_core::text::integer::parse_i64;
use eagle_vector_set::{Form, Quantisation, Vector};
use std::ops::{Bound, RangeBounds};

fn open<'a>(cx: &Context<'a>, key: &[u8]) -> Result<Option<VectorSetRef<'a>>, CommandError> {
    cx.noted(cx.view.vector_set(cx.db(), key))
}

fn find<'a>(
    cx: &Context<'a>,
    key: &[u8],
    name: &[u8],
) -> Result<Option<(VectorSetRef<'a>, ElementRef<'a>)>, CommandError> {
    Ok(open(cx, key)?.and_then(|set| Some((set, set.find(name)?))))
}

/// The elements to which an element has links on a level.
pub(super) fn neighbours<'a>(
    set: &VectorSetRef<'a>,
    element: &ElementRef<'_>,
    level: usize,
) -> Vec<ElementRef<'a>> {
    let mut links = Vec::new();
    set.links(element.number, level, &mut links);
    links.iter().for_each(|&link| set.prefetch_vector(link));
    links.iter().filter_map(|&link| set.element(link)).collect()
}

/// Reads a count that may be the last argument.
fn last_count(
    cx: &Context<'_>,
    args: &Args<'_>,
    error: &'static str,
) -> Result<Option<i64>, CommandError> {
    match args.rest() {
        [] => Ok(None),
        [count] => parse_i64(count).map(Some).ok_or(CommandError::new(error)),
        _ => Err(errors::wrong_arity(&cx.entry.full_name)),
    }
}

pub(super) fn vcard(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let count = open(cx, args.word()?)?.map_or(0, |set| set.count());
    cx.reply_integer(count.into())
}

pub(super) fn vdim(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let set = open(cx, args.word()?)?.ok_or(CommandError::new("ERR key does not exist"))?;
    cx.reply_integer(Form::of(&set).dimensions as i64)
}

pub(super) fn vismember(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let is_member = find(cx, args.word()?, args.word()?)?.is_some();
    reply_truth(cx, is_member)
}

pub(super) fn vgetattr(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let found = find(cx, args.word()?, args.word()?)?;
    write_attributes(cx.out, found.map_or(&[], |(_, element)| element.attributes));
    Ok(Flow::Done)
}

pub(super) fn vemb(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, name) = (args.word()?, args.word()?);
    if !args
        .rest()
        .iter()
        .all(|word| word.eq_ignore_ascii_case(b"raw"))
    {
        return Err(CommandError::new("ERR invalid option"));
    }
    let Some((set, element)) = find(cx, key, name)? else {
        return cx.reply_null();
    };
    let form = Form::of(&set);
    if args.is_empty() {
        cx.out.array(form.dimensions);
        for value in form.decode(element.vector) {
            write_double(cx.out, value);
        }
        return Ok(Flow::Done);
    }
    let (vector, has_range) = (
        Vector::of(element.vector),
        form.quantisation == Quantisation::Q8,
    );
    cx.out.array(3 + usize::from(has_range));
    cx.out.simple(form.quantisation.name());
    cx.out.bulk(vector.codes);
    write_double(cx.out, vector.norm);
    if has_range {
        write_double(cx.out, vector.range);
    }
    Ok(Flow::Done)
}

pub(super) fn vinfo(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let Some(set) = open(cx, args.word()?)? else {
        cx.out.null_array();
        return Ok(Flow::Done);
    };
    let form = Form::of(&set);
    let numbers = [
        ("hnsw-m", form.m),
        ("vector-dim", form.dimensions),
        ("projection-input-dim", form.input_dimensions),
        ("size", set.count() as usize),
        (
            "max-level",
            set.element(set.entry()).map_or(0, |entry| entry.level),
        ),
        ("attributes-count", set.attributed() as usize),
        // Sets have no IDs here, and those of nodes have no gaps.
        ("vset-uid", 0),
        ("hnsw-max-node-uid", set.count() as usize),
    ];
    cx.out.map(1 + numbers.len());
    cx.out.simple("quant-type");
    cx.out.simple(form.quantisation.name());
    for (name, number) in numbers {
        cx.out.simple(name);
        cx.out.integer(number as i64);
    }
    Ok(Flow::Done)
}

pub(super) fn vlinks(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, name, with_scores) = (args.word()?, args.word()?, args.accept("withscores"));
    if !args.is_empty() {
        return Err(errors::wrong_arity("vlinks"));
    }
    let Some((set, element)) = find(cx, key, name)? else {
        return cx.reply_null();
    };
    let form = Form::of(&set);
    cx.out.array(element.level + 1);
    for level in (0..=element.level).rev() {
        let neighbours = neighbours(&set, &element, level);
        match with_scores {
            true => cx.out.map(neighbours.len()),
            false => cx.out.array(neighbours.len()),
        }
        for neighbour in neighbours {
            write_name(cx.out, neighbour.name);
            if with_scores {
                write_score(cx.out, form.distance(element.vector, neighbour.vector));
            }
        }
    }
    Ok(Flow::Done)
}

pub(super) fn vrandmember(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    /// The reply for an empty name.
    const NAME_BYTES_MIN: usize = b"$0\r\n\r\n".len();
    let key = args.word()?;
    let count = last_count(cx, &args, "ERR COUNT value is not an integer")?;
    let set = match count {
        Some(i64::MIN) => return Err(COUNT_OUT_OF_RANGE),
        Some(0) => None,
        _ => open(cx, key)?,
    };
    let Some(set) = set else {
        return if count.is_some() {
            reply_empty(cx)
        } else {
            cx.reply_null()
        };
    };
    let name = |number: usize| {
        set.element(number as u32)
            .map(|element| element.name)
            .inspect(|name| eagle_budget::need(name.len()))
    };
    let (len, wanted) = (
        set.count() as usize,
        count.unwrap_or(1).unsigned_abs() as usize,
    );
    if count > Some(0) {
        cx.out.array(wanted.min(len));
        for number in rand::seq::index::sample(&mut rand::rng(), len, wanted.min(len)) {
            cx.out.bulk_or_null(name(number));
        }
        return Ok(Flow::Done);
    }
    let start = cx.out.len();
    if count.is_some() {
        cx.out.array(wanted);
    }
    for _ in 0..wanted {
        cx.out.bulk_or_null(name(rand::random_range(0..len)));
        if cx.out.has_overflowed() {
            break;
        }
        if cx.out.len() - start > REPLY_BYTES_MAX || wanted > REPLY_BYTES_MAX / NAME_BYTES_MIN {
            return Err(REPLY_TOO_LONG);
        }
    }
    Ok(Flow::Done)
}

fn bound<'a>(word: &'a [u8], error: &'static str) -> Result<Bound<&'a [u8]>, CommandError> {
    match word {
        b"-" | b"+" => Ok(Bound::Unbounded),
        [b'[', _, ..] => Ok(Bound::Included(&word[1..])),
        [b'(', _, ..] => Ok(Bound::Excluded(&word[1..])),
        _ => Err(CommandError::new(error)),
    }
}

pub(super) fn vrange(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, start, end) = (args.word()?, args.word()?, args.word()?);
    let count = last_count(cx, &args, "ERR invalid COUNT value")?;
    let count = count
        .and_then(|count| usize::try_from(count).ok())
        .unwrap_or(usize::MAX);
    let range = (
        bound(start, "ERR invalid start range format")?,
        bound(end, "ERR invalid end range format")?,
    );
    if start == b"+" || end == b"-" {
        return Err(CommandError::new(
            "ERR '-' can only be used as first argument, '+' only as second",
        ));
    }
    let Some(set) = open(cx, key)? else {
        return reply_empty(cx);
    };
    let names = set.starting_at(&start[1..]).map(|element| element.name);
    let names = names.skip_while(|&name| range.0 == Bound::Excluded(name));
    let (header, mut len) = (cx.out.deferred(), 0);
    for name in names
        .take_while(|name| RangeBounds::<[u8]>::contains(&range, *name))
        .take(count)
    {
        write_name(cx.out, name);
        len += 1;
    }
    cx.out.finish_array(header, len);
    Ok(Flow::Done)
}
