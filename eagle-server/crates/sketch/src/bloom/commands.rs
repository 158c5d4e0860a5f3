//! The commands of Bloom filters. Each works on both families.

use eagle_core::resp::Protocol;

use super::options::{Options, insertion};
use super::{Chain, Refusal, WIDE_HASHES, files};
use crate::call::{EXISTS, NOT_FOUND, integer, is};
use crate::draft::Draft;
use crate::{Bytes, Call, Change, Edit, Error, Found, Kind, Outcome, Replicated, Server};

const BAD_DATA: &str = "ERR received bad data";

fn filter(found: Found<'_>) -> Result<Option<(Chain, &dyn Bytes)>, Error> {
    match found {
        Found::Missing => Ok(None),
        Found::Sketch(kind @ (Kind::Bloom | Kind::ValkeyBloom), value) => {
            Ok(Some((Chain::read(kind, value), value)))
        }
        _ => Err(Error::WrongType),
    }
}

fn flag(call: &mut Call<'_, '_>, is_set: bool) {
    match call.out.protocol() == Protocol::Resp3 && call.server.family().bloom_replies_booleans() {
        true => call.out.bool(is_set),
        false => call.out.integer(is_set.into()),
    }
}

pub fn reserve<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let mut options = Options::of_reserve(call)?;
    if filter(call.found)?.is_some() {
        return Err(EXISTS.into());
    }
    let (chain, draft) = options.create(call)?;
    call.out.ok();
    options.for_replicas(&[]).of(chain.kind().keep(draft))
}

/// Adds items, and replies an array. That ends with the first item that a full filter refuses, or that one of Valkey's family refuses for
/// any reason. Returns the items before that one.
fn add_each<'i>(
    call: &mut Call<'_, '_>,
    chain: &mut Chain,
    draft: &mut Draft<'_>,
    items: &'i [&'i [u8]],
) -> &'i [&'i [u8]] {
    let (mut results, mut taken) = (Vec::with_capacity(items.len()), 0);
    for item in items {
        let result = chain.add(draft, item, call.server);
        results.push(result);
        if result.is_err_and(|refusal| refusal == Refusal::Full || chain.valkey.is_some()) {
            break;
        }
        taken += 1;
    }
    call.out.array(results.len());
    for result in results {
        match result {
            Ok(is_new) => flag(call, is_new),
            Err(refusal) => call.out.error(refusal.text(chain)),
        }
    }
    &items[..taken]
}

/// Adds items to a filter, which is created if it is missing. Only BF.INSERT has `options`.
fn add_all(
    call: &mut Call<'_, '_>,
    mut options: Option<Options>,
    items: &[&[u8]],
    is_array: bool,
) -> Outcome<'static> {
    let found = filter(call.found)?;
    let (mut chain, mut draft) = match found {
        Some((chain, value)) => (chain, Draft::of(value)),
        None => match options.get_or_insert_with(|| Options::new(call)) {
            options if options.creates => options.create(call)?,
            _ => return Err(NOT_FOUND.into()),
        },
    };
    let taken = if is_array {
        add_each(call, &mut chain, &mut draft, items)
    } else {
        let result = chain.add(&mut draft, items[0], call.server);
        flag(call, result.map_err(|refusal| refusal.text(&chain))?);
        items
    };
    if !draft.is_changed() {
        return Ok(None);
    }
    let replicated = match options {
        Some(options) if found.is_none() => options.for_replicas(taken),
        None if taken.len() == items.len() => Replicated::Unchanged,
        // The families accept different options, and a replica has no limit that would refuse the other items.
        _ => insertion(Vec::new(), taken),
    };
    Ok(Some(Change {
        kind: chain.kind(),
        edit: draft.into_edit(),
        adds_items: !taken.is_empty(),
        replicated,
    }))
}

pub fn add<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    add_all(call, None, call.args, false)
}

pub fn madd<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    add_all(call, None, call.args, true)
}

