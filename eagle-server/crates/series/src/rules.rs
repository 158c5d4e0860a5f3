//! Compaction rules.
//!
//! A rule is *live* while its source names the target and the target names the source. So deleting, replacing or copying a key needs
//! no work here. A rule that is not live writes nothing, but its bucket still advances: its target may be on the way from another node.

use crate::aggregate::{Accumulator, Aggregator, Bucket, Grid};
use crate::edit::{self, Put, look, write_head};
use crate::head::{RULES_MAX, Rule};
use crate::{Error, HEAD, Head, Keys, Policy, Result, Sample, Series, TIME_MAX, refusal};

/// The head of `other`, if that is a series which a rule may join with `key`.
fn other_head(keys: &mut impl Keys, key: &[u8], other: &[u8]) -> Result<Option<Head>> {
    let is_reached = key != other && keys.reach(key, other)?;
    if is_reached && keys.may_be_elsewhere(other) {
        return Err(Error::Apart);
    }
    Ok(is_reached.then(|| edit::head(keys, other).ok()).flatten())
}

fn is_live(keys: &mut impl Keys, source: &[u8], target: &[u8]) -> Result<bool> {
    Ok(
        other_head(keys, source, target)?
            .is_some_and(|head| head.source.as_deref() == Some(source)),
    )
}

/// The live rule that writes to `key`.
fn feeding(keys: &mut impl Keys, key: &[u8], head: &Head) -> Result<Option<Rule>> {
    let Some(source) = &head.source else {
        return Ok(None);
    };
    Ok(other_head(keys, key, source)?
        .and_then(|head| head.rules.into_iter().find(|rule| rule.target == key)))
}

/// The head of `key` with only its live rules.
pub(crate) fn live(keys: &mut impl Keys, key: &[u8], mut head: Head) -> Result<Head> {
    if feeding(keys, key, &head)?.is_none() {
        head.source = None;
    }
    for rule in std::mem::take(&mut head.rules) {
        if is_live(keys, key, &rule.target)? {
            head.rules.push(rule);
        }
    }
    Ok(head)
}

/// The sample that the target `key` would get if the open bucket ended now.
pub(crate) fn latest(keys: &mut impl Keys, key: &[u8]) -> Result<Option<Sample>> {
    let rule = feeding(keys, key, &edit::head(keys, key)?)?;
    Ok(rule.and_then(|rule| {
        Some(Sample {
            time: rule.open?,
            value: rule.state.result()?,
        })
    }))
}

pub(crate) fn create(
    keys: &mut impl Keys,
    source: &[u8],
    target: &[u8],
    aggregator: Aggregator,
    grid: Grid,
) -> Result<()> {
    if source == target {
        return Err(refusal!(
            "the source key and destination key should be different"
        ));
    } else if !keys.reach(source, target)? {
        return Err(Error::Text(
            "CROSSSLOT Keys in request don't hash to the same slot",
        ));
    }
    // The target of a slot migration may still have an outdated copy of a key that the source has deleted.
    let is_checked = keys.is_following();
    let head = edit::head(keys, source)?;
    if !is_checked && feeding(keys, source, &head)?.is_some() {
        return Err(refusal!("the source key already has a source rule"));
    }
    let mut target_head = live(keys, target, edit::head(keys, target)?)?;
    if is_checked {
        target_head.rules.clear();
    } else if !target_head.rules.is_empty() {
        return Err(refusal!("the destination key already has a dst rule"));
    } else if target_head.source.is_some() {
        return Err(refusal!("the destination key already has a src rule"));
    }
    let had_rules = !head.rules.is_empty();
    let mut head = live(
        keys,
        source,
        Head {
            source: None,
            ..head
        },
    )?;
    head.rules.retain(|rule| rule.target != target);
    if head.rules.len() >= RULES_MAX {
        return Err(refusal!("a series may have at most 1024 rules"));
    } else if had_rules {
        note_relinked(keys, source);
    }
    head.rules.push(Rule {
        target: target.to_vec(),
        grid,
        open: None,
        state: Accumulator::new(aggregator),
    });
    target_head.source = Some(source.to_vec());
    write_head(keys, source, &head)?;
    write_head(keys, target, &target_head)
}

