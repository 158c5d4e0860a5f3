//! TS.READ: the samples of a series from a time on. The server does the waiting.

use crate::options::{after, integer, timestamp};
use crate::{Error, Result, Sample, Series, TIME_MAX, Words, reply};
use eagle_core::resp::Writer;
use std::ops::ControlFlow::{Break, Continue};

/// A request of TS.READ.
pub struct Cursor {
    /// The earliest time that is wanted. It may be above [`TIME_MAX`].
    from: u64,
    /// The timeout of BLOCK, where 0 is none.
    pub block_ms: Option<i64>,
    /// How many samples end a wait.
    pub count_min: usize,
    count_max: usize,
}

impl Cursor {
    /// Parses the words after the key. `+` and `$` refer to `series` as it is now.
    pub fn parse(words: Words<'_>, series: Option<&Series<'_>>) -> Result<Cursor> {
        let (from, options) = words.split_first().ok_or(Error::Arity)?;
        let (block, limit) = (after(options, "BLOCK"), after(options, "MAX_COUNT"));
        if options.len() != block.map_or(0, |_| 3) + limit.map_or(0, |_| 2) {
            return Err(Error::Arity);
        }
        let (mut block_ms, mut count_min, mut count_max) = (None, 1, i64::MAX);
        if let Some(rest) = block {
            let both = integer(rest, 0).zip(integer(rest, 1));
            let (ms, count) = both.filter(|(ms, _)| *ms >= 0).ok_or(Error::Text(
                "TSDB: BLOCK milliseconds must be a non-negative integer",
            ))?;
            if count <= 0 {
                return Err(Error::Text(
                    "TSDB: BLOCK min_count must be a positive integer",
                ));
            }
            (block_ms, count_min) = (Some(ms), count);
        }
        if let Some(rest) = limit {
            count_max = integer(rest, 0)
                .filter(|count| *count > 0)
                .ok_or(Error::Text("TSDB: MAX_COUNT must be a positive integer"))?;
        }
        if count_min > count_max {
            return Err(Error::Text("TSDB: BLOCK min_count must be <= MAX_COUNT"));
        }
        let last = series.and_then(Series::last);
        let from = match *from {
            b"-" => 0,
            b"+" => last.map_or(0, |last| last.time),
            b"$" => last.map_or(0, |last| last.time + 1),
            word => timestamp(word).ok_or(Error::Text("TSDB: invalid timestamp"))?,
        };
        Ok(Cursor {
            from,
            block_ms,
            count_min: count_min as usize,
            count_max: count_max as usize,
        })
    }

    /// Counts the wanted samples, and stops once they are enough to end a wait. It decodes at most one chunk.
    pub fn count(&self, series: &Series<'_>) -> usize {
        let (from, mut count) = (self.from.max(series.horizon()), 0);
        for chunk in series.chunks(from, TIME_MAX, false) {
            count += match chunk.first_time >= from {
                true => chunk.coder.count,
                false => chunk.samples().filter(|sample| sample.time >= from).count(),
            };
            if count >= self.count_min {
                break;
            }
        }
        count
    }

    /// Replies the wanted samples that are there.
    pub fn reply(&self, out: &mut Writer, series: Option<&Series<'_>>) {
        let Some(series) = series else {
            return out.array(0);
        };
        let (header, mut rows) = (out.deferred(), 0);
        let mut emit = |sample: &Sample| {
            rows += 1;
            match reply::row(out, sample.time, &[sample.value]) && rows < self.count_max {
                true => Continue(()),
                false => Break(()),
            }
        };
        _ = series.scan((self.from, TIME_MAX), false, |samples| {
            samples.iter().try_for_each(&mut emit)
        });
        out.finish_array(header, rows);
    }
}