pub fn insert<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let (options, items) = Options::of_insert(call)?;
    add_all(call, Some(options), items, true)
}

/// Creates a filter from the form that Valkey writes to append-only files.
pub fn load<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    if filter(call.found)?.is_some() {
        return Err("BUSYKEY Target key name already exists.".into());
    }
    let decoded = match call.args[0] {
        [] => None,
        [files::LOAD_VERSION, data @ ..] => files::from_load_data(data),
        _ => return Err("ERR bloom object decoding failed. Unsupported version".into()),
    };
    let (chain, edit) = decoded.ok_or("ERR bloom object decoding failed")?;
    let bytes = edit
        .runs
        .iter()
        .map(|(_, bitmap)| bitmap.len() as u64)
        .sum();
    if !chain.may_have(chain.count, bytes, call.server) {
        return Err(Refusal::TooLarge.text(&chain).into());
    }
    call.out.ok();
    Kind::ValkeyBloom.change(edit)
}

pub fn exists<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let found = match filter(call.found) {
        Err(_) if call.server.family().other_type_is_empty_filter() => None,
        found => found?,
    };
    for item in call.args {
        flag(
            call,
            found.is_some_and(|(chain, value)| chain.has(value, item)),
        );
    }
    Ok(None)
}

pub fn mexists<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    call.out.array(call.args.len());
    exists(call)
}

pub fn card<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let items = filter(call.found)?.map_or(0, |(chain, _)| chain.items);
    call.out.integer(items as i64);
    Ok(None)
}

enum Fact {
    Number(Option<u64>),
    Ratio(f64),
}

/// The keyword, the name and the value of each field of BF.INFO. The size is that of the family's module.
fn facts(
    chain: &Chain,
    value: &dyn Bytes,
    server: &dyn Server,
) -> Vec<(&'static str, &'static str, Fact)> {
    let links: Vec<_> = chain.links(value).collect();
    let capacity = links
        .iter()
        .fold(0u64, |sum, link| sum.saturating_add(link.capacity));
    let size = chain.module_bytes(chain.count, chain.bitmap_bytes(value));
    let number = |number| Fact::Number(Some(number));
    let mut facts = vec![
        ("CAPACITY", "Capacity", number(capacity)),
        ("SIZE", "Size", number(size)),
        ("FILTERS", "Number of filters", number(chain.count)),
        ("ITEMS", "Number of items inserted", number(chain.items)),
        (
            "EXPANSION",
            "Expansion rate",
            Fact::Number(chain.scales().then_some(chain.expansion)),
        ),
    ];
    if server.family().bloom_info_has_ratios()
        && let Some(first) = links.first()
    {
        let of_redis = (first.error * if chain.scales() { 2.0 } else { 1.0 }, 0.5);
        let (error, tightening) = chain
            .valkey
            .map_or(of_redis, |valkey| (valkey.error, valkey.tightening));
        facts.insert(4, ("ERROR", "Error rate", Fact::Ratio(error)));
        if chain.scales() {
            let reached = capacity
                .saturating_add(chain.capacity_left(value, server).0)
                .min(i64::MAX as u64);
            facts.push(("TIGHTENING", "Tightening ratio", Fact::Ratio(tightening)));
            facts.push(("MAXSCALEDCAPACITY", "Max scaled capacity", number(reached)));
        }
    }
    facts
}

