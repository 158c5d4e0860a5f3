//! The commands of top-K sketches.

use std::cmp::Reverse;

use super::TopK;
use crate::call::{double, integer_in};
use crate::draft::Draft;
use crate::{Bytes, Call, Error, Found, Kind, Outcome};

const KIND: Kind = Kind::TopK;
const MISSING: &str = "TopK: key does not exist";
const BAD_DECAY: &str = "TopK: invalid decay value. must be '<= 1' & '> 0'";
const BAD_INCREMENT: &str = "TopK: increment must be an integer greater or equal to 0                            \
    and smaller or equal to 100,000";
const INCREMENT_MAX: u64 = 100_000;

pub fn reserve<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    if !matches!(call.args.len(), 1 | 4) {
        return Err(Error::Arity);
    }
    if !matches!(call.found, Found::Missing) {
        return Err("TopK: key already exists".into());
    }
    let size = |word, error| integer_in(word, 1..=u32::MAX.into(), error);
    let mut sketch = TopK {
        k: size(call.args[0], "TopK: invalid k")?,
        width: 8,
        depth: 7,
        decay: 0.9,
    };
    if let [_, width, depth, decay] = call.args {
        sketch.width = size(width, "TopK: invalid width")?;
        sketch.depth = size(depth, "TopK: invalid depth")?;
        sketch.decay = double(decay, BAD_DECAY)?;
    }
    if sketch.decay <= 0.0 || sketch.decay > 1.0 {
        return Err(BAD_DECAY.into());
    }
    let draft = sketch
        .draft()
        .filter(|draft| call.has_room_for(draft.bytes()));
    call.out.ok();
    KIND.keep(draft.ok_or("ERR Insufficient memory to create topk data structure")?)
}

/// Counts items. As in Redis, an invalid increment ends the work, and the items before it count. Each later item gets the error too.
fn add_all<'i>(
    call: &mut Call<'_, '_>,
    items: impl ExactSizeIterator<Item = (&'i [u8], Option<u64>)>,
) -> Outcome<'static> {
    let value = call.found.must(KIND, MISSING)?;
    let (sketch, mut draft, mut has_failed) = (TopK::read(value), Draft::of(value), false);
    call.out.array(items.len());
    for (item, increment) in items {
        let Some(increment) = increment.filter(|_| !has_failed) else {
            call.out.error(BAD_INCREMENT);
            has_failed = true;
            continue;
        };
        let expelled = sketch.add(&mut draft, item, increment as u32);
        call.out.bulk_or_null(
            expelled.map_err(|_| "ERR the items of a top-K sketch would exceed 1 GiB")?,
        );
    }
    KIND.keep(draft)
}

pub fn add<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    add_all(call, call.args.iter().map(|item| (*item, Some(1))))
}

pub fn incrby<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let (pairs, []) = call.args.as_chunks::<2>() else {
        return Err(Error::Arity);
    };
    let increment = |word| integer_in(word, 0..=INCREMENT_MAX, BAD_INCREMENT).ok();
    add_all(
        call,
        pairs.iter().map(|[item, word]| (*item, increment(word))),
    )
}

pub fn query<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let value = call.found.must(KIND, MISSING)?;
    let sketch = TopK::read(value);
    call.out.array(call.args.len());
    call.args
        .iter()
        .for_each(|item| call.out.bool(sketch.find(value, item).is_some()));
    Ok(None)
}

/// As in Redis, an item of the heap has no count below the least of the heap.
pub fn count<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let value = call.found.must(KIND, MISSING)?;
    let sketch = TopK::read(value);
    call.out.array(call.args.len());
    for item in call.args {
        let count = sketch.count(value, item);
        let is_stale = count < sketch.entry(value, 0).count && sketch.find(value, item).is_some();
        call.out.integer(if is_stale { 0 } else { count.into() });
    }
    Ok(None)
}

/// As in Redis, any beginning of the keyword stands for it.
pub fn list<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let has_counts = match call.args {
        [] => false,
        [word] if b"WITHCOUNT".starts_with(&word.to_ascii_uppercase()) => true,
        [_] => return Err("WITHCOUNT keyword expected".into()),
        _ => return Err(Error::Arity),
    };
    let value = call.found.must(KIND, MISSING)?;
    let sketch = TopK::read(value);
    let mut entries: Vec<_> = sketch
        .entries(value)
        .filter(|entry| entry.count > 0)
        .collect();
    entries.sort_by_key(|entry| Reverse(entry.count));
    call.out
        .array(entries.len() * (1 + usize::from(has_counts)));
    for entry in entries {
        call.out.bulk(sketch.name(value, entry));
        if has_counts {
            call.out.integer(entry.count.into());
        }
    }
    Ok(None)
}

pub fn info<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let sketch = TopK::read(call.found.must(KIND, MISSING)?);
    call.out.map(4);
    call.field("k", sketch.k);
    call.field("width", sketch.width);
    call.field("depth", sketch.depth);
    call.out.simple("decay");
    call.double(sketch.decay);
    Ok(None)
}
