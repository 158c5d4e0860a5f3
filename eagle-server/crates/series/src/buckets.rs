//! Aggregates the samples of a range, which come in the order of the reply.
//!
//! EMPTY reports the buckets between those that have samples. With `twa`, it reports all buckets of the range that the curve crosses.

use crate::aggregate::{Accumulator, Aggregator, Bucket, interpolate};
use crate::range::{Aggregation, Flow, Range};
use crate::{Sample, Series};
use std::ops::ControlFlow::Continue;

pub struct Buckets<'a> {
    range: &'a Range,
    aggregation: &'a Aggregation,
    series: &'a Series<'a>,
    emit: &'a mut dyn FnMut(u64, &[f64]) -> Flow,
    has_curve: bool,
    open: Option<Bucket>,
    states: Vec<Accumulator>,
    /// The values of the previous row, which `last` repeats in an empty bucket.
    row: Vec<f64>,
    /// The last result of [`Buckets::neighbours`].
    neighbours: Option<[Option<Sample>; 2]>,
}

impl<'a> Buckets<'a> {
    pub fn new(
        range: &'a Range,
        aggregation: &'a Aggregation,
        series: &'a Series<'a>,
        emit: &'a mut dyn FnMut(u64, &[f64]) -> Flow,
    ) -> Self {
        let aggregators = &aggregation.aggregators;
        Buckets {
            range,
            aggregation,
            series,
            emit,
            has_curve: aggregators.contains(&Aggregator::Twa),
            open: None,
            states: aggregators.iter().copied().map(Accumulator::new).collect(),
            row: vec![f64::NAN; aggregators.len()],
            neighbours: None,
        }
    }

    /// An earlier and a later thing, in the order of the reply.
    fn ordered<T>(&self, early: T, late: T) -> (T, T) {
        if self.range.is_reverse {
            (late, early)
        } else {
            (early, late)
        }
    }

    /// The edges of the part of a bucket that is in the range, in the order of the reply.
    fn edges(&self, bucket: Bucket) -> (u64, u64) {
        self.ordered(
            bucket.start.max(self.range.from),
            bucket.end.min(self.range.to),
        )
    }

    /// The nearest sample on one side of that part, if an aggregator needs it.
    fn outside(&self, bucket: Bucket, is_later: bool) -> Option<Sample> {
        match is_later {
            _ if !self.has_curve => None,
            true => self.series.number_from(bucket.end.min(self.range.to + 1)),
            false => self.series.number_before(bucket.start.max(self.range.from)),
        }
    }

    /// The samples between which the curve runs at a time.
    fn neighbours(&mut self, time: u64) -> Option<(Sample, Sample)> {
        self.neighbours.take_if(|[before, after]| {
            before.is_some_and(|one| one.time >= time) || after.is_some_and(|one| one.time < time)
        });
        let [before, after] = *self.neighbours.get_or_insert_with(|| {
            [
                self.series.number_before(time),
                self.series.number_from(time),
            ]
        });
        before.zip(after)
    }

    pub fn add(&mut self, mut samples: &[Sample]) -> Flow {
        while let Some(first) = samples.first() {
            let bucket = self.aggregation.grid.bucket(first.time);
            if self.open != Some(bucket) {
                self.enter(bucket, *first)?;
            }
            let len = samples
                .iter()
                .take_while(|sample| (bucket.start..bucket.end).contains(&sample.time))
                .count();
            self.states
                .iter_mut()
                .for_each(|state| state.add(&samples[..len]));
            samples = &samples[len..];
        }
        Continue(())
    }

    fn enter(&mut self, bucket: Bucket, first: Sample) -> Flow {
        let mut outside = None;
        match self.open {
            Some(open) => self.report(open, true, Some(first))?,
            None => outside = self.outside(bucket, self.range.is_reverse),
        }
        self.report_gap(Some(bucket))?;
        let (edge, _) = self.edges(bucket);
        for state in &mut self.states {
            *state = Accumulator::begin(state.aggregator, edge, outside.or(state.handed_on()));
        }
        self.open = Some(bucket);
        Continue(())
    }

    pub fn finish(mut self) -> Flow {
        if let Some(open) = self.open {
            self.report(open, true, self.outside(open, !self.range.is_reverse))?;
        }
        self.report_gap(None)
    }

    fn report(&mut self, bucket: Bucket, is_open: bool, next: Option<Sample>) -> Flow {
        if !self.aggregation.reports_empty && self.states.iter().all(|state| state.count == 0) {
            return Continue(());
        }
        let (entry, exit) = self.edges(bucket);
        for index in 0..self.states.len() {
            let state = self.states[index];
            self.row[index] = match (state.end(exit, next), state.aggregator) {
                (Some(value), _) if is_open => value,
                (_, Aggregator::Last) => self.row[index],
                (_, Aggregator::Twa) => {
                    self.neighbours(entry.min(exit))
                        .map_or(f64::NAN, |(before, after)| {
                            (interpolate(before, after, entry) + interpolate(before, after, exit))
                                / 2.0
                        })
                }
                (_, aggregator) if aggregator.counts() || aggregator == Aggregator::Sum => 0.0,
                _ => f64::NAN,
            };
        }
        (self.emit)(bucket.start + self.aggregation.offset, &self.row)
    }

    /// Reports the empty buckets between the open one and the next. `None` stands for an end of the range.
    fn report_gap(&mut self, next: Option<Bucket>) -> Flow {
        let ((early, late), grid) = (self.ordered(self.open, next), self.aggregation.grid);
        let mut start = early.map_or(self.range.from, |bucket| bucket.end);
        let mut end = late.map_or(self.range.to + 1, |bucket| bucket.start);
        if !self.aggregation.reports_empty || start >= end {
            return Continue(());
        }
        let is_reported = match self.has_curve {
            true => self.neighbours(start).is_some() && self.neighbours(end - 1).is_some(),
            false => early.is_some() && late.is_some(),
        };
        if is_reported {
            self.range
                .allow_empty((end - start).div_ceil(grid.duration))?;
        }
        while is_reported && start < end {
            let bucket = grid.bucket(self.ordered(start, end - 1).0);
            self.report(bucket, false, None)?;
            match self.range.is_reverse {
                true => end = bucket.start,
                false => start = bucket.end,
            }
        }
        Continue(())
    }
}
