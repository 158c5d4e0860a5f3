//! The options of TS.RANGE and its like, and the rows that they select from one series.

use crate::aggregate::{AGGREGATORS, Aggregator, Grid};
use crate::buckets::Buckets;
use crate::options::{after, integer, is, position, timestamp};
use crate::{Error, Result, Sample, Series, TIME_MAX, Words, refusal};
use eagle_core::text::double::parse_f64;
use std::cell::Cell;
use std::ops::ControlFlow::{self, Break, Continue};

/// The most values of empty buckets in one request. They cost no stored bytes, so nothing else limits them.
const EMPTY_VALUES_MAX: usize = 10_000_000;

/// The most bytes of rows that one node collects for a query of several series.
pub const ROW_BYTES_MAX: usize = 480 << 20;

pub const TOO_MANY_ROWS: Error = refusal!(
    "the query selects more than 480 MiB of samples on one node; use COUNT or AGGREGATION"
);

/// Parses names that are separated by commas.
pub fn parse_aggregators(list: &[u8]) -> Result<Vec<Aggregator>> {
    let aggregator = |(index, name): (usize, &[u8])| match name {
        [] if !list.is_empty() => Err(refusal!("Empty aggregation type in list")),
        _ if index > AGGREGATORS.len() => Err(refusal!("Too many aggregation types")),
        _ => Aggregator::parse(name).ok_or(refusal!("Unknown aggregation type")),
    };
    list.split(|byte| *byte == b',')
        .enumerate()
        .map(aggregator)
        .collect()
}

pub struct Aggregation {
    pub aggregators: Vec<Aggregator>,
    pub grid: Grid,
    pub reports_empty: bool,
    /// The distance from the start of a bucket to its reported time.
    pub offset: u64,
}

impl Aggregation {
    /// Parses the words after AGGREGATION.
    pub fn parse(words: Words<'_>) -> Result<Aggregation> {
        let duration = integer(words, 1).ok_or(refusal!("Couldn't parse AGGREGATION"))?;
        let aggregators = parse_aggregators(words[0])?;
        if duration <= 0 {
            return Err(refusal!("bucketDuration must be greater than zero"));
        }
        Ok(Aggregation {
            aggregators,
            grid: Grid {
                duration: duration as u64,
                alignment: 0,
            },
            reports_empty: false,
            offset: 0,
        })
    }

    /// Parses the AGGREGATION at a position, with its flags.
    fn parse_with_flags(words: Words<'_>, at: usize) -> Result<Aggregation> {
        let mut parsed = Aggregation::parse(&words[at + 1..])?;
        if let Some(flag) = position(words, "EMPTY") {
            if flag != at + 3 && flag != at + 5 {
                return Err(refusal!(
                    "EMPTY flag should be the 3rd or 5th flag after AGGREGATION flag"
                ));
            }
            parsed.reports_empty = true;
        }
        if let Some(flag) = position(words, "BUCKETTIMESTAMP") {
            if flag != at + 3 && flag != at + 4 {
                return Err(refusal!(
                    "BUCKETTIMESTAMP flag should be the 3rd or 4th flag after AGGREGATION flag"
                ));
            }
            parsed.offset = match &words
                .get(flag + 1)
                .ok_or(Error::Arity)?
                .to_ascii_lowercase()[..]
            {
                b"-" | b"start" => 0,
                b"~" | b"mid" => parsed.grid.duration / 2,
                b"+" | b"end" => parsed.grid.duration,
                _ => return Err(refusal!("unknown BUCKETTIMESTAMP parameter")),
            };
        }
        Ok(parsed)
    }
}

pub struct Range {
    pub from: u64,
    pub to: u64,
    pub is_reverse: bool,
    pub wants_latest: bool,
    pub count: usize,
    pub aggregation: Option<Aggregation>,
    values: Option<(f64, f64)>,
    /// Sorted; empty if any time passes.
    times: Vec<u64>,
    empty_values: Cell<usize>,
}

/// Breaks when no more rows are wanted, or with an error.
pub type Flow = ControlFlow<Result<()>>;

pub fn bounds(from: &[u8], to: &[u8]) -> Result<(u64, u64)> {
    let from = if from == b"-" {
        Some(0)
    } else {
        timestamp(from)
    };
    let to = if to == b"+" {
        Some(TIME_MAX)
    } else {
        timestamp(to)
    };
    Ok((
        from.ok_or(refusal!("wrong fromTimestamp"))?,
        to.ok_or(refusal!("wrong toTimestamp"))?,
    ))
}

fn parse_count(words: Words<'_>) -> Result<usize> {
    let is_option = |pair: &[&[u8]]| {
        is(pair[1], "COUNT")
            && !["AGGREGATION", "REDUCE", "GROUPBY"]
                .iter()
                .any(|name| is(pair[0], name))
    };
    match words.windows(2).position(is_option) {
        None => Ok(usize::MAX),
        Some(at) if at + 2 == words.len() => Err(refusal!("COUNT argument is missing")),
        Some(at) => match integer(words, at + 2).ok_or(refusal!("Couldn't parse COUNT"))? {
            ..1 => Err(refusal!("Invalid COUNT value")),
            count => Ok(count as usize),
        },
    }
}

