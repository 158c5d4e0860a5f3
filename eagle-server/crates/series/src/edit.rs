//! Adding and deleting the samples of one series, without regard to its rules.

use crate::chunk::{Draft, repack};
use crate::series::chunk;
use crate::{Error, FIRST_CHUNK, HEAD, Head, Keys, Policy, Result, Sample, Series, refusal};
use std::collections::BTreeMap;

pub const MISSING: Error = refusal!("the key does not exist");

/// Looks at the series of a key, which must exist.
pub fn look<T>(keys: &impl Keys, key: &[u8], look: impl FnOnce(Series<'_>) -> T) -> Result<T> {
    Ok(look(Series::new(&keys.get(key)?.ok_or(MISSING)?)))
}

pub fn head(keys: &impl Keys, key: &[u8]) -> Result<Head> {
    look(keys, key, |series| series.head)
}

pub fn write_head(keys: &mut impl Keys, key: &[u8], head: &Head) -> Result<()> {
    keys.write(key, &[(HEAD, Some(&head.piece()))])
}

/// Chunks to write or remove, by their first timestamps.
#[derive(Default)]
struct Edit(BTreeMap<u64, Option<Vec<u8>>>);

impl Edit {
    fn replace(&mut self, first_time: u64, samples: &[Sample], chunk_size: u32) {
        self.0.insert(first_time, None);
        self.0.extend(
            repack(samples, chunk_size)
                .iter()
                .map(|draft| (draft.first_time, Some(draft.piece()))),
        );
    }

    fn store(self, keys: &mut impl Keys, key: &[u8]) -> Result<()> {
        let pieces: Vec<_> = self
            .0
            .iter()
            .map(|(time, piece)| (FIRST_CHUNK + time, piece.as_deref()))
            .collect();
        if pieces.is_empty() {
            Ok(())
        } else {
            keys.write(key, &pieces)
        }
    }
}

/// The outcome of [`put`].
pub enum Put {
    /// The sample is later than all others.
    Appended(Head),
    Inserted(Head),
    /// The sample is too close to the last one, which has this timestamp.
    Ignored(u64),
    TooOld,
    Duplicate,
    NoKey,
}

/// Stores a sample. `policy` overrides that of the series.
#[inline]
pub fn put(
    keys: &mut impl Keys,
    key: &[u8],
    sample: Sample,
    policy: Option<Policy>,
) -> Result<Put> {
    let mut appended = None;
    keys.patch_end(key, |head, last| {
        let (head, tail) = (Head::read(head)?, chunk(last)?);
        if sample.time <= tail.coder.time + head.settings.ignored_time {
            return None;
        }
        let patches = tail.patches(sample)?;
        appended = Some(head);
        Some(patches)
    })?;
    match appended {
        Some(head) => Ok(Put::Appended(head)),
        None => put_anywhere(keys, key, sample, policy),
    }
}

/// Stores a sample that may be late, may be ignored, or may need a new piece.
#[inline(never)]
fn put_anywhere(
    keys: &mut impl Keys,
    key: &[u8],
    sample: Sample,
    policy: Option<Policy>,
) -> Result<Put> {
    let Some(pieces) = keys.get(key)? else {
        return Ok(Put::NoKey);
    };
    let series = Series::new(&pieces);
    let settings = &series.head.settings;
    if let Some(tail) = &series.tail {
        let policy = policy
            .or(settings.policy)
            .or_else(|| keys.defaults().policy)
            .unwrap_or(Policy::Block);
        let last = tail.coder.last();
        let is_soon = sample
            .time
            .checked_sub(last.time)
            .is_some_and(|passed| passed <= settings.ignored_time);
        // The destination of a rule keeps every bucket.
        if policy == Policy::Last
            && series.head.source.is_none()
            && is_soon
            && (sample.value - last.value).abs() <= settings.ignored_value
        {
            return Ok(Put::Ignored(last.time));
        } else if sample.time < series.horizon() {
            return Ok(Put::TooOld);
        } else if sample.time <= last.time {
            let (Some(edit), head) = (insertion(&series, sample, policy), series.head) else {
                return Ok(Put::Duplicate);
            };
            drop(pieces);
            return edit.store(keys, key).map(|()| Put::Inserted(head));
        }
        if let Some(patches) = tail.patches(sample) {
            let head = series.head;
            drop(pieces);
            keys.patch_end(key, |_, _| Some(patches))?;
            return Ok(Put::Appended(head));
        }
    }
    let (edit, head) = (growth(&series, sample), series.head);
    drop(pieces);
    edit.store(keys, key).map(|()| Put::Appended(head))
}

/// Appends a sample for which the last piece has no room, and removes the chunks that have expired.
fn growth(series: &Series<'_>, sample: Sample) -> Edit {
    let (settings, mut edit) = (series.head.settings, Edit::default());
    let horizon = settings.horizon(sample.time);
    if horizon > 0 {
        let expired = series
            .chunks(0, horizon, false)
            .filter(|chunk| chunk.coder.time < horizon);
        edit.0.extend(expired.map(|chunk| (chunk.first_time, None)));
    }
    let tail = series
        .tail
        .as_ref()
        .filter(|tail| tail.coder.time >= horizon)
        .map(|tail| tail.to_draft());
    let tail = tail.and_then(|mut tail| tail.push(sample, settings.chunk_size).then_some(tail));
    let tail = tail.unwrap_or_else(|| Draft::new(sample));
    edit.0.insert(
        tail.first_time,
        Some(tail.piece_with_room(settings.chunk_size)),
    );
    edit
}

/// `None` if the policy refuses the sample.
fn insertion(series: &Series<'_>, sample: Sample, policy: Policy) -> Option<Edit> {
    let (chunk, mut edit) = (series.chunk_for(sample.time)?, Edit::default());
    let mut samples: Vec<Sample> = chunk.samples().collect();
    match samples.binary_search_by_key(&sample.time, |sample| sample.time) {
        Ok(at) => samples[at].value = policy.resolve(samples[at].value, sample.value)?,
        Err(at) => samples.insert(at, sample),
    }
    edit.replace(chunk.first_time, &samples, series.head.settings.chunk_size);
    Some(edit)
}

fn remove(keys: &mut impl Keys, key: &[u8], from: u64, to: u64) -> Result<usize> {
    let (mut edit, mut removed) = (Edit::default(), 0);
    look(keys, key, |series| {
        for chunk in series.chunks(from, to, false) {
            let mut kept = Vec::new();
            if chunk.first_time < from || chunk.coder.time > to {
                kept.extend(
                    chunk
                        .samples()
                        .filter(|sample| !(from..=to).contains(&sample.time)),
                );
            }
            if kept.len() < chunk.coder.count {
                removed += chunk.coder.count - kept.len();
                edit.replace(chunk.first_time, &kept, series.head.settings.chunk_size);
            }
        }
    })?;
    edit.store(keys, key).map(|()| removed)
}

/// Removes the samples before the horizon. They would appear again if it moved back.
pub fn purge(keys: &mut impl Keys, key: &[u8]) -> Result<()> {
    match look(keys, key, |series| series.horizon())? {
        0 => Ok(()),
        horizon => remove(keys, key, 0, horizon - 1).map(drop),
    }
}

/// Deletes the samples of a range, and returns their number.
pub fn delete(keys: &mut impl Keys, key: &[u8], from: u64, to: u64) -> Result<usize> {
    purge(keys, key)?;
    remove(keys, key, from, to)
}
