//! The commands of cuckoo filters.

use eagle_core::resp::Protocol;
use std::ops::RangeInclusive;

use super::{Cuckoo, HEADER_BYTES, Item, files};
use crate::call::{EXISTS, NOT_FOUND, after, arguments, integer, integer_in, within};
use crate::draft::Draft;
use crate::{Bytes, Call, CuckooDefaults, Edit, Error, Kind, Outcome, Replicated};

const KIND: Kind = Kind::Cuckoo;
const CAPACITY_MAX: u64 = 1 << 30;

fn empty(defaults: &CuckooDefaults) -> Cuckoo {
    Cuckoo {
        count: 1,
        bucket_size: defaults.bucket_size,
        iterations: defaults.iterations,
        expansion: defaults.expansion,
        ..Cuckoo::default()
    }
}

/// The arguments with which CF.RESERVE creates the same filter on any server.
fn reserve_arguments(filter: &Cuckoo, capacity: u64) -> Vec<Vec<u8>> {
    let (size, iterations, expansion) = (filter.bucket_size, filter.iterations, filter.expansion);
    arguments(&format!(
        "{capacity} BUCKETSIZE {size} MAXITERATIONS {iterations} EXPANSION {expansion}"
    ))
}

fn create(
    call: &Call<'_, '_>,
    mut filter: Cuckoo,
    capacity: u64,
) -> Result<(Cuckoo, Draft<'static>), Error> {
    filter.buckets = (capacity / filter.bucket_size).next_power_of_two();
    if filter.expansion > 0 {
        filter.expansion = filter.expansion.next_power_of_two();
    }
    let draft = filter
        .draft()
        .filter(|draft| call.has_room_for(draft.bytes()));
    Ok((
        filter,
        draft.ok_or("ERR Insufficient memory to create filter")?,
    ))
}

pub fn reserve<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let (args, mut filter) = (call.args, empty(&call.server.defaults().cuckoo));
    if args.len().is_multiple_of(2) {
        return Err(Error::Arity);
    }
    let capacity = integer(args[0], "Bad capacity")?;
    let option = |keyword,
                  field: &mut u64,
                  range: RangeInclusive<u64>,
                  [unreadable, outside]: [&'static str; 2]| {
        if let Some(rest) = after(args, keyword) {
            *field = within(
                integer(rest.first().ok_or(unreadable)?, unreadable)?,
                range,
                outside,
            )?;
        }
        Ok::<(), Error>(())
    };
    let errors = [
        "Couldn't parse MAXITERATIONS",
        "MAXITERATIONS: value must be in the range [1, 65535]",
    ];
    option("MAXITERATIONS", &mut filter.iterations, 1..=65535, errors)?;
    let errors = [
        "Couldn't parse BUCKETSIZE",
        "BUCKETSIZE: value must be in the range [1, 255]",
    ];
    option("BUCKETSIZE", &mut filter.bucket_size, 1..=255, errors)?;
    let errors = [
        "Couldn't parse EXPANSION",
        "EXPANSION: value must be in the range [0, 32768]",
    ];
    option("EXPANSION", &mut filter.expansion, 0..=32768, errors)?;
    let outside = "Capacity must be in the range [2 * BUCKETSIZE, 1073741824]";
    let capacity = within(capacity, 2 * filter.bucket_size..=CAPACITY_MAX, outside)?;
    if call.found.of(KIND)?.is_some() {
        return Err(EXISTS.into());
    }
    call.out.ok();
    let replicated = Replicated::As("CF.RESERVE", reserve_arguments(&filter, capacity));
    replicated.of(KIND.keep(create(call, filter, capacity)?.1))
}

/// The filter that takes new items. A missing one is created if there is a capacity.
fn open<'c>(
    call: &Call<'c, '_>,
    defaults: &CuckooDefaults,
    capacity: Option<u64>,
) -> Result<(Cuckoo, Draft<'c>, Replicated), Error> {
    let Some(value) = call.found.of(KIND)? else {
        let capacity = capacity.ok_or(NOT_FOUND)?.max(2 * defaults.bucket_size);
        let (filter, draft) = create(call, empty(defaults), capacity)?;
        let replicated = Replicated::After("CF.RESERVE", reserve_arguments(&filter, capacity));
        return Ok((filter, draft, replicated));
    };
    let filter = Cuckoo::read(value);
    // A primary may have a higher limit.
    if filter.count >= defaults.tables_max && !call.server.is_following() {
        return Err("Maximum expansions reached".into());
    }
    Ok((filter, Draft::of(value), Replicated::Unchanged))
}

/// Returns whether the item was added; `None` if the filter is full.
fn add_item(
    filter: &mut Cuckoo,
    draft: &mut Draft<'_>,
    item: &[u8],
    only_new: bool,
) -> Option<bool> {
    let item = Item::of(item);
    if only_new && filter.copies(draft, item).next().is_some() {
        return Some(false);
    }
    filter.add(draft, item).then_some(true)
}

fn add_one(call: &mut Call<'_, '_>, only_new: bool) -> Outcome<'static> {
    let defaults = call.server.defaults().cuckoo;
    let (mut filter, mut draft, replicated) = open(call, &defaults, Some(defaults.capacity))?;
    let is_added = add_item(&mut filter, &mut draft, call.args[0], only_new);
    call.out.bool(is_added.ok_or("Filter is full")?);
    replicated.of(KIND.keep(draft))
}

pub fn add<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    add_one(call, false)
}

pub fn addnx<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    add_one(call, true)
}

