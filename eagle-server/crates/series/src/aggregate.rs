//! The aggregators, and the grid of buckets in which they work.

use crate::Sample;

/// The numbers are those of Redis's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aggregator {
    Min = 1,
    Max,
    Sum,
    Avg,
    Count,
    First,
    Last,
    Range,
    StdP,
    StdS,
    VarP,
    VarS,
    Twa,
    CountNan,
    CountAll,
}

use Aggregator::*;

pub const AGGREGATORS: [(Aggregator, &str); 15] = [
    (Min, "min"),
    (Max, "max"),
    (Sum, "sum"),
    (Avg, "avg"),
    (Count, "count"),
    (First, "first"),
    (Last, "last"),
    (Range, "range"),
    (StdP, "std.p"),
    (StdS, "std.s"),
    (VarP, "var.p"),
    (VarS, "var.s"),
    (Twa, "twa"),
    (CountNan, "countnan"),
    (CountAll, "countall"),
];

impl Aggregator {
    pub fn parse(word: &[u8]) -> Option<Aggregator> {
        Some(
            AGGREGATORS
                .iter()
                .find(|(_, name)| word.eq_ignore_ascii_case(name.as_bytes()))?
                .0,
        )
    }

    pub fn numbered(number: u64) -> Option<Aggregator> {
        Some(AGGREGATORS.get(number.checked_sub(1)? as usize)?.0)
    }

    pub fn name(self) -> &'static str {
        AGGREGATORS[self as usize - 1].1
    }

    pub fn counts(self) -> bool {
        matches!(self, Count | CountNan | CountAll)
    }
}

/// Buckets of one duration, one of which starts at the alignment. Both numbers are at most [`crate::TIME_MAX`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Grid {
    pub duration: u64,
    pub alignment: u64,
}

/// The times from `start` up to but not including `end`. The first bucket is cut off at zero.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bucket {
    pub start: u64,
    pub end: u64,
}

impl Grid {
    #[inline]
    pub fn bucket(self, time: u64) -> Bucket {
        let passed = (time as i64 - self.alignment as i64).rem_euclid(self.duration as i64) as u64;
        Bucket {
            start: time.saturating_sub(passed),
            end: time + (self.duration - passed),
        }
    }
}

/// The value at a time on the straight line through two samples.
pub fn interpolate(one: Sample, other: Sample, time: u64) -> f64 {
    let (early, late) = if one.time < other.time {
        (one, other)
    } else {
        (other, one)
    };
    early.value
        + time.abs_diff(early.time) as f64 * (late.value - early.value)
            / (late.time - early.time) as f64
}

/// The state of an aggregator within one bucket.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Accumulator {
    pub aggregator: Aggregator,
    /// The samples that the aggregator has accepted.
    pub count: u64,
    /// The sum, the maximum, the chosen value, or the area under the curve.
    pub main: f64,
    /// The sum of squares, the minimum, or the value at which the curve ends.
    pub extra: f64,
    /// For `twa`, the times at which the curve begins and ends.
    pub since: u64,
    pub until: u64,
    /// For `avg`, the sum has overflowed and `main` is the mean. For `twa`, the curve comes from a sample outside the bucket.
    pub flag: bool,
}

impl Accumulator {
    pub fn new(aggregator: Aggregator) -> Accumulator {
        let (main, extra) = match aggregator {
            Min | Max | Range => (f64::NEG_INFINITY, f64::INFINITY),
            _ => (0.0, 0.0),
        };
        Accumulator {
            aggregator,
            count: 0,
            main,
            extra,
            since: 0,
            until: 0,
            flag: false,
        }
    }

    /// Begins a bucket at one of its edges. `outside` is the nearest sample beyond that edge.
    pub fn begin(aggregator: Aggregator, edge: u64, outside: Option<Sample>) -> Accumulator {
        let empty = Accumulator::new(aggregator);
        match outside.filter(|_| aggregator == Twa) {
            Some(sample) => Accumulator {
                extra: sample.value,
                since: edge,
                until: sample.time,
                flag: true,
                ..empty
            },
            None => empty,
        }
    }

    fn curve_end(&self) -> Sample {
        Sample {
            time: self.until,
            value: self.extra,
        }
    }

