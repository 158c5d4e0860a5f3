//! GROUPBY.

use std::collections::HashMap;

use super::MISMATCH;
use super::collect::Collection;
use super::reducer::{Reducer, State};
use super::row::{Budget, Row};
use crate::Error;
use crate::expression::Value;

/// The values of a group's properties, and a state for each reducer.
pub(super) type Group = (Vec<Value>, Vec<State>);

pub(super) struct Grouping {
    pub by: Vec<usize>,
    pub reducers: Vec<Reducer>,
    /// The columns of the resulting rows: properties, reducers, and the results of later steps.
    pub width: usize,
}

impl Grouping {
    pub fn inputs(&self) -> impl Iterator<Item = usize> {
        self.by
            .iter()
            .copied()
            .chain(self.reducers.iter().flat_map(Reducer::inputs))
    }

    pub fn collections(&self) -> impl Iterator<Item = &Collection> {
        self.reducers.iter().filter_map(Reducer::collection)
    }
}

/// The groups that have been found so far.
pub(super) struct Groups<'a> {
    grouping: &'a Grouping,
    groups: HashMap<Vec<Value>, Vec<State>>,
    /// The memory that the groups hold in the budget.
    bytes: usize,
}

impl<'a> Groups<'a> {
    pub fn new(grouping: &'a Grouping) -> Groups<'a> {
        Groups {
            grouping,
            groups: HashMap::new(),
            bytes: 0,
        }
    }

    /// Adds a row. A row with lists joins a group for each combination of their items.
    pub fn add(&mut self, row: &Row, budget: &mut Budget) -> Result<(), Error> {
        let Grouping { by, reducers, .. } = self.grouping;
        let lists = by.iter().map(|column| match row.values[*column].items() {
            [] => &[Value::Null],
            items => items,
        });
        let combinations = lists
            .clone()
            .map(<[Value]>::len)
            .fold(1, usize::saturating_mul);
        budget.allow(combinations.saturating_mul(size_of::<Group>()))?;
        // An entry may have one large value under many names.
        for collection in self.grouping.collections() {
            budget.allow(
                collection
                    .inputs()
                    .map(|column| row.values[column].bytes())
                    .sum(),
            )?;
        }
        for combination in 0..combinations {
            let key = lists.clone().scan(combination, |rest, items| {
                let item = &items[*rest % items.len()];
                *rest /= items.len();
                Some(item.clone())
            });
            self.merge(
                key.collect(),
                reducers.iter().map(|reducer| reducer.state(row)),
                budget,
            )?;
        }
        Ok(())
    }

    pub fn merge(
        &mut self,
        key: Vec<Value>,
        others: impl ExactSizeIterator<Item = State>,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let Grouping { by, reducers, .. } = self.grouping;
        if (key.len(), others.len()) != (by.len(), reducers.len()) {
            return Err(MISMATCH.into());
        }
        let (key_bytes, mut new_bytes) = (key.iter().map(Value::bytes).sum::<usize>(), 0);
        let states = self.groups.entry(key).or_insert_with(|| {
            new_bytes = 2 * size_of::<Group>() + key_bytes + reducers.len() * size_of::<State>();
            reducers.iter().map(|_| State::Empty).collect()
        });
        budget.work(key_bytes)?;
        budget.hold(new_bytes)?;
        self.bytes += new_bytes;
        for ((reducer, state), other) in reducers.iter().zip(states).zip(others) {
            let (gained, lost) = reducer.merge(state, other)?;
            budget.hold(gained)?;
            budget.release(lost);
            self.bytes = self.bytes + gained - lost;
        }
        Ok(())
    }

    pub fn into_states(self) -> Vec<Group> {
        self.groups.into_iter().collect()
    }

    /// A row for each group, in the order of their properties.
    pub fn into_rows(self, budget: &mut Budget) -> Result<Vec<Row>, Error> {
        let Grouping {
            reducers, width, ..
        } = self.grouping;
        budget.release(self.bytes);
        let mut groups = self.into_states();
        groups.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        let rows = groups
            .into_iter()
            .zip(0..)
            .map(|((mut values, states), order)| {
                values.extend(
                    reducers
                        .iter()
                        .zip(states)
                        .map(|(reducer, state)| reducer.value(state)),
                );
                values.resize(*width, Value::Missing);
                let row = Row {
                    order,
                    values,
                    ..Row::default()
                };
                budget.hold(row.bytes()).map(|()| row)
            });
        rows.collect()
    }
}