/// Redis looks only at the first letter of a keyword.
fn add_many(call: &mut Call<'_, '_>, only_new: bool) -> Outcome<'static> {
    let defaults = call.server.defaults().cuckoo;
    // A primary may have smaller buckets.
    let capacity_min = if call.server.is_following() {
        1
    } else {
        2 * defaults.bucket_size
    };
    let (mut rest, mut capacity, mut creates) = (call.args, defaults.capacity, true);
    loop {
        match rest
            .split_off_first()
            .ok_or(Error::Arity)?
            .first()
            .map(u8::to_ascii_uppercase)
        {
            Some(b'C') => {
                let number = integer(rest.split_off_first().ok_or(Error::Arity)?, "Bad capacity")?;
                let outside = "Capacity must be in the range [cf-bucket-size * 2, 1073741824]";
                capacity = within(number, capacity_min..=CAPACITY_MAX, outside)?;
            }
            Some(b'N') => creates = false,
            Some(b'I') if rest.is_empty() => return Err(Error::Arity),
            Some(b'I') => break,
            _ => return Err("Unknown argument received".into()),
        }
    }
    let (mut filter, mut draft, replicated) = open(call, &defaults, creates.then_some(capacity))?;
    call.out.array(rest.len());
    for item in rest {
        let is_added = add_item(&mut filter, &mut draft, item, only_new);
        match only_new || call.out.protocol() == Protocol::Resp2 {
            true => call.out.integer(is_added.map_or(-1, i64::from)),
            false => call.out.bool(is_added.is_some()),
        }
    }
    replicated.of(KIND.keep(draft))
}

pub fn insert<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    add_many(call, false)
}

pub fn insertnx<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    add_many(call, true)
}

/// Counts up to `limit` copies of an item. Redis takes a key of another type for an empty filter.
fn copies(call: &Call<'_, '_>, item: &[u8], limit: usize) -> usize {
    match call.found.of(KIND) {
        Ok(Some(value)) => Cuckoo::read(value)
            .copies(value, Item::of(item))
            .take(limit)
            .count(),
        _ => 0,
    }
}

pub fn exists<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    for item in call.args {
        call.out.bool(copies(call, item, 1) > 0);
    }
    Ok(None)
}

pub fn mexists<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    call.out.array(call.args.len());
    exists(call)
}

pub fn count<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    call.out
        .integer(copies(call, call.args[0], usize::MAX) as i64);
    Ok(None)
}

pub fn del<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let value = call.found.of(KIND).ok().flatten().ok_or("Not found")?;
    let mut draft = Draft::of(value);
    call.out
        .bool(Cuckoo::read(value).remove(&mut draft, Item::of(call.args[0])));
    KIND.keep(draft)
}

pub fn compact<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let value = call
        .found
        .of(KIND)
        .ok()
        .flatten()
        .ok_or("Cuckoo filter was not found")?;
    let mut draft = Draft::of(value);
    Cuckoo::read(value).compact(&mut draft, true);
    call.out.ok();
    KIND.keep(draft)
}

/// The size is that of Redis's module.
pub fn info<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let filter = Cuckoo::read(call.found.must(KIND, NOT_FOUND)?);
    call.fields(&[
        (
            "Size",
            40 + 16 * filter.count + filter.end().map_or(0, |end| end - HEADER_BYTES),
        ),
        ("Number of buckets", filter.buckets),
        ("Number of filters", filter.count),
        ("Number of items inserted", filter.items),
        ("Number of items deleted", filter.deletions),
        ("Bucket size", filter.bucket_size),
        ("Expansion rate", filter.expansion),
        ("Max iterations", filter.iterations),
    ]);
    Ok(None)
}

pub fn debug<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let of = Cuckoo::read(call.found.must(KIND, NOT_FOUND)?);
    call.out.bulk(format!(
        "bktsize:{} buckets:{} items:{} deletes:{} filters:{} max_iterations:{} expansion:{}",
        of.bucket_size, of.buckets, of.items, of.deletions, of.count, of.iterations, of.expansion
    ));
    Ok(None)
}

/// As in Redis, a filter without items has no chunks.
pub fn scandump<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let position = integer_in(call.args[0], 0..=u64::MAX, "Invalid position")?;
    let value = call.found.must(KIND, NOT_FOUND)?;
    let has_items = Cuckoo::read(value).items > 0;
    let chunk = has_items
        .then(|| files::chunks(value).scan(value, position as i64))
        .flatten();
    let (next, data) = chunk.unzip();
    call.out.array(2);
    call.out.unsigned(next.unwrap_or(0));
    call.out.bulk_or_null(data);
    Ok(None)
}

pub fn loadchunk<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let (position, data) = (integer(call.args[0], "Invalid position")?, call.args[1]);
    if position == 0 {
        return Err("Invalid position".into());
    }
    call.out.ok();
    match (call.found.of(KIND)?, position) {
        (Some(_), 1) => Err(EXISTS.into()),
        (None, 1) if data.len() != files::CHUNK_HEADER_BYTES => Err("Invalid header".into()),
        (None, 1) => {
            let draft = files::from_header(data).filter(|draft| call.has_room_for(draft.bytes()));
            KIND.keep(draft.ok_or("Couldn't create filter!")?)
        }
        (None, _) => Err(NOT_FOUND.into()),
        (Some(value), _) => {
            let offset = u64::try_from(position)
                .ok()
                .and_then(|end| end.checked_sub(data.len() as u64 + 1));
            let rest = offset.and_then(|offset| files::chunks(value).rest_from(offset));
            let rest =
                rest.filter(|rest| (1..=rest.end - rest.start).contains(&(data.len() as u64)));
            KIND.change(Edit::run(
                value.bytes(),
                rest.ok_or("Couldn't load chunk!")?.start,
                data,
            ))
        }
    }
}