pub(crate) fn delete(keys: &mut impl Keys, source: &[u8], target: &[u8]) -> Result<()> {
    let mut head = edit::head(keys, source)?;
    if head.rules.iter().all(|rule| rule.target != target) || !is_live(keys, source, target)? {
        return Err(refusal!("compaction rule does not exist"));
    }
    head.rules.retain(|rule| rule.target != target);
    write_head(keys, source, &head)?;
    write_head(
        keys,
        target,
        &Head {
            source: None,
            ..edit::head(keys, target)?
        },
    )
}

/// Reports a change of a key's rules that depends on keys which the command has not named. A slot migration sends the key again.
fn note_relinked(keys: &mut impl Keys, key: &[u8]) {
    keys.note_derived(&[b"TS.ALTER", key]);
}

/// Keeps the rules of a series that has just been renamed.
pub fn renamed(keys: &mut impl Keys, from: &[u8], to: &[u8]) -> Result<()> {
    let head = edit::head(keys, to)?;
    if head.linked_keys().next().is_none() {
        return Ok(());
    }
    let head = live(keys, from, head)?;
    for other in head.linked_keys() {
        let mut other_head = edit::head(keys, other)?;
        other_head.rules.retain(|rule| rule.target != to);
        let names = other_head
            .rules
            .iter_mut()
            .map(|rule| &mut rule.target)
            .chain(&mut other_head.source);
        names
            .filter(|name| *name == from)
            .for_each(|name| *name = to.to_vec());
        write_head(keys, other, &other_head)?;
        note_relinked(keys, other);
    }
    note_relinked(keys, to);
    write_head(keys, to, &head)
}

fn put_result(keys: &mut impl Keys, target: &[u8], time: u64, value: f64) -> Result<()> {
    let put = edit::put(keys, target, Sample { time, value }, Some(Policy::Last))?;
    if keys.is_replicated() && matches!(put, Put::Appended(_) | Put::Inserted(_)) {
        let (time, value) = (time.to_string(), format!("{value:?}"));
        keys.note_derived(&[
            b"TS.ADD",
            target,
            time.as_bytes(),
            value.as_bytes(),
            b"ON_DUPLICATE",
            b"LAST",
        ]);
    }
    Ok(())
}

/// Deletes the results from `start` up to but not including `end`.
fn delete_results(keys: &mut impl Keys, target: &[u8], start: u64, end: u64) -> Result<()> {
    if start < end && edit::delete(keys, target, start, end - 1)? > 0 {
        let [from, to] = [start, TIME_MAX.min(end - 1)].map(|time| time.to_string());
        keys.note_derived(&[b"TS.DEL", target, from.as_bytes(), to.as_bytes()]);
    }
    Ok(())
}

/// The length of a head does not depend on the states of its rules.
fn store_states(keys: &mut impl Keys, key: &[u8], head: &Head) -> Result<()> {
    keys.patch(key, HEAD, &[(0, &head.piece())])
}

/// Adds the newest sample to the open buckets, after closing those that it has passed.
pub(crate) fn appended(
    keys: &mut impl Keys,
    key: &[u8],
    mut head: Head,
    sample: Sample,
) -> Result<()> {
    for rule in &mut head.rules {
        let start = rule.grid.bucket(sample.time).start;
        let open = *rule.open.get_or_insert(start);
        if start > open {
            if let Some(value) = rule.state.end(rule.grid.bucket(open).end, Some(sample))
                && is_live(keys, key, &rule.target)?
            {
                put_result(keys, &rule.target, open, value)?;
                keys.notify("ts.add:dest", &rule.target);
            }
            rule.state = Accumulator::begin(rule.state.aggregator, start, rule.state.handed_on());
            rule.open = Some(start);
        }
        rule.state.add(&[sample]);
    }
    store_states(keys, key, &head)
}

