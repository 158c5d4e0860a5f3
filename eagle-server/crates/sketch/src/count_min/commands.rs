//! The commands of count-min sketches.

use super::{CountMin, HEADER_BYTES, TOTAL_AT};
use crate::call::{after, fraction, integer, integer_in, within};
use crate::draft::Draft;
use crate::{Bytes, Call, Error, Found, Kind, Outcome};

const KIND: Kind = Kind::CountMin;
const MISSING: &str = "CMS: key does not exist";
const OVERFLOW: &str = "CMS: MERGE overflow";

/// The bytes that a merge adds up at a time. Blocks of zeros are not kept.
const BLOCK_BYTES: u64 = 16 << 10;

fn create(
    call: &mut Call<'_, '_>,
    size: impl FnOnce(&[u8], &[u8]) -> Result<(u64, u64), Error>,
) -> Outcome<'static> {
    if !matches!(call.found, Found::Missing) {
        return Err("CMS: key already exists".into());
    }
    let (width, depth) = size(call.args[0], call.args[1])?;
    let draft = CountMin {
        width,
        depth,
        total: 0,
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
        match sketch.add(
            &mut draft,
            item,
            within(increment, 0..=u64::MAX, "CMS: Number cannot be negative")?,
        ) {
            u32::MAX => call.out.error("CMS: INCRBY overflow"),
            count => call.out.integer(count.into()),
        }
    }
    KIND.keep(draft)
}

pub fn query<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let value = call.found.must(KIND, MISSING)?;
    let sketch = CountMin::read(value);
    call.out.array(call.args.len());
    for item in call.args {
        let count = sketch.cells(item).map(|at| value.u32(at)).min();
        call.out.integer(count.unwrap_or(0).into());
    }
    Ok(None)
}

pub fn info<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let sketch = CountMin::read(call.found.must(KIND, MISSING)?);
    call.fields(&[
        ("width", sketch.width),
        ("depth", sketch.depth),
        ("count", sketch.total),
    ]);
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
            true => Ok((value, weight)),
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
    let header = [
        target.width,
        target.depth,
        u64::try_from(total).map_err(|_| OVERFLOW)?,
    ];
    let mut edit = Draft::fresh(value.bytes(), &header).into_edit();
    for at in (HEADER_BYTES..value.bytes()).step_by(BLOCK_BYTES as usize) {
        let block = at..value.bytes().min(at + BLOCK_BYTES);
        let mut sums = vec![0; (block.end - at) as usize / 4];
        for (source, weight) in &sources {
            for (sum, count) in sums
                .iter_mut()
                .zip(source.read(block.clone()).as_chunks().0)
            {
                *sum = add_weighted(*sum, u32::from_le_bytes(*count).into(), *weight)?;
            }
        }
        if sums.iter().any(|sum| *sum != 0) {
            let counts: Result<Vec<_>, _> = sums
                .iter()
                .map(|sum| u32::try_from(*sum).map(u32::to_le_bytes))
                .collect();
            edit.runs
                .push((at, counts.map_err(|_| OVERFLOW)?.into_flattened().into()));
        }
    }
    call.out.ok();
    KIND.change(edit)
}