pub fn info<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    if call.args.len() > 1 {
        return Err(Error::Arity);
    }
    let (chain, value) = filter(call.found)?.ok_or(NOT_FOUND)?;
    let is_flat = call.server.family().bloom_info_is_flat();
    let keyword = call.args.first();
    let mut facts = facts(&chain, value, call.server);
    facts.retain(|fact| keyword.is_none_or(|keyword| is(keyword, fact.0)));
    let has_names = keyword.is_none() || !is_flat && call.out.protocol() == Protocol::Resp3;
    match (is_flat, has_names) {
        _ if facts.is_empty() => return Err(call.server.family().unknown_bloom_info().into()),
        (true, true) => call.out.array(2 * facts.len()),
        (true, false) => {}
        (false, true) => call.out.map(facts.len()),
        (false, false) => call.out.array(1),
    }
    for (_, name, fact) in facts {
        if has_names {
            call.out.simple(name);
        }
        match fact {
            Fact::Number(Some(number)) => call.out.integer(number as i64),
            Fact::Number(None) => call.out.null(),
            Fact::Ratio(ratio) => call.double(ratio),
        }
    }
    Ok(None)
}

/// A number between 0 and 1 as C's `%g` prints it.
fn general(number: f64) -> String {
    let text = format!("{number:.5e}");
    let (digits, exponent) = text.split_once("e-").unwrap_or((&text, "0"));
    let trim = |digits: &str| {
        digits
            .trim_end_matches('0')
            .trim_end_matches('.')
            .to_owned()
    };
    match exponent.parse::<usize>() {
        Ok(exponent @ ..=4) => trim(&format!("{number:.*}", exponent + 5)),
        _ => format!("{}e-{exponent:0>2}", trim(digits)),
    }
}

pub fn debug<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let (chain, value) = filter(call.found)?.ok_or(NOT_FOUND)?;
    let width = if chain.valkey.is_some() || chain.options & WIDE_HASHES != 0 {
        64
    } else {
        32
    };
    call.out.array(1 + chain.count as usize);
    call.out.bulk(format!("size:{}", chain.items));
    for link in chain.links(value) {
        let (bytes, bits, hashes, capacity, items) = (
            link.bytes,
            link.bits,
            link.hashes,
            link.capacity,
            link.items,
        );
        let ratio = general(link.error);
        call.out.bulk(format!(
            "bytes:{bytes} bits:{bits} hashes:{hashes} hashwidth:{width} capacity:{capacity} size:{items} ratio:{ratio}"
        ));
    }
    Ok(None)
}

/// The filter for SCANDUMP and LOADCHUNK, which only Redis's family has.
fn dumped(found: Found<'_>) -> Result<Option<&dyn Bytes>, Error> {
    match found {
        Found::Sketch(Kind::ValkeyBloom, _) => Err(
            "ERR this filter has Valkey's format, which has no chunks; use DUMP and RESTORE".into(),
        ),
        found => found.of(Kind::Bloom),
    }
}

pub fn scandump<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let value = dumped(call.found)?.ok_or(NOT_FOUND)?;
    let position = integer(call.args[0], "Second argument must be numeric")?;
    let (next, data) = files::chunks(value)
        .scan(value, position)
        .unwrap_or_default();
    call.out.array(2);
    call.out.unsigned(next);
    call.out.bulk_owned(data);
    Ok(None)
}

pub fn loadchunk<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let (position, data) = (
        integer(call.args[0], "ERR Second argument must be numeric")?,
        call.args[1],
    );
    call.out.ok();
    let value = match dumped(call.found)? {
        Some(value) => value,
        None if position == 1 => {
            let draft = files::from_header(data).filter(|draft| call.has_room_for(draft.bytes()));
            return Kind::Bloom.keep(draft.ok_or(BAD_DATA)?);
        }
        None => return Err(NOT_FOUND.into()),
    };
    if position < (data.len() as i64).max(1) {
        return Err(BAD_DATA.into());
    }
    let offset = (position as u64 - data.len() as u64).checked_sub(1);
    let rest = offset.and_then(|offset| files::chunks(value).rest_from(offset));
    let rest = rest.ok_or("ERR invalid offset - no link found")?;
    if data.len() as u64 > rest.end - rest.start {
        return Err("ERR invalid chunk - Too big for current filter".into());
    }
    Kind::Bloom.change(Edit::run(value.bytes(), rest.start, data))
}