    /// The sample from which the curve goes on into the next bucket.
    pub fn handed_on(&self) -> Option<Sample> {
        (self.count > 0).then(|| self.curve_end())
    }

    fn draw_to(&mut self, sample: Sample) {
        self.main += (self.extra + sample.value) * sample.time.abs_diff(self.until) as f64 / 2.0;
        (self.until, self.extra) = (sample.time, sample.value);
    }

    /// Calls `step` for each sample that is a number. It works on a copy, which can stay in registers.
    #[inline(always)]
    fn fold(&mut self, samples: &[Sample], step: impl Fn(&mut Accumulator, Sample)) {
        let mut state = *self;
        for sample in samples.iter().filter(|sample| !sample.value.is_nan()) {
            state.count += 1;
            step(&mut state, *sample);
        }
        *self = state;
    }

    pub fn add(&mut self, samples: &[Sample]) {
        match self.aggregator {
            Min | Max | Range => self.fold(samples, |state, Sample { value, .. }| {
                state.main = if value > state.main {
                    value
                } else {
                    state.main
                };
                state.extra = if value < state.extra {
                    value
                } else {
                    state.extra
                };
            }),
            Sum => self.fold(samples, |state, sample| state.main += sample.value),
            Avg => self.fold(samples, |state, sample| state.add_to_mean(sample.value)),
            First => self.fold(samples, |state, sample| {
                if state.count == 1 {
                    state.main = sample.value;
                }
            }),
            Last => self.fold(samples, |state, sample| state.main = sample.value),
            StdP | StdS | VarP | VarS => self.fold(samples, |state, sample| {
                state.main += sample.value;
                state.extra += sample.value * sample.value;
            }),
            Twa => self.fold(samples, Accumulator::add_to_curve),
            Count => self.fold(samples, |_, _| {}),
            CountNan => {
                self.count += samples
                    .iter()
                    .filter(|sample| sample.value.is_nan())
                    .count() as u64
            }
            CountAll => self.count += samples.len() as u64,
        }
    }

    #[inline]
    fn add_to_mean(&mut self, value: f64) {
        if !self.flag && (self.main + value).is_finite() {
            self.main += value;
            return;
        }
        let count = self.count as f64;
        let weight = if self.flag { count - 1.0 } else { 1.0 };
        (self.main, self.flag) = (self.main / count * weight + value / count, true);
    }

    fn add_to_curve(&mut self, sample: Sample) {
        if self.count == 1 && !self.flag {
            (self.since, self.until, self.extra) = (sample.time, sample.time, sample.value);
            return;
        } else if self.count == 1 {
            (self.extra, self.until) = (
                interpolate(self.curve_end(), sample, self.since),
                self.since,
            );
        }
        self.draw_to(sample);
    }

    /// The result for a bucket that ends at `edge`, beyond which `outside` is the nearest sample.
    pub fn end(mut self, edge: u64, outside: Option<Sample>) -> Option<f64> {
        if let Some(next) = outside
            .filter(|next| self.aggregator == Twa && !next.value.is_nan() && edge != self.until)
        {
            self.draw_to(Sample {
                time: edge,
                value: interpolate(self.curve_end(), next, edge),
            });
        }
        self.result()
    }

    /// `None` if no sample was accepted.
    pub fn result(&self) -> Option<f64> {
        let count = self.count as f64;
        (self.count > 0).then(|| match self.aggregator {
            Avg if !self.flag => self.main / count,
            Avg | Max | Sum | First | Last => self.main,
            Min => self.extra,
            Range => self.main - self.extra,
            Count | CountNan | CountAll => count,
            StdS | VarS if self.count == 1 => 0.0,
            VarP => self.variance(),
            StdP => self.variance().sqrt(),
            VarS => self.variance() * count / (count - 1.0),
            StdS => (self.variance() * count / (count - 1.0)).sqrt(),
            Twa if self.since == self.until => self.extra,
            Twa => self.main / self.until.abs_diff(self.since) as f64,
        })
    }

    /// Files hold the two sums, so the variance comes from those. The order of the terms gives Redis's rounding.
    fn variance(&self) -> f64 {
        let (sum, count) = (self.main, self.count as f64);
        let mean = sum / count;
        ((self.extra - 2.0 * sum * sum / count + mean * mean * count) / count)
            .clamp(0.0, f64::INFINITY)
    }
}