fn accumulate(series: &Series<'_>, aggregator: Aggregator, bucket: Bucket) -> Accumulator {
    let before = (aggregator == Aggregator::Twa).then(|| series.number_before(bucket.start));
    let mut state = Accumulator::begin(aggregator, bucket.start, before.flatten());
    series.for_each(bucket.start, bucket.end - 1, |samples| state.add(samples));
    state
}

/// Makes the bucket of the last sample the open one, and computes it again.
fn reopen(series: &Series<'_>, rule: &mut Rule) {
    let (bucket, aggregator) = (
        series.last().map(|last| rule.grid.bucket(last.time)),
        rule.state.aggregator,
    );
    rule.open = bucket.map(|bucket| bucket.start);
    rule.state = bucket.map_or(Accumulator::new(aggregator), |bucket| {
        accumulate(series, aggregator, bucket)
    });
}

/// Computes a closed bucket of a live rule again.
fn correct(keys: &mut impl Keys, key: &[u8], rule: &Rule, bucket: Bucket) -> Result<()> {
    let result = look(keys, key, |series| {
        let after =
            (rule.state.aggregator == Aggregator::Twa).then(|| series.number_from(bucket.end));
        accumulate(&series, rule.state.aggregator, bucket).end(bucket.end, after.flatten())
    })?;
    match result {
        Some(value) => put_result(keys, &rule.target, bucket.start, value),
        None => delete_results(keys, &rule.target, bucket.start, bucket.start + 1),
    }
}

/// Corrects the buckets of a sample that is not the newest.
pub(crate) fn inserted(keys: &mut impl Keys, key: &[u8], mut head: Head, time: u64) -> Result<()> {
    let last = look(keys, key, |series| series.last().unwrap_or_default().time)?;
    for rule in &mut head.rules {
        let bucket = rule.grid.bucket(time);
        if last < bucket.end {
            look(keys, key, |series| reopen(&series, rule))?;
        } else if is_live(keys, key, &rule.target)? {
            correct(keys, key, rule, bucket)?;
        }
    }
    store_states(keys, key, &head)
}

/// Deletes the samples of a range, corrects the results of the rules, and returns the number of samples.
pub(crate) fn delete_samples(
    keys: &mut impl Keys,
    key: &[u8],
    from: u64,
    to: u64,
) -> Result<usize> {
    let (last, horizon, mut head) = look(keys, key, |series| {
        (
            series.last().unwrap_or_default().time,
            series.horizon(),
            series.head,
        )
    })?;
    for rule in &head.rules {
        if rule.grid.bucket(from).start < horizon
            && !keys.is_following()
            && is_live(keys, key, &rule.target)?
        {
            return Err(refusal!(
                "When a series has compactions, deleting samples or compaction buckets beyond the series retention period is not possible"
            ));
        }
    }
    let deleted = edit::delete(keys, key, from, to)?;
    if deleted == 0 || head.rules.is_empty() {
        return Ok(deleted);
    }
    for rule in &mut head.rules {
        let [low, high, was_open] = [from, to.min(last), last].map(|time| rule.grid.bucket(time));
        let mut closed_end = was_open.start;
        if high == was_open {
            look(keys, key, |series| reopen(&series, rule))?;
            closed_end = rule.open.unwrap_or(low.start);
        }
        if is_live(keys, key, &rule.target)? {
            delete_results(keys, &rule.target, low.end, high.start)?;
            delete_results(keys, &rule.target, closed_end, was_open.start)?;
            for bucket in [low, high]
                .into_iter()
                .filter(|bucket| bucket.start < closed_end)
            {
                correct(keys, key, rule, bucket)?;
            }
        }
    }
    store_states(keys, key, &head).map(|()| deleted)
}
