//! Reading the fields of a series. They are untrusted, so each sample is decoded, checked and coded again.

use super::UNCOMPRESSED;
use crate::aggregate::Aggregator::{self, *};
use crate::aggregate::{Accumulator, Grid};
use crate::chunk::{self, Chunk, Coder, Draft, UNSCALED};
use crate::head::{RULES_MAX, Rule};
use crate::labels::{LABEL_BYTES_MAX, put_label};
use crate::wire::take_words;
use crate::{FIRST_CHUNK, HEAD, Head, LABELS, Policy, Sample, Settings, TIME_MAX};

/// The origin of the fields, and the destination of the pieces.
pub trait Input {
    type Fault;
    fn number(&mut self) -> Result<u64, Self::Fault>;
    fn double(&mut self) -> Result<f64, Self::Fault>;
    fn text(&mut self) -> Result<Vec<u8>, Self::Fault>;
    /// A text that names the other key of a rule.
    fn key_name(&mut self) -> Result<Vec<u8>, Self::Fault> {
        self.text()
    }
    fn store(&mut self, pieces: &[(u64, Option<&[u8]>)]) -> Result<(), Self::Fault>;
    /// The fault for fields that are invalid or beyond a limit.
    fn corrupt() -> Self::Fault;
}

fn require<I: Input>(holds: bool) -> Result<(), I::Fault> {
    holds.then_some(()).ok_or_else(I::corrupt)
}

fn numbers<I: Input, const N: usize>(input: &mut I) -> Result<[u64; N], I::Fault> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = input.number()?;
    }
    Ok(numbers)
}

pub fn load<I: Input>(input: &mut I, version: u16) -> Result<(), I::Fault> {
    let (_key, [retention, chunk_size, encoding, _last_time]) = (input.text()?, numbers(input)?);
    let (_last_value, _samples) = (input.double()?, input.number()?);
    let policy = if version >= 3 { input.number()? } else { 0 };
    let source = if input.number()? != 0 {
        Some(input.key_name()?)
    } else {
        None
    };
    let (ignored_time, ignored_value) = if version >= 8 {
        (input.number()?, input.double()?)
    } else {
        (0, 0.0)
    };
    require::<I>(retention.max(ignored_time) <= TIME_MAX && policy <= Policy::Sum as u64)?;
    let settings = Settings {
        retention,
        chunk_size: chunk_size.clamp(48, 1 << 20) as u32,
        is_uncompressed: encoding & UNCOMPRESSED != 0,
        policy: Policy::numbered(policy),
        ignored_time,
        ignored_value,
    };
    let (mut head, mut labels) = (
        Head {
            source,
            ..Head::new(settings)
        },
        Vec::new(),
    );
    for _ in 0..input.number()? {
        put_label(&mut labels, &input.text()?, &input.text()?);
        require::<I>(labels.len() <= LABEL_BYTES_MAX)?;
    }
    for _ in 0..input.number()? {
        require::<I>(head.rules.len() < RULES_MAX)?;
        head.rules.push(load_rule(input, version)?);
    }
    input.store(&[(LABELS, Some(&labels)), (HEAD, Some(&head.piece()))])?;
    let mut drafts = Vec::new();
    for _ in 0..input.number()? {
        load_chunk(input, &settings, &mut drafts)?;
    }
    drafts.iter().try_for_each(|draft| store(input, draft))
}

fn store<I: Input>(input: &mut I, draft: &Draft) -> Result<(), I::Fault> {
    input.store(&[(FIRST_CHUNK + draft.first_time, Some(&draft.piece()))])
}

/// Stores the chunks that become full, and leaves the last one in `drafts`.
fn load_chunk<I: Input>(
    input: &mut I,
    settings: &Settings,
    drafts: &mut Vec<Draft>,
) -> Result<(), I::Fault> {
    let mut add = |input: &mut I, sample: Sample| {
        require::<I>(
            sample.time <= TIME_MAX
                && drafts
                    .last()
                    .is_none_or(|last| last.coder.time < sample.time),
        )?;
        chunk::extend(drafts, sample, settings.chunk_size);
        if drafts.len() > 1 {
            store(input, &drafts.remove(0))
        } else {
            Ok(())
        }
    };
    if settings.is_uncompressed {
        let ([_first_time, count, _size], data) = (numbers(input)?, input.text()?);
        let mut rest = &data[..];
        return (0..count).try_for_each(|_| {
            let [time, value] = take_words(&mut rest).ok_or_else(I::corrupt)?;
            add(
                input,
                Sample {
                    time,
                    value: f64::from_bits(value),
                },
            )
        });
    }
    let ([_size, count, _bits, first_value, first_time, last_time, ..], data) =
        (numbers::<I, 10>(input)?, input.text()?);
    // Each sample after the first has at least two bits.
    require::<I>(count <= 1 + 4 * data.len() as u64)?;
    let coder = Coder {
        count: count as usize,
        ..Coder::new(0, 0, UNSCALED)
    };
    Chunk {
        first_time,
        first_value,
        coder,
        data,
    }
    .samples()
    .try_for_each(|sample| add(input, sample))?;
    require::<I>(
        count == 0
            || drafts
                .last()
                .is_some_and(|last| last.coder.time == last_time),
    )
}

fn load_rule<I: Input>(input: &mut I, version: u16) -> Result<Rule, I::Fault> {
    let (target, duration) = (input.key_name()?, input.number()?);
    let alignment = if version >= 6 { input.number()? } else { 0 };
    let aggregator = Aggregator::numbered(input.number()?).ok_or_else(I::corrupt)?;
    let open = Some(input.number()?).filter(|open| *open != u64::MAX);
    let has_samples = version < 9 || input.number()? != 0;
    let mut state = Accumulator {
        count: has_samples.into(),
        main: input.double()?,
        ..Accumulator::new(aggregator)
    };
    load_state(input, version, &mut state)?;
    require::<I>(
        duration > 0
            && [duration, alignment, open.unwrap_or(0), state.count]
                .iter()
                .all(|number| *number <= TIME_MAX),
    )?;
    let state = if open.is_some() {
        state
    } else {
        Accumulator::new(aggregator)
    };
    Ok(Rule {
        target,
        grid: Grid {
            duration,
            alignment,
        },
        open,
        state,
    })
}

/// Reads the fields of an aggregator after the first.
fn load_state<I: Input>(
    input: &mut I,
    version: u16,
    state: &mut Accumulator,
) -> Result<(), I::Fault> {
    match state.aggregator {
        Min | Max | Range => {
            state.extra = input.double()?;
            if version < 6 {
                input.text()?;
            }
        }
        Sum | Last | Count | CountNan | CountAll => {
            if state.aggregator.counts() {
                state.count = std::mem::take(&mut state.main) as u64;
            }
            if (3..7).contains(&version) {
                input.number()?;
            }
        }
        First if version >= 3 => state.count = (input.number()? == 0).into(),
        First => {}
        Avg => {
            (state.count, state.flag) =
                (input.double()? as u64, version >= 4 && input.number()? != 0)
        }
        StdP | StdS | VarP | VarS => {
            (state.extra, state.count) = (input.double()?, input.number()?)
        }
        Twa => {
            (state.until, state.extra) = (input.number()?, input.double()?);
            let [start, _end, since, _until, is_first, count, _is_reverse] = numbers(input)?;
            (state.flag, state.count) = (is_first == 0, count);
            state.since = if count == 0 { start } else { since };
        }
    }
    Ok(())
}
