//! Reducers. A row becomes a state, and states merge, so shards and single rows are treated alike.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::MISMATCH;
use super::collect::{Collection, Entry};
use super::row::{Row, SortKey};
use crate::Error;
use crate::expression::Value;

/// COUNT_DISTINCTISH keeps this many of the smallest hashes. Its standard error is 1.6 %.
const SKETCH_HASHES: usize = 4096;
/// A number in a vector or a tree that may be half empty.
const NUMBER_BYTES: usize = 16;

pub(super) struct Reducer {
    pub function: Function,
    /// COUNT and COLLECT have none.
    pub input: Option<usize>,
}

pub(super) enum Function {
    Count,
    Sum,
    Average,
    Min,
    Max,
    Deviation,
    Quantile(f64),
    Distinct,
    DistinctEstimate,
    List,
    First(Option<SortKey>),
    Sample(usize),
    Collect(Collection),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum State {
    /// No row has had a value.
    Empty,
    Count(u64),
    Moments(Moments),
    Numbers(Vec<f64>),
    Hashes(BTreeSet<u64>),
    Values(BTreeSet<Value>),
    First(Box<First>),
    /// The values with the smallest random numbers.
    Sample(BTreeMap<u64, Value>),
    Entries(Vec<Entry>),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct First {
    value: Value,
    by: Value,
    order: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Moments {
    count: f64,
    sum: f64,
    /// The rounding errors of `sum`. With them, the result hardly depends on the order of the rows.
    error: f64,
    /// The sum of the squared distances from the mean.
    squares: f64,
    min: f64,
    max: f64,
}

impl Moments {
    fn of(number: f64) -> Moments {
        Moments {
            count: 1.0,
            sum: number,
            error: 0.0,
            squares: 0.0,
            min: number,
            max: number,
        }
    }

    fn total(&self) -> f64 {
        if self.sum.is_finite() {
            self.sum + self.error
        } else {
            self.sum
        }
    }

    fn mean(&self) -> f64 {
        self.total() / self.count
    }

    /// Chan's formula for the squares, and Knuth's for the error of a sum.
    fn merge(&mut self, other: Moments) {
        let (count, sum) = (self.count + other.count, self.sum + other.sum);
        self.squares +=
            other.squares + (self.mean() - other.mean()).powi(2) * self.count * other.count / count;
        let added = sum - self.sum;
        self.error += other.error + (self.sum - (sum - added)) + (other.sum - added);
        (self.count, self.sum) = (count, sum);
        (self.min, self.max) = (self.min.min(other.min), self.max.max(other.max));
    }
}

impl State {
    fn heap_bytes(&self) -> usize {
        match self {
            State::Empty | State::Count(_) | State::Moments(_) => 0,
            State::Numbers(numbers) => numbers.len() * NUMBER_BYTES,
            State::Hashes(hashes) => hashes.len() * NUMBER_BYTES,
            State::Values(values) => values.iter().map(Value::bytes).sum(),
            State::First(first) => first.bytes(),
            State::Entries(entries) => entries.iter().map(Entry::bytes).sum(),
            State::Sample(sample) => sample.values().map(Value::bytes).sum(),
        }
    }
}

impl First {
    fn bytes(&self) -> usize {
        self.value.bytes() + self.by.bytes()
    }
}

impl Reducer {
    pub fn inputs(&self) -> impl Iterator<Item = usize> {
        let by = match self.function {
            Function::First(Some(key)) => Some(key.column),
            _ => None,
        };
        let collected = self.collection().into_iter().flat_map(Collection::inputs);
        self.input.into_iter().chain(by).chain(collected)
    }

    pub fn collection(&self) -> Option<&Collection> {
        match &self.function {
            Function::Collect(collection) => Some(collection),
            _ => None,
        }
    }

    /// The state of a group with this row alone.
    pub fn state(&self, row: &Row) -> State {
        let value = self
            .input
            .map_or(&Value::Missing, |column| &row.values[column]);
        let numbers = value.items().iter().filter_map(Value::to_number);
        match &self.function {
            Function::Count => State::Count(1),
            Function::Collect(collection) => State::Entries(vec![collection.entry(row)]),
            Function::Sum
            | Function::Average
            | Function::Min
            | Function::Max
            | Function::Deviation => {
                let moments = numbers.map(Moments::of).reduce(|mut all, one| {
                    all.merge(one);
                    all
                });
                moments.map_or(State::Empty, State::Moments)
            }
            Function::Quantile(_) => State::Numbers(numbers.collect()),
            Function::First(key) => State::First(Box::new(First {
                value: value.clone(),
                by: key.map_or(Value::Null, |key| row.values[key.column].clone()),
                order: row.order,
            })),
            _ if value.is_null() => State::Empty,
            Function::Distinct | Function::DistinctEstimate => {
                State::Hashes([hash(0, value)].into())
            }
            Function::List => State::Values(value.items().iter().cloned().collect()),
            Function::Sample(_) => {
                State::Sample([(RandomState::new().hash_one(row.order), value.clone())].into())
            }
        }
    }

    /// Merges two states. Returns the bytes that `state` has gained, and those that it has lost.
    pub fn merge(&self, state: &mut State, other: State) -> Result<(usize, usize), Error> {
        let (gained, mut lost) = (other.heap_bytes(), 0);
        match (state, other, &self.function) {
            (_, State::Empty, _) => {}
            (state @ State::Empty, other, _) => *state = other,
            (State::Count(count), State::Count(more), _) => *count = count.saturating_add(more),
            (State::Moments(moments), State::Moments(more), _) => moments.merge(more),
            (State::Numbers(numbers), State::Numbers(more), _) => numbers.extend(more),
            (State::Hashes(hashes), State::Hashes(more), function) => {
                let both = hashes.len() + more.len();
                hashes.extend(more);
                while matches!(function, Function::DistinctEstimate) && hashes.len() > SKETCH_HASHES
                {
                    hashes.pop_last();
                }
                lost = (both - hashes.len()) * NUMBER_BYTES;
            }
            (State::Values(values), State::Values(more), _) => {
                lost = more
                    .into_iter()
                    .filter_map(|value| values.replace(value))
                    .map(|known| known.bytes())
                    .sum();
            }
            (State::First(first), State::First(mut other), Function::First(key)) => {
                let age = other.order.cmp(&first.order);
                if key
                    .map_or(age, |key| key.compare(&other.by, &first.by).then(age))
                    .is_lt()
                {
                    std::mem::swap(first, &mut other);
                }
                lost = other.bytes();
            }
            (State::Sample(sample), State::Sample(more), Function::Sample(size)) => {
                sample.extend(more);
                while sample.len() > *size
                    && let Some((_, value)) = sample.pop_last()
                {
                    lost += value.bytes();
                }
            }
            (State::Entries(entries), State::Entries(more), Function::Collect(collection)) => {
                lost = collection.merge(entries, more)
            }
            _ => return Err(MISMATCH.into()),
        }
        Ok((gained, lost))
    }

    pub fn value(&self, state: State) -> Value {
        Value::Number(match (&self.function, state) {
            (Function::Collect(collection), State::Entries(entries)) => {
                return collection.value(entries);
            }
            (Function::List, State::Values(values)) => {
                return Value::List(values.into_iter().collect());
            }
            (Function::Sample(size), State::Sample(sample)) => {
                return Value::List(sample.into_values().take(*size).collect());
            }
            (Function::List | Function::Sample(_) | Function::Collect(_), _) => {
                return Value::List(Vec::new());
            }
            (Function::First(_), State::First(first)) if !first.value.is_missing() => {
                return first.value;
            }
            (Function::First(_), _) => return Value::Null,
            (Function::Count, State::Count(count)) => count as f64,
            (Function::Sum, State::Moments(moments)) => moments.total(),
            (Function::Average, State::Moments(moments)) => moments.mean(),
            (Function::Min, State::Moments(moments)) => moments.min,
            (Function::Max, State::Moments(moments)) => moments.max,
            (Function::Deviation, State::Moments(moments)) if moments.count > 1.0 => {
                (moments.squares / (moments.count - 1.0)).sqrt()
            }
            (Function::Quantile(share), State::Numbers(mut numbers)) if !numbers.is_empty() => {
                let rank = (share * numbers.len() as f64).ceil() as usize;
                *numbers
                    .select_nth_unstable_by(rank.saturating_sub(1), f64::total_cmp)
                    .1
            }
            (Function::DistinctEstimate, State::Hashes(hashes))
                if hashes.len() >= SKETCH_HASHES =>
            {
                let share = hashes
                    .last()
                    .map_or(1.0, |last| *last as f64 / u64::MAX as f64);
                ((hashes.len() - 1) as f64 / share).round()
            }
            (_, State::Hashes(hashes)) => hashes.len() as f64,
            (Function::Min, _) => f64::INFINITY,
            (Function::Max, _) => f64::NEG_INFINITY,
            (Function::Sum | Function::Average | Function::Quantile(_), _) => f64::NAN,
            (
                Function::Count
                | Function::Deviation
                | Function::Distinct
                | Function::DistinctEstimate,
                _,
            ) => 0.0,
        })
    }
}

/// A hash that is the same on every node.
fn hash(seed: u64, value: &Value) -> u64 {
    match value.plain() {
        Value::Number(number) => xxh3_64_with_seed(&(number + 0.0).to_le_bytes(), !seed),
        Value::List(items) => items.iter().fold(seed ^ 1, hash),
        Value::Map(map) => map.iter().fold(seed ^ 2, |seed, (name, value)| {
            hash(xxh3_64_with_seed(name, seed), value)
        }),
        other => xxh3_64_with_seed(&other.to_text(), seed),
    }
}