/// The time that the word after ALIGN names. `words` begin with the ends of the range.
fn parse_alignment(word: &[u8], words: Words<'_>, is_aggregated: bool) -> Result<u64> {
    let alignment = match &word.to_ascii_lowercase()[..] {
        b"-" | b"start" => timestamp(words[0]).ok_or(refusal!(
            "start alignment can only be used with explicit start timestamp"
        )),
        b"+" | b"end" => timestamp(words[1]).ok_or(refusal!(
            "end alignment can only be used with explicit end timestamp"
        )),
        _ => Ok(timestamp(word).ok_or(refusal!("unknown ALIGN parameter"))?),
    };
    if is_aggregated {
        alignment
    } else {
        Err(refusal!(
            "ALIGN parameter can only be used with AGGREGATION"
        ))
    }
}

impl Range {
    pub fn parse(words: Words<'_>, is_reverse: bool) -> Result<Range> {
        let [from, to] = words.first_chunk().ok_or(Error::Arity)?;
        let ((from, to), count) = (bounds(from, to)?, parse_count(words)?);
        let mut aggregation = position(words, "AGGREGATION")
            .map(|at| Aggregation::parse_with_flags(words, at))
            .transpose()?;
        if let Some(rest) = after(words, "ALIGN") {
            let alignment = parse_alignment(
                rest.first().ok_or(Error::Arity)?,
                words,
                aggregation.is_some(),
            )?;
            aggregation
                .iter_mut()
                .for_each(|aggregation| aggregation.grid.alignment = alignment);
        }
        let values = match after(words, "FILTER_BY_VALUE") {
            None => None,
            Some([min, max, ..]) => Some((
                parse_f64(min).ok_or(refusal!("Couldn't parse MIN"))?,
                parse_f64(max).ok_or(refusal!("Couldn't parse MAX"))?,
            )),
            Some(_) => {
                return Err(refusal!(
                    "FILTER_BY_VALUE one or more arguments are missing"
                ));
            }
        };
        let mut times = Vec::new();
        if let Some(rest) = after(words, "FILTER_BY_TS") {
            times.extend(rest.iter().map_while(|word| timestamp(word)));
            times.sort_unstable();
            if times.is_empty() {
                return Err(refusal!("FILTER_BY_TS one or more arguments are missing"));
            }
        }
        let wants_latest = position(words, "LATEST").is_some();
        Ok(Range {
            from,
            to,
            is_reverse,
            wants_latest,
            count,
            aggregation,
            values,
            times,
            empty_values: Cell::new(0),
        })
    }

    pub fn aggregators(&self) -> &[Aggregator] {
        self.aggregation
            .as_ref()
            .map_or(&[], |aggregation| &aggregation.aggregators)
    }

    /// Counts empty buckets before they are reported.
    pub fn allow_empty(&self, buckets: u64) -> Flow {
        let values = self
            .count
            .min(buckets as usize)
            .saturating_mul(self.aggregators().len());
        self.empty_values
            .update(|before| before.saturating_add(values));
        match self.empty_values.get() > EMPTY_VALUES_MAX {
            true => Break(Err(refusal!(
                "EMPTY would report more than 10000000 values; use COUNT or longer buckets"
            ))),
            false => Continue(()),
        }
    }

    /// Visits the samples that pass the filters, in the order of the reply.
    fn samples(
        &self,
        series: &Series<'_>,
        latest: Option<Sample>,
        visit: &mut dyn FnMut(&[Sample]) -> Flow,
    ) -> Flow {
        let from = self.from.max(self.times.first().copied().unwrap_or(0));
        let to = self.to.min(self.times.last().copied().unwrap_or(TIME_MAX));
        let mut filter = |samples: &mut Vec<Sample>| {
            if let Some((min, max)) = self.values {
                samples.retain(|sample| (min..=max).contains(&sample.value));
            }
            if !self.times.is_empty() {
                samples.retain(|sample| self.times.binary_search(&sample.time).is_ok());
            }
            visit(samples)
        };
        let is_new = |sample: &Sample| {
            (from..=to).contains(&sample.time)
                && series.last().is_none_or(|last| last.time < sample.time)
        };
        let mut latest = Vec::from_iter(latest.filter(is_new));
        if self.is_reverse {
            filter(&mut std::mem::take(&mut latest))?;
        }
        series.scan((from, to), self.is_reverse, &mut filter)?;
        filter(&mut latest)
    }

    /// Passes the time and the values of each row to `emit`, until that returns false. Returns the number of rows.
    pub fn rows(
        &self,
        series: &Series<'_>,
        latest: Option<Sample>,
        mut emit: impl FnMut(u64, &[f64]) -> bool,
    ) -> Result<usize> {
        let mut rows = 0;
        let mut emit = |time, values: &[f64]| {
            rows += 1;
            if emit(time, values) && rows < self.count {
                Continue(())
            } else {
                Break(Ok(()))
            }
        };
        let flow = match &self.aggregation {
            _ if self.from > self.to => Continue(()),
            None => self.samples(series, latest, &mut |samples| {
                samples
                    .iter()
                    .try_for_each(|sample| emit(sample.time, &[sample.value]))
            }),
            Some(aggregation) => {
                let mut buckets = Buckets::new(self, aggregation, series, &mut emit);
                match self.samples(series, latest, &mut |samples| buckets.add(samples)) {
                    Continue(()) => buckets.finish(),
                    ended => ended,
                }
            }
        };
        flow.break_value().transpose().map(|_| rows)
    }
}
