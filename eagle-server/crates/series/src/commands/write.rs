//! The commands that add and delete samples.

use super::create::create_implicitly;
use crate::edit::{self, MISSING, Put, look};
use crate::options::{after, policy, sample_value, timestamp};
use crate::range::bounds;
use crate::{Error, Keys, Policy, Result, Sample, Words, refusal, rules};
use eagle_core::resp::Writer;
use eagle_core::store::StoreError;
use eagle_core::text::double::parse_f64;
use eagle_core::text::integer::parse_i64;

const NO_SERIES: Error = refusal!("the key is not a TSDB key");

fn parse_sample(keys: &impl Keys, time: &[u8], value: &[u8]) -> Result<Sample> {
    // The result of a rule may be infinite.
    let value = sample_value(value).or_else(|| parse_f64(value).filter(|_| keys.is_following()));
    let value = value.ok_or(refusal!("invalid value"))?;
    let time = match time {
        b"*" => Ok(keys.now()),
        _ => parse_i64(time)
            .ok_or(refusal!("invalid timestamp"))?
            .try_into(),
    };
    Ok(Sample {
        time: time.or(Err(refusal!(
            "invalid timestamp, must be a nonnegative integer"
        )))?,
        value,
    })
}

/// The timestamp to reply, and whether the sample was stored.
type Added = (u64, bool);

/// Stores a sample and applies the rules. Returns `None` if the key is missing. An [`Error::Text`] comes before any change.
fn store(
    keys: &mut impl Keys,
    key: &[u8],
    sample: Sample,
    policy: Option<Policy>,
) -> Result<Option<Added>> {
    let put = match edit::put(keys, key, sample, policy) {
        Err(Error::Store(StoreError::WrongType)) => return Err(NO_SERIES),
        put => put?,
    };
    match put {
        Put::Appended(head) | Put::Inserted(head) if head.rules.is_empty() => {}
        Put::Appended(head) => rules::appended(keys, key, head, sample)?,
        Put::Inserted(head) => rules::inserted(keys, key, head, sample.time)?,
        Put::NoKey => return Ok(None),
        Put::Ignored(time) => return Ok(Some((time, false))),
        // A primary repeats the results of rules after the command, when the first ones may have expired.
        Put::TooOld if keys.is_following() => return Ok(Some((sample.time, false))),
        Put::TooOld => return Err(refusal!("Timestamp is older than retention")),
        Put::Duplicate => {
            return Err(refusal!(
                "Error at upsert, update is not supported when DUPLICATE_POLICY is set to BLOCK mode, or either current or new \
             value is NaN and DUPLICATE_POLICY is MAX/MIN/SUM"
            ));
        }
    }
    Ok(Some((sample.time, true)))
}

/// TS.ADD
pub fn add(keys: &mut impl Keys, words: Words<'_>, out: &mut Writer) -> Result<()> {
    let ([key, time, value], options) = words.split_first_chunk().ok_or(Error::Arity)?;
    let (sample, policy) = (
        parse_sample(keys, time, value)?,
        policy(options, "ON_DUPLICATE")?,
    );
    let mut added = store(keys, key, sample, policy)?;
    let is_rewritten = added.is_none() || *time == b"*";
    if added.is_none() {
        create_implicitly(keys, key, options)?;
        added = store(keys, key, sample, policy)?;
    }
    let (time, is_stored) = added.ok_or(MISSING)?;
    if is_stored && is_rewritten && keys.is_replicated() {
        let mut text = itoa::Buffer::new();
        keys.replicate(
            &[
                &[b"TS.ADD", *key, text.format(time).as_bytes(), value],
                options,
            ]
            .concat(),
        );
    }
    keys.notify("ts.add", key);
    out.unsigned(time);
    Ok(())
}

/// TS.MADD
pub fn add_many(keys: &mut impl Keys, words: Words<'_>, out: &mut Writer) -> Result<()> {
    let (triples @ [_, ..], []) = words.as_chunks() else {
        return Err(Error::Arity);
    };
    let mut now = itoa::Buffer::new();
    let (now, mut stored) = (now.format(keys.now()).as_bytes(), vec![&b"TS.MADD"[..]]);
    out.array(triples.len());
    for &[key, time, value] in triples {
        match parse_sample(keys, time, value)
            .and_then(|sample| store(keys, key, sample, None)?.ok_or(NO_SERIES))
        {
            Ok((replied, is_stored)) => {
                if is_stored && keys.is_replicated() {
                    stored.extend([key, if time == b"*" { now } else { time }, value]);
                }
                keys.notify("ts.add", key);
                out.unsigned(replied);
            }
            Err(Error::Text(text)) => out.error(text),
            Err(error) => return Err(error),
        }
    }
    keys.forget_derived(stored[1..].iter().step_by(3).copied());
    if stored.len() > 1 && stored[1..] != *words {
        keys.replicate(&stored);
    }
    Ok(())
}

/// TS.INCRBY
pub fn increment(keys: &mut impl Keys, words: Words<'_>, out: &mut Writer) -> Result<()> {
    step(keys, words, "ts.incrby", 1.0).map(|time| out.unsigned(time))
}

/// TS.DECRBY
pub fn decrement(keys: &mut impl Keys, words: Words<'_>, out: &mut Writer) -> Result<()> {
    step(keys, words, "ts.decrby", -1.0).map(|time| out.unsigned(time))
}

fn step(keys: &mut impl Keys, words: Words<'_>, name: &'static str, sign: f64) -> Result<u64> {
    let ([key, amount], options) = words.split_first_chunk().ok_or(Error::Arity)?;
    let exists = keys.get(key)?.is_some();
    let change = sign * parse_f64(amount).ok_or(refusal!("invalid increase/decrease value"))?;
    let given = match after(options, "TIMESTAMP") {
        None | Some([b"*", ..]) => None,
        Some(rest) => Some(
            rest.first()
                .and_then(|word| timestamp(word))
                .ok_or(refusal!("invalid timestamp"))?,
        ),
    };
    if !exists {
        create_implicitly(keys, key, options)?;
    }
    let last = look(keys, key, |series| series.last().unwrap_or_default())?;
    // Threads read the clock before they lock, and Redis sends its replicas no time. Neither may lose an increment.
    let is_skew = keys.is_following() || last.time <= keys.now() + CLOCK_SKEW_MS;
    let time = given.unwrap_or(if is_skew {
        keys.now().max(last.time)
    } else {
        keys.now()
    });
    if time < last.time {
        return Err(Error::Text(
            "TSDB: timestamp must be equal to or higher than the maximum existing timestamp",
        ));
    } else if last.value.is_nan() {
        return Err(refusal!("cannot increment/decrement NaN value"));
    }
    let sample = Sample {
        time,
        value: last.value + change,
    };
    let (time, is_stored) = store(keys, key, sample, Some(Policy::Last))?.ok_or(MISSING)?;
    if is_stored {
        keys.replicate(&[
            name.as_bytes(),
            key,
            amount,
            b"TIMESTAMP",
            itoa::Buffer::new().format(time).as_bytes(),
        ]);
    }
    keys.notify(name, key);
    Ok(time)
}

/// An increment without a timestamp joins a last sample that is up to this far in the future.
const CLOCK_SKEW_MS: u64 = 1000;

/// TS.DEL
pub fn delete(keys: &mut impl Keys, words: Words<'_>, out: &mut Writer) -> Result<()> {
    let [key, from, to] = words else {
        return Err(Error::Arity);
    };
    let (from, to) = bounds(from, to)?;
    out.unsigned(rules::delete_samples(keys, key, from, to)? as u64);
    keys.notify("ts.del", key);
    Ok(())
}
