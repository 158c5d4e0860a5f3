//! The commands that read a range of several named series, and join their rows by time.

use crate::aggregate::Aggregator;
use crate::edit::look;
use crate::options::{integer, position};
use crate::range::{ROW_BYTES_MAX, Range, TOO_MANY_ROWS, parse_aggregators};
use crate::{Error, Keys, Result, Words, refusal, reply, rules};
use eagle_core::resp::Writer;

/// TS.NRANGE
pub fn joined_range(keys: &mut impl Keys, words: Words<'_>, out: &mut Writer) -> Result<()> {
    join(keys, words, out, false)
}

/// TS.NREVRANGE
pub fn reverse_joined_range(
    keys: &mut impl Keys,
    words: Words<'_>,
    out: &mut Writer,
) -> Result<()> {
    join(keys, words, out, true)
}

/// The rows of one series.
#[derive(Default)]
struct Column {
    times: Vec<u64>,
    /// `width` values for each time.
    values: Vec<f64>,
    width: usize,
    /// How many rows are in the reply.
    taken: usize,
}

impl Column {
    fn next_time(&self) -> Option<u64> {
        self.times.get(self.taken).copied()
    }

    /// Appends its values for the next row of the reply, which has this time.
    fn take(&mut self, time: u64, row: &mut Vec<f64>) {
        if self.next_time() == Some(time) {
            row.extend_from_slice(&self.values[self.taken * self.width..][..self.width]);
            self.taken += 1;
        } else {
            row.resize(row.len() + self.width, f64::NAN);
        }
    }
}

fn join(keys: &mut impl Keys, words: Words<'_>, out: &mut Writer, is_reverse: bool) -> Result<()> {
    let count = integer(words, 0)
        .filter(|count| *count > 0)
        .ok_or(refusal!("numkeys must be a positive integer"))?;
    let (names, options) = words[1..]
        .split_at_checked(count as usize)
        .ok_or(Error::Arity)?;
    // All series use one range, so its limit on empty buckets holds for their sum.
    let (mut range, lists) = parse_options(options, names.len(), is_reverse)?;
    let (mut lists, mut bytes) = (lists.into_iter(), 0);
    eagle_budget::need(names.len() * size_of::<Column>());
    let mut columns = Vec::with_capacity(names.len());
    for key in names {
        if let Some((aggregation, list)) = range.aggregation.as_mut().zip(lists.next()) {
            aggregation.aggregators = list;
        }
        let latest = if range.wants_latest {
            rules::latest(keys, key)?
        } else {
            None
        };
        let mut column = Column {
            width: range.aggregators().len().max(1),
            ..Column::default()
        };
        // COUNT may cut each series: the first rows of the reply need only the first ones of each.
        let push = |time, values: &[f64]| {
            eagle_budget::spend(1);
            column.times.push(time);
            column.values.extend_from_slice(values);
            bytes += 8 + size_of_val(values);
            bytes <= ROW_BYTES_MAX
        };
        look(keys, key, |series| range.rows(&series, latest, push))??;
        if bytes > ROW_BYTES_MAX {
            return Err(TOO_MANY_ROWS);
        }
        columns.push(column);
    }
    reply_rows(out, &range, &mut columns);
    Ok(())
}

/// Parses the words after the keys. With AGGREGATION, also returns the aggregators of each key.
fn parse_options(
    words: Words<'_>,
    keys: usize,
    is_reverse: bool,
) -> Result<(Range, Vec<Vec<Aggregator>>)> {
    const MISMATCH: Error =
        refusal!("the number of AGGREGATION arguments must be equal to numkeys");
    let Some(at) = position(words, "AGGREGATION").filter(|_| keys > 1) else {
        return Ok((Range::parse(words, is_reverse)?, Vec::new()));
    };
    let (first, end) = (at + 1, at + 1 + keys);
    let list = |at: usize| {
        eagle_budget::spend(1);
        let word = words.get(at).filter(|_| integer(words, at).is_none());
        parse_aggregators(word.ok_or(MISMATCH)?)
    };
    let lists = (first..end).map(list).collect::<Result<_>>()?;
    if words
        .get(end)
        .is_some_and(|word| Aggregator::parse(word).is_some())
    {
        return Err(MISMATCH);
    }
    // With only the first list, the options are those of TS.RANGE.
    let shared = [&words[..=first], &words[end..]].concat();
    Ok((Range::parse(&shared, is_reverse)?, lists))
}

fn reply_rows(out: &mut Writer, range: &Range, columns: &mut [Column]) {
    let header = out.deferred();
    let (mut rows, mut row) = (0, Vec::new());
    while rows < range.count {
        let times = columns.iter().filter_map(Column::next_time);
        let next = if range.is_reverse {
            times.max()
        } else {
            times.min()
        };
        let Some(time) = next else {
            break;
        };
        row.clear();
        for column in &mut *columns {
            column.take(time, &mut row);
        }
        rows += 1;
        if !reply::nested_row(out, time, &row) {
            break;
        }
    }
    out.finish_array(header, rows);
}
