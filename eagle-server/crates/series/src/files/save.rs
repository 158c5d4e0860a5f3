//! Writing the fields of a series.

use super::{COMPRESSED, UNCOMPRESSED};
use crate::aggregate::Aggregator::*;
use crate::chunk::{Coder, Draft, UNSCALED};
use crate::head::Rule;
use crate::labels::labels;
use crate::series::plain_bytes;
use crate::{Head, Sample, Series};

#[derive(Clone, Debug)]
pub enum Field {
    Number(u64),
    Double(f64),
    Text(Vec<u8>),
}

use Field::{Double, Number, Text};

/// The oldest version that holds a series. Redis exits when its primary sends a version that it cannot read.
pub fn version_of(head: &Head) -> u16 {
    let knows_nan = |rule: &Rule| {
        matches!(rule.state.aggregator, CountNan | CountAll)
            || rule.open.is_some() && rule.state.count == 0
    };
    if head.rules.iter().any(knows_nan) {
        9
    } else if head.settings.ignored_time != 0 || head.settings.ignored_value.to_bits() != 0 {
        8
    } else {
        7
    }
}

/// The progress of writing a series. The numbers of samples and chunks come first, so it passes over the chunks twice.
#[derive(Default)]
pub struct Saving {
    is_counted: bool,
    next_time: u64,
    samples: u64,
    chunks: u64,
}

impl Saving {
    /// Looks at one more chunk, and returns the fields that are ready. Returns `None` at the end.
    pub fn step(&mut self, series: &Series<'_>, key: &[u8]) -> Option<Vec<Field>> {
        let Some(chunk) = series.chunk_from(self.next_time) else {
            self.next_time = 0;
            return (!std::mem::replace(&mut self.is_counted, true))
                .then(|| self.beginning(series, key));
        };
        self.next_time = chunk.first_time + 1;
        if self.is_counted {
            return Some(chunk_fields(series, &chunk.samples().collect::<Vec<_>>()));
        }
        (self.samples, self.chunks) = (self.samples + chunk.coder.count as u64, self.chunks + 1);
        Some(Vec::new())
    }

    fn beginning(&self, series: &Series<'_>, key: &[u8]) -> Vec<Field> {
        let (head, settings, last) = (
            &series.head,
            series.head.settings,
            series.last().unwrap_or_default(),
        );
        let encoding = if settings.is_uncompressed {
            UNCOMPRESSED
        } else {
            COMPRESSED
        };
        let mut fields = vec![Text(key.to_vec())];
        fields.extend(
            [
                settings.retention,
                settings.chunk_size.into(),
                encoding,
                last.time,
            ]
            .map(Number),
        );
        fields.push(Double(last.value));
        fields.extend(
            [
                self.samples,
                settings.policy.map_or(0, |policy| policy as u64),
                head.source.is_some().into(),
            ]
            .map(Number),
        );
        fields.extend(head.source.clone().map(Text));
        let version = version_of(head);
        if version >= 8 {
            fields.extend([
                Number(settings.ignored_time),
                Double(settings.ignored_value),
            ]);
        }
        fields.push(Number(labels(series.labels()).count() as u64));
        fields.extend(
            labels(series.labels())
                .flat_map(|(name, value)| [Text(name.to_vec()), Text(value.to_vec())]),
        );
        fields.push(Number(head.rules.len() as u64));
        head.rules
            .iter()
            .for_each(|rule| rule_fields(&mut fields, rule, version));
        // Redis needs a chunk to append to.
        fields.push(Number(self.chunks.max(1)));
        if self.chunks == 0 {
            fields.extend(chunk_fields(series, &[]));
        }
        fields
    }
}

fn rule_fields(
    fields: &mut Vec<Field>,
    Rule {
        target,
        grid,
        open,
        state,
    }: &Rule,
    version: u16,
) {
    let (main, extra, has_samples) = (Double(state.main), Double(state.extra), state.count > 0);
    fields.push(Text(target.clone()));
    fields.extend(
        [
            grid.duration,
            grid.alignment,
            state.aggregator as u64,
            open.unwrap_or(u64::MAX),
        ]
        .map(Number),
    );
    if version >= 9 {
        fields.push(Number(has_samples.into()));
    }
    match state.aggregator {
        Min | Max | Range => fields.extend([main, extra]),
        Sum | Last => fields.push(main),
        Count | CountNan | CountAll => fields.push(Double(state.count as f64)),
        First => fields.extend([main, Number((!has_samples).into())]),
        Avg => fields.extend([main, Double(state.count as f64), Number(state.flag.into())]),
        StdP | StdS | VarP | VarS => fields.extend([main, extra, Number(state.count)]),
        Twa => {
            let bucket = grid.bucket(open.unwrap_or(0));
            fields.extend([main, Number(state.until), extra]);
            fields.extend(
                [
                    bucket.start,
                    bucket.end,
                    state.since,
                    state.until,
                    (!state.flag).into(),
                    state.count,
                    0,
                ]
                .map(Number),
            );
        }
    }
}

fn chunk_fields(series: &Series<'_>, samples: &[Sample]) -> Vec<Field> {
    /// The least size of a chunk in Redis.
    const BYTES_MIN: usize = 48;
    let padded = |mut data: Vec<u8>| {
        data.resize(data.len().next_multiple_of(8).max(BYTES_MIN), 0);
        data
    };
    let (first, count) = (
        samples.first().copied().unwrap_or_default(),
        samples.len() as u64,
    );
    if series.head.settings.is_uncompressed {
        let data = padded(plain_bytes(samples.iter().copied()));
        return vec![
            Number(first.time),
            Number(count),
            Number(data.len() as u64),
            Text(data),
        ];
    }
    let (coder, data) = match Draft::of(samples.iter().copied(), UNSCALED) {
        Some(draft) => (draft.coder, padded(draft.data)),
        None => (Coder::new(0, 0, UNSCALED), padded(Vec::new())),
    };
    let start = [
        data.len() as u64,
        count,
        coder.bits as u64,
        first.value.to_bits(),
        first.time,
    ];
    let end = [
        coder.time,
        coder.step,
        coder.value,
        coder.leading.into(),
        coder.trailing.into(),
    ];
    start
        .into_iter()
        .chain(end)
        .map(Number)
        .chain([Text(data)])
        .collect()
}
