//! The commands of count-min sketches.

use super::{CELL_BYTES, CountMin, TOTAL_AT, USUAL_CELL_BYTES};
use crate::call::{after, fraction, integer, integer_in, is, within};
use crate::draft::Draft;
use crate::{Bytes, Call, Error, Found, Kind, Outcome};

const KIND: Kind = Kind::CountMin;
const MISSING: &str = "CMS: key does not exist";
const OVERFLOW: &str = "CMS: MERGE overflow";

/// The cells that a merge adds up at a time. Blocks of zeros are not kept.
const BLOCK_CELLS: u64 = 4 << 10;

fn create(
    call: &mut Call<'_, '_>,
    size: impl FnOnce(&[u8], &[u8]) -> Result<(u64, u64), Error>,
) -> Outcome<'static> {
    const BAD_SIZE: &str = "CMS: CELL_SIZE must be 1, 2, 4 or 8";
    let cell_bytes = match call.args {
        [_, _] => USUAL_CELL_BYTES,
        [_, _, option, size] if is(option, "CELL_SIZE") => integer_in(size, 1..=8, BAD_SIZE)?,
        _ => return Err(Error::Arity),
    };
    if !CELL_BYTES.contains(&cell_bytes) {
        return Err(BAD_SIZE.into());
    }
    if !matches!(call.found, Found::Missing) {
        return Err("CMS: key already exists".into());
    }
    let (width, depth) = size(call.args[0], call.args[1])?;
    let draft = CountMin {
        width,
        depth,
        total: 0,
        cell_bytes,
    }
    .draft()
    .ok_or("CMS: invalid init arguments")?;
    if !call.has_room_for(draft.bytes()) {
        return Err("CMS: Insufficient memory to create the key".into());
    }
    call.out.ok();
    KIND.keep(draft)
}

pub fn initbydim<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    create(call, |width, depth| {
        let width = integer_in(width, 1..=u64::MAX, "CMS: invalid width")?;
        Ok((
            width,
            integer_in(depth, 1..=u64::MAX, "CMS: invalid depth")?,
        ))
    })
}

/// Redis computes the depth with 32-bit floats.
pub fn initbyprob<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    create(call, |error, probability| {
        let error = fraction(error, "CMS: invalid overestimation value")?;
        let probability = fraction(probability, "CMS: invalid prob value")? as f32;
        Ok((
            (2.0 / error).ceil() as u64,
            (probability.log10() / 0.5f32.log10()).ceil() as u64,
        ))
    })
}

pub fn incrby<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let (pairs, []) = call.args.as_chunks::<2>() else {
        return Err(Error::Arity);
    };
    let value = call.found.must(KIND, MISSING)?;
    let (sketch, mut draft) = (CountMin::read(value), Draft::of(value));
    call.out.array(pairs.len());
    for [item, increment] in pairs {
        let increment = integer(increment, "CMS: Cannot parse number")?;
        let count = match increment {
            i64::MIN => return Err("CMS: invalid increment".into()),
            0.. if sketch.is_usual() => sketch.add_saturating(&mut draft, item, increment as u64),
            _ => sketch.add_checked(&mut draft, item, increment),
        };
        match count {
            Ok(count) => call.out.integer(count as i64),
            Err(error) => call.out.error(error),
        }
    }
    KIND.keep(draft)
}

pub fn query<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let value = call.found.must(KIND, MISSING)?;
    let sketch = CountMin::read(value);
    call.out.array(call.args.len());
    for item in call.args {
        let counts = sketch.cells(item).map(|cell| sketch.count(value, cell));
        call.out.integer(counts.min().unwrap_or(0) as i64);
    }
    Ok(None)
}

pub fn info<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let sketch = CountMin::read(call.found.must(KIND, MISSING)?);
    let fields = [
        ("width", sketch.width),
        ("depth", sketch.depth),
        ("count", sketch.total),
        ("cell_size", sketch.cell_bytes),
    ];
    call.fields(&fields[..fields.len() - usize::from(sketch.is_usual())]);
    Ok(None)
}

/// The sources of a merge, with their weights.
fn sources<'c>(call: &Call<'c, '_>, target: CountMin) -> Result<Vec<(&'c dyn Bytes, i64)>, Error> {
    let count = integer(call.args[0], "CMS: invalid numkeys")?;
    let (count, rest) = (
        within(count, 1..=u64::MAX, "CMS: Number of keys must be positive")?,
        &call.args[1..],
    );
    let weights = after(rest, "WEIGHTS");
    match weights {
        None if rest.len() as u64 != count => return Err("CMS: wrong number of keys".into()),
        Some(weights) if weights.len() as u64 != count || rest.len() != 2 * weights.len() + 1 => {
            return Err("CMS: wrong number of keys/weights".into());
        }
        _ => {}
    }
    let source = |(number, found): (usize, &Found<'c>)| {
        let weight = weights.map_or(Ok(1), |weights| {
            integer(weights[number], "CMS: invalid weight value")
        })?;
        let value = found.must(KIND, MISSING)?;
        let sketch = CountMin::read(value);
        match (sketch.width, sketch.depth) == (target.width, target.depth) {
            true if sketch.cell_bytes == target.cell_bytes => Ok((value, weight)),
            true => Err("CMS: cell size is not equal".into()),
            false => Err("CMS: width/depth is not equal".into()),
        }
    };
    call.sources.iter().enumerate().map(source).collect()
}

fn add_weighted(sum: i64, count: u64, weight: i64) -> Result<i64, Error> {
    let product = i64::try_from(i128::from(count) * i128::from(weight)).ok();
    Ok(product
        .and_then(|product| sum.checked_add(product))
        .ok_or(OVERFLOW)?)
}

pub fn merge<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let value = call.found.must(KIND, MISSING)?;
    let target = CountMin::read(value);
    let sources = sources(call, target)?;
    let total = sources.iter().try_fold(0, |sum, (source, weight)| {
        add_weighted(sum, source.word(TOTAL_AT), *weight)
    })?;
    let total = u64::try_from(total).map_err(|_| OVERFLOW)?;
    let draft = CountMin { total, ..target }.draft();
    let mut edit = draft.ok_or("CMS: invalid init arguments")?.into_edit();
    for first in (0..target.cell_count()).step_by(BLOCK_CELLS as usize) {
        let cells = first..target.cell_count().min(first + BLOCK_CELLS);
        let mut sums = vec![0; (cells.end - first) as usize];
        for (source, weight) in &sources {
            for (sum, count) in sums.iter_mut().zip(target.counts(*source, cells.clone())) {
                *sum = add_weighted(*sum, count, *weight)?;
            }
        }
        let count = |sum| within(sum, 0..=target.count_max(), OVERFLOW);
        let counts: Result<Vec<_>, _> = sums.into_iter().map(count).collect();
        let runs = target.runs(first, &counts?);
        edit.runs.extend(runs.map(|(at, run)| (at, run.into())));
    }
    call.out.ok();
    KIND.change(edit)
}
